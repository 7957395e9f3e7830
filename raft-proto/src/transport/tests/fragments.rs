//! Tests for messages that are larger than a frame.

use bytes::Bytes;

use super::super::frame::FrameDraft;
use super::super::kind::FrameKind;
use super::super::message::Encoded;
use super::{GROUP, Purpose, Side, Violation, append, entry, exchange, heartbeat, limits, open};
use crate::transport::{ENTRY_ROW_BYTES, Frame, MAX_FRAME_BYTES, PeerMessage};
use crate::types::{EntryKind, GroupId, Message, Time};

fn large(index: u64, bytes: usize) -> PeerMessage {
    let payload: Vec<u8> = (0..bytes).map(|at| (at * 31 % 251) as u8).collect();
    append(index - 1, vec![entry(index, 4, EntryKind::Commands, payload)])
}

#[test]
fn a_message_of_any_length_arrives() {
    // Sizes around the fragmentation threshold, and far above it.
    let edge = MAX_FRAME_BYTES - 28 - 48 - ENTRY_ROW_BYTES;
    for bytes in [edge - 1, edge, edge + 1, 2 * MAX_FRAME_BYTES, 3_000_000] {
        let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
        let message = large(1, bytes);
        dialer.send(&message);
        let mut frames = dialer.take_frames();
        assert_eq!(frames.len() > 2, bytes > edge, "{bytes} bytes in {} frames, with the lineage", frames.len());
        assert!(frames.iter().all(|frame| frame.len() <= MAX_FRAME_BYTES));

        let last = frames.pop().unwrap();
        for frame in &frames {
            acceptor.receive(frame.to_bytes());
        }
        assert!(acceptor.messages().is_empty());
        acceptor.receive(last.to_bytes());
        assert_eq!(acceptor.messages(), [message]);
    }
}

#[test]
fn entries_of_mixed_sizes_are_reassembled() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    let payload = |at: u64| if at.is_multiple_of(3) { vec![at as u8; 70_000] } else { vec![at as u8; 100] };
    let message = append(0, (1..=20).map(|at| entry(at, 4, EntryKind::Commands, payload(at))).collect());
    dialer.send(&message);
    exchange(&mut dialer, &mut acceptor);
    assert_eq!(acceptor.messages(), [message]);
}

#[test]
fn heartbeats_are_sent_between_the_fragments_of_an_entry() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    let message = large(1, 2_000_000);
    dialer.send(&message);

    let mut rounds = 0;
    while let Some(frame) = dialer.connection.next_frame(super::NOW) {
        dialer.connection.sent(frame.len(), super::NOW);
        acceptor.receive(frame.to_bytes());
        if acceptor.messages().last() != Some(&message) {
            rounds += 1;
            dialer.send(&heartbeat(rounds));
            let priority = dialer.connection.next_frame(super::NOW).unwrap();
            dialer.connection.sent(priority.len(), super::NOW);
            acceptor.receive(priority.to_bytes());
            assert_eq!(acceptor.messages().last(), Some(&heartbeat(rounds)), "the heartbeat is not delayed");
        }
    }

    assert!(rounds > 10);
    assert_eq!(acceptor.messages().last(), Some(&message));
}

#[test]
fn long_messages_of_several_groups_arrive_in_order() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    for group in 1..=3 {
        assert!(dialer.connection.send(GroupId(group), Some(super::LINEAGE), &large(group, 300_000)));
    }
    exchange(&mut dialer, &mut acceptor);
    assert_eq!(acceptor.messages(), [large(1, 300_000), large(2, 300_000), large(3, 300_000)]);
}

#[test]
fn an_incomplete_entry_is_dropped_with_its_connection() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    dialer.send(&large(1, 1_000_000));
    let frames = dialer.take_frames();
    for frame in &frames[..4] {
        acceptor.receive(frame.to_bytes());
    }

    // A new connection rejects the remaining fragments.
    let (_, mut fresh) = open(Purpose::Messages, limits());
    for frame in &frames[4..] {
        fresh.receive(frame.to_bytes());
    }
    assert!(matches!(fresh.violation(), Some(Violation::Fragment { .. })));
    assert!(fresh.messages().is_empty());
}

