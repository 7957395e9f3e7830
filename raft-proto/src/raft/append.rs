//! The follower side of AppendEntries (§5.3): the consistency check, truncation (only on conflict) and acknowledgments.
//!
//! A follower that is out of disk capacity ([`Raft::note_capacity`]) does not accept new entries and does not reply to
//! the request. The leader therefore retries after an election timeout, one request at a time, until the follower has
//! capacity again.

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
        self.replica.accept_entries(from, number, previous, commit, entries);
    }
}

impl Replica {
    /// Rejects a request from the leader of an earlier term.
    ///
    /// That leader only needs to see the current term to step down, so the conflict in the reply is a placeholder. The
    /// reply does not echo the request number, because the recipient may since have become leader of the current term
    /// and restarted its numbering.
    pub(super) fn refuse_old_term(&mut self, to: ServerId) {
        let outcome = AppendOutcome::Conflict { previous: 0, hint: Position::default(), last: 0 };
        self.send_after(WriteId(0), to, Message::AppendReply { term: self.hard_state.term, number: 0, outcome });
    }

    /// Appends the entries after `previous` if the log contains `previous`, and reports a conflict otherwise.
    fn accept_entries(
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

        // Entries covered by a snapshot are committed, so they match the leader's (§5.4.3) and can be skipped.
        let known = previous.index.max(base);
        let end = known.max(previous.index + entries.len() as u64);
        if previous.index < base {
            entries.retain(|entry| entry.index > base);
        }
        self.append_missing(entries);

        // If the disk is out of capacity, nothing was appended and the log may end before `end`.
        let matched = end.min(self.log.last().index);
        self.learn_commit(commit.min(matched));
        if matched > known || matched == end {
            self.acknowledge(from, number, matched);
        }
    }

    /// Appends the entries that are not yet in the log, if the disk has capacity.
    ///
    /// The log is truncated only if an entry *conflicts* (same index, different term), so a delayed request that ends
    /// before the end of the log does not remove anything (§5.3; Figure 2, AppendEntries receiver 3).
    fn append_missing(&mut self, mut entries: Vec<Entry>) {
        let held = entries.iter().take_while(|entry| self.log.holds(entry.position())).count();
        entries.drain(..held);
        if let Some(first) = entries.first() {
            if first.index <= self.log.last().index {
                self.truncate(first);
            }
            if self.has_capacity {
                self.append(entries);
            }
        }
    }

    /// Acknowledges that the log matches the leader's up to `through`. The reply is held until that index is durable.
    pub(super) fn acknowledge(&mut self, to: ServerId, number: u64, through: Index) {
        let outcome = AppendOutcome::Matched { through: self.before_damage(through) };
        let message = Message::AppendReply { term: self.hard_state.term, number, outcome };
        self.send_after(self.durability.write_id_of(through), to, message);
    }

    /// Reports that the log does not contain `previous`, with a hint for the leader's next probe.
    fn report_conflict(&mut self, to: ServerId, number: u64, previous: Position) {
        let hint = self.log.last_at_most(previous);
        let outcome = AppendOutcome::Conflict { previous: previous.index, hint, last: self.log.last().index };
        self.send_after(WriteId(0), to, Message::AppendReply { term: self.hard_state.term, number, outcome });
    }
}
