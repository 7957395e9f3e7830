//! From the log to the wall time of commands. `raft/wall_time.rs` explains the rules, and has the leader's part.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::{Entry, EntryKind, Reading, Term, WallTime};

/// The year 2020. An earlier time is that of a clock that was never set, so a jump from it has no limit.
const EARLIEST_SET: WallTime = WallTime(1_577_836_800_000_000_000);

/// While the clocks are too far ahead, the wall time makes one longest jump in so much log time.
const JUMP_INTERVAL: Duration = Duration::from_secs(3600);

/// More than the half speed loses by rounding, which is half a nanosecond at each entry.
const ROUNDING: Duration = Duration::from_millis(1);

/// A longer jump is worth a warning.
const FAR_JUMP: Duration = Duration::from_secs(3600);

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
    /// Runs from `shown` at full speed. It is the wall time while `estimate` is more than the longest jump ahead of it.
    steady: WallTime,
    /// For how many nanoseconds that has been so, since `steady` last jumped.
    held: u64,
    /// The last far jump of the wall time: the term of its command, and its length in nanoseconds.
    jump: (Term, u64),
    /// An operator has asked for a reset. The next reading of a quorum of clocks makes it.
    is_resetting: bool,
    /// The term of the last reading.
    read_in: Term,
}

impl GroupClock {
    /// The most time that passes with an entry without commands. While there is a leader, entries are an hour apart at most.
    pub const LONGEST_STEP: Duration = Duration::from_secs(2 * 3600);

    /// The furthest that the wall time jumps at once. A group that was stopped for a month has the time of day when it starts.
    pub const LONGEST_JUMP: Duration = Duration::from_secs(40 * 24 * 3600);

    /// Takes the next entry, which comes `step` of log time after the one before.
    pub fn pass(&mut self, entry: &Entry, step: Duration) {
        let has_commands = matches!(entry.kind, EntryKind::Commands | EntryKind::Tick | EntryKind::Upgrade);
        self.run(if has_commands { step } else { step.min(Self::LONGEST_STEP) });
        if has_commands {
            self.shown = self.present();
            if self.steady >= EARLIEST_SET && self.shown > self.steady + FAR_JUMP {
                self.jump = (entry.term, self.shown.0 - self.steady.0);
            }
            (self.settled, self.slow, self.steady) = (self.estimate.min(self.shown), self.shown, self.shown);
        } else if entry.kind == EntryKind::NoOp && entry.payload == Reading::RESET {
            self.is_resetting = true;
        } else if let Some(reading) = Reading::in_entry(entry) {
            self.estimate = self.settled.min(reading.latest).max(reading.earliest);
            // A new leader undoes the steps of entries that a confused member may have left. Within a term they count, or
            // readings that come often would stop the wall time.
            if std::mem::replace(&mut self.read_in, entry.term) != entry.term {
                self.slow = self.shown;
            }
            if self.is_resetting && reading.earliest > Reading::ANY.earliest && reading.latest < Reading::ANY.latest {
                let time = self.estimate;
                let fresh = Self { read_in: entry.term, ..Self::default() };
                *self = Self { shown: time, estimate: time, settled: time, slow: time, steady: time, ..fresh };
            }
        }
    }

    fn run(&mut self, step: Duration) {
        self.held = if self.is_held() { self.held + step.min(JUMP_INTERVAL).as_nanos() as u64 } else { 0 };
        self.steady = self.steady + step;
        (self.estimate, self.settled, self.slow) = (self.estimate + step, self.settled + step, self.slow + step / 2);
        if Duration::from_nanos(self.held) >= JUMP_INTERVAL {
            (self.held, self.steady) = (0, self.steady + Self::LONGEST_JUMP);
        }
    }

    /// What a command would show now.
    fn present(&self) -> WallTime {
        if self.is_held() { self.steady } else { self.estimate.max(self.slow) }
    }

    /// The wall time of a command that comes `step` of log time after the last entry.
    pub fn after(mut self, step: Duration) -> WallTime {
        self.run(step);
        self.present()
    }

    /// After how much log time a command shows `time` or a later one, unless the clocks are read before.
    pub fn time_until(&self, time: WallTime) -> Duration {
        match time.since(self.slow) {
            _ if self.is_held() => time.since(self.steady),
            Duration::ZERO => Duration::ZERO,
            at_half_speed => time.since(self.estimate).min(2 * at_half_speed + ROUNDING),
        }
    }

    fn is_held(&self) -> bool {
        self.steady >= EARLIEST_SET && self.estimate > self.steady + Self::LONGEST_JUMP
    }

    /// The wall time of the last command, or of a later reset; 0 before the first.
    pub fn shown(&self) -> WallTime {
        self.shown
    }

    /// How far the wall time is ahead of the voters' clocks.
    pub fn ahead(&self) -> Duration {
        Duration::from_nanos(self.slow.0.saturating_sub(self.estimate.0))
    }

    /// How far it is behind them, if that is too far for one jump.
    pub fn behind(&self) -> Option<Duration> {
        self.is_held().then(|| Duration::from_nanos(self.estimate.0 - self.steady.0))
    }

    /// The last far jump: the term in which it happened, and its length. Term 0 if there was none.
    pub fn last_jump(&self) -> (Term, Duration) {
        (self.jump.0, Duration::from_nanos(self.jump.1))
    }
}
