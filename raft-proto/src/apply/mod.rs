//! Applies committed entries and responds to their proposers, for one group on one server.
//!
//! An [`Executor`] accepts [`Work`] from the endpoint. [`Executor::next`] returns a [`Task`], and
//! [`Executor::complete`] accepts its result. Every driver (the server's threads, an application in poll mode, and the
//! simulator) is a short loop around these two methods. Internally, an [`Applier`] decides which commands reach the
//! state machine, what the outcome of each request is, and when the group must stop because its state machine failed or
//! diverged. Neither type has access to a state machine, thread, disk or clock.
//!
//! ```text
//!   endpoint --- Work ---> Executor --- Task ------> state machine
//!            <-- Report --          <-- TaskResult --
//!                              |
//!                              +------> a completion for each request
//! ```
//!
//! | Topic | File |
//! |---|---|
//! | **Outcome of a committed proposal** | `batch.rs`: `EntryOutcomes::of` |
//! | Outcome of a proposal that never gets here | `endpoint/group/proposals.rs`, `endpoint/group/forwarding.rs` |
//! | Task scheduling and reports to the endpoint | `executor.rs` |
//! | Outcome of a read; behavior once the group stops | This file |
//! | Waiting queries and wakeups | `queries.rs` |
//! | Fairness among clients | `turns.rs` |
//! | Client memory, and queries that nobody wants | `account.rs` |
//! | Validation of client commands | `checks.rs` |
//! | Evaluation of commands on the leader | `evaluation.rs` |
//! | Commands that crash the leader | `suspects.rs` |
//! | Kinds of digests | `digest.rs` |
//! | Tick scheduling | `ticks.rs` |
//! | Possible outcomes | `completion.rs` |
//! | Deduplication of session commands | `sessions/` |
//! | Storage for batch results | `results.rs` |
//! | Splitting batches with large results | `pace.rs` |
//! | Short calls while other groups share the thread | `slices.rs` |
//! | Reasons for stopping a group | `stop.rs` |
//!
//! Architecture invariant: the applier is not used for anything else between [`Applier::committed`] and
//! [`Applier::applied`]. During that interval the sessions reflect the batch but the state machine does not, so no
//! snapshot, digest or restore may begin.

pub(crate) mod account;
mod batch;
mod checks;
mod completion;
mod digest;
mod evaluation;
mod executor;
mod pace;
mod queries;
mod results;
pub mod sessions;
mod slices;
mod stop;
mod suspects;
#[cfg(test)]
mod tests;
mod ticks;
mod turns;

pub use self::account::Ticket;
pub use self::batch::{Applied, Batch, EntryOutcomes, Proposed};
pub use self::checks::Candidate;
pub use self::completion::{Completion, Outcome};
pub use self::digest::{DigestKind, DigestTiming};
pub use self::evaluation::{Circumstances, EVALUATION_FAILED, Evaluation, MAX_EFFECT_BYTES, Proposals};
pub use self::executor::{Executor, Recipient, Report, Task, TaskResult, Work};
pub use self::queries::{PendingQuery, Queries};
pub use self::results::Results;
pub use self::sessions::{Beginning, Command, FrozenSessions, KeptState, Sessions, SessionsReader, consistency_check};
pub use self::stop::{OnMismatch, Stop};
pub use self::suspects::Suspects;
pub use self::turns::Turn;
pub use crate::types::{CommandOutcome, Unknown};

use self::sessions::{Admitted, LastChange};
use crate::types::{
    AppliedTime, Divergence, Entry, EntryKind, Format, Index, LogTime, NotApplied, Reached, ReadPoint, Revision,
    ServerId, SnapshotMeta, Term, Version, WallTime,
};

/// Decides how a group's committed entries and reads are handled.
#[derive(Debug)]
pub struct Applier {
    sessions: Sessions,
    /// How far the applier has processed the log. Application-managed state may be further ahead.
    reached: Reached,
    /// The term of the last processed entry.
    term: Term,
    /// The group's version after the last processed entry.
    version: Version,
    format: Format,
    /// The revision of the last command contained in application-managed state at startup.
    included: Revision,
    /// Set once the state machine no longer receives entries or reads.
    over: Option<HaltReason>,
    on_mismatch: OnMismatch,
    /// See [`Work::RequireDigestAt`].
    diverged_at: Option<Index>,
}

/// The reason a state machine no longer receives entries or reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum HaltReason {
    /// The group or the server stopped because of a failure.
    Stopped,
    /// The server is closed.
    Closed,
    /// The state has diverged. Restoring a snapshot resumes the state machine.
    Suspended,
}

/// Why a server whose state machine is suspended rejects requests.
pub(crate) fn resynchronizing() -> NotApplied {
    NotApplied::Unavailable("this replica has diverged and is waiting for a snapshot from the leader".into())
}

