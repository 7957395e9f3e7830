//! Inbound and outbound TCP connections, built on mio. The endpoint's frames are sent in order, and received bytes are
//! passed to the endpoint unchanged. Both directions use TLS if the server has credentials. This module does not
//! interpret frames, and none of its calls block or raise SIGPIPE.

mod accept_interval;
mod connection;
mod deadlines;
mod descriptors;
mod dials;
mod eviction;
mod handshakes;
mod limits;
mod rate_limit;
mod security;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use raft_proto::endpoint::{About, ConnectionId, Event, EventLimit, Frame, HostEvent, SLOTS_WHILE_SCARCE, Topic};
use raft_proto::types::Time;
use rustix::net::RecvFlags;

use self::accept_interval::AcceptInterval;
use self::connection::{Connection, Layer, Progress, State};
use self::deadlines::Deadlines;
use self::descriptors::Descriptors;
use self::dials::Unresolved;
use self::eviction::KnownSources;
pub(crate) use self::limits::{Limits, user_timeout};
use self::rate_limit::RateLimit;
use self::security::HANDSHAKES_PER_ITERATION;
pub(crate) use self::security::Security;
use super::resolve::Resolver;
use crate::os::forks::Unshared;
use crate::os::sockets::{configure, configure_accepted};

/// Maximum number of connections accepted in one batch.
const MAX_ACCEPTS: usize = 32;
/// How long the listener pauses when the system lacks descriptors or memory for another connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long a closed connection may take to drain its send queue.
const DRAIN: Duration = Duration::from_secs(5);
/// How long a drained connection waits for the peer to close its side.
const LINGER: Duration = Duration::from_secs(1);
/// Maximum number of closed connections that are still draining or lingering.
const MAX_CLOSED: usize = 64;

/// The listener and connections of one port, or the connections of a client.
pub(crate) struct Sockets {
    registry: Registry,
    listener: Option<Unshared<TcpListener>>,
    limits: Limits,
    connections: Vec<Option<Connection>>,
    free: Vec<usize>,
    /// Maps each connection known to the endpoint to its slot, which is an index into `connections`.
    slots: BTreeMap<ConnectionId, usize>,
    deadlines: Deadlines,
    /// The last connection failure with known details: the connection, whether the failure is permanent, and an
    /// explanation.
    failure: Option<(ConnectionId, bool, String)>,
    resolver: Resolver,
    resolving: BTreeMap<ConnectionId, Unresolved>,
    /// Start time of the current iteration, set by [`Sockets::tick`].
    now: Time,
    /// Slots of the connections that have data to write.
    to_write: Vec<usize>,
    /// Slots of the connections that have data to read.
    to_read: Vec<usize>,
    rate_limit: RateLimit,
    buffer: BytesMut,
    /// Scratch buffer for ciphertext. It is empty between reads.
    encrypted: BytesMut,
    /// The ID of the next accepted connection. It is odd, because the endpoint assigns even IDs to outbound
    /// connections.
    next_accepted: u64,
    /// If set, the listener is paused until this time and deregistered from the poller.
    accept_at: Option<Time>,
    accept_interval: AcceptInterval,
    accept_error: Option<String>,
    descriptors: Descriptors,
    known_sources: KnownSources,
    /// Until this time, the listener does not wait for a handshake slot to become free.
    flooded_until: Time,
    security: Security,
    /// Pending events for the application.
    host_events: Vec<HostEvent>,
    event_limit: EventLimit,
}

