//! Implements the engine's `StateMachine` trait for a Python state machine. Each call attaches to the interpreter once.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};
use raft_engine::{
    ApplyBatch, ApplyFailure, Completion, Deadline, EvaluateBatch, Event, HostDigest, LogTime, Query, Revision,
    SnapshotReader, SnapshotSource, SnapshotStep, StateMachine, ValidateBatch, Version, WallTime,
};

use crate::command::Command;
use crate::{event, outcome, precedence, reader};

/// Calls a `raft_engine._edge.bridge.Bridge`, which calls the state machine.
pub(crate) struct PythonMachine {
    bridge: Attached,
    applied: Revision,
    /// Cached from the return values of `apply`, `restore` and `upgrade`, to avoid a separate call into Python.
    deadline: DeadlineRow,
    /// The oldest supported version and the current version.
    versions: (Version, Version),
    evaluates: bool,
}

/// A log time and a wall time.
pub(crate) type DeadlineRow = (Option<u64>, Option<u64>);

/// A state machine's applied revision, deadline and versions at startup, and whether it evaluates.
pub(crate) type StateRow = (Revision, DeadlineRow, (Version, Version), bool);

impl PythonMachine {
    pub(crate) fn new(bridge: Py<PyAny>, (applied, deadline, versions, evaluates): StateRow) -> Self {
        Self { bridge: Attached(Some(bridge)), applied, deadline, versions, evaluates }
    }

    /// Runs a call on the bridge. An error is a one-line description of the exception that Python raised.
    pub(crate) fn with_bridge<R>(&self, call: impl FnOnce(&Bound<'_, PyAny>) -> PyResult<R>) -> Result<R, String> {
        keep_thread_state();
        self.bridge.with(call)
    }
}

impl Drop for PythonMachine {
    fn drop(&mut self) {
        // `release` does not raise. If the interpreter is shutting down, no caller is waiting for it.
        let _ = self.bridge.with(|bridge| bridge.call_method0(pyo3::intern!(bridge.py(), "release")).map(drop));
    }
}

/// A Python object used from engine threads. The wrapper attaches to the interpreter to call or drop the object.
struct Attached(Option<Py<PyAny>>);

impl Attached {
    /// Runs a call on the object.
    ///
    /// # Errors
    /// Returns a one-line description of the exception that Python raised.
    fn with<R>(&self, call: impl for<'py> FnOnce(&Bound<'py, PyAny>) -> PyResult<R>) -> Result<R, String> {
        let object = self.0.as_ref().expect("only `drop` takes the object");
        let result = Python::try_attach(|py| call(object.bind(py)).map_err(|error| describe(py, &error)));
        result.unwrap_or_else(|| Err("the interpreter is shutting down, but the server is still open".into()))
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        let mut object = self.0.take();
        // The object cannot be released without an interpreter, so leak it.
        if Python::try_attach(|_| drop(object.take())).is_none() {
            std::mem::forget(object);
        }
    }
}

/// Keeps the interpreter's state for this thread, which pyo3 would create and destroy around every callback on an
/// engine thread. The interpreter frees it at exit.
fn keep_thread_state() {
    // SAFETY: this function may be called without being attached.
    if unsafe { pyo3::ffi::PyGILState_GetThisThreadState() }.is_null() {
        // SAFETY: the thread is attached, so the call only increments the reference count of its state.
        Python::try_attach(|_| unsafe { pyo3::ffi::PyGILState_Ensure() });
    }
}

fn describe(py: Python<'_>, error: &PyErr) -> String {
    let described = py
        .import(pyo3::intern!(py, "raft_engine._edge.bridge"))
        .and_then(|module| module.call_method1(pyo3::intern!(py, "describe"), (error.value(py),)))
        .and_then(|text| text.extract());
    described.unwrap_or_else(|_| error.to_string())
}

impl StateMachine for PythonMachine {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        keep_thread_state();
        let failure = self.bridge.with(|bridge| {
            let py = bridge.py();
            let commands: PyResult<Vec<_>> =
                batch.commands().map(|command| Bound::new(py, Command::copy(py, command))).collect();
            let returned = bridge
                .call_method1(pyo3::intern!(py, "apply"), (PyList::new(py, commands?)?, batch.has_waiting_queries()))?;
            let (results, keys, deadline, message): (Bound<'_, PyList>, Vec<Bound<'_, PyBytes>>, _, Option<String>) =
                returned.extract()?;

            self.deadline = deadline;
            for key in &keys {
                batch.wake(key.as_bytes());
            }

            for (position, result) in results.iter().enumerate() {
                if result.is_none() {
                    continue;
                }
                let stored = match result.cast::<PyBytes>() {
                    Ok(result) => batch.set_result(position, result.as_bytes()),
                    Err(_) => {
                        let (reason, code): (String, i32) = result.extract()?;
                        batch.reject(position, code, &reason)
                    }
                };
                if let Err(message) = stored {
                    return Ok(Some(ApplyFailure::new(position, message)));
                }
            }
            Ok(message.map(|message| ApplyFailure::new(results.len(), message)))
        });

