//! Routes client commands and queries through their group.
//!
//! The calls that a group's clients send in one iteration are batched: the commands are validated together and become
//! one entry, and the queries share one read.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::Clients;
use super::connection::{Caller, Kind};
use crate::apply::{Candidate, Completion, Outcome as Ended, PendingQuery, Ticket, Work};
use crate::client::wire::{self, Call, End, MAX_CALL_HEADER_BYTES, MAX_QUERIES, MAX_WAITS, Violation};
use crate::endpoint::Endpoint;
use crate::endpoint::event::{Effect, Request};
use crate::endpoint::group::check_version;
use crate::types::{
    ClientName, CommandsBuilder, ConnectionId, Consistency, GroupId, GroupSettings, NewEntry, NotApplied, Outcome,
    RequestId, SessionId, SessionKey, Time,
};

/// How long a read waits for its requested revision before the client has to retry.
const AT_LEAST_TIME: Duration = Duration::from_secs(1);

/// A command's call, its key in the session, and its deadline.
type CommandCall = (Caller, SessionKey, Time);

/// The calls batched for one group in this iteration.
#[derive(Default)]
pub(super) struct Gathered {
    commands: Vec<CommandCall>,
    candidates: Vec<Candidate>,
    reads: Vec<(Consistency, Vec<PendingQuery>)>,
}

/// The pending work that a request ID refers to.
pub(super) enum Pending {
    /// Commands that the application is validating.
    Check(Vec<CommandCall>),
    /// The commands of an entry, in order.
    Entry(VecDeque<Caller>),
    /// Queries waiting for the state to become fresh enough. Each also has its own request ID.
    Read(Vec<PendingQuery>),
    Query(Caller, Ticket),
    /// An entry that opens a session or renews the given one.
    Session(Caller, Option<SessionId>),
    /// Any other client call.
    Other(Caller),
    Operation(Caller),
}

impl Pending {
    /// Returns the size of the payloads that are stored here, in bytes.
    pub(super) fn payload_bytes(&self) -> usize {
        if let Self::Read(queries) = self { queries.iter().map(PendingQuery::client_bytes).sum() } else { 0 }
    }
}

/// Converts a duration in a call into a time. Returns `None` for 0, which stands for no duration.
fn time_after(now: Time, duration_ms: u64) -> Option<Time> {
    (duration_ms > 0).then(|| now + Duration::from_millis(duration_ms))
}

impl Clients {
    /// Registers a call, which counts against the limits until it is answered.
    pub(super) fn caller(&mut self, connection: ConnectionId, id: u64, kind: Kind, bytes: usize) -> Caller {
        let caller = Caller { connection, id, kind, bytes };
        self.budget.held.change(0, bytes);
        self.change(connection, |connection| connection.begin(&caller));
        caller
    }

    fn refuse(&mut self, connection: ConnectionId, id: u64, end: End) {
        let caller = self.caller(connection, id, Kind::Other, 0);
        self.answer(caller, end);
    }

    /// Rejects a partially received call, and discards its remaining bytes as they arrive.
    pub(super) fn reject_unfinished(&mut self, id: ConnectionId, call: u64, reason: NotApplied) {
        self.change(id, |connection| {
            connection.arriving_bytes = 0;
            connection.splitter.skip();
        });
        self.refuse(id, call, reason.into());
    }

    /// Returns a ticket for each connection that these commands came from.
    fn tickets_for(&self, commands: &[CommandCall]) -> Vec<Ticket> {
        let by_connection = commands.chunk_by(|one, next| one.0.connection == next.0.connection);
        let accounts = by_connection.filter_map(|calls| self.connections.get(&calls[0].0.connection)?.account.clone());
        accounts.map(|account| Ticket::new(account, 0)).collect()
    }

    /// Removes a read whose state is now fresh enough, and returns those of its queries that have not been canceled.
    pub(super) fn take_queries(&mut self, read: RequestId) -> Vec<PendingQuery> {
        let Some(Pending::Read(mut queries)) = self.pending.remove(&read) else { return Vec::new() };
        queries.retain(|query| {
            let is_wanted = !query.ticket.as_ref().is_some_and(Ticket::is_cancelled);
            if !is_wanted {
                self.end(query.request_id, &NotApplied::Cancelled.into());
            }
            is_wanted
        });
        queries
    }

