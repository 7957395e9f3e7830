//! The kinds of differences, and where to look for the mistake behind each.

use std::fmt;

/// What differs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum DifferenceKind {
    /// Two state machines applied the same commands and differ. `apply` depends on more than the state and the commands:
    /// a clock, a random number, an address in memory, the order of a hash table, the size of a batch, or a variable
    /// that state machines share.
    Replicas,
    /// A state machine that was restored from a snapshot differs from one that applied the whole log. The snapshot lacks
    /// a part of the state, `restore` leaves something of the old state, or `apply` changes what the snapshot reads.
    Snapshot,
    /// The same log has another result over a second later. `apply` looks at a clock.
    Time,
    /// A result is not that of the model.
    Model,
    /// The state machine failed or panicked. In a group, this would stop the replica.
    Failure,
}

impl fmt::Display for DifferenceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Replicas => "replicas differ that applied the same commands",
            Self::Snapshot => "a replica that was restored from a snapshot differs from one that applied the whole log",
            Self::Time => "the same log has another effect over a second later",
            Self::Model => "a result is not that of the model",
            Self::Failure => "the state machine failed",
        })
    }
}

impl DifferenceKind {
    /// Where to look for the mistake.
    pub(super) fn hint(self) -> &'static str {
        match self {
            Self::Replicas => {
                "`apply` may depend on the state and the commands alone. Look for a clock, a random number, an address in \
                 memory, the order of a hash table, or a variable that state machines share. If only the snapshots differ, \
                 and may do so for equal states, give the state machine a digest."
            }
            Self::Snapshot => {
                "Look for a field that the snapshot leaves out, for old state that `restore` keeps, and for state that \
                 `apply` changes while the snapshot is written. If only the snapshots differ, and may do so for equal \
                 states, give the state machine a digest."
            }
            Self::Time => {
                "Look for a clock in `apply`. The log time and the wall time of a command are the same on every server."
            }
            Self::Model => "Either the state machine or the model is wrong.",
            Self::Failure => "In a group, this replica would stop before the command that failed.",
        }
    }
}
