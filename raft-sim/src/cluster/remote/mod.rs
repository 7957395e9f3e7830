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

mod streams;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::apply::{Candidate, Command, Completion, Outcome, PendingQuery, StateAt, TaskResult};
use raft_proto::client::{Client, Effect, Options, Tag, WAIT_GRACE};
use raft_proto::endpoint::{Event, Settings};
use raft_proto::types::{ClientName, ConnectionId, Consistency, NotApplied, Revision, Time, Unknown};

use self::streams::Streams;
use super::host::{State, has_expected_outcome};
use super::{Checked, Phase, Scheduled, World, group_id};
use crate::calls::OWN_BYTES;
use crate::checkers::exactly_once::Label;
use crate::checkers::history::{Ended, Request};
use crate::checkers::violation::Violation;
use crate::network::Place;
use crate::random::Rng;

/// Call timeouts, in milliseconds.
const TIMEOUTS_MS: [u64; 4] = [30, 500, 3_000, 8_000];
/// The call timeout after the servers have converged. It allows for the client contacting members of an earlier lineage
/// first.
const LAST_TIMEOUT: Duration = Duration::from_secs(40);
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
    /// The server from which the client last received data.
    answering: usize,
    wake_at: Time,
    /// Pending calls, by tag.
    calls: BTreeMap<u64, Call>,
    /// The tag and revision of the latest command that the client knows was applied.
    latest: Option<(u64, Revision)>,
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

/// All remote clients of a run.
pub(crate) struct RemoteClients {
    /// The number of concurrent clients, which is 0 in most runs.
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
    pub(crate) recoveries: u64,
}

impl RemoteClients {
    /// Enables remote clients in half of the runs for which `may_have` is true.
    pub(crate) fn new(mut rng: Rng, may_have: bool) -> Self {
        let count = if rng.bool() && may_have { rng.usize(1..=3) } else { 0 };
        let limits = if rng.u8(..4) == 0 { (rng.usize(1..=2), 64 << 10) } else { (100, 64 << 20) };
        let (has_check, (clients, streams, accepted, closed_at, recoveries)) = (rng.bool(), Default::default());
        Self { count, rng, limits, has_check, clients, streams, accepted, closed_at, recoveries }
    }

