//! The state machine of one group: calls it, catches its panics, and passes on what the applier decides.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use raft_proto::apply::{
    Applied, Applier, Batch, Completion, DigestRequest, Failure, FrozenSessions, Results, Stop, Unknown,
};
use raft_proto::endpoint::{Event, NotApplied, Notice, Report};
use raft_proto::types::{Entry, FileName, ReadPoint, Revision, ServerId, SnapshotMeta, Time};

use super::cell::GroupCell;
use super::input::Input;
use super::shared::Shared;
use crate::callback::call;
use crate::machine::state_machine::{ApplyBatch, Query, SnapshotReader, SnapshotSource, StateMachine};
use crate::machine::work_item::WorkHandler;
use crate::requests::proposal::Responders;
use crate::requests::table::{OpenRequest, RequestKind};

/// So many completions go to the host before those of the next entry are made. They still fit the processor's caches then.
const MANY_COMPLETIONS: usize = 512;

/// The state machine of a group.
pub(crate) struct Machine {
    host: Box<dyn StateMachine>,
    /// Its host takes the commands out ([`StateMachine::takes_work`]).
    pub(crate) takes_work: bool,
    cell: Arc<GroupCell>,
    applier: Applier<OpenRequest>,
}

impl Machine {
    /// `included` is the last command that the host's own state includes already.
    pub(crate) fn new(
        me: ServerId,
        cell: Arc<GroupCell>,
        host: Box<dyn StateMachine>,
        included: Revision,
        takes_work: bool,
    ) -> Self {
        Self { host, takes_work, cell, applier: Applier::new(me, included) }
    }

    /// The server is closing, and a host that takes its work out does not answer any more. So a failure is not one of the
    /// state machine.
    fn is_host_gone(&self, shared: &Shared) -> bool {
        self.takes_work && shared.inbox.is_closed()
    }

    fn report(&self, report: Report, shared: &Shared) {
        shared.inbox.report(Input::Event(Event::Report { group: self.cell.id, report }));
    }

    // ---- commands ----

    /// Takes committed entries, and who waits for them.
    pub(crate) fn committed(&mut self, entries: Vec<Entry>, proposed: Vec<(u32, Responders)>) -> Batch<Responders> {
        self.applier.committed(entries, proposed)
    }

    /// Offers a batch to a host that takes its work out. `None`: apply it here.
    pub(crate) fn hand_over(&mut self, batch: &Batch<Responders>, results: &mut Results) -> Option<WorkHandler> {
        if !self.takes_work || batch.is_empty() {
            return None;
        }
        let batch = ApplyBatch::new(batch, results);
        call(|| self.host.hand_over(&batch)).ok().flatten()
    }

    /// The state machine has applied a batch, or failed: ends the requests in it. Returns the digest request at its end.
    pub(crate) fn applied(
        &mut self,
        batch: Batch<Responders>,
        results: &mut Results,
        failure: Option<Failure>,
        shared: &Shared,
    ) -> Option<DigestRequest> {
        let mut applied = self.applier.applied(batch, results, failure);
        self.cell.counters.applied(applied.commands);
        self.publish_reached();
        let stop = applied.stop.take();
        self.publish_stop(stop.as_ref());
        // Report this before the completions: if the host answers them with proposals, the loop wakes once for both.
        let reached = Event::Report {
            group: self.cell.id,
            report: Report::Applied(self.applier.reached(), self.applier.clock()),
        };
        shared.inbox.report_quietly(Input::Event(reached));
        let digest_request = applied.digest_request;
        self.end_requests(applied, results, shared);
        self.stop(stop, shared);
        digest_request
    }

    /// Applies a part of a batch, or takes the results of one that the host took. `results` is ready for the whole batch.
    pub(crate) fn apply(
        &mut self,
        batch: &Batch<Responders>,
        part: Range<usize>,
        results: &mut Results,
        shared: &Shared,
    ) -> Option<Failure> {
        if part.is_empty() {
            return None;
        }
        let (before, count) = (part.start, part.len());
        let mut part = ApplyBatch::part(batch, part, results);
        let (applied, message) = match call(|| self.host.apply(&mut part)) {
            Ok(Ok(())) => return None,
            Ok(Err(failure)) => (failure.applied.min(count - 1), failure.message),
            Err(panic) if count > 1 => (0, format!("apply {panic}, in a batch of {count} commands")),
            Err(panic) => (0, format!("apply {panic}")),
        };
        Some(Failure { applied: before + applied, message, is_closing: self.is_host_gone(shared) })
    }

