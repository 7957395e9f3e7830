//! Status codes, outcomes and the error object.

use std::ffi::{CString, c_char};

use crate::edge::call::accessor;
use crate::edge::handle::{self, Boxed, Kind};

/// The call succeeded.
pub const RAFT_OK: i32 = 0;
/// An argument is invalid, such as a missing required value, an empty or overlong name, or a number out of range.
pub const RAFT_ERR_ARGUMENT: i32 = -1;
/// The handle is NULL, has been released, or has the wrong type.
pub const RAFT_ERR_HANDLE: i32 = -2;
/// A struct's `size` does not match any version of the header, or the struct sets fields that this version of the
/// library does not support.
pub const RAFT_ERR_STRUCT_SIZE: i32 = -3;
/// A setting is unknown, has an invalid value, conflicts with another setting, or cannot be changed while the server is
/// running.
pub const RAFT_ERR_SETTING: i32 = -4;
/// A buffer could not be allocated.
pub const RAFT_ERR_MEMORY: i32 = -5;
/// This process was forked while a server was open. Only the parent can use the server.
pub const RAFT_ERR_FORKED: i32 = -6;
/// A blocking function was called from a callback, where it would deadlock.
pub const RAFT_ERR_IN_CALLBACK: i32 = -7;
/// The call is not supported with this `dispatch` setting or this state machine.
pub const RAFT_ERR_MODE: i32 = -8;
/// The server or the client is closed.
pub const RAFT_ERR_CLOSED: i32 = -9;
/// The operating system reported an error for a file, directory or thread.
pub const RAFT_ERR_IO: i32 = -10;
/// Another server has the data directory open.
pub const RAFT_ERR_DIRECTORY_LOCKED: i32 = -11;
/// The data directory is corrupt, belongs to another server, or uses an unsupported format. The message includes the
/// file, the offset and how to fix the problem. The directory was not modified.
pub const RAFT_ERR_STORAGE: i32 = -12;
/// The server cannot listen on this address.
pub const RAFT_ERR_ADDRESS: i32 = -13;
/// The group is already started on this server.
pub const RAFT_ERR_GROUP_EXISTS: i32 = -14;
/// The group cannot be started in this mode: there is nothing to restart, or the directory contains a group that was
/// bootstrapped with different arguments.
pub const RAFT_ERR_GROUP_START: i32 = -15;
/// This server is not the leader and could not forward the request, because no leader is known or reachable,
/// `forwarding` is off, or the request must be made on the leader. The error or completion identifies the leader, if
/// known.
pub const RAFT_ERR_NOT_LEADER: i32 = -16;
/// The server is applying backpressure: the backlog is too long for the command to finish within its timeout, a limit
/// such as `queue_bytes` or `uncommitted_bytes` has been reached, or more than 131,072 completions are waiting for the
/// application. Retry after some requests have completed.
pub const RAFT_ERR_OVERLOADED: i32 = -17;
/// A proposal exceeds `max_entry_bytes` on this server or on the leader, or a batch exceeds `queue_bytes`.
pub const RAFT_ERR_TOO_LARGE: i32 = -18;
/// The log cannot grow on the leader or on this server. The disk is full, unless that server has reported a different
/// cause in a warning. Proposals are accepted again as soon as the log can grow. For raft_directory_recover, this means
/// that the directory's disk is full.
pub const RAFT_ERR_DISK_FULL: i32 = -19;
/// Another request of this kind is in progress, or there is currently nothing to do. You can retry later.
pub const RAFT_ERR_BUSY: i32 = -20;
/// The initial members have not all connected to each other yet, or the group has not added this server yet.
pub const RAFT_ERR_BOOTSTRAPPING: i32 = -21;
/// The group or server has stopped, because of a failure or on request, and its status reports the reason. A request's
/// outcome can be either not applied or unknown.
pub const RAFT_ERR_STOPPED: i32 = -22;
/// A state machine callback reported a failure, or a snapshot could not be written. See the message for details.
pub const RAFT_ERR_CALLBACK: i32 = -23;
/// While the request was pending, the server lost leadership, lost its connection to the leader, or had a disk stall.
/// The request may or may not be applied. Other errors can also have an unknown outcome, so always check the outcome.
pub const RAFT_ERR_CONTACT_LOST: i32 = -24;
/// The request timed out. It is no longer being retried, but it may still take effect.
pub const RAFT_ERR_TIMEOUT: i32 = -25;
/// The server or client is closed, and all remaining work has been delivered.
pub const RAFT_ERR_END: i32 = -26;
/// The library detected an internal bug. The message includes its location. Please report it.
pub const RAFT_ERR_INTERNAL: i32 = -27;
/// A leadership transfer is in progress. The new leader will accept proposals shortly.
pub const RAFT_ERR_TRANSFERRING: i32 = -28;
/// The request is not valid in the current state. The message explains why and what to do instead.
pub const RAFT_ERR_INVALID_STATE: i32 = -29;
/// The request was aborted, usually at its deadline, and was not applied. The message explains what it was waiting for.
/// An aborted membership change keeps any addresses, priorities, metadata and settings that it had already committed.
pub const RAFT_ERR_ABORTED: i32 = -30;
/// The request was canceled.
pub const RAFT_ERR_CANCELLED: i32 = -31;
/// The session has expired. This attempt was not applied, but an earlier attempt may have been.
pub const RAFT_ERR_SESSION_EXPIRED: i32 = -32;
/// A retry found that the command had been applied, but its result was discarded because the session's results exceeded
/// their size limit.
pub const RAFT_ERR_REPLY_FORGOTTEN: i32 = -33;
/// The state machine rejected the command, and the message contains its reason. The command counts as applied if
/// `apply` rejected it, and as not applied if `validate` did.
pub const RAFT_ERR_REJECTED: i32 = -36;
/// This server has been removed from the group and cannot serve the request. Use another server.
pub const RAFT_ERR_REMOVED: i32 = -37;
/// The command was applied, but its result exceeds this server's limit, which is the larger of `max_entry_bytes` and 1
/// MiB. Do not propose the command again to get the result.
pub const RAFT_ERR_RESULT_TOO_LARGE: i32 = -38;
/// This server's disk has made no progress for `disk_stall_timeout_ms`, so the server rejects requests until the disk
/// responds. Use another server or retry later.
pub const RAFT_ERR_DISK_STALLED: i32 = -39;
/// A transaction's condition failed, and nothing was changed. The rejection code is the position of that operation.
pub const RAFT_ERR_CONDITION: i32 = -40;
/// The lock is held by another lease, and its key cannot change until that lease ends. Also returned after a recovery,
/// when the group does not grant leases until `max_ttl_ms` has passed.
pub const RAFT_ERR_LOCK_HELD: i32 = -41;
/// The lease has ended or was never granted to this client. Request a new lease.
pub const RAFT_ERR_LEASE_ENDED: i32 = -42;
/// The revision is too old: the changes after it have been compacted, or the group has since been recovered or
/// bootstrapped again. For a watch, list the keys and watch from that response's revision. For a read, use a
/// linearizable read instead.
pub const RAFT_ERR_COMPACTED: i32 = -43;
/// Keys and leases have reached the `state_bytes` quota. Delete keys or raise the quota.
pub const RAFT_ERR_QUOTA: i32 = -44;
/// No member could serve the client's request in time, and it was not applied. The message includes the last error.
pub const RAFT_ERR_UNAVAILABLE: i32 = -45;
/// Authentication failed because the client's credentials, cluster name or member addresses are wrong. This error is
/// also returned when a client with read-only credentials tries to write.
pub const RAFT_ERR_AUTH: i32 = -46;
/// The group has been deleted, and its ID cannot be reused.
pub const RAFT_ERR_DELETED: i32 = -47;
/// The group's version is lower than the proposal's `min_version`. The proposal may succeed after an upgrade.
pub const RAFT_ERR_VERSION_TOO_LOW: i32 = -48;

