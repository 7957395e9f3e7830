//! What proves to a cluster that a program is its operator.

use raft_proto::types::Subject;

use super::connection::Way;
use crate::config::{ConfigError, ENCRYPTION, check_encryption, cluster_id, load_credentials, set_encryption};
use crate::net::plaintext::Plaintext;
use crate::net::tls::{Owner, Sources};

/// The name of a cluster, and what proves to its servers that a program is an operator.
///
/// The settings have the names and values that they have for servers ([`Config::set`](crate::Config::set)):
/// `secret` or `secret_file`; or `tls_ca`, `tls_certificate` and `tls_key`, with `tls_identity` if the cluster has another
/// one than the default. The certificate of an operator has the word `operator` in the place of a server's id, for
/// example `raft://shop/operator`. From a secret, the operator makes such a certificate by itself.
///
/// Without any of them, nothing is encrypted, and only servers of this machine are asked; `plaintext` = `anywhere` allows
/// others.
#[derive(Clone, Debug)]
pub struct Credentials {
    cluster: String,
    sources: Sources,
    plaintext: Plaintext,
    takes_backups: bool,
}

impl Credentials {
    /// For the cluster with this name, without a secret or a certificate yet.
    pub fn new(cluster: impl Into<String>) -> Self {
        Self {
            cluster: cluster.into(),
            sources: Sources::default(),
            plaintext: Plaintext::default(),
            takes_backups: false,
        }
    }

    /// The same for [`Operator::backup`](super::Operator::backup). That is a right of its own, because a backup has the data of
    /// users. The certificate has `operator/backup` in the place of a server's id. It allows backups, snapshots and the status, and
    /// nothing else.
    #[must_use]
    pub fn for_backups(self) -> Self {
        Self { takes_backups: true, ..self }
    }

    /// Changes one setting by its name.
    ///
    /// # Errors
    /// Operators have no such setting, or the value is invalid. Nothing was changed.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        if !ENCRYPTION.contains(&key) {
            let message = format!("there is no such setting for operators; there are {}", ENCRYPTION.join(", "));
            return Err(ConfigError::Credentials { message });
        }
        if (key, value) == ("plaintext", "migrate") {
            let expected = "loopback or anywhere: an operator gives a secret or certificates to servers that have some";
            return Err(ConfigError::BadValue { key: key.into(), expected });
        }
        set_encryption(&mut self.sources, &mut self.plaintext, key, value)
    }

    /// Reads the files, and makes what connections need.
    pub(super) fn load(&self) -> Result<Way, ConfigError> {
        check_encryption(&self.sources, self.plaintext)?;
        let cluster = cluster_id(&self.cluster)?;
        let owner = Owner {
            cluster: self.cluster.clone(),
            subject: if self.takes_backups { Subject::Backup } else { Subject::Operator },
        };
        let credentials = load_credentials(&self.sources, &owner)?.map(|loaded| loaded.credentials());
        Ok(Way { cluster, credentials, plaintext: self.plaintext, takes_backups: self.takes_backups })
    }
}
