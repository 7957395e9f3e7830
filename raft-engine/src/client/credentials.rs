//! Reloads a client's credentials, and warns the application before they expire.

use std::sync::Arc;
use std::time::Duration;

use raft_proto::endpoint::HostEvent;
use raft_proto::types::{LogLevel, Restrictions, Time, WallTime};

use super::config::ClientConfig;
use crate::config::load_credentials;
use crate::error::OpenError;
use crate::net::sockets::Sockets;
use crate::net::tls::{Credentials, Loaded};
use crate::os::clock::Clock;

/// The longest interval between expiry checks, which is also the interval between warnings.
const CHECK_INTERVAL: Duration = Duration::from_secs(24 * 3600);

pub(super) fn read(config: &ClientConfig) -> Result<Option<Arc<Credentials>>, OpenError> {
    Ok(load_credentials(&config.sources, &config.owner())?.as_ref().map(Loaded::credentials))
}

/// Reads the files again for future connections. Keeps the previous credentials if the files are currently unusable.
pub(super) fn reload(config: &ClientConfig, sockets: &mut Sockets) {
    if let Ok(Some(credentials)) = read(config) {
        sockets.dial_with(credentials);
    }
}

/// Watches the expiry of the credentials.
pub(super) struct Expiry {
    clock: Clock,
    check_at: Time,
}

impl Expiry {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, check_at: Time(0) }
    }

    /// Logs a warning if a check is due and the credentials expire soon.
    pub(super) fn check(&mut self, now: Time, config: &ClientConfig, sockets: &mut Sockets) {
        let Some(log) = config.log.as_ref().filter(|_| now >= self.check_at) else { return };
        reload(config, sockets);
        let (due, (_, time)) = (sockets.validity().due(), self.clock.wall());
        let left = due.map(|due| wall_time(due).since(time)).filter(|left| !left.is_zero());
        self.check_at = now + left.unwrap_or(CHECK_INTERVAL).min(CHECK_INTERVAL);

        if let Some(message) = self.describe_from(due, sockets) {
            log.record(&HostEvent::Warning { group: None, message }, LogLevel::Warning);
        }
    }

    /// Describes the expiry of the credentials if the time `from` has come, in seconds since the Unix epoch.
    pub(super) fn describe_from(&self, from: Option<u64>, sockets: &Sockets) -> Option<String> {
        let (expires_at, (_, time)) = (wall_time(sockets.validity().end()?), self.clock.wall());
        (wall_time(from?) <= time)
            .then(|| format!("this client's credentials {}", Restrictions::describe_expiry(expires_at, time)))
    }
}

fn wall_time(seconds: u64) -> WallTime {
    WallTime(0) + Duration::from_secs(seconds)
}
