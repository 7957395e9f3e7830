//! Detects files that were deleted while the log is open, which would otherwise go unnoticed until the next start.
//!
//! Only the loss of the active segment is fatal. The state machines still have the data of any other file, so it is
//! safer to keep running and make the directory complete again: the manifest is rewritten, a snapshot is replaced like
//! a corrupt one, and an older segment is freed as soon as snapshots cover it (`endpoint/budgets/log_length.rs`).

use crate::storage::format::names::{SnapshotKey, manifest_name, stored_snapshot};
use crate::storage::work::Purpose;
use crate::storage::write::closing::Closing;
use crate::storage::{Storage, StorageEvent};
use crate::types::{DiskError, DiskStep, DiskWork, FileName, GroupId};

/// The number of files checked by one job. A job ends at the first missing file, and the rest is submitted again.
const FILES_PER_JOB: usize = 64;

/// The state of the search for deleted files.
#[derive(Debug, Default)]
pub(crate) struct MissingFiles {
    /// The files that the current check has not finished with, starting from the end. Empty between checks.
    unchecked: Vec<FileName>,
    /// Whether the current check has found a missing file.
    has_found_any: bool,
    /// The segments that were found to be missing.
    segments: Vec<u32>,
    /// Whether a missing file has been reported, but the end of the repair has not.
    is_repairing: bool,
}

impl Storage {
    /// Checks that the files needed to reopen the directory exist, unless a check is in progress. Reports
    /// [`StorageEvent::FileMissing`] when a repair begins, and [`StorageEvent::FilesReplaced`] when it is complete.
    pub fn check_files(&mut self) {
        if !self.may_check_files() || !self.missing.unchecked.is_empty() {
            return;
        }

        // The active segment is checked first, because nothing can be repaired without it.
        for &group in self.state.groups.keys() {
            let snapshot = self.snapshot_file(group);
            self.missing.unchecked.extend(snapshot);
        }
        self.missing.unchecked.push(manifest_name());
        for segment in &self.manifest.segments {
            self.missing.unchecked.push(segment.file());
        }
        self.missing.has_found_any = false;
        self.submit_file_check();
    }

    fn may_check_files(&self) -> bool {
        self.failure.is_none() && self.closing == Closing::No && !self.rotation.is_opening()
    }

    fn submit_file_check(&mut self) {
        let files = self.missing.unchecked.iter().rev().take(FILES_PER_JOB).cloned();
        let steps = files.map(|file| DiskStep::RequireFile { file }).collect();
        self.work.submit(DiskWork::Job(steps), Purpose::CheckFiles);
    }

    pub(in crate::storage) fn complete_file_check(&mut self, result: Result<(), DiskError>) {
        if !self.may_check_files() {
            return self.missing.unchecked.clear();
        }

        let unchecked = &mut self.missing.unchecked;
        let failed_at = result.as_ref().err().and_then(|error| unchecked.iter().rposition(|file| *file == error.file));
        unchecked.truncate(failed_at.unwrap_or(unchecked.len().saturating_sub(FILES_PER_JOB)));
        if let Err(error) = result {
            self.missing.has_found_any = true;
            self.repair_missing_file(error);
        }

        if !self.missing.unchecked.is_empty() {
            self.submit_file_check();
        } else if self.missing.is_repairing && !self.missing.has_found_any && self.is_repair_durable() {
            self.missing = MissingFiles::default();
            self.events.push(StorageEvent::FilesReplaced);
        }
    }

    /// Starts replacing a file, unless it is no longer needed and the server itself has removed it.
    fn repair_missing_file(&mut self, error: DiskError) {
        let file = error.file.clone();
        let segment = self.manifest.segments.iter().find(|segment| segment.file() == file);
        let is_latest = |(group, _): &(GroupId, _)| self.snapshot_file(*group).as_ref() == Some(&file);

        match (segment.map(|segment| segment.number), stored_snapshot(&file).filter(is_latest)) {
            (Some(number), _) if number == self.active.id.number => {
                return self.fail(DiskError { message: DiskError::LOG_DELETED.into(), ..error }.into());
            }
            (Some(number), _) if self.missing.segments.contains(&number) => {}
            (Some(number), _) => self.missing.segments.push(number),
            (None, Some((group, _))) => self.check_snapshot(group),
            (None, None) if file == manifest_name() => self.rewrite_manifest(),
            (None, None) => return,
        }

        if !std::mem::replace(&mut self.missing.is_repairing, true) {
            self.events.push(StorageEvent::FileMissing { file });
        }
    }

    /// Whether the manifest and the snapshot marks on disk refer to the same files as those in memory.
    fn is_repair_durable(&self) -> bool {
        // A witness's log start counts as a mark, although it does not have a file.
        let are_marks_durable = self.state.groups.iter().all(|(group, state)| {
            self.groups.get(group).and_then(|log| log.marked) == state.snapshot.as_ref().map(SnapshotKey::from)
        });
        self.rotation.is_manifest_durable() && are_marks_durable
    }

    /// Whether files are known to be missing, or were until a moment ago.
    pub fn is_replacing_files(&self) -> bool {
        self.missing.is_repairing
    }

    /// Whether the manifest lists a segment whose file has been deleted.
    pub fn lacks_segment(&self) -> bool {
        let Some(oldest) = self.manifest.segments.first() else { return false };
        self.missing.segments.iter().any(|&missing| missing >= oldest.number)
    }

    /// Whether the file of the oldest segment with live entries has been deleted, so that they cannot be copied. This
    /// is assumed until a check that has found a missing file is complete.
    pub fn lacks_oldest_segment(&self) -> bool {
        let is_unknown = self.missing.has_found_any && !self.missing.unchecked.is_empty();
        is_unknown || self.oldest_segment_in_use().is_some_and(|oldest| self.missing.segments.contains(&oldest))
    }
}
