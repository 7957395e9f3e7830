//! A single stream to or from a peer. After the handshake, the dialer sends messages and the acceptor receives them.
//!
//! Each server sends only on connections that it dialed, so messages flow in one direction. Ordering is guaranteed
//! within a connection but not across connections. A partially received message is discarded when its connection
//! closes.
//!
//! A connection performs no I/O: it consumes bytes and produces frames. All memory held for a peer is bounded, whether
//! or not the peer is known, and every operation in progress has a deadline.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::error::Violation;
use super::fragment::Reassembly;
use super::frame::{Frame, FrameDecoder, MAX_FRAME_BYTES, ReceivedFrame, check_length};
use super::handshake::{Handshake, Local, MAX_RECOVERIES_BYTES, Peer, Purpose, RecoveredLineage, Registry};
use super::heartbeats::ALL_GROUPS;
use super::kind::FrameKind;
use super::message::PeerMessage;
use super::outbox::{HeartbeatBatch, Outbox};
use super::refusal::{Refusal, RefusedBy, read_refusal, refused_frame};
use crate::types::{Entry, GroupId, Identity, Incarnation, Lineage, ServerId, Subject, Time};

/// Maximum frame size during the handshake on an accepted connection, in bytes. This bounds the data that an unknown
/// peer can make us buffer.
const HANDSHAKE_FRAME_BYTES: usize = 2 << 10;

/// Maximum message size in bytes: the largest possible command, plus room for metadata such as configurations.
///
/// This limit is the same on every server. Otherwise a server could not receive an existing command that exceeds its
/// own limit for new commands.
pub(super) const MAX_MESSAGE_BYTES: usize = Entry::MAX_COMMAND_BYTES + (1 << 20);

/// Maximum number of groups whose lineages are tracked per connection.
pub(crate) const MAX_GROUPS: usize = 1 << 16;

/// Per-connection limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionLimits {
    /// Maximum number of queued or unsent bytes, beyond which messages are dropped. A single larger message is still
    /// accepted if nothing else is pending.
    pub connection_bytes: usize,
    /// Maximum time allowed for the handshake.
    pub handshake_timeout: Duration,
    /// Maximum time without progress while receiving a frame or fragmented message, or while sending released bytes.
    pub stall_timeout: Duration,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            connection_bytes: 8 << 20,
            handshake_timeout: Duration::from_secs(2),
            stall_timeout: Duration::from_secs(5),
        }
    }
}

/// An event on a connection.
///
/// The connection stays open after [`ConnectionEvent::Established`], [`ConnectionEvent::Recoveries`] and
/// [`ConnectionEvent::Message`]. Any other event ends it: send the frames that [`Connection::next_frame`] still
/// returns, then close the stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConnectionEvent {
    /// The handshake has completed.
    Established(Peer),
    /// The server at the dialed address has groups that were recovered or restored.
    Recoveries {
        /// Its name or ID, which matches its certificate if the stream is encrypted.
        sender: Subject,
        /// The lineages of those groups.
        lineages: Vec<RecoveredLineage>,
    },
    /// The peer is a newer incarnation of a data directory whose earlier incarnation is still connected. It was
    /// rejected for now, and the connection is closed.
    Newcomer(Peer),
    /// One side rejected the other. Both sides report this event.
    Refused {
        /// The side that rejected the connection.
        by: RefusedBy,
        /// The peer's ID and identity, if it has sent them.
        peer: Option<(ServerId, Identity)>,
        /// The reason for the rejection.
        refusal: Refusal,
    },
    /// The peer has seen an incarnation of this server that is missing from our history, which means that our data
    /// directory is a copy. The directory must be durably marked as rejected, and this server must stop.
    CopyDetected {
        /// The peer that reported the incarnation.
        reported_by: ServerId,
        /// The incarnation that the peer has seen.
        incarnation: Incarnation,
    },
    /// The peer violated the protocol.
    Violation(Violation),
    /// A message for one group, or a batch of heartbeats or heartbeat replies for several groups. Each group's lineage
    /// has already been received.
    Message {
        /// The group, or 0 if the message covers several groups.
        group: GroupId,
        /// The message, whose payload has been verified.
        message: PeerMessage,
    },
}

/// A single stream to or from a peer, created once the stream can carry data.
pub struct Connection {
    limits: ConnectionLimits,
    is_dialed: bool,
    state: State,
    /// The peer, after the handshake.
    peer: Option<Arc<Peer>>,
    decoder: FrameDecoder,
    reassembly: Reassembly,
    outbox: Outbox,
    /// The groups whose lineage was sent on this connection.
    introduced: BTreeSet<GroupId>,
    /// When the incomplete inbound frame or message began, or last made progress.
    inbound_since: Option<Time>,
    /// When the released but unsent bytes started waiting or last made progress.
    outbound_since: Option<Time>,
}

