//! Connections between an operator and a server: their bytes, as docs/wire-format.md defines them, their roles, and their
//! limits. A separate program that follows only that page made the table, as in `golden.rs`. The status of a group is pinned
//! without its frame, because it grows at its end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::super::frame::MAX_FRAME_BYTES;
use super::super::kind::FrameKind;
use super::super::{
    Connection, OperatorAnswer, OperatorClient, OperatorConnection, OperatorReply, OperatorRequest, RefusalKind,
    Violation,
};
use super::golden::pinned;
use super::samples::{from_hex, hex, member};
use super::{Book, CHALLENGE, ConnectionEvent, GROUP, NOW, Purpose, Side, limits};
use crate::types::{
    Change, ClusterId, Configuration, ConsistencyCheck, DigestAnswer, Divergence, Election, ElectionReason, EventKind,
    EventReport, GroupId, GroupSettings, GroupStatus, GroupSummary, HostDigest, Identity, Incarnation, LogLevel,
    LogTime, Member, MemberChange, MemberRole, NotApplied, Outcome, PeerLink, Role, ServerHealth, ServerId,
    ServerStatus, StateDigest, Subject, Unknown,
};

/// A name, and the frame.
pub(super) const FRAMES: &[(&str, &str)] = &[
    (
        "OperatorHello",
        "726674 01 06 000000 0000000000000000 18000000 00000000 d02c70e2 0100010004000000 0000000064656d6f \
         0100000000000000",
    ),
    ("OperatorWelcome", "726674 01 07 000000 0000000000000000 0a000000 00000000 a5193ebb 0100010000000000 0000"),
    (
        "request: server status",
        "726674 01 70 000000 0000000000000000 0c000000 00000000 fa923f65 0000000007000000 00000000",
    ),
    ("request: group status", "726674 01 70 000000 0700000000000000 04000000 00000000 4f1144ee 01000000"),
    (
        "request: change members",
        "726674 01 70 000000 0700000000000000 aa000000 00000000 3ef0b76e 0200000007000000 0000000000000000 \
         0400000000000000 0000000001030000 0000000000643a34 0100000000000000 6301000000030000 0000000000020000 \
         0002000000000000 0000000000030000 0002000000000000 0009040000000200 0000000000000300 000000000000653a \
         3505000000020000 0000000000010000 0000000000780600 0000000000000000 000000a0b8304603 0000001000000000 \
         010000f2052a0100 0000",
    ),
    ("request: cancel change", "726674 01 70 000000 0700000000000000 04000000 00000000 ce322351 03000000"),
    (
        "request: transfer leadership",
        "726674 01 70 000000 0700000000000000 15000000 00000000 9b3da22c 0400000001020000 000000000000f205 2a01000000",
    ),
    ("request: cancel transfer", "726674 01 70 000000 0700000000000000 04000000 00000000 bc206695 05000000"),
    (
        "request: check consistency",
        "726674 01 70 000000 0700000000000000 0c000000 00000000 8cfbac88 0600000000f2052a 01000000",
    ),
    ("request: snapshot", "726674 01 70 000000 0700000000000000 04000000 00000000 3d03012a 07000000"),
    (
        "answer: server status",
        "726674 01 71 000000 0000000000000000 a5000000 00000000 44aa213d 0000000001000000 0000000011111111 \
         1111111111111111 1111111109000000 0000000099000000 00000000a3a3a3a3 a3a3a3a3a3a3a3a3 a3a3a3a301002100 \
         0000000000000000 1000000000000200 0000000000000200 0000000000000300 0000000000000100 0000000000000700 \
         0000000000000100 0000050000000000 0000010200000000 0000001400000000 0000001200000000 0000000001080000 \
         0000000000",
    ),
    (
        "answer: group status",
        "0100000004000000 0500000000000000 0101000000000000 0014000000000000 0013000000000000 0012000000000000 \
         0011000000000000 0003000000000000 0015000000000000 0014000000000000 0002000000000000 0001030000000000 \
         0000776879000102 0000000000000001 0000000000000000 0000000111111111 1111111111111111 1111111103000000 \
         00000000613a3100 0000000000000000 0200000000000000 0100000000222222 2222222222222222 2222222222030000 \
         0000000000623a32 0100000000000000 6300000000000000 0000010000000000 0000090000000000 0000000000000000 \
         00000000a0b83046 0300000010000000 0001000100000000 0000000200000000 0000000900000000 0000000102000000 \
         0000000001100000 0000000000010f00 00000000000001dd dddddddddddddddd dddddddddddddddd dddddddddddddddd \
         dddddddddddddd07 0000000300000000 0000000100000000 00000000000000dd dddddddddddddddd dddddddddddddddd \
         dddddddddddddddd dddddddddddddd07 0000000200000000 0000000100000003 0000000000000002 000000010f000000 \
         0000000001dddddd dddddddddddddddd dddddddddddddddd dddddddddddddddd dddddddddd070000 0003000000000000 \
         0001000000000000 0000000000dddddd dddddddddddddddd dddddddddddddddd dddddddddddddddd dddddddddd070000 \
         0002000000000000 0001000000030000 0000000000020000 000000",
    ),
    (
        "answer: invalid",
        "726674 01 71 000000 0700000000000000 16000000 00000000 2320ee30 0200000000000000 0900000002000000 \
         000000006e6f",
    ),
    ("answer: unknown", "726674 01 71 000000 0700000000000000 0c000000 00000000 6c9b2456 0200000001000000 02000000"),
    (
        "answer: snapshot taken",
        "726674 01 71 000000 0700000000000000 18000000 00000000 eb2ca580 0200000002000000 1200000000000000 \
         0300000000000000",
    ),
    (
        "answer: members changed",
        "726674 01 71 000000 0700000000000000 10000000 00000000 14e20797 0200000003000000 1200000000000000",
    ),
    (
        "answer: change cancelled",
        "726674 01 71 000000 0700000000000000 10000000 00000000 84ce5201 0200000004000000 1200000000000000",
    ),
    (
        "answer: leadership transferred",
        "726674 01 71 000000 0700000000000000 10000000 00000000 001355b4 0200000005000000 0200000000000000",
    ),
    (
        "answer: transfer cancelled",
        "726674 01 71 000000 0700000000000000 10000000 00000000 506fc7e7 0200000006000000 0200000000000000",
    ),
    (
        "answer: replicas compared",
        "726674 01 71 000000 0700000000000000 85000000 00000000 ea6ec6ac 0200000007000000 0f00000000000000 \
         01dddddddddddddd dddddddddddddddd dddddddddddddddd dddddddddddddddd dd07000000030000 0000000000010000 \
         0000000000000000 00dddddddddddddd dddddddddddddddd dddddddddddddddd dddddddddddddddd dd07000000020000 \
         0000000000010000 0003000000000000 0002000000",
    ),
    (
        "answer: ask the leader",
        "726674 01 71 000000 0700000000000000 17000000 00000000 bdab5f33 0300000002000000 0000000003000000 \
         00000000623a32",
    ),
    ("request: health", "726674 01 70 000000 0700000000000000 04000000 00000000 11d845c5 08000000"),
    ("request: events", "726674 01 70 000000 0700000000000000 08000000 00000000 b3bd2cf7 0900000001000000"),
    ("request: metrics", "726674 01 70 000000 0700000000000000 04000000 00000000 90fb227a 0a000000"),
    ("request: settings", "726674 01 70 000000 0700000000000000 04000000 00000000 285167a7 0b000000"),
    (
        "answer: health",
        "726674 01 71 000000 0700000000000000 38000000 00000000 fd1f1240 0400000001000101 0000000000000002 \
         0000000000000001 0000000000000002 0000000000000001 fa00000000000000 2800000000000000",
    ),
    (
        "answer: events",
        "726674 01 71 000000 0700000000000000 56000000 00000000 c4c05147 0500000001000000 0000000063000000 \
         0000000001000000 0800000001070000 0000000000010200 0000000000000103 0000000000000001 0000000000000001 \
         0100000002000000 0000000002000000 000000006e6f",
    ),
    (
        "answer: metrics",
        "726674 01 71 000000 0700000000000000 17000000 00000000 1c7f6426 0600000001000000 0000000003000000 \
         00000000612031",
    ),
    (
        "answer: settings",
        "726674 01 71 000000 0700000000000000 1e000000 00000000 c0756ffd 0700000001000000 0000000001000000 \
         0000000061010000 000000000031",
    ),
];

