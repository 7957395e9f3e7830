//! A lasting partial partition in which some servers can still reach a majority. One of them must become leader and
//! commit, and must remain leader when the partition heals.

use std::time::Duration;

use raft_proto::types::{Revision, Term, Time};

use crate::checkers::invariants::{at as server_at, is_quorum};
use crate::checkers::violation::Violation;
use crate::checkers::{convergence, liveness};
use crate::cluster::{Checked, World};
use crate::exemptions::Exemption;
use crate::faults::moments::Shape;
use crate::network::Masks;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario};

/// Time limit for a server that can reach a majority during a partial partition to become leader and commit. This may
/// take two elections.
const MAX_STALL: Duration = Duration::from_secs(12);
/// If an operator mistake can stall a group, it has done so after this long.
const MISTAKE_EFFECT_DELAY: Duration = Duration::from_millis(2_500);

/// A lasting partition.
#[derive(Default)]
pub(crate) struct Stall {
    since: Time,
    masks: Masks,
    /// The command after which another must be acknowledged.
    before: Option<Revision>,
    /// Leadership is allowed to change after the partition heals.
    may_depose: bool,
    /// The leader and its term when the partition healed.
    led_through: Option<(usize, Term)>,
}

impl Stall {
    /// Blocks links until the group has shown that it still serves requests.
    pub(super) fn start(world: &mut World, masks: Masks, may_depose: bool) -> Self {
        world.note(None, Kind::Stall, []);
        world.network.profile.slow_permille = 0;
        world.network.is_partition_lasting = true;
        world.block(masks);
        Self { since: world.queue.now(), masks, before: None, may_depose, led_through: None }
    }
}

impl Scenario for Stall {
    /// Starts a lasting partial partition in which some servers can still reach a majority, if the profile includes
    /// one. Called after all servers have converged.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        let Some(shape) = world.profile.attacks.stall.take() else { return Ok(Progress::Skipped) };
        let group = 0;
        let Some((leader, mut voters)) = super::leader_and_voters(world) else { return Ok(Progress::Skipped) };
        let is_fit = match shape {
            Shape::Star => voters.len() >= 3,
            Shape::Chain => (3..=5).contains(&voters.len()),
        };
        if !is_fit {
            return Ok(Progress::Skipped);
        }

        world.attack_rng.shuffle(&mut voters);
        // Put the leader in the position from which it reaches the fewest servers.
        voters.sort_by_key(|&voter| voter == leader);
        if shape == Shape::Star && voters.len() > 3 {
            // Only the hub reaches a majority, so it must not be a witness, which cannot serve requests.
            let hub = voters.iter().position(|&voter| !world.is_witness(voter)).unwrap_or(0);
            voters.swap(0, hub);
        }
        let others = (0..world.profile.servers).filter(|server| !voters.contains(server));
        let order: Vec<usize> = voters.iter().copied().chain(others).collect();
        let masks = shape.masks(&order);

        world.coverage.stalls += 1;
        *self = Self::start(world, masks, false);
        self.before = Some(world.history.acknowledged(group));
        liveness::check_after(world, Duration::from_millis(100));
        Ok(Progress::Running)
    }

    /// Checks that a server that can reach a majority becomes leader and commits in time, then heals the partition.
    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        let group = 0;
        let passed = world.queue.now().since(self.since);
        let masks = self.masks;
        liveness::check_after(world, Duration::from_millis(100));

        let reaches = |one: usize, other: usize| masks[one] >> other & 1 == 0 && masks[other] >> one & 1 == 0;
        let leader = world.leader(group).filter(|&leader| {
            let configuration = world.configuration_of(leader, group);
            configuration.is_some_and(|it| is_quorum(&it, |id| reaches(leader, server_at(id))))
        });

        let acknowledged = world.history.acknowledged(group);
        if passed >= MISTAKE_EFFECT_DELAY {
            self.before.get_or_insert(acknowledged);
        }
        let is_done = self.before.is_some_and(|before| acknowledged > before);

        match leader {
            Some(leader) if is_done => {
                let term = world.term(leader, group);
                // A server may be in a later term if it won pre-votes from a majority that then kept its leader.
                let servers = (0..world.profile.servers).filter(|&server| world.invariants[group].takes_part(server));
                let is_latest = servers.map(|server| world.term(server, group)).all(|other| other <= term);
                // A step on a slow disk takes up to three seconds, and a leader whose log is blocked on it steps down.
                let io_queues = &world.servers[leader].io_queues;
                let is_slow = io_queues.has_job() || io_queues.is_writing_log();
                let may_depose = self.may_depose
                    || convergence::preferred(world, leader, group).is_some()
                    || world.exemptions.grant(Exemption::LaterTermDeposes, !is_latest)
                    || world.exemptions.grant(Exemption::StalledDiskDeposes, is_slow);

                self.led_through = (!may_depose).then_some((leader, term));
                world.heal();
                Ok(Progress::Finished)
            }
            _ if passed > MAX_STALL => Err(Violation::new(
                "a partial partition does not stall a server that reaches a majority",
                format!("after {passed:?}, the leader is {leader:?} and nothing new has been committed"),
            )),
            Some(leader) => world.propose(leader, group, 1).map(|()| Progress::Running),
            None => Ok(Progress::Running),
        }
    }

    /// Checks that the server that led during a partial partition is still the leader after the partition has healed
    /// and all servers have converged.
    fn verify(&mut self, world: &World) -> Checked {
        let Some((leader, term)) = self.led_through.take() else { return Ok(()) };
        let now = world.leader(0).map(|leader| (leader, world.term(leader, 0)));
        if now == Some((leader, term)) {
            return Ok(());
        }
        Err(Violation::new(
            "a rejoining server does not depose the leader",
            format!("server {leader} led term {term} when the partition healed, and now {now:?} leads"),
        ))
    }
}