/// The error is not associated with a request.
pub const RAFT_OUTCOME_NONE: u32 = 0;
/// The request was applied. This includes commands that `apply` rejected, so check the status code as well.
pub const RAFT_OUTCOME_APPLIED: u32 = 1;
/// The request was not applied and never will be. It is safe to retry.
pub const RAFT_OUTCOME_NOT_APPLIED: u32 = 2;
/// The request may have been applied, may be applied later, or may never be applied. If you retry it, it may be
/// applied twice. Only the automatic retries of a session are deduplicated.
pub const RAFT_OUTCOME_UNKNOWN: u32 = 3;

/// The details of a failed call.
///
/// Every function that can fail takes a `raft_error **error` as its last argument, except for the functions meant for
/// use inside callbacks. The argument may be NULL. On success, the function stores NULL. On failure, it stores a new
/// error, which you must release with raft_error_free.
///
/// The status code alone does not tell you whether a request was applied, so check raft_error_outcome before you retry.
/// See docs/reference/errors.md.
#[derive(Debug)]
pub struct raft_error {
    pub(crate) code: i32,
    pub(crate) outcome: u32,
    pub(crate) leader: u64,
    pub(crate) rejection: i32,
    pub(crate) message: CString,
}

impl Boxed for raft_error {
    const KIND: Kind = Kind::Error;
}

