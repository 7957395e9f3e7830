//! The application's handle to a server: opening and closing it, starting groups, dispatch and status.

use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use mio::Poll;
use raft_proto::endpoint::{Endpoint, StartMode};
use raft_proto::types::{GroupId, VersionRange};

use super::group::Group;
use super::listener::Listener;
use crate::callback::{call, caught, is_in_callback};
use crate::config::{Config, Dispatch, at_client_port, load_credentials};
use crate::disk::lock::DirectoryLock;
use crate::disk::opening::open_log;
use crate::disk::{CrashRecords, Directory, Disk};
use crate::error::{CloseError, DispatchError, OpenError, Refused, ReloadError, SetError, StartError};
use crate::machine::backup_source::VerifiedBackup;
use crate::machine::state_machine::StateMachine;
use crate::machine::task::InitialState;
use crate::monitoring::metrics::{Latencies, Metrics};
use crate::monitoring::status::ServerStatus;
use crate::net::ports::{AT_CLIENT_PORT, Port, Ports};
use crate::net::resolve::Resolver;
use crate::net::sockets::{Limits, user_timeout};
use crate::net::tls::{Loaded, Sources, Validity, Watch};
use crate::os::clock::Clock;
use crate::os::sync::{Condvar, Mutex, lock, wait};
use crate::os::sys;
use crate::requests::responder::Waiter;
use crate::runtime::dispatch::{Announcer, Dispatcher, Queue, dispatch};
use crate::runtime::event_loop::{EventLoop, WAKER};
use crate::runtime::host::Host;
use crate::runtime::input::{Input, Start};
use crate::runtime::machine::MachineResources;
use crate::runtime::ownership::Ownership;
use crate::runtime::poll::{Polled, Poller};
use crate::runtime::pool::{Lanes, Pool};
use crate::runtime::shared::{LoopWaker, Shared};
use crate::runtime::signal::Signal;
use crate::runtime::snapshot_threads::SnapshotThreads;
use crate::runtime::snapshots::{SendReport, SnapshotWriter};
use crate::runtime::submission::{Gate, Inbox};
use crate::runtime::threads;
use crate::runtime::work::ApplyBudget;
use crate::runtime::work_queue::WorkQueue;

/// A handle to a running server, which owns a data directory and a listen address and hosts any number of groups.
///
/// The handle is thread-safe and cheap to clone, and all clones refer to the same server. The server closes when the
/// last clone is dropped or [`Server::close`] is called.
///
/// # Examples
///
/// Open a server on a free port and change a setting while it runs. The [crate documentation](crate) shows how to start
/// a group on it.
///
/// ```
/// use raft_engine::{Config, Server};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let directory = tempfile::tempdir()?;
/// let server = Server::open(Config::new("shop", 1, directory.path(), "127.0.0.1:0"))?;
/// println!("listening on {}", server.status().listen);
///
/// server.set([("election_timeout_ms", "1000")])?;
/// server.close()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Server {
    handle: Arc<Handle>,
}

/// The number of bytes charged to the queue's budget for starting a group.
const START_BYTES: usize = 64;

/// Closes the server when the last clone of [`Server`] is dropped.
struct Handle {
    open: Arc<Open>,
}

struct Open {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    poller: Arc<Poller>,
    pool: Arc<Pool>,
    /// One credentials watcher for each encrypted port.
    watches: Vec<(Port, Arc<Watch>)>,
    /// The groups that had a snapshot when the server was opened, and therefore do not need a backup.
    stored_groups: Vec<GroupId>,
    lifecycle: Mutex<Lifecycle>,
    closed: Condvar,
}

enum Lifecycle {
    /// The threads that write to the directory share the lock, so it is held until all of them have exited.
    Open {
        threads: Vec<JoinHandle<()>>,
        directory_lock: Arc<DirectoryLock>,
    },
    Closing,
    Closed,
}

