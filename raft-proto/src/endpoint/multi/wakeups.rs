//! Wakes the groups that are affected by what another group has done.

use super::groups::Groups;
use crate::endpoint::context::Shared;
use crate::types::Time;

/// Takes back the permits that are no longer in use, and starts the snapshots that were waiting for them.
pub(crate) fn reassign_permits(now: Time, groups: &mut Groups, shared: &mut Shared) {
    let is_running =
        |id| groups.get(id).is_some_and(|slot| slot.common.active().is_some() && slot.group.snapshots.uses_permit(now));
    shared.snapshot_permits.reclaim(now, is_running);

    while let Some((id, urgency)) = shared.snapshot_permits.next() {
        if let Some((group, mut cx)) = groups.enter(shared, now, id) {
            group.snapshots.take_in_turn(&mut cx, urgency);
        }
    }
}

/// Has every group ping its state machine, if one has stalled since the last call.
pub(crate) fn ping_groups(now: Time, groups: &mut Groups, shared: &mut Shared) {
    if !shared.stalls.take_new() {
        return;
    }
    for id in groups.ids_where(|slot| slot.common.active().is_some()) {
        if let Some((_, cx)) = groups.enter(shared, now, id) {
            cx.common.machine.needs_ping = true;
        }
    }
}
