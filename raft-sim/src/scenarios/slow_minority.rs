//! A minority of the voters, which may include the leader, becomes slow and stays slow for the rest of the run. The
//! group must keep committing, even if its leader crashes, and all servers must converge again.

use std::time::Duration;

use raft_proto::types::{Revision, Time};

use crate::checkers::invariants::{at as server_at, is_quorum};
use crate::checkers::violation::Violation;
use crate::checkers::{convergence, liveness};
use crate::cluster::{Checked, World};
use crate::random::Rng;
use crate::run::features::Feature;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario};

const GROUP: usize = 0;
/// The time between two checks.
const INTERVAL: Duration = Duration::from_millis(50);
/// The number of commands that must commit, one after another.
const COMMANDS: u32 = 12;
/// Time limit for each command. It allows for an election.
const COMMITTED_WITHIN: Duration = Duration::from_secs(8);

/// The progress of the scenario.
pub(crate) struct SlowMinority {
    rng: Rng,
    has_begun: bool,
    /// The number of commands that have yet to commit.
    left: u32,
    /// The last acknowledged command, and when it was noticed.
    acknowledged: (Revision, Time),
}

impl SlowMinority {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, has_begun: false, left: COMMANDS, acknowledged: (0, Time(0)) }
    }

    /// Picks voters without which the others still form a quorum and include a full voter.
    fn pick_minority(&mut self, world: &World) -> Option<Vec<usize>> {
        let leader = world.leader(GROUP)?;
        let configuration = convergence::stable_configuration(world, GROUP, leader).ok()?;
        let mut healthy = Vec::from_iter(configuration.voters().map(server_at).filter(|&it| works(world, it, GROUP)));
        self.rng.shuffle(&mut healthy);

        let can_serve = |servers: &[usize]| {
            is_quorum(&configuration, |id| servers.contains(&server_at(id)))
                && servers.iter().any(|&server| !world.is_witness(server))
        };
        // The other groups may have different voters. An election over a slow link can fail every time.
        let others = Vec::from_iter((1..world.profile.groups).filter_map(|group| {
            world.leader(group).and_then(|leader| world.configuration_of(leader, group)).map(|it| (group, it))
        }));
        let is_minority = |slow: &[usize]| {
            others.iter().all(|(group, configuration)| {
                is_quorum(configuration, |id| !slow.contains(&server_at(id)) && works(world, server_at(id), *group))
            })
        };
        let count =
            (1..healthy.len()).rfind(|&count| can_serve(&healthy[count..]) && is_minority(&healthy[..count]))?;
        healthy.truncate(count);
        Some(healthy)
    }

    /// Slows down a server's disk, state machines or links.
    fn slow_down(&mut self, world: &mut World, server: usize) {
        let (part, delay) = (self.rng.u8(..3), self.rng.millis(20..300));
        // With tiny segments, a slower disk would spend all its time on rotating them.
        let delay = if part == 0 { delay / 3 } else { delay };
        // Only the simulator gives every record its own write. Such a disk must still keep up with all groups.
        let is_unbatched = world.servers[server].process.as_ref().is_some_and(|it| it.settings.batch_bytes == 1);
        let delay = if part == 0 && is_unbatched { delay / world.profile.groups as u32 } else { delay };
        world.note(server, Kind::StaysSlow, [part.into(), delay.as_millis() as u64]);
        match part {
            0 => world.servers[server].extra_disk_latency = delay,
            1 => world.servers[server].extra_apply_latency = delay,
            // The delay is that of a round trip.
            _ => world.network.extra_latency[server] = delay / 2,
        }
    }
}

fn works(world: &World, server: usize, group: usize) -> bool {
    world.invariants[group].takes_part(server) && !world.has_diverged(server, group)
}

impl Scenario for SlowMinority {
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        if !world.profile.features.has(Feature::SlowMinority) || std::mem::replace(&mut self.has_begun, true) {
            return Ok(Progress::Skipped);
        }
        let Some(minority) = self.pick_minority(world) else { return Ok(Progress::Skipped) };

        world.coverage.slow_minorities += 1;
        world.coverage.slow_leaders += u64::from(world.leader(GROUP).is_some_and(|leader| minority.contains(&leader)));
        // The majority must be healthy.
        world.network.profile.slow_permille = 0;
        for server in minority {
            self.slow_down(world, server);
        }

        self.acknowledged = (world.history.acknowledged(GROUP), world.queue.now());
        liveness::check_after(world, INTERVAL);
        Ok(Progress::Running)
    }

    /// Checks that commands keep committing, and proposes the next one.
    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        liveness::check_after(world, INTERVAL);
        let (now, acknowledged, leader) = (world.queue.now(), world.history.acknowledged(GROUP), world.leader(GROUP));

        if acknowledged > self.acknowledged.0 {
            self.acknowledged = (acknowledged, now);
            self.left -= 1;
            if self.left == 0 {
                return Ok(Progress::Finished);
            }
            if let Some(leader) = leader.filter(|_| self.left == COMMANDS / 2 && self.rng.bool()) {
                world.kill(leader);
                return Ok(Progress::Running);
            }
        } else if now > self.acknowledged.1 + COMMITTED_WITHIN {
            let what = format!("nothing was committed for {COMMITTED_WITHIN:?}, and the leader is {leader:?}");
            return Err(Violation::new("a group serves while a minority is slow", what));
        }

        let is_idle =
            |&server: &usize| world.history.first_open(server, world.servers[server].epoch, Some(GROUP)).is_none();
        if let Some(leader) = leader.filter(is_idle) {
            world.propose(leader, GROUP, 1)?;
        }
        Ok(Progress::Running)
    }
}