impl Server {
    /// Opens a server: locks and recovers the data directory, binds the ports, and starts the background threads.
    /// Blocks while reading the log.
    ///
    /// If a named server finds corruption that it cannot repair, it moves the files to the `damaged` subdirectory and
    /// starts empty.
    ///
    /// # Errors
    /// See [`OpenError`] for the possible causes. After an error, nothing is left running and the log is unmodified.
    pub fn open(mut config: Config) -> Result<Self, OpenError> {
        let _guard = sys::SurvivesFileLimit::new();
        config.check()?;
        let loaded = load_credentials(&config.sources, &config.owner())?;
        if !config.authenticates_names() {
            config.settings.replace_after = None;
        }
        let client_credentials = load_credentials(&config.client_sources, &config.owner()).map_err(at_client_port)?;

        let directory_lock = Arc::new(DirectoryLock::acquire(Directory::make(&config.data_dir)?)?);
        let directory = directory_lock.directory();

        let listener = Listener::bind(&config.listen, config.plaintext, loaded.as_ref(), Port::Servers)?;
        let bind = |address: &String| {
            Listener::bind(address, config.client_plaintext, client_credentials.as_ref(), Port::Clients)
        };
        let for_clients = config.client_listen.as_ref().map(bind).transpose()?;
        if let Some(listener) = &for_clients {
            config.settings.client_address.get_or_insert_with(|| listener.named_address.clone());
        }

        let clock = Clock::new();
        let endpoint = open_log(&config, directory)?;
        config.settings.paused_timers = endpoint.paused_timers().to_vec();
        let stored_groups = endpoint.groups_with_snapshots();
        let pool = Arc::new(Pool::new(config.callback_threads - 1));
        let event_loop = assemble(&config, directory, clock, endpoint, (listener, for_clients), &pool)?;
        let (shared, queue) = (event_loop.shared.clone(), event_loop.queue.clone());
        let lifecycle = Mutex::new(Lifecycle::Open { threads: Vec::new(), directory_lock: directory_lock.clone() });

        let watch = |(port, sources, loaded): (Port, &Sources, Option<Loaded>)| {
            let for_watch = shared.inbox.clone();
            let report = Box::new(move |update| for_watch.report(Input::Credentials(port, update)));
            Some((port, Watch::new(sources.clone(), config.owner(), loaded?, report)))
        };
        let ports =
            [(Port::Servers, &config.sources, loaded), (Port::Clients, &config.client_sources, client_credentials)];
        let watches = ports.into_iter().filter_map(watch).collect();

        let poller = event_loop.poller.clone();
        let open = Arc::new(Open {
            shared: shared.clone(),
            queue: queue.clone(),
            poller,
            pool: pool.clone(),
            watches,
            stored_groups,
            lifecycle,
            closed: Condvar::new(),
        });

        // From here on, dropping the handle stops the threads.
        let server = Self { handle: Arc::new(Handle { open: open.clone() }) };
        for (_, watch) in &open.watches {
            open.join_at_close(watch.start().map_err(OpenError::system("starting the raft-tls thread"))?);
        }

        for _ in 0..pool.threads() {
            let (pool, shared) = (pool.clone(), shared.clone());
            let thread = sys::spawn("raft-callback", move || pool.serve(&shared));
            open.join_at_close([thread.map_err(OpenError::system("starting a thread"))?]);
        }

        let ownership = Arc::new(Ownership::new(Box::new(event_loop)));
        for name in ["raft-1", "raft-2", "raft-3"] {
            let (ownership, shared, queue) = (ownership.clone(), shared.clone(), queue.clone());
            let directory_lock = directory_lock.clone();
            let body = move || {
                threads::run(&ownership, &shared, &queue);
                drop(directory_lock);
            };
            open.join_at_close([sys::spawn(name, body).map_err(OpenError::system("starting a thread"))?]);
        }
        Ok(server)
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.handle.open.shared
    }

    /// Starts a group on this server. `mode` determines whether the group is bootstrapped, resumed or joined.
    ///
    /// Blocks for a few milliseconds, and fails if it is called from a callback. It does not wait for a leader to be
    /// elected; see [`Group::wait_for_leader`]. With [`StartMode::Restore`], it first reads the whole backup, unless
    /// the group has already been restored.
    ///
    /// # Errors
    /// See [`StartError`] for the possible causes. After an error, nothing has been started and `machine` is dropped.
    pub fn start_group(
        &self,
        group: GroupId,
        machine: Box<dyn StateMachine>,
        mode: StartMode,
    ) -> Result<Group, StartError> {
        let failed = |name, panic| StartError::Stopped { group, reason: format!("{name} {panic}") };
        let applied = call(|| machine.applied_revision()).map_err(|panic| failed("applied_revision", panic))?;
        let deadline = call(|| machine.deadline()).map_err(|panic| failed("deadline", panic))?;
        let versions = call(|| VersionRange { oldest: machine.oldest_version(), newest: machine.version() });
        let versions = versions.map_err(|panic| failed("version", panic))?;
        let evaluates = call(|| machine.evaluates()).map_err(|panic| failed("evaluates", panic))?;
        let state = InitialState { applied_revision: applied, deadline, versions, evaluates };
        self.start(group, Host::Called(machine), state, mode)
    }

