//! Server and group status.

use std::ffi::c_char;

use raft_engine::{Configuration, MemberHealth, Role};

use crate::digest::check_result_number;
use crate::edge::call::{Growing, argument, entry, fill, store, struct_size};
use crate::edge::live::{self, raft_group, raft_server};
use crate::error::{Failure, RAFT_ERR_NOT_LEADER, raft_error};
use crate::state_machine::raft_time;

/// The size of a string field in a status, including the terminating NUL. Longer strings are truncated.
pub const RAFT_STATUS_TEXT_BYTES: usize = 256;

/// The log is written with direct I/O, bypassing the page cache.
pub const RAFT_DISK_DIRECT: u32 = 1;
/// The log is written through the page cache and then synced, because the file system does not support direct I/O.
pub const RAFT_DISK_BUFFERED: u32 = 2;

/// The status of a server.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_server_info {
    /// Set to sizeof(raft_server_info) before the call. On return, holds the number of bytes filled in.
    pub size: usize,
    /// The server's ID.
    pub id: u64,
    /// A random identifier generated when the data directory was created.
    pub identity: [u8; 16],
    /// The number of times the data directory has been opened.
    pub incarnation: u64,
    /// The port that the server listens on.
    pub port: u32,
    /// How the log is written: RAFT_DISK_...
    pub disk: u32,
    /// 1 if the server has recovered its log and is exchanging messages with its peers; otherwise 0.
    pub log_recovered: u32,
    /// 1 if the server stopped because of a failure; otherwise 0.
    pub stopped: u32,
    /// 1 if the server is closed; otherwise 0.
    pub closed: u32,
    /// The client port, or 0 if `client_listen` is not set.
    pub client_port: u32,
    /// The total size of the requests queued for the library's event loop, in bytes.
    pub queued_bytes: u64,
    /// The number of connected peers.
    pub connected_peers: u64,
    /// The number of log writes since the server was opened.
    pub log_writes: u64,
    /// The size of the log across all groups, in bytes.
    pub log_bytes: u64,
    /// The reason the server stopped, or empty if it has not stopped.
    pub stopped_reason: [c_char; RAFT_STATUS_TEXT_BYTES],
}

// SAFETY: only integers, starting with the size, with no padding.
unsafe impl Growing for raft_server_info {
    const NAME: &str = "raft_server_info";
    const FIRST_BYTES: usize = 352;
}

/// Gets the status of a server. It remains available after raft_server_close.
///
/// - `info`: set its `size` before the call.
///
/// Errors: RAFT_ERR_STRUCT_SIZE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_server_status(
    server: *mut raft_server,
    info: *mut raft_server_info,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that `info` is valid.
        unsafe { struct_size(info) }?;
        let live = live::server(server)?;
        let status = live.server.status();
        let engine = status.engine;

        let filled = raft_server_info {
            size: size_of::<raft_server_info>(),
            id: engine.id.0,
            identity: engine.identity.0,
            incarnation: engine.incarnation.number,
            port: status.listen.port().into(),
            disk: match status.log_mode {
                "direct" => RAFT_DISK_DIRECT,
                _ => RAFT_DISK_BUFFERED,
            },
            log_recovered: engine.log_recovered.into(),
            stopped: engine.stopped.is_some().into(),
            closed: status.is_closed.into(),
            client_port: status.client_listen.map_or(0, |address| address.port().into()),
            queued_bytes: status.queued_bytes as u64,
            connected_peers: engine.connected_peers.len() as u64,
            log_writes: engine.log_writes,
            log_bytes: engine.log_bytes,
            stopped_reason: text(engine.stopped.as_deref()),
        };

        // SAFETY: as above.
        unsafe { fill(info, filled) }
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// The group is not bootstrapped yet, or has not added this server yet.
pub const RAFT_ROLE_BOOTSTRAPPING: u32 = 1;
/// The server is following a leader or waiting for one.
pub const RAFT_ROLE_FOLLOWER: u32 = 2;
/// The server is checking whether it could win an election (pre-vote).
pub const RAFT_ROLE_PRE_CANDIDATE: u32 = 3;
/// The server is requesting votes.
pub const RAFT_ROLE_CANDIDATE: u32 = 4;
/// The server believes that it is the leader. Another server may already be leading in a higher term, for about one
/// election timeout or for as long as this process is suspended. Do not use this role as a lock: an external system
/// that takes orders from the leader must reject lower terms.
pub const RAFT_ROLE_LEADER: u32 = 5;

