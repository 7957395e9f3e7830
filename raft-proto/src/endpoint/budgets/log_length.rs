//! Bounds the size of the log by deciding when to snapshot each group and how to free the oldest segment.
//!
//! A group is snapshotted when its own part of the log has grown large. When the whole log exceeds `log_target_bytes`,
//! there are two ways to shrink it:
//! - If at least half of the log is dead, free the oldest segment group by group. A group with little data in the
//!   segment is copied to the end of the log, so that an idle group neither pins the segment nor is snapshotted
//!   repeatedly. The other groups are snapshotted. If their snapshots are slow or hang while the log keeps growing,
//!   they are copied as well.
//! - If more than half of the log is live, copying would free little space, so snapshot the groups that occupy the
//!   most.
//!
//! Freed segments are removed at the next rotation. Compaction does not wait for that, because the log would never
//! shrink if only one segment were freed per segment written.
//!
//! A full disk is treated like an oversized log. In that case only snapshots can free space, and only if they are
//! smaller than the log and belong to groups in the oldest segment. They are taken in rounds, because on a nearly full
//! disk, storage can detect that space is available again only between snapshots. The only entries copied on a full
//! disk are those that no snapshot can free, provided that there are few of them: the entries of a group that is not
//! running, and unapplied ones, which cannot commit while a majority of the disks is full.
//!
//! If a segment's file has been deleted, the oldest segments are freed until the log no longer includes it.
//! Only snapshots can free the deleted segment itself.
//!
//! As a result, copying at most doubles the bytes written, and the log is at most twice the size of its live data or of
//! `log_target_bytes`.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::endpoint::context::Shared;
use crate::endpoint::multi::groups::{Groups, Slot};
use crate::endpoint::multi::snapshot_permits::{MAX_CONCURRENT_SNAPSHOTS, Urgency};
use crate::endpoint::settings::Settings;
use crate::storage::{Pinned, Storage};
use crate::types::{GroupId, Time};

/// The maximum number of groups copied concurrently. Each copy costs a few reads and some records.
const MAX_CONCURRENT_MOVES: usize = 32;

/// If the log is still too large after this many segments have been freed, copying is considered futile. This can
/// happen because each write occupies whole blocks and each segment needs a checkpoint. Groups with little data in the
/// oldest segment are then snapshotted as well.
const MAX_FUTILE_SEGMENTS: u32 = 64;

/// Once copying is futile, the maximum number of bytes copied per newly appended byte for a group that cannot be
/// snapshotted in time.
const MAX_FUTILE_COPY_RATIO: u64 = 4;

/// The delay before retrying when no step could be started. It ends early once another segment's worth of entries has
/// been appended, because fast writes could otherwise fill the disk in the meantime.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// One step in shrinking the log.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Copies a group's data from the oldest segment to the end of the log.
    Move(GroupId),
    /// Snapshots a group. If that is impossible and `or_move` is set, copies the group instead.
    Snapshot { group: GroupId, or_move: bool },
    /// Discards the entries that a group retains for lagging servers.
    Cut(GroupId),
}

/// The state of the ongoing effort to shrink the log.
#[derive(Debug, Default)]
pub(crate) struct LogLength {
    /// The oldest segment when `steps` were chosen.
    oldest: Option<u32>,
    /// The oldest segment when the log became too large.
    too_long_since: Option<u32>,
    /// Whether copying has failed to shrink the log. See [`MAX_FUTILE_SEGMENTS`].
    is_copying_futile: bool,
    /// The value that [`Storage::appended_bytes`] must reach to pay for the copies made while copying is futile.
    paid_at: u64,
    steps: VecDeque<Step>,
    /// Whether any step has started a copy or a snapshot.
    has_begun: bool,
    retry_at: Time,
    /// The value of [`Storage::appended_bytes`] when `steps` were chosen.
    planned_at_bytes: u64,
    /// The groups whose snapshots were started to shrink the log. Some may have finished already.
    taking: Vec<GroupId>,
}

