//! State canonicalization, which lets the search visit only one of each set of equivalent states.
//!
//! Two states are equivalent if every step has the same effect on both. A state is encoded as a sequence of 64-bit
//! words that omits everything that later steps do not depend on:
//!
//! - *Clocks.* A Raft instance only compares times with each other, and no timeout exceeds one election timeout. Times
//!   are therefore encoded relative to the server's clock, and all past times are equal. Random delays are irrelevant
//!   because the search decides when an election timer expires.
//! - *Log times, payloads and entry kinds.* Index and term identify an entry, because only one leader can create it.
//!   Configurations are the exception: in another state, the same leader may have appended a command there.
//! - *Counter values.* Write IDs are relative to the last durable one. Request numbers always increase and are compared
//!   only between the same two servers in the same term, so only their order is kept. A heartbeat round is compared
//!   only with the rounds that reads are waiting for, so it is encoded as the number of those rounds that it confirms.
//! - *Server IDs.* States that differ by a permutation of the servers are merged. A witness remains a witness under its
//!   new ID. This is an approximation, because IDs break ties between pre-candidates and between successors, so the
//!   search may miss states (see docs/internals/model-checking.md). Worlds with a membership change do not use it.
//!
//! The structs of a Raft instance are destructured exhaustively here, so a new field does not compile until its author
//! has decided whether it is part of the state.

use super::super::*;
use super::server::{Disk, Server};
use super::state::MAX_SERVERS;
use crate::raft::durability::Durability;
use crate::raft::progress::{InFlight, Progress, ProgressState};
use crate::raft::replica::Replica;
use crate::raft::transfer::Transfer;
use crate::raft::witness::Witnesses;
use crate::raft::{Leader, RoleState};

/// A permutation of server IDs: `renaming[id]` is the new ID of server `id`.
pub(super) type Renaming = [u8; MAX_SERVERS + 1];

/// All permutations of the first three servers. The identity comes first.
pub(super) const RENAMINGS: [Renaming; 6] =
    [[0, 1, 2, 3, 4], [0, 1, 3, 2, 4], [0, 2, 1, 3, 4], [0, 2, 3, 1, 4], [0, 3, 1, 2, 4], [0, 3, 2, 1, 4]];

/// A counter for which only the relative order matters, not the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Counter {
    /// The number of a request from the leader of `term` to `follower`.
    Request { term: Term, follower: ServerId, number: u64 },
    /// A heartbeat round in `term`.
    Round { term: Term, round: u64 },
}

/// A counter in a server's state, with a number that identifies its field and the peer that it refers to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    pub(super) place: u64,
    pub(super) peer: ServerId,
    pub(super) counter: Counter,
}

