//! What is on this server's disk, and which messages wait for it.
//!
//! The rule (§5.2, §5.3; "respond to RPCs only after updating stable storage", Figure 2): a vote, a term or an
//! acknowledgement leaves only after the records that it needs are durable. Every record for the disk has a number, its
//! [`WriteId`]. Records become durable in that order. Each message names the last write id that it needs, and is held until
//! then.

use std::collections::VecDeque;

use crate::types::{Index, Message, ServerId};

/// The number of a record of one Raft instance. Grows by one with each record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct WriteId(pub u64);

/// What is durable of one group's records.
#[derive(Clone, Debug, Default)]
pub(super) struct Durability {
    /// The write id of the last record.
    pub(super) issued: WriteId,
    /// The last write id whose record, and every one before it, is durable.
    pub(super) persisted: WriteId,
    /// The write id of the current term and vote. No message leaves before it is durable.
    pub(super) hard_state: WriteId,
    /// Appends that are not durable yet: the write id, and the last index that becomes durable with it. A truncation lowers
    /// these indexes, so that the late completion of a removed copy counts for nothing.
    pub(super) appends: VecDeque<(WriteId, Index)>,
    /// The last index that is durable in its latest copy.
    pub(super) durable: Index,
    /// Messages that wait for a write id, in the order in which they were sent.
    pub(super) held: VecDeque<(WriteId, ServerId, Message)>,
}

impl Durability {
    /// At a start: recovery found the log through `durable` on the disk.
    pub(super) fn new(durable: Index) -> Self {
        Self { durable, ..Self::default() }
    }

    /// The last index that is durable, like every index before it, in its latest copy.
    pub(super) fn durable(&self) -> Index {
        self.durable
    }

    /// The write id of the next record.
    pub(super) fn next_write_id(&mut self) -> WriteId {
        self.issued.0 += 1;
        self.issued
    }

    /// The write id of a new term and vote.
    pub(super) fn record_hard_state(&mut self) -> WriteId {
        self.hard_state = self.next_write_id();
        self.hard_state
    }

    /// The write id of an append that ends at `last`.
    pub(super) fn record_append(&mut self, last: Index) -> WriteId {
        let write_id = self.next_write_id();
        debug_assert!(self.appends.back().is_none_or(|&(_, before)| before < last));
        self.appends.push_back((write_id, last));
        write_id
    }

    /// The write id of a truncation. Copies of the removed entries may still reach the disk later. They do not count, even
    /// if entries with the same index and term are appended again.
    pub(super) fn record_truncation(&mut self, from: Index) -> WriteId {
        self.durable = self.durable.min(from - 1);
        for (_, last) in &mut self.appends {
            *last = (*last).min(from - 1);
        }
        self.next_write_id()
    }

    /// The write id of a snapshot that replaces the whole log and ends at `last`. The log through `kept` was committed and
    /// is part of the snapshot.
    pub(super) fn record_snapshot(&mut self, kept: Index, last: Index) -> WriteId {
        self.durable = self.durable.min(kept);
        self.appends.clear();
        self.record_append(last)
    }

    /// The write id that an acknowledgement of the log through `through` needs.
    pub(super) fn write_id_of(&self, through: Index) -> WriteId {
        if through <= self.durable {
            return WriteId(0);
        }
        let covering = self.appends.iter().find(|&&(_, last)| last >= through);
        covering.map_or(self.issued, |&(write_id, _)| write_id)
    }

    /// Holds a message until `write_id` and the current term are durable. Returns the message if they are.
    pub(super) fn hold(&mut self, write_id: WriteId, to: ServerId, message: Message) -> Option<Message> {
        let write_id = write_id.max(self.hard_state);
        if write_id <= self.persisted {
            return Some(message);
        }
        // A full disk can delay the write id for days. The answers that wait must not become more and more.
        let is_replaced =
            |held: &&mut (WriteId, ServerId, Message)| (held.0, held.1) == (write_id, to) && covers(&message, &held.2);
        match self.held.iter_mut().rev().take_while(|held| held.0 >= write_id).find(is_replaced) {
            Some((.., earlier)) => *earlier = message,
            None => self.held.push_back((write_id, to, message)),
        }
        None
    }

    /// Every record through `write_id` is durable. Returns the messages that may leave now.
    ///
    /// Of several acknowledgements to one leader in one term only the last leaves: it covers the others.
    pub(super) fn persisted(&mut self, write_id: WriteId) -> Vec<(ServerId, Message)> {
        assert!(write_id <= self.issued, "the disk completed a record that does not exist: {write_id:?}");
        if write_id <= self.persisted {
            return Vec::new();
        }
        self.persisted = write_id;
        while let Some(&(_, last)) = self.appends.front().filter(|&&(append, _)| append <= write_id) {
            self.durable = self.durable.max(last);
            self.appends.pop_front();
        }
        let mut released: Vec<(ServerId, Message)> = Vec::new();
        let mut waiting = VecDeque::new();
        for (held, to, message) in self.held.drain(..) {
            if held > write_id {
                waiting.push_back((held, to, message));
            } else if let Some(last) =
                released.last_mut().filter(|(earlier, last)| *earlier == to && covers(&message, last))
            {
                last.1 = message;
            } else {
                released.push((to, message));
            }
        }
        self.held = waiting;
        released
    }

    /// Drops the acknowledgements that wait. They belong to an earlier term, or to entries that were truncated.
    pub(super) fn drop_acknowledgements(&mut self) {
        self.held.retain(|(_, _, message)| !matches!(message, Message::AppendReply { .. }));
    }
}

/// Whether the receiver learns from `later` everything that matters in `earlier`.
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
    fn one_acknowledgement_serves_several_requests() {
        let mut disk = Durability::new(0);
        let first = disk.record_append(3);
        assert_eq!(disk.hold(disk.write_id_of(3), ServerId(1), acknowledgement(1, 3)), None);
        let second = disk.record_append(6);
        assert_eq!(disk.hold(disk.write_id_of(6), ServerId(1), acknowledgement(2, 6)), None);
        assert_eq!(disk.write_id_of(2), first);
        assert_eq!(disk.persisted(second), vec![(ServerId(1), acknowledgement(2, 6))]);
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
        assert_eq!(disk.persisted(write_id), messages, "another receiver, or another message; and each only once");
    }

    #[test]
    fn answers_that_wait_for_a_full_disk_do_not_pile_up() {
        let mut disk = Durability::new(0);
        let write_id = disk.record_hard_state();
        let hint = Position { term: 0, index: 1 };
        for number in 0..1_000 {
            let outcome = Conflict { previous: 9, hint, last: 1 };
            let (promise, clock) = (Duration::ZERO, WallTime::UNKNOWN);
            disk.hold(write_id, ServerId(1), Message::HeartbeatReply { term: 1, round: number, promise, clock });
            disk.hold(write_id, ServerId(1), Message::AppendReply { term: 1, number, outcome });
            disk.hold(write_id, ServerId(1), acknowledgement(number, 3));
        }
        assert_eq!(disk.persisted(write_id).len(), 3, "the last answer of each kind");
    }

    #[test]
    fn no_message_leaves_before_its_term_is_durable() {
        let mut disk = Durability::new(9);
        let write_id = disk.record_hard_state();
        let reply = Message::VoteReply { term: 4, granted: false, clock: WallTime::UNKNOWN };
        assert_eq!(disk.hold(WriteId(0), ServerId(2), reply.clone()), None);
        assert_eq!(disk.persisted(write_id), vec![(ServerId(2), reply)]);
    }
}
