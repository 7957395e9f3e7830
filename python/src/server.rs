//! Wraps an open server. A Python thread calls `dispatch` to run the callbacks. A coordination server has no Python
//! callbacks, so it dispatches on native threads instead.

use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use raft_engine::{
    ApplyBudget, BackupSource, Config, Dispatch, DispatchError, GroupId, Log, MemberSpec, ServerId, ServerName,
    StartMode, StateMachine,
};

use crate::change::{MemberRow, SettingsRow, duration, priority_from, settings};
use crate::coordination::{self, Kv};
use crate::group::Group;
use crate::log::{Line, Lines};
use crate::machine::{PythonMachine, StateRow};
use crate::objects::{ObjectMachine, Store};
use crate::process::Process;
use crate::{error, status};

/// A group's start options: the initial members, the group settings, the addresses to join, whether to adopt the state,
/// and the path and group of a backup to restore.
type StartRow = (Option<Vec<MemberRow>>, SettingsRow, Option<Vec<String>>, bool, Option<(String, u64)>);

/// The engine's server. Dropping it closes it.
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct Server {
    server: ManuallyDrop<raft_engine::Server>,
    process: Process,
    lines: Arc<Lines>,
}

#[pymethods]
impl Server {
    #[staticmethod]
    #[pyo3(signature = (cluster, id, data_dir, listen, settings, is_threaded = false))]
    fn open(
        py: Python<'_>,
        cluster: String,
        id: u64,
        data_dir: String,
        listen: String,
        settings: Vec<(String, String)>,
        is_threaded: bool,
    ) -> PyResult<Self> {
        let mut config = Config::new(cluster, id, data_dir, listen);
        config.dispatch = if is_threaded { Dispatch::Threaded } else { Dispatch::Host };
        for (key, value) in &settings {
            config.set(key, value).map_err(error::config)?;
        }

        let lines = Arc::new(Lines::default());
        let log = lines.clone();
        config.log = Some(Log::new(move |record| log.add(record)));

        let process = Process::current();
        let server = py.detach(|| raft_engine::Server::open(config)).map_err(error::open)?;
        Ok(Self { server: ManuallyDrop::new(server), process, lines })
    }

    fn start_group(
        &self,
        py: Python<'_>,
        group: u64,
        bridge: Py<PyAny>,
        state: StateRow,
        start: StartRow,
    ) -> PyResult<Group> {
        let mode = start_mode(start)?;
        let store: Option<Store> = bridge.getattr(py, "store")?.extract(py)?;
        let machine = PythonMachine::new(bridge, state);
        let machine: Box<dyn StateMachine> = match store {
            Some(store) => Box::new(ObjectMachine::new(machine, store)),
            None => Box::new(machine),
        };
        let started = py.detach(|| self.server.start_group(GroupId(group), machine, mode));
        Ok(Group::new(started.map_err(error::start)?, self.process))
    }

    fn start_coordination(
        &self,
        py: Python<'_>,
        group: u64,
        start: StartRow,
        pairs: Vec<(String, String)>,
    ) -> PyResult<Kv> {
        let (mode, settings) = (start_mode(start)?, coordination::settings(&pairs)?);
        let started = py.detach(|| raft_coordination::Kv::start(&self.server, GroupId(group), mode, &settings));
        started.map(|client| Kv::new(client, Some(self.process))).map_err(error::coordination)
    }

    fn placements(&self) -> PyResult<Vec<(u64, &'static str)>> {
        self.process.check()?;
        Ok(self.server.placements().into_iter().map(|(group, placement)| (group.0, placement.name())).collect())
    }

    fn next_placement(&self, py: Python<'_>, timeout: f64) -> PyResult<Option<(u64, &'static str)>> {
        let timeout = duration(Some(timeout))?;
        let next = py.detach(|| self.server.next_placement(timeout)).map_err(error::refused)?;
        Ok(next.map(|(group, placement)| (group.0, placement.name())))
    }

