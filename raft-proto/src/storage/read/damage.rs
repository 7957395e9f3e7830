//! Entries that the disk has damaged, and their repair.
//!
//! A damaged entry stays in the log: its index and its term are known, and only its bytes cannot be read. Recovery finds
//! such entries (`salvage.rs`), and so does every read. The endpoint gets an intact copy from elsewhere. It is appended like a
//! moved copy, so a crash during a repair changes nothing.

use super::damaged_entries::without_payload;
use crate::storage::format::names::segment_name;
use crate::storage::write::append::Pending;
use crate::storage::{Storage, StorageEvent};
use crate::types::{Entry, FIRST_INDEX, FileName, GroupId, Index, Position, Revision};

impl Storage {
    /// The damaged entries of a group, ascending.
    pub fn damaged(&self, group: GroupId) -> impl Iterator<Item = Index> + '_ {
        self.groups.get(&group).into_iter().flat_map(|log| {
            // The locations follow a truncation only when it is written. The durable index follows at once.
            let is_present = |index: &Index| (log.readable_from..=log.durable()).contains(index);
            log.locations.damaged.0.keys().copied().filter(is_present)
        })
    }

    /// If the open has found damaged entries in a group: the entry before the first one, and the last revision through that.
    /// The bootstrap entry does not count: the checkpoint has a copy, from which a server repairs it.
    pub fn before_damage(&self, group: GroupId) -> Option<(Position, Revision)> {
        let log = self.groups.get(&group)?;
        let row = log.locations.damaged.0.get(&self.damaged(group).find(|&index| index > FIRST_INDEX)?)?.as_ref()?;
        let index = row.index - 1;
        Some((Position { term: log.appended.term_at(index)?, index }, row.revision_before()))
    }

    /// The file that holds an entry, and the offset of its batch there.
    pub fn location(&self, group: GroupId, index: Index) -> Option<(FileName, u64)> {
        let location = self.groups.get(&group)?.locations.location(index)?;
        Some((segment_name(location.segment), location.offset()))
    }

    /// Appends those of these entries that are intact copies of damaged ones, and returns how many they are.
    /// [`StorageEvent::Damage`] follows when they are durable. Takes none while earlier copies of the group are on their
    /// way. Takes them on a full disk, too: the snapshot that frees space may need these entries applied.
    pub fn repair(&mut self, group: GroupId, entries: Vec<Entry>) -> usize {
        let log = self.groups.get(&group).filter(|_| !self.reads.is_moving(group));
        let Some(log) = log else { return 0 };
        let copy = |entry: Entry| {
            let row = log.locations.damaged.0.get(&entry.index)?;
            // Index and term name one entry (§5.3). The row has its checksum, too.
            let is_same = log.appended.term_at(entry.index) == Some(entry.term)
                && row.as_ref().is_none_or(|row| *row == without_payload(&entry));
            let from = log.locations.location(entry.index)?;
            (is_same && entry.is_intact()).then_some(Pending::Moved { group, entry, from })
        };
        let copies: Vec<Pending> = entries.into_iter().filter_map(copy).collect();
        let count = copies.len();
        self.reads.begin_moving(group, count);
        copies.into_iter().for_each(|copy| self.push_pending(copy));
        count
    }

    /// Reports that the damaged entries of a group have changed.
    pub(in crate::storage) fn report_damage(&mut self, group: GroupId) {
        let event = StorageEvent::Damage { group };
        if self.events.last() != Some(&event) {
            self.events.push(event);
        }
    }
}
