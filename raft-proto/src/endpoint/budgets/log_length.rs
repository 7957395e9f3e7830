//! The length of the log: which groups are snapshotted when, and what frees the oldest segment.
//!
//! A group is snapshotted when its own part of the log has grown long. When the whole log is longer than `log_bytes`,
//! there are two ways to shorten it:
//! - If half of the log is dead, free the oldest segment, group by group. A group with little in it is copied to the
//!   end of the log, so that an idle group neither keeps the segment nor is snapshotted again and again. The others are
//!   snapshotted. If their snapshots are slow or hang while the log grows on, they are copied, too.
//! - If more than half of the log is live, copying would free little. Snapshot the groups that have most of it.
//!
//! Segments that are free leave the log at the next rotation. The work does not wait for that: with one segment freed for each
//! that is written, the log would never get shorter.
//!
//! A full disk counts as a log that is too long: then only snapshots free anything, and only those that are shorter than the
//! log, of the groups in the oldest segment. They are taken in rounds, because storage can find out only between snapshots
//! that the disk has space again. Only entries that are not applied are copied then, if they are few: no snapshot frees them, and
//! while a majority is full they are not committed.
//!
//! So copying at most doubles the bytes written, and the log is at most twice as long as its live part or as
//! `log_bytes`.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::endpoint::context::Shared;
use crate::endpoint::multi::groups::{Groups, Slot};
use crate::storage::{Pinned, Storage};
use crate::types::{GroupId, Time};

/// How many groups are copied at once, at most: each costs a few reads and some records.
const MOST_MOVING: usize = 32;

/// How many snapshots that shorten the log are in progress at once, at most.
const MOST_TAKING: usize = 4;

/// If the log is still too long when so many segments were freed, copying does not shorten it: each write takes whole blocks,
/// and each segment a checkpoint. Then groups with little in the oldest segment are snapshotted, too.
const MOST_FREED_IN_VAIN: u32 = 64;

/// After that, a group whose snapshot is under way is copied at most so many bytes for each byte of new entries.
const MOST_COPIED_IN_VAIN: u64 = 4;

/// If nothing could be done, look again after this time.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// One step towards a shorter log.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Copies the part of a group in the oldest segment to the end of the log.
    Move(GroupId),
    /// Snapshots a group. If that is impossible and `or_move`, copies it.
    Snapshot { group: GroupId, or_move: bool },
    /// Truncates the log that a group keeps for servers that catch up.
    Cut(GroupId),
}

/// The steps that are being done for a shorter log.
#[derive(Debug, Default)]
pub(crate) struct LogLength {
    /// The oldest segment when `steps` were chosen.
    oldest: Option<u32>,
    /// The oldest segment when the log became too long.
    too_long_since: Option<u32>,
    /// Copying does not shorten the log: see [`MOST_FREED_IN_VAIN`].
    is_in_vain: bool,
    /// The [`Storage::appended_bytes`] that pay for the copies that were made then.
    paid_at: u64,
    steps: VecDeque<Step>,
    /// A step has begun something.
    has_begun: bool,
    look_again_at: Time,
    /// Groups whose snapshots were begun for it. They may be over.
    taking: Vec<GroupId>,
}

impl LogLength {
    /// Snapshots those of the touched groups whose log has grown long, and shortens the whole log if that is too long.
    pub(crate) fn limit(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared, touched: &[GroupId]) {
        for &id in touched {
            let last_bytes = groups.get(id).map_or(0, |slot| slot.group.snapshots.last_bytes());
            let longest_bytes = shared.settings.snapshot_log_bytes.max(4 * last_bytes);
            // That makes the next start quick, and a witness has no state to rebuild.
            if shared.log.storage.group_log_bytes(id) > longest_bytes && !shared.settings.is_witness {
                take_snapshot(now, groups, shared, id);
            }
        }
        let storage = &shared.log.storage;
        // A full disk gets its free segments at once, and may need no more.
        let is_too_long = if storage.has_capacity() {
            bytes_in_use(storage) > shared.settings.long_log_bytes()
        } else {
            storage.freed_bytes() == 0
        };
        if is_too_long {
            self.shorten(now, groups, shared);
        } else {
            self.too_long_since = None;
        }
    }

