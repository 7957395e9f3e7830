//! Which entries of a group the disk has damaged. `damage.rs` repairs them.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::types::{Entry, Index};

/// The damaged entries of one group, each without its payload. `None` if its row could not be read either.
#[derive(Debug, Default)]
pub(crate) struct DamagedEntries(pub(crate) BTreeMap<Index, Option<Entry>>);

/// What the row of an entry says.
pub(crate) fn without_payload(entry: &Entry) -> Entry {
    Entry { payload: Bytes::new(), ..entry.clone() }
}

impl DamagedEntries {
    /// Notes a damaged entry, as it was read. Returns whether that is news.
    pub(crate) fn insert(&mut self, index: Index, found: Option<&Entry>) -> bool {
        let is_news = !self.contains(index);
        let row = self.0.entry(index).or_default();
        *row = row.take().or(found.map(without_payload));
        is_news
    }

    /// An entry has a new copy. `damaged` is that copy, unless it is intact. Returns whether the entry is repaired.
    pub(crate) fn note_copy(&mut self, index: Index, damaged: Option<&Entry>) -> bool {
        match damaged {
            Some(_) => _ = self.insert(index, damaged),
            None => return self.0.remove(&index).is_some(),
        }
        false
    }

    /// Whether this entry is damaged.
    pub(crate) fn contains(&self, index: Index) -> bool {
        self.0.contains_key(&index)
    }

    /// Forgets the entries that leave the log.
    pub(crate) fn retain(&mut self, stays: impl Fn(Index) -> bool) {
        self.0.retain(|index, _| stays(*index));
    }

    /// Whether the row of some entry cannot be read. Such an entry cannot be moved.
    pub(crate) fn lacks_a_row(&self) -> bool {
        self.0.values().any(Option::is_none)
    }
}
