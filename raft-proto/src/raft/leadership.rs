//! Becoming leader (§5.2, §8), the leader's periodic work, and stepping down.
//!
//! A leader steps down when:
//!
//! - it sees a higher term (§5.1),
//! - it loses contact with a quorum (dissertation §6.2),
//! - its disk is stuck or a corrupted entry blocks it, and no voter takes over (`transfer.rs`),
//! - it is a witness, and no full voter takes over (`transfer.rs`),
//! - too many voters do not support an upgrade in its log (`upgrade.rs`),
//! - it is removed or demoted (§6), or
//! - its state machine has diverged from the majority (`Raft::resign` in `transfer.rs`).

use super::lease::SentRounds;
use super::membership::ChangeState;
use super::progress::Progress;
use super::read::Reads;
use super::replica::Replica;
use super::witness::Witnesses;
use super::{Leader, Raft, RoleState, StepDown, quorum};
use crate::types::{Entry, EntryKind, LogTime, Reading, ServerId, Time};

impl Raft {
    /// Becomes leader and appends a no-op entry. Committing the no-op also commits the entries from earlier terms
    /// (§5.4.2, §8).
    pub(super) fn become_leader(&mut self, now: Time) {
        let replica = &mut self.replica;
        let mut leader = Leader::new(replica, now);
        if let RoleState::Candidate { granted, .. } = &self.role {
            leader.note_voters(replica, now, granted);
        }

        let no_op = leader.no_op_with_reading(replica, now);
        let no_op = replica.next_entries(leader.log_time(replica, now), vec![no_op]);
        leader.append(replica, no_op);
        leader.choose_log_start(replica);
        leader.send_heartbeats(replica, now);
        self.role = RoleState::Leader(Box::new(leader));
    }
}

impl Leader {
    /// Creates the leader state for a new term, with no knowledge of the peers' logs and no operation in progress.
    fn new(replica: &Replica, now: Time) -> Self {
        let last = replica.log.last().index;
        let freed_through = replica.commit.min(replica.durability.durable());
        let members = replica.configuration().members.iter().filter(|member| member.id != replica.id);
        let peers = members.map(|member| (member.id, Progress::new(now, last + 1, member.is_witness)));

        Self {
            peers: peers.collect(),
            first_of_term: last + 1,
            last_request: 0,
            last_round: 0,
            heartbeat_at: now,
            sent_rounds: SentRounds::default(),
            is_lease_void: false,
            change: ChangeState::default(),
            transfer: None,
            no_transfer_before: now,
            failed_transfers: 0,
            failed_target: None,
            check_quorum_at: now + replica.options.election_timeout,
            log_time_origin: (replica.log_time(now).min(replica.latest_log_time()), now),
            uncommitted_bytes: replica.log.cost_bytes(freed_through + 1, last),
            freed_through,
            reads: Reads::default(),
            last_reading: (Reading::ANY, LogTime(0)),
            has_doubted: false,
            is_reading_due: false,
            skip_to: Reading::ANY.earliest,
            evaluating: Default::default(),
            last_tick_or_no_op: 0,
            witnesses: Witnesses::default(),
        }
    }

    /// Appends new entries. They are sent with the next flush.
    pub(super) fn append(&mut self, replica: &mut Replica, entries: Vec<Entry>) {
        if let Some(first) = entries.first() {
            assert!(
                first.first_format() <= replica.versions().format,
                "an entry must not be appended before its format is committed"
            );
            self.note_step(replica, first.log_time);
        }
        // Nothing follows a tick or a no-op in the same call.
        if let Some(last) = entries.last().filter(|last| last.kind.is_tick() || last.kind == EntryKind::NoOp) {
            (self.last_tick_or_no_op, self.evaluating.is_tick_waiting) = (last.index, false);
        }
        self.uncommitted_bytes += entries.iter().map(Entry::cost_bytes).sum::<usize>();
        replica.append(entries);
    }

    /// When [`Leader::tick`] must next be called.
    pub(super) fn deadline(&self, replica: &Replica) -> Time {
        let retry = self.peers.values().map(|peer| peer.deadline(replica.options.election_timeout)).min();
        let retry = retry.unwrap_or(Time::NEVER).min(self.witnesses.deadline(replica));
        self.heartbeat_at.min(retry).min(self.tick_deadline(replica))
    }

    /// Handles all of the leader's timeouts.
    pub(super) fn tick(&mut self, replica: &mut Replica, now: Time) -> Result<(), StepDown> {
        self.check_disk(replica, now)?;
        let is_heartbeat_due = now >= self.heartbeat_at;
        if is_heartbeat_due {
            self.check_quorum(replica, now)?;
        }

        self.retry_silent_peers(replica, now);
        if is_heartbeat_due {
            self.change.note_commit(replica.commit);
            self.append_idle_entry(replica, now);
            self.refresh_reading(replica, now);
            self.append_trial(replica, now);
            self.send_heartbeats(replica, now);
            let is_reserved = self.evaluating.is_reserved;
            self.evaluating.is_upkeep_due = is_reserved;
            if !is_reserved {
                self.advance_change(replica, now)?;
                self.advance_replacement(replica, now);
            }
            self.repeat_transfer(replica, now);
            self.transfer_if_unfit(replica, now);
            if !is_reserved {
                self.return_leadership(replica, now);
            }
            self.transfer_from_witness(replica, now)?;
            self.choose_log_start(replica);
        }

        self.append_tick(replica, now);
        Ok(())
    }

    /// Steps down if a quorum has not responded, because this leader may have been replaced (dissertation §6.2). The
    /// check runs once per election timeout and coincides with a heartbeat, because a dedicated timer would wake an
    /// idle server.
    fn check_quorum(&mut self, replica: &Replica, now: Time) -> Result<(), StepDown> {
        if now < self.check_quorum_at {
            return Ok(());
        }
        self.check_quorum_at = now + replica.options.election_timeout;
        if self.hears_quorum(replica, now) { Ok(()) } else { Err(StepDown) }
    }

    /// Whether a quorum has responded within the last election timeout.
    fn hears_quorum(&self, replica: &Replica, now: Time) -> bool {
        let is_responsive = |peer: &Progress| now.since(peer.heard_at) < replica.options.election_timeout;
        self.agreed(replica, 1, |peer| is_responsive(peer).into()) == 1
    }

    /// Whether this leader has lost contact with a quorum before committing anything in its term.
    pub(super) fn has_failed_to_start(&self, replica: &Replica, now: Time) -> bool {
        replica.commit < self.first_of_term && !self.hears_quorum(replica, now)
    }

    /// The highest value that a quorum has reached. `own` is the leader's value, and `of` returns a peer's value.
    ///
    /// A peer that has lost data never counts toward a quorum, and replication to it stops for the rest of the term.
    pub(super) fn agreed(&self, replica: &Replica, own: u64, of: impl Fn(&Progress) -> u64) -> u64 {
        quorum::agreed_value(replica.configuration(), |id| match self.peers.get(&id) {
            None if id == replica.id => own,
            Some(peer) if !peer.has_lost_data() => of(peer),
            _ => 0,
        })
    }

    /// Whether `id` has responded within the last election timeout. Always true for the leader itself.
    pub(super) fn is_responsive(&self, replica: &Replica, now: Time, id: ServerId) -> bool {
        match self.peers.get(&id) {
            Some(peer) => now.since(peer.heard_at) < replica.options.election_timeout,
            None => id == replica.id,
        }
    }
}
