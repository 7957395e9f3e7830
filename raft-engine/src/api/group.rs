//! The application's handle to a group: proposals, reads, snapshots, membership changes and status.
//!
//! This file contains the blocking and `_submit` forms of each request. The `_async` forms are in `futures.rs`.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::apply::{Completion, Outcome, Report, Unknown};
use raft_proto::client::WAIT_GRACE;
use raft_proto::endpoint::{Consistency, Event, GroupStatus, Request};
use raft_proto::types::{
    ClusterId, CommandsBuilder, ConsistencyCheck, GroupId, GroupTime, Index, MemberChange, Revision, ServerId,
    SessionKey, Term, Time,
};

use crate::error::{CallError, Refused, result_of};
use crate::monitoring::history::PastEvent;
use crate::monitoring::metrics::GroupMetrics;
use crate::monitoring::peers::PeerStatus;
use crate::os::sync::lock;
use crate::requests::proposal::{AsProposal, OpenEntry, Proposal, Responders};
use crate::requests::responder::{Responder, WaiterSlot};
use crate::requests::table::{OpenRequest, RequestKind};
use crate::runtime::cell::GroupCell;
use crate::runtime::input::{Input, RetryPolicy};
use crate::runtime::shared::Shared;

/// The result of a proposal that was applied.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Applied {
    /// The command's revision. Revisions are unique and increasing within a group, and identical on every server.
    pub revision: Revision,
    /// The term of the log entry that contains the command.
    pub term: Term,
    /// The result that the state machine set for the command.
    pub result: Bytes,
}

impl Applied {
    pub(crate) fn of(Completion { revision, term, result, .. }: Completion) -> Self {
        Self { revision, term, result }
    }
}

/// The response to a query.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct QueryResponse {
    /// The group's revision when the query ran. It can be higher than the revision of the last command passed to
    /// `apply`, because session entries also consume revisions.
    pub revision: Revision,
    /// The reply from the state machine.
    pub result: Bytes,
}

impl QueryResponse {
    pub(crate) fn of(Completion { revision, result, .. }: Completion) -> Self {
        Self { revision, result }
    }
}

/// A query, for [`Group::query_submit`] and [`Client::query_submit`](crate::Client::query_submit).
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct QueryRequest {
    /// An application-defined value that is returned in the completion. It does not have to be unique.
    pub tag: u64,
    /// How fresh the state must be.
    pub consistency: Consistency,
    /// The bytes passed to [`StateMachine::query`](crate::StateMachine::query).
    pub request: Bytes,
    /// Whether the state machine may leave the query pending, as in [`Group::wait`].
    pub may_wait: bool,
}

impl QueryRequest {
    /// Creates a query whose completion will carry `tag`.
    pub fn new(tag: u64, request: Bytes, consistency: Consistency) -> Self {
        Self { tag, consistency, request, may_wait: false }
    }

    /// Allows the query to wait for a state change by setting [`QueryRequest::may_wait`].
    #[must_use]
    pub fn waiting(self) -> Self {
        Self { may_wait: true, ..self }
    }
}

/// A read barrier request, for [`Group::read_barrier_submit`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ReadRequest {
    /// An application-defined value that is returned in the completion. It does not have to be unique.
    pub tag: u64,
    /// How fresh the state must be.
    pub consistency: Consistency,
}

impl ReadRequest {
    /// Creates a read barrier request whose completion will carry `tag`.
    pub fn new(tag: u64, consistency: Consistency) -> Self {
        Self { tag, consistency }
    }
}

