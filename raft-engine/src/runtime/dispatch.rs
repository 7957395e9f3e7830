//! Does the work that the loop has for the state machines, piece by piece and in order.
//!
//! The thread that holds the [`Dispatcher`] does it. A host that takes its work out gets a batch as a [`WorkItem`]. The
//! dispatcher goes along with it, and comes back when the host has completed it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use raft_proto::apply::{Batch, Completion, Failure, Results, Unknown};
use raft_proto::endpoint::{NotApplied, Notice};
use raft_proto::types::{Entry, GroupId, Time};

use super::input::Input;
use super::machine::Machine;
use super::shared::Shared;
use super::signal::Signal;
use super::snapshots::{SnapshotWriter, Task};
use super::work::{Restore, Share, Work};
use super::work_queue::{Taken, WorkQueue};
use crate::callback::{call, caught};
use crate::config::Dispatch;
use crate::disk::{Directory, may_open_later};
use crate::machine::state_machine::SnapshotReader;
use crate::machine::work_item::{WorkHandler, WorkItem};
use crate::requests::proposal::Responders;

/// Wake a sleeping loop once per this many applied bytes. Until then nothing waits for the news. The endpoint lets four times as many
/// be outstanding.
const UNHEARD_BYTES: usize = 1 << 20;

/// Results may be as long as commands, and at least this long: a state machine may answer a short command with more.
const LEAST_RESULT_LIMIT_BYTES: usize = 1 << 20;

/// The queue from the loop to the thread that dispatches.
pub(crate) type Queue = WorkQueue<Work, Box<Dispatcher>, Option<Arc<Signal>>>;

/// All state machines of a server.
pub(crate) struct Dispatcher {
    directory: Arc<Directory>,
    machines: BTreeMap<GroupId, Machine>,
    snapshots: SnapshotWriter,
    /// Of the present batch.
    results: Results,
    /// Bytes that were applied since the loop last woke for it.
    unheard_bytes: usize,
    /// What is left of the present [`Share`]: commands, and until when.
    left: usize,
    until: Time,
}

/// What must follow a piece of work.
pub(crate) enum Next {
    Nothing,
    /// A host takes this batch.
    HandOver {
        group: GroupId,
        batch: Batch<Responders>,
        handler: WorkHandler,
    },
    /// Work that waits for a thread of the host. Another thread takes it from the queue.
    Wait(Work),
}

/// While a share has a limit in time, so many commands are applied before the first look at the clock, and twice as many before
/// each further one.
const FIRST_COMMANDS: usize = 16;

/// Takes work from the queue and does as much as the share allows. All callbacks are called from here. Returns how many commands
/// and other pieces it did.
///
/// # Errors
/// The server is closing.
pub(crate) fn dispatch(
    shared: &Arc<Shared>,
    queue: &Arc<Queue>,
    share: Share,
    timeout: Option<Duration>,
) -> Result<usize, Closing> {
    let mut work = VecDeque::new();
    let mut dispatcher = match queue.take(usize::MAX, timeout, &mut work) {
        Taken::Work(dispatcher) => dispatcher,
        Taken::Nothing => return Ok(0),
        Taken::Closing => return Err(Closing),
    };
    dispatcher.left = share.commands.max(1);
    dispatcher.until = shared.clock.now() + share.time;
    Ok(carry_out(dispatcher, work, shared, queue))
}

/// Gives a host that takes its work out the next batch. This only copies the commands. So the loop does it before it writes to
/// the log: the host works meanwhile.
pub(crate) fn hand_over(shared: &Arc<Shared>, queue: &Arc<Queue>) {
    let mut work = VecDeque::new();
    if let Taken::Work(dispatcher) = queue.take(usize::MAX, Some(Duration::ZERO), &mut work) {
        let work = queue.exchange(work, |work| dispatcher.needs_no_host(work));
        carry_out(dispatcher, work, shared, queue);
    }
}

