//! Tracks which records are durable, and holds back the messages that depend on the others.
//!
//! A server must update stable storage before responding to RPCs (Figure 2; §5.2, §5.3): a vote, a term or an
//! acknowledgment is sent only after the records it depends on are durable. Every record has a sequence number, its
//! [`WriteId`], and records become durable in that order. Each message is tagged with the last write ID it depends on,
//! and is held until that write is durable.

use std::collections::VecDeque;

use smallvec::SmallVec;

use crate::types::{Index, Message, ServerId};

/// The sequence number of a disk record within one Raft instance. Increases by one with each record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct WriteId(pub u64);

/// The durability state of one group's records.
#[derive(Clone, Debug, Default)]
pub(super) struct Durability {
    /// The write ID of the most recent record.
    pub(super) issued: WriteId,
    /// All records up to and including this one are durable.
    pub(super) persisted: WriteId,
    /// The write ID of the current term and vote. All messages are held until it is durable.
    pub(super) hard_state: WriteId,
    /// Pending appends, each with its write ID and the last index that it makes durable. A truncation lowers these
    /// indexes, so that a write that completes late does not count for the truncated entries.
    pub(super) appends: VecDeque<(WriteId, Index)>,
    /// The last index whose most recently written copy is durable.
    pub(super) durable: Index,
    /// Messages waiting for a write to become durable, in send order.
    pub(super) held: VecDeque<(WriteId, ServerId, Message)>,
}

impl Durability {
    /// Creates the state at startup, when recovery has found the log on disk up to index `durable`.
    pub(super) fn new(durable: Index) -> Self {
        Self { durable, ..Self::default() }
    }

    /// The index up to which the most recently written copy of every entry is durable.
    pub(super) fn durable(&self) -> Index {
        self.durable
    }

    /// Allocates the write ID for the next record.
    pub(super) fn next_write_id(&mut self) -> WriteId {
        self.issued.0 += 1;
        self.issued
    }

    /// Allocates the write ID for a new term and vote.
    pub(super) fn record_hard_state(&mut self) -> WriteId {
        self.hard_state = self.next_write_id();
        self.hard_state
    }

    /// Allocates the write ID for an append that ends at `last`.
    pub(super) fn record_append(&mut self, last: Index) -> WriteId {
        let write_id = self.next_write_id();
        debug_assert!(self.appends.back().is_none_or(|&(_, before)| before < last));
        self.appends.push_back((write_id, last));
        write_id
    }

    /// Allocates the write ID for a truncation. Pending writes of the removed entries may still reach the disk, but
    /// they are ignored, even if entries with the same index and term are appended again.
    pub(super) fn record_truncation(&mut self, from: Index) -> WriteId {
        self.durable = self.durable.min(from - 1);
        for (_, last) in &mut self.appends {
            *last = (*last).min(from - 1);
        }
        self.next_write_id()
    }

    /// Allocates the write ID for a snapshot that ends at `last` and replaces the whole log. The entries up to `kept`
    /// are committed and included in the snapshot.
    pub(super) fn record_snapshot(&mut self, kept: Index, last: Index) -> WriteId {
        self.durable = self.durable.min(kept);
        self.appends.clear();
        self.record_append(last)
    }

    /// The write that must be durable before the log can be acknowledged up to `through`.
    pub(super) fn write_id_of(&self, through: Index) -> WriteId {
        if through <= self.durable {
            return WriteId(0);
        }
        let covering = self.appends.iter().find(|&&(_, last)| last >= through);
        covering.map_or(self.issued, |&(write_id, _)| write_id)
    }

    /// Holds a message until `write_id` and the current term are durable. Returns the message if both already are.
    pub(super) fn hold(&mut self, write_id: WriteId, to: ServerId, message: Message) -> Option<Message> {
        let write_id = write_id.max(self.hard_state);
        if write_id <= self.persisted {
            return Some(message);
        }

        // A full disk can delay a write for days, so replace superseded replies to keep the queue bounded.
        let is_replaced =
            |held: &&mut (WriteId, ServerId, Message)| (held.0, held.1) == (write_id, to) && covers(&message, &held.2);
        match self.held.iter_mut().rev().take_while(|held| held.0 >= write_id).find(is_replaced) {
            Some((.., earlier)) => *earlier = message,
            None => self.held.push_back((write_id, to, message)),
        }
        None
    }

    /// Marks every record up to `write_id` as durable, and returns the messages that can now be sent.
    ///
    /// Acknowledgments to the same leader in the same term are coalesced, because the last one supersedes the others.
    pub(super) fn persisted(&mut self, write_id: WriteId) -> SmallVec<[(ServerId, Message); 1]> {
        assert!(write_id <= self.issued, "the disk completed a record that does not exist: {write_id:?}");
        let mut released = SmallVec::<[(ServerId, Message); 1]>::new();
        if write_id <= self.persisted {
            return released;
        }

        self.persisted = write_id;
        while let Some(&(_, last)) = self.appends.front().filter(|&&(append, _)| append <= write_id) {
            self.durable = self.durable.max(last);
            self.appends.pop_front();
        }

        for _ in 0..self.held.len() {
            let Some((held, to, message)) = self.held.pop_front() else { break };
            if held > write_id {
                self.held.push_back((held, to, message));
            } else if let Some(last) =
                released.last_mut().filter(|(earlier, last)| *earlier == to && covers(&message, last))
            {
                last.1 = message;
            } else {
                released.push((to, message));
            }
        }
        released
    }

