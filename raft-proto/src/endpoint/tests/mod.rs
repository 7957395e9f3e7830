//! Tests that run complete endpoints in one process. The harness simulates the application, the disks and the network,
//! and controls the clock.

mod backups;
mod default_checks;
mod deletion;
mod digests;
mod disk;
mod divergence;
mod elections;
mod evaluation;
mod forwarding;
mod groups;
mod health;
mod limits;
mod many_leaders;
mod membership;
mod overload;
mod overloaded_clients;
mod payloads;
mod peers;
mod quiescence;
mod rejected_witness;
mod requests;
mod revisions;
mod snapshot_permits;
mod steady;
mod superseded;
mod ticks;
mod upgrades;
mod wall_time;
mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::context::Bootstrapped;
use super::{
    ConnectionId, Consistency, Effect, Endpoint, Event, Frame, GroupStatus, HostEvent, LocalServer, MemberSpec,
    NotApplied, Observed, OpenError, Outcome, Report, Request, RequestId, Role, Settings, StartMode, Unknown,
    raft_messages,
};
use crate::apply::{self, Completion, EntryOutcomes, Executor, Recipient, Stop, Task, TaskResult, Work};
use crate::memory_disk::Disk;
use crate::types::{
    ClusterId, Commands, Deadline, DiskStep, DiskWork, DiskWorkId, Entry, EntryKind, GroupId, GroupSettings, Index,
    LogTime, MemberChange, Message, NewEntry, ReadPoint, ServerId, SnapshotSection, Time,
};

const GROUP: GroupId = GroupId(7);

fn cluster_id() -> ClusterId {
    ClusterId::new("test").expect("a name")
}

fn default_settings() -> Settings {
    Settings { segment_bytes: 1 << 20, ..Settings::default() }
}

/// Returns the start mode that bootstraps a group with these members.
fn bootstrap(ids: impl IntoIterator<Item = u64>) -> StartMode {
    let members = ids.into_iter().map(|id| MemberSpec::new(ServerId(id), format!("host:{id}"))).collect();
    StartMode::Bootstrap { members, settings: GroupSettings::default() }
}

/// The server-side ID of the connection opened by unknown peer `number`.
fn unknown_connection(number: u64) -> ConnectionId {
    ConnectionId(1_000_001 + 2 * number)
}

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
enum End {
    /// The proposal was applied as the entry at this index, with this payload.
    Applied(Index, Bytes),
    /// The proposal was evaluated, and its commands completed in this way.
    Evaluated(Vec<Completion>),
    /// The read may be answered once this index is applied.
    Read(ReadPoint),
    /// Any other outcome.
    Ended(Outcome),
}

const LOST: End = End::Ended(Outcome::Unknown(Unknown::LeadershipLost));

fn refused(reason: NotApplied) -> End {
    End::Ended(Outcome::NotApplied(reason))
}

fn transfer_to(id: u64) -> Request {
    Request::TransferLeadership { to: Some(ServerId(id)) }
}

fn removal_of(id: u64) -> Request {
    Request::ChangeMembers { changes: vec![MemberChange::Remove { id: ServerId(id) }] }
}

/// A server, and everything that its application has observed.
struct Server {
    endpoint: Endpoint,
    /// The applied commands.
    applied: Vec<Entry>,
    /// The entry kinds in each batch passed to the state machine.
    batches: Vec<Vec<EntryKind>>,
    /// The state machine's timers. The command `timer N` sets a timer for N milliseconds later, and a tick removes the
    /// timers that are due.
    timers: BTreeSet<LogTime>,
    /// The log times of the applied ticks.
    ticks: Vec<LogTime>,
    counter: evaluation::Counter,
    /// Collects the errors from starting groups. If `None`, such an error fails the test.
    refusals: Option<Vec<String>>,
    /// The events reported to the application.
    host_events: Vec<HostEvent>,
    /// The addresses that the server dialed.
    dialed: Vec<String>,
    /// The results of completed requests, by request ID.
    ends: BTreeMap<u64, End>,
    /// The responses to local operator requests, by call number.
    operated: BTreeMap<u64, crate::client::OperatorAnswer>,
    next_accepted: u64,
    /// The executor that schedules tasks for each group's state machine.
    executors: BTreeMap<GroupId, Executor>,
    /// Executor reports that have not been passed to the endpoint yet.
    reports: Vec<Report>,
}

/// A connection. `ends` holds the dialing server and then the accepting server, each with its own connection ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Stream {
    ends: [(u64, ConnectionId); 2],
}

/// The Raft messages in one frame.
struct SentFrame {
    from: u64,
    to: u64,
    messages: Vec<(GroupId, Message)>,
}

