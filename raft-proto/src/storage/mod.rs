//! The write-ahead log and the snapshot files of one data directory.
//!
//! [`Storage`] decides which bytes go where, and asks for them as [`DiskWork`]. It never touches a file itself, except
//! that [`Storage::open`] reads through [`ReadFiles`](crate::types::ReadFiles). It knows records, entries and
//! snapshots. It must never know elections, peers or hosts. The layouts and the rules are in docs/reference/disk-format.md.
//!
//! How the endpoint uses it:
//!
//! - [`Storage::open`] a directory. Carry out [`Storage::take_work`] and pass each result to [`Storage::complete`]. The
//!   server may send its first message after [`StorageEvent::Ready`].
//! - [`Storage::append`] records. [`Storage::write_next`] makes the next write of them. [`StorageEvent::Written`] says which
//!   records are durable, and [`Storage::durable_index`] which entries.
//! - After every call, take work and events. Call [`Storage::tick`] at [`Storage::deadline`].
//! - [`Storage::close`], then continue with the work until [`Storage::is_closed`].
//!
//! | module | what |
//! |---|---|
//! | `format/` | the names and the bytes of the files |
//! | `write/` | records in, numbered writes out; the next segment, a full disk, closing |
//! | `recovery/` | opening a directory; **the end of the log after a crash: torn or damaged?** |
//! | `read/` | entries read back or copied; damaged ones, their repair, and the search for them |
//! | `snapshots/` | snapshots: written, received, verified, removed |
//! | `group`, `work` | what is durable of each group; what each submission to the disk is for |

mod error;
mod events;
mod format;
pub mod fuzz;
mod group;
mod read;
mod recovery;
mod snapshots;
mod work;
mod write;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

pub use self::error::{ReadError, SnapshotError, StorageError};
pub use self::events::{
    Pinned, ReadToken, Recovered, RecoveredGroup, SnapshotHead, SnapshotOrigin, StorageEvent, StorageOptions, TornTail,
};
pub use self::format::backup::{
    BackupDefect, BackupFile, BackupGroup, BackupHead, BackupPart, BackupReader, BackupReport,
};
pub use self::format::key::DirectoryKey;
pub use self::format::listing::{Extent, ListedFile, Listing, Packer};
pub use self::format::names::{is_ours as is_file_of_log, snapshot_in};
pub use self::format::record::{Record, RecordNumber, WriteNumber};
pub use self::format::snapshot_file::SnapshotReader;
pub use self::recovery::opening::Owner;

use self::format::manifest::Manifest;
use self::format::state::State;
use self::group::GroupLog;
use self::read::entries::Reads;
use self::read::locations::LiveEntries;
use self::read::scrub::Scrub;
use self::snapshots::Snapshots;
use self::work::{Purpose, WorkQueue};
use self::write::append::Pending;
use self::write::batches::WriteInFlight;
use self::write::closing::Closing;
use self::write::retries::Retries;
use self::write::rotation::{ActiveSegment, Rotation};
use crate::types::{DiskDone, DiskError, DiskWork, DiskWorkId, FileName, GroupId, GroupMap, Index, Lineage};

/// The log and the snapshots of one server.
#[derive(Debug)]
pub struct Storage {
    options: StorageOptions,
    /// For the identities of segments.
    random: fastrand::Rng,
    work: WorkQueue,
    events: Vec<StorageEvent>,
    manifest: Manifest,
    /// The result of all records that were put into writes.
    state: State,
    groups: GroupMap<GroupLog>,
    /// The tombstones that were appended and are not durable yet.
    deleting: BTreeMap<GroupId, Lineage>,
    live: LiveEntries,
    /// Records that were appended and are in no write yet.
    pending: VecDeque<Pending>,
    pending_bytes: usize,
    /// The last record appended.
    last_record: RecordNumber,
    /// See [`Storage::appended_bytes`].
    appended_bytes: u64,
    /// The last record that was put into a write.
    cut_record: RecordNumber,
    last_write: WriteNumber,
    /// The sequence number of the next batch.
    next_sequence: u64,
    active: ActiveSegment,
    in_flight: VecDeque<WriteInFlight>,
    /// The number of this open.
    incarnation: u64,
    is_ready: bool,
    rotation: Rotation,
    closing: Closing,
    failure: Option<StorageError>,
    retries: Retries,
    reads: Reads,
    scrub: Scrub,
    snapshots: Snapshots,
    has_capacity: bool,
    /// Files that recovery found and that nothing refers to. They are removed once what recovery kept is durable.
    leftovers: Vec<FileName>,
}

impl Storage {
    /// An empty log that nothing was appended to. [`Storage::open`] fills in what recovery found.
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
            live: LiveEntries::default(),
            pending: VecDeque::new(),
            pending_bytes: 0,
            last_record: RecordNumber(0),
            appended_bytes: 0,
            cut_record: RecordNumber(0),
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
            snapshots: Snapshots::default(),
            has_capacity: true,
            leftovers: Vec::new(),
        }
    }

    /// The work queued since the last call. Submit it in this order.
    pub fn take_work(&mut self) -> Vec<(DiskWorkId, DiskWork)> {
        self.work.take()
    }

    /// What happened since the last call, in order.
    pub fn take_events(&mut self) -> Vec<StorageEvent> {
        std::mem::take(&mut self.events)
    }

    /// Whether the log takes no write until this submission has ended: it is a step of a rotation, on a disk that has space.
    pub fn holds_up_log(&self, id: DiskWorkId) -> bool {
        let is_step = matches!(self.work.purpose(id), Some(Purpose::Fill | Purpose::Segment | Purpose::Manifest));
        is_step && !self.rotation.is_idle() && self.in_flight.is_empty() && self.has_capacity()
    }

    /// Takes the result of a submission. A second result of the same submission is ignored.
    pub fn complete(&mut self, id: DiskWorkId, result: Result<DiskDone, DiskError>) {
        let Some(purpose) = self.work.finish(id) else { return };
        let result = match result {
            Ok(DiskDone::Lacking(lacking)) => match self.try_again(*lacking, &purpose) {
                Ok(()) => {
                    self.release_dead_segments();
                    return self.note_capacity();
                }
                Err(error) => Err(error),
            },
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
            Purpose::CleanUp => {}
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

    /// The group's log is durable through this entry. An entry that was truncated and appended again counts only once
    /// its new copy is durable.
    pub fn durable_index(&self, group: GroupId) -> Index {
        self.groups.get(&group).map_or(0, GroupLog::durable)
    }

    /// The lineage in the group's tombstone, if one was appended.
    pub fn tombstone(&self, group: GroupId) -> Option<Lineage> {
        self.deleting.get(&group).copied().or_else(|| self.manifest.tombstones.get(group))
    }

    /// Whether the group has a tombstone that is durable.
    pub fn is_tombstone_durable(&self, group: GroupId) -> bool {
        self.tombstone(group).is_some() && !self.deleting.contains_key(&group)
    }

    /// Whether the log takes writes.
    fn is_open(&self) -> bool {
        self.failure.is_none() && self.closing == Closing::No && self.rotation.is_idle()
    }

    /// Why the log failed, if it did.
    pub fn failure(&self) -> Option<&StorageError> {
        self.failure.as_ref()
    }

    /// Stops the log for good.
    fn fail(&mut self, error: StorageError) {
        if self.failure.is_none() {
            self.failure = Some(error.clone());
            self.events.push(StorageEvent::Failed { error });
        }
    }
}
