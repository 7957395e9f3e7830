//! Wraps the engine's operator client, which administers running servers over the network.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyTuple};
use raft_engine::operator::{Credentials, Operator as Engine, OperatorError};
use raft_engine::{GroupId, ServerId};

use crate::change::{ChangeRow, change, duration};
use crate::{described, digest, error, status};

/// A connection to one running server. Requests from different threads are serialized.
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct Operator(Mutex<Engine>);

impl Operator {
    /// Runs a request while detached from the interpreter.
    fn ask<R: Send>(
        &self,
        py: Python<'_>,
        timeout: Option<f64>,
        request: impl FnOnce(&mut Engine, Duration) -> Result<R, OperatorError> + Send,
    ) -> PyResult<R> {
        let timeout = duration(timeout)?;
        let answer = py.detach(|| request(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), timeout));
        answer.map_err(|failure| error::operator(py, failure))
    }
}

#[pymethods]
impl Operator {
    #[staticmethod]
    fn connect(
        py: Python<'_>,
        address: String,
        cluster: String,
        settings: Vec<(String, String)>,
        timeout: Option<f64>,
    ) -> PyResult<Self> {
        let mut credentials = Credentials::new(cluster);
        for (key, value) in &settings {
            credentials.set(key, value).map_err(error::config)?;
        }

        let timeout = duration(timeout)?;
        let connected = py.detach(|| Engine::connect(address, &credentials, timeout));
        Ok(Self(Mutex::new(connected.map_err(|failure| error::operator(py, failure))?)))
    }

    /// The fields of `raft_engine.operator.ServerReport`.
    fn server_status<'py>(&self, py: Python<'py>, timeout: Option<f64>) -> PyResult<Bound<'py, PyDict>> {
        let report = self.ask(py, timeout, |operator, timeout| operator.server_status(timeout))?;
        let fields = described::of_engine(py, &report.server)?;
        let groups =
            report.groups.iter().map(|group| described::of_summary(py, group)).collect::<PyResult<Vec<_>>>()?;
        fields.set_item("groups", PyList::new(py, groups)?)?;
        Ok(fields)
    }

    fn group_status<'py>(&self, py: Python<'py>, group: u64, timeout: Option<f64>) -> PyResult<Bound<'py, PyDict>> {
        let found = self.ask(py, timeout, |operator, timeout| operator.group_status(GroupId(group), timeout))?;
        status::of_group(py, &found)
    }

    fn init_cluster(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<bool> {
        self.ask(py, timeout, |operator, timeout| operator.init_cluster(timeout))
    }

    fn change_members(
        &self,
        py: Python<'_>,
        group: u64,
        changes: Vec<ChangeRow>,
        timeout: Option<f64>,
    ) -> PyResult<u64> {
        let changes = changes.into_iter().map(change).collect::<PyResult<Vec<_>>>()?;
        self.ask(py, timeout, |operator, timeout| operator.change_members(GroupId(group), changes, timeout))
    }

    fn cancel_change(&self, py: Python<'_>, group: u64, timeout: Option<f64>) -> PyResult<u64> {
        self.ask(py, timeout, |operator, timeout| operator.cancel_change(GroupId(group), timeout))
    }

    fn transfer_leadership(&self, py: Python<'_>, group: u64, to: Option<u64>, timeout: Option<f64>) -> PyResult<u64> {
        let to = to.map(ServerId);
        self.ask(py, timeout, |operator, timeout| operator.transfer_leadership(GroupId(group), to, timeout))
            .map(|leader| leader.0)
    }

    fn cancel_transfer(&self, py: Python<'_>, group: u64, timeout: Option<f64>) -> PyResult<()> {
        self.ask(py, timeout, |operator, timeout| operator.cancel_transfer(GroupId(group), timeout))
    }

    fn check_consistency<'py>(
        &self,
        py: Python<'py>,
        group: u64,
        timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let check = self.ask(py, timeout, |operator, timeout| operator.check_consistency(GroupId(group), timeout))?;
        digest::row(py, &check)
    }

    fn snapshot(&self, py: Python<'_>, group: u64, timeout: Option<f64>) -> PyResult<u64> {
        self.ask(py, timeout, |operator, timeout| operator.snapshot(GroupId(group), timeout))
    }

    fn stop_group(&self, py: Python<'_>, group: u64, timeout: Option<f64>) -> PyResult<()> {
        self.ask(py, timeout, |operator, timeout| operator.stop_group(GroupId(group), timeout))
    }

    fn discard_group(&self, py: Python<'_>, group: u64, accepts_data_loss: bool, timeout: Option<f64>) -> PyResult<()> {
        self.ask(py, timeout, |operator, timeout| operator.discard_group(GroupId(group), accepts_data_loss, timeout))
    }

    fn delete_group(&self, py: Python<'_>, group: u64, timeout: Option<f64>) -> PyResult<()> {
        self.ask(py, timeout, |operator, timeout| operator.delete_group(GroupId(group), timeout))
    }

    fn set(&self, py: Python<'_>, settings: Vec<(String, String)>, timeout: Option<f64>) -> PyResult<()> {
        self.ask(py, timeout, |operator, timeout| operator.set(settings, timeout)).map(drop)
    }
}
