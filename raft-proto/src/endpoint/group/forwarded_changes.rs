//! Forwards the local application's membership changes to the leader.
//!
//! A change is sent once, and the leader handles it like a request of its own application. The leader also reports that
//! it has lost its leadership, which is routine when a change removes it.

use super::forwarding;
use crate::endpoint::context::Context;
use crate::endpoint::event::ConnectionId;
use crate::transport::{ForwardId, PeerMessage};
use crate::types::{Format, MemberChange, NotApplied, Outcome, RequestId, ServerId, Time, Unknown};

/// A change that the leader has not responded to.
#[derive(Debug)]
struct Sent {
    request_id: RequestId,
    request: ForwardId,
    leader: ServerId,
    /// The connections to and from the leader.
    connections: [ConnectionId; 2],
    /// When to stop waiting, once the leader has changed.
    gives_up_at: Time,
}

/// The changes that this server has forwarded.
#[derive(Debug, Default)]
pub(crate) struct ForwardedChanges(Vec<Sent>);

impl ForwardedChanges {
    pub(super) fn is_idle(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn deadline(&self) -> Time {
        self.0.iter().map(|sent| sent.gives_up_at).min().unwrap_or(Time::NEVER)
    }

    /// Sends a change to the leader. Returns the changes if this server has to handle the request itself.
    pub(super) fn forward(
        &mut self,
        cx: &mut Context<'_>,
        request_id: RequestId,
        changes: Vec<MemberChange>,
        deadline: Option<Time>,
    ) -> Option<Vec<MemberChange>> {
        let may_forward = request_id.is_from_application() && forwarding::forwards(cx) && cx.format() >= Format::THIRD;
        let Some(route) = forwarding::route(cx).filter(|_| may_forward) else { return Some(changes) };

        let (request, timeout) = (forwarding::next_request(cx), deadline.unwrap_or(Time::NEVER).since(cx.now));
        if cx.send_on(route.outgoing, &PeerMessage::ForwardChange { request, changes, timeout }) {
            let (leader, connections) = (route.leader, [route.outgoing, route.incoming]);
            self.0.push(Sent { request_id, request, leader, connections, gives_up_at: Time::NEVER });
        } else {
            cx.refuse([request_id], NotApplied::Overloaded);
        }
        None
    }

    pub(super) fn on_reply(&mut self, cx: &mut Context<'_>, from: ServerId, request: ForwardId, outcome: Outcome) {
        let answered = self.0.extract_if(.., |sent| (sent.leader, sent.request) == (from, request));
        cx.complete(Vec::from_iter(answered.map(|sent| sent.request_id)), outcome);
    }

    /// Completes the changes to which no response can be expected any more.
    pub(super) fn resolve(&mut self, cx: &mut Context<'_>) {
        for sent in self.0.iter_mut().filter(|sent| cx.common.leader() != Some(sent.leader)) {
            sent.gives_up_at = sent.gives_up_at.min(cx.now + cx.settings.election_timeout);
        }

        let is_lost =
            |sent: &mut Sent| cx.now >= sent.gives_up_at || !sent.connections.iter().all(|id| cx.peers.is_open(*id));
        let request_ids = Vec::from_iter(self.0.extract_if(.., is_lost).map(|sent| sent.request_id));
        cx.complete(request_ids, Outcome::Unknown(Unknown::LeadershipLost));
    }

    pub(super) fn end(&mut self, cx: &mut Context<'_>, unknown: Unknown) {
        cx.complete(Vec::from_iter(self.0.drain(..).map(|sent| sent.request_id)), Outcome::Unknown(unknown));
    }
}
