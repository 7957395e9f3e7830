//! Operators on the network: what they may ask of this server, and what they get.
//!
//! An operator may ask a group for everything that a host may, except proposals and reads. Its requests go the same way
//! through the group, and end in the same way. The handshake has checked that the dialler is an operator
//! ([`crate::transport::ConnectionEvent::Operator`]).
//!
//! Operators never take the place of members: their connections, requests and bytes have limits of their own. Each
//! connection has at most one request at a time.
//!
//! A server that has stopped, or whose recovery waits for its disk, talks to no peer. It still answers operators: they need it
//! most then.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::Endpoint;
use super::event::{ConnectionId, Effect, Question, Request};
use super::host_events::{About, Topic};
use super::requests::outcome::{NotApplied, Outcome, RequestId};
use crate::transport::{
    Greeted, Greeting, OperatorAnswer, OperatorConnection, OperatorRequest, Refusal, RefusalKind, Violation,
};
use crate::types::{GroupId, GroupSummary, ServerId, Subject, Time};

/// The most connections of operators. Another one ends the one that has been idle for the longest time.
const MAX_CONNECTIONS: usize = 8;
/// The most requests of operators that are in progress. Some may be those of connections that have ended.
const MAX_REQUESTS: usize = 16;
/// How long an operator may take for its next request, and for receiving the answer before.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// How long a server that talks to no peer waits for the hello of an operator.
const HELLO_TIME: Duration = Duration::from_secs(2);
/// A recovery that takes longer may never end. Until then, an operator connects again, and so gets a server that is ready.
const LONG_RECOVERY: Duration = Duration::from_secs(1);
/// The most groups in one answer.
const GROUPS_PER_ANSWER: usize = 256;

/// One operator.
struct Operator {
    connection: OperatorConnection,
    /// When it was welcomed, or its last request was answered.
    idle_since: Time,
}

impl Operator {
    fn deadline(&self) -> Time {
        if self.connection.is_asked() { Time::NEVER } else { self.idle_since + IDLE_TIME }
    }
}

/// The connections and requests of operators.
#[derive(Default)]
pub(super) struct Operators {
    operators: BTreeMap<ConnectionId, Operator>,
    /// Connections to a server that talks to no peer, and until when their first frame must come.
    greetings: BTreeMap<ConnectionId, (Greeting, Time)>,
    /// The requests that groups work on, and where their answers go.
    open: BTreeMap<RequestId, ConnectionId>,
    /// How many requests groups were given.
    requests: u64,
    /// When the server began to make its recovered log durable.
    first_iteration_at: Option<Time>,
}

impl Operators {
    /// When [`Endpoint::serve_operators`] must be called next.
    pub(super) fn deadline(&self) -> Time {
        let greetings = self.greetings.values().map(|(_, until)| *until);
        self.operators.values().map(Operator::deadline).chain(greetings).min().unwrap_or(Time::NEVER)
    }

    /// The system took bytes of a connection. Returns whether it is that of an operator.
    pub(super) fn sent(&mut self, id: ConnectionId, bytes: usize) -> bool {
        self.operators.get_mut(&id).map(|operator| operator.connection.sent(bytes)).is_some()
    }

    /// A connection ended. Returns whether it was that of an operator. Its request goes on.
    pub(super) fn closed(&mut self, id: ConnectionId) -> bool {
        self.operators.remove(&id).is_some() || self.greetings.remove(&id).is_some()
    }

    /// Welcomes an operator, or refuses it if all others have requests in progress.
    fn admit(&mut self, now: Time, id: ConnectionId, me: ServerId, effects: &mut Vec<Effect>) {
        if self.operators.len() >= MAX_CONNECTIONS {
            let idle = self.operators.iter().filter(|(_, operator)| !operator.connection.is_asked());
            let Some(idlest) = idle.min_by_key(|(_, operator)| operator.idle_since).map(|(&id, _)| id) else {
                let text = format!("{MAX_CONNECTIONS} operators wait for answers of server {me}: try again later");
                let frame = OperatorConnection::refuse(&Refusal::new(RefusalKind::OperatorsBusy, text));
                effects.extend([Effect::Send { connection: id, frame }, Effect::Close { connection: id }]);
                return;
            };
            self.operators.remove(&idlest);
            effects.push(Effect::Close { connection: idlest });
        }
        let (connection, frame) = OperatorConnection::welcome(me);
        self.operators.insert(id, Operator { connection, idle_since: now });
        effects.push(Effect::Send { connection: id, frame });
    }