/// The whole frames of the table, by their names.
pub(crate) fn frames() -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    let pinned = FRAMES.iter().filter(|(name, _)| *name != "answer: group status");
    let pinned = pinned.map(|(name, digits)| (*name, from_hex(digits)));
    let status = asked().1.answer(GROUP, OperatorAnswer::GroupStatus(Box::new(group_status())));
    pinned.chain([("answer: group status", status[0].to_bytes().to_vec())])
}

fn requests() -> Vec<(&'static str, OperatorRequest)> {
    let (id, role, timeout) = (ServerId(2), MemberRole::Voter, Duration::from_secs(5));
    let changes = vec![
        MemberChange::Add { id: ServerId(4), role, priority: 1, address: "d:4".into(), metadata: b"c".to_vec() },
        MemberChange::Remove { id: ServerId(3) },
        MemberChange::SetRole { id, role },
        MemberChange::SetPriority { id, priority: 9 },
        MemberChange::SetAddress { id, address: "e:5".into() },
        MemberChange::SetMetadata { id, metadata: b"x".to_vec() },
        MemberChange::SetSettings(GroupSettings::default()),
    ];
    vec![
        ("request: server status", OperatorRequest::ServerStatus { from: GROUP }),
        ("request: group status", OperatorRequest::GroupStatus),
        ("request: change members", OperatorRequest::ChangeMembers { changes, timeout }),
        ("request: cancel change", OperatorRequest::CancelChange),
        ("request: transfer leadership", OperatorRequest::TransferLeadership { to: Some(id), timeout }),
        ("request: cancel transfer", OperatorRequest::CancelTransfer),
        ("request: check consistency", OperatorRequest::CheckConsistency { timeout }),
        ("request: snapshot", OperatorRequest::Snapshot),
        ("request: health", OperatorRequest::Health),
        ("request: events", OperatorRequest::Events { least: LogLevel::Warning }),
        ("request: metrics", OperatorRequest::Metrics),
        ("request: settings", OperatorRequest::Settings),
    ]
}

