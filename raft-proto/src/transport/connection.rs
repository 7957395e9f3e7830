//! One stream to or from a peer. First comes the handshake. Then the dialler sends messages, and the acceptor receives
//! them.
//!
//! Every server sends only on the connections that it dialled, so messages go one way. Order holds within a connection
//! and nowhere else. An incomplete message is dropped with its connection. A connection knows no sockets: it takes
//! bytes and returns frames. Everything that it keeps for a peer, known or not, has a limit, and everything that began
//! has a deadline.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::error::Violation;
use super::fragment::Reassembly;
use super::frame::{Frame, FrameCutter, MAX_FRAME_BYTES, ReceivedFrame, check_length};
use super::handshake::{Handshake, Local, Peer, Purpose, Registry};
use super::heartbeats::OF_ALL_GROUPS;
use super::kind::FrameKind;
use super::message::PeerMessage;
use super::outbox::{Gathered, Outbox};
use super::refusal::{Refusal, RefusedBy, read_refusal, refused_frame};
use crate::types::{Entry, GroupId, Identity, Incarnation, Lineage, ServerId, Subject, Time};

/// The longest frame before the handshake is done, in bytes. An unknown peer cannot make us keep more.
const HANDSHAKE_FRAME_BYTES: usize = 2 << 10;

/// The longest message in bytes: the longest command, and room for metadata such as configurations. It is the same on
/// every server. Otherwise a server could not get an older command that is longer than its own limit for new ones.
pub(super) const LONGEST_MESSAGE_BYTES: usize = Entry::LONGEST_COMMAND_BYTES + (1 << 20);

/// The most groups whose lineages one connection keeps.
pub(crate) const MAX_GROUPS: usize = 1 << 16;

/// The limits of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionLimits {
    /// How many bytes can be queued or unsent before messages are dropped. One message that is longer than this is
    /// still accepted if nothing else waits.
    pub connection_bytes: usize,
    /// The time within which the handshake must be done.
    pub handshake_timeout: Duration,
    /// A frame, a fragmented message or the sending of released bytes must make progress within this time.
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

/// An event of a connection. After [`ConnectionEvent::Established`] and [`ConnectionEvent::Message`], the connection
/// continues. After any other event it is over:
/// send what [`Connection::next_frame`] still returns, then close the stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConnectionEvent {
    /// The handshake is done.
    Established(Peer),
    /// The peer is a later incarnation of a directory whose earlier one is still connected. It was refused for now, and the
    /// connection is closed.
    Newcomer(Peer),
    /// One side refused the other. Both sides report it.
    Refused {
        /// Which side.
        by: RefusedBy,
        /// The id and identity of the peer, if it has sent them.
        peer: Option<(ServerId, Identity)>,
        /// Why.
        refusal: Refusal,
    },
    /// The peer has met an incarnation of ours that our own history lacks: our data directory is a copy. It must be
    /// marked as refused, durably, and this server must stop.
    CopyDetected {
        /// The peer.
        reported_by: ServerId,
        /// The incarnation that it met.
        incarnation: Incarnation,
    },
    /// The peer broke a rule.
    Violation(Violation),
    /// A message about a group, or about several groups if it holds heartbeats or their replies.
    /// The lineage of each group came before.
    Message {
        /// The group; 0 for several.
        group: GroupId,
        /// The message. Its payload is verified.
        message: PeerMessage,
    },
}

/// One stream to or from a peer, from the moment when it can carry bytes.
pub struct Connection {
    limits: ConnectionLimits,
    is_dialled: bool,
    state: State,
    /// The peer, after the handshake.
    peer: Option<Peer>,
    cutter: FrameCutter,
    reassembly: Reassembly,
    outbox: Outbox,
    /// The groups whose lineage was sent on this connection.
    introduced: BTreeSet<GroupId>,
    /// When the incomplete inbound frame or message began, or last made progress.
    inbound_since: Option<Time>,
    /// When the unsent released bytes began to wait, or last made progress.
    outbound_since: Option<Time>,
}

enum State {
    Handshake { handshake: Box<Handshake>, deadline: Time },
    Open,
    Closed,
}

impl Connection {
    /// Starts a connection on a stream that we dialled. `to` is the wanted server, if it is known. `authenticated` is the
    /// subject of the peer's certificate; a peer that says that it is another one is refused.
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

