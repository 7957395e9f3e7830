//! From a committed entry to the answer of its proposer, for one group on one server.
//!
//! An [`Applier`] decides which commands the state machine gets, how each request ends, which reads may be answered, and
//! when the group stops because its state machine failed or differs. It knows no state machine, thread, disk or clock.
//! The server, the simulator and the tests call it in the same way:
//!
//! ```text
//!   committed entries --- committed ---> Batch --- the state machine applies it ---> Results
//!                                                                                       |
//!   a completion for each request  <--- Applied::end_requests <--- Applied <--- applied +
//! ```
//!
//! | question | file |
//! |---|---|
//! | **how does a proposal end whose entry is committed?** | `batch.rs`: `Ends::of` |
//! | and one that never gets here? | `endpoint/group/proposals.rs`, `endpoint/group/forwarding.rs` |
//! | when may a read be answered, and what if the group stops? | this one |
//! | which ends are there? | `completion.rs` |
//! | was the command of a session applied before? | `sessions/` |
//! | where are the results of a batch? | `results.rs` |
//! | why does the group stop? | `stop.rs` |
//!
//! Architecture invariant: between [`Applier::committed`] and [`Applier::applied`], nothing else is asked of an applier.
//! The sessions have the batch then, and the state machine does not. So no snapshot, digest or restore may begin.

mod batch;
mod completion;
mod results;
pub mod sessions;
mod stop;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use self::batch::{Applied, Batch, Ends};
pub use self::completion::{Completion, Outcome, Unknown};
pub use self::results::{CommandEnd, Results};
pub use self::sessions::{Command, FrozenSessions, Sessions, SessionsReader, digest_check};
pub use self::stop::Stop;

use self::sessions::Admitted;
use crate::types::{
    Entry, EntryKind, GroupClock, HostDigest, Index, LogTime, NotApplied, Reached, ReadPoint, Revision, ServerId,
    SnapshotMeta, StateDigest, WallTime,
};

/// What decides about the committed entries of a group, and about reads of its state. `R` is who reads.
#[derive(Debug)]
pub struct Applier<R> {
    me: ServerId,
    sessions: Sessions,
    /// How far the log has passed through here. The host's own state may be ahead of it.
    reached: Reached,
    /// The last command that the host's own state included at the start.
    included: Revision,
    /// Reads that wait until the state is fresh enough.
    reads: Vec<(ReadPoint, R)>,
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

/// The last entry of a batch asks for a digest of the state, which [`Applier::digested`] takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DigestRequest {
    /// The entry.
    pub index: Index,
    /// The host has the state at this entry. Else there is no digest.
    pub has_state: bool,
}

/// The state machine did not apply all commands of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// How many it applied.
    pub applied: usize,
    /// Why the next one is not applied.
    pub message: String,
    /// The server is closing, and the host does not answer any more. So the state machine did not fail.
    pub is_closing: bool,
}

impl<R> Applier<R> {
    /// Begins with an empty log. `included` is the last command that the host's own state includes already, or 0.
    pub fn new(me: ServerId, included: Revision) -> Self {
        Self { me, sessions: Sessions::default(), reached: Reached::default(), included, reads: Vec::new(), over: None }
    }

    /// The server has this id, now that it has entry 1.
    pub fn set_server(&mut self, me: ServerId) {
        self.me = me;
    }

    /// What the state machine has applied.
    pub fn reached(&self) -> Reached {
        Reached { revision: self.reached.revision.max(self.included), ..self.reached }
    }

    /// The group's clock, as far as the state machine has applied.
    pub fn clock(&self) -> GroupClock {
        self.sessions.clock()
    }

    /// Whether the state machine gets no more entries and reads.
    pub fn is_over(&self) -> bool {
        self.over.is_some()
    }

    // ---- commands ----

    /// Takes the next committed entries. `proposed` has the places of those that were proposed here, ascending. The state
    /// machine must apply the commands of the batch, and [`Applier::applied`] must follow.
    pub fn committed<P>(&mut self, entries: Vec<Entry>, proposed: Vec<(u32, P)>) -> Batch<P> {
        let last = entries.last().map_or(self.reached.index, |last| last.index);
        let digest_entry = entries.last().filter(|entry| entry.kind.ends_batch()).cloned();
        let proposed = batch::with_positions(&entries, proposed);
        let (admitted, changes) = match self.over {
            None => self.sessions.admit(entries, self.included),
            Some(_) => (Admitted::refused(entries), Default::default()),
        };
        Batch { last, admitted, changes, proposed, digest_entry }
    }

