//! Loopback tests for TLS, unknown peers and migration from plaintext.

use std::io::{Read, Write};

use raft_proto::types::{ServerId, Subject};

use super::super::super::tls::{Credentials, Loaded, Owner, Session, Sources};
use super::super::security::HANDSHAKES_PER_ITERATION;
use super::*;

/// Maximum number of unknown peers, as documented in docs/operating/security.md.
const MAX_UNKNOWN_PEERS: usize = 64;

pub(super) fn secret() -> String {
    crate::net::tls::generate_secret().unwrap()
}

fn credentials(secret: &str, id: u64) -> Arc<Credentials> {
    let mut sources = Sources::default();
    sources.set_secret(secret).unwrap();
    let owner = Owner { cluster: "shop".into(), subject: Subject::Server(ServerId(id)) };
    Loaded::new(&sources, &owner).unwrap().credentials()
}

pub(super) fn secure(secret: &str, id: u64) -> Side {
    Side::with(Security::new(Some(credentials(secret, id)), Plaintext::Loopback, id))
}

fn migrating(secret: &str, id: u64) -> Side {
    Side::with(Security::new(Some(credentials(secret, id)), Plaintext::Migrate, id))
}

/// Dials and waits until both sides report the connection. Returns the connection ID on the accepting side.
pub(super) fn connect(from: &mut Side, to: &mut Side) -> ConnectionId {
    from.dial(DIALED, to.address);
    wait_until(&mut [to, from], |ends| accepted(ends[0]).is_some() && dialed(ends[1]).is_some());
    accepted(to).unwrap().0
}

fn id_of(subject: Subject) -> u64 {
    match subject {
        Subject::Server(id) => id.0,
        other => panic!("{other} is not expected here"),
    }
}

fn accepted(side: &Side) -> Option<(ConnectionId, Option<u64>)> {
    side.events.iter().find_map(|event| match event {
        Event::Accepted { connection, authenticated } => Some((*connection, authenticated.map(id_of))),
        _ => None,
    })
}

fn dialed(side: &Side) -> Option<Option<u64>> {
    side.events.iter().find_map(|event| match event {
        Event::Dialed { authenticated, .. } => Some(authenticated.map(id_of)),
        _ => None,
    })
}

fn host_events(side: &mut Side) -> String {
    side.sockets.take_host_events().iter().map(|host_event| format!("{host_event:?}\n")).collect()
}

fn frame(length: usize) -> Frame {
    Frame { head: Bytes::from_static(b"head"), payloads: [Bytes::from(vec![7; length])].into() }
}

#[test]
fn members_are_known_by_id_and_frames_are_encrypted() {
    let secret = secret();
    let (mut one, mut two) = (secure(&secret, 1), secure(&secret, 2));
    let at = connect(&mut two, &mut one);
    assert_eq!((accepted(&one).unwrap().1, dialed(&two).unwrap()), (Some(2), Some(1)));

    let length = 5 << 20;
    two.sockets.send(DIALED, frame(length));
    one.sockets.send(at, frame(9));
    wait_until(&mut [&mut one, &mut two], |ends| {
        ends[0].received(at).len() == length + 4 && ends[1].received(DIALED).len() == 13
    });
    assert_eq!((two.sent(DIALED), one.sent(at)), (length + 4, 13), "frames are counted, not their encrypted form");

    two.sockets.close(DIALED);
    wait_until(&mut [&mut one, &mut two], |ends| ends[0].refused(at) == Some(false));
}

#[test]
fn a_close_sends_the_queued_frames_first_through_tls() {
    let secret = secret();
    let (mut one, mut two) = (secure(&secret, 1), secure(&secret, 2));
    let at = connect(&mut two, &mut one);
    one.sockets.send(at, frame(100));
    let length = 3 << 20;
    two.sockets.send(DIALED, frame(length));
    two.sockets.close(DIALED);
    wait_until(&mut [&mut one, &mut two], |ends| ends[0].refused(at).is_some());
    assert_eq!(one.received(at).len(), length + 4);
}

