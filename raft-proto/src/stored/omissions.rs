//! The groups that must not start empty, because they have data that a restore did not bring to this directory.

use std::collections::BTreeMap;

use crate::storage::{Record, RecoveredGroup, Storage};
use crate::types::{GroupId, Mark};

/// The groups that the log marks as omitted. No bootstrap entry follows such a mark.
#[derive(Debug, Default)]
pub(crate) struct Omissions(BTreeMap<GroupId, Mark>);

impl Omissions {
    pub(crate) fn new(groups: &[RecoveredGroup]) -> Self {
        let marks = groups.iter().filter_map(|group| Some((group.group, group.mark()?)));
        // `collect` would sort first, and each instance of the sort adds to the size of the WebAssembly build.
        let mut omitted = BTreeMap::new();
        omitted.extend(marks.filter(|(_, mark)| matches!(mark, Mark::Omitted | Mark::ReportedOmitted)));
        Self(omitted)
    }

    pub(crate) fn contains(&self, id: GroupId) -> bool {
        self.0.contains_key(&id)
    }

    /// Whether the mark was written by the restore that created this directory.
    pub(crate) fn is_from_restore(&self, id: GroupId) -> bool {
        self.0.get(&id) == Some(&Mark::Omitted)
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// The marked groups, starting at `from`.
    pub(crate) fn ids_from(&self, from: GroupId) -> impl Iterator<Item = GroupId> {
        self.0.range(from..).map(|(id, _)| *id)
    }

    /// Marks a group that a peer has reported.
    pub(crate) fn add_reported(&mut self, storage: &mut Storage, id: GroupId) {
        self.0.insert(id, Mark::ReportedOmitted);
        storage.append(Record::mark(id, Mark::ReportedOmitted));
    }

    /// Forgets a mark, which the caller replaces with a lineage or a tombstone.
    pub(crate) fn remove(&mut self, id: GroupId) {
        self.0.remove(&id);
    }
}
