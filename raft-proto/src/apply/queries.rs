//! Pending queries for a state machine, including those that *wait* because the state cannot answer them yet.
//!
//! A query waits on a *prefix*. When the application applies a command, it reports the *keys* that changed. Each key
//! wakes the queries that are waiting on a prefix of that key, and they run again after the batch. The application
//! therefore does not have to track queries, and a change costs nothing for unaffected queries.
//!
//! Waiting queries are local to one server and are not part of the replicated state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use bytes::Bytes;

use super::turns::ReadyQueries;
use super::{Applier, Ticket, Work};
use crate::types::{ClientName, ConnectionId, NotApplied, RequestId, Revision, Time};

/// A pending query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PendingQuery {
    /// The ID of the request.
    pub request_id: RequestId,
    /// The query payload, or `None` if the caller only wants the applied revision.
    pub request: Option<Bytes>,
    /// The client that sent the query, or `None` if it came from the local application.
    pub client: Option<ClientName>,
    /// Links the query to the connection of its client, if it has one.
    pub ticket: Option<Ticket>,
    /// After this time, the caller no longer wants a response, so the query does not run.
    pub deadline: Time,
    /// The deadline for waiting, or `None` if the query must be answered immediately.
    pub wait_until: Option<Time>,
    /// Either 0 or, for a query that has waited, the revision of a command that this state machine applied. No command
    /// up to and including that one woke the query.
    pub waited_through: Revision,
}

impl PendingQuery {
    /// Creates a query from the local application.
    pub fn local(request_id: RequestId, request: Option<Bytes>, wait_until: Option<Time>, deadline: Time) -> Self {
        Self { request_id, request, client: None, ticket: None, deadline, wait_until, waited_through: 0 }
    }

    /// Returns the connection that the query arrived on. All local queries count as one connection.
    pub(super) fn connection(&self) -> ConnectionId {
        self.ticket.as_ref().map_or(ConnectionId(0), |ticket| ticket.account().connection)
    }

    /// Returns the size of the payload if the query is from a client, or else 0.
    pub(crate) fn client_bytes(&self) -> usize {
        self.client.and(self.request.as_ref()).map_or(0, Bytes::len)
    }
}

/// The pending queries for one state machine.
#[derive(Debug, Default)]
pub struct Queries {
    ready: ReadyQueries,
    /// Waiting queries and their prefixes.
    waiting: BTreeMap<RequestId, (PendingQuery, Bytes)>,
    by_prefix: BTreeMap<Bytes, BTreeSet<RequestId>>,
    by_deadline: BTreeSet<(Time, RequestId)>,
    /// The deadline last reported to the endpoint.
    reported: Option<Time>,
    /// The revision of the last command passed to `apply` in a completed batch, or 0. The group's revision can be
    /// higher, because session entries consume revisions that the state machine never sees.
    last_command: Revision,
}

impl Queries {
    /// Maximum prefix length in bytes. A longer prefix is truncated, which may cause spurious wakeups.
    pub const MAX_PREFIX_BYTES: usize = 256;

    /// Whether any query is waiting.
    pub fn are_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Wakes the queries that are waiting on a prefix of `key`, which a command has changed.
    pub fn wake(&mut self, mut key: &[u8]) {
        // The greatest registered prefix that sorts at or before the key either matches the key, or bounds the length
        // of any prefix that still can.
        while let Some((prefix, _)) =
            self.by_prefix.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()
        {
            key = &key[..prefix.iter().zip(key).take_while(|(one, other)| one == other).count()];
            for request_id in self.by_prefix.remove(key).unwrap_or_default() {
                let query = self.take(request_id).expect("a query indexed by prefix is waiting");
                self.ready.push(PendingQuery { waited_through: self.last_command, ..query });
            }
        }
    }

    /// Wakes all queries, because the state may have changed arbitrarily or the state machine has stopped.
    pub fn wake_all(&mut self) {
        let woken = self.take_waiting(None);
        self.extend(woken);
    }

    /// Records that the state machine has applied a batch whose last command has this revision.
    pub fn applied_through(&mut self, last_command: Revision) {
        self.last_command = last_command;
    }

    pub(super) fn extend(&mut self, queries: Vec<PendingQuery>) {
        for query in queries {
            self.ready.push(query);
        }
    }

    /// Takes the queries out of `work` for which the state is already recent enough, so that they overtake the rest.
    pub(super) fn take_servable(&mut self, work: &mut VecDeque<Work>, applier: &Applier) {
        work.retain_mut(|work| match work {
            Work::Query { after, queries } if applier.reached.covers(*after) && applier.read(*after).is_ok() => {
                self.extend(std::mem::take(queries));
                false
            }
            _ => true,
        });
    }

    pub(super) fn are_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns the next query to run.
    pub fn next_ready(&mut self, now: Time) -> Option<PendingQuery> {
        self.ready.pop(now)
    }

