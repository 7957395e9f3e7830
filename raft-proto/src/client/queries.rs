//! The queries of a client. They have no effect, so each is simply asked again until it has an answer.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::wire::{End, MAX_QUERIES, MAX_WAITS, Request};
use super::{CALL_BYTES, Ended, Explain, Link, Pause, Tag};
use crate::apply::{Completion, Outcome};
use crate::types::{Consistency, NotApplied, Time};

/// A query that has not ended.
#[derive(Debug)]
pub(super) struct Query {
    /// `None` if it has ended for its caller, and only the answer to its attempt is missing.
    pub(super) tag: Option<Tag>,
    pub(super) request: Bytes,
    pub(super) consistency: Consistency,
    /// Until when the state machine may leave it open.
    pub(super) wait_until: Option<Time>,
    pub(super) deadline: Time,
}

impl Query {
    /// Its window: 0 if it may not wait. So waits never keep another query out.
    fn window(&self) -> usize {
        usize::from(self.wait_until.is_some())
    }
}

/// The open queries, by the ids of their calls.
#[derive(Debug, Default)]
pub(super) struct Queries {
    open: BTreeMap<u64, Query>,
    /// What they hold, in bytes.
    pub(super) bytes: usize,
    /// Those of each window that are to be sent.
    unsent: [BTreeSet<u64>; 2],
    /// How many of each window have no answer.
    sent: [usize; 2],
    /// Waits that the member is to end.
    cancelled: Vec<u64>,
    pause: Pause,
    /// Why the last attempt was refused, unless one has succeeded since.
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

    /// Whether an answer to this query shows that the member is up to date.
    pub(super) fn is_linearizable(&self, id: u64) -> bool {
        self.open.get(&id).is_some_and(|it| matches!(it.consistency, Consistency::Linearizable | Consistency::Lease))
    }

    /// When the pause after a refusal ends.
    pub(super) fn deadline(&self, now: Time) -> Time {
        self.pause.end(now)
    }

    /// Sends what may be sent now.
    pub(super) fn send(&mut self, now: Time, link: &mut Link) {
        self.cancelled.drain(..).for_each(|id| link.call(id, Request::Cancel));
        // The client's probe is a query, too.
        for (window, most) in [MAX_QUERIES - 1, MAX_WAITS].into_iter().enumerate() {
            while self.sent[window] < most
                && self.pause.is_over(now)
                && let Some(id) = self.unsent[window].pop_first()
            {
                let Query { request, consistency, wait_until, .. } = &self.open[&id];
                // It stays in its window, also if its time is over.
                let wait_ms =
                    wait_until.map_or(0, |until| until.since(now).as_nanos().div_ceil(1_000_000).max(1) as u64);
                link.call(id, Request::Query { consistency: *consistency, wait_ms, request: Some(request.clone()) });
                self.sent[window] += 1;
            }
        }
    }

    /// The connection is gone: all are asked again.
    pub(super) fn lose_connection(&mut self) {
        self.open.retain(|_, query| query.tag.is_some());
        self.open.iter().for_each(|(id, query)| _ = self.unsent[query.window()].insert(*id));
        (self.sent, self.cancelled, self.pause) = Default::default();
    }

    /// Takes the answer to a call. Returns false if none was expected.
    pub(super) fn answered(&mut self, now: Time, id: u64, end: End, ended: &mut Ended) -> bool {
        let Some(query) = self.open.get(&id).filter(|query| !self.unsent[query.window()].contains(&id)) else {
            return false;
        };
        let (window, is_open) = (query.window(), query.tag.is_some());
        let result = match end {
            End::Done { revision, result, .. } => {
                (self.pause, self.refusal) = Default::default();
                Ok(Completion { result, ..Completion::new(Outcome::Answered, revision) })
            }
            End::Failed(reason) => Ok(Completion::not_applied(reason)),
            End::Retry(reason) => Err(reason),
            End::Unknown(_) => Err(NotApplied::Unavailable("the member has not reached that revision".into())),
            _ => return false,
        };
        self.sent[window] -= 1;
        self.unsent[window].insert(id);
        match result {
            Err(reason) if is_open => {
                self.pause.begin(now);
                self.refusal = Some(reason);
            }
            result => self.end(id, result.unwrap_or_else(Completion::not_applied), ended),
        }
        true
    }

    /// No member will take a query.
    pub(super) fn end_all(&mut self, reason: &NotApplied, ended: &mut Ended) {
        self.end_where(|_| true, reason, ended);
    }

    /// Ends the queries whose deadline has come, and returns the next one. `explain` gets the last refusal.
    pub(super) fn end_late(&mut self, now: Time, explain: Explain<'_>, ended: &mut Ended) -> Time {
        let reason = explain(self.refusal.as_ref());
        self.end_where(|query| query.deadline <= now, &reason, ended);
        self.open.values().filter(|it| it.tag.is_some()).map(|it| it.deadline).min().unwrap_or(Time::NEVER)
    }

    /// The caller does not want the queries with this tag any more.
    pub(super) fn cancel(&mut self, tag: Tag, ended: &mut Ended) {
        self.end_where(|query| query.tag == Some(tag), &NotApplied::Cancelled, ended);
    }

    fn end_where(&mut self, is_meant: impl Fn(&Query) -> bool, reason: &NotApplied, ended: &mut Ended) {
        let meant = self.open.iter().filter(|(_, query)| query.tag.is_some() && is_meant(query));
        for id in meant.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end(id, Completion::not_applied(reason.clone()), ended);
        }
    }

    /// A query ends for its caller. If it is sent, it keeps its place in its window until the answer comes.
    fn end(&mut self, id: u64, completion: Completion, ended: &mut Ended) {
        let Some(mut query) = self.open.remove(&id) else { return };
        if let Some(tag) = query.tag.take() {
            self.bytes -= CALL_BYTES + std::mem::take(&mut query.request).len();
            ended.push((tag, completion));
        }
        if !self.unsent[query.window()].remove(&id) {
            self.cancelled.extend(query.wait_until.map(|_| id));
            self.open.insert(id, query);
        }
    }
}