        match failure {
            Ok(None) => Ok(()),
            Ok(Some(failure)) => Err(failure),
            Err(message) => Err(ApplyFailure::new(0, message)),
        }
    }

    fn evaluates(&self) -> bool {
        self.evaluates
    }

    fn evaluate(&mut self, batch: &mut EvaluateBatch<'_>) -> Result<(), String> {
        precedence::claim();
        self.with_bridge(|bridge| {
            precedence::withdraw();
            let py = bridge.py();
            let commands = (0..batch.len()).map(|position| Command::copy(py, batch.command(position)));
            let outcomes = bridge.call_method1(pyo3::intern!(py, "evaluate"), (PyList::new(py, commands)?,))?;

            for (position, outcome) in outcomes.cast::<PyList>()?.iter().enumerate() {
                let stored = match outcome.extract::<(Bound<'_, PyBytes>, Bound<'_, PyBytes>)>() {
                    Ok((effect, result)) => batch
                        .set_effect(position, effect.as_bytes())
                        .and_then(|()| batch.set_result(position, result.as_bytes())),
                    Err(_) => {
                        let (reason, code): (String, i32) = outcome.extract()?;
                        batch.set_effect(position, &[]).and_then(|()| batch.reject(position, code, &reason))
                    }
                };
                if stored.is_err() {
                    return Ok(stored);
                }
            }
            Ok(Ok(()))
        })?
    }

    fn deadline(&self) -> Deadline {
        Deadline { log_time: self.deadline.0.map(LogTime), wall_time: self.deadline.1.map(WallTime) }
    }

    fn version(&self) -> Version {
        self.versions.1
    }

    fn oldest_version(&self) -> Version {
        self.versions.0
    }

    fn set_group_version(&mut self, version: Version) -> Result<(), String> {
        let failure: Option<String> = self.bridge.with(|bridge| {
            bridge.call_method1(pyo3::intern!(bridge.py(), "set_group_version"), (version,))?.extract()
        })?;
        failure.map_or(Ok(()), Err)
    }

    fn upgrade(&mut self, to: Version, revision: Revision) -> Result<(), String> {
        let failure: Option<String>;
        (self.deadline, failure) = self
            .bridge
            .with(|bridge| bridge.call_method1(pyo3::intern!(bridge.py(), "upgrade"), (to, revision))?.extract())?;
        failure.map_or(Ok(()), Err)
    }

    fn query(&mut self, query: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        self.with_bridge(|bridge| {
            let py = bridge.py();
            let Query { request, client, may_wait, waited_through, revision, .. } = query;
            let arguments = (PyBytes::new(py, request), client, may_wait, waited_through, revision);
            let (answer, waits): (Bound<'_, PyBytes>, bool) =
                bridge.call_method1(pyo3::intern!(py, "query"), arguments)?.extract()?;
            if waits {
                query.wait(answer.as_bytes())
            } else {
                reply.extend_from_slice(answer.as_bytes())
            }
            Ok(())
        })
    }

    fn validate(&mut self, batch: &mut ValidateBatch<'_>) -> Result<(), String> {
        let rejections: Option<Vec<(usize, String, i32)>> = self.bridge.with(|bridge| {
            let py = bridge.py();
            let commands =
                (0..batch.len()).map(|at| batch.command(at)).map(|(client, data)| (client, PyBytes::new(py, data)));
            bridge.call_method1(pyo3::intern!(py, "validate"), (PyList::new(py, commands)?,))?.extract()
        })?;

        if rejections.is_none() {
            batch.accept_all();
        }
        rejections.into_iter().flatten().try_for_each(|(position, reason, code)| batch.reject(position, code, &reason))
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        self.bridge.with(|bridge| {
            let pieces = bridge.call_method0(pyo3::intern!(bridge.py(), "snapshot"))?.unbind();
            Ok(Box::new(PythonSnapshot(Attached(Some(pieces)))) as Box<dyn SnapshotSource>)
        })
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let failure: Option<String>;
        (self.deadline, failure) = self.bridge.with(|bridge| {
            let py = bridge.py();
            reader::lend(py, snapshot, |reader| bridge.call_method1(pyo3::intern!(py, "restore"), (reader,))?.extract())
        })?;
        failure.map_or(Ok(()), Err)
    }

    fn digest(&mut self) -> Result<Option<HostDigest>, String> {
        self.bridge.with(|bridge| {
            let digest: Option<Bound<'_, PyBytes>> =
                bridge.call_method0(pyo3::intern!(bridge.py(), "digest"))?.extract()?;
            // The bridge rejects digests that are too long, so `new` succeeds.
            Ok(digest.and_then(|digest| HostDigest::new(digest.as_bytes())))
        })
    }

    fn completed(&mut self, completions: &[Completion]) {
        let delivered = self.with_bridge(|bridge| {
            let py = bridge.py();
            bridge.call_method1(pyo3::intern!(py, "completed"), (outcome::runs(py, completions)?,))?;
            Ok(())
        });
        // The callers of these requests would otherwise wait forever. The engine catches the panic and stops the group.
        if let Err(message) = delivered {
            panic!("{message}");
        }
    }

    fn event(&mut self, event: &Event) {
        if let Err(message) = self.bridge.with(|bridge| {
            let py = bridge.py();
            bridge.call_method1(pyo3::intern!(py, "event"), event::row(py, event)?).map(drop)
        }) {
            panic!("{message}");
        }
    }

    fn applied_revision(&self) -> Revision {
        self.applied
    }
}

/// Reads a snapshot from a `raft_engine._edge.bridge.Pieces` object.
struct PythonSnapshot(Attached);

impl SnapshotSource for PythonSnapshot {
    fn write(&mut self, buffer: &mut [u8]) -> Result<SnapshotStep, String> {
        self.0.with(|pieces| {
            let read = pieces.call_method1(pyo3::intern!(pieces.py(), "read"), (buffer.len(),))?;
            let (step, is_last): (Bound<'_, PyBytes>, bool) = read.extract()?;
            let step = step.as_bytes();
            buffer[..step.len()].copy_from_slice(step);
            Ok(SnapshotStep::new(step.len(), is_last))
        })
    }
}

impl Drop for PythonSnapshot {
    fn drop(&mut self) {
        // `release` does not raise. If the interpreter is shutting down, there is nothing to release.
        let _ = self.0.with(|pieces| pieces.call_method0(pyo3::intern!(pieces.py(), "release")).map(drop));
    }
}
