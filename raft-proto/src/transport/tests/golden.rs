//! The bytes of every kind of frame, as docs/reference/wire-format.md defines them. A separate program that follows only that
//! page made this table, so that the code and the page are checked against each other. A change here is a change of the
//! wire, and belongs in the CHANGELOG.

use bytes::Bytes;

use super::super::frame::{FrameCutter, MAX_FRAME_BYTES};
use super::super::heartbeats::OF_ALL_GROUPS;
use super::super::kind::FrameKind;
use super::super::{
    Connection, ForwardAnswer, ForwardId, ForwardRefusal, HeartbeatReplyRow, HeartbeatRow, PeerMessage, Purpose,
    Refusal, RefusalKind, SnapshotRefusal,
};
use super::samples::{from_hex, hex};
use super::{Book, GROUP, NOW, Side, append, entry, exchange, limits, snapshot_meta};
use crate::transport::{Load, NoCopy, ServerHeartbeat};
use crate::types::{
    AppendOutcome, Ballot, Entry, EntryKind, Format, GroupId, HostDigest, Incarnation, Lineage, LogTime, Message,
    NewEntry, Position, ServerId, SnapshotMeta, StateDigest, VersionRange, WallTime,
};

/// A name, and the frame: magic, layout, kind, reserved, group, metadata length, payload length, CRC, metadata,
/// payload.
const FRAMES: &[(&str, &str)] = &[
    (
        "Hello",
        "726674 01 01 000000 0000000000000000 5f000000 00000000 0f6a8ccb \
         0100030004000000 0000000064656d6f 0200000000000000 0100000000000000 2222222222222222 2222222222222222 \
         0600000000000000 efcdab0000000000 a2a2a2a2a2a2a2a2 a2a2a2a2a2a2a2a2 0103000000000000 00623a32000000",
    ),
    (
        "Welcome",
        "726674 01 02 000000 0000000000000000 65000000 00000000 8af26267 \
         0100010000000000 0000111111111111 1111111111111111 1111090000000000 0000990000000000 0000a3a3a3a3a3a3 \
         a3a3a3a3a3a3a3a3 a3a3a1c400000000 0000010500000000 000000efbe000000 000000a1a1a1a1a1 a1a1a1a1a1a1a1a1 \
         a1a1a10000",
    ),
    (
        "Confirm",
        "726674 01 03 000000 0000000000000000 0d000000 00000000 af3986b3 \
         a1c4000000000000 0000000000",
    ),
    (
        "Ready",
        "726674 01 04 000000 0000000000000000 04000000 00000000 6c1c48c3 \
         00000000",
    ),
    (
        "Refused",
        "726674 01 05 000000 0000000000000000 19000000 00000000 297c552a 0200 0f00000000000000 \
         616e6f7468657220636c7573746572",
    ),
    (
        "Newcomer",
        "726674 01 08 000000 0000000000000000 20000000 00000000 4602b106 \
         0600000000000000 0700000000000000 a2a2a2a2a2a2a2a2 a2a2a2a2a2a2a2a2",
    ),
    (
        "Disproof",
        "726674 01 09 000000 0000000000000000 41000000 00000000 1aa5237d \
         0600000000000000 0700000000000000 a2a2a2a2a2a2a2a2 a2a2a2a2a2a2a2a2 0106000000000000 0008000000000000 \
         00a3a3a3a3a3a3a3 a3a3a3a3a3a3a3a3 a3",
    ),
    (
        "Lineage",
        "726674 01 10 000000 0700000000000000 20000000 00000000 51520363 \
         000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f",
    ),
    (
        "LineageRefused",
        "726674 01 11 000000 0700000000000000 20000000 00000000 fba66dc7 \
         000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f",
    ),
    (
        "Versions",
        "726674 01 14 000000 0700000000000000 0e000000 00000000 09430fee \
         01 01000000 03000000 01 02000000",
    ),
    (
        "FormatNeeded",
        "726674 01 15 000000 0700000000000000 0f000000 00000000 c0d69570 \
         0200 0500000000000000 312e312e30",
    ),
    ("Trial", "726674 01 7f 000000 0700000000000000 00000000 00000000 fca8e203"),
    ("DeletionQuery", "726674 01 12 000000 0700000000000000 00000000 00000000 d77e894f"),
    (
        "Deleted",
        "726674 01 13 000000 0700000000000000 20000000 00000000 5e395c8a \
         000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f",
    ),
    (
        "Introduce, not bootstrapped",
        "726674 01 18 000000 0700000000000000 21000000 00000000 e129cd69 \
         dddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddd 00",
    ),
    (
        "Introduce, bootstrapped",
        "726674 01 18 000000 0700000000000000 41000000 00000000 0d4dd631 \
         dddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddd 01 \
         000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f",
    ),
    (
        "BootstrapEntryRequest",
        "726674 01 19 000000 0700000000000000 21000000 00000000 0ac72c9a 01 \
         dddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddd",
    ),
    (
        "BootstrapEntry",
        "726674 01 1a 000000 0700000000000000 46000000 04000000 97aec5bf \
         0001020304050607 08090a0b0c0d0e0f 1011121314151617 18191a1b1c1d1e1f 0100000000000000 0000000000000000 \
         0000000000000000 0000000000010400 00006008d3dc666f 726d",
    ),
    (
        "BootstrapRefused",
        "726674 01 1b 000000 0700000000000000 15000000 00000000 ceee2b2c 0d00000000000000 \
         6f74686572206d656d62657273",
    ),
    (
        "NotMember",
        "726674 01 1c 000000 0700000000000000 28000000 00000000 8291aa28 \
         0900000000000000 0102000000000000 0003000000000000 00623a3204000000 0000000077616974",
    ),
    (
        "PlaceRequest",
        "726674 01 1d 000000 0700000000000000 21000000 00000000 05f3a24d \
         0100010203040506 0708090a0b0c0d0e 0f10111213141516 1718191a1b1c1d1e 1f",
    ),
    (
        "NamedBootstrap",
        "726674 01 1e 000000 0700000000000000 30000000 00000000 f8e0970f \
         dddddddddddddddd dddddddddddddddd dddddddddddddddd dddddddddddddddd 0300000000000000 0200000000000000",
    ),
    (
        "PreVote",
        "726674 01 20 000000 0700000000000000 18000000 00000000 8875393d 0400000000000000 0300000000000000 \
         0c00000000000000",
    ),
    (
        "PreVoteReply",
        "726674 01 21 000000 0700000000000000 11000000 00000000 b090f4dd 0300000000000000 0400000000000000 \
         01",
    ),
    (
        "Vote",
        "726674 01 22 000000 0700000000000000 19000000 00000000 dde81d2f 0400000000000000 0300000000000000 \
         0c00000000000000 01",
    ),
    (
        "VoteReply",
        "726674 01 23 000000 0700000000000000 11000000 00000000 36e07a80 0400000000000000 00 \
         0000000000000010",
    ),
    (
        "Append, empty",
        "726674 01 24 000000 0700000000000000 30000000 00000000 9608e46e 0400000000000000 0800000000000000 \
         0300000000000000 0c00000000000000 0a00000000000000 0000000000000000",
    ),
    (
        "Append, of three",
        "726674 01 24 000000 0700000000000000 9f000000 17000000 50c7054a 0400000000000000 0900000000000000 \
         0300000000000000 0c00000000000000 0b00000000000000 0300000000000000 0400000000000000 \
         e803000000000000 3c00000000000000 0000000002000000 0000000000040000 0000000000d00700 \
         00000000003d0000 0000000000010000 00040d0000001e23 2512040000000000 0000d10700000000 \
         00003e0000000000 000001000000040a 0000005901278a68 656c6c6f05000000 0100000001020200 000001000000",
    ),
    (
        "AppendReply, matched",
        "726674 01 25 000000 0700000000000000 1c000000 00000000 fbb8a041 0400000000000000 0900000000000000 \
         00000000 0f00000000000000",
    ),
    (
        "AppendReply, conflict",
        "726674 01 25 000000 0700000000000000 34000000 00000000 6d1b92d4 0400000000000000 0900000000000000 \
         01000000 0c00000000000000 0200000000000000 0a00000000000000 0b00000000000000",
    ),
    (
        "Heartbeats",
        "726674 01 26 000000 0000000000000000 58000000 00000000 8387de6c \
         0200000000000000 \
         0700000000000000 0400000000000000 2100000000000000 0f00000000000000 002f685900000000 \
         0900000000000000 0500000000000000 0200000000000000 0000000000000000 0000000000000000",
    ),
    (
        "HeartbeatReplies",
        "726674 01 27 000000 0000000000000000 58000000 00000000 53b1e232 \
         0200000000000000 \
         0700000000000000 0400000000000000 2100000000000000 8096980000000000 0000000000000010 \
         0900000000000000 0500000000000000 0000000000000000 0000000000000000 0000000000000010",
    ),
    ("TimeoutNow", "726674 01 28 000000 0700000000000000 08000000 00000000 8c55ee10 0400000000000000"),
    ("Removed", "726674 01 29 000000 0700000000000000 08000000 00000000 0b5d842b 0f00000000000000"),
    (
        "LogStart",
        "726674 01 2a 000000 0700000000000000 01010000 00000000 4826556a \
         0600000000000000 0200000000000000 0500000000000000 5a00000000000000 4d00000000000000 4200000000000000 \
         0200000000000000 0100000000000000 0000000011111111 1111111111111111 1111111111030000 0000000000613a31 \
         0100000000000000 c100000200000000 0000000100000022 2222222222222222 2222222222222222 0300000000000000 \
         623a320000000000 0000000001010000 0000000000010000 0000000000010000 0000000000090000 0000000000000000 \
         0000000000000000 00000000000000a0 b830460300000010 0000000001000100 0000000000040000 0000000000000000 \
         0000000000000000 0000000000000000 00",
    ),
    (
        "SnapshotStart",
        "726674 01 30 000000 0700000000000000 26010000 04000000 1a8196a8 \
         0600000000000000 0200000000000000 0500000000000000 5a00000000000000 4d00000000000000 4200000000000000 \
         0200000000000000 0100000000000000 0000000011111111 1111111111111111 1111111111030000 0000000000613a31 \
         0100000000000000 c100000200000000 0000000100000022 2222222222222222 2222222222222222 0300000000000000 \
         623a320000000000 0000000000010000 0000000000010000 0000000000010000 0000000000090000 0000000000000000 \
         0000000000000000 00000000000000a0 b830460300000010 0000000001000100 0000000000040000 0000000000001000 \
         0000000000040302 0100020000000000 0000000000000000 0000000000000000 0000000000000000 0000000000010400 \
         00006008d3dc666f 726d",
    ),
    (
        "SnapshotChunk",
        "726674 01 31 000000 0700000000000000 1c000000 05000000 6ee6950e 0500000000000000 5a00000000000000 \
         0004000000000000 448e6b4a 6368756e6b",
    ),
    (
        "SnapshotProgress",
        "726674 01 32 000000 0700000000000000 29000000 00000000 7f485fe6 0600000000000000 0200000000000000 \
         0500000000000000 5a00000000000000 0504000000000000 00",
    ),
    (
        "SnapshotRefused",
        "726674 01 33 000000 0700000000000000 24000000 00000000 0c8ce2e0 0600000000000000 0200000000000000 \
         0500000000000000 5a00000000000000 01000000",
    ),
    (
        "SnapshotWanted",
        "726674 01 34 000000 0700000000000000 30000000 00000000 611910c9 0200000000000000 0200000000000000 \
         0002000000000000 5802000000000000 e803000000000000 0504000000000000",
    ),
    ("SnapshotRequest", "726674 01 35 000000 0700000000000000 08000000 00000000 4abc4f59 5a00000000000000"),
    (
        "Forward",
        "726674 01 50 000000 0700000000000000 43000000 17000000 4dbef0e0 0600000000000000 2900000000000000 01 \
         0600000000000000 0100000000000000 0400000000000000 0200000000000000 040d0000001e2325 \
         12040a0000005901 278a68656c6c6f05 0000000100000001 0202000000010000 00",
    ),
    (
        "ForwardReply, taken",
        "726674 01 51 000000 0700000000000000 24000000 00000000 38b3370d 0600000000000000 2900000000000000 \
         00000000 0400000000000000 0e00000000000000",
    ),
    (
        "ForwardReply, not the leader",
        "726674 01 51 000000 0700000000000000 21000000 00000000 0aa95d60 0600000000000000 2900000000000000 \
         01000000 00000000 01 0200000000000000",
    ),
    (
        "ForwardReply, leader unknown",
        "726674 01 51 000000 0700000000000000 19000000 00000000 64f91ef7 0600000000000000 2900000000000000 \
         01000000 00000000 00",
    ),
    (
        "ForwardReply, overloaded",
        "726674 01 51 000000 0700000000000000 18000000 00000000 04a979d1 0600000000000000 2900000000000000 \
         01000000 01000000",
    ),
    (
        "ForwardReply, too large",
        "726674 01 51 000000 0700000000000000 18000000 00000000 3d205bb3 0600000000000000 2900000000000000 \
         01000000 02000000",
    ),
    (
        "ForwardReply, disk full",
        "726674 01 51 000000 0700000000000000 18000000 00000000 858a1e6e 0600000000000000 2900000000000000 \
         01000000 03000000",
    ),
    (
        "ForwardReply, transferring",
        "726674 01 51 000000 0700000000000000 18000000 00000000 4f321e77 0600000000000000 \
         2900000000000000 01000000 04000000",
    ),
    (
        "ReadIndex",
        "726674 01 52 000000 0700000000000000 18000000 00000000 b790eec4 0600000000000000 2900000000000000 \
         0400000000000000",
    ),
    (
        "ReadIndexReply",
        "726674 01 53 000000 0700000000000000 19000000 00000000 d8b15c92 0600000000000000 2900000000000000 \
         01 0f00000000000000",
    ),
    (
        "ReadIndexReply, refused",
        "726674 01 53 000000 0700000000000000 11000000 00000000 19f37ac1 0600000000000000 2900000000000000 \
         00",
    ),
    (
        "ServerHeartbeat",
        "726674 01 2f 000000 0000000000000000 32000000 00000000 2ec50ebe \
         0200000006000000 0200000000000000 0700000000000000 0104000000000000 000f000000000000 0008000000000000 \
         0000",
    ),
    ("DigestQuery", "726674 01 60 000000 0700000000000000 08000000 00000000 0286ef9c 0f00000000000000"),
    (
        "DigestReport",
        "726674 01 61 000000 0700000000000000 35000000 00000000 35b75d5f 0f00000000000000 \
         0600000000000000 01 dddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddd 04030201",
    ),
    (
        "DigestReport, none",
        "726674 01 61 000000 0700000000000000 11000000 00000000 aaef7c40 0f00000000000000 \
         0600000000000000 00",
    ),
    (
        "RepairRequest",
        "726674 01 68 000000 0700000000000000 11000000 00000000 098db71d 0f00000000000000 1100000000000000 01",
    ),
    (
        "RepairReply",
        "726674 01 69 000000 0700000000000000 39000000 05000000 271643e4 0f00000000000000 00000000 \
         0100000000000000 0400000000000000 0900000000000000 0000000000000000 00000000 04 05000000 4cbb719a \
         68656c6c6f",
    ),
    (
        "RepairReply, no copy",
        "726674 01 69 000000 0700000000000000 10000000 00000000 e8365b30 0f00000000000000 01000000 02000000",
    ),
];

