//! The short pass, which ends an iteration for a group in which nothing but replication is going on.
//!
//! A group is *steady* if it has an established leader, and every component that does not serve commands or reads is
//! idle. Proposals, reads, appends, heartbeats and their replies cannot give those components work without changing
//! something that [`Group::stays_steady`] examines. After such events, the group therefore skips them, which keeps most
//! of its state and code out of the CPU cache. Any other event, and any deadline, leads to the full pass in `mod.rs`.
//!
//! Architecture invariant: a full pass that immediately follows a short one sends, writes and reports nothing. The
//! simulator checks this ([`Endpoint::verify_short_passes`](crate::endpoint::Endpoint::verify_short_passes)).

use super::Group;
use crate::endpoint::bootstrap::stages::Bootstrap;
use crate::endpoint::context::Context;
use crate::raft::Raft;
use crate::types::{Index, Time};

/// On a server with many groups, a steady follower takes a full pass only once in this many heartbeat intervals. A
/// leader takes one for every heartbeat.
const HEARTBEATS_PER_FULL_PASS: u32 = 5;

/// Whether a group may take the short pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Steadiness {
    #[default]
    Unsteady,
    /// The last pass was a full one.
    Steady,
    /// The group has had short passes. A full one is due at this time, which refreshes its status and its health
    /// report, and lets it quiesce.
    SteadyUntil(Time),
}

impl Steadiness {
    pub(super) fn deadline(self) -> Time {
        if let Self::SteadyUntil(at) = self { at } else { Time::NEVER }
    }
}

impl Group {
    /// Decides at the end of a full pass whether the next one may be short.
    pub(super) fn review_steadiness(&mut self, cx: &Context<'_>) {
        let is_established = |raft: &Raft| {
            raft.leader().is_some()
                && raft.term_at(raft.commit_index()) == Some(raft.hard_state().term)
                && raft.has_capacity()
                && raft.is_configuration_committed()
                && raft.configuration().change.is_none()
                && raft.configuration().member(raft.id()).is_some()
                && !(raft.is_witness() || raft.evaluates() || raft.is_suspended() || raft.is_below_floor())
        };
        let are_components_idle = || {
            matches!(self.bootstrap, Bootstrap::Done)
                && self.health.is_caught_up()
                && self.membership.is_idle()
                && self.upgrade.is_idle()
                && self.digests.is_idle()
                && self.snapshots.is_idle(cx)
                && self.evaluation.is_idle()
                && self.quiescence.is_awake()
                && self.forwarded_changes.is_idle()
                && !self.repair.is_in_progress(cx)
        };

        let is_steady = cx.common.raft().is_some_and(is_established) && are_components_idle();
        self.steadiness = if is_steady { Steadiness::Steady } else { Steadiness::Unsteady };
    }

    /// Whether the group was steady, and replication has not produced work for another component since.
    pub(crate) fn stays_steady(&self, cx: &Context<'_>) -> bool {
        let is_unchanged = |raft: &Raft| {
            (raft.hard_state().term, raft.leader()) == (self.notified.term, self.notified.leader)
                && raft.configuration_at(Index::MAX).0 == self.notified.configuration_index
                && raft.transferring_to().is_none()
        };
        self.steadiness != Steadiness::Unsteady
            && cx.common.raft().is_some_and(is_unchanged)
            && cx.common.outdated.is_none()
            && cx.lacks_capacity().is_none()
            && !cx.common.requests.are_refused()
            && self.forwarding.is_idle()
            && !self.apply.is_at_deletion
            && self.health.is_normal(cx)
            && !(self.notified.leader == Some(cx.me()) && self.reminders.are_due(cx))
    }

    /// Whether the group has had a short pass since its last full one.
    pub(crate) fn awaits_full_pass(&self) -> bool {
        matches!(self.steadiness, Steadiness::SteadyUntil(_))
    }

    /// Steps 1 and 2 of the short pass.
    pub(crate) fn replicate(&mut self, cx: &mut Context<'_>) {
        if cx.common.requests.has_sessions() {
            self.advance_requests(cx);
        } else {
            self.observe_backlog(cx);
        }

        let now = cx.now;
        if self.notified.leader == Some(cx.me()) {
            cx.replicate(|raft| raft.flush(now));
        } else {
            let applied = cx.common.machine.applied.index;
            cx.common.run(|raft| raft.health_mut().applied = applied);
        }
        self.execute_effects(cx);
        cx.note_commit();
    }

    /// Step 3 of the short pass. Returns the earliest of the deadlines that the pass can have changed.
    pub(crate) fn finish_replication(&mut self, cx: &mut Context<'_>) -> Time {
        let mut deadline = Time::NEVER;
        let has_entries = |raft: &Raft| raft.commit_index().min(raft.durable_index()) > raft.delivered_index();
        if cx.common.raft().is_some_and(has_entries) {
            self.deliver_committed(cx);
            deadline = self.digests.deadline().min(self.snapshots.periodic_deadline());
        }
        cx.release_reads();
        self.health.finish(cx);

        if self.steadiness == Steadiness::Steady {
            let is_crowded_follower = cx.peers.has_heartbeats() && self.notified.leader != Some(cx.me());
            let heartbeats = if is_crowded_follower { HEARTBEATS_PER_FULL_PASS } else { 1 };
            self.steadiness = Steadiness::SteadyUntil(cx.now + cx.settings.heartbeat_interval * heartbeats);
        }
        let of_raft = cx.common.raft().map_or(Time::NEVER, Raft::deadline);
        let of_components = self.health.deadline().min(self.steadiness.deadline());
        deadline.min(of_raft).min(of_components).min(cx.common.requests.deadline())
    }
}
