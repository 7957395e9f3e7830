//! Remote clients, which are not group members. They run the real [`Client`] and connect to the servers' client ports.
//!
//! Their commands are labeled (see `checkers/exactly_once.rs`), and their commands and reads share a history with those
//! of the embedding applications. This module also checks that:
//!
//! - every call completes exactly once, by its deadline;
//! - a command reaches the state machine with its client's name, and never reaches it if validation rejects it;
//! - a change wakes the queries that are waiting for it;
//! - the revisions of a client's commands only increase, even across a recovery;
//! - once the servers have converged, every client is served, after which the servers hold no client resources.

mod greedy;
mod overload;
mod streams;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::apply::{Candidate, Command, Completion, Executor, Outcome, PendingQuery, StateAt, Task, TaskResult};
use raft_proto::client::{Client, Effect, Options, Tag, WAIT_GRACE};
use raft_proto::endpoint::Event;
use raft_proto::types::{ClientName, ConnectionId, Consistency, NotApplied, Revision, Time, Unknown};

pub(crate) use self::greedy::GreedyClients;
pub(crate) use self::overload::{CommandCost, Overload};
use self::streams::Streams;
use super::host::{State, has_expected_outcome};
use super::{Checked, Phase, Scheduled, World, group_id, requests};
use crate::calls::OWN_BYTES;
use crate::checkers::exactly_once::Label;
use crate::checkers::history::{Ended, Request};
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Arguments, Extension, Key, Notice, Output};
use crate::exemptions::Exemption;
use crate::network::Place;
use crate::random::Rng;

/// Call timeouts, in milliseconds.
const TIMEOUTS_MS: [u64; 4] = [30, 500, 3_000, 8_000];
/// The call timeout after the servers have converged. It allows for the client contacting members of an earlier lineage
/// first.
const LAST_TIMEOUT: Duration = Duration::from_secs(40);
/// The lowest valid `max_client_bytes`.
const SMALL_CLIENT_BYTES: usize = 64 << 10;
/// The first object number in client labels, above the range used by session objects.
const FIRST_OBJECT: u64 = 1 << 40;
/// The placeholder server under which the history records client calls.
const NO_SERVER: usize = usize::MAX;

/// A scheduled event for remote clients.
#[derive(Debug)]
pub(crate) enum Due {
    /// A random client makes a call or suffers a fault.
    Act,
    Wake {
        client: usize,
    },
    Dial {
        client: usize,
        connection: ConnectionId,
        server: usize,
    },
    Deliver {
        id: ConnectionId,
        direction: usize,
    },
    ClosedAtServer(Place),
}

/// A client process.
struct Remote {
    client: Client,
    group: usize,
    /// The server whose machine the client runs on.
    machine: usize,
    /// The number of servers that existed when the client started, all of which are its contacts.
    contact_count: usize,
    /// The server from which the client last received data.
    answering: usize,
    wake_at: Time,
    /// Pending calls, by tag.
    calls: BTreeMap<u64, Call>,
    /// The tag and revision of the latest command that the client knows was applied.
    latest: Option<(u64, Revision)>,
    /// The number of commands that were applied within their timeout.
    applied: u64,
    is_closed: bool,
    /// The number of calls made since the servers converged, and whether any was served.
    last_calls: (u8, bool),
}

#[derive(Clone, Copy, Debug)]
struct Call {
    is_command: bool,
    latest_end: Time,
    /// The number of recoveries that preceded the call.
    recoveries: u64,
}

pub(crate) const REMOTE: Key<RemoteClients> = Key::new();

/// All remote clients of a run.
pub(crate) struct RemoteClients {
    /// The number of concurrent clients, which is 0 in runs without them.
    pub(crate) count: usize,
    rng: Rng,
    /// The servers' limits on client connections and client bytes.
    limits: (usize, usize),
    /// Whether the applications validate commands.
    has_check: bool,
    clients: Vec<Remote>,
    streams: Streams,
    accepted: u64,
    /// When the last client was closed.
    closed_at: Time,
    recoveries: u64,
}

