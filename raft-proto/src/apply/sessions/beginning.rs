//! What the sessions know of the entry that began the lineage: the bootstrap entry, or the latest recovery.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::types::{Entry, Lineage, Revision, SessionId};

/// The number of session ids. They begin at 1, and a `double` holds each of them exactly.
const IDS: u64 = (1 << 53) - 1;

/// Where a lineage began.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Beginning {
    /// The revision of the entry. Lower ones belong to other lineages.
    pub(super) revision: Revision,
    /// The first bytes of the lineage. Two lineages have the same revisions if a clock is wrong, or if both have the same
    /// floor. This keeps the ids of their sessions apart all the same.
    shift: u64,
}

impl Beginning {
    pub(super) fn at(entry: &Entry) -> Self {
        let lineage = Sha256::digest(&entry.payload);
        Self { revision: entry.last_revision, shift: u64::from_le_bytes(std::array::from_fn(|at| lineage[at])) }
    }

    /// The first revision of a lineage, if this is its beginning.
    pub(crate) fn of(self, lineage: Lineage) -> Option<Revision> {
        lineage.0.starts_with(&self.shift.to_le_bytes()).then_some(self.revision)
    }

    /// The id of the session that the request with this revision opens.
    pub(super) fn session(self, revision: Revision) -> SessionId {
        SessionId((revision - 1 + self.shift % IDS) % IDS + 1)
    }
}