    /// Starts a connection on a stream that we accepted. `authenticated` is as in [`Connection::dial`]. `challenge` is a
    /// number that this server gives to no other connection. The dialler must repeat it, so that the recorded bytes of
    /// another connection are refused.
    pub fn accept(
        local: Local,
        authenticated: Option<Subject>,
        challenge: u64,
        limits: ConnectionLimits,
        now: Time,
    ) -> Self {
        Self::new(Handshake::accept(local, authenticated, challenge), false, limits, now)
    }

    fn new(handshake: Handshake, is_dialled: bool, limits: ConnectionLimits, now: Time) -> Self {
        Self {
            is_dialled,
            state: State::Handshake { handshake: Box::new(handshake), deadline: now + limits.handshake_timeout },
            peer: None,
            cutter: FrameCutter::default(),
            reassembly: Reassembly::new(LONGEST_MESSAGE_BYTES),
            outbox: Outbox::new(limits.connection_bytes),
            introduced: BTreeSet::new(),
            inbound_since: None,
            outbound_since: None,
            limits,
        }
    }

    /// The peer, once the handshake is done. It stays known when the connection is over.
    pub fn peer(&self) -> Option<&Peer> {
        self.peer.as_ref()
    }

    /// Changes [`ConnectionLimits::connection_bytes`]. What is queued stays.
    pub fn set_limit(&mut self, connection_bytes: usize) {
        self.limits.connection_bytes = connection_bytes;
        self.outbox.set_limit(connection_bytes);
    }

    /// Whether we dialled.
    pub fn is_dialled(&self) -> bool {
        self.is_dialled
    }

