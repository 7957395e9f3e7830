//! The exported functions of poll mode.
//!
//! A `raft_work` owns all the data that it exposes, so the application can keep it indefinitely, even after the server
//! is closed.

use std::ffi::c_char;
use std::io::Read;
use std::ptr;

use raft_engine::{DispatchError, GroupId, InitialState, Polled, Proposal, Task, VersionRange};

use crate::edge::call::{
    Growing, argument, array, entry, given_failure, refuse_in_callback, sized, store_required, store_result, timeout,
};
use crate::edge::handle;
use crate::edge::live::{self, raft_client, raft_group, raft_server, raft_session};
use crate::edge::request::{for_submitting, request_entry};
use crate::edge::stride::Stride;
use crate::error::{Failure, RAFT_ERR_CLOSED, RAFT_ERR_END, RAFT_ERR_HANDLE, RAFT_ERR_IO, RAFT_ERR_MODE, raft_error};
use crate::poll::piece::Piece;
use crate::poll::work_types::{raft_snapshot_writer, raft_work, raft_work_item, raft_work_result};
use crate::start::{self, raft_group_options};
use crate::state_machine::{MAX_READ_BYTES, given_deadline, raft_time};

/// The answer to a raft_work. Zero-initialize it, then set `size`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_work_answer {
    /// sizeof(raft_work_answer).
    pub size: usize,
    /// For RAFT_WORK_APPLY and RAFT_WORK_EVALUATE, one result per command, in order. May be NULL if all results are
    /// empty.
    pub results: *const raft_work_result,
    /// The number of commands that were applied.
    pub result_count: usize,
    /// sizeof(raft_work_result).
    pub result_stride: usize,
    /// The data of all results, a query response, or a digest.
    pub data: *const u8,
    /// The length of `data` in bytes.
    pub length: usize,
    /// The reason the work failed, or NULL on success. Any string is accepted, as in raft_apply_results_reject. Failing
    /// to apply a command or restore a snapshot stops the group.
    pub failure: *const c_char,
    /// For RAFT_WORK_APPLY, the keys that changed (see raft_apply_results_wake). For RAFT_WORK_QUERY, at most one
    /// prefix to wait for (see raft_reply_wait). Each element specifies an `offset` and `length` in `data`. The stride
    /// is `result_stride`.
    pub keys: *const raft_work_result,
    /// The number of keys.
    pub key_count: usize,
    /// For RAFT_WORK_APPLY, RAFT_WORK_UPGRADE and RAFT_WORK_RESTORE, the next deadline (see
    /// raft_state_machine.deadline), or NULL if there is none.
    pub deadline: *const raft_time,
    /// For RAFT_WORK_EVALUATE, one effect per command, or any number for a tick (see raft_apply_results_set_effect).
    /// Each element specifies an `offset` and `length` in `data`. The stride is `result_stride`.
    pub effects: *const raft_work_result,
    /// The number of effects.
    pub effect_count: usize,
}

// SAFETY: only integers and pointers, starting with the size, with no padding.
unsafe impl Growing for raft_work_answer {
    const NAME: &str = "raft_work_answer";
    const FIRST_BYTES: usize = 56;
}

/// Starts a group in poll mode, in which you fetch state machine work with raft_server_poll instead of receiving
/// callbacks. Poll mode is intended for language runtimes that are hard to call from foreign threads. C applications
/// should use raft_server_start_group.
///
/// Blocking functions such as raft_group_propose wait for polled work to be done, so a single-threaded application must
/// use the _submit functions instead.
///
/// - `start`, `out`: see raft_server_start_group. The `dispatch` setting must be "threaded".
/// - `deadline`: the initial state's deadline (see raft_state_machine.deadline), or NULL if there is none.
/// - `oldest_version`, `version`: see raft_state_machine.
///
/// Errors: those of raft_server_start_group, and RAFT_ERR_MODE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_start_polled_group(
    server: *mut raft_server,
    start: *const raft_group_options,
    deadline: *const raft_time,
    oldest_version: u32,
    version: u32,
    out: *mut *mut raft_group,
    error: *mut *mut raft_error,
) -> i32 {
    let state = InitialState::default().with_versions(VersionRange { oldest: oldest_version, newest: version });
    // SAFETY: the caller guarantees that the pointers are valid.
    unsafe { entry(error, || store_required(out, || start_polled(server, start, deadline, state))) }
}

/// Like raft_server_start_polled_group, but for a state machine that handles RAFT_WORK_EVALUATE.
///
/// Errors: those of raft_server_start_group, and RAFT_ERR_MODE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_start_polled_evaluating_group(
    server: *mut raft_server,
    start: *const raft_group_options,
    deadline: *const raft_time,
    oldest_version: u32,
    version: u32,
    out: *mut *mut raft_group,
    error: *mut *mut raft_error,
) -> i32 {
    let state = InitialState::default().with_versions(VersionRange { oldest: oldest_version, newest: version });
    // SAFETY: the caller guarantees that the pointers are valid.
    unsafe {
        entry(error, || store_required(out, || start_polled(server, start, deadline, state.with_evaluation(true))))
    }
}

