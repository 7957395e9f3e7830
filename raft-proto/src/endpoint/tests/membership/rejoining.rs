//! Tests for servers that leave a group, discard it and join it again.

use super::named::{AFTER_MS, SOON_MS};
use crate::endpoint::tests::*;
use crate::types::{MemberRole, Placement, Priority};

const DISCARDED: End = End::Ended(Outcome::GroupStopped);

fn addition_of(id: u64) -> MemberChange {
    let (role, priority, address) = (MemberRole::Voter, Priority::DEFAULT, format!("host:{id}"));
    MemberChange::Add { id: ServerId(id), role, priority, address, metadata: Vec::new() }
}

fn removal(id: u64) -> MemberChange {
    MemberChange::Remove { id: ServerId(id) }
}

impl Cluster {
    /// Three servers with two groups. Server 1 leads the first one, which has one command.
    fn with_a_command() -> Self {
        let mut cluster = Self::with_groups(3, 2, |_, settings| settings.balance_leaders = false);
        cluster.make_leader(1);
        cluster.assert_applies(1, b"first", 100);
        cluster
    }

    fn finish(&mut self, id: u64, request: Request) -> End {
        let tag = self.submit_with_timeout(id, request, 3_000);
        self.advance(3_100);
        self.result_of(id, tag).expect("a result").clone()
    }

    #[track_caller]
    fn changes(&mut self, id: u64, changes: Vec<MemberChange>) {
        let end = self.finish(id, Request::ChangeMembers { changes });
        assert!(matches!(end, End::Ended(Outcome::MembersChanged { .. })), "{end:?}");
    }

    fn discard(&mut self, id: u64, is_accepted: bool) -> End {
        let end = self.finish(id, Request::Discard { is_accepted });
        if end == DISCARDED {
            self.server(id).applied.clear();
        }
        end
    }

    #[track_caller]
    fn refuses_to_discard(&mut self, id: u64, is_accepted: bool, reason: &str) {
        let end = format!("{:?}", self.discard(id, is_accepted));
        assert!(end.contains("InvalidState") && end.contains(reason), "{end}");
    }

    fn placement(&mut self, id: u64) -> Option<Placement> {
        self.endpoint(id).placement(GROUP)
    }

    /// Adds a server whose application starts the group once it is invited.
    #[track_caller]
    fn invite_and_add(&mut self, leader: u64, id: u64) {
        let tag = self.submit_with_timeout(leader, Request::ChangeMembers { changes: vec![addition_of(id)] }, 5_000);
        self.advance(1_000);
        if !self.settings[&id].is_witness {
            assert_eq!(self.placement(id), Some(Placement::Invited));
            self.start_group(id, GROUP, StartMode::Restart);
        }
        self.advance(3_000);
        let end = self.result_of(leader, tag);
        assert!(matches!(end, Some(End::Ended(Outcome::MembersChanged { .. }))), "{end:?}");
    }
}

#[test]
fn a_removed_server_discards_one_group_and_joins_it_again() {
    let mut cluster = Cluster::with_a_command();
    cluster.finish(3, Request::Snapshot);
    for round in 0..3 {
        cluster.changes(1, vec![removal(3)]);
        assert_eq!(cluster.placement(3), Some(Placement::Removed));
        let concurrent = cluster.submit_with_timeout(3, Request::Discard { is_accepted: false }, 1_000);
        assert_eq!(cluster.discard(3, false), DISCARDED);
        assert_eq!(cluster.result_of(3, concurrent), Some(&DISCARDED));
        assert_eq!((cluster.placement(3), cluster.files_of(3, "snapshot-7-")), (Some(Placement::Discarded), 0));

        cluster.assert_applies(1, b"away", 100);
        cluster.invite_and_add(1, 3);
        assert_eq!((cluster.applied(3).len(), cluster.placement(3)), (2 + round, Some(Placement::Running)));
        cluster.make_leader(3);
        cluster.make_leader(1);
    }
    assert_eq!(cluster.endpoint(3).placement(GroupId(GROUP.0 + 1)), Some(Placement::Running));
}

#[test]
fn a_removed_server_can_return_with_its_log() {
    let mut cluster = Cluster::with_a_command();
    cluster.changes(1, vec![removal(3)]);
    cluster.assert_applies(1, b"away", 100);
    cluster.changes(1, vec![addition_of(3)]);
    cluster.assert_applies(3, b"back", 100);

    cluster.kill(3);
    cluster.start(3);
    cluster.advance(1_000);
    assert_eq!((cluster.applied(3).len(), cluster.placement(3)), (3, Some(Placement::Running)));
}

#[test]
fn a_member_does_not_discard_its_group() {
    let mut cluster = Cluster::with_a_command();
    for is_accepted in [false, true] {
        cluster.refuses_to_discard(3, is_accepted, "raftctl remove 3 --group 7");
        cluster.refuses_to_discard(1, is_accepted, "raftctl remove 1 --group 7");
    }
    cluster.kill(1);
    cluster.kill(2);
    cluster.refuses_to_discard(3, true, "as far as it knows");
    assert_eq!(cluster.observed(3).last.index, cluster.observed(3).commit);
}