/// Mixes a word into a hash (the finalizer of SplitMix64 over their combination).
pub(super) fn mix(hash: u64, word: u64) -> u64 {
    let mut mixed = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(0x2545_f491_4f6c_dd1d);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// An order-dependent hash of `words`.
pub(super) fn hash(words: &[u64]) -> u64 {
    words.iter().fold(words.len() as u64, |hash, &word| mix(hash, word))
}

/// Hashes a string.
pub(super) fn hash_text(text: &str) -> u64 {
    text.bytes().fold(text.len() as u64, |hash, byte| mix(hash, u64::from(byte)))
}

/// Splits a message into its counter and a string representation of everything else.
pub(super) fn message_parts(from: ServerId, to: ServerId, message: &Message) -> (String, Option<Counter>) {
    let mut bare = message.clone();
    if let Message::Heartbeat { log_time, .. } = &mut bare {
        *log_time = LogTime(0); // Log time is irrelevant here, as it is in entries.
    }

    let counter = match &mut bare {
        Message::Append { term, number, .. } | Message::LogStart { term, number, .. } => {
            Some(Counter::Request { term: *term, follower: to, number: std::mem::take(number) })
        }
        Message::AppendReply { term, number, .. } => {
            Some(Counter::Request { term: *term, follower: from, number: std::mem::take(number) })
        }
        Message::Heartbeat { term, round, .. } | Message::HeartbeatReply { term, round, .. } => {
            Some(Counter::Round { term: *term, round: std::mem::take(round) })
        }
        _ => None,
    };
    (format!("{bare:?}"), counter)
}

/// The term from which a message is obsolete: once that term is durable on the receiver, the message has no effect.
/// Returns `None` for a message that always gets a reply.
pub(super) fn dead_from(message: &Message) -> Option<Term> {
    match *message {
        Message::PreVoteReply { campaign_term, granted: true, .. } => Some(campaign_term),
        Message::PreVoteReply { term, .. } | Message::VoteReply { term, granted: false, .. } => Some(term),
        Message::VoteReply { term, .. } | Message::HeartbeatReply { term, .. } | Message::TimeoutNow { term } => {
            Some(term + 1)
        }
        Message::AppendReply { term, number, .. } => Some(term + u64::from(number > 0)),
        _ => None,
    }
}

/// Encodes a server's state with its IDs permuted. Counters are returned separately.
pub(super) fn server_words(server: &Server, renaming: &Renaming) -> (Vec<u64>, Vec<Slot>) {
    let mut words = Words { words: Vec::with_capacity(64), slots: Vec::new(), renaming };
    words.put_raft(server);
    words.put_disk(&server.disk, server.raft.replica.durability.persisted);
    if server.new_voters.is_some() {
        words.put_membership(server);
    }
    (words.words, words.slots)
}

/// Encodes a server's state including the exact counter values. Servers with equal encodings behave identically in
/// every step.
pub(super) fn exact_words(server: &Server) -> Vec<u64> {
    let (mut words, slots) = server_words(server, &RENAMINGS[0]);
    for slot in slots {
        words.push(match slot.counter {
            Counter::Request { number, .. } => number,
            Counter::Round { round, .. } => round,
        });
    }

    if let RoleState::Leader(leader) = &server.raft.role {
        words.extend([leader.last_request, leader.last_round]);
        words.extend(leader.reads.in_round.iter().map(|round| round.number));
    }
    words
}

/// A leader's term and the rounds that its reads are waiting for.
pub(super) fn awaited_rounds(server: &Server) -> Option<(Term, Vec<u64>)> {
    let RoleState::Leader(leader) = &server.raft.role else { return None };
    Some((server.raft.replica.hard_state.term, leader.reads.in_round.iter().map(|round| round.number).collect()))
}

struct Words<'a> {
    words: Vec<u64>,
    slots: Vec<Slot>,
    renaming: &'a Renaming,
}

