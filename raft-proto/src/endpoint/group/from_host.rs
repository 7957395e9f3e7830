//! Dispatches the application's requests and reports to the components of a group.

use std::time::Duration;

use super::{Group, check_version, evaluation, forwarding, prospect};
use crate::apply::{Report, Stop, resynchronizing};
use crate::endpoint::context::Context;
use crate::endpoint::event::{Consistency, Request};
use crate::endpoint::life::StopCause;
use crate::endpoint::multi::snapshot_permits::Urgency;
use crate::endpoint::requests::outcome::{NotApplied, Outcome, RequestId, SessionHandle};
use crate::endpoint::requests::table::{Asked, Queue};
use crate::types::{GroupSettings, NewEntry, Time};

/// Upper bound on how long before its deadline an abortable operation is aborted. Below this bound, the margin is a
/// quarter of the operation's timeout. The margin lets the group commit the abort, so that the caller learns in time
/// that the operation had no effect.
const ABORT_TIME: Duration = Duration::from_secs(1);

/// Handles entries proposed through a session object. Their session keys are assigned at the end of the iteration.
pub(crate) fn propose_in_session(
    cx: &mut Context<'_>,
    session: SessionHandle,
    entries: Vec<(RequestId, NewEntry)>,
    deadline: Time,
) {
    if let Err(refusal @ (NotApplied::Closed | NotApplied::Stopped | NotApplied::Deleted)) = cx.check_open() {
        return cx.refuse(entries.into_iter().map(|(request_id, _)| request_id), refusal);
    }
    for (request_id, entry) in entries {
        cx.common.requests.begin_in_session(session, request_id, entry, deadline);
    }
}

/// Rejects the entries that require a higher version than the group has. Returns a rejection reason if none of the
/// remaining entries may proceed, because a later entry must not overtake one that is waiting for a retry.
fn take_too_new(cx: &mut Context<'_>, entries: &mut Vec<(RequestId, NewEntry)>) -> Option<NotApplied> {
    let highest = entries.iter().map(|(_, entry)| entry.min_version).max().filter(|highest| *highest > 0)?;
    let reason = check_version(cx.check_open().ok().and(cx.common.raft())?, highest).err()?;
    let NotApplied::VersionTooLow { present } = reason else { return Some(reason) };
    let too_new: Vec<_> = entries.extract_if(.., |(_, entry)| entry.min_version > present).map(|it| it.0).collect();
    cx.refuse(too_new, reason.clone());
    entries.is_empty().then_some(reason)
}

impl Group {
    /// Handles entries proposed by the application. Entries with a deadline may be retried.
    pub(crate) fn begin_proposals(
        &mut self,
        cx: &mut Context<'_>,
        entries: Vec<(RequestId, NewEntry)>,
        deadline: Option<Time>,
    ) {
        if let Some(deadline) = deadline {
            for (request_id, entry) in &entries {
                cx.common.requests.begin(*request_id, Asked::Entry(entry.clone()), deadline);
            }
        }
        self.propose_in_order(cx, entries);
    }

    /// Starts the first attempt for `entries`, unless they have to follow earlier ones that await a retry.
    fn propose_in_order(&mut self, cx: &mut Context<'_>, entries: Vec<(RequestId, NewEntry)>) {
        self.end_lost_attempts(cx);
        let refusal = cx.common.requests.refusal().filter(|_| !super::evaluation::are_urgent(cx, &entries));
        let Some(refusal) = refusal else { return self.propose(cx, entries) };
        // The new entries queue behind the earlier ones, or fail if they cannot be retried.
        let refusal = if refusal.is_transient(cx.settings.forwarding) { refusal } else { NotApplied::Overloaded };
        cx.refuse(entries.into_iter().map(|(request_id, _)| request_id), cx.stall_reason().unwrap_or(refusal));
    }

    /// Fails the attempts whose leader or route was lost. Must run before any new attempt, which would otherwise
    /// overtake their retries.
    fn end_lost_attempts(&mut self, cx: &mut Context<'_>) {
        self.proposals.resolve(cx);
        self.give_up_outdated_queue(cx);
        self.forwarding.end_lost(cx);
    }