    /// Returns the size of all queries from clients, in bytes.
    pub(super) fn client_bytes(&self) -> usize {
        self.ready.iter().chain(self.waiting.values().map(|(query, _)| query)).map(PendingQuery::client_bytes).sum()
    }

    /// Parks a query that the application could not answer yet.
    pub fn wait(&mut self, query: PendingQuery, prefix: Bytes) -> Result<(), NotApplied> {
        let Some(until) = query.wait_until else {
            return Err(NotApplied::Aborted(
                "the state machine has no answer yet, and the query cannot wait any longer".into(),
            ));
        };

        let prefix = prefix.slice(..prefix.len().min(Self::MAX_PREFIX_BYTES));
        self.by_prefix.entry(prefix.clone()).or_default().insert(query.request_id);
        self.by_deadline.insert((until, query.request_id));
        self.waiting.insert(query.request_id, (query, prefix));
        Ok(())
    }

    /// Returns the earliest wait deadline, unless the endpoint already knows of one that is at least as early.
    pub(super) fn take_new_deadline(&mut self) -> Option<Time> {
        let first = self.by_deadline.first()?.0;
        self.reported.is_none_or(|reported| first < reported).then(|| *self.reported.insert(first))
    }

    /// Schedules a final run of every waiting query whose deadline has passed.
    pub fn expire(&mut self, now: Time) {
        self.reported = None;
        while let Some(&(_, request_id)) = self.by_deadline.first().filter(|(until, _)| *until <= now) {
            let query = self.take(request_id).expect("a query indexed by deadline is waiting");
            self.ready.push(PendingQuery { wait_until: None, waited_through: self.last_command, ..query });
        }
    }

    /// Removes and returns the given queries if they are waiting. `None` selects all waiting queries.
    pub(super) fn take_waiting(&mut self, request_ids: Option<Vec<RequestId>>) -> Vec<PendingQuery> {
        let request_ids = request_ids.unwrap_or_else(|| {
            self.reported = None;
            self.waiting.keys().copied().collect()
        });
        request_ids.into_iter().filter_map(|request_id| self.take(request_id)).collect()
    }

    fn take(&mut self, request_id: RequestId) -> Option<PendingQuery> {
        let (query, prefix) = self.waiting.remove(&request_id)?;
        self.by_deadline.remove(&(query.wait_until?, request_id));
        if self.by_prefix.get_mut(&prefix).is_some_and(|same| same.remove(&request_id) && same.is_empty()) {
            self.by_prefix.remove(&prefix);
        }
        Some(query)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(number: u64) -> PendingQuery {
        PendingQuery::local(RequestId(number), Some(Bytes::new()), Some(Time(number)), Time::NEVER)
    }

    fn ready(queries: &mut Queries) -> BTreeSet<u64> {
        std::iter::from_fn(|| queries.next_ready(Time(0))).map(|query| query.request_id.0).collect()
    }

    #[test]
    fn key_wakes_only_queries_with_matching_prefix() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut word = || -> Vec<u8> { (0..random.usize(..5)).map(|_| random.u8(..3)).collect() };
        for _ in 0..2_000 {
            let (mut queries, prefixes, key) = (Queries::default(), [(); 12].map(|()| word()), word());
            for (number, prefix) in (0..).zip(&prefixes) {
                queries.wait(query(number), prefix.clone().into()).unwrap();
            }

            queries.wake(&key);
            let concerned = (0..).zip(&prefixes).filter(|(_, prefix)| key.starts_with(prefix));
            assert_eq!(ready(&mut queries), concerned.map(|(number, _)| number).collect());

            queries.expire(Time::NEVER);
            assert!(!queries.are_waiting() && queries.by_prefix.is_empty() && queries.by_deadline.is_empty());
        }
    }

    #[test]
    fn truncated_prefix_is_woken_by_full_key() {
        let (mut queries, key) = (Queries::default(), Bytes::from(vec![7; 1000]));
        queries.wait(query(1), key.clone()).unwrap();
        queries.wake(&key);
        assert_eq!(ready(&mut queries), [1].into());
    }

    #[test]
    fn only_earlier_deadlines_are_reported() {
        let mut queries = Queries::default();
        let deadlines = [5, 7, 3].map(|number| {
            queries.wait(query(number), Bytes::new()).unwrap();
            queries.take_new_deadline()
        });
        assert_eq!(deadlines, [Some(Time(5)), None, Some(Time(3))]);
        queries.applied_through(9);
        queries.expire(Time(3));
        assert_eq!(queries.next_ready(Time(3)), Some(PendingQuery { wait_until: None, waited_through: 9, ..query(3) }));
        assert_eq!(queries.take_new_deadline(), Some(Time(5)));
    }
}
