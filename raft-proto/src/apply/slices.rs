//! Keeps the calls of a state machine short while it shares a thread with other groups.
//!
//! A call cannot be interrupted, and a neighbor's request can arrive at any time, so every call should be short. But a
//! call may also have a high fixed cost, such as a transaction, and short calls would then spend all their time on it.
//! A call with one command shows that cost, so a call may take several times as long as that one did.

use std::time::Duration;

/// The time that a call may always take.
const SHORT_TIME: Duration = Duration::from_millis(20);
/// A call may take this many times as long as one with a single command.
const FIXED_COST_FACTOR: u32 = 4;
/// After this many calls have been cut short, one gets a single command.
const CALLS_PER_PROBE: u32 = 32;

/// A limit on the commands per call.
#[derive(Debug)]
pub(super) struct Slices {
    commands: usize,
    /// The duration of the last call with a single command.
    single: Duration,
    /// How many more calls may reach the limit before one gets a single command.
    until_probe: u32,
}

impl Slices {
    pub(super) fn new(commands: usize) -> Self {
        Self { commands, single: Duration::ZERO, until_probe: CALLS_PER_PROBE / 8 }
    }

    pub(super) fn max_commands(&self) -> usize {
        if self.until_probe == 0 { 1 } else { self.commands }
    }

    /// Records that a call with this many commands took this long.
    pub(super) fn record(&mut self, commands: usize, took: Duration) {
        if commands == 1 {
            let is_probe = self.until_probe == 0;
            (self.single, self.until_probe) = (took, CALLS_PER_PROBE);
            if is_probe || self.commands > 1 {
                return; // The fixed cost would dominate the estimate.
            }
        } else if commands >= self.commands && took > SHORT_TIME / 2 {
            self.until_probe = self.until_probe.saturating_sub(1);
        }

        let allowed = SHORT_TIME.max(self.single * FIXED_COST_FACTOR);
        if commands >= self.commands || took > allowed {
            let fitting = allowed.as_micros() as u64 * commands as u64 / (took.as_micros() as u64).max(1);
            self.commands = (fitting as usize).clamp(1, 2 * commands);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the longest call and the share of the time that went into commands, once the limit has settled.
    fn under_load(fixed_us: u64, per_command_us: u64) -> (Duration, f64) {
        let mut slices = Slices::new(16);
        let mut call = |_| {
            let commands = slices.max_commands() as u64;
            let took = Duration::from_micros(fixed_us + commands * per_command_us);
            slices.record(commands as usize, took);
            (took, commands)
        };
        let calls = Vec::from_iter((0..400).map(&mut call)).split_off(100);
        let (total, commands): (Duration, u64) = (calls.iter().map(|it| it.0).sum(), calls.iter().map(|it| it.1).sum());
        (calls.iter().map(|it| it.0).max().unwrap(), (commands * per_command_us) as f64 / total.as_micros() as f64)
    }

    #[test]
    fn expensive_commands_are_applied_a_few_at_a_time() {
        assert_eq!(under_load(0, 10_000).0, Duration::from_millis(40));
        assert_eq!(under_load(0, 100).0, SHORT_TIME);
    }

    #[test]
    fn a_fixed_cost_takes_less_than_a_third_of_the_time() {
        for fixed_us in [100, 5_000, 15_000, 19_000, 50_000, 300_000] {
            for per_command_us in [10, 1_000] {
                let (longest, useful) = under_load(fixed_us, per_command_us);
                assert!(useful > 0.67, "{fixed_us} + {per_command_us}: {useful}");
                assert!(longest <= SHORT_TIME.max(Duration::from_micros(4 * (fixed_us + per_command_us))));
            }
        }
    }
}
