//! Batches of committed entries, and the outcome of each request in a batch.

use bytes::Bytes;

use super::completion::{Completion, Outcome};
use super::results::{Results, SharedResults};
use super::sessions::{Admitted, Command, Decision, Reply, ReplyChanges, Sessions};
use super::stop::Stop;
use super::{DigestRequest, Report};
use crate::types::{
    CommandOutcome, Commands, Entry, EntryKind, Index, NotApplied, RequestId, Revision, ServerId, Unknown, Version,
};

/// Committed entries that the state machine applies together.
#[derive(Debug)]
pub struct Batch {
    /// The ID of the local server.
    pub(super) me: ServerId,
    /// The index of the last entry.
    pub(super) last: Index,
    pub(super) admitted: Admitted,
    pub(super) changes: ReplyChanges,
    /// The entries that were proposed at this server.
    pub(super) proposed: Vec<Placed>,
    /// The last entry, if it is a digest request or a check result.
    pub(super) digest_entry: Option<Entry>,
    /// The number of commands that earlier calls of `apply` have applied.
    pub(super) applied: usize,
    /// The number of client requests that have been answered ahead of the rest of the batch.
    pub(super) answered: usize,
}

/// A batch entry that was proposed at this server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Proposed {
    /// The position of the entry in the batch.
    pub entry: u32,
    /// The request that proposed the entry.
    pub request_id: RequestId,
    /// Whether a session object proposed the entry. If so, the endpoint must be notified when the entry opens a session
    /// or finds that its session has expired.
    pub is_from_session_object: bool,
}

/// A locally proposed entry, and the position of its first request among all requests in the batch.
pub(super) type Placed = (Proposed, usize);

impl Batch {
    /// Returns the number of commands that the state machine must apply.
    pub fn len(&self) -> usize {
        self.admitted.len()
    }

    /// Whether the state machine has nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.admitted.is_empty()
    }

    /// Returns the command at position `at`.
    ///
    /// # Panics
    /// If `at` is not less than [`Batch::len`].
    #[inline(always)]
    pub fn command(&self, at: usize) -> Command<'_> {
        self.admitted.command(at)
    }

    /// Returns the version to which the state machine must upgrade its state, if this batch is an upgrade. Such a batch
    /// contains a single command, which represents the upgrade.
    pub fn upgrade(&self) -> Option<Version> {
        let is_upgrade = !self.is_empty() && self.entries()[0].kind == EntryKind::Upgrade;
        is_upgrade.then_some(self.admitted.version)
    }

    /// Returns the entries in the batch.
    pub fn entries(&self) -> &[Entry] {
        self.admitted.entries()
    }

    /// Returns a report of the sessions that this batch evicted, if there are any.
    pub(super) fn eviction_report(&self) -> Option<Report> {
        let (index, count) = self.admitted.evicted;
        (count > 0).then_some(Report::SessionsEvicted { index, count })
    }

    /// Prepares `results` for this batch.
    pub fn begin(&self, results: &mut Results) {
        let for_sessions = (!self.changes.is_empty()).then_some(self.admitted.max_reply_bytes as usize);
        results.begin(self.len(), if self.proposed.is_empty() { for_sessions } else { Some(usize::MAX) });
    }

    /// Passes on and discards the results so far, while the rest of the batch has yet to be applied. Results for the
    /// local application stay, because it receives all completions of an entry together.
    pub(super) fn release_results(
        &mut self,
        sessions: &mut Sessions,
        results: &mut Results,
        answers: &mut Vec<(RequestId, Completion)>,
    ) {
        let for_clients = match (&self.proposed[..], self.entries()) {
            ([], _) => None,
            ([(Proposed { request_id, .. }, _)], [_]) if request_id.is_from_client() => Some(*request_id),
            _ => return,
        };
        sessions.keep_replies(&mut self.admitted, &mut self.changes, self.applied, |command| results.answer(command));
        let Some(request_id) = for_clients else { return results.release() };

        let (admitted, results) = (&self.admitted, &results.share());
        let (entry, through) = (&admitted.entries()[0], admitted.command(self.applied).revision - 1);
        let revision = entry.revision_before() + 1;
        let ends = EntryOutcomes { entry, first: 0, revision, admitted, results, through, unapplied: Unknown::Stopped };

        let requests = self.answered..(through - entry.revision_before()) as usize;
        self.answered = requests.end;
        answers.extend(requests.map(|position| (request_id, ends.of(position, 0))));
    }

    /// Iterates over the locally proposed entries, yielding the position of each entry's first request and the entry's
    /// request ID.
    pub fn proposed(&self) -> impl Iterator<Item = (usize, RequestId)> {
        self.proposed.iter().map(|(proposed, first)| (*first, proposed.request_id))
    }

    /// Iterates over the locally proposed entries whose commands do not use a session, yielding the batch position of
    /// each entry's first command and the entry's request ID.
    ///
    /// The entry's other commands follow the first. A server never mixes commands with and without a session in one
    /// entry.
    pub fn proposed_without_session(&self) -> impl Iterator<Item = (usize, RequestId)> {
        self.proposed.iter().filter_map(|(proposed, first)| {
            let first = self.command_of(*first)?;
            let payload = &self.entries()[proposed.entry as usize].payload;
            (!Commands::are_in_sessions(payload)).then_some((first, proposed.request_id))
        })
    }

    /// Maps a request position to a command position, or returns `None` if the request is not passed to the state
    /// machine. Request positions count the requests of all entries in order.
    pub fn command_of(&self, position: usize) -> Option<usize> {
        self.admitted.command_of(position)
    }
}

