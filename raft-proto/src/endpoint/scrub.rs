//! Schedules scrubbing, which rereads the log and snapshots to detect corruption (`storage/read/scrub.rs`).
//!
//! A pass starts once per `scrub_interval`. The first pass also waits a full interval, because everything was verified
//! when the directory was opened. A pass reads about 10 MB/s while the log is idle, and a tenth of that otherwise.
//!
//! Checking that the files still exist costs little, so that is done much more often (`storage/read/missing_files.rs`).

use std::time::Duration;

use super::context::Shared;
use crate::types::Time;

/// The pause between steps while the log is idle.
const PAUSE: Duration = Duration::from_millis(100);

/// The interval between checks for deleted files.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum interval for each group while an operator is watching.
const FILE_CHECK_INTERVAL_PER_GROUP: Duration = Duration::from_millis(1);

/// The scrub schedule.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    /// When the next pass may begin; `None` before the first iteration.
    pass_at: Option<Time>,
    /// When the next step is due, if a pass is in progress.
    step_at: Option<Time>,
    /// When to check for deleted files; `None` before the first iteration.
    file_check_at: Option<Time>,
    files_checked_at: Time,
    /// The log's write count at the last step.
    log_writes: u64,
}

impl Scrub {
    /// When [`Scrub::advance`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        self.next_step_at().min(self.file_check_at.unwrap_or(Time::NEVER))
    }

    fn next_step_at(&self) -> Time {
        self.step_at.or(self.pass_at).unwrap_or(Time::NEVER)
    }

    /// Brings the next check for deleted files forward, because an operator may be about to stop the server. Only a
    /// running server can replace them.
    pub(super) fn check_files_soon(&mut self, now: Time, groups: usize) {
        if let Some(at) = &mut self.file_check_at {
            *at = (*at).min(now.max(self.files_checked_at + FILE_CHECK_INTERVAL_PER_GROUP * groups as u32));
        }
    }

    /// Runs the next step if it is due.
    pub(super) fn advance(&mut self, now: Time, shared: &mut Shared) {
        let Some(interval) = shared.settings.scrub_interval else { return };
        if now >= *self.file_check_at.get_or_insert(now + FILE_CHECK_INTERVAL) {
            self.file_check_at = Some(now + FILE_CHECK_INTERVAL);
            self.files_checked_at = now;
            shared.log.storage.check_files();
        }

        self.pass_at.get_or_insert(now + interval);
        if now < self.next_step_at() {
            return;
        }

        if self.step_at.is_none() {
            self.pass_at = Some(now + interval);
        }
        let is_idle = std::mem::replace(&mut self.log_writes, shared.log.writes()) == shared.log.writes();
        let pause = PAUSE.min(interval / 100) * if is_idle { 1 } else { 10 };
        self.step_at = shared.log.storage.scrub().then_some(now + pause);
    }
}
