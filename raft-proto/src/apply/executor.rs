//! The executor, which drives one state machine. It turns work from the endpoint into tasks, one at a time, and turns
//! task results into reports and completions.
//!
//! Work is processed in order, except that a query leaves the queue as soon as the state is recent enough for it. Such
//! queries take turns with the remaining work (`turns.rs`), so neither can starve the other.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::checks::Checks;
use super::pace::Pace;
use super::ticks::Ticks;
use super::{
    Applier, Batch, Beginning, Candidate, Completion, DigestKind, DigestRequest, DigestTiming, EntryOutcomes,
    Evaluation, Failure, FrozenSessions, HaltReason, KeptState, OnMismatch, Outcome, PendingQuery, Proposals, Proposed,
    Queries, Results, Sessions, StateAt, Stop, Suspects, Ticket, Turn,
};
use crate::types::{
    AppliedTime, ConnectionId, ConsistencyCheck, Deadline, Divergence, Entry, EntryKind, FileName, HostDigest, Index,
    LogTime, NewEntry, NotApplied, Reached, ReadPoint, RequestId, Revision, ServerId, SessionId, SnapshotMeta,
    SnapshotSection, StateDigest, Time, Trim, Unknown, Version,
};

/// Work that the endpoint queues for a state machine.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Debug)]
pub enum Work {
    /// Apply committed entries on server `me`. `proposed` lists the locally proposed entries in ascending order.
    ///
    /// If the application started with state that is ahead of the applied index, the entries may include commands that
    /// it has already applied. The sessions need those commands, although the state machine does not. A digest request
    /// or check result is always last in its batch, and an upgrade is always the only entry in its batch.
    Apply { me: ServerId, entries: Vec<Entry>, proposed: Vec<Proposed> },
    /// Have the application evaluate proposals, then send [`Report::Evaluated`]. Earlier work has advanced the state to
    /// the end of the log.
    Evaluate(Proposals),
    /// Serve a read. Earlier work has already advanced the state to `after`.
    Read { request_id: RequestId, after: ReadPoint },
    /// Run these queries against the state machine. Earlier work has already advanced the state to `after`.
    Query { after: ReadPoint, queries: Vec<PendingQuery> },
    /// Run each waiting query whose deadline is at or before `now` one last time.
    ExpireWaits { now: Time },
    /// Fail these queries if they are still waiting. `None` selects all waiting queries.
    EndWaits { request_ids: Option<Vec<RequestId>>, reason: NotApplied },
    /// Have the application validate client commands, then send [`Report::Checked`]. `tickets` identifies the
    /// connections that the commands came from.
    Check { request_id: RequestId, commands: Vec<Candidate>, tickets: Vec<Ticket> },
    /// Begin a snapshot. Earlier work has advanced the state exactly to `index`.
    BeginSnapshot { index: Index },
    /// Write the next part of the snapshot.
    WriteSnapshot,
    /// Drop the snapshot source.
    ReleaseSnapshot,
    /// Restore the sessions from a complete, verified local snapshot file. If `with_host` is set, restore the
    /// application state as well. Otherwise the state machine already contains everything in the snapshot.
    ///
    /// A suspended state machine is always restored, and then resumes. `has_diverged` rules out
    /// [`Executor::keep_state`].
    Restore { file: FileName, meta: SnapshotMeta, with_host: bool, has_diverged: bool },
    /// Handle a mismatch at later check results in this way.
    SetOnMismatch(OnMismatch),
    /// The replica has diverged at the check result with this index before, so it passes that entry only with a digest.
    RequireDigestAt(Index),
    /// The state that the application starts with has this version. Precedes all other work, unless the version is 0.
    StartAtVersion(Version),
    /// Compute a digest of the current state only to send [`Report::DigestTimed`].
    TimeDigest,
    /// Send [`Report::Pong`], which shows that no earlier task is stuck in the application.
    Ping,
}

/// The next action for the application. Except for the two tasks that continue a snapshot, each task completes with the
/// [`TaskResult`] of the same name.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Debug)]
pub enum Task {
    /// Apply the commands in [`Executor::batch`], which may be empty, and set their results. If there are more than
    /// [`Executor::max_commands`], apply them in parts and call [`Executor::applied_part`] in between.
    Apply,
    /// Evaluate the commands in [`Executor::evaluation`], and leave the state unchanged.
    Evaluate,
    /// Serve a read from the current state, whose position is `at`.
    Read { request_id: RequestId, after: ReadPoint, at: StateAt },
    /// Answer [`Executor::query`] from the current state, whose position is `at`. The task completes like a read, or
    /// with [`TaskResult::Wait`].
    Query { at: StateAt },
    /// Validate [`Executor::candidates`].
    Check,
    /// Capture the current state for the snapshot at `index`. `sessions` forms the first section of the snapshot.
    BeginSnapshot { index: Index, sessions: Box<FrozenSessions> },
    /// Send [`Report::SnapshotChunk`] or [`Report::SnapshotFailed`] to the endpoint, from any thread. Later tasks do
    /// not have to wait for this one.
    WriteSnapshot,
    /// Release any state captured for the snapshot.
    ReleaseSnapshot,
    /// See [`Work::Restore`].
    Restore { file: FileName, meta: SnapshotMeta, with_host: bool },
    /// Compute a digest of the state, which is at log index `index`.
    Digest { index: Index, kind: DigestKind },
}

