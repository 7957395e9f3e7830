//! The reasons for which a server refuses to start a group.

use crate::types::{GroupId, Revision};

/// Why a group was not started. The message explains how to fix the problem.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StartRefusal {
    /// The server is a witness.
    #[error("this server is a witness: it has no state machine, and starts its groups automatically")]
    Witness,
    /// The group is loaded.
    #[error("group {0} is already started")]
    AlreadyStarted(GroupId),
    /// The server is closed or has stopped.
    #[error("the server is closed or stopped")]
    ServerNotRunning,
    /// See [`Standing::Deleted`](crate::stored::Standing::Deleted).
    #[error("the group has been deleted, and its ID cannot be reused")]
    Deleted,
    /// See [`Standing::NeedsReopen`](crate::stored::Standing::NeedsReopen).
    #[error("the group stopped in the middle of a change to its log: reopen the server")]
    NeedsReopen,
    /// See [`Standing::Copy`](crate::stored::Standing::Copy).
    #[error(
        "the data directory is a copy and may have lost votes and entries of group {0}, so only groups that were \
         recovered in it can start. Run this group on a new server, or see `raftctl inspect` if it has lost its quorum"
    )]
    Copy(GroupId),
    /// See [`Standing::Superseded`](crate::stored::Standing::Superseded).
    #[error(
        "group {0} has been recovered or restored without this server, which must not continue as a second group. Its \
         data is unchanged. To rejoin, move its data directory elsewhere and restart it. If it has other groups, run \
         `raftctl discard-group {0}` on it instead. If the recovery was a mistake, \
         see \"If old servers return\" in docs/operating/disaster-recovery.md"
    )]
    Superseded(GroupId),
    /// See [`Standing::Omitted`](crate::stored::Standing::Omitted).
    #[error(
        "group {0} would start without its data, because the cluster was restored or recovered. If another server has \
         the group, start it there and join it. If the backup omitted group {0}, restore one that includes it. To \
         start it empty, set start_empty_groups={0} on its members"
    )]
    Omitted(GroupId),
    /// An entry that describes the group cannot be decoded.
    #[error("{0}")]
    Undecodable(String),
    /// The group uses a format or version that this server does not support.
    #[error("this server cannot run the group, because {0}")]
    Unsupported(String),
    /// The arguments or settings are invalid.
    #[error("{0}")]
    Invalid(String),
    /// The member list contains this address twice.
    #[error("two members have the address {0}")]
    DuplicateAddress(String),
    /// The bootstrap arguments differ from those in the log.
    #[error(
        "the group was bootstrapped with different arguments (cluster, group, members or group settings): start it \
         with the original arguments or without a member list. To change its members, request the change from the \
         running group and have the new servers join"
    )]
    DifferentArguments,
    /// The application's state does not belong to the group in this directory.
    #[error("{0}")]
    ForeignState(String),
    /// The application has applied a command that a recovery discarded.
    #[error(
        "the application has applied command {applied}, which was dropped by the recovery of group {group}: move the \
         application-managed state elsewhere and start without it"
    )]
    DiscardedState {
        /// The group.
        group: GroupId,
        /// The revision of the command.
        applied: Revision,
    },
}
