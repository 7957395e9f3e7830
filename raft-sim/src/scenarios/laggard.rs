//! One server falls behind while the group keeps writing and taking snapshots. When the server returns, it must catch
//! up even though the writes and snapshots continue.

use std::time::Duration;

use raft_proto::types::{Index, Time};

use crate::checkers::liveness;
use crate::checkers::violation::Violation;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World};
use crate::exemptions::Exemption;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario};

/// The time between two writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// Commands written per interval while the server is down, so that the entries it needs are compacted away.
const WRITES_WHILE_AWAY: u32 = 8;
/// The leader takes a snapshot on every fifth write, which is faster than a snapshot can be transferred.
const WRITES_PER_SNAPSHOT: u32 = 5;
/// Minimum size of the application state in bytes, so that a snapshot is sent in several chunks.
const STATE_BYTES: usize = 200_000;
/// The server stays away until it needs a snapshot, but at most this long.
const MAX_DOWNTIME: Duration = Duration::from_secs(3);
/// If the server crashes again, it does so this long after returning, when it has received part of the snapshot.
const DIES_AFTER: Duration = Duration::from_millis(300);
/// A server has caught up if it has everything that was committed this long ago.
const MAX_LAG: Duration = Duration::from_secs(1);
/// The server must catch up within this time.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(20);

/// The server that was left behind.
#[derive(Default)]
pub(crate) struct Laggard {
    has_begun: bool,
    server: usize,
    /// When the server went down or returned.
    since: Time,
    is_back: bool,
    /// Whether the server will crash again while catching up.
    will_die: bool,
    writes: u32,
    /// The last index of its log.
    last: Index,
    /// The catch-up target: a time after the server returned, and the commit index at that time.
    noted: (Time, Index),
}

impl Scenario for Laggard {
    /// After all servers have converged, stops a server that the group does not need, if this run includes the
    /// scenario.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        let group = 0;
        if world.profile.attacks.snapshot_rate.is_none() || self.has_begun || world.profile.groups > 1 {
            return Ok(Progress::Skipped);
        }

        self.has_begun = true;
        let Some(server) = super::spare_server(world, group) else { return Ok(Progress::Skipped) };
        world.note(server, Kind::LeftBehind, []);
        world.coverage.servers_left_behind += 1;
        world.exemptions.grant(Exemption::LogForCatchingUp, true);
        world.network.profile.slow_permille = 0;

        let last = world.invariants[group].view(server).map_or(0, |view| view.last.index);
        world.stop_for_now(server);
        let now = world.queue.now();
        let (will_die, noted) = (world.attack_rng.bool(), (now, Index::MAX));
        *self = Self { has_begun: true, server, since: now, is_back: false, will_die, writes: 0, last, noted };
        world.profile.min_snapshot_bytes = STATE_BYTES;
        liveness::check_after(world, WRITE_INTERVAL);
        Ok(Progress::Running)
    }

    /// Keeps writing to the group, restarts the lagging server once it needs a snapshot, and checks that it catches up.
    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        let group = 0;
        let now = world.queue.now();
        let passed = now.since(self.since);
        liveness::check_after(world, WRITE_INTERVAL);

        let view = |server: usize| world.invariants[group].view(server);
        let leader = world.leader(group);
        let commit = leader.and_then(view).map_or(0, |view| view.commit);
        let base = leader.and_then(view).map_or(0, |view| view.base.index);
        let reached = view(self.server).map_or(0, |view| view.commit);

        if !self.is_back {
            if base > self.last || passed > MAX_DOWNTIME {
                world.coverage.servers_behind_the_log += u64::from(base > self.last);
                (self.is_back, self.since, self.noted) = (true, now, (now, Index::MAX));
                let epoch = world.servers[self.server].epoch;
                world.queue.after(Duration::ZERO, Scheduled::Start { server: self.server, epoch });
            }
        } else if reached >= self.noted.1
            || world.exemptions.grant(Exemption::DivergedReplica, world.has_diverged(self.server, group))
        {
            world.profile.min_snapshot_bytes = 0;
            return Ok(Progress::Finished);
        } else if passed > CAUGHT_UP_WITHIN {
            let what = format!("server {} is at {reached} of {commit} after {passed:?}", self.server);
            return Err(Violation::new("a server catches up under steady writes", what));
        } else if now.since(self.noted.0) > MAX_LAG || self.noted.1 == Index::MAX {
            self.noted = (now, commit.max(1));
        }

        if self.is_back && passed > DIES_AFTER && std::mem::take(&mut self.will_die) {
            world.kill(self.server);
        }

        self.writes += 1;

        let Some(leader) = leader else { return Ok(Progress::Running) };
        for _ in 0..if self.is_back { 1 } else { WRITES_WHILE_AWAY } {
            world.propose(leader, group, 1)?;
        }
        if self.writes.is_multiple_of(WRITES_PER_SNAPSHOT) {
            world.ask_snapshot(leader, group)?;
        }
        Ok(Progress::Running)
    }
}
