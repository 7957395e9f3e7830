//! Runs a range of seeds, and verifies that the checkers detect the violations they are designed for.

#![allow(missing_docs)]

use std::sync::Arc;

use raft_proto::endpoint::{Observed, ObservedEntry, Role};
use raft_proto::types::{
    Configuration, Entry, EntryKind, Identity, Index, LogTime, Member, Position, Reached, ServerId,
};
use raft_sim::{
    Coverage, Ended, EntryId, Exemption, Feature, History, Invariants, Limits, Lost, Options, Report, Request, Seen,
    Violation, run,
};

#[test]
fn seeds_pass() {
    let count = std::env::var("RAFT_SIM_SEEDS").ok().and_then(|count| count.parse().ok()).unwrap_or(200);
    for seed in 0..count {
        if let Some(failure) = run(Options { seed, ..Options::default() }).failure {
            panic!("{failure}");
        }
    }
}

/// Leases require clock rates to differ by at most 10%, which holds in all other runs. Here they differ by more, so
/// some reads must be stale. Otherwise, the lease checks would be vacuous.
#[test]
fn excessive_clock_drift_causes_stale_reads() {
    let rules = ["a read covers every commit", "the client history is linearizable"];
    let mut stale = 0;
    for seed in 0..60 {
        let failure = run(Options { seed, clocks_beyond_bound: true, ..Options::default() }).failure;
        // The wall time also depends on the clock rates.
        let Some(failure) = failure.filter(|it| !it.what.contains("within a quarter of a second")) else { continue };
        assert!(rules.iter().any(|rule| failure.what.contains(rule)), "seed {seed}: {}", failure.what);
        stale += 1;
    }
    assert!(stale > 0, "none of sixty seeds had a stale read");
}

/// In all other runs, a frame crosses a slow link in at most a third of an election timeout. Here it takes longer than
/// a full timeout, so some leaders must be deposed. Otherwise, the slow link checks would be vacuous.
#[test]
fn excessively_slow_links_depose_leaders() {
    let rules =
        ["a large command on a slow link does not depose the leader", "a large command is committed over a slow link"];
    let failure = |seed| {
        run(Options { seed, forced: vec![Feature::SlowLinks], links_beyond_bound: true, ..Options::default() }).failure
    };
    let failures: Vec<_> = (0..20).filter_map(failure).collect();
    assert!(!failures.is_empty(), "none of twenty seeds deposed a leader");
    for failure in &failures {
        assert!(rules.iter().any(|rule| failure.what.contains(rule)), "{}", failure.what);
    }
}

#[test]
fn a_seed_replays_exactly() {
    for seed in 1_000..1_010 {
        let hashes = [(); 2].map(|()| {
            let report = run(Options { seed, ..Options::default() });
            (report.trace_hash, report.steps, report.coverage)
        });
        assert_eq!(hashes[0], hashes[1], "seed {seed}");
    }
    let hash = |seed| run(Options { seed, ..Options::default() }).trace_hash;
    assert_ne!(hash(1_000), hash(1_001));
}

// ---- the checkers detect violations ----

const LIMITS: Limits = Limits { uncommitted_bytes: 1_000, cached_bytes: 1_000, leader_bytes: 500 };

fn configuration(voters: &[u64], outgoing: &[u64]) -> Arc<Configuration> {
    let member = |&id: &u64| Member::voter(ServerId(id), Identity([id as u8; 16]), String::new());
    let mut configuration = Configuration::default();
    configuration.members = voters.iter().map(member).collect();
    configuration.outgoing_voters = outgoing.iter().map(|&id| ServerId(id)).collect();
    Arc::new(configuration)
}

/// Three servers whose state a test controls step by step.
struct Group {
    invariants: Invariants,
    history: History,
    /// For each server, the term and payload CRC of each entry, starting at index 1.
    logs: [Vec<(u64, u32)>; 3],
    views: [Observed; 3],
    /// The configurations that all servers report.
    configurations: Vec<(Index, Arc<Configuration>)>,
}

impl Group {
    /// A bootstrapped group: all servers have the bootstrap entry.
    fn bootstrapped() -> Self {
        let mut group = Self::opened();
        for server in 0..3 {
            group.invariants.ready(server).unwrap();
            group.views[server].commit = 1;
            group.show(server).unwrap();
        }
        assert!(group.invariants.is_bootstrapped());
        group
    }

