//! The queue into the loop. Threads of the host, of the disk and of the dispatch put items into it, and the loop takes
//! all of them at once. Only a sleeping loop is woken.
//!
//! A request can be added to one that waits already, if both have the same key. So many small calls become one large
//! item.
//!
//! Requests of the host have a budget in bytes. Reports of the library's own threads have none, because the work that
//! they report on is limited already. Nothing here knows what the items are.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::sync::{Mutex, MutexGuard, lock};

/// Wakes the loop. Called at most once for each sleep.
pub(crate) trait Wake {
    /// Makes the loop's poll return.
    fn wake(&self);
}

/// Why a request was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rejection {
    /// The byte budget is used up.
    Full,
    /// The server is closed.
    Closed,
    /// The server has stopped because of an error, or the group has.
    Stopped,
    /// The group is deleted.
    Deleted,
}

/// Refuses some requests once it is set. It is read under the lock of the queue: so none of them comes behind an item that was queued
/// after it was set.
pub(crate) type Gate = std::sync::OnceLock<Rejection>;

/// The queue.
pub(crate) struct Inbox<T, W> {
    state: Mutex<State<T>>,
    waker: W,
    limit_bytes: AtomicUsize,
}

struct State<T> {
    /// The queued items, each with its cost in bytes. A report costs nothing.
    items: Vec<(T, usize)>,
    /// Where in `items` the last request with each key is.
    last_of: BTreeMap<u64, usize>,
    /// The cost of all requests that the loop has not processed.
    bytes: usize,
    /// An item waits for which the loop must not sleep. Quiet reports can wait for the next iteration.
    is_urgent: bool,
    /// The loop found nothing urgent, and sleeps in its poll or is about to.
    is_asleep: bool,
    /// If set, every request is refused for this reason.
    rejection: Option<Rejection>,
    /// The loop has ended. Further reports are dropped.
    is_ended: bool,
}

impl<T> State<T> {
    fn check_capacity(&self, cost_bytes: usize, limit_bytes: usize, gate: &Gate) -> Result<(), Rejection> {
        match self.rejection.or(gate.get().copied()) {
            Some(rejection) => Err(rejection),
            None if self.bytes + cost_bytes > limit_bytes => Err(Rejection::Full),
            None => Ok(()),
        }
    }
}

impl<T, W: Wake> Inbox<T, W> {
    pub(crate) fn new(waker: W, limit_bytes: usize) -> Self {
        let state = State {
            items: Vec::new(),
            last_of: BTreeMap::new(),
            bytes: 0,
            is_urgent: false,
            is_asleep: false,
            rejection: None,
            is_ended: false,
        };
        Self { state: Mutex::new(state), waker, limit_bytes: limit_bytes.into() }
    }

    /// Queues a request of the host. After an error, nothing is queued.
    pub(crate) fn submit(&self, gate: &Gate, item: T, cost_bytes: usize) -> Result<(), Rejection> {
        let mut state = lock(&self.state);
        state.check_capacity(cost_bytes, self.limit_bytes(), gate)?;
        state.bytes += cost_bytes;
        state.items.push((item, cost_bytes));
        self.unlock_and_wake(state);
        Ok(())
    }

    /// Queues a request of the host with a key, or adds it to the last one with the same key if that still waits. `add`
    /// gets that one, and returns what to queue; `None` if it has added everything. It is called under the lock, and not
    /// at all after an error.
    pub(crate) fn submit_to(
        &self,
        gate: &Gate,
        key: u64,
        cost_bytes: usize,
        add: impl FnOnce(Option<&mut T>) -> Option<T>,
    ) -> Result<(), Rejection> {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        state.check_capacity(cost_bytes, self.limit_bytes(), gate)?;
        let last = state.last_of.get(&key).map(|&at| &mut state.items[at]);
        let (last, last_cost) = last.map(|(item, cost)| (item, cost)).unzip();
        match add(last) {
            Some(item) => {
                state.last_of.insert(key, state.items.len());
                state.items.push((item, cost_bytes));
            }
            None => *last_cost.expect("only to an item can something be added") += cost_bytes,
        }
        state.bytes += cost_bytes;
        self.unlock_and_wake(guard);
        Ok(())
    }

