//! The state that a group component may access while it handles an event: the time, the settings, the log, the peers,
//! the effects, and the group's Raft instance.
//!
//! The endpoint creates a [`Context`] for one group and one event. The components in `group/` have no other access to
//! the server, and no access to each other.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::counts::Counts;
use super::event::{Abilities, ConnectionId, Effect, HostEvent};
use super::event_throttle::{About, Topic};
use super::life::{Life, StopCause};
use super::log::Log;
use super::multi::campaigns::Campaigns;
use super::multi::configurations::Configurations;
use super::multi::snapshot_permits::SnapshotPermits;
use super::multi::stalls::Stalls;
use super::peers::Peers;
use super::peers::deletion_reports::DeletionReports;
use super::requests::outcome::{NotApplied, Outcome, RaftRefusal, RequestId};
use super::requests::table::Requests;
use super::settings::Settings;
use crate::apply::{Beginning, Work, resynchronizing};
use crate::raft::Raft;
use crate::storage::Record;
use crate::stored::{BootstrapEntry, lineage_of};
use crate::transport::{ForwardId, Peer, PeerMessage};
use crate::types::{
    ClusterId, Entry, FileName, FirstState, Floor, Format, GroupId, Identity, Incarnation, Index, LeaderContact,
    Lineage, LogTime, Member, Origin, Reached, ReadPoint, Revision, Role, ServerId, SnapshotMeta, Time, VersionRange,
    WallTime, first_revision,
};

/// How long a group waits for other servers before it emits a warning. A wait this long suggests that an address is
/// wrong or that a majority is down.
pub(super) const WARN_AFTER: Duration = Duration::from_secs(5);

/// Identifies the local server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalServer {
    /// The cluster that the server belongs to.
    pub cluster: ClusterId,
    /// The server's ID within the cluster.
    pub id: ServerId,
}

/// The identity and lifecycle state of the local server, shared by all groups.
#[derive(Debug)]
pub(super) struct ServerState {
    pub(super) me: LocalServer,
    pub(super) identity: Identity,
    pub(super) incarnation: Incarnation,
    /// Whether all recovered data is durable, which allows the server to send messages.
    pub(super) is_ready: bool,
    pub(super) is_closed: bool,
    /// Why the server stopped, if it did.
    pub(super) stopped: Option<String>,
}

impl ServerState {
    /// Whether the server is neither closed nor stopped.
    pub(super) fn is_running(&self) -> bool {
        !self.is_closed && self.stopped.is_none()
    }

    /// Whether the server is participating in its groups.
    pub(super) fn takes_part(&self) -> bool {
        self.is_ready && self.is_running()
    }
}

/// A group that has its bootstrap entry.
#[derive(Debug)]
pub(super) struct Bootstrapped {
    pub(super) raft: Raft,
    pub(super) bootstrap_entry: Entry,
    pub(super) lineage: Lineage,
    /// The hash of the arguments that bootstrapped the group.
    pub(super) digest: [u8; 32],
    /// Whether the lineage began with a recovery or a backup, and this server has not been told that the holders of
    /// older leases are gone.
    pub(super) may_have_old_holders: bool,
    /// Set if the group started from existing data.
    pub(super) origin: Option<Origin>,
}

impl Bootstrapped {
    /// `are_holders_gone` is the operator's assertion about the recovery that began `lineage`, if any.
    pub(super) fn new(
        mut raft: Raft,
        (bootstrap_entry, payload): (Entry, &BootstrapEntry),
        (lineage, floor): (Lineage, Option<Floor>),
        are_holders_gone: bool,
    ) -> Self {
        raft.raise_floor(Floor::in_lineage(floor, lineage));
        let origin = payload.origin;
        if origin.is_some() {
            raft.require_first_snapshot();
        }

        let is_restored = origin.is_some_and(|origin| origin.state != FirstState::Application);
        let may_have_old_holders = (is_restored || lineage != lineage_of(&bootstrap_entry)) && !are_holders_gone;
        Self { raft, bootstrap_entry, lineage, digest: payload.digest(), may_have_old_holders, origin }
    }
}

