//! Wraps a group on an open server. Each request has a tag, and completes through `Bridge.completed`.

use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList, PyTuple};
use raft_engine::{Consistency, PastEvent, Proposal, QueryRequest, ReadRequest, ServerId};

use crate::change::{ChangeRow, change, duration};
use crate::command::bytes_of;
use crate::process::Process;
use crate::session::Session;
use crate::{error, event, status};

/// The engine's group.
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct Group {
    group: raft_engine::Group,
    process: Process,
}

impl Group {
    pub(crate) fn new(group: raft_engine::Group, process: Process) -> Self {
        Self { group, process }
    }

    pub(crate) fn engine(&self) -> &raft_engine::Group {
        &self.group
    }
}

#[pymethods]
impl Group {
    /// Submits proposals under consecutive tags.
    fn propose(
        &self,
        first_tag: u64,
        proposals: &Bound<'_, PyList>,
        timeout: Option<f64>,
        min_version: u32,
    ) -> PyResult<()> {
        let commands = proposals.iter().map(bytes_of).collect::<PyResult<Vec<_>>>()?;
        self.group.propose_submit(tagged(first_tag, &commands, min_version), duration(timeout)?).map_err(error::refused)
    }

    fn query(
        &self,
        tag: u64,
        request: Bound<'_, PyAny>,
        how: (String, u64, bool),
        timeout: Option<f64>,
    ) -> PyResult<()> {
        self.group.query_submit([query_request(tag, request, how)?], duration(timeout)?).map_err(error::refused)
    }

    fn read_barrier(&self, tag: u64, freshness: &str, revision: u64, timeout: Option<f64>) -> PyResult<()> {
        let consistency = consistency(freshness, revision)?;
        self.group.read_barrier_submit([ReadRequest::new(tag, consistency)], duration(timeout)?).map_err(error::refused)
    }

    /// Returns the group's revision if this thread can tell that a barrier is already satisfied.
    fn try_read_barrier(&self, freshness: &str, revision: u64, timeout: Option<f64>) -> PyResult<Option<u64>> {
        duration(timeout)?;
        Ok(self.group.try_read_barrier(consistency(freshness, revision)?))
    }

    fn snapshot(&self, tag: u64, timeout: Option<f64>) -> PyResult<()> {
        self.group.snapshot_submit(tag, duration(timeout)?).map_err(error::refused)
    }

    fn report_problem(&self, problem: Option<String>) {
        self.group.report_problem(problem);
    }

    /// Writes a backup, and returns the group's revision as of that backup.
    fn backup(&self, py: Python<'_>, path: PathBuf, timeout: Option<f64>) -> PyResult<u64> {
        let timeout = duration(timeout)?;
        let report = py.detach(|| self.group.backup(&path, timeout)).map_err(|error| error::backup(py, error))?;
        Ok(report.groups[0].revision)
    }

    fn change_members(&self, tag: u64, changes: Vec<ChangeRow>, timeout: Option<f64>) -> PyResult<()> {
        let changes = changes.into_iter().map(change).collect::<PyResult<_>>()?;
        self.group.change_members_submit(tag, changes, duration(timeout)?).map_err(error::refused)
    }

    fn cancel_change(&self, tag: u64, timeout: Option<f64>) -> PyResult<()> {
        self.group.cancel_change_submit(tag, duration(timeout)?).map_err(error::refused)
    }

    fn transfer_leadership(&self, tag: u64, to: Option<u64>, timeout: Option<f64>) -> PyResult<()> {
        self.group.transfer_leadership_submit(tag, to.map(ServerId), duration(timeout)?).map_err(error::refused)
    }

    fn cancel_transfer(&self, tag: u64, timeout: Option<f64>) -> PyResult<()> {
        self.group.cancel_transfer_submit(tag, duration(timeout)?).map_err(error::refused)
    }

    fn check_consistency(&self, tag: u64, timeout: Option<f64>) -> PyResult<()> {
        self.group.check_consistency_submit(tag, duration(timeout)?).map_err(error::refused)
    }

    fn stop(&self, tag: u64, timeout: Option<f64>) -> PyResult<()> {
        self.group.stop_submit(tag, duration(timeout)?).map_err(error::refused)
    }

    fn delete(&self, tag: u64, timeout: Option<f64>) -> PyResult<()> {
        self.group.delete_submit(tag, duration(timeout)?).map_err(error::refused)
    }

    /// Returns the current log time and wall time.
    fn time(&self) -> PyResult<Option<(u64, u64)>> {
        self.process.check()?;
        Ok(self.group.time().map(|now| (now.log_time.0, now.wall_time.0)))
    }

    fn may_have_old_holders(&self) -> bool {
        self.group.status().and_then(|status| status.may_have_old_holders).unwrap_or(false)
    }

    fn lineage<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyBytes>>> {
        self.process.check()?;
        let lineage = self.group.status().and_then(|status| status.lineage);
        Ok(lineage.map(|lineage| PyBytes::new(py, &lineage.0)))
    }

    /// Creates a session handle. The session is opened in the group when its first command is proposed.
    fn session(&self) -> Session {
        Session::new(self.group.session(), self.process)
    }

    fn status<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
        self.process.check()?;
        self.group.status().map(|status| status::of_group(py, &status)).transpose()
    }

    /// Returns recent events, oldest first, each as a Unix timestamp in seconds and the arguments for `Bridge.event`.
    fn events<'py>(&self, py: Python<'py>) -> PyResult<Vec<(f64, Bound<'py, PyTuple>)>> {
        self.process.check()?;
        let row = |past: &PastEvent| {
            let since_1970 = past.at.duration_since(UNIX_EPOCH).unwrap_or_default();
            Ok((since_1970.as_secs_f64(), event::row(py, &past.event)?))
        };
        self.group.events().iter().map(row).collect()
    }
}

/// Wraps commands in proposals with consecutive tags.
pub(crate) fn tagged<'a>(
    first_tag: u64,
    commands: &'a [Bound<'_, PyBytes>],
    min_version: u32,
) -> impl Iterator<Item = Proposal<'a>> + Clone {
    let commands = (first_tag..).zip(commands);
    commands.map(move |(tag, command)| Proposal::new(tag, command.as_bytes()).with_min_version(min_version))
}

/// Builds a query request. The tuple holds the consistency level, its revision, and whether the query may wait.
pub(crate) fn query_request(
    tag: u64,
    request: Bound<'_, PyAny>,
    (freshness, revision, waits): (String, u64, bool),
) -> PyResult<QueryRequest> {
    let request = Bytes::copy_from_slice(bytes_of(request)?.as_bytes());
    let query = QueryRequest::new(tag, request, consistency(&freshness, revision)?);
    Ok(if waits { query.waiting() } else { query })
}

fn consistency(freshness: &str, revision: u64) -> PyResult<Consistency> {
    match freshness {
        "linearizable" => Ok(Consistency::Linearizable),
        "lease" => Ok(Consistency::Lease),
        "stale" => Ok(Consistency::Stale),
        "at-least" => Ok(Consistency::AtLeast(revision)),
        _ => Err(PyValueError::new_err(format!("unknown consistency: {freshness}"))),
    }
}
