//! Ticks: entries that wake the state machine at its deadline (ours; Ra and Aeron Cluster have timers of this kind).
//!
//! The caller says at which log time a tick is due, and at which entry the state was that wants it (`apply/ticks.rs`). When that
//! time has come, the leader appends one. It ignores a deadline from before its own last tick or no-op:
//!
//! - A tick may meet the deadline. So one tick is under way at a time.
//! - The no-op that opens a term commits the ticks of earlier leaders.
//! - A no-op may have a reading of the clocks, which moves the log time of a deadline in wall time.
//!
//! Commands do not hold up a tick, although they may cancel the timer. The state machine then finds nothing to do.

use super::replica::Replica;
use super::{Leader, Raft};
use crate::types::{Index, LogTime, NewEntry, Time};

impl Raft {
    /// The state at the entry `index` wants a tick at this log time, or none.
    pub fn set_next_tick(&mut self, index: Index, due: Option<LogTime>) {
        self.replica.next_tick = due.map(|due| (index, due));
    }
}

impl Leader {
    /// When this leader appends a tick, by its own clock.
    pub(super) fn tick_due_at(&self, replica: &Replica) -> Time {
        let Some((index, due)) = replica.next_tick else { return Time::NEVER };
        let may_append = replica.can_write() && self.transfer.is_none() && due <= replica.latest_log_time();
        let (origin, began_at) = self.log_time_origin;
        if may_append && index >= self.last_tick_or_no_op { began_at + due.since(origin) } else { Time::NEVER }
    }

    /// Appends a tick, if one is due. It needs no place in `uncommitted_bytes`: proposals can wait, and there is only one tick.
    pub(super) fn append_tick(&mut self, replica: &mut Replica, now: Time) {
        if now < self.tick_due_at(replica) {
            return;
        }
        if self.is_reading_due {
            return self.append_reading(replica, now, replica.read_clocks(now));
        }
        self.append(replica, replica.next_entries(self.log_time(replica, now), vec![NewEntry::tick()]));
    }
}
