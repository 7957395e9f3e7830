//! The errors of the offline tools.

use crate::storage::StorageError;
use crate::types::{DiskError, GroupId, Index, MAX_REVISION_FLOOR, Position, ResourceShortage, Revision, ServerId};

/// Why a directory could not be inspected or a group could not be recovered. The directory was not modified, except
/// possibly in the case of [`RecoveryRefusal::Log`] and [`RecoveryRefusal::Interrupted`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryRefusal {
    /// There is no manifest.
    #[error(
        "the directory does not contain a server's data (no manifest was found): check the path. Either no server has \
         used this directory, or the server has moved its files to the subdirectory `damaged.new` or `damaged`"
    )]
    NoServer,
    /// The directory cannot be used. The message identifies the file and the location, and explains how to fix the
    /// problem.
    #[error(transparent)]
    Directory(StorageError),
    /// An internal entry appended by the engine cannot be decoded.
    #[error("group {group}: {what}. Use a newer version of the library")]
    Unreadable {
        /// The group.
        group: GroupId,
        /// Identifies the entry and describes the problem.
        what: String,
    },
    /// The group is not in the directory, was deleted, or was never bootstrapped there.
    #[error(
        "group {group} has been deleted or was never bootstrapped in this directory, which holds the groups {known:?}",
        known = .known.iter().map(|id| id.0).collect::<Vec<_>>()
    )]
    NoGroup {
        /// The group.
        group: GroupId,
        /// The groups in the directory.
        known: Vec<GroupId>,
    },
    /// The log does not end at the position that the caller specified.
    #[error(
        "the log of group {group} ends at {}:{} (term:index), not at the given {}:{}: inspect this directory again, and \
         compare it with those of the other remaining servers", .found.term, .found.index, .given.term, .given.index
    )]
    OtherPosition {
        /// The group.
        group: GroupId,
        /// The last position, as specified by the caller.
        given: Position,
        /// The actual last position.
        found: Position,
    },
    /// The directory belongs to a witness, so it does not contain the group's state.
    #[error("this is the directory of a witness, which has no state machine: recover the group on a full server")]
    Witness,
    /// The group starts from existing data, which this server has not stored.
    #[error(
        "group {0} starts from existing data, but this server does not have its first snapshot: recover the group on a \
         server that does, or run `raftctl abandon-group {0}` and start it again"
    )]
    NoFirstSnapshot(GroupId),
    /// According to its own log, the server is not a member of the group.
    #[error(
        "server {server}, with this data directory, is not a member of group {group} according to the last \
         configuration in its log (entry {index}). Recover the group on a server that is a member"
    )]
    NotMember {
        /// The server.
        server: ServerId,
        /// The group.
        group: GroupId,
        /// The index of the configuration entry.
        index: Index,
    },
    /// Recovery is unnecessary, because the server does not need any other votes and no entry is corrupt.
    #[error(
        "server {server} is already the only voter of group {group}, as of entry {index}{}: there is nothing to \
         recover. Start the server", if *.is_recovered { ", which an earlier recovery wrote" } else { "" }
    )]
    OnlyVoter {
        /// The server.
        server: ServerId,
        /// The group.
        group: GroupId,
        /// The index of the configuration entry.
        index: Index,
        /// Whether an earlier recovery appended that entry.
        is_recovered: bool,
    },
    /// There is no later term available. A group never reaches such a high term legitimately, so a server must have
    /// fabricated it.
    #[error(
        "the log of group {group} ends in term {}, which is impossibly high: this server received entries that do not \
         belong to the group. Recover the group on another server", .last.term
    )]
    NoTerm {
        /// The group.
        group: GroupId,
        /// The last entry of its log.
        last: Position,
    },
    /// The history does not contain a command with this revision.
    #[error(
        "this directory's history of group {group} has no command with revision {revision}. It starts at revision \
         {earliest}, and the log ends at {last}. Check the revision with `raftctl log`, try the directory of another \
         member, or restore a backup"
    )]
    NotInHistory {
        /// The group.
        group: GroupId,
        /// The requested revision.
        revision: Revision,
        /// The lowest revision in the history.
        earliest: Revision,
        /// The last revision in the log.
        last: Revision,
    },
    /// No snapshot is followed by the rest of the log, because part of the log is corrupt.
    #[error(
        "the log of group {group} cannot be replayed in this directory because part of it is corrupt. Run `raftctl \
         verify` on the directory, or use the directory of another member"
    )]
    HistoryCorrupt {
        /// The group.
        group: GroupId,
    },
    /// A point-in-time recovery failed while it was modifying the directory.
    #[error("{cause}. The server may not start until the recovery is complete: fix the cause and run the same command")]
    Interrupted {
        /// The operation that failed, and its error.
        cause: String,
    },
    /// An earlier point-in-time recovery of the group was interrupted.
    #[error("{}", StorageError::Unfinished { group: *.group })]
    Unfinished {
        /// The group.
        group: GroupId,
    },
    /// The revision floor is so high that too few revisions remain that every language can represent exactly.
    #[error("the revision floor must be at most {MAX_REVISION_FLOOR}")]
    HighFloor,
    /// A write failed. The group is either unchanged or recovered; call [`inspect`](super::inspect) to find out which.
    #[error("{0}. The group is either unchanged or fully recovered: inspect the directory again to find out which")]
    Log(StorageError),
    /// The system ran out of disk space, file descriptors or memory. The group is unchanged.
    #[error("{error}: the group is unchanged. Free up the exhausted resource and try again")]
    Lacking {
        /// The exhausted resource.
        what: ResourceShortage,
        /// The operation that failed, and its error.
        error: DiskError,
    },
}
