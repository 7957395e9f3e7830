//! The server side of the client and operator protocol (`crate::client`).
//!
//! A client connects to the client port and may send proposals and queries to one group. An operator connects to the
//! peer port and may send all other requests. Their calls pass through a group like the application's own requests, but
//! under request IDs that the I/O layer never sees. The server attempts each call once, and the client is responsible
//! for retries. A query that its client has abandoned does not run, and an expired command is not proposed.
//!
//! | Topic | File |
//! |---|---|
//! | Admitting connections | `admission.rs` |
//! | Scope, expiry and revocation of credentials | `access.rs` |
//! | Storing and spreading revocations | `revocations.rs` |
//! | Evicting clients at the connection limit | `eviction.rs` |
//! | Per-connection memory use and limits | `connection.rs` |
//! | Routing commands and queries through the group | `calls.rs` |
//! | Keeping clients during a backlog | `probes.rs` |
//! | Operator requests | `operators.rs`; also `inventory.rs` for backups |
//! | Informing clients about the members | `views.rs` |
//! | Decoding calls and encoding responses | this file |
//!
//! Architecture invariant: an idle connection adds no cost to an iteration. Only the *sweep*, which runs once per
//! second, visits every connection.

mod access;
mod admission;
mod calls;
mod connection;
mod eviction;
mod inventory;
mod operators;
mod probes;
pub(super) mod revocations;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::access::Expiries;
pub use self::admission::SLOTS_WHILE_SCARCE;
use self::calls::{Gathered, Pending};
use self::connection::{Caller, Connection, Kind, Party};
use self::probes::Probes;
use self::views::Served;
use super::Endpoint;
use super::event::{Effect, HostEvent};
use super::event_throttle::{About, Topic};
use crate::apply::Work;
use crate::apply::account::{Account, Budget, Meter, RESERVE_BYTES};
use crate::client::wire::{Call, End, Greeting, MAX_CALLS, Reply, Violation, read_frame, write_frame};
use crate::transport::Frame;
use crate::types::{ClientCounts, ClientName, ConnectionId, GroupId, NotApplied, RequestId, ServerId, Time};

/// The interval between sweeps while clients are connected.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The connections and calls of clients and operators.
#[derive(Default)]
pub(super) struct Clients {
    connections: BTreeMap<ConnectionId, Connection>,
    /// The connections that have not completed their hello, on the peer port and the client port respectively.
    unknown: [BTreeSet<ConnectionId>; 2],
    /// The number of connections per client name.
    names: BTreeMap<ClientName, usize>,
    expiries: Expiries,
    /// The memory of all clients, and of each client name.
    budget: Arc<Budget>,
    name_meters: BTreeMap<ClientName, Arc<Meter>>,
    /// The groups that have clients.
    served: BTreeMap<GroupId, Served>,
    /// The calls received in this iteration, which are submitted to their groups when it ends.
    gathered: BTreeMap<GroupId, Gathered>,
    /// The requests being processed by groups and their executors.
    pending: BTreeMap<RequestId, Pending>,
    probes: Probes,
    /// The number of operator requests in `pending`.
    operations: usize,
    requests: u64,
    /// The connections with buffered output.
    to_send: Vec<ConnectionId>,
    /// The responses to operator requests from this process, which are emitted when the iteration ends.
    pub(super) local_answers: Vec<Effect>,
    /// The client addresses that peers advertised in their handshakes.
    addresses: BTreeMap<ServerId, String>,
    /// The time of the next sweep, or `None` while there are no connections.
    sweep_at: Option<Time>,
    /// When the server began to make its recovered log durable.
    first_iteration_at: Option<Time>,
    /// The value reported by the last `Event::Descriptors`.
    pub(super) are_descriptors_scarce: bool,
    /// The counters, except for `held_bytes`, which is in `budget`.
    counts: ClientCounts,
}