/// The end of the log prefix that has been delivered to the state machine.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Delivered {
    /// The log time of the last entry.
    pub(super) log_time: LogTime,
    /// The revision of the last command.
    pub(super) last_revision: Revision,
    /// Whether the last entry is a part of an evaluated entry.
    pub(super) is_part: bool,
}

/// The endpoint's view of a group's state machine.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Machine {
    pub(super) applied: Reached,
    /// The last command that the application-managed state included when the group started.
    pub(super) included: Revision,
    /// The check result at which the replica had diverged before the group started, unless it has passed one since.
    pub(super) diverged_at: Option<Index>,
    /// The last index in the log when the group started.
    pub(super) recovered_index: Index,
    /// The group versions that the state machine supports.
    pub(super) versions: VersionRange,
    /// Whether the state machine can evaluate commands.
    pub(super) evaluates: bool,
    /// Whether the state machine has been asked to evaluate commands, and has not finished.
    pub(super) owes_evaluation: bool,
    /// Whether this leader is waiting for a call of `evaluate`, which may take any time (`group/evaluation.rs`).
    pub(super) is_evaluating: bool,
    /// Whether that call is taking long enough to be reported.
    pub(super) is_evaluation_long: bool,
    /// The index of the last evaluated entry whose parts this server has appended, or has next in line for delivery.
    pub(super) parts_end: Index,
    pub(super) delivered: Delivered,
    /// Whether the state machine is being restored from a snapshot.
    pub(super) is_restoring: bool,
    /// Whether the state machine should be pinged, usually because it was given reads (`group/apply_speed.rs`).
    pub(super) needs_ping: bool,
    /// Whether the apply backlog is so large that the group temporarily rejects new entries (`budgets/backlog.rs`).
    pub(super) is_far_behind: bool,
    /// Where the lineage of the current state began.
    pub(super) beginning: Beginning,
    /// The index of a recovery entry that accepted the replayed state, until a snapshot has replaced the log before it.
    /// Other servers must never receive that part of the log, because they may replay it differently.
    pub(super) accepted_at: Option<Index>,
}

impl Machine {
    /// Starts restoring a snapshot. If the application-managed state already includes the whole snapshot, that state is
    /// kept and only the sessions are restored, unless the snapshot is the replacement for a diverged state.
    pub(super) fn restore(&mut self, group: GroupId, file: FileName, meta: SnapshotMeta) -> Effect {
        self.is_restoring = true;
        self.delivered = Delivered { log_time: meta.log_time, last_revision: meta.last_revision, is_part: false };
        let is_past_divergence = self.diverged_at.is_some_and(|index| index <= meta.position.index);
        let is_replacement = is_past_divergence && meta.last_revision == self.included;
        let with_host = self.included == 0 || meta.last_revision > self.included || is_replacement;
        Effect::Execute {
            group,
            work: Work::Restore { file, meta, with_host, has_diverged: self.diverged_at.is_some() },
        }
    }
}

/// Indicates that this server's software is too old to follow its group.
#[derive(Debug)]
pub(super) struct Outdated {
    /// The cause and how to fix it.
    pub(super) reason: String,
    /// When this state expires, unless unsupported data is offered again.
    pub(super) until: Time,
}

/// The state shared by the components of a group, including its Raft instance.
#[derive(Debug)]
pub(super) struct GroupState {
    pub(super) id: GroupId,
    /// `None` until the bootstrap entry is durable. Retained after the group stops so that its status can still be
    /// reported.
    pub(super) bootstrapped: Option<Box<Bootstrapped>>,
    pub(super) life: Life,
    /// Set if this server has left the group before (`lifecycle/discard.rs`).
    pub(super) floor: Option<Floor>,
    /// The membership changes that this leader handles for other members (`group/forwarded_changes.rs`).
    pub(super) changes_of_peers: Vec<(RequestId, ServerId, ForwardId)>,
    pub(super) deletion_reports: DeletionReports,
    /// Pending requests to delete the group. They all succeed, regardless of which request caused the deletion.
    pub(super) deletions: Vec<RequestId>,
    /// Pending reads that only need the commit index.
    pub(super) commit_queries: Vec<RequestId>,
    /// Describes what this named server is waiting for, after a member reported that the group does not count it as a
    /// member. Contact with a leader ends the wait.
    pub(super) left_out: Option<String>,
    /// The existing data from which this server wants the group to start (`bootstrap/adoption.rs`).
    pub(super) offer: Option<FirstState>,
    pub(super) outdated: Option<Outdated>,
    /// See [`GroupStatus::application_problem`](crate::types::GroupStatus::application_problem).
    pub(super) problem: Option<String>,
    pub(super) machine: Machine,
    pub(super) contact: LeaderContact,
    pub(super) requests: Requests,
}

