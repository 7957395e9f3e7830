//! Tests that the servers that a recovery or restore left out do not continue as a second group.

use super::disk::offline::{recover_on, request};
use super::*;
use crate::offline::{RecoveryRequest, inspect};
use crate::transport::RecoveredLineage;
use crate::types::{Lineage, MemberRole, Priority, RecoveryOptions, Subject, TERMS_PER_AGE};

/// Long enough for several elections and for dialing every member again.
const SETTLE_MS: u64 = 10_000;

const LATER: RecoveredLineage =
    RecoveredLineage { group: GROUP, lineage: Lineage([7; 32]), term: TERMS_PER_AGE, revision: 1 << 52 };

const SUPERSEDED: &str = "has been recovered or restored without this server";

impl Cluster {
    fn kill_all(&mut self) {
        for id in Vec::from_iter(self.servers.keys().copied()) {
            self.kill(id);
        }
    }

    fn is_superseded(&self, id: u64) -> bool {
        self.status(id).stopped.is_some_and(|reason| reason.contains(SUPERSEDED))
    }

    /// Restarts a server, and returns why the group cannot start on it.
    fn restart_error(&mut self, id: u64) -> Option<String> {
        self.reopen(id, Vec::new());
        self.try_start(id, GROUP, StartMode::Restart)
    }

    /// Recovers the group in a way that is later than any recovery with the default options.
    fn recover_later(&mut self, id: u64) {
        let last = inspect(self.disk(id)).unwrap().groups[0].last;
        let options = RecoveryOptions::new(1 << 50, false);
        let request = RecoveryRequest { server: ServerId(id), group: GROUP, last, options, ..request() };
        recover_on(self.disk(id), &request, [8; 32]);
    }

    fn add_learner(&mut self, leader: u64, id: u64) {
        self.start_joiner_with(id, id, &[&format!("host:{leader}")]);
        let tag = self.submit(leader, addition_of_learner(id));
        self.advance(SETTLE_MS);
        assert!(matches!(self.result_of(leader, tag), Some(End::Ended(Outcome::MembersChanged { .. }))));
    }
}

fn addition_of_learner(id: u64) -> Request {
    let (role, priority, address) = (MemberRole::Learner, Priority::DEFAULT, format!("host:{id}"));
    let changes = vec![MemberChange::Add { id: ServerId(id), role, priority, address, metadata: Vec::new() }];
    Request::ChangeMembers { changes }
}

/// Returns a stopped cluster of three whose first group has been recovered on server 1.
fn recovered(groups: u64) -> Cluster {
    let mut cluster = Cluster::with_groups(3, groups, |_, _| {});
    let leader = cluster.wait_for_leader();
    cluster.assert_applies(leader, b"kept", 100);
    cluster.kill_all();
    cluster.recover(1);
    cluster
}

#[test]
fn old_members_stop_in_any_order_of_starting() {
    for order in [[1, 2, 3], [2, 1, 3], [2, 3, 1]] {
        let mut cluster = recovered(1);
        for id in order {
            cluster.start(id);
            cluster.advance(SETTLE_MS);
        }

        assert_eq!([1, 2, 3].map(|id| cluster.is_superseded(id)), [false, true, true], "{order:?}");
        let events = cluster.server(2).host_events.iter();
        assert_eq!(events.filter(|event| matches!(event, HostEvent::GroupStopped { .. })).count(), 1);
        cluster.assert_applies(1, b"new", 100);
    }
}

#[test]
fn old_members_stop_although_their_revisions_have_passed_those_of_the_recovery() {
    let mut cluster = recovered(1);
    for id in [2, 3] {
        cluster.start(id);
        let now = cluster.now;
        cluster.endpoint(id).set_wall_clock(now, crate::types::WallTime(1_800_000_000_000_000_000));
    }
    cluster.advance(SETTLE_MS);
    let leader = cluster.wait_for_leader();
    cluster.assert_applies(leader, b"in the old group", 100);
    assert!(cluster.bootstrapped(leader).raft.last_revision() > 1 << 50, "the leader skips to the time of day");

    cluster.start(1);
    cluster.advance(SETTLE_MS);
    assert_eq!([1, 2, 3].map(|id| cluster.is_superseded(id)), [false, true, true]);
}

