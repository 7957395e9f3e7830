//! The messages between the servers of one group. Each kind has its own variant, and each field has one meaning.

use std::time::Duration;

use super::{Entry, HealthReport, Index, LogTime, Position, SnapshotMeta, Term, WallTime};

/// A Raft message between two servers in a group.
///
/// Every message carries the sender's term, with two exceptions: [`Message::PreVote`] carries the term in which the
/// sender would campaign, and [`Message::Removed`] is valid in any term.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// Asks whether the receiver would vote for the sender (dissertation §9.6). Does not change the receiver's state.
    PreVote {
        /// The term in which the sender would campaign: its current term plus one.
        campaign_term: Term,
        /// The sender's last entry.
        last: Position,
    },
    /// The response to [`Message::PreVote`].
    PreVoteReply {
        /// The voter's own term.
        term: Term,
        /// The term of the request.
        campaign_term: Term,
        /// Whether the voter would vote for the requester.
        granted: bool,
    },
    /// RequestVote (§5.2).
    Vote {
        /// The candidate's term.
        term: Term,
        /// The candidate's last entry (§5.4.1).
        last: Position,
        /// Whether the leader told the candidate to campaign as part of a leadership transfer
        /// ([`Message::TimeoutNow`]). If so, a voter does not reject the request merely because that leader is still
        /// alive.
        is_transfer: bool,
    },
    /// The response to [`Message::Vote`]. A granted vote is sent only after it is durable.
    VoteReply {
        /// The voter's term.
        term: Term,
        /// Whether the candidate gets the vote.
        granted: bool,
        /// The voter's wall clock.
        clock: WallTime,
    },
    /// AppendEntries (§5.3). A message without entries is a probe.
    Append {
        /// The leader's term.
        term: Term,
        /// The request number, which is unique within the leader's term and is echoed in the response.
        number: u64,
        /// The position of the entry before `entries`.
        previous: Position,
        /// The leader's commit index.
        commit: Index,
        /// Consecutive entries starting at `previous.index + 1`. They fit in one frame, unless the message contains a
        /// single large entry.
        entries: Vec<Entry>,
    },
    /// Tells a witness that its log may start after an entry, because enough full voters have that entry.
    LogStart {
        /// The leader's term.
        term: Term,
        /// The number of this request, as in [`Message::Append`].
        number: u64,
        /// The entry and the configuration in effect there. There is no associated snapshot file.
        start: Box<SnapshotMeta>,
    },
    /// The response to [`Message::Append`] or [`Message::LogStart`]. [`AppendOutcome::Matched`] is sent only after the
    /// entries are durable.
    AppendReply {
        /// The follower's term.
        term: Term,
        /// The request number, or the latest number if the response covers several requests. It is 0 if the request had
        /// an earlier term, in which case the leader uses only `term`.
        number: u64,
        /// Whether the logs match.
        outcome: AppendOutcome,
    },
    /// Asserts the sender's leadership (§5.2). The responses to a heartbeat round confirm that the sender is still the
    /// leader (dissertation §6.4).
    Heartbeat {
        /// The leader's term.
        term: Term,
        /// The round number, which increases within a term.
        round: u64,
        /// The leader's commit index, or the last entry that this follower is known to have if that is lower.
        commit: Index,
        /// The group's log time. If the receiver becomes the next leader, it continues from this time.
        log_time: LogTime,
        /// The leader's health.
        health: HealthReport,
    },
    /// The response to [`Message::Heartbeat`].
    HeartbeatReply {
        /// The follower's term.
        term: Term,
        /// The heartbeat's round. It is 0 if the heartbeat had an earlier term, in which case the response confirms
        /// nothing.
        round: u64,
        /// How long after receiving the heartbeat the follower promises not to help elect another leader (dissertation
        /// §6.4.1), or zero for no promise.
        promise: Duration,
        /// The follower's wall clock.
        clock: WallTime,
        /// The follower's health.
        health: HealthReport,
    },
    /// Tells the receiver to campaign immediately. This is the last step of a leadership transfer (dissertation §3.10).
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
    /// Returns the sender's term, or `None` if the message does not carry it.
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
    /// The follower's log matches the leader's and is durable through this index.
    Matched {
        /// The last index known to match.
        through: Index,
    },
    /// The follower has a different entry, or no entry, at the request's previous index.
    Conflict {
        /// The previous index of the request.
        previous: Index,
        /// The follower's last entry at or before `previous` whose term does not exceed the request's previous term.
        /// The logs differ after this entry, so the leader can skip a whole term at a time (end of §5.3).
        hint: Position,
        /// The follower's last index.
        last: Index,
    },
}