    fn shorten(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared) {
        let Some(oldest) = shared.log.storage.oldest_segment_in_use() else { return };
        if self.oldest != Some(oldest) || (self.is_over(groups, shared) && now >= self.look_again_at) {
            self.oldest = Some(oldest);
            self.has_begun = false;
            limit_retained(now, groups, shared);
            let storage = &shared.log.storage;
            let is_half_dead = 2 * storage.live_bytes() <= bytes_in_use(storage) && storage.has_capacity();
            let may_copy = oldest.saturating_sub(*self.too_long_since.get_or_insert(oldest)) < MOST_FREED_IN_VAIN;
            self.is_in_vain = !may_copy;
            self.steps =
                if is_half_dead { free_oldest(groups, shared, may_copy) } else { snapshot_longest(groups, shared) };
            if self.steps.is_empty() && !storage.has_capacity() {
                self.steps = move_unapplied(groups, storage);
                // Their length is an estimate. Storage abandons the copies if it has read more than fits.
                self.look_again_at = now + LOOK_AGAIN_AFTER;
            }
        }
        while let Some(step) = self.steps.pop_front() {
            if !self.take(now, groups, shared, step) {
                // Too many are in progress.
                return self.steps.push_front(step);
            }
        }
        if !self.has_begun && now >= self.look_again_at {
            self.look_again_at = now + LOOK_AGAIN_AFTER;
        }
    }

    /// Whether every step is done, and what the steps began has ended.
    fn is_over(&self, groups: &Groups, shared: &Shared) -> bool {
        let waits_for_snapshots = self.is_taking(groups) && !is_overdue(shared);
        self.steps.is_empty() && !waits_for_snapshots && shared.log.storage.moving_groups() == 0
    }

    fn is_taking(&self, groups: &Groups) -> bool {
        self.taking.iter().any(|&id| is_taken(groups, id))
    }

    /// Whether another snapshot may begin. On a full disk, a round ends before the next one begins.
    fn may_snapshot(&mut self, groups: &Groups, storage: &Storage) -> bool {
        if storage.has_capacity() || !self.is_taking(groups) {
            self.taking.retain(|&id| is_taken(groups, id));
        }
        self.taking.len() < MOST_TAKING && !storage.is_probing_capacity()
    }

    /// Takes a step. Returns false if it must wait for others.
    fn take(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared, step: Step) -> bool {
        match step {
            Step::Move(_) if shared.log.storage.moving_groups() >= MOST_MOVING => return false,
            Step::Move(id) => self.relocate(shared, id),
            Step::Cut(id) => {
                shared.counts.rare.logs_cut += 1;
                if let Some((group, mut cx)) = groups.enter(shared, now, id) {
                    group.snapshots.compact_all(&mut cx);
                }
            }
            Step::Snapshot { group, or_move } => {
                let is_taken = is_taken(groups, group);
                let must_wait = is_taken || !self.may_snapshot(groups, &shared.log.storage);
                if must_wait && !is_overdue(shared) {
                    return is_taken;
                }
                if is_taken && or_move && self.is_in_vain && !self.pay_for_copy(&shared.log.storage, group) {
                    return false;
                }
                if !must_wait && take_snapshot(now, groups, shared, group) {
                    self.has_begun = true;
                    self.taking.push(group);
                } else if or_move {
                    // The group is stopped or not started, or its host cannot write a snapshot in time.
                    self.relocate(shared, group);
                }
            }
        }
        true
    }

    /// Whether new entries have paid for the last copy. Without them, a slow snapshot would let the log be copied without end.
    fn pay_for_copy(&mut self, storage: &Storage, group: GroupId) -> bool {
        let is_paid = storage.appended_bytes() >= self.paid_at;
        if is_paid {
            let pinned = storage.groups_in_oldest_segment().into_iter().find(|pinned| pinned.group == group);
            self.paid_at = storage.appended_bytes() + pinned.map_or(0, |pinned| pinned.bytes / MOST_COPIED_IN_VAIN);
        }
        is_paid
    }

    fn relocate(&mut self, shared: &mut Shared, id: GroupId) {
        shared.counts.rare.relocations += 1;
        shared.log.storage.relocate(id);
        // Entries whose rows are damaged cannot be moved before they are repaired.
        self.has_begun |= shared.log.storage.moving_groups() > 0;
    }
}

/// The length of the log without the segments that the next rotation removes.
fn bytes_in_use(storage: &Storage) -> u64 {
    storage.log_bytes() - storage.freed_bytes()
}

fn take_snapshot(now: Time, groups: &mut Groups, shared: &mut Shared, id: GroupId) -> bool {
    groups.enter(shared, now, id).is_some_and(|(group, mut cx)| group.snapshots.take(&mut cx))
}

