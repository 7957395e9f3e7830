//! The server's log: wraps storage and tracks what must happen when each record becomes durable.
//!
//! All groups write to a single log. Storage numbers the records and reports the number up to which they are durable.
//! This module maps record numbers to the things that are waiting for them: Raft write IDs, bootstrap entries and
//! snapshots.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::creation::Creation;
use super::latencies::Latencies;
use super::requests::outcome::NotApplied;
use super::settings::Settings;
use super::start_refusal::StartRefusal;
use crate::raft::WriteId;
use crate::storage::{ReadToken, Record, RecordNumber, Storage};
use crate::stored::{BootstrapEntry, Omissions};
use crate::types::{
    DiskDone, DiskError, DiskWorkId, Entry, Floor, GroupId, GroupMap, Index, Lineage, RequestId, ServerId,
    SnapshotMeta, Time, Trim,
};

/// An idle server records its synced position after this time.
const WATERMARK_AFTER: Duration = Duration::from_millis(100);

/// A disk that writes more slowly than this (16 MB/s) is considered stalled. The allowance is needed because a slow but
/// healthy disk can take seconds to write a large entry.
const SLOW_DISK_BYTES_PER_MS: usize = 16_000;

/// Interval between progress checks while the log is waiting for the disk. If a check is late by more than this
/// interval, the event loop was delayed and may not have started the write or seen it complete. That time does not
/// count toward a stall.
const PROGRESS_CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// The time that a slow but healthy disk needs for this many bytes.
fn allowance(bytes: usize) -> Duration {
    Duration::from_millis((bytes / SLOW_DISK_BYTES_PER_MS) as u64)
}

/// The purpose of a disk read.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReadPurpose {
    /// Entries for the state machine.
    Apply,
    /// Entries for a peer.
    Replicate(ServerId),
    /// Entries starting at this index, for a peer whose own copies are corrupt.
    Repair(ServerId, Index),
    /// A chunk of a snapshot file for a peer, in the stream with this number.
    SendSnapshot(ServerId, u64),
    /// A chunk of a snapshot file for this backup request.
    Backup(RequestId),
}

/// What a write made durable.
#[derive(Debug, Default)]
pub(super) struct Durable {
    /// Groups whose bootstrap entry is durable.
    pub(super) bootstrapped: Vec<GroupId>,
    /// The last durable write ID of each Raft instance, in the order of the groups.
    pub(super) write_ids: Vec<(GroupId, WriteId)>,
    /// Groups whose local snapshot is now recorded in the log.
    pub(super) snapshots: Vec<GroupId>,
}

/// A group's commit index, which is recorded in the log for use after a restart.
#[derive(Clone, Copy, Debug, Default)]
struct Commit {
    index: Index,
    recorded: Index,
    /// Whether the group is in [`Log::unrecorded`].
    is_listed: bool,
}

/// The log of a server.
pub(super) struct Log {
    pub(super) storage: Storage,
    /// The groups that are marked as omitted from a restored backup (`lifecycle/omitted.rs`).
    pub(super) omitted: Omissions,
    /// Whether the directory belongs to a cluster.
    pub(super) creation: Creation,
    /// Pending Raft write IDs, in record order.
    write_ids: VecDeque<(RecordNumber, GroupId, WriteId)>,
    bootstrapping: Vec<(RecordNumber, GroupId)>,
    snapshots: Vec<(RecordNumber, GroupId)>,
    /// The latest floor of any group.
    last_floor: RecordNumber,
    /// Stopped groups, each with the record that must be durable before it is unloaded.
    ending: BTreeSet<(RecordNumber, GroupId)>,
    /// All records up to and including this one are durable.
    durable: RecordNumber,
    commits: GroupMap<Commit>,
    /// Groups whose commit index is ahead of the recorded one. The next write records it.
    unrecorded: Vec<GroupId>,
    reads: BTreeMap<ReadToken, (GroupId, ReadPurpose)>,
    last_read: u64,
    /// Writes since the server last started.
    writes: u64,
    /// When the write in progress began, and the time that its size alone accounts for.
    write_began: Option<(Time, Duration)>,
    /// When the last write completed.
    written_at: Time,
    /// The latest write latencies, less the allowance for their size, so that catching up does not look like a slow
    /// disk.
    latencies: Latencies,
    /// Moving average of the write latency.
    sync_time: Duration,
    /// The time since which the synced position has been waiting to be recorded.
    idle_since: Option<Time>,
    /// When the log will be considered stalled unless some pending data becomes durable first, or [`Time::NEVER`] if
    /// nothing is pending.
    stalls_at: Time,
    is_stalled: bool,
    /// The time of the last progress check.
    checked_at: Time,
}

