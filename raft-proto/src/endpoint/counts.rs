//! Counters of rare events since the server last started. The simulator reads them to find out which cases its seeds
//! cover.

use crate::transport::FrameKind;

/// All counters of a server.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) rare: RareCounts,
    pub(super) forwards: ForwardCounts,
    /// How many times a group learned that its leader's process had died.
    pub(super) suspicions: u64,
    /// See [`Endpoint::remote_requests`](super::Endpoint::remote_requests).
    pub(super) peer_requests: u64,
    /// The number of messages that groups have tried to send, and the kind of the last one.
    pub(super) messages: (u64, Option<FrameKind>),
}

/// Counters of rare events that are not observable in any other way.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RareCounts {
    /// 1 if the log ended in a torn write when the server started; otherwise 0.
    pub torn_tails: u64,
    /// Batches whose tables were repaired from their redundant copies at startup.
    pub tables_repaired: u64,
    /// Corrupt entries that were repaired with a copy from another member.
    pub entries_repaired: u64,
    /// Groups whose last corrupt entry was repaired or removed.
    pub logs_repaired: u64,
    /// Snapshots that were found to be corrupt while the server was running.
    pub snapshots_damaged: u64,
    /// Snapshots that were installed for a repair without having been offered by a leader.
    pub snapshots_for_repair: u64,
    /// Groups whose entries were copied to the end of the log, to free its oldest segment.
    pub relocations: u64,
    /// Leadership transfers that were made to balance leaders across servers.
    pub leaders_balanced: u64,
    /// Leadership transfers that this server started because it was slow or stalled.
    pub health_transfers: u64,
    /// Proposals and client commands that were rejected because they could not have finished in time.
    pub not_admitted: u64,
    /// Iterations after which a leader quiesced.
    pub quiesces: u64,
    /// Snapshot transfers that resumed where an earlier transfer left off.
    pub snapshots_resumed: u64,
    /// Resumed snapshot transfers whose first part arrived before the server last started.
    pub snapshots_resumed_after_restart: u64,
    /// Snapshots that completed only after their stream had closed, and were installed when the next stream began.
    pub snapshots_kept: u64,
    /// Snapshots that were rejected because this server already had their contents or the sender was no longer the
    /// leader.
    pub snapshots_unwanted: u64,
    /// Logs that were truncated to free space although a server still needed them to catch up.
    pub logs_cut: u64,
    /// Messages that were rejected because a correct server would never send them.
    pub messages_refused: u64,
    /// Local snapshots that finished writing after a newer snapshot from the leader had been installed.
    pub snapshots_overtaken: u64,
}

/// Outcomes of the requests that this server forwarded to a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ForwardCounts {
    /// Proposals that a leader appended.
    pub taken: u64,
    /// Proposals that a leader rejected.
    pub refused: u64,
    /// Proposals that were still awaiting a response when a connection, the leader or the term changed.
    pub broken: u64,
    /// Proposals whose response arrived after their entries were applied.
    pub late: u64,
    /// Reads that a leader answered.
    pub reads: u64,
}