    /// Whether the connection is over.
    pub fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed)
    }

    /// Takes bytes of the stream, in order, and appends the resulting events to `events`. Complete frames in `bytes`
    /// are not copied, except for small payloads. An incomplete frame is kept, in at most [`MAX_FRAME_BYTES`].
    pub fn receive(&mut self, mut bytes: Bytes, now: Time, registry: &dyn Registry, events: &mut Vec<ConnectionEvent>) {
        let mut moved = self.inbound_since.is_none();
        while !self.is_closed() {
            let limit = match self.state {
                State::Open => MAX_FRAME_BYTES,
                State::Handshake { .. } | State::Closed => HANDSHAKE_FRAME_BYTES,
            };
            let taken = match self.cutter.next(&mut bytes, limit) {
                Ok(Some(frame)) => self.take_frame(frame, registry, events),
                Ok(None) => break,
                Err(violation) => Err(violation),
            };
            moved = true;
            if let Err(violation) = taken {
                self.close();
                events.push(ConnectionEvent::Violation(violation));
            }
        }
        if !self.cutter.is_inside_frame() && !self.reassembly.is_inside_message() {
            self.inbound_since = None;
        } else if moved {
            self.inbound_since = Some(now);
        }
    }

    /// Queues a message of `group`. Sends the group's `lineage` first, once on each connection. Only the messages that
    /// bootstrap a group have no lineage.
    ///
    /// Returns `false` if the message was dropped: the connection is not established, or its budget is used up. The
    /// sender must send it again or do without, as on any lossy link.
    ///
    /// # Panics
    /// If the message does not belong on a connection of this purpose or direction, or if it lacks its lineage.
    #[must_use = "the message may have been dropped"]
    pub fn send(&mut self, group: GroupId, lineage: Option<Lineage>, message: &PeerMessage) -> bool {
        let (State::Open, Some(peer)) = (&self.state, &self.peer) else { return false };
        let kind = message.kind();
        assert!(self.is_dialled || kind == FrameKind::Deleted, "each server sends only on what it dialled");
        assert!(is_allowed(kind, peer.purpose), "a {kind:?} message on a connection for {:?}", peer.purpose);
        debug_assert!(
            message.first_format() <= peer.format,
            "a {kind:?} message in a format that the peer does not know"
        );
        if let PeerMessage::Lineage(lineage) = *message {
            return self.queue_lineage(group, lineage);
        }
        if kind.needs_lineage() {
            let lineage = lineage.expect("a bootstrapped group's messages come with its lineage");
            if !self.queue_lineage(group, lineage) {
                return false;
            }
        }
        if let PeerMessage::Raft(beat) = message
            && Gathered::is_for(message)
        {
            return self.outbox.gather(group, beat);
        }
        if kind == FrameKind::Deleted && self.is_dialled {
            self.introduced.remove(&group);
        }
        let encoded = message.encode();
        if kind.is_bulk() {
            self.outbox.push_bulk(group, encoded)
        } else {
            self.outbox.push_prompt(encoded.into_frame(group))
        }
    }

    /// Queues a group's lineage, if it was not sent on this connection yet. Returns `false` if there is no capacity.
    fn queue_lineage(&mut self, group: GroupId, lineage: Lineage) -> bool {
        if self.introduced.contains(&group) {
            return true;
        }
        // In the prompt queue, so that no message of the group overtakes it.
        let is_queued = self.introduced.len() < MAX_GROUPS
            && self.outbox.push_prompt(PeerMessage::Lineage(lineage).encode().into_frame(group));
        if is_queued {
            self.introduced.insert(group);
        }
        is_queued
    }

    /// Ends the connection with a reason, which the peer reports. The reason is still sent if the reserve has capacity for
    /// it. A peer that has not read for long does not get it.
    pub fn refuse(&mut self, refusal: &Refusal) {
        if !self.is_closed() {
            let _ = self.outbox.push_prompt(refused_frame(refusal));
            self.close();
        }
    }

    /// The next frame to write to the stream, if one can be sent now. Bulk frames wait while many bytes are unsent.
    pub fn next_frame(&mut self, now: Time) -> Option<Frame> {
        let frame = self.outbox.next_frame()?;
        self.outbound_since.get_or_insert(now);
        Some(frame)
    }

    /// This many bytes of the returned frames were sent. More frames may be released now.
    ///
    /// # Panics
    /// If this is more than was returned.
    pub fn sent(&mut self, bytes: usize, now: Time) {
        self.outbox.sent(bytes);
        self.outbound_since = (self.outbox.unsent_bytes() > 0).then_some(now);
    }

    /// The memory that is held for an unfinished long message of the peer, in bytes.
    pub fn unfinished_bytes(&self) -> usize {
        self.reassembly.held_bytes()
    }

    /// Bytes that are queued, or returned and not sent.
    pub fn pending_bytes(&self) -> usize {
        self.outbox.pending_bytes()
    }

    /// How many more bytes of entries should be queued now: half of the budget, less what is pending.
    pub fn capacity_for_entries(&self) -> usize {
        self.outbox.capacity_for_entries()
    }

    /// Whether no long message is pending. Then even a message longer than the whole budget is accepted.
    pub fn is_idle(&self) -> bool {
        self.outbox.is_idle()
    }

    /// The latest time for the next call of [`Connection::expire`].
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

    /// Queues a frame of the handshake.
    fn queue_handshake(&mut self, frame: Frame) {
        let is_queued = self.outbox.push_prompt(frame);
        assert!(is_queued, "the reserve has capacity for a handshake");
    }

    /// Closes the connection and drops incomplete messages. Frames that are queued can still be sent.
    fn close(&mut self) {
        self.state = State::Closed;
        self.cutter = FrameCutter::default();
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
                if let Some(reply) = step.reply {
                    self.queue_handshake(reply);
                }
                match &step.end {
                    Some(ConnectionEvent::Established(peer)) => {
                        self.state = State::Open;
                        self.peer = Some(peer.clone());
                    }
                    Some(_) => self.close(),
                    None => {}
                }
                events.extend(step.end);
                Ok(())
            }
            // After the handshake, an acceptor sends only the reason why it ends the connection, and that a group is deleted.
            State::Open if self.is_dialled && kind == FrameKind::Refused => {
                let peer = self.peer.as_ref().map(|peer| (peer.id, peer.identity));
                let refusal = read_refusal(&frame.metadata)?;
                self.close();
                events.push(ConnectionEvent::Refused { by: RefusedBy::Peer, peer, refusal });
                Ok(())
            }
            State::Open if self.is_dialled && kind != FrameKind::Deleted => Err(Violation::NotAllowed { kind }),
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
        let knows = |group: GroupId| match self.introduced.contains(&group) {
            true => Ok(()),
            false => Err(Violation::NoLineage { group, kind }),
        };
        let is_of_all = kind.is_of_all_groups();
        if kind.needs_lineage() && !is_of_all {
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
        if is_of_all && group != OF_ALL_GROUPS {
            return Err(Violation::Value { kind, field: "group" });
        }
        if kind == FrameKind::Deleted && !self.is_dialled {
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

/// Whether a kind of message is allowed on a connection of this purpose. [`PeerMessage::decode`] refuses the kinds of frames
/// that are no messages, such as those of the handshake.
fn is_allowed(kind: FrameKind, purpose: Purpose) -> bool {
    match kind {
        FrameKind::Lineage => true,
        FrameKind::SnapshotStart | FrameKind::SnapshotChunk => purpose == Purpose::Snapshot,
        _ => purpose == Purpose::Messages,
    }
}