/// Servers with the same groups, and the network between them.
#[derive(Default)]
struct Cluster {
    servers: BTreeMap<u64, Server>,
    files: BTreeMap<u64, Disk>,
    settings: BTreeMap<u64, Settings>,
    /// The state machine versions that each server supports when it next starts a group. The default is 0.
    versions: BTreeMap<u64, crate::types::VersionRange>,
    streams: BTreeSet<Stream>,
    /// Resolves addresses other than `host:ID` to servers.
    names: BTreeMap<String, u64>,
    /// The number of groups on each server. Group IDs start at [`GROUP`].
    groups: u64,
    /// The Raft messages sent so far, grouped by frame.
    sent_frames: Vec<SentFrame>,
    /// The number of snapshots started for each group, across all servers.
    snapshots: BTreeMap<GroupId, usize>,
    /// Frames in flight, as (sender, receiver, receiver's connection ID, bytes).
    wire: VecDeque<(u64, u64, ConnectionId, Bytes)>,
    /// The (sender, receiver) pairs whose frames are held back.
    held: BTreeSet<(u64, u64)>,
    /// The digest that each server's application returns for every digest request, if any.
    digests: BTreeMap<u64, Option<u64>>,
    /// The running digest of each server's application that has one.
    running_digests: BTreeMap<u64, u64>,
    /// The digests that have been computed, and their servers.
    digested: Vec<(u64, apply::DigestKind)>,
    /// The last command in the state that each server's application has on disk when it next starts a group.
    included: BTreeMap<u64, u64>,
    /// The servers whose application state has been restored from a snapshot, in order.
    restored: Vec<u64>,
    /// The encoded sessions in each snapshot, by group and index.
    stored_sessions: BTreeMap<(GroupId, u64), Bytes>,
    now: Time,
    last_tag: u64,
    /// If set, empty servers need an operator's request to create the cluster.
    waits_for_init: bool,
    /// If set, work is only passed to the executors, and the test runs their tasks.
    defers_work: bool,
    /// The servers whose state machine evaluates from its next start.
    evaluators: BTreeSet<u64>,
    /// If set, the state machines never remove their timers.
    ignores_ticks: bool,
    /// The size of every state machine snapshot, in bytes.
    state_bytes: usize,
    /// While set, the state machines report that their snapshot data is not ready. Counts those reports.
    snapshot_not_ready: Option<usize>,
    /// If set, every state machine snapshot is a file with this content.
    state_file: Option<Bytes>,
    /// The total number of bytes sent by all servers.
    sent_bytes: usize,
    /// A server whose syncs of received snapshots are stalled, and the pending syncs.
    slow_sync: Option<(u64, Vec<(DiskWorkId, DiskWork)>)>,
    /// A server whose log writes are stalled, and the pending writes.
    slow_log: Option<(u64, Vec<(DiskWorkId, DiskWork)>)>,
    /// A server whose disk jobs on other files are stalled, and the pending jobs.
    slow_jobs: Option<(u64, Vec<(DiskWorkId, DiskWork)>)>,
    /// A server whose state machine is stalled, and the reports to deliver when it resumes.
    stalled_machine: Option<(u64, Vec<Event>)>,
    /// The time that each server's disk and state machine need, if any.
    delays: BTreeMap<u64, health::Delays>,
    /// Events that are held back by those delays, each with the time at which it is due and its server.
    delayed: Vec<(Time, u64, Event)>,
    /// If set, disk reads are queued here with their server and complete 5 ms later. Otherwise they complete
    /// immediately.
    slow_reads: Option<Vec<(u64, DiskWorkId, DiskWork)>>,
    /// The number of bytes that the network accepts from all servers combined every 5 ms. `None` means unlimited.
    link_bytes: Option<usize>,
    /// Server output on connections that a test opened directly, as (server, server's connection ID, bytes). `None` in
    /// place of the bytes means that the server closed the connection.
    to_tests: Vec<(u64, ConnectionId, Option<Bytes>)>,
    /// Sends that the network has not accepted yet, as (sender, sender's connection ID, byte count).
    pending_sends: VecDeque<(u64, ConnectionId, usize)>,
}

impl Cluster {
    /// Creates a group of `count` voters, and waits until they all follow one leader.
    fn new(count: u64) -> Self {
        Self::with_settings(count, |_, _| {})
    }

    fn with_settings(count: u64, change: impl Fn(u64, &mut Settings)) -> Self {
        Self::with_groups(count, 1, change)
    }

    /// Creates `count` servers with the same groups, and waits until each group has an established leader.
    fn with_groups(count: u64, groups: u64, change: impl Fn(u64, &mut Settings)) -> Self {
        let mut cluster = Self::unstarted(count, groups, change);
        for id in 1..=count {
            cluster.start(id);
        }
        cluster.wait_for_leader();
        cluster
    }

