//! How far a state machine has applied the log, and how far a read needs it to be.

use crate::types::{Index, Revision};

/// How far a state machine has applied the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reached {
    /// The last entry of which it has applied everything.
    pub index: Index,
    /// The last command that it has applied. It may belong to the next entry.
    pub revision: Revision,
}

/// What a state machine must have applied before a read is answered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ReadPoint {
    /// The entry at this index.
    Index(Index),
    /// The command with this revision.
    Revision(Revision),
}

impl Reached {
    /// Whether a read may be answered from a state that has come so far.
    pub fn covers(self, after: ReadPoint) -> bool {
        match after {
            ReadPoint::Index(index) => index <= self.index,
            ReadPoint::Revision(revision) => revision <= self.revision,
        }
    }

    /// Adds what another report says. The state never goes back.
    pub fn advance(&mut self, to: Self) {
        self.index = self.index.max(to.index);
        self.revision = self.revision.max(to.revision);
    }
}
