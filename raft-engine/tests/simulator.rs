//! Tests of the simulator: a number of seeds, the seeds that once failed, and checkers that must catch what they are
//! for.

#![allow(missing_docs)]

use std::sync::Arc;

use raft_engine::driver::{ObservedEntry, Role};
use raft_engine::sim::{
    ATTACKS, Ended, EntryId, History, Invariants, Limits, Lost, Options, Reduction, Request, Scale, Seen, View,
    Violation, run,
};
use raft_engine::types::{
    Configuration, Entry, EntryKind, GroupSettings, Identity, Index, LogTime, Member, MemberRole, Position, ServerId,
};

/// Seeds that failed once, each with the defect that it found. A new defect is first added here as a seed. These run
/// without attacks, because they are older than the attacks.
const REGRESSIONS: &[(u64, &str)] = &[
    (23, "an introduction that arrived before the group was started was never requested again"),
    (99, "a leader with a slower disk than its followers kept more and more entries in memory"),
    (330, "a restore that ended after its group had stopped counted as progress"),
    (349, "entries read from the log were sent as one message, beyond the peer's window"),
    (414, "a snapshot was accepted while the host still read the file of the one before"),
    (3498, "the checker did not allow a new leader the uncommitted entries of the one before"),
    (5523, "the checker saw no leader where a slow stream had ended a leadership after the faults"),
    (121, "the checker waited for a removed server to answer a read that it can never answer"),
    (1414, "a server that its own log removes did not campaign, and only it had the entry for the others"),
    (2627, "a new leader got no answer from a peer that it had dialled before it knew its own address"),
    (4474, "the checker expected a group to form with a wiped server, which is rightly refused"),
];

/// Seeds that failed once with attacks.
const REGRESSIONS_WITH_ATTACKS: &[(u64, &str)] = &[
    (440, "a session got the id of one that was lost with a quorum, and its answers"),
    (15333, "a group that stopped while it received a snapshot answered the sender, and the server stopped"),
    (2365, "a member that started its group late never answered earlier requests for entry 1"),
    (34158, "a leader accepted forwarded proposals several times as long as its limit for uncommitted entries"),
    (203539, "a snapshot that continued after a restart relied on bytes whose sync had failed"),
    (34, "a follower refused entries whose numbers do not follow its log, which did not hold the entry before them"),
    (112, "one wrong report of its removal kept a server from campaigning for ever"),
    (7020931, "what the only voter claimed counted as the word of a quorum after there were others"),
    (
        23166,
        "copies of old entries waited for room on a full disk, and the mark of the snapshot that frees it behind them",
    ),
    (220, "the last spare file became a segment, and none was left to give its room to a snapshot"),
    (143, "a lost batch was cut as torn, because a bit had flipped in the only header that named it as synced"),
    (11871, "a segment that the manifest did not name yet was not recognised by the copy of its checkpoint"),
    (21140, "entries took the last room of the log before the disk was known to be full, and no mark could follow"),
    (22454, "the same"),
    // The rest were mistakes of the simulator. They show what is no defect of the engine.
    (26015, "a flipped bit undoes a torn snapshot mark, and the operator has no copy of the damaged entry below it"),
    (55019, "a host with its own state restarts behind an old verdict, and stops again"),
    (56992, "damage hits a batch behind a write that waits, and the operator has no copy"),
    (62935, "the only voter cannot replace a damaged entry by a snapshot while its host is ahead of the log"),
    (67954, "a disk that is smaller than planned has no room for a manifest, and needs an operator"),
    (91259, "the same with a snapshot"),
    (96710, "one group has no leader just when the checker excuses another one that cannot form"),
    (4717, "the old group removes a server after a recovery from the loss of its quorum"),
    (7215116, "a paused process without connections never woke up again"),
    (34622, "a server with pre-votes from a majority is in a later term, and deposes the leader"),
    (39894, "a comparison of replicas waits for a host that is slow"),
    (42500, "a killed server finds entry 1, and a power cut takes it before it is durable"),
    (55308, "a power cut takes the unsynced end of a log while its group is recovered from the loss of its quorum"),
    (57069, "a power cut undoes such a recovery before it is reported, and it is done again"),
    (57965, "a slow host has thousands of entries left to apply when faults end"),
    (59655, "a removed server asks only voters, and none that it knows is a member any more"),
    (82107, "one turn brings entry 1 and more entries than the cache holds"),
    (311847, "a change of members that a partition delayed removes the leader of that time"),
    (315680, "a leader replaces uncommitted entries in the same turn that starts a group"),
    (1012953, "a disk that was slow before faults ended stalls the log of a leader, which resigns"),
    (1306, "a recovery from the loss of a quorum commits commands that have the numbers of lost ones"),
    (2338, "a host's own state is ahead of a snapshot by entries without commands"),
    (308373, "a killed process left half a sector of zeros, which no system does"),
    (4110, "the simulator checked the numbers of a server that a recovery from quorum loss had left behind"),
    (18996, "two steps of a disk took so long that the leader's log stalled, while links were slow"),
    (29605, "a member lied about its log, and won an election with the vote that this brought"),
    (37495, "a step of a disk began while the disk was slow, and stalled the leader's log when links were slow"),
    (23368, "a message from before links were slow was late, and held up all answers to the leader"),
    (271, "a read waited at a replica that a verdict stops, and rightly ended as stopped"),
];