/// Every frame of the table, by its name.
pub(crate) fn frames() -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    FRAMES.iter().map(|(name, digits)| (*name, from_hex(digits)))
}

/// The digits of the frame with this name.
pub(super) fn pinned(name: &str) -> String {
    let found = FRAMES.iter().find(|(known, _)| *known == name);
    found.unwrap_or_else(|| panic!("no bytes are pinned for {name}")).1.replace(' ', "")
}

fn messages() -> Vec<(&'static str, PeerMessage)> {
    let last = Position { term: 3, index: 12 };
    let position = Position { term: 5, index: 90 };
    let lineage = Lineage(std::array::from_fn(|at| at as u8));
    let digest = [0xdd; 32];
    let clock = WallTime(1 << 60);
    let first =
        || Entry::new(Position { term: 0, index: 1 }, LogTime(0), EntryKind::BootstrapEntry, Bytes::from("form"));
    let no_op = NewEntry::of_engine(EntryKind::NoOp, Bytes::new());
    let entries = vec![
        Entry::numbered(Position { term: 4, index: 13 }, LogTime(1000), 60, no_op),
        Entry::numbered(Position { term: 4, index: 14 }, LogTime(2000), 60, NewEntry::command(None, b"hello")),
        Entry::numbered(Position { term: 4, index: 15 }, LogTime(2001), 61, NewEntry::command(None, &[1, 2])),
    ];
    let raft = PeerMessage::Raft;
    let chunk = Bytes::from("chunk");
    let request = ForwardId { incarnation: 6, number: 41 };
    let answered = |answer| PeerMessage::ForwardReply { request, answer };
    let refused = |refusal| answered(ForwardAnswer::Refused(refusal));
    vec![
        ("Lineage", PeerMessage::Lineage(lineage)),
        ("LineageRefused", PeerMessage::LineageRefused(lineage)),
        ("DeletionQuery", PeerMessage::DeletionQuery),
        ("Versions", PeerMessage::Versions { range: Some(VersionRange { oldest: 1, newest: 3 }), limit: Some(2) }),
        ("FormatNeeded", PeerMessage::FormatNeeded { format: Format(2), release: "1.1.0".into() }),
        ("Trial", PeerMessage::Trial),
        ("Deleted", PeerMessage::Deleted(lineage)),
        ("Introduce, not bootstrapped", PeerMessage::Introduce { digest, bootstrapped: None }),
        ("Introduce, bootstrapped", PeerMessage::Introduce { digest, bootstrapped: Some(lineage) }),
        ("BootstrapEntryRequest", PeerMessage::BootstrapEntryRequest { digest: Some(digest) }),
        ("BootstrapEntry", PeerMessage::BootstrapEntry { lineage, is_chosen: true, entry: first() }),
        ("BootstrapRefused", PeerMessage::BootstrapRefused { reason: "other members".to_owned() }),
        (
            "NotMember",
            PeerMessage::NotMember { index: 9, leader: Some((ServerId(2), "b:2".into())), reason: "wait".into() },
        ),
        ("PlaceRequest", PeerMessage::PlaceRequest { lineage: Some(lineage) }),
        (
            "NamedBootstrap",
            PeerMessage::NamedBootstrap { digest, ballot: Ballot { number: 3, coordinator: ServerId(2) } },
        ),
        ("PreVote", raft(Message::PreVote { campaign_term: 4, last })),
        ("PreVoteReply", raft(Message::PreVoteReply { term: 3, campaign_term: 4, granted: true })),
        ("Vote", raft(Message::Vote { term: 4, last, is_transfer: true })),
        ("VoteReply", raft(Message::VoteReply { term: 4, granted: false, clock })),
        ("Append, empty", raft(Message::Append { term: 4, number: 8, previous: last, commit: 10, entries: vec![] })),
        ("Append, of three", append(12, entries)),
        ("AppendReply, matched", {
            let outcome = AppendOutcome::Matched { through: 15 };
            raft(Message::AppendReply { term: 4, number: 9, outcome })
        }),
        ("AppendReply, conflict", {
            let hint = Position { term: 2, index: 10 };
            let outcome = AppendOutcome::Conflict { previous: 12, hint, last: 11 };
            raft(Message::AppendReply { term: 4, number: 9, outcome })
        }),
        ("Heartbeats", {
            let row = |group, term, round, commit, log_time| HeartbeatRow { group, term, round, commit, log_time };
            let rows = vec![row(GROUP, 4, 33, 15, LogTime(1_500_000_000)), row(GroupId(9), 5, 2, 0, LogTime(0))];
            PeerMessage::Heartbeats(rows)
        }),
        ("HeartbeatReplies", {
            let row = |group, term, round, promise| HeartbeatReplyRow { group, term, round, promise, clock };
            PeerMessage::HeartbeatReplies(vec![row(GROUP, 4, 33, 10_000_000), row(GroupId(9), 5, 0, 0)])
        }),
        ("TimeoutNow", raft(Message::TimeoutNow { term: 4 })),
        ("Removed", raft(Message::Removed { index: 15 })),
        ("LogStart", {
            let mut start = Box::new(SnapshotMeta { file_bytes: 0, file_crc: 0, hashes_end: 0, ..snapshot_meta() });
            start.configuration.members[1].is_witness = true;
            raft(Message::LogStart { term: 6, number: 2, start })
        }),
        ("SnapshotStart", {
            PeerMessage::SnapshotStart { term: 6, number: 2, meta: snapshot_meta(), bootstrap_entry: first() }
        }),
        ("SnapshotChunk", {
            let crc = crc32c::crc32c(&chunk);
            PeerMessage::SnapshotChunk { position, offset: 1024, crc, bytes: chunk }
        }),
        ("SnapshotProgress", {
            let (written_bytes, is_installed) = (1029, false);
            PeerMessage::SnapshotProgress { term: 6, number: 2, position, written_bytes, is_installed }
        }),
        ("SnapshotRefused", {
            PeerMessage::SnapshotRefused { term: 6, number: 2, position, reason: SnapshotRefusal::Stale }
        }),
        ("SnapshotWanted", PeerMessage::SnapshotWanted { number: 2, ranges: vec![512..600, 1000..1029] }),
        ("SnapshotRequest", PeerMessage::SnapshotRequest { through: 90 }),
        ("Forward", {
            let proposals = vec![NewEntry::command(None, b"hello"), NewEntry::command(None, &[1, 2])];
            PeerMessage::Forward { request, previous: Some(ForwardId { number: 1, ..request }), term: 4, proposals }
        }),
        ("ForwardReply, taken", answered(ForwardAnswer::Taken(Position { term: 4, index: 14 }))),
        ("ForwardReply, not the leader", refused(ForwardRefusal::NotLeader(Some(ServerId(2))))),
        ("ForwardReply, leader unknown", refused(ForwardRefusal::NotLeader(None))),
        ("ForwardReply, overloaded", refused(ForwardRefusal::Overloaded)),
        ("ForwardReply, too large", refused(ForwardRefusal::TooLarge)),
        ("ForwardReply, disk full", refused(ForwardRefusal::DiskFull)),
        ("ForwardReply, transferring", refused(ForwardRefusal::Transferring)),
        ("ReadIndex", PeerMessage::ReadIndex { request, term: 4 }),
        ("ReadIndexReply", PeerMessage::ReadIndexReply { request, index: Some(15) }),
        ("ReadIndexReply, refused", PeerMessage::ReadIndexReply { request, index: None }),
        ("ServerHeartbeat", {
            let idle = vec![(GROUP, Some(Position { term: 4, index: 15 })), (GroupId(8), None)];
            PeerMessage::ServerHeartbeat(ServerHeartbeat { load: Load { leads: 2, votes: 6 }, idle })
        }),
        ("Newcomer", PeerMessage::Newcomer(Incarnation { number: 6, nonce: 7, mac: [0xa2; 16] })),
        ("Disproof", {
            let [newcomer, other] =
                [(7, 0xa2), (8, 0xa3)].map(|(nonce, mac)| Incarnation { number: 6, nonce, mac: [mac; 16] });
            PeerMessage::Disproof { newcomer, disproof: Some(other) }
        }),
        ("DigestQuery", PeerMessage::DigestQuery { index: 15 }),
        ("DigestReport", {
            let digest = StateDigest { host: HostDigest([0xdd; 32]), sessions: 0x0102_0304 };
            PeerMessage::DigestReport { index: 15, incarnation: 6, digest: Some(digest) }
        }),
        ("DigestReport, none", PeerMessage::DigestReport { index: 15, incarnation: 6, digest: None }),
        ("RepairRequest", PeerMessage::RepairRequest { from: 15, through: 17, wants_snapshot: true }),
        ("RepairReply", {
            let entry = Entry::new(Position { term: 4, index: 15 }, LogTime(9), EntryKind::Commands, "hello".into());
            PeerMessage::RepairReply { from: 15, entries: Ok(vec![entry]) }
        }),
        ("RepairReply, no copy", PeerMessage::RepairReply { from: 15, entries: Err(NoCopy::Compacted) }),
    ]
}

