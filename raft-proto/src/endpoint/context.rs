//! What a part of a group may touch while it handles one event: the time, the settings, the log, the peers, the
//! effects, and the group's Raft instance.
//!
//! The endpoint makes a [`Context`] for one group and one event. The parts of the group (`group/`) know nothing else of
//! the server, and nothing of each other.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::counts::Counts;
use super::event::{ConnectionId, Effect, HostEvent};
use super::host_events::{About, Topic};
use super::log::Log;
use super::multi::campaigns::Campaigns;
use super::peers::Peers;
use super::programs::Outdated;
use super::requests::outcome::{NotApplied, Outcome, RaftRefusal, RequestId};
use super::requests::table::Requests;
use super::settings::Settings;
use crate::apply::{Beginning, Work};
use crate::raft::Raft;
use crate::storage::Record;
use crate::transport::{Peer, PeerMessage};
use crate::types::{
    ClusterId, Entry, FileName, Format, GroupId, Identity, Incarnation, LeaderContact, Lineage, LogTime, Member,
    Reached, ReadPoint, Revision, Role, ServerId, SnapshotMeta, Time, VersionRange, WallTime, first_revision,
};

/// A group that waits for other servers for so long is worth a warning: an address may be wrong, or a majority may be down.
pub(super) const WARN_AFTER: Duration = Duration::from_secs(5);

/// Which server this is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Me {
    /// The cluster that it belongs to.
    pub cluster: ClusterId,
    /// Its id in the cluster.
    pub id: ServerId,
}

/// What all groups share: which server this is, and whether it takes part.
#[derive(Debug)]
pub(super) struct ServerState {
    pub(super) me: Me,
    pub(super) identity: Identity,
    pub(super) incarnation: Incarnation,
    /// Everything that recovery kept is durable: the server may send messages.
    pub(super) is_ready: bool,
    pub(super) is_closed: bool,
    /// Why the server stopped, if it did.
    pub(super) stopped: Option<String>,
}

impl ServerState {
    /// Neither closed nor stopped.
    pub(super) fn is_running(&self) -> bool {
        !self.is_closed && self.stopped.is_none()
    }

    /// Whether the server takes part in its groups.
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
    /// The lineage began with a recovery, and this server was not told that the holders of older leases are gone.
    pub(super) may_have_old_holders: bool,
}

/// How far the state machine was given the log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Given {
    /// The log time of the last entry.
    pub(super) log_time: LogTime,
    /// The revision of the last command.
    pub(super) last_revision: Revision,
}

/// What the state machine of a group has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Machine {
    pub(super) applied: Reached,
    /// The last command that its own state included when the group started.
    pub(super) included: Revision,
    /// The versions of the group that it can serve.
    pub(super) versions: VersionRange,
    pub(super) given: Given,
    /// A snapshot is replacing its state.
    pub(super) is_restoring: bool,
    /// It has so much to apply that the group takes no more entries for now (`budgets/backlog.rs`).
    pub(super) is_far_behind: bool,
    /// Where the lineage of its state began.
    pub(super) beginning: Beginning,
}

impl Machine {
    /// Begins to restore a snapshot. A state of the host's own that includes all of it stays: only the sessions are restored.
    pub(super) fn restore(&mut self, group: GroupId, file: FileName, meta: SnapshotMeta) -> Effect {
        self.is_restoring = true;
        self.given = Given { log_time: meta.log_time, last_revision: meta.last_revision };
        let with_host = self.included == 0 || meta.last_revision > self.included;
        Effect::Execute { group, work: Work::Restore { file, meta, with_host } }
    }
}

/// What the parts of a group have in common: its Raft instance, and what several of them must know.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) id: GroupId,
    /// `None` until the bootstrap entry is durable. Kept when the group stops, for its status.
    pub(super) bootstrapped: Option<Box<Bootstrapped>>,
    /// Why the group stopped, if it did. Then nothing happens in it any more.
    pub(super) stopped: Option<String>,
    /// It stopped because it is deleted.
    pub(super) is_deleted: bool,
    /// The open requests that delete it. They succeed whichever request has done so.
    pub(super) deletions: Vec<RequestId>,
    /// The open reads that want only an index.
    pub(super) commit_queries: Vec<RequestId>,
    /// The requests that stop it. They end with it.
    pub(super) stops: Vec<RequestId>,
    /// A member has told this named server that the group does not count it: what it waits for. A leader ends that.
    pub(super) left_out: Option<String>,
    pub(super) outdated: Option<Outdated>,
    pub(super) machine: Machine,
    pub(super) contact: LeaderContact,
    pub(super) requests: Requests,
}