#[test]
fn close_notify_from_the_peer_closes_the_connection() {
    let secret = secret();
    let mut one = secure(&secret, 1);
    let mut stream = std::net::TcpStream::connect(one.address).unwrap();
    stream.set_nonblocking(true).unwrap();
    let config = credentials(&secret, 2).to_dial.clone();
    let mut peer = rustls::ClientConnection::new(config, "libraft".try_into().unwrap()).unwrap();
    wait_until(&mut [&mut one], |ends| {
        let _ = peer.complete_io(&mut stream); // Ignore `WouldBlock`.
        accepted(ends[0]).is_some()
    });

    let mut last = Vec::new();
    peer.send_close_notify();
    peer.write_tls(&mut last).unwrap();
    // More than rustls consumes in one read.
    last.extend([0; 10_000]);
    stream.write_all(&last).unwrap();

    let at = accepted(&one).unwrap().0;
    wait_until(&mut [&mut one], |ends| ends[0].refused(at).is_some());
    assert_eq!(one.refused(at), Some(false));
}

#[test]
fn a_different_secret_is_rejected_with_an_event_on_both_sides() {
    let (mut one, mut two) = (secure(&secret(), 1), secure(&secret(), 2));
    two.dial(DIALED, one.address);
    wait_until(&mut [&mut one, &mut two], |ends| ends[1].refused(DIALED).is_some());
    assert_eq!((accepted(&one), dialed(&two)), (None, None));
    let reason = host_events(&mut two);
    assert!(
        reason.contains("cannot establish a secure connection to 127.0.0.1") && reason.contains("different secret"),
        "{reason}"
    );

    let mut reason = String::new();
    while reason.is_empty() {
        one.iteration();
        reason = host_events(&mut one);
    }
    assert!(reason.contains("rejected a connection from 127.0.0.1: the peer does not trust"), "{reason}");
}

#[test]
fn unknown_peers_cannot_hide_a_member_with_a_different_secret() {
    let (mut one, mut two) = (secure(&secret(), 1), secure(&secret(), 2));
    for number in 0..1_000 {
        one.sockets.report_refusal(About::UnknownPeer, format!("unknown peer {number}"));
    }
    assert_eq!(one.sockets.take_host_events().len(), 1);
    one.dial(DIALED, two.address);
    wait_until(&mut [&mut one, &mut two], |ends| ends[0].refused(DIALED).is_some());
    assert!(host_events(&mut one).contains("different secret"));
}

#[test]
fn a_server_without_tls_learns_nothing() {
    let (mut one, mut plain) = (secure(&secret(), 1), Side::new());
    plain.dial(DIALED, one.address);
    wait_until(&mut [&mut one, &mut plain], |ends| dialed(ends[1]).is_some());
    plain.send(DIALED, "rft\x01 hello");
    wait_until(&mut [&mut one, &mut plain], |ends| ends[1].refused(DIALED).is_some());
    assert_eq!(accepted(&one), None);
    let answer = plain.received(DIALED);
    assert!(answer.len() == 7 && answer[0] == 21, "expected only an alert: {answer:?}");
    assert!(host_events(&mut one).contains("does not speak TLS"));

    // The plaintext server does not learn anything when it is dialed, either.
    let (mut one, mut plain) = (secure(&secret(), 1), Side::new());
    one.dial(DIALED, plain.address);
    wait_until(&mut [&mut one, &mut plain], |ends| !ends[1].received(ACCEPTED).is_empty());
    plain.sockets.close(ACCEPTED);
    wait_until(&mut [&mut one, &mut plain], |ends| ends[0].refused(DIALED).is_some());
    assert_eq!((dialed(&one), one.refused(DIALED)), (None, Some(false)));
    assert!(host_events(&mut one).contains("without responding to the TLS handshake"));
}

