//! Why this server campaigns. People ask that after every change of the leader, and nothing decides by it.

use crate::raft::Raft;
use crate::types::{ElectionReason, Role, ServerId, Term};

/// What this server remembers of the leaders of a group.
#[derive(Debug, Default)]
pub(crate) struct Elections {
    /// The last leader that it knew, and the term of that leader.
    last_leader: Option<(Term, ServerId)>,
    /// Why it last became a candidate.
    reason: Option<ElectionReason>,
}

impl Elections {
    /// The role, the term or the leader has changed. If this server is a candidate or the leader now, returns why.
    pub(crate) fn note(&mut self, raft: &Raft) -> Option<ElectionReason> {
        match raft.role() {
            Role::Candidate => self.reason = Some(self.reason_of_candidate(raft)),
            Role::Leader => (),
            Role::Bootstrapping | Role::Follower | Role::PreCandidate => self.reason = None,
        }
        if let Some(leader) = raft.leader() {
            self.last_leader = Some((raft.hard_state().term, leader));
        }
        self.reason
    }

    fn reason_of_candidate(&self, raft: &Raft) -> ElectionReason {
        match self.last_leader {
            _ if raft.is_transfer_candidate() => ElectionReason::Transfer,
            None => ElectionReason::Start,
            Some((_, leader)) if leader == raft.id() => ElectionReason::SteppedDown,
            Some((term, leader)) if raft.dead_leader() == Some((term, leader)) => ElectionReason::LeaderDied(leader),
            Some((_, leader)) => ElectionReason::LeaderSilent(leader),
        }
    }
}