/// The result of a [`Task`]. An `Err` contains the reason for the failure.
#[derive(Debug)]
pub enum TaskResult {
    /// `None` if all commands were applied. A failure stops the group.
    Apply(Option<Failure>),
    /// A failure rejects one command. The others are evaluated again.
    Evaluate(Result<(), String>),
    /// The response to a read or query.
    Read(Result<Bytes, String>),
    /// The query cannot be answered yet. Run it again when a key with this prefix changes.
    Wait(Bytes),
    /// The commands were validated. `false` means that the application accepts these and all future commands.
    Check(Result<bool, String>),
    /// The snapshot has begun.
    BeginSnapshot(Result<(), String>),
    /// The sessions read from the snapshot. A failure stops the group.
    Restore(Result<Box<Sessions>, String>),
    /// The digest, or `None` if the application does not provide digests.
    Digest(Result<Option<HostDigest>, String>),
}

/// A notification to the endpoint about a state machine.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Report {
    /// The position through which the state machine has applied the log, the group's clocks at that position, and how
    /// long the application took for the batch, if it was called.
    Applied(Reached, AppliedTime, Option<Duration>),
    /// The executor has reached [`Work::Evaluate`]. The endpoint does not need to learn this promptly.
    Evaluating,
    /// The entries for the first proposals of [`Work::Evaluate`], and a description of any failure. There are none if
    /// the state machine has stopped.
    Evaluated { entries: Vec<NewEntry>, failure: Option<String> },
    /// The application has a problem that an operator has to solve, or no longer has one. This does not come from the
    /// executor, and does not affect the group.
    Problem(Option<String>),
    /// The response to [`Work::Ping`].
    Pong,
    /// The state machine has spent this long on a part of a batch, and has not finished the batch yet.
    Progressed(Duration),
    /// The state at log index `index` needs a tick at log time `due`, if set. `is_stuck` means that the deadline is
    /// still in the past after many consecutive ticks. `needs_log_time` means that it has a deadline in log time.
    Deadline { index: Index, due: Option<LogTime>, is_stuck: bool, needs_log_time: bool },
    /// A session object's request opened this session.
    SessionOpened { request_id: RequestId, session: SessionId },
    /// A session object's request found that its session has ended. The request is pending at the endpoint again.
    SessionExpired { request_id: RequestId },
    /// A batch evicted `count` sessions. `index` is the last entry that evicted one.
    SessionsEvicted { index: Index, count: u64 },
    /// The state has reached the start of a lineage.
    Began(Beginning),
    /// Client requests have completed. An entry produces one completion per command, in order, which may be spread
    /// over several reports.
    Answered(Vec<(RequestId, Completion)>),
    /// The commands from [`Work::Check`] were validated. `has_check` means that the application wants to validate
    /// future commands as well.
    Checked { request_id: RequestId, commands: Vec<Candidate>, has_check: bool },
    /// Queries are waiting. [`Work::ExpireWaits`] is due at this time, unless an earlier time was reported.
    Waiting(Time),
    /// The group stops because the state machine failed or diverged.
    Stopped(Stop),
    /// The replica has diverged, and its state machine is suspended until [`Work::Restore`].
    Suspended(Divergence),
    /// The state machine has applied a check result.
    CheckPassed,
    /// The state is part of this unresolved split, or is no longer part of any.
    Disputed(Option<Arc<ConsistencyCheck>>),
    /// The digest of the state and sessions for the digest request at `index`. It is `None` if the application does not
    /// provide digests or its state is ahead of `index`, and `Err` if the application failed.
    Digested { index: Index, digest: Result<Option<StateDigest>, String> },
    /// The application has been asked for the digest that default checks use. `None` if it did not provide one.
    DigestTimed(Option<DigestTiming>),
    /// The application has started to capture its state or to produce a chunk, or has finished capturing its state.
    /// [`Report::SnapshotChunk`] and [`Report::SnapshotFailed`] also mean that the callback has finished.
    SnapshotCallback { is_running: bool },
    /// The next snapshot chunk. The session chunks come first, followed by the application's data.
    SnapshotChunk { section: SnapshotSection, bytes: Bytes, is_last: bool },
    /// The application failed to write the snapshot. The log is unchanged.
    SnapshotFailed { message: String },
    /// The state selected by [`Work::Restore`] now matches the snapshot at `index`.
    Restored { index: Index },
}

