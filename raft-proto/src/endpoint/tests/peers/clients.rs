//! Tests for client permissions, and for isolating clients from each other and from operators.

use std::time::Duration;

use bytes::Bytes;

use crate::client::wire::{
    Call, End, Hello, MAX_CALLS, MAX_WAITS, PREFACE, Party, Reply, Request, Urgency, VERSION, write_frame,
};
use crate::client::{Heard, Link, OperatorAnswer, OperatorRequest};
use crate::endpoint::tests::{Cluster, ConnectionId, Event, GROUP, cluster_id, transfer_to};
use crate::types::{ClientName, Consistency, NotApplied, ServerId, SessionId, Subject};

/// A client's or operator's connection to a server.
pub(super) struct Dialer {
    server: u64,
    pub(super) connection: ConnectionId,
    link: Link,
}

pub(super) fn frames(calls: impl IntoIterator<Item = (u64, Request)>) -> Bytes {
    let mut bytes = Vec::new();
    for (id, request) in calls {
        write_frame(&Call { id, request }, &mut bytes);
    }
    bytes.into()
}

pub(super) fn name(text: &str) -> ClientName {
    ClientName::new(text).unwrap()
}

pub(super) fn at_client_port(number: u64) -> ConnectionId {
    ConnectionId(ConnectionId::FIRST_CLIENT.0 + 2 * number)
}

pub(super) fn propose(sequence: u64, command: impl Into<Bytes>) -> (u64, Request) {
    (
        sequence,
        Request::Propose { sequence, lowest_outstanding: 1, min_version: 0, timeout_ms: 0, command: command.into() },
    )
}

pub(super) fn query(id: u64, wait_ms: u64, request: impl Into<Bytes>) -> (u64, Request) {
    (
        id,
        Request::Query {
            consistency: Consistency::Linearizable,
            wait_ms,
            timeout_ms: 0,
            request: Some(request.into()),
        },
    )
}

impl Cluster {
    pub(super) fn accept(&mut self, server: u64, connection: ConnectionId, authenticated: Option<Subject>) -> Dialer {
        self.handle(server, Event::Accepted { connection, authenticated });
        self.settle();
        Dialer { server, connection, link: Link::new(&cluster_id(), Party::Operator { server: None }, None) }
    }

    pub(super) fn send_hello(
        &mut self,
        server: u64,
        connection: ConnectionId,
        cluster: &str,
        party: Party,
        authenticated: Option<Subject>,
    ) -> Dialer {
        let (dialer, mut bytes) = (self.accept(server, connection, authenticated), PREFACE.to_vec());
        write_frame(&Hello { versions: (VERSION, VERSION), cluster: cluster.into(), party }, &mut bytes);
        self.send_bytes(&dialer, bytes.into());
        dialer
    }

    pub(super) fn send_bytes(&mut self, dialer: &Dialer, bytes: Bytes) {
        self.handle(dialer.server, Event::Received { connection: dialer.connection, bytes });
        self.settle();
    }

    pub(super) fn call(&mut self, dialer: &Dialer, calls: impl IntoIterator<Item = (u64, Request)>) {
        self.send_bytes(dialer, frames(calls));
    }

    /// Returns the server's replies since the last call. `None` means that the server closed the connection.
    pub(super) fn replies(&mut self, dialer: &mut Dialer) -> Vec<Option<Heard>> {
        let mut replies = Vec::new();
        for (.., bytes) in self.to_tests.extract_if(.., |sent| (sent.0, sent.1) == (dialer.server, dialer.connection)) {
            match bytes {
                Some(mut data) => {
                    replies.extend(std::iter::from_fn(|| dialer.link.receive(&mut data).unwrap()).map(Some))
                }
                None => replies.push(None),
            }
        }
        replies
    }

    /// Like [`Cluster::replies`], but returns only the results of calls. Panics if the connection was closed.
    pub(super) fn ends(&mut self, dialer: &mut Dialer) -> Vec<(u64, End)> {
        let end = |heard: Option<Heard>| match heard.expect("the connection is open") {
            Heard::Reply(Reply::Answer { id, end }) => Some((id, end)),
            _ => None,
        };
        self.replies(dialer).into_iter().filter_map(end).collect()
    }