/// Seeds that failed once with named servers.
const REGRESSIONS_WITH_NAMES: &[(u64, &str)] = &[
    (50234, "a log that was too long looked again and again at entries that it could not move before their repair"),
    (50739, "the same"),
    (5890, "founders turned from one maker to another without end, and dialled each id that they gave up"),
    (
        22862,
        "a founder with one group turned to a passing maker, and refused the other groups of the first one for ever",
    ),
];

#[test]
fn seeds_pass() {
    let count = std::env::var("RAFT_SIM_SEEDS").ok().and_then(|count| count.parse().ok()).unwrap_or(200);
    for seed in 0..count {
        if let Some(failure) = run(Options { seed, ..Options::default() }).failure {
            panic!("{failure}");
        }
    }
}

#[test]
fn seeds_that_failed_once_pass() {
    for &(seed, found) in REGRESSIONS {
        if let Some(failure) = run(Options { seed, reductions: ATTACKS.to_vec(), ..Options::default() }).failure {
            panic!("{failure}\nit once found: {found}");
        }
    }
    for &(seed, found) in REGRESSIONS_WITH_ATTACKS {
        // These are older than named servers.
        if let Some(failure) =
            run(Options { seed, reductions: vec![Reduction::LostVolumes], ..Options::default() }).failure
        {
            panic!("{failure}\nit once found: {found}");
        }
    }
    for &(seed, found) in REGRESSIONS_WITH_NAMES {
        if let Some(failure) = run(Options { seed, ..Options::default() }).failure {
            panic!("{failure}\nit once found: {found}");
        }
    }
}

/// Leases rely on clocks whose rates differ by at most a tenth. In all other runs they do. Here they differ by more,
/// and some reads must be stale: otherwise the checks of leases would check nothing.
#[test]
fn clocks_beyond_the_bound_give_stale_reads() {
    let rules = ["a read covers every commit", "what clients saw is linearizable"];
    let mut stale = 0;
    for seed in 0..60 {
        let failure = run(Options { seed, clocks_beyond_bound: true, ..Options::default() }).failure;
        let Some(failure) = failure else { continue };
        assert!(rules.iter().any(|rule| failure.what.contains(rule)), "seed {seed}: {}", failure.what);
        stale += 1;
    }
    assert!(stale > 0, "none of sixty seeds had a stale read");
}

