//! Executes the disk operations of the offline tools, through the same disk layer that a server uses.

use std::sync::{Arc, mpsc};

use bytes::Bytes;
use raft_proto::types::{BlockingDisk, DiskDone, DiskError, DiskWork, DiskWorkId, FileName, ReadFiles};

use crate::disk::lock::DirectoryLock;
use crate::disk::{Completed, DirectoryFiles, Disk};
use crate::error::OpenError;

/// A locked directory on which one operation runs at a time.
pub(super) struct OfflineDisk {
    files: DirectoryFiles,
    disk: Disk,
    completions: mpsc::Receiver<Completed>,
}

impl OfflineDisk {
    pub(super) fn open(lock: &DirectoryLock) -> Result<Self, OpenError> {
        let (sender, completions) = mpsc::channel();
        let disk = Disk::open(lock.directory(), Arc::new(move |completed| drop(sender.send(completed))));
        let disk = disk.map_err(OpenError::system("starting the disk threads"))?;
        Ok(Self { files: DirectoryFiles::new(lock.directory().clone()), disk, completions })
    }

    /// Replaces the manifest.
    pub(super) fn write_manifest(&mut self, work: DiskWork) -> Result<(), OpenError> {
        let failed = OpenError::system("writing the manifest");
        match self.execute(DiskWorkId(0), work) {
            Ok(DiskDone::Lacking(lacking)) => Err(failed(lacking.error)),
            other => other.map(drop).map_err(failed),
        }
    }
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