    /// Prepares the settings and empty disks of `count` servers without starting them.
    fn unstarted(count: u64, groups: u64, change: impl Fn(u64, &mut Settings)) -> Self {
        let settings_of = |id| {
            let mut settings = default_settings();
            change(id, &mut settings);
            (id, settings)
        };
        Self {
            files: (1..=count).map(|id| (id, Disk::default())).collect(),
            settings: (1..=count).map(settings_of).collect(),
            groups,
            state_bytes: 5,
            ..Self::default()
        }
    }

    /// Opens the disk stored under `key` as the data directory of server `id`.
    fn open(&mut self, key: u64, id: u64, settings: Settings, seed: [u8; 32]) -> Result<Endpoint, OpenError> {
        Endpoint::open(settings, LocalServer { cluster: cluster_id(), id: ServerId(id) }, self.disk(key), seed)
    }

    /// Like [`Cluster::open`], but also runs the server under `key`. Does not start any group.
    fn run(&mut self, key: u64, id: u64, settings: Settings, seed: [u8; 32]) {
        let mut endpoint = self.open(key, id, settings, seed).expect("a directory");
        if !self.waits_for_init {
            endpoint.allow_creation(self.now, Time::NEVER);
        }
        self.servers.insert(key, Server::new(endpoint));
    }

    /// Starts or restarts a server and its groups.
    fn start(&mut self, id: u64) {
        let seed = [id as u8 + (16 * self.last_tag % 240) as u8; 32];
        self.run(id, id, self.settings[&id].clone(), seed);
        for group in self.groups_to_start(id) {
            self.start_group(id, group, bootstrap(self.files.keys().copied()));
        }
        self.settle();
    }

    fn start_group(&mut self, id: u64, group: GroupId, mode: StartMode) {
        let versions = self.versions.get(&id).copied().unwrap_or_default();
        let applied = self.included.get(&id).copied().unwrap_or(0);
        let abilities = super::Abilities { versions, evaluates: self.evaluators.contains(&id) };
        self.handle(id, Event::StartGroup { group, mode, applied, abilities });
    }

    fn group_ids(&self) -> Vec<GroupId> {
        (0..self.groups).map(|offset| GroupId(GROUP.0 + offset)).collect()
    }

    /// The groups that a server's application starts. A witness does not have an application.
    fn groups_to_start(&self, id: u64) -> Vec<GroupId> {
        if self.servers[&id].endpoint.shared.settings.is_witness { Vec::new() } else { self.group_ids() }
    }

    /// Kills a server's process.
    fn kill(&mut self, id: u64) {
        self.servers.remove(&id);
        self.delayed.retain(|(_, of, _)| *of != id);
        let others = self.files.keys().copied().filter(|&other| other != id).collect::<Vec<_>>();
        for other in others {
            self.break_streams(id, other);
        }
    }

    fn server(&mut self, id: u64) -> &mut Server {
        self.servers.get_mut(&id).expect("a server")
    }

    fn endpoint(&mut self, id: u64) -> &mut Endpoint {
        &mut self.server(id).endpoint
    }

    fn disk(&mut self, id: u64) -> &mut Disk {
        self.files.get_mut(&id).expect("a directory")
    }

    fn handle(&mut self, id: u64, event: Event) {
        let now = self.now;
        self.endpoint(id).handle(now, event);
    }

    fn handle_at(&mut self, at: Time, id: u64, event: Event) {
        if at <= self.now { self.handle(id, event) } else { self.delayed.push((at, id, event)) }
    }

    /// Flushes a server once, and returns its effects without performing them.
    fn flush(&mut self, id: u64) -> Vec<Effect> {
        let now = self.now;
        self.endpoint(id).flush(now);
        self.endpoint(id).take_effects()
    }

    /// Ends a server's iteration and performs its effects. Panics if an idle server keeps requesting an immediate
    /// iteration, because its event loop would never sleep.
    fn end_iteration(&mut self, id: u64) {
        let now = self.now;
        let Some(server) = self.servers.get_mut(&id) else { return };
        server.endpoint.flush(now);

        let mut idle_iterations = 0;
        while idle_iterations < 10 {
            let effects = self.endpoint(id).take_effects();
            if effects.is_empty() && self.endpoint(id).deadline() > now {
                return;
            }
            idle_iterations = if effects.is_empty() { idle_iterations + 1 } else { 0 };
            for effect in effects {
                self.perform_effect(id, effect);
            }
            self.endpoint(id).flush(now);
        }
        panic!("server {id} requests iterations endlessly");
    }

