//! Coordination clients and their responses.

use std::ffi::{CString, c_char};
use std::ptr;

use bytes::Bytes;
use raft_coordination::{Error, Item, Kv, KvResponse, Settings};
use raft_engine::GroupId;

use crate::config::{raft_setting, read_settings};
use crate::edge::call::{
    accessor, argument, entry, infallible_entry, refuse_in_callback, sized, store_optional, store_required,
    store_result, timeout,
};
use crate::edge::handle::{self, Boxed, Kind};
use crate::edge::live::{self, LiveGroup, LiveKv, raft_group, raft_kv, raft_server};
use crate::edge::request::request_entry;
use crate::error::{self, Failure, raft_error};
use crate::group::raft_members;
use crate::start::{self, raft_group_options};

/// A key-value pair, or a change to a key.
#[repr(C)]
pub struct raft_item {
    /// The key.
    pub key: *const c_char,
    /// The value; empty if the key was deleted.
    pub value: *const u8,
    /// The length of the value in bytes.
    pub value_length: usize,
    /// The revision at which the key was last modified.
    pub revision: u64,
    /// The revision at which the key was created.
    pub created: u64,
    /// The lease that the key is attached to, or 0. For a lock, this is the fencing token.
    pub lease: u64,
    /// 1 if the key represents a lock; otherwise 0.
    pub is_lock: u32,
    /// 1 if this change deleted the key; otherwise 0.
    pub is_deleted: u32,
}

/// The response to a coordination request: a revision and a list of items. Release it with raft_kv_response_free.
#[derive(Default)]
pub struct raft_kv_response {
    revision: u64,
    items: Vec<raft_item>,
    /// Owns the keys and values that `items` points to.
    memory: Vec<(CString, Bytes)>,
}

impl Boxed for raft_kv_response {
    const KIND: Kind = Kind::Answer;
}

impl raft_kv_response {
    pub(crate) fn of_items(answer: KvResponse) -> Self {
        Self::of(answer.revision, answer.items)
    }

    fn of(revision: u64, items: Vec<Item>) -> Self {
        let mut answer = Self { revision, ..Self::default() };
        for item in items {
            let key = CString::new(item.key).unwrap_or_default();
            answer.items.push(raft_item {
                key: key.as_ptr(),
                value: if item.value.is_empty() { c"".as_ptr().cast() } else { item.value.as_ptr() },
                value_length: item.value.len(),
                revision: item.revision,
                created: item.created,
                lease: item.lease,
                is_lock: item.is_lock.into(),
                is_deleted: item.is_deleted.into(),
            });
            answer.memory.push((key, item.value));
        }
        answer
    }
}

/// Starts a coordination group, which provides keys, watches, leases, elections and locks using a built-in state
/// machine. See docs/developing/coordination.md for a guide.
///
/// - `start`: see raft_server_start_group. `applied_revision` must be 0.
/// - `settings`: settings from the table below, or NULL for none.
/// - `out`: receives the member's local client. Release it with raft_kv_free.
///
/// | name        | default  | meaning                                                                           |
/// |-------------|----------|-----------------------------------------------------------------------------------|
/// | state_bytes | 16777216 | memory quota for keys and leases; 64 KiB to 256 MiB                               |
/// | max_ttl_ms  | 300000   | maximum TTL, and the delay before granting leases after a recovery; up to one day |
///
/// If the server has `client_listen` set, the member also serves remote clients. The member runs until its server is
/// closed, which also closes the local client.
///
/// Blocks for a few milliseconds. Must not be called from a callback.
///
/// Errors: RAFT_ERR_STRUCT_SIZE, RAFT_ERR_SETTING, RAFT_ERR_GROUP_START.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_start_coordination(
    server: *mut raft_server,
    start: *const raft_group_options,
    settings: *const raft_setting,
    setting_count: usize,
    out: *mut *mut raft_kv,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = live::server(server)?;
        refuse_in_callback("raft_server_start_coordination")?;

        // SAFETY: the caller guarantees that the pointers are valid.
        let (start, settings) = unsafe { (sized(start)?, read_settings(settings, setting_count, Settings::set)?) };
        if start.group == 0 || start.reserved0 != 0 || start.applied_revision != 0 {
            return Err(argument(
                "in raft_group_options, `group` must not be 0, and `applied_revision` and `reserved0` must be 0",
            ));
        }

        let id = GroupId(start.group);
        // SAFETY: as above.
        let client = Kv::start(&live.server, id, unsafe { start::mode(&start) }?, &settings)?;
        let group = live.server.group(id).ok_or(Error::Closed)?;
        let group = live::add_group(server, LiveGroup { group, server: live, has_completed: false, has_query: false })?;
        Ok(live::add_kv(LiveKv { client, group: group.addr() }))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}

