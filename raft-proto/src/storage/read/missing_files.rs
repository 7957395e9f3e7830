//! Detects files that were deleted while the log is open, which would otherwise go unnoticed until the next start.
//!
//! Only the loss of the active segment is fatal. The state machines still have the data of any other file, so it is
//! safer to keep running and make the directory complete again: the manifest is rewritten, a snapshot is replaced like
//! a corrupt one, and an older segment is freed as soon as snapshots cover it (`endpoint/budgets/log_length.rs`).

use crate::storage::format::names::manifest_name;
use crate::storage::work::Purpose;
use crate::storage::{Storage, StorageEvent};
use crate::types::{DiskError, DiskStep, DiskWork, FileName, GroupId};

/// The state of the search for deleted files.
#[derive(Debug, Default)]
pub(crate) struct MissingFiles {
    is_checking: bool,
    /// The newest segment that was found to be missing.
    segment: Option<u32>,
    /// Whether a missing file has been reported, but the end of its repair has not.
    is_repairing: bool,
}

impl Storage {
    /// Checks that the files needed to reopen the directory exist, unless a check is in progress. Each check finds at
    /// most one file, which is reported as [`StorageEvent::FileMissing`].
    pub fn check_files(&mut self) {
        if !self.is_open() || std::mem::replace(&mut self.missing.is_checking, true) {
            return;
        }

        // Start with the newest segment, because freeing a segment also frees all older ones.
        let segments = self.manifest.segments.iter().rev();
        let segments = segments.take_while(|segment| Some(segment.number) > self.missing.segment);
        let snapshots = self.intact_snapshots().filter_map(|group| self.snapshot_file(group));
        let files = segments.map(|segment| segment.file()).chain([manifest_name()]).chain(snapshots);
        self.work
            .submit(DiskWork::Job(files.map(|file| DiskStep::RequireFile { file }).collect()), Purpose::CheckFiles);
    }

    /// The groups whose snapshot, if any, is not known to be corrupt.
    fn intact_snapshots(&self) -> impl Iterator<Item = GroupId> {
        self.state.groups.keys().copied().filter(|&group| self.damaged_snapshot(group).is_none())
    }

    /// Handles the result of a check. A file that is no longer needed is ignored.
    pub(in crate::storage) fn complete_file_check(&mut self, result: Result<(), DiskError>) {
        self.missing.is_checking = false;
        if !self.is_open() {
            return;
        }
        let Err(error) = result else {
            if self.is_complete() && std::mem::take(&mut self.missing.is_repairing) {
                self.events.push(StorageEvent::FilesReplaced);
            }
            return;
        };

        let file = error.file.clone();
        let segment = self.manifest.segments.iter().find(|segment| segment.file() == file).map(|it| it.number);
        let owner = self.intact_snapshots().find(|&group| self.snapshot_file(group).as_ref() == Some(&file));
        if segment == Some(self.active.id.number) {
            self.fail(DiskError { message: DiskError::LOG_DELETED.into(), ..error }.into());
        } else if segment.is_some() {
            self.missing.segment = segment;
            self.report_missing(file);
        } else if file == manifest_name() {
            self.rewrite_manifest();
            self.report_missing(file);
        } else if let Some(group) = owner {
            self.check_snapshot(group);
            self.report_missing(file);
        }
    }

    fn report_missing(&mut self, file: FileName) {
        self.missing.is_repairing = true;
        self.events.push(StorageEvent::FileMissing { file });
    }

    /// Whether no file is known to be missing from the directory that the manifest on disk describes.
    fn is_complete(&self) -> bool {
        !self.lacks_segment()
            && self.rotation.is_manifest_durable()
            && self.intact_snapshots().count() == self.state.groups.len()
    }

    /// Whether the manifest lists a segment whose file has been deleted.
    pub fn lacks_segment(&self) -> bool {
        self.manifest.segments.first().is_some_and(|oldest| Some(oldest.number) <= self.missing.segment)
    }
}
