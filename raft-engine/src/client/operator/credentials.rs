//! The credentials that authenticate an operator to a cluster.

use raft_proto::types::Subject;

use super::connection::Connector;
use crate::config::{ConfigError, ENCRYPTION, check_encryption, cluster_id, load_credentials, set_encryption};
use crate::net::plaintext::Plaintext;
use crate::net::tls::{Owner, Sources};

/// A cluster name and the credentials that authenticate an operator to the cluster's servers.
///
/// The settings have the same names and values as in [`Config::set`](crate::Config::set). Use one of the following:
///
/// - `secret` or `secret_file`. The operator derives its certificate from the secret automatically.
/// - `tls_ca`, `tls_certificate` and `tls_key`, plus `tls_identity` if the cluster does not use the default. An
///   operator's certificate contains the word `operator` in place of a server ID, for example `raft://shop/operator`.
///
/// Without either, connections are unencrypted and are limited to servers on this machine unless `plaintext` is set to
/// `anywhere`.
#[derive(Clone, Debug)]
pub struct Credentials {
    cluster: String,
    sources: Sources,
    plaintext: Plaintext,
    takes_backups: bool,
}

impl Credentials {
    /// Creates credentials for the named cluster, initially without a secret or certificate.
    pub fn new(cluster: impl Into<String>) -> Self {
        Self {
            cluster: cluster.into(),
            sources: Sources::default(),
            plaintext: Plaintext::default(),
            takes_backups: false,
        }
    }

    /// Turns these into credentials for [taking backups](crate::backup::take).
    ///
    /// Taking backups is a separate privilege because a backup contains user data. The certificate contains
    /// `operator/backup` in place of a server ID, and permits only backups, snapshots and status requests.
    #[must_use]
    pub fn for_backups(self) -> Self {
        Self { takes_backups: true, ..self }
    }

    /// Changes a setting by name.
    ///
    /// # Errors
    /// Fails if the setting does not exist for operators or the value is invalid. The credentials are left unchanged.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        if !ENCRYPTION.contains(&key) {
            let message =
                format!("there is no such setting for operators; valid settings are {}", ENCRYPTION.join(", "));
            return Err(ConfigError::Credentials { message });
        }
        if (key, value) == ("plaintext", "migrate") {
            let expected =
                "loopback or anywhere; to reach a server that has a secret or certificates, configure them here too";
            return Err(ConfigError::BadValue { key: key.into(), expected });
        }
        set_encryption(&mut self.sources, &mut self.plaintext, key, value)
    }

    /// Reads the credential files and returns a connector that uses them.
    pub(super) fn load(&self) -> Result<Connector, ConfigError> {
        check_encryption(&self.sources, self.plaintext)?;
        let cluster = cluster_id(&self.cluster)?;
        let owner = Owner {
            cluster: self.cluster.clone(),
            subject: if self.takes_backups { Subject::Backup } else { Subject::Operator },
        };
        let credentials = load_credentials(&self.sources, &owner)?.map(|loaded| loaded.credentials());
        Ok(Connector { cluster, credentials, plaintext: self.plaintext, takes_backups: self.takes_backups })
    }
}
