//! A test harness that runs storage on an in-memory disk. Tests drive it step by step and compare it with a simple
//! model of its expected contents.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::memory_disk::{Disk, IoQueues};
use crate::storage::{
    ReadToken, Record, RecordNumber, Recovered, SnapshotHead, SnapshotOrigin, Storage, StorageError, StorageEvent,
    StorageOptions, WriteNumber,
};
use crate::types::{
    ClusterId, Configuration, DiskDone, DiskError, DiskStep, DiskWork, DiskWorkId, Entry, EntryKind, FileName, GroupId,
    HardState, Index, Lacking, Lineage, LogTime, Position, ResourceShortage, ServerId, SnapshotMeta, SnapshotSection,
};

pub(super) fn options() -> StorageOptions {
    StorageOptions {
        newest_format: Default::default(),
        first_segment_bytes: u64::MAX,
        cluster: ClusterId::new("test").unwrap(),
        server: ServerId(1),
        is_witness: false,
        segment_bytes: 128 << 10,
        planned_bytes: u64::MAX,
        batch_bytes: 16 << 10,
        ignores_refusal: false,
        tail_bytes: 1 << 30,
    }
}

pub(super) fn entry(index: Index, term: u64, length: usize) -> Entry {
    let payload: Vec<u8> = (0..length).map(|at| (at as u64 * 7 + index * 31 + term) as u8).collect();
    let kind = match index {
        1 => EntryKind::BootstrapEntry,
        _ if index.is_multiple_of(11) => EntryKind::Configuration,
        _ => EntryKind::Commands,
    };
    let payload = match kind {
        EntryKind::Configuration => crate::codec::encode(&Configuration::default()),
        _ => payload,
    };
    let entry = Entry::new(Position { term, index }, LogTime(index * 10 + term), kind, payload.into());
    Entry { last_revision: 3 * index + term, count: 3, ..entry }
}

pub(super) const LINEAGE: Lineage = Lineage([7; 32]);

/// What the storage should hold for one group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct GroupModel {
    pub(super) hard_state: HardState,
    pub(super) bootstrap_entry: Option<Entry>,
    pub(super) snapshot: Option<SnapshotMeta>,
    /// The entries after the snapshot.
    pub(super) entries: BTreeMap<Index, Entry>,
    pub(super) commit: Index,
}

impl GroupModel {
    pub(super) fn last(&self) -> Position {
        let snapshot = self.snapshot.as_ref().map(|meta| meta.position).unwrap_or_default();
        self.entries.values().next_back().map_or(snapshot, Entry::position)
    }

    fn snapshot_index(&self) -> Index {
        self.snapshot.as_ref().map_or(0, |meta| meta.position.index)
    }
}

pub(super) type Model = BTreeMap<GroupId, GroupModel>;

/// How a run ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Crash {
    Kill,
    PowerCut,
}

/// One incarnation on a disk.
pub(super) struct World {
    /// Renaming this file fails because the disk is full, as can happen on btrfs.
    pub(super) no_space_to_rename: Option<FileName>,
    pub(super) disk: Disk,
    pub(super) storage: Storage,
    pub(super) recovered: Recovered,
    io_queues: IoQueues,
    pub(super) events: Vec<StorageEvent>,
    /// The errors of all disk work that has failed, including those that storage has recovered from.
    pub(super) disk_errors: Vec<DiskError>,
    /// The model after each record. The first one is the recovered model.
    pub(super) history: Vec<Model>,
    /// All records through this one are durable.
    pub(super) written: RecordNumber,
    pub(super) last_write: WriteNumber,
    pub(super) is_ready: bool,
    /// Disk steps taken.
    pub(super) steps: usize,
}

impl World {
    pub(super) fn open(disk: Disk, seed: u64) -> Result<Self, StorageError> {
        Self::open_with(disk, seed, options())
    }

    pub(super) fn open_with(mut disk: Disk, seed: u64, options: StorageOptions) -> Result<Self, StorageError> {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut entropy = [0; 32];
        random.fill(&mut entropy);
        let (storage, recovered) = Storage::open(options, &mut disk, entropy)?;

        // If the log has corrupt entries, its recovered tail is incomplete.
        let is_damaged = recovered.groups.iter().any(|log| storage.damaged(log.group).next().is_some());
        let model = if is_damaged { Model::new() } else { model_of(&recovered) };
        // The first record is the incarnation, which does not change the model.
        let history = vec![model.clone(), model];

        Ok(Self {
            disk,
            storage,
            recovered,
            io_queues: IoQueues::default(),
            events: Vec::new(),
            disk_errors: Vec::new(),
            history,
            written: RecordNumber(0),
            last_write: WriteNumber(0),
            is_ready: false,
            no_space_to_rename: None,
            steps: 0,
        })
    }

