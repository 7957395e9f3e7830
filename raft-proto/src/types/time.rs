//! Time. The layers from the endpoint down read no clock: they get the time as an argument.

use std::ops::Add;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Term;

/// A time on a server's monotonic clock, in nanoseconds. It counts from the start of the server or of the simulation.
/// It is never sent to a peer and never stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Time(pub u64);

impl Time {
    /// A time that never comes.
    pub const NEVER: Self = Self(u64::MAX);

    /// The first multiple of `interval` after this time. This time itself if `interval` is zero.
    pub fn next_multiple(self, interval: Duration) -> Self {
        let interval = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX);
        let passed = self.0.checked_rem(interval).unwrap_or(0);
        Self(self.0.saturating_add(interval - passed))
    }

    /// The duration since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// A group's own time, in nanoseconds since its bootstrap. Every entry has one, from its leader. The time passes by the
/// monotonic clock of the leader, which tells it to the others with each heartbeat, and by their own clocks while no server
/// leads. So it never decreases along the log, and does not depend on any wall clock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct LogTime(pub u64);

impl LogTime {
    /// The last log time, after 292 years. There the time of a group stands still.
    pub const LAST: Self = Self((1 << 63) - 1);

    /// The duration since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// How a server tells the log time of a group by its own clock.
#[derive(Clone, Copy, Debug)]
pub struct LogClock {
    /// The first term in which it has heard the log time from a leader, or has led, since it started.
    pub since_term: Term,
    /// The log time at the moment `at`.
    pub log_time: LogTime,
    /// That moment.
    pub at: Time,
}

/// A status is the same, whichever heartbeat came last.
impl PartialEq for LogClock {
    fn eq(&self, other: &Self) -> bool {
        self.since_term == other.since_term
    }
}

impl Eq for LogClock {}

/// A time of day, in nanoseconds since 1970-01-01 00:00 UTC, without leap seconds. That of a command is the same on every
/// server, and never goes back. It follows the median of the voters' clocks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct WallTime(pub u64);

impl WallTime {
    /// What a server without a wall clock reports.
    pub const UNKNOWN: Self = Self(0);

    /// The last wall time, in the year 2262. No sum goes beyond it.
    pub const LAST: Self = Self((1 << 63) - 1);

    /// The duration since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for WallTime {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))).min(Self::LAST)
    }
}

impl Add<Duration> for LogTime {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_multiple_is_at_most_one_interval_away() {
        let next = |now, interval| Time(now).next_multiple(Duration::from_nanos(interval));
        assert_eq!([next(0, 50), next(1, 50), next(49, 50), next(50, 50)], [Time(50), Time(50), Time(50), Time(100)]);
        assert_eq!(next(7, 0), Time(7));
        assert_eq!(next(u64::MAX - 1, 100), Time::NEVER);
    }
}

/// When a group last heard from its leader. The endpoint changes it, and any thread may read it. So a heartbeat that brings no
/// news needs no new status.
#[derive(Clone, Debug, Default)]
pub struct LeaderContact(Arc<AtomicU64>);

impl LeaderContact {
    /// The leader was heard from.
    pub fn set(&self, at: Time) {
        self.0.store(at.0, Ordering::Relaxed);
    }

    /// When it was last heard from.
    pub fn get(&self) -> Time {
        Time(self.0.load(Ordering::Relaxed))
    }

    /// For how many milliseconds nothing was heard.
    pub fn silence_ms(&self, now: Time) -> u64 {
        u64::try_from(now.since(self.get()).as_millis()).unwrap_or(u64::MAX)
    }
}

/// A status is the same, whenever it is read.
impl PartialEq for LeaderContact {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LeaderContact {}
