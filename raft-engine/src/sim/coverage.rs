//! How often rare events happened. A simulator that never reaches a branch proves nothing about it.

use std::fmt;

macro_rules! counters {
    ($($name:ident = $text:literal,)*) => {
        /// Counts of one run, or of many.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct Coverage {
            $(
                #[doc = $text]
                pub $name: u64,
            )*
        }

        impl Coverage {
            /// Adds the counts of another run.
            pub fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
            }

            /// The events that never happened.
            pub fn never(&self) -> Vec<&'static str> {
                self.rows().into_iter().filter(|(_, count)| *count == 0).map(|(text, _)| text).collect()
            }

            /// Every count, with the text that names it.
            pub fn rows(&self) -> Vec<(&'static str, u64)> {
                vec![$(($text, self.$name),)*]
            }
        }
    };
}

counters! {
    seeds_formed = "seeds whose group formed",
    elections_won = "elections won",
    wall_times_ahead = "batches whose wall time was ahead, because a quorum of clocks was wrong",
    suspicions = "leaders suspected to be dead",
    changes_done = "changes of members done",
    changes_not_done = "changes of members refused, abandoned or cancelled",
    changes_unknown = "changes of members with an unknown outcome",
    changes_joint = "joint configurations appended",
    changes_undone = "configurations undone by a truncation",
    joint_changes_undone = "joint configurations undone by a truncation",
    changes_without_catching_up = "changes of members abandoned: a new member did not catch up",
    changes_without_connection = "changes of members abandoned: a new member was not connected",
    changes_cancelled = "changes of members cancelled",
    cancellations_too_late = "cancellations refused in the joint phase",
    elections_in_joint = "elections won in a joint configuration",
    joins = "servers that joined",
    removals = "servers that learned of their removal",
    transfers_done = "leadership transfers done",
    transfers_not_done = "leadership transfers not done",
    transfers_timed_out = "leadership transfers that timed out",
    transfers_by_priority_0 = "leadership transfers begun by leaders of priority 0",
    transfers_by_removed_leaders = "leadership transfers begun by removed leaders",
    proposals_transferring = "proposals refused during a leadership transfer",
    leases_held = "reads by lease at a leader that has one",
    leases_missing = "reads by lease at a leader that has none",
    starts_bound_by_a_promise = "starts of a group bound by a promise",
    reads_by_lease = "reads by lease answered",
    entries_committed = "entries committed",
    entries_of_many_commands = "entries proposed with several commands",
    states_saved_inside_an_entry = "states saved between two commands of an entry",
    operations_judged = "client operations checked",
    operations_unknown = "of these, with an unknown outcome",
    keys_judged = "keys whose histories were checked",
    truncations = "log tails truncated",
    proposals_applied = "proposals applied",
    proposals_not_applied = "proposals certainly not applied",
    proposals_unknown = "proposals with an unknown outcome",
    proposals_overloaded = "proposals refused as overloaded",
    proposals_disk_full = "proposals refused because the disk is full",
    forwards_applied = "proposals forwarded by a follower and applied",
    forwards_refused = "forwarded proposals that the leader refused",
    forwards_broken = "forwarded proposals unanswered when a connection broke",
    forwards_late = "forwarded proposals answered after they were applied",
    forwarded_reads = "reads at a follower answered by its leader",
    reads_linearizable = "linearizable reads answered",
    reads_at_least = "reads of at least an index answered",
    reads_refused = "reads refused",
    snapshots_taken = "snapshots taken",
    snapshots_restored_at_start = "snapshots restored at a start",
    snapshots_installed = "snapshots installed from a leader",
    snapshots_resumed = "snapshot streams resumed",
    snapshots_resumed_after_restart = "snapshot streams resumed after a restart",
    snapshots_kept = "snapshots complete before their next stream",
    snapshot_blocks_copied = "copies from an older snapshot into one that is received",
    snapshots_unwanted = "snapshot streams refused as stale",
    snapshots_overtaken = "own snapshots overtaken by an installed one",
    truncations_while_a_snapshot_is_written = "truncations while a snapshot is written",
    truncations_while_restoring = "truncations while a host is restored",
    segments_made = "log segments preallocated",
    files_renamed = "files renamed",
    large_entries = "entries longer than a frame",
    processes_killed = "processes killed",
    power_cuts = "power cuts",
    kills_before_a_power_cut = "power cuts after a kill",
    crashes_before_ready = "crashes during recovery",
    crashes_inside_a_turn = "crashes between effects of a turn",
    log_writes_torn = "log writes torn by a crash",
    torn_tails = "opens that cut a torn tail",
    logs_closed = "logs closed",
    flips_refused_after_a_crash = "damage refused, in a log that was not closed",
    flips_refused_after_a_close = "damage refused, in a closed log",
    starts_with_a_flipped_bit = "starts despite a flipped bit",
    starts_with_a_lost_block = "starts despite a lost block",
    damage_while_running = "bits and blocks damaged while a server ran",
    tables_repaired = "tables repaired from their copies",
    entries_repaired = "damaged entries repaired from a member",
    snapshots_for_repair = "snapshots installed for a repair, without an offer of a leader",
    entries_from_backups = "damaged entries of which no member had a copy",
    logs_repaired = "logs whose damage has ended",
    rests = "leaders that rested",
    rests_cut = "leaders cut off while they rested",
    leaders_balanced = "transfers that balanced the leaders",
    relocations = "groups moved to the end of the log",
    log_writes_unsynced = "log writes left in the page cache by a crash",
    crashes_while_forming = "crashes before formation ended",
    wipes_while_forming = "directories wiped before formation ended",
    wipes = "directories wiped after formation",
    volumes_lost = "volumes that named servers lost",
    volumes_lost_while_founding = "of these, before all founders had the group",
    volumes_returned = "lost volumes that came back",
    replacements = "automatic replacements that became joint",
    replacements_cancelled = "automatic replacements cancelled, because the predecessor came back",
    ids_raised = "successors that took a higher id than they drew",
    majorities_of_volumes_lost = "groups of named servers that need a person",
    other_members = "starts with other members",
    refusals = "peers refused",
    server_stops = "servers stopped by their disk",
    write_errors = "log writes failed",
    sync_errors = "syncs failed",
    full_disks = "disk operations refused on a full disk",
    failed_opens = "files not opened for lack of descriptors",
    waiting_starts = "waits of a recovery for room or descriptors",
    partitions = "partitions",
    pauses = "pauses",
    streams_broken = "streams broken",
    frames_lost = "core messages lost",
    frames_doubled = "core messages doubled",
    frames_late = "core messages reordered",
    closes = "servers closed by their host",
    messages_forged = "messages forged by a confused member",
    messages_refused = "messages refused because no correct server sends them",
    greatest_values = "messages with the greatest value of a field",
    strangers = "connections of strangers",
    votes_checked = "votes and terms looked up in synced bytes",
    acknowledgements_checked = "acknowledgements looked up in synced bytes",
    durable_hosts = "starts of a host with durable state",
    sessions_opened = "sessions opened",
    session_settings_changed = "changes of session settings requested",
    sessions_expired = "sessions expired, at a server",
    sessions_evicted = "sessions evicted, at a server",
    sessions_restored = "sessions restored from snapshots",
    session_commands_applied = "commands of sessions applied, at a server",
    session_retries = "commands of sessions retried",
    session_repeats = "retries answered with the first reply",
    session_forgotten = "retries answered as reply forgotten",
    session_gone = "commands of expired sessions",
    session_abandoned = "commands of sessions answered as abandoned",
    session_ignored = "commands of sessions ignored for their keys",
    ambushes_change_begun = "ambushes as a change began",
    ambushes_begun_committed = "ambushes as its first entry was committed",
    ambushes_joint = "ambushes as a joint configuration was appended",
    ambushes_joint_committed = "ambushes as a joint configuration was committed",
    ambushes_target = "ambushes as the final configuration was appended",
    ambushes_target_committed = "ambushes as the final configuration was committed",
    ambushes_transferring = "ambushes as a successor was told to campaign",
    ambushes_recovering = "ambushes during recovery",
    ambushes_snapshot = "ambushes as a snapshot began",
    ambushes_truncation = "ambushes as a log was truncated",
    stars = "partitions with one hub",
    chains = "partitions in a chain",
    constrained_elections = "partitions whose hub is behind",
    stalls = "partial partitions that stay after the faults",
    mistakes = "mistakes of an operator while a minority was dead",
    servers_left_behind = "servers left behind under steady writes",
    servers_behind_the_log = "of these, that need a snapshot",
    commands_failed = "commands at which a state machine failed",
    slow_links = "runs that end with slow links and long commands",
    limits_lowered = "limits lowered behind a long command that one server lacks",
    standstills = "servers whose hosts stand still on small disks",
    backlogs_refused = "of these, that take no more entries",
    disks_filled = "disks that a log has filled meanwhile",
    logs_cut = "logs compacted while a server caught up from them",
    quorum_losses = "quorums lost for good and recovered",
    entries_lost_with_a_quorum = "committed entries lost with a quorum",
    entries_committed_by_a_recovery = "entries committed only by the recovery",
    crashes_in_quorum_recoveries = "crashes during such a recovery",
    servers_of_old_groups = "servers left behind by such a recovery",
    refusals_of_old_groups = "refusals sent to these servers",
    digests_agreed = "comparisons of replicas that agree",
    digests_undecided = "comparisons of replicas without a decision",
    digests_unfinished = "comparisons of replicas not finished",
    states_corrupted = "states corrupted",
    digests_differ = "verdicts that replicas differ, at a server",
    digests_split = "of these, where no majority agrees",
    diverged_replicas_stopped = "replicas stopped because they differ from the majority",
    diverged_replicas_stopped_again = "of these, after a restart",
    diverged_leaders_stopped = "of these, leaders",
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rows().iter().try_for_each(|(text, count)| writeln!(f, "{count:>10}  {text}"))
    }
}
