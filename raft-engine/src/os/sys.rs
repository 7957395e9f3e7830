//! System calls that have no safe wrapper: signal masks, a clock, receiving into unused memory, and large pages.
//!
//! Each function here is safe to call with any arguments.

#![allow(unsafe_code)]

use std::io;
use std::marker::PhantomData;
use std::os::fd::BorrowedFd;
use std::thread::{Builder, JoinHandle};

use bytes::BytesMut;
use rustix::net::RecvFlags;

use super::system;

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

/// The time since the machine started. Unlike `Instant`, it also counts while the machine is suspended, except perhaps on FreeBSD.
pub fn boot_time() -> std::time::Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`. It goes through libc, so that valgrind and tools that fake clocks see it.
    let status = unsafe { libc::clock_gettime(system::BOOT_CLOCK, &raw mut time) };
    assert_eq!(status, 0, "the system has this clock");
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
            libc::pthread_sigmask(libc::SIG_BLOCK, &set_of(libc::SIGXFSZ), before.as_mut_ptr());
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
        system::discard_pending(libc::SIGXFSZ);
        // SAFETY: the call reads the set, and writes nothing.
        unsafe { libc::pthread_sigmask(libc::SIG_UNBLOCK, &set_of(libc::SIGXFSZ), std::ptr::null_mut()) };
    }
}

/// The set with only this signal.
pub(super) fn set_of(number: libc::c_int) -> libc::sigset_t {
    let mut signal = std::mem::MaybeUninit::uninit();
    // SAFETY: sigemptyset initialises the set.
    unsafe {
        libc::sigemptyset(signal.as_mut_ptr());
        libc::sigaddset(signal.as_mut_ptr(), number);
        signal.assume_init()
    }
}

/// Receives at most `most_bytes`, which must fit into the unused capacity of `buffer`, and appends them. Returns their
/// number: 0 at the end of the stream, or if `most_bytes` is 0.
pub(crate) fn receive(stream: BorrowedFd<'_>, buffer: &mut BytesMut, most_bytes: usize) -> io::Result<usize> {
    let count = {
        let unused = &mut buffer.spare_capacity_mut()[..most_bytes];
        let (filled, _) = rustix::net::recv(stream, unused, RecvFlags::empty())?.0;
        filled.len()
    };
    let length = buffer.len() + count;
    // SAFETY: the kernel has just filled `count` bytes behind the buffer's length, within its capacity.
    unsafe { buffer.set_len(length) };
    Ok(count)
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
        use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};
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
            system::prefer_large_page(std::slice::from_raw_parts_mut(page, Self::BYTES));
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
#[cfg(all(test, target_os = "linux"))]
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