    /// Like [`Server::start_group`], but starts the group in poll mode. Instead of receiving callbacks, the application
    /// fetches the state machine's tasks with [`Server::poll`].
    ///
    /// # Errors
    /// See [`StartError`] for the possible causes. After an error, nothing has been started.
    pub fn start_polled_group(
        &self,
        group: GroupId,
        state: InitialState,
        mode: StartMode,
    ) -> Result<Group, StartError> {
        self.start(group, Host::Polls(Vec::new()), state, mode)
    }

    fn start(&self, group: GroupId, host: Host, state: InitialState, mut mode: StartMode) -> Result<Group, StartError> {
        let shared = self.shared();
        shared.check_process()?;
        if is_in_callback() {
            return Err(Refused::InCallback.into());
        }

        let backup = match &mut mode {
            StartMode::Restore { backup, .. } if !self.handle.open.stored_groups.contains(&group) => {
                let verified = VerifiedBackup::open(backup);
                backup.contents = verified.as_ref().map(|verified| verified.state).map_err(String::clone);
                verified.ok().map(Arc::new)
            }
            _ => None,
        };

        let answer = Arc::new(Waiter::default());
        let start = Box::new(Start { group, host, state, mode, backup, answer: answer.clone() });
        shared.submit(&Gate::new(), Input::Start(start), START_BYTES)?;
        let cell = answer.wait(0, Duration::MAX).expect("a wait without a timeout cannot time out")?;
        Ok(Group::new(shared.clone(), cell))
    }

    /// Runs state machine callbacks on the current thread. Requires [`Dispatch::Host`].
    ///
    /// Waits up to `timeout` for work, then does as much as `budget` allows. Returns the number of commands and other
    /// work items that were processed. If several threads call this method, they take turns.
    ///
    /// # Errors
    /// Fails if the server is closed or uses [`Dispatch::Threaded`], or if called from a callback or a forked child.
    pub fn dispatch(&self, budget: ApplyBudget, timeout: Duration) -> Result<usize, DispatchError> {
        let shared = self.shared();
        if shared.check_process().is_err() {
            return Err(DispatchError::Forked);
        }
        if shared.dispatch == Dispatch::Threaded {
            return Err(DispatchError::Threaded);
        }
        if is_in_callback() {
            return Err(DispatchError::InCallback);
        }
        dispatch(shared, &self.handle.open.queue, budget, Some(timeout)).map_err(|_| DispatchError::Closed)
    }

    /// Returns the next task, batch of completions or event for the groups in poll mode, or `None` if nothing arrives
    /// within `timeout`.
    ///
    /// Several threads may call this method. Blocking calls on these groups complete only while some thread is polling.
    ///
    /// After the server is closed, this method returns the remaining items: the completions of all requests and a final
    /// notification for each group.
    ///
    /// # Errors
    /// Fails if the server is closed and no items remain, or if called from a callback or a forked child.
    pub fn poll(&self, timeout: Duration) -> Result<Option<Polled>, DispatchError> {
        let shared = self.shared();
        if shared.check_process().is_err() {
            return Err(DispatchError::Forked);
        }
        if is_in_callback() {
            return Err(DispatchError::InCallback);
        }
        self.handle.open.poller.next(shared, shared.clock.now() + timeout).map_err(|_| DispatchError::Closed)
    }