impl Common {
    pub(super) fn new(id: GroupId, versions: VersionRange, bootstrapped: Option<Bootstrapped>) -> Self {
        Self {
            id,
            bootstrapped: bootstrapped.map(Box::new),
            stopped: None,
            is_deleted: false,
            deletions: Vec::new(),
            commit_queries: Vec::new(),
            stops: Vec::new(),
            left_out: None,
            outdated: None,
            machine: Machine { versions, ..Machine::default() },
            contact: LeaderContact::default(),
            requests: Requests::default(),
        }
    }

    /// The bootstrapped group, unless it stopped.
    pub(super) fn active(&self) -> Option<&Bootstrapped> {
        self.bootstrapped.as_deref().filter(|_| self.stopped.is_none())
    }

    /// Raft, unless the group stopped.
    pub(super) fn raft(&self) -> Option<&Raft> {
        self.active().map(|bootstrapped| &bootstrapped.raft)
    }

    /// The leader that Raft knows of.
    pub(super) fn leader(&self) -> Option<ServerId> {
        self.raft()?.leader()
    }

    /// The data directory that the configuration names for a server.
    pub(super) fn identity_of(&self, id: ServerId) -> Option<Identity> {
        self.raft()?.identity_of(id)
    }

    /// What this server is in the group.
    pub(super) fn role(&self) -> Role {
        let waits = |raft: &Raft| raft.waits_to_be_added() || self.left_out.is_some() && raft.leader().is_none();
        let raft = self.bootstrapped.as_ref().map(|bootstrapped| &bootstrapped.raft);
        raft.filter(|raft| !waits(raft)).map_or(Role::Bootstrapping, Raft::role)
    }

    /// Runs a step of Raft: the only way to change it. A panic means that an invariant is broken. The group
    /// then stops where it is, and nothing more of it reaches the disk or a peer.
    pub(super) fn run<R>(&mut self, step: impl FnOnce(&mut Raft) -> R) -> Option<R> {
        if self.stopped.is_some() {
            return None;
        }
        let bootstrapped = self.bootstrapped.as_mut()?;
        match catch_unwind(AssertUnwindSafe(|| step(&mut bootstrapped.raft))) {
            Ok(result) => {
                self.contact.set(bootstrapped.raft.leader_contact());
                Some(result)
            }
            Err(panic) => {
                self.stopped = Some(format!("an invariant of Raft is broken: {}", panic_message(&*panic)));
                None
            }
        }
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}

/// What all groups of a server share.
pub(super) struct Shared {
    /// When the last event came.
    pub(super) now: Time,
    /// A moment, and what the wall clock showed then.
    pub(super) wall_clock: (Time, WallTime),
    pub(super) server: ServerState,
    pub(super) settings: Settings,
    pub(super) random: fastrand::Rng,
    pub(super) log: Log,
    pub(super) peers: Peers,
    pub(super) campaigns: Campaigns,
    pub(super) effects: Vec<Effect>,
    pub(super) counts: Counts,
}

impl Shared {
    /// What a part of the group with this state may touch now.
    pub(super) fn context<'a>(&'a mut self, now: Time, common: &'a mut Common) -> Context<'a> {
        let Self { now: _, wall_clock, server, settings, random, log, peers, campaigns, effects, counts } = self;
        if let Some(bootstrapped) = &mut common.bootstrapped {
            bootstrapped.raft.set_wall_clock(wall_clock.0, wall_clock.1);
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
            effects,
            counts,
        }
    }

    /// Warns the host.
    pub(super) fn warn(&mut self, message: impl Into<String>) {
        self.effects.push(Effect::HostEvent(HostEvent::Warning { group: None, message: message.into() }));
    }

