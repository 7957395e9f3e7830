//! How requests end: each one exactly once, with one of the outcomes here.

use std::sync::Arc;

use bytes::Bytes;

use crate::types::{self, ConsistencyCheck, Index, NotApplied, Revision, ServerId, Term, Unknown};

/// How a request ended.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// A proposal is applied at this server, and [`Completion::result`] has the answer of the state machine. If the
    /// command of a session was applied before, the revision, the term and the result are those of the first time.
    Applied,
    /// The state machine rejected the command (`ApplyBatch::reject`).
    /// [`Completion::result`] has the reason, in UTF-8.
    Rejected {
        /// The code that the state machine gave.
        rejection_code: i32,
    },
    /// A proposal is applied at this server, and its result is longer than the limit
    /// (`ApplyBatch::set_result`).
    ResultTooLarge,
    /// The command of a session was applied before, and its result is not kept any more.
    ReplyForgotten,
    /// A query is answered, and [`Completion::result`] has the answer; or the host may read its state. Every command
    /// through [`Completion::revision`] is applied.
    Answered,
    /// The snapshot is on disk. It covers every command through [`Completion::revision`].
    SnapshotTaken,
    /// The members were changed, or a change was cancelled, by the entry at [`Completion::index`]; or leadership was
    /// transferred; or the group was stopped or deleted.
    Done,
    /// The replicas were compared at the entry [`Completion::index`].
    ConsistencyChecked(Arc<ConsistencyCheck>),
    /// The request was not carried out and never will be. Repeating it is safe.
    NotApplied(NotApplied),
    /// The request may be carried out, now or later, or not at all.
    Unknown(Unknown),
}

/// The end of one request.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Completion {
    /// The tag of the request.
    pub tag: u64,
    /// How it ended.
    pub outcome: Outcome,
    /// The revision of the command, or of the request about a session: that of an opening is the session's id. For a query, a
    /// read or a snapshot, the revision of the last command that is covered. Else 0.
    pub revision: Revision,
    /// The term of the command's entry; 0 if there is none.
    pub term: Term,
    /// The place in the log of the entry that changed the members, or at which the replicas were compared; else 0.
    pub index: Index,
    /// What the state machine answered. It shares a buffer with its batch.
    pub result: Bytes,
}

impl Completion {
    /// An end without a result.
    pub fn new(outcome: Outcome, revision: Revision) -> Self {
        Self { tag: 0, outcome, revision, term: 0, index: 0, result: Bytes::new() }
    }

    /// The end of an operation that an entry of the log carried out.
    fn by_entry(outcome: Outcome, index: Index) -> Self {
        Self { index, ..Self::new(outcome, 0) }
    }

    /// The end of a request that was certainly not applied.
    pub fn not_applied(reason: NotApplied) -> Self {
        Self::new(Outcome::NotApplied(reason), 0)
    }

    /// The end of a request that may be applied or not.
    pub fn unknown(reason: Unknown) -> Self {
        Self::new(Outcome::Unknown(reason), 0)
    }

    /// The leader, as far as the server that refused the request knows.
    pub fn leader(&self) -> Option<ServerId> {
        match self.outcome {
            Outcome::NotApplied(NotApplied::NotLeader { leader }) => leader,
            _ => None,
        }
    }

    /// The same for the request with this tag.
    #[must_use]
    pub fn with_tag(self, tag: u64) -> Self {
        Self { tag, ..self }
    }
}

impl From<types::Outcome> for Completion {
    fn from(outcome: types::Outcome) -> Self {
        match outcome {
            types::Outcome::NotApplied(reason) => Self::not_applied(reason),
            types::Outcome::Unknown(reason) => Self::unknown(reason),
            types::Outcome::SnapshotTaken { revision, .. } => Self::new(Outcome::SnapshotTaken, revision),
            types::Outcome::MembersChanged { index }
            | types::Outcome::ChangeCancelled { index }
            | types::Outcome::CommitIndex { index } => Self::by_entry(Outcome::Done, index),
            types::Outcome::ConsistencyChecked(check) => {
                let index = check.index;
                Self::by_entry(Outcome::ConsistencyChecked(check), index)
            }
            types::Outcome::LeadershipTransferred { .. }
            | types::Outcome::TransferCancelled { .. }
            | types::Outcome::GroupStopped
            | types::Outcome::GroupDeleted => Self::new(Outcome::Done, 0),
        }
    }
}
