//! The pool of `raft-snapshot` threads. Any idle thread runs the next task of any group, so a slow or blocked callback
//! occupies only its own thread, and the other groups can still take snapshots and free their logs. The tasks of one
//! group run in order, one at a time.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use raft_proto::types::GroupId;

use super::input::Input;
use super::snapshots::{FileReader, SendReport, Sources, Task};
use crate::os::sync::{Condvar, Mutex, lock, wait};
use crate::os::sys;

/// The maximum number of threads. It leaves room for requested and blocked snapshots beside the four automatic ones.
const MAX_THREADS: usize = 8;

/// A server's snapshot threads. They are started as needed, and joined when this value is dropped.
pub(crate) struct SnapshotThreads {
    report: SendReport,
    pool: Arc<Pool>,
}

#[derive(Default)]
struct Pool {
    state: Mutex<State>,
    /// Notified when a group becomes ready or the pool closes.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The groups that have a snapshot or an unfinished task.
    groups: BTreeMap<GroupId, GroupQueue>,
    /// The groups that have a task and are waiting for a thread, in the order of their turns.
    ready: VecDeque<GroupId>,
    threads: Vec<JoinHandle<()>>,
    /// The number of threads that are running a task.
    busy_threads: usize,
    is_closing: bool,
}

struct GroupQueue {
    tasks: VecDeque<Task>,
    /// Holds the group's snapshot. `None` while a thread has taken it to run a task.
    sources: Option<Sources>,
}

impl SnapshotThreads {
    /// Starts the first thread, so that snapshots can be written even if the process cannot start another one later.
    pub(crate) fn start(report: SendReport) -> io::Result<Self> {
        let threads = Self { report, pool: Arc::default() };
        threads.add_thread(&mut lock(&threads.pool.state))?;
        Ok(threads)
    }

    /// Queues a task behind the other tasks of its group.
    pub(crate) fn submit(&self, task: Task) {
        let group = task.group();
        let mut state = lock(&self.pool.state);

        if let Entry::Vacant(vacant) = state.groups.entry(group) {
            match task {
                Task::Begin(..) | Task::BeginFromBackup(..) => {
                    let sources = Sources::new(self.report.clone(), FileReader::Inline);
                    vacant.insert(GroupQueue { tasks: VecDeque::new(), sources: Some(sources) });
                }
                // The group does not have a snapshot, and all of its reports have been sent.
                Task::Step(_) | Task::Release(_) => return,
                Task::End(_) => return (self.report)(Input::Released(group)),
            }
        }
        state.push(task);

        let needed_threads = state.busy_threads + state.ready.len();
        if state.threads.len() < needed_threads.min(MAX_THREADS) {
            // If this fails, the task waits for one of the existing threads.
            let _ = self.add_thread(&mut state);
        }
        self.pool.changed.notify_one();
    }

    fn add_thread(&self, state: &mut State) -> io::Result<()> {
        let pool = self.pool.clone();
        state.threads.push(sys::spawn("raft-snapshot", move || pool.run_tasks())?);
        Ok(())
    }
}

impl Drop for SnapshotThreads {
    fn drop(&mut self) {
        let mut state = lock(&self.pool.state);
        let unfinished: Vec<_> = state.groups.keys().copied().collect();
        for group in unfinished {
            state.push(Task::Release(group));
        }
        state.is_closing = true;
        let threads = std::mem::take(&mut state.threads);
        drop(state);

        self.pool.changed.notify_all();
        for handle in threads {
            // A snapshot callback can drop the last handle of a server, and a thread cannot join itself.
            if handle.thread().id() != thread::current().id() {
                let _ = handle.join();
            }
        }
    }
}

impl Pool {
    /// Runs tasks until the pool is closing and no group is ready.
    fn run_tasks(&self) {
        let mut state = lock(&self.state);
        loop {
            if let Some((task, mut sources)) = state.start_task() {
                drop(state);
                let group = task.group();
                sources.run(task);

                state = lock(&self.state);
                state.finish_task(group, sources);
            } else if state.is_closing {
                return;
            } else {
                state = wait(&self.changed, state, None);
            }
        }
    }
}

impl State {
    fn queue(&mut self, group: GroupId) -> &mut GroupQueue {
        self.groups.get_mut(&group).expect("a group with a task has a queue")
    }

    fn push(&mut self, task: Task) {
        let group = task.group();
        let queue = self.queue(group);
        let was_idle = queue.tasks.is_empty() && queue.sources.is_some();
        queue.tasks.push_back(task);
        if was_idle {
            self.ready.push_back(group);
        }
    }

    fn start_task(&mut self) -> Option<(Task, Sources)> {
        let group = self.ready.pop_front()?;
        self.busy_threads += 1;

        let queue = self.queue(group);
        let task = queue.tasks.pop_front().expect("a ready group has a task");
        let sources = queue.sources.take().expect("no thread is running a ready group");
        Some((task, sources))
    }

    fn finish_task(&mut self, group: GroupId, sources: Sources) {
        self.busy_threads -= 1;
        let has_snapshot = sources.has_snapshot(group);
        let queue = self.queue(group);
        queue.sources = Some(sources);

        if !queue.tasks.is_empty() {
            self.ready.push_back(group);
        } else if !has_snapshot {
            self.groups.remove(&group);
        }
    }
}
