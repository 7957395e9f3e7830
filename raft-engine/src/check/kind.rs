//! The kinds of differences and their likely causes.

use std::fmt;

/// The kind of difference that a simulation found.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum DifferenceKind {
    /// Two state machines differ after applying the same commands. `apply` depends on something other than the state
    /// and the commands, such as a clock, a random number, a memory address, hash table iteration order, the batch
    /// size, or a variable shared between state machines.
    Replicas,
    /// A state machine restored from a snapshot differs from one that applied the whole log. Either the snapshot omits
    /// part of the state, `restore` keeps some of the old state, or `apply` modifies data that the snapshot is reading.
    Snapshot,
    /// Replaying the same log over a second later produces a different result, because `apply` reads a clock.
    Time,
    /// A result does not match the model.
    Model,
    /// The state machine failed or panicked. In a group, this would stop the replica.
    Failure,
    /// The state after `evaluate` differs from the state before it, so the leader would differ from the other replicas.
    Evaluation,
}

impl fmt::Display for DifferenceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Replicas => "replicas differ after applying the same commands",
            Self::Snapshot => "a replica that was restored from a snapshot differs from one that applied the whole log",
            Self::Time => "the same log has a different effect when replayed over a second later",
            Self::Model => "a result does not match the model",
            Self::Failure => "the state machine failed",
            Self::Evaluation => "`evaluate` changes the state",
        })
    }
}

impl DifferenceKind {
    /// Returns advice on where to look for the bug.
    pub(super) fn hint(self) -> &'static str {
        match self {
            Self::Replicas => {
                "`apply` must depend only on the state and the commands. Look for a clock, a random number, a memory \
                 address, hash table iteration order, or a variable shared between state machines. If only the \
                 snapshots differ, and equal states can have different snapshots, implement a digest."
            }
            Self::Snapshot => {
                "Look for a field that the snapshot omits, old state that `restore` keeps, or state that `apply` \
                 modifies while the snapshot is being written. If only the snapshots differ, and equal states can \
                 have different snapshots, implement a digest."
            }
            Self::Time => {
                "Look for a clock in `apply`. Use the command's log time or wall time instead, which are the same on \
                 every server."
            }
            Self::Model => "Either the state machine or the model is wrong.",
            Self::Failure => {
                "In a group, this replica would stop before the command that failed. If `evaluate` failed, the command \
                 would be rejected."
            }
            Self::Evaluation => {
                "`evaluate` must undo its writes, or keep them apart from the state. Only `apply` may change the state."
            }
        }
    }
}
