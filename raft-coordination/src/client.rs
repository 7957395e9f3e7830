//! The handle that programs use. It is the same for members and for other programs.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use raft_engine::service::{Listener, is_in_callback, spawn};
use raft_engine::{ConfigError, GroupId, OpenError, Refused, Server, StartError, StartMode};

use crate::channel::{Channel, Remote};
use crate::clock::{Deadline, lock, now};
use crate::command::{Grant, Outcome};
use crate::error::Error;
use crate::keys::{Answer, Item, Op};
use crate::lease_expirer::LeaseExpirer;
use crate::lease_options::LeaseOptions;
use crate::machine::{Machine, Shared};
use crate::member::Member;
use crate::request::{MemberState, Reply, Request};
use crate::route::{Route, Way, unexpected};
use crate::settings::Settings;

/// A request for a lock has at least this time, even at the end of the wait. With less, its outcome would often be unknown.
const LEAST_ATTEMPT: Duration = Duration::from_secs(1);
/// The time for withdrawing a request for a lock. It is enough to leave one silent member.
const WITHDRAWAL: Duration = Duration::from_secs(4);
/// While a recovered group gives no lease, a call that waits for a lock asks again after this time.
const RECOVERY_PAUSE: Duration = Duration::from_millis(250);

/// Keys, watches, leases and locks of one group. Any thread may use it. A clone is cheap and means the same client, which
/// closes when the last clone is dropped.
///
/// Calls with a `timeout` wait, and fail in a callback of a state machine. They try again, also at other members, as long as
/// that is safe. Each of them may fail with [`Error::Unavailable`], [`Error::Auth`] or [`Error::Closed`], and each that
/// writes with [`Error::OutcomeUnknown`]. The methods name the errors that they add.
#[derive(Clone)]
pub struct Client(Arc<Handle>);

struct Handle {
    route: Arc<Route>,
    listen_address: Option<SocketAddr>,
    /// A random number that tells this client from all others.
    owner: u64,
    grants: AtomicU64,
    /// The thread that renews leases, from the first one on.
    renewer: Mutex<Option<JoinHandle<()>>>,
    process_id: u32,
}

impl Client {
    /// Starts a group for coordination on a server, as [`Server::start_group`] does, and returns the member's own client.
    ///
    /// The member serves its group and its channel until the server is closed, which also closes the client.
    /// [`Server::group`] has the group, for its status and for membership changes.
    ///
    /// # Errors
    /// [`Error::Setting`], [`Error::Listen`], [`Error::Start`].
    pub fn start(server: &Server, group: GroupId, mode: StartMode, settings: &Settings) -> Result<Self, Error> {
        let bind = |address| Listener::bind(server, address, &settings.credentials).map_err(not_listening);
        let listener = settings.listen.as_deref().map(bind).transpose()?;
        let listen_address = listener.as_ref().map(Listener::address);
        let shared = Arc::new(Shared::default());
        let group = server.start_group(group, Box::new(Machine(shared.clone())), mode).map_err(not_started)?;
        let (incarnation, state_bytes) = (server.status().engine.incarnation.number, settings.state_bytes);
        let member = Arc::new(Member {
            shared: shared.clone(),
            group,
            incarnation,
            state_bytes,
            max_ttl: settings.max_ttl,
            has_begun: false.into(),
            counts: Default::default(),
        });
        shared.keep(LeaseExpirer::start(member.clone()).map_err(no_thread)?);
        if let Some(listener) = listener {
            shared.keep(Channel::start(listener, member.clone(), settings).map_err(no_thread)?);
        }
        Self::new(Route { way: Way::Member(member), holding: shared.holding.clone() }, listen_address)
    }

    /// Makes a client that is no member. `addresses` are the `client_listen` of some members of one group. It connects when
    /// it is used, and goes on to the next address when a member fails.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::Setting`].
    pub fn connect(cluster: &str, addresses: &[String], settings: &Settings) -> Result<Self, Error> {
        let way = Way::Remote(Box::new(Remote::new(cluster, addresses, settings)?));
        Self::new(Route { way, holding: Arc::default() }, None)
    }

    fn new(route: Route, listen_address: Option<SocketAddr>) -> Result<Self, Error> {
        let owner = getrandom::u64().map_err(|error| Error::Start(format!("drawing a random number: {error}")))?;
        let (route, process_id, (grants, renewer)) = (Arc::new(route), std::process::id(), Default::default());
        Ok(Self(Arc::new(Handle { route, listen_address, owner, grants, renewer, process_id })))
    }

    /// The address of this member's channel, with the port that it got if `client_listen` says 0.
    pub fn listen_address(&self) -> Option<SocketAddr> {
        self.0.listen_address
    }

