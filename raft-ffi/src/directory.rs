//! Offline inspection and recovery of data directories.

use std::ffi::{CString, OsStr, c_char, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use raft_engine::offline::{
    OfflineError, RECOVERY_WARNING, RecoveryOptions, RecoveryRefusal, ResourceShortage, inspect, recover_quorum,
};
use raft_engine::{GroupId, Position};

use crate::edge::call::{InCallback, argument, entry, raw_text, refuse_in_callback, silence_panics, text};
use crate::edge::host::c_text;
use crate::edge::live;
use crate::error::{Failure, RAFT_ERR_DISK_FULL, RAFT_ERR_INVALID_STATE, RAFT_ERR_IO, RAFT_ERR_STORAGE, raft_error};

/// Describes one group in a data directory. The pointers are valid until `each` returns.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct raft_directory_group {
    /// The number of bytes of this struct that the library filled in.
    pub size: usize,
    /// The cluster that the directory's server belongs to.
    pub cluster: *const c_char,
    /// The server's ID.
    pub server: u64,
    /// The group's ID.
    pub group: u64,
    /// The term of the last log entry. To find the most up-to-date server, compare `last_term`, then `last_index`.
    pub last_term: u64,
    /// The index of the last log entry or, if the log is corrupt, of the last entry before the corruption.
    pub last_index: u64,
    /// The index of the last entry that this server knew to be committed. Later entries may also be committed.
    pub commit_index: u64,
    /// The latest term that the server knew of.
    pub term: u64,
    /// The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot.
    pub snapshot_index: u64,
    /// The IDs of the voters in the log's latest configuration.
    pub voters: *const u64,
    /// The number of voters.
    pub voter_count: usize,
    /// The group's lineage. Groups with the same ID but different lineages do not communicate. All zeros if
    /// `standing` is "superseded" or "rewind-unfinished".
    pub lineage: [u8; 32],
    /// 1 if the group has ever been recovered by raft_directory_recover; otherwise 0.
    pub recovered: u32,
    /// Reserved; always 0.
    pub reserved0: u32,
    /// The number of entries after `last_index`, which raft_directory_recover discards.
    pub entries_after_corruption: u64,
    /// Whether the group can start on this directory: "startable", "copy" (it must be recovered here first),
    /// "superseded" (it was recovered or restored without this server) or "rewind-unfinished" (`raftctl recover
    /// --before` was interrupted, and must be repeated).
    pub standing: *const c_char,
}