/// In all other runs, a frame takes a slow link a third of an election timeout at most. Here it takes longer than the whole, and
/// some leaders must be deposed: otherwise slow links would check nothing.
#[test]
fn links_beyond_the_bound_depose_leaders() {
    let rules = ["a long command on a slow link deposes no leader", "a long command is committed over a slow link"];
    let failure = |seed| run(Options { seed, links_beyond_bound: true, ..Options::default() }).failure;
    let failures: Vec<_> = (0..60).filter_map(failure).collect();
    assert!(!failures.is_empty(), "no leader of sixty seeds was deposed");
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
    assert_ne!(
        run(Options { seed: 1_000, ..Options::default() }).trace_hash,
        run(Options { seed: 1_001, ..Options::default() }).trace_hash
    );
}

// ---- the checkers catch what they are for ----

const LIMITS: Limits = Limits { uncommitted_bytes: 1_000, cached_bytes: 1_000, leader_bytes: 500 };

fn configuration(voters: &[u64], outgoing: &[u64]) -> Arc<Configuration> {
    let member = |&id: &u64| Member {
        id: ServerId(id),
        role: MemberRole::Voter,
        priority: 1,
        identity: Identity([id as u8; 16]),
        address: String::new(),
        context: Vec::new(),
        name: None,
    };
    Arc::new(Configuration {
        members: voters.iter().map(member).collect(),
        outgoing_voters: outgoing.iter().map(|&id| ServerId(id)).collect(),
        highest_id: ServerId(3),
        change: None,
        settings: GroupSettings::default(),
    })
}

/// Three servers that a test moves step by step.
struct Group {
    invariants: Invariants,
    history: History,
    /// By server: the term and payload CRC of each entry, from index 1.
    logs: [Vec<(u64, u32)>; 3],
    views: [View; 3],
    /// The configurations that all servers show.
    configurations: Vec<(Index, Arc<Configuration>)>,
}

impl Group {
    /// A formed group: all servers have entry 1.
    fn formed() -> Self {
        let mut group = Self::opened();
        for server in 0..3 {
            group.invariants.ready(server).unwrap();
            group.views[server].commit = 1;
            group.show(server).unwrap();
        }
        assert!(group.invariants.is_formed());
        group
    }

    /// All servers find entry 1 on their disks, and none is ready.
    fn opened() -> Self {
        let view = View {
            role: Role::Follower,
            term: 0,
            vote: None,
            commit: 0,
            delivered: 0,
            applied: 0,
            last: Position { term: 0, index: 0 },
            durable: 0,
            base: Position { term: 0, index: 0 },
            truncations: 0,
            uncommitted_bytes: 0,
            cached_bytes: 0,
        };
        let mut group = Self {
            invariants: Invariants::new(3, 3, LIMITS),
            history: History::default(),
            logs: [vec![(0, 1)], vec![(0, 1)], vec![(0, 1)]],
            views: [view; 3],
            configurations: vec![(1, configuration(&[1, 2, 3], &[]))],
        };
        for server in 0..3 {
            group.views[server].durable = 1;
        }
        group
    }

