//! A map that keeps its keys in insertion order, like a Python `dict`.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::LazyLock;

use crate::entry::Entry;
use crate::tree::Tree;

/// The hash is secret so that clients cannot choose colliding keys. It has no effect on the order of the entries.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Increases in insertion order. Unlike an index, it does not change when earlier entries are removed.
type Serial = u64;

/// The hash of a key, and the serial of its entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(Rust, packed(4))]
struct Slot {
    hash: u32,
    serial: Serial,
}

fn hash_of(key: &[u8]) -> u32 {
    HASHER.hash_one(key) as u32
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Map {
    entries: Tree<(Serial, Entry)>,
    /// Sorted.
    hashes: Tree<Slot>,
}

/// Where a key is in the two trees. For a missing key, `hash_index` is where its hash belongs.
struct Place<'a> {
    hash_index: usize,
    found: Option<(usize, &'a (Serial, Entry))>,
}

impl Map {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn range(&self, range: Range<usize>) -> impl Iterator<Item = &Entry> {
        self.entries.range(range).map(|(_, entry)| entry)
    }

    fn find(&self, hash: u32, key: &[u8]) -> Place<'_> {
        let mut first_serial = 0;
        loop {
            let (hash_index, next) = self.hashes.seek(|slot| *slot < Slot { hash, serial: first_serial });
            let Some(&Slot { serial, .. }) = next.filter(|slot| slot.hash == hash) else {
                return Place { hash_index, found: None };
            };

            let (index, candidate) = self.entries.seek(|(other, _)| *other < serial);
            let candidate = candidate.expect("every hash has an entry");
            if candidate.1.key() == key {
                return Place { hash_index, found: Some((index, candidate)) };
            }
            first_serial = serial + 1;
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Entry> {
        let hash = hash_of(key);
        let &Slot { serial, .. } = self.hashes.first(|slot| slot.hash < hash).filter(|slot| slot.hash == hash)?;
        let (_, entry) = self.entries.first(|(other, _)| *other < serial)?;
        if entry.key() == key { Some(entry) } else { self.find(hash, key).found.map(|(_, (_, entry))| entry) }
    }

    /// Adds an entry at the end, or replaces and returns the one with the same key.
    pub(crate) fn put(&mut self, entry: Entry) -> Option<Entry> {
        let hash = hash_of(entry.key());
        let Place { hash_index, found } = self.find(hash, entry.key());
        if let Some((index, &(serial, _))) = found {
            return Some(self.entries.replace(index, (serial, entry)).1);
        }

        let serial = self.entries.last().map_or(0, |(last, _)| last + 1);
        self.hashes.insert(hash_index, Slot { hash, serial });
        self.entries.insert(self.entries.len(), (serial, entry));
        None
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let Place { hash_index, found } = self.find(hash_of(key), key);
        let (index, _) = found?;
        self.hashes.remove(hash_index);
        Some(self.entries.remove(index).1)
    }

    /// Returns the old and the new entry of each key whose value differs from the one in `earlier`.
    pub(crate) fn changes_since<'a>(&'a self, earlier: &'a Self) -> Vec<(Option<&'a Entry>, Option<&'a Entry>)> {
        let [old, new] = earlier.entries.unshared(&self.entries);
        // Most of these are unchanged neighbors of a change, which have the same serial on both sides.
        let is_in = |side: &[&(Serial, Entry)], item: &(Serial, Entry)| {
            side.binary_search_by_key(&item.0, |other| other.0).is_ok_and(|index| side[index] == item)
        };

        let replaced = old.iter().filter(|item| !is_in(&new, item)).map(|(_, old)| (Some(old), self.get(old.key())));
        let added = new.iter().filter(|item| !is_in(&old, item) && earlier.get(item.1.key()).is_none());
        replaced.filter(|(old, new)| old != new).chain(added.map(|(_, new)| (None, Some(new)))).collect()
    }
}

/// The keys must be distinct.
impl FromIterator<Entry> for Map {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let entries: Tree<(Serial, Entry)> = (0..).zip(entries).collect();

        // The tree reuses the memory of each bucket, whereas the allocator would keep that of one large vector.
        let mut buckets = Vec::from_iter((0..=u8::MAX).map(|_| Vec::with_capacity(entries.len() / 240)));
        for (serial, entry) in entries.range(0..entries.len()) {
            let hash = hash_of(entry.key());
            buckets[usize::from(hash.to_be_bytes()[0])].push(Slot { hash, serial: *serial });
        }
        buckets.iter_mut().for_each(|bucket| bucket.sort_unstable());
        Self { entries, hashes: buckets.into_iter().flatten().collect() }
    }
}
