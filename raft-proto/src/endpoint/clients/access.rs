//! Enforces the group scope and expiry of credentials, and revocations.
//!
//! All three are checked at the hello. A connection serves only one group, so its scope needs no further checks. When
//! its credentials expire or its name is revoked, the connection is closed, which also cancels its queries. The client
//! then reconnects, and either continues with renewed credentials or learns why it is rejected.

use std::time::Duration;

use super::connection::Connection;
use crate::client::wire::{Greeting, Party};
use crate::endpoint::Endpoint;
use crate::types::{ClientName, ConnectionId, Restrictions, Subject, Time, WallTime};

/// The interval between warnings about the same client name.
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of names that are warned about per interval.
const MAX_WARNINGS: usize = 100;

/// What the server reports about credentials that will expire.
#[derive(Default)]
pub(super) struct Expiries {
    /// The earliest expiry among the connected clients, as of the last sweep or admission.
    earliest: Option<WallTime>,
    /// Likewise, the earliest time at which a renewal is due.
    earliest_due: Option<WallTime>,
    /// The names that have been warned about in the current interval, in order.
    warned: Vec<ClientName>,
    interval_ends_at: Time,
}

impl Expiries {
    /// Records a client's expiry, and returns a warning if one is due.
    fn note(&mut self, now: Time, time: WallTime, name: ClientName, of: &Restrictions) -> Option<String> {
        let (expires_at, due_at) = (of.expires_at?, of.due_at?);
        self.earliest_due = Some(self.earliest_due.map_or(due_at, |earliest| earliest.min(due_at)));
        self.earliest = Some(self.earliest.map_or(expires_at, |earliest| earliest.min(expires_at)));
        if time < due_at {
            return None;
        }

        if now >= self.interval_ends_at {
            self.warned.clear();
            self.interval_ends_at = now + WARNING_INTERVAL;
        }
        let position = self.warned.binary_search(&name).err().filter(|_| self.warned.len() < MAX_WARNINGS)?;
        self.warned.insert(position, name);
        Some(format!("the credentials of client {name} {}", Restrictions::describe_expiry(expires_at, time)))
    }
}

impl Endpoint {
    /// The earliest time at which the credentials of a connected client expire. It is up to a second out of date.
    pub fn earliest_client_expiry(&self) -> Option<WallTime> {
        self.clients.expiries.earliest
    }

    /// Like [`Endpoint::earliest_client_expiry`], for the time at which a renewal is due.
    pub fn earliest_client_renewal(&self) -> Option<WallTime> {
        self.clients.expiries.earliest_due
    }

    pub(super) fn wall_time(&self, now: Time) -> WallTime {
        let (at, time) = self.shared.wall_clock;
        time + now.since(at)
    }

    /// Records the restrictions of a connection that has just been accepted.
    pub(in crate::endpoint) fn on_restricted(&mut self, now: Time, id: ConnectionId, restrictions: Restrictions) {
        // Servers have no restrictions, so on the peer port, there is no need to wait for the dialer's first bytes.
        if let Some(authenticated) = self.shared.peers.release_silent(id) {
            self.clients.accept(now, id, authenticated, &mut self.shared.effects);
        }
        self.clients.change(id, |connection| connection.restrictions = restrictions);
    }

    /// Checks whether the credentials of a connection allow its hello.
    pub(super) fn check_access(
        &mut self,
        now: Time,
        id: ConnectionId,
        party: &Party,
        authenticated: Option<Subject>,
    ) -> Result<(), Greeting> {
        let time = self.wall_time(now);
        let Some(Connection { restrictions, .. }) = self.clients.connections.get(&id) else { return Ok(()) };
        if let Some(expires_at) = restrictions.expires_at.filter(|expires_at| *expires_at <= time) {
            // This is not a denial, because this member's clock may be wrong.
            let text = format!("the credentials {}", Restrictions::describe_expiry(expires_at, time));
            return Err(Greeting::Refused { is_final: true, text });
        }

        let (&Party::Client { group, name, .. }, true) = (party, id.is_from_client()) else { return Ok(()) };
        let name = match authenticated {
            Some(Subject::Client(own) | Subject::Reader(own)) => own,
            _ => name.unwrap_or_else(ClientName::anonymous),
        };
        let is_configured = !self.shared.server.is_ready && self.shared.settings.revoked_clients.contains(&name);
        if is_configured || self.revocations.is_revoked(name) {
            let text = format!(
                "client {name} has been revoked: issue credentials for a different name, or lift the revocation with \
                 `raftctl set revoked_clients=-{name}`"
            );
            return Err(Greeting::Denied { text });
        }
        if restrictions.groups.as_ref().is_some_and(|groups| !groups.contains(&group)) {
            let text = format!(
                "the credentials of client {name} do not cover group {group}: check the client's group setting, or \
                 issue credentials that include this group"
            );
            return Err(Greeting::Denied { text });
        }

        if let Some(warning) = self.clients.expiries.note(now, time, name, restrictions) {
            self.shared.warn(warning);
        }
        Ok(())
    }

    /// Closes a connection if its credentials have expired since its hello. Called before its calls are read.
    pub(super) fn close_if_expired(&mut self, now: Time, id: ConnectionId) {
        let time = self.wall_time(now);
        if self.clients.connections.get(&id).is_some_and(|connection| has_expired(connection, time)) {
            self.clients.close(now, id, &mut self.shared.effects);
        }
    }

    /// Closes the connections whose credentials have expired, and warns about those that will expire soon. Returns
    /// when the next ones expire.
    pub(super) fn sweep_credentials(&mut self, now: Time) -> Time {
        let (time, mut next, mut expired) = (self.wall_time(now), Time::NEVER, Vec::new());
        (self.clients.expiries.earliest, self.clients.expiries.earliest_due) = (None, None);

        for (&id, connection) in &self.clients.connections {
            let Some(expires_at) = connection.restrictions.expires_at else { continue };
            if has_expired(connection, time) {
                expired.push(id);
            } else if time < expires_at {
                next = next.min(now + expires_at.since(time));
                let name = connection.client().map(|client| client.name);
                if let Some(warning) =
                    name.and_then(|name| self.clients.expiries.note(now, time, name, &connection.restrictions))
                {
                    self.shared.warn(warning);
                }
            }
        }

        for id in expired {
            self.clients.close(now, id, &mut self.shared.effects);
        }
        next
    }

    /// Closes the connections of revoked clients.
    pub(super) fn close_revoked_clients(&mut self, now: Time) {
        let mut revoked = Vec::new();
        for (&id, connection) in &self.clients.connections {
            if connection.client().is_some_and(|client| self.revocations.is_revoked(client.name)) {
                revoked.push(id);
            }
        }

        for id in revoked {
            self.clients.close(now, id, &mut self.shared.effects);
        }
    }
}

/// Whether a connection has been admitted with credentials that have expired. Any other connection stays open, so that
/// the response to its hello can give the reason.
fn has_expired(connection: &Connection, time: WallTime) -> bool {
    let is_admitted = !matches!(connection.party, super::Party::Unknown { .. });
    is_admitted && connection.restrictions.expires_at.is_some_and(|expires_at| expires_at <= time)
}
