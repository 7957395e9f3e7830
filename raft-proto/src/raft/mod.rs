//! Raft for one group: the protocol of the paper and the dissertation, and nothing else.
//!
//! The caller tells a [`Raft`] what happened: a message arrived, time passed, a record became durable, a command was
//! proposed. [`Raft`] answers with [`Effect`]s: what to write, what to send, what to restore. It never waits, and it
//! has no clock, file, socket or thread. Time is an argument, and [`Raft::deadline`] says when [`Raft::tick`] is due.
//! It must never know of other groups, of the program that embeds the library, or of how bytes look on the disk and on
//! the wire.
//!
//! Three words are not in the paper. A *write id* is the number of a record that is written to the disk. A *round* is one
//! heartbeat to each peer. *Log time* is the group's own clock: the leader writes it into every entry, and it never
//! goes back.
//!
//! Begin with Figure 2 of the paper. Its state on all servers is `Replica` (`replica.rs`). Its state on leaders is
//! `Leader` (here), with one `Progress` for each peer. Each of its rules has a file:
//!
//! | rule | file |
//! |---|---|
//! | elections, one vote in a term, the up-to-date check (§5.2, §5.4.1) | `election.rs` |
//! | pre-votes (dissertation §9.6); no vote against a leader that is alive (dissertation §4.2.3) | `election.rs` |
//! | the beginning of a leadership and its end (§5.2, §8; dissertation §6.2) | `leadership.rs` |
//! | heartbeats (§5.2) | `heartbeat.rs` |
//! | the group's own time | `log_time.rs` |
//! | the time of day that all replicas agree on (ours) | `wall_time.rs` |
//! | ticks, which wake the state machine at its deadline (ours) | `ticks.rs` |
//! | AppendEntries at a leader: which entries each peer is sent, and what its answers mean (§5.3) | `replication.rs` |
//! | probe, replicate, snapshot: how a leader sends to one peer (§5.3) | `progress.rs` |
//! | AppendEntries at a follower: consistency check, truncation on conflict and only then (§5.3) | `append.rs` |
//! | the commit index: only entries of the current term commit by counting (§5.4.2, Figure 8) | `commit.rs` |
//! | what the state machine is given (§5.3) | `apply.rs` |
//! | no message leaves before the records that it needs are durable (Figure 2) | `durability.rs` |
//! | linearizable reads (dissertation §6.4) | `read.rs` |
//! | reads by lease (dissertation §6.4.1) | `lease.rs` |
//! | membership changes (§6; dissertation chapter 4) | `membership.rs`, `joint.rs` |
//! | an empty server replaces the member whose name it has (ours) | `replacement.rs` |
//! | what a server believes of its own removal | `removal.rs` |
//! | leadership transfer (dissertation §3.10) | `transfer.rs` |
//! | snapshots and compaction (§7) | `snapshot.rs` |
//! | a log with damaged entries (Alagappan et al., FAST 2018) | `repair.rs` |
//! | majorities, simple and joint (§5.1, §6) | `quorum.rs` |
//! | an early election when the leader is known to be dead (ours) | `suspicion.rs` |
//! | an idle group needs no heartbeats of its own (ours) | `quiescence.rs` |
//! | voters without a state machine (dissertation §11.7.2) | `witness.rs` |
//! | when the format and the version of a group rise (ours) | `upgrade.rs` |
//!
//! The other files hold no rule: `log.rs` keeps terms and recent entries in memory, `clocks.rs` keeps what wall clocks
//! showed, `effect.rs` and `options.rs` have the types of what goes out and what comes in, and
//! `status.rs` answers questions about the state.

mod append;
mod apply;
mod clocks;
mod commit;
mod durability;
mod effect;
mod election;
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
pub use joint::{Directories, Directory};
pub use log_time::MAX_PAUSE;
pub use membership::ChangeRefusal;
pub use options::{Options, Restored};
pub use progress::Capacity;
pub use replica::configuration_in;
pub use snapshot::{FOR_REPAIR, Offer, TIMEOUTS_OF_A_SNAPSHOT};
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
use crate::types::{Index, LogTime, Message, NewEntry, Reading, ServerId, Time};

/// One server's part in one group.
#[derive(Clone, Debug)]
pub struct Raft {
    /// What a server of any role has: log, term, vote, commit index, configuration.
    replica: Replica,
    role: RoleState,
    /// For election timeouts only.
    random: fastrand::Rng,
    /// When this server campaigns, unless it hears from a leader before. Not used by a leader.
    election_at: Time,
    /// When the leader of this term was last heard from. While that is recent, this server refuses its vote to others.
    leader_heard_at: Option<Time>,
    /// When this server last heard from any leader, or led itself. Only its status shows it.
    contact_at: Time,
    /// How many parts of long messages of that leader have come since its last message.
    leader_parts: u8,
    /// What this server promised to a leader, perhaps before its last start.
    promise: Promise,
    /// What peers say of the removal of this server.
    removal: removal::Reports,
    /// The last leader that was reported dead.
    suspicion: Option<Suspicion>,
    /// The write id of the record with this server's vote for itself. `None` once that is durable and the vote counts.
    own_vote_pending: Option<WriteId>,
}

