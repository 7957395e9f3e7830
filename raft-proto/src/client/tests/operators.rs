//! Tests the encoding and size limits of operator requests and responses. New fields are appended to the group status,
//! so only its prefix is pinned.

use std::sync::Arc;
use std::time::Duration;

use super::{GROUP, frame, welcomed};
use crate::client::wire::{End, Reply};
use crate::client::{Heard, Inventory, OperatorAnswer, OperatorRequest, Stored, StoredLog};
use crate::codec;
use crate::transport::tests::samples::{hex, member};
use crate::types::{
    Certificates, Change, ClientCounts, ClientName, Configuration, ConsistencyCheck, DigestAnswer, Divergence,
    Election, ElectionReason, EventKind, EventReport, GroupId, GroupSettings, GroupStatus, GroupSummary, HostDigest,
    Identity, Incarnation, Lineage, LogLevel, LogTime, Member, MemberChange, MemberRole, NotApplied, Outcome, PeerLink,
    Position, Priority, Revocation, Role, ServerHealth, ServerId, ServerStatus, StateDigest, Unknown, WallTime,
};

/// The name and expected encoding of each sample value.
const VALUES: &[(&str, &str)] = &[
    ("request: server status", "0000000007000000 00000000"),
    ("request: group status", "01000000"),
    (
        "request: change members",
        "0200000007000000 0000000000000000 0400000000000000 0000000001030000 0000000000643a34 0100000000000000 \
         6301000000030000 0000000000020000 0002000000000000 0000000000030000 0002000000000000 0009040000000200 \
         0000000000000300 000000000000653a 3505000000020000 0000000000010000 0000000000780600 0000000000000000 \
         000000a0b8304603 0000001000000000 010000f2052a0100 0000",
    ),
    ("request: cancel change", "03000000"),
    ("request: transfer leadership", "0400000001020000 000000000000f205 2a01000000"),
    ("request: cancel transfer", "05000000"),
    ("request: check consistency", "0600000000f2052a 01000000"),
    ("request: keep replica", "1300000002000000 0000000000f2052a 01000000"),
    ("request: abandon", "1600000000f2052a 01000000"),
    ("request: snapshot", "07000000"),
    (
        "answer: server status",
        "0000000001000000 0000000011111111 1111111111111111 1111111109000000 0000000099000000 00000000a3a3a3a3 \
         a3a3a3a3a3a3a3a3 a3a3a3a301002100 0000000000000000 1000000000000200 0000000000000200 0000000000000300 \
         0000000000000000 0000000000000000 0000000000000000 0000000000000000 0000000000000000 000000000000 \
         0000000000000000 0000000000000000 0500000000000000 302e312e30 0100 \
         0000000000000700 0000000000000100 0000050000000000 0000010200000000 0000001400000000 0000001200000000 \
         0000000000 000000 03000000 01 010800 000000000000",
    ),
    (
        "answer: group status",
        "0100000004000000 0d000000 0500000000000000 0101000000000000 0014000000000000 0013000000000000 0012000000000000 \
         0011000000000000 0003000000000000 0015000000000000 0014000000000000 0002000000000000 0001030000000000 \
         0000776879000102 0000000000000001 0000000000000000 0000000111111111 1111111111111111 1111111103000000 \
         00000000613a3100 0000000000000000 00 0200000000000000 0100000000222222 2222222222222222 2222222222030000 \
         0000000000623a32 0100000000000000 6300 00 000000000000 0000010000000000 0000090000000000 0000000000000000 \
         0000000000000000 00000000a0b83046 0300000010000000 000100 0200 00000000 00 \
         0100000000 0000000200000000 0000000900000000 0000000102000000 \
         0000000001100000 0000000000010f00 00000000000001dd dddddddddddddddd dddddddddddddddd dddddddddddddddd \
         dddddddddddddd07 0000000300000000 0000000100000000 00000000000000dd dddddddddddddddd dddddddddddddddd \
         dddddddddddddddd dddddddddddddd07 0000000200000000 0000000100000003 0000000000000002 00000000010f000000 \
         0000000001dddddd dddddddddddddddd dddddddddddddddd dddddddddddddddd dddddddddd070000 0003000000000000 \
         0001000000000000 0000000000dddddd dddddddddddddddd dddddddddddddddd dddddddddddddddd dddddddddd070000 \
         0002000000000000 0001000000030000 0000000000020000 000000 0300000000000000 0400000000000000",
    ),
    ("answer: invalid", "0200000000000000 0900000002000000 000000006e6f"),
    ("answer: unknown", "0200000001000000 02000000"),
    ("answer: snapshot taken", "0200000002000000 1200000000000000 0300000000000000"),
    ("answer: members changed", "0200000003000000 1200000000000000"),
    ("answer: change cancelled", "0200000004000000 1200000000000000"),
    ("answer: leadership transferred", "0200000005000000 0200000000000000"),
    ("answer: transfer cancelled", "0200000006000000 0200000000000000"),
    (
        "answer: replicas compared",
        "0200000007000000 0f00000000000000 01dddddddddddddd dddddddddddddddd dddddddddddddddd dddddddddddddddd \
         dd07000000030000 0000000000010000 0000000000000000 00dddddddddddddd dddddddddddddddd dddddddddddddddd \
         dddddddddddddddd dd07000000020000 0000000000010000 0003000000000000 000200000000",
    ),
    ("answer: ask the leader", "0300000002000000 0000000003000000 00000000623a32"),
    ("request: health", "08000000"),
    ("request: events", "0900000001000000"),
    ("request: metrics", "0a000000"),
    ("request: settings", "0b000000"),
    ("request: set", "0c00000001000000 0000000001000000 0000000061010000 000000000031"),
    ("request: stop", "0d00000000f2052a 01000000"),
    ("request: delete", "0e00000000f2052a 01000000"),
    ("request: upgrade", "0f00000000f2052a 01000000"),
    ("request: commit index", "1000000000f2052a 01000000"),
    ("request: hold snapshot", "1100000012000000 00000000"),
    ("request: read snapshot", "1200000007000000 0900000000000000 05000000"),
    ("request: inventory", "1400000007000000 00000000"),
    ("request: check snapshot", "15000000"),
    ("answer: preparing", "0a000000 1200000000000000 0900000000000000"),
    (
        "answer: inventory",
        "0b000000 0100000000000000 11111111111111111111111111111111 00 0400000000000000 \
         0100000000000000 00000000 0200000000000000 01000000 \
         0300000000000000 02000000 aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa \
         0400000000000000 03000000 aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa \
         0500000000000000 1200000000000000 01 0000000000000000 01 0700000000000000",
    ),
    (
        "answer: held",
        "08000000aaaaaaaa aaaaaaaaaaaaaaaa aaaaaaaaaaaaaaaa aaaaaaaaaaaaaaaa aaaaaaaa09000000 0000000007000000 01",
    ),
    ("answer: piece", "0900000002000000 000000006162"),
    ("answer: group stopped", "0200000008000000"),
    ("answer: group deleted", "0200000009000000"),
    (
        "answer: health",
        "0400000001000101 0000000000000002 0000000000000001 0000000000000002 0000000000000001 fa00000000000000 \
         2800000000000000 01ffffffffffffff ff00 0200",
    ),
    (
        "answer: events",
        "0500000001000000 0000000063000000 0000000001000000 0800000001070000 0000000000010200 0000000000000103 \
         0000000000000001 0000000000000001 0100000002000000 0000000002000000 000000006e6f",
    ),
    ("answer: metrics", "0600000001000000 0000000003000000 00000000612031"),
    ("answer: settings", "0700000001000000 0000000001000000 0000000061010000 000000000031"),
];