    /// Shows a server to the invariants.
    fn show(&mut self, server: usize) -> Result<(), Violation> {
        let log = self.logs[server].clone();
        let view = &mut self.views[server];
        view.last = Position { term: log.last().map_or(0, |entry| entry.0), index: log.len() as u64 };
        let entry = |index: u64| -> Option<Seen> {
            let &(term, crc) = log.get(usize::try_from(index).ok()?.checked_sub(1)?)?;
            let kind = if index == 1 { EntryKind::EntryOne } else { EntryKind::NoOp };
            Some((term, Some(ObservedEntry { kind, payload_crc: crc, last_revision: 0, count: 0 })))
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
        let mut group = Self::formed();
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
    assert_eq!(group.show(1).unwrap_err().rule, "consecutive configurations' quorums meet (§6)");
}

#[test]
fn two_leaders_in_one_term_are_caught() {
    let mut group = Group::formed();
    group.elect(0, 1).unwrap();
    broken(group.elect(1, 1), "at most one leader");
}

#[test]
fn a_leader_without_the_votes_of_a_quorum_is_caught() {
    let mut group = Group::formed();
    broken(group.lead(0, 1), "a quorum voted");
}

#[test]
fn a_leader_without_a_committed_entry_is_caught() {
    let mut group = Group::committed();
    broken(group.elect(2, 2), "every entry that was committed");
}

#[test]
fn a_commit_without_a_majority_of_disks_is_caught() {
    let mut group = Group::formed();
    group.elect(0, 1).unwrap();
    group.append(0, 1);
    group.append(1, 1);
    group.views[1].durable = 1;
    group.show(1).unwrap();
    group.views[0].commit = 2;
    broken(group.show(0), "majority has it on its disks");
}

#[test]
fn a_commit_by_counting_an_old_entry_is_caught() {
    let mut group = Group::formed();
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
    let mut group = Group::formed();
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
    broken(group.show(1), "never go back");
    let mut group = Group::committed();
    group.views[0].commit = 1;
    broken(group.show(0), "never go back");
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
    let mut group = Group::formed();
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
    broken(group.invariants.ready(1).map(drop), "term that was said");
}

#[test]
fn found_entries_count_only_when_they_are_durable() {
    let mut group = Group::opened();
    (0..3).for_each(|server| group.show(server).unwrap());
    assert!(!group.invariants.is_formed() && !group.invariants.has_entry_one(0));
    assert_eq!((group.invariants.ready(0), group.invariants.ready(1)), (Ok(false), Ok(true)));
    assert!(group.invariants.is_formed() && group.invariants.has_entry_one(0));
    assert!(!group.invariants.has_entry_one(2));

    // Two servers have the next entry, but on one of them a power cut can take it.
    group.elect(0, 1).unwrap();
    group.views[2].term = 1;
    for server in [0, 2] {
        group.append(server, 1);
        group.show(server).unwrap();
    }
    group.views[0].commit = 2;
    broken(group.show(0), "majority has it on its disks");
}

#[test]
fn a_second_vote_after_a_restart_is_caught() {
    let mut group = Group::formed();
    group.invariants.votes(2, 1, 0).unwrap();
    group.invariants.opened(2);
    group.views[2].term = 1;
    group.show(2).unwrap();
    group.invariants.ready(2).unwrap();
    group.invariants.votes(2, 1, 0).unwrap();
    broken(group.invariants.votes(2, 1, 1), "one vote a term");
}

#[test]
fn a_wiped_server_that_votes_is_caught() {
    let mut group = Group::formed();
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

    // A server of the old group is not a member any more.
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
    broken(group.invariants.restoring(0, 1), "never takes a host back");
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
fn a_request_that_ends_twice_or_wrongly_is_caught() {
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
    let entry = ObservedEntry { kind: EntryKind::NoOp, payload_crc: 0, last_revision: 0, count: 0 };
    let id = |entry| EntryId { term: 1, entry };
    assert_ne!(id(entry), EntryId { term: 2, entry });
    assert_ne!(id(entry), id(ObservedEntry { kind: EntryKind::Commands, ..entry }));
    assert_ne!(id(entry), id(ObservedEntry { payload_crc: 1, ..entry }));
    assert_ne!(id(entry), id(ObservedEntry { last_revision: 1, ..entry }));
    assert_ne!(id(entry), id(ObservedEntry { count: 1, ..entry }));
}

#[test]
fn seeds_with_hundreds_of_groups_pass() {
    for seed in 0..6 {
        let report = run(Options { seed, scale: Scale::ManyGroups, ..Options::default() });
        assert!(report.failure.is_none(), "{}", report.failure.unwrap());
        assert!(report.coverage.rests > 0, "seed {seed}");
    }
}

/// In seed 56, two servers gave each other the same groups without end, to balance their leaders.
#[test]
fn seeds_with_long_links_pass() {
    for seed in 30..60 {
        let report = run(Options { seed, scale: Scale::LongLinks, ..Options::default() });
        assert!(report.failure.is_none(), "{}", report.failure.unwrap());
    }
}
