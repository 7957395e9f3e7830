//! Limits the history to a share of the *available* disk space, which is the free space plus the history itself.
//!
//! The application may need the same disk, and its writes fail without the server noticing. The history therefore
//! shrinks whenever anything else grows, and is gone by the time the disk is full.

use super::History;
use crate::storage::Storage;
use crate::storage::work::Purpose;
use crate::types::{DiskStep, DiskWork};

/// What is known about the disk space.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// The available space in bytes, or `None` if the file system has not reported it.
    available_bytes: Option<u64>,
    /// The second in which the last measurement began, unless a file has been retired since.
    measured_at_s: Option<u64>,
    /// While a measurement is in progress, the size of the history when it began.
    measuring: Option<u64>,
}

impl Space {
    /// Causes another measurement as soon as possible.
    pub(super) fn invalidate(&mut self) {
        self.measured_at_s = None;
    }
}

impl History {
    /// The maximum total size of the retired files right now, in bytes.
    pub(super) fn budget_bytes(&self) -> u64 {
        let share = |available_bytes: u64| (available_bytes / 100).saturating_mul(self.limits.percent);
        self.space.available_bytes.map_or(u64::MAX, share).min(self.limits.bytes)
    }
}

impl Storage {
    /// Measures the free space once per second, while there is a history or a lack of space may be preventing one.
    pub(super) fn check_free_space(&mut self) {
        let history = &mut self.history;
        let is_relevant = history.bytes > 0 || history.budget_bytes() < history.limits.bytes;
        if is_relevant && history.space.measuring.is_none() && history.space.measured_at_s != Some(history.now_s) {
            (history.space.measured_at_s, history.space.measuring) = (Some(history.now_s), Some(history.bytes));
            self.work.submit(DiskWork::Job(vec![DiskStep::MeasureFreeSpace]), Purpose::CheckFreeSpace);
        }
    }

    pub(in crate::storage) fn complete_space_check(&mut self, free_bytes: Option<u64>) {
        // Jobs run in order, so the measurement saw the history as it was when the job was submitted.
        let history_bytes = self.history.space.measuring.take().unwrap_or(0);
        self.history.space.available_bytes = free_bytes.map(|free_bytes| free_bytes.saturating_add(history_bytes));
        if self.is_open() {
            self.trim_history();
        }
    }
}
