//! System calls that have no safe wrapper: signal masks, receiving into unused memory, listening for peers that
//! speak first, and large pages.
//!
//! Only this file and `forks.rs` have `unsafe` code in this crate. Each function here is safe to call with any
//! arguments.

#![allow(unsafe_code)]

use std::io;
use std::marker::PhantomData;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::thread::{Builder, JoinHandle};

use bytes::BytesMut;
use rustix::net::RecvFlags;

/// Starts a thread of the library. It has a name, and blocks all signals, so that the host's signal handlers run only
/// on the host's threads. The name has at most 15 bytes.
///
/// # Errors
/// The system cannot start a thread.
pub fn spawn(name: &'static str, body: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    debug_assert!(name.len() <= 15, "the kernel truncates longer names");
    // SAFETY: both sets are local, and sigfillset and pthread_sigmask initialise them before they are read. The mask of
    // this thread is restored below, even if the spawn fails.
    unsafe {
        let mut all = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
        let mut before = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
        libc::sigfillset(all.as_mut_ptr());
        let status = libc::pthread_sigmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr());
        if status != 0 {
            return Err(io::Error::from_raw_os_error(status));
        }
        let thread = Builder::new().name(name.into()).spawn(body);
        libc::pthread_sigmask(libc::SIG_SETMASK, before.as_ptr(), std::ptr::null_mut());
        thread
    }
}

