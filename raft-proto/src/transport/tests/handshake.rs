//! Tests for peer admission and for the detection of copied data directories.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::super::{Connection, FrameKind, RecoveredLineage, RefusedBy, forge_confirm};
use super::{
    CHALLENGE, ConnectionEvent, LINEAGE, NOW, Purpose, Refusal, RefusalKind, Side, TestRegistry, Violation, exchange,
    heartbeat, limits, pair,
};
use crate::types::{ClientName, ClusterId, GroupId, Identity, Incarnation, ServerId, Subject, Time};

fn run_handshake(from: TestRegistry, to: TestRegistry) -> (Side, Side) {
    let mut dialer = Side::dial(from, 1, Purpose::Messages, limits());
    let mut acceptor = Side::accept(to, limits());
    exchange(&mut dialer, &mut acceptor);
    (dialer, acceptor)
}

/// Records the Hello and Confirm messages that a dialer sends to `to`.
fn record(from: TestRegistry, to: &mut Side) -> (Bytes, Bytes) {
    let mut from = Side::dial(from, 1, Purpose::Messages, limits());
    let hello = from.take_bytes();
    to.receive(hello.clone());
    from.receive(to.take_bytes());
    (hello, from.take_bytes())
}

/// Returns the rejection that a side reported, if any.
fn refusal(side: &Side) -> Option<(RefusedBy, &Refusal)> {
    side.events.iter().find_map(|event| match event {
        ConnectionEvent::Refused { by, refusal, .. } => Some((*by, refusal)),
        _ => None,
    })
}

/// Asserts that both sides report the same rejection and are closed, and returns its text. `by_dialer` selects the
/// rejecting side.
fn both_report(dialer: &Side, acceptor: &Side, kind: RefusalKind, by_dialer: bool) -> String {
    let (dialer_by, acceptor_by) =
        if by_dialer { (RefusedBy::Us, RefusedBy::Peer) } else { (RefusedBy::Peer, RefusedBy::Us) };
    let (by, sent) = refusal(dialer).expect("the dialer reports a rejection");
    assert_eq!((by, sent.kind), (dialer_by, kind));
    let (by, received) = refusal(acceptor).expect("the acceptor reports a rejection");
    assert_eq!((by, received), (acceptor_by, sent));
    assert!(dialer.connection.is_closed() && acceptor.connection.is_closed());
    assert!(dialer.established().is_none() && acceptor.established().is_none());
    sent.text.clone()
}

fn copy_detected(side: &Side) -> Option<(ServerId, Incarnation)> {
    side.events.iter().find_map(|event| match event {
        ConnectionEvent::CopyDetected { reported_by, incarnation } => Some((*reported_by, *incarnation)),
        _ => None,
    })
}

fn identity(id: u64) -> Identity {
    TestRegistry::new(id, 1).local.identity
}

#[test]
fn two_servers_of_one_cluster_connect() {
    let (dialer, acceptor) = run_handshake(TestRegistry::new(2, 3), TestRegistry::new(1, 4));
    let peer = dialer.established().unwrap();
    assert_eq!((peer.id, peer.identity, peer.incarnation), (ServerId(1), identity(1), pair(1, 4)));
    assert_eq!((peer.format.0, peer.purpose, peer.may_remember), (3, Purpose::Messages, true));
    let peer = acceptor.established().unwrap();
    assert_eq!((peer.id, peer.identity, peer.incarnation), (ServerId(2), identity(2), pair(2, 3)));
    assert_eq!((peer.format.0, peer.purpose, peer.may_remember), (3, Purpose::Messages, true));
    assert_eq!(dialer.connection.deadline(), Time::NEVER);
}

#[test]
fn the_highest_common_version_is_chosen() {
    let ranged = |id, min, max| {
        let mut registry = TestRegistry::new(id, 1);
        (registry.local.oldest_format.0, registry.local.newest_format.0) = (min, max);
        registry
    };

    for ((min, max), (other_min, other_max), negotiated) in [
        ((1, 1), (1, 3), Some(1)),
        ((1, 3), (2, 5), Some(3)),
        ((4, 6), (2, 5), Some(5)),
        ((1, 2), (3, 4), None),
        ((3, 4), (1, 2), None),
    ] {
        let (dialer, acceptor) = run_handshake(ranged(2, min, max), ranged(1, other_min, other_max));
        match negotiated {
            Some(version) => {
                assert_eq!(dialer.established().unwrap().format.0, version);
                assert_eq!(acceptor.established().unwrap().format.0, version);
            }
            None => {
                let text = both_report(&dialer, &acceptor, RefusalKind::Version, false);
                assert!(text.contains(&format!("{min} to {max}")) && text.contains("upgrade"), "{text}");
            }
        }
    }
}

