//! The coordination client, used by both group members and remote applications.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use raft_engine::service::{is_in_callback, spawn};
use raft_engine::{ClientConfig, Consistency, GroupId, OpenError, Refused, Server, StartError, StartMode};

use crate::clock::{Deadline, lock};
use crate::command::{Command, Grant, MAX_LEASES, Outcome};
use crate::error::Error;
use crate::keys::{Item, KvResponse, Op, check_key, check_ops};
use crate::lease_expirer::LeaseExpirer;
use crate::lease_options::LeaseOptions;
use crate::machine::{Machine, Shared};
use crate::member::Member;
use crate::request::{LockState, MemberState, Request};
use crate::route::{Remote, Route, Transport, unexpected};
use crate::settings::Settings;
use crate::waiter::{MIN_ATTEMPT_TIMEOUT, Waiter};
use crate::watch::Watch;

/// A client for the keys, watches, leases and locks of one group.
///
/// Use [`Kv::start`] to run a member in this process, or [`Kv::connect`] to use a remote group. The client is
/// thread-safe. Clones are cheap and share the same client, which closes when the last clone is dropped.
///
/// # Examples
///
/// Update a key only if no one else has changed it, and observe the change with a watch:
///
/// ```
/// use std::time::Duration;
///
/// use raft_coordination::{Error, Kv, Op, Settings};
/// # use raft_engine::{Config, GroupId, GroupSettings, MemberSpec, Server, ServerId, StartMode};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let server = Server::open(Config::new("example", 1, directory.path(), "127.0.0.1:0"))?;
/// # let members = vec![MemberSpec::new(ServerId(1), server.status().listen.to_string())];
/// # let mode = StartMode::Bootstrap { members, settings: GroupSettings::default() };
/// let kv = Kv::start(&server, GroupId(1), mode, &Settings::default())?;
/// let timeout = Duration::from_secs(30);
/// let revision = kv.put("config/color", b"blue", timeout)?;
///
/// let update = [
///     Op::IfRevision { key: "config/color".into(), revision },
///     Op::Put { key: "config/color".into(), value: "green".into(), lease: 0 },
/// ];
/// kv.txn(&update, timeout)?;
///
/// // The key now has a newer revision, so the same transaction fails.
/// assert!(matches!(kv.txn(&update, timeout), Err(Error::Condition { .. })));
///
/// let changes = kv.watch("config/", revision).next(timeout)?;
/// assert_eq!(changes[0].value, "green");
/// # server.close()?;
/// # Ok(())
/// # }
/// ```
///
/// # Blocking and errors
///
/// Methods with a `timeout` block, and fail if called from a state machine callback. They retry until the timeout, on
/// other members if necessary, and each request is applied at most once. Any of them can fail with
/// [`Error::Unavailable`], [`Error::Auth`] or [`Error::Closed`], and writes can also fail with
/// [`Error::OutcomeUnknown`]. Each method lists its additional errors.
///
/// # Forking
///
/// After a `fork`, a remote client reconnects in the child, where it holds no leases. A member's own client fails in
/// the child with [`Error::Forked`].
#[derive(Clone)]
pub struct Kv(Arc<InProcess>);

/// The client's state in one process, linked to its state in the next forked descendant that used it. A child never
/// touches its parent's leases, because the mutexes that guard them may stay locked forever.
struct InProcess {
    process_id: u32,
    route: Arc<Route>,
    /// The lease renewal thread, started when the first lease is requested.
    renewer: Mutex<Option<JoinHandle<()>>>,
    child: OnceLock<Box<InProcess>>,
}

impl Kv {
    /// Starts a coordination group on a server, like [`Server::start_group`], and returns the member's own client.
    ///
    /// The member serves its group until the server is closed, which also closes the client. If the server's
    /// `client_listen` setting is set, the member also serves remote clients. Use [`Server::group`] to read the group's
    /// status or change its membership.
    ///
    /// # Errors
    /// Returns [`Error::Start`] if the group or its background thread cannot be started.
    pub fn start(server: &Server, group: GroupId, mode: StartMode, settings: &Settings) -> Result<Self, Error> {
        let shared = Arc::new(Shared::default());
        let group = server.start_group(group, Box::new(Machine(shared.clone())), mode).map_err(not_started)?;
        let member = Arc::new(Member::new(shared.clone(), group, server.status().engine.incarnation.number, *settings));
        shared.keep(LeaseExpirer::start(member.clone()).map_err(no_thread)?);
        Ok(Self(Arc::new(InProcess::of(Route::new(Transport::Member(member))?))))
    }