    /// All servers find the bootstrap entry on their disks, and none is ready.
    fn opened() -> Self {
        let view = Observed {
            floor: Default::default(),
            role: Role::Follower,
            term: 0,
            vote: None,
            leader: None,
            commit: 0,
            delivered: 0,
            applied: 0,
            last: Position { term: 0, index: 0 },
            log_time: LogTime(0),
            durable: 1,
            base: Position { term: 0, index: 0 },
            truncations: 0,
            uncommitted_bytes: 0,
            cached_bytes: 0,
            is_stopped: false,
        };
        Self {
            invariants: Invariants::new(3, 3, LIMITS),
            history: History::default(),
            logs: [vec![(0, 1)], vec![(0, 1)], vec![(0, 1)]],
            views: [view; 3],
            configurations: vec![(1, configuration(&[1, 2, 3], &[]))],
        }
    }

    /// Passes a server's current state to the invariant checker.
    fn show(&mut self, server: usize) -> Result<(), Violation> {
        let log = self.logs[server].clone();
        let view = &mut self.views[server];
        view.last = Position { term: log.last().map_or(0, |entry| entry.0), index: log.len() as u64 };
        let entry = |index: u64| -> Option<Seen> {
            let &(term, crc) = log.get(usize::try_from(index).ok()?.checked_sub(1)?)?;
            let kind = if index == 1 { EntryKind::BootstrapEntry } else { EntryKind::NoOp };
            let entry = ObservedEntry {
                first_bytes: [0; 12],
                proposal_crc: None,
                kind,
                payload_crc: crc,
                last_revision: 0,
                revision_before: 0,
                count: 0,
            };
            Some((term, Some(entry)))
        };
        self.invariants.observe(server, view, &self.configurations, &entry, &mut self.history).map(|_| ())
    }

    fn elect(&mut self, server: usize, term: u64) -> Result<(), Violation> {
        for voter in 0..3 {
            let _ = self.invariants.votes(voter, term, server);
        }
        self.lead(server, term)
    }

    fn lead(&mut self, server: usize, term: u64) -> Result<(), Violation> {
        self.views[server].role = Role::Leader;
        self.views[server].term = term;
        self.show(server)
    }

    fn append(&mut self, server: usize, term: u64) {
        self.logs[server].push((term, 0));
        self.views[server].durable = self.logs[server].len() as u64;
    }

    /// Servers 0 and 1 have committed an entry of term 1, led by 0.
    fn committed() -> Self {
        let mut group = Self::bootstrapped();
        group.elect(0, 1).unwrap();
        group.views[1].term = 1;
        for server in 0..2 {
            group.append(server, 1);
            group.show(server).unwrap();
        }
        group.views[0].commit = 2;
        group.show(0).unwrap();
        group
    }
}

#[track_caller]
fn broken(result: Result<(), Violation>, rule: &str) {
    let violation = result.expect_err(rule);
    assert!(violation.rule.contains(rule), "{violation}");
}

#[test]
fn consecutive_configurations_without_overlap_are_caught() {
    let mut group = Group::committed();
    group.configurations.push((3, configuration(&[1, 2], &[1, 2, 3])));
    group.configurations.push((4, configuration(&[1, 2], &[])));
    group.show(0).unwrap();
    group.configurations.truncate(1);
    group.configurations.push((5, configuration(&[1, 2], &[])));
    group.append(1, 1);
    assert_eq!(group.show(1).unwrap_err().rule, "quorums of consecutive configurations overlap (§6)");
}

#[test]
fn two_leaders_in_one_term_are_caught() {
    let mut group = Group::bootstrapped();
    group.elect(0, 1).unwrap();
    broken(group.elect(1, 1), "at most one leader");
}

#[test]
fn a_leader_without_the_votes_of_a_quorum_is_caught() {
    let mut group = Group::bootstrapped();
    broken(group.lead(0, 1), "a quorum voted");
}

#[test]
fn a_leader_without_a_committed_entry_is_caught() {
    let mut group = Group::committed();
    broken(group.elect(2, 2), "every entry that was committed");
}

#[test]
fn a_commit_without_a_majority_of_disks_is_caught() {
    let mut group = Group::bootstrapped();
    group.elect(0, 1).unwrap();
    group.append(0, 1);
    group.append(1, 1);
    group.views[1].durable = 1;
    group.show(1).unwrap();
    group.views[0].commit = 2;
    broken(group.show(0), "majority has it on disk");
}

