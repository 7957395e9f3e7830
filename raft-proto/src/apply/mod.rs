//! From a committed entry to the answer of its proposer, for one group on one server.
//!
//! An [`Executor`] takes the [`Work`] that the endpoint has for a state machine. [`Executor::next`] gives a [`Task`], and
//! [`Executor::complete`] takes its result. Every host is a short loop over these two: the threads of a server, a program
//! that polls, and the simulator. Inside, an [`Applier`] decides which commands the state machine gets, how each request
//! ends, and when the group stops because its state machine failed or differs. Neither knows a state machine, a thread, a
//! disk or a clock.
//!
//! ```text
//!   endpoint --- Work ---> Executor --- Task ------> state machine
//!            <-- Report --          <-- TaskResult --
//!                              |
//!                              +------> a completion for each request
//! ```
//!
//! | question | file |
//! |---|---|
//! | **how does a proposal end whose entry is committed?** | `batch.rs`: `Ends::of` |
//! | and one that never gets here? | `endpoint/group/proposals.rs`, `endpoint/group/forwarding.rs` |
//! | which task comes next, and what does the endpoint learn? | `executor.rs` |
//! | how does a read end, and what if the group stops? | this one |
//! | which queries wait, and what wakes them? | `queries.rs` |
//! | how are the commands of clients checked before they are appended? | `checks.rs` |
//! | when does the state machine get a tick? | `ticks.rs` |
//! | which ends are there? | `completion.rs` |
//! | was the command of a session applied before? | `sessions/` |
//! | where are the results of a batch? | `results.rs` |
//! | why does the group stop? | `stop.rs` |
//!
//! Architecture invariant: between [`Applier::committed`] and [`Applier::applied`], nothing else is asked of an applier.
//! The sessions have the batch then, and the state machine does not. So no snapshot, digest or restore may begin.

mod batch;
mod checks;
mod completion;
mod executor;
mod queries;
mod results;
pub mod sessions;
mod stop;
#[cfg(test)]
mod tests;
mod ticks;

pub use self::batch::{Applied, Batch, Ends, Proposed};
pub use self::checks::Candidate;
pub use self::completion::{Completion, Outcome};
pub use self::executor::{Executor, Recipient, Report, Task, TaskResult, Work};
pub use self::queries::{OpenQuery, Queries};
pub use self::results::{CommandEnd, Results};
pub use self::sessions::{Beginning, Command, FrozenSessions, Sessions, SessionsReader, consistency_check};
pub use self::stop::Stop;
pub use crate::types::Unknown;

use self::sessions::Admitted;
use crate::types::{
    AppliedTime, Entry, EntryKind, Index, LogTime, NotApplied, Reached, ReadPoint, Revision, ServerId, SnapshotMeta,
    Term, Version, WallTime,
};

/// What decides about the committed entries of a group, and about reads of its state.
#[derive(Debug)]
pub struct Applier {
    sessions: Sessions,
    /// How far the log has passed through here. The host's own state may be ahead of it.
    reached: Reached,
    /// The term of the last entry that has.
    term: Term,
    /// The version of the group after that entry.
    version: Version,
    /// The last command that the host's own state included at the start.
    included: Revision,
    /// The state machine gets no more entries and reads.
    over: Option<Over>,
}

/// Why a state machine gets nothing more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Over {
    /// The group or the server stopped because of a failure.
    Stopped,
    /// The server is closed.
    Closed,
}

/// The last entry of a batch asks for a digest of the state, which the state machine gives next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DigestRequest {
    /// The entry.
    pub index: Index,
    /// The host has the state at this entry. Else there is no digest.
    pub has_state: bool,
}

/// Where the state is that answers a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateAt {
    /// Its last command.
    pub revision: Revision,
    /// The group's time at its last entry.
    pub log_time: LogTime,
    /// The wall time of its last command.
    pub wall_time: WallTime,
}

/// The state machine did not apply all commands of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// How many it applied.
    pub applied: usize,
    /// Why the next one is not applied.
    pub message: String,
}

impl Applier {
    /// Begins with an empty log. `included` is the last command that the host's own state includes already, or 0.
    pub fn new(included: Revision) -> Self {
        Self { sessions: Sessions::default(), reached: Reached::default(), term: 0, version: 0, included, over: None }
    }

    /// The same for a log that begins with this version of the group, and not with a bootstrap entry.
    #[must_use]
    pub fn with_version(self, version: Version) -> Self {
        Self { version, ..self }
    }

    /// What the state machine has applied.
    pub fn reached(&self) -> Reached {
        Reached { revision: self.reached.revision.max(self.included), ..self.reached }
    }

    /// The group's clocks, as far as the state machine has applied.
    pub fn time(&self) -> AppliedTime {
        AppliedTime { term: self.term, log_time: self.sessions.log_time(), clock: self.sessions.clock() }
    }

    /// Whether the state machine gets no more entries and reads.
    pub fn is_over(&self) -> bool {
        self.over.is_some()
    }

    // ---- commands ----