    /// Advances the session objects, expires overdue requests, and retries rejected ones. This order guarantees a
    /// session command its first attempt even if its deadline has already passed.
    pub(crate) fn advance_requests(&mut self, cx: &mut Context<'_>) {
        let settings = cx.common.raft().map(|raft| raft.configuration().settings.session_expiry);
        let expiry = settings.unwrap_or(GroupSettings::default().session_expiry);
        self.observe_backlog(cx);
        let advanced = cx.common.requests.advance_sessions(cx.now, expiry);
        for (request_id, refusal) in advanced.refused {
            cx.counts.rare.not_admitted += u64::from(refusal == NotApplied::Overloaded);
            cx.end(vec![request_id], Outcome::NotApplied(refusal));
        }

        // Propose the entries individually, because an idle leader accepts a batch of any size and a whole session
        // window may have been waiting.
        for entry in advanced.entries {
            self.propose_in_order(cx, vec![entry]);
        }

        cx.end_late_requests();
        self.try_again(cx);
        self.observe_backlog(cx);
    }

    /// Updates admission control with the progress of the log. A backlog is not a sign of overload while the state
    /// machine is catching up, the leader is unknown or the disk has stalled, so admission control then starts over.
    pub(super) fn observe_backlog(&self, cx: &mut Context<'_>) {
        let is_serving = self.health.is_caught_up() && cx.common.leader().is_some() && cx.stall_reason().is_none();
        let evaluates = cx.common.raft().is_some_and(|raft| raft.evaluates());
        let forwarded = if evaluates { self.forwarding.unanswered_requests() } else { 0 };
        let unlogged = cx.common.requests.validating + self.evaluation.requests + forwarded;
        let numbers =
            cx.common.raft().filter(|_| is_serving).map(|raft| raft.request_numbers(cx.common.machine.applied));
        let (logged, applied) = numbers.map_or((0, 0), |(logged, applied)| (logged + unlogged, applied));
        let requests = &mut cx.common.requests;
        requests.admission.observe(cx.now, logged, applied, requests.proposed + requests.validating);
    }

    fn try_again(&mut self, cx: &mut Context<'_>) {
        if !cx.common.requests.are_refused() {
            return;
        }
        let prospect = prospect(cx);
        if !cx.common.requests.are_due(cx.now, prospect) {
            return;
        }
        self.end_lost_attempts(cx);
        self.try_queue(cx, Queue::Proposals);
        self.try_queue(cx, Queue::Reads);
    }

    fn try_queue(&mut self, cx: &mut Context<'_>, queue: Queue) {
        while let Some((request_id, asked)) = cx.common.requests.next(queue) {
            match asked {
                Asked::Entry(entry) => self.propose(cx, vec![(request_id, entry)]),
                Asked::Read(consistency) => self.read(cx, request_id, consistency),
                Asked::Nothing => unreachable!("a request whose entry is in a log is never queued for a retry"),
            }
            if cx.common.requests.is_refused(request_id) {
                // The remaining requests stay queued behind this one.
                return;
            }
        }
    }

    fn propose(&mut self, cx: &mut Context<'_>, mut entries: Vec<(RequestId, NewEntry)>) {
        let max_bytes = cx.settings.max_entry_bytes;
        let too_large: Vec<_> = entries.extract_if(.., |(_, entry)| entry.has_longer_command(max_bytes)).collect();
        if !too_large.is_empty() {
            cx.refuse(too_large.into_iter().map(|(request_id, _)| request_id), NotApplied::TooLarge);
        }

        self.observe_backlog(cx);
        let too_late = cx.common.requests.admit(cx.now, &mut entries);
        if !too_late.is_empty() {
            cx.counts.rare.not_admitted += too_late.len() as u64;
            cx.end(too_late, Outcome::NotApplied(NotApplied::Overloaded));
        }
        if entries.is_empty() {
            return;
        }

        if let Some(reason) = cx.stall_reason().or_else(|| take_too_new(cx, &mut entries)) {
            return cx.refuse(entries.into_iter().map(|(request_id, _)| request_id), reason);
        }
        cx.common.requests.proposed += entries.iter().map(|(_, entry)| u64::from(entry.count)).sum::<u64>();
        if evaluation::is_in_use(cx) {
            return self.evaluation.propose(cx, entries);
        }
        if !forwarding::forwards(cx) {
            return self.proposals.propose(cx, entries);
        }

        match cx.lacks_capacity() {
            // Results come from the local state machine, so without local capacity they would arrive too late.
            Some(refusal) => cx.refuse(entries.into_iter().map(|it| it.0), refusal),
            None => self.forwarding.propose(cx, entries),
        }
    }