/// Inspects a data directory without modifying it. The server must not be running.
///
/// - `directory`: the data directory.
/// - `each`: called on the calling thread once per group, in ID order.
/// - `user`: passed to `each`.
///
/// Blocks while reading the log. Must not be called from a callback.
///
/// Errors: RAFT_ERR_DIRECTORY_LOCKED (the server is running), RAFT_ERR_INVALID_STATE (no server has ever used the
/// directory), RAFT_ERR_IO, RAFT_ERR_STORAGE.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_directory_inspect(
    directory: *const c_char,
    each: Option<unsafe extern "C" fn(user: *mut c_void, group: *const raft_directory_group)>,
    user: *mut c_void,
    error: *mut *mut raft_error,
) -> i32 {
    silence_panics();
    let body = || {
        // SAFETY: the caller guarantees that `directory` is valid.
        let directory = unsafe { raw_text(directory, "directory") }?;
        let each = each.ok_or_else(|| argument("`each` is NULL"))?;
        refuse_in_callback("raft_directory_inspect")?;
        live::refuse_forked()?;

        let report = inspect(Path::new(OsStr::from_bytes(directory)))?;
        let cluster = c_text(report.cluster.as_str());
        for found in &report.groups {
            let (voters, standing) = (found.voters(), c_text(found.standing.name()));
            let description = raft_directory_group {
                size: size_of::<raft_directory_group>(),
                cluster: cluster.as_ptr(),
                server: report.server.0,
                group: found.group.0,
                last_term: found.last.term,
                last_index: found.last.index,
                commit_index: found.commit_index,
                term: found.term,
                snapshot_index: found.snapshot.index,
                voters: voters.as_ptr(),
                voter_count: voters.len(),
                lineage: found.lineage.map_or([0; 32], |lineage| lineage.0),
                recovered: found.is_recovered.into(),
                reserved0: 0,
                entries_after_corruption: found.entries_after_corruption,
                standing: standing.as_ptr(),
            };

            let _callback = InCallback::enter();
            // SAFETY: the caller guarantees that `each` is valid, and the description's data outlives the call.
            unsafe { each(user, &raw const description) };
        }
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Tells raft_directory_recover that no application still relies on a lease or lock from the old group. Without this
/// flag, a recovered coordination group does not grant leases or locks until `max_ttl_ms` has passed.
pub const RAFT_RECOVER_HOLDERS_GONE: u32 = 1;

/// Tells raft_directory_recover to accept the state that replaying the log produces, even if it differs from the
/// digests that consistency checks have recorded. This may change the outcome of acknowledged commands, so the
/// directory's files are first copied to the subdirectory "original-GROUP-TERM-INDEX".
pub const RAFT_RECOVER_ACCEPT_REPLAYED_STATE: u32 = 2;

/// Recovers a group that has permanently lost a majority of its voters. This directory's server becomes the only
/// member, and becomes the leader when it starts. The server must not be running.
///
/// The server's log is kept up to the first corrupt entry, if any, and is treated as committed. All other committed
/// entries are lost. The group gets a new lineage, so its former members must discard their copies of it before they
/// can rejoin. Other groups in the directory are not affected.
///
/// Read raft_recovery_warning and docs/operating/disaster-recovery.md first. They explain which server to choose and
/// what to do with the others.
///
/// - `directory`: the data directory.
/// - `cluster`, `server`: the cluster and the ID that the directory must belong to.
/// - `group`: the group to recover.
/// - `last_term`, `last_index`: the group's last log entry, as reported by raft_directory_inspect.
/// - `revision_floor`: new commands get revisions above both this value and the current time in microseconds.
///   Usually 0.
/// - `flags`: 0, or any combination of the RAFT_RECOVER_... flags.
///
/// Blocks until the recovery is durable. After a power failure during the call, the group is either unchanged or fully
/// recovered, and raft_directory_inspect shows which. Must not be called from a callback.
///
/// Errors: RAFT_ERR_SETTING (the cluster name is invalid), RAFT_ERR_DIRECTORY_LOCKED (the server is running),
/// RAFT_ERR_INVALID_STATE (the log ends at a different entry, the server is not a member or is already the only voter,
/// the group does not exist, or `revision_floor` exceeds 2^53 - 2^50), RAFT_ERR_STORAGE, RAFT_ERR_DISK_FULL,
/// RAFT_ERR_IO.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_directory_recover(
    directory: *const c_char,
    cluster: *const c_char,
    server: u64,
    group: u64,
    last_term: u64,
    last_index: u64,
    revision_floor: u64,
    flags: u32,
    error: *mut *mut raft_error,
) -> i32 {
    silence_panics();
    let body = || {
        // SAFETY: the caller guarantees that the strings are valid.
        let (directory, cluster) = unsafe { (raw_text(directory, "directory")?, text(cluster, "cluster")?) };
        refuse_in_callback("raft_directory_recover")?;
        live::refuse_forked()?;

        let last = Position { term: last_term, index: last_index };
        if flags & !(RAFT_RECOVER_HOLDERS_GONE | RAFT_RECOVER_ACCEPT_REPLAYED_STATE) != 0 {
            return Err(argument("`flags` contains a bit that is not one of the RAFT_RECOVER_... flags"));
        }
        let mut options = RecoveryOptions::new(revision_floor, flags & RAFT_RECOVER_HOLDERS_GONE != 0);
        options.accept_replayed_state = flags & RAFT_RECOVER_ACCEPT_REPLAYED_STATE != 0;
        recover_quorum(Path::new(OsStr::from_bytes(directory)), cluster, server, GroupId(group), last, options)?;
        Ok(())
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { entry(error, body) }
}

/// Returns a multi-line warning to show to the operator before calling raft_directory_recover. The string is static and
/// must not be freed.
#[unsafe(no_mangle)]
pub extern "C" fn raft_recovery_warning() -> *const c_char {
    static WARNING: std::sync::OnceLock<CString> = std::sync::OnceLock::new();
    WARNING.get_or_init(|| CString::new(RECOVERY_WARNING).unwrap_or_default()).as_ptr()
}

impl From<OfflineError> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: OfflineError) -> Self {
        let message = error.to_string();
        match error {
            OfflineError::Directory(error) => error.into(),
            OfflineError::Refused { refusal, .. } => Self::new(
                match refusal {
                    RecoveryRefusal::Directory(_)
                    | RecoveryRefusal::Unreadable { .. }
                    | RecoveryRefusal::HistoryCorrupt { .. } => RAFT_ERR_STORAGE,
                    RecoveryRefusal::Lacking { what: ResourceShortage::Space, .. } => RAFT_ERR_DISK_FULL,
                    RecoveryRefusal::Log(_) | RecoveryRefusal::Lacking { .. } | RecoveryRefusal::Interrupted { .. } => {
                        RAFT_ERR_IO
                    }
                    RecoveryRefusal::NoServer
                    | RecoveryRefusal::NoGroup { .. }
                    | RecoveryRefusal::OtherPosition { .. }
                    | RecoveryRefusal::Witness
                    | RecoveryRefusal::NotMember { .. }
                    | RecoveryRefusal::OnlyVoter { .. }
                    | RecoveryRefusal::NotInHistory { .. }
                    | RecoveryRefusal::Unfinished { .. }
                    | RecoveryRefusal::NoFirstSnapshot(_)
                    | RecoveryRefusal::HighFloor
                    | RecoveryRefusal::NoTerm { .. } => RAFT_ERR_INVALID_STATE,
                    _ => unreachable!("Clippy checks that every variant is handled"),
                },
                message,
            ),
            _ => unreachable!("Clippy checks that every variant is handled"),
        }
    }
}
