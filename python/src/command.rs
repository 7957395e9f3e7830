//! Commands: the bytes that a program proposes, and what `StateMachine.apply` gets when they are committed.

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyMemoryView};

/// A committed command: the bytes of one proposal, with their revision and time.
#[pyclass(frozen, get_all, module = "raft_engine.machine")]
pub(crate) struct Command {
    /// The revision of the command: unique and ascending in its group, and the same on all replicas. So it can serve as a
    /// version or as a fencing token. There are gaps, because requests about sessions take revisions, too.
    revision: u64,
    /// The term of the leader that appended the command.
    term: u64,
    /// The group's own time when the command was appended: nanoseconds since the group was bootstrapped. It is the same on
    /// all replicas, never goes back, and does not follow the wall clock.
    log_time: u64,
    /// The time of day when the command was appended, as `time.time_ns` gives it. It is the same on all replicas, goes
    /// back only if an operator resets it, and follows the median of the voters' clocks.
    wall_time: u64,
    /// The proposed bytes.
    data: Py<PyBytes>,
    /// The name of the client that proposed it; None if a member did.
    client: Option<String>,
    /// The leader made it, because `StateMachine.deadline` has come. It has no data, and its result is dropped.
    is_tick: bool,
    /// The version of the group at this command: apply it as that version of the state machine did.
    version: u32,
}

#[pymethods]
impl Command {
    #[new]
    #[pyo3(signature = (revision, term, log_time, data, wall_time = 0, client = None, is_tick = false, version = 0))]
    #[allow(clippy::too_many_arguments, reason = "the fields of a command")]
    fn new(
        revision: u64,
        term: u64,
        log_time: u64,
        data: Py<PyBytes>,
        wall_time: u64,
        client: Option<String>,
        is_tick: bool,
        version: u32,
    ) -> Self {
        Self { revision, term, log_time, wall_time, data, client, is_tick, version }
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let Self { revision, term, log_time, wall_time, data, client, is_tick, version } = self;
        let version = if *version > 0 { format!(", version={version}") } else { String::new() };
        let tick = if *is_tick { ", is_tick=True" } else { "" };
        let data = data.bind(py).repr()?;
        let client = client.as_ref().map_or(String::new(), |name| format!(", client='{name}'"));
        Ok(format!(
            "Command(revision={revision}, term={term}, log_time={log_time}, data={data}, wall_time={wall_time}{client}{tick}{version})"
        ))
    }
}

impl Command {
    /// Copies a command of a batch.
    pub(crate) fn copy(py: Python<'_>, command: raft_engine::Command<'_>) -> Self {
        let data = PyBytes::new(py, command.data).unbind();
        let raft_engine::Command { revision, term, log_time, wall_time, .. } = command;
        Self {
            revision,
            term,
            log_time: log_time.0,
            wall_time: wall_time.0,
            data,
            client: command.client.map(str::to_owned),
            is_tick: command.is_tick,
            version: command.version,
        }
    }
}

/// The object itself if it is `bytes`; a copy if another thread could change it.
pub(crate) fn bytes_of(item: Bound<'_, PyAny>) -> PyResult<Bound<'_, PyBytes>> {
    if item.is_instance_of::<PyByteArray>() || item.is_instance_of::<PyMemoryView>() {
        return Ok(item.py().get_type::<PyBytes>().call1((item,))?.cast_into()?);
    }
    let kind = item.get_type();
    match item.cast_into() {
        Ok(bytes) => Ok(bytes),
        Err(_) => Err(PyTypeError::new_err(format!("expected bytes, got {}", kind.qualname()?))),
    }
}
