//! The known limitations of libraft for which the simulator tolerates a failure, skips a check or intervenes.
//!
//! Because users need to know about these limitations, each exemption quotes the sentence in `docs/` that describes it,
//! and a test verifies that the sentence exists. The simulator calls [`Exemptions::grant`] wherever it relies on an
//! exemption, and `raft-sim` prints how many seeds used each one. Any limitation that is not listed here is a bug.

use std::cell::Cell;

macro_rules! exemptions {
    ($($(#[doc = $what:literal])+ $name:ident: $page:literal, $sentence:literal;)*) => {
        /// A known limitation, and how the simulator handles it.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Exemption {
            $($(#[doc = $what])+ $name,)*
        }

        impl Exemption {
            /// All exemptions.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the page in `docs/` that documents the limitation, and the relevant sentence.
            pub fn documented(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$name => ($page, $sentence),)*
                }
            }

            /// The text of that page.
            #[cfg(test)]
            fn page(self) -> &'static str {
                match self {
                    $(Self::$name => include_str!(concat!("../../docs/", $page)),)*
                }
            }
        }
    };
}

exemptions! {
    // ---- operator intervention ----

    /// The operator restarts a server after a disk or state machine failure.
    RestartAfterStop: "operating/troubleshooting.md",
        "Repair the disk and restart the server. All durable data is preserved.";
    /// The operator corrects a member list and restarts the servers.
    OtherArguments: "operating/membership.md",
        "If the arguments differ, correct them and restart that server.";
    /// The operator enlarges a full disk when a log with small segments has used up its reserve.
    ShortSegments: "internals/disk-format.md",
        "With a `segment_bytes` below 512 KiB, votes and restarts may exhaust the reserve before a snapshot frees a \
         segment, and on btrfs or ZFS a restart may need more than the reserve";
    /// Slow state machines speed up when fault injection ends.
    SlowStateMachine: "operating/troubleshooting.md",
        "or `applied_index` stays far behind `commit_index`, find out what is blocking the state machine.";
    /// The log size limit is raised in runs where a server must catch up under a steady write load.
    LogForCatchingUp: "operating/performance-tuning.md",
        "set `log_target_bytes` to at least four times the amount that all groups write while one snapshot is being \
         sent.";
    /// The operator retries a quorum recovery that a power failure undid before it reported success.
    InterruptedRecovery: "operating/disaster-recovery.md",
        "If a recovery is interrupted, or the power fails before the server has started, run the same command again.";
    /// The operator restarts a client with current addresses if all of its contacts have been replaced.
    ContactsReplaced: "developing/clients.md",
        "If every address that a client knows is retired while it is disconnected, it cannot find the group";

    // ---- named servers ----

    /// One initial member always keeps its volume, and at most one loses its volume before all have bootstrapped.
    AllInitialMembersLost: "internals/protocol.md", "If empty servers respond under the names of *all* initial members, they wait for an operator to create a new cluster.";
    /// The operator stops a server that is still running although its address now points to another server.
    PredecessorRuns: "operating/membership.md",
        "The old server remains a member for as long as it is running and can reach the leader, so make sure that it \
         has stopped.";
    /// A clone is never started while any voter is disconnected from the original.
    CloneCountedFirst: "operating/troubleshooting.md",
        "a member accepts the clone if it has no connection to the original";
    /// The operator abandons a bootstrap if its coordinator loses its volume and no initial member can tell that a
    /// bootstrap entry was chosen.
    CoordinatorLostWhileBootstrapping: "operating/membership.md",
        "If the first initial member loses its directory during the bootstrap, the others may be left without a \
         majority";
    /// A bootstrap coordinator that returns with its own bootstrap entry is not admitted to the group that its
    /// successor bootstrapped.
    OtherLineage: "operating/membership.md",
        "Its server is not admitted to the group, and the directory is left unchanged because it may hold the last \
         copy of your data.";
    /// A successor remains a learner if, because of [`OtherLineage`](Self::OtherLineage), the full servers cannot form
    /// a majority of the voters.
    TooFewFullServers: "operating/high-availability.md",
        "a named replacement remains a learner until enough full servers are running or have replacements";

    // ---- corruption ----

    /// A server whose disk was corrupted while it was running is restarted, which repairs its log tables.
    TablesRepairedAtStart: "internals/disk-format.md",
        "Entries are repaired from other members, and the tables at the next startup";
    /// A snapshot is corrupted after the server has verified it, but before the application restores it.
    DamageBeforeRestore: "internals/disk-format.md",
        "If the state machine encounters corruption while restoring a snapshot, its group stops.";
    /// A server rejects its data directory because of corruption listed in the disk format reference. The operator
    /// replaces the server.
    RefusedDamage: "internals/disk-format.md",
        "When a directory is *rejected*, the server does not start and does not modify anything.";
    /// Enough servers have lost or rejected their data directories that the operator has to recover the group.
    MajorityLost: "operating/disaster-recovery.md",
        "If a majority is permanently lost, you can make one of the remaining servers the only member of the group.";
    /// No full member of a group has a data directory left. The group is no longer checked.
    NoDirectoryLeft: "operating/disaster-recovery.md",
        "If no member other than a witness still has its data directory, you must [restore a backup]";
    /// A backup need not mention a group if no member had a data directory with the group when the backup began.
    LostGroupNotListed: "operating/backups.md",
        "A group that every member has lost is neither included nor listed as omitted";
    /// No member has an intact copy of an entry. The operator recovers the group, which discards the log from that
    /// entry onward.
    NoIntactCopy: "operating/troubleshooting.md",
        "Recovery keeps the log before the first corrupt entry and **discards the rest**.";
    /// The operator deletes the application's on-disk state because it has diverged or includes discarded commands.
    OwnStateRemoved: "operating/monitoring.md",
        "the server stays stopped until you remove that state";

    // ---- convergence is not required ----

    /// A server with a fixed ID no longer participates after its directory is wiped. A majority is never wiped.
    WipedFixedId: "operating/membership.md",
        "**Never reuse a fixed ID with an empty directory.**";
    /// If an initial member is wiped, the operator may have to abandon the bootstrap. The group must then bootstrap,
    /// unless another group rejects the wiped server.
    WipedWhileBootstrapping: "operating/membership.md",
        "If that happens before all groups have bootstrapped, some may never bootstrap, and you must \
         [abandon](#abandoning-a-bootstrap) them.";
    /// A removed server does not learn of its removal, and its requests remain pending.
    RemovedUnawares: "operating/membership.md",
        "It cannot learn of its removal if all the voters that it knows have also been removed.";
    /// A new member that has not received any of a group's data misses the group's deletion, because none of its
    /// contacts is a member.
    DeletedUnawares: "operating/membership.md",
        "A new member that has not received anything yet knows only its join contacts. If none of them is still a \
         member, it waits until you stop it.";
    /// A server that knows of a deletion does not join the group if it is recovered from a member that missed it.
    TombstoneStays: "operating/membership.md", "never starts a group with that ID again";
    /// An empty server does not learn of a deletion while another server still runs the group from before a recovery.
    DeletionDisputed: "operating/membership.md",
        "accepts a deletion only after all of its initial members or join contacts have confirmed that they do not \
         have another lineage";
    /// A witness keeps the newest entries for as long as a full voter with a slow disk does not have them.
    WitnessOfSlowVoter: "operating/high-availability.md",
        "If one of them stays too slow to catch up, the witness is never empty.";
    /// A replica that has diverged from the majority stays stopped.
    DivergedReplica: "operating/monitoring.md",
        "The group has stopped on that server, and tolerates one fewer failure until you repair it.";
    /// After consistency checks have stopped half of the replicas, the operator accepts the state of one.
    DivergedMajority: "operating/monitoring.md",
        "If the majority is wrong, the correct replicas stop.";
    /// A replica cannot resynchronize if every other full voter has diverged too, has lost its directory, or has
    /// corrupt data that it cannot repair.
    NoStateToCopy: "operating/monitoring.md",
        "If no full voter has a correct state, a server that is waiting for a snapshot waits until you repair one.";

    // ---- skipped checks ----

    /// Once any replica's state has been corrupted, a state restored from a snapshot may also be wrong.
    WrongStateInSnapshot: "internals/architecture.md",
        "A replica without a digest sends its incorrect state to another server in a snapshot.";
    /// Session replies are not compared if the application manages its own durable state.
    RepliesOfDurableHosts: "internals/architecture.md",
        "Replies to commands that the application had already applied are unavailable, and count as *forgotten* on \
         that server.";
    /// A quorum recovery loses committed entries or commits previously uncommitted ones.
    LostWithQuorum: "operating/disaster-recovery.md",
        "Entries that the lost majority committed, but that the chosen server does not have, are **lost**.";
    /// The operator specifies a revision floor if the data lacks a leader's skip, and the clock has not passed it.
    ClockBehindElection: "operating/disaster-recovery.md",
        "The clock is behind the time of the old group's last election";
    /// A server that a quorum recovery has excluded is not replaced while another group cannot do without it.
    LastDirectoryKept: "operating/disaster-recovery.md",
        "Do not replace a server that has the last remaining copy of another group.";
    /// No invariants are checked for the directories that a quorum recovery has excluded.
    OldGroup: "operating/disaster-recovery.md",
        "If the other servers are running somewhere and cannot reach the recovered server, they continue as the old group.";
    /// When a partition heals, a server with a higher term may depose the leader.
    LaterTermDeposes: "operating/high-availability.md",
        "A server that returns from a partition deposes the leader only if it has won a pre-vote in the meantime.";
    /// A leader with a busy disk may step down when a partition heals. Disks and links are never slow at the same time.
    StalledDiskDeposes: "operating/troubleshooting.md",
        "A leader with a stalled disk transfers leadership or steps down.";
    /// Links are never so slow that sending a frame takes more than a third of the election timeout. Their occasional
    /// latency spikes are disabled if a leader change interrupts the final consistency check.
    VerySlowLinks: "operating/performance-tuning.md",
        "On slower links, raise `election_timeout_ms`.";
    /// The final backup of several groups may exceed its time limit, as long as its first attempt keeps copying data.
    SequentialBackup: "operating/backups.md",
        "are copied one after another, and each may need a new snapshot on disk, so a backup of many such groups is \
         slow while the member's disk is busy.";
    /// In runs with leases, clock rates differ by at most 10%.
    ClockRates: "operating/performance-tuning.md",
        "Use them only if the monotonic clocks of all machines run at rates within 10% of each other";
    /// The wall time may lag significantly while one server's clock is behind.
    ClockBehind: "concepts/time.md",
        "If one of those clocks is behind, and the reachable voters with correct clocks do not form a quorum, the wall \
         time cannot catch up";
    /// The wall time of the first commands after quiescence may lag significantly if a clock was behind before the
    /// group quiesced.
    ClockBehindBeforeQuiescence: "concepts/time.md",
        "A quiescent group does not read clocks, so its wall time jumps only after the first commands that wake it.";
    /// The wall time may lag by the network delay of a recent frame.
    SlowClockReport: "concepts/time.md",
        "If the network delays a voter's clock report, the wall time can lag by that delay until the next report.";
    /// The wall time may drift with the monotonic clocks, in runs with a wrong wall clock or with quiescent groups.
    WallTimeDrifts: "concepts/time.md",
        "While a group is quiescent, or while the reachable voters with correct clocks do not form a quorum, the wall \
         time advances with the leader's monotonic clock.";
    /// A wall time that has drifted ahead may still be ahead if it has run at half speed since the previous command.
    WallTimeCatchesUp: "concepts/time.md",
        "If a command receives a wall time that has drifted ahead, the wall time runs at half speed until the clocks \
         catch up";
    /// Forged messages only contradict what the receiver knows, or set a field to its maximum value. Only one member
    /// forges votes.
    MembersThatLie: "operating/security.md", "nothing in Raft protects a group from a member that lies.";
    /// A server may keep `uncommitted_bytes` in memory for each leader whose entries it has.
    MemoryForEachLeader: "reference/settings.md",
        "in addition to `cache_bytes`, and may hold this much again for each new leader until one of them commits";
}

/// The exemptions that a run has used.
#[derive(Debug, Default)]
pub(crate) struct Exemptions(Cell<u64>);

impl Exemptions {
    /// Records that the run uses an exemption if `is_needed` is true. Returns `is_needed`.
    pub(crate) fn grant(&self, exemption: Exemption, is_needed: bool) -> bool {
        self.0.update(|used| used | u64::from(is_needed) << exemption as u32);
        is_needed
    }

    pub(crate) fn used(&self) -> Vec<Exemption> {
        Exemption::ALL.iter().copied().filter(|&exemption| self.0.get() >> exemption as u32 & 1 == 1).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_exemption_is_documented() {
        let in_one_line = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
        for &exemption in Exemption::ALL {
            let (page, sentence) = exemption.documented();
            assert!(
                in_one_line(exemption.page()).contains(sentence),
                "{exemption:?}: docs/{page} does not contain: {sentence}"
            );
        }
    }
}
