//! From the log to the wall time of commands. `core/wall_time.rs` explains the rules, and has the leader's part.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Entry, EntryKind, Reading, WallTime};

/// The wall time of a group. It depends on the entries only, and is part of every snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct GroupClock {
    /// The wall time of the last command.
    shown: WallTime,
    /// The time of day at the last entry, as far as the log tells.
    estimate: WallTime,
    /// The same, without the readings since the last command.
    settled: WallTime,
    /// Runs from `shown` at half speed. It is the wall time while it is ahead of `estimate`.
    slow: WallTime,
}

impl GroupClock {
    /// The most time that passes with an entry without commands. While there is a leader, entries are an hour apart at most.
    pub const LONGEST_STEP: Duration = Duration::from_secs(2 * 3600);

    /// Takes the next entry, which comes `step` of log time after the one before.
    pub fn pass(&mut self, entry: &Entry, step: Duration) {
        let has_commands = entry.kind == EntryKind::Commands;
        let step = if has_commands { step } else { step.min(Self::LONGEST_STEP) };
        (self.estimate, self.settled, self.slow) = (self.estimate + step, self.settled + step, self.slow + step / 2);
        if has_commands {
            self.shown = self.estimate.max(self.slow);
            (self.settled, self.slow) = (self.estimate, self.shown);
        } else if let Some(reading) = Reading::in_entry(entry) {
            self.estimate = self.settled.min(reading.latest).max(reading.earliest);
            self.slow = self.shown;
        }
    }

    /// The wall time of the last command; 0 before the first.
    pub fn shown(&self) -> WallTime {
        self.shown
    }
}
