//! Which thread owns the event loop of a server.
//!
//! Three threads take part. One owns the loop, and runs one iteration of it after the other. Between two iterations it writes to the
//! log and calls the host. Both may block for long. So it releases the loop before, and acquires it again afterwards.
//! Another thread watches. If the loop stays free for too long, the watching thread acquires it, and the two have changed
//! places. So heartbeats and elections never wait for a host or a disk, and a fast host costs no change of threads.
//!
//! The disk and the host may both be slow at the same time, and then two threads wait. For this there is the third thread.
//! It looks rarely.
//!
//! Nothing here knows what the event loop does.

use std::time::Duration;

use super::sync::{Condvar, Mutex, lock, wait, wait_briefly};

/// How long the loop may be free before the watching thread acquires it; at most twice as long. A write to a fast disk
/// takes less. Changing places during each write would cost more time than the write itself. Each look costs time too,
/// so there are few.
const LONGEST_FREE: Duration = Duration::from_millis(4);

/// The same for the third thread.
const LONGEST_FREE_OF_TWO: Duration = Duration::from_millis(20);

/// If the owner blocked for longer than this, the watching thread acquires the loop at once the next time.
const SLOW: Duration = Duration::from_millis(1);

/// After so many looks without a call to the host, a thread that watches sleeps until the next one.
const QUIET_LOOKS: [u32; 2] = if cfg!(test) { [1, 1] } else { [10, 2] };

/// Why the owner releases the loop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Blocking {
    /// It writes to the log.
    Write,
    /// It calls the host.
    Call,
    /// It waits for a long write. The watching thread acquires the loop at once.
    Wait,
}

/// The event loop, and which thread may acquire it.
pub(crate) struct Ownership<T> {
    state: Mutex<State<T>>,
    /// For each [`Watcher`].
    changed: [Condvar; 2],
}

/// A thread that waits for the loop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Watcher {
    First = 0,
    /// It came when another thread watched already.
    Second = 1,
}

struct State<T> {
    /// The loop, while no thread owns it.
    free: Option<T>,
    /// How often it was released.
    releases: u64,
    /// The watching thread acquires it at once.
    is_offered: bool,
    /// The owner blocked for long the last time, for each reason. So it probably does again.
    were_slow: [bool; 3],
    /// There is a [`Watcher::First`].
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

    /// Releases the loop before something that may block. If that took long the last time, the other thread acquires the
    /// loop at once.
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

    /// Acquires the loop again after something that took this long. `None` if the other thread has acquired it.
    pub(crate) fn acquire_again(&self, blocking: Blocking, took: Duration) -> Option<T> {
        let mut state = lock(&self.state);
        state.were_slow[blocking as usize] = took > SLOW;
        state.free.take()
    }

    /// Watches until the loop is free for too long, and acquires it. `None` after the end.
    pub(crate) fn acquire(&self) -> Option<T> {
        let mut state = lock(&self.state);
        let watcher = if std::mem::replace(&mut state.is_watched, true) { Watcher::Second } else { Watcher::First };
        let at = watcher as usize;
        let (mut seen, mut quiet_looks) = (None, 0);
        let acquired = loop {
            let is_offered = state.is_offered && (watcher == Watcher::First || !state.is_watched);
            if state.is_ended {
                break None;
            }
            if state.free.is_some() && (is_offered || seen == Some(state.releases)) {
                break state.free.take();
            }
            quiet_looks = if seen == Some(state.releases) { quiet_looks + 1 } else { 0 };
            seen = Some(state.releases);
            if quiet_looks < QUIET_LOOKS[at] {
                let longest_free = [LONGEST_FREE, LONGEST_FREE_OF_TWO][at];
                state = wait_briefly(&self.state, &self.changed[at], state, longest_free);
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

    /// The loop has ended.
    pub(crate) fn end(&self) {
        lock(&self.state).is_ended = true;
        self.changed.iter().for_each(Condvar::notify_all);
    }
}
