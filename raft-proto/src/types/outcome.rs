//! How the requests of hosts, clients and operators end. These types are also on the wire (docs/reference/client-protocol.md).

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ConsistencyCheck, Index, Revision, ServerId, Version};

/// Names one request. For a request of the host, the I/O layer chooses a number below 2⁶², and gets it back exactly once,
/// with the outcome. The endpoint gives it no meaning. The other numbers are those of the endpoint's own requests, whose
/// outcomes never leave it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

impl RequestId {
    /// Names the request with this number that a client or an operator has made over the network.
    pub(crate) fn of_client(number: u64) -> Self {
        Self(2 << 62 | number)
    }

    /// Whether a client or an operator made the request. Then the endpoint answers it.
    pub fn is_of_client(self) -> bool {
        self.0 >> 62 == 2
    }

    /// Names the request with this number that opens, renews or closes the session of a session object.
    pub(crate) fn of_session_object(number: u64) -> Self {
        Self(1 << 62 | number)
    }

    /// Whether a session object made the request by itself, so that no caller waits for it.
    pub(crate) fn has_no_caller(self) -> bool {
        self.0 >> 62 == 1
    }
}

/// How a request ended, if it was not a proposal that was applied or a read that may be answered.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// Certainly not applied: retrying is safe.
    NotApplied(NotApplied),
    /// May or may not be applied.
    Unknown(Unknown),
    /// The snapshot is durable. It covers the log through `index`, and the commands through `revision`.
    SnapshotTaken { index: Index, revision: Revision },
    /// The membership change is done: the entry at `index` is committed.
    MembersChanged { index: Index },
    /// The membership change was cancelled, by the entry at `index`.
    ChangeCancelled { index: Index },
    /// `to` leads now.
    LeadershipTransferred { to: ServerId },
    /// The leadership transfer to `to` was cancelled. If `to` was already told to campaign, it may still win.
    TransferCancelled { to: ServerId },
    /// The replicas were compared. If they differ, the log says so.
    ConsistencyChecked(Arc<ConsistencyCheck>),
    /// The group is stopped on this server, and can be started again unless it is deleted.
    GroupStopped,
    /// The deletion of the group is committed.
    GroupDeleted,
    /// Every command that was acknowledged before the request began is in the log through `index`.
    CommitIndex { index: Index },
}

/// Why a request was certainly not applied.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NotApplied {
    /// This server does not lead and could not reach the leader. `leader` is the leader that it knows of.
    NotLeader { leader: Option<ServerId> },
    /// A limit on queued or uncommitted bytes is reached.
    Overloaded,
    /// The command is longer than an entry may be.
    TooLarge,
    /// The leader's log cannot grow: its disk is full, or a warning names another cause.
    DiskFull,
    /// The server is closed, or the group is not started on it.
    Closed,
    /// Another request of the same kind is in progress, or there is nothing to do.
    Busy,
    /// The group has no bootstrap entry yet.
    Bootstrapping,
    /// A leadership transfer is in progress: retry in a moment.
    Transferring,
    /// The client of the session had said that it would not propose this command again.
    Abandoned,
    /// The request asks for something impossible. The text says what, and what to do.
    Invalid(String),
    /// The request's time is over. The text says what it waited for.
    DeadlineExceeded(String),
    /// An operator cancelled the request.
    Cancelled,
    /// The host's callback failed, with this message.
    Failed(String),
    /// A committed entry removed this server from the group.
    Removed,
    /// The group or the server has stopped, by a failure or by a request. Its status says why.
    Stopped,
    /// The disk of this server makes no progress. Other servers of the group may serve the request.
    DiskStalled,
    /// The read names a revision of an earlier lineage. That command may be lost.
    Compacted,
    /// A client reached no member that could serve it in time. The text says what happened last.
    Unavailable(String),
    /// The members do not accept this client, or its credentials do not allow the request. The text says why.
    Denied(String),
    /// The group is deleted.
    Deleted,
    /// The proposal names a least version, and the group has only the `present` one.
    VersionTooLow { present: Version },
}

