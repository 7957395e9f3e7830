//! Safe wrappers for signal masks, the boot clock, receiving into uninitialized memory, and large pages.
//!
//! Each function here is safe to call with any arguments.

#![allow(unsafe_code)]

use std::io;
use std::marker::PhantomData;
use std::os::fd::BorrowedFd;
use std::sync::OnceLock;
use std::thread::{Builder, JoinHandle};

use bytes::BytesMut;
use rustix::net::RecvFlags;

use super::system;

/// Callbacks run on library threads, and may expect the stack that a thread usually has on Linux. Rust's default is a
/// quarter of that. Only the pages that are used occupy memory.
const STACK_BYTES: usize = 8 << 20;

/// A function that runs the body of a thread.
type ThreadWrapper = fn(Box<dyn FnOnce()>);

static THREAD_WRAPPER: OnceLock<ThreadWrapper> = OnceLock::new();

/// Runs every library thread that is spawned from now on inside `wrapper`. Only the first call has an effect. The C ABI
/// uses this to announce the threads to ThreadSanitizer.
pub fn wrap_threads(wrapper: ThreadWrapper) {
    THREAD_WRAPPER.get_or_init(|| wrapper);
}

/// Spawns a named library thread with all signals blocked, so that the application's signal handlers run only on its
/// own threads. `name` must not exceed 15 bytes.
///
/// # Errors
/// Fails if the operating system cannot create the thread.
pub fn spawn(name: &'static str, body: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    debug_assert!(name.len() <= 15, "the kernel truncates longer names");
    let body = move || match THREAD_WRAPPER.get() {
        Some(wrapper) => wrapper(Box::new(body)),
        None => body(),
    };

    // SAFETY: both sets are local, and sigfillset and pthread_sigmask initialize them before they are read. This
    // thread's mask is restored below, even if the spawn fails.
    unsafe {
        let mut all = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
        let mut before = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
        libc::sigfillset(all.as_mut_ptr());
        let status = libc::pthread_sigmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr());
        if status != 0 {
            return Err(io::Error::from_raw_os_error(status));
        }

        let thread = Builder::new().name(name.into()).stack_size(STACK_BYTES).spawn(body);
        libc::pthread_sigmask(libc::SIG_SETMASK, before.as_ptr(), std::ptr::null_mut());
        thread
    }
}

/// Returns the time since boot. Unlike `Instant`, it includes time spent suspended, except possibly on FreeBSD.
pub fn boot_time() -> std::time::Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`. It goes through libc, so that valgrind and tools that fake clocks see it.
    let status = unsafe { libc::clock_gettime(system::BOOT_CLOCK, &raw mut time) };
    assert_eq!(status, 0, "the boot clock must be available");
    std::time::Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// While this guard exists, a write by this thread that exceeds the file size limit (RLIMIT_FSIZE) fails instead of
/// killing the process. It is needed when writing files on an application thread; library threads already block all
/// signals.
pub(crate) struct SurvivesFileLimit {
    is_blocked_by_host: bool,
    /// Signal masks are per thread, so the guard must not be `Send`.
    _thread: PhantomData<*const ()>,
}

impl SurvivesFileLimit {
    pub(crate) fn new() -> Self {
        let mut before = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
        // SAFETY: pthread_sigmask initializes the set before it is read. It fails only for invalid arguments.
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

/// Returns a signal set that contains only this signal.
pub(super) fn set_of(number: libc::c_int) -> libc::sigset_t {
    let mut signal = std::mem::MaybeUninit::uninit();
    // SAFETY: sigemptyset initializes the set.
    unsafe {
        libc::sigemptyset(signal.as_mut_ptr());
        libc::sigaddset(signal.as_mut_ptr(), number);
        signal.assume_init()
    }
}

/// Appends up to `max_bytes` received bytes to `buffer`, which must have that much spare capacity. Returns the number
/// of bytes received, which is 0 at the end of the stream or if `max_bytes` is 0.
pub(crate) fn receive(stream: BorrowedFd<'_>, buffer: &mut BytesMut, max_bytes: usize) -> io::Result<usize> {
    let count = {
        let unused = &mut buffer.spare_capacity_mut()[..max_bytes];
        let (filled, _) = rustix::net::recv(stream, unused, RecvFlags::empty())?.0;
        filled.len()
    };
    let length = buffer.len() + count;
    // SAFETY: the kernel has just filled `count` bytes past the buffer's length, within its capacity.
    unsafe { buffer.set_len(length) };
    Ok(count)
}

/// Physically contiguous memory for direct I/O. A heap buffer is scattered across small pages, which makes a
/// one-megabyte direct write take nearly twice as long.
///
/// The memory is mapped through libc, because ThreadSanitizer does not see the system calls of rustix, and would report
/// a race whenever the kernel reuses an address.
pub(crate) struct LargePage {
    start: std::ptr::NonNull<u8>,
}

// SAFETY: this value owns the memory exclusively.
unsafe impl Send for LargePage {}

impl LargePage {
    /// The capacity in bytes.
    pub(crate) const BYTES: usize = 2 << 20;

    /// Allocates a large page, falling back to regular pages if none is available. Returns `None` if out of memory.
    pub(crate) fn new() -> Option<Self> {
        let (protection, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANON);
        // SAFETY: the mapping is new, so nothing else refers to it. A mapping of twice the size always contains an
        // aligned page. The excess is unmapped, and nothing refers to that either.
        unsafe {
            let start = libc::mmap(std::ptr::null_mut(), 2 * Self::BYTES, protection, flags, -1, 0);
            let start = (start != libc::MAP_FAILED).then_some(start.cast::<u8>())?;
            let before = start.align_offset(Self::BYTES);
            let page = start.add(before);
            if before > 0 {
                libc::munmap(start.cast(), before);
            }
            libc::munmap(page.add(Self::BYTES).cast(), Self::BYTES - before);
            system::prefer_large_page(std::slice::from_raw_parts_mut(page, Self::BYTES));
            Some(Self { start: std::ptr::NonNull::new(page)? })
        }
    }

    /// The first `length` bytes, at most [`LargePage::BYTES`].
    pub(crate) fn first(&mut self, length: usize) -> &mut [u8] {
        assert!(length <= Self::BYTES, "{length} bytes do not fit in a large page");
        // SAFETY: the mapping is large enough, is zero-initialized, and is owned exclusively by `self`, which the
        // result borrows.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), length) }
    }
}

impl Drop for LargePage {
    fn drop(&mut self) {
        // SAFETY: the mapping belongs to this value, and no write from it is in flight.
        unsafe { libc::munmap(self.start.as_ptr().cast(), Self::BYTES) };
    }
}

/// Makes a system call fail with `error` on this thread and on every thread that it spawns.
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
