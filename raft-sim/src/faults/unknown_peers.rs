//! Simulates a member with faulty memory, and unknown peers that connect to the peer port.
//!
//! The *confused member* uses its regular connections to send messages that a correct server never sends. An *unknown
//! peer* opens a new connection and replays a handshake and messages captured from a member. The replay may be late,
//! duplicated, reordered or corrupted, and may stop at any point. Neither intruder may cause a server to stop or
//! violate a rule.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_proto::endpoint::{ConnectionId, Event, answer_challenge, frame_of};

use super::forgery::forge;
use crate::cluster::extensions::{Extension, Key, Notice};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World, group_id};
use crate::random::Rng;
use crate::run::trace::Kind;

/// Maximum number of frames captured per connection, and of connections captured.
const FRAMES: usize = 24;
const CONNECTIONS: usize = 16;

/// The kind of frame that announces a group's lineage (docs/internals/wire-format.md).
const LINEAGE: u8 = 0x10;

pub(crate) const INTRUDERS: Key<Intruders> = Key::new();

/// The confused member and the unknown peers of a run.
pub(crate) struct Intruders {
    pub(crate) rng: Rng,
    /// The traffic captured by unknown peers: the first frames of connections that servers dialed.
    connections: VecDeque<(Dialed, Vec<Bytes>)>,
}

/// The dialing server, its epoch, its connection, and the server that it has reached.
type Dialed = (usize, u32, ConnectionId, Option<usize>);

impl Intruders {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, connections: VecDeque::new() }
    }

    /// Captures a frame that a server sent. Only frames that the network may lose or duplicate anyway are kept for
    /// replay, along with the setup frames that precede them.
    fn overhear(&mut self, from: Dialed, frame: &Bytes, is_raft: bool) {
        let was_dialed = from.2.0.is_multiple_of(2);
        let known = self.connections.iter_mut().find(|(connection, _)| *connection == from);
        match known {
            Some((_, frames)) if frames.len() < 2 || (frames.len() < FRAMES && (is_raft || frame[4] == LINEAGE)) => {
                frames.push(frame.clone());
            }
            None if was_dialed => {
                if self.connections.len() == CONNECTIONS {
                    self.connections.pop_front();
                }
                self.connections.push_back((from, vec![frame.clone()]));
            }
            _ => {}
        }
    }
}

impl Extension for Intruders {
    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        if let Notice::FrameSent { connection, bytes, is_raft } = *notice {
            let to = world.network.peer(server, connection);
            self.overhear((server, world.servers[server].epoch, connection, to), bytes, is_raft);
        }
    }
}

/// Sends a message from the confused member, or connects an unknown peer.
pub(crate) fn intrude(world: &mut World) -> Checked {
    let Some(interval) = world.profile.attacks.intrusion_interval else { return Ok(()) };
    world.queue.after(world.extensions[INTRUDERS].rng.delay(interval), Scheduled::fault(intrude));
    let to = world.extensions[INTRUDERS].rng.usize(..world.profile.servers);
    let is_up = world.servers[to].process.is_some() && world.servers[to].paused_until <= world.queue.now();
    match world.extensions[INTRUDERS].rng.u8(..4) {
        _ if !is_up => Ok(()),
        0 => meet_unknown_peer(world, to),
        _ => confuse(world, to),
    }
}

/// Sends `to` a forged message from the confused member, which is the same server throughout a run.
fn confuse(world: &mut World, to: usize) -> Checked {
    let (confused, group) = (world.profile.initial - 1, world.extensions[INTRUDERS].rng.usize(..world.profile.groups));
    let Some(place) = world.network.dialed(confused, to) else { return Ok(()) };
    let Some(process) = world.process(to, place.epoch) else { return Ok(()) };
    let Some(observed) = process.endpoint.observe(group_id(group)) else { return Ok(()) };

    let committed = process.endpoint.observe_entry(group_id(group), observed.commit).map_or(0, |(term, _)| term);
    let has_majority = world.profile.initial > 2 && !world.profile.has_operator();
    let message =
        forge(world.id_of(confused), &observed, committed, has_majority, &mut world.extensions[INTRUDERS].rng);
    world.coverage.messages_forged += 1;
    world.note(to, Kind::Forged, [confused as u64 + 1, place.connection.0]);
    world.comment(to, format_args!("    {message:?}"));
    let bytes = frame_of(group_id(group), &message).to_bytes();
    world.feed(to, Event::Received { connection: place.connection, bytes })
}

/// Connects an unknown peer, which replays captured frames and then either disconnects or goes silent.
fn meet_unknown_peer(world: &mut World, to: usize) -> Checked {
    let Some(mut frames) = overheard_frames(world, to) else { return Ok(()) };

    let rng = &mut world.extensions[INTRUDERS].rng;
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
    // Most peers answer the server's challenge. The others cannot complete the handshake.
    let listens = rng.u8(..8) != 0;
    replay(world, to, frames, listens, is_silent)
}

/// Connects an unknown peer that impersonates a member by replaying its frames, and then sends `message`.
pub(crate) fn pose_as_a_member(world: &mut World, to: usize, message: Bytes) -> Checked {
    let Some(mut frames) = overheard_frames(world, to) else { return Ok(()) };
    frames.push(message);
    replay(world, to, frames, true, false)
}

/// The captured frames of a random connection. A server other than their receiver gets only the handshake: one that
/// names no receiver succeeds, and a vote for another candidate would then be a lie that Raft does not tolerate.
fn overheard_frames(world: &mut World, to: usize) -> Option<Vec<Bytes>> {
    let Intruders { rng, connections, .. } = &mut world.extensions[INTRUDERS];
    let at = (!connections.is_empty()).then(|| rng.usize(..connections.len()))?;
    let ((.., receiver), frames) = &connections[at];
    Some(frames.iter().take(if *receiver == Some(to) { FRAMES } else { 2 }).cloned().collect())
}

fn replay(world: &mut World, to: usize, frames: Vec<Bytes>, listens: bool, is_silent: bool) -> Checked {
    let Some(process) = &mut world.servers[to].process else { return Ok(()) };
    let own = process.endpoint.server_status().incarnation;
    let connection = ConnectionId(process.next_accepted);
    process.next_accepted += 2;
    world.coverage.unknown_peers += 1;
    world.note(to, Kind::UnknownPeer, [connection.0, frames.len() as u64]);

    world.feed(to, Event::Accepted { connection, authenticated: None })?;
    for mut bytes in frames {
        if listens {
            bytes = answer_challenge(own, connection, bytes);
        }
        world.feed(to, Event::Received { connection, bytes })?;
    }
    if is_silent { Ok(()) } else { world.feed(to, Event::Closed { connection, refused: false }) }
}