impl NotApplied {
    /// Whether the same request may succeed later without a repair, at this server or at the leader.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::NotLeader { .. }
            | Self::Overloaded
            | Self::DiskFull
            | Self::DiskStalled
            | Self::Busy
            | Self::Transferring
            | Self::DeadlineExceeded(_)
            | Self::Unavailable(_)
            | Self::VersionTooLow { .. }
            | Self::Bootstrapping => true,
            Self::TooLarge
            | Self::Removed
            | Self::Closed
            | Self::Stopped
            | Self::Invalid(_)
            | Self::Abandoned
            | Self::Compacted
            | Self::Cancelled
            | Self::Denied(_)
            | Self::Deleted
            | Self::Failed(_) => false,
        }
    }

    /// The text, if the reason has one.
    pub(crate) fn text_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Invalid(text)
            | Self::DeadlineExceeded(text)
            | Self::Failed(text)
            | Self::Unavailable(text)
            | Self::Denied(text) => Some(text),
            _ => None,
        }
    }

    /// Whether the same request at the same server can succeed soon. `forwards`: that server takes requests to the leader.
    #[doc(hidden)]
    pub fn passes_by_itself(&self, forwards: bool) -> bool {
        match self {
            Self::Bootstrapping | Self::Transferring | Self::Overloaded => true,
            // A leader whose disk is full makes way for a server that has capacity.
            Self::NotLeader { .. } | Self::DiskFull => forwards,
            _ => false,
        }
    }
}

/// Why a request's outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Unknown {
    /// Leadership was lost before the entry was committed; or, if another server led, the connection to it was lost.
    LeadershipLost,
    /// The server was closed before the entry was applied.
    Closed,
    /// The group stopped before the entry was applied (a request, a failed callback or a failed disk).
    Stopped,
    /// The disk of this server makes no progress, so this server cannot apply the entry. The group may commit it.
    DiskStalled,
    /// The request's time is over. The group may still apply it.
    TimedOut,
    /// The session has ended, or never existed. The command was not applied now, but may have been applied before.
    SessionExpired,
    /// The client abandoned this command of its session too long ago. It was not applied now, but may have been applied
    /// before.
    Abandoned,
    /// A client sent the command again, and a member refused it. The attempt before may be applied.
    RetryRefused,
    /// The group was deleted before this server applied the entry. Other servers may have applied it.
    Deleted,
}

impl fmt::Display for NotApplied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotLeader { leader: Some(leader) } => return write!(f, "server {leader} leads, not this one"),
            Self::NotLeader { leader: None } => "this server does not lead, and knows no leader",
            Self::Removed => "this server was removed from the group",
            Self::Overloaded => {
                "too much is not committed yet (uncommitted_bytes), or waits for a leader (forward_bytes)"
            }
            Self::TooLarge => {
                "longer than the leader allows (max_entry_bytes), or than a client may hold (client_bytes)"
            }
            Self::DiskFull => "the log cannot grow: the disk is full, or a warning names another cause",
            Self::DiskStalled => "the disk of this server does not answer: ask another server, or try again later",
            Self::Closed => "the server or client is closed, or the group is not started on the server",
            Self::Stopped => "the group or the server has stopped: its status says why",
            Self::Deleted => "the group is deleted",
            Self::Busy => "another such request is in progress (wait for it, or cancel it), or there is nothing to do",
            Self::Bootstrapping => "the group is not bootstrapped yet",
            Self::Transferring => "a leadership transfer is in progress",
            Self::Abandoned => "the session had given up this command",
            Self::VersionTooLow { present } => {
                return write!(
                    f,
                    "the command needs a higher version than {present}, which the group has: `raftctl status` says what holds it back"
                );
            }
            Self::Compacted => {
                "the revision is from before the group was bootstrapped anew or recovered, and its command may be \
                 lost: make a linearizable read"
            }
            Self::Cancelled => "it was cancelled",
            Self::Failed(message)
            | Self::Invalid(message)
            | Self::DeadlineExceeded(message)
            | Self::Unavailable(message)
            | Self::Denied(message) => message,
        })
    }
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LeadershipLost => "this server lost leadership, or its connection to the leader",
            Self::Closed => "the server was closed",
            Self::Stopped => "the group stopped on this server: its status says why",
            Self::DiskStalled => "the disk of this server does not answer, and the group may have applied the request",
            Self::Deleted => "the group was deleted meanwhile",
            Self::TimedOut => "the timeout is over, and the request may still take effect",
            Self::SessionExpired => "the session has ended; an earlier attempt of the command may have been applied",
            Self::Abandoned => "the client abandoned this command long ago, and it may have been applied before that",
            Self::RetryRefused => "a member refused a retry of the command, and the attempt before may be applied",
        })
    }
}