pub(crate) fn requests() -> Vec<(&'static str, OperatorRequest)> {
    let (id, role, timeout) = (ServerId(2), MemberRole::Voter, Duration::from_secs(5));
    let changes = vec![
        MemberChange::Add {
            id: ServerId(4),
            role,
            priority: Priority(1),
            address: "d:4".into(),
            metadata: b"c".to_vec(),
        },
        MemberChange::Remove { id: ServerId(3) },
        MemberChange::SetRole { id, role },
        MemberChange::SetPriority { id, priority: Priority(9) },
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
        ("request: keep replica", OperatorRequest::KeepReplica { keep: ServerId(2), timeout }),
        ("request: abandon", OperatorRequest::Abandon { timeout }),
        ("request: snapshot", OperatorRequest::Snapshot),
        ("request: health", OperatorRequest::Health),
        ("request: events", OperatorRequest::Events { least: LogLevel::Warning }),
        ("request: metrics", OperatorRequest::Metrics),
        ("request: settings", OperatorRequest::Settings),
        ("request: set", OperatorRequest::Set { settings: vec![("a".into(), "1".into())] }),
        ("request: stop", OperatorRequest::Stop { timeout }),
        ("request: delete", OperatorRequest::Delete { timeout }),
        ("request: upgrade", OperatorRequest::Upgrade { timeout }),
        ("request: commit index", OperatorRequest::CommitIndex { timeout }),
        ("request: hold snapshot", OperatorRequest::HoldSnapshot { through: 18 }),
        ("request: read snapshot", OperatorRequest::ReadSnapshot { crc: 7, offset: 9, bytes: 5 }),
        ("request: inventory", OperatorRequest::Inventory { from: GROUP }),
        ("request: check snapshot", OperatorRequest::CheckSnapshot),
    ]
}

