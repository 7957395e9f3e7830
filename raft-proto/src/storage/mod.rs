//! The write-ahead log and the snapshot files of one data directory.
//!
//! [`Storage`] decides what to write where and requests the I/O as [`DiskWork`]. It never accesses files itself, except
//! that [`Storage::open`] reads through [`ReadFiles`](crate::types::ReadFiles). It deals with records, entries and
//! snapshots, and must not depend on elections, peers or the application. See docs/internals/disk-format.md for the
//! file layouts and rules.
//!
//! The endpoint drives it as follows:
//!
//! - [`Storage::open`] a directory. Execute the work from [`Storage::take_work`] and pass each result to
//!   [`Storage::complete`]. The server may send its first message after [`StorageEvent::Ready`].
//! - [`Storage::append`] records, and call [`Storage::write_next`] to batch them into a write.
//!   [`StorageEvent::Written`] reports which records are durable, and [`Storage::durable_index`] which entries are.
//! - After every call, drain the work and events. Call [`Storage::tick`] at [`Storage::deadline`].
//! - Call [`Storage::close`], then keep executing work until [`Storage::is_closed`].
//!
//! | Module | Responsibility |
//! |---|---|
//! | `format/` | File names and formats |
//! | `write/` | Batching records into writes, segment rotation, disk-full handling, closing |
//! | `recovery/` | Opening a directory; **distinguishing a torn log tail from corruption** |
//! | `read/` | Reading and relocating entries; detecting and repairing corruption |
//! | `snapshots/` | Writing, receiving, verifying and removing snapshots |
//! | `history/` | Retaining old segments and snapshots for point-in-time recovery |
//! | `purge`, `unswept` | Removing dead entries from all files, and remembering since when that is owed |
//! | `conversion` | Converting a directory of 1.0.0-rc.1 |
//! | `outsider` | Marking an empty directory whose cluster exists elsewhere |
//! | `paused_timers` | Marking the groups whose timers are paused |
//! | `revocations` | Storing the names of revoked clients |
//! | `divergence` | Marking the groups whose replica has diverged |
//! | `group`, `work` | Tracking each group's durable index and the purpose of each disk submission |

mod conversion;
mod divergence;
mod error;
mod events;
mod format;
pub mod fuzz;
mod group;
mod history;
mod outsider;
mod paused_timers;
mod purge;
mod read;
mod recovery;
mod revocations;
mod snapshots;
mod unswept;
mod work;
mod write;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

pub use self::conversion::{WriteFile, convert_log, manifest_during_conversion};
pub use self::error::{ReadError, SnapshotError, StorageError};
pub use self::events::{
    Pinned, ReadToken, Recovered, RecoveredGroup, SnapshotHead, SnapshotOrigin, StorageEvent, StorageOptions, TornTail,
};
pub(crate) use self::format::backup::{AbsentGroups, BackupHead, BackupWriter};
pub use self::format::backup::{BackupFile, BackupGroup, BackupPart, BackupReader, BackupReport, InvalidBackup};
pub use self::format::key::DirectoryKey;
pub use self::format::listing::{Extent, ListedFile, Listing, Packer};
pub use self::format::names::{is_ours as is_file_of_log, is_retired_snapshot};
pub use self::format::record::{Record, RecordNumber, WriteNumber};
pub use self::format::snapshot_file::SnapshotReader;
pub use self::history::HistoryLimits;
pub(crate) use self::history::reader::{BaseSnapshot, GroupHistory};
pub(crate) use self::history::verify::corrupt_history;
pub use self::recovery::opening::Owner;
pub(crate) use self::snapshots::encode_snapshot;

use self::format::manifest::Manifest;
use self::format::state::State;
use self::group::GroupLog;
use self::history::History;
use self::purge::Purge;
use self::read::entries::Reads;
use self::read::locations::LiveEntries;
use self::read::missing_files::MissingFiles;
use self::read::scrub::Scrub;
use self::snapshots::Snapshots;
use self::unswept::Unswept;
use self::work::{Purpose, WorkQueue};
use self::write::append::Pending;
use self::write::batches::WriteInFlight;
use self::write::closing::Closing;
use self::write::retries::Retries;
use self::write::rotation::{ActiveSegment, Rotation};
use crate::types::{
    DiskDone, DiskError, DiskWork, DiskWorkId, FileName, Floor, Format, GroupId, GroupMap, HardState, Index, Lineage,
    Reached,
};