/// The leader commits entry 2 after a change has made server 1 the only voter. Before it is observed again, a successor
/// truncates that configuration.
#[test]
fn a_commit_is_checked_against_a_configuration_that_was_truncated_in_the_same_step() {
    for has_entry in [true, false] {
        let mut group = Group::bootstrapped();
        group.elect(0, 1).unwrap();
        if has_entry {
            group.append(1, 1);
            group.views[1].term = 1;
            group.show(1).unwrap();
        }
        group.logs[0].extend([(1, 0); 3]);
        group.configurations.push((3, configuration(&[2], &[1, 2, 3])));
        group.configurations.push((4, configuration(&[2], &[])));
        group.show(0).unwrap();

        group.logs[0].pop();
        group.configurations.pop();
        group.views[0] = Observed { role: Role::Follower, term: 2, commit: 2, truncations: 1, ..group.views[0] };
        if has_entry {
            group.show(0).unwrap();
        } else {
            broken(group.show(0), "majority has it on disk");
        }
    }
}

#[test]
fn a_commit_by_counting_an_old_entry_is_caught() {
    let mut group = Group::bootstrapped();
    group.elect(0, 1).unwrap();
    group.append(0, 1);
    group.show(0).unwrap();
    group.views[0].role = Role::Follower;
    group.elect(0, 3).unwrap();
    group.append(1, 1);
    group.views[1].term = 3;
    group.show(1).unwrap();
    group.views[0].commit = 2;
    broken(group.show(0), "its own term");
}

#[test]
fn a_changed_committed_entry_is_caught() {
    let mut group = Group::committed();
    group.logs[2].push((1, 9));
    broken(group.show(2), "agree before it");
    let mut group = Group::committed();
    group.append(2, 3);
    group.views[2].term = 3;
    group.views[2].commit = 2;
    broken(group.show(2), "never changes");
}

#[test]
fn logs_that_differ_before_an_equal_entry_are_caught() {
    let mut group = Group::bootstrapped();
    group.append(0, 1);
    group.append(0, 2);
    group.show(0).unwrap();
    group.append(1, 2);
    group.append(1, 2);
    broken(group.show(1), "agree before it");
}

#[test]
fn a_leader_that_truncates_is_caught() {
    let mut group = Group::committed();
    group.logs[0].push((1, 5));
    group.show(0).unwrap();
    group.logs[0].pop();
    group.views[0].truncations = 1;
    broken(group.show(0), "only appends");
}

#[test]
fn a_lower_term_or_commit_index_is_caught() {
    let mut group = Group::committed();
    group.views[1].term = 0;
    broken(group.show(1), "never decrease");
    let mut group = Group::committed();
    group.views[0].commit = 1;
    broken(group.show(0), "never decrease");
}

#[test]
fn applying_ahead_of_the_disk_is_caught() {
    let mut group = Group::committed();
    group.views[0].durable = 1;
    group.views[0].delivered = 2;
    broken(group.show(0), "own disk");
}

#[test]
fn memory_beyond_the_budget_is_caught() {
    let mut group = Group::bootstrapped();
    group.views[0].uncommitted_bytes = 1_001;
    broken(group.show(0), "budgets");
}

#[test]
fn a_restart_that_loses_durable_state_is_caught() {
    let mut group = Group::committed();
    group.invariants.opened(1);
    group.logs[1].pop();
    group.views[1].durable = 1;
    group.show(1).unwrap();
    broken(group.invariants.ready(1).map(drop), "survives a restart");

    let mut group = Group::committed();
    group.invariants.speaks(1, 1).unwrap();
    group.invariants.opened(1);
    group.views[1].term = 0;
    group.show(1).unwrap();
    broken(group.invariants.ready(1).map(drop), "term that was sent");
}

#[test]
fn entries_found_at_startup_count_only_once_durable() {
    let mut group = Group::opened();
    for server in 0..3 {
        group.show(server).unwrap();
    }
    assert!(!group.invariants.is_bootstrapped() && !group.invariants.has_bootstrap_entry(0));
    assert_eq!((group.invariants.ready(0), group.invariants.ready(1)), (Ok(false), Ok(true)));
    assert!(group.invariants.is_bootstrapped() && group.invariants.has_bootstrap_entry(0));
    assert!(!group.invariants.has_bootstrap_entry(2));

    // Two servers have the next entry, but one of them could lose it in a power failure.
    group.elect(0, 1).unwrap();
    group.views[2].term = 1;
    for server in [0, 2] {
        group.append(server, 1);
        group.show(server).unwrap();
    }
    group.views[0].commit = 2;
    broken(group.show(0), "majority has it on disk");
}

