//! An early election when the leader is known to be dead (ours).
//!
//! The layers above may learn that a process died: its connection closed, and a new connection was refused or reached a
//! later start of the same directory. A follower that learns this of its leader campaigns soon. It also no longer
//! refuses votes because a leader seems alive, until it hears from a leader again. An election still needs a majority:
//! if one server is wrong about the death, the others still hear the leader and refuse.
//!
//! Followers learn of a death at different moments. One that asks too early is refused by others that still rely on the
//! dead leader. So it asks again and again for an election timeout, which is harmless: pre-votes change nothing. The
//! wait doubles each time it becomes a candidate, so a slow vote can still be won.

use std::time::Duration;

use super::{Raft, RoleState};
use crate::types::{ServerId, Term, Time};

/// The last leader that was reported dead. One leader is suspected once in its term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Suspicion {
    term: Term,
    leader: ServerId,
    /// Until then this server campaigns at short intervals. Hearing from a leader ends it.
    until: Time,
    /// Waits are random times below about this, so that two servers seldom campaign at once.
    spread: Duration,
}

impl Raft {
    /// The process of `peer` died. If it leads this term, this server campaigns within `spread`, which should be
    /// several times as long as a vote takes. Returns whether it will.
    pub fn leader_died(&mut self, now: Time, peer: ServerId, spread: Duration) -> bool {
        let term = self.replica.hard_state.term;
        let is_known = self.suspicion.is_some_and(|it| (it.term, it.leader) == (term, peer));
        // With leases, followers have promised to wait, also for a dead leader.
        let has_leases = !self.configuration().settings.lease.is_zero();
        if !matches!(self.role, RoleState::Follower { leader: Some(leader) } if leader == peer)
            || is_known
            || has_leases
        {
            return false;
        }
        let timeout = self.replica.options.election_timeout;
        let spread = spread.min(timeout);
        self.suspicion = Some(Suspicion { term, leader: peer, until: now + timeout, spread });
        self.leader_heard_at = None;
        // Voters of lower priority wait longer. Those of priority 0 keep their usual time, unless all have that
        // priority. So do witnesses, and servers whose disk is full.
        let levels = self.levels_above();
        self.role = RoleState::Follower { leader: None };
        let is_able = self.replica.can_write() && !self.is_witness();
        if is_able && (levels == 0 || self.replica.priority_of(self.replica.id) > 0) {
            let wait = spread * levels + self.random_wait(spread);
            self.election_at = self.election_at.min(now + wait);
        }
        true
    }

    /// This server has begun a pre-vote, or a vote (`is_candidate`). If the leader is known to be dead, the next
    /// campaign follows soon.
    pub(super) fn campaign_again_soon(&mut self, now: Time, is_candidate: bool) {
        let Some(suspicion) = self.suspicion.as_mut().filter(|it| now < it.until) else { return };
        if is_candidate {
            suspicion.spread *= 2;
        }
        let spread = suspicion.spread;
        let wait = spread / 2 + self.random_wait(spread);
        self.election_at = self.election_at.min(now + wait);
    }

    /// The last leader that was reported dead, and its term.
    pub fn dead_leader(&self) -> Option<(Term, ServerId)> {
        self.suspicion.map(|suspicion| (suspicion.term, suspicion.leader))
    }

    /// A leader was heard from: the next campaign waits its usual time.
    pub(super) fn end_suspicion(&mut self, now: Time) {
        if let Some(suspicion) = &mut self.suspicion {
            suspicion.until = suspicion.until.min(now);
        }
    }
}
