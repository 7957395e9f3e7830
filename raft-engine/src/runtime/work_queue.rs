//! The queue out of the loop: work for the state machines, in order.
//!
//! There is one dispatcher, and a thread must take it to do work. So only one thread works at a time, and the others
//! wait without a lock. New work wakes a waiting thread. If none waits, it signals a descriptor. Nothing here knows
//! what the work is.

use std::collections::VecDeque;
use std::time::Duration;

use super::sync::{Condvar, Mutex, lock, wait};

/// Shows hosts that poll a descriptor whether there is work for them.
pub(crate) trait Announce {
    /// Says whether there is work that no thread does. Called under the queue's lock. Repeated calls are cheap.
    fn announce(&self, has_work: bool);
}

/// Work of type `W`, done by a dispatcher of type `D`.
pub(crate) struct WorkQueue<W, D, A> {
    state: Mutex<State<W, D>>,
    changed: Condvar,
    announcer: A,
}

struct State<W, D> {
    work: VecDeque<W>,
    /// `None` while a thread works.
    dispatcher: Option<D>,
    waiting: usize,
    is_closing: bool,
}

/// The result of [`WorkQueue::take`].
pub(crate) enum Taken<D> {
    /// There is work, and it is in the caller's queue. The caller has the dispatcher until [`WorkQueue::give_back`].
    Work(D),
    /// There was no work in time.
    Nothing,
    /// The server is closing.
    Closing,
}

impl<W, D, A: Announce> WorkQueue<W, D, A> {
    pub(crate) fn new(dispatcher: D, announcer: A) -> Self {
        let state = State { work: VecDeque::new(), dispatcher: Some(dispatcher), waiting: 0, is_closing: false };
        Self { state: Mutex::new(state), changed: Condvar::new(), announcer }
    }

    /// Appends work, in order.
    pub(crate) fn push(&self, work: impl IntoIterator<Item = W>) {
        let mut state = lock(&self.state);
        state.work.extend(work);
        if self.must_wake_worker(&state) {
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Whether there is work that no thread does.
    pub(crate) fn has_work(&self) -> bool {
        let state = lock(&self.state);
        state.dispatcher.is_some() && !state.work.is_empty()
    }

    /// Whether the caller must wake a waiting thread, because there is work that no thread does. If none waits,
    /// announces the work.
    fn must_wake_worker(&self, state: &State<W, D>) -> bool {
        let is_waiting_for_worker = state.dispatcher.is_some() && !state.work.is_empty();
        if is_waiting_for_worker && state.waiting == 0 {
            self.announcer.announce(true);
        }
        is_waiting_for_worker && state.waiting > 0
    }

    /// Waits until there is work that no thread does, for about `timeout` at most (`None`: for ever). Takes the
    /// dispatcher, and moves up to `max` pieces of work into `into`.
    pub(crate) fn take(&self, max: usize, timeout: Option<Duration>, into: &mut VecDeque<W>) -> Taken<D> {
        let mut state = lock(&self.state);
        let mut has_waited = false;
        loop {
            if state.is_closing {
                return Taken::Closing;
            }
            if !state.work.is_empty()
                && let Some(dispatcher) = state.dispatcher.take()
            {
                if state.work.len() <= max && into.is_empty() {
                    std::mem::swap(&mut state.work, into);
                } else {
                    let count = max.min(state.work.len());
                    into.extend(state.work.drain(..count));
                }
                self.announcer.announce(false);
                return Taken::Work(dispatcher);
            }
            // A spurious wake-up ends a wait with a timeout early. The caller may call again.
            if has_waited && timeout.is_some() || timeout.is_some_and(|timeout| timeout.is_zero()) {
                return Taken::Nothing;
            }
            state.waiting += 1;
            state = wait(&self.changed, state, timeout);
            state.waiting -= 1;
            has_waited = true;
        }
    }

    /// Returns the dispatcher after [`WorkQueue::take`], and the work that was not done. Returns whether there is work for it.
    pub(crate) fn give_back(&self, dispatcher: D, undone: VecDeque<W>) -> bool {
        let (must_wake, is_closing, has_work) = {
            let mut state = lock(&self.state);
            state.dispatcher = Some(dispatcher);
            undone.into_iter().rev().for_each(|work| state.work.push_front(work));
            (self.must_wake_worker(&state), state.is_closing, !state.work.is_empty())
        };
        if is_closing {
            self.changed.notify_all();
        } else if must_wake {
            self.changed.notify_one();
        }
        has_work
    }

    /// Makes every present and later [`WorkQueue::take`] return [`Taken::Closing`].
    pub(crate) fn close(&self) {
        lock(&self.state).is_closing = true;
        self.changed.notify_all();
    }

    /// After [`WorkQueue::close`]: waits for the thread that works, and takes the dispatcher for good, with the work
    /// that is left. Call it only once.
    pub(crate) fn take_last(&self) -> (D, VecDeque<W>) {
        let mut state = lock(&self.state);
        loop {
            if let Some(dispatcher) = state.dispatcher.take() {
                return (dispatcher, std::mem::take(&mut state.work));
            }
            state = wait(&self.changed, state, None);
        }
    }

    /// After [`WorkQueue::take_last`]: takes the work that came since.
    pub(crate) fn take_left(&self) -> VecDeque<W> {
        std::mem::take(&mut lock(&self.state).work)
    }
}
