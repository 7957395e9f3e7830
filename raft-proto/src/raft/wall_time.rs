//! Wall time: a time of day that all replicas agree on. This extension to Raft bounds remote clocks as in Cristian's
//! algorithm.
//!
//! Voters report their wall clocks in votes and heartbeat replies. From these reports the leader computes a
//! [`Reading`]: a lower and an upper bound on the median of the voters' clocks. A voter that has not reported could
//! have any clock value, which widens the bounds. The no-op at the start of a term carries a reading, and the leader
//! appends another only when the clocks drift away from it.
//!
//! Entries do not store a wall time. Each replica derives it from the log using a [`GroupClock`]:
//!
//! - Wall time normally advances at the same rate as log time.
//! - If it is behind a reading, it jumps forward to the lower bound, which a quorum of clocks has reached.
//! - If it is ahead of a reading, it runs at half speed until the upper bound catches up, so it never decreases.
//! - A jump is limited to 40 days. A longer outage of all servers is indistinguishable from a restart with incorrect
//!   clocks, except that incorrect clocks are soon fixed. In that case, wall time continues from its previous value and
//!   makes one such jump for every hour that the difference persists.
//! - An operator can reset wall time, after which the next reading sets it.
//!
//! Only a command makes a wall time final, because only commands expose it to the state machine. Until then, each
//! reading replaces the previous one. The next leader's no-op therefore overrides a bad reading that a faulty member
//! left in the log.

use std::time::Duration;

use bytes::Bytes;

use super::replica::Replica;
use super::{Leader, Raft, quorum};
use crate::types::{EntryKind, Format, GroupClock, LogTime, NewEntry, Reading, Skip, Time, WallTime};

/// The leader appends a new reading when either bound has moved inward by more than this since the last reading.
const TOLERANCE: Duration = Duration::from_millis(250);

/// After quiescence, the leader distrusts a reading that is more than this far ahead of its own clock.
const DOUBT: Duration = Duration::from_secs(60);

impl Raft {
    /// Reports that the local wall clock read `time` at monotonic time `at`. Until this is called, the server reports
    /// its clock as unknown.
    pub fn set_wall_clock(&mut self, at: Time, time: WallTime) {
        self.replica.clocks.set_own(at, time);
    }
}

impl Replica {
    /// Computes bounds on the median of the voters' clocks: the latest time that a quorum has reached, and the earliest
    /// time that a quorum has not passed. A slow reply only widens the bounds.
    pub(super) fn read_clocks(&self, now: Time) -> Reading {
        let of = |id| if id == self.id { self.clocks.own_bounds(now) } else { self.clocks.bounds_of(id, now) };
        let earliest = quorum::agreed_value(self.configuration(), |id| of(id).earliest.0);
        let time_left = quorum::agreed_value(self.configuration(), |id| WallTime::LAST.0 - of(id).latest.0);
        Reading { earliest: WallTime(earliest), latest: WallTime(WallTime::LAST.0 - time_left) }
    }
}

impl Leader {
    /// Builds the term's initial no-op, which carries a reading unless the clocks are unknown. The caller must append
    /// it immediately.
    pub(super) fn no_op_with_reading(&mut self, replica: &Replica, now: Time) -> NewEntry {
        let reading = replica.read_clocks(now);
        (self.last_reading, self.skip_to) = ((reading, self.log_time(replica, now)), reading.earliest);
        NewEntry::of_engine(EntryKind::NoOp, if reading == Reading::ANY { Bytes::new() } else { reading.payload() })
    }

    /// Appends a wall time reset. Earlier reports are discarded, because the clocks may have only just been corrected.
    pub(super) fn reset_wall_time(&mut self, replica: &mut Replica, now: Time) {
        let reset = NewEntry::of_engine(EntryKind::NoOp, Reading::RESET.into());
        self.append(replica, replica.next_entries(self.log_time(replica, now), vec![reset]));
        replica.clocks.forget_peers();
        self.last_reading.0 = Reading::ANY;
        self.refresh_reading(replica, now);
    }

    /// Checks the last reading after quiescence, during which clocks are not sampled.
    ///
    /// That reading may have come from clocks that were ahead, and the next command would make it final. If the local
    /// clock contradicts it, it is replaced with a reading that advances only as far as the local clock.
    ///
    /// If the other clocks then confirm the original reading, the local clock is the wrong one. `has_doubted` keeps
    /// that clock from causing new entries at every wakeup, which would starve a command that needs all of
    /// `uncommitted_bytes`.
    pub(super) fn doubt_reading(&mut self, replica: &mut Replica, now: Time) {
        let (last, read_at) = self.last_reading;
        let earliest = last.earliest + self.log_time(replica, now).since(read_at);
        let own = replica.clocks.own_bounds(now);
        if !self.has_doubted && own.latest + DOUBT < earliest {
            replica.clocks.forget_peers();
            self.append_or_hold(replica, now, Reading { earliest: own.earliest, ..Reading::ANY });
            self.has_doubted = true;
        }
    }

