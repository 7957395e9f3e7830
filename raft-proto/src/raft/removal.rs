//! How a server learns that it was removed from the group (§6).
//!
//! A server that misses its own removal eventually campaigns, and the members reply that it was removed. A learner
//! cannot campaign, nor can a voter without the group's first snapshot, so they ask instead. Because the application
//! then shuts the server down, it must not trust an incorrect report. A removal is considered certain in any of these
//! cases:
//!
//! - The server's log contains the configuration that removed it, and that entry is committed or a peer confirms it.
//! - Several voters report the removal, and the remaining voters do not form a quorum.
//! - The server does not hear from a leader for ten election timeouts, and some voter reports the removal every time it
//!   campaigns. This covers the case where the other voters that it knows were also removed without noticing. A
//!   non-voter does not campaign, so it waits for only one election timeout.
//!
//! A server that rejoins the group disregards the removals up to its floor (`rejoining.rs`).

use std::collections::BTreeSet;

use super::replica::Replica;
use super::{Raft, RoleState, quorum};
use crate::types::{Index, Message, Position, ServerId, Time};

/// The number of election timeouts for which a voter must receive removal reports, without hearing from a leader,
/// before it trusts a single peer.
const TIMEOUTS_UNTIL_CERTAIN: u32 = 10;

/// Reports from peers that this server has been removed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Reports {
    /// The entry that removed this server.
    index: Option<Index>,
    /// The peers that have reported the removal since this server last campaigned.
    by: BTreeSet<ServerId>,
    /// The time since which every campaign has been answered with a report.
    since: Option<Time>,
    is_certain: bool,
}

impl Reports {
    /// Whether a peer has reported a removal.
    pub(super) fn exist(&self) -> bool {
        self.index.is_some()
    }

    /// Encodes the reports for the model checker, which disregards how long they have persisted.
    #[cfg(test)]
    pub(super) fn words(&self) -> [u64; 3] {
        let Self { index, by, since, is_certain } = self;
        [
            index.unwrap_or(0),
            by.iter().map(|id| 1 << id.0).sum(),
            u64::from(since.is_some()) + 2 * u64::from(*is_certain),
        ]
    }
}

impl Replica {
    /// The index of the committed configuration that records the removal of `id`, unless a later one adds it again.
    pub(super) fn removed_by(&self, id: ServerId) -> Option<Index> {
        let (at, configuration) = self.configuration_at(self.commit);
        (configuration.removed.contains(&id) && self.configuration().member(id).is_none()).then_some(at)
    }

    /// The index of the committed configuration that ended this server's latest membership.
    pub(super) fn own_removal(&self) -> Option<Index> {
        self.removed_by(self.id).filter(|&at| at > self.floor.index)
    }
}

impl Raft {
    /// Handles a peer's report that the entry at `index` removed this server.
    ///
    /// Once the voters that have not reported the removal no longer form a quorum, this server campaigns only rarely.
    /// It takes no other action, because contact from a leader may still prove the reports wrong.
    pub(super) fn on_removed(&mut self, from: ServerId, index: Index) {
        let (at, configuration) = self.replica.configuration_at(self.replica.commit);
        let is_history = index <= self.replica.floor.index;
        let knows_better = is_history || at >= index && configuration.member(self.replica.id).is_some();
        // A legitimate report is either a voter's reply to a campaign or a notification from the leader.
        let may_know = self.configuration().is_voter(from) || self.leader() == Some(from);
        if self.is_leader() || knows_better || !may_know {
            return;
        }

        self.removal.index = Some(index);
        self.removal.by.insert(from);
        let (at, configuration) = self.replica.configuration_at(index);
        self.removal.is_certain |= at == index && configuration.member(self.replica.id).is_none();

        if !self.has_quorum_without_reports() {
            self.removal.is_certain |= self.removal.by.len() > 1;
            if matches!(self.role, RoleState::PreCandidate { .. } | RoleState::Candidate { .. }) {
                self.role = RoleState::Follower { leader: None };
            }
        }
    }

    /// Evaluates and clears the reports received since the last campaign. Called when the election timer expires.
    /// Returns whether this server was removed, in which case it can delay its next campaign.
    pub(super) fn was_removed(&mut self, now: Time) -> bool {
        // A non-voter may be notified only once, by the leader that removed it.
        let timeouts = if self.configuration().is_voter(self.replica.id) { TIMEOUTS_UNTIL_CERTAIN } else { 0 };
        let reports = &mut self.removal;
        let was_reported = !std::mem::take(&mut reports.by).is_empty();
        reports.since = was_reported.then(|| reports.since.unwrap_or(now));
        reports.is_certain |=
            reports.since.is_some_and(|since| now.since(since) >= self.replica.options.election_timeout * timeouts);
        was_reported && reports.is_certain
    }

    /// Asks the voters whether this server has been removed. The question is a pre-vote for an empty log, which a
    /// voter answers like any other but can neither grant nor yield to.
    pub(super) fn ask_if_removed(&mut self) {
        let (id, configuration) = (self.replica.id, self.configuration());
        let is_learner = configuration.member(id).is_some() && !configuration.is_voter(id);
        let must_ask = is_learner || self.awaits_first_snapshot() || self.is_below_floor();
        // A server with corrupted entries gets the same answer to its repair requests.
        if self.replica.damaged.is_empty() && must_ask && self.removed().is_none() {
            let campaign_term = self.replica.hard_state.term.max(1);
            self.send_to_voters(&Message::PreVote { campaign_term, last: Position { term: 0, index: 0 } });
        }
    }

    /// Whether this server could win an election without the voters that reported its removal.
    pub(super) fn has_quorum_without_reports(&self) -> bool {
        quorum::is_quorum(self.configuration(), |voter| !self.removal.by.contains(&voter))
    }

    /// Discards the removal reports after they have proved wrong.
    pub(super) fn forget_removal(&mut self) {
        self.removal = Reports::default();
    }

    /// The entry that removed this server from the group, if that is certain.
    pub fn removed(&self) -> Option<Index> {
        let reported = self.removal.index.filter(|_| self.removal.is_certain);
        reported.or_else(|| self.replica.own_removal())
    }

    /// Whether a committed configuration removed a server from the group.
    pub fn has_removed(&self, id: ServerId) -> bool {
        self.replica.removed_by(id).is_some()
    }
}
