//! A private copy of an object's state, for reading or for running commands.

use std::io::Read;

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};
use raft_objects::{Draft, Entry, Lease, Observer, Raw, Renewal, Snapshot, Stamp, State, Table, Write};

use super::store::{ChangeRow, rows};
use super::{now, raise};

/// The fields of a [`Lease`].
type LeaseRow = (String, u64, u64, u64, u64, u64, u64);

fn row_of(Lease { table, owner, ttl, renewed, until, due, left }: Lease) -> LeaseRow {
    (table, owner, ttl, renewed, until, due, left)
}

/// A state that later commands do not affect. Writes affect only this copy, until its effects are applied to the store.
#[pyclass(module = "raft_engine._native")]
pub(crate) struct View(Draft);

impl View {
    pub(super) fn of(state: State) -> Self {
        Self(Draft::new(state, now()))
    }

    pub(super) fn state(&self) -> &State {
        self.0.state()
    }

    fn write(&mut self, write: &Write<'_>) -> PyResult<()> {
        self.0.write(write).map_err(raise)
    }

    /// Joins one part of each entry in a range, which must be MessagePack, into a MessagePack array.
    fn array(&self, table: &str, start: usize, stop: usize, part: fn(&Entry) -> &[u8]) -> PyResult<Vec<u8>> {
        let entries = Vec::from_iter(self.state().table(table).into_iter().flat_map(|table| table.range(start..stop)));
        let mut array = Vec::new();
        rmp::encode::write_array_len(&mut array, entries.len().try_into()?).map_err(std::io::Error::from)?;
        entries.into_iter().for_each(|entry| array.extend_from_slice(part(entry)));
        Ok(array)
    }
}

#[pymethods]
impl View {
    #[new]
    fn new() -> Self {
        Self::of(State::default())
    }

    #[getter]
    fn stamp(&self) -> (u64, u64, u64) {
        let Stamp { revision, log_time, wall_time } = self.state().stamp;
        (revision, log_time, wall_time)
    }

    fn only(&self, table: &str) -> Self {
        Self::of(self.state().only(table))
    }

    fn copy(&self) -> Self {
        Self::of(self.state().clone())
    }

    // ---- Reads ----

    fn count(&self, table: &str) -> usize {
        self.state().table(table).map_or(0, Table::count)
    }

    fn get(&self, table: &str, key: &[u8]) -> Option<&[u8]> {
        self.state().table(table)?.get(key).map(Entry::value)
    }

    fn at(&self, table: &str, index: usize) -> Option<(&[u8], &[u8])> {
        let entry = self.state().table(table)?.range(index..index.saturating_add(1)).next()?;
        Some((entry.key(), entry.value()))
    }

    fn rank(&self, table: &str, key: &[u8]) -> usize {
        self.state().table(table).map_or(0, |table| table.rank(key))
    }

    fn keys(&self, table: &str, start: usize, stop: usize) -> PyResult<Vec<u8>> {
        self.array(table, start, stop, Entry::key)
    }

    fn values(&self, table: &str, start: usize, stop: usize) -> PyResult<Vec<u8>> {
        self.array(table, start, stop, Entry::value)
    }

    fn changes_since<'py>(&self, py: Python<'py>, earlier: &Self, table: &str) -> Vec<ChangeRow<'py>> {
        let mut observer = Observer::of(None);
        observer.compare(table, earlier.state().table(table), self.state().table(table));
        rows(py, &observer.changes)
    }

    fn deadline(&self) -> (Option<u64>, Option<u64>) {
        self.state().deadline().into()
    }

    fn digest(&self) -> Vec<u8> {
        self.state().digest().into()
    }

    fn snapshot(&self) -> PyResult<Vec<u8>> {
        let mut bytes = Vec::new();
        Snapshot::new(self.state().clone()).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[staticmethod]
    fn restore(snapshot: &[u8]) -> PyResult<Option<Self>> {
        let state = snapshot.strip_prefix(&raft_objects::MAGIC).map(|rest| State::restore(rest, now()));
        Ok(state.transpose().map_err(raise)?.map(Self::of))
    }

    // ---- Leases ----

    fn lease(&self, token: u64) -> Option<LeaseRow> {
        self.state().lease(token).map(row_of)
    }

    fn tokens(&self) -> Vec<u64> {
        self.state().leases().map(|(token, _)| token).collect()
    }

    fn put_lease(&mut self, token: u64, row: LeaseRow) {
        let (table, owner, ttl, renewed, until, due, left) = row;
        self.0.put_lease(token, &Lease { table, owner, ttl, renewed, until, due, left });
    }

    fn end_lease(&mut self, token: u64) {
        self.0.end_lease(token);
    }

    fn renew(&mut self, command: &[u8], stamp: (u64, u64, u64)) -> Option<Vec<u8>> {
        let (revision, log_time, wall_time) = stamp;
        Some(self.0.renew(&Renewal::decode(command)?, Stamp { revision, log_time, wall_time }))
    }

    fn next_expired(&mut self, log_time: u64, has_own_clock: bool) -> Option<u64> {
        self.0.next_expired(log_time, has_own_clock.then(now))
    }

    // ---- Writes ----

    fn put(&mut self, table: &str, key: &[u8], value: &[u8]) -> PyResult<()> {
        self.write(&Write::Put { table, key: Raw(key), value: Raw(value) })
    }

    fn put_sorted(&mut self, table: &str, key: &[u8], value: &[u8]) -> PyResult<()> {
        self.write(&Write::PutSorted { table, key: Raw(key), value: Raw(value) })
    }

    fn remove(&mut self, table: &str, key: &[u8]) -> PyResult<()> {
        self.write(&Write::Remove { table, key: Raw(key) })
    }

    fn splice(&mut self, table: &str, start: usize, stop: usize, values: Vec<Bound<'_, PyBytes>>) -> PyResult<()> {
        let values = values.iter().map(|value| Raw(value.as_bytes())).collect();
        self.write(&Write::Splice { table, start, stop, values })
    }

    fn clear(&mut self, table: &str) -> PyResult<()> {
        self.write(&Write::Clear { table })
    }

    fn expect_same_state(&mut self) -> PyResult<()> {
        self.write(&Write::Expect { digest: self.state().digest() })
    }

    fn writes<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        let row = |write| match write {
            Write::Put { table, key, value } | Write::PutSorted { table, key, value } => {
                (table, "put", key.0, value.0).into_pyobject(py)
            }
            Write::Remove { table, key } => (table, "remove", key.0).into_pyobject(py),
            Write::Splice { table, start, stop, values } => {
                (table, "splice", start, stop, Vec::from_iter(values.iter().map(|raw| raw.0))).into_pyobject(py)
            }
            Write::Clear { table } => (table, "clear").into_pyobject(py),
            Write::Expect { .. } => ("", "expect").into_pyobject(py),
        };
        Write::all_in(&self.0.pending()).map_err(raise)?.into_iter().map(row).collect()
    }

    fn commit<'py>(&mut self, py: Python<'py>, stamp: Option<(u64, u64, u64)>) -> Bound<'py, PyBytes> {
        let stamp = stamp.map(|(revision, log_time, wall_time)| Stamp { revision, log_time, wall_time });
        PyBytes::new(py, self.0.commit(stamp))
    }

    fn roll_back(&mut self) {
        self.0.roll_back();
    }
}