fn consistency_check() -> ConsistencyCheck {
    let digest = StateDigest { host: HostDigest([0xdd; 32]), sessions: 7 };
    let answers = [DigestAnswer::Given(digest), DigestAnswer::Unable, DigestAnswer::Missing];
    ConsistencyCheck { index: 15, majority: Some(digest), replicas: (1..).map(ServerId).zip(answers).collect() }
}

fn group_status() -> GroupStatus {
    let members = vec![
        Member { priority: 1, ..member(1, MemberRole::Voter, "a:1", b"") },
        Member { priority: 0, ..member(2, MemberRole::Learner, "b:2", b"c") },
    ];
    let configuration = Configuration { members, removed: vec![ServerId(9)], ..Configuration::default() };
    GroupStatus {
        role: Role::Leader,
        term: 5,
        leader: Some(ServerId(1)),
        commit: 20,
        delivered: 19,
        applied: 18,
        applied_revision: 17,
        first: 3,
        last: 21,
        durable: 20,
        snapshot: 2,
        stopped: Some("why".into()),
        not_bootstrapped: None,
        configuration: Some(Arc::new(configuration)),
        followers: vec![(ServerId(2), 9)],
        transferring_to: Some(ServerId(2)),
        removed: Some(16),
        consistency_check: Some(Arc::new(consistency_check())),
        divergence: Some(Arc::new(Divergence { check: consistency_check(), own: None })),
        ..GroupStatus::default()
    }
}