/// A request for a state digest, made by the last entry in a batch. The state machine serves it next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DigestRequest {
    /// The index of the requesting entry.
    pub index: Index,
    /// The digest that it requests.
    pub kind: DigestKind,
    /// Whether the application's state is at this entry. If not, no digest can be computed.
    pub has_state: bool,
}

/// The position of the state from which a read is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateAt {
    /// The group's revision. It can be higher than that of the last command passed to `apply`, because session entries
    /// also consume revisions.
    pub revision: Revision,
    /// The log time of the last applied entry.
    pub log_time: LogTime,
    /// The wall time of the last applied command.
    pub wall_time: WallTime,
}

/// A failure that prevented the state machine from applying an entire batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The number of commands applied before the failure.
    pub applied: usize,
    /// The reason the next command was not applied.
    pub message: String,
}

impl Applier {
    /// Creates an applier for an empty log. `included` is the revision of the last command already contained in
    /// application-managed state, or 0.
    pub fn new(included: Revision) -> Self {
        let (sessions, reached, on_mismatch) = Default::default();
        Self {
            sessions,
            reached,
            term: 0,
            version: 0,
            format: Format::FIRST,
            included,
            over: None,
            on_mismatch,
            diverged_at: None,
        }
    }

    /// Sets the initial group version, for a log that does not start with a bootstrap entry.
    #[must_use]
    pub fn with_version(self, version: Version) -> Self {
        Self { version, ..self }
    }

    /// Returns the position through which the state machine has applied the log.
    pub fn reached(&self) -> Reached {
        Reached { revision: self.reached.revision.max(self.included), ..self.reached }
    }

    /// Returns the group's clocks as of the last applied entry.
    pub fn time(&self) -> AppliedTime {
        AppliedTime { term: self.term, log_time: self.sessions.log_time(), clock: self.sessions.clock() }
    }

    /// Whether the state machine has stopped receiving entries and reads.
    pub fn is_over(&self) -> bool {
        self.over.is_some()
    }

    /// Whether the state machine is waiting for a snapshot to replace its diverged state.
    fn is_suspended(&self) -> bool {
        self.over == Some(HaltReason::Suspended)
    }

    // ---- commands ----

    /// Prepares the evaluation of as many proposals as fit in `max_commands`, but at least one. They directly follow
    /// the applied entries.
    pub fn evaluation(&self, proposals: Proposals, max_commands: usize, results: &Results) -> Evaluation {
        Evaluation::new(proposals, (&self.sessions, self.version), (max_commands, results.limit_bytes))
    }

    /// Builds a batch from the next committed entries on server `me`. `proposed` lists the locally proposed entries in
    /// ascending order. The caller must apply the batch's commands and then call [`Applier::applied`].
    pub fn committed(&mut self, me: ServerId, entries: Vec<Entry>, proposed: Vec<Proposed>) -> Batch {
        let last = entries.last().map_or(self.reached.index, |last| last.index);
        self.term = entries.last().map_or(self.term, |last| last.term);
        let digest_entry = entries.last().filter(|entry| entry.kind.ends_batch()).cloned();
        let proposed = batch::with_positions(&entries, proposed);
        let configuration = entries.iter().rev().find_map(sessions::configuration_of);
        if let Some(configuration) = configuration {
            (self.version, self.format) = (configuration.versions.host, configuration.versions.format);
        }

        let (mut admitted, changes) = match self.over {
            None => self.sessions.admit(entries, self.included),
            Some(_) => (Admitted::refused(entries), Default::default()),
        };
        admitted.version = self.version;
        self.note_last_change(&admitted);
        Batch { me, last, admitted, changes, proposed, digest_entry, applied: 0, answered: 0 }
    }

    fn note_last_change(&mut self, admitted: &Admitted) {
        let (entries, known) = (admitted.entries(), &mut self.sessions.last_change);
        if entries.first().is_some_and(|first| first.revision_before() < self.included) {
            *known = Some(LastChange::at(self.included));
        }
        if let Some(revision) = admitted.len().checked_sub(1).map(|last| admitted.command(last).revision) {
            let is_upgrade = entries[0].kind == EntryKind::Upgrade;
            *known = Some(if is_upgrade { LastChange::upgraded(*known, revision) } else { LastChange::at(revision) });
        }
        known.take_if(|_| self.format < Format::THIRD);
    }