impl LogLength {
    /// Snapshots each touched group whose log has grown large, and shrinks the whole log if it is too large.
    pub(crate) fn limit(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared, touched: &[GroupId]) {
        for &id in touched {
            if groups.get(id).is_some_and(|slot| needs_snapshot(slot, shared)) {
                take_snapshot(now, groups, shared, id, Urgency::Routine);
            }
        }

        let storage = &shared.log.storage;
        // On a full disk, freed segments are removed immediately, which may already be enough.
        let is_too_long = if storage.has_capacity() {
            disk_bytes(storage) > shared.settings.long_log_bytes()
        } else {
            storage.freed_bytes() == 0
        };
        if is_too_long || lacks_entries(storage) {
            self.shorten(now, groups, shared);
        } else {
            self.too_long_since = None;
        }
    }

    fn shorten(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared) {
        let Some(oldest) = shared.log.storage.oldest_segment_in_use() else { return };
        let appended_bytes = shared.log.storage.appended_bytes();
        let is_due = now >= self.retry_at || appended_bytes >= self.planned_at_bytes + shared.settings.segment_bytes;
        if self.oldest != Some(oldest) || (self.is_over(groups, shared) && is_due) {
            self.oldest = Some(oldest);
            self.planned_at_bytes = appended_bytes;
            self.has_begun = false;
            limit_retained(now, groups, shared);
            let storage = &shared.log.storage;
            let is_half_dead = 2 * storage.live_bytes() <= bytes_in_use(storage) && storage.has_capacity();
            let may_copy = oldest.saturating_sub(*self.too_long_since.get_or_insert(oldest)) < MAX_FUTILE_SEGMENTS;
            self.is_copying_futile = !may_copy;
            self.steps = if is_half_dead || lacks_entries(storage) {
                free_oldest(groups, shared, may_copy)
            } else {
                snapshot_largest(groups, shared)
            };
            if self.steps.is_empty() && !storage.has_capacity() {
                self.steps = move_unapplied(groups, storage);
                // The entry sizes are estimates. Storage abandons the copies if it reads more data than fits.
                self.retry_at = now + RETRY_DELAY;
            }
        }

        while let Some(step) = self.steps.pop_front() {
            if !self.take(now, groups, shared, step) {
                // Too many steps are in progress.
                return self.steps.push_front(step);
            }
        }

        if !self.has_begun && now >= self.retry_at {
            self.retry_at = now + RETRY_DELAY;
        }
    }

    /// Returns whether all steps have been executed and the work that they started has finished.
    fn is_over(&self, groups: &Groups, shared: &Shared) -> bool {
        let waits_for_snapshots = self.is_taking(groups) && !is_overdue(&shared.log.storage, &shared.settings);
        self.steps.is_empty() && !waits_for_snapshots && shared.log.storage.moving_groups() == 0
    }

    fn is_taking(&self, groups: &Groups) -> bool {
        self.taking.iter().any(|&id| is_snapshotting(groups, id))
    }

    /// Returns whether another snapshot may start. On a full disk, each round must finish before the next one starts.
    fn may_snapshot(&mut self, groups: &Groups, shared: &Shared) -> bool {
        let storage = &shared.log.storage;
        if storage.has_capacity() || !self.is_taking(groups) {
            self.taking.retain(|&id| is_snapshotting(groups, id));
        }
        self.taking.len() < MAX_CONCURRENT_SNAPSHOTS
            && shared.snapshot_permits.is_available(Urgency::Urgent)
            && !storage.is_probing_capacity()
    }