/// Pairs each locally proposed entry with the position of its first request. `proposed` must be in ascending order.
pub(super) fn with_positions(entries: &[Entry], proposed: Vec<Proposed>) -> Vec<Placed> {
    let (mut counted, mut first) = (0, 0);
    let place = |proposed: Proposed| {
        let entry = proposed.entry as usize;
        first += entries[counted..entry].iter().map(|entry| entry.count as usize).sum::<usize>();
        counted = entry;
        (proposed, first)
    };
    proposed.into_iter().map(place).collect()
}

/// A batch that the state machine has processed. The outcome of every request in it is decided.
#[must_use = "the requests in this batch have not been completed"]
pub struct Applied {
    /// Set if the group must now stop on this server.
    pub stop: Option<Stop>,
    /// Set if the last entry requests a state digest.
    pub digest_request: Option<DigestRequest>,
    pub(super) admitted: Admitted,
    pub(super) proposed: Vec<Placed>,
    /// The revision of the last applied request.
    pub(super) through: Revision,
    /// The outcome of the requests after `through`.
    pub(super) unapplied: Unknown,
}

impl Applied {
    /// Removes the entries that the endpoint completes or retries itself, and returns the reports that it needs to do
    /// so. These are entries without a caller, and entries from a session object whose session has ended.
    pub(super) fn take_returned(&mut self) -> Vec<Report> {
        let mut reports = Vec::new();
        self.proposed.retain(|&(Proposed { entry, request_id, is_from_session_object }, first)| {
            let is_applied = self.admitted.entries()[entry as usize].last_revision <= self.through;
            match (is_from_session_object && is_applied).then(|| self.admitted.decision(first)) {
                Some(Decision::Opened { session, .. }) => reports.push(Report::SessionOpened { request_id, session }),
                Some(Decision::Expired) => reports.push(Report::SessionExpired { request_id }),
                _ => return !request_id.has_no_caller(),
            }
            false
        });
        reports
    }

    /// Completes the locally proposed requests. `end` is called once per entry, in log order, and must respond to every
    /// request in that entry.
    pub fn end_requests(self, results: &mut Results, mut end: impl FnMut(RequestId, EntryOutcomes<'_>)) {
        if self.proposed.is_empty() {
            return results.release();
        }

        let results = results.share();
        for (Proposed { entry, request_id, .. }, first) in self.proposed {
            let entry = &self.admitted.entries()[entry as usize];
            let revision = entry.revision_before() + 1;
            let (admitted, through, unapplied) = (&self.admitted, self.through, self.unapplied);
            end(request_id, EntryOutcomes { entry, first, revision, admitted, results: &results, through, unapplied });
        }
    }
}

/// The outcomes of the requests in one entry.
pub struct EntryOutcomes<'a> {
    entry: &'a Entry,
    /// The batch position of the entry's first request. `revision` is the revision of that request.
    first: usize,
    revision: Revision,
    admitted: &'a Admitted,
    results: &'a SharedResults<'a>,
    through: Revision,
    unapplied: Unknown,
}

impl EntryOutcomes<'_> {
    /// Returns the entry that contains the requests.
    pub fn entry(&self) -> &Entry {
        self.entry
    }

    /// Whether the request at `position` in the entry is one of the first `commands` commands of the batch.
    pub fn is_among_first(&self, position: usize, commands: usize) -> bool {
        self.admitted.command_of(self.first + position).is_some_and(|at| at < commands)
    }

    /// Returns the completion for the request at `position` in the entry. `tag` is the request's tag.
    #[inline(always)]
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

fn outcome_of(end: CommandOutcome) -> Outcome {
    match end {
        CommandOutcome::Applied => Outcome::Applied,
        CommandOutcome::ResultTooLarge => Outcome::ResultTooLarge,
        CommandOutcome::Rejected(code) => Outcome::Rejected { rejection_code: code },
    }
}

/// Builds the completion for a committed request whose outcome does not come from `apply`.
#[inline(never)]
fn without_state_machine(decision: Decision) -> Completion {
    let applied = |outcome, revision, term, result| Completion { term, result, ..Completion::new(outcome, revision) };
    match decision {
        Decision::Applied(_) => unreachable!("the command was passed to the state machine"),
        Decision::Opened { session, revision, term } => applied(Outcome::Applied, revision, term, session.payload()),
        Decision::Evaluated { revision, term, outcome, result } => applied(outcome_of(outcome), revision, term, result),
        Decision::Done { revision, term } => applied(Outcome::Applied, revision, term, Bytes::new()),
        Decision::Repeated(Reply { revision, term, rejected, bytes }) => applied(
            outcome_of(rejected.map_or(CommandOutcome::Applied, CommandOutcome::Rejected)),
            revision,
            term,
            bytes,
        ),
        Decision::Forgotten => Completion::new(Outcome::ReplyForgotten, 0),
        Decision::Abandoned => Completion::not_applied(NotApplied::Abandoned),
        Decision::Ignored => Completion::unknown(Unknown::Abandoned),
        Decision::Early => Completion::not_applied(NotApplied::Busy),
        Decision::Expired => Completion::unknown(Unknown::SessionExpired),
        Decision::Pending => Completion::unknown(Unknown::Stopped),
    }
}
