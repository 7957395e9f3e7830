//! The state machine of a host that takes work out, instead of being called: implements the engine's trait by pieces of
//! work.
//!
//! The engine calls a [`PulledMachine`], on its own threads. It puts a piece of work on the [`WorkQueue`] of the server. A
//! batch of commands is taken: the engine does not wait, and the thread that brings the answer does the rest of the work.
//! For the other pieces the engine waits. Completions and notices need no answer.

use std::collections::VecDeque;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_engine::{
    ApplyBatch, ApplyFailure, Completion, HostDigest, Notice, Query, Revision, SnapshotReader, SnapshotSource,
    SnapshotStep, StateMachine, WorkHandler,
};

use crate::call::reason_of;
use crate::completion;
use crate::error::RAFT_OUTCOME_APPLIED;
use crate::host::c_text;
use crate::state_machine::raft_notice;
use crate::work_queue::{
    Pipe, Place, RAFT_WORK_APPLY, RAFT_WORK_COMPLETIONS, RAFT_WORK_DIGEST, RAFT_WORK_END, RAFT_WORK_NOTICE,
    RAFT_WORK_QUERY, RAFT_WORK_RESTORE, RAFT_WORK_SNAPSHOT, SharedReader, Work, WorkQueue, raft_work_item,
};

/// The engine's snapshot of a pulled group. Dropping it tells the host that the rest is not needed.
struct PulledSnapshot(Arc<Pipe>);

impl SnapshotSource for PulledSnapshot {
    fn write(&mut self, buffer: &mut [u8]) -> Result<SnapshotStep, String> {
        self.0.read(buffer)
    }
}

impl Drop for PulledSnapshot {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

/// The end of a group's work. The host gets [`RAFT_WORK_END`] after two events: the start has succeeded, and the engine has
/// dropped the state machine. They come in any order, because the server can close during the start. A start that fails
/// brings only the second.
pub(crate) struct End {
    group: u64,
    queue: Arc<WorkQueue>,
    /// One of the two events has happened.
    is_near: AtomicBool,
}

impl End {
    /// Call this once for each event.
    pub(crate) fn approach(&self) {
        if self.is_near.swap(true, Ordering::Relaxed) {
            self.queue.tell(Work::new(RAFT_WORK_END, self.group));
        }
    }
}

/// A state machine whose work the host takes.
pub(crate) struct PulledMachine {
    pub(crate) group: u64,
    pub(crate) queue: Arc<WorkQueue>,
    pub(crate) applied: Revision,
    pub(crate) end: Arc<End>,
    /// The tags and revisions of the commands whose proposers the host has answered by itself, in the order of their
    /// completions.
    told: VecDeque<(u64, Revision)>,
    /// Where the answer to the batch arrives that the host has.
    taken: Option<Arc<Place>>,
}

const CLOSING: &str = "the server is closing";

impl PulledMachine {
    pub(crate) fn new(group: u64, queue: Arc<WorkQueue>, applied: Revision) -> Self {
        let end = Arc::new(End { group, queue: queue.clone(), is_near: AtomicBool::new(false) });
        Self { group, queue, applied, end, told: VecDeque::new(), taken: None }
    }

    fn piece(&self, kind: u32) -> Work {
        Work::new(kind, self.group)
    }
}

impl StateMachine for PulledMachine {
    fn hand_over(&mut self, batch: &ApplyBatch<'_>) -> Option<WorkHandler> {
        if self.queue.is_abandoned() {
            return None;
        }
        let mut piece = self.piece(RAFT_WORK_APPLY);
        piece.data.reserve(batch.commands().map(|command| command.data.len()).sum());
        for command in batch.commands() {
            piece.items.push(raft_work_item {
                revision: command.revision,
                term: command.term,
                log_time: command.log_time.0,
                wall_time: command.wall_time.0,
                offset: piece.data.len() as u64,
                length: command.data.len() as u64,
                ..raft_work_item::default()
            });
            piece.data.extend_from_slice(command.data);
        }
        for (position, tag) in batch.tags() {
            let item = &mut piece.items[position];
            (item.tag, item.outcome) = (tag, RAFT_OUTCOME_APPLIED);
        }
        self.taken = Some(piece.place.clone());
        let queue = self.queue.clone();
        Some(Box::new(move |item| queue.hand_over(piece, item)))
    }

