//! The event loop's output queue, which holds state machine work in order.
//!
//! A thread must take the queue's single dispatcher to process work, so only one thread works at a time while the
//! others wait without holding a lock. New work wakes a waiting thread, or signals a descriptor if no thread is
//! waiting. The queue does not interpret the work.

use std::collections::VecDeque;
use std::time::Duration;

use super::sync::{Condvar, Mutex, lock, wait};

/// Signals available work to an application that polls a descriptor.
pub(crate) trait Announce {
    /// Reports whether there is unclaimed work. Called under the queue's lock. Repeated calls are cheap.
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
    /// `None` while a thread is using the dispatcher.
    dispatcher: Option<D>,
    waiting: usize,
    is_closing: bool,
}

/// The result of [`WorkQueue::take`].
pub(crate) enum Taken<D> {
    /// Work was moved to the caller's queue. The caller holds the dispatcher until [`WorkQueue::give_back`].
    Work(D),
    /// No work became available before the timeout.
    Nothing,
    /// The server is closing.
    Closing,
}

impl<W, D, A: Announce> WorkQueue<W, D, A> {
    pub(crate) fn new(dispatcher: D, announcer: A) -> Self {
        let state = State { work: VecDeque::new(), dispatcher: Some(dispatcher), waiting: 0, is_closing: false };
        Self { state: Mutex::new(state), changed: Condvar::new(), announcer }
    }

    pub(crate) fn announcer(&self) -> &A {
        &self.announcer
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

    /// Returns whether there is queued work and the dispatcher is free.
    pub(crate) fn has_work(&self) -> bool {
        let state = lock(&self.state);
        state.dispatcher.is_some() && !state.work.is_empty()
    }

    /// Returns whether the caller must wake a waiting thread for unclaimed work. If no thread is waiting, announces the
    /// work instead.
    fn must_wake_worker(&self, state: &State<W, D>) -> bool {
        let is_waiting_for_worker = state.dispatcher.is_some() && !state.work.is_empty();
        if is_waiting_for_worker && state.waiting == 0 {
            self.announcer.announce(true);
        }
        is_waiting_for_worker && state.waiting > 0
    }

    /// Waits for unclaimed work for up to about `timeout`, or forever if it is `None`. Then takes the dispatcher and
    /// moves up to `max` work items into `into`.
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

            // A spurious wakeup cuts a timed wait short. The caller can call again.
            if has_waited && timeout.is_some() || timeout.is_some_and(|timeout| timeout.is_zero()) {
                return Taken::Nothing;
            }
            state.waiting += 1;
            state = wait(&self.changed, state, timeout);
            state.waiting -= 1;
            has_waited = true;
        }
    }

    /// Lets the thread that holds the dispatcher take the work that has arrived since. Returns `None` if the server is
    /// closing.
    pub(crate) fn take_more(&self) -> Option<VecDeque<W>> {
        let mut state = lock(&self.state);
        (!state.is_closing).then(|| std::mem::take(&mut state.work))
    }

    /// Puts back the dispatcher and any unfinished work after [`WorkQueue::take`]. Returns whether work is queued.
    pub(crate) fn give_back(&self, dispatcher: D, undone: VecDeque<W>) -> bool {
        let (must_wake, is_closing, has_work) = {
            let mut state = lock(&self.state);
            state.dispatcher = Some(dispatcher);
            for work in undone.into_iter().rev() {
                state.work.push_front(work);
            }
            (self.must_wake_worker(&state), state.is_closing, !state.work.is_empty())
        };

        if is_closing {
            self.changed.notify_all();
        } else if must_wake {
            self.changed.notify_one();
        }
        has_work
    }

    /// Makes every current and future [`WorkQueue::take`] return [`Taken::Closing`].
    pub(crate) fn close(&self) {
        lock(&self.state).is_closing = true;
        self.changed.notify_all();
    }

    /// Waits for the active worker, then permanently takes the dispatcher and the remaining work. Call this only once,
    /// after [`WorkQueue::close`].
    pub(crate) fn take_last(&self) -> (D, VecDeque<W>) {
        let mut state = lock(&self.state);
        loop {
            if let Some(dispatcher) = state.dispatcher.take() {
                return (dispatcher, std::mem::take(&mut state.work));
            }
            state = wait(&self.changed, state, None);
        }
    }

    /// Takes the work queued since [`WorkQueue::take_last`].
    pub(crate) fn take_left(&self) -> VecDeque<W> {
        std::mem::take(&mut lock(&self.state).work)
    }
}
