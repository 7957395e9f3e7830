//! The errors of a data directory. Each names the file, the offset, and what the operator can do.

use crate::types::{DiskError, FileName, GroupId, Index};

/// What every report of damage advises.
const REMEDY: &str = "the disk did not keep what was written, and nothing was changed. Check the disk and start again, \
                      since a second read may be right; if it is refused again, replace this server by a new one with \
                      an empty directory, and a new id unless it has a name";

/// What the report of a lost name advises.
const RENAME: &str = "rename the file, and start again";

/// What every report of intact bytes that cannot be decoded says.
const NEWER: &str = "its checksum is right, so a newer release has probably written it";

/// Why a data directory was not opened, or why its log stopped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StorageError {
    /// Reading or writing failed.
    #[error("{0}; the log of this server has stopped: repair the disk and start the server again")]
    Disk(#[from] DiskError),
    /// Bytes that were durable are no longer what was written. Opening a directory with this error changes no byte of
    /// it.
    #[error("corruption: {file} at offset {offset}: {what}; {remedy}", file = file.0)]
    Damaged {
        /// The damaged file.
        file: FileName,
        /// The offset in it, in bytes.
        offset: u64,
        /// What is wrong there.
        what: String,
        /// What the operator can do.
        remedy: &'static str,
    },
    /// Bytes are what was written, and this release cannot decode them. That is never damage: no server sets such files aside.
    #[error(
        "{file} at offset {offset} cannot be read: {what}; {NEWER}. Nothing was changed: start that release on the directory. \
         If none ever ran here, replace this server, and report this",
        file = file.0
    )]
    Undecodable {
        /// The file.
        file: FileName,
        /// The offset in it, in bytes.
        offset: u64,
        /// What is unknown there.
        what: String,
    },
    /// The directory belongs to another server or cluster.
    #[error("the data directory belongs to {what} {found}, not {expected}: start this server on its own directory")]
    Foreign {
        /// `cluster`, `server`, or the article before a kind of server.
        what: &'static str,
        /// The one that the directory belongs to.
        found: String,
        /// The one that opened it.
        expected: String,
    },
    /// The directory was marked as refused. No server opens it, until an operator has recovered a group in it.
    #[error(
        "the data directory is refused: {reason}. Start with an empty directory under a new server id. If its group cannot \
         go on without it, `raftctl inspect` says how to recover the group"
    )]
    Refused {
        /// The reason given when it was marked.
        reason: String,
    },
    /// An option is out of bounds.
    #[error("storage option {option}: {message}")]
    Option {
        /// The name of the option.
        option: &'static str,
        /// What is wrong with it.
        message: String,
    },
}

impl StorageError {
    /// Whether the disk returned something else than what was written.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. })
    }

    /// Whether the directory is intact, and needs a newer release.
    pub fn is_undecodable(&self) -> bool {
        matches!(self, Self::Undecodable { .. })
    }

    /// Where the damage is and what it is, if the only remedy is to replace the server.
    pub(crate) fn beyond_repair(&self) -> Option<String> {
        let Self::Damaged { file, offset, what, remedy: REMEDY } = self else { return None };
        Some(format!("{} at offset {offset}: {what}", file.0))
    }
}

/// The error for bytes that are not what was written.
pub(super) fn corrupt(file: &FileName, offset: u64, what: impl ToString) -> StorageError {
    StorageError::Damaged { file: file.clone(), offset, what: what.to_string(), remedy: REMEDY }
}

/// The error for bytes with a right checksum that cannot be decoded.
pub(super) fn undecodable(file: &FileName, offset: u64, what: impl ToString) -> StorageError {
    StorageError::Undecodable { file: file.clone(), offset, what: what.to_string() }
}

/// Says that a format is unknown.
pub(super) fn unknown_version(version: u32, known: u32) -> String {
    format!("it has the format version {version}, and this release knows {known}")
}

/// The error for a part of the log that is in a file of another name.
pub(super) fn misnamed(file: &FileName, name: &FileName) -> StorageError {
    let what = format!("this is {} of the log. The file system has lost its name, and perhaps others", name.0);
    StorageError::Damaged { file: file.clone(), offset: 0, what, remedy: RENAME }
}

/// Why entries or a stored snapshot could not be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// The log has no durable entry there: it was compacted, truncated, or not written yet.
    #[error("group {group} has no durable entry {index} in its log")]
    NotThere {
        /// The group.
        group: GroupId,
        /// The first index to read.
        index: Index,
    },
    /// The entries were truncated, or the snapshot was removed, before the read was done.
    #[error("the log of group {group} changed during the read")]
    Changed {
        /// The group.
        group: GroupId,
    },
    /// The first entry to read is damaged ([`super::Storage::damaged`]).
    #[error("entry {index} of group {group} is damaged")]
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
    /// Chunks come faster than the disk takes them.
    #[error("too much of a snapshot of group {group} waits for the disk")]
    Behind {
        /// The group.
        group: GroupId,
    },
    /// A disk operation failed, or there was no space or no file descriptor for it.
    #[error("{0}; the snapshot was dropped")]
    Disk(#[from] DiskError),
    /// The bytes are not those of the announced snapshot.
    #[error("snapshot of group {group}: {what}")]
    Damaged {
        /// The group.
        group: GroupId,
        /// What is wrong.
        what: String,
    },
    /// The bytes are what was written, and this release cannot decode them.
    #[error("snapshot of group {group}: {what}; {NEWER}")]
    Undecodable {
        /// The group.
        group: GroupId,
        /// What is unknown.
        what: String,
    },
    /// The group is not storing a snapshot.
    #[error("no snapshot of group {group} is being stored")]
    NotBegun {
        /// The group.
        group: GroupId,
    },
    /// The chunk does not continue what was received. Send the snapshot from `expected` on.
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