/// Returns the status code of the failed call (RAFT_ERR_...), or RAFT_OK for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_error_code(error: *const raft_error) -> i32 {
    // SAFETY: the header requires NULL or an error that the caller owns.
    unsafe { handle::peek(error) }.map_or(RAFT_OK, |error| error.code)
}

/// Returns a human-readable UTF-8 message, never NULL. It is valid until the error is released. The wording may change
/// in any release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_error_message(error: *const raft_error) -> *const c_char {
    // SAFETY: as above.
    unsafe { handle::peek(error) }.map_or(c"".as_ptr(), |error| error.message.as_ptr())
}

/// Returns true if the error is transient, meaning that the same request may succeed later, on this server or on the
/// leader, without intervention. Never true for a status that can have an unknown outcome.
///
/// - `status`: a function's return value or a completion's `status`.
#[unsafe(no_mangle)]
pub extern "C" fn raft_status_retriable(status: i32) -> bool {
    matches!(
        status,
        RAFT_ERR_DIRECTORY_LOCKED
            | RAFT_ERR_NOT_LEADER
            | RAFT_ERR_OVERLOADED
            | RAFT_ERR_DISK_FULL
            | RAFT_ERR_DISK_STALLED
            | RAFT_ERR_BUSY
            | RAFT_ERR_BOOTSTRAPPING
            | RAFT_ERR_TRANSFERRING
            | RAFT_ERR_ABORTED
            | RAFT_ERR_LOCK_HELD
            | RAFT_ERR_UNAVAILABLE
            | RAFT_ERR_VERSION_TOO_LOW
    )
}

/// Returns whether the request was applied, as a RAFT_OUTCOME_... value.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_error_outcome(error: *const raft_error) -> u32 {
    // SAFETY: as above.
    unsafe { handle::peek(error) }.map_or(RAFT_OUTCOME_NONE, |error| error.outcome)
}

/// For RAFT_ERR_NOT_LEADER, returns the leader's ID if it is known. Otherwise returns 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_error_leader(error: *const raft_error) -> u64 {
    // SAFETY: as above.
    unsafe { handle::peek(error) }.map_or(0, |error| error.leader)
}

/// For RAFT_ERR_REJECTED, returns the state machine's rejection code. For RAFT_ERR_CONDITION, returns the position of
/// the failed operation. Otherwise returns 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_error_rejection_code(error: *const raft_error) -> i32 {
    // SAFETY: as above.
    unsafe { handle::peek(error) }.map_or(0, |error| error.rejection)
}

/// Releases an error. Does nothing for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_error_free(error: *mut raft_error) {
    // SAFETY: as above; the caller gives up ownership.
    accessor((), || drop(unsafe { handle::release(error) }));
}

/// The internal error type, which becomes a status code and optionally a `raft_error`. It is boxed to keep `Result`
/// small, because some functions are called once per command and almost always succeed.
#[derive(Debug)]
pub(crate) struct Failure(Box<raft_error>);

impl Failure {
    /// Creates a failure with no request outcome.
    pub(crate) fn new(code: i32, message: impl Into<String>) -> Self {
        let message = CString::new(message.into().replace('\0', "")).unwrap_or_default();
        Self(Box::new(raft_error { code, outcome: RAFT_OUTCOME_NONE, leader: 0, rejection: 0, message }))
    }

    pub(crate) fn outcome(&self) -> u32 {
        self.0.outcome
    }

    pub(crate) fn into_message(self) -> String {
        self.0.message.to_string_lossy().into_owned()
    }

    pub(crate) fn into_error(self) -> raft_error {
        *self.0
    }

    /// Sets the request's outcome.
    pub(crate) fn with_outcome(mut self, outcome: u32) -> Self {
        self.0.outcome = outcome;
        self
    }

    /// Sets the ID of the current leader, or 0 if unknown.
    pub(crate) fn with_leader(mut self, leader: u64) -> Self {
        self.0.leader = leader;
        self
    }

    /// Sets the state machine's rejection code.
    pub(crate) fn with_rejection(mut self, code: i32) -> Self {
        self.0.rejection = code;
        self
    }
}
