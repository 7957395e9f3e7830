//! Retains snapshots and log entries on a leader for servers that are catching up.
//!
//! After a new snapshot, the log can be truncated up to it and the older snapshot file can be deleted. If a leader did
//! both immediately, a server receiving the older snapshot would never catch up under a steady write load, because a
//! newer snapshot would always appear first. The leader therefore retains the snapshot that it is sending and the log
//! that follows it. It also retains the log for servers that are being sent entries from disk, until all the entries
//! they need are in memory.
//!
//! Retention has these limits:
//! - A snapshot is not retained for a server that has made no progress in storing it for [`HUNG_AFTER`] election
//!   timeouts, unless that server has the whole file and is verifying it.
//! - A group retains at most [`MAX_OLDER_SNAPSHOTS`] older snapshots.
//! - The data retained by all groups uses at most half of `log_target_bytes` (`budgets/log_length.rs`).
//! - Nothing is retained while the disk is full.
//!
//! If a limit forces the leader to truncate the log, the server still receives the whole snapshot, followed by another
//! one.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::{Snapshots, is_fit_to_send};
use crate::endpoint::context::Context;
use crate::endpoint::settings::Settings;
use crate::types::{Index, ServerId, SnapshotMeta, Time};

/// The number of election timeouts without progress after which nothing is retained for a server.
const HUNG_AFTER: u32 = 100;

/// Maximum number of snapshots that a group retains in addition to its latest one.
const MAX_OLDER_SNAPSHOTS: usize = 2;

/// The data that a group retains for servers that are catching up.
#[derive(Debug, Default)]
pub(super) struct Retained {
    assigned: BTreeMap<ServerId, Assignment>,
    /// When to next check whether the retained data is still needed.
    check_at: Option<Time>,
}

/// The snapshot assigned to a server that is catching up.
#[derive(Debug)]
struct Assignment {
    meta: SnapshotMeta,
    /// The highest number of bytes that the server has reported as stored.
    stored: u64,
    /// When `stored` last grew, or when the server last connected.
    moved_at: Time,
    /// Whether the file still exists. If so, the log after it also exists, unless it used too much space.
    is_kept: bool,
}

impl Assignment {
    fn is_needed(&self, now: Time, hung_after: Duration) -> bool {
        self.is_kept && now.since(self.moved_at) < hung_after
    }
}

impl Retained {
    pub(super) fn deadline(&self) -> Time {
        self.check_at.unwrap_or(Time::NEVER)
    }

    /// Whether it is time to check what is still needed.
    pub(super) fn take_due(&mut self, now: Time) -> bool {
        self.check_at.take_if(|at| *at <= now).is_some()
    }

    /// Cancels the periodic check because nothing is retained anymore.
    pub(super) fn stop_checking(&mut self) {
        self.check_at = None;
    }

    /// Records that a server stored more of its snapshot, or is still verifying the complete file.
    pub(super) fn note_stored(&mut self, now: Time, id: ServerId, bytes: u64) {
        let has_moved = |assigned: &&mut Assignment| bytes > assigned.stored || bytes == assigned.meta.file_bytes;
        if let Some(assigned) = self.assigned.get_mut(&id).filter(has_moved) {
            (assigned.stored, assigned.moved_at) = (bytes, now);
        }
    }

    /// Forgets which snapshot was assigned to a server.
    pub(super) fn forget(&mut self, id: ServerId) {
        self.assigned.remove(&id);
    }
}

fn hung_after(settings: &Settings) -> Duration {
    settings.election_timeout * HUNG_AFTER
}

impl Snapshots {
    /// Restarts the progress timer of a server that reconnected, because it may resume its snapshot transfer.
    pub(crate) fn on_peer_connected(&mut self, now: Time, id: ServerId) {
        if let Some(assigned) = self.retained.assigned.get_mut(&id) {
            assigned.moved_at = now;
        }
    }

    /// Whether the group retains more data than it needs for its own restart.
    pub(crate) fn retains(&self) -> bool {
        self.retained.check_at.is_some()
    }

