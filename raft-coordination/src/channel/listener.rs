//! The member's side of the channel: one thread accepts, and each connection has a thread that serves it.
//!
//! A connection is an *unknown client* until it has shown its credentials and its greeting. Unknown clients have places of their own, so
//! they never take those of clients. Watches can wait, so they never take the last places from renewals and writes.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use raft_engine::service::{Interrupter, Listener, StreamError, spawn};

use super::frames::{Call, Frames, GREETING_BYTES, Hello, IDLE_TIMEOUT, PROTOCOL, Return, Welcome};
use crate::clock::{Deadline, lock};
use crate::error::Error;
use crate::keys::Op;
use crate::member::{Caller, Member};
use crate::request::Request;
use crate::settings::Settings;

/// The most unknown clients. If another one comes, the oldest is closed.
const MAX_UNKNOWN_CLIENTS: usize = 64;
/// An unknown client has so much time.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two accepted connections, so that a flood leaves the processor to the group.
const ACCEPT_PAUSE: Duration = Duration::from_millis(1);
/// The most time for each step: to receive a request, to serve it, to send its answer.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest frame of a request.
const REQUEST_BYTES: usize = Op::MAX_TRANSACTION_BYTES + SHORT_BYTES;
/// Frames up to this length do not count against `client_bytes`. So long ones never keep a renewal out.
const SHORT_BYTES: usize = 64 << 10;

/// To drop it ends all connections, and waits for the threads. The member must be closed before.
pub(crate) struct Channel {
    port: Arc<Port>,
    thread: Option<JoinHandle<()>>,
}

struct Port {
    listener: Listener,
    member: Arc<Member>,
    max_clients: usize,
    limit_bytes: usize,
    /// The long frames in memory.
    used_bytes: AtomicUsize,
    /// The requests that wait for changes.
    watches: AtomicUsize,
    places: Mutex<Places>,
}

/// The connections, by their numbers in the order of arrival.
#[derive(Default)]
struct Places {
    unknown_clients: BTreeMap<u64, Interrupter>,
    clients: BTreeMap<u64, Interrupter>,
}

/// Bytes or watches that count against their limit until this is dropped.
struct Charge<'a>(&'a AtomicUsize, usize);

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

impl Channel {
    pub(crate) fn start(listener: Listener, member: Arc<Member>, settings: &Settings) -> io::Result<Self> {
        let (max_clients, limit_bytes) = (settings.connections, settings.channel_bytes);
        let (used_bytes, watches, places) = Default::default();
        let port = Arc::new(Port { listener, member, max_clients, limit_bytes, used_bytes, watches, places });
        let for_thread = port.clone();
        Ok(Self { port, thread: Some(spawn("raft-channel", move || for_thread.accept())?) })
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.port.listener.close();
        self.thread.take().map(JoinHandle::join);
    }
}

impl Port {
    fn accept(self: Arc<Self>) {
        let mut threads: Vec<JoinHandle<()>> = Vec::new();
        for number in (0..).take_while(|_| !self.member.shared.is_closed()) {
            thread::park_timeout(ACCEPT_PAUSE);
            let Ok(stream) = self.listener.accept() else { continue };
            let mut places = lock(&self.places);
            if places.unknown_clients.len() >= MAX_UNKNOWN_CLIENTS {
                places.unknown_clients.pop_first().inspect(|(_, oldest)| oldest.interrupt());
            }
            places.unknown_clients.insert(number, stream.interrupter());
            drop(places);
            let port = self.clone();
            threads.retain(|thread| !thread.is_finished());
            // Without a thread the stream is dropped, and the client tries again.
            threads.extend(spawn("raft-client", move || port.run(number, Frames::new(stream))));
        }
        let places = lock(&self.places);
        places.unknown_clients.values().chain(places.clients.values()).for_each(Interrupter::interrupt);
        drop(places);
        threads.into_iter().for_each(|thread| drop(thread.join()));
    }

    fn run(&self, number: u64, mut frames: Frames) {
        let deadline = Deadline::after(GREETING_TIMEOUT);
        let welcome = self.admit(number, frames.receive(GREETING_BYTES, deadline));
        if welcome.is_err() {
            self.member.counts.refusals.fetch_add(1, Ordering::Relaxed);
        }
        if frames.send(&welcome, deadline).is_ok() && welcome.is_ok() {
            while self.serve(&mut frames).is_ok() {}
        }
        let mut places = lock(&self.places);
        places.unknown_clients.remove(&number);
        places.clients.remove(&number);
        self.member.counts.connections.store(places.clients.len() as u64, Ordering::Relaxed);
    }

