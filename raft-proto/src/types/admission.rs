//! Admission control: decides whether a command can still finish before its deadline.
//!
//! Commands complete in order, so a new command waits for all pending ones. Its expected wait is their number times the
//! time per command. That time is measured end to end, which makes it independent of whether the state machine, the
//! disk or the CPU is the bottleneck.
//!
//! Two rules keep a burst or a pause from being mistaken for overload:
//!
//! - The time per command is measured only between completions of commands that had to wait. Without a standing queue,
//!   the rate of completions reflects the demand rather than the capacity.
//! - A command is rejected only if commands have recently waited for a significant part of its timeout. That must hold
//!   both for the oldest pending command and for the last completed one, which rules out a single pause.
//!
//! Every member decides for its own callers. One that is overloaded keeps the backlog at its limit, so another member
//! with a slightly higher estimate would reject everything. A member that contributes little has a higher limit.

use std::collections::VecDeque;
use std::time::Duration;

use super::Time;

/// A command is rejected if its expected wait exceeds its timeout divided by this. The rest of the timeout allows for
/// errors in the estimate, and for commands that are applied in the same batch.
const WAIT_DIVISOR: u32 = 2;
/// A command is never rejected while earlier ones wait for less than its timeout divided by this.
const AGE_DIVISOR: u32 = 8;
/// A member contributes little if its own commands are fewer than the pending ones divided by this.
const SHARE_DIVISOR: u64 = 8;
/// Commands that wait this long are part of a standing queue. A measurement also spans at least this much time.
const STANDING_WAIT: Duration = Duration::from_millis(20);
/// A measurement is discarded if there has been no standing queue for this long.
const MEASUREMENT_LIFETIME: Duration = Duration::from_secs(5);
/// Commands that arrive within this time of each other share an arrival time.
const RESOLUTION: Duration = Duration::from_millis(5);
/// The maximum number of arrival times. Beyond it, new commands share the last one.
const MAX_ARRIVALS: usize = 4096;

/// A point in a sequence of numbered commands.
#[derive(Clone, Copy, Debug)]
struct Mark {
    /// The number of the last command.
    through: u64,
    /// The number of this member's own commands up to that point.
    own: u64,
    at: Time,
}

/// How long it took to complete a number of commands. Each older interval counts half as much as the next.
#[derive(Clone, Copy, Debug, Default)]
struct Measurement {
    took: Duration,
    commands: u64,
    at: Time,
}

/// The progress of a queue of consecutively numbered commands.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    started: u64,
    completed: u64,
    own_started: u64,
    own_completed: u64,
    /// When the pending commands arrived, oldest first.
    arrivals: VecDeque<Mark>,
    /// The start of the interval that is being measured, if there is a standing queue.
    interval: Option<Mark>,
    measurement: Option<Measurement>,
    /// How long the oldest command of the last completed batch had waited.
    last_wait: Duration,
}

impl Admission {
    /// Records the numbers of the last command that has started and of the last one that has completed, and how many
    /// commands this member has ever started itself.
    pub(crate) fn observe(&mut self, now: Time, started: u64, completed: u64, own: u64) {
        if completed < self.completed {
            *self = Self::default();
        }
        if started < self.started {
            self.discard_after(started);
        }

        if completed > self.completed {
            self.record_completions(now, completed);
        }
        if started > self.started.max(completed) {
            let is_full = self.arrivals.len() == MAX_ARRIVALS;
            match self.arrivals.back_mut().filter(|last| is_full || now.since(last.at) < RESOLUTION) {
                Some(last) => (last.through, last.own) = (started, own),
                None => self.arrivals.push_back(Mark { through: started, own, at: now }),
            }
        }
        (self.started, self.completed, self.own_started) = (started, completed, own);
    }

    /// Forgets pending commands that validation rejected or a new leader discarded.
    fn discard_after(&mut self, last: u64) {
        let kept = self.arrivals.partition_point(|arrival| arrival.through < last);
        self.arrivals.truncate(if last > self.completed { kept + 1 } else { 0 });
        match self.arrivals.back_mut() {
            Some(arrival) => arrival.through = last,
            None => self.interval = None,
        }
    }

    fn record_completions(&mut self, now: Time, completed: u64) {
        self.last_wait = self.oldest_wait(now);
        while let Some(arrival) = self.arrivals.pop_front_if(|arrival| arrival.through <= completed) {
            self.own_completed = arrival.own;
        }

        let end = Mark { through: completed, own: self.own_completed, at: now };
        match self.interval {
            _ if self.last_wait < STANDING_WAIT => {
                self.interval = None;
                self.measurement.take_if(|measurement| now.since(measurement.at) > MEASUREMENT_LIFETIME);
            }
            None => self.interval = Some(end),
            Some(start) if now.since(start.at) >= STANDING_WAIT => {
                let earlier = self.measurement.unwrap_or_default();
                let took = earlier.took / 2 + now.since(start.at);
                let commands = earlier.commands / 2 + (completed - start.through);
                (self.interval, self.measurement) = (Some(end), Some(Measurement { took, commands, at: now }));
            }
            Some(_) => {}
        }

        // Idle time must not count as work.
        if self.arrivals.is_empty() {
            self.interval = None;
        }
    }

