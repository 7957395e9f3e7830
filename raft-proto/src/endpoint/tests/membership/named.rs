//! Tests for how named servers bootstrap a group, and how a new server replaces the member that has its name.

use crate::endpoint::InitialMember;
use crate::endpoint::bootstrap::named::digest_of_initial_members;
use crate::endpoint::tests::*;
use crate::transport::PeerMessage;
use crate::types::{Ballot, Configuration, MemberRole, Priority, ServerName};

pub(in crate::endpoint::tests) const AFTER_MS: u64 = 3_000;
/// Maximum time that a replacement takes once it is due.
pub(in crate::endpoint::tests) const SOON_MS: u64 = 2_000;

pub(super) fn name(slot: u64) -> ServerName {
    ServerName::new(&format!("shop-{slot}")).unwrap()
}

impl Cluster {
    /// Creates a cluster that is configured with `slots` initial members, without starting any server.
    pub(in crate::endpoint::tests) fn with_slots(slots: u64) -> Self {
        let mut cluster = Self::new(1);
        cluster.kill(1);
        cluster.files.clear();
        let initial_member = |slot| InitialMember::new(name(slot), format!("shop-{slot}:1"), vec![slot as u8]);
        let settings = cluster.settings.get_mut(&1).unwrap();
        settings.initial_members = (1..=slots).map(initial_member).collect();
        settings.replace_after = Some(Duration::from_millis(AFTER_MS));
        cluster.names = (1..=slots).map(|slot| (format!("shop-{slot}:1"), 0)).collect();
        cluster
    }

    /// Creates a group whose initial members use their slot numbers as IDs. Server 1 is the leader.
    pub(in crate::endpoint::tests) fn with_named_servers(slots: u64) -> Self {
        let mut cluster = Self::with_slots(slots);
        for slot in 1..=slots {
            cluster.start_at(slot, slot);
        }
        cluster.wait_for_leader();
        cluster.make_leader(1);
        cluster
    }

    pub(in crate::endpoint::tests) fn make_leader(&mut self, id: u64) {
        self.submit_to_leader(transfer_to(id));
        assert_eq!(self.leader(), Some(id));
    }

    pub(in crate::endpoint::tests) fn submit_to_leader(&mut self, request: Request) -> End {
        let leader = self.leader().unwrap();
        let tag = self.submit(leader, request);
        self.advance(200);
        self.result_of(leader, tag).expect("a result").clone()
    }

    /// Starts a server under the name of the given slot, and points the slot's address at it. If the directory is new,
    /// it gets `server` as its ID.
    pub(in crate::endpoint::tests) fn start_at(&mut self, slot: u64, server: u64) {
        let seed = std::array::from_fn(|at| [server, self.now.0 / 1_000_000][at % 2] as u8);
        let files = self.files.entry(server).or_default();
        let id = Endpoint::id_in(files).unwrap().map_or(server, |id| id.0);
        let settings =
            Settings { name: Some(name(slot)), ..self.settings.get(&slot).unwrap_or(&self.settings[&1]).clone() };
        self.run(server, id, settings, seed);
        self.names.insert(format!("shop-{slot}:1"), server);
        for group in self.groups_to_start(server) {
            self.start_group(server, group, StartMode::Restart);
        }
    }

    pub(in crate::endpoint::tests) fn lose_volume(&mut self, slot: u64, new: u64) {
        self.kill(self.names[&format!("shop-{slot}:1")]);
        self.start_at(slot, new);
    }

    fn known_members(&mut self, server: u64) -> Option<std::sync::Arc<Configuration>> {
        self.status(server).configuration
    }

    /// The IDs of the voters and of the learners in a server's configuration.
    pub(in crate::endpoint::tests) fn voters_and_learners(&mut self, server: u64) -> [Vec<u64>; 2] {
        let configuration = self.known_members(server).expect("a bootstrapped group");
        let of = |role| {
            configuration.members.iter().filter(|member| member.role == role).map(|member| member.id.0).collect()
        };
        [of(MemberRole::Voter), of(MemberRole::Learner)]
    }

    /// Waits until the leader has added a learner, then holds all frames to that learner so that it cannot catch up.
    pub(super) fn hold_learner(&mut self, leader: u64, learner: u64) {
        for _ in 0..AFTER_MS {
            if self.voters_and_learners(leader)[1] == [learner] {
                return self.held.extend(self.files.keys().map(|&from| (from, learner)));
            }
            self.advance(5);
        }
        panic!("server {learner} was not added");
    }