/// Receives the output of an executor. A batch's reports are delivered before its completions.
pub trait Recipient {
    /// Delivers a report, which must reach the endpoint in order.
    fn report(&mut self, report: Report);
    /// Called when the requests in an entry have completed.
    fn entry_ended(&mut self, request_id: RequestId, ends: EntryOutcomes<'_>);
    /// Called when a read has completed.
    fn read_ended(&mut self, request_id: RequestId, completion: Completion);
}

/// The task that the application is currently running.
#[derive(Debug)]
enum Running {
    Apply(Batch),
    Evaluate(Box<Evaluation>),
    Read(RequestId),
    Query(PendingQuery),
    Check(Checks),
    BeginSnapshot,
    Restore(SnapshotMeta),
    /// The index is that of the request, if the log has one.
    Digest(Option<Index>, DigestKind),
}

/// Schedules the tasks for one state machine.
#[derive(Debug)]
pub struct Executor {
    applier: Applier,
    results: Results,
    pace: Pace,
    /// The same limit for evaluations.
    evaluation_pace: Pace,
    /// An evaluation that needs another call.
    evaluation: Option<Box<Evaluation>>,
    suspects: Suspects,
    /// Whether the snapshot that is being restored finds application-managed state as it was at startup.
    may_keep_state: bool,
    /// Whether the latest restore leaves the application's state as it is.
    keeps_state: bool,
    work: VecDeque<Work>,
    /// Whether the current turn belongs to the ready queries rather than to `work`.
    is_turn_of_queries: bool,
    turn: Turn,
    /// Whether the entries that were committed at startup have been replayed, so that queries may overtake entries.
    has_replayed: bool,
    /// Takes priority over all other work, because the state must not advance past the request's entry.
    digest_request: Option<DigestRequest>,
    /// The digest that default checks use.
    digest_kind: DigestKind,
    /// The time that the application has spent on the current digest.
    digest_time: Duration,
    running: Option<Running>,
    queries: Queries,
    /// A validation that is still in progress.
    checks: Option<Checks>,
    /// Whether `work` may contain a validation behind a batch.
    has_queued_checks: bool,
    /// Completions of client requests that have not been reported yet.
    answered: Vec<(RequestId, Completion)>,
    /// The connection whose query ran last.
    last_connection: ConnectionId,
    /// The most recently reported lineage start.
    beginning: Beginning,
    /// The most recently reported split.
    dispute: Option<Arc<ConsistencyCheck>>,
    ticks: Ticks,
    /// The time that the application has spent on the current batch, except for what has already been reported.
    apply_time: Option<Duration>,
    /// The time that the application has spent on the current call of `apply`.
    call_time: Duration,
    /// See [`Work::StartAtVersion`].
    first_version: Version,
}

/// The responses to one connection are reported together until its turn ends, but at most this many.
const ANSWERS_PER_REPORT: usize = 128;

/// A batch that takes several calls reports its progress after it has taken this long.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Results of this size are passed on immediately, in bytes.
const LARGE_RESULT_BYTES: usize = 64 << 10;

impl Executor {
    /// Creates an executor for an empty log. `included` is the revision of the last command already contained in
    /// application-managed state, or 0. `result_bytes` is the maximum size of a retained result.
    pub fn new(included: Revision, result_bytes: usize) -> Self {
        Self {
            applier: Applier::new(included),
            results: Results::new(result_bytes),
            pace: Pace::default(),
            evaluation_pace: Pace::default(),
            evaluation: None,
            suspects: Suspects::default(),
            may_keep_state: false,
            keeps_state: false,
            work: VecDeque::new(),
            is_turn_of_queries: false,
            turn: Turn::default(),
            has_replayed: false,
            digest_request: None,
            digest_kind: DigestKind::Full,
            digest_time: Duration::ZERO,
            running: None,
            queries: Queries::default(),
            checks: None,
            has_queued_checks: false,
            answered: Vec::new(),
            last_connection: ConnectionId(0),
            beginning: Beginning::default(),
            dispute: None,
            ticks: Ticks::default(),
            apply_time: None,
            call_time: Duration::ZERO,
            first_version: 0,
        }
    }

    /// Sets the state machine's next deadline, which remains in effect until the next call. The application calls this
    /// at startup, and before it completes a batch or a restore.
    pub fn set_deadline(&mut self, deadline: Deadline) {
        self.ticks.deadline = deadline;
    }

    /// Records time that the application spent on the current batch. The executor does not have a clock, so the caller
    /// measures it before completing the batch.
    pub fn add_apply_time(&mut self, time: Duration) {
        *self.apply_time.get_or_insert_default() += time;
        self.call_time += time;
    }

    /// Records the time that the application spent on the current evaluation, like [`Executor::add_apply_time`].
    pub fn set_evaluation_time(&mut self, time: Duration) {
        self.call_time = time;
    }

    /// Records the time that the application spent on the current digest, like [`Executor::add_apply_time`].
    pub fn set_digest_time(&mut self, time: Duration) {
        self.digest_time = time;
    }

    /// Declares that the state machine also has a running digest.
    pub fn use_running_digest(&mut self) {
        self.digest_kind = DigestKind::Running;
    }

    /// Sets the maximum size of a retained result, in bytes.
    pub fn set_result_limit(&mut self, result_bytes: usize) {
        self.results.limit_bytes = result_bytes;
    }

    /// Sets whether other groups may have to wait for this one's tasks, which are then kept short.
    pub fn set_sharing(&mut self, is_sharing: bool) {
        self.pace.set_sharing(is_sharing);
        self.evaluation_pace.set_sharing(is_sharing);
    }

    /// Appends work to the queue.
    pub fn push(&mut self, work: Work) {
        self.has_queued_checks |= matches!(work, Work::Check { .. });
        self.work.push_back(work);
    }