impl RemoteClients {
    pub(crate) fn new(mut rng: Rng, is_enabled: bool) -> Self {
        let count = if is_enabled { rng.usize(1..=3) } else { 0 };
        let limits = match rng.u8(..4) {
            0 => (rng.usize(1..=2), SMALL_CLIENT_BYTES),
            1 => (100, SMALL_CLIENT_BYTES),
            _ => (100, 64 << 20),
        };
        let (has_check, (clients, streams, accepted, closed_at, recoveries)) = (rng.bool(), Default::default());
        Self { count, rng, limits, has_check, clients, streams, accepted, closed_at, recoveries }
    }

    /// Returns the server-side ID for a new connection.
    fn next_connection(&mut self) -> ConnectionId {
        self.accepted += 1;
        ConnectionId(ConnectionId::FIRST_CLIENT.0 + 2 * self.accepted)
    }
}

impl Extension for RemoteClients {
    /// Enables the client port.
    fn configure(&mut self, _: &mut World, server: usize, Arguments { settings, .. }: &mut Arguments) {
        if self.count > 0 && !settings.is_witness {
            settings.client_address = Some(format!("c{server}:1"));
            (settings.max_client_connections, settings.max_client_bytes) = self.limits;
        }
    }

    fn run_task(
        &mut self,
        world: &mut World,
        (server, group): (usize, usize),
        task: &Task,
        executor: &mut Executor,
    ) -> Checked<Option<TaskResult>> {
        match *task {
            Task::Query { at } => answer_query(world, server, group, executor.query(), at).map(Some),
            Task::Check => Ok(Some(self.check_commands(world, executor.candidates()))),
            _ => Ok(None),
        }
    }

    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        match *notice {
            Notice::SentToClient { connection, bytes } => {
                self.put(world, connection, streams::TO_CLIENT, bytes.cloned())
            }
            Notice::ProcessEnded { is_silent } => self.end_client_streams(world, server, is_silent),
            Notice::Recovered { .. } => self.recoveries += 1,
            _ => {}
        }
    }

    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match *output {
            Output::Iteration { .. } if self.count > 0 && self.limits.1 == SMALL_CLIENT_BYTES => {
                greedy::check_memory(world, server)
            }
            Output::Command(command) => self.check_client_of(command),
            _ => Ok(()),
        }
    }
}

/// The name of a client. Several client processes share each name.
fn name_of(object: u64) -> ClientName {
    ClientName::new(&format!("client-{}", object % 2)).expect("the client name is valid")
}

/// Whether validation always rejects this command.
fn is_forbidden(label: Label) -> bool {
    label.tag % 16 == 5
}

fn broken(rule: &'static str, what: String) -> Checked {
    Err(Violation::new(rule, what))
}

pub(crate) fn scheduled(due: Due) -> Scheduled {
    Scheduled::action(|world| remote_step(world, due))
}

fn remote_step(world: &mut World, due: Due) -> Checked {
    match due {
        Due::Act if world.phase != Phase::Faults => Ok(()),
        Due::Act => match requests::remaining_client_pause(world) {
            Some(left) => {
                world.queue.after(left, scheduled(Due::Act));
                Ok(())
            }
            None => remote_acts(world),
        },
        Due::Wake { client } if world.extensions[REMOTE].clients[client].wake_at > world.queue.now() => Ok(()),
        Due::Wake { client } => {
            world.extensions[REMOTE].clients[client].wake_at = Time::NEVER;
            with_client(world, client, |_, _| {})
        }
        Due::Dial { client, connection, server } => streams::client_dial_arrives(world, client, connection, server),
        Due::Deliver { id, direction } => streams::deliver(world, id, direction),
        Due::ClosedAtServer(Place { server, epoch, connection }) if world.process(server, epoch).is_some() => {
            world.feed(server, Event::Closed { connection, refused: false })
        }
        Due::ClosedAtServer(_) => Ok(()),
    }
}

