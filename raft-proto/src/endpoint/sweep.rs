//! Bounds how long deleted data stays in the data directory, even if nothing else is written.
//!
//! The engine cannot tell which commands delete data, so any entry makes the server owe a *sweep*, one interval later.
//! A sweep snapshots the groups whose state has changed, one at a time, and then purges the log (`storage/purge.rs`).
//! That moves all older data to the history, where it expires, or removes it if there is no history.
//!
//! The interval is a quarter of `history_retention`, and the history keeps files for one and a half times that period.
//! This leaves another quarter for the sweep itself within the documented bound of twice the period. Time is measured
//! with the wall clock, so that restarts do not postpone a sweep (`storage/unswept.rs`).
//!
//! A group that cannot take a snapshot does not hold up the others. Its entries are copied and never discarded, because
//! they may be the last copy, and it is swept as soon as it can be.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::context::Shared;
use super::multi::groups::Groups;
use super::multi::snapshot_permits::Urgency;
use crate::storage::Storage;
use crate::types::{GroupId, Index, Time, WallTime};

/// How often the schedule is checked. The history's limits are checked in the same iteration.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a sweep waits for groups to start, for entries to commit, and for a witness to get a log start.
const PATIENCE: Duration = Duration::from_secs(2);

/// The range of the delay after a failed snapshot. It grows, because a state machine may not support snapshots at all.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(24 * 3600));

/// The range of the interval without a history, in seconds.
const INTERVAL_WITHOUT_HISTORY_S: (u64, u64) = (10, 18 * 3600);

/// Without a history, the interval grows with the data, so that sweeps write at most this many bytes per second.
const BYTES_PER_SECOND: u64 = 1_000_000;

/// The cost of a snapshot apart from its size, expressed in bytes.
const GROUP_BYTES: u64 = 100_000;

/// The maximum number of groups that a warning lists.
const MAX_LISTED_GROUPS: usize = 10;

/// The schedule and progress of sweeps.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// Since when a sweep is owed, in seconds since 1970.
    owed_since_s: Option<u64>,
    /// Shortens the interval by up to a quarter, so that members do not take their snapshots at the same time.
    jitter: u8,
    /// When to check the schedule next; `None` while the time of day is unknown.
    poll_at: Option<Time>,
    /// The interval in seconds, and when to compute it again.
    interval_s: (u64, Time),
    /// The value of [`Storage::appended_bytes`] when the last sweep began; `None` if there has been none.
    appended_bytes: Option<u64>,
    /// When the sweep in progress began, in seconds since 1970.
    began_s: Option<u64>,
    patient_until: Time,
    /// The groups that have yet to be swept, each with the last entry that it had when the sweep began.
    pending: BTreeMap<GroupId, Index>,
    /// The pending groups to examine before the next poll.
    queue: Vec<GroupId>,
    /// The group whose snapshot is being taken.
    taking: Option<GroupId>,
    /// The groups whose last snapshot failed, each with the time of that failure and the delay before the next attempt.
    failed: BTreeMap<GroupId, (Time, Duration)>,
    /// When to purge the log, if a sweep has begun or a late group has taken its snapshot since the last purge.
    purge_at: Option<Time>,
    /// The delay before a purge for a late group. It doubles, because each purge may copy the whole log.
    purge_delay: Duration,
    /// The groups that were not running at the last check, and whether the operator has been told.
    stopped: BTreeMap<GroupId, bool>,
    /// When to check for such groups next.
    report_at: Time,
}

/// What a pending group needs.
#[derive(Debug, PartialEq, Eq)]
enum Need {
    Nothing,
    Snapshot,
    /// The group cannot take a useful snapshot yet.
    Time,
}

impl Sweep {
    /// Continues the schedule of the previous incarnation.
    pub(super) fn new(storage: &Storage, random: u64) -> Self {
        Self { owed_since_s: storage.unswept_since(), jitter: random as u8, ..Self::default() }
    }

