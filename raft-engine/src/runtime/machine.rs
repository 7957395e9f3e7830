//! Drives one group's state machine: presents the executor's tasks to it, and forwards the executor's output to the
//! event loop and to callers.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use raft_proto::apply::{
    self, Completion, EntryOutcomes, Executor, Failure, FrozenSessions, KeptState, Recipient, Report, Sessions, StateAt,
};
use raft_proto::endpoint::{Event, HostEvent};
use raft_proto::types::{
    AppliedTime, FIRST_INDEX, FileName, Reached, RequestId, Revision, SnapshotMeta, Time, Unknown, Version,
};

use super::cell::GroupCell;
use super::host::{Host, Ready};
use super::input::Input;
use super::shared::Shared;
use super::snapshots::{self, SnapshotWriter};
use super::work::Work;
use crate::callback::call;
use crate::disk::{CrashRecords, Directory, may_open_later};
use crate::machine::backup_source::VerifiedBackup;
use crate::machine::evaluate::EvaluateBatch;
use crate::machine::state_machine::{ApplyBatch, ApplyFailure, Query, SnapshotReader};
use crate::machine::task::{InitialState, Task, TaskResult};
use crate::machine::validate::ValidateBatch;
use crate::os::sync::lock;
use crate::requests::table::{Open, OpenRequests};

/// Once this many completions have accumulated, they are delivered before the next entry is processed, while they still
/// fit in the CPU cache.
const MANY_COMPLETIONS: usize = 512;

/// Results have the same size limit as commands, but never a lower one than this, because a small command can have a
/// large result.
const MIN_RESULT_LIMIT_BYTES: usize = 1 << 20;

/// Resources shared by all of a dispatcher's state machines.
pub(crate) struct MachineResources {
    pub(crate) directory: Arc<Directory>,
    pub(crate) snapshots: SnapshotWriter,
    pub(crate) crash_records: Arc<CrashRecords>,
}

/// The task that the application must perform next, with its associated state.
enum Current {
    /// Applies the batch from `part.start` onward. `part` is the range last presented to the application.
    Apply { part: Range<usize> },
    /// Evaluates commands.
    Evaluate,
    /// Runs a query against the state `at`. The application sets `prefix` if the query should wait.
    Query { at: StateAt, prefix: OnceLock<Bytes> },
    /// Validates client commands. `has_check` records whether the application implements `validate`.
    Check { has_check: bool },
    /// Starts a snapshot that includes these sessions.
    Snapshot(Box<FrozenSessions>),
    /// The snapshot file cannot be opened until a descriptor is available. The application has been warned.
    Unopened(StoredSnapshot),
    /// Restores a snapshot whose sessions have already been read.
    Restore { reader: Box<SnapshotReader>, sessions: Box<Sessions> },
    /// Repeats the upgrade that is all that application-managed state lacks of a snapshot.
    Upgrade { revision: Revision, sessions: Box<Sessions> },
    /// Computes a digest for a consistency check.
    Digest,
}

fn running_digest(host: &Host) -> Option<raft_proto::types::HostDigest> {
    let Host::Called(machine) = host else { return None };
    call(|| machine.running_digest()).ok().flatten()
}

/// A snapshot to restore.
struct StoredSnapshot {
    file: FileName,
    meta: SnapshotMeta,
    with_host: bool,
}

/// The state machine of a group.
pub(crate) struct Machine {
    executor: Executor,
    current: Option<Current>,
    /// The group version that the application knows. It is told first if the current task has another one.
    known_version: Option<Version>,
    /// When the current task, or part of a batch, became ready for the application.
    ready_at: Time,
    outlet: Outlet,
    /// Whether a barrier has passed. The first one waits for the work with which the group starts.
    has_passed_barrier: bool,
    /// The source of the first snapshot, until a snapshot has been restored.
    backup: Option<Arc<VerifiedBackup>>,
    crash_records: Arc<CrashRecords>,
    /// The work that the dispatcher has accepted for this group but has not processed yet, in order.
    pub(super) backlog: VecDeque<Work>,
    /// Whether the group is waiting for a turn or is having one.
    pub(super) is_scheduled: bool,
}