    /// Handles an application request.
    pub(crate) fn request(
        &mut self,
        cx: &mut Context<'_>,
        request_id: RequestId,
        request: Request,
        deadline: Option<Time>,
    ) {
        // The request stands in for the confirmation of servers that cannot be reached (`../lifecycle/deletion.rs`).
        let reported = || cx.common.deletion_reports.undisputed(cx.peers).filter(|_| !cx.common.life.is_stopped());
        if let Some(lineage) = matches!(request, Request::Delete).then(reported).flatten() {
            self.delete(cx, lineage);
            return cx.complete([request_id], Outcome::GroupDeleted);
        }

        if let Some(deadline) = deadline {
            let asked = match request {
                Request::Read { consistency } => Asked::Read(consistency),
                Request::CommitIndex => Asked::Read(Consistency::Linearizable),
                Request::Delete => Asked::Entry(NewEntry::deletion()),
                _ => Asked::Nothing,
            };
            cx.common.requests.begin(request_id, asked, deadline);
        }

        let time = deadline.map_or(Duration::MAX, |deadline| deadline.since(cx.now));
        let abort_after = time - (time / 4).min(ABORT_TIME);

        let is_operation = !matches!(
            request,
            Request::Read { .. } | Request::CommitIndex | Request::Stop | Request::Abandon | Request::Delete
        );
        let is_allowed_on_witness = !matches!(request, Request::Stop | Request::Snapshot | Request::CommitIndex);
        if cx.settings.is_witness && !is_allowed_on_witness {
            let reason = "this server is a witness, which always runs all of its groups and does not have a state machine; \
                 send the request to a full server";
            return cx.refuse([request_id], NotApplied::InvalidState(reason.into()));
        }
        if is_operation && let Some(reason) = cx.stall_reason() {
            return cx.refuse([request_id], reason);
        }

        match request {
            Request::Read { consistency } => self.read(cx, request_id, consistency),
            Request::CommitIndex => {
                cx.common.commit_queries.push(request_id);
                self.read(cx, request_id, Consistency::Linearizable);
            }
            Request::Stop => self.stop_for(cx, request_id, false),
            Request::Abandon => self.abandon(cx, request_id),
            Request::Delete => {
                cx.common.deletions.push(request_id);
                self.propose_in_order(cx, vec![(request_id, NewEntry::deletion())]);
            }
            Request::Snapshot => self.snapshots.take_for(cx, request_id),
            Request::ChangeMembers { mut changes } => {
                if let Err(reason) = super::membership::tidy(&mut changes) {
                    cx.refuse([request_id], reason);
                } else if let Some(changes) = self.forwarded_changes.forward(cx, request_id, changes, deadline) {
                    self.membership.change(cx, request_id, changes, abort_after);
                }
            }
            Request::Discard { .. } => unreachable!("the endpoint handles this request, for any group"),
            Request::Upgrade => self.upgrade.request(cx, request_id),
            Request::CancelChange => self.membership.cancel_change(cx, request_id),
            Request::TransferLeadership { to } => self.membership.transfer(cx, request_id, to, abort_after),
            Request::CancelTransfer => self.membership.cancel_transfer(cx, request_id),
            Request::CheckConsistency => self.digests.check(cx, request_id, None, abort_after),
            Request::KeepReplica { keep } => self.digests.check(cx, request_id, Some(keep), abort_after),
        }
    }

