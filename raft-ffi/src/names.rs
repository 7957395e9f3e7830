//! Human-readable names for constants.

use std::ffi::c_char;

use crate::edge::name_table::NAMES;

/// RAFT_OK and RAFT_ERR_...
pub const RAFT_ENUM_STATUS: u32 = 1;
/// RAFT_OUTCOME_...
pub const RAFT_ENUM_OUTCOME: u32 = 2;
/// RAFT_ROLE_...
pub const RAFT_ENUM_ROLE: u32 = 3;
/// RAFT_MEMBER_...
pub const RAFT_ENUM_MEMBER: u32 = 4;
/// RAFT_PHASE_...
pub const RAFT_ENUM_PHASE: u32 = 5;
/// RAFT_EVENT_...
pub const RAFT_ENUM_EVENT: u32 = 6;
/// RAFT_CHECK_...
pub const RAFT_ENUM_CHECK: u32 = 7;
/// RAFT_DIGEST_...
pub const RAFT_ENUM_DIGEST: u32 = 8;
/// RAFT_DISK_...
pub const RAFT_ENUM_DISK: u32 = 9;
/// RAFT_DIFFERENCE_...
pub const RAFT_ENUM_DIFFERENCE: u32 = 10;
/// RAFT_HEALTH_...
pub const RAFT_ENUM_HEALTH: u32 = 11;
/// RAFT_PLACEMENT_...
pub const RAFT_ENUM_PLACEMENT: u32 = 12;

/// Returns the human-readable name of a constant, or "?" if the value is unknown. For example,
/// raft_enum_name(RAFT_ENUM_ROLE, RAFT_ROLE_LEADER) returns "leader". Status codes use their C names, such as
/// "RAFT_ERR_NOT_LEADER".
///
/// - `of`: the enum that `value` belongs to (RAFT_ENUM_...).
///
/// The string is static and must not be freed. Async-signal-safe.
#[unsafe(no_mangle)]
pub extern "C" fn raft_enum_name(of: u32, value: i64) -> *const c_char {
    NAMES
        .iter()
        .find(|(family, number, _)| (*family, i64::from(*number)) == (of, value))
        .map_or(c"?", |row| row.2)
        .as_ptr()
}