/// The destination of the executor's output.
struct Outlet {
    host: Host,
    cell: Arc<GroupCell>,
    /// The pending requests held by the executor.
    requests: OpenRequests,
    completions: Vec<Completion>,
    /// In poll mode, the application receives a batch's tags and answers those callers itself. It has done so for this
    /// many commands of the batch.
    answered_commands: usize,
    /// The reason why the state is no longer reliable, if the executor has not been notified yet.
    panicked: Option<String>,
}

/// An [`Outlet`] during one call of the executor.
struct Delivery<'a> {
    outlet: &'a mut Outlet,
    shared: &'a Shared,
}

impl Machine {
    pub(crate) fn new(
        cell: Arc<GroupCell>,
        host: Host,
        state: InitialState,
        backup: Option<Arc<VerifiedBackup>>,
        resources: &MachineResources,
    ) -> Self {
        let mut executor = Executor::new(state.applied_revision, MIN_RESULT_LIMIT_BYTES);
        executor.set_deadline(state.deadline);
        executor.set_suspects(resources.crash_records.suspects(cell.id));
        if running_digest(&host).is_some() {
            executor.use_running_digest();
        }
        let (requests, completions) = (OpenRequests::new(), Vec::new());
        let outlet = Outlet { host, cell, requests, completions, answered_commands: 0, panicked: None };
        // The group of a state machine without versions always has version 0.
        let known_version = (state.versions.newest == 0).then_some(0);
        Self {
            executor,
            current: None,
            known_version,
            ready_at: Time(0),
            outlet,
            has_passed_barrier: false,
            backup,
            crash_records: resources.crash_records.clone(),
            backlog: VecDeque::new(),
            is_scheduled: false,
        }
    }

    /// Returns whether the executor has no tasks, or cannot continue until the group is resumed.
    pub(crate) fn is_idle(&self) -> bool {
        self.executor.is_idle() || matches!(self.current, Some(Current::Unopened(_)))
    }

    /// Sets whether other groups may have to wait for this one's callbacks.
    pub(crate) fn set_sharing(&mut self, is_sharing: bool) {
        self.executor.set_sharing(is_sharing);
    }

    /// Removes the first item of the backlog if it may be processed now. Events and completions keep their order
    /// relative to commands but do not wait for queries, whereas closing waits for both.
    pub(crate) fn next_work(&mut self) -> Option<Work> {
        let is_due = match self.backlog.front()? {
            Work::Execute { .. } => true,
            work if work.is_rejection() => true,
            Work::Close { .. } => self.is_idle(),
            _ => self.is_idle() || !self.executor.has_ordered_work(),
        };
        if is_due { self.backlog.pop_front() } else { None }
    }

    /// Sends the responses that the executor is holding back, because its next task has to wait.
    pub(crate) fn flush(&mut self, shared: &Shared) {
        self.execute(shared, |executor, delivery| executor.flush(delivery));
    }

    /// Queues work for the executor, together with the requests that it covers.
    pub(crate) fn push(&mut self, work: apply::Work, requests: Vec<(RequestId, Open)>, shared: &Shared) {
        self.executor.set_result_limit(shared.max_entry_bytes().max(MIN_RESULT_LIMIT_BYTES));
        let commands =
            |(_, open): &(_, Open)| if let Open::Entry { responders, .. } = open { responders.len() } else { 0 };
        shared.expected.answering(requests.iter().map(commands).sum(), &shared.clock);
        self.outlet.requests.extend(requests);
        self.executor.push(work);
    }

