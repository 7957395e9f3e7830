//! The apply threads of the hosts. Each does its tasks in order, with a delay before each.

use std::time::Duration;

use bytes::Bytes;
use raft_proto::apply::{Applier, Batch, Completion, DigestRequest, Failure, Outcome, SessionsReader, Stop, Unknown};
use raft_proto::endpoint::{Event, Listing, NotApplied, Report, RequestId, SnapshotReader};
use raft_proto::types::{
    Commands, Entry, EntryKind, FIRST_INDEX, FileName, GroupId, Reached, ReadFiles, ReadPoint, Revision, SessionKey,
    SnapshotMeta, SnapshotSection,
};

use super::host::{Quick, Source, State, Task, end_with, files_at, is_right_end};
use super::{Checked, Phase, Scheduled, World, group_at, group_id};
use crate::calls::Call;
use crate::checkers::history::{Ended, Request};
use crate::checkers::violation::Violation;
use crate::cluster::request_ids::{origin_of, request_id, tag_of};
use crate::exemptions::Exemption;
use crate::run::trace::Kind;
use crate::scenarios::laggard::STATE_BYTES;

impl World {
    /// Queues a task of a group's host.
    pub(crate) fn host_task(&mut self, server: usize, group: GroupId, task: Task) -> Checked {
        let group = group_at(group);
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        process.hosts[group].tasks.push_back(task);
        self.quick_tasks(server, group)?;
        self.schedule_host(server, group);
        Ok(())
    }

    fn schedule_host(&mut self, server: usize, group: usize) {
        let nanos = u64::try_from(self.profile.host_latency.as_nanos()).unwrap_or(u64::MAX);
        let mut delay = Duration::from_nanos(self.rng.u64(..=nanos));
        let attacks = self.profile.attacks.ambushes;
        let this = &mut self.servers[server];
        let epoch = this.epoch;
        let Some(process) = &mut this.process else { return };
        let host = &mut process.hosts[group];
        if attacks > 0 && host.is_restoring() && self.attack_rng.u8(..4) == 0 {
            // Long enough for the log to change meanwhile.
            delay += Duration::from_millis(self.attack_rng.u64(..600));
        }
        delay = delay.max(this.hosts_stand_until.since(self.queue.now()));
        if !host.tasks.is_empty() && !std::mem::replace(&mut host.is_scheduled, true) {
            self.queue.after(delay, Scheduled::Host { server, epoch, group });
        }
    }

    /// The apply thread does a task, or a part of one.
    pub(crate) fn host_turn(&mut self, server: usize, epoch: u32, group: usize) -> Checked {
        let Some(process) = self.process(server, epoch) else { return Ok(()) };
        let host = &mut process.hosts[group];
        host.is_scheduled = false;
        let Some(task) = host.tasks.pop_front() else { return Ok(()) };
        match task {
            Task::Apply { .. } => self.apply(server, group, task)?,
            Task::Restore { file, meta, with_host } => self.restore(server, group, &file, &meta, with_host)?,
            Task::Quick(task) => self.quick_task(server, group, task)?,
            Task::BeginSnapshot { .. } if host.applier.is_over() => {
                let report = Report::SnapshotFailed { message: "the group stopped".into() };
                self.feed(server, Event::Report { group: group_id(group), report })?;
            }
            Task::BeginSnapshot { index } => {
                // The host's own state may be ahead of the log, by entries without commands.
                let Reached { index: applied, revision } = host.state.reached();
                // A server that a recovery from quorum loss left behind has revisions of its own. So has an entry 1 without a majority.
                let invariants = &self.invariants[group];
                let is_own_entry = index == FIRST_INDEX && !(invariants.is_formed() && invariants.takes_part(server));
                let is_right =
                    invariants.was_left_behind(server) || is_own_entry || invariants.revision_at(index) == revision;
                if applied < index || !is_right {
                    return Err(Violation::new(
                        "a snapshot begins at what the host has applied",
                        format!("server {server} begins at {index}, and its host is at {applied} with {revision}"),
                    ));
                }
                let is_long = matches!(self.phase, Phase::Lagging(_));
                let least_bytes = if is_long { STATE_BYTES } else { 0 };
                let this = &mut self.servers[server];
                let host = &mut this.process.as_mut().expect("it runs").hosts[group];
                let Some(sessions) = host.applier.snapshot() else { return Ok(()) };
                let mut source = Source::new(&host.state.at(index), sessions, least_bytes, &mut self.rng);
                if self.profile.has_files {
                    source.add_files(index);
                }
                if let Some(calls) = &mut self.calls {
                    source.set_name(calls.begin_snapshot(self.steps, server, revision));
                }
                self.process(server, epoch).expect("it runs").hosts[group].source = Some(source);
            }
            // It failed to begin, which was reported.
            Task::SnapshotMore if host.applier.is_over() && host.source.is_none() => {}
            Task::SnapshotMore => {
                let Some(mut source) = host.source.take() else {
                    return Err(Violation::new(
                        "a snapshot is written between its beginning and its release",
                        format!("server {server}"),
                    ));
                };
                let (section, bytes, is_last) = source.next(&mut self.rng);
                if let (SnapshotSection::Host, Some(snapshot)) = (section, source.name()) {
                    self.called(server, Call::WriteSnapshot { snapshot });
                }
                self.process(server, epoch).expect("it runs").hosts[group].source = Some(source);
                self.note(server, Kind::SnapshotChunk, [group as u64 + 1, bytes.len() as u64, u64::from(is_last)]);
                self.feed(
                    server,
                    Event::Report { group: group_id(group), report: Report::SnapshotChunk { section, bytes, is_last } },
                )?;
            }
            Task::ReleaseSnapshot => host.source = None,
        }
        self.quick_tasks(server, group)?;
        self.schedule_host(server, group);
        Ok(())
    }