    /// Whether any work other than ready queries is unfinished.
    pub fn has_ordered_work(&self) -> bool {
        let is_running = self.running.as_ref().is_some_and(|running| !matches!(running, Running::Query(_)));
        let is_interrupted = self.checks.is_some() || self.evaluation.is_some();
        is_running || is_interrupted || !self.work.is_empty() || self.digest_request.is_some()
    }

    /// Whether no task is running and none is left.
    pub fn is_idle(&self) -> bool {
        self.running.is_none() && !self.has_ordered_work() && !self.queries.are_ready()
    }

    /// Returns the next task, or `None` if there is no work or the previous task has not completed.
    ///
    /// Work that does not involve the application is processed during this call. Once the state machine has stopped,
    /// that is true of all work.
    pub fn next(&mut self, now: Time, recipient: &mut dyn Recipient) -> Option<Task> {
        while self.running.is_none() {
            if self.is_idle() {
                self.flush(recipient);
                self.work.trim();
                (self.is_turn_of_queries, self.turn) = (false, Turn::default());
                self.has_replayed |= self.applier.reached.index > 0;
                break;
            }

            let task = if let Some(request) = self.digest_request.take() {
                self.begin_digest(request, recipient)
            } else if let Some(evaluation) = self.evaluation.take() {
                self.begin_evaluation(evaluation, recipient)
            } else if let Some(query) = self.next_query(now, recipient) {
                self.begin_query(now, query, recipient)
            } else if let Some(checks) = self.checks.take() {
                self.begin_check(checks, recipient)
            } else {
                self.work.pop_front().and_then(|work| self.begin(work, recipient))
            };

            if task.is_some() {
                return task;
            }
        }
        None
    }

    /// Returns the next query, or `None` if it is the turn of the other work.
    fn next_query(&mut self, now: Time, recipient: &mut dyn Recipient) -> Option<PendingQuery> {
        let is_turn_over = self.turn.pass(now);
        if is_turn_over && !self.is_turn_of_queries && self.has_replayed {
            self.queries.take_servable(&mut self.work, &self.applier);
        }

        // Ending all waits must come after the ready queries, which may yet start to wait.
        let is_due = |work: &Work| !matches!(work, Work::EndWaits { request_ids: None, .. });
        let has_other_work = self.checks.is_some() || self.work.front().is_some_and(is_due);
        let is_turn_of_queries =
            self.queries.are_ready() && (self.is_turn_of_queries != is_turn_over || !has_other_work);
        if std::mem::replace(&mut self.is_turn_of_queries, is_turn_of_queries) != is_turn_of_queries {
            self.turn = Turn::begin(now);
        }

        // Responses never wait for a callback on behalf of someone else.
        let query = if is_turn_of_queries { self.queries.next_ready(now) } else { None };
        if is_turn_over || query.as_ref().is_none_or(|query| query.connection() != self.last_connection) {
            self.flush(recipient);
        }
        query.inspect(|query| self.last_connection = query.connection())
    }

    /// Reports everything that is being held back to be reported in bulk. A driver calls this before it turns to
    /// something else while the executor still has tasks.
    pub fn flush(&mut self, recipient: &mut dyn Recipient) {
        self.report_answers(recipient);
        if let Some(at) = self.queries.take_new_deadline() {
            recipient.report(Report::Waiting(at));
        }
    }

