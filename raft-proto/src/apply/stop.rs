//! Why a group stops at a server because of its state machine.

use std::fmt;

use crate::types::{Divergence, Index};

/// What stops the group at this server. It goes on at the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stop {
    /// The state machine failed. The text says how.
    Failed {
        /// The text.
        reason: String,
    },
    /// The check result at `index` says that this replica differs from the majority. The entry is not applied.
    Diverged {
        /// The entry with the check result.
        index: Index,
        /// The consistency check, and the digest of this replica.
        divergence: Divergence,
    },
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed { reason } => f.write_str(reason),
            Self::Diverged { index, divergence } => write!(f, "stopped at entry {index}: {divergence}"),
        }
    }
}