/// The member serves requests at normal speed.
pub const RAFT_HEALTH_HEALTHY: u32 = 1;
/// The member serves requests, but its state machine is much slower than a peer's, has been busy for seconds, or
/// has a large backlog.
pub const RAFT_HEALTH_SLOW_STATE_MACHINE: u32 = 2;
/// The member serves requests, but its log writes are much slower than a peer's.
pub const RAFT_HEALTH_SLOW_DISK: u32 = 3;
/// The state machine has not yet applied the entries that were committed before it was started or restored.
pub const RAFT_HEALTH_CATCHING_UP: u32 = 4;
/// The member does not know of a leader.
pub const RAFT_HEALTH_NO_LEADER: u32 = 5;
/// The state machine has stopped making progress.
pub const RAFT_HEALTH_STATE_MACHINE_STALLED: u32 = 6;
/// The state machine is being restored from a snapshot.
pub const RAFT_HEALTH_RESTORING: u32 = 7;
/// The log has made no progress for `disk_stall_timeout_ms`.
pub const RAFT_HEALTH_DISK_STALLED: u32 = 8;
/// The log cannot grow.
pub const RAFT_HEALTH_DISK_FULL: u32 = 9;
/// The next entry to apply is corrupt, and has not been repaired yet.
pub const RAFT_HEALTH_CORRUPT: u32 = 10;
/// The member's software does not support the group's format or version.
pub const RAFT_HEALTH_OUTDATED: u32 = 11;
/// The state has diverged, and is waiting to be replaced by a snapshot.
pub const RAFT_HEALTH_DIVERGED: u32 = 12;
/// The server has been removed from the group.
pub const RAFT_HEALTH_REMOVED: u32 = 13;
/// The log has not been recovered yet, or the group is not bootstrapped or has not added this server yet.
pub const RAFT_HEALTH_STARTING: u32 = 14;
/// The group or the server has stopped, or the server is closed.
pub const RAFT_HEALTH_STOPPED: u32 = 15;

/// There is no membership change in progress.
pub const RAFT_PHASE_NONE: u32 = 0;
/// New voters are catching up. The change can still be canceled, and is aborted if it reaches its deadline.
pub const RAFT_PHASE_LEARNING: u32 = 1;
/// Joint consensus: every decision requires a majority of both the old and the new voters. From this phase on, the
/// change always completes.
pub const RAFT_PHASE_JOINT: u32 = 2;