    /// Delivers frames one at a time until the server has the bootstrap entry.
    pub(super) fn until_bootstrapped(&mut self, server: u64) {
        while self.known_members(server).is_none() {
            assert!(
                self.now < Time(0) + Duration::from_secs(60),
                "server {server} did not receive the bootstrap entry"
            );
            if !self.deliver_one() {
                self.now = self.now + Duration::from_millis(5);
            }
        }
    }

    fn promised(&mut self, server: u64) -> Option<Ballot> {
        self.endpoint(server).shared.log.storage.promised(None)
    }

    pub(in crate::endpoint::tests) fn wait_reason(&mut self, server: u64) -> String {
        self.status(server).not_bootstrapped.expect("the server is still bootstrapping")
    }

    pub(in crate::endpoint::tests) fn change(&mut self, changes: Vec<MemberChange>) -> String {
        format!("{:?}", self.submit_to_leader(Request::ChangeMembers { changes }))
    }

    pub(in crate::endpoint::tests) fn read_at(&mut self, server: u64) -> End {
        let tag = self.read(server);
        self.advance(50);
        self.result_of(server, tag).expect("a result").clone()
    }

    /// Returns the events, from all servers, that contain `text`.
    pub(in crate::endpoint::tests) fn events_with(&self, text: &str) -> Vec<String> {
        let host_events = self.servers.values().flat_map(|server| &server.host_events).map(HostEvent::to_string);
        host_events.filter(|host_event| host_event.contains(text)).collect()
    }
}

fn add(slot: u64, id: u64, role: MemberRole) -> MemberChange {
    MemberChange::Add {
        id: ServerId(id),
        role,
        priority: Priority(1),
        address: format!("shop-{slot}:1"),
        metadata: Vec::new(),
    }
}

#[test]
fn an_empty_server_replaces_the_member_with_its_name_after_the_delay() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.propose_one(1, b"kept");
    cluster.advance(100);
    cluster.lose_volume(3, 13);
    cluster.advance(AFTER_MS - 200);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3], vec![]]);
    assert_eq!(cluster.known_members(13), None, "it receives nothing until it is added");

    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(13), [vec![1, 2, 13], vec![]]);
    assert_eq!(cluster.applied(13), [b"kept"]);
    let successor = cluster.known_members(1).unwrap().member(ServerId(13)).unwrap().clone();
    assert_eq!((successor.name, &*successor.address, successor.metadata), (Some(name(3)), "shop-3:1", vec![3]));
    assert_eq!(cluster.events_with("address"), [""; 0], "every address is correct");
}

#[test]
fn a_responsive_member_is_never_replaced() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.start_at(3, 13);
    cluster.advance(3 * AFTER_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_member_that_only_asks_for_votes_is_not_replaced() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.held.insert((1, 3));
    cluster.start_at(3, 13);
    cluster.advance(3 * AFTER_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_new_leader_restarts_the_replacement_delay() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.lose_volume(3, 13);
    cluster.advance(AFTER_MS - 500);
    cluster.make_leader(2);
    cluster.advance(AFTER_MS - 500);
    assert_eq!(cluster.voters_and_learners(2), [vec![1, 2, 3], vec![]]);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(2), [vec![1, 2, 13], vec![]]);
}

#[test]
fn a_message_from_the_predecessor_cancels_its_replacement() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.held.extend([(3, 1), (3, 2)]);
    cluster.start_at(3, 13);
    cluster.hold_learner(1, 13);
    cluster.held.clear();
    cluster.advance(2 * AFTER_MS);
    assert_eq!(cluster.voters_and_learners(13), [vec![1, 2, 3], vec![13]], "it has caught up but is not promoted");
    cluster.kill(13);
    cluster.advance(AFTER_MS + SOON_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_successor_is_not_promoted_until_it_has_caught_up() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.lose_volume(3, 13);
    cluster.hold_learner(1, 13);
    cluster.advance(2 * AFTER_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3], vec![13]]);
    // The successor also loses its volume.
    cluster.lose_volume(3, 23);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 23], vec![]]);
}

