//! The Raft protocol for a single group, implemented as a deterministic state machine without I/O.
//!
//! The caller feeds events to a [`Raft`]: a message arrived, time passed, a record became durable, or a command was
//! proposed. [`Raft`] responds with [`Effect`]s that tell the caller what to write, send or restore. It never blocks
//! and does not use clocks, files, sockets or threads. The current time is passed in as an argument, and
//! [`Raft::deadline`] returns when to call [`Raft::tick`] next. This module must remain independent of other groups,
//! the application, and the disk and wire formats.
//!
//! # Terminology
//!
//! Section and figure numbers refer to the extended Raft paper, "In Search of an Understandable Consensus Algorithm"
//! (Ongaro and Ousterhout, 2014). "Dissertation" refers to Ongaro's "Consensus: Bridging Theory and Practice". Three
//! terms used throughout this module are not defined in the paper:
//!
//! - A *write ID* is the sequence number of a record written to disk.
//! - A *round* consists of one heartbeat to each peer.
//! - *Log time* is the group's replicated clock. The leader stamps it on every entry, and it never decreases.
//!
//! # Where to start
//!
//! Start with Figure 2 of the paper. The state on all servers corresponds to `Replica` (`replica.rs`), and the state
//! on leaders to `Leader` (in this file), which has one `Progress` per peer. The rules are organized by file:
//!
//! | Topic | File |
//! |---|---|
//! | Elections, one vote per term, the up-to-date check (§5.2, §5.4.1) | `election.rs` |
//! | Pre-votes (dissertation §9.6) and leader stickiness (dissertation §4.2.3) | `election.rs` |
//! | Becoming leader and stepping down (§5.2, §8; dissertation §6.2) | `leadership.rs` |
//! | Heartbeats (§5.2) | `heartbeat.rs` |
//! | Log time | `log_time.rs` |
//! | Wall time that all replicas agree on (extension) | `wall_time.rs` |
//! | Ticks, which wake the state machine at its deadline (extension) | `ticks.rs` |
//! | Running commands on the leader before they are appended (extension) | `evaluation.rs` |
//! | AppendEntries on the leader: sending entries and handling replies (§5.3) | `replication.rs` |
//! | Per-peer replication state: probe, replicate, snapshot (§5.3) | `progress.rs` |
//! | AppendEntries on a follower: consistency check, truncation only on conflict (§5.3) | `append.rs` |
//! | The commit index and the current-term restriction (§5.4.2, Figure 8) | `commit.rs` |
//! | Delivering entries to the state machine (§5.3) | `apply.rs` |
//! | Holding messages until the records they depend on are durable (Figure 2) | `durability.rs` |
//! | Linearizable reads (dissertation §6.4) | `read.rs` |
//! | Lease reads (dissertation §6.4.1) | `lease.rs` |
//! | Membership changes (§6; dissertation chapter 4) | `membership.rs`, `joint.rs` |
//! | Replacing a member with an empty server of the same name (extension) | `replacement.rs` |
//! | How a server learns of its own removal | `removal.rs` |
//! | Discarding the log and joining again (extension) | `rejoining.rs` |
//! | Leadership transfer (dissertation §3.10) | `transfer.rs` |
//! | Keeping leadership away from slow members (extension) | `fitness.rs` |
//! | Snapshots and compaction (§7) | `snapshot.rs` |
//! | Starting a group from existing data (extension) | `first_snapshot.rs` |
//! | Repairing corrupted log entries (Alagappan et al., FAST 2018) | `repair.rs` |
//! | Simple and joint quorums (§5.1, §6) | `quorum.rs` |
//! | Early elections when the leader is known to be down (extension) | `suspicion.rs` |
//! | Suspending heartbeats in idle groups (extension) | `quiescence.rs` |
//! | Witnesses: voters without a state machine (dissertation §11.7.2) | `witness.rs` |
//! | Upgrading a group's format and version (extension) | `upgrade.rs` |
//!
//! The remaining files do not contain protocol rules. `log.rs` keeps terms and recent entries in memory, `clocks.rs`
//! stores wall clock reports, `options.rs` and `effect.rs` define the input and output types, and `status.rs`
//! provides accessors.

