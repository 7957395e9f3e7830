//! State shared by a server's threads: the event loop's inbox, the groups and the published statuses.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use raft_proto::apply::Completion;
use raft_proto::endpoint::HostEvent;
use raft_proto::types::GroupId;

use super::cell::GroupCell;
use super::input::Input;
use super::linger::Expected;
use super::placements::Placements;
use super::signal::Signal;
use super::submission::{Gate, Inbox, Rejection, Wake};
use crate::config::{Config, ConfigError, Dispatch};
use crate::error::Refused;
use crate::monitoring::history::{History, PastEvent};
use crate::monitoring::metrics::{Histogram, Metrics};
use crate::monitoring::peers::PeerWatch;
use crate::monitoring::status::ServerStatus;
use crate::os::clock::Clock;
use crate::os::forks;
use crate::os::sync::{Mutex, lock};
use crate::requests::budget::{Budget, Charge};

/// Wakes the loop's poll, until the server is closed.
pub(crate) struct LoopWaker(RwLock<Option<mio::Waker>>);

impl LoopWaker {
    pub(crate) fn new(waker: mio::Waker) -> Self {
        Self(RwLock::new(Some(waker)))
    }

    /// The loop must have exited, because closing the descriptor discards a pending wakeup.
    fn close(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

impl Wake for LoopWaker {
    fn wake(&self) {
        if let Some(waker) = &*self.0.read().unwrap_or_else(PoisonError::into_inner) {
            // If the underlying counter is full, mio resets it and retries.
            let _ = waker.wake();
        }
    }
}

/// Everything that the threads of one server share.
pub(crate) struct Shared {
    pub(crate) inbox: Arc<Inbox<Input, LoopWaker>>,
    pub(crate) expected: Expected,
    pub(crate) signal: Arc<Signal>,
    pub(crate) dispatch: Dispatch,
    max_entry_bytes: AtomicUsize,
    pub(crate) groups: Mutex<BTreeMap<GroupId, Arc<GroupCell>>>,
    pub(crate) placements: Placements,
    pub(crate) status: Mutex<Arc<ServerStatus>>,
    pub(crate) peers: Mutex<PeerWatch>,
    /// The memory budget for pending reads, queries and operations.
    open_requests: Arc<Budget>,
    /// The number of completions from the loop that have not yet been delivered to the application.
    undelivered: AtomicUsize,
    /// The fork count of the process that opened the server.
    forks: u32,
    pub(crate) is_closed: AtomicBool,
    pub(crate) clock: Clock,
    /// Log write latencies.
    pub(crate) sync: Histogram,
    /// Events that are not specific to a group.
    pub(crate) history: History,
    /// The current configuration.
    pub(crate) config: Mutex<Config>,
    /// A bit set of the [shortages](Shortage) that caused rejections and have not yet been reported as resolved.
    shortages: AtomicU8,
    /// The exhausted budgets that caused [`Shortage::Sessions`]. That bit changes only under this lock.
    short_sessions: Mutex<Vec<Arc<Budget>>>,
}

/// The limit that caused a request to be rejected.
#[derive(Clone, Copy)]
enum Shortage {
    /// The event loop's inbox is full.
    Queue = 1,
    /// The budget for pending requests is exhausted.
    OpenRequests = 2,
    /// The application has too many unconsumed completions.
    Completions = 4,
    /// At least one group has exhausted its budget for session commands.
    Sessions = 8,
}

/// Requests are rejected while more than this many completions await delivery.
const MAX_UNDELIVERED: usize = 1 << 17;

impl Shared {
    pub(crate) fn new(
        inbox: Arc<Inbox<Input, LoopWaker>>,
        signal: Arc<Signal>,
        config: &Config,
        status: ServerStatus,
        clock: Clock,
    ) -> Self {
        Self {
            inbox,
            expected: Expected::default(),
            signal,
            dispatch: config.dispatch,
            max_entry_bytes: config.settings.max_entry_bytes.into(),
            groups: Mutex::default(),
            placements: Placements::default(),
            status: Mutex::new(Arc::new(status)),
            peers: Mutex::default(),
            open_requests: Budget::new(config.settings.queue_bytes),
            undelivered: AtomicUsize::new(0),
            forks: forks::count(),
            is_closed: AtomicBool::new(false),
            clock,
            sync: Histogram::default(),
            history: History::default(),
            config: Mutex::new(config.clone()),
            shortages: AtomicU8::new(0),
            short_sessions: Mutex::default(),
        }
    }

    pub(crate) fn max_entry_bytes(&self) -> usize {
        self.max_entry_bytes.load(Ordering::Relaxed)
    }

    /// Adds the groups whose ticks have crashed earlier processes to the `paused_timers` setting.
    pub(crate) fn pause_crashing_timers(&self, groups: Vec<GroupId>) {
        for group in groups {
            let message = format!("group {group}: the process has ended twice while evaluating a tick");
            self.record(&HostEvent::Warning { group: None, message });

            let settings = &mut lock(&self.config).settings;
            settings.paused_timers.push(group);
            self.inbox.report(Input::Configure(Box::new(settings.clone())));
        }
    }

    /// Changes settings atomically. The loop applies them before any request submitted afterward.
    pub(crate) fn set<'a>(&self, settings: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<(), ConfigError> {
        let mut config = lock(&self.config);
        *config = config.changed(settings)?;
        self.inbox.report(Input::Configure(Box::new(config.settings.clone())));

        let queue_bytes = config.settings.queue_bytes;
        self.inbox.set_limit(queue_bytes);
        self.open_requests.set_limit(queue_bytes);
        for cell in lock(&self.groups).values() {
            cell.sessions.set_limit(queue_bytes);
        }
        self.max_entry_bytes.store(config.settings.max_entry_bytes, Ordering::Relaxed);
        Ok(())
    }

    /// The server's status at the end of the loop's last iteration.
    pub(crate) fn server_status(&self) -> ServerStatus {
        let mut status = ServerStatus::clone(&lock(&self.status));
        status.is_closed = self.is_closed.load(Ordering::Acquire);
        // A request can be charged to both budgets, so adding them would count it twice.
        status.queued_bytes = self.inbox.queued_bytes().max(self.open_requests.held_bytes());
        status
    }

    /// Returns the metrics of the server and the given groups.
    pub(crate) fn metrics(&self, cells: impl IntoIterator<Item = Arc<GroupCell>>) -> Metrics {
        let groups = cells.into_iter().filter_map(|cell| cell.metrics(self.clock.now())).collect();
        Metrics { server: self.server_status(), sync: self.sync.read(), groups }
    }

    /// Marks the server as stopped in its status, keeping any earlier reason.
    pub(crate) fn publish_stop(&self, reason: &str) {
        Arc::make_mut(&mut lock(&self.status)).engine.stopped.get_or_insert_with(|| reason.to_owned());
    }

    /// Rejects calls from a forked child, where the server's threads do not exist and their locks may be held forever.
    pub(crate) fn check_process(&self) -> Result<(), Refused> {
        if self.forks == forks::count() { Ok(()) } else { Err(Refused::Forked) }
    }

    /// Puts a request into the queue.
    pub(crate) fn submit(&self, gate: &Gate, input: Input, cost_bytes: usize) -> Result<(), Refused> {
        self.submit_by(cost_bytes, |inbox| inbox.submit(gate, input, cost_bytes))
    }

    /// Queues `count` proposals for a group, or merges them with proposals already queued. `add` receives the group's
    /// last queued item and returns the new item to queue, if any.
    pub(crate) fn submit_to(
        &self,
        cell: &GroupCell,
        (count, cost_bytes): (usize, usize),
        add: impl FnOnce(Option<&mut Input>) -> Option<Input>,
    ) -> Result<(), Refused> {
        self.submit_by(cost_bytes, |inbox| inbox.submit_to(&cell.gate, cell.id.0, cost_bytes, add))?;
        self.expected.arrived(count);
        Ok(())
    }

    /// Reserves budget for a read, query or operation until it completes.
    pub(crate) fn charge(&self, cost_bytes: usize) -> Result<Arc<Charge>, Refused> {
        self.check_process()?;
        self.check_length(cost_bytes)?;
        self.open_requests.charge(cost_bytes).ok_or_else(|| self.full(Shortage::OpenRequests))
    }

    /// Rejects a request that exceeds the whole budget, because retrying it could never succeed.
    fn check_length(&self, cost_bytes: usize) -> Result<(), Refused> {
        let limit_bytes = self.inbox.limit_bytes();
        if cost_bytes > limit_bytes { Err(Refused::BatchTooLarge { bytes: cost_bytes, limit_bytes }) } else { Ok(()) }
    }

    /// Reserves budget for a session object's commands. Budgets are per group, so that a leaderless group cannot block
    /// the others.
    pub(crate) fn charge_sessions(&self, cell: &GroupCell, bytes: usize) -> Result<Arc<Charge>, Refused> {
        cell.sessions.charge(bytes).ok_or_else(|| {
            let mut short = lock(&self.short_sessions);
            if !short.iter().any(|budget| Arc::ptr_eq(budget, &cell.sessions)) {
                short.push(cell.sessions.clone());
                // The bit may already be set for another group, and this group may already have regained capacity.
                self.inbox.wake();
            }
            self.full(Shortage::Sessions)
        })
    }

    /// Records a shortage and returns the error for it. The application receives [`HostEvent::Writable`] when capacity
    /// is available again.
    fn full(&self, shortage: Shortage) -> Refused {
        let bit = shortage as u8;
        if self.shortages.fetch_or(bit, Ordering::SeqCst) & bit == 0 {
            self.inbox.report(Input::Full);
        }
        Refused::Full { limit_bytes: self.inbox.limit_bytes() }
    }

    fn submit_by(
        &self,
        cost_bytes: usize,
        submit: impl FnOnce(&Inbox<Input, LoopWaker>) -> Result<(), Rejection>,
    ) -> Result<(), Refused> {
        self.check_process()?;
        self.check_length(cost_bytes)?;
        if self.undelivered.load(Ordering::SeqCst) > MAX_UNDELIVERED {
            return Err(self.full(Shortage::Completions));
        }

        submit(&self.inbox).map_err(|rejection| match rejection {
            Rejection::Full => self.full(Shortage::Queue),
            Rejection::Closed => Refused::Closed,
            Rejection::Stopped => Refused::Stopped,
            Rejection::Deleted => Refused::Deleted,
        })
    }

    /// Marks the server as closed, and closes the descriptors that its handles would otherwise keep open.
    pub(crate) fn end(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.placements.close();
        self.signal.close();
        self.inbox.waker.close();
    }

    /// Counts completions that are queued for delivery to the application.
    pub(crate) fn will_deliver(&self, completions: usize) {
        self.undelivered.fetch_add(completions, Ordering::SeqCst);
    }

    /// Records that queued completions have been delivered.
    pub(crate) fn has_delivered(&self, completions: usize) {
        self.undelivered.fetch_sub(completions, Ordering::SeqCst);
    }

    /// Returns whether a request was rejected for lack of capacity and [`HostEvent::Writable`] has not been sent yet.
    pub(crate) fn is_short(&self) -> bool {
        self.shortages.load(Ordering::SeqCst) != 0
    }

    /// Clears the shortages that have eased enough for the application to retry, and returns whether there were any. A
    /// subsequent rejection triggers another [`Input::Full`].
    pub(crate) fn end_shortages(&self) -> bool {
        let half_bytes = self.inbox.limit_bytes() / 2;
        let mut short = lock(&self.short_sessions);
        let relieved_groups = short.extract_if(.., |budget| budget.has_capacity()).count();
        let has_capacity = |shortage| match shortage {
            Shortage::Queue => self.inbox.queued_bytes() <= half_bytes,
            Shortage::OpenRequests => self.open_requests.has_capacity(),
            Shortage::Completions => self.undelivered.load(Ordering::SeqCst) <= MAX_UNDELIVERED / 2,
            Shortage::Sessions => short.is_empty(),
        };

        let all = [Shortage::Queue, Shortage::OpenRequests, Shortage::Completions, Shortage::Sessions];
        let over = all.into_iter().filter(|&shortage| has_capacity(shortage)).fold(0, |over, ended| over | ended as u8);
        self.shortages.fetch_and(!over, Ordering::SeqCst) & over != 0 || relieved_groups > 0
    }

    /// Adds an event to its group's history, or otherwise the server's, and writes it to the application's log.
    pub(crate) fn record(&self, event: &HostEvent) {
        let past = PastEvent::now(event.clone());
        let config = lock(&self.config);
        let (log, min_level, is_witness) = (config.log.clone(), config.log_level, config.settings.is_witness);
        drop(config);

        // A witness has no cells for its groups.
        match event.group().filter(|_| !is_witness) {
            Some(group) => {
                if let Some(cell) = self.cell(group) {
                    cell.counters.count_event(event);
                    cell.history.add(past);
                }
            }
            None => self.history.add(past),
        }

        if let Some(log) = log {
            log.record(event, min_level);
        }
    }

    /// Returns the cell of a started group.
    pub(crate) fn cell(&self, group: GroupId) -> Option<Arc<GroupCell>> {
        lock(&self.groups).get(&group).cloned()
    }
}

/// Completions for the application, collected into one batch per group.
#[derive(Default)]
pub(crate) struct Stream {
    batches: BTreeMap<GroupId, Vec<Completion>>,
}

impl Stream {
    /// The completions of a group.
    pub(crate) fn of(&mut self, group: GroupId) -> &mut Vec<Completion> {
        self.batches.entry(group).or_default()
    }

    pub(crate) fn take(&mut self) -> BTreeMap<GroupId, Vec<Completion>> {
        std::mem::take(&mut self.batches)
    }
}
