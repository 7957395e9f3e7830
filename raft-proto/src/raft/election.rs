//! Elections (§5.2), the up-to-date check (§5.4.1) and pre-votes (dissertation §9.6). While a server hears from a
//! leader, it refuses votes (dissertation §4.2.3).
//!
//! Voters have priorities, too. They decide no vote: a voter of lower priority only waits longer before it campaigns.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Raft, RoleState, WriteId, quorum};
use crate::types::{MAX_TERM, Message, Position, ServerId, Term, Time, WallTime};

/// A server that was reported as removed asks again after this many election timeouts.
const TIMEOUTS_AFTER_REMOVAL: u32 = 20;

// ---- when to campaign ----

impl Raft {
    /// The first wait after a start, between a quarter and three quarters of an election timeout. It can be that short
    /// because early pre-votes are harmless: servers that hear a leader refuse them. The only voter of a group does not
    /// wait.
    pub(super) fn begin_election_timer(&mut self, now: Time) {
        let timeout = self.replica.options.election_timeout;
        let wait = timeout / 4 + self.random_wait(timeout / 2) + self.handicap();
        let is_alone = quorum::is_quorum(self.configuration(), |id| id == self.replica.id);
        self.election_at = if is_alone { now } else { now + wait };
    }

    /// Waits for a leader for a new random time, between one and two election timeouts (§5.2).
    pub(super) fn reset_election_timer(&mut self, now: Time) {
        let timeout = self.replica.options.election_timeout;
        self.election_at = now + (timeout + self.random_wait(timeout) + self.handicap());
    }

    /// How much longer this server waits than the voters of the highest priority: one election timeout for each
    /// priority above its own, at most three. A witness, a server with priority 0, and one whose disk is full or stuck wait four
    /// election timeouts longer.
    fn handicap(&self) -> Duration {
        let timeouts = match self.levels_above() {
            _ if !self.replica.can_write() || self.is_witness() => 4,
            0 => 0,
            _ if self.replica.priority_of(self.replica.id) == 0 => 4,
            levels => levels,
        };
        self.replica.options.election_timeout * timeouts
    }

    /// How many different priorities above its own the voters have, at most three. Its leader does not count: the wait is for
    /// the case that it is gone.
    pub(super) fn levels_above(&self) -> u32 {
        let own = self.replica.priority_of(self.replica.id);
        let others = self.configuration().voters().filter(|&id| self.leader() != Some(id));
        let above: BTreeSet<u8> =
            others.map(|id| self.replica.priority_of(id)).filter(|&priority| priority > own).collect();
        above.len().min(3) as u32
    }

    /// A random time below `bound`.
    pub(super) fn random_wait(&mut self, bound: Duration) -> Duration {
        let bound = u64::try_from(bound.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.random.u64(0..bound.max(1)))
    }

    /// Whether this server may campaign: a term is left, its log is intact, it has a vote, and enough voters have not
    /// reported that it was removed. Without those that have, it can win no election. One wrong report does not keep it from
    /// campaigning.
    ///
    /// It has a vote if the last committed configuration or any later one gives it one. So a server that its own log
    /// removes can still campaign until that is committed. It may be the only one that can bring that entry to the
    /// remaining voters (dissertation §4.2.2).
    pub fn may_campaign(&self) -> bool {
        if self.replica.is_raise_blocked {
            return false;
        }
        let (id, configurations) = (self.replica.id, &self.replica.configurations);
        let committed = configurations.partition_point(|&(at, _)| at <= self.replica.commit).saturating_sub(1);
        let votes = configurations[committed..].iter().any(|(_, configuration)| configuration.is_voter(id));
        votes
            && self.replica.damaged.is_empty()
            && self.has_quorum_without_reports()
            && self.replica.hard_state.term + 1 < MAX_TERM
    }

    /// Whether this server leads, or heard from a leader within the shortest election timeout. Then it grants no vote:
    /// the candidate would only depose a leader that works (dissertation §4.2.3).
    pub(super) fn is_leader_alive(&self, now: Time) -> bool {
        let timeout = self.replica.options.election_timeout;
        self.is_leader() || self.leader_heard_at.is_some_and(|heard| now.since(heard) < timeout)
    }
}

// ---- follower (Figure 4: the transitions to it) ----

impl Raft {
    /// Becomes a follower in `term`. A higher term than the current one is recorded, without a vote.
    pub(super) fn follow(&mut self, now: Time, term: Term, leader: Option<ServerId>) {
        if term > self.replica.hard_state.term {
            self.enter_term(term, None);
        }
        let was_leader = self.is_leader();
        self.fail_reads();
        self.role = RoleState::Follower { leader };
        if was_leader {
            self.contact_at = now;
            self.reset_election_timer(now);
        }
    }