/// The log and the snapshots of one server.
#[derive(Debug)]
pub struct Storage {
    options: StorageOptions,
    /// Generates segment nonces.
    random: fastrand::Rng,
    work: WorkQueue,
    events: Vec<StorageEvent>,
    manifest: Manifest,
    /// The state produced by all records that have been included in a write.
    state: State,
    groups: GroupMap<GroupLog>,
    /// The groups whose data is discarded by a record that is not durable yet, with the lineage if it is a tombstone.
    deleting: BTreeMap<GroupId, Option<Lineage>>,
    /// See [`Storage::divergence`].
    divergences: BTreeMap<GroupId, Reached>,
    live: LiveEntries,
    /// Records that have been appended but not yet included in a write.
    pending: VecDeque<Pending>,
    pending_bytes: usize,
    /// Whether every write contains all pending records, however large that makes it.
    writes_all_pending: bool,
    /// The last record appended.
    last_record: RecordNumber,
    /// See [`Storage::appended_bytes`].
    appended_bytes: u64,
    /// The last record included in a write.
    last_submitted_record: RecordNumber,
    last_write: WriteNumber,
    /// The sequence number of the next batch.
    next_sequence: u64,
    active: ActiveSegment,
    in_flight: VecDeque<WriteInFlight>,
    /// The current incarnation number.
    incarnation: u64,
    is_ready: bool,
    rotation: Rotation,
    closing: Closing,
    failure: Option<StorageError>,
    retries: Retries,
    reads: Reads,
    scrub: Scrub,
    missing: MissingFiles,
    snapshots: Snapshots,
    history: History,
    purge: Purge,
    unswept: Unswept,
    has_capacity: bool,
    /// Unreferenced files found by recovery. They are removed once the recovered state is durable.
    leftovers: Vec<FileName>,
    /// Superseded snapshots and dead segments found by recovery, and their lengths. They are retired at the same time.
    unretired: Vec<(FileName, u64)>,
}

impl Storage {
    /// Creates an empty log. [`Storage::open`] fills in the recovered state.
    fn new(options: StorageOptions, random: fastrand::Rng, manifest: Manifest) -> Self {
        Self {
            options,
            random,
            work: WorkQueue::default(),
            events: Vec::new(),
            manifest,
            state: State::default(),
            groups: GroupMap::default(),
            deleting: BTreeMap::new(),
            divergences: BTreeMap::new(),
            live: LiveEntries::default(),
            pending: VecDeque::new(),
            pending_bytes: 0,
            writes_all_pending: false,
            last_record: RecordNumber(0),
            appended_bytes: 0,
            last_submitted_record: RecordNumber(0),
            last_write: WriteNumber(0),
            next_sequence: 1,
            active: ActiveSegment::none(),
            in_flight: VecDeque::new(),
            incarnation: 0,
            is_ready: false,
            rotation: Rotation::default(),
            closing: Closing::No,
            failure: None,
            retries: Retries::default(),
            reads: Reads::default(),
            scrub: Scrub::default(),
            missing: MissingFiles::default(),
            snapshots: Snapshots::default(),
            history: History::default(),
            purge: Purge::default(),
            unswept: Unswept::default(),
            has_capacity: true,
            leftovers: Vec::new(),
            unretired: Vec::new(),
        }
    }

    /// The work queued since the last call. Submit it in this order.
    pub fn take_work(&mut self) -> Vec<(DiskWorkId, DiskWork)> {
        self.work.take()
    }

    /// Returns the events since the last call, in order.
    pub fn take_events(&mut self) -> Vec<StorageEvent> {
        std::mem::take(&mut self.events)
    }

    /// Whether this submission blocks log writes until it completes. That is the case for a segment rotation step on a
    /// disk that is not full.
    pub fn holds_up_log(&self, id: DiskWorkId) -> bool {
        let is_step = matches!(self.work.purpose(id), Some(Purpose::Fill | Purpose::Segment | Purpose::Manifest));
        is_step && !self.rotation.is_idle() && self.in_flight.is_empty() && self.has_capacity()
    }