    pub(super) fn answer(
        &mut self,
        now: Time,
        id: ConnectionId,
        group: GroupId,
        answer: OperatorAnswer,
        effects: &mut Vec<Effect>,
    ) {
        // The operator may have gone.
        let Some(operator) = self.operators.get_mut(&id) else { return };
        operator.idle_since = now;
        let frames = operator.connection.answer(group, answer);
        effects.extend(frames.into_iter().map(|frame| Effect::Send { connection: id, frame }));
    }

    /// Names a request that a group will end. `None` if there are too many.
    fn begin(&mut self, id: ConnectionId) -> Option<RequestId> {
        if self.open.len() >= MAX_REQUESTS {
            return None;
        }
        self.requests += 1;
        let request_id = RequestId::of_operator(self.requests);
        self.open.insert(request_id, id);
        Some(request_id)
    }

    /// Takes the ends of operators' requests out of the effects. The I/O layer does not know their request ids.
    fn take_ended(&mut self, effects: &mut Vec<Effect>) -> Vec<(ConnectionId, GroupId, Outcome)> {
        let mut ended = Vec::new();
        if self.open.is_empty() {
            return ended;
        }
        effects.retain_mut(|effect| {
            let Effect::Complete { group, request_ids, outcome } = effect else { return true };
            request_ids.retain(|request_id| match self.open.remove(request_id) {
                Some(id) => {
                    ended.push((id, *group, outcome.clone()));
                    false
                }
                None => true,
            });
            !request_ids.is_empty()
        });
        ended
    }
}

/// What an operator may ask of a group, and its timeout if it has one. `None`: the server itself answers.
fn request_to_group(request: OperatorRequest) -> Option<(Request, Option<Duration>)> {
    Some(match request {
        OperatorRequest::ServerStatus { .. }
        | OperatorRequest::GroupStatus
        | OperatorRequest::Health
        | OperatorRequest::Events { .. }
        | OperatorRequest::Metrics
        | OperatorRequest::Settings => return None,
        OperatorRequest::ChangeMembers { changes, timeout } => (Request::ChangeMembers { changes }, Some(timeout)),
        OperatorRequest::CancelChange => (Request::CancelChange, None),
        OperatorRequest::TransferLeadership { to, timeout } => (Request::TransferLeadership { to }, Some(timeout)),
        OperatorRequest::CancelTransfer => (Request::CancelTransfer, None),
        OperatorRequest::CheckConsistency { timeout } => (Request::CheckConsistency, Some(timeout)),
        OperatorRequest::Snapshot => (Request::Snapshot, None),
    })
}

impl Endpoint {
    /// A connection was accepted while this server takes no part in its groups. If that will last, the first frame decides
    /// whether the dialler is an operator. Every other connection is closed.
    pub(super) fn on_accepted_while_out(&mut self, now: Time, id: ConnectionId, authenticated: Option<Subject>) {
        let (server, effects) = (&self.shared.server, &mut self.shared.effects);
        let has_lasted = self.operators.first_iteration_at.is_some_and(|at| now.since(at) >= LONG_RECOVERY);
        let will_last = server.stopped.is_some() || !self.shared.log.storage.has_capacity() || has_lasted;
        if server.is_closed || !will_last || matches!(authenticated, Some(Subject::Server(_) | Subject::Named(_))) {
            return effects.push(Effect::Close { connection: id });
        }
        let greetings = &mut self.operators.greetings;
        if greetings.len() >= MAX_CONNECTIONS {
            effects.extend(greetings.pop_first().map(|(connection, _)| Effect::Close { connection }));
        }
        greetings.insert(id, (Greeting::new(authenticated), now + HELLO_TIME));
    }

    /// Takes the first bytes of a connection. Returns `false` if the connection waits for no hello of an operator.
    fn on_greeting_bytes(&mut self, now: Time, id: ConnectionId, bytes: &Bytes) -> bool {
        let Some((greeting, _)) = self.operators.greetings.get_mut(&id) else { return false };
        let (me, effects) = (&self.shared.server.me, &mut self.shared.effects);
        let Some(greeted) = greeting.receive(bytes.clone(), &me.cluster, me.id) else { return true };
        self.operators.greetings.remove(&id);
        match greeted {
            Greeted::Operator => self.operators.admit(now, id, me.id, effects),
            Greeted::Refused(frame) => {
                effects.extend([Effect::Send { connection: id, frame }, Effect::Close { connection: id }]);
            }
            Greeted::Other => effects.push(Effect::Close { connection: id }),
        }
        true
    }

