//! The health of a member, and the measurements that members exchange in order to determine it.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Index;

/// The health of one member of a group, as determined by that member.
///
/// Leadership, client routing, readiness, metrics and `raftctl` are all derived from this value. If several conditions
/// apply, the one that is listed last is reported.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MemberHealth {
    /// The member serves requests at normal speed.
    Healthy,
    /// The member serves requests, but its state machine is much slower than a peer's, has been busy for seconds, or
    /// has a large backlog.
    SlowStateMachine,
    /// The member serves requests, but its log writes are much slower than a peer's.
    SlowDisk,
    /// The state machine has not yet applied the entries that were committed before it was started or restored.
    CatchingUp,
    /// The member does not know of a leader.
    NoLeader,
    /// The state machine has stopped making progress.
    StateMachineStalled,
    /// The state machine is being restored from a snapshot.
    Restoring,
    /// The log has made no progress for `disk_stall_timeout_ms`.
    DiskStalled,
    /// The log cannot grow.
    DiskFull,
    /// The next entry to apply is corrupt, and has not been repaired yet.
    Corrupt,
    /// The member's software does not support the group's format or version.
    Outdated,
    /// The state has diverged, and is waiting to be replaced by a snapshot.
    Diverged,
    /// The server has been removed from the group.
    Removed,
    /// The log has not been recovered yet, or the group is not bootstrapped or has not added this server yet.
    #[default]
    Starting,
    /// The group or the server has stopped, or the server is closed.
    Stopped,
}

impl MemberHealth {
    /// Whether the member can serve requests. A slow member is ready, so that load cannot make every member unready.
    pub fn is_ready(self) -> bool {
        self == Self::Healthy || self.is_slow()
    }

    /// Whether the member is ready, but slow.
    pub fn is_slow(self) -> bool {
        matches!(self, Self::SlowStateMachine | Self::SlowDisk)
    }
}

impl fmt::Display for MemberHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "healthy",
            Self::SlowStateMachine => "slow-state-machine",
            Self::SlowDisk => "slow-disk",
            Self::CatchingUp => "catching-up",
            Self::NoLeader => "no-leader",
            Self::StateMachineStalled => "state-machine-stalled",
            Self::Restoring => "restoring",
            Self::DiskStalled => "disk-stalled",
            Self::DiskFull => "disk-full",
            Self::Corrupt => "corrupt",
            Self::Outdated => "outdated",
            Self::Diverged => "diverged",
            Self::Removed => "removed",
            Self::Starting => "starting",
            Self::Stopped => "stopped",
        })
    }
}

/// How suitable a member is as a leader, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum Fitness {
    /// Nothing speaks against the member.
    #[default]
    Fit,
    /// The member was found to be much slower than a peer, and has not shown normal speed since.
    Slow,
    /// The member cannot serve requests.
    Unready,
}

/// The measurements that a member attaches to its heartbeats and heartbeat replies. They influence which member leads,
/// but never a vote, a commit or a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct HealthReport {
    /// The last entry that the state machine has applied.
    pub applied: Index,
    /// The mean latency of the latest log writes, in milliseconds.
    pub disk_latency_ms: u32,
    /// The time that the state machine has recently spent on entries, in milliseconds. Older work counts less.
    pub apply_time_ms: u32,
    /// The member's own conclusion.
    pub fitness: Fitness,
}