fn answers() -> Vec<(&'static str, OperatorAnswer)> {
    let server = ServerStatus {
        id: ServerId(1),
        identity: Identity([0x11; 16]),
        incarnation: Incarnation { number: 9, nonce: 0x99, mac: [0xa3; 16] },
        ready: true,
        stopped: None,
        log_writes: 33,
        log_bytes: 1 << 20,
        connected_peers: vec![ServerId(2), ServerId(3)],
    };
    let (role, leader) = (Role::Follower, Some(ServerId(2)));
    let summary = GroupSummary { id: GROUP, role, term: 5, leader, commit: 20, applied: 18, is_stopped: false };
    let heard_peers = vec![ServerId(2)];
    let links = vec![PeerLink { peer: ServerId(2), round_trip_us: Some(250), queued_bytes: 40 }];
    let health =
        ServerHealth { is_disk_full: true, is_disk_stalled: false, is_directory_refused: true, heard_peers, links };
    let (ended, index, to) = (OperatorAnswer::Ended, 18, ServerId(2));
    vec![
        ("answer: server status", {
            OperatorAnswer::ServerStatus { server, groups: vec![summary], next: Some(GroupId(8)) }
        }),
        ("answer: group status", OperatorAnswer::GroupStatus(Box::new(group_status()))),
        ("answer: invalid", ended(Outcome::NotApplied(NotApplied::Invalid("no".into())))),
        ("answer: unknown", ended(Outcome::Unknown(Unknown::Stopped))),
        ("answer: snapshot taken", ended(Outcome::SnapshotTaken { index, revision: 3 })),
        ("answer: members changed", ended(Outcome::MembersChanged { index })),
        ("answer: change cancelled", ended(Outcome::ChangeCancelled { index })),
        ("answer: leadership transferred", ended(Outcome::LeadershipTransferred { to })),
        ("answer: transfer cancelled", ended(Outcome::TransferCancelled { to })),
        ("answer: replicas compared", ended(Outcome::ConsistencyChecked(Arc::new(consistency_check())))),
        ("answer: ask the leader", OperatorAnswer::AskLeader { leader: to, address: "b:2".into() }),
        ("answer: health", OperatorAnswer::Health(health)),
        ("answer: events", OperatorAnswer::Events(vec![event(99, "no")])),
        ("answer: metrics", OperatorAnswer::Metrics(vec!["a 1".into()])),
        ("answer: settings", OperatorAnswer::Settings(vec![("a".into(), "1".into())])),
    ]
}

fn event(at_ms: u64, text: &str) -> EventReport {
    let (level, kind) = (LogLevel::Warning, EventKind::Refused);
    // No real event has all of these.
    let election =
        Some(Election { term: 3, leader: ServerId(1), reason: Some(ElectionReason::LeaderDied(ServerId(2))) });
    EventReport { at_ms, level, kind, group: Some(GROUP), peer: Some(ServerId(2)), election, text: text.into() }
}

/// The group in the header of a frame about it.
fn group_of(name: &str) -> GroupId {
    if name.ends_with("server status") { GroupId(0) } else { GROUP }
}

fn cluster() -> ClusterId {
    ClusterId::new("demo").unwrap()
}

/// Both ends of a connection, after the welcome.
fn met() -> (OperatorClient, OperatorConnection) {
    let (mut client, _) = OperatorClient::dial(&cluster(), None, None);
    let (mut server, welcome) = OperatorConnection::welcome(ServerId(1));
    server.sent(welcome.len());
    assert_eq!(client.receive(&mut welcome.to_bytes()), Ok(Some(OperatorReply::Welcome(ServerId(1)))));
    (client, server)
}

