//! Coordination: leases, elections and locks.

use std::ffi::{c_char, c_void};
use std::ptr;
use std::time::Duration;

use raft_coordination::{Kv, LeaseOptions};

use crate::coordination::client::blocking_call;
use crate::edge::call::{accessor, argument, array, infallible_entry, refuse_in_callback, text, timeout};
use crate::edge::live::{self, raft_kv};
use crate::error::{Failure, raft_error};

/// Disables automatic renewal. You must call raft_lease_renew, so the lease expires if your application hangs. Without
/// this flag, a library thread renews the lease at intervals of a third of its TTL.
pub const RAFT_LEASE_MANUAL: u32 = 1;
/// Allows the group to revoke the lease before it expires if this member's process appears to be dead, which reduces
/// failover time to milliseconds. However, the process may still be alive and believe that it holds the lease. Use this
/// flag only if every resource protected by the lease rejects stale fencing tokens. It has no effect on remote clients.
pub const RAFT_LEASE_MAY_END_EARLY: u32 = 2;
/// Makes raft_lock_acquire fail instead of waiting if the lock is held.
pub const RAFT_LEASE_NO_WAIT: u32 = 4;

/// Blocking. Creates a lease. Keys attached to the lease are deleted when it ends.
///
/// - `ttl_ms`: the lease expires if it is not renewed for this long; 100 to `max_ttl_ms`. The holder relies on only 90%
///   of the TTL. To survive the loss of the leader's machine, use at least ten election timeouts.
/// - `flags`: 0 or a combination of RAFT_LEASE_... flags.
/// - `lease`: receives the lease ID.
///
/// Errors: RAFT_ERR_QUOTA.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_lease_grant(
    client: *mut raft_kv,
    ttl_ms: i64,
    flags: u32,
    timeout_ms: i64,
    lease: *mut u64,
    error: *mut *mut raft_error,
) -> i32 {
    let grant = |client: &Kv| Ok(client.grant(options(ttl_ms, flags, lease)?, timeout(timeout_ms)?)?);
    // SAFETY: the caller guarantees that `lease` and `error` are valid.
    unsafe { blocking_call(client, lease, error, grant) }
}

/// Blocking. Acquires a lock. A lock can also be used for leader election.
///
/// - `name`, `value`: the lock is stored as a key with this name and value. Any client can read and watch the key, but
///   transactions cannot modify it.
/// - `ttl_ms`, `flags`: options for the lock's lease; see raft_lease_grant.
/// - `token`: receives the fencing token, which is greater than all earlier tokens and is also the lease ID.
///
/// Waiters acquire the lock in request order. The lock is not reentrant, so a second call by the holder also waits. The
/// call may exceed `timeout_ms` by two seconds, or by five if a member stops responding.
///
/// After RAFT_ERR_CONTACT_LOST, the client does not hold the lock. If the group did grant it, the client releases it as
/// soon as the group is reachable again.
///
/// Errors: RAFT_ERR_LOCK_HELD (the timeout expired), RAFT_ERR_QUOTA, RAFT_ERR_TOO_LARGE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_lock_acquire(
    client: *mut raft_kv,
    name: *const c_char,
    value: *const c_void,
    value_length: usize,
    ttl_ms: i64,
    flags: u32,
    timeout_ms: i64,
    token: *mut u64,
    error: *mut *mut raft_error,
) -> i32 {
    let value = value.cast::<u8>();
    let acquire = |client: &Kv| {
        // SAFETY: the caller guarantees that the pointers are valid.
        let (name, value) = unsafe { (text(name, "name")?, array(value, value_length, "value")?) };
        let acquire = if flags & RAFT_LEASE_NO_WAIT == 0 { Kv::acquire } else { Kv::try_acquire };
        Ok(acquire(client, name, value, options(ttl_ms, flags, token)?, timeout(timeout_ms)?)?)
    };

    // SAFETY: the caller guarantees that `token` and `error` are valid.
    unsafe { blocking_call(client, token, error, acquire) }
}