enum State {
    Handshake { handshake: Box<Handshake>, deadline: Time },
    Open,
    Closed,
}

impl Connection {
    /// Starts a connection on an outgoing stream. `to` is the expected server, if known. `authenticated` is the subject
    /// of the peer's certificate; a peer that claims to be anyone else is rejected.
    pub fn dial(
        local: Local,
        to: Option<ServerId>,
        authenticated: Option<Subject>,
        purpose: Purpose,
        limits: ConnectionLimits,
        now: Time,
    ) -> Self {
        let (handshake, hello) = Handshake::dial(local, to, authenticated, purpose);
        let mut connection = Self::new(handshake, true, limits, now);
        connection.queue_handshake(hello);
        connection
    }

    /// Starts a connection on an incoming stream. See [`Connection::dial`] for `authenticated`.
    ///
    /// `challenge` must be unique among this server's connections. The dialer has to echo it, so a replay of another
    /// connection is rejected.
    pub fn accept(
        local: Local,
        authenticated: Option<Subject>,
        challenge: u64,
        limits: ConnectionLimits,
        now: Time,
    ) -> Self {
        Self::new(Handshake::accept(local, authenticated, challenge), false, limits, now)
    }

    fn new(handshake: Handshake, is_dialed: bool, limits: ConnectionLimits, now: Time) -> Self {
        Self {
            is_dialed,
            state: State::Handshake { handshake: Box::new(handshake), deadline: now + limits.handshake_timeout },
            peer: None,
            decoder: FrameDecoder::default(),
            reassembly: Reassembly::new(MAX_MESSAGE_BYTES),
            outbox: Outbox::new(limits.connection_bytes),
            introduced: BTreeSet::new(),
            inbound_since: None,
            outbound_since: None,
            limits,
        }
    }

    /// Returns the peer once the handshake has completed, even if the connection has since closed.
    pub fn peer(&self) -> Option<&Peer> {
        self.peer.as_deref()
    }

    /// Like [`Connection::peer`], without borrowing the connection.
    pub fn shared_peer(&self) -> Option<Arc<Peer>> {
        self.peer.clone()
    }

    /// Changes [`ConnectionLimits::connection_bytes`] without dropping queued messages.
    pub fn set_limit(&mut self, connection_bytes: usize) {
        self.limits.connection_bytes = connection_bytes;
        self.outbox.set_limit(connection_bytes);
    }

    /// Whether this server dialed the connection.
    pub fn is_dialed(&self) -> bool {
        self.is_dialed
    }