    /// Connects a client whose certificate has this subject. `number` distinguishes the connections within a test.
    pub(super) fn client(&mut self, server: u64, number: u64, subject: Subject, writes: bool) -> Dialer {
        let urgency = if writes { Urgency::Command } else { Urgency::CanWait };
        let party = Party::Client { group: GROUP, name: None, writes, urgency };
        self.send_hello(server, at_client_port(number), "test", party, Some(subject))
    }

    /// Connects a client and opens a session.
    pub(super) fn writer(&mut self, server: u64, number: u64, own: &str) -> (Dialer, SessionId) {
        let mut client = self.client(server, number, Subject::Client(name(own)), true);
        self.call(&client, [(0, Request::Session(None))]);
        self.advance(200);
        let [(0, End::Session { session, .. })] = self.ends(&mut client)[..] else { panic!("no session") };
        (client, session)
    }

    pub(super) fn held_bytes(&mut self, server: u64) -> u64 {
        self.endpoint(server).server_status().clients.held_bytes
    }
}

#[test]
fn clients_are_sent_away_from_a_slow_member_and_rejected_by_a_stalled_one() {
    let mut cluster = Cluster::new(3);
    let (_, slow, _) = cluster.roles();
    let mut client = cluster.client(slow, 0, Subject::Client(name("a")), false);
    assert!(
        matches!(&cluster.replies(&mut client)[..], [Some(Heard::Welcome { view: Some(view), .. })] if !view.is_slow)
    );

    cluster.slow_down(slow, |delays| delays.write_ms = 300);
    cluster.load(4_000);
    assert!(matches!(&cluster.replies(&mut client)[..], [Some(Heard::Reply(Reply::View(view)))] if view.is_slow));

    cluster.stalled_machine = Some((slow, Vec::new()));
    cluster.load(4_000);
    assert_eq!(cluster.replies(&mut client).last(), Some(&None));
    let mut late = cluster.client(slow, 1, Subject::Client(name("b")), false);
    assert!(matches!(&cluster.replies(&mut late)[0], Some(Heard::Refused { is_final: false, .. })));
}

/// The client decides from its view whether to retry the command at the leader.
#[test]
fn a_slow_member_sends_its_current_view_before_it_rejects_a_command() {
    let mut cluster = Cluster::new(3);
    let (leader, slow, fast) = cluster.roles();
    let (mut client, _) = cluster.writer(slow, 0, "a");
    let mut view_at_rejection = |cluster: &mut Cluster, sequence: u64| {
        let (lowest_outstanding, command) = (sequence, Bytes::new());
        let hasty = Request::Propose { sequence, lowest_outstanding, min_version: 0, timeout_ms: 1, command };
        cluster.call(&client, [(sequence, hasty)]);

        let mut replies = cluster.replies(&mut client).into_iter().flatten().rev();
        let end = End::Failed(NotApplied::Overloaded);
        assert!(replies.any(|heard| heard == Heard::Reply(Reply::Answer { id: sequence, end: end.clone() })));
        replies.find_map(|heard| match heard {
            Heard::Reply(Reply::View(view)) => Some((view.is_slow, view.leader)),
            _ => None,
        })
    };

    cluster.slow_down(slow, |delays| delays.apply_ms = 300);
    let is_outpaced =
        |cluster: &mut Cluster| cluster.endpoint(slow).groups.get(GROUP).unwrap().group.health.is_outpaced();
    let deadline = cluster.now + Duration::from_secs(10);
    while !is_outpaced(&mut cluster) && cluster.now < deadline {
        cluster.load(20);
    }
    assert_eq!(view_at_rejection(&mut cluster, 1), Some((true, Some(ServerId(leader)))));

    cluster.submit(leader, transfer_to(fast));
    cluster.load(2_000);
    assert_eq!(view_at_rejection(&mut cluster, 2), Some((true, Some(ServerId(fast)))));
}