/// A handle to a group: one replicated log and the state machine that it drives.
///
/// Obtain a handle from [`Server::start_group`](crate::Server::start_group). It is thread-safe and cheap to clone, and
/// all clones refer to the same group.
///
/// # Examples
///
/// Propose a command, then run a query that is guaranteed to observe it. The [crate documentation](crate) shows how to
/// start a group.
///
/// ```no_run
/// use std::time::Duration;
///
/// use raft_engine::{Bytes, CallError, Consistency, Group};
///
/// fn sell_one(group: &Group) -> Result<Bytes, CallError> {
///     let timeout = Duration::from_secs(5);
///     let applied = group.propose("sell 1", timeout)?;
///     let response = group.query("stock".into(), Consistency::AtLeast(applied.revision), timeout)?;
///     Ok(response.result)
/// }
/// ```
///
/// # Blocking, submitted and async requests
///
/// Each request comes in three forms, which differ in how they deliver the outcome:
///
/// - *Blocking* methods, such as [`Group::propose`], return when the request completes. In a callback they fail with
///   [`Refused::InCallback`]. With [`Dispatch::Host`](crate::Dispatch::Host), another thread must call
///   [`Server::dispatch`](super::server::Server::dispatch) in the meantime.
/// - *Submit* methods, such as [`Group::propose_submit`], return immediately and may be used in a callback. Each
///   accepted request produces exactly one [`Completion`] with your `tag`, even if the server is closed. If the method
///   returns an error, nothing was accepted and no completion follows.
/// - *Async* methods, such as [`Group::propose_async`], submit the request and return a [`Pending`](crate::Pending)
///   future that works on any runtime.
///
/// # Timeouts
///
/// In all three forms, the request completes within `timeout`. If it could still take effect at that point, its outcome
/// is [unknown](Unknown::TimedOut). [`Duration::MAX`] disables the timeout, and a timeout of zero expires once the
/// first attempt has begun. However, a busy state machine delays completions, as well as submitted requests that have
/// already been handed to it.
///
/// # Retries
///
/// Proposals, reads and session requests are retried automatically until their `timeout` while the group is
/// bootstrapping, has no leader, is transferring leadership or is overloaded. If no attempt has been accepted by then,
/// the request fails with the reason for the last rejection and has no effect. After an attempt with an unknown
/// outcome, only reads and commands in a [`Session`](crate::Session) are retried, because any other command could be
/// applied twice.
///
/// Under sustained overload, a command that would wait for more than half of its timeout is rejected immediately as
/// overloaded, and is not retried.
///
/// Other requests may fail with an error for which [`CallError::is_retriable`] returns `true`. In that case the request
/// had no effect, and the same call may succeed later. The methods below list only the errors that are specific to
/// them.
#[derive(Clone)]
pub struct Group {
    shared: Arc<Shared>,
    cell: Arc<GroupCell>,
}

/// A proposal may join an entry whose deadline is at most this much earlier than its own. It then inherits that
/// deadline.
const DEADLINE_TOLERANCE: Duration = Duration::from_millis(10);

