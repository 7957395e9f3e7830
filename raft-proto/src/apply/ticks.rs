//! From the deadline that a state machine names to the log time at which the leader appends a tick (`raft/ticks.rs`).
//!
//! The state machine owns its timers. It names the first of them after each batch, after a restore and at its start. Every
//! replica does so, because any may lead next. Nothing here is a part of the replicated state: only the tick is.
//!
//! Ticks are a millisecond apart at least. If a tick leaves the deadline in the past, the pause doubles with each one, up to a
//! second. So a state machine that ignores its ticks does not flood the log.

use std::time::Duration;

use super::Report;
use crate::types::{AppliedTime, Deadline, Entry, EntryKind, GroupTime, Index, LogTime};

/// The least time between two ticks.
const LEAST_PAUSE: Duration = Duration::from_millis(1);

/// The pause doubles so often at most.
const MOST_DOUBLINGS: u32 = 10;

/// What decides when the next tick is due.
#[derive(Debug, Default)]
pub(super) struct Ticks {
    /// What the state machine named last.
    pub(super) deadline: Deadline,
    /// The time of the last tick.
    last: Option<GroupTime>,
    /// How many ticks in a row have left the deadline in the past.
    in_vain: u32,
    /// What the endpoint knows.
    reported: Option<LogTime>,
    /// The leader waits for a report behind each of its no-ops and ticks.
    is_awaited: bool,
}

impl Ticks {
    /// These entries are applied, and the state machine has named its deadline. A tick counts only as the last of them.
    pub(super) fn applied(&mut self, entries: &[Entry], time: AppliedTime) {
        self.is_awaited |= entries.iter().any(|entry| matches!(entry.kind, EntryKind::NoOp | EntryKind::Tick));
        if entries.last().is_some_and(|entry| entry.kind == EntryKind::Tick) {
            self.last = Some(time.at(time.log_time));
            self.in_vain = self.in_vain.saturating_add(1);
        }
    }

    /// A snapshot has replaced the state. It may cover any entry.
    pub(super) fn restored(&mut self) {
        self.is_awaited = true;
    }

    /// What the endpoint must learn of the state at the entry `index`, if anything.
    pub(super) fn report(&mut self, index: Index, time: AppliedTime) -> Option<Report> {
        if !self.last.is_some_and(|last| self.deadline.has_come(last)) {
            self.in_vain = 0;
        }
        let pause = LEAST_PAUSE * (1 << self.in_vain.min(MOST_DOUBLINGS));
        let earliest = self.last.map_or(LogTime(0), |last| last.log_time + pause);
        // A time that has passed stays the same from batch to batch.
        let has_passed = |at: LogTime| at <= time.log_time;
        let due = time.log_time_of(self.deadline).map(|at| at.max(earliest));
        let due = due.map(|at| if has_passed(at) { LogTime(0) } else { at });
        let is_awaited = std::mem::take(&mut self.is_awaited) && due.is_some();
        let is_news = std::mem::replace(&mut self.reported, due) != due;
        (is_news || is_awaited).then_some(Report::Deadline { index, due, is_stuck: self.in_vain >= MOST_DOUBLINGS })
    }
}
