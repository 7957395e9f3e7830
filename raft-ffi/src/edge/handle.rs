//! Opaque pointers to objects that the application owns.
//!
//! Each pointer refers to a *slot*, which holds a type tag and the object's address. The tag is checked before anything
//! else is read, because the application may pass a pointer that is NULL, of the wrong type or already released.
//!
//! Slots are never deallocated. Free slots are quarantined in a queue and reused only once the queue is long. A
//! released pointer therefore refers to a cleared tag, and reading that tag is valid, even under Valgrind. A pointer to
//! arbitrary memory cannot be detected.

use std::collections::VecDeque;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError, TryLockError};

/// Number of free slots that are quarantined before the oldest is reused.
const QUARANTINED_SLOTS: usize = 1024;

/// The address range in which a slot can be located.
const ADDRESSES: std::ops::Range<usize> = 4096..1 << 56;

/// Type tags. The values are random so that unrelated memory is unlikely to match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u64)]
pub(crate) enum Kind {
    /// `raft_error`
    Error = 0x7261_6674_9d3b_51e7,
    /// `raft_config`
    Config = 0x7261_6674_4c0a_86f1,
    /// `raft_members`
    Members = 0x7261_6674_e812_3bc5,
    /// `raft_result`
    Result = 0x7261_6674_0ff6_a92d,
    /// `raft_apply_results`
    Results = 0x7261_6674_b35c_6e1b,
    /// `raft_reply`
    Reply = 0x7261_6674_61d9_c843,
    /// `raft_snapshot_reader`
    SnapshotReader = 0x7261_6674_27e4_5f99,
    /// `raft_snapshot_files`
    SnapshotFiles = 0x7261_6674_7c1e_94b3,
    /// `raft_simulation_report`
    SimulationReport = 0x7261_6674_93e0_c75b,
    /// `raft_consistency_check`
    ConsistencyCheck = 0x7261_6674_d4b1_7e3d,
    /// `raft_snapshot_writer`
    SnapshotWriter = 0x7261_6674_58a7_c20f,
    /// `raft_kv_response`
    Answer = 0x7261_6674_a6f3_1d85,
}

/// A type that can be passed to the application as an opaque pointer.
pub(crate) trait Boxed: Sized {
    /// The type tag.
    const KIND: Kind;
}

/// The target of an opaque pointer.
#[derive(Default)]
#[repr(align(8))]
struct Slot {
    /// A [`Kind`], or 0 if the slot is free.
    kind: AtomicU64,
    value: AtomicPtr<()>,
}

static FREE: Mutex<VecDeque<&'static Slot>> = Mutex::new(VecDeque::new());

/// Whether this process was forked while another thread had locked [`FREE`], which therefore stays locked forever.
static IS_FREE_LOST: AtomicBool = AtomicBool::new(false);

/// Runs `step` on the queue of free slots. Returns `None` if the queue was lost in a fork.
fn with_free<R>(step: impl FnOnce(&mut VecDeque<&'static Slot>) -> R) -> Option<R> {
    watch_forks();
    if IS_FREE_LOST.load(Ordering::Relaxed) {
        return None;
    }
    Some(step(&mut FREE.lock().unwrap_or_else(PoisonError::into_inner)))
}

/// Installs the fork handler that sets [`IS_FREE_LOST`]. Threads that race may each install it, which is harmless,
/// whereas a `Once` could itself be locked during a fork.
fn watch_forks() {
    extern "C" fn in_child() {
        IS_FREE_LOST.store(matches!(FREE.try_lock(), Err(TryLockError::WouldBlock)), Ordering::Relaxed);
    }

    static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
    if !IS_INSTALLED.load(Ordering::Acquire) {
        // SAFETY: the handler uses only atomics and a futex.
        let status = unsafe { libc::pthread_atfork(None, None, Some(in_child)) };
        IS_INSTALLED.store(status == 0, Ordering::Release);
    }
}

impl Slot {
    /// Allocates a slot for `value`.
    fn of<T: Boxed>(value: *mut T) -> &'static Self {
        let used = with_free(|free| if free.len() > QUARANTINED_SLOTS { free.pop_front() } else { None }).flatten();
        let slot = used.unwrap_or_else(|| Box::leak(Box::default()));
        slot.value.store(value.cast(), Ordering::Relaxed);
        slot.kind.store(T::KIND as u64, Ordering::Release);
        slot
    }

    /// Returns the opaque pointer for the application.
    fn pointer<T>(&'static self) -> *mut T {
        ptr::from_ref(self).cast_mut().cast()
    }

    /// Frees the slot and returns its value, or `None` if the tag does not match. If threads race, only one succeeds.
    fn take<T: Boxed>(&'static self) -> Option<*mut T> {
        let value = self.value.load(Ordering::Relaxed);
        self.kind.compare_exchange(T::KIND as u64, 0, Ordering::AcqRel, Ordering::Relaxed).ok()?;
        // If the queue was lost in a fork, the 16-byte slot is leaked.
        with_free(|free| free.push_back(self));
        Some(value.cast())
    }
}

