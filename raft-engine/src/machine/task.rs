//! State machine calls and their results, represented as values. The engine creates the same tasks whether it calls the
//! state machine directly or the application fetches them with [`Server::poll`](crate::Server::poll).

use raft_proto::types::{Deadline, HostDigest, Revision, Version, VersionRange};

use super::evaluate::EvaluateBatch;
use super::state_machine::{ApplyBatch, ApplyFailure, Query, SnapshotReader, SnapshotSource, StateMachine};
use super::validate::ValidateBatch;

/// Describes a state machine before its first task. The default is an empty state without a deadline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct InitialState {
    /// See [`StateMachine::applied_revision`].
    pub applied_revision: Revision,
    /// See [`StateMachine::deadline`].
    pub deadline: Deadline,
    /// See [`StateMachine::oldest_version`] and [`StateMachine::version`].
    pub versions: VersionRange,
    /// See [`StateMachine::evaluates`].
    pub evaluates: bool,
}

impl InitialState {
    /// Describes a state that includes all commands up to `applied_revision` and has the given deadline.
    pub fn new(applied_revision: Revision, deadline: Deadline) -> Self {
        Self { applied_revision, deadline, ..Self::default() }
    }

    /// Sets the range of versions that the state machine supports.
    #[must_use]
    pub fn with_versions(self, versions: VersionRange) -> Self {
        Self { versions, ..self }
    }

    /// Sets whether the state machine evaluates commands.
    #[must_use]
    pub fn with_evaluation(self, evaluates: bool) -> Self {
        Self { evaluates, ..self }
    }
}

/// A unit of work for a state machine. Each variant corresponds to the [`StateMachine`] method of the same name.
#[non_exhaustive]
pub enum Task<'a> {
    /// Apply these commands and set their results. Finish with [`TaskResult::Changed`].
    Apply(ApplyBatch<'a>),
    /// Evaluate these commands, and leave the state unchanged. Finish with [`TaskResult::Evaluated`].
    Evaluate(EvaluateBatch<'a>),
    /// Migrate the state to the next version. Finish with [`TaskResult::Changed`].
    Upgrade {
        /// The next version of the group.
        to: Version,
        /// The revision of the upgrade.
        revision: Revision,
    },
    /// Store the group's version for the following tasks. Finish with [`TaskResult::VersionSet`].
    SetGroupVersion(Version),
    /// Answer this query or leave it pending. Finish with [`TaskResult::Answer`].
    Query(Query<'a>),
    /// Validate these client commands. Finish with [`TaskResult::Validated`].
    Validate(ValidateBatch<'a>),
    /// Start a snapshot. Finish with [`TaskResult::Snapshot`].
    Snapshot,
    /// Replace the state with this snapshot. Finish with [`TaskResult::Changed`].
    Restore(&'a mut SnapshotReader),
    /// Compute a digest of the state. Finish with [`TaskResult::Digest`].
    Digest,
}

/// The result of a [`Task`]. A result that does not match the kind of task is treated as a failure.
#[non_exhaustive]
pub enum TaskResult {
    /// The commands were applied, or the state was upgraded or restored. Contains the [next
    /// deadline](StateMachine::deadline).
    Changed(Deadline),
    /// The commands were evaluated.
    Evaluated,
    /// The group's version was stored.
    VersionSet,
    /// The commands were validated.
    Validated,
    /// The reply to a query.
    Answer(Vec<u8>),
    /// The source of the new snapshot.
    Snapshot(Box<dyn SnapshotSource>),
    /// The digest, if the state machine provides one.
    Digest(Option<HostDigest>),
    /// The task failed, with the same effect as an error from the [`StateMachine`] method. [`ApplyFailure::applied`] is
    /// used only for [`Task::Apply`].
    Failed(ApplyFailure),
}

impl TaskResult {
    /// Creates the result for a task that failed without making any progress.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::Failed(ApplyFailure { applied: 0, message: message.into() })
    }
}

impl Task<'_> {
    /// Calls the corresponding method on `machine`.
    pub(crate) fn run(self, machine: &mut dyn StateMachine) -> TaskResult {
        match self {
            Self::Apply(mut batch) => {
                machine.apply(&mut batch).map_or_else(TaskResult::Failed, |()| TaskResult::Changed(machine.deadline()))
            }
            Self::Evaluate(mut batch) => {
                machine.evaluate(&mut batch).map_or_else(TaskResult::failed, |()| TaskResult::Evaluated)
            }
            Self::Upgrade { to, revision } => machine
                .upgrade(to, revision)
                .map_or_else(TaskResult::failed, |()| TaskResult::Changed(machine.deadline())),
            Self::SetGroupVersion(version) => {
                machine.set_group_version(version).map_or_else(TaskResult::failed, |()| TaskResult::VersionSet)
            }
            Self::Query(query) => {
                let mut reply = Vec::new();
                machine.query(query, &mut reply).map_or_else(TaskResult::failed, |()| TaskResult::Answer(reply))
            }
            Self::Validate(mut batch) => {
                machine.validate(&mut batch).map_or_else(TaskResult::failed, |()| TaskResult::Validated)
            }
            Self::Snapshot => machine.snapshot().map_or_else(TaskResult::failed, TaskResult::Snapshot),
            Self::Restore(reader) => {
                machine.restore(reader).map_or_else(TaskResult::failed, |()| TaskResult::Changed(machine.deadline()))
            }
            Self::Digest => machine.digest().map_or_else(TaskResult::failed, TaskResult::Digest),
        }
    }

    /// Returns the name of the corresponding [`StateMachine`] method.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Apply(_) => "apply",
            Self::Evaluate(_) => "evaluate",
            Self::Upgrade { .. } => "upgrade",
            Self::SetGroupVersion(_) => "set_group_version",
            Self::Query(_) => "query",
            Self::Validate(_) => "validate",
            Self::Snapshot => "snapshot",
            Self::Restore(_) => "restore",
            Self::Digest => "digest",
        }
    }
}
