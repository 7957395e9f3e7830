//! Offline tools for a data directory's history: reading the log, and recovering a group to an earlier point
//! (docs/operating/point-in-time-recovery.md).

use std::path::{Path, PathBuf};
use std::sync::mpsc;

use bytes::Bytes;
use raft_proto::endpoint::{
    BlockingDisk, LogReader, LogRecord, Recovered, Rewind, RewindRequest, admit_group, manifest_of_copy,
};
use raft_proto::types::{
    DiskDone, DiskError, DiskWork, DiskWorkId, FileName, GroupId, ReadFiles, RecoveryOptions, Revision,
};

use super::offline::{
    OfflineError, check_not_saved_copy, guarded, lock_directory, open_disk, save_copy, write_manifest,
};
use crate::disk::{Completed, Directory, DirectoryFiles, Disk};
use crate::error::OpenError;
use crate::os::clock::Clock;
use crate::os::sys::SurvivesFileLimit;

/// An iterator over the records in a group's log, returned by [`read_log`]. It ends after the first error.
pub struct Log {
    path: PathBuf,
    files: DirectoryFiles,
    reader: LogReader,
    has_failed: bool,
}

impl Log {
    /// The lowest revision in the directory's history, which is how far back [`recover_before`] can reach.
    pub fn earliest_revision(&self) -> Revision {
        self.reader.earliest_revision()
    }

    /// The name of the file in or after which some of the log is missing, for example because the file was truncated.
    /// The history starts after that gap.
    pub fn gap(&self) -> Option<&str> {
        self.reader.gap()
    }
}

impl Iterator for Log {
    type Item = Result<LogRecord, OfflineError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let record = guarded(&self.path, || self.reader.next_record(&mut self.files));
        self.has_failed = record.is_err();
        record.transpose()
    }
}

/// Reads a group's log from a data directory, starting at or before revision `from` if the history reaches that far.
///
/// This call and the iterator block while reading. They neither modify nor lock the directory, so the server may be
/// running. In that case, reading fails if the server renames a file in the meantime, and can be retried.
///
/// # Errors
/// Fails if the directory cannot be read, belongs to a witness, or does not contain the group.
pub fn read_log(directory: &Path, group: GroupId, from: Revision) -> Result<Log, OfflineError> {
    let mut files = DirectoryFiles::new(Directory::open(directory)?);
    let reader = guarded(directory, || LogReader::open(&mut files, group, from))?;
    Ok(Log { path: directory.into(), files, reader, has_failed: false })
}

/// Recovers a group to the point just before a command, and **discards that command and everything after it**. Blocks
/// until the recovery is durable.
///
/// The log is cut before the entry that contains `revision`, so earlier commands in that entry are discarded too. Use
/// [`read_log`] to see what that includes. In all other respects, this works like
/// [`recover_quorum`](crate::offline::recover_quorum): all servers of the group must be stopped, and the server that
/// owns `directory` becomes the only member of a new lineage. It does not start on application-managed state that
/// includes a discarded command.
///
/// The directory's files are first copied to the subdirectory named by [`data_before_recovery_name`], which needs as
/// much free disk space as they occupy. A group cannot start on that copy unless it has been recovered there.
///
/// # Errors
/// Fails without changing the group if the server is running, the history does not contain the revision, or the copy
/// cannot be saved. After [`RecoveryRefusal::Interrupted`](crate::offline::RecoveryRefusal::Interrupted) or a crash,
/// the group may not start until the call has been repeated.
pub fn recover_before(
    directory: &Path,
    group: GroupId,
    revision: Revision,
    options: RecoveryOptions,
) -> Result<Recovered, OfflineError> {
    let _guard = SurvivesFileLimit::new();
    check_not_saved_copy(directory)?;
    let (lock, mut files) = lock_directory(directory)?;
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(OpenError::system("generating a random seed"))?;

    let (clock, newest_format) = (Clock::new().wall().1, crate::config::default_settings().newest_format);
    let request = RewindRequest { group, before: revision, options, clock, newest_format };
    let rewind = guarded(directory, || Rewind::open(&mut files, &request, seed))?;
    let manifest = guarded(directory, || manifest_of_copy(&mut files))?;
    save_copy(lock.directory(), &data_before_recovery_name(group, revision), Some(&manifest))?;

    let (disk, completions) = open_disk(&lock)?;
    let mut disk = OfflineDisk { files, disk, completions };
    let recovered = guarded(directory, || rewind.run(&mut disk))?;

    if let Some(work) = guarded(directory, || admit_group(&mut disk, group, seed))? {
        write_manifest(&lock, work)?;
    }
    Ok(recovered)
}

/// Returns the name of the subdirectory in which [`recover_before`] saves the original data.
pub fn data_before_recovery_name(group: GroupId, revision: Revision) -> String {
    format!("original-{group}-{revision}")
}

/// A locked directory on which one operation runs at a time.
struct OfflineDisk {
    files: DirectoryFiles,
    disk: Disk,
    completions: mpsc::Receiver<Completed>,
}

impl ReadFiles for OfflineDisk {
    fn list(&mut self) -> Result<Vec<(FileName, u64)>, DiskError> {
        self.files.list()
    }

    fn read(&mut self, file: &FileName, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        self.files.read(file, offset, length)
    }
}

impl BlockingDisk for OfflineDisk {
    fn execute(&mut self, id: DiskWorkId, work: DiskWork) -> Result<DiskDone, DiskError> {
        self.disk.submit(id, work);
        match self.disk.log.take_write() {
            Some(write) => self.disk.log.written(write.execute()).1,
            None => self.completions.recv().expect("the disk completes all submitted work").1,
        }
    }
}
