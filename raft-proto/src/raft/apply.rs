//! Which entries the state machine is given (§5.3): committed ones, in order, and no further than this server's disk.

use super::Raft;
use crate::types::{Entry, Index};

impl Raft {
    /// The next committed entries for the state machine, at most about `max_bytes` of them. Entries that are not on
    /// this server's disk yet are left for later. A witness has none.
    ///
    /// # Errors
    /// The next entries are no longer in memory: read this range (first and last index) from the log first.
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

    /// The state machine was given every entry through `index`.
    pub fn delivered(&mut self, index: Index) {
        let replica = &mut self.replica;
        let through = replica.commit.min(replica.durability.durable());
        assert!(index <= through, "only entries that are committed and on this server's disk are applied");
        replica.delivered = replica.delivered.max(index);
        replica.evict();
    }

    /// The state machine was replaced by the snapshot at `index`. The next entry that it is given follows the snapshot.
    pub fn restored(&mut self, index: Index) {
        self.replica.delivered = self.replica.delivered.max(index);
    }
}