    fn perform_effect(&mut self, id: u64, effect: Effect) {
        let server = self.servers.get_mut(&id).expect("a server");
        match effect {
            Effect::Disk { id: work_id, work } => {
                if let (DiskWork::WriteLog { .. }, Some((of, writes))) = (&work, &mut self.slow_log)
                    && *of == id
                {
                    return writes.push((work_id, work));
                }
                if let (DiskWork::Job(_), Some((of, jobs))) = (&work, &mut self.slow_jobs)
                    && *of == id
                {
                    return jobs.push((work_id, work));
                }
                if let (DiskWork::Read { .. }, Some(reads)) = (&work, &mut self.slow_reads) {
                    return reads.push((id, work_id, work));
                }

                let is_sync =
                    |step: &DiskStep| matches!(step, DiskStep::Sync { file } if file.0.starts_with("incoming-"));
                if let DiskWork::Job(steps) = &work
                    && let Some((_, waiting)) = self.slow_sync.as_mut().filter(|(of, _)| *of == id)
                    && steps.iter().any(is_sync)
                {
                    return waiting.push((work_id, work));
                }

                let delay_ms = match (&work, self.delays.get(&id)) {
                    (DiskWork::WriteLog { data, .. }, Some(delays)) => {
                        delays.write_ms + data.length().checked_div(delays.bytes_per_ms).unwrap_or(0) as u64
                    }
                    _ => 0,
                };
                let result = self.disk(id).perform(work);
                self.handle_at(self.now + Duration::from_millis(delay_ms), id, Event::Disk { id: work_id, result });
            }
            Effect::Dial { connection, address, .. } => {
                let to = self.names.get(&address).copied();
                let to = to.unwrap_or_else(|| address["host:".len()..].parse().expect("an id"));
                server.dialed.push(address);
                self.dial(id, connection, to);
            }
            Effect::Send { connection, frame } => self.send(id, connection, &frame),
            Effect::Close { connection } => self.end_stream(id, connection),
            Effect::Execute { group, work } if self.defers_work => {
                server.executors.entry(group).or_insert_with(|| Executor::new(0, 1 << 20)).push(work)
            }
            Effect::Execute { group, work } => self.execute(id, group, work),
            Effect::Complete { request_ids, outcome, .. } => {
                for request_id in request_ids {
                    server.end(request_id, End::Ended(outcome.clone()));
                }
            }
            Effect::Started { result, .. } => match &mut server.refusals {
                Some(refusals) => refusals.extend(result.err().map(|refusal| refusal.to_string())),
                None => result.expect("the group starts"),
            },
            Effect::Ended { group, .. } => drop(server.executors.remove(&group)),
            Effect::Placed { .. } => {}
            Effect::HostEvent(host_event) => server.host_events.push(host_event),
            Effect::Operated { call, answer } => _ = server.operated.insert(call, *answer),
            other => panic!("unexpected effect: {other:?}"),
        }
    }

