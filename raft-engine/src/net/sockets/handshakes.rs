//! Shares the slots for inbound TLS handshakes between sources.
//!
//! While all handshakes succeed, a full port is merely busy, so new connections wait in the listen backlog. The backlog
//! is first come, first served, however, so a flood could fill it and lock everyone else out. Once handshakes are being
//! left unfinished, the listener therefore keeps accepting, and the busiest source pays for each new connection.

use std::time::Duration;

use raft_proto::endpoint::SLOTS_WHILE_SCARCE;
use raft_proto::types::Time;

use super::Sockets;
use super::eviction::{Busiest, Handshake, Source};

/// How long a handshake may take.
pub(super) const HANDSHAKE_TIME: Duration = Duration::from_secs(2);
/// After a handshake ends unfinished, the port is considered to be flooded for this long.
const FLOOD_TIME: Duration = Duration::from_secs(2);

impl Sockets {
    /// If all handshake slots are in use, returns the end of the oldest handshake's grace period.
    pub(super) fn handshake_slots_full_until(&self) -> Option<Time> {
        let until = self.deadlines.first_of_unknown_peers(self.slots_for(self.limits.unknown_peers))?;
        Some(accepted_at(until) + self.limits.handshake_time)
    }

    /// If new connections should wait in the listen backlog, returns until when.
    pub(super) fn backlog_waits_until(&self, now: Time) -> Option<Time> {
        self.handshake_slots_full_until().filter(|until| now < *until && now >= self.flooded_until)
    }

    /// Records that an inbound handshake failed, timed out or was evicted.
    pub(super) fn note_unfinished_handshake(&mut self) {
        self.flooded_until = self.now + FLOOD_TIME;
    }

    /// Evicts handshakes until there is a slot for a new connection. Returns false if the new connection has the
    /// weakest claim to a slot, and must be closed instead.
    pub(super) fn make_room_for_handshake(&mut self, now: Time, source: Source) -> bool {
        while self.handshake_slots_full_until().is_some() {
            let handshakes = self.handshakes();

            // While descriptors are scarce, there are so few slots that a few sources could fill them.
            let max_sources = self.limits.unknown_peers.min(self.descriptors.reserve / self.limits.reserve_divisor);
            if handshakes.len() < max_sources && handshakes.iter().all(|handshake| handshake.source != source) {
                return true;
            }

            let busiest = self.known_sources.busiest(handshakes, source);
            let Some(slot) = self.choose_victim(now, &busiest) else { return false };
            self.remove(slot);
            // Remove the stale entry, because a flood can arrive faster than handshakes are processed.
            self.to_read.retain(|waiting| *waiting != slot);
        }
        true
    }

    /// Whether descriptors would still be scarce after evicting the surplus handshakes. Otherwise, a flood could use up
    /// the last descriptors and so cost authenticated clients their slots.
    pub(super) fn are_descriptors_scarce_for_clients(&self) -> bool {
        self.descriptors.shortfall > self.deadlines.unknown_peers().len().saturating_sub(SLOTS_WHILE_SCARCE)
    }

    fn handshakes(&self) -> Vec<Handshake> {
        let handshake = |(until, slot): (Time, usize)| {
            let source = self.connections[slot].as_ref()?.address.ip().into();
            Some(Handshake { source, accepted_at: accepted_at(until), slot })
        };
        self.deadlines.unknown_peers().filter_map(handshake).collect()
    }

    /// Returns the slot of a random handshake among the most expendable ones.
    fn choose_victim(&mut self, now: Time, busiest: &Busiest) -> Option<usize> {
        let grace = self.limits.handshake_time;
        let min_ages = [
            // Spare the connections in the current batch, which have not been read yet.
            self.batches_floods().then_some(grace.max(Duration::from_nanos(1))),
            Some(grace),
            // The grace period does not entitle a source to more than its share.
            busiest.exceed_newcomer.then_some(Duration::ZERO),
        ];

        min_ages.into_iter().flatten().find_map(|min_age| {
            let old_enough = busiest.handshakes.iter().filter(|handshake| now.since(handshake.accepted_at) >= min_age);
            self.security.random.choice(old_enough.map(|handshake| handshake.slot).collect::<Vec<_>>())
        })
    }
}

/// Returns when a handshake with this deadline began.
fn accepted_at(until: Time) -> Time {
    Time(until.0 - HANDSHAKE_TIME.as_nanos() as u64)
}