impl Group {
    pub(crate) fn new(shared: Arc<Shared>, cell: Arc<GroupCell>) -> Self {
        Self { shared, cell }
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(crate) fn cell(&self) -> &Arc<GroupCell> {
        &self.cell
    }

    /// Returns the group's ID.
    pub fn id(&self) -> GroupId {
        self.cell.id
    }

    /// Returns the ID of the local server.
    pub fn server_id(&self) -> ServerId {
        lock(&self.shared.status).engine.id
    }

    /// Sets the problem that `raftctl status` shows for the application on this server.
    #[doc(hidden)]
    pub fn report_problem(&self, problem: Option<String>) {
        self.shared.inbox.report(Input::Event(Event::Report { group: self.id(), report: Report::Problem(problem) }));
    }

    pub(super) fn cluster(&self) -> ClusterId {
        ClusterId::new(lock(&self.shared.config).cluster.clone())
            .expect("the cluster name was validated when the server was opened")
    }

    /// Proposes a command and blocks until this server has applied it.
    ///
    /// Any server accepts proposals. A follower forwards them to the leader unless the `forwarding` setting is off.
    ///
    /// # Errors
    /// - [`Refused::TooLarge`] if the command is larger than `max_entry_bytes`.
    /// - [`CallError::Rejected`] if the state machine rejected the command.
    /// - [`CallError::Unknown`] if the command may or may not be applied. Proposing it again could apply it twice; use
    ///   a [`Session`](crate::Session) to have the library retry safely.
    pub fn propose(&self, command: impl AsProposal, timeout: Duration) -> Result<Applied, CallError> {
        let deadline = self.deadline(timeout);
        self.wait_at(deadline, || self.submit_to_wait(command.as_proposal(), RetryPolicy::Until(deadline)))
            .map(Applied::of)
    }

    /// Like [`Group::propose`], but makes only one attempt. This blocking call is useful when the caller can fail over
    /// to another server.
    ///
    /// # Errors
    /// In addition to the errors of [`Group::propose`], returns [`CallError::NotApplied`] immediately if this server
    /// cannot accept the command right now or an earlier command is waiting to be retried.
    pub fn propose_once(&self, command: impl AsProposal, timeout: Duration) -> Result<Applied, CallError> {
        self.refuse_in_callback()?;
        let (waiter, index) = self.submit_to_wait(command.as_proposal(), RetryPolicy::Once)?;
        result_of(waiter.wait(index, timeout).ok_or(CallError::Unknown(Unknown::TimedOut))?).map(Applied::of)
    }

    /// Submits a batch of proposals in order, without blocking.
    ///
    /// Either all proposals are accepted or none are, and each one produces its own completion. An empty batch has no
    /// effect.
    ///
    /// A command is never applied after a command that was proposed later on this server, even if its outcome was
    /// reported as unknown. However, a failed command does not hold back later commands, which may be applied without
    /// it.
    ///
    /// The engine combines queued proposals into log entries of up to 96 KiB. This amortizes system calls, locking and
    /// disk writes over many proposals, whether they were submitted in one call or in many.
    ///
    /// # Errors
    /// - [`Refused::TooLarge`] if a proposal is too large. The error contains its position.
    /// - [`Refused::BatchTooLarge`] if the batch as a whole can never fit in the queue.
    /// - [`Refused::Full`] if the queue is currently full.
    pub fn propose_submit<'a, P>(&self, proposals: P, timeout: Duration) -> Result<(), Refused>
    where
        P: IntoIterator<Item = Proposal<'a>, IntoIter: Clone>,
    {
        self.submit_proposals(proposals.into_iter(), RetryPolicy::Until(self.deadline(timeout)), |_| ())
    }

    /// Submits a proposal and returns the slot in which its completion will arrive.
    pub(crate) fn submit_to_wait(&self, proposal: Proposal<'_>, retry: RetryPolicy) -> Result<WaiterSlot, Refused> {
        let mut slot = None;
        self.submit_proposals(std::iter::once(proposal), retry, |responders| slot = Some(responders.slot_for_last()))?;
        Ok(slot.expect("an accepted proposal has a slot"))
    }

    /// Copies proposals into the submission queue, after this group's queued commands, and calls `added` with the
    /// responders of the last entry. Session commands are charged to the group's session budget until they complete.
    pub(crate) fn submit_proposals<'a>(
        &self,
        proposals: impl Iterator<Item = Proposal<'a>> + Clone,
        retry: RetryPolicy,
        added: impl FnOnce(&mut Responders),
    ) -> Result<(), Refused> {
        let limit_bytes = self.shared.max_entry_bytes();
        let key = matches!(retry, RetryPolicy::InSession(..)).then_some(&SessionKey::PLACEHOLDER);

        let (mut packed_bytes, mut count) = (0, 0);
        for (position, proposal) in proposals.clone().enumerate() {
            let bytes = proposal.data.len();
            if bytes > limit_bytes {
                return Err(Refused::TooLarge { position, bytes, limit_bytes });
            }
            packed_bytes += CommandsBuilder::cost_bytes(key, proposal.data);
            count += 1;
        }
        if count == 0 {
            return Ok(());
        }

        // The cost includes each proposal's tag.
        let cost_bytes = Proposal::CALL_BYTES + packed_bytes + count * size_of::<u64>();
        let limit_bytes = self.shared.inbox.limit_bytes();
        if cost_bytes > limit_bytes {
            return Err(Refused::BatchTooLarge { bytes: cost_bytes, limit_bytes });
        }
        let charge = key.map(|_| self.shared.charge_sessions(&self.cell, cost_bytes)).transpose()?;

        let add = |entries: &mut Vec<OpenEntry>| {
            OpenEntry::add(entries, (count, packed_bytes), (key, self.cell.evaluates), proposals);
            let responders = &mut entries.last_mut().expect("the batch is not empty").responders;
            responders.charges.extend(charge);
            added(responders);
        };
        let (group, mut entries) = (self.id(), Vec::new());
        if packed_bytes > CommandsBuilder::MAX_BYTES {
            // Copy a large batch before locking the queue.
            add(&mut entries);
            return self
                .shared
                .submit_to(&self.cell, (count, cost_bytes), |_| Some(Input::Propose { group, entries, retry }));
        }

        self.shared.submit_to(&self.cell, (count, cost_bytes), |last| match last {
            Some(Input::Propose { entries, retry: of_last, .. }) if can_join(*of_last, retry) => {
                add(entries);
                None
            }
            _ => {
                add(&mut entries);
                Some(Input::Propose { group, entries, retry })
            }
        })
    }

