//! Makes the ordinary, uninstrumented library usable in an application that runs under ThreadSanitizer.
//!
//! The sanitizer cannot see the locks and atomics inside the library. Left alone, it would report a race whenever the
//! library passes the application's data to another thread, and for the library's own calls to `malloc` and `memcpy`,
//! which it intercepts. Two annotations are therefore made whenever control crosses the ABI:
//!
//! - Memory accesses are ignored while a thread runs library code, and checked while it runs application code.
//! - Entering the library is a release, and leaving it is an acquire. Every ordering that the library provides between
//!   two pieces of application code runs through one crossing of each kind, so the sanitizer sees all of them.
//!
//! The annotations are looked up in the process once. Without the sanitizer, a crossing costs a load and a branch. An
//! instrumented build (`tests/sanitizers`) does not use them, because they would hide the library's own races.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::mem::transmute;
use std::ptr;
use std::sync::OnceLock;

type Synchronize = unsafe extern "C" fn(address: *const u8);
type Annotate = unsafe extern "C" fn(file: *const c_char, line: c_int);

/// The sanitizer's entry points.
struct Runtime {
    acquire: Synchronize,
    release: Synchronize,
    begin_ignoring: Annotate,
    end_ignoring: Annotate,
}

/// The sanitizer identifies a synchronization object by its address. This one orders calls and callbacks.
static CALLS: u8 = 0;
/// Orders the callbacks that write a snapshot. They do not acquire [`CALLS`], because they run concurrently with
/// `apply`, and a race between the two must be reported.
static SNAPSHOTS: u8 = 0;

thread_local! {
    static IS_IGNORING: Cell<bool> = const { Cell::new(false) };
    static IS_LIBRARY_THREAD: Cell<bool> = const { Cell::new(false) };
}

#[inline]
fn runtime() -> Option<&'static Runtime> {
    static RUNTIME: OnceLock<Option<Runtime>> = OnceLock::new();
    if cfg!(instrumented) { None } else { RUNTIME.get_or_init(find_runtime).as_ref() }
}

fn find_runtime() -> Option<Runtime> {
    // SAFETY: these are the signatures that the sanitizers of GCC and Clang declare.
    let runtime = unsafe {
        Runtime {
            acquire: transmute::<*mut c_void, Synchronize>(find_symbol(c"__tsan_acquire")?),
            release: transmute::<*mut c_void, Synchronize>(find_symbol(c"__tsan_release")?),
            // Despite their names, these affect reads as well.
            begin_ignoring: transmute::<*mut c_void, Annotate>(find_symbol(c"AnnotateIgnoreWritesBegin")?),
            end_ignoring: transmute::<*mut c_void, Annotate>(find_symbol(c"AnnotateIgnoreWritesEnd")?),
        }
    };

    raft_engine::service::wrap_threads(|body| {
        IS_LIBRARY_THREAD.set(true);
        let _library = Scope::unsynchronized();
        body();
    });
    Some(runtime)
}

fn find_symbol(name: &CStr) -> Option<*mut c_void> {
    // SAFETY: the name is NUL-terminated.
    let address = unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
    if address.is_null() {
        // SAFETY: the call has no arguments. It clears the error, which the application would otherwise find.
        unsafe { libc::dlerror() };
        return None;
    }
    Some(address)
}

impl Runtime {
    fn acquire(&self, objects: Objects) {
        // SAFETY: the sanitizer uses only the address.
        objects.iter().for_each(|object| unsafe { (self.acquire)(*object) });
    }

    fn release(&self, objects: Objects) {
        // SAFETY: as above.
        objects.iter().for_each(|object| unsafe { (self.release)(*object) });
    }

    /// Starts or stops ignoring this thread's memory accesses, and returns whether they were ignored before.
    fn set_ignoring(&self, is_ignoring: bool) -> bool {
        let was_ignoring = IS_IGNORING.replace(is_ignoring);
        if is_ignoring != was_ignoring {
            let annotate = if is_ignoring { self.begin_ignoring } else { self.end_ignoring };
            // SAFETY: the source location is optional, and the flag keeps the two calls balanced.
            unsafe { annotate(ptr::null(), 0) };
        }
        was_ignoring
    }
}

/// Synchronization objects.
type Objects = &'static [&'static u8];

static ONLY_CALLS: [&u8; 1] = [&CALLS];
static ONLY_SNAPSHOTS: [&u8; 1] = [&SNAPSHOTS];
static BOTH: [&u8; 2] = [&CALLS, &SNAPSHOTS];

/// A stretch of library or application code on the current thread. Dropping it crosses back.
pub(crate) struct Scope {
    /// What to do when the scope ends, or `None` without the sanitizer.
    exit: Option<Crossing>,
    _thread: PhantomData<*const ()>,
}

/// The annotations for one crossing of the ABI.
struct Crossing {
    release: Objects,
    acquire: Objects,
    is_ignoring: bool,
}

impl Crossing {
    /// Makes the annotations, and returns whether accesses were ignored before.
    #[cold]
    fn annotate(&self, runtime: &Runtime) -> bool {
        runtime.release(self.release);
        runtime.acquire(self.acquire);
        runtime.set_ignoring(self.is_ignoring)
    }
}

impl Scope {
    /// An exported function, which may pass data to other threads or wait for them.
    #[inline]
    pub(crate) fn call() -> Self {
        Self::library(&ONLY_CALLS)
    }

    /// Library code that does not order application code, such as a function that frees a result. Leaving out the
    /// synchronization lets the sanitizer find more of the application's races.
    #[inline]
    pub(crate) fn unsynchronized() -> Self {
        Self::library(&[])
    }

    /// A callback.
    #[inline]
    pub(crate) fn callback() -> Self {
        Self::application(&ONLY_CALLS, &ONLY_CALLS)
    }

    /// The callback that begins a snapshot, which happens before the callbacks that write it.
    pub(crate) fn snapshot_begin() -> Self {
        Self::application(&ONLY_CALLS, &BOTH)
    }

    /// A callback that writes or releases a snapshot. On an application thread, it takes turns with the others.
    pub(crate) fn snapshot_step() -> Self {
        Self::application(if IS_LIBRARY_THREAD.get() { &ONLY_SNAPSHOTS } else { &BOTH }, &BOTH)
    }

    #[inline]
    fn library(objects: Objects) -> Self {
        Self::enter(Crossing { release: objects, acquire: &[], is_ignoring: true }, &[], objects)
    }

    #[inline]
    fn application(acquired: Objects, released: Objects) -> Self {
        Self::enter(Crossing { release: &[], acquire: acquired, is_ignoring: false }, released, &[])
    }

    /// Annotates `entry` now. `release` and `acquire` are for the end of the scope.
    #[inline]
    fn enter(entry: Crossing, release: Objects, acquire: Objects) -> Self {
        let exit = runtime().map(|runtime| Crossing { release, acquire, is_ignoring: entry.annotate(runtime) });
        Self { exit, _thread: PhantomData }
    }
}

impl Drop for Scope {
    #[inline]
    fn drop(&mut self) {
        if let Some(exit) = &self.exit
            && let Some(runtime) = runtime()
        {
            exit.annotate(runtime);
        }
    }
}
