//! The executor of one state machine: turns the endpoint's work into tasks, one at a time, and their results into reports and
//! completions.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    Applier, Batch, Completion, DigestRequest, Ends, Failure, FrozenSessions, Outcome, Over, Proposed, Results,
    Sessions, StateAt, Stop,
};
use crate::types::{
    Entry, FileName, GroupClock, HostDigest, Index, NotApplied, Reached, ReadPoint, RequestId, Revision, ServerId,
    SessionId, SnapshotMeta, SnapshotSection, StateDigest, Unknown,
};

/// What the endpoint has for a state machine. It is done in order.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Debug)]
pub enum Work {
    /// Apply committed entries at the server `me`. `proposed` names those that were proposed there, ascending.
    ///
    /// If the host said at the start that its state is ahead, the entries may begin before that: the sessions need them, and
    /// the state machine does not. A digest request or a check result is always the last of its batch.
    Apply { me: ServerId, entries: Vec<Entry>, proposed: Vec<Proposed> },
    /// Answer a read. The work before it covers `after`.
    Read { request_id: RequestId, after: ReadPoint },
    /// Begin a snapshot. The work before it ends exactly at `index`.
    BeginSnapshot { index: Index },
    /// Write the next part of the snapshot.
    WriteSnapshot,
    /// Drop the source of the snapshot.
    ReleaseSnapshot,
    /// Replace the sessions by those of a local, complete and verified snapshot file; and the state, too, if `with_host`.
    /// Else the state machine has everything in that snapshot already.
    Restore { file: FileName, meta: SnapshotMeta, with_host: bool },
}

/// What a host must do next. Each task but the two that continue a snapshot has the [`TaskResult`] of the same name.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Debug)]
pub enum Task {
    /// Apply the commands of [`Executor::batch`], which may be none, and set their results.
    Apply,
    /// Answer a read from the present state, which is `at` this point.
    Read { request_id: RequestId, after: ReadPoint, at: StateAt },
    /// Keep the present state for the snapshot at `index`. These sessions are its first part.
    BeginSnapshot { index: Index, sessions: Box<FrozenSessions> },
    /// Say [`Report::SnapshotChunk`] or [`Report::SnapshotFailed`] to the endpoint, from any thread. Later tasks need not wait.
    WriteSnapshot,
    /// Drop what was kept for the snapshot, if anything was.
    ReleaseSnapshot,
    /// As [`Work::Restore`].
    Restore { file: FileName, meta: SnapshotMeta, with_host: bool },
    /// Give a digest of the state, which is at the entry `index`.
    Digest { index: Index },
}

/// How a [`Task`] ended. An `Err` says why it failed.
#[derive(Debug)]
pub enum TaskResult {
    /// The commands are applied, or one failed. Then the group stops.
    Apply(Option<Failure>),
    /// The answer.
    Read(Result<Bytes, String>),
    /// The time of the read was over before its turn, so the state machine was not asked.
    ReadTimedOut,
    /// The snapshot has begun.
    BeginSnapshot(Result<(), String>),
    /// The sessions that were in the snapshot. After a failure, the group stops.
    Restore(Result<Box<Sessions>, String>),
    /// The digest, if the host gives any.
    Digest(Result<Option<HostDigest>, String>),
}

/// What the endpoint learns of a state machine.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Report {
    /// It has applied this much, and the group's clock stands so.
    Applied(Reached, GroupClock),
    /// The request of a session object has opened this session.
    SessionOpened { request_id: RequestId, session: SessionId },
    /// The request of a session object has found that its session has ended. It is open at the endpoint again.
    SessionExpired { request_id: RequestId },
    /// It failed, or differs from the majority: the group stops.
    Stopped(Stop),
    /// The digest of its state and its sessions at the digest request at `index`. `None` if the host gives no digests, or if
    /// its state is ahead of `index`. `Err` if the host failed.
    Digested { index: Index, digest: Result<Option<StateDigest>, String> },
    /// The next part of the snapshot: first the sessions, piece by piece; then what the host writes.
    SnapshotChunk { section: SnapshotSection, bytes: Bytes, is_last: bool },
    /// The host could not write the snapshot. The log stays as it is.
    SnapshotFailed { message: String },
    /// What [`Work::Restore`] asked for now equals the snapshot at `index`.
    Restored { index: Index },
}

