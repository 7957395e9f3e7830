//! Limits the backlog of entries that the state machines have not applied yet.
//!
//! An entry is removed from the log only once a snapshot includes it, which requires it to be applied. A group whose
//! state machine is slow or stalled must therefore stop accepting entries before they fill the disk. The limit for all
//! groups combined is `log_target_bytes` plus one maximum-size command, because a command that was just committed does
//! not indicate a slow state machine. Above the limit, a group is throttled if it exceeds its share. A witness does not
//! apply entries, so its backlog consists of the entries that are not covered by a snapshot.

use crate::endpoint::context::Shared;
use crate::endpoint::multi::groups::Groups;
use crate::types::{GroupId, GroupMap, Index};

/// The unapplied entries of all groups.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The sum of the groups' backlogs when each was last counted, in bytes.
    total_bytes: u64,
    groups: GroupMap<Unapplied>,
}

/// The entries after `applied`, up to and including `through`. They are committed and durable on this server.
#[derive(Clone, Copy, Debug, Default)]
struct Unapplied {
    applied: Index,
    through: Index,
    bytes: u64,
}

impl Unapplied {
    /// Accounts for the entries that became durable or were applied since the last call. `entry_bytes` returns the size
    /// of a range of entries. Because that size is an estimate, the count is reset whenever all entries have been
    /// applied.
    fn advance(&mut self, applied: Index, through: Index, entry_bytes: impl Fn(Index, Index) -> u64) {
        let (applied, through) = (applied.max(self.applied), through.max(self.through));
        let left_bytes =
            if applied >= self.through { 0 } else { self.bytes.saturating_sub(entry_bytes(self.applied + 1, applied)) };
        let bytes = left_bytes + entry_bytes(applied.max(self.through) + 1, through);
        *self = Self { applied, through, bytes };
    }
}

impl Backlog {
    /// Updates a group's backlog and decides whether the group may accept more entries.
    pub(crate) fn count(&mut self, groups: &mut Groups, shared: &Shared, id: GroupId) {
        let Some(common) = groups.common_mut(id) else { return };
        let Some(raft) = common.raft() else {
            // A stopped group does not accept entries.
            self.total_bytes -= self.groups.remove(&id).map_or(0, |unapplied| unapplied.bytes);
            return;
        };

        let through = raft.commit_index().min(raft.durable_index());
        let unapplied = self.groups.get_or_default(id);
        self.total_bytes -= unapplied.bytes;
        let storage = &shared.log.storage;
        // On a witness, entries are freed only by a snapshot or a log start.
        let applied = if raft.is_witness() { raft.compacted_index() } else { common.machine.applied.index };
        // One effect may be larger than the limit, which does not indicate a slow state machine either.
        let applied = applied.max(common.machine.parts_end.min(through));
        unapplied.advance(applied, through, |from, through| storage.entry_bytes(id, from, through));
        self.total_bytes += unapplied.bytes;

        let (bytes, settings) = (unapplied.bytes, &shared.settings);
        let max_bytes = settings.backlog_bytes();
        // The snapshot that a witness is waiting for may depend on a new leader's first commit.
        let is_needed = raft.is_witness() && raft.term_at(raft.commit_index()) != Some(raft.hard_state().term);
        let has_too_much = self.total_bytes > max_bytes && bytes > max_bytes / self.groups.len() as u64;
        common.machine.is_far_behind = has_too_much && !is_needed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unapplied_entries_count() {
        let ten_each = |from: Index, through: Index| (through + 1).saturating_sub(from) * 10;
        let mut unapplied = Unapplied::default();
        let mut count = |applied, through| {
            unapplied.advance(applied, through, ten_each);
            unapplied.bytes
        };
        assert_eq!([count(0, 100), count(30, 100), count(30, 120), count(110, 150)], [1000, 700, 900, 400]);
        assert_eq!(count(110, 90), 400, "a snapshot that is not yet durable replaces the log");
        assert_eq!([count(200, 150), count(200, 205), count(205, 205)], [0, 50, 0]);
    }
}
