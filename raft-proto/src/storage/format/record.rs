//! Records: what the endpoint appends ([`Record`]), and how the log stores it ([`Control`], [`StoredEntry`]).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{
    Entry, EntryKind, Floor, GroupId, HardState, Identity, Incarnation, Index, Lineage, LogTime, Mark, Revision,
    SnapshotMeta, Term,
};

/// The sequence number of an appended record within this incarnation, starting at 1. Each entry counts as one record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct RecordNumber(pub u64);

/// The sequence number of a log write within this incarnation, starting at 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct WriteNumber(pub u64);

/// A record to append to the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// Term and vote, as one atomic record.
    HardState {
        /// The group.
        group: GroupId,
        /// The new term and vote.
        state: HardState,
    },
    /// Entries that continue the group's log without a gap. To replace entries, append a [`Record::Truncate`] first.
    Entries {
        /// The group.
        group: GroupId,
        /// The entries. Must not be empty.
        entries: Vec<Entry>,
    },
    /// Removes the entries at and after an index (§5.3).
    Truncate {
        /// The group.
        group: GroupId,
        /// The first index to remove: above the snapshot, and at most the last index.
        from: Index,
    },
    /// A hint that the entries through this index are committed. It may be late or missing.
    Commit {
        /// The group.
        group: GroupId,
        /// The commit index.
        index: Index,
    },
    /// The group's lineage. Append it together with the entry from which it was computed.
    Lineage {
        /// The group.
        group: GroupId,
        /// The lineage.
        lineage: Lineage,
    },
    /// Marks a stored snapshot, which then replaces the entries through its position. If the log contains the
    /// snapshot's last entry with the same term, later entries are retained; otherwise the whole log is discarded (§7).
    Snapshot {
        /// The group.
        group: GroupId,
        /// From [`crate::storage::StorageEvent::SnapshotStored`].
        meta: SnapshotMeta,
        /// The bootstrap entry of the group.
        bootstrap_entry: Entry,
        /// The group's lineage.
        lineage: Lineage,
    },
    /// An incarnation of a peer. The server returns it to the peer in the next handshake.
    PeerIncarnation {
        /// The identity of the peer's data directory.
        identity: Identity,
        /// The latest confirmed incarnation of that directory.
        incarnation: Incarnation,
    },
    /// Deletes all of a group's data except its ID and lineage. No further records may be appended for the group.
    Tombstone {
        /// The group, which need not have other records.
        group: GroupId,
        /// Its lineage.
        lineage: Lineage,
    },
    /// Deletes all of a group's data except its term, vote and floor. No further records may be appended for the group
    /// until this one is durable.
    Abandon {
        /// The group.
        group: GroupId,
    },
    /// Discards a group's snapshot mark and all of its entries, so that an earlier log can be appended in their place.
    Rewind {
        /// The group.
        group: GroupId,
    },
    /// Starts the group's history over. Append it just before the mark of a snapshot from another server.
    RestartHistory {
        /// The group.
        group: GroupId,
        /// The last index of that snapshot.
        index: Index,
    },
    /// Replaces the group's floor.
    Floor {
        /// The group.
        group: GroupId,
        /// The new floor.
        floor: Floor,
    },
    /// Combines [`Record::Floor`] and [`Record::Abandon`] in one atomic record.
    Discard {
        /// The group.
        group: GroupId,
        /// The new floor.
        floor: Floor,
    },
}

/// A record other than an entry, as stored in a batch's control area. The variant order is part of the disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Control {
    /// The incarnation started by opening the directory.
    Incarnation(Incarnation),
    /// An incarnation of a peer.
    PeerIncarnation { identity: Identity, incarnation: Incarnation },
    /// Term and vote.
    HardState { group: GroupId, state: HardState },
    /// Removes the entries at and after an index.
    Truncate { group: GroupId, from: Index },
    /// A commit hint.
    Commit { group: GroupId, index: Index },
    /// The group's lineage.
    Lineage { group: GroupId, lineage: Lineage },
    /// A snapshot mark.
    Snapshot { group: GroupId, meta: SnapshotMeta, bootstrap_entry: StoredEntry, lineage: Lineage },
    /// The group is deleted.
    Tombstone { group: GroupId, lineage: Lineage },
    /// The group's bootstrap is abandoned.
    Abandon { group: GroupId },
    /// The group's log is empty again.
    Rewind { group: GroupId },
    /// The group's history starts over at the following snapshot mark, which has this index.
    RestartHistory { group: GroupId, index: Index },
    /// The group's floor. Requires format 3.
    Floor { group: GroupId, floor: Floor },
    /// The server has discarded its copy of the group. Requires format 3.
    Discard { group: GroupId, floor: Floor },
}

/// An entry as stored in a control record, checkpoint or snapshot header.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StoredEntry {
    pub(crate) index: Index,
    pub(crate) term: Term,
    log_time: LogTime,
    last_revision: Revision,
    count: u32,
    kind: u8,
    payload_crc: u32,
    payload: Bytes,
}

impl From<&Entry> for StoredEntry {
    fn from(entry: &Entry) -> Self {
        Self {
            index: entry.index,
            term: entry.term,
            log_time: entry.log_time,
            last_revision: entry.last_revision,
            count: entry.count,
            kind: entry.kind as u8,
            payload_crc: entry.payload_crc,
            // Copy the payload because it may be a slice that would keep a large buffer alive.
            payload: Bytes::copy_from_slice(&entry.payload),
        }
    }
}

impl StoredEntry {
    /// Returns the entry, or `None` if its kind is unknown or its payload is corrupt.
    pub(crate) fn entry(&self) -> Option<Entry> {
        let entry = Entry {
            index: self.index,
            term: self.term,
            log_time: self.log_time,
            last_revision: self.last_revision,
            count: self.count,
            kind: EntryKind::from_number(self.kind)?,
            payload_crc: self.payload_crc,
            payload: self.payload.clone(),
        };
        entry.is_intact().then_some(entry)
    }
}

impl Record {
    /// The record that replaces a group's lineage with a mark.
    pub(crate) fn mark(group: GroupId, mark: Mark) -> Self {
        Self::Lineage { group, lineage: mark.encode() }
    }
}