#[test]
fn a_migration_accepts_both_and_dials_tls_first() {
    let secret = secret();
    let (mut one, mut two, mut plain) = (migrating(&secret, 1), migrating(&secret, 2), Side::new());
    connect(&mut two, &mut one);
    assert_eq!((accepted(&one).unwrap().1, dialed(&two).unwrap()), (Some(2), Some(1)));
    assert_eq!((host_events(&mut one), host_events(&mut two)), (String::new(), String::new()));

    one.events.clear();
    plain.dial(DIALED, one.address);
    wait_until(&mut [&mut one, &mut plain], |ends| dialed(ends[1]).is_some());
    plain.send(DIALED, "rft hello");
    wait_until(&mut [&mut one, &mut plain], |ends| accepted(ends[0]).is_some());
    let (at, authenticated) = accepted(&one).unwrap();
    assert_eq!((authenticated, &one.received(at)[..]), (None, &b"rft hello"[..]));
    assert!(host_events(&mut one).contains("connected without encryption"));

    // The old server closes the connection when it sees TLS, so the next attempt uses plaintext.
    let mut plain = Side::new();
    one.dial(DIALED, plain.address);
    wait_until(&mut [&mut one, &mut plain], |ends| !ends[1].received(ACCEPTED).is_empty());
    plain.sockets.close(ACCEPTED);
    one.events.clear();
    wait_until(&mut [&mut one, &mut plain], |ends| dialed(ends[0]).is_some());
    assert_eq!((dialed(&one), one.refused(DIALED)), (Some(None), None));
    assert!(host_events(&mut one).contains("does not speak TLS"));
}

#[test]
fn a_migration_does_not_fall_back_on_a_secret_mismatch() {
    let (mut one, mut two) = (migrating(&secret(), 1), migrating(&secret(), 2));
    two.dial(DIALED, one.address);
    wait_until(&mut [&mut one, &mut two], |ends| ends[1].refused(DIALED).is_some());
    assert_eq!((accepted(&one), dialed(&two)), (None, None));
}

#[test]
fn new_credentials_close_connections_that_they_do_not_trust() {
    let (old, new) = (secret(), secret());
    let (mut one, mut two) = (secure(&old, 1), secure(&old, 2));
    let at = connect(&mut two, &mut one);
    one.sockets.use_credentials(credentials(&format!("{new},{old}"), 1), &mut one.events);
    assert_eq!(one.refused(at), None);
    one.sockets.use_credentials(credentials(&new, 1), &mut one.events);
    assert_eq!(one.refused(at), Some(false));
    assert!(host_events(&mut one).contains("no longer trusted"));
    wait_until(&mut [&mut one, &mut two], |ends| ends[1].refused(DIALED).is_some());
}

#[test]
fn a_flood_of_unknown_peers_does_not_keep_members_out() {
    let secret = secret();
    let (mut one, mut two) = (secure(&secret, 1), secure(&secret, 2));
    let mut unknown_peers: Vec<std::net::TcpStream> = Vec::new();
    for number in 0..3 * MAX_UNKNOWN_PEERS {
        let mut unknown_peer = std::net::TcpStream::connect(one.address).unwrap();
        // Half of the peers send nothing, and the others start a handshake.
        if number % 2 == 0 {
            unknown_peer.write_all(&[22, 3, 1, 0, 200, 1]).unwrap();
        }
        unknown_peers.push(unknown_peer);
        one.iteration();
    }

    let open = one.connections().filter(|connection| connection.is_unknown_peer()).count();
    assert_eq!(open, MAX_UNKNOWN_PEERS);
    assert_eq!(accepted(&one), None);
    connect(&mut two, &mut one);

    let deadline = one.sockets.deadline();
    assert!(deadline < Time::NEVER);
    one.sockets.tick(deadline, &mut one.events);
    assert!(one.connections().all(|connection| !connection.is_unknown_peer()));
    for unknown_peer in &mut unknown_peers {
        unknown_peer.set_read_timeout(Some(BOUND)).unwrap();
        let left = unknown_peer.read(&mut [0; 100]);
        assert!(matches!(left, Ok(0) | Err(_)), "an unknown peer must not get a response: {left:?}");
    }
}