    /// Takes the next committed entries at the server `me`. `proposed` has those that were proposed here, ascending. The
    /// state machine must apply the commands of the batch, and [`Applier::applied`] must follow.
    pub fn committed(&mut self, me: ServerId, entries: Vec<Entry>, proposed: Vec<Proposed>) -> Batch {
        let last = entries.last().map_or(self.reached.index, |last| last.index);
        self.term = entries.last().map_or(self.term, |last| last.term);
        let digest_entry = entries.last().filter(|entry| entry.kind.ends_batch()).cloned();
        let proposed = batch::with_positions(&entries, proposed);
        let configuration = entries.iter().rev().find_map(sessions::configuration_of);
        self.version = configuration.map_or(self.version, |configuration| configuration.versions.host);
        let (mut admitted, changes) = match self.over {
            None => self.sessions.admit(entries, self.included),
            Some(_) => (Admitted::refused(entries), Default::default()),
        };
        admitted.version = self.version;
        Batch { me, last, admitted, changes, proposed, digest_entry }
    }

    /// The state machine has applied a batch, or failed. Decides how far the state is, how the requests in the batch end,
    /// and whether the group stops.
    pub fn applied(&mut self, batch: Batch, results: &Results, failure: Option<Failure>) -> Applied {
        let Batch { me, last, mut admitted, changes, proposed, digest_entry } = batch;
        if self.over.is_some() {
            return self.decided(admitted, proposed, None);
        }
        // If the host counts every command as applied, the last one counts as the one that failed.
        let failure = failure.map(|it| Failure { applied: it.applied.min(admitted.len().saturating_sub(1)), ..it });
        let commands = failure.as_ref().map_or(admitted.len(), |failure| failure.applied);
        self.sessions.keep_replies(&mut admitted, changes, commands, |command| results.answer(command));
        let stop = match failure {
            Some(Failure { applied, message }) => {
                self.reached.advance(admitted.reached_before(applied));
                let revision = admitted.command(applied).revision;
                self.failed(match admitted.entries()[0].kind {
                    EntryKind::Upgrade => format!("the upgrade to version {} failed: {message}", self.version),
                    _ => format!("apply of command {revision} failed: {message}"),
                })
            }
            None => {
                // A state of the host's own that has later commands has passed this check result before.
                let check =
                    digest_entry.as_ref().filter(|it| it.last_revision >= self.included).and_then(consistency_check);
                let divergence = check.and_then(|check| self.sessions.check_state(&check, me).err());
                // A check result is the last of its batch, and takes no revision.
                self.reached.advance(admitted.reached(last - u64::from(divergence.is_some())));
                self.over = self.over.or(divergence.is_some().then_some(Over::Stopped));
                divergence.map(|divergence| Stop::Diverged { index: last, divergence })
            }
        };
        let asks = |entry: &Entry| entry.kind == EntryKind::DigestRequest && self.over.is_none();
        // A host that started with a state of its own may be ahead of the entry.
        let request =
            |entry: Entry| DigestRequest { index: entry.index, has_state: entry.last_revision >= self.included };
        let digest_request = digest_entry.filter(asks).map(request);
        Applied { digest_request, ..self.decided(admitted, proposed, stop) }
    }

    fn decided(&self, admitted: Admitted, proposed: Vec<batch::Placed>, stop: Option<Stop>) -> Applied {
        let unapplied = match self.over {
            Some(Over::Closed) => Unknown::Closed,
            Some(Over::Stopped) | None => Unknown::Stopped,
        };
        let through = self.reached().revision;
        Applied { stop, digest_request: None, admitted, proposed, through, unapplied }
    }

    /// The state machine failed: its state is not reliable any more. Returns why the group stops, unless it has stopped already
    /// or the server is closed.
    fn failed(&mut self, reason: String) -> Option<Stop> {
        let was_over = self.is_over();
        self.over.get_or_insert(Over::Stopped);
        (!was_over).then_some(Stop::Failed { reason })
    }

    // ---- reads ----

    /// The state that answers a read which must cover `after`. The log must have come so far, and not only the host's own
    /// state: it tells to which lineage a revision belongs.
    ///
    /// # Errors
    /// Why the read is not answered.
    ///
    /// # Panics
    /// If the log has not come so far.
    pub fn read(&self, after: ReadPoint) -> Result<StateAt, NotApplied> {
        let is_compacted =
            matches!(after, ReadPoint::Revision(it) if (1..self.sessions.first_revision()).contains(&it));
        match self.over {
            Some(Over::Stopped) => Err(NotApplied::Stopped),
            Some(Over::Closed) => Err(NotApplied::Closed),
            None if is_compacted => Err(NotApplied::Compacted),
            None => {
                assert!(self.reached.covers(after), "a read of {after:?} comes at {:?}", self.reached);
                let (log_time, wall_time) = (self.sessions.log_time(), self.sessions.wall_time());
                Ok(StateAt { revision: self.reached().revision, log_time, wall_time })
            }
        }
    }

    // ---- the whole state ----

    /// The state is that of a snapshot now, with these sessions.
    fn restored(&mut self, sessions: Sessions, snapshot: &SnapshotMeta) {
        (self.sessions, self.term) = (sessions, snapshot.position.term);
        self.version = snapshot.configuration.versions.host;
        self.reached.advance(Reached { index: snapshot.position.index, revision: snapshot.last_revision });
    }
}