    fn end_requests(&mut self, applied: Applied<Responders>, results: &mut Results, shared: &Shared) {
        let mut completions = Vec::new();
        applied.end_requests(results, |responders, ends| {
            assert_eq!(responders.len(), ends.entry().count as usize, "an entry comes back with its own responders");
            responders.answer(&mut completions, |position, tag| ends.of(position, tag));
            if completions.len() >= MANY_COMPLETIONS {
                self.deliver(&mut completions, shared);
            }
        });
        self.deliver(&mut completions, shared);
    }

    /// Hands completions to the host.
    pub(crate) fn deliver(&mut self, completions: &mut Vec<Completion>, shared: &Shared) {
        if completions.is_empty() {
            return;
        }
        if let Err(panic) = call(|| self.host.completed(completions)) {
            self.fail(format!("completed {panic}"), shared);
        }
        completions.clear();
    }

    /// The status has the reason from now on, so that those find it there whose requests end now.
    fn publish_stop(&self, stop: Option<&Stop>) {
        if let Some(stop) = stop {
            self.cell.failure.get_or_init(|| stop.to_string());
        }
    }

    fn publish_reached(&self) {
        let reached = self.applier.reached();
        self.cell.applied.store(reached.index, Ordering::Release);
        self.cell.applied_revision.store(reached.revision, Ordering::Release);
    }

    // ---- reads ----

    /// Answers a read, or keeps it until the state is fresh enough.
    pub(crate) fn read(&mut self, after: ReadPoint, request: OpenRequest, shared: &Shared) {
        let deadline = request.deadline;
        match self.applier.read(after, request) {
            Some(request) => self.answer([(after, request)], shared),
            None if deadline != Time::NEVER => shared.inbox.report(Input::ReadWaits(self.cell.id, deadline)),
            None => (),
        }
    }

    /// Whether reads wait for the next entries.
    pub(crate) fn has_reads(&self) -> bool {
        self.applier.has_reads()
    }

    /// Answers the reads that waited for what is applied now.
    fn answer_due_reads(&mut self, shared: &Shared) {
        if self.applier.has_reads() {
            let due = self.applier.take_due_reads();
            self.answer(due, shared);
        }
    }

    fn answer(&mut self, requests: impl IntoIterator<Item = (ReadPoint, OpenRequest)>, shared: &Shared) {
        let mut completions = Vec::new();
        for (after, OpenRequest { responder, kind, .. }) in requests {
            let mut panicked = None;
            let is_host_gone = || self.takes_work && shared.inbox.is_closed();
            let completion = self.applier.answer(after, |revision, log_time, wall_time| {
                let RequestKind::Query(request) = kind else { return Ok(Bytes::new()) };
                let mut reply = Vec::new();
                let query = Query { request: &request, revision, log_time, wall_time };
                let message = match call(|| self.host.query(query, &mut reply)) {
                    Ok(Ok(())) => return Ok(reply.into()),
                    Ok(Err(_)) if is_host_gone() => return Err(NotApplied::Closed),
                    Ok(Err(message)) => message,
                    Err(panic) => panicked.insert(format!("query {panic}")).clone(),
                };
                Err(NotApplied::Failed(message))
            });
            responder.answer(completion, &mut completions);
            if let Some(message) = panicked {
                self.fail(message, shared);
            }
        }
        self.deliver(&mut completions, shared);
    }

    /// Ends the reads that waited for too long.
    pub(crate) fn end_late_reads(&mut self, shared: &Shared) {
        let now = shared.clock.now();
        let late = self.applier.take_late_reads(|request| request.deadline <= now);
        let mut completions = Vec::new();
        let completion = Completion::unknown(Unknown::TimedOut);
        late.into_iter().for_each(|request| request.responder.answer(completion.clone(), &mut completions));
        self.deliver(&mut completions, shared);
        self.report_deadline(shared);
    }

    /// Lets the loop return when the next read is late.
    fn report_deadline(&self, shared: &Shared) {
        let next = self.applier.reads().map(|request| request.deadline).min().filter(|next| *next != Time::NEVER);
        next.into_iter().for_each(|next| shared.inbox.report(Input::ReadWaits(self.cell.id, next)));
    }