    /// Returns a file descriptor to register with the application's event loop.
    ///
    /// The descriptor is readable while there is work for [`Server::dispatch`] or [`Server::poll`], and after the
    /// server is closed. Use it only to wait for readiness; do not read from it or write to it.
    ///
    /// # Panics
    /// Panics if it is first called after [`Server::close`] and the process has run out of file descriptors.
    pub fn descriptor(&self) -> BorrowedFd<'_> {
        self.shared().signal.descriptor()
    }

    /// Returns the server's status, whose counters can be five heartbeat intervals old. Never blocks.
    pub fn status(&self) -> ServerStatus {
        self.shared().server_status()
    }

    /// Returns the latencies of log writes, including the time to make them durable. Never blocks.
    pub fn sync_latencies(&self) -> Latencies {
        self.shared().sync.read()
    }

    /// Returns the metrics of the server and all its groups. Their `Display` output is in the Prometheus text format.
    /// Never blocks.
    pub fn metrics(&self) -> Metrics {
        let cells: Vec<_> = lock(&self.shared().groups).values().cloned().collect();
        self.shared().metrics(cells)
    }

    /// Changes timeouts, limits or `log_level` at runtime, using the same names and values as [`Config::set`]. Never
    /// blocks.
    ///
    /// Either all settings change or none do. The new values apply to all later requests until the server is closed;
    /// only `revoked_clients` is persisted. Lowering a limit does not affect anything that was already accepted.
    ///
    /// Every member's election timeout must remain at least three times every member's heartbeat interval, so raise
    /// election timeouts first and lower them last.
    ///
    /// # Errors
    /// Returns [`ConfigError::NeedsRestart`](crate::ConfigError::NeedsRestart), with the reason, for a setting that
    /// cannot change at runtime. Also fails if a name or value is invalid, the settings conflict, or the server is
    /// closed.
    pub fn set<'a>(&self, settings: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<(), SetError> {
        self.shared().check_process()?;
        if self.shared().is_closed.load(Ordering::Acquire) {
            return Err(Refused::Closed.into());
        }
        Ok(self.shared().set(settings)?)
    }

    /// Returns a handle to a group, or `None` if the group is not started on this server.
    pub fn group(&self, group: GroupId) -> Option<Group> {
        let shared = self.shared();
        Some(Group::new(shared.clone(), shared.cell(group)?))
    }

    /// Reloads the secret or certificate files and uses them for new connections. Existing connections to peers that
    /// are no longer trusted are closed.
    ///
    /// The server also reloads these files automatically within a second of a change. Blocks while reading them, and
    /// has no effect if no such files are configured.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid. The previous credentials remain in use.
    pub fn reload_credentials(&self) -> Result<(), ReloadError> {
        self.shared().check_process()?;
        if self.shared().is_closed.load(Ordering::Acquire) {
            return Err(Refused::Closed.into());
        }
        let reload = |(port, watch): &(Port, Arc<Watch>)| {
            let name = |message| if *port == Port::Clients { format!("{AT_CLIENT_PORT}: {message}") } else { message };
            watch.reload().map_err(|message| ReloadError::Unusable { message: name(message) })
        };
        self.handle.open.watches.iter().map(reload).fold(Ok(()), Result::and)
    }

    /// Closes the server and completes every pending request.
    ///
    /// Closing is not required for durability: acknowledged commands survive even if the process is killed.
    ///
    /// This method makes [`Server::dispatch`] return, waits for any running callback, stops the background threads, and
    /// then completes the pending requests on the current thread. It waits up to one second for a task that the
    /// application has polled but not finished. A second call waits for the first to finish.
    ///
    /// # Errors
    /// Fails without any effect if called from a callback or a forked child.
    pub fn close(&self) -> Result<(), CloseError> {
        if self.shared().check_process().is_err() {
            return Err(CloseError::Forked);
        }
        if is_in_callback() {
            return Err(CloseError::InCallback);
        }
        self.handle.open.close();
        Ok(())
    }
}

impl Open {
    fn join_at_close(&self, started: impl IntoIterator<Item = JoinHandle<()>>) {
        if let Lifecycle::Open { threads, .. } = &mut *lock(&self.lifecycle) {
            threads.extend(started);
        }
    }

    /// Signals the threads to exit and makes [`Server::dispatch`] return.
    fn begin_close(&self) {
        self.shared.inbox.close(Input::Close);
        self.queue.close();
        self.pool.begin_close();
        for (_, watch) in &self.watches {
            watch.stop();
        }
    }

