//! Why a group stops at a server because of its state machine.

use crate::types::{Divergence, Index};

/// What stops the group at this server. It goes on at the others.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Stop {
    /// The state machine failed. The text says how.
    #[error("{reason}")]
    Failed {
        /// The text.
        reason: String,
    },
    /// The check result at `index` says that this replica differs from the majority. The entry is not applied.
    #[error("stopped at entry {index}: {divergence}")]
    Diverged {
        /// The entry with the check result.
        index: Index,
        /// The consistency check, and the digest of this replica.
        divergence: Divergence,
    },
}