    fn begin(&mut self, work: Work, recipient: &mut dyn Recipient) -> Option<Task> {
        let is_over = self.applier.is_over();
        let (running, task) = match work {
            Work::Apply { me, mut entries, mut proposed } => {
                self.pace.merge(&mut entries, &mut proposed, &mut self.work);
                if !is_over && let Some((entries, proposed)) = self.pace.split(&mut entries, &mut proposed) {
                    self.work.push_front(Work::Apply { me, entries, proposed });
                }
                let batch = self.applier.committed(me, entries, proposed);
                batch.begin(&mut self.results);
                if let Some(index) = batch.admitted.inconsistent_at {
                    self.fail(
                        format!("the outcomes in entry {index} are incomplete or contradict the sessions"),
                        recipient,
                    );
                }
                if self.applier.is_over() {
                    self.applied(batch, None, recipient);
                    return None;
                }
                (Running::Apply(batch), Task::Apply)
            }
            Work::Evaluate(proposals) => {
                // The sessions of a state machine that has stopped may be at any point.
                if is_over {
                    recipient.report(Report::Evaluated { entries: Vec::new(), failure: None });
                    return None;
                }
                assert_eq!(self.applier.reached().index, proposals.after.index, "the state is at the end of the log");
                recipient.report(Report::Evaluating);
                self.suspects.pass(proposals.log_time);
                let waiting = proposals.entries.iter().map(|entry| entry.count as usize).sum();
                let max_commands = self.evaluation_pace.max_evaluated(waiting);
                let mut evaluation = self.applier.evaluation(proposals, max_commands, &self.results);
                evaluation.beware_of(&self.suspects);
                return self.begin_evaluation(Box::new(evaluation), recipient);
            }
            Work::Read { request_id, after } => match self.applier.read(after) {
                Ok(at) => (Running::Read(request_id), Task::Read { request_id, after, at }),
                Err(reason) => {
                    recipient.read_ended(request_id, Completion::not_applied(reason));
                    return None;
                }
            },
            Work::Query { after, queries } => {
                match self.applier.read(after) {
                    Ok(_) => self.queries.extend(queries),
                    Err(reason) => self.refuse(queries, &reason, recipient),
                }
                return None;
            }
            Work::ExpireWaits { now } => {
                self.queries.expire(now);
                return None;
            }
            Work::EndWaits { request_ids, reason } => {
                let ended = self.queries.take_waiting(request_ids);
                self.refuse(ended, &reason, recipient);
                return None;
            }
            Work::Check { request_id, commands, tickets } => {
                return self.begin_check(Checks::new(request_id, commands, tickets), recipient);
            }
            Work::BeginSnapshot { .. } | Work::WriteSnapshot if self.applier.is_suspended() => {
                recipient.report(Report::SnapshotFailed { message: "the replica has diverged".into() });
                return None;
            }
            Work::BeginSnapshot { .. } if is_over => {
                recipient.report(Report::SnapshotFailed { message: "the group stopped".into() });
                return None;
            }
            Work::WriteSnapshot if is_over => return None,
            Work::BeginSnapshot { index } => {
                recipient.report(Report::SnapshotCallback { is_running: true });
                (Running::BeginSnapshot, Task::BeginSnapshot { index, sessions: self.applier.sessions.freeze().into() })
            }
            Work::WriteSnapshot => {
                recipient.report(Report::SnapshotCallback { is_running: true });
                return Some(Task::WriteSnapshot);
            }
            Work::ReleaseSnapshot => return Some(Task::ReleaseSnapshot),
            Work::Restore { file, meta, .. } if self.applier.is_suspended() => {
                (self.applier.over, self.applier.included, self.keeps_state) = (None, 0, false);
                (Running::Restore(meta.clone()), Task::Restore { file, meta, with_host: true })
            }
            Work::Restore { .. } if is_over => return None,
            Work::Restore { file, meta, with_host, has_diverged } => {
                self.may_keep_state = !has_diverged && self.applier.reached.index == 0;
                self.keeps_state = !with_host;
                (Running::Restore(meta.clone()), Task::Restore { file, meta, with_host })
            }
            Work::TimeDigest if is_over => {
                recipient.report(Report::DigestTimed(None));
                return None;
            }
            Work::TimeDigest => {
                let (index, kind) = (self.applier.reached().index, self.digest_kind);
                (Running::Digest(None, kind), Task::Digest { index, kind })
            }
            Work::Ping => {
                recipient.report(Report::Pong);
                return None;
            }
            Work::StartAtVersion(version) => {
                self.first_version = version;
                return None;
            }
            Work::RequireDigestAt(index) => {
                self.applier.diverged_at = Some(index);
                return None;
            }
            Work::SetOnMismatch(on_mismatch) => {
                self.applier.on_mismatch = on_mismatch;
                return None;
            }
        };

        self.running = Some(running);
        Some(task)
    }

    /// Starts the next call of an evaluation, or reports its entries if it does not need one.
    fn begin_evaluation(&mut self, evaluation: Box<Evaluation>, recipient: &mut dyn Recipient) -> Option<Task> {
        if self.applier.is_over() {
            recipient.report(Report::Evaluated { entries: Vec::new(), failure: None });
        } else if evaluation.is_empty() {
            let (entries, failure) = evaluation.finish();
            recipient.report(Report::Evaluated { entries, failure });
        } else {
            self.running = Some(Running::Evaluate(evaluation));
        }
        self.running.as_ref().map(|_| Task::Evaluate)
    }

    fn begin_query(&mut self, now: Time, query: PendingQuery, recipient: &mut dyn Recipient) -> Option<Task> {
        let completion = match self.applier.read(ReadPoint::Index(0)) {
            Err(reason) => Completion::not_applied(reason),
            Ok(at) if query.request.is_none() => Completion::new(Outcome::Answered, at.revision),
            Ok(_) if query.deadline < now => Completion::unknown(Unknown::TimedOut),
            Ok(at) => match query.ticket.as_ref().map_or(Ok(()), |ticket| ticket.begin(query.request_id)) {
                Err(reason) => Completion::not_applied(reason),
                Ok(()) => {
                    self.running = Some(Running::Query(query));
                    return Some(Task::Query { at });
                }
            },
        };
        self.end_read(query.request_id, completion, recipient);
        None
    }

    fn begin_check(&mut self, mut checks: Checks, recipient: &mut dyn Recipient) -> Option<Task> {
        if let Err(reason) = self.applier.read(ReadPoint::Index(0)) {
            checks.refuse(&reason);
        }
        if checks.part().is_empty() {
            recipient.report(checks.into_report());
            return None;
        }
        checks.begin_callback();
        self.running = Some(Running::Check(checks));
        Some(Task::Check)
    }

    fn refuse(&mut self, queries: Vec<PendingQuery>, reason: &NotApplied, recipient: &mut dyn Recipient) {
        for query in queries {
            self.end_read(query.request_id, Completion::not_applied(reason.clone()), recipient);
        }
    }

