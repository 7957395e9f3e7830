//! A thread that runs work in the order of its submission, and reports each result.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;

use raft_proto::types::{DiskDone, DiskError, DiskWork, DiskWorkId};

use super::Report;
use crate::os::sync::{lock, wait};
use crate::os::sys;

/// The thread and its queue. Dropping it finishes the submitted work and ends the thread.
pub(super) struct IoQueue {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<(DiskWorkId, DiskWork)>,
    is_asleep: bool,
    is_closing: bool,
}

impl IoQueue {
    pub(super) fn start(
        name: &'static str,
        report: Report,
        mut carry_out: impl FnMut(DiskWork) -> Result<DiskDone, DiskError> + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let for_thread = shared.clone();
        let thread = sys::spawn(name, move || {
            while let Some((id, work)) = for_thread.next() {
                report((id, carry_out(work)));
            }
        })?;
        Ok(Self { shared, thread: Some(thread) })
    }

    pub(super) fn submit(&self, id: DiskWorkId, work: DiskWork) {
        self.shared.push(id, work);
    }
}

impl Shared {
    fn push(&self, id: DiskWorkId, work: DiskWork) {
        let must_wake = {
            let mut state = lock(&self.state);
            state.queue.push_back((id, work));
            std::mem::take(&mut state.is_asleep)
        };
        if must_wake {
            self.changed.notify_one();
        }
    }

    fn next(&self) -> Option<(DiskWorkId, DiskWork)> {
        let mut state = lock(&self.state);
        loop {
            if let Some(next) = state.queue.pop_front() {
                return Some(next);
            }
            if state.is_closing {
                return None;
            }
            state.is_asleep = true;
            state = wait(&self.changed, state, None);
            state.is_asleep = false;
        }
    }
}

impl Drop for IoQueue {
    fn drop(&mut self) {
        lock(&self.shared.state).is_closing = true;
        self.shared.changed.notify_one();
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, that is a defect. At this point it can no longer be reported.
            let _ = thread.join();
        }
    }
}
