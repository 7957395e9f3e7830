//! The commands of session objects. The endpoint gives them their keys, and other keys in another session. So each command says
//! in its bytes which request it is. The checks: it was proposed, and it is applied at most once, in its order, and as its completion says.

use std::collections::{BTreeMap, BTreeSet};

use raft_proto::apply::{Completion, Outcome, Unknown};
use raft_proto::types::Revision;

use super::history::{Ended, History};
use super::violation::Violation;
use crate::calls::OWN_BYTES;

/// In the command of a session object, these bytes follow those that the state machine reads.
const MARK: [u8; 2] = [3, 4];

/// Which command of which session object it is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Label {
    pub(crate) tag: u64,
    pub(crate) object: u64,
}

impl Label {
    /// The bytes that follow those that the state machine reads.
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        [&MARK[..], &self.tag.to_le_bytes(), &self.object.to_le_bytes()].concat()
    }

    /// Whether a command that begins so has a label.
    pub(crate) fn is_in(command: &[u8]) -> bool {
        command.get(OWN_BYTES..).is_some_and(|rest| rest.starts_with(&MARK))
    }

    /// The label of a command, if it has one.
    pub(crate) fn of(command: &[u8]) -> Option<Self> {
        let (&[tag, object], []) = command.get(OWN_BYTES..)?.strip_prefix(&MARK)?.as_chunks() else { return None };
        Some(Self { tag: u64::from_le_bytes(tag), object: u64::from_le_bytes(object) })
    }
}

/// What the state machines of one group have applied of these commands.
#[derive(Debug, Default)]
pub(crate) struct ExactlyOnce {
    /// The bytes of each, as its host proposed them.
    proposed: BTreeSet<Vec<u8>>,
    /// The revision of each, by tag.
    applied: BTreeMap<u64, Revision>,
    /// The tag of the last one of each session object.
    last: BTreeMap<u64, u64>,
}

impl ExactlyOnce {
    /// A host proposes a command.
    pub(crate) fn proposes(&mut self, command: Vec<u8>) {
        self.proposed.insert(command);
    }

    /// A state machine applies a command that has a label.
    pub(crate) fn applies(&mut self, command: &[u8], revision: Revision, history: &History) -> Result<(), Violation> {
        let Some(Label { tag, object }) = Label::of(command).filter(|_| self.proposed.contains(command)) else {
            return Err(Violation::new("only what was proposed is applied", format!("{command:x?} as {revision}")));
        };
        match self.applied.insert(tag, revision) {
            Some(before) if before == revision => return Ok(()),
            Some(before) => {
                let what = format!("tag {tag} is applied as {before} and as {revision}");
                return Err(Violation::new("a session object applies a command once", what));
            }
            None if history.ended(tag) == Some(Ended::NotApplied) => self.refused(tag)?,
            None => {}
        }
        let Some(later) = self.last.insert(object, tag).filter(|last| *last > tag) else { return Ok(()) };
        let what = format!("tag {tag} is applied as {revision}, after tag {later}");
        Err(Violation::new("the commands of a session object are applied in their order", what))
    }

    /// A request has ended as not applied.
    pub(crate) fn refused(&self, tag: u64) -> Result<(), Violation> {
        let Some(revision) = self.applied.get(&tag) else { return Ok(()) };
        let what = format!("tag {tag} was answered as not applied, and is applied as {revision}");
        Err(Violation::new("what was certainly not applied is never applied", what))
    }

    /// The executor has ended a command.
    pub(crate) fn answered(&self, tag: u64, completion: &Completion) -> Result<(), Violation> {
        let applied = self.applied.get(&tag);
        let is_true = match completion.outcome {
            Outcome::Applied | Outcome::Rejected { .. } => applied == Some(&completion.revision),
            Outcome::ReplyForgotten => applied.is_some(),
            Outcome::Unknown(Unknown::Stopped | Unknown::Closed) => true,
            _ => false,
        };
        let what = || format!("tag {tag} is applied as {applied:?}, and ends as {completion:?}");
        if is_true { Ok(()) } else { Err(Violation::new("a session object answers each command truly", what())) }
    }

    /// The group was recovered from the loss of a quorum. The commands after `through` are lost.
    pub(crate) fn goes_back(&mut self, through: Revision) {
        self.applied.retain(|_, revision| *revision <= through);
        self.last.clear();
    }
}
