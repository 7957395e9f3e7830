//! Executes endpoint effects against the simulated disk, network and application.

use std::time::Duration;

use raft_proto::apply::Work;
use raft_proto::endpoint::{
    ConnectionId, Effect, Event, Frame, HostEvent, NotApplied, Outcome, RequestId, Role, Unknown,
};
use raft_proto::memory_disk::IoQueue;
use raft_proto::types::{DiskStep, DiskWork, DiskWorkId, GroupId, Identity, LogData, Reached, ReadPoint, phrases};

use super::{Checked, Due, Scheduled, World, group_at};
use crate::checkers::history::{Ended, Request};
use crate::checkers::invariants::{Invariants, at as server_at};
use crate::checkers::violation::Violation;
use crate::checkers::{observed, stops};
use crate::cluster::extensions::{Notice, Output, Rejection};
use crate::cluster::request_ids::{self, origin_of, tag_of};
use crate::faults::moments::Moment;
use crate::network::{Place, Sending};
use crate::run::trace::Kind;
use crate::scenarios::{administration, digests};

impl World {
    /// Executes effects in order. The process can crash between any two of them.
    pub(crate) fn execute_effects(&mut self, server: usize, effects: Vec<Effect>) -> Checked {
        if effects.is_empty() {
            return Ok(());
        }

        let dies_after = self.servers[server].process.as_mut().and_then(|process| process.dies_after.take());
        for (done, effect) in effects.into_iter().enumerate() {
            if dies_after.is_some_and(|dies_after| done >= dies_after) {
                self.coverage.crashes_inside_an_iteration += 1;
                let is_power_cut = !self.rng.bool();
                self.crash(server, is_power_cut);
                return Ok(());
            }
            self.effect(server, effect)?;
        }

        if dies_after.is_some() {
            self.kill(server);
        }
        Ok(())
    }

    fn effect(&mut self, server: usize, effect: Effect) -> Checked {
        match effect {
            Effect::Disk { id, work } => self.submit(server, id, work),
            Effect::Dial { connection, address, .. } => self.dial(server, connection, &address),
            Effect::Send { connection, frame } if connection.is_from_client() => {
                self.notify(server, &Notice::SentToClient { connection, bytes: Some(&frame.head) });
            }
            Effect::Close { connection } if connection.is_from_client() => {
                self.notify(server, &Notice::SentToClient { connection, bytes: None });
            }
            Effect::Send { connection, frame } => return self.send(server, connection, &frame),
            Effect::Close { connection } => {
                self.note(server, Kind::CloseConnection, [connection.0]);
                if let Some(process) = &mut self.servers[server].process {
                    process.dialling.remove(&connection);
                    process.sent.remove(&connection);
                }
                self.network.close(server, connection, &mut self.queue, &mut self.rng);
            }
            Effect::Execute { group, work } => return self.submit_work(server, group, work),
            Effect::Complete { group, request_ids, outcome } => {
                for request_id in request_ids {
                    self.complete(server, group, request_id, &outcome)?;
                }
            }
            Effect::Started { group, result } => return stops::started(self, server, group, result),
            Effect::Ended { group, is_deleted, .. } => return self.group_ended(server, group_at(group), is_deleted),
            Effect::Placed { group } => {
                if let Some(placement) = self.endpoint(server).and_then(|endpoint| endpoint.placement(group)) {
                    self.notify(server, &Notice::Placed { group: group_at(group), placement });
                }
            }
            Effect::Ask { .. } => unreachable!("operators never connect to a simulated server"),
            Effect::Operated { call, answer } => self.notify(server, &Notice::Operated { call, answer: &answer }),
            Effect::HostEvent(host_event) => return self.host_event(server, host_event),
        }
        Ok(())
    }