fn consistency_check() -> ConsistencyCheck {
    let digest = StateDigest { host: HostDigest([0xdd; 32]), sessions: 7 };
    let answers = [DigestAnswer::Given(digest), DigestAnswer::Unable, DigestAnswer::Missing];
    ConsistencyCheck {
        index: 15,
        majority: Some(digest),
        replicas: (1..).map(ServerId).zip(answers).collect(),
        chosen: None,
    }
}

fn group_status() -> GroupStatus {
    let members = vec![
        Member { priority: Priority(1), ..member(1, MemberRole::Voter, "a:1", b"") },
        Member { priority: Priority(0), ..member(2, MemberRole::Learner, "b:2", b"c") },
    ];
    let configuration = Configuration { members, removed: vec![ServerId(9)], ..Configuration::default() };

    GroupStatus {
        role: Role::Leader,
        term: 5,
        leader: Some(ServerId(1)),
        commit_index: 20,
        delivered_index: 19,
        applied_index: 18,
        applied_revision: 17,
        first_index: 3,
        last_index: 21,
        durable_index: 20,
        snapshot_index: 2,
        stopped: Some("why".into()),
        not_bootstrapped: None,
        configuration: Some(Arc::new(configuration)),
        followers: vec![(ServerId(2), 9)],
        transferring_to: Some(ServerId(2)),
        removed: Some(16),
        consistency_check: Some(Arc::new(consistency_check())),
        divergence: Some(Arc::new(Divergence {
            check: consistency_check(),
            own: None,
            first_revision: 3,
            last_revision: 4,
        })),
        ..GroupStatus::default()
    }
}