impl GroupState {
    pub(super) fn new(
        id: GroupId,
        Abilities { versions, evaluates }: Abilities,
        bootstrapped: Option<Bootstrapped>,
    ) -> Self {
        Self {
            id,
            bootstrapped: bootstrapped.map(Box::new),
            life: Life::default(),
            floor: None,
            changes_of_peers: Vec::new(),
            deletion_reports: DeletionReports::default(),
            deletions: Vec::new(),
            commit_queries: Vec::new(),
            left_out: None,
            offer: None,
            outdated: None,
            problem: None,
            machine: Machine { versions, evaluates, ..Machine::default() },
            contact: LeaderContact::default(),
            requests: Requests::default(),
        }
    }

    /// The bootstrapped group, unless it stopped.
    pub(super) fn active(&self) -> Option<&Bootstrapped> {
        self.bootstrapped.as_deref().filter(|_| !self.life.is_stopped())
    }

    /// The Raft instance, unless the group stopped.
    pub(super) fn raft(&self) -> Option<&Raft> {
        self.active().map(|bootstrapped| &bootstrapped.raft)
    }

    /// The current leader, if known.
    pub(super) fn leader(&self) -> Option<ServerId> {
        self.raft()?.leader()
    }

    /// The identity of a server's data directory, according to the configuration.
    pub(super) fn identity_of(&self, id: ServerId) -> Option<Identity> {
        self.raft()?.identity_of(id)
    }

    /// This server's role in the group.
    pub(super) fn role(&self) -> Role {
        let waits = |raft: &Raft| raft.waits_to_be_added() || self.left_out.is_some() && raft.leader().is_none();
        let raft = self.bootstrapped.as_ref().map(|bootstrapped| &bootstrapped.raft);
        raft.filter(|raft| !waits(raft) && !raft.awaits_first_snapshot()).map_or(Role::Bootstrapping, Raft::role)
    }

    /// Runs `step` on the Raft instance. This is the only way to mutate it.
    ///
    /// A panic means that an invariant was violated. The group then stops immediately and sends nothing further to the
    /// disk or to peers.
    pub(super) fn run<R>(&mut self, step: impl FnOnce(&mut Raft) -> R) -> Option<R> {
        if self.life.is_stopped() {
            return None;
        }

        let bootstrapped = self.bootstrapped.as_mut()?;
        match catch_unwind(AssertUnwindSafe(|| step(&mut bootstrapped.raft))) {
            Ok(result) => {
                self.contact.set(bootstrapped.raft.leader_contact());
                Some(result)
            }
            Err(panic) => {
                self.life.stop(StopCause::InvariantViolated(panic_message(&*panic).into()));
                None
            }
        }
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}

/// The state shared by all groups on a server.
pub(super) struct Shared {
    /// The time of the most recent event.
    pub(super) now: Time,
    /// A monotonic time and the corresponding wall clock reading.
    pub(super) wall_clock: (Time, WallTime),
    pub(super) server: ServerState,
    pub(super) settings: Settings,
    pub(super) random: fastrand::Rng,
    pub(super) log: Log,
    pub(super) peers: Peers,
    pub(super) campaigns: Campaigns,
    pub(super) snapshot_permits: SnapshotPermits,
    pub(super) stalls: Stalls,
    pub(super) configurations: Configurations,
    pub(super) effects: Vec<Effect>,
    pub(super) counts: Counts,
}

impl Shared {
    /// Creates the context in which a group handles an event at `now`.
    pub(super) fn context<'a>(&'a mut self, now: Time, common: &'a mut GroupState) -> Context<'a> {
        let Self {
            now: _,
            wall_clock,
            server,
            settings,
            random,
            log,
            peers,
            campaigns,
            snapshot_permits,
            stalls,
            configurations,
            effects,
            counts,
        } = self;
        if let Some(bootstrapped) = &mut common.bootstrapped {
            bootstrapped.raft.set_wall_clock(wall_clock.0, wall_clock.1);
            // The log is shared, so its latency changes even while this group only replies to heartbeats.
            bootstrapped.raft.health_mut().disk_latency_ms = log.latencies().mean_ms();
        }

        Context {
            now,
            wall_clock: wall_clock.1,
            server,
            settings,
            random,
            common,
            log,
            peers,
            campaigns,
            snapshot_permits,
            stalls,
            configurations,
            effects,
            counts,
        }
    }

