//! Keeps callers whose commands completed in the same batch together for the next batch.
//!
//! Blocked threads wake up one at a time. If the loop processed the first new command immediately, the log write would
//! contain only a few commands and the rest would have to wait for the next write. Instead, the loop lingers until as
//! many commands have arrived as just completed.
//!
//! It lingers only briefly, and only after a batch of several commands, so an isolated command is never delayed. If the
//! callers do not return, lingering is disabled for many batches.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use raft_proto::types::Time;

use crate::os::clock::Clock;
use crate::os::sync::{Condvar, Mutex, lock, wait};

/// The time allowed for each caller to receive its result and propose again. `MAX_WAIT` caps the total.
const WAIT_PER_COMMAND: Duration = Duration::from_micros(15);
const MAX_WAIT: Duration = Duration::from_millis(1);

/// A batch with more commands or bytes than this is large enough to write without waiting.
const MAX_COMMANDS: usize = 256;
const MAX_BYTES: usize = 64 << 10;

/// The number of waits to skip after an unsuccessful one.
const SKIPPED_WAITS: u32 = 32;

/// Tracks the commands that callers are likely to propose soon.
#[derive(Default)]
pub(crate) struct Expected {
    commands: AtomicUsize,
    /// The [`Time`] until which the commands are expected.
    until: AtomicU64,
    /// Whether the loop is waiting for them.
    is_awaited: Mutex<bool>,
    all_arrived: Condvar,
}

impl Expected {
    /// Records that this many locally proposed commands are about to complete.
    pub(crate) fn answering(&self, commands: usize, clock: &Clock) {
        if commands < 2 {
            return;
        }
        let (now, commands) = (clock.now(), commands.min(MAX_COMMANDS));
        self.until.store((now + (WAIT_PER_COMMAND * commands as u32).min(MAX_WAIT)).0, Ordering::Relaxed);
        self.commands.store(commands, Ordering::Relaxed);
    }

    /// Records that this many commands have been queued.
    #[inline]
    pub(crate) fn arrived(&self, commands: usize) {
        let fewer = |missing: usize| (missing > 0).then(|| missing.saturating_sub(commands));
        let before = self.commands.try_update(Ordering::Relaxed, Ordering::Relaxed, fewer);
        if before.is_ok_and(|missing| missing <= commands) && *lock(&self.is_awaited) {
            self.all_arrived.notify_one();
        }
    }

    /// Waits for the expected commands and returns how many are still missing.
    fn wait_for_all(&self, until: Time, clock: &Clock) -> usize {
        let mut is_awaited = lock(&self.is_awaited);
        *is_awaited = true;
        while self.commands.load(Ordering::Relaxed) > 0 && clock.now() < until {
            is_awaited = wait(&self.all_arrived, is_awaited, Some(until.since(clock.now())));
        }
        *is_awaited = false;
        self.commands.swap(0, Ordering::Relaxed)
    }
}

/// The event loop's backoff state for lingering.
#[derive(Default)]
pub(super) struct Linger {
    waits_to_skip: u32,
}

impl Linger {
    /// Waits for the expected commands, provided that `queued_bytes` shows that the first have already arrived.
    pub(super) fn wait(&mut self, expected: &Expected, clock: &Clock, queued_bytes: impl FnOnce() -> usize) {
        let missing = expected.commands.load(Ordering::Relaxed);
        if missing == 0 {
            return;
        }

        let (until, queued_bytes) = (Time(expected.until.load(Ordering::Relaxed)), queued_bytes());
        if queued_bytes == 0 && clock.now() < until {
            return;
        }

        if clock.now() >= until || queued_bytes > MAX_BYTES || self.waits_to_skip > 0 {
            self.waits_to_skip = self.waits_to_skip.saturating_sub(1);
            expected.commands.store(0, Ordering::Relaxed);
        } else if 2 * expected.wait_for_all(until, clock) > missing {
            self.waits_to_skip = SKIPPED_WAITS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Expects commands with a distant deadline, so that only their arrival can end a wait.
    fn patient(commands: usize, clock: &Clock) -> Expected {
        let expected = Expected::default();
        expected.answering(commands, clock);
        expected.until.store((clock.now() + Duration::from_secs(3600)).0, Ordering::Relaxed);
        expected
    }

    #[test]
    fn the_last_expected_command_ends_the_wait() {
        let clock = Clock::new();
        let expected = patient(3, &clock);
        expected.arrived(1);

        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !*lock(&expected.is_awaited) {
                    std::thread::yield_now();
                }
                expected.arrived(1);
                expected.arrived(5);
            });
            Linger::default().wait(&expected, &clock, || 100);
        });
    }

    #[test]
    fn single_commands_and_large_batches_do_not_linger() {
        let clock = Clock::new();
        for (answered, queued_bytes) in [(1, 100), (64, 0), (64, MAX_BYTES + 1)] {
            Linger::default().wait(&patient(answered, &clock), &clock, || queued_bytes);
        }
    }

    #[test]
    fn lingering_backs_off_when_callers_do_not_return() {
        let (clock, mut linger) = (Clock::new(), Linger::default());
        while linger.waits_to_skip == 0 {
            let expected = Expected::default();
            expected.answering(64, &clock);
            linger.wait(&expected, &clock, || 100);
        }

        for _ in 0..SKIPPED_WAITS {
            linger.wait(&patient(64, &clock), &clock, || 100);
        }
    }
}