    pub(super) fn model(&self) -> &Model {
        self.history.last().unwrap()
    }

    pub(super) fn group(&self, group: GroupId) -> GroupModel {
        self.model().get(&group).cloned().unwrap_or_default()
    }

    /// Appends a record to the storage and to the model.
    pub(super) fn append(&mut self, record: Record) -> RecordNumber {
        let number = self.storage.append(record.clone());

        let mut model = self.model().clone();
        match record {
            Record::Entries { group, entries } => {
                for entry in entries {
                    let log = model.entry(group).or_default();
                    if entry.index == 1 {
                        log.bootstrap_entry = Some(entry.clone());
                    }
                    log.entries.insert(entry.index, entry);
                    self.history.push(model.clone());
                }
                assert_eq!(number.0 as usize + 1, self.history.len());
                return number;
            }
            Record::HardState { group, state } => model.entry(group).or_default().hard_state = state,
            Record::Truncate { group, from } => drop(model.entry(group).or_default().entries.split_off(&from)),
            Record::Commit { group, index } => {
                let log = model.entry(group).or_default();
                log.commit = log.commit.max(index);
            }
            Record::Snapshot { group, meta, bootstrap_entry, .. } => {
                let log = model.entry(group).or_default();
                let index = meta.position.index;
                let keeps = log.entries.get(&index).is_some_and(|entry| entry.term == meta.position.term);
                log.entries = if keeps { log.entries.split_off(&(index + 1)) } else { BTreeMap::new() };
                log.commit = log.commit.max(index);
                log.snapshot = Some(meta);
                log.bootstrap_entry = Some(bootstrap_entry);
            }
            Record::Lineage { group, .. } => drop(model.entry(group).or_default()),
            Record::Tombstone { group, .. } => drop(model.remove(&group)),
            Record::Abandon { group } => {
                let log = model.entry(group).or_default();
                *log = GroupModel { hard_state: log.hard_state, ..GroupModel::default() };
            }
            Record::PeerIncarnation { .. } => {}
            Record::Rewind { .. } | Record::RestartHistory { .. } => unreachable!("the history tests cover these"),
            Record::Floor { .. } | Record::Discard { .. } => unreachable!("the rejoining tests cover these"),
        }

        self.history.push(model);
        assert_eq!(number.0 as usize + 1, self.history.len());
        number
    }

    /// Drains the work and events from storage.
    pub(super) fn pump(&mut self) {
        for (id, work) in self.storage.take_work() {
            if let DiskWork::Job(steps) = &work
                && let Some(DiskStep::Rename { from, .. }) = steps.iter().find(|step| **step != DiskStep::SyncDirectory)
                && self.no_space_to_rename.as_ref() == Some(from)
            {
                let error = DiskError { action: "rename", file: from.clone(), message: "no space".into() };
                self.storage.complete(
                    id,
                    Ok(DiskDone::Lacking(Box::new(Lacking { what: ResourceShortage::Space, error, rest: work }))),
                );
                continue;
            }
            self.io_queues.submit(&self.disk, id, work);
        }

        for event in self.storage.take_events() {
            match &event {
                StorageEvent::Ready => self.is_ready = true,
                StorageEvent::Written { number, through, .. } => {
                    assert_eq!(number.0, self.last_write.0 + 1, "writes are reported in order, without gaps");
                    self.last_write = *number;
                    assert!(*through >= self.written);
                    self.written = *through;
                }
                StorageEvent::Failed { error } => panic!("the log failed: {error}"),
                _ => {}
            }
            self.events.push(event);
        }
    }

    /// Executes one step from one of the disk's I/O queues. Returns `false` if there is no work.
    pub(super) fn step(&mut self, random: &mut fastrand::Rng) -> bool {
        self.pump();
        let read = self.io_queues.oldest_read();
        let busy: Vec<usize> = [self.io_queues.is_writing_log(), self.io_queues.has_job(), read.is_some()]
            .into_iter()
            .enumerate()
            .filter_map(|(queue, has_work)| has_work.then_some(queue))
            .collect();
        if busy.is_empty() {
            return false;
        }

        self.steps += 1;
        let disk = &mut self.disk;
        let completed = match busy[random.usize(0..busy.len())] {
            0 => self.io_queues.complete_log_write(disk, random),
            1 => self.io_queues.step_job(disk).and_then(|(id, _, result)| Some((id, result?))),
            _ => read.and_then(|id| Some((id, self.io_queues.complete_read(disk, id)?))),
        };

        if let Some((id, result)) = completed {
            self.disk_errors.extend(result.as_ref().err().cloned());
            self.storage.complete(id, result);
        }
        self.pump();
        true
    }

    /// Runs the disk until there is no work.
    pub(super) fn settle(&mut self) {
        let mut random = fastrand::Rng::with_seed(0);
        while self.step(&mut random) {}
    }

