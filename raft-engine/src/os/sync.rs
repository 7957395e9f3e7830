//! Synchronization primitives for the queues between threads. They are defined in one place so that
//! `runtime/loom_tests.rs` can compile the queues a second time against loom's primitives for model checking.

pub(crate) use std::sync::{Condvar, Mutex, MutexGuard, atomic};
use std::sync::{LockResult, PoisonError};
use std::time::Duration;

/// Locks a mutex, ignoring poisoning. Code that holds these locks never calls the application, so an application panic
/// cannot interrupt an update.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    unpoisoned(mutex.lock())
}

/// Waits for a notification for up to about `timeout`, or forever if it is `None`. May wake spuriously.
pub(crate) fn wait<'a, T>(
    condition: &Condvar,
    guard: MutexGuard<'a, T>,
    timeout: Option<Duration>,
) -> MutexGuard<'a, T> {
    match timeout {
        Some(timeout) => condition.wait_timeout(guard, timeout).unwrap_or_else(PoisonError::into_inner).0,
        None => unpoisoned(condition.wait(guard)),
    }
}

/// Releases the mutex, waits for a notification or `timeout`, and locks the mutex again.
pub(crate) fn wait_briefly<'a, T>(
    _mutex: &'a Mutex<T>,
    condition: &Condvar,
    guard: MutexGuard<'a, T>,
    timeout: Duration,
) -> MutexGuard<'a, T> {
    wait(condition, guard, Some(timeout))
}

fn unpoisoned<T>(result: LockResult<T>) -> T {
    result.unwrap_or_else(PoisonError::into_inner)
}
