//! Data directory errors. Each identifies the file and offset, and tells the operator what to do.

use super::format::names;
use crate::types::{DiskError, FileName, GroupId, Index};

/// The advice for corruption in a file that the server needs.
const REMEDY: &str = "the disk returned different data than was written, and nothing was changed. Check the disk and restart, because \
     a second read may succeed; if the error persists, replace this server with a new one that has an empty directory \
     and, unless it is a named server, a new ID";

/// The advice for a file that the server needs but that no longer exists.
const DELETED: &str = "nothing was changed. If the server is still running, do not restart it, because it may be repairing the \
     directory. Otherwise, replace this server with a new one that has an empty directory and, unless it is a named \
     server, a new ID. If no other member has the data, restore a backup";

/// The advice for corruption in a retired file.
const OTHER_HISTORY: &str = "this file belongs to the history, which the server does not need in order to run. Start from a \
                             later revision, or use the directory of another member";

/// The advice for a segment whose rename was lost by the file system.
const RENAME: &str = "rename the file and restart the server";

/// The explanation for data that is intact but cannot be decoded.
const NEWER: &str = "its checksum is valid, so it was probably written by a newer release";

/// The reason a data directory could not be opened, or its log stopped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StorageError {
    /// Reading or writing failed.
    #[error("{0}; this server's log has stopped: if its files still exist, repair the disk and restart the server")]
    Disk(#[from] DiskError),
    /// Durable data no longer matches what was written. An open that fails with this error leaves the directory
    /// unmodified.
    #[error("corruption: {file} at offset {offset}: {what}; {remedy}", file = file.0)]
    Damaged {
        /// The corrupt file.
        file: FileName,
        /// The byte offset in the file.
        offset: u64,
        /// A description of the corruption.
        what: String,
        /// Advice for the operator.
        remedy: &'static str,
    },
    /// The data is intact, but this release cannot decode it. This is never treated as corruption, so such files are
    /// never quarantined.
    #[error(
        "{file} at offset {offset} cannot be read: {what}; {NEWER}. Nothing was changed: open the directory with that \
         release. If no newer release ever ran here, replace this server and report a bug",
        file = file.0
    )]
    Undecodable {
        /// The file.
        file: FileName,
        /// The byte offset in the file.
        offset: u64,
        /// A description of what could not be decoded.
        what: String,
    },
    /// The directory has format 1, or its conversion from that format was interrupted.
    #[error(
        "the data directory was written by libraft 1.0.0-rc.1 and has not been converted yet. Nothing was changed: \
         stop all servers of the cluster, and run `raftctl convert DIRECTORY` for each of them"
    )]
    Obsolete,
    /// The directory belongs to another server or cluster.
    #[error("the data directory belongs to {what} {found}, not {expected}: start this server with its own directory")]
    Foreign {
        /// `cluster`, `server`, or the indefinite article if `found` is a kind of server.
        what: &'static str,
        /// The owner recorded in the directory.
        found: String,
        /// The cluster or server that tried to open it.
        expected: String,
    },
    /// The directory is marked as rejected. It cannot be opened until an operator has recovered a group in it.
    #[error(
        "the data directory has been marked as unusable: {reason}. Start the server on its most recent directory or, \
         if that is lost, on an empty one with a new server ID. If the group cannot continue without this directory, \
         run `raftctl inspect` for recovery instructions"
    )]
    Refused {
        /// The reason given when it was marked.
        reason: String,
    },
    /// A point-in-time recovery of a group was interrupted. The directory cannot be opened until it has been repeated.
    #[error(
        "a point-in-time recovery of group {group} was interrupted: run `raftctl recover --before` again with the same \
         options"
    )]
    Unfinished {
        /// The group.
        group: GroupId,
    },
    /// An option is out of bounds.
    #[error("storage option {option}: {message}")]
    Option {
        /// The name of the option.
        option: &'static str,
        /// Why the value is invalid.
        message: String,
    },
}

