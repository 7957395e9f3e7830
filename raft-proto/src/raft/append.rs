//! AppendEntries at a follower (§5.3): the consistency check, truncation on conflict and only then, acknowledgements.
//!
//! A follower without capacity takes no entries ([`Raft::note_capacity`]). It does not answer such a request. So the leader
//! sends it again after an election timeout, one request at a time, until the follower has capacity.

use super::Raft;
use super::durability::WriteId;
use super::replica::Replica;
use crate::types::{AppendOutcome, Entry, Index, Message, Position, ServerId, Term, Time};

impl Raft {
    #[allow(clippy::too_many_arguments, reason = "the fields of one message")]
    pub(super) fn on_append(
        &mut self,
        now: Time,
        from: ServerId,
        term: Term,
        number: u64,
        previous: Position,
        commit: Index,
        entries: Vec<Entry>,
    ) {
        if term < self.replica.hard_state.term {
            return self.replica.refuse_old_term(from);
        }
        self.hear_leader(now, from);
        self.replica.take_entries(from, number, previous, commit, entries);
    }
}

impl Replica {
    /// Answers a leader of an earlier term. That leader needs only the current term: it then steps down. The conflict
    /// in the answer is a dummy. The answer does not repeat the number of the request: its receiver may by now lead the
    /// current term, with request numbers that began anew.
    pub(super) fn refuse_old_term(&mut self, to: ServerId) {
        let outcome = AppendOutcome::Conflict { previous: 0, hint: Position::default(), last: 0 };
        self.send_after(WriteId(0), to, Message::AppendReply { term: self.hard_state.term, number: 0, outcome });
    }

    /// Takes the entries that follow `previous`, if this log holds `previous`.
    fn take_entries(
        &mut self,
        from: ServerId,
        number: u64,
        previous: Position,
        commit: Index,
        mut entries: Vec<Entry>,
    ) {
        let base = self.log.base().index;
        if previous.index >= base && !self.log.holds(previous) {
            return self.report_conflict(from, number, previous);
        }
        // Entries that a snapshot covers are committed, so they are equal (§5.4.3). Only those after it are new.
        let known = previous.index.max(base);
        let end = known.max(previous.index + entries.len() as u64);
        if previous.index < base {
            entries.retain(|entry| entry.index > base);
        }
        self.append_missing(entries);
        // Without capacity, the log ends before the first missing entry.
        let matched = end.min(self.log.last().index);
        self.learn_commit(commit.min(matched));
        if matched > known || matched == end {
            self.acknowledge(from, number, matched);
        }
    }

    /// Appends the entries that the log does not hold yet, if there is capacity. Entries are removed only where one
    /// *conflicts* (same index, other term): a late request that is shorter than the log removes nothing (§5.3; Figure 2,
    /// AppendEntries receiver 3).
    fn append_missing(&mut self, mut entries: Vec<Entry>) {
        let held = entries.iter().take_while(|entry| self.log.holds(entry.position())).count();
        let missing = entries.split_off(held);
        if let Some(first) = missing.first() {
            if first.index <= self.log.last().index {
                self.truncate(first);
            }
            if self.has_capacity {
                self.append(missing);
            }
        }
    }

    /// Acknowledges that the log equals the leader's up to `through`, once the disk has it up to that index.
    pub(super) fn acknowledge(&mut self, to: ServerId, number: u64, through: Index) {
        let outcome = AppendOutcome::Matched { through: self.before_damage(through) };
        let message = Message::AppendReply { term: self.hard_state.term, number, outcome };
        self.send_after(self.durability.write_id_of(through), to, message);
    }

    /// Reports that the log does not hold `previous`, and where the leader should look next.
    fn report_conflict(&mut self, to: ServerId, number: u64, previous: Position) {
        let hint = self.log.last_at_most(previous);
        let outcome = AppendOutcome::Conflict { previous: previous.index, hint, last: self.log.last().index };
        self.send_after(WriteId(0), to, Message::AppendReply { term: self.hard_state.term, number, outcome });
    }
}
