//! Runs in which groups quiesce. Clients pause periodically so that faults hit quiescent groups. At the end, a
//! quiescent leader is isolated in one or both directions. Another server must take over even though no request wakes
//! the group.

use std::time::Duration;

use raft_proto::endpoint::Role;
use raft_proto::types::Time;

use crate::checkers::violation::Violation;
use crate::checkers::{convergence, liveness};
use crate::cluster::{Checked, World, group_id};
use crate::faults::schedule::cut_off_masks;
use crate::scenarios::{Progress, Scenario};

/// Time limit for an idle group to quiesce, and again for its leader to be replaced. A single operation on a slow disk
/// can take seconds.
const WITHIN: Duration = Duration::from_secs(12);
/// The time between two checks.
const INTERVAL: Duration = Duration::from_millis(50);

/// The progress of the scenario.
#[derive(Default)]
pub(crate) struct QuiescentCut {
    since: Time,
    /// The leader, once it is cut off.
    leader: Option<usize>,
}

impl Scenario for QuiescentCut {
    /// Starts the scenario after all servers have converged, if the group can quiesce and tolerate the loss of its
    /// leader.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        let (Some(_), Some((leader, voters))) = (world.profile.client_pause.take(), super::leader_and_voters(world))
        else {
            return Ok(Progress::Skipped);
        };
        if voters.len() < 3
            || !convergence::stable_configuration(world, 0, leader).is_ok_and(|config| config.settings.lease.is_zero())
        {
            return Ok(Progress::Skipped);
        }
        self.since = world.queue.now();
        world.network.is_partition_lasting = true;
        liveness::check_after(world, INTERVAL);
        Ok(Progress::Running)
    }

    /// Cuts the leader off as soon as it quiesces, and heals the links when it is replaced.
    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        liveness::check_after(world, INTERVAL);

        let leads = |server| world.invariants[0].view(server).is_some_and(|view| view.role == Role::Leader);
        let quiesces = |server| world.endpoint(server).is_some_and(|endpoint| endpoint.observe_quiescence(group_id(0)));
        match (self.leader, world.leader(0)) {
            (None, Some(leader)) if quiesces(leader) => self.cut_off_quiescent(world, leader),
            (Some(former), Some(leader)) if leader != former && !leads(former) => {
                world.heal();
                return Ok(Progress::Finished);
            }
            _ if world.queue.now() < self.since + WITHIN => {}
            (None, leader) => {
                return Err(Violation::new("an idle group quiesces", format!("leader {leader:?} is still active")));
            }
            (Some(former), leader) => {
                let what = format!("server {former} is cut off, and the leader is {leader:?}");
                return Err(Violation::new(
                    "a leader that is cut off while quiescent steps down and is replaced",
                    what,
                ));
            }
        }
        Ok(Progress::Running)
    }
}

impl QuiescentCut {
    fn cut_off_quiescent(&mut self, world: &mut World, leader: usize) {
        let (sends, hears) = [(false, false), (false, true), (true, false)][world.attack_rng.usize(..3)];
        world.block(cut_off_masks(world.profile.servers, leader, sends, hears));
        world.coverage.quiesces_cut += 1;
        (self.since, self.leader) = (world.queue.now(), Some(leader));
    }
}
