//! Whether the process of a peer died: one new connection tells.
//!
//! A dead process is the one failure that a follower can detect at once instead of after an election timeout. When the
//! connection on which a leader sends breaks, its followers dial it again. If its system refuses the connection, or if
//! a later incarnation answers, then the old process is dead. Any other result says nothing. Raft decides what
//! follows.

use std::time::Duration;

use super::Peers;
use crate::endpoint::event::Effect;
use crate::transport::Purpose;
use crate::types::{Incarnation, ServerId, Time};

/// Followers that detect the death of their leader campaign within this many round trips and syncs of each other: twice
/// the time that a vote takes.
const SPREAD: u32 = 4;

/// The shortest such time: timers and threads are late by about a millisecond.
const SHORTEST_SPREAD: Duration = Duration::from_millis(2);

/// The time grows by so much for each group: about what its election costs the servers.
const SPREAD_PER_GROUP: Duration = Duration::from_micros(200);

impl Peers {
    /// A leader no longer sends to this server: dials it, to learn whether its process died.
    pub(crate) fn check_process(
        &mut self,
        now: Time,
        peer: ServerId,
        incarnation: Incarnation,
        effects: &mut Vec<Effect>,
    ) {
        let Some(link) = self.links.get(&peer).filter(|link| link.check.is_none()) else { return };
        let Some(address) = link.address.clone() else { return };
        // The connection that this server dialled before may still be open, and stays so: if it were closed, the peer
        // could begin to check this server in turn.
        let check = self.dial(now, Some(peer), address, Purpose::Messages, effects);
        if let Some(link) = self.link_mut(peer) {
            link.check = Some((check, incarnation));
        }
    }

    /// The peers whose processes seem dead, in order of id: no connection with them is left, and they refuse a new one. A
    /// firewall can make a living process look the same.
    pub(crate) fn dead(&self) -> impl Iterator<Item = ServerId> + '_ {
        let is_connected = |id| self.streams.values().any(|stream| stream.peer().is_some_and(|peer| peer.id == id));
        self.links.iter().filter(move |(id, link)| link.is_refusing && !is_connected(**id)).map(|(id, _)| *id)
    }

    /// The time over which followers spread their campaigns when their leader died. `sync_time` is how long a log write
    /// takes, and `groups` is how many groups have lost their leader.
    pub(crate) fn campaign_spread(&self, sync_time: Duration, groups: usize) -> Duration {
        let of_groups = SPREAD_PER_GROUP * u32::try_from(groups).unwrap_or(u32::MAX);
        (SPREAD * (self.round_trip() + sync_time)).max(SHORTEST_SPREAD).max(of_groups)
    }
}