    /// Simulates the application. Commands do not return results, and snapshots do not contain sessions. A query is
    /// echoed back unless it starts with `wait`. Validation rejects the command `bad`.
    fn execute(&mut self, id: u64, group: GroupId, work: Work) {
        let server = self.servers.get_mut(&id).expect("a server");
        assert!(!server.endpoint.shared.settings.is_witness, "a witness has no state machine for {work:?}");
        if let Work::Apply { entries, .. } = &work {
            server.batches.push(entries.iter().map(|entry| entry.kind).collect());
            server.applied.extend(entries.iter().filter(|entry| entry.kind == EntryKind::Commands).cloned());
            for entry in entries {
                server.update_timers(entry, self.ignores_ticks);
            }
        }

        let included = self.included.get(&id).copied().unwrap_or(0);
        let mut executor = server.executors.remove(&group).unwrap_or_else(|| Executor::new(included, 1 << 20));
        executor.set_deadline(server.timers.first().map_or(Deadline::NEVER, |&at| at.into()));
        if self.running_digests.contains_key(&id) {
            executor.use_running_digest();
        }
        executor.push(work);
        while let Some(task) = executor.next(self.now, self.server(id)) {
            self.deliver_reports(id, group);
            if let Some(delays) = self.delays.get_mut(&id) {
                let delay_ms = match task {
                    Task::Apply => delays.apply_ms * executor.batch().0.len() as u64,
                    Task::Evaluate => delays.evaluate_ms * executor.evaluation().len() as u64,
                    Task::BeginSnapshot { .. } => delays.snapshot_ms,
                    Task::Digest { .. } => delays.digest_ms,
                    Task::Restore { .. } => delays.restore_ms,
                    _ => 0,
                };
                delays.busy_until = delays.busy_until.max(self.now) + Duration::from_millis(delay_ms);
                if matches!(task, Task::Evaluate) {
                    executor.set_evaluation_time(Duration::from_millis(delay_ms));
                }
            }
            if matches!(task, Task::Apply) && !executor.batch().0.is_empty() {
                let command_ms = self.delays.get(&id).map_or(0, |delays| delays.apply_ms);
                let batch_ms = command_ms * executor.batch().0.len() as u64;
                executor.add_apply_time(Duration::from_millis(batch_ms));
            }

            let result = match task {
                Task::Apply => {
                    self.server(id).counter.apply(executor.batch().0);
                    TaskResult::Apply(None)
                }
                Task::Evaluate => TaskResult::Evaluate(self.server(id).counter.evaluate(executor.evaluation())),
                Task::Read { request_id, after, .. } => {
                    self.server(id).end(request_id, End::Read(after));
                    TaskResult::Read(Ok(Bytes::new()))
                }
                Task::Query { .. } => match executor.query().request.clone().unwrap_or_default() {
                    request if request.starts_with(b"wait") => TaskResult::Wait(request),
                    request => TaskResult::Read(Ok(request)),
                },
                Task::Check => {
                    for command in executor.candidates().iter_mut().filter(|command| command.data == "bad") {
                        command.refusal =
                            Some(Completion::new(apply::Outcome::Rejected { rejection_code: 7 }, 0).into());
                    }
                    TaskResult::Check(Ok(true))
                }
                Task::BeginSnapshot { index, mut sessions } => {
                    self.stored_sessions.insert((group, index), sessions.next_piece(usize::MAX).0);
                    *self.snapshots.entry(group).or_default() += 1;
                    TaskResult::BeginSnapshot(Ok(()))
                }
                Task::WriteSnapshot => {
                    self.write_snapshot(id, group);
                    continue;
                }
                Task::ReleaseSnapshot => continue,
                Task::Restore { meta, with_host, .. } => {
                    self.restored.extend(with_host.then_some(id));
                    let stored = self.stored_sessions.get(&(group, meta.position.index));
                    TaskResult::Restore(Ok(stored.map(|bytes| read_sessions(bytes)).unwrap_or_default()))
                }
                Task::Digest { kind, .. } => {
                    self.digested.push((id, kind));
                    executor.set_digest_time(Duration::from_millis(self.delays.get(&id).map_or(0, |it| it.digest_ms)));
                    let digest = match kind {
                        apply::DigestKind::Full => self.digests.get(&id).copied().flatten(),
                        apply::DigestKind::Running => self.running_digests.get(&id).copied(),
                    };
                    TaskResult::Digest(Ok(digest.map(Into::into)))
                }
            };
            if let Some(deadline) = self.server(id).counter.deadline() {
                executor.set_deadline(deadline);
            }
            executor.complete(result, self.server(id));
        }

        self.server(id).executors.insert(group, executor);
        self.deliver_reports(id, group);
    }

    /// Delivers the state machine's reports once it has finished its delayed work, unless it is stalled.
    fn deliver_reports(&mut self, id: u64, group: GroupId) {
        for report in std::mem::take(&mut self.server(id).reports) {
            let report = Event::Report { group, report };
            match self.stalled_machine.as_mut().filter(|(of, _)| *of == id) {
                Some((_, reports)) => reports.push(report),
                None => self.handle_at(self.busy_until(id), id, report),
            }
        }
    }

    fn write_snapshot(&mut self, id: u64, group: GroupId) {
        if self.state_file.is_some() {
            return self.write_file_snapshot(id, group);
        }
        self.snapshot_not_ready = self.snapshot_not_ready.map(|count| count + 1);
        assert!(self.snapshot_not_ready < Some(10_000), "server {id} polls for a snapshot endlessly");
        let (section, is_last) = (SnapshotSection::Host, self.snapshot_not_ready.is_none());
        let bytes = Bytes::from(vec![b's'; if is_last { self.state_bytes } else { 0 }]);
        self.server(id).reports.push(Report::SnapshotChunk { section, bytes, is_last });
    }

    /// When a server's state machine finishes its delayed work.
    fn busy_until(&self, id: u64) -> Time {
        self.delays.get(&id).map_or(self.now, |delays| delays.busy_until)
    }

    /// Completes the delayed disk reads.
    fn complete_reads(&mut self) {
        for (server, id, work) in self.slow_reads.as_mut().map(std::mem::take).unwrap_or_default() {
            if self.servers.contains_key(&server) {
                let result = self.disk(server).perform(work);
                self.handle(server, Event::Disk { id, result });
            }
        }
    }