    /// Calls the executor, then delivers the accumulated completions to the application.
    fn execute<R>(&mut self, shared: &Shared, step: impl FnOnce(&mut Executor, &mut Delivery<'_>) -> R) -> R {
        let mut delivery = Delivery { outlet: &mut self.outlet, shared };
        let result = step(&mut self.executor, &mut delivery);
        if self.has_passed_barrier {
            delivery.outlet.cell.applied.set_readable_from(self.executor.readable_from());
        }
        delivery.outlet.deliver();
        while let Some(reason) = delivery.outlet.panicked.take() {
            self.current = None;
            self.crash_records.set(delivery.outlet.cell.id, Vec::new());
            self.executor.fail(reason, &mut delivery);
            delivery.outlet.deliver();
        }
        result
    }

    /// Performs all work that does not involve the application. Returns whether a task is ready for the application.
    pub(crate) fn advance(&mut self, resources: &mut MachineResources, shared: &Shared) -> bool {
        let group = self.outlet.cell.id;
        while self.current.is_none() {
            let now = shared.clock.now();
            let Some(task) = self.execute(shared, |executor, delivery| executor.next(now, delivery)) else {
                return false;
            };
            match task {
                apply::Task::ReleaseSnapshot => resources.snapshots.run(snapshots::Task::Release(group)),
                // The application's completion callback has just failed.
                _ if self.executor.applier().is_over() => (),
                apply::Task::Apply if self.executor.batch().0.is_empty() => {
                    self.finish(apply::TaskResult::Apply(None), shared);
                }
                apply::Task::Apply => {
                    self.outlet.answered_commands = 0;
                    self.current = Some(Current::Apply { part: 0..0 });
                }
                apply::Task::Evaluate => {
                    self.crash_records.set(group, self.executor.crash_record());
                    self.current = Some(Current::Evaluate);
                }
                apply::Task::Read { .. } => {
                    self.has_passed_barrier = true;
                    self.finish(apply::TaskResult::Read(Ok(Bytes::new())), shared);
                }
                apply::Task::Query { at } => self.current = Some(Current::Query { at, prefix: OnceLock::new() }),
                apply::Task::Check => self.current = Some(Current::Check { has_check: true }),
                apply::Task::BeginSnapshot { index, sessions } => match &self.backup {
                    Some(backup) if index == FIRST_INDEX => {
                        resources.snapshots.run(snapshots::Task::BeginFromBackup(group, sessions, backup.clone()));
                        self.finish(apply::TaskResult::BeginSnapshot(Ok(())), shared);
                    }
                    _ => self.current = Some(Current::Snapshot(sessions)),
                },
                apply::Task::WriteSnapshot => resources.snapshots.run(snapshots::Task::Step(group)),
                apply::Task::Restore { file, meta, with_host } => {
                    self.backup = None;
                    self.open(StoredSnapshot { file, meta, with_host }, false, resources, shared);
                }
                apply::Task::Digest { kind: apply::DigestKind::Running, .. } => {
                    self.finish(apply::TaskResult::Digest(Ok(running_digest(&self.outlet.host))), shared);
                }
                apply::Task::Digest { .. } => self.current = Some(Current::Digest),
            }
        }

        self.ready_at = shared.clock.now();
        !matches!(self.current, Some(Current::Unopened(_)))
    }

    /// Retries opening a snapshot that was waiting for a file descriptor, if any.
    pub(crate) fn resume(&mut self, resources: &MachineResources, shared: &Shared) {
        let unopened = self.current.take_if(|current| matches!(current, Current::Unopened(_)));
        if let Some(Current::Unopened(snapshot)) = unopened {
            self.open(snapshot, true, resources, shared);
        }
    }

    /// Opens a snapshot to restore, and reads its sessions.
    fn open(&mut self, snapshot: StoredSnapshot, has_waited: bool, resources: &MachineResources, shared: &Shared) {
        let (group, file) = (self.outlet.cell.id, &snapshot.file);
        let opened = resources.directory.file(file);
        let mut warn = |text: String| {
            let warning = HostEvent::Warning { group: Some(group), message: format!("group {group}: {text}") };
            shared.record(&warning);
            self.event(&warning, shared);
        };

        match &opened {
            Err(error) if may_open_later(error) => {
                if !has_waited {
                    warn(format!("cannot open {}: {error}; retrying", file.0));
                }
                self.current = (!self.executor.applier().is_over()).then_some(Current::Unopened(snapshot));
                return shared.inbox.report(Input::Postponed(group));
            }
            Ok(_) if has_waited => warn(format!("opened {} after retrying", file.0)),
            _ => (),
        }

        let read = opened.and_then(|opened| {
            let mut reader = Box::new(SnapshotReader::new(opened, &resources.directory, group, &snapshot.meta));
            Ok((Box::new(reader.take_sessions()?), reader))
        });
        match read {
            _ if self.executor.applier().is_over() => (),
            Ok((sessions, reader)) if snapshot.with_host => match self.executor.keep_state(&sessions) {
                None => self.current = Some(Current::Restore { reader, sessions }),
                Some(KeptState { upgrade: Some(revision) }) => {
                    self.current = Some(Current::Upgrade { revision, sessions })
                }
                Some(KeptState { upgrade: None }) => self.finish(apply::TaskResult::Restore(Ok(sessions)), shared),
            },
            Ok((sessions, _)) => self.finish(apply::TaskResult::Restore(Ok(sessions)), shared),
            Err(error) => self.finish(apply::TaskResult::Restore(Err(format!("{}: {error}", file.0))), shared),
        }
    }

    /// Returns the pending task, limited to `max_commands` commands, and the host that should run it.
    pub(crate) fn task(&mut self, max_commands: usize) -> Option<(Task<'_>, &mut Host)> {
        let version = self.executor.version();
        let task = match self.current.as_mut()? {
            Current::Unopened(_) => return None,
            _ if self.known_version != Some(version) => Task::SetGroupVersion(version),
            Current::Apply { part } => {
                let max_commands = max_commands.min(self.executor.max_commands());
                let batch = self.executor.batch();
                part.end = batch.0.len().min(part.start.saturating_add(max_commands));
                match batch.0.upgrade() {
                    Some(to) => Task::Upgrade { to, revision: batch.0.command(0).revision },
                    None => Task::Apply(ApplyBatch::new(batch, part.clone(), &self.outlet.requests)),
                }
            }
            Current::Evaluate => Task::Evaluate(EvaluateBatch::new(self.executor.evaluation())),
            Current::Query { at, prefix } => {
                let (query, StateAt { revision, log_time, wall_time }) = (self.executor.query(), *at);
                let (request, client) = (query.request.as_deref()?, query.client.as_ref().map(|name| name.as_str()));
                let (may_wait, waited_through) = (query.wait_until.is_some(), query.waited_through);
                Task::Query(Query { request, revision, log_time, wall_time, client, may_wait, waited_through, prefix })
            }
            Current::Check { has_check } => Task::Validate(ValidateBatch::new(self.executor.candidates(), has_check)),
            Current::Snapshot(_) => Task::Snapshot,
            Current::Restore { reader, .. } => Task::Restore(reader),
            &mut Current::Upgrade { revision, .. } => Task::Upgrade { to: version, revision },
            Current::Digest => Task::Digest,
        };

        Some((task, &mut self.outlet.host))
    }

    /// Runs the pending task on the state machine. For an apply task, passes at most `max_commands` commands to `apply`
    /// and returns the size of that batch. For any other task, returns 1.
    pub(crate) fn call(&mut self, max_commands: usize, resources: &mut MachineResources, shared: &Shared) -> usize {
        if matches!(self.current, Some(Current::Digest)) {
            self.ready_at = shared.clock.now();
        }
        let Some((task, Host::Called(machine))) = self.task(max_commands) else { unreachable!("a task is pending") };
        let (name, count) = (task.name(), if let Task::Apply(batch) = &task { batch.len() } else { 1 });
        // These tasks do not change the state. If a panic in them stopped the group, a client could bring down every
        // member in turn.
        let is_for_client =
            matches!(task, Task::Evaluate(_) | Task::Validate(_) | Task::Query(Query { client: Some(_), .. }));

        match call(|| task.run(machine.as_mut())) {
            Ok(result) => self.complete(result, resources, shared),
            Err(panic) if is_for_client => {
                self.complete(TaskResult::failed(format!("{name} {panic}")), resources, shared)
            }
            Err(panic) => {
                let within = if count > 1 { format!(", in a batch of {count} commands") } else { String::new() };
                let reason = format!("{name} {panic}{within}");
                self.complete(TaskResult::failed(&reason), resources, shared);
                self.fail(reason, shared);
            }
        }
        count
    }

    /// Handles the result of the task most recently presented to the application.
    pub(crate) fn complete(&mut self, result: TaskResult, resources: &mut MachineResources, shared: &Shared) {
        let Some(current) = self.current.take() else { return };
        let took = shared.clock.now().since(self.ready_at);
        self.outlet.cell.counters.called(took);
        let failure = |result| match result {
            TaskResult::Failed(failure) => failure,
            _ => ApplyFailure { applied: 0, message: "the result is for another kind of task".into() },
        };

        let version = Some(self.executor.version());
        if std::mem::replace(&mut self.known_version, version) != version {
            self.current = Some(current);
            if !matches!(result, TaskResult::VersionSet) {
                self.fail(format!("set_group_version failed: {}", failure(result).message), shared);
            }
            return;
        }

        let result = match (current, result) {
            (Current::Apply { part }, TaskResult::Changed(deadline)) => {
                self.executor.set_deadline(deadline);
                self.executor.add_apply_time(took);
                self.outlet.cell.counters.applied(part.len());
                if matches!(self.outlet.host, Host::Polls(_)) {
                    self.outlet.answered_commands = part.end;
                }
                if part.end < self.executor.batch().0.len() {
                    self.current = Some(Current::Apply { part: part.end..part.end });
                    return self.execute(shared, |executor, delivery| executor.applied_part(part.end, delivery));
                }
                return self
                    .execute(shared, |executor, delivery| executor.complete(apply::TaskResult::Apply(None), delivery));
            }
            (Current::Apply { part }, other) => {
                let ApplyFailure { applied, message } = failure(other);
                let applied = applied.min(part.len().saturating_sub(1));
                self.outlet.cell.counters.applied(applied);
                apply::TaskResult::Apply(Some(Failure { applied: part.start + applied, message }))
            }
            (Current::Evaluate, result) => {
                let result =
                    if matches!(result, TaskResult::Evaluated) { Ok(()) } else { Err(failure(result).message) };
                self.executor.set_evaluation_time(took);
                self.finish(apply::TaskResult::Evaluate(result), shared);
                return self.crash_records.set(self.outlet.cell.id, self.executor.crash_record());
            }
            (Current::Query { prefix, .. }, TaskResult::Answer(answer)) => {
                prefix.into_inner().map_or_else(|| apply::TaskResult::Read(Ok(answer.into())), apply::TaskResult::Wait)
            }
            (Current::Check { has_check }, TaskResult::Validated) => apply::TaskResult::Check(Ok(has_check)),
            (Current::Check { .. }, other) => apply::TaskResult::Check(Err(failure(other).message)),
            (Current::Query { .. }, other) => apply::TaskResult::Read(Err(failure(other).message)),
            (Current::Snapshot(sessions), TaskResult::Snapshot(source)) => {
                resources.snapshots.run(snapshots::Task::Begin(self.outlet.cell.id, sessions, source));
                apply::TaskResult::BeginSnapshot(Ok(()))
            }
            (Current::Snapshot(_), other) => apply::TaskResult::BeginSnapshot(Err(failure(other).message)),
            (Current::Restore { reader, sessions }, TaskResult::Changed(deadline)) => {
                self.executor.set_deadline(deadline);
                apply::TaskResult::Restore(reader.check_files_were_taken().map(|()| sessions))
            }
            (Current::Upgrade { sessions, .. }, TaskResult::Changed(deadline)) => {
                self.executor.set_deadline(deadline);
                apply::TaskResult::Restore(Ok(sessions))
            }
            (Current::Restore { .. } | Current::Upgrade { .. } | Current::Unopened(_), other) => {
                apply::TaskResult::Restore(Err(failure(other).message))
            }
            (Current::Digest, TaskResult::Digest(digest)) => {
                self.executor.set_digest_time(took);
                apply::TaskResult::Digest(Ok(digest))
            }
            (Current::Digest, other) => apply::TaskResult::Digest(Err(failure(other).message)),
        };

        self.finish(result, shared);
    }

    fn finish(&mut self, result: apply::TaskResult, shared: &Shared) {
        self.execute(shared, |executor, delivery| executor.complete(result, delivery));
        // A restore also advances the state, but its report does not include the new position.
        self.outlet.publish(self.executor.applier().reached(), self.executor.applier().time());
    }

    /// Delivers completions produced by the event loop to the application.
    pub(crate) fn deliver(&mut self, completions: Vec<Completion>, shared: &Shared) {
        self.execute(shared, |_, delivery| delivery.outlet.completions = completions);
    }

    /// Delivers an event to the application.
    pub(crate) fn event(&mut self, event: &HostEvent, shared: &Shared) {
        match &mut self.outlet.host {
            Host::Called(machine) => {
                call(|| machine.event(event)).unwrap_or_else(|panic| self.fail(format!("event {panic}"), shared));
            }
            Host::Polls(ready) => ready.push(Ready::Event(self.outlet.cell.id, event.clone())),
        }
    }

    /// Stops the group because its state is no longer reliable.
    pub(crate) fn fail(&mut self, reason: String, shared: &Shared) {
        self.execute(shared, |_, delivery| delivery.outlet.panicked = Some(reason));
    }

    /// Drops the state machine and wakes the threads that are waiting for the group to stop.
    pub(crate) fn release(self) -> Arc<GroupCell> {
        let cell = self.outlet.cell.clone();
        let _ = call(|| drop(self));
        cell.note_dropped();
        cell
    }

    /// Returns whether the application expects [`Ready::End`], which applies to poll-mode groups that started
    /// successfully.
    pub(crate) fn needs_end(&self) -> bool {
        self.outlet.cell.is_polled && self.outlet.cell.status().is_some()
    }

    /// Stops issuing tasks, because the server is closed or the group was stopped or deleted.
    pub(crate) fn close(&mut self, shared: &Shared) {
        self.current = None;
        self.execute(shared, |executor, delivery| executor.close(delivery));
        // The next start may be that of a fixed release.
        self.crash_records.set(self.outlet.cell.id, Vec::new());
    }

    /// Takes the items accumulated for the application in poll mode.
    pub(crate) fn take_ready(&mut self) -> Vec<Ready> {
        if let Host::Polls(ready) = &mut self.outlet.host { std::mem::take(ready) } else { Vec::new() }
    }

    /// Completes any remaining requests with an unknown outcome. Requests remain only as the result of a bug.
    pub(crate) fn end_requests(&mut self, shared: &Shared) {
        let (mut completions, unknown) = (Vec::new(), Completion::unknown(Unknown::Stopped));
        for open in std::mem::take(&mut self.outlet.requests).into_values() {
            open.answer(&unknown, &mut completions);
        }
        self.deliver(completions, shared);
    }
}

impl Outlet {
    /// Delivers the accumulated completions to the application.
    fn deliver(&mut self) {
        match &mut self.host {
            _ if self.completions.is_empty() => (),
            Host::Called(machine) => {
                if let Err(panic) = call(|| machine.completed(&self.completions)) {
                    self.panicked.get_or_insert(format!("completed {panic}"));
                }
                self.completions.clear();
            }
            Host::Polls(ready) => ready.push(Ready::Completions(self.cell.id, std::mem::take(&mut self.completions))),
        }
    }