/// Takes what an executor decides. The reports of a batch come before the ends of its requests.
pub trait Recipient {
    /// The endpoint must get this, in order.
    fn report(&mut self, report: Report);
    /// The requests in an entry have ended.
    fn entry_ended(&mut self, request_id: RequestId, ends: Ends<'_>);
    /// A read has ended.
    fn read_ended(&mut self, request_id: RequestId, completion: Completion);
}

/// The task that the host has.
#[derive(Debug)]
enum Running {
    Apply(Batch),
    Read(RequestId),
    BeginSnapshot,
    Restore(SnapshotMeta),
    Digest(Index),
}

/// Gives one state machine its tasks.
#[derive(Debug)]
pub struct Executor {
    applier: Applier,
    results: Results,
    work: VecDeque<Work>,
    /// It comes before all other work: the state must still be at its entry.
    digest_request: Option<DigestRequest>,
    running: Option<Running>,
}

impl Executor {
    /// Begins with an empty log. `included` is the last command that the host's own state includes already, or 0.
    /// `result_bytes` is the longest result that is kept.
    pub fn new(included: Revision, result_bytes: usize) -> Self {
        let (applier, results) = (Applier::new(included), Results::new(result_bytes));
        Self { applier, results, work: VecDeque::new(), digest_request: None, running: None }
    }

    /// Appends work.
    pub fn push(&mut self, work: Work) {
        self.work.push_back(work);
    }

    /// The next task; `None` if there is no work, or if the last task is not completed. Work that needs no host is done on the
    /// way: all of it, once the state machine has stopped.
    pub fn next(&mut self, recipient: &mut dyn Recipient) -> Option<Task> {
        while self.running.is_none() {
            let task = match self.digest_request.take() {
                Some(request) => self.begin_digest(request, recipient),
                None => self.work.pop_front().map(|work| self.begin(work, recipient))?,
            };
            if task.is_some() {
                return task;
            }
        }
        None
    }

    fn begin(&mut self, work: Work, recipient: &mut dyn Recipient) -> Option<Task> {
        let is_over = self.applier.is_over();
        let (running, task) = match work {
            Work::Apply { me, entries, proposed } => {
                let batch = self.applier.committed(me, entries, proposed);
                batch.begin(&mut self.results);
                if is_over {
                    self.applied(batch, None, recipient);
                    return None;
                }
                (Running::Apply(batch), Task::Apply)
            }
            Work::Read { request_id, after } => match self.applier.read(after) {
                Ok(at) => (Running::Read(request_id), Task::Read { request_id, after, at }),
                Err(reason) => {
                    recipient.read_ended(request_id, Completion::not_applied(reason));
                    return None;
                }
            },
            Work::BeginSnapshot { .. } if is_over => {
                recipient.report(Report::SnapshotFailed { message: "the group stopped".into() });
                return None;
            }
            Work::BeginSnapshot { index } => {
                (Running::BeginSnapshot, Task::BeginSnapshot { index, sessions: self.applier.sessions.freeze().into() })
            }
            Work::WriteSnapshot => return (!is_over).then_some(Task::WriteSnapshot),
            Work::ReleaseSnapshot => return Some(Task::ReleaseSnapshot),
            Work::Restore { .. } if is_over => return None,
            Work::Restore { file, meta, with_host } => {
                (Running::Restore(meta.clone()), Task::Restore { file, meta, with_host })
            }
        };
        self.running = Some(running);
        Some(task)
    }

    fn begin_digest(&mut self, request: DigestRequest, recipient: &mut dyn Recipient) -> Option<Task> {
        let DigestRequest { index, has_state } = request;
        if !has_state || self.applier.is_over() {
            recipient.report(Report::Digested { index, digest: Ok(None) });
            return None;
        }
        self.running = Some(Running::Digest(index));
        Some(Task::Digest { index })
    }

