//! Offline tools that inspect a stopped server's data directory and recover a group that has lost a majority of its
//! voters.
//!
//! They lock the directory as a server does, and execute the endpoint's work through the same disk layer.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_proto::endpoint::is_file_of_log;
use raft_proto::offline::{self, DirectoryReport, Recovered, Recovery, RecoveryRefusal, RecoveryRequest};
use raft_proto::types::{FileName, GroupId, Position, RecoveryOptions, ServerId};

use super::offline_disk::OfflineDisk;
use crate::callback::caught;
use crate::config::cluster_id;
use crate::disk::lock::DirectoryLock;
use crate::disk::{Directory, DirectoryFiles, LOCK_NAME};
use crate::error::OpenError;
use crate::os::clock::Clock;
use crate::os::sys::SurvivesFileLimit;

/// The warning that an operator must read before recovering a group from quorum loss.
pub const RECOVERY_WARNING: &str = "\
Recovery assumes that a majority of the group's voters is permanently lost. One server becomes the only member.
  - Any command that the lost majority committed but this server does not have is LOST, even though clients were told \
that it was applied.
  - Any uncommitted command on this server is kept and BECOMES COMMITTED, even though clients may have been told that \
it failed or that its outcome is unknown.
  - If this server has a corrupt entry, that entry and all later entries are DROPPED. A member with an intact copy can \
repair the entry even without a quorum, so try that first.
  - All client sessions, leases and watches are terminated.
  - If the other servers are merely unreachable, they continue as the old group, which leaves two groups with \
different data (split brain). Stop those servers first, wherever they are.
  - A server from the old group can join the new group only after it has discarded its copy.
Choose the surviving server whose last entry has the highest (term, index), comparing terms first. Keep a copy of \
every data directory, and never start a server on a copy.";

/// An error from inspecting, reading or recovering a data directory.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OfflineError {
    /// The directory cannot be used, for example because it does not exist or a server is running on it.
    #[error(transparent)]
    Directory(#[from] OpenError),
    /// The contents of the directory do not allow the operation.
    #[error("{path}: {refusal}", path = path.display())]
    Refused {
        /// The directory.
        path: PathBuf,
        /// The reason and how to resolve it.
        refusal: RecoveryRefusal,
    },
}

/// Reports the contents of a data directory without modifying it. The server must not be running.
///
/// The report includes each group's last entry, which is used to compare the surviving servers before a recovery.
/// Blocks while reading the log.
///
/// # Errors
/// Fails if the server is running, or if the directory is not a data directory or cannot be read.
pub fn inspect(directory: &Path) -> Result<DirectoryReport, OfflineError> {
    let _guard = SurvivesFileLimit::new();
    let (_lock, mut files) = lock_directory_with(directory, DirectoryLock::acquire_for_reading)?;
    guarded(directory, || offline::inspect(&mut files))
}

/// Recovers a group that has permanently lost a majority of its voters. Read [`RECOVERY_WARNING`] first.
///
/// The server that owns `directory` must not be running. It becomes the group's only member, and becomes the leader
/// when it is started. Blocks until the recovery is durable.
///
/// `last` must be the last log entry as reported by [`inspect`], which confirms that the caller has compared the
/// surviving servers. The log is kept up to the first corrupt entry, if any, and becomes committed. A new entry at the
/// end of the log records the recovery with a new term and a new lineage. Revisions continue from a value derived from
/// this machine's wall clock.
///
/// Other groups in the directory are not modified. However, a directory that was rejected because it is a copy serves
/// only the groups that have been recovered in it.
///
/// With [`RecoveryOptions::accept_replayed_state`], the directory's files are first copied to a subdirectory whose
/// name starts with `original-GROUP-`, which needs as much free disk space as they occupy.
///
/// # Errors
/// Fails without changing anything in the same cases as [`inspect`], and if:
///
/// - the directory belongs to a different cluster or server;
/// - the log does not end at `last`;
/// - the server is not a member, or is already the only voter and has no corrupt data.
///
/// After a disk failure, the group is either unchanged or fully recovered. Use [`inspect`] to find out which.
pub fn recover_quorum(
    directory: &Path,
    cluster: &str,
    id: u64,
    group: GroupId,
    last: Position,
    options: RecoveryOptions,
) -> Result<Recovered, OfflineError> {
    let _guard = SurvivesFileLimit::new();
    let name = cluster_id(cluster).map_err(OpenError::Config)?;
    let request =
        RecoveryRequest { cluster: name, server: ServerId(id), group, last, options, clock: Clock::new().wall().1 };

    check_not_saved_copy(directory)?;
    let (lock, mut files) = lock_directory(directory)?;
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(OpenError::system("generating a random seed"))?;

    let recovery = guarded(directory, || Recovery::open(&mut files, &request, seed))?;
    if options.accept_replayed_state {
        save_copy(lock.directory(), &mut files, &original_data_name(group, last))?;
    }

    run_recovery(directory, &lock, recovery, seed)
}

