//! What a server reports of itself. Nothing here changes anything.

use std::sync::Arc;

use super::{Raft, RoleState, quorum};
use crate::types::{
    Configuration, Entry, EntryKind, HardState, Index, LogTime, Position, Revision, Role, ServerId, Term, Time,
};

impl Raft {
    /// This server.
    pub fn id(&self) -> ServerId {
        self.replica.id
    }

    /// Its role. A server that was reported as removed is a follower, also while it asks whether that is true: no voter
    /// would vote for it, and nothing changes.
    pub fn role(&self) -> Role {
        match self.role {
            RoleState::Follower { .. } => Role::Follower,
            RoleState::PreCandidate { .. } if self.removal.exist() => Role::Follower,
            RoleState::PreCandidate { .. } => Role::PreCandidate,
            RoleState::Candidate { .. } => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// Whether it leads.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, RoleState::Leader(_))
    }

    /// Whether it is a candidate because its leader transfers leadership to it.
    pub fn is_transfer_candidate(&self) -> bool {
        matches!(self.role, RoleState::Candidate { is_transfer: true, .. })
    }

    /// Whether it could lead: it is a voter with a priority above 0, and its disk has capacity, is not stuck and has no damage.
    pub fn is_fit_to_lead(&self) -> bool {
        let replica = &self.replica;
        let is_sound = replica.can_write() && replica.damaged.is_empty();
        is_sound && replica.priority_of(replica.id) > 0 && self.configuration().is_voter(replica.id)
    }

    /// The leader of its term, if it knows one.
    pub fn leader(&self) -> Option<ServerId> {
        match self.role {
            RoleState::Leader(_) => Some(self.replica.id),
            RoleState::Follower { leader } => leader,
            _ => None,
        }
    }

    /// When it last heard from a leader. A leader always hears itself.
    pub fn leader_contact(&self) -> Time {
        if self.is_leader() { Time::NEVER } else { self.contact_at }
    }

    /// Term and vote.
    pub fn hard_state(&self) -> HardState {
        self.replica.hard_state
    }

    /// The commit index.
    pub fn commit_index(&self) -> Index {
        self.replica.commit
    }

    /// The last index that the state machine was given.
    pub fn delivered_index(&self) -> Index {
        self.replica.delivered
    }

    /// The last index on this server's disk.
    pub fn durable_index(&self) -> Index {
        self.replica.durability.durable()
    }

    /// Index and term of the last entry.
    pub fn last(&self) -> Position {
        self.replica.log.last()
    }

    /// Index and term of the last entry that Raft has forgotten. It knows the term of every later one.
    pub fn base(&self) -> Position {
        self.replica.log.base()
    }

    /// The term of the entry at `index`; `None` if Raft has forgotten it, or if there is no such entry.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.replica.log.term_at(index)
    }

    /// The last entry that the log on disk no longer holds. A durable snapshot covers it.
    pub fn compacted_index(&self) -> Index {
        self.replica.compacted
    }

    /// How often entries were removed from the end of the log.
    pub fn truncations(&self) -> u64 {
        self.replica.truncations
    }

    /// Entries that are not both committed and on this server's disk, in bytes; 0 if this server does not lead.
    pub fn uncommitted_bytes(&self) -> usize {
        self.leadership().map_or(0, |leader| leader.uncommitted_bytes)
    }

    /// The entry at `index`, if it is in memory.
    pub fn cached_entry(&self, index: Index) -> Option<Entry> {
        self.replica.log.cached(index, index, 0).pop()
    }

    /// Entries in memory, in bytes.
    pub fn cache_bytes(&self) -> usize {
        self.replica.log.cache_bytes()
    }

    /// The configuration in force: the last one appended (§6).
    pub fn configuration(&self) -> &Arc<Configuration> {
        self.replica.configuration()
    }

    /// Every configuration that is still known, by the index of its entry. The last one is in force.
    pub fn configurations(&self) -> &[(Index, Arc<Configuration>)] {
        &self.replica.configurations
    }

    /// The configuration in force at `index`, and the index of its entry.
    pub fn configuration_at(&self, index: Index) -> (Index, &Configuration) {
        self.replica.configuration_at(index)
    }

    /// Whether the entry of the configuration in force is committed.
    pub fn is_configuration_committed(&self) -> bool {
        self.replica.is_configuration_committed()
    }

    /// The numbers of the last request for entries and of the last round of heartbeats that this leader sent; `None` if
    /// this server does not lead.
    pub fn last_sent(&self) -> Option<(u64, u64)> {
        self.leadership().map(|leader| (leader.last_request, leader.last_round))
    }

    /// When this leader sent a round of heartbeats. It remembers the times of some of its latest rounds.
    pub fn round_sent_at(&self, term: Term, round: u64) -> Option<Time> {
        self.leadership().filter(|_| term == self.replica.hard_state.term)?.sent_rounds.sent_exactly_at(round)
    }

    /// The revision of the last command before `index`, if it is in memory.
    pub fn revision_before(&self, index: Index) -> Option<Revision> {
        let log = &self.replica.log;
        if index == log.last().index + 1 {
            return Some(log.last_revision());
        }
        let last_revision = self.cached_entry(index.checked_sub(1)?).map(|entry| entry.last_revision);
        // A recovery leaves out the revisions before its own.
        let own = || self.cached_entry(index).filter(|entry| entry.kind != EntryKind::Recovery);
        last_revision.or_else(|| own().map(|entry| entry.revision_before()))
    }

    /// The revision of the last command.
    pub fn last_revision(&self) -> Revision {
        self.replica.log.last_revision()
    }

    /// The log time of the last entry. If entries were removed from the end, it may be later.
    pub fn last_log_time(&self) -> LogTime {
        self.replica.log.last_log_time()
    }

    /// The highest value that a quorum has reached: `reached` gives each voter's.
    pub fn agreed(&self, reached: impl Fn(ServerId) -> u64) -> u64 {
        quorum::agreed_value(self.configuration(), reached)
    }

    /// Whether the servers for which `agrees` holds are a quorum: a majority of the voters, and of the old and the new
    /// voters each while a change is joint (§6).
    pub fn is_quorum(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        quorum::is_quorum(self.configuration(), agrees)
    }
}
