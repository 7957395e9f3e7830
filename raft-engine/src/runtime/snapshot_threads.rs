//! The `raft-snapshot` threads. Each unfinished snapshot gets a dedicated thread, up to a limit, so that a slow or
//! blocked callback in one group does not keep the other groups from taking snapshots and freeing their logs.
//!
//! A group stays on its thread until it has neither a snapshot nor a queued task. Its tasks therefore run in order, and
//! the application sees a single thread from the first step of a snapshot to its release.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use raft_proto::types::GroupId;

use super::input::Input;
use super::snapshots::{FileReader, SendReport, Sources, Task};
use crate::os::sync::{Mutex, lock};
use crate::os::sys;

/// The maximum number of threads. It leaves room for requested and blocked snapshots beside the four automatic ones.
const MAX_THREADS: usize = 8;

/// A server's snapshot threads. They are started as needed, and joined when this value is dropped.
pub(crate) struct SnapshotThreads {
    report: SendReport,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    threads: Vec<SnapshotThread>,
    assignments: BTreeMap<GroupId, Assignment>,
    /// The thread that was most recently idle or finished a task, and is therefore the least likely to be blocked.
    responsive_thread: usize,
}

struct SnapshotThread {
    tasks: mpsc::Sender<Task>,
    handle: JoinHandle<()>,
}

/// The thread that runs a group's tasks.
struct Assignment {
    thread: usize,
    unfinished_tasks: usize,
}

impl SnapshotThreads {
    /// Starts the first thread, so that a snapshot can be written even if the process cannot start another one later.
    pub(crate) fn start(report: SendReport) -> io::Result<Self> {
        let threads = Self { report, state: Arc::default() };
        threads.add_thread(&mut lock(&threads.state))?;
        Ok(threads)
    }

    /// Queues a task on its group's thread.
    pub(crate) fn submit(&self, task: Task) {
        let group = task.group();
        let mut state = lock(&self.state);

        let thread = match (state.assignments.get(&group), &task) {
            (Some(assignment), _) => assignment.thread,
            (None, Task::Begin(..) | Task::BeginFromBackup(..)) => self.choose_thread(&mut state),
            // The group does not have a snapshot, and all of its reports have been sent.
            (None, Task::Step(_) | Task::Release(_)) => return,
            (None, Task::End(_)) => return (self.report)(Input::Released(group)),
        };

        state.assignments.entry(group).or_insert(Assignment { thread, unfinished_tasks: 0 }).unfinished_tasks += 1;
        // A thread runs until its sender is dropped.
        let _ = state.threads[thread].tasks.send(task);
    }

    /// Returns an idle thread or a new one. If there is neither, the snapshot must share a thread.
    fn choose_thread(&self, state: &mut State) -> usize {
        let is_idle = |thread: &usize| state.assignments.values().all(|assignment| assignment.thread != *thread);
        if let Some(idle) = (0..state.threads.len()).find(is_idle) {
            state.responsive_thread = idle;
        } else if state.threads.len() < MAX_THREADS && self.add_thread(state).is_ok() {
            state.responsive_thread = state.threads.len() - 1;
        }
        state.responsive_thread
    }

    fn add_thread(&self, state: &mut State) -> io::Result<()> {
        let (tasks, receiver) = mpsc::channel::<Task>();
        let (shared_state, report) = (self.state.clone(), self.report.clone());

        let handle = sys::spawn("raft-snapshot", move || {
            let mut sources = Sources::new(report, FileReader::Inline);
            for task in &receiver {
                let group = task.group();
                sources.run(task);
                lock(&shared_state).finish_task(group, sources.has_snapshot(group));
            }
        })?;

        state.threads.push(SnapshotThread { tasks, handle });
        Ok(())
    }
}

impl State {
    fn finish_task(&mut self, group: GroupId, has_snapshot: bool) {
        let assignment = self.assignments.get_mut(&group).expect("a group with an unfinished task has a thread");
        assignment.unfinished_tasks -= 1;
        self.responsive_thread = assignment.thread;

        if assignment.unfinished_tasks == 0 && !has_snapshot {
            self.assignments.remove(&group);
        }
    }
}

impl Drop for SnapshotThreads {
    fn drop(&mut self) {
        // Drop every sender before the first join, so that the threads release their snapshots concurrently.
        let threads = std::mem::take(&mut lock(&self.state).threads);
        let handles: Vec<_> = threads.into_iter().map(|thread| thread.handle).collect();

        for handle in handles {
            // A snapshot callback can drop the last handle of a server, and a thread cannot join itself.
            if handle.thread().id() != thread::current().id() {
                let _ = handle.join();
            }
        }
    }
}