    /// A dialler has shown that it is an operator.
    pub(super) fn on_operator(&mut self, now: Time, id: ConnectionId) {
        self.shared.peers.release(id);
        self.operators.admit(now, id, self.shared.server.me.id, &mut self.shared.effects);
    }

    /// Takes bytes of an operator. Returns `false` if the connection is not that of one.
    pub(super) fn on_operator_bytes(&mut self, now: Time, id: ConnectionId, bytes: &Bytes) -> bool {
        let Some(operator) = self.operators.operators.get_mut(&id) else {
            return self.on_greeting_bytes(now, id, bytes);
        };
        match operator.connection.receive(bytes.clone()) {
            Ok(None) => {}
            Ok(Some((group, request))) => self.on_operator_request(now, id, group, request),
            Err(violation) => self.refuse_operator(now, id, &violation),
        }
        true
    }

    fn refuse_operator(&mut self, now: Time, id: ConnectionId, violation: &Violation) {
        self.operators.closed(id);
        self.shared.effects.push(Effect::Close { connection: id });
        let text = format_args!("the connection of an operator broke the protocol and was closed: {violation}");
        self.shared.warn_about(now, About::UnknownPeer, Topic::Violation, text);
    }

    fn on_operator_request(&mut self, now: Time, id: ConnectionId, group: GroupId, request: OperatorRequest) {
        let me = self.shared.server.me.id;
        let mut ask = |question| self.shared.effects.push(Effect::Ask { connection: id, group, question });
        let refused = |reason| OperatorAnswer::Ended(Outcome::NotApplied(reason));
        let answer = match request {
            // Only the I/O layer knows these.
            OperatorRequest::Events { least } => return ask(Question::Events { least }),
            OperatorRequest::Metrics => return ask(Question::Metrics),
            OperatorRequest::Settings => return ask(Question::Settings),
            OperatorRequest::ServerStatus { from } => self.status_for_operator(from),
            OperatorRequest::Health => OperatorAnswer::Health(self.health()),
            _ => match (self.group_status(group), request_to_group(request)) {
                (None, _) => refused(NotApplied::Invalid(format!("group {group} is not started on server {me}"))),
                (Some(status), None) => OperatorAnswer::GroupStatus(Box::new(status)),
                (Some(_), Some((request, timeout))) => match self.operators.begin(id) {
                    Some(request_id) => {
                        let deadline = timeout.map(|timeout| now + timeout);
                        return self
                            .with_group(now, group, |group, cx| group.request(cx, request_id, request, deadline));
                    }
                    None => refused(NotApplied::Overloaded),
                },
            },
        };
        self.operators.answer(now, id, group, answer, &mut self.shared.effects);
    }

    fn status_for_operator(&self, from: GroupId) -> OperatorAnswer {
        let mut ids = self.groups.ids_from(from);
        let statuses = ids.by_ref().take(GROUPS_PER_ANSWER).filter_map(|id| Some((id, self.group_status(id)?)));
        let groups = statuses.map(|(id, status)| GroupSummary {
            id,
            role: status.role,
            term: status.term,
            leader: status.leader,
            commit: status.commit,
            applied: status.applied,
            is_stopped: status.stopped.is_some(),
        });
        let groups = groups.collect();
        OperatorAnswer::ServerStatus { server: self.server_status(), groups, next: ids.next() }
    }

    /// At the end of an iteration: answers the requests that groups have ended, and ends connections that are idle. All end
    /// when the server is closed.
    pub(super) fn serve_operators(&mut self, now: Time) {
        self.operators.first_iteration_at.get_or_insert(now);
        for (id, group, outcome) in self.operators.take_ended(&mut self.shared.effects) {
            let answer = self.with_address(outcome);
            self.operators.answer(now, id, group, answer, &mut self.shared.effects);
        }
        let is_closed = self.shared.server.is_closed;
        let late = self.operators.greetings.extract_if(.., |_, (_, until)| is_closed || *until <= now);
        self.shared.effects.extend(late.map(|(connection, _)| Effect::Close { connection }));
        let over = self.operators.operators.extract_if(.., |_, operator| is_closed || operator.deadline() <= now);
        self.shared.effects.extend(over.map(|(connection, _)| Effect::Close { connection }));
    }

    /// Tells the operator where the leader is, if only a leader can serve the request.
    fn with_address(&self, outcome: Outcome) -> OperatorAnswer {
        if let Outcome::NotApplied(NotApplied::NotLeader { leader: Some(leader) }) = outcome
            && let Some(address) = self.shared.peers.address_of(leader)
        {
            return OperatorAnswer::AskLeader { leader, address };
        }
        OperatorAnswer::Ended(outcome)
    }
}