    fn close(&self) {
        let mut lifecycle = lock(&self.lifecycle);
        let (threads, directory_lock) = loop {
            match std::mem::replace(&mut *lifecycle, Lifecycle::Closing) {
                Lifecycle::Open { threads, directory_lock } => break (threads, directory_lock),
                Lifecycle::Closing => lifecycle = wait(&self.closed, lifecycle, None),
                Lifecycle::Closed => {
                    *lifecycle = Lifecycle::Closed;
                    return;
                }
            }
        };
        drop(lifecycle);

        self.begin_close();
        let shared = &self.shared;

        // The event loop queues its final work before it exits, and the other threads exit when the loop or the queue
        // closes. The snapshot threads are joined when the last dispatcher is dropped.
        let (dispatcher, mut left) = self.queue.take_last();
        self.poller.begin_close(shared);
        for thread in threads {
            let _ = thread.join();
        }

        left.extend(self.queue.take_left());
        let lanes = self.pool.lanes();
        for (mut dispatcher, left) in std::iter::once((dispatcher, left)).chain(lanes.iter().map(|it| it.take_last())) {
            if let Err(defect) = caught(|| dispatcher.close(left, shared)) {
                debug_assert!(false, "closing {defect}");
            }
        }
        self.poller.close(shared);

        shared.end();
        drop(directory_lock);
        *lock(&self.lifecycle) = Lifecycle::Closed;
        self.closed.notify_all();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if self.open.shared.check_process().is_err() {
            return;
        }
        if is_in_callback() {
            // Closing waits for this callback to return, so another thread must do it.
            let open = self.open.clone();
            if sys::spawn("raft-close", move || open.close()).is_err() {
                // The server still shuts down, and its directory stays locked until it has.
                self.open.begin_close();
            }
        } else {
            self.open.close();
        }
    }
}

/// Builds the event loop and starts its helper threads.
fn assemble(
    config: &Config,
    directory: &Arc<Directory>,
    clock: Clock,
    endpoint: Endpoint,
    (listener, for_clients): (Listener, Option<Listener>),
    pool: &Arc<Pool>,
) -> Result<EventLoop, OpenError> {
    let poll = Poll::new().map_err(OpenError::system("creating a poller"))?;
    let waker = mio::Waker::new(poll.registry(), WAKER).map_err(OpenError::system("creating a waker"))?;
    let inbox = Arc::new(Inbox::new(LoopWaker::new(waker), config.settings.queue_bytes));

    let for_disk = inbox.clone();
    let report = Arc::new(move |completed| for_disk.report(Input::Disk(completed)));
    let disk = Disk::open(directory, report).map_err(OpenError::system("starting the disk threads"))?;

    let (listen, client_listen) = (listener.address, for_clients.as_ref().map(|listener| listener.address));
    let sockets_of = |listener: Listener, limits| {
        let for_resolver = inbox.clone();
        let resolver = Resolver::new(Arc::new(move |resolved| for_resolver.report(Input::Resolved(resolved))));
        listener.into_sockets(poll.registry(), resolver, limits)
    };
    let of_clients =
        |listener| sockets_of(listener, Limits::of_clients(config.settings.max_client_connections)).map(Box::new);
    let sockets = Ports {
        servers: sockets_of(listener, Limits::of_servers(user_timeout(config.settings.election_timeout)))?,
        clients: for_clients.map(of_clients).transpose()?,
    };

    let crash_records = Arc::new(CrashRecords::open(directory.clone()));
    let for_snapshots = inbox.clone();
    let report: SendReport = Arc::new(move |input| for_snapshots.report(input));
    let threads = (config.dispatch == Dispatch::Threaded).then(|| SnapshotThreads::start(report.clone())).transpose();
    let threads = threads.map_err(OpenError::system("starting the raft-snapshot thread"))?.map(Arc::new);
    let (directory, records) = (directory.clone(), crash_records.clone());
    let resources = move || MachineResources {
        directory: directory.clone(),
        snapshots: threads.clone().map_or_else(|| SnapshotWriter::here(report.clone()), SnapshotWriter::Threads),
        crash_records: records.clone(),
    };
    let (called, polled) = (Dispatcher::new(resources()), Dispatcher::new(resources()));
    let lanes = (pool.threads() > 0).then(|| Lanes::new(pool.clone(), resources));

    let signal = Arc::new(Signal::new().map_err(OpenError::system("creating a file descriptor"))?);
    let status = ServerStatus {
        engine: endpoint.server_status(),
        listen,
        client_listen,
        certificates: sockets.certificates(Validity::end),
        certificates_due: sockets.certificates(Validity::due),
        client_credentials_expiry: None,
        client_credentials_due: None,
        history_bytes: 0,
        history_age: Duration::ZERO,
        log_mode: disk.log.mode_name(),
        accept_error: None,
        witness_problem: None,
        is_closed: false,
        queued_bytes: 0,
    };

    let announcer = if config.dispatch == Dispatch::Host { Announcer::Host(signal.clone()) } else { Announcer::Loop };
    let queue = Arc::new(WorkQueue::new(Box::new(called), announcer));
    let poller = Arc::new(Poller::new(polled, signal.clone()));
    let shared = Arc::new(Shared::new(inbox, signal, config, status, clock));
    shared.pause_crashing_timers(crash_records.take_crashing_timers());
    Ok(EventLoop::new(endpoint, clock, poll, shared, (queue, poller, lanes), sockets, disk))
}

