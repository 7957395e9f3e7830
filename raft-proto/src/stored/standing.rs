//! Whether a group that is not running can start on a data directory.

/// Whether a group can start on a data directory, and if not, why.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Standing {
    /// Nothing in the directory prevents the group from starting.
    Startable,
    /// The directory was restored from a backup that omitted the group. The server can only join it.
    Omitted,
    /// The directory is a copy, which may lack votes and entries. The group can start once it is recovered there.
    Copy,
    /// The group has been recovered or restored without this server. It can start once it is recovered here too.
    Superseded,
    /// A point-in-time recovery of the group was interrupted. The server cannot start until it is repeated.
    RewindUnfinished,
    /// The group stopped in the middle of a change to its log. It can start once the directory is reopened.
    NeedsReopen,
    /// The group has been deleted, and never starts again.
    Deleted,
}

impl Standing {
    /// The name that JSON output and the bindings use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Startable => "startable",
            Self::Omitted => "omitted",
            Self::Copy => "copy",
            Self::Superseded => "superseded",
            Self::RewindUnfinished => "rewind-unfinished",
            Self::NeedsReopen => "needs-reopen",
            Self::Deleted => "deleted",
        }
    }
}