    /// Executes a step. Returns false if the step must wait for other steps.
    fn take(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared, step: Step) -> bool {
        match step {
            Step::Move(_) if shared.log.storage.moving_groups() >= MAX_CONCURRENT_MOVES => return false,
            Step::Move(id) => self.relocate(shared, id),
            Step::Cut(id) => {
                shared.counts.rare.logs_cut += 1;
                if let Some((group, mut cx)) = groups.enter(shared, now, id) {
                    group.snapshots.compact_all(&mut cx);
                }
            }
            Step::Snapshot { group, or_move } => {
                let is_snapshotting = is_snapshotting(groups, group);
                let must_wait = is_snapshotting || !self.may_snapshot(groups, shared);
                if must_wait && !is_overdue(&shared.log.storage, &shared.settings) {
                    return is_snapshotting;
                }

                if !must_wait && take_snapshot(now, groups, shared, group, Urgency::Urgent) {
                    self.has_begun = true;
                    self.taking.push(group);
                } else if or_move {
                    // The group is stopped or not started, its entries are not committed, or the application cannot
                    // write a snapshot in time.
                    if self.is_copying_futile && !self.pay_for_copy(&shared.log.storage, group) {
                        return false;
                    }
                    self.relocate(shared, group);
                }
            }
        }
        true
    }

    /// Returns whether enough new entries have been appended to pay for the last copy and, if so, charges for the next
    /// one. Without this, a slow or impossible snapshot would cause the log to be copied endlessly.
    fn pay_for_copy(&mut self, storage: &Storage, group: GroupId) -> bool {
        let is_paid = storage.appended_bytes() >= self.paid_at;
        if is_paid {
            let pinned = storage.groups_in_oldest_segment().into_iter().find(|pinned| pinned.group == group);
            self.paid_at = storage.appended_bytes() + pinned.map_or(0, |pinned| pinned.bytes / MAX_FUTILE_COPY_RATIO);
        }
        is_paid
    }

    fn relocate(&mut self, shared: &mut Shared, id: GroupId) {
        shared.counts.rare.relocations += 1;
        shared.log.storage.relocate(id);
        // Entries with corrupt rows cannot be moved until they are repaired.
        self.has_begun |= shared.log.storage.moving_groups() > 0;
    }
}

/// Returns whether a group needs a snapshot for its own sake, even if that would not free a segment.
///
/// On a full server, the snapshot speeds up the next start. A witness has no state to rebuild, but once it has stopped
/// accepting a group's entries, it needs a snapshot to resume.
fn needs_snapshot(slot: &Slot, shared: &Shared) -> bool {
    let (storage, settings) = (&shared.log.storage, &shared.settings);
    if settings.is_witness {
        slot.common.machine.is_far_behind && storage.has_capacity()
    } else {
        storage.group_log_bytes(slot.common.id) > settings.snapshot_log_bytes.max(4 * slot.group.snapshots.last_bytes())
    }
}

/// Returns the log size, excluding the segments that the next rotation will remove.
fn bytes_in_use(storage: &Storage) -> u64 {
    storage.log_bytes() - storage.freed_bytes()
}

/// Like [`bytes_in_use`], but includes the unused ends of the segments, which can double the size if batches are large.
fn disk_bytes(storage: &Storage) -> u64 {
    bytes_in_use(storage) + storage.unused_bytes()
}

/// Returns whether live entries may be in a segment whose file has been deleted.
fn lacks_entries(storage: &Storage) -> bool {
    storage.lacks_segment() && storage.freed_bytes() == 0
}

fn take_snapshot(now: Time, groups: &mut Groups, shared: &mut Shared, id: GroupId, urgency: Urgency) -> bool {
    groups.enter(shared, now, id).is_some_and(|(group, mut cx)| group.snapshots.take(&mut cx, urgency))
}

fn is_snapshotting(groups: &Groups, id: GroupId) -> bool {
    groups.get(id).is_some_and(|slot| slot.group.snapshots.is_in_progress())
}

/// Returns whether the log is halfway between `log_target_bytes` and twice that size, which is the space that operators
/// reserve. From then on, compaction does not wait for snapshots, because a stalled application would never finish one.
pub(crate) fn is_overdue(storage: &Storage, settings: &Settings) -> bool {
    storage.has_capacity() && disk_bytes(storage) / 3 > settings.log_target_bytes / 2
}

