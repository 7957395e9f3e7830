//! Wraps `Kv` from `libraft-coordination`. Blocking calls detach from the interpreter.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raft_coordination::{Error, Item, Kv as Engine, KvResponse, LeaseOptions, Op, Settings};

use crate::change::{duration, seconds};
use crate::error;
use crate::log::ClientWarning;
use crate::process::Process;

/// An operation's kind, key, value and numeric argument (revision, lease or limit). For a list operation, the value is
/// `start_after`.
type OpRow<'py> = (String, String, Bound<'py, PyBytes>, u64);

/// Lease options: the TTL in seconds, whether renewal is manual, and whether the lease may end early.
type OptionsRow = (f64, bool, bool);

/// A revision, and the fields of each `raft_engine.coordination.Item`.
type AnswerRow<'py> = (u64, Vec<(String, Bound<'py, PyBytes>, u64, u64, u64, bool, bool)>);

/// A handle to a coordination group, used by either a member or a remote client.
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct Kv {
    client: Engine,
    /// The process that opened the server, or `None` for a remote client.
    process: Option<Process>,
    warning: ClientWarning,
}

/// A position in a lock's wait queue. Dropping it gives up the position.
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct Waiter {
    client: Engine,
    number: AtomicU64,
}

#[pymethods]
impl Waiter {
    fn withdraw(&self) {
        self.client.withdraw(self.number.swap(0, Ordering::AcqRel));
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl Kv {
    pub(crate) fn new(client: Engine, process: Option<Process>) -> Self {
        Self { client, process, warning: ClientWarning::default() }
    }

    fn ask<R: Send>(&self, py: Python<'_>, request: impl FnOnce(&Engine) -> Result<R, Error> + Send) -> PyResult<R> {
        self.process.map(Process::check).transpose()?;
        let result = py.detach(|| request(&self.client));
        self.warning.forward(py)?;
        result.map_err(error::coordination)
    }
}

#[pymethods]
impl Kv {
    #[staticmethod]
    fn connect(py: Python<'_>, cluster: &str, addresses: Vec<String>, pairs: Vec<(String, String)>) -> PyResult<Self> {
        let (config, warning) = crate::client::config(cluster, addresses, &pairs)?;
        py.detach(|| Engine::connect(config))
            .map(|client| Self { client, process: None, warning })
            .map_err(error::coordination)
    }

    fn txn<'py>(&self, py: Python<'py>, rows: Vec<OpRow<'py>>, timeout: Option<f64>) -> PyResult<AnswerRow<'py>> {
        let ops = rows.into_iter().map(op).collect::<PyResult<Vec<_>>>()?;
        let timeout = duration(timeout)?;
        Ok(answer(py, self.ask(py, |client| client.txn(&ops, timeout))?))
    }

    fn watch_once<'py>(
        &self,
        py: Python<'py>,
        prefix: &str,
        after: u64,
        requires_leader: bool,
        timeout: f64,
    ) -> PyResult<AnswerRow<'py>> {
        let timeout = seconds(timeout)?;
        Ok(answer(
            py,
            self.ask(py, |client| client.watch(prefix, after).require_leader(requires_leader).next_response(timeout))?,
        ))
    }

    fn grant(&self, py: Python<'_>, row: OptionsRow, timeout: Option<f64>) -> PyResult<u64> {
        let (options, timeout) = (options(row)?, duration(timeout)?);
        self.ask(py, |client| client.grant(options, timeout))
    }

    fn waiter(&self) -> Waiter {
        Waiter { client: self.client.clone(), number: AtomicU64::new(0) }
    }

    /// Acquires a lock. Without a `waiter`, it fails instead of waiting if the lock is held.
    fn acquire(
        &self,
        py: Python<'_>,
        name: &str,
        value: &[u8],
        row: OptionsRow,
        waiter: Option<&Waiter>,
        timeout: f64,
    ) -> PyResult<u64> {
        let (options, timeout) = (options(row)?, seconds(timeout)?);
        self.ask(py, |client| {
            let Some(waiter) = waiter else { return client.try_acquire(name, value, options, timeout) };
            let mut number = waiter.number.load(Ordering::Acquire);
            let token = client.wait_for_lock(name, value, options, timeout, &mut number);
            waiter.number.store(number, Ordering::Release);
            token
        })
    }

    fn renew(&self, py: Python<'_>, lease: u64, timeout: Option<f64>) -> PyResult<()> {
        let timeout = duration(timeout)?;
        self.ask(py, |client| client.renew(lease, timeout))
    }

    fn release(&self, py: Python<'_>, lease: u64, timeout: Option<f64>) -> PyResult<()> {
        let timeout = duration(timeout)?;
        self.ask(py, |client| client.release(lease, timeout))
    }

    /// Stays attached to the interpreter, because the result would go stale while the thread waited to reattach.
    fn remaining(&self, lease: u64) -> PyResult<f64> {
        self.process.map(Process::check).transpose()?;
        Ok(self.client.remaining(lease).as_secs_f64())
    }

    fn wait_lost(&self, py: Python<'_>, lease: u64, timeout: f64) -> PyResult<bool> {
        let timeout = seconds(timeout)?;
        self.ask(py, |client| Ok(client.wait_lost(lease, timeout)))
    }

    fn members(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Vec<(u64, String, bool, bool)>> {
        let timeout = duration(timeout)?;
        let members = self.ask(py, |client| client.members(timeout))?;
        Ok(members.into_iter().map(|member| (member.id, member.address, member.is_voter, member.is_alive)).collect())
    }

    fn metrics(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<String> {
        let timeout = duration(timeout)?;
        self.ask(py, |client| client.metrics(timeout))
    }

    fn close(&self, py: Python<'_>) {
        py.detach(|| self.client.close());
    }
}

pub(crate) fn settings(pairs: &[(String, String)]) -> PyResult<Settings> {
    let mut settings = Settings::default();
    for (name, value) in pairs {
        settings.set(name, value).map_err(error::coordination)?;
    }
    Ok(settings)
}

fn options((ttl, is_manual, may_end_early): OptionsRow) -> PyResult<LeaseOptions> {
    Ok(LeaseOptions::new(seconds(ttl)?).manual(is_manual).may_end_early(may_end_early))
}

fn op((kind, key, value, number): OpRow<'_>) -> PyResult<Op> {
    let value = Bytes::copy_from_slice(value.as_bytes());
    Ok(match kind.as_str() {
        "get" => Op::Get { key },
        "list" => Op::List { prefix: key, start_after: String::from_utf8_lossy(&value).into(), limit: number },
        "put-keeping-lease" => Op::PutKeepingLease { key, value },
        "put" => Op::Put { key, value, lease: number },
        "delete" => Op::Delete { key },
        "delete-prefix" => Op::DeletePrefix { prefix: key },
        "if-revision" => Op::IfRevision { key, revision: number },
        "if-exists" => Op::IfExists { key },
        "if-value" => Op::IfValue { key, value },
        "if-lease" => Op::IfLease { lease: number },
        _ => return Err(PyValueError::new_err(format!("unknown op: {kind}"))),
    })
}

fn answer(py: Python<'_>, answer: KvResponse) -> AnswerRow<'_> {
    let row = |item: Item| {
        let value = PyBytes::new(py, &item.value);
        (item.key, value, item.revision, item.created, item.lease, item.is_lock, item.is_deleted)
    };
    (answer.revision, answer.items.into_iter().map(row).collect())
}
