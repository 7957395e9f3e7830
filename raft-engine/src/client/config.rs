//! What a client connects to, and with which credentials.

use raft_proto::client::Options;
use raft_proto::endpoint::MemberSpec;
use raft_proto::types::{ClientName, GroupId, Subject};

use crate::config::{ConfigError, bad, check_encryption, cluster_id, path, set_encryption};
use crate::net::plaintext::Plaintext;
use crate::net::tls::{Owner, Sources, may_hold_secret};

const NAMES: &str =
    "credentials_file, tls_ca, tls_certificate, tls_key, tls_identity, plaintext, name, group and queue_bytes";

/// What a [`Client`](crate::Client) is made with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientConfig {
    /// The name of the cluster.
    pub cluster: String,
    /// The `client_listen` of one member or more, as `host:port`. The client tries them in this order, and learns the others.
    pub addresses: Vec<String>,
    /// The group; 1 by default.
    pub group: GroupId,
    name: Option<ClientName>,
    pub(super) queue_bytes: usize,
    pub(super) sources: Sources,
    pub(super) plaintext: Plaintext,
}

impl ClientConfig {
    /// For group 1, without credentials. Then nothing is encrypted, and only members on this machine are dialled.
    pub fn new(cluster: impl Into<String>, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            cluster: cluster.into(),
            addresses: addresses.into_iter().map(Into::into).collect(),
            group: GroupId(1),
            name: None,
            queue_bytes: 16 << 20,
            sources: Sources::default(),
            plaintext: Plaintext::default(),
        }
    }

    /// Changes one setting by its name.
    ///
    /// | name | value |
    /// |---|---|
    /// | `credentials_file` | a file from `raftctl credentials` or [`issue_credentials`](crate::issue_credentials) |
    /// | `tls_ca`, `tls_certificate`, `tls_key`, `tls_identity` | or certificates of your own, as in [`Config::set`](crate::Config::set) |
    /// | `plaintext` | without either: `anywhere` allows members on other machines, too |
    /// | `name` | without either: the name that the host sees; `anonymous` by default. Nothing proves it |
    /// | `group` | replaces [`ClientConfig::group`] |
    /// | `queue_bytes` | what the open commands may hold, and what the open queries may; 16 MiB by default |
    ///
    /// The files are read again before each new connection.
    ///
    /// # Errors
    /// There is no such setting, or the value is invalid. Nothing was changed.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let refuse = |message: String| Err(ConfigError::Credentials { message });
        match key {
            "credentials_file" => self.sources.set_issued(path(key, value)?),
            "name" => {
                let name = ClientName::new(value).filter(|_| !may_hold_secret(value));
                self.name = Some(name.ok_or_else(|| bad(key, ClientName::FORM))?);
            }
            "group" => self.group = GroupId(value.parse().map_err(|_| bad(key, "a whole number"))?),
            "queue_bytes" => {
                let bytes = value.parse().ok().filter(|bytes| (4096..=1 << 40).contains(&(*bytes as u64)));
                self.queue_bytes = bytes.ok_or_else(|| bad(key, "a number of bytes, at least 4096"))?;
            }
            "plaintext" if value == "migrate" => return Err(bad(key, "loopback or anywhere")),
            "plaintext" | "tls_ca" | "tls_certificate" | "tls_key" | "tls_identity" => {
                set_encryption(&mut self.sources, &mut self.plaintext, key, value)?;
            }
            "secret" | "secret_file" | "client_secret" | "client_secret_file" => {
                return refuse(
                    "a client gets no secret, because it could pose as a member with it. Make its credentials from the \
                     members' client_secret_file with `raftctl credentials`, and set credentials_file"
                        .into(),
                );
            }
            // The name is not repeated: it may be a secret in the wrong place.
            _ => return refuse(format!("there is no such setting for clients; there are {NAMES}")),
        }
        Ok(())
    }

    /// Checks that the settings fit together, and returns what the protocol needs of them.
    pub(super) fn options(&self) -> Result<Options, ConfigError> {
        check_encryption(&self.sources, self.plaintext)?;
        if self.addresses.is_empty() || self.addresses.iter().any(|it| MemberSpec::check_address(it).is_err()) {
            let message = "a client needs the `client_listen` of one member or more, each as HOST:PORT".into();
            return Err(ConfigError::Conflict { message });
        }
        let mut contacts = self.addresses.clone();
        contacts.dedup();
        Ok(Options { cluster: cluster_id(&self.cluster)?, group: self.group, name: self.name, contacts })
    }

    /// Its certificate may name any client.
    pub(super) fn owner(&self) -> Owner {
        Owner { cluster: self.cluster.clone(), subject: Subject::Client(ClientName::anonymous()) }
    }
}
