//! Tombstones preserve the ID and lineage of each deleted group forever. Once its record is durable, a tombstone is
//! included in every manifest. Keeping it in checkpoints instead would store it twice per segment.

use serde::{Deserialize, Serialize};

use crate::types::{GroupId, Lineage};

/// The deleted groups, sorted by ID. A tree would use twice as much memory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tombstones(Vec<(GroupId, Lineage)>);

impl Tombstones {
    /// The lineage of a group, if it is deleted.
    pub(crate) fn get(&self, group: GroupId) -> Option<Lineage> {
        self.find(group).ok().map(|at| self.0[at].1)
    }

    /// The deleted groups from `from` on, in order.
    pub(crate) fn ids_from(&self, from: GroupId) -> impl Iterator<Item = GroupId> {
        self.0[self.find(from).unwrap_or_else(|at| at)..].iter().map(|(group, _)| *group)
    }

    /// Adds a group unless it is already present.
    pub(crate) fn insert(&mut self, group: GroupId, lineage: Lineage) {
        let Err(at) = self.find(group) else { return };
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(self.0.len() / 4 + 1);
        }
        self.0.insert(at, (group, lineage));
    }

    fn find(&self, group: GroupId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&group, |(id, _)| *id)
    }
}
