//! Types exchanged between [`super::Storage`] and the endpoint: options, recovered state, and events.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::{DirectoryKey, ReadError, RecordNumber, SnapshotError, StorageError, WriteNumber};
use crate::types::{
    ClusterId, Configuration, DiskError, Entry, FileName, Format, GroupId, HardState, Identity, Incarnation, Index,
    Lineage, LogTime, Mark, Position, ResourceShortage, Revision, ServerId, SnapshotMeta, Term,
};

/// Which server the directory belongs to, and how the log uses it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StorageOptions {
    /// The server's cluster. A directory that belongs to another cluster is rejected.
    pub cluster: ClusterId,
    /// The server's ID. A directory that belongs to another server is rejected.
    pub server: ServerId,
    /// Whether the server is a witness. A directory created by the other kind of server is rejected. A witness releases
    /// dead segments immediately.
    pub is_witness: bool,
    /// The newest format that the server supports. A directory with data in a later format is rejected.
    pub newest_format: Format,
    /// The size to which segments grow, in bytes. Must be a multiple of 4 KiB between 64 KiB and 2 GiB.
    pub segment_bytes: u64,
    /// The size of the first segment, capped at `segment_bytes`. Each later segment is twice the size of the largest so
    /// far.
    pub first_segment_bytes: u64,
    /// The total segment size that the disk is provisioned for, in bytes. A larger log may fill the disk, so it keeps a
    /// spare file in reserve.
    pub planned_bytes: u64,
    /// The target size of a write in bytes. A larger entry is written separately.
    pub batch_bytes: usize,
    /// Opens the directory even if it is marked as rejected or a recovery is unfinished. Only for offline tools.
    pub ignores_refusal: bool,
    /// The approximate total size of the entries returned in [`Recovered`], which are the latest of each group.
    pub tail_bytes: usize,
}

impl StorageOptions {
    pub(crate) const DEFAULT_FIRST_SEGMENT_BYTES: u64 = 1 << 20;
    pub(crate) const DEFAULT_BATCH_BYTES: usize = 1536 << 10;

    /// Returns the size of the next spare file, given the size of the largest segment so far.
    pub(super) fn spare_bytes(&self, largest_bytes: u64) -> u64 {
        (2 * largest_bytes).max(self.first_segment_bytes).min(self.segment_bytes)
    }

    /// The maximum number of spare files. A snapshot frees several segments at a time, and recycling them avoids
    /// filling new files, which would double the write volume of a busy log. A witness's log is rarely busy.
    pub(super) fn max_spares(&self) -> usize {
        if self.is_witness { 1 } else { 4 }
    }
}

/// The contents of a data directory at the time it was opened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// The directory's own identity.
    pub identity: Identity,
    /// The incarnation started by this open. It is durable once [`StorageEvent::Ready`] is reported.
    pub incarnation: Incarnation,
    /// The latest 1,024 incarnations, ending with the current one.
    pub history: Vec<Incarnation>,
    /// The key that the directory uses to recognize its own incarnations.
    pub key: DirectoryKey,
    /// Whether the directory is a copy in which an operator has recovered a group.
    pub is_copy: bool,
    /// The latest confirmed incarnation of each peer.
    pub peers: BTreeMap<Identity, Incarnation>,
    /// Every group in the log, ordered by ID.
    pub groups: Vec<RecoveredGroup>,
    /// The torn writes that recovery removed, if there were any.
    pub torn_tail: Option<TornTail>,
    /// The file and offset of each place where recovery repairs batch tables, their copy, stamps or a segment header.
    pub damaged_tables: Vec<(FileName, u64)>,
}

/// Torn writes that recovery removed from the end of the log. Nothing in them was acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TornTail {
    /// The last segment.
    pub file: FileName,
    /// The byte offset at which the log now ends.
    pub offset: u64,
    /// The number of bytes removed.
    pub bytes: u64,
}

/// The recovered state of one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredGroup {
    /// The group.
    pub group: GroupId,
    /// Its term and vote.
    pub hard_state: HardState,
    /// The bootstrap entry, which is never removed; `None` before the group is bootstrapped.
    pub bootstrap_entry: Option<Entry>,
    /// Its lineage; `None` before the group is bootstrapped.
    pub lineage: Option<Lineage>,
    /// The latest marked snapshot and its verified file. A witness's log start does not have a file.
    pub snapshot: Option<(SnapshotMeta, FileName)>,
    /// The terms of the entries after the snapshot, as the first index of each term in ascending order.
    pub term_runs: Vec<(Index, Term)>,
    /// The last entry, or the snapshot's last entry if none follows the snapshot.
    pub last: Position,
    /// The log time of the last entry.
    pub last_log_time: LogTime,
    /// The group's revision at the last entry.
    pub last_revision: Revision,
    /// The highest recorded commit index, clamped between the snapshot's last index and the log's last index.
    pub commit: Index,
    /// The configuration entries after the snapshot, in ascending order. Before the first of them, the configuration in
    /// the snapshot or the bootstrap entry applies.
    pub configurations: Vec<Entry>,
    /// The longest lease of any configuration that was ever in the log, except that of the bootstrap entry.
    pub max_lease: Duration,
    /// The latest entries, contiguous and ending at `last`. All are intact.
    pub tail: Vec<Entry>,
}

impl RecoveredGroup {
    /// The mark that the log has in place of a lineage, if any.
    pub(crate) fn mark(&self) -> Option<Mark> {
        self.lineage.and_then(Mark::decode)
    }
}

