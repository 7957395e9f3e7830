//! Detects whether the client's current member is making progress. A member can be connected without being up to date:
//! if it is partitioned or has stopped applying entries, it could keep a query pending forever.
//!
//! While calls are pending, the member must regularly show progress in the form of an applied command or a linearizable
//! response. If no call provides one, the client sends a *probe*, which is a linearizable read. A client without
//! pending calls sends nothing.
//!
//! A member answers a probe ahead of the queries that are queued, but not during a callback or ahead of committed
//! commands. It reports that it is *busy* while it works through those commands, or if the callback runs one of this
//! client's queries or validates one of its commands. The client then stays, because another member would only have to
//! do the same work.

use std::time::Duration;

use crate::types::{NotApplied, Time};

/// The time within which a member must show progress. The client sends a probe after half of this time.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum progress timeout. A command with a short timeout reduces it, so that the client can still try another
/// member.
const MIN_PROGRESS_TIMEOUT: Duration = Duration::from_millis(250);
/// How long the client waits for a member that has no leader. If an election takes longer, the member is probably cut
/// off, or no longer in the group.
const ELECTION_TIME: Duration = Duration::from_millis(750);
/// The maximum number of times that the progress timeout doubles. It doubles whenever the client abandons an
/// unresponsive member, because the state machine may just be slow.
const MAX_DOUBLINGS: u32 = 4;
/// How long a member counts as busy after it has said so. It does that every second, except during an election.
const BUSY_TIME: Duration = Duration::from_secs(3);
/// The delay between a rejected probe and the next probe.
const PROBE_PAUSE: Duration = Duration::from_millis(100);

/// The timers that run while the client is waiting for progress.
#[derive(Clone, Copy, Debug)]
struct Due {
    since: Time,
    probe_at: Time,
    leave_at: Time,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    due: Option<Due>,
    is_probing: bool,
    doublings: u32,
    /// Whether the member has rejected a call since it last showed progress, which proves that it is not merely slow.
    has_refused: bool,
    /// The member counts as busy until this time. A response does not end that, because the next call may be running.
    busy_until: Time,
}

impl Progress {
    /// Starts waiting for progress because calls are pending. `patience` is the time that the commands that were just
    /// sent allow for it, if there were any.
    pub(super) fn expect(&mut self, now: Time, patience: Option<Duration>) {
        let time = patience.map_or(PROGRESS_TIMEOUT, |time| time.clamp(MIN_PROGRESS_TIMEOUT, PROGRESS_TIMEOUT));
        let (probe_at, leave_at) = (now + time / 2, now + time * (1 << self.doublings));
        let leave_at = leave_at.max(self.busy_until);
        let due = self.due.get_or_insert(Due { since: now, probe_at, leave_at });
        if patience.is_some() {
            (due.probe_at, due.leave_at) = (due.probe_at.min(probe_at), due.leave_at.min(leave_at));
        }
    }

    /// Records that the member has shown progress or has responded to every call.
    pub(super) fn record_progress(&mut self, now: Time) {
        if self.due.take().is_some_and(|due| now < due.since + PROGRESS_TIMEOUT) {
            self.doublings = 0;
        }
        self.has_refused = false;
    }

    /// Records that the member is doing work that this client's calls would have to wait for on any member.
    pub(super) fn record_busy(&mut self, now: Time) {
        self.busy_until = now + BUSY_TIME;
        if let Some(due) = &mut self.due {
            due.leave_at = due.leave_at.max(self.busy_until);
        }
    }

    /// Returns whether moving to another member would only mean waiting for the same work again.
    pub(super) fn is_busy(&self, now: Time) -> bool {
        now < self.busy_until
    }

    /// Records that the member rejected a call.
    pub(super) fn refused(&mut self, now: Time, reason: &NotApplied) {
        use NotApplied::{Closed, DiskFull, DiskStalled, NotLeader, Removed, Stopped};
        let leave_at = match reason {
            Closed | Stopped | Removed | DiskStalled | DiskFull => now,
            NotLeader { leader: None } => self.busy_until.max(now + ELECTION_TIME),
            _ => now + PROGRESS_TIMEOUT,
        };

        (self.has_refused, self.doublings) = (true, 0);
        if let Some(due) = &mut self.due {
            due.leave_at = due.leave_at.min(leave_at);
        }
    }

    /// Starts a probe if one is due, and returns whether the caller must send it.
    pub(super) fn begin_probe(&mut self, now: Time) -> bool {
        let is_due = !self.is_probing && self.due.is_some_and(|due| due.probe_at <= now);
        self.is_probing |= is_due;
        is_due
    }

    /// Records the response to a probe. Returns false if no probe was in flight.
    pub(super) fn end_probe(&mut self, now: Time) -> bool {
        if let Some(due) = &mut self.due {
            due.probe_at = now + PROBE_PAUSE;
        }
        std::mem::take(&mut self.is_probing)
    }

    /// Returns whether the client should switch to another member.
    pub(super) fn is_overdue(&self, now: Time) -> bool {
        self.due.is_some_and(|due| due.leave_at <= now)
    }

    /// Returns the time at which progress became overdue.
    pub(super) fn overdue_since(&self, now: Time) -> Time {
        self.due.map_or(now, |due| due.leave_at.min(now))
    }

    /// Resets the timers when the client switches to another member.
    pub(super) fn reset(&mut self, now: Time) {
        let was_slow = self.is_overdue(now) && !self.has_refused;
        *self = Self { doublings: (self.doublings + u32::from(was_slow)).min(MAX_DOUBLINGS), ..Self::default() };
    }

    /// Returns the first timer that expires after `now`.
    pub(super) fn deadline(&self, now: Time) -> Time {
        let times = self.due.iter().flat_map(|due| [due.probe_at, due.leave_at, self.busy_until]);
        times.filter(|at| *at > now).min().unwrap_or(Time::NEVER)
    }
}
