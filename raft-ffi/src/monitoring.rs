//! Events, logging and metrics.

use std::ffi::{c_char, c_void};
use std::time::UNIX_EPOCH;

use raft_engine::{Latencies, Log, LogLevel, LogRecord};

use crate::config::{not_a_configuration, raft_config};
use crate::edge::call::{Growing, argument, entry, fill, store_required, struct_size};
use crate::edge::handle;
use crate::edge::host::c_text;
use crate::edge::live::{self, raft_group, raft_server};
use crate::edge::tsan::Scope;
use crate::error::raft_error;
use crate::group::milliseconds;
use crate::propose::raft_result;
use crate::state_machine::raft_event;

/// A group or the server has stopped, or replicas have diverged. Requires immediate attention.
pub const RAFT_LOG_ERROR: u32 = 1;
/// Something is wrong, but the groups keep running.
pub const RAFT_LOG_WARNING: u32 = 2;
/// Normal operation, such as elections, membership changes and snapshots.
pub const RAFT_LOG_INFO: u32 = 3;

/// The application's log callback and its `user` pointer.
struct Writer {
    write: unsafe extern "C" fn(user: *mut c_void, level: u32, group: u64, message: *const c_char),
    user: *mut c_void,
}

// SAFETY: the header documents that library threads run the callback, and `user` must support that.
unsafe impl Send for Writer {}
// SAFETY: as above.
unsafe impl Sync for Writer {}

impl Writer {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn write(&self, record: &LogRecord<'_>) {
        let level = match record.level {
            LogLevel::Error => RAFT_LOG_ERROR,
            LogLevel::Warning => RAFT_LOG_WARNING,
            LogLevel::Info => RAFT_LOG_INFO,
            _ => unreachable!("Clippy checks that every variant is handled"),
        };
        let message = c_text(record.message);
        let group = record.group.map_or(0, |group| group.0);
        let _scope = Scope::callback();
        // SAFETY: the application supplied the callback; the message outlives the call.
        unsafe { (self.write)(self.user, level, group, message.as_ptr()) };
    }
}

/// Sets a callback that receives the server's log messages.
///
/// - `level`: the minimum severity to report (RAFT_LOG_...). Equivalent to the `log_level` setting.
/// - `log`: receives the level, the group ID (0 for the whole server) and a message that is valid until the callback
///   returns. It must be thread-safe, because library threads may call it concurrently. It must return quickly, because
///   it delays heartbeats, and it must not call the library. Pass NULL to disable logging.
/// - `user`: passed to `log`. It must remain valid until the server is released.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_config_set_log(
    config: *mut raft_config,
    level: u32,
    log: Option<unsafe extern "C" fn(user: *mut c_void, level: u32, group: u64, message: *const c_char)>,
    user: *mut c_void,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the pointer is valid.
        let config = unsafe { handle::peek_mut(config) }.ok_or_else(not_a_configuration)?;
        config.config.log_level = match level {
            RAFT_LOG_ERROR => LogLevel::Error,
            RAFT_LOG_WARNING => LogLevel::Warning,
            RAFT_LOG_INFO => LogLevel::Info,
            _ => return Err(argument(format!("`level` is {level}: expected RAFT_LOG_..."))),
        };
        let writer = log.map(|write| Writer { write, user });
        config.config.log = writer.map(|writer| Log::new(move |record| writer.write(&record)));
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Calls `each` for the last 1,000 events of a group on this server and for the server's own events, oldest first.
/// These include elections, membership changes, snapshots, rejected peers and warnings. Events remain available after
/// the group has stopped and after raft_server_close.
///
/// - `each`: called on the calling thread. `unix_ms` is the time of the event in milliseconds since the Unix epoch. The
///   event is valid until the callback returns.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_events(
    group: *mut raft_group,
    each: Option<unsafe extern "C" fn(user: *mut c_void, unix_ms: u64, event: *const raft_event)>,
    user: *mut c_void,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let group = live::group(group)?;
        let each = each.ok_or_else(|| argument("`each` is NULL"))?;
        for past in group.group.events() {
            let message = c_text(&past.event.to_string());
            let event = raft_event::new(&past.event, &message);
            let since = past.at.duration_since(UNIX_EPOCH).unwrap_or_default();
            let _scope = Scope::callback();
            // SAFETY: the application supplied the callback; the event and its message outlive the call.
            unsafe { each(user, milliseconds(since), &raw const event) };
        }
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Metrics for a group on this server. Counters start at 0 when the server is opened.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_metrics {
    /// Set to sizeof(raft_metrics) before the call. On return, holds the number of bytes filled in.
    pub size: usize,
    /// Commands that were proposed at this server.
    pub proposals: u64,
    /// Commands that the state machine has applied.
    pub applied: u64,
    /// Committed entries that the state machine has not applied yet.
    pub unapplied_entries: u64,
    /// Elections started by this server.
    pub campaigns: u64,
    /// Leader changes in the group.
    pub leader_changes: u64,
    /// Snapshots that this server took or received.
    pub snapshots: u64,
    /// Entries not covered by the latest snapshot.
    pub snapshot_lag_entries: u64,
    /// Commands proposed at this server that were committed.
    pub commits: u64,
    /// Total commit latency of those commands in microseconds, measured from when the library accepted each proposal.
    pub commit_total_us: u64,
    /// Median commit latency in microseconds, as the upper bound of a histogram bucket.
    pub commit_p50_us: u64,
    /// 99th percentile commit latency in microseconds, as the upper bound of a histogram bucket.
    pub commit_p99_us: u64,
    /// Writes to the server's log, which all groups share.
    pub syncs: u64,
    /// Total time spent writing and syncing the log, in microseconds.
    pub sync_total_us: u64,
    /// Median write and sync latency in microseconds, as the upper bound of a histogram bucket.
    pub sync_p50_us: u64,
    /// 99th percentile write and sync latency in microseconds, as the upper bound of a histogram bucket.
    pub sync_p99_us: u64,
    /// Total size of the queued requests of all groups, in bytes.
    pub queued_bytes: u64,
}