    /// The election timer has run out, and the campaign must wait. A follower forgets its leader, which is silent.
    pub fn postpone_campaign(&mut self) {
        if let RoleState::Follower { leader } = &mut self.role {
            *leader = None;
        }
    }

    /// Enters a later term, although no message of that term is taken.
    pub fn skip_terms(&mut self, now: Time, term: Term) {
        self.follow(now, term, None);
    }

    /// Records a new term and this server's vote in it, and forgets what belongs to the term before. Returns the write id
    /// of the record.
    fn enter_term(&mut self, term: Term, vote: Option<ServerId>) -> WriteId {
        let write_id = self.replica.set_hard_state(term, vote);
        self.own_vote_pending = None;
        self.leader_heard_at = None;
        self.replica.durability.drop_acknowledgements();
        write_id
    }

    /// A server that loses its leadership cannot serve the reads that wait.
    fn fail_reads(&mut self) {
        if let Some((leader, replica)) = self.leading() {
            leader.fail_reads(replica);
        }
    }

    /// The leader of the current term was heard from.
    pub(super) fn hear_leader(&mut self, now: Time, from: ServerId) {
        let (id, term) = (self.replica.id, self.replica.hard_state.term);
        match self.role {
            RoleState::Leader(_) => panic!("two leaders in term {term}: {id} and {from}"),
            RoleState::Follower { leader: Some(leader) } => {
                assert!(leader == from, "two leaders in term {term}: {leader} and {from}");
            }
            _ => self.follow(now, term, Some(from)),
        }
        // A leader contacts only members, so reports of a removal were wrong.
        self.forget_removal();
        (self.leader_heard_at, self.contact_at, self.leader_parts) = (Some(now), now, 0);
        self.end_suspicion(now);
        self.reset_election_timer(now);
    }
}

// ---- pre-votes (dissertation §9.6) ----

impl Raft {
    /// The election timer ran out: asks the other voters whether they would vote for this server.
    pub(super) fn campaign(&mut self, now: Time) {
        self.reset_election_timer(now);
        let was_removed = self.was_removed(now);
        if was_removed || !self.may_campaign() {
            if was_removed {
                // The reports may be wrong. A question that the others refuse is harmless, if it is seldom.
                self.election_at = now + self.replica.options.election_timeout * TIMEOUTS_AFTER_REMOVAL;
            }
            // A server without a vote does not campaign. It only forgets the leader, which is silent.
            return self.follow(now, self.replica.hard_state.term, None);
        }
        if self.promise.is_in_force(now) {
            self.election_at = self.election_at.max(self.promise.until());
            return;
        }
        self.leader_heard_at = None;
        self.campaign_again_soon(now, false);
        self.role = RoleState::PreCandidate { granted: BTreeSet::from([self.replica.id]) };
        let campaign_term = self.replica.hard_state.term + 1;
        self.ask_voters(&Message::PreVote { campaign_term, last: self.replica.log.last() });
        self.count_pre_votes(now);
    }

    pub(super) fn on_pre_vote(&mut self, now: Time, from: ServerId, campaign_term: Term, last: Position) {
        let term = self.replica.hard_state.term;
        let has_leader = self.is_leader_alive(now) || self.promise.is_in_force(now);
        let granted = campaign_term > term && self.is_up_to_date(last) && !has_leader;
        if granted && self.steps_back_for(from, last) {
            self.role = RoleState::Follower { leader: None };
        }
        if !has_leader {
            self.campaign_for_newer_log(now, last);
        }
        self.replica.send(from, Message::PreVoteReply { term, campaign_term, granted });
    }

    /// Whether this server stops its own pre-vote for that of `from`, which ranks higher: by its log, then by its
    /// priority, then by its id. If both continued, both would become candidates and split the votes. The election
    /// timer continues, so this server soon asks again.
    fn steps_back_for(&self, from: ServerId, last: Position) -> bool {
        let (id, own_last) = (self.replica.id, self.replica.log.last());
        let rank = |last: Position, id| (last, self.replica.priority_of(id), id);
        matches!(self.role, RoleState::PreCandidate { .. }) && rank(last, from) > rank(own_last, id)
    }

    pub(super) fn on_pre_vote_reply(
        &mut self,
        now: Time,
        from: ServerId,
        term: Term,
        campaign_term: Term,
        granted: bool,
    ) {
        let current = self.replica.hard_state.term;
        if let RoleState::PreCandidate { granted: grants } = &mut self.role
            && granted
            && term <= current
            && campaign_term == current + 1
        {
            grants.insert(from);
            self.count_pre_votes(now);
        }
    }

