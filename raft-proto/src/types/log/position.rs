//! Terms, indexes, and positions in a log (§5.1, §5.3).

use serde::{Deserialize, Serialize};

use crate::types::ServerId;

/// An election term; 0 before the first election (§5.1).
pub type Term = u64;

/// The index of an entry in a log, from [`FIRST_INDEX`] on. 0 stands for the place before the first entry (§5.3).
pub type Index = u64;

/// The revision of a command in its group. Revisions ascend along the log without a gap, and are the same on every server.
/// Opening, renewing and closing a session take a revision, too. In a new group, and after a recovery from the loss of a quorum,
/// they begin at the time of day in microseconds since 1970. So they do not go back, if the clocks are about right. They are
/// below 2^53, and a `double` holds them exactly.
pub type Revision = u64;

/// Every term is below this, and so a `double` can hold it. A server refuses a message of a higher one. One member can lead a
/// group on by a few ages after each commit ([`crate::types::TERMS_PER_AGE`]). At ten commits a second, the terms last for 9 years.
pub const MAX_TERM: Term = 1 << 53;

/// Every index is below this, and so is every other number that servers count up.
pub const MAX_INDEX: Index = 1 << 63;

/// No index or revision of a command exceeds the highest one before it by more than this. So none of them is used
/// up at once.
pub const MAX_STEP: u64 = 1 << 52;

/// The index of the bootstrap entry. That entry has term 0 and is committed from the start.
pub const FIRST_INDEX: Index = 1;

/// The index and the term of an entry. They identify it within its group.
///
/// Positions are ordered by term first. The log whose last position is higher is more up to date (§5.4.1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    /// The term of the entry at `index`.
    pub term: Term,
    /// The index of the entry.
    pub index: Index,
}

/// The term and the vote of a server. Both are durable, and always written as one record (§5.1, Figure 2).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct HardState {
    /// The latest term that this server has seen.
    pub term: Term,
    /// The candidate that it voted for in that term.
    pub vote: Option<ServerId>,
}
