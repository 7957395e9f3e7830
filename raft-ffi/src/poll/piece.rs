//! A unit of polled work. Copies the engine's task into C structs and passes the application's answer back.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ffi::CString;
use std::ptr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_engine::{
    ApplyBatch, ApplyFailure, Command, Completion, Deadline, HostDigest, PendingTask, Polled, Task, TaskResult,
};

use crate::edge::call::{argument, array, given_failure, reason_of};
use crate::edge::completion;
use crate::edge::handle;
use crate::edge::host::c_text;
use crate::edge::live::refuse_forked;
use crate::edge::stride::{Stride, elements};
use crate::error::{Failure, RAFT_ERR_HANDLE, RAFT_OUTCOME_APPLIED};
use crate::poll::pipe::PipeSource;
use crate::poll::work::raft_work_answer;
use crate::poll::work_types::*;
use crate::state_machine::{flags_of, given_deadline, raft_event};

/// The allocation that backs a `raft_work` pointer: the C struct, followed by everything that it points to.
#[repr(C)]
#[derive(Default)]
pub(crate) struct Piece {
    work: raft_work,
    items: Vec<raft_work_item>,
    /// Holds the items when the application's header has a different stride.
    spare: Vec<u64>,
    data: Vec<u8>,
    /// The event, and its message.
    event: Option<(raft_event, CString)>,
    /// The name of the client that sent the query.
    client: Option<CString>,
    source: Option<PipeSource>,
    /// `None` if the piece needs no answer.
    pub(crate) task: Option<PendingTask>,
}

/// A validated `raft_work_answer`.
pub(crate) struct Answer<'a> {
    results: Cow<'a, [raft_work_result]>,
    keys: Cow<'a, [raft_work_result]>,
    effects: Cow<'a, [raft_work_result]>,
    applied: usize,
    data: &'a [u8],
    deadline: Deadline,
    failure: Option<String>,
}

/// Addresses of the pieces that the application currently holds, used to detect a piece that was already released.
static GIVEN_OUT: Mutex<BTreeSet<usize>> = Mutex::new(BTreeSet::new());

fn given_out() -> MutexGuard<'static, BTreeSet<usize>> {
    GIVEN_OUT.lock().unwrap_or_else(PoisonError::into_inner)
}

fn not_work() -> Failure {
    Failure::new(RAFT_ERR_HANDLE, "invalid raft_work, or it was already passed to raft_work_done")
}

/// Appends the client name and then the command to `data`, and returns the item that describes them.
#[inline]
fn item_of(client: Option<&str>, command: &[u8], data: &mut Vec<u8>) -> raft_work_item {
    let name = client.unwrap_or_default();
    data.extend_from_slice(name.as_bytes());
    let client_length = name.len() as u32;
    let offset = data.len() as u64;
    data.extend_from_slice(command);
    raft_work_item { offset, length: command.len() as u64, client_length, ..raft_work_item::default() }
}

/// Like [`item_of`], for a command that has a place in the log.
#[inline]
fn numbered_item_of(command: Command<'_>, data: &mut Vec<u8>) -> raft_work_item {
    raft_work_item {
        revision: command.revision,
        term: command.term,
        log_time: command.log_time.0,
        wall_time: command.wall_time.0,
        flags: flags_of(&command),
        version: command.version,
        ..item_of(command.client, command.data, data)
    }
}

impl Piece {
    /// Copies polled work from the engine. Returns `None` for a task whose server has since been closed.
    pub(crate) fn new(polled: Polled) -> Option<Box<Self>> {
        let mut piece = Box::<Self>::default();
        piece.work.size = size_of::<raft_work>();

        let (group, kind) = match polled {
            Polled::Task(task) => {
                let kind = task.with(|task| piece.copy_task(task))?;
                (piece.task.insert(task).group(), kind)
            }
            Polled::Completions(group, completions) => {
                piece.copy_completions(&completions);
                (group, RAFT_WORK_COMPLETIONS)
            }
            Polled::Event(group, event) => {
                let message = c_text(&event.to_string());
                piece.event = Some((raft_event::new(&event, &message), message));
                (group, RAFT_WORK_EVENT)
            }
            Polled::End(group) => (group, RAFT_WORK_END),
            _ => unreachable!("this kind of work is missing from the C API"),
        };

        (piece.work.group, piece.work.kind) = (group.0, kind);
        Some(piece)
    }

