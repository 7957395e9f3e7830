//! The event loop. Each iteration sleeps until something happens, collects all pending events, passes them to the
//! endpoint, and executes the resulting effects. Any of the server's loop threads can run it (`threads.rs`).
//!
//! Frames are sent before the log write starts, so that the followers work in parallel with this server's disk
//! (dissertation §10.2.1). Both take priority over the state machines, which the same thread calls between iterations.

mod publication;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use mio::{Events, Poll, Token};
use raft_proto::apply::{self, Completion, PendingQuery, Report, Unknown};
use raft_proto::client::{CommandOptions, OperatorAnswer};
use raft_proto::endpoint::{
    self, Abilities, Change, Consistency, Effect, Endpoint, Event, HostEvent, NotApplied, Request, RequestId,
    StartRefusal,
};
use raft_proto::types::{DiskWork, DiskWorkId, GroupId, GroupMap, NewEntry, Time, Trim};

use super::cell::GroupCell;
use super::dispatch::Queue;
use super::host::Host;
use super::input::{Input, RetryPolicy, Start, StartAnswer};
use super::linger::Linger;
use super::overlap::Overlap;
use super::poll::Poller;
use super::pool::Lanes;
use super::shared::{Shared, Stream};
use super::submission::Rejection;
use super::work::Work;
use crate::callback::call;
use crate::disk::{Disk, Written};
use crate::error::{Refused, StartError};
use crate::net::ports::Ports;
use crate::os::clock::Clock;
use crate::os::sync::lock;
use crate::requests::proposal::OpenEntry;
use crate::requests::table::{Open, OpenRequest, OpenRequests, RequestKind};

/// The waker's poll token. All other tokens belong to sockets.
pub(crate) const WAKER: Token = Token(0);

/// Executing effects can immediately produce new events, such as a completed send or a failed dial. These are fed back
/// to the endpoint within the same iteration, for at most this many rounds.
const ROUNDS: usize = 8;
/// How many bytes of application requests one iteration passes to the endpoint. Under overload most requests are
/// rejected, and rejecting them must not delay disk and peer events.
const REQUEST_BYTES: usize = 2 << 20;
/// The retry delay after the dispatcher fails to open a snapshot because no file descriptor is available.
const POSTPONED_FOR: Duration = Duration::from_millis(100);
/// A loop that has not polled its sockets for this long is considered to have stalled. It polls again before the
/// endpoint acts on timeouts, because heartbeats may have arrived in the meantime.
const HELD_UP_AFTER: Duration = Duration::from_millis(20);
/// The maximum poll timeout. The operating system stores it as a 32-bit number of milliseconds.
const MAX_SLEEP: Duration = Duration::from_secs(3600);

/// The endpoint and the resources needed to execute its effects.
pub(crate) struct EventLoop {
    endpoint: Endpoint,
    pub(super) clock: Clock,
    poll: Poll,
    polled: Events,
    pub(crate) shared: Arc<Shared>,
    pub(crate) queue: Arc<Queue>,
    pub(crate) poller: Arc<Poller>,
    /// Present if the server has a thread pool.
    lanes: Option<Lanes>,
    sockets: Ports,
    pub(super) disk: Disk,
    requests: OpenRequests,
    /// The pending operator requests of backups, by call number.
    operations: BTreeMap<u64, mpsc::Sender<OperatorAnswer>>,
    /// The number of requests received so far, used to assign request IDs.
    request_count: u64,
    /// The number of commands and other requests that the application has submitted.
    local_requests: u64,
    /// Inputs taken from the inbox but not yet passed to the endpoint.
    inputs: VecDeque<(Input, usize)>,
    /// An empty vector that is swapped with the inbox's vector.
    spare_inputs: Vec<(Input, usize)>,
    /// Bytes passed to the endpoint but not yet credited back to the inbox's budget.
    processed_bytes: usize,
    linger: Linger,
    overlap: Overlap,
    events: Vec<Event>,
    /// Work accumulated for the dispatcher.
    work: Vec<Work>,
    /// Work accumulated for groups in poll mode.
    polled_work: Vec<Work>,
    /// The number of groups in poll mode.
    polled_groups: usize,
    /// Groups with a postponed task, and when to resume each.
    postponed: Vec<(Time, GroupId)>,
    stream: Stream,
    cells: GroupMap<Arc<GroupCell>>,
    /// Groups that the endpoint is starting, with the callers waiting for the result.
    starting: Vec<(GroupId, StartAnswer)>,
    /// Stopped or deleted groups, which are removed once the endpoint has answered their last requests.
    released: Vec<GroupId>,
    /// Groups whose status needs to be published.
    changed: Vec<(GroupId, Change)>,
    /// The groups that have had a barrier which its caller might have answered itself.
    read_locally: GroupMap<Arc<GroupCell>>,
    /// The disk work among the effects that are being executed.
    disk_work: Vec<(DiskWorkId, DiskWork)>,
    /// Groups that rejected proposals because they are overloaded.
    overloaded: BTreeSet<GroupId>,
    /// Whether the queue rejected a request and the application is waiting for capacity.
    is_full: bool,
    /// When a witness next updates its published problem.
    check_witness_at: Time,
    /// Whether the previous iteration polled the sockets.
    has_polled: bool,
    /// When the sockets were last polled.
    polled_at: Time,
    has_begun: bool,
    pub(super) is_closing: bool,
}

