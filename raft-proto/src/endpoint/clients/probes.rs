//! Tells clients that their probes are only waiting for the group's backlog of commands.
//!
//! A probe is a linearizable read, so it is answered only when every command that was committed before it has been
//! applied. Under overload, that takes longer than a client waits for a sign of progress. Every member has the same
//! backlog, so a client that left would only start waiting again. A member therefore reports that it is busy when its
//! state machine advances. A member that hangs, is cut off or has fallen behind the leader stays silent.
//!
//! A leader that evaluates holds the backlog in its queue, and a probe waits for the running call. It reports that it
//! is busy to the clients whose commands are in that queue, because every other member would forward them there.

use std::collections::BTreeMap;
use std::time::Duration;

use super::calls::Pending;
use super::connection::Kind;
use super::{Clients, SWEEP_INTERVAL};
use crate::client::wire::Reply;
use crate::endpoint::Endpoint;
use crate::types::{GroupId, RequestId, Time};

/// A probe that is answered within this time does not cause a report.
const QUIET_TIME: Duration = Duration::from_millis(100);

/// The probes of each group that have reached its state machine, each with the earliest time for the next report.
#[derive(Default)]
pub(super) struct Probes(BTreeMap<GroupId, Vec<(RequestId, Time)>>);

impl Probes {
    pub(super) fn add(&mut self, now: Time, group: GroupId, probe: RequestId) {
        self.0.entry(group).or_default().push((probe, now + QUIET_TIME));
    }
}

impl Clients {
    pub(super) fn forget_answered_probes(&mut self) {
        self.probes.0.retain(|_, probes| {
            probes.retain(|(probe, _)| self.pending.contains_key(probe));
            !probes.is_empty()
        });
    }
}

impl Endpoint {
    /// Handles the news that a group's state machine has applied commands.
    pub(in crate::endpoint) fn report_backlog(&mut self, now: Time, group: GroupId) {
        if !self.clients.probes.0.contains_key(&group) || !self.keeps_pace(group) {
            return;
        }

        let mut probes = self.clients.probes.0.remove(&group).unwrap_or_default();
        probes.retain_mut(|(probe, report_at)| {
            let Some(Pending::Query(caller, _)) = self.clients.pending.get(probe) else { return false };
            if *report_at <= now {
                *report_at = now + SWEEP_INTERVAL;
                self.clients.change(caller.connection, |connection| connection.reply(Reply::Busy));
            }
            true
        });
        if !probes.is_empty() {
            self.clients.probes.0.insert(group, probes);
        }
    }

    /// Tells the clients that are waiting for both a probe and a proposal that their leader is evaluating.
    pub(super) fn report_evaluations(&mut self) {
        let is_evaluating = |group: GroupId| {
            let machine = self.groups.get(group).map(|slot| &slot.common.machine);
            machine.is_some_and(|it| it.owes_evaluation && !it.is_evaluation_long) && self.keeps_pace(group)
        };
        let proposer = |(probe, _): &(RequestId, Time)| {
            let Pending::Query(caller, _) = self.clients.pending.get(probe)? else { return None };
            let connection = self.clients.connections.get(&caller.connection)?;
            (connection.open(Kind::Command) + connection.open(Kind::Other) > 0).then_some(caller.connection)
        };

        let probes = self.clients.probes.0.iter().filter(|(group, _)| is_evaluating(**group));
        for id in Vec::from_iter(probes.flat_map(|(_, probes)| probes).filter_map(proposer)) {
            self.clients.change(id, |connection| connection.reply(Reply::Busy));
        }
    }

    /// Returns whether a client would gain little by moving: this member is the leader or has at most twice the
    /// leader's backlog, and no other member is much faster.
    fn keeps_pace(&self, group: GroupId) -> bool {
        let (Some(slot), Some(raft)) = (self.groups.get(group), self.groups.raft(group)) else { return false };
        let backlog = |applied| raft.commit_index().saturating_sub(applied);
        let own = backlog(slot.common.machine.applied.index);
        let is_level = raft.is_leader() || raft.leader_health().is_some_and(|it| own <= 2 * backlog(it.applied));
        is_level && !slot.group.health.is_outpaced()
    }
}
