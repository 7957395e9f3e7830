//! Membership changes and leadership transfers.

use std::ffi::c_char;

use raft_engine::{Group, GroupSettings, MemberChange, MemberRole, ServerId};

use crate::config::{raft_setting, read_settings};
use crate::edge::call::{Growing, argument, entry, store_required, text, timeout};
use crate::edge::live::raft_group;
use crate::edge::request::{submit, wait, wait_for_number};
use crate::edge::stride::elements;
use crate::error::{Failure, RAFT_ERR_SETTING, raft_error};
use crate::group;
use crate::propose::raft_result;
use crate::start::{MAX_MEMBERS, metadata};

/// Add a server, which may have been a member before. Fields: `id`, `address`, `role` (0 means RAFT_MEMBER_VOTER),
/// `priority`, `metadata`.
pub const RAFT_CHANGE_ADD: u32 = 1;
/// Remove a member. Fields: `id`.
pub const RAFT_CHANGE_REMOVE: u32 = 2;
/// Promote a learner, or demote a voter. Fields: `id`, `role`.
pub const RAFT_CHANGE_SET_ROLE: u32 = 3;
/// Change a member's leadership priority. Fields: `id`, `priority`.
pub const RAFT_CHANGE_SET_PRIORITY: u32 = 4;
/// Change a member's address. Fields: `id`, `address`.
pub const RAFT_CHANGE_SET_ADDRESS: u32 = 5;
/// Change a member's metadata. Fields: `id`, `metadata`, `metadata_length`.
pub const RAFT_CHANGE_SET_METADATA: u32 = 6;
/// Replace the group's settings. Fields: `settings`, `setting_count`.
pub const RAFT_CHANGE_SET_SETTINGS: u32 = 7;
/// Reset the group's wall time to the voters' clocks, regardless of the difference. This is the only way for
/// raft_command.wall_time to decrease. It takes effect within two heartbeat intervals after the change completes. No
/// fields.
pub const RAFT_CHANGE_RESET_WALL_TIME: u32 = 8;

/// One part of a membership change. Zero-initialize it, then set `kind` and the fields listed for that kind.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_member_change {
    /// The type of change: RAFT_CHANGE_...
    pub kind: u32,
    /// RAFT_MEMBER_...
    pub role: u32,
    /// See raft_member.priority.
    pub priority: i32,
    /// Reserved; always 0.
    pub reserved0: u32,
    /// The server's ID.
    pub id: u64,
    /// The address that the other members connect to: "host:port".
    pub address: *const c_char,
    /// See raft_member.metadata.
    pub metadata: *const u8,
    /// The length of `metadata` in bytes; at most 1,024.
    pub metadata_length: usize,
    /// The new settings (see raft_group_setting). Omitted settings are reset to their defaults.
    pub settings: *const raft_setting,
    /// The number of settings.
    pub setting_count: usize,
}

// SAFETY: only integers and pointers, with no padding.
unsafe impl Growing for raft_member_change {
    const NAME: &str = "raft_member_change";
    const FIRST_BYTES: usize = 64;
}

/// Gets the value of a group setting.
///
/// Group settings are stored in the log and shared by all members. Specify them in raft_group_options when you
/// bootstrap the group, and change them with RAFT_CHANGE_SET_SETTINGS.
///
/// | key                 | default | meaning                                                                          |
/// |---------------------|---------|----------------------------------------------------------------------------------|
/// | lease_ms            | 0       | how long a follower promises not to vote for another leader (RAFT_READ_LEASE);   |
/// |                     |         | at most election_timeout_ms; 0 disables leader leases                            |
/// | session_expiry_ms   | 3600000 | how long a session can be idle before it expires, in log time; at least 100      |
/// | max_sessions        | 4096    | maximum number of sessions; at least 1                                           |
/// | session_reply_bytes | 65536   | maximum total size of the results that a session retains for retries             |
///
/// At `max_sessions`, a new session evicts the least recently used session of the client name with the most sessions.
///
/// - `out`: receives the current value as text, which is not NUL-terminated. Release it with raft_result_free.
///
/// Errors: RAFT_ERR_SETTING, RAFT_ERR_BOOTSTRAPPING.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_setting(
    group: *mut raft_group,
    key: *const c_char,
    out: *mut *mut raft_result,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let key = unsafe { text(key, "key") }?;
        let value = group::bootstrapped(group)?.1.settings.by_name().into_iter().find(|(name, _)| *name == key);
        let (_, value) = value.ok_or_else(|| Failure::new(RAFT_ERR_SETTING, "unknown group setting"))?;
        Ok(raft_result::new_handle(value.to_string().into(), 0))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}