/// Does these pieces of work, and returns the dispatcher to the queue. If a host takes a batch, the dispatcher goes with it, and
/// returns when the host is done. Returns how many commands and other pieces it did.
pub(crate) fn carry_out(
    mut dispatcher: Box<Dispatcher>,
    mut work: VecDeque<Work>,
    shared: &Arc<Shared>,
    queue: &Arc<Queue>,
) -> usize {
    let before = dispatcher.left;
    while let Some(next) = work.pop_front() {
        dispatcher.left =
            dispatcher.left.saturating_sub(usize::from(!matches!(next, Work::Apply { .. } | Work::Rest { .. })));
        match caught(|| dispatcher.run(next, shared)) {
            Ok(Next::Nothing) if !work.is_empty() && dispatcher.is_over(shared) => {
                queue.exchange(std::mem::take(&mut work), |_| false);
            }
            Ok(Next::Nothing) => (),
            Ok(Next::Wait(next)) => {
                // This may be the thread for which it would wait, or one that runs the loop.
                work.push_front(next);
                queue.exchange(std::mem::take(&mut work), |_| false);
            }
            Ok(Next::HandOver { group, batch, handler }) => {
                let (shared, queue) = (shared.clone(), queue.clone());
                let item = WorkItem::new(move || completed(dispatcher, group, batch, work, &shared, &queue));
                // If this panics, it drops the item. Then `apply` is called for the batch.
                let _ = call(|| handler(item));
                return 1;
            }
            Err(defect) => dispatcher.stop(&defect, shared),
        }
    }
    let count = before - dispatcher.left;
    (dispatcher.left, dispatcher.until) = (usize::MAX, Time::NEVER);
    give_back(dispatcher, shared, queue);
    count
}

/// A host has completed the batch that it took. Its thread has the dispatcher now. It goes on as far as that needs no host to
/// answer, and mostly hands over the next batch. So a busy host finds its next batch ready.
fn completed(
    mut dispatcher: Box<Dispatcher>,
    group: GroupId,
    batch: Batch<Responders>,
    mut work: VecDeque<Work>,
    shared: &Arc<Shared>,
    queue: &Arc<Queue>,
) {
    match caught(|| dispatcher.take_results(group, batch, shared)) {
        Ok(follow) => follow.into_iter().for_each(|follow| work.push_front(follow)),
        Err(defect) => dispatcher.stop(&defect, shared),
    }
    let next = queue.exchange(work, |work| dispatcher.needs_no_host(work));
    carry_out(dispatcher, next, shared, queue);
}

fn give_back(mut dispatcher: Box<Dispatcher>, shared: &Shared, queue: &Queue) {
    if shared.is_short() {
        // The host may wait for the room that is free now.
        shared.inbox.wake();
    }
    if dispatcher.unheard_bytes >= UNHEARD_BYTES {
        dispatcher.unheard_bytes = 0;
        shared.inbox.nudge();
    }
    if queue.give_back(dispatcher) && shared.dispatch == Dispatch::Threaded {
        // The loop may have looked for work while a host had the dispatcher.
        shared.inbox.wake();
    }
}

/// The server is closing: nothing more is dispatched.
#[derive(Debug)]
pub(crate) struct Closing;

impl Dispatcher {
    pub(crate) fn new(directory: Arc<Directory>, snapshots: SnapshotWriter, max_entry_bytes: usize) -> Self {
        let (machines, results) = (BTreeMap::new(), Results::new(max_entry_bytes.max(LEAST_RESULT_LIMIT_BYTES)));
        Self { directory, machines, snapshots, results, unheard_bytes: 0, left: usize::MAX, until: Time::NEVER }
    }

    /// Whether this work waits for a thread of a host that takes its work out.
    pub(crate) fn waits_in(&self, work: &Work) -> bool {
        match work {
            Work::Read { request, .. } => self.takes_work(request.group),
            Work::Follow { group, .. } | Work::BeginSnapshot { group } => self.takes_work(*group),
            Work::Restore(restore) => self.takes_work(restore.group),
            _ => false,
        }
    }

    /// Whether this work is for a host that takes its work out, and does not wait for it.
    fn needs_no_host(&self, work: &Work) -> bool {
        matches!(work, Work::Apply { group, .. } | Work::Complete { group, .. } if self.takes_work(*group))
    }

    fn takes_work(&self, group: GroupId) -> bool {
        self.machines.get(&group).is_some_and(|machine| machine.takes_work)
    }

