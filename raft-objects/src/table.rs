//! The three kinds of tables. All of them are sequences of entries, and differ in what determines the order.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::entry::Entry;
use crate::map::Map;
use crate::tree::Tree;

/// The order of the variants is part of the snapshot format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// Distinct keys in insertion order.
    Map,
    /// Distinct keys in the order of their bytes.
    Sorted,
    /// Values without keys, at the positions that the writes specify.
    List,
}

#[derive(Clone, Debug)]
enum Entries {
    Map(Map),
    Sorted(Tree<Entry>),
    List(Tree<Entry>),
}

/// The old and the new entry of a key.
type Changed<'a> = (Option<&'a Entry>, Option<&'a Entry>);

/// The contents of one field.
#[derive(Clone, Debug)]
pub struct Table {
    entries: Entries,
    /// The sum of the entries' checksums.
    pub(crate) sum: u64,
}

impl Table {
    pub(crate) fn new(kind: Kind, entries: impl IntoIterator<Item = Entry>) -> Self {
        let mut sum = 0_u64;
        let entries = entries.into_iter().inspect(|entry| sum = sum.wrapping_add(entry.checksum()));
        let entries = match kind {
            Kind::Map => Entries::Map(entries.collect()),
            Kind::Sorted => Entries::Sorted(entries.collect()),
            Kind::List => Entries::List(entries.collect()),
        };
        Self { entries, sum }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self.entries {
            Entries::Map(_) => Kind::Map,
            Entries::Sorted(_) => Kind::Sorted,
            Entries::List(_) => Kind::List,
        }
    }

    /// Returns the old and the new entry of each key whose value differs between two versions of a table.
    pub(crate) fn changes<'a>(old: Option<&'a Self>, new: Option<&'a Self>) -> Vec<Changed<'a>> {
        let keyed = |table: Option<&'a Self>| {
            table.filter(|table| table.kind() != Kind::List).into_iter().flat_map(|it| it.range(0..it.count()))
        };
        match (old.map(|table| &table.entries), new.map(|table| &table.entries)) {
            (Some(Entries::Map(old)), Some(Entries::Map(new))) => new.changes_since(old),
            (Some(Entries::Sorted(old)), Some(Entries::Sorted(new))) => {
                let [replaced, written] = old.unshared(new);
                let replaced = replaced.into_iter().map(|entry| (Some(entry), search(new, entry.key()).1));
                let added = written.into_iter().filter(|entry| search(old, entry.key()).1.is_none());
                replaced.filter(|(old, new)| old != new).chain(added.map(|entry| (None, Some(entry)))).collect()
            }
            _ => keyed(old).map(|it| (Some(it), None)).chain(keyed(new).map(|it| (None, Some(it)))).collect(),
        }
    }

    /// Returns the number of entries.
    pub fn count(&self) -> usize {
        match &self.entries {
            Entries::Map(map) => map.len(),
            Entries::Sorted(tree) | Entries::List(tree) => tree.len(),
        }
    }

    /// Iterates over the entries in `range` that exist.
    pub fn range(&self, range: Range<usize>) -> Box<dyn Iterator<Item = &Entry> + '_> {
        match &self.entries {
            Entries::Map(map) => Box::new(map.range(range)),
            Entries::Sorted(tree) | Entries::List(tree) => Box::new(tree.range(range)),
        }
    }

    /// Returns the entry with this key.
    pub fn get(&self, key: &[u8]) -> Option<&Entry> {
        match &self.entries {
            Entries::Map(map) => map.get(key),
            Entries::Sorted(tree) => search(tree, key).1,
            Entries::List(_) => None,
        }
    }

    /// Returns the number of keys before `key` in a sorted table, and 0 in any other.
    pub fn rank(&self, key: &[u8]) -> usize {
        match &self.entries {
            Entries::Sorted(tree) => search(tree, key).0,
            Entries::Map(_) | Entries::List(_) => 0,
        }
    }

    /// Adds an entry to a table with keys, and returns the one that it replaces.
    pub(crate) fn put(&mut self, entry: Entry) -> Option<Entry> {
        self.sum = self.sum.wrapping_add(entry.checksum());
        let old = match &mut self.entries {
            Entries::Map(map) => map.put(entry),
            Entries::Sorted(tree) => match search(tree, entry.key()) {
                (index, Some(_)) => Some(tree.replace(index, entry)),
                (index, None) => {
                    tree.insert(index, entry);
                    None
                }
            },
            Entries::List(_) => unreachable!("a list has no keys"),
        };
        self.subtract(old)
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let old = match &mut self.entries {
            Entries::Map(map) => map.remove(key),
            Entries::Sorted(tree) => match search(tree, key) {
                (index, Some(_)) => Some(tree.remove(index)),
                (_, None) => None,
            },
            Entries::List(_) => None,
        };
        self.subtract(old)
    }

    /// Replaces a range of a list, which must exist.
    pub(crate) fn splice<'a>(&mut self, range: Range<usize>, values: impl Iterator<Item = &'a [u8]>) {
        let Entries::List(tree) = &mut self.entries else { unreachable!("only a list can be spliced") };
        for _ in range.clone() {
            self.sum = self.sum.wrapping_sub(tree.remove(range.start).checksum());
        }
        for (index, value) in (range.start..).zip(values) {
            let entry = Entry::new(&[], value);
            self.sum = self.sum.wrapping_add(entry.checksum());
            tree.insert(index, entry);
        }
    }

    fn subtract(&mut self, old: Option<Entry>) -> Option<Entry> {
        self.sum = self.sum.wrapping_sub(old.as_ref().map_or(0, Entry::checksum));
        old
    }
}

/// Returns the index of a key and its entry, or the index at which a missing key belongs.
fn search<'a>(sorted: &'a Tree<Entry>, key: &[u8]) -> (usize, Option<&'a Entry>) {
    let (index, next) = sorted.seek(|entry| entry.key() < key);
    (index, next.filter(|entry| entry.key() == key))
}
