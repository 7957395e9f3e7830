//! Queues the engine's log messages for Python's `logging` module.
//!
//! Engine threads add messages to a small queue and never wait for Python. A dedicated Python thread drains the queue,
//! so a log handler that is slow or blocked on an application lock delays only logging.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pyo3::prelude::*;
use raft_engine::{Log, LogLevel, LogRecord};

/// The maximum number of queued lines. Additional lines are dropped and counted.
const MAX_QUEUED: usize = 1_000;

/// A log line: the `logging` level, the group ID (0 for the server itself) and the message.
pub(crate) type Line = (u8, u64, String);

#[derive(Default)]
struct Waiting {
    lines: VecDeque<Line>,
    dropped: usize,
    is_closed: bool,
}

/// The log lines that Python has not consumed yet.
#[derive(Default)]
pub(crate) struct Lines {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

impl Lines {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a line without waiting for Python.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(crate) fn add(&self, record: LogRecord<'_>) {
        let level = match record.level {
            LogLevel::Error => 40,
            LogLevel::Warning => 30,
            LogLevel::Info => 20,
            _ => unreachable!("the lint ensures that every variant is matched"),
        };

        let mut waiting = self.lock();
        if waiting.lines.len() == MAX_QUEUED {
            waiting.dropped += 1;
            return;
        }
        waiting.lines.push_back((level, record.group.map_or(0, |group| group.0), record.message.to_owned()));
        self.changed.notify_one();
    }

    /// Closes the queue. Once it is drained, `take` returns an empty list.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// Blocks until lines are available and returns all of them. Returns an empty list once the queue is closed and
    /// drained, or `None` on timeout.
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
            lines.push((30, 0, format!("dropped {dropped} log lines because the log handlers are too slow")));
        }
        Some(lines)
    }
}

/// A client's latest warning. Clients have no logging thread, so the next request to complete passes it to Python.
#[derive(Clone, Default)]
pub(crate) struct ClientWarning(Arc<Mutex<Option<String>>>);

impl ClientWarning {
    /// Returns the log for the client's configuration.
    pub(crate) fn log(&self) -> Log {
        let latest = self.0.clone();
        // Never wait for the lock, because in a forked child its holder may no longer exist.
        Log::new(move |record| {
            if let Ok(mut latest) = latest.try_lock() {
                *latest = Some(record.message.to_owned());
            }
        })
    }

    /// Passes the warning, if there is one, to the `raft_engine` logger. A failing handler does not fail the request,
    /// but an interruption such as Ctrl-C does.
    pub(crate) fn forward(&self, py: Python<'_>) -> PyResult<()> {
        let Some(message) = self.0.try_lock().ok().and_then(|mut latest| latest.take()) else { return Ok(()) };
        let logger = py.import("logging").and_then(|logging| logging.call_method1("getLogger", ("raft_engine",)));
        match logger.and_then(|logger| logger.call_method1("warning", (message,))) {
            Err(error) if !error.is_instance_of::<pyo3::exceptions::PyException>(py) => return Err(error),
            Err(error) => error.write_unraisable(py, None),
            Ok(_) => {}
        }
        Ok(())
    }
}
