//! Tests the client wire format defined in docs/internals/client-protocol.md, and the validation on the dialing side.

use bytes::Bytes;

use super::{GROUP, cluster, frame, view, welcome, welcomed};
use crate::client::wire::{Call, End, FrameSplitter, Greeting, Party, Reply, Request, Urgency, View, Violation};
use crate::client::{Heard, Link};
use crate::transport::tests::samples::{from_hex, hex};
use crate::types::{ClientName, Consistency, NotApplied, ServerId, SessionId, Subject, Unknown};

const SESSION: SessionId = SessionId(9);

/// Returns each kind of client request with its name and encoding.
pub(crate) fn requests() -> [(&'static str, Request, &'static str); 5] {
    let (consistency, data) = (Consistency::AtLeast(5), Bytes::from_static(b"x"));
    [
        ("session", Request::Session(Some(SESSION)), "00000000 01 0900000000000000"),
        (
            "propose",
            Request::Propose {
                sequence: 2,
                lowest_outstanding: 1,
                min_version: 3,
                timeout_ms: 4,
                command: data.clone(),
            },
            "01000000 0200000000000000 0100000000000000 03000000 0400000000000000 0100000000000000 78",
        ),
        (
            "query",
            Request::Query { consistency, wait_ms: 3, timeout_ms: 4, request: Some(data) },
            "02000000 02000000 0500000000000000 0300000000000000 0400000000000000 01 0100000000000000 78",
        ),
        ("cancel", Request::Cancel, "03000000"),
        ("close session", Request::CloseSession(SessionId(9)), "04000000 0900000000000000"),
    ]
}

/// Returns each kind of call outcome with its name and encoding.
pub(crate) fn ends() -> [(&'static str, End, &'static str); 8] {
    let (revision, term, data) = (5, 2, Bytes::from_static(b"x"));
    [
        (
            "done",
            End::Done { revision, term, result: data.clone() },
            "00000000 0500000000000000 0200000000000000 0100000000000000 78",
        ),
        (
            "rejected",
            End::Rejected { revision, term, code: -1, reason: data },
            "01000000 0500000000000000 0200000000000000 ffffffff 0100000000000000 78",
        ),
        ("retry", End::Retry(NotApplied::NotLeader { leader: None }), "02000000 00000000 00"),
        ("failed", End::Failed(NotApplied::InvalidState("x".into())), "03000000 09000000 0100000000000000 78"),
        ("unknown", End::Unknown(Unknown::Stopped), "04000000 02000000"),
        ("session ended", End::SessionEnded, "05000000"),
        ("session", End::Session { session: SESSION, expiry_ms: 3 }, "06000000 0900000000000000 0300000000000000"),
        ("result lost", End::ResultLost { revision, term }, "07000000 0500000000000000 0200000000000000"),
    ]
}

#[track_caller]
fn assert_frame(frame: &[u8], digits: &str) {
    let value = from_hex(digits);
    assert_eq!(hex(frame), hex(&[&(value.len() as u32).to_le_bytes(), &value[..]].concat()));
}

#[test]
fn the_frames_between_client_and_member_are_pinned() {
    let party = Party::Client { group: GROUP, name: ClientName::new("shop"), writes: true, urgency: Urgency::Command };
    let hello = Link::new(&cluster(), party, None).take_output().unwrap();
    assert_frame(
        hello.strip_prefix(b"RAFT").unwrap(),
        "0200 0300 0400000000000000 64656d6f 00000000 0700000000000000 01 0400000000000000 73686f70 01 02000000",
    );

    let members = "1111111111111111111111111111111111111111111111111111111111111111 \
                   0000000000000000 01 0100000000000000 00 0200000000000000 \
                   0100000000000000 0300000000000000 613a31 0200000000000000 0300000000000000 623a32";
    assert_frame(&welcome(2, Some(view())), &format!("00000000 0200 0200000000000000 01 {members}"));
    assert_frame(&frame(&Reply::View(view())), &format!("01000000 {members}"));
    assert_frame(&frame(&Greeting::Refused { is_final: true, text: "x".into() }), "01000000 01 0100000000000000 78");
    assert_frame(&frame(&Reply::Busy), "02000000");
    assert_frame(&frame(&Greeting::Deleted), "02000000");
    assert_frame(&frame(&Greeting::Denied { text: "no".into() }), "03000000 0200000000000000 6e6f");

    for (_, request, digits) in requests() {
        assert_frame(&frame(&Call { id: 4, request }), &format!("0400000000000000 {digits}"));
    }
    assert_frame(&frame(&Call { id: 0, request: Request::Expedite }), "0000000000000000 06000000");
    for (_, end, digits) in ends() {
        assert_frame(&frame(&Reply::Answer { id: 4, end }), &format!("00000000 0400000000000000 {digits}"));
    }
}

#[test]
fn only_the_certificate_of_the_server_is_accepted() {
    let (name, own) = (ClientName::anonymous(), Subject::Server(ServerId(1)));
    for subject in [own, Subject::Server(ServerId(2)), Subject::Operator, Subject::Client(name), Subject::Reader(name)]
    {
        let mut link = Link::new(&cluster(), Party::Operator { server: None }, Some(subject));
        let heard = link.receive(&mut welcome(1, None)).unwrap().unwrap();
        assert_eq!(matches!(heard, Heard::Welcome { .. }), subject == own, "{subject}");
    }
}

#[test]
fn view_address_with_control_characters_is_rejected() {
    let view = View { members: vec![(ServerId(1), "\x1b[2J:1".into())], ..view() };
    assert!(matches!(welcomed().receive(&mut frame(&Reply::View(view))), Err(Violation::Rule(_))));
}

#[test]
fn oversized_frame_is_rejected_by_its_length_prefix() {
    let refused = FrameSplitter::default().next(&mut Bytes::from_static(&[101, 0, 0, 0]), 100);
    assert_eq!(refused, Err(Violation::TooLong { bytes: 101, limit: 100 }));
}
