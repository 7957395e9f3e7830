//! Commands that the leader's state machine runs before they are appended to the log.

use raft_proto::apply::{Circumstances, Command, CommandOutcome, Evaluation};

use super::state_machine::ApplyBatch;

/// The commands that are passed to [`StateMachine::evaluate`](crate::StateMachine::evaluate), and their outcomes. A
/// command has no effect and an empty result unless you set them.
pub struct EvaluateBatch<'a>(&'a mut Evaluation);

impl<'a> EvaluateBatch<'a> {
    /// Maximum size of an effect, or of all effects of a tick together, in bytes. A command with a larger one is
    /// rejected with [`Self::FAILED`].
    pub const MAX_EFFECT_BYTES: usize = raft_proto::apply::MAX_EFFECT_BYTES;

    /// The code with which a command is rejected if `evaluate` fails on it.
    pub const FAILED: i32 = raft_proto::apply::EVALUATION_FAILED;

    pub(crate) fn new(evaluation: &'a mut Evaluation) -> Self {
        Self(evaluation)
    }

    /// Returns the number of commands, which is at least 1. A tick is always alone in its batch.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Always returns `false`.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the command at `position`, with the revision and times that its effect will have.
    ///
    /// # Panics
    /// Panics if `position` is not less than [`EvaluateBatch::len`].
    pub fn command(&self, position: usize) -> Command<'_> {
        self.0.command(position)
    }

    /// Returns what Python's replicated objects have to know about the group.
    #[doc(hidden)]
    pub fn circumstances(&self) -> Circumstances {
        self.0.circumstances()
    }

    /// Sets the bytes that every replica receives in `apply` for the command at `position`. They are copied. An empty
    /// effect does not reach `apply`.
    ///
    /// A tick may have several effects. Set them at positions 0, 1, 2 and so on. Each has the tick's revision plus its
    /// position.
    ///
    /// # Errors
    /// Fails if `position` is out of range or the effect is too large. Return the error from `evaluate`.
    pub fn set_effect(&mut self, position: usize, effect: &[u8]) -> Result<(), String> {
        self.0.set_effect(position, effect)
    }

    /// Like [`ApplyBatch::set_result`].
    ///
    /// # Errors
    /// Fails if `position` is out of range.
    pub fn set_result(&mut self, position: usize, result: &[u8]) -> Result<(), String> {
        self.0.set_outcome(position, CommandOutcome::Applied, result)
    }

    /// Like [`ApplyBatch::reject`]. A rejected command has no effect, so later commands must not see its writes.
    ///
    /// # Errors
    /// Fails if `position` is out of range.
    pub fn reject(&mut self, position: usize, code: i32, reason: &str) -> Result<(), String> {
        let reason = raft_proto::types::truncated(reason, ApplyBatch::MAX_REASON_BYTES);
        self.0.set_outcome(position, CommandOutcome::Rejected(code), reason.as_bytes())
    }
}