    /// When [`Sweep::advance`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        self.poll_at.unwrap_or(Time::NEVER)
    }

    /// Starts a sweep if one is due, and takes the next step of the one in progress.
    pub(super) fn advance(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared) {
        if shared.wall_clock.1 == WallTime::UNKNOWN {
            self.poll_at = None;
            return;
        }
        if self.poll_at.is_none_or(|at| at <= now) {
            self.poll_at = Some(now.next_multiple(POLL_INTERVAL));
            self.poll(now, groups, shared);
        }

        self.take_snapshots(now, groups, shared);
        let is_waiting = self.taking.is_some() || (!self.pending.is_empty() && now < self.patient_until);
        if !is_waiting && self.purge_at.is_some_and(|at| at <= now) && shared.log.storage.purge() {
            self.finish(groups, shared);
        }
    }

    fn poll(&mut self, now: Time, groups: &Groups, shared: &mut Shared) {
        let now_s = shared.wall_clock.1.0 / 1_000_000_000;
        if self.has_work(&shared.log.storage) {
            self.owed_since_s.get_or_insert(now_s);
        }
        shared.log.storage.save_unswept_since(self.owed_since_s);

        // A clock that was set back must not postpone the sweep.
        let interval_s = self.interval_s(now, shared);
        let is_due = self.owed_since_s.is_some_and(|since_s| since_s.abs_diff(now_s) >= interval_s);
        if is_due && self.began_s.is_none() && !shared.log.storage.is_purging() {
            self.begin(now, now_s, &shared.log.storage);
        }
        if self.queue.is_empty() {
            self.queue.extend(self.pending.keys());
        }
        if now >= self.report_at {
            self.report_at = now + Duration::from_secs(interval_s);
            self.report_stopped(groups, shared, false);
        }
    }

    /// Whether anything has happened that the last sweep does not cover.
    fn has_work(&self, storage: &Storage) -> bool {
        storage.has_dead_entries() || (storage.has_groups() && self.appended_bytes != Some(storage.appended_bytes()))
    }

    fn interval_s(&mut self, now: Time, shared: &Shared) -> u64 {
        let (storage, (min_s, max_s)) = (&shared.log.storage, INTERVAL_WITHOUT_HISTORY_S);
        let interval_s = match shared.settings.history_retention.filter(|period| !period.is_zero()) {
            Some(period) => period.as_secs() / 4,
            None if now < self.interval_s.1 => self.interval_s.0,
            None => {
                // This visits every group, so it is not done at every poll.
                let group_bytes = storage.group_count() as u64 * GROUP_BYTES;
                let bytes = group_bytes + storage.snapshot_bytes() + storage.live_bytes();
                self.interval_s = ((min_s + bytes / BYTES_PER_SECOND).min(max_s), now + Duration::from_secs(min_s));
                self.interval_s.0
            }
        };
        (interval_s - interval_s.saturating_mul(self.jitter.into()) / 1024).max(1)
    }

    fn begin(&mut self, now: Time, now_s: u64, storage: &Storage) {
        let targets = storage.group_ids().map(|id| (id, storage.last_index(id)));
        self.pending = targets.filter(|&(id, target)| target > storage.marked_index(id)).collect();
        self.queue.clear();
        (self.began_s, self.appended_bytes) = (Some(now_s), Some(storage.appended_bytes()));
        (self.patient_until, self.purge_at, self.purge_delay) = (now + PATIENCE, Some(now), Duration::ZERO);
    }

    /// Starts the next snapshot once the previous one is complete, has failed or hangs.
    fn take_snapshots(&mut self, now: Time, groups: &mut Groups, shared: &mut Shared) {
        if let Some(id) = self.taking {
            let slot = groups.get(id).filter(|slot| slot.common.active().is_some());
            if slot.is_some_and(|slot| slot.group.snapshots.uses_permit(now)) {
                return;
            }
            if slot.is_some_and(|slot| slot.group.snapshots.has_failed()) {
                let delay = self.failed.get(&id).map_or(RETRY_DELAY.0, |&(_, delay)| 4 * delay);
                self.failed.insert(id, (now, delay.min(RETRY_DELAY.1)));
            }
            self.taking = None;
            self.queue.push(id);
        }

        while self.taking.is_none()
            && let Some(id) = self.queue.pop()
        {
            let Some(&target) = self.pending.get(&id) else { continue };
            match self.need(now, groups, shared, id, target) {
                Need::Nothing => {
                    self.pending.remove(&id);
                    self.failed.remove(&id);
                    self.purge_at.get_or_insert(now + self.purge_delay);
                }
                // On a full disk, the log's size budget decides which snapshots are worth their space.
                Need::Snapshot if shared.log.storage.has_capacity() => {
                    let Some((group, mut cx)) = groups.enter(shared, now, id) else { continue };
                    group.snapshots.take(&mut cx, Urgency::Routine);
                    self.taking = group.snapshots.uses_permit(now).then_some(id);
                }
                Need::Snapshot | Need::Time => {}
            }
        }
    }

    fn need(&self, now: Time, groups: &Groups, shared: &Shared, id: GroupId, target: Index) -> Need {
        // The log is shorter if it has been truncated, or if the group has been deleted.
        let target = target.min(shared.log.storage.last_index(id));
        let (Some(slot), Some(raft)) = (groups.get(id), groups.raft(id)) else {
            return if target == 0 { Need::Nothing } else { Need::Time };
        };

        let (snapshots, reached) = (&slot.group.snapshots, raft.snapshot_limit());
        let is_outdated = if raft.is_witness() { reached > snapshots.recorded() } else { snapshots.is_outdated() };
        if snapshots.recorded() >= target || (reached >= target && !is_outdated) {
            return Need::Nothing;
        }
        if self.failed.get(&id).is_some_and(|&(at, delay)| now < at + delay) {
            return Need::Time;
        }

        let is_ready = match now < self.patient_until {
            true => reached >= target && !raft.is_witness(),
            false => reached >= target.min(raft.commit_index()),
        };
        if is_ready && is_outdated && !raft.is_suspended() { Need::Snapshot } else { Need::Time }
    }

    /// Called when the log has been purged.
    fn finish(&mut self, groups: &Groups, shared: &mut Shared) {
        self.purge_at = None;
        self.purge_delay = (2 * self.purge_delay).max(POLL_INTERVAL);
        if let Some(began_s) = self.began_s.take() {
            self.owed_since_s = self.has_work(&shared.log.storage).then_some(began_s);
            shared.log.storage.save_unswept_since(self.owed_since_s);
            self.report_stopped(groups, shared, true);
        }
    }

    /// Warns once about each group that is not running, if it has missed a sweep or was already stopped at the last
    /// check.
    fn report_stopped(&mut self, groups: &Groups, shared: &mut Shared, has_swept: bool) {
        let (storage, before) = (&shared.log.storage, std::mem::take(&mut self.stopped));
        let mut new = BTreeSet::new();
        for id in storage.group_ids().filter(|&id| storage.last_index(id) > 0 && groups.active(id).is_none()) {
            let is_due = has_swept || before.contains_key(&id);
            if is_due && before.get(&id) != Some(&true) {
                new.insert(id);
            }
            self.stopped.insert(id, is_due);
        }
        if new.is_empty() {
            return;
        }

        let mut list = Vec::from_iter(new.iter().take(MAX_LISTED_GROUPS).map(GroupId::to_string)).join(", ");
        if new.len() > MAX_LISTED_GROUPS {
            list += &format!(" and {} more", new.len() - MAX_LISTED_GROUPS);
        }
        shared.warn(format!(
            "deleted data does not expire in groups that are not running on this server, because it may have their \
             last copy: {list}. Start or delete these groups, or replace this server's data directory"
        ));
    }
}