impl Log {
    pub(super) fn new(storage: Storage, omitted: Omissions, creation: Creation) -> Self {
        Self {
            storage,
            omitted,
            creation,
            write_ids: VecDeque::new(),
            bootstrapping: Vec::new(),
            snapshots: Vec::new(),
            last_floor: RecordNumber(0),
            ending: BTreeSet::new(),
            durable: RecordNumber(0),
            commits: GroupMap::default(),
            unrecorded: Vec::new(),
            reads: BTreeMap::new(),
            last_read: 0,
            writes: 0,
            write_began: None,
            written_at: Time::default(),
            latencies: Latencies::default(),
            sync_time: Duration::ZERO,
            idle_since: None,
            stalls_at: Time::NEVER,
            is_stalled: false,
            checked_at: Time::default(),
        }
    }

    /// Checks that no mark prevents a group from being bootstrapped.
    pub(super) fn check_not_omitted(&self, settings: &Settings, id: GroupId) -> Result<(), StartRefusal> {
        let is_refused = self.omitted.contains(id) && !settings.start_empty_groups.contains(&id);
        if is_refused { Err(StartRefusal::Omitted(id)) } else { Ok(()) }
    }

    // ---- writing ----

    /// Appends a record for a Raft instance. Raft is notified when `write_id` is durable.
    pub(super) fn persist(&mut self, group: GroupId, write_id: WriteId, record: Record) {
        let number = self.storage.append(record);
        self.write_ids.push_back((number, group, write_id));
    }

    /// Appends the first records of a group, which starts running once they are durable.
    ///
    /// The order matters. If a crash loses only the bootstrap entry, the group is bootstrapped again. If it could lose
    /// only the lineage, the next start would assume the lineage of a new group.
    pub(super) fn bootstrap(&mut self, group: GroupId, bootstrap_entry: Entry, lineage: Lineage) {
        self.omitted.remove(group);
        self.creation.joined(&mut self.storage);
        // The directory's format determines that of the next group, which may be bootstrapped before this one runs.
        if let Ok(payload) = BootstrapEntry::read(&bootstrap_entry) {
            self.storage.allow_format(payload.configuration().versions.format);
        }
        self.storage.append(Record::Lineage { group, lineage });
        let number = self.storage.append(Record::Entries { group, entries: vec![bootstrap_entry] });
        self.bootstrapping.push((number, group));
    }

    /// Appends a group's floor. It is durable before any entry that the server acknowledges afterward.
    pub(super) fn record_floor(&mut self, group: GroupId, floor: Floor) {
        self.last_floor = self.storage.append(Record::Floor { group, floor });
    }

    /// Appends the record of a completed local snapshot.
    pub(super) fn record_snapshot(&mut self, group: GroupId, record: Record) {
        let number = self.storage.append(record);
        self.snapshots.push((number, group));
    }

    /// Sets the commit index that the log already holds for a group that is starting.
    pub(super) fn set_recorded_commit(&mut self, group: GroupId, index: Index) {
        self.commits.insert(group, Commit { index, recorded: index, is_listed: false });
    }

    /// Notes a group's commit index. The next write records it, so that the committed entries can be applied
    /// immediately after a restart.
    pub(super) fn note_commit(&mut self, group: GroupId, index: Index) {
        let commit = self.commits.get_or_default(group);
        if index > commit.recorded {
            commit.index = index;
            if !std::mem::replace(&mut commit.is_listed, true) {
                self.unrecorded.push(group);
            }
        }
    }

    /// Queues a record for each commit index that has advanced, even if nothing else needs to be written.
    pub(super) fn record_commits(&mut self) {
        for group in self.unrecorded.drain(..) {
            let Some(commit) = self.commits.get_mut(&group) else { continue };
            *commit = Commit { index: commit.index, recorded: commit.index, is_listed: false };
            self.storage.append(Record::Commit { group, index: commit.index });
        }
    }

    /// Advances the closing of the log. The pending records are written first if the disk allows it, because they
    /// include the commit indexes from which the next start recovers everything that has been applied.
    pub(super) fn close(&mut self) {
        if self.storage.writes_in_flight() == 0 && self.storage.write_next().is_some() {
            self.writes += 1;
        }
        if self.storage.pending_bytes() == 0 || !self.storage.can_finish_writing() {
            self.storage.close();
        }
    }

