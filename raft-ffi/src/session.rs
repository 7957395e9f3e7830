//! Section "Sessions" of the header.

use raft_engine::{Group, SessionId};

use crate::edge::call::{accessor, argument, array, entry, give, offer, refuse_in_callback, store_result, timeout};
use crate::edge::live::{self, raft_group, raft_session};
use crate::edge::request::{for_waiting, request_entry, submit, wait};
use crate::edge::stride::elements;
use crate::error::raft_error;
use crate::propose::{self, raft_proposal, raft_result};

/// Makes a session.
///
/// - `out`: receives it. Release it with raft_session_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_session_new(
    group: *mut raft_group,
    out: *mut *mut raft_session,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: `out` and `error` are as the header asks.
    unsafe { entry(error, || give(out, || live::add_session(group))) }
}

/// Waiting. Proposes a command until it is applied. The group applies it once.
///
/// - `data`, `length`, `out`: as in raft_group_propose.
///
/// Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_REJECTED, RAFT_ERR_SESSION_EXPIRED (the outcome is unknown),
/// RAFT_ERR_REPLY_FORGOTTEN (the command is applied, but a retry found its result gone: the outstanding results of the
/// session were longer than `session_reply_bytes` together).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_session_propose(
    session: *mut raft_session,
    data: *const u8,
    length: usize,
    timeout_ms: i64,
    out: *mut *mut raft_result,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = live::session(session)?;
        refuse_in_callback("raft_session_propose")?;
        let timeout = timeout(timeout_ms)?;
        // SAFETY: the data is as the header asks.
        let data = unsafe { array(data, length, "data") }?;
        Ok(live.session.propose(data, timeout)?.into())
    };
    // SAFETY: `out` and `error` are as the header asks.
    unsafe { request_entry(error, || offer(out, body)) }
}

/// Submitting. Proposes many commands, in this order: see ORDER at the top of this file. The library accepts all of
/// them or none. Each accepted command has a completion of its own, at the group.
///
/// - `proposals`, `count`, `stride`: the commands. Their `session`, `sequence` and `lowest_outstanding` are 0.
///
/// Errors: RAFT_ERR_TOO_LARGE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_session_propose_submit(
    session: *mut raft_session,
    proposals: *const raft_proposal,
    count: usize,
    stride: usize,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = live::session(session)?;
        live.group.refuse_without_completions()?;
        let timeout = timeout(timeout_ms)?;
        // SAFETY: the proposals are as the header asks.
        let given = unsafe { elements(proposals, count, stride, "proposals") }?;
        if given.iter().any(|proposal| proposal.session != 0) {
            return Err(argument("the session numbers its commands itself: `session` must be 0"));
        }
        // SAFETY: as above.
        let proposals = unsafe { propose::borrow(&given) }?;
        Ok(live.session.propose_submit(proposals, timeout)?)
    };
    // SAFETY: `error` is as the header asks.
    unsafe { request_entry(error, body) }
}

/// Releases a session. Its commands in progress continue and complete; then the group closes the session. NULL is
/// allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_session_free(session: *mut raft_session) {
    accessor((), || live::remove_session(session));
}

/// Waiting. Opens a session whose commands the client numbers itself, so that it can repeat a command at another
/// server. A program whose commands all go through its own server uses raft_session_new instead. Within a session, a
/// client can repeat a command whose outcome is unknown, and the group applies it once.
///
/// - `session`: receives the session's id, which the group never uses again. If the outcome is unknown, open another
///   session.
///
/// The client counts its commands from 1, and gives the count as `sequence`. It may repeat a command at any server,
/// with the same `session` and `sequence`, until it ends as applied. Every repetition has the result, the revision and
/// the term of the first.
///
/// The group remembers the commands from `lowest_outstanding` on, at most 1,024. A client raises
/// `lowest_outstanding` as it receives results in order; with one command at a time, it is the `sequence` of that
/// command. A command below it is not applied any more: it ends with RAFT_ERR_REPLY_FORGOTTEN if it was applied
/// before, and with RAFT_ERR_ABANDONED if not.
///
/// Ids are below 2^53 and can be guessed from each other, and the sessions of all servers share them. So do not take
/// an id from a client unchecked: a client that uses the session of another client can make its commands fail.
///
/// A session ends when it is closed, when it is not used for `session_expiry_ms`, or when there are more than
/// `max_sessions` and it was used least recently. A new group does not know it, and a recovery from the loss of a
/// quorum ends it. Its commands then end with RAFT_ERR_SESSION_EXPIRED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_open_session(
    group: *mut raft_group,
    timeout_ms: i64,
    session: *mut u64,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        if session.is_null() {
            return Err(argument("`session` is NULL"));
        }
        Ok(for_waiting("raft_group_open_session", group)?.group.open_session(timeout(timeout_ms)?)?.id.0)
    };
    // SAFETY: `session` and `error` are as the header asks.
    unsafe { request_entry(error, || store_result(session, 0, body)) }
}

