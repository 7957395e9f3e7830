//! Finding out which groups belong on a server, and discarding the copy of a group that has moved away.

use std::ffi::c_void;

use raft_engine::{GroupId, Placement};

use crate::edge::call::{argument, entry, refuse_in_callback, store_result, timeout};
use crate::edge::live::{self, raft_server};
use crate::error::{Failure, RAFT_OUTCOME_NONE, raft_error};

/// The group is in the data directory, and is waiting for you to start it.
pub const RAFT_PLACEMENT_STORED: u32 = 1;
/// The group is adding this server, which has none of its data. Start it with an empty state machine.
pub const RAFT_PLACEMENT_INVITED: u32 = 2;
/// The group is started.
pub const RAFT_PLACEMENT_RUNNING: u32 = 3;
/// The group has been stopped on this server, has failed, or cannot start in this data directory.
pub const RAFT_PLACEMENT_STOPPED: u32 = 4;
/// The group has removed this server, which can now discard its copy.
pub const RAFT_PLACEMENT_REMOVED: u32 = 5;
/// The group has been recovered or restored without this server. An operator can discard its copy.
pub const RAFT_PLACEMENT_SUPERSEDED: u32 = 6;
/// This server has discarded its copy. Remove any data that you store for the group.
pub const RAFT_PLACEMENT_DISCARDED: u32 = 7;
/// The group has been deleted on all servers. Remove any data that you store for it.
pub const RAFT_PLACEMENT_DELETED: u32 = 8;

#[deny(clippy::wildcard_enum_match_arm)]
fn number(placement: Placement) -> u32 {
    match placement {
        Placement::Stored => RAFT_PLACEMENT_STORED,
        Placement::Invited => RAFT_PLACEMENT_INVITED,
        Placement::Running => RAFT_PLACEMENT_RUNNING,
        Placement::Stopped => RAFT_PLACEMENT_STOPPED,
        Placement::Removed => RAFT_PLACEMENT_REMOVED,
        Placement::Superseded => RAFT_PLACEMENT_SUPERSEDED,
        Placement::Discarded => RAFT_PLACEMENT_DISCARDED,
        Placement::Deleted => RAFT_PLACEMENT_DELETED,
        _ => unreachable!("Clippy checks that every variant is handled"),
    }
}

/// Lists the groups that a server stores, runs, has been invited to, has discarded or knows to be deleted.
///
/// - `each`: called on the calling thread once per group, in ID order. `placement` is RAFT_PLACEMENT_...
/// - `user`: passed to `each`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_placements(
    server: *mut raft_server,
    each: Option<unsafe extern "C" fn(user: *mut c_void, group: u64, placement: u32)>,
    user: *mut c_void,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = live::server(server)?;
        let each = each.ok_or_else(|| argument("`each` is NULL"))?;
        for (group, placement) in live.server.placements() {
            // SAFETY: the application supplied the callback.
            unsafe { each(user, group.0, number(placement)) };
        }
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Waits for a group whose placement this function has not returned yet.
///
/// - `timeout_ms`: how long to wait. Pass 0 to return immediately, or -1 for no limit.
/// - `group`: receives the group's ID.
/// - `placement`: receives RAFT_PLACEMENT_..., or 0 if nothing has changed within the timeout.
///
/// The first calls return the groups in the data directory. If a placement changes several times between two calls,
/// only the latest one is returned. If you start each stored or invited group with RAFT_START_RESTART, you need no list
/// of your own. See docs/developing/many-groups.md.
///
/// Must not be called from a callback.
///
/// Errors: RAFT_ERR_CLOSED (which ends the wait).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_next_placement(
    server: *mut raft_server,
    timeout_ms: i64,
    group: *mut u64,
    placement: *mut u32,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = live::server(server)?;
        if group.is_null() || placement.is_null() {
            return Err(argument("`group` and `placement` must not be NULL"));
        }
        refuse_in_callback("raft_server_next_placement")?;

        let next = live.server.next_placement(timeout(timeout_ms)?);
        let next = next.map_err(|refused| Failure::from(refused).with_outcome(RAFT_OUTCOME_NONE))?;
        // SAFETY: the caller guarantees that `group` is valid.
        unsafe { group.write(next.map_or(0, |(group, _)| group.0)) };
        Ok(next.map_or(0, |(_, placement)| number(placement)))
    };

    // SAFETY: the caller guarantees that `placement` and `error` are valid.
    unsafe { entry(error, || store_result(placement, 0, body)) }
}

/// Blocking. Discards this server's copy of a group that has removed it. The group need not be started, and can add the
/// server again later. Succeeds at once if the server has no copy.
///
/// The function returns once the group's leader has confirmed the removal, the log and snapshots are gone, and
/// `destroy` has been called. It is safe to repeat after any outcome.
///
/// Errors: RAFT_ERR_INVALID_STATE (the server is a member, or its copy may be the last one, which only `raftctl
/// discard-group` can discard).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_discard_group(
    server: *mut raft_server,
    group: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = live::server(server)?;
        refuse_in_callback("raft_server_discard_group")?;
        Ok(live.server.discard_group(GroupId(group), timeout(timeout_ms)?)?)
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}
