//! An empty file that marks a directory whose server has met an existing cluster without belonging to it.

use super::work::Purpose;
use super::{Storage, StorageError};
use crate::types::{DiskStep, DiskWork, FileName, ReadFiles};

fn name() -> FileName {
    FileName("cluster-exists".into())
}

impl Storage {
    /// Whether a directory has the mark.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed.
    pub(crate) fn is_outsider(files: &mut dyn ReadFiles) -> Result<bool, StorageError> {
        Ok(files.list()?.iter().any(|(file, _)| *file == name()))
    }

    pub(crate) fn mark_outsider(&mut self) {
        let create = DiskStep::Create { file: name(), data: bytes::Bytes::new() };
        let steps = vec![create, DiskStep::Sync { file: name() }, DiskStep::SyncDirectory];
        self.work.submit(DiskWork::Job(steps), Purpose::CleanUp);
    }

    pub(crate) fn unmark_outsider(&mut self) {
        self.work.remove([name()]);
    }
}
