//! Messages that no correct server sends, as a member with bad memory sends them.
//!
//! Almost every one of them contradicts what the receiver knows. The rest are possible, but have the greatest value of a field
//! that only grows. A member that lies well can break Raft, and is not simulated.

use std::time::Duration;

use bytes::Bytes;
use raft_proto::endpoint::Observed;
use raft_proto::types::{
    AppendOutcome, Entry, EntryKind, LogTime, MAX_INDEX, MAX_TERM, Message, NewEntry, Position, ServerId,
    TERMS_PER_AGE, Term, WallTime,
};

use crate::random::Rng;

/// A message that server `from` sends to a server in the state `to`, whose last committed entry has the term
/// `committed`.
/// `has_majority`: the other members are a majority.
pub(crate) fn forge(from: ServerId, to: &Observed, committed: Term, has_majority: bool, rng: &mut Rng) -> Message {
    let (term, last) = (to.term, to.last);
    let wild_index = rng.u64(..) | MAX_INDEX;
    // Beyond what any group reaches, or beyond what a voter follows. A new server follows any term.
    let wild_term =
        if term > 0 && rng.bool() { rng.u64(term + 4 * TERMS_PER_AGE..MAX_TERM) } else { rng.u64(MAX_TERM..) };
    let append = |term, previous, commit, entries| Message::Append { term, number: 1, previous, commit, entries };
    let promise = Duration::from_nanos(rng.u64(..));
    let next = Position { term: term + 1, index: last.index + 1 };
    let second_leader = to.leader.is_some_and(|leader| leader != from);
    match rng.u8(..20) {
        0 => append(wild_term, Position::default(), 0, Vec::new()),
        1 => Message::Heartbeat { term: wild_term, round: 1, commit: 0, log_time: LogTime(0) },
        2 => Message::Vote { term: wild_term, last, is_transfer: rng.bool() },
        3 => Message::VoteReply { term: wild_term, granted: rng.bool(), clock: WallTime(u64::MAX) },
        4 => Message::PreVoteReply { term: wild_term, campaign_term: term + 1, granted: rng.bool() },
        5 => Message::HeartbeatReply { term: wild_term, round: 1, promise, clock: WallTime(u64::MAX) },
        6 => {
            let outcome = AppendOutcome::Matched { through: wild_index };
            Message::AppendReply { term: wild_term, number: 1, outcome }
        }
        7 => Message::TimeoutNow { term: rng.u64(MAX_TERM..) },
        8 => Message::PreVote { campaign_term: rng.u64(MAX_TERM..), last },
        9 => Message::Vote { term: term + 1, last: next, is_transfer: true },
        // One server can say this without a contradiction, and must not be believed alone.
        10 => Message::Removed { index: if rng.bool() && has_majority { next.index } else { wild_index } },
        11 if second_leader => append(term, last, last.index, Vec::new()),
        12 if second_leader => Message::Heartbeat { term, round: 1, commit: last.index, log_time: LogTime(0) },
        13 => Message::Heartbeat { term: term + 1, round: 1, commit: rng.u64(1..=last.index), log_time: LogTime(0) },
        14 => append(term + 1, last, wild_index, Vec::new()),
        15 => append(term + 1, Position { term: committed + 1, index: to.commit }, 0, Vec::new()),
        16 => {
            let gap = Entry::numbered(next, LogTime::LAST, MAX_INDEX / 2, NewEntry::command(None, b"forged"));
            append(term + 1, last, 0, vec![gap])
        }
        17 => {
            let unreadable = Entry::new(next, LogTime::LAST, EntryKind::Configuration, vec![1, 2, 3].into());
            append(term + 1, last, 0, vec![unreadable])
        }
        18 => Message::HeartbeatReply { term, round: rng.u64(1 << 61..), promise, clock: WallTime(u64::MAX) },
        _ => {
            let hint = Position { term: rng.u64(..), index: rng.u64(..) };
            let outcome = match rng.u8(..3) {
                0 => AppendOutcome::Conflict { previous: 0, hint, last: wild_index },
                1 => AppendOutcome::Conflict { previous: last.index + 1, hint, last: 1 },
                _ => AppendOutcome::Matched { through: last.index + 1 },
            };
            Message::AppendReply { term, number: 1, outcome }
        }
    }
}

/// A message to a server in the state `to`, with the greatest value that a field may have. A correct server could send all of
/// them but the last: the receiver refuses an entry with such a log time.
pub(crate) fn greatest(to: &Observed, rng: &mut Rng) -> Message {
    let term = to.term + 1;
    let last = Position { index: MAX_INDEX - 1, ..to.last };
    let next = Position { term, index: to.last.index + 1 };
    match rng.u8(..7) {
        0 | 1 => Message::Heartbeat { term, round: MAX_INDEX - 1, commit: 0, log_time: LogTime::LAST },
        // With a later term, the member would get a vote for a log that it lacks.
        2 => Message::Vote { term, last: Position { term: to.last.term.saturating_sub(1), ..last }, is_transfer: true },
        3 => Message::PreVote { campaign_term: term, last },
        4 => Message::VoteReply { term: MAX_TERM - 1, granted: true, clock: WallTime(u64::MAX) },
        5 => Message::HeartbeatReply { term: to.term, round: 0, promise: Duration::MAX, clock: WallTime(u64::MAX) },
        _ => {
            let entries = vec![Entry::new(next, LogTime::LAST, EntryKind::NoOp, Bytes::new())];
            Message::Append { term, number: u64::MAX, previous: to.last, commit: 0, entries }
        }
    }
}
