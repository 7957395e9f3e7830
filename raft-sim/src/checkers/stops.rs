//! Checks that when a group or server stops or fails to start, the reported reason is one that the simulator caused.

use std::time::Duration;

use raft_proto::endpoint::StartRefusal;
use raft_proto::types::GroupId;

use super::violation::Violation;
use crate::cluster::extensions::Rejection;
use crate::cluster::scheduled::{Due, Scheduled};
use crate::cluster::{Checked, Phase, World, group_at};
use crate::exemptions::Exemption;
use crate::scenarios::{administration, moves, remedies};

/// A stop caused by the simulator.
pub(crate) struct ExpectedStop {
    /// The group that stops, or `None` if the whole server stops.
    pub(crate) group: Option<usize>,
    /// A substring that the reported reason must contain.
    pub(crate) reason: String,
}

/// Checks why a group or a whole server stopped, and schedules a restart by the operator.
pub(crate) fn stopped(world: &mut World, server: usize, group: Option<usize>, reason: &str) -> Checked {
    let this = &world.servers[server];
    let Some(process) = &this.process else { return Ok(()) };
    let is_superseded = |group| world.status_of(server, group).is_some_and(|status| status.is_superseded());
    if group.is_some_and(|group| is_superseded(group) && is_left_out(world, server, group)) {
        world.coverage.old_groups_stopped += 1;
        return Ok(());
    }

    if group.is_some_and(|group| moves::was_asked_to_discard(world, server, group))
        && reason.contains("discarded its copy")
    {
        return Ok(());
    }

    let explains = |stop: &ExpectedStop| stop.group.is_none_or(|it| Some(it) == group) && reason.contains(&stop.reason);
    if !process.expected_stops.iter().any(explains) {
        let what = format!("server {server} stopped: {reason}");
        return Err(Violation::new("a group or server stops only because of an injected fault", what));
    }

    // Once fault injection is over, do not restart a diverged replica, because it would stop again.
    if world.phase == Phase::Faults || !group.is_some_and(|group| world.has_diverged(server, group)) {
        world.exemptions.grant(Exemption::RestartAfterStop, true);
        let restart = Scheduled::Restart { server, epoch: this.epoch };
        world.queue.after(Duration::from_millis(world.rng.u64(..1_000)), restart);
    }
    Ok(())
}

/// Checks the result of starting a group. The start may be rejected only if the server has stopped or was given
/// different arguments, or if a recovery left the server out or discarded commands that the application had applied.
pub(crate) fn started(world: &mut World, server: usize, group: GroupId, result: Result<(), StartRefusal>) -> Checked {
    let Err(reason) = result else { return administration::check_not_deleted(world, server, group_at(group)) };
    world.coverage.refusals += 1;
    world.comment(server, format_args!("group {group} failed to start: {reason}"));

    let this = &mut world.servers[server];
    let Some(process) = &mut this.process else { return Ok(()) };
    process.started[group_at(group)] = false;
    if process.endpoint.is_deleted(group) {
        return administration::check_deleted(world, server, group_at(group));
    }

    let has_stopped = process.endpoint.server_status().stopped.is_some() && reason == StartRefusal::ServerNotRunning;
    let blames_members = matches!(reason, StartRefusal::DifferentArguments | StartRefusal::DuplicateAddress(_));
    if has_stopped || (this.has_other_members && blames_members) {
        return Ok(());
    }

    let saved = this.saved[group_at(group)].revision;
    if reason.to_string().contains("is being discarded") && moves::was_asked_to_discard(world, server, group_at(group))
    {
        world.schedule(server, Duration::from_millis(100), Due::StartGroup { group: group_at(group) });
        return Ok(());
    }
    if reason == StartRefusal::Superseded(group) && is_left_out(world, server, group_at(group)) {
        return Ok(());
    }
    if world.handle_rejection(server, Rejection::Other(&reason.to_string())) {
        return Ok(());
    }
    if matches!(reason, StartRefusal::DiscardedState { .. }) && !world.invariants[group_at(group)].has_command(saved) {
        remedies::remove_own_state(world, server, group_at(group));
        return Ok(());
    }

    let what = format!("server {server} failed to start group {group}: {reason}");
    Err(Violation::new("a group can restart with the arguments that bootstrapped it", what))
}

/// Whether a recovery has left out this server's copy of the group.
fn is_left_out(world: &World, server: usize, group: usize) -> bool {
    let invariants = &world.invariants[group];
    invariants.was_left_behind(server)
        || world.exemptions.grant(Exemption::OldGroup, invariants.predates_recovery(server))
}
