//! A stand-in for a corporate certificate authority that issues PEM files. The server integration tests also use this
//! file.

use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType, date_time_ymd};

/// The authority and a directory with its files: `ca.pem`, plus `NAME.pem` and `NAME.key` for each issued certificate.
pub(crate) struct Company {
    directory: tempfile::TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Company {
    pub(crate) fn new() -> Self {
        Self::named("Company")
    }

    pub(crate) fn named(name: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        let certificate = params.self_signed(&key).unwrap();
        std::fs::write(directory.path().join("ca.pem"), pem("CERTIFICATE", certificate.der())).unwrap();
        Self { directory, issuer: Issuer::new(params, key) }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Issues a certificate with these URIs, valid until the last day of `year`.
    pub(crate) fn issue(&self, name: &str, uris: &[&str], year: i32) {
        self.issue_below(0, name, uris, year);
    }

    /// Like `issue`, but with the given number of intermediate authorities.
    pub(crate) fn issue_below(&self, authorities: usize, name: &str, uris: &[&str], year: i32) {
        let (mut lowest, mut chain) = (None, String::new());
        for _ in 0..authorities {
            let key = KeyPair::generate().unwrap();
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let certificate = params.signed_by(&key, lowest.as_ref().unwrap_or(&self.issuer)).unwrap();
            chain.insert_str(0, &pem("CERTIFICATE", certificate.der()));
            lowest = Some(Issuer::new(params, key));
        }

        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.subject_alt_names = uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())).collect();
        params.not_after = date_time_ymd(year, 12, 31);
        let certificate = params.signed_by(&key, lowest.as_ref().unwrap_or(&self.issuer)).unwrap();

        std::fs::write(self.path(&format!("{name}.pem")), pem("CERTIFICATE", certificate.der()) + &chain).unwrap();
        std::fs::write(self.path(&format!("{name}.key")), pem("PRIVATE KEY", &key.serialize_der())).unwrap();
    }

    /// Issues a chain with these periods in seconds since the Unix epoch: the holder's, and then each intermediate's.
    #[allow(dead_code, reason = "only some of the tests that include this file need it")]
    pub(crate) fn issue_for(&self, name: &str, uri: &str, periods: &[(u64, u64)]) {
        let time = |seconds| date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs(seconds);
        let (mut lowest, mut chain) = (None, String::new());
        for (at, &(from, until)) in periods.iter().enumerate().rev() {
            let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
            (params.not_before, params.not_after) = (time(from), time(until));
            if at == 0 {
                params.subject_alt_names = vec![SanType::URI(uri.try_into().unwrap())];
                std::fs::write(self.path(&format!("{name}.key")), pem("PRIVATE KEY", &key.serialize_der())).unwrap();
            } else {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
                params.distinguished_name.push(rcgen::DnType::CommonName, format!("intermediate {at}"));
            }
            let certificate = params.signed_by(&key, lowest.as_ref().unwrap_or(&self.issuer)).unwrap();
            chain.insert_str(0, &pem("CERTIFICATE", certificate.der()));
            lowest = Some(Issuer::new(params, key));
        }
        std::fs::write(self.path(&format!("{name}.pem")), chain).unwrap();
    }
}

/// Encodes `der` in PEM format (RFC 7468).
fn pem(label: &str, der: &[u8]) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = format!("-----BEGIN {label}-----");
    for (at, three) in der.chunks(3).enumerate() {
        if at % 16 == 0 {
            text.push('\n');
        }
        let bits = three.iter().fold(0, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - three.len()));
        for digit in 0..4 {
            let value = (bits >> (18 - 6 * digit)) as usize & 63;
            text.push(if digit <= three.len() { char::from(DIGITS[value]) } else { '=' });
        }
    }
    format!("{text}\n-----END {label}-----\n")
}
