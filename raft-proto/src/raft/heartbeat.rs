//! Heartbeats (§5.2). They keep followers from campaigning, carry the commit index, and confirm to the leader that it
//! still leads: reads and leases rely on that (`read.rs`, `lease.rs`).
//!
//! A leader numbers its heartbeats in *rounds*: one round is one heartbeat to each peer.

use std::time::Duration;

use super::progress::Progress;
use super::replica::Replica;
use super::{Leader, Raft, RoleState};
use crate::types::{AppendOutcome, Index, LogTime, Message, ServerId, Term, Time, WallTime};

/// So many parts of long messages count in place of the heartbeats or answers that wait behind them. After that, the peer
/// has nothing to say to this group.
const MOST_PARTS: u8 = 16;

impl Leader {
    /// Sends a new round. The next one is due at a multiple of the heartbeat interval by the server's clock, not one
    /// interval from now. So the leaders of all groups at one server send at the same moment, and their heartbeats
    /// share frames.
    pub(super) fn send_heartbeats(&mut self, replica: &mut Replica, now: Time) {
        self.last_round += 1;
        self.heartbeat_at = now.next_multiple(replica.options.heartbeat_interval);
        self.sent_rounds.sent(self.last_round, now, replica.options.election_timeout);
        let (term, round, log_time) = (replica.hard_state.term, self.last_round, self.log_time(replica, now));
        replica.set_log_time(now, log_time);
        for (&to, peer) in &mut self.peers {
            let commit = peer.tell_commit(replica.commit);
            replica.send(to, Message::Heartbeat { term, round, commit, log_time });
        }
    }

    pub(super) fn on_heartbeat_reply(
        &mut self,
        replica: &mut Replica,
        now: Time,
        from: ServerId,
        (term, round): (Term, u64),
        promise: Duration,
        clock: WallTime,
    ) {
        if term != replica.hard_state.term {
            return;
        }
        let Some(peer) = self.peers.get_mut(&from) else { return };
        assert!(round <= self.last_round, "{from} confirmed a round that was never opened");
        (peer.heard_at, peer.parts) = (now, 0);
        peer.confirmed_round = peer.confirmed_round.max(round);
        self.renew_lease(from, round, promise);
        self.release_reads(replica);
        if let Some(asked_at) = self.sent_rounds.sent_at(round) {
            replica.clocks.hear(now, from, clock, asked_at);
        }
    }
}

impl Raft {
    pub(super) fn on_heartbeat(
        &mut self,
        now: Time,
        from: ServerId,
        (term, round): (Term, u64),
        commit: Index,
        log_time: LogTime,
    ) {
        let current = self.replica.hard_state.term;
        // Round 0 confirms nothing: the sender of an old heartbeat may by now lead the current term, with new rounds.
        let (mut confirmed, mut promise) = (0, Duration::ZERO);
        if term == current {
            self.hear_leader(now, from);
            self.replica.learn_commit(commit);
            self.replica.learn_log_time(now, log_time);
            (confirmed, promise) = (round, self.promise(now));
        }
        let clock = self.replica.clocks.own(now);
        self.replica.send(from, Message::HeartbeatReply { term: current, round: confirmed, promise, clock });
    }

    /// A part of a long message has arrived from a peer. Over a slow link, heartbeats and their answers wait behind it. So it
    /// shows that the peer is alive: a follower does not campaign, and a leader does not step down. No read and no lease
    /// relies on it. Call this at most once in a heartbeat interval.
    pub fn hear_part(&mut self, now: Time, from: ServerId) {
        if let Some((leader, _)) = self.leading() {
            if let Some(peer) = leader.peers.get_mut(&from).filter(|peer| peer.parts < MOST_PARTS) {
                (peer.heard_at, peer.parts) = (now, peer.parts + 1);
            }
        } else if self.leader() == Some(from) && self.leader_parts < MOST_PARTS {
            self.leader_parts += 1;
            self.leader_heard_at = Some(now);
            self.reset_election_timer(now);
            self.contact_at = now;
            // The leader must hear from this server, too. Round 0 confirms nothing.
            let (term, promise) = (self.replica.hard_state.term, Duration::ZERO);
            self.replica.send(from, Message::HeartbeatReply { term, round: 0, promise, clock: WallTime::UNKNOWN });
        }
    }

    /// Whether nothing follows from a message but an answer and later deadlines: a heartbeat of the known leader without
    /// news of a commit, the answer to a heartbeat for which no read waits, or a peer's acknowledgement of entries that
    /// are committed already.
    pub fn is_routine(&self, from: ServerId, message: &Message) -> bool {
        let current = self.replica.hard_state.term;
        match (message, &self.role) {
            (Message::Heartbeat { term, commit, .. }, RoleState::Follower { leader }) => {
                // A report of removal that is refuted is news, and so is the first log time.
                let is_news = self.removal.exist() || self.replica.knows_time_since.is_none();
                *term == current && *leader == Some(from) && *commit <= self.replica.commit && !is_news
            }
            (Message::HeartbeatReply { term, .. }, RoleState::Leader(leader)) => {
                *term == current && leader.reads.in_round.is_empty()
            }
            (
                Message::AppendReply { term, outcome: AppendOutcome::Matched { through }, .. },
                RoleState::Leader(leader),
            ) => {
                let is_steady =
                    leader.transfer.is_none() && self.configuration().change.is_none() && !self.is_witness();
                let needs_nothing = |peer: &Progress| {
                    peer.is_replicated()
                        && peer.next > self.replica.log.last().index
                        && peer.commit_wanted <= peer.commit_told
                };
                *term == current
                    && *through <= self.replica.commit
                    && is_steady
                    && leader.peers.get(&from).is_some_and(needs_nothing)
            }
            _ => false,
        }
    }
}
