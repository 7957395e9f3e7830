//! Converts request outcomes to a name and a detail value. `raft_engine/_edge/requests.py` maps the names to
//! exceptions.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple};
use raft_engine::{Completion, NotApplied, Outcome, Unknown};

use crate::digest;

/// Returns the arguments for `Bridge.completed`, with one list per field.
pub(crate) fn columns<'py>(py: Python<'py>, completions: &[Completion]) -> PyResult<Bound<'py, PyTuple>> {
    let details: PyResult<Vec<_>> = completions.iter().map(|completion| detail(py, completion)).collect();
    let columns = [
        PyList::new(py, completions.iter().map(|completion| completion.tag))?,
        PyList::new(py, completions.iter().map(|completion| code(&completion.outcome)))?,
        PyList::new(py, details?)?,
        PyList::new(py, completions.iter().map(|completion| completion.revision))?,
        PyList::new(py, completions.iter().map(|completion| completion.term))?,
    ];
    PyTuple::new(py, columns)
}

/// The code, detail, revision and term of one completion.
pub(crate) type Row<'py> = (&'static str, Bound<'py, PyAny>, u64, u64);

pub(crate) fn row<'py>(py: Python<'py>, completion: &Completion) -> PyResult<Row<'py>> {
    Ok((code(&completion.outcome), detail(py, completion)?, completion.revision, completion.term))
}

/// Returns the key of a failure in `_FAILURES`, or an empty string for success.
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn code(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Applied
        | Outcome::Answered
        | Outcome::SnapshotTaken
        | Outcome::Done
        | Outcome::ConsistencyChecked(_) => "",
        Outcome::ReplyForgotten => "reply_forgotten",
        Outcome::Rejected { .. } => "rejected",
        Outcome::ResultTooLarge => "result_too_large",
        Outcome::NotApplied(reason) => match reason {
            NotApplied::NotLeader { .. } => "not_leader",
            NotApplied::Overloaded => "overloaded",
            NotApplied::TooLarge => "too_large",
            NotApplied::DiskFull => "disk_full",
            NotApplied::Closed => "closed",
            NotApplied::Busy => "busy",
            NotApplied::Bootstrapping => "bootstrapping",
            NotApplied::Failed(_) => "failed",
            NotApplied::Transferring => "transferring",
            NotApplied::InvalidState(_) => "invalid_state",
            NotApplied::Aborted(_) => "aborted",
            NotApplied::Cancelled | NotApplied::Abandoned => "cancelled",
            NotApplied::VersionTooLow { .. } => "version_too_low",
            NotApplied::Removed => "removed",
            NotApplied::Stopped => "stopped",
            NotApplied::DiskStalled => "disk_stalled",
            NotApplied::Compacted => "compacted",
            NotApplied::Unavailable(_) => "unavailable",
            NotApplied::Denied(_) => "denied",
            NotApplied::Deleted => "deleted",
            _ => unreachable!("the lint ensures that every variant is matched"),
        },
        Outcome::Unknown(reason) => match reason {
            Unknown::LeadershipLost => "unknown_leadership_lost",
            Unknown::Closed => "unknown_closed",
            Unknown::Stopped => "unknown_stopped",
            Unknown::TimedOut => "unknown_timed_out",
            Unknown::SessionExpired => "unknown_session_expired",
            Unknown::Abandoned => "unknown_abandoned",
            Unknown::DiskStalled => "unknown_disk_stalled",
            Unknown::RetryRefused => "unknown_retry_refused",
            Unknown::Deleted => "unknown_deleted",
            _ => unreachable!("the lint ensures that every variant is matched"),
        },
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

/// Returns a completion's detail value. Depending on the outcome, this is the result bytes, the index of a membership
/// change, a consistency check row, a rejection (its reason, its code and whether it is in the log), or the value of
/// `reason`.
fn detail<'py>(py: Python<'py>, completion: &Completion) -> PyResult<Bound<'py, PyAny>> {
    match &completion.outcome {
        Outcome::Applied | Outcome::Answered | Outcome::SnapshotTaken => {
            Ok(PyBytes::new(py, &completion.result).into_any())
        }
        Outcome::Rejected { rejection_code } => {
            (String::from_utf8_lossy(&completion.result), *rejection_code, completion.revision > 0)
                .into_bound_py_any(py)
        }
        Outcome::Done => completion.index.into_bound_py_any(py),
        Outcome::ConsistencyChecked(check) => Ok(digest::row(py, check)?.into_any()),
        outcome => reason(py, outcome),
    }
}

/// Returns the detail value for a request that was not applied: the leader's ID, an error message or `None`.
pub(crate) fn reason<'py>(py: Python<'py>, outcome: &Outcome) -> PyResult<Bound<'py, PyAny>> {
    match outcome {
        Outcome::NotApplied(NotApplied::NotLeader { leader }) => leader.map(|leader| leader.0).into_bound_py_any(py),
        Outcome::NotApplied(
            NotApplied::Failed(message)
            | NotApplied::InvalidState(message)
            | NotApplied::Aborted(message)
            | NotApplied::Unavailable(message)
            | NotApplied::Denied(message),
        ) => message.into_bound_py_any(py),
        Outcome::NotApplied(reason @ NotApplied::VersionTooLow { .. }) => reason.to_string().into_bound_py_any(py),
        _ => Ok(py.None().into_bound(py)),
    }
}
