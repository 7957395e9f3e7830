//! The group's own time, by which sessions and membership changes expire.
//!
//! Each entry has a log time, from the clock of the leader that appended it. It never goes back, so a jump forward is for
//! good, and the time must never reach its end. Therefore nothing moves it far unless a quorum agrees:
//!
//! - An idle leader appends an entry once an hour. A follower believes a heartbeat only so far beyond its last entry.
//! - A leader counts at most [`MAX_PAUSE`] from one entry to the next. Other servers refuse an entry that comes much later
//!   than the one before it, unless it is committed (`endpoint/peers/validation.rs`).

use std::time::Duration;

use bytes::Bytes;

use super::replica::Replica;
use super::{Leader, Raft};
use crate::types::{EntryKind, LogClock, LogTime, NewEntry, Time};

/// An idle leader appends an entry after this time.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// The most log time from one entry to the next. Time that a group spends without a leader counts only so far.
pub const MAX_PAUSE: Duration = Duration::from_secs(200 * 24 * 3600);

impl Replica {
    /// The group's time, as far as this server knows. It also passes in an idle group and without a leader.
    pub(super) fn log_time(&self, now: Time) -> LogTime {
        let (known, at) = self.group_time;
        self.log.last_log_time().max(known + now.since(at))
    }

    /// The latest log time that the next entry can have.
    pub(super) fn latest_log_time(&self) -> LogTime {
        (self.log.last_log_time() + MAX_PAUSE).min(LogTime::LAST)
    }

    /// A leader tells the group's time.
    pub(super) fn learn_log_time(&mut self, now: Time, told: LogTime) {
        let believed = (self.log.last_log_time() + 2 * IDLE_INTERVAL).max(self.log_time(now));
        self.set_log_time(now, told.min(believed));
    }

    pub(super) fn set_log_time(&mut self, now: Time, log_time: LogTime) {
        self.group_time = (log_time, now);
        self.knows_time_since.get_or_insert(self.hard_state.term);
    }
}

impl Raft {
    /// How this server tells the log time; `None` until it has heard a leader or has led.
    pub fn log_clock(&self) -> Option<LogClock> {
        let (log_time, at) = self.replica.group_time;
        Some(LogClock { since_term: self.replica.knows_time_since?, log_time, at })
    }
}

impl Leader {
    /// The log time of an entry that is appended now: the group's time when the term began, and the time that has passed
    /// since by this leader's clock.
    pub(super) fn log_time(&self, replica: &Replica, now: Time) -> LogTime {
        let (origin, began_at) = self.log_time_origin;
        (origin + now.since(began_at)).min(replica.latest_log_time())
    }

    /// How long it takes until the last entry is old.
    pub(super) fn time_until_idle_entry(&self, replica: &Replica, now: Time) -> Duration {
        let due = replica.log.last_log_time() + IDLE_INTERVAL;
        Duration::from_nanos(due.0.saturating_sub(self.log_time(replica, now).0))
    }

    /// Appends an entry that does nothing, if the last one is old.
    pub(super) fn keep_log_time(&mut self, replica: &mut Replica, now: Time) {
        let log_time = self.log_time(replica, now);
        if log_time >= replica.log.last_log_time() + IDLE_INTERVAL && replica.can_write() && self.transfer.is_none() {
            let no_op = replica.next_entries(log_time, vec![NewEntry::of_engine(EntryKind::NoOp, Bytes::new())]);
            self.append(replica, no_op);
        }
    }
}
