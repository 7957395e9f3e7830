//! The `Command` class that `StateMachine.apply` receives, and the conversion of proposed data to bytes.

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyList, PyMemoryView};

/// A committed command, with its revision and timestamps.
#[pyclass(frozen, get_all, module = "raft_engine.machine")]
pub(crate) struct Command {
    /// The command's revision, which is unique and increasing within the group and identical on all replicas.
    ///
    /// It can serve as a version number or fencing token. There are gaps because session entries also consume
    /// revisions.
    revision: u64,
    /// The term of the leader that appended the command.
    term: u64,
    /// The group's log time when the command was appended, in nanoseconds since the group was bootstrapped.
    ///
    /// It is identical on all replicas, never decreases, and is independent of the wall clock.
    log_time: u64,
    /// The wall-clock time when the command was appended, in nanoseconds since the Unix epoch.
    ///
    /// It is identical on all replicas, tracks the median of the voters' clocks, and decreases only if an operator
    /// resets it.
    wall_time: u64,
    /// The proposed bytes.
    data: Py<PyBytes>,
    /// The name of the client that proposed the command, or None if a member proposed it.
    client: Option<String>,
    /// Whether this is a tick, which the leader appends when `StateMachine.deadline` is reached.
    ///
    /// A tick carries no data, and its result is discarded.
    is_tick: bool,
    /// The group's version at this command. Apply the command as that version of the state machine would.
    version: u32,
    /// Whether `data` is the effect that the leader's `EvaluatingStateMachine.evaluate` gave a command or a tick.
    is_effect: bool,
}

#[pymethods]
impl Command {
    #[new]
    #[pyo3(signature = (
        revision, term, log_time, data, wall_time = 0, client = None, is_tick = false, version = 0, is_effect = false
    ))]
    #[allow(clippy::too_many_arguments, reason = "one argument per field")]
    fn new(
        revision: u64,
        term: u64,
        log_time: u64,
        data: Py<PyBytes>,
        wall_time: u64,
        client: Option<String>,
        is_tick: bool,
        version: u32,
        is_effect: bool,
    ) -> Self {
        Self { revision, term, log_time, wall_time, data, client, is_tick, version, is_effect }
    }

    /// The revision, the log time and the wall time.
    #[getter]
    fn _stamp(&self) -> (u64, u64, u64) {
        (self.revision, self.log_time, self.wall_time)
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let Self { revision, term, log_time, wall_time, data, client, is_tick, version, is_effect } = self;
        let version = if *version > 0 { format!(", version={version}") } else { String::new() };
        let tick = if *is_tick { ", is_tick=True" } else { "" };
        let effect = if *is_effect { ", is_effect=True" } else { "" };
        let data = data.bind(py).repr()?;
        let client = client.as_ref().map_or(String::new(), |name| format!(", client='{name}'"));
        Ok(format!(
            "Command(revision={revision}, term={term}, log_time={log_time}, data={data}, \
             wall_time={wall_time}{client}{tick}{version}{effect})"
        ))
    }
}

impl Command {
    /// Copies a command out of a batch.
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
            is_effect: command.is_effect,
        }
    }
}

/// Appends what `apply` produces to `results`, and returns false if that is more than `count`. `convert` is called for
/// anything but `None` and `bytes`, before the next result is produced, because `apply` may reuse a buffer.
#[pyfunction]
pub(crate) fn collect_results(
    produced: &Bound<'_, PyAny>,
    results: &Bound<'_, PyList>,
    count: usize,
    convert: &Bound<'_, PyAny>,
) -> PyResult<bool> {
    for (position, result) in produced.try_iter()?.enumerate() {
        let result = result?;
        let is_plain = result.is_none() || result.is_exact_instance_of::<PyBytes>();
        let result = if is_plain { result } else { convert.call1((result,))? };
        if position == count {
            return Ok(false);
        }
        results.append(result)?;
    }
    Ok(true)
}

/// Returns a `bytes` object unchanged, and copies other buffers because another thread could modify them.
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