    fn publish(&self, reached: Reached, time: AppliedTime) {
        *lock(&self.cell.applied_time) = time;
        self.cell.applied.set_reached(reached);
    }
}

impl Recipient for Delivery<'_> {
    fn report(&mut self, report: Report) {
        let (Outlet { cell, requests, completions, .. }, inbox) = (&mut *self.outlet, &self.shared.inbox);
        let group = cell.id;
        match report {
            // Report quietly, so that the loop wakes only once if the application reacts to the completions with new
            // proposals.
            Report::Applied(reached, time, _) => {
                self.outlet.publish(reached, time);
                return inbox.report_quietly(Input::Event(Event::Report { group, report }));
            }
            Report::Evaluating => return inbox.report_quietly(Input::Event(Event::Report { group, report })),
            // Publish the reason first, so that callers whose requests now fail can find it in the status.
            Report::Stopped(ref stop) => _ = cell.failure.get_or_init(|| stop.to_string()),
            Report::SessionExpired { request_id } => {
                if let Some(open) = requests.remove(&request_id) {
                    if let Some(Input::Returned(_, open)) = inbox.try_report(Input::Returned(request_id, open)) {
                        open.answer(&Completion::unknown(Unknown::SessionExpired), completions);
                    }
                    return;
                }
            }
            _ => (),
        }

        inbox.report(Input::Event(Event::Report { group, report }));
    }

    fn entry_ended(&mut self, request_id: RequestId, ends: EntryOutcomes<'_>) {
        let Some(Open::Entry { responders, .. }) = self.outlet.requests.remove(&request_id) else {
            panic!("{request_id:?} does not identify an entry")
        };
        assert_eq!(responders.len(), ends.entry().count as usize, "an entry must have one responder per command");
        let answered = self.outlet.answered_commands;
        let is_delivered = (answered > 0).then_some(|position| ends.is_among_first(position, answered));
        responders.answer(&mut self.outlet.completions, is_delivered, |position, tag| ends.of(position, tag));
        if self.outlet.completions.len() >= MANY_COMPLETIONS {
            self.outlet.deliver();
        }
    }

    fn read_ended(&mut self, request_id: RequestId, completion: Completion) {
        let open = self.outlet.requests.remove(&request_id).expect("a read completes only once");
        open.answer(&completion, &mut self.outlet.completions);
    }
}
