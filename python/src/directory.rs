//! Inspection and recovery of data directories that no server has open.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use raft_engine::offline::{GroupReport, RECOVERY_WARNING, RecoveryOptions, inspect, recover_quorum};
use raft_engine::{GroupId, Position};

use crate::error;

/// Inspects a data directory, and returns a dict with the fields of `raft_engine.recover.Directory`.
#[pyfunction]
pub(crate) fn directory_inspect(py: Python<'_>, directory: std::path::PathBuf) -> PyResult<Bound<'_, PyDict>> {
    let report = py.detach(|| inspect(&directory)).map_err(error::offline)?;
    let fields = PyDict::new(py);
    fields.set_item("cluster", report.cluster.as_str())?;
    fields.set_item("server", report.server.0)?;
    fields.set_item("identity", report.identity.to_string())?;
    fields.set_item("refused", &report.refused)?;
    fields.set_item("witness", report.is_witness)?;
    fields.set_item("repairable", &report.repairable)?;
    let groups = report.groups.iter().map(|group| of_group(py, group)).collect::<PyResult<Vec<_>>>()?;
    fields.set_item("groups", groups)?;
    Ok(fields)
}

fn of_group<'py>(py: Python<'py>, group: &GroupReport) -> PyResult<Bound<'py, PyDict>> {
    let fields = PyDict::new(py);
    fields.set_item("group", group.group.0)?;
    fields.set_item("last_term", group.last.term)?;
    fields.set_item("last_index", group.last.index)?;
    fields.set_item("commit_index", group.commit_index)?;
    fields.set_item("term", group.term)?;
    fields.set_item("snapshot_index", group.snapshot.index)?;
    fields.set_item("voters", group.voters())?;
    fields.set_item("lineage", group.lineage.map(|lineage| lineage.to_string()))?;
    fields.set_item("standing", group.standing.name())?;
    fields.set_item("recovered", group.is_recovered)?;
    fields.set_item("entries_after_corruption", group.entries_after_corruption)?;
    Ok(fields)
}

/// Recovers a group that lost its quorum by making the directory's server its only member.
#[pyfunction]
pub(crate) fn directory_recover(
    py: Python<'_>,
    directory: std::path::PathBuf,
    cluster: &str,
    server: u64,
    group: u64,
    last: (u64, u64),
    options: (u64, bool, bool),
) -> PyResult<()> {
    let last = Position { term: last.0, index: last.1 };
    let (revision_floor, are_holders_gone, accept_replayed_state) = options;
    let mut options = RecoveryOptions::new(revision_floor, are_holders_gone);
    options.accept_replayed_state = accept_replayed_state;
    let done = py.detach(|| recover_quorum(&directory, cluster, server, GroupId(group), last, options));
    done.map(drop).map_err(error::offline)
}

/// Returns the warning that an operator must read before a recovery.
#[pyfunction]
pub(crate) fn recovery_warning() -> &'static str {
    RECOVERY_WARNING
}
