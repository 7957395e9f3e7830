//! How requests ended, as plain values: a number and a detail. `raft_engine/_edge/requests.py` knows the same numbers.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raft_engine::{Completion, NotApplied, Outcome, Unknown};

use crate::digest;

/// The number of an outcome; 0 is success.
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn code(outcome: &Outcome) -> u8 {
    match outcome {
        Outcome::Applied
        | Outcome::Answered
        | Outcome::SnapshotTaken
        | Outcome::Done
        | Outcome::ConsistencyChecked(_) => 0,
        Outcome::NotApplied(NotApplied::NotLeader { .. }) => 1,
        Outcome::NotApplied(NotApplied::Overloaded) => 2,
        Outcome::NotApplied(NotApplied::TooLarge) => 3,
        Outcome::NotApplied(NotApplied::DiskFull) => 4,
        Outcome::NotApplied(NotApplied::Closed) => 5,
        Outcome::NotApplied(NotApplied::Busy) => 6,
        Outcome::NotApplied(NotApplied::Bootstrapping) => 7,
        Outcome::NotApplied(NotApplied::Failed(_)) => 8,
        Outcome::Unknown(Unknown::LeadershipLost) => 9,
        Outcome::Unknown(Unknown::Closed) => 10,
        Outcome::Unknown(Unknown::Stopped) => 11,
        Outcome::Unknown(Unknown::TimedOut) => 12,
        Outcome::NotApplied(NotApplied::Transferring) => 13,
        Outcome::NotApplied(NotApplied::Invalid(_)) => 14,
        Outcome::NotApplied(NotApplied::DeadlineExceeded(_)) => 15,
        Outcome::NotApplied(NotApplied::Cancelled) => 16,
        Outcome::Unknown(Unknown::SessionExpired) => 17,
        Outcome::ReplyForgotten => 18,
        Outcome::NotApplied(NotApplied::Abandoned) => 19,
        Outcome::Unknown(Unknown::Abandoned) => 20,
        Outcome::Rejected { .. } => 21,
        Outcome::NotApplied(NotApplied::Removed) => 22,
        Outcome::NotApplied(NotApplied::Stopped) => 23,
        Outcome::ResultTooLarge => 24,
        Outcome::NotApplied(NotApplied::DiskStalled) => 25,
        Outcome::Unknown(Unknown::DiskStalled) => 26,
        Outcome::NotApplied(NotApplied::Compacted) => 27,
        _ => unreachable!("the lint finds a variant without an arm"),
    }
}

/// What belongs to a completion: the result as bytes, the index of the entry that changed the members, the row of a
/// consistency check, the reason and the code of a rejection, or what `reason` returns.
pub(crate) fn detail<'py>(py: Python<'py>, completion: &Completion) -> PyResult<Bound<'py, PyAny>> {
    match &completion.outcome {
        Outcome::Applied | Outcome::Answered | Outcome::SnapshotTaken => {
            Ok(PyBytes::new(py, &completion.result).into_any())
        }
        Outcome::Rejected { rejection_code: code } => {
            (String::from_utf8_lossy(&completion.result), *code).into_bound_py_any(py)
        }
        Outcome::Done => completion.index.into_bound_py_any(py),
        Outcome::ConsistencyChecked(check) => Ok(digest::row(py, check)?.into_any()),
        outcome => reason(py, outcome),
    }
}

/// Why a request was not applied: the leader's id, the message of a failure, or `None`.
pub(crate) fn reason<'py>(py: Python<'py>, outcome: &Outcome) -> PyResult<Bound<'py, PyAny>> {
    match outcome {
        Outcome::NotApplied(NotApplied::NotLeader { leader }) => leader.map(|leader| leader.0).into_bound_py_any(py),
        Outcome::NotApplied(
            NotApplied::Failed(message) | NotApplied::Invalid(message) | NotApplied::DeadlineExceeded(message),
        ) => message.into_bound_py_any(py),
        _ => Ok(py.None().into_bound(py)),
    }
}