    /// Resumes the stalled state machine and delivers its reports.
    fn resume_machine(&mut self) {
        let (id, reports) = self.stalled_machine.take().expect("a stalled state machine");
        for report in reports {
            self.handle(id, report);
        }
    }

    /// Completes the stalled snapshot syncs or log writes.
    fn complete_slow_work(&mut self) {
        let Some((server, waiting)) = self.slow_sync.take().or(self.slow_log.take()) else { return };
        for (id, work) in waiting {
            self.perform_effect(server, Effect::Disk { id, work });
        }
    }

    fn dial(&mut self, from: u64, connection: ConnectionId, to: u64) {
        let Some(server) = self.servers.get_mut(&to) else {
            return self.handle(from, Event::Closed { connection, refused: true });
        };
        let accepted = ConnectionId(server.next_accepted);
        server.next_accepted += 2;
        self.streams.insert(Stream { ends: [(from, connection), (to, accepted)] });
        self.handle(to, Event::Accepted { connection: accepted, authenticated: None });
        self.handle(from, Event::Dialed { connection, authenticated: None });
    }

    fn send(&mut self, from: u64, connection: ConnectionId, frame: &Frame) {
        self.sent_bytes += frame.len();
        let end = self.streams.iter().find_map(|stream| stream.other_end(from, connection));
        if let Some((to, at)) = end {
            self.sent_frames.push(SentFrame { from, to, messages: raft_messages(frame) });
            self.wire.push_back((from, to, at, frame.to_bytes()));
        } else {
            self.to_tests.push((from, connection, Some(frame.to_bytes())));
        }
        match self.link_bytes {
            None => self.handle(from, Event::Sent { connection, bytes: frame.len() }),
            Some(_) => self.pending_sends.push_back((from, connection, frame.len())),
        }
    }

    /// Lets the network accept 5 ms worth of pending sends.
    fn take_sent(&mut self) {
        let mut left = self.link_bytes.unwrap_or(usize::MAX);
        while let Some((from, connection, bytes)) = self.pending_sends.pop_front_if(|(.., bytes)| *bytes <= left) {
            left -= bytes;
            if self.servers.contains_key(&from) {
                self.handle(from, Event::Sent { connection, bytes });
            }
        }
    }

    /// Closes a connection from one end. The other end receives the frames in flight and is then notified. Held frames
    /// are lost, as are frames addressed to the closing server.
    fn end_stream(&mut self, id: u64, connection: ConnectionId) {
        let found = self.streams.iter().copied().find(|stream| stream.other_end(id, connection).is_some());
        let Some(stream) = found else { return self.to_tests.push((id, connection, None)) };
        self.streams.remove(&stream);

        for (server, end) in stream.ends {
            let is_to_end = |&(_, to, at, _): &(u64, u64, ConnectionId, Bytes)| (to, at) == (server, end);
            let (frames, others) = std::mem::take(&mut self.wire).into_iter().partition(is_to_end);
            self.wire = others;
            if (server, end) == (id, connection) || !self.servers.contains_key(&server) {
                continue;
            }

            let frames: VecDeque<_> = frames;
            for (from, to, _, bytes) in frames {
                if !self.held.contains(&(from, to)) {
                    self.handle(server, Event::Received { connection: end, bytes });
                }
            }
            self.handle(server, Event::Closed { connection: end, refused: false });
        }
    }

    /// Holds all frames to and from a server without closing any connection.
    fn cut_off(&mut self, id: u64) {
        self.held.extend(self.files.keys().flat_map(|&other| [(id, other), (other, id)]));
    }

    /// Breaks all connections between two servers. Both ends are notified.
    fn break_streams(&mut self, left: u64, right: u64) {
        self.break_dialed(left, right);
        self.break_dialed(right, left);
    }

    /// Breaks the connections that `from` opened to `to`.
    fn break_dialed(&mut self, from: u64, to: u64) {
        let broken: Vec<_> =
            self.streams.iter().copied().filter(|stream| stream.ends.map(|(id, _)| id) == [from, to]).collect();
        for stream in broken {
            self.streams.remove(&stream);
            for (server, connection) in stream.ends {
                self.wire.retain(|&(_, to, at, _)| (to, at) != (server, connection));
                if self.servers.contains_key(&server) {
                    self.handle(server, Event::Closed { connection, refused: false });
                }
            }
        }
    }

    /// Delivers frames until only held ones are left.
    fn settle(&mut self) {
        while self.deliver_one() {}
    }