    /// Writes until everything appended is durable, or until a full disk prevents it.
    pub(super) fn settle_all(&mut self) {
        self.settle();
        let mut idle = 0;
        while self.storage.pending_bytes() > 0 && idle < 3 {
            // A segment rotation takes one round without a write.
            idle = if self.storage.write_next().is_some() { 0 } else { idle + 1 };
            self.settle();
        }
    }

    /// Removes the pending log writes from the disk's queue and returns them.
    pub(super) fn take_writes(&mut self) -> Vec<(DiskWorkId, DiskWork)> {
        self.pump();
        self.io_queues.take_log_writes()
    }

    /// Executes and syncs a write returned by `take_writes`, without notifying storage.
    pub(super) fn execute(&mut self, work: &DiskWork) {
        assert_eq!(self.disk.perform(work.clone()), Ok(DiskDone::Done));
    }

    /// Executes a write returned by `take_writes` and notifies storage.
    pub(super) fn complete(&mut self, (id, work): &(DiskWorkId, DiskWork)) {
        self.execute(work);
        self.storage.complete(*id, Ok(DiskDone::Done));
    }

    /// Simulates a crash and returns the resulting disk.
    pub(super) fn crash(mut self, crash: Crash, random: &mut fastrand::Rng) -> (Disk, Vec<Model>, RecordNumber) {
        self.pump();
        match crash {
            Crash::Kill => self.io_queues.kill(&mut self.disk, random),
            Crash::PowerCut => self.io_queues.cut_power(&mut self.disk, random),
        };
        (self.disk, self.history, self.written)
    }

    /// Simulates a crash, reopens the disk, and checks that no durable record was lost.
    pub(super) fn recover_from(self, crash: Crash, random: &mut fastrand::Rng) -> Self {
        let (disk, history, written) = self.crash(crash, random);
        let world = Self::open(disk, 2).unwrap();
        assert!(matches_history(&world.recovered, &history, written));
        world
    }

    /// Takes a snapshot as [`World::begin_snapshot`] does, and makes it and its mark durable.
    pub(super) fn mark_snapshot(&mut self, group: GroupId, index: Index, data: &[u8]) {
        self.begin_snapshot(group, index, data);
        self.settle();
        assert_eq!(self.mark_stored(), 1);
        self.settle_all();
    }

    /// Takes a snapshot of the group at `index`. Its sessions and its state are both `data`.
    pub(super) fn begin_snapshot(&mut self, group: GroupId, index: Index, data: &[u8]) {
        self.open_snapshot(group, index);
        for section in [SnapshotSection::Sessions, SnapshotSection::Host] {
            for chunk in data.chunks(1000) {
                self.storage.snapshot_chunk(group, section, Bytes::copy_from_slice(chunk));
            }
        }
        self.storage.finish_snapshot(group);
    }

    /// Starts a snapshot of the group at `index` without writing any state.
    pub(super) fn open_snapshot(&mut self, group: GroupId, index: Index) {
        let log = self.group(group);
        let (position, log_time, last_revision) = match log.snapshot.filter(|meta| meta.position.index == index) {
            Some(meta) => (meta.position, meta.log_time, meta.last_revision),
            None => (log.entries[&index].position(), log.entries[&index].log_time, log.entries[&index].last_revision),
        };

        let head = SnapshotHead {
            position,
            log_time,
            last_revision,
            configuration: Configuration::default(),
            configuration_index: 1,
            bootstrap_entry: log.bootstrap_entry.unwrap(),
            lineage: LINEAGE,
        };
        self.storage.begin_snapshot(group, head);
    }

    /// Appends a record for each stored snapshot that is newer than the last one. Returns how many there were.
    pub(super) fn mark_stored(&mut self) -> usize {
        let mut marked = 0;
        for event in std::mem::take(&mut self.events) {
            if let StorageEvent::SnapshotStored { group, meta, bootstrap_entry, lineage, .. } = event
                && meta.position.index > self.group(group).snapshot_index()
            {
                self.append(Record::Snapshot { group, meta, bootstrap_entry, lineage });
                marked += 1;
            }
        }
        marked
    }

