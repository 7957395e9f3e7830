//! Executes the state machine work that the event loop produces. Each group's work stays in order, and the groups that
//! have work take [turns](Turn).
//!
//! A server has two [`Dispatcher`]s. One holds the callback-based state machines, which are called by whichever thread
//! takes that dispatcher from the [`Queue`]. The other holds the groups in poll mode (`poll.rs`). With a
//! thread pool, further groups have one each (`pool.rs`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raft_proto::apply::{self, Turn};
use raft_proto::types::{Entry, GroupId, GroupMap, Time, Trim};

use super::host::Ready;
use super::input::Input;
use super::machine::{Machine, MachineResources};
use super::pool::Place;
use super::shared::Shared;
use super::signal::Signal;
use super::snapshots;
use super::work::{ApplyBudget, Work};
use super::work_queue::{Announce, Taken, WorkQueue};
use crate::callback::caught;

/// A sleeping loop is woken each time this many bytes have been applied. It does not need to know sooner, because the
/// endpoint allows four times as much to be outstanding.
const MAX_UNREPORTED_BYTES: usize = 1 << 20;

/// Under a time budget, this many commands are applied before the clock is first checked. The number doubles after each
/// check.
const FIRST_COMMANDS: usize = 16;

/// A call returns this long after it has first accepted additional work, so that a steady load cannot keep it running
/// forever.
const MAX_OVERTIME: Duration = Duration::from_millis(100);

/// The queue from the event loop to the dispatching thread.
pub(crate) type Queue = WorkQueue<Work, Box<Dispatcher>, Announcer>;

/// Who learns that a queue has work for which no thread is waiting.
pub(crate) enum Announcer {
    /// Nobody needs to, because the loop's threads look for it.
    Loop,
    /// The application, which polls a descriptor.
    Host(Arc<Signal>),
    Pool(Place),
}

impl Announcer {
    fn place(&self) -> Option<&Place> {
        if let Self::Pool(place) = self { Some(place) } else { None }
    }
}

impl Announce for Announcer {
    fn announce(&self, has_work: bool) {
        match self {
            Self::Loop => (),
            Self::Host(signal) => signal.announce(has_work),
            Self::Pool(place) => place.announce(has_work),
        }
    }
}

/// Owns a set of state machines and routes work to them.
pub(crate) struct Dispatcher {
    pub(super) resources: MachineResources,
    pub(super) machines: GroupMap<Box<Machine>>,
    /// The groups that may have work, in the order of their turns.
    scheduled: VecDeque<GroupId>,
    /// The turn of the first scheduled group.
    turn: Turn,
    /// The final items of poll-mode groups that have been stopped or deleted.
    pub(super) ended: Vec<Ready>,
    /// The number of bytes applied since the loop was last woken to learn of the progress.
    unreported_bytes: usize,
    /// Whether other dispatchers may have to wait for this one's thread.
    is_crowded: bool,
}

/// The server is closing, so no more work is dispatched.
#[derive(Debug)]
pub(crate) struct Closing;

/// The result of [`Dispatcher::step`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// The group's state machine has a task to run.
    Task,
    /// Work was processed that did not result in a task.
    Processed,
    /// There was nothing to do.
    Nothing,
}

/// Executes as much queued work as the budget allows. Returns the number of commands and other work items processed.
///
/// # Errors
/// The server is closing.
pub(crate) fn dispatch(
    shared: &Shared,
    queue: &Queue,
    budget: ApplyBudget,
    timeout: Option<Duration>,
) -> Result<usize, Closing> {
    let mut work = VecDeque::new();
    match queue.take(usize::MAX, timeout, &mut work) {
        Taken::Work(dispatcher) => Ok(execute(dispatcher, work, budget, shared, queue)),
        Taken::Nothing => Ok(0),
        Taken::Closing => Err(Closing),
    }
}

/// Executes as much of `work` as the budget allows, then returns the dispatcher and any unfinished work to the queue.
/// All callbacks are invoked from here. Returns the number of commands and other work items processed.
pub(crate) fn execute(
    mut dispatcher: Box<Dispatcher>,
    work: VecDeque<Work>,
    budget: ApplyBudget,
    shared: &Shared,
    queue: &Queue,
) -> usize {
    let mut processed = 0;
    if let Err(defect) = caught(|| dispatcher.run(work, budget, &mut processed, shared, queue)) {
        dispatcher.stop(&defect, shared);
    }

    dispatcher.notify_loop(shared);
    let work = dispatcher.scheduled.front().map(|_| Work::Continue).into_iter().collect();
    if queue.give_back(dispatcher, work) && matches!(queue.announcer(), Announcer::Loop) {
        // The loop may have checked for work while this thread held the dispatcher.
        shared.inbox.wake();
    }
    processed
}

