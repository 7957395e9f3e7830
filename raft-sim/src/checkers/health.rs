//! Compares the health that each member reports with the state of its simulated application.
//!
//! These rules hold at every step. Whether a member notices its own slowness in time is checked by
//! `scenarios/ailing_member.rs`.

use raft_proto::types::{GroupId, MemberHealth};

use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Output};
use crate::cluster::{Checked, World, group_at, group_id};

/// The rule that a wrong report violates.
pub(crate) const RULE: &str = "a member's reported health matches reality";

/// Checks the reported health after every iteration, and after convergence.
pub(crate) struct ReportedHealth;

impl Extension for ReportedHealth {
    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match *output {
            Output::Iteration { groups } => groups.iter().try_for_each(|&id| check_member(world, server, id)),
            _ => Ok(()),
        }
    }

    /// Once a leader has applied a command on every member, all of them must report that they are ready.
    fn converged(&self, world: &World, group: usize) -> Result<(), String> {
        let Some(leader) = world.leader(group) else { return Ok(()) };
        let Some(configuration) = world.configuration_of(leader, group) else { return Ok(()) };
        let applied = |server| world.observed(server, group).map(|it| it.applied);

        for server in (0..world.profile.servers).filter(|&server| world.invariants[group].takes_part(server)) {
            let is_current = configuration.member(world.id_of(server)).is_some() && applied(server) == applied(leader);
            let is_waiting =
                |health: &MemberHealth| matches!(health, MemberHealth::CatchingUp | MemberHealth::StateMachineStalled);
            if let Some(health) = health_of(world, server, group).filter(|health| is_current && is_waiting(health)) {
                return Err(format!("group {group}: server {server} has applied everything, but is {health}"));
            }
        }
        Ok(())
    }
}

/// The health that a running server reports.
pub(crate) fn health_of(world: &World, server: usize, group: usize) -> Option<MemberHealth> {
    world.endpoint(server)?.observe_health(group_id(group))
}

fn check_member(world: &World, server: usize, id: GroupId) -> Checked {
    let Some(process) = &world.servers[server].process else { return Ok(()) };
    let (Some(health), Some(host)) = (process.endpoint.observe_health(id), process.hosts.get(group_at(id))) else {
        return Ok(());
    };

    let contradiction = if health.is_ready() && host.is_restoring() {
        "its state machine is being restored"
    } else if health.is_ready() && process.endpoint.observe(id).is_none_or(|it| it.is_stopped || it.leader.is_none()) {
        "it has stopped or has no leader"
    } else {
        return Ok(());
    };
    Err(Violation::new(RULE, format!("group {id}: server {server} is {health}, but {contradiction}")))
}