    fn oldest_wait(&self, now: Time) -> Duration {
        self.arrivals.front().map_or(Duration::ZERO, |oldest| now.since(oldest.at))
    }

    fn pending(&self) -> u64 {
        self.started.saturating_sub(self.completed)
    }

    /// Returns the shortest timeout with which a new command is admitted. This is zero unless there is a standing
    /// queue.
    pub(crate) fn min_timeout(&self, now: Time) -> Duration {
        let contributes_little = self.own_started.saturating_sub(self.own_completed) < self.pending() / SHARE_DIVISOR;
        if contributes_little { self.favored_min_timeout(now) } else { self.usual_min_timeout(now) }
    }

    /// Like [`Self::min_timeout`], for a command that may wait for three quarters of its timeout.
    pub(crate) fn favored_min_timeout(&self, now: Time) -> Duration {
        self.usual_min_timeout(now) * 2 / 3
    }

    fn usual_min_timeout(&self, now: Time) -> Duration {
        let Some(Measurement { took, commands, .. }) = self.measurement else { return Duration::ZERO };
        let expected_wait = Duration::from_nanos((took.as_nanos() as u64 / commands).saturating_mul(self.pending()));
        (expected_wait * WAIT_DIVISOR).min(self.oldest_wait(now).min(self.last_wait) * AGE_DIVISOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(milliseconds: u64) -> Time {
        Time(0) + Duration::from_millis(milliseconds)
    }

    impl Admission {
        /// Observes a queue that has only this member's commands.
        fn see(&mut self, now: Time, started: u64, completed: u64) {
            self.observe(now, started, completed, started);
        }
    }

    /// Returns a queue that has received two commands per millisecond, and completed one, for a second.
    fn overloaded() -> Admission {
        let mut admission = Admission::default();
        for ms in 0..=1_000 {
            admission.see(at(ms), 2 * ms, ms);
        }
        admission
    }

    #[test]
    fn a_command_needs_twice_its_expected_wait() {
        let min_timeout = overloaded().min_timeout(at(1_000));
        assert!((1_900..2_100).contains(&min_timeout.as_millis()), "{min_timeout:?}");
    }

    #[test]
    fn a_member_is_favored_while_it_has_few_of_the_pending_commands() {
        let mut admission = Admission::default();
        for ms in 0..=1_000 {
            admission.observe(at(ms), 2 * ms, ms, 2 * ms.min(400));
        }
        assert!((1_250..1_400).contains(&admission.min_timeout(at(1_000)).as_millis()));

        admission.observe(at(1_000), 2_200, 1_000, 1_000);
        assert!((2_300..2_500).contains(&admission.min_timeout(at(1_000)).as_millis()));
    }

    #[test]
    fn a_pause_is_not_overload() {
        let mut admission = Admission::default();
        for ms in 0..1_000 {
            admission.see(at(ms), ms + 1, ms.min(100));
        }
        admission.see(at(1_000), 1_000, 101);
        assert_eq!(admission.min_timeout(at(1_000)), Duration::ZERO);
    }

    #[test]
    fn a_pause_is_not_overload_even_if_the_usual_latency_is_high() {
        let mut admission = Admission::default();
        for ms in 0..1_800 {
            admission.see(at(ms), ms + 1, ms.min(1_000).saturating_sub(40));
        }
        assert!(admission.min_timeout(at(1_800)) < Duration::from_millis(400));
    }

    #[test]
    fn a_burst_is_admitted_even_after_an_overload() {
        let mut admission = overloaded();
        admission.see(at(2_000), 2_000, 2_000);
        admission.see(at(2_001), 100_000, 2_000);
        assert_eq!(admission.min_timeout(at(2_011)), Duration::from_millis(80));
    }

    #[test]
    fn discarded_commands_no_longer_count() {
        let mut admission = overloaded();
        admission.see(at(1_000), 1_100, 1_000);
        assert!((190..210).contains(&admission.min_timeout(at(1_000)).as_millis()));

        admission.see(at(1_000), 1_000, 1_000);
        admission.see(at(2_000), 100_000, 1_000);
        assert_eq!(admission.min_timeout(at(2_000)), Duration::ZERO);
    }

    #[test]
    fn an_old_measurement_is_discarded() {
        let mut admission = overloaded();
        admission.see(at(2_000), 2_000, 2_000);
        admission.see(at(9_000), 2_001, 2_000);
        admission.see(at(9_001), 100_000, 2_001);
        assert_eq!(admission.min_timeout(at(10_000)), Duration::ZERO);
    }
}
