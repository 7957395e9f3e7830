//! Writing and verifying backups, including backups of the application's own groups (docs/operating/backups.md).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::client::OperatorRequest;
use raft_proto::client::backup::{Answers, IncompleteBackup, Plan, Query};
use raft_proto::endpoint::{BackupReader, BackupReport, InvalidBackup};
use raft_proto::types::{Consistency, NotApplied};
use rustix::fs::FlockOperation::NonBlockingLockExclusive;
use rustix::fs::flock;

use super::backup_driver;
use super::group::Group;
use crate::error::CallError;
use crate::os::clock::Clock;
use crate::os::sys::SurvivesFileLimit;
use crate::os::system::write_back;
use crate::runtime::input::Input;

/// The size of each read, in bytes.
const PIECE_BYTES: u64 = 1 << 20;

/// A progress callback. It receives the number of bytes written so far and the total known so far.
pub type Progress<'a> = &'a mut dyn FnMut(u64, u64);

/// An error from taking, verifying or restoring a backup. `E` is the error type of the operation that produces or
/// consumes the data.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError<E> {
    /// The backup could not be taken, or a restore could not create the data directory.
    #[error(transparent)]
    Source(E),
    /// The backup could not be read or written.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The data is not a backup that this release can use.
    #[error(transparent)]
    Invalid(#[from] InvalidBackup),
    /// An operator's backup would have lacked data.
    #[error(transparent)]
    Incomplete(#[from] IncompleteBackup),
}

/// A file that appears under its final name only once it is complete and durable. Only its owner can read it.
///
/// Until [`NewFile::finish`] is called, the data is written to a temporary file with the suffix `.partial`, which is
/// removed on drop. A temporary file left over from a crash is replaced by the next `NewFile` with the same path.
#[derive(Debug)]
pub struct NewFile {
    file: File,
    path: PathBuf,
    partial: Option<PathBuf>,
    written_bytes: u64,
}

impl NewFile {
    /// Starts writing a new file that will be named `path`.
    ///
    /// # Errors
    /// Fails if `path` already exists, another process is writing the same file, or the directory is not writable.
    pub fn create(path: &Path) -> io::Result<Self> {
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("cannot create {}: {error}", path.display()));
        let exists = || io::Error::new(io::ErrorKind::AlreadyExists, "the file exists and will not be overwritten");
        let (path, partial) = (
            std::path::absolute(path).map_err(named)?,
            std::path::absolute(with_suffix(path, ".partial")).map_err(named)?,
        );
        path.symlink_metadata().map_or(Ok(()), |_| Err(named(exists())))?;

        if let Ok(leftover) = File::open(&partial) {
            flock(&leftover, NonBlockingLockExclusive)
                .map_err(|_| named(io::Error::other("another process is writing it")))?;
            fs::remove_file(&partial).map_err(named)?;
        }

        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial).map_err(named)?;
        // Ignore errors, because not every file system supports locks.
        let _ = flock(&file, NonBlockingLockExclusive);
        Ok(Self { file, path, partial: Some(partial), written_bytes: 0 })
    }

    /// Syncs the file to disk and renames it to its final name.
    ///
    /// # Errors
    /// Returns any I/O error from syncing or renaming the file.
    pub fn finish(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        self.partial.iter().try_for_each(|partial| fs::rename(partial, &self.path))?;
        self.partial = None;
        sync_parent_directory(&self.path)
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _survives = SurvivesFileLimit::new();
        let count = self.file.write(bytes)?;
        // Start writeback now, so that the final sync does not stall a log on the same disk for long.
        write_back(&self.file, self.written_bytes..self.written_bytes + count as u64)?;
        self.written_bytes += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        let _ = self.partial.as_ref().map(fs::remove_file);
    }
}

/// Appends `suffix` to the file name of `path`.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    path.with_file_name(name)
}

pub(super) fn sync_parent_directory(absolute: &Path) -> io::Result<()> {
    match absolute.parent().map(File::open).transpose() {
        // A user may be allowed to create files in a directory without being allowed to open it.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        parent => parent?.map_or(Ok(()), |parent| parent.sync_all()),
    }
}

/// Reads the next chunk, which is empty at the end of the input.
pub(super) fn next_piece(from: &mut dyn Read) -> io::Result<Bytes> {
    let mut piece = Vec::with_capacity(PIECE_BYTES as usize);
    from.take(PIECE_BYTES).read_to_end(&mut piece).map(|_| piece.into())
}