#[test]
fn a_copy_that_may_be_the_last_needs_confirmation() {
    let mut cluster = Cluster::with_a_command();
    cluster.changes(1, vec![removal(3)]);
    cluster.kill(1);
    cluster.kill(2);
    cluster.refuses_to_discard(3, false, "may be its last copy");
    assert_eq!(cluster.discard(3, true), DISCARDED);
}

#[test]
fn an_operator_cannot_discard_a_server_whose_vote_is_still_needed() {
    let mut cluster = Cluster::with_a_command();
    cluster.changes(1, vec![removal(3)]);
    cluster.submit(1, removal_of(1));
    while cluster.status(1).configuration.is_some_and(|it| it.member(ServerId(1)).is_some()) {
        assert!(cluster.deliver_one(), "the change has stalled");
    }
    cluster.kill(2);
    cluster.refuses_to_discard(1, true, "as far as it knows");
}

#[test]
fn a_server_that_has_missed_its_removal_discards_a_group_that_is_not_started() {
    let mut cluster = Cluster::with_a_command();
    cluster.kill(3);
    cluster.changes(1, vec![removal(3)]);
    cluster.reopen(3, Vec::new());
    assert_eq!(cluster.placement(3), Some(Placement::Stored));
    assert_eq!((cluster.discard(3, false), cluster.placement(3)), (DISCARDED, Some(Placement::Discarded)));

    cluster.reopen(3, Vec::new());
    assert_eq!((cluster.placement(3), cluster.discard(3, false)), (Some(Placement::Discarded), DISCARDED));
}

#[test]
fn the_initial_members_do_not_bootstrap_a_twin_of_a_group_that_has_left_them() {
    let mut cluster = Cluster::with_a_command();
    cluster.start_joiner_with(4, 4, &["host:1"]);
    cluster.changes(1, vec![addition_of(4), removal(1), removal(2), removal(3)]);
    for id in 1..=3 {
        assert_eq!(cluster.discard(id, false), DISCARDED);
    }

    cluster.kill(4);
    for id in 1..=3 {
        cluster.reopen(id, Vec::new());
        cluster.start_group(id, GROUP, bootstrap(1..=3));
    }
    cluster.advance(10_000);
    assert!((1..=3).all(|id| cluster.status(id).role == Role::Bootstrapping && cluster.status(id).last_index == 0));

    cluster.reopen(4, Vec::new());
    cluster.start_group(4, GROUP, StartMode::Restart);
    cluster.advance(1_000);
    cluster.changes(4, vec![addition_of(1), addition_of(2), addition_of(3), removal(4)]);
    assert_eq!(cluster.applied(2), [b"first"]);
}

#[test]
fn application_managed_state_does_not_outlive_a_discarded_group() {
    let mut cluster = Cluster::with_a_command();
    cluster.assert_applies(3, b"second", 100);
    cluster.included.insert(3, cluster.status(3).applied_revision);
    cluster.changes(1, vec![removal(3)]);
    assert_eq!(cluster.discard(3, false), DISCARDED);
    let refusal = cluster.try_start(3, GROUP, StartMode::Restart).expect("a refusal");
    assert!(refusal.contains("remove the application-managed state"), "{refusal}");
}

#[test]
fn another_directory_cannot_take_the_id_of_a_removed_server() {
    let mut cluster = Cluster::with_a_command();
    cluster.changes(1, vec![removal(3)]);
    cluster.kill(3);
    cluster.names.insert("host:3".into(), 13);
    cluster.start_joiner_with(13, 3, &["host:1"]);
    let end = cluster.finish(1, Request::ChangeMembers { changes: vec![addition_of(3)] });
    assert!(matches!(end, End::Ended(Outcome::NotApplied(_))), "{end:?}");
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 2], vec![]]);
}

#[test]
fn a_superseded_copy_is_discarded_and_replaced_with_the_recovered_group() {
    let mut cluster = Cluster::with_a_command();
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.recover(1);
    (1..=3).for_each(|id| cluster.start(id));
    cluster.advance(5_000);

    for id in [2, 3] {
        assert_eq!(cluster.placement(id), Some(Placement::Superseded));
        cluster.refuses_to_discard(id, false, "another lineage");
        assert_eq!(cluster.discard(id, true), DISCARDED);
        cluster.invite_and_add(1, id);
        assert_eq!(cluster.applied(id), [b"first"]);
    }
    cluster.kill(1);
    cluster.wait_for_leader();
}

#[test]
fn a_server_is_not_added_under_a_second_address() {
    let mut cluster = Cluster::with_a_command();
    cluster.changes(1, vec![removal(3)]);
    let (role, priority, address) = (MemberRole::Voter, Priority::DEFAULT, "host:9".into());
    let changes = vec![MemberChange::Add { id: ServerId(3), role, priority, address, metadata: Vec::new() }];
    let end = format!("{:?}", cluster.finish(1, Request::ChangeMembers { changes }));
    assert!(end.contains("connected at host:3, not at host:9"), "{end}");
}

