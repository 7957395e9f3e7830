//! Digests of this replica's state at the latest digest requests. A check result ([`crate::types::ConsistencyCheck`]) is compared
//! with them, to decide whether the replica must stop.
//!
//! The digests belong to the state, not to the server. So they are part of a snapshot, and apply to every server that
//! restores it. A replica may lack the digest, if its host keeps its own state and the server was restarted since. Then
//! the answer that it gave decides, which is in the check result.

use std::collections::BTreeMap;

use super::Sessions;
use crate::codec;
use crate::types::{ConsistencyCheck, Divergence, Entry, EntryKind, HostDigest, Index, ServerId, StateDigest};

/// The number of latest requests whose digests are kept.
pub(super) const MAX_KEPT: usize = 8;

/// The digests of this state, by the entry of the request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Digests(pub(super) BTreeMap<Index, StateDigest>);

impl Digests {
    pub(super) fn keep(&mut self, index: Index, digest: StateDigest) {
        self.0.insert(index, digest);
        while self.0.len() > MAX_KEPT {
            self.0.pop_first();
        }
    }
}

/// The consistency check in a check result entry; `None` if the entry is of another kind or malformed.
pub fn consistency_check(entry: &Entry) -> Option<ConsistencyCheck> {
    (entry.kind == EntryKind::CheckResult).then(|| codec::decode(&entry.payload).ok()).flatten()
}

impl Sessions {
    /// Takes the digest of the host's state at the request at `index`, which must be the last entry. Keeps and
    /// returns the digest of the whole state.
    pub fn digested(&mut self, index: Index, host: HostDigest) -> StateDigest {
        let digest = StateDigest { host, sessions: self.digests().0 };
        self.digests.keep(index, digest);
        digest
    }

    /// Checks the state of this server, `me`, against a check result.
    ///
    /// # Errors
    /// The state differs from the majority's. The server must not serve it.
    pub fn check_state(&self, check: &ConsistencyCheck, me: ServerId) -> Result<(), Divergence> {
        let own = self.digests.0.get(&check.index).copied();
        let differs_from_majority = match (own, check.majority) {
            (_, None) => false,
            (Some(own), Some(majority)) => own != majority,
            (None, Some(_)) => check.differs_from_majority(me),
        };
        if differs_from_majority { Err(Divergence { check: check.clone(), own }) } else { Ok(()) }
    }
}