    /// Enables the client port in a server's settings.
    pub(crate) fn configure(&self, server: usize, settings: &mut Settings) {
        if self.count > 0 && !settings.is_witness {
            settings.client_address = Some(format!("c{server}:1"));
            (settings.max_client_connections, settings.max_client_bytes) = self.limits;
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

impl World {
    pub(crate) fn remote_step(&mut self, due: Due) -> Checked {
        match due {
            Due::Act if self.phase != Phase::Faults => Ok(()),
            Due::Act => match self.remaining_client_pause() {
                Some(left) => {
                    self.queue.after(left, Scheduled::Remote(Due::Act));
                    Ok(())
                }
                None => self.remote_acts(),
            },
            Due::Wake { client } if self.remote.clients[client].wake_at > self.queue.now() => Ok(()),
            Due::Wake { client } => {
                self.remote.clients[client].wake_at = Time::NEVER;
                self.with_client(client, |_, _| {})
            }
            Due::Dial { client, connection, server } => self.client_dial_arrives(client, connection, server),
            Due::Deliver { id, direction } => self.deliver(id, direction),
            Due::ClosedAtServer(Place { server, epoch, connection }) if self.process(server, epoch).is_some() => {
                self.feed(server, Event::Closed { connection, refused: false })
            }
            Due::ClosedAtServer(_) => Ok(()),
        }
    }

    fn running_clients(&self) -> Vec<usize> {
        (0..self.remote.clients.len()).filter(|at| !self.remote.clients[*at].is_closed).collect()
    }

    fn remote_acts(&mut self) -> Checked {
        let mean = u64::try_from(self.profile.request_interval.as_micros()).unwrap_or(u64::MAX);
        let delay = Duration::from_micros(self.remote.rng.u64(..mean * 6));
        self.queue.after(delay, Scheduled::Remote(Due::Act));

        let running = self.running_clients();
        if running.len() < self.remote.count {
            return self.start_client();
        }

        let rng = &mut self.remote.rng;
        let (client, timeout) = (running[rng.usize(..running.len())], TIMEOUTS_MS[rng.usize(..TIMEOUTS_MS.len())]);
        let (timeout, count) = (Duration::from_millis(timeout), rng.usize(1..=4));
        match rng.u8(..64) {
            0 => self.close_client(client),
            1..3 => rng.choice(self.remote.streams.keys().copied()).map_or(Ok(()), |id| self.break_client_stream(id)),
            3..5 => {
                let tag = rng.choice(self.remote.clients[client].calls.keys().copied());
                tag.map_or(Ok(()), |tag| self.with_client(client, |it, _| it.cancel(Tag::Submitted(tag))))
            }
            5..24 => self.client_queries(client, timeout),
            _ => (0..count).try_for_each(|_| self.client_proposes(client, timeout)),
        }
    }

    fn start_client(&mut self) -> Checked {
        let (at, rng) = (self.remote.clients.len(), &mut self.remote.rng);
        let (group, machine) = (rng.usize(..self.profile.groups), rng.usize(..self.profile.servers));
        // Any server may end up as the group's only survivor.
        let mut contacts: Vec<_> = (0..self.servers.len()).map(|server| format!("c{server}:1")).collect();
        rng.shuffle(&mut contacts);
        let name = Some(name_of(FIRST_OBJECT + at as u64));
        let client =
            Client::new(Options { cluster: Self::me(0).cluster, group: group_id(group), name, contacts }, rng.u64(..));

        let (answering, calls, latest, is_closed, last_calls) = Default::default();
        let wake_at = Time::NEVER;
        self.remote.clients.push(Remote {
            client,
            group,
            machine,
            answering,
            wake_at,
            calls,
            latest,
            is_closed,
            last_calls,
        });
        self.with_client(at, |_, _| {})
    }

    fn close_client(&mut self, client: usize) -> Checked {
        self.remote.closed_at = self.queue.now();
        self.remote.clients[client].is_closed = true;
        self.with_client(client, |it, _| it.close())?;
        let open = self.remote.clients[client].calls.keys().next();
        open.map_or(Ok(()), |tag| {
            broken("every client call completes by its deadline", format!("tag {tag} outlives its client"))
        })
    }

    fn begin_call(&mut self, client: usize, request: Request, latest_end: Time) -> u64 {
        let remote = &mut self.remote.clients[client];
        let tag = self.history.begin(remote.group, NO_SERVER, 0, request);
        let is_command = request == Request::InSessionObject;
        remote.calls.insert(tag, Call { is_command, latest_end, recoveries: self.remote.recoveries });
        tag
    }

    fn client_proposes(&mut self, client: usize, timeout: Duration) -> Checked {
        let (group, deadline) = (self.remote.clients[client].group, self.queue.now() + timeout);
        let tag = self.begin_call(client, Request::InSessionObject, deadline);
        let (mut data, command, _) = self.command(group, None, OWN_BYTES);
        data.extend(Label { tag, object: FIRST_OBJECT + client as u64 }.to_bytes());
        self.exactly_once[group].proposes(data.clone());
        self.operations[group].record_proposal(tag, command, true);
        self.with_client(client, |it, _| it.propose(Tag::Submitted(tag), data.into(), 0, deadline))
    }

    /// Queries a key. A waiting query also specifies a value, and is answered once the key has a different value.
    fn client_queries(&mut self, client: usize, timeout: Duration) -> Checked {
        let (group, deadline, waits) =
            (self.remote.clients[client].group, self.queue.now() + timeout, self.remote.rng.bool());
        let (floor, operations) = (self.history.acknowledged(group), &self.operations[group]);
        let key = operations.key_of_read(self.history.next_tag());
        let host = self.leaders[group].and_then(|leader| Some(&self.servers[leader].process.as_ref()?.hosts[group]));
        let known = host.and_then(|host| host.state.value(key)).filter(|_| waits);

        let (consistency, request) = match self.remote.rng.u8(..4) {
            0 => (Consistency::Stale, Request::ReadAtLeast { floor: 0 }),
            1 => (Consistency::AtLeast(floor), Request::ReadAtLeast { floor }),
            _ => (Consistency::Linearizable, Request::ReadLinearizable { floor }),
        };
        let tag = self.begin_call(client, request, if waits { deadline + WAIT_GRACE } else { deadline });
        if consistency == Consistency::Linearizable {
            self.operations[group].reads(tag, key);
        }

        // Some queries are larger than a connection's reserve.
        let padding = vec![0; if self.remote.rng.u8(..16) == 0 { self.remote.rng.usize(..30_000) } else { 0 }];
        let request = raft_proto::codec::encode(&(key, known, Bytes::from(padding))).into();
        self.with_client(client, |it, _| it.query(Tag::Submitted(tag), request, consistency, deadline, waits))
    }

    /// Passes an event to a client, then processes the resulting effects and completions.
    fn with_client(&mut self, at: usize, event: impl FnOnce(&mut Client, Time)) -> Checked {
        let (now, client) = (self.queue.now(), &mut self.remote.clients[at].client);
        event(client, now);
        client.flush(now);

        let (effects, ended, deadline) =
            (client.take_effects(), Vec::from_iter(client.take_completions()), client.deadline());
        for effect in effects {
            match effect {
                Effect::Dial { connection, address, .. } => self.client_dials(at, connection, &address),
                Effect::Send { connection, bytes } => self.client_sends(at, connection, Some(bytes)),
                Effect::Close { connection } => self.client_sends(at, connection, None),
            }
        }
        for (tag, completion) in ended {
            let Tag::Submitted(tag) = tag else { unreachable!("the simulator makes no blocking calls") };
            self.call_ends(at, tag, &completion)?;
        }

        let remote = &mut self.remote.clients[at];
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
            self.queue.at(deadline, Scheduled::Remote(Due::Wake { client: at }));
        }
        Ok(())
    }

    fn call_ends(&mut self, at: usize, tag: u64, completion: &Completion) -> Checked {
        let remote = &mut self.remote.clients[at];
        let Some(call) = remote.calls.remove(&tag) else {
            return broken("every request completes exactly once", format!("tag {tag}"));
        };

        let (group, answering, revision) = (remote.group, remote.answering, completion.revision);
        let is_applied = matches!(completion.outcome, Outcome::Applied | Outcome::Rejected { .. }) && revision > 0;
        if is_applied {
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
        let is_denied =
            matches!(completion.outcome, Outcome::NotApplied(NotApplied::Denied(_))) && self.remote.recoveries > 0;
        remote.last_calls.1 |= remote.last_calls.0 > 0 && (is_applied || is_denied);
        self.comment(answering, format_args!("client {at}: tag {tag} completed as {:?}", completion.outcome));
        self.count_call(call, completion);

        // The histories do not cover responses from an earlier lineage.
        let is_current = call.recoveries == self.remote.recoveries && self.invariants[group].takes_part(answering);
        let ended = match completion.outcome {
            Outcome::NotApplied(_) | Outcome::Rejected { .. } if !is_applied => Ended::NotApplied,
            Outcome::Applied | Outcome::Rejected { .. } | Outcome::Answered if is_current => Ended::Applied(revision),
            _ => Ended::Unknown,
        };

        match ended {
            Ended::NotApplied => {
                self.operations[group].not_applied(tag);
                self.exactly_once[group].refused(tag)?;
            }
            Ended::Applied(_) if call.is_command && !has_expected_outcome(completion) => {
                return broken(
                    "a completion carries the state machine's response",
                    format!("client {at}: {completion:?}"),
                );
            }
            Ended::Applied(_) if call.is_command => {
                self.exactly_once[group].answered(tag, completion)?;
                self.operations[group].answered(tag, State::answered(&completion.result));
            }
            Ended::Applied(_) => {
                let value = raft_proto::codec::decode(&completion.result).expect("the query response is valid");
                self.operations[group].saw(tag, value, revision);
            }
            Ended::Unknown => {}
        }

        self.history.end(group, NO_SERVER, 0, tag, ended)
    }

    fn count_call(&mut self, call: Call, completion: &Completion) {
        let coverage = &mut self.coverage;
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
    pub(crate) fn finish_clients(&mut self, working: &[usize]) -> Checked<bool> {
        let Some(&client) = self.running_clients().first() else {
            let mut counts =
                (0..self.servers.len()).filter_map(|server| Some(self.endpoint(server)?.server_status().clients));
            let held = counts.find(|it| it.connections > 0 || it.held_bytes > 0);
            // A read waits one second for a revision that is never reached.
            return match held {
                Some(held) if self.queue.now() > self.remote.closed_at + Duration::from_secs(3) => {
                    broken("a server frees the resources of closed clients", format!("{held:?}")).map(|()| false)
                }
                held => Ok(held.is_some()),
            };
        };

        let remote = &mut self.remote.clients[client];
        match remote.last_calls {
            _ if !remote.calls.is_empty() => {}
            (_, is_served) if is_served || !working.contains(&remote.group) => self.close_client(client)?,
            // Allow several attempts, because the session may have expired and validation may reject a command.
            (0..4, _) => {
                remote.last_calls.0 += 1;
                self.client_proposes(client, LAST_TIMEOUT)?;
            }
            _ => broken("when the servers have converged, every client is served", format!("{:?}", remote.client))?,
        }
        Ok(true)
    }

    // ---- application callbacks ----

    /// Validates commands. Always rejects the forbidden ones, and occasionally rejects another or fails.
    pub(super) fn check_commands(&mut self, commands: &mut [Candidate]) -> TaskResult {
        let is_faulty = self.phase == Phase::Faults && self.remote.has_check;
        for command in commands.iter_mut().filter(|_| self.remote.has_check) {
            if Label::of(&command.data).is_none_or(is_forbidden) || is_faulty && self.remote.rng.u8(..32) == 0 {
                command.refusal = Some(Box::new(Completion::new(Outcome::Rejected { rejection_code: 1 }, 0)));
            }
        }
        let fails = is_faulty && self.remote.rng.u8(..32) == 0;
        TaskResult::Check(if fails { Err("as the simulator wants".into()) } else { Ok(self.remote.has_check) })
    }

    /// Checks that an applied command carries its client's name and is not forbidden.
    pub(super) fn check_client_of(&self, command: &Command<'_>) -> Checked {
        let label = Label::of(command.data).filter(|label| label.object >= FIRST_OBJECT);
        if label.map(|it| name_of(it.object)).as_ref().map(ClientName::as_str) != command.client {
            return broken("a command carries its client's name", format!("{label:?} has {:?}", command.client));
        }
        match label.filter(|label| self.remote.has_check && is_forbidden(*label)) {
            Some(label) => broken("a command that fails validation is never applied", format!("{label:?}")),
            None => Ok(()),
        }
    }

    /// Answers a query or leaves it pending.
    pub(super) fn answer_query(
        &mut self,
        server: usize,
        group: usize,
        query: &PendingQuery,
        at: StateAt,
    ) -> Checked<TaskResult> {
        let request = query.request.as_deref().unwrap_or_default();
        let (key, known, _): (u16, Option<u64>, Bytes) =
            raft_proto::codec::decode(request).expect("the client query is valid");
        let value = self.servers[server].process.as_ref().and_then(|process| process.hosts[group].state.value(key));

        if value != known && query.waited_through > 0 && query.wait_until.is_none() {
            broken(
                "a change wakes the queries that wait for it",
                format!("server {server}: key {key} at {}", at.revision),
            )?;
        }

        self.coverage.client_waits_woken += u64::from(value != known && query.waited_through > 0);
        Ok(match query.wait_until {
            Some(_) if value == known => TaskResult::Wait(Bytes::copy_from_slice(&key.to_le_bytes())),
            _ => TaskResult::Read(Ok(raft_proto::codec::encode(&value).into())),
        })
    }
}
