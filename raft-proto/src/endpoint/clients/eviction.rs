//! Chooses which client yields its slot at the connection limit, and reports evicted connections and sessions.
//!
//! Work that can wait yields to work that cannot. The server does not know what a command means, but a client that has
//! written recently may hold something that it must renew in time, whereas a waiting query loses nothing by being sent
//! again later. A new client declares the urgency of its pending calls in its hello, and evicts only a client with a
//! weaker claim. An evicted client therefore does not evict another one until it has a call that cannot wait.

use std::time::Duration;

use super::Clients;
use super::admission::SLOTS_WHILE_SCARCE;
use super::connection::{Connection, IDLE_TIME, Kind};
use crate::client::wire::Urgency;
use crate::endpoint::Endpoint;
use crate::endpoint::event_throttle::{About, Topic};
use crate::types::{ClientName, ConnectionId, GroupId, Index, Time};

/// How long a client that connected in order to query keeps its claim while idle, which gives its queries time to
/// arrive.
const QUERY_GRACE: Duration = Duration::from_secs(1);

/// A connected client's claim to its slot, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Claim {
    /// The client is not using its connection.
    Idle,
    /// All of its calls are waiting queries, even if it has a session.
    Waiting,
    /// It has a query that does not wait.
    Querying,
    /// It writes and has been active recently, so it may have a lease to renew.
    BetweenCommands,
    /// It has a command or a session request in progress.
    Writing,
}

impl Claim {
    /// Returns the claim of a connection, or `None` if it is not an admitted client.
    fn of(connection: &Connection, now: Time) -> Option<Self> {
        let client = connection.client()?;
        let (calls, waits) = (connection.calls(), connection.open(Kind::Wait));
        let idle_time = now.since(connection.idle_since().unwrap_or(now));

        Some(if connection.open(Kind::Command) + connection.open(Kind::Other) > 0 {
            Self::Writing
        } else if waits > 0 {
            if calls == waits { Self::Waiting } else { Self::Querying }
        } else if client.writes && idle_time < IDLE_TIME {
            Self::BetweenCommands
        } else if calls > 0 || client.urgency > Urgency::CanWait && idle_time < QUERY_GRACE {
            Self::Querying
        } else {
            Self::Idle
        })
    }

    /// Returns the strongest claim that yields to a new client. A name that has more than its share of the connections
    /// yields one step further, except that a client that writes yields only to a command.
    fn yielding_to(urgency: Urgency, is_over_share: bool) -> Self {
        match (urgency, is_over_share) {
            (Urgency::CanWait, false) => Self::Idle,
            (Urgency::CanWait, true) | (Urgency::Query, false) => Self::Waiting,
            (Urgency::Query, true) => Self::Querying,
            (Urgency::Command, false) => Self::BetweenCommands,
            (Urgency::Command, true) => Self::Writing,
        }
    }
}

impl Clients {
    /// Chooses the client to evict in favor of a new client. Returns `None` if no client has a weak enough claim.
    fn displaced_by(&self, now: Time, name: ClientName, urgency: Urgency) -> Option<ConnectionId> {
        let own_count = self.names.get(&name).copied().unwrap_or(0);
        let greatest = self.names.iter().max_by_key(|(_, count)| **count).filter(|(_, count)| **count > own_count + 1);

        let rank = |connection: &Connection| {
            let (client, claim) = (connection.client()?, Claim::of(connection, now)?);
            let is_over_share = greatest.is_some_and(|(name, _)| *name == client.name);
            let order = (claim, !is_over_share, client.writes, connection.idle_since().unwrap_or(Time::NEVER));
            (claim <= Claim::yielding_to(urgency, is_over_share)).then_some(order)
        };
        self.connections.iter().filter_map(|(id, connection)| Some((rank(connection)?, *id))).min().map(|(_, id)| id)
    }
}

impl Endpoint {
    /// Ensures that there is a slot for a new client, evicting another client if necessary. Otherwise, returns the
    /// reason for rejecting the new client.
    pub(super) fn make_room(&mut self, now: Time, name: ClientName, urgency: Urgency) -> Result<(), String> {
        let (count, limit) = (self.clients.counts.connections as usize, self.shared.settings.max_client_connections);
        let reason = if count >= limit {
            format!("max_client_connections is {limit}: raise it")
        } else if self.clients.are_descriptors_scarce && count >= SLOTS_WHILE_SCARCE {
            "it is low on file descriptors: raise its RLIMIT_NOFILE".into()
        } else {
            return Ok(());
        };

        let displaced = self.clients.displaced_by(now, name, urgency);
        let (topic, action) = match displaced {
            Some(_) => (Topic::ClientEvicted, "evicted a client to admit"),
            None => (Topic::ClientRejected, "rejected"),
        };
        let text = &format!("{action} client {name}, because this server has no free client slot ({reason})");
        self.shared.warn_about(now, About::UnknownPeer, topic, text);

        let displaced = displaced.ok_or_else(|| format!("the member cannot accept another client ({reason})"))?;
        self.clients.close(now, displaced, &mut self.shared.effects);
        self.clients.counts.evicted_connections += 1;
        Ok(())
    }

    /// Reports that the entries through `index` evicted sessions, unless the group is replaying them after a restart.
    pub(in crate::endpoint) fn on_sessions_evicted(&mut self, now: Time, group: GroupId, index: Index, count: u64) {
        if self.groups.get(group).is_none_or(|slot| index <= slot.common.machine.recovered_index) {
            return;
        }

        self.clients.counts.evicted_sessions += count;
        let text = &format!(
            "group {group} evicted a session to open another, because it has max_sessions sessions: close clients and \
             sessions when they are no longer needed, or raise that group setting"
        );
        self.shared.warn_about(now, About::UnknownPeer, Topic::SessionLimit, text);
    }
}