    /// Writes the pending records, unless a write is already in flight.
    pub(super) fn write(&mut self, now: Time, settings: &Settings) {
        let waiting_bytes = self.storage.pending_bytes();

        // On a full disk, record the commit indexes now because there may not be another write. After a restart, only a
        // snapshot can free space, and application-managed state cannot be snapshotted until the log is known to be
        // committed up to that state.
        if self.storage.pending_bytes() > 0 || !self.storage.has_capacity() {
            self.record_commits();
        }

        if self.storage.writes_in_flight() == 0 && self.storage.write_next().is_some() {
            self.writes += 1;
            self.write_began = Some((now, allowance(waiting_bytes.saturating_sub(self.storage.pending_bytes()))));
        }

        if !self.storage.watermark_due() {
            self.idle_since = None;
        } else if now >= *self.idle_since.get_or_insert(now) + WATERMARK_AFTER {
            self.storage.write_watermark();
            self.idle_since = None;
        }

        if self.storage.pending_bytes() == 0 && self.storage.writes_in_flight() == 0 {
            self.stalls_at = Time::NEVER;
        } else if self.stalls_at == Time::NEVER {
            self.stalls_at = now + settings.disk_stall_timeout + allowance(waiting_bytes);
        }
    }

    /// Handles the result of a disk operation. Each step of a segment rotation counts as progress, because a step takes
    /// one iteration no matter how fast the disk is.
    pub(super) fn complete(&mut self, id: DiskWorkId, result: Result<DiskDone, DiskError>) {
        if matches!(result, Ok(DiskDone::Done)) && self.storage.holds_up_log(id) {
            self.stalls_at = Time::NEVER;
        }
        self.storage.complete(id, result);
    }

    /// Checks whether the disk is making progress. Returns `Some(is_stalled)` if the stall state changed.
    pub(super) fn check_progress(&mut self, now: Time) -> Option<bool> {
        let checked_at = std::mem::replace(&mut self.checked_at, now);
        if self.may_stall() {
            self.stalls_at = self.stalls_at + now.since(checked_at + 2 * PROGRESS_CHECK_INTERVAL);
        }
        let is_stalled = now >= self.stalls_at;
        (std::mem::replace(&mut self.is_stalled, is_stalled) != is_stalled).then_some(is_stalled)
    }

    fn may_stall(&self) -> bool {
        !self.is_stalled && self.stalls_at != Time::NEVER
    }

    /// The reason for rejecting requests that need the disk, if the log is stalled.
    pub(super) fn stall_reason(&self) -> Option<NotApplied> {
        let reason = if self.storage.has_capacity() { NotApplied::DiskStalled } else { NotApplied::DiskFull };
        self.is_stalled.then_some(reason)
    }

    /// Marks all records up to and including `through` as durable, and returns the work that was waiting for them.
    pub(super) fn written(&mut self, now: Time, through: RecordNumber, settings: &Settings) -> Durable {
        (self.stalls_at, self.durable) = (Time::NEVER, through);
        if let Some((began, allowance)) = self.write_began.take() {
            self.sync_time = (3 * self.sync_time + now.since(began)) / 4;
            let latency = now.since(began).saturating_sub(allowance);
            if self.writes == 1 {
                self.latencies.begin_with(latency);
            }
            self.latencies.add(now, latency, settings.slow_threshold);
            self.written_at = now;
        }

        let is_durable = |(record, _): &mut (RecordNumber, GroupId)| *record <= through;
        let bootstrapped = self.bootstrapping.extract_if(.., is_durable).map(|(_, group)| group).collect();
        let snapshots = self.snapshots.extract_if(.., is_durable).map(|(_, group)| group).collect();
        let count = self.write_ids.partition_point(|(record, ..)| *record <= through);
        let mut write_ids = Vec::from_iter(self.write_ids.drain(..count).map(|(_, group, write_id)| (group, write_id)));
        write_ids.sort_unstable_by_key(|&(group, write_id)| (group, Reverse(write_id)));
        write_ids.dedup_by_key(|(group, _)| *group);
        self.write_ids.trim();
        Durable { bootstrapped, write_ids, snapshots }
    }

    /// The average write latency.
    pub(super) fn sync_time(&self) -> Duration {
        self.sync_time
    }

    pub(super) fn latencies(&self) -> &Latencies {
        &self.latencies
    }

