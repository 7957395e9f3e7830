//! Remembers across restarts since when a sweep is owed (`endpoint/sweep.rs`).
//!
//! The time is the name of an empty file, which releases without sweeps ignore. Losing the file delays one sweep.

use super::Storage;
use super::format::names::{unswept_name, unswept_since};
use super::work::Purpose;
use crate::types::{DiskStep, DiskWork, FileName};

/// The files that record the time.
#[derive(Debug, Default)]
pub(super) struct Unswept {
    /// The times of the files that may exist. There are several if an update was interrupted.
    times_s: Vec<u64>,
    /// Whether the last update has failed, so that the first of those files may not exist.
    has_failed: bool,
    /// The time that is being recorded, while an update is in progress.
    saving: Option<Option<u64>>,
}

impl Unswept {
    /// Takes note of a file that an earlier incarnation created. Ignores any other file.
    pub(super) fn found(&mut self, file: &FileName) {
        self.times_s.extend(unswept_since(file));
    }

    pub(super) fn complete(&mut self, is_saved: bool) {
        self.has_failed = !is_saved;
        if let Some(since_s) = self.saving.take().filter(|_| is_saved) {
            self.times_s = Vec::from_iter(since_s);
        }
    }
}

impl Storage {
    /// The recorded time since which a sweep is owed, in seconds since 1970.
    pub(crate) fn unswept_since(&self) -> Option<u64> {
        self.unswept.times_s.iter().copied().min()
    }

    /// Records that time, or that no sweep is owed. Call this regularly, because a failed update is not retried.
    pub(crate) fn save_unswept_since(&mut self, since_s: Option<u64>) {
        let is_saved = self.unswept.times_s == since_s.as_slice() && !self.unswept.has_failed;
        if is_saved || self.unswept.saving.is_some() || !self.is_open() || !self.has_capacity() {
            return;
        }

        let times_s = &mut self.unswept.times_s;
        times_s.retain(|&other| Some(other) != since_s);
        let create = since_s.map(|since_s| DiskStep::Create { file: unswept_name(since_s), data: Default::default() });
        let remove = times_s.iter().map(|&other| DiskStep::Remove { file: unswept_name(other) });
        let steps = create.into_iter().chain(remove).chain([DiskStep::SyncDirectory]).collect();

        times_s.splice(..0, since_s);
        self.unswept.saving = Some(since_s);
        self.work.submit(DiskWork::Job(steps), Purpose::Unswept);
    }
}
