//! Real clients and a cluster of three, whose state machines take time for each call of `apply`.

use crate::client::{self, Client, Options, Tag};
use crate::endpoint::tests::*;

const STEP: Duration = Duration::from_millis(5);

/// Something that proposes commands at a fixed rate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    /// The member whose application proposes, or `None` for a client.
    pub(super) member: Option<u64>,
    pub(super) per_second: u64,
    pub(super) timeout_ms: u64,
}

/// The numbers of commands by outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Counts {
    pub(super) applied: u64,
    pub(super) overloaded: u64,
    pub(super) failed: u64,
    pub(super) dials: u64,
}

struct Caller {
    load: Load,
    client: Client,
    /// The commands that are due, in thousandths.
    credit: u64,
    /// The member's pending requests, with their deadlines.
    requests: BTreeMap<u64, Time>,
    /// The server of each of the client's connections, and the connection's ID there.
    connections: BTreeMap<ConnectionId, (u64, ConnectionId)>,
    counts: Counts,
}

/// A call of `apply` that is in progress.
struct ApplyCall {
    began: Time,
    ends: Time,
    /// The number of the batch's commands that have been applied when the call ends.
    through: usize,
}

pub(super) struct Scene {
    pub(super) cluster: Cluster,
    pub(super) command_time: Duration,
    /// The time that each call of `apply` takes in addition to that of its commands.
    pub(super) call_time: Duration,
    pub(super) validates: bool,
    /// The servers whose state machines make no progress before this time.
    pub(super) paused_until: BTreeMap<u64, Time>,
    /// The servers that take a multiple of the time for each command.
    pub(super) slowdowns: BTreeMap<u64, u32>,
    callers: Vec<Caller>,
    calls: BTreeMap<u64, ApplyCall>,
    accepted: u64,
}

fn client_of(contacts: impl IntoIterator<Item = u64>) -> Client {
    let contacts = contacts.into_iter().map(|id| format!("c:{id}")).collect();
    Client::new(Options { cluster: cluster_id(), group: GROUP, name: None, contacts }, 1)
}

impl Scene {
    pub(super) fn new(command_ms: u64) -> Self {
        let mut cluster = Cluster::with_settings(3, |id, settings| settings.client_address = Some(format!("c:{id}")));
        cluster.defers_work = true;
        let (call_time, validates, paused_until, slowdowns, callers, calls, accepted) = Default::default();
        let command_time = Duration::from_millis(command_ms);
        Self { cluster, command_time, call_time, validates, paused_until, slowdowns, callers, calls, accepted }
    }

    pub(super) fn add(&mut self, load: Load) {
        let client = client_of(1..=3);
        let (requests, connections, counts) = Default::default();
        // The callers do not propose in lockstep.
        let credit = 617 * self.callers.len() as u64 % 1_000;
        self.callers.push(Caller { load, client, credit, requests, connections, counts });
    }

    /// Makes a client propose a command that validation rejects.
    pub(super) fn propose_invalid(&mut self, caller: usize) {
        self.callers[caller].client.propose(Tag::Submitted(0), "bad".into(), Default::default(), Time::NEVER);
    }

    /// Makes a new client connect to this member.
    pub(super) fn contact(&mut self, caller: usize, id: u64) {
        self.callers[caller].client = client_of([id]);
    }

    /// Makes a client send a linearizable query that keeps waiting.
    pub(super) fn watch(&mut self, caller: usize) {
        let deadline = self.cluster.now + Duration::from_secs(60);
        self.callers[caller].client.query(Tag::Submitted(0), "x".into(), Consistency::Linearizable, deadline, true);
    }

    /// Returns the member that a client is connected to.
    pub(super) fn server_of(&self, caller: usize) -> Option<u64> {
        self.callers[caller].client.server().map(|server| server.0)
    }

    pub(super) fn kill_leader(&mut self) {
        let leader = self.cluster.leader().expect("a leader");
        self.cluster.kill(leader);
        self.calls.remove(&leader);
    }

    /// Pauses the state machines of all members.
    pub(super) fn pause(&mut self, milliseconds: u64) {
        self.paused_until.extend((1..=3).map(|id| (id, self.cluster.now + Duration::from_millis(milliseconds))));
    }

    /// Returns what happened to each caller during this time.
    pub(super) fn run(&mut self, milliseconds: u64) -> Vec<Counts> {
        let end = self.cluster.now + Duration::from_millis(milliseconds);
        while self.cluster.now < end {
            for at in 0..self.callers.len() {
                self.propose(at);
                self.exchange(at);
            }
            self.cluster.settle();
            for id in Vec::from_iter(self.cluster.servers.keys().copied()) {
                self.run_machine(id);
            }
            self.cluster.sent_frames.clear();
            self.cluster.advance(STEP.as_millis() as u64);
        }
        self.callers.iter_mut().map(|caller| std::mem::take(&mut caller.counts)).collect()
    }

