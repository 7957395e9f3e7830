//! Converts request outcomes to a name and a detail value. `raft_engine/_edge/requests.py` maps the names to
//! exceptions.

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyList, PyTuple, PyType};
use pyo3::{IntoPyObjectExt, intern};
use raft_engine::{Completion, NotApplied, Outcome, Unknown};

use crate::digest;

/// Returns the argument for `Bridge.completed`: a `Run` for each series of completions with consecutive tags.
pub(crate) fn runs<'py>(py: Python<'py>, completions: &[Completion]) -> PyResult<Bound<'py, PyList>> {
    static APPLIED: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    let applied = APPLIED.import(py, "raft_engine.types", "Applied")?;
    // The named tuple's own constructor is slower, because it is written in Python.
    let new_tuple = py.get_type::<PyTuple>().getattr(intern!(py, "__new__"))?;

    let runs = PyList::empty(py);
    for run in completions.chunk_by(|earlier, later| earlier.tag.wrapping_add(1) == later.tag) {
        let (mut results, mut failures) = (Vec::with_capacity(run.len()), Vec::new());
        for (position, completion) in run.iter().enumerate() {
            let (code, detail, revision, term) = row(py, completion)?;
            if !code.is_empty() {
                failures.push((position, code, detail.clone()));
            }
            results.push(new_tuple.call1((applied, (detail, revision, term)))?);
        }
        runs.append((run[0].tag, results, failures))?;
    }
    Ok(runs)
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
