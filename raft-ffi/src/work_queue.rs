//! Pieces of work, on their way from the engine to a host that takes them out, and their answers on the way back.

use std::collections::VecDeque;
use std::ffi::CString;
use std::ptr::{self, NonNull};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use raft_engine::{SnapshotReader, SnapshotStep, WorkItem, WorkSignal};

use crate::handle::{Boxed, Kind};
use crate::state_machine::raft_notice;

/// Apply the commands in `items`. Answer with a result for each.
pub const RAFT_WORK_APPLY: u32 = 1;
/// Answer the query in `data`. `revision`, `log_time` and `wall_time` are as in raft_query.
pub const RAFT_WORK_QUERY: u32 = 2;
/// Begin a snapshot: copy what later commands may change, and answer. Then write the snapshot with
/// raft_snapshot_writer_write.
pub const RAFT_WORK_SNAPSHOT: u32 = 3;
/// Replace the state by a snapshot, which raft_work_read reads, and answer. `revision` is that of the last command in
/// it.
pub const RAFT_WORK_RESTORE: u32 = 4;
/// Answer with a digest of the state, at most 32 bytes; without bytes if the state machine has no digests.
pub const RAFT_WORK_DIGEST: u32 = 5;
/// Submitted requests have completed: they are in `items`. Needs no answer.
pub const RAFT_WORK_COMPLETIONS: u32 = 6;
/// A notice, in `notice`. Needs no answer.
pub const RAFT_WORK_NOTICE: u32 = 7;
/// The state machine of the group is not used any more. This comes once for each group that was started. Needs no
/// answer.
pub const RAFT_WORK_END: u32 = 8;

/// A command or a completion in a piece of work: numbers only, so that other languages can read many of them at
/// once.
#[repr(C)]
#[allow(non_camel_case_types)]
#[derive(Clone, Copy, Default)]
pub struct raft_work_item {
    /// As raft_command.revision or raft_completion.revision.
    pub revision: u64,
    /// As raft_command.term or raft_completion.term.
    pub term: u64,
    /// As raft_command.log_time; 0 for a completion.
    pub log_time: u64,
    /// As raft_completion.tag. For a command, see `outcome`.
    pub tag: u64,
    /// As raft_completion.index; 0 for a command.
    pub index: u64,
    /// As raft_completion.leader; 0 for a command.
    pub leader: u64,
    /// Where the bytes of the command or of the result begin in the `data` of the piece of work.
    pub offset: u64,
    /// Their length.
    pub length: u64,
    /// As raft_completion.status; 0 for a command.
    pub status: i32,
    /// As raft_completion.outcome. For a command: RAFT_OUTCOME_APPLIED if it was proposed here, with this `tag`, and
    /// your answer is its completion. None follows, unless the answer has a `failure` or comes after raft_server_close.
    /// Else 0.
    pub outcome: u32,
    /// As raft_completion.rejection_code; 0 for a command.
    pub rejection_code: i32,
    /// Zero.
    pub reserved: u32,
    /// As raft_command.wall_time; 0 for a completion.
    pub wall_time: u64,
}

/// A piece of work. Everything that it points to lives until raft_work_done.
#[repr(C)]
#[allow(non_camel_case_types)]
#[derive(Clone, Copy)]
pub struct raft_work {
    /// The size of the struct that the library passes.
    pub size: usize,
    /// RAFT_WORK_...
    pub kind: u32,
    /// Zero.
    pub reserved0: u32,
    /// The group's id.
    pub group: u64,
    /// Commands or completions; else NULL.
    pub items: *const raft_work_item,
    /// How many items there are.
    pub item_count: usize,
    /// The bytes of all items, or of a query; NULL if there are none.
    pub data: *const u8,
    /// The length of `data` in bytes.
    pub length: usize,
    /// See RAFT_WORK_...
    pub revision: u64,
    /// See RAFT_WORK_...
    pub log_time: u64,
    /// With RAFT_WORK_NOTICE, the notice; else NULL.
    pub notice: *const raft_notice,
    /// With RAFT_WORK_SNAPSHOT, where the snapshot goes; else NULL.
    pub writer: *mut raft_snapshot_writer,
    /// See RAFT_WORK_...
    pub wall_time: u64,
    /// Zero.
    pub reserved: [u64; 3],
}

/// What became of one command.
#[repr(C)]
#[allow(non_camel_case_types)]
#[derive(Clone, Copy)]
pub struct raft_work_result {
    /// Where the result begins in the `data` of the answer.
    pub offset: u64,
    /// Its length. The limit is that of raft_results_set, for the proposers that the host does not answer by itself.
    pub length: u64,
    /// If the command is rejected, the code for its proposer. The reason is the result, in UTF-8. No reason is refused,
    /// as in raft_results_reject.
    pub rejection_code: i32,
    /// 1 if the command is rejected; else 0.
    pub is_rejected: u32,
}

/// Where a snapshot goes. Release it with raft_snapshot_writer_end.
#[allow(non_camel_case_types)]
pub struct raft_snapshot_writer {
    pub(crate) pipe: Arc<Pipe>,
}

