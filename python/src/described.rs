//! Converts plain status fields to dicts. Made by `make header`. Do not edit.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use raft_engine::operator::GroupSummary;
use raft_engine::{EngineStatus, GroupStatus};

pub(crate) fn of_group<'py>(py: Python<'py>, status: &GroupStatus) -> PyResult<Bound<'py, PyDict>> {
    let fields = PyDict::new(py);
    fields.set_item("role", status.role.to_string())?;
    fields.set_item("health", status.health.to_string())?;
    fields.set_item("term", status.term)?;
    fields.set_item("leader", status.leader.map(|id| id.0))?;
    fields.set_item("commit_index", status.commit_index)?;
    fields.set_item("delivered_index", status.delivered_index)?;
    fields.set_item("applied_index", status.applied_index)?;
    fields.set_item("applied_revision", status.applied_revision)?;
    fields.set_item("first_index", status.first_index)?;
    fields.set_item("last_index", status.last_index)?;
    fields.set_item("durable_index", status.durable_index)?;
    fields.set_item("snapshot_index", status.snapshot_index)?;
    fields.set_item("stopped", &status.stopped)?;
    fields.set_item("not_bootstrapped", &status.not_bootstrapped)?;
    fields.set_item("transferring_to", status.transferring_to.map(|id| id.0))?;
    fields.set_item("removed", status.removed)?;
    fields.set_item("leader_silence_ms", status.leader_silence_ms)?;
    fields.set_item("damage", &status.damage)?;
    fields.set_item("wall_time_fault", &status.wall_time_fault)?;
    fields.set_item("outdated", &status.outdated)?;
    fields.set_item("awaits_init", status.awaits_init)?;
    fields.set_item("application_problem", &status.application_problem)?;
    Ok(fields)
}

pub(crate) fn of_engine<'py>(py: Python<'py>, status: &EngineStatus) -> PyResult<Bound<'py, PyDict>> {
    let fields = PyDict::new(py);
    fields.set_item("id", status.id.0)?;
    fields.set_item("identity", status.identity.to_string())?;
    fields.set_item("incarnation", status.incarnation.number)?;
    fields.set_item("log_recovered", status.log_recovered)?;
    fields.set_item("stopped", &status.stopped)?;
    fields.set_item("log_writes", status.log_writes)?;
    fields.set_item("log_bytes", status.log_bytes)?;
    fields.set_item("connected_peers", PyTuple::new(py, status.connected_peers.iter().map(|id| id.0))?)?;
    Ok(fields)
}

pub(crate) fn of_summary<'py>(py: Python<'py>, status: &GroupSummary) -> PyResult<Bound<'py, PyDict>> {
    let fields = PyDict::new(py);
    fields.set_item("id", status.id.0)?;
    fields.set_item("role", status.role.to_string())?;
    fields.set_item("term", status.term)?;
    fields.set_item("leader", status.leader.map(|id| id.0))?;
    fields.set_item("commit_index", status.commit_index)?;
    fields.set_item("applied_index", status.applied_index)?;
    fields.set_item("health", status.health.to_string())?;
    fields.set_item("unheard_voter", status.unheard_voter.map(|id| id.0))?;
    fields.set_item("has_vacancies", status.has_vacancies)?;
    Ok(fields)
}
