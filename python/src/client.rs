//! Wraps the engine's client. A blocking call runs the client's event loop on the calling thread. Every other request
//! has a tag, and a Python thread polls for the completions.

use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};
use raft_engine::{ClientConfig, Completion, DispatchError, GroupId, Permissions, Proposal, Refused};

use crate::change::duration;
use crate::command::bytes_of;
use crate::group::{query_request, tagged};
use crate::log::ClientWarning;
use crate::outcome::Row;
use crate::{error, outcome};

/// A network client, which is not a member of the group. It remains usable in a forked child.
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct Client(raft_engine::Client, ClientWarning, ClientConfig);

#[pymethods]
impl Client {
    #[staticmethod]
    fn connect(py: Python<'_>, cluster: &str, addresses: Vec<String>, pairs: Vec<(String, String)>) -> PyResult<Self> {
        let (config, warning) = config(cluster, addresses, &pairs)?;
        let client = py.detach(|| raft_engine::Client::connect(config.clone())).map_err(error::open)?;
        Ok(Self(client, warning, config))
    }

    /// Submits commands under consecutive tags.
    fn propose(
        &self,
        first_tag: u64,
        proposals: &Bound<'_, PyList>,
        timeout: Option<f64>,
        min_version: u32,
    ) -> PyResult<()> {
        let commands = proposals.iter().map(bytes_of).collect::<PyResult<Vec<_>>>()?;
        let proposals = tagged(first_tag, &commands, min_version);
        self.0.propose_submit(proposals, duration(timeout)?).map_err(error::refused)
    }

    fn query(
        &self,
        tag: u64,
        request: Bound<'_, PyAny>,
        how: (String, u64, bool),
        timeout: Option<f64>,
    ) -> PyResult<()> {
        self.0.query_submit([query_request(tag, request, how)?], duration(timeout)?).map_err(error::refused)
    }

    /// Submits queries under consecutive tags.
    fn query_many(
        &self,
        first_tag: u64,
        requests: &Bound<'_, PyList>,
        how: (String, u64, bool),
        timeout: Option<f64>,
    ) -> PyResult<()> {
        let queries = (first_tag..).zip(requests).map(|(tag, request)| query_request(tag, request, how.clone()));
        self.0.query_submit(queries.collect::<PyResult<Vec<_>>>()?, duration(timeout)?).map_err(error::refused)
    }

    /// Proposes a command and blocks until it completes.
    fn propose_blocking<'py>(
        &self,
        command: Bound<'py, PyAny>,
        timeout: Option<f64>,
        min_version: u32,
    ) -> PyResult<Row<'py>> {
        let (command, timeout) = (bytes_of(command)?, duration(timeout)?);
        let proposal = Proposal::new(0, command.as_bytes()).with_min_version(min_version);
        self.block(command.py(), |is_interrupted| self.0.propose_interruptibly(proposal, timeout, is_interrupted))
    }

    /// Runs a query and blocks until it completes.
    fn query_blocking<'py>(
        &self,
        request: Bound<'py, PyAny>,
        how: (String, u64, bool),
        timeout: Option<f64>,
    ) -> PyResult<Row<'py>> {
        let (py, query, timeout) = (request.py(), query_request(0, request, how)?, duration(timeout)?);
        self.block(py, |is_interrupted| self.0.query_interruptibly(query, timeout, is_interrupted))
    }

    fn cancel(&self, tag: u64) {
        self.0.cancel(tag);
    }

    /// Blocks until requests complete. Returns the argument for `Bridge.completed`, or `None` if the client is closed.
    fn poll<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyList>>> {
        let polled = py.detach(|| self.0.poll(Duration::MAX));
        // The completions must be delivered in any case.
        self.1.forward(py).unwrap_or_else(|error| error.write_unraisable(py, None));
        match polled {
            Ok(completions) => outcome::runs(py, &completions).map(Some),
            Err(DispatchError::Closed) => Ok(None),
            Err(failure) => Err(error::dispatch(failure)),
        }
    }

    fn lineage<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        self.0.lineage().map(|lineage| PyBytes::new(py, &lineage.0))
    }

    fn credentials_expiry(&self, py: Python<'_>) -> Option<u64> {
        py.detach(|| self.0.credentials_expiry())
    }

    fn close(&self, py: Python<'_>) {
        py.detach(|| self.0.close());
    }
}

impl Client {
    pub(crate) fn engine(&self) -> (&raft_engine::Client, &ClientConfig) {
        (&self.0, &self.2)
    }

    /// Makes a blocking call without the GIL. If a signal handler raises an exception, the call is canceled.
    fn block<'py>(
        &self,
        py: Python<'py>,
        call: impl FnOnce(&mut dyn FnMut() -> bool) -> Result<Completion, Refused> + Send,
    ) -> PyResult<Row<'py>> {
        let mut interruption = None;
        let result = py.detach(|| {
            call(&mut || {
                if interruption.is_none() {
                    interruption = Python::try_attach(|py| py.check_signals().err()).flatten();
                }
                interruption.is_some()
            })
        });

        self.1.forward(py)?;
        interruption.map_or_else(|| outcome::row(py, &result.map_err(error::refused)?), Err)
    }
}

pub(crate) fn config(
    cluster: &str,
    addresses: Vec<String>,
    pairs: &[(String, String)],
) -> PyResult<(ClientConfig, ClientWarning)> {
    let (mut config, warning) = (ClientConfig::new(cluster, addresses), ClientWarning::default());
    config.log = Some(warning.log());
    for (key, value) in pairs {
        config.set(key, value).map_err(error::config)?;
    }
    Ok((config, warning))
}

/// Generates client credentials.
#[pyfunction]
pub(crate) fn issue_credentials(
    cluster: &str,
    secret: &str,
    name: &str,
    is_read_only: bool,
    groups: Option<Vec<u64>>,
    valid_for: Option<f64>,
) -> PyResult<String> {
    let groups = groups.map(|ids| ids.into_iter().map(GroupId).collect());
    // A negative or infinite period becomes zero, which the engine rejects.
    let valid_for = valid_for.map(|seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default());
    let mut permissions = Permissions::default();
    (permissions.is_read_only, permissions.groups, permissions.valid_for) = (is_read_only, groups, valid_for);
    let issued = raft_engine::issue_credentials(cluster, secret, name, &permissions);
    issued.map_err(|message| error::config(raft_engine::ConfigError::Credentials { message }))
}
