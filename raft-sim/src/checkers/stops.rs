//! Groups and servers that stop or do not start. Each must give a reason that the world has caused.

use std::time::Duration;

use raft_proto::types::GroupId;

use super::violation::Violation;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World, group_at};
use crate::exemptions::Exemption;

/// A stop that the world has caused.
pub(crate) struct ExpectedStop {
    /// The group that stops; `None` if the server does, with all its groups.
    group: Option<usize>,
    /// A part of the reason that it must give.
    reason: String,
}

impl World {
    /// Allows the present process of a server to stop for this reason. Returns whether there is one.
    pub(crate) fn expect_stop(&mut self, server: usize, group: Option<usize>, reason: &str) -> bool {
        let Some(process) = &mut self.servers[server].process else { return false };
        process.expected_stops.push(ExpectedStop { group, reason: reason.to_owned() });
        true
    }

    /// A group has stopped, or the whole server. The operator restarts the server.
    pub(crate) fn stopped(&mut self, server: usize, group: Option<usize>, reason: &str) -> Checked {
        let this = &self.servers[server];
        let Some(process) = &this.process else { return Ok(()) };
        let explains =
            |stop: &ExpectedStop| stop.group.is_none_or(|it| Some(it) == group) && reason.contains(&stop.reason);
        if !process.expected_stops.iter().any(explains) {
            let what = format!("server {server} stopped: {reason}");
            return Err(Violation::new("a group or a server stops only for a fault that it had", what));
        }
        // After the faults, a replica that differs would stop again.
        if self.phase == Phase::Faults || !group.is_some_and(|group| self.has_diverged(server, group)) {
            self.exemptions.grant(Exemption::RestartAfterStop, true);
            let restart = Scheduled::Restart { server, epoch: this.epoch };
            self.queue.after(Duration::from_millis(self.rng.u64(..1_000)), restart);
        }
        Ok(())
    }

    /// A group was started, or refused. It may be refused only by a server that has stopped or got other arguments, or if
    /// a recovery has dropped what the host has applied.
    pub(crate) fn started(&mut self, server: usize, group: GroupId, result: Result<(), String>) -> Checked {
        let Err(reason) = result else { return self.check_not_deleted(server, group_at(group)) };
        self.coverage.refusals += 1;
        self.comment(server, format_args!("group {group} is not started: {reason}"));
        let this = &mut self.servers[server];
        let Some(process) = &mut this.process else { return Ok(()) };
        process.started[group_at(group)] = false;
        if process.endpoint.is_deleted(group) {
            return self.check_deleted(server, group_at(group));
        }
        let has_stopped = process.endpoint.server_status().stopped.is_some() && reason.contains("closed or stopped");
        let blames_members =
            reason.contains("bootstrapped with other arguments") || reason.contains("two members have the address");
        if has_stopped || (this.has_other_members && blames_members) {
            return Ok(());
        }
        let saved = this.saved[group_at(group)].revision;
        if self.is_too_old(server, &reason) {
            return Ok(());
        }
        if reason.contains("has dropped") && !self.invariants[group_at(group)].has_command(saved) {
            self.remove_own_state(server, group_at(group));
            return Ok(());
        }
        let what = format!("server {server} does not start group {group}: {reason}");
        Err(Violation::new("a group starts again with the arguments that bootstrapped it", what))
    }
}
