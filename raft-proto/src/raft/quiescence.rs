//! Quiescence: suspending the heartbeats of an idle group. This extension to Raft is similar to quiescence and store
//! liveness in CockroachDB.
//!
//! A group is *idle* on a server if the next heartbeat would not carry any new information and no timer has work to do.
//! The caller may then stop calling [`Raft::tick`] for as long as it knows by other means that the other servers are
//! alive and idle at the same entry: the group *quiesces*. Before delivering the next event, the caller uses
//! [`Raft::wake`] to report when it last heard from those servers.
//!
//! Waking only adjusts timers and may replace a clock reading, so commits, votes, reads and leases never rely on that
//! report.

use super::progress::Progress;
use super::replica::Replica;
use super::{Leader, Raft, RoleState};
use crate::types::{Position, ServerId, Time};

impl Raft {
    /// The position of the last entry, if the group is idle on this server. That entry is always from the current term.
    pub fn idle_at(&self, now: Time) -> Option<Position> {
        let is_idle = self.replica.is_idle()
            && match &self.role {
                // An unfit leader is not idle, because it looks for a successor at every heartbeat.
                RoleState::Leader(leader) => self.is_fit_to_lead() && leader.is_idle(&self.replica, now),
                // It takes a heartbeat to refute a removal report, or to tell the leader that the fitness has changed.
                RoleState::Follower { .. } => self.is_fitness_reported() && !self.removal.exist(),
                RoleState::PreCandidate { .. } | RoleState::Candidate { .. } => false,
            };
        is_idle.then(|| self.last())
    }

    /// Whether this server is the leader and only needs to send heartbeats to `peer`.
    pub fn is_caught_up(&self, peer: ServerId) -> bool {
        let (Some(leader), Some(peer)) = (self.leadership(), self.peer(peer)) else { return false };
        if peer.is_witness {
            leader.is_witness_settled(&self.replica, peer)
        } else {
            peer.is_replicating() && peer.matched == self.last().index
        }
    }

    /// When an idle group next has work to do, even if no event occurs.
    pub fn idle_until(&self, now: Time) -> Time {
        let Some(leader) = self.leadership() else { return Time::NEVER };
        (now + leader.time_until_idle_entry(&self.replica, now)).min(leader.tick_deadline(&self.replica))
    }

    /// Ends quiescence. `heard` lists the servers that quiescence relied on, and when each was last known to be alive.
    /// Timers resume as if heartbeats and replies had been exchanged until then.
    pub fn wake(&mut self, now: Time, heard: impl IntoIterator<Item = (ServerId, Time)>) {
        if let Some((leader, replica)) = self.leading() {
            leader.heartbeat_at = now.next_multiple(replica.options.heartbeat_interval);
            let mut silent_since = now;
            for (id, at) in heard {
                if let Some(peer) = leader.peers.get_mut(&id) {
                    peer.heard_at = peer.heard_at.max(at);
                    silent_since = silent_since.min(at);
                }
            }

            // The first heartbeat may be queued after a large message, whose parts a quiescent follower ignores. The
            // followers therefore get the longest silence that a leader would tolerate if it had stayed awake.
            let timeout = replica.options.election_timeout;
            leader.check_quorum_at = (silent_since + 2 * timeout).max(now + timeout);
            leader.doubt_reading(replica, now);
        } else if let Some((_, at)) = heard.into_iter().find(|&(id, _)| self.leader() == Some(id)) {
            self.contact_at = self.contact_at.max(at);
            self.leader_heard_at = Some(self.contact_at);
            self.reset_election_timer(self.contact_at);
        }
    }
}

impl Replica {
    /// Whether the whole log is committed and durable and ends in the current term, and the configuration does not
    /// require a timer.
    fn is_idle(&self) -> bool {
        let configuration = self.configuration();
        self.log.last() == (Position { term: self.hard_state.term, index: self.commit })
            && self.durability.persisted == self.durability.issued
            && configuration.change.is_none()
            && configuration.successions().next().is_none()
            && !configuration.members.iter().any(|member| configuration.awaits_vacancy(member))
            && configuration.settings.lease.is_zero()
    }
}

impl Leader {
    fn is_idle(&self, replica: &Replica, now: Time) -> bool {
        let has_reads = !self.reads.fresh.is_empty() || !self.reads.in_round.is_empty();
        !has_reads
            && self.transfer.is_none()
            && !self.may_return_leadership(replica, now)
            && !self.awaits_reading(replica, now)
            && !self.peers.values().any(Progress::is_receiving_snapshot)
            && !self.time_until_idle_entry(replica, now).is_zero()
    }
}
