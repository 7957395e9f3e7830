//! Where a server's credentials come from: the settings `secret`, `secret_file` and `tls_...`, in the order in which
//! they were set.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::identity::UriTemplate;
use super::secret::Secret;

/// Maximum size of a credential file, in bytes. A bundle of all public certificate authorities is a fifth of this size.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A setting that provides credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// The setting `secret`.
    Secrets(Vec<Secret>),
    /// The setting `secret_file`.
    SecretFile(PathBuf),
    /// The settings `tls_ca`, `tls_certificate` and `tls_key` together.
    Certificates,
    /// A client's `credentials_file` setting. The file contains its certificate, its key, and then the trusted
    /// authorities.
    Issued(PathBuf),
}

/// All settings that provide credentials.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Sources {
    /// The first source provides the certificate that the server presents. All sources are trusted.
    order: Vec<Source>,
    pub(super) authorities: Option<PathBuf>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) uris: UriTemplate,
    pub(super) is_of_client_port: bool,
}

/// The contents of the configured credential files.
#[derive(PartialEq, Eq)]
pub(super) struct Files(BTreeMap<PathBuf, Vec<u8>>);

impl Files {
    pub(super) fn get(&self, path: &Path) -> &[u8] {
        self.0.get(path).map_or(&[], Vec::as_slice)
    }
}

impl Sources {
    /// The settings of a server's client port, before any of them is set.
    pub(crate) fn of_client_port() -> Self {
        Self { is_of_client_port: true, ..Self::default() }
    }

    /// Returns true if no credentials are configured, in which case connections are unencrypted.
    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn in_order(&self) -> &[Source] {
        &self.order
    }

    /// Sets `secret` to one or more comma-separated secrets.
    pub(crate) fn set_secret(&mut self, value: &str) -> Result<(), String> {
        let secrets = value
            .split(',')
            .map(|text| Secret::parse(text.trim_start_matches('\u{feff}').trim()))
            .collect::<Result<_, _>>()?;
        self.set(Source::Secrets(secrets));
        Ok(())
    }

    /// Sets the path of the secret file.
    pub(crate) fn set_secret_file(&mut self, path: PathBuf) {
        self.set(Source::SecretFile(path));
    }

    /// Sets the path of a client's credentials file.
    pub(crate) fn set_issued(&mut self, path: PathBuf) {
        self.set(Source::Issued(path));
    }

    /// Sets the path of the PEM file that contains the trusted CA certificates.
    pub(crate) fn set_authorities(&mut self, path: PathBuf) {
        self.authorities = Some(path);
        self.set(Source::Certificates);
    }

    /// Sets the path of the PEM file that contains the server's certificate.
    pub(crate) fn set_certificate(&mut self, path: PathBuf) {
        self.certificate = Some(path);
        self.set(Source::Certificates);
    }

    /// Sets the path of the PEM file that contains the server's private key.
    pub(crate) fn set_key(&mut self, path: PathBuf) {
        self.key = Some(path);
        self.set(Source::Certificates);
    }

    /// Sets the URI template for the certificates in `tls_certificate`.
    pub(crate) fn set_uris(&mut self, uris: UriTemplate) {
        self.uris = uris;
    }

    /// Lists the configured settings and their values. For `secret`, only the number of secrets is shown.
    pub(crate) fn listed(&self) -> Vec<(&'static str, String)> {
        let mut listed = Vec::new();
        for source in &self.order {
            match source {
                Source::Secrets(secrets) => listed.push(("secret", format!("({}, not shown)", secrets.len()))),
                Source::SecretFile(path) => listed.push(("secret_file", path.display().to_string())),
                Source::Issued(path) => listed.push(("credentials_file", path.display().to_string())),
                Source::Certificates => {
                    let files =
                        [("tls_ca", &self.authorities), ("tls_certificate", &self.certificate), ("tls_key", &self.key)];
                    let set = files.into_iter().filter_map(|(name, path)| Some((name, path.as_ref()?)));
                    listed.extend(set.map(|(name, path)| (name, path.display().to_string())));
                    listed.push(("tls_identity", self.uris.as_str().to_owned()));
                }
            }
        }
        listed
    }

    /// Adds or replaces a source. A replaced source keeps its position in the order.
    fn set(&mut self, source: Source) {
        let is_same = |known: &&mut Source| std::mem::discriminant(*known) == std::mem::discriminant(&source);
        match self.order.iter_mut().find(is_same) {
            Some(known) => *known = source,
            None => self.order.push(source),
        }
    }

    /// Checks that the settings are consistent. The error names the missing setting.
    pub(crate) fn check(&self) -> Result<(), String> {
        let Self { order, authorities, certificate, key, .. } = self;
        if !order.contains(&Source::Certificates) {
            return Ok(());
        }

        if authorities.is_none() {
            return Err("tls_certificate and tls_key require tls_ca: set it to a file that contains the trusted CA \
                 certificates"
                .into());
        }
        if certificate.is_some() != key.is_some() {
            return Err("tls_certificate and tls_key must be used together: set both".into());
        }
        if certificate.is_none() && order.first() == Some(&Source::Certificates) {
            return Err(
                "tls_ca is set, but this server has no certificate to present: set tls_certificate and tls_key, or \
                 set secret or secret_file before tls_ca"
                    .into(),
            );
        }
        Ok(())
    }

    fn secret_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.order.iter().filter_map(|source| match source {
            Source::SecretFile(path) | Source::Issued(path) => Some(path),
            _ => None,
        })
    }

    /// The paths of all configured files.
    fn paths(&self) -> impl Iterator<Item = &Path> {
        let certificates = [&self.authorities, &self.certificate, &self.key].into_iter().flatten();
        self.secret_files().chain(certificates).map(PathBuf::as_path)
    }

    /// Returns the secret and key files that are world-readable. Group-readable files are fine, because Kubernetes
    /// grants access through the group.
    pub(super) fn exposed(&self) -> impl Iterator<Item = &Path> {
        let is_exposed = |path: &&Path| path.metadata().is_ok_and(|metadata| metadata.mode() & 0o004 != 0);
        self.secret_files().chain(&self.key).map(PathBuf::as_path).filter(is_exposed)
    }

    /// Whether any credentials come from files, which can change while the server is running.
    pub(super) fn has_files(&self) -> bool {
        self.paths().next().is_some()
    }

    /// Reads all files, blocking on file system I/O.
    pub(super) fn read(&self) -> Result<Files, String> {
        let files = self.paths().map(|path| match read(path) {
            Ok(contents) => Ok((path.to_owned(), contents)),
            Err(error) => Err(format!("{} cannot be read: {error}", path.display())),
        });
        files.collect::<Result<_, _>>().map(Files)
    }
}

fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut contents = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut contents)?;
    if contents.len() as u64 > MAX_FILE_BYTES {
        return Err(std::io::Error::other(format!("the file is larger than {MAX_FILE_BYTES} bytes")));
    }
    Ok(contents)
}
