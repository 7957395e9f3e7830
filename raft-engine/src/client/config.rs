//! Client configuration: addresses and credentials.

use raft_proto::client::Options;
use raft_proto::types::{Address, ClientName, GroupId, Subject};

use crate::config::{ConfigError, bad, check_encryption, cluster_id, path, set_encryption};
use crate::monitoring::history::Log;
use crate::net::plaintext::Plaintext;
use crate::net::tls::{Owner, Sources, may_hold_secret};

const NAMES: &str =
    "credentials_file, tls_ca, tls_certificate, tls_key, tls_identity, plaintext, name, group and queue_bytes";

/// The configuration of a [`Client`](crate::Client).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientConfig {
    /// The name of the cluster.
    pub cluster: String,
    /// The `client_listen` addresses of one or more members, as `host:port`. The client tries them in order and
    /// discovers the other members automatically.
    pub addresses: Vec<String>,
    /// The group to connect to. Defaults to 1.
    pub group: GroupId,
    /// Receives a warning once a day while the client is in use and its credentials are about to expire. The
    /// function must not call the client.
    pub log: Option<Log>,
    name: Option<ClientName>,
    pub(super) queue_bytes: usize,
    pub(super) sources: Sources,
    pub(super) plaintext: Plaintext,
}

impl ClientConfig {
    /// Creates a configuration for group 1, without credentials.
    ///
    /// Until credentials are set, connections are unencrypted and the client connects only to members on this machine.
    pub fn new(cluster: impl Into<String>, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            cluster: cluster.into(),
            addresses: addresses.into_iter().map(Into::into).collect(),
            group: GroupId(1),
            log: None,
            name: None,
            queue_bytes: 16 << 20,
            sources: Sources::default(),
            plaintext: Plaintext::default(),
        }
    }

    /// Changes a setting by name.
    ///
    /// - `credentials_file`: a file created by `raftctl credentials` or
    ///   [`issue_credentials`](crate::issue_credentials).
    /// - `tls_ca`, `tls_certificate`, `tls_key`, `tls_identity`: your own certificates, as an alternative to
    ///   `credentials_file`. See [`Config::set`](crate::Config::set).
    /// - `plaintext`: for a client without credentials, `anywhere` also allows other machines and other users' servers.
    /// - `name`: for a client without credentials, the unauthenticated name that the state machine sees. Defaults to
    ///   `anonymous`.
    /// - `group`: overrides [`ClientConfig::group`].
    /// - `queue_bytes`: the memory limit for pending commands and, separately, for pending queries. Defaults to 16 MiB.
    ///
    /// Credential files are reloaded before each new connection.
    ///
    /// # Errors
    /// Fails if the setting is unknown or the value is invalid. The configuration is left unchanged.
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
                    "a client must not be given a secret, because it could use the secret to impersonate a member. \
                     Generate client credentials from the members' client_secret_file with `raftctl credentials`, and \
                     set credentials_file"
                        .into(),
                );
            }
            // Do not echo the key, because it may be a misplaced secret.
            _ => return refuse(format!("there is no such setting for clients; valid settings are {NAMES}")),
        }
        Ok(())
    }

    /// Validates the settings and returns the options for the protocol layer.
    pub(super) fn options(&self) -> Result<Options, ConfigError> {
        check_encryption(&self.sources, self.plaintext)?;
        let refuse = |form| ConfigError::Conflict {
            message: format!("a client needs the `client_listen` address of at least one member, as {form}"),
        };
        let contacts = self.addresses.iter().map(|text| Ok(Address::parse(text).map_err(refuse)?.as_str().to_owned()));
        let mut contacts = contacts.collect::<Result<Vec<_>, ConfigError>>()?;
        if contacts.is_empty() {
            return Err(refuse("HOST:PORT"));
        }
        contacts.dedup();
        Ok(Options { cluster: cluster_id(&self.cluster)?, group: self.group, name: self.name, contacts })
    }

    /// The expected owner of the credentials. The certificate may contain any client name.
    pub(super) fn owner(&self) -> Owner {
        Owner { cluster: self.cluster.clone(), subject: Subject::Client(ClientName::anonymous()) }
    }
}
