//! Offline tools for a data directory's history: reading the log, and recovering a group to an earlier point
//! (docs/operating/history.md).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_proto::endpoint::is_file_of_log;
use raft_proto::offline::{HistoryRecord, LogReader, Recovered, Recovery, RewindRequest};
use raft_proto::types::{FileName, GroupId, Index, ReadFiles, RecoveryOptions, Revision};

use super::live_files::LiveFiles;
use super::offline::{
    OfflineError, check_not_saved_copy, guarded, lock_directory, lock_directory_with, remove_incomplete_copy,
    run_recovery, save_copy,
};
use crate::disk::lock::DirectoryLock;
use crate::disk::{Directory, DirectoryFiles};
use crate::error::OpenError;
use crate::os::clock::Clock;
use crate::os::sys::SurvivesFileLimit;

/// An iterator over the records in a group's log, returned by [`read_history`]. It ends after the first error.
pub struct History {
    path: PathBuf,
    files: LiveFiles,
    group: GroupId,
    from: Revision,
    reader: LogReader,
    /// The directory's files before `reader` was opened.
    file_names: Vec<FileName>,
    /// The revision and index of the last record that was returned.
    last: Option<(Revision, Index)>,
    has_failed: bool,
}

/// How often a step is attempted while a running server keeps replacing the files that it needs.
const MAX_ATTEMPTS: usize = 20;

fn file_names(files: &mut LiveFiles) -> Vec<FileName> {
    let mut names = Vec::from_iter(files.list().into_iter().flatten().map(|(name, _)| name));
    names.sort_unstable();
    names
}

/// Opens a reader, and returns it with the names of the files that it may use.
fn open_reader(
    path: &Path,
    files: &mut LiveFiles,
    group: GroupId,
    from: Revision,
) -> Result<(LogReader, Vec<FileName>), OfflineError> {
    let mut attempts = 1;
    loop {
        let names = file_names(files);
        match guarded(path, || LogReader::open(files, group, from)) {
            Err(_) if attempts < MAX_ATTEMPTS && file_names(files) != names => attempts += 1,
            opened => return opened.map(|reader| (reader, names)),
        }
    }
}

impl History {
    /// The lowest revision in the directory's history, which is how far back [`recover_before`] can reach.
    pub fn earliest_revision(&self) -> Revision {
        self.reader.earliest_revision()
    }

    /// Whether the history goes back to the group's first entry, so that no command has expired.
    pub fn is_complete(&self) -> bool {
        self.reader.is_complete()
    }

    /// The name of the file in or after which some of the log is missing, for example because the file was truncated.
    /// The history starts after that gap.
    pub fn gap(&self) -> Option<&str> {
        self.reader.gap()
    }

    /// Reads the next record. If the server has renamed or removed a file, continues with a new reader.
    fn next_record(&mut self) -> Result<Option<HistoryRecord>, OfflineError> {
        let mut attempts = 1;
        loop {
            match guarded(&self.path, || self.reader.next_record(&mut self.files)) {
                Ok(Some(record)) if attempts > 1 && Some((record.revision, record.position.index)) <= self.last => {}
                Err(_) if attempts < MAX_ATTEMPTS && file_names(&mut self.files) != self.file_names => {
                    let next = self.last.map_or(self.from.max(self.earliest_revision()), |(revision, _)| revision);
                    (self.reader, self.file_names) = open_reader(&self.path, &mut self.files, self.group, next)?;
                    if self.earliest_revision() > next + 1 {
                        let message = format!(
                            "the commands after revision {next} expired from the history while they were being read. \
                             Stop the server or copy its directory, and read the log again"
                        );
                        return Err(OpenError::Refused { message }.into());
                    }
                    attempts += 1;
                }
                record => return record,
            }
        }
    }
}

impl Iterator for History {
    type Item = Result<HistoryRecord, OfflineError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let record = self.next_record().transpose()?;
        self.has_failed = record.is_err();
        Some(record.inspect(|record| self.last = Some((record.revision, record.position.index))))
    }
}

/// Reads a group's log from a data directory, starting at or before revision `from` if the history reaches that far.
///
/// This call and the iterator block while reading. They neither modify nor lock the directory, so the server may be
/// running. Reading continues if the server replaces a file in the meantime, unless the next records have expired.
///
/// # Errors
/// Fails if the directory cannot be read, belongs to a witness, or does not contain the group.
pub fn read_history(directory: &Path, group: GroupId, from: Revision) -> Result<History, OfflineError> {
    let mut files = LiveFiles::new(DirectoryFiles::new(Directory::open(directory)?));
    let (reader, file_names) = open_reader(directory, &mut files, group, from)?;
    Ok(History { path: directory.into(), files, group, from, reader, file_names, last: None, has_failed: false })
}

/// Verifies the history of all groups in a data directory, which [`inspect`](crate::offline::inspect) does not read.
/// Returns the names of the files that are corrupt or truncated, or after which a file is missing.
///
/// The server must not be running. Blocks while reading.
///
/// # Errors
/// Fails if the server is running, or if the directory is not a data directory or cannot be read.
pub fn verify_history(directory: &Path) -> Result<Vec<String>, OfflineError> {
    let _guard = SurvivesFileLimit::new();
    let (_lock, mut files) = lock_directory_with(directory, DirectoryLock::acquire_for_reading)?;
    guarded(directory, || raft_proto::offline::verify_history(&mut files))
}