mod append;
mod apply;
mod clocks;
mod commit;
mod durability;
mod effect;
mod election;
mod evaluation;
mod first_snapshot;
mod fitness;
mod heartbeat;
mod joint;
mod leadership;
mod lease;
mod log;
mod log_time;
mod membership;
mod options;
mod progress;
mod quiescence;
mod quorum;
mod read;
mod rejoining;
mod removal;
mod repair;
mod replacement;
mod replica;
mod replication;
mod snapshot;
mod status;
mod suspicion;
#[cfg(test)]
mod tests;
mod ticks;
mod transfer;
mod upgrade;
mod wall_time;
mod witness;

use std::collections::{BTreeMap, BTreeSet};

pub use durability::WriteId;
pub use effect::{ChangeEnd, Effect, Persist, TransferEnd};
pub use evaluation::Reservation;
pub use joint::{Directories, Directory, id_in_use};
pub use lease::Lease;
pub use log_time::MAX_PAUSE;
pub use membership::ChangeRefusal;
pub use options::{Options, Restored};
pub use progress::Capacity;
pub use rejoining::ConfirmedRemoval;
pub use replica::configuration_in;
pub use snapshot::{FOR_REPAIR, Offer, SNAPSHOT_STALL_TIMEOUTS};
pub use transfer::TransferRefusal;
pub use upgrade::Announced;

use self::durability::Durability;
use self::lease::{Promise, SentRounds};
use self::log::Log;
use self::membership::ChangeState;
use self::progress::Progress;
use self::read::Reads;
use self::replica::Replica;
use self::suspicion::Suspicion;
use self::transfer::Transfer;
use self::witness::Witnesses;
use crate::types::{
    Fitness, HealthReport, Index, LogTime, Message, NewEntry, Position, Reading, ServerId, Term, Time, WallTime,
};

/// The Raft state of one server in one group.
#[derive(Clone, Debug)]
pub struct Raft {
    /// State common to all roles: log, term, vote, commit index and configuration.
    replica: Replica,
    role: RoleState,
    /// Used only to randomize election timeouts.
    random: fastrand::Rng,
    /// When this server will campaign unless it hears from a leader first. Unused on the leader.
    election_at: Time,
    /// When this server last heard from the current term's leader. It does not grant votes while this is recent.
    leader_heard_at: Option<Time>,
    /// When this server last heard from any leader or was the leader itself. Used only for status reporting.
    contact_at: Time,
    /// The number of message fragments received from the leader since its last complete message.
    leader_parts: u8,
    /// The lease promise that this server made to a leader, possibly before restarting.
    promise: Promise,
    /// Reports from peers that this server has been removed.
    removal: removal::Reports,
    /// The last leader that was reported dead.
    suspicion: Option<Suspicion>,
    /// The write ID of this server's vote for itself. `None` once the vote is durable and has been counted.
    own_vote_pending: Option<WriteId>,
    /// The report in the last heartbeat, and the term of the leader that sent it.
    leader_health: Option<(Term, HealthReport)>,
    /// The fitness in the reply to that heartbeat.
    reported_fitness: Fitness,
}

/// A server's role in the current term, with the role-specific state (§5.1, Figure 4).
#[derive(Clone, Debug)]
enum RoleState {
    /// Follows `leader`, or waits to hear from one.
    Follower { leader: Option<ServerId> },
    /// Runs a pre-vote before starting a new term. `granted` contains the voters that would vote for this server.
    PreCandidate { granted: BTreeSet<ServerId> },
    /// Requests votes. `is_transfer` means that a leadership transfer triggered the election.
    Candidate { granted: BTreeSet<ServerId>, is_transfer: bool },
    /// Leads the group.
    Leader(Box<Leader>),
}

