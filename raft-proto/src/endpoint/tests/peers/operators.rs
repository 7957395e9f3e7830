//! Tests for remote operator requests, and that operators cannot starve members or applications.

use std::time::Duration;

use super::clients::Dialer;
use crate::client::wire::{End, Party, Reply, Request};
use crate::client::{Heard, OperatorAnswer, OperatorRequest};
use crate::endpoint::NotApplied;
use crate::endpoint::tests::{Cluster, ConnectionId, Event, GROUP, Outcome};
use crate::types::{GroupId, MemberChange, MemberRole, Priority, ServerId, Subject, Unknown};

impl Cluster {
    /// Connects an operator to a server and sends its hello. `number` distinguishes the connections within a test.
    fn operator(&mut self, server: u64, number: u64) -> Dialer {
        let party = Party::Operator { server: Some(ServerId(server)) };
        self.send_hello(server, ConnectionId(2_000_001 + 2 * number), "test", party, Some(Subject::Operator))
    }

    fn welcomed(&mut self, server: u64, number: u64) -> Dialer {
        let mut operator = self.operator(server, number);
        assert_eq!(self.replies(&mut operator), [Some(Heard::Welcome { server: ServerId(server), view: None })]);
        operator
    }

    fn send_request(&mut self, operator: &Dialer, group: GroupId, request: &OperatorRequest) {
        self.call(operator, [(1, Request::Operate { group, request: request.clone() })]);
    }

    /// Sends a request, and waits up to one second for the response.
    fn answer(&mut self, operator: &mut Dialer, group: GroupId, request: &OperatorRequest) -> OperatorAnswer {
        self.send_request(operator, group, request);
        for _ in 0..100 {
            match self.ends(operator).pop() {
                Some((1, End::Operated(answer))) => return *answer,
                None => self.advance(10),
                other => panic!("{other:?}"),
            }
        }
        panic!("no response to {request:?}");
    }
}

/// A membership change that waits for a nonexistent server.
fn endless_change() -> OperatorRequest {
    let (role, address) = (MemberRole::Voter, "host:99".to_owned());
    let add = MemberChange::Add { id: ServerId(99), role, priority: Priority(1), address, metadata: Vec::new() };
    OperatorRequest::ChangeMembers { changes: vec![add], timeout: Duration::from_secs(600) }
}

fn not_applied(reason: NotApplied) -> OperatorAnswer {
    OperatorAnswer::Ended(Outcome::NotApplied(reason))
}

#[test]
fn operators_get_the_same_results_as_applications() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.propose_one(leader, b"one");
    cluster.advance(200);

    let mut operator = cluster.welcomed(leader, 0);
    let OperatorAnswer::GroupStatus(status) = cluster.answer(&mut operator, GROUP, &OperatorRequest::GroupStatus)
    else {
        panic!("no status")
    };
    let own = cluster.status(leader);
    assert_eq!(*status, crate::types::GroupStatus { log_clock: None, ..own });

    let changes = vec![MemberChange::SetPriority { id: ServerId(follower), priority: Priority(9) }];
    let timeout = Duration::from_secs(5);
    let request = OperatorRequest::ChangeMembers { changes, timeout };
    let answer = cluster.answer(&mut operator, GROUP, &request);
    assert!(matches!(answer, OperatorAnswer::Ended(Outcome::MembersChanged { .. })), "{answer:?}");
    let answer = cluster.answer(&mut operator, GROUP, &OperatorRequest::CancelChange);
    assert!(matches!(answer, OperatorAnswer::Ended(Outcome::NotApplied(NotApplied::InvalidState(_)))), "{answer:?}");

    let answer = cluster.answer(&mut operator, GROUP, &OperatorRequest::Snapshot);
    assert!(matches!(answer, OperatorAnswer::Ended(Outcome::SnapshotTaken { revision: 1, .. })), "{answer:?}");

    let to = ServerId(follower);
    let request = OperatorRequest::TransferLeadership { to: Some(to), timeout };
    let answer = cluster.answer(&mut operator, GROUP, &request);
    assert_eq!(answer, OperatorAnswer::Ended(Outcome::LeadershipTransferred { to }));

    // The old leader now redirects to the new one.
    let answer = cluster.answer(&mut operator, GROUP, &OperatorRequest::CancelTransfer);
    assert_eq!(answer, OperatorAnswer::AskLeader { leader: to, address: format!("host:{follower}") });

    let completed_ids = cluster.servers.values().flat_map(|server| server.ends.keys());
    assert!(
        completed_ids.into_iter().all(|&request_id| request_id < 1 << 63),
        "an application received the result of an operator's request"
    );
}