    /// Cancels queries, wherever they are. Each is answered when it would have run, or when it has stopped waiting.
    pub(super) fn cancel(&self, group: GroupId, queries: impl Iterator<Item = RequestId>, effects: &mut Vec<Effect>) {
        let mut waits = Vec::new();
        for request_id in queries {
            if let Some(Pending::Query(caller, ticket)) = self.pending.get(&request_id) {
                ticket.cancel();
                waits.extend((caller.kind == Kind::Wait).then_some(request_id));
            }
        }

        if !waits.is_empty() {
            let work = Work::EndWaits { request_ids: Some(waits), reason: NotApplied::Cancelled };
            effects.push(Effect::Execute { group, work });
        }
    }

    /// Completes all calls under a request ID with the same outcome.
    fn end(&mut self, request_id: RequestId, end: &End) {
        match self.pending.remove(&request_id) {
            Some(Pending::Check(commands)) => {
                for (caller, ..) in commands {
                    self.answer(caller, end.clone());
                }
            }
            Some(Pending::Entry(callers)) => {
                for caller in callers {
                    self.answer(caller, end.clone());
                }
            }
            Some(Pending::Read(queries)) => {
                for query in &queries {
                    self.end(query.request_id, end);
                }
            }
            Some(Pending::Query(caller, _)) => self.end_query(caller, end.clone()),
            Some(Pending::Session(caller, _) | Pending::Other(caller)) => self.answer(caller, end.clone()),
            Some(Pending::Operation(caller)) => {
                self.operations -= 1;
                self.answer(caller, end.clone());
            }
            None => {}
        }
    }

    fn end_query(&mut self, caller: Caller, end: End) {
        if let Some(client) = self.connections.get_mut(&caller.connection).and_then(|it| it.client_mut()) {
            client.queries.remove(&caller.id);
        }
        self.answer(caller, end);
    }
}

impl Endpoint {
    /// Checks whether a connection may use this many additional bytes.
    fn check_room(&self, id: ConnectionId, kind: Kind, bytes: usize) -> Result<(), NotApplied> {
        let Some(connection) = self.clients.connections.get(&id) else { return Ok(()) };
        let budget = &self.clients.budget;
        if bytes > budget.max_call_bytes() || kind == Kind::Wait && bytes > budget.limit.get() / 4 {
            return Err(NotApplied::TooLarge);
        }

        // Large commands must leave half of the group's capacity for small commands and for the local application.
        let is_crowded = || {
            kind == Kind::Command
                && !connection.has_reserve(bytes)
                && connection.client().is_some_and(|it| !self.has_capacity(it.group))
        };
        if connection.has_room(kind, bytes) && !is_crowded() { Ok(()) } else { Err(NotApplied::Overloaded) }
    }

    /// Charges for the part of a call that has arrived so far. If the call is too large or there is not enough memory,
    /// it is rejected immediately and its remaining bytes are discarded as they arrive.
    pub(super) fn admit_unfinished(&mut self, now: Time, id: ConnectionId) {
        let Some(connection) = self.clients.connections.get(&id).filter(|it| it.splitter.is_inside_frame()) else {
            return;
        };
        let unfinished = connection.splitter.unfinished_call().filter(|_| connection.client().is_some());
        let arrived_bytes = connection.splitter.buffered_bytes();
        self.clients.sweep_by(now + super::SWEEP_INTERVAL);

        let Some((length, call)) = unfinished else { return };
        self.clients.change(id, |connection| connection.arriving_bytes = 0);
        let max_bytes = self.clients.budget.max_call_bytes().min(self.shared.settings.max_entry_bytes);
        let room = if length > max_bytes + MAX_CALL_HEADER_BYTES {
            Err(NotApplied::TooLarge)
        } else {
            self.check_room(id, Kind::Other, arrived_bytes)
        };
        match room {
            Ok(()) => _ = self.clients.change(id, |connection| connection.arriving_bytes = arrived_bytes),
            Err(reason) => self.clients.reject_unfinished(id, call, reason),
        }
    }