#[test]
fn a_server_of_rc_1_is_rejected_whichever_side_dials() {
    for old_side in 0..2 {
        let mut sides = [TestRegistry::new(2, 1), TestRegistry::new(1, 1)];
        let old = &mut sides[old_side].local;
        (old.oldest_format.0, old.newest_format.0) = (1, 1);

        let [dialer, acceptor] = sides;
        let (dialer, acceptor) = run_handshake(dialer, acceptor);
        assert!(both_report(&dialer, &acceptor, RefusalKind::Version, false).contains("upgrade the older server"));
    }
}

#[test]
fn rejection_does_not_reveal_cluster_id() {
    let mut other = TestRegistry::new(2, 1);
    other.local.cluster = ClusterId::new("other").unwrap();
    let (dialer, acceptor) = run_handshake(other, TestRegistry::new(1, 1));
    let text = both_report(&dialer, &acceptor, RefusalKind::Cluster, false);
    assert!(text.contains("\"other\"") && !text.contains("demo"), "{text}");
}

#[test]
fn address_with_newline_fails_the_handshake() {
    let mut other = TestRegistry::new(2, 1);
    other.local.address = "host:1\nall is well:1".into();
    let (_, acceptor) = run_handshake(other, TestRegistry::new(1, 1));
    let violation = Violation::Value { kind: FrameKind::Hello, field: "address" };
    assert_eq!(acceptor.events, [ConnectionEvent::Violation(violation)]);
}

#[test]
fn address_of_wrong_server_is_rejected() {
    let (dialer, acceptor) = run_handshake(TestRegistry::new(2, 1), TestRegistry::new(3, 1));
    let text = both_report(&dialer, &acceptor, RefusalKind::WrongServer, false);
    assert!(text.contains("this address is not server 1"), "{text}");
}

#[test]
fn servers_with_same_id_reject_each_other() {
    let mut other = TestRegistry::new(1, 1);
    other.local.identity = Identity([9; 16]);
    let (dialer, acceptor) = run_handshake(other, TestRegistry::new(1, 1));
    both_report(&dialer, &acceptor, RefusalKind::SameServer, false);
}

#[test]
fn server_detects_dialing_itself() {
    let (dialer, acceptor) = run_handshake(TestRegistry::new(1, 1), TestRegistry::new(1, 1));
    both_report(&dialer, &acceptor, RefusalKind::Itself, false);
}

#[test]
fn a_server_must_have_the_id_in_its_certificate() {
    // Server 2 dials server 1, and one side is presented with server 3's certificate.
    for is_at_dialer in [false, true] {
        let (dialer_sees, acceptor_sees) = if is_at_dialer { (3, 2) } else { (1, 3) };
        let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
        let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
        let local = dialer.registry.local.clone();
        let (to, seen) = (Some(ServerId(1)), Some(Subject::Server(ServerId(dialer_sees))));
        dialer.connection = Connection::dial(local, to, seen, Purpose::Messages, limits(), NOW);
        let local = acceptor.registry.local.clone();
        let seen = Some(Subject::Server(ServerId(acceptor_sees)));
        acceptor.connection = Connection::accept(local, seen, CHALLENGE, limits(), NOW);

        exchange(&mut dialer, &mut acceptor);
        let text = both_report(&dialer, &acceptor, RefusalKind::Certificate, is_at_dialer);
        assert!(text.contains("presented the certificate of server 3"), "{text}");
    }
}

#[test]
fn a_server_must_have_the_name_in_its_certificate() {
    let [own, other] = ["shop-2", "shop-3"].map(|name| crate::types::ServerName::new(name).unwrap());
    let cases = [
        (Some(own), Subject::Named(own), true),
        (Some(other), Subject::Named(own), false),
        (None, Subject::Named(own), false),
        (Some(own), Subject::Server(ServerId(2)), false),
    ];

    for (name, certificate, is_accepted) in cases {
        let mut registry = TestRegistry::new(2, 1);
        registry.local.name = name;
        let mut dialer = Side::dial(registry, 1, Purpose::Messages, limits());
        let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
        let local = acceptor.registry.local.clone();
        acceptor.connection = Connection::accept(local, Some(certificate), CHALLENGE, limits(), NOW);

        exchange(&mut dialer, &mut acceptor);
        assert_eq!(
            acceptor.connection.peer().map(|peer| peer.name),
            is_accepted.then_some(name),
            "{name:?} {certificate}"
        );
    }
}