#[test]
fn a_certificate_is_valid_for_one_role_and_one_port() {
    let (mut cluster, shop) = (Cluster::new(1), name("shop"));
    let (operator, client) = (
        Party::Operator { server: None },
        Party::Client { group: GROUP, name: Some(shop), writes: true, urgency: Urgency::Command },
    );
    let subjects =
        [Subject::Operator, Subject::Client(shop), Subject::Client(name("other")), Subject::Server(ServerId(2))];

    let mut admitted = Vec::new();
    for (number, subject) in (0..).zip(subjects) {
        for (number, party) in (2 * number..).zip([&operator, &client]) {
            for connection in [ConnectionId(2_000_001 + 2 * number), at_client_port(number)] {
                let mut dialer = cluster.send_hello(1, connection, "test", party.clone(), Some(subject));
                // The response may come from the peer handshake, which uses a different frame format.
                let is_closed = cluster.to_tests.contains(&(1, connection, None));
                if !is_closed && matches!(cluster.replies(&mut dialer)[..], [Some(Heard::Welcome { .. })]) {
                    admitted.push((subject, party, connection.is_from_client()));
                }
            }
        }
    }

    assert_eq!(admitted, [(Subject::Operator, &operator, false), (Subject::Client(shop), &client, true)]);
}

#[test]
fn a_hello_for_another_cluster_server_or_version_is_rejected() {
    let mut cluster = Cluster::new(1);
    let client = Party::Client { group: GROUP, name: None, writes: true, urgency: Urgency::Command };
    let foreign = cluster.send_hello(1, at_client_port(0), "other", client, None);
    let lost =
        cluster.send_hello(1, ConnectionId(2_000_001), "test", Party::Operator { server: Some(ServerId(2)) }, None);
    let newer = cluster.accept(1, at_client_port(1), None);
    cluster.send_bytes(&newer, Bytes::from_static(b"RAFT\x05\0\0\0\x08\0\x09\0?"));
    let from_rc_1 = cluster.accept(1, at_client_port(2), None);
    cluster.send_bytes(&from_rc_1, Bytes::from_static(b"RAFT\x05\0\0\0\x01\0\x01\0?"));

    let expected =
        [(foreign, "another cluster"), (lost, "is not server 2"), (newer, "upgrade"), (from_rc_1, "upgrade")];
    for (mut dialer, word) in expected {
        let replies = cluster.replies(&mut dialer);
        assert!(matches!(&replies[..], [Some(Heard::Refused { is_final: true, text }), None] if text.contains(word)));
    }
}

#[test]
fn a_newer_client_or_operator_negotiates_the_current_version() {
    let mut cluster = Cluster::new(1);
    let client = Party::Client { group: GROUP, name: None, writes: false, urgency: Urgency::CanWait };
    for (connection, party) in
        [(at_client_port(0), client), (ConnectionId(2_000_001), Party::Operator { server: None })]
    {
        let (mut dialer, mut bytes) = (cluster.accept(1, connection, None), PREFACE.to_vec());
        write_frame(&Hello { versions: (1, 9), cluster: "test".into(), party }, &mut bytes);
        cluster.send_bytes(&dialer, bytes.into());
        // The link rejects a welcome for a version that it does not support.
        assert!(matches!(cluster.replies(&mut dialer)[..], [Some(Heard::Welcome { .. })]));
    }
}

#[test]
fn only_an_operator_that_offers_version_3_gets_additions() {
    let mut cluster = Cluster::new(1);
    for (highest, expected) in [(2, None), (3, Some(false))] {
        let connection = ConnectionId(2_000_001 + 2 * u64::from(highest));
        let (mut dialer, mut bytes) = (cluster.accept(1, connection, None), PREFACE.to_vec());
        let party = Party::Operator { server: None };
        write_frame(&Hello { versions: (2, highest), cluster: "test".into(), party }, &mut bytes);
        cluster.send_bytes(&dialer, bytes.into());
        cluster.call(&dialer, [(1, Request::Operate { group: GROUP, request: OperatorRequest::GroupStatus })]);

        let reply = cluster.replies(&mut dialer).pop().flatten();
        let Some(Heard::Reply(Reply::Answer { end: End::Operated(answer), .. })) = reply else { panic!("{reply:?}") };
        let OperatorAnswer::GroupStatus(status) = *answer else { panic!("{answer:?}") };
        assert_eq!(status.may_have_old_holders, expected);
    }
}

