//! Recent entries in memory. The limit `cache_bytes` is the server's. Each group may use all of it; when several groups
//! would exceed it, the one whose log did not grow for the longest time gives way first. Entries that are needed again soon go
//! last: to read one of them back takes the whole log write that holds it.

use std::collections::BTreeMap;

use crate::endpoint::multi::groups::Groups;
use crate::types::{GroupId, GroupMap};

/// The entries that all groups keep in memory.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// In bytes, of each group as of when it was last counted.
    total_bytes: usize,
    groups: GroupMap<Cached>,
    /// Groups that may have entries to give, by when they last grew.
    order: BTreeMap<u64, GroupId>,
    /// Counts every growth.
    clock: u64,
}

/// The entries that one group keeps.
#[derive(Clone, Copy, Debug, Default)]
struct Cached {
    bytes: usize,
    /// Its place in the order, or 0.
    place: u64,
}

impl Memory {
    /// Counts what a group keeps.
    pub(crate) fn count(&mut self, groups: &Groups, id: GroupId) {
        let Some(raft) = groups.raft(id) else { return };
        let bytes = raft.cache_bytes();
        let cached = self.groups.get_or_default(id);
        self.total_bytes = self.total_bytes - cached.bytes + bytes;
        if bytes > cached.bytes || (bytes > 0 && cached.place == 0) {
            self.order.remove(&cached.place);
            self.clock += 1;
            cached.place = self.clock;
            self.order.insert(cached.place, id);
        }
        cached.bytes = bytes;
    }

    /// A group has ended.
    pub(crate) fn forget(&mut self, id: GroupId) {
        let Cached { bytes, place } = self.groups.remove(&id).unwrap_or_default();
        self.total_bytes -= bytes;
        self.order.remove(&place);
    }

    /// Drops entries until all groups together are within the limit. An entry stays until it is committed and on this
    /// server's own disk. Runs at the beginning of an iteration's end, so that the entries of an iteration can be seen after it.
    pub(crate) fn trim(&mut self, groups: &mut Groups, limit_bytes: usize) {
        for spares_needed in [true, false] {
            let mut from = 0;
            while self.total_bytes > limit_bytes
                && let Some((&place, &id)) = self.order.range(from..).next()
            {
                from = place + 1;
                let (Some(cached), Some(common)) = (self.groups.get_mut(&id), groups.common_mut(id)) else { continue };
                let kept_bytes = cached.bytes.saturating_sub(self.total_bytes - limit_bytes);
                let bytes = common.run(|raft| {
                    raft.shrink_cache(kept_bytes.max(if spares_needed { raft.needed_cache_bytes() } else { 0 }));
                    raft.cache_bytes()
                });
                let bytes = bytes.unwrap_or(0);
                self.total_bytes = self.total_bytes - cached.bytes + bytes;
                cached.bytes = bytes;
                if bytes == 0 || (!spares_needed && self.total_bytes > limit_bytes) {
                    self.order.remove(&std::mem::take(&mut cached.place));
                }
            }
        }
    }
}