    /// Chooses the snapshot to send to a server. An older snapshot is resumed if the server already has part of it and
    /// the log still contains every later entry. Otherwise, the latest snapshot is used. Returns `None` while the
    /// latest snapshot is corrupt or the replica has diverged.
    pub(super) fn choose_for(&mut self, cx: &mut Context<'_>, to: ServerId) -> Option<SnapshotMeta> {
        let (now, hung_after) = (cx.now, hung_after(cx.settings));
        let latest = cx.log.storage.snapshot(cx.common.id).filter(|_| is_fit_to_send(cx))?.clone();
        let compacted = cx.common.raft()?.compacted_index();

        let assigned = &mut self.retained.assigned;
        let before = assigned.get(&to);
        let can_continue =
            |it: &&Assignment| it.stored > 0 && it.is_needed(now, hung_after) && it.meta.position.index >= compacted;
        if let Some(before) = before.filter(can_continue) {
            return Some(before.meta.clone());
        }

        if before.is_none_or(|before| before.meta != latest) {
            // Only stored bytes count as progress; being assigned a newer snapshot does not.
            let moved_at = before.map_or(now, |before| before.moved_at);
            assigned.insert(to, Assignment { meta: latest.clone(), stored: 0, moved_at, is_kept: true });
        }
        Some(latest)
    }

    /// Truncates the log up to the latest snapshot, except for entries that servers still need to catch up.
    pub(crate) fn compact(&mut self, cx: &mut Context<'_>) {
        let needed = if cx.log.storage.has_capacity() { self.needed(cx) } else { None };
        self.compact_through(cx, needed.map_or(self.recorded, |needed| needed.min(self.recorded)));
    }

    /// Truncates the log up to the latest snapshot, even if servers still need more to catch up.
    pub(crate) fn compact_all(&mut self, cx: &mut Context<'_>) {
        self.compact_through(cx, self.recorded);
    }

    fn compact_through(&mut self, cx: &mut Context<'_>, through: Index) {
        let (now, hung_after, recorded) = (cx.now, hung_after(cx.settings), self.recorded);
        let assigned = self.retained.assigned.values().filter(|assigned| assigned.is_needed(now, hung_after));
        let mut kept: Vec<_> = assigned.map(|assigned| assigned.meta.clone()).collect();
        kept.retain(|meta| meta.position.index < recorded);
        kept.sort_by_key(|meta| Reverse(meta.position.index));
        kept.dedup();
        kept.truncate(if cx.log.storage.has_capacity() { MAX_OLDER_SNAPSHOTS } else { 0 });

        for assigned in self.retained.assigned.values_mut() {
            assigned.is_kept = assigned.meta.position.index >= recorded || kept.contains(&assigned.meta);
        }
        kept.extend(self.held_for_backups(cx));

        cx.log.storage.compact(cx.common.id, through, &kept);
        self.receiving.end_if_dropped(cx, recorded);
        let retains = through < recorded || !kept.is_empty();
        self.retained.check_at = retains.then(|| now + 2 * cx.settings.election_timeout);

        // An installed snapshot may be ahead of the entries delivered to the state machine.
        cx.common.run(|raft| raft.compact(through.min(raft.delivered_index())));
    }

    /// The index after which servers still need the log to catch up. Servers that need entries which have already been
    /// removed are ignored, because the log cannot help them.
    fn needed(&mut self, cx: &Context<'_>) -> Option<Index> {
        let (now, hung_after) = (cx.now, hung_after(cx.settings));
        let raft = cx.common.raft()?;
        let compacted = raft.compacted_index();

        // Forget servers that have their snapshot, and those to which this server no longer sends.
        let lacks = |id: ServerId, assigned: &Assignment| {
            raft.matched(id).is_some_and(|matched| matched < assigned.meta.position.index)
        };
        self.retained.assigned.retain(|&id, assigned| lacks(id, assigned));

        let assigned = self.retained.assigned.values().filter(|assigned| assigned.is_needed(now, hung_after));
        let assigned = assigned.map(|assigned| assigned.meta.position.index);
        assigned.chain(raft.last_indexes_of_slow_peers(now)).filter(|&index| index >= compacted).min()
    }
}
