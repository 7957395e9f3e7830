//! The simulated apply threads. Each passes work to its executor one item at a time, with a delay before each item, and
//! runs the resulting tasks.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::apply::{
    self, Batch, Completion, EntryOutcomes, Executor, Failure, FrozenSessions, Outcome, Proposed, Queries, Recipient,
    Results, Sessions, SessionsReader, Stop, Task, TaskResult, Unknown, Work,
};
use raft_proto::endpoint::{Event, Listing, NotApplied, ObservedEntry, Report, RequestId, SnapshotReader};
use raft_proto::types::{
    Commands, Entry, EntryKind, FIRST_INDEX, FileName, Index, Reached, ReadFiles, Revision, SessionKey, SnapshotMeta,
    SnapshotSection,
};

use super::host::{Host, Source, State, end_with, files_at, has_expected_outcome};
use super::{Checked, Due, Phase, World, group_id};
use crate::calls::Call;
use crate::checkers::exactly_once::Label;
use crate::checkers::history::{Ended, Request};
use crate::checkers::operations::Command;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::Output;
use crate::cluster::request_ids::{origin_of, request_id, tag_of};
use crate::exemptions::Exemption;
use crate::faults::damage;
use crate::run::trace::Kind;
use crate::scenarios::{administration, adoption};

/// Executor output that the simulator has not processed yet.
#[derive(Default)]
struct ExecutorOutput {
    reports: Vec<Report>,
    entries: Vec<(RequestId, Entry, Vec<Completion>)>,
    reads: Vec<(RequestId, Completion)>,
}

impl Recipient for ExecutorOutput {
    fn report(&mut self, report: Report) {
        self.reports.push(report);
    }

    fn entry_ended(&mut self, request_id: RequestId, ends: EntryOutcomes<'_>) {
        let completions = (0..ends.entry().count as usize).map(|position| ends.of(position, 0));
        self.entries.push((request_id, ends.entry().clone(), completions.collect()));
    }

    fn read_ended(&mut self, request_id: RequestId, completion: Completion) {
        self.reads.push((request_id, completion));
    }
}

impl World {
    /// The application for a group. The server must be running.
    pub(super) fn host(&mut self, server: usize, group: usize) -> &mut Host {
        &mut self.servers[server].process.as_mut().expect("the process is running").hosts[group]
    }

