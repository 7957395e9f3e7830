//! Forwards the local application's requests to the leader: proposals, and read index requests for linearizable reads.
//!
//! Each request is sent only once, because this server cannot distinguish a lost request from a lost response. Requests
//! travel on a *route*, which consists of the two connections between the two servers during one leader term. When any
//! part of the route changes, all unanswered requests fail. Proposals have an unknown outcome, and reads are reported
//! as not applied because they do not change anything.
//!
//! Proposals stay in order, as in go-back-N. Each forward identifies its predecessor if that is still unanswered, and
//! the leader accepts a forward only if it accepted the predecessor. A rejection therefore applies to all later
//! proposals too, and the follower starts again from the first of them. A forward that is lost with its route cannot
//! arrive late, because a leader accepts it only in the same term, and closes a server's old connection before
//! accepting a new one. Urgent proposals are exempt from this order: they have no predecessor, and are not one.
//!
//! When the leader has appended a proposal, it responds with the log position. From then on, the proposal waits for its
//! entry like any other (`proposals.rs`).

use std::collections::BTreeMap;

use super::evaluation::{self, Evaluation, Proposer};
use crate::endpoint::context::Context;
use crate::endpoint::event::ConnectionId;
use crate::endpoint::requests::outcome::{NotApplied, Outcome, RequestId, Unknown};
use crate::raft::Raft;
use crate::transport::{ForwardAnswer, ForwardId, ForwardRefusal, PeerMessage};
use crate::types::{Index, NewEntry, Position, ReadPoint, ServerId, Term};

/// Maximum total size of the proposals in one message, in bytes, chosen so that the message fits in a frame. A larger
/// proposal is sent alone.
const MESSAGE_BYTES: usize = 96 << 10;

/// The pair of connections to and from a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Route {
    pub(super) leader: ServerId,
    /// The leader's term.
    term: Term,
    /// This server's connection to the leader.
    pub(super) outgoing: ConnectionId,
    /// The leader's connection to this server, which carries the responses.
    pub(super) incoming: ConnectionId,
}

/// Proposals that the leader was asked to append in one message.
#[derive(Debug)]
struct Forward {
    /// Empty if the requests already failed because an earlier forward was rejected.
    request_ids: Vec<RequestId>,
    bytes: usize,
    /// The number of commands and session requests in the proposals.
    requests: u64,
    is_urgent: bool,
}

/// The requests that a group forwards to its leader.
#[derive(Debug, Default)]
pub(crate) struct Forwarding {
    /// Unsent proposals, which are sent together at the end of the iteration.
    fresh: Vec<(RequestId, NewEntry)>,
    /// Unsent reads. All reads in an iteration share one request to the leader.
    fresh_reads: Vec<RequestId>,
    /// The route used by the requests below.
    route: Option<Route>,
    /// Forwards that are awaiting a response, keyed by number.
    proposals: BTreeMap<u64, Forward>,
    reads: BTreeMap<u64, Vec<RequestId>>,
    /// Total size of all unanswered proposals, in bytes.
    bytes: usize,
    /// The sum of [`Forward::requests`].
    requests: u64,
    /// On a leader, the last forward accepted from each server. Disconnected servers are pruned whenever a new server
    /// is added.
    taken: BTreeMap<ServerId, ForwardId>,
}

/// Proposals that the leader appended.
#[derive(Debug)]
pub(crate) struct Taken {
    /// The log position of the first proposal.
    pub(crate) first: Position,
    pub(crate) request_ids: Vec<RequestId>,
}

/// Whether this server forwards requests that only a leader can serve.
pub(crate) fn forwards(cx: &Context<'_>) -> bool {
    let is_follower = cx.common.raft().is_some_and(|raft| !raft.is_leader());
    cx.settings.forwarding && cx.server.is_running() && is_follower
}

/// Whether this server is the leader or can reach it.
pub(crate) fn reaches_leader(cx: &Context<'_>) -> bool {
    cx.common.raft().is_some_and(Raft::is_leader) || route(cx).is_some()
}

