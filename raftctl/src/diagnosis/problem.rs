//! The kinds of problems that `raftctl` reports. docs/reference/problems.md is generated from this list.

/// Defines [`Problem`] from sections of variants, each with its description, its code and the page with its remedy.
macro_rules! problems {
    ($($section:literal { $(#[doc = $meaning:literal] $name:ident = $code:literal => $page:literal,)* })*) => {
        /// The kind of a finding.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub(crate) enum Problem {
            $($(#[doc = $meaning] $name,)*)*
        }

        impl Problem {
            /// Returns the name that JSON output uses.
            pub(crate) fn code(self) -> &'static str {
                match self {
                    $($(Self::$name => $code,)*)*
                }
            }
        }

        #[cfg(test)]
        const SECTIONS: &[(&str, &[[&str; 3]])] = &[$(($section, &[$([$code, $meaning, $page]),*])),*];
    };
}

problems! {
    "Availability and connectivity" {
        /// No server could be queried, so the health is unknown.
        NoAnswer = "no-answer" => "operating/troubleshooting.md#servers-cannot-connect",
        /// Too few voters are working.
        NoQuorum = "no-quorum" => "operating/troubleshooting.md#the-group-has-no-leader",
        /// Too few voters can write to their disks.
        NoDisks = "no-disks" => "operating/troubleshooting.md#the-disk-is-full",
        /// Every running full voter has diverged.
        NoState = "no-state" => "operating/monitoring.md#no-replica-can-reproduce-the-state",
        /// The group has no leader for another reason.
        NoLeader = "no-leader" => "operating/troubleshooting.md#the-group-has-no-leader",
        /// No member is ready to serve requests.
        NoneReady = "none-ready" => "operating/slow-members.md#health-states",
        /// Nothing is listening at the address.
        ServerDown = "server-down" => "operating/membership.md#replacing-a-server",
        /// The address does not respond.
        ServerSilent = "server-silent" => "operating/troubleshooting.md#servers-cannot-connect",
        /// The address cannot be reached.
        Unreachable = "unreachable" => "operating/troubleshooting.md#servers-cannot-connect",
        /// The server has another secret or certificate authority.
        WrongSecret = "wrong-secret" => "operating/troubleshooting.md#servers-cannot-connect",
        /// The server has another cluster name or ID.
        WrongServer = "wrong-server" => "operating/troubleshooting.md#servers-cannot-connect",
        /// Only one side uses TLS.
        ConnectionClosed = "connection-closed" => "operating/troubleshooting.md#servers-cannot-connect",
        /// The process at the address is not a libraft server.
        OtherProgram = "other-program" => "operating/troubleshooting.md#servers-cannot-connect",
        /// The server's peers can reach it, but `raftctl` cannot.
        NotAsked = "not-asked" => "operating/troubleshooting.md#servers-cannot-connect",
        /// Two running servers cannot reach each other.
        CutOff = "cut-off" => "operating/troubleshooting.md#servers-cannot-connect",
        /// A certificate has expired or expires soon.
        CertificateExpires = "certificate-expires" => "operating/security.md#use-your-own-certificates",
    }
    "Groups and members" {
        /// The state machine has failed.
        GroupStopped = "group-stopped" => "operating/troubleshooting.md#a-server-or-group-has-stopped",
        /// The server does not run the group.
        GroupNotStarted = "group-not-started" => "operating/membership.md#starting-a-group",
        /// The group is waiting for its first start.
        NotBootstrapped = "not-bootstrapped" => "operating/membership.md#starting-a-group",
        /// The bootstrap cannot finish.
        BootstrapStuck = "bootstrap-stuck" => "operating/membership.md#abandoning-a-bootstrap",
        /// The server has been removed from the group.
        NotAMember = "not-a-member" => "operating/membership.md#removing-a-server",
        /// A new or replacement voter is still a learner.
        NoVoteYet = "no-vote-yet" => "operating/membership.md#adding-a-server",
        /// Voters are missing after a restore or recovery.
        MissingVoters = "missing-voters" => "operating/disaster-recovery.md#missing-voters",
        /// The group was created again or recovered without this server.
        OtherLineage = "other-lineage" => "operating/disaster-recovery.md#if-old-servers-return",
        /// Two running servers have the same ID.
        DuplicateServer = "duplicate-server" => "operating/troubleshooting.md#cloned-servers-and-split-brain",
        /// The group has been deleted.
        GroupDeleted = "group-deleted" => "operating/membership.md#deleting-a-group",
        /// The server does not support the group's format or version.
        Outdated = "outdated" => "operating/upgrades.md#outdated-servers",
        /// A replicated object's release does not fit its data.
        Release = "release" => "developing/python.md#releases",
        /// The group's wall time is far from the voters' clocks.
        WallTime = "wall-time" => "operating/troubleshooting.md#data-expires-too-early-or-too-late",
        /// The group's timers do not fire.
        TimersPaused = "timers-paused" => "operating/disaster-recovery.md#paused-timers",
        /// A replica's state differs from that of the majority.
        Diverged = "diverged" => "operating/monitoring.md#a-replica-has-diverged",
        /// The replicas differ, and no state has a majority.
        Split = "split" => "operating/monitoring.md#no-state-has-a-majority",
        /// A diverged replica is waiting for a snapshot.
        Resynchronizing = "resynchronizing" => "operating/monitoring.md#a-replica-has-diverged",
        /// The state machine is restoring a snapshot.
        Restoring = "restoring" => "operating/slow-members.md#health-states",
        /// The state machine is replaying the log.
        CatchingUp = "catching-up" => "operating/slow-members.md#health-states",
        /// The state machine has stopped making progress.
        StateMachineStalled = "state-machine-stalled" => "operating/troubleshooting.md#the-state-machine-is-slow",
        /// The state machine is slow.
        SlowStateMachine = "slow-state-machine" => "operating/troubleshooting.md#the-state-machine-is-slow",
        /// The server's disk is slower than another member's.
        SlowDisk = "slow-disk" => "operating/slow-members.md#how-slowness-is-detected",
        /// The server lacks an entry that the leader has had for three seconds.
        Behind = "behind" => "operating/troubleshooting.md#a-server-is-lagging",
        /// Another group on the same servers has a problem.
        OtherGroups = "other-groups" => "reference/raftctl.md",
    }
    "Storage of a running server" {
        /// The log has failed.
        ServerStopped = "server-stopped" => "operating/troubleshooting.md#a-server-or-group-has-stopped",
        /// The disk is full.
        DiskFull = "disk-full" => "operating/troubleshooting.md#the-disk-is-full",
        /// A write to the log does not complete.
        DiskStalled = "disk-stalled" => "operating/troubleshooting.md#the-disk-is-stalled",
        /// The server has been unable to write since it started.
        LogNotRecovered = "log-not-recovered" => "operating/troubleshooting.md#a-server-does-not-start",
        /// The server is repairing corrupt entries or a corrupt snapshot.
        LogDamaged = "log-damaged" => "operating/troubleshooting.md#the-log-is-corrupt",
        /// The data directory is an older copy.
        DirectoryRefused = "directory-refused" => "operating/troubleshooting.md#a-data-directory-is-rejected-as-a-copy",
        /// The data directory was emptied or swapped for another.
        DirectoryExchanged = "directory-exchanged" => "operating/troubleshooting.md#files-were-deleted",
    }
    "Directories checked by verify and inspect" {
        /// The directory has corruption that its server can repair.
        DirectoryRepairable = "directory-repairable" => "operating/troubleshooting.md#the-log-is-corrupt",
        /// The only member of a group has corrupt entries.
        DirectoryLostEntries = "directory-lost-entries" => "operating/troubleshooting.md#no-member-has-an-intact-copy",
        /// The directory is too corrupt for a server to start.
        DirectoryDamaged = "directory-damaged" => "operating/troubleshooting.md#corruption-that-cannot-be-repaired",
        /// Only the history is corrupt.
        HistoryDamaged = "history-damaged" => "operating/history.md#reading-the-log",
        /// A recovery has not finished.
        RecoveryInterrupted = "recovery-interrupted" => "operating/disaster-recovery.md#undoing-a-mistake",
        /// The directory needs a newer release.
        DirectoryNewer = "directory-newer" => "operating/upgrades.md#outdated-servers",
        /// The directory was written by 1.0.0-rc.1.
        DirectoryObsolete = "directory-obsolete" => "reference/stability.md",
        /// A server is running on the directory.
        DirectoryInUse = "directory-in-use" => "operating/troubleshooting.md#a-server-does-not-start",
        /// The path is not a data directory.
        DirectoryEmpty = "directory-empty" => "operating/troubleshooting.md#a-server-does-not-start",
        /// The directory cannot be opened.
        DirectoryUnusable = "directory-unusable" => "operating/troubleshooting.md#data-directory-permissions",
    }
}

#[cfg(test)]
mod tests {
    use std::{env, fs};

    const OPENING: &str = "# Problem codes

<!-- Generated by raftctl/src/diagnosis/problem.rs. Do not edit. -->

`raftctl status`, `health`, `verify` and `inspect` print each problem with its cause and the steps that fix it. With
`--json`, a problem has a `code`, a `severity`, a `cause`, `evidence` and a `remedy`, which is a list of steps. Each
code below links to the page that explains it.
";

    #[test]
    fn the_page_of_problem_codes_is_up_to_date() {
        let mut page = OPENING.to_owned();
        for (section, problems) in super::SECTIONS {
            page += &format!("\n## {section}\n\n| Code | Meaning |\n|---|---|\n");
            for [code, meaning, link] in *problems {
                page += &format!("| [`{code}`](../{link}) | {} |\n", meaning.trim_matches([' ', '.']));
            }
        }

        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/problems.md");
        if env::var("RAFT_WRITE_PROBLEMS").is_ok_and(|value| value == "1") {
            fs::write(path, &page).unwrap();
        }
        assert_eq!(fs::read_to_string(path).unwrap(), page, "run this test with RAFT_WRITE_PROBLEMS=1");
    }
}
