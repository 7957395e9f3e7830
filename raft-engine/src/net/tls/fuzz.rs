//! Texts that name a server or a secret, for fuzzing. `raft_proto::fuzz` says what is checked.

use super::identity::UriTemplate;
use super::secret::Secret;

/// The secret of a cluster, from its file.
pub(crate) fn secret(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let secret = Secret::parse(text);
    assert!(secret.iter().all(|secret| secret.reveal() == text));
    secret.is_ok()
}

/// The URI in the certificate of a server or an operator.
pub(crate) fn server_uri(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let uris = UriTemplate::default().of("my shop/1");
    let subject = uris.subject(text);
    assert!(subject.iter().all(|subject| uris.uri(*subject) == text));
    subject.is_some()
}