#[test]
fn a_client_cannot_send_operator_requests() {
    let mut cluster = Cluster::new(1);
    let (mut client, _) = cluster.writer(1, 0, "shop");
    cluster.call(&client, [(1, Request::Operate { group: GROUP, request: OperatorRequest::Settings })]);
    assert_eq!(cluster.replies(&mut client), [None]);
}

#[test]
fn a_session_belongs_to_one_name() {
    let mut cluster = Cluster::new(1);
    let (_, session) = cluster.writer(1, 0, "shop");
    let subjects = [Subject::Client(name("other")), Subject::Reader(name("shop")), Subject::Client(name("shop"))];

    for (number, subject) in (1..).zip(subjects) {
        let mut client = cluster.client(1, number, subject, true);
        cluster.call(&client, [(0, Request::Session(Some(session)))]);
        cluster.call(&client, [propose(1, subject.to_string())]);
        match &cluster.ends(&mut client)[..] {
            [(_, End::SessionEnded), (_, End::Failed(_))] => assert_eq!(number, 1),
            [(_, End::Failed(NotApplied::Denied(_))), (_, End::Failed(NotApplied::Denied(_)))] => assert_eq!(number, 2),
            [(_, End::Session { .. }), (_, End::Done { .. })] => assert_eq!(number, 3),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(cluster.applied(1).len(), 1);
}

#[test]
fn a_session_can_be_closed_through_any_member_but_only_by_its_owner() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let (mut owner, session) = cluster.writer(leader, 0, "shop");

    for (number, closer) in [(1, "other"), (2, "shop")] {
        let client = cluster.client(follower, number, Subject::Client(name(closer)), true);
        cluster.call(&client, [(0, Request::Session(Some(session))), (1, Request::CloseSession(session))]);
        cluster.advance(200);

        cluster.call(&owner, [propose(number, "x")]);
        cluster.advance(200);
        match &cluster.ends(&mut owner)[..] {
            [(_, End::Done { .. })] => assert_eq!(closer, "other"),
            [(_, End::SessionEnded)] => assert_eq!(closer, "shop"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_follower_validates_commands_before_forwarding() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let (mut client, _) = cluster.writer(follower, 0, "shop");

    cluster.call(&client, [propose(1, "good")]);
    cluster.advance(200);
    cluster.call(&client, [propose(2, "bad"), propose(3, "behind")]);

    let ends = cluster.ends(&mut client);
    assert!(
        matches!(
            ends[..],
            [(1, End::Done { .. }), (2, End::Rejected { revision: 0, code: 7, .. }), (3, End::Retry(_))]
        ),
        "{ends:?}"
    );
    assert_eq!(cluster.applied(leader), [b"good"]);
}

#[test]
fn waiting_queries_leave_room_for_a_small_command() {
    let mut cluster = Cluster::with_settings(1, |_, settings| settings.max_client_bytes = 64 << 10);
    let mut clients: Vec<_> = (0..8).map(|number| cluster.writer(1, number, "shop").0).collect();

    for client in &mut clients {
        cluster.call(client, (10..).take(MAX_WAITS).map(|id| query(id, 60_000, "wait")));
        let refused = cluster.ends(client);
        assert!(refused.len() > 2_000 && refused.iter().all(|(_, end)| *end == End::Retry(NotApplied::Overloaded)));
    }
    assert!(cluster.held_bytes(1) > 64 << 10);

    for client in &mut clients {
        cluster.call(client, [propose(1, "renew")]);
        assert!(matches!(cluster.ends(client)[..], [(1, End::Done { .. })]));
        cluster.handle(1, Event::Closed { connection: client.connection, refused: false });
    }
    cluster.settle();
    assert_eq!(cluster.held_bytes(1), 0);
}

#[test]
fn a_waiting_query_can_time_out_or_be_canceled() {
    let mut cluster = Cluster::new(1);
    let mut client = cluster.client(1, 0, Subject::Reader(name("shop")), false);
    cluster.call(&client, [query(1, 100, "wait"), query(2, 100, "wait"), query(3, 100, "now")]);
    cluster.call(&client, [(2, Request::Cancel)]);
    assert!(matches!(cluster.ends(&mut client)[..], [(3, End::Done { .. }), (2, End::Failed(NotApplied::Cancelled))]));
    cluster.advance(110);
    assert!(matches!(cluster.ends(&mut client)[..], [(1, End::Failed(NotApplied::Aborted(_)))]));
    assert_eq!(cluster.held_bytes(1), 0);
}

#[test]
fn an_oversized_call_is_rejected_before_it_fully_arrives() {
    let mut cluster = Cluster::with_settings(1, |_, settings| settings.max_client_bytes = 64 << 10);
    let (mut client, _) = cluster.writer(1, 0, "shop");
    let mut bytes = frames([propose(1, vec![0; 100_000]), query(2, 0, "x")]);
    cluster.send_bytes(&client, bytes.split_to(12));
    assert_eq!((cluster.ends(&mut client), cluster.held_bytes(1)), (vec![(1, End::Failed(NotApplied::TooLarge))], 0));
    cluster.send_bytes(&client, bytes);
    assert!(matches!(cluster.ends(&mut client)[..], [(2, End::Done { .. })]));
}

#[test]
fn a_client_that_does_not_read_responses_is_disconnected() {
    let mut cluster = Cluster::new(1);
    let [slow, greedy] = [0, 1].map(|number| cluster.writer(1, number, "shop").0);
    cluster.link_bytes = Some(0);
    cluster.call(&slow, [query(1, 0, "x")]);
    cluster.call(&greedy, (0..=MAX_CALLS as u64).map(|id| query(id, 0, "x")));
    let is_closed =
        |cluster: &Cluster| [&slow, &greedy].map(|client| cluster.to_tests.contains(&(1, client.connection, None)));
    assert_eq!(is_closed(&cluster), [false, true]);
    cluster.advance(11_000);
    assert_eq!((is_closed(&cluster), cluster.held_bytes(1)), ([true, true], 0));
}

#[test]
fn a_writing_client_evicts_a_waiting_one() {
    let mut cluster = Cluster::with_settings(1, |_, settings| settings.max_client_connections = 1);
    let subject = Subject::Client(name("shop"));
    let mut watcher = cluster.client(1, 0, subject, false);
    cluster.call(&watcher, [query(1, 60_000, "wait")]);
    let mut late = cluster.client(1, 1, subject, false);
    assert!(matches!(cluster.replies(&mut late)[..], [Some(Heard::Refused { is_final: false, .. }), None]));
    cluster.writer(1, 2, "shop");
    assert_eq!(cluster.replies(&mut watcher).last(), Some(&None));
}

#[test]
fn the_client_count_does_not_grow_while_descriptors_are_scarce() {
    let mut cluster = Cluster::with_settings(1, |_, _| ());
    let subject = Subject::Client(name("shop"));
    cluster.handle(1, Event::Descriptors { are_scarce: true });
    let mut watchers = Vec::new();
    for number in 0..8 {
        watchers.push(cluster.client(1, number, subject, false));
        cluster.call(&watchers[number as usize], [query(1, 60_000, "wait")]);
    }

    let mut late = cluster.client(1, 8, subject, false);
    let replies = cluster.replies(&mut late);
    assert!(matches!(&replies[..], [Some(Heard::Refused { is_final: false, text }), None] if text.contains("NOFILE")));

    cluster.writer(1, 9, "shop");
    cluster.handle(1, Event::Descriptors { are_scarce: false });
    cluster.writer(1, 10, "shop");
    let ends = watchers.iter_mut().map(|watcher| cluster.replies(watcher).pop());
    assert_eq!(ends.filter(|last| *last == Some(None)).count(), 1);
}
