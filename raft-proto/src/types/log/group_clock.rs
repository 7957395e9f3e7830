//! Derives the wall time of commands from the log. `raft/wall_time.rs` explains the rules and implements the leader's
//! side.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::{Entry, EntryKind, Reading, Term, WallTime};

/// The start of 2020. An earlier time indicates a clock that was never set, so jumps from such a time are not limited.
const EARLIEST_SET: WallTime = WallTime(1_577_836_800_000_000_000);

/// While the voters' clocks are too far ahead, wall time makes one maximum-size jump per this interval of log time.
const JUMP_INTERVAL: Duration = Duration::from_secs(3600);

/// An allowance for rounding at half speed, which loses up to half a nanosecond per entry.
const ROUNDING: Duration = Duration::from_millis(1);

/// Jumps larger than this trigger a warning.
const FAR_JUMP: Duration = Duration::from_secs(3600);

/// A group's wall clock. It depends only on the log entries and is stored in every snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct GroupClock {
    /// The wall time of the last command.
    shown: WallTime,
    /// The time of day at the last entry, as estimated from the log.
    estimate: WallTime,
    /// Like `estimate`, but ignoring the readings since the last command.
    settled: WallTime,
    /// Advances from `shown` at half speed. Used as the wall time while it is ahead of `estimate`.
    slow: WallTime,
    /// Advances from `shown` at full speed. Used as the wall time while `estimate` is ahead of it by more than the
    /// maximum jump.
    steady: WallTime,
    /// How long `estimate` has been that far ahead since `steady` last jumped, in nanoseconds.
    held: u64,
    /// The last large jump in wall time: the term of its command, and its size in nanoseconds.
    jump: (Term, u64),
    /// Whether an operator has requested a reset, which happens at the next reading from a quorum of clocks.
    is_resetting: bool,
    /// The term of the last reading.
    read_in: Term,
}

impl GroupClock {
    /// Maximum time by which an entry without commands advances the clock. While there is a leader, entries are at most
    /// an hour apart.
    pub const MAX_TIME_STEP: Duration = Duration::from_secs(2 * 3600);

    /// Maximum size of a single jump in wall time. It is large enough for a group that was stopped for a month to catch
    /// up as soon as it starts.
    pub const MAX_JUMP: Duration = Duration::from_secs(40 * 24 * 3600);

    /// Processes the next entry. `step` is the log time elapsed since the previous entry.
    pub fn pass(&mut self, entry: &Entry, step: Duration) {
        let has_commands = entry.kind.changes_state();
        self.run(if has_commands { step } else { step.min(Self::MAX_TIME_STEP) });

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

            // A new leader undoes the time steps of entries that a faulty member may have left behind. Within a term
            // the steps are kept, because frequent readings would otherwise stop the wall time.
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
            (self.held, self.steady) = (0, self.steady + Self::MAX_JUMP);
        }
    }

    /// Returns the wall time that a command would have now.
    fn present(&self) -> WallTime {
        if self.is_held() { self.steady } else { self.estimate.max(self.slow) }
    }

    /// Returns the wall time of a command that follows the last entry by `step` of log time.
    pub fn after(mut self, step: Duration) -> WallTime {
        self.run(step);
        self.present()
    }

    /// Returns how much log time must pass until a command's wall time reaches `time`, assuming no new clock reading
    /// before then.
    pub fn time_until(&self, time: WallTime) -> Duration {
        match time.since(self.slow) {
            _ if self.is_held() => time.since(self.steady),
            Duration::ZERO => Duration::ZERO,
            at_half_speed => time.since(self.estimate).min(2 * at_half_speed + ROUNDING),
        }
    }

    fn is_held(&self) -> bool {
        self.steady >= EARLIEST_SET && self.estimate > self.steady + Self::MAX_JUMP
    }

    /// Returns the wall time of the last command or of a subsequent reset, or 0 if there has been neither.
    pub fn shown(&self) -> WallTime {
        self.shown
    }

    /// How far the wall time is ahead of the voters' clocks.
    pub fn ahead(&self) -> Duration {
        Duration::from_nanos(self.slow.0.saturating_sub(self.estimate.0))
    }

    /// How far the wall time is behind the voters' clocks, if the gap is too large for a single jump.
    pub fn behind(&self) -> Option<Duration> {
        self.is_held().then(|| Duration::from_nanos(self.estimate.0 - self.steady.0))
    }

    /// Returns the term and size of the last large jump. The term is 0 if there has been none.
    pub fn last_jump(&self) -> (Term, Duration) {
        (self.jump.0, Duration::from_nanos(self.jump.1))
    }
}
