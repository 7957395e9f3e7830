//! Every limit of the product for which the simulator excuses the engine, leaves out a check, or helps.
//!
//! Users must know each of these limits. So an exemption quotes the sentence in `docs/` that tells it, and a test looks
//! that sentence up. The world calls [`Exemptions::grant`] where it uses one, and `raft-sim` prints how many seeds did.
//! A limit that is not in this file is a defect.

use std::cell::Cell;

macro_rules! exemptions {
    ($($(#[doc = $what:literal])+ $name:ident: $page:literal, $sentence:literal;)*) => {
        /// A limit of the product, and what the simulator does about it.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Exemption {
            $($(#[doc = $what])+ $name,)*
        }

        impl Exemption {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The page in `docs/` that tells users of the limit, and the sentence.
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
    // ---- the operator helps ----

    /// The operator restarts a server after a failure of its disk or its state machine.
    RestartAfterStop: "guides/operations.md", "Repair the disk, and start the server. It keeps everything that was durable.";
    /// The operator corrects a list of members, and restarts the servers.
    OtherArguments: "guides/operations.md", "whose arguments differ: correct those, and restart that server.";
    /// The operator enlarges a full disk whose log has short segments, and has used up its reserve.
    ShortSegments: "guides/operations.md", "With a `segment_bytes` below 512 KiB, these may use up the reserve before a snapshot frees a file, and on btrfs or ZFS a start may need more than the reserve";
    /// Slow hosts get fast when the faults end.
    SlowStateMachine: "guides/operations.md",
        "If `applied_index` stays far behind `commit_index`, find out what the state machine waits for.";
    /// The log may be longer in runs in which a server must catch up under steady writes.
    LogForCatchingUp: "guides/operations.md",
        "set `log_bytes` to at least four times what all groups write while one snapshot is sent.";
    /// The operator repeats a quorum recovery that a power cut has undone before it was reported.
    InterruptedRecovery: "guides/operations.md",
        "If step 5 is interrupted, or if the power fails before the server has started, run the command of step 5 again.";
    /// After a quorum recovery, initial members with empty directories stay down if they could bootstrap a second group.
    InitialMembersAfterRecovery: "guides/operations.md",
        "such servers must join: with the arguments that once bootstrapped the group, they could bootstrap a second one.";

    // ---- named servers ----

    /// One initial member keeps its volume, and only one loses it before all have the group.
    AllInitialMembersLost: "design/protocol.md", "If empty servers answer under the names of *all* initial members, they bootstrap a new group.";
    /// The operator stops a server that still runs although its address leads to another one.
    PredecessorRuns: "guides/operations.md",
        "While the old server of that name still runs and reaches the leader, it keeps its place: stop it.";
    /// No clone starts while a voter has no connection with the original.
    CloneCountedFirst: "guides/operations.md", "member counts the clone if it has no connection with the original";
    /// A group that has lost the volumes of a majority does not converge.
    MajorityOfVolumesLost: "guides/operations.md", "If a majority of the directories is lost, the empty servers wait until";
    /// A group does not bootstrap after the bootstrap coordinator has lost its volume, if no initial member can know that a
    /// bootstrap entry is chosen.
    CoordinatorLostWhileBootstrapping: "guides/operations.md",
        "If the first initial member loses its directory while the group is being bootstrapped, the others may be left without a majority";
    /// A bootstrap coordinator that comes back with its own entry gets no place in the group that its successor has begun.
    OtherLineage: "guides/operations.md", "gets no place and is not changed. It may have the last copy of your data.";

    // ---- damage ----

    /// A server that was damaged while it ran is restarted, which repairs the tables of its log.
    TablesRepairedAtStart: "reference/disk-format.md",
        "its entries are repaired from the members, and the tables at the next start";
    /// A snapshot is damaged after its server has verified it, and before the host restores it.
    DamageBeforeRestore: "reference/disk-format.md", "If the state machine meets damage while it restores a snapshot, its group stops.";
    /// A server refuses its directory, for damage that the disk format names. The operator replaces it.
    RefusedDamage: "reference/disk-format.md", "*Refused* means that the server does not start, and changes nothing.";
    /// So many servers have refused their directories that the operator recovers the group.
    MajorityRefused: "guides/operations.md",
        "If they are lost for ever, you can make one of the remaining servers the only member of the group.";
    /// No full member of a group has a directory left. The group is not checked any more.
    NoDirectoryLeft: "guides/operations.md", "If no member but a witness has a directory left, only a [backup](backups.md) helps.";
    /// No member has an intact copy of an entry. The operator recovers the group, which drops the log from there on.
    NoIntactCopy: "guides/operations.md", "That keeps the log before the first damaged entry, and **drops the rest**.";
    /// The operator removes the state that a host keeps on disk, because it differs or has dropped commands.
    OwnStateRemoved: "guides/operations.md", "If the program keeps its own state on disk, remove that state first";

    // ---- a server or a group need not converge ----

    /// A server with a fixed id takes no part after its directory was wiped. No majority is wiped.
    WipedFixedId: "guides/operations.md", "**Do not use a fixed id again** for an empty directory";
    /// A group does not bootstrap after one of its initial members was wiped, or only after the operator has emptied all directories.
    WipedWhileBootstrapping: "guides/operations.md",
        "If that happens before all groups are bootstrapped, some may never bootstrap: start all their members with empty directories.";
    /// A removed server does not learn of its removal, and its requests stay open.
    RemovedUnawares: "guides/operations.md",
        "Nor does it learn that if all voters that it knows were removed, too. Its requests may then wait until you stop it.";
    /// A new member that has nothing of a group yet does not learn of its deletion, because none of its contacts is a member.
    DeletedUnawares: "guides/operations.md",
        "A new member that has received nothing yet knows only its contacts. If none of them is a member any more, it waits until you stop it.";
    /// A replica that differs from the majority stays stopped.
    DivergedReplica: "guides/operations.md",
        "The group has stopped on that server, and tolerates one failure less until you replace it.";
    /// A group commits nothing after consistency checks have stopped half of its replicas.
    DivergedMajority: "guides/operations.md", "If the majority is wrong, the correct replicas stop.";

    // ---- a check is left out ----

    /// States may differ at the end if no digest has a majority.
    SplitStates: "guides/operations.md", "The library cannot know which state is correct.";
    /// A state that was restored from a snapshot may be wrong after some state was corrupted.
    WrongStateInSnapshot: "design/architecture.md",
        "A replica without a digest sends its wrong state to another server in a snapshot.";
    /// The replies of sessions are not compared if the hosts keep their own state.
    RepliesOfDurableHosts: "design/architecture.md",
        "The replies to commands that the host had already are unknown, and count as *forgotten* on that server.";
    /// A quorum recovery loses committed entries, or commits others.
    LostWithQuorum: "guides/operations.md",
        "Entries that the lost majority had committed, and that the chosen server does not have, are **lost**.";
    /// No rule holds for the servers that a quorum recovery has left behind.
    OldGroup: "guides/operations.md", "If the other servers still run somewhere, they continue as the old group.";
    /// A leader may be deposed when a partition heals, by a server that is in a later term.
    LaterTermDeposes: "guides/operations.md",
        "A server that comes back from a partition deposes the leader only if it has won a pre-vote meanwhile.";
    /// A leader whose disk is busy may resign when a partition heals. No disk is slow while links are.
    StalledDiskDeposes: "guides/operations.md", "A leader then transfers leadership or steps down.";
    /// Links are never so slow that a frame takes them more than a third of the election timeout. Their
    /// rare longer delays end if a change of the leader interrupts the last consistency check.
    VerySlowLinks: "guides/operations.md", "On slower links, raise `election_timeout_ms`.";
    /// In runs with leases, the rates of the clocks differ by a tenth at most.
    ClockRates: "guides/operations.md",
        "Use them only if the monotonic clocks of all machines run at rates within a tenth of each other";
    /// The wall time may be far behind while one clock is.
    ClockBehind: "guides/operations.md",
        "if one of them is behind, and the right ones that answer are no quorum, the wall time cannot catch up";
    /// The first commands after quiescence may be far behind if one clock was behind before it.
    ClockBehindBeforeQuiescence: "guides/operations.md",
        "A quiescent group reads no clocks: it jumps only after the first commands that wake it.";
    /// The wall time may be behind by the time that a frame has just taken.
    SlowClockReport: "guides/operations.md",
        "If the network delays the report of a clock, the wall time can be behind by that delay until the next report.";
    /// The wall time may drift with the monotonic clocks, in runs with a wrong wall clock or with quiescent groups.
    WallTimeDrifts: "guides/operations.md",
        "While a group quiesces, or while the right clocks that answer are no quorum, it passes by the leader's monotonic clock.";
    /// Forged messages contradict what their receiver knows, or have the greatest value of a field. Only one member forges votes.
    MembersThatLie: "guides/security.md", "nothing in Raft protects a group from a member that lies.";
    /// A server may keep `uncommitted_bytes` in memory for each leader whose entries it has.
    MemoryForEachLeader: "reference/settings.md",
        "beside `cache_bytes`, and once more for each new leader until one commits";
}

/// The exemptions that a run has used.
#[derive(Debug, Default)]
pub(crate) struct Exemptions(Cell<u64>);

impl Exemptions {
    /// Notes that the run uses an exemption, if it `is_needed`. Returns whether it is.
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
    fn the_docs_tell_every_limit() {
        let in_one_line = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
        for &exemption in Exemption::ALL {
            let (page, sentence) = exemption.documented();
            assert!(in_one_line(exemption.page()).contains(sentence), "{exemption:?}: docs/{page} lacks: {sentence}");
        }
    }
}