    /// Handles the result of a submission. Duplicate results are ignored.
    pub fn complete(&mut self, id: DiskWorkId, result: Result<DiskDone, DiskError>) {
        let Some(purpose) = self.work.finish(id) else { return };
        let result = match result {
            // This file is not worth treating the disk as full.
            Ok(DiskDone::Lacking(lacking)) if purpose == Purpose::Unswept => Err(lacking.error),
            Ok(DiskDone::Lacking(lacking)) => match self.try_again(*lacking, &purpose) {
                Ok(()) => {
                    self.release_dead_segments();
                    return self.note_capacity();
                }
                Err(error) => Err(error),
            },
            Ok(DiskDone::FreeSpace(bytes)) => return self.complete_space_check(Some(bytes)),
            Ok(DiskDone::Read(bytes)) => Ok(bytes),
            Ok(DiskDone::Done) => Ok(Bytes::new()),
            Err(error) => Err(error),
        };

        self.retries.ended(&purpose);
        match purpose {
            Purpose::Write(number) => self.complete_write(number, result.map(drop)),
            Purpose::Recovery => self.complete_recovery(result.map(drop)),
            Purpose::Segment => self.complete_segment(result.map(drop)),
            Purpose::Manifest => self.complete_manifest(result.map(drop)),
            Purpose::Fill => self.complete_fill(result.map(drop)),
            Purpose::Recycle(files) => self.complete_recycle(&files, result.map(drop)),
            Purpose::Retire { number, original } if result.is_err() => self.keep_original_name(number, original),
            Purpose::CheckFreeSpace => self.complete_space_check(None),
            Purpose::CleanUp | Purpose::MarkDivergence | Purpose::Retire { .. } => {}
            Purpose::CheckRoomForSnapshots => self.complete_room_check(result.map(drop)),
            Purpose::Revocations(overridden) => {
                self.work.remove(overridden.into_iter().filter(|_| result.is_ok()));
                self.events.push(StorageEvent::RevocationsStored { error: result.err() });
            }
            Purpose::Unswept => self.unswept.complete(result.is_ok()),
            Purpose::CheckFiles => self.complete_file_check(result.map(drop)),
            Purpose::Scrub => self.complete_scrub(result),
            Purpose::CheckSnapshot(check) => self.complete_check(check, result),
            Purpose::ReadPiece { read, piece } => self.complete_read(read, piece, result),
            Purpose::SnapshotRead { token, group, key, offset } => {
                self.complete_snapshot_read(token, group, key, offset, result);
            }
            Purpose::Storing { group, origin, attempt, step } => {
                self.complete_storing(group, origin, attempt, step, result);
            }
        }

        self.release_dead_segments();
        self.fill_again();
        match self.closing {
            Closing::No => self.note_capacity(),
            _ => self.advance_close(),
        }
    }

    /// The last entry appended to the group's log, durable or not.
    pub fn last_index(&self, group: GroupId) -> Index {
        self.groups.get(&group).map_or(0, |log| log.appended.last())
    }

    /// The index through which the group's log is durable. An entry that was truncated and appended again counts only
    /// once its new copy is durable.
    pub fn durable_index(&self, group: GroupId) -> Index {
        self.groups.get(&group).map_or(0, GroupLog::durable)
    }

    /// Whether the log holds any group.
    pub fn has_groups(&self) -> bool {
        !self.state.groups.is_empty()
    }

    /// The groups that the log holds.
    pub(crate) fn group_ids(&self) -> impl Iterator<Item = GroupId> {
        self.state.groups.keys().copied()
    }

    /// The number of groups that the log holds.
    pub fn group_count(&self) -> usize {
        self.state.groups.len()
    }

    /// The format that a release must support to open the directory.
    pub fn format(&self) -> Format {
        self.manifest.format
    }

    /// The lineage in the group's tombstone, if one was appended.
    pub fn tombstone(&self, group: GroupId) -> Option<Lineage> {
        self.deleting.get(&group).copied().flatten().or_else(|| self.manifest.tombstones.get(group))
    }

    /// Whether a record that discards the group's data has been appended and is not durable yet.
    pub fn is_discarding(&self, group: GroupId) -> bool {
        self.deleting.contains_key(&group)
    }

    /// The group's term and vote, as of the records that have been included in a write.
    pub fn hard_state(&self, group: GroupId) -> HardState {
        self.state.groups.get(&group).map(|state| state.hard_state).unwrap_or_default()
    }

    /// The group's floor, as of the records that have been included in a write.
    pub fn floor(&self, group: GroupId) -> Option<Floor> {
        self.state.groups.get(&group)?.floor
    }

    /// The groups from `from` on that have a tombstone. The first `count` of them are among the results.
    pub(crate) fn deleted_from(&self, from: GroupId, count: usize) -> impl Iterator<Item = GroupId> {
        let deleting = self.deleting.range(from..).map(|(group, _)| *group);
        deleting.take(count).chain(self.manifest.tombstones.ids_from(from).take(count))
    }

    /// Whether the group has a tombstone that is durable.
    pub fn is_tombstone_durable(&self, group: GroupId) -> bool {
        self.tombstone(group).is_some() && !self.deleting.contains_key(&group)
    }

    /// Whether the log accepts writes.
    fn is_open(&self) -> bool {
        self.failure.is_none() && self.closing == Closing::No && self.rotation.is_idle()
    }

    /// Why the log failed, if it did.
    pub fn failure(&self) -> Option<&StorageError> {
        self.failure.as_ref()
    }

    /// Stops the log permanently.
    fn fail(&mut self, error: StorageError) {
        if self.failure.is_none() {
            self.failure = Some(error.clone());
            self.events.push(StorageEvent::Failed { error });
        }
    }
}
