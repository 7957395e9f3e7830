//! Limits the in-memory cache of recent entries. The `cache_bytes` limit applies to the whole server, and a single
//! group may use all of it. When the groups together exceed it, entries are evicted first from the group whose log grew
//! least recently. Entries that will be needed again soon are evicted last, because reading one back requires reading
//! the entire log write that contains it.

use std::collections::BTreeMap;

use crate::endpoint::multi::groups::Groups;
use crate::types::{GroupId, GroupMap};

/// Tracks the cached entries of all groups.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// The sum of the groups' cache sizes when each was last counted, in bytes.
    total_bytes: usize,
    groups: GroupMap<Cached>,
    /// The groups that may have evictable entries, ordered by when they last grew.
    order: BTreeMap<u64, GroupId>,
    /// A logical clock that advances whenever a group's cache grows.
    clock: u64,
}

/// The cache usage of one group.
#[derive(Clone, Copy, Debug, Default)]
struct Cached {
    bytes: usize,
    /// The group's key in `order`, or 0 if it is not listed.
    place: u64,
}

impl Memory {
    /// Updates a group's cache usage.
    pub(crate) fn count(&mut self, groups: &Groups, id: GroupId) {
        let Some(raft) = groups.raft(id) else { return };
        let bytes = raft.cache_bytes();
        let cached = self.groups.get_or_default(id);
        self.total_bytes = self.total_bytes - cached.bytes + bytes;
        if (bytes > cached.bytes && cached.place != self.clock) || (bytes > 0 && cached.place == 0) {
            self.order.remove(&cached.place);
            self.clock += 1;
            cached.place = self.clock;
            self.order.insert(cached.place, id);
        }
        cached.bytes = bytes;
    }

    /// Stops tracking a group that is no longer running.
    pub(crate) fn forget(&mut self, id: GroupId) {
        let Cached { bytes, place } = self.groups.remove(&id).unwrap_or_default();
        self.total_bytes -= bytes;
        self.order.remove(&place);
    }

    /// Evicts entries until the total is within the limit. An entry is not evicted until it is committed and durable on
    /// this server. This runs at the start of end-of-iteration processing so that an iteration's entries remain
    /// observable afterward.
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