#[test]
fn a_long_group_list_is_paginated() {
    let mut cluster = Cluster::with_groups(1, 300, |_, _| {});
    let mut operator = cluster.welcomed(1, 0);
    let (mut from, mut seen) = (Some(GroupId(0)), Vec::new());
    while let Some(group) = from {
        let request = OperatorRequest::ServerStatus { from: group };
        let answer = cluster.answer(&mut operator, GroupId(0), &request);
        let OperatorAnswer::ServerStatus { server, groups, next } = answer else { panic!("{answer:?}") };
        assert!(server.id == ServerId(1) && groups.len() <= 256);
        seen.extend(groups.into_iter().map(|group| group.id));
        from = next;
    }
    assert_eq!(seen, cluster.group_ids());
}

#[test]
fn a_request_for_a_missing_group_reports_its_id() {
    let mut cluster = Cluster::new(1);
    let mut operator = cluster.welcomed(1, 0);
    for request in [OperatorRequest::GroupStatus, OperatorRequest::Snapshot] {
        let answer = cluster.answer(&mut operator, GroupId(99), &request);
        assert_eq!(answer, not_applied(NotApplied::InvalidState("group 99 is not started on server 1".into())));
    }
}

#[test]
fn operator_connections_are_limited() {
    let mut cluster = Cluster::with_groups(1, 9, |_, _| {});
    let groups = cluster.group_ids();
    let mut operators: Vec<_> = (0..8).map(|number| cluster.welcomed(1, number)).collect();

    // All but two operators are waiting for responses. A new operator evicts the one that has been idle longer.
    for (operator, &group) in operators.iter().zip(&groups).skip(2) {
        cluster.send_request(operator, group, &endless_change());
    }
    cluster.advance(10);
    cluster.answer(&mut operators[0], GROUP, &OperatorRequest::GroupStatus);
    let newer = cluster.welcomed(1, 8);
    assert_eq!(cluster.replies(&mut operators[1]), [None]);
    assert_eq!(cluster.replies(&mut operators[0]), []);

    cluster.send_request(&operators[0], groups[0], &endless_change());
    cluster.send_request(&newer, groups[1], &endless_change());
    let mut late = cluster.operator(1, 9);
    let replies = cluster.replies(&mut late);
    assert!(matches!(replies[..], [Some(Heard::Refused { is_final: false, .. }), None]), "{replies:?}");
}

#[test]
fn pending_calls_per_operator_are_limited() {
    let mut cluster = Cluster::new(1);
    let mut operator = cluster.welcomed(1, 0);
    cluster
        .call(&operator, (1..=5).map(|id| (id, Request::Operate { group: GROUP, request: OperatorRequest::Health })));
    assert!(matches!(cluster.replies(&mut operator)[..], [Some(_), Some(_), Some(_), Some(_), None]));
}

#[test]
fn requests_of_disconnected_operators_are_limited() {
    let mut cluster = Cluster::with_groups(1, 17, |_, _| {});
    let groups = cluster.group_ids();
    for (number, &group) in groups[..16].iter().enumerate() {
        let operator = cluster.welcomed(1, number as u64);
        cluster.send_request(&operator, group, &endless_change());
        cluster.handle(1, Event::Closed { connection: operator.connection, refused: false });
    }
    let mut operator = cluster.welcomed(1, 16);
    assert_eq!(cluster.answer(&mut operator, groups[16], &endless_change()), not_applied(NotApplied::Overloaded));
    let answer = cluster.answer(&mut operator, GROUP, &OperatorRequest::GroupStatus);
    assert!(matches!(answer, OperatorAnswer::GroupStatus(_)), "a status request does not need a slot");
}

#[test]
fn idle_operators_are_dropped_and_waiting_ones_are_not() {
    let mut cluster = Cluster::new(1);
    let [mut idle, mut waiting] = [0, 1].map(|number| cluster.welcomed(1, number));
    cluster.send_request(&waiting, GROUP, &endless_change());
    cluster.advance(59_000);
    assert_eq!((cluster.replies(&mut idle), cluster.replies(&mut waiting)), (vec![], vec![]));
    cluster.advance(2_000);
    assert_eq!((cluster.replies(&mut idle), cluster.replies(&mut waiting)), (vec![None], vec![]));
}