    /// Creates a remote client, which is not a member of the group, like [`raft_engine::Client::connect`]. It uses one
    /// connection, and opens a second when it first renews a lease.
    ///
    /// # Errors
    /// Returns [`Error::Setting`] if `config` is invalid, or [`Error::Start`] if the client cannot be started.
    pub fn connect(config: ClientConfig) -> Result<Self, Error> {
        let client = raft_engine::Client::connect(config.clone()).map_err(|error| match error {
            OpenError::Config(error) => Error::Setting(error.to_string()),
            other => Error::Start(other.to_string()),
        })?;
        Ok(Self(Arc::new(InProcess::of(Route::new(Remote::transport(config, client))?))))
    }

    /// Closes the client.
    ///
    /// Pending calls fail with [`Error::Closed`], or with an unknown outcome if their commands are in flight. Calls
    /// waiting for a lock leave the queue, which may take a second. The client considers its leases lost, but the group
    /// keeps them until they expire, so release them first if it is safe to do so.
    pub fn close(&self) {
        if let Ok(in_process) = self.in_process() {
            in_process.close();
        }
    }

    // ---- keys ----

    /// Executes `ops` as one atomic, linearizable transaction.
    ///
    /// Conditions and reads see the state from before the transaction's writes. A read-only transaction is not written
    /// to the log.
    ///
    /// # Errors
    /// Can fail with [`Error::Condition`], [`Error::LeaseEnded`], [`Error::LockHeld`], [`Error::Quota`],
    /// [`Error::TooLarge`] or [`Error::Invalid`]. After [`Error::OutcomeUnknown`], retry a transaction only if a
    /// condition prevents it from being applied twice.
    pub fn txn(&self, ops: &[Op], timeout: Duration) -> Result<KvResponse, Error> {
        let (route, deadline) = (self.route()?, Deadline::after(timeout));
        check_ops(ops)?;
        if !ops.iter().any(Op::writes) {
            return route.query(&Request::Read(ops.to_vec()), Consistency::Linearizable, deadline);
        }
        match route.propose(&Command::Txn(ops.to_vec()), deadline)? {
            Outcome::KvResponse(answer) => Ok(answer),
            _ => Err(unexpected()),
        }
    }

    /// Reads a key, or returns `None` if it does not exist. For a lock, the item contains the holder's value and
    /// fencing token.
    ///
    /// # Errors
    /// See [`Kv::txn`].
    pub fn get(&self, key: &str, timeout: Duration) -> Result<Option<Item>, Error> {
        Ok(self.txn(&[Op::Get { key: key.into() }], timeout)?.items.pop())
    }

    /// Reads all keys with a prefix. A watch can start from the response's revision. Use [`Op::List`] for pagination.
    ///
    /// # Errors
    /// See [`Kv::txn`].
    pub fn list(&self, prefix: &str, timeout: Duration) -> Result<KvResponse, Error> {
        self.txn(&[Op::list(prefix)], timeout)
    }

    /// Sets a key unconditionally, without a lease, and returns its new revision.
    ///
    /// # Errors
    /// See [`Kv::txn`].
    pub fn put(&self, key: &str, value: &[u8], timeout: Duration) -> Result<u64, Error> {
        let put = Op::Put { key: key.into(), value: Bytes::copy_from_slice(value), lease: 0 };
        Ok(self.txn(&[put], timeout)?.revision)
    }

    /// Deletes a key, if it exists.
    ///
    /// # Errors
    /// See [`Kv::txn`].
    pub fn delete(&self, key: &str, timeout: Duration) -> Result<(), Error> {
        self.txn(&[Op::Delete { key: key.into() }], timeout).map(drop)
    }

    /// Waits for changes to keys under `prefix` with a revision higher than `after`, like [`Watch::next`]. Pass the
    /// response's revision as `after` in the next call to receive every change exactly once.
    ///
    /// # Errors
    /// See [`Watch::next`].
    pub fn watch_once(&self, prefix: &str, after: u64, timeout: Duration) -> Result<KvResponse, Error> {
        self.watch(prefix, after).next_response(timeout)
    }

