//! Drives the storage of a directory that no server has open, one blocking disk operation at a time.

use crate::storage::{RecordNumber, Storage, StorageError, StorageEvent};
use crate::types::{BlockingDisk, DiskDone, DiskError, DiskWorkId, GroupId, ResourceShortage};

/// Why records did not become durable.
#[derive(Debug, thiserror::Error)]
pub(super) enum WriteError {
    /// A disk operation failed. The records may be durable anyway.
    #[error(transparent)]
    Failed(StorageError),
    /// The system has run out of a resource. The write that needs it has not been made.
    #[error("{1}")]
    Lacking(ResourceShortage, DiskError),
}

/// Storage, and how far its records are durable.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) storage: Storage,
    written: RecordNumber,
    /// The latest resource shortage. Storage reports one only when it begins.
    shortage: Option<(ResourceShortage, DiskError)>,
}

impl Writer {
    pub(super) fn new(storage: Storage) -> Self {
        Self { storage, written: RecordNumber(0), shortage: None }
    }

    /// Makes the directory's existing data durable, along with the record that opening it has appended.
    pub(super) fn begin(&mut self, disk: &mut dyn BlockingDisk) -> Result<(), WriteError> {
        self.write(disk, RecordNumber(1)).map(drop)
    }

    /// Executes disk operations until storage is idle, and checks that the record with this number is then durable.
    /// Returns the events that are not about the log.
    pub(super) fn write(
        &mut self,
        disk: &mut dyn BlockingDisk,
        number: RecordNumber,
    ) -> Result<Vec<StorageEvent>, WriteError> {
        let mut others = Vec::new();
        loop {
            for event in self.storage.take_events() {
                match event {
                    StorageEvent::Written { through, .. } => self.written = through,
                    StorageEvent::Lacking { what, error } => self.shortage = Some((what, error)),
                    StorageEvent::Failed { error } => return Err(WriteError::Failed(error)),
                    other => others.push(other),
                }
            }

            self.storage.write_next();
            let work = self.storage.take_work();
            if work.is_empty() && self.written >= number {
                return Ok(others);
            }
            if work.is_empty() {
                return Err(self.check_resources().expect_err("storage waits only if a system resource is exhausted"));
            }
            for (id, work) in work {
                self.storage.complete(id, disk.execute(id, work));
            }
        }
    }

    /// Durably pauses a group's timers.
    pub(super) fn pause_timers(&mut self, disk: &mut dyn BlockingDisk, group: GroupId) -> Result<(), WriteError> {
        match disk.execute(DiskWorkId(0), Storage::pausing_timers(group)) {
            Ok(DiskDone::Lacking(lacking)) => Err(WriteError::Lacking(lacking.what, lacking.error)),
            done => done.map(drop).map_err(|error| WriteError::Failed(error.into())),
        }
    }

    /// Fails if storage has run out of a resource, and may therefore have put off some of its work.
    pub(super) fn check_resources(&self) -> Result<(), WriteError> {
        self.shortage.clone().map_or(Ok(()), |(what, error)| Err(WriteError::Lacking(what, error)))
    }

    /// Records the end of the log if there is space, so that later corruption is never mistaken for a torn write.
    pub(super) fn close(mut self, disk: &mut dyn BlockingDisk) -> Result<(), WriteError> {
        self.storage.close();
        self.write(disk, self.written).map(drop)
    }
}
