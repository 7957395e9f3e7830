//! An immutable set of credentials: the certificate that a server presents and the authorities that it trusts.

use std::sync::Arc;

use raft_proto::types::Subject;
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::X25519;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};

use super::Permissions;
use super::explain::explain;
use super::files::{certificates_in, key_in, secrets_in};
use super::identity::{Scope, UriTemplate, Uris};
use super::secret::Secret;
use super::sources::{Files, Source, Sources};
use super::validity::Validity;
use super::verify::{Side, Trust, foreign_names, identity};

/// The ALPN protocol ID that both sides send (RFC 7301). It prevents cross-protocol attacks when a certificate is
/// shared with other services.
const PROTOCOL: &[u8] = b"libraft";

/// The server or operator that the credentials are for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Owner {
    /// The cluster name.
    pub(crate) cluster: String,
    /// The identity that the owner's certificate must contain.
    pub(crate) subject: Subject,
}

/// A certificate with its intermediates, and its private key.
type CertifiedChain = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// A server's certificate and trusted authorities.
pub(crate) struct Credentials {
    pub(crate) to_dial: Arc<ClientConfig>,
    pub(crate) to_accept: Arc<ServerConfig>,
    pub(super) trust: Arc<Trust>,
    presented: Vec<CertificateDer<'static>>,
    pub(crate) validity: Validity,
}

impl Credentials {
    /// Creates the credentials for a server or operator. The error names the invalid setting and describes the problem.
    pub(super) fn new(sources: &Sources, files: &Files, owner: &Owner) -> Result<Self, String> {
        let credentials = Self::unchecked(sources, files, owner)?;
        credentials.check_own(sources, owner)?;
        Ok(credentials)
    }

    /// Creates credentials without checking that peers would accept them.
    pub(super) fn unchecked(sources: &Sources, files: &Files, owner: &Owner) -> Result<Self, String> {
        let provider = Arc::new(provider());
        let mut trust = Trust::new(&provider);
        let mut presented: Option<CertifiedChain> = None;
        for source in sources.in_order() {
            let from_source = match source {
                Source::Secrets(secrets) => trust_secrets(secrets, &mut trust, owner, &provider)?,
                Source::SecretFile(path) => {
                    let named = |error| format!("secret_file {}: {error}", path.display());
                    let secrets = secrets_in(files.get(path)).map_err(named)?;
                    trust_secrets(&secrets, &mut trust, owner, &provider)?
                }
                Source::Issued(path) => {
                    let named = |error| format!("credentials_file {}: {error}", path.display());
                    Some(trust_issued(files.get(path), &mut trust, owner, &provider).map_err(named)?)
                }
                Source::Certificates => trust_files(sources, files, &mut trust, owner, &provider)?,
            };
            presented = presented.or(from_source);
        }

        let (certificates, key) = presented.ok_or("this server has no certificate to present: set tls_certificate")?;
        let trust = Arc::new(trust);
        let failed = |error: Error| match error {
            Error::InconsistentKeys(_) => "tls_key does not match the certificate in tls_certificate".to_owned(),
            Error::General(_) => {
                "tls_key has an unsupported type or is damaged: use ECDSA with P-256 or P-384, Ed25519, or RSA \
                 with 2048 to 4096 bits"
                    .to_owned()
            }
            error => format!("tls_certificate cannot be used: {}", explain(&error)),
        };

        let versions = &[&rustls::version::TLS13];
        let to_dial = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(versions);
        let to_dial = to_dial.map_err(failed)?.dangerous().with_custom_certificate_verifier(trust.clone());
        let mut to_dial = to_dial.with_client_auth_cert(certificates.clone(), key.clone_key()).map_err(failed)?;
        let to_accept = ServerConfig::builder_with_provider(provider).with_protocol_versions(versions);
        let to_accept = to_accept.map_err(failed)?.with_client_cert_verifier(trust.clone());
        let mut to_accept = to_accept.with_single_cert(certificates.clone(), key).map_err(failed)?;

        // A resumed session would not check certificates again, and early data can be replayed.
        to_dial.resumption = Resumption::disabled();
        to_dial.enable_early_data = false;
        to_dial.enable_sni = false;
        to_dial.alpn_protocols = vec![PROTOCOL.to_vec()];
        to_accept.session_storage = Arc::new(NoServerSessionStorage {});
        to_accept.send_tls13_tickets = 0;
        to_accept.max_early_data_size = 0;
        to_accept.alpn_protocols = vec![PROTOCOL.to_vec()];

        let (to_dial, to_accept, validity) =
            (Arc::new(to_dial), Arc::new(to_accept), Validity::of_chain(&certificates));
        Ok(Self { to_dial, to_accept, trust, presented: certificates, validity })
    }

