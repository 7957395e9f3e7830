//! The final phase of some runs, in which all links are so slow that transmitting a large command takes longer than an
//! election timeout. Heartbeats must be interleaved with the parts of such a command. Because the leader is healthy, it
//! must remain leader, and every command must commit. Disks do not stall during this phase, because a leader whose log
//! stalls steps down.

use std::time::Duration;

use raft_proto::types::{Index, Term, Time};

use crate::checkers::invariants::at as server_at;
use crate::checkers::liveness;
use crate::checkers::violation::Violation;
use crate::cluster::{Checked, World};
use crate::exemptions::Exemption;
use crate::faults::moments::LONG_COMMAND_BYTES;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario};

/// Number of large commands. They are proposed one at a time, alternating between the leader and a follower.
const COMMANDS: u8 = 4;
/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Each command must be committed and applied by every server within this time.
const COMMITTED_WITHIN: Duration = Duration::from_secs(10);

/// The large command in progress.
#[derive(Default)]
pub(crate) struct SlowLinks {
    has_begun: bool,
    since: Time,
    /// Number of large commands proposed before this one.
    before: u8,
    /// The server to which it is proposed.
    at: usize,
    /// The leader and its term when links became slow.
    leader: (usize, Term),
    /// The last command that had been acknowledged when this one was proposed.
    acknowledged: Index,
}

impl Scenario for SlowLinks {
    /// Starts the slow link phase after all servers have converged, if this run includes it.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        let Some(rate) = world.profile.attacks.link_rate.filter(|_| !self.has_begun) else {
            return Ok(Progress::Skipped);
        };
        let Some((leader, voters)) = super::leader_and_voters(world) else { return Ok(Progress::Skipped) };

        world.network.profile.slow_permille = 0;
        let (now, arrived_at) = (world.queue.now(), world.network.last_arrival());
        if arrived_at > now + 2 * world.network.profile.latency {
            // An earlier message is delayed, which holds up everything after it. Wait for it to arrive.
            liveness::check_after(world, arrived_at.since(now));
            return Ok(Progress::Postponed);
        }

        let has_job = world.servers.iter().any(|server| server.io_queues.has_job());
        if world.exemptions.grant(Exemption::StalledDiskDeposes, has_job) {
            // The job may have started while the disk was slow.
            liveness::check_after(world, CHECK_INTERVAL);
            return Ok(Progress::Postponed);
        }

        world.note(None, Kind::SlowLinks, [rate]);
        world.coverage.slow_links += 1;
        world.exemptions.grant(Exemption::VerySlowLinks, true);
        world.network.bytes_per_second = Some(rate);
        self.next_long_command(world, 0, (leader, world.term(leader, 0)), &voters)?;
        Ok(Progress::Running)
    }

    /// Checks that the leader has not changed, and proposes the next large command once all servers have applied the
    /// previous one.
    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        let (passed, (leader, term)) = (world.queue.now().since(self.since), self.leader);
        // The configuration need not be stable: a removed server that restarts has yet to learn of its removal again.
        let members = world.configuration_of(leader, 0);
        let voters = members.map(|members| Vec::from_iter(members.voters().map(server_at)));
        let is_in_term = |voters: &Vec<usize>| {
            world.leader(0) == Some(leader) && voters.iter().all(|&voter| world.term(voter, 0) == term)
        };
        let Some(voters) = voters.filter(is_in_term) else {
            let what =
                format!("server {leader} was leader in term {term}, but the leader is now {:?}", world.leader(0));
            return Err(Violation::new("a large command on a slow link does not depose the leader", what));
        };

        let full_voters = voters.iter().filter(|&&voter| !world.is_witness(voter));
        let applied: Vec<Index> = full_voters.map(|&voter| world.state(voter, 0).0).collect();
        let is_acknowledged = world.history.acknowledged(0) > self.acknowledged;
        if !is_acknowledged || applied.iter().any(|&index| index != applied[0]) {
            if passed > COMMITTED_WITHIN {
                let what = format!("after {passed:?}, the voters are at {applied:?}");
                return Err(Violation::new("a large command is committed over a slow link", what));
            }
            liveness::check_after(world, CHECK_INTERVAL);
            let epoch = world.servers[self.at].epoch;
            let is_refused = !is_acknowledged && world.history.first_open(self.at, epoch, Some(0)).is_none();
            if is_refused {
                world.propose_long(self.at, 0, LONG_COMMAND_BYTES)?;
            }
            return Ok(Progress::Running);
        }

        if self.before + 1 < COMMANDS {
            self.next_long_command(world, self.before + 1, self.leader, &voters)?;
            return Ok(Progress::Running);
        }
        world.network.bytes_per_second = None;
        liveness::check_after(world, CHECK_INTERVAL);
        Ok(Progress::Finished)
    }
}

impl SlowLinks {
    fn next_long_command(&mut self, world: &mut World, before: u8, leader: (usize, Term), voters: &[usize]) -> Checked {
        let follower = voters.iter().copied().find(|&voter| voter != leader.0 && !world.is_witness(voter));
        let at = follower.filter(|_| world.profile.settings.forwarding && before % 2 == 1).unwrap_or(leader.0);
        let (since, acknowledged) = (world.queue.now(), world.history.acknowledged(0));
        *self = Self { has_begun: true, since, before, at, leader, acknowledged };
        liveness::check_after(world, CHECK_INTERVAL);
        world.propose_long(at, 0, LONG_COMMAND_BYTES)
    }
}