/// Both ends, after a request.
fn asked() -> (OperatorClient, OperatorConnection) {
    let (client, mut server) = met();
    let request = OperatorClient::request(GROUP, &OperatorRequest::Snapshot).unwrap();
    assert_eq!(server.receive(request.to_bytes()), Ok(Some((GROUP, OperatorRequest::Snapshot))));
    (client, server)
}

#[test]
fn the_frames_between_operator_and_server_are_pinned() {
    let (_, hello) = OperatorClient::dial(&cluster(), Some(ServerId(1)), None);
    assert_eq!(hex(&hello.to_bytes()), pinned("OperatorHello"));
    let (_, welcome) = OperatorConnection::welcome(ServerId(1));
    assert_eq!(hex(&welcome.to_bytes()), pinned("OperatorWelcome"));
    for (name, request) in requests() {
        let (_, mut server) = met();
        let frame = OperatorClient::request(group_of(name), &request).unwrap();
        assert_eq!(hex(&frame.to_bytes()), pinned(name), "{name}");
        assert_eq!(server.receive(frame.to_bytes()), Ok(Some((group_of(name), request))), "{name}");
    }
    for (name, answer) in answers() {
        let (mut client, mut server) = asked();
        let frames = server.answer(group_of(name), answer.clone());
        assert_eq!(frames.len(), 1);
        assert!(hex(&frames[0].to_bytes()).contains(&pinned(name)), "{name}");
        let reply = client.receive(&mut frames[0].to_bytes());
        assert_eq!(reply, Ok(Some(OperatorReply::Answer(group_of(name), answer))), "{name}");
    }
}

/// What server 1 makes of the first frame of a dialler with this certificate.
fn first_event(hello: Bytes, authenticated: Option<Subject>) -> ConnectionEvent {
    let mut acceptor = Side::accept(Book::new(1, 1), limits());
    acceptor.connection = Connection::accept(acceptor.book.local.clone(), authenticated, CHALLENGE, limits(), NOW);
    acceptor.receive(hello);
    assert!(acceptor.established().is_none());
    acceptor.events.remove(0)
}

fn refusal_kind(event: &ConnectionEvent) -> Option<RefusalKind> {
    match event {
        ConnectionEvent::Refused { refusal, .. } => Some(refusal.kind),
        _ => None,
    }
}

fn hello(cluster: &str, to: Option<u64>) -> Bytes {
    OperatorClient::dial(&ClusterId::new(cluster).unwrap(), to.map(ServerId), None).1.to_bytes()
}

#[test]
fn a_certificate_is_good_for_one_role() {
    let (member, operator) = (Subject::Server(ServerId(2)), Subject::Operator);
    for (authenticated, is_admitted) in [(None, true), (Some(operator), true), (Some(member), false)] {
        let event = first_event(hello("demo", Some(1)), authenticated);
        assert_eq!(event == ConnectionEvent::Operator, is_admitted, "{authenticated:?}");
        assert_eq!(refusal_kind(&event), (!is_admitted).then_some(RefusalKind::Certificate), "{authenticated:?}");
    }
    // An operator that says that it is server 2.
    let mut posing = Side::dial(Book::new(2, 1), 1, Purpose::Messages, limits());
    assert_eq!(refusal_kind(&first_event(posing.take_bytes(), Some(operator))), Some(RefusalKind::Certificate));
    // An operator that waits at the address of server 1, for members and for other operators.
    let (_, welcome) = OperatorConnection::welcome(ServerId(1));
    for (authenticated, is_accepted) in [(operator, false), (member, false), (Subject::Server(ServerId(1)), true)] {
        let (mut client, _) = OperatorClient::dial(&cluster(), None, Some(authenticated));
        let reply = client.receive(&mut welcome.to_bytes()).unwrap().unwrap();
        assert_eq!(reply == OperatorReply::Welcome(ServerId(1)), is_accepted, "{reply:?}");
    }
}

