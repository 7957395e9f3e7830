//! The server's side of the protocol of clients and operators (`crate::client`).
//!
//! A client dials the port of clients, and may propose and query in one group. An operator dials the port of the servers, and may
//! ask for everything else. Their calls go through a group as those of the host do, under request ids that the I/O layer never
//! sees. The server makes one attempt for each. Deadlines and retries are the client's.
//!
//! | question | file |
//! |---|---|
//! | which connections are welcome, and which give way? | `admission.rs` |
//! | what does a connection hold, and what may it hold? | `connection.rs` |
//! | how do commands and queries go through the group? | `calls.rs` |
//! | what do operators get? | `operators.rs` |
//! | what are clients told of the members? | `views.rs` |
//! | how do bytes become calls, and answers bytes? | this one |
//!
//! Architecture invariant: an iteration costs nothing for a connection to which nothing happens. Only the *sweep*, once in a
//! second, looks at all of them.

mod admission;
mod calls;
mod connection;
mod operators;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

pub use self::admission::PLACES_WHILE_SCARCE;
use self::calls::{Gathered, Pending};
use self::connection::{Caller, Connection, Party};
use self::views::Served;
use super::Endpoint;
use super::event::{Effect, HostEvent};
use super::host_events::{About, Topic};
use crate::apply::Work;
use crate::client::wire::{Call, End, Greeting, MAX_CALLS, Reply, Violation, read_frame, write_frame};
use crate::transport::Frame;
use crate::types::{ClientCounts, ClientName, ConnectionId, GroupId, NotApplied, RequestId, ServerId, Time};

/// The time between two sweeps while clients are connected.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The connections and calls of clients and operators.
#[derive(Default)]
pub(super) struct Clients {
    connections: BTreeMap<ConnectionId, Connection>,
    /// Those whose hello is not complete: at the port of the servers, and at that of clients.
    unknown: [BTreeSet<ConnectionId>; 2],
    /// How many connections each name has.
    names: BTreeMap<ClientName, usize>,
    /// The groups that have clients.
    served: BTreeMap<GroupId, Served>,
    /// What came in this iteration, and goes to its group at the end.
    gathered: BTreeMap<GroupId, Gathered>,
    /// What groups and their executors work on.
    pending: BTreeMap<RequestId, Pending>,
    /// How many of those are requests of operators.
    operations: usize,
    requests: u64,
    /// The connections that have something to send.
    to_send: Vec<ConnectionId>,
    /// The addresses for clients that peers have named in their handshakes.
    addresses: BTreeMap<ServerId, String>,
    /// `None` while there is no connection.
    sweep_at: Option<Time>,
    /// When the server began to make its recovered log durable.
    first_iteration_at: Option<Time>,
    /// What the last `Event::Descriptors` said.
    pub(super) are_descriptors_scarce: bool,
    pub(super) counts: ClientCounts,
}

