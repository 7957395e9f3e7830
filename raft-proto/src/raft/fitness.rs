//! Lets the health of the members influence which one leads (extension).
//!
//! Heartbeats and their replies carry each member's [`HealthReport`]. The caller measures the local values and
//! interprets the reports (`endpoint/group/health.rs`). Raft only stores them, and ensures that an automatic transfer
//! never moves leadership to a member that is less fit than the leader.

use super::{Leader, Raft};
use crate::types::{FIRST_INDEX, Fitness, HealthReport, Priority, ServerId, Time};

impl Raft {
    /// The report that this server sends with its next heartbeat or reply.
    pub fn health_mut(&mut self) -> &mut HealthReport {
        &mut self.replica.health
    }

    /// The latest report from the leader that this server follows.
    pub fn leader_health(&self) -> Option<HealthReport> {
        let (term, report) = self.leader_health?;
        (term == self.replica.hard_state.term && self.leader().is_some()).then_some(report)
    }

    /// Whether the leader has been sent this follower's current fitness.
    pub(super) fn is_fitness_reported(&self) -> bool {
        self.leader_health().is_some() && self.reported_fitness == self.replica.health.fitness
    }

    /// The reports of the ready members that do the same work as this server. A follower compares itself with its
    /// leader, and a leader with the responsive full voters that have received every entry delivered here.
    pub fn comparable_reports(&self, now: Time) -> Vec<HealthReport> {
        let mut reports = match self.leadership() {
            Some(leader) => {
                let peers = leader.successors(&self.replica, now, self.replica.delivered.max(FIRST_INDEX));
                peers.into_iter().filter_map(|id| leader.health_of(id)).collect()
            }
            None => Vec::from_iter(self.leader_health()),
        };
        reports.retain(|report| report.fitness != Fitness::Unready);
        reports
    }

    /// Whether this server is the leader, and `peer` is at least as fit.
    pub fn is_as_fit(&self, peer: ServerId) -> bool {
        self.leadership().is_some_and(|leader| leader.fitness_of(peer) <= self.replica.health.fitness)
    }

    /// Starts a transfer to the best full voter that is fitter than this leader, has caught up in both its log and its
    /// state machine, and satisfies `is_faster`. Returns the target, or `None` if no transfer was started.
    pub fn transfer_to_fitter(&mut self, now: Time, is_faster: &dyn Fn(&HealthReport) -> bool) -> Option<ServerId> {
        let (leader, replica) = self.leading()?;
        if leader.transfer.is_some() || replica.configuration().change.is_some() || now < leader.no_transfer_before {
            return None;
        }

        let own = replica.health;
        let is_fitter =
            |report: HealthReport| report.fitness < own.fitness && report.applied >= own.applied && is_faster(&report);
        // A voter with the last priority replaces only a leader that cannot serve at all.
        let may_lead = |id| own.fitness == Fitness::Unready || replica.priority_of(id) > Priority::LAST;

        let mut able = leader.successors(replica, now, replica.commit.max(FIRST_INDEX));
        able.retain(|&id| may_lead(id) && leader.health_of(id).is_some_and(is_fitter));
        let to = *able.get(leader.failed_transfers % able.len().max(1))?;
        leader.begin_transfer(replica, now, to, replica.options.election_timeout);
        Some(to)
    }
}

impl Leader {
    fn health_of(&self, id: ServerId) -> Option<HealthReport> {
        self.peers.get(&id)?.health
    }

    /// The fitness that a peer last reported. A peer is assumed to be fit until its first heartbeat reply.
    pub(super) fn fitness_of(&self, id: ServerId) -> Fitness {
        self.health_of(id).unwrap_or_default().fitness
    }
}
