//! Batched heartbeats and heartbeat replies. The heartbeats of all groups to one peer share a frame, and so do the
//! replies.
//!
//! Each row is a message from one group's Raft instance and affects only that group. Rows accumulate during an event
//! loop iteration and are sent together at the end. The receiver passes each row to its group and sends back any
//! replies.
//!
//! Quiescent groups do not send rows. A single [`ServerHeartbeat`] covers all of them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::frame::{HEADER_BYTES, MAX_FRAME_BYTES};
use crate::types::{GroupId, HealthReport, Index, LogTime, Message, Position, Term, WallTime};

/// The group ID in the header of a frame that covers multiple groups.
pub const ALL_GROUPS: GroupId = GroupId(0);

/// The encoded size of a heartbeat row or reply row, in bytes.
pub(super) const ROW_BYTES: usize = 60;

/// Maximum number of rows that fit in a frame after the row count.
pub(super) const MAX_ROWS: usize = (MAX_FRAME_BYTES - HEADER_BYTES - 8) / ROW_BYTES;

/// [`Message::Heartbeat`] of one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeartbeatRow {
    /// The group.
    pub group: GroupId,
    /// The leader's term.
    pub term: Term,
    /// The round that a reply confirms.
    pub round: u64,
    /// The commit index, capped at the last index that the receiver has.
    pub commit: Index,
    /// The group's log time.
    pub log_time: LogTime,
    /// The leader's health.
    pub health: HealthReport,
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
    /// How long the follower promises not to elect another leader, in nanoseconds, or 0 for no promise.
    pub promise: u64,
    /// The follower's wall clock.
    pub clock: WallTime,
    /// The follower's health.
    pub health: HealthReport,
}

/// Notifies a peer that the sender is alive, and reports changes to its set of idle groups.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServerHeartbeat {
    /// The sender's group counts.
    pub load: Load,
    /// Groups that have become idle on the sender, with the position of their last entry, or with `None` if they are no
    /// longer idle. Each item remains in effect until a later heartbeat lists the group again or the connection closes.
    pub idle: Vec<(GroupId, Option<Position>)>,
}

impl ServerHeartbeat {
    /// Maximum number of groups per heartbeat, chosen so that the message fits in the reserve that a full connection
    /// keeps for heartbeats.
    pub const MAX_GROUPS: usize = 1_024;
}

/// How many groups a server leads, and how many it could lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Load {
    /// The number of groups that the server leads.
    pub leads: u32,
    /// The number of running groups in which the server is a voter with a priority above `Priority::LAST` and has
    /// capacity for entries. It is 0 while the server is slow.
    pub votes: u32,
}

impl HeartbeatRow {
    /// Converts the row into a group ID and a Raft message.
    pub fn message(self) -> (GroupId, Message) {
        let Self { group, term, round, commit, log_time, health } = self;
        (group, Message::Heartbeat { term, round, commit, log_time, health })
    }
}

impl HeartbeatReplyRow {
    /// Converts the row into a group ID and a Raft message.
    pub fn message(self) -> (GroupId, Message) {
        let Self { group, term, round, promise, clock, health } = self;
        (group, Message::HeartbeatReply { term, round, promise: Duration::from_nanos(promise), clock, health })
    }
}
