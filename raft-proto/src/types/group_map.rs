//! A map keyed by group ID with constant-time lookups. Lookup speed matters because each log entry requires dozens of
//! them.

#![allow(clippy::disallowed_types, reason = "nothing iterates over the hash map")]

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, Hasher};

use super::GroupId;

/// A map from group IDs to values. It iterates in ID order, which keeps simulations deterministic.
///
/// The hash function is unkeyed, so use this map only for IDs chosen by the application, never for IDs supplied by a
/// peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMap<V> {
    values: HashMap<GroupId, V, BuildHasherDefault<IdHasher>>,
    ids: BTreeSet<GroupId>,
}

impl<V> Default for GroupMap<V> {
    fn default() -> Self {
        Self { values: HashMap::default(), ids: BTreeSet::new() }
    }
}

#[allow(missing_docs, reason = "the methods mirror those of the standard library's maps")]
impl<V> GroupMap<V> {
    pub fn len(&self) -> usize {
        self.values.len()
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    pub fn get(&self, id: &GroupId) -> Option<&V> {
        self.values.get(id)
    }

    pub fn get_mut(&mut self, id: &GroupId) -> Option<&mut V> {
        self.values.get_mut(id)
    }

    pub fn get_or_default(&mut self, id: GroupId) -> &mut V
    where
        V: Default,
    {
        self.values.entry(id).or_insert_with(|| {
            self.ids.insert(id);
            V::default()
        })
    }

    pub fn insert(&mut self, id: GroupId, value: V) -> Option<V> {
        self.ids.insert(id);
        self.values.insert(id, value)
    }

    pub fn remove(&mut self, id: &GroupId) -> Option<V> {
        self.ids.remove(id);
        if self.values.capacity() > 8 * (self.values.len() + 8) {
            self.values.shrink_to(2 * self.values.len());
        }
        self.values.remove(id)
    }

    pub fn ids(&self) -> &BTreeSet<GroupId> {
        &self.ids
    }

    pub fn iter(&self) -> impl Iterator<Item = (&GroupId, &V)> {
        self.ids.iter().map(|id| (id, &self.values[id]))
    }

    /// Calls `visit` with each value, in ID order.
    pub fn for_each_mut(&mut self, mut visit: impl FnMut(GroupId, &mut V)) {
        for id in &self.ids {
            visit(*id, self.values.get_mut(id).expect("every ID has a value"));
        }
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

/// A multiply-and-fold hash, in which every bit of the ID affects both the low and the high bits of the result.
#[derive(Default)]
struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(byte.into());
        }
    }

    fn write_u64(&mut self, id: u64) {
        let product = u128::from(self.0 ^ id) * 0x9e37_79b9_7f4a_7c15;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
