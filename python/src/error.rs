//! Converts engine errors to the exceptions in `raft_engine.errors`.

use pyo3::prelude::*;
use raft_engine::CallError;
use raft_engine::backup::BackupError;
use raft_engine::offline::OfflineError;
use raft_engine::operator::OperatorError;
use raft_engine::{
    CloseError, ConfigError, DispatchError, OpenError, Outcome, Refused, ReloadError, SetError, SimulationError,
    StartError,
};

use crate::outcome;

/// The exception classes. Each is imported when it is first raised.
mod class {
    #![allow(missing_docs, reason = "the macro cannot document what it defines")]

    pyo3::import_exception!(raft_engine.errors, AuthError);
    pyo3::import_exception!(raft_engine.errors, ClosedError);
    pyo3::import_exception!(raft_engine.errors, CompactedError);
    pyo3::import_exception!(raft_engine.errors, ConditionError);
    pyo3::import_exception!(raft_engine.errors, ConfigError);
    pyo3::import_exception!(raft_engine.errors, ConnectionLostError);
    pyo3::import_exception!(raft_engine.errors, DeletedError);
    pyo3::import_exception!(raft_engine.errors, DirectoryLockedError);
    pyo3::import_exception!(raft_engine.errors, ForkedError);
    pyo3::import_exception!(raft_engine.errors, LockHeldError);
    pyo3::import_exception!(raft_engine.errors, InCallbackError);
    pyo3::import_exception!(raft_engine.errors, InvalidRequestError);
    pyo3::import_exception!(raft_engine.errors, LeaseEndedError);
    pyo3::import_exception!(raft_engine.errors, OpenError);
    pyo3::import_exception!(raft_engine.errors, OverloadedError);
    pyo3::import_exception!(raft_engine.errors, QuotaError);
    pyo3::import_exception!(raft_engine.errors, RecoveryError);
    pyo3::import_exception!(raft_engine.errors, StartError);
    pyo3::import_exception!(raft_engine.errors, StoppedError);
    pyo3::import_exception!(raft_engine.errors, TooLargeError);
    pyo3::import_exception!(raft_engine.errors, UnavailableError);
    pyo3::import_exception!(raft_engine.errors, UnknownOutcomeError);
    pyo3::import_exception!(raft_engine.errors, UnreachableError);
}

/// Passes an exception raised by `origin` to `sys.unraisablehook`, for use when no caller can catch it.
#[pyfunction]
pub(crate) fn report_unraisable(error: Bound<'_, PyAny>, origin: &Bound<'_, PyAny>) {
    let py = error.py();
    PyErr::from_value(error).write_unraisable(py, Some(origin));
}

pub(crate) fn config(error: ConfigError) -> PyErr {
    class::ConfigError::new_err(error.to_string())
}

