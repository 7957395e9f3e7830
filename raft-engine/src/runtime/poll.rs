//! Poll mode, in which the application fetches state machine tasks instead of receiving callbacks. It is intended for
//! languages whose runtimes cannot easily be called from other threads.
//!
//! The polling thread runs the dispatcher until a task needs the application, so no engine thread waits for the
//! application and each task crosses threads only once. Only one task is outstanding at a time, but completions
//! produced by the event loop do not wait for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raft_proto::apply::Completion;
use raft_proto::endpoint::HostEvent as Event;
use raft_proto::types::{GroupId, Time};

use super::dispatch::{Closing, Dispatcher, Step};
use super::host::Ready;
use super::shared::Shared;
use super::signal::{Reason, Signal};
use super::work::Work;
use crate::callback::caught;
use crate::machine::task::{Task, TaskResult};
use crate::os::sync::{Condvar, Mutex, MutexGuard, lock, wait};

/// How long closing the server waits for the outstanding task. A later result has no effect.
const CLOSE_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// An item returned by [`Server::poll`](crate::Server::poll).
#[non_exhaustive]
pub enum Polled {
    /// A task for a group's state machine.
    Task(PendingTask),
    /// Requests to a group have completed, as in [`StateMachine::completed`](crate::StateMachine::completed).
    Completions(GroupId, Vec<Completion>),
    /// A group event, as in [`StateMachine::event`](crate::StateMachine::event).
    Event(GroupId, Event),
    /// The server was closed, or the group was stopped or deleted. This is the group's last item unless it is
    /// restarted.
    End(GroupId),
}

/// A task that the application must complete. The server issues no other task until then, and dropping the task counts
/// as a failure. It can be used from any thread, even after the server is closed.
pub struct PendingTask {
    group: GroupId,
    /// `None` once the task is completed.
    server: Option<(Arc<Poller>, Arc<Shared>)>,
}

/// Manages a server's poll-mode groups.
pub(crate) struct Poller {
    /// Locked before `state`, and never held while the application runs a task. `None` once the server is closed.
    dispatcher: Mutex<Option<Dispatcher>>,
    state: Mutex<State>,
    changed: Condvar,
    signal: Arc<Signal>,
}

#[derive(Default)]
struct State {
    work: VecDeque<Work>,
    ready: VecDeque<Ready>,
    /// Whether a thread is running the dispatcher, or a task is ready or outstanding.
    is_busy: bool,
    /// Once set, no new work starts.
    is_closing: bool,
    /// Once set, no more items become ready.
    is_ended: bool,
    /// The number of threads waiting on `changed`.
    waiting: usize,
}

impl State {
    fn can_work(&self) -> bool {
        !self.is_busy && !self.is_closing && !self.work.is_empty()
    }

    fn add(&mut self, ready: Vec<Ready>, shared: &Shared) {
        for ready in &ready {
            if let Ready::Completions(_, completions) = ready {
                shared.will_deliver(completions.len());
            }
        }
        self.ready.extend(ready);
    }
}

impl Poller {
    pub(crate) fn new(dispatcher: Dispatcher, signal: Arc<Signal>) -> Self {
        Self { dispatcher: Mutex::new(Some(dispatcher)), state: Mutex::default(), changed: Condvar::new(), signal }
    }

    /// Appends work from the event loop, in order.
    pub(crate) fn push(&self, work: impl IntoIterator<Item = Work>) {
        let mut state = lock(&self.state);
        for work in work {
            match work {
                Work::Complete { group, completions } => state.ready.push_back(Ready::Completions(group, completions)),
                other => state.work.push_back(other),
            }
        }
        self.announce(state);
    }

    /// Updates the descriptor and wakes waiting threads to reflect the current state.
    fn announce(&self, state: MutexGuard<'_, State>) {
        let has_work = state.can_work() || !state.ready.is_empty();
        self.signal.set(Reason::Poll, has_work);
        if state.waiting > 0 && (has_work || state.is_closing) {
            drop(state);
            self.changed.notify_all();
        }
    }

