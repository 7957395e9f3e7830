//! Gathers the proposals that coroutines make during one iteration of their event loop, so that they share a call to
//! the engine and a timer.

use std::thread::{self, ThreadId};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyFloat, PyInt};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::reply::{Reply, is_resuming_several};

/// A batch is submitted as soon as it has this many proposals, so that the engine can process them while the event loop
/// produces more. The limit is high because every batch costs a log write on each server.
const MAX_PROPOSALS: usize = 512;

/// The limit in a group that evaluates, where a command costs several times as much. It also applies to proposals with
/// a timeout, which the engine can reject in time only if it sees earlier batches complete.
const MAX_SMALL_PROPOSALS: usize = 128;

/// Proposals can share a batch if their timeouts differ by less than this many seconds.
const TIMEOUT_TOLERANCE: f64 = 0.0001;

/// The proposals that one thread has deferred.
struct Batch {
    thread: ThreadId,
    event_loop: Py<PyAny>,
    proposer: Py<PyAny>,
    timeout: Py<PyAny>,
    commands: Vec<Py<PyAny>>,
    replies: Vec<Py<Reply>>,
}

/// Returns a timeout in seconds, unless it is `None` or invalid.
fn seconds(timeout: &Bound<'_, PyAny>) -> Option<f64> {
    (timeout.is_instance_of::<PyFloat>() || timeout.is_instance_of::<PyInt>()).then(|| timeout.extract().ok())?
}

impl Batch {
    /// Returns whether a proposal can join this batch. If the timeouts differ slightly, the longer one applies.
    fn accepts(
        &mut self,
        event_loop: &Bound<'_, PyAny>,
        proposer: &Bound<'_, PyAny>,
        timeout: &Bound<'_, PyAny>,
    ) -> bool {
        if !event_loop.is(&self.event_loop) || !proposer.is(&self.proposer) {
            return false;
        }
        if timeout.is(&self.timeout) {
            return true;
        }

        let (Some(own), Some(other)) = (seconds(self.timeout.bind(timeout.py())), seconds(timeout)) else {
            return false;
        };
        let is_near = own == other || other > 0.0 && (other - own).abs() < TIMEOUT_TOLERANCE;
        if is_near && other > own {
            self.timeout = timeout.clone().unbind();
        }
        is_near
    }
}

/// The deferred proposals of one group.
#[pyclass(module = "raft_engine._native")]
pub(crate) struct Gatherer {
    /// Like `asyncio.get_running_loop`, but slower, and with a better error.
    running_loop: Py<PyAny>,
    /// The requests in the engine. While there are none, a lone task's proposal is submitted immediately.
    pending: Py<PyAny>,
    /// Receives the event loop, the proposer, the timeout, the commands and the replies of each batch.
    submit: Py<PyAny>,
    evaluates: bool,
    batches: Vec<Batch>,
}

impl Gatherer {
    fn running_loop<'py>(gatherer: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        static GET: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let py = gatherer.py();
        GET.import(py, "asyncio", "get_running_loop")?.call0().or_else(|_| {
            let explain = gatherer.borrow().running_loop.bind(py).clone();
            explain.call0()
        })
    }

    fn own_batch(&self) -> Option<usize> {
        let thread = thread::current().id();
        self.batches.iter().position(|batch| batch.thread == thread)
    }
}

// No method calls Python while it has borrowed the gatherer, because another thread could then take the GIL.
#[pymethods]
impl Gatherer {
    #[new]
    #[pyo3(signature = (running_loop, pending, submit, evaluates = false))]
    fn new(running_loop: Py<PyAny>, pending: Py<PyAny>, submit: Py<PyAny>, evaluates: bool) -> Self {
        Self { running_loop, pending, submit, evaluates, batches: Vec::new() }
    }

    /// Proposes a command on behalf of a coroutine.
    fn propose<'py>(
        gatherer: &Bound<'py, Self>,
        proposer: Bound<'py, PyAny>,
        data: Bound<'py, PyAny>,
        timeout: Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, Reply>> {
        let py = gatherer.py();
        let event_loop = Self::running_loop(gatherer)?;
        let reply = Bound::new(py, Reply::new(event_loop.clone().unbind()))?;
        // Other buffers could be modified before a deferred submission.
        let mut is_due = !data.is_exact_instance_of::<PyBytes>();

        let mut this = gatherer.borrow_mut();
        let at = match this.own_batch() {
            Some(at) if this.batches[at].accepts(&event_loop, &proposer, &timeout) => at,
            _ => {
                let pending = this.pending.bind(py).clone();
                drop(this);
                Self::flush(gatherer)?;
                // A first proposal that went ahead of the others would occupy a log write by itself.
                let is_alone = !pending.is_truthy()? && !is_resuming_several();
                is_due |= is_alone || !timeout.is_none() && seconds(&timeout).is_none();
                if !is_due {
                    event_loop.call_method1(intern!(py, "call_soon"), (gatherer.getattr(intern!(py, "flush"))?,))?;
                }

                this = gatherer.borrow_mut();
                let [event_loop, proposer, timeout] = [event_loop, proposer, timeout].map(Bound::unbind);
                let (thread, commands, replies) = (thread::current().id(), Vec::new(), Vec::new());
                this.batches.push(Batch { thread, event_loop, proposer, timeout, commands, replies });
                this.batches.len() - 1
            }
        };

        let (evaluates, batch) = (this.evaluates, &mut this.batches[at]);
        let max_proposals = if evaluates || !batch.timeout.is_none(py) { MAX_SMALL_PROPOSALS } else { MAX_PROPOSALS };
        batch.commands.push(data.unbind());
        batch.replies.push(reply.clone().unbind());
        is_due |= batch.replies.len() >= max_proposals;
        drop(this);
        if is_due {
            Self::flush(gatherer)?;
        }
        Ok(reply)
    }

    /// Submits the proposals that this thread has deferred.
    fn flush(gatherer: &Bound<'_, Self>) -> PyResult<()> {
        let mut this = gatherer.borrow_mut();
        let Some(batch) = this.own_batch().map(|at| this.batches.swap_remove(at)) else { return Ok(()) };
        let submit = this.submit.bind(gatherer.py()).clone();
        drop(this);
        submit.call1((batch.event_loop, batch.proposer, batch.timeout, batch.commands, batch.replies)).map(drop)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        [&self.running_loop, &self.pending, &self.submit].into_iter().try_for_each(|held| visit.call(held))?;
        for Batch { event_loop, proposer, timeout, commands, replies, .. } in &self.batches {
            [event_loop, proposer, timeout].into_iter().chain(commands).try_for_each(|held| visit.call(held))?;
            replies.iter().try_for_each(|reply| visit.call(reply))?;
        }
        Ok(())
    }
}