    pub(super) fn on_client_call(&mut self, now: Time, id: ConnectionId, call: Call) -> Result<(), Violation> {
        let Call { id: call, request } = call;
        let Some(connection) = self.clients.connections.get_mut(&id) else { return Ok(()) };
        self.clients.budget.held.change(std::mem::take(&mut connection.arriving_bytes), 0);
        connection.record();
        let open = [Kind::Query, Kind::Wait, Kind::Other].map(|kind| connection.open(kind));
        let is_in_window = connection.window.has_room(connection.open(Kind::Command));
        let client = connection.client_mut().expect("the connection was admitted as a client");
        let (group, name, session, is_urgent) = (client.group, client.name, client.session, client.is_expedited);

        let (kind, length, has_slot) = match &request {
            wire::Request::Operate { .. } => return Err(Violation::Rule("a client sent an operator request")),
            wire::Request::Cancel => {
                let request_id = client.queries.get(&call).copied();
                self.clients.cancel(group, request_id.into_iter(), &mut self.shared.effects);
                return Ok(());
            }
            wire::Request::Expedite => {
                client.is_expedited = true;
                return Ok(());
            }
            wire::Request::Query { .. } if client.queries.contains_key(&call) => {
                return Err(Violation::Rule("two pending calls have the same ID"));
            }
            wire::Request::Query { wait_ms: 0, request, .. } => {
                (Kind::Query, request.as_ref().map_or(0, Bytes::len), open[0] < MAX_QUERIES)
            }
            wire::Request::Query { request, .. } => {
                (Kind::Wait, request.as_ref().map_or(0, Bytes::len), open[1] < MAX_WAITS)
            }
            _ if client.is_read_only => {
                let denied = NotApplied::Denied(format!("the credentials of client {name} are read-only"));
                self.clients.refuse(id, call, denied.into());
                return Ok(());
            }
            wire::Request::Propose { command, .. } => (Kind::Command, command.len(), is_in_window),
            wire::Request::Session(_) => {
                client.writes = true;
                (Kind::Other, 0, open[2] == 0)
            }
            // A closing client does not wait for a renewal that is still pending.
            wire::Request::CloseSession(_) => (Kind::Other, 0, open[2] <= 1),
        };

        self.clients.counts.calls += 1;
        let room = if length > self.shared.settings.max_entry_bytes {
            Err(NotApplied::TooLarge)
        } else if has_slot {
            self.check_room(id, kind, kind.cost_bytes(length))
        } else {
            Err(NotApplied::Overloaded)
        };
        if let Err(reason) = room {
            self.clients.refuse(id, call, reason.into());
            return Ok(());
        }

        let caller = self.clients.caller(id, call, kind, kind.cost_bytes(length));
        match (request, session) {
            (
                wire::Request::Propose { sequence, lowest_outstanding, min_version, timeout_ms, command },
                Some(session),
            ) => {
                let key = SessionKey { session, sequence, lowest_outstanding };
                let deadline = time_after(now, timeout_ms).unwrap_or(Time::NEVER);
                let check = || {
                    self.groups.raft(group).map_or(Err(NotApplied::Stopped), |raft| check_version(raft, min_version))
                };
                match if min_version > 0 { check() } else { Ok(()) } {
                    // This is final, because a retry would have even less time left. The view comes first, because
                    // it tells the client whether the leader might still accept the command.
                    Ok(()) if !self.admit_command(now, (id, group), key, deadline) => {
                        self.add_view(id);
                        self.clients.answer(caller, End::Failed(NotApplied::Overloaded));
                    }
                    Ok(()) => self.gather_command(group, (caller, key, deadline), name, command),
                    Err(reason) => self.clients.answer(caller, reason.into()),
                }
            }
            (wire::Request::Query { consistency, wait_ms, timeout_ms, request }, _) => {
                let deadline = time_after(now, timeout_ms).unwrap_or(Time::NEVER);
                self.gather_query(caller, consistency, request, time_after(now, wait_ms), deadline);
            }
            (wire::Request::Session(session), _) => {
                let request_id = self.clients.begin(Pending::Session(caller, session));
                let entry = session.map_or_else(NewEntry::session_open, NewEntry::session_renewal);
                self.propose(now, group, vec![(request_id, NewEntry { is_urgent, ..entry.for_client(name) })], None);
            }
            (wire::Request::CloseSession(session), _) => {
                let request_id = self.clients.begin(Pending::Other(caller));
                let entry = NewEntry { is_urgent, ..NewEntry::session_close(session).for_client(name) };
                self.propose(now, group, vec![(request_id, entry)], None);
            }
            _ => self.clients.answer(
                caller,
                NotApplied::InvalidState("the connection has no session: open one first".into()).into(),
            ),
        }
        Ok(())
    }

