//! Attacks on the client port by clients that the server has admitted.

use std::io::Write;
use std::net::TcpStream;

use raft_proto::client::Link;
use raft_proto::client::wire::{MAX_FRAME_BYTES, Party, Request, Urgency};
use raft_proto::types::{ClusterId, Consistency, GroupId};
use raft_tests::wait::pause;

use super::siege::Targets;
use super::unknown_peers::connect;

/// Sends a hello to a random server, followed by `calls` and then the raw bytes in `rest`. Never reads a response.
fn send(targets: &Targets, calls: impl IntoIterator<Item = Request>, rest: &[u8]) -> Option<TcpStream> {
    let urgency = [Urgency::CanWait, Urgency::Query, Urgency::Command][fastrand::usize(..3)];
    let party = Party::Client { group: GroupId(1), name: None, writes: fastrand::bool(), urgency };
    let mut link = Link::new(&ClusterId::new("test").expect("invalid cluster name"), party, None);
    for (id, request) in (1..).zip(calls) {
        link.call(id, request);
    }
    let mut stream = connect(targets.client_addresses[fastrand::usize(..targets.client_addresses.len())])?;
    // The server may close the connection, or stop reading.
    let _ = stream.write_all(&[&link.take_output()?[..], rest].concat());
    Some(stream)
}

/// Calls `open` repeatedly and keeps the most recent connections open.
fn keep(targets: &Targets, open: impl Fn() -> Option<TcpStream>) {
    let mut streams = std::collections::VecDeque::new();
    while !targets.is_over() {
        streams.extend(open());
        streams.drain(..streams.len().saturating_sub(100));
        pause();
    }
}

/// Sends a valid hello followed by a frame of random bytes.
pub(crate) fn garbage(targets: &Targets) {
    keep(targets, || {
        let length = fastrand::u32(..200);
        let bytes: Vec<_> = length.to_le_bytes().into_iter().chain((0..length).map(|_| fastrand::u8(..6))).collect();
        send(targets, [], &bytes)
    });
}

/// Exceeds the per-connection query limit. Some of the queries wait for a revision that is never reached.
pub(crate) fn unread_answers(targets: &Targets) {
    let query = |_| {
        let consistency = if fastrand::bool() { Consistency::AtLeast(u64::MAX) } else { Consistency::Linearizable };
        Request::Query { consistency, wait_ms: [0, u64::MAX][fastrand::usize(..2)], timeout_ms: 0, request: None }
    };
    keep(targets, || send(targets, (0..fastrand::usize(..5_000)).map(query), &[]));
}

/// Announces large calls but sends only part of each.
pub(crate) fn endless_calls(targets: &Targets) {
    keep(targets, || {
        let length = fastrand::u32(256 << 10..=MAX_FRAME_BYTES as u32) >> fastrand::u32(..12);
        send(targets, [], &[&length.to_le_bytes()[..], &vec![0; (length as usize / 2).min(64 << 10)]].concat())
    });
}
