//! What all requests to a group have in common: the two classes of functions, *submitting* and *waiting*.
//!
//! A failure here means that the request did not reach the engine. So it is certainly not applied, unless the failure
//! has an outcome of its own.

use std::sync::Arc;

use raft_engine::Group;

use crate::edge::call::{entry, refuse_in_callback, store_result};
use crate::edge::live::{self, LiveGroup, raft_group};
use crate::error::{Failure, RAFT_OUTCOME_NONE, RAFT_OUTCOME_NOT_APPLIED, raft_error};

/// As [`entry`], for a function that makes a request. So every failure has an outcome.
///
/// # Safety
/// `error` is NULL or may be written.
pub(crate) unsafe fn request_entry(error: *mut *mut raft_error, body: impl FnOnce() -> Result<(), Failure>) -> i32 {
    let not_applied = |failure: Failure| match failure.outcome() {
        RAFT_OUTCOME_NONE => failure.with_outcome(RAFT_OUTCOME_NOT_APPLIED),
        _ => failure,
    };
    // SAFETY: the caller vouches for `error`.
    unsafe { entry(error, || body().map_err(not_applied)) }
}

/// The group of a submitting function, if completions can reach the host.
pub(crate) fn for_submitting(group: *mut raft_group) -> Result<Arc<LiveGroup>, Failure> {
    let group = live::group(group)?;
    group.refuse_without_completions()?;
    Ok(group)
}

/// The group of the waiting function `call`, if this thread may wait.
pub(crate) fn for_waiting(call: &str, group: *mut raft_group) -> Result<Arc<LiveGroup>, Failure> {
    let group = live::group(group)?;
    refuse_in_callback(call)?;
    Ok(group)
}

/// A submitting function: gives the request to the engine and returns.
///
/// # Safety
/// `error` is NULL or may be written.
pub(crate) unsafe fn submit(
    group: *mut raft_group,
    error: *mut *mut raft_error,
    ask: impl FnOnce(&Group) -> Result<(), Failure>,
) -> i32 {
    // SAFETY: the caller vouches for `error`.
    unsafe { request_entry(error, || ask(&for_submitting(group)?.group)) }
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
    // SAFETY: the caller vouches for `error`.
    unsafe { request_entry(error, || ask(&for_waiting(call, group)?.group)) }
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
    // SAFETY: the caller vouches for both.
    unsafe { request_entry(error, || store_result(out, 0, || ask(&for_waiting(call, group)?.group))) }
}
