//! Describes a group that starts from existing data instead of an empty state (`endpoint/bootstrap/adoption.rs`).

use serde::{Deserialize, Serialize};

use crate::types::{FIRST_INDEX, LogTime, Position, Revision, ServerId, Version};

/// The applied revision of a state machine that holds data from outside its group, such as a database that was in use
/// before it was replicated. No command has this revision.
pub const EXISTING_DATA: Revision = 1;

/// The position of the first snapshot of such a group. It does not correspond to an entry, so a server whose log ends
/// at the bootstrap entry cannot catch up without a snapshot. No leader has term 0.
pub const FIRST_SNAPSHOT: Position = Position { term: 0, index: FIRST_INDEX + 1 };

/// The data that a member contributes to a new group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FirstState {
    /// The current state of its state machine.
    Application,
    /// The state of a group in a backup.
    Backup {
        /// The revision of that state.
        revision: Revision,
        /// The log time of that state.
        log_time: LogTime,
        /// The version of that state.
        version: Version,
    },
}

impl FirstState {
    /// The highest revision that a state machine can report for this state.
    pub(crate) fn revision(self) -> Revision {
        if let Self::Backup { revision, .. } = self { revision } else { EXISTING_DATA }
    }
}

/// The part of a bootstrap entry that says where the group's first snapshot comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The initial member that stores the first snapshot, or 0 after the whole cluster was restored from a backup.
    pub(crate) server: ServerId,
    pub(crate) state: FirstState,
}
