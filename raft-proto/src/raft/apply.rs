//! Delivery of entries to the state machine (§5.3). Entries are delivered in order, once they are both committed and
//! durable on this server.
//!
//! A diverged state machine is *suspended* while it waits for a snapshot. The server still votes, stores entries
//! and campaigns, because it may have entries that the others need, but it hands over leadership as soon as it can.

use super::Raft;
use crate::types::{Entry, Index};

/// The inverse of the share of the cache that may be filled with entries which neither the state machine nor a peer
/// needs. They only help a future leader. Freeing them early lets new entries reuse memory that is in the CPU cache.
const NEEDLESS_SHARE: usize = 8;

impl Raft {
    /// Returns the next committed entries to apply, up to roughly `max_bytes`. Entries that are not yet durable on this
    /// server are held back. The result is always empty on a witness.
    ///
    /// # Errors
    ///
    /// If the next entries are no longer in memory, returns the inclusive index range that the caller must read from
    /// disk.
    pub fn deliverable(&self, max_bytes: usize) -> Result<Vec<Entry>, (Index, Index)> {
        let replica = &self.replica;
        let through = replica.before_damage(replica.commit.min(replica.durability.durable()));
        if replica.delivered >= through || replica.pending_restore.is_some() || replica.options.is_witness {
            return Ok(Vec::new());
        }

        let from = replica.delivered + 1;
        if from < replica.log.cache_start() {
            return Err((from, through.min(replica.log.cache_start() - 1)));
        }
        Ok(replica.log.cached(from, through, max_bytes))
    }

    /// Whether delivery can continue from `part` to the entry at `end` without waiting for more entries, or else past
    /// the point at which a later leader has cut the log.
    pub fn can_deliver_rest_of(&self, part: &Entry, end: Index) -> bool {
        let through = self.replica.commit.min(self.replica.durability.durable());
        through >= end || self.term_at(through).is_some_and(|term| term > part.term)
    }

    /// Records that every entry up to and including `index` has been delivered to the state machine.
    pub fn delivered(&mut self, index: Index) {
        let peers = self.leadership().into_iter().flat_map(|leader| leader.peers.values());
        let needless = peers.map(|peer| peer.matched).fold(index, Index::min);

        let replica = &mut self.replica;
        let through = replica.commit.min(replica.durability.durable());
        assert!(index <= through, "only entries that are committed and on this server's disk are applied");
        replica.delivered = replica.delivered.max(index);
        replica.log.evict(needless, replica.options.cache_bytes / NEEDLESS_SHARE);
        replica.evict();
    }

    /// Records that the state machine was restored from the snapshot at `index`. Delivery resumes after that index.
    pub fn restored(&mut self, index: Index) {
        self.replica.delivered = self.replica.delivered.max(index);
        self.replica.is_suspended = false;
    }

    /// Records that the state machine is suspended until it is restored from a snapshot that includes every delivered
    /// entry. The caller must not deliver entries in the meantime.
    pub fn suspend(&mut self) {
        self.replica.is_suspended = true;
    }

    /// Whether the state machine is suspended.
    pub fn is_suspended(&self) -> bool {
        self.replica.is_suspended
    }
}