    /// Copies a task and returns its `RAFT_WORK_...` kind.
    fn copy_task(&mut self, task: Task<'_>) -> u32 {
        match task {
            Task::Apply(batch) => {
                self.copy_commands(&batch);
                self.work.may_wait = batch.has_waiting_queries().into();
                RAFT_WORK_APPLY
            }
            Task::Evaluate(batch) => {
                self.items.extend((0..batch.len()).map(|at| numbered_item_of(batch.command(at), &mut self.data)));
                RAFT_WORK_EVALUATE
            }
            Task::Validate(batch) => {
                for (client, data) in (0..batch.len()).map(|position| batch.command(position)) {
                    self.items.push(item_of(Some(client), data, &mut self.data));
                }
                RAFT_WORK_VALIDATE
            }
            Task::Query(query) => {
                self.data.extend_from_slice(query.request);
                let raft_work { revision, log_time, wall_time, .. } = &mut self.work;
                (*revision, *log_time, *wall_time) = (query.revision, query.log_time.0, query.wall_time.0);
                (self.work.may_wait, self.work.waited_through) = (query.may_wait.into(), query.waited_through);
                self.work.client = query.client.map_or(ptr::null(), |name| self.client.insert(c_text(name)).as_ptr());
                RAFT_WORK_QUERY
            }
            Task::Snapshot => {
                let pipe = self.source.insert(PipeSource(Arc::default())).0.clone();
                self.work.writer = handle::own(raft_snapshot_writer { pipe });
                RAFT_WORK_SNAPSHOT
            }
            Task::Restore(reader) => {
                self.work.revision = reader.revision();
                self.items.push(raft_work_item { version: reader.version(), ..raft_work_item::default() });
                RAFT_WORK_RESTORE
            }
            Task::Upgrade { to: version, revision } => {
                self.items.push(raft_work_item { version, revision, ..raft_work_item::default() });
                RAFT_WORK_UPGRADE
            }
            Task::SetGroupVersion(version) => {
                self.items.push(raft_work_item { version, ..raft_work_item::default() });
                RAFT_WORK_SET_GROUP_VERSION
            }
            Task::Digest => RAFT_WORK_DIGEST,
            _ => unreachable!("this kind of task is missing from the C API"),
        }
    }

    fn copy_commands(&mut self, batch: &ApplyBatch<'_>) {
        self.data.reserve(batch.commands().map(|command| command.data.len()).sum());
        self.items.extend(batch.commands().map(|command| numbered_item_of(command, &mut self.data)));

        for (position, tag) in batch.tags() {
            let item = &mut self.items[position];
            (item.tag, item.outcome) = (tag, RAFT_OUTCOME_APPLIED);
        }
    }

    fn copy_completions(&mut self, completions: &[Completion]) {
        let (mut messages, mut translated) = (Vec::new(), Vec::new());
        completion::translate(completions, &mut messages, &mut translated);

        for each in translated {
            let offset = self.data.len() as u64;
            if each.result_length > 0 {
                // SAFETY: the result points into `completions` or `messages`, both of which are still alive.
                self.data.extend_from_slice(unsafe { std::slice::from_raw_parts(each.result, each.result_length) });
            }
            self.items.push(raft_work_item {
                revision: each.revision,
                term: each.term,
                tag: each.tag,
                index: each.index,
                leader: each.leader,
                offset,
                length: each.result_length as u64,
                status: each.status,
                outcome: each.outcome,
                rejection_code: each.rejection_code,
                ..raft_work_item::default()
            });
        }
    }

    /// Transfers ownership of the piece to the application.
    pub(crate) fn into_raw(self: Box<Self>, stride: Stride) -> *mut raft_work {
        let piece = Box::leak(self);
        if !piece.items.is_empty() {
            (piece.work.items, piece.work.item_count) =
                (stride.lay_out(&piece.items, &mut piece.spare), piece.items.len());
        }
        if !piece.data.is_empty() {
            (piece.work.data, piece.work.length) = (piece.data.as_ptr(), piece.data.len());
        }
        piece.work.event = piece.event.as_ref().map_or(ptr::null(), |(event, _)| event);

        let work = ptr::from_mut(piece).cast::<raft_work>();
        given_out().insert(work.addr());
        work
    }

    /// Borrows the piece that `work` points to.
    ///
    /// # Safety
    /// The piece must not be released while it is borrowed.
    pub(crate) unsafe fn of<'a>(work: *const raft_work) -> Result<&'a Self, Failure> {
        refuse_forked()?;
        // SAFETY: the address is in the set, so `into_raw` leaked the piece and `from_raw` has not released it.
        given_out().contains(&work.addr()).then(|| unsafe { &*work.cast() }).ok_or_else(not_work)
    }

    /// Takes a piece back from the application.
    ///
    /// # Safety
    /// The application does not use the pointer again.
    pub(crate) unsafe fn from_raw(work: *const raft_work) -> Result<Box<Self>, Failure> {
        // SAFETY: `into_raw` leaked the box, and only one caller can remove it from the set.
        given_out().remove(&work.addr()).then(|| unsafe { Box::from_raw(work.cast_mut().cast()) }).ok_or_else(not_work)
    }

    /// Whether this piece has a snapshot for the application to read.
    pub(crate) fn has_snapshot(&self) -> bool {
        self.work.kind == RAFT_WORK_RESTORE
    }