/// Blocking. Like raft_lock_acquire, but keeps its position in the queue after a failure, so that you can wait in a
/// series of short calls. With RAFT_LEASE_NO_WAIT, the call does not join the queue.
///
/// - `waiter`: must point to 0 on the first call, and receives an ID for the queue position. After a failure, either
///   call again with it immediately or pass it to raft_lock_withdraw. An abandoned waiter can keep others from
///   acquiring the lock for up to five seconds.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_lock_wait(
    client: *mut raft_kv,
    name: *const c_char,
    value: *const u8,
    value_length: usize,
    ttl_ms: i64,
    flags: u32,
    timeout_ms: i64,
    waiter: *mut u64,
    token: *mut u64,
    error: *mut *mut raft_error,
) -> i32 {
    let wait = |client: &Kv| {
        // SAFETY: the caller guarantees that the pointers are valid.
        let (name, value, waiter) =
            unsafe { (text(name, "name")?, array(value, value_length, "value")?, waiter.as_mut()) };
        let waiter = waiter.ok_or_else(|| argument("`waiter` is NULL"))?;
        let (options, timeout) = (options(ttl_ms, flags, token)?, timeout(timeout_ms)?);
        Ok(match flags & RAFT_LEASE_NO_WAIT {
            0 => client.wait_for_lock(name, value, options, timeout, waiter),
            _ => client.try_acquire(name, value, options, timeout),
        }?)
    };

    // SAFETY: the caller guarantees that `token` and `error` are valid.
    unsafe { blocking_call(client, token, error, wait) }
}

/// Removes a waiter created by raft_lock_wait from the queue. Does nothing if the waiter has acquired the lock or the
/// handle is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn raft_lock_withdraw(client: *mut raft_kv, waiter: u64) {
    infallible_entry((), || _ = live::kv(client).map(|live| live.client.withdraw(waiter)));
}

/// Blocking. Renews one of this client's leases.
///
/// Errors: RAFT_ERR_LEASE_ENDED (the lease is permanently lost). After any other error, the lease remains valid for the
/// time reported by raft_lease_remaining_ms.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_lease_renew(
    client: *mut raft_kv,
    lease: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { blocking_call(client, ptr::null_mut(), error, |client| Ok(client.renew(lease, timeout(timeout_ms)?)?)) }
}

/// Blocking. Releases one of this client's leases, deleting its keys and freeing its lock. Does nothing if the lease
/// has already ended.
///
/// Stop relying on the lease before you call this function, because it is considered lost even if the call fails. In
/// that case, the client retries in the background until the group responds or the client is released.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_lease_release(
    client: *mut raft_kv,
    lease: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { blocking_call(client, ptr::null_mut(), error, |client| Ok(client.release(lease, timeout(timeout_ms)?)?)) }
}

/// Returns how long this client can still rely on a lease or lock, in milliseconds, rounded up. Returns 0 if the lease
/// is lost, which is permanent, or if the handle is invalid.
///
/// This function does not contact other servers. Your thread can be paused right after it returns, so use fencing
/// tokens for actions that must not happen after the lease expires.
#[unsafe(no_mangle)]
pub extern "C" fn raft_lease_remaining_ms(client: *mut raft_kv, lease: u64) -> i64 {
    let remaining = || live::kv(client).map_or(Duration::ZERO, |live| live.client.remaining(lease));
    accessor(0, || remaining().as_nanos().div_ceil(1_000_000) as i64)
}

/// Blocks until a lease is lost or `timeout_ms` expires (-1 for no limit). Returns true if the lease is lost or the
/// handle is invalid, and false on timeout. Returns immediately when called from a callback.
#[unsafe(no_mangle)]
pub extern "C" fn raft_lease_wait_lost(client: *mut raft_kv, lease: u64, timeout_ms: i64) -> bool {
    let timeout = refuse_in_callback("").and_then(|()| timeout(timeout_ms)).unwrap_or_default();
    infallible_entry(true, || live::kv(client).map_or(true, |live| live.client.wait_lost(lease, timeout)))
}

fn options(ttl_ms: i64, flags: u32, out: *mut u64) -> Result<LeaseOptions, Failure> {
    if out.is_null() {
        return Err(argument("the output pointer for the lease ID is NULL"));
    }
    if flags & !(RAFT_LEASE_MANUAL | RAFT_LEASE_MAY_END_EARLY | RAFT_LEASE_NO_WAIT) != 0 {
        return Err(argument(format!("`flags` is {flags}: expected 0 or a combination of RAFT_LEASE_...")));
    }
    let ttl =
        u64::try_from(ttl_ms).map_err(|_| argument(format!("`ttl_ms` is {ttl_ms}: expected 100 to `max_ttl_ms`")))?;
    let (is_manual, may_end_early) = (flags & RAFT_LEASE_MANUAL != 0, flags & RAFT_LEASE_MAY_END_EARLY != 0);
    Ok(LeaseOptions::new(Duration::from_millis(ttl)).manual(is_manual).may_end_early(may_end_early))
}
