//! The connections of remote clients. A client runs on the machine of a server, so partitions cut it off with that one. Its
//! bytes are delayed, cut in pieces, and lost when a connection breaks.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::endpoint::Event;
use raft_proto::types::{ConnectionId, Time};

use super::Due;
use crate::cluster::{Checked, Scheduled, World};
use crate::network::Place;

/// Bytes that cannot be delivered now are tried again after this time.
const HELD_FOR: Duration = Duration::from_millis(100);

/// The directions of a stream.
const TO_SERVER: usize = 0;
const TO_CLIENT: usize = 1;

/// One connection. Its id at the server is unique in the run, and names it.
pub(super) struct Stream {
    client: usize,
    /// Its id at the client.
    connection: ConnectionId,
    server: Place,
    /// What is on its way in each direction. `None` is the end of the stream.
    parcels: [VecDeque<Option<Bytes>>; 2],
    /// The end that receives this direction has closed.
    is_closed: [bool; 2],
}

pub(super) type Streams = BTreeMap<ConnectionId, Stream>;

impl World {
    fn client_latency(&mut self) -> Duration {
        self.network.latency(&mut self.remote.rng)
    }

    fn is_cut_off(&self, client: usize, server: usize) -> bool {
        let machine = self.remote.clients[client].machine;
        let is_blocked =
            machine != server && (self.network.is_blocked(machine, server) || self.network.is_blocked(server, machine));
        is_blocked || self.servers[server].paused_until > self.queue.now()
    }

    pub(super) fn client_dials(&mut self, client: usize, connection: ConnectionId, address: &str) {
        let server =
            address.strip_prefix('c').and_then(|rest| rest.strip_suffix(":1")?.parse().ok()).expect("an address");
        let delay = self.client_latency();
        self.queue.after(delay, Scheduled::Remote(Due::Dial { client, connection, server }));
    }

    pub(super) fn client_dial_arrives(&mut self, client: usize, connection: ConnectionId, server: usize) -> Checked {
        // The client has a deadline for a dial that gets no answer.
        if self.is_cut_off(client, server) {
            return Ok(());
        }
        if self.servers[server].process.is_none() || self.is_witness(server) {
            return self.with_client(client, |it, now| it.closed(now, connection, false, "no program listens there"));
        }
        self.remote.accepted += 1;
        let accepted = ConnectionId(ConnectionId::FIRST_OF_CLIENTS.0 + 2 * self.remote.accepted);
        let place = Place { server, epoch: self.servers[server].epoch, connection: accepted };
        let stream = Stream { client, connection, server: place, parcels: Default::default(), is_closed: [false; 2] };
        self.remote.streams.insert(accepted, stream);
        self.feed(server, Event::Accepted { connection: accepted, authenticated: None })?;
        self.with_client(client, |it, _| it.dialled(connection, None))
    }

    /// A client sends bytes, or closes its connection.
    pub(super) fn client_sends(&mut self, client: usize, connection: ConnectionId, bytes: Option<Bytes>) {
        let found = self.remote.streams.iter().find(|(_, it)| (it.client, it.connection) == (client, connection));
        if let Some((&id, _)) = found {
            self.put(id, TO_SERVER, bytes);
        }
    }

    /// A server sends bytes to a client, or closes its connection.
    pub(crate) fn send_to_client(&mut self, id: ConnectionId, bytes: Option<Bytes>) {
        self.put(id, TO_CLIENT, bytes);
    }

    fn put(&mut self, id: ConnectionId, direction: usize, bytes: Option<Bytes>) {
        let delay = self.client_latency();
        let Some(stream) = self.remote.streams.get_mut(&id) else { return };
        stream.is_closed[1 - direction] |= bytes.is_none();
        if stream.parcels[direction].is_empty() {
            self.queue.after(delay, Scheduled::Remote(Due::Deliver { id, direction }));
        }
        stream.parcels[direction].push_back(bytes);
    }

    /// The next bytes of a stream arrive.
    pub(super) fn deliver(&mut self, id: ConnectionId, direction: usize) -> Checked {
        let Some(&Stream { client, connection, server: place, is_closed, .. }) = self.remote.streams.get(&id) else {
            return Ok(());
        };
        let again = Scheduled::Remote(Due::Deliver { id, direction });
        if is_closed == [true; 2] && self.remote.streams[&id].parcels[TO_SERVER].is_empty() {
            self.remote.streams.remove(&id);
            return Ok(());
        }
        if self.is_cut_off(client, place.server) {
            self.queue.after(HELD_FOR, again);
            return Ok(());
        }
        let delay = self.client_latency();
        let parcels = &mut self.remote.streams.get_mut(&id).expect("it was found").parcels[direction];
        let Some(mut parcel) = parcels.pop_front() else { return Ok(()) };
        if let Some(bytes) = parcel.as_mut().filter(|bytes| bytes.len() > 1 && self.remote.rng.u8(..8) == 0) {
            parcels.push_front(Some(bytes.split_off(self.remote.rng.usize(1..bytes.len()))));
        }
        if !parcels.is_empty() {
            self.queue.after(delay / 8, again);
        }
        let is_served = self.process(place.server, place.epoch).is_some() && !is_closed[TO_SERVER];
        match (direction, parcel) {
            (TO_SERVER, Some(bytes)) if is_served => {
                self.with_client(client, |it, now| it.sent(now, connection, bytes.len()))?;
                self.feed(place.server, Event::Received { connection: id, bytes })
            }
            (TO_SERVER, None) => self.break_client_stream(id),
            // The machine has come back, and resets the connection.
            (TO_SERVER, Some(_)) if !is_closed[TO_SERVER] && self.servers[place.server].process.is_some() => {
                self.break_client_stream(id)
            }
            (TO_SERVER, Some(_)) => Ok(()),
            (_, Some(bytes)) => {
                if is_served {
                    self.feed(place.server, Event::Sent { connection: id, bytes: bytes.len() })?;
                }
                self.remote.clients[client].answering = place.server;
                self.with_client(client, |it, now| it.received(now, connection, bytes))
            }
            (_, None) => self.break_client_stream(id),
        }
    }

    /// Both ends learn that a connection has ended. What was on its way is lost.
    pub(super) fn break_client_stream(&mut self, id: ConnectionId) -> Checked {
        let Some(Stream { client, connection, server: place, is_closed, .. }) = self.remote.streams.remove(&id) else {
            return Ok(());
        };
        if self.process(place.server, place.epoch).is_some() && !is_closed[TO_SERVER] {
            let at = self.servers[place.server].paused_until.max(self.queue.now());
            self.queue.at(at, Scheduled::Remote(Due::ClosedAtServer(place)));
        }
        self.with_client(client, |it, now: Time| it.closed(now, connection, false, "the connection failed"))
    }

    /// A process has ended. Its system closes its connections, unless the power has gone.
    pub(crate) fn end_client_streams(&mut self, server: usize, is_silent: bool) {
        let of_server = self.remote.streams.iter().filter(|(_, it)| it.server.server == server && !is_silent);
        for id in of_server.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.put(id, TO_CLIENT, None);
        }
    }
}