#[cfg(test)]
mod tests {
    use raft_proto::apply::{Completion, Unknown};
    use raft_proto::endpoint::{Consistency, MemberSpec};
    use raft_proto::types::{GroupSettings, ServerId};

    use super::*;
    use crate::api::group::ReadRequest;
    use crate::error::CallError;
    use crate::machine::state_machine::{ApplyBatch, ApplyFailure, SnapshotReader, SnapshotSource};
    use crate::requests::proposal::Proposal;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// Sends its completions to the test, and blocks in `apply` until the test drops its end of `gate`.
    struct Gated {
        completions: std::sync::mpsc::Sender<Completion>,
        gate: std::sync::mpsc::Receiver<()>,
    }

    impl StateMachine for Gated {
        fn apply(&mut self, _batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
            let _ = self.gate.recv();
            Ok(())
        }

        fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
            Err("none".into())
        }

        fn restore(&mut self, _snapshot: &mut SnapshotReader) -> Result<(), String> {
            Err("none".into())
        }

        fn completed(&mut self, completions: &[Completion]) {
            for completion in completions {
                let _ = self.completions.send(completion.clone());
            }
        }
    }

    #[test]
    fn every_request_completes_when_a_bug_stops_the_server() {
        let root = tempfile::tempdir().unwrap();
        let server = Server::open(Config::new("test", 1, root.path().join("data"), "127.0.0.1:0")).unwrap();
        let (sender, completions) = std::sync::mpsc::channel();
        let (open_gate, gate) = std::sync::mpsc::channel();
        let members = vec![MemberSpec::new(ServerId(1), server.status().listen.to_string())];
        let mode = StartMode::Bootstrap { members, settings: GroupSettings::default() };
        let group = server.start_group(GroupId(1), Box::new(Gated { completions: sender, gate }), mode).unwrap();

        // This read waits for a revision that is never reached.
        group.read_barrier_submit([ReadRequest::new(1_000, Consistency::AtLeast(1_000_000))], TIMEOUT).unwrap();

        // When the failure occurs, some proposals are pending in the endpoint, some are in transit, and some are still
        // queued.
        let batch = |first: u64| (first..first + 10).map(|tag| Proposal::new(tag, b"x"));
        let mut expected = 0;
        for first in (0..1000).step_by(10) {
            if first == 500 {
                server.shared().inbox.report(Input::InternalError("on purpose".into()));
            }
            expected += group.propose_submit(batch(first), TIMEOUT).map_or(0, |()| 10);
        }
        let waited = group.propose("y", TIMEOUT).unwrap_err();
        assert_ne!(waited, CallError::Unknown(Unknown::TimedOut));

        drop(open_gate);
        let mut tags: Vec<u64> = (0..=expected).map(|_| completions.recv_timeout(TIMEOUT).unwrap().tag).collect();
        tags.sort_unstable();
        assert_eq!(tags, (0..expected).chain([1_000]).collect::<Vec<_>>());
        assert!(server.status().engine.stopped.unwrap().contains("on purpose"));

        assert_eq!(group.propose_submit(batch(0), TIMEOUT), Err(Refused::Stopped));
        server.close().unwrap();
        assert_eq!(group.propose_submit(batch(0), TIMEOUT), Err(Refused::Closed));
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the test's timeout uses real time")]
    fn the_directory_stays_locked_until_all_threads_exit() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        let server = Server::open(Config::new("test", 1, &data, "127.0.0.1:0")).unwrap();

        // Simulate a failure to spawn the thread that closes the server.
        let open = &server.handle.open;
        drop(std::mem::replace(&mut *lock(&open.lifecycle), Lifecycle::Closed));
        assert!(DirectoryLock::acquire(Directory::make(&data).unwrap()).is_err());

        open.begin_close();
        let begun = std::time::Instant::now();
        while DirectoryLock::acquire(Directory::make(&data).unwrap()).is_err() {
            assert!(begun.elapsed() < TIMEOUT);
        }
    }
}