    fn apply(&mut self, server: usize, group: usize, task: Task) -> Checked {
        let Task::Apply { mut entries, mut request_ids, mut done } = task else { return Ok(()) };
        let count = if self.rng.u8(..4) == 0 { self.rng.usize(1..=entries.len()) } else { entries.len() };
        let now_done: Vec<_> = entries.drain(..count).collect();
        self.check_digest_entry(server, &now_done, entries.is_empty())?;
        let mut proposed = Vec::new();
        while let Some((at, request_id)) = request_ids.pop_front_if(|(at, _)| (*at - done) < count as u32) {
            proposed.push((at - done, request_id));
        }
        done += count as u32;
        if let Some((at, request_id)) = request_ids.front().filter(|_| entries.is_empty()) {
            let what = format!("server {server}: request id {} at {at} of {done}", tag_of(*request_id));
            return Err(Violation::new("a request id belongs to an entry of its batch", what));
        }
        let last = now_done.last().map_or(0, |last| last.index);
        let (stop, digest_request) = self.apply_batch(server, group, now_done, proposed)?;
        if self.profile.durable_host && self.rng.u8(..4) == 0 {
            self.save_state(server, group);
        }
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let host = &mut process.hosts[group];
        if !entries.is_empty() {
            host.tasks.push_front(Task::Apply { entries, request_ids, done });
        }
        let report = Report::Applied(host.applier.reached(), host.applier.clock());
        self.note(server, Kind::HostApplied, [group as u64 + 1, last]);
        self.answer_reads(server, group)?;
        self.feed(server, Event::Report { group: group_id(group), report })?;
        match (stop, digest_request) {
            (Some(stop), _) => self.stop(server, group, stop),
            (None, Some(request)) => self.digest(server, group, request),
            (None, None) => Ok(()),
        }
    }