    fn read(&mut self, cx: &mut Context<'_>, request_id: RequestId, consistency: Consistency) {
        let needs_disk = match consistency {
            Consistency::Stale => false,
            Consistency::AtLeast(revision) => revision > cx.common.machine.delivered.last_revision,
            Consistency::Linearizable | Consistency::Lease => true,
        };
        if needs_disk && let Some(reason) = cx.stall_reason() {
            return cx.refuse([request_id], reason);
        }

        match consistency {
            Consistency::Linearizable | Consistency::Lease if forwarding::forwards(cx) => {
                self.forwarding.read(cx, request_id);
            }
            _ => self.reads.read(cx, request_id, consistency),
        }
    }

    /// Handles a report from the state machine.
    pub(crate) fn report(&mut self, cx: &mut Context<'_>, report: Report) {
        match report {
            Report::Evaluating => self.evaluation.called(cx.now),
            Report::Evaluated { entries, failure } => {
                self.give_up_outdated_queue(cx);
                let appended = self.evaluation.evaluated(cx, entries, failure);
                self.wait_for(cx, appended);
            }
            Report::Pong => self.health.speed.ping_answered(cx),
            Report::Progressed(took) => self.health.speed.progressed(cx, Some(took)),
            Report::Applied(reached, time, took) => {
                self.health.speed.progressed(cx, took);
                self.apply.applied(cx, reached);
                self.wall_time.applied(cx, reached.index, time.clock);
                cx.common.requests.applied(reached.index);
            }
            Report::Deadline { index, due, is_stuck, needs_log_time } => {
                cx.common.run(|raft| raft.set_next_tick(index, due, needs_log_time));
                self.wall_time.note_deadline(cx, is_stuck);
            }
            Report::SessionOpened { request_id, session } => cx.common.requests.session_opened(request_id, session),
            Report::SessionExpired { request_id } => {
                if let Some(outcome) = cx.common.requests.session_expired(request_id) {
                    cx.end(vec![request_id], outcome);
                }
            }
            Report::Problem(problem) => cx.common.problem = problem,
            Report::Began(beginning) => cx.common.machine.beginning = beginning,
            Report::Waiting(until) => cx.wait_until(until),
            Report::Answered(_) | Report::Checked { .. } | Report::SessionsEvicted { .. } => {
                unreachable!("the endpoint handles reports for clients")
            }
            Report::Digested { index, digest } => {
                self.confirmation.digested(cx.now, index, matches!(digest, Ok(Some(_))));
                self.digests.digested(cx, index, digest);
            }
            Report::DigestTimed(timing) => {
                if self.digests.timed(cx, timing, self.snapshots.recorded()) {
                    self.snapshots.take(cx, Urgency::Routine);
                }
            }
            Report::Stopped(stop) => {
                let reason = stop.to_string();
                if let Stop::Diverged { divergence, .. } = stop {
                    // A leader resigns before the group stops.
                    self.digests.diverged(cx, divergence);
                }
                self.execute_effects(cx);
                cx.peers.send_frames(cx.now, cx.effects);
                self.stop(cx, StopCause::StateMachine(reason));
            }
            Report::Suspended(divergence) => {
                self.digests.suspended(cx, divergence);
                self.snapshots.request_replacement(cx);
                cx.end_waiting_reads(resynchronizing());
            }
            Report::CheckPassed => self.digests.passed(cx),
            Report::Disputed(dispute) => self.digests.disputed(cx, dispute),
            Report::SnapshotCallback { is_running } => self.snapshots.note_callback(cx, is_running),
            Report::SnapshotChunk { section, bytes, is_last } => self.snapshots.on_chunk(cx, section, bytes, is_last),
            Report::SnapshotFailed { message } => self.snapshots.on_host_failed(cx, message),
            Report::Restored { index } => {
                self.health.speed.progressed(cx, None);
                self.digests.restored(cx, index);
                self.confirmation.reset();
                self.snapshots.forget_small();
                self.apply.restored(cx, index);
                cx.release_reads();
            }
        }
    }
}
