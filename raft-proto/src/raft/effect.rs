//! What a Raft instance asks its caller to do.

use super::durability::WriteId;
use crate::types::{Entry, HardState, Index, Message, ServerId, SnapshotMeta};

/// One thing to do. Effects are carried out in the order in which they come.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Append this record to the log on disk. Call [`super::Raft::persisted`] once it and every earlier record is
    /// durable.
    Persist {
        /// The number of the record.
        write_id: WriteId,
        /// What to append.
        record: Persist,
    },
    /// Send this message now. Every record that it needs is durable.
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
        /// The last index. Fewer entries will do.
        through: Index,
    },
    /// A peer needs entries that this server no longer has. Send a snapshot to the peer (§7).
    SendSnapshot {
        /// The peer.
        to: ServerId,
        /// The number of the request. The peer's acknowledgement repeats it.
        number: u64,
    },
    /// An installed snapshot and its record in the log are durable. Replace the state machine by it now, and not before
    /// (§7). A witness only frees what its log has before it.
    Restore(SnapshotMeta),
    /// Serve this read once `index` is applied (dissertation §6.4).
    ReadReady {
        /// The read.
        id: u64,
        /// The last entry whose effect the read must see.
        index: Index,
    },
    /// This server no longer leads and cannot serve this read. Nothing was read.
    ReadFailed {
        /// The read.
        id: u64,
    },
    /// The membership change in progress has ended.
    ChangeEnded {
        /// The entry that ended it. It is committed.
        index: Index,
        /// How it ended.
        end: ChangeEnd,
    },
    /// The leadership transfer in progress was aborted. This server still leads.
    TransferEnded {
        /// The server that was to lead.
        to: ServerId,
        /// Why it was aborted.
        end: TransferEnd,
    },
    /// A peer's log lacks entries that the peer had acknowledged: its disk lost data. It counts for no quorum in this
    /// term.
    LostData {
        /// The peer.
        peer: ServerId,
        /// The last index that it had acknowledged.
        acknowledged: Index,
        /// An index at or after which its log ends or differs.
        denied: Index,
    },
}

/// A record for the log on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Persist {
    /// Term and vote, as one atomic record.
    HardState(HardState),
    /// Entries that follow the last one, without a gap.
    Entries(Vec<Entry>),
    /// Remove every entry from this index on.
    Truncate {
        /// The first index to remove.
        from: Index,
    },
    /// The log now begins after this snapshot. Remove every entry, unless the log holds the snapshot's last one: then those
    /// behind it stay.
    Snapshot(SnapshotMeta),
}

/// How a membership change ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeEnd {
    /// The group has the members that the operator asked for.
    Done,
    /// The new voters did not catch up before the deadline. The servers that the change had added are removed again.
    DeadlineExceeded,
    /// The operator cancelled it. The servers that the change had added are removed again.
    Cancelled,
}

/// Why a leader aborted a leadership transfer. It still leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransferEnd {
    /// The target did not take over before the deadline.
    TimedOut,
    /// The target has not answered for an election timeout.
    Silent,
    /// The target is no longer a voter.
    NotVoter,
    /// The operator cancelled it.
    Cancelled,
}
