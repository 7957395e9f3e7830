//! What the engine needs of the operating system beyond the standard library, and everything that differs between systems.
//!
//! `system` is the interface to what differs. It has two sides with the same items: `linux.rs` uses the calls of Linux, and
//! `posix.rs` those that every Unix has. `build.rs` chooses one. `sockets.rs` has the options of TCP, which each system names in
//! its own way. No other file of the engine asks which system it runs on. docs/reference/platforms.md says what the differences cost.
//!
//! All `unsafe` of this crate is here.

pub(crate) mod clock;
pub(crate) mod forks;
pub(crate) mod sockets;
pub(crate) mod sync;
pub(crate) mod sys;
#[cfg_attr(portable, path = "posix.rs")]
#[cfg_attr(not(portable), path = "linux.rs")]
pub(crate) mod system;

/// The size of the buffers that servers read into. Entries stay in them, so a busy server needs new ones all the time. The
/// allocator of musl maps each block of 128 KiB or more anew, and its page faults cost more than the bytes that fill it.
pub(crate) const RECEIVE_BUFFER_BYTES: usize = if cfg!(target_env = "musl") { 120 << 10 } else { 256 << 10 };

/// Makes the bytes of a file durable, with all that is needed to read them. `fdatasync` of FreeBSD does not promise the latter.
pub(crate) fn sync_data(file: &std::fs::File) -> std::io::Result<()> {
    if cfg!(target_os = "freebsd") { file.sync_all() } else { file.sync_data() }
}

/// What the system's cache should expect of a whole file.
#[derive(Clone, Copy)]
pub(crate) enum Advice {
    /// The next read should come from the disk.
    DontNeed,
    WillNeed,
    /// It should not read ahead.
    Random,
    Normal,
}

/// Gives advice, where the system takes some. macOS takes none.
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
