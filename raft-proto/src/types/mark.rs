//! The states of a group that the disk and wire formats encode in place of a lineage.

use super::Lineage;

/// A state that takes the place of a lineage. Only codecs convert between the two.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mark {
    /// This directory was restored from a backup that omitted the group.
    Omitted,
    /// A peer has reported that the group must not start empty.
    ReportedOmitted,
    /// The group has been recovered or restored without this server.
    Superseded,
    /// A point-in-time recovery is rewriting the group's log.
    RewindUnfinished,
}

impl Mark {
    /// Returns the value that stands for the mark. No hash is expected to repeat one byte.
    pub(crate) fn encode(self) -> Lineage {
        let byte = match self {
            Self::Omitted => 0,
            Self::ReportedOmitted => 0xff,
            Self::Superseded => 0xfd,
            Self::RewindUnfinished => 0xfe,
        };
        Lineage([byte; 32])
    }

    /// Returns the mark that `value` stands for, or `None` if it is a real lineage.
    pub(crate) fn decode(value: Lineage) -> Option<Self> {
        let all = [Self::Omitted, Self::ReportedOmitted, Self::Superseded, Self::RewindUnfinished];
        all.into_iter().find(|mark| mark.encode() == value)
    }
}
