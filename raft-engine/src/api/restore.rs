//! Creates the first server's data directory from a backup. The directory is built under a temporary name and renamed
//! once it is complete.

use std::convert::Infallible;
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use raft_proto::endpoint::{BackupReader, BackupReport};
use raft_proto::offline::{Restore, RestoreRefusal, RestoreRequest, RestoredGroup};
use raft_proto::types::{ClusterId, GroupId, RecoveryOptions, ServerId, ServerName};

use super::backup::{BackupError, next_piece, sync_parent_directory, with_suffix};
use super::offline_disk::OfflineDisk;
use crate::config::cluster_id;
use crate::disk::Directory;
use crate::disk::lock::{DirectoryLock, is_locked};
use crate::os::clock::Clock;
use crate::os::sys::SurvivesFileLimit;

/// Describes the server that [`restore`] creates. Set exactly one of `id` and `name`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// The new server's ID. It may be the ID of one of the old servers.
    pub id: Option<u64>,
    /// The new server's name, if the cluster uses named servers. The other named voters in the backup then rejoin
    /// automatically.
    pub name: Option<String>,
    /// The address that peers use to connect to the server. Defaults to the address of the member with the same ID or
    /// name in the backup.
    pub address: Option<String>,
    /// The member's metadata, such as its client address. Defaults to the metadata in the backup, or to no metadata if
    /// this is a clone or the address has changed.
    pub metadata: Option<Vec<u8>>,
    /// The cluster name. A name other than the one in the backup creates a clone, which cannot communicate with the
    /// original cluster.
    pub cluster: Option<String>,
    /// The groups to restore, or none for all of them. The others can be restored on other servers, and cannot start
    /// empty on this one.
    pub groups: Vec<GroupId>,
    /// Confirms that no other server restores this backup, which would split the cluster. Without this, only the voter
    /// with the lowest name or ID can restore a whole backup into its original cluster.
    pub is_only_server: bool,
    /// The same options as for [`recover_quorum`](crate::offline::recover_quorum).
    pub recovery: RecoveryOptions,
}

/// The result of a restore.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Restored {
    /// The contents of the backup.
    pub backup: BackupReport,
    /// The cluster of the new server.
    pub cluster: ClusterId,
    /// The ID of the new server.
    pub server: ServerId,
    /// The restored groups.
    pub groups: Vec<RestoredGroup>,
}

type Error = BackupError<RestoreRefusal>;

fn invalid(text: impl ToString) -> Error {
    BackupError::Source(RestoreRefusal::Invalid(text.to_string()))
}

fn disk_error(error: impl ToString) -> Error {
    BackupError::Source(RestoreRefusal::Disk(error.to_string()))
}

/// Creates a data directory from a backup. Blocks until the directory is durable.
///
/// The new server is the only member of every group that it restores, and becomes the leader when it is started.
/// `progress` is called with the number of bytes read so far.
///
/// Groups that the backup lists as deleted remain deleted. Groups that it omitted cannot be bootstrapped again unless
/// the `start_empty_groups` setting allows it.
///
/// Each group gets a new lineage, so old servers are rejected and old clients are notified. All sessions, leases and
/// watches are terminated. Revisions continue from a value derived from this machine's wall clock, so fencing tokens do
/// not decrease.
///
/// **Stop all old servers first.** Those that reach the restored server stop the group, and a majority of the others
/// would continue to run as the old group.
///
/// # Errors
/// Fails if the backup is incomplete or corrupt, `directory` is not empty or is in use, or the options do not match the
/// backup. No directory is created on error.
pub fn restore(
    from: &mut dyn Read,
    directory: &Path,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Restored, BackupError<RestoreRefusal>> {
    let Ok(restored) = restore_if::<Infallible>(from, directory, options, progress, &|_| Ok(()))?;
    Ok(restored)
}

/// Like [`restore`], but creates the directory only if `check` approves of its contents.
///
/// # Errors
/// The same as for [`restore`]. The inner error is that of `check`.
pub fn restore_if<Objection>(
    from: &mut dyn Read,
    directory: &Path,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
    check: &dyn Fn(&Restored) -> Result<(), Objection>,
) -> Result<Result<Restored, Objection>, BackupError<RestoreRefusal>> {
    let _survives = SurvivesFileLimit::new();
    let target = check_target(directory)?;

    let (mut reader, first) = (BackupReader::default(), next_piece(from)?);
    let (mut bytes, parts) = (first.len() as u64, reader.push(first)?);
    let Some(original) = reader.cluster().cloned() else {
        return Err(reader.finish().expect_err("a backup without a header is invalid").into());
    };
    let request = request_of(options, original)?;
    let (cluster, server) = (request.cluster.clone(), request.server);

    let unfinished = with_suffix(&target, ".restoring");
    let lock = empty_directory(&unfinished)?;
    let fill = || {
        let mut disk = OfflineDisk::open(&lock).map_err(disk_error)?;
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).map_err(disk_error)?;
        let mut restore = Restore::open(&mut disk, request, seed).map_err(BackupError::Source)?;

        let mut parts = parts;
        loop {
            parts.into_iter().try_for_each(|part| restore.push(part)).map_err(BackupError::Source)?;
            progress(bytes);
            let piece = next_piece(from)?;
            if piece.is_empty() {
                break;
            }
            (bytes, parts) = (bytes + piece.len() as u64, reader.push(piece)?);
        }

        let backup = reader.finish()?;
        let groups = restore.finish(&backup).map_err(BackupError::Source)?;
        let restored = Restored { backup, cluster, server, groups };
        if let Err(objection) = check(&restored) {
            return Ok(Err(objection));
        }

        fs::rename(&unfinished, &target).and_then(|()| sync_parent_directory(&target)).map_err(disk_error)?;
        Ok(Ok(restored))
    };

    let result = fill();
    if !matches!(result, Ok(Ok(_))) {
        drop(fs::remove_dir_all(&unfinished));
    }
    result
}