    /// Runs [`StateMachine::query`](crate::StateMachine::query) and blocks until it has replied.
    ///
    /// # Errors
    /// Returns [`NotApplied::Failed`](crate::NotApplied::Failed) with the state machine's message if the query fails.
    pub fn query(
        &self,
        request: Bytes,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<QueryResponse, CallError> {
        let kind = RequestKind::Query(Box::new((request, None)));
        self.wait_for(kind, Request::Read { consistency }, timeout).map(QueryResponse::of)
    }

    /// Like [`Group::query`], but allows the state machine to leave the query pending until it can be answered (see
    /// [`Query::wait`](crate::Query::wait)).
    ///
    /// When `timeout` expires, the query runs one last time, which may take up to one more second. `consistency`
    /// applies only to the first run: a member that is partitioned afterward does not see further changes.
    ///
    /// # Errors
    /// In addition to the errors of [`Group::query`], returns [`NotApplied::Aborted`](crate::NotApplied::Aborted) if
    /// the state machine still cannot answer on the last run.
    pub fn wait(
        &self,
        request: Bytes,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<QueryResponse, CallError> {
        let kind = RequestKind::Query(Box::new((request, Some(self.deadline(timeout)))));
        self.wait_for(kind, Request::Read { consistency }, timeout.saturating_add(WAIT_GRACE)).map(QueryResponse::of)
    }

    /// Submits a batch of queries without blocking.
    ///
    /// Either all queries are accepted or none are, and each one produces its own completion, which contains the reply.
    /// An empty batch has no effect.
    ///
    /// # Errors
    /// Fails if the queries are not accepted.
    pub fn query_submit(
        &self,
        queries: impl IntoIterator<Item = QueryRequest>,
        timeout: Duration,
    ) -> Result<(), Refused> {
        let open = |QueryRequest { tag, consistency, request, may_wait }| {
            (tag, consistency, RequestKind::Query(Box::new((request, may_wait.then(|| self.deadline(timeout))))))
        };
        self.submit_reads(queries.into_iter().map(open), timeout)
    }

    /// Blocks until this server's state is as fresh as `consistency` requires, and returns the group's revision.
    ///
    /// Use this if the application reads its state directly instead of through queries. The revision can be higher than
    /// that of the last command passed to `apply`, because session entries also consume revisions.
    ///
    /// # Errors
    /// Fails if the state did not become fresh enough. The call is safe to retry.
    pub fn read_barrier(&self, consistency: Consistency, timeout: Duration) -> Result<Revision, CallError> {
        self.refuse_in_callback()?;
        if let Some(revision) = self.try_read_barrier(consistency) {
            return Ok(revision);
        }
        Ok(self.wait_for(RequestKind::Read, Request::Read { consistency }, timeout)?.revision)
    }

    /// Returns the result of [`Group::read_barrier`] if this thread can tell that the barrier is already satisfied.
    #[doc(hidden)]
    #[inline]
    pub fn try_read_barrier(&self, consistency: Consistency) -> Option<Revision> {
        let (shared, cell) = (&*self.shared, &*self.cell);
        let revision = cell.applied.satisfies(consistency, || shared.clock.now())?;
        let is_closed = shared.is_closed.load(std::sync::atomic::Ordering::Acquire) || cell.gate.get().is_some();
        (!is_closed && cell.failure.get().is_none() && shared.check_process().is_ok()).then_some(revision)
    }

    /// Submits a batch of [`Group::read_barrier`] requests without blocking.
    ///
    /// Either all requests are accepted or none are, and each one produces its own completion.
    ///
    /// # Errors
    /// Fails if the requests are not accepted.
    pub fn read_barrier_submit(
        &self,
        reads: impl IntoIterator<Item = ReadRequest>,
        timeout: Duration,
    ) -> Result<(), Refused> {
        let open = |ReadRequest { tag, consistency }| (tag, consistency, RequestKind::Read);
        self.submit_reads(reads.into_iter().map(open), timeout)
    }

    /// Takes a snapshot, blocking until it is complete, and returns the group's revision as of the snapshot.
    ///
    /// The engine also takes snapshots automatically whenever the log has grown large enough.
    ///
    /// # Errors
    /// - [`NotApplied::Busy`](crate::NotApplied::Busy) if a snapshot is in progress, or no entry has been applied since
    ///   the last snapshot.
    /// - [`NotApplied::Failed`](crate::NotApplied::Failed), with the state machine's message, if the state machine
    ///   fails to write the snapshot.
    pub fn snapshot(&self, timeout: Duration) -> Result<Revision, CallError> {
        Ok(self.operate(Request::Snapshot, timeout)?.revision)
    }

    /// Submits a [`Group::snapshot`] request without blocking.
    ///
    /// # Errors
    /// Fails if the request is not accepted.
    pub fn snapshot_submit(&self, tag: u64, timeout: Duration) -> Result<(), Refused> {
        self.operate_submit(tag, Request::Snapshot, timeout)
    }

    /// Changes the group's membership. A follower forwards the change to the leader.
    ///
    /// Blocks until the change is complete, and returns the index of the entry that completed it. The elements of
    /// `changes` form a single change, so the voters change together or not at all.
    ///
    /// A server that is being added must already be running the group with [`StartMode::Join`](crate::StartMode::Join).
    /// The leader connects to it, sends it the log, and promotes it once it has caught up. The voters then change by
    /// joint consensus (§6).
    ///
    /// The change is aborted if a new voter is unreachable or has not caught up shortly before `timeout` expires. The
    /// margin is a quarter of the timeout, up to one second. An aborted change removes the servers that it added, but
    /// new addresses, priorities, metadata and settings may remain. Once the voters have begun to change, the change
    /// always completes.
    ///
    /// # Errors
    /// - [`NotApplied::InvalidState`](crate::NotApplied::InvalidState) if the change is not possible. The message
    ///   explains why.
    /// - [`NotApplied::Aborted`](crate::NotApplied::Aborted) if the change was aborted. The message states what it was
    ///   waiting for.
    /// - [`NotApplied::Busy`](crate::NotApplied::Busy) if another change or a leadership transfer is in progress.
    ///
    /// If the outcome is unknown, the next leader continues the change, and [`Group::status`] shows the result.
    pub fn change_members(&self, changes: Vec<MemberChange>, timeout: Duration) -> Result<Index, CallError> {
        Ok(self.operate(Request::ChangeMembers { changes }, timeout)?.index)
    }

    /// Submits a [`Group::change_members`] request without blocking.
    ///
    /// # Errors
    /// Fails if the request is not accepted.
    pub fn change_members_submit(
        &self,
        tag: u64,
        changes: Vec<MemberChange>,
        timeout: Duration,
    ) -> Result<(), Refused> {
        self.operate_submit(tag, Request::ChangeMembers { changes }, timeout)
    }

    /// Cancels the membership change in progress and removes the servers that it added. This blocking call must be made
    /// on the leader.
    ///
    /// # Errors
    /// Returns [`NotApplied::InvalidState`](crate::NotApplied::InvalidState) if no change is in progress or the voters
    /// have already begun to change.
    pub fn cancel_change(&self, timeout: Duration) -> Result<Index, CallError> {
        Ok(self.operate(Request::CancelChange, timeout)?.index)
    }

    /// Submits a [`Group::cancel_change`] request without blocking.
    ///
    /// # Errors
    /// Fails if the request is not accepted.
    pub fn cancel_change_submit(&self, tag: u64, timeout: Duration) -> Result<(), Refused> {
        self.operate_submit(tag, Request::CancelChange, timeout)
    }

    /// Transfers leadership to `to`, or to the most suitable voter if `to` is `None` (dissertation §3.10). Must be
    /// called on the leader.
    ///
    /// Blocks until the target is the leader. During the transfer, the leader rejects proposals as not applied.
    ///
    /// The transfer is aborted, and this server remains the leader, if the target does not respond for one election
    /// timeout, if it does not take over within three election timeouts, or shortly before `timeout` expires (with the
    /// same margin as in [`Group::change_members`]).
    ///
    /// # Errors
    /// - [`NotApplied::Aborted`](crate::NotApplied::Aborted) if the target did not take over.
    /// - [`NotApplied::Cancelled`](crate::NotApplied::Cancelled) if [`Group::cancel_transfer`] was called.
    /// - [`NotApplied::InvalidState`](crate::NotApplied::InvalidState) if the target is not eligible to lead.
    /// - [`CallError::Unknown`] if this server no longer knows who the leader is.
    pub fn transfer_leadership(&self, to: Option<ServerId>, timeout: Duration) -> Result<(), CallError> {
        self.operate(Request::TransferLeadership { to }, timeout).map(drop)
    }

    /// Submits a [`Group::transfer_leadership`] request without blocking.
    ///
    /// # Errors
    /// Fails if the request is not accepted.
    pub fn transfer_leadership_submit(&self, tag: u64, to: Option<ServerId>, timeout: Duration) -> Result<(), Refused> {
        self.operate_submit(tag, Request::TransferLeadership { to }, timeout)
    }

    /// Cancels the leadership transfer in progress, so that this leader accepts proposals again. This call blocks.
    ///
    /// If the target has already been asked to start an election, it may still win.
    ///
    /// # Errors
    /// Returns [`NotApplied::InvalidState`](crate::NotApplied::InvalidState) if no transfer is in progress.
    pub fn cancel_transfer(&self, timeout: Duration) -> Result<(), CallError> {
        self.operate(Request::CancelTransfer, timeout).map(drop)
    }

    /// Submits a [`Group::cancel_transfer`] request without blocking.
    ///
    /// # Errors
    /// Fails if the request is not accepted.
    pub fn cancel_transfer_submit(&self, tag: u64, timeout: Duration) -> Result<(), Refused> {
        self.operate_submit(tag, Request::CancelTransfer, timeout)
    }

    /// Compares the state of all replicas to detect divergence caused by a state machine bug or faulty memory. This
    /// blocking call must be made on the leader.
    ///
    /// The leader appends an entry, and each replica calls [`StateMachine::digest`](crate::StateMachine::digest) once
    /// it has applied everything up to that entry. The leader collects the digests until shortly before `timeout`
    /// expires, and notifies all members if they differ. If a majority of the voters agree, the group stops on every
    /// server whose state differs from theirs, and stops there again after a restart. With `on_divergence` set to
    /// `resync`, such a server replaces its state instead.
    ///
    /// The call is safe to retry after any outcome.
    ///
    /// # Errors
    /// - [`NotApplied::Busy`](crate::NotApplied::Busy) if another consistency check is in progress.
    /// - [`NotApplied::Aborted`](crate::NotApplied::Aborted) if this server did not apply the entry in time.
    pub fn check_consistency(&self, timeout: Duration) -> Result<Arc<ConsistencyCheck>, CallError> {
        self.operate(Request::CheckConsistency, timeout).map(check_of)
    }

    /// Submits a [`Group::check_consistency`] request without blocking.
    ///
    /// # Errors
    /// Fails if the request is not accepted.
    pub fn check_consistency_submit(&self, tag: u64, timeout: Duration) -> Result<(), Refused> {
        self.operate_submit(tag, Request::CheckConsistency, timeout)
    }

    /// Returns the group's status, or `None` while the group is starting. Never blocks, and works even after the server
    /// is closed.
    ///
    /// The role, the leader and the indexes reflect the end of the event loop's last iteration, plus anything applied
    /// since then. Under load, the other fields can be five heartbeat intervals old. By the time you receive an event,
    /// or a membership change or leadership transfer completes, the status already shows the change.
    pub fn status(&self) -> Option<GroupStatus> {
        self.cell.status_at(self.shared.clock.now())
    }

    /// Returns the group's current time, which is the time that a command would get if the leader appended it now.
    /// Never blocks and does not write anything.
    ///
    /// The value is a local estimate: a follower lags by the latency of a heartbeat, and a later call may return a
    /// slightly earlier time. A state machine must therefore use the timestamps of its commands instead.
    ///
    /// Returns `None` until this server has heard from a leader and applied an entry from that leader's term, and again
    /// after the server is closed.
    pub fn time(&self) -> Option<GroupTime> {
        self.cell
            .time(self.shared.clock.now())
            .filter(|_| !self.shared.is_closed.load(std::sync::atomic::Ordering::Acquire))
    }

    /// Submits a batch of read barriers or queries.
    fn submit_reads(
        &self,
        reads: impl Iterator<Item = (u64, Consistency, RequestKind)>,
        timeout: Duration,
    ) -> Result<(), Refused> {
        let reads: Vec<_> = reads.collect();
        if reads.is_empty() {
            return Ok(());
        }

        let cost_bytes = reads.iter().map(|(_, _, kind)| kind.cost_bytes()).sum();
        let charge = self.shared.charge(cost_bytes)?;
        let (first, group) = (self.deadline(timeout), self.id());

        let open = |(tag, consistency, kind)| {
            let may_wait = matches!(&kind, RequestKind::Query(query) if query.1.is_some());
            let last = if may_wait { first + WAIT_GRACE } else { first };
            // A read with a zero timeout still gets one attempt.
            let deadline = if timeout.is_zero() { Time::NEVER } else { last };
            let open =
                OpenRequest { group, responder: Responder::Stream(tag), kind, deadline, _charge: charge.clone() };
            (open, Request::Read { consistency }, last)
        };
        self.shared.submit(&self.cell.gate, Input::Requests(reads.into_iter().map(open).collect()), cost_bytes)
    }

    /// Returns which peers this server is hearing from and which appear to be dead. Never blocks.
    ///
    /// The result is empty until [`Group::watch_peers`] has been called and the event loop has completed an iteration.
    pub fn peers(&self) -> PeerStatus {
        lock(&self.shared.peers).status.clone()
    }

    /// Wakes `waker` whenever [`PeerStatus::dead`] changes, until the server is closed.
    ///
    /// The waker runs on the engine's event loop, so it must return immediately and must not call into the engine.
    pub fn watch_peers(&self, waker: Waker) {
        lock(&self.shared.peers).wakers.push(waker);
    }

    /// Returns the group's metrics, or `None` while the group is starting. Never blocks.
    pub fn metrics(&self) -> Option<GroupMetrics> {
        self.cell.metrics(self.shared.clock.now())
    }

    /// Returns the group's last 1,000 events on this server together with recent server-wide events, oldest first.
    ///
    /// Events include elections, membership changes, snapshots, rejected peers and warnings. Never blocks, and works
    /// even after the group has stopped.
    pub fn events(&self) -> Vec<PastEvent> {
        let mut events = self.cell.history.events();
        events.extend(self.shared.history.events());
        events.sort_by_key(|event| event.at);
        events
    }

    /// Submits a request other than a proposal and blocks until it completes.
    fn wait_for(&self, kind: RequestKind, request: Request, timeout: Duration) -> Result<Completion, CallError> {
        let deadline = self.deadline(timeout);
        self.wait_by(deadline, |waiter| {
            self.submit_request(Responder::Waiter(waiter), kind.clone(), request.clone(), deadline)
        })
    }

    pub(super) fn operate(&self, request: Request, timeout: Duration) -> Result<Completion, CallError> {
        self.wait_for(RequestKind::Operation, request, timeout)
    }

    pub(super) fn operate_submit(&self, tag: u64, request: Request, timeout: Duration) -> Result<(), Refused> {
        self.submit_request(Responder::Stream(tag), RequestKind::Operation, request, self.deadline(timeout))
    }

    pub(super) fn submit_request(
        &self,
        responder: Responder,
        kind: RequestKind,
        request: Request,
        deadline: Time,
    ) -> Result<(), Refused> {
        let cost_bytes = kind.cost_bytes();
        let open =
            OpenRequest { group: self.id(), responder, kind, deadline, _charge: self.shared.charge(cost_bytes)? };
        self.shared.submit(&self.cell.gate, Input::Request { open, request, deadline }, cost_bytes)
    }
}

/// Extracts the result from the completion of a successful consistency check.
pub(super) fn check_of(completion: Completion) -> Arc<ConsistencyCheck> {
    match completion.outcome {
        Outcome::ConsistencyChecked(check) => check,
        other => unreachable!("unexpected outcome of a consistency check: {other:?}"),
    }
}

/// Whether commands with the `second` retry policy may join an entry with the `first` and inherit its deadline.
#[inline]
fn can_join(first: RetryPolicy, second: RetryPolicy) -> bool {
    let is_close = |first: Time, second: Time| first <= second && second.since(first) <= DEADLINE_TOLERANCE;
    match (first, second) {
        (RetryPolicy::Until(first), RetryPolicy::Until(second)) => is_close(first, second),
        (RetryPolicy::InSession(one, first), RetryPolicy::InSession(other, second)) => {
            one == other && is_close(first, second)
        }
        _ => first == second,
    }
}
