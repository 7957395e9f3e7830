//! Where a server's credentials come from: the settings `secret`, `secret_file` and `tls_...`, in the order in which
//! they were set.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::identity::UriTemplate;
use super::secret::Secret;

/// The longest file that is read, in bytes. A bundle of all public certification authorities is a fifth of this.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// One setting that gives credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// The setting `secret`.
    Secrets(Vec<Secret>),
    /// The setting `secret_file`.
    SecretFile(PathBuf),
    /// The settings `tls_ca`, `tls_certificate` and `tls_key` together.
    Certificates,
    /// The setting `credentials_file` of a client: its certificate, its key, and then the authorities that it trusts.
    Issued(PathBuf),
}

/// All settings that give credentials.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Sources {
    /// The first one gives the certificate that the server shows. All are trusted.
    order: Vec<Source>,
    pub(super) authorities: Option<PathBuf>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) uris: UriTemplate,
}

/// The contents of the files that the sources name.
#[derive(PartialEq, Eq)]
pub(super) struct Files(BTreeMap<PathBuf, Vec<u8>>);

impl Files {
    pub(super) fn get(&self, path: &Path) -> &[u8] {
        self.0.get(path).map_or(&[], Vec::as_slice)
    }
}

impl Sources {
    /// Whether nothing gives credentials. Then connections are not encrypted.
    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn in_order(&self) -> &[Source] {
        &self.order
    }

    /// Takes the value of `secret`: one or more secrets, separated by commas.
    pub(crate) fn set_secret(&mut self, value: &str) -> Result<(), String> {
        let secrets = value.split(',').map(|text| Secret::parse(text.trim())).collect::<Result<_, _>>()?;
        self.set(Source::Secrets(secrets));
        Ok(())
    }

    /// Takes the path of a file with secrets.
    pub(crate) fn set_secret_file(&mut self, path: PathBuf) {
        self.set(Source::SecretFile(path));
    }

    /// Takes the path of a file with the credentials of a client.
    pub(crate) fn set_issued(&mut self, path: PathBuf) {
        self.set(Source::Issued(path));
    }

    /// Takes the path of a PEM file with the certificates of the trusted authorities.
    pub(crate) fn set_authorities(&mut self, path: PathBuf) {
        self.authorities = Some(path);
        self.set(Source::Certificates);
    }

    /// Takes the path of a PEM file with the server's certificate.
    pub(crate) fn set_certificate(&mut self, path: PathBuf) {
        self.certificate = Some(path);
        self.set(Source::Certificates);
    }

    /// Takes the path of a PEM file with the server's private key.
    pub(crate) fn set_key(&mut self, path: PathBuf) {
        self.key = Some(path);
        self.set(Source::Certificates);
    }

    /// Takes the form of the URIs in the certificates of `tls_certificate`.
    pub(crate) fn set_uris(&mut self, uris: UriTemplate) {
        self.uris = uris;
    }

    /// The settings that are set, with their values. Of `secret`, only how many there are.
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

    /// A source has the place at which it was first set.
    fn set(&mut self, source: Source) {
        let is_same = |known: &&mut Source| std::mem::discriminant(*known) == std::mem::discriminant(&source);
        match self.order.iter_mut().find(is_same) {
            Some(known) => *known = source,
            None => self.order.push(source),
        }
    }

    /// Checks that the settings fit together. The error says what is missing.
    pub(crate) fn check(&self) -> Result<(), String> {
        let Self { order, authorities, certificate, key, .. } = self;
        if !order.contains(&Source::Certificates) {
            return Ok(());
        }
        if authorities.is_none() {
            return Err(
                "tls_certificate and tls_key need tls_ca: a file with the certificates of the authorities that \
                        the servers trust"
                    .into(),
            );
        }
        if certificate.is_some() != key.is_some() {
            return Err("tls_certificate and tls_key belong together: set both".into());
        }
        if certificate.is_none() && order.first() == Some(&Source::Certificates) {
            return Err("tls_ca says which servers are trusted, but this server has nothing to show: set \
                        tls_certificate and tls_key, or set secret or secret_file before tls_ca"
                .into());
        }
        Ok(())
    }

    fn secret_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.order.iter().filter_map(|source| match source {
            Source::SecretFile(path) | Source::Issued(path) => Some(path),
            _ => None,
        })
    }

    /// The files that the settings name.
    fn paths(&self) -> impl Iterator<Item = &Path> {
        let certificates = [&self.authorities, &self.certificate, &self.key].into_iter().flatten();
        self.secret_files().chain(certificates).map(PathBuf::as_path)
    }

    /// The secrets and keys that every user of the machine can read. Their group may: Kubernetes gives them to it.
    pub(super) fn exposed(&self) -> impl Iterator<Item = &Path> {
        let is_exposed = |path: &&Path| path.metadata().is_ok_and(|metadata| metadata.mode() & 0o004 != 0);
        self.secret_files().chain(&self.key).map(PathBuf::as_path).filter(is_exposed)
    }

    /// Whether there are files, which can change while the server runs.
    pub(super) fn has_files(&self) -> bool {
        self.paths().next().is_some()
    }

    /// Reads all files. Blocks as long as the file system does.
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
        return Err(std::io::Error::other(format!("it is longer than {MAX_FILE_BYTES} bytes")));
    }
    Ok(contents)
}
