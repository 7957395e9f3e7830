//! Converts statuses to dicts with the fields of `raft_engine.GroupStatus` and `raft_engine.ServerStatus`.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};
use raft_engine::{Change, Configuration, GroupStatus, ServerStatus};

use crate::change::SettingsRow;
use crate::{described, digest, event};

pub(crate) fn of_group<'py>(py: Python<'py>, status: &GroupStatus) -> PyResult<Bound<'py, PyDict>> {
    let fields = described::of_group(py, status)?;
    fields.set_item("version", status.versions.host)?;
    fields.set_item("format", status.versions.format.0)?;
    fields.set_item("evaluates", status.versions.evaluates)?;

    let configuration = status.configuration.as_deref();
    let members = configuration.map_or(&[][..], |configuration| &configuration.members);
    fields.set_item("members", event::members(py, members)?)?;
    let voters = configuration.map_or(&[][..], |configuration| &configuration.outgoing_voters);
    fields.set_item("outgoing_voters", voters.iter().map(|id| id.0).collect::<Vec<_>>())?;
    fields.set_item("highest_id", configuration.map_or(0, |configuration| configuration.highest_id().0))?;
    fields.set_item("settings", configuration.map(settings))?;
    let change = configuration.and_then(|configuration| configuration.change.as_ref());
    fields.set_item("change", change.map(|change| of_change(py, change)).transpose()?)?;

    let followers = PyDict::new(py);
    for (id, index) in &status.followers {
        followers.set_item(id.0, index)?;
    }
    fields.set_item("followers", followers)?;

    let check = status.consistency_check.as_deref().map(|check| digest::row(py, check)).transpose()?;
    fields.set_item("consistency_check", check)?;
    fields.set_item("diverged", status.divergence.as_ref().map(|divergence| divergence.check.index))?;
    Ok(fields)
}

/// The fields of `raft_engine.GroupSettings`, in declaration order.
fn settings(configuration: &Configuration) -> SettingsRow {
    let settings = &configuration.settings;
    let (lease, expiry) = (settings.lease.as_secs_f64(), settings.session_expiry.as_secs_f64());
    (lease, expiry, settings.max_sessions, settings.session_reply_bytes)
}

/// The members after the change, and its deadline.
fn of_change<'py>(py: Python<'py>, change: &Change) -> PyResult<(Bound<'py, PyList>, u64)> {
    Ok((event::members(py, &change.target)?, change.deadline.0))
}

pub(crate) fn of_server<'py>(py: Python<'py>, status: &ServerStatus) -> PyResult<Bound<'py, PyDict>> {
    let fields = described::of_engine(py, &status.engine)?;
    fields.set_item("listen", status.listen.to_string())?;
    fields.set_item("client_listen", status.client_listen.map(|address| address.to_string()))?;
    fields.set_item("closed", status.is_closed)?;
    fields.set_item("log_mode", status.log_mode)?;
    fields.set_item("accept_error", &status.accept_error)?;
    fields.set_item("queued_bytes", status.queued_bytes)?;
    Ok(fields)
}
