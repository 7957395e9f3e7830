//! The exclusive lock on a data directory, held by either a server or an offline operation.
//!
//! Both the lock file and the directory itself are locked. The file alone would not be enough, because anyone who
//! mistakes it for a stale lock can delete it. Neither would the directory, which network file systems may be
//! unable to lock.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::sync::Arc;

use raft_proto::types::FileName;
use rustix::fs::{FlockOperation, OFlags, flock};

use super::{Directory, LOCK_NAME, PROBE_NAME};
use crate::error::OpenError;
use crate::os::forks::Unshared;

/// Holds the lock until dropped. The operating system also releases the lock when the process exits, even if forked
/// children are still running.
pub(crate) struct DirectoryLock {
    file: Unshared<File>,
    directory: Arc<Directory>,
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing the file is not enough, because a newly forked child may still have a copy of the descriptor.
        let _ = flock(&*self.directory, FlockOperation::Unlock);
        let _ = flock(&*self.file, FlockOperation::Unlock);
    }
}

impl DirectoryLock {
    /// Locks the directory.
    pub(crate) fn acquire(directory: Arc<Directory>) -> Result<Self, OpenError> {
        let opened = directory.file_with(&FileName(LOCK_NAME.into()), OFlags::RDWR | OFlags::CREATE);
        Self::acquire_through(opened, directory)
    }

    /// Locks a directory that may be read-only, as a file system is after a disk error.
    pub(crate) fn acquire_for_reading(directory: Arc<Directory>) -> Result<Self, OpenError> {
        let name = FileName(LOCK_NAME.into());
        let opened = directory.file_with(&name, OFlags::RDWR | OFlags::CREATE).or_else(|_| directory.file(&name));
        // Without a lock file, the lock on the directory itself still keeps servers out.
        let opened = opened.or_else(|_| directory.as_fd().try_clone_to_owned().map(File::from));
        Self::acquire_through(opened, directory)
    }

    fn acquire_through(opened: io::Result<File>, directory: Arc<Directory>) -> Result<Self, OpenError> {
        let failed = |action: &'static str, message: String| OpenError::Directory {
            action,
            path: directory.path().join(LOCK_NAME),
            message,
        };
        let mut file = Unshared::new(opened.map_err(|error| failed("open", error.to_string()))?);

        match flock(&*file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => (),
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let mut name = String::new();
                let _ = Read::by_ref(&mut *file).take(20).read_to_string(&mut name);
                let holder = match name.trim().parse::<u32>() {
                    Ok(process) => format!("process {process}"),
                    Err(_) => "another process".into(),
                };
                return Err(OpenError::DirectoryLocked { path: directory.path().into(), holder });
            }
            Err(error) => return Err(failed("lock", error.to_string())),
        }

        if flock(&*directory, FlockOperation::NonBlockingLockExclusive) == Err(rustix::io::Errno::WOULDBLOCK) {
            return Err(OpenError::DirectoryLocked { path: directory.path().into(), holder: "another process".into() });
        }

        // The process ID is only used in the error message of a process that finds the directory locked.
        let _ = file.set_len(0);
        let _ = writeln!(file, "{}", std::process::id());
        // An interrupted open may have left the probe file behind.
        let _ = directory.remove(&FileName(PROBE_NAME.into()));
        Ok(Self { file, directory })
    }

    /// Returns the locked directory.
    pub(crate) fn directory(&self) -> &Arc<Directory> {
        &self.directory
    }
}

/// Whether a [`DirectoryLock`] is held on a directory, which the caller has just opened. Does not create a lock file.
pub(crate) fn is_locked(directory: &File) -> bool {
    let result = flock(directory, FlockOperation::NonBlockingLockExclusive);
    let _ = flock(directory, FlockOperation::Unlock);
    result == Err(rustix::io::Errno::WOULDBLOCK)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn lock(path: &Path) -> Result<DirectoryLock, OpenError> {
        DirectoryLock::acquire(Directory::make(path)?)
    }

    #[test]
    fn a_second_lock_fails_and_reports_the_holder() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let held = lock(&data).unwrap();
        let Err(OpenError::DirectoryLocked { holder, .. }) = lock(&data) else { panic!("locked twice") };
        assert_eq!(holder, format!("process {}", std::process::id()));
        drop(held);
        lock(&data).unwrap();
    }

    #[test]
    fn deleting_the_lock_file_does_not_unlock_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let held = lock(directory.path()).unwrap();
        std::fs::remove_file(directory.path().join(LOCK_NAME)).unwrap();
        assert!(matches!(lock(directory.path()), Err(OpenError::DirectoryLocked { .. })));

        // Other users of the directory's descriptor do not keep it locked.
        let _directory = held.directory().clone();
        drop(held);
        lock(directory.path()).unwrap();
    }

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let directory = tempfile::tempdir().unwrap();
        let held = lock(directory.path()).unwrap();
        let _copy_of_a_child = held.file.try_clone().unwrap();
        drop(held);
        lock(directory.path()).unwrap();
    }
}