/// Creates a remote coordination client. The arguments and member discovery are the same as for raft_client_connect.
/// After fork(2), the client reconnects in the child, which does not inherit any leases.
///
/// - `out`: receives the client. Release it with raft_kv_free.
///
/// Blocks while reading the credential files.
///
/// Errors: RAFT_ERR_SETTING, RAFT_ERR_IO.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_connect(
    cluster: *const c_char,
    addresses: *const c_char,
    settings: *const raft_setting,
    setting_count: usize,
    out: *mut *mut raft_kv,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let client = Kv::connect(unsafe { crate::client::config(cluster, addresses, settings, setting_count) }?);
        let client = client.map_err(|error| match error {
            raft_coordination::Error::Start(reason) => Failure::new(crate::error::RAFT_ERR_IO, reason),
            other => other.into(),
        })?;
        Ok(live::add_kv(LiveKv { client, group: 0 }))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}

/// Gets the group of a member's local client, for status, snapshots and membership changes. Do not use the group for
/// asynchronous requests or proposals.
///
/// - `out`: receives the group. Every call returns the same handle, so release it only after its last use.
///
/// Errors: RAFT_ERR_MODE (the client is remote), RAFT_ERR_HANDLE (the group was released with raft_group_free).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_group(
    client: *mut raft_kv,
    out: *mut *mut raft_group,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || match live::kv(client)?.group {
        0 => Err(Failure::new(error::RAFT_ERR_MODE, "a remote client does not have a local group")),
        group => live::group(ptr::without_provenance(group)).map(|_| ptr::without_provenance_mut(group)),
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}

/// Blocking. Lists the members in ID order and reports whether each is alive. The group detects a dead process within
/// one second, and an unresponsive member within three election timeouts plus one second.
///
/// - `out`: receives the members, with `id`, `address`, `role` and `is_alive`. Release them with raft_members_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_members(
    client: *mut raft_kv,
    timeout_ms: i64,
    out: *mut *mut raft_members,
    error: *mut *mut raft_error,
) -> i32 {
    let members = |client: &Kv| Ok(raft_members::of_client(client.members(timeout(timeout_ms)?)?));
    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { answer(client, out, error, members) }
}

/// Blocking. Gets the metrics of the member that the client is using. The response has a single item, whose value is in
/// the Prometheus text format.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_metrics(
    client: *mut raft_kv,
    timeout_ms: i64,
    out: *mut *mut raft_kv_response,
    error: *mut *mut raft_error,
) -> i32 {
    let metrics = |client: &Kv| {
        let mut item = Item::default();
        (item.key, item.value) = ("metrics".into(), client.metrics(timeout(timeout_ms)?)?.into());
        Ok(raft_kv_response::of(0, vec![item]))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { answer(client, out, error, metrics) }
}

/// Closes and releases a client. Does nothing for NULL.
///
/// Calls in progress on other threads fail with RAFT_ERR_CLOSED, or with an unknown outcome if their commands are
/// already in flight. The client's leases are considered lost, but the group keeps them until they expire, so release
/// them first if you can.
///
/// Blocks for up to one second while the client's waiters leave their lock queues, or while a release is being retried.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_free(client: *mut raft_kv) {
    infallible_entry((), || _ = live::remove_kv(client).inspect(|live| live.client.close()));
}

