//! Whether a group belongs on a server, and what a server keeps of a group that it has left.

use serde::{Deserialize, Serialize};

use super::{Lineage, Position};

/// The state of a group on one server, which tells the application what to do with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Placement {
    /// The group is in the data directory, and is waiting for the application to start it.
    Stored,
    /// The group is adding this server, which has none of its data. Start it with an empty state machine.
    Invited,
    /// The group is started.
    Running,
    /// The group has been stopped on this server, has failed, or cannot start in this data directory.
    Stopped,
    /// The group has removed this server, which can now discard its copy.
    Removed,
    /// The group has been recovered or restored without this server. An operator can discard its copy.
    Superseded,
    /// This server has discarded its copy. Remove any data that the application has stored for the group.
    Discarded,
    /// The group has been deleted on all servers. Remove any data that the application has stored for it.
    Deleted,
}

impl Placement {
    /// The name that JSON output and the bindings use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stored => "stored",
            Self::Invited => "invited",
            Self::Running => "running",
            Self::Stopped => "stopped",
            Self::Removed => "removed",
            Self::Superseded => "superseded",
            Self::Discarded => "discarded",
            Self::Deleted => "deleted",
        }
    }
}

/// The durable record of a server that has left a group (`raft/rejoining.rs`). A server that has this record but no
/// bootstrap entry can only join the group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Floor {
    /// The lineage to which the position belongs.
    pub(crate) lineage: Lineage,
    pub(crate) position: Position,
}

impl Floor {
    /// The position that applies in `lineage`. A floor says nothing about other lineages.
    pub(crate) fn in_lineage(floor: Option<Self>, lineage: Lineage) -> Position {
        floor.filter(|floor| floor.lineage == lineage).map(|floor| floor.position).unwrap_or_default()
    }
}