/// Leader-only state, reinitialized after each election.
#[derive(Clone, Debug)]
struct Leader {
    /// The replication progress of every other member. A removed server is kept until its removal is committed.
    peers: BTreeMap<ServerId, Progress>,
    /// The index of the term's initial no-op. Reads and membership changes wait until it is committed.
    first_of_term: Index,
    /// The number of the last request sent to any peer.
    last_request: u64,
    /// The number of the last heartbeat round.
    last_round: u64,
    /// When the next heartbeat is due.
    heartbeat_at: Time,
    /// The send times of recent rounds, from which leases are measured.
    sent_rounds: SentRounds,
    /// Set once this leader has told another server to campaign, which disables lease reads.
    is_lease_void: bool,
    /// Membership change state that is not stored in the log.
    change: ChangeState,
    /// The leadership transfer in progress.
    transfer: Option<Transfer>,
    /// The earliest time at which this leader may start an automatic transfer.
    no_transfer_before: Time,
    /// How many transfers were aborted.
    failed_transfers: usize,
    /// The last transfer target that was told to take over but failed to do so.
    failed_target: Option<ServerId>,
    /// The first heartbeat after this time checks whether a quorum is still responding.
    check_quorum_at: Time,
    /// The log time and the monotonic time at the start of the term.
    log_time_origin: (LogTime, Time),
    /// The last wall clock reading that this leader appended, and its log time.
    last_reading: (Reading, LogTime),
    /// Whether this leader discarded a reading that disagreed with its own clock, and no reading has agreed since.
    has_doubted: bool,
    /// Whether a reading could not be appended, for example because the disk was full. If so, one is appended before
    /// the next command.
    is_reading_due: bool,
    /// The time of day to which the revisions skip, if they have not reached it.
    skip_to: WallTime,
    evaluating: evaluation::Evaluating,
    /// The index of the last tick or no-op that this leader appended.
    last_tick_or_no_op: Index,
    /// The total size of the entries that are not yet both committed and locally durable.
    uncommitted_bytes: usize,
    /// The last index that is both committed and locally durable. Only later entries count toward `uncommitted_bytes`.
    freed_through: Index,
    /// Reads waiting for a heartbeat round or for the first commit of the term.
    reads: Reads,
    /// Where the witnesses' logs may start, and whether witnesses currently receive entries.
    witnesses: Witnesses,
}

/// Signals that the leader must step down. It is returned as an error so that `?` propagates it to [`Raft`].
#[derive(Debug)]
struct StepDown;

/// Why a proposal was rejected. A rejected proposal is guaranteed not to be applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// This server is not the leader.
    NotLeader,
    /// The total size of uncommitted proposals would exceed the limit.
    Overloaded,
    /// A leadership transfer is in progress, or the leader is a witness that is about to begin one.
    Transferring,
}

impl Raft {
    /// Creates an instance from the state recovered from disk. `seed` determines the randomized election timeouts.
    pub fn new(id: ServerId, options: Options, restored: Restored, seed: u64, now: Time) -> Self {
        let last = (restored.last_log_time, restored.last_revision);
        let log = Log::new(restored.base, restored.term_runs, restored.last, last, restored.tail);
        assert!(restored.commit <= log.last().index, "the log holds every entry that is known to be committed");
        assert!(!restored.configurations.is_empty(), "a bootstrapped group has a configuration");

        let configurations = restored.configurations.into_iter();
        let replica = Replica {
            id,
            options,
            hard_state: restored.hard_state,
            floor: Position::default(),
            durability: Durability::new(log.last().index),
            commit: restored.commit.max(log.base().index),
            delivered: 0,
            compacted: log.base().index,
            truncations: 0,
            group_time: (restored.last_log_time, now),
            group_time_term: log.last().term,
            knows_time_since: None,
            started_at: now,
            next_tick: None,
            are_ticks_paused: false,
            log,
            configurations: configurations.map(|(at, configuration)| (at, configuration.into())).collect(),
            pending_restore: None,
            has_capacity: true,
            clocks: clocks::Clocks::default(),
            is_disk_stuck: false,
            is_upgrade_blocked: false,
            is_suspended: false,
            has_origin: false,
            health: HealthReport::default(),
            damaged: BTreeSet::new(),
            effects: Vec::new(),
        };

        let mut raft = Self {
            promise: Promise::after_restart(now, replica.hard_state.term, restored.max_lease),
            replica,
            role: RoleState::Follower { leader: None },
            random: fastrand::Rng::with_seed(seed),
            election_at: now,
            leader_heard_at: None,
            contact_at: Time::default(),
            leader_parts: 0,
            removal: removal::Reports::default(),
            suspicion: None,
            own_vote_pending: None,
            leader_health: None,
            reported_fitness: Fitness::Fit,
        };
        raft.begin_election_timer(now);
        raft
    }

