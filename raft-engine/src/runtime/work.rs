//! The work that the loop has for the state machines.

use std::sync::Arc;
use std::time::Duration;

use raft_proto::apply::{Batch, Completion, DigestRequest};
use raft_proto::endpoint::{NotApplied, Notice};
use raft_proto::types::{Entry, FileName, GroupId, ReadPoint, Revision, SnapshotMeta};

use super::cell::GroupCell;
use crate::machine::state_machine::StateMachine;
use crate::requests::proposal::Responders;
use crate::requests::table::OpenRequest;

/// One piece of work for a state machine.
pub(crate) enum Work {
    /// A group starts. `included` is the last command in the host's own state. `takes_work` is as
    /// [`StateMachine::takes_work`].
    Start { cell: Arc<GroupCell>, machine: Box<dyn StateMachine>, included: Revision, takes_work: bool },
    /// The group did not start after all.
    Forget { group: GroupId },
    /// Committed entries. `proposed` has the responders of those that were proposed here, by position, ascending.
    Apply { group: GroupId, entries: Vec<Entry>, proposed: Vec<(u32, Responders)> },
    /// The rest of a batch, whose first commands are applied: the host had no time for more.
    Rest { group: GroupId, batch: Batch<Responders>, applied: usize },
    /// What may follow a batch: answers to reads that waited for it, and a digest of the state.
    Follow { group: GroupId, digest: Option<DigestRequest> },
    /// Completions of requests that needed no state machine.
    Complete { group: GroupId, completions: Vec<Completion> },
    /// A read to answer once this is applied.
    Read { request: OpenRequest, after: ReadPoint },
    /// End the reads that wait until something is applied.
    EndReads { group: GroupId, reason: NotApplied },
    /// End the reads that waited for too long. Their state may never come.
    EndLateReads { group: GroupId },
    /// Begin a snapshot of the present state.
    BeginSnapshot { group: GroupId },
    /// Write the next part of the snapshot.
    SnapshotStep { group: GroupId },
    /// Drop the source of the snapshot.
    ReleaseSnapshot { group: GroupId },
    /// Restore the sessions from a snapshot, and the state too if it is behind it.
    Restore(Restore),
    /// Notify the host.
    Notice(Notice),
}

/// A snapshot to restore.
pub(crate) struct Restore {
    pub(crate) group: GroupId,
    pub(crate) file: FileName,
    pub(crate) meta: SnapshotMeta,
    /// Whether to restore the state machine too, and not only the sessions.
    pub(crate) with_host: bool,
    /// It waits for a file descriptor, and the host was warned.
    pub(crate) is_waiting: bool,
}

/// How much a host does in one call of [`Server::dispatch`](crate::Server::dispatch). What is left waits for the next call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Share {
    /// The most commands to apply; at least one. Any other piece of work, such as a query, counts as one.
    pub commands: usize,
    /// After this time, nothing more begins.
    pub time: Duration,
}

impl Share {
    /// Everything that waits.
    pub const ALL: Self = Self { commands: usize::MAX, time: Duration::MAX };
}