#[test]
fn evicted_handshakes_leave_the_read_queue() {
    let mut one = secure(&secret(), 1);
    let mut peers = Vec::new();
    // Connections arrive faster than they are read.
    for _ in 0..3 * MAX_UNKNOWN_PEERS {
        peers.push(std::net::TcpStream::connect(one.address).unwrap());
        one.sockets.accept(Time(0), &mut one.events);
    }
    assert_eq!(one.sockets.to_read.len(), MAX_UNKNOWN_PEERS);
}

#[test]
fn a_handshake_is_not_evicted_during_its_grace_period() {
    let mut one = secure(&secret(), 1);
    let (slots, handshake_time) = (16, Duration::from_millis(250));
    one.sockets.set_limits(Limits { unknown_peers: slots, handshake_time, ..LIMITS });
    let mut peers = Vec::new();
    let mut arrive = |one: &mut Side, now: Time| {
        peers.push(std::net::TcpStream::connect(one.address).unwrap());
        wait_until(&mut [], |_| {
            one.sockets.accept(now, &mut one.events);
            one.sockets.next_accepted > 2 * peers.len() as u64
        });
    };
    let has_first = |one: &Side| one.connections().any(|connection| connection.id == ACCEPTED);

    arrive(&mut one, Time(0));
    for _ in 1..slots {
        arrive(&mut one, Time(1));
    }
    assert_eq!(one.sockets.handshake_slots_full_until(), Some(Time(0) + handshake_time));
    assert!(has_first(&one));

    // Only the first handshake's grace period has expired.
    arrive(&mut one, Time(0) + handshake_time);
    assert_eq!((one.connections().count(), has_first(&one)), (slots, false));
}

#[test]
fn an_open_connection_has_no_deadline() {
    let secret = secret();
    let (mut one, mut two) = (secure(&secret, 1), secure(&secret, 2));
    connect(&mut two, &mut one);
    for side in [one, two] {
        assert_eq!(side.sockets.deadlines.expired(Time::NEVER), [0; 0]);
    }
}

#[test]
fn an_iteration_reads_from_few_unknown_peers() {
    let mut one = secure(&secret(), 1);
    let mut unknown_peers = Vec::new();
    for _ in 0..3 * HANDSHAKES_PER_ITERATION {
        let mut unknown_peer = std::net::TcpStream::connect(one.address).unwrap();
        unknown_peer.write_all(b"no TLS").unwrap();
        unknown_peers.push(unknown_peer);
    }
    wait_until(&mut [&mut one], |ends| ends[0].connections().count() == 3 * HANDSHAKES_PER_ITERATION);

    let left = |side: &Side| side.connections().filter(|one| one.is_unknown_peer()).count();
    while left(&one) > 0 {
        let before = left(&one);
        one.iteration();
        assert!(before - left(&one) <= HANDSHAKES_PER_ITERATION);
    }
}

/// Connects `count` peers and accepts them at time `now`.
fn arrive(one: &mut Side, now: Time, count: u64) -> Vec<std::net::TcpStream> {
    let peers = (0..count).map(|_| std::net::TcpStream::connect(one.address).unwrap()).collect();
    let next = one.sockets.next_accepted + 2 * count;
    wait_until(&mut [], |_| {
        one.sockets.accept(now, &mut one.events);
        one.sockets.next_accepted == next
    });
    peers
}