    /// Delivers the next frame from one server to another, even if it is held. Returns false if there is none.
    fn deliver(&mut self, from: u64, to: u64) -> bool {
        let next = self.wire.iter().position(|(sender, receiver, ..)| (*sender, *receiver) == (from, to));
        let Some((.., connection, bytes)) = next.and_then(|at| self.wire.remove(at)) else { return false };
        self.handle(to, Event::Received { connection, bytes });
        true
    }

    /// Ends every server's iteration and delivers the next frame. Returns false if only held frames are left.
    fn deliver_one(&mut self) -> bool {
        for id in self.servers.keys().copied().collect::<Vec<_>>() {
            self.end_iteration(id);
        }
        let free = self.wire.iter().position(|(from, to, ..)| !self.held.contains(&(*from, *to)));
        let Some((_, to, connection, bytes)) = free.and_then(|at| self.wire.remove(at)) else { return false };
        if self.servers.contains_key(&to) {
            self.handle(to, Event::Received { connection, bytes });
        }
        true
    }

    /// Advances the clock in 5 ms steps, delivering frames after each step.
    fn advance(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds.div_ceil(5) {
            self.now = self.now + Duration::from_millis(5);
            self.take_sent();
            self.complete_reads();
            for (_, id, event) in Vec::from_iter(self.delayed.extract_if(.., |(at, ..)| *at <= self.now)) {
                self.handle(id, event);
            }
            self.settle();
        }
    }

    fn leader(&self) -> Option<u64> {
        self.leader_of(GROUP)
    }

    fn leader_of(&self, group: GroupId) -> Option<u64> {
        let observed = |server: &Server| server.endpoint.observe(group);
        let leads = |server: &&Server| observed(server).is_some_and(|state| state.role == Role::Leader);
        let leader =
            self.servers.values().filter(leads).max_by_key(|server| observed(server).map(|state| state.term))?;
        Some(leader.endpoint.shared.server.me.id.0)
    }

    /// Waits until each group has a leader that all others follow. Returns the leader of [`GROUP`].
    fn wait_for_leader(&mut self) -> u64 {
        for _ in 0..1_000 {
            self.advance(10);
            let is_led = |group| {
                let Some(leader) = self.leader_of(group).map(ServerId) else { return false };
                let observed = self.servers.values().map(|server| server.endpoint.observe(group));
                observed
                    .into_iter()
                    .all(|state| state.is_some_and(|state| state.leader == Some(leader) && state.commit > 1))
            };
            if self.group_ids().into_iter().all(is_led) {
                return self.leader().expect("a leader");
            }
        }
        panic!("no leader was elected");
    }

    /// The leader and two followers.
    fn roles(&self) -> (u64, u64, u64) {
        let leader = self.leader().expect("a leader");
        let mut others = self.servers.keys().copied().filter(|&id| id != leader);
        (leader, others.next().expect("a follower"), others.next().expect("another"))
    }

    // ---- Application actions ----

    fn next_tag(&mut self) -> u64 {
        self.last_tag += 1;
        self.last_tag
    }

    /// Proposes `commands` within one iteration, and returns their request IDs.
    fn propose(&mut self, id: u64, commands: &[&[u8]]) -> Vec<u64> {
        self.propose_in(GROUP, id, commands)
    }

    fn propose_in(&mut self, group: GroupId, id: u64, commands: &[&[u8]]) -> Vec<u64> {
        let tags: Vec<u64> = commands.iter().map(|_| self.next_tag()).collect();
        let entries =
            tags.iter().zip(commands).map(|(&tag, command)| (RequestId(tag), NewEntry::command(None, command)));
        self.handle(id, Event::Propose { group, entries: entries.collect(), deadline: None });
        tags
    }

    fn propose_one(&mut self, id: u64, command: &[u8]) -> u64 {
        self.propose(id, &[command])[0]
    }

    /// Proposes a command, and asserts that it is applied within `milliseconds`.
    #[track_caller]
    fn assert_applies(&mut self, id: u64, command: &[u8], milliseconds: u64) {
        let tag = self.propose_one(id, command);
        self.advance(milliseconds);
        assert!(matches!(self.result_of(id, tag), Some(End::Applied(..))), "{:?}", self.result_of(id, tag));
    }

    /// Proposes a command, delivers all frames that are not held, and returns the result, if any.
    fn propose_and_settle(&mut self, id: u64, command: &[u8]) -> Option<&End> {
        let tag = self.propose_one(id, command);
        self.settle();
        self.result_of(id, tag)
    }

    /// Submits a request without a deadline, and returns its ID.
    fn submit(&mut self, id: u64, request: Request) -> u64 {
        let tag = self.next_tag();
        self.submit_with_id(id, tag, request);
        tag
    }

