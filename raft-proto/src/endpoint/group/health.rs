//! Determines this member's health, and moves leadership away from a member that is slow or stalled.
//!
//! Slowness is relative, because moving leadership does not help if the work is slow everywhere. A member is *outpaced*
//! when all of the following hold:
//!
//! 1. It has a *symptom*: half of its latest log writes or `apply` calls were slow, or its state machine has made no
//!    progress for a while.
//! 2. A peer that does the same work reports being [`SPEED_FACTOR`] times as fast (`raft/fitness.rs`).
//! 3. Both have held without interruption for long enough to rule out stale reports and brief disturbances.
//!
//! An outpaced leader transfers leadership to such a peer. An outpaced follower reports itself as unfit, so that
//! neither priorities nor balancing return leadership to it. Most durations are multiples of the `slow_threshold`
//! setting; the comments give their values for the default of 100 ms.

use std::time::Duration;

use super::apply_speed::ApplySpeed;
use super::snapshots::SnapshotLoad;
use crate::endpoint::context::{Context, GroupState, ServerState};
use crate::endpoint::event_throttle::Topic;
use crate::endpoint::latencies::milliseconds;
use crate::endpoint::log::Log;
use crate::raft::Raft;
use crate::types::{Fitness, HealthReport, Index, MemberHealth, Role, Time};

/// A peer is clearly faster if it needs at most this fraction of the time.
const SPEED_FACTOR: u32 = 4;
/// How long a member must remain outpaced before that has any effect (1 s).
const THRESHOLDS_TO_CONFIRM: u32 = 10;
/// How long a state machine may go without progress before that is a symptom (2 s).
const THRESHOLDS_TO_STALL: u32 = 20;
/// The longest that any operation is excused (30 s). A snapshot is excused this long because members take their
/// snapshots at different times, and a callback is excused this long if no peer is faster.
const THRESHOLDS_TO_GIVE_UP: u32 = 300;
/// A state machine with more unapplied entries than this is reported as slow.
const BACKLOG_ENTRIES: u64 = 10_000;

/// The minimum and maximum pause between two transfers that this server starts for being slow. The pause doubles with
/// each transfer, which limits the disruption if the slowness follows the leadership.
const TRANSFER_PAUSES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(600));
/// The pause is reset if no transfer was necessary for this long after it ended.
const PAUSE_RESET_AFTER: Duration = Duration::from_secs(60);

/// A reason to compare this member with its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Symptom {
    /// A leader's state machine is still restoring or replaying.
    Unready,
    Stalled,
    SlowDisk,
    SlowApply,
}

impl Symptom {
    /// In order of severity.
    const ALL: [Self; 4] = [Self::Unready, Self::Stalled, Self::SlowDisk, Self::SlowApply];

    /// Whether `peer`, which is ready, clearly does better than this member.
    fn is_outpaced(self, own: &HealthReport, peer: &HealthReport) -> bool {
        match self {
            Self::Unready => true,
            Self::SlowDisk => own.disk_latency_ms / SPEED_FACTOR >= peer.disk_latency_ms,
            Self::Stalled | Self::SlowApply => own.apply_time_ms / SPEED_FACTOR >= peer.apply_time_ms,
        }
    }

    /// Whether a snapshot may be the cause. A snapshot that waits for a slow or hung state machine is a victim instead,
    /// and would excuse the fault for as long as the fault prolongs the snapshot.
    fn is_excused(self, snapshots: SnapshotLoad) -> bool {
        match self {
            Self::SlowDisk => snapshots.uses_disk,
            Self::Stalled => snapshots.uses_application,
            Self::Unready | Self::SlowApply => false,
        }
    }

    fn describe(self) -> &'static str {
        match self {
            Self::Unready => "its state machine is still loading, while another member is ready",
            Self::Stalled => "its state machine has stopped making progress. Find out what is blocking it",
            Self::SlowDisk => "its log writes are much slower than another member's. Check its disk",
            Self::SlowApply => "its state machine is much slower than another member's. Check its CPU and storage",
        }
    }
}

/// A symptom that a peer does not share.
#[derive(Clone, Copy, Debug)]
struct Outpaced {
    symptom: Symptom,
    /// The earliest time at which the symptom is confirmed.
    confirm_at: Time,
    is_confirmed: bool,
}

/// The progress of the state machine since it was started or restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum CatchUp {
    /// No leader has reported how far the group has advanced.
    #[default]
    Unknown,
    /// The state machine must apply the entries through this index. The goal is fixed, so that load cannot postpone it.
    Through(Index),
    Done,
}

