//! Tests that the heartbeats of many groups to one peer share a frame, as do their replies.

use std::time::Duration;

use super::super::heartbeats::{ALL_GROUPS, MAX_ROWS};
use super::{GROUP, LINEAGE, NOW, Purpose, Violation, exchange, heartbeat, heartbeats, limits, open};
use crate::transport::{ConnectionEvent, FrameKind, HeartbeatReplyRow, HeartbeatRow, MAX_FRAME_BYTES, PeerMessage};
use crate::types::{GroupId, LogTime, Message, WallTime};

#[test]
fn heartbeats_of_all_groups_share_a_frame() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    let clock = WallTime(1 << 60);
    let reply = |round| {
        PeerMessage::Raft(Message::HeartbeatReply {
            term: 4,
            round,
            promise: Duration::from_nanos(round),
            clock,
            health: Default::default(),
        })
    };
    for group in 1..=1_000 {
        let group = GroupId(group);
        assert!(dialer.connection.send(group, Some(LINEAGE), &reply(group.0)));
        assert!(dialer.connection.send(group, Some(LINEAGE), &heartbeat(group.0)));
    }

    let frames = dialer.take_frames();
    let beats: Vec<_> = frames.iter().filter(|frame| frame.head[4] != FrameKind::Lineage as u8).collect();
    let kinds: Vec<u8> = beats.iter().map(|frame| frame.head[4]).collect();
    assert_eq!(kinds, [FrameKind::Heartbeats as u8, FrameKind::HeartbeatReplies as u8]);
    assert_eq!(beats[0].len(), 28 + 8 + 1_000 * 60);
    assert_eq!(dialer.connection.pending_bytes(), 0, "the budget is free again");

    for frame in &frames {
        acceptor.receive(frame.to_bytes());
    }
    let received: Vec<_> = acceptor.events.iter().skip(1_000).collect();
    let row = |group| HeartbeatRow {
        group: GroupId(group),
        term: 4,
        round: group,
        commit: 15,
        log_time: LogTime(0),
        health: Default::default(),
    };
    let reply_row = |group| HeartbeatReplyRow {
        group: GroupId(group),
        term: 4,
        round: group,
        promise: group,
        clock,
        health: Default::default(),
    };
    let expected = [
        PeerMessage::Heartbeats((1..=1_000).map(row).collect()),
        PeerMessage::HeartbeatReplies((1..=1_000).map(reply_row).collect()),
    ]
    .map(|message| ConnectionEvent::Message { group: ALL_GROUPS, message });
    assert_eq!(received, expected.iter().collect::<Vec<_>>());
}

#[test]
fn excess_heartbeat_rows_spill_into_another_frame() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    let count = MAX_ROWS as u64 + 1;
    for round in 1..=count {
        dialer.send(&heartbeat(round));
    }

    let frames = dialer.take_frames();
    let lengths: Vec<usize> = frames.iter().skip(1).map(|frame| frame.len()).collect();
    assert_eq!(lengths, [28 + 8 + MAX_ROWS * 60, 28 + 8 + 60]);
    assert!(lengths[0] <= MAX_FRAME_BYTES && lengths[0] + 60 > MAX_FRAME_BYTES);

    for frame in &frames {
        acceptor.receive(frame.to_bytes());
    }
    assert_eq!(acceptor.messages(), (1..=count).map(heartbeat).collect::<Vec<_>>());
    assert_eq!(dialer.connection.pending_bytes(), 0, "the budget is free again");
}

#[test]
fn heartbeat_row_before_lineage_is_a_violation() {
    let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
    dialer.send(&heartbeat(1));
    exchange(&mut dialer, &mut acceptor);
    let other = GroupId(8);
    let frame = heartbeats(&[(GROUP, 2), (other, 1)]).encode().into_frame(ALL_GROUPS);
    acceptor.receive(frame.to_bytes());
    let kind = FrameKind::Heartbeats;
    assert_eq!(acceptor.violation(), Some(&Violation::NoLineage { group: other, kind }));
    assert_eq!(acceptor.messages(), [heartbeat(1)], "the whole frame is rejected");
}

#[test]
fn heartbeat_frame_requires_rows_and_no_group_id() {
    for (message, group, field) in [
        (heartbeats(&[]), ALL_GROUPS, "number of groups"),
        (PeerMessage::HeartbeatReplies(Vec::new()), ALL_GROUPS, "number of groups"),
        (heartbeats(&[(GROUP, 2)]), GROUP, "group"),
    ] {
        let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
        dialer.send(&heartbeat(1));
        exchange(&mut dialer, &mut acceptor);
        acceptor.receive(message.encode().into_frame(group).to_bytes());
        assert_eq!(acceptor.violation(), Some(&Violation::Value { kind: message.kind(), field }));
    }
}

#[test]
fn a_heartbeat_without_capacity_is_dropped_and_reported() {
    let small = crate::transport::ConnectionLimits { connection_bytes: 4_096, ..limits() };
    let (mut dialer, _) = open(Purpose::Messages, small);
    let mut taken = 0;
    while dialer.connection.send(GROUP, Some(LINEAGE), &heartbeat(taken)) {
        taken += 1;
    }
    assert!(taken > 1_000, "{taken}");
    let released: usize = dialer.take_frames().iter().map(|frame| frame.len()).sum();
    assert!(released > 32 * taken as usize);
    assert_eq!(dialer.connection.pending_bytes(), 0);
    assert!(dialer.connection.send(GROUP, Some(LINEAGE), &heartbeat(0)));
    let _ = dialer.connection.next_frame(NOW);
}