    /// Applies committed entries, and ends the requests in them. `proposed` has the request ids of those that were proposed here.
    /// Returns why the group stops, and the request for a digest.
    pub(crate) fn apply_batch(
        &mut self,
        server: usize,
        group: usize,
        entries: Vec<Entry>,
        proposed: Vec<(u32, RequestId)>,
    ) -> Checked<(Option<Stop>, Option<DigestRequest>)> {
        let Some(process) = &mut self.servers[server].process else { return Ok((None, None)) };
        let host = &mut process.hosts[group];
        let (before, was_over) = (host.applier.reached().index, host.applier.is_over());
        if !was_over && entries.first().map(|first| first.index) != Some(before + 1) {
            let what = format!("server {server}: {:?} after {before}", entries.first());
            return Err(Violation::new("sessions process every entry, in order", what));
        }
        let (ended, wall_time) = (host.applier.sessions().ended(), host.applier.sessions().wall_time());
        let batch = host.applier.committed(entries.clone(), proposed);
        self.check_wall_times((server, group), wall_time, (&entries, &batch))?;
        if let Some(calls) = self.calls.as_mut().filter(|_| !self.invariants[group].was_left_behind(server)) {
            calls.apply(self.steps, server, (0..batch.len()).map(|at| batch.command(at)));
        }
        let failure = if was_over { None } else { self.apply_commands(server, group, &entries, &batch)? };
        let Some(process) = &mut self.servers[server].process else { return Ok((None, None)) };
        let host = &mut process.hosts[group];
        let mut applied = host.applier.applied(batch, &host.results, failure);
        let (stop, digest_request) = (applied.stop.take(), applied.digest_request);
        host.has_stopped |= stop.is_some();
        let mut ends = Vec::new();
        applied.end_requests(&mut host.results, |request_id, requests| {
            let entry = requests.entry().clone();
            let completions: Vec<_> = (0..entry.count as usize).map(|position| requests.of(position, 0)).collect();
            ends.push((request_id, entry, completions));
        });
        if !was_over && stop.is_none() {
            let now_ended = host.applier.sessions().ended();
            self.coverage.sessions_expired += now_ended.0 - ended.0;
            self.coverage.sessions_evicted += now_ended.1 - ended.1;
            self.has_applied(server, group, &entries)?;
        }
        if let Some(Stop::Diverged { divergence, .. }) = &stop {
            self.check_stop(server, group, entries.last().map_or(0, |verdict| verdict.last_revision), divergence)?;
        }
        for (request_id, entry, completions) in ends {
            self.answer_entry(server, group, request_id, &entry, completions)?;
        }
        Ok((stop, digest_request))
    }

    /// The state machine applies the commands of a batch. It may fail at one.
    fn apply_commands(
        &mut self,
        server: usize,
        group: usize,
        entries: &[Entry],
        batch: &Batch<RequestId>,
    ) -> Checked<Option<Failure>> {
        let mut requests = 0;
        for entry in entries {
            let keys = keys_of(entry);
            for (position, revision) in (entry.revision_before() + 1..=entry.last_revision).enumerate() {
                let at = batch.command_of(requests);
                requests += 1;
                let Some(at) = at else { continue };
                let command = batch.command(at);
                if command.revision != revision {
                    let what = format!("server {server} applies {} in place of {revision}", command.revision);
                    return Err(Violation::new("every command has a revision of its own", what));
                }
                if self.fails_at(server, revision) {
                    let message = "as the simulator wants".to_owned();
                    return Ok(Some(Failure { applied: at, message, is_closing: false }));
                }
                let Some(process) = &mut self.servers[server].process else { return Ok(None) };
                let host = &mut process.hosts[group];
                if at == 0 {
                    batch.begin(&mut host.results);
                }
                let answer = host.state.apply(revision, command.data);
                host.results.set(at, end_with(&answer), &answer);
                if self.invariants[group].takes_part(server) {
                    self.history.check_order(entry.payload_crc, position as u64, revision)?;
                }
                if let Some(key) = keys[position] {
                    self.coverage.session_commands_applied += 1;
                    self.history.applied(entry.payload_crc, position as u64, revision);
                    self.invariants[group].effect(server, key, revision, &answer)?;
                }
                // The host may stop after any command, and continue with the next one.
                if self.profile.durable_host && revision < entry.last_revision && self.rng.u8(..8) == 0 {
                    self.coverage.states_saved_inside_an_entry += 1;
                    self.save_state(server, group);
                }
            }
            if entry.kind != EntryKind::DigestVerdict {
                self.has_reached(server, group, entry)?;
            }
        }
        Ok(None)
    }

    /// In some runs, a state machine fails at a few commands. A new process gets past them.
    fn fails_at(&mut self, server: usize, revision: Revision) -> bool {
        let Some(one_in) = self.profile.attacks.failing_commands.filter(|_| self.phase == Phase::Faults) else {
            return false;
        };
        let epoch = u64::from(self.servers[server].epoch);
        let fails = (revision + 31 * epoch + 7 * server as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        self.coverage.commands_failed += u64::from(fails.is_multiple_of(one_in));
        fails.is_multiple_of(one_in)
    }

    /// The state of a host is the one at this entry now.
    fn has_reached(&mut self, server: usize, group: usize, entry: &Entry) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let host = &mut process.hosts[group];
        if entry.index <= host.held.index {
            return Ok(());
        }
        (host.state.applied, host.state.revision) = (entry.index, entry.last_revision);
        let digest = host.state.digest();
        self.comparing[group].check_state(&mut self.invariants[group], server, entry.index, digest, false)
    }