impl Dispatcher {
    pub(crate) fn new(resources: MachineResources) -> Self {
        let (machines, scheduled, turn, ended) = Default::default();
        Self { resources, machines, scheduled, turn, ended, unreported_bytes: 0, is_crowded: false }
    }

    /// Accepts `work` and runs callbacks until none is left or the budget is exhausted. Counts what it has done in
    /// `processed`.
    fn run(
        &mut self,
        work: VecDeque<Work>,
        budget: ApplyBudget,
        processed: &mut usize,
        shared: &Shared,
        queue: &Queue,
    ) {
        let mut now = shared.clock.now();
        let (commands, mut until, mut intake) = (budget.commands.max(1), now + budget.time, Turn::begin(now));
        let first_commands = if until == Time::NEVER { usize::MAX } else { FIRST_COMMANDS };
        let mut max_commands = first_commands;
        let place = queue.announcer().place();
        self.is_crowded = place.is_some_and(Place::is_crowded);
        self.accept(work, shared);

        while let Some(group) = self.next_group(now, shared) {
            let count = match (self.step(group, shared), self.machines.get_mut(&group)) {
                (Step::Task, Some(machine)) => {
                    machine.call(max_commands.min(commands - *processed), &mut self.resources, shared)
                }
                (step, _) => usize::from(step == Step::Processed),
            };
            self.end_turn_if_idle(group, shared);
            *processed += count;
            max_commands = if count == max_commands { count.saturating_mul(2) } else { first_commands };
            if self.scheduled.is_empty() {
                return;
            }

            now = shared.clock.now();
            if *processed >= commands || now >= until {
                break;
            }
            if intake.pass(now) {
                self.notify_loop(shared);
                if place.is_some_and(Place::has_rival) {
                    break;
                }
                let Some(more) = queue.take_more() else { break };
                if !more.is_empty() {
                    until = until.min(now + MAX_OVERTIME);
                }
                self.accept(more, shared);
            }
        }
        self.flush(shared);
    }

    /// Appends work to the backlogs of its groups, and schedules them.
    pub(super) fn accept(&mut self, work: impl IntoIterator<Item = Work>, shared: &Shared) {
        for work in work {
            match (work.group(), work) {
                (Some(group), work) => self.accept_for(group, work, shared),
                (None, Work::Event(event)) => {
                    for group in self.machines.ids().clone() {
                        self.accept_for(group, Work::Event(event.clone()), shared);
                    }
                }
                (None, _) => (),
            }
        }
    }

    fn accept_for(&mut self, group: GroupId, work: Work, shared: &Shared) {
        let Some(machine) = self.machines.get_mut(&group) else { return self.process(group, work, shared) };
        work.enqueue(&mut machine.backlog);
        if !std::mem::replace(&mut machine.is_scheduled, true) {
            self.scheduled.push_back(group);
        }
    }

    /// Returns the group whose turn it is, or `None` if no group has work.
    pub(super) fn next_group(&mut self, now: Time, shared: &Shared) -> Option<GroupId> {
        self.scheduled.front()?;
        if self.turn.pass(now) {
            self.flush(shared);
            self.scheduled.rotate_left(1);
        }
        self.scheduled.front().copied()
    }

    /// Sends the responses that the group whose turn it is has accumulated.
    fn flush(&mut self, shared: &Shared) {
        if let Some(machine) = self.scheduled.front().and_then(|group| self.machines.get_mut(group)) {
            machine.flush(shared);
        }
    }

    /// Passes a group's backlog to its executor, and then either processes one other item or looks for a task.
    pub(super) fn step(&mut self, group: GroupId, shared: &Shared) -> Step {
        let (mut step, is_sharing) = (Step::Nothing, self.is_crowded || self.machines.len() > 1);
        while let Some(machine) = self.machines.get_mut(&group) {
            machine.set_sharing(is_sharing);
            let work = if step == Step::Nothing || matches!(machine.backlog.front(), Some(Work::Execute { .. })) {
                machine.next_work()
            } else {
                None
            };
            let Some(work) = work else {
                return if machine.advance(&mut self.resources, shared) { Step::Task } else { step };
            };

            let is_for_executor = matches!(work, Work::Execute { .. });
            self.process(group, work, shared);
            step = Step::Processed;
            if !is_for_executor {
                break;
            }
        }
        step
    }