#[test]
fn either_side_rejects_id_bound_to_another_identity() {
    // Server 2's directory was wiped, so server 1 has a different identity bound to its ID.
    let mut knows = TestRegistry::new(1, 1);
    knows.bound.insert(ServerId(2), Identity([0xee; 16]));
    let (dialer, acceptor) = run_handshake(TestRegistry::new(2, 1), knows);
    let text = both_report(&dialer, &acceptor, RefusalKind::IdentityBound, false);
    assert!(text.contains("new id"), "the message explains the fix: {text}");

    let mut knows = TestRegistry::new(2, 1);
    knows.bound.insert(ServerId(1), Identity([0xee; 16]));
    let (dialer, acceptor) = run_handshake(knows, TestRegistry::new(1, 1));
    both_report(&dialer, &acceptor, RefusalKind::IdentityBound, true);
}

#[test]
fn a_confirmed_incarnation_is_replaced_by_a_higher_one() {
    let from = TestRegistry::new(2, 5).remembering(identity(1), pair(1, 7));
    let to = TestRegistry::new(1, 7).remembering(identity(2), pair(2, 3));
    let (dialer, acceptor) = run_handshake(from, to);
    assert!(acceptor.established().unwrap().may_remember, "5 replaces 3, which server 2 confirmed");
    assert!(!dialer.established().unwrap().may_remember, "7 is already remembered");
}

#[test]
fn dialer_lacking_a_recorded_incarnation_is_a_copy() {
    // Server 2 connected as incarnation 6. A copy of its directory taken at incarnation 5 then starts a different
    // incarnation 6.
    let mut copy = TestRegistry::new(2, 6);
    copy.local.incarnation.nonce = 99;
    let to = TestRegistry::new(1, 1).remembering(identity(2), pair(2, 6));
    let (dialer, acceptor) = run_handshake(copy, to);
    assert_eq!(copy_detected(&dialer), Some((ServerId(1), pair(2, 6))));
    let (by, refusal) = refusal(&acceptor).unwrap();
    assert_eq!((by, refusal.kind), (RefusedBy::Us, RefusalKind::Copy));
    assert!(dialer.established().is_none() && acceptor.established().is_none());
    assert!(dialer.connection.is_closed() && acceptor.connection.is_closed());
}

#[test]
fn a_copy_with_more_incarnations_is_still_detected() {
    let mut copy = TestRegistry::new(2, 9);
    for pair in copy.history.iter_mut().filter(|pair| pair.number > 5) {
        pair.nonce += 500;
    }
    let to = TestRegistry::new(1, 1).remembering(identity(2), pair(2, 6));
    let (dialer, _) = run_handshake(copy, to);
    assert_eq!(copy_detected(&dialer), Some((ServerId(1), pair(2, 6))));
}

#[test]
fn an_acceptor_that_lacks_a_remembered_incarnation_is_a_copy() {
    let from = TestRegistry::new(2, 1).remembering(identity(1), pair(1, 8));
    let (dialer, acceptor) = run_handshake(from, TestRegistry::new(1, 4));
    assert_eq!(copy_detected(&acceptor), Some((ServerId(2), pair(1, 8))));
    let (by, refusal) = refusal(&dialer).unwrap();
    assert_eq!((by, refusal.kind), (RefusedBy::Us, RefusalKind::Copy));
    assert!(dialer.established().is_none() && acceptor.established().is_none());
}

#[test]
fn a_remembered_incarnation_that_is_void_is_replaced() {
    // An unknown peer tricked server 1 into recording an incarnation that server 2 never had.
    let forged = Incarnation { number: 900, nonce: 1, mac: [0; 16] };
    let to = TestRegistry::new(1, 1).remembering(identity(2), forged);
    let (dialer, acceptor) = run_handshake(TestRegistry::new(2, 6), to);
    assert_eq!(copy_detected(&dialer), None);
    assert!(acceptor.established().unwrap().may_remember);
}

#[test]
fn an_incarnation_older_than_the_history_proves_nothing() {
    let mut from = TestRegistry::new(2, 2000);
    from.history.drain(..900);
    let to = TestRegistry::new(1, 1).remembering(identity(2), pair(2, 3));
    let (dialer, acceptor) = run_handshake(from, to);
    assert!(dialer.established().is_some());
    assert!(!acceptor.established().unwrap().may_remember);
}