/// Returns the absolute path of `directory`, after checking that a directory can be renamed to it.
fn check_target(directory: &Path) -> Result<PathBuf, Error> {
    let failed = |error: io::Error| invalid(format!("{}: {error}", directory.display()));
    let path = match directory.canonicalize() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return std::path::absolute(directory).map_err(failed),
        path => path.map_err(failed)?,
    };

    let device = |path: &Path| path.metadata().map(|metadata| metadata.dev()).ok();
    if path.parent().and_then(device) != device(&path) {
        return Err(invalid(format!(
            "{} is the root of a volume: restore into a subdirectory, and use that as `data_dir`",
            path.display()
        )));
    }

    if path.metadata().map_err(failed)?.uid() != rustix::process::geteuid().as_raw() {
        return Err(invalid(format!(
            "{} belongs to another user: restore as the user that runs the server",
            path.display()
        )));
    }

    if is_locked(&fs::File::open(&path).map_err(failed)?) {
        return Err(invalid(format!("{} is in use: stop its server first", path.display())));
    }
    if path.read_dir().map_err(failed)?.next().is_some() {
        return Err(invalid(format!(
            "{} is not empty, and a restore never overwrites data: move it elsewhere first",
            path.display()
        )));
    }

    Ok(path)
}

/// Locks a directory and removes any files left over from an earlier restore.
fn empty_directory(path: &Path) -> Result<DirectoryLock, Error> {
    let lock = Directory::make(path).and_then(DirectoryLock::acquire).map_err(disk_error)?;
    let leftovers = lock.directory().list().map_err(disk_error)?;
    let leftovers = Vec::from_iter(leftovers.iter().filter(|(file, _)| raft_proto::endpoint::is_file_of_log(file)));
    // Allow one extra entry for the lock file.
    if path.read_dir().map_err(disk_error)?.count() > leftovers.len() + 1 {
        return Err(invalid(format!(
            "{} contains files that were not written by a restore: move it elsewhere",
            path.display()
        )));
    }
    leftovers.iter().try_for_each(|(file, _)| lock.directory().remove(file)).map_err(disk_error)?;
    Ok(lock)
}

fn request_of(options: &RestoreOptions, original: ClusterId) -> Result<RestoreRequest, Error> {
    let (server, name) = match (options.id, &options.name) {
        (Some(id @ 1..), None) => (ServerId(id), None),
        (None, Some(name)) => {
            let name = ServerName::new(name)
                .ok_or_else(|| invalid(format!("invalid server name: expected {}", ServerName::FORM)))?;
            (ServerId::draw(getrandom::u64().map_err(disk_error)?), Some(name))
        }
        _ => return Err(invalid("a restore needs either a nonzero ID or a name for the new server")),
    };

    let cluster = options.cluster.as_deref().map_or(Ok(original.clone()), cluster_id).map_err(invalid)?;
    if cluster != original && options.address.is_none() {
        return Err(invalid(format!(
            "the backup belongs to cluster {original}, so cluster {cluster} is a clone and needs its own address \
             (raftctl: --member-address). To restore the original cluster, specify its name or omit the cluster \
             (raftctl: --cluster, RAFT_CLUSTER)"
        )));
    }

    let metadata = options.metadata.clone().or((cluster != original).then(Vec::new));
    let groups = (!options.groups.is_empty()).then(|| options.groups.clone());
    let is_only_server = options.is_only_server || groups.is_some() || cluster != original;
    let (address, options) = (options.address.clone(), options.recovery);
    let newest_format = crate::config::default_settings().newest_format;
    Ok(RestoreRequest {
        cluster,
        server,
        newest_format,
        name,
        address,
        metadata,
        groups,
        is_only_server,
        options,
        clock: Clock::new().wall().1,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::LOCK_NAME;

    #[test]
    fn a_restore_does_not_replace_the_emptied_directory_of_a_running_server() {
        let parent = tempfile::tempdir().unwrap();
        let data = parent.path().join("data");
        let running = Directory::make(&data).and_then(DirectoryLock::acquire).unwrap();
        fs::remove_file(data.join(LOCK_NAME)).unwrap();
        assert!(check_target(&data).is_err_and(|error| error.to_string().contains("is in use")));

        drop(running);
        check_target(&data).unwrap();
    }
}