/// Reads an entire backup, verifies every checksum, and returns a report of its contents.
///
/// This does not require a server. `progress` is called with the number of bytes read so far.
///
/// # Errors
/// Fails if the backup cannot be read, is truncated or corrupt, or was written by a newer release.
pub fn verify(
    from: &mut dyn Read,
    progress: &mut dyn FnMut(u64),
) -> Result<BackupReport, BackupError<std::convert::Infallible>> {
    let (mut reader, mut bytes) = (BackupReader::default(), 0);
    while let piece = next_piece(from)?
        && !piece.is_empty()
    {
        bytes += piece.len() as u64;
        reader.push(piece)?;
        progress(bytes);
    }
    Ok(reader.finish()?)
}

/// Writes a backup of local groups to `out`, verifying it as it is written. Blocks until the backup is complete.
///
/// All groups must belong to the same cluster. The backup contains every command that was acknowledged before this call
/// began, but different groups are captured at different points in time. It lists the other groups in the server's
/// data directory as omitted.
///
/// For each group, `timeout` limits the time to get a response from the leader and to catch up with it. After that, it
/// limits how long the snapshot may go without progress. `out` may block for any length of time.
///
/// # Errors
/// Fails like [`Group::read_barrier`] if this member cannot reach a leader, with [`NotApplied::Aborted`] if a snapshot
/// fails or stalls, and if the backup cannot be written. After an error, `out` does not contain a complete backup.
pub fn write(groups: &[Group], out: &mut dyn Write, timeout: Duration) -> Result<BackupReport, BackupError<CallError>> {
    let invalid = |text: &str| BackupError::Source(CallError::NotApplied(NotApplied::InvalidState(text.into())));
    let cluster = groups.first().ok_or_else(|| invalid("a backup needs at least one group"))?.cluster();
    if groups.iter().any(|group| group.cluster() != cluster) {
        return Err(invalid("all groups in a backup must belong to one cluster"));
    }

    let began_at = Clock::new().wall().1;
    for group in groups {
        group.read_barrier(Consistency::Linearizable, timeout).map_err(BackupError::Source)?;
    }

    let plan = Plan {
        cluster,
        began_at,
        addresses: groups.iter().map(local_address).collect(),
        finds_members: false,
        groups: groups.iter().map(Group::id).collect(),
        except: Vec::new(),
        timeout,
        piece_bytes: OperatorRequest::PIECE_BYTES as u32,
    };
    let groups = groups.to_vec();
    let result = backup_driver::run(plan, move |query| ask_locally(&groups, query), out, &mut |_, _| (), &mut |_| ())?;
    result.map_err(|error| BackupError::Source(CallError::NotApplied(NotApplied::Aborted(error.to_string()))))
}

/// The name under which a backup knows a group's server.
fn local_address(group: &Group) -> String {
    format!("server {}", group.server_id())
}

/// Executes a backup's query on the server of one of `groups`.
fn ask_locally(groups: &[Group], query: Query) -> Answers {
    let group = groups.iter().find(|group| local_address(group) == query.address);
    let inbox = &group.ok_or("this server is not the leader, and forwarding is off")?.shared().inbox;

    let submit = |(group, request)| {
        let (sender, receiver) = mpsc::channel();
        inbox.report(Input::Operate(group, Box::new(request), sender));
        receiver
    };
    let describe = |error| match error {
        RecvTimeoutError::Timeout => "the server did not respond in time".to_owned(),
        RecvTimeoutError::Disconnected => "the server was closed".to_owned(),
    };
    let pending = Vec::from_iter(query.requests.into_iter().map(submit));
    pending.iter().map(|answer| answer.recv_timeout(query.timeout).map_err(describe)).collect()
}

impl Group {
    /// Writes a backup of this group to a new file, like `raftctl backup`. Blocks until the file is durable.
    ///
    /// To back up several groups or to write to a stream, use [`write`](crate::backup::write).
    ///
    /// # Errors
    /// Fails if the file already exists, and in the same cases as [`write`](crate::backup::write). No file is created
    /// on error.
    pub fn backup(&self, path: &Path, timeout: Duration) -> Result<BackupReport, BackupError<CallError>> {
        let mut file = NewFile::create(path)?;
        let report = write(std::slice::from_ref(self), &mut file, timeout)?;
        Ok(file.finish().map(|()| report)?)
    }
}
