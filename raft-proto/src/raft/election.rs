//! Elections (§5.2), the up-to-date check (§5.4.1) and pre-votes (dissertation §9.6). A server that has recently heard
//! from a leader does not grant votes (dissertation §4.2.3).
//!
//! Voters also have priorities. Priorities never affect whether a vote is granted: a lower-priority voter just waits
//! longer before it campaigns.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Raft, RoleState, WriteId, quorum};
use crate::types::{MAX_TERM, Message, Position, Priority, ServerId, Term, Time, WallTime};

/// The number of election timeouts that a server waits before campaigning again after it was told of its removal.
const TIMEOUTS_AFTER_REMOVAL: u32 = 20;

/// The maximum [`Raft::campaign_delay`], in election timeouts.
const MAX_DELAY_TIMEOUTS: u32 = 4;

// ---- when to campaign ----

impl Raft {
    /// Starts the first election timer after startup, at one quarter to three quarters of an election timeout. The
    /// short delay is harmless because servers that are in contact with a leader reject pre-votes. A group's only voter
    /// campaigns immediately.
    pub(super) fn begin_election_timer(&mut self, now: Time) {
        let timeout = self.replica.options.election_timeout;
        let wait = timeout / 4 + self.random_wait(timeout / 2) + self.campaign_delay();
        let is_alone = quorum::is_quorum(self.configuration(), |id| id == self.replica.id);
        self.election_at = if is_alone { now } else { now + wait };
    }

    /// Restarts the election timer with a random duration between one and two election timeouts (§5.2).
    pub(super) fn reset_election_timer(&mut self, now: Time) {
        let timeout = self.replica.options.election_timeout;
        self.election_at = now + (timeout + self.random_wait(timeout) + self.campaign_delay());
    }

    /// Postpones the election timer until every other voter's has expired. A server whose round trip exceeds the
    /// election timeout can win an election but cannot lead, and each attempt resets the other voters' timers.
    pub(super) fn yield_next_election(&mut self) {
        self.election_at = self.election_at + self.replica.options.election_timeout * (MAX_DELAY_TIMEOUTS + 2);
    }

    /// The extra delay before this server campaigns, relative to the highest-priority voters: one election timeout for
    /// each priority level above its own, up to three. The delay is four election timeouts for a witness, a server
    /// whose disk is full or stuck, and an outranked server with [`Priority::LAST`].
    fn campaign_delay(&self) -> Duration {
        let timeouts = match self.levels_above() {
            _ if !self.replica.can_write() || self.is_witness() => MAX_DELAY_TIMEOUTS,
            0 => 0,
            _ if self.replica.priority_of(self.replica.id) == Priority::LAST => MAX_DELAY_TIMEOUTS,
            levels => levels,
        };
        self.replica.options.election_timeout * timeouts
    }

    /// The number of distinct voter priorities above this server's, capped at three. The current leader is excluded,
    /// because the delay only matters once the leader is gone.
    pub(super) fn levels_above(&self) -> u32 {
        let own = self.replica.priority_of(self.replica.id);
        let others = self.configuration().voters().filter(|&id| self.leader() != Some(id));
        let above: BTreeSet<Priority> =
            others.map(|id| self.replica.priority_of(id)).filter(|&priority| priority > own).collect();
        above.len().min(3) as u32
    }

    /// A random duration shorter than `bound`.
    pub(super) fn random_wait(&mut self, bound: Duration) -> Duration {
        let bound = u64::try_from(bound.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.random.u64(0..bound.max(1)))
    }

