//! Converts a state machine's deadline into the log time at which the leader appends a tick (see `raft/ticks.rs`).
//!
//! The state machine owns its timers, and reports the earliest deadline at startup, after each batch and after a
//! restore. Every replica does this because any of them may become the leader. Only the tick itself is replicated;
//! nothing in this module is.
//!
//! Ticks are at least one millisecond apart. Each tick that leaves the deadline in the past doubles the interval, up to
//! one second, so that a state machine that ignores its ticks cannot flood the log.

use std::time::Duration;

use super::Report;
use crate::types::{AppliedTime, Deadline, Entry, EntryKind, GroupTime, Index, LogTime};

/// Minimum interval between two ticks.
const MIN_TICK_INTERVAL: Duration = Duration::from_millis(1);

/// Maximum number of times the interval doubles.
const MAX_DOUBLINGS: u32 = 10;

/// Determines when the next tick is due.
#[derive(Debug, Default)]
pub(super) struct Ticks {
    /// The deadline most recently set by the state machine.
    pub(super) deadline: Deadline,
    /// The time of the last tick.
    last: Option<GroupTime>,
    /// The number of consecutive ticks that left the deadline in the past.
    ineffective_ticks: u32,
    /// The due time last reported to the endpoint, and whether there was a deadline in log time.
    reported: (Option<LogTime>, bool),
    /// Whether a report is expected. The leader waits for one after each no-op and tick that it appends.
    is_awaited: bool,
}

impl Ticks {
    /// Called after `entries` have been applied and the state machine has set its deadline. A tick is counted only if
    /// it is the last entry.
    pub(super) fn applied(&mut self, entries: &[Entry], time: AppliedTime) {
        self.is_awaited |= entries.iter().any(|entry| entry.kind == EntryKind::NoOp || entry.kind.is_tick());
        if entries.last().is_some_and(|entry| entry.kind.is_tick()) {
            self.last = Some(time.at(time.log_time));
            self.ineffective_ticks = self.ineffective_ticks.saturating_add(1);
        }
    }

    /// Called after restoring a snapshot, which may cover an entry for which the leader expects a report.
    pub(super) fn restored(&mut self) {
        self.is_awaited = true;
    }

    /// Returns the deadline report for the state at log index `index`, if the endpoint needs one.
    pub(super) fn report(&mut self, index: Index, time: AppliedTime) -> Option<Report> {
        if !self.last.is_some_and(|last| self.deadline.is_due(last)) {
            self.ineffective_ticks = 0;
        }

        let pause = MIN_TICK_INTERVAL * (1 << self.ineffective_ticks.min(MAX_DOUBLINGS));
        let earliest = self.last.map_or(LogTime(0), |last| last.log_time + pause);
        // Normalize past times to zero so that they do not change from batch to batch.
        let has_passed = |at: LogTime| at <= time.log_time;
        let due = time.log_time_of(self.deadline).map(|at| at.max(earliest));
        let due = due.map(|at| if has_passed(at) { LogTime(0) } else { at });

        let is_awaited = std::mem::take(&mut self.is_awaited) && due.is_some();
        let needs_log_time = self.deadline.log_time.is_some_and(|at| at <= LogTime::LAST);
        let has_changed = std::mem::replace(&mut self.reported, (due, needs_log_time)) != (due, needs_log_time);
        (has_changed || is_awaited).then_some(Report::Deadline {
            index,
            due,
            is_stuck: self.ineffective_ticks >= MAX_DOUBLINGS,
            needs_log_time,
        })
    }
}
