//! Clients that use a group over the network.

use std::ffi::{c_char, c_void};
use std::os::fd::AsRawFd;
use std::time::Duration;

use raft_engine::{Client, ClientConfig, Completion, DispatchError};

use crate::config::{change_settings, raft_setting};
use crate::edge::call::{
    accessor, argument, array, entry, infallible_entry, refuse_in_callback, silence_panics, store_optional,
    store_required, store_result, text, timeout,
};
use crate::edge::completion::translate;
use crate::edge::live::{self, raft_client};
use crate::edge::request::request_entry;
use crate::edge::stride::{Stride, elements};
use crate::edge::tsan::Scope;
use crate::error::{Failure, RAFT_ERR_END, raft_error};
use crate::propose::{borrow, raft_proposal, raft_result};
use crate::read::{queries, query_request, raft_read};
use crate::server::raft_descriptor;
use crate::state_machine::raft_completion;

/// Creates a client, which connects in the background. See docs/developing/clients.md for a guide.
///
/// - `cluster`: the cluster name.
/// - `addresses`: comma-separated client addresses (`client_listen`) of one or more members, as "host:port". The client
///   discovers the other members.
/// - `settings`: settings from the table below, or NULL for none.
/// - `out`: receives the client. Release it with raft_client_free.
///
/// | name             | default   | meaning                                                                    |
/// |------------------|-----------|----------------------------------------------------------------------------|
/// | credentials_file |           | a file created by `raftctl credentials`                                    |
/// | tls_...          |           | alternative credentials: tls_ca, tls_certificate, tls_key and tls_identity |
/// | plaintext        | loopback  | "anywhere" allows connecting to remote members without credentials         |
/// | name             | anonymous | without credentials, the unauthenticated name that the state machine sees  |
/// | group            | 1         | the group ID                                                               |
/// | queue_bytes      | 16777216  | limit on pending commands and, separately, on pending queries              |
///
/// Blocks while reading the credential files.
///
/// Errors: RAFT_ERR_SETTING, RAFT_ERR_IO.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_connect(
    cluster: *const c_char,
    addresses: *const c_char,
    settings: *const raft_setting,
    setting_count: usize,
    out: *mut *mut raft_client,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: the caller guarantees that the pointers are valid.
    let body =
        || Ok(live::add_client(Client::connect(unsafe { config(cluster, addresses, settings, setting_count) }?)?));
    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}

/// # Safety
/// The arguments are those of [`raft_client_connect`].
pub(crate) unsafe fn config(
    cluster: *const c_char,
    addresses: *const c_char,
    settings: *const raft_setting,
    setting_count: usize,
) -> Result<ClientConfig, Failure> {
    silence_panics();
    // SAFETY: guaranteed by the caller.
    unsafe {
        let config =
            ClientConfig::new(text(cluster, "cluster")?, text(addresses, "addresses")?.split(',').map(str::trim));
        change_settings(config, settings, setting_count, ClientConfig::set)
    }
}

/// Blocking. Proposes one command, and returns its result.
///
/// - `data`, `length`, `out`: see raft_group_propose.
///
/// Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_REJECTED (by `apply`, or by `validate`, in which case the command is not
/// applied), RAFT_ERR_SESSION_EXPIRED, RAFT_ERR_REPLY_FORGOTTEN, RAFT_ERR_RESULT_TOO_LARGE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_propose(
    client: *mut raft_client,
    data: *const c_void,
    length: usize,
    timeout_ms: i64,
    out: *mut *mut raft_result,
    error: *mut *mut raft_error,
) -> i32 {
    let data = data.cast::<u8>();
    let body = || {
        refuse_in_callback("raft_client_propose")?;
        // SAFETY: the caller guarantees that the data is valid.
        let data = unsafe { array(data, length, "data") }?;
        Ok(live::client(client)?.propose(data, timeout(timeout_ms)?)?.into())
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { request_entry(error, || store_optional(out, body)) }
}

/// Asynchronous. Proposes a batch of commands in order. The library accepts either all of them or none.
///
/// - `proposals`, `count`, `stride`: see raft_group_propose_submit.
///
/// Errors: RAFT_ERR_TOO_LARGE, RAFT_ERR_OVERLOADED (pending requests have reached `queue_bytes`).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_propose_submit(
    client: *mut raft_client,
    proposals: *const raft_proposal,
    count: usize,
    stride: usize,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the proposals are valid.
        let given = unsafe { elements(proposals, count, stride, "proposals") }?;
        // SAFETY: as above.
        Ok(live::client(client)?.propose_submit(unsafe { borrow(&given) }?, timeout(timeout_ms)?)?)
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { request_entry(error, body) }
}