#[test]
fn replay_of_older_incarnation_is_rejected() {
    // Record the handshake of server 2's incarnation 3, at a time when server 1 has recorded incarnation 2.
    let mut to = Side::accept(TestRegistry::new(1, 1).remembering(identity(2), pair(2, 2)), limits());
    let (hello, confirm) = record(TestRegistry::new(2, 3), &mut to);

    // Replay it after server 1 has seen incarnation 4.
    let mut to = Side::accept(TestRegistry::new(1, 1).remembering(identity(2), pair(2, 4)), limits());
    to.receive(hello);
    to.receive(confirm);
    let (by, refusal) = refusal(&to).unwrap();
    assert_eq!((by, refusal.kind), (RefusedBy::Us, RefusalKind::StaleIncarnation));
    assert!(to.established().is_none());
}

#[test]
fn replay_of_another_connection_is_rejected() {
    let mut to = Side::accept(TestRegistry::new(1, 1), limits());
    let (hello, confirm) = record(TestRegistry::new(2, 1), &mut to);
    to.receive(confirm.clone());
    assert!(to.established().is_some());

    // An attacker sends the recorded Hello and Confirm on a new connection.
    let replay = |confirm| {
        let mut to = Side::accept(TestRegistry::new(1, 1), limits());
        to.connection = Connection::accept(to.registry.local.clone(), None, CHALLENGE + 2, limits(), NOW);
        to.receive(hello.clone());
        to.receive(confirm);
        to
    };
    let to = replay(confirm.clone());
    assert_eq!((to.violation(), to.established()), (Some(&Violation::Replayed), None));

    // An attacker who can read the server's response can answer the challenge. Only encryption prevents that.
    assert!(replay(forge_confirm(confirm, CHALLENGE + 2)).established().is_some());
}

#[test]
fn a_named_server_rejects_a_connection_that_was_meant_for_another() {
    let (hello, confirm) = record(TestRegistry::new(2, 1), &mut Side::accept(TestRegistry::new(1, 1), limits()));
    let mut named = TestRegistry::new(3, 1);
    named.local.name = crate::types::ServerName::new("shop-3");

    let mut to = Side::accept(named, limits());
    to.receive(hello);
    to.receive(confirm);
    assert!(to.established().is_none());
}

#[test]
fn unsolicited_history_denial_is_a_violation() {
    let mut to = Side::accept(TestRegistry::new(1, 1).remembering(identity(2), pair(2, 9)), limits());
    let (hello, confirm_of_a_copy) = record(TestRegistry::new(2, 1), &mut to);

    let mut to = Side::accept(TestRegistry::new(1, 1), limits());
    to.receive(hello);
    to.receive(confirm_of_a_copy);
    assert!(matches!(to.violation(), Some(Violation::Value { field: "holds", .. })));
}

#[test]
fn unexpected_messages_end_a_handshake() {
    let dial = || Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
    let accept = || Side::accept(TestRegistry::new(1, 1), limits());

    // A Hello sent to a dialer.
    let (mut left, mut right) = (dial(), dial());
    left.receive(right.take_bytes());
    assert!(matches!(left.violation(), Some(Violation::NotAllowed { .. })));

    // Two Hellos.
    let (mut left, mut right) = (dial(), accept());
    let hello = left.take_bytes();
    right.receive(hello.clone());
    right.receive(hello);
    assert!(matches!(right.violation(), Some(Violation::NotAllowed { .. })));

    // A message before the handshake is done.
    let (mut left, _) = super::open(Purpose::Messages, limits());
    left.send(&heartbeat(1));
    let mut right = accept();
    right.receive(left.take_bytes());
    assert!(matches!(right.violation(), Some(Violation::NotAllowed { .. })));
    assert!(right.messages().is_empty());
}

#[test]
fn slow_handshake_times_out() {
    let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
    assert_eq!(acceptor.connection.deadline(), NOW + limits().handshake_timeout);
    let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
    let hello = dialer.take_bytes();
    acceptor.receive(hello.slice(..hello.len() - 1));
    let deadline = NOW + limits().handshake_timeout;
    assert_eq!(acceptor.connection.deadline(), deadline, "slow bytes do not extend the deadline");

    acceptor.connection.expire(Time(deadline.0 - 1), &mut acceptor.events);
    assert!(acceptor.events.is_empty());
    acceptor.connection.expire(deadline, &mut acceptor.events);
    assert_eq!(acceptor.violation(), Some(&Violation::HandshakeTooSlow));
    assert_eq!(acceptor.connection.deadline(), Time::NEVER);
}

