//! The portable POSIX implementation of `system`. `linux.rs` defines and documents the same items.

#![allow(unsafe_code)]

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::net::SocketAddr;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use rustix::fs::{self, AtFlags, Mode, OFlags, Stat};

pub(crate) const DIRECT: Option<OFlags> = None;

/// On macOS, `O_DSYNC` leaves data in the drive's cache, whereas `File::sync_data` flushes it.
pub(crate) const DIRECT_AND_DURABLE: Option<OFlags> = None;

/// On macOS, this clock advances while the machine sleeps. On FreeBSD, that depends on the release.
pub(super) const BOOT_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;

/// Large files are synced each time this many bytes have been written.
const WRITE_BACK_BYTES: u64 = 8 << 20;

/// A pipe that holds at most one byte. Both ends have the same lifetime, so a write never raises SIGPIPE.
pub(crate) struct Readiness {
    reading: PipeReader,
    writing: PipeWriter,
}

impl Readiness {
    pub(crate) fn new() -> io::Result<Self> {
        let (reading, writing) = io::pipe()?;
        fs::fcntl_setfl(&reading, OFlags::NONBLOCK)?;
        Ok(Self { reading, writing })
    }

    pub(crate) fn raise(&self) {
        let _ = (&self.writing).write_all(&[1]);
    }

    pub(crate) fn lower(&self) {
        let _ = (&self.reading).read(&mut [0]);
    }

    pub(crate) fn descriptor(&self) -> BorrowedFd<'_> {
        self.reading.as_fd()
    }
}

/// Does nothing, because macOS lacks `posix_fallocate` and ZFS rejects it. A full disk is detected on write.
pub(crate) fn allocate(_: &File, _offset: u64, _length: u64) -> io::Result<()> {
    Ok(())
}

/// Uses plain `fsync`, which on macOS does not wait for the drive to flush its cache.
pub(crate) fn write_back(file: &File, range: Range<u64>) -> io::Result<()> {
    if range.start / WRITE_BACK_BYTES != range.end / WRITE_BACK_BYTES {
        rustix::io::retry_on_intr(|| fs::fsync(file))?;
    }
    Ok(())
}

pub(crate) fn is_deleted(file: &File) -> io::Result<bool> {
    Ok(fs::fstat(file)?.st_nlink == 0)
}

/// Looks for the directory in its parent, and so on up to the root, as `getcwd` once did.
pub(crate) fn path_of(directory: &File) -> io::Result<PathBuf> {
    let parent = fs::openat(directory, "..", OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let own = fs::fstat(directory)?;
    let is_own = |other: Stat| (other.st_dev, other.st_ino) == (own.st_dev, own.st_ino);
    if is_own(fs::fstat(&parent)?) {
        return Ok("/".into());
    }

    for entry in fs::Dir::read_from(&parent)? {
        let entry = entry?;
        if fs::statat(&parent, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW).is_ok_and(is_own) {
            let name = Path::new(OsStr::from_bytes(entry.file_name().to_bytes()));
            return Ok(path_of(&parent.into())?.join(name));
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

pub(super) fn prefer_large_page(_: &mut [u8]) {}

/// macOS lacks `sigtimedwait`.
pub(super) fn discard_pending(signal: libc::c_int) {
    // A process-directed signal may appear pending to every thread. Without this lock, a second thread could wait for
    // it forever.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let is_pending = || {
        let mut pending = super::sys::set_of(signal);
        // SAFETY: the calls use only this set.
        unsafe { libc::sigpending(&raw mut pending) == 0 && libc::sigismember(&raw const pending, signal) == 1 }
    };
    if let Some(_turn) = is_pending().then(|| ONE_AT_A_TIME.lock())
        && is_pending()
    {
        // SAFETY: the call reads the set, and writes the number.
        unsafe { libc::sigwait(&super::sys::set_of(signal), &mut 0) };
    }
}

pub(crate) fn socket_owner(_local: SocketAddr, _remote: Option<SocketAddr>) -> io::Result<Option<u32>> {
    Ok(None)
}