/// # Safety
/// The arguments are those of [`raft_server_start_polled_group`].
unsafe fn start_polled(
    server: *mut raft_server,
    start: *const raft_group_options,
    deadline: *const raft_time,
    mut state: InitialState,
) -> Result<*mut raft_group, Failure> {
    // SAFETY: the caller guarantees that the options are valid.
    let start = unsafe { sized(start) }?;
    let live = live::server(server)?;
    refuse_in_callback("raft_server_start_polled_group")?;
    if !live.is_threaded {
        let message = "poll mode requires the `dispatch` setting to be threaded";
        return Err(Failure::new(RAFT_ERR_MODE, message));
    }

    // SAFETY: as above.
    (state.applied_revision, state.deadline) = (start.applied_revision, unsafe { given_deadline(deadline) }?);
    // SAFETY: as above.
    unsafe { start::run(server, &start, start::Machine::Polled(state)) }
}

/// Fetches the next unit of work for a server's polled groups. Several threads can call this function concurrently.
///
/// - `item_stride`: sizeof(raft_work_item), which the library uses to lay out `items`.
/// - `timeout_ms`: how long to wait for work. Pass 0 to return immediately, or -1 for no limit.
/// - `out`: receives the work, or NULL on timeout. Release it with raft_work_done.
///
/// The server does not issue more work, even for another group, until the previous work has been answered. Completions
/// and events are exempt, but release them promptly because they hold memory.
///
/// Blocks for up to `timeout_ms`. After raft_server_close, it returns the remaining work: the completions of all
/// requests, and a RAFT_WORK_END for each group.
///
/// Errors: RAFT_ERR_END (the server is closed and all work has been delivered).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_poll(
    server: *mut raft_server,
    item_stride: usize,
    timeout_ms: i64,
    out: *mut *const raft_work,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let (live, timeout) = (live::server(server)?, timeout(timeout_ms)?);
        refuse_in_callback("raft_server_poll")?;
        let stride = Stride::of::<raft_work_item>(item_stride, "`item_stride`")?;

        loop {
            let polled = live.server.poll(timeout).map_err(|error| match error {
                DispatchError::Closed => Failure::new(RAFT_ERR_END, "the server is closed and has no more work"),
                other => other.into(),
            })?;
            let Some(polled) = polled else { return Ok(ptr::null_mut()) };
            if let Some(piece) = Piece::new(polled) {
                return Ok(piece.into_raw(stride));
            }
        }
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out.cast(), body)) }
}

/// Like raft_server_poll, but fetches a client's completions. `kind` is always RAFT_WORK_COMPLETIONS, and `group` is 0.
///
/// Errors: RAFT_ERR_END (the client is closed and all completions have been delivered).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_poll(
    client: *mut raft_client,
    item_stride: usize,
    timeout_ms: i64,
    out: *mut *const raft_work,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        live::refuse_forked()?;
        let stride = Stride::of::<raft_work_item>(item_stride, "`item_stride`")?;
        let completions = Some(crate::client::poll(client, timeout_ms)?).filter(|completions| !completions.is_empty());
        let piece = completions.and_then(|completions| Piece::new(Polled::Completions(GroupId(0), completions)));
        Ok(piece.map_or(ptr::null_mut(), |piece| piece.into_raw(stride)))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out.cast(), body)) }
}

/// Answers a unit of work and releases it. If the call fails, you still own the work.
///
/// - `answer`: copied by the library. May be NULL only if the work does not require an answer.
///
/// Can be called from any thread. After raft_server_close, the work is still released but the answer has no effect.
///
/// Errors: RAFT_ERR_STRUCT_SIZE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_work_done(
    work: *const raft_work,
    answer: *const raft_work_answer,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the work is valid.
        let piece = unsafe { Piece::of(work) }?;
        if answer.is_null() && piece.task.is_some() {
            return Err(argument(
                "this work item needs an answer; to report a failure, set the answer's `failure` field",
            ));
        }
        // SAFETY: as above.
        let answer = if answer.is_null() { None } else { Some(unsafe { piece.check(&sized(answer)?) }?) };
        // SAFETY: as above.
        let piece = unsafe { Piece::from_raw(work) }?;
        if let Some(answer) = answer {
            piece.complete(answer);
        }
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Reads the next chunk of the snapshot for a RAFT_WORK_RESTORE.
///
/// - `buffer`, `capacity`: the destination buffer.
/// - `read`: receives the number of bytes read, which is 0 only at the end of the snapshot.
///
/// Errors: RAFT_ERR_IO, RAFT_ERR_CLOSED (the server has been closed).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_work_read(
    work: *const raft_work,
    buffer: *mut u8,
    capacity: usize,
    read: *mut usize,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the work is valid.
        let piece = unsafe { Piece::of(work) }?;
        if read.is_null() || buffer.is_null() && capacity > 0 {
            return Err(argument("`read` or `buffer` is NULL"));
        }
        let task = piece.task.as_ref().filter(|_| piece.has_snapshot());
        let task = task.ok_or_else(|| argument("this work item has no snapshot to read"))?;
        if capacity == 0 {
            return Ok(0);
        }

        let capacity = capacity.min(MAX_READ_BYTES);
        // SAFETY: `buffer` is writable for `capacity` bytes, which are initialized before the slice is created.
        let buffer = unsafe {
            ptr::write_bytes(buffer, 0, capacity);
            std::slice::from_raw_parts_mut(buffer, capacity)
        };

        let count = task.with(|task| if let Task::Restore(reader) = task { reader.read(buffer) } else { Ok(0) });
        let count =
            count.ok_or_else(|| Failure::new(RAFT_ERR_CLOSED, "the server was closed while reading the snapshot"))?;
        count.map_err(|failure| Failure::new(RAFT_ERR_IO, failure.to_string()))
    };

    // SAFETY: the caller guarantees that `read` and `error` are valid.
    unsafe { entry(error, || store_result(read, 0, body)) }
}