#[test]
fn a_slow_successor_does_not_block_others() {
    let mut cluster = Cluster::with_named_servers(5);
    cluster.lose_volume(4, 24);
    cluster.advance(500);
    cluster.lose_volume(5, 15);
    cluster.hold_learner(1, 24);
    cluster.advance(AFTER_MS - 500);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3, 4, 15], vec![24]]);
    cluster.held.clear();
    cluster.advance(2 * SOON_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3, 15, 24], vec![]]);
}

#[test]
fn no_replacement_begins_while_the_others_lag() {
    let mut cluster = Cluster::with_named_servers(3);
    // Server 2 responds to heartbeats, so server 1 remains the leader, but it lacks a committed entry.
    cluster.slow_log = Some((2, Vec::new()));
    assert!(matches!(cluster.propose_and_settle(1, b"without 2"), Some(End::Applied(..))));
    cluster.lose_volume(3, 13);
    cluster.advance(AFTER_MS + SOON_MS);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3], vec![]]);

    cluster.complete_slow_work();
    cluster.advance(2 * SOON_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 13], vec![]]);
}

#[test]
fn without_the_setting_no_member_is_replaced() {
    let mut cluster = Cluster::with_slots(3);
    cluster.settings.get_mut(&1).unwrap().replace_after = None;
    for slot in 1..=3 {
        cluster.start_at(slot, slot);
    }
    cluster.wait_for_leader();
    cluster.make_leader(1);
    cluster.lose_volume(3, 13);
    cluster.advance(40_000);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3], vec![]]);
    assert!(cluster.wait_reason(13).contains("manually"));

    let add = add(3, 13, MemberRole::Voter);
    assert!(cluster.change(vec![add.clone()]).contains("two voters would have the name shop-3"));
    let changes = vec![add, MemberChange::Remove { id: ServerId(3) }];
    cluster.submit(1, Request::ChangeMembers { changes });
    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(13), [vec![1, 2, 13], vec![]]);

    cluster.lose_volume(3, 3);
    cluster.advance(SOON_MS);
    assert!(cluster.wait_reason(3).contains("manually"), "the old volume reports why it is waiting");
}

#[test]
fn a_successor_may_have_a_lower_id() {
    let mut cluster = Cluster::with_slots(3);
    for (slot, id) in [(1, 11), (2, 12), (3, 13)] {
        cluster.start_at(slot, id);
    }
    cluster.wait_for_leader();
    cluster.lose_volume(3, 3);
    cluster.advance(AFTER_MS + 2 * SOON_MS);
    assert_eq!(cluster.voters_and_learners(3), [vec![3, 11, 12], vec![]]);
}

#[test]
fn a_replaced_directory_regains_its_membership() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.lose_volume(3, 13);
    cluster.advance(AFTER_MS + SOON_MS);
    cluster.propose_one(1, b"meanwhile");
    cluster.lose_volume(3, 3);
    cluster.advance(AFTER_MS - 500);
    assert!(cluster.wait_reason(3).contains("server 13 is the current member named shop-3"));
    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(3), [vec![1, 2, 3], vec![]]);
    assert_eq!(cluster.applied(3), [b"meanwhile"]);
    assert_eq!(cluster.events_with("removed"), [""; 0]);
}

#[test]
fn a_directory_that_knows_no_member_finds_its_group() {
    let mut cluster = Cluster::with_named_servers(3);
    for slot in [3, 2, 1] {
        cluster.lose_volume(slot, 10 + slot);
        cluster.advance(AFTER_MS + 2 * SOON_MS);
    }
    cluster.lose_volume(3, 3);
    cluster.advance(AFTER_MS + 2 * SOON_MS);
    assert_eq!(cluster.voters_and_learners(3), [vec![3, 11, 12], vec![]]);
}

#[test]
fn a_dropped_successor_asks_to_join_again() {
    let mut cluster = Cluster::with_named_servers(5);
    cluster.kill(5);
    cluster.lose_volume(4, 14);
    cluster.until_bootstrapped(14);
    cluster.kill(14);
    cluster.start_at(4, 4);
    cluster.advance(AFTER_MS + SOON_MS);
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2, 3, 4, 5], vec![]]);
    cluster.lose_volume(4, 14);
    cluster.advance(AFTER_MS + SOON_MS);
    assert_eq!(cluster.voters_and_learners(14), [vec![1, 2, 3, 5, 14], vec![]]);
}

