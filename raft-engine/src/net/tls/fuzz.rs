//! Fuzz targets for parsing secrets and certificate URIs. See `raft_proto::fuzz` for the properties checked.

use super::identity::UriTemplate;
use super::secret::Secret;

/// Parses a cluster secret as it appears in a secret file.
pub(crate) fn secret(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let secret = Secret::parse(text);
    assert!(secret.iter().all(|secret| secret.reveal() == text));
    secret.is_ok()
}

/// Parses the URI in a server or operator certificate.
pub(crate) fn server_uri(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let uris = UriTemplate::default().of("my shop/1");
    let parsed = uris.parse(text);
    assert!(parsed.iter().all(|(subject, scope)| uris.scoped_uri(*subject, scope) == text));
    parsed.is_some()
}