    fn end_read(&mut self, request_id: RequestId, completion: Completion, recipient: &mut dyn Recipient) {
        if !request_id.is_from_client() {
            return recipient.read_ended(request_id, completion);
        }
        let is_large = completion.result.len() >= LARGE_RESULT_BYTES;
        self.answered.push((request_id, completion));
        if is_large || self.answered.len() >= ANSWERS_PER_REPORT {
            self.report_answers(recipient);
        }
    }

    fn report_answers(&mut self, recipient: &mut dyn Recipient) {
        if !self.answered.is_empty() {
            recipient.report(Report::Answered(std::mem::take(&mut self.answered)));
        }
    }

    /// Reports the start of a new lineage, if any, and wakes all queries because the state may have changed
    /// arbitrarily.
    fn report_beginning(&mut self, recipient: &mut dyn Recipient) {
        let beginning = self.applier.sessions.beginning();
        if std::mem::replace(&mut self.beginning, beginning) != beginning {
            self.queries.wake_all();
            recipient.report(Report::Began(beginning));
        }
    }

    fn report_dispute(&mut self, recipient: &mut dyn Recipient) {
        let dispute = self.applier.sessions.dispute();
        if self.dispute.as_deref() != dispute {
            self.dispute = dispute.cloned().map(Arc::new);
            recipient.report(Report::Disputed(self.dispute.clone()));
        }
    }

    /// Reports the last digest of a restored state, because the leader may still be waiting for it.
    fn report_restored_digest(&self, recipient: &mut dyn Recipient) {
        if let Some((index, digest)) = self.applier.sessions.last_digest() {
            recipient.report(Report::Digested { index, digest: Ok(Some(digest)) });
        }
    }

    fn report_deadline(&mut self, recipient: &mut dyn Recipient) {
        if let Some(report) = self.ticks.report(self.applier.reached().index, self.applier.time()) {
            recipient.report(report);
        }
    }

    /// Builds the completion for a read that the application has served.
    fn completion_of(&self, answer: Result<Bytes, String>) -> Completion {
        match answer {
            Ok(result) => Completion { result, ..Completion::new(Outcome::Answered, self.applier.reached().revision) },
            Err(message) => Completion::not_applied(NotApplied::Failed(message)),
        }
    }

    fn begin_digest(&mut self, request: DigestRequest, recipient: &mut dyn Recipient) -> Option<Task> {
        let DigestRequest { index, kind, has_state } = request;
        let has_kind = kind == DigestKind::Full || kind == self.digest_kind;
        if !has_state || !has_kind || self.applier.is_over() {
            recipient.report(Report::Digested { index, digest: Ok(None) });
            return None;
        }
        self.running = Some(Running::Digest(Some(index), kind));
        Some(Task::Digest { index, kind })
    }

    /// Returns the batch for [`Task::Apply`], the buffer for its results, and the queries that it may wake.
    ///
    /// # Panics
    /// If the running task is not [`Task::Apply`].
    pub fn batch(&mut self) -> (&Batch, &mut Results, &mut Queries) {
        let Some(Running::Apply(batch)) = &self.running else { panic!("there is no batch to apply") };
        (batch, &mut self.results, &mut self.queries)
    }

    /// Returns the first revision of the state's lineage, if the state can serve reads through the last revision that
    /// has been reported as applied.
    pub fn readable_from(&self) -> Option<Revision> {
        let is_restoring = matches!(self.running, Some(Running::Restore(_)));
        // Only the log determines which lineage a revision belongs to.
        let is_ahead_of_log = self.applier.included > self.applier.reached.revision;
        (!is_restoring && !is_ahead_of_log && !self.applier.is_over()).then(|| self.applier.sessions.first_revision())
    }

    /// Returns the maximum number of commands to pass to the next call of `apply`.
    pub fn max_commands(&self) -> usize {
        self.pace.max_commands(matches!(&self.running, Some(Running::Apply(batch)) if !batch.changes.is_empty()))
    }

    /// Records that the state machine has applied the first `commands` commands of the batch, which has more.
    ///
    /// # Panics
    /// If the running task is not [`Task::Apply`].
    pub fn applied_part(&mut self, commands: usize, recipient: &mut dyn Recipient) {
        let Some(Running::Apply(batch)) = &mut self.running else { panic!("there is no batch to apply") };
        let took = std::mem::take(&mut self.call_time);
        self.pace.record(commands - batch.applied, std::mem::take(&mut self.results.produced_bytes), took);
        batch.applied = commands;

        if let Some(took) = self.apply_time.take_if(|time| *time >= PROGRESS_INTERVAL) {
            recipient.report(Report::Progressed(took));
        }

        if self.results.held_bytes() >= LARGE_RESULT_BYTES {
            batch.release_results(&mut self.applier.sessions, &mut self.results, &mut self.answered);
            self.report_answers(recipient);
        }
    }

    /// Returns the group's version for the running task. For an upgrade or a restore, that is the resulting version.
    pub fn version(&self) -> Version {
        match &self.running {
            Some(Running::Restore(meta)) => meta.configuration.versions.host,
            // The applier lags before the first entry, and until it catches up with application-managed state.
            _ => self.applier.version.max(self.first_version),
        }
    }