#[test]
fn old_members_stay_stopped_while_the_recovered_server_is_down() {
    let mut cluster = recovered(1);
    (1..=3).for_each(|id| cluster.start(id));
    cluster.advance(SETTLE_MS);
    cluster.kill_all();

    for id in [2, 3] {
        assert!(cluster.restart_error(id).expect("an error").contains(SUPERSEDED));
    }
}

#[test]
fn old_members_stop_after_a_restore() {
    let mut cluster = Cluster::new(3);
    let old_disks = [2, 3].map(|id| (id, cluster.disk(id).clone()));
    cluster.back_up_and_restore();
    cluster.files.extend(old_disks);
    cluster.start_group(1, GROUP, StartMode::Restart);

    [2, 3].into_iter().for_each(|id| cluster.start(id));
    cluster.advance(SETTLE_MS);
    assert_eq!([1, 2, 3].map(|id| cluster.is_superseded(id)), [false, true, true]);
}

#[test]
fn old_members_with_names_stop_too() {
    let mut cluster = Cluster::with_slots(3);
    (1..=3).for_each(|slot| cluster.start_at(slot, slot));
    cluster.wait_for_leader();
    cluster.kill_all();
    cluster.recover(1);

    (1..=3).for_each(|slot| cluster.start_at(slot, slot));
    cluster.advance(SETTLE_MS);
    assert_eq!([1, 2, 3].map(|id| cluster.is_superseded(id)), [false, true, true]);
}

#[test]
fn other_groups_continue_and_a_group_that_starts_later_is_refused() {
    let mut cluster = recovered(2);
    let other = cluster.group_ids()[1];
    cluster.start(1);
    for id in [2, 3] {
        cluster.reopen(id, Vec::new());
        cluster.start_group(id, other, StartMode::Restart);
    }
    cluster.advance(SETTLE_MS);

    for id in [2, 3] {
        assert!(cluster.try_start(id, GROUP, StartMode::Restart).expect("an error").contains(SUPERSEDED));
    }
    assert!(cluster.leader_of(other).is_some());
}

#[test]
fn a_superseded_group_keeps_its_data_and_can_be_recovered() {
    let mut cluster = recovered(1);
    (1..=2).for_each(|id| cluster.start(id));
    cluster.advance(SETTLE_MS);
    cluster.kill_all();
    let report = inspect(cluster.disk(2)).unwrap().groups.remove(0);
    assert_eq!((report.standing, report.is_recovered), (crate::stored::Standing::Superseded, false));

    cluster.recover_later(2);
    assert_eq!(cluster.restart_error(2), None);
    assert_eq!(cluster.applied(2), [b"kept"]);
}

#[test]
fn a_sole_voter_that_was_superseded_by_its_learner_can_be_recovered() {
    let mut cluster = Cluster::new(1);
    cluster.add_learner(1, 2);
    cluster.kill_all();
    cluster.recover(2);
    assert_eq!(cluster.restart_error(2), None);
    cluster.restart_error(1);
    assert!(cluster.is_superseded(1));

    cluster.kill_all();
    cluster.recover(1);
    assert_eq!(cluster.restart_error(1), None);
}

#[test]
fn members_of_the_recovered_group_do_not_supersede_each_other() {
    let mut cluster = recovered(1);
    cluster.start(1);
    cluster.wait_for_leader();
    cluster.add_learner(1, 4);
    cluster.kill(4);
    cluster.assert_applies(1, b"missed", 100);

    assert_eq!([1, 4].map(|id| cluster.restart_error(id)), [None, None]);
    assert!(!cluster.is_superseded(4));
}

#[test]
fn an_earlier_recovery_does_not_supersede_a_later_one() {
    let mut cluster = recovered(1);
    cluster.recover_later(2);
    assert_eq!(cluster.restart_error(2), None);
    cluster.add_learner(2, 4);

    // Server 4 is replaced by a directory of the earlier recovery that has the same ID.
    cluster.kill_all();
    assert_eq!(cluster.restart_error(1), None);
    cluster.add_learner(1, 4);
    assert_eq!([4, 2].map(|id| cluster.restart_error(id)), [None, None]);
    cluster.advance(SETTLE_MS);
    assert!(!cluster.is_superseded(2));
}