    /// Creates a watch on the keys under `prefix` that starts after revision `after` and tracks its own position.
    pub fn watch(&self, prefix: &str, after: u64) -> Watch {
        Watch::new(self.clone(), prefix.into(), after)
    }

    // ---- leases and locks ----

    /// Creates a lease and returns its ID. Keys attached to the lease are deleted when it ends.
    ///
    /// # Errors
    /// Can fail with [`Error::Invalid`] or [`Error::Quota`]. Returns [`Error::LockHeld`] if the group was recovered
    /// less than `max_ttl_ms` ago.
    pub fn grant(&self, options: LeaseOptions, timeout: Duration) -> Result<u64, Error> {
        self.waiter(None, options, timeout, false, &mut 0)?.finish()
    }

    /// Blocks until this client holds the lock, and returns the fencing token. The token is higher than any that the
    /// group issued before, and is also the ID of the lock's lease. Locks can be used for leader election.
    ///
    /// The lock is stored as a key with the given name and value. Any client can read and watch it, but transactions
    /// cannot modify it. Callers acquire the lock in request order. It is not reentrant, so a second call by the holder
    /// also waits. The call may exceed `timeout` by up to two seconds, or six if a member stops responding.
    ///
    /// # Errors
    /// Returns [`Error::LockHeld`] if the timeout expires, and can also fail with [`Error::Invalid`] or
    /// [`Error::Quota`]. After [`Error::OutcomeUnknown`], the client does not hold the lock; if the group did grant it,
    /// the client releases it as soon as the group responds again.
    pub fn acquire(&self, name: &str, value: &[u8], options: LeaseOptions, timeout: Duration) -> Result<u64, Error> {
        self.waiter(Some((name, value)), options, timeout, true, &mut 0)?.finish()
    }

    /// Like [`Kv::acquire`], but keeps its position in the queue after a failure, for applications that wait in short
    /// intervals.
    ///
    /// Set `waiter` to 0 for the first call; afterward it identifies the queue position. Either call again with it
    /// immediately or [withdraw](Kv::withdraw) it. Otherwise it blocks other clients for up to five seconds, or for
    /// `ttl` after [`Error::OutcomeUnknown`].
    ///
    /// # Errors
    /// See [`Kv::acquire`].
    #[doc(hidden)]
    pub fn wait_for_lock(
        &self,
        name: &str,
        value: &[u8],
        options: LeaseOptions,
        timeout: Duration,
        waiter: &mut u64,
    ) -> Result<u64, Error> {
        self.waiter(Some((name, value)), options, timeout, true, waiter)?.ask()
    }

    /// Gives up a queue position from [`Kv::wait_for_lock`]. Does nothing if that call acquired the lock. Never blocks.
    #[doc(hidden)]
    pub fn withdraw(&self, waiter: u64) {
        if let Some(route) = self.existing_route().filter(|route| route.holding.end_call(waiter)) {
            route.submit(&Command::Withdraw { owner: route.owner, calls: vec![waiter] });
        }
    }

    /// Like [`Kv::acquire`], but fails instead of waiting if the lock is held or other callers are queued.
    ///
    /// # Errors
    /// See [`Kv::acquire`].
    pub fn try_acquire(
        &self,
        name: &str,
        value: &[u8],
        options: LeaseOptions,
        timeout: Duration,
    ) -> Result<u64, Error> {
        self.waiter(Some((name, value)), options, timeout, false, &mut 0)?.finish()
    }

    /// Renews one of this client's leases immediately.
    ///
    /// # Errors
    /// Returns [`Error::LeaseEnded`] if the lease is permanently lost. After any other error, the lease stays valid for
    /// the time reported by [`Kv::remaining`].
    pub fn renew(&self, lease: u64, timeout: Duration) -> Result<(), Error> {
        let route = self.route()?;
        let send = |leases: &[u64]| route.send_renewal(leases, timeout);
        if self.remaining(lease).is_zero() || !route.holding.renew(vec![lease], send)?.is_empty() {
            return Err(route.holding.why_closed().unwrap_or(Error::LeaseEnded(lease)));
        }
        Ok(())
    }

