//! What consistency checks have established about this state: its most recent digests, how far a majority has confirmed
//! it, and whether it is disputed.
//!
//! These facts describe the state rather than the server, so they are stored in snapshots and apply to every server
//! that restores the snapshot. docs/internals/consistency-checks.md explains the rules.

use std::collections::BTreeMap;

use super::Sessions;
use crate::codec;
use crate::types::{
    CheckResult, ConsistencyCheck, DigestAnswer, Divergence, Entry, EntryKind, HostDigest, Index, Revision, ServerId,
    StateDigest,
};

/// The number of recent digests to retain.
pub(super) const MAX_KEPT: usize = 8;

/// The consistency check history of a state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Digests {
    /// The digests of this state, keyed by the log index of the digest request.
    pub(super) kept: BTreeMap<Index, StateDigest>,
    /// The last revision at which a majority had this state, or 0.
    pub(super) confirmed: Revision,
    /// The first split that this state was part of, until it is resolved.
    pub(super) dispute: Option<ConsistencyCheck>,
    /// The index and revision of the last digest request that this server applied itself. Not stored in snapshots.
    last_request: Option<(Index, Revision)>,
}

impl Digests {
    pub(super) fn keep(&mut self, index: Index, digest: StateDigest) {
        self.kept.insert(index, digest);
        while self.kept.len() > MAX_KEPT {
            self.kept.pop_first();
        }
    }

    /// Records a check result that this state has passed.
    fn pass(&mut self, check: ConsistencyCheck) {
        // Later agreement alone does not resolve a split, because a snapshot may have overwritten one of the states.
        let resolves = |dispute: &mut ConsistencyCheck| {
            let is_decision = check.chosen.is_some() || check.result() == CheckResult::Diverged;
            is_decision || (check.majority.is_some() && check.index == dispute.index)
        };
        self.dispute.take_if(resolves);

        if check.result() == CheckResult::Split {
            self.dispute.get_or_insert(check);
        }
    }
}

/// Decodes a check result entry. Returns `None` if the entry is malformed or of a different kind.
pub fn consistency_check(entry: &Entry) -> Option<ConsistencyCheck> {
    (entry.kind == EntryKind::CheckResult).then(|| codec::decode(&entry.payload).ok()).flatten()
}

impl Sessions {
    /// Combines the application's digest with the session checksum, then stores and returns the result. The digest
    /// request at `index` and `revision` must be the last entry processed.
    pub fn digested(&mut self, index: Index, revision: Revision, host: HostDigest) -> StateDigest {
        self.table.expire(&mut |session| self.replies.end(session));
        let digest = StateDigest { host, sessions: self.table.checksum(self.clock) };

        self.digests.keep(index, digest);
        self.digests.last_request = Some((index, revision));
        digest
    }

    /// The most recent digest of this state, with the index of its request.
    pub(in crate::apply) fn last_digest(&self) -> Option<(Index, StateDigest)> {
        self.digests.kept.last_key_value().map(|(index, digest)| (*index, *digest))
    }

    /// Forgets the digests from a snapshot that has not replaced the application's state. They may be another server's.
    pub(in crate::apply) fn forget_digests(&mut self) {
        self.digests.kept.clear();
    }

    /// The unresolved split that this state was part of, if any.
    pub fn dispute(&self) -> Option<&ConsistencyCheck> {
        self.digests.dispute.as_ref()
    }

    /// Whether the digest of this state at the request at `index` is known.
    pub(in crate::apply) fn has_digest(&self, index: Index) -> bool {
        self.digests.kept.contains_key(&index)
    }

    /// Describes how this state has failed a check result. `revision` is the revision at that entry.
    pub(in crate::apply) fn divergence(&self, check: ConsistencyCheck, revision: Revision) -> Divergence {
        let request = self.digests.last_request.filter(|(index, _)| *index == check.index);
        let last_revision = request.map_or(revision, |(_, revision)| revision);
        let first_revision = (self.digests.confirmed.max(self.first_revision()) + 1).min(last_revision);
        Divergence { own: self.digests.kept.get(&check.index).copied(), check, first_revision, last_revision }
    }

    /// Compares the state of this server, `me`, with a check result. `revision` is the revision at that entry.
    ///
    /// # Errors
    /// Fails if the state differs from the majority's or from the one that this server reported earlier. The server
    /// must not serve it then.
    pub fn check_state(
        &mut self,
        mut check: ConsistencyCheck,
        me: ServerId,
        revision: Revision,
    ) -> Result<(), Box<Divergence>> {
        let own = self.digests.kept.get(&check.index).copied();
        let reported = check.answer_of(me).and_then(|answer| answer.given());
        let request = self.digests.last_request.filter(|(index, _)| *index == check.index);

        // A digest from a snapshot may be another server's, so it does not have to match this server's report.
        let expected = check.majority.or(reported.filter(|_| request.is_some()));
        // Application-managed state has no digest after a restart, so its earlier report stands in for it.
        let actual = own.or(reported);
        if expected.zip(actual).is_some_and(|(expected, actual)| expected != actual) {
            return Err(Box::new(self.divergence(check, revision)));
        }

        if let Some((_, revision)) = request.filter(|_| check.majority.is_some()) {
            self.digests.confirmed = revision;
        }
        if let Some(own) = own.filter(|_| reported.is_none()) {
            check.replicas.retain(|(id, _)| *id != me);
            let position = check.replicas.partition_point(|(id, _)| *id < me);
            check.replicas.insert(position, (me, DigestAnswer::Given(own)));
        }
        self.digests.pass(check);
        Ok(())
    }
}
