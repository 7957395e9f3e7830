//! Tests that peers that are not members of any group can consume only a small amount of a server's memory.

use crate::endpoint::tests::*;
use crate::transport::{ForwardId, PeerMessage, frame_of};
use crate::types::{Lineage, LogTime, Position};

#[test]
fn incomplete_messages_of_unknown_peers_share_one_limit() {
    let mut cluster = Cluster::new(3);
    let request = ForwardId { incarnation: 1, number: 1 };
    let proposals = vec![NewEntry::command(None, &vec![7; 2 << 20])];
    let message = PeerMessage::Forward { request, previous: None, term: 1, proposals };

    for id in 100..110 {
        let (mut unknown_peer, _) = cluster.connect_unknown_peer(1, id, None);
        assert!(unknown_peer.send(GROUP, Some(Lineage([7; 32])), &message));
        let mut frames = Vec::new();
        while let Some(frame) = unknown_peer.next_frame(cluster.now) {
            unknown_peer.sent(frame.len(), cluster.now);
            frames.push(frame.to_bytes());
        }
        frames.pop().expect("the end of the message");
        for bytes in frames {
            cluster.handle(1, Event::Received { connection: unknown_connection(id), bytes });
        }
    }

    let peers = &cluster.endpoint(1).shared.peers;
    let open: Vec<u64> = (100..110).filter(|id| peers.is_open(unknown_connection(*id))).collect();
    assert_eq!(open, [106, 107, 108, 109], "together they may hold 8 MiB");
}

/// A server that was down while all members were replaced receives messages from a leader that is not in its
/// configuration.
#[test]
fn a_leader_may_send_large_entries_before_it_is_a_known_member() {
    let mut cluster = Cluster::new(3);
    for id in [2, 3] {
        cluster.kill(id);
    }
    cluster.advance(2_000);

    let lineage = Some(cluster.bootstrapped(1).lineage);
    let Observed { term, last, .. } = cluster.observed(1);
    let heartbeat =
        Message::Heartbeat { term: term + 1, round: 1, commit: 0, log_time: LogTime(0), health: Default::default() };
    let position = Position { term: term + 1, index: last.index + 1 };
    let entry = Entry::numbered(position, LogTime(1 << 40), 0, NewEntry::command(None, &vec![7; 20 << 20]));
    let append = Message::Append { term: term + 1, number: 1, previous: last, commit: 0, entries: vec![entry] };

    for (id, is_leader) in [(100, true), (101, false)] {
        let (mut unknown_peer, _) = cluster.connect_unknown_peer(1, id, None);
        // An entry that exceeds the budget is sent only when nothing else is pending.
        unknown_peer.sent(unknown_peer.pending_bytes(), cluster.now);
        if is_leader {
            assert!(unknown_peer.send(GROUP, lineage, &PeerMessage::Raft(heartbeat.clone())));
        }
        assert!(unknown_peer.send(GROUP, lineage, &PeerMessage::Raft(append.clone())));

        while let Some(frame) = unknown_peer.next_frame(cluster.now) {
            unknown_peer.sent(frame.len(), cluster.now);
            // The last frame would complete the entry.
            if unknown_peer.pending_bytes() > 0 {
                cluster.handle(1, Event::Received { connection: unknown_connection(id), bytes: frame.to_bytes() });
            }
        }
        assert_eq!(cluster.endpoint(1).shared.peers.is_open(unknown_connection(id)), is_leader);
    }
}

#[test]
fn an_unknown_peer_can_announce_a_limited_number_of_groups() {
    let mut cluster = Cluster::new(3);
    cluster.connect_unknown_peer(1, 100, None);
    let mut named = 0;
    while cluster.endpoint(1).shared.peers.is_open(unknown_connection(100)) {
        let bytes = frame_of(GroupId(100 + named), &PeerMessage::Lineage(Lineage([7; 32]))).to_bytes();
        cluster.handle(1, Event::Received { connection: unknown_connection(100), bytes });
        named += 1;
    }
    assert_eq!(named, 1025);
}

#[test]
fn unread_responses_to_an_unknown_peer_are_limited() {
    let mut cluster = Cluster::new(3);
    cluster.start_joiner(4, 4);
    // The unknown peer announces its address so that the others can connect to it and respond.
    let shared = &mut cluster.endpoint(4).shared;
    shared.settings.peer_addresses.insert(ServerId(4), "host:4".into());
    shared.peers.choose_again();
    cluster.advance(1_000);

    cluster.link_bytes = Some(0);
    let mut max_bytes = 0;
    for _ in 0..3_000 {
        if cluster.streams.iter().any(|stream| stream.ends.map(|(id, _)| id) == [4, 1]) {
            cluster.forge(4, 1, &PeerMessage::BootstrapEntryRequest { digest: None });
        }
        max_bytes = max_bytes.max(cluster.endpoint(1).shared.peers.pending_bytes().0);
    }

    assert!((200 << 10..300 << 10).contains(&max_bytes), "{max_bytes} bytes are queued for the unknown peer");
}

/// Unknown peers announce their own addresses, so they could otherwise make a server dial thousands of them.
#[test]
fn dials_to_unknown_peers_are_rate_limited() {
    let mut cluster = Cluster::new(3);
    let mut dials = Vec::new();
    for id in 100..200 {
        cluster.connect_unknown_peer(1, id, None);
    }

    for _ in 0..200 {
        cluster.now = cluster.now + Duration::from_millis(5);
        for effect in cluster.flush(1) {
            if matches!(effect, Effect::Dial { is_of_unknown_peer: true, .. }) {
                dials.push(cluster.now);
            }
            cluster.perform_effect(1, effect);
        }
    }

    assert!((40..=50).contains(&dials.len()), "{} dials in a second", dials.len());
    assert!(dials.windows(2).all(|pair| pair[1].since(pair[0]) >= Duration::from_millis(20)), "{dials:?}");
}

#[test]
fn only_unknown_peers_that_no_group_has_listened_to_are_deferred() {
    let mut cluster = Cluster::new(3);
    cluster.start_joiner(4, 4);
    cluster.advance(100);
    let (leader, member, _) = cluster.roles();
    let connections = [member, 4].map(|id| cluster.inbound_connection(id, leader));
    let wait = |cluster: &mut Cluster| connections.map(|connection| cluster.endpoint(leader).can_wait(connection));
    assert_eq!(wait(&mut cluster), [false, true]);
    // A server that was down during a membership change must process its leader's messages even though it does not know
    // that leader.
    let Observed { term, last, .. } = cluster.observed(leader);
    cluster.forge(4, leader, &PeerMessage::Raft(Message::PreVote { campaign_term: term + 1, last }));
    assert_eq!(wait(&mut cluster), [false, false]);
}

#[test]
fn an_unknown_peer_does_not_flood_the_application_with_events() {
    let mut cluster = Cluster::new(3);
    cluster.connect_unknown_peer(1, 100, None);
    let introduction = PeerMessage::Introduce { digest: [1; 32], bootstrapped: None, offer: None };
    let mut host_events = 0;
    for _ in 0..1_000 {
        for message in [&PeerMessage::LineageRefused(Lineage([7; 32])), &introduction] {
            let bytes = frame_of(GROUP, message).to_bytes();
            cluster.handle(1, Event::Received { connection: unknown_connection(100), bytes });
        }
        let effects = cluster.endpoint(1).take_effects();
        host_events += effects.iter().filter(|effect| matches!(effect, Effect::HostEvent(_))).count();
    }
    assert!(host_events <= 2, "{host_events}");
}
