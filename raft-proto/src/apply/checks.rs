//! Validation of client commands by the application.
//!
//! Commands are validated before they are appended to the log, because a committed command on which `apply` fails stops
//! every replica. Validation does not modify the state, so a failure during validation does not stop the group. It only
//! rejects the command that caused it.
//!
//! Validation overtakes a backlog of commands. Otherwise, a client's command would wait for the backlog twice.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Completion, Report, Ticket, Work};
use crate::types::{ClientName, Entry, EntryKind, NotApplied, RequestId};

/// A client command that has not been appended to the log yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// The client that proposed the command.
    pub client: ClientName,
    /// The command payload.
    pub data: Bytes,
    /// The completion to return if the command must not be appended.
    pub refusal: Option<Box<Completion>>,
}

/// Moves the validations in `work` ahead of the batches that they need not wait for. `applied` is the last entry that
/// was applied. Validation must see all entries of earlier terms, and the group's current version. Returns
/// whether any validation has to keep waiting for those.
pub(super) fn overtake(work: &mut VecDeque<Work>, applied: &Entry) -> bool {
    let may_pass = |work: &&Work| match work {
        Work::Apply { entries, .. } => {
            entries.iter().all(|entry| entry.term == applied.term && entry.kind != EntryKind::Upgrade)
        }
        Work::Restore { .. } | Work::StartAtVersion(_) => false,
        _ => true,
    };
    let is_check = |work: &Work| matches!(work, Work::Check { .. });
    let passable = work.iter().take_while(may_pass).count();
    work.make_contiguous()[..passable].sort_by_key(|work| !is_check(work));
    work.range(passable..).any(is_check)
}

/// The commands of one [`Work::Check`].
#[derive(Debug)]
pub(super) struct Checks {
    request_id: RequestId,
    commands: Vec<Candidate>,
    /// One for each connection that the commands came from.
    tickets: Vec<Ticket>,
    /// The number of commands validated so far.
    checked: usize,
    /// Set after validation of the whole batch has failed. The commands are then validated individually.
    is_one_by_one: bool,
    has_check: bool,
}

impl Checks {
    pub(super) fn new(request_id: RequestId, commands: Vec<Candidate>, tickets: Vec<Ticket>) -> Self {
        Self { request_id, commands, tickets, checked: 0, is_one_by_one: false, has_check: true }
    }

    /// Records that the application starts to validate, so that the endpoint can ask the clients to wait.
    pub(super) fn begin_callback(&self) {
        self.tickets.iter().for_each(|ticket| ticket.run(self.request_id));
    }

    pub(super) fn end_callback(&self) {
        self.tickets.iter().for_each(Ticket::end);
    }

    /// Returns the commands to pass to the application next.
    pub(super) fn part(&mut self) -> &mut [Candidate] {
        let left = &mut self.commands[self.checked..];
        let count = if self.is_one_by_one { left.len().min(1) } else { left.len() };
        &mut left[..count]
    }

    /// Returns the size of the commands, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.commands.iter().map(|command| command.data.len()).sum()
    }

    /// Records the application's result for the commands returned by `part`.
    pub(super) fn complete(&mut self, result: Result<bool, String>) {
        match (result, self.part()) {
            (Ok(has_check), _) => self.has_check = has_check,
            (Err(message), [command]) => {
                command.refusal = Some(Completion::not_applied(NotApplied::Failed(message)).into());
            }
            (Err(_), commands) => {
                for command in commands {
                    command.refusal = None;
                }
                self.is_one_by_one = true;
                return;
            }
        }
        self.checked += self.part().len();
    }

    /// Rejects all remaining commands without passing them to the application.
    pub(super) fn refuse(&mut self, reason: &NotApplied) {
        for command in &mut self.commands[self.checked..] {
            command.refusal = Some(Completion::not_applied(reason.clone()).into());
        }
        self.checked = self.commands.len();
    }

    pub(super) fn into_report(self) -> Report {
        Report::Checked { request_id: self.request_id, commands: self.commands, has_check: self.has_check }
    }
}
