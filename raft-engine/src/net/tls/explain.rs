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
            CertificateError::Other(reason) => reason.0.to_string(),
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
            AlertDescription::CertificateRequired => "the peer requires a certificate".into(),
            other => format!("the peer closed the connection with TLS alert {other:?}"),
        },
        other => other.to_string(),
    }
}