// SAFETY: only integers, starting with the size, with no padding.
unsafe impl Growing for raft_metrics {
    const NAME: &str = "raft_metrics";
    const FIRST_BYTES: usize = 136;
}

/// Gets a group's metrics. For the replication lag of each member, call raft_group_members on the leader.
///
/// - `metrics`: set its `size` before the call.
///
/// Errors: RAFT_ERR_STRUCT_SIZE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_metrics(
    group: *mut raft_group,
    metrics: *mut raft_metrics,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that `metrics` is valid.
        unsafe { struct_size(metrics) }?;
        let live = live::group(group)?;
        let of_group = live.group.metrics().ok_or_else(live::closed)?;
        let server = &live.server.server;

        let us = |duration: std::time::Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let quantile = |latencies: &Latencies, share| us(latencies.quantile(share));
        let (commit, sync) = (&of_group.commit, &server.sync_latencies());
        let filled = raft_metrics {
            size: size_of::<raft_metrics>(),
            proposals: of_group.proposals,
            applied: of_group.applied,
            unapplied_entries: of_group.unapplied_entries,
            campaigns: of_group.campaigns,
            leader_changes: of_group.leader_changes,
            snapshots: of_group.snapshots,
            snapshot_lag_entries: of_group.snapshot_lag_entries,
            commits: commit.count,
            commit_total_us: us(commit.total),
            commit_p50_us: quantile(commit, 0.5),
            commit_p99_us: quantile(commit, 0.99),
            syncs: sync.count,
            sync_total_us: us(sync.total),
            sync_p50_us: quantile(sync, 0.5),
            sync_p99_us: quantile(sync, 0.99),
            queued_bytes: server.status().queued_bytes as u64,
        };

        // SAFETY: as above.
        unsafe { fill(metrics, filled) }
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Gets the metrics of a server and all its groups in the Prometheus text format, ready to serve at /metrics.
///
/// - `out`: receives the text. Release it with raft_result_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_metrics(
    server: *mut raft_server,
    out: *mut *mut raft_result,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || Ok(raft_result::new_handle(live::server(server)?.server.metrics().to_string().into(), 0));
    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { entry(error, || store_required(out, body)) }
}