#[test]
fn a_successor_is_found_at_the_address_of_its_member_or_of_its_initial_member() {
    for (address, metadata) in [("shop-3:1", 3), ("elsewhere:1", 9)] {
        let mut cluster = Cluster::with_named_servers(3);
        cluster.kill(3);
        cluster.settings.get_mut(&1).unwrap().initial_members[2] =
            InitialMember { name: name(3), address: "elsewhere:1".into(), metadata: vec![9] };
        for slot in [1, 2] {
            cluster.lose_volume(slot, slot);
        }
        cluster.start_at(3, 13);
        cluster.names.extend([("shop-3:1".into(), 0), ("elsewhere:1".into(), 0), (address.into(), 13)]);
        cluster.advance(3 * AFTER_MS);
        assert_eq!(cluster.voters_and_learners(13), [vec![1, 2, 13], vec![]]);
        let successor = cluster.known_members(13).unwrap().member(ServerId(13)).unwrap().clone();
        assert_eq!((&*successor.address, successor.metadata), (address, vec![metadata]));
    }
}

#[test]
fn a_successor_is_admitted_at_the_address_at_which_another_group_has_found_it() {
    let mut cluster = Cluster::with_slots(3);
    cluster.groups = 2;
    (1..=3).for_each(|slot| cluster.start_at(slot, slot));
    cluster.wait_for_leader();
    cluster.names.insert("elsewhere:1".into(), 3);
    let moved = MemberChange::SetAddress { id: ServerId(3), address: "elsewhere:1".into() };
    assert!(cluster.change(vec![moved]).contains("MembersChanged"));

    // The successor starts the second group only once the first has found it.
    cluster.groups = 1;
    cluster.lose_volume(3, 13);
    cluster.names.extend([("shop-3:1".into(), 0), ("elsewhere:1".into(), 13)]);
    cluster.advance(6 * AFTER_MS);
    cluster.groups = 2;
    cluster.kill(13);
    cluster.start_at(3, 13);
    cluster.names.extend([("shop-3:1".into(), 0), ("elsewhere:1".into(), 13)]);
    cluster.advance(6 * AFTER_MS);
    for group in cluster.group_ids() {
        let configuration = cluster.endpoint(1).group_status(group).unwrap().configuration.unwrap();
        assert!(configuration.is_voter(ServerId(13)), "group {group}");
        assert_eq!(configuration.member(ServerId(13)).unwrap().address, "elsewhere:1", "group {group}");
    }
}

#[test]
fn no_change_leaves_a_successor_without_its_voter() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.lose_volume(3, 13);
    cluster.hold_learner(1, 13);
    cluster.advance(100);
    let [old, new] = [3, 13].map(|id| MemberChange::Remove { id: ServerId(id) });
    for change in [old.clone(), MemberChange::SetRole { id: ServerId(3), role: MemberRole::Learner }] {
        assert!(cluster.change(vec![change]).contains("server 13 is about to replace server 3"));
    }
    assert!(cluster.change(vec![old, new]).contains("MembersChanged"));
}

#[test]
fn a_name_removed_by_an_operator_cannot_rejoin() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.lose_volume(3, 13);
    cluster.advance(AFTER_MS + SOON_MS);
    cluster.kill(13);
    assert!(cluster.change(vec![MemberChange::Remove { id: ServerId(13) }]).contains("MembersChanged"));

    for server in [3, 23, 13] {
        cluster.lose_volume(3, server);
        cluster.advance(2 * AFTER_MS);
        assert_eq!(cluster.voters_and_learners(1), [vec![1, 2], vec![]]);
        match server {
            13 => assert!(cluster.status(13).removed.is_some()),
            _ => assert!(cluster.wait_reason(server).contains("no member named shop-3")),
        }
    }
}

#[test]
fn a_directory_of_another_lineage_cannot_join() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.propose_one(1, b"the last copy");
    cluster.advance(200);
    let last = cluster.observed(3).last;
    for slot in 1..=3 {
        cluster.kill(slot);
    }
    for slot in 1..=3 {
        cluster.start_at(slot, 10 + slot);
    }
    cluster.wait_for_leader();
    cluster.lose_volume(3, 3);
    cluster.advance(3 * AFTER_MS);
    assert_eq!(
        [cluster.voters_and_learners(11), cluster.voters_and_learners(3)],
        [[vec![11, 12, 13], vec![]], [vec![1, 2, 3], vec![]]]
    );
    assert_eq!(cluster.observed(3).last, last);
    assert!(cluster.wait_reason(3).contains("a different lineage"));
}

