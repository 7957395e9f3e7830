//! Recent key changes, retained for watches.
//!
//! A watch's only state is a revision, which its client stores. Because the history is replicated and included in
//! snapshots, a watch can resume on any member, even after a restart.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::checksum::{self, Sum};
use crate::error::Error;
use crate::keys::{Item, KvResponse};

/// The maximum size of the history. The oldest changes are discarded first.
pub(super) const HISTORY_BYTES: usize = if cfg!(test) { 16 << 10 } else { 4 << 20 };
/// Once a response reaches this size, it stops at the end of the current revision.
const ANSWER_BYTES: usize = HISTORY_BYTES / 16;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    changes: VecDeque<Item>,
    pub(crate) bytes: usize,
    /// The revision of the last discarded change. All changes with higher revisions are retained.
    pub(crate) forgotten: u64,
    /// The checksum of `changes`.
    #[serde(skip)]
    pub(super) sum: Sum,
}

impl History {
    pub(super) fn record(&mut self, change: Item) {
        self.bytes += change.cost_bytes();
        self.sum.add(checksum::of_change(&change));
        self.changes.push_back(change);
        while self.bytes > HISTORY_BYTES
            && let Some(oldest) = self.changes.pop_front()
        {
            self.bytes -= oldest.cost_bytes();
            self.sum.remove(checksum::of_change(&oldest));
            self.forgotten = oldest.revision;
        }
    }

    pub(super) fn recompute_sum(&mut self) {
        self.sum = Sum::default();
        for change in &self.changes {
            self.sum.add(checksum::of_change(change));
        }
    }

    /// Returns the next changes after revision `after`, given that the state is at revision `current`. The changes of
    /// one revision are never split across responses.
    pub(super) fn after(&self, prefix: &str, after: u64, current: u64) -> Result<KvResponse, Error> {
        if after < self.forgotten {
            return Err(Error::Compacted { oldest: self.forgotten });
        }

        let first = self.changes.partition_point(|change| change.revision <= after);
        let (mut items, mut bytes) = (Vec::<Item>::new(), 0);
        for change in self.changes.range(first..).filter(|change| change.key.starts_with(prefix)) {
            if let Some(last) = items.last().filter(|last| bytes >= ANSWER_BYTES && last.revision < change.revision) {
                return Ok(KvResponse { revision: last.revision, items });
            }
            bytes += change.cost_bytes();
            items.push(change.clone());
        }

        Ok(KvResponse { revision: current.max(after), items })
    }
}
