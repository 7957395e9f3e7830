//! Parses the contents of credential files. Errors never quote a file, because that could leak a key.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem};

use super::secret::Secret;

const BROKEN: &str = "it is not a valid PEM file: copy it again, preserving the line breaks";

/// Returns a file's trimmed lines. It may consist of several files, each with a byte order mark or no final newline.
fn lines_of(contents: &[u8]) -> Result<Vec<String>, &'static str> {
    if contents.contains(&0) {
        return Err("it is not a UTF-8 text file: save UTF-16 as UTF-8, and convert DER or a key store to PEM");
    }
    let text = String::from_utf8_lossy(contents).replace('\u{feff}', "").replace("----------", "-----\n-----");
    Ok(text.lines().map(|line| line.trim().to_owned()).collect())
}

/// Parses a file with one secret per line. A `#` starts a comment.
pub(super) fn secrets_in(contents: &[u8]) -> Result<Vec<Secret>, String> {
    let lines = lines_of(contents)?;
    let lines = (1..).zip(lines.iter().map(|line| line.split('#').next().unwrap_or_default().trim()));
    let lines = lines.filter(|(_, line)| !line.is_empty());
    let secrets = lines.map(|(number, line)| Secret::parse(line).map_err(|error| format!("line {number}: {error}")));
    let secrets = secrets.collect::<Result<Vec<_>, _>>()?;
    if secrets.is_empty() { Err("the file contains no secret".into()) } else { Ok(secrets) }
}

/// Returns all certificates in a PEM file, of which there must be at least one.
pub(super) fn certificates_in(contents: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let lines = lines_of(contents)?;
    let count = |label: &str| lines.iter().filter(|line| line.starts_with(&format!("-----END {label}-----"))).count();
    if ["PKCS7", "CMS"].map(count) != [0; 2] {
        return Err("it contains a PKCS #7 bundle: convert it with `openssl pkcs7 -print_certs`");
    }
    if ["TRUSTED CERTIFICATE", "X509 CERTIFICATE"].map(count) != [0; 2] {
        return Err("it contains a certificate in OpenSSL's own format: convert it with `openssl x509`");
    }

    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(lines.join("\n").as_bytes()).collect();
    match certificates {
        Ok(certificates) if certificates.len() != count("CERTIFICATE") => Err(BROKEN),
        Ok(certificates) if certificates.is_empty() => Err("the file contains no PEM certificate"),
        certificates => certificates.map_err(|_| BROKEN),
    }
}

/// Returns the first private key in a PEM file.
pub(super) fn key_in(contents: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    let text = lines_of(contents)?.join("\n");
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        _ if text.contains("ENCRYPTED") => "the key is encrypted: remove its password with `openssl pkey`",
        _ if text.contains("OPENSSH") => "the key is in OpenSSH's format: generate one with `openssl genpkey`",
        pem::Error::NoItemsFound => "the file has no PEM section with a private key",
        _ => BROKEN,
    })
}