impl Sockets {
    /// Creates the socket set, taking ownership of the bound listener if there is one.
    pub(crate) fn new(
        registry: Registry,
        mut listener: Option<Unshared<TcpListener>>,
        resolver: Resolver,
        limits: Limits,
        security: Security,
    ) -> io::Result<Self> {
        if let Some(listener) = &mut listener {
            registry.register(&mut **listener, Token(limits.first_token), Interest::READABLE)?;
            configure(&**listener, limits.user_timeout);
        }

        Ok(Self {
            registry,
            listener,
            limits,
            connections: Vec::new(),
            free: Vec::new(),
            slots: BTreeMap::new(),
            deadlines: Deadlines::default(),
            failure: None,
            resolver,
            resolving: BTreeMap::new(),
            now: Time::default(),
            to_write: Vec::new(),
            to_read: Vec::new(),
            rate_limit: RateLimit::default(),
            buffer: BytesMut::with_capacity(limits.buffer_bytes),
            encrypted: BytesMut::new(),
            next_accepted: limits.first_accepted.0,
            accept_at: None,
            accept_interval: AcceptInterval::default(),
            accept_error: None,
            descriptors: Descriptors::default(),
            known_sources: KnownSources::default(),
            flooded_until: Time::default(),
            security,
            host_events: Vec::new(),
            event_limit: EventLimit::default(),
        })
    }

    /// Applies new limits. Existing connections stay open even if they exceed the new limits.
    pub(crate) fn set_limits(&mut self, limits: Limits) {
        if std::mem::replace(&mut self.limits, limits).user_timeout != limits.user_timeout {
            if let Some(listener) = &self.listener {
                configure(&**listener, limits.user_timeout);
            }
            for connection in self.connections.iter().flatten() {
                configure(&*connection.stream, limits.user_timeout);
            }
        }
    }

