//! When a group needs no heartbeats of its own (ours; CockroachDB calls it quiescence and store liveness).
//!
//! A group is *idle* at a server if the next heartbeat would tell nothing new, and no timer has work to do. The caller may
//! then stop calling [`Raft::tick`], for as long as it knows in another way that the other servers are alive and idle at the
//! same entry: the group *quiesces*. Before the next event, the caller reports what it has heard meanwhile, by [`Raft::wake`].
//!
//! That moves timers, and may replace a reading of the clocks. So no commit, vote, read or lease relies on it.

use super::progress::Progress;
use super::replica::Replica;
use super::{Leader, Raft, RoleState};
use crate::types::{Position, ServerId, Time};

impl Raft {
    /// The last entry of the log, if the group is idle at this server. The entry has the current term.
    pub fn idle_at(&self, now: Time) -> Option<Position> {
        let is_idle = self.replica.is_idle()
            && match &self.role {
                // A leader that should not lead looks for a successor with each heartbeat.
                RoleState::Leader(leader) => self.is_fit_to_lead() && leader.is_idle(&self.replica, now),
                // Only a message of the leader refutes the report of a removal.
                RoleState::Follower { leader } => leader.is_some() && !self.removal.exist(),
                RoleState::PreCandidate { .. } | RoleState::Candidate { .. } => false,
            };
        is_idle.then(|| self.last())
    }

    /// Whether this server leads, and has nothing to send to a peer but heartbeats.
    pub fn is_caught_up(&self, peer: ServerId) -> bool {
        let (Some(leader), Some(peer)) = (self.leadership(), self.peer(peer)) else { return false };
        match peer.is_witness {
            true => leader.is_witness_settled(&self.replica, peer),
            false => peer.is_replicated() && peer.matched == self.last().index,
        }
    }

    /// When an idle group has work again, although nothing happens.
    pub fn idle_until(&self, now: Time) -> Time {
        let Some(leader) = self.leadership() else { return Time::NEVER };
        (now + leader.time_until_idle_entry(&self.replica, now)).min(leader.tick_due_at(&self.replica))
    }

    /// Ends quiescence. `heard` has the servers on which it relied, and when each was last known to be alive. The timers continue
    /// as if heartbeats and their answers had come until then.
    pub fn wake(&mut self, now: Time, heard: impl IntoIterator<Item = (ServerId, Time)>) {
        if let Some((leader, replica)) = self.leading() {
            leader.heartbeat_at = now.next_multiple(replica.options.heartbeat_interval);
            leader.check_quorum_at = now + replica.options.election_timeout;
            for (id, at) in heard {
                if let Some(peer) = leader.peers.get_mut(&id) {
                    peer.heard_at = peer.heard_at.max(at);
                }
            }
            leader.doubt_reading(replica, now);
        } else if let Some((_, at)) = heard.into_iter().find(|&(id, _)| self.leader() == Some(id)) {
            self.contact_at = self.contact_at.max(at);
            self.leader_heard_at = Some(self.contact_at);
            self.reset_election_timer(self.contact_at);
        }
    }
}

impl Replica {
    /// Whether the whole log is committed and durable, with an entry of the current term, and the configuration needs no timer.
    fn is_idle(&self) -> bool {
        let configuration = self.configuration();
        self.log.last() == (Position { term: self.hard_state.term, index: self.commit })
            && self.durability.persisted == self.durability.issued
            && configuration.change.is_none()
            && configuration.successions().next().is_none()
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
            && !self.peers.values().any(Progress::is_sent_snapshot)
            && !self.time_until_idle_entry(replica, now).is_zero()
    }
}
