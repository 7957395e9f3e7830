//! Decides whether a peer is trusted, and determines its identity. rustls verifies the certificate chain and the
//! handshake signature, but not the URI. This module adds the URI check for both inbound and outbound connections.

use std::sync::Arc;
use std::time::Duration;

use raft_proto::types::{Restrictions, Subject, WallTime};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, PeerIncompatible, RootCertStore,
    SignatureScheme,
};

use super::identity::{Scope, Uris};
use super::validity::Validity;

/// Maximum number of intermediate certificates that a peer may present. rustls tries every path through them before the
/// peer has proved that it holds a key, which takes seconds with hundreds of forged certificates.
const MAX_INTERMEDIATES: usize = 3;

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Side {
    Dialer,
    Acceptor,
}

/// A set of certificate authorities, and the URI pattern that they use for this cluster's servers.
#[derive(Debug)]
struct Anchor {
    roots: Arc<RootCertStore>,
    /// Verifies dialers' certificates against the same roots.
    client_verifier: Arc<dyn ClientCertVerifier>,
    uris: Uris,
}

/// Everything that this server trusts.
#[derive(Debug)]
pub(super) struct Trust {
    anchors: Vec<Anchor>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Reasons for rejecting a certificate that rustls has no error for.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the certificate names {named}, but servers in this cluster must use {expected}")]
    OtherName { named: String, expected: String },
    #[error(
        "the chain has {0} intermediate certificates, but the maximum is {MAX_INTERMEDIATES}: include only those that lead \
         to an authority in tls_ca"
    )]
    TooMany(usize),
}

/// Returns the names in a certificate that was rejected because none of them belongs to this cluster.
pub(super) fn foreign_names(error: &Error) -> Option<&str> {
    let Error::InvalidCertificate(CertificateError::Other(reason)) = error else { return None };
    match reason.0.downcast_ref()? {
        Refusal::OtherName { named, .. } => Some(named),
        Refusal::TooMany(_) => None,
    }
}

impl Trust {
    pub(super) fn new(provider: &CryptoProvider) -> Self {
        Self { anchors: Vec::new(), algorithms: provider.signature_verification_algorithms }
    }

    /// Adds trusted authorities. Their certificates are accepted if they contain a URI that matches `uris`.
    pub(super) fn add(
        &mut self,
        roots: RootCertStore,
        uris: Uris,
        provider: &Arc<CryptoProvider>,
    ) -> Result<(), VerifierBuilderError> {
        let roots = Arc::new(roots);
        let client_verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        self.anchors.push(Anchor { roots, client_verifier, uris });
        Ok(())
    }

    /// Verifies a certificate chain, end entity first, as of time `now`. Returns the identity in the certificate.
    pub(super) fn check(
        &self,
        certificates: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<Subject, Error> {
        let (certificate, others) = certificates.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.check_one(certificate, others, side, now).map(|(subject, _)| subject)
    }

    /// Returns the restrictions of a certificate chain that has passed [`Trust::check`] at this time.
    pub(super) fn restrictions(
        &self,
        certificates: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<Restrictions, Error> {
        let (certificate, others) = certificates.split_first().ok_or(Error::NoCertificatesPresented)?;
        let (_, scope) = self.check_one(certificate, others, side, now)?;
        // A certificate that is not valid cannot be on the path that was verified.
        let validity = Validity::of_chain(certificates.iter().filter(|it| Validity::of(it).problem(now).is_none()));
        let time = |seconds| WallTime(0) + Duration::from_secs(seconds);
        Ok(Restrictions {
            groups: scope.groups,
            expires_at: validity.end().map(time),
            due_at: validity.due().map(time),
        })
    }

    /// Verifies an end-entity certificate, using `others` as intermediates.
    fn check_one(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<(Subject, Scope), Error> {
        if others.len() > MAX_INTERMEDIATES {
            return Err(refusal(Refusal::TooMany(others.len())));
        }

        let mut reason = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        for anchor in &self.anchors {
            match self.check_by(anchor, certificate, others, side, now) {
                Ok(identity) => return Ok(identity),
                // Prefer the error from the authority that issued the certificate, which is more specific.
                Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => (),
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }

    fn check_by(
        &self,
        anchor: &Anchor,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<(Subject, Scope), Error> {
        match side {
            Side::Dialer => anchor.client_verifier.verify_client_cert(certificate, others, now).map(drop)?,
            Side::Acceptor => {
                let parsed = ParsedCertificate::try_from(certificate)?;
                verify_server_cert_signed_by_trust_anchor(&parsed, &anchor.roots, others, now, self.algorithms.all)?;
            }
        }
        identity(certificate, &anchor.uris)
    }
}

/// Returns the identity that a certificate claims, without verifying it.
pub(super) fn identity(certificate: &CertificateDer<'_>, uris: &Uris) -> Result<(Subject, Scope), Error> {
    let bad = |_| Error::InvalidCertificate(CertificateError::BadEncoding);
    let parsed = webpki::EndEntityCert::try_from(certificate).map_err(bad)?;
    let named: Vec<&str> = parsed.valid_uri_names().collect();

    // Require exactly one URI, because a certificate with two could identify two servers.
    let only = if let [uri] = named[..] { Some(uri) } else { None };
    only.and_then(|uri| uris.parse(uri)).ok_or_else(|| {
        let named: Vec<String> = named.iter().map(|uri| uri.escape_debug().take(200).collect()).collect();
        let named = if named.is_empty() { "no URI".to_owned() } else { named.join(" and ") };
        refusal(Refusal::OtherName { named, expected: uris.describe() })
    })
}

fn refusal(reason: Refusal) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(reason))))
}

/// Used by the dialer to verify the acceptor.
impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_one(end_entity, intermediates, Side::Acceptor, now).map(|_| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Used by the acceptor to verify the dialer.
impl ClientCertVerifier for Trust {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // A server has only one certificate, so it does not need a hint. Unknown peers do not need to learn which
        // authorities are trusted.
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_one(end_entity, intermediates, Side::Dialer, now).map(|_| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