#[test]
fn a_second_vote_after_a_restart_is_caught() {
    let mut group = Group::bootstrapped();
    group.invariants.votes(2, 1, 0).unwrap();
    group.invariants.opened(2);
    group.views[2].term = 1;
    group.show(2).unwrap();
    group.invariants.ready(2).unwrap();
    group.invariants.votes(2, 1, 0).unwrap();
    broken(group.invariants.votes(2, 1, 1), "one vote per term");
}

#[test]
fn a_wiped_server_that_votes_is_caught() {
    let mut group = Group::bootstrapped();
    group.invariants.wiped(2);
    broken(group.invariants.votes(2, 1, 0), "only a member");
    broken(group.invariants.speaks(2, 1), "only a member");
}

#[test]
fn only_entries_lost_with_a_quorum_may_change() {
    let mut group = Group::committed();
    let kept = Position { term: 0, index: 1 };
    let lost = group.invariants.recovered(2, kept, 1).unwrap();
    assert_eq!(lost, Lost { through: 1, revision: 0, entries: 1, kept_uncommitted: 0 });
    let alone = configuration(&[3], &[]);
    group.configurations.push((2, alone));
    group.elect(2, 1 << 20).unwrap();
    group.append(2, 1 << 20);
    group.views[2].commit = 2;
    group.show(2).unwrap();
    assert_eq!(group.invariants.committed(), 2);

    // A server from the old group is no longer a member.
    group.invariants.is_of_old_group(0);
    broken(group.invariants.speaks(0, 1), "only a member");
}

#[test]
fn a_recovery_that_drops_known_commits_is_caught() {
    let mut group = Group::committed();
    let known = group.invariants.recovered(1, Position { term: 0, index: 1 }, 2);
    broken(known.map(|_| ()), "never changes");
}

fn entry(index: u64, term: u64, kind: EntryKind) -> Entry {
    Entry { payload_crc: 0, ..Entry::new(Position { term, index }, LogTime(0), kind, bytes::Bytes::new()) }
}

#[test]
fn applying_twice_or_out_of_order_is_caught() {
    let mut group = Group::committed();
    group.invariants.started(0, 1);
    broken(group.invariants.handed(0, &[entry(3, 1, EntryKind::NoOp)]), "in order");
    group.invariants.handed(0, &[entry(2, 1, EntryKind::NoOp)]).unwrap();
    broken(group.invariants.handed(0, &[entry(2, 1, EntryKind::NoOp)]), "each once");
    group.invariants.started(1, 1);
    broken(group.invariants.handed(1, &[entry(2, 1, EntryKind::Commands)]), "the same entry");
}

#[test]
fn rolling_back_is_caught_unless_a_diverged_state_keeps_its_commands() {
    let mut group = Group::committed();
    let (snapshot, rule) = (Reached { index: 1, revision: 7 }, "never rolls an application back");
    group.invariants.started(0, 2);
    broken(group.invariants.restoring(0, snapshot, None), rule);
    broken(group.invariants.restoring(0, snapshot, Some(Reached { index: 2, revision: 8 })), rule);
    broken(group.invariants.restoring(0, snapshot, Some(Reached { index: 1, revision: 7 })), rule);
    group.invariants.restoring(0, snapshot, Some(Reached { index: 2, revision: 7 })).unwrap();
}

#[test]
fn a_different_state_is_caught() {
    let mut group = Group::committed();
    group.invariants.state(0, 2, 77, false).unwrap();
    broken(group.invariants.state(1, 2, 78, false), "equal states");
    broken(group.invariants.state(1, 2, 78, true), "replay of its prefix");
    broken(group.invariants.state(1, 3, 78, true), "replay of its prefix");
}

#[test]
fn a_duplicate_or_wrong_completion_is_caught() {
    let mut history = History::default();
    let first = history.begin(0, 0, 1, Request::Propose { payload_crc: 5 });
    history.end(0, 0, 1, first, Ended::NotApplied).unwrap();
    broken(history.end(0, 0, 1, first, Ended::Unknown), "exactly once");
    broken(history.appended(5), "in no log");
    broken(history.appended(6), "nothing but proposals");
    let second = history.begin(0, 0, 1, Request::Propose { payload_crc: 7 });
    history.appended(7).unwrap();
    broken(history.end(0, 0, 1, second, Ended::NotApplied), "in no log");
}

