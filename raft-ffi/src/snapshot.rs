//! Snapshots, snapshot files and backups.

use std::ffi::{CString, OsStr, c_char};
use std::os::unix::ffi::OsStrExt;
use std::ptr;

use raft_engine::backup::BackupError;
use raft_engine::{Group, SnapshotFile};

use crate::edge::call::{argument, callback_helper, raw_text, store_result, text, timeout};
use crate::edge::handle;
use crate::edge::live::raft_group;
use crate::edge::request::{submit, wait_for_number};
use crate::error::{Failure, RAFT_ERR_IO, raft_error};
use crate::state_machine::{not_lent, raft_snapshot_files, raft_snapshot_reader, swap_failure};

/// Blocking. Takes a snapshot of the state machine now. The library also takes snapshots automatically as the log
/// grows.
///
/// - `out`: receives the group's revision at the snapshot. May be NULL.
///
/// Errors: RAFT_ERR_BUSY (a snapshot is in progress, no entry was applied since the last one, or automatic consistency
/// checks are enabled and the log is still being replayed), RAFT_ERR_CALLBACK.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_snapshot(
    group: *mut raft_group,
    timeout_ms: i64,
    out: *mut u64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| Ok(group.snapshot(timeout(timeout_ms)?)?);
    // SAFETY: the caller guarantees that `out` and `error` are valid.
    unsafe { wait_for_number("raft_group_snapshot", group, out, error, send) }
}

/// Asynchronous version of raft_group_snapshot. The completion's `revision` is the group's revision at the snapshot.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_snapshot_submit(
    group: *mut raft_group,
    tag: u64,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { submit(group, error, |group| Ok(group.snapshot_submit(tag, timeout(timeout_ms)?)?)) }
}

/// Adds a file, or a directory and all files under it, to a snapshot.
///
/// - `name`: the relative path under which `restore` finds the file, such as "tables/1.db". Up to 1,024 bytes of UTF-8,
///   without `.` or `..` components or control characters.
/// - `path`: the file's current location. Symbolic links are followed. Permissions, timestamps and empty directories
///   are not preserved.
///
/// After the callback returns, the library copies the files into its own snapshot on a background thread. The
/// files must not change until the library calls `snapshot_release`, which may remove them. If the library detects a
/// change, it aborts the snapshot. A server that needs the snapshot receives only the blocks that are missing from its
/// own latest snapshot.
///
/// The files are limited to 1 TiB in total. The file list is limited to 1 MiB, counting 16 bytes plus the name for each
/// file.
///
/// Call only from `snapshot_files`, on the callback's thread.
///
/// Errors: RAFT_ERR_ARGUMENT, which aborts the snapshot with that reason regardless of what the callback returns.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_snapshot_files_add(
    files: *mut raft_snapshot_files,
    name: *const c_char,
    path: *const c_char,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the pointers are valid.
        let (lent, name, path) = unsafe {
            let lent = handle::peek_mut(files).ok_or_else(|| not_lent("raft_snapshot_files"))?;
            (lent, text(name, "name"), raw_text(path, "path"))
        };

        let file = match (name, path) {
            (Ok(name), Ok(path)) => SnapshotFile::new(name, OsStr::from_bytes(path)),
            _ => Err("raft_snapshot_files_add: `name` or `path` is NULL, or `name` is not UTF-8".to_owned()),
        };
        let file = file.inspect_err(|message| lent.files = Err(message.clone())).map_err(argument)?;
        if let Ok(files) = &mut lent.files {
            files.push(file);
        }
        Ok(())
    };

    callback_helper(body)
}

/// Extracts a snapshot's files into a new subdirectory of the data directory. The files are verified and synced copies
/// that you own, so you can modify or move them. The library removes whatever remains after `restore` returns, or at
/// the next startup if the process dies.
///
/// The restore fails if the snapshot has files and `restore` does not call this function, or if the data directory is
/// renamed during the restore.
///
/// - `path`: receives the absolute path of the subdirectory, or NULL if the snapshot has no files. Valid until
///   `restore` returns.
///
/// Call only from `restore`, on the callback's thread. The first call blocks while writing the files.
///
/// Errors: RAFT_ERR_IO, for example if the disk is full. The reason is recorded as if by raft_fail, so `restore` can
/// simply return the status.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_snapshot_reader_directory(
    reader: *mut raft_snapshot_reader,
    path: *mut *const c_char,
) -> i32 {
    let body = || {
        // SAFETY: the caller guarantees that the reader is valid.
        let lent = unsafe { handle::peek_mut(reader) }.ok_or_else(|| not_lent("raft_snapshot_reader"))?;
        if path.is_null() {
            return Err(argument("`path` is NULL"));
        }

        if lent.directory.is_none() {
            // SAFETY: the engine's reader outlives the callback, and nothing else uses it concurrently.
            let directory = unsafe { &mut *lent.reader }.directory().map_err(|error| {
                swap_failure(Some(error.to_string()));
                Failure::new(RAFT_ERR_IO, error.to_string())
            })?;
            // A path accepted by the operating system cannot contain a NUL.
            lent.directory = directory.and_then(|directory| CString::new(directory.as_os_str().as_bytes()).ok());
        }
        Ok(lent.directory.as_ref().map_or(ptr::null(), |directory| directory.as_ptr()))
    };

    // SAFETY: the caller guarantees that `path` is valid, and there is no error object to write.
    callback_helper(|| unsafe { store_result(path, ptr::null(), body) })
}

/// Blocking. Writes a backup of the group to a new file, like `raftctl backup`. The backup includes every command
/// acknowledged before the call. The file is verified, and appears at `path` only once it is durable.
///
/// - `path`: the file to create, which must not exist. It is readable only by its owner.
/// - `timeout_ms`: limits the time spent contacting the leader and catching up, and how long the snapshot may go
///   without progress. It does not limit writing the file.
///
/// Errors: those of raft_group_snapshot, and RAFT_ERR_IO. No file is created on failure.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn raft_group_backup(
    group: *mut raft_group,
    path: *const c_char,
    timeout_ms: i64,
    error: *mut *mut raft_error,
) -> i32 {
    let send = |group: &Group| {
        // SAFETY: the caller guarantees that the path is valid.
        let path = OsStr::from_bytes(unsafe { raw_text(path, "path") }?);
        match group.backup(path.as_ref(), timeout(timeout_ms)?) {
            Ok(_) => Ok(0),
            Err(BackupError::Source(error)) => Err(error.into()),
            Err(other) => Err(Failure::new(RAFT_ERR_IO, other.to_string())),
        }
    };

    // SAFETY: the caller guarantees that `error` is valid.
    unsafe { wait_for_number("raft_group_backup", group, ptr::null_mut(), error, send) }
}
