//! Tests for stopping a group on one server and deleting it on all servers.

use super::*;
use crate::types::Format;

impl Cluster {
    fn succeeds(&mut self, id: u64, request: Request, outcome: Outcome) {
        let tag = self.submit_with_timeout(id, request, 5_000);
        self.advance(200);
        assert_eq!(self.result_of(id, tag), Some(&End::Ended(outcome)));
    }

    fn delete(&mut self, id: u64) {
        self.succeeds(id, Request::Delete, Outcome::GroupDeleted);
    }

    /// Whether the server has reported the deletion to its application, stopped the group and removed its snapshots.
    fn has_deleted(&mut self, id: u64) -> bool {
        let has_snapshot = self.disk(id).names().iter().any(|file| file.0.starts_with("snapshot-"));
        let server = self.server(id);
        server.host_events.contains(&HostEvent::Deleted { group: GROUP })
            && !server.endpoint.is_started(GROUP)
            && !has_snapshot
    }

    /// Restarts a server. Returns the error message if it fails to start the group.
    fn restart(&mut self, id: u64, mode: StartMode) -> Option<String> {
        self.kill(id);
        self.run(id, id, default_settings(), [id as u8 + 100; 32]);
        self.server(id).refusals = Some(Vec::new());
        self.start_group(id, GROUP, mode);
        self.advance(500);
        self.server(id).refusals.take()?.pop()
    }
}

#[test]
fn a_stopped_group_restarts_with_its_log() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.assert_applies(leader, b"before", 5);
    cluster.succeeds(leader, Request::Stop, Outcome::GroupStopped);
    assert_eq!(cluster.propose_and_settle(leader, b"refused"), Some(&refused(NotApplied::Stopped)));
    cluster.assert_applies(follower, b"meanwhile", 5);

    cluster.server(leader).applied.clear();
    cluster.start_group(leader, GROUP, StartMode::Restart);
    cluster.advance(500);
    assert_eq!(cluster.applied(leader), [&b"before"[..], b"meanwhile"]);
}

#[test]
fn a_stop_waits_for_the_reads_of_its_group() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.cache_bytes = 0);
    let (leader, behind, _) = cluster.roles();
    cluster.kill(behind);
    for _ in 0..3 {
        cluster.assert_applies(leader, &[7; 5_000], 150);
    }
    cluster.advance(1_000);

    cluster.slow_reads = Some(Vec::new());
    cluster.start(behind);
    for _ in 0..400 {
        if cluster.slow_reads.iter().flatten().any(|(of, ..)| *of == leader) {
            break;
        }
        cluster.advance(5);
    }

    let tag = cluster.submit_with_timeout(leader, Request::Stop, 5_000);
    cluster.settle();
    assert_eq!(cluster.result_of(leader, tag), None);
    cluster.advance(200);
    assert_eq!(cluster.result_of(leader, tag), Some(&End::Ended(Outcome::GroupStopped)));
}

#[test]
fn a_stop_does_not_wait_for_reads_of_another_group() {
    let mut cluster = Cluster::with_groups(3, 2, |_, settings| settings.cache_bytes = 0);
    let ((leader, behind, _), other) = (cluster.roles(), GroupId(GROUP.0 + 1));
    cluster.kill(behind);
    for _ in 0..3 {
        cluster.assert_applies(leader, &[7; 5_000], 150);
    }
    cluster.advance(1_000);

    cluster.slow_reads = Some(Vec::new());
    cluster.start(behind);
    while !cluster.slow_reads.iter().flatten().any(|(of, ..)| *of == leader) {
        cluster.advance(5);
    }

    // Each group stops with a record that is not yet durable. The first group also has a pending read.
    cluster.slow_log = Some((leader, Vec::new()));
    for group in [GROUP, other] {
        cluster.propose_in(group, leader, &[b"last"]);
        cluster.settle();
        let (request_id, deadline) = (RequestId(cluster.next_tag()), None);
        cluster.handle(leader, Event::Request { group, request_id, request: Request::Stop, deadline });
    }

    cluster.complete_slow_work();
    cluster.settle();
    assert!(cluster.endpoint(leader).is_started(GROUP) && !cluster.endpoint(leader).is_started(other));
}