    /// Closes the client. Its calls end with [`Error::Closed`]; one whose command is on its way waits for the outcome first.
    /// Its leases count as lost, and the group keeps them until their time is over: release them before, if you may.
    pub fn close(&self) {
        self.0.close();
    }

    // ---- keys ----

    /// Does all ops as one, or none of them. Conditions and reads see the state before the writes. It is linearizable. If no
    /// op writes, nothing is written to the log.
    ///
    /// # Errors
    /// [`Error::Condition`], [`Error::LeaseEnded`], [`Error::Held`], [`Error::Quota`], [`Error::TooLarge`],
    /// [`Error::Invalid`]. After [`Error::OutcomeUnknown`], repeat a transaction only if a condition keeps it from being applied
    /// twice.
    pub fn txn(&self, ops: &[Op], timeout: Duration) -> Result<Answer, Error> {
        self.ask(&Request::Txn(ops.to_vec()), Deadline::after(timeout))
    }

    /// Reads one key. For a lock, this tells the holder's value and token.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub fn get(&self, key: &str, timeout: Duration) -> Result<Option<Item>, Error> {
        Ok(self.txn(&[Op::Get { key: key.into() }], timeout)?.items.pop())
    }

    /// Reads all keys with a prefix. A watch can continue after the revision of the answer.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub fn list(&self, prefix: &str, timeout: Duration) -> Result<Answer, Error> {
        self.txn(&[Op::List { prefix: prefix.into() }], timeout)
    }

    /// Sets a key without a condition and without a lease, and returns its revision.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub fn put(&self, key: &str, value: &[u8], timeout: Duration) -> Result<u64, Error> {
        let put = Op::Put { key: key.into(), value: Bytes::copy_from_slice(value), lease: 0 };
        Ok(self.txn(&[put], timeout)?.revision)
    }

    /// Deletes a key, if it exists.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub fn delete(&self, key: &str, timeout: Duration) -> Result<(), Error> {
        self.txn(&[Op::Delete { key: key.into() }], timeout).map(drop)
    }

    /// Waits for changes of keys with this prefix that have a higher revision than `after`. If none comes in time, the answer
    /// has no items. Ask next for those after the revision of the answer: then none is missed, and none comes twice.
    ///
    /// Only a member that is up to date answers without items. If the client reaches none, the call fails with
    /// [`Error::Unavailable`]. It may take a second longer than `timeout`.
    ///
    /// # Errors
    /// [`Error::Compacted`].
    pub fn watch_once(&self, prefix: &str, mut after: u64, timeout: Duration) -> Result<Answer, Error> {
        let deadline = Deadline::after(timeout);
        loop {
            let answer = self.ask(&Request::Changes { prefix: prefix.into(), after }, deadline)?;
            if !answer.items.is_empty() || deadline.is_over() {
                return Ok(answer);
            }
            after = answer.revision;
        }
    }

    /// A watch that calls [`Client::watch_once`], and remembers how far it is.
    pub fn watch(&self, prefix: &str, after: u64) -> Watch {
        Watch { client: self.clone(), prefix: prefix.into(), after }
    }

    // ---- leases and locks ----

    /// Asks for a lease, and returns its id. Keys that are put with it are deleted when it ends.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::Quota`]. [`Error::Held`]: the group was recovered less than `max_ttl_ms` ago.
    pub fn grant(&self, options: LeaseOptions, timeout: Duration) -> Result<u64, Error> {
        self.lease(None, options, Deadline::after(timeout), false)
    }

    /// Waits until this client holds a lock, and returns the fencing token. It is higher than all earlier tokens of the
    /// group, and is also the id of the lock's lease. A lock also serves as an election.
    ///
    /// The lock is a key with this name and value, which everyone can read and watch, and no transaction can change. Waiting
    /// clients have no order. A second call of the holder waits, too. The call may take five seconds longer than `timeout`
    /// if a member stops answering, and else one.
    ///
    /// # Errors
    /// [`Error::Held`]: the time is over. [`Error::Invalid`], [`Error::Quota`]. After [`Error::OutcomeUnknown`] the client does not
    /// hold the lock, which may stay taken for `ttl`.
    pub fn acquire(&self, name: &str, value: &[u8], options: LeaseOptions, timeout: Duration) -> Result<u64, Error> {
        self.lease(Some((name.into(), Bytes::copy_from_slice(value))), options, Deadline::after(timeout), true)
    }

    /// As [`Client::acquire`], but does not wait for another holder.
    ///
    /// # Errors
    /// As [`Client::acquire`].
    pub fn try_acquire(
        &self,
        name: &str,
        value: &[u8],
        options: LeaseOptions,
        timeout: Duration,
    ) -> Result<u64, Error> {
        self.lease(Some((name.into(), Bytes::copy_from_slice(value))), options, Deadline::after(timeout), false)
    }

    /// Renews a lease of this client now.
    ///
    /// # Errors
    /// [`Error::LeaseEnded`]: it is lost for good. After other errors it lasts as long as [`Client::remaining`] says.
    pub fn renew(&self, lease: u64, timeout: Duration) -> Result<(), Error> {
        let route = self.route()?;
        if self.remaining(lease).is_zero() || !route.renew(vec![lease], Deadline::after(timeout))?.is_empty() {
            return Err(if route.holding.is_closed() { Error::Closed } else { Error::LeaseEnded(lease) });
        }
        Ok(())
    }

    /// Ends a lease of this client, deletes its keys, and frees its lock. Stop relying on it before. It counts as lost from
    /// now on, even if the call fails. If it has ended already, the call does nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`]: it is the lease of another client.
    pub fn release(&self, lease: u64, timeout: Duration) -> Result<(), Error> {
        let route = self.route()?;
        route.holding.change(|holder, _| holder.forget(lease));
        route.call(&Request::Release { lease, owner: self.0.owner }, Deadline::after(timeout)).map(drop)
    }

    /// For how long this client may still rely on its lease or lock; zero if it is lost, which is final. It sends no request,
    /// and does not wait. The thread may be paused right after it, so fence what must not happen late.
    pub fn remaining(&self, lease: u64) -> Duration {
        if self.0.is_forked() { Duration::ZERO } else { self.0.route.holding.remaining(lease) }
    }

    /// Waits until a lease is lost, and returns true; or false after `timeout`. In a callback it does not wait.
    pub fn wait_lost(&self, lease: u64, timeout: Duration) -> bool {
        let timeout = if is_in_callback() { Duration::ZERO } else { timeout };
        self.0.is_forked() || self.0.route.holding.wait_lost(lease, Deadline::after(timeout))
    }

    // ---- the group ----

    /// The members in order of id, and whether they are alive. The group notices a death within a second, and silence within
    /// three election timeouts and a second.
    ///
    /// # Errors
    /// Only those of all calls.
    pub fn members(&self, timeout: Duration) -> Result<Vec<MemberState>, Error> {
        match self.route()?.call(&Request::Members, Deadline::after(timeout))? {
            Reply::Members(members) => Ok(members),
            _ => Err(unexpected()),
        }
    }

    /// Numbers for monitoring, of the member that this client uses, in the text format of Prometheus. It needs no leader.
    ///
    /// # Errors
    /// Only those of all calls.
    pub fn metrics(&self, timeout: Duration) -> Result<String, Error> {
        match self.route()?.call(&Request::Metrics, Deadline::after(timeout))? {
            Reply::Metrics(text) => Ok(text),
            _ => Err(unexpected()),
        }
    }

    /// The route, if this thread may wait.
    fn route(&self) -> Result<&Route, Error> {
        match () {
            () if self.0.is_forked() => Err(Error::Forked),
            () if is_in_callback() => Err(Error::InCallback),
            () => Ok(&self.0.route),
        }
    }

    fn ask(&self, request: &Request, deadline: Deadline) -> Result<Answer, Error> {
        match self.route()?.call(request, deadline)? {
            Reply::Outcome(Outcome::Answer(answer)) => Ok(answer),
            _ => Err(unexpected()),
        }
    }

    /// Gets a lease. A failure that says *not applied* holds also for an attempt that a silent member may still propose.
    fn lease(
        &self,
        lock: Option<(String, Bytes)>,
        options: LeaseOptions,
        deadline: Deadline,
        waits: bool,
    ) -> Result<u64, Error> {
        let route = self.route()?;
        self.0.start_renewer()?;
        let call = self.0.grants.fetch_add(1, Ordering::Relaxed);
        let grant = Grant { owner: self.0.owner, call, ttl: options.ttl, lock };
        let mut is_in_doubt = false;
        match self.ask_for_lease(&grant, options, deadline, waits, &mut is_in_doubt) {
            Err(error) if is_in_doubt && grant.lock.is_some() && !matches!(error, Error::OutcomeUnknown(_)) => {
                let withdrawn = route.call(&Request::Withdraw(grant), Deadline::after(WITHDRAWAL));
                let unknown =
                    |why| Error::OutcomeUnknown(format!("{error}, and an attempt may still take the lock: {why}"));
                withdrawn.map_err(unknown).and(Err(error))
            }
            result => result,
        }
    }

    /// Asks for a lease until the client can rely on it.
    fn ask_for_lease(
        &self,
        grant: &Grant,
        options: LeaseOptions,
        deadline: Deadline,
        waits: bool,
        is_in_doubt: &mut bool,
    ) -> Result<u64, Error> {
        let (route, name) = (&self.0.route, grant.lock.as_ref().map_or("", |(name, _)| name));
        let request = Request::Grant { grant: grant.clone(), may_end_early: options.may_end_early };
        loop {
            let attempt = if waits { Deadline::after(deadline.left().max(LEAST_ATTEMPT)) } else { deadline };
            let asked_at = now();
            let reply = match route.call_noting(&request, attempt, is_in_doubt) {
                Err(Error::Held(_)) if waits && !deadline.is_over() => {
                    route.holding.pause(deadline.left().min(RECOVERY_PAUSE));
                    continue;
                }
                reply => reply?,
            };
            let error = match reply {
                // If the answer took long, too little may be left to renew the lease. Then the same request renews it.
                Reply::Outcome(Outcome::Granted(lease)) if now() < asked_at + options.ttl / 2 => {
                    route.holding.change(|holder, _| holder.granted(lease, options, asked_at));
                    if route.has_ended(lease) {
                        route.holding.change(|holder, _| holder.forget(lease));
                    }
                    return Ok(lease);
                }
                Reply::Outcome(Outcome::Granted(_)) => {
                    Error::OutcomeUnknown("the lease was granted after half of its ttl: choose a longer one".into())
                }
                Reply::Outcome(Outcome::Held { token, revision }) => {
                    let held = Error::Held(format!("{name:?} is held with token {token}"));
                    if !waits || !self.wait_vacant(name, revision, deadline)? {
                        return Err(held);
                    }
                    held
                }
                _ => return Err(unexpected()),
            };
            if deadline.is_over() {
                return Err(error);
            }
        }
    }

    /// Waits until a lock that was held at a revision may be vacant. Returns false at the deadline.
    fn wait_vacant(&self, name: &str, revision: u64, deadline: Deadline) -> Result<bool, Error> {
        let mut watch = self.watch(name, revision);
        while !deadline.is_over() {
            match watch.next(deadline.left()) {
                Ok(changes) if changes.iter().all(|change| change.key != name) => {}
                Ok(_) | Err(Error::Compacted { .. }) => return Ok(true),
                Err(Error::Unavailable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }
}

impl Handle {
    /// A forked child has none of the threads, and their locks may be held for ever.
    fn is_forked(&self) -> bool {
        self.process_id != std::process::id()
    }

    fn start_renewer(&self) -> Result<(), Error> {
        let mut renewer = lock(&self.renewer);
        if renewer.is_none() && !self.route.holding.is_closed() {
            let route = self.route.clone();
            let renew = move || {
                while let Some(renewal) = route.holding.next_renewal() {
                    // After a failure the leases are due again, until their deadlines.
                    let _ = route.renew(renewal.leases, Deadline::after(renewal.timeout));
                }
            };
            *renewer = Some(spawn("raft-renewal", renew).map_err(no_thread)?);
        }
        Ok(())
    }

    fn close(&self) {
        if self.is_forked() {
            return;
        }
        self.route.close();
        let renewer = lock(&self.renewer).take();
        // Its renewal may wait for this callback.
        renewer.filter(|_| !is_in_callback()).map(JoinHandle::join);
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
    }
}

/// The changes of the keys with one prefix, in order: [`Client::watch`].
pub struct Watch {
    client: Client,
    prefix: String,
    after: u64,
}

impl Watch {
    /// Waits for the next changes; none if the time is over. After an error, the watch is where it was.
    ///
    /// # Errors
    /// As [`Client::watch_once`].
    pub fn next(&mut self, timeout: Duration) -> Result<Vec<Item>, Error> {
        let Answer { revision, items } = self.client.watch_once(&self.prefix, self.after, timeout)?;
        self.after = revision;
        Ok(items)
    }

    /// The watch has returned all changes up to this revision.
    pub fn revision(&self) -> u64 {
        self.after
    }
}

fn no_thread(error: std::io::Error) -> Error {
    Error::Start(format!("starting a thread: {error}"))
}

fn not_started(error: StartError) -> Error {
    match error {
        StartError::Refused(Refused::Closed) => Error::Closed,
        StartError::Refused(Refused::InCallback) => Error::InCallback,
        StartError::Refused(Refused::Forked) => Error::Forked,
        other => Error::Start(other.to_string()),
    }
}

fn not_listening(error: OpenError) -> Error {
    match error {
        OpenError::Config(ConfigError::Conflict { message }) => Error::Setting(format!(
            "the client channel: {message}. It has credentials of its own: client_secret_file, or client_tls_ca, \
             client_tls_certificate and client_tls_key, or client_plaintext=anywhere"
        )),
        OpenError::Config(error) => Error::Setting(format!("the client channel: {error}")),
        other => Error::Listen(format!("client_listen: {other}")),
    }
}