impl StorageError {
    /// Whether the disk returned different data than was written.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. })
    }

    /// Whether the directory is intact but requires a newer release.
    pub fn is_undecodable(&self) -> bool {
        matches!(self, Self::Undecodable { .. })
    }

    /// Whether the directory must be converted first.
    pub fn is_obsolete(&self) -> bool {
        matches!(self, Self::Obsolete)
    }

    /// Returns the location and description of the corruption if the only remedy is to replace the server.
    pub(crate) fn beyond_repair(&self) -> Option<String> {
        let Self::Damaged { file, offset, what, remedy: REMEDY | DELETED } = self else { return None };
        Some(format!("{} at offset {offset}: {what}", file.0))
    }
}

/// Creates the error for data that does not match what was written.
pub(super) fn corrupt(file: &FileName, offset: u64, what: impl ToString) -> StorageError {
    let remedy = if names::retired(file).is_some() { OTHER_HISTORY } else { REMEDY };
    StorageError::Damaged { file: file.clone(), offset, what: what.to_string(), remedy }
}

/// Creates the error for a file that the server needs but that no longer exists.
pub(super) fn missing(file: &FileName, what: &str) -> StorageError {
    StorageError::Damaged { file: file.clone(), offset: 0, what: what.into(), remedy: DELETED }
}

/// Creates the error for data that has a valid checksum but cannot be decoded.
pub(super) fn undecodable(file: &FileName, offset: u64, what: impl ToString) -> StorageError {
    StorageError::Undecodable { file: file.clone(), offset, what: what.to_string() }
}

/// Describes an unsupported format version.
pub(super) fn unknown_version(version: u32, known: u32) -> String {
    format!("it has format version {version}, but this release supports version {known}")
}

/// Creates the error for a log segment that is stored under the wrong file name.
pub(super) fn misnamed(file: &FileName, name: &FileName) -> StorageError {
    let what = format!(
        "this log segment should be named {}. The file system lost this rename operation, and possibly others",
        name.0
    );
    StorageError::Damaged { file: file.clone(), offset: 0, what, remedy: RENAME }
}

/// Why entries or a stored snapshot could not be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// The log has no durable entry at this index: it was compacted, truncated, or is not written yet.
    #[error("group {group} has no durable entry {index} in its log")]
    NotThere {
        /// The group.
        group: GroupId,
        /// The first index to read.
        index: Index,
    },
    /// The entries were truncated, or the snapshot was removed, before the read completed.
    #[error("the log of group {group} changed during the read")]
    Changed {
        /// The group.
        group: GroupId,
    },
    /// The first requested entry is corrupt ([`super::Storage::damaged`]).
    #[error("entry {index} of group {group} is corrupt")]
    Damaged {
        /// The group.
        group: GroupId,
        /// The entry.
        index: Index,
    },
    /// The disk returned an error.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Why a snapshot was not stored. Its file is removed, and the log is unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SnapshotError {
    /// Chunks are arriving faster than the disk can write them.
    #[error("too much snapshot data for group {group} is waiting to be written to disk")]
    Behind {
        /// The group.
        group: GroupId,
    },
    /// A disk operation failed, or there was no space or no file descriptor for it.
    #[error("{0}; the snapshot was dropped")]
    Disk(#[from] DiskError),
    /// The data does not match the announced snapshot.
    #[error("snapshot of group {group}: {what}")]
    Damaged {
        /// The group.
        group: GroupId,
        /// A description of the corruption.
        what: String,
    },
    /// The data is intact, but this release cannot decode it.
    #[error("snapshot of group {group}: {what}; {NEWER}")]
    Undecodable {
        /// The group.
        group: GroupId,
        /// A description of what could not be decoded.
        what: String,
    },
    /// The group is not storing a snapshot.
    #[error("no snapshot of group {group} is being stored")]
    NotBegun {
        /// The group.
        group: GroupId,
    },
    /// The chunk does not follow the data received so far. Resume sending at offset `expected`.
    #[error("snapshot of group {group}: expected the chunk at {expected}, not {offset}")]
    OutOfOrder {
        /// The group.
        group: GroupId,
        /// The next offset.
        expected: u64,
        /// The offset of the chunk.
        offset: u64,
    },
}
