//! Read-only accessors for a server's Raft state.

use std::sync::Arc;

use super::{Raft, RoleState, quorum};
use crate::types::{
    Configuration, Entry, EntryKind, HardState, Index, LogProgress, LogTime, Position, Priority, Reached, Revision,
    Role, ServerId, Term, Time,
};

impl Raft {
    /// This server's ID.
    pub fn id(&self) -> ServerId {
        self.replica.id
    }

    /// This server's role. After a removal report, a server is shown as a follower even while it runs a pre-vote to
    /// verify the report, because no voter would support it and the pre-vote has no effect.
    pub fn role(&self) -> Role {
        match self.role {
            RoleState::Follower { .. } => Role::Follower,
            RoleState::PreCandidate { .. } if self.removal.exist() => Role::Follower,
            RoleState::PreCandidate { .. } => Role::PreCandidate,
            RoleState::Candidate { .. } => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// Whether this server is the leader.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, RoleState::Leader(_))
    }

    /// Whether this server is a candidate because of a leadership transfer.
    pub fn is_transfer_candidate(&self) -> bool {
        matches!(self.role, RoleState::Candidate { is_transfer: true, .. })
    }

    /// Whether this server is fit to lead: it is a voter with a priority above [`Priority::LAST`], and its disk is not
    /// full, stuck or corrupted.
    pub fn is_fit_to_lead(&self) -> bool {
        let replica = &self.replica;
        let is_sound = replica.can_write() && replica.damaged.is_empty() && !replica.is_suspended;
        is_sound && replica.priority_of(replica.id) > Priority::LAST && self.configuration().is_voter(replica.id)
    }

    /// The leader of the current term, if known.
    pub fn leader(&self) -> Option<ServerId> {
        match self.role {
            RoleState::Leader(_) => Some(self.replica.id),
            RoleState::Follower { leader } => leader,
            _ => None,
        }
    }

    /// When this server last heard from a leader. On the leader, contact never ages, so this returns [`Time::NEVER`].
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

    /// The last index delivered to the state machine.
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

    /// Index and term of the last entry that Raft has forgotten. The terms of all later entries are known.
    pub fn base(&self) -> Position {
        self.replica.log.base()
    }

    /// The term of the entry at `index`; `None` if Raft has forgotten it, or if there is no such entry.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.replica.log.term_at(index)
    }

    /// The last index removed from the on-disk log, which a durable snapshot covers.
    pub fn compacted_index(&self) -> Index {
        self.replica.compacted
    }

    /// The number of times that the log has been truncated.
    pub fn truncations(&self) -> u64 {
        self.replica.truncations
    }

    /// The total size of the entries that are not yet both committed and locally durable, or 0 if this server is not
    /// the leader.
    pub fn uncommitted_bytes(&self) -> usize {
        self.leadership().map_or(0, |leader| leader.uncommitted_bytes)
    }

    /// The entry at `index`, if it is in memory.
    pub fn cached_entry(&self, index: Index) -> Option<Entry> {
        self.replica.log.cached(index, index, 0).pop()
    }

    /// The total size of the cached entries, in bytes.
    pub fn cache_bytes(&self) -> usize {
        self.replica.log.cache_bytes()
    }

    /// The current configuration, which is the last one appended (§6).
    pub fn configuration(&self) -> &Arc<Configuration> {
        self.replica.configuration()
    }

    /// Replaces the current configuration with an equal one.
    pub fn share_configuration(&mut self, equal: Arc<Configuration>) {
        let (_, own) = self.replica.configurations.last_mut().expect("a bootstrapped group has a configuration");
        assert_eq!(*own, equal);
        *own = equal;
    }

    /// How far the log has advanced.
    pub fn progress(&self) -> LogProgress {
        LogProgress {
            commit_index: self.commit_index(),
            delivered_index: self.delivered_index(),
            last_index: self.last().index,
            durable_index: self.durable_index(),
        }
    }

    /// All retained configurations with their log indexes. The last one is in effect.
    pub fn configurations(&self) -> &[(Index, Arc<Configuration>)] {
        &self.replica.configurations
    }

    /// The configuration in effect at `index`, with the index of its entry.
    pub fn configuration_at(&self, index: Index) -> (Index, &Configuration) {
        self.replica.configuration_at(index)
    }

    /// Whether the current configuration is committed.
    pub fn is_configuration_committed(&self) -> bool {
        self.replica.is_configuration_committed()
    }

    /// The leader's last replication request number and last heartbeat round, or `None` if this server is not the
    /// leader.
    pub fn last_sent(&self) -> Option<(u64, u64)> {
        self.leadership().map(|leader| (leader.last_request, leader.last_round))
    }

    /// When this leader sent a heartbeat round. Send times are retained only for a sample of recent rounds.
    pub fn round_sent_at(&self, term: Term, round: u64) -> Option<Time> {
        self.leadership().filter(|_| term == self.replica.hard_state.term)?.sent_rounds.sent_exactly_at(round)
    }

    /// The group's revision just before the entry at `index`, if it is in memory.
    pub fn revision_before(&self, index: Index) -> Option<Revision> {
        let log = &self.replica.log;
        if index == log.last().index + 1 {
            return Some(log.last_revision());
        }
        let last_revision = self.cached_entry(index.checked_sub(1)?).map(|entry| entry.last_revision);
        // A recovery entry skips revisions, so the preceding revision cannot be derived from it.
        let own = || self.cached_entry(index).filter(|entry| entry.kind != EntryKind::Recovery);
        last_revision.or_else(|| own().map(|entry| entry.revision_before()))
    }

    /// Numbers the requests in the log consecutively, which revisions do not. Returns the numbers of the last request,
    /// and of the last one up to `applied`.
    pub fn request_numbers(&self, applied: Reached) -> (u64, u64) {
        let log = &self.replica.log;
        let number = |index, revision: Revision| revision.saturating_sub(log.skipped_through(index));
        (number(Index::MAX, log.last_revision()), number(applied.index, applied.revision))
    }

    /// The group's revision at the last entry.
    pub fn last_revision(&self) -> Revision {
        self.replica.log.last_revision()
    }

    /// The log time of the last entry. After a truncation, this may be only an upper bound.
    pub fn last_log_time(&self) -> LogTime {
        self.replica.log.last_log_time()
    }

    /// The highest value that a quorum has reached, where `reached` returns each voter's value.
    pub fn agreed(&self, reached: impl Fn(ServerId) -> u64) -> u64 {
        quorum::agreed_value(self.configuration(), reached)
    }

    /// Whether the servers that satisfy `agrees` form a quorum: a majority of the voters or, during joint consensus,
    /// majorities of both the old and the new voters (§6).
    pub fn is_quorum(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        quorum::is_quorum(self.configuration(), agrees)
    }
}