    /// Does one piece of work.
    pub(crate) fn run(&mut self, work: Work, shared: &Shared) -> Next {
        match work {
            Work::Apply { group, entries, proposed } => return self.apply(group, entries, proposed, shared),
            Work::Rest { group, batch, applied } => return self.go_on(group, batch, applied, shared),
            Work::Start { cell, machine, included, takes_work } => {
                let group = cell.id;
                self.machines
                    .insert(group, Machine::new(shared.server_status().engine.id, cell, machine, included, takes_work));
            }
            Work::Forget { group } => {
                let machine = self.machines.remove(&group);
                let _ = call(|| drop(machine));
            }
            Work::Read { request, .. } if request.responder.is_abandoned() => (),
            Work::Read { request, after } => match self.machines.get_mut(&request.group) {
                Some(machine) => machine.read(after, request, shared),
                None => request.responder.answer(Completion::not_applied(NotApplied::Closed), &mut Vec::new()),
            },
            Work::Complete { group, mut completions } => {
                shared.has_delivered(completions.len());
                self.with(group, |machine| machine.deliver(&mut completions, shared));
            }
            Work::Follow { group, digest } => self.with(group, |machine| machine.follow(digest, shared)),
            Work::EndReads { group, reason } => self.with(group, |machine| {
                machine.end_reads(shared, |applier, end| applier.end_reads(reason, end));
            }),
            Work::EndLateReads { group } => self.with(group, |machine| machine.end_late_reads(shared)),
            Work::BeginSnapshot { group } => {
                let begun = self.machines.get_mut(&group).and_then(|machine| machine.snapshot(shared));
                if let Some((sessions, source)) = begun {
                    self.snapshots.run(Task::Begin(group, Box::new(sessions), source));
                }
            }
            Work::SnapshotStep { group } => self.snapshots.run(Task::Step(group)),
            Work::ReleaseSnapshot { group } => self.snapshots.run(Task::Release(group)),
            Work::Restore(restore) => self.restore(restore, shared),
            Work::Notice(notice) => self.notice(&notice, shared),
        }
        Next::Nothing
    }

    /// Does something with the state machine of a group, if it is there.
    fn with(&mut self, group: GroupId, act: impl FnOnce(&mut Machine)) {
        if let Some(machine) = self.machines.get_mut(&group) {
            act(machine);
        }
    }

    /// Applies committed entries, or hands them over to the host.
    fn apply(
        &mut self,
        group: GroupId,
        entries: Vec<Entry>,
        proposed: Vec<(u32, Responders)>,
        shared: &Shared,
    ) -> Next {
        let Some(machine) = self.machines.get_mut(&group) else {
            // The group did not start after all.
            let unknown = Completion::unknown(Unknown::Stopped);
            proposed.into_iter().for_each(|(_, responders)| responders.end(&mut Vec::new(), &unknown));
            return Next::Nothing;
        };
        self.unheard_bytes += entries.iter().map(Entry::cost_bytes).sum::<usize>();
        let batch = machine.committed(entries, proposed);
        if let Some(handler) = machine.hand_over(&batch, &mut self.results) {
            return Next::HandOver { group, batch, handler };
        }
        batch.begin(&mut self.results);
        // A batch without commands is a piece of work, too.
        self.left = self.left.saturating_sub(usize::from(batch.is_empty()));
        self.go_on(group, batch, 0, shared)
    }

    /// Applies the rest of a batch, as far as the share allows.
    fn go_on(&mut self, group: GroupId, batch: Batch<Responders>, mut applied: usize, shared: &Shared) -> Next {
        let Some(machine) = self.machines.get_mut(&group) else { return Next::Nothing };
        let (mut failure, mut part_commands) = (None, FIRST_COMMANDS);
        while applied < batch.len() && failure.is_none() && !machine.is_over() {
            let most = if self.until == Time::NEVER { usize::MAX } else { part_commands };
            let part = applied..batch.len().min(applied.saturating_add(self.left.min(most)));
            part_commands *= 2;
            (self.left, applied) = (self.left - part.len(), part.end);
            failure = machine.apply(&batch, part, &mut self.results, shared);
            if applied < batch.len() && failure.is_none() && (self.left == 0 || shared.clock.now() >= self.until) {
                return Next::Wait(Work::Rest { group, batch, applied });
            }
        }
        let takes_work = machine.takes_work;
        match self.finish(group, batch, failure, shared) {
            Some(follow) if takes_work => Next::Wait(follow),
            Some(follow) => self.run(follow, shared),
            None => Next::Nothing,
        }
    }