impl Clients {
    /// When [`Endpoint::serve_clients`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        self.sweep_at.unwrap_or(Time::NEVER)
    }

    fn sweep_by(&mut self, at: Time) {
        self.sweep_at = Some(self.deadline().min(at));
    }

    pub(super) fn has(&self, id: ConnectionId) -> bool {
        id.is_of_client() || self.connections.contains_key(&id)
    }

    /// The system took bytes of a connection.
    pub(super) fn sent(&mut self, now: Time, id: ConnectionId, bytes: usize) {
        let deadline = self.change(id, |connection| {
            connection.sent(now, bytes);
            connection.deadline()
        });
        deadline.into_iter().for_each(|at| self.sweep_by(at));
    }

    /// Changes a connection, and counts what clients hold.
    fn change<R>(&mut self, id: ConnectionId, change: impl FnOnce(&mut Connection) -> R) -> Option<R> {
        let connection = self.connections.get_mut(&id)?;
        let (before, had_output) = (connection.held_bytes(), !connection.output.is_empty());
        let result = change(connection);
        if id.is_of_client() {
            self.counts.held_bytes = self.counts.held_bytes + connection.held_bytes() as u64 - before as u64;
        }
        if !had_output && !connection.output.is_empty() {
            self.to_send.push(id);
        }
        Some(result)
    }

    /// Ends a call. Its client may have gone.
    fn answer(&mut self, caller: Caller, end: End) {
        self.counts.held_bytes -= caller.bytes as u64;
        self.counts.refused_calls += u64::from(matches!(end, End::Retry(NotApplied::Overloaded)));
        self.change(caller.connection, |connection| {
            connection.end(&caller);
            write_frame(&Reply::Answer { id: caller.id, end }, &mut connection.output);
        });
    }

    /// Names something that a group or its executor will end.
    fn begin(&mut self, pending: Pending) -> RequestId {
        self.requests += 1;
        let request_id = RequestId::of_client(self.requests);
        self.pending.insert(request_id, pending);
        request_id
    }

    /// Sends what a connection has gathered.
    fn send(&mut self, now: Time, id: ConnectionId, effects: &mut Vec<Effect>) {
        if let Some(head) = self.change(id, |connection| connection.take_output(now)).flatten() {
            effects.push(Effect::Send { connection: id, frame: Frame { head, payloads: Vec::new() } });
            self.sweep_by(now + SWEEP_INTERVAL);
        }
    }

    /// Closes a connection, after what it has gathered is sent.
    fn close(&mut self, now: Time, id: ConnectionId, effects: &mut Vec<Effect>) {
        self.send(now, id, effects);
        effects.push(Effect::Close { connection: id });
        self.closed(id, effects);
    }

    /// A connection has ended. Its calls go on, except those that wait.
    pub(super) fn closed(&mut self, id: ConnectionId, effects: &mut Vec<Effect>) {
        let Some(connection) = self.connections.remove(&id) else { return };
        if id.is_of_client() {
            self.counts.held_bytes -= connection.held_bytes() as u64;
        }
        self.unknown[usize::from(id.is_of_client())].remove(&id);
        let Party::Client(client) = connection.party else { return };
        self.counts.connections -= 1;
        if let Some(count @ 2..) = self.names.remove(&client.name) {
            self.names.insert(client.name, count - 1);
        }
        if !client.waits.is_empty() {
            let work = Work::EndWaits {
                request_ids: Some(client.waits.into_values().collect()),
                reason: NotApplied::Cancelled,
            };
            effects.push(Effect::Execute { group: client.group, work });
        }
    }
}

impl Endpoint {
    /// Takes bytes of a client or of an operator.
    pub(super) fn on_client_bytes(&mut self, now: Time, id: ConnectionId, mut bytes: Bytes) {
        if let Err(violation) = self.take_frames(now, id, &mut bytes) {
            if self.clients.unknown[1].contains(&id) {
                // A client with TLS cannot read this, and so learns at once that it is wrong here.
                let greeting = Greeting::Refused { is_final: true, text: violation.to_string() };
                self.clients.change(id, |connection| write_frame(&greeting, &mut connection.output));
            }
            self.clients.close(now, id, &mut self.shared.effects);
            let party = if id.is_of_client() { "a client" } else { "an operator" };
            let text = &format!("the connection of {party} broke the protocol and was closed: {violation}");
            self.shared.warn_about(now, About::UnknownPeer, Topic::Violation, text);
        }
    }

    fn take_frames(&mut self, now: Time, id: ConnectionId, bytes: &mut Bytes) -> Result<(), Violation> {
        while let Some(connection) = self.clients.connections.get_mut(&id) {
            let Some(frame) = connection.next_frame(now, bytes)? else {
                self.admit_unfinished(now, id);
                break;
            };
            if connection.calls() >= MAX_CALLS {
                return Err(Violation::Rule("it has too many calls whose answers it has not taken"));
            }
            match connection.party {
                Party::Unknown { authenticated, .. } => self.on_hello(now, id, authenticated, &frame)?,
                Party::Operator { takes_backups } => {
                    self.on_operator_call(now, id, takes_backups, read_frame::<Call>(&frame)?)?
                }
                Party::Client(_) => self.on_client_call(now, id, read_frame::<Call>(&frame)?)?,
            }
        }
        Ok(())
    }

