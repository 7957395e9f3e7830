//! Whether the process is short of file descriptors. Its limit is often 1,024, and the host, the log and the members need some,
//! too. So while few are free, clients and unknown peers get no more of them: they take each other's places.

use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use raft_proto::types::Time;
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, getrlimit};

/// So many descriptors should be free, or a quarter of the limit if that is less.
const RESERVE: u64 = 256;
/// The host takes and frees descriptors, too. So a count holds only for this time: it costs hundreds of system calls.
const COUNT_TIME: Duration = Duration::from_secs(1);
/// The same while they are scarce, so that clients soon get those that become free.
const COUNT_TIME_WHILE_SCARCE: Duration = Duration::from_millis(100);

/// What the last count of the free descriptors found.
#[derive(Default)]
pub(super) struct Descriptors {
    pub(super) are_scarce: bool,
    /// The count holds until then, and until the connections have grown by `growth` from the fewest since.
    until: Time,
    growth: usize,
    fewest: usize,
}

impl Descriptors {
    /// A connection was accepted beside `open` others. Counts again if that is due, and returns whether it did. `any` is an open
    /// descriptor.
    pub(super) fn take(&mut self, now: Time, open: usize, any: impl AsFd) -> bool {
        self.fewest = self.fewest.min(open);
        let is_due = now >= self.until || open >= self.fewest + self.growth;
        if is_due {
            let reserve = getrlimit(Resource::Nofile).current.map_or(RESERVE, |limit| RESERVE.min(limit / 4));
            let are_scarce = !are_free(reserve, any);
            let until = now + if are_scarce { COUNT_TIME_WHILE_SCARCE } else { COUNT_TIME };
            *self = Self { are_scarce, until, growth: reserve as usize / 4, fewest: open };
        }
        is_due
    }
}

/// Whether the process can open `count` more descriptors. No system tells how many are in use, and their numbers may have any
/// gaps. But a copy gets the next free number. It is closed at once, so that the count takes only one.
fn are_free(count: u64, any: impl AsFd) -> bool {
    (0..count).try_fold(0, |from, _| fcntl_dupfd_cloexec(&any, from).map(|copy| copy.as_raw_fd() + 1)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_or_time_makes_a_new_count_due() {
        let (mut descriptors, any) = (Descriptors::default(), std::io::stderr());
        assert!(descriptors.take(Time(0), 500, &any));
        let growth = descriptors.growth;
        assert!((0..1_000).all(|number| !descriptors.take(Time(0), 100 + number % growth, &any)));
        assert!(descriptors.take(Time(0), 100 + growth, &any), "the host may have taken those that became free");
        assert!(descriptors.take(Time(0) + COUNT_TIME, 0, &any));
    }
}
