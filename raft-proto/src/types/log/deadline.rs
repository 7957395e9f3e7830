//! The time of a group, and when a state machine wants to be woken. `apply/ticks.rs` and `raft/ticks.rs` have the rules.

use std::time::Duration;

use crate::types::{GroupClock, LogTime, Term, WallTime};

/// A moment by both clocks of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GroupTime {
    /// Nanoseconds since the group was bootstrapped.
    pub log_time: LogTime,
    /// The time of day.
    pub wall_time: WallTime,
}

/// When a state machine next has work to do without a command: when the first of these times has come. The default is never.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Deadline {
    /// For durations, such as a timeout.
    pub log_time: Option<LogTime>,
    /// For times of day, such as an appointment.
    pub wall_time: Option<WallTime>,
}

impl Deadline {
    /// No work waits for any time.
    pub const NEVER: Self = Self { log_time: None, wall_time: None };

    /// Whether one of its times has come at `now`.
    pub fn has_come(self, now: GroupTime) -> bool {
        self.log_time.is_some_and(|at| at <= now.log_time) || self.wall_time.is_some_and(|at| at <= now.wall_time)
    }

    /// The deadline that comes when either of the two does.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            log_time: self.log_time.into_iter().chain(other.log_time).min(),
            wall_time: self.wall_time.into_iter().chain(other.wall_time).min(),
        }
    }
}

impl From<LogTime> for Deadline {
    fn from(at: LogTime) -> Self {
        Self { log_time: Some(at), wall_time: None }
    }
}

impl From<WallTime> for Deadline {
    fn from(at: WallTime) -> Self {
        Self { log_time: None, wall_time: Some(at) }
    }
}

/// The clocks of a group at the last entry that a state machine has applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AppliedTime {
    /// The term of the entry.
    pub term: Term,
    /// Its log time.
    pub log_time: LogTime,
    /// The wall clock after it.
    pub clock: GroupClock,
}

impl AppliedTime {
    /// The time of a command that comes next, at this log time or at that of the entry.
    pub fn at(self, log_time: LogTime) -> GroupTime {
        let step = log_time.since(self.log_time);
        GroupTime { log_time: self.log_time + step, wall_time: self.clock.after(step) }
    }

    /// The log time from which on the deadline has come for a command, unless the clocks are read before. `None`: never.
    pub fn log_time_of(self, deadline: Deadline) -> Option<LogTime> {
        let of_wall_time = deadline.wall_time.filter(|at| *at <= WallTime::LAST).map(|at| self.clock.time_until(at));
        let of_wall_time = of_wall_time.map(|left: Duration| self.log_time + left);
        of_wall_time.into_iter().chain(deadline.log_time).min().filter(|at| *at <= LogTime::LAST)
    }
}