impl Words<'_> {
    fn put(&mut self, words: impl IntoIterator<Item = u64>) {
        self.words.extend(words);
    }

    fn renamed(&self, id: ServerId) -> u64 {
        u64::from(self.renaming[id.0 as usize])
    }

    fn put_id(&mut self, id: Option<ServerId>) {
        let id = id.map_or(0, |id| self.renamed(id));
        self.put([id]);
    }

    fn put_ids(&mut self, ids: &BTreeSet<ServerId>) {
        let set = ids.iter().map(|&id| 1 << self.renamed(id)).sum();
        self.put([set]);
    }

    fn put_slot(&mut self, place: u64, peer: ServerId, counter: Counter) {
        self.slots.push(Slot { place, peer, counter });
    }

    /// Encodes a write ID relative to the last durable one. All durable write IDs are equal.
    fn put_write_id(&mut self, write_id: WriteId, durable: WriteId) {
        self.put([write_id.0.saturating_sub(durable.0)]);
    }

    fn put_raft(&mut self, server: &Server) {
        let Raft {
            replica,
            role,
            random: _,          // Only affects timers.
            election_at: _,     // The search chooses when it expires.
            leader_heard_at: _, // Counted as `refuses_votes`.
            leader_health: _,   // Every server is healthy.
            reported_fitness: _,
            contact_at: _,   // Only used for status reporting.
            leader_parts: _, // Messages are never fragmented.
            promise: _,      // Leases are disabled.
            removal,
            suspicion,
            own_vote_pending,
        } = &server.raft;
        assert!(suspicion.is_none(), "not modeled by the checker");
        self.put(removal.words());

        self.put_replica(replica, server.refuses_votes());
        match own_vote_pending {
            None => self.put([0]),
            Some(write_id) => self.put([1 + write_id.0 - replica.durability.persisted.0]),
        }

        match role {
            RoleState::Follower { leader } => {
                self.put([1]);
                self.put_id(*leader);
            }
            RoleState::PreCandidate { granted } => {
                self.put([2]);
                self.put_ids(granted);
            }
            RoleState::Candidate { granted, is_transfer } => {
                self.put([3, u64::from(*is_transfer)]);
                self.put_ids(granted);
            }
            RoleState::Leader(leader) => {
                self.put([4]);
                self.put_leader(server, leader);
            }
        }
    }

    fn put_replica(&mut self, replica: &Replica, refuses_votes: bool) {
        let Replica {
            id,
            options, // Identical on all servers, except for `is_witness`.
            hard_state,
            floor,
            log,
            durability,
            commit,
            delivered,
            compacted,
            truncations: _, // Raft itself never reads it.
            knows_time_since: _,
            group_time_term: _,
            started_at: _,
            next_tick: _,
            are_ticks_paused: _,
            group_time: _,         // Irrelevant, because all entries have the same time.
            is_upgrade_blocked: _, // There are no upgrades.
            clocks: _,             // No server has a wall clock.
            configurations: _,     // See `put_membership`.
            pending_restore: _,    // Only set on a witness, where nothing waits for it.
            has_capacity,
            is_disk_stuck,
            damaged: _,      // Disks are never corrupted.
            has_origin: _,   // The models start empty.
            is_suspended: _, // The models have no consistency checks.
            health: _,       // Every server is healthy.
            effects,
        } = replica;

        assert!(effects.is_empty() && *has_capacity && !is_disk_stuck);
        assert!(replica.configuration().settings.lease.is_zero(), "not modeled by the checker");
        assert_eq!(*compacted, log.base().index, "not modeled by the checker");

        self.put_id(Some(*id));
        self.put_hard_state(*hard_state);
        self.put([floor.term, floor.index]);
        let last = log.last().index;
        self.put([last, *commit, *delivered, u64::from(refuses_votes), u64::from(options.is_witness), *compacted]);
        self.put((*compacted..=last).map(|index| log.term_at(index).expect("live")));
        self.put_durability(*id, durability);
    }

    /// Encodes every configuration in memory and on disk, and the leader's progress with a change. IDs are not renamed.
    fn put_membership(&mut self, server: &Server) {
        let mut text = format!("{:?} {:?}", server.raft.replica.configurations, server.disk.configuration);
        let mut entries: Vec<&Entry> = server.disk.log.iter().collect();
        for (_, record) in &server.disk.waiting {
            match record {
                Persist::Entries(waiting) => entries.extend(waiting),
                Persist::Snapshot(start) => text += &format!("{} {:?}", start.configuration_index, start.configuration),
                Persist::HardState(_) | Persist::Truncate { .. } => {}
            }
        }

        entries.retain(|entry| entry.kind == EntryKind::Configuration);
        let change = server.raft.leadership().map(|leader| leader.change);
        self.put([hash_text(&format!("{text} {entries:?} {change:?} {:?}", server.leaver))]);
    }

    fn put_hard_state(&mut self, state: HardState) {
        self.put([state.term]);
        self.put_id(state.vote);
    }

    fn put_durability(&mut self, from: ServerId, durability: &Durability) {
        let Durability { issued, persisted, hard_state, appends, durable, held } = durability;
        self.put_write_id(*issued, *persisted);
        self.put_write_id(*hard_state, *persisted);
        self.put([*durable, appends.len() as u64, held.len() as u64]);
        for &(write_id, last) in appends {
            self.put_write_id(write_id, *persisted);
            self.put([last]);
        }

        for (at, (write_id, to, message)) in held.iter().enumerate() {
            self.put_write_id(*write_id, *persisted);
            self.put_id(Some(*to));
            let (bare, counter) = message_parts(from, *to, message);
            self.put([hash_text(&bare)]);
            if let Some(counter) = counter {
                self.put_slot(100 + at as u64, *to, counter);
            }
        }
    }

    fn put_leader(&mut self, server: &Server, leader: &Leader) {
        let Leader {
            peers,
            first_of_term,
            last_request: _,  // The next number is always higher than all others.
            last_round: _,    // Likewise.
            heartbeat_at: _,  // Always due.
            sent_rounds: _,   // For leases only.
            is_lease_void: _, // Likewise.
            change: _,        // See `put_membership`.
            transfer,
            no_transfer_before: _, // For servers that should not lead.
            failed_transfers: _,   // Likewise.
            failed_target: _,      // The transfer deadline expires first.
            check_quorum_at,
            log_time_origin: _, // Nothing depends on log time.
            last_reading: _,    // No server has a wall clock.
            has_doubted: _,
            is_reading_due: _,
            skip_to: _,
            evaluating: _,
            last_tick_or_no_op: _, // No state machine has a deadline.
            uncommitted_bytes: _,  // Never near its budget.
            freed_through,
            reads,
            witnesses: Witnesses { start, next_start, needed_until, timed: _, usual: _ }, // See `forget_timing`.
        } = leader;

        self.put([start, next_start].map(|start| start.as_ref().map_or(0, |start| start.position.index)));
        if server.raft.configuration().members.iter().any(|member| member.is_witness) {
            self.put([if *needed_until == Time::NEVER { 2 } else { u64::from(server.moment() < *needed_until) }]);
        }

        let term = server.raft.replica.hard_state.term;
        self.put([*first_of_term, *freed_through, distance(*check_quorum_at, server.clock)]);
        match transfer {
            None => self.put([0]),
            Some(Transfer { to, deadline, is_requested, is_notified, notified_at: _, ready_by: _ }) => {
                // `notified_at` is irrelevant, because the deadline expires before the takeover timeout. So is
                // `ready_by`, because the model has no state machines that could be unready.
                self.put_id(Some(*to));
                self.put([distance(*deadline, server.clock), u64::from(*is_requested), u64::from(*is_notified)]);
            }
        }

        assert!(reads.fresh.is_empty(), "every step ends with a flush");
        self.put([reads.in_round.len() as u64]);
        for round in &reads.in_round {
            self.put([round.index.map_or(0, |index| index + 1), round.reads.len() as u64]);
            self.put(round.reads.iter().copied());
        }

        let mut renamed: Vec<_> = peers.iter().map(|(&id, peer)| (self.renamed(id), id, peer)).collect();
        renamed.sort_by_key(|&(renamed, ..)| renamed);
        for (_, id, peer) in renamed {
            self.put_progress(server, term, id, peer);
        }
    }

    fn put_progress(&mut self, server: &Server, term: Term, id: ServerId, peer: &Progress) {
        let Progress {
            state,
            matched,
            next,
            added_at_request,
            matched_at_request,
            reset_at_request,
            heard_at,
            health: _,  // Every server is healthy.
            seen_at: _, // No member is replaced.
            parts: _,   // Messages are never fragmented.
            confirmed_round,
            promised_until: _, // For leases only.
            fetching,
            dropped: _,     // There is always capacity.
            capacity: _,    // Likewise.
            commit_sent: _, // No application waits for a commit here.
            commit_wanted: _,
            is_witness: _, // Encoded in that server's own state.
            start_sent,
            steady_since: _, // All priorities are equal.
        } = peer;

        let age = server.moment().since(*heard_at).min(server.next_clock().since(server.clock));
        self.put([*matched, *next, *start_sent, u64::try_from(age.as_nanos()).expect("short"), u64::from(*fetching)]);
        let request = |number: u64| Counter::Request { term, follower: id, number };
        self.put_slot(0, id, request(*added_at_request));
        self.put_slot(1, id, request(*matched_at_request));
        self.put_slot(2, id, request(*reset_at_request));
        self.put_slot(3, id, Counter::Round { term, round: *confirmed_round });

        match state {
            ProgressState::Probe { outstanding: None, .. } => self.put([1]),
            ProgressState::Probe { outstanding: Some(number), retry_at } => {
                self.put([2, distance(*retry_at, server.clock)]);
                self.put_slot(4, id, request(*number));
            }
            ProgressState::Replicate { in_flight, in_flight_bytes: _ } => {
                self.put([3, in_flight.len() as u64]);
                for InFlight { last, bytes: _, sent_at } in in_flight {
                    let since = *sent_at + server.next_clock().since(server.clock);
                    self.put([*last, distance(since, server.clock)]);
                }
            }
            ProgressState::Standby { outstanding: None, .. } => self.put([4]),
            ProgressState::Standby { outstanding: Some(number), retry_at } => {
                self.put([5, distance(*retry_at, server.clock)]);
                self.put_slot(4, id, request(*number));
            }
            ProgressState::Snapshot { .. } | ProgressState::LostData => unreachable!("not modeled by the checker"),
        }
    }

    fn put_disk(&mut self, disk: &Disk, durable: WriteId) {
        self.put_hard_state(disk.hard_state);
        self.put([disk.start.index, disk.last_index(), disk.waiting.len() as u64]);
        self.put(disk.positions().map(|position| position.term));
        for (write_id, record) in &disk.waiting {
            self.put_write_id(*write_id, durable);
            match record {
                Persist::HardState(state) => {
                    self.put([1]);
                    self.put_hard_state(*state);
                }
                Persist::Entries(entries) => {
                    self.put([2, entries.len() as u64]);
                    self.put(entries.iter().flat_map(|entry| [entry.index, entry.term]));
                }
                Persist::Truncate { from } => self.put([3, *from]),
                Persist::Snapshot(start) => self.put([4, start.position.index, start.position.term]),
            }
        }
    }
}

/// How far a deadline is ahead of a server's clock. All past deadlines are equal.
fn distance(deadline: Time, clock: Time) -> u64 {
    u64::try_from(deadline.since(clock).as_nanos()).unwrap_or(u64::MAX)
}