fn running_clients(world: &World) -> Vec<usize> {
    (0..world.extensions[REMOTE].clients.len()).filter(|at| !world.extensions[REMOTE].clients[*at].is_closed).collect()
}

fn remote_acts(world: &mut World) -> Checked {
    let mean = u64::try_from(world.profile.request_interval.as_micros()).unwrap_or(u64::MAX);
    let delay = Duration::from_micros(world.extensions[REMOTE].rng.u64(..mean * 6));
    world.queue.after(delay, scheduled(Due::Act));

    let running = running_clients(world);
    if running.len() < world.extensions[REMOTE].count {
        return start_client(world);
    }

    let RemoteClients { rng, streams, clients, .. } = &mut world.extensions[REMOTE];
    let (client, timeout) = (running[rng.usize(..running.len())], TIMEOUTS_MS[rng.usize(..TIMEOUTS_MS.len())]);
    let (timeout, count) = (Duration::from_millis(timeout), rng.usize(1..=4));
    match rng.u8(..64) {
        0 => close_client(world, client),
        1..3 => rng.choice(streams.keys().copied()).map_or(Ok(()), |id| streams::break_client_stream(world, id)),
        3..5 => {
            let tag = rng.choice(clients[client].calls.keys().copied());
            tag.map_or(Ok(()), |tag| with_client(world, client, |it, _| it.cancel(Tag::Submitted(tag))))
        }
        5..24 => client_queries(world, client, timeout),
        _ => (0..count).try_for_each(|_| client_proposes(world, client, timeout)),
    }
}

fn start_client(world: &mut World) -> Checked {
    let (at, rng) = (world.extensions[REMOTE].clients.len(), &mut world.extensions[REMOTE].rng);
    let (group, machine) = (rng.usize(..world.profile.groups), rng.usize(..world.profile.servers));
    // Any server may end up as the group's only survivor.
    let mut contacts: Vec<_> = (0..world.servers.len()).map(|server| format!("c{server}:1")).collect();
    rng.shuffle(&mut contacts);
    let name = Some(name_of(FIRST_OBJECT + at as u64));
    let client =
        Client::new(Options { cluster: World::me(0).cluster, group: group_id(group), name, contacts }, rng.u64(..));

    let (answering, calls, latest, applied, is_closed, last_calls) = Default::default();
    let wake_at = Time::NEVER;
    world.extensions[REMOTE].clients.push(Remote {
        client,
        group,
        machine,
        contact_count: world.servers.len(),
        answering,
        wake_at,
        calls,
        latest,
        applied,
        is_closed,
        last_calls,
    });
    with_client(world, at, |_, _| {})
}

fn close_client(world: &mut World, client: usize) -> Checked {
    world.extensions[REMOTE].closed_at = world.queue.now();
    world.extensions[REMOTE].clients[client].is_closed = true;
    with_client(world, client, |it, _| it.close())?;
    let open = world.extensions[REMOTE].clients[client].calls.keys().next();
    open.map_or(Ok(()), |tag| {
        broken("every client call completes by its deadline", format!("tag {tag} outlives its client"))
    })
}

fn begin_call(world: &mut World, client: usize, request: Request, latest_end: Time) -> u64 {
    let RemoteClients { clients, recoveries, .. } = &mut world.extensions[REMOTE];
    let remote = &mut clients[client];
    let tag = world.history.begin(remote.group, NO_SERVER, 0, request);
    let is_command = request == Request::InSessionObject;
    remote.calls.insert(tag, Call { is_command, latest_end, recoveries: *recoveries });
    tag
}

fn client_proposes(world: &mut World, client: usize, timeout: Duration) -> Checked {
    let (group, deadline) = (world.extensions[REMOTE].clients[client].group, world.queue.now() + timeout);
    let tag = begin_call(world, client, Request::InSessionObject, deadline);
    let (mut data, command, _) = world.command(group, None, OWN_BYTES);
    data.extend(Label { tag, object: FIRST_OBJECT + client as u64 }.to_bytes());
    world.exactly_once[group].proposes(data.clone());
    world.operations[group].record_proposal(tag, command, true);
    with_client(world, client, |it, _| it.propose(Tag::Submitted(tag), data.into(), Default::default(), deadline))
}