/// The role of a server in its term, and what it keeps for it (§5.1, Figure 4).
#[derive(Clone, Debug)]
enum RoleState {
    /// Follows `leader`, or waits to hear from one.
    Follower { leader: Option<ServerId> },
    /// Asks the voters whether they would vote for it, before it begins a new term. `granted`: those that would.
    PreCandidate { granted: BTreeSet<ServerId> },
    /// Asks the voters for their votes. `is_transfer`: the leader told it to.
    Candidate { granted: BTreeSet<ServerId>, is_transfer: bool },
    /// Leads.
    Leader(Box<Leader>),
}

/// The state that only a leader has. Each term begins with a new one.
#[derive(Clone, Debug)]
struct Leader {
    /// Every other member. A server that a membership change removes stays until the change is committed.
    peers: BTreeMap<ServerId, Progress>,
    /// The no-op that opened the term. Reads and membership changes wait until it is committed.
    first_of_term: Index,
    /// The number of the last request sent to any peer.
    last_request: u64,
    /// The number of the last round of heartbeats.
    last_round: u64,
    /// When the next heartbeat is due.
    heartbeat_at: Time,
    /// When the last rounds were sent. Leases are counted from then.
    sent_rounds: SentRounds,
    /// This leader told another server to campaign: it serves no more reads by lease.
    is_lease_void: bool,
    /// The state of a membership change that no log entry holds.
    change: ChangeState,
    /// The leadership transfer in progress.
    transfer: Option<Transfer>,
    /// When this leader may next begin a transfer of its own accord.
    no_transfer_before: Time,
    /// How many transfers were aborted.
    failed_transfers: usize,
    /// The last server that was told to take over, and did not.
    reluctant: Option<ServerId>,
    /// The first heartbeat after this time checks whether a quorum still answers.
    check_quorum_at: Time,
    /// The log time when the term began, and the clock at that moment.
    log_time_origin: (LogTime, Time),
    /// The last reading of the wall clocks that this leader appended, and its log time.
    last_reading: (Reading, LogTime),
    /// It has dropped a reading because of its own clock, and no later one has agreed with that clock.
    has_doubted: bool,
    /// A reading could not be appended, as on a full disk. It comes before the next command.
    is_reading_due: bool,
    /// The last of these entries that it has appended.
    last_tick_or_no_op: Index,
    /// Entries that are not yet both committed and on this server's disk, in bytes.
    uncommitted_bytes: usize,
    /// The last entry that is both. It and all before it no longer count in `uncommitted_bytes`.
    freed_through: Index,
    /// Reads that wait for a round of heartbeats, or for the first commit of the term.
    reads: Reads,
    /// Where the logs of witnesses may begin, and whether they are sent entries.
    witnesses: Witnesses,
}

/// The leader must step down. Where a rule finds that, it returns this as an error, and `?` passes it up to [`Raft`].
#[derive(Debug)]
struct StepDown;

/// Why a proposal was refused. It is certainly not applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// This server does not lead.
    NotLeader,
    /// Too many bytes of proposals wait to be committed.
    Overloaded,
    /// A leadership transfer is in progress, or the leader is a witness that is about to begin one.
    Transferring,
}

