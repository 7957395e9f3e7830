//! Effects, which the `evaluate` callback gives to commands.

use std::ffi::c_void;

use crate::edge::call::{argument, array, callback_helper};
use crate::edge::handle;
use crate::state_machine::{Collecting, not_lent, raft_apply_results};

/// Sets the bytes that every server receives in `apply` for a command. The data is copied. If you do not set an effect,
/// or it is empty, the command does not reach `apply`.
///
/// - `position`: the command's position in the array passed to `evaluate`. A tick may have several effects. Set them at
///   positions 0, 1, 2 and so on. Each has the tick's revision plus its position.
/// - `data`, `length`: the effect. The limit is 256 MiB, for a command or for all effects of a tick together.
///
/// Call only from `evaluate`, on the callback's thread.
///
/// Errors: RAFT_ERR_ARGUMENT (`position` is out of range, or the effect is too large, which fails the command).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_apply_results_set_effect(
    results: *mut raft_apply_results,
    position: usize,
    data: *const c_void,
    length: usize,
) -> i32 {
    let data = data.cast::<u8>();
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let (results, data) = unsafe {
            (handle::peek_mut(results).ok_or_else(|| not_lent("raft_apply_results"))?, array(data, length, "data")?)
        };
        let Collecting::Evaluate(batch) = &mut results.batch else {
            return Err(argument("only `evaluate` can set an effect"));
        };
        batch.set_effect(position, data).map_err(argument)
    };

    callback_helper(body)
}