impl Clients {
    /// Returns when [`Endpoint::serve_clients`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        self.sweep_at.unwrap_or(Time::NEVER)
    }

    pub(super) fn counts(&self) -> ClientCounts {
        ClientCounts { held_bytes: self.budget.held.get() as u64, ..self.counts }
    }

    fn sweep_by(&mut self, at: Time) {
        self.sweep_at = Some(self.deadline().min(at));
    }

    pub(super) fn has(&self, id: ConnectionId) -> bool {
        id.is_from_client() || self.connections.contains_key(&id)
    }

    /// Records that the operating system accepted bytes for sending on a connection.
    pub(super) fn sent(&mut self, now: Time, id: ConnectionId, bytes: usize) {
        let deadline = self.change(id, |connection| {
            connection.sent(now, bytes);
            connection.deadline()
        });
        if let Some(at) = deadline {
            self.sweep_by(at);
        }
    }

    /// Modifies a connection and updates the client memory accounting.
    fn change<R>(&mut self, id: ConnectionId, change: impl FnOnce(&mut Connection) -> R) -> Option<R> {
        let connection = self.connections.get_mut(&id)?;
        let (before, had_output) = (connection.held_bytes(), !connection.output.is_empty());
        let result = change(connection);
        if id.is_from_client() {
            self.budget.held.change(before, connection.held_bytes());
            connection.record();
        }
        if !had_output && !connection.output.is_empty() {
            self.to_send.push(id);
        }
        Some(result)
    }

    /// Opens the account of a connection if it has just been admitted as a client.
    fn open_account(&mut self, id: ConnectionId) {
        let Some(client) = self.connections.get(&id).and_then(Connection::client) else { return };
        let account = Account::new(id, self.budget.clone(), self.name_meters.entry(client.name).or_default().clone());
        self.change(id, |connection| connection.account = Some(Arc::new(account)));
    }

    /// Completes a call. The client may have disconnected in the meantime.
    fn answer(&mut self, caller: Caller, end: End) {
        let end = match end {
            End::Operated(answer) if caller.connection == operators::LOCAL => {
                return self.local_answers.push(Effect::Operated { call: caller.id, answer });
            }
            end => end,
        };

        self.budget.held.change(caller.bytes, 0);
        self.counts.refused_calls +=
            u64::from(matches!(end, End::Retry(NotApplied::Overloaded) | End::Failed(NotApplied::Overloaded)));
        self.change(caller.connection, |connection| {
            connection.end(&caller);
            if caller.kind == Kind::Command {
                connection.window.record(&end);
            }
            connection.reply(Reply::Answer { id: caller.id, end });
        });
    }

    /// Forgets what the accounts no longer need, and returns the connections for which a callback is running.
    fn sweep_accounts(&mut self) -> Vec<ConnectionId> {
        self.name_meters.retain(|_, meter| Arc::strong_count(meter) > 1);

        let mut busy = Vec::new();
        for account in self.connections.values().filter_map(|connection| connection.account.as_ref()) {
            // One large response must not block the client's small queries for as long as memory is short.
            account.expected.set(0);
            match account.running().and_then(|request_id| self.pending.get(&request_id)) {
                Some(Pending::Query(_, ticket)) if ticket.is_cancelled() => {}
                Some(_) => busy.push(account.connection),
                None => {}
            }
        }
        busy
    }

    /// Assigns a request ID to work that a group or its executor will complete.
    fn begin(&mut self, pending: Pending) -> RequestId {
        self.requests += 1;
        let request_id = RequestId::of_client(self.requests);
        self.pending.insert(request_id, pending);
        request_id
    }

    /// Sends a connection's buffered output.
    fn send(&mut self, now: Time, id: ConnectionId, effects: &mut Vec<Effect>) {
        if let Some(head) = self.change(id, |connection| connection.take_output(now)).flatten() {
            effects.push(Effect::Send { connection: id, frame: Frame::from(head) });
            self.sweep_by(now + SWEEP_INTERVAL);
        }
    }

    /// Closes a connection after sending its buffered output.
    fn close(&mut self, now: Time, id: ConnectionId, effects: &mut Vec<Effect>) {
        self.send(now, id, effects);
        effects.push(Effect::Close { connection: id });
        self.closed(id, effects);
    }

    /// Handles a closed connection. Its queries are canceled, but its other calls continue.
    pub(super) fn closed(&mut self, id: ConnectionId, effects: &mut Vec<Effect>) {
        let Some(connection) = self.connections.remove(&id) else { return };
        if id.is_from_client() {
            self.budget.held.change(connection.held_bytes(), 0);
            connection.close_account();
        }
        self.unknown[usize::from(id.is_from_client())].remove(&id);

        let Party::Client(client) = connection.party else { return };
        self.counts.connections -= 1;
        if let Some(count @ 2..) = self.names.remove(&client.name) {
            self.names.insert(client.name, count - 1);
        }

        self.cancel(client.group, client.queries.into_values(), effects);
    }
}