#[test]
fn a_successor_does_not_serve_reads_until_it_is_a_voter() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.lose_volume(3, 13);
    cluster.hold_learner(1, 13);
    cluster.make_leader(2);
    cluster.held.clear();
    cluster.advance(AFTER_MS / 2);
    assert_eq!(cluster.voters_and_learners(13), [vec![1, 2, 3], vec![13]], "it has caught up");
    assert_eq!(cluster.read_at(13), End::Ended(Outcome::NotApplied(NotApplied::Bootstrapping)));
    cluster.advance(AFTER_MS);
    assert!(matches!(cluster.read_at(13), End::Read(_)));
}

#[test]
fn only_an_initial_member_can_become_a_voter() {
    let mut cluster = Cluster::with_slots(1);
    cluster.start_at(1, 1);
    cluster.start_at(2, 2);
    cluster.advance(SOON_MS);
    let refusal = "`initial_members` setting does not include server 2 (shop-2)";
    assert!(cluster.change(vec![add(2, 2, MemberRole::Voter)]).contains(refusal));
    assert!(cluster.change(vec![add(2, 2, MemberRole::Learner)]).contains("MembersChanged"));
    let promote = || vec![MemberChange::SetRole { id: ServerId(2), role: MemberRole::Voter }];
    assert!(cluster.change(promote()).contains(refusal));

    let second = InitialMember { name: name(2), address: "shop-2:1".into(), metadata: Vec::new() };
    cluster.settings.get_mut(&1).unwrap().initial_members.push(second);
    cluster.lose_volume(1, 1);
    cluster.advance(SOON_MS);
    assert!(cluster.change(promote()).contains("MembersChanged"));

    // Revert the setting.
    cluster.settings.get_mut(&1).unwrap().initial_members.pop();
    cluster.lose_volume(1, 1);
    cluster.advance(100);
    assert_eq!(cluster.events_with(refusal).len(), 1);
}

/// Recovers the group on its only surviving server, a learner that is not an initial member.
fn recovered_at_a_learner() -> Cluster {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.start_at(4, 4);
    assert!(cluster.change(vec![add(4, 4, MemberRole::Learner)]).contains("MembersChanged"));
    cluster.advance(SOON_MS);
    for server in 1..=4 {
        cluster.kill(server);
    }
    cluster.recover(4);
    cluster
}

#[test]
#[should_panic(expected = "add this server to `initial_members` on every server before starting any")]
fn only_an_initial_member_continues_a_recovered_group() {
    let mut cluster = recovered_at_a_learner();
    cluster.start_at(4, 4);
    cluster.advance(100);
}

#[test]
fn empty_initial_members_join_a_recovered_one() {
    let mut cluster = recovered_at_a_learner();
    let fourth = InitialMember { name: name(4), address: "shop-4:1".into(), metadata: Vec::new() };
    cluster.settings.get_mut(&1).unwrap().initial_members.push(fourth);
    cluster.start_at(4, 4);
    for slot in 1..=3 {
        cluster.start_at(slot, 10 + slot);
    }
    cluster.advance(AFTER_MS);
    assert_eq!(cluster.voters_and_learners(11), [vec![4, 11, 12, 13], vec![]]);
    assert_eq!(cluster.status(11).lineage, cluster.status(4).lineage);
}

#[test]
fn a_successor_reports_that_the_group_has_no_leader() {
    let mut cluster = Cluster::with_named_servers(3);
    for slot in [2, 3] {
        cluster.lose_volume(slot, 10 + slot);
    }
    cluster.advance(AFTER_MS);
    assert!(cluster.wait_reason(13).contains("server 1 was running the group but did not know of a leader"));
}

#[test]
fn empty_servers_do_not_bootstrap_while_an_initial_member_has_the_group() {
    for (kept, is_down) in [(1, false), (3, false), (1, true), (3, true)] {
        let mut cluster = Cluster::with_named_servers(3);
        let lost: Vec<_> = (1..=3).filter(|&slot| slot != kept).collect();
        for slot in (1..=3).filter(|&slot| slot != kept || is_down) {
            cluster.kill(slot);
        }
        for &slot in &lost {
            cluster.start_at(slot, 10 + slot);
        }
        cluster.advance(3 * AFTER_MS);
        assert!(lost.iter().all(|slot| cluster.known_members(10 + slot).is_none()), "{kept} {is_down}");
    }
}

