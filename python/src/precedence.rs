//! Lets `evaluate` have the GIL before the tasks whose commands have just completed.
//!
//! Both become ready at the same moment. If the tasks ran first, the log would be idle until they had finished, and
//! they would then be idle during the commit. In the other order, they run while the next batch is being committed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use pyo3::Python;

/// Only a hint, which all groups in the process share.
static IS_CLAIMED: AtomicBool = AtomicBool::new(false);

/// Enough time for a thread to wake up and take the GIL.
const HANDOVER: Duration = Duration::from_micros(500);

/// Called before waiting for the GIL.
pub(crate) fn claim() {
    IS_CLAIMED.store(true, Ordering::Relaxed);
}

/// Called after getting it.
pub(crate) fn withdraw() {
    IS_CLAIMED.store(false, Ordering::Relaxed);
}

/// Hands the GIL to a thread that has claimed it. The interpreter returns it after at most one switch interval.
#[allow(clippy::disallowed_methods, reason = "the simulator has no event loop")]
pub(crate) fn give_way(py: Python<'_>) {
    if IS_CLAIMED.load(Ordering::Relaxed) {
        py.detach(|| {
            let began = Instant::now();
            while IS_CLAIMED.load(Ordering::Relaxed) && began.elapsed() < HANDOVER {
                std::thread::yield_now();
            }
        });
        withdraw();
    }
}
