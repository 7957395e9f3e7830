//! Decides whether a client's next command is sent, waits, or is rejected because it cannot finish in time.
//!
//! A command is sent if the commands in flight will complete well within the time that it has left. Otherwise it
//! waits, so a burst or a pause loses nothing. If more commands arrive than the group can apply, those that wait get
//! older, until the group only works on commands that are about to expire. A waiting command is therefore rejected when
//! the latest response shows that it has too little time left.
//!
//! Both decisions use only the latest response. There is no average that has to build up or expire. One command may
//! always be in flight, so a response that was unusually slow is soon superseded.

use std::time::Duration;

use crate::types::{Revision, Time};

/// The commands in flight take at most a command's timeout divided by this. They cannot be withdrawn, so their work is
/// wasted if a pause makes them expire.
const TIMEOUT_DIVISOR: u32 = 4;
/// The lower bound of that limit, which keeps a group busy despite long links or a high cost per call of `apply`.
const MIN_BACKLOG: Duration = Duration::from_millis(1_500);
/// A client that gets less than half of what the group applies has a higher limit for this many commands. Other callers
/// keep the backlog at their limit, so with the same one, its pipeline could shrink but never grow.
const MINORITY_COMMANDS: usize = 8;

/// Returns how long the commands in flight may take at most.
fn max_backlog(timeout: Duration) -> Duration {
    (timeout / TIMEOUT_DIVISOR).max(MIN_BACKLOG)
}

/// Returns the time that a waiting command must have left after a response with this round trip.
///
/// It needs two round trips. More let the pipeline grow until that has reached its maximum: by half in each round trip,
/// and up to threefold if half of the timeout allows that.
pub(super) fn time_needed(round_trip: Duration, timeout: Duration) -> Duration {
    let for_growth = (timeout / 2).clamp(3 * round_trip, 6 * round_trip);
    max_backlog(timeout).saturating_mul(2).clamp(2 * round_trip, for_growth)
}

/// The circumstances in which a command was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    at: Time,
    /// When the group began the work that the responses during this attempt report.
    busy_since: Time,
    applied: u64,
    revision: Revision,
    has_waited: bool,
}

#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The number of commands that were applied at their first attempt.
    applied: u64,
    /// The revision of the last of them.
    revision: Revision,
    /// Whether most commands during the latest round trip were those of other callers.
    is_minority: bool,
    /// When the latest response arrived, or when a command was sent while none was in flight.
    busy_since: Time,
    /// The time that the group took for each command during the latest round trip. This is too high if the group was
    /// not busy with them throughout.
    time_per_command: Duration,
    /// The round trip of the latest response to a command that had waited, for as long as others are waiting. It
    /// outlasts the connection, or the next one would begin with commands that are about to expire.
    round_trip: Duration,
    /// When commands were last sent, and how many.
    burst: (Time, usize),
    /// No command is sent before this time, unless a response arrives.
    resume_at: Time,
}

impl Pacing {
    /// Returns how long the group takes for this many commands, at most.
    pub(super) fn time_for(&self, commands: usize) -> Duration {
        self.time_per_command.saturating_mul(commands as u32)
    }

    /// Returns how long the commands in flight may take, for a command with this timeout and this much of it left.
    pub(super) fn limit(&self, in_flight: usize, timeout: Duration, left: Duration) -> Duration {
        if self.is_minority && in_flight < MINORITY_COMMANDS {
            return left / 3 * 2;
        }
        // A member also admits a command by half of the time that it has left.
        max_backlog(timeout).min(left / 2)
    }

    /// Returns whether a command with this limit may be sent behind those in flight.
    pub(super) fn has_room(&self, now: Time, in_flight: usize, limit: Duration) -> bool {
        in_flight == 0 || now >= self.resume_at && self.time_for(in_flight) <= limit
    }

    /// Returns when a command may find room without a response.
    pub(super) fn deadline(&self, now: Time) -> Time {
        if self.resume_at > now { self.resume_at } else { Time::NEVER }
    }

    /// Returns the round trip for [`time_needed`].
    pub(super) fn round_trip(&self) -> Duration {
        self.round_trip
    }

    /// Records that no command is waiting. The latest response says nothing about later ones.
    pub(super) fn record_none_waiting(&mut self) {
        self.round_trip = Duration::ZERO;
    }

    /// Records that a command with this limit is sent.
    ///
    /// Commands that are sent together are also answered together. They get only a third of the limit, so that the
    /// group has the rest to work on while their responses and successors are under way. Other callers do that for a
    /// client in the minority.
    pub(super) fn begin(&mut self, now: Time, in_flight: usize, limit: Duration, has_waited: bool) -> Attempt {
        self.burst = (now, if self.burst.0 == now { self.burst.1 + 1 } else { 1 });
        if self.burst.1 > 1 && !self.is_minority && self.time_for(self.burst.1) > limit / 3 {
            self.resume_at = now + limit / 6;
        }
        if in_flight == 0 {
            self.busy_since = now;
        }
        Attempt { at: now, busy_since: self.busy_since, applied: self.applied, revision: self.revision, has_waited }
    }