/// Blocking. Changes the group's membership. The elements of `changes` form a single change, so the voter set changes
/// atomically. A follower forwards the change to the leader.
///
/// A server that you add must already be running, with the group started as RAFT_START_JOIN. The leader connects to it,
/// replicates the log, and promotes it once it has caught up. The voter set then changes by joint consensus.
///
/// The change completes once the new server has the log on disk. Its state machine may still be applying the log, in
/// which case linearizable reads on that server wait for it.
///
/// - `changes`, `count`, `stride`: the parts of the change.
/// - `timeout_ms`: if a new voter is unreachable or has not caught up, the change is aborted shortly before the timeout
///   (a quarter of the timeout earlier, at most one second). Any servers that it added are removed, but new addresses,
///   priorities, metadata and settings may remain. Once the joint phase has begun, the change always completes.
/// - `out`: receives the index of the entry that completed the change. May be NULL.
///
/// If the leader loses leadership, the outcome is unknown. The next leader continues the change, and you can check the
/// result with raft_group_members.
///
/// Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_INVALID_STATE, RAFT_ERR_ABORTED, RAFT_ERR_CANCELLED, RAFT_ERR_BUSY (another
/// change or a leadership transfer is in progress).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_change_members(
    group: *mut raft_group,
    changes: *const raft_member_change,
    count: usize,
    stride: usize,
    timeout_ms: i64,
    out: *mut u64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| {
        // SAFETY: the caller guarantees that the changes are valid.
        let changes = unsafe { parts(changes, count, stride) }?;
        Ok(group.change_members(changes, timeout(timeout_ms)?)?)
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { wait_for_number("raft_group_change_members", group, out, error, send) }
}

/// Asynchronous version of raft_group_change_members. The completion's `index` identifies the entry that completed the
/// change.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_change_members_submit(
    group: *mut raft_group,
    tag: u64,
    changes: *const raft_member_change,
    count: usize,
    stride: usize,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| {
        // SAFETY: the caller guarantees that the changes are valid.
        let changes = unsafe { parts(changes, count, stride) }?;
        Ok(group.change_members_submit(tag, changes, timeout(timeout_ms)?)?)
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { submit(group, error, send) }
}

/// Blocking; leader only. Cancels the membership change in progress, and removes the servers that it added.
///
/// - `out`: receives the index of the entry that canceled the change. May be NULL.
///
/// Errors: RAFT_ERR_INVALID_STATE (no change is in progress, or its joint phase has begun).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_cancel_change(
    group: *mut raft_group,
    timeout_ms: i64,
    out: *mut u64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| Ok(group.cancel_change(timeout(timeout_ms)?)?);
    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { wait_for_number("raft_group_cancel_change", group, out, error, send) }
}

/// Asynchronous version of raft_group_cancel_change. The completion's `index` identifies the entry that canceled the
/// change.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_cancel_change_submit(
    group: *mut raft_group,
    tag: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { submit(group, error, |group| Ok(group.cancel_change_submit(tag, timeout(timeout_ms)?)?)) }
}

/// Blocking; leader only. Transfers leadership and returns once the target is the leader. During the transfer,
/// proposals are rejected with RAFT_ERR_TRANSFERRING.
///
/// - `to`: the target, which must be a voter. Pass 0 to choose the voter with the highest priority, breaking ties by
///   the longest log. A voter that failed to take over in the previous transfer is chosen last.
/// - `timeout_ms`: like a membership change, the transfer is aborted shortly before the timeout, and the current leader
///   continues to lead. It is also aborted if the target does not respond for one election timeout or does not take
///   over within three, for example because its disk is full.
///
/// Errors: RAFT_ERR_BUSY (another transfer is in progress), RAFT_ERR_ABORTED, RAFT_ERR_CANCELLED,
/// RAFT_ERR_INVALID_STATE (`to` is already the leader, is not a voter or is not responding, or no other voter can
/// lead).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_transfer_leadership(
    group: *mut raft_group,
    to: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| Ok(group.transfer_leadership(target(to), timeout(timeout_ms)?)?);
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { wait("raft_group_transfer_leadership", group, error, send) }
}

/// Asynchronous version of raft_group_transfer_leadership.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_transfer_leadership_submit(
    group: *mut raft_group,
    tag: u64,
    to: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| Ok(group.transfer_leadership_submit(tag, target(to), timeout(timeout_ms)?)?);
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { submit(group, error, send) }
}

/// Blocking; leader only. Cancels the leadership transfer in progress and resumes accepting proposals. If the target
/// has already been told to start an election, it may still become the leader.
///
/// Errors: RAFT_ERR_INVALID_STATE (no transfer is in progress).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_cancel_transfer(
    group: *mut raft_group,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| Ok(group.cancel_transfer(timeout(timeout_ms)?)?);
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { wait("raft_group_cancel_transfer", group, error, send) }
}