impl EventLoop {
    /// Creates the loop for a newly opened endpoint whose initial effects have not been executed yet.
    pub(crate) fn new(
        endpoint: Endpoint,
        clock: Clock,
        poll: Poll,
        shared: Arc<Shared>,
        (queue, poller, lanes): (Arc<Queue>, Arc<Poller>, Option<Lanes>),
        sockets: Ports,
        disk: Disk,
    ) -> Self {
        for (group, placement) in endpoint.placements() {
            shared.placements.publish(group, Some(placement));
        }
        Self {
            endpoint,
            clock,
            poll,
            polled: Events::with_capacity(256),
            shared,
            queue,
            poller,
            lanes,
            sockets,
            disk,
            requests: OpenRequests::new(),
            operations: BTreeMap::new(),
            request_count: 0,
            local_requests: 0,
            inputs: VecDeque::new(),
            spare_inputs: Vec::new(),
            processed_bytes: 0,
            linger: Linger::default(),
            overlap: Overlap::default(),
            events: Vec::new(),
            work: Vec::new(),
            postponed: Vec::new(),
            polled_work: Vec::new(),
            polled_groups: 0,
            stream: Stream::default(),
            cells: GroupMap::default(),
            starting: Vec::new(),
            released: Vec::new(),
            changed: Vec::new(),
            read_locally: GroupMap::default(),
            disk_work: Vec::new(),
            overloaded: BTreeSet::new(),
            is_full: false,
            check_witness_at: Time(0),
            has_polled: false,
            polled_at: Time::NEVER,
            has_begun: false,
            is_closing: false,
        }
    }

