//! Ticks: log entries that wake the state machine at its deadline. This extension to Raft is similar to the timers in
//! Ra and Aeron Cluster.
//!
//! The caller reports the log time at which the next tick is due, and the applied index at which the state machine
//! requested it (`apply/ticks.rs`). The leader appends a tick at that time. It ignores a deadline computed before its
//! own last tick or no-op was applied, for these reasons:
//!
//! - That tick may already satisfy the deadline. As a result, at most one tick is in flight.
//! - The no-op at the start of a term commits any ticks from earlier leaders.
//! - A no-op may carry a clock reading, which changes the log time at which a wall time deadline is due.
//!
//! Pending commands do not delay a tick, even though they may cancel the timer. In that case the tick has no effect.

use super::replica::Replica;
use super::{Leader, Raft};
use crate::types::{Index, LogTime, NewEntry, Time};

/// The tick that the state machine has requested.
#[derive(Clone, Copy, Debug)]
pub(super) struct NextTick {
    /// The applied index at which it was requested.
    index: Index,
    pub(super) due: LogTime,
    /// Whether the state machine has a deadline in log time. Wall time catches up after a restart, but log time must be
    /// recorded (`log_time.rs`).
    pub(super) needs_log_time: bool,
}

impl Raft {
    /// Sets the log time of the next tick, as requested by the state machine at applied index `index`. `None` clears
    /// it. `needs_log_time` is false if the state machine only has a deadline in wall time.
    pub fn set_next_tick(&mut self, index: Index, due: Option<LogTime>, needs_log_time: bool) {
        self.replica.next_tick = due.map(|due| NextTick { index, due, needs_log_time });
    }

    /// Sets whether this server holds back ticks when it is the leader. Returns the previous value.
    pub fn pause_ticks(&mut self, is_paused: bool) -> bool {
        std::mem::replace(&mut self.replica.are_ticks_paused, is_paused)
    }
}

impl Leader {
    /// When to append the next tick, on the leader's monotonic clock.
    pub(super) fn tick_due_at(&self, replica: &Replica) -> Time {
        let Some(NextTick { index, due, .. }) = replica.next_tick else { return Time::NEVER };
        let may_append = self.may_append(replica) && due <= replica.latest_log_time();
        let (origin, began_at) = self.log_time_origin;
        if may_append && !replica.are_ticks_paused && index >= self.last_tick_or_no_op {
            began_at + due.since(origin)
        } else {
            Time::NEVER
        }
    }

    /// When to wake up for the next tick. One that is waiting for its evaluation needs no timer.
    pub(super) fn tick_deadline(&self, replica: &Replica) -> Time {
        if self.evaluating.is_tick_waiting { Time::NEVER } else { self.tick_due_at(replica) }
    }

    /// Appends a tick if one is due. Ticks are exempt from the `uncommitted_bytes` limit, because proposals can wait
    /// and only one tick is in flight at a time.
    pub(super) fn append_tick(&mut self, replica: &mut Replica, now: Time) {
        let (is_due, evaluates) = (now >= self.tick_due_at(replica), replica.configuration().versions.evaluates);
        self.evaluating.is_tick_waiting = is_due && evaluates;
        if !is_due || evaluates {
            return;
        }
        if self.is_reading_due {
            return self.append_reading(replica, now, replica.read_clocks(now));
        }
        self.skip_revisions(replica, now);
        self.append(replica, replica.next_entries(self.log_time(replica, now), vec![NewEntry::tick()]));
    }
}