    // ---- events ----

    /// Handles a message from a peer.
    pub fn receive(&mut self, now: Time, from: ServerId, message: Message) {
        if let (Message::PreVote { .. } | Message::Vote { .. }, RoleState::Leader(leader)) = (&message, &mut self.role)
        {
            leader.see(now, from);
        }

        if let Some(term) = message.term().filter(|&term| term > self.replica.hard_state.term) {
            match message {
                // A candidate cannot depose a leader that is alive (dissertation §4.2.3).
                Message::Vote { is_transfer: false, .. } if self.is_leader_alive(now) => return,
                // `on_vote` records the new term and the vote together.
                Message::Vote { .. } => {}
                _ => self.become_follower(now, term, None),
            }
        }

        // A candidate with a later log may have been added again.
        if let Message::PreVote { last, .. } | Message::Vote { last, .. } = message
            && let Some(index) = self.replica.removed_by(from).filter(|_| last <= self.replica.log.last())
        {
            return self.replica.send(from, Message::Removed { index });
        }

        match message {
            Message::PreVote { campaign_term, last } => self.on_pre_vote(now, from, campaign_term, last),
            Message::PreVoteReply { term, campaign_term, granted } => {
                self.on_pre_vote_reply(now, from, term, campaign_term, granted);
            }
            Message::Vote { term, last, is_transfer } => self.on_vote(now, from, term, last, is_transfer),
            Message::VoteReply { term, granted, clock } => self.on_vote_reply(now, from, term, granted, clock),
            Message::Append { term, number, previous, commit, entries } => {
                self.on_append(now, from, term, number, previous, commit, entries);
                self.replica.follow_last_entry(now);
            }
            Message::LogStart { term, number, start } => self.on_log_start(now, from, (term, number), *start),
            Message::AppendReply { term, number, outcome } => {
                let Some((leader, replica)) = self.leading() else { return };
                let outcome = leader.on_append_reply(replica, now, from, term, number, outcome);
                self.step_down_on_error(now, outcome);
            }
            Message::Heartbeat { term, round, commit, log_time, health } => {
                self.on_heartbeat(now, from, (term, round), commit, log_time, health);
            }
            Message::HeartbeatReply { term, round, promise, clock, health } => {
                let Some((leader, replica)) = self.leading() else { return };
                leader.on_heartbeat_reply(replica, now, from, (term, round), (promise, clock), health);
            }
            Message::TimeoutNow { term } => self.on_timeout_now(now, from, term),
            Message::Removed { index } => self.on_removed(from, index),
        }
    }

    /// Appends new entries to the log if this server is the leader. The next [`Raft::flush`] sends them.
    pub fn propose(&mut self, now: Time, entries: Vec<NewEntry>) -> Result<std::ops::Range<Index>, Refusal> {
        let (leader, replica) = self.leading().ok_or(Refusal::NotLeader)?;
        if leader.transfer.is_some() || replica.options.is_witness {
            return Err(Refusal::Transferring);
        }
        let bytes: usize = entries.iter().map(NewEntry::cost_bytes).sum();
        if leader.uncommitted_bytes > 0 && leader.uncommitted_bytes + bytes > replica.options.uncommitted_bytes {
            return Err(Refusal::Overloaded);
        }

        leader.prepare_for_command(replica, now);

        let first = replica.log.last().index + 1;
        let log_time = leader.log_time(replica, now);
        let entries = replica.next_entries(log_time, entries);
        let end = first + entries.len() as u64;
        leader.append(replica, entries);
        Ok(first..end)
    }