/// Recovers a group to the point just before a command, and **discards that command and everything after it**. Blocks
/// until the recovery is durable.
///
/// The log is cut before the entry that contains `revision`, so earlier commands in that entry are discarded too. Use
/// [`read_history`] to see what that includes. In all other respects, this works like
/// [`recover_quorum`](crate::offline::recover_quorum): all servers of the group must be stopped, and the server that
/// owns `directory` becomes the only member of a new lineage. It does not start on application-managed state that
/// includes a discarded command.
///
/// The directory's files are first copied to the subdirectory `original-GROUP-REVISION`, on which a group cannot
/// start unless it has been recovered there. The entries that are kept are then written again, so the call needs free
/// disk space of up to twice the directory's size, plus two segments and 4 MiB. It checks this before it begins.
///
/// # Errors
/// Fails without changing the group if:
///
/// - the server is running;
/// - the history does not contain the revision;
/// - there is not enough free disk space, or the copy cannot be saved;
/// - an earlier attempt has left a copy that no longer matches the group's log.
///
/// After [`RecoveryRefusal::Interrupted`](crate::offline::RecoveryRefusal::Interrupted) or a crash, the server may not
/// start until the call has been repeated.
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
    let rewind = guarded(directory, || Recovery::rewind(&mut files, &request, seed))?;

    let copy_name = data_before_recovery_name(group, revision);
    let copy = lock.directory().subdirectory(&FileName(copy_name.clone()));
    let copy = copy.map_err(OpenError::system("opening the copy of the original data"))?;
    let needs_copy = copy.is_none();
    if let Some(copy) = copy {
        check_copy_is_current(copy, &request, &rewind)?;
    }
    remove_incomplete_copy(lock.directory(), &copy_name).map_err(OpenError::system("removing an incomplete copy"))?;
    check_free_space(lock.directory(), needs_copy)?;
    save_copy(lock.directory(), &mut files, &copy_name)?;
    run_recovery(directory, &lock, rewind, seed)
}

/// Checks that the copy from an earlier attempt contains everything that `rewind` discards. It does not if that attempt
/// was abandoned and the server has run since.
fn check_copy_is_current(copy: Directory, request: &RewindRequest, rewind: &Recovery) -> Result<(), OpenError> {
    // This rewind is never run, so its seed does not matter.
    let path = copy.path().to_owned();
    let problem = match guarded(&path, || Recovery::rewind(&mut DirectoryFiles::new(Arc::new(copy)), request, [0; 32]))
    {
        Ok(rewind_of_copy) if rewind_of_copy.discards_same_entries_as(rewind) => return Ok(()),
        Ok(_) => "no longer matches the log, so it may lack commands that the recovery discards".into(),
        Err(error) => format!("cannot be used ({error})"),
    };

    let message = format!(
        "{} is left from an earlier attempt and {problem}. Nothing was changed. Remove it or move it elsewhere, and \
         run the recovery again to save a new copy",
        path.display()
    );
    Err(OpenError::Refused { message })
}

/// The free space that a copy-on-write file system needs in order to overwrite a batch in a preallocated segment.
const OVERWRITE_BYTES: u64 = 4 << 20;

/// Checks that a rewind has enough disk space to finish. One that ran out of space would keep the server from starting,
/// and would not release what it had written.
fn check_free_space(directory: &Directory, needs_copy: bool) -> Result<(), OpenError> {
    let mut files = directory.list().map_err(OpenError::system("listing the data directory"))?;
    files.retain(|(file, _)| is_file_of_log(file));

    // The entries that are written again come from the live and retired segments. Snapshots are only renamed.
    let segments = files.iter().filter(|(file, _)| file.0.contains("segment-"));
    let rewrite_bytes: u64 = segments.map(|(_, bytes)| bytes).sum();
    let copy_bytes: u64 = if needs_copy { files.iter().map(|(_, bytes)| bytes).sum() } else { 0 };

    // The rewind also needs its last segment and a spare file, which are as large as the smallest live segment.
    let live_segments = files.iter().filter(|(file, _)| file.0.starts_with("segment-"));
    let segment_bytes = live_segments.map(|(_, bytes)| *bytes).min().unwrap_or_default();
    let required_bytes = copy_bytes + rewrite_bytes + 2 * segment_bytes + OVERWRITE_BYTES;

    match directory.free_bytes() {
        Some(free_bytes) if free_bytes < required_bytes => {
            let message = format!(
                "the recovery needs {} MiB of free disk space in {}, but only {} MiB are available. Nothing was \
                 changed. Free up space, or move the directory to a larger disk, and run the recovery again",
                required_bytes.div_ceil(1 << 20),
                directory.path().display(),
                free_bytes >> 20
            );
            Err(OpenError::Refused { message })
        }
        _ => Ok(()),
    }
}

/// Returns the name of the subdirectory in which [`recover_before`] saves the original data.
pub fn data_before_recovery_name(group: GroupId, revision: Revision) -> String {
    format!("original-{group}-{revision}")
}
