//! The settings of a member.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::lease_options::LeaseOptions;

/// The settings of a member. Those of the leader count, and the group records them.
///
/// The port for clients that are no members belongs to the server: see `client_listen` in [`raft_engine::Config::set`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Settings {
    pub(crate) state_bytes: u64,
    pub(crate) max_ttl: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self { state_bytes: 16 << 20, max_ttl: LeaseOptions::DEFAULT_MAX_TTL }
    }
}

impl Settings {
    /// Changes one setting by its name.
    ///
    /// | name | default | meaning |
    /// |---|---|---|
    /// | `state_bytes` | 16 MiB | keys and leases may take so much memory; 64 KiB to 256 MiB |
    /// | `max_ttl_ms` | 300000 | the longest ttl, and the time without leases after a recovery; up to a day |
    ///
    /// # Errors
    /// [`Error::Setting`]: there is no such setting, or the value is invalid. Nothing was changed.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Error> {
        // Neither the value nor an unknown name is repeated: each may be a secret in the wrong place.
        let number = |least: u64, most: u64| {
            let number = value.parse().ok().filter(|number| (least..=most).contains(number));
            let expected =
                format!("the value of `{name}` is not valid: expected a whole number from {least} to {most}");
            number.ok_or(Error::Setting(expected))
        };
        match name {
            "state_bytes" => self.state_bytes = number(64 << 10, 256 << 20)?,
            "max_ttl_ms" => {
                let [least, most] = [LeaseOptions::MIN_TTL, LeaseOptions::MAX_TTL].map(|ttl| ttl.as_millis() as u64);
                self.max_ttl = Duration::from_millis(number(least, most)?);
            }
            _ => {
                let text = "coordination has only the settings state_bytes and max_ttl_ms. Those that begin with client_ are \
                            settings of the server";
                return Err(Error::Setting(text.into()));
            }
        }
        Ok(())
    }
}