fn is_taken(groups: &Groups, id: GroupId) -> bool {
    groups.get(id).is_some_and(|slot| slot.group.snapshots.is_under_way())
}

/// Whether the log is half way from `log_bytes` to twice as much, which operators plan for it. It waits for no snapshot
/// then: a host that stands still never ends one.
fn is_overdue(shared: &Shared) -> bool {
    let storage = &shared.log.storage;
    storage.has_capacity() && bytes_in_use(storage) / 3 > shared.settings.log_bytes / 2
}

/// Steps that free the oldest segment.
fn free_oldest(groups: &Groups, shared: &Shared, may_copy: bool) -> VecDeque<Step> {
    let is_small = |bytes: u64| may_copy && bytes <= shared.settings.segment_bytes / 8;
    let recorded = |id: GroupId| groups.get(id).map_or(0, |slot| slot.group.snapshots.recorded());
    let step = |pinned: Pinned| match is_small(pinned.bytes) {
        true => Step::Move(pinned.group),
        false if pinned.last <= recorded(pinned.group) => Step::Cut(pinned.group),
        false => Step::Snapshot { group: pinned.group, or_move: true },
    };
    shared.log.storage.groups_in_oldest_segment().into_iter().map(step).collect()
}

/// Steps that let a good part of the log die: snapshots of the groups whose log is at least half as long as the
/// longest. A group whose log is short compared with its last snapshot is left out: its snapshot would write much to
/// free little.
fn snapshot_longest(groups: &Groups, shared: &Shared) -> VecDeque<Step> {
    let storage = &shared.log.storage;
    let has_news = |slot: &&Slot| {
        let stored = storage.marked_index(slot.common.id);
        let is_behind = slot.common.raft().is_some_and(|raft| raft.snapshot_limit() > stored);
        !slot.group.snapshots.has_failed() && is_behind
    };
    let lengths = groups.iter().filter(has_news).map(|slot| (slot, storage.group_log_bytes(slot.common.id)));
    let pinned = if storage.has_capacity() { Vec::new() } else { storage.groups_in_oldest_segment() };
    let pinned: BTreeSet<_> = pinned.into_iter().map(|pinned| pinned.group).collect();
    let is_worth = |slot: &Slot, bytes: u64| {
        let state_bytes = slot.group.snapshots.last_bytes();
        match storage.has_capacity() {
            // A witness would take no more entries of this group.
            true if shared.settings.is_witness && slot.common.machine.is_far_behind => true,
            true => bytes >= state_bytes.min(shared.settings.log_bytes / 8),
            // A snapshot of a group that is not in the oldest segment frees nothing, and uses some of the last free space.
            false => storage.log_bytes() >= state_bytes && pinned.contains(&slot.common.id),
        }
    };
    let worth = lengths.filter(|(slot, bytes)| is_worth(slot, *bytes));
    let worth: Vec<_> = worth.map(|(slot, bytes)| (slot.common.id, bytes)).collect();
    let longest = worth.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
    let long = worth.into_iter().filter(|(_, bytes)| 2 * bytes >= longest);
    long.map(|(group, _)| Step::Snapshot { group, or_move: false }).collect()
}

/// Steps that free the oldest segment of a full disk, if only a few entries keep it that are not applied.
fn move_unapplied(groups: &Groups, storage: &Storage) -> VecDeque<Step> {
    let delivered = |id: GroupId| groups.raft(id).map(|raft| raft.delivered_index());
    let mut pinned = storage.groups_in_oldest_segment();
    let are_unapplied = pinned.iter().all(|it| delivered(it.group).is_some_and(|index| index < it.last));
    if !are_unapplied || !storage.can_spare(pinned.iter().map(|it| it.bytes).sum(), pinned.len()) {
        pinned.clear();
    }
    pinned.into_iter().map(|it| Step::Move(it.group)).collect()
}

/// What groups keep for servers that catch up fills at most half of `log_bytes`. The group that keeps most gives way
/// first.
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
    while total_bytes > shared.settings.log_bytes / 2
        && let Some((bytes, id)) = retained.pop()
    {
        shared.counts.rare.logs_cut += 1;
        if let Some((group, mut cx)) = groups.enter(shared, now, id) {
            group.snapshots.compact_all(&mut cx);
        }
        total_bytes -= bytes;
    }
}
