//! The snapshot reader passed to `restore`. It is borrowed from the engine for the duration of that call.

use std::io::{self, Read};
use std::ptr::NonNull;
use std::sync::{Mutex, MutexGuard, PoisonError};

use pyo3::exceptions::{PyOSError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyBytes;

/// A snapshot on the local disk. Reading it fails after `restore` has returned.
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct SnapshotReader {
    lent: Mutex<Option<Lent>>,
    #[pyo3(get)]
    revision: u64,
    #[pyo3(get)]
    term: u64,
    #[pyo3(get)]
    version: u32,
}

struct Lent(NonNull<raft_engine::SnapshotReader>);

// SAFETY: the engine's reader is `Send`, and the enclosing mutex restricts access to one thread at a time.
unsafe impl Send for Lent {}

const _: fn() = || {
    fn is_send<T: Send>() {}
    is_send::<raft_engine::SnapshotReader>();
};

impl SnapshotReader {
    fn lock(&self) -> MutexGuard<'_, Option<Lent>> {
        self.lent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Uses the engine's reader without the GIL.
    fn with<R: Send>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&mut raft_engine::SnapshotReader) -> io::Result<R> + Send,
    ) -> PyResult<R> {
        let result = py.detach(|| {
            let lent = self.lock();
            let lent = lent.as_ref()?;
            // SAFETY: the pointer is used only under this lock, and `lend` clears it before it becomes invalid.
            Some(call(unsafe { &mut *lent.0.as_ptr() }))
        });

        match result {
            Some(result) => result.map_err(|error| PyOSError::new_err(error.to_string())),
            None => Err(PyValueError::new_err("the snapshot can no longer be read: `restore` has returned")),
        }
    }
}

/// Lends the engine's reader to Python for as long as `call` runs.
pub(crate) fn lend<R>(
    py: Python<'_>,
    reader: &mut raft_engine::SnapshotReader,
    call: impl FnOnce(&Bound<'_, SnapshotReader>) -> PyResult<R>,
) -> PyResult<R> {
    let (revision, term, version) = (reader.revision(), reader.term(), reader.version());
    let lent = Mutex::new(Some(Lent(NonNull::from(reader))));
    let object = Bound::new(py, SnapshotReader { lent, revision, term, version })?;

    /// Revokes Python's access to the reader, even if `call` panics.
    struct Loan<'a, 'py>(&'a Bound<'py, SnapshotReader>);
    impl Drop for Loan<'_, '_> {
        fn drop(&mut self) {
            // This cannot deadlock, because a reading thread never waits for the interpreter while it holds the lock.
            *self.0.get().lock() = None;
        }
    }

    let _loan = Loan(&object);
    call(&object)
}

#[pymethods]
impl SnapshotReader {
    /// Reads up to `size` bytes. The result is empty only at the end of the snapshot.
    fn read<'py>(&self, py: Python<'py>, size: usize) -> PyResult<Bound<'py, PyBytes>> {
        let bytes = self.with(py, |reader| {
            let mut buffer = vec![0; size];
            let count = reader.read(&mut buffer)?;
            buffer.truncate(count);
            Ok(buffer)
        })?;
        Ok(PyBytes::new(py, &bytes))
    }

    /// Starts reading again from the first byte.
    fn rewind(&self, py: Python<'_>) -> PyResult<()> {
        self.with(py, raft_engine::SnapshotReader::rewind)
    }
}