    /// Queues a report of one of the library's own threads. After the loop has ended, reports are dropped.
    pub(crate) fn report(&self, item: T) {
        self.try_report(item);
    }

    /// As [`Inbox::report`], but returns the report if the loop has ended.
    pub(crate) fn try_report(&self, item: T) -> Option<T> {
        self.push(item, true)
    }

    /// Like [`Inbox::report`], but does not wake the loop. It gets the report when something else or [`Inbox::nudge`]
    /// wakes it.
    pub(crate) fn report_quietly(&self, item: T) {
        self.push(item, false);
    }

    /// Wakes the loop if it sleeps while quiet reports are queued.
    pub(crate) fn nudge(&self) {
        let state = lock(&self.state);
        if !state.items.is_empty() {
            self.unlock_and_wake(state);
        }
    }

    /// Wakes the loop if it sleeps.
    pub(crate) fn wake(&self) {
        self.unlock_and_wake(lock(&self.state));
    }

    /// Notes that something urgent was queued, releases the lock, and then wakes the loop if it sleeps.
    fn unlock_and_wake(&self, mut state: MutexGuard<'_, State<T>>) {
        state.is_urgent = true;
        if std::mem::take(&mut state.is_asleep) {
            drop(state);
            self.waker.wake();
        }
    }

    /// Queues a report. Returns it if the loop has ended.
    fn push(&self, item: T, may_wake: bool) -> Option<T> {
        let mut state = lock(&self.state);
        if state.is_ended {
            return Some(item);
        }
        state.items.push((item, 0));
        if may_wake {
            self.unlock_and_wake(state);
        }
        None
    }

    /// Refuses requests from now on, and queues `last` behind all accepted ones. Only the first call has an effect.
    pub(crate) fn close(&self, last: T) {
        let mut state = lock(&self.state);
        if state.rejection == Some(Rejection::Closed) {
            return;
        }
        state.rejection = Some(Rejection::Closed);
        if !state.is_ended {
            state.items.push((last, 0));
        }
        self.unlock_and_wake(state);
    }

    /// For the loop: swaps the queued items and their costs with `empty`, an empty vector. Also returns
    /// `processed_bytes` to the budget: the cost of the earlier requests that the loop has processed since the last
    /// call.
    pub(crate) fn take(&self, empty: &mut Vec<(T, usize)>, processed_bytes: usize) {
        debug_assert!(empty.is_empty());
        let mut state = lock(&self.state);
        std::mem::swap(&mut state.items, empty);
        state.last_of.clear();
        state.is_urgent = false;
        state.bytes -= processed_bytes;
    }

    /// For the loop, before its poll: whether it may sleep. If so, the next item wakes it, unless it is a quiet report.
    pub(crate) fn may_sleep(&self) -> bool {
        let mut state = lock(&self.state);
        state.is_asleep = !state.is_urgent;
        state.is_asleep
    }

    /// For the loop, after its poll: it needs no wake-up.
    pub(crate) fn awake(&self) {
        lock(&self.state).is_asleep = false;
    }

    /// For the loop, at its end: takes the items that are left. Further requests are refused, and reports dropped.
    pub(crate) fn end(&self, rejection: Rejection) -> Vec<T> {
        let mut state = lock(&self.state);
        state.rejection.get_or_insert(rejection);
        state.is_ended = true;
        state.bytes = 0;
        std::mem::take(&mut state.items).into_iter().map(|(item, _)| item).collect()
    }

    /// The cost of all requests that the loop has not processed, in bytes.
    pub(crate) fn queued_bytes(&self) -> usize {
        lock(&self.state).bytes
    }

    /// The budget in bytes.
    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_limit(&self, limit_bytes: usize) {
        self.limit_bytes.store(limit_bytes, Ordering::Relaxed);
    }
}
