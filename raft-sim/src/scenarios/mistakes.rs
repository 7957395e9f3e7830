//! Operator mistakes while a minority of the voters is down. None of them may make the group unavailable.

use std::time::Duration;

use raft_proto::endpoint::Request as EndpointRequest;
use raft_proto::types::{MemberChange, MemberRole};

use super::stall::Stall;
use crate::checkers::history::Request;
use crate::checkers::liveness;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World};
use crate::faults::moments::Mistake;
use crate::network::MAX_SERVERS;
use crate::run::trace::Kind;
use crate::scenarios::{Progress, Scenario, operators};

const GROUP: usize = 0;

/// Takes down a minority with a lasting partition, during which the operator makes a mistake.
#[derive(Default)]
pub(crate) struct OperatorMistake(Stall);

impl Scenario for OperatorMistake {
    /// After all servers have converged, takes down a minority of the voters, if this run includes a mistake. The
    /// operator makes the mistake either immediately or after the leader has noticed the failures.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        let Some(mistake) = world.profile.attacks.mistake.take() else { return Ok(Progress::Skipped) };
        let Some((leader, mut voters)) = super::leader_and_voters(world).filter(|(_, voters)| voters.len() >= 3) else {
            return Ok(Progress::Skipped);
        };

        world.attack_rng.shuffle(&mut voters);
        let max_dead = (voters.len() - 1) / 2;
        voters.retain(|&voter| voter != leader);
        let living = voters.split_off(max_dead);
        let (dead, all) = (voters, u8::MAX >> (MAX_SERVERS - world.profile.servers));
        let mut masks = [0; MAX_SERVERS];
        let are_dead = dead.iter().fold(0, |mask, server| mask | 1 << server);
        for (server, mask) in masks.iter_mut().enumerate().take(world.profile.servers) {
            *mask = if dead.contains(&server) { all & !(1 << server) } else { are_dead };
        }

        world.coverage.mistakes += 1;

        // The leader may be deposed: a server that was told to campaign can still do so when it returns, and the change
        // can remove whichever server is leader by then.
        self.0 = Stall::start(world, masks, true);
        let wait = if world.attack_rng.bool() { Duration::ZERO } else { Duration::from_secs(1) };
        world.queue.after(wait, Scheduled::action(move |world| make_mistake(world, mistake, living[0], dead[0])));
        liveness::check_after(world, Duration::from_millis(100));
        Ok(Progress::Running)
    }

    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        self.0.advance(world)
    }
}

/// Sends the operator's request to the leader. Executing it would make the group unavailable.
fn make_mistake(world: &mut World, mistake: Mistake, living: usize, dead: usize) -> Checked {
    let Some(leader) = world.leader(GROUP) else { return Ok(()) };
    let change = match mistake {
        Mistake::TransferToDead => {
            return operators::transfer(world, leader, GROUP, Some(world.id_of(dead)), Duration::MAX);
        }
        Mistake::RemoveLiving => MemberChange::Remove { id: world.id_of(living) },
        Mistake::DemoteLiving => MemberChange::SetRole { id: world.id_of(living), role: MemberRole::Learner },
    };
    let Some((tag, request_id)) = world.begin_operation(leader, GROUP, Request::Change) else { return Ok(()) };
    super::volumes::note_request(world, GROUP, std::slice::from_ref(&change));
    world.note(leader, Kind::ChangeMembers, [tag, GROUP as u64 + 1, 1]);
    let timeout = Duration::from_secs(3);
    world.ask(leader, GROUP, request_id, EndpointRequest::ChangeMembers { changes: vec![change] }, Some(timeout))
}