    /// Runs one iteration.
    pub(super) fn run(&mut self) -> io::Result<()> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.publish_certificates();
            // Opening the endpoint queued disk work.
            self.run_endpoint();
            self.publish();
        }

        self.sleep()?;
        self.linger
            .wait(&self.shared.expected, &self.clock, || self.shared.inbox.queued_bytes() - self.processed_bytes);

        self.take_polled();
        self.take_inputs();
        self.run_endpoint();
        self.overlap.end_iteration(self.all_requests());
        if !self.released.is_empty() {
            for group in std::mem::take(&mut self.released) {
                self.forget(group);
            }
            self.flush_work();
        }

        self.announce_capacity();
        self.publish_iteration();
        lock(&self.shared.peers).update(&self.endpoint, &self.clock);

        self.inputs.trim();
        self.spare_inputs.trim();
        self.events.trim();
        self.work.trim();
        self.polled_work.trim();
        Ok(())
    }

    /// Runs the endpoint until its log is closed. Only disk events are processed; requests that arrive in the meantime
    /// are rejected afterward.
    pub(super) fn close_log(&mut self) -> io::Result<()> {
        self.events.clear();
        self.sockets.stop_listening();
        self.disk.stop_filling();

        while !self.endpoint.is_log_closed() {
            if let Some(write) = self.disk.log.take_write() {
                self.written(write.execute());
                self.run_endpoint();
                continue;
            }

            let timeout = if self.shared.inbox.may_sleep() { None } else { Some(Duration::ZERO) };
            let result = self.poll.poll(&mut self.polled, timeout);
            self.shared.inbox.awake();
            result.or_else(|error| if error.kind() == io::ErrorKind::Interrupted { Ok(()) } else { Err(error) })?;

            self.shared.inbox.take(&mut self.spare_inputs, std::mem::take(&mut self.processed_bytes));
            for (input, cost_bytes) in std::mem::take(&mut self.spare_inputs) {
                match input {
                    Input::Disk(_) | Input::Written(_) => self.take_input(input),
                    other => self.inputs.push_back((other, cost_bytes)),
                }
            }
            self.run_endpoint();
        }
        Ok(())
    }

    fn sleep(&mut self) -> io::Result<()> {
        // Skip the poll so that requests, and a follower's acknowledgment of a write, go out immediately. The next
        // iteration will poll the sockets.
        let has_reply = !self.events.is_empty() && !self.endpoint.leads_any_group();
        let is_urgent = has_reply || !self.shared.inbox.may_sleep();
        if is_urgent && std::mem::replace(&mut self.has_polled, false) {
            self.polled.clear();
            return Ok(());
        }

        // A write is due if this thread has taken the loop over from one that is busy in a callback.
        let has_work = !self.events.is_empty() || !self.inputs.is_empty() || self.disk.log.is_due();
        let is_busy = is_urgent || has_work || self.sockets.is_busy();
        self.has_polled = true;
        let result = self.poll_sockets(if is_busy { Time(0) } else { self.deadline() });
        self.shared.inbox.awake();
        result
    }

    fn deadline(&self) -> Time {
        let postponed = self.postponed.iter().map(|(at, _)| *at).min().unwrap_or(Time::NEVER);
        self.endpoint.deadline().min(self.sockets.deadline()).min(postponed)
    }

    /// Collects the ready sockets, waiting until `deadline` for one to become ready.
    fn poll_sockets(&mut self, deadline: Time) -> io::Result<()> {
        let now = self.clock.now();
        let timeout = deadline.since(now).min(MAX_SLEEP);
        match self.poll.poll(&mut self.polled, Some(timeout)) {
            Ok(()) if timeout.is_zero() => self.polled_at = now,
            Ok(()) => self.polled_at = self.clock.now().min(now + timeout),
            // This also happens when a suspended process resumes.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn take_polled(&mut self) {
        let now = self.clock.now();
        for polled in &self.polled {
            self.sockets.ready(now, polled, &mut self.events);
        }
        while let Some(due) = self.postponed.iter().position(|(at, _)| *at <= now) {
            let (_, group) = self.postponed.swap_remove(due);
            self.work_of(group).push(Work::Resume { group });
        }
        self.sockets.tick(now, &mut self.events);
        self.sockets.read(now, |id| self.endpoint.can_wait(id), &mut self.events);
    }

    fn take_inputs(&mut self) {
        self.shared.inbox.take(&mut self.spare_inputs, std::mem::take(&mut self.processed_bytes));

        // Handle reports from the server's own threads first, because they free resources that application requests are
        // waiting for.
        let mut reports = std::mem::take(&mut self.spare_inputs);
        let is_request = |(input, cost_bytes): &mut (Input, usize)| {
            *cost_bytes > 0 || matches!(input, Input::ReleaseSession { .. } | Input::Released(_))
        };
        self.inputs.extend(reports.extract_if(.., is_request));
        for (report, _) in reports.drain(..) {
            self.take_input(report);
        }
        self.spare_inputs = reports;

        while self.processed_bytes < REQUEST_BYTES
            && let Some((request, cost_bytes)) = self.inputs.pop_front()
        {
            self.processed_bytes += cost_bytes;
            self.take_input(request);
        }
    }

    fn take_input(&mut self, input: Input) {
        match input {
            Input::Propose { group, entries: open, retry } => {
                let at = self.clock.now();
                let commands = open.iter().map(|entry| entry.responders.len()).sum();
                self.local_requests += commands as u64;
                if let Some(cell) = self.cells.get(&group) {
                    cell.counters.proposed(commands);
                }
                let mut entries = Vec::with_capacity(open.len());
                for OpenEntry { commands, responders, options: CommandOptions { min_version, is_urgent } } in open {
                    let entry = NewEntry { min_version, is_urgent, ..NewEntry::commands(commands) };
                    entries.push((self.open(Open::Entry { group, responders: Box::new(responders), at }), entry));
                }
                self.events.push(match retry {
                    RetryPolicy::Once => Event::Propose { group, entries, deadline: None },
                    RetryPolicy::Until(deadline) => Event::Propose { group, entries, deadline: Some(deadline) },
                    RetryPolicy::InSession(session, deadline) => {
                        Event::ProposeInSession { group, session, entries, deadline }
                    }
                });
            }
            Input::ReleaseSession { group, session } => self.events.push(Event::ReleaseSession { group, session }),
            Input::Request { open, request, deadline } => self.request(open, request, deadline),
            Input::Requests(requests) => {
                for (open, request, deadline) in requests {
                    self.request(open, request, deadline);
                }
            }
            Input::Returned(request_id, open) => {
                self.events.push(Event::Report { group: open.group(), report: Report::SessionExpired { request_id } });
                self.requests.insert(request_id, open);
            }
            Input::Operate(group, request, answer) => {
                self.request_count += 1;
                self.operations.insert(self.request_count, answer);
                self.events.push(Event::Operate { call: self.request_count, group, request });
            }
            Input::Start(start) => self.start(*start),
            Input::Released(group) => self.released.push(group),
            Input::Configure(settings) => {
                self.sockets.configure(&settings);
                // Apply the settings before the calls that this iteration has read, in case they revoke a client.
                let earlier = self.events.iter().take_while(|event| matches!(event, Event::Configure(_))).count();
                self.events.insert(earlier, Event::Configure(settings));
            }
            Input::Event(event) => self.events.push(event),
            Input::Written(written) => self.written(written),
            Input::Disk((id, result)) => self.events.push(Event::Disk { id, result }),
            Input::Postponed(group) => self.postponed.push((self.clock.now() + POSTPONED_FOR, group)),
            Input::Resolved(resolved) => self.sockets.servers.resolved(resolved, &mut self.events),
            Input::Credentials(port, update) => {
                self.sockets.update(port, update, &mut self.events);
                self.publish_certificates();
            }
            Input::InternalError(message) => panic!("{message}"),
            Input::Full => self.is_full = true,
            Input::Close => {
                self.events.push(Event::Close);
                self.is_closing = true;
            }
        }
    }

    /// The number of requests so far from the application, clients and peers.
    fn all_requests(&self) -> u64 {
        self.local_requests + self.endpoint.remote_requests()
    }

    /// Records that a log write of this many bytes begins. Returns whether requests are likely to arrive during it.
    pub(super) fn begin_write(&mut self, bytes: usize) -> bool {
        self.overlap.begin_write(bytes, self.all_requests())
    }

    /// Handles a completed log write.
    pub(super) fn written(&mut self, written: Written) {
        self.overlap.end_write();
        let (id, result) = self.disk.log.written(written);
        self.events.push(Event::Disk { id, result });
    }

    /// Registers a pending request and assigns its ID.
    fn open(&mut self, open: Open) -> RequestId {
        self.request_count += 1;
        self.requests.insert(RequestId(self.request_count), open);
        RequestId(self.request_count)
    }

    fn request(&mut self, open: OpenRequest, request: Request, deadline: Time) {
        self.local_requests += 1;
        let is_barrier = matches!(open.kind, RequestKind::Read);
        if is_barrier
            && matches!(request, Request::Read { consistency } if consistency != Consistency::Linearizable)
            && let Some(cell) = self.cells.get(&open.group)
        {
            self.read_locally.insert(cell.id, cell.clone());
        }
        let (group, request_id) = (open.group, self.open(Open::Request(open)));
        self.events.push(Event::Request { group, request_id, request, deadline: Some(deadline) });
    }

    /// Queues work for a group's executor, together with the pending requests that it covers. Requests that session
    /// objects issue internally have no caller.
    fn queue_for_executor(&mut self, group: GroupId, mut work: apply::Work) {
        let mut take = |request_id| self.requests.remove_entry(request_id);
        let requests: Vec<_> = match &work {
            apply::Work::Apply { proposed, .. } => {
                let mut requests = Vec::with_capacity(proposed.len());
                requests.extend(proposed.iter().filter_map(|entry| take(&entry.request_id)));
                requests
            }
            apply::Work::Read { request_id, .. } => take(request_id).into_iter().collect(),
            _ => Vec::new(),
        };

        if let (&apply::Work::Read { request_id, after }, [(_, Open::Request(open))]) = (&work, &requests[..])
            && let RequestKind::Query(query) = &open.kind
        {
            let queries = vec![PendingQuery::local(request_id, Some(query.0.clone()), query.1, open.deadline)];
            work = apply::Work::Query { after, queries };
        }

        for (_, open) in &requests {
            open.leave_endpoint();
            if let (Open::Entry { responders, at, .. }, Some(cell)) = (open, self.cells.get(&group)) {
                cell.counters.commit.add(self.clock.now().since(*at), responders.len());
            }
        }
        self.work_of(group).push(Work::Execute { group, work, requests });
    }

    /// Returns the list in which a group's work accumulates.
    fn work_of(&mut self, group: GroupId) -> &mut Vec<Work> {
        let is_polled = self.cells.get(&group).is_some_and(|cell| cell.is_polled);
        if is_polled { &mut self.polled_work } else { &mut self.work }
    }

    fn start(&mut self, start: Start) {
        let Start { group, host, state, mode, backup, answer } = start;
        let is_deleted = self.endpoint.is_deleted(group);
        if is_deleted || self.cells.get(&group).is_some() {
            let _ = call(|| drop(host));
            let error = if is_deleted { StartError::Deleted(group) } else { StartError::AlreadyStarted(group) };
            return answer.complete(Err(error));
        }

        // Read the limit under this lock so that the new cell cannot miss a concurrent change.
        let mut groups = lock(&self.shared.groups);
        let is_polled = matches!(host, Host::Polls(_));
        let cell = Arc::new(GroupCell::new(group, is_polled, state.evaluates, self.shared.inbox.limit_bytes()));
        groups.insert(group, cell.clone());
        drop(groups);

        self.polled_groups += usize::from(cell.is_polled);
        self.cells.insert(group, cell.clone());
        self.work_of(group).push(Work::Start { cell, host, state, backup });
        let abilities = Abilities { versions: state.versions, evaluates: state.evaluates };
        self.events.push(Event::StartGroup { group, mode, applied: state.applied_revision, abilities });
        self.starting.push((group, answer));
    }

    /// Passes all pending events to the endpoint and executes its effects.
    fn run_endpoint(&mut self) {
        let (at, time) = self.clock.wall();
        self.endpoint.set_wall_clock(at, time);

        for round in 0..ROUNDS {
            let mut now = if round == 0 { at } else { self.clock.now() };
            // A polling error can be ignored here, because the next iteration will hit it too.
            let was_held_up = now.since(self.polled_at) > HELD_UP_AFTER && !self.is_closing;
            if was_held_up && self.poll_sockets(Time(0)).is_ok() {
                self.take_polled();
                now = self.clock.now();
            }

            for event in self.events.drain(..) {
                self.endpoint.handle(now, event);
            }
            self.endpoint.flush(now);
            self.publish_local_reads();

            let mut effects = self.endpoint.take_effects();
            let is_over = round > 0 && effects.is_empty() && !was_held_up;
            if !is_over {
                self.execute(&mut effects);
            }
            self.endpoint.reuse_effects(effects);
            if is_over || self.events.is_empty() {
                break;
            }
        }
    }

    fn execute(&mut self, effects: &mut Vec<Effect>) {
        // Publish the status before notifying.
        if effects.iter().any(|effect| matches!(effect, Effect::Complete { .. } | Effect::HostEvent(_))) {
            self.publish();
        }

        for effect in effects.drain(..) {
            match effect {
                Effect::Disk { id, work } => self.disk_work.push((id, work)),
                Effect::Dial { connection, address, is_of_unknown_peer, is_retry } => {
                    self.sockets.servers.dial(connection, address, is_of_unknown_peer, is_retry, &mut self.events);
                }
                Effect::Send { connection, frame } => self.sockets.of(connection).send(connection, frame),
                Effect::Close { connection } => self.sockets.of(connection).close(connection),
                Effect::Execute { group, work } => self.queue_for_executor(group, work),
                Effect::Complete { group, request_ids, outcome } => {
                    if outcome == endpoint::Outcome::NotApplied(NotApplied::Overloaded) {
                        self.note_overload(group, &request_ids);
                    }
                    let completion = Completion::from(outcome);
                    for request_id in request_ids {
                        let open = self.requests.remove(&request_id).expect("a request completes only once");
                        open.answer(&completion, self.stream.of(group));
                    }
                }
                Effect::Started { group, result } => self.started(group, result),
                Effect::Ended { group, status, is_deleted } => {
                    let Some(cell) = self.cells.get(&group) else { continue };
                    cell.publish(|published| *published = *status);
                    _ = cell.gate.set(if is_deleted { Rejection::Deleted } else { Rejection::Stopped });
                    self.shared.placements.hold(cell.clone());
                    self.work_of(group).push(Work::Close { group });
                }
                Effect::Placed { group } => self.publish_placement(group),
                Effect::Ask { request_id, group, question } => {
                    let answer = Box::new(super::admin::answer(&self.shared, group, question));
                    // A change of settings is in the inbox, and must be applied before it is acknowledged.
                    self.shared.inbox.report(Input::Event(Event::Answered { request_id, answer }));
                }
                Effect::Operated { call, answer } => _ = self.operations.remove(&call).map(|to| to.send(*answer).ok()),
                Effect::HostEvent(host_event) => self.notify(host_event),
            }
        }

        if !self.cells.is_empty() || self.endpoint.is_witness() {
            // Until a group starts, there is no state machine to receive these events.
            for host_event in self.sockets.take_host_events() {
                self.notify(host_event);
            }
        }

        self.sockets.write(self.clock.now(), &mut self.events);
        for (id, work) in self.disk_work.drain(..) {
            self.disk.submit(id, work);
        }
        self.flush_work();
    }

    fn note_overload(&mut self, group: GroupId, request_ids: &[RequestId]) {
        self.overloaded.insert(group);
        for request_id in request_ids {
            if let (Some(Open::Entry { responders, .. }), Some(cell)) =
                (self.requests.get(request_id), self.cells.get(&group))
            {
                cell.counters.overloaded(responders.len());
            }
        }
    }

    /// Records an event and queues it for the application.
    fn notify(&mut self, host_event: HostEvent) {
        self.shared.record(&host_event);
        match host_event.group() {
            Some(group) => self.work_of(group).push(Work::Event(host_event)),
            None => {
                if self.polled_groups > 0 {
                    self.polled_work.push(Work::Event(host_event.clone()));
                }
                self.work.push(Work::Event(host_event));
            }
        }
    }

    /// Notifies the application when capacity becomes available after requests were rejected.
    fn announce_capacity(&mut self) {
        if !self.is_full && self.overloaded.is_empty() {
            return;
        }

        let was_overloaded = !self.overloaded.is_empty();
        self.overloaded.retain(|&group| !self.endpoint.is_writable(group));
        if !self.overloaded.is_empty() {
            return;
        }

        let is_relieved = self.shared.end_shortages();
        self.is_full = self.shared.is_short();
        if is_relieved || was_overloaded {
            self.notify(HostEvent::Writable);
            self.flush_work();
        }
    }

    /// Hands the accumulated work to the dispatchers.
    fn flush_work(&mut self) {
        // Completing a blocking call leaves an empty batch.
        for (group, completions) in self.stream.take().into_iter().filter(|(_, batch)| !batch.is_empty()) {
            self.shared.will_deliver(completions.len());
            self.work_of(group).push(Work::Complete { group, completions });
        }
        if let Some(lanes) = &mut self.lanes {
            lanes.distribute(&mut self.work);
        }
        if !self.work.is_empty() {
            self.queue.push(self.work.drain(..));
        }
        if !self.polled_work.is_empty() {
            self.poller.push(self.polled_work.drain(..));
        }
    }

    /// Handles the result of starting a group.
    fn started(&mut self, group: GroupId, result: Result<(), StartRefusal>) {
        let Some(index) = self.starting.iter().position(|(id, _)| *id == group) else { return };
        let (_, answer) = self.starting.swap_remove(index);

        match result {
            Ok(()) => {
                // The caller is about to receive a handle and may read the status immediately.
                self.publish();
                self.publish_placement(group);
                answer.complete(self.cells.get(&group).cloned().ok_or(Refused::Closed.into()));
            }
            Err(refusal) => {
                self.forget(group);
                answer.complete(Err(match refusal {
                    StartRefusal::Deleted => StartError::Deleted(group),
                    other => StartError::Stopped { group, reason: other.to_string() },
                }));
            }
        }
    }

    /// Removes a group that was stopped or deleted, or that failed to start.
    fn forget(&mut self, group: GroupId) {
        self.work_of(group).push(Work::Forget { group });
        self.polled_groups -= usize::from(self.cells.get(&group).is_some_and(|cell| cell.is_polled));
        self.cells.remove(&group);
        self.read_locally.remove(&group);
        self.publish_placement(group);
        self.postponed.retain(|(_, id)| *id != group);
        lock(&self.shared.groups).remove(&group);
    }

    /// Completes all pending requests after the server has closed, or has failed for the reason in `stopped`. Every
    /// request completes exactly once, even if the endpoint failed.
    pub(super) fn finish(&mut self, stopped: Option<&str>) {
        let (rejection, refused, reason, not_applied) = match stopped {
            None => (Rejection::Closed, Refused::Closed, Unknown::Closed, NotApplied::Closed),
            Some(_) => (Rejection::Stopped, Refused::Stopped, Unknown::Stopped, NotApplied::Stopped),
        };
        let not_applied = Completion::not_applied(not_applied);
        self.read_locally.values().for_each(|cell| cell.applied.permit(endpoint::LocalReads::Closed));
        if let Some(reason) = stopped {
            self.shared.publish_stop(reason);
            for cell in self.cells.values() {
                cell.publish(|status| status.stop(reason));
            }
        }

        let left = self.shared.inbox.end(rejection);
        let inputs: Vec<Input> = self.inputs.drain(..).map(|(input, _)| input).chain(left).collect();
        for (group, answer) in std::mem::take(&mut self.starting) {
            self.forget(group);
            answer.complete(Err(refused.clone().into()));
        }
        for input in inputs {
            self.refuse(input, &refused, &not_applied);
        }

        self.operations.clear();
        let unknown = Completion::unknown(reason);
        for open in std::mem::take(&mut self.requests).into_values() {
            let is_read = matches!(&open, Open::Request(request) if !matches!(request.kind, RequestKind::Operation));
            let stream = self.stream.of(open.group());
            open.answer(if is_read { &not_applied } else { &unknown }, stream);
        }

        if let Some(reason) = stopped {
            self.notify(HostEvent::ServerStopped { reason: reason.to_owned() });
        }
        self.flush_work();
    }

    /// Rejects a request that never reached the endpoint and therefore was definitely not applied.
    fn refuse(&mut self, input: Input, refused: &Refused, not_applied: &Completion) {
        match input {
            Input::Propose { group, entries, .. } => {
                for OpenEntry { responders, .. } in entries {
                    responders.end(self.stream.of(group), not_applied);
                }
            }
            Input::Request { open, .. } => open.responder.answer(not_applied.clone(), self.stream.of(open.group)),
            Input::Requests(requests) => {
                for (open, ..) in requests {
                    open.responder.answer(not_applied.clone(), self.stream.of(open.group));
                }
            }
            Input::Returned(_, open) => {
                let stream = self.stream.of(open.group());
                open.answer(&Completion::unknown(Unknown::SessionExpired), stream);
            }
            Input::Start(start) => {
                let Start { host, answer, .. } = *start;
                let _ = call(|| drop(host));
                answer.complete(Err(refused.clone().into()));
            }
            _ => (),
        }
    }
}