#[test]
fn connections_in_one_batch_do_not_evict_each_other() {
    let mut one = secure(&secret(), 1);
    let _earlier = arrive(&mut one, Time(0), MAX_UNKNOWN_PEERS as u64);
    let first = one.sockets.next_accepted;
    let batch = arrive(&mut one, Time(1), 32);
    assert_eq!(one.connections().count(), MAX_UNKNOWN_PEERS);
    assert_eq!(one.connections().filter(|connection| connection.id.0 >= first).count(), batch.len());
}

/// Returns a server with 8 accepted connections, each of which has sent `bytes` that are still unread.
fn with_unread(bytes: &[u8]) -> (Side, Vec<std::net::TcpStream>) {
    let mut one = secure(&secret(), 1);
    let mut peers = arrive(&mut one, Time(0), 8);
    peers.iter_mut().for_each(|peer| peer.write_all(bytes).unwrap());
    wait_until(&mut [], |_| {
        one.connections().all(|connection| connection.stream.peek(&mut [0; 4096]).ok() == Some(bytes.len()))
    });
    (one, peers)
}

#[test]
fn incomplete_hellos_are_read_in_one_iteration() {
    let (mut one, _peers) = with_unread(&[22, 3, 1, 0, 200, 1]);
    one.iteration();
    assert!(one.connections().all(|connection| connection.speaks_tls));
    assert!(!one.sockets.is_busy());
    let mut polled = Events::with_capacity(64);
    one.poll.poll(&mut polled, Some(Duration::ZERO)).unwrap();
    assert!(polled.is_empty(), "{polled:?}");
}

#[test]
fn a_complete_or_large_hello_counts_toward_the_handshake_limit() {
    let mut finished = Vec::new();
    let mut session = Session::dial(&credentials(&secret(), 2)).unwrap();
    session.write(&mut Default::default(), &mut finished).1.unwrap();
    let long = [&[22, 3, 1, 16, 0, 1][..], &[0; 3_000]].concat();
    for hello in [finished, long] {
        let (mut one, _peers) = with_unread(&hello);
        one.iteration();
        assert_eq!(one.connections().filter(|connection| connection.speaks_tls).count(), HANDSHAKES_PER_ITERATION);
        assert!(
            one.connections().all(|connection| connection.speaks_tls != connection.awaits_hello()),
            "the next read must also count toward the limit"
        );
    }
}

#[test]
fn a_rejected_hello_counts_toward_the_handshake_limit() {
    let (mut one, _peers) = with_unread(&[22, 3, 1, 0, 4, 1, 0, 0, 0]);
    one.iteration();
    assert_eq!(one.connections().filter(|connection| connection.is_closed()).count(), HANDSHAKES_PER_ITERATION);
}

#[test]
fn accepted_connections_count_toward_flood_detection() {
    let mut one = secure(&secret(), 1);
    arrive(&mut one, Time(0), 60);
    arrive(&mut one, Time(0) + Duration::from_millis(100), 1);
    assert_eq!(one.sockets.accept_interval.get(), Duration::from_millis(20));
}

/// If any handshake could be evicted, only one in a million would survive these 1,000 connections.
#[test]
fn a_slow_handshake_outlasts_a_flood_from_another_address() {
    for are_scarce in [false, true] {
        let mut one = secure(&secret(), 1);
        let _member = arrive(&mut one, Time(0), 1);
        // Not every system has a second address on loopback.
        for connection in one.sockets.connections.iter_mut().flatten() {
            connection.address.set_ip([192, 0, 2, 1].into());
        }
        one.sockets.count_descriptors(Time(0), &mut one.events);
        one.sockets.descriptors.are_scarce = are_scarce;
        for batch in 1..=50 {
            drop(arrive(&mut one, Time(batch), 20));
        }
        assert_eq!(one.connections().count(), if are_scarce { SLOTS_WHILE_SCARCE } else { MAX_UNKNOWN_PEERS });
        assert!(one.connections().any(|connection| connection.id == ACCEPTED));
    }
}