/// Queries a key. A waiting query also specifies a value, and is answered once the key has a different value.
fn client_queries(world: &mut World, client: usize, timeout: Duration) -> Checked {
    let (group, deadline, waits) = (
        world.extensions[REMOTE].clients[client].group,
        world.queue.now() + timeout,
        world.extensions[REMOTE].rng.bool(),
    );
    let (floor, operations) = (world.history.acknowledged(group), &world.operations[group]);
    let key = operations.key_of_read(world.history.next_tag());
    let host = world.leaders[group].and_then(|leader| Some(&world.servers[leader].process.as_ref()?.hosts[group]));
    let known = host.and_then(|host| host.state.value(key)).filter(|_| waits);

    let (consistency, request) = match world.extensions[REMOTE].rng.u8(..4) {
        0 => (Consistency::Stale, Request::ReadAtLeast { floor: 0 }),
        1 => (Consistency::AtLeast(floor), Request::ReadAtLeast { floor }),
        _ => (Consistency::Linearizable, Request::ReadLinearizable { floor }),
    };
    let tag = begin_call(world, client, request, if waits { deadline + WAIT_GRACE } else { deadline });
    if consistency == Consistency::Linearizable {
        world.operations[group].reads(tag, key);
    }

    // Some queries are larger than a connection's reserve.
    let rng = &mut world.extensions[REMOTE].rng;
    let padding = vec![0; if rng.u8(..16) == 0 { rng.usize(..30_000) } else { 0 }];
    let request = encode_query(key, known, padding.into(), 0);
    with_client(world, client, |it, _| it.query(Tag::Submitted(tag), request, consistency, deadline, waits))
}

/// Passes an event to a client, then processes the resulting effects and completions.
fn with_client(world: &mut World, at: usize, event: impl FnOnce(&mut Client, Time)) -> Checked {
    let (now, client) = (world.queue.now(), &mut world.extensions[REMOTE].clients[at].client);
    event(client, now);
    client.flush(now);

    let (effects, ended, deadline) =
        (client.take_effects(), Vec::from_iter(client.take_completions()), client.deadline());
    for effect in effects {
        match effect {
            Effect::Dial { connection, address, .. } => streams::client_dials(world, at, connection, &address),
            Effect::Send { connection, bytes } => streams::client_sends(world, at, connection, Some(bytes)),
            Effect::Close { connection } => streams::client_sends(world, at, connection, None),
        }
    }
    for (tag, completion) in ended {
        let Tag::Submitted(tag) = tag else { unreachable!("the simulator makes no blocking calls") };
        call_ends(world, at, tag, &completion)?;
    }

    let remote = &mut world.extensions[REMOTE].clients[at];
    if let Some((tag, _)) = remote.calls.iter().find(|(_, call)| call.latest_end < deadline.max(now)) {
        return broken(
            "every client call completes by its deadline",
            format!("tag {tag} is due, but the client sleeps until {deadline:?}"),
        );
    }
    if deadline <= now {
        return broken("an idle client sleeps", format!("{:?}", remote.client));
    }

    if deadline < remote.wake_at {
        remote.wake_at = deadline;
        world.queue.at(deadline, scheduled(Due::Wake { client: at }));
    }
    Ok(())
}