#[test]
fn restarting_a_group_immediately_lets_the_event_loop_sleep() {
    let mut cluster = Cluster::with_groups(1, 300, |_, _| {});
    for group in cluster.group_ids() {
        let request_id = RequestId(cluster.next_tag());
        cluster.handle(1, Event::Request { group, request_id, request: Request::Stop, deadline: None });
    }
    for effect in cluster.flush(1) {
        cluster.perform_effect(1, effect);
    }
    for group in cluster.group_ids().into_iter().skip(1) {
        cluster.start_group(1, group, StartMode::Restart);
    }
    cluster.start_group(1, GROUP, StartMode::Restart);
    cluster.start_group(1, GroupId(1_000), bootstrap([1]));
    cluster.wait_for_leader();
}

#[test]
fn any_member_can_delete_the_group_on_all_servers() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.assert_applies(leader, b"x", 5);
    cluster.submit(leader, Request::Snapshot);
    cluster.advance(50);
    assert!(cluster.disk(leader).names().iter().any(|file| file.0.starts_with("snapshot-")));
    cluster.delete(follower);
    assert!((1..=3).all(|id| cluster.has_deleted(id)));
    assert_eq!(cluster.propose_and_settle(leader, b"y"), Some(&refused(NotApplied::Deleted)));
    cluster.delete(leader);
}

#[test]
fn a_minority_cannot_delete_the_group() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    cluster.cut_off(leader);
    let tag = cluster.submit_with_timeout(leader, Request::Delete, 3_000);
    cluster.advance(4_000);
    assert!(matches!(cluster.result_of(leader, tag), Some(End::Ended(Outcome::Unknown(_)))));
    cluster.held.clear();
    cluster.wait_for_leader();
    cluster.assert_applies(leader, b"x", 100);
}

#[test]
fn a_deleted_group_cannot_be_started_again() {
    let mut cluster = Cluster::new(3);
    cluster.delete(1);
    let join = StartMode::Join { contacts: vec!["host:1".into()] };
    for mode in [StartMode::Restart, bootstrap(1..=3), bootstrap([2]), join] {
        assert!(cluster.restart(2, mode).is_some_and(|refusal| refusal.contains("deleted")));
    }
}

/// A connection holds a limited number of announcements, so those of deleted groups would crowd out new groups.
#[test]
fn a_connection_forgets_the_announcement_of_a_deleted_group() {
    let mut cluster = Cluster::new(3);
    let identity = cluster.endpoint(2).shared.server.identity;
    let announced = |cluster: &mut Cluster| cluster.endpoint(1).shared.peers.first_format(GROUP, ServerId(2), identity);
    assert!(announced(&mut cluster) > Format::FIRST);

    cluster.delete(1);
    assert_eq!(announced(&mut cluster), Format::FIRST);
}

#[test]
fn a_member_that_was_down_learns_of_the_deletion() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    cluster.kill(follower);
    cluster.delete(leader);
    for id in [leader, other] {
        drop(cluster.restart(id, StartMode::Restart));
    }
    assert_eq!(cluster.restart(follower, StartMode::Restart), None);
    assert!(cluster.has_deleted(follower));
}

#[test]
fn a_member_that_stopped_the_group_learns_of_the_deletion() {
    let mut cluster = Cluster::with_groups(3, 2, |_, _| {});
    let (leader, follower, _) = cluster.roles();
    cluster.succeeds(follower, Request::Stop, Outcome::GroupStopped);
    cluster.cut_off(follower);
    cluster.delete(leader);
    for other in 1..=3 {
        cluster.break_streams(follower, other);
    }
    cluster.held.clear();
    cluster.advance(3_000);
    assert!(cluster.has_deleted(follower));
}

/// A restore that is still queued fails in this way, because the deletion removes its snapshot.
#[test]
fn a_state_machine_failure_after_the_deletion_is_not_reported() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.slow_log = Some((follower, Vec::new()));
    cluster.delete(leader);
    assert!(cluster.endpoint(follower).is_deleted(GROUP) && cluster.endpoint(follower).is_started(GROUP));

    cluster.stop_group(follower, GROUP);
    cluster.complete_slow_work();
    cluster.advance(200);
    assert!(cluster.has_deleted(follower));
    assert!(!cluster.server(follower).host_events.iter().any(|event| matches!(event, HostEvent::GroupStopped { .. })));
}

