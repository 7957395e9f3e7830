//! Evaluation: the leader's state machine runs commands before they are appended, and the log records their effects
//! (docs/internals/evaluation.md). This extension to Raft resembles CockroachDB's proposer-evaluated commands.
//!
//! An effect is valid only for the state that it was computed from. The leader therefore *reserves* the end of its log
//! before an evaluation, and appends the outcome only if the log still ends there in the same term. Log Matching (§5.3)
//! then guarantees that every replica applies it to that state.
//!
//! A reservation does not prevent other entries, it only detects them. To let a long evaluation finish, the leader
//! postpones the entries that it appends by itself until the reservation ends.

use super::replica::Replica;
use super::{Leader, Raft, StepDown};
use crate::types::{Index, LogTime, NewEntry, Position, Revision, Time};

/// The place in the log for which commands are evaluated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reservation {
    /// The leader's term and last index.
    pub after: Position,
    /// The group's revision at that index.
    pub revision: Revision,
    /// The log time of the evaluated entries.
    pub log_time: LogTime,
}

/// A leader's progress in evaluating.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evaluating {
    /// Whether a reservation is held.
    pub(super) is_reserved: bool,
    /// Whether a heartbeat's work has been postponed until the reservation ends.
    pub(super) is_upkeep_due: bool,
    /// Whether a tick became due, and is waiting for its turn to be evaluated.
    pub(super) is_tick_waiting: bool,
}

impl Raft {
    /// Whether new commands must be evaluated. That applies from the entry that switches the group, although
    /// evaluation only starts once that entry has been applied.
    pub fn evaluates(&self) -> bool {
        self.configuration().versions.evaluates
    }

    /// Whether this leader has a tick to evaluate.
    pub fn has_tick_to_evaluate(&self, now: Time) -> bool {
        let is_due = |leader: &Leader| leader.evaluating.is_tick_waiting && now >= leader.tick_due_at(&self.replica);
        self.leadership().is_some_and(is_due)
    }

    /// Appends the entries that must precede a command, so that its revision and time can be predicted.
    pub fn prepare_evaluation(&mut self, now: Time) {
        if let Some((leader, replica)) = self.leading().filter(|(leader, replica)| leader.may_append(replica)) {
            leader.prepare_for_command(replica, now);
        }
    }

    /// Reserves the end of the log, if this server is the leader and has delivered all of it to the state machine. The
    /// reservation lasts until [`Raft::append_evaluated`].
    pub fn reserve(&mut self, now: Time) -> Option<Reservation> {
        let (leader, replica) = self.leading()?;
        let after = replica.log.last();
        let has_state = replica.delivered == after.index && !replica.is_suspended;
        if !has_state || !leader.may_append(replica) || !leader.is_prepared_for_command(replica) {
            return None;
        }

        leader.evaluating.is_reserved = true;
        Some(Reservation { after, revision: replica.log.last_revision(), log_time: leader.log_time(replica, now) })
    }

    /// Ends a reservation, and appends the evaluated entries if it still holds. Returns the index of the first.
    pub fn append_evaluated(&mut self, now: Time, reservation: Reservation, entries: Vec<NewEntry>) -> Option<Index> {
        let is_same_term = self.replica.hard_state.term == reservation.after.term;
        let (leader, replica) = self.leading().filter(|_| is_same_term)?;
        leader.evaluating.is_reserved = false;

        let is_same_log = replica.log.last().index == reservation.after.index;
        let holds = is_same_log && leader.may_append(replica) && !entries.is_empty();
        if holds {
            leader.append(replica, replica.next_entries(reservation.log_time, entries));
        }

        if std::mem::take(&mut leader.evaluating.is_upkeep_due) {
            let outcome = leader.catch_up(replica, now);
            self.step_down_on_error(now, outcome);
        }
        holds.then_some(reservation.after.index + 1)
    }
}

impl Leader {
    /// Whether the leader may append an entry by itself.
    pub(super) fn may_append(&self, replica: &Replica) -> bool {
        replica.can_write() && self.transfer.is_none() && !self.evaluating.is_reserved
    }

    /// Does the work that heartbeats have postponed during a reservation.
    fn catch_up(&mut self, replica: &mut Replica, now: Time) -> Result<(), StepDown> {
        self.append_idle_entry(replica, now);
        self.advance_change(replica, now)?;
        self.advance_replacement(replica, now);
        self.return_leadership(replica, now);
        Ok(())
    }
}
