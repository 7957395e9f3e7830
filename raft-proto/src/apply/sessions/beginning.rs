//! Information about the entry that started the lineage, which is either the bootstrap entry or the latest recovery
//! entry.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::types::{Entry, Lineage, Revision, SessionId};

/// The number of possible session IDs. IDs start at 1, and a `double` can represent each of them exactly.
const IDS: u64 = (1 << 53) - 1;

/// The starting point of a lineage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Beginning {
    /// The revision of the entry that started the lineage. Lower revisions belong to other lineages.
    pub(in crate::apply) revision: Revision,
    /// The first bytes of the lineage ID. Two lineages can use the same revisions if a clock is wrong or if both have
    /// the same revision floor. This offset keeps their session IDs distinct even then.
    shift: u64,
}

impl Beginning {
    pub(super) fn at(entry: &Entry) -> Self {
        let lineage = Sha256::digest(&entry.payload);
        Self { revision: entry.last_revision, shift: u64::from_le_bytes(std::array::from_fn(|at| lineage[at])) }
    }

    /// Returns the first revision of `lineage`, or `None` if this is the start of a different lineage.
    pub(crate) fn of(self, lineage: Lineage) -> Option<Revision> {
        lineage.0.starts_with(&self.shift.to_le_bytes()).then_some(self.revision)
    }

    /// Returns the ID of the session opened by the request at `revision`.
    pub(super) fn session(self, revision: Revision) -> SessionId {
        SessionId((revision - 1 + self.shift % IDS) % IDS + 1)
    }
}
