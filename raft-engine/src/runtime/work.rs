//! Work items that the event loop produces for the state machines.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raft_proto::apply::{self, Completion, Outcome};
use raft_proto::endpoint::HostEvent;
use raft_proto::types::{GroupId, NotApplied, RequestId};

use super::cell::GroupCell;
use super::host::Host;
use crate::machine::backup_source::VerifiedBackup;
use crate::machine::task::InitialState;
use crate::requests::table::Open;

/// A work item for a state machine.
pub(crate) enum Work {
    /// A group starts.
    Start { cell: Arc<GroupCell>, host: Host, state: InitialState, backup: Option<Arc<VerifiedBackup>> },
    /// The group was stopped or deleted, so its state machine receives no more tasks.
    Close { group: GroupId },
    /// The final item for a group that was stopped or deleted, or that failed to start.
    Forget { group: GroupId },
    /// Work for the group's executor, with the requests that it covers.
    Execute { group: GroupId, work: apply::Work, requests: Vec<(RequestId, Open)> },
    /// Resumes a postponed task.
    Resume { group: GroupId },
    /// Indicates that the dispatcher holds work that the last call left unfinished.
    Continue,
    /// Completions of requests that did not involve the state machine.
    Complete { group: GroupId, completions: Vec<Completion> },
    /// An event for the application.
    Event(HostEvent),
}

impl Work {
    /// Whether the item only reports requests that were rejected because of an overload. It does not wait for the
    /// backlog that caused the rejection, and does not separate the batches in that backlog.
    pub(crate) fn is_rejection(&self) -> bool {
        let is_rejected = |completion: &Completion| completion.outcome == Outcome::NotApplied(NotApplied::Overloaded);
        matches!(self, Self::Complete { completions, .. } if completions.iter().all(is_rejected))
    }

    /// Adds the item to its group's backlog. A rejection overtakes other work, except for earlier rejections and the
    /// start or end of the group, which would change its recipient.
    pub(crate) fn enqueue(self, backlog: &mut VecDeque<Self>) {
        if !self.is_rejection() {
            return backlog.push_back(self);
        }
        let can_be_overtaken = |work: &&Self| {
            matches!(work, Self::Execute { .. } | Self::Event(_) | Self::Complete { .. }) && !work.is_rejection()
        };
        let overtaken = backlog.iter().rev().take_while(can_be_overtaken).count();
        backlog.insert(backlog.len() - overtaken, self);
    }

    /// Returns the group that the item is for, or `None` if it is not for a particular group.
    pub(crate) fn group(&self) -> Option<GroupId> {
        match self {
            Self::Start { cell, .. } => Some(cell.id),
            Self::Close { group }
            | Self::Forget { group }
            | Self::Execute { group, .. }
            | Self::Resume { group }
            | Self::Complete { group, .. } => Some(*group),
            Self::Event(event) => event.group(),
            Self::Continue => None,
        }
    }
}

/// Limits the work done in one call to [`Server::dispatch`](crate::Server::dispatch). Remaining work stays queued for
/// the next call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ApplyBudget {
    /// The maximum number of commands to apply; 0 is treated as 1. Any other work item, such as a query, counts as one
    /// command.
    pub commands: usize,
    /// No new work starts after this much time has elapsed.
    pub time: Duration,
}

impl ApplyBudget {
    /// An unlimited budget, which processes all queued work. Work that arrives during a long call takes turns with the
    /// earlier work. The call then returns after about 100 ms more, even if work remains.
    pub const ALL: Self = Self::new(usize::MAX, Duration::MAX);

    /// Creates a budget of at most `commands` commands and approximately `time`.
    pub const fn new(commands: usize, time: Duration) -> Self {
        Self { commands, time }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn failure(tag: u64, reason: NotApplied) -> Work {
        let mut completion = Completion::not_applied(reason);
        completion.tag = tag;
        Work::Complete { group: GROUP, completions: vec![completion] }
    }

    #[test]
    fn a_rejection_overtakes_the_backlog_but_not_the_end_of_the_group() {
        let mut backlog = VecDeque::new();
        for work in [
            Work::Close { group: GROUP },
            Work::Event(HostEvent::Writable),
            failure(1, NotApplied::Busy),
            failure(2, NotApplied::Overloaded),
            failure(3, NotApplied::Overloaded),
        ] {
            work.enqueue(&mut backlog);
        }

        let name = |work: &Work| match work {
            Work::Complete { completions, .. } => completions[0].tag.to_string(),
            Work::Event(_) => "event".to_owned(),
            _ => "close".to_owned(),
        };
        assert_eq!(Vec::from_iter(backlog.iter().map(name)), ["close", "2", "3", "event", "1"]);
    }
}