    /// Replaces the options, restarting any timers whose settings changed. Existing lease promises remain in force.
    pub fn set_options(&mut self, now: Time, options: Options) {
        let old = std::mem::replace(&mut self.replica.options, options);
        let Options { election_timeout, heartbeat_interval, .. } = self.replica.options;
        match &mut self.role {
            _ if (old.election_timeout, old.heartbeat_interval) == (election_timeout, heartbeat_interval) => {}
            RoleState::Leader(leader) => (leader.heartbeat_at, leader.check_quorum_at) = (now, now + election_timeout),
            _ => self.reset_election_timer(now),
        }
    }

    /// Reports that every record up to and including `write_id` is durable on this server.
    pub fn persisted(&mut self, now: Time, write_id: WriteId) {
        for (to, mut message) in self.replica.durability.persisted(write_id) {
            // Refresh the clock, or the new leader's first reading would lag by the duration of the write.
            if let Message::VoteReply { clock, .. } = &mut message {
                *clock = self.replica.clocks.own(now);
            }
            self.replica.effects.push(Effect::Send { to, message });
        }

        if let Some((_, meta)) = self.replica.pending_restore.take_if(|(pending, _)| *pending <= write_id) {
            self.replica.effects.push(Effect::Restore(meta));
        }
        if self.own_vote_pending.take_if(|pending| *pending <= write_id).is_some() {
            self.count_own_vote(now);
        }

        let Some((leader, replica)) = self.leading() else { return };
        let outcome = leader.advance_commit(replica, now);
        self.step_down_on_error(now, outcome);
    }

    /// Handles expired timeouts. Call this at [`Raft::deadline`].
    pub fn tick(&mut self, now: Time) {
        if let Some((leader, replica)) = self.leading() {
            let outcome = leader.tick(replica, now);
            let must_yield = outcome.is_err() && leader.has_failed_to_start(replica, now);
            self.step_down_on_error(now, outcome);
            if must_yield {
                self.yield_next_election();
            }
        } else if now >= self.election_at {
            self.campaign(now);
        }
    }

    /// Sends everything that the leader has batched since the last flush: entries for peers that have capacity, and a
    /// heartbeat round for new reads.
    pub fn flush(&mut self, now: Time) {
        let Some((leader, replica)) = self.leading() else { return };
        leader.open_read_round(replica, now);
        leader.update_witnesses(replica, now);
        leader.replicate(replica, now);
        leader.send_awaited_commits(replica, now);
    }

    /// The time by which [`Raft::tick`] must be called.
    pub fn deadline(&self) -> Time {
        match &self.role {
            RoleState::Leader(leader) => leader.deadline(&self.replica),
            _ => self.election_at,
        }
    }

    /// Returns the effects produced since the last call. The caller must execute them in order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.replica.effects)
    }

    /// Takes back the emptied vector of [`Raft::take_effects`], to save an allocation.
    pub fn reuse_effects(&mut self, effects: Vec<Effect>) {
        if self.replica.effects.capacity() == 0 {
            self.replica.effects = effects;
        }
    }

    /// Frees the spare capacity that only a busy group needs.
    pub fn release_buffers(&mut self) {
        self.replica.effects.shrink_to_fit();
        self.replica.durability.held.shrink_to_fit();
    }

    // ---- access to the leader state, borrowed once per event ----

    /// Mutably borrows the leader state and the replica, if this server is the leader.
    fn leading(&mut self) -> Option<(&mut Leader, &mut Replica)> {
        match &mut self.role {
            RoleState::Leader(leader) => Some((leader, &mut self.replica)),
            _ => None,
        }
    }

    /// Borrows the leader state, if this server is the leader.
    fn leadership(&self) -> Option<&Leader> {
        match &self.role {
            RoleState::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// Becomes a follower in the current term if `outcome` is [`StepDown`].
    fn step_down_on_error(&mut self, now: Time, outcome: Result<(), StepDown>) {
        if let Err(StepDown) = outcome {
            self.become_follower(now, self.replica.hard_state.term, None);
        }
    }
}