    /// Queues work for a group's apply thread.
    pub(crate) fn queue_work(&mut self, server: usize, group: usize, work: Work) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        process.hosts[group].work.push_back(work);
        self.answer_reads(server, group)?;
        self.schedule_host(server, group);
        Ok(())
    }

    pub(crate) fn schedule_host(&mut self, server: usize, group: usize) {
        let nanos = u64::try_from(self.profile.host_latency.as_nanos()).unwrap_or(u64::MAX);
        let mut delay = Duration::from_nanos(self.rng.u64(..=nanos));
        let attacks = self.profile.attacks.ambushes;
        let this = &mut self.servers[server];
        let Some(process) = &mut this.process else { return };
        let host = &mut process.hosts[group];
        if attacks > 0 && host.is_restoring() && self.attack_rng.u8(..4) == 0 {
            // Long enough for the log to change meanwhile.
            delay += Duration::from_millis(self.attack_rng.u64(..600));
        }

        delay = delay.max(this.hosts_stalled_until.since(self.queue.now())) + this.extra_apply_latency;
        if (host.has_ended || !host.work.is_empty()) && !std::mem::replace(&mut host.is_scheduled, true) {
            if let Some((cost, work)) = this.command_cost.as_mut().zip(host.work.front()) {
                delay += cost.charge(work);
            }
            self.schedule(server, delay, Due::Host { group });
        }
    }

    /// Runs one work item, several batches, or the first part of a batch, on the apply thread.
    pub(crate) fn run_apply_thread(&mut self, server: usize, group: usize) -> Checked {
        self.host(server, group).is_scheduled = false;
        if self.servers[server].is_application_hung {
            return Ok(());
        }

        let host = self.host(server, group);
        let Some(mut work) = host.work.pop_front() else {
            return if host.has_ended && !host.is_closing { self.release_host(server, group) } else { Ok(()) };
        };

        if let Work::Apply { me, entries, proposed } = &mut work
            && self.rng.u8(..4) == 0
            && let count = self.rng.usize(1..=entries.len())
            && count < entries.len()
        {
            let later = proposed.extract_if(.., |it| it.entry >= count as u32);
            let proposed = later.map(|it| Proposed { entry: it.entry - count as u32, ..it }).collect();
            let rest = Work::Apply { me: *me, entries: entries.split_off(count), proposed };
            self.host(server, group).work.push_front(rest);
        }

        // A dispatcher that was busy passes on several batches together, and the executor merges them.
        while let Work::Apply { entries, .. } = &work
            && entries.last().is_some_and(|entry| matches!(entry.kind, EntryKind::Commands | EntryKind::Effects))
            && self.servers[server].command_cost.is_none()
            && matches!(self.host(server, group).work.front(), Some(Work::Apply { .. }))
            && self.rng.u8(..4) == 0
            && let Some(next) = self.host(server, group).work.pop_front()
        {
            self.host(server, group).executor.push(std::mem::replace(&mut work, next));
        }

        self.execute(server, group, Some(work))?;
        self.answer_reads(server, group)?;
        self.schedule_host(server, group);
        Ok(())
    }

    /// Serves the reads at the front of the queue. Reads take no simulated time.
    fn answer_reads(&mut self, server: usize, group: usize) -> Checked {
        while let Some(process) = &mut self.servers[server].process
            && let Some(read) = process.hosts[group].work.pop_front_if(|work| matches!(work, Work::Read { .. }))
        {
            self.execute(server, group, Some(read))?;
        }
        Ok(())
    }

    /// Shuts down the application when its server closes. Nothing more is applied, and all pending requests complete.
    pub(crate) fn close_host(&mut self, server: usize, group: usize) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let host = &mut process.hosts[group];
        host.is_closing = true;
        // No task is in progress, so this produces no output.
        host.executor.close(&mut ExecutorOutput::default());
        for work in host.work.drain(..) {
            host.executor.push(work);
        }
        self.execute(server, group, None)
    }

    /// Passes work to the executor, runs all of its tasks, and delivers the reports to the endpoint.
    fn execute(&mut self, server: usize, group: usize, work: Option<Work>) -> Checked {
        let mut executor = std::mem::replace(&mut self.host(server, group).executor, Executor::new(0, 0));
        if self.profile.has_running_digest {
            executor.use_running_digest();
        }
        if let Some(work) = work {
            executor.push(work);
        }

        let mut output = ExecutorOutput::default();
        let now = self.servers[server].process.as_ref().expect("the process is running").clock(self.queue.now());
        while let (ended, wall_time) = (executor.sessions().ended(), executor.sessions().wall_time())
            && let Some(task) = executor.next(now, &mut output)
        {
            let mut applied = None;
            let result = match task {
                Task::Apply => {
                    let before = executor.applier().reached().index;
                    let (batch, results, queries) = executor.batch();
                    self.check_batch(server, group, before, batch)?;
                    self.check(server, &Output::Batch { group, batch, before: wall_time })?;
                    applied = batch.entries().last().cloned();
                    let has_commands = !batch.is_empty();
                    let failure = self.apply_commands(server, group, batch, (results, queries))?;
                    if has_commands {
                        executor.add_apply_time(self.servers[server].extra_apply_latency);
                    }
                    TaskResult::Apply(failure)
                }
                Task::Evaluate => self.evaluate(server, group, executor.evaluation()),
                Task::Read { request_id, at, .. } => {
                    if let Some(key) = self.operations[group].key_of(tag_of(request_id)) {
                        let value = self.host(server, group).state.value(key);
                        self.operations[group].saw(tag_of(request_id), value, at.revision);
                    }
                    TaskResult::Read(Ok(Bytes::new()))
                }
                Task::Query { .. } | Task::Check => self
                    .first_extension(|it, world| it.run_task(world, (server, group), &task, &mut executor).transpose())
                    .expect("only remote clients cause these tasks")?,
                Task::BeginSnapshot { index, sessions } => TaskResult::BeginSnapshot(Ok(self.begin_snapshot(
                    (server, group),
                    index,
                    *sessions,
                    &mut executor,
                )?)),
                Task::WriteSnapshot => {
                    output.reports.push(self.write_snapshot(server, group)?);
                    continue;
                }
                Task::ReleaseSnapshot => {
                    self.host(server, group).source = None;
                    continue;
                }
                Task::Restore { file, meta, with_host } => {
                    TaskResult::Restore(self.restore((server, group), &file, &meta, with_host, &mut executor)?)
                }
                Task::Digest { index, .. } => {
                    executor.set_digest_time(self.profile.digest_time);
                    TaskResult::Digest(Ok(Some(self.host(server, group).state.at(index).digest().into())))
                }
            };

            executor.set_deadline(self.host(server, group).state.timers.deadline());
            executor.complete(result, &mut output);
            if let Some(last) = applied {
                self.has_applied(server, group, &last, ended, &mut executor, &output)?;
            }
        }

        self.host(server, group).executor = executor;
        self.process_output(server, group, output)
    }

    /// Checks an executor's output, then delivers the responses to the clients and the reports to the endpoint, in that
    /// order.
    fn process_output(&mut self, server: usize, group: usize, output: ExecutorOutput) -> Checked {
        for report in &output.reports {
            match report {
                Report::Stopped(stop) => {
                    self.host(server, group).has_stopped = true;
                    if !self.is_ending(server, group) {
                        self.expect_stop(server, Some(group), &stop.to_string());
                    }
                }
                Report::Suspended(_) => self.coverage.replicas_resynchronized += 1,
                Report::Evaluated { entries, .. } => self.invariants[group].evaluated(entries),
                Report::SessionExpired { .. } => self.coverage.session_objects_expired += 1,
                _ => {}
            }
            self.check(server, &Output::Report { group, report })?;
        }

        for (request_id, entry, completions) in output.entries {
            self.answer_entry(server, group, request_id, &entry, completions)?;
        }
        for (request_id, completion) in output.reads {
            self.end_read(server, group, request_id, &completion)?;
        }

        output
            .reports
            .into_iter()
            .try_for_each(|report| self.feed(server, Event::Report { group: group_id(group), report }))
    }

    fn begin_snapshot(
        &mut self,
        (server, group): (usize, usize),
        index: Index,
        sessions: FrozenSessions,
        executor: &mut Executor,
    ) -> Checked {
        // The application-managed state may be ahead of the log by entries that contain no commands.
        let Reached { index: applied, revision } = self.host(server, group).state.reached();
        // A server has independent revisions if a recovery from quorum loss excluded it, or if its bootstrap entry
        // lacks a majority.
        let invariants = &self.invariants[group];
        let is_own_entry = index == FIRST_INDEX && !(invariants.is_bootstrapped() && invariants.takes_part(server));
        let is_right = invariants.was_left_behind(server) || is_own_entry || invariants.revision_at(index) == revision;
        if applied < index || !is_right {
            return Err(Violation::new(
                "a snapshot is taken at the application's applied index",
                format!("server {server} begins at {index}, but its application is at {applied} (revision {revision})"),
            ));
        }

        let index = adoption::note_snapshot(self, (server, group), (index, revision), executor)?;
        let state = self.host(server, group).state.at(index);
        let mut source = Source::new(&state, sessions, self.profile.min_snapshot_bytes, &mut self.rng);
        if self.profile.has_files {
            source.add_files(index);
        }
        if let Some(calls) = &mut self.calls {
            source.set_name(calls.begin_snapshot(self.steps, server, revision));
        }
        self.host(server, group).source = Some(source);
        Ok(())
    }

    fn write_snapshot(&mut self, server: usize, group: usize) -> Checked<Report> {
        let Some(mut source) = self.host(server, group).source.take() else {
            let rule = "a snapshot is written between its beginning and its release";
            return Err(Violation::new(rule, format!("server {server}")));
        };
        let (section, bytes, is_last) = source.next(&mut self.rng);
        if let (SnapshotSection::Host, Some(snapshot)) = (section, source.name) {
            self.called(server, Call::WriteSnapshot { snapshot });
        }
        self.host(server, group).source = Some(source);
        self.note(server, Kind::SnapshotChunk, [group as u64 + 1, bytes.len() as u64, u64::from(is_last)]);
        Ok(Report::SnapshotChunk { section, bytes, is_last })
    }

    /// Checks that a batch starts immediately after the entry `before`, and records the call.
    fn check_batch(&mut self, server: usize, group: usize, before: Index, batch: &Batch) -> Checked {
        if batch.entries()[0].index != before + 1 {
            let what = format!("server {server}: {:?} after {before}", batch.entries()[0]);
            return Err(Violation::new("sessions process every entry, in order", what));
        }
        if let Some(calls) = self.calls.as_mut().filter(|_| !self.invariants[group].was_left_behind(server)) {
            calls.apply(self.steps, server, (0..batch.len()).map(|at| batch.command(at)));
        }
        Ok(())
    }

    /// Applies the commands of a batch to the state machine, which may fail on one of them.
    fn apply_commands(
        &mut self,
        server: usize,
        group: usize,
        batch: &Batch,
        (results, queries): (&mut Results, &mut Queries),
    ) -> Checked<Option<Failure>> {
        let (mut requests, mut next) = (0, 0);
        for entry in batch.entries() {
            let first = requests;
            requests += entry.count as usize;
            self.coverage.effect_parts += u64::from(entry.kind == EntryKind::EffectPart);

            let failure = if matches!(entry.kind, EntryKind::Effects | EntryKind::TickEffects) {
                self.apply_effects((server, group), (batch, &mut next), entry, queries)?
            } else {
                next += (first..requests).filter_map(|position| batch.command_of(position)).count();
                self.apply_entry((server, group), (batch, first), entry, (results, queries))?
            };
            if failure.is_some() {
                return Ok(failure);
            }
            if entry.kind != EntryKind::CheckResult {
                self.has_reached(server, group, entry)?;
            }
        }
        Ok(None)
    }

    /// Applies the commands of an entry. `first` is the position of its first request among those of the batch.
    fn apply_entry(
        &mut self,
        (server, group): (usize, usize),
        (batch, first): (&Batch, usize),
        entry: &Entry,
        (results, queries): (&mut Results, &mut Queries),
    ) -> Checked<Option<Failure>> {
        let keys = keys_of(entry);
        for (position, revision) in (0..entry.count as usize).zip(entry.revision_before() + 1..) {
            let Some(at) = batch.command_of(first + position) else { continue };
            let command = batch.command(at);
            if command.revision != revision {
                let what = format!("server {server} applies {} instead of {revision}", command.revision);
                return Err(Violation::new("every command has a unique revision", what));
            }
            if self.fails_at(server, revision) {
                return Ok(Some(Failure { applied: at, message: "as the simulator wants".to_owned() }));
            }

            if command.version > 0 {
                self.host(server, group).state.apply_version(revision, command.version);
            }
            if batch.upgrade().is_some() {
                self.coverage.upgrades += 1;
                continue;
            }
            if command.is_tick {
                self.apply_tick(server, group, &command)?;
                continue;
            }

            if self.profile.has_timers {
                self.host(server, group).state.timers.apply(&command);
            }
            let answer = self.host(server, group).state.apply(revision, command.data);
            results.set(at, end_with(&answer), &answer);
            queries.wake(&Command::read(command.data).key.to_le_bytes());

            self.check(server, &Output::Command(&command))?;
            self.took_effect((server, group), (entry, revision), (keys[position], command.data), &answer)?;
            if revision < entry.last_revision {
                self.may_save_state(server, group);
            }
        }
        Ok(None)
    }

    /// Checks and records that a command has taken effect, or has been rejected by the state machine.
    pub(super) fn took_effect(
        &mut self,
        (server, group): (usize, usize),
        (entry, revision): (&Entry, Revision),
        (key, data): (Option<SessionKey>, &[u8]),
        answer: &[u8],
    ) -> Checked {
        let (label, position) = (Label::of(data), revision - entry.revision_before() - 1);
        let crc = ObservedEntry::from(entry).proposal_crc.expect("the entry has commands");
        match label {
            _ if !self.invariants[group].takes_part(server) => {}
            _ if Label::is_in(data) => self.exactly_once[group].applies(data, revision, &self.history)?,
            _ => self.history.check_order(crc, position, revision)?,
        }

        let Some(key) = key else { return Ok(()) };
        self.coverage.session_commands_applied += 1;
        if let Some(tag) = label.map(|it| it.tag).or_else(|| Some(self.history.tag(crc)? + position)) {
            self.history.applied(tag, revision);
        }
        self.invariants[group].effect(server, key, revision, answer)
    }

    /// Called within an entry. The application may stop after any command and resume with the next one.
    pub(super) fn may_save_state(&mut self, server: usize, group: usize) {
        if self.profile.durable_host && self.rng.u8(..8) == 0 {
            self.coverage.states_saved_inside_an_entry += 1;
            self.save_state(server, group);
        }
    }

    pub(super) fn apply_tick(&mut self, server: usize, group: usize, tick: &apply::Command<'_>) -> Checked {
        let state = &mut self.host(server, group).state;
        state.revision = tick.revision;
        let early =
            |deadline| Violation::new("ticks are never early", format!("server {server}: {tick:?}, {deadline:?}"));
        let ended = state.timers.tick(tick).map_err(early)?;
        self.coverage.timers_ended += ended;
        self.coverage.ticks_in_vain += u64::from(ended == 0);
        Ok(())
    }

    /// Whether the state machine fails on this command. Some runs inject a few such failures, which a restart clears.
    pub(super) fn fails_at(&mut self, server: usize, revision: Revision) -> bool {
        let Some(one_in) = self.profile.attacks.failing_commands.filter(|_| self.phase == Phase::Faults) else {
            return false;
        };
        let epoch = u64::from(self.servers[server].epoch);
        let fails = (revision + 31 * epoch + 7 * server as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        self.coverage.commands_failed += u64::from(fails.is_multiple_of(one_in));
        fails.is_multiple_of(one_in)
    }

    /// Advances the application's state to this entry and checks its digest.
    fn has_reached(&mut self, server: usize, group: usize, entry: &Entry) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let host = &mut process.hosts[group];
        if entry.index <= host.held.index {
            return Ok(());
        }
        (host.state.applied, host.state.revision) = (entry.index, entry.last_revision);
        let digest = host.state.digest();
        self.states[group].check_state(&mut self.invariants[group], server, entry.index, digest, false)
    }

    /// Called after the executor has accepted the result of a batch whose final entry is `last`. `ended` holds the
    /// counts of expired and evicted sessions before the batch.
    fn has_applied(
        &mut self,
        server: usize,
        group: usize,
        last: &Entry,
        ended: (u64, u64),
        executor: &mut Executor,
        output: &ExecutorOutput,
    ) -> Checked {
        self.note(server, Kind::HostApplied, [group as u64 + 1, last.index]);
        if let Some(Report::Stopped(Stop::Diverged { divergence, .. }) | Report::Suspended(divergence)) =
            output.reports.iter().rfind(|it| !matches!(it, Report::Answered(_)))
        {
            self.check(server, &Output::Diverged { group, revision: last.last_revision, divergence })?;
        }

        if !executor.applier().is_over() {
            self.coverage.sessions_expired += executor.sessions().ended().0 - ended.0;
            self.coverage.sessions_evicted += executor.sessions().ended().1 - ended.1;
            if last.kind == EntryKind::CheckResult {
                self.has_reached(server, group, last)?;
                self.check(server, &Output::CheckPassed { group, entry: last })?;
            }
            let (decisions, replies) = executor.sessions().digests();
            // An application with durable state does not know its earlier replies.
            let replies = (!self.profile.durable_host).then_some(replies);
            self.invariants[group].sessions(server, last.index, decisions, replies, false)?;
        }

        if self.profile.durable_host && self.rng.u8(..4) == 0 {
            self.save_state(server, group);
        }
        Ok(())
    }

    /// Completes every request in a locally proposed entry, once the entry has been applied or will not be applied on
    /// this server.
    fn answer_entry(
        &mut self,
        server: usize,
        group: usize,
        proposed: RequestId,
        entry: &Entry,
        completions: Vec<Completion>,
    ) -> Checked {
        let first = tag_of(proposed);
        let payload = entry.proposed_commands().unwrap_or_default();
        let label = Commands::read(&payload).and_then(|commands| Label::of(&payload[commands.iter().next()?.range]));
        let expected = match ObservedEntry::from(entry).proposal_crc {
            _ if label.is_some_and(|label| label.tag == first) => Request::InSessionObject,
            Some(payload_crc) => Request::Propose { payload_crc },
            None => Request::Session,
        };
        if self.history.request(first) != Some(expected) || self.history.count_with(first) != u64::from(entry.count) {
            let what = format!("server {server}: request id {first} with entry {}", entry.index);
            return Err(Violation::new("a request ID is returned with the matching entry", what));
        }

        let keys = keys_of(entry);
        for (position, completion) in completions.into_iter().enumerate() {
            let (tag, revision) = (first + position as u64, entry.revision_before() + 1 + position as u64);
            let key = keys.get(position).copied().flatten();
            self.check_reason(server, group, &completion)?;
            self.check(
                server,
                &Output::Proposal { group, tag, logged: (entry, revision, key), completion: &completion },
            )?;
            if label.is_some() && self.invariants[group].takes_part(server) {
                self.coverage.session_objects_repeated += u64::from((1..revision).contains(&completion.revision));
                self.exactly_once[group].answered(tag, &completion)?;
            }

            let ended = match completion.outcome {
                Outcome::Applied | Outcome::Rejected { .. } => Ended::Applied(completion.revision),
                // The entry is in the log, but there is no reply to check.
                _ => Ended::Unknown,
            };

            let is_command = !payload.is_empty() && ended != Ended::Unknown;
            if is_command && !has_expected_outcome(&completion) {
                let what = format!("server {server}: {completion:?}");
                return Err(Violation::new("a completion carries the state machine's response", what));
            }
            let answer = if is_command { State::answered(&completion.result) } else { None };
            self.operations[group].answered(tag, answer);
            self.end_request(server, group_id(group), request_id(origin_of(proposed), tag), ended)?;
        }
        Ok(())
    }

    /// Persists the state of an application that manages its own durable state.
    fn save_state(&mut self, server: usize, group: usize) {
        let this = &mut self.servers[server];
        let Some(process) = &this.process else { return };
        if self.invariants[group].has_origin && process.hosts[group].state.applied <= FIRST_INDEX {
            // A real application is not called before the first snapshot, so it has no revision to save.
            return;
        }
        this.saved[group] = process.hosts[group].state.clone();
        self.states[group].saved(server);
    }

    /// Whether the application is about to be closed, in which case its failures are no longer reported. A deleted
    /// group loses its snapshots before it is unloaded if it has to wait for a slow disk read.
    fn is_ending(&self, server: usize, group: usize) -> bool {
        let Some(process) = &self.servers[server].process else { return false };
        process.hosts[group].has_ended || process.endpoint.is_deleted(group_id(group))
    }

    fn restore(
        &mut self,
        (server, group): (usize, usize),
        file: &FileName,
        meta: &SnapshotMeta,
        with_host: bool,
        executor: &mut Executor,
    ) -> Checked<Result<Box<Sessions>, String>> {
        if self.exemptions.grant(Exemption::DamageBeforeRestore, damage::has_rotted(self, server, file, meta.file_crc))
        {
            return Ok(Err(format!("{} is damaged", file.0)));
        }
        if self.is_ending(server, group) && self.servers[server].disk.content(file).is_none() {
            // The state machine is about to be dropped, so it is not called.
            return Ok(Err(format!("{} has gone with its group", file.0)));
        }

        let index = meta.position.index;
        let (state, name, mut sessions) = self
            .read_snapshot(server, group, file, index)
            .map_err(|why| Violation::new("a restored snapshot is intact", format!("server {server}: {why}")))?;

        // The application-managed state is kept if it is newer, or has the same commands and upgrades.
        let is_current = with_host && executor.keep_state(&sessions).is_some_and(|kept| kept.upgrade.is_none());
        let with_host = with_host && !is_current;
        self.coverage.current_states_kept += u64::from(is_current);
        let held_wrong = self.states[group].is_wrong(server);
        self.states[group].check_state(&mut self.invariants[group], server, index, state.digest(), true)?;
        self.exemptions.grant(Exemption::WrongStateInSnapshot, with_host && self.states[group].is_wrong(server));
        if !with_host {
            self.states[group].set_wrong(server, held_wrong);
        }

        let (decisions, replies) = sessions.digests();
        let replies = (!self.profile.durable_host).then_some(replies);
        self.invariants[group].sessions(server, index, decisions, replies, true)?;
        self.coverage.sessions_restored += sessions.len() as u64;

        let this = &mut self.servers[server];
        let host = &mut this.process.as_mut().expect("the process is running").hosts[group];
        if !with_host && index > host.held.index {
            // There are no commands between the application-managed state and the end of the snapshot.
            (host.state.applied, host.held.index) = (index, index);
            host.state.revision = host.state.revision.max(meta.last_revision);
        }
        if with_host {
            if let (Some(calls), Some(snapshot)) = (&mut self.calls, name) {
                calls.call(self.steps, server, Call::Restore { snapshot });
            }
            if host.state.applied == 0 {
                self.coverage.snapshots_restored_at_start += 1;
            } else {
                self.coverage.snapshots_installed += 1;
            }
            host.state = state;
            host.held.index = host.held.index.min(index);
            if self.profile.durable_host {
                this.saved[group] = host.state.clone();
                self.states[group].saved(server);
            }
        }

        self.note(server, Kind::Restored, [group as u64 + 1, index]);
        Ok(Ok(Box::new(sessions)))
    }

    /// Reads the snapshot at this index. Returns its state, its name and its sessions.
    fn read_snapshot(
        &mut self,
        server: usize,
        group: usize,
        file: &FileName,
        index: Index,
    ) -> Result<(State, Option<usize>, Sessions), Box<dyn Error>> {
        let mut reader = SnapshotReader::new(group_id(group));
        let (mut offset, mut bytes, mut sessions) = (0, Vec::new(), SessionsReader::default());
        let (mut listing, mut contents) = (None, Vec::new());
        while let piece = self.servers[server].disk.read(file, offset, 40_000)?
            && !piece.is_empty()
        {
            offset += piece.len() as u64;
            for (section, block) in reader.push(piece)? {
                match section {
                    SnapshotSection::Host => bytes.extend_from_slice(&block),
                    SnapshotSection::Listing => listing = Listing::decode(&block).ok(),
                    SnapshotSection::Hashes => {}
                    SnapshotSection::Contents => contents.extend_from_slice(&block),
                    SnapshotSection::Sessions => sessions.push(&block)?,
                }
            }
        }
        reader.finish()?;

        let Some(state) = State::from_bytes(&bytes).filter(|state| state.applied == index) else {
            return Err(format!("the snapshot data does not match the state at {index}").into());
        };
        let expected = self.profile.has_files.then(|| files_at(index));
        if listing.map(|listing| (listing, contents)) != expected.map(|(listing, files)| (listing, files.concat())) {
            return Err(format!("the snapshot files do not match the state at {index}").into());
        }
        Ok((state, Source::name_in(&bytes), sessions.finish()?))
    }

    fn end_read(&mut self, server: usize, group: usize, request_id: RequestId, completion: &Completion) -> Checked {
        self.check_reason(server, group, completion)?;
        self.check(server, &Output::Read { group, tag: tag_of(request_id), completion })?;
        let ended = match completion.outcome {
            Outcome::Answered => Ended::Applied(completion.revision),
            _ => Ended::NotApplied,
        };
        self.end_request(server, group_id(group), request_id, ended)
    }

    /// Checks that a request that failed because the group stopped or the server closed reports the correct reason.
    fn check_reason(&mut self, server: usize, group: usize, completion: &Completion) -> Checked {
        let Some(process) = &self.servers[server].process else { return Ok(()) };
        let host = &process.hosts[group];
        let is_stopped = || process.endpoint.observe(group_id(group)).is_none_or(|it| it.is_stopped);

        let is_correct = match completion.outcome {
            Outcome::NotApplied(NotApplied::Deleted) | Outcome::Unknown(Unknown::Deleted) => {
                return administration::check_deleted(self, server, group);
            }
            Outcome::NotApplied(NotApplied::Stopped) | Outcome::Unknown(Unknown::Stopped) => {
                host.has_stopped || host.has_ended || is_stopped()
            }
            Outcome::NotApplied(NotApplied::Closed) | Outcome::Unknown(Unknown::Closed) => {
                host.is_closing && !host.has_stopped
            }
            _ => true,
        };
        if is_correct {
            return Ok(());
        }

        let what = format!("server {server}: {:?}", completion.outcome);
        Err(Violation::new("a failed request reports the correct reason", what))
    }
}

/// The session keys of the commands in an entry.
fn keys_of(entry: &Entry) -> Vec<Option<SessionKey>> {
    let payload = entry.proposed_commands().unwrap_or_default();
    Commands::read(&payload).into_iter().flat_map(|commands| commands.iter()).map(|command| command.key).collect()
}