    /// Warns the host of a peer, unless it hears of this too often.
    pub(super) fn warn_about(&mut self, now: Time, about: About, topic: Topic, message: impl Display) {
        let message = self.peers.host_events.tell(now, about, topic, message);
        message.into_iter().for_each(|message| self.warn(message));
    }

    /// Notifies the host that it should look after a peer, unless it hears of this too often.
    pub(super) fn report_refusal(&mut self, now: Time, peer: &Peer, topic: Topic, reason: impl Display) {
        let about = self.peers.about(peer.id);
        if let Some(reason) = self.peers.host_events.tell(now, about, topic, reason) {
            let (peer, identity) = (Some(peer.id), Some(peer.identity));
            let host_event = HostEvent::Refused { group: topic.group(), peer, identity, reason };
            self.effects.push(Effect::HostEvent(host_event));
        }
    }
}

/// What a part of a group may touch.
pub(super) struct Context<'a> {
    pub(super) now: Time,
    wall_clock: WallTime,
    pub(super) server: &'a ServerState,
    pub(super) settings: &'a Settings,
    pub(super) random: &'a mut fastrand::Rng,
    pub(super) common: &'a mut Common,
    pub(super) log: &'a mut Log,
    pub(super) peers: &'a mut Peers,
    pub(super) campaigns: &'a mut Campaigns,
    pub(super) effects: &'a mut Vec<Effect>,
    pub(super) counts: &'a mut Counts,
}