    fn admit(&self, number: u64, hello: Result<Hello, StreamError>) -> Welcome {
        let hello = hello.map_err(|error| match error {
            StreamError::Untrusted(reason) => Error::Auth(format!("the member refuses this client: {reason}")),
            StreamError::Broken(_) => Error::Unavailable("the greeting came too late".into()),
        })?;
        if hello.protocol != PROTOCOL {
            return Err(Error::Auth("the member speaks another version of the protocol".into()));
        }
        if hello.cluster != self.listener.cluster() {
            return Err(Error::Auth("the member belongs to a cluster with another name".into()));
        }
        let mut places = lock(&self.places);
        let has_capacity = places.clients.len() < self.max_clients;
        let Some(place) = places.unknown_clients.remove(&number).filter(|_| has_capacity) else {
            let limit = self.max_clients;
            return Err(Error::Unavailable(format!(
                "the member has too many connections (client_connections is {limit})"
            )));
        };
        places.clients.insert(number, place);
        self.member.counts.connections.store(places.clients.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Serves one request.
    fn serve(&self, frames: &mut Frames) -> Result<(), StreamError> {
        let step = || Deadline::after(STEP_TIMEOUT);
        let length = frames.length(REQUEST_BYTES, Deadline::after(IDLE_TIMEOUT))?;
        self.member.counts.requests.fetch_add(1, Ordering::Relaxed);
        let _request = match self.charge(length, false) {
            Ok(charge) => charge,
            Err(error) => return frames.skip(length, step()).and_then(|()| frames.send(&Return::Err(error), step())),
        };
        let (timeout, seen, request): Call = frames.value(length, step())?;
        let _watch = match self.admit_watch(&request) {
            Ok(watch) => watch,
            Err(error) => return frames.send(&Return::Err(error), step()),
        };
        let writes = request.writes();
        let mut reserved = None;
        let reserve = |bytes| self.charge(bytes, false).map(|charge| reserved = Some(charge));
        let result =
            self.member.serve(request, Caller::Remote(seen), Deadline::after(timeout.min(STEP_TIMEOUT)), reserve);
        // The answer to a write cannot be refused any more.
        let charged =
            result.and_then(|reply| Ok((reserved.map_or_else(|| self.charge(reply.cost_bytes(), writes), Ok)?, reply)));
        let (_answer, result): (_, Return) = match charged {
            Ok((charge, reply)) => (Some(charge), Ok((lock(&self.member.shared.replica).state.seen(), reply))),
            Err(Error::Closed) => (None, Err(Error::Unavailable("the member is closing".into()))),
            Err(error) => (None, Err(error)),
        };
        frames.send(&result, step())
    }

    /// Watches may take three quarters of the connections.
    fn admit_watch(&self, request: &Request) -> Result<Charge<'_>, Error> {
        let count = usize::from(matches!(request, Request::Changes { .. }));
        let watches = self.watches.fetch_add(count, Ordering::Relaxed) + count;
        let (charge, limit) = (Charge(&self.watches, count), (self.max_clients * 3 / 4).max(1));
        if count == 0 || watches <= limit {
            return Ok(charge);
        }
        self.member.counts.refusals.fetch_add(1, Ordering::Relaxed);
        Err(Error::Unavailable(format!(
            "the member serves {limit} watches, and no more (client_connections is {})",
            self.max_clients
        )))
    }

    fn charge(&self, bytes: usize, is_forced: bool) -> Result<Charge<'_>, Error> {
        // A frame is in memory twice: encoded, and as a value.
        let bytes = if bytes <= SHORT_BYTES { 0 } else { 2 * bytes };
        let used_bytes = self.used_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let (charge, limit) = (Charge(&self.used_bytes, bytes), self.limit_bytes);
        if bytes == 0 || is_forced || used_bytes <= limit {
            return Ok(charge);
        }
        self.member.counts.refusals.fetch_add(1, Ordering::Relaxed);
        Err(match bytes > limit {
            true => {
                Error::TooLarge(format!("the answer needs {bytes} bytes: read less, or raise client_bytes ({limit})"))
            }
            false => {
                Error::Unavailable(format!("other clients use the memory of the channel (client_bytes is {limit})"))
            }
        })
    }
}