fn call_ends(world: &mut World, at: usize, tag: u64, completion: &Completion) -> Checked {
    let recoveries = world.extensions[REMOTE].recoveries;
    let remote = &mut world.extensions[REMOTE].clients[at];
    let Some(call) = remote.calls.remove(&tag) else {
        return broken("every request completes exactly once", format!("tag {tag}"));
    };

    let (group, answering, revision) = (remote.group, remote.answering, completion.revision);
    let is_applied = matches!(completion.outcome, Outcome::Applied | Outcome::Rejected { .. }) && revision > 0;
    if is_applied {
        remote.applied += 1;
        let (before, latest) = (remote.latest, &mut remote.latest);
        *latest = before.max(Some((tag, revision)));
        if before.is_some_and(|before| (tag > before.0) != (revision > before.1)) {
            return broken(
                "the revisions of a client's commands only increase",
                format!("tag {tag} has {revision}, after {before:?}"),
            );
        }
    }

    // A recovery may decrease revisions, in which case the client must reject the group.
    let is_denied = matches!(completion.outcome, Outcome::NotApplied(NotApplied::Denied(_))) && recoveries > 0;
    remote.last_calls.1 |= remote.last_calls.0 > 0 && (is_applied || is_denied);
    world.comment(answering, format_args!("client {at}: tag {tag} completed as {:?}", completion.outcome));
    count_call(world, call, completion);

    // The histories do not cover responses from an earlier lineage.
    let is_current = call.recoveries == recoveries && world.invariants[group].takes_part(answering);
    let ended = match completion.outcome {
        Outcome::NotApplied(_) | Outcome::Rejected { .. } if !is_applied => Ended::NotApplied,
        Outcome::Applied | Outcome::Rejected { .. } | Outcome::Answered if is_current => Ended::Applied(revision),
        _ => Ended::Unknown,
    };

    match ended {
        Ended::NotApplied => {
            world.operations[group].not_applied(tag);
            world.exactly_once[group].refused(tag)?;
        }
        Ended::Applied(_) if call.is_command && !has_expected_outcome(completion) => {
            return broken("a completion carries the state machine's response", format!("client {at}: {completion:?}"));
        }
        Ended::Applied(_) if call.is_command => {
            world.exactly_once[group].answered(tag, completion)?;
            world.operations[group].answered(tag, State::answered(&completion.result));
        }
        Ended::Applied(_) => {
            let value = raft_proto::codec::decode(&completion.result).expect("the query response is valid");
            world.operations[group].saw(tag, value, revision);
        }
        Ended::Unknown => {}
    }

    world.history.end(group, NO_SERVER, 0, tag, ended)
}

fn count_call(world: &mut World, call: Call, completion: &Completion) {
    let coverage = &mut world.coverage;
    *match completion.outcome {
        Outcome::Rejected { .. } if completion.revision == 0 => &mut coverage.client_commands_checked_out,
        Outcome::Applied | Outcome::Rejected { .. } => &mut coverage.client_commands_applied,
        Outcome::Answered => &mut coverage.client_queries_answered,
        Outcome::Unknown(Unknown::SessionExpired) => &mut coverage.client_sessions_ended,
        Outcome::Unknown(Unknown::RetryRefused) => &mut coverage.client_retries_refused,
        Outcome::NotApplied(_) if call.is_command => &mut coverage.client_commands_not_applied,
        _ => &mut coverage.client_calls_failed,
    } += 1;
}

