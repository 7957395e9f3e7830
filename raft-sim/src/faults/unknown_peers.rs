//! A member with bad memory, and unknown peers at the ports of servers.
//!
//! The *confused member* sends messages that no correct server sends, on its own connections. An *unknown peer* opens a
//! connection of its own, and repeats what it overheard from a member: the handshake and messages, late, doubled, out of
//! order, or with changed bytes. Or it falls silent at any point. Neither may stop a server or break a rule.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_proto::endpoint::{ConnectionId, Event, answer_challenge, frame_of};

use super::forgery::forge;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World, group_id, server_id};
use crate::random::Rng;
use crate::run::trace::Kind;

/// How many frames of one connection unknown peers remember, and of how many connections.
const FRAMES: usize = 24;
const CONNECTIONS: usize = 16;

/// The kind of the frame that names the lineage of a group (docs/reference/wire-format.md).
const LINEAGE: u8 = 0x10;

/// The confused member and the unknown peers of a run.
pub(crate) struct Intruders {
    pub(crate) rng: Rng,
    /// What unknown peers overheard: the first frames of connections that servers dialled.
    connections: VecDeque<((usize, u32, ConnectionId), Vec<Bytes>)>,
    /// They have already sent the greatest values.
    pub(crate) has_exhausted: bool,
}

impl Intruders {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, connections: VecDeque::new(), has_exhausted: false }
    }

    /// A server sent a frame. Only frames that are lost and doubled anyway are repeated, and those before them.
    pub(crate) fn overhear(&mut self, from: (usize, u32, ConnectionId), frame: &Bytes, is_raft: bool) {
        let was_dialled = from.2.0.is_multiple_of(2);
        let known = self.connections.iter_mut().find(|(connection, _)| *connection == from);
        match known {
            Some((_, frames)) if frames.len() < 2 || (frames.len() < FRAMES && (is_raft || frame[4] == LINEAGE)) => {
                frames.push(frame.clone());
            }
            None if was_dialled => {
                if self.connections.len() == CONNECTIONS {
                    self.connections.pop_front();
                }
                self.connections.push_back((from, vec![frame.clone()]));
            }
            _ => {}
        }
    }
}

impl World {
    /// The confused member sends a message, or an unknown peer comes.
    pub(crate) fn intrude(&mut self) -> Checked {
        let Some(interval) = self.profile.attacks.intrusion_interval else { return Ok(()) };
        self.queue.after(self.intruders.rng.delay(interval), Scheduled::Intrude);
        let to = self.intruders.rng.usize(..self.profile.servers);
        let is_up = self.servers[to].process.is_some() && self.servers[to].paused_until <= self.queue.now();
        match self.intruders.rng.u8(..4) {
            _ if !is_up => Ok(()),
            0 => self.meet_unknown_peer(to),
            _ => self.confuse(to),
        }
    }

    /// The confused member, which is always the same, sends `to` a forged message.
    fn confuse(&mut self, to: usize) -> Checked {
        let (confused, group) = (self.profile.initial - 1, self.intruders.rng.usize(..self.profile.groups));
        let Some(place) = self.network.dialled(confused, to) else { return Ok(()) };
        let Some(process) = self.process(to, place.epoch) else { return Ok(()) };
        let Some(observed) = process.endpoint.observe(group_id(group)) else { return Ok(()) };
        let committed = process.endpoint.observe_entry(group_id(group), observed.commit).map_or(0, |(term, _)| term);
        let has_majority = self.profile.initial > 2 && !self.profile.has_operator();
        let message = forge(server_id(confused), &observed, committed, has_majority, &mut self.intruders.rng);
        self.coverage.messages_forged += 1;
        self.note(to, Kind::Forged, [confused as u64 + 1, place.connection.0]);
        self.comment(to, format_args!("    {message:?}"));
        let bytes = frame_of(group_id(group), &message).to_bytes();
        self.feed(to, Event::Received { connection: place.connection, bytes })
    }

    /// An unknown peer connects, repeats what it overheard, and closes the connection or falls silent.
    fn meet_unknown_peer(&mut self, to: usize) -> Checked {
        let Some(mut frames) = self.overheard_frames() else { return Ok(()) };
        let rng = &mut self.intruders.rng;
        frames.truncate(rng.usize(..=frames.len()));
        match rng.u8(..4) {
            0 => rng.shuffle(&mut frames),
            1 => frames.extend(frames.clone()),
            2 => {
                for frame in &mut frames {
                    let mut bytes = frame.to_vec();
                    let changed = rng.usize(..bytes.len());
                    bytes[changed] ^= if rng.u8(..4) == 0 { 1 << rng.u8(..8) } else { 0 };
                    *frame = bytes.into();
                }
            }
            _ => {}
        }
        let is_silent = rng.bool();
        // Most listen to the server, and answer its challenge. The others get no further.
        let listens = rng.u8(..8) != 0;
        self.repeat(to, frames, listens, is_silent)
    }

    /// An unknown peer connects as a member that it overheard, and sends a message of its own.
    pub(crate) fn pose_as_a_member(&mut self, to: usize, message: Bytes) -> Checked {
        let Some(mut frames) = self.overheard_frames() else { return Ok(()) };
        frames.push(message);
        self.repeat(to, frames, true, false)
    }

    /// The frames of one connection that unknown peers overheard.
    fn overheard_frames(&mut self) -> Option<Vec<Bytes>> {
        let Intruders { rng, connections, .. } = &mut self.intruders;
        let at = (!connections.is_empty()).then(|| rng.usize(..connections.len()))?;
        Some(connections[at].1.clone())
    }

    fn repeat(&mut self, to: usize, frames: Vec<Bytes>, listens: bool, is_silent: bool) -> Checked {
        let Some(process) = &mut self.servers[to].process else { return Ok(()) };
        let own = process.endpoint.server_status().incarnation;
        let connection = ConnectionId(process.next_accepted);
        process.next_accepted += 2;
        self.coverage.unknown_peers += 1;
        self.note(to, Kind::UnknownPeer, [connection.0, frames.len() as u64]);
        self.feed(to, Event::Accepted { connection, authenticated: None })?;
        for mut bytes in frames {
            if listens {
                bytes = answer_challenge(own, connection, bytes);
            }
            self.feed(to, Event::Received { connection, bytes })?;
        }
        if is_silent { Ok(()) } else { self.feed(to, Event::Closed { connection, refused: false }) }
    }
}