    /// Emits a warning to the application.
    pub(super) fn warn(&mut self, message: impl Into<String>) {
        self.effects.push(Effect::HostEvent(HostEvent::Warning { group: None, message: message.into() }));
    }

    /// Emits a rate-limited warning about a peer.
    pub(super) fn warn_about(&mut self, now: Time, about: About, topic: Topic, message: impl Display) {
        if let Some(message) = self.peers.host_events.throttle(now, about, topic, message) {
            self.warn(message);
        }
    }

    /// Emits a rate-limited [`HostEvent::Refused`] to report that a peer needs attention.
    pub(super) fn report_refusal(&mut self, now: Time, peer: &Peer, topic: Topic, reason: impl Display) {
        let about = self.peers.about(peer.id);
        if let Some(reason) = self.peers.host_events.throttle(now, about, topic, reason) {
            let (peer, identity) = (Some(peer.id), Some(peer.identity));
            let host_event = HostEvent::Refused { group: topic.group(), peer, identity, reason };
            self.effects.push(Effect::HostEvent(host_event));
        }
    }
}

/// The state that a group component may access while it handles an event.
pub(super) struct Context<'a> {
    pub(super) now: Time,
    wall_clock: WallTime,
    pub(super) server: &'a ServerState,
    pub(super) settings: &'a Settings,
    pub(super) random: &'a mut fastrand::Rng,
    pub(super) common: &'a mut GroupState,
    pub(super) log: &'a mut Log,
    pub(super) peers: &'a mut Peers,
    pub(super) campaigns: &'a mut Campaigns,
    pub(super) snapshot_permits: &'a mut SnapshotPermits,
    pub(super) stalls: &'a mut Stalls,
    pub(super) configurations: &'a mut Configurations,
    pub(super) effects: &'a mut Vec<Effect>,
    pub(super) counts: &'a mut Counts,
}

