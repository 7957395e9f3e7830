//! Decides which thread owns a server's event loop.
//!
//! Three threads take part. The owner runs the loop, and between iterations it writes to the log and calls the
//! application. Because both can block for a long time, the owner releases the loop first and reacquires it afterward.
//! A second thread watches the loop and takes it over if it stays free for too long, at which point the two threads
//! swap roles. As a result, heartbeats and elections never wait for the application or the disk, and a fast application
//! incurs no thread switches.
//!
//! The third thread covers the case where the disk and the application are slow at the same time and block two threads.
//! It checks less often.
//!
//! This module is independent of what the event loop does.

use std::time::Duration;

use super::sync::{Condvar, Mutex, lock, wait, wait_briefly};

/// How long the loop may stay free before the watching thread acquires it. The actual delay can be up to twice as long.
/// A write to a fast disk takes less, which matters because a handover on every write would cost more than the write
/// itself. Each check also has a cost, so checks are infrequent.
const MAX_FREE: Duration = Duration::from_millis(4);

/// The corresponding limit for the third thread.
const MAX_FREE_SECOND_WATCHER: Duration = Duration::from_millis(20);

/// If the owner blocks for longer than this, the watching thread takes over immediately the next time.
const SLOW: Duration = Duration::from_millis(1);

/// For each watcher, the number of consecutive checks without a release after which it sleeps until the next release.
const MAX_IDLE_CHECKS: [u32; 2] = if cfg!(test) { [1, 1] } else { [10, 2] };

/// Why the owner releases the loop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Blocking {
    /// The owner is writing to the log.
    Write,
    /// The owner is calling the application.
    Call,
    /// The owner is writing to the log while other work is expected, so the watching thread takes over immediately.
    Wait,
}

/// Holds the event loop and controls which thread may acquire it.
pub(crate) struct Ownership<T> {
    state: Mutex<State<T>>,
    /// One condition variable per [`Watcher`].
    changed: [Condvar; 2],
}

/// A thread that waits for the loop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Watcher {
    First = 0,
    /// A thread that arrived while another was already watching.
    Second = 1,
}

struct State<T> {
    /// The loop, while no thread owns it.
    free: Option<T>,
    /// The number of times the loop has been released.
    releases: u64,
    /// Whether the watching thread should acquire the loop immediately.
    is_offered: bool,
    /// For each [`Blocking`] reason, whether the last operation was slow, which suggests that the next one will be too.
    were_slow: [bool; 3],
    /// Whether there is a [`Watcher::First`].
    is_watched: bool,
    /// These watchers must be woken when the loop is released.
    are_asleep: [bool; 2],
    is_ended: bool,
}

impl<T> Ownership<T> {
    /// The first thread that waits for the event loop acquires it.
    pub(crate) fn new(event_loop: T) -> Self {
        let state = State {
            free: Some(event_loop),
            releases: 0,
            is_offered: true,
            were_slow: [false; 3],
            is_watched: false,
            are_asleep: [false; 2],
            is_ended: false,
        };
        Self { state: Mutex::new(state), changed: [Condvar::new(), Condvar::new()] }
    }

    /// Releases the loop before an operation that may block. If the same kind of operation was slow last time, a
    /// watching thread takes over immediately.
    pub(crate) fn release(&self, event_loop: T, blocking: Blocking) {
        let must_wake = {
            let mut state = lock(&self.state);
            state.free = Some(event_loop);
            state.releases += 1;
            state.is_offered = blocking == Blocking::Wait || state.were_slow[blocking as usize];
            let mut must_wake = std::mem::take(&mut state.are_asleep);
            must_wake[usize::from(!state.is_watched)] |= state.is_offered;
            must_wake
        };

        for (changed, _) in self.changed.iter().zip(must_wake).filter(|(_, must_wake)| *must_wake) {
            changed.notify_one();
        }
    }

    /// Reacquires the loop after an operation that lasted `took`. Returns `None` if another thread owns it.
    pub(crate) fn acquire_again(&self, blocking: Blocking, took: Duration) -> Option<T> {
        let mut state = lock(&self.state);
        state.were_slow[blocking as usize] = took > SLOW;
        state.free.take()
    }

    /// Waits until the loop has been free for too long, then acquires it. Returns `None` once the loop has exited.
    pub(crate) fn acquire(&self) -> Option<T> {
        let mut state = lock(&self.state);
        let watcher = if std::mem::replace(&mut state.is_watched, true) { Watcher::Second } else { Watcher::First };
        let at = watcher as usize;

        let (mut seen, mut idle_checks) = (None, 0);
        let acquired = loop {
            let is_offered = state.is_offered && (watcher == Watcher::First || !state.is_watched);
            if state.is_ended {
                break None;
            }
            if state.free.is_some() && (is_offered || seen == Some(state.releases)) {
                break state.free.take();
            }

            idle_checks = if seen == Some(state.releases) { idle_checks + 1 } else { 0 };
            seen = Some(state.releases);
            if idle_checks < MAX_IDLE_CHECKS[at] {
                let max_free = [MAX_FREE, MAX_FREE_SECOND_WATCHER][at];
                state = wait_briefly(&self.state, &self.changed[at], state, max_free);
            } else {
                state.are_asleep[at] = true;
                state = wait(&self.changed[at], state, None);
                state.are_asleep[at] = false;
                // The loop may have been released just now.
                seen = None;
            }
        };

        if watcher == Watcher::First {
            state.is_watched = false;
        }
        acquired
    }

    /// Marks the loop as exited and wakes the watchers.
    pub(crate) fn end(&self) {
        lock(&self.state).is_ended = true;
        for changed in &self.changed {
            changed.notify_all();
        }
    }
}