    /// A host has applied these entries, and its replica does not differ.
    fn has_applied(&mut self, server: usize, group: usize, entries: &[Entry]) -> Checked {
        if let Some(verdict) = entries.last().filter(|last| last.kind == EntryKind::DigestVerdict) {
            self.has_reached(server, group, verdict)?;
        }
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let applier = &mut process.hosts[group].applier;
        let (reached, (decisions, replies)) = (applier.reached().index, applier.sessions().digests());
        // A host with durable state does not know its earlier answers.
        let replies = Some(replies).filter(|_| !self.profile.durable_host);
        self.invariants[group].sessions(server, reached, decisions, replies, false)
    }

    /// The state machine failed, or differs from the majority: the group stops at this server.
    fn stop(&mut self, server: usize, group: usize, stop: Stop) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        process.hosts[group].has_stopped = true;
        self.expect_stop(server, Some(group), &stop.to_string());
        if let Stop::Diverged { index, .. } = &stop {
            self.count_divergence(server, group, *index);
        }
        self.answer_reads(server, group)?;
        self.check_reads_ended(server, group)?;
        self.feed(server, Event::Report { group: group_id(group), report: Report::Stopped(stop) })
    }

    /// An entry that was proposed here is applied, or will not be at this server: every request in it ends.
    fn answer_entry(
        &mut self,
        server: usize,
        group: usize,
        proposed: RequestId,
        entry: &Entry,
        completions: Vec<Completion>,
    ) -> Checked {
        let first = tag_of(proposed);
        let expected = match entry.kind {
            EntryKind::Commands => Request::Propose { payload_crc: entry.payload_crc },
            _ => Request::Session,
        };
        if self.history.request(first) != Some(expected) || self.history.count_with(first) != u64::from(entry.count) {
            let what = format!("server {server}: request id {first} with entry {}", entry.index);
            return Err(Violation::new("a request id comes back with its own entry", what));
        }
        let keys = keys_of(entry);
        for (position, completion) in completions.into_iter().enumerate() {
            let (tag, revision) = (first + position as u64, entry.revision_before() + 1 + position as u64);
            let key = keys.get(position).copied().flatten();
            self.check_reason(server, group, &completion)?;
            self.answer_session(server, group, tag, (entry, revision, key), &completion)?;
            let ended = match completion.outcome {
                Outcome::Applied | Outcome::Rejected { .. } => Ended::Applied(completion.revision),
                // The entry is in the log, and there is no reply to check.
                _ => Ended::Unknown,
            };
            if let Ended::Applied(revision) = ended {
                self.check_token(server, group, revision)?;
            }
            let is_command = entry.kind == EntryKind::Commands && ended != Ended::Unknown;
            if is_command && !is_right_end(&completion) {
                let what = format!("server {server}: {completion:?}");
                return Err(Violation::new("a completion has the answer of the state machine", what));
            }
            let answer = if is_command { State::answered(&completion.result) } else { None };
            self.operations[group].answered(tag, answer);
            self.end_request(server, group_id(group), request_id(origin_of(proposed), tag), ended)?;
        }
        Ok(())
    }

    /// A host that keeps its own state on disk writes it.
    fn save_state(&mut self, server: usize, group: usize) {
        let this = &mut self.servers[server];
        let Some(process) = &this.process else { return };
        this.saved[group] = process.hosts[group].state.clone();
        self.comparing[group].saved(server);
    }

    fn restore(
        &mut self,
        server: usize,
        group: usize,
        file: &FileName,
        meta: &SnapshotMeta,
        with_host: bool,
    ) -> Checked {
        if self.exemptions.grant(Exemption::DamageBeforeRestore, self.has_rotted(server, file, meta.file_crc)) {
            let Some(process) = &mut self.servers[server].process else { return Ok(()) };
            let stop = process.hosts[group].applier.failed(format!("restore failed: {} is damaged", file.0), false);
            return stop.map_or(Ok(()), |stop| self.stop(server, group, stop));
        }
        let index = meta.position.index;
        let failed =
            |why: String| Err(Violation::new("a snapshot to restore is whole", format!("server {server}: {why}")));
        let files = &mut self.servers[server].disk;
        let mut reader = SnapshotReader::new(group_id(group));
        let (mut offset, mut bytes, mut sessions) = (0, Vec::new(), SessionsReader::default());
        let (mut listing, mut contents) = (None, Vec::new());
        loop {
            let piece = match files.read(file, offset, 40_000) {
                Ok(piece) => piece,
                Err(error) => return failed(error.to_string()),
            };
            if piece.is_empty() {
                break;
            }
            offset += piece.len() as u64;
            let blocks = match reader.push(piece) {
                Ok(blocks) => blocks,
                Err(error) => return failed(error.to_string()),
            };
            for (section, block) in blocks {
                match section {
                    SnapshotSection::Host => bytes.extend_from_slice(&block),
                    SnapshotSection::Listing => listing = Listing::decode(&block).ok(),
                    SnapshotSection::Hashes => {}
                    SnapshotSection::Contents => contents.extend_from_slice(&block),
                    SnapshotSection::Sessions => {
                        if let Err(error) = sessions.push(&block) {
                            return failed(error.to_string());
                        }
                    }
                }
            }
        }
        if let Err(error) = reader.finish() {
            return failed(error.to_string());
        }
        let Some(state) = State::from_bytes(&bytes).filter(|state| state.applied == index) else {
            return failed(format!("its bytes are not those of a state at {index}"));
        };
        let expected = self.profile.has_files.then(|| files_at(index));
        if listing.map(|listing| (listing, contents)) != expected.map(|(listing, files)| (listing, files.concat())) {
            return failed(format!("its files are not those of a state at {index}"));
        }
        let mut sessions = match sessions.finish() {
            Ok(sessions) => sessions,
            Err(error) => return failed(error.to_string()),
        };
        // If the host's own state is newer, it stays.
        let held_wrong = self.comparing[group].is_wrong(server);
        self.comparing[group].check_state(&mut self.invariants[group], server, index, state.digest(), true)?;
        self.exemptions.grant(Exemption::WrongStateInSnapshot, with_host && self.comparing[group].is_wrong(server));
        if !with_host {
            self.comparing[group].set_wrong(server, held_wrong);
        }
        let (decisions, replies) = sessions.digests();
        let replies = Some(replies).filter(|_| !self.profile.durable_host);
        self.invariants[group].sessions(server, index, decisions, replies, true)?;
        self.coverage.sessions_restored += sessions.len() as u64;
        let this = &mut self.servers[server];
        let Some(process) = &mut this.process else { return Ok(()) };
        let host = &mut process.hosts[group];
        host.applier.restored(sessions, meta);
        if !with_host && index > host.held.index {
            // No command lies between the host's own state and the end of the snapshot.
            (host.state.applied, host.held.index) = (index, index);
        }
        if with_host {
            if let (Some(calls), Some(snapshot)) = (&mut self.calls, Source::name_in(&bytes)) {
                calls.call(self.steps, server, Call::Restore { snapshot });
            }
            if host.state.applied == 0 {
                self.coverage.snapshots_restored_at_start += 1;
            } else {
                self.coverage.snapshots_installed += 1;
            }
            host.state = state;
            if self.profile.durable_host {
                this.saved[group] = host.state.clone();
                self.comparing[group].saved(server);
            }
        }
        self.note(server, Kind::Restored, [group as u64 + 1, index]);
        self.answer_reads(server, group)?;
        self.feed(server, Event::Report { group: group_id(group), report: Report::Restored { index } })
    }

    // ---- reads, and the end ----

    /// Does the tasks that take no time and whose turn it is.
    pub(crate) fn quick_tasks(&mut self, server: usize, group: usize) -> Checked {
        while let Some(process) = &mut self.servers[server].process
            && let host = &mut process.hosts[group]
            && let Some(Task::Quick(task)) = host.tasks.pop_front_if(|task| matches!(task, Task::Quick(_)))
        {
            self.quick_task(server, group, task)?;
        }
        Ok(())
    }

    pub(crate) fn quick_task(&mut self, server: usize, group: usize, task: Quick) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let host = &mut process.hosts[group];
        match task {
            Quick::Read { after, request_id } => {
                host.reads.insert(request_id);
                match host.applier.read(after, request_id) {
                    Some(request_id) => self.answer_read(server, group, (after, request_id)),
                    None => Ok(()),
                }
            }
            Quick::EndReads { reason } => self.end_reads(server, group, |applier, end| applier.end_reads(reason, end)),
            Quick::Removed => {
                self.end_reads(server, group, |applier, end| applier.removed(end))?;
                self.check_reads_ended(server, group)
            }
            Quick::Stopped => {
                host.has_stopped = true;
                self.end_reads(server, group, |applier, end| applier.stopped(end))?;
                self.check_reads_ended(server, group)
            }
        }
    }

    /// The server is closed: its host applies nothing more, and every request ends.
    pub(crate) fn close_host(&mut self, server: usize, group: usize) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let host = &mut process.hosts[group];
        host.is_closing = true;
        let tasks = std::mem::take(&mut host.tasks);
        self.end_reads(server, group, |applier, end| applier.closed(end))?;
        for task in tasks {
            match task {
                Task::Apply { entries, request_ids, done } => {
                    let proposed = request_ids.into_iter().map(|(at, request_id)| (at - done, request_id)).collect();
                    self.apply_batch(server, group, entries.into(), proposed)?;
                }
                Task::Quick(task) => self.quick_task(server, group, task)?,
                _ => {}
            }
        }
        self.check_reads_ended(server, group)
    }

    /// Answers the reads whose state is applied.
    pub(crate) fn answer_reads(&mut self, server: usize, group: usize) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let due = process.hosts[group].applier.take_due_reads();
        due.into_iter().try_for_each(|read| self.answer_read(server, group, read))
    }

    fn answer_read(&mut self, server: usize, group: usize, (after, request_id): (ReadPoint, RequestId)) -> Checked {
        let Some(process) = &self.servers[server].process else { return Ok(()) };
        let (host, operations) = (&process.hosts[group], &mut self.operations[group]);
        let key = operations.key_of(tag_of(request_id));
        let completion = host.applier.answer(after, |revision, _, _| {
            if let Some(key) = key {
                operations.saw(tag_of(request_id), host.state.value(key), revision);
            }
            Ok(Bytes::new())
        });
        if let ReadPoint::Revision(revision) = after {
            self.check_revision((server, group), revision, &completion)?;
        }
        self.end_read(server, group, request_id, &completion)
    }

    fn end_reads(
        &mut self,
        server: usize,
        group: usize,
        end: impl FnOnce(&mut Applier<RequestId>, &mut dyn FnMut(RequestId, Completion)),
    ) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let mut ended = Vec::new();
        end(&mut process.hosts[group].applier, &mut |request_id, completion| ended.push((request_id, completion)));
        ended.into_iter().try_for_each(|(request_id, completion)| self.end_read(server, group, request_id, &completion))
    }

    fn end_read(&mut self, server: usize, group: usize, request_id: RequestId, completion: &Completion) -> Checked {
        self.check_reason(server, group, completion)?;
        if let Some(process) = &mut self.servers[server].process {
            process.hosts[group].reads.remove(&request_id);
        }
        let ended = match completion.outcome {
            Outcome::Answered => Ended::Applied(completion.revision),
            _ => Ended::NotApplied,
        };
        self.end_request(server, group_id(group), request_id, ended)
    }

    /// No more entries will come for this host, so no read may wait for one.
    fn check_reads_ended(&mut self, server: usize, group: usize) -> Checked {
        let Some(process) = &self.servers[server].process else { return Ok(()) };
        match process.hosts[group].reads.first() {
            Some(request_id) => Err(Violation::new(
                "every read ends when its group does",
                format!("server {server}: read {} is open", tag_of(*request_id)),
            )),
            None => Ok(()),
        }
    }

    /// A request that ends because the group stopped or the server is closed must say which of both.
    fn check_reason(&mut self, server: usize, group: usize, completion: &Completion) -> Checked {
        let Some(process) = &self.servers[server].process else { return Ok(()) };
        let host = &process.hosts[group];
        let is_true = match completion.outcome {
            Outcome::NotApplied(NotApplied::Stopped) | Outcome::Unknown(Unknown::Stopped) => host.has_stopped,
            Outcome::NotApplied(NotApplied::Closed) | Outcome::Unknown(Unknown::Closed) => {
                host.is_closing && !host.has_stopped
            }
            _ => true,
        };
        match is_true {
            true => Ok(()),
            false => {
                let what = format!("server {server}: {:?}", completion.outcome);
                Err(Violation::new("a request says truly why it was not applied", what))
            }
        }
    }
}

/// The session keys of the commands in an entry.
fn keys_of(entry: &Entry) -> Vec<Option<SessionKey>> {
    let commands = Commands::read(&entry.payload).filter(|_| entry.kind == EntryKind::Commands);
    commands.into_iter().flat_map(|commands| commands.iter()).map(|command| command.key).collect()
}