    fn count_pre_votes(&mut self, now: Time) {
        if let RoleState::PreCandidate { granted } = &self.role
            && quorum::is_quorum(self.configuration(), |id| granted.contains(&id))
        {
            self.become_candidate(now, false);
        }
    }
}

// ---- votes (§5.2, §5.4.1) ----

impl Raft {
    /// Becomes a candidate: begins a new term, votes for itself and asks for votes (§5.2). `is_transfer`: the leader of
    /// the term before wants this server to lead.
    pub(super) fn become_candidate(&mut self, now: Time, is_transfer: bool) {
        self.reset_election_timer(now);
        self.campaign_again_soon(now, true);
        let term = self.replica.hard_state.term + 1;
        let write_id = self.enter_term(term, Some(self.replica.id));
        self.own_vote_pending = Some(write_id);
        // A quorum would vote for this server, or its leader wants it to lead: reports of its removal were wrong.
        self.forget_removal();
        self.replica.clocks.begin_term(now);
        self.role = RoleState::Candidate { granted: BTreeSet::new(), is_transfer };
        self.ask_voters(&Message::Vote { term, last: self.replica.log.last(), is_transfer });
    }

    /// Votes at most once in a term, for the first candidate whose log is up to date. Term and vote are one record, and
    /// the answer leaves when that is durable (§5.2, §5.4.1).
    pub(super) fn on_vote(&mut self, now: Time, from: ServerId, term: Term, last: Position, is_transfer: bool) {
        if self.promise.forbids_vote(now, term, is_transfer) {
            return;
        }
        let (current, clock) = (self.replica.hard_state, self.replica.clocks.own(now));
        if term < current.term {
            return self.replica.send(from, Message::VoteReply { term: current.term, granted: false, clock });
        }
        let vote_is_free = term > current.term || current.vote.is_none();
        let granted = self.is_up_to_date(last) && (vote_is_free || current.vote == Some(from));
        if term > current.term {
            self.enter_term(term, granted.then_some(from));
            self.follow(now, term, None);
        } else if granted && current.vote.is_none() {
            self.replica.set_hard_state(term, Some(from));
        }
        if granted {
            self.reset_election_timer(now);
        }
        self.replica.send(from, Message::VoteReply { term, granted, clock });
    }

    /// A candidate's log must be at least as up to date as the voter's: its last entry has a later term, or the same
    /// term and at least the same index (§5.4.1). [`Position`] has this order.
    fn is_up_to_date(&self, last: Position) -> bool {
        last >= self.replica.log.last()
    }

    pub(super) fn on_vote_reply(&mut self, now: Time, from: ServerId, term: Term, granted: bool, clock: WallTime) {
        if let RoleState::Candidate { granted: grants, .. } = &mut self.role
            && granted
            && term == self.replica.hard_state.term
        {
            grants.insert(from);
            self.replica.clocks.hear_vote(now, from, clock);
            self.count_votes(now);
        }
    }

    /// This server's vote for itself is durable, and counts from now on.
    pub(super) fn count_own_vote(&mut self, now: Time) {
        if let RoleState::Candidate { granted, .. } = &mut self.role {
            granted.insert(self.replica.id);
            self.count_votes(now);
        }
    }

    fn count_votes(&mut self, now: Time) {
        if let RoleState::Candidate { granted, .. } = &self.role
            && quorum::is_quorum(self.configuration(), |id| granted.contains(&id))
        {
            self.lead(now);
        }
    }
}

// ---- asking ----

impl Raft {
    fn ask_voters(&mut self, message: &Message) {
        let configuration = self.configuration().clone();
        let others = configuration.members.iter().map(|member| member.id).filter(|&id| id != self.replica.id);
        let voters: Vec<_> = others.filter(|&id| configuration.is_voter(id)).collect();
        for to in voters {
            self.replica.send(to, message.clone());
        }
    }

    /// The connection to a peer is new, or the one on which the peer answers. If this server asked it for a vote or a
    /// pre-vote, the question or the answer may be lost: it asks again.
    pub fn ask_again(&mut self, peer: ServerId) {
        let (term, last) = (self.replica.hard_state.term, self.replica.log.last());
        let message = match &self.role {
            RoleState::PreCandidate { granted } if !granted.contains(&peer) => {
                Message::PreVote { campaign_term: term + 1, last }
            }
            &RoleState::Candidate { ref granted, is_transfer } if !granted.contains(&peer) => {
                Message::Vote { term, last, is_transfer }
            }
            _ => return,
        };
        if self.configuration().is_voter(peer) {
            self.replica.send(peer, message);
        }
    }
}
