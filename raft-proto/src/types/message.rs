//! The messages between the servers of one group. Each kind has its own variant, and each field has one meaning.

use std::time::Duration;

use super::{Entry, Index, LogTime, Position, SnapshotMeta, Term, WallTime};

/// A message from one server of a group to another. Every message has its sender's term, except two:
/// [`Message::PreVote`] has the term that its sender would campaign in, and [`Message::Removed`] holds in every term.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// Asks whether the receiver would vote for the sender (dissertation §9.6). Changes nothing at the receiver.
    PreVote {
        /// The term that the sender would campaign in: the one after its own.
        campaign_term: Term,
        /// The sender's last entry.
        last: Position,
    },
    /// The answer to a [`Message::PreVote`].
    PreVoteReply {
        /// The voter's own term.
        term: Term,
        /// The term of the request.
        campaign_term: Term,
        /// Whether it would vote for the sender.
        granted: bool,
    },
    /// RequestVote (§5.2).
    Vote {
        /// The candidate's term.
        term: Term,
        /// The candidate's last entry (§5.4.1).
        last: Position,
        /// Whether this is a leadership transfer: the leader told the candidate to campaign ([`Message::TimeoutNow`]).
        /// The voter then does not refuse because that leader is alive.
        is_transfer: bool,
    },
    /// The answer to a [`Message::Vote`]. A granted vote is sent only after it is durable.
    VoteReply {
        /// The voter's term.
        term: Term,
        /// Whether the candidate gets the vote.
        granted: bool,
        /// The voter's wall clock.
        clock: WallTime,
    },
    /// AppendEntries with entries, or a probe without (§5.3).
    Append {
        /// The leader's term.
        term: Term,
        /// The number of this request. The answer repeats it. The leader uses each number once in its term.
        number: u64,
        /// The position of the entry before `entries`.
        previous: Position,
        /// The leader's commit index.
        commit: Index,
        /// The entries from `previous.index + 1` on, without a gap. They fit one frame, or there is one long entry.
        entries: Vec<Entry>,
    },
    /// Tells a witness that its log may begin behind an entry, because enough full voters have that entry.
    LogStart {
        /// The leader's term.
        term: Term,
        /// The number of this request, as in [`Message::Append`].
        number: u64,
        /// The entry, and the configuration in force there. It names no file.
        start: Box<SnapshotMeta>,
    },
    /// The answer to a [`Message::Append`] or a [`Message::LogStart`]. [`AppendOutcome::Matched`] is sent only after these entries are durable.
    AppendReply {
        /// The follower's term.
        term: Term,
        /// The number of the request; the latest one if the answer is for several. 0 if the request had an earlier
        /// term. The leader then looks only at `term`.
        number: u64,
        /// Whether the logs match.
        outcome: AppendOutcome,
    },
    /// Tells the receiver that the sender is the leader (§5.2). The answers to one round of heartbeats confirm that it
    /// still leads (dissertation §6.4).
    Heartbeat {
        /// The leader's term.
        term: Term,
        /// The number of the round. It grows within the term.
        round: u64,
        /// The leader's commit index, or the last entry that this follower is known to have if that is lower.
        commit: Index,
        /// The group's time. If the receiver becomes the next leader, it continues from there.
        log_time: LogTime,
    },
    /// The answer to a [`Message::Heartbeat`].
    HeartbeatReply {
        /// The follower's term.
        term: Term,
        /// The round of the heartbeat. 0 if the heartbeat had an earlier term: the answer then confirms nothing.
        round: u64,
        /// For how long the follower helps no other server to become leader, from the receipt of the heartbeat on
        /// (dissertation §6.4.1). Zero if it promises nothing.
        promise: Duration,
        /// The follower's wall clock.
        clock: WallTime,
    },
    /// Tells the receiver to campaign at once. This is the last step of a leadership transfer (dissertation §3.10).
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
    /// Tells a candidate that a committed configuration removed it from the group.
    Removed {
        /// The index of the entry that holds this configuration.
        index: Index,
    },
}

impl Message {
    /// The sender's term; `None` if the message does not have it.
    pub fn term(&self) -> Option<Term> {
        match *self {
            Self::PreVote { .. } | Self::Removed { .. } => None,
            Self::PreVoteReply { term, .. }
            | Self::Vote { term, .. }
            | Self::VoteReply { term, .. }
            | Self::Append { term, .. }
            | Self::LogStart { term, .. }
            | Self::AppendReply { term, .. }
            | Self::Heartbeat { term, .. }
            | Self::HeartbeatReply { term, .. }
            | Self::TimeoutNow { term } => Some(term),
        }
    }
}

/// Whether a follower's log matches a leader's request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendOutcome {
    /// The follower's log is equal to the leader's through this index, and durable.
    Matched {
        /// The last index known to be equal.
        through: Index,
    },
    /// The follower has another entry at the request's previous index, or none.
    Conflict {
        /// The previous index of the request.
        previous: Index,
        /// The follower's last entry at or before `previous` whose term is not above the request's previous term. The
        /// logs differ behind it, so the leader can skip a whole term at a time (§5.3, end).
        hint: Position,
        /// The follower's last index.
        last: Index,
    },
}
