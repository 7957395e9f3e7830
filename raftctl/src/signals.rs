//! Handles SIGTERM and SIGINT. Only `raftctl` does this, because the library never installs signal handlers.
//!
//! The default action is not enough in a container, where the kernel discards any signal that process 1 does not
//! handle.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

const SIGNALS: [i32; 2] = [SIGINT, SIGTERM];

/// The exit code that shells report for a process that `signal` has terminated.
fn interrupted_by(signal: i32) -> i32 {
    128 + signal
}

/// Makes a signal interrupt the command, even in process 1.
pub(crate) fn interrupt() -> io::Result<()> {
    if std::process::id() == 1 { exit_with(interrupted_by) } else { Ok(()) }
}

/// Makes a signal exit successfully. This is for a service that has nothing to close.
pub(crate) fn exit() -> io::Result<()> {
    exit_with(|_| 0)
}

/// Returns a flag that the first signal sets. A second signal interrupts the command, in case its shutdown hangs.
pub(crate) fn shutdown_flag() -> io::Result<Arc<AtomicBool>> {
    let is_set = Arc::new(AtomicBool::new(false));
    for signal in SIGNALS {
        // Handlers run in the order of registration, so the first signal finds the flag unset.
        flag::register_conditional_shutdown(signal, interrupted_by(signal), is_set.clone())?;
        flag::register(signal, is_set.clone())?;
    }
    Ok(is_set)
}

fn exit_with(code: fn(i32) -> i32) -> io::Result<()> {
    for signal in SIGNALS {
        flag::register_conditional_shutdown(signal, code(signal), Arc::new(AtomicBool::new(true)))?;
    }
    Ok(())
}