/// Identifies a read. The endpoint chooses the token, and storage returns it with the result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadToken(pub u64);

/// The source of a snapshot. A group stores at most one snapshot per origin at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum SnapshotOrigin {
    /// Written by the local application.
    Host,
    /// Sent by a leader.
    Peer,
}

/// Describes a snapshot written by the local application. The remaining fields of [`SnapshotMeta`] are known once the
/// file is complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotHead {
    /// The last entry that the snapshot includes.
    pub position: Position,
    /// The log time of that entry.
    pub log_time: LogTime,
    /// The group's revision at the last entry that the snapshot includes.
    pub last_revision: Revision,
    /// The configuration in force at that entry.
    pub configuration: Configuration,
    /// The index of the entry that holds this configuration.
    pub configuration_index: Index,
    /// The bootstrap entry of the group.
    pub bootstrap_entry: Entry,
    /// The group's lineage.
    pub lineage: Lineage,
}

/// A group's live entries in the oldest segment, which prevent that segment from being removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pinned {
    /// The group.
    pub group: GroupId,
    /// The lowest such index.
    pub first: Index,
    /// The highest such index.
    pub last: Index,
    /// The approximate number of bytes that copying these entries would write.
    pub bytes: u64,
}

/// An event reported by storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StorageEvent {
    /// The recovered state and the new incarnation are durable. The server may now send messages.
    Ready,
    /// One call to store revocations has ended.
    RevocationsStored {
        /// The reason if they are not durable.
        error: Option<crate::types::DiskError>,
    },
    /// This write and every earlier one are durable.
    Written {
        /// The write.
        number: WriteNumber,
        /// The last record in it.
        through: RecordNumber,
    },
    /// The result of [`super::Storage::read_entries`].
    EntriesRead {
        /// The token of the request.
        token: ReadToken,
        /// The group.
        group: GroupId,
        /// One or more consecutive entries, starting at the requested index. Every payload is verified.
        entries: Result<Vec<Entry>, ReadError>,
    },
    /// The result of [`super::Storage::read_snapshot`].
    SnapshotRead {
        /// The token of the request.
        token: ReadToken,
        /// The group.
        group: GroupId,
        /// The offset in the file.
        offset: u64,
        /// The data, which is shorter than requested only at the end of the file.
        bytes: Result<Bytes, ReadError>,
    },
    /// A snapshot header or chunk has been written, and the next chunk can be submitted. The last chunk of a received
    /// snapshot produces [`StorageEvent::SnapshotStored`] instead.
    SnapshotProgress {
        /// The group.
        group: GroupId,
        /// The source of the snapshot.
        origin: SnapshotOrigin,
        /// The number of bytes written so far.
        file_bytes: u64,
    },
    /// The snapshot is complete, verified and durable under its final name. It takes effect once a
    /// [`super::Record::Snapshot`] with this metadata is durable.
    SnapshotStored {
        /// The group.
        group: GroupId,
        /// The source of the snapshot.
        origin: SnapshotOrigin,
        /// Describes the snapshot.
        meta: SnapshotMeta,
        /// The bootstrap entry of the group, from the file.
        bootstrap_entry: Entry,
        /// The lineage of the group, from the file.
        lineage: Lineage,
        /// The name of the file.
        file: FileName,
    },
    /// The snapshot was not stored, and its file is removed.
    SnapshotFailed {
        /// The group.
        group: GroupId,
        /// The source of the snapshot.
        origin: SnapshotOrigin,
        /// The cause.
        error: SnapshotError,
    },
    /// A read found corrupt entries, or a repair became durable ([`super::Storage::damaged`]).
    Damage {
        /// The group.
        group: GroupId,
    },
    /// [`super::Storage::scrub`] or [`super::Storage::check_snapshot`] found that a group's latest snapshot is corrupt.
    SnapshotDamaged {
        /// The group.
        group: GroupId,
        /// The snapshot file.
        file: FileName,
    },
    /// The manifest, a snapshot or a segment other than the active one has been deleted. Further files are not
    /// reported until [`StorageEvent::FilesReplaced`].
    FileMissing {
        /// The file.
        file: FileName,
    },
    /// All missing files have been replaced or are no longer needed.
    FilesReplaced,
    /// A superseded snapshot is too large for the history. Reported only once.
    SnapshotExceedsHistory {
        /// The group.
        group: GroupId,
        /// The size of the snapshot in bytes.
        bytes: u64,
    },
    /// [`super::Storage::scrub`] could not read a part of the log.
    Unreadable {
        /// The cause.
        error: DiskError,
    },
    /// The rejection recorded by [`super::Storage::refuse_directory`] is durable.
    DirectoryRefused,
    /// A ballot passed to [`super::Storage::promise`] is durable. A later promise may still be pending.
    Promised,
    /// The system has run out of a resource that the log needs. Storage retries automatically. This event is not
    /// repeated until after [`StorageEvent::Available`].
    Lacking {
        /// The exhausted resource.
        what: ResourceShortage,
        /// The first error caused by the shortage.
        error: DiskError,
    },
    /// A resource is available again.
    Available {
        /// The resource that was exhausted.
        what: ResourceShortage,
    },
    /// The result of [`super::Storage::has_capacity`] changed.
    Capacity {
        /// The new result.
        has_capacity: bool,
    },
    /// The log has failed. Nothing else becomes durable until the directory is reopened.
    Failed {
        /// The cause.
        error: StorageError,
    },
}