impl Boxed for raft_snapshot_writer {
    const KIND: Kind = Kind::SnapshotWriter;
}

/// A piece of work, with everything that it shows to the host.
pub(crate) struct Work {
    pub(crate) shown: raft_work,
    pub(crate) items: Vec<raft_work_item>,
    pub(crate) data: Vec<u8>,
    /// The notice, and its message.
    pub(crate) notice: Option<(Box<raft_notice>, CString)>,
    pub(crate) snapshot: Option<Arc<SharedReader>>,
    pub(crate) pipe: Option<Arc<Pipe>>,
    pub(crate) place: Arc<Place>,
}

// SAFETY: the pointers in `shown` and in the notice are into the piece itself.
unsafe impl Send for Work {}

impl Work {
    pub(crate) fn new(kind: u32, group: u64) -> Self {
        let shown = raft_work {
            size: size_of::<raft_work>(),
            kind,
            reserved0: 0,
            group,
            items: ptr::null(),
            item_count: 0,
            data: ptr::null(),
            length: 0,
            revision: 0,
            log_time: 0,
            notice: ptr::null(),
            writer: ptr::null_mut(),
            wall_time: 0,
            reserved: [0; 3],
        };
        let (items, data) = (Vec::new(), Vec::new());
        Self { shown, items, data, notice: None, snapshot: None, pipe: None, place: Arc::default() }
    }

    /// Whether the engine waits for what the host answers.
    pub(crate) fn needs_answer(&self) -> bool {
        self.shown.kind <= RAFT_WORK_DIGEST
    }
}

/// The answer of the host, copied.
#[derive(Default)]
pub(crate) struct Answer {
    pub(crate) results: Vec<raft_work_result>,
    pub(crate) applied: usize,
    pub(crate) data: Vec<u8>,
    pub(crate) failure: Option<String>,
}

/// Where the answer to one piece of work arrives.
#[derive(Default)]
pub(crate) struct Place(Mutex<Option<Answer>>);

impl Place {
    /// Takes the answer, if it is there.
    pub(crate) fn take(&self) -> Option<Answer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// The work of a server that the host has not taken yet.
#[derive(Default)]
pub(crate) struct WorkQueue {
    state: Mutex<QueueState>,
    /// Makes the server's descriptor readable while there is work.
    signal: OnceLock<WorkSignal>,
    /// There is work, or an end.
    added: Condvar,
    /// There is an answer, or an end.
    answered: Condvar,
}

#[derive(Default)]
struct QueueState {
    // Boxed, because the vector moves them.
    work: VecDeque<Box<Work>>,
    /// Pieces that have no answer yet, and need one.
    open: usize,
    /// The batch that is taken to the host, and where its answer arrives.
    taken: Option<(Arc<Place>, WorkItem)>,
    /// The engine waits for no answer any more.
    is_abandoned: bool,
    /// Nothing more will be added.
    is_ended: bool,
    pipes: Vec<Arc<Pipe>>,
}

pub(crate) enum Taken {
    /// A piece of work.
    Work(Box<Work>),
    /// There was none in time.
    Nothing,
    /// There will be none any more.
    End,
}

/// How long a close waits for answers of the host. After that, the pieces that are out have no effect.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

#[allow(clippy::disallowed_methods, reason = "the host's timeout is real time")]
fn now() -> Instant {
    Instant::now()
}

impl WorkQueue {
    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the server is closing, so that the engine waits for no answer any more.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.lock().is_abandoned
    }

    /// Makes the pipe for a snapshot. It ends when the server closes.
    pub(crate) fn new_pipe(&self) -> Arc<Pipe> {
        let pipe = Arc::<Pipe>::default();
        let mut state = self.lock();
        // A pipe whose snapshot has ended is known only here.
        state.pipes.retain(|pipe| Arc::strong_count(pipe) > 1);
        state.pipes.push(pipe.clone());
        pipe
    }

    /// From now on, the descriptor of the server tells whether there is work.
    pub(crate) fn announce_by(&self, signal: WorkSignal) {
        let state = self.lock();
        self.signal.get_or_init(|| signal).set(!state.work.is_empty());
    }

    fn add(&self, state: &mut QueueState, piece: Work) {
        state.work.push_back(Box::new(piece));
        self.added.notify_one();
        self.announce(state);
    }

    fn announce(&self, state: &QueueState) {
        if let Some(signal) = self.signal.get() {
            signal.set(!state.work.is_empty());
        }
    }

    /// Adds work that needs no answer.
    pub(crate) fn tell(&self, piece: Work) {
        self.add(&mut self.lock(), piece);
    }