#[test]
fn an_acceptor_reports_why_it_ends_a_connection() {
    let (mut dialer, mut acceptor) = super::open(Purpose::Messages, limits());
    acceptor.connection.refuse(&Refusal::new(RefusalKind::Stopped, "the log failed"));
    exchange(&mut dialer, &mut acceptor);
    let (by, refusal) = refusal(&dialer).unwrap();
    assert_eq!((by, refusal.kind, refusal.text.as_str()), (RefusedBy::Peer, RefusalKind::Stopped, "the log failed"));
    assert!(dialer.connection.is_closed() && acceptor.connection.is_closed());
}

#[test]
fn unknown_rejection_kind_is_still_reported() {
    let unknown = RefusalKind::from_number(4711);
    assert_eq!((unknown, unknown.number()), (RefusalKind::Other(4711), 4711));
    let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
    let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
    acceptor.connection.refuse(&Refusal::new(unknown, "new words"));
    exchange(&mut dialer, &mut acceptor);
    assert_eq!(refusal(&dialer).unwrap().1, &Refusal::new(unknown, "new words"));
}

#[test]
fn only_server_certificates_authenticate_peers() {
    for subject in [Subject::Operator, Subject::Client(ClientName::anonymous()), Subject::Server(ServerId(2))] {
        let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
        let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
        acceptor.connection =
            Connection::accept(acceptor.registry.local.clone(), Some(subject), CHALLENGE, limits(), NOW);
        acceptor.receive(dialer.take_bytes());
        let is_refused = matches!(acceptor.events[..], [ConnectionEvent::Refused { .. }]);
        assert_eq!(is_refused, subject != Subject::Server(ServerId(2)), "{subject}");
    }
}

/// Returns server 1 with this many recovered groups.
fn with_recoveries(groups: u64) -> TestRegistry {
    let recovered = |group| RecoveredLineage { group: GroupId(group), lineage: LINEAGE, term: 4, revision: 5 };
    TestRegistry { recovered: (1..=groups).map(recovered).collect(), ..TestRegistry::new(1, 1) }
}

fn listed_groups(dialer: &Side) -> Vec<GroupId> {
    let Some(ConnectionEvent::Recoveries { lineages, .. }) = dialer.events.first() else { return Vec::new() };
    lineages.iter().map(|recovered| recovered.group).collect()
}

#[test]
fn recoveries_are_listed_to_a_rejected_server_but_not_to_another_cluster() {
    let mut acceptor = with_recoveries(1);
    acceptor.bound.insert(ServerId(2), Identity([9; 16]));
    let (dialer, acceptor) = run_handshake(TestRegistry::new(2, 1), acceptor);
    both_report(&dialer, &acceptor, RefusalKind::IdentityBound, false);
    assert_eq!(listed_groups(&dialer), [GroupId(1)]);

    let mut stranger = TestRegistry::new(2, 1);
    stranger.local.cluster = ClusterId::new("other").unwrap();
    assert_eq!(listed_groups(&run_handshake(stranger, with_recoveries(1)).0), []);
}

#[test]
fn repeated_handshakes_list_more_recoveries_than_fit_in_one() {
    let mut listed = BTreeSet::new();
    for challenge in 0..50 {
        let registry = with_recoveries(4_096);
        let connection = Connection::accept(registry.local.clone(), None, challenge, limits(), NOW);
        let mut acceptor = Side { registry, connection, events: Vec::new() };
        let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
        exchange(&mut dialer, &mut acceptor);

        assert!(acceptor.established().is_some());
        listed.extend(listed_groups(&dialer));
    }
    assert_eq!(listed.len(), 4_096);
}

#[test]
fn recoveries_are_listed_only_once() {
    let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
    let mut acceptor = Side::accept(with_recoveries(1), limits());
    acceptor.receive(dialer.take_bytes());
    let recoveries = acceptor.take_frames()[0].to_bytes();

    dialer.receive(recoveries.clone());
    dialer.receive(recoveries);
    assert_eq!(dialer.events[1..], [ConnectionEvent::Violation(Violation::NotAllowed { kind: FrameKind::Recoveries })]);
}

#[test]
fn recoveries_are_not_accepted_with_the_certificate_of_another_server() {
    let (registry, certificate) = (TestRegistry::new(2, 1), Some(Subject::Server(ServerId(3))));
    let connection =
        Connection::dial(registry.local.clone(), Some(ServerId(1)), certificate, Purpose::Messages, limits(), NOW);
    let mut dialer = Side { registry, connection, events: Vec::new() };
    let mut acceptor = Side::accept(with_recoveries(1), limits());
    exchange(&mut dialer, &mut acceptor);

    both_report(&dialer, &acceptor, RefusalKind::Certificate, true);
    assert_eq!(listed_groups(&dialer), []);
}
