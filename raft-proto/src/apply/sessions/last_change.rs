//! The last entries before a snapshot that the application has seen. Session requests also consume revisions, so the
//! snapshot's own revision does not tell whether application-managed state is up to date.

use serde::{Deserialize, Serialize};

use crate::types::Revision;

/// The last change of the application's state, not counting an upgrade that directly follows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::apply) struct LastChange {
    revision: Revision,
    /// The upgrade. An application that has nothing to upgrade does not store its revision.
    upgrade: Option<Revision>,
}

/// Application-managed state that can stand in for a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeptState {
    /// The revision of an upgrade to the snapshot's version, which the application has to repeat first.
    pub upgrade: Option<Revision>,
}

impl LastChange {
    pub(in crate::apply) fn at(revision: Revision) -> Self {
        Self { revision, upgrade: None }
    }

    /// Adds an upgrade to the changes that are known.
    pub(in crate::apply) fn upgraded(before: Option<Self>, revision: Revision) -> Self {
        before.map_or(Self::at(revision), |it| Self {
            revision: it.upgrade.unwrap_or(it.revision),
            upgrade: Some(revision),
        })
    }

    /// Whether a state that includes the revisions through `included` has every command.
    pub(in crate::apply) fn compare(self, included: Revision) -> Option<KeptState> {
        let is_current = included == self.revision || self.upgrade == Some(included);
        is_current.then_some(KeptState { upgrade: self.upgrade.filter(|&upgrade| upgrade > included) })
    }
}