    /// Whether the present [`Share`] is used up.
    fn is_over(&self, shared: &Shared) -> bool {
        self.left == 0 || self.until != Time::NEVER && shared.clock.now() >= self.until
    }

    /// Ends the requests of a batch. Returns what follows.
    fn finish(
        &mut self,
        group: GroupId,
        batch: Batch<Responders>,
        failure: Option<Failure>,
        shared: &Shared,
    ) -> Option<Work> {
        let machine = self.machines.get_mut(&group)?;
        let digest = machine.applied(batch, &mut self.results, failure, shared);
        (digest.is_some() || machine.has_reads()).then_some(Work::Follow { group, digest })
    }

    /// Takes the results of a batch that a host has completed. Returns what follows.
    fn take_results(&mut self, group: GroupId, batch: Batch<Responders>, shared: &Shared) -> Option<Work> {
        let all = 0..batch.len();
        batch.begin(&mut self.results);
        let failure = self.machines.get_mut(&group)?.apply(&batch, all, &mut self.results, shared);
        self.finish(group, batch, failure, shared)
    }

    fn restore(&mut self, restore: Restore, shared: &Shared) {
        let group = restore.group;
        if self.machines.get(&group).is_none_or(Machine::is_over) {
            return;
        }
        let opened = self.directory.file(&restore.file);
        match &opened {
            Err(error) if may_open_later(error) => {
                if !restore.is_waiting {
                    let message = format!("group {group}: open {}: {error}; this is tried again", restore.file.0);
                    self.warn(group, message, shared);
                }
                let restore = Restore { is_waiting: true, ..restore };
                return shared.inbox.report(Input::Postponed(Work::Restore(restore)));
            }
            Ok(_) if restore.is_waiting => {
                let message = format!("group {group}: {} is opened after all", restore.file.0);
                self.warn(group, message, shared);
            }
            _ => (),
        }
        let Some(machine) = self.machines.get_mut(&group) else { return };
        let Restore { file, meta, with_host, .. } = restore;
        let reader = opened.map(|opened| SnapshotReader::new(opened, &self.directory, group, &meta));
        machine.restore(reader.map_err(|error| error.to_string()), &file, &meta, with_host, shared);
    }

    fn warn(&mut self, group: GroupId, message: String, shared: &Shared) {
        let warning = Notice::Warning { group: Some(group), message };
        shared.record(&warning);
        self.notice(&warning, shared);
    }

    fn notice(&mut self, notice: &Notice, shared: &Shared) {
        let concerned = match notice.group() {
            Some(group) => self.machines.range_mut(group..=group),
            None => self.machines.range_mut(..),
        };
        concerned.for_each(|(_, machine)| machine.notice(notice, shared));
    }

    /// The engine itself failed. The server stops, and no state machine gets anything more: it may lack a batch.
    fn stop(&mut self, defect: &str, shared: &Shared) {
        let stop = |machine: &mut Machine| machine.end_reads(shared, |applier, end| applier.stopped(end));
        self.machines.values_mut().for_each(stop);
        shared.inbox.report(Input::Defect(format!("dispatch {defect}")));
    }

    /// At close: ends the requests that still wait here, and drops the state machines. `left` is the work that was never done.
    pub(crate) fn close(mut self, left: impl IntoIterator<Item = Work>, shared: &Shared) {
        let close = |machine: &mut Machine| machine.end_reads(shared, |applier, end| applier.closed(end));
        self.machines.values_mut().for_each(close);
        for work in left {
            let started = if let Work::Start { cell, .. } = &work { Some(cell.id) } else { None };
            if !matches!(work, Work::SnapshotStep { .. } | Work::ReleaseSnapshot { .. }) {
                self.run(work, shared);
            }
            started.and_then(|group| self.machines.get_mut(&group)).into_iter().for_each(close);
        }
        for (_, machine) in self.machines {
            let _ = call(|| drop(machine));
        }
    }
}