/// Blocking. Queries the state machine, like raft_group_query. If the member fails while the query is waiting, the
/// query continues on another member.
///
/// Errors: RAFT_ERR_CALLBACK (`query` failed), RAFT_ERR_TOO_LARGE, RAFT_ERR_ABORTED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_query(
    client: *mut raft_client,
    consistency: u32,
    revision: u64,
    request: *const c_void,
    length: usize,
    timeout_ms: i64,
    out: *mut *mut raft_result,
    error: *mut *mut raft_error,
) -> i32 {
    let request = request.cast::<u8>();
    let body = || {
        refuse_in_callback("raft_client_query")?;
        // SAFETY: the caller guarantees that the request is valid.
        let query = unsafe { query_request(0, consistency, revision, request, length) }?;
        let send = if query.may_wait { Client::wait } else { Client::query };
        let answer = send(&live::client(client)?, query.request, query.consistency, timeout(timeout_ms)?)?;
        Ok(raft_result::new_handle(answer.result, answer.revision))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { request_entry(error, || store_required(out, body)) }
}

/// Asynchronous. Submits a batch of queries, like raft_group_query_submit.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_query_submit(
    client: *mut raft_client,
    reads: *const raft_read,
    count: usize,
    stride: usize,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: the caller guarantees that the reads are valid.
    let body =
        || Ok(live::client(client)?.query_submit(unsafe { queries(reads, count, stride) }?, timeout(timeout_ms)?)?);
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { request_entry(error, body) }
}

/// Immediately completes the submitted requests that have this tag with RAFT_ERR_CANCELLED. A command that has already
/// been sent completes with RAFT_ERR_CONTACT_LOST and an unknown outcome instead. Does nothing if the requests have
/// completed or the handle is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn raft_client_cancel(client: *mut raft_client, tag: u64) {
    infallible_entry((), || _ = live::client(client).map(|client| client.cancel(tag)));
}

/// Delivers the completions of submitted requests to `completed` on the calling thread. If no completion arrives within
/// `timeout_ms`, returns RAFT_OK without calling `completed`. Several threads can call this function concurrently.
///
/// - `completed`: like raft_state_machine.completed, except that it can also call blocking functions.
/// - `stride`: sizeof(raft_completion).
///
/// Blocks for up to `timeout_ms`.
///
/// Errors: RAFT_ERR_END (the client is closed and all completions have been delivered).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_dispatch(
    client: *mut raft_client,
    completed: Option<unsafe extern "C" fn(user: *mut c_void, completions: *const raft_completion, count: usize)>,
    user: *mut c_void,
    stride: usize,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let completed = completed.ok_or_else(|| argument("`completed` is NULL"))?;
        let stride = Stride::of::<raft_completion>(stride, "`stride`")?;
        let (completions, (mut messages, mut translated, mut spare)) = (poll(client, timeout_ms)?, Default::default());
        translate(&completions, &mut messages, &mut translated);
        if !completions.is_empty() {
            let first = stride.lay_out(&translated, &mut spare);
            let _scope = Scope::callback();
            // SAFETY: the application supplied the callback; completions, results and messages outlive the call.
            unsafe { completed(user, first, translated.len()) };
        }
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

pub(crate) fn poll(client: *mut raft_client, timeout_ms: i64) -> Result<Vec<Completion>, Failure> {
    let timeout = timeout(timeout_ms)?;
    if timeout > Duration::ZERO {
        refuse_in_callback("waiting for completions")?;
    }
    live::client(client)?.poll(timeout).map_err(|error| match error {
        DispatchError::Closed => Failure::new(RAFT_ERR_END, "the client is closed and has no more completions"),
        other => other.into(),
    })
}

/// Gets a descriptor for your event loop. It is readable while completions are available to raft_client_dispatch, and
/// after the client is closed. Only poll it; do not read, write or close it. The descriptor stays the same when the
/// client switches members, but a forked child has a different one.
///
/// - `out`: receives the descriptor.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_descriptor(
    client: *mut raft_client,
    out: *mut raft_descriptor,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || Ok(live::client(client)?.descriptor()?.as_raw_fd());
    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_result(out, -1, body)) }
}

/// Returns a number that identifies the group's lineage, or 0 if no member has responded yet or the handle is invalid.
/// The number changes when the group is recovered or bootstrapped again, which invalidates anything the client obtained
/// earlier, such as revisions.
#[unsafe(no_mangle)]
pub extern "C" fn raft_client_lineage(client: *mut raft_client) -> u64 {
    let lineage =
        || live::client(client).ok()?.lineage()?.0.first_chunk().map(|first| u64::from_be_bytes(*first).max(1));
    accessor(None, lineage).unwrap_or(0)
}

/// Returns when the client's credentials expire, in seconds since the Unix epoch, so that you can export it as a metric
/// or log a warning. Returns 0 if they never expire, the client is closed or the handle is invalid.
///
/// Blocks while reading the credential files, so that the result reflects a renewal.
#[unsafe(no_mangle)]
pub extern "C" fn raft_client_credentials_expiry(client: *mut raft_client) -> u64 {
    accessor(None, || live::client(client).ok()?.credentials_expiry()).unwrap_or(0)
}

/// Closes a client. Pending requests fail with RAFT_ERR_CLOSED, and commands that have already been sent have an
/// unknown outcome. Their completions remain available from raft_client_dispatch. Does nothing if the handle is
/// invalid.
///
/// Blocks until the client's thread exits.
#[unsafe(no_mangle)]
pub extern "C" fn raft_client_close(client: *mut raft_client) {
    infallible_entry((), || _ = live::client(client).map(|client| client.close()));
}

/// Closes and releases a client, discarding any undelivered completions. Does nothing for NULL.
///
/// Blocks until the client's thread exits.
#[unsafe(no_mangle)]
pub extern "C" fn raft_client_free(client: *mut raft_client) {
    infallible_entry((), || _ = live::remove_client(client).inspect(Client::close));
}
