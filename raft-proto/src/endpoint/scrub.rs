//! When the server reads its log and its snapshots again, to find damage (`storage/read/scrub.rs`).
//!
//! A pass begins once in `scrub_interval`. The first one waits, too: opening the directory has verified everything. A pass
//! reads about 10 MB a second while the log is idle, and a tenth of that while it is not.

use std::time::Duration;

use super::context::Shared;
use crate::types::Time;

/// The pause between two steps, if the log was not written meanwhile.
const PAUSE: Duration = Duration::from_millis(100);

/// The schedule of the passes.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    /// When the next pass may begin; `None` before the first iteration.
    pass_at: Option<Time>,
    /// When the next step is due, if a pass is under way.
    step_at: Option<Time>,
    /// How many writes the log had made at the last step.
    log_writes: u64,
}

impl Scrub {
    /// When [`Scrub::advance`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        self.step_at.or(self.pass_at).unwrap_or(Time::NEVER)
    }

    /// Takes the next step, if it is due.
    pub(super) fn advance(&mut self, now: Time, shared: &mut Shared) {
        let Some(interval) = shared.settings.scrub_interval else { return };
        self.pass_at.get_or_insert(now + interval);
        if now < self.deadline() {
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