/// The health of a group on this server.
#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(super) speed: ApplySpeed,
    catch_up: CatchUp,
    outpaced: Option<Outpaced>,
    /// How long the state machine had gone without progress at the last check, in multiples of `slow_threshold`.
    waited_thresholds: u32,
    /// Whether `apply` was found to be slow and has not been shown to be normal since. Unlike a disk, a state machine
    /// cannot be probed, so this outlasts idle periods.
    was_apply_slow: bool,
    /// The time of the next check, if the health can change without an event.
    check_at: Option<Time>,
    /// When this server may next transfer leadership for being slow, and the pause that led to that time.
    pause: (Time, Duration),
}

impl Health {
    /// The member's current health.
    pub(crate) fn get(&self, server: &ServerState, log: &Log, common: &GroupState) -> MemberHealth {
        let awaits_vote = || common.raft().is_some_and(|raft| !raft.is_placed(raft.id()));
        match self.ignoring_leader(server, log, common) {
            // Such a member cannot serve linearizable reads, and does not yet replace the voter that it succeeds.
            health if health.is_ready() && awaits_vote() => MemberHealth::Starting,
            health if common.leader().is_some() => health,
            health if health.is_ready() || health == MemberHealth::CatchingUp => MemberHealth::NoLeader,
            health => health,
        }
    }

    fn ignoring_leader(&self, server: &ServerState, log: &Log, common: &GroupState) -> MemberHealth {
        if !server.is_running() || common.life.is_stopped() {
            return MemberHealth::Stopped;
        }
        let Some(raft) = common.raft().filter(|_| server.is_ready && common.role() != Role::Bootstrapping) else {
            return MemberHealth::Starting;
        };

        let (machine, confirmed) = (&common.machine, self.confirmed());
        let unapplied = raft.commit_index().min(raft.durable_index()).saturating_sub(machine.applied.index);
        let is_overloaded =
            self.waited_thresholds >= THRESHOLDS_TO_STALL || machine.is_far_behind || unapplied > BACKLOG_ENTRIES;
        let of_log = [
            (raft.removed().is_some(), MemberHealth::Removed),
            (raft.is_suspended(), MemberHealth::Diverged),
            (common.outdated.is_some(), MemberHealth::Outdated),
            (raft.blocked_at().is_some(), MemberHealth::Corrupt),
            (!log.storage.has_capacity(), MemberHealth::DiskFull),
            (log.stall_reason().is_some(), MemberHealth::DiskStalled),
        ];
        let of_state_machine = [
            (machine.is_restoring, MemberHealth::Restoring),
            (self.is_stalled(), MemberHealth::StateMachineStalled),
            (self.catch_up != CatchUp::Done, MemberHealth::CatchingUp),
            (confirmed == Some(Symptom::SlowDisk), MemberHealth::SlowDisk),
            (
                confirmed == Some(Symptom::SlowApply) || is_overloaded || machine.is_evaluation_long,
                MemberHealth::SlowStateMachine,
            ),
        ];

        let mut conditions = of_log.iter().chain(if raft.is_witness() { &[][..] } else { &of_state_machine });
        conditions.find(|(holds, _)| *holds).map_or(MemberHealth::Healthy, |&(_, health)| health)
    }

    /// Whether the state machine has applied everything that was committed before it was started or restored.
    pub(super) fn is_caught_up(&self) -> bool {
        self.catch_up == CatchUp::Done
    }

    /// Whether [`Health::check`] would only refresh this member's report.
    pub(super) fn is_normal(&self, cx: &Context<'_>) -> bool {
        let threshold = cx.settings.slow_threshold;
        let is_slow = cx.log.latencies().are_slow(threshold) || self.speed.batches.are_slow(threshold);
        self.outpaced.is_none() && self.waited_thresholds == 0 && !is_slow && !cx.common.machine.is_restoring
    }

    fn is_stalled(&self) -> bool {
        self.confirmed() == Some(Symptom::Stalled) || self.is_hung()
    }

    /// Whether the state machine has made no progress for longer than any operation is excused.
    pub(crate) fn is_hung(&self) -> bool {
        self.waited_thresholds >= THRESHOLDS_TO_GIVE_UP
    }

    fn confirmed(&self) -> Option<Symptom> {
        self.outpaced.filter(|outpaced| outpaced.is_confirmed).map(|outpaced| outpaced.symptom)
    }