    /// Records that the state machine has applied a batch or failed to do so. Determines the new applied position, the
    /// outcomes of the batch's requests, and whether the group must stop.
    pub fn applied(&mut self, batch: Batch, results: &Results, failure: Option<Failure>) -> Applied {
        let Batch { me, last, mut admitted, mut changes, proposed, digest_entry, .. } = batch;
        if self.over.is_some() {
            return self.decided(admitted, proposed, None);
        }

        // If the application reports a failure but counts every command as applied, treat the last command as failed.
        let failure = failure.map(|it| Failure { applied: it.applied.min(admitted.len().saturating_sub(1)), ..it });
        let commands = failure.as_ref().map_or(admitted.len(), |failure| failure.applied);
        self.sessions.keep_replies(&mut admitted, &mut changes, commands, |command| results.answer(command));

        let stop = match failure {
            Some(Failure { applied, message }) => {
                self.reached.advance(admitted.reached_before(applied));
                let revision = admitted.command(applied).revision;
                self.failed(match admitted.entries()[0].kind {
                    EntryKind::Upgrade => format!("the upgrade to version {} failed: {message}", self.version),
                    _ => format!("failed to apply command {revision}: {message}"),
                })
            }
            None => {
                let divergence = digest_entry.as_ref().and_then(|entry| self.compare(entry, me));
                // A check result is last in its batch and does not consume a revision.
                self.reached.advance(admitted.reached(last - u64::from(divergence.is_some())));

                divergence.map(|divergence| Stop::Diverged { index: last, divergence })
            }
        };

        let digest_request = digest_entry.filter(|_| self.over.is_none()).and_then(|entry| {
            // Application-managed state may have been ahead of this entry at startup.
            let has_state = entry.last_revision >= self.included;
            Some(DigestRequest { index: entry.index, kind: DigestKind::requested_by(&entry)?, has_state })
        });
        Applied { digest_request, ..self.decided(admitted, proposed, stop) }
    }

    /// If `entry` is a check result, compares the state with it, and halts the state machine if it has diverged.
    fn compare(&mut self, entry: &Entry, me: ServerId) -> Option<Divergence> {
        let halt = match self.on_mismatch {
            OnMismatch::Stop => HaltReason::Stopped,
            OnMismatch::Suspend => HaltReason::Suspended,
            OnMismatch::Ignore => return None,
        };

        // Application-managed state that contains later commands has already passed this check result.
        let check = consistency_check(entry).filter(|_| entry.last_revision >= self.included)?;
        // Without application-managed state, the replay has already replaced the state that diverged.
        let is_marked = self.diverged_at == Some(entry.index) && self.included > 0;
        let divergence = if is_marked && !self.sessions.has_digest(check.index) {
            self.sessions.divergence(check, entry.last_revision)
        } else {
            *self.sessions.check_state(check, me, entry.last_revision).err()?
        };
        self.over = Some(halt);
        Some(divergence)
    }

    fn decided(&self, admitted: Admitted, proposed: Vec<batch::Placed>, stop: Option<Stop>) -> Applied {
        let unapplied = match self.over {
            Some(HaltReason::Closed) => Unknown::Closed,
            Some(HaltReason::Stopped | HaltReason::Suspended) | None => Unknown::Stopped,
        };
        let through = self.reached().revision;
        Applied { stop, digest_request: None, admitted, proposed, through, unapplied }
    }

    /// Records that the state machine failed and its state can no longer be trusted. Returns the reason for stopping
    /// the group, or `None` if the group has already stopped or the server is closed.
    fn failed(&mut self, reason: String) -> Option<Stop> {
        self.halt(HaltReason::Stopped).then_some(Stop::Failed { reason })
    }

    /// Halts the state machine permanently. Returns false if it already was.
    fn halt(&mut self, reason: HaltReason) -> bool {
        let was_running = !self.is_over() || self.is_suspended();
        if was_running {
            self.over = Some(reason);
        }
        was_running
    }

    // ---- reads ----

    /// Returns the position of the state for a read that must cover `after`.
    ///
    /// The log itself must have been processed through `after`, even if application-managed state is further ahead,
    /// because only the log determines which lineage a revision belongs to.
    ///
    /// # Errors
    /// Returns the reason the read cannot be served.
    ///
    /// # Panics
    /// If the log has not been processed through `after`.
    pub fn read(&self, after: ReadPoint) -> Result<StateAt, NotApplied> {
        let is_compacted =
            matches!(after, ReadPoint::Revision(it) if (1..self.sessions.first_revision()).contains(&it));
        match self.over {
            Some(HaltReason::Stopped) => Err(NotApplied::Stopped),
            Some(HaltReason::Closed) => Err(NotApplied::Closed),
            Some(HaltReason::Suspended) => Err(resynchronizing()),
            None if is_compacted => Err(NotApplied::Compacted),
            None => {
                assert!(self.reached.covers(after), "read requires {after:?}, but the state is at {:?}", self.reached);
                let (log_time, wall_time) = (self.sessions.log_time(), self.sessions.wall_time());
                Ok(StateAt { revision: self.reached().revision, log_time, wall_time })
            }
        }
    }

    // ---- the whole state ----

    /// Records that the state was restored from `snapshot`, which contained `sessions`.
    fn restored(&mut self, sessions: Sessions, snapshot: &SnapshotMeta) {
        (self.sessions, self.term) = (sessions, snapshot.position.term);
        (self.version, self.format) = (snapshot.configuration.versions.host, snapshot.configuration.versions.format);
        self.reached.advance(Reached { index: snapshot.position.index, revision: snapshot.last_revision });
    }
}
