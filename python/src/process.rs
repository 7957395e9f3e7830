//! The process that opened a server. The server works only there: a forked child has none of the engine's threads, and
//! a lock that one of them held stays locked for ever.

use pyo3::PyResult;
use raft_engine::Refused;

use crate::error;

/// The id of the process that opened a server.
#[derive(Clone, Copy)]
pub(crate) struct Process(u32);

impl Process {
    /// The process that runs now.
    pub(crate) fn current() -> Self {
        Self(std::process::id())
    }

    /// Whether this is a child of the process that opened the server.
    pub(crate) fn is_forked(self) -> bool {
        self.0 != std::process::id()
    }

    /// Refuses a call in a child.
    pub(crate) fn check(self) -> PyResult<()> {
        if self.is_forked() { Err(error::refused(Refused::Forked)) } else { Ok(()) }
    }
}