impl Endpoint {
    /// Processes bytes received from a client or operator.
    pub(super) fn on_client_bytes(&mut self, now: Time, id: ConnectionId, mut bytes: Bytes) {
        self.clients.budget.limit.set(self.shared.settings.max_client_bytes);
        self.close_if_expired(now, id);
        if let Err(violation) = self.take_frames(now, id, &mut bytes) {
            if self.clients.unknown[1].contains(&id) {
                // A TLS client cannot parse this greeting, so it also detects the mismatch immediately.
                let greeting = Greeting::Refused { is_final: true, text: violation.to_string() };
                self.clients.change(id, |connection| write_frame(&greeting, &mut connection.output));
            }
            self.clients.close(now, id, &mut self.shared.effects);

            // An inactive server treats every connection on its peer port as an operator's, including those of peers.
            if !id.is_from_client() && !self.shared.server.takes_part() {
                return;
            }
            let party = if id.is_from_client() { "a client" } else { "an operator" };
            let text = &format!("closed the connection from {party} because it violated the protocol: {violation}");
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
                return Err(Violation::Rule("too many calls have unread responses"));
            }

            match connection.party {
                Party::Unknown { authenticated, .. } => {
                    self.on_hello(now, id, authenticated, &frame)?;
                    self.clients.open_account(id);
                }
                Party::Operator { takes_backups } => {
                    self.on_operator_call(now, id, takes_backups, read_frame::<Call>(&frame)?)?
                }
                Party::Client(_) => self.on_client_call(now, id, read_frame::<Call>(&frame)?)?,
            }
        }
        Ok(())
    }

    /// Responds to the calls that groups have completed, runs the sweep if it is due, and sends the output. Called at
    /// the end of an iteration.
    pub(super) fn serve_clients(&mut self, now: Time) {
        self.clients.first_iteration_at.get_or_insert(now);
        if self.clients.sweep_at.is_none() && self.clients.pending.is_empty() {
            return;
        }
        self.take_effects_for_clients(now);

        if self.clients.deadline() <= now || self.shared.server.is_closed {
            self.sweep(now);
        }
        while self.clients.budget.held.get() > self.client_bytes_bound() && self.close_greediest(now) {}

        let mut to_send = std::mem::take(&mut self.clients.to_send);
        for id in to_send.drain(..) {
            self.add_view(id);
            self.clients.send(now, id, &mut self.shared.effects);
        }
        self.clients.to_send = to_send;
    }

    /// Returns the memory use of all clients, in bytes, above which connections are closed at the end of an iteration.
    pub fn client_bytes_bound(&self) -> usize {
        // Each connection has one reserve for its waiting queries and another for its other calls.
        let reserves = self.clients.counts.connections as usize * RESERVE_BYTES;
        self.shared.settings.max_client_bytes.saturating_add(reserves).saturating_mul(2)
    }

    /// Measures the client requests and responses that the endpoint holds, in bytes, for the simulator to check. The
    /// time that this takes is proportional to the number of connections and calls.
    pub fn client_bytes(&self) -> usize {
        let connections = self.clients.connections.range(ConnectionId::FIRST_CLIENT..);
        let buffered = connections.map(|(_, it)| it.splitter.buffered_bytes() + it.held_bytes() - it.arriving_bytes);
        buffered.chain(self.clients.pending.values().map(Pending::payload_bytes)).sum()
    }

    /// Extracts the completions of client requests from the effects, and attaches the queries to client reads.
    fn take_effects_for_clients(&mut self, now: Time) {
        let (mut ended, mut has_new_probe) = (Vec::new(), false);
        self.shared.effects.retain_mut(|effect| match effect {
            Effect::Complete { request_ids, outcome, .. } => {
                ended.extend(request_ids.extract_if(.., |it| it.is_from_client()).map(|it| (it, outcome.clone())));
                !request_ids.is_empty()
            }
            Effect::Execute { group, work } => {
                if let Work::Read { request_id, after } = *work
                    && request_id.is_from_client()
                {
                    let queries = self.clients.take_queries(request_id);
                    for probe in queries.iter().filter(|query| query.request.is_none()) {
                        self.clients.probes.add(now, *group, probe.request_id);
                        has_new_probe = true;
                    }
                    *work = Work::Query { after, queries };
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
        if has_new_probe {
            self.report_evaluations();
        }
    }

    /// Notifies clients of member changes and long callbacks, and closes the connections that have timed out or whose
    /// group no longer runs on this server.
    fn sweep(&mut self, now: Time) {
        self.clients.budget.limit.set(self.shared.settings.max_client_bytes);
        let mut busy = self.clients.sweep_accounts();
        busy.retain(|&id| !self.give_up_on_callback(id));
        self.report_busy(&busy);
        self.clients.forget_answered_probes();
        self.report_evaluations();
        self.reject_trickling_calls(now);

        let mut served = std::mem::take(&mut self.clients.served);
        served.retain(|group, served| self.refresh(*group, served));
        let blocked = BTreeSet::from_iter(served.keys().copied().filter(|&group| self.blockage(group).is_some()));

        let (mut next, mut expired, mut outdated) = (self.sweep_credentials(now), Vec::new(), Vec::new());
        for (&id, connection) in &self.clients.connections {
            let mut deadline = connection.deadline();
            if let Party::Client(client) = &connection.party {
                next = next.min(now + SWEEP_INTERVAL);
                match served.get_mut(&client.group) {
                    // A client whose call is the cause stays, because it would block the next member too.
                    Some(_) if blocked.contains(&client.group) && !busy.contains(&id) => deadline = now,
                    Some(served) => outdated.extend(served.lacks_addresses(client).then_some(id)),
                    None => deadline = now,
                }
            }
            if deadline <= now || self.shared.server.is_closed {
                expired.push(id);
            } else {
                next = next.min(deadline);
            }
        }

        served.retain(|_, served| served.take_is_used());
        (self.clients.served, self.clients.sweep_at) =
            (served, (expired.len() < self.clients.connections.len()).then_some(next));

        for id in outdated {
            self.add_view(id);
        }
        for id in expired {
            self.add_last_view(id);
            self.clients.close(now, id, &mut self.shared.effects);
        }
    }

    /// Returns whether the client must move on although its callback is still running, because that callback has hung
    /// and is holding up the client's other calls. A query then fails, so that it does not block the next member too.
    fn give_up_on_callback(&mut self, id: ConnectionId) -> bool {
        let Some(connection) = self.clients.connections.get(&id) else { return false };
        let slot = connection.client().and_then(|client| self.groups.get(client.group));
        // The running call and the client's probe do not count.
        let has_other_calls = connection.calls() > 2;
        if !has_other_calls || !slot.is_some_and(|slot| slot.group.health.is_hung()) {
            return false;
        }

        let running = connection.account.as_ref().and_then(|account| self.clients.pending.get(&account.running()?));
        if let Some(Pending::Query(caller, _)) = running {
            let text = "the query has stalled the member's state machine, and was abandoned so that this client's \
                        other calls can move to another member. Find out what blocks it, or give it its own client";
            let reply = Reply::Answer { id: caller.id, end: End::Failed(NotApplied::Aborted(text.into())) };
            self.clients.change(id, |connection| connection.reply(reply));
        }
        true
    }

    /// Tells clients that the member is busy with their calls, because a callback that takes long would otherwise make
    /// it look dead. A member without a leader may be cut off from its group, so it lets its clients leave.
    fn report_busy(&mut self, connections: &[ConnectionId]) {
        for &id in connections {
            let client = self.clients.connections.get(&id).and_then(Connection::client);
            if client.and_then(|client| self.groups.raft(client.group)?.leader()).is_some() {
                self.clients.change(id, |connection| connection.reply(Reply::Busy));
            }
        }
    }

    /// Rejects the calls that are arriving slowly, if clients hold more memory than one name can. Otherwise, two names
    /// could hold all of it indefinitely. Nothing is lost, because a client can retry a rejected call.
    fn reject_trickling_calls(&mut self, now: Time) {
        if self.clients.budget.held.get() <= self.clients.budget.name_share_bytes() {
            return;
        }

        let connections = self.clients.connections.iter();
        for (id, call) in Vec::from_iter(connections.filter_map(|(id, it)| Some((*id, it.trickling_call(now)?)))) {
            self.clients.reject_unfinished(id, call, NotApplied::Overloaded);
            let text = "rejected a large call that was arriving slowly, because `max_client_bytes` is almost used up";
            self.shared.warn_about(now, About::UnknownPeer, Topic::ClientMemory, text);
        }
    }

    /// Closes the client connection with the most buffered data. Command results cannot be rejected, so this is what
    /// bounds memory use when clients do not read them. Returns false if every connection is within its reserve.
    fn close_greediest(&mut self, now: Time) -> bool {
        let of_clients = self.clients.connections.range(ConnectionId::FIRST_CLIENT..);
        let greediest = of_clients.map(|(id, connection)| (connection.held_bytes(), *id)).max();
        let Some((_, id)) = greediest.filter(|(bytes, _)| *bytes > RESERVE_BYTES) else { return false };

        self.clients.change(id, |connection| connection.output.clear());
        self.clients.close(now, id, &mut self.shared.effects);
        let text = "closed the connection of a client that was not reading its responses as fast as they were \
                    produced: client memory use exceeded twice `max_client_bytes`";
        self.shared.warn_about(now, About::UnknownPeer, Topic::Violation, text);
        true
    }
}