    /// Returns false if a command is unlikely to finish in time.
    ///
    /// A command that follows an admitted one needs less time to spare, because a gap in the sequence numbers would
    /// stall the client's pipeline until it has drained. A client limits such commands itself (`client/pacing.rs`), but
    /// many clients together can still exceed the capacity.
    fn admit_command(
        &mut self,
        now: Time,
        (id, group): (ConnectionId, GroupId),
        key: SessionKey,
        deadline: Time,
    ) -> bool {
        let Some(admission) = self.groups.get(group).map(|slot| &slot.common.requests.admission) else { return true };
        let left = deadline.since(now);
        if left >= admission.min_timeout(now) {
            return true;
        }

        let Some(client) = self.clients.connections.get_mut(&id).and_then(|it| it.client_mut()) else { return true };
        let follows = key.sequence > key.lowest_outstanding && key.sequence - 1 != client.last_rejected;
        if follows && left >= admission.favored_min_timeout(now) {
            return true;
        }
        client.last_rejected = key.sequence;
        self.shared.counts.rare.not_admitted += 1;
        false
    }

    fn gather_command(&mut self, group: GroupId, call: CommandCall, client: ClientName, data: Bytes) {
        let (caller, key, deadline) = call;
        if let Err(error) = key.check() {
            return self.clients.answer(caller, NotApplied::InvalidState(error.to_string()).into());
        }
        let gathered = self.clients.gathered.entry(group).or_default();
        gathered.commands.push((caller, key, deadline));
        gathered.candidates.push(Candidate { client, data, refusal: None });
    }

    fn gather_query(
        &mut self,
        caller: Caller,
        consistency: Consistency,
        request: Option<Bytes>,
        wait_until: Option<Time>,
        deadline: Time,
    ) {
        const IS_CLIENT: &str = "the query has just arrived from a client";
        let (id, call) = (caller.connection, caller.id);
        let ticket = Ticket::new(self.clients.connections[&id].account.clone().expect(IS_CLIENT), caller.bytes);
        let request_id = self.clients.begin(Pending::Query(caller, ticket.clone()));
        let client = self.clients.connections.get_mut(&id).and_then(|it| it.client_mut()).expect(IS_CLIENT);
        client.queries.insert(call, request_id);

        let (group, client, ticket) = (client.group, Some(client.name), Some(ticket));
        let query = PendingQuery { request_id, request, client, ticket, deadline, wait_until, waited_through: 0 };
        let reads = &mut self.clients.gathered.entry(group).or_default().reads;
        // Searching the last four reads is enough: three consistency levels do not specify a revision, and queries that
        // do often specify the same one.
        match reads.iter_mut().rev().take(4).find(|(of, _)| *of == consistency) {
            Some((_, queries)) => queries.push(query),
            None => reads.push((consistency, vec![query])),
        }
    }

