//! What all requests to a group have in common: the two classes of functions, *submitting* and *waiting*.
//!
//! A failure here means that the request was not handed on. So it is certainly not applied, unless the failure has an
//! outcome of its own.

use raft_engine::Group;

use crate::edge::call::{entry, refuse_in_callback, store};
use crate::edge::live::{self, raft_group};
use crate::error::{Failure, raft_error};
use crate::propose::not_applied;

/// A submitting function: hands the request on and returns.
///
/// # Safety
/// `error` is NULL or may be written.
pub(crate) unsafe fn submit(
    group: *mut raft_group,
    error: *mut *mut raft_error,
    ask: impl FnOnce(&Group) -> Result<(), Failure>,
) -> i32 {
    let body = || {
        let group = live::group(group)?;
        group.refuse_without_completions()?;
        ask(&group.group)
    };
    // SAFETY: the caller vouches for `error`.
    unsafe { entry(error, || body().map_err(not_applied)) }
}

/// A waiting function, named `call`: returns when the request has ended.
///
/// # Safety
/// `error` is NULL or may be written.
pub(crate) unsafe fn wait(
    call: &str,
    group: *mut raft_group,
    error: *mut *mut raft_error,
    ask: impl FnOnce(&Group) -> Result<(), Failure>,
) -> i32 {
    let body = || {
        let group = live::group(group)?;
        refuse_in_callback(call)?;
        ask(&group.group)
    };
    // SAFETY: the caller vouches for `error`.
    unsafe { entry(error, || body().map_err(not_applied)) }
}

/// As [`wait`], for a request whose result is a number. It goes to `out`, which is 0 after a failure.
///
/// # Safety
/// `out` and `error` are each NULL or may be written.
pub(crate) unsafe fn wait_for_number(
    call: &str,
    group: *mut raft_group,
    out: *mut u64,
    error: *mut *mut raft_error,
    ask: impl FnOnce(&Group) -> Result<u64, Failure>,
) -> i32 {
    let body = || {
        // SAFETY: the caller vouches for `out`.
        unsafe { store(out, 0) };
        let group = live::group(group)?;
        refuse_in_callback(call)?;
        let number = ask(&group.group)?;
        // SAFETY: as above.
        unsafe { store(out, number) };
        Ok(())
    };
    // SAFETY: the caller vouches for `error`.
    unsafe { entry(error, || body().map_err(not_applied)) }
}
