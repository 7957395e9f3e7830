//! Log time: the group's replicated clock, used to expire sessions and membership changes.
//!
//! The leader stamps each entry with a log time derived from its own clock. Log time never decreases, so a forward jump
//! is permanent, and it must never reach its maximum value. Two rules prevent large jumps unless a quorum agrees:
//!
//! - An idle leader appends an entry once an hour. A follower therefore trusts the time in a heartbeat only up to a
//!   fixed margin beyond its last entry.
//! - A leader advances log time by at most [`MAX_PAUSE`] between consecutive entries. Other servers reject an entry
//!   whose time is much later than its predecessor's, unless it is committed (`endpoint/peers/validation.rs`).
//!
//! Only entries make log time durable, so a restart or restore can lose the time since the last entry, and so can the
//! election of a server that has just restarted. That would delay a deadline in log time, so an idle leader appends
//! entries more often while one is pending ([`Leader::idle_interval`]).

use std::time::Duration;

use bytes::Bytes;

use super::replica::Replica;
use super::{Leader, Raft};
use crate::types::{EntryKind, LogClock, LogTime, NewEntry, Time};

/// The interval at which an idle leader appends an entry, unless a deadline in log time is pending.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// The minimum interval between idle entries, which applies to a leader that has just started.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The minimum interval between idle entries once the leader has run for this long, or if the deadline is far away.
const STEADY_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum log time between consecutive entries. A period without a leader counts only up to this limit.
pub const MAX_PAUSE: Duration = Duration::from_secs(200 * 24 * 3600);

impl Replica {
    /// This server's estimate of the current log time, which advances even while the group is idle or has no leader.
    pub(super) fn log_time(&self, now: Time) -> LogTime {
        let (known, at) = self.group_time;
        self.log.last_log_time().max(known + now.since(at))
    }

    /// The maximum log time for the next entry.
    pub(super) fn latest_log_time(&self) -> LogTime {
        (self.log.last_log_time() + MAX_PAUSE).min(LogTime::LAST)
    }

    /// Adopts the log time reported by the leader, capped at a plausible value.
    pub(super) fn learn_log_time(&mut self, now: Time, reported: LogTime) {
        let believed = (self.log.last_log_time() + 2 * IDLE_INTERVAL).max(self.log_time(now));
        self.set_log_time(now, reported.min(believed));
    }

    pub(super) fn set_log_time(&mut self, now: Time, log_time: LogTime) {
        (self.group_time, self.group_time_term) = ((log_time, now), self.hard_state.term);
        self.knows_time_since.get_or_insert(self.hard_state.term);
    }

    /// Restarts the estimate from the last entry if that entry comes from a newer leader than the estimate does.
    ///
    /// A leader that has just restarted is behind the estimates of its followers. If one of them missed its heartbeats
    /// and then succeeded it, log time would otherwise jump forward, and take the wall time with it.
    pub(super) fn follow_last_entry(&mut self, now: Time) {
        let term = self.log.last().term;
        if term > self.group_time_term {
            (self.group_time, self.group_time_term) = ((self.log.last_log_time(), now), term);
        }
    }
}

impl Raft {
    /// This server's mapping from monotonic time to log time. `None` until it has heard from a leader or become one.
    pub fn log_clock(&self) -> Option<LogClock> {
        let (log_time, at) = self.replica.group_time;
        Some(LogClock { since_term: self.replica.knows_time_since?, log_time, at })
    }
}

impl Leader {
    /// The log time for an entry appended now: the log time at the start of the term, plus the time that has since
    /// elapsed on the leader's clock.
    pub(super) fn log_time(&self, replica: &Replica, now: Time) -> LogTime {
        let (origin, began_at) = self.log_time_origin;
        (origin + now.since(began_at)).min(replica.latest_log_time())
    }

    /// The log time after the last entry at which an idle leader appends another, which is the most that a restart can
    /// lose. While a deadline in log time is pending, it is the shorter of two intervals:
    ///
    /// - A quarter of the time until the deadline, so that distant deadlines cause few writes.
    /// - The time for which this server had been running at the last entry. The interval therefore doubles after a
    ///   restart, and a series of short runs keeps at least half of each. It starts higher for a distant deadline, so
    ///   that thousands of groups do not all write every second while their servers recover.
    fn idle_interval(&self, replica: &Replica) -> Duration {
        let Some(tick) = replica.next_tick.filter(|tick| tick.needs_log_time) else { return IDLE_INTERVAL };
        let (last, (origin, began_at)) = (replica.log.last_log_time(), self.log_time_origin);
        let (left, uptime) = (tick.due.since(last), began_at.since(replica.started_at) + last.since(origin));

        let for_distance = (left / 4).clamp(STEADY_INTERVAL, IDLE_INTERVAL);
        let for_uptime = uptime.max((left / 100).clamp(MIN_INTERVAL, STEADY_INTERVAL));
        let interval = for_distance.min(for_uptime);

        // A tick records the time too, and would have to wait for a no-op that immediately precedes it.
        if interval + MIN_INTERVAL < left { interval } else { IDLE_INTERVAL }
    }

    /// The time remaining until an idle leader must append its next entry.
    pub(super) fn time_until_idle_entry(&self, replica: &Replica, now: Time) -> Duration {
        let due = replica.log.last_log_time() + self.idle_interval(replica);
        Duration::from_nanos(due.0.saturating_sub(self.log_time(replica, now).0))
    }

    /// Appends a no-op if the last entry is at least [`Leader::idle_interval`] old. State machines do not see it.
    pub(super) fn append_idle_entry(&mut self, replica: &mut Replica, now: Time) {
        if self.time_until_idle_entry(replica, now).is_zero() && self.may_append(replica) {
            let log_time = self.log_time(replica, now);
            let no_op = replica.next_entries(log_time, vec![NewEntry::of_engine(EntryKind::NoOp, Bytes::new())]);
            self.append(replica, no_op);
        }
    }
}
