//! Remote client connections. Each client runs on a server's machine, so a partition isolates it along with that
//! server. Data is delayed and fragmented, and is lost when a connection breaks.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::endpoint::Event;
use raft_proto::types::{ConnectionId, Time};

use super::{Due, REMOTE, RemoteClients, scheduled};
use crate::cluster::{Checked, World};
use crate::network::Place;

/// The retry delay for data that cannot currently be delivered.
const HELD_FOR: Duration = Duration::from_millis(100);

/// The directions of a stream.
const TO_SERVER: usize = 0;
pub(super) const TO_CLIENT: usize = 1;

/// A connection, identified by its server-side ID, which is unique within the run.
pub(super) struct Stream {
    client: usize,
    /// The client-side connection ID.
    connection: ConnectionId,
    server: Place,
    /// The data in flight in each direction. `None` marks the end of the stream.
    parcels: [VecDeque<Option<Bytes>>; 2],
    /// Whether the receiver in each direction has closed the connection.
    is_closed: [bool; 2],
}

pub(super) type Streams = BTreeMap<ConnectionId, Stream>;

impl RemoteClients {
    pub(super) fn put(&mut self, world: &mut World, id: ConnectionId, direction: usize, bytes: Option<Bytes>) {
        let delay = world.network.latency(&mut self.rng);
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.is_closed[1 - direction] |= bytes.is_none();
        if stream.parcels[direction].is_empty() {
            world.queue.after(delay, scheduled(Due::Deliver { id, direction }));
        }
        stream.parcels[direction].push_back(bytes);
    }

    /// Closes the client connections of a process that exited, as its operating system would, unless the power failed.
    pub(super) fn end_client_streams(&mut self, world: &mut World, server: usize, is_silent: bool) {
        let of_server = self.streams.iter().filter(|(_, it)| it.server.server == server && !is_silent);
        for id in of_server.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.put(world, id, TO_CLIENT, None);
        }
    }
}

fn is_cut_off(world: &World, client: usize, server: usize) -> bool {
    let machine = world.extensions[REMOTE].clients[client].machine;
    let is_blocked =
        machine != server && (world.network.is_blocked(machine, server) || world.network.is_blocked(server, machine));
    is_blocked || world.servers[server].paused_until > world.queue.now()
}

pub(super) fn client_dials(world: &mut World, client: usize, connection: ConnectionId, address: &str) {
    let server =
        address.strip_prefix('c').and_then(|rest| rest.strip_suffix(":1")?.parse().ok()).expect("the address is valid");
    let delay = world.network.latency(&mut world.extensions[REMOTE].rng);
    world.queue.after(delay, scheduled(Due::Dial { client, connection, server }));
}

pub(super) fn client_dial_arrives(
    world: &mut World,
    client: usize,
    connection: ConnectionId,
    server: usize,
) -> Checked {
    // The client times out a connection attempt that gets no response.
    if is_cut_off(world, client, server) {
        return Ok(());
    }
    if world.servers[server].process.is_none() || world.is_witness(server) {
        return super::with_client(world, client, |it, now| {
            it.closed(now, connection, false, "no program listens there")
        });
    }

    let accepted = world.extensions[REMOTE].next_connection();
    let place = Place { server, epoch: world.servers[server].epoch, connection: accepted };
    let stream = Stream { client, connection, server: place, parcels: Default::default(), is_closed: [false; 2] };
    world.extensions[REMOTE].streams.insert(accepted, stream);

    world.feed(server, Event::Accepted { connection: accepted, authenticated: None })?;
    super::with_client(world, client, |it, _| it.dialed(connection, None))
}

/// Sends data from a client, or closes its connection if `bytes` is `None`.
pub(super) fn client_sends(world: &mut World, client: usize, connection: ConnectionId, bytes: Option<Bytes>) {
    let found =
        world.extensions[REMOTE].streams.iter().find(|(_, it)| (it.client, it.connection) == (client, connection));
    if let Some((&id, _)) = found {
        world.with_extension(REMOTE, |remote, world| remote.put(world, id, TO_SERVER, bytes.clone()));
    }
}

/// Delivers the next chunk of a stream.
pub(super) fn deliver(world: &mut World, id: ConnectionId, direction: usize) -> Checked {
    let Some(&Stream { client, connection, server: place, is_closed, .. }) = world.extensions[REMOTE].streams.get(&id)
    else {
        return Ok(());
    };

    let again = scheduled(Due::Deliver { id, direction });
    if is_closed == [true; 2] && world.extensions[REMOTE].streams[&id].parcels[TO_SERVER].is_empty() {
        world.extensions[REMOTE].streams.remove(&id);
        return Ok(());
    }
    if is_cut_off(world, client, place.server) {
        world.queue.after(HELD_FOR, again);
        return Ok(());
    }

    let delay = world.network.latency(&mut world.extensions[REMOTE].rng);
    let RemoteClients { streams, rng, .. } = &mut world.extensions[REMOTE];
    let parcels = &mut streams.get_mut(&id).expect("the stream exists").parcels[direction];
    let Some(mut parcel) = parcels.pop_front() else { return Ok(()) };
    if let Some(bytes) = parcel.as_mut().filter(|bytes| bytes.len() > 1 && rng.u8(..8) == 0) {
        parcels.push_front(Some(bytes.split_off(rng.usize(1..bytes.len()))));
    }
    if !parcels.is_empty() {
        world.queue.after(delay / 8, again);
    }

    let is_served = world.process(place.server, place.epoch).is_some() && !is_closed[TO_SERVER];
    match (direction, parcel) {
        (TO_SERVER, Some(bytes)) if is_served => {
            super::with_client(world, client, |it, now| it.sent(now, connection, bytes.len()))?;
            world.feed(place.server, Event::Received { connection: id, bytes })
        }
        (TO_SERVER, None) => break_client_stream(world, id),
        // The machine has restarted, so it resets the connection.
        (TO_SERVER, Some(_)) if !is_closed[TO_SERVER] && world.servers[place.server].process.is_some() => {
            break_client_stream(world, id)
        }
        (TO_SERVER, Some(_)) => Ok(()),
        (_, Some(bytes)) => {
            if is_served {
                world.feed(place.server, Event::Sent { connection: id, bytes: bytes.len() })?;
            }
            world.extensions[REMOTE].clients[client].answering = place.server;
            super::with_client(world, client, |it, now| it.received(now, connection, bytes))
        }
        (_, None) => break_client_stream(world, id),
    }
}

/// Breaks a connection and notifies both ends. Data in flight is lost.
pub(super) fn break_client_stream(world: &mut World, id: ConnectionId) -> Checked {
    let Some(Stream { client, connection, server: place, is_closed, .. }) =
        world.extensions[REMOTE].streams.remove(&id)
    else {
        return Ok(());
    };
    if world.process(place.server, place.epoch).is_some() && !is_closed[TO_SERVER] {
        let at = world.servers[place.server].paused_until.max(world.queue.now());
        world.queue.at(at, scheduled(Due::ClosedAtServer(place)));
    }
    super::with_client(world, client, |it, now: Time| it.closed(now, connection, false, "the connection failed"))
}