impl Context<'_> {
    /// The group's id.
    pub(super) fn id(&self) -> GroupId {
        self.common.id
    }

    /// The first revision of a group that this server bootstraps now.
    pub(super) fn first_revision(&self) -> Revision {
        first_revision(self.wall_clock, self.settings.revision_floor, None)
    }

    /// This server's id.
    pub(super) fn me(&self) -> ServerId {
        self.server.me.id
    }

    // ---- requests ----

    /// Whether the group takes requests.
    pub(super) fn check_open(&self) -> Result<(), NotApplied> {
        if self.server.is_closed {
            return Err(NotApplied::Closed);
        }
        if self.common.is_deleted {
            return Err(NotApplied::Deleted);
        }
        if !self.server.is_running() || self.common.stopped.is_some() {
            return Err(NotApplied::Stopped);
        }
        self.common.bootstrapped.as_ref().map(|_| ()).ok_or(NotApplied::Bootstrapping)
    }

    /// Why this server takes no requests that need new entries, if it takes others.
    pub(super) fn stall_reason(&self) -> Option<NotApplied> {
        let outdated =
            || self.common.outdated.as_ref().map(|outdated| NotApplied::Unavailable(outdated.reason.clone()));
        self.check_open().ok().and_then(|()| self.log.stall_reason().or_else(outdated))
    }

    /// Why this server has no capacity for more entries of the group; `None` if it has.
    pub(super) fn lacks_capacity(&self) -> Option<NotApplied> {
        if !self.log.storage.has_capacity() {
            return Some(NotApplied::DiskFull);
        }
        self.common.machine.is_far_behind.then_some(NotApplied::Overloaded)
    }

    /// Whether this server was removed from the group before it got the command with this revision.
    pub(super) fn will_never_apply(&self, revision: Revision) -> bool {
        let is_removed = self.common.raft().is_some_and(|raft| raft.removed().is_some());
        is_removed && revision > self.common.machine.given.last_revision
    }

    /// Asks Raft for something that it may refuse.
    pub(super) fn ask<R, E: RaftRefusal>(
        &mut self,
        step: impl FnOnce(&mut Raft) -> Result<R, E>,
    ) -> Result<R, NotApplied> {
        let answer = self.common.run(|raft| step(raft).map_err(|refusal| refusal.reason(raft.leader())));
        answer.unwrap_or(Err(NotApplied::Stopped))
    }

    /// Ends requests, except those that are tried again.
    pub(super) fn complete(&mut self, request_ids: impl IntoIterator<Item = RequestId>, outcome: Outcome) {
        let request_ids = request_ids.into_iter().collect();
        let ended = self.common.requests.failed(self.now, self.settings, request_ids, outcome);
        ended.into_iter().for_each(|(request_ids, outcome)| self.end(request_ids, outcome));
    }

    /// Ends requests for good.
    pub(super) fn end(&mut self, mut request_ids: Vec<RequestId>, outcome: Outcome) {
        request_ids.retain(|request_id| !request_id.has_no_caller());
        self.common.commit_queries.retain(|it| !request_ids.contains(it));
        let deletions: Vec<_> = self.common.deletions.extract_if(.., |it| request_ids.contains(it)).collect();
        if self.common.is_deleted && !deletions.is_empty() {
            request_ids.retain(|request_id| !deletions.contains(request_id));
            self.end(deletions, Outcome::GroupDeleted);
        }
        if !request_ids.is_empty() {
            self.effects.push(Effect::Complete { group: self.common.id, request_ids, outcome });
        }
    }

    /// Ends requests whose deadline has come.
    pub(super) fn end_late_requests(&mut self) {
        if self.common.requests.waits_until.take_if(|until| *until <= self.now).is_some() {
            self.execute(Work::ExpireWaits { now: self.now });
        }
        for (request_id, outcome) in self.common.requests.take_late(self.now) {
            self.end(vec![request_id], outcome);
        }
    }

    /// Gives the state machine work, if there is one.
    pub(super) fn execute(&mut self, work: Work) {
        if !self.settings.is_witness {
            self.effects.push(Effect::Execute { group: self.common.id, work });
        }
    }

    /// What the state machine has applied when it comes to the work that it gets now; `None` while it is being restored.
    fn given(&self) -> Option<Reached> {
        let Machine { given, is_restoring, .. } = self.common.machine;
        let raft = self.common.raft().filter(|_| !is_restoring)?;
        Some(Reached { index: raft.delivered_index(), revision: given.last_revision })
    }

    /// The state machine gets a read behind the entries that it must cover.
    pub(super) fn read_ready(&mut self, request_id: RequestId, after: ReadPoint) {
        if let (ReadPoint::Index(index), true) = (after, self.common.commit_queries.contains(&request_id)) {
            return self.complete([request_id], Outcome::CommitIndex { index });
        }
        let given = self.given();
        if self.common.requests.read_ready(request_id, after, given) {
            self.execute(Work::Read { request_id, after });
        }
    }

    /// The state machine was given more: it gets the reads that waited for that. A removed server ends the others.
    pub(super) fn release_reads(&mut self) {
        if self.common.requests.waits_until.is_some() && self.common.raft().is_some_and(|raft| raft.removed().is_some())
        {
            self.end_waits(NotApplied::Removed);
        }
        let Some(given) = self.common.requests.has_reads().then(|| self.given()).flatten() else { return };
        for (after, request_id) in self.common.requests.take_due_reads(given) {
            self.execute(Work::Read { request_id, after });
        }
        if self.common.raft().is_some_and(|raft| raft.removed().is_some()) {
            self.end_waiting_reads(NotApplied::Removed);
        }
    }

    /// The state machine has queries that wait, the first of them until this time.
    pub(super) fn wait_until(&mut self, until: Time) {
        let earlier = self.common.requests.waits_until.unwrap_or(Time::NEVER);
        self.common.requests.waits_until = Some(until.min(earlier));
        self.check_open().unwrap_or_else(|reason| self.end_waits(reason));
    }

    /// The state will not change any more: ends the queries that wait for that.
    pub(super) fn end_waits(&mut self, reason: NotApplied) {
        if self.common.requests.waits_until.take().is_some() {
            self.execute(Work::EndWaits { request_ids: None, reason });
        }
    }

    /// No more entries come for now: refuses the reads that wait for some.
    pub(super) fn end_waiting_reads(&mut self, reason: NotApplied) {
        let waiting = self.common.requests.take_waiting_reads();
        self.refuse(waiting, reason);
    }

    /// Ends requests that were certainly not applied.
    pub(super) fn refuse(&mut self, request_ids: impl IntoIterator<Item = RequestId>, reason: NotApplied) {
        // To try again would never help.
        let is_removed = self.common.raft().is_some_and(|raft| raft.removed().is_some());
        let reason = match reason {
            NotApplied::NotLeader { .. } if is_removed => NotApplied::Removed,
            // A vote needs space, too. In a group whose disks are all full, this is why it has no leader.
            NotApplied::NotLeader { leader: None } if !self.log.storage.has_capacity() => NotApplied::DiskFull,
            reason => reason,
        };
        self.complete(request_ids, Outcome::NotApplied(reason));
    }

    // ---- events ----

    pub(super) fn host_event(&mut self, host_event: HostEvent) {
        self.effects.push(Effect::HostEvent(host_event));
    }

    /// Tells the host why this server and another one cannot be in the group together, unless it hears of this too often.
    pub(super) fn report_refusal(&mut self, from: ServerId, reason: impl Display) {
        let about = self.peers.about(from);
        if let Some(reason) = self.peers.host_events.tell(self.now, about, Topic::OtherGroup(self.common.id), reason) {
            let group = Some(self.common.id);
            self.host_event(HostEvent::Refused { group, peer: Some(from), identity: None, reason });
        }
    }

    /// Warns the host. The message gets the group's id in front.
    pub(super) fn warn(&mut self, message: impl Display) {
        let message = format!("group {}: {message}", self.common.id);
        self.host_event(HostEvent::Warning { group: Some(self.common.id), message });
    }

    /// Warns the host of a server, as [`Context::warn`], unless it hears of this too often.
    pub(super) fn warn_about(&mut self, server: ServerId, topic: Topic, message: impl Display) {
        let (about, group) = (self.peers.about(server), self.common.id);
        let message = self.peers.host_events.tell(self.now, about, topic, format_args!("group {group}: {message}"));
        message.into_iter().for_each(|message| self.host_event(HostEvent::Warning { group: Some(group), message }));
    }

    // ---- peers ----

    /// Binds the ids of members to their data directories.
    pub(super) fn bind(&mut self, members: &[Member]) {
        for (identity, incarnation) in self.peers.bind(members, self.effects) {
            self.log.storage.append(Record::PeerIncarnation { identity, incarnation });
        }
    }

    /// Sends a message of this group to a peer. Like any message on a network, it may be lost. Returns false if it was
    /// not sent.
    pub(super) fn send(&mut self, to: ServerId, message: &PeerMessage) -> bool {
        let lineage = self.common.active().map(|bootstrapped| bootstrapped.lineage);
        let identity = self.common.identity_of(to);
        if message.kind().first_format() > Format::FIRST && message.kind().first_format() > self.format() {
            return false;
        }
        let other = self.in_place_of(message, to);
        let message = other.as_ref().unwrap_or(message);
        self.common.stopped.is_none() && self.peers.send(self.common.id, lineage, (to, identity), message)
    }

    /// Sends a message of this group on this connection. Returns false if it was not sent.
    pub(super) fn send_on(&mut self, connection: ConnectionId, message: &PeerMessage) -> bool {
        let lineage = self.common.active().map(|bootstrapped| bootstrapped.lineage);
        self.peers.send_on(connection, self.common.id, lineage, message)
    }

    /// Closes a connection from this side.
    pub(super) fn close(&mut self, connection: ConnectionId) {
        self.peers.close(connection, self.effects);
    }

    /// Learns the address of a peer.
    pub(super) fn know_peer(&mut self, id: ServerId, address: &str) {
        if id != self.me() {
            let seed = self.random.u64(..);
            self.peers.know(id, address, seed, self.effects);
        }
    }

    /// Learns the addresses of the group's members. Of a server that was removed, the group knows only where it once was,
    /// and another group may know better.
    pub(super) fn know_members(&mut self) {
        let Some(raft) = self.common.raft() else { return };
        let (configuration, mut addresses) = (raft.configuration().clone(), raft.known_addresses());
        addresses.retain(|id, _| configuration.member(*id).is_some() || self.peers.address_of(*id).is_none());
        addresses.iter().for_each(|(&id, address)| self.know_peer(id, address));
    }

    /// Runs a step of Raft that may send entries. Raft learns how much capacity the connections have.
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