    fn discard_group(&self, py: Python<'_>, group: u64, timeout: Option<f64>) -> PyResult<()> {
        let timeout = duration(timeout)?;
        py.detach(|| self.server.discard_group(GroupId(group), timeout)).map_err(|error| error::call(py, error))
    }

    /// Runs callbacks until the server is closed. Only those that call Python need the GIL.
    fn dispatch(&self, py: Python<'_>) -> PyResult<()> {
        let ended = py.detach(|| {
            loop {
                if let Err(ended) = self.server.dispatch(ApplyBudget::ALL, Duration::MAX) {
                    return ended;
                }
            }
        });
        if matches!(ended, DispatchError::Closed) { Ok(()) } else { Err(error::dispatch(ended)) }
    }

    fn status<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        self.process.check()?;
        status::of_server(py, &self.server.status())
    }

    /// Blocks until log lines are available. Returns an empty list after `close`, or `None` on timeout.
    fn log(&self, py: Python<'_>, timeout_seconds: f64) -> Option<Vec<Line>> {
        let timeout = Duration::try_from_secs_f64(timeout_seconds).unwrap_or(Duration::ZERO);
        py.detach(|| self.lines.take(timeout))
    }

    /// Returns server and group metrics in the Prometheus text format.
    fn metrics(&self) -> PyResult<String> {
        self.process.check()?;
        Ok(self.server.metrics().to_string())
    }

    fn reload_credentials(&self, py: Python<'_>) -> PyResult<()> {
        py.detach(|| self.server.reload_credentials()).map_err(error::reload)
    }

    fn set(&self, settings: Vec<(String, String)>) -> PyResult<()> {
        self.server.set(settings.iter().map(|(key, value)| (&**key, &**value))).map_err(error::set)
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        py.detach(|| self.server.close()).map_err(error::close)?;
        self.lines.close();
        Ok(())
    }
}

fn start_mode((members, group_settings, contacts, adopts, backup): StartRow) -> PyResult<StartMode> {
    Ok(match (members, contacts) {
        (_, Some(contacts)) => StartMode::Join { contacts },
        (None, None) => StartMode::Restart,
        (Some(members), None) => {
            let member = |(id, address, metadata, priority)| {
                if let Some(name) = ServerName::new(String::as_str(&address)).filter(|_| id == 0) {
                    return Ok(MemberSpec::named(name));
                }
                let priority = priority_from(priority)?;
                Ok(MemberSpec::new(ServerId(id), address).with_priority(priority).with_metadata(metadata))
            };
            let members = members.into_iter().map(member).collect::<PyResult<_>>()?;
            let settings = settings(group_settings)?;
            match backup.map(|(path, group)| BackupSource::new(path, GroupId(group))) {
                Some(backup) => StartMode::Restore { members, settings, backup },
                None if adopts => StartMode::Adopt { members, settings },
                None => StartMode::Bootstrap { members, settings },
            }
        }
    })
}

/// Generates a cluster secret.
#[pyfunction]
pub(crate) fn generate_secret() -> PyResult<String> {
    Ok(raft_engine::generate_secret()?)
}

/// Returns the host and port of an address to listen on. Raises `ValueError` with the form that is expected.
#[pyfunction]
pub(crate) fn parse_listen_address(text: &str) -> PyResult<(String, u16)> {
    let address =
        raft_engine::service::Address::parse_to_listen(text).map_err(pyo3::exceptions::PyValueError::new_err)?;
    Ok((address.ip().map_or_else(|| address.host().into(), |ip| ip.to_string()), address.port()))
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.process.is_forked() {
            return;
        }
        // SAFETY: the server is taken once, here in `drop`, and is not used afterwards.
        let server = unsafe { ManuallyDrop::take(&mut self.server) };
        // Detach first, because dropping the server waits for callbacks, which need the interpreter.
        Python::attach(|py| py.detach(|| drop(server)));
    }
}