impl Raft {
    /// Starts from the state that recovery found. `seed` decides this server's election timeouts.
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
            durability: Durability::new(log.last().index),
            commit: restored.commit.max(log.base().index),
            delivered: 0,
            compacted: log.base().index,
            truncations: 0,
            group_time: (restored.last_log_time, now),
            knows_time_since: None,
            next_tick: None,
            log,
            configurations: configurations.map(|(at, configuration)| (at, configuration.into())).collect(),
            pending_restore: None,
            has_capacity: true,
            clocks: clocks::Clocks::default(),
            is_disk_stuck: false,
            is_raise_blocked: false,
            damaged: BTreeSet::new(),
            effects: Vec::new(),
        };
        let mut raft = Self {
            promise: Promise::after_restart(now, replica.hard_state.term, restored.longest_lease),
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
        };
        raft.begin_election_timer(now);
        raft
    }

    // ---- events ----

    /// Takes a message from a peer.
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
                _ => self.follow(now, term, None),
            }
        }
        if let (Message::PreVote { .. } | Message::Vote { .. }, Some(index)) = (&message, self.replica.removed_by(from))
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
            }
            Message::LogStart { term, number, start } => self.on_log_start(now, from, (term, number), *start),
            Message::AppendReply { term, number, outcome } => {
                let Some((leader, replica)) = self.leading() else { return };
                let outcome = leader.on_append_reply(replica, now, from, term, number, outcome);
                self.step_down_on_error(now, outcome);
            }
            Message::Heartbeat { term, round, commit, log_time } => {
                self.on_heartbeat(now, from, (term, round), commit, log_time);
            }
            Message::HeartbeatReply { term, round, promise, clock } => {
                let Some((leader, replica)) = self.leading() else { return };
                leader.on_heartbeat_reply(replica, now, from, (term, round), promise, clock);
            }
            Message::TimeoutNow { term } => self.on_timeout_now(now, from, term),
            Message::Removed { index } => self.on_removed(from, index),
        }
    }

    /// Appends new entries to the log, if this server leads. They are sent with the next [`Raft::flush`].
    pub fn propose(&mut self, now: Time, entries: Vec<NewEntry>) -> Result<std::ops::Range<Index>, Refusal> {
        let (leader, replica) = self.leading().ok_or(Refusal::NotLeader)?;
        if leader.transfer.is_some() || replica.options.is_witness {
            return Err(Refusal::Transferring);
        }
        let bytes: usize = entries.iter().map(NewEntry::cost_bytes).sum();
        if leader.uncommitted_bytes > 0 && leader.uncommitted_bytes + bytes > replica.options.uncommitted_bytes {
            return Err(Refusal::Overloaded);
        }
        if leader.is_reading_due {
            leader.append_reading(replica, now, replica.read_clocks(now));
        }
        let first = replica.log.last().index + 1;
        let log_time = leader.log_time(replica, now);
        let entries = replica.next_entries(log_time, entries);
        let end = first + entries.len() as u64;
        leader.append(replica, entries);
        Ok(first..end)
    }

    /// Takes other settings. Timers that run by the old ones begin anew. Promises stay.
    pub fn set_options(&mut self, now: Time, options: Options) {
        let old = std::mem::replace(&mut self.replica.options, options);
        let Options { election_timeout, heartbeat_interval, .. } = self.replica.options;
        match &mut self.role {
            _ if (old.election_timeout, old.heartbeat_interval) == (election_timeout, heartbeat_interval) => {}
            RoleState::Leader(leader) => (leader.heartbeat_at, leader.check_quorum_at) = (now, now + election_timeout),
            _ => self.reset_election_timer(now),
        }
    }

    /// Every record through `write_id` is on this server's disk.
    pub fn persisted(&mut self, now: Time, write_id: WriteId) {
        for (to, mut message) in self.replica.durability.persisted(write_id) {
            // The disk may have taken long, and the new leader's first reading would be behind by that time.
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

    /// Acts on timeouts. Call it at [`Raft::deadline`].
    pub fn tick(&mut self, now: Time) {
        if let Some((leader, replica)) = self.leading() {
            let outcome = leader.tick(replica, now);
            self.step_down_on_error(now, outcome);
        } else if now >= self.election_at {
            self.campaign(now);
        }
    }

    /// Sends what a leader gathered since the last flush: entries to peers that have capacity, and a round for new reads.
    pub fn flush(&mut self, now: Time) {
        let Some((leader, replica)) = self.leading() else { return };
        leader.open_read_round(replica, now);
        leader.direct_witnesses(replica, now);
        leader.replicate(replica, now);
        leader.tell_commits(replica, now);
    }

    /// When [`Raft::tick`] must be called at the latest.
    pub fn deadline(&self) -> Time {
        match &self.role {
            RoleState::Leader(leader) => leader.deadline(&self.replica),
            _ => self.election_at,
        }
    }

    /// Takes the effects since the last call. Carry them out in this order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.replica.effects)
    }

    // ---- the leader's state, borrowed once for each event ----

    /// The leader's state and the replica, if this server leads.
    fn leading(&mut self) -> Option<(&mut Leader, &mut Replica)> {
        match &mut self.role {
            RoleState::Leader(leader) => Some((leader, &mut self.replica)),
            _ => None,
        }
    }

    /// The leader's state to look at, if this server leads.
    fn leadership(&self) -> Option<&Leader> {
        match &self.role {
            RoleState::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// Becomes a follower of the same term, if an event says so.
    fn step_down_on_error(&mut self, now: Time, outcome: Result<(), StepDown>) {
        if let Err(StepDown) = outcome {
            self.follow(now, self.replica.hard_state.term, None);
        }
    }
}