impl Context<'_> {
    /// The group's ID.
    pub(super) fn id(&self) -> GroupId {
        self.common.id
    }

    /// The first revision that a group would have if this server bootstrapped it now.
    pub(super) fn first_revision(&self) -> Revision {
        first_revision(self.wall_clock, self.settings.revision_floor, None)
    }

    /// Like [`Context::first_revision`], for a group that starts from data with this revision.
    pub(super) fn first_revision_after(&self, revision: Revision) -> Revision {
        first_revision(self.wall_clock, self.settings.revision_floor, Some(revision))
    }

    /// This server's ID.
    pub(super) fn me(&self) -> ServerId {
        self.server.me.id
    }

    /// Applies the `paused_timers` setting.
    pub(super) fn pause_or_resume_timers(&mut self) {
        let is_paused = self.settings.paused_timers.contains(&self.id());
        if self.common.run(|raft| raft.pause_ticks(is_paused)) == Some(false) && is_paused {
            self.warn(
                "its timers are paused while this server leads it. To resume them, run `raftctl set paused_timers=-`",
            );
        }
    }

    // ---- requests ----

    /// Checks that the group accepts requests.
    pub(super) fn check_open(&self) -> Result<(), NotApplied> {
        if self.server.is_closed {
            return Err(NotApplied::Closed);
        }
        if self.common.life.is_deleted() {
            return Err(NotApplied::Deleted);
        }
        if !self.server.is_running() || self.common.life.is_stopped() {
            return Err(NotApplied::Stopped);
        }
        self.common.bootstrapped.as_ref().map(|_| ()).ok_or(NotApplied::Bootstrapping)
    }

    /// Why this server rejects requests that need new entries, even though the group is otherwise open.
    pub(super) fn stall_reason(&self) -> Option<NotApplied> {
        let outdated =
            || self.common.outdated.as_ref().map(|outdated| NotApplied::Unavailable(outdated.reason.clone()));
        let suspended = || self.is_suspended().then(resynchronizing);
        self.check_open().ok().and_then(|()| self.log.stall_reason().or_else(outdated).or_else(suspended))
    }

    /// Whether the replica has diverged and is waiting for a snapshot.
    pub(super) fn is_suspended(&self) -> bool {
        self.common.raft().is_some_and(Raft::is_suspended)
    }

    /// Why this server cannot accept more entries for the group, or `None` if it has capacity.
    pub(super) fn lacks_capacity(&self) -> Option<NotApplied> {
        if !self.log.storage.has_capacity() {
            return Some(NotApplied::DiskFull);
        }
        self.common.machine.is_far_behind.then_some(NotApplied::Overloaded)
    }

    /// Whether this server was removed from the group before it received the command with this revision.
    pub(super) fn will_never_apply(&self, revision: Revision) -> bool {
        let is_removed = self.common.raft().is_some_and(|raft| raft.removed().is_some());
        is_removed && revision > self.common.machine.delivered.last_revision
    }

    /// Runs a Raft operation that may be rejected, and converts the rejection to [`NotApplied`].
    pub(super) fn ask<R, E: RaftRefusal>(
        &mut self,
        step: impl FnOnce(&mut Raft) -> Result<R, E>,
    ) -> Result<R, NotApplied> {
        let answer = self.common.run(|raft| step(raft).map_err(|refusal| refusal.reason(raft.leader())));
        answer.unwrap_or(Err(NotApplied::Stopped))
    }

    /// Completes requests with `outcome`, except for those that will be retried.
    pub(super) fn complete(&mut self, request_ids: impl IntoIterator<Item = RequestId>, outcome: Outcome) {
        let request_ids: Vec<_> = request_ids.into_iter().collect();
        if request_ids.is_empty() {
            return;
        }
        let ended = self.common.requests.failed(self.now, self.settings, request_ids, outcome);
        for (request_ids, outcome) in ended {
            self.end(request_ids, outcome);
        }
    }

    /// Completes requests with a final outcome, without retrying them.
    pub(super) fn end(&mut self, mut request_ids: Vec<RequestId>, outcome: Outcome) {
        request_ids.retain(|request_id| !request_id.has_no_caller());
        self.common.commit_queries.retain(|id| !request_ids.contains(id));
        for (id, to, request) in
            Vec::from_iter(self.common.changes_of_peers.extract_if(.., |it| request_ids.contains(&it.0)))
        {
            request_ids.retain(|other| *other != id);
            self.send(to, &PeerMessage::ForwardChangeReply { request, outcome: outcome.clone() });
        }
        let deletions: Vec<_> = self.common.deletions.extract_if(.., |id| request_ids.contains(id)).collect();
        if self.common.life.is_deleted() && !deletions.is_empty() {
            request_ids.retain(|request_id| !deletions.contains(request_id));
            self.end(deletions, Outcome::GroupDeleted);
        }
        if !request_ids.is_empty() {
            self.effects.push(Effect::Complete { group: self.common.id, request_ids, outcome });
        }
    }

    /// Completes the requests whose deadline has passed.
    pub(super) fn end_late_requests(&mut self) {
        if self.common.requests.waits_until.take_if(|until| *until <= self.now).is_some() {
            self.execute(Work::ExpireWaits { now: self.now });
        }
        for (request_id, outcome) in self.common.requests.take_expired(self.now) {
            self.end(vec![request_id], outcome);
        }
    }

    /// Passes work to the state machine. Does nothing on a witness, which does not have one.
    pub(super) fn execute(&mut self, work: Work) {
        if !self.settings.is_witness {
            self.common.machine.needs_ping |= matches!(work, Work::Read { .. });
            self.effects.push(Effect::Execute { group: self.common.id, work });
        }
    }

    /// The position that the state machine will have applied by the time it reaches work submitted now, or `None`
    /// during a restore and before the first snapshot.
    fn delivered(&self) -> Option<Reached> {
        let Machine { delivered, is_restoring, .. } = self.common.machine;
        let raft = self.common.raft().filter(|raft| !is_restoring && !raft.awaits_first_snapshot())?;
        Some(Reached { index: raft.delivered_index(), revision: delivered.last_revision })
    }

    /// Passes a read to the state machine, ordered after the entries that the read must observe.
    pub(super) fn read_ready(&mut self, request_id: RequestId, after: ReadPoint) {
        if let (ReadPoint::Index(index), true) = (after, self.common.commit_queries.contains(&request_id)) {
            return self.complete([request_id], Outcome::CommitIndex { index });
        }
        let delivered = self.delivered();
        if self.common.requests.read_ready(request_id, after, delivered) {
            self.execute(Work::Read { request_id, after });
        }
    }

    /// Releases the reads that were waiting for newly delivered entries. If this server was removed from the group, the
    /// remaining reads fail.
    pub(super) fn release_reads(&mut self) {
        if self.common.requests.waits_until.is_some() && self.common.raft().is_some_and(|raft| raft.removed().is_some())
        {
            self.end_waits(NotApplied::Removed);
        }

        let Some(delivered) = self.common.requests.has_reads().then(|| self.delivered()).flatten() else { return };
        for (after, request_id) in self.common.requests.take_due_reads(delivered) {
            self.execute(Work::Read { request_id, after });
        }

        if self.common.raft().is_some_and(|raft| raft.removed().is_some()) {
            self.end_waiting_reads(NotApplied::Removed);
        }
    }

    /// Records that the state machine has waiting queries, the earliest of which expires at `until`.
    pub(super) fn wait_until(&mut self, until: Time) {
        let earlier = self.common.requests.waits_until.unwrap_or(Time::NEVER);
        self.common.requests.waits_until = Some(until.min(earlier));
        self.check_open().unwrap_or_else(|reason| self.end_waits(reason));
    }

    /// Fails the queries that are waiting for a state change, because the state will no longer change.
    pub(super) fn end_waits(&mut self, reason: NotApplied) {
        if self.common.requests.waits_until.take().is_some() {
            self.execute(Work::EndWaits { request_ids: None, reason });
        }
    }

    /// Rejects the reads that are waiting for entries, because none will arrive for now.
    pub(super) fn end_waiting_reads(&mut self, reason: NotApplied) {
        let waiting = self.common.requests.take_waiting_reads();
        self.refuse(waiting, reason);
    }

    /// Rejects requests that were definitely not applied.
    pub(super) fn refuse(&mut self, request_ids: impl IntoIterator<Item = RequestId>, reason: NotApplied) {
        // On a removed server, a retry could never succeed.
        let is_removed = self.common.raft().is_some_and(|raft| raft.removed().is_some());
        let reason = match reason {
            NotApplied::NotLeader { .. } if is_removed => NotApplied::Removed,
            // Voting also requires disk space, so a group whose disks are all full cannot elect a leader. Report the
            // underlying cause.
            NotApplied::NotLeader { leader: None } if !self.log.storage.has_capacity() => NotApplied::DiskFull,
            reason => reason,
        };
        self.complete(request_ids, Outcome::NotApplied(reason));
    }

    // ---- events ----

    pub(super) fn host_event(&mut self, host_event: HostEvent) {
        self.effects.push(Effect::HostEvent(host_event));
    }

    /// Emits a rate-limited event that explains why this server and `from` cannot be in the group together.
    pub(super) fn report_refusal(&mut self, from: ServerId, reason: impl Display) {
        let about = self.peers.about(from);
        if let Some(reason) =
            self.peers.host_events.throttle(self.now, about, Topic::OtherGroup(self.common.id), reason)
        {
            let group = Some(self.common.id);
            self.host_event(HostEvent::Refused { group, peer: Some(from), identity: None, reason });
        }
    }

    /// Emits a warning to the application, prefixed with the group's ID.
    pub(super) fn warn(&mut self, message: impl Display) {
        let message = format!("group {}: {message}", self.common.id);
        self.host_event(HostEvent::Warning { group: Some(self.common.id), message });
    }

    /// Like [`Context::warn`], but for a rate-limited warning about a server.
    pub(super) fn warn_about(&mut self, server: ServerId, topic: Topic, message: impl Display) {
        let (about, group) = (self.peers.about(server), self.common.id);
        let message = self.peers.host_events.throttle(self.now, about, topic, format_args!("group {group}: {message}"));
        if let Some(message) = message {
            self.host_event(HostEvent::Warning { group: Some(group), message });
        }
    }

    // ---- peers ----

    /// Binds member IDs to their data directories.
    pub(super) fn bind(&mut self, members: &[Member]) {
        for (identity, incarnation) in self.peers.bind(members, self.effects) {
            self.log.storage.append(Record::PeerIncarnation { identity, incarnation });
        }
    }

    /// Sends a group message to a peer. Delivery is not guaranteed. Returns false if the message was not sent.
    pub(super) fn send(&mut self, to: ServerId, message: &PeerMessage) -> bool {
        let lineage = self.common.active().map(|bootstrapped| bootstrapped.lineage);
        let identity = self.common.identity_of(to);
        if message.kind().first_format() > Format::FIRST && message.kind().first_format() > self.format() {
            return false;
        }
        self.counts.messages = (self.counts.messages.0 + 1, Some(message.kind()));
        let other = self.substitute_for(message, to);
        let message = other.as_ref().unwrap_or(message);
        !self.common.life.is_stopped() && self.peers.send(self.common.id, lineage, (to, identity), message)
    }

    /// Sends a group message on a specific connection. Returns false if the message was not sent.
    pub(super) fn send_on(&mut self, connection: ConnectionId, message: &PeerMessage) -> bool {
        let lineage = self.common.active().map(|bootstrapped| bootstrapped.lineage);
        self.peers.send_on(connection, self.common.id, lineage, message)
    }

    /// Closes a connection from this side.
    pub(super) fn close(&mut self, connection: ConnectionId) {
        self.peers.close(connection, self.effects);
    }

    /// Records the address of a peer.
    pub(super) fn know_peer(&mut self, id: ServerId, address: &str) {
        if id != self.me() {
            let seed = self.random.u64(..);
            self.peers.know(id, address, seed, self.effects);
        }
    }

    /// Records the addresses of the group's members. The address of a removed server never overwrites a known address,
    /// because another group may have a more recent one.
    pub(super) fn know_members(&mut self) {
        let Some(raft) = self.common.raft() else { return };
        let (configuration, mut addresses) = (raft.configuration().clone(), raft.known_addresses());
        addresses.retain(|id, _| configuration.member(*id).is_some() || self.peers.address_of(*id).is_none());
        for (&id, address) in &addresses {
            self.know_peer(id, address);
        }
    }

    /// Tells the log how far the group has committed.
    pub(super) fn note_commit(&mut self) {
        if let Some(commit) = self.common.raft().map(Raft::commit_index) {
            self.log.note_commit(self.common.id, commit);
        }
    }

    /// Runs a Raft step that may send entries, after informing Raft of each connection's available capacity.
    pub(super) fn replicate<R>(&mut self, step: impl FnOnce(&mut Raft) -> R) -> Option<R> {
        let (id, peers) = (self.common.id, &mut *self.peers);
        self.common.run(|raft| {
            raft.set_capacities(|to| peers.capacity(to, id));
            let done = step(raft);
            for (to, left, waits) in raft.capacities() {
                let used_bytes = peers.capacity(to, id).bytes.saturating_sub(left.bytes);
                peers.note_capacity_used(id, to, used_bytes, waits);
            }
            done
        })
    }
}