    /// Records that a command was applied. The response to a duplicate does not count, because it takes no work.
    pub(super) fn record_applied(&mut self, now: Time, attempt: Attempt, revision: Revision) {
        (self.applied, self.revision) = (self.applied + 1, revision);
        let (round_trip, own) = (now.since(attempt.at), self.applied - attempt.applied);
        self.time_per_command = now.since(attempt.busy_since) / own as u32;
        (self.busy_since, self.resume_at) = (now, now);
        self.is_minority = attempt.revision > 0 && revision.saturating_sub(attempt.revision) > 2 * own;

        // If the command did not have to wait, a slow response may be the end of a pause rather than a standing queue.
        if attempt.has_waited {
            self.round_trip = round_trip;
        }
    }

    /// Records that the member has found a command's time too short. The commands that wait behind it have hardly more,
    /// so without skipping those, a client that sends one at a time would never reach one that can succeed.
    pub(super) fn record_overloaded(&mut self, now: Time, attempt: Attempt, deadline: Time) {
        if !attempt.has_waited {
            return;
        }
        self.round_trip = now.since(attempt.at).max(deadline.since(attempt.at) / 2);
    }

    /// Records the response to the oldest attempt in flight, even if it was not applied. The group's work on the others
    /// cannot have begun before that attempt.
    pub(super) fn record_oldest_answered(&mut self, oldest: Attempt) {
        self.busy_since = self.busy_since.max(oldest.at);
    }

    /// Records that the connection ended while this attempt was the oldest of those in flight. If the group is too slow
    /// to answer before the client gives up on a member, this is all that the client learns about its speed.
    pub(super) fn record_unanswered(&mut self, now: Time, oldest: Attempt, in_flight: usize) {
        let commands = self.applied - oldest.applied + in_flight as u64;
        self.time_per_command = self.time_per_command.max(now.since(oldest.at) / commands as u32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    fn at(milliseconds: u64) -> Time {
        Time(0) + Duration::from_millis(milliseconds)
    }

    /// Returns the state after a batch of 25 commands that took a second, and one more that was sent just before its
    /// end.
    fn after_a_batch() -> Pacing {
        let mut pacing = Pacing::default();
        let batch = Vec::from_iter((0..25).map(|in_flight| pacing.begin(at(0), in_flight, LIMIT, false)));
        let last = pacing.begin(at(990), 25, LIMIT, false);
        for (revision, attempt) in (1..).zip(batch) {
            pacing.record_applied(at(1_000), attempt, revision);
        }
        pacing.record_applied(at(1_040), last, 26);
        pacing
    }

    #[test]
    fn results_that_arrive_together_do_not_make_the_group_look_fast() {
        assert_eq!(after_a_batch().time_for(1), Duration::from_millis(40));
    }

    #[test]
    fn a_long_series_of_rejections_does_not_make_the_group_look_slow() {
        let mut pacing = Pacing::default();
        let mut oldest = pacing.begin(at(0), 0, LIMIT, false);
        for ms in 1..=5_000 {
            let next = pacing.begin(at(ms), 1, LIMIT, false);
            pacing.record_oldest_answered(std::mem::replace(&mut oldest, next));
        }
        pacing.record_applied(at(5_001), oldest, 1);
        assert_eq!(pacing.time_for(1), Duration::from_millis(3));
    }

    #[test]
    fn a_command_that_had_too_little_time_is_not_followed_by_another_such_command() {
        let mut pacing = Pacing::default();
        for left in [40, 400, 2_900] {
            let attempt = pacing.begin(at(0), 0, LIMIT, true);
            pacing.record_overloaded(at(60), attempt, at(left));
            assert!(time_needed(pacing.round_trip(), 6 * LIMIT) > Duration::from_millis(left));
        }
    }

    #[test]
    fn a_pipeline_that_a_pause_has_emptied_grows_faster_if_the_timeout_allows() {
        let round_trip = Duration::from_millis(400);
        for (timeout, limit_ms) in [(2 * LIMIT, 600), (6 * LIMIT, 1_200)] {
            let left = time_needed(round_trip, timeout);
            assert_eq!(Pacing::default().limit(1, timeout, left), Duration::from_millis(limit_ms));
        }
    }

    #[test]
    fn a_third_of_the_limit_is_sent_at_a_time() {
        let (mut pacing, mut in_flight) = (after_a_batch(), 0);
        let mut send_at = |pacing: &mut Pacing, now| {
            while pacing.has_room(now, in_flight, LIMIT) {
                pacing.begin(now, in_flight, LIMIT, true);
                in_flight += 1;
            }
            in_flight
        };
        assert_eq!(send_at(&mut pacing, at(2_000)), 9);
        assert_eq!(pacing.deadline(at(2_000)), at(2_000) + LIMIT / 6);
        assert_eq!(send_at(&mut pacing, at(2_167)), 18);
        assert_eq!(send_at(&mut pacing, at(2_334)), 26);
    }
}