    /// Causes a write if the log has been idle for half of `interval`, so that the latencies stay current. The write
    /// repeats a group's commit index, which has no effect.
    pub(super) fn probe(&mut self, now: Time, group: GroupId, interval: Duration) {
        let is_idle = self.storage.pending_bytes() == 0 && self.storage.writes_in_flight() == 0;
        if is_idle && self.storage.has_capacity() && now >= self.written_at + interval / 2 {
            let index = self.commits.get(&group).map_or(0, |commit| commit.recorded);
            self.storage.append(Record::Commit { group, index });
        }
    }

    /// Writes since the server last started.
    pub(super) fn writes(&self) -> u64 {
        self.writes
    }

    /// When [`Log::write`] or the storage's tick must be called next.
    pub(super) fn deadline(&self) -> Time {
        let watermark = self.idle_since.map_or(Time::NEVER, |since| since + WATERMARK_AFTER);
        let stall =
            if self.may_stall() { self.stalls_at.min(self.checked_at + PROGRESS_CHECK_INTERVAL) } else { Time::NEVER };
        self.storage.deadline().min(watermark).min(stall)
    }

    // ---- group shutdown ----

    /// Schedules a stopped group to be unloaded once all of its records are durable. The group must not append any more
    /// records. Call this only once, because a second call could unload the group after it has been restarted.
    pub(super) fn stop(&mut self, group: GroupId) {
        let raft_records = self.write_ids.iter().map(|&(record, group, _)| (record, group));
        let records = raft_records.chain(self.bootstrapping.iter().chain(&self.snapshots).copied());
        let last = records.filter(|(_, of)| *of == group).fold((self.last_floor, group), Ord::max);
        if self.storage.tombstone(group).is_none() {
            self.ending.insert(last);
        }
    }

    /// Appends a group's tombstone. The group is unloaded once the tombstone is durable.
    pub(super) fn delete(&mut self, group: GroupId, lineage: Lineage) {
        self.omitted.remove(group);
        self.discard(group, Record::Tombstone { group, lineage });
    }

    /// Discards a stopped group's bootstrap entry. The group is unloaded once that is durable.
    pub(super) fn abandon(&mut self, group: GroupId) {
        self.discard(group, Record::Abandon { group });
    }

    /// Replaces a group's data with a floor. If the group is loaded, it is unloaded once that is durable.
    pub(super) fn leave(&mut self, group: GroupId, floor: Floor, is_loaded: bool) {
        if is_loaded {
            self.discard(group, Record::Discard { group, floor });
        } else {
            self.commits.remove(&group);
            self.storage.append(Record::Discard { group, floor });
        }
    }

    fn discard(&mut self, group: GroupId, record: Record) {
        self.commits.remove(&group);
        self.ending.retain(|(_, of)| *of != group);
        self.ending.insert((self.storage.append(record), group));
    }

    /// Returns the next group that is ready to be unloaded. If the server is not running, groups do not wait for the
    /// log.
    pub(super) fn next_ended(&mut self, is_running: bool) -> Option<GroupId> {
        // Wait for outstanding reads, which would otherwise pile up if the application started and stopped a group
        // rapidly.
        let is_read = |group: &GroupId| self.reads.values().any(|(of, _)| of == group);
        let mut written = self.ending.iter().take_while(|(record, _)| *record <= self.durable || !is_running);
        let (record, group) = *written.find(|(_, group)| !is_running || !is_read(group))?;
        self.ending.remove(&(record, group)).then_some(group)
    }

    // ---- reading ----

    /// Starts reading a group's entries. Storage responds with an event, whose token [`Log::take_read`] resolves.
    pub(super) fn read_entries(
        &mut self,
        purpose: ReadPurpose,
        group: GroupId,
        (from, through): (Index, Index),
        max_bytes: usize,
    ) {
        let token = self.begin_read(group, purpose);
        self.storage.read_entries(token, group, from, through, max_bytes);
    }

    /// Like [`Log::read_entries`], but reads part of a snapshot file.
    pub(super) fn read_snapshot(
        &mut self,
        purpose: ReadPurpose,
        group: GroupId,
        meta: &SnapshotMeta,
        offset: u64,
        length: usize,
    ) {
        let token = self.begin_read(group, purpose);
        self.storage.read_snapshot(token, group, meta, offset, length);
    }

    fn begin_read(&mut self, group: GroupId, purpose: ReadPurpose) -> ReadToken {
        self.last_read += 1;
        let token = ReadToken(self.last_read);
        self.reads.insert(token, (group, purpose));
        token
    }

    /// Returns the group and purpose of a completed read.
    pub(super) fn take_read(&mut self, token: ReadToken) -> Option<(GroupId, ReadPurpose)> {
        self.reads.remove(&token)
    }
}
