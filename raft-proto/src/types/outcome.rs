//! The outcomes of application, client and operator requests. These types are also part of the wire format
//! (docs/internals/client-protocol.md).

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ConsistencyCheck, Index, Revision, ServerId, Version};

/// Identifies a request.
///
/// For an application request, the I/O layer chooses a number below 2⁶², which is opaque to the endpoint and is
/// returned exactly once with the outcome. Higher numbers identify the endpoint's own requests, whose outcomes are
/// handled internally.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

impl RequestId {
    /// Creates the ID for a request that a client or operator sent over the network.
    pub(crate) fn of_client(number: u64) -> Self {
        Self(2 << 62 | number)
    }

    /// Whether the request came from a client or operator, in which case the endpoint sends the response.
    pub fn is_from_client(self) -> bool {
        self.0 >> 62 == 2
    }

    /// Whether the request came from the local application.
    pub(crate) fn is_from_application(self) -> bool {
        self.0 >> 62 == 0
    }

    /// Creates the ID for a request that another member has forwarded.
    pub(crate) fn of_peer(number: u64) -> Self {
        Self(3 << 62 | number)
    }

    /// Creates the ID for a request that opens, renews or closes a session object's session.
    pub(crate) fn of_session_object(number: u64) -> Self {
        Self(1 << 62 | number)
    }

    /// Whether a session object issued the request automatically, so that no caller is waiting for it.
    pub(crate) fn has_no_caller(self) -> bool {
        self.0 >> 62 == 1
    }
}

/// The outcome of any request other than an applied proposal or a read that is ready to be served.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// The request was definitely not applied, so it is safe to retry.
    NotApplied(NotApplied),
    /// The request may or may not be applied.
    Unknown(Unknown),
    /// The snapshot is durable. It covers the log through `index`, and the commands through `revision`.
    SnapshotTaken { index: Index, revision: Revision },
    /// The membership change is done: the entry at `index` is committed.
    MembersChanged { index: Index },
    /// The entry at `index` canceled the membership change.
    ChangeCancelled { index: Index },
    /// `to` is now the leader.
    LeadershipTransferred { to: ServerId },
    /// The leadership transfer to `to` was canceled. If `to` was already told to campaign, it may still win.
    TransferCancelled { to: ServerId },
    /// The replicas were compared. Any difference is recorded in the log.
    ConsistencyChecked(Arc<ConsistencyCheck>),
    /// The group is stopped on this server, and can be started again unless it is deleted.
    GroupStopped,
    /// The deletion of the group is committed.
    GroupDeleted,
    /// Every command that was acknowledged before the request began is in the log through `index`.
    CommitIndex { index: Index },
}

/// The reason a request was definitely not applied.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NotApplied {
    /// This server is not the leader and could not reach the leader. `leader` identifies the leader, if known.
    NotLeader { leader: Option<ServerId> },
    /// The command would probably not have finished in time, or a limit on queued or uncommitted bytes was reached.
    Overloaded,
    /// The command exceeds the maximum entry size.
    TooLarge,
    /// The leader's log cannot grow, because its disk is full or for another reason reported in a warning.
    DiskFull,
    /// The server is closed, or the group is not started on it.
    Closed,
    /// Another request of the same kind is in progress, or there is nothing to do.
    Busy,
    /// The group is not bootstrapped yet, or has not added this server yet.
    Bootstrapping,
    /// A leadership transfer is in progress: retry in a moment.
    Transferring,
    /// The session's client had already declared that it would not retry this command.
    Abandoned,
    /// The request cannot be carried out in the current state. The message describes the problem and how to fix it.
    InvalidState(String),
    /// The request was aborted before it took effect, for example because its deadline expired or the target of a
    /// leadership transfer stopped responding. The message gives the reason.
    Aborted(String),
    /// An operator canceled the request.
    Cancelled,
    /// The application's callback failed with this message.
    Failed(String),
    /// A committed entry removed this server from the group.
    Removed,
    /// The group or server has stopped, either on request or because of a failure. Its status reports the reason.
    Stopped,
    /// This server's disk is not making progress. Other servers in the group may be able to serve the request.
    DiskStalled,
    /// The read specifies a revision from an earlier lineage. That command may have been lost.
    Compacted,
    /// The client could not reach a member able to serve the request in time. The message describes the last failure.
    Unavailable(String),
    /// The members do not accept this client, or its credentials do not permit the request. The message gives the
    /// reason.
    Denied(String),
    /// The group has been deleted.
    Deleted,
    /// The proposal requires a minimum version that is higher than the group's current version, `present`.
    VersionTooLow { present: Version },
}