    /// Checks and records work for a state machine, and queues it.
    fn submit_work(&mut self, server: usize, id: GroupId, work: Work) -> Checked {
        let (group, begins_snapshot) = (group_at(id), matches!(work, Work::BeginSnapshot { .. }));
        if self.is_witness(server) {
            return Err(Violation::new("a witness has no state machine", format!("server {server} has {work:?}")));
        }

        match &work {
            Work::Apply { entries, proposed, .. } => {
                let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
                    return Err(Violation::new("a batch of entries is never empty", "an empty batch".into()));
                };
                self.note(server, Kind::Apply, [id.0, first.index, last.index, proposed.len() as u64]);
                digests::check_digest_entry(server, entries)?;
                let held = self.servers[server].process.as_ref().map_or(0, |process| process.hosts[group].held.index);
                let known = entries.partition_point(|entry| entry.index <= held);
                self.invariants[group].handed(server, &entries[known..])?;
            }
            Work::Read { request_id, after: ReadPoint::Index(after) | ReadPoint::Revision(after) } => {
                self.note(server, Kind::ReadReady, [id.0, tag_of(*request_id), *after]);
            }
            Work::Query { .. }
            | Work::ExpireWaits { .. }
            | Work::EndWaits { .. }
            | Work::Check { .. }
            | Work::Evaluate(_)
            | Work::SetOnMismatch(_)
            | Work::RequireDigestAt(_)
            | Work::TimeDigest
            | Work::StartAtVersion(_)
            | Work::Ping => {}
            Work::BeginSnapshot { index } => self.note(server, Kind::BeginSnapshot, [id.0, *index]),
            Work::WriteSnapshot => self.note(server, Kind::SnapshotMore, [id.0]),
            Work::ReleaseSnapshot => self.note(server, Kind::ReleaseSnapshot, [id.0]),
            Work::Restore { meta, with_host: true, .. } => {
                self.note(server, Kind::Restore, [id.0, meta.position.index]);
                // After a restart, only the mark says so.
                let is_marked = |file: &raft_proto::types::FileName| file.0.starts_with(&format!("diverged-{id}-"));
                let has_diverged = self.status_of(server, group).is_some_and(|status| status.divergence.is_some())
                    || self.servers[server].disk.names().iter().any(is_marked);
                let diverged = has_diverged.then(|| self.host(server, group).state.reached());
                let snapshot = Reached { index: meta.position.index, revision: meta.last_revision };
                self.invariants[group].restoring(server, snapshot, diverged)?;
            }
            Work::Restore { meta, with_host: false, .. } => {
                self.note(server, Kind::RestoreSessions, [id.0, meta.position.index]);
                self.invariants[group].has_state(server, meta.position.index);
            }
        }

