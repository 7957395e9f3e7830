//! Where the answer to a request goes: into the group's completion stream, to a thread that waits for it, or to a session
//! object.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_proto::apply::{Completion, Unknown};
use raft_proto::types::{GroupId, SessionId};

use crate::os::sync::{Condvar, Mutex, lock, wait};

/// Where the answer goes.
#[derive(Clone)]
pub(crate) enum Responder {
    /// The group's completion stream, under the host's tag.
    Stream(u64),
    /// A thread that waits for it.
    Waiter(Arc<Waiter>),
    /// A session object.
    Session(Arc<dyn Recipient>, SessionAnswer),
}

/// Which request of a session object was answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SessionAnswer {
    /// To open the session.
    Opened,
    /// The command with this number, in the order of the calls. `is_repeated`: an earlier attempt may have been applied.
    Command { id: u64, is_repeated: bool },
    /// To renew this session.
    Renewed(SessionId),
    /// To close the session.
    Closed,
}

/// A session object, as the loop and the dispatch see it. Completions for the host are appended to `stream`.
pub(crate) trait Recipient: Send + Sync {
    /// Its group.
    fn group_id(&self) -> GroupId;

    /// The group answered.
    fn answered(self: Arc<Self>, answer: SessionAnswer, completion: Completion, stream: &mut Vec<Completion>);

    /// The time is over after which the object wanted to be woken.
    fn wake(self: Arc<Self>, stream: &mut Vec<Completion>);

    /// The server is closed: no answer will come any more.
    fn end(&self, stream: &mut Vec<Completion>);
}

impl Responder {
    /// Whether a thread waited for the answer, and has given up.
    pub(crate) fn is_abandoned(&self) -> bool {
        matches!(self, Self::Waiter(waiter) if Arc::strong_count(waiter) == 1)
    }

    /// Answers. A completion for the host is appended to `stream`.
    pub(crate) fn answer(self, completion: Completion, stream: &mut Vec<Completion>) {
        match self {
            Self::Waiter(waiter) => waiter.complete(completion),
            Self::Stream(tag) => stream.push(Completion { tag, ..completion }),
            Self::Session(session, answer) => session.answered(answer, completion, stream),
        }
    }
}

/// An answer that one thread waits for.
pub(crate) struct Waiter<T = Completion> {
    answer: Mutex<Option<T>>,
    answered: Condvar,
}

impl<T> Default for Waiter<T> {
    fn default() -> Self {
        Self { answer: Mutex::new(None), answered: Condvar::new() }
    }
}

impl Waiter {
    /// Ends the wait at its deadline, if there is no answer. Another one may still come, and is lost.
    pub(crate) fn give_up(&self) {
        lock(&self.answer).get_or_insert_with(|| Completion::unknown(Unknown::TimedOut));
        self.answered.notify_one();
    }
}

impl<T> Waiter<T> {
    /// Gives the answer, and ends the wait.
    pub(crate) fn complete(&self, answer: T) {
        *lock(&self.answer) = Some(answer);
        self.answered.notify_one();
    }

    /// Waits for the answer. `None` after `timeout`; a later answer is lost.
    #[allow(clippy::disallowed_methods, reason = "a host's timeout is real time")]
    pub(crate) fn wait(&self, timeout: Duration) -> Option<T> {
        // If the deadline is beyond the range of the clock, there is none.
        let deadline = Instant::now().checked_add(timeout);
        let mut answer = lock(&self.answer);
        loop {
            if answer.is_some() {
                return answer.take();
            }
            let remaining = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if remaining.is_some_and(|remaining| remaining.is_zero()) {
                return None;
            }
            answer = wait(&self.answered, answer, remaining);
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