#[test]
fn a_server_that_has_heard_of_the_group_does_not_bootstrap_another() {
    let mut cluster = Cluster::with_named_servers(3);
    for slot in [2, 3, 1] {
        cluster.lose_volume(slot, 10 + slot);
        cluster.advance(500);
    }
    cluster.advance(3 * AFTER_MS);
    assert!([11, 12, 13].into_iter().all(|server| cluster.known_members(server).is_none()));
    for slot in [2, 3] {
        cluster.lose_volume(slot, 10 + slot);
    }
    cluster.wait_for_leader();
}

#[test]
fn two_coordinators_never_bootstrap_two_groups() {
    let mut cluster = Cluster::with_slots(3);
    for slot in 1..=3 {
        cluster.start_at(slot, slot);
    }
    cluster.until_bootstrapped(1);

    // Only the coordinator has the bootstrap entry. It is partitioned, another server takes over its name, and server 2
    // restarts.
    cluster.held.extend([(1, 2), (1, 3), (11, 2)]);
    cluster.kill(2);
    cluster.start_at(2, 2);
    cluster.break_streams(1, 3);
    cluster.held.remove(&(11, 2));
    cluster.start_at(1, 11);
    cluster.until_bootstrapped(11);

    // Server 2 restarts again before it receives the entry, and connects to the first coordinator.
    cluster.kill(2);
    cluster.held = BTreeSet::from([(11, 2), (3, 2), (1, 3)]);
    cluster.names.insert("shop-1:1".into(), 1);
    cluster.start_at(2, 2);
    cluster.advance(AFTER_MS);
    assert_eq!(cluster.known_members(2), None);
}

/// Creates a cluster in which the coordinator and server 2 have the bootstrap entry. Server 3 reported that it was
/// empty, and has since been in contact only with the next coordinator.
fn with_a_later_promise(slots: u64, pause_ms: u64) -> Cluster {
    let mut cluster = Cluster::with_slots(slots);
    for slot in 1..=slots {
        cluster.start_at(slot, slot);
    }
    cluster.until_bootstrapped(1);
    cluster.kill(3);
    cluster.until_bootstrapped(2);
    cluster.advance(pause_ms);
    for slot in 1..=slots {
        cluster.kill(slot);
    }
    cluster.start_at(1, 11);
    cluster.start_at(3, 3);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.promised(3).unwrap().coordinator, ServerId(11));
    cluster
}

#[test]
fn an_initial_member_keeps_its_vote_in_a_chosen_group() {
    for (slots, pause_ms) in [(3, 0), (3, SOON_MS), (4, SOON_MS)] {
        let mut cluster = with_a_later_promise(slots, pause_ms);
        for slot in (2..=slots).filter(|&slot| slot != 3) {
            cluster.start_at(slot, slot);
        }
        cluster.advance(AFTER_MS + 3 * SOON_MS);
        assert_eq!(
            cluster.voters_and_learners(3),
            [Vec::from_iter((2..=slots).chain([11])), vec![]],
            "{slots} {pause_ms}"
        );
    }
}

#[test]
fn a_later_coordinator_outbids_an_earlier_one_with_a_higher_id() {
    let mut cluster = Cluster::with_slots(3);
    for (slot, id) in [(1, 11), (2, 2)] {
        cluster.start_at(slot, id);
    }
    cluster.advance(SOON_MS);
    cluster.lose_volume(1, 1);
    cluster.start_at(3, 3);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(2), [vec![1, 2, 3], vec![]]);
}