#[test]
fn an_operator_finds_only_its_own_cluster_and_server() {
    assert_eq!(first_event(hello("demo", None), None), ConnectionEvent::Operator);
    assert_eq!(refusal_kind(&first_event(hello("other", None), None)), Some(RefusalKind::Cluster));
    assert_eq!(refusal_kind(&first_event(hello("demo", Some(2)), None)), Some(RefusalKind::WrongServer));
    let (mut client, _) = OperatorClient::dial(&cluster(), Some(ServerId(2)), None);
    let reply = client.receive(&mut OperatorConnection::welcome(ServerId(1)).1.to_bytes()).unwrap().unwrap();
    assert!(matches!(reply, OperatorReply::Refused(refusal) if refusal.kind == RefusalKind::WrongServer));
}

#[test]
fn an_operator_sends_one_request_at_a_time() {
    let request = OperatorClient::request(GROUP, &OperatorRequest::Snapshot).unwrap().to_bytes();
    let not_allowed = Err(Violation::NotAllowed { kind: FrameKind::OperatorRequest });
    let (_, mut server) = met();
    assert_eq!(server.receive([&request[..], &request[..]].concat().into()), not_allowed);
    let (_, mut server) = asked();
    assert_eq!(server.receive(request.clone()), not_allowed);
    // It must also receive the answer first: a server keeps no second one.
    let (_, mut server) = asked();
    let answer = server.answer(GROUP, OperatorAnswer::Ended(Outcome::Unknown(Unknown::Closed)));
    server.sent(answer[0].len() - 1);
    assert_eq!(server.receive(request.clone()), not_allowed);
    server.sent(1);
    assert!(server.receive(request).is_ok_and(|request| request.is_some()));
}

#[test]
fn a_malformed_request_is_a_violation() {
    let of = |group, request: &OperatorRequest| OperatorClient::request(group, request).unwrap();
    let status = OperatorRequest::ServerStatus { from: GROUP };
    let kind = FrameKind::OperatorRequest;
    assert_eq!(met().1.receive(of(GROUP, &status).to_bytes()), Err(Violation::Value { kind, field: "group" }));
    // A hello is no request.
    let again = FrameKind::OperatorHello;
    assert_eq!(met().1.receive(hello("demo", None)), Err(Violation::NotAllowed { kind: again }));
    let good = of(GROUP, &requests()[2].1).to_bytes();
    for bit in 0..good.len() * 8 {
        let mut changed = good.to_vec();
        changed[bit / 8] ^= 1 << (bit % 8);
        // With a changed length, the server can also wait for more bytes.
        assert!(!matches!(met().1.receive(changed.into()), Ok(Some(_))), "bit {bit}");
    }
    // Nothing is kept for a request that is too long: its header is enough to refuse it.
    let mut long = good.to_vec();
    long[16..20].copy_from_slice(&(64_u32 << 10).to_le_bytes());
    let refused = met().1.receive(Bytes::from(long).slice(..28));
    assert!(matches!(refused, Err(Violation::FrameTooLong { limit: OperatorRequest::MAX_BYTES, .. })), "{refused:?}");
    let changes = vec![MemberChange::SetMetadata { id: ServerId(1), metadata: vec![0; 64 << 10] }];
    let long = OperatorRequest::ChangeMembers { changes, timeout: Duration::ZERO };
    assert_eq!(OperatorClient::request(GROUP, &long), None);
}