    /// Checks that peers would accept this certificate. One that is expired or not yet valid is not an error, because
    /// the clock may be wrong and the file can be replaced while the server is running.
    fn check_own(&self, sources: &Sources, owner: &Owner) -> Result<(), String> {
        let sides: &[Side] = match owner.subject {
            _ if sources.is_of_client_port => &[Side::Acceptor],
            Subject::Server(_) | Subject::Named(_) => &[Side::Acceptor, Side::Dialer],
            // Operators and clients never accept connections.
            Subject::Operator | Subject::Backup | Subject::Client(_) | Subject::Reader(_) => &[Side::Dialer],
        };
        // Only servers among themselves need to trust the authority that has issued their own certificate.
        let may_have_other_issuer = sides.len() == 1 && sources.in_order().first() == Some(&Source::Certificates);

        for &side in sides {
            let checked = match self.trust.check(&self.presented, side, self.validity.nearest(UnixTime::now())) {
                Err(error) if may_have_other_issuer && is_of_other_issuer(&error) => {
                    identity(&self.presented[0], &sources.uris.of(&owner.cluster)).map(|(subject, _)| subject)
                }
                checked => checked,
            };
            match checked {
                Ok(named) if named == owner.subject => (),
                // A client's name and permissions come from its certificate.
                Ok(Subject::Client(_) | Subject::Reader(_)) if matches!(owner.subject, Subject::Client(_)) => (),
                Ok(named) if matches!(owner.subject, Subject::Client(_)) => {
                    return Err(format!("the certificate belongs to {named}, not to a client: replace the file"));
                }
                Ok(named) => {
                    let own = owner.subject;
                    return Err(format!("tls_certificate belongs to {named}, not to {own}: replace the file"));
                }
                Err(error) if is_validity_period_error(&error) => (),
                Err(error) if matches!(owner.subject, Subject::Client(_)) => {
                    let cluster = &owner.cluster;
                    let reason = match foreign_names(&error) {
                        Some(names) => format!("they were issued for {names}. Check the cluster name"),
                        None => explain(&error),
                    };
                    return Err(format!("the client's credentials are not valid for cluster \"{cluster}\": {reason}"));
                }
                Err(error) => return Err(format!("peers would reject tls_certificate: {}", explain(&error))),
            }
        }
        Ok(())
    }

    /// Checks that these credentials are not worse than those in use, which they are about to replace.
    pub(crate) fn check_replaces(&self, current: &Self) -> Result<(), String> {
        let now = UnixTime::now();
        if let (Some(problem), None) = (self.validity.problem(now), current.validity.problem(now)) {
            return Err(format!("the new certificate or one of its intermediates {problem}, or the clock is wrong"));
        }

        // The other side's authorities are not known here, but it trusts that of the current certificate.
        let is_unlisted = |it: &Self| {
            self.trust.check(&it.presented, Side::Acceptor, now).is_err_and(|error| is_of_other_issuer(&error))
        };
        let has_same_issuer = is_unlisted(current) && self.root_name() == current.root_name();
        if is_unlisted(self) && !has_same_issuer && current.validity.problem(now).is_none() {
            return Err(
                "the new certificate is from another authority than the current one, and that is not in tls_ca: \
                 if this is intended, restart the process"
                    .into(),
            );
        }
        Ok(())
    }

    /// The name of the authority at which the presented chain ends.
    fn root_name(&self) -> Option<Vec<u8>> {
        Some(webpki::EndEntityCert::try_from(self.presented.last()?).ok()?.issuer().to_vec())
    }

    /// Returns a warning for the application if the presented chain is not currently valid or will expire soon.
    pub(super) fn expiry(&self, now: UnixTime) -> Option<String> {
        const REMEDY: &str = "replace the tls_certificate and tls_key files";
        if let Some(problem) = self.validity.problem(now) {
            return Some(format!(
                "peers reject this server because its certificate {problem}: {REMEDY}, or correct the clock"
            ));
        }

        self.validity.due().filter(|due| *due <= now.as_secs())?;
        let left = match (self.validity.end()? - now.as_secs()) / 3_600 {
            hours @ ..2 => format!("less than {} minutes", 60 * (hours + 1)),
            hours @ ..48 => format!("{hours} hours"),
            hours => format!("{} days", hours / 24),
        };
        Some(format!("this server's certificate or one of its intermediates expires in {left}: {REMEDY}"))
    }
}

