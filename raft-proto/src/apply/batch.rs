//! A batch of committed entries on its way through the state machine, and how each request in it ends.

use bytes::Bytes;

use super::completion::{Completion, Outcome};
use super::results::{CommandEnd, Results, SharedResults};
use super::sessions::{Admitted, Command, Decision, Reply, ReplyChanges};
use super::stop::Stop;
use super::{DigestRequest, Report};
use crate::types::{Commands, Entry, EntryKind, Index, NotApplied, RequestId, Revision, ServerId, Unknown, Version};

/// Committed entries that the state machine applies together.
#[derive(Debug)]
pub struct Batch {
    /// The server that applies them.
    pub(super) me: ServerId,
    /// The last entry.
    pub(super) last: Index,
    pub(super) admitted: Admitted,
    pub(super) changes: ReplyChanges,
    /// The entries that were proposed at this server.
    pub(super) proposed: Vec<Placed>,
    /// The last entry, if it is a digest request or a check result.
    pub(super) digest_entry: Option<Entry>,
}

/// An entry of a batch that was proposed at this server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Proposed {
    /// Its position among the entries.
    pub entry: u32,
    /// Its request.
    pub request_id: RequestId,
    /// The endpoint wants to know what the entry finds of its session.
    pub is_of_session_object: bool,
}

/// Such an entry, and the position of its first request among those of the batch.
pub(super) type Placed = (Proposed, usize);

impl Batch {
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

    /// The version to which the state machine must upgrade its state. The batch then has one command, which stands for that.
    pub fn upgrade(&self) -> Option<Version> {
        let is_upgrade = !self.is_empty() && self.entries()[0].kind == EntryKind::Upgrade;
        is_upgrade.then_some(self.admitted.version)
    }

    /// The entries.
    pub fn entries(&self) -> &[Entry] {
        self.admitted.entries()
    }

    /// Prepares `results` for this batch.
    pub fn begin(&self, results: &mut Results) {
        results.begin(self.len(), !self.proposed.is_empty() || !self.changes.is_empty());
    }

    /// The entries that were proposed here: the position of the first request of each, and its request id.
    pub fn proposed(&self) -> impl Iterator<Item = (usize, RequestId)> {
        self.proposed.iter().map(|(proposed, first)| (*first, proposed.request_id))
    }

    /// Those of them whose commands have no session: the place of the first command of each in the batch, and its request
    /// id. The other commands of the entry follow it. A server never mixes commands with and without a session in an entry.
    pub fn proposed_without_session(&self) -> impl Iterator<Item = (usize, RequestId)> {
        self.proposed.iter().filter_map(|(proposed, first)| {
            let first = self.command_of(*first)?;
            let payload = &self.entries()[proposed.entry as usize].payload;
            (!Commands::are_in_sessions(payload)).then_some((first, proposed.request_id))
        })
    }

    /// Which command of the batch the request at this position became; `None` if the state machine does not get it. Positions
    /// count the requests of the entries in order.
    pub fn command_of(&self, position: usize) -> Option<usize> {
        self.admitted.command_of(position)
    }
}

/// Finds the first request of each entry that was proposed here. They ascend.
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

/// A batch that went through the state machine. Everything about it is decided.
#[must_use = "its requests have not ended"]
pub struct Applied {
    /// Why the group stops at this server now.
    pub stop: Option<Stop>,
    /// The last entry asks for a digest of the state.
    pub digest_request: Option<DigestRequest>,
    pub(super) admitted: Admitted,
    pub(super) proposed: Vec<Placed>,
    /// The last request that is applied.
    pub(super) through: Revision,
    /// How the requests after it end.
    pub(super) unapplied: Unknown,
}

impl Applied {
    /// Takes out the entries that the endpoint ends or continues: those without a caller, and those of a session object
    /// whose session has ended. Returns what the endpoint must know of them.
    pub(super) fn take_returned(&mut self) -> Vec<Report> {
        let mut reports = Vec::new();
        self.proposed.retain(|&(Proposed { entry, request_id, is_of_session_object }, first)| {
            let is_applied = self.admitted.entries()[entry as usize].last_revision <= self.through;
            match (is_of_session_object && is_applied).then(|| self.admitted.decision(first)) {
                Some(Decision::Opened { session, .. }) => reports.push(Report::SessionOpened { request_id, session }),
                Some(Decision::Expired) => reports.push(Report::SessionExpired { request_id }),
                _ => return !request_id.has_no_caller(),
            }
            false
        });
        reports
    }

    /// Ends the requests that were proposed here. `end` is called for each entry, in the order of the log, and must answer
    /// every request in it.
    pub fn end_requests(self, results: &mut Results, mut end: impl FnMut(RequestId, Ends<'_>)) {
        if self.proposed.is_empty() {
            return results.release();
        }
        let results = results.share();
        for (Proposed { entry, request_id, .. }, first) in self.proposed {
            let entry = &self.admitted.entries()[entry as usize];
            let revision = entry.revision_before() + 1;
            let (admitted, through, unapplied) = (&self.admitted, self.through, self.unapplied);
            end(request_id, Ends { entry, first, revision, admitted, results: &results, through, unapplied });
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

    /// Whether the state machine has just applied the request at this position in the entry.
    pub fn is_applied_now(&self, position: usize) -> bool {
        self.revision + position as u64 <= self.through && self.admitted.command_of(self.first + position).is_some()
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
        CommandEnd::Rejected(code) => Outcome::Rejected { rejection_code: code },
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
        Decision::Early => Completion::not_applied(NotApplied::Busy),
        Decision::Expired => Completion::unknown(Unknown::SessionExpired),
        Decision::Pending => Completion::unknown(Unknown::Stopped),
    }
}
