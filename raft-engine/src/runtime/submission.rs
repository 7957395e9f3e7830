//! The event loop's input queue. Application, disk and dispatcher threads add items, and the loop takes them all in one
//! batch. The loop is woken only if it is asleep.
//!
//! A request can be merged into a queued request with the same key, which turns many small calls into one large item.
//!
//! Application requests are subject to a byte budget. Reports from the library's own threads are not, because the work
//! they report on is already bounded. The queue does not interpret its items.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::sync::{Mutex, MutexGuard, lock};

/// Wakes the loop. Called at most once for each sleep.
pub(crate) trait Wake {
    /// Makes the loop's poll return.
    fn wake(&self);
}

/// Why a request was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rejection {
    /// The byte budget is used up.
    Full,
    /// The server is closed.
    Closed,
    /// The group has stopped, or the server has stopped because of an error.
    Stopped,
    /// The group is deleted.
    Deleted,
}

/// Once set, rejects the requests submitted through it. The gate is read under the queue's lock, so none of those
/// requests can follow an item that was queued after the gate was set.
pub(crate) type Gate = std::sync::OnceLock<Rejection>;

/// The queue.
pub(crate) struct Inbox<T, W> {
    state: Mutex<State<T>>,
    pub(super) waker: W,
    limit_bytes: AtomicUsize,
}

struct State<T> {
    /// The queued items, each with its cost in bytes. A report costs nothing.
    items: Vec<(T, usize)>,
    /// The index in `items` of the last request with each key.
    last_of: BTreeMap<u64, usize>,
    /// The cost of all requests that the loop has not processed.
    bytes: usize,
    /// Whether a queued item must keep the loop awake. Quiet reports can wait for the next iteration.
    is_urgent: bool,
    /// Whether the loop found nothing urgent and is sleeping in its poll, or is about to.
    is_asleep: bool,
    /// If set, every request is rejected for this reason.
    rejection: Option<Rejection>,
    /// Whether the loop has exited, after which reports are dropped.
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

    /// Queues an application request. Nothing is queued on error.
    pub(crate) fn submit(&self, gate: &Gate, item: T, cost_bytes: usize) -> Result<(), Rejection> {
        let mut state = lock(&self.state);
        state.check_capacity(cost_bytes, self.limit_bytes(), gate)?;
        state.bytes += cost_bytes;
        state.items.push((item, cost_bytes));
        self.unlock_and_wake(state);
        Ok(())
    }

    /// Queues a keyed application request, or merges it into the last queued request with the same key. `add` receives
    /// that request, if any, and returns the item to queue, or `None` if it merged everything. `add` runs under the
    /// lock and is not called on error.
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
            None => *last_cost.expect("a request can only be merged into an existing item") += cost_bytes,
        }

        state.bytes += cost_bytes;
        self.unlock_and_wake(guard);
        Ok(())
    }

    /// Queues a report from a library thread. The report is dropped if the loop has exited.
    pub(crate) fn report(&self, item: T) {
        self.try_report(item);
    }

    /// Like [`Inbox::report`], but returns the report if the loop has exited.
    pub(crate) fn try_report(&self, item: T) -> Option<T> {
        self.push(item, true)
    }

    /// Like [`Inbox::report`], but does not wake the loop. It gets the report when something else or [`Inbox::nudge`]
    /// wakes it.
    pub(crate) fn report_quietly(&self, item: T) {
        self.push(item, false);
    }

    /// Wakes the loop if it is asleep and quiet reports are queued.
    pub(crate) fn nudge(&self) {
        let state = lock(&self.state);
        if !state.items.is_empty() {
            self.unlock_and_wake(state);
        }
    }

    /// Wakes the loop if it is asleep.
    pub(crate) fn wake(&self) {
        self.unlock_and_wake(lock(&self.state));
    }

    /// Marks the queue as urgent, releases the lock, and then wakes the loop if it is asleep.
    fn unlock_and_wake(&self, mut state: MutexGuard<'_, State<T>>) {
        state.is_urgent = true;
        if std::mem::take(&mut state.is_asleep) {
            drop(state);
            self.waker.wake();
        }
    }

    /// Queues a report, or returns it if the loop has exited.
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

    /// Rejects all future requests and queues `last` after the accepted ones. Only the first call has an effect.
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

    /// Called by the loop to swap the queued items and their costs with the vector `empty`. Also credits the budget
    /// with `processed_bytes`, the cost of the requests processed since the last call.
    pub(crate) fn take(&self, empty: &mut Vec<(T, usize)>, processed_bytes: usize) {
        debug_assert!(empty.is_empty());
        let mut state = lock(&self.state);
        std::mem::swap(&mut state.items, empty);
        state.last_of.clear();
        state.is_urgent = false;
        state.bytes -= processed_bytes;
    }

    /// Called by the loop before polling. Returns whether it may sleep, in which case the next item other than a quiet
    /// report wakes it.
    pub(crate) fn may_sleep(&self) -> bool {
        let mut state = lock(&self.state);
        state.is_asleep = !state.is_urgent;
        state.is_asleep
    }

    /// Called by the loop after polling, to indicate that it no longer needs to be woken.
    pub(crate) fn awake(&self) {
        lock(&self.state).is_asleep = false;
    }

    /// Called by the loop on exit to take the remaining items. Later requests are rejected and later reports are
    /// dropped.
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
