//! Operator actions, and scenarios that random faults rarely produce: quorum loss, lost volumes, lagging servers and
//! operator mistakes.
//!
//! The simulated operator can only do what is possible with `raftctl`.

pub(crate) mod abandonment;
pub(crate) mod administration;
pub(crate) mod adoption;
pub(crate) mod ailing_member;
pub(crate) mod backups;
pub(crate) mod creation;
pub(crate) mod digests;
pub(crate) mod exhaustion;
pub(crate) mod full_voter;
pub(crate) mod laggard;
pub(crate) mod limits;
pub(crate) mod lineages;
pub(crate) mod mistakes;
pub(crate) mod misuse;
pub(crate) mod moves;
pub(crate) mod operators;
pub(crate) mod quiescence;
pub(crate) mod quorum;
pub(crate) mod recovery;
pub(crate) mod remedies;
mod restore;
mod rewind;
pub(crate) mod slow_links;
pub(crate) mod slow_minority;
pub(crate) mod stall;
pub(crate) mod upgrades;
pub(crate) mod volumes;

use raft_proto::types::{Member, Priority};

use crate::checkers::convergence;
use crate::checkers::invariants::{at as server_at, is_quorum};
use crate::cluster::{Checked, World};

/// A test that starts from a converged cluster. `run/script.rs` lists the scenarios in the order in which they run.
///
/// Unless a method returns [`Progress::Skipped`], it must schedule the next call with [`check_after`].
///
/// [`check_after`]: crate::checkers::liveness::check_after
pub(crate) trait Scenario {
    /// Called whenever the cluster has converged and the earlier scenarios are over, until a later one begins.
    fn begin(&mut self, world: &mut World) -> Checked<Progress>;

    /// Called while the scenario is running.
    fn advance(&mut self, _: &mut World) -> Checked<Progress> {
        Ok(Progress::Finished)
    }

    /// Called whenever the cluster has converged, before any scenario begins.
    fn verify(&mut self, _: &World) -> Checked {
        Ok(())
    }
}

/// The state of a scenario after a call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The run does not include the scenario, the cluster is not suitable for it, or it is over.
    Skipped,
    /// The scenario cannot begin yet.
    Postponed,
    Running,
    /// The cluster must converge again.
    Finished,
}

/// The leader and voters of the only group, provided that all members participate and can become leader.
pub(crate) fn leader_and_voters(world: &World) -> Option<(usize, Vec<usize>)> {
    let group = 0;
    let leader = world.leader(group)?;
    let configuration = convergence::stable_configuration(world, group, leader).ok()?;
    let can_lead = |member: &Member| {
        let server = server_at(member.id);
        member.priority > Priority::LAST
            && world.invariants[group].takes_part(server)
            && !world.has_diverged(server, group)
    };
    let is_fit = world.profile.groups == 1 && configuration.members.iter().all(can_lead);
    is_fit.then(|| (leader, configuration.voters().map(server_at).collect()))
}

/// Returns a member other than the leader that is not needed for a quorum.
pub(crate) fn spare_server(world: &World, group: usize) -> Option<usize> {
    let leader = world.leader(group)?;
    let configuration = convergence::stable_configuration(world, group, leader).ok()?;

    let has_quorum_without = |server: usize| {
        let is_there = |id| {
            let other = server_at(id);
            other != server && world.invariants[group].takes_part(other) && !world.has_diverged(other, group)
        };
        is_quorum(&configuration, is_there)
    };
    let takes_part = |&server: &usize| {
        let is_member = configuration.member(world.id_of(server)).is_some();
        server != leader
            && is_member
            && world.invariants[group].takes_part(server)
            && !world.has_diverged(server, group)
    };

    (0..world.profile.servers).filter(takes_part).find(|&server| has_quorum_without(server))
}