    /// Ends the turn of a group that has no work left.
    pub(super) fn end_turn_if_idle(&mut self, group: GroupId, shared: &Shared) {
        let Some(machine) = self.machines.get_mut(&group).filter(|it| it.is_scheduled) else { return };
        if machine.backlog.is_empty() && machine.is_idle() && !machine.advance(&mut self.resources, shared) {
            machine.backlog.trim();
            machine.is_scheduled = false;
            self.unschedule(group);
        }
    }

    fn unschedule(&mut self, group: GroupId) {
        if let Some(at) = self.scheduled.iter().position(|it| *it == group) {
            self.scheduled.remove(at);
            self.turn = Turn::default();
        }
    }

    /// Processes one of a group's work items.
    fn process(&mut self, group: GroupId, work: Work, shared: &Shared) {
        if let Work::Complete { completions, .. } = &work {
            shared.has_delivered(completions.len());
        }

        match (work, self.machines.get_mut(&group)) {
            (Work::Start { cell, host, state, backup }, _) => {
                _ = self.machines.insert(group, Box::new(Machine::new(cell, host, state, backup, &self.resources)))
            }
            (Work::Close { .. }, Some(machine)) => {
                machine.close(shared);
                machine.advance(&mut self.resources, shared);
                self.resources.snapshots.run(snapshots::Task::End(group));
            }
            (Work::Forget { .. }, _) => self.forget(group, shared),
            (Work::Execute { work, requests, .. }, Some(machine)) => {
                if let apply::Work::Apply { entries, .. } = &work {
                    self.unreported_bytes += entries.iter().map(Entry::cost_bytes).sum::<usize>();
                }
                machine.push(work, requests, shared);
            }
            (Work::Resume { .. }, Some(machine)) => machine.resume(&self.resources, shared),
            (Work::Complete { completions, .. }, Some(machine)) => machine.deliver(completions, shared),
            (Work::Event(event), Some(machine)) => machine.event(&event, shared),
            // A group that failed to start has no handle, and therefore no requests.
            (Work::Continue, _) | (_, None) => (),
        }
    }

    /// Drops a group's state machine. The rest of its backlog is for the next start of the group.
    fn forget(&mut self, group: GroupId, shared: &Shared) {
        let Some(mut machine) = self.machines.remove(&group) else { return };
        self.unschedule(group);
        if machine.needs_end() {
            self.ended.extend(machine.take_ready().into_iter().chain([Ready::End(group)]));
        }

        let backlog = std::mem::take(&mut machine.backlog);
        shared.placements.release(&machine.release());
        for work in backlog {
            self.accept_for(group, work, shared);
        }
    }

    /// Wakes the loop if it needs to know about the progress made since the last call.
    pub(super) fn notify_loop(&mut self, shared: &Shared) {
        if shared.is_short() {
            // The application may be waiting for the capacity that was just freed.
            shared.inbox.wake();
        }
        if self.unreported_bytes >= MAX_UNREPORTED_BYTES {
            // The bytes are counted when they are queued, so some may still be unapplied while any group has work.
            if self.scheduled.is_empty() {
                self.unreported_bytes = 0;
            }
            shared.inbox.nudge();
        }
    }

    /// Stops the server after an internal failure. Every state machine stops too, because it may have missed a batch.
    pub(super) fn stop(&mut self, defect: &str, shared: &Shared) {
        let reason = format!("dispatch {defect}");
        shared.inbox.report(Input::InternalError(reason.clone()));
        // Do not continue with the backlogs, which might hit the same bug again, until more work arrives.
        self.scheduled.clear();
        self.machines.for_each_mut(|_, machine| {
            machine.is_scheduled = false;
            let _ = caught(|| machine.fail(reason.clone(), shared));
        });
    }

    /// Completes all pending requests when the server closes. `unprocessed` is the work that was still queued.
    pub(crate) fn close(&mut self, unprocessed: impl IntoIterator<Item = Work>, shared: &Shared) {
        let resumed: Vec<_> = self.machines.ids().iter().map(|&group| Work::Resume { group }).collect();
        self.machines.for_each_mut(|_, machine| machine.close(shared));
        self.accept(resumed.into_iter().chain(unprocessed), shared);

        while let Some(&group) = self.scheduled.front() {
            // The group may have been started by the unprocessed work.
            if let Some(machine) = self.machines.get_mut(&group) {
                machine.close(shared);
            }
            self.step(group, shared);
            self.end_turn_if_idle(group, shared);
        }

        self.machines.for_each_mut(|_, machine| machine.end_requests(shared));
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        for group in self.machines.ids().clone() {
            self.machines.remove(&group).map(|machine| machine.release());
        }
    }
}
