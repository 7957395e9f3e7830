//! Server configuration.

use std::ffi::{CString, OsStr, c_char};
use std::os::unix::ffi::OsStrExt;

use raft_engine::{ClusterId, Config, ConfigError, Dispatch, generate_secret};

use crate::edge::call::{accessor, argument, array, entry, raw_text, silence_panics, store_required, text};
use crate::edge::handle::{self, Boxed, Kind};
use crate::error::{Failure, RAFT_ERR_HANDLE, RAFT_ERR_IO, RAFT_ERR_SETTING, raft_error};

/// The configuration used to open a server. Not thread-safe.
pub struct raft_config {
    pub(crate) config: Config,
}

impl Boxed for raft_config {
    const KIND: Kind = Kind::Config;
}

/// A setting as a key-value pair, in the format used by raft_config_set. This struct will never be extended.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_setting {
    /// The name, such as "lease_ms".
    pub key: *const c_char,
    /// The value, such as "200".
    pub value: *const c_char,
}

/// Applies the caller's settings on top of the defaults.
///
/// # Safety
/// `given` must point to `count` valid settings.
pub(crate) unsafe fn read_settings<T: Default, E: ToString>(
    given: *const raft_setting,
    count: usize,
    set: impl Fn(&mut T, &str, &str) -> Result<(), E>,
) -> Result<T, Failure> {
    // SAFETY: guaranteed by the caller.
    unsafe { change_settings(T::default(), given, count, set) }
}

/// # Safety
/// Same as for [`read_settings`].
pub(crate) unsafe fn change_settings<T, E: ToString>(
    mut settings: T,
    given: *const raft_setting,
    count: usize,
    set: impl Fn(&mut T, &str, &str) -> Result<(), E>,
) -> Result<T, Failure> {
    // SAFETY: guaranteed by the caller.
    for setting in unsafe { array(given, count, "settings") }? {
        // SAFETY: as above.
        let (key, value) = unsafe { key_and_value(setting.key, setting.value) }?;
        set(&mut settings, key, value).map_err(|error| Failure::new(RAFT_ERR_SETTING, error.to_string()))?;
    }
    Ok(settings)
}

/// Reads the key and value of a setting. An empty value is passed through so that the setting's own validation can
/// reject it with an error that includes the key.
///
/// # Safety
/// Same as for [`text`].
unsafe fn key_and_value<'a>(key: *const c_char, value: *const c_char) -> Result<(&'a str, &'a str), Failure> {
    // SAFETY: guaranteed by the caller.
    unsafe { Ok((text(key, "key")?, if value.as_ref() == Some(&0) { "" } else { text(value, "value")? })) }
}

pub(crate) fn not_a_configuration() -> Failure {
    Failure::new(RAFT_ERR_HANDLE, "invalid or released configuration handle")
}

/// Creates a server configuration.
///
/// - `cluster`: the cluster name, shared by all of its servers: 1 to 64 bytes without control characters. Servers from
///   other clusters are rejected.
/// - `id`: the server's ID within the cluster. Never reuse an ID for a different data directory. Pass 0 ("auto") to
///   generate an ID for the directory; this requires the `name` setting, and raft_server_status reports the ID.
/// - `data_dir`: the directory for the log and snapshots. It is created if necessary, but its parent must exist. The
///   server keeps the directory open, so it can be renamed while the server is running.
/// - `listen`: the "host:port" address on which to accept connections from other servers. Port 0 selects a free port,
///   which raft_server_status reports.
/// - `out`: receives the configuration. Release it with raft_config_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_config_new(
    cluster: *const c_char,
    id: u64,
    data_dir: *const c_char,
    listen: *const c_char,
    out: *mut *mut raft_config,
    error: *mut *mut raft_error,
) -> i32 {
    silence_panics();
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let (cluster, data_dir, listen) =
            unsafe { (text(cluster, "cluster")?, raw_text(data_dir, "data_dir")?, text(listen, "listen")?) };
        if ClusterId::new(cluster).is_none() {
            return Err(argument(format!("the cluster name must be {}", ClusterId::FORM)));
        }
        let config = Config::new(cluster, id, OsStr::from_bytes(data_dir), listen);
        Ok(handle::own(raft_config { config }))
    };

    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}

/// Changes a setting. See admin.h for the main ones. To get started, you need at most the following:
///
/// - `secret_file`: a file with the secret shared by all servers, created by `raftctl secret`. Required if the servers
///   run on different machines.
/// - `snapshot_log_bytes`: how much log accumulates before a snapshot is taken. Each write counts as at least 4 KiB.
///   The default is 128 MiB.
/// - `log_target_bytes`: the target size of the log. Reserve twice this much disk space, plus room for four snapshots.
///   The default is 1 GiB.
///
/// The value is validated immediately. Conflicts between settings are detected by raft_server_open.
///
/// Errors: RAFT_ERR_SETTING.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_config_set(
    config: *mut raft_config,
    key: *const c_char,
    value: *const c_char,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let (config, (key, value)) = unsafe {
            let config = handle::peek_mut(config).ok_or_else(not_a_configuration)?;
            (&mut config.config, key_and_value(key, value)?)
        };

        let bad =
            |expected| Failure::new(RAFT_ERR_SETTING, ConfigError::BadValue { key: key.into(), expected }.to_string());
        match (key, value) {
            ("dispatch", "threaded") => config.dispatch = Dispatch::Threaded,
            ("dispatch", "host") => config.dispatch = Dispatch::Host,
            ("dispatch", _) => return Err(bad("threaded or host")),
            _ => config.set(key, value).map_err(|error| {
                let more = matches!(error, ConfigError::UnknownKey { .. }).then_some(", as well as dispatch");
                Failure::new(RAFT_ERR_SETTING, format!("{error}{}", more.unwrap_or_default()))
            })?,
        }
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// The buffer size required for a secret, in bytes, including the terminating NUL.
pub const RAFT_SECRET_SIZE: usize = 71;

/// Generates a secret for a new cluster, for use as the `secret` setting or in a `secret_file`.
///
/// Protect the secret like a private key, because anyone who has it can impersonate any server in the cluster.
///
/// - `buffer`: receives the NUL-terminated secret.
/// - `size`: the size of the buffer; at least RAFT_SECRET_SIZE.
///
/// Errors: RAFT_ERR_ARGUMENT, RAFT_ERR_IO (the system's random number generator failed).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_secret_generate(buffer: *mut c_char, size: usize, error: *mut *mut raft_error) -> i32 {
    silence_panics();
    let body = || {
        if buffer.is_null() || size < RAFT_SECRET_SIZE {
            return Err(argument(format!("a secret needs a buffer of {RAFT_SECRET_SIZE} bytes")));
        }

        let failed = |error: std::io::Error| Failure::new(RAFT_ERR_IO, format!("cannot generate a secret: {error}"));
        let secret = CString::new(generate_secret().map_err(failed)?).unwrap_or_default();
        let bytes = secret.as_bytes_with_nul();
        assert!(bytes.len() <= RAFT_SECRET_SIZE, "a secret has a fixed length");

        // SAFETY: the caller guarantees that `buffer` is writable for `size` bytes, and the secret fits.
        unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr().cast(), buffer, bytes.len()) };
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Releases a configuration. Does nothing for NULL. Servers that were opened with it are not affected.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_config_free(config: *mut raft_config) {
    // SAFETY: guaranteed by the caller.
    accessor((), || drop(unsafe { handle::release(config) }));
}
