//! Leadership transfers, as an operator asks for them.

use crate::endpoint::NotApplied;
use crate::endpoint::tests::*;
use crate::types::MemberChange;

#[test]
fn a_cancelled_transfer_ends_both_requests() {
    let mut cluster = Cluster::new(3);
    let (leader, other, dead) = cluster.roles();
    cluster.kill(dead);
    let to = Some(ServerId(dead));
    cluster.handle(
        leader,
        Event::Request {
            group: GROUP,
            request_id: RequestId(901),
            request: Request::TransferLeadership { to },
            deadline: None,
        },
    );
    cluster.settle();
    assert_eq!(cluster.end_of(leader, 901), None, "the target answered a moment ago");
    for (server, tag) in [(other, 902), (leader, 903), (leader, 904)] {
        cluster.handle(
            server,
            Event::Request {
                group: GROUP,
                request_id: RequestId(tag),
                request: Request::CancelTransfer,
                deadline: None,
            },
        );
        cluster.settle();
    }
    let not_applied = |reason| Some(End::Ended(Outcome::NotApplied(reason)));
    assert_eq!(cluster.end_of(leader, 901).cloned(), not_applied(NotApplied::Cancelled));
    let not_leader = NotApplied::NotLeader { leader: Some(ServerId(leader)) };
    assert_eq!(cluster.end_of(other, 902).cloned(), not_applied(not_leader));
    let cancelled = Outcome::TransferCancelled { to: ServerId(dead) };
    assert_eq!(cluster.end_of(leader, 903), Some(&End::Ended(cancelled)));
    let nothing = NotApplied::Invalid("no leadership transfer is in progress".into());
    assert_eq!(cluster.end_of(leader, 904).cloned(), not_applied(nothing));
    cluster.propose_one(leader, b"taken again");
}

#[test]
fn a_transfer_begins_only_when_the_last_one_has_ended() {
    let mut cluster = Cluster::new(3);
    let (leader, dead, other) = cluster.roles();
    cluster.kill(dead);
    let transfer = |to| Request::TransferLeadership { to: Some(ServerId(to)) };
    cluster.handle(
        leader,
        Event::Request { group: GROUP, request_id: RequestId(901), request: transfer(dead), deadline: None },
    );
    cluster.settle();
    // Both in one iteration: the end of the first transfer is not reported yet.
    cluster.handle(
        leader,
        Event::Request { group: GROUP, request_id: RequestId(902), request: Request::CancelTransfer, deadline: None },
    );
    cluster.handle(
        leader,
        Event::Request { group: GROUP, request_id: RequestId(903), request: transfer(other), deadline: None },
    );
    cluster.pass(2_000);
    assert_eq!(cluster.end_of(leader, 903), Some(&End::Ended(Outcome::NotApplied(NotApplied::Busy))));
    assert_eq!(cluster.leader(), Some(leader), "a transfer that was refused does not happen");
}

#[test]
fn a_new_leader_keeps_a_membership_change_until_its_first_commit() {
    let mut cluster = Cluster::new(3);
    let (old, target, removed) = cluster.roles();
    let request = Request::TransferLeadership { to: Some(ServerId(target)) };
    cluster.handle(old, Event::Request { group: GROUP, request_id: RequestId(901), request, deadline: None });
    while cluster.leader() != Some(target) {
        assert!(cluster.deliver_one(), "the transfer completes");
    }
    // The leader sends its first entry, and has no answer yet.
    cluster.held.extend([(old, target), (removed, target)]);
    let changes = vec![MemberChange::Remove { id: ServerId(removed) }];
    let request = Request::ChangeMembers { changes };
    cluster.handle(
        target,
        Event::Request { group: GROUP, request_id: RequestId(902), request: request.clone(), deadline: None },
    );
    cluster.settle();
    assert_eq!(cluster.end_of(target, 902), None);
    cluster.handle(target, Event::Request { group: GROUP, request_id: RequestId(903), request, deadline: None });
    cluster.settle();
    assert_eq!(cluster.end_of(target, 903), Some(&End::Ended(Outcome::NotApplied(NotApplied::Busy))));
    cluster.held.clear();
    cluster.pass(100);
    assert!(matches!(cluster.end_of(target, 902), Some(End::Ended(Outcome::MembersChanged { .. }))));
}