/// The time since the machine started (`CLOCK_BOOTTIME`). Unlike `Instant`, it also counts while the machine is suspended.
pub fn boot_time() -> std::time::Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`. It goes through libc, so that valgrind and tools that fake clocks see it.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
    assert_eq!(status, 0, "every Linux since 2.6.39 has this clock");
    std::time::Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// While this exists, a write of this thread beyond the process's limit of file length (RLIMIT_FSIZE) fails, but does not end
/// the process. For calls that write files on a thread of the host. The threads of the library block all signals anyway.
pub(crate) struct SurvivesFileLimit {
    is_blocked_by_host: bool,
    /// The mask of signals belongs to a thread.
    _thread: PhantomData<*const ()>,
}

impl SurvivesFileLimit {
    pub(crate) fn new() -> Self {
        let mut before = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
        // SAFETY: pthread_sigmask initialises the set before it is read. It fails only for invalid arguments.
        let is_blocked_by_host = unsafe {
            libc::pthread_sigmask(libc::SIG_BLOCK, &file_limit_signal(), before.as_mut_ptr());
            libc::sigismember(before.as_ptr(), libc::SIGXFSZ) == 1
        };
        Self { is_blocked_by_host, _thread: PhantomData }
    }
}

impl Drop for SurvivesFileLimit {
    fn drop(&mut self) {
        if self.is_blocked_by_host {
            return;
        }
        let signal = file_limit_signal();
        let at_once = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the calls read the set and the time, and write nothing. The first one discards the signal if it waits.
        unsafe {
            libc::sigtimedwait(&signal, std::ptr::null_mut(), &at_once);
            libc::pthread_sigmask(libc::SIG_UNBLOCK, &signal, std::ptr::null_mut());
        }
    }
}

/// The set with only the signal for a file that would become too long.
fn file_limit_signal() -> libc::sigset_t {
    let mut signal = std::mem::MaybeUninit::uninit();
    // SAFETY: sigemptyset initialises the set.
    unsafe {
        libc::sigemptyset(signal.as_mut_ptr());
        libc::sigaddset(signal.as_mut_ptr(), libc::SIGXFSZ);
        signal.assume_init()
    }
}

/// Receives into the unused capacity of `buffer`, and appends what arrived. Returns the number of bytes: 0 at the end
/// of the stream, or if there is no unused capacity.
pub(crate) fn receive(stream: BorrowedFd<'_>, buffer: &mut BytesMut) -> io::Result<usize> {
    let count = {
        let (filled, _) = rustix::net::recv(stream, buffer.spare_capacity_mut(), RecvFlags::empty())?.0;
        filled.len()
    };
    let length = buffer.len() + count;
    // SAFETY: the kernel has just filled `count` bytes behind the buffer's length, within its capacity.
    unsafe { buffer.set_len(length) };
    Ok(count)
}

/// Waits for the bytes in this range of a file that are on their way to the disk, and sends off the others. Makes nothing durable.
/// Does nothing where the system or a sandbox lacks the call.
pub(crate) fn write_back(file: &std::fs::File, range: std::ops::Range<u64>) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE;
    let (offset, length) = (range.start.cast_signed(), (range.end - range.start).cast_signed());
    // SAFETY: the descriptor is open, and the call touches no memory of this process.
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

/// Makes the system keep new connections to itself until their first bytes arrive, or for about a second. A flood of silent
/// connections then costs this process little. Without this, a listener works all the same.
pub(crate) fn wait_for_first_bytes(listener: BorrowedFd<'_>) {
    let seconds: libc::c_int = 1;
    let (value, length) = ((&raw const seconds).cast(), size_of_val(&seconds) as libc::socklen_t);
    // SAFETY: the descriptor is open, and the call reads an integer of that length.
    let _ = unsafe { libc::setsockopt(listener.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_DEFER_ACCEPT, value, length) };
}

/// Memory in one piece, also for the disk. A buffer from the allocator is scattered over small pages, and a direct write
/// of a megabyte from it takes nearly twice as long.
pub(crate) struct LargePage {
    start: std::ptr::NonNull<u8>,
}

// SAFETY: the memory belongs to this value alone.
unsafe impl Send for LargePage {}

impl LargePage {
    /// How many bytes fit.
    pub(crate) const BYTES: usize = 2 << 20;

    /// Asks the system for a large page. If it has none, the memory works all the same. `None` if there is no memory.
    pub(crate) fn new() -> Option<Self> {
        use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};
        let (protection, flags) = (ProtFlags::READ | ProtFlags::WRITE, MapFlags::PRIVATE);
        // SAFETY: the mapping is new, so nothing else refers to it. Twice the length holds an aligned page; the rest is
        // given back, and nothing refers to that either.
        unsafe {
            let start = mmap_anonymous(std::ptr::null_mut(), 2 * Self::BYTES, protection, flags).ok()?.cast::<u8>();
            let before = start.align_offset(Self::BYTES);
            let page = start.add(before);
            if before > 0 {
                let _ = munmap(start.cast(), before);
            }
            let _ = munmap(page.add(Self::BYTES).cast(), Self::BYTES - before);
            let _ = madvise(page.cast(), Self::BYTES, Advice::LinuxHugepage);
            Some(Self { start: std::ptr::NonNull::new(page)? })
        }
    }

    /// The first `length` bytes, at most [`LargePage::BYTES`].
    pub(crate) fn first(&mut self, length: usize) -> &mut [u8] {
        assert!(length <= Self::BYTES, "a large page is shorter than {length} bytes");
        // SAFETY: the mapping has that length, is initialised with zeros, and belongs to this value alone, which the
        // result borrows.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), length) }
    }
}

impl Drop for LargePage {
    fn drop(&mut self) {
        // SAFETY: the mapping belongs to this value, and no write from it is in flight.
        let _ = unsafe { rustix::mm::munmap(self.start.as_ptr().cast(), Self::BYTES) };
    }
}

/// Makes a system call fail with this error on this thread, and on all that it starts.
#[cfg(test)]
pub(crate) fn refuse(call: libc::c_long, error: i32) {
    let instruction = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut filter = [
        // The number of the system call is the first field of `seccomp_data`.
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, call as u32),
        instruction(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ERRNO | error as u32),
        instruction(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let program = libc::sock_fprog { len: 4, filter: filter.as_mut_ptr() };
    // SAFETY: both calls change only what this thread may do, and the kernel copies the program.
    unsafe {
        assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize), 0);
        assert_eq!(libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER as usize, &raw const program), 0);
    }
}