    /// Submits the batched calls to their groups at the end of an iteration.
    pub(in crate::endpoint) fn begin_client_calls(&mut self, now: Time) {
        while let Some((group, Gathered { commands, candidates, reads })) = self.clients.gathered.pop_first() {
            for (consistency, queries) in reads {
                let request_id = self.clients.begin(Pending::Read(queries));
                let deadline = matches!(consistency, Consistency::AtLeast(_)).then_some(now + AT_LEAST_TIME);
                self.request(now, group, request_id, Request::Read { consistency }, deadline);
            }

            if commands.is_empty() {
                continue;
            }
            if self.clients.served.get(&group).is_some_and(|served| served.accepts_all) {
                self.propose_commands(now, group, commands, candidates);
                continue;
            }

            let tickets = self.clients.tickets_for(&commands);
            let request_id = self.clients.begin(Pending::Check(commands));
            match self.check_state_is_recent(group) {
                Ok(()) => {
                    self.with_group(now, group, |_, cx| cx.common.requests.validating += candidates.len() as u64);
                    let work = Work::Check { request_id, commands: candidates, tickets };
                    self.shared.effects.push(Effect::Execute { group, work });
                }
                Err(reason) => self.clients.end(request_id, &reason.into()),
            }
        }
    }

    /// Checks that the state includes all entries from earlier terms. Command validation may read the state, such as a
    /// permissions table, which is initially empty after a restart.
    fn check_state_is_recent(&self, group: GroupId) -> Result<(), NotApplied> {
        let slot = self.groups.get(group).ok_or(NotApplied::Closed)?;
        let raft = slot.common.raft().ok_or(NotApplied::Stopped)?;
        match raft.leader() {
            None => Err(NotApplied::NotLeader { leader: None }),
            Some(_) if raft.term_at(raft.delivered_index()) == Some(raft.hard_state().term) => Ok(()),
            Some(_) => Err(NotApplied::Unavailable("the member is still catching up with its group".into())),
        }
    }

    /// Handles the result of the application's command validation.
    pub(in crate::endpoint) fn on_checked(
        &mut self,
        now: Time,
        group: GroupId,
        request_id: RequestId,
        candidates: Vec<Candidate>,
        has_check: bool,
    ) {
        self.clients.served.entry(group).and_modify(|served| served.accepts_all = !has_check);
        if let Some(Pending::Check(commands)) = self.clients.pending.remove(&request_id) {
            let count = commands.len() as u64;
            self.propose_commands(now, group, commands, candidates);
            self.with_group(now, group, |_, cx| {
                cx.common.requests.validating = cx.common.requests.validating.saturating_sub(count);
            });
        }
    }

    fn propose_commands(&mut self, now: Time, group: GroupId, commands: Vec<CommandCall>, candidates: Vec<Candidate>) {
        let mut entries: Vec<(CommandsBuilder, VecDeque<Caller>, bool)> = Vec::new();
        let max_bytes = self.shared.settings.uncommitted_bytes;
        let mut max_commands = usize::MAX;
        self.with_group(now, group, |_, cx| {
            if cx.common.machine.evaluates {
                max_commands = CommandsBuilder::MAX_EVALUATED;
            }
        });
        let mut left_bytes: usize =
            candidates.iter().map(|it| CommandsBuilder::cost_bytes(Some(&SessionKey::PLACEHOLDER), &it.data)).sum();
        for ((caller, key, deadline), Candidate { data, refusal, .. }) in commands.into_iter().zip(candidates) {
            let bytes = CommandsBuilder::cost_bytes(Some(&key), &data);
            left_bytes -= bytes;
            if let Some(refusal) = refusal {
                self.clients.answer(caller, (*refusal).into());
                continue;
            }
            if deadline < now {
                // The command has waited too long for validation.
                self.clients.answer(caller, NotApplied::Overloaded.into());
                continue;
            }

            let mut is_urgent = false;
            if let Some(client) = self.clients.connections.get_mut(&caller.connection).and_then(|it| it.client_mut()) {
                // The session would not apply a command whose predecessor was rejected, so keep it out of the log.
                if key.sequence > key.lowest_outstanding && key.sequence - 1 > client.last_proposed {
                    self.clients.answer(caller, NotApplied::Busy.into());
                    continue;
                }
                (client.last_proposed, is_urgent) = (key.sequence, client.is_expedited);
            }

            let fits = |(builder, callers, has_urgent): &(CommandsBuilder, VecDeque<Caller>, bool)| {
                let has_space = builder.has_capacity(bytes) && builder.payload_bytes() + bytes <= max_bytes;
                has_space && callers.len() < max_commands && *has_urgent == is_urgent
            };
            if !entries.last().is_some_and(fits) {
                let mut builder = CommandsBuilder::default();
                builder.reserve(0, (bytes + left_bytes).min(CommandsBuilder::MAX_BYTES));
                entries.push((builder, VecDeque::new(), is_urgent));
            }
            let (builder, callers, _) = entries.last_mut().expect("an entry was added above if there was none");
            builder.push(Some(&key), &data);
            callers.push_back(caller);
        }

        let entry = |(builder, callers, is_urgent)| {
            (self.clients.begin(Pending::Entry(callers)), NewEntry { is_urgent, ..NewEntry::commands(builder) })
        };
        let entries: Vec<_> = entries.into_iter().map(entry).collect();
        let has_urgent = entries.iter().any(|(_, entry)| entry.is_urgent);
        if has_urgent || entries.iter().map(|(_, entry)| entry.cost_bytes()).sum::<usize>() > max_bytes {
            // They would be rejected together, and an idle leader would accept all of them, whatever their size.
            entries.into_iter().for_each(|entry| self.propose(now, group, vec![entry], None));
        } else if !entries.is_empty() {
            self.propose(now, group, entries, None);
        }
    }