    fn wait_until<'a>(&self, mut state: MutexGuard<'a, State>, left: Duration) -> MutexGuard<'a, State> {
        state.waiting += 1;
        state = wait(&self.changed, state, Some(left));
        state.waiting -= 1;
        state
    }

    /// Returns the next item for the application, or `None` if the deadline passes first.
    ///
    /// # Errors
    /// The server is closed, and the application has consumed all items.
    pub(crate) fn next(self: &Arc<Self>, shared: &Arc<Shared>, deadline: Time) -> Result<Option<Polled>, Closing> {
        let mut state = lock(&self.state);
        loop {
            if let Some(ready) = state.ready.pop_front() {
                self.announce(state);
                return Ok(Some(self.hand_to_application(ready, shared)));
            }

            if state.can_work() {
                state.is_busy = true;
                drop(state);
                state = self.run(shared, |_| None);
                continue;
            }

            let left = deadline.since(shared.clock.now());
            if state.is_ended || left.is_zero() {
                let is_ended = state.is_ended;
                self.announce(state);
                return if is_ended { Err(Closing) } else { Ok(None) };
            }

            self.signal.set(Reason::Poll, false);
            state = self.wait_until(state, left);
        }
    }

    fn hand_to_application(self: &Arc<Self>, ready: Ready, shared: &Arc<Shared>) -> Polled {
        match ready {
            Ready::Task(group) => Polled::Task(PendingTask { group, server: Some((self.clone(), shared.clone())) }),
            Ready::Completions(group, completions) => {
                shared.has_delivered(completions.len());
                if shared.is_short() {
                    shared.inbox.wake();
                }
                Polled::Completions(group, completions)
            }
            Ready::Event(group, event) => Polled::Event(group, event),
            Ready::End(group) => Polled::End(group),
        }
    }

    /// Runs `first`, which returns the group that it affected, and then processes work until a task needs the
    /// application. Only the thread responsible for `is_busy` may call this.
    fn run(&self, shared: &Shared, first: impl FnOnce(&mut Dispatcher) -> Option<GroupId>) -> MutexGuard<'_, State> {
        let mut locked = lock(&self.dispatcher);
        let Some(dispatcher) = locked.as_mut() else { return lock(&self.state) };

        let mut ready = Vec::new();
        let stepped = caught(|| {
            if let Some(group) = first(dispatcher) {
                dispatcher.end_turn_if_idle(group, shared);
                take_ready(dispatcher, group, &mut ready);
            }

            // Work stays queued until this thread holds the dispatcher, so that a concurrent close finds it.
            let mut state = lock(&self.state);
            if state.is_closing {
                return;
            }
            let work = std::mem::take(&mut state.work);
            drop(state);

            dispatcher.accept(work, shared);
            while let Some(group) = dispatcher.next_group(shared.clock.now(), shared) {
                let step = dispatcher.step(group, shared);
                dispatcher.end_turn_if_idle(group, shared);
                take_ready(dispatcher, group, &mut ready);
                if step == Step::Task {
                    return ready.push(Ready::Task(group));
                }
            }
        });

        stepped.unwrap_or_else(|defect| dispatcher.stop(&defect, shared));
        dispatcher.notify_loop(shared);

        let mut state = lock(&self.state);
        ready.pop_if(|last| state.is_closing && matches!(last, Ready::Task(_)));
        state.is_busy = matches!(ready.last(), Some(Ready::Task(_)));
        state.add(ready, shared);
        if state.is_closing {
            self.changed.notify_all();
        }
        state
    }

    /// Stops issuing tasks, and waits briefly for the outstanding task so that its requests can complete normally.
    pub(crate) fn begin_close(&self, shared: &Shared) {
        let deadline = shared.clock.now() + CLOSE_GRACE_PERIOD;
        let mut state = lock(&self.state);
        state.is_closing = true;
        if let Some(untaken) = state.ready.iter().position(|ready| matches!(ready, Ready::Task(_))) {
            state.ready.remove(untaken);
            state.is_busy = false;
        }

        while state.is_busy && shared.clock.now() < deadline {
            state = self.wait_until(state, deadline.since(shared.clock.now()));
        }
    }

    /// Completes all requests after the loop has exited. The completions and each group's `End` item remain available
    /// for the application to poll.
    pub(crate) fn close(&self, shared: &Shared) {
        let Some(mut dispatcher) = lock(&self.dispatcher).take() else { return };
        let left = std::mem::take(&mut lock(&self.state).work);
        let closed = caught(|| dispatcher.close(left, shared));

        let mut state = lock(&self.state);
        state.add(std::mem::take(&mut dispatcher.ended), shared);
        dispatcher.machines.for_each_mut(|group, machine| {
            state.add(machine.take_ready(), shared);
            state.ready.push_back(Ready::End(group));
        });
        state.is_ended = true;
        self.announce(state);
        debug_assert_eq!(closed, Ok(()));
    }
}

/// Appends the items that a group has produced for the application to `ready`.
fn take_ready(dispatcher: &mut Dispatcher, group: GroupId, ready: &mut Vec<Ready>) {
    ready.append(&mut dispatcher.ended);
    if let Some(machine) = dispatcher.machines.get_mut(&group) {
        ready.append(&mut machine.take_ready());
    }
}

impl PendingTask {
    /// Returns the group whose state machine must run the task.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Gives `access` the task so that it can copy the commands, set their results or read the snapshot. This can be
    /// called repeatedly. Returns `None` if the server is closed.
    ///
    /// Closing the server waits for `access` to return, so do not run the state machine inside it.
    pub fn with<R>(&self, access: impl FnOnce(Task<'_>) -> R) -> Option<R> {
        let mut dispatcher = lock(&self.server.as_ref()?.0.dispatcher);
        let (task, _) = dispatcher.as_mut()?.machines.get_mut(&self.group)?.task(usize::MAX)?;
        Some(access(task))
    }

    /// Completes the task. This has no effect if the server is closed.
    ///
    /// If a batch is [applied](TaskResult::Changed), no completions are generated for the commands in
    /// [`ApplyBatch::tags`](crate::ApplyBatch::tags), because the application already has their results.
    pub fn complete(mut self, result: TaskResult) {
        self.end(result);
    }

    fn end(&mut self, result: TaskResult) {
        let Some((poller, shared)) = self.server.take().filter(|(_, shared)| shared.check_process().is_ok()) else {
            return;
        };
        let state = poller.run(&shared, |dispatcher| {
            dispatcher.machines.get_mut(&self.group)?.complete(result, &mut dispatcher.resources, &shared);
            Some(self.group)
        });
        poller.announce(state);
    }
}

impl Drop for PendingTask {
    fn drop(&mut self) {
        if self.server.is_some() {
            self.end(TaskResult::failed("the application dropped a task without a result"));
        }
    }
}