/// Serves and closes the clients after the servers have converged. Returns whether any client still has to be
/// served or closed. Groups that are not in `working` are exempt, and do not serve local requests either.
pub(crate) fn finish_clients(world: &mut World, working: &[usize]) -> Checked<bool> {
    let Some(&client) = running_clients(world).first() else {
        let mut counts =
            (0..world.servers.len()).filter_map(|server| Some(world.endpoint(server)?.server_status().clients));
        let held = counts.find(|it| it.connections > 0 || it.held_bytes > 0);
        // A read waits one second for a revision that is never reached.
        return match held {
            Some(held) if world.queue.now() > world.extensions[REMOTE].closed_at + Duration::from_secs(3) => {
                broken("a server frees the resources of closed clients", format!("{held:?}")).map(|()| false)
            }
            held => Ok(held.is_some()),
        };
    };

    let has_client_port = |server: usize| world.servers[server].process.is_some() && !world.is_witness(server);
    let has_contact = (0..world.extensions[REMOTE].clients[client].contact_count).any(has_client_port);

    let remote = &mut world.extensions[REMOTE].clients[client];
    match remote.last_calls {
        _ if !remote.calls.is_empty() => {}
        (_, is_served) if is_served || !working.contains(&remote.group) => close_client(world, client)?,
        (1.., _) if world.exemptions.grant(Exemption::ContactsReplaced, !has_contact) => {
            close_client(world, client)?;
            start_client(world)?;
        }
        // Allow several attempts, because the session may have expired and validation may reject a command.
        (0..4, _) => {
            remote.last_calls.0 += 1;
            // Validation depends on the tag, so it may reject every attempt, but not two consecutive tags.
            for _ in 0..if remote.last_calls.0 == 4 { 2 } else { 1 } {
                client_proposes(world, client, LAST_TIMEOUT)?;
            }
        }
        _ => broken("when the servers have converged, every client is served", format!("{:?}", remote.client))?,
    }
    Ok(true)
}

// ---- application callbacks ----

impl RemoteClients {
    /// Validates commands. Always rejects the forbidden ones, and occasionally rejects another or fails.
    fn check_commands(&mut self, world: &World, commands: &mut [Candidate]) -> TaskResult {
        let is_faulty = world.phase == Phase::Faults && self.has_check;
        for command in commands.iter_mut().filter(|_| self.has_check) {
            if Label::of(&command.data).is_none_or(is_forbidden) || is_faulty && self.rng.u8(..32) == 0 {
                command.refusal = Some(Box::new(Completion::new(Outcome::Rejected { rejection_code: 1 }, 0)));
            }
        }
        let fails = is_faulty && self.rng.u8(..32) == 0;
        TaskResult::Check(if fails { Err("as the simulator wants".into()) } else { Ok(self.has_check) })
    }

    /// Checks that an applied command carries its client's name and is not forbidden.
    fn check_client_of(&self, command: &Command<'_>) -> Checked {
        let label = Label::of(command.data).filter(|label| label.object >= FIRST_OBJECT);
        if label.map(|it| name_of(it.object)).as_ref().map(ClientName::as_str) != command.client {
            return broken("a command carries its client's name", format!("{label:?} has {:?}", command.client));
        }
        match label.filter(|label| self.has_check && is_forbidden(*label)) {
            Some(label) => broken("a command that fails validation is never applied", format!("{label:?}")),
            None => Ok(()),
        }
    }
}

/// Encodes a query for a key's value. The response is padded to at least `response_bytes`.
fn encode_query(key: u16, known: Option<u64>, padding: Bytes, response_bytes: u32) -> Bytes {
    raft_proto::codec::encode(&(key, known, padding, response_bytes)).into()
}

/// Answers a query or leaves it pending.
pub(super) fn answer_query(
    world: &mut World,
    server: usize,
    group: usize,
    query: &PendingQuery,
    at: StateAt,
) -> Checked<TaskResult> {
    let request = query.request.as_deref().unwrap_or_default();
    let (key, known, _, response_bytes): (u16, Option<u64>, Bytes, u32) =
        raft_proto::codec::decode(request).expect("the client query is valid");
    let value = world.servers[server].process.as_ref().and_then(|process| process.hosts[group].state.value(key));

    if value != known && query.waited_through > 0 && query.wait_until.is_none() {
        broken(
            "a change wakes the queries that wait for it",
            format!("server {server}: key {key} at {}", at.revision),
        )?;
    }

    world.coverage.client_waits_woken += u64::from(value != known && query.waited_through > 0);
    Ok(match query.wait_until {
        Some(_) if value == known => TaskResult::Wait(Bytes::copy_from_slice(&key.to_le_bytes())),
        _ => {
            let mut response = raft_proto::codec::encode(&value);
            response.resize(response.len().max(response_bytes as usize), 0);
            TaskResult::Read(Ok(response.into()))
        }
    })
}
