//! How many file descriptors clients may take. The limit of a process is often 1,024, and the host, the log and the members need
//! some, too. The library never changes that limit.

use std::os::fd::{AsFd, AsRawFd};

use rustix::process::{Resource, getrlimit};

/// The most descriptors that are kept from clients. Unknown peers can hold 200 at the port of the servers.
const MOST_RESERVED: usize = 256;

fn limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// The most clients of a server: half of the limit.
pub(crate) fn most_clients() -> usize {
    limit() / 2
}

/// Whether a new descriptor is among the last ones of the process: a quarter of the limit, or [`MOST_RESERVED`]. It has the
/// lowest free number, so this also counts the descriptors of the host and of other servers.
pub(crate) fn is_reserved(descriptor: impl AsFd) -> bool {
    let limit = limit();
    descriptor.as_fd().as_raw_fd() as usize >= limit - (limit / 4).min(MOST_RESERVED)
}