#[test]
fn lost_duplicated_or_reordered_fragments_are_a_violation() {
    let (mut dialer, _) = open(Purpose::Messages, limits());
    dialer.send(&large(1, 500_000));
    let frames = dialer.take_frames();
    // Frame 0 is the lineage.
    for order in [&[0, 1, 3][..], &[0, 1, 1], &[0, 2], &[0, 1, 2, 3, 4, 1]] {
        let (_, mut acceptor) = open(Purpose::Messages, limits());
        for &at in order {
            acceptor.receive(frames[at].to_bytes());
        }
        assert!(matches!(acceptor.violation(), Some(Violation::Fragment { .. })), "{order:?}");
    }
}

/// Builds a fragment with the given metadata and a one-byte payload.
fn fragment(message: u64, kind: u8, metadata_length: u32, message_length: u32, offset: u32) -> Frame {
    let piece = Bytes::from_static(&[0]);
    let metadata = (message, kind, metadata_length, message_length, offset, crc32c::crc32c(&piece));
    Encoded { kind: FrameKind::Fragment, draft: FrameDraft::with(&metadata, 25), payloads: [piece].into() }
        .into_frame(GROUP)
}

#[test]
fn fragment_lengths_beyond_the_limits_are_rejected() {
    let append = FrameKind::Append as u8;
    let limit = 65 << 20;
    let violation_for = |frame: Frame| {
        let (_, mut acceptor) = open(Purpose::Messages, limits());
        acceptor.receive(frame.to_bytes());
        acceptor.violation().cloned()
    };

    assert_eq!(
        violation_for(fragment(0, append, 50, u32::MAX, 0)),
        Some(Violation::MessageTooLong { bytes: u32::MAX.into(), limit })
    );
    assert!(matches!(violation_for(fragment(0, append, 200, 100, 0)), Some(Violation::Fragment { .. })));
    assert!(matches!(violation_for(fragment(0, append, 0, 0, 0)), Some(Violation::Fragment { .. })));
    assert!(matches!(violation_for(fragment(1, append, 50, 100, 0)), Some(Violation::Fragment { .. })));
    assert_eq!(violation_for(fragment(0, 0xee, 50, 100, 0)), Some(Violation::UnknownKind { kind: 0xee }));

    // A reassembled message cannot itself be a fragment or a handshake message.
    for kind in [FrameKind::Fragment, FrameKind::Hello] {
        assert_eq!(violation_for(fragment(0, kind as u8, 1, 1, 0)), Some(Violation::NotAllowed { kind }));
    }
}

#[test]
fn an_incomplete_message_has_a_deadline() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    dialer.send(&large(1, 500_000));
    let frames = dialer.take_frames();
    let receive = |acceptor: &mut Side, frame: &Frame, now| {
        acceptor.connection.receive(frame.to_bytes(), now, &acceptor.registry, &mut acceptor.events);
    };

    receive(&mut acceptor, &frames[0], super::NOW);
    assert_eq!(acceptor.connection.deadline(), Time::NEVER);
    receive(&mut acceptor, &frames[1], super::NOW);
    assert_eq!(acceptor.connection.deadline(), super::NOW + limits().stall_timeout);

    let later = super::NOW + limits().stall_timeout / 2;
    receive(&mut acceptor, &frames[2], later);
    assert_eq!(acceptor.connection.deadline(), later + limits().stall_timeout);

    acceptor.connection.expire(acceptor.connection.deadline(), &mut acceptor.events);
    assert_eq!(acceptor.violation(), Some(&Violation::Stalled));
}

#[test]
fn a_long_entry_is_not_copied_when_sent() {
    let (mut dialer, _) = open(Purpose::Messages, limits());
    let message = large(1, 1_000_000);
    dialer.send(&message);
    let PeerMessage::Raft(Message::Append { entries, .. }) = &message else { unreachable!() };
    let payload = entries[0].payload.as_ptr_range();
    for frame in &dialer.take_frames()[2..] {
        assert!(frame.payloads.iter().all(|piece| payload.contains(&piece.as_ptr())));
    }
}
