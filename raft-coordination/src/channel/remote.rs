//! The client's side of the channel. It stays with one member until that one fails, and then takes the next address. Each
//! call in progress has a connection of its own.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use raft_engine::service::{Dialler, Interrupter, StreamError};

use super::frames::{Frames, GREETING_BYTES, Hello, IDLE_TIMEOUT, PROTOCOL, Return, Welcome};
use crate::clock::{Deadline, lock};
use crate::error::Error;
use crate::request::{Reply, Request};
use crate::settings::{Settings, is_address};
use crate::state::Seen;

/// The most time for a connection and its greeting. Then the next member is tried.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The member gets less time than the client has, by a tenth and at most by this. So it can still say *not applied*.
const WAY_BACK: Duration = Duration::from_millis(100);
/// A member that works answers or closes the connection within this time. One whose machine has died does neither.
const LONGEST_ATTEMPT: Duration = Duration::from_secs(30);
/// A request for changes waits at the member. Its answer may come so much later.
const WATCH_GRACE: Duration = Duration::from_secs(1);
/// The longest frame of an answer: more than the largest state has.
const ANSWER_BYTES: usize = 320 << 20;

pub(crate) struct Remote {
    cluster: String,
    addresses: Vec<String>,
    dialler: Dialler,
    pool: Mutex<Pool>,
}

#[derive(Default)]
struct Pool {
    /// How often the client has moved on to the next address.
    moves: usize,
    /// Connections to the present member, each with the time after which that one may close it.
    idle: Vec<(Frames, Deadline)>,
    /// The connections of calls in progress, by numbers.
    busy: BTreeMap<u64, Interrupter>,
    calls: u64,
    is_closed: bool,
    seen: Seen,
}

impl Remote {
    pub(crate) fn new(cluster: &str, addresses: &[String], settings: &Settings) -> Result<Self, Error> {
        if addresses.is_empty() || !addresses.iter().all(|address| is_address(address)) {
            return Err(Error::Invalid(
                "a client needs the `client_listen` of one member or more, as HOST:PORT".into(),
            ));
        }
        let dialler =
            Dialler::new(cluster, &settings.credentials).map_err(|error| Error::Setting(error.to_string()))?;
        Ok(Self { cluster: cluster.into(), addresses: addresses.to_vec(), dialler, pool: Mutex::default() })
    }

    pub(crate) fn member_count(&self) -> usize {
        self.addresses.len()
    }

    /// Makes one attempt, at the present member.
    pub(crate) fn attempt(&self, request: &Request, deadline: Deadline) -> Result<Reply, Error> {
        let (moves, idle) = {
            let mut pool = lock(&self.pool);
            pool.idle.retain(|(_, until)| !until.is_over());
            (pool.moves, pool.idle.pop())
        };
        let address = &self.addresses[moves % self.addresses.len()];
        let deadline = Deadline::after(deadline.left().min(LONGEST_ATTEMPT));
        let is_watch = matches!(request, Request::Changes { .. });
        let last = if is_watch { Deadline::after(deadline.left() + WATCH_GRACE) } else { deadline };
        // A write on a connection that the member has closed would have an unknown outcome, and need not.
        let frames = idle.map(|(frames, _)| frames).filter(|frames| frames.stream.is_silent());
        let called = frames.map_or_else(|| self.dial(address, last), Ok).and_then(|mut frames| {
            let left = deadline.left();
            let timeout = if is_watch { left } else { left - WAY_BACK.min(left / 10) };
            Ok((self.call(&mut frames, request, timeout, last)?, frames))
        });
        let mut pool = lock(&self.pool);
        let result = called.and_then(|(result, frames)| {
            if pool.moves == moves && !pool.is_closed {
                pool.idle.push((frames, Deadline::after(IDLE_TIMEOUT / 2)));
            }
            let (seen, reply) = result?;
            // Metrics come from any lineage, also from one that refuses this client.
            if *request != Request::Metrics {
                pool.seen = pool.seen.max(seen);
            }
            Ok(reply)
        });
        if pool.moves == moves
            && matches!(result, Err(Error::Unavailable(_) | Error::OutcomeUnknown(_) | Error::Auth(_)))
        {
            pool.moves += 1;
            pool.idle.clear();
        }
        result.map_err(|error| match error {
            Error::Unavailable(reason) => Error::Unavailable(format!("{address}: {reason}")),
            Error::OutcomeUnknown(reason) => Error::OutcomeUnknown(format!("{address}: {reason}")),
            Error::Auth(reason) => Error::Auth(format!("{address}: {reason}")),
            other => other,
        })
    }

    /// Ends all connections, and with them the calls in progress.
    pub(crate) fn close(&self) {
        let mut pool = lock(&self.pool);
        pool.is_closed = true;
        pool.idle.clear();
        pool.busy.values().for_each(Interrupter::interrupt);
    }

    fn dial(&self, address: &str, deadline: Deadline) -> Result<Frames, Error> {
        // A member that is silent must leave time for the others.
        let share = deadline.left() / self.addresses.len().min(2) as u32;
        let deadline = Deadline::after(share.min(DIAL_TIMEOUT));
        let greet = || {
            let mut frames = Frames::new(self.dialler.dial(address, deadline.left())?);
            frames.send(&Hello { protocol: PROTOCOL, cluster: self.cluster.clone() }, deadline)?;
            Ok((frames.receive::<Welcome>(GREETING_BYTES, deadline)?, frames))
        };
        match greet() {
            Ok((welcome, frames)) => welcome.map(|()| frames),
            Err(StreamError::Broken(reason)) => Err(Error::Unavailable(reason)),
            Err(StreamError::Untrusted(reason)) => Err(Error::Auth(format!(
                "{reason}. Check that this is a member's client_listen, the name of the cluster, and that both sides have \
                 the same client_secret or authority"
            ))),
        }
    }

    /// After an error, the connection cannot be used again.
    fn call(
        &self,
        frames: &mut Frames,
        request: &Request,
        timeout: Duration,
        deadline: Deadline,
    ) -> Result<Return, Error> {
        let (number, seen) = {
            let mut pool = lock(&self.pool);
            if pool.is_closed {
                return Err(Error::Closed);
            }
            pool.calls += 1;
            let number = pool.calls;
            pool.busy.insert(number, frames.stream.interrupter());
            (number, pool.seen)
        };
        let sent =
            frames.send(&(timeout, seen, request), deadline).map_err(|error| Error::Unavailable(error.to_string()));
        let unknown = |error| Error::OutcomeUnknown(format!("the request was sent, but {error}"));
        let result = sent.and_then(|()| frames.receive(ANSWER_BYTES, deadline).map_err(unknown));
        lock(&self.pool).busy.remove(&number);
        result
    }
}