    /// The batch of [`Task::Apply`], and the place for its results.
    ///
    /// # Panics
    /// If the host has another task, or none.
    pub fn batch(&mut self) -> (&Batch, &mut Results) {
        let Some(Running::Apply(batch)) = &self.running else { panic!("there is no batch to apply") };
        (batch, &mut self.results)
    }

    /// Takes the result of the last task.
    ///
    /// # Panics
    /// If it is that of another task.
    pub fn complete(&mut self, result: TaskResult, recipient: &mut dyn Recipient) {
        match (self.running.take(), result) {
            (Some(Running::Apply(batch)), TaskResult::Apply(failure)) => self.applied(batch, failure, recipient),
            (Some(Running::Read(request_id)), TaskResult::Read(answer)) => {
                let answered = Completion::new(Outcome::Answered, self.applier.reached().revision);
                let completion = match answer {
                    Ok(result) => Completion { result, ..answered },
                    Err(message) => Completion::not_applied(NotApplied::Failed(message)),
                };
                recipient.read_ended(request_id, completion);
            }
            (Some(Running::Read(request_id)), TaskResult::ReadTimedOut) => {
                recipient.read_ended(request_id, Completion::unknown(Unknown::TimedOut));
            }
            (Some(Running::BeginSnapshot), TaskResult::BeginSnapshot(begun)) => {
                begun.unwrap_or_else(|message| recipient.report(Report::SnapshotFailed { message }));
            }
            (Some(Running::Restore(meta)), TaskResult::Restore(Ok(sessions))) => {
                self.applier.restored(*sessions, &meta);
                recipient.report(Report::Restored { index: meta.position.index });
            }
            (Some(Running::Restore(_)), TaskResult::Restore(Err(message))) => {
                self.fail(format!("restore failed: {message}"), recipient);
            }
            (Some(Running::Digest(index)), TaskResult::Digest(digest)) => {
                let digest = digest.map(|host| host.map(|host| self.applier.sessions.digested(index, host)));
                recipient.report(Report::Digested { index, digest });
            }
            (running, result) => panic!("{result:?} is not the result of {running:?}"),
        }
    }

    fn applied(&mut self, batch: Batch, failure: Option<Failure>, recipient: &mut dyn Recipient) {
        let mut applied = self.applier.applied(batch, &self.results, failure);
        self.digest_request = applied.digest_request;
        // The endpoint forgets a request when it learns that its entry is applied. So the returned ones come first.
        applied.take_returned().into_iter().for_each(|report| recipient.report(report));
        recipient.report(Report::Applied(self.applier.reached(), self.applier.clock()));
        applied.stop.take().into_iter().for_each(|stop| recipient.report(Report::Stopped(stop)));
        applied.end_requests(&mut self.results, |request_id, ends| recipient.entry_ended(request_id, ends));
    }

    /// The state is not reliable any more, for example because a callback panicked. The group stops.
    pub fn fail(&mut self, reason: String, recipient: &mut dyn Recipient) {
        self.applier.failed(reason).into_iter().for_each(|stop| recipient.report(Report::Stopped(stop)));
        self.abandon(recipient);
    }

    /// The server is closed. The host gets no more tasks but the release of a snapshot, and [`Executor::next`] ends the requests
    /// that are left.
    pub fn close(&mut self, recipient: &mut dyn Recipient) {
        self.applier.over.get_or_insert(Over::Closed);
        self.abandon(recipient);
    }

    /// The task that the host has will not be completed: ends its requests.
    fn abandon(&mut self, recipient: &mut dyn Recipient) {
        match self.running.take() {
            Some(Running::Apply(batch)) => self.applied(batch, None, recipient),
            Some(Running::Read(request_id)) => {
                self.work.push_front(Work::Read { request_id, after: ReadPoint::Index(0) })
            }
            Some(Running::BeginSnapshot | Running::Restore(_) | Running::Digest(_)) | None => {}
        }
    }

    /// What decides about the entries.
    pub fn applier(&self) -> &Applier {
        &self.applier
    }

    /// The sessions, for tests and the simulator.
    pub fn sessions(&mut self) -> &mut Sessions {
        &mut self.applier.sessions
    }
}