    /// Releases one of this client's leases, which deletes its keys and frees its lock.
    ///
    /// Stop relying on the lease before calling this, because it is considered lost even if the call fails. In that
    /// case, the client retries in the background until the group responds or the client is closed. Releasing a lease
    /// that has already ended does nothing.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the lease belongs to another client.
    pub fn release(&self, lease: u64, timeout: Duration) -> Result<(), Error> {
        let route = self.route()?;
        route.holding.forget([lease]);
        route.propose_or_submit(&Command::Release { owner: route.owner, lease }, Deadline::after(timeout))
    }

    /// Returns how much longer this client can rely on a lease or lock. Zero means that it is permanently lost.
    ///
    /// This sends no request and does not block. The thread may be paused right after the check, so use the fencing
    /// token to protect any action that must not happen late.
    pub fn remaining(&self, lease: u64) -> Duration {
        self.existing_route().map_or(Duration::ZERO, |route| route.holding.remaining(lease))
    }

    /// Blocks until a lease is lost or `timeout` expires, and returns whether the lease is lost. Returns immediately
    /// when called from a callback.
    pub fn wait_lost(&self, lease: u64, timeout: Duration) -> bool {
        let timeout = if is_in_callback() { Duration::ZERO } else { timeout };
        self.existing_route().is_none_or(|route| route.holding.wait_lost(lease, timeout))
    }

    // ---- for operators ----

    /// Returns a lock's holder and waiters. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if `name` is not a valid key.
    pub fn lock_state(&self, name: &str, timeout: Duration) -> Result<LockState, Error> {
        check_key(name)?;
        self.route()?.query(&Request::Lock(name.into()), Consistency::Linearizable, Deadline::after(timeout))
    }

    /// Revokes the lease or lock of another client, typically one whose application has hung.
    ///
    /// The group rejects further renewals, so the lease expires at its deadline, by which time the holder no longer
    /// relies on it. With `at_once`, the lease ends immediately, while the holder may still be acting on it. **Use
    /// `at_once` only if every resource that the lock protects rejects older fencing tokens.**
    ///
    /// # Errors
    /// Returns [`Error::LeaseEnded`] if the lease does not exist, or [`Error::Auth`] unless the caller is a member or a
    /// client named `operator`.
    pub fn revoke(&self, lease: u64, at_once: bool, timeout: Duration) -> Result<(), Error> {
        self.route()?.propose(&Command::Revoke { lease, at_once }, Deadline::after(timeout)).map(drop)
    }

    // ---- the group ----

    /// Returns the members, sorted by ID, and whether each is alive. The group detects a dead process within a second,
    /// and an unresponsive member within three election timeouts plus a second.
    ///
    /// # Errors
    /// Returns only the common errors described on [`Kv`].
    pub fn members(&self, timeout: Duration) -> Result<Vec<MemberState>, Error> {
        self.route()?.query(&Request::Members, Consistency::Linearizable, Deadline::after(timeout))
    }

    /// Returns the metrics of the member that this client uses, in the Prometheus text format. This works without a
    /// leader.
    ///
    /// # Errors
    /// Returns only the common errors described on [`Kv`].
    pub fn metrics(&self, timeout: Duration) -> Result<String, Error> {
        let route = self.route()?;
        match &route.transport {
            // Local metrics are available even while the group is stopped or not yet bootstrapped.
            Transport::Member(member) if !route.holding.is_closed() => Ok(member.shared.metrics()),
            transport => {
                let mut text: String = route.query(&Request::Metrics, Consistency::Stale, Deadline::after(timeout))?;
                if let Transport::Remote(remote) = transport
                    && let Some(expiry) = remote.client.credentials_expiry()
                {
                    let name = "raft_coordination_credentials_expiry_timestamp_seconds";
                    text += &format!("# HELP {name} Expiry time of this client's credentials.\n");
                    text += &format!("# TYPE {name} gauge\n{name} {expiry}\n");
                }
                Ok(text)
            }
        }
    }

    /// Returns the route, or an error if this thread must not block.
    pub(crate) fn route(&self) -> Result<&Route, Error> {
        let in_process = self.in_process()?;
        if is_in_callback() { Err(Error::InCallback) } else { Ok(&in_process.route) }
    }