#[test]
fn no_answer_controls_the_terminal_of_an_operator() {
    let mut status = group_status();
    let mut configuration = Configuration::clone(status.configuration.as_ref().unwrap());
    configuration.members[0].address = "\x1b[2J:1".into();
    status.configuration = Some(Arc::new(configuration));
    let leader = OperatorAnswer::AskLeader { leader: ServerId(1), address: "\x1b[2J:1".into() };
    for answer in [OperatorAnswer::GroupStatus(Box::new(status)), leader] {
        let (mut client, mut server) = asked();
        let reply = client.receive(&mut server.answer(GROUP, answer)[0].to_bytes()).unwrap();
        let shown = match reply {
            Some(OperatorReply::Answer(_, OperatorAnswer::GroupStatus(status))) => {
                status.configuration.unwrap().members[0].address.clone()
            }
            Some(OperatorReply::Answer(_, OperatorAnswer::AskLeader { address, .. })) => address,
            other => panic!("{other:?}"),
        };
        assert_eq!(shown, "\u{fffd}[2J:1");
    }
}

#[test]
fn lists_of_texts_are_limited_and_plain() {
    let text = "\x1b[2J\n".repeat(1000);
    for answer in [
        OperatorAnswer::Events((0..2000).map(|at_ms| event(at_ms, &text)).collect()),
        OperatorAnswer::Metrics(vec![text.clone(); 2000]),
        OperatorAnswer::Settings(vec![(text.clone(), text.clone()); 2000]),
    ] {
        let (mut client, mut server) = asked();
        let frames = server.answer(GROUP, answer);
        assert!((200 << 10..=257 << 10).contains(&frames.iter().map(|frame| frame.len()).sum::<usize>()));
        let reply = frames.iter().find_map(|frame| client.receive(&mut frame.to_bytes()).unwrap());
        let texts = match reply {
            Some(OperatorReply::Answer(_, OperatorAnswer::Events(events))) => {
                assert_eq!(events.last().unwrap().at_ms, 1999, "the latest ones stay");
                events.into_iter().map(|event| event.text).collect()
            }
            Some(OperatorReply::Answer(_, OperatorAnswer::Metrics(lines))) => lines,
            Some(OperatorReply::Answer(_, OperatorAnswer::Settings(all))) => {
                all.into_iter().flat_map(|(name, value)| [name, value]).collect()
            }
            other => panic!("{other:?}"),
        };
        assert!(texts.iter().all(|text| text.chars().count() == 1024 && !text.contains(char::is_control)));
    }
}

#[test]
fn the_status_of_the_largest_group_arrives() {
    let mut status = group_status();
    let longest = member(1, MemberRole::Voter, &"a".repeat(512), &[7; 1024]);
    let mut configuration = Configuration::clone(status.configuration.as_ref().unwrap());
    configuration.members = vec![longest.clone(); 2 * Configuration::MAX_MEMBERS];
    let target = vec![longest; Configuration::MAX_MEMBERS];
    configuration.change = Some(Change { target, added: Vec::new(), deadline: LogTime(1) });
    status.configuration = Some(Arc::new(configuration));
    status.stopped = Some("a\nlong reason ".repeat(1000));
    let (mut client, mut server) = asked();
    // Twice: fragmented answers are counted.
    for _ in 0..2 {
        let frames = server.answer(GROUP, OperatorAnswer::GroupStatus(Box::new(status.clone())));
        assert!(frames.len() > 4 && frames.iter().all(|frame| frame.len() <= MAX_FRAME_BYTES));
        let mut replies = frames.iter().filter_map(|frame| client.receive(&mut frame.to_bytes()).unwrap());
        let Some(OperatorReply::Answer(GROUP, OperatorAnswer::GroupStatus(read))) = replies.next() else {
            panic!("no status")
        };
        let stopped = read.stopped.as_ref().unwrap();
        assert!(stopped.starts_with("a\u{fffd}long reason") && stopped.chars().count() == 1024, "{stopped}");
        assert_eq!(GroupStatus { stopped: status.stopped.clone(), ..*read }, status);
        server.sent(frames.iter().map(|frame| frame.len()).sum());
        server.receive(OperatorClient::request(GROUP, &OperatorRequest::GroupStatus).unwrap().to_bytes()).unwrap();
    }
}
