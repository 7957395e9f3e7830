//! Translates TLS handshake errors into messages for operators.

use rustls::{AlertDescription, CertificateError, Error};

/// Explains why the peer was rejected, or why it rejected this server.
pub(super) fn explain(error: &Error) -> String {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext, UnknownIssuer};
    match error {
        Error::InvalidMessage(_) => {
            "the peer does not speak TLS. If it is a server in this cluster, configure it with the same secret or \
             certificates"
                .into()
        }
        Error::NoCertificatesPresented => "the peer presented no certificate".into(),
        Error::InvalidCertificate(error) => match error {
            UnknownIssuer => {
                "the certificate was issued from a different secret or by an untrusted authority. Compare the \
                 credentials and the cluster names, and check that the peer and client ports were not mixed up"
                    .into()
            }
            Expired | ExpiredContext { .. } => "the certificate has expired, or a clock is wrong".into(),
            NotValidYet | NotValidYetContext { .. } => "the certificate is not valid yet, or a clock is wrong".into(),
            CertificateError::BadEncoding => "the certificate is damaged: copy it again".into(),
            CertificateError::BadSignature => {
                "the certificate's signature cannot be verified: it is from another authority with the same name, or \
                 from one whose RSA key has fewer than 2048 bits"
                    .into()
            }
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                "the certificate is signed with an unsupported algorithm: use ECDSA with P-256 or P-384 and SHA-256 or \
                 SHA-384, Ed25519, or RSA with SHA-256 or longer"
                    .into()
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                "the certificate's extended key usage does not allow this: a client needs clientAuth, a client port \
                 serverAuth, and a server both"
                    .into()
            }
            CertificateError::Other(reason) => {
                reason.0.downcast_ref().map_or_else(|| reason.0.to_string(), |error| explain_chain(error).into())
            }
            other => format!("the certificate was rejected: {other}"),
        },
        Error::AlertReceived(alert) => match alert {
            AlertDescription::UnknownCA | AlertDescription::DecryptError => {
                "the peer does not trust the secret or authority that issued the presented certificate".into()
            }
            AlertDescription::CertificateExpired => {
                "the peer reports that the presented certificate is not currently valid: replace it, or correct the \
                 clocks"
                    .into()
            }
            AlertDescription::CertificateUnknown => {
                "the peer reports that the presented certificate does not identify a server in its cluster, or has \
                 restrictions that the peer is too old to enforce"
                    .into()
            }
            AlertDescription::BadCertificate | AlertDescription::UnsupportedCertificate => {
                "the peer cannot use the presented certificate, and its own events say why".into()
            }
            AlertDescription::CertificateRequired => "the peer requires a certificate".into(),
            other => format!("the peer closed the connection with TLS alert {other:?}"),
        },
        other => other.to_string(),
    }
}

/// Explains the problems of a certificate chain that rustls does not have an error for.
fn explain_chain(error: &webpki::Error) -> &'static str {
    use webpki::Error::{
        CaUsedAsEndEntity, EndEntityUsedAsCa, NameConstraintViolation, PathLenConstraintViolated,
        UnsupportedCertVersion, UnsupportedCriticalExtension,
    };
    match error {
        CaUsedAsEndEntity => {
            "the first certificate is that of an authority: put the holder's own first, and issue it with \
             basicConstraints=CA:FALSE"
        }
        EndEntityUsedAsCa => {
            "an intermediate certificate is not that of an authority: issue it with basicConstraints=CA:TRUE"
        }
        UnsupportedCertVersion => {
            "the certificate has no extensions (X.509 version 1): issue it with a subjectAltName that contains its URI"
        }
        UnsupportedCriticalExtension => "the certificate has a critical extension that is not supported",
        NameConstraintViolation => {
            "an authority has name constraints that exclude the certificate, or that apply to URIs"
        }
        PathLenConstraintViolated => "the chain has more intermediate certificates than one of its authorities allows",
        _ => "the certificate or its chain does not conform to X.509: issue it again",
    }
}
