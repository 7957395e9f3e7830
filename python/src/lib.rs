//! The native extension module of the `raft_engine` Python package. It exposes the engine's server and groups as Python
//! classes, and implements the engine's `StateMachine` trait for Python state machines.
//!
//! This crate only translates between the two languages. The package's Python code defines the public API.
//!
//! Two rules prevent deadlocks between the engine's locks and the interpreter:
//!
//! - A call that may block detaches from the interpreter (releases the GIL) first.
//! - A thread that holds an engine lock never waits for the interpreter. The one exception is the dispatcher's lock,
//!   which is held while callbacks run, so a thread must detach before it waits for that lock.
//!
//! A callback attaches to the interpreter once per batch.

mod change;
mod client;
mod command;
mod coordination;
mod described;
mod digest;
mod directory;
mod error;
mod event;
mod gatherer;
mod group;
mod log;
mod machine;
mod objects;
mod operator;
mod outcome;
mod precedence;
mod process;
mod reader;
mod reply;
mod server;
mod session;
mod simulation;
mod status;

/// The module `raft_engine._native`.
#[pyo3::pymodule]
mod _native {
    use pyo3::prelude::*;

    #[pymodule_export]
    use crate::client::{Client, issue_credentials};
    #[pymodule_export]
    use crate::command::{Command, collect_results};
    #[pymodule_export]
    use crate::coordination::{Kv, Waiter};
    #[pymodule_export]
    use crate::directory::{directory_inspect, directory_recover, recovery_warning};
    #[pymodule_export]
    use crate::error::report_unraisable;
    #[pymodule_export]
    use crate::gatherer::Gatherer;
    #[pymodule_export]
    use crate::group::Group;
    #[pymodule_export]
    use crate::objects::{Holder, Store, View};
    #[pymodule_export]
    use crate::operator::Operator;
    #[pymodule_export]
    use crate::reader::SnapshotReader;
    #[pymodule_export]
    use crate::reply::{Reply, resolve};
    #[pymodule_export]
    use crate::server::{Server, generate_secret, parse_listen_address};
    #[pymodule_export]
    use crate::session::Session;
    #[pymodule_export]
    use crate::simulation::simulate;

    /// Runs `raftctl` with the given arguments and returns its exit code.
    #[pyfunction]
    #[pyo3(name = "raftctl")]
    fn run_raftctl(py: Python<'_>, arguments: Vec<std::ffi::OsString>) -> u8 {
        py.detach(|| ::raftctl::run(arguments))
    }

    /// Fails in a subinterpreter, because the engine's threads attach to the main interpreter and cannot use another
    /// interpreter's objects.
    fn require_main_interpreter() -> PyResult<()> {
        // SAFETY: this thread is attached to an interpreter, because it is initializing a module.
        match unsafe { pyo3::ffi::PyInterpreterState_GetID(pyo3::ffi::PyInterpreterState_Get()) } {
            0 => Ok(()),
            _ => Err(pyo3::exceptions::PyImportError::new_err("raft_engine works in the main interpreter only")),
        }
    }

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        require_main_interpreter()?;
        module.add("__version__", env!("CARGO_PKG_VERSION"))
    }
}
