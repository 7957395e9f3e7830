//! Section "Configuration" of the header.

use std::ffi::{CString, OsStr, c_char};
use std::os::unix::ffi::OsStrExt;

use raft_engine::{ClusterId, Config, ConfigError, Dispatch, generate_secret};

use crate::edge::call::{accessor, argument, array, entry, give, raw_text, silence_panics, text};
use crate::edge::handle::{self, Boxed, Kind};
use crate::error::{Failure, RAFT_ERR_HANDLE, RAFT_ERR_IO, RAFT_ERR_SETTING, raft_error};

/// The settings that a server is opened with.
pub struct raft_config {
    pub(crate) config: Config,
}

impl Boxed for raft_config {
    const KIND: Kind = Kind::Config;
}

/// One setting: its name and its value, as in raft_config_set. This struct never grows.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_setting {
    /// The name, such as "lease_ms".
    pub key: *const c_char,
    /// The value, such as "200".
    pub value: *const c_char,
}

/// The defaults, changed by settings of the host.
///
/// # Safety
/// `given` has `count` settings, as the header asks.
pub(crate) unsafe fn read_settings<T: Default, E: ToString>(
    given: *const raft_setting,
    count: usize,
    set: impl Fn(&mut T, &str, &str) -> Result<(), E>,
) -> Result<T, Failure> {
    // SAFETY: the caller vouches for it.
    unsafe { change_settings(T::default(), given, count, set) }
}

/// # Safety
/// As for [`read_settings`].
pub(crate) unsafe fn change_settings<T, E: ToString>(
    mut settings: T,
    given: *const raft_setting,
    count: usize,
    set: impl Fn(&mut T, &str, &str) -> Result<(), E>,
) -> Result<T, Failure> {
    // SAFETY: the caller vouches for it.
    for setting in unsafe { array(given, count, "settings") }? {
        // SAFETY: as above.
        let (key, value) = unsafe { key_and_value(setting.key, setting.value) }?;
        set(&mut settings, key, value).map_err(|error| Failure::new(RAFT_ERR_SETTING, error.to_string()))?;
    }
    Ok(settings)
}

/// The texts of one setting. The value may be empty: the setting refuses it then, and names itself.
///
/// # Safety
/// As for [`text`].
unsafe fn key_and_value<'a>(key: *const c_char, value: *const c_char) -> Result<(&'a str, &'a str), Failure> {
    // SAFETY: the caller vouches for them.
    unsafe { Ok((text(key, "key")?, if value.as_ref() == Some(&0) { "" } else { text(value, "value")? })) }
}

pub(crate) fn not_a_configuration() -> Failure {
    Failure::new(RAFT_ERR_HANDLE, "this is not a configuration, or it was released")
}

/// Makes the configuration of a server.
///
/// - `cluster`: the name that all servers of the cluster share, 1 to 64 bytes without control characters.
///   Servers of another cluster are refused.
/// - `id`: the server's id in the cluster. Never use an id again for another data directory. 0 is "auto": the
///   directory draws an id, which raft_server_status tells, and the server needs the setting `name`.
/// - `data_dir`: where the server keeps its log and snapshots. It is made if it does not exist; its parent
///   must exist. An open server holds the directory itself, not its name: the directory may be renamed.
/// - `listen`: the address that other servers connect to, as "host:port". Port 0 takes a free port, which
///   raft_server_status tells.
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
        // SAFETY: the pointers are as the header asks.
        let (cluster, data_dir, listen) =
            unsafe { (text(cluster, "cluster")?, raw_text(data_dir, "data_dir")?, text(listen, "listen")?) };
        if ClusterId::new(cluster).is_none() {
            return Err(argument(format!("a cluster's name has {}", ClusterId::FORM)));
        }
        let config = Config::new(cluster, id, OsStr::from_bytes(data_dir), listen);
        Ok(handle::own(raft_config { config }))
    };
    // SAFETY: `out` and `error` are as the header asks.
    unsafe { entry(error, || give(out, body)) }
}

