//! Where the answer to a request goes: into the group's completion stream, or to a thread that waits for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_proto::apply::Completion;

use crate::os::sync::{Condvar, Mutex, lock, wait};

/// Where the answer goes.
#[derive(Clone)]
pub(crate) enum Responder {
    /// The group's completion stream, under the host's tag.
    Stream(u64),
    /// A thread that waits for it.
    Waiter(Arc<Waiter>),
}

impl Responder {
    /// The state machine gets the request next.
    pub(crate) fn leave_endpoint(&self) {
        if let Self::Waiter(waiter) = self {
            let mut state = lock(&waiter.state);
            state.has_left_endpoint = true;
            if state.is_late {
                waiter.changed.notify_one();
            }
        }
    }

    /// Answers. A completion for the host is appended to `stream`.
    pub(crate) fn answer(self, completion: Completion, stream: &mut Vec<Completion>) {
        match self {
            Self::Waiter(waiter) => waiter.complete(completion),
            Self::Stream(tag) => stream.push(completion.with_tag(tag)),
        }
    }
}

/// An answer that one thread waits for.
pub(crate) struct Waiter<T = Completion> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    answer: Option<T>,
    /// The state machine has the request, and no other answer comes than its own.
    has_left_endpoint: bool,
    /// The deadline has passed, and the thread waits for the endpoint's answer.
    is_late: bool,
}

/// The endpoint ends a request at its deadline, within microseconds. A thread waits so long for that, in case the loop is held
/// up: by a machine without a free processor, or by a host's log that blocks.
const LOOP_HELD_UP: Duration = Duration::from_millis(250);

impl<T> Default for Waiter<T> {
    fn default() -> Self {
        Self {
            state: Mutex::new(State { answer: None, has_left_endpoint: false, is_late: false }),
            changed: Condvar::new(),
        }
    }
}

impl<T> Waiter<T> {
    /// Gives the answer, and ends the wait.
    pub(crate) fn complete(&self, answer: T) {
        lock(&self.state).answer = Some(answer);
        self.changed.notify_one();
    }

    /// Waits for the answer. `None` after `timeout`; a later answer is lost.
    pub(crate) fn wait(&self, timeout: Duration) -> Option<T> {
        self.wait_unless(timeout, |_| false)
    }

    /// As [`Waiter::wait`], for a request that the endpoint ends after `timeout`. Only it knows whether an attempt was made.
    pub(crate) fn wait_for_endpoint(&self, timeout: Duration) -> Option<T> {
        self.wait(timeout).or_else(|| {
            lock(&self.state).is_late = true;
            self.wait_unless(LOOP_HELD_UP, |state| state.has_left_endpoint)
        })
    }

    #[allow(clippy::disallowed_methods, reason = "a host's timeout is real time")]
    fn wait_unless(&self, timeout: Duration, is_in_vain: impl Fn(&State<T>) -> bool) -> Option<T> {
        // If the deadline is beyond the range of the clock, there is none.
        let deadline = Instant::now().checked_add(timeout);
        let mut state = lock(&self.state);
        loop {
            let remaining = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if state.answer.is_some() || is_in_vain(&state) || remaining.is_some_and(|remaining| remaining.is_zero()) {
                return state.answer.take();
            }
            state = wait(&self.changed, state, remaining);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_without_an_answer_times_out() {
        assert_eq!(Waiter::<Completion>::default().wait(Duration::ZERO), None);
    }
}
