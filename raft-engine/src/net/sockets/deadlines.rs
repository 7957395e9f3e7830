//! Tracks connections that are opening or closing, ordered by deadline. Unauthenticated peers can hold hundreds of such
//! connections, so the event loop must not scan them on each iteration.

use std::collections::BTreeSet;

use raft_proto::types::Time;

use super::connection::{Connection, State};

/// Pairs of deadline and connection slot.
type Queue = BTreeSet<(Time, usize)>;

/// Every connection that is not open is in one of these queues, so its state must only be changed through
/// [`Deadlines::set_state`].
#[derive(Default)]
pub(super) struct Deadlines {
    /// Outbound connections that are connecting or handshaking.
    dialed: Queue,
    /// Inbound connections that are handshaking.
    unknown_peers: Queue,
    /// Closed connections that are draining or lingering.
    closed: Queue,
}

impl Deadlines {
    /// Returns the queue and deadline for the connection's current state.
    fn queue_of(&mut self, connection: &Connection) -> Option<(&mut Queue, Time)> {
        match connection.state {
            State::Open => None,
            State::Securing { until } if connection.is_unknown_peer() => Some((&mut self.unknown_peers, until)),
            State::Connecting { until, .. } | State::Securing { until } => Some((&mut self.dialed, until)),
            State::Draining { until } | State::Lingering { until, .. } => Some((&mut self.closed, until)),
        }
    }

    pub(super) fn insert(&mut self, slot: usize, connection: &Connection) {
        if let Some((queue, until)) = self.queue_of(connection) {
            queue.insert((until, slot));
        }
    }

    pub(super) fn remove(&mut self, slot: usize, connection: &Connection) {
        if let Some((queue, until)) = self.queue_of(connection) {
            let was_queued = queue.remove(&(until, slot));
            debug_assert!(was_queued, "the connection state was changed without updating its deadline");
        }
    }

    /// Changes the state of the connection in this slot.
    pub(super) fn set_state(&mut self, slot: usize, connection: &mut Connection, state: State) {
        self.remove(slot, connection);
        connection.state = state;
        self.insert(slot, connection);
    }

    /// The earliest deadline; [`Time::NEVER`] if there is none.
    pub(super) fn first(&self) -> Time {
        let first = |queue: &Queue| queue.first().map_or(Time::NEVER, |(until, _)| *until);
        first(&self.dialed).min(first(&self.unknown_peers)).min(first(&self.closed))
    }

    /// Returns the slots of the connections whose deadlines have expired.
    pub(super) fn expired(&self, now: Time) -> Vec<usize> {
        [&self.dialed, &self.unknown_peers, &self.closed].into_iter().flat_map(|queue| until(queue, now)).collect()
    }

    /// If more than `max` connections are closed, returns the slot of the one with the earliest deadline.
    pub(super) fn closed_beyond(&self, max: usize) -> Option<usize> {
        self.closed.first().filter(|_| self.closed.len() > max).map(|(_, slot)| *slot)
    }

    /// If there are at least `count` unknown peers, returns the earliest of their deadlines.
    pub(super) fn first_of_unknown_peers(&self, count: usize) -> Option<Time> {
        self.unknown_peers.first().filter(|_| self.unknown_peers.len() >= count).map(|(until, _)| *until)
    }

    /// Returns the deadline and slot of each unknown peer.
    pub(super) fn unknown_peers(&self) -> impl ExactSizeIterator<Item = (Time, usize)> {
        self.unknown_peers.iter().copied()
    }
}

fn until(queue: &Queue, time: Time) -> impl Iterator<Item = usize> {
    queue.range(..=(time, usize::MAX)).map(|(_, slot)| *slot)
}
