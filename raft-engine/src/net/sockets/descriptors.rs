//! Whether the process is short of file descriptors. Its limit is often 1,024, and the host, the log and the members need some,
//! too. So while few are free, clients and unknown peers get no more of them: they take each other's places.

use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use raft_proto::types::Time;
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, getrlimit};

/// So many descriptors should be free, or a quarter of the limit if that is less.
const RESERVE: u64 = 256;
/// The host takes and frees descriptors, too. So a count holds only for this time.
const COUNT_TIME: Duration = Duration::from_millis(100);

/// What the last count of the free descriptors found.
#[derive(Default)]
pub(super) struct Descriptors {
    pub(super) are_scarce: bool,
    /// The count holds until then, and for so many more connections.
    until: Time,
    connections: u64,
}

impl Descriptors {
    /// A connection was accepted. Counts again if that is due, and returns whether it did. `any` is an open descriptor.
    pub(super) fn take(&mut self, now: Time, any: impl AsFd) -> bool {
        let is_due = now >= self.until || self.connections == 0;
        if is_due {
            let reserve = getrlimit(Resource::Nofile).current.map_or(RESERVE, |limit| RESERVE.min(limit / 4));
            *self = Self { are_scarce: !are_free(reserve, any), until: now + COUNT_TIME, connections: reserve / 4 };
        }
        self.connections = self.connections.saturating_sub(1);
        is_due
    }
}

/// Whether the process can open `count` more descriptors. No system tells how many are in use, and their numbers may have any
/// gaps. But a copy gets the next free number. It is closed at once, so that the count takes only one.
fn are_free(count: u64, any: impl AsFd) -> bool {
    (0..count).try_fold(0, |from, _| fcntl_dupfd_cloexec(&any, from).map(|copy| copy.as_raw_fd() + 1)).is_ok()
}
