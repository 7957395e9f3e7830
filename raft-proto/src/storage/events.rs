//! The types that pass between [`super::Storage`] and the endpoint: options, what an open recovers, and events.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::{DirectoryKey, ReadError, RecordNumber, SnapshotError, StorageError, WriteNumber};
use crate::types::{
    ClusterId, Configuration, DiskError, Entry, FileName, Format, GroupId, HardState, Identity, Incarnation, Index,
    Lack, Lineage, LogTime, Position, Revision, ServerId, SnapshotMeta, Term,
};

/// Which server the directory belongs to, and how the log uses it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StorageOptions {
    /// The server's cluster. A directory of another cluster is refused.
    pub cluster: ClusterId,
    /// The server's id. A directory of another server is refused.
    pub server: ServerId,
    /// Whether the server is a witness. A directory of the other kind is refused. A witness gives dead segments back at once.
    pub is_witness: bool,
    /// The newest format that the server knows. A directory with bytes of a later one is refused.
    pub newest_format: Format,
    /// The length to which segments grow, in bytes: a multiple of 4 KiB, at least 64 KiB, at most 2 GiB.
    pub segment_bytes: u64,
    /// The length of the first segment, unless `segment_bytes` is less. Each further one is twice as long as the longest before it.
    pub first_segment_bytes: u64,
    /// How many bytes of segments the disk is meant to hold. A longer log may fill it, so it keeps a spare file in reserve.
    pub planned_bytes: u64,
    /// The length of a write in bytes, about. A longer entry gets a write of its own.
    pub batch_bytes: usize,
    /// Opens the directory even if it is refused. Only for a look at it, and for a recovery.
    pub ignores_refusal: bool,
    /// How many bytes of entries [`Recovered`] holds, about: the latest ones of each group.
    pub tail_bytes: usize,
}

impl StorageOptions {
    /// The length of a spare file, if the longest segment so far has this length.
    pub(super) fn spare_bytes(&self, longest_bytes: u64) -> u64 {
        (2 * longest_bytes).max(self.first_segment_bytes).min(self.segment_bytes)
    }

    /// The most spare files. A snapshot frees several segments at once. Each one that is used again saves filling a new file, which
    /// would double what a busy log writes. The log of a witness is seldom busy.
    pub(super) fn max_spares(&self) -> usize {
        if self.is_witness { 1 } else { 4 }
    }
}

/// What a data directory held when it was opened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// The directory's own identity.
    pub identity: Identity,
    /// The incarnation that this open began. Durable at [`StorageEvent::Ready`].
    pub incarnation: Incarnation,
    /// The latest 1,024 incarnations, this one last.
    pub history: Vec<Incarnation>,
    /// The key by which the directory recognizes its incarnations.
    pub key: DirectoryKey,
    /// The directory is a copy, in which an operator has recovered a group.
    pub is_copy: bool,
    /// The latest confirmed incarnation of each peer.
    pub peers: BTreeMap<Identity, Incarnation>,
    /// Every group in the log, in order of id.
    pub groups: Vec<RecoveredGroup>,
    /// The torn writes that recovery removed, if there were any.
    pub torn_tail: Option<TornTail>,
    /// Where recovery repairs tables, their copy, stamps, or the header of a segment: file and offset.
    pub damaged_tables: Vec<(FileName, u64)>,
}

/// Torn writes that recovery removed from the end of the log. Nothing in them was acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TornTail {
    /// The last segment.
    pub file: FileName,
    /// The offset in it at which the log ends now, in bytes.
    pub offset: u64,
    /// The length of what was removed, in bytes.
    pub bytes: u64,
}

/// One group as the directory held it.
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
    /// The latest marked snapshot and its file, which was verified. The log start of a witness has no file.
    pub snapshot: Option<(SnapshotMeta, FileName)>,
    /// The terms of the entries behind the snapshot: the first index of each term, ascending.
    pub term_runs: Vec<(Index, Term)>,
    /// The last entry; the snapshot's last one if the log has none behind it.
    pub last: Position,
    /// The log time of the last entry.
    pub last_log_time: LogTime,
    /// The revision of the last command in the log.
    pub last_revision: Revision,
    /// The highest recorded commit index: at least the snapshot's last entry, at most the log's.
    pub commit: Index,
    /// The configuration entries behind the snapshot, ascending. Before them, the configuration of the snapshot is in
    /// force, or that of the bootstrap entry.
    pub configurations: Vec<Entry>,
    /// The longest lease of any configuration that was ever in the log, except that of the bootstrap entry.
    pub longest_lease: Duration,
    /// The latest entries, without a gap through `last`. All are intact.
    pub tail: Vec<Entry>,
}