    /// Decides whether application-managed state can stand in for the snapshot of [`Task::Restore`], although that has
    /// a later revision. `sessions` are those of the snapshot.
    pub fn keep_state(&mut self, sessions: &Sessions) -> Option<KeptState> {
        let Some(Running::Restore(meta)) = &self.running else { return None };
        let may_keep = std::mem::take(&mut self.may_keep_state) && self.applier.included > 0;
        let kept = sessions.last_change.filter(|_| may_keep)?.compare(self.applier.included)?;
        self.applier.included = self.applier.included.max(meta.last_revision);
        self.keeps_state = true;
        Some(kept)
    }

    /// Returns the commands for [`Task::Evaluate`], which also receive the outcomes.
    ///
    /// # Panics
    /// If the running task is not [`Task::Evaluate`].
    pub fn evaluation(&mut self) -> &mut Evaluation {
        let Some(Running::Evaluate(evaluation)) = &mut self.running else { panic!("there is nothing to evaluate") };
        evaluation
    }

    /// Takes over what earlier processes have left in their [`Executor::crash_record`].
    pub fn set_suspects(&mut self, suspects: Suspects) {
        self.suspects = suspects;
    }

    /// Returns what the next process needs to know if this one ends now. It changes when a [`Task::Evaluate`] starts
    /// and when it completes.
    pub fn crash_record(&self) -> Vec<u8> {
        match &self.running {
            Some(Running::Evaluate(evaluation)) => self.suspects.record_during(evaluation.fingerprints()),
            _ => self.suspects.record(),
        }
    }

    /// Returns the query for [`Task::Query`].
    ///
    /// # Panics
    /// If the running task is not [`Task::Query`].
    pub fn query(&self) -> &PendingQuery {
        let Some(Running::Query(query)) = &self.running else { panic!("there is no query to answer") };
        query
    }

    /// Returns the commands to validate for [`Task::Check`].
    ///
    /// # Panics
    /// If the running task is not [`Task::Check`].
    pub fn candidates(&mut self) -> &mut [Candidate] {
        let Some(Running::Check(checks)) = &mut self.running else { panic!("there is no command to validate") };
        checks.part()
    }

    /// Completes the running task with `result`.
    ///
    /// # Panics
    /// If `result` does not match the running task.
    pub fn complete(&mut self, result: TaskResult, recipient: &mut dyn Recipient) {
        match (self.take_running(), result) {
            (Some(Running::Apply(batch)), TaskResult::Apply(failure)) => self.applied(batch, failure, recipient),
            (Some(Running::Evaluate(mut evaluation)), TaskResult::Evaluate(result)) => {
                let took = std::mem::take(&mut self.call_time);
                if !evaluation.is_tick() && result.is_ok() {
                    self.evaluation_pace.record(evaluation.len(), evaluation.produced_bytes(), took);
                }
                if evaluation.end_call(result) {
                    self.suspects.acquit(evaluation.fingerprints());
                    let (entries, failure) = evaluation.finish();
                    recipient.report(Report::Evaluated { entries, failure });
                } else {
                    self.evaluation = Some(evaluation);
                }
            }
            (Some(Running::Read(request_id)), TaskResult::Read(answer)) => {
                recipient.read_ended(request_id, self.completion_of(answer));
            }
            (Some(Running::Query(query)), TaskResult::Read(answer)) => {
                let bytes = answer.as_ref().map_or(0, Bytes::len);
                let charged = query.ticket.map_or(Ok(()), |ticket| ticket.charge(bytes));
                let completion = charged.map_or_else(Completion::not_applied, |()| self.completion_of(answer));
                self.end_read(query.request_id, completion, recipient);
            }
            (Some(Running::Query(query)), TaskResult::Wait(prefix)) => {
                let request_id = query.request_id;
                if let Err(reason) = self.queries.wait(query, prefix) {
                    self.end_read(request_id, Completion::not_applied(reason), recipient);
                }
            }
            (Some(Running::Check(mut checks)), TaskResult::Check(result)) => {
                checks.complete(result);
                self.checks = Some(checks);
            }
            (Some(Running::BeginSnapshot), TaskResult::BeginSnapshot(begun)) => recipient.report(match begun {
                Ok(()) => Report::SnapshotCallback { is_running: false },
                Err(message) => Report::SnapshotFailed { message },
            }),
            (Some(Running::Restore(meta)), TaskResult::Restore(Ok(mut sessions))) => {
                if self.keeps_state {
                    sessions.forget_digests();
                }
                self.applier.restored(*sessions, &meta);
                self.queries.wake_all();
                self.report_beginning(recipient);
                recipient.report(Report::Restored { index: meta.position.index });
                self.report_restored_digest(recipient);
                self.report_dispute(recipient);
                self.ticks.restored();
                self.report_deadline(recipient);
            }
            (Some(Running::Restore(_)), TaskResult::Restore(Err(message))) => {
                self.fail(format!("restore failed: {message}"), recipient);
            }
            (Some(Running::Digest(request, kind)), TaskResult::Digest(digest)) => {
                let timing = DigestTiming { kind, took: std::mem::take(&mut self.digest_time) };
                if kind == self.digest_kind {
                    recipient.report(Report::DigestTimed(matches!(digest, Ok(Some(_))).then_some(timing)));
                }

                let Some(index) = request else { return };
                let revision = self.applier.reached().revision;
                let digest = digest.map(|host| host.map(|host| self.applier.sessions.digested(index, revision, host)));
                recipient.report(Report::Digested { index, digest });
            }
            (running, result) => panic!("{result:?} is not the result of {running:?}"),
        }
    }