/// Submitting. As raft_group_open_session. The completion's result is the session's id: 8 bytes, the lowest first.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_open_session_submit(
    group: *mut raft_group,
    tag: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: `error` is as the header asks.
    unsafe { submit(group, error, |group| Ok(group.open_session_submit(tag, timeout(timeout_ms)?)?)) }
}

/// Waiting. As raft_group_propose, for one command of a session. The call repeats the command if a leader was lost.
/// If the outcome is unknown in the end, you may repeat the call, at this server or at another one.
///
/// The outcome is that of this call. If an earlier call for the command ended as unknown, the command may have been
/// applied by that one, also when a later call ends as not applied. So remember that, or use a raft_session, which
/// does.
///
/// - `proposal`, `size`: the command, and sizeof(raft_proposal). Its `tag` is ignored.
/// - `out`: as in raft_group_propose.
///
/// To submit commands of a session, use raft_group_propose_submit.
/// Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_SEQUENCE, RAFT_ERR_SESSION_EXPIRED, RAFT_ERR_REPLY_FORGOTTEN,
/// RAFT_ERR_ABANDONED, RAFT_ERR_REJECTED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_propose_in_session(
    group: *mut raft_group,
    proposal: *const raft_proposal,
    size: usize,
    timeout_ms: i64,
    out: *mut *mut raft_result,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let group = for_waiting("raft_group_propose_in_session", group)?;
        let timeout = timeout(timeout_ms)?;
        // SAFETY: the proposal is as the header asks.
        let given = unsafe { elements(proposal, 1, size, "proposal") }?;
        // SAFETY: as above.
        let proposal = unsafe { propose::borrow(&given) }?.next().expect("there is one");
        let applied = match proposal.session {
            Some(key) => group.group.propose_in_session(key, proposal.data, timeout)?,
            None => group.group.propose(proposal.data, timeout)?,
        };
        Ok(applied.into())
    };
    // SAFETY: `out` and `error` are as the header asks.
    unsafe { request_entry(error, || offer(out, body)) }
}

/// Waiting. Uses a session without a command, so that it does not expire. You may repeat the call after any outcome.
///
/// Errors: RAFT_ERR_SESSION_EXPIRED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_renew_session(
    group: *mut raft_group,
    session: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let ask = |group: &Group| Ok(group.renew_session(SessionId(session), timeout(timeout_ms)?)?);
    // SAFETY: `error` is as the header asks.
    unsafe { wait("raft_group_renew_session", group, error, ask) }
}

/// Submitting. As raft_group_renew_session.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_renew_session_submit(
    group: *mut raft_group,
    tag: u64,
    session: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let ask = |group: &Group| Ok(group.renew_session_submit(tag, SessionId(session), timeout(timeout_ms)?)?);
    // SAFETY: `error` is as the header asks.
    unsafe { submit(group, error, ask) }
}

/// Waiting. Ends a session. You may repeat the call after any outcome.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_close_session(
    group: *mut raft_group,
    session: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let ask = |group: &Group| Ok(group.close_session(SessionId(session), timeout(timeout_ms)?)?);
    // SAFETY: `error` is as the header asks.
    unsafe { wait("raft_group_close_session", group, error, ask) }
}

/// Submitting. As raft_group_close_session.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_close_session_submit(
    group: *mut raft_group,
    tag: u64,
    session: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let ask = |group: &Group| Ok(group.close_session_submit(tag, SessionId(session), timeout(timeout_ms)?)?);
    // SAFETY: `error` is as the header asks.
    unsafe { submit(group, error, ask) }
}