    /// Submits a request with an explicit ID, which leaves the seeds of servers that start later unchanged.
    fn submit_with_id(&mut self, id: u64, tag: u64, request: Request) {
        self.handle(id, Event::Request { group: GROUP, request_id: RequestId(tag), request, deadline: None });
    }

    /// Submits a request with a timeout of `milliseconds`, and returns its ID.
    fn submit_with_timeout(&mut self, id: u64, request: Request, milliseconds: u64) -> u64 {
        let (tag, deadline) = (self.next_tag(), Some(self.now + Duration::from_millis(milliseconds)));
        self.handle(id, Event::Request { group: GROUP, request_id: RequestId(tag), request, deadline });
        tag
    }

    fn read(&mut self, id: u64) -> u64 {
        self.submit(id, Request::Read { consistency: Consistency::Linearizable })
    }

    /// Stops a group by simulating a state machine failure.
    fn stop_group(&mut self, id: u64, group: GroupId) {
        let report = Report::Stopped(Stop::Failed { reason: "on purpose".into() });
        self.handle(id, Event::Report { group, report });
    }

    // ---- Server state ----

    fn observed(&self, id: u64) -> Observed {
        self.servers[&id].endpoint.observe(GROUP).expect("a bootstrapped group")
    }

    fn status(&self, id: u64) -> GroupStatus {
        self.servers[&id].endpoint.group_status(GROUP).expect("the group is started")
    }

    fn bootstrapped(&self, id: u64) -> &Bootstrapped {
        self.servers[&id].endpoint.groups.active(GROUP).expect("a bootstrapped group")
    }

    fn result_of(&self, id: u64, tag: u64) -> Option<&End> {
        self.servers[&id].ends.get(&tag)
    }

    /// The commands that a server has applied.
    fn applied(&self, id: u64) -> Vec<&[u8]> {
        self.servers[&id].applied.iter().map(command_in).collect()
    }
}

/// Returns the entry's only command, or an empty slice if it does not contain one.
fn read_sessions(bytes: &[u8]) -> Box<apply::Sessions> {
    let mut reader = apply::SessionsReader::default();
    reader.push(bytes).and_then(|()| reader.finish()).expect("the sessions are intact").into()
}

fn command_in(entry: &Entry) -> &[u8] {
    let command = Commands::read(&entry.payload).and_then(|commands| commands.iter().next());
    command.map_or(&[], |command| &entry.payload[command.range])
}

impl Server {
    fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            applied: Vec::new(),
            batches: Vec::new(),
            timers: BTreeSet::new(),
            ticks: Vec::new(),
            counter: Default::default(),
            refusals: None,
            host_events: Vec::new(),
            dialed: Vec::new(),
            ends: BTreeMap::new(),
            operated: BTreeMap::new(),
            next_accepted: 1,
            executors: BTreeMap::new(),
            reports: Vec::new(),
        }
    }

    fn update_timers(&mut self, entry: &Entry, ignores_ticks: bool) {
        if entry.kind == EntryKind::Tick {
            self.ticks.push(entry.log_time);
            self.timers.retain(|at| ignores_ticks || *at > entry.log_time);
        } else if let Some(milliseconds) = command_in(entry).strip_prefix(b"timer ") {
            let milliseconds = String::from_utf8_lossy(milliseconds).parse().expect("a number");
            self.timers.insert(entry.log_time + Duration::from_millis(milliseconds));
        }
    }

    fn end(&mut self, request_id: RequestId, end: End) {
        let before = self.ends.insert(request_id.0, end);
        assert_eq!(before, None, "request {} completes only once", request_id.0);
    }
}

impl Recipient for Server {
    fn report(&mut self, report: Report) {
        self.reports.push(report);
    }

    fn entry_ended(&mut self, request_id: RequestId, ends: EntryOutcomes<'_>) {
        if ends.entry().kind == EntryKind::Effects {
            let completions = (0..ends.entry().count as usize).map(|position| ends.of(position, 0));
            return self.end(request_id, End::Evaluated(completions.collect()));
        }
        assert_eq!(ends.of(0, 0).outcome, apply::Outcome::Applied);
        self.end(request_id, End::Applied(ends.entry().index, Bytes::copy_from_slice(command_in(ends.entry()))));
    }

    fn read_ended(&mut self, request_id: RequestId, completion: Completion) {
        if let apply::Outcome::NotApplied(reason) = completion.outcome {
            self.end(request_id, End::Ended(Outcome::NotApplied(reason)));
        }
    }
}

impl Stream {
    /// The other end of the connection, if the given one is one of its ends.
    fn other_end(&self, id: u64, connection: ConnectionId) -> Option<(u64, ConnectionId)> {
        let at = self.ends.iter().position(|end| *end == (id, connection))?;
        Some(self.ends[1 - at])
    }
}