#[test]
fn a_named_server_returns_to_a_group_that_it_has_discarded() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.assert_applies(1, b"first", 100);
    cluster.changes(1, vec![removal(3)]);
    assert_eq!(cluster.discard(3, false), DISCARDED);
    cluster.start_group(3, GROUP, StartMode::Restart);

    let (role, priority, address) = (MemberRole::Voter, Priority::DEFAULT, "shop-3:1".into());
    cluster.changes(1, vec![MemberChange::Add { id: ServerId(3), role, priority, address, metadata: Vec::new() }]);
    assert_eq!(cluster.applied(3), [b"first"]);
}

#[test]
fn a_named_server_that_has_discarded_a_group_replaces_a_lost_holder_of_its_name() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.assert_applies(1, b"first", 100);
    cluster.lose_volume(3, 13);
    cluster.advance(AFTER_MS + SOON_MS);
    cluster.lose_volume(3, 3);
    assert_eq!(cluster.discard(3, false), DISCARDED);

    // The leader only dials server 13, whose address this is.
    cluster.kill(3);
    cluster.advance(AFTER_MS);
    cluster.start_at(3, 3);
    cluster.advance(AFTER_MS + SOON_MS);
    assert_eq!(cluster.voters_and_learners(1)[0], [1, 2, 3]);
    assert_eq!(cluster.applied(3), [b"first"]);
}

#[test]
fn a_witness_leaves_and_returns() {
    let mut cluster = Cluster::with_witness(2, |_| {});
    cluster.changes(1, vec![removal(3)]);
    assert_eq!(cluster.discard(3, false), DISCARDED);
    cluster.invite_and_add(1, 3);

    cluster.kill(2);
    cluster.assert_applies(1, b"with the witness", 1_000);
}

#[test]
fn any_member_accepts_a_membership_change() {
    let mut cluster = Cluster::with_a_command();
    cluster.changes(2, vec![removal(1)]);
    assert_eq!(cluster.voters_and_learners(3)[0], [2, 3]);

    let follower = 5 - cluster.leader().unwrap();
    let end = format!("{:?}", cluster.finish(follower, removal_of(9)));
    assert!(end.contains("not a member"), "{end}");
}

/// The start mode that places a new group on the named servers in these slots.
fn placed_on(slots: &[u64]) -> StartMode {
    let members = slots.iter().map(|&slot| MemberSpec::named(super::named::name(slot))).collect();
    StartMode::Bootstrap { members, settings: GroupSettings::default() }
}

impl Cluster {
    fn voters_of(&mut self, id: u64, group: GroupId) -> Vec<u64> {
        let configuration = self.endpoint(id).group_status(group).and_then(|status| status.configuration);
        configuration.map_or(Vec::new(), |configuration| configuration.voters().map(|id| id.0).collect())
    }
}

#[test]
fn named_servers_bootstrap_each_group_on_the_members_that_the_application_chooses() {
    let mut cluster = Cluster::with_named_servers(5);
    let placements = [(GroupId(20), [1, 2, 3]), (GroupId(21), [3, 4, 5]), (GroupId(22), [2, 4, 5])];
    for (group, slots) in placements {
        slots.iter().for_each(|&id| cluster.start_group(id, group, placed_on(&slots)));
    }
    cluster.advance(3_000);
    for (group, slots) in placements {
        assert_eq!(cluster.leader_of(group).map(|leader| cluster.voters_of(leader, group)), Some(slots.to_vec()));
    }

    // The successor of a lost volume is invited to the groups of its name, and only to those.
    cluster.lose_volume(4, 14);
    cluster.advance(5_000);
    let placed = placements.map(|(group, _)| cluster.endpoint(14).placement(group));
    assert_eq!(placed, [None, Some(Placement::Invited), Some(Placement::Invited)]);
    cluster.start_group(14, GroupId(21), StartMode::Restart);
    cluster.advance(6_000);
    assert_eq!(cluster.voters_of(14, GroupId(21)), [3, 5, 14]);
}

#[test]
fn a_group_is_not_placed_twice_on_different_named_servers() {
    let (mut cluster, group) = (Cluster::with_named_servers(4), GroupId(20));
    [1, 2].iter().for_each(|&id| cluster.start_group(id, group, placed_on(&[1, 2])));
    cluster.advance(3_000);
    [3, 4].iter().for_each(|&id| cluster.start_group(id, group, placed_on(&[3, 4])));
    cluster.advance(10_000);
    assert_eq!(cluster.voters_of(1, group), [1, 2]);
    assert!([3, 4].iter().all(|&id| !cluster.voters_of(id, group).contains(&id)));

    let contested = GroupId(21);
    [1, 2].iter().for_each(|&id| cluster.start_group(id, contested, placed_on(&[1, 2])));
    [3, 4].iter().for_each(|&id| cluster.start_group(id, contested, placed_on(&[3, 4])));
    cluster.advance(10_000);
    assert!(!(cluster.voters_of(1, contested) == [1, 2] && cluster.voters_of(3, contested) == [3, 4]));
}