    /// Whether the leader needs another heartbeat to replace its last reading, either to collect the voters' reports or
    /// to append the reading that they yield. The group must not quiesce in this state.
    pub(super) fn awaits_reading(&self, replica: &Replica, now: Time) -> bool {
        let is_invalid = self.last_reading.0.latest == WallTime::LAST && replica.clocks.own_bounds(now) != Reading::ANY;
        is_invalid || (!self.is_reading_due && self.new_reading(replica, now).is_some())
    }

    /// Invalidates the last reading if the next entry's `log_time` is a larger step than wall time is allowed to take.
    pub(super) fn note_step(&mut self, replica: &Replica, log_time: LogTime) {
        if log_time > replica.log.last_log_time() + GroupClock::MAX_TIME_STEP && log_time > self.last_reading.1 {
            self.last_reading.0 = Reading::ANY;
        }
    }

    /// Appends a new reading if one is needed.
    pub(super) fn refresh_reading(&mut self, replica: &mut Replica, now: Time) {
        if let Some(reading) = self.new_reading(replica, now) {
            self.append_or_hold(replica, now, reading);
        }
    }

    /// Returns the current bounds if the group's wall time may be outside them.
    fn new_reading(&self, replica: &Replica, now: Time) -> Option<Reading> {
        let (log_time, (last, read_at)) = (self.log_time(replica, now), self.last_reading);
        let (passed, present) = (log_time.since(read_at), replica.read_clocks(now));
        let may_be_behind = present.earliest > last.earliest + passed + TOLERANCE;
        let may_be_ahead = present.latest + TOLERANCE < last.latest + passed;
        (may_be_behind || may_be_ahead).then_some(present)
    }

    /// Appends a reading or, if the log is not accepting commands, schedules one before the next command.
    fn append_or_hold(&mut self, replica: &mut Replica, now: Time, reading: Reading) {
        if self.may_append(replica) {
            self.append_reading(replica, now, reading);
        } else {
            self.is_reading_due = true;
        }
    }

    pub(super) fn append_reading(&mut self, replica: &mut Replica, now: Time, reading: Reading) {
        let (log_time, (last, read_at)) = (self.log_time(replica, now), self.last_reading);
        // The clocks at the election may have been wrong or unknown. Small corrections do not cause another skip.
        let has_jumped = reading.earliest > last.earliest + log_time.since(read_at) + TOLERANCE;
        self.skip_to = if has_jumped { reading.earliest } else { self.skip_to.min(reading.latest) };

        (self.last_reading, self.is_reading_due) = ((reading, log_time), false);
        // Clear the flag only if a quorum agrees with the local clock. Unknown clocks do not count as agreement.
        self.has_doubted &= replica.clocks.own_bounds(now).latest + DOUBT < reading.latest;
        let no_op = NewEntry::of_engine(EntryKind::NoOp, reading.payload());
        self.append(replica, replica.next_entries(log_time, vec![no_op]));
    }

    /// Lets the revisions catch up with the clocks (`types/log/beginning.rs`). This happens only before an entry that
    /// consumes a revision, so an election does not change the revision of an idle group.
    pub(super) fn skip_revisions(&mut self, replica: &mut Replica, now: Time) {
        if let Some(skip) = self.next_skip(replica) {
            self.append(replica, replica.next_entries(self.log_time(replica, now), vec![skip]));
        }
    }

    fn next_skip(&self, replica: &Replica) -> Option<NewEntry> {
        let skip = Skip::entry(replica.log.last_revision(), self.skip_to);
        skip.filter(|_| replica.versions().format >= Format::THIRD)
    }

    /// Appends the entries that give the next command an accurate wall time and a revision that cannot repeat.
    pub(super) fn prepare_for_command(&mut self, replica: &mut Replica, now: Time) {
        if self.is_reading_due {
            self.append_reading(replica, now, replica.read_clocks(now));
        }
        self.skip_revisions(replica, now);
    }

    pub(super) fn is_prepared_for_command(&self, replica: &Replica) -> bool {
        !self.is_reading_due && self.next_skip(replica).is_none()
    }
}
