//! Decides whether a client's next command is sent, waits, or is rejected because it cannot finish in time.
//!
//! A command is sent if the commands in flight will complete within half of the time that it has left. Otherwise it
//! waits, so a burst or a pause loses nothing. If more commands arrive than the group can apply, those that wait get
//! older, until the group only works on commands that are about to expire. A waiting command is therefore rejected when
//! a response shows that it has too little time left.
//!
//! Both decisions use only the latest response. There is no average that has to build up, expire or survive a
//! reconnection. One command may always be in flight, so a response that was unusually slow is soon superseded.

use std::time::Duration;

use crate::types::{Revision, Time};

/// The commands in flight may take this many sixths of a new command's time. A member admits commands by the same
/// measure.
const SIXTHS: u32 = 3;
/// The same for a client that gets less than half of what the group applies. Other callers keep the backlog at their
/// limit, so with the same limit, its pipeline could shrink but never grow.
const SIXTHS_OF_MINORITY: u32 = 4;
/// The higher limit applies only to this many commands, because clients that share a group equally are all minorities.
const MINORITY_COMMANDS: usize = 8;
/// A waiting command needs time for this many round trips. With only two, the pipeline could not grow.
const ROUND_TRIPS: u32 = 3;

/// The circumstances in which a command was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    at: Time,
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
    /// The latest round trip, divided by the number of commands that were applied during it. This overestimates the
    /// time if the group was not busy with them throughout.
    time_per_command: Duration,
    /// The time that waiting commands need, according to a response that they have not been compared with yet.
    needed: Duration,
}

impl Pacing {
    /// Returns how long the group takes for this many commands, at most.
    pub(super) fn time_for(&self, commands: usize) -> Duration {
        self.time_per_command.saturating_mul(commands as u32)
    }

    /// Returns whether a command with this much time left may be sent behind those in flight.
    pub(super) fn has_room(&self, in_flight: usize, left: Duration) -> bool {
        let sixths = if self.is_minority && in_flight < MINORITY_COMMANDS { SIXTHS_OF_MINORITY } else { SIXTHS };
        self.time_for(in_flight).saturating_mul(6) <= left.saturating_mul(sixths)
    }

    /// Returns the time that a waiting command must have left. This is zero unless a response has just arrived.
    pub(super) fn take_needed(&mut self) -> Duration {
        std::mem::take(&mut self.needed)
    }

    pub(super) fn begin(&self, now: Time, has_waited: bool) -> Attempt {
        Attempt { at: now, applied: self.applied, revision: self.revision, has_waited }
    }

    /// Records that a command was applied. The response to a duplicate does not count, because it takes no work.
    pub(super) fn record_applied(&mut self, now: Time, attempt: Attempt, revision: Revision) {
        (self.applied, self.revision) = (self.applied + 1, revision);
        let (round_trip, own) = (now.since(attempt.at), self.applied - attempt.applied);
        self.time_per_command = round_trip / own as u32;
        self.is_minority = attempt.revision > 0 && revision.saturating_sub(attempt.revision) > 2 * own;

        // If the command did not have to wait, a slow response may be the end of a pause rather than a standing queue.
        if attempt.has_waited {
            self.needed = round_trip.saturating_mul(ROUND_TRIPS);
        }
    }

    /// Records that the connection ended while this attempt was the oldest of those in flight. If the group is too slow
    /// to answer before the client gives up on a member, this is all that the client learns about its speed.
    pub(super) fn record_unanswered(&mut self, now: Time, oldest: Attempt, in_flight: usize) {
        let commands = self.applied - oldest.applied + in_flight as u64;
        self.time_per_command = self.time_per_command.max(now.since(oldest.at) / commands as u32);
    }
}