    /// Performs one random endpoint action.
    pub(super) fn act(&mut self, random: &mut fastrand::Rng) {
        let group = GroupId(random.u64(1..=2));
        let log = self.group(group);
        let last = log.last();

        match random.u32(0..20) {
            0..8 => {
                let term = last.term + u64::from(random.u8(0..8) == 0);
                let count = random.u64(1..6);
                // Index and term uniquely identify an entry (§5.3), so derive its length from them.
                let length = |index: u64, term: u64| match (index * 13 + term * 7) % 20 {
                    0 => 20_000,
                    at @ 1..4 => at * 1900 + index,
                    at => at * 15 + term,
                };
                let entries: Vec<Entry> = (1..=count)
                    .map(|at| {
                        let index = last.index + at;
                        let term = if index == 1 { 0 } else { term };
                        entry(index, term, length(index, term) as usize)
                    })
                    .collect();
                self.append(Record::Entries { group, entries });
            }
            8 => {
                let state = HardState { term: log.hard_state.term + 1, vote: Some(ServerId(random.u64(1..4))) };
                self.append(Record::HardState { group, state });
            }
            9 | 10 => {
                let lowest = log.commit.max(log.snapshot_index()).max(1) + 1;
                if lowest <= last.index {
                    let from = random.u64(lowest..=last.index);
                    self.append(Record::Truncate { group, from });
                }
            }
            11 => {
                let durable = self.storage.durable_index(group).min(last.index);
                if durable > log.commit {
                    let index = random.u64(log.commit + 1..=durable);
                    self.append(Record::Commit { group, index });
                }
            }
            12 | 13 => {
                let durable = log.commit.min(self.storage.durable_index(group));
                if durable > log.snapshot_index() + 3 && log.entries.contains_key(&durable) {
                    let data = vec![durable as u8; random.usize(0..5000)];
                    self.begin_snapshot(group, durable, &data);
                }
            }
            14 => drop(self.mark_stored()),
            // Compact all or part of the log covered by the snapshot.
            15 => self.storage.compact(group, random.u64(..=2 * last.index), &[]),
            16 => {
                if let Some(pinned) = self.storage.groups_in_oldest_segment().first() {
                    self.storage.relocate(pinned.group);
                }
            }
            17 => drop(self.storage.write_watermark()),
            18 => {
                let durable = self.storage.durable_index(group);
                let first = log.snapshot_index() + 1;
                if first <= durable {
                    self.storage.read_entries(ReadToken(group.0), group, random.u64(first..=durable), durable, 9000);
                }
            }
            _ => self.storage.abort_snapshot(group, SnapshotOrigin::Host),
        }

        if self.storage.writes_in_flight() < 3 && random.bool() {
            self.storage.write_next();
        }
        self.pump();
    }

    /// Checks that every entry that was read existed in the model at some point.
    pub(super) fn check_reads(&mut self) {
        for event in &self.events {
            if let StorageEvent::EntriesRead { group, entries: Ok(entries), .. } = event {
                for entry in entries {
                    let has_it = |log: &GroupModel| log.entries.get(&entry.index) == Some(entry);
                    let known = self.history.iter().filter_map(|model| model.get(group)).any(has_it);
                    assert!(known, "an entry was read that was never written: {entry:?}");
                }
            }
            if let StorageEvent::EntriesRead { entries: Err(error), .. } = event {
                assert!(!matches!(error, crate::storage::ReadError::Storage(_)), "{error}");
            }
        }
        self.events.retain(|event| !matches!(event, StorageEvent::EntriesRead { .. }));
    }
}

/// The model of a recovered directory.
pub(super) fn model_of(recovered: &Recovered) -> Model {
    let groups = recovered.groups.iter().map(|group| {
        let model = GroupModel {
            hard_state: group.hard_state,
            bootstrap_entry: group.bootstrap_entry.clone(),
            snapshot: group.snapshot.as_ref().map(|(meta, _)| meta.clone()),
            entries: group.tail.iter().map(|entry| (entry.index, entry.clone())).collect(),
            commit: group.commit,
        };

        assert_eq!(model.last(), group.last);
        for entry in &group.tail {
            let run = group.term_runs.partition_point(|run| run.0 <= entry.index);
            assert_eq!(group.term_runs[run - 1].1, entry.term);
        }
        let configurations: Vec<Entry> =
            (group.tail.iter()).filter(|entry| entry.kind == EntryKind::Configuration).cloned().collect();
        assert_eq!(group.configurations, configurations);

        (group.group, model)
    });
    groups.collect()
}

/// Whether the recovered state matches a prefix of the appended records that includes at least `written`.
pub(super) fn matches_history(recovered: &Recovered, history: &[Model], written: RecordNumber) -> bool {
    let found = model_of(recovered);
    let mut nearest = None;
    for model in &history[written.0 as usize..] {
        let mut model = model.clone();
        for log in model.values_mut() {
            log.commit = log.commit.min(log.last().index);
        }
        if model == found {
            return true;
        }
        nearest = Some(model);
    }

    for (group, log) in nearest.into_iter().flatten() {
        let other = found.get(&group).cloned().unwrap_or_default();
        for (which, log) in [("expected", log), ("found   ", other)] {
            let (last, GroupModel { hard_state, snapshot, entries, commit, .. }) = (log.last(), log);
            eprintln!("group {group}: {which} {hard_state:?} {snapshot:?} {}..{last:?} commit {commit}", entries.len());
        }
    }
    false
}