/// The crypto provider for all connections. The process-wide default is not used, because it belongs to the application
/// and may not be installed.
///
/// Both sides run this library, so one key exchange group is enough. The other groups cost a server up to ten times as
/// much, and unknown peers could request them.
#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange (docs/internals/dependencies.md explains why it is used)"
)]
fn provider() -> CryptoProvider {
    CryptoProvider { kx_groups: vec![X25519], ..rustls::crypto::ring::default_provider() }
}

fn is_validity_period_error(error: &Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let Error::InvalidCertificate(error) = error else { return false };
    matches!(error, Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
}

/// Whether no trusted authority has signed a certificate. The signature is bad if one of them has the issuer's name.
fn is_of_other_issuer(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature))
}

/// Trusts every holder of these secrets. Returns a certificate issued from the first secret.
fn trust_secrets(
    secrets: &[Secret],
    trust: &mut Trust,
    owner: &Owner,
    provider: &Arc<CryptoProvider>,
) -> Result<Option<CertifiedChain>, String> {
    let uris = UriTemplate::default().of(&owner.cluster);
    let mut presented = None;
    for secret in secrets {
        let failed = |error| format!("cannot derive a certificate from the secret: {error}");
        let authority = secret.authority(&owner.cluster).map_err(failed)?;
        trust_authorities([authority.certificate().clone()], uris.clone(), trust, provider)?;
        if presented.is_none() {
            let (certificate, key) = authority.issue(&uris.uri(owner.subject)).map_err(failed)?;
            presented = Some((vec![certificate], key));
        }
    }
    Ok(presented)
}

/// Generates the contents of a `credentials_file`: a certificate issued from the first secret, its private key, and the
/// authority certificates of all the secrets.
pub(super) fn issue(secrets: &[u8], owner: &Owner, permissions: &Permissions) -> Result<String, String> {
    let failed = |error| format!("cannot derive a certificate from the secret: {error}");
    let authority = |secret: &Secret| secret.authority(&owner.cluster);
    let authorities = secrets_in(secrets)?.iter().map(authority).collect::<Result<Vec<_>, _>>().map_err(failed)?;

    let scope = Scope { groups: permissions.groups.clone(), is_expiring: permissions.valid_for.is_some() };
    let uri = UriTemplate::default().of(&owner.cluster).scoped_uri(owner.subject, &scope);
    let own = authorities[0].issue_to_client(&uri, permissions.valid_for).map_err(failed)?;
    Ok(authorities.iter().fold(own, |text, authority| text + &authority.pem()))
}

/// Trusts the authorities in a `credentials_file`, and returns its certificate and key.
fn trust_issued(
    contents: &[u8],
    trust: &mut Trust,
    owner: &Owner,
    provider: &Arc<CryptoProvider>,
) -> Result<CertifiedChain, String> {
    let advised = |error| format!("{error}. Use a file that `raftctl credentials` created, rather than the secret");
    let mut own = certificates_in(contents).map_err(advised)?;
    let key = key_in(contents).map_err(|error| format!("the file contains no usable private key: {error}"))?;
    trust_authorities(own.split_off(1), UriTemplate::default().of(&owner.cluster), trust, provider)?;
    Ok((own, key))
}

/// Trusts the authorities in `tls_ca`. Returns the certificate in `tls_certificate`, if it is set.
fn trust_files(
    sources: &Sources,
    files: &Files,
    trust: &mut Trust,
    owner: &Owner,
    provider: &Arc<CryptoProvider>,
) -> Result<Option<CertifiedChain>, String> {
    let path = sources.authorities.as_deref().ok_or("tls_ca is not set")?;
    let authorities =
        certificates_in(files.get(path)).map_err(|error| format!("tls_ca {}: {error}", path.display()))?;
    trust_authorities(authorities, sources.uris.of(&owner.cluster), trust, provider)?;

    let (Some(certificate), Some(key)) = (&sources.certificate, &sources.key) else { return Ok(None) };
    let named = |error| format!("tls_certificate {}: {error}", certificate.display());
    let certificates = certificates_in(files.get(certificate)).map_err(named)?;
    let named = |error| format!("tls_key {} contains no usable private key: {error}", key.display());
    let key = key_in(files.get(key)).map_err(named)?;
    Ok(Some((certificates, key)))
}

fn trust_authorities(
    certificates: impl IntoIterator<Item = CertificateDer<'static>>,
    uris: Uris,
    trust: &mut Trust,
    provider: &Arc<CryptoProvider>,
) -> Result<(), String> {
    let failed = |error: &dyn std::fmt::Display| format!("cannot use a CA certificate: {error}");
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(certificate).map_err(|error| failed(&explain(&error)))?;
    }
    trust.add(roots, uris, provider).map_err(|error| failed(&error))
}