#[test]
fn the_maximum_ballot_does_not_prevent_bootstrapping() {
    let mut cluster = Cluster::with_slots(3);
    for (slot, id) in [(1, 11), (2, 2)] {
        cluster.start_at(slot, id);
    }
    cluster.advance(SOON_MS);

    let initial_members = &cluster.settings[&1].initial_members;
    let digest = digest_of_initial_members(&cluster_id(), GROUP, initial_members, &GroupSettings::default());
    let max_ballot = PeerMessage::NamedBootstrap {
        digest,
        ballot: Ballot { number: u64::MAX, coordinator: ServerId(11) },
        offer: None,
    };
    cluster.send_message(11, 2, &max_ballot);
    cluster.advance(SOON_MS);
    assert!(cluster.promised(2).unwrap().number > 0);

    cluster.lose_volume(1, 1);
    cluster.start_at(3, 3);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(2), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_coordinator_that_lost_its_address_does_not_disrupt_initial_members() {
    let mut cluster = Cluster::with_slots(3);
    for slot in 1..=2 {
        cluster.start_at(slot, slot);
    }
    cluster.advance(SOON_MS);
    let promised = cluster.promised(2);

    cluster.start_at(1, 11);
    cluster.names.insert("shop-1:1".into(), 1);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.promised(2), promised, "the address does not resolve to server 11 yet");

    // Server 1 is still running and keeps dialing.
    cluster.names.insert("shop-1:1".into(), 11);
    cluster.break_streams(1, 2);
    cluster.advance(SOON_MS);
    let promised = cluster.promised(2);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.promised(2), promised);

    cluster.start_at(3, 3);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(11)[0].len(), 3);
}

#[test]
fn two_reachable_coordinators_outbid_each_other_at_most_once_per_election_timeout() {
    let mut cluster = Cluster::with_slots(3);
    for slot in 1..=2 {
        cluster.start_at(slot, slot);
    }
    cluster.advance(SOON_MS);

    // Server 2 keeps its connection to server 1, and also reaches the new coordinator at the same address.
    cluster.start_at(1, 11);
    let timeouts = 10;
    let end = cluster.now + cluster.settings[&1].election_timeout * timeouts;
    let mut coordinators = BTreeSet::new();
    while cluster.now < end {
        if !cluster.deliver_one() {
            cluster.now = cluster.now + Duration::from_millis(5);
        }
        let promised = cluster.promised(2).unwrap();
        assert!(promised.number <= 2 * u64::from(timeouts), "{promised:?}");
        coordinators.extend((promised.number > 0).then_some(promised.coordinator));
    }
    assert_eq!(coordinators.len(), 2, "the coordinators did not compete");

    cluster.start_at(3, 3);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.voters_and_learners(3), [vec![2, 3, 11], vec![]]);
}

#[test]
fn a_temporary_coordinator_does_not_prevent_a_new_group_from_bootstrapping() {
    let mut cluster = Cluster::with_named_servers(3);
    let group = GroupId(GROUP.0 + 1);
    cluster.groups = 2;
    cluster.start_group(2, group, StartMode::Restart);
    // The bootstrap coordinator's volume disappears, and comes back before the member is replaced.
    cluster.lose_volume(1, 11);
    cluster.advance(SOON_MS);
    cluster.lose_volume(1, 1);
    cluster.start_group(3, group, StartMode::Restart);
    cluster.advance(2 * SOON_MS);
    assert!(cluster.leader_of(group).is_some());
}

#[test]
fn the_former_ids_of_an_initial_member_are_not_dialed_forever() {
    let mut cluster = Cluster::with_slots(3);
    for slot in 1..=2 {
        cluster.start_at(slot, slot);
    }
    cluster.advance(SOON_MS);
    for new in 12..20 {
        cluster.advance(5);
        cluster.lose_volume(2, new);
    }
    cluster.advance(SOON_MS);
    cluster.servers.get_mut(&1).unwrap().dialed.clear();
    cluster.advance(SOON_MS);
    assert!(!cluster.servers[&1].dialed.contains(&"shop-2:1".to_owned()));
}

#[test]
fn initial_members_with_different_lists_do_not_bootstrap() {
    let mut cluster = Cluster::with_slots(2);
    cluster.start_at(1, 1);
    cluster.settings.get_mut(&1).unwrap().initial_members[0].metadata = vec![9];
    cluster.start_at(2, 2);
    cluster.advance(SOON_MS);
    for server in [1, 2] {
        assert!(cluster.wait_reason(server).contains("different `initial_members`"));
    }
}

#[test]
fn a_directory_under_another_name_is_rejected() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.kill(3);
    cluster.start_at(4, 3);
    cluster.advance(SOON_MS);
    assert_eq!(cluster.endpoint(3).server_status().connected_peers, []);
    assert!(
        cluster.servers[&3].host_events.iter().any(|host_event| host_event.to_string().contains("a different name"))
    );
}
