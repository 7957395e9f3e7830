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

/// The interval between expiry checks, and therefore between warnings.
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
        self.check_at = now + CHECK_INTERVAL;

        reload(config, sockets);
        if let Some(message) = self.describe_within(Restrictions::WARN_BEFORE, sockets) {
            log.record(&HostEvent::Warning { group: None, message }, LogLevel::Warning);
        }
    }

    /// Returns a message for the user if the credentials expire within `period`, or have already expired.
    pub(super) fn describe_within(&self, period: Duration, sockets: &Sockets) -> Option<String> {
        let expires_at = WallTime(0) + Duration::from_secs(sockets.certificate_end()?);
        let (_, time) = self.clock.wall();
        (expires_at <= time + period)
            .then(|| format!("this client's credentials {}", Restrictions::describe_expiry(expires_at, time)))
    }
}
