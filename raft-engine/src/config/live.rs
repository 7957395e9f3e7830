//! Runtime changes to settings. Timeouts, limits and the log level can change without a restart.

use super::{CLIENT_PORT, Config, ConfigError, ENCRYPTION, Plaintext};

impl Config {
    /// Returns a copy of a running server's configuration with these changes applied.
    pub(crate) fn changed<'a>(
        &self,
        settings: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, ConfigError> {
        let mut changed = self.clone();
        // These describe one change, which has been made.
        (changed.settings.revoked_clients, changed.settings.readmitted_clients) = Default::default();
        for (key, value) in settings {
            match self.reason_for_restart(key) {
                Some(reason) => return Err(ConfigError::NeedsRestart { key: key.into(), reason }),
                None => changed.set(key, value)?,
            }
        }
        changed.check()?;
        changed.settings.check().map_err(|message| ConfigError::Conflict { message })?;
        Ok(changed)
    }

    /// Whether peer names are authenticated. If they are not, any process could claim a member's name and replace that
    /// member.
    pub(crate) fn authenticates_names(&self) -> bool {
        !self.sources.is_empty() && self.plaintext != Plaintext::Migrate
    }

    /// Returns why a setting cannot change at runtime, or `None` if it can.
    pub(super) fn reason_for_restart(&self, key: &str) -> Option<&'static str> {
        let is_peer_address = key.strip_prefix("peer.").is_some_and(|id| id.parse::<u64>().is_ok());
        Some(match key {
            "id" | "name" | "kind" | "data_dir" => "it is tied to the data directory",
            "listen" | "client_listen" | "client_address" | "initial_members" => {
                "peers and clients learn it during the handshake. Restart the server with the new value"
            }
            "segment_bytes" => "log segments are preallocated with this size. Restart the server with the new value",
            "forwarding" | "dispatch" => "pending requests rely on it. Restart the server with the new value",
            "callback_threads" => "the threads start with the server. Restart the server with the new value",
            "replace_after_ms" if !self.authenticates_names() => {
                "automatic replacement is disabled because this server does not authenticate peer names"
            }
            _ if is_peer_address => {
                "connections rely on it. Restart the server with the new value, or use `raftctl move`"
            }
            _ if ENCRYPTION.contains(&key) || CLIENT_PORT.contains(&key) => {
                "connections rely on it. Restart the server with the new value. You can, however, update the contents \
                 of credential files without a restart"
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::table;
    use super::*;

    #[test]
    fn a_new_setting_must_be_declared_live_or_not() {
        let config = Config::new("cluster", 1, "data", "127.0.0.1:0");
        let live: Vec<_> =
            table::names().into_iter().filter(|name| config.reason_for_restart(name).is_none()).collect();
        let is_limit = |name: &&str| name.ends_with("_ms") || name.contains("_bytes");
        let others: Vec<_> = live.into_iter().filter(|name| !is_limit(name)).collect();
        assert_eq!(
            others,
            [
                "on_divergence",
                "revision_floor",
                "paused_timers",
                "start_empty_groups",
                "balance_leaders",
                "version_limit",
                "log_level",
                "revoked_clients",
                "max_client_connections"
            ]
        );
    }

    #[test]
    fn interdependent_settings_can_change_together() {
        let config = Config::new("cluster", 1, "data", "127.0.0.1:0");
        let (heartbeat, timeout) = (("heartbeat_ms", "1000"), ("election_timeout_ms", "3000"));
        assert!(matches!(config.changed([heartbeat]), Err(ConfigError::Conflict { .. })));
        assert_eq!(config.changed([heartbeat, timeout]).unwrap().settings.heartbeat_interval.as_secs(), 1);
        assert!(matches!(config.changed([timeout, ("peer.2", "a:1")]), Err(ConfigError::NeedsRestart { .. })));
    }
}