    /// Adds work, and waits for its answer. `None`: the server is closing.
    pub(crate) fn ask(&self, piece: Work) -> Option<Answer> {
        let place = piece.place.clone();
        let mut state = self.lock();
        if state.is_abandoned {
            return None;
        }
        self.add(&mut state, piece);
        state.open += 1;
        loop {
            let answer = place.take();
            if answer.is_some() || state.is_abandoned {
                state.open -= 1;
                self.answered.notify_all();
                return answer;
            }
            state = self.answered.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Adds a batch of commands. Its answer, or the close of the server, resumes the engine's work for it.
    pub(crate) fn hand_over(&self, piece: Work, item: WorkItem) {
        let mut state = self.lock();
        if state.is_abandoned {
            drop(state);
            return item.complete();
        }
        state.taken = Some((piece.place.clone(), item));
        self.add(&mut state, piece);
        state.open += 1;
    }

    /// Brings the answer to a piece of work.
    pub(crate) fn answer(&self, place: &Arc<Place>, answer: Answer) {
        let mut state = self.lock();
        *place.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(answer);
        let taken = state.taken.take_if(|(of, _)| Arc::ptr_eq(of, place));
        state.open -= usize::from(taken.is_some());
        drop(state);
        self.answered.notify_all();
        taken.into_iter().for_each(|(_, item)| item.complete());
    }

    pub(crate) fn take(&self, timeout: Duration) -> Taken {
        let deadline = now().checked_add(timeout);
        let mut state = self.lock();
        loop {
            if let Some(work) = state.work.pop_front() {
                self.announce(&state);
                return Taken::Work(work);
            }
            if state.is_ended {
                return Taken::End;
            }
            let left = deadline.map_or(timeout, |deadline| deadline.saturating_duration_since(now()));
            if left.is_zero() {
                return Taken::Nothing;
            }
            state = self.added.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Before the server closes: gives the host a moment to answer what it has, and then releases the engine's threads.
    pub(crate) fn abandon(&self) {
        let end = now() + LAST_ANSWERS;
        let mut state = self.lock();
        if state.is_abandoned {
            return;
        }
        // What the host has not taken, it cannot answer.
        while state.open > state.work.iter().filter(|piece| piece.needs_answer()).count() {
            let left = end.saturating_duration_since(now());
            if left.is_zero() {
                break;
            }
            state = self.answered.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        state.is_abandoned = true;
        state.work.retain(|piece| !piece.needs_answer());
        self.announce(&state);
        let pipes = std::mem::take(&mut state.pipes);
        let taken = state.taken.take();
        drop(state);
        self.answered.notify_all();
        taken.into_iter().for_each(|(_, item)| item.complete());
        pipes.iter().for_each(|pipe| pipe.abandon());
    }

    /// After the server is closed: nothing more comes.
    pub(crate) fn end(&self) {
        self.lock().is_ended = true;
        self.added.notify_all();
    }
}

/// The engine's snapshot, for as long as the piece of work is out.
pub(crate) struct SharedReader(Mutex<ReaderPointer>);

pub(crate) struct ReaderPointer(pub(crate) Option<NonNull<SnapshotReader>>);

// SAFETY: the engine's reader is Send, and the mutex gives it to one thread at a time.
unsafe impl Send for ReaderPointer {}

impl SharedReader {
    pub(crate) fn new(reader: NonNull<SnapshotReader>) -> Self {
        Self(Mutex::new(ReaderPointer(Some(reader))))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, ReaderPointer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The bytes of a snapshot, from the host to the engine's thread that writes it.
#[derive(Default)]
pub(crate) struct Pipe {
    state: Mutex<PipeState>,
    changed: Condvar,
}

#[derive(Default)]
struct PipeState {
    data: Vec<u8>,
    /// How many bytes of `data` the engine has taken.
    taken: usize,
    end: Option<Result<(), String>>,
    is_abandoned: bool,
}

impl Pipe {
    fn lock(&self) -> MutexGuard<'_, PipeState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the engine has taken the bytes before. False: it wants no more.
    pub(crate) fn write(&self, data: &[u8]) -> bool {
        let is_full = |state: &mut PipeState| state.taken < state.data.len() && !state.is_abandoned;
        let mut state = self.changed.wait_while(self.lock(), is_full).unwrap_or_else(PoisonError::into_inner);
        if state.is_abandoned {
            return false;
        }
        state.data.clear();
        state.data.extend_from_slice(data);
        state.taken = 0;
        self.changed.notify_all();
        true
    }

    pub(crate) fn end(&self, failure: Option<String>) {
        self.lock().end = Some(failure.map_or(Ok(()), Err));
        self.changed.notify_all();
    }

    pub(crate) fn abandon(&self) {
        self.lock().is_abandoned = true;
        self.changed.notify_all();
    }

    /// Waits for bytes of the host, and takes them.
    pub(crate) fn read(&self, buffer: &mut [u8]) -> Result<SnapshotStep, String> {
        let is_idle =
            |state: &mut PipeState| state.taken == state.data.len() && state.end.is_none() && !state.is_abandoned;
        let mut state = self.changed.wait_while(self.lock(), is_idle).unwrap_or_else(PoisonError::into_inner);
        if state.is_abandoned {
            return Err("the server is closing".into());
        }
        let rest = &state.data[state.taken..];
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        state.taken += count;
        self.changed.notify_all();
        let is_empty = state.taken == state.data.len();
        match &state.end {
            Some(Err(failure)) => Err(failure.clone()),
            end => Ok(SnapshotStep { bytes: count, is_last: is_empty && end.is_some() }),
        }
    }
}
