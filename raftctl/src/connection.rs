//! Connects to one server, and explains its errors.

use raft_engine::NotApplied;
use raft_engine::operator::{Operator, OperatorError};

use crate::arguments::Target;
use crate::output::Failure;
use crate::survey::{credentials, timeout};

pub(crate) fn connect(target: &Target, address: &str) -> Result<Operator, Failure> {
    Operator::connect(address, &credentials(target)?.1, timeout(target)).map_err(explain)
}

/// Converts an error to a failure, adding a troubleshooting hint unless the error already explains what to do.
pub(crate) fn explain(error: OperatorError) -> Failure {
    let text = format!("{error}. Run `raftctl status` to see the state of the group and what to do");
    match error {
        OperatorError::Credentials(error) => Failure::usage(error),
        OperatorError::NotApplied(NotApplied::InvalidState(_)) => error.into(),
        OperatorError::Unknown(_) | OperatorError::ConnectionLost { .. } => Failure::unknown(text),
        _ => Failure::new(text),
    }
}
