//! Lets idle groups find out whether a stalled state machine affects them.
//!
//! Groups usually share the thread that runs their callbacks, but the endpoint does not know which ones do. A group
//! without work would therefore remain ready, and keep its leadership, although it cannot serve. When one group stalls,
//! every group pings its state machine.

use std::time::Duration;

use crate::types::Time;

/// Whether the groups have to be pinged.
#[derive(Debug, Default)]
pub(crate) struct Stalls {
    is_new: bool,
    /// Stalls before this time are ignored, because the last pings have probably caused them.
    ignored_until: Time,
}

impl Stalls {
    /// Records that a group has stalled. Further stalls are ignored for `pause`.
    pub(crate) fn report(&mut self, now: Time, pause: Duration) {
        if now >= self.ignored_until {
            (self.is_new, self.ignored_until) = (true, now + pause);
        }
    }

    /// Whether a group has stalled since the last call.
    pub(super) fn take_new(&mut self) -> bool {
        std::mem::take(&mut self.is_new)
    }
}
