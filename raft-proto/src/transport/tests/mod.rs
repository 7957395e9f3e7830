//! Test fixtures: a pair of connections linked in memory, and the server state that they need.

mod damage;
mod fragments;
pub(super) mod golden;
mod handshake;
mod heartbeats;
mod messages;
mod queues;
pub(crate) mod samples;
mod stream;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use self::samples::snapshot_meta;
use super::handshake::{Holds, Local, Peer, Purpose, RecoveredLineage, Registry};
use super::refusal::{Refusal, RefusalKind};
use super::{Connection, ConnectionEvent, ConnectionLimits, Frame, HeartbeatRow, PeerMessage, Violation};
use crate::types::{
    ClusterId, Entry, EntryKind, GroupId, Identity, Incarnation, Lineage, LogTime, Message, Position, ServerId,
    ServerName, Time,
};

pub(super) const GROUP: GroupId = GroupId(7);
pub(super) const NOW: Time = Time(1_000_000_000);
pub(super) const LINEAGE: Lineage = Lineage([0xaa; 32]);

/// The server state that a handshake queries.
pub(super) struct TestRegistry {
    pub(super) local: Local,
    /// The earlier incarnations. Any incarnation numbered below the first is too old to verify.
    pub(super) history: Vec<Incarnation>,
    pub(super) remembered: BTreeMap<Identity, Incarnation>,
    pub(super) bound: BTreeMap<ServerId, Identity>,
    pub(super) recovered: Vec<RecoveredLineage>,
}

impl TestRegistry {
    /// Creates server `id` at incarnation `number`. Its identity and nonces are derived from its ID.
    pub(super) fn new(id: u64, number: u64) -> Self {
        let cluster = ClusterId::new("demo").unwrap();
        let identity = Identity([id as u8 * 0x11; 16]);
        Self {
            local: Local::new(cluster, ServerId(id), identity, pair(id, number)),
            history: (1..number).map(|earlier| pair(id, earlier)).collect(),
            remembered: BTreeMap::new(),
            bound: BTreeMap::new(),
            recovered: Vec::new(),
        }
    }

    pub(super) fn remembering(mut self, identity: Identity, pair: Incarnation) -> Self {
        self.remembered.insert(identity, pair);
        self
    }
}

/// Incarnation `number` of server `id`.
pub(super) fn pair(id: u64, number: u64) -> Incarnation {
    Incarnation { number, nonce: 1000 * id + number, mac: [id as u8; 16] }
}

impl Registry for TestRegistry {
    fn check_peer(&self, id: ServerId, identity: Identity, _name: Option<ServerName>) -> Result<(), Refusal> {
        match self.bound.get(&id) {
            Some(bound) if *bound != identity => Err(Refusal::new(
                RefusalKind::IdentityBound,
                format!("server {id} is bound to {bound}, not to {identity}: add it under a new id"),
            )),
            _ => Ok(()),
        }
    }

    fn remembered(&self, identity: Identity) -> Option<Incarnation> {
        self.remembered.get(&identity).copied()
    }

    fn history_has(&self, pair: Incarnation) -> Holds {
        if pair == self.local.incarnation || self.history.contains(&pair) {
            Holds::Yes
        } else if pair.mac == [0; 16] {
            Holds::Void
        } else if self.history.first().is_some_and(|first| pair.number < first.number) {
            Holds::TooOld
        } else {
            Holds::No
        }
    }

    fn recovered_lineages(&self) -> &[RecoveredLineage] {
        &self.recovered
    }
}

/// The challenge used on every connection in these tests.
pub(super) const CHALLENGE: u64 = 0xc4a1;

/// A connection, its server, and its events.
pub(super) struct Side {
    pub(super) registry: TestRegistry,
    pub(super) connection: Connection,
    pub(super) events: Vec<ConnectionEvent>,
}

impl Side {
    pub(super) fn dial(registry: TestRegistry, to: u64, purpose: Purpose, limits: ConnectionLimits) -> Self {
        let connection = Connection::dial(registry.local.clone(), Some(ServerId(to)), None, purpose, limits, NOW);
        Self { registry, connection, events: Vec::new() }
    }

    pub(super) fn accept(registry: TestRegistry, limits: ConnectionLimits) -> Self {
        let connection = Connection::accept(registry.local.clone(), None, CHALLENGE, limits, NOW);
        Self { registry, connection, events: Vec::new() }
    }