    fn last(&self) -> &InProcess {
        std::iter::successors(Some(&*self.0), |parent| parent.child.get().map(Box::as_ref)).last().unwrap_or(&self.0)
    }

    /// Returns this process's route, if one has been created.
    fn existing_route(&self) -> Option<&Route> {
        Some(self.last()).filter(|last| !last.is_inherited()).map(|last| &*last.route)
    }

    /// Returns this process's state, creating it on first use in a forked child.
    fn in_process(&self) -> Result<&InProcess, Error> {
        let last = self.last();
        if !last.is_inherited() {
            return Ok(last);
        }
        let Transport::Remote(remote) = &last.route.transport else { return Err(Error::Forked) };
        let route = Route::new(Remote::transport(remote.config.clone(), remote.client.clone()))?;
        Ok(last.child.get_or_init(|| Box::new(InProcess::of(route))))
    }

    /// Starts a lease request, or resumes the one numbered `call`.
    fn waiter(
        &self,
        lock: Option<(&str, &[u8])>,
        options: LeaseOptions,
        timeout: Duration,
        waits: bool,
        call: &mut u64,
    ) -> Result<Waiter<'_>, Error> {
        let (route, LeaseOptions { ttl, may_end_early, .. }) = (self.route()?, options);
        let lock = lock.map(|(name, value)| (name.into(), Bytes::copy_from_slice(value)));
        let mut grant = Grant { owner: route.owner, call: 0, ttl, lock, waits, process: None, may_end_early };
        grant.check()?;

        self.in_process()?.start_renewer()?;
        grant.call = route.holding.begin_call(*call);
        *call = grant.call;
        Ok(Waiter::new(route, grant, options, Deadline::after(timeout)))
    }
}

impl InProcess {
    fn of(route: Route) -> Self {
        Self {
            process_id: std::process::id(),
            route: Arc::new(route),
            renewer: Mutex::default(),
            child: OnceLock::new(),
        }
    }

    /// Returns whether this state was inherited through a fork, in which case its threads do not exist here.
    fn is_inherited(&self) -> bool {
        self.process_id != std::process::id()
    }

    fn start_renewer(&self) -> Result<(), Error> {
        let mut renewer = lock(&self.renewer);
        if renewer.is_none() && !self.route.holding.is_closed() {
            let route = self.route.clone();
            let renew = move || route.holding.keep_renewing(|leases, timeout| route.send_renewal(leases, timeout).ok());
            *renewer = Some(spawn("raft-renewal", renew).map_err(no_thread)?);
        }
        Ok(())
    }

    fn close(&self) {
        if self.is_inherited() {
            return;
        }

        self.route.holding.close();
        let calls: Vec<_> = self.route.holding.end_calls().into_iter().take(MAX_LEASES).collect();
        let has_submitted = self.route.has_submitted.swap(false, Ordering::AcqRel);
        let withdraw =
            (has_submitted || !calls.is_empty()).then_some(Command::Withdraw { owner: self.route.owner, calls });
        self.route.close(withdraw.map(|withdraw| (withdraw, MIN_ATTEMPT_TIMEOUT)));

        let renewer = lock(&self.renewer).take();
        // Do not join from a callback, because a renewal in progress may be waiting for that callback to return.
        renewer.filter(|_| !is_in_callback()).map(JoinHandle::join);
    }
}

impl Drop for InProcess {
    fn drop(&mut self) {
        if self.is_inherited() {
            // In a forked child, the renewal thread does not exist and the parent's client must not be closed.
            std::mem::forget((self.route.clone(), std::mem::take(&mut self.renewer)));
        }
        self.close();
    }
}

fn no_thread(error: std::io::Error) -> Error {
    Error::Start(format!("cannot start a thread: {error}"))
}

fn not_started(error: StartError) -> Error {
    match error {
        StartError::Refused(Refused::Closed) => Error::Closed,
        StartError::Deleted(_) => Error::Deleted,
        StartError::Refused(Refused::InCallback) => Error::InCallback,
        StartError::Refused(Refused::Forked) => Error::Forked,
        other => Error::Start(other.to_string()),
    }
}
