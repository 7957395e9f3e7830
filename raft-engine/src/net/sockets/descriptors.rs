//! Detects when the process is running low on file descriptors. The limit is often 1,024, and the application, the log
//! and member connections need descriptors too. While few are free, a new client or unknown peer can only replace an
//! existing one.

use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use raft_proto::types::Time;
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, getrlimit};

/// Number of descriptors to keep free, capped at a quarter of the limit.
const RESERVE: u64 = 256;
/// How long a count stays valid. Counting costs hundreds of system calls, but must be repeated because the application
/// also opens and closes descriptors.
const COUNT_TIME: Duration = Duration::from_secs(1);
/// How long a count stays valid while descriptors are scarce. It is shorter so that clients can soon use freed
/// descriptors.
const COUNT_TIME_WHILE_SCARCE: Duration = Duration::from_millis(100);

/// The result of the last count of free descriptors.
#[derive(Default)]
pub(super) struct Descriptors {
    pub(super) are_scarce: bool,
    /// The number of descriptors to keep free, and how many of those are in use.
    pub(super) reserve: usize,
    pub(super) shortfall: usize,
    /// The count expires at this time, or once the number of connections has risen by `growth` above its minimum since
    /// the count.
    until: Time,
    growth: usize,
    fewest: usize,
}

impl Descriptors {
    /// Records that a connection was accepted while `open` others exist. Recounts if the last count has expired, and
    /// returns whether it did so. `any` can be any open descriptor.
    pub(super) fn take(&mut self, now: Time, open: usize, any: impl AsFd) -> bool {
        self.fewest = self.fewest.min(open);
        let is_due = now >= self.until || open >= self.fewest + self.growth;
        if is_due {
            let reserve = getrlimit(Resource::Nofile).current.map_or(RESERVE, |limit| RESERVE.min(limit / 4)) as usize;
            let shortfall = reserve - count_free(reserve, any);
            let are_scarce = shortfall > 0;
            let until = now + if are_scarce { COUNT_TIME_WHILE_SCARCE } else { COUNT_TIME };
            *self = Self { are_scarce, reserve, shortfall, until, growth: reserve / 4, fewest: open };
        }
        is_due
    }

    /// Creates a count that never expires.
    #[cfg(all(test, target_os = "linux"))]
    pub(super) fn fixed(reserve: usize, shortfall: usize) -> Self {
        Self { are_scarce: shortfall > 0, reserve, shortfall, until: Time::NEVER, growth: usize::MAX, fewest: 0 }
    }
}

/// Counts the free descriptors, up to `max`. Operating systems do not report how many are in use, and descriptor
/// numbers can have arbitrary gaps. This function therefore probes with duplicates, each of which gets the next free
/// number. Each duplicate is closed immediately, so counting uses only one descriptor at a time.
fn count_free(max: usize, any: impl AsFd) -> usize {
    let mut from = 0;
    for count in 0..max {
        match fcntl_dupfd_cloexec(&any, from) {
            Ok(copy) => from = copy.as_raw_fd() + 1,
            Err(_) => return count,
        }
    }
    max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_or_time_triggers_a_recount() {
        let (mut descriptors, any) = (Descriptors::default(), std::io::stderr());
        assert!(descriptors.take(Time(0), 500, &any));
        let growth = descriptors.growth;
        assert!((0..1_000).all(|number| !descriptors.take(Time(0), 100 + number % growth, &any)));
        assert!(descriptors.take(Time(0), 100 + growth, &any), "the application may be using the freed descriptors");
        assert!(descriptors.take(Time(0) + COUNT_TIME, 0, &any));
    }
}
