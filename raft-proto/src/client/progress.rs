//! Whether the member that a client uses makes progress. *Connected* is not *up to date*: a member that is cut off, or applies
//! nothing, would leave a query open for ever.
//!
//! While calls are open, the member must give a *sign* again and again: an applied command, or a linearizable answer. If no call
//! brings one, the client sends a *probe*, which is a linearizable read. A client without open calls sends nothing.

use std::time::Duration;

use crate::types::Time;

/// The time that a member has for a sign. After half of it, the client sends a probe.
const SIGN_TIME: Duration = Duration::from_secs(2);
/// A command shortens that to half of its own time, so that another member can still be asked; but not below this.
const LEAST_SIGN_TIME: Duration = Duration::from_millis(250);
/// The time doubles with each member that was left for silence, at most so often. The state machine may just be slow.
const MOST_DOUBLINGS: u32 = 4;
/// The pause between a probe that was refused and the next one.
const PROBE_PAUSE: Duration = Duration::from_millis(100);

/// A sign is due.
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
    /// The member has refused a call since its last sign. So it is not slow.
    has_refused: bool,
}

impl Progress {
    /// Calls are open. `deadline` is that of a command which was sent now.
    pub(super) fn expect(&mut self, now: Time, deadline: Option<Time>) {
        let time = deadline.map_or(SIGN_TIME, |at| (at.since(now) / 2).clamp(LEAST_SIGN_TIME, SIGN_TIME));
        let (probe_at, leave_at) = (now + time / 2, now + time * (1 << self.doublings));
        let due = self.due.get_or_insert(Due { since: now, probe_at, leave_at });
        if deadline.is_some() {
            (due.probe_at, due.leave_at) = (due.probe_at.min(probe_at), due.leave_at.min(leave_at));
        }
    }

    /// The member gave a sign, or has answered all that was asked.
    pub(super) fn sign(&mut self, now: Time) {
        if self.due.take().is_some_and(|due| now < due.since + SIGN_TIME) {
            self.doublings = 0;
        }
        self.has_refused = false;
    }

    /// The member has refused a call. `is_hopeless`: it will not recover by waiting.
    pub(super) fn refused(&mut self, now: Time, is_hopeless: bool) {
        (self.has_refused, self.doublings) = (true, 0);
        if let Some(due) = &mut self.due {
            due.leave_at = due.leave_at.min(if is_hopeless { now } else { now + SIGN_TIME });
        }
    }

    /// Whether a probe is to be sent now.
    pub(super) fn begin_probe(&mut self, now: Time) -> bool {
        let is_due = !self.is_probing && self.due.is_some_and(|due| due.probe_at <= now);
        self.is_probing |= is_due;
        is_due
    }

    /// The probe has an answer. Returns false if none was sent.
    pub(super) fn end_probe(&mut self, now: Time) -> bool {
        self.due.iter_mut().for_each(|due| due.probe_at = now + PROBE_PAUSE);
        std::mem::take(&mut self.is_probing)
    }

    /// Whether the client should use another member.
    pub(super) fn is_overdue(&self, now: Time) -> bool {
        self.due.is_some_and(|due| due.leave_at <= now)
    }

    /// Since when it has been overdue.
    pub(super) fn overdue_since(&self, now: Time) -> Time {
        self.due.map_or(now, |due| due.leave_at.min(now))
    }

    /// The client goes to another member.
    pub(super) fn begin_anew(&mut self, now: Time) {
        let was_slow = self.is_overdue(now) && !self.has_refused;
        *self = Self { doublings: (self.doublings + u32::from(was_slow)).min(MOST_DOUBLINGS), ..Self::default() };
    }

    /// The next time after `now` at which something is to be done.
    pub(super) fn deadline(&self, now: Time) -> Time {
        let times = self.due.iter().flat_map(|due| [due.probe_at, due.leave_at]);
        times.filter(|at| *at > now).min().unwrap_or(Time::NEVER)
    }
}