pub(crate) fn open(error: OpenError) -> PyErr {
    match error {
        OpenError::Config(error) => config(error),
        OpenError::DirectoryLocked { .. } => class::DirectoryLockedError::new_err(error.to_string()),
        _ => class::OpenError::new_err(error.to_string()),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn offline(error: OfflineError) -> PyErr {
    match error {
        OfflineError::Directory(error) => open(error),
        OfflineError::Refused { .. } => class::RecoveryError::new_err(error.to_string()),
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

/// Returns the exception for a failed operator request.
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn operator(py: Python<'_>, error: OperatorError) -> PyErr {
    let message = error.to_string();
    let outcome = match error {
        OperatorError::NotApplied(reason) => Outcome::NotApplied(reason),
        OperatorError::Unknown(reason) => Outcome::Unknown(reason),
        OperatorError::Credentials(error) => return config(error),
        OperatorError::NoConnection { .. } => return class::UnreachableError::new_err(message),
        OperatorError::ConnectionLost { .. } => return class::ConnectionLostError::new_err(message),
        OperatorError::InCallback => return class::InCallbackError::new_err(message),
        _ => unreachable!("the lint ensures that every variant is matched"),
    };

    let exception = py
        .import("raft_engine._edge.requests")
        .and_then(|module| module.call_method1("failure", (outcome::code(&outcome), outcome::reason(py, &outcome)?)));
    exception.map_or_else(|error| error, PyErr::from_value)
}

/// Returns the exception for a blocking call that does not involve the state machine.
pub(crate) fn call(py: Python<'_>, error: CallError) -> PyErr {
    match error {
        CallError::NotApplied(reason) => operator(py, OperatorError::NotApplied(reason)),
        CallError::Unknown(reason) => operator(py, OperatorError::Unknown(reason)),
        CallError::Refused(error) => refused(error),
        other => pyo3::exceptions::PyOSError::new_err(other.to_string()),
    }
}

pub(crate) fn backup(py: Python<'_>, error: BackupError<CallError>) -> PyErr {
    match error {
        BackupError::Source(error) => call(py, error),
        BackupError::Io(error) => error.into(),
        other => pyo3::exceptions::PyOSError::new_err(other.to_string()),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn coordination(error: raft_coordination::Error) -> PyErr {
    use raft_coordination::Error;
    let message = error.to_string();
    match error {
        Error::Invalid(_) => class::InvalidRequestError::new_err(message),
        Error::Setting(_) => class::ConfigError::new_err(message),
        Error::TooLarge(_) => class::TooLargeError::new_err(message),
        Error::Condition { op, .. } => class::ConditionError::new_err((message, op)),
        Error::LockHeld(_) => class::LockHeldError::new_err(message),
        Error::LeaseEnded(_) => class::LeaseEndedError::new_err(message),
        Error::Compacted { .. } => class::CompactedError::new_err(message),
        Error::Quota(_) => class::QuotaError::new_err(message),
        Error::Unavailable(_) => class::UnavailableError::new_err(message),
        Error::OutcomeUnknown(_) => class::UnknownOutcomeError::new_err(message),
        Error::Auth(_) => class::AuthError::new_err(message),
        Error::Start(_) => class::StartError::new_err(message),
        Error::InCallback => class::InCallbackError::new_err(message),
        Error::Forked => class::ForkedError::new_err(message),
        Error::Closed => class::ClosedError::new_err(message),
        Error::Deleted => class::DeletedError::new_err(message),
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

pub(crate) fn simulation(error: SimulationError) -> PyErr {
    pyo3::exceptions::PyValueError::new_err(error.to_string())
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn refused(error: Refused) -> PyErr {
    let message = error.to_string();
    match error {
        Refused::Full { .. } => class::OverloadedError::new_err(message),
        Refused::TooLarge { .. } | Refused::BatchTooLarge { .. } => class::TooLargeError::new_err(message),
        Refused::Closed => class::ClosedError::new_err(message),
        Refused::Stopped => class::StoppedError::new_err(message),
        Refused::Deleted => class::DeletedError::new_err(message),
        Refused::InCallback => class::InCallbackError::new_err(message),
        Refused::Forked => class::ForkedError::new_err(message),
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn reload(error: ReloadError) -> PyErr {
    match error {
        ReloadError::Refused(error) => refused(error),
        ReloadError::Unusable { message } => class::ConfigError::new_err(message),
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn set(error: SetError) -> PyErr {
    match error {
        SetError::Refused(error) => refused(error),
        SetError::Config(error) => config(error),
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

pub(crate) fn start(error: StartError) -> PyErr {
    match error {
        StartError::Refused(error) => refused(error),
        StartError::Deleted(_) => class::DeletedError::new_err(error.to_string()),
        _ => class::StartError::new_err(error.to_string()),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn dispatch(error: DispatchError) -> PyErr {
    let message = error.to_string();
    match error {
        DispatchError::Closed => class::ClosedError::new_err(message),
        DispatchError::Threaded | DispatchError::InCallback => class::InCallbackError::new_err(message),
        DispatchError::Forked => class::ForkedError::new_err(message),
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn close(error: CloseError) -> PyErr {
    let message = error.to_string();
    match error {
        CloseError::InCallback => class::InCallbackError::new_err(message),
        CloseError::Forked => class::ForkedError::new_err(message),
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}