/// Plans the steps that free the oldest segment.
fn free_oldest(groups: &Groups, shared: &Shared, may_copy: bool) -> VecDeque<Step> {
    let is_readable = !shared.log.storage.lacks_oldest_segment();
    let is_small = |bytes: u64| may_copy && is_readable && bytes <= shared.settings.segment_bytes / 8;
    let recorded = |id: GroupId| groups.get(id).map_or(0, |slot| slot.group.snapshots.recorded());
    let step = |pinned: Pinned| {
        if is_small(pinned.bytes) {
            Step::Move(pinned.group)
        } else if pinned.last <= recorded(pinned.group) {
            Step::Cut(pinned.group)
        } else {
            Step::Snapshot { group: pinned.group, or_move: is_readable }
        }
    };
    shared.log.storage.groups_in_oldest_segment().into_iter().map(step).collect()
}

/// Plans snapshots that make a large part of the log obsolete, by selecting the groups whose log is at least half as
/// large as the largest. A group whose log is small compared with its last snapshot is skipped, because its snapshot
/// would write a lot of data to free little space.
fn snapshot_largest(groups: &Groups, shared: &Shared) -> VecDeque<Step> {
    let storage = &shared.log.storage;
    let has_new_entries = |slot: &&Slot| {
        let stored = storage.marked_index(slot.common.id);
        let is_behind = slot.common.raft().is_some_and(|raft| raft.snapshot_limit() > stored);
        !slot.group.snapshots.has_failed() && is_behind
    };
    let lengths = groups.iter().filter(has_new_entries).map(|slot| (slot, storage.group_log_bytes(slot.common.id)));

    let pinned = if storage.has_capacity() { Vec::new() } else { storage.groups_in_oldest_segment() };
    let pinned: BTreeSet<_> = pinned.into_iter().map(|pinned| pinned.group).collect();
    let is_worth = |slot: &Slot, bytes: u64| {
        let state_bytes = slot.group.snapshots.last_bytes();
        if storage.has_capacity() {
            bytes >= state_bytes.min(shared.settings.log_target_bytes / 8)
        } else {
            // Snapshotting a group that is not in the oldest segment frees nothing and consumes scarce disk space.
            storage.log_bytes() >= state_bytes && pinned.contains(&slot.common.id)
        }
    };
    let worth = lengths.filter(|(slot, bytes)| is_worth(slot, *bytes));
    let worth: Vec<_> = worth.map(|(slot, bytes)| (slot.common.id, bytes)).collect();

    let longest = worth.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
    let long = worth.into_iter().filter(|(_, bytes)| 2 * bytes >= longest);
    long.map(|(group, _)| Step::Snapshot { group, or_move: false }).collect()
}

/// Plans the steps that free the oldest segment on a full disk if it is pinned only by a few entries that are unapplied
/// or belong to a group that is not running.
fn move_unapplied(groups: &Groups, storage: &Storage) -> VecDeque<Step> {
    let delivered = |id: GroupId| groups.raft(id).map(|raft| raft.delivered_index());
    let mut pinned = storage.groups_in_oldest_segment();
    let are_unapplied = pinned.iter().all(|it| delivered(it.group).is_none_or(|index| index < it.last));
    if !are_unapplied || !storage.can_spare(pinned.iter().map(|it| it.bytes).sum(), pinned.len()) {
        pinned.clear();
    }
    pinned.into_iter().map(|it| Step::Move(it.group)).collect()
}

/// Limits the entries retained for lagging servers to half of `log_target_bytes`. The group that retains the most is
/// compacted first.
fn limit_retained(now: Time, groups: &mut Groups, shared: &mut Shared) {
    let mut retained = Vec::new();
    for id in groups.ids_where(|slot| slot.group.snapshots.retains()) {
        if let Some((group, mut cx)) = groups.enter(shared, now, id) {
            group.snapshots.compact(&mut cx);
        }
        retained.push((shared.log.storage.kept_bytes(id), id));
    }

    retained.sort_unstable();
    let mut total_bytes: u64 = retained.iter().map(|(bytes, _)| bytes).sum();
    while total_bytes > shared.settings.log_target_bytes / 2
        && let Some((bytes, id)) = retained.pop()
    {
        shared.counts.rare.logs_cut += 1;
        if let Some((group, mut cx)) = groups.enter(shared, now, id) {
            group.snapshots.compact_all(&mut cx);
        }
        total_bytes -= bytes;
    }
}