    fn take_running(&mut self) -> Option<Running> {
        match &self.running {
            Some(Running::Query(PendingQuery { ticket: Some(ticket), .. })) => ticket.end(),
            Some(Running::Check(checks)) => checks.end_callback(),
            _ => {}
        }
        self.running.take()
    }

    fn applied(&mut self, batch: Batch, failure: Option<Failure>, recipient: &mut dyn Recipient) {
        let took = std::mem::take(&mut self.call_time);
        self.pace.record(batch.len() - batch.applied, std::mem::take(&mut self.results.produced_bytes), took);
        let answered = batch.answered;
        if let Some(last) = batch.entries().last().filter(|_| self.has_queued_checks) {
            self.has_queued_checks = super::checks::overtake(&mut self.work, last);
        }
        if batch.upgrade().is_some() {
            self.queries.wake_all();
        } else if let Some(last) = batch.len().checked_sub(1) {
            self.queries.applied_through(batch.command(last).revision);
        }

        if let Some(report) = batch.eviction_report() {
            recipient.report(report);
        }

        let mut applied = self.applier.applied(batch, &self.results, failure);
        self.digest_request = applied.digest_request;

        // Report the returned requests first, because the endpoint discards a request once it learns that the request's
        // entry has been applied.
        for report in applied.take_returned() {
            recipient.report(report);
        }
        recipient.report(Report::Applied(self.applier.reached(), self.applier.time(), self.apply_time.take()));
        self.ticks.applied(applied.admitted.entries(), self.applier.time());
        self.report_deadline(recipient);
        self.report_beginning(recipient);
        self.report_dispute(recipient);
        let last = applied.admitted.entries().last();
        let is_result = last.is_some_and(|entry| entry.kind == EntryKind::CheckResult) && self.digest_request.is_none();
        if is_result && !self.applier.is_over() {
            recipient.report(Report::CheckPassed);
        }

        if let Some(stop) = applied.stop.take() {
            self.queries.wake_all();
            recipient.report(match stop {
                Stop::Diverged { divergence, .. } if self.applier.is_suspended() => Report::Suspended(divergence),
                stop => Report::Stopped(stop),
            });
        }

        applied.end_requests(&mut self.results, |request_id, ends| {
            if request_id.is_from_client() {
                self.answered.extend((answered..ends.entry().count as usize).map(|at| (request_id, ends.of(at, 0))));
            } else {
                recipient.entry_ended(request_id, ends);
            }
        });
        self.report_answers(recipient);
    }

    /// Stops the group because its state can no longer be trusted, for example after a callback panicked.
    pub fn fail(&mut self, reason: String, recipient: &mut dyn Recipient) {
        if let Some(stop) = self.applier.failed(reason) {
            recipient.report(Report::Stopped(stop));
        }
        self.abandon(recipient);
    }

    /// Handles server shutdown. The application receives no further tasks except to release a snapshot, and
    /// [`Executor::next`] completes the remaining requests.
    pub fn close(&mut self, recipient: &mut dyn Recipient) {
        self.applier.halt(HaltReason::Closed);
        self.abandon(recipient);
    }

    /// Abandons the running task, which will never complete, and arranges for its requests to complete.
    fn abandon(&mut self, recipient: &mut dyn Recipient) {
        self.queries.wake_all();
        match self.take_running() {
            Some(Running::Apply(batch)) => self.applied(batch, None, recipient),
            Some(Running::Read(request_id)) => {
                self.work.push_front(Work::Read { request_id, after: ReadPoint::Index(0) })
            }
            Some(Running::Query(query)) => self.queries.extend(vec![query]),
            Some(Running::Check(checks)) => self.checks = Some(checks),
            Some(Running::Evaluate(evaluation)) => self.evaluation = Some(evaluation),
            Some(Running::BeginSnapshot | Running::Restore(_) | Running::Digest(..)) | None => {}
        }
    }

    /// Measures the client requests and the results that the executor holds, in bytes, for the simulator to check. The
    /// time that this takes is proportional to the number of requests.
    pub fn client_bytes(&self) -> usize {
        let queued = self.work.iter().map(|work| match work {
            Work::Query { queries, .. } => queries.iter().map(PendingQuery::client_bytes).sum(),
            Work::Check { commands, .. } => commands.iter().map(|command| command.data.len()).sum(),
            _ => 0,
        });
        let answered = self.answered.iter().map(|(_, completion)| completion.result.len());
        let validating = self.checks.as_ref().map_or(0, Checks::bytes);
        queued.chain(answered).sum::<usize>() + validating + self.queries.client_bytes() + self.results.held_bytes()
    }

    /// Returns the applier, which decides how each entry is handled.
    pub fn applier(&self) -> &Applier {
        &self.applier
    }

    /// The sessions, for tests and the simulator.
    pub fn sessions(&mut self) -> &mut Sessions {
        &mut self.applier.sessions
    }
}