#[test]
fn the_frame_of_every_message_is_pinned() {
    for (name, message) in messages() {
        let group = if message.kind().is_of_all_groups() { OF_ALL_GROUPS } else { GROUP };
        let frame = message.encode().into_frame(group);
        assert_eq!(hex(&frame.to_bytes()), pinned(name), "{name}");
        assert_eq!(frame.len(), frame.to_bytes().len(), "{name}");
        let mut cutter = FrameCutter::default();
        let received = cutter.next(&mut frame.to_bytes(), MAX_FRAME_BYTES).unwrap().unwrap();
        assert_eq!((received.kind, received.group), (message.kind(), group));
        let read = PeerMessage::decode(received.kind, &received.metadata, received.payload).unwrap();
        assert_eq!(read, message, "{name}");
    }
}

#[test]
fn the_frames_of_the_handshake_are_pinned() {
    let earlier = Incarnation { number: 5, nonce: 0xbeef, mac: [0xa1; 16] };
    let mut from = Book::new(2, 6);
    from.local.incarnation = Incarnation { number: 6, nonce: 0x00ab_cdef, mac: [0xa2; 16] };
    from.local.newest_format = Format(3);
    from.local.address = "b:2".to_owned();
    from.history = vec![earlier];
    let mut to = Book::new(1, 9).remembering(from.local.identity, earlier);
    to.local.incarnation = Incarnation { number: 9, nonce: 0x99, mac: [0xa3; 16] };

    let mut dialler = Side::dial(from, 1, Purpose::Messages, limits());
    let mut acceptor = Side::accept(to, limits());
    for name in ["Hello", "Welcome", "Confirm", "Ready"] {
        let bytes = dialler.take_bytes();
        assert_eq!(hex(&bytes), pinned(name));
        acceptor.receive(bytes);
        std::mem::swap(&mut dialler, &mut acceptor);
    }
    exchange(&mut dialler, &mut acceptor);
    assert!(dialler.established().is_some() && acceptor.established().is_some());

    let mut connection =
        Connection::dial(dialler.book.local, Some(ServerId(1)), None, Purpose::Messages, limits(), NOW);
    connection.next_frame(NOW).unwrap();
    connection.refuse(&Refusal::new(RefusalKind::Cluster, "another cluster"));
    assert_eq!(hex(&connection.next_frame(NOW).unwrap().to_bytes()), pinned("Refused"));
}