    /// At the end of an iteration: answers the calls that groups have ended, sweeps if that is due, and sends.
    pub(super) fn serve_clients(&mut self, now: Time) {
        self.clients.first_iteration_at.get_or_insert(now);
        if self.clients.sweep_at.is_none() && self.clients.pending.is_empty() {
            return;
        }
        self.take_effects_for_clients(now);
        // Each connection has a reserve for its waits, and one for its other calls.
        let reserves = self.clients.counts.connections * connection::RESERVE_BYTES as u64;
        let is_over_limit = self.clients.counts.held_bytes > 2 * (self.shared.settings.client_bytes as u64 + reserves);
        if self.clients.deadline() <= now || self.shared.server.is_closed {
            self.sweep(now);
        }
        if is_over_limit {
            self.close_greediest(now);
        }
        let mut to_send = std::mem::take(&mut self.clients.to_send);
        for id in to_send.drain(..) {
            self.add_view(id);
            self.clients.send(now, id, &mut self.shared.effects);
        }
        self.clients.to_send = to_send;
    }

    /// Takes the ends of clients' requests out of the effects, and gives their reads their queries.
    fn take_effects_for_clients(&mut self, now: Time) {
        let mut ended = Vec::new();
        self.shared.effects.retain_mut(|effect| match effect {
            Effect::Complete { request_ids, outcome, .. } => {
                ended.extend(request_ids.extract_if(.., |it| it.is_of_client()).map(|it| (it, outcome.clone())));
                !request_ids.is_empty()
            }
            Effect::Execute { work, .. } => {
                if let Work::Read { request_id, after } = *work
                    && request_id.is_of_client()
                {
                    *work = Work::Query { after, queries: self.clients.take_queries(request_id) };
                }
                true
            }
            Effect::HostEvent(
                HostEvent::Configuration { .. } | HostEvent::Removed { .. } | HostEvent::GroupStopped { .. },
            )
            | Effect::Ended { .. } => {
                self.clients.sweep_by(now);
                true
            }
            _ => true,
        });
        for (request_id, outcome) in ended {
            self.on_client_request_ended(request_id, outcome);
        }
    }

    /// Tells all clients of new members, and closes the connections whose time is over or whose group has ended here.
    fn sweep(&mut self, now: Time) {
        let mut served = std::mem::take(&mut self.clients.served);
        served.retain(|group, served| self.refresh(*group, served));
        let (mut next, mut over, mut outdated) = (Time::NEVER, Vec::new(), Vec::new());
        for (&id, connection) in &self.clients.connections {
            let mut deadline = connection.deadline();
            if let Party::Client(client) = &connection.party {
                next = next.min(now + SWEEP_INTERVAL);
                match served.get_mut(&client.group) {
                    Some(served) => outdated.extend(served.lacks_addresses(client).then_some(id)),
                    None => deadline = now,
                }
            }
            match deadline <= now || self.shared.server.is_closed {
                true => over.push(id),
                false => next = next.min(deadline),
            }
        }
        served.retain(|_, served| served.take_is_used());
        (self.clients.served, self.clients.sweep_at) =
            (served, Some(next).filter(|_| over.len() < self.clients.connections.len()));
        outdated.into_iter().for_each(|id| self.add_view(id));
        for id in over {
            self.add_last_view(id);
            self.clients.close(now, id, &mut self.shared.effects);
        }
    }

    /// The results of commands cannot be refused. If clients do not take them, the one that has left the most is closed.
    fn close_greediest(&mut self, now: Time) {
        let of_clients = self.clients.connections.range(ConnectionId::FIRST_OF_CLIENTS..);
        let greediest = of_clients.map(|(id, connection)| (connection.held_bytes(), *id)).max();
        if let Some((_, id)) = greediest.filter(|(bytes, _)| *bytes > connection::RESERVE_BYTES) {
            self.clients.change(id, |connection| connection.output.clear());
            self.clients.close(now, id, &mut self.shared.effects);
            let text =
                "closed the connection of a client that did not take its answers: clients held twice `client_bytes`";
            self.shared.warn_about(now, About::UnknownPeer, Topic::Violation, text);
        }
    }
}
