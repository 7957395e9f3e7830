//! What remains of deleted groups: the id and the lineage of each, for ever. Once its record is durable, a tombstone is a part of
//! every manifest. In checkpoints, it would be stored twice in each segment.

use serde::{Deserialize, Serialize};

use crate::types::{GroupId, Lineage};

/// The deleted groups, in order of id. A tree would take twice the memory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tombstones(Vec<(GroupId, Lineage)>);

impl Tombstones {
    /// The lineage of a group, if it is deleted.
    pub(crate) fn get(&self, group: GroupId) -> Option<Lineage> {
        self.find(group).ok().map(|at| self.0[at].1)
    }

    /// Adds a group, unless it is there already.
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