pub(crate) fn answers() -> Vec<(&'static str, OperatorAnswer)> {
    let server = ServerStatus {
        release: "0.1.0".into(),
        id: ServerId(1),
        identity: Identity([0x11; 16]),
        incarnation: Incarnation { number: 9, nonce: 0x99, mac: [0xa3; 16] },
        log_recovered: true,
        stopped: None,
        log_writes: 33,
        log_bytes: 1 << 20,
        connected_peers: vec![ServerId(2), ServerId(3)],
        clients: ClientCounts::default(),
    };

    let (role, leader) = (Role::Follower, Some(ServerId(2)));
    let summary = GroupSummary {
        automatic_checks: None,
        id: GROUP,
        role,
        term: 5,
        leader,
        commit_index: 20,
        applied_index: 18,
        health: crate::types::MemberHealth::Healthy,
        unheard_voter: None,
        logged_version: 3,
        has_vacancies: true,
    };

    let heard_peers = vec![ServerId(2)];
    let links = vec![PeerLink { peer: ServerId(2), round_trip_us: Some(250), queued_bytes: 40 }];
    let certificates = Certificates { servers: Some(-1), clients: None };
    let health = ServerHealth {
        is_disk_full: true,
        is_disk_stalled: false,
        is_directory_refused: true,
        heard_peers,
        links,
        certificates,
        certificates_due: Certificates::default(),
        directory_format: crate::types::Format::FIRST,
    };

    let (ended, index, to) = (OperatorAnswer::Ended, 18, ServerId(2));
    vec![
        ("answer: server status", {
            OperatorAnswer::ServerStatus { server, groups: vec![summary], next: Some(GroupId(8)) }
        }),
        ("answer: group status", OperatorAnswer::GroupStatus(Box::new(group_status()))),
        ("answer: invalid", ended(Outcome::NotApplied(NotApplied::InvalidState("no".into())))),
        ("answer: unknown", ended(Outcome::Unknown(Unknown::Stopped))),
        ("answer: snapshot taken", ended(Outcome::SnapshotTaken { index, revision: 3 })),
        ("answer: members changed", ended(Outcome::MembersChanged { index })),
        ("answer: change cancelled", ended(Outcome::ChangeCancelled { index })),
        ("answer: leadership transferred", ended(Outcome::LeadershipTransferred { to })),
        ("answer: transfer cancelled", ended(Outcome::TransferCancelled { to })),
        ("answer: replicas compared", ended(Outcome::ConsistencyChecked(Arc::new(consistency_check())))),
        ("answer: group stopped", ended(Outcome::GroupStopped)),
        ("answer: group deleted", ended(Outcome::GroupDeleted)),
        ("answer: ask the leader", OperatorAnswer::AskLeader { leader: to, address: "b:2".into() }),
        ("answer: health", OperatorAnswer::Health(health)),
        ("answer: events", OperatorAnswer::Events(vec![event(99, "no")])),
        ("answer: metrics", OperatorAnswer::Metrics(vec!["a 1".into()])),
        ("answer: settings", OperatorAnswer::Settings(vec![("a".into(), "1".into())])),
        (
            "answer: held",
            OperatorAnswer::Held {
                lineage: Lineage([0xaa; 32]),
                bytes: 9,
                crc: 7,
                is_disputed: true,
                is_unconfirmed: false,
            },
        ),
        ("answer: preparing", OperatorAnswer::Preparing { index, bytes: 9 }),
        ("answer: inventory", OperatorAnswer::Inventory(inventory())),
        ("answer: piece", OperatorAnswer::Piece("ab".into())),
    ]
}

fn inventory() -> Inventory {
    let (lineage, last) = (Lineage([0xaa; 32]), Position { term: 5, index: 18 });
    let log = StoredLog { lineage, last, is_running: true, members: Vec::new() };
    let groups = (1..).map(GroupId).zip([Stored::Nothing, Stored::Omitted, Stored::Deleted(lineage), Stored::Log(log)]);
    let (server, identity) = (ServerId(1), Identity([0x11; 16]));
    Inventory { server, identity, is_witness: false, groups: groups.collect(), next: Some(GROUP) }
}

fn event(at_ms: u64, text: &str) -> EventReport {
    let (level, kind) = (LogLevel::Warning, EventKind::Refused);
    // No real event sets all of these fields.
    let election =
        Some(Election { term: 3, leader: ServerId(1), reason: Some(ElectionReason::LeaderDied(ServerId(2))) });
    EventReport { at_ms, level, kind, group: Some(GROUP), peer: Some(ServerId(2)), election, text: text.into() }
}

