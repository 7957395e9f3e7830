//! Server lifecycle, runtime settings and event loop integration.

use std::os::fd::AsRawFd;

use raft_engine::{ApplyBudget, CloseError, Dispatch, DispatchError, OpenError, ReloadError, Server, SetError};

use crate::config::{not_a_configuration, raft_config, raft_setting, read_settings};
use crate::edge::call::{
    argument, duration, entry, refuse_in_callback, silence_panics, store_required, store_result, timeout,
};
use crate::edge::handle;
use crate::edge::live::{self, LiveServer, Opening, raft_server};
use crate::error::{
    Failure, RAFT_ERR_ADDRESS, RAFT_ERR_CLOSED, RAFT_ERR_DIRECTORY_LOCKED, RAFT_ERR_FORKED, RAFT_ERR_IN_CALLBACK,
    RAFT_ERR_IO, RAFT_ERR_MODE, RAFT_ERR_SETTING, RAFT_ERR_STORAGE, RAFT_OUTCOME_NONE, raft_error,
};

/// Opens a server: locks and recovers its data directory, starts listening, and starts the library's threads. The
/// server does not participate in a group until you call raft_server_start_group.
///
/// - `out`: receives the server. Release it with raft_server_free.
///
/// If a server that has the `name` setting finds corruption that it cannot repair, it moves the files to the "damaged"
/// subdirectory and starts empty. This requires a secret or certificates, at least three `initial_members`, a
/// `replace_after_ms` other than "off", and no existing "damaged" subdirectory. Otherwise the call fails with
/// RAFT_ERR_STORAGE. See docs/operating/troubleshooting.md.
///
/// Blocks while reading the log, typically for tens of milliseconds. Must not be called from a callback.
///
/// Errors: RAFT_ERR_SETTING, RAFT_ERR_IO, RAFT_ERR_DIRECTORY_LOCKED, RAFT_ERR_STORAGE, RAFT_ERR_ADDRESS.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_open(
    config: *const raft_config,
    out: *mut *mut raft_server,
    error: *mut *mut raft_error,
) -> i32 {
    silence_panics();
    let body = || {
        // SAFETY: the caller guarantees that the configuration is valid.
        let config = unsafe { handle::peek(config) }.ok_or_else(not_a_configuration)?.config.clone();
        refuse_in_callback("raft_server_open")?;
        live::refuse_forked()?;
        let opening = Opening::begin();
        let is_threaded = config.dispatch == Dispatch::Threaded;
        let server = Server::open(config)?;
        Ok(live::add_server(LiveServer::new(server, is_threaded), opening))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}

/// Runs pending callbacks on the calling thread. Requires the `dispatch` setting to be "host".
///
/// - `max_commands`: the maximum number of commands to apply, or 0 for no limit. Any other task, such as a query,
///   counts as one command.
/// - `max_ms`: no new work is started after this many milliseconds; -1 for no limit. Remaining work is left for the
///   next call.
/// - `timeout_ms`: how long to wait if there is no work. Pass 0 to return immediately, or -1 for no limit.
/// - `count`: receives the number of commands and other tasks processed. May be NULL.
///
/// Set both limits to keep your event loop responsive under load. Concurrent calls from several threads are serialized.
/// Must not be called from a callback.
///
/// Errors: RAFT_ERR_MODE (`dispatch` is "threaded").
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_dispatch(
    server: *mut raft_server,
    max_commands: usize,
    max_ms: i64,
    timeout_ms: i64,
    count: *mut usize,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let server = live::server(server)?;
        let timeout = timeout(timeout_ms)?;
        refuse_in_callback("raft_server_dispatch")?;
        let commands = if max_commands == 0 { usize::MAX } else { max_commands };
        let time = duration("max_ms", max_ms)?;
        Ok(server.server.dispatch(ApplyBudget::new(commands, time), timeout)?)
    };

    // SAFETY: the caller guarantees that `count` and `error` are valid.
    unsafe { entry(error, || store_result(count, 0, body)) }
}

/// A handle that an event loop can poll: a file descriptor on Unix. Other platforms may use a different type, such as
/// SOCKET.
pub type raft_descriptor = std::ffi::c_int;

/// Gets a descriptor for use with poll(2), select(2), epoll(7) or kqueue(2). It is readable (POLLIN) while there is
/// work for raft_server_dispatch, and after the server is closed. Only poll it; do not read or close it.
///
/// - `out`: receives the descriptor, which is valid until raft_server_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_descriptor(
    server: *mut raft_server,
    out: *mut raft_descriptor,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        if out.is_null() {
            return Err(argument("`out` is NULL; pass a pointer that receives the descriptor"));
        }
        Ok(live::server(server)?.server.descriptor().as_raw_fd())
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_result(out, -1, body)) }
}

