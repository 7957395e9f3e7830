//! Disk I/O. Three kinds of work run concurrently:
//!
//! - Log writes complete in submission order. The thread that owns the event loop performs them between iterations
//!   (`log.rs`).
//! - File jobs run sequentially on a dedicated thread.
//! - Reads run on another dedicated thread.
//!
//! This module does not interpret the data.

mod crash_records;
mod directory;
mod files;
mod io_queue;
pub(crate) mod lock;
mod log;
mod memory;
pub(crate) mod opening;
mod quarantine;
mod unreadable;

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_proto::types::{DiskDone, DiskError, DiskStep, DiskWork, DiskWorkId, FileName, Lacking, ResourceShortage};
use rustix::fs::OFlags;

pub(crate) use crash_records::CrashRecords;
pub(crate) use directory::Directory;
pub(crate) use files::DirectoryFiles;
pub(crate) use log::{LogWrite, Written};

use self::files::Files;
use self::io_queue::IoQueue;
use self::log::LogWriter;
use crate::os::system;

/// The lock file in the data directory. The endpoint does not see it.
pub(crate) const LOCK_NAME: &str = "LOCK";
/// The temporary file used at startup to test for direct I/O support.
pub(crate) const PROBE_NAME: &str = "PROBE";

/// The result of a submission.
type Ended = Result<DiskDone, DiskError>;

/// The ID and result of a completed submission.
pub(crate) type Completed = (DiskWorkId, Ended);

/// Receives completions, on any thread.
pub(crate) type Report = Arc<dyn Fn(Completed) + Send + Sync>;

/// The disk of an open server. Dropping it waits for the work in flight.
pub(crate) struct Disk {
    pub(crate) log: LogWriter,
    jobs: IoQueue,
    reads: IoQueue,
    is_closing: Arc<AtomicBool>,
}

impl Disk {
    /// Starts the threads for a directory.
    pub(crate) fn open(directory: &Arc<Directory>, report: Report) -> io::Result<Self> {
        let log = LogWriter::open(directory.clone());
        let is_closing = Arc::new(AtomicBool::new(false));
        let files = Arc::new(Files::new(directory.clone(), is_closing.clone()));
        let jobs = IoQueue::start("raft-files", files.clone(), report.clone())?;
        let reads = IoQueue::start("raft-reads", files, report)?;
        Ok(Self { log, jobs, reads, is_closing })
    }

    /// Submits work, whose result is delivered to the report callback. Log writes stay queued until the caller executes
    /// them (see [`LogWriter::take_write`]).
    pub(crate) fn submit(&mut self, id: DiskWorkId, work: DiskWork) {
        match work {
            DiskWork::WriteLog { file, offset, data } => self.log.submit(id, file, offset, data),
            DiskWork::Job(steps) => {
                for step in &steps {
                    match step {
                        DiskStep::Rename { from, to } => {
                            self.log.forget(from);
                            self.log.forget(to);
                        }
                        DiskStep::Create { file, .. }
                        | DiskStep::CreateBlank { file, .. }
                        | DiskStep::Remove { file } => self.log.forget(file),
                        _ => (),
                    }
                }
                self.jobs.submit(id, DiskWork::Job(steps));
            }
            work @ DiskWork::Read { .. } => self.reads.submit(id, work),
        }
    }

    /// Stops filling new segments, because the server is closing.
    pub(crate) fn stop_filling(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.stop_filling();
    }
}

/// How a log file is written. In both modes, a completed write is durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WriteMode {
    /// Bypasses the page cache with `O_DIRECT` and `O_DSYNC`, so no separate sync is needed.
    Direct,
    /// Writes through the page cache, then calls `fdatasync`.
    Buffered,
}

impl WriteMode {
    fn open(self, directory: &Directory, file: &FileName) -> io::Result<File> {
        let more = match self {
            Self::Direct => system::DIRECT_AND_DURABLE.ok_or(io::ErrorKind::Unsupported)?,
            Self::Buffered => OFlags::empty(),
        };
        directory.file_with(file, OFlags::WRONLY | more)
    }
}

/// Text that appears in every disk error message caused by a failed system call, as in "No space left on device (os
/// error 28)". The wording comes from [`io::Error`]. `raftctl` uses it to find the warning that explains a full disk.
pub const OS_ERROR_MARKER: &str = "os error";

fn disk_error(action: &'static str, file: &FileName, error: &io::Error) -> DiskError {
    DiskError { action, file: file.clone(), message: error.to_string() }
}

/// Returns whether opening a file failed only because of a resource shortage, in which case a retry may succeed.
pub(crate) fn may_open_later(error: &io::Error) -> bool {
    open_shortage(error).is_some()
}

fn open_shortage(error: &io::Error) -> Option<ResourceShortage> {
    match error.raw_os_error() {
        Some(libc::EMFILE | libc::ENFILE) => Some(ResourceShortage::Descriptors),
        _ if is_full(error) => Some(ResourceShortage::Space),
        _ if error.kind() == io::ErrorKind::OutOfMemory => Some(ResourceShortage::Memory),
        Some(libc::EAGAIN | libc::EINTR) => Some(ResourceShortage::Memory),
        _ => None,
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOSPC | libc::EDQUOT))
}

fn write_shortage(error: &io::Error) -> Option<ResourceShortage> {
    match error.raw_os_error() {
        _ if is_full(error) => Some(ResourceShortage::Space),
        Some(libc::EFBIG) => Some(ResourceShortage::Length),
        _ => None,
    }
}

/// Why an operation failed.
struct Failure {
    error: io::Error,
    /// The resource that ran out. Set only if the operation is safe to retry.
    shortage: Option<ResourceShortage>,
}

impl Failure {
    /// A file could not be opened, or the kernel did not accept a request. Nothing was written.
    fn opening(error: io::Error) -> Self {
        let shortage = open_shortage(&error);
        Self { error, shortage }
    }

    /// Writing data or a directory entry failed, possibly partway. If the disk is full or the file would be too large,
    /// it is safe to retry from the start.
    fn writing(error: io::Error) -> Self {
        let shortage = write_shortage(&error);
        Self { error, shortage }
    }

    /// A sync failed. This is always fatal, because the page cache may hold data that never reached the disk.
    fn syncing(error: io::Error) -> Self {
        Self { error, shortage: None }
    }

    /// Converts the failure into the submission's result. `rest` returns the work that remains to be retried.
    fn end(self, action: &'static str, file: &FileName, rest: impl FnOnce() -> DiskWork) -> Ended {
        let error = disk_error(action, file, &self.error);
        match self.shortage {
            Some(what) => Ok(DiskDone::Lacking(Box::new(Lacking { what, error, rest: rest() }))),
            None => Err(error),
        }
    }
}

#[cfg(test)]
mod tests;
