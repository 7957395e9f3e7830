//! `Reply`, the future that a coroutine awaits for a proposal.
//!
//! An `asyncio.Future` schedules a callback of the event loop to resume its task, which costs as much as the rest of a
//! proposal. [`resolve`] instead resumes a whole batch of tasks from the one callback that delivers their results.

use std::cell::Cell;

use pyo3::exceptions::asyncio::{CancelledError, InvalidStateError};
use pyo3::exceptions::{PyRuntimeError, PyStopIteration};
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyList};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::precedence;

thread_local! {
    static IS_RESUMING_SEVERAL: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is resuming several tasks, all of which are likely to propose again.
pub(crate) fn is_resuming_several() -> bool {
    IS_RESUMING_SEVERAL.get()
}

enum Outcome {
    Result(Py<PyAny>),
    Exception(Py<PyAny>),
    /// With the message of the cancellation, or `None`.
    Cancelled(Option<Py<PyAny>>),
}

/// The callback that resumes a task, and the context in which it runs.
struct Wakeup {
    callback: Py<PyAny>,
    context: Py<PyAny>,
}

impl Wakeup {
    fn run(&self, future: &Bound<'_, PyAny>) -> PyResult<()> {
        self.context.call_method1(future.py(), intern!(future.py(), "run"), (&self.callback, future)).map(drop)
    }

    fn schedule(&self, reply: &Bound<'_, Reply>) -> PyResult<()> {
        let py = reply.py();
        let (event_loop, keywords) = (reply.borrow().get_loop(py), [("context", &self.context)].into_py_dict(py)?);
        event_loop.call_method(py, intern!(py, "call_soon"), (&self.callback, reply), Some(&keywords)).map(drop)
    }
}

/// The part of the interface of `asyncio.Future` that a task needs. Only one task can await it.
#[pyclass(module = "raft_engine._native")]
pub(crate) struct Reply {
    event_loop: Py<PyAny>,
    outcome: Option<Outcome>,
    wakeup: Option<Wakeup>,
    /// Marks this class as a future, and is set while a task is about to wait for it.
    #[pyo3(get, set, name = "_asyncio_future_blocking")]
    is_blocking: bool,
}

impl Reply {
    /// Records the outcome unless there is one, and returns the wakeup that is then due.
    fn settle(&mut self, outcome: Outcome) -> Option<Wakeup> {
        self.outcome.get_or_insert(outcome);
        self.wakeup.take()
    }

    /// Like [`Reply::settle`], for a caller that may be a task. Returns whether there was no outcome yet.
    fn settle_soon(reply: &Bound<'_, Self>, outcome: Outcome) -> PyResult<bool> {
        let was_done = reply.borrow().done();
        let wakeup = reply.borrow_mut().settle(outcome);
        wakeup.map(|wakeup| wakeup.schedule(reply)).transpose()?;
        Ok(!was_done)
    }
}

#[pymethods]
impl Reply {
    #[new]
    pub(crate) fn new(event_loop: Py<PyAny>) -> Self {
        Self { event_loop, outcome: None, wakeup: None, is_blocking: false }
    }

    fn get_loop(&self, py: Python<'_>) -> Py<PyAny> {
        self.event_loop.clone_ref(py)
    }

    fn done(&self) -> bool {
        self.outcome.is_some()
    }

    fn result(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match &self.outcome {
            Some(Outcome::Result(result)) => Ok(result.clone_ref(py)),
            Some(Outcome::Exception(exception)) => Err(PyErr::from_value(exception.bind(py).clone())),
            Some(Outcome::Cancelled(Some(message))) => Err(CancelledError::new_err((message.clone_ref(py),))),
            Some(Outcome::Cancelled(None)) => Err(CancelledError::new_err(())),
            None => Err(InvalidStateError::new_err("the request has not completed")),
        }
    }

    /// Does nothing if the reply is done, like `set_exception`.
    fn set_result(reply: &Bound<'_, Self>, result: Py<PyAny>) -> PyResult<()> {
        Self::settle_soon(reply, Outcome::Result(result)).map(drop)
    }

    fn set_exception(reply: &Bound<'_, Self>, exception: Py<PyAny>) -> PyResult<()> {
        Self::settle_soon(reply, Outcome::Exception(exception)).map(drop)
    }

    #[pyo3(signature = (msg = None))]
    fn cancel(reply: &Bound<'_, Self>, msg: Option<Py<PyAny>>) -> PyResult<bool> {
        Self::settle_soon(reply, Outcome::Cancelled(msg))
    }

    #[pyo3(signature = (callback, *, context))]
    fn add_done_callback(&mut self, callback: Py<PyAny>, context: Py<PyAny>) -> PyResult<()> {
        if self.done() || self.wakeup.is_some() {
            return Err(PyRuntimeError::new_err("only one task can wait for a reply, and only until it is done"));
        }
        self.wakeup = Some(Wakeup { callback, context });
        Ok(())
    }

    fn __await__(reply: Py<Self>) -> Py<Self> {
        reply
    }

    fn __next__(mut reply: PyRefMut<'_, Self>) -> PyResult<PyRefMut<'_, Self>> {
        if reply.done() {
            return Err(PyStopIteration::new_err((reply.result(reply.py())?,)));
        }
        reply.is_blocking = true;
        Ok(reply)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.event_loop)?;
        visit.call(self.wakeup.as_ref().map(|wakeup| &wakeup.callback))?;
        visit.call(self.wakeup.as_ref().map(|wakeup| &wakeup.context))?;
        match &self.outcome {
            Some(Outcome::Result(held) | Outcome::Exception(held) | Outcome::Cancelled(Some(held))) => visit.call(held),
            Some(Outcome::Cancelled(None)) | None => Ok(()),
        }
    }

    fn __clear__(&mut self) {
        (self.outcome, self.wakeup) = (None, None);
    }
}

/// Gives each future its result unless it is done, and resumes the tasks that await a [`Reply`], in order. The caller
/// must be a callback of their event loop, and not a task.
///
/// A task that wakes up only checks its future for an exception, and gets the result from `__next__`. It is shown
/// `done`, an `asyncio.Future` with any result, for which that check is much cheaper.
#[pyfunction]
pub(crate) fn resolve(results: &Bound<'_, PyList>, done: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = results.py();
    let mut wakeups = Vec::with_capacity(results.len());
    for pair in results {
        let (future, result): (Bound<'_, PyAny>, Py<PyAny>) = pair.extract()?;
        if let Ok(reply) = future.cast_exact::<Reply>() {
            wakeups.extend(reply.borrow_mut().settle(Outcome::Result(result)).map(|wakeup| (wakeup, reply.clone())));
        } else if !future.call_method0(intern!(py, "done"))?.is_truthy()? {
            future.call_method1(intern!(py, "set_result"), (result,))?;
        }
    }

    // A task passes on `KeyboardInterrupt` and `SystemExit`. The others then resume when the event loop next runs.
    IS_RESUMING_SEVERAL.set(wakeups.len() > 1);
    let mut wakeups = wakeups.into_iter();
    let resumed = wakeups.try_for_each(|(wakeup, _)| {
        precedence::give_way(py);
        wakeup.run(done)
    });
    IS_RESUMING_SEVERAL.set(false);
    wakeups.try_for_each(|(wakeup, reply)| wakeup.schedule(&reply))?;
    resumed
}