/// Returns a response as the operator receives it.
fn received(mut answer: OperatorAnswer) -> OperatorAnswer {
    answer.shorten();
    match welcomed().receive(&mut frame(&Reply::Answer { id: 1, end: End::Operated(answer.into()) })) {
        Ok(Some(Heard::Reply(Reply::Answer { end: End::Operated(answer), .. }))) => *answer,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_encoding_of_revocations_is_pinned() {
    let name = ClientName::new("a").unwrap();
    let request = OperatorRequest::Revocations { after: Some(name) };
    assert_eq!(hex(&codec::encode(&request)), "18000000 01 0100000000000000 61".replace(' ', ""));

    let answer = OperatorAnswer::Revocations(vec![Revocation { name, time: WallTime(9), is_revoked: true }]);
    let pinned = "0d000000 0100000000000000 0100000000000000 61 0900000000000000 01";
    assert_eq!(hex(&codec::encode(&answer)), pinned.replace(' ', ""));
    assert_eq!(received(answer.clone()), answer);
}

#[test]
fn the_request_for_a_small_snapshot_is_pinned_and_restricted() {
    let request = OperatorRequest::HoldSmallSnapshot { through: 18 };
    assert_eq!(hex(&codec::encode(&request)), "1a000000 1200000000000000".replace(' ', ""));
    assert!(request.reads_data() && request.first_version() == 3);
}

#[test]
fn operator_wire_encoding_is_pinned() {
    let pinned = |name| VALUES.iter().find(|(known, _)| *known == name).unwrap().1.replace(' ', "");
    for (name, request) in requests() {
        assert_eq!(hex(&codec::encode(&request)), pinned(name), "{name}");
    }
    for (name, answer) in answers() {
        let mut digits = hex(&codec::encode(&answer));
        if name == "answer: group status" {
            digits.truncate(pinned(name).len());
        }
        assert_eq!(digits, pinned(name), "{name}");
        assert_eq!(received(answer.clone()), answer, "{name}");
    }
}

#[test]
fn control_characters_in_addresses_are_replaced() {
    let mut status = group_status();
    let mut configuration = Configuration::clone(status.configuration.as_ref().unwrap());
    configuration.members[0].address = "\x1b[2J:1".into();
    status.configuration = Some(Arc::new(configuration));
    let leader = OperatorAnswer::AskLeader { leader: ServerId(1), address: "\x1b[2J:1".into() };

    for answer in [OperatorAnswer::GroupStatus(Box::new(status)), leader] {
        let shown = match received(answer) {
            OperatorAnswer::GroupStatus(status) => status.configuration.unwrap().members[0].address.clone(),
            OperatorAnswer::AskLeader { address, .. } => address,
            other => panic!("{other:?}"),
        };
        assert_eq!(shown, "\u{fffd}[2J:1");
    }
}

#[test]
fn string_lists_are_truncated_and_sanitized() {
    let text = "\x1b[2J\n".repeat(1000);
    for mut answer in [
        OperatorAnswer::Events((0..2000).map(|at_ms| event(at_ms, &text)).collect()),
        OperatorAnswer::Metrics(vec![text.clone(); 2000]),
        OperatorAnswer::Settings(vec![(text.clone(), text.clone()); 2000]),
    ] {
        answer.shorten();
        assert!((200 << 10..=257 << 10).contains(&codec::encode(&answer).len()));
        let mut answer = received(answer);
        if let OperatorAnswer::Events(events) = &answer {
            assert_eq!(events.last().unwrap().at_ms, 1999, "the most recent events should be kept");
        }
        assert!(answer.texts().iter().all(|text| text.chars().count() == 1024 && !text.contains(char::is_control)));
    }
}

#[test]
fn largest_group_status_fits_in_a_response() {
    let mut status = group_status();
    let longest = member(1, MemberRole::Voter, &"a".repeat(512), &[7; 1024]);
    let mut configuration = Configuration::clone(status.configuration.as_ref().unwrap());
    configuration.members = vec![longest.clone(); 2 * Configuration::MAX_MEMBERS];
    let target = vec![longest; Configuration::MAX_MEMBERS];
    configuration.change = Some(Change { target, added: Vec::new(), deadline: LogTime(1) });
    status.configuration = Some(Arc::new(configuration));
    status.stopped = Some("a\nlong reason ".repeat(1000));

    let OperatorAnswer::GroupStatus(read) = received(OperatorAnswer::GroupStatus(status.clone().into())) else {
        panic!("expected a group status")
    };

    let stopped = read.stopped.as_ref().unwrap();
    assert!(stopped.starts_with("a\u{fffd}long reason") && stopped.chars().count() == 1024, "{stopped}");
    assert_eq!(GroupStatus { stopped: status.stopped.clone(), ..*read }, status);
}
