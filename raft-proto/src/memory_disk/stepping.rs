//! Executes the blocking disk operations of an offline tool one step at a time, so that a crash can interrupt them.

use bytes::Bytes;
use fastrand::Rng;

use super::{Disk, IoQueues};
use crate::types::{BlockingDisk, DiskDone, DiskError, DiskWork, DiskWorkId, FileName, ReadFiles};

/// A disk whose user may stop at any step. The interrupted operation stays in `io_queues`, and later ones fail.
pub struct SteppingDisk<'a> {
    disk: &'a mut Disk,
    io_queues: &'a mut IoQueues,
    rng: &'a mut Rng,
    /// Called before each step, and returns whether to take it. `None` once it has declined.
    continues: Option<&'a mut dyn FnMut(&IoQueues) -> bool>,
}

impl<'a> SteppingDisk<'a> {
    /// Takes steps for as long as `continues` returns true.
    pub fn new(
        disk: &'a mut Disk,
        io_queues: &'a mut IoQueues,
        rng: &'a mut Rng,
        continues: &'a mut dyn FnMut(&IoQueues) -> bool,
    ) -> Self {
        Self { disk, io_queues, rng, continues: Some(continues) }
    }

    /// Whether an operation has been interrupted.
    pub fn is_interrupted(&self) -> bool {
        self.continues.is_none()
    }
}

impl ReadFiles for SteppingDisk<'_> {
    fn list(&mut self) -> Result<Vec<(FileName, u64)>, DiskError> {
        self.disk.list()
    }

    fn read(&mut self, file: &FileName, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        ReadFiles::read(self.disk, file, offset, length)
    }
}

impl BlockingDisk for SteppingDisk<'_> {
    fn execute(&mut self, id: DiskWorkId, work: DiskWork) -> Result<DiskDone, DiskError> {
        if let Some(continues) = &mut self.continues {
            self.io_queues.submit(self.disk, id, work);
            while continues(self.io_queues) {
                let ending = (self.io_queues.complete_log_write(self.disk, self.rng).map(|(_, ending)| ending))
                    .or_else(|| self.io_queues.complete_read(self.disk, id))
                    .or_else(|| self.io_queues.step_job(self.disk)?.2);
                if let Some(ending) = ending {
                    return ending;
                }
            }
        }
        self.continues = None;
        Err(DiskError { action: "write", file: FileName(".".into()), message: "the process has crashed".into() })
    }
}

impl BlockingDisk for Disk {
    fn execute(&mut self, _: DiskWorkId, work: DiskWork) -> Result<DiskDone, DiskError> {
        self.perform(work)
    }
}
