//! Tests for streams that are split at arbitrary offsets, and for the rules on what a stream may carry.

use bytes::Bytes;

use super::super::frame::FrameDraft;
use super::super::heartbeats::ALL_GROUPS;
use super::super::kind::FrameKind;
use super::{
    ConnectionEvent, GROUP, LINEAGE, NOW, Purpose, Side, TestRegistry, Violation, append, entry, exchange, heartbeat,
    heartbeats, limits, open, snapshot_meta,
};
use crate::transport::{MAX_FRAME_BYTES, PeerMessage};
use crate::types::{EntryKind, GroupId, ServerId, Time};

fn small_messages() -> Vec<PeerMessage> {
    let entries = (13..16).map(|index| entry(index, 4, EntryKind::Commands, vec![index as u8; 20])).collect();
    vec![
        PeerMessage::Introduce { digest: [1; 32], bootstrapped: Some(LINEAGE), offer: None },
        heartbeat(1),
        append(12, entries),
    ]
}

#[test]
fn a_stream_can_be_cut_at_any_byte() {
    let (mut dialer, _) = open(Purpose::Messages, limits());
    // Listed in arrival order: priority messages, heartbeats, bulk messages.
    let messages = small_messages();
    for message in &messages {
        dialer.send(message);
    }
    let bytes = dialer.take_bytes();

    for at in 0..=bytes.len() {
        let (_, mut acceptor) = open(Purpose::Messages, limits());
        acceptor.receive(bytes.slice(..at));
        acceptor.receive(bytes.slice(at..));
        assert_eq!(acceptor.messages(), messages, "cut at {at}");
        assert_eq!(acceptor.connection.deadline(), Time::NEVER);
    }

    let (_, mut acceptor) = open(Purpose::Messages, limits());
    for at in 0..bytes.len() {
        acceptor.receive(bytes.slice(at..=at));
    }
    assert_eq!(acceptor.messages(), messages, "byte by byte");
}

#[test]
fn a_long_stream_can_be_cut_anywhere() {
    let mut random = fastrand::Rng::with_seed(11);
    for _ in 0..20 {
        let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
        let messages: Vec<PeerMessage> = (0..8)
            .map(|_| {
                let count = random.u64(1..300);
                let bytes = random.usize(1..2_000);
                append(0, (1..=count).map(|at| entry(at, 4, EntryKind::Commands, vec![at as u8; bytes])).collect())
            })
            .collect();

        for message in &messages {
            dialer.send(message);
        }
        let mut bytes = dialer.take_bytes();
        while !bytes.is_empty() {
            acceptor.receive(bytes.split_to(random.usize(1..=bytes.len().min(200_000))));
        }

        assert_eq!(acceptor.messages(), messages);
    }
}

#[test]
fn a_handshake_can_be_cut_at_any_byte() {
    let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
    let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
    for _ in 0..4 {
        let bytes = dialer.take_bytes();
        for at in 0..bytes.len() {
            acceptor.receive(bytes.slice(at..=at));
        }
        std::mem::swap(&mut dialer, &mut acceptor);
    }
    assert!(dialer.established().is_some() && acceptor.established().is_some());
}

#[test]
fn messages_right_after_the_handshake_are_received() {
    let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
    let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
    acceptor.receive(dialer.take_bytes());
    dialer.receive(acceptor.take_bytes());
    let confirm = dialer.take_bytes();
    let (mut other, _) = open(Purpose::Messages, limits());
    other.send(&heartbeat(1));
    acceptor.receive([confirm, other.take_bytes()].concat().into());
    assert!(matches!(acceptor.events[0], ConnectionEvent::Established(_)));
    assert_eq!(acceptor.messages(), [heartbeat(1)]);
}

/// Builds a frame with no payload whose header declares `payload_length` bytes.
fn frame_claiming(payload_length: u32) -> Bytes {
    let mut bytes = FrameDraft::with(&(1_u64, 2_u64, 3_u64), 24)
        .finish(FrameKind::Heartbeats, GROUP, vec![].into())
        .to_bytes()
        .to_vec();
    bytes[20..24].copy_from_slice(&payload_length.to_le_bytes());
    bytes.into()
}

#[test]
fn oversized_frame_is_rejected_from_its_header() {
    let max_length = (MAX_FRAME_BYTES - 28 - 24) as u32;
    for (length, is_refused) in [(max_length, false), (max_length + 1, true), (u32::MAX, true)] {
        let (_, mut acceptor) = open(Purpose::Messages, limits());
        acceptor.receive(frame_claiming(length));
        assert_eq!(matches!(acceptor.violation(), Some(Violation::FrameTooLong { .. })), is_refused, "{length}");
    }

    // Before the handshake, the limit is much lower.
    let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
    acceptor.receive(frame_claiming(4096));
    assert!(matches!(acceptor.violation(), Some(Violation::FrameTooLong { limit: 2048, .. })));
}

#[test]
fn other_protocols_and_layouts_are_rejected() {
    let accept = |bytes: Bytes| {
        let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits());
        acceptor.receive(bytes);
        acceptor.violation().cloned().unwrap()
    };

    let http = Bytes::from_static(b"GET / HTTP/1.1\r\nHost: example\r\n\r\n");
    assert_eq!(accept(http), Violation::NotAFrame { found: *b"GET" });

    let mut bytes = frame_claiming(0).to_vec();
    bytes[3] = 2;
    assert_eq!(accept(bytes.clone().into()), Violation::FrameVersion { version: 2 });
    (bytes[3], bytes[4]) = (1, 0x7e);
    assert_eq!(accept(bytes.clone().into()), Violation::UnknownKind { kind: 0x7e });
    (bytes[4], bytes[6]) = (0x26, 1);
    assert_eq!(accept(bytes.into()), Violation::ReservedBits);
}

