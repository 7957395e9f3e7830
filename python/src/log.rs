//! What the engine reports, on its way to Python's `logging`.
//!
//! The engine's threads put lines into a short queue, and never wait for Python. A thread of the package takes them out.
//! So a log handler that is slow, or that waits for a lock of the program, delays only the log.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_engine::{LogLevel, LogRecord};

/// How many lines wait for Python at most. Further ones are counted and dropped.
const MAX_WAITING: usize = 1_000;

/// A line: the level of `logging`, the group (0: the server), and a sentence.
pub(crate) type Line = (u8, u64, String);

#[derive(Default)]
struct Waiting {
    lines: VecDeque<Line>,
    dropped: usize,
    is_closed: bool,
}

/// The lines that Python has not taken yet.
#[derive(Default)]
pub(crate) struct Lines {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

impl Lines {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a line. Never waits.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(crate) fn add(&self, record: LogRecord<'_>) {
        let level = match record.level {
            LogLevel::Error => 40,
            LogLevel::Warning => 30,
            LogLevel::Info => 20,
            _ => unreachable!("the lint finds a variant without an arm"),
        };
        let mut waiting = self.lock();
        if waiting.lines.len() == MAX_WAITING {
            waiting.dropped += 1;
            return;
        }
        waiting.lines.push_back((level, record.group.map_or(0, |group| group.0), record.message.to_owned()));
        self.changed.notify_one();
    }

    /// After the last lines, `take` returns none.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// Waits for lines, and takes all of them. Empty: there will be no more. `None`: there were none in time.
    pub(crate) fn take(&self, timeout: Duration) -> Option<Vec<Line>> {
        let is_idle = |waiting: &mut Waiting| waiting.lines.is_empty() && !waiting.is_closed;
        let waited = self.changed.wait_timeout_while(self.lock(), timeout, is_idle);
        let (mut waiting, result) = waited.unwrap_or_else(PoisonError::into_inner);
        if result.timed_out() {
            return None;
        }
        let mut lines: Vec<_> = waiting.lines.drain(..).collect();
        let dropped = std::mem::take(&mut waiting.dropped);
        if dropped > 0 {
            lines.push((30, 0, format!("{dropped} lines of the log were dropped here: the log handlers are too slow")));
        }
        Some(lines)
    }
}
