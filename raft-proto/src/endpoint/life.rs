//! Whether a loaded group is running, and if not, why. `lifecycle/` loads and unloads groups.
//!
//! Architecture invariant: a stopped group never runs again. The application can only start it anew once it has been
//! unloaded.

use std::fmt;

use crate::types::{GroupId, RequestId};

/// Why a group has stopped on this server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum StopCause {
    /// The application or an operator asked for it.
    Requested { group: GroupId, is_by_operator: bool, abandons_bootstrap: bool },
    /// This server is discarding its copy.
    Discarded(GroupId),
    /// The group has been deleted.
    Deleted(GroupId),
    /// The group has been recovered or restored without this server. The text says where it runs now.
    Superseded(String),
    /// The whole server has stopped, for this reason.
    ServerStopped(String),
    /// The group already exists, and did not start from the data that this server offers.
    ExistsWithoutData,
    /// The state machine has failed or diverged, or its software cannot apply the log.
    StateMachine(String),
    /// The entries to apply cannot be read.
    UnreadableLog(String),
    /// Raft has panicked with this message.
    InvariantViolated(String),
}

impl fmt::Display for StopCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Requested { group, is_by_operator, abandons_bootstrap } => {
                let by = if *is_by_operator { "an operator" } else { "the application" };
                let action = if *abandons_bootstrap { "abandoned the bootstrap of" } else { "stopped" };
                write!(f, "{by} has {action} group {group} on this server")
            }
            Self::Discarded(group) => write!(f, "this server has left group {group} and discarded its copy"),
            Self::Deleted(group) => write!(f, "group {group} has been deleted"),
            Self::Superseded(text) | Self::ServerStopped(text) | Self::StateMachine(text) => f.write_str(text),
            Self::ExistsWithoutData => f.write_str(
                "the group already exists, and was not started from this server's data or backup. To start from that \
                 data, use a new group ID. To be a member of the existing group, move the data elsewhere and start \
                 without adopting or restoring",
            ),
            Self::UnreadableLog(error) => write!(f, "cannot read the entries to apply: {error}"),
            Self::InvariantViolated(message) => write!(f, "a Raft invariant was violated: {message}"),
        }
    }
}

/// The state of a loaded group.
#[derive(Debug, Default)]
pub(super) struct Life {
    /// `None` while the group is running or is obtaining its bootstrap entry. A stopped group does no further work.
    cause: Option<StopCause>,
    /// Whether the application knows that the group has stopped.
    is_announced: bool,
    /// The requests to stop the group. They complete when it has been unloaded.
    stops: Vec<RequestId>,
}

impl Life {
    pub(super) fn is_stopped(&self) -> bool {
        self.cause.is_some()
    }

    pub(super) fn is_deleted(&self) -> bool {
        matches!(self.cause, Some(StopCause::Deleted(_)))
    }

    pub(super) fn is_superseded(&self) -> bool {
        matches!(self.cause, Some(StopCause::Superseded(_)))
    }

    /// Whether the group will be unloaded as soon as its disk work is done.
    pub(super) fn is_unloading(&self) -> bool {
        self.is_deleted() || !self.stops.is_empty()
    }

    pub(super) fn cause(&self) -> Option<&StopCause> {
        self.cause.as_ref()
    }

    /// Stops the group. The first cause remains, unless the new one also prevents the group from being started again.
    pub(super) fn stop(&mut self, cause: StopCause) {
        match cause {
            StopCause::Deleted(_) => self.is_announced = true,
            StopCause::Superseded(_) => assert!(!self.is_unloading(), "only a group that stays loaded is superseded"),
            _ if self.is_stopped() => return,
            StopCause::Requested { .. } | StopCause::Discarded(_) => self.is_announced = true,
            StopCause::ServerStopped(_)
            | StopCause::ExistsWithoutData
            | StopCause::StateMachine(_)
            | StopCause::UnreadableLog(_)
            | StopCause::InvariantViolated(_) => {}
        }
        self.cause = Some(cause);
    }

    /// Returns the cause if the group has stopped and the application has yet to be told.
    pub(super) fn take_announcement(&mut self) -> Option<StopCause> {
        let cause = self.cause.as_ref().filter(|_| !self.is_announced)?.clone();
        self.is_announced = true;
        Some(cause)
    }

    /// Adds a request that waits for the stopped group to be unloaded. Returns whether it is the first.
    pub(super) fn await_unloading(&mut self, request_id: RequestId) -> bool {
        assert!(self.is_stopped(), "only a stopped group is unloaded");
        self.stops.push(request_id);
        self.stops.len() == 1
    }

    /// Returns the requests that were waiting for the group to be unloaded.
    pub(super) fn unload(&mut self) -> Vec<RequestId> {
        assert!(self.is_stopped(), "only a stopped group is unloaded");
        std::mem::take(&mut self.stops)
    }
}
