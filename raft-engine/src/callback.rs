//! Calls into the host. The thread is marked during a callback, so that the library can refuse calls that would wait
//! for the callback itself. Panics are caught, so that a panic in a callback harms nothing else.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    /// How many callbacks are running on this thread, one inside the other.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// Whether this thread is in a callback, of any server.
pub fn is_in_callback() -> bool {
    DEPTH.get() > 0
}

/// Calls the host, and marks the thread as being in a callback.
///
/// # Errors
/// The message of a panic.
pub(crate) fn call<R>(callback: impl FnOnce() -> R) -> Result<R, String> {
    DEPTH.set(DEPTH.get() + 1);
    let result = caught(callback);
    DEPTH.set(DEPTH.get() - 1);
    result
}

/// Calls code that may panic because of a defect.
///
/// # Errors
/// The message of the panic.
pub(crate) fn caught<R>(call: impl FnOnce() -> R) -> Result<R, String> {
    // After a panic, the callers drop everything that the call may have left half changed, or never use it again.
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| format!("panicked: {}", message(&*panic)))
}

fn message(panic: &(dyn Any + Send)) -> &str {
    if let Some(message) = panic.downcast_ref::<&str>() {
        message
    } else if let Some(message) = panic.downcast_ref::<String>() {
        message
    } else {
        "no message"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_reported_and_ends_the_callback() {
        assert_eq!(call(|| -> () { panic!("here: {}", 1) }), Err("panicked: here: 1".into()));
        assert!(!is_in_callback());
        assert_eq!(call(is_in_callback), Ok(true));
    }
}
