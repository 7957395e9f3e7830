//! Lets idle groups find out whether a stalled state machine affects them.
//!
//! Groups usually share the thread that runs their callbacks, but the endpoint does not know which ones do. A group
//! without work would therefore remain ready, and keep its leadership, although it cannot serve. When one group stalls,
//! every group pings its state machine.

use std::time::Duration;

use super::groups::Groups;
use crate::endpoint::context::Shared;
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
}

/// Has every group ping its state machine, if one has stalled since the last call.
pub(crate) fn ping_groups(now: Time, groups: &mut Groups, shared: &mut Shared) {
    if !std::mem::take(&mut shared.stalls.is_new) {
        return;
    }
    for id in groups.ids_where(|slot| slot.common.active().is_some()) {
        if let Some((_, cx)) = groups.enter(shared, now, id) {
            cx.common.machine.needs_ping = true;
        }
    }
}