    /// Whether the connection is closed.
    pub fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed)
    }

    /// Processes the next bytes from the stream and appends the resulting events to `events`.
    ///
    /// Complete frames in `bytes` are not copied, except for small payloads. An incomplete frame is buffered, using at
    /// most [`MAX_FRAME_BYTES`].
    pub fn receive(&mut self, mut bytes: Bytes, now: Time, registry: &dyn Registry, events: &mut Vec<ConnectionEvent>) {
        let mut made_progress = self.inbound_since.is_none();
        while !self.is_closed() {
            let limit = match self.state {
                State::Open => MAX_FRAME_BYTES,
                State::Handshake { .. } if self.is_dialed => MAX_RECOVERIES_BYTES,
                State::Handshake { .. } | State::Closed => HANDSHAKE_FRAME_BYTES,
            };
            let taken = match self.decoder.next(&mut bytes, limit) {
                Ok(Some(frame)) => self.take_frame(frame, registry, events),
                Ok(None) => break,
                Err(violation) => Err(violation),
            };

            made_progress = true;
            if let Err(violation) = taken {
                self.close();
                events.push(ConnectionEvent::Violation(violation));
            }
        }

        if !self.decoder.is_inside_frame() && !self.reassembly.is_inside_message() {
            self.inbound_since = None;
        } else if made_progress {
            self.inbound_since = Some(now);
        }
    }

    /// Queues a message for `group`, preceded by the group's `lineage` if that has not been sent on this connection
    /// yet. Only bootstrap messages have no lineage.
    ///
    /// Returns `false` if the message was dropped because the connection is not established or its send budget is
    /// exhausted. As on any lossy link, the sender must retransmit the message or tolerate the loss.
    ///
    /// # Panics
    /// If the message is not allowed for this connection's purpose or direction, or if a required lineage is missing.
    #[must_use = "the message may have been dropped"]
    pub fn send(&mut self, group: GroupId, lineage: Option<Lineage>, message: &PeerMessage) -> bool {
        let (State::Open, Some(peer)) = (&self.state, &self.peer) else { return false };
        let kind = message.kind();
        assert!(self.is_dialed || kind.may_come_from_acceptor(), "servers send only on outgoing connections");
        assert!(is_allowed(kind, peer.purpose), "{kind:?} message sent on a {:?} connection", peer.purpose);
        debug_assert!(
            message.first_format() <= peer.format,
            "{kind:?} message requires a format that the peer does not support"
        );

        if let PeerMessage::Lineage(lineage) = *message {
            return self.queue_lineage(group, lineage);
        }
        if kind.needs_lineage() {
            let lineage = lineage.expect("messages for a bootstrapped group have a lineage");
            if !self.queue_lineage(group, lineage) {
                return false;
            }
        }

        if let PeerMessage::Raft(beat) = message
            && HeartbeatBatch::is_for(message)
        {
            return self.outbox.gather(group, beat);
        }
        if kind.disowns_group() && self.is_dialed {
            self.introduced.remove(&group);
        }

        let encoded = message.encode();
        if kind.is_bulk() {
            self.outbox.push_bulk(group, encoded)
        } else {
            self.outbox.push_priority(encoded.into_frame(group))
        }
    }

    /// Queues a group's lineage, if it was not sent on this connection yet. Returns `false` if there is no capacity.
    fn queue_lineage(&mut self, group: GroupId, lineage: Lineage) -> bool {
        if self.introduced.contains(&group) {
            return true;
        }
        // Use the priority queue so that none of the group's messages can overtake the lineage.
        let is_queued = self.introduced.len() < MAX_GROUPS
            && self.outbox.push_priority(PeerMessage::Lineage(lineage).encode().into_frame(group));
        if is_queued {
            self.introduced.insert(group);
        }
        is_queued
    }

    /// Closes the connection and sends the peer a reason to report. The reason is sent only if it fits in the reserve,
    /// so a peer that has not been reading for a long time does not receive it.
    pub fn refuse(&mut self, refusal: &Refusal) {
        if !self.is_closed() {
            let _ = self.outbox.push_priority(refused_frame(refusal));
            self.close();
        }
    }

    /// Returns the next frame to write to the stream, if one can be sent now. Bulk frames are held back while too many
    /// bytes remain unsent.
    pub fn next_frame(&mut self, now: Time) -> Option<Frame> {
        let frame = self.outbox.next_frame()?;
        self.outbound_since.get_or_insert(now);
        Some(frame)
    }

    /// Records that `bytes` bytes of the returned frames have been sent, which may release more frames.
    ///
    /// # Panics
    /// If `bytes` exceeds the number of bytes returned but not yet sent.
    pub fn sent(&mut self, bytes: usize, now: Time) {
        self.outbox.sent(bytes);
        self.outbound_since = (self.outbox.unsent_bytes() > 0).then_some(now);
    }

    /// Returns the memory held for a partially received fragmented message, in bytes.
    pub fn unfinished_bytes(&self) -> usize {
        self.reassembly.held_bytes()
    }

    /// Returns the number of bytes that are queued, or that were released but not yet sent.
    pub fn pending_bytes(&self) -> usize {
        self.outbox.pending_bytes()
    }

    /// Returns how many more bytes of entries should be queued now: half the budget, minus the pending bytes.
    pub fn capacity_for_entries(&self) -> usize {
        self.outbox.capacity_for_entries()
    }

    /// Whether no bulk message is pending, in which case even a message larger than the whole budget is accepted.
    pub fn is_idle(&self) -> bool {
        self.outbox.is_idle()
    }

    /// Returns the time by which [`Connection::expire`] must next be called.
    pub fn deadline(&self) -> Time {
        let stalled = |since: Option<Time>| since.map_or(Time::NEVER, |since| since + self.limits.stall_timeout);
        match self.state {
            State::Handshake { deadline, .. } => deadline,
            State::Open => stalled(self.inbound_since).min(stalled(self.outbound_since)),
            State::Closed => Time::NEVER,
        }
    }

    /// Closes the connection if its deadline has passed.
    pub fn expire(&mut self, now: Time, events: &mut Vec<ConnectionEvent>) {
        if now < self.deadline() || self.is_closed() {
            return;
        }
        let violation = match self.state {
            State::Handshake { .. } => Violation::HandshakeTooSlow,
            State::Open | State::Closed => Violation::Stalled,
        };
        self.close();
        events.push(ConnectionEvent::Violation(violation));
    }

    /// Queues a handshake frame.
    fn queue_handshake(&mut self, frame: Frame) {
        let is_queued = self.outbox.push_priority(frame);
        assert!(is_queued, "the reserve has capacity for a handshake");
    }

    /// Closes the connection and drops incomplete messages. Frames that are queued can still be sent.
    fn close(&mut self) {
        self.state = State::Closed;
        self.decoder = FrameDecoder::default();
        self.reassembly = Reassembly::new(0);
    }

    fn take_frame(
        &mut self,
        frame: ReceivedFrame,
        registry: &dyn Registry,
        events: &mut Vec<ConnectionEvent>,
    ) -> Result<(), Violation> {
        let kind = frame.kind;
        match &mut self.state {
            State::Handshake { handshake, .. } => {
                check_length(kind, 0, &frame.payload)?;
                let step = handshake.receive(kind, &frame.metadata, registry)?;
                for reply in step.replies {
                    self.queue_handshake(reply);
                }

                match &step.event {
                    Some(ConnectionEvent::Established(peer)) => {
                        self.state = State::Open;
                        self.peer = Some(Arc::new(peer.clone()));
                    }
                    Some(ConnectionEvent::Recoveries { .. }) | None => {}
                    Some(_) => self.close(),
                }
                events.extend(step.event);
                Ok(())
            }
            // After the handshake, an acceptor sends only its reason for closing the connection and a few responses.
            State::Open if self.is_dialed && kind == FrameKind::Refused => {
                let peer = self.peer.as_ref().map(|peer| (peer.id, peer.identity));
                let refusal = read_refusal(&frame.metadata)?;
                self.close();
                events.push(ConnectionEvent::Refused { by: RefusedBy::Peer, peer, refusal });
                Ok(())
            }
            State::Open if self.is_dialed && !kind.may_come_from_acceptor() => Err(Violation::NotAllowed { kind }),
            State::Open if kind == FrameKind::Fragment => match self.reassembly.receive(frame)? {
                Some(whole) => self.deliver(whole, events),
                None => Ok(()),
            },
            State::Open => self.deliver(frame, events),
            State::Closed => Ok(()),
        }
    }

    /// Delivers a complete message, from one frame or from fragments.
    fn deliver(&mut self, frame: ReceivedFrame, events: &mut Vec<ConnectionEvent>) -> Result<(), Violation> {
        let ReceivedFrame { kind, group, metadata, payload } = frame;
        if !self.peer.as_ref().is_some_and(|peer| is_allowed(kind, peer.purpose)) {
            return Err(Violation::NotAllowed { kind });
        }

        let knows = |group: GroupId| {
            if self.introduced.contains(&group) { Ok(()) } else { Err(Violation::NoLineage { group, kind }) }
        };
        let is_server_wide = kind.is_server_wide();
        if kind.needs_lineage() && !is_server_wide {
            knows(group)?;
        }

        let message = PeerMessage::decode(kind, &metadata, payload)?;
        if self.peer.as_ref().is_some_and(|peer| peer.format < message.first_format()) {
            return Err(Violation::Value { kind, field: "format" });
        }
        match &message {
            PeerMessage::Heartbeats(rows) => rows.iter().try_for_each(|row| knows(row.group))?,
            PeerMessage::HeartbeatReplies(rows) => rows.iter().try_for_each(|row| knows(row.group))?,
            PeerMessage::ServerHeartbeat(heartbeat) => heartbeat.idle.iter().try_for_each(|row| knows(row.0))?,
            _ => {}
        }
        if is_server_wide && group != ALL_GROUPS {
            return Err(Violation::Value { kind, field: "group" });
        }

        if kind.disowns_group() && !self.is_dialed {
            self.introduced.remove(&group);
        }
        if kind == FrameKind::Lineage {
            if self.introduced.len() >= MAX_GROUPS {
                return Err(Violation::TooManyGroups { limit: MAX_GROUPS });
            }
            if !self.introduced.insert(group) {
                return Err(Violation::LineageTwice { group });
            }
        }

        events.push(ConnectionEvent::Message { group, message });
        Ok(())
    }
}

/// Whether a message kind is allowed on a connection with this purpose. Frames that are not messages, such as handshake
/// frames, are rejected by [`PeerMessage::decode`].
fn is_allowed(kind: FrameKind, purpose: Purpose) -> bool {
    match kind {
        FrameKind::Lineage => true,
        FrameKind::SnapshotStart | FrameKind::SnapshotChunk => purpose == Purpose::Snapshot,
        _ => purpose == Purpose::Messages,
    }
}