/// Returns the revision of a response. For a write transaction, this is the revision of its changes. For a read-only
/// transaction, it is the revision of the state that was read. For a watch, it is the revision up to which all changes
/// have been reported. In each case, you can pass it to raft_kv_watch as `after`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_response_revision(answer: *const raft_kv_response) -> u64 {
    // SAFETY: the header requires NULL or a response that the caller owns.
    unsafe { handle::peek(answer) }.map_or(0, |answer| answer.revision)
}

/// Returns the number of items in a response.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_response_count(answer: *const raft_kv_response) -> usize {
    // SAFETY: as above.
    unsafe { handle::peek(answer) }.map_or(0, |answer| answer.items.len())
}

/// Returns the item at the zero-based `position`, or NULL if out of range. The item is valid until the response is
/// released.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_response_at(answer: *const raft_kv_response, position: usize) -> *const raft_item {
    // SAFETY: as above.
    unsafe { handle::peek(answer) }.and_then(|answer| answer.items.get(position)).map_or(ptr::null(), ptr::from_ref)
}

/// Releases a response. Does nothing for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_kv_response_free(answer: *mut raft_kv_response) {
    // SAFETY: as above; the caller gives up ownership.
    accessor((), || drop(unsafe { handle::release(answer) }));
}

/// Runs a request on the client, provided that this thread is allowed to block.
fn with_client<T>(client: *mut raft_kv, call: impl FnOnce(&Kv) -> Result<T, Failure>) -> Result<T, Failure> {
    let live = live::kv(client)?;
    refuse_in_callback("a coordination request")?;
    call(&live.client)
}

/// Implements a blocking client function. Stores the result in `out`, or the default value on failure.
///
/// # Safety
/// `out` and `error` must be NULL or writable.
pub(crate) unsafe fn blocking_call<T: Default>(
    client: *mut raft_kv,
    out: *mut T,
    error: *mut *mut raft_error,
    call: impl FnOnce(&Kv) -> Result<T, Failure>,
) -> i32 {
    // SAFETY: guaranteed by the caller.
    unsafe { request_entry(error, || store_result(out, T::default(), || with_client(client, call))) }
}

/// Like [`blocking_call`], for a function that returns an object.
///
/// # Safety
/// Same as for [`blocking_call`].
pub(crate) unsafe fn answer<T: Boxed>(
    client: *mut raft_kv,
    out: *mut *mut T,
    error: *mut *mut raft_error,
    call: impl FnOnce(&Kv) -> Result<T, Failure>,
) -> i32 {
    // SAFETY: guaranteed by the caller.
    unsafe { request_entry(error, || store_optional(out, || with_client(client, call))) }
}

impl From<Error> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(failed: Error) -> Self {
        let with = |code| Self::new(code, failed.to_string());
        match failed {
            Error::Invalid(_) => with(error::RAFT_ERR_ARGUMENT),
            Error::TooLarge(_) => with(error::RAFT_ERR_TOO_LARGE),
            Error::Condition { op, .. } => with(error::RAFT_ERR_CONDITION).with_rejection(op.cast_signed()),
            Error::LockHeld(_) => with(error::RAFT_ERR_LOCK_HELD),
            Error::LeaseEnded(_) => with(error::RAFT_ERR_LEASE_ENDED),
            Error::Compacted { .. } => with(error::RAFT_ERR_COMPACTED),
            Error::Quota(_) => with(error::RAFT_ERR_QUOTA),
            Error::Unavailable(_) => with(error::RAFT_ERR_UNAVAILABLE),
            Error::OutcomeUnknown(_) => with(error::RAFT_ERR_CONTACT_LOST).with_outcome(error::RAFT_OUTCOME_UNKNOWN),
            Error::Auth(_) => with(error::RAFT_ERR_AUTH),
            Error::Setting(_) => with(error::RAFT_ERR_SETTING),
            Error::Start(_) => with(error::RAFT_ERR_GROUP_START),
            Error::InCallback => with(error::RAFT_ERR_IN_CALLBACK),
            Error::Forked => with(error::RAFT_ERR_FORKED),
            Error::Closed => with(error::RAFT_ERR_CLOSED),
            Error::Deleted => with(error::RAFT_ERR_DELETED),
            _ => unreachable!("Clippy checks that every variant is handled"),
        }
    }
}