/// The endpoint's name for a read. Storage returns it with the result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadToken(pub u64);

/// Where the bytes of a snapshot come from. A group stores at most one snapshot of each origin at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum SnapshotOrigin {
    /// The host of this server writes it.
    Host,
    /// A leader sends it.
    Peer,
}

/// Describes a snapshot that this server's host writes. The finished file completes it to a [`SnapshotMeta`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotHead {
    /// The last entry that the snapshot includes.
    pub position: Position,
    /// The log time of that entry.
    pub log_time: LogTime,
    /// The revision of the last command that the snapshot includes.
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

/// A group's live entries in the oldest segment. They prevent its removal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pinned {
    /// The group.
    pub group: GroupId,
    /// The lowest such index.
    pub first: Index,
    /// The highest such index.
    pub last: Index,
    /// How many bytes a copy of them writes, about.
    pub bytes: u64,
}

/// What happened in storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StorageEvent {
    /// Everything that recovery kept is durable, and so is this incarnation. The server may send messages from now on.
    Ready,
    /// This write and every earlier one are durable.
    Written {
        /// The write.
        number: WriteNumber,
        /// The last record in it.
        through: RecordNumber,
        /// The groups whose durable index may have changed, and that index ([`super::Storage::durable_index`]).
        groups: Vec<(GroupId, Index)>,
    },
    /// The result of [`super::Storage::read_entries`].
    EntriesRead {
        /// The token of the request.
        token: ReadToken,
        /// The group.
        group: GroupId,
        /// At least one entry, without a gap from the first index on. Every payload is verified.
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
        /// Fewer bytes than requested only at the end of the file.
        bytes: Result<Bytes, ReadError>,
    },
    /// The header or a chunk of a snapshot is written, and the next chunk may follow. There is no such event for the
    /// last chunk of a received snapshot: [`StorageEvent::SnapshotStored`] follows it.
    SnapshotProgress {
        /// The group.
        group: GroupId,
        /// Where its bytes come from.
        origin: SnapshotOrigin,
        /// How much of the file is written.
        file_bytes: u64,
    },
    /// The snapshot is complete, verified and durable under its name. It is in use once a [`super::Record::Snapshot`]
    /// with this meta is durable.
    SnapshotStored {
        /// The group.
        group: GroupId,
        /// Where its bytes come from.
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
        /// Where its bytes come from.
        origin: SnapshotOrigin,
        /// Why.
        error: SnapshotError,
    },
    /// A read found damaged entries, or a repair is durable ([`super::Storage::damaged`]).
    Damage {
        /// The group.
        group: GroupId,
    },
    /// [`super::Storage::scrub`] or [`super::Storage::check_snapshot`] found that the latest snapshot of a group is damaged.
    SnapshotDamaged {
        /// The group.
        group: GroupId,
        /// Its file.
        file: FileName,
    },
    /// [`super::Storage::scrub`] could not read a part of the log.
    Unreadable {
        /// Why.
        error: DiskError,
    },
    /// The refusal of [`super::Storage::refuse_directory`] is durable.
    DirectoryRefused,
    /// A call of [`super::Storage::promise`] is durable. A later one may not be.
    Promised,
    /// The system lacks something that the log needs. Storage tries again by itself. Reported once, until
    /// [`StorageEvent::Available`].
    Lacking {
        /// What is lacking.
        what: Lack,
        /// The first operation that failed for it.
        error: DiskError,
    },
    /// The system has it again.
    Available {
        /// What was lacking.
        what: Lack,
    },
    /// The result of [`super::Storage::has_capacity`] changed.
    Capacity {
        /// The new result.
        has_capacity: bool,
    },
    /// The log failed. Nothing more becomes durable until the directory is opened again.
    Failed {
        /// Why.
        error: StorageError,
    },
}