    /// Handles a request that a group completed without passing it to the executor.
    pub(super) fn on_client_request_ended(&mut self, request_id: RequestId, outcome: Outcome) {
        let end = match self.clients.pending.get(&request_id) {
            Some(Pending::Operation(_)) => self.end_for_operator(outcome),
            _ => Completion::from(outcome).into(),
        };
        self.clients.end(request_id, &end);
    }

    /// Handles requests completed by an executor.
    pub(in crate::endpoint) fn on_answered(&mut self, group: GroupId, answers: Vec<(RequestId, Completion)>) {
        let mut answers = answers.into_iter().peekable();
        while let Some((request_id, completion)) = answers.next() {
            match self.clients.pending.remove(&request_id) {
                Some(Pending::Entry(mut callers)) => {
                    let mut next = Some(completion);
                    while let Some(completion) = next
                        && let Some(caller) = callers.pop_front()
                    {
                        self.clients.answer(caller, completion.into());
                        next = answers.next_if(|(id, _)| *id == request_id).map(|(_, completion)| completion);
                    }
                    if !callers.is_empty() {
                        self.clients.pending.insert(request_id, Pending::Entry(callers));
                    }
                }
                Some(Pending::Query(caller, ticket)) => {
                    // The connection takes over the memory that the executor charged for the response.
                    let response_bytes = completion.result.len();
                    self.clients.end_query(caller, completion.into());
                    ticket.account().change_response(response_bytes, 0);
                }
                Some(Pending::Session(caller, session)) => self.on_session_answered(group, caller, session, completion),
                Some(Pending::Other(caller)) => self.clients.answer(caller, completion.into()),
                Some(Pending::Check(_) | Pending::Read(_) | Pending::Operation(_)) | None => {
                    unreachable!("an executor completes only entries and queries, and each only once")
                }
            }
        }
    }

    fn on_session_answered(
        &mut self,
        group: GroupId,
        caller: Caller,
        renewed: Option<SessionId>,
        completion: Completion,
    ) {
        let session = renewed.or(SessionId::read(&completion.result)).filter(|_| completion.outcome == Ended::Applied);
        if let Some(client) = self.clients.connections.get_mut(&caller.connection).and_then(|it| it.client_mut()) {
            (client.session, client.last_proposed, client.last_rejected) = (session, 0, 0);
        }

        let settings =
            self.groups.raft(group).map_or_else(GroupSettings::default, |raft| raft.configuration().settings.clone());
        let expiry_ms = u64::try_from(settings.session_expiry.as_millis()).unwrap_or(u64::MAX);
        self.clients
            .answer(caller, session.map_or_else(|| completion.into(), |session| End::Session { session, expiry_ms }));
    }
}