    /// Assigns a slot to a connection. An inbound connection is read before [`Sockets::write`] registers it with the
    /// poller. This skips registration for connections that are already closed, which is common during a flood.
    fn insert(&mut self, mut connection: Connection) -> io::Result<usize> {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.connections.push(None);
            self.connections.len() - 1
        });

        if !connection.is_dialed() {
            (connection.is_to_read, connection.is_to_write) = (true, true);
            self.to_read.push(slot);
            self.to_write.push(slot);
        } else if let Err(error) = connection.register(&self.registry, self.limits.token(slot)) {
            self.free.push(slot);
            return Err(error);
        }

        if connection.is_known_to_endpoint() {
            self.slots.insert(connection.id, slot);
        }
        self.deadlines.insert(slot, &connection);
        self.connections[slot] = Some(connection);
        Ok(slot)
    }

    fn remove(&mut self, slot: usize) -> Option<Connection> {
        let mut connection = self.connections[slot].take()?;
        if connection.is_unknown_peer() {
            self.note_unfinished_handshake();
        }
        connection.deregister(&self.registry);
        self.slots.remove(&connection.id);
        self.deadlines.remove(slot, &connection);
        self.rate_limit.forget(slot);
        self.free.push(slot);
        Some(connection)
    }

    fn fail(&mut self, slot: usize, refused: bool, events: &mut Vec<Event>) {
        if let Some(connection) = self.remove(slot)
            && connection.is_known_to_endpoint()
        {
            events.push(Event::Closed { connection: connection.id, refused });
        }
    }

    /// Queues a frame. [`Sockets::write`] sends it.
    pub(crate) fn send(&mut self, id: ConnectionId, frame: Frame) {
        // The connection broke in this iteration. The endpoint will get an event for it.
        let Some(&slot) = self.slots.get(&id) else { return };
        let Some(connection) = &mut self.connections[slot] else { return };
        connection.queue(frame);
        if !std::mem::replace(&mut connection.is_to_write, true) {
            self.to_write.push(slot);
        }
    }

    /// Closes a connection after sending its queued frames. No event is emitted.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        if self.resolving.remove(&id).is_some() {
            self.resolver.cancel(id);
        }
        let Some(&slot) = self.slots.get(&id) else { return };
        let Some(connection) = &self.connections[slot] else { return };
        if matches!(connection.state, State::Connecting { .. } | State::Securing { .. }) || connection.is_unanswered() {
            self.remove(slot);
        } else {
            self.drain(slot);
        }
    }

    /// Starts draining a connection before closing it. The endpoint receives no further events for it.
    fn drain(&mut self, slot: usize) {
        let Some(connection) = &mut self.connections[slot] else { return };
        self.deadlines.set_state(slot, connection, State::Draining { until: self.now + DRAIN });
        self.slots.remove(&connection.id);
        if !std::mem::replace(&mut connection.is_to_write, true) {
            self.to_write.push(slot);
        }
    }

    /// Handles a readiness event if it belongs to this listener or one of these connections.
    pub(crate) fn ready(&mut self, now: Time, event: &mio::event::Event, events: &mut Vec<Event>) {
        if event.token() == Token(self.limits.first_token) {
            return self.accept(now, events);
        }

        let Some(slot) = event.token().0.checked_sub(self.limits.first_token + 1) else { return };
        let Some(Some(connection)) = self.connections.get_mut(slot) else { return };
        if matches!(connection.state, State::Connecting { .. }) {
            match connection.connected() {
                Ok(false) => return,
                Ok(true) => {
                    configure(&*connection.stream, self.limits.user_timeout);
                    match self.security.dialed(connection, events) {
                        Ok(state) => self.deadlines.set_state(slot, connection, state),
                        Err(reason) => return self.failed(slot, &reason, events),
                    }
                }
                Err(error) => return self.try_next_address(slot, is_refusal(&error), events),
            }
        }

        if event.is_writable() && !std::mem::replace(&mut connection.is_to_write, true) {
            self.to_write.push(slot);
        }

        let is_over = event.is_error() || event.is_read_closed();
        connection.has_end |= is_over;
        if (event.is_readable() || is_over) && !std::mem::replace(&mut connection.is_to_read, true) {
            self.to_read.push(slot);
        }
    }

    /// Closes the listener, so that connecting peers learn immediately that this server has stopped.
    pub(crate) fn stop_listening(&mut self) {
        // On Linux, shutdown also disables the copy held by a forked child that has not called exec yet. On other
        // systems it has no effect.
        if let Some(listener) = self.listener.take() {
            let _ = rustix::net::shutdown(&*listener, rustix::net::Shutdown::Both);
        }
        self.accept_at = None;
    }

    /// Accepts pending connections from the listen backlog.
    fn accept(&mut self, now: Time, events: &mut Vec<Event>) {
        let (mut has_accepted, mut interval) = (false, accept_interval::MIN_PAUSE);
        for _ in 0..MAX_ACCEPTS {
            if let Some(until) = self.backlog_waits_until(now) {
                return self.pause(until.min(now + accept_interval::MIN_PAUSE));
            }

            let Some(listener) = &self.listener else { return };
            match listener.accept() {
                Ok((stream, address)) => {
                    self.accept_error = None;
                    self.accept_interval.count(now);
                    has_accepted = true;
                    if has_ended(&stream) {
                        continue;
                    }

                    self.count_descriptors(now, events);
                    configure_accepted(&stream, self.limits.user_timeout);
                    let id = ConnectionId(self.next_accepted);
                    self.next_accepted += 2;
                    let connection = Connection::new(id, stream, address, State::Open, Layer::Plain);
                    self.admit_unknown_peer(connection, now, events);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if self.batches_floods() {
                        interval = self.accept_interval.get();
                    }
                    break;
                }
                Err(error) if matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::ConnectionAborted) => {
                }
                Err(error) => {
                    // The system lacks descriptors or memory.
                    let text = format!(
                        "cannot accept connections: {error}. Raise the open file limit (RLIMIT_NOFILE), or free file \
                         descriptors or memory"
                    );
                    self.warn_about(About::UnknownPeer, Topic::Descriptors, text);
                    self.accept_error = Some(error.to_string());
                    return self.pause(now + ACCEPT_PAUSE);
                }
            }
        }

        if has_accepted {
            self.pause(now + interval);
        } else if let Some(listener) = self.listener.as_mut().filter(|_| self.accept_at.is_some()) {
            // The poller also reports connections that arrived in the meantime.
            match self.registry.register(&mut **listener, Token(self.limits.first_token), Interest::READABLE) {
                Ok(()) => self.accept_at = None,
                Err(_) => self.accept_at = Some(now + ACCEPT_PAUSE),
            }
        }
    }

    /// Periodically checks whether file descriptors are scarce. The endpoint uses the result to limit clients.
    fn count_descriptors(&mut self, now: Time, events: &mut Vec<Event>) {
        if !self.descriptors.take(now, self.connections.len() - self.free.len(), &self.registry) {
            return;
        }

        if self.limits.first_accepted.is_from_client() {
            events.push(Event::Descriptors { are_scarce: self.are_descriptors_scarce_for_clients() });
        }
        if self.descriptors.are_scarce {
            let text = "the process has few file descriptors left, so a new client can only connect by replacing an existing \
                 one. Raise the open file limit (RLIMIT_NOFILE)";
            self.warn_about(About::UnknownPeer, Topic::Descriptors, text);
        }
    }

    /// Whether floods are currently accepted in batches. Batching is off while descriptors are scarce, because one
    /// batch would fill all handshake slots.
    fn batches_floods(&self) -> bool {
        self.limits.batches_floods && !self.descriptors.are_scarce
    }

    /// Returns the current limit for a kind of connection whose normal limit is `usual`.
    fn slots_for(&self, usual: usize) -> usize {
        if self.descriptors.are_scarce { usual.min(SLOTS_WHILE_SCARCE) } else { usual }
    }

    /// Pauses the listener until the given time. New connections wait in the listen backlog.
    fn pause(&mut self, until: Time) {
        if let (None, Some(listener)) = (self.accept_at.replace(until), &mut self.listener) {
            let _ = self.registry.deregister(&mut **listener);
        }
    }

    /// Whether the number of inbound connections known to the endpoint has reached the limit.
    fn is_full(&self) -> bool {
        let max = self.limits.accepted;
        self.slots.len() >= max && self.slots.keys().filter(|id| id.0 % 2 == 1).count() >= max
    }

    /// Explains why an outbound connection closed. Returns whether the failure persists until a setting is changed, and
    /// a message for the user.
    pub(crate) fn why_closed(&mut self, id: ConnectionId, refused: bool) -> (bool, String) {
        let plain = || {
            (
                false,
                if refused {
                    "no process is listening at this address, or the process has exited"
                } else {
                    "the connection failed"
                }
                .into(),
            )
        };
        self.failure.take_if(|(of, ..)| *of == id).map_or_else(plain, |(_, is_final, text)| (is_final, text))
    }

    /// Warns the application about this server's credentials. The warning is not rate-limited, so peers cannot suppress
    /// it.
    pub(crate) fn warn(&mut self, message: String) {
        self.host_events.push(HostEvent::Warning { group: None, message });
    }

    /// Sends the application a rate-limited warning about a peer.
    fn warn_about(&mut self, about: About, topic: Topic, message: impl Display) {
        let message = self.event_limit.throttle(self.now, about, topic, message);
        self.host_events.extend(message.map(|message| HostEvent::Warning { group: None, message }));
    }

    /// Sends the application a rate-limited notification that one side rejected the connection.
    fn report_refusal(&mut self, about: About, reason: String) {
        if let Some(reason) = self.event_limit.throttle(self.now, about, Topic::Refusal, reason) {
            self.host_events.push(HostEvent::Refused { group: None, peer: None, identity: None, reason });
        }
    }

    /// Removes and returns the pending events for the application.
    pub(crate) fn take_host_events(&mut self) -> Vec<HostEvent> {
        std::mem::take(&mut self.host_events)
    }

    /// Returns the error that currently prevents the listener from accepting connections.
    pub(crate) fn accept_error(&self) -> Option<&str> {
        self.accept_error.as_deref()
    }

    /// Reads from the readable connections. `can_wait` identifies low-priority connections, which are rate-limited.
    pub(crate) fn read(&mut self, now: Time, can_wait: impl Fn(ConnectionId) -> bool, events: &mut Vec<Event>) {
        let mut handshakes = 0;
        self.rate_limit.release(now, &mut self.to_read);
        let mut slots = std::mem::take(&mut self.to_read);

        // Connections that are skipped now are read first in the next iteration.
        let (mut turns, mut bytes, mut again) = (0, 0, Vec::new());
        for slot in slots.drain(..) {
            let Some(connection) = &mut self.connections[slot] else { continue };
            if turns >= self.limits.turns || bytes >= self.limits.iteration_bytes {
                self.to_read.push(slot);
                continue;
            }
            let is_handshake = connection.is_unknown_peer();
            if is_handshake && handshakes >= HANDSHAKES_PER_ITERATION {
                self.to_read.push(slot);
                continue;
            }

            let can_wait = connection.is_closed() || can_wait(connection.id);
            if can_wait && !self.rate_limit.admits(now, slot) {
                continue;
            }

            connection.is_to_read = false;
            if matches!(connection.state, State::Connecting { .. }) {
                // This entry is stale: the slot was reused after its previous connection closed.
                continue;
            }

            let progress = self.read_one(slot, can_wait.then_some(now), &mut bytes, events);
            let awaits_hello = is_handshake && self.connections[slot].as_ref().is_some_and(Connection::awaits_hello);
            if !awaits_hello || matches!(progress, Progress::Failed(_)) {
                turns += 1;
                handshakes += usize::from(is_handshake);
            }

            match progress {
                Progress::Moved(_) => {
                    if let Some(connection) = &mut self.connections[slot] {
                        connection.is_to_read = true;
                        again.push(slot);
                    }
                }
                Progress::MovedAll => (),
                Progress::Ended { refused } => self.ended(slot, refused, events),
                Progress::Failed(reason) => self.failed(slot, &reason, events),
            }
        }

        self.to_read.append(&mut again);
        reuse_allocation(&mut self.to_read, slots);
    }

    /// Reads from one connection, up to its budget for this iteration, and adds the byte count to `total_bytes`.
    /// `paced` holds the current time if the connection is rate-limited.
    fn read_one(
        &mut self,
        slot: usize,
        paced: Option<Time>,
        total_bytes: &mut usize,
        events: &mut Vec<Event>,
    ) -> Progress {
        let connection = self.connections[slot].as_ref();
        // Until the first response is sent, a single read covers everything that a legitimate peer sends.
        let is_answered = connection.is_some_and(|connection| connection.is_dialed() || connection.has_sent);
        let mut share_bytes = if is_answered && paced.is_none() { self.limits.share_bytes } else { 0 };
        // A read into less free space than this is not worth a system call. Ciphertext is received in chunks of this
        // size.
        let min_bytes = self.limits.buffer_bytes / 4;

        loop {
            if self.buffer.capacity() - self.buffer.len() < min_bytes {
                // This reuses the allocation if all data read into it has been dropped.
                self.buffer.reserve(self.limits.buffer_bytes);
            }

            let Some(connection) = &mut self.connections[slot] else { return Progress::MovedAll };
            if !matches!(connection.layer, Layer::Plain) {
                self.encrypted.reserve(min_bytes);
            }
            let max_bytes = if paced.is_some() { RateLimit::max_bytes(connection.is_closed()) } else { usize::MAX };
            let progress = connection.read(&mut self.buffer, &mut self.encrypted, max_bytes);
            let bytes = if self.buffer.is_empty() { Bytes::new() } else { self.buffer.split().freeze() };
            *total_bytes += bytes.len();

            match paced {
                Some(now) if connection.is_closed() => self.rate_limit.spend_dropped(now, bytes.len()),
                Some(now) => self.rate_limit.spend(now, bytes.len()),
                None => {}
            }

            if matches!(connection.state, State::Securing { .. })
                && let Err(reason) = self.secured(slot, events)
            {
                return Progress::Failed(reason);
            }

            let Some(connection) = &mut self.connections[slot] else { return Progress::MovedAll };
            if let State::Lingering { left_bytes, .. } = &mut connection.state {
                match left_bytes.checked_sub(bytes.len()) {
                    Some(left) => *left_bytes = left,
                    None => return Progress::Ended { refused: false },
                }
            }
            if !bytes.is_empty() && connection.is_known_to_endpoint() {
                events.push(Event::Received { connection: connection.id, bytes });
            }

            match progress {
                Progress::Moved(bytes) if bytes < share_bytes => share_bytes -= bytes,
                other => return other,
            }
        }
    }

    /// Writes queued data to the sockets. The connections take turns, so that large responses to some clients delay
    /// neither the other clients nor the rest of the event loop.
    pub(crate) fn write(&mut self, now: Time, events: &mut Vec<Event>) {
        let mut slots = std::mem::take(&mut self.to_write);

        // Connections that are skipped now are written first in the next iteration.
        let (mut total_bytes, mut again) = (0, Vec::new());
        for (turn, slot) in slots.drain(..).enumerate() {
            if turn >= self.limits.turns || total_bytes >= self.limits.iteration_bytes {
                self.to_write.push(slot);
                continue;
            }

            let Some(connection) = &mut self.connections[slot] else { continue };
            connection.is_to_write = false;
            if matches!(connection.state, State::Connecting { .. }) {
                continue;
            }
            if connection.register(&self.registry, self.limits.token(slot)).is_err() {
                self.fail(slot, false, events);
                continue;
            }

            let (bytes, result) = connection.write(self.limits.write_share_bytes);
            total_bytes += bytes;
            if bytes >= self.limits.write_share_bytes && !connection.is_all_written() {
                connection.is_to_write = true;
                again.push(slot);
            }
            if bytes > 0 && connection.is_known_to_endpoint() {
                events.push(Event::Sent { connection: connection.id, bytes });
            }

            if result.is_err() {
                if !connection.is_known_to_endpoint() {
                    self.remove(slot);
                } else if !std::mem::replace(&mut connection.is_to_read, true) {
                    // Read the peer's remaining data, followed by the end of the stream.
                    self.to_read.push(slot);
                }
            } else if connection.is_closed() {
                if matches!(connection.state, State::Draining { .. }) && connection.is_all_written() {
                    // Closing with unread data would reset the connection, and the peer could lose the last bytes sent.
                    let _ = connection.stream.shutdown(std::net::Shutdown::Write);
                    let state = State::Lingering { until: now + LINGER, left_bytes: connection.linger_bytes() };
                    self.deadlines.set_state(slot, connection, state);
                    if !std::mem::replace(&mut connection.is_to_read, true) {
                        self.to_read.push(slot);
                    }
                }
                while let Some(slot) = self.deadlines.closed_beyond(self.slots_for(MAX_CLOSED)) {
                    self.remove(slot);
                }
            }
        }

        self.to_write.append(&mut again);
        reuse_allocation(&mut self.to_write, slots);
    }

    /// Whether there is something to read or write now.
    pub(crate) fn is_busy(&self) -> bool {
        !self.to_read.is_empty() || !self.to_write.is_empty()
    }

    /// The time by which [`Sockets::tick`] must next be called.
    pub(crate) fn deadline(&self) -> Time {
        let resolving = self.resolving.values().map(|dial| dial.until);
        resolving.chain(self.accept_at).fold(self.deadlines.first().min(self.rate_limit.deadline()), Time::min)
    }

    /// Handles expired deadlines. Resumes a paused listener, drops connections whose peers took too long to complete
    /// the handshake or to close their side, and moves dials past slow name servers and addresses.
    pub(crate) fn tick(&mut self, now: Time, events: &mut Vec<Event>) {
        self.now = now;
        if self.accept_at.is_some_and(|at| at <= now) {
            self.accept(now, events);
        }

        if self.deadline() <= now {
            self.stop_resolving(events);
            for slot in self.deadlines.expired(now) {
                let connection = self.connections[slot].as_ref();
                if connection.is_some_and(|connection| matches!(connection.state, State::Connecting { .. })) {
                    self.try_next_address(slot, false, events);
                } else {
                    self.remove(slot);
                }
            }
        }
    }
}

/// Returns the allocation of a drained list to `list` for reuse, unless `list` has gained entries in the meantime.
fn reuse_allocation(list: &mut Vec<usize>, drained: Vec<usize>) {
    if list.is_empty() {
        *list = drained;
    }
}

/// Whether the peer of a new connection has already disconnected without sending anything.
fn has_ended(stream: &TcpStream) -> bool {
    match rustix::net::recv(stream, &mut [0], RecvFlags::PEEK) {
        Ok((_, bytes)) => bytes == 0,
        Err(error) => !matches!(error, rustix::io::Errno::AGAIN | rustix::io::Errno::INTR),
    }
}

/// Whether the peer's operating system reported that no process is listening, or that the process has exited.
fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset)
}

#[cfg(test)]
mod tests;
