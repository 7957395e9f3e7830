//! The time of day that all replicas agree on (ours; the bounds of a remote clock are Cristian's).
//!
//! Voters report their wall clocks with their votes and with their answers to heartbeats. From these the leader makes a
//! [`Reading`]: two bounds for the median of the voters' clocks. A voter that it has not heard may have any clock, and so
//! widens the bounds. The no-op that opens a term has a reading. Another no-op follows only when the clocks leave it.
//!
//! Entries have no wall time of their own. Every replica computes it from the log, with a [`GroupClock`]:
//!
//! - It passes as the log time does.
//! - If it is before a reading, it jumps forward to the earlier bound. A quorum of clocks has reached that.
//! - If it is beyond a reading, it runs at half speed until the later bound has caught up. So it never goes back.
//! - It jumps by 40 days at most. A longer stop of all servers looks like a start with wrong clocks, but these are soon set
//!   right. So the wall time then runs on from where it was, and makes one such jump for each hour in which the clocks insist.
//! - An operator can reset it. The next reading then sets it.
//!
//! Only a command makes a time final, because only commands show it to a state machine. Until then the next reading
//! replaces the last one. So an entry that a confused member left in a log is undone by the no-op of the next leader.

use std::time::Duration;

use bytes::Bytes;

use super::replica::Replica;
use super::{Leader, Raft, quorum};
use crate::types::{EntryKind, GroupClock, LogTime, NewEntry, Reading, Time, WallTime};

/// A leader appends a new reading when a bound has moved into the last one by more than this.
const TOLERANCE: Duration = Duration::from_millis(250);

/// After quiescence, a reading no longer counts if it is further ahead of the leader's own clock than this.
const DOUBT: Duration = Duration::from_secs(60);

impl Raft {
    /// This server's wall clock showed `time` at the moment `at`. Without this call, the server reports no clock.
    pub fn set_wall_clock(&mut self, at: Time, time: WallTime) {
        self.replica.clocks.set_own(at, time);
    }
}

impl Replica {
    /// The bounds of the median of the voters' clocks: the latest time that a quorum of them has reached, and the earliest
    /// that a quorum has not passed. A slow answer only widens them.
    pub(super) fn read_clocks(&self, now: Time) -> Reading {
        let of = |id| if id == self.id { self.clocks.own_bounds(now) } else { self.clocks.bounds_of(id, now) };
        let earliest = quorum::agreed_value(self.configuration(), |id| of(id).earliest.0);
        let time_left = quorum::agreed_value(self.configuration(), |id| WallTime::LAST.0 - of(id).latest.0);
        Reading { earliest: WallTime(earliest), latest: WallTime(WallTime::LAST.0 - time_left) }
    }
}

impl Leader {
    /// The no-op that opens the term. It has a reading, unless no clock is known. The caller appends it now.
    pub(super) fn no_op_with_reading(&mut self, replica: &Replica, now: Time) -> NewEntry {
        let reading = replica.read_clocks(now);
        self.last_reading = (reading, self.log_time(replica, now));
        NewEntry::of_engine(EntryKind::NoOp, if reading == Reading::ANY { Bytes::new() } else { reading.payload() })
    }

    /// Appends a reset. The clocks may have been set right a moment ago, so only reports that come from now on count for it.
    pub(super) fn reset_wall_time(&mut self, replica: &mut Replica, now: Time) {
        let reset = NewEntry::of_engine(EntryKind::NoOp, Reading::RESET.into());
        self.append(replica, replica.next_entries(self.log_time(replica, now), vec![reset]));
        replica.clocks.forget_peers();
        self.last_reading.0 = Reading::ANY;
        self.keep_wall_time(replica, now);
    }

    /// Quiescence ends, in which no clock was read. The last reading may be from clocks that were ahead, and the next command would
    /// make it final. If this server's clock speaks against it, a reading replaces it that goes only as far as that clock.
    ///
    /// If the other clocks say the same again, this server's is the wrong one. It must not cost entries at every wake: a command
    /// that needs all of `uncommitted_bytes` would never be taken.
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

    /// Whether the last reading no longer holds, and the voters have yet to answer for the next one. The group must not quiesce
    /// then.
    pub(super) fn awaits_reading(&self, replica: &Replica, now: Time) -> bool {
        self.last_reading.0.latest == WallTime::LAST && replica.clocks.own_bounds(now) != Reading::ANY
    }

    /// The next entry has this log time. If the wall time may not make the whole step, the last reading no longer holds.
    pub(super) fn note_step(&mut self, replica: &Replica, log_time: LogTime) {
        if log_time > replica.log.last_log_time() + GroupClock::LONGEST_STEP && log_time > self.last_reading.1 {
            self.last_reading.0 = Reading::ANY;
        }
    }

    /// Appends a reading, if the group's wall time may be outside of the present one.
    pub(super) fn keep_wall_time(&mut self, replica: &mut Replica, now: Time) {
        let (log_time, (last, read_at)) = (self.log_time(replica, now), self.last_reading);
        let (passed, present) = (log_time.since(read_at), replica.read_clocks(now));
        let may_be_behind = present.earliest > last.earliest + passed + TOLERANCE;
        let may_be_ahead = present.latest + TOLERANCE < last.latest + passed;
        if may_be_behind || may_be_ahead {
            self.append_or_hold(replica, now, present);
        }
    }

    /// While the log takes no commands, it takes no reading. One is then due before the next command.
    fn append_or_hold(&mut self, replica: &mut Replica, now: Time, reading: Reading) {
        if replica.can_write() && self.transfer.is_none() {
            self.append_reading(replica, now, reading);
        } else {
            self.is_reading_due = true;
        }
    }

    pub(super) fn append_reading(&mut self, replica: &mut Replica, now: Time, reading: Reading) {
        let log_time = self.log_time(replica, now);
        (self.last_reading, self.is_reading_due) = ((reading, log_time), false);
        // Only a quorum that agrees with this server's clock ends the doubt. One that is still unknown does not.
        self.has_doubted &= replica.clocks.own_bounds(now).latest + DOUBT < reading.latest;
        let no_op = NewEntry::of_engine(EntryKind::NoOp, reading.payload());
        self.append(replica, replica.next_entries(log_time, vec![no_op]));
    }
}
