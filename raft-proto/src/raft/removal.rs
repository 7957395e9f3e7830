//! Whether this server was removed from the group (§6).
//!
//! A server that misses the entry of its removal campaigns, and the members answer that it was removed. Its host then ends it,
//! so a wrong report must not be believed. A removal is certain if
//!
//! - the log of this server holds the configuration that removed it, and it is committed or a peer says so,
//! - several voters report the removal, and no quorum is left without them, or
//! - no leader is heard for ten election timeouts, and each time that this server asks for votes, a voter reports the removal.
//!   The other voters that it knows may have been removed, too, and miss that themselves. A server without a vote does not
//!   ask, so for that one election timeout is enough.

use std::collections::BTreeSet;

use super::replica::Replica;
use super::{Raft, RoleState, quorum};
use crate::types::{Index, ServerId, Time};

/// For so many election timeouts, a voter must hear reports and no leader before it believes one peer.
const TIMEOUTS_UNTIL_CERTAIN: u32 = 10;

/// What peers say of the removal of this server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Reports {
    /// The entry that removed this server.
    index: Option<Index>,
    /// The peers that reported it since this server last asked for votes.
    by: BTreeSet<ServerId>,
    /// Since when a peer has reported it after each question.
    since: Option<Time>,
    is_certain: bool,
}

impl Reports {
    /// Whether a peer has reported a removal.
    pub(super) fn exist(&self) -> bool {
        self.index.is_some()
    }
}

impl Replica {
    /// The index of the committed configuration that records the removal of `id`. Such an id is not added again, so a
    /// removed server stays removed.
    pub(super) fn removed_by(&self, id: ServerId) -> Option<Index> {
        let (at, configuration) = self.configuration_at(self.commit);
        (configuration.member(id).is_none() && configuration.removed.contains(&id)).then_some(at)
    }
}

impl Raft {
    /// A peer reports that the entry at `index` removed this server. When no quorum is left without such reports, this
    /// server hardly campaigns any more, and does nothing else: if a leader still contacts it, the reports were wrong.
    pub(super) fn on_removed(&mut self, from: ServerId, index: Index) {
        let (at, configuration) = self.replica.configuration_at(self.replica.commit);
        let knows_better = at >= index && configuration.member(self.replica.id).is_some();
        // This server asks only voters, and a leader tells those that it removes.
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

    /// No leader is heard: takes the reports since this server last asked for votes, before it asks again. Returns whether it
    /// was removed, so that it need not ask soon.
    pub(super) fn was_removed(&mut self, now: Time) -> bool {
        // A server without a vote does not ask, and is told once.
        let timeouts = if self.configuration().is_voter(self.replica.id) { TIMEOUTS_UNTIL_CERTAIN } else { 0 };
        let reports = &mut self.removal;
        let was_reported = !std::mem::take(&mut reports.by).is_empty();
        reports.since = was_reported.then(|| reports.since.unwrap_or(now));
        reports.is_certain |=
            reports.since.is_some_and(|since| now.since(since) >= self.replica.options.election_timeout * timeouts);
        was_reported && reports.is_certain
    }

    /// Whether this server could win an election without the voters that reported its removal.
    pub(super) fn has_quorum_without_reports(&self) -> bool {
        quorum::is_quorum(self.configuration(), |voter| !self.removal.by.contains(&voter))
    }

    /// The reports of this server's removal were wrong.
    pub(super) fn forget_removal(&mut self) {
        self.removal = Reports::default();
    }

    /// The entry that removed this server from the group, if that is certain.
    pub fn removed(&self) -> Option<Index> {
        let reported = self.removal.index.filter(|_| self.removal.is_certain);
        reported.or_else(|| self.replica.removed_by(self.replica.id))
    }

    /// Whether a committed configuration removed a server from the group.
    pub fn has_removed(&self, id: ServerId) -> bool {
        self.replica.removed_by(id).is_some()
    }
}
