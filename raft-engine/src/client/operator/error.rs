//! Why a request of an operator failed, and whether it may still be carried out.

use raft_proto::apply::Unknown;
use raft_proto::endpoint::NotApplied;

use crate::config::ConfigError;
use crate::error::CallError;

/// Why a request of an operator failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OperatorError {
    /// The credentials cannot be used. No server was asked.
    #[error(transparent)]
    Credentials(#[from] ConfigError),
    /// No connection was made, so the request was certainly not carried out.
    #[error("no connection to {address}: {message}")]
    NoConnection {
        /// The address that was dialled.
        address: String,
        /// Why, for programs.
        cause: ConnectFailure,
        /// Why, and what to do.
        message: String,
    },
    /// The request was not carried out and never will be. Repeating it is safe.
    #[error("{}", CallError::NotApplied(.0.clone()))]
    NotApplied(NotApplied),
    /// The request may be carried out, now or later, or not at all. The status of the group tells.
    #[error("{}", CallError::Unknown(*.0))]
    Unknown(Unknown),
    /// The connection ended before the answer came. The request may be carried out, now or later, or not at all.
    #[error("unknown: {address} did not answer: {message}")]
    ConnectionLost {
        /// The address of the server.
        address: String,
        /// What happened to the connection.
        message: String,
    },
    /// The method waits, and was called in a callback of a server of this process. It might wait for that callback.
    #[error("this call waits, and cannot be made in a callback")]
    InCallback,
}

/// Why no connection to a server was made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ConnectFailure {
    /// The machine answered that no program listens at the address.
    NotListening,
    /// Nothing answered in time: the machine is down or cut off, or the process is suspended.
    Silent,
    /// A program accepted the connection and closed it. A server does so while it starts, and if only one side uses TLS.
    Closed,
    /// The TLS handshake failed: the secrets, the authorities or the names of the clusters differ.
    Untrusted,
    /// A program answered, and is no server. Or only the server uses TLS.
    Foreign,
    /// A server answered, and is not the wanted one, or does not accept this operator.
    Refused,
    /// Anything else, such as a name that has no address.
    Other,
}

impl OperatorError {
    /// Whether the same request may succeed later without a repair. Never true if the request may have been carried out.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::NotApplied(reason) => CallError::NotApplied(reason.clone()).is_retriable(),
            Self::NoConnection { .. } => true,
            Self::Credentials(_) | Self::Unknown(_) | Self::ConnectionLost { .. } | Self::InCallback => false,
        }
    }
}