#[test]
fn a_server_that_closes_answers_its_operators() {
    let mut cluster = Cluster::new(1);
    let mut operator = cluster.welcomed(1, 0);
    let changes = vec![MemberChange::SetPriority { id: ServerId(1), priority: Priority(9) }];
    let request = OperatorRequest::ChangeMembers { changes, timeout: Duration::from_secs(5) };
    let bytes = super::clients::frames([(1, Request::Operate { group: GROUP, request })]);
    cluster.handle(1, Event::Received { connection: operator.connection, bytes });
    cluster.handle(1, Event::Close);
    for effect in cluster.flush(1) {
        cluster.perform_effect(1, effect);
    }
    let unknown = OperatorAnswer::Ended(Outcome::Unknown(Unknown::Closed));
    let answer = Reply::Answer { id: 1, end: End::Operated(unknown.into()) };
    assert_eq!(cluster.replies(&mut operator), [Some(Heard::Reply(answer)), None]);
}

#[test]
fn a_stopped_server_responds_to_operators_but_not_to_peers() {
    let mut cluster = Cluster::new(3);
    let (leader, stopped, _) = cluster.roles();
    let mut before = cluster.welcomed(stopped, 0);
    let now = cluster.now;
    cluster.endpoint(stopped).stop_server(now, "on purpose".into());

    cluster.advance(3_000);
    assert_eq!(cluster.endpoint(leader).server_status().connected_peers.len(), 1);
    assert_eq!(cluster.endpoint(stopped).server_status().connected_peers, []);

    let mut after = cluster.welcomed(stopped, 1);
    for operator in [&mut before, &mut after] {
        let answer = cluster.answer(operator, GroupId(0), &OperatorRequest::ServerStatus { from: GroupId(0) });
        let OperatorAnswer::ServerStatus { server, .. } = answer else { panic!("{answer:?}") };
        assert_eq!(server.stopped.as_deref(), Some("on purpose"));
        for request in [endless_change(), OperatorRequest::Snapshot] {
            assert_eq!(cluster.answer(operator, GROUP, &request), not_applied(NotApplied::Stopped));
        }
    }
}

#[test]
fn a_stopped_server_admits_only_its_own_operators() {
    let mut cluster = Cluster::new(1);
    let now = cluster.now;
    cluster.endpoint(1).stop_server(now, "on purpose".into());
    let (connection, party) = (|number: u64| ConnectionId(2_000_001 + 2 * number), Party::Operator { server: None });
    let mut member = cluster.send_hello(1, connection(0), "test", party.clone(), Some(Subject::Server(ServerId(2))));
    assert_eq!(cluster.replies(&mut member), [None]);
    let mut foreign = cluster.send_hello(1, connection(1), "other", party, None);
    assert!(matches!(cluster.replies(&mut foreign)[..], [Some(Heard::Refused { .. }), None]));

    // Silent connections are limited in number and time out quickly.
    let mut silent: Vec<_> = (2..11).map(|number| cluster.accept(1, connection(number), None)).collect();
    assert_eq!((cluster.replies(&mut silent[0]), cluster.replies(&mut silent[1])), (vec![None], vec![]));
    cluster.advance(2_100);
    assert!(silent[1..].iter_mut().all(|operator| cluster.replies(operator) == [None]));
}

#[test]
fn a_peer_is_heard_only_while_it_sends() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    cluster.advance(2_000);
    let followers: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
    let ids: Vec<_> = followers.iter().copied().map(ServerId).collect();
    assert_eq!(cluster.endpoint(leader).health().heard_peers, ids);
    assert_eq!(cluster.endpoint(followers[0]).server_status().connected_peers.len(), 2);
    assert_eq!(cluster.endpoint(followers[0]).health().heard_peers, [ServerId(leader)]);
}

#[test]
fn a_leader_measures_the_round_trip_to_each_follower() {
    let mut cluster = Cluster::new(3);
    let (leader, far, near) = cluster.roles();
    cluster.held.insert((far, leader));
    while cluster.wire.is_empty() {
        cluster.advance(5);
    }
    cluster.now = cluster.now + Duration::from_millis(20);
    cluster.held.clear();
    cluster.settle();

    let mut round_trip = |from, to| {
        let links = cluster.endpoint(from).health().links;
        links.iter().find(|link| link.peer == ServerId(to)).unwrap().round_trip_us
    };
    assert_eq!(
        [round_trip(leader, far), round_trip(leader, near), round_trip(near, far)],
        [Some(20_000), Some(0), None]
    );
}