    /// Checks an answer to this piece.
    ///
    /// # Safety
    /// The pointers in `given` must meet the requirements in the header.
    pub(crate) unsafe fn check<'a>(&self, given: &raft_work_answer) -> Result<Answer<'a>, Failure> {
        // SAFETY: guaranteed by the caller.
        let (results, keys, effects, data, failure) = unsafe {
            let results = if given.results.is_null() {
                Cow::default()
            } else {
                elements(given.results, given.result_count, given.result_stride, "results")?
            };
            let keys = elements(given.keys, given.key_count, given.result_stride, "keys")?;
            let effects = elements(given.effects, given.effect_count, given.result_stride, "effects")?;
            (results, keys, effects, array(given.data, given.length, "data")?, given_failure(given.failure))
        };

        let (kind, items, applied) = (self.work.kind, self.items.len(), given.result_count);
        let has_results =
            matches!(kind, RAFT_WORK_APPLY | RAFT_WORK_EVALUATE) || kind == RAFT_WORK_VALIDATE && applied > 0;
        if has_results && (applied > items || applied < items && failure.is_none()) {
            return Err(argument(format!("there are {items} commands but {applied} results")));
        }

        let is_inside = |result: &raft_work_result| {
            result.offset.checked_add(result.length).is_some_and(|end| end <= data.len() as u64)
        };
        if let Some(position) = results.iter().position(|result| !is_inside(result)) {
            return Err(argument(format!("result {position} extends past the end of `data`")));
        }
        if !keys.iter().all(is_inside) {
            return Err(argument("a key extends past the end of `data`"));
        }
        if !effects.iter().all(is_inside) {
            return Err(argument("an effect extends past the end of `data`"));
        }
        if kind == RAFT_WORK_DIGEST && data.len() > HostDigest::BYTES {
            return Err(argument(format!("a digest must not exceed {} bytes", HostDigest::BYTES)));
        }

        // SAFETY: guaranteed by the caller.
        let deadline = unsafe { given_deadline(given.deadline) }?;
        Ok(Answer { results, keys, effects, applied, data, deadline, failure })
    }

    /// Completes the engine's task with the application's answer.
    pub(crate) fn complete(self, answer: Answer<'_>) {
        let Some(task) = self.task else { return };

        let bytes = |span: &raft_work_result| &answer.data[span.offset as usize..(span.offset + span.length) as usize];
        let mut results = answer.results.iter().enumerate();
        let mut failure = answer.failure;
        let stored = task.with(|task| match task {
            Task::Evaluate(mut batch) => {
                let mut effects = answer.effects.iter().enumerate();
                let stored = effects.try_for_each(|(position, effect)| batch.set_effect(position, bytes(effect)));
                failure = failure.take().or(stored.err());
                results.try_for_each(|(position, result)| match result.is_rejected {
                    0 => batch.set_result(position, bytes(result)),
                    _ => batch.reject(position, result.rejection_code, &reason_of(bytes(result))),
                })
            }
            Task::Apply(mut batch) => {
                for key in answer.keys.iter() {
                    batch.wake(bytes(key));
                }
                results.try_for_each(|(position, result)| match result.is_rejected {
                    0 => batch.set_result(position, bytes(result)),
                    _ => batch.reject(position, result.rejection_code, &reason_of(bytes(result))),
                })
            }
            Task::Validate(mut batch) if answer.applied == 0 && failure.is_none() => {
                batch.accept_all();
                Ok(())
            }
            Task::Validate(mut batch) => {
                results.filter(|(_, result)| result.is_rejected != 0).try_for_each(|(position, result)| {
                    batch.reject(position, result.rejection_code, &reason_of(bytes(result)))
                })
            }
            Task::Query(query) => {
                for prefix in answer.keys.iter() {
                    query.wait(bytes(prefix));
                }
                Ok(())
            }
            _ => Ok(()),
        });
        stored.transpose().expect("there are no more results than commands");

        task.complete(match (failure, self.source, self.work.kind) {
            (Some(message), ..) => TaskResult::Failed(ApplyFailure::new(answer.applied, message)),
            (_, Some(source), _) => TaskResult::Snapshot(Box::new(source)),
            (_, _, RAFT_WORK_QUERY) => TaskResult::Answer(answer.data.to_vec()),
            (_, _, RAFT_WORK_DIGEST) => {
                TaskResult::Digest(HostDigest::new(answer.data).filter(|_| !answer.data.is_empty()))
            }
            (_, _, RAFT_WORK_EVALUATE) => TaskResult::Evaluated,
            (_, _, RAFT_WORK_VALIDATE) => TaskResult::Validated,
            (_, _, RAFT_WORK_SET_GROUP_VERSION) => TaskResult::VersionSet,
            _ => TaskResult::Changed(answer.deadline),
        });
    }
}
