//! Tests for leadership transfers requested by an operator.

use crate::endpoint::tests::*;

#[test]
fn canceling_a_transfer_completes_both_requests() {
    let mut cluster = Cluster::new(3);
    let (leader, other, dead) = cluster.roles();
    cluster.kill(dead);
    let transfer = cluster.submit(leader, transfer_to(dead));
    cluster.settle();
    assert_eq!(cluster.result_of(leader, transfer), None, "the target answered a moment ago");

    let [at_follower, first, second] = [other, leader, leader].map(|server| {
        let tag = cluster.submit(server, Request::CancelTransfer);
        cluster.settle();
        tag
    });

    assert_eq!(cluster.result_of(leader, transfer), Some(&refused(NotApplied::Cancelled)));
    let not_leader = NotApplied::NotLeader { leader: Some(ServerId(leader)) };
    assert_eq!(cluster.result_of(other, at_follower), Some(&refused(not_leader)));
    let cancelled = Outcome::TransferCancelled { to: ServerId(dead) };
    assert_eq!(cluster.result_of(leader, first), Some(&End::Ended(cancelled)));
    let nothing = NotApplied::InvalidState("no leadership transfer is in progress".into());
    assert_eq!(cluster.result_of(leader, second), Some(&refused(nothing)));
    cluster.propose_one(leader, b"taken again");
}

#[test]
fn a_transfer_starts_only_after_the_previous_one_has_completed() {
    let mut cluster = Cluster::new(3);
    let (leader, dead, other) = cluster.roles();
    cluster.kill(dead);
    cluster.submit(leader, transfer_to(dead));
    cluster.settle();
    // Both requests arrive in one iteration, before the outcome of the first transfer is reported.
    cluster.submit(leader, Request::CancelTransfer);
    let second = cluster.submit(leader, transfer_to(other));
    cluster.advance(2_000);
    assert_eq!(cluster.result_of(leader, second), Some(&refused(NotApplied::Busy)));
    assert_eq!(cluster.leader(), Some(leader), "a rejected transfer has no effect");
}

#[test]
fn a_new_leader_defers_a_membership_change_until_its_first_commit() {
    let mut cluster = Cluster::new(3);
    let (old, target, removed) = cluster.roles();
    // Let the target report that it is ready, so that the transfer does not need a timer.
    cluster.advance(200);
    cluster.submit(old, transfer_to(target));
    while cluster.leader() != Some(target) {
        assert!(cluster.deliver_one(), "the transfer completes");
    }

    // The leader has sent its first entry but has not received a response yet.
    cluster.held.extend([(old, target), (removed, target)]);
    let first = cluster.submit(target, removal_of(removed));
    cluster.settle();
    assert_eq!(cluster.result_of(target, first), None);

    let second = cluster.submit(target, removal_of(removed));
    cluster.settle();
    assert_eq!(cluster.result_of(target, second), Some(&refused(NotApplied::Busy)));

    cluster.held.clear();
    cluster.advance(100);
    assert!(matches!(cluster.result_of(target, first), Some(End::Ended(Outcome::MembersChanged { .. }))));
}