/// Performs a recovery, and then allows the group to start if the directory is a copy.
pub(super) fn run_recovery(
    directory: &Path,
    lock: &DirectoryLock,
    recovery: Recovery,
    seed: [u8; 32],
) -> Result<Recovered, OfflineError> {
    let mut disk = OfflineDisk::open(lock)?;
    let recovered = guarded(directory, || recovery.run(&mut disk))?;
    if let Some(work) = guarded(directory, || offline::admit_group(&mut disk, recovered.recovery.group, seed))? {
        disk.write_manifest(work)?;
    }
    Ok(recovered)
}

/// Returns the name of the subdirectory in which [`recover_quorum`] saves the original data before it accepts a
/// replayed state. `last` is the position that was passed to it.
pub fn original_data_name(group: GroupId, last: Position) -> String {
    format!("original-{group}-{}-{}", last.term, last.index)
}

/// Checks that a directory is not the copy that an earlier recovery saved, which may be the only one of its data.
pub(super) fn check_not_saved_copy(directory: &Path) -> Result<(), OpenError> {
    let Ok(path) = directory.canonicalize() else { return Ok(()) };
    let has_name = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"original-"));
    if !has_name || !path.with_file_name(LOCK_NAME).exists() {
        return Ok(());
    }

    let message = format!(
        "{} is the copy that an earlier recovery saved, and was not changed. To recover from it, copy it to a new \
         location, recover that directory, and make it the server's data directory",
        directory.display()
    );
    Err(OpenError::Refused { message })
}

/// Durably copies the files of the log to a subdirectory, unless an earlier attempt has already done so. The copy is
/// marked, so that a group cannot start on it unless it has been recovered there.
pub(super) fn save_copy(directory: &Directory, files: &mut DirectoryFiles, name: &str) -> Result<(), OfflineError> {
    let (manifest_name, manifest) = guarded(directory.path(), || offline::manifest_of_copy(files))?;
    let (final_name, staging_name) = (FileName(name.into()), incomplete_copy_name(name));

    // Only a complete copy gets the final name.
    let copy = || {
        if directory.subdirectory(&final_name)?.is_none() {
            remove_incomplete_copy(directory, name)?;
            let staging = directory.create_subdirectory(&staging_name)?;
            for (file, _) in directory.list()?.iter().filter(|(file, _)| is_file_of_log(file)) {
                let mut copy = staging.create(file)?;
                if *file == manifest_name {
                    copy.write_all(&manifest)?;
                } else {
                    io::copy(&mut directory.file(file)?, &mut copy)?;
                }
                copy.sync_all()?;
            }
            staging.sync()?;
            directory.rename(&staging_name, &final_name)?;
        }
        directory.sync()
    };

    // An incomplete copy would keep the disk full.
    let copied = copy().inspect_err(|_| drop(remove_incomplete_copy(directory, name)));
    Ok(copied.map_err(OpenError::system("saving a copy of the original data"))?)
}

fn incomplete_copy_name(name: &str) -> FileName {
    FileName(format!("{name}.new"))
}

/// Removes whatever an interrupted [`save_copy`] with this name has left.
pub(super) fn remove_incomplete_copy(directory: &Directory, name: &str) -> io::Result<()> {
    directory.remove_subdirectory(&incomplete_copy_name(name))
}

/// Locks a data directory. Any other kind of directory is left untouched.
pub(super) fn lock_directory(path: &Path) -> Result<(DirectoryLock, DirectoryFiles), OfflineError> {
    lock_directory_with(path, DirectoryLock::acquire)
}

pub(super) fn lock_directory_with(
    path: &Path,
    acquire: fn(Arc<Directory>) -> Result<DirectoryLock, OpenError>,
) -> Result<(DirectoryLock, DirectoryFiles), OfflineError> {
    let directory = Directory::open(path)?;
    guarded(path, || offline::check_directory(&mut DirectoryFiles::new(directory.clone())))?;
    let lock = acquire(directory.clone())?;
    Ok((lock, DirectoryFiles::new(directory)))
}

/// Runs `body` and converts a panic into an error, because such a panic is caused by the contents of the log.
pub(super) fn guarded<T>(
    directory: &Path,
    body: impl FnOnce() -> Result<T, RecoveryRefusal>,
) -> Result<T, OfflineError> {
    match caught(body) {
        Ok(result) => result.map_err(|refusal| OfflineError::Refused { path: directory.into(), refusal }),
        Err(panic) => Err(OpenError::Refused { message: format!("{}: the log {panic}", directory.display()) }.into()),
    }
}