/// Writes the next chunk of a snapshot. Once you have answered RAFT_WORK_SNAPSHOT, you can call this function from any
/// thread, even while further commands are being applied.
///
/// Blocks until the library has consumed the previous chunk. Nothing is consumed before the work is answered.
///
/// Errors: RAFT_ERR_CLOSED (the snapshot is no longer needed; call raft_snapshot_writer_end).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_snapshot_writer_write(
    writer: *mut raft_snapshot_writer,
    data: *const u8,
    length: usize,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let (writer, data) = unsafe { (handle::peek(writer).ok_or_else(not_a_writer)?, array(data, length, "data")?) };
        if writer.pipe.write(data) {
            Ok(())
        } else {
            Err(Failure::new(RAFT_ERR_CLOSED, "the snapshot is no longer needed"))
        }
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Finishes a snapshot and releases the writer. You must call this function for every RAFT_WORK_SNAPSHOT, even if you
/// answered it with a failure.
///
/// - `failure`: the reason the snapshot could not be written, or NULL if it is complete. Any string is accepted, as in
///   raft_apply_results_reject.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_snapshot_writer_end(
    writer: *mut raft_snapshot_writer,
    failure: *const c_char,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let (writer, failure) = unsafe { (handle::release(writer).ok_or_else(not_a_writer)?, given_failure(failure)) };
        writer.pipe.end(failure);
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Asynchronous. Like raft_group_propose_submit, but takes all commands in one buffer, for languages that cannot pass
/// an array of pointers.
///
/// - `session`: a session of this group, to apply each command exactly once. May be NULL.
/// - `first_tag`: the tag of the first command. The remaining commands get consecutive tags.
/// - `data`: the concatenated commands.
/// - `ends`, `count`: the end offset of each command in `data`.
/// - `min_version`: applies to all commands; see raft_proposal.
///
/// Errors: RAFT_ERR_TOO_LARGE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_propose_packed(
    group: *mut raft_group,
    session: *mut raft_session,
    first_tag: u64,
    data: *const u8,
    ends: *const u64,
    count: usize,
    min_version: u32,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = for_submitting(group)?;
        // SAFETY: the caller guarantees that the pointers are valid.
        let proposals = unsafe { unpack(first_tag, data, ends, count, min_version) }?;
        let timeout = timeout(timeout_ms)?;
        if session.is_null() {
            return Ok(live.group.propose_submit(proposals, timeout)?);
        }
        Ok(live::session(session)?.session.propose_submit(proposals, timeout)?)
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { request_entry(error, body) }
}

/// Asynchronous. Like raft_group_propose_packed, but for a client.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_client_propose_packed(
    client: *mut raft_client,
    first_tag: u64,
    data: *const u8,
    ends: *const u64,
    count: usize,
    min_version: u32,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let proposals = unsafe { unpack(first_tag, data, ends, count, min_version) }?;
        Ok(live::client(client)?.propose_submit(proposals, timeout(timeout_ms)?)?)
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { request_entry(error, body) }
}

/// # Safety
/// The arguments are those of [`raft_group_propose_packed`], and outlive the proposals.
unsafe fn unpack<'a>(
    first_tag: u64,
    data: *const u8,
    ends: *const u64,
    count: usize,
    min_version: u32,
) -> Result<impl Iterator<Item = Proposal<'a>> + Clone, Failure> {
    // SAFETY: guaranteed by the caller.
    let (ends, data) = unsafe {
        let ends = array(ends, count, "ends")?;
        (ends, array(data, ends.last().map_or(0, |end| *end as usize), "data")?)
    };
    if !ends.is_sorted() {
        return Err(argument("`ends` must be in ascending order"));
    }

    let begins = std::iter::once(0).chain(ends.iter().copied());
    let tags = (0..).map(move |position| first_tag.wrapping_add(position));
    let commands = begins.zip(ends).map(move |(begin, end)| &data[begin as usize..*end as usize]);
    Ok(tags.zip(commands).map(move |(tag, data)| Proposal::new(tag, data).with_min_version(min_version)))
}

fn not_a_writer() -> Failure {
    Failure::new(RAFT_ERR_HANDLE, "invalid or finished raft_snapshot_writer")
}