/// Changes one setting. Sizes are in bytes and times in milliseconds, as whole decimal numbers. A number may
/// be 0 only where the table says so. `segment_bytes` is at least 1 MiB. `queue_bytes`, `uncommitted_bytes`,
/// `in_flight_bytes`, `connection_bytes` and `forward_bytes` are at least 4096. Limits are for new requests: any of
/// them may be lowered later, on one server after the other.
///
/// | key                       | default    | meaning                                                                 |
/// |---------------------------|------------|-------------------------------------------------------------------------|
/// | dispatch                  | threaded   | who runs the callbacks: "threaded" (the library) or "host" (you)        |
/// | election_timeout_ms       | 300        | without a leader, an election begins after once to twice this           |
/// | heartbeat_ms              | 100        | time between heartbeats; at most a third of election_timeout_ms         |
/// | disk_stall_timeout_ms     | 1000       | when the disk stalls for so long, the server takes no requests          |
/// | scrub_interval_ms         | 604800000  | how often the log is read again, slowly, to find damage; 0 is never     |
/// | revision_floor            | 0          | a new group gives only revisions above this, whatever the clock shows   |
/// | max_entry_bytes           | 8388608    | longest proposal: at most 64 MiB, uncommitted_bytes, queue_bytes - 4096 |
/// | queue_bytes               | 16777216   | proposals not yet started, or other requests not yet answered           |
/// | uncommitted_bytes         | 67108864   | entries that are not committed yet; more are refused                    |
/// | in_flight_bytes           | 2097152    | entries sent to one peer and not acknowledged yet                       |
/// | connection_bytes          | 8388608    | messages that wait for one connection                                   |
/// | cache_bytes               | 16777216   | recent entries kept in memory                                           |
/// | segment_bytes             | 67108864   | length to which the files of the log grow; a multiple of 4096           |
/// | log_bytes                 | 1073741824 | target length of the log: plan for twice this; min. 2 * segment_bytes   |
/// | snapshot_log_bytes        | 134217728  | a group whose log takes more disk (and more than 4 snapshots) takes one |
/// | snapshot_bytes_per_second | 0          | speed limit for sending a snapshot to one peer; 0: no limit             |
/// | balance_leaders           | on         | "on": with 16 groups or more, spread their leaders over the servers     |
/// | return_leadership_after_ms | 10000     | a voter of higher priority that keeps up so long leads; or "off"        |
/// | forwarding                | on         | "on": send requests to the leader; "off": only name the leader          |
/// | forward_bytes             | 8388608    | proposals sent to the leader and not answered yet; more are refused     |
/// | log_level                 | info       | what the log of raft_config_set_log gets: "error", "warning" or "info"  |
/// | id                        |            | replaces the id of raft_config_new: a number, or "auto"                 |
/// | name                      |            | with the id "auto": the name of this server, such as shop-2             |
/// | initial_members           |            | NAME=host:port[/metadata],...: they bootstrap a group                   |
/// | replace_after_ms          | 30000      | an empty server replaces its namesake that is silent so long; or "off"  |
/// | secret                    |            | from raft_secret_generate; several are separated by commas              |
/// | secret_file               |            | a file with secrets, one in a line; # begins a comment                  |
/// | tls_ca                    |            | PEM file with the certificates of the authorities that servers trust    |
/// | tls_certificate           |            | PEM file with this server's certificate, and those that lead to tls_ca  |
/// | tls_key                   |            | PEM file with the private key of tls_certificate                        |
/// | tls_identity              | see below  | the URI in each certificate: raft://{cluster}/{id}                      |
/// | plaintext                 | loopback   | without a secret or certificates: "anywhere" allows other machines, too |
/// | peer.ID                   |            | "host:port": connect to server ID here, not at its own address          |
/// | client_listen             |            | "host:port": opens the port for clients that are no members             |
/// | client_address            |            | the address that clients are told, if it is another one                 |
/// | client_connections        | 16384      | the most connections of clients                                         |
/// | client_bytes              | 67108864   | what the calls and answers of all clients may hold                      |
/// | client_secret[_file]      |            | as secret and secret_file, for that port. Never the same secret         |
/// | client_tls_...            |            | as tls_ca, tls_certificate, tls_key and tls_identity, for that port     |
/// | client_plaintext          | loopback   | as plaintext, for that port                                             |
///
/// With a secret or certificates, everything between servers is encrypted, and each side proves which server it is. If
/// several are set, the server shows the first one that was set, and trusts all. `plaintext` = "migrate" also accepts
/// servers without them, while you introduce them. docs/security.md has a guide.
///
/// The value is checked at once. raft_server_open checks that the settings fit together.
/// Errors: RAFT_ERR_SETTING.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_config_set(
    config: *mut raft_config,
    key: *const c_char,
    value: *const c_char,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the pointers are as the header asks.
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
                let more = matches!(error, ConfigError::UnknownKey { .. }).then_some(", and dispatch");
                Failure::new(RAFT_ERR_SETTING, format!("{error}{}", more.unwrap_or_default()))
            })?,
        }
        Ok(())
    };
    // SAFETY: `error` is as the header asks.
    unsafe { entry(error, body) }
}

/// The size of a buffer for a secret, in bytes: its text, and a NUL.
pub const RAFT_SECRET_SIZE: usize = 71;

/// Makes a secret for a new cluster: the value of `secret`, or the content of a `secret_file`.
///
/// Keep it as you would keep a private key: every holder can pose as every server of the cluster.
///
/// - `buffer`: receives the text and a NUL.
/// - `size`: the size of the buffer, at least RAFT_SECRET_SIZE.
///
/// Errors: RAFT_ERR_ARGUMENT, RAFT_ERR_IO (the system has no random numbers).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_secret_generate(buffer: *mut c_char, size: usize, error: *mut *mut raft_error) -> i32 {
    silence_panics();
    let body = || {
        if buffer.is_null() || size < RAFT_SECRET_SIZE {
            return Err(argument(format!("a secret needs a buffer of {RAFT_SECRET_SIZE} bytes")));
        }
        let failed = |error: std::io::Error| Failure::new(RAFT_ERR_IO, format!("making a secret: {error}"));
        let secret = CString::new(generate_secret().map_err(failed)?).unwrap_or_default();
        let bytes = secret.as_bytes_with_nul();
        assert!(bytes.len() <= RAFT_SECRET_SIZE, "a secret has a fixed length");
        // SAFETY: the caller vouches for `size` bytes at `buffer`, and the secret is not longer.
        unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr().cast(), buffer, bytes.len()) };
        Ok(())
    };
    // SAFETY: `error` is as the header asks.
    unsafe { entry(error, body) }
}

/// Releases a configuration. NULL is allowed. Servers that were opened with it are not affected.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_config_free(config: *mut raft_config) {
    // SAFETY: as the header asks.
    accessor((), || drop(unsafe { handle::release(config) }));
}
