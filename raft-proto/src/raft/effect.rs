//! The actions that a Raft instance asks its caller to perform.

use super::durability::WriteId;
use crate::types::{Entry, HardState, Index, Message, ServerId, SnapshotMeta};

/// An action for the caller to perform. Effects must be executed in the order in which they are returned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Append this record to the log on disk. Call [`super::Raft::persisted`] once it and every earlier record is
    /// durable.
    Persist {
        /// The record's sequence number.
        write_id: WriteId,
        /// The record to append.
        record: Persist,
    },
    /// Send this message now. All records that it depends on are durable.
    Send {
        /// The receiver.
        to: ServerId,
        /// The message.
        message: Message,
    },
    /// A peer needs entries that are no longer in memory. Read them from the log and call [`super::Raft::fetched`], or
    /// [`super::Raft::fetch_failed`].
    Fetch {
        /// The peer.
        to: ServerId,
        /// The first index.
        from: Index,
        /// The last index, inclusive. The caller may return fewer entries.
        through: Index,
    },
    /// A peer needs entries that this server no longer has. Send a snapshot to the peer (§7).
    SendSnapshot {
        /// The peer.
        to: ServerId,
        /// The request number, which the peer echoes in its acknowledgment.
        number: u64,
    },
    /// An installed snapshot and its log record are now durable. Restore the state machine from the snapshot, which
    /// must not be done any earlier (§7). A witness only frees the log entries that the snapshot covers.
    Restore(SnapshotMeta),
    /// Serve this read once `index` is applied (dissertation §6.4).
    ReadReady {
        /// The ID of the read.
        id: u64,
        /// The last entry whose effect the read must see.
        index: Index,
    },
    /// This read was not served, because this server is no longer the leader.
    ReadFailed {
        /// The ID of the read.
        id: u64,
    },
    /// The current membership change has finished.
    ChangeEnded {
        /// The index of the committed entry that finished the change.
        index: Index,
        /// The outcome of the change.
        end: ChangeEnd,
    },
    /// The current leadership transfer was aborted. This server is still the leader.
    TransferEnded {
        /// The transfer target.
        to: ServerId,
        /// Why it was aborted.
        end: TransferEnd,
    },
    /// A peer is missing entries that it previously acknowledged, which means that its disk lost data. The peer is
    /// excluded from all quorums for the rest of this term.
    LostData {
        /// The peer.
        peer: ServerId,
        /// The last index that the peer had acknowledged.
        acknowledged: Index,
        /// An index at or after which the peer's log ends or diverges.
        denied: Index,
    },
}

/// A record for the log on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Persist {
    /// Term and vote, as one atomic record.
    HardState(HardState),
    /// Consecutive entries that directly follow the end of the log.
    Entries(Vec<Entry>),
    /// Remove every entry from this index on.
    Truncate {
        /// The first index to remove.
        from: Index,
    },
    /// The log now starts after this snapshot. If the log contains the snapshot's last entry, keep the entries after
    /// it. Otherwise, remove every entry.
    Snapshot(SnapshotMeta),
}

/// The outcome of a membership change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeEnd {
    /// The group has reached the requested membership.
    Done,
    /// The new voters did not catch up before the deadline. Any servers added by the change have been removed.
    DeadlineExceeded,
    /// The operator canceled the change. Any servers added by it have been removed.
    Cancelled,
}

/// Why a leadership transfer was aborted. The leader stays the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransferEnd {
    /// The target did not take over before the deadline.
    TimedOut,
    /// The target has not responded for an election timeout.
    Silent,
    /// The target has reported for an election timeout that it cannot serve requests.
    NotReady,
    /// The target is no longer a voter.
    NotVoter,
    /// The operator canceled the transfer.
    Cancelled,
}