    /// The state machine has applied a batch, or failed. Decides how far the state is, how the requests in the batch end,
    /// and whether the group stops.
    pub fn applied<P>(&mut self, batch: Batch<P>, results: &Results, failure: Option<Failure>) -> Applied<P> {
        let Batch { last, mut admitted, changes, proposed, digest_entry } = batch;
        if self.over.is_some() {
            return self.decided(admitted, proposed, 0, None);
        }
        // If the host counts every command as applied, the last one counts as the one that failed.
        let failure = failure.map(|it| Failure { applied: it.applied.min(admitted.len().saturating_sub(1)), ..it });
        let commands = failure.as_ref().map_or(admitted.len(), |failure| failure.applied);
        self.sessions.keep_replies(&mut admitted, changes, commands, |command| results.answer(command));
        let stop = match failure {
            Some(Failure { applied, message, is_closing }) => {
                self.reached.advance(admitted.reached_before(applied));
                let revision = admitted.command(applied).revision;
                self.failed(format!("apply of command {revision} failed: {message}"), is_closing)
            }
            None => {
                // A state of the host's own that has later commands has passed this verdict before.
                let check = digest_entry.as_ref().filter(|it| it.last_revision >= self.included).and_then(digest_check);
                let divergence = check.and_then(|check| self.sessions.check_state(&check, self.me).err());
                // A verdict is the last of its batch, and takes no revision.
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
        Applied { digest_request, ..self.decided(admitted, proposed, commands, stop) }
    }

    fn decided<P>(
        &self,
        admitted: Admitted,
        proposed: Vec<batch::Proposed<P>>,
        commands: usize,
        stop: Option<Stop>,
    ) -> Applied<P> {
        let unapplied = match self.over {
            Some(Over::Closed) => Unknown::Closed,
            Some(Over::Stopped) | None => Unknown::Stopped,
        };
        let through = self.reached().revision;
        Applied { commands, stop, digest_request: None, admitted, proposed, through, unapplied }
    }

    /// The state machine failed: its state is not reliable any more. Returns why the group stops, unless it has stopped already
    /// or the server is closing.
    pub fn failed(&mut self, reason: String, is_closing: bool) -> Option<Stop> {
        if self.is_over() {
            return None;
        }
        self.over = Some(if is_closing { Over::Closed } else { Over::Stopped });
        (!is_closing).then_some(Stop::Failed { reason })
    }

    // ---- reads ----

    /// A read that needs the state to cover `after`. Returns it if it ends now ([`Applier::answer`]). Else it waits.
    /// The log must have come so far, and not only the host's own state: it tells to which lineage a revision belongs.
    pub fn read(&mut self, after: ReadPoint, reader: R) -> Option<R> {
        if self.reached.covers(after) || self.is_over() {
            return Some(reader);
        }
        self.reads.push((after, reader));
        None
    }

    /// Takes the reads that waited and end now. Call it after each batch, snapshot and failure.
    pub fn take_due_reads(&mut self) -> Vec<(ReadPoint, R)> {
        let (reached, is_over) = (self.reached, self.is_over());
        self.reads.extract_if(.., |(after, _)| reached.covers(*after) || is_over).collect()
    }

    /// Whether reads wait.
    pub fn has_reads(&self) -> bool {
        !self.reads.is_empty()
    }

    /// Ends a read that is due. `query` asks the state machine, which is given the revision of its last command, its log
    /// time and its wall time.
    pub fn answer(
        &self,
        after: ReadPoint,
        query: impl FnOnce(Revision, LogTime, WallTime) -> Result<Bytes, NotApplied>,
    ) -> Completion {
        let revision = self.reached().revision;
        let is_behind = matches!(after, ReadPoint::Revision(it) if (1..self.sessions.first_revision()).contains(&it));
        let answer = match self.over {
            Some(Over::Stopped) => Err(NotApplied::Stopped),
            Some(Over::Closed) => Err(NotApplied::Closed),
            None if is_behind => Err(NotApplied::Behind),
            None => query(revision, self.sessions.log_time(), self.sessions.wall_time()),
        };
        match answer {
            Ok(result) => Completion { result, ..Completion::new(Outcome::Answered, revision) },
            Err(reason) => Completion::not_applied(reason),
        }
    }

    /// Takes the reads that waited for too long.
    pub fn take_late_reads(&mut self, is_late: impl Fn(&R) -> bool) -> Vec<R> {
        self.reads.extract_if(.., |(_, reader)| is_late(reader)).map(|(_, reader)| reader).collect()
    }

    /// The reads that wait.
    pub fn reads(&self) -> impl Iterator<Item = &R> {
        self.reads.iter().map(|(_, reader)| reader)
    }

    /// No more entries come for now: ends the reads that wait for them.
    pub fn end_reads(&mut self, reason: NotApplied, mut end: impl FnMut(R, Completion)) {
        let completion = Completion::not_applied(reason);
        self.reads.drain(..).for_each(|(_, reader)| end(reader, completion.clone()));
    }

    // ---- the end ----

    /// A committed entry removed this server from the group: no more entries come.
    pub fn removed(&mut self, end: impl FnMut(R, Completion)) {
        self.end_reads(NotApplied::Removed, end);
    }

    /// The group or the server stopped for another reason than the state machine.
    pub fn stopped(&mut self, end: impl FnMut(R, Completion)) {
        self.over.get_or_insert(Over::Stopped);
        self.end_reads(NotApplied::Stopped, end);
    }

    /// The server is closed. Batches that come after this end as unknown.
    pub fn closed(&mut self, end: impl FnMut(R, Completion)) {
        self.over.get_or_insert(Over::Closed);
        self.end_reads(NotApplied::Closed, end);
    }

    // ---- the whole state ----

    /// The sessions, for those who check them.
    pub fn sessions(&mut self) -> &mut Sessions {
        &mut self.sessions
    }

    /// The sessions, for a snapshot that begins now; `None` if there can be none any more.
    pub fn snapshot(&mut self) -> Option<FrozenSessions> {
        (!self.is_over()).then(|| self.sessions.freeze())
    }

    /// The state is that of a snapshot now, with these sessions.
    pub fn restored(&mut self, sessions: Sessions, snapshot: &SnapshotMeta) {
        self.sessions = sessions;
        self.reached.advance(Reached { index: snapshot.position.index, revision: snapshot.last_revision });
    }

    /// Takes the digest that the host gave at the digest request at `index`, the last entry. Returns that of the whole
    /// state.
    pub fn digested(&mut self, index: Index, host: HostDigest) -> StateDigest {
        self.sessions.digested(index, host)
    }
}
