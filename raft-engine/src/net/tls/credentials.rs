//! An immutable set of credentials: the certificate that a server presents and the authorities that it trusts.

use std::sync::Arc;
use std::time::Duration;

use raft_proto::types::{Restrictions, Subject};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::X25519;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};

use super::Permissions;
use super::explain::explain;
use super::identity::{Scope, UriTemplate, Uris};
use super::secret::Secret;
use super::sources::{Files, Source, Sources};
use super::verify::{FAR_FUTURE, Side, Trust, foreign_names};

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
    /// Expiry time of the presented certificate, in seconds since the Unix epoch. `None` if it is valid for as long as
    /// its secret is.
    pub(crate) end: Option<u64>,
}

impl Credentials {
    /// Creates the credentials for a server or operator. The error names the invalid setting and describes the problem.
    pub(super) fn new(sources: &Sources, files: &Files, owner: &Owner) -> Result<Self, String> {
        let credentials = Self::unchecked(sources, files, owner)?;
        credentials.check_own(owner)?;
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
            error => format!("the certificate or its key cannot be used: {error}"),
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

        let end = match trust.check(&certificates, Side::Acceptor, UnixTime::since_unix_epoch(FAR_FUTURE)) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
                Some(not_after.as_secs())
            }
            _ => None,
        };
        Ok(Self { to_dial: Arc::new(to_dial), to_accept: Arc::new(to_accept), trust, presented: certificates, end })
    }

    /// Checks that peers with the same settings would accept this server. An expired or not yet valid certificate is
    /// not an error, because the clock may be wrong and the file can be replaced while the server is running.
    fn check_own(&self, owner: &Owner) -> Result<(), String> {
        let sides: &[Side] = match owner.subject {
            Subject::Server(_) | Subject::Named(_) => &[Side::Acceptor, Side::Dialer],
            // Operators and clients never accept connections.
            Subject::Operator | Subject::Backup | Subject::Client(_) | Subject::Reader(_) => &[Side::Dialer],
        };

        for &side in sides {
            match self.trust.check(&self.presented, side, UnixTime::now()) {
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

    /// Returns a warning for the application if the presented certificate is not currently valid or will expire soon.
    pub(super) fn expiry(&self, now: UnixTime) -> Option<String> {
        let soon = UnixTime::since_unix_epoch(Duration::from_secs(now.as_secs()) + Restrictions::WARN_BEFORE);
        let at = |time| self.trust.check(&self.presented, Side::Acceptor, time).err().filter(is_validity_period_error);
        if let Some(error) = at(now) {
            return Some(format!(
                "peers reject this server because its certificate is not currently valid ({}): replace the \
                 tls_certificate and tls_key files, or correct the clock",
                explain(&error)
            ));
        }

        let left = match at(soon)? {
            Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
                format!("in {} days", not_after.as_secs().saturating_sub(now.as_secs()) / (24 * 3600))
            }
            _ => "within two weeks".to_owned(),
        };
        Some(format!("this server's certificate expires {left}: replace the tls_certificate and tls_key files"))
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

/// Parses a file with one secret per line. A `#` starts a comment.
fn secrets_in(contents: &[u8]) -> Result<Vec<Secret>, String> {
    let text = std::str::from_utf8(contents).map_err(|_| "it is not a text file".to_owned())?;
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim()).enumerate();
    let lines = lines.filter(|(_, line)| !line.is_empty());
    let secrets = lines.map(|(at, line)| Secret::parse(line).map_err(|error| format!("line {}: {error}", at + 1)));
    let secrets = secrets.collect::<Result<Vec<_>, _>>()?;
    if secrets.is_empty() { Err("the file contains no secret".into()) } else { Ok(secrets) }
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
    let end = permissions.valid_for.map(|period| Duration::from_secs(UnixTime::now().as_secs()) + period);
    let own = authorities[0].issue_to_client(&uri, end).map_err(failed)?;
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
    let key = PrivateKeyDer::from_pem_slice(contents)
        .map_err(|error| format!("the file contains no private key: {}", problem(&error)))?;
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
    let named = |error| format!("tls_key {} contains no usable private key: {}", key.display(), problem(&error));
    let key = PrivateKeyDer::from_pem_slice(files.get(key)).map_err(named)?;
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
        roots.add(certificate).map_err(|error| failed(&error))?;
    }
    trust.add(roots, uris, provider).map_err(|error| failed(&error))
}

fn certificates_in(contents: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = CertificateDer::pem_slice_iter(contents).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.map_err(|error| problem(&error).to_owned())?;
    if certificates.is_empty() { Err("the file contains no PEM certificate".into()) } else { Ok(certificates) }
}

/// Describes a PEM error. The original message is not used because it would quote a line of the file, which could leak
/// the key.
fn problem(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::NoItemsFound => "the required PEM section is missing",
        _ => "it is not a valid PEM file: copy it again, preserving the line breaks",
    }
}
