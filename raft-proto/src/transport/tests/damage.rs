//! Tests that a flipped bit never turns one valid message into another.

use bytes::Bytes;

use super::{Purpose, Side, TestRegistry, append, entry, exchange, heartbeat, limits, open, snapshot_meta};
use crate::transport::PeerMessage;
use crate::types::EntryKind;

/// Every copy of `bytes` with one bit changed.
fn flipped(bytes: &Bytes) -> impl Iterator<Item = (usize, Bytes)> + '_ {
    (0..bytes.len() * 8).map(|bit| {
        let mut changed = bytes.to_vec();
        changed[bit / 8] ^= 1 << (bit % 8);
        (bit, Bytes::from(changed))
    })
}

#[test]
fn every_flipped_bit_of_a_message_is_detected() {
    let entries = || vec![entry(13, 4, EntryKind::Commands, "hello"), entry(14, 4, EntryKind::Commands, "world")];
    let first = entry(1, 0, EntryKind::BootstrapEntry, "form");
    let position = snapshot_meta().position;
    let chunk = Bytes::from("piece of a snapshot");
    let crc = crc32c::crc32c(&chunk);
    let samples = [
        (Purpose::Messages, append(12, entries())),
        (Purpose::Messages, heartbeat(1)),
        (Purpose::Messages, PeerMessage::Introduce { digest: [1; 32], bootstrapped: None, offer: None }),
        (
            Purpose::Messages,
            PeerMessage::BootstrapEntry { lineage: super::LINEAGE, is_chosen: true, entry: first.clone() },
        ),
        (Purpose::Snapshot, PeerMessage::SnapshotChunk { position, offset: 5, crc, bytes: chunk }),
        (
            Purpose::Snapshot,
            PeerMessage::SnapshotStart { term: 4, number: 1, meta: snapshot_meta(), bootstrap_entry: first },
        ),
    ];

    for (purpose, message) in samples {
        let (mut dialer, mut acceptor) = open(purpose, limits());
        dialer.send(&message);
        let bytes = dialer.take_bytes();
        acceptor.receive(bytes.clone());
        assert_eq!(acceptor.messages(), [message]);

        for (bit, changed) in flipped(&bytes) {
            let (_, mut acceptor) = open(purpose, limits());
            acceptor.receive(changed);
            // If a length was corrupted, the acceptor may instead wait for more data until the stall timeout expires.
            let is_awaiting = acceptor.connection.deadline() < crate::types::Time::NEVER;
            assert!(acceptor.violation().is_some() || is_awaiting, "bit {bit}");
            assert!(acceptor.messages().is_empty(), "bit {bit}");
        }
    }
}

#[test]
fn every_flipped_bit_of_a_handshake_is_detected() {
    // Corrupt each of the four handshake messages in turn.
    for damaged in 0..4 {
        let mut bits = 0..;
        loop {
            let bit: usize = bits.next().unwrap();
            let mut sender = Side::dial(TestRegistry::new(2, 1), 1, Purpose::Messages, limits());
            let mut receiver = Side::accept(TestRegistry::new(1, 1), limits());
            for _ in 0..damaged {
                receiver.receive(sender.take_bytes());
                std::mem::swap(&mut sender, &mut receiver);
            }

            let Some((_, changed)) = flipped(&sender.take_bytes()).nth(bit) else { break };
            receiver.receive(changed);
            assert!(receiver.established().is_none(), "message {damaged}, bit {bit}");
            assert!(receiver.take_frames().is_empty(), "message {damaged}, bit {bit}");
        }
    }
}

#[test]
fn garbage_is_a_violation() {
    let mut random = fastrand::Rng::with_seed(3);
    for _ in 0..500 {
        let (mut dialer, mut acceptor) = open(Purpose::Messages, limits());
        let length = random.usize(28..500);
        let garbage: Vec<u8> = (0..length).map(|_| random.u8(..)).collect();
        acceptor.receive(Bytes::from(garbage));
        assert!(acceptor.violation().is_some());

        // Later bytes are ignored.
        dialer.send(&heartbeat(1));
        exchange(&mut dialer, &mut acceptor);
        assert!(acceptor.messages().is_empty());
    }
}
