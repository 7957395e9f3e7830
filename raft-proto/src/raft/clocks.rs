//! What a server knows of wall clocks: its own, and those that peers reported. The rules are in `wall_time.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{Reading, ServerId, Time, WallTime};

/// For so long, the clock that a voter reported still counts.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);

/// The wall clocks that a server knows.
#[derive(Clone, Debug, Default)]
pub(super) struct Clocks {
    own: Report,
    /// Those of the peers that have answered since this server last became a candidate.
    peers: BTreeMap<ServerId, Report>,
    /// When it became one.
    candidate_since: Time,
}

/// A clock showed `time` at some moment from `asked_at` to `heard_at`.
#[derive(Clone, Copy, Debug, Default)]
struct Report {
    time: WallTime,
    asked_at: Time,
    heard_at: Time,
}

impl Report {
    /// What the clock shows now, at least and at most.
    fn bounds(&self, now: Time) -> Reading {
        match self.time {
            WallTime::UNKNOWN => Reading::ANY,
            time => Reading { earliest: time + now.since(self.heard_at), latest: time + now.since(self.asked_at) },
        }
    }
}

impl Clocks {
    /// This server's clock showed `time` at the moment `at`.
    pub(super) fn set_own(&mut self, at: Time, time: WallTime) {
        self.own = Report { time, asked_at: at, heard_at: at };
    }

    /// The bounds of this server's clock.
    pub(super) fn own_bounds(&self, now: Time) -> Reading {
        self.own.bounds(now)
    }

    /// The bounds of a peer's clock.
    pub(super) fn bounds_of(&self, peer: ServerId, now: Time) -> Reading {
        let report = self.peers.get(&peer).filter(|report| now.since(report.heard_at) < REPORT_LIFETIME);
        report.map_or(Reading::ANY, |report| report.bounds(now))
    }

    /// What this server's clock shows, for a peer.
    pub(super) fn own(&self, now: Time) -> WallTime {
        self.own.bounds(now).earliest
    }

    /// What peers have reported may no longer hold.
    pub(super) fn forget_peers(&mut self) {
        self.peers.clear();
    }

    /// This server asks for votes.
    pub(super) fn begin_term(&mut self, now: Time) {
        self.forget_peers();
        self.candidate_since = now;
    }

    /// A voter reports its clock with its vote.
    pub(super) fn hear_vote(&mut self, now: Time, from: ServerId, time: WallTime) {
        self.hear(now, from, time, self.candidate_since);
    }

    /// A peer reports its clock in the answer to a message that was sent at `asked_at`.
    pub(super) fn hear(&mut self, now: Time, from: ServerId, time: WallTime, asked_at: Time) {
        self.peers.insert(from, Report { time, asked_at, heard_at: now });
    }
}