        self.queue_work(server, group, work)?;
        if begins_snapshot {
            self.notify(server, &Notice::Moment { group, moment: Moment::SnapshotBegun });
        }
        Ok(())
    }

    fn submit(&mut self, server: usize, id: DiskWorkId, mut work: DiskWork) {
        match &mut work {
            DiskWork::WriteLog { offset, data, .. } => {
                let bytes = data.to_vec();
                let crc = u64::from(crc32c::crc32c(&bytes));
                self.note(server, Kind::SubmitLog, [id.0, *offset, bytes.len() as u64, crc]);
                *data = LogData::new(bytes);
            }
            DiskWork::Job(steps) => self.note(server, Kind::SubmitJob, [id.0, steps.len() as u64]),
            DiskWork::Read { file, offset, length, is_uncached } => {
                if !*is_uncached {
                    let part = *offset as usize..*offset as usize + *length;
                    self.notify(server, &Notice::Reading { file, part });
                }
                self.note(server, Kind::SubmitRead, [id.0, *offset, *length as u64]);
            }
        }

        let delay = self.disk_delay(server);
        let now = self.queue.now();
        let this = &mut self.servers[server];
        match this.io_queues.submit(&this.disk, id, work) {
            IoQueue::Log => {
                // Log writes are reported in submission order, even if a later write finishes first.
                let at = (now + delay).max(this.last_log_at);
                this.last_log_at = at;
                self.schedule(server, at.since(now), Due::DiskLog);
            }
            IoQueue::Job { was_idle: true } => self.schedule(server, delay, Due::DiskStep),
            IoQueue::Job { was_idle: false } => {}
            IoQueue::Read => self.schedule(server, delay, Due::DiskRead(id)),
        }
    }

    /// Counts and traces one step of a disk job.
    pub(crate) fn count_step(&mut self, server: usize, id: DiskWorkId, step: &DiskStep, has_failed: bool) {
        let (number, file) = match step {
            DiskStep::CreateBlank { file, .. } => (0, Some(file)),
            DiskStep::Create { file, .. } => (1, Some(file)),
            DiskStep::Write { file, .. } => (2, Some(file)),
            DiskStep::WriteBlank { file, .. } => (3, Some(file)),
            DiskStep::Sync { file } => (4, Some(file)),
            DiskStep::Rename { to, .. } => (5, Some(to)),
            DiskStep::Remove { file } => (6, Some(file)),
            DiskStep::SyncDirectory => (7, None),
            DiskStep::Copy { file, .. } => (8, Some(file)),
            DiskStep::RequireFreeSpace { .. } | DiskStep::MeasureFreeSpace => (9, None),
            DiskStep::RequireFile { file } => (10, Some(file)),
        };

        self.coverage.snapshot_blocks_copied += u64::from(number == 8);
        self.coverage.segments_made += u64::from(number == 0);
        self.coverage.files_renamed += u64::from(number == 5);
        self.note(server, Kind::DoneStep, [id.0, number, u64::from(has_failed)]);
        if let Some(file) = file {
            self.comment(server, format_args!("    {}", file.0));
        }
    }

    fn dial(&mut self, server: usize, connection: ConnectionId, address: &str) {
        let this = &mut self.servers[server];
        let from = Place { server, epoch: this.epoch, connection };
        if let Some(process) = &mut this.process {
            process.dialling.insert(connection);
        }

        // The port is ignored so that a server can change its address.
        let to = address.strip_prefix('s').and_then(|rest| rest.split_once(':')).and_then(|(to, _)| to.parse().ok());
        let delay = self.network.latency(&mut self.rng);
        let to = to.and_then(|to| self.extensions.iter().try_fold(to, |to, extension| extension.resolve(self, to)));
        match to.filter(|&to: &usize| to < self.profile.servers) {
            Some(to) => {
                self.note(server, Kind::Dial, [to as u64 + 1, connection.0]);
                self.network.dials += 1;
                self.queue.after(delay, Scheduled::DialArrives { from, to });
            }
            None => self.queue.after(delay, Scheduled::DialFails { from, is_refused: false }),
        }
    }

    pub(crate) fn dial_arrives(&mut self, from: Place, to: usize) -> Checked {
        let is_wanted = |process: &mut super::Process| process.dialling.contains(&from.connection);
        if !self.process(from.server, from.epoch).is_some_and(is_wanted) {
            return Ok(());
        }

        if self.network.is_blocked(from.server, to) || self.network.is_blocked(to, from.server) {
            // The operating system keeps retrying for a while.
            let (delay, what) = if self.rng.u8(..4) == 0 {
                (self.rng.u64(..1_000), Scheduled::DialFails { from, is_refused: false })
            } else {
                (self.rng.u64(50..500), Scheduled::DialArrives { from, to })
            };
            self.queue.after(Duration::from_millis(delay), what);
            return Ok(());
        }

        let delay = self.network.latency(&mut self.rng);
        let this = &mut self.servers[to];
        let epoch = this.epoch;
        let Some(process) = &mut this.process else {
            self.queue.after(delay, Scheduled::DialFails { from, is_refused: true });
            return Ok(());
        };

        let accepted = ConnectionId(process.next_accepted);
        process.next_accepted += 2;
        let stream = self.network.connect(from, Place { server: to, epoch, connection: accepted });
        self.note(to, Kind::Accepted, [accepted.0, stream as u64]);
        self.note(from.server, Kind::Dialed, [from.connection.0]);
        if let Some(process) = self.process(from.server, from.epoch) {
            process.dialling.remove(&from.connection);
        }

        self.feed(from.server, Event::Dialed { connection: from.connection, authenticated: None })?;
        self.feed(to, Event::Accepted { connection: accepted, authenticated: None })
    }

    pub(crate) fn dial_fails(&mut self, from: Place, is_refused: bool) -> Checked {
        let connection = from.connection;
        if !self.process(from.server, from.epoch).is_some_and(|process| process.dialling.remove(&connection)) {
            return Ok(());
        }
        self.note(from.server, Kind::DialFailed, [connection.0, u64::from(is_refused)]);
        self.feed(from.server, Event::Closed { connection, refused: is_refused })
    }

    fn send(&mut self, server: usize, connection: ConnectionId, frame: &Frame) -> Checked {
        let Some(to) = self.network.peer(server, connection) else { return Ok(()) };
        let bytes = frame.to_bytes();
        let crc = u64::from(crc32c::crc32c(&frame.head));
        self.note(server, Kind::SendFrame, [connection.0, to as u64 + 1, bytes.len() as u64, crc]);

        let messages = raft_proto::endpoint::raft_messages(frame);
        for (group, message) in &messages {
            observed::check_message(self, server, to, group_at(*group), message)?;
        }
        let is_raft = !messages.is_empty();
        self.notify(server, &Notice::FrameSent { connection, bytes: &bytes, is_raft });

        let length = bytes.len();
        let sending = match &self.wire {
            Some(wire) if wire.loses(&self.network, (server, to), &messages) => Sending::Lost,
            _ => self.network.send(server, connection, bytes, is_raft, &mut self.queue, &mut self.rng),
        };
        if let Some(wire) = &mut self.wire {
            wire.sent(self.queue.now(), &self.network, (server, to), (frame, &messages), sending);
        }

        match sending {
            Sending::InFlight => {}
            Sending::Lost => {
                self.coverage.frames_lost += u64::from(is_raft);
                self.note(server, Kind::Lost, [length as u64, to as u64 + 1]);
            }
            Sending::Doubled => {
                self.coverage.frames_doubled += 1;
                self.note(server, Kind::Doubled, [to as u64 + 1]);
            }
            Sending::Late => self.coverage.frames_late += 1,
        }

        let delay = Duration::from_nanos(self.rng.u64(..1_000_000));
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        *process.sent.entry(connection).or_default() += length;
        if !std::mem::replace(&mut process.is_sent_scheduled, true) {
            self.schedule(server, delay, Due::Sent);
        }
        Ok(())
    }

    /// Reports the bytes that the operating system has sent. On a blocked link, it accepts no more than fits in a
    /// socket buffer.
    pub(crate) fn sent(&mut self, server: usize) -> Checked {
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        process.is_sent_scheduled = false;

        let (mut is_stuck, mut is_slow) = (false, false);
        for (connection, bytes) in std::mem::take(&mut process.sent) {
            let Some(to) = self.network.peer(server, connection) else { continue };
            let is_blocked = self.network.is_blocked(server, to);
            let untaken = self.network.untaken_bytes(server, connection, self.queue.now()).min(bytes);
            let Some(process) = &mut self.servers[server].process else { return Ok(()) };
            if is_blocked && bytes > 16_000 {
                // The server may have sent more meanwhile.
                *process.sent.entry(connection).or_default() += bytes;
                is_stuck = true;
                continue;
            }

            if untaken > 0 {
                *process.sent.entry(connection).or_default() += untaken;
                is_slow = true;
            }
            let bytes = bytes - untaken;
            if bytes == 0 {
                continue;
            }
            self.note(server, Kind::Sent, [connection.0, bytes as u64]);
            self.feed(server, Event::Sent { connection, bytes })?;
        }

        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        if (is_stuck || is_slow) && !std::mem::replace(&mut process.is_sent_scheduled, true) {
            let delay = Duration::from_millis(if is_slow { 1 } else { 20 });
            self.schedule(server, delay, Due::Sent);
        }
        Ok(())
    }

    fn complete(&mut self, server: usize, group: GroupId, request_id: RequestId, outcome: &Outcome) -> Checked {
        if matches!(
            outcome,
            Outcome::GroupDeleted | Outcome::NotApplied(NotApplied::Deleted) | Outcome::Unknown(Unknown::Deleted)
        ) {
            administration::check_deleted(self, server, group_at(group))?;
        }

        let ended = match outcome {
            Outcome::GroupStopped | Outcome::GroupDeleted => Ended::Applied(0),
            Outcome::NotApplied(reason) => {
                self.coverage.proposals_overloaded += u64::from(*reason == NotApplied::Overloaded);
                self.coverage.proposals_disk_full += u64::from(*reason == NotApplied::DiskFull);
                self.comment(server, format_args!("  not applied: {reason}"));
                self.count_refusal(tag_of(request_id), reason);
                Ended::NotApplied
            }
            Outcome::Unknown(_) => Ended::Unknown,
            Outcome::SnapshotTaken { revision, .. } => Ended::Applied(*revision),
            Outcome::MembersChanged { index } | Outcome::ChangeCancelled { index } | Outcome::CommitIndex { index } => {
                Ended::Applied(*index)
            }
            Outcome::LeadershipTransferred { .. } | Outcome::TransferCancelled { .. } => Ended::Applied(0),
            Outcome::ConsistencyChecked(check) => Ended::Applied(check.index),
        };

        self.check(server, &Output::Outcome { group: group_at(group), tag: tag_of(request_id), outcome })?;
        self.end_request_id(server, group, request_id, ended)
    }

    /// Completes a request. If the request is an entry, completes every command in it.
    pub(crate) fn end_request_id(
        &mut self,
        server: usize,
        group: GroupId,
        request_id: RequestId,
        ended: Ended,
    ) -> Checked {
        let first = tag_of(request_id);
        let tags = first..first + self.history.count_with(first);
        tags.map(|tag| request_ids::request_id(origin_of(request_id), tag))
            .try_for_each(|request_id| self.end_request(server, group, request_id, ended))
    }

    /// Counts the reason why an operator's request was not applied.
    fn count_refusal(&mut self, tag: u64, reason: &NotApplied) {
        let coverage = &mut self.coverage;
        match (self.history.request(tag), reason) {
            (Some(Request::Change), NotApplied::Cancelled) => coverage.changes_cancelled += 1,
            (Some(Request::Change), NotApplied::Aborted(why)) if why.contains(phrases::CATCH_UP_TIMED_OUT) => {
                coverage.changes_without_catching_up += 1
            }
            (Some(Request::Change), NotApplied::Aborted(_)) => coverage.changes_without_connection += 1,
            (Some(Request::Change), NotApplied::InvalidState(why)) if why.contains(phrases::IN_JOINT_PHASE) => {
                coverage.cancellations_too_late += 1;
            }
            (Some(Request::Transfer), NotApplied::Aborted(why)) if why.contains(phrases::TRANSFER_TIMED_OUT) => {
                coverage.transfers_timed_out += 1;
            }
            (_, NotApplied::Transferring) => coverage.proposals_transferring += 1,
            _ => {}
        }
    }

    /// Completes a single client request.
    pub(crate) fn end_request(
        &mut self,
        server: usize,
        group: GroupId,
        request_id: RequestId,
        ended: Ended,
    ) -> Checked {
        let outcome = match ended {
            Ended::Applied(index) => index,
            Ended::NotApplied => u64::MAX,
            Ended::Unknown => u64::MAX - 1,
        };
        self.note(server, Kind::Complete, [group.0, tag_of(request_id), origin_of(request_id), outcome]);
        observed::count_outcome(self, request_id, ended);

        if ended == Ended::NotApplied {
            self.operations[group_at(group)].not_applied(tag_of(request_id));
            self.exactly_once[group_at(group)].refused(tag_of(request_id))?;
        }

        let epoch = self.servers[server].epoch;
        self.history.end(group_at(group), server, epoch, tag_of(request_id), ended)
    }

    fn host_event(&mut self, server: usize, host_event: HostEvent) -> Checked {
        match &host_event {
            HostEvent::Role { group, role, term, leader, .. } => {
                let numbers = [group.0, *role as u64, *term, leader.map_or(0, |leader| leader.0)];
                self.note(server, Kind::Role, numbers);
                if *role == Role::Leader {
                    self.leaders[group_at(*group)] = Some(server);
                }
                return Ok(());
            }
            HostEvent::Refused { .. } => {
                self.coverage.refusals += 1;
                let is_old = self.invariants[0].was_left_behind(server);
                self.coverage.refusals_of_old_groups += u64::from(is_old);
            }
            HostEvent::ServerStopped { .. } | HostEvent::GroupStopped { .. } => self.coverage.server_stops += 1,
            HostEvent::Removed { group, index } => {
                self.coverage.removals += 1;
                let committed = self.invariants[group_at(*group)].committed();
                // After a recovery from quorum loss, the old group commits independently.
                if *index > committed && !self.invariants[group_at(*group)].was_left_behind(server) {
                    let what =
                        format!("server {server} was removed by entry {index}, but the commit index is {committed}");
                    return Err(Violation::new("only a committed entry removes a server", what));
                }
            }
            HostEvent::Deleted { group } => {
                administration::check_deleted(self, server, group_at(*group))?;
                self.coverage.groups_deleted += 1;
                self.coverage.groups_deleted_unstarted += u64::from(!self.is_up(server, group_at(*group)));
                self.servers[server].deleted.insert(group_at(*group));
            }
            HostEvent::Bootstrapped { group } if server >= self.profile.initial => {
                self.joined(server, group_at(*group))
            }

            _ => {}
        }

        self.check(server, &Output::HostEvent(&host_event))?;
        self.comment(server, format_args!("event: {host_event:?}"));
        match host_event {
            HostEvent::ServerStopped { reason } => stops::stopped(self, server, None, &reason)?,
            HostEvent::GroupStopped { group, reason } => stops::stopped(self, server, Some(group_at(group)), &reason)?,
            HostEvent::Refused { reason, .. } if self.handle_rejection(server, Rejection::Other(&reason)) => {}
            HostEvent::Refused { reason, peer, identity, .. } if !self.may_be_refusal(server, identity) => {
                let what = format!("server {server} and {:?}: {reason}", peer.map(server_at));
                return Err(Violation::new("no server is rejected without a reason", what));
            }
            _ => {}
        }
        Ok(())
    }

    /// Called when a new server obtains the bootstrap entry. If the entry came from a server that a recovery excluded,
    /// the new server also belongs to the old group.
    fn joined(&mut self, server: usize, group: usize) {
        self.coverage.joins += 1;
        let lineage_of = |server| self.status_of(server, group)?.lineage;
        let is_alike =
            |other: &usize| *other != server && lineage_of(*other).is_some_and(|it| Some(it) == lineage_of(server));
        let alike = Vec::from_iter((0..self.profile.servers).filter(is_alike));
        if !alike.is_empty() && alike.iter().all(|&other| self.invariants[group].was_left_behind(other)) {
            self.invariants[group].is_of_old_group(server);
        }
    }

    /// Whether a rejected connection between a server and this peer can be legitimate. Two data directories that belong
    /// to all groups never reject each other, unless their arguments differ or an intruder impersonates one of them.
    fn may_be_refusal(&self, server: usize, peer: Option<Identity>) -> bool {
        if self.profile.other_members || self.profile.attacks.intrusion_interval.is_some() {
            return true;
        }

        let belongs = |server: usize| {
            // Membership is undecided while there are two bootstrap entries and neither is committed.
            let is_in = |group: &Invariants| {
                let is_decided = group.is_bootstrapped() || group.first_entries() == 1;
                is_decided && group.has_bootstrap_entry(server) && !group.was_left_behind(server)
            };
            !self.servers[server].is_gone && self.invariants.iter().all(is_in)
        };

        let other = peer.and_then(|identity| self.servers.iter().rposition(|it| it.identity == Some(identity)));
        (self.profile.may_refuse || self.profile.has_names()) && !(belongs(server) && other.is_some_and(belongs))
    }
}