/// The route to this server's leader, if both connections are open. A removed server does not have a route, because its
/// former leader no longer responds to it.
pub(super) fn route(cx: &Context<'_>) -> Option<Route> {
    let bootstrapped = cx.common.active().filter(|bootstrapped| bootstrapped.raft.removed().is_none())?;
    let leader = bootstrapped.raft.leader().filter(|&leader| leader != cx.me())?;
    let identity = cx.common.identity_of(leader)?;
    let (outgoing, incoming) = cx.peers.route(cx.common.id, bootstrapped.lineage, leader, identity)?;
    Some(Route { leader, term: bootstrapped.raft.hard_state().term, outgoing, incoming })
}

/// Allocates a request ID. The counter belongs to the server rather than the group, because the group may be restarted
/// while a response is in flight.
pub(super) fn next_request(cx: &mut Context<'_>) -> ForwardId {
    cx.peers.forwards += 1;
    ForwardId { incarnation: cx.server.incarnation.number, number: cx.peers.forwards }
}

impl Forwarding {
    // ---- on a follower ----

    /// Queues proposals for the leader.
    pub(crate) fn propose(&mut self, cx: &mut Context<'_>, entries: Vec<(RequestId, NewEntry)>) {
        let bytes: usize = entries.iter().map(|(_, entry)| entry.cost_bytes()).sum();
        let limit = cx.settings.forward_bytes.saturating_mul(1 + usize::from(evaluation::are_urgent(cx, &entries)));
        let refusal = if self.follow_route(cx).is_none() {
            NotApplied::NotLeader { leader: cx.common.leader() }
        } else if self.bytes > 0 && self.bytes + bytes > limit {
            NotApplied::Overloaded
        } else {
            self.bytes += bytes;
            return self.fresh.extend(entries);
        };
        cx.refuse(entries.into_iter().map(|(request_id, _)| request_id), refusal);
    }

    /// Queues a linearizable read, which needs a read index from the leader.
    pub(crate) fn read(&mut self, cx: &mut Context<'_>, request_id: RequestId) {
        if route(cx).is_some() {
            return self.fresh_reads.push(request_id);
        }
        cx.refuse([request_id], NotApplied::NotLeader { leader: cx.common.leader() });
    }

    /// Total size of the proposals that the leader has not responded to, in bytes.
    pub(crate) fn unanswered_bytes(&self) -> usize {
        self.bytes
    }

    /// The number of commands and session requests that have been sent, and that the leader has not responded to.
    pub(crate) fn unanswered_requests(&self) -> u64 {
        self.requests
    }

    /// Whether there are no pending requests.
    pub(crate) fn is_idle(&self) -> bool {
        self.fresh.is_empty() && self.fresh_reads.is_empty() && self.proposals.is_empty() && self.reads.is_empty()
    }

    /// Fails the requests whose route was lost, and returns the current route.
    fn follow_route(&mut self, cx: &mut Context<'_>) -> Option<Route> {
        let current = route(cx);
        if self.route != current {
            let lost = NotApplied::NotLeader { leader: cx.common.leader() };
            let (proposals, reads) = self.take_unanswered(cx);
            cx.counts.forwards.broken += proposals.len() as u64;
            cx.complete(proposals, Outcome::Unknown(Unknown::LeadershipLost));
            // On the new route, unsent proposals would overtake the retries of the failed ones.
            self.refuse_fresh(cx, lost.clone());
            cx.refuse(reads, lost);
            self.route = current;
        }
        current
    }

    /// Fails the requests whose route was lost.
    pub(crate) fn end_lost(&mut self, cx: &mut Context<'_>) {
        if !self.is_idle() {
            self.follow_route(cx);
        }
    }

