//! The Linux implementation of `system`. `posix.rs` defines the same items.

#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;

use rustix::event::{EventfdFlags, eventfd};
use rustix::fs::{AtFlags, FallocateFlags, OFlags, StatxFlags};

pub(crate) use super::socket_owner::socket_owner;

/// The open flag for direct I/O, if the system supports it.
pub(crate) const DIRECT: Option<OFlags> = Some(OFlags::DIRECT);

/// The open flags that make a direct write durable on completion.
pub(crate) const DIRECT_AND_DURABLE: Option<OFlags> = Some(OFlags::DIRECT.union(OFlags::DSYNC));

/// The monotonic clock that best accounts for time during which the machine is suspended.
pub(super) const BOOT_CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;

/// A descriptor whose readability is controlled by its owner. It is initially not readable.
pub(crate) struct Readiness(OwnedFd);

impl Readiness {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?))
    }

    /// Makes the descriptor readable. It must not be readable already.
    pub(crate) fn raise(&self) {
        // A write to an eventfd fails only if its counter is full. Here the counter is 0.
        let _ = rustix::io::write(&self.0, &1u64.to_ne_bytes());
    }

    pub(crate) fn lower(&self) {
        let _ = rustix::io::read(&self.0, &mut [0u8; 8]);
    }

    pub(crate) fn descriptor(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Preallocates disk space for a range of a file, if the file system supports it.
pub(crate) fn allocate(file: &File, offset: u64, length: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, FallocateFlags::empty(), offset, length)?)
}

/// Waits for any writeback in progress in this range, then starts writeback of the rest. This does not make the data
/// durable. Does nothing if the kernel or a sandbox does not provide the call.
pub(crate) fn write_back(file: &File, range: Range<u64>) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE;
    let (offset, length) = (range.start.cast_signed(), (range.end - range.start).cast_signed());
    // SAFETY: the descriptor is open, and the call does not access this process's memory.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), offset, length, flags) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM | libc::EOPNOTSUPP)) {
        Ok(())
    } else {
        Err(error)
    }
}

/// Returns whether an open file no longer has a name.
pub(crate) fn is_deleted(file: &File) -> io::Result<bool> {
    // `fstat` also reads the file's times. Since Linux 6.13, the next write then has to update the inode.
    match rustix::fs::statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::NLINK) {
        Err(rustix::io::Errno::NOSYS) => Ok(rustix::fs::fstat(file)?.st_nlink == 0),
        status => Ok(status?.stx_nlink == 0),
    }
}

/// Returns the current absolute path of an open directory.
pub(crate) fn path_of(directory: &File) -> io::Result<PathBuf> {
    std::fs::read_link(format!("/proc/self/fd/{}", directory.as_raw_fd()))
}

/// Requests a single large page for `memory`, which must be aligned to its length and not yet touched.
pub(super) fn prefer_large_page(memory: &mut [u8]) {
    // SAFETY: this advice does not change the memory's contents.
    let _ = unsafe { rustix::mm::madvise(memory.as_mut_ptr().cast(), memory.len(), rustix::mm::Advice::LinuxHugepage) };
}

/// Discards a signal that this thread blocks, if it is pending.
pub(super) fn discard_pending(signal: libc::c_int) {
    let no_wait = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call reads the set and the time, and writes nothing.
    unsafe { libc::sigtimedwait(&super::sys::set_of(signal), std::ptr::null_mut(), &no_wait) };
}