#[test]
fn a_stale_read_is_caught() {
    let mut history = History::default();
    let write = history.begin(0, 0, 1, Request::Propose { payload_crc: 5 });
    let early = history.begin(0, 1, 1, Request::ReadLinearizable { floor: history.acknowledged(0) });
    history.end(0, 0, 1, write, Ended::Applied(8)).unwrap();
    let late = history.begin(0, 1, 1, Request::ReadLinearizable { floor: history.acknowledged(0) });
    history.end(0, 1, 1, early, Ended::Applied(3)).unwrap();
    broken(history.end(0, 1, 1, late, Ended::Applied(7)), "acknowledged before it began");
}

#[test]
fn entry_ids_compare_all_fields() {
    let entry = ObservedEntry {
        first_bytes: [0; 12],
        proposal_crc: None,
        kind: EntryKind::NoOp,
        payload_crc: 0,
        last_revision: 0,
        revision_before: 0,
        count: 0,
    };
    let id = |entry| EntryId { term: 1, entry };
    assert_ne!(id(entry), EntryId { term: 2, entry });
    assert_ne!(id(entry), id(ObservedEntry { kind: EntryKind::Commands, ..entry }));
    assert_ne!(id(entry), id(ObservedEntry { payload_crc: 1, ..entry }));
    assert_ne!(id(entry), id(ObservedEntry { last_revision: 1, ..entry }));
    assert_ne!(id(entry), id(ObservedEntry { count: 1, ..entry }));
}

// ---- forced features ----

/// Runs the first seeds with these features, and checks that each passes.
fn passing(count: u64, forced: &[Feature]) -> impl Iterator<Item = Report> {
    (0..count).map(move |seed| {
        let report = run(Options { seed, forced: forced.to_vec(), ..Options::default() });
        assert!(report.failure.is_none(), "{}", report.failure.unwrap());
        report
    })
}

fn coverage_of(count: u64, forced: &[Feature]) -> Coverage {
    let mut coverage = Coverage::default();
    passing(count, forced).for_each(|report| coverage.add(&report.coverage));
    coverage
}

#[test]
fn seeds_with_hundreds_of_groups_pass() {
    for report in passing(6, &[Feature::ManyGroups]) {
        // Leases keep a group awake.
        assert!(report.coverage.quiesces > 0 || report.features.has(Feature::Leases), "seed {}", report.seed);
    }
}

#[test]
fn seeds_that_upgrade_hundreds_of_groups_with_witnesses_pass() {
    let coverage = coverage_of(2, &[Feature::ManyGroups, Feature::Upgrades, Feature::Witnesses]);
    assert!(coverage.upgrades > 0 && coverage.log_starts > 0, "{coverage}");
}

#[test]
fn seeds_with_upgrades_pass() {
    let coverage = coverage_of(100, &[Feature::Upgrades]);
    assert!(coverage.upgrades > 0 && coverage.formats_raised > 0 && coverage.programs_refused > 0, "{coverage}");
}

#[test]
fn seeds_with_existing_data_pass() {
    let coverage = coverage_of(30, &[Feature::Adoption]);
    assert!(coverage.first_snapshots > 0, "{coverage}");
}

#[test]
fn seeds_with_witnesses_pass() {
    let coverage = coverage_of(100, &[Feature::Witnesses]);
    assert!(coverage.witnesses_elected > 0 && coverage.snapshots_for_witnesses > 0, "{coverage}");
}

#[test]
fn seeds_with_long_links_pass() {
    assert!(coverage_of(30, &[Feature::LongLinks]).elections_won > 0);
}

#[test]
fn seeds_with_a_slow_minority_pass() {
    assert!(coverage_of(30, &[Feature::SlowMinority]).slow_leaders > 0);
}

#[test]
fn seeds_with_overloaded_clients_pass() {
    assert!(coverage_of(20, &[Feature::Overload]).overloads > 0);
}

#[test]
fn the_operator_enlarges_a_full_disk_as_documented() {
    assert!(passing(100, &[Feature::SmallDisks]).any(|report| report.exemptions.contains(&Exemption::ShortSegments)));
}

#[test]
fn conflicting_features_are_rejected() {
    let options = Options { forced: vec![Feature::ManyGroups, Feature::Stall], ..Options::default() };
    assert!(options.check().unwrap_err().contains("many-groups and stall cannot be combined"));
}