    /// Fails the requests whose route was lost, and sends the requests queued in this iteration.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) {
        let reads = std::mem::take(&mut self.fresh_reads);
        let Some(route) = self.follow_route(cx) else {
            return cx.refuse(reads, NotApplied::NotLeader { leader: cx.common.leader() });
        };
        let fresh = std::mem::take(&mut self.fresh);
        self.send_proposals(cx, route, fresh);
        self.send_reads(cx, route, reads);
    }

    fn send_proposals(&mut self, cx: &mut Context<'_>, route: Route, mut entries: Vec<(RequestId, NewEntry)>) {
        // A leader accepts or rejects a message as a whole, so a message must not exceed the leader's limit on
        // uncommitted bytes.
        let max_bytes = MESSAGE_BYTES.min(cx.settings.uncommitted_bytes);
        // Evaluated entries need not be adjacent in the log, so each needs its own response.
        let evaluates = cx.common.raft().is_some_and(Raft::evaluates);
        let max_bytes = if evaluates { 0 } else { max_bytes };
        if !evaluates {
            // Only the evaluation queue has a use for this flag, and the leader may be too old to know it.
            entries.iter_mut().for_each(|(_, entry)| entry.is_urgent = false);
        }
        let mut rest = entries.into_iter();
        while !rest.as_slice().is_empty() {
            let mut total_bytes = 0;
            let fitting = rest.as_slice().iter().take_while(|(_, entry)| {
                total_bytes += entry.cost_bytes();
                total_bytes <= max_bytes
            });
            let count = fitting.count().max(1);
            let bytes = rest.as_slice()[..count].iter().map(|(_, entry)| entry.cost_bytes()).sum();
            let (request_ids, proposals): (Vec<_>, Vec<_>) = rest.by_ref().take(count).unzip();

            let request = next_request(cx);
            let requests = proposals.iter().map(|entry| u64::from(entry.count)).sum();
            let is_urgent = proposals.iter().any(|entry| entry.is_urgent);
            let previous = self.proposals.iter().rfind(|(_, it)| !it.request_ids.is_empty() && !it.is_urgent);
            let previous = previous.filter(|_| !is_urgent).map(|(&number, _)| ForwardId { number, ..request });
            let message = PeerMessage::Forward { request, previous, term: route.term, proposals };

            let may_forward = cx.peers.may_forward(route.outgoing, cx.common.id, bytes);
            if may_forward && cx.send_on(route.outgoing, &message) {
                cx.peers.forwarded(route.outgoing, bytes);
                self.proposals.insert(request.number, Forward { request_ids, bytes, requests, is_urgent });
                self.requests += requests;
            } else if !may_forward || cx.peers.pending_on(route.outgoing) > 0 {
                // These proposals and all later ones wait until the connection has capacity.
                let PeerMessage::Forward { proposals, .. } = message else { return };
                self.fresh = request_ids.into_iter().zip(proposals).chain(rest).collect();
                return cx.peers.wait_for_capacity();
            } else {
                // The connection rejected the message despite having capacity, so no event would trigger a retry.
                self.bytes -= bytes;
                cx.refuse(request_ids, NotApplied::Overloaded);
                self.fresh = rest.collect();
                return self.refuse_fresh(cx, NotApplied::Overloaded);
            }
        }
    }

    fn send_reads(&mut self, cx: &mut Context<'_>, route: Route, request_ids: Vec<RequestId>) {
        if request_ids.is_empty() {
            return;
        }
        let request = next_request(cx);
        if cx.send_on(route.outgoing, &PeerMessage::ReadIndex { request, term: route.term }) {
            self.reads.insert(request.number, request_ids);
        } else {
            cx.refuse(request_ids, NotApplied::Overloaded);
        }
    }

    /// Handles the leader's response to a forward, which the leader sends before the entries. Returns the proposals
    /// that it appended.
    pub(crate) fn on_reply(
        &mut self,
        cx: &mut Context<'_>,
        connection: ConnectionId,
        request: ForwardId,
        answer: ForwardAnswer,
    ) -> Option<Taken> {
        let route = self.route_of(cx, connection, request)?;
        let Forward { request_ids, bytes, requests, is_urgent } = self.proposals.remove(&request.number)?;
        (self.bytes, self.requests) = (self.bytes - bytes, self.requests - requests);
        cx.peers.answered(route.outgoing, bytes);

        let count = request_ids.len() as u64;
        match answer {
            _ if request_ids.is_empty() => None,
            ForwardAnswer::Refused(refusal) => {
                cx.counts.forwards.refused += count;
                cx.refuse(request_ids, refusal.into());
                let reason = if refusal == ForwardRefusal::TooLarge { NotApplied::Overloaded } else { refusal.into() };
                if !is_urgent {
                    self.refuse_later(cx, request, reason);
                }
                None
            }
            ForwardAnswer::Taken(first) if first.term == route.term && first.index.checked_add(count).is_some() => {
                Some(Taken { first, request_ids })
            }
            ForwardAnswer::Taken(_) => {
                cx.counts.forwards.late += count;
                cx.complete(request_ids, Outcome::Unknown(Unknown::LeadershipLost));
                None
            }
        }
    }

    /// Rejects all proposals after a rejected forward, because the leader will reject them too. Their bytes count
    /// toward the limit until the leader's responses arrive.
    fn refuse_later(&mut self, cx: &mut Context<'_>, refused: ForwardId, reason: NotApplied) {
        let later = self
            .proposals
            .range_mut(refused.number..)
            .filter(|(_, forward)| !forward.is_urgent)
            .flat_map(|(_, forward)| std::mem::take(&mut forward.request_ids));
        let later: Vec<_> = later.collect();
        cx.counts.forwards.refused += later.len() as u64;
        cx.refuse(later, reason.clone());
        self.refuse_fresh(cx, reason);
    }

    /// Rejects the proposals that have not been sent yet.
    fn refuse_fresh(&mut self, cx: &mut Context<'_>, reason: NotApplied) {
        if let Some(route) = self.route {
            cx.peers.stop_forwarding(route.outgoing, cx.common.id);
        }
        self.bytes -= self.fresh.iter().map(|(_, entry)| entry.cost_bytes()).sum::<usize>();
        cx.refuse(self.fresh.drain(..).map(|(request_id, _)| request_id), reason);
    }

    /// Handles the leader's read index. The reads may be served once that index has been applied locally.
    pub(crate) fn on_read_index_reply(
        &mut self,
        cx: &mut Context<'_>,
        connection: ConnectionId,
        request: ForwardId,
        index: Option<Index>,
    ) {
        if self.route_of(cx, connection, request).is_none() {
            return;
        }

        let Some(request_ids) = self.reads.remove(&request.number) else { return };
        let Some(index) = index else {
            let is_placed = cx.common.raft().is_some_and(|raft| raft.is_placed(cx.me()) || raft.removed().is_some());
            let leader = cx.common.leader();
            let reason = if is_placed { NotApplied::NotLeader { leader } } else { NotApplied::Bootstrapping };
            return cx.refuse(request_ids, reason);
        };

        cx.counts.forwards.reads += request_ids.len() as u64;
        for request_id in request_ids {
            cx.read_ready(request_id, ReadPoint::Index(index));
        }
    }

    /// The route of a request, if this server sent the request in its current incarnation and the response arrived on
    /// the expected connection.
    fn route_of(&self, cx: &Context<'_>, connection: ConnectionId, request: ForwardId) -> Option<Route> {
        let is_own = request.incarnation == cx.server.incarnation.number;
        self.route.filter(|route| is_own && route.incoming == connection)
    }

    /// Removes all unanswered requests, and returns the IDs of the proposals and of the reads.
    fn take_unanswered(&mut self, cx: &mut Context<'_>) -> (Vec<RequestId>, Vec<RequestId>) {
        let forwards = std::mem::take(&mut self.proposals);
        let bytes: usize = forwards.values().map(|forward| forward.bytes).sum();
        (self.bytes, self.requests) = (self.bytes - bytes, 0);
        if let Some(route) = self.route {
            cx.peers.answered(route.outgoing, bytes);
        }
        let proposals = forwards.into_values().flat_map(|forward| forward.request_ids);
        (proposals.collect(), std::mem::take(&mut self.reads).into_values().flatten().collect())
    }

    /// Fails all requests, like [`super::proposals::Proposals::end`]. Unsent proposals are definitely not in any log.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>, unknown: Unknown, not_applied: &NotApplied) {
        let (proposals, mut rest) = self.take_unanswered(cx);
        cx.complete(proposals, Outcome::Unknown(unknown));
        self.refuse_fresh(cx, not_applied.clone());
        rest.append(&mut self.fresh_reads);
        cx.refuse(rest, not_applied.clone());
    }

    // ---- on a leader ----

    /// Handles proposals from a follower, which must directly follow its `previous` forward. The response is sent
    /// before the entries.
    pub(crate) fn on_forward(
        &mut self,
        cx: &mut Context<'_>,
        (from, term): (ServerId, Term),
        (request, previous): (ForwardId, Option<ForwardId>),
        mut proposals: Vec<NewEntry>,
        evaluation: &mut Evaluation,
    ) {
        let Some(raft) = cx.common.raft() else { return };
        let is_next = previous.is_none_or(|previous| self.taken.get(&from) == Some(&previous));
        let is_urgent = proposals.iter().any(|entry| entry.is_urgent);
        let answer = if let Some(refusal) = check(cx, raft, (from, term), is_next, &proposals) {
            Some(ForwardAnswer::Refused(refusal))
        } else if !evaluation::is_in_use(cx) {
            let Some(answer) = append(cx, (from, term), proposals) else { return };
            Some(answer)
        } else if matches!(&proposals[..], [entry] if evaluation.has_room(cx, entry, entry.cost_bytes())) {
            evaluation.push(cx, Proposer::Follower(from, request), proposals.remove(0));
            None
        } else {
            // A follower that sends several proposals at once is about to learn that the group evaluates.
            Some(ForwardAnswer::Refused(ForwardRefusal::Overloaded))
        };

        if !is_urgent
            && !matches!(answer, Some(ForwardAnswer::Refused(_)))
            && self.taken.insert(from, request).is_none()
        {
            self.taken.retain(|id, _| *id == from || cx.peers.peer(*id).is_some());
        }
        if let Some(answer) = answer {
            answer_follower(cx, from, &PeerMessage::ForwardReply { request, answer });
        }
    }

    /// Rejects all forwards that follow an accepted one, because those have been given up after all.
    pub(crate) fn forget_taken(&mut self) {
        self.taken.clear();
    }
}