#[test]
fn slow_bytes_do_not_extend_the_deadline() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    dialer.send(&heartbeat(1));
    let bytes = dialer.take_bytes();
    let second = |at: u64| Time(NOW.0 + at * 1_000_000_000);

    // The lineage frame is 60 bytes long. After it, one byte arrives per second.
    acceptor.receive(bytes.slice(..60));
    for at in 0..5 {
        let byte = bytes.slice(60 + at as usize..61 + at as usize);
        acceptor.connection.receive(byte, second(at), &acceptor.registry, &mut acceptor.events);
        assert_eq!(acceptor.connection.deadline(), NOW + limits().stall_timeout);
        acceptor.connection.expire(second(at), &mut acceptor.events);
        assert_eq!(acceptor.violation(), None);
    }

    acceptor.connection.expire(second(5), &mut acceptor.events);
    assert_eq!(acceptor.violation(), Some(&Violation::Stalled));
}

#[test]
fn a_group_sends_its_lineage_once_before_its_messages() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    let other = GroupId(8);
    let introduce = PeerMessage::Introduce { digest: [1; 32], bootstrapped: None, offer: None };

    assert!(dialer.connection.send(other, None, &introduce), "a group that is not bootstrapped has no lineage");
    dialer.send(&heartbeat(1));
    dialer.send(&append(12, vec![]));
    assert!(dialer.connection.send(other, Some(LINEAGE), &heartbeat(2)));
    exchange(&mut dialer, &mut acceptor);

    let received: Vec<(GroupId, PeerMessage)> = acceptor
        .events
        .iter()
        .map(|event| match event {
            ConnectionEvent::Message { group, message } => (*group, message.clone()),
            other => panic!("{other:?}"),
        })
        .collect();
    let lineage = || PeerMessage::Lineage(LINEAGE);
    assert_eq!(
        received,
        [
            (other, introduce),
            (GROUP, lineage()),
            (other, lineage()),
            (ALL_GROUPS, heartbeats(&[(GROUP, 1), (other, 2)])),
            (GROUP, append(12, vec![])),
        ]
    );
}

#[test]
fn a_lineage_sent_explicitly_is_not_sent_again() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    dialer.send(&PeerMessage::Lineage(LINEAGE));
    dialer.send(&heartbeat(1));
    dialer.send(&PeerMessage::Lineage(LINEAGE));
    exchange(&mut dialer, &mut acceptor);
    assert_eq!(acceptor.violation(), None);
    assert_eq!(acceptor.events.len(), 2);
}

/// Encodes a message as a frame without sending the lineage first.
fn bare(message: &PeerMessage) -> Bytes {
    let is_server_wide = matches!(message, PeerMessage::Heartbeats(_) | PeerMessage::HeartbeatReplies(_));
    message.encode().into_frame(if is_server_wide { ALL_GROUPS } else { GROUP }).to_bytes()
}

#[test]
fn a_missing_or_repeated_lineage_is_a_violation() {
    let (_, mut acceptor) = open(Purpose::Messages, limits());
    acceptor.receive(bare(&heartbeats(&[(GROUP, 1)])));
    assert!(matches!(acceptor.violation(), Some(Violation::NoLineage { group: GROUP, .. })));

    let (_, mut acceptor) = open(Purpose::Messages, limits());
    let lineage = bare(&PeerMessage::Lineage(LINEAGE));
    acceptor.receive(lineage.clone());
    acceptor.receive(lineage);
    assert_eq!(acceptor.violation(), Some(&Violation::LineageTwice { group: GROUP }));
}

#[test]
fn frame_kinds_are_restricted_by_purpose_and_direction() {
    let chunk = || {
        let bytes = Bytes::from("x");
        let (position, crc) = (snapshot_meta().position, crc32c::crc32c(&bytes));
        PeerMessage::SnapshotChunk { position, offset: 0, crc, bytes }
    };
    let lineage = bare(&PeerMessage::Lineage(LINEAGE));

    for (purpose, message, is_allowed) in [
        (Purpose::Messages, heartbeats(&[(GROUP, 1)]), true),
        (Purpose::Messages, chunk(), false),
        (Purpose::Snapshot, heartbeats(&[(GROUP, 1)]), false),
        (Purpose::Snapshot, chunk(), true),
    ] {
        let (mut dialer, mut acceptor) = open(purpose, limits());
        acceptor.receive(lineage.clone());
        acceptor.receive(bare(&message));
        assert_eq!(acceptor.violation().is_none(), is_allowed, "{purpose:?} {message:?}");
        dialer.receive(bare(&message));
        assert!(matches!(dialer.violation(), Some(Violation::NotAllowed { .. })));
    }
}

#[test]
fn messages_are_sent_only_while_the_connection_is_open() {
    let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
    assert!(!dialer.connection.send(GROUP, Some(LINEAGE), &heartbeat(1)));
    assert_eq!(dialer.connection.peer(), None);

    let (mut dialer, _) = open(Purpose::Messages, limits());
    assert_eq!(dialer.connection.peer().unwrap().id, ServerId(1));
    dialer.receive(Bytes::from_static(&[0; 28]));
    assert!(dialer.connection.is_closed());
    assert!(!dialer.connection.send(GROUP, Some(LINEAGE), &heartbeat(1)));
    assert_eq!(dialer.connection.peer().unwrap().id, ServerId(1), "the peer is still known");
}