/// The status of a group on a server.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_group_info {
    /// Set to sizeof(raft_group_info) before the call. On return, holds the number of bytes filled in.
    pub size: usize,
    /// The group's ID.
    pub group: u64,
    /// This server's role in the group: RAFT_ROLE_...
    pub role: u32,
    /// 1 if the group has stopped on this server or has been deleted; otherwise 0.
    pub stopped: u32,
    /// The current term.
    pub term: u64,
    /// The ID of the leader as known to this server, or 0 if unknown.
    pub leader: u64,
    /// The index of the last log entry.
    pub last_index: u64,
    /// The index of the last entry on this server's disk.
    pub durable_index: u64,
    /// The index of the last entry that this server knows to be committed.
    pub commit_index: u64,
    /// The index of the last entry that the state machine has applied.
    pub applied_index: u64,
    /// The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot.
    pub snapshot_index: u64,
    /// The reason the group stopped, or empty if it has not stopped.
    pub stopped_reason: [c_char; RAFT_STATUS_TEXT_BYTES],
    /// The index of the entry that removed this server from the group, or 0 if it is not known to be removed.
    pub removed_index: u64,
    /// The server to which this leader is transferring leadership, or 0 if no transfer is in progress.
    pub transferring_to: u64,
    /// The highest ID of any current or former member, or 0 before the group is bootstrapped. Any higher ID is
    /// available for a new server.
    pub highest_id: u64,
    /// The phase of the current membership change, RAFT_PHASE_...; raft_group_members reports each member's target
    /// role.
    pub change_phase: u32,
    /// The health of this member: RAFT_HEALTH_...
    pub health: u32,
    /// The raft_command.log_time at which the membership change is aborted if it is still in RAFT_PHASE_LEARNING; 0 if
    /// no change is in progress.
    pub change_deadline: u64,
    /// If this server's state has diverged, the log index at which the states were compared; otherwise 0. The group
    /// has then stopped, unless it is resynchronizing.
    pub diverged_index: u64,
    /// The log index at which the replicas were last compared; 0 before the first consistency check.
    pub digest_index: u64,
    /// The result of the last consistency check, RAFT_CHECK_...; 0 before the first.
    pub check_result: u32,
    /// 1 if this member can serve requests, even if it is slow; otherwise 0. Use this for readiness probes.
    pub ready: u32,
    /// The index of the first entry still in the log. Earlier entries are covered only by the snapshot.
    pub first_index: u64,
    /// The group's revision as applied on this server. It can be higher than the revision of the last command passed to
    /// the state machine, because session entries also consume revisions.
    pub applied_revision: u64,
    /// For RAFT_ROLE_BOOTSTRAPPING, the reason the group is not yet bootstrapped on this server; otherwise empty.
    pub not_bootstrapped_reason: [c_char; RAFT_STATUS_TEXT_BYTES],
    /// Milliseconds since this server last heard from a leader, or since it was opened if it never has. Always 0 on the
    /// leader.
    pub leader_silence_ms: u64,
    /// Describes any corruption in the snapshot or log: the affected file, or the entry that this server is waiting for
    /// and the other members' responses. Empty if there is none.
    pub damage: [c_char; RAFT_STATUS_TEXT_BYTES],
    /// The latest state machine version known to be committed. It never decreases, so any command that you propose
    /// after reading it is applied at this version or a later one.
    pub version: u32,
    /// The version of the library's disk and wire format that the group uses.
    pub format: u32,
    /// If this server's software is too old or too new to follow the group, the reason; otherwise empty.
    pub outdated_reason: [c_char; RAFT_STATUS_TEXT_BYTES],
}

// SAFETY: only integers, starting with the size, with no padding.
unsafe impl Growing for raft_group_info {
    const NAME: &str = "raft_group_info";
    const FIRST_BYTES: usize = 336;
}