/// Asynchronous version of raft_group_cancel_transfer.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_cancel_transfer_submit(
    group: *mut raft_group,
    tag: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { submit(group, error, |group| Ok(group.cancel_transfer_submit(tag, timeout(timeout_ms)?)?)) }
}

fn target(to: u64) -> Option<ServerId> {
    (to != 0).then_some(ServerId(to))
}

/// Validates and converts the parts of a membership change.
///
/// # Safety
/// The array and the pointers in it must meet the requirements in the header.
unsafe fn parts(changes: *const raft_member_change, count: usize, stride: usize) -> Result<Vec<MemberChange>, Failure> {
    if !(1..=MAX_MEMBERS).contains(&count) {
        return Err(argument(format!("the number of changes must be from 1 to {MAX_MEMBERS}, not {count}")));
    }
    // SAFETY: guaranteed by the caller.
    let changes = unsafe { elements(changes, count, stride, "changes") }?;
    // SAFETY: as above.
    changes.iter().enumerate().map(|(position, given)| unsafe { part(position, given) }).collect()
}

/// Validates and converts one part of a membership change.
///
/// # Safety
/// The pointers in `given` must meet the requirements in the header.
unsafe fn part(position: usize, given: &raft_member_change) -> Result<MemberChange, Failure> {
    refuse_unused(position, given)?;

    let id = ServerId(given.id);
    let role = group::role(given.role);
    // SAFETY: the caller guarantees that the pointers are valid.
    let address = || unsafe { text(given.address, "address") }.map(str::to_owned);
    // SAFETY: as above.
    let metadata = || unsafe { metadata(given.id, given.metadata, given.metadata_length) };
    let priority = || group::priority(given.id, given.priority);
    let no_role = || argument(format!("change {position}: the role is {}; expected RAFT_MEMBER_...", given.role));

    Ok(match given.kind {
        RAFT_CHANGE_ADD => MemberChange::Add {
            id,
            role: if given.role == 0 { MemberRole::Voter } else { role.ok_or_else(no_role)? },
            priority: priority()?,
            address: address()?,
            metadata: metadata()?,
        },
        RAFT_CHANGE_REMOVE => MemberChange::Remove { id },
        RAFT_CHANGE_SET_ROLE => MemberChange::SetRole { id, role: role.ok_or_else(no_role)? },
        RAFT_CHANGE_SET_PRIORITY => MemberChange::SetPriority { id, priority: priority()? },
        RAFT_CHANGE_SET_ADDRESS => MemberChange::SetAddress { id, address: address()? },
        RAFT_CHANGE_SET_METADATA => MemberChange::SetMetadata { id, metadata: metadata()? },
        RAFT_CHANGE_RESET_WALL_TIME => MemberChange::ResetWallTime,
        // SAFETY: as above.
        _ => MemberChange::SetSettings(unsafe {
            read_settings(given.settings, given.setting_count, GroupSettings::set)
        }?),
    })
}

/// Rejects an unknown kind, a missing ID, and fields that would be ignored.
fn refuse_unused(position: usize, given: &raft_member_change) -> Result<(), Failure> {
    let refuse = |why: &str| Err(argument(format!("change {position}: {why}")));
    let used: &[&str] = match given.kind {
        RAFT_CHANGE_ADD => &["id", "role", "priority", "address", "metadata"],
        RAFT_CHANGE_REMOVE => &["id"],
        RAFT_CHANGE_SET_ROLE => &["id", "role"],
        RAFT_CHANGE_SET_PRIORITY => &["id", "priority"],
        RAFT_CHANGE_SET_ADDRESS => &["id", "address"],
        RAFT_CHANGE_SET_METADATA => &["id", "metadata"],
        RAFT_CHANGE_SET_SETTINGS => &["settings"],
        RAFT_CHANGE_RESET_WALL_TIME => &[],
        other => return refuse(&format!("the kind is {other}; expected RAFT_CHANGE_...")),
    };

    let fields = [
        ("id", given.id != 0),
        ("role", given.role != 0),
        ("priority", given.priority != 0),
        ("address", !given.address.is_null()),
        ("metadata", given.metadata_length != 0),
        ("settings", given.setting_count != 0),
    ];

    let has_unused = fields.iter().any(|(name, is_set)| *is_set && !used.contains(name));
    if given.reserved0 != 0 {
        refuse("reserved fields must be 0")
    } else if has_unused {
        refuse("fields that this kind of change does not use must be 0")
    } else if used.contains(&"id") && given.id == 0 {
        refuse("the server ID must not be 0")
    } else {
        Ok(())
    }
}
