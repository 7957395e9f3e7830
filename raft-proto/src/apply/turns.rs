//! Fair sharing of a state machine's time. A running callback cannot be preempted, so competitors take *turns*, each of
//! which lasts for a fixed time and at least one callback. Turns are measured in time rather than in callbacks so that
//! many cheap requests do not each have to wait for someone else's expensive one.
//!
//! The same rule applies at every level: among a server's groups (in the I/O layer), between a group's queries and its
//! other work (`executor.rs`), and among the clients whose queries are ready (this file).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::PendingQuery;
use crate::types::{ClientName, ConnectionId, Time};

/// The timer for the current turn. The default is that no turn has begun.
#[derive(Clone, Copy, Debug, Default)]
pub struct Turn {
    ends_at: Option<Time>,
}

impl Turn {
    /// The time after which no further callback starts in the same turn.
    pub const LENGTH: Duration = Duration::from_millis(5);

    /// Begins a turn at `now`.
    pub fn begin(now: Time) -> Self {
        Self { ends_at: Some(now + Self::LENGTH) }
    }

    /// Returns whether the current turn is over. If it is, or if none has begun, the next turn begins.
    pub fn pass(&mut self, now: Time) -> bool {
        let is_over = self.ends_at.is_some_and(|at| at <= now);
        if is_over || self.ends_at.is_none() {
            *self = Self::begin(now);
        }
        is_over
    }
}

/// The source of a query. The local application has no name.
type Source = (Option<ClientName>, ConnectionId);

/// The queries that are ready to run. Client names take turns, and the connections of one name share its turns, so a
/// client gains nothing by opening more connections.
#[derive(Debug, Default)]
pub(super) struct ReadyQueries {
    /// Queries that do not need a callback. They go first, because clients use them to detect a dead member.
    probes: VecDeque<PendingQuery>,
    /// The names that have queries, in the order of their turns.
    names: VecDeque<Option<ClientName>>,
    /// Each name's connections that have queries, in the order of their turns.
    connections: BTreeMap<Option<ClientName>, VecDeque<ConnectionId>>,
    /// Each connection's queries, oldest first.
    queries: BTreeMap<ConnectionId, VecDeque<PendingQuery>>,
    /// The source of the query that was taken last.
    last: Option<Source>,
    turn: Turn,
}

impl ReadyQueries {
    pub(super) fn is_empty(&self) -> bool {
        self.probes.is_empty() && self.names.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &PendingQuery> {
        self.queries.values().flatten()
    }

    pub(super) fn push(&mut self, query: PendingQuery) {
        if query.request.is_none() {
            return self.probes.push_back(query);
        }

        let connection = query.connection();
        let queries = self.queries.entry(connection).or_default();
        if queries.is_empty() {
            let connections = self.connections.entry(query.client).or_default();
            if connections.is_empty() {
                self.names.push_back(query.client);
            }
            connections.push_back(connection);
        }
        queries.push_back(query);
    }

    /// Removes the query that runs next.
    pub(super) fn pop(&mut self, now: Time) -> Option<PendingQuery> {
        if let Some(probe) = self.probes.pop_front() {
            return Some(probe);
        }
        if self.turn.pass(now) {
            self.move_last_to_back();
        }

        let name = *self.names.front()?;
        let connections = self.connections.get_mut(&name)?;
        let connection = *connections.front()?;
        if self.last.replace((name, connection)).is_none_or(|(last, _)| last != name) {
            self.turn = Turn::begin(now);
        }

        let queries = self.queries.get_mut(&connection)?;
        let query = queries.pop_front();
        if queries.is_empty() {
            self.queries.remove(&connection);
            connections.pop_front();
        }
        if connections.is_empty() {
            self.connections.remove(&name);
            self.names.pop_front();
        }
        query
    }

    /// Moves the source whose turn is over behind the others, including those that arrived during its turn.
    fn move_last_to_back(&mut self) {
        let Some((name, connection)) = self.last.filter(|(name, _)| self.names.front() == Some(name)) else { return };
        self.names.rotate_left(1);
        if let Some(connections) = self.connections.get_mut(&name).filter(|it| it.front() == Some(&connection)) {
            connections.rotate_left(1);
        }
    }
}
