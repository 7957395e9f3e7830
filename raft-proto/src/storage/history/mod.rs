//! The *history*: segments and snapshots that the server no longer needs, but retains for a while so that an operator
//! can read the log and recover a group to an earlier point (`reader.rs`).
//!
//! A file is *retired* by renaming it, and retired files form a queue. They leave it in order, when they expire or when
//! space is needed. The entries that follow a snapshot stay live until that snapshot is superseded, so their segments
//! are retired after it. A snapshot in the queue can therefore always be replayed up to the current end of the log.
//!
//! Most snapshots are not retained, because their state can be replayed from an earlier one. The application's code may
//! have changed at a restart, however, so the snapshot that a server started from is retained anyway. Such a snapshot
//! is *optional*: it leaves the queue first when space is needed, so that restarts never shorten the history.
//!
//! Architecture invariant: a server never reads a retired file, and neither the manifest nor the log refers to one.
//! Losing any of them only shortens the history.

pub(super) mod reader;
mod runs;
mod segments;
mod space;
pub(super) mod verify;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use self::space::Space;
use super::format::names::{is_optional, retired, retired_name, stored_snapshot};
use super::format::segment::BLOCK_BYTES;
use super::work::Purpose;
use super::{Storage, StorageEvent};
use crate::types::{DiskStep, DiskWork, FileName, GroupId, Index, WallTime};

/// How much history a server retains. The default retains nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HistoryLimits {
    /// How far back a recovery must be able to reach.
    pub period: Duration,
    /// The maximum total size of the retired files, in bytes.
    pub bytes: u64,
    /// The largest share of the available disk space that they may use, in percent (`space.rs`).
    pub percent: u64,
}

/// The queue of retired files.
#[derive(Debug, Default)]
pub(super) struct History {
    limits: HistoryLimits,
    /// Set for offline tools, which neither retire nor remove any file that belongs in the history.
    is_frozen: bool,
    files: VecDeque<Retired>,
    bytes: u64,
    last_number: u64,
    /// The time of day in seconds, or 0 while it is unknown.
    now_s: u64,
    space: Space,
    has_reported_large_snapshot: bool,
    /// For each group whose state was replaced by a received snapshot, the index of that snapshot.
    starts: BTreeMap<GroupId, Index>,
    /// For each group, the index of the snapshot that it had when the directory was opened.
    pub(super) snapshots_at_open: BTreeMap<GroupId, Index>,
}

/// A file in the queue.
#[derive(Debug)]
struct Retired {
    number: u64,
    /// When it was retired, in seconds since 1970, or 0 if the time was unknown.
    at_s: u64,
    file: FileName,
    bytes: u64,
    /// The group and last index of a snapshot, or `None` for a segment.
    snapshot: Option<(GroupId, Index)>,
    is_optional: bool,
}

impl History {
    /// Adds a file that an earlier incarnation retired. Ignores any other file.
    pub(super) fn found(&mut self, file: FileName, bytes: u64) {
        let Some((number, at_s, original)) = retired(&file) else { return };
        let (snapshot, is_optional) = (stored_snapshot(&original), is_optional(&file));
        self.insert(Retired { number, at_s, file, bytes, snapshot, is_optional });
    }

    fn insert(&mut self, mut file: Retired) {
        file.bytes = file.bytes.next_multiple_of(BLOCK_BYTES);
        self.bytes += file.bytes;
        self.last_number = self.last_number.max(file.number);
        self.files.insert(self.files.partition_point(|other| other.number < file.number), file);
    }

    /// Removes the oldest file if it has expired. Otherwise, frees space by removing the oldest optional snapshot or,
    /// if there is none, the oldest file.
    fn evict_one(&mut self) -> Option<Retired> {
        let has_expired = self.has_oldest_expired();
        let position = self.files.iter().position(|file| has_expired || file.is_optional).unwrap_or(0);
        self.files.remove(position).inspect(|file| self.bytes -= file.bytes)
    }

    /// The time between the snapshots that a group retains, in seconds. A mistake may be this much more recent than its
    /// base snapshot, so files are kept this much longer than the period.
    fn base_interval_s(&self) -> u64 {
        self.limits.period.as_secs() / 2
    }

    fn has_expired(&self, file: &Retired) -> bool {
        let lifetime_s = self.limits.period.as_secs().saturating_add(self.base_interval_s());
        file.at_s != 0 && self.now_s.saturating_sub(file.at_s) > lifetime_s
    }

    /// Whether the oldest file has expired. If it was retired while the clock was ahead, it expires with the next file
    /// that was not, instead of holding up the whole queue.
    fn has_oldest_expired(&self) -> bool {
        self.files.iter().find(|file| file.at_s <= self.now_s).is_some_and(|file| self.has_expired(file))
    }

    /// Whether a superseded snapshot is needed, because the group's previous base will leave the queue too soon.
    /// Otherwise it would only displace that base, from which the same state can be replayed.
    fn needs_base(&self, (group, index): (GroupId, Index), bytes: u64) -> bool {
        let mut later_bytes = 0;
        for file in self.files.iter().rev().filter(|file| !file.is_optional) {
            if file.snapshot.is_some_and(|(other, through)| other == group && through <= index) {
                let is_old = file.at_s != 0 && self.now_s.saturating_sub(file.at_s) >= self.base_interval_s();
                let left_bytes = self.budget_bytes().saturating_sub(file.bytes + later_bytes);
                return is_old || (bytes..=later_bytes).contains(&left_bytes);
            }
            later_bytes += file.bytes;
        }
        true
    }
}

