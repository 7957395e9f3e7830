//! The current state of an object, which the engine's threads and Python share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};
use raft_objects::{Change, Entry, Observer, Stamp, State};

use super::view::View;
use super::{now, raise};

/// A table, a key, and the old and the new value.
pub(super) type ChangeRow<'py> =
    (Bound<'py, PyString>, Bound<'py, PyBytes>, Option<Bound<'py, PyBytes>>, Option<Bound<'py, PyBytes>>);

/// Returns the key that changed, which is empty if the table does not report its entries.
pub(super) fn key_of(change: &Change) -> &[u8] {
    change.new.as_ref().or(change.old.as_ref()).map_or(&[], Entry::key)
}

pub(super) fn rows<'py>(py: Python<'py>, changes: &[Change]) -> Vec<ChangeRow<'py>> {
    let value = |entry: &Option<Entry>| entry.as_ref().map(|entry| PyBytes::new(py, entry.value()));
    let row =
        |it: &Change| (PyString::new(py, &it.table), PyBytes::new(py, key_of(it)), value(&it.old), value(&it.new));
    changes.iter().map(row).collect()
}

#[derive(Default)]
pub(super) struct Current {
    pub(super) state: State,
    /// The tables whose changes Python wants to know of.
    pub(super) watched: BTreeSet<String>,
    /// As of the last evaluation on a server.
    pub(super) circumstances: Option<(u64, bool, usize)>,
}

impl Current {
    pub(super) fn replace(&mut self, state: State, reports_all: bool) -> Vec<Change> {
        let mut observer = Observer::of((!reports_all).then_some(&self.watched));
        self.state.replace(state, &mut observer);
        observer.changes
    }
}

/// The state after the last effect. No thread waits for the interpreter while it has the lock.
#[derive(Clone, Default)]
#[pyclass(frozen, from_py_object, module = "raft_engine._native")]
pub(crate) struct Store(Arc<Mutex<Current>>);

impl Store {
    pub(super) fn lock(&self) -> MutexGuard<'_, Current> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `use_it` with the lock, and releases the GIL if it has to wait for that.
    fn with<R: Send>(&self, py: Python<'_>, use_it: impl FnOnce(&mut Current) -> R + Send) -> R {
        match self.0.try_lock() {
            Ok(mut current) => use_it(&mut current),
            Err(_) => py.detach(|| use_it(&mut self.lock())),
        }
    }
}

#[pymethods]
impl Store {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    fn view(&self, py: Python<'_>) -> View {
        View::of(self.with(py, |current| current.state.clone()))
    }

    #[getter]
    fn circumstances(&self, py: Python<'_>) -> Option<(u64, bool, usize)> {
        self.with(py, |current| current.circumstances)
    }

    fn set_watched(&self, py: Python<'_>, table: &str, is_watched: bool) {
        self.with(
            py,
            |current| if is_watched { current.watched.insert(table.into()) } else { current.watched.remove(table) },
        );
    }

    fn apply<'py>(
        &self,
        py: Python<'py>,
        effect: &[u8],
        stamp: (u64, u64, u64),
        reports_all: bool,
    ) -> PyResult<Vec<ChangeRow<'py>>> {
        let (revision, log_time, wall_time) = stamp;
        let changes = self.with(py, |Current { state, watched, .. }| {
            let mut observer = Observer::of((!reports_all).then_some(&*watched));
            state
                .apply(effect, Stamp { revision, log_time, wall_time }, now(), &mut observer)
                .map(|()| observer.changes)
        });
        Ok(rows(py, &changes.map_err(raise)?))
    }

    fn replace<'py>(&self, py: Python<'py>, view: &View, reports_all: bool) -> Vec<ChangeRow<'py>> {
        let state = view.state().clone();
        rows(py, &self.with(py, |current| current.replace(state, reports_all)))
    }
}