    /// Ends the reads that wait, as `end` says.
    pub(crate) fn end_reads(
        &mut self,
        shared: &Shared,
        end: impl FnOnce(&mut Applier<OpenRequest>, &mut dyn FnMut(OpenRequest, Completion)),
    ) {
        let mut completions = Vec::new();
        end(&mut self.applier, &mut |request, completion| request.responder.answer(completion, &mut completions));
        self.deliver(&mut completions, shared);
    }

    // ---- the whole state ----

    /// Begins a snapshot. `None` if there can be none now, which is reported.
    pub(crate) fn snapshot(&mut self, shared: &Shared) -> Option<(FrozenSessions, Box<dyn SnapshotSource>)> {
        let (message, has_panicked) = match self.applier.snapshot() {
            None => ("the group stopped".to_owned(), false),
            Some(sessions) => match call(|| self.host.snapshot()) {
                Ok(Ok(source)) => return Some((sessions, source)),
                Ok(Err(message)) => (message, false),
                Err(panic) => (format!("snapshot {panic}"), true),
            },
        };
        self.report(Report::SnapshotFailed { message: message.clone() }, shared);
        if has_panicked {
            self.fail(message, shared);
        }
        None
    }

    /// Whether the state machine gets nothing more.
    pub(crate) fn is_over(&self) -> bool {
        self.applier.is_over()
    }

    /// Restores the sessions from a snapshot, and the state, too, if `with_host`.
    pub(crate) fn restore(
        &mut self,
        reader: Result<SnapshotReader, String>,
        file: &FileName,
        meta: &SnapshotMeta,
        with_host: bool,
        shared: &Shared,
    ) {
        let failed = |error: String| format!("{}: {error}", file.0);
        let restored = reader.map_err(failed).and_then(|mut reader| {
            let sessions = reader.take_sessions().map_err(|error| failed(error.to_string()))?;
            if with_host {
                call(|| self.host.restore(&mut reader)).unwrap_or_else(|panic| Err(format!("restore {panic}")))?;
                reader.check_files_were_taken()?;
            }
            Ok(sessions)
        });
        match restored {
            Ok(sessions) => {
                self.applier.restored(sessions, meta);
                self.publish_reached();
                self.report(Report::Restored { index: meta.position.index }, shared);
                self.answer_due_reads(shared);
            }
            Err(message) => self.fail(format!("restore failed: {message}"), shared),
        }
    }

    /// Does what follows a batch.
    pub(crate) fn follow(&mut self, digest: Option<DigestRequest>, shared: &Shared) {
        self.answer_due_reads(shared);
        if let Some(request) = digest {
            self.digest(request, shared);
        }
    }

    /// The state is at a digest request: asks the host for the digest.
    fn digest(&mut self, DigestRequest { index, has_state }: DigestRequest, shared: &Shared) {
        if self.applier.is_over() {
            return;
        }
        let host = if has_state { call(|| self.host.digest()) } else { Ok(Ok(None)) };
        let host = host.unwrap_or_else(|panic| {
            self.fail(format!("digest {panic}"), shared);
            Ok(None)
        });
        let digest = host.map(|host| host.map(|host| self.applier.digested(index, host)));
        self.report(Report::Digested { index, digest }, shared);
    }

    // ---- the end ----

    /// Tells the host what happened. Some of it ends the reads that wait.
    pub(crate) fn notice(&mut self, notice: &Notice, shared: &Shared) {
        if let Err(panic) = call(|| self.host.notice(notice)) {
            self.fail(format!("notice {panic}"), shared);
        }
        match notice {
            Notice::GroupStopped { .. } | Notice::ServerStopped { .. } => {
                self.end_reads(shared, |applier, end| applier.stopped(end));
            }
            // A named server may have taken another id since the group was started.
            Notice::Formed { .. } => self.applier.set_server(shared.server_status().engine.id),
            Notice::Removed { .. } => self.end_reads(shared, |applier, end| applier.removed(end)),
            _ => (),
        }
    }

    /// The state is not reliable any more, because a callback panicked or a snapshot was not restored.
    fn fail(&mut self, reason: String, shared: &Shared) {
        let is_host_gone = self.is_host_gone(shared);
        let stop = self.applier.failed(reason, is_host_gone);
        self.publish_stop(stop.as_ref());
        self.stop(stop, shared);
    }

    /// The group stops here, if there is a reason. Then no read waits any more.
    fn stop(&mut self, stop: Option<Stop>, shared: &Shared) {
        if let Some(stop) = stop {
            self.report(Report::Stopped(stop), shared);
        }
        if self.applier.is_over() {
            self.answer_due_reads(shared);
        }
    }
}