/// Reloads the `secret_file` and `tls_...` files and uses them for new connections. Connections to servers that are no
/// longer trusted are closed. Does nothing if no such files are configured.
///
/// The server also reloads automatically within one second of a file change, but this function lets you check whether
/// the reload succeeded.
///
/// Blocks while reading the files.
///
/// Errors: RAFT_ERR_SETTING (a file is unreadable or invalid; the previous credentials remain in use).
#[unsafe(no_mangle)]
#[deny(clippy::wildcard_enum_match_arm)]
pub unsafe extern "C" fn raft_server_reload_credentials(server: *mut raft_server, error: *mut *mut raft_error) -> i32 {
    let body = || {
        live::server(server)?.server.reload_credentials().map_err(|error| match error {
            ReloadError::Refused(refused) => Failure::from(refused).with_outcome(RAFT_OUTCOME_NONE),
            ReloadError::Unusable { message } => Failure::new(RAFT_ERR_SETTING, message),
            _ => unreachable!("Clippy checks that every variant is handled"),
        })
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Atomically changes timeouts, limits or `log_level` on a running server, using the same keys and values as
/// raft_config_set. The new values apply to all later requests, until the server is closed.
///
/// Every member's election timeout must remain at least three times any member's heartbeat interval, so raise election
/// timeouts first and lower them last.
///
/// Errors: RAFT_ERR_SETTING (including for a setting that cannot be changed at runtime; the message explains why).
#[unsafe(no_mangle)]
#[deny(clippy::wildcard_enum_match_arm)]
pub unsafe extern "C" fn raft_server_set(
    server: *mut raft_server,
    settings: *const raft_setting,
    count: usize,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = live::server(server)?;
        let add = |all: &mut Vec<(String, String)>, key: &str, value: &str| {
            all.push((key.into(), value.into()));
            Ok::<_, String>(())
        };
        // SAFETY: the caller guarantees that the settings are valid.
        let settings = unsafe { read_settings(settings, count, add) }?;

        live.server.set(settings.iter().map(|(key, value)| (&**key, &**value))).map_err(|error| match error {
            SetError::Refused(refused) => Failure::from(refused).with_outcome(RAFT_OUTCOME_NONE),
            SetError::Config(error) => Failure::new(RAFT_ERR_SETTING, error.to_string()),
            _ => unreachable!("Clippy checks that every variant is handled"),
        })
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Closes a server and completes all pending requests. Closing a closed server has no effect.
///
/// The function interrupts raft_server_dispatch and waits for any running callback. Blocking calls then return
/// RAFT_ERR_CLOSED, and submitted requests are delivered to `completed` on the calling thread. Finally, it calls
/// `destroy` on each state machine.
///
/// After it returns, no more callbacks run and the library's threads have exited. The exception is threads named
/// "raft-resolve", which exit when their host name lookup finishes. That can take minutes.
///
/// Server and group handles remain valid until raft_server_free, and report their last status. Acknowledged commands
/// are durable whether the server is closed or killed.
///
/// Blocks until any running callback returns and the disk is idle, indefinitely if either hangs. Must not be called
/// from a callback.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_close(server: *mut raft_server, error: *mut *mut raft_error) -> i32 {
    let body = || {
        let server = live::server(server)?;
        refuse_in_callback("raft_server_close")?;
        server.close()
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Closes a server if it is open, and releases it along with its groups. Does nothing for NULL. Calls in progress on
/// other threads fail safely with RAFT_ERR_CLOSED. Acknowledged commands are durable whether the server is closed or
/// killed.
///
/// Blocks until any running callback returns and the disk is idle. If called from a callback, it fails and leaves the
/// server open.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_free(server: *mut raft_server, error: *mut *mut raft_error) -> i32 {
    let body = || {
        if server.is_null() {
            return Ok(());
        }
        let open = live::server(server)?;
        refuse_in_callback("raft_server_free")?;
        open.close()?;
        live::remove(server);
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

impl From<OpenError> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: OpenError) -> Self {
        let code = match &error {
            OpenError::Config(_) => RAFT_ERR_SETTING,
            OpenError::Directory { .. } | OpenError::System { .. } => RAFT_ERR_IO,
            OpenError::DirectoryLocked { .. } => RAFT_ERR_DIRECTORY_LOCKED,
            OpenError::Listen { .. } => RAFT_ERR_ADDRESS,
            OpenError::Refused { .. } => RAFT_ERR_STORAGE,
            _ => unreachable!("Clippy checks that every variant is handled"),
        };
        Self::new(code, error.to_string())
    }
}

impl From<DispatchError> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: DispatchError) -> Self {
        let code = match &error {
            DispatchError::Closed => RAFT_ERR_CLOSED,
            DispatchError::Threaded => RAFT_ERR_MODE,
            DispatchError::InCallback => RAFT_ERR_IN_CALLBACK,
            DispatchError::Forked => RAFT_ERR_FORKED,
            _ => unreachable!("Clippy checks that every variant is handled"),
        };
        Self::new(code, error.to_string())
    }
}

impl From<CloseError> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: CloseError) -> Self {
        let code = match &error {
            CloseError::InCallback => RAFT_ERR_IN_CALLBACK,
            CloseError::Forked => RAFT_ERR_FORKED,
            _ => unreachable!("Clippy checks that every variant is handled"),
        };
        Self::new(code, error.to_string())
    }
}
