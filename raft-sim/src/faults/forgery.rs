//! Forges messages that a correct server never sends, but that a member with faulty memory might.
//!
//! Almost all of them contradict what the receiver knows. The rest are plausible, but set a monotonically increasing
//! field to its maximum value. A member that lies convincingly can break Raft, so it is not simulated.

use std::time::Duration;

use bytes::Bytes;
use raft_proto::endpoint::Observed;
use raft_proto::types::{
    AppendOutcome, Entry, EntryKind, LogTime, MAX_INDEX, MAX_TERM, Message, NewEntry, Position, ServerId,
    TERMS_PER_AGE, Term, WallTime,
};

use crate::random::Rng;

/// Forges a message from server `from` to a server in state `to`, whose last committed entry has the term `committed`.
/// `has_majority` specifies whether the other members form a majority.
pub(crate) fn forge(from: ServerId, to: &Observed, committed: Term, has_majority: bool, rng: &mut Rng) -> Message {
    let (term, last) = (to.term, to.last);
    let wild_index = rng.u64(..) | MAX_INDEX;
    // A term higher than any group can reach, or higher than a voter will adopt. A new server adopts any term.
    let wild_term =
        if term > 0 && rng.bool() { rng.u64(term + 4 * TERMS_PER_AGE..MAX_TERM) } else { rng.u64(MAX_TERM..) };
    let append = |term, previous, commit, entries| Message::Append { term, number: 1, previous, commit, entries };
    let promise = Duration::from_nanos(rng.u64(..));
    let next = Position { term: term + 1, index: last.index + 1 };
    let second_leader = to.leader.is_some_and(|leader| leader != from);

    match rng.u8(..20) {
        0 => append(wild_term, Position::default(), 0, Vec::new()),
        1 => Message::Heartbeat {
            term: wild_term,
            round: 1,
            commit: 0,
            log_time: LogTime(0),
            health: Default::default(),
        },
        2 => Message::Vote { term: wild_term, last, is_transfer: rng.bool() },
        3 => Message::VoteReply { term: wild_term, granted: rng.bool(), clock: WallTime(u64::MAX) },
        4 => Message::PreVoteReply { term: wild_term, campaign_term: term + 1, granted: rng.bool() },
        5 => Message::HeartbeatReply {
            term: wild_term,
            round: 1,
            promise,
            clock: WallTime(u64::MAX),
            health: Default::default(),
        },
        6 => {
            let outcome = AppendOutcome::Matched { through: wild_index };
            Message::AppendReply { term: wild_term, number: 1, outcome }
        }
        7 => Message::TimeoutNow { term: rng.u64(MAX_TERM..) },
        8 => Message::PreVote { campaign_term: rng.u64(MAX_TERM..), last },
        9 => Message::Vote { term: term + 1, last: next, is_transfer: true },
        // This claim need not contradict anything, so the receiver must not believe it from a single server.
        10 => Message::Removed { index: if rng.bool() && has_majority { next.index } else { wild_index } },
        11 if second_leader => append(term, last, last.index, Vec::new()),
        12 if second_leader => {
            Message::Heartbeat { term, round: 1, commit: last.index, log_time: LogTime(0), health: Default::default() }
        }
        13 => Message::Heartbeat {
            term: term + 1,
            round: 1,
            commit: rng.u64(1..=last.index),
            log_time: LogTime(0),
            health: Default::default(),
        },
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
        18 => Message::HeartbeatReply {
            term,
            round: rng.u64(1 << 61..),
            promise,
            clock: WallTime(u64::MAX),
            health: Default::default(),
        },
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

/// Creates a message for a server in state `to`, with a field set to its maximum allowed value. A correct server could
/// send any of these except the last, whose log time the receiver rejects.
pub(crate) fn greatest(to: &Observed, rng: &mut Rng) -> Message {
    let term = to.term + 1;
    let last = Position { index: MAX_INDEX - 1, ..to.last };
    let next = Position { term, index: to.last.index + 1 };

    match rng.u8(..7) {
        0 | 1 => Message::Heartbeat {
            term,
            round: MAX_INDEX - 1,
            commit: 0,
            log_time: LogTime::LAST,
            health: Default::default(),
        },
        // With a later term, the member would win a vote based on a log that it does not have.
        2 => Message::Vote { term, last: Position { term: to.last.term.saturating_sub(1), ..last }, is_transfer: true },
        3 => Message::PreVote { campaign_term: term, last },
        4 => Message::VoteReply { term: MAX_TERM - 1, granted: true, clock: WallTime(u64::MAX) },
        5 => Message::HeartbeatReply {
            term: to.term,
            round: 0,
            promise: Duration::MAX,
            clock: WallTime(u64::MAX),
            health: Default::default(),
        },
        _ => {
            let entries = vec![Entry::new(next, LogTime::LAST, EntryKind::NoOp, Bytes::new())];
            Message::Append { term, number: u64::MAX, previous: to.last, commit: 0, entries }
        }
    }
}
