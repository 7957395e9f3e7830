//! Heartbeats (§5.2). They keep followers from campaigning, carry the commit index, and let the leader confirm its
//! leadership, which reads and leases rely on (`read.rs`, `lease.rs`).
//!
//! Heartbeats are sent in numbered *rounds*. A round consists of one heartbeat to each peer.

use std::time::Duration;

use super::progress::Progress;
use super::replica::Replica;
use super::{Leader, Raft, RoleState};
use crate::types::{AppendOutcome, HealthReport, Index, LogTime, Message, ServerId, Term, Time, WallTime};

/// Maximum number of consecutive fragments of large messages that can stand in for the heartbeats or replies queued
/// after them. Beyond this limit, the peer is assumed not to be sending anything to this group.
const MAX_PARTS: u8 = 16;

impl Leader {
    /// Sends a new heartbeat round. The next round is scheduled at a multiple of the heartbeat interval on the server's
    /// clock, rather than one interval from now, so that all groups led by this server send at the same time and their
    /// heartbeats share frames.
    pub(super) fn send_heartbeats(&mut self, replica: &mut Replica, now: Time) {
        self.last_round += 1;
        self.heartbeat_at = now.next_multiple(replica.options.heartbeat_interval);
        self.sent_rounds.sent(self.last_round, now, replica.options.election_timeout);
        let (term, round, log_time) = (replica.hard_state.term, self.last_round, self.log_time(replica, now));
        replica.set_log_time(now, log_time);

        let health = replica.health;
        for (&to, peer) in &mut self.peers {
            let commit = peer.commit_for_heartbeat(replica.commit);
            replica.send(to, Message::Heartbeat { term, round, commit, log_time, health });
        }
    }

    pub(super) fn on_heartbeat_reply(
        &mut self,
        replica: &mut Replica,
        now: Time,
        from: ServerId,
        (term, round): (Term, u64),
        (promise, clock): (Duration, WallTime),
        health: HealthReport,
    ) {
        if term != replica.hard_state.term {
            return;
        }
        let Some(peer) = self.peers.get_mut(&from) else { return };
        assert!(round <= self.last_round, "{from} confirmed a heartbeat round that was never started");

        (peer.heard_at, peer.parts) = (now, 0);
        peer.health = Some(health);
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
        leader_health: HealthReport,
    ) {
        let current = self.replica.hard_state.term;
        // Reply to a stale heartbeat with round 0, which does not confirm anything. The sender may since have become
        // leader of the current term and restarted its round numbers.
        let (mut confirmed, mut promise) = (0, Duration::ZERO);
        if term == current {
            self.hear_leader(now, from);
            self.replica.learn_commit(commit);
            self.replica.learn_log_time(now, log_time);
            (confirmed, promise) = (round, self.promise(now));
            (self.leader_health, self.reported_fitness) = (Some((term, leader_health)), self.replica.health.fitness);
        }

        let (clock, health) = (self.replica.clocks.own(now), self.replica.health);
        self.replica.send(from, Message::HeartbeatReply { term: current, round: confirmed, promise, clock, health });
    }

    /// Records that a fragment of a large message has arrived from a peer.
    ///
    /// On a slow link, heartbeats and their replies queue up after such a message. The fragment therefore counts as a
    /// sign of life, which keeps a follower from campaigning and a leader from stepping down. Reads and leases never
    /// rely on it. Call this at most once per heartbeat interval.
    pub fn hear_part(&mut self, now: Time, from: ServerId) {
        if let Some((leader, _)) = self.leading() {
            if let Some(peer) = leader.peers.get_mut(&from).filter(|peer| peer.parts < MAX_PARTS) {
                (peer.heard_at, peer.parts) = (now, peer.parts + 1);
            }
        } else if self.leader() == Some(from) && self.leader_parts < MAX_PARTS {
            self.leader_parts += 1;
            self.leader_heard_at = Some(now);
            self.reset_election_timer(now);
            self.contact_at = now;
            // The leader also needs to hear from this server. Round 0 does not confirm anything.
            let (term, promise) = (self.replica.hard_state.term, Duration::ZERO);
            let (clock, health) = (WallTime::UNKNOWN, self.replica.health);
            self.replica.send(from, Message::HeartbeatReply { term, round: 0, promise, clock, health });
        }
    }

    /// Whether a message has no effect other than triggering a reply and postponing deadlines. This applies to:
    ///
    /// - a heartbeat from the known leader that does not advance the commit index,
    /// - a heartbeat reply that no read is waiting for, and
    /// - an acknowledgment of entries that are already committed.
    pub fn is_routine(&self, from: ServerId, message: &Message) -> bool {
        let current = self.replica.hard_state.term;
        match (message, &self.role) {
            (Message::Heartbeat { term, commit, .. }, RoleState::Follower { leader }) => {
                // A heartbeat is not routine if it refutes a removal report, provides the first log time, or lets this
                // server report a change in its fitness.
                let is_news =
                    self.removal.exist() || self.replica.knows_time_since.is_none() || !self.is_fitness_reported();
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
                    peer.is_replicating()
                        && peer.next > self.replica.log.last().index
                        && peer.commit_wanted <= peer.commit_sent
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