#[test]
fn a_recovered_copy_at_another_address_does_not_affect_the_group() {
    let mut cluster = Cluster::new(3);
    cluster.kill(1);
    cluster.recover(1);
    // Nothing listens at the address of server 1, although it can reach the others.
    cluster.names.insert("host:1".into(), 99);
    cluster.start(1);
    cluster.start_group(1, GroupId(8), bootstrap(1..=3));
    cluster.advance(SETTLE_MS);
    assert!(!cluster.is_superseded(2) && !cluster.is_superseded(3));
}

/// Reports a far later lineage to a server, as if `sender` had listed it at the address of server 1.
fn report_later_lineage(cluster: &mut Cluster, id: u64, sender: u64) {
    report(cluster, id, sender, LATER);
}

fn report(cluster: &mut Cluster, id: u64, sender: u64, lineage: RecoveredLineage) {
    let now = cluster.now;
    cluster.endpoint(id).on_recoveries(now, (ServerId(1), Subject::Server(ServerId(sender))), &[lineage]);
    cluster.advance(100);
}

#[test]
fn only_another_lineage_with_a_later_age_and_higher_revisions_supersedes_a_group() {
    let mut cluster = Cluster::new(3);
    let lineage = cluster.bootstrapped(2).lineage;
    let doubtful = [
        RecoveredLineage { lineage, ..LATER },
        RecoveredLineage { term: TERMS_PER_AGE - 1, ..LATER },
        RecoveredLineage { revision: 0, ..LATER },
    ];
    for lineage in doubtful {
        report(&mut cluster, 2, 1, lineage);
        assert!(!cluster.is_superseded(2), "{lineage:?}");
    }
}

#[test]
fn a_recovery_does_not_count_until_it_is_started() {
    let mut cluster = recovered(2);
    cluster.reopen(1, Vec::new());
    cluster.start_group(1, cluster.group_ids()[1], StartMode::Restart);
    (2..=3).for_each(|id| cluster.start(id));
    cluster.advance(SETTLE_MS);
    assert!(!cluster.is_superseded(2) && !cluster.is_superseded(3));

    assert_eq!(cluster.try_start(1, GROUP, StartMode::Restart), None);
    assert!(cluster.is_superseded(2) && cluster.is_superseded(3));
}

#[test]
fn only_the_dialed_member_is_believed() {
    let mut cluster = Cluster::new(3);
    for sender in [9, 3, 1] {
        assert!(!cluster.is_superseded(2));
        report_later_lineage(&mut cluster, 2, sender);
    }
    assert!(cluster.is_superseded(2));
}

#[test]
fn a_server_that_its_log_does_not_list_yet_is_not_superseded() {
    let mut cluster = Cluster::new(1);
    cluster.held.insert((1, 2));
    cluster.start_joiner_with(2, 2, &["host:1"]);
    cluster.submit(1, addition_of_learner(2));
    let deadline = cluster.now + Duration::from_millis(SETTLE_MS);
    while cluster.status(2).lineage.is_none() {
        assert!(cluster.now < deadline, "the server receives the bootstrap entry");
        cluster.deliver(1, 2);
        cluster.advance(5);
    }
    assert!(cluster.bootstrapped(2).raft.configuration().member(ServerId(2)).is_none());

    report_later_lineage(&mut cluster, 2, 1);
    assert!(!cluster.is_superseded(2));
}

#[test]
fn a_superseded_group_cannot_be_restarted_before_that_is_written_to_the_log() {
    let mut cluster = Cluster::with_groups(3, 2, |_, _| {});
    let other = cluster.group_ids()[1];
    cluster.advance(SETTLE_MS);
    cluster.slow_log = Some((2, Vec::new()));
    cluster.propose_in(other, 2, &[b"keeps the log busy"]);
    cluster.advance(5);

    report_later_lineage(&mut cluster, 2, 1);
    cluster.submit(2, Request::Stop);
    cluster.settle();
    let error = cluster.try_start(2, GROUP, StartMode::Restart).expect("an error");
    assert!(error.contains(SUPERSEDED), "{error}");
}
