//! The groups that are in the data directory, but not loaded.

use std::collections::BTreeMap;

use crate::endpoint::Endpoint;
use crate::storage::{RecoveredGroup, Storage};
use crate::stored::{Standing, StoredGroup};
use crate::types::GroupId;

/// The groups that have a bootstrap entry in the data directory and are not loaded.
#[derive(Debug)]
pub(crate) struct StoredGroups(pub(super) BTreeMap<GroupId, StoredGroup>);

impl StoredGroups {
    pub(crate) fn new(storage: &Storage, groups: Vec<RecoveredGroup>) -> Self {
        let stored = groups.into_iter().filter_map(|group| StoredGroup::decode(storage, group));
        Self(stored.map(|group| (group.log.group, group)).collect())
    }

    pub(crate) fn get(&self, id: GroupId) -> Option<&StoredGroup> {
        self.0.get(&id)
    }

    /// The IDs in ascending order, starting at `from`.
    pub(crate) fn ids_from(&self, from: GroupId) -> impl Iterator<Item = GroupId> {
        self.0.range(from..).map(|(id, _)| *id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &StoredGroup> {
        self.0.values()
    }
}

impl Endpoint {
    /// Whether a group that is not loaded can start here. It need not be in the data directory.
    pub(super) fn standing(&self, id: GroupId) -> Standing {
        let log = &self.shared.log;
        match self.stored.get(id) {
            _ if self.is_deleted(id) => Standing::Deleted,
            Some(group) => group.standing(),
            None if !log.storage.admits(id) => Standing::Copy,
            None if log.omitted.is_from_restore(id) => Standing::Omitted,
            None => Standing::Startable,
        }
    }
}