/// Returns why this server cannot accept a forward.
fn check(
    cx: &Context<'_>,
    raft: &Raft,
    (from, term): (ServerId, Term),
    is_next: bool,
    proposals: &[NewEntry],
) -> Option<ForwardRefusal> {
    if !raft.is_leader() || raft.hard_state().term != term {
        Some(ForwardRefusal::NotLeader(raft.leader()))
    } else if raft.has_lost_data(from) {
        // The follower does not receive entries, so its proposals would never complete.
        Some(ForwardRefusal::NotLeader(None))
    } else if proposals.iter().any(|entry| entry.has_longer_command(cx.settings.max_entry_bytes)) {
        Some(ForwardRefusal::TooLarge)
    } else if let Some(refusal) = cx.lacks_capacity() {
        Some(if refusal == NotApplied::DiskFull { ForwardRefusal::DiskFull } else { ForwardRefusal::Overloaded })
    } else {
        (!is_next).then_some(ForwardRefusal::Overloaded)
    }
}

fn append(cx: &mut Context<'_>, (from, term): (ServerId, Term), proposals: Vec<NewEntry>) -> Option<ForwardAnswer> {
    let now = cx.now;
    let appended = cx.common.run(|raft| {
        let indexes = raft.propose(now, proposals)?;
        raft.peer_awaits_commit(from, indexes.end - 1);
        Ok(indexes.start)
    });
    Some(match appended? {
        Ok(index) => ForwardAnswer::Taken(Position { term, index }),
        Err(refusal) => ForwardAnswer::Refused(crate::raft::Refusal::into(refusal)),
    })
}

/// Sends the read index to a follower. Does nothing if the connection that carried the request has closed, because the
/// follower is then no longer waiting.
pub(crate) fn answer_read(
    cx: &mut Context<'_>,
    (from, connection): (ServerId, ConnectionId),
    request: ForwardId,
    index: Option<Index>,
) {
    if cx.peers.is_open(connection) {
        if let Some(index) = index {
            cx.common.run(|raft| raft.peer_awaits_commit(from, index));
        }
        answer_follower(cx, from, &PeerMessage::ReadIndexReply { request, index });
    }
}

/// Sends a response to a follower. If the connection does not have capacity for it, the connection is closed so that
/// the follower stops waiting.
pub(crate) fn answer_follower(cx: &mut Context<'_>, to: ServerId, message: &PeerMessage) {
    let is_connected = cx.peers.peer(to).is_some();
    if !cx.send(to, message) && is_connected {
        cx.peers.hang_up(to, cx.effects);
    }
}