    /// Drops all held acknowledgments, because they refer to an earlier term or to truncated entries.
    pub(super) fn drop_acknowledgements(&mut self) {
        self.held.retain(|(_, _, message)| !matches!(message, Message::AppendReply { .. }));
    }
}

/// Whether `later` supersedes `earlier`, that is, carries all of its relevant information.
fn covers(later: &Message, earlier: &Message) -> bool {
    use crate::types::AppendOutcome::{Conflict, Matched};
    match (later, earlier) {
        _ if later == earlier => true,
        (
            Message::HeartbeatReply { term, round, .. },
            Message::HeartbeatReply { term: earlier_term, round: earlier_round, .. },
        ) => term == earlier_term && round >= earlier_round,
        (
            Message::AppendReply { term, number, outcome: Conflict { .. } },
            Message::AppendReply { term: earlier_term, number: earlier_number, outcome: Conflict { .. } },
        ) => term == earlier_term && number >= earlier_number,
        (
            Message::AppendReply { term, number, outcome: Matched { through } },
            Message::AppendReply {
                term: earlier_term,
                number: earlier_number,
                outcome: Matched { through: earlier_through },
            },
        ) => term == earlier_term && number >= earlier_number && through >= earlier_through,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::AppendOutcome::{Conflict, Matched};
    use crate::types::{Position, WallTime};
    use std::time::Duration;

    fn acknowledgement(number: u64, through: Index) -> Message {
        Message::AppendReply { term: 1, number, outcome: Matched { through } }
    }

    #[test]
    fn a_truncated_entry_is_no_longer_durable() {
        let mut disk = Durability::new(10);
        disk.record_truncation(8);
        assert_eq!(disk.durable(), 7);
    }

    #[test]
    fn an_entry_is_durable_once_its_latest_copy_is() {
        let mut disk = Durability::new(5);
        let first = disk.record_append(10);
        disk.record_truncation(8);
        let again = disk.record_append(10);
        disk.persisted(first);
        assert_eq!(disk.durable(), 7, "the first copies of entries 8 to 10 were truncated");
        disk.persisted(again);
        assert_eq!(disk.durable(), 10);
    }

    #[test]
    fn one_acknowledgment_covers_several_requests() {
        let mut disk = Durability::new(0);
        let first = disk.record_append(3);
        assert_eq!(disk.hold(disk.write_id_of(3), ServerId(1), acknowledgement(1, 3)), None);
        let second = disk.record_append(6);
        assert_eq!(disk.hold(disk.write_id_of(6), ServerId(1), acknowledgement(2, 6)), None);
        assert_eq!(disk.write_id_of(2), first);
        assert_eq!(disk.persisted(second)[..], [(ServerId(1), acknowledgement(2, 6))]);
    }

    #[test]
    fn an_acknowledgement_replaces_only_those_it_covers() {
        let in_term = |term, number, through| Message::AppendReply { term, number, outcome: Matched { through } };
        assert!(covers(&in_term(1, 2, 6), &in_term(1, 1, 3)));
        assert!(covers(&in_term(1, 2, 6), &in_term(1, 2, 6)));
        for (later, earlier) in [((2, 2, 6), (1, 1, 3)), ((1, 1, 6), (1, 2, 3)), ((1, 2, 3), (1, 1, 6))] {
            let message = |(term, number, through)| in_term(term, number, through);
            assert!(!covers(&message(later), &message(earlier)), "{later:?} for {earlier:?}");
        }

        let mut disk = Durability::new(0);
        let write_id = disk.record_append(6);
        let refusal = Message::VoteReply { term: 1, granted: false, clock: WallTime::UNKNOWN };
        let messages = [
            (ServerId(1), acknowledgement(1, 3)),
            (ServerId(2), acknowledgement(2, 6)),
            (ServerId(2), refusal.clone()),
        ];
        for (to, message) in messages.clone() {
            assert_eq!(disk.hold(write_id, to, message), None);
        }
        assert_eq!(disk.hold(write_id, ServerId(2), refusal), None);
        assert_eq!(
            disk.persisted(write_id)[..],
            messages,
            "distinct recipients and messages are all kept, without duplicates"
        );
    }

    #[test]
    fn replies_do_not_accumulate_while_the_disk_is_full() {
        let mut disk = Durability::new(0);
        let write_id = disk.record_hard_state();
        let hint = Position { term: 0, index: 1 };
        for number in 0..1_000 {
            let outcome = Conflict { previous: 9, hint, last: 1 };
            let (promise, clock) = (Duration::ZERO, WallTime::UNKNOWN);
            disk.hold(
                write_id,
                ServerId(1),
                Message::HeartbeatReply { term: 1, round: number, promise, clock, health: Default::default() },
            );
            disk.hold(write_id, ServerId(1), Message::AppendReply { term: 1, number, outcome });
            disk.hold(write_id, ServerId(1), acknowledgement(number, 3));
        }
        assert_eq!(disk.persisted(write_id).len(), 3, "only the last reply of each kind is kept");
    }

    #[test]
    fn no_message_is_sent_before_its_term_is_durable() {
        let mut disk = Durability::new(9);
        let write_id = disk.record_hard_state();
        let reply = Message::VoteReply { term: 4, granted: false, clock: WallTime::UNKNOWN };
        assert_eq!(disk.hold(WriteId(0), ServerId(2), reply.clone()), None);
        assert_eq!(disk.persisted(write_id)[..], [(ServerId(2), reply)]);
    }
}
