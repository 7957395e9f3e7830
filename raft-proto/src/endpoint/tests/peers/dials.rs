//! Tests for reconnecting to a peer and recovering from the lost messages.

use crate::endpoint::tests::*;
use crate::transport::Backoff;

fn is_connected(cluster: &mut Cluster, from: u64, to: u64) -> bool {
    cluster.settle();
    cluster.endpoint(from).shared.peers.peer(ServerId(to)).is_some()
}

#[test]
fn a_broken_connection_is_replaced_immediately() {
    let mut cluster = Cluster::new(3);
    let (_, from, to) = cluster.roles();
    cluster.advance(100);
    cluster.break_dialed(from, to);
    assert!(is_connected(&mut cluster, from, to));
}

/// Without this backoff, a peer that closes every connection right after the handshake would keep the server busy.
#[test]
fn a_connection_that_breaks_early_is_replaced_later() {
    let mut cluster = Cluster::new(3);
    let (_, from, to) = cluster.roles();
    cluster.advance(100);
    cluster.break_dialed(from, to);
    assert!(is_connected(&mut cluster, from, to));
    cluster.break_dialed(from, to);
    cluster.advance(5);
    assert!(!is_connected(&mut cluster, from, to));
    cluster.advance(Backoff::MIN_DELAY.as_millis() as u64);
    assert!(is_connected(&mut cluster, from, to));
}

#[test]
fn a_lost_acknowledgment_does_not_cause_a_timeout() {
    // The lost acknowledgment is for either an ordinary request or a probe.
    for is_probed in [false, true] {
        let mut cluster = Cluster::new(3);
        let (leader, follower, other) = cluster.roles();
        cluster.kill(other);
        cluster.advance(100);

        cluster.held.insert((follower, leader));
        if is_probed {
            cluster.break_dialed(leader, follower);
            // Deliver the follower's side of the handshake, but not its response to the probe.
            while !is_connected(&mut cluster, leader, follower) {
                assert!(cluster.deliver(follower, leader));
            }
        }

        let tag = cluster.propose_one(leader, b"a");
        cluster.advance(25);
        assert_eq!(cluster.result_of(leader, tag), None);

        cluster.break_dialed(follower, leader);
        cluster.held.clear();
        cluster.advance(25);
        assert!(matches!(cluster.result_of(leader, tag), Some(End::Applied(..))), "probed: {is_probed}");
    }
}

/// The leader completes its side of a handshake first, so its next request may overtake the last handshake frame.
#[test]
fn the_leader_retries_when_the_peer_can_respond() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    cluster.kill(other);
    cluster.advance(100);
    cluster.held.insert((follower, leader));
    let tag = cluster.propose_one(leader, b"a");
    cluster.advance(25);

    cluster.break_dialed(follower, leader);
    cluster.held = [(leader, follower)].into();
    while !is_connected(&mut cluster, follower, leader) {
        // Connections that the follower dialed have even IDs. Deliver their frames last.
        cluster.wire.make_contiguous().sort_by_key(|(.., connection, _)| connection.0 % 2 == 0);
        assert!(cluster.deliver(leader, follower));
    }

    cluster.held.clear();
    cluster.advance(25);
    assert!(matches!(cluster.result_of(leader, tag), Some(End::Applied(..))));
}

#[test]
fn a_dial_is_a_retry_only_after_a_failed_attempt() {
    let mut cluster = Cluster::new(2);
    cluster.advance(100);
    cluster.held.insert((2, 1));
    let dialed = cluster.streams.iter().find(|stream| stream.ends[0].0 == 1).expect("a connection").ends[0].1;
    cluster.handle(1, Event::Closed { connection: dialed, refused: false });

    // The address accepts connections, but never responds.
    let mut retries = Vec::new();
    while retries.len() < 3 {
        for effect in cluster.flush(1) {
            match effect {
                Effect::Dial { connection, is_retry, .. } => {
                    cluster.handle(1, Event::Dialed { connection, authenticated: None });
                    retries.push(is_retry);
                }
                Effect::Disk { .. } => cluster.perform_effect(1, effect),
                _ => {}
            }
        }
        cluster.now = cluster.now + Duration::from_millis(100);
    }
    assert_eq!(retries, [false, true, true]);
}