/// Gets the status of a group on this server. It remains available after raft_server_close.
///
/// - `info`: set its `size` before the call.
///
/// Errors: RAFT_ERR_STRUCT_SIZE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_status(
    group: *mut raft_group,
    info: *mut raft_group_info,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that `info` is valid.
        unsafe { struct_size(info) }?;
        let live = live::group(group)?;

        // The ABI omits `followers`, which raft_group_members reports, and `wall_time_fault`, which is reported as a
        // warning.
        let status = live.status()?;
        let (configuration, check) = (status.configuration.as_deref(), status.consistency_check.as_ref());
        let change = configuration.and_then(|configuration| configuration.change.as_ref());

        let filled = raft_group_info {
            size: size_of::<raft_group_info>(),
            group: live.group.id().0,
            role: role_number(status.role),
            stopped: status.stopped.is_some().into(),
            term: status.term,
            leader: status.leader.map_or(0, |leader| leader.0),
            last_index: status.last_index,
            durable_index: status.durable_index,
            commit_index: status.commit_index,
            applied_index: status.applied_index,
            snapshot_index: status.snapshot_index,
            stopped_reason: text(status.stopped.as_deref()),
            removed_index: status.removed.unwrap_or(0),
            transferring_to: status.transferring_to.map_or(0, |to| to.0),
            highest_id: configuration.map_or(0, |configuration| configuration.highest_id().0),
            change_phase: match change {
                None => RAFT_PHASE_NONE,
                Some(_) if configuration.is_some_and(Configuration::is_joint) => RAFT_PHASE_JOINT,
                Some(_) => RAFT_PHASE_LEARNING,
            },
            health: health_number(status.health),
            change_deadline: change.map_or(0, |change| change.deadline.0),
            diverged_index: status.divergence.map_or(0, |divergence| divergence.check.index),
            digest_index: check.map_or(0, |check| check.index),
            check_result: check.map_or(0, |check| check_result_number(check.result())),
            ready: status.health.is_ready().into(),
            first_index: status.first_index,
            applied_revision: status.applied_revision,
            not_bootstrapped_reason: text(status.not_bootstrapped.as_deref()),
            leader_silence_ms: status.leader_silence_ms,
            damage: text(status.damage.as_deref()),
            version: status.versions.host,
            format: status.versions.format.0.into(),
            outdated_reason: text(status.outdated.as_deref()),
        };

        // SAFETY: as above.
        unsafe { fill(info, filled) }
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Gets the group's current time: the timestamps that a command would receive if the leader appended it now. Nothing is
/// written to the log.
///
/// The result is a local estimate. A follower lags by the latency of a heartbeat, and a later call may return a
/// slightly earlier time. A state machine must use the timestamps of its commands instead.
///
/// Errors: RAFT_ERR_NOT_LEADER (since the group started on this server, it has not applied an entry from a leader that
/// it has heard from).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_time(
    group: *mut raft_group,
    now: *mut raft_time,
    error: *mut *mut raft_error,
) -> i32 {
    let body = || {
        let live = live::group(group)?;
        if now.is_null() {
            return Err(argument("`now` is NULL; pass a pointer that receives the time"));
        }
        let unknown =
            || Failure::new(RAFT_ERR_NOT_LEADER, "this server has not yet received the group's time from a leader");
        let time = live.group.time().ok_or_else(unknown)?;
        // SAFETY: the caller guarantees that `now` is valid.
        unsafe { store(now, raft_time { log_time: time.log_time.0, wall_time: time.wall_time.0 }) };
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Converts a role to its C constant.
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn role_number(role: Role) -> u32 {
    match role {
        Role::Bootstrapping => RAFT_ROLE_BOOTSTRAPPING,
        Role::Follower => RAFT_ROLE_FOLLOWER,
        Role::PreCandidate => RAFT_ROLE_PRE_CANDIDATE,
        Role::Candidate => RAFT_ROLE_CANDIDATE,
        Role::Leader => RAFT_ROLE_LEADER,
        _ => unreachable!("Clippy checks that every variant is handled"),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn health_number(health: MemberHealth) -> u32 {
    match health {
        MemberHealth::Healthy => RAFT_HEALTH_HEALTHY,
        MemberHealth::SlowStateMachine => RAFT_HEALTH_SLOW_STATE_MACHINE,
        MemberHealth::SlowDisk => RAFT_HEALTH_SLOW_DISK,
        MemberHealth::CatchingUp => RAFT_HEALTH_CATCHING_UP,
        MemberHealth::NoLeader => RAFT_HEALTH_NO_LEADER,
        MemberHealth::StateMachineStalled => RAFT_HEALTH_STATE_MACHINE_STALLED,
        MemberHealth::Restoring => RAFT_HEALTH_RESTORING,
        MemberHealth::DiskStalled => RAFT_HEALTH_DISK_STALLED,
        MemberHealth::DiskFull => RAFT_HEALTH_DISK_FULL,
        MemberHealth::Corrupt => RAFT_HEALTH_CORRUPT,
        MemberHealth::Outdated => RAFT_HEALTH_OUTDATED,
        MemberHealth::Diverged => RAFT_HEALTH_DIVERGED,
        MemberHealth::Removed => RAFT_HEALTH_REMOVED,
        MemberHealth::Starting => RAFT_HEALTH_STARTING,
        MemberHealth::Stopped => RAFT_HEALTH_STOPPED,
        _ => unreachable!("Clippy checks that every variant is handled"),
    }
}

/// Converts a string to a zero-padded status field, truncating it at a character boundary if necessary.
fn text(reason: Option<&str>) -> [c_char; RAFT_STATUS_TEXT_BYTES] {
    let mut text = [0; RAFT_STATUS_TEXT_BYTES];
    let reason = reason.unwrap_or_default();
    let length = raft_engine::service::truncated(reason, RAFT_STATUS_TEXT_BYTES - 1).len();
    for (to, from) in text.iter_mut().zip(&reason.as_bytes()[..length]) {
        *to = *from as c_char;
    }
    text
}