    pub(super) fn receive(&mut self, bytes: Bytes) {
        self.connection.receive(bytes, NOW, &self.registry, &mut self.events);
    }

    /// Takes all frames that can be sent, and reports them as sent.
    pub(super) fn take_frames(&mut self) -> Vec<Frame> {
        let mut frames = Vec::new();
        while let Some(frame) = self.connection.next_frame(NOW) {
            self.connection.sent(frame.len(), NOW);
            frames.push(frame);
        }
        frames
    }

    pub(super) fn take_bytes(&mut self) -> Bytes {
        self.take_frames().iter().flat_map(Frame::to_bytes).collect()
    }

    pub(super) fn send(&mut self, message: &PeerMessage) {
        assert!(self.connection.send(GROUP, Some(LINEAGE), message), "dropped: {message:?}");
    }

    /// Returns the received messages, excluding lineages. Batches of heartbeats and replies are expanded into
    /// individual messages.
    pub(super) fn messages(&self) -> Vec<PeerMessage> {
        let of_group = |(_, message)| PeerMessage::Raft(message);
        let messages = |event: &ConnectionEvent| match event {
            ConnectionEvent::Message { message: PeerMessage::Heartbeats(rows), .. } => {
                rows.iter().map(|row| of_group(row.message())).collect()
            }
            ConnectionEvent::Message { message: PeerMessage::HeartbeatReplies(rows), .. } => {
                rows.iter().map(|row| of_group(row.message())).collect()
            }
            ConnectionEvent::Message { message: PeerMessage::Lineage(_), .. } => Vec::new(),
            ConnectionEvent::Message { message, .. } => vec![message.clone()],
            _ => Vec::new(),
        };
        self.events.iter().flat_map(messages).collect()
    }

    pub(super) fn violation(&self) -> Option<&Violation> {
        self.events.iter().find_map(|event| match event {
            ConnectionEvent::Violation(violation) => Some(violation),
            _ => None,
        })
    }

    pub(super) fn established(&self) -> Option<&Peer> {
        self.events.iter().find_map(|event| match event {
            ConnectionEvent::Established(peer) => Some(peer),
            _ => None,
        })
    }
}

/// Transfers bytes in both directions until neither side has anything to send.
pub(super) fn exchange(left: &mut Side, right: &mut Side) {
    loop {
        let (there, back) = (left.take_bytes(), right.take_bytes());
        if there.is_empty() && back.is_empty() {
            return;
        }
        right.receive(there);
        left.receive(back);
    }
}

pub(super) fn limits() -> ConnectionLimits {
    ConnectionLimits {
        connection_bytes: 8 << 20,
        handshake_timeout: Duration::from_secs(2),
        stall_timeout: Duration::from_secs(5),
    }
}

/// Returns an established connection from server 2 (the dialer) to server 1 (the acceptor).
pub(super) fn open(purpose: Purpose, limits: ConnectionLimits) -> (Side, Side) {
    let mut dialer = Side::dial(TestRegistry::new(2, 1), 1, purpose, limits.clone());
    let mut acceptor = Side::accept(TestRegistry::new(1, 1), limits);
    exchange(&mut dialer, &mut acceptor);
    assert!(dialer.established().is_some() && acceptor.established().is_some());
    dialer.events.clear();
    acceptor.events.clear();
    (dialer, acceptor)
}

pub(super) fn entry(index: u64, term: u64, kind: EntryKind, payload: impl Into<Bytes>) -> Entry {
    Entry::new(Position { term, index }, LogTime(1000 * index), kind, payload.into())
}

pub(super) fn append(previous_index: u64, entries: Vec<Entry>) -> PeerMessage {
    let previous = Position { term: 3, index: previous_index };
    PeerMessage::Raft(Message::Append { term: 4, number: 9, previous, commit: 11, entries })
}

pub(super) fn heartbeat(round: u64) -> PeerMessage {
    PeerMessage::Raft(Message::Heartbeat {
        term: 4,
        round,
        commit: 15,
        log_time: LogTime(0),
        health: Default::default(),
    })
}

/// Builds a heartbeat batch for several groups, as it appears on the wire.
pub(super) fn heartbeats(rounds: &[(GroupId, u64)]) -> PeerMessage {
    let row = |&(group, round)| HeartbeatRow {
        group,
        term: 4,
        round,
        commit: 15,
        log_time: LogTime(0),
        health: Default::default(),
    };
    PeerMessage::Heartbeats(rounds.iter().map(row).collect())
}