#[test]
fn a_joining_server_learns_of_the_deletion() {
    let mut cluster = Cluster::new(3);
    cluster.delete(1);
    cluster.start_joiner(4, 4);
    cluster.advance(3_000);
    assert!(cluster.has_deleted(4), "no member knows its address, so the response uses the joiner's connection");
}

#[test]
fn only_a_member_of_the_same_lineage_deletes_a_group() {
    let mut cluster = Cluster::unstarted(2, 1, |_, _| {});
    for id in 1..=2 {
        cluster.run(id, id, default_settings(), [id as u8; 32]);
        cluster.start_group(id, GROUP, bootstrap([id]));
        cluster.start_group(id, GroupId(1), bootstrap(1..=2));
    }
    cluster.advance(3_000);
    cluster.delete(1);
    cluster.assert_applies(2, b"x", 5);
}

/// Returns three stopped named servers. Server 3 has the group's tombstone, and server 1 has a new lineage of the
/// group, as after a restore.
fn with_an_old_tombstone() -> Cluster {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.kill(1);
    cluster.advance(3_000);
    cluster.delete(3);
    for id in [2, 3] {
        cluster.kill(id);
    }
    cluster.recover(1);
    cluster
}

#[test]
fn a_tombstone_does_not_delete_another_lineage_in_any_order_of_arrival() {
    for order in [[1, 12, 3], [1, 3, 12], [12, 1, 3], [12, 3, 1], [3, 1, 12], [3, 12, 1]] {
        let mut cluster = with_an_old_tombstone();
        for server in order {
            cluster.start_at(server % 10, server);
            cluster.server(server).refusals = Some(Vec::new());
            cluster.advance(3_000);
        }
        cluster.lose_volume(3, 13);
        cluster.advance(3_000);
        assert_eq!(cluster.voters_and_learners(1), [vec![1, 12, 13], vec![]], "{order:?}");
    }
}

#[test]
fn a_lineage_that_is_stored_but_not_started_disputes_a_tombstone() {
    let mut cluster = with_an_old_tombstone();
    cluster.start_at(1, 1);
    cluster.succeeds(1, Request::Stop, Outcome::GroupStopped);
    cluster.start_at(3, 3);
    cluster.server(3).refusals = Some(Vec::new());
    cluster.start_at(2, 12);
    cluster.advance(3_000);
    assert!(!cluster.has_deleted(12));
    assert!(cluster.wait_reason(12).contains("If another server has the group, start it there"));
}

#[test]
fn a_superseded_copy_does_not_dispute_a_tombstone() {
    let mut cluster = Cluster::with_named_servers(3);
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.recover(1);
    for id in [1, 2] {
        cluster.start_at(id, id);
    }
    cluster.advance(3_000);
    cluster.delete(1);
    cluster.start_at(3, 13);
    cluster.advance(3_000);
    assert!(cluster.has_deleted(13));
}

#[test]
fn empty_servers_accept_a_tombstone_once_no_initial_member_has_another_lineage() {
    let mut cluster = with_an_old_tombstone();
    cluster.start_at(3, 3);
    cluster.server(3).refusals = Some(Vec::new());
    cluster.start_at(2, 12);
    cluster.advance(3_000);
    assert!(cluster.wait_reason(12).contains("server 3 reports that the group was deleted"));

    cluster.start_at(1, 11);
    cluster.advance(3_000);
    assert!(cluster.has_deleted(11) && cluster.has_deleted(12));
}

#[test]
fn a_request_to_delete_confirms_a_tombstone_for_an_unreachable_contact() {
    let mut cluster = Cluster::new(3);
    cluster.delete(1);
    cluster.kill(3);
    cluster.start_joiner(4, 4);
    cluster.advance(3_000);
    assert!(!cluster.has_deleted(4));
    cluster.delete(4);
    assert!(cluster.has_deleted(4));
}