    /// Whether clients should prefer another member, because a peer was found to be much faster.
    pub(crate) fn is_outpaced(&self) -> bool {
        self.confirmed().is_some()
    }

    /// Whether the group must stay awake, because a decision depends on fresh reports from its peers.
    pub(super) fn needs_reports(&self, role: Role) -> bool {
        self.outpaced.is_some_and(|outpaced| !outpaced.is_confirmed || role == Role::Leader)
    }

    pub(super) fn deadline(&self) -> Time {
        self.check_at.unwrap_or(Time::NEVER)
    }

    /// Reevaluates the health, and acts on it. Called in every full pass, before Raft sends
    /// heartbeats.
    pub(super) fn check(&mut self, cx: &mut Context<'_>, snapshots: SnapshotLoad) {
        if cx.settings.is_witness {
            cx.common.run(|raft| raft.health_mut().fitness = Fitness::Unready);
            return;
        }
        let Some(raft) = cx.common.raft() else { return };

        self.speed.decay(cx.now);
        self.waited_thresholds = milliseconds(self.speed.waiting(cx.now)) / milliseconds(cx.settings.slow_threshold);
        self.track_catch_up(raft, cx);

        let mut own = HealthReport {
            applied: cx.common.machine.applied.index,
            disk_latency_ms: cx.log.latencies().mean_ms(),
            apply_time_ms: milliseconds(self.speed.recent_time(cx.now)),
            fitness: Fitness::Fit,
        };
        self.compare(raft, cx, &own, snapshots);
        self.confirm(cx);
        self.was_apply_slow |= self.confirmed() == Some(Symptom::SlowApply);

        // A mere suspicion does not cost a leader its role, but it keeps a follower from being given that role.
        let is_suspect = self.outpaced.is_some() && cx.common.role() != Role::Leader;
        if !self.ignoring_leader(cx.server, cx.log, cx.common).is_ready() {
            own.fitness = Fitness::Unready;
        } else if self.is_outpaced() || self.was_apply_slow || is_suspect {
            own.fitness = Fitness::Slow;
        }
        cx.common.run(|raft| *raft.health_mut() = own);

        if let Some(symptom) = self.confirmed() {
            cx.peers.decline_leadership(cx.now + 2 * cx.settings.health_interval());
            self.hand_over(cx, symptom, &own);
        }
        if self.outpaced.is_some_and(|outpaced| outpaced.symptom == Symptom::SlowDisk) {
            cx.log.probe(cx.now, cx.common.id, cx.settings.health_interval());
        }
    }

    /// Schedules the next check. Called after the work of an iteration has been delivered to the state machine.
    pub(super) fn finish(&mut self, cx: &mut Context<'_>) {
        if cx.settings.is_witness {
            return;
        }
        self.speed.watch(cx);

        // A quiescent group has no other timer, so an idle and healthy group must not have this one either.
        let is_changing = self.outpaced.is_some() || self.speed.is_changing(cx.settings.slow_threshold);
        self.check_at = is_changing.then(|| cx.now.next_multiple(cx.settings.health_interval()));
    }

    fn track_catch_up(&mut self, raft: &Raft, cx: &Context<'_>) {
        let machine = &cx.common.machine;
        if machine.is_restoring {
            self.catch_up = CatchUp::Unknown;
            return;
        }

        // A commit index from an earlier term may be far out of date. So may a follower's, while its log is short.
        if self.catch_up == CatchUp::Unknown && raft.term_at(raft.commit_index()) == Some(raft.hard_state().term) {
            let by_leader = if raft.is_leader() { Some(0) } else { raft.leader_health().map(|report| report.applied) };
            self.catch_up =
                by_leader.map_or(CatchUp::Unknown, |index| CatchUp::Through(index.max(raft.commit_index())));
        }
        if matches!(self.catch_up, CatchUp::Through(index) if index <= machine.applied.index) {
            self.catch_up = CatchUp::Done;
        }
    }

    fn has(&self, symptom: Symptom, cx: &Context<'_>) -> bool {
        let threshold = cx.settings.slow_threshold;
        match symptom {
            Symptom::Unready => self.catch_up != CatchUp::Done && cx.common.role() == Role::Leader,
            Symptom::Stalled => self.waited_thresholds >= THRESHOLDS_TO_STALL && !cx.common.machine.is_restoring,
            // A member that is catching up does more work than its peers, so their speeds are not comparable.
            _ if self.catch_up != CatchUp::Done => false,
            Symptom::SlowDisk => cx.log.latencies().are_slow(threshold),
            Symptom::SlowApply => self.speed.batches.are_slow(threshold) && self.speed.recent_time(cx.now) >= threshold,
        }
    }