impl Storage {
    /// Sets how much history to retain. Files beyond the new limits are removed by [`Storage::expire_history`].
    pub fn set_history_limits(&mut self, limits: HistoryLimits) {
        self.history.limits = limits;
    }

    /// Leaves all files that belong in the history exactly as they are, whatever the limits or the free disk space.
    pub fn freeze_history(&mut self) {
        self.history.is_frozen = true;
    }

    /// The total size of the retired files in bytes, and the time since the oldest was retired.
    pub fn history_size(&self) -> (u64, Duration) {
        let oldest_s = self.history.files.front().map_or(0, |file| file.at_s);
        let age_s = if oldest_s == 0 { 0 } else { self.history.now_s.saturating_sub(oldest_s) };
        (self.history.bytes, Duration::from_secs(age_s))
    }

    /// Reports the time of day, and removes the retired files that exceed the limits. Call this in every iteration.
    pub fn expire_history(&mut self, now: WallTime) {
        self.history.now_s = now.0 / 1_000_000_000;
        if !self.is_open() {
            return;
        }

        if let Some(oldest) = self.history.files.front_mut().filter(|file| file.at_s == 0) {
            oldest.at_s = self.history.now_s;
        }
        self.trim_history();
        self.check_free_space();
    }

    fn trim_history(&mut self) {
        let evicted = self.evict_history();
        self.work.remove(evicted.into_iter().map(|(file, _)| file));
    }

    /// Offers files that the server no longer needs to the history, snapshots first. Returns the files to dispose of
    /// instead, each with its length if it is a segment.
    pub(super) fn retire(&mut self, files: Vec<(FileName, u64)>) -> Vec<(FileName, Option<u64>)> {
        if self.history.is_frozen {
            return Vec::new();
        }

        let (mut unwanted, last_number) = (Vec::new(), self.history.last_number);
        for (original, bytes) in files {
            let snapshot = stored_snapshot(&original);
            let is_optional = snapshot.is_some_and(|snapshot| !self.history.needs_base(snapshot, bytes));
            if !self.wants_for_history(snapshot, bytes, is_optional) {
                unwanted.push((original, snapshot.is_none().then_some(bytes)));
                continue;
            }

            let (number, at_s) = (self.history.last_number.saturating_add(1), self.history.now_s);
            let file = retired_name(number, at_s, is_optional, &original);
            // The new name need not be durable, because the next open retires a file that still has its old name.
            let rename = DiskStep::Rename { from: original.clone(), to: file.clone() };
            self.work.submit(DiskWork::Job(vec![rename]), Purpose::Retire { number, original });
            self.history.insert(Retired { number, at_s, file, bytes, snapshot, is_optional });
        }

        if self.history.last_number > last_number {
            unwanted.extend(self.evict_history());
            self.history.space.invalidate();
        }
        unwanted
    }

    fn wants_for_history(&mut self, snapshot: Option<(GroupId, Index)>, bytes: u64, is_optional: bool) -> bool {
        let limit_bytes = self.history.budget_bytes();
        if limit_bytes == 0 || !self.has_capacity() {
            return false;
        }

        match snapshot {
            Some((group, index)) if self.history.starts.get(&group).is_some_and(|&start| index < start) => false,
            Some((group, _)) if bytes > limit_bytes => {
                if !std::mem::replace(&mut self.history.has_reported_large_snapshot, true) {
                    self.events.push(StorageEvent::SnapshotExceedsHistory { group, bytes });
                }
                false
            }
            Some((group, index)) if is_optional => Some(&index) <= self.history.snapshots_at_open.get(&group),
            _ => true,
        }
    }

    /// Takes the files that exceed the limits out of the queue, and returns them like [`Storage::retire`].
    fn evict_history(&mut self) -> Vec<(FileName, Option<u64>)> {
        let (history, mut evicted) = (&mut self.history, Vec::new());
        while (history.bytes > history.budget_bytes() || history.has_oldest_expired())
            && let Some(Retired { file, bytes, snapshot, .. }) = history.evict_one()
        {
            evicted.push((file, snapshot.is_none().then_some(bytes)));
        }
        evicted
    }

    /// Handles a file that could not be renamed. It stays in the queue under its original name.
    pub(super) fn keep_original_name(&mut self, number: u64, original: FileName) {
        match self.history.files.iter_mut().find(|file| file.number == number) {
            Some(retired) => retired.file = original,
            None => self.work.remove([original]),
        }
    }

    /// Removes the whole history because the disk is full, including the files that have yet to join it. Returns
    /// whether there was anything to remove.
    pub(super) fn release_history(&mut self) -> bool {
        if self.history.is_frozen {
            return false;
        }
        let has_any = !self.history.files.is_empty();
        self.history.bytes = 0;
        self.work.remove(self.history.files.drain(..).map(|retired| retired.file));
        self.release_obsolete_files() || has_any
    }

    /// Starts a group's history over, because another server's snapshot at `index` replaces its state. Earlier
    /// snapshots may have diverged or be followed by a gap in the log, and would keep later ones from being retained.
    pub(super) fn restart_history(&mut self, group: GroupId, index: Index) {
        self.forget_history(group);
        self.history.starts.insert(group, index);
    }

    /// Removes the retired snapshots of a group.
    pub(super) fn forget_history(&mut self, group: GroupId) {
        self.history.starts.remove(&group);
        self.history.snapshots_at_open.remove(&group);
        let (History { files, bytes, .. }, mut removed) = (&mut self.history, Vec::new());
        files.retain(|retired| {
            let is_kept = retired.snapshot.is_none_or(|(other, _)| other != group);
            if !is_kept {
                *bytes -= retired.bytes;
                removed.push(retired.file.clone());
            }
            is_kept
        });
        self.work.remove(removed);
    }
}