#[test]
fn the_frames_of_a_fragmented_message_are_pinned() {
    let payload = Bytes::from(vec![0x55; 128 << 10]);
    let mut large = entry(13, 4, EntryKind::Commands, payload);
    large.log_time = LogTime(1000);
    let encoded = append(12, vec![large]).encode();
    let mut fragmenter = super::super::fragment::Fragmenter::new(encoded, GROUP, 0);
    // Header, the message's number, kind, metadata length, length, and the offset of the piece. Its CRC follows.
    let heads = [
        "726674 01 40 000000 0700000000000000 19000000 cbff0100 445ca6e9 0000000000000000 24 55000000 55000200 00000000",
        "726674 01 40 000000 0700000000000000 19000000 8a000000 c9d83a81 0000000000000000 24 55000000 55000200 cbff0100",
    ];
    for head in heads {
        let frame = fragmenter.next_frame().unwrap();
        assert_eq!(hex(&frame.head[..49]), head.replace(' ', ""));
        let piece: Bytes = frame.payloads.iter().flatten().copied().collect();
        assert_eq!(frame.head[49..], crc32c::crc32c(&piece).to_le_bytes());
    }
    assert_eq!(fragmenter.next_frame(), None);
}

#[test]
fn every_kind_of_frame_is_pinned_and_has_its_own_number() {
    for kind in FrameKind::ALL {
        assert_eq!(FrameKind::from_number(kind as u8), Some(kind));
        let number = format!("{:02x}", kind as u8);
        let is_pinned = FRAMES.iter().any(|(_, frame)| frame.split(' ').nth(2) == Some(&number));
        assert!(is_pinned || kind == FrameKind::Fragment, "{kind:?}");
    }
    assert_eq!(FrameKind::from_number(0), None);
}