/// Returns the slot that `pointer` refers to, if its tag matches `T`.
///
/// # Safety
/// `pointer` must be readable, unless it is outside [`ADDRESSES`] or misaligned.
unsafe fn slot<T: Boxed>(pointer: *const T) -> Option<&'static Slot> {
    let slot = pointer.cast::<Slot>();
    if !ADDRESSES.contains(&pointer.addr()) || !slot.is_aligned() {
        return None;
    }
    // SAFETY: the caller guarantees that the pointer is readable, and slots are never deallocated.
    let slot = unsafe { &*slot };
    (slot.kind.load(Ordering::Acquire) == T::KIND as u64).then_some(slot)
}

/// Transfers ownership of `value` to the application and returns its opaque pointer.
pub(crate) fn own<T: Boxed>(value: T) -> *mut T {
    Slot::of(Box::into_raw(Box::new(value))).pointer()
}

/// Borrows the object that `pointer` refers to, or returns `None` if it is not a live `T`.
///
/// # Safety
/// `pointer` must be NULL or readable, and the object must not be released or modified while it is borrowed.
pub(crate) unsafe fn peek<'a, T: Boxed>(pointer: *const T) -> Option<&'a T> {
    // SAFETY: the tag shows that `own` or `Lent` created the value.
    unsafe { slot(pointer).map(|slot| &*slot.value.load(Ordering::Relaxed).cast::<T>()) }
}

/// Mutable version of [`peek`].
///
/// # Safety
/// Same as for [`peek`], and nothing else uses the object.
pub(crate) unsafe fn peek_mut<'a, T: Boxed>(pointer: *mut T) -> Option<&'a mut T> {
    // SAFETY: the tag shows that `own` or `Lent` created the value.
    unsafe { slot(pointer).map(|slot| &mut *slot.value.load(Ordering::Relaxed).cast::<T>()) }
}

/// Takes ownership back from the application. Returns `None` if `pointer` is not a live `T`.
///
/// # Safety
/// Same as for [`peek_mut`], and the application does not use the pointer again.
pub(crate) unsafe fn release<T: Boxed>(pointer: *mut T) -> Option<T> {
    // SAFETY: guaranteed by the caller.
    let value = unsafe { slot(pointer) }?.take::<T>()?;
    // SAFETY: the tag shows that `own` boxed the value.
    Some(*unsafe { Box::from_raw(value) })
}

/// An object that is valid during one callback.
pub(crate) struct Lent<T: Boxed> {
    value: *mut T,
    slot: &'static Slot,
}

impl<T: Boxed> Lent<T> {
    /// Lends a value.
    pub(crate) fn new(value: T) -> Self {
        let value = Box::into_raw(Box::new(value));
        Self { value, slot: Slot::of(value) }
    }

    /// Returns the opaque pointer to pass to the callback.
    pub(crate) fn pointer(&mut self) -> *mut T {
        self.slot.pointer()
    }

    /// Borrows the value after the callback has returned.
    pub(crate) fn value(&mut self) -> &mut T {
        // SAFETY: the value is live from `new` until `drop`, and the application does not use it after the callback.
        unsafe { &mut *self.value }
    }
}

impl<T: Boxed> Drop for Lent<T> {
    fn drop(&mut self) {
        self.slot.take::<T>();
        // SAFETY: `new` boxed the value.
        drop(unsafe { Box::from_raw(self.value) });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    struct Number(u32);
    impl Boxed for Number {
        const KIND: Kind = Kind::Error;
    }
    struct Other;
    impl Boxed for Other {
        const KIND: Kind = Kind::Config;
    }

    #[test]
    fn released_pointer_is_detected_after_other_allocations() {
        let released = own(Number(1));
        // SAFETY: all pointers are from `own`.
        unsafe {
            assert_eq!(peek(released).map(|number| number.0), Some(1));
            assert!(peek(released.cast::<Other>()).is_none());
            assert_eq!(release(released).map(|number| number.0), Some(1));
            for round in 0..100 {
                assert!(peek(released).is_none() && release(released).is_none(), "round {round}");
                assert_eq!(release(own(Number(round))).map(|number| number.0), Some(round));
            }
        }
    }

    #[test]
    fn a_slot_is_not_leaked_while_another_thread_uses_the_queue() {
        let (slot, (released, has_released)) = (Slot::of(ptr::null_mut::<Other>()), mpsc::channel());
        with_free(|_| {
            std::thread::spawn(move || released.send(slot.take::<Other>().is_some()));
            assert!(has_released.recv_timeout(Duration::from_millis(200)).is_err(), "the thread should wait");
        });
        assert_eq!(has_released.recv(), Ok(true));
    }

    #[test]
    fn a_child_that_inherits_the_locked_queue_can_use_handles() {
        with_free(|_| {
            // SAFETY: the child only allocates memory, and exits without running any destructors.
            unsafe {
                let child = libc::fork();
                if child == 0 {
                    libc::alarm(60);
                    libc::_exit(i32::from(release(own(Number(1))).is_none()));
                }
                let mut status = -1;
                assert_eq!((libc::waitpid(child, &raw mut status, 0), status), (child, 0));
            }
        })
        .unwrap();
    }

    #[test]
    fn bogus_pointers_are_detected() {
        for address in [0, 1, 8, 4097, 1 << 56, usize::MAX - 7, usize::MAX] {
            // SAFETY: each address is outside `ADDRESSES` or misaligned.
            assert!(unsafe { peek(ptr::without_provenance::<Number>(address)) }.is_none(), "{address}");
        }
    }
}
