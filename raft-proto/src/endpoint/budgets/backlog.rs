//! What the state machines have not applied yet.
//!
//! An entry leaves the log only when a snapshot includes it, so not before it is applied. If a state machine is slow or stands
//! still, its group therefore takes no more entries at some point, before they fill the disk. The limit is `log_bytes` for
//! all groups together, besides one command of the greatest length: a command that was just committed is no sign of a slow
//! state machine. Beyond the limit, a group waits if it has more than its share. A witness applies nothing: what no snapshot includes
//! counts there.

use crate::endpoint::context::Shared;
use crate::endpoint::multi::groups::Groups;
use crate::types::{GroupId, GroupMap, Index};

/// What all groups have not applied yet.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// In bytes, of each group as of when it was last counted.
    total_bytes: u64,
    groups: GroupMap<Unapplied>,
}

/// The entries after `applied` through `through`. They are committed and on this server's disk.
#[derive(Clone, Copy, Debug, Default)]
struct Unapplied {
    applied: Index,
    through: Index,
    bytes: u64,
}

impl Unapplied {
    /// Counts what has become durable and what was applied since the last call. `entry_bytes` is the size of a range of
    /// entries. It is an estimate, so the count begins anew whenever everything is applied.
    fn advance(&mut self, applied: Index, through: Index, entry_bytes: impl Fn(Index, Index) -> u64) {
        let (applied, through) = (applied.max(self.applied), through.max(self.through));
        let left_bytes = match applied >= self.through {
            true => 0,
            false => self.bytes.saturating_sub(entry_bytes(self.applied + 1, applied)),
        };
        let bytes = left_bytes + entry_bytes(applied.max(self.through) + 1, through);
        *self = Self { applied, through, bytes };
    }
}

impl Backlog {
    /// Counts what a group has not applied, and decides whether it may take more entries.
    pub(crate) fn count(&mut self, groups: &mut Groups, shared: &Shared, id: GroupId) {
        let Some(common) = groups.common_mut(id) else { return };
        let Some(raft) = common.raft() else {
            // A group that has stopped takes no entries.
            self.total_bytes -= self.groups.remove(&id).map_or(0, |unapplied| unapplied.bytes);
            return;
        };
        let through = raft.commit_index().min(raft.durable_index());
        let unapplied = self.groups.get_or_default(id);
        self.total_bytes -= unapplied.bytes;
        let storage = &shared.log.storage;
        // Only a snapshot or a log start frees the entries of a witness.
        let applied = if raft.is_witness() { raft.compacted_index() } else { common.machine.applied.index };
        unapplied.advance(applied, through, |from, through| storage.entry_bytes(id, from, through));
        self.total_bytes += unapplied.bytes;
        let (bytes, settings) = (unapplied.bytes, &shared.settings);
        let most_bytes = settings.backlog_bytes();
        // The snapshot that a witness waits for may need the first commit of a new leader.
        let is_needed = raft.is_witness() && raft.term_at(raft.commit_index()) != Some(raft.hard_state().term);
        let has_too_much = self.total_bytes > most_bytes && bytes > most_bytes / self.groups.len() as u64;
        common.machine.is_far_behind = has_too_much && !is_needed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_that_wait_for_the_state_machine_count() {
        let ten_each = |from: Index, through: Index| (through + 1).saturating_sub(from) * 10;
        let mut unapplied = Unapplied::default();
        let mut count = |applied, through| {
            unapplied.advance(applied, through, ten_each);
            unapplied.bytes
        };
        assert_eq!([count(0, 100), count(30, 100), count(30, 120), count(110, 150)], [1000, 700, 900, 400]);
        assert_eq!(count(110, 90), 400, "a snapshot replaces the log, and is not durable yet");
        assert_eq!([count(200, 150), count(200, 205), count(205, 205)], [0, 50, 0]);
    }
}
