//! The settings of a member and of a client.

use std::time::Duration;

use raft_engine::service::Credentials;

use crate::error::Error;
use crate::lease_options::LeaseOptions;

const NAMES: &str = "state_bytes, max_ttl_ms, client_listen, client_connections, client_bytes, client_secret, client_secret_file, \
                     client_tls_ca, client_tls_certificate, client_tls_key, client_tls_identity and client_plaintext";

/// The settings of a member, or of a client that is no member.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(crate) state_bytes: u64,
    pub(crate) max_ttl: Duration,
    pub(crate) listen: Option<String>,
    pub(crate) connections: usize,
    pub(crate) channel_bytes: usize,
    pub(crate) credentials: Credentials,
}

impl Default for Settings {
    fn default() -> Self {
        let credentials = Credentials::default();
        Self {
            state_bytes: 16 << 20,
            max_ttl: LeaseOptions::DEFAULT_MAX_TTL,
            listen: None,
            connections: 256,
            channel_bytes: 64 << 20,
            credentials,
        }
    }
}

impl Settings {
    /// Changes one setting by its name. A client that is no member ignores the first five.
    ///
    /// | name | default | meaning |
    /// |---|---|---|
    /// | `state_bytes` | 16 MiB | keys and leases may take so much memory; 64 KiB to 256 MiB |
    /// | `max_ttl_ms` | 300000 | the longest ttl, and the time without leases after a recovery; up to a day. The leader's counts |
    /// | `client_listen` | | `HOST:PORT`: opens the channel for clients that are no members |
    /// | `client_connections` | 256 | the most connections of the channel; up to 2,048 |
    /// | `client_bytes` | 64 MiB | long requests and answers that the channel holds at one time; at least 8 MiB |
    /// | `client_secret`, `client_secret_file` | | the secret of the channel. Never give it the secret of the servers |
    /// | `client_tls_ca`, `client_tls_certificate`, `client_tls_key`, `client_tls_identity` | | or certificates |
    /// | `client_plaintext` | `loopback` | without either: `anywhere` allows other machines, too |
    ///
    /// The credentials have the values of those without `client_` in [`raft_engine::Config::set`].
    ///
    /// # Errors
    /// [`Error::Setting`]: there is no such setting, or the value is invalid. Nothing was changed.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Error> {
        // Neither the value nor an unknown name is repeated: each may be a secret in the wrong place.
        let bad = |expected: &str| Error::Setting(format!("the value of `{name}` is not valid: expected {expected}"));
        let number = |least: usize, most: usize| {
            let number = value.parse().ok().filter(|number| (least..=most).contains(number));
            number.ok_or_else(|| bad(&format!("a whole number from {least} to {most}")))
        };
        match name {
            "state_bytes" => self.state_bytes = number(64 << 10, 256 << 20)? as u64,
            "max_ttl_ms" => {
                let [least, most] = [LeaseOptions::MIN_TTL, LeaseOptions::MAX_TTL].map(|ttl| ttl.as_millis() as usize);
                self.max_ttl = Duration::from_millis(number(least, most)? as u64);
            }
            "client_connections" => self.connections = number(1, 2048)?,
            "client_bytes" => self.channel_bytes = number(8 << 20, 1 << 40)?,
            "client_listen" if is_address(value) => self.listen = Some(value.into()),
            "client_listen" => return Err(bad("HOST:PORT")),
            _ => {
                let is_known = NAMES.split([',', ' ']).any(|known| known == name);
                let key = name.strip_prefix("client_").filter(|_| is_known);
                let key = key.ok_or_else(|| Error::Setting(format!("coordination has only the settings {NAMES}")))?;
                self.credentials.set(key, value).map_err(|error| Error::Setting(format!("`{name}`: {error}")))?;
            }
        }
        Ok(())
    }
}

/// Whether this has the form `host:port`.
pub(crate) fn is_address(address: &str) -> bool {
    let is_plain = address.bytes().all(|byte| byte.is_ascii_graphic());
    is_plain && address.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}
