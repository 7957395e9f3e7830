//! A batch of committed entries on its way through the state machine, and how each request in it ends.

use bytes::Bytes;

use super::DigestRequest;
use super::completion::{Completion, Outcome, Unknown};
use super::results::{CommandEnd, Results, SharedResults};
use super::sessions::{Admitted, Command, Decision, Reply, ReplyChanges};
use super::stop::Stop;
use crate::types::{Commands, Entry, Index, NotApplied, Revision};

/// Committed entries that the state machine applies together. `P` is who proposed the requests of one entry.
#[derive(Debug)]
pub struct Batch<P> {
    /// The last entry.
    pub(super) last: Index,
    pub(super) admitted: Admitted,
    pub(super) changes: ReplyChanges,
    /// The entries that were proposed at this server.
    pub(super) proposed: Vec<Proposed<P>>,
    /// The last entry, if it asks for a digest or has the verdict.
    pub(super) digest_entry: Option<Entry>,
}

/// An entry that was proposed at this server.
#[derive(Debug)]
pub(super) struct Proposed<P> {
    /// Its place in the batch.
    entry: usize,
    /// The position of its first request among those of the batch.
    first: usize,
    responder: P,
}

impl<P> Batch<P> {
    /// How many commands the state machine must apply.
    pub fn len(&self) -> usize {
        self.admitted.len()
    }

    /// Whether the state machine has nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.admitted.is_empty()
    }

    /// A command that the state machine must apply.
    ///
    /// # Panics
    /// If `at` is not less than [`Batch::len`].
    pub fn command(&self, at: usize) -> Command<'_> {
        self.admitted.command(at)
    }

    /// Makes room for the results.
    pub fn begin(&self, results: &mut Results) {
        results.begin(self.len(), !self.proposed.is_empty() || !self.changes.is_empty());
    }

    /// The entries that were proposed here: the position of the first request of each, and who proposed them.
    pub fn proposed(&self) -> impl Iterator<Item = (usize, &P)> {
        self.proposed.iter().map(|proposed| (proposed.first, &proposed.responder))
    }

    /// Those of them whose commands have no session: the place of the first command of each in the batch, and who proposed
    /// them. The other commands of the entry follow it. A server never mixes commands with and without a session in an entry.
    pub fn proposed_without_session(&self) -> impl Iterator<Item = (usize, &P)> {
        self.proposed.iter().filter_map(|proposed| {
            let first = self.command_of(proposed.first)?;
            let payload = &self.admitted.entries()[proposed.entry].payload;
            (!Commands::are_in_sessions(payload)).then_some((first, &proposed.responder))
        })
    }

    /// Which command of the batch the request at this position became; `None` if the state machine does not get it. Positions
    /// count the requests of the entries in order.
    pub fn command_of(&self, position: usize) -> Option<usize> {
        self.admitted.command_of(position)
    }
}

/// Finds the first request of each entry that was proposed here. `proposed` has their places among the entries, ascending.
pub(super) fn with_positions<P>(entries: &[Entry], proposed: Vec<(u32, P)>) -> Vec<Proposed<P>> {
    let (mut counted, mut first) = (0, 0);
    let place = |(entry, responder): (u32, P)| {
        let entry = entry as usize;
        first += entries[counted..entry].iter().map(|entry| entry.count as usize).sum::<usize>();
        counted = entry;
        Proposed { entry, first, responder }
    };
    proposed.into_iter().map(place).collect()
}

/// A batch that went through the state machine. Everything about it is decided.
#[must_use = "its requests have not ended"]
pub struct Applied<P> {
    /// How many commands the state machine applied.
    pub commands: usize,
    /// Why the group stops at this server now.
    pub stop: Option<Stop>,
    /// The last entry asks for a digest of the state.
    pub digest_request: Option<DigestRequest>,
    pub(super) admitted: Admitted,
    pub(super) proposed: Vec<Proposed<P>>,
    /// The last request that is applied.
    pub(super) through: Revision,
    /// How the requests after it end.
    pub(super) unapplied: Unknown,
}

impl<P> Applied<P> {
    /// Ends the requests that were proposed here. `end` is called for each entry, in the order of the log, and must answer
    /// every request in it.
    pub fn end_requests(self, results: &mut Results, mut end: impl FnMut(P, Ends<'_>)) {
        if self.proposed.is_empty() {
            return results.release();
        }
        let results = results.share();
        for Proposed { entry, first, responder } in self.proposed {
            let entry = &self.admitted.entries()[entry];
            let revision = entry.revision_before() + 1;
            let (admitted, through, unapplied) = (&self.admitted, self.through, self.unapplied);
            end(responder, Ends { entry, first, revision, admitted, results: &results, through, unapplied });
        }
    }
}

/// How the requests of one entry end.
pub struct Ends<'a> {
    entry: &'a Entry,
    /// The position of its first request in the batch, and the revision of that request.
    first: usize,
    revision: Revision,
    admitted: &'a Admitted,
    results: &'a SharedResults<'a>,
    through: Revision,
    unapplied: Unknown,
}

impl Ends<'_> {
    /// The entry.
    pub fn entry(&self) -> &Entry {
        self.entry
    }

    /// How the request at this position in the entry ends. `tag` is that of the request.
    #[inline]
    pub fn of(&self, position: usize, tag: u64) -> Completion {
        let revision = self.revision + position as u64;
        if revision > self.through {
            return Completion { tag, ..Completion::unknown(self.unapplied) };
        }
        let Some(at) = self.admitted.command_of(self.first + position) else {
            return Completion { tag, ..without_state_machine(self.admitted.decision(self.first + position)) };
        };
        let (end, result) = self.results.of(at);
        Completion { tag, outcome: outcome_of(end), revision, term: self.entry.term, index: 0, result }
    }
}

fn outcome_of(end: CommandEnd) -> Outcome {
    match end {
        CommandEnd::Applied => Outcome::Applied,
        CommandEnd::ResultTooLarge => Outcome::ResultTooLarge,
        CommandEnd::Rejected(code) => Outcome::Rejected { code },
    }
}

/// The end of a request whose entry is committed, and which the state machine did not get.
#[cold]
fn without_state_machine(decision: Decision) -> Completion {
    let applied = |outcome, revision, term, result| Completion { term, result, ..Completion::new(outcome, revision) };
    match decision {
        Decision::Applied(_) => unreachable!("the state machine got it"),
        Decision::Opened { session, revision, term } => applied(Outcome::Applied, revision, term, session.payload()),
        Decision::Done { revision, term } => applied(Outcome::Applied, revision, term, Bytes::new()),
        Decision::Repeated(Reply { revision, term, rejected, bytes }) => {
            applied(outcome_of(rejected.map_or(CommandEnd::Applied, CommandEnd::Rejected)), revision, term, bytes)
        }
        Decision::Forgotten => Completion::new(Outcome::ReplyForgotten, 0),
        Decision::Abandoned => Completion::not_applied(NotApplied::Abandoned),
        Decision::Ignored => Completion::unknown(Unknown::Abandoned),
        Decision::Expired => Completion::unknown(Unknown::SessionExpired),
        Decision::Pending => Completion::unknown(Unknown::Stopped),
    }
}
