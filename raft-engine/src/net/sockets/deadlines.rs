//! The connections that are not open, in the order of their deadlines. Strangers can keep hundreds of them, so no iteration
//! of the loop walks them.

use std::collections::BTreeSet;

use raft_proto::types::Time;

use super::connection::{Connection, State};

/// Deadlines, each with the place of its connection.
type Queue = BTreeSet<(Time, usize)>;

/// Each connection that is not open is in one of these queues. So its state changes only by [`Deadlines::set_state`].
#[derive(Default)]
pub(super) struct Deadlines {
    /// This side dialled them. They connect, or are in their handshake.
    dialled: Queue,
    /// Peers dialled them. They are in their handshake.
    unknown_peers: Queue,
    /// They still send, or wait for their peers.
    closed: Queue,
}

impl Deadlines {
    /// The queue for a connection in its present state, and its deadline.
    fn queue_of(&mut self, connection: &Connection) -> Option<(&mut Queue, Time)> {
        match connection.state {
            State::Open => None,
            State::Securing { until } if connection.is_unknown_peer() => Some((&mut self.unknown_peers, until)),
            State::Connecting { until, .. } | State::Securing { until } => Some((&mut self.dialled, until)),
            State::Draining { until } | State::Lingering { until, .. } => Some((&mut self.closed, until)),
        }
    }

    pub(super) fn insert(&mut self, place: usize, connection: &Connection) {
        if let Some((queue, until)) = self.queue_of(connection) {
            queue.insert((until, place));
        }
    }

    pub(super) fn remove(&mut self, place: usize, connection: &Connection) {
        if let Some((queue, until)) = self.queue_of(connection) {
            let was_queued = queue.remove(&(until, place));
            debug_assert!(was_queued, "the state has changed without its deadline");
        }
    }

    /// Gives the connection at this place another state.
    pub(super) fn set_state(&mut self, place: usize, connection: &mut Connection, state: State) {
        self.remove(place, connection);
        connection.state = state;
        self.insert(place, connection);
    }

    /// The earliest deadline; [`Time::NEVER`] if there is none.
    pub(super) fn first(&self) -> Time {
        let first = |queue: &Queue| queue.first().map_or(Time::NEVER, |(until, _)| *until);
        first(&self.dialled).min(first(&self.unknown_peers)).min(first(&self.closed))
    }

    /// The places of the connections whose time is over.
    pub(super) fn over(&self, now: Time) -> Vec<usize> {
        [&self.dialled, &self.unknown_peers, &self.closed].into_iter().flat_map(|it| until(it, now)).collect()
    }

    /// If more than `most` connections are closed: the place of the one whose time is over first.
    pub(super) fn closed_beyond(&self, most: usize) -> Option<usize> {
        self.closed.first().filter(|_| self.closed.len() > most).map(|(_, place)| *place)
    }

    /// If there are `count` unknown peers or more: the earliest of their deadlines.
    pub(super) fn first_of_unknown_peers(&self, count: usize) -> Option<Time> {
        self.unknown_peers.first().filter(|_| self.unknown_peers.len() >= count).map(|(until, _)| *until)
    }

    /// The places of the unknown peers whose deadline is this time or an earlier one.
    pub(super) fn unknown_peers_until(&self, time: Time) -> Vec<usize> {
        until(&self.unknown_peers, time).collect()
    }
}

fn until(queue: &Queue, time: Time) -> impl Iterator<Item = usize> {
    queue.range(..=(time, usize::MAX)).map(|(_, place)| *place)
}