    /// Whether this server may campaign. All of the following must hold:
    ///
    /// - It is a voter, its log is not corrupted, and it is not waiting for the first snapshot.
    /// - Its log has reached its floor, so that it may vote for itself (`rejoining.rs`).
    /// - The term numbers are not exhausted, and no upgrade blocks the server (`upgrade.rs`).
    /// - The voters that have not reported its removal form a quorum, because it could not win otherwise. A single
    ///   incorrect report therefore does not prevent it from campaigning.
    ///
    /// The server counts as a voter if it is one in the last committed configuration or any later one. A server whose
    /// log contains its own removal can thus campaign until the removal is committed, because it may be the only server
    /// that can replicate that entry to the remaining voters (dissertation §4.2.2).
    pub fn may_campaign(&self) -> bool {
        if self.replica.is_upgrade_blocked {
            return false;
        }
        if self.awaits_first_snapshot() {
            return false;
        }
        if self.is_below_floor() {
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

    /// Whether this server is the leader or has heard from one within the minimum election timeout. If so, it does not
    /// grant votes, because the candidate would only depose a healthy leader (dissertation §4.2.3).
    pub(super) fn is_leader_alive(&self, now: Time) -> bool {
        let timeout = self.replica.options.election_timeout;
        self.is_leader() || self.leader_heard_at.is_some_and(|heard| now.since(heard) < timeout)
    }
}

// ---- transitions to follower (Figure 4) ----

impl Raft {
    /// Becomes a follower in `term`. If `term` is higher than the current term, it is persisted with no vote.
    pub(super) fn become_follower(&mut self, now: Time, term: Term, leader: Option<ServerId>) {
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

    /// Called when the election timer has expired but the campaign has to wait. A follower forgets its unresponsive
    /// leader.
    pub fn postpone_campaign(&mut self) {
        if let RoleState::Follower { leader } = &mut self.role {
            *leader = None;
        }
    }

    /// Advances to a later term without processing a message from that term.
    pub fn skip_terms(&mut self, now: Time, term: Term) {
        self.become_follower(now, term, None);
    }

    /// Persists a new term and this server's vote in it, and clears the state of the previous term. Returns the
    /// record's write ID.
    fn enter_term(&mut self, term: Term, vote: Option<ServerId>) -> WriteId {
        let write_id = self.replica.set_hard_state(term, vote);
        self.own_vote_pending = None;
        self.leader_heard_at = None;
        self.replica.durability.drop_acknowledgements();
        write_id
    }

    /// Fails all pending reads, which a server cannot serve once it has lost leadership.
    fn fail_reads(&mut self) {
        if let Some((leader, replica)) = self.leading() {
            leader.fail_reads(replica);
        }
    }

    /// Records contact from the leader of the current term.
    pub(super) fn hear_leader(&mut self, now: Time, from: ServerId) {
        let (id, term) = (self.replica.id, self.replica.hard_state.term);
        match self.role {
            RoleState::Leader(_) => panic!("two leaders in term {term}: {id} and {from}"),
            RoleState::Follower { leader: Some(leader) } => {
                assert!(leader == from, "two leaders in term {term}: {leader} and {from}");
            }
            _ => self.become_follower(now, term, Some(from)),
        }

        // A leader only contacts members, so any reports of this server's removal were wrong.
        self.forget_removal();
        (self.leader_heard_at, self.contact_at, self.leader_parts) = (Some(now), now, 0);
        self.end_suspicion(now);
        self.reset_election_timer(now);
    }
}

// ---- pre-votes (dissertation §9.6) ----

impl Raft {
    /// Starts a pre-vote when the election timer expires, asking the other voters whether they would vote for this
    /// server.
    pub(super) fn campaign(&mut self, now: Time) {
        self.reset_election_timer(now);
        let was_removed = self.was_removed(now);
        if was_removed || !self.may_campaign() {
            if was_removed {
                // The reports may be wrong, so retry later. An occasional rejected pre-vote is harmless.
                self.election_at = now + self.replica.options.election_timeout * TIMEOUTS_AFTER_REMOVAL;
            } else {
                self.ask_if_removed();
            }
            // This server cannot campaign, so it only forgets the unresponsive leader.
            return self.become_follower(now, self.replica.hard_state.term, None);
        }

        if self.promise.is_in_force(now) {
            self.election_at = self.election_at.max(self.promise.until());
            return;
        }

        self.leader_heard_at = None;
        self.campaign_again_soon(now, false);
        self.role = RoleState::PreCandidate { granted: BTreeSet::from([self.replica.id]) };
        let campaign_term = self.replica.hard_state.term + 1;
        self.send_to_voters(&Message::PreVote { campaign_term, last: self.replica.log.last() });
        self.count_pre_votes(now);
    }

    pub(super) fn on_pre_vote(&mut self, now: Time, from: ServerId, campaign_term: Term, last: Position) {
        let term = self.replica.hard_state.term;
        let has_leader = self.is_leader_alive(now) || self.promise.is_in_force(now);
        let granted = campaign_term > term && self.is_up_to_date(last) && !has_leader;

        if granted && self.yields_pre_vote_to(from, last) {
            self.role = RoleState::Follower { leader: None };
        }
        if !has_leader {
            self.campaign_for_newer_log(now, last);
        }
        self.replica.send(from, Message::PreVoteReply { term, campaign_term, granted });
    }

    /// Whether this server should abandon its own pre-vote because `from` ranks higher, comparing log, then priority,
    /// then ID. If both continued, both would become candidates and split the vote. The election timer keeps running,
    /// so this server retries soon.
    fn yields_pre_vote_to(&self, from: ServerId, last: Position) -> bool {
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
    /// Becomes a candidate: starts a new term, votes for itself and requests votes (§5.2). `is_transfer` means that the
    /// previous term's leader is transferring leadership to this server.
    pub(super) fn become_candidate(&mut self, now: Time, is_transfer: bool) {
        self.reset_election_timer(now);
        self.campaign_again_soon(now, true);
        let term = self.replica.hard_state.term + 1;
        let write_id = self.enter_term(term, Some(self.replica.id));
        self.own_vote_pending = Some(write_id);

        // This server won a pre-vote or is a transfer target, so any reports of its removal were wrong.
        self.forget_removal();
        self.replica.clocks.begin_term(now);
        self.role = RoleState::Candidate { granted: BTreeSet::new(), is_transfer };
        self.send_to_voters(&Message::Vote { term, last: self.replica.log.last(), is_transfer });
    }

    /// Handles RequestVote. A server votes at most once per term, for the first candidate whose log is up to date. The
    /// term and vote are written as one record, and the reply is held until that record is durable (§5.2, §5.4.1).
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
            self.become_follower(now, term, None);
        } else if granted && current.vote.is_none() {
            self.replica.set_hard_state(term, Some(from));
        }

        if granted {
            self.reset_election_timer(now);
        }
        self.replica.send(from, Message::VoteReply { term, granted, clock });
    }

    /// Whether a candidate's log is at least as up to date as this server's: its last entry has a later term, or the
    /// same term and at least the same index (§5.4.1). [`Position`] implements this ordering.
    fn is_up_to_date(&self, last: Position) -> bool {
        last >= self.replica.log.last() && last >= self.replica.floor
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

    /// Counts this server's vote for itself, now that the vote is durable.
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
            self.become_leader(now);
        }
    }
}

// ---- sending vote requests ----

impl Raft {
    pub(super) fn send_to_voters(&mut self, message: &Message) {
        let configuration = self.configuration().clone();
        let others = configuration.members.iter().map(|member| member.id).filter(|&id| id != self.replica.id);
        let voters: Vec<_> = others.filter(|&id| configuration.is_voter(id)).collect();
        for to in voters {
            self.replica.send(to, message.clone());
        }
    }

    /// Resends an outstanding vote or pre-vote request to `peer`. Call this when a connection to or from the peer is
    /// established, because the request or its reply may have been lost.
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
