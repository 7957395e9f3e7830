//! Heartbeats of all groups to a peer, and their replies. Each kind goes in one frame, whatever the number of groups.
//!
//! A row is the message of one group's Raft instance. Rows gather during an iteration, and go out together at its end. Each row
//! concerns only its own group. The receiver passes it to that group, and sends back the replies of the groups that
//! reply.
//!
//! Quiescent groups have no rows. One [`ServerHeartbeat`] stands for all of them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::frame::{HEADER_BYTES, MAX_FRAME_BYTES};
use crate::types::{GroupId, Index, LogTime, Message, Position, Term, WallTime};

/// The group in the header of a frame that concerns many groups.
pub const OF_ALL_GROUPS: GroupId = GroupId(0);

/// The length of an encoded row in bytes, of a heartbeat and of a reply.
pub(super) const ROW_BYTES: usize = 40;

/// The most rows that fit in a frame, after their count.
pub(super) const MOST_ROWS: usize = (MAX_FRAME_BYTES - HEADER_BYTES - 8) / ROW_BYTES;

/// [`Message::Heartbeat`] of one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeartbeatRow {
    /// The group.
    pub group: GroupId,
    /// The leader's term.
    pub term: Term,
    /// The round that a reply confirms.
    pub round: u64,
    /// The commit index, but at most the last index that the receiver has.
    pub commit: Index,
    /// The group's time.
    pub log_time: LogTime,
}

/// [`Message::HeartbeatReply`] of one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeartbeatReplyRow {
    /// The group.
    pub group: GroupId,
    /// The follower's term.
    pub term: Term,
    /// The confirmed round.
    pub round: u64,
    /// How long the follower promises to elect no other leader, in nanoseconds. 0: no promise.
    pub promise: u64,
    /// The follower's wall clock.
    pub clock: WallTime,
}

/// Tells a peer that the sender is alive, and what has changed about its idle groups.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServerHeartbeat {
    /// How many groups the sender has.
    pub load: Load,
    /// Groups that are idle at the sender from now on, with their last entry; `None` for one that no longer is. This holds
    /// until a later heartbeat names the group again, or the connection ends.
    pub idle: Vec<(GroupId, Option<Position>)>,
}

impl ServerHeartbeat {
    /// The most groups in one heartbeat. So it fits the reserve that a full connection keeps for heartbeats.
    pub const MOST_GROUPS: usize = 1_024;
}

/// How many groups a server leads, and how many it could lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Load {
    /// The groups that it leads.
    pub leads: u32,
    /// The running groups in which it is a voter with a priority above 0, and has capacity for entries.
    pub votes: u32,
}

impl HeartbeatRow {
    /// The group, and the message of its Raft instance.
    pub fn message(self) -> (GroupId, Message) {
        let Self { group, term, round, commit, log_time } = self;
        (group, Message::Heartbeat { term, round, commit, log_time })
    }
}

impl HeartbeatReplyRow {
    /// The group, and the message of its Raft instance.
    pub fn message(self) -> (GroupId, Message) {
        let Self { group, term, round, promise, clock } = self;
        (group, Message::HeartbeatReply { term, round, promise: Duration::from_nanos(promise), clock })
    }
}
