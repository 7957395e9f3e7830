//! Operating system features that the standard library does not provide, and all platform-specific code.
//!
//! `system` abstracts over the platform differences. It has two implementations with the same items, and `build.rs`
//! selects one: `linux.rs` uses Linux system calls, and `posix.rs` uses only calls available on every Unix.
//! `sockets.rs` handles TCP options, whose names vary by platform. No other part of the engine checks the platform. See
//! docs/reference/platforms.md for the impact of these differences.
//!
//! All of this crate's `unsafe` code is in this module.

pub(crate) mod clock;
pub(crate) mod forks;
#[cfg(not(portable))]
mod socket_owner;
pub(crate) mod sockets;
pub(crate) mod sync;
pub(crate) mod sys;
#[cfg_attr(portable, path = "posix.rs")]
#[cfg_attr(not(portable), path = "linux.rs")]
pub(crate) mod system;

/// The size of a server's receive buffers. Entries keep referencing these buffers, so a busy server allocates new ones
/// constantly. musl's allocator creates a new mapping for every block of 128 KiB or more, and the resulting page faults
/// cost more than filling the buffer.
pub(crate) const RECEIVE_BUFFER_BYTES: usize = if cfg!(target_env = "musl") { 120 << 10 } else { 256 << 10 };

/// Makes a file's data durable, along with the metadata needed to read it. FreeBSD's `fdatasync` does not guarantee the
/// latter.
pub(crate) fn sync_data(file: &std::fs::File) -> std::io::Result<()> {
    if cfg!(target_os = "freebsd") { file.sync_all() } else { file.sync_data() }
}

/// A page cache hint that applies to a whole file.
#[derive(Clone, Copy)]
pub(crate) enum Advice {
    /// The next read should come from the disk.
    DontNeed,
    WillNeed,
    /// Disables readahead.
    Random,
    Normal,
}

/// Passes a hint to the page cache. Does nothing on macOS, which does not support hints.
pub(crate) fn advise(file: &std::fs::File, advice: Advice) {
    #[cfg(target_vendor = "apple")]
    let _ = (file, advice);
    #[cfg(not(target_vendor = "apple"))]
    {
        use rustix::fs::Advice::{DontNeed, Normal, Random, WillNeed};
        let advice = match advice {
            Advice::DontNeed => DontNeed,
            Advice::WillNeed => WillNeed,
            Advice::Random => Random,
            Advice::Normal => Normal,
        };
        let _ = rustix::fs::fadvise(file, 0, None, advice);
    }
}