    /// Finds the most severe symptom that a peer does not share.
    fn compare(&mut self, raft: &Raft, cx: &Context<'_>, own: &HealthReport, snapshots: SnapshotLoad) {
        let threshold = cx.settings.slow_threshold;
        self.was_apply_slow &= self.speed.batches.are_slow(threshold);
        if !Symptom::ALL.iter().any(|&symptom| self.has(symptom, cx)) {
            self.outpaced = None;
            return;
        }

        // Without a report, as during an election, the last conclusion stands.
        let (peers, before) = (raft.comparable_reports(cx.now), self.outpaced.map(|outpaced| outpaced.symptom));
        let is_outpaced = |symptom: Symptom| match symptom {
            // Only progress ends a stall, even if the peers get stuck too.
            Symptom::Stalled if self.confirmed() == Some(symptom) => true,
            _ if peers.is_empty() => before == Some(symptom),
            _ => peers.iter().any(|it| symptom.is_outpaced(own, it)),
        };
        let symptom = Symptom::ALL.into_iter().find(|&symptom| self.has(symptom, cx) && is_outpaced(symptom));

        let is_slow_there = |peer: &HealthReport| peer.apply_time_ms >= milliseconds(threshold);
        if symptom.is_none() && peers.iter().any(is_slow_there) {
            self.was_apply_slow = false;
        }

        // Several heartbeats must fit into the period, or the peers' reports could all predate the symptom.
        let is_excused = symptom.is_some_and(|symptom| symptom.is_excused(snapshots));
        let thresholds = if is_excused { THRESHOLDS_TO_GIVE_UP } else { THRESHOLDS_TO_CONFIRM };
        let confirm_at = cx.now + (threshold * thresholds).max(3 * cx.settings.heartbeat_interval);
        self.outpaced = symptom.map(|symptom| match self.outpaced {
            // The excuse ends with the snapshot.
            Some(outpaced) => Outpaced { symptom, confirm_at: outpaced.confirm_at.min(confirm_at), ..outpaced },
            None => Outpaced { symptom, confirm_at, is_confirmed: false },
        });
    }

    /// Confirms a symptom that has lasted long enough, and warns the application.
    fn confirm(&mut self, cx: &mut Context<'_>) {
        let Some(outpaced) = self.outpaced.as_mut().filter(|it| !it.is_confirmed && it.confirm_at <= cx.now) else {
            return;
        };

        // It takes a new slow sample, because the others may be left over from a disturbance that has ended.
        outpaced.is_confirmed = match outpaced.symptom {
            Symptom::Unready | Symptom::Stalled => true,
            Symptom::SlowDisk => cx.log.latencies().was_slow_since(outpaced.confirm_at),
            Symptom::SlowApply => self.speed.batches.was_slow_since(outpaced.confirm_at),
        };
        if outpaced.is_confirmed {
            if outpaced.symptom == Symptom::Stalled {
                cx.stalls.report(cx.now, cx.settings.slow_threshold * THRESHOLDS_TO_GIVE_UP);
            }
            let (me, cause) = (cx.me(), outpaced.symptom.describe());
            cx.warn_about(me, Topic::Slow, format_args!("server {me} avoids leadership, because {cause}"));
        }
    }

    /// Transfers leadership to a faster voter, if this server is the leader.
    fn hand_over(&mut self, cx: &mut Context<'_>, symptom: Symptom, own: &HealthReport) {
        // A leader that cannot serve at all does not pause, because any disruption is better than an outage.
        let (now, (paused_until, pause)) = (cx.now, self.pause);
        if own.fitness == Fitness::Slow && now < paused_until {
            return;
        }

        let is_faster = |peer: &HealthReport| symptom.is_outpaced(own, peer);
        if cx.common.run(|raft| raft.transfer_to_fitter(now, &is_faster)).flatten().is_some() {
            let pause = if now < paused_until + PAUSE_RESET_AFTER { 2 * pause } else { Duration::ZERO };
            let pause = pause.clamp(TRANSFER_PAUSES.0, TRANSFER_PAUSES.1);
            self.pause = (now + pause, pause);
            cx.counts.rare.health_transfers += 1;
        }
    }
}
