//! The client of `raft-coordination`. Every call waits without the interpreter.

use std::mem::ManuallyDrop;

use bytes::Bytes;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raft_coordination::{Answer, Client as Engine, Error, Item, Settings, Step, Terms};

use crate::change::{duration, seconds};
use crate::error;
use crate::process::Process;

/// A step's kind, key, value, and its revision or lease.
type StepRow<'py> = (String, String, Bound<'py, PyBytes>, u64);

/// A lease's time in seconds, whether it is manual, and whether it may end early.
type TermsRow = (f64, bool, bool);

/// A revision, and the fields of each `raft_engine.coordination.Item`.
type AnswerRow<'py> = (u64, Vec<(String, Bound<'py, PyBytes>, u64, u64, u64, bool, bool)>);

/// A member, or a connection to the members.
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct Client {
    client: ManuallyDrop<Engine>,
    process: Process,
}

impl Client {
    pub(crate) fn new(client: Engine) -> Self {
        Self { client: ManuallyDrop::new(client), process: Process::current() }
    }

    fn ask<R: Send>(&self, py: Python<'_>, request: impl FnOnce(&Engine) -> Result<R, Error> + Send) -> PyResult<R> {
        self.process.check()?;
        py.detach(|| request(&self.client)).map_err(error::coordination)
    }
}

#[pymethods]
impl Client {
    #[staticmethod]
    fn connect(py: Python<'_>, cluster: &str, addresses: Vec<String>, words: Vec<(String, String)>) -> PyResult<Self> {
        let settings = settings(&words)?;
        py.detach(|| Engine::connect(cluster, &addresses, &settings)).map(Self::new).map_err(error::coordination)
    }

    fn transact<'py>(
        &self,
        py: Python<'py>,
        rows: Vec<StepRow<'py>>,
        timeout: Option<f64>,
    ) -> PyResult<AnswerRow<'py>> {
        let steps = rows.into_iter().map(step).collect::<PyResult<Vec<_>>>()?;
        let timeout = duration(timeout)?;
        Ok(answer(py, self.ask(py, |client| client.transact(&steps, timeout))?))
    }

    fn changes<'py>(&self, py: Python<'py>, prefix: &str, after: u64, timeout: f64) -> PyResult<AnswerRow<'py>> {
        let timeout = seconds(timeout)?;
        Ok(answer(py, self.ask(py, |client| client.changes(prefix, after, timeout))?))
    }

    fn grant(&self, py: Python<'_>, row: TermsRow, timeout: Option<f64>) -> PyResult<u64> {
        let (terms, timeout) = (terms(row)?, duration(timeout)?);
        self.ask(py, |client| client.grant(terms, timeout))
    }

    fn acquire(
        &self,
        py: Python<'_>,
        name: &str,
        value: &[u8],
        row: TermsRow,
        waits: bool,
        timeout: f64,
    ) -> PyResult<u64> {
        let (terms, timeout) = (terms(row)?, seconds(timeout)?);
        self.ask(py, |client| match waits {
            true => client.acquire(name, value, terms, timeout),
            false => client.try_acquire(name, value, terms, timeout),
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

    /// It keeps the interpreter: to wait for it again would make the answer old.
    fn remaining(&self, lease: u64) -> PyResult<f64> {
        self.process.check()?;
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

    fn listen_address(&self) -> Option<String> {
        self.client.listen_address().map(|address| address.to_string())
    }

    fn close(&self, py: Python<'_>) {
        py.detach(|| self.client.close());
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        if !self.process.is_forked() {
            // SAFETY: the client is dropped once, here, and is not used afterwards.
            unsafe { ManuallyDrop::drop(&mut self.client) };
        }
    }
}

pub(crate) fn settings(words: &[(String, String)]) -> PyResult<Settings> {
    let mut settings = Settings::default();
    for (name, value) in words {
        settings.set(name, value).map_err(error::coordination)?;
    }
    Ok(settings)
}

fn terms((ttl, is_manual, may_end_early): TermsRow) -> PyResult<Terms> {
    Ok(Terms::new(seconds(ttl)?).manual(is_manual).may_end_early(may_end_early))
}

fn step((kind, key, value, number): StepRow<'_>) -> PyResult<Step> {
    let value = Bytes::copy_from_slice(value.as_bytes());
    Ok(match kind.as_str() {
        "get" => Step::Get { key },
        "list" => Step::List { prefix: key },
        "put" => Step::Put { key, value, lease: number },
        "delete" => Step::Delete { key },
        "delete-prefix" => Step::DeletePrefix { prefix: key },
        "if-revision" => Step::IfRevision { key, revision: number },
        "if-exists" => Step::IfExists { key },
        "if-value" => Step::IfValue { key, value },
        "if-lease" => Step::IfLease { lease: number },
        _ => return Err(PyValueError::new_err(format!("unknown step: {kind}"))),
    })
}

fn answer(py: Python<'_>, answer: Answer) -> AnswerRow<'_> {
    let row = |item: Item| {
        let value = PyBytes::new(py, &item.value);
        (item.key, value, item.revision, item.created, item.lease, item.is_office, item.is_deleted)
    };
    (answer.revision, answer.items.into_iter().map(row).collect())
}
