//! The host checks the commands of clients before they are appended. Afterwards it is too late: a command that `apply` cannot
//! bear stops every replica.
//!
//! A check changes no state. So its failure stops nothing, and refuses only the command that caused it.

use bytes::Bytes;

use super::{Completion, Report};
use crate::types::{ClientName, NotApplied, RequestId};

/// A command of a client that is not appended yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// The client that proposes it.
    pub client: ClientName,
    /// Its bytes.
    pub data: Bytes,
    /// How it ends, if it is not to be appended.
    pub refusal: Option<Box<Completion>>,
}

/// The commands of one [`Work::Check`](super::Work::Check).
#[derive(Debug)]
pub(super) struct Checks {
    request_id: RequestId,
    commands: Vec<Candidate>,
    /// How many are checked.
    checked: usize,
    /// The check of all together has failed.
    is_one_by_one: bool,
    has_check: bool,
}

impl Checks {
    pub(super) fn new(request_id: RequestId, commands: Vec<Candidate>) -> Self {
        Self { request_id, commands, checked: 0, is_one_by_one: false, has_check: true }
    }

    /// The commands that the host gets next.
    pub(super) fn part(&mut self) -> &mut [Candidate] {
        let left = &mut self.commands[self.checked..];
        let count = if self.is_one_by_one { left.len().min(1) } else { left.len() };
        &mut left[..count]
    }

    /// Takes the host's result for that part.
    pub(super) fn complete(&mut self, result: Result<bool, String>) {
        match (result, self.part()) {
            (Ok(has_check), _) => self.has_check = has_check,
            (Err(message), [command]) => {
                command.refusal = Some(Completion::not_applied(NotApplied::Failed(message)).into());
            }
            (Err(_), commands) => {
                commands.iter_mut().for_each(|command| command.refusal = None);
                self.is_one_by_one = true;
                return;
            }
        }
        self.checked += self.part().len();
    }

    /// The host gets no more commands.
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
