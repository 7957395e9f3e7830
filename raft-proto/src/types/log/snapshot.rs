//! The description of a snapshot (§7).

use serde::{Deserialize, Serialize};

use crate::types::{Configuration, LogTime, Position, Revision};

/// The sections of a snapshot, in their order in the file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u32)]
pub enum SnapshotSection {
    /// The sessions, which the engine keeps.
    Sessions = 1,
    /// The state of the host's state machine.
    Host = 2,
    /// The names and lengths of the host's files, if it has any.
    Listing = 3,
    /// The hash of each block of these files.
    Hashes = 4,
    /// Their blocks.
    Contents = 5,
}

/// Describes a snapshot: its position in the log, its configuration, and its file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SnapshotMeta {
    /// The last entry that the snapshot includes.
    pub position: Position,
    /// The log time of that entry.
    pub log_time: LogTime,
    /// The revision of the last command that the snapshot includes.
    pub last_revision: Revision,
    /// The configuration in force at that entry.
    pub configuration: Box<Configuration>,
    /// The index of the entry that holds this configuration.
    pub configuration_index: crate::types::Index,
    /// The length of the file in bytes. 0 in the log start of a witness, which has no file.
    pub file_bytes: u64,
    /// CRC32C of the whole file.
    pub file_crc: u32,
    /// The offset in the file at which the hashes of the host's files end, and their contents begin. 0 if there are no files.
    pub hashes_end: u64,
}

impl SnapshotMeta {
    /// Whether there is a file. If not, this is the log start of a witness.
    pub fn has_file(&self) -> bool {
        self.file_bytes > 0
    }
}