impl NotApplied {
    /// Whether the same request may succeed later, on this server or on the leader, without anything having to be fixed
    /// first.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::NotLeader { .. }
            | Self::Overloaded
            | Self::DiskFull
            | Self::DiskStalled
            | Self::Busy
            | Self::Transferring
            | Self::Aborted(_)
            | Self::Unavailable(_)
            | Self::VersionTooLow { .. }
            | Self::Bootstrapping => true,
            Self::TooLarge
            | Self::Removed
            | Self::Closed
            | Self::Stopped
            | Self::InvalidState(_)
            | Self::Abandoned
            | Self::Compacted
            | Self::Cancelled
            | Self::Denied(_)
            | Self::Deleted
            | Self::Failed(_) => false,
        }
    }

    /// Returns the message, if this variant has one.
    pub(crate) fn text_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::InvalidState(text)
            | Self::Aborted(text)
            | Self::Failed(text)
            | Self::Unavailable(text)
            | Self::Denied(text) => Some(text),
            _ => None,
        }
    }

    /// Whether retrying the request on the same server may succeed soon. `forwards` indicates that the server forwards
    /// requests to the leader.
    #[doc(hidden)]
    pub fn is_transient(&self, forwards: bool) -> bool {
        match self {
            Self::Bootstrapping | Self::Transferring | Self::Overloaded => true,
            // A leader whose disk is full yields leadership to a server with free space.
            Self::NotLeader { .. } | Self::DiskFull => forwards,
            _ => false,
        }
    }
}

/// Why a request's outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Unknown {
    /// This server lost leadership before the entry was committed, or it was not the leader and lost its connection to
    /// the leader.
    LeadershipLost,
    /// The server was closed before the entry was applied.
    Closed,
    /// The group stopped before the entry was applied, either on request or because a callback or the disk failed.
    Stopped,
    /// This server cannot apply the entry because its disk is not making progress. The group may still commit it.
    DiskStalled,
    /// The request timed out. The group may still apply it.
    TimedOut,
    /// The session has ended or never existed. This attempt was not applied, but an earlier attempt may have been.
    SessionExpired,
    /// The client abandoned this session command so long ago that it is no longer tracked. This attempt was not
    /// applied, but an earlier attempt may have been.
    Abandoned,
    /// The client retried the command and a member rejected the retry. The earlier attempt may or may not be applied.
    RetryRefused,
    /// The group was deleted before this server applied the entry. Other servers may have applied it.
    Deleted,
}

impl fmt::Display for NotApplied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotLeader { leader: Some(leader) } => {
                return write!(f, "this server is not the leader; server {leader} is");
            }
            Self::NotLeader { leader: None } => "this server is not the leader, and no leader is known",
            Self::Removed => "this server was removed from the group",
            Self::Overloaded => {
                "the backlog is too long to finish within the timeout, or too much data is uncommitted \
                 (uncommitted_bytes), waiting for a leader (forward_bytes) or held for clients (max_client_bytes)"
            }
            Self::TooLarge => {
                "the request exceeds the leader's size limit (max_entry_bytes), or the request or its response \
                 exceeds the client memory limit (max_client_bytes)"
            }
            Self::DiskFull => {
                "the log cannot grow: the disk is full, or there is another cause (check the server's warnings)"
            }
            Self::DiskStalled => "this server's disk is not responding: use another server or try again later",
            Self::Closed => "the server or client is closed, or the group is not started on the server",
            Self::Stopped => "the group or the server has stopped: check its status for the reason",
            Self::Deleted => "the group has been deleted",
            Self::Busy => {
                "another request of this kind is in progress (wait for it or cancel it), or there is nothing to do"
            }
            Self::Bootstrapping => "the group is not bootstrapped yet, or has not added this server yet",
            Self::Transferring => "a leadership transfer is in progress",
            Self::Abandoned => "the session had already abandoned this command",
            Self::VersionTooLow { present } => {
                return write!(
                    f,
                    "the command requires a higher version than the group's current version {present}: run \
                     `raftctl status` to see what is blocking the upgrade"
                );
            }
            Self::Compacted => {
                "the revision predates the group's latest bootstrap or recovery, so its command may have been lost: \
                 use a linearizable read"
            }
            Self::Cancelled => "the request was canceled",
            Self::Failed(message)
            | Self::InvalidState(message)
            | Self::Aborted(message)
            | Self::Unavailable(message)
            | Self::Denied(message) => message,
        })
    }
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LeadershipLost => "this server lost leadership or lost its connection to the leader",
            Self::Closed => "the server was closed",
            Self::Stopped => "the group stopped on this server: check its status for the reason",
            Self::DiskStalled => "this server's disk is not responding; the group may have applied the request",
            Self::Deleted => "the group was deleted while the request was pending",
            Self::TimedOut => "the request timed out, but may still take effect",
            Self::SessionExpired => "the session has ended; an earlier attempt of the command may have been applied",
            Self::Abandoned => {
                "the client abandoned this command long ago, but an earlier attempt may have been applied"
            }
            Self::RetryRefused => {
                "a member rejected a retry of the command, but an earlier attempt may have been applied or may still \
                 be applied"
            }
        })
    }
}
