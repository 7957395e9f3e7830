//! How often rare things happened since the server last started. The simulator reads these counts, to know which cases
//! its seeds reach.

/// All counts of a server.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) rare: RareCounts,
    pub(super) forwards: ForwardCounts,
    /// How often a group learned that the process of its leader died.
    pub(super) suspicions: u64,
}

/// How often rare things happened that nothing else shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RareCounts {
    /// 1 if the log ended in a torn write when the server started; otherwise 0.
    pub torn_tails: u64,
    /// Batches whose tables were taken from their copies when the server started.
    pub tables_repaired: u64,
    /// Damaged entries of which another member sent a copy.
    pub entries_repaired: u64,
    /// Groups whose last damaged entry was repaired or removed.
    pub logs_repaired: u64,
    /// Snapshots that this server found damaged while it ran.
    pub snapshots_damaged: u64,
    /// Snapshots that were installed for a repair, and that no leader had offered.
    pub snapshots_for_repair: u64,
    /// Groups whose entries were copied to the end of the log, to free its oldest segment.
    pub relocations: u64,
    /// Leadership transfers that spread the leaders over the servers.
    pub leaders_balanced: u64,
    /// Iterations after which a leader quiesced.
    pub quiesces: u64,
    /// Snapshots whose transfer continued where an earlier one had ended.
    pub snapshots_resumed: u64,
    /// Those of them whose first part arrived before the server last started.
    pub snapshots_resumed_after_restart: u64,
    /// Snapshots that were complete only after their stream had ended, and were installed when the next one began.
    pub snapshots_kept: u64,
    /// Snapshots that were refused, because this server had everything in them, or because their sender no longer led.
    pub snapshots_unwanted: u64,
    /// Logs that were truncated although a server still needed them to catch up, because they took too much space.
    pub logs_cut: u64,
    /// Messages that were refused because no correct server sends them.
    pub messages_refused: u64,
    /// Own snapshots that were written when a newer one from the leader was already installed.
    pub snapshots_overtaken: u64,
}

/// What became of requests that this server forwarded to a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ForwardCounts {
    /// Proposals that a leader appended.
    pub taken: u64,
    /// Proposals that a leader refused.
    pub refused: u64,
    /// Proposals without an answer when a connection, the leader or its term changed.
    pub broken: u64,
    /// Proposals whose answer came after their entries were applied.
    pub late: u64,
    /// Reads that a leader answered.
    pub reads: u64,
}
