//! Records: what the endpoint appends ([`Record`]), and how the log stores it ([`Control`], [`StoredEntry`]).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{
    Entry, EntryKind, GroupId, HardState, Identity, Incarnation, Index, Lineage, LogTime, Revision, SnapshotMeta, Term,
};

/// Counts what was appended in this incarnation, from 1. Every entry has a number, and so has every other record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct RecordNumber(pub u64);

/// Counts the writes to the log in this incarnation, from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct WriteNumber(pub u64);

/// Something to append to the log.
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
        /// At least one.
        entries: Vec<Entry>,
    },
    /// Removes the entries from this index on (§5.3).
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
    /// The group's lineage. Append it together with the entry that it is the digest of.
    Lineage {
        /// The group.
        group: GroupId,
        /// The lineage.
        lineage: Lineage,
    },
    /// Marks a stored snapshot: from here on it replaces the entries through its position. If the log has the
    /// snapshot's last entry in the same term, the entries behind it stay; otherwise the whole log is removed (§7).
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
    /// Replaces everything of a group by its id and its lineage. No record of the group may follow.
    Tombstone {
        /// The group, which need not have other records.
        group: GroupId,
        /// Its lineage.
        lineage: Lineage,
    },
}

/// Every record that is not an entry, as the control area of a batch holds it. The order of the variants is on disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Control {
    /// This open of the directory.
    Incarnation(Incarnation),
    /// An incarnation of a peer.
    PeerIncarnation { identity: Identity, incarnation: Incarnation },
    /// Term and vote.
    HardState { group: GroupId, state: HardState },
    /// Removes the entries from an index on.
    Truncate { group: GroupId, from: Index },
    /// A commit hint.
    Commit { group: GroupId, index: Index },
    /// The group's lineage.
    Lineage { group: GroupId, lineage: Lineage },
    /// A snapshot mark.
    Snapshot { group: GroupId, meta: SnapshotMeta, bootstrap_entry: StoredEntry, lineage: Lineage },
    /// The group is deleted.
    Tombstone { group: GroupId, lineage: Lineage },
}

/// An entry as a control record, a checkpoint or a snapshot's header holds it.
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
            // A copy, because the payload may be a slice of a large buffer, which this would keep in memory.
            payload: Bytes::copy_from_slice(&entry.payload),
        }
    }
}

impl StoredEntry {
    /// The entry; `None` if its kind is unknown or its payload is damaged.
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
