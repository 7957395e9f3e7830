//! Shuts down a group on this server after a failure, a stop request or a deletion.

use super::Group;
use crate::apply::Work;
use crate::endpoint::bootstrap::abandon;
use crate::endpoint::context::Context;
use crate::endpoint::event::{Effect, HostEvent};
use crate::endpoint::life::StopCause;
use crate::endpoint::requests::outcome::{NotApplied, Outcome, RequestId, Unknown};
use crate::transport::PeerMessage;
use crate::types::Lineage;

impl Group {
    /// Stops participating in the group and fails its pending requests. Other groups are not affected.
    pub(crate) fn stop(&mut self, cx: &mut Context<'_>, cause: StopCause) {
        cx.common.life.stop(cause);
        self.shut_down(cx);
    }

    /// Fails the pending requests of a group that has stopped, and tells its peers.
    pub(super) fn shut_down(&mut self, cx: &mut Context<'_>) {
        if cx.common.life.is_deleted() {
            self.end_requests(cx, Unknown::Deleted, &NotApplied::Deleted);
        } else {
            self.end_requests(cx, Unknown::Stopped, &NotApplied::Stopped);
        }
        self.snapshots.end(cx);
        cx.announce_to_all();
        cx.effects.push(Effect::Placed { group: cx.id() });
    }

    /// Stops the group at the request of the application or an operator. A leader hands over leadership first.
    pub(super) fn stop_for(&mut self, cx: &mut Context<'_>, request_id: RequestId, abandons_bootstrap: bool) {
        if cx.server.is_closed {
            return cx.refuse([request_id], NotApplied::Closed);
        }

        cx.common.run(|raft| raft.resign(cx.now, |_| true));
        self.execute_effects(cx);

        let (group, is_by_operator) = (cx.id(), request_id.is_from_client());
        let cause = StopCause::Requested { group, is_by_operator, abandons_bootstrap };
        if is_by_operator && !cx.common.life.is_stopped() {
            cx.host_event(HostEvent::GroupStopped { group, reason: cause.to_string() });
        }

        self.stop(cx, cause);
        if cx.common.life.await_unloading(request_id) {
            cx.log.stop(group);
        }
    }

    /// Stops the group and discards its bootstrap entry (`../bootstrap/abandon.rs`).
    pub(super) fn abandon(&mut self, cx: &mut Context<'_>, request_id: RequestId) {
        if let Err(refusal) = abandon::check(cx) {
            return cx.refuse([request_id], refusal);
        }

        self.stop_for(cx, request_id, true);
        cx.log.creation.abandoned(cx.now, &mut cx.log.storage);
        if cx.common.bootstrapped.is_some() {
            cx.log.abandon(cx.id());
            cx.peers.disown_to_all(cx.common.id, &PeerMessage::NotStored, cx.effects);
        }
    }

    /// Stops the group, whose data the caller then discards (`../lifecycle/discard.rs`).
    pub(crate) fn stop_to_discard(&mut self, cx: &mut Context<'_>, request_ids: &[RequestId]) {
        let (group, cause) = (cx.id(), StopCause::Discarded(cx.id()));
        if cx.common.raft().is_some_and(|raft| raft.removed().is_none()) {
            cx.host_event(HostEvent::GroupStopped { group, reason: cause.to_string() });
        }
        self.stop(cx, cause);
        request_ids.iter().for_each(|&request_id| _ = cx.common.life.await_unloading(request_id));
    }

    /// Deletes the group once the deletion entry of `lineage` is committed (`../lifecycle/deletion.rs`).
    pub(crate) fn delete(&mut self, cx: &mut Context<'_>, lineage: Lineage) {
        let group = cx.id();
        cx.common.run(|raft| raft.resign(cx.now, |_| false));
        self.stop(cx, StopCause::Deleted(group));
        cx.log.delete(group, lineage);
        cx.peers.disown_to_all(group, &PeerMessage::Deleted(lineage), cx.effects);
    }

    /// Releases the server resources held by a stopped group that is being unloaded.
    pub(crate) fn release(&mut self, cx: &mut Context<'_>) {
        // Cancel waits unconditionally, because the report for a query that has just started waiting would arrive too
        // late.
        let reason = cx.check_open().err().unwrap_or(NotApplied::Stopped);
        cx.execute(Work::EndWaits { request_ids: None, reason });
        self.quiescence.decide(cx, false, false);
        cx.campaigns.end(cx.common.id, &mut self.campaign, false);
        cx.log.storage.release(cx.common.id);
    }

    /// Fails all pending requests.
    pub(crate) fn end_requests(&mut self, cx: &mut Context<'_>, unknown: Unknown, not_applied: &NotApplied) {
        self.proposals.end(cx, unknown);
        self.give_up_queue(cx, not_applied.clone());
        self.forwarding.end(cx, unknown, not_applied);
        let mut rest = self.reads.end();
        rest.extend(cx.common.requests.take_waiting_reads());
        rest.extend(self.snapshots.take_waiting());
        self.membership.end(cx, unknown, not_applied);
        self.forwarded_changes.end(cx, unknown);
        self.digests.end(cx, unknown);
        self.upgrade.end(cx, unknown);
        cx.refuse(rest, not_applied.clone());
        cx.end_waits(not_applied.clone());

        let (maybe_applied, refused) = cx.common.requests.end();
        cx.end(maybe_applied, Outcome::Unknown(unknown));
        cx.end(refused, Outcome::NotApplied(not_applied.clone()));
    }
}
