//! Panics inside a run: caught and reported, never printed.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Once;

thread_local! {
    /// The text and place of this thread's last panic. `None` if the thread runs no simulation.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs a closure. Returns a panic in it as a text with its place, and prints nothing. Endpoints catch the panics of
/// their Raft instances and report them in events, without a text: `caught_panic` has it.
///
/// # Errors
/// The text of the panic.
pub fn catching<R>(run: impl FnOnce() -> R) -> Result<R, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let others = take_hook();
        set_hook(Box::new(move |info| {
            let is_ours =
                PANIC.with_borrow_mut(|panic| panic.as_mut().map(|panic| *panic = info.to_string()).is_some());
            if !is_ours {
                others(info);
            }
        }));
    });
    let outer = PANIC.replace(Some(String::new()));
    let result = catch_unwind(AssertUnwindSafe(run));
    let panic = PANIC.replace(outer).unwrap_or_default();
    result.map_err(|_| panic)
}

/// The text and place of the last panic that was caught within [`catching`], if there was one.
pub(crate) fn caught_panic() -> Option<String> {
    PANIC.with_borrow(|panic| panic.clone().filter(|text| !text.is_empty()))
}
