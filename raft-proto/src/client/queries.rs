//! A client's queries. Because queries have no side effects, each one is simply retried until it is answered.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::wire::{End, MAX_QUERIES, MAX_WAITS, Request, timeout_ms};
use super::{Backoff, CALL_BYTES, Ended, Explain, Link, Tag};
use crate::apply::{Completion, Outcome};
use crate::types::{Consistency, NotApplied, Time};

/// A pending query.
#[derive(Debug)]
pub(super) struct Query {
    /// `None` if the caller already has its completion but the response to the last attempt is still outstanding.
    pub(super) tag: Option<Tag>,
    pub(super) request: Bytes,
    pub(super) consistency: Consistency,
    /// The time until which the state machine may keep the query pending.
    pub(super) wait_until: Option<Time>,
    pub(super) deadline: Time,
}

impl Query {
    /// Returns the query's send window: 1 if it may wait, otherwise 0. The windows are separate so that waiting queries
    /// never block other queries.
    fn window(&self) -> usize {
        usize::from(self.wait_until.is_some())
    }
}

/// The pending queries, keyed by call ID.
#[derive(Debug, Default)]
pub(super) struct Queries {
    open: BTreeMap<u64, Query>,
    /// The memory used by the pending queries, in bytes.
    pub(super) bytes: usize,
    /// The queries that still have to be sent, per window.
    unsent: [BTreeSet<u64>; 2],
    /// The number of in-flight queries, per window.
    sent: [usize; 2],
    /// Queries for which a cancellation must be sent to the member.
    cancelled: Vec<u64>,
    backoff: Backoff,
    /// Why the last attempt was rejected. Cleared when an attempt succeeds.
    refusal: Option<NotApplied>,
}

impl Queries {
    pub(super) fn push(&mut self, id: u64, query: Query) {
        self.bytes += CALL_BYTES + query.request.len();
        self.unsent[query.window()].insert(id);
        self.open.insert(id, query);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns whether every pending query is allowed to wait.
    pub(super) fn are_all_waits(&self) -> bool {
        self.sent[0] == 0 && self.unsent[0].is_empty()
    }

    /// Returns whether a response to this query proves that the member is up to date.
    pub(super) fn is_linearizable(&self, id: u64) -> bool {
        self.open.get(&id).is_some_and(|it| matches!(it.consistency, Consistency::Linearizable | Consistency::Lease))
    }

    /// Returns the time at which the retry backoff ends.
    pub(super) fn deadline(&self, now: Time) -> Time {
        self.backoff.end(now)
    }

    /// Sends every query and cancellation that can be sent now.
    pub(super) fn send(&mut self, now: Time, link: &mut Link) {
        for id in self.cancelled.drain(..) {
            link.call(id, Request::Cancel);
        }

        // Reserve one slot for the client's probe, which is also a query.
        for (window, limit) in [MAX_QUERIES - 1, MAX_WAITS].into_iter().enumerate() {
            while self.sent[window] < limit
                && self.backoff.is_over(now)
                && let Some(id) = self.unsent[window].pop_first()
            {
                let Query { request, consistency, wait_until, deadline, .. } = &self.open[&id];
                // Wait at least 1 ms so that the query stays in its window even if its wait has expired.
                let wait_ms =
                    wait_until.map_or(0, |until| until.since(now).as_nanos().div_ceil(1_000_000).max(1) as u64);
                let (timeout_ms, request) = (timeout_ms(now, *deadline), Some(request.clone()));
                link.call(id, Request::Query { consistency: *consistency, wait_ms, timeout_ms, request });
                self.sent[window] += 1;
            }
        }
    }

    /// Handles a lost connection by queuing all pending queries for resending.
    pub(super) fn lose_connection(&mut self) {
        self.open.retain(|_, query| query.tag.is_some());
        for (id, query) in &self.open {
            self.unsent[query.window()].insert(*id);
        }
        (self.sent, self.cancelled, self.backoff) = Default::default();
    }

    /// Handles the response to a call. Returns false if the response was unexpected.
    pub(super) fn answered(&mut self, now: Time, id: u64, end: End, ended: &mut Ended) -> bool {
        let Some(query) = self.open.get(&id).filter(|query| !self.unsent[query.window()].contains(&id)) else {
            return false;
        };

        let (window, is_open) = (query.window(), query.tag.is_some());
        let result = match end {
            End::Done { revision, result, .. } => {
                (self.backoff, self.refusal) = Default::default();
                Ok(Completion { result, ..Completion::new(Outcome::Answered, revision) })
            }
            End::Failed(reason) => Ok(Completion::not_applied(reason)),
            End::Retry(reason) => Err(reason),
            End::Unknown(_) => Err(NotApplied::Unavailable("the member has not reached the requested revision".into())),
            _ => return false,
        };

        self.sent[window] -= 1;
        self.unsent[window].insert(id);
        match result {
            Err(reason) if is_open => {
                self.backoff.begin(now);
                self.refusal = Some(reason);
            }
            result => self.end(id, result.unwrap_or_else(Completion::not_applied), ended),
        }
        true
    }

    /// Fails all pending queries when no member will accept them.
    pub(super) fn end_all(&mut self, reason: &NotApplied, ended: &mut Ended) {
        self.end_where(|_| true, reason, ended);
    }

    /// Fails the queries whose deadline has passed and returns the next deadline. `explain` receives the last
    /// rejection.
    pub(super) fn fail_expired(&mut self, now: Time, explain: Explain<'_>, ended: &mut Ended) -> Time {
        let reason = explain(self.refusal.as_ref());
        self.end_where(|query| query.deadline <= now, &reason, ended);
        self.open.values().filter(|it| it.tag.is_some()).map(|it| it.deadline).min().unwrap_or(Time::NEVER)
    }

    /// Cancels the queries with this tag.
    pub(super) fn cancel(&mut self, tag: Tag, ended: &mut Ended) {
        self.end_where(|query| query.tag == Some(tag), &NotApplied::Cancelled, ended);
    }

    fn end_where(&mut self, predicate: impl Fn(&Query) -> bool, reason: &NotApplied, ended: &mut Ended) {
        let matching = self.open.iter().filter(|(_, query)| query.tag.is_some() && predicate(query));
        for id in matching.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end(id, Completion::not_applied(reason.clone()), ended);
        }
    }

    /// Reports a query's completion to its caller. An in-flight query still counts against its window until its
    /// response arrives.
    fn end(&mut self, id: u64, completion: Completion, ended: &mut Ended) {
        let Some(mut query) = self.open.remove(&id) else { return };
        if let Some(tag) = query.tag.take() {
            self.bytes -= CALL_BYTES + std::mem::take(&mut query.request).len();
            ended.push((tag, completion));
        }
        if !self.unsent[query.window()].remove(&id) {
            self.cancelled.push(id);
            self.open.insert(id, query);
        }
    }
}