    fn propose(&mut self, at: usize) {
        let (caller, cluster) = (&mut self.callers[at], &mut self.cluster);
        let Load { member, per_second, timeout_ms } = caller.load;
        let deadline = cluster.now + Duration::from_millis(timeout_ms);
        caller.credit += per_second * STEP.as_millis() as u64;
        for _ in 0..caller.credit / 1_000 {
            match member {
                Some(id) => _ = caller.requests.insert(cluster.propose_for(id, None, b"x", timeout_ms), deadline),
                None => caller.client.propose(Tag::Submitted(0), "x".into(), Default::default(), deadline),
            }
        }
        caller.credit %= 1_000;
    }

    /// Passes data between a caller and the cluster, and counts the completions.
    fn exchange(&mut self, at: usize) {
        let (Caller { load, client, requests, connections, counts, .. }, cluster) =
            (&mut self.callers[at], &mut self.cluster);
        let now = cluster.now;
        if let Some(id) = load.member {
            for (tag, end) in std::mem::take(&mut cluster.server(id).ends) {
                let is_in_time = requests.remove(&tag).is_some_and(|deadline| now <= deadline);
                *match end {
                    End::Applied(..) if is_in_time => &mut counts.applied,
                    End::Ended(Outcome::NotApplied(NotApplied::Overloaded)) => &mut counts.overloaded,
                    _ => &mut counts.failed,
                } += 1;
            }
            return;
        }

        connections.retain(|&connection, &mut end| {
            let mut is_open = cluster.servers.contains_key(&end.0);
            for (.., bytes) in cluster.to_tests.extract_if(.., |sent| (sent.0, sent.1) == end) {
                is_open &= bytes.is_some();
                client.received(now, connection, bytes.unwrap_or_default());
            }
            if !is_open {
                client.closed(now, connection, false, "reset");
            }
            is_open
        });

        client.flush(now);
        for effect in client.take_effects() {
            match effect {
                client::Effect::Dial { connection, address, .. } => {
                    counts.dials += 1;
                    let id = address["c:".len()..].parse().expect("an ID");
                    if !cluster.servers.contains_key(&id) {
                        client.closed(now, connection, false, "refused");
                        continue;
                    }
                    self.accepted += 1;
                    let accepted = ConnectionId(ConnectionId::FIRST_CLIENT.0 + 2 * self.accepted);
                    connections.insert(connection, (id, accepted));
                    cluster.handle(id, Event::Accepted { connection: accepted, authenticated: None });
                    client.dialed(connection, None);
                }
                client::Effect::Send { connection, bytes } => {
                    client.sent(now, connection, bytes.len());
                    if let Some(&(id, connection)) = connections.get(&connection) {
                        cluster.handle(id, Event::Received { connection, bytes });
                    }
                }
                client::Effect::Close { connection } => {
                    if let Some((id, connection)) = connections.remove(&connection) {
                        cluster.handle(id, Event::Closed { connection, refused: false });
                    }
                }
            }
        }

        for (_, completion) in client.take_completions() {
            *match completion.outcome {
                apply::Outcome::Applied => &mut counts.applied,
                apply::Outcome::NotApplied(NotApplied::Overloaded) => &mut counts.overloaded,
                _ => &mut counts.failed,
            } += 1;
        }
    }

    /// Runs a state machine until it is idle or in the middle of a call.
    fn run_machine(&mut self, id: u64) {
        let now = self.cluster.now;
        if self.paused_until.get(&id).is_some_and(|until| now < *until) {
            return;
        }
        let server = self.cluster.server(id);
        let Some(mut executor) = server.executors.remove(&GROUP) else { return };

        while self.calls.get(&id).is_none_or(|call| call.ends <= now) {
            let mut applied = 0;
            if let Some(ApplyCall { began, through, .. }) = self.calls.remove(&id) {
                executor.add_apply_time(now.since(began));
                if through == executor.batch().0.len() {
                    executor.complete(TaskResult::Apply(None), server);
                    continue;
                }
                executor.applied_part(through, server);
                applied = through;
            } else {
                let result = match executor.next(now, server) {
                    None => break,
                    Some(Task::Apply) if !executor.batch().0.is_empty() => None,
                    Some(Task::Apply) => Some(TaskResult::Apply(None)),
                    Some(Task::Check) => {
                        for command in executor.candidates().iter_mut().filter(|command| command.data == "bad") {
                            command.refusal = Some(Completion::not_applied(NotApplied::Failed("bad".into())).into());
                        }
                        Some(TaskResult::Check(Ok(self.validates)))
                    }
                    Some(Task::Query { .. }) => Some(TaskResult::Wait(Bytes::new())),
                    Some(Task::Digest { .. }) => Some(TaskResult::Digest(Ok(None))),
                    Some(task) => panic!("unexpected task: {task:?}"),
                };
                if let Some(result) = result {
                    executor.complete(result, server);
                    continue;
                }
            }

            let count = executor.max_commands().min(executor.batch().0.len() - applied);
            let ends =
                now + self.call_time + self.command_time * count as u32 * self.slowdowns.get(&id).copied().unwrap_or(1);
            self.calls.insert(id, ApplyCall { began: now, ends, through: applied + count });
        }

        executor.flush(server);
        server.executors.insert(GROUP, executor);
        self.cluster.deliver_reports(id, GROUP);
    }
}