    /// The host has applied the batch, or the server is closing.
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        let failed = |applied, message: String| ApplyFailure { applied, message };
        let answer = self.taken.take().and_then(|place| place.take());
        let answer = answer.ok_or_else(|| failed(0, CLOSING.into()))?;
        for (position, result) in answer.results.iter().enumerate() {
            // `Answer::copy` found that the range is inside.
            let bytes = &answer.data[result.offset as usize..(result.offset + result.length) as usize];
            let stored = match result.is_rejected {
                0 => batch.set_result(position, bytes),
                _ => batch.reject(position, result.rejection_code, &reason_of(bytes)),
            };
            stored.map_err(|message| failed(position, message))?;
        }
        if let Some(message) = answer.failure {
            // The host tells nobody. It gets the completions of all commands, also of those before the one that failed.
            return Err(failed(answer.applied, message));
        }
        self.told = batch.tags().map(|(position, tag)| (tag, batch.command(position).revision)).collect();
        Ok(())
    }

    fn query(&mut self, query: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        let mut piece = self.piece(RAFT_WORK_QUERY);
        piece.data.extend_from_slice(query.request);
        (piece.shown.revision, piece.shown.log_time) = (query.revision, query.log_time.0);
        piece.shown.wall_time = query.wall_time.0;
        let answer = self.queue.ask(piece).ok_or(CLOSING)?;
        reply.extend_from_slice(&answer.data);
        answer.failure.map_or(Ok(()), Err)
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        let (mut piece, pipe) = (self.piece(RAFT_WORK_SNAPSHOT), self.queue.new_pipe());
        piece.pipe = Some(pipe.clone());
        let source = PulledSnapshot(pipe);
        let answer = self.queue.ask(piece).ok_or(CLOSING)?;
        answer.failure.map_or(Ok(()), Err)?;
        Ok(Box::new(source))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut piece = self.piece(RAFT_WORK_RESTORE);
        piece.shown.revision = snapshot.revision();
        let shared = Arc::new(SharedReader::new(NonNull::from(snapshot)));
        piece.snapshot = Some(shared.clone());
        let answer = self.queue.ask(piece);
        // A read in progress holds the lock.
        shared.lock().0 = None;
        answer.ok_or(CLOSING)?.failure.map_or(Ok(()), Err)
    }

    fn digest(&mut self) -> Result<Option<HostDigest>, String> {
        let answer = self.queue.ask(self.piece(RAFT_WORK_DIGEST)).ok_or(CLOSING)?;
        match answer.failure {
            Some(message) => Err(message),
            None if answer.data.is_empty() => Ok(None),
            None => Ok(HostDigest::new(&answer.data)),
        }
    }

    fn completed(&mut self, completions: &[Completion]) {
        let mut piece = self.piece(RAFT_WORK_COMPLETIONS);
        let (mut messages, mut translated) = (Vec::new(), Vec::new());
        completion::translate(completions, &mut messages, &mut translated);
        for each in translated {
            if self.told.pop_front_if(|told| *told == (each.tag, each.revision)).is_some() {
                continue;
            }
            let offset = piece.data.len() as u64;
            if each.result_length > 0 {
                // SAFETY: it points into the completions or into their messages, which live here.
                let bytes = unsafe { std::slice::from_raw_parts(each.result, each.result_length) };
                piece.data.extend_from_slice(bytes);
            }
            piece.items.push(raft_work_item {
                revision: each.revision,
                term: each.term,
                log_time: 0,
                wall_time: 0,
                tag: each.tag,
                index: each.index,
                leader: each.leader,
                offset,
                length: each.result_length as u64,
                status: each.status,
                outcome: each.outcome,
                rejection_code: each.rejection_code,
                reserved: 0,
            });
        }
        if !piece.items.is_empty() {
            self.queue.tell(piece);
        }
    }

    fn notice(&mut self, notice: &Notice) {
        let mut piece = self.piece(RAFT_WORK_NOTICE);
        let message = c_text(notice.to_string());
        piece.notice = Some((Box::new(raft_notice::new(notice, &message)), message));
        self.queue.tell(piece);
    }

    fn applied(&self) -> Revision {
        self.applied
    }

    fn takes_work(&self) -> bool {
        true
    }
}

impl Drop for PulledMachine {
    fn drop(&mut self) {
        self.end.approach();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_was_not_taken_goes_with_its_server() {
        let queue = Arc::<WorkQueue>::default();
        let released = Arc::downgrade(&queue);
        PulledMachine::new(1, queue.clone(), 0).notice(&Notice::Room);
        drop(queue);
        assert!(released.upgrade().is_none());
    }
}
