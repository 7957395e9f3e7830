//! A complete server, modeled as a state machine that consumes events and produces effects.
//!
//! The real server and the simulator both run this state machine. They act as the *I/O layer*, which moves bytes but
//! does not make decisions. The endpoint never blocks, and receives the time as an argument. An *iteration* consists of
//! any number of calls to [`Endpoint::handle`] followed by one call to [`Endpoint::flush`], after which the I/O layer
//! executes the effects in order.
//!
//! This module routes each event to its group, finishes iterations, and computes the next deadline. The submodules do
//! the rest:
//!
//! | Module | Contents |
//! |---|---|
//! | `event` | The interface to the I/O layer |
//! | `requests/` | Pending requests: deadlines, retries and session objects |
//! | `group/` | The components of a group and the data flow between them |
//! | `passes` | Taking the touched groups through the end of an iteration |
//! | `context` | The state that a group component may access |
//! | `lifecycle/` | Starting, unloading, deleting and superseding groups |
//! | `life`, `start_refusal` | Why a group has stopped, or does not start |
//! | `bootstrap/`, `creation` | Obtaining a group's bootstrap entry, and deciding when a cluster may be created |
//! | `multi/` | Group scheduling, the limits on concurrent campaigns and snapshots, and leader balancing |
//! | `log` | Storage, and the actions that wait for a record to become durable |
//! | `latencies` | The latest latencies of log writes and `apply` calls |
//! | `peers/` | Dialing, handshakes, directory identities, message validation and failure detection |
//! | `budgets/` | Limits on the entry cache and the log size |
//! | `scrub` | Periodic rereading of the log to detect corruption |
//! | `sweep` | Removing deleted data from the directory in a bounded time |
//! | `disk_events`, `peer_events` | Routing storage events and peer messages to groups |
//! | `clients/` | Client and operator connections and calls |
//!
//! The endpoint builds on `raft` (the protocol for one group), `storage` (the on-disk layout) and `transport` (the wire
//! protocol). These three modules are independent of each other, and only the endpoint uses all of them. The `apply`
//! module sits alongside them: the I/O layer keeps one executor per group, which processes committed entries.
//!
//! Architecture invariant: a Raft message is sent only through an effect from Raft, which emits it once everything that
//! the message depends on is durable. The endpoint never delays such a message or sends it early.

mod bootstrap;
mod budgets;
mod clients;
mod context;
mod counts;
mod creation;
mod disk_events;
mod entropy;
mod event;
mod event_throttle;
pub mod fuzz;
mod group;
mod latencies;
mod life;
mod lifecycle;
mod log;
mod multi;
mod observe;
mod passes;
mod peer_events;
mod peers;
mod requests;
mod scrub;
mod settings;
mod start_refusal;
mod status;
mod sweep;
#[cfg(test)]
mod tests;
mod versions;

use std::collections::BTreeSet;

pub use self::bootstrap::abandon::Abandonment;
pub use self::clients::SLOTS_WHILE_SCARCE;
pub use self::context::LocalServer;
pub use self::counts::{ForwardCounts, RareCounts};
pub use self::event::{
    Abilities, AdminQuery, BackupSource, ConnectionId, Consistency, Effect, Event, HostEvent, Request, StartMode,
};
pub use self::event_throttle::{About, EventLimit, Topic};
pub use self::multi::groups::Change;
pub use self::observe::{Observed, ObservedEntry, answer_challenge, frame_of, raft_messages};
pub use self::requests::outcome::{NotApplied, Outcome, RequestId, SessionHandle, Unknown};
pub use self::settings::{InitialMember, MemberSpec, Settings};
pub use self::start_refusal::StartRefusal;
pub use self::status::LocalReads;
pub use crate::apply::Report;
pub use crate::storage::{BackupFile, BackupGroup, BackupPart, BackupReader, BackupReport, InvalidBackup};
pub use crate::storage::{Extent, ListedFile, Listing, Packer, SnapshotReader};
pub use crate::storage::{convert_log, is_file_of_log, manifest_during_conversion};
pub use crate::transport::{Frame, FrameKind, MAX_FRAME_BYTES};
pub use crate::types::{GroupStatus, GroupSummary, MemberHealth, Role, ServerStatus};

use self::budgets::{Backlog, LogLength, Memory};
use self::clients::Clients;
use self::clients::revocations::Revocations;
use self::context::{Context, ServerState, Shared};
use self::counts::Counts;
use self::creation::Creation;
use self::disk_events::Slowness;
use self::group::Group;
use self::life::StopCause;
use self::lifecycle::{Discards, Placements, StoredGroups};
use self::log::Log;
use self::multi::balance::Balance;
use self::multi::campaigns::Campaigns;
use self::multi::groups::{Groups, Pass};
use self::multi::snapshot_permits::SnapshotPermits;
use self::multi::stalls::Stalls;
use self::multi::wakeups;
use self::peers::Peers;
use self::peers::identity::Identities;
use self::scrub::Scrub;
use self::sweep::Sweep;
use crate::storage::{Storage, StorageError, StorageOptions, TornTail};
use crate::stored::Omissions;
use crate::types::{Certificates, GroupId, NewEntry, ReadFiles, ServerId, Time, Trim, WallTime};

/// Why a data directory could not be opened. The directory was not modified.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OpenError {
    /// A setting is out of range.
    #[error("{0}")]
    Settings(String),
    /// The directory cannot be used. The message identifies the file and the location, and explains how to fix the
    /// problem.
    #[error("{0}")]
    Storage(#[from] StorageError),
}

impl OpenError {
    /// Describes the corruption and its location, if the only remedy is to replace the server.
    pub fn beyond_repair(&self) -> Option<String> {
        let Self::Storage(error) = self else { return None };
        error.beyond_repair()
    }
}

/// The protocol state of one server.
pub struct Endpoint {
    shared: Shared,
    groups: Groups,
    stored: StoredGroups,
    placements: Placements,
    discards: Discards,
    /// Groups that are waiting for a response from their leader, and are therefore affected by a lost connection.
    forwarding: BTreeSet<GroupId>,
    memory: Memory,
    backlog: Backlog,
    log_length: LogLength,
    balance: Balance,
    slowness: Slowness,
    scrub: Scrub,
    sweep: Sweep,
    clients: Clients,
    revocations: Revocations,
    /// When the server's certificates expire, in seconds since the Unix epoch.
    certificates: Certificates<u64>,
    /// Likewise, when their renewal is due.
    certificates_due: Certificates<u64>,
    /// Queued warnings about the directory. The application receives events only after it has started a group.
    warnings: Vec<String>,
    /// Whether this is a witness that has not started its groups yet.
    is_new_witness: bool,
    /// Why this server only joins groups, although it may be an initial member.
    bootstraps_no_group: Option<String>,
    /// The queued warning about tables that recovery repaired from their redundant copies.
    damaged_tables: Option<String>,
    /// Whether nothing that requires another flush has happened since the last one.
    is_settled: bool,
    verifies_short_passes: bool,
}

impl Endpoint {
    /// Opens or creates a data directory, and queues the disk operations that make the recovered data durable.
    ///
    /// `seed` must be 32 fresh random bytes, from which the identity, nonces and timeouts are derived. The same seed
    /// and events always produce the same effects.
    ///
    /// # Errors
    /// Fails if a setting is out of range or the directory cannot be used. The directory is not modified.
    pub fn open(
        mut settings: Settings,
        me: LocalServer,
        files: &mut dyn ReadFiles,
        seed: [u8; 32],
    ) -> Result<Self, OpenError> {
        settings.check().map_err(OpenError::Settings)?;

        let is_new_witness = settings.is_witness;
        let options = StorageOptions {
            cluster: me.cluster.clone(),
            server: me.id,
            is_witness: settings.is_witness,
            newest_format: settings.newest_format,
            segment_bytes: settings.segment_bytes,
            first_segment_bytes: settings.first_segment_bytes,
            planned_bytes: settings.planned_bytes(),
            batch_bytes: settings.write_bytes(),
            ignores_refusal: false,
            tail_bytes: settings.cache_bytes,
        };
        let (mut storage, recovered) = Storage::open(options, files, seed)?;
        storage.set_history_limits(settings.history_limits());
        settings.paused_timers.extend(Storage::paused_timers(files).map_err(StorageError::from)?);
        settings.paused_timers.sort_unstable();
        settings.paused_timers.dedup();
        let omitted = Omissions::new(&recovered.groups);
        let creation = Creation::new(&storage, &recovered, &omitted, Storage::is_outsider(files)?);

        let sweep = Sweep::new(&storage, recovered.incarnation.nonce);

        let mut counts = Counts::default();
        counts.rare.torn_tails = u64::from(recovered.torn_tail.is_some());
        let truncation = recovered.torn_tail.map(|TornTail { file, offset, bytes }| {
            format!(
                "{}: the log was truncated at offset {offset}, where a crash had interrupted writes of {bytes} bytes. \
                 None of this data had been acknowledged",
                file.0
            )
        });
        counts.rare.tables_repaired = recovered.damaged_tables.len() as u64;
        let damaged_tables = recovered.damaged_tables.first().map(|(file, offset)| {
            format!(
                "{} at offset {offset}: found corrupt log headers or tables ({} in total) and repaired them from \
                 their copies. Check the system log for disk errors",
                file.0, counts.rare.tables_repaired
            )
        });

        let mut identities = Identities::new(recovered.history, recovered.key, recovered.is_copy, recovered.peers);
        let stored = StoredGroups::new(&storage, recovered.groups);
        identities.recovered_lineages = lifecycle::recovered_lineages(&stored);
        let server = ServerState {
            me,
            identity: recovered.identity,
            incarnation: recovered.incarnation,
            is_ready: false,
            is_closed: false,
            stopped: None,
        };
        let mut shared = Shared {
            now: Time::default(),
            wall_clock: Default::default(),
            peers: Peers::new(server.me.id, identities, &settings),
            campaigns: Campaigns::new(settings.campaigns, settings.election_timeout),
            snapshot_permits: SnapshotPermits::default(),
            stalls: Stalls::default(),
            configurations: Default::default(),
            server,
            random: fastrand::Rng::with_seed(entropy::timeout_seed(seed)),
            log: Log::new(storage, omitted, creation),
            settings,
            effects: Vec::new(),
            counts,
        };
        // A server that has lost its directory must contact the members itself, because they dial only its predecessor.
        if shared.settings.is_witness || !shared.log.storage.has_groups() {
            for address in shared.settings.other_initial_addresses() {
                shared.peers.know_contact(address, shared.random.u64(..));
            }
        }

        Ok(Self {
            shared,
            groups: Groups::default(),
            stored,
            placements: Placements::default(),
            discards: Discards::default(),
            forwarding: BTreeSet::new(),
            memory: Memory::default(),
            backlog: Backlog::default(),
            log_length: LogLength::default(),
            balance: Balance::default(),
            slowness: Slowness::default(),
            scrub: Scrub::default(),
            sweep,
            clients: Clients::default(),
            revocations: Revocations::new(Storage::revocations(files)?),
            certificates: Certificates::default(),
            certificates_due: Certificates::default(),
            warnings: truncation.into_iter().collect(),
            is_new_witness,
            bootstraps_no_group: None,
            damaged_tables,
            is_settled: false,
            verifies_short_passes: false,
        })
    }

    /// Returns the server ID stored in a data directory, or `None` if the directory is new.
    ///
    /// # Errors
    /// Fails if the manifest cannot be read.
    pub fn id_in(files: &mut dyn ReadFiles) -> Result<Option<ServerId>, OpenError> {
        Ok(Storage::owner(files)?.map(|owner| owner.server))
    }

    /// Marks this named server as having lost its data. It then never reports that it is empty, so no group is
    /// bootstrapped with it. The application receives `warning` when it starts a group.
    pub fn bootstrap_no_group(&mut self, warning: String) {
        self.bootstraps_no_group = Some(warning.clone());
        self.warnings.push(warning);
    }

    /// The `paused_timers` setting, including the groups that are marked in the data directory.
    pub fn paused_timers(&self) -> &[GroupId] {
        &self.shared.settings.paused_timers
    }

    /// Queues a warning about the data directory, which the application receives when it starts a group.
    pub fn warn_at_start(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// Records that the wall clock read `time` at the monotonic time `at`. Call this before each iteration. The wall
    /// clock determines only the first revision of a new group, the wall time of commands, and when old data expires.
    pub fn set_wall_clock(&mut self, at: Time, time: WallTime) {
        self.shared.wall_clock = (at, time);
    }

    /// Sets the expiry times of this server's certificates, in seconds since the Unix epoch. Operators see them in the
    /// health report.
    pub fn set_certificates(&mut self, ends: Certificates<u64>, due: Certificates<u64>) {
        (self.certificates, self.certificates_due) = (ends, due);
    }

    /// Handles one event. Effects accumulate until [`Endpoint::flush`].
    pub fn handle(&mut self, now: Time, event: Event) {
        let was_settled = std::mem::replace(&mut self.is_settled, false);
        self.shared.now = now;

        match event {
            Event::Disk { id, result } => {
                self.shared.log.complete(id, result);
                self.on_storage_events(now);
            }
            Event::Dialed { connection, authenticated } => self.on_dialed(now, connection, authenticated),
            Event::DialFailed { connection, reason } => self.shared.peers.note_failure(connection, reason),
            Event::Untrusted { connection, reason } => self.shared.peers.note_rejection(connection, reason),
            Event::Accepted { connection, authenticated } => self.on_accepted(now, connection, authenticated),
            Event::Restricted { connection, restrictions } => self.on_restricted(now, connection, restrictions),
            Event::Received { connection, bytes } => {
                self.is_settled = self.on_received(now, connection, bytes) && was_settled;
            }
            Event::Sent { connection, bytes } if self.clients.has(connection) => {
                self.clients.sent(now, connection, bytes);
                self.is_settled = was_settled;
            }
            Event::Sent { connection, bytes } => {
                self.shared.peers.sent(now, connection, bytes);
                self.is_settled = was_settled && !self.shared.peers.continues(connection);
            }
            Event::Closed { connection, refused } => self.on_closed(now, connection, refused),
            Event::StartGroup { group, mode, applied, abilities } => {
                let result = if self.shared.settings.is_witness {
                    Err(StartRefusal::Witness)
                } else {
                    self.start_group(now, group, mode, (applied, abilities))
                };

                let warnings = if result.is_ok() { std::mem::take(&mut self.warnings) } else { Vec::new() };
                self.shared.effects.push(Effect::Started { group, result });
                for message in warnings {
                    self.shared.warn(message);
                }
                self.report_damage(now, group);
            }
            Event::Propose { group, entries, deadline } => self.propose(now, group, entries, deadline),
            Event::ProposeInSession { group, session, entries, deadline } => match self.enter_briefly(now, group) {
                Some((_, mut cx)) => group::propose_in_session(&mut cx, session, entries, deadline),
                None => self.propose(now, group, entries, None),
            },
            Event::ReleaseSession { group, session } => {
                self.with_group(now, group, |_, cx| cx.common.requests.release_session(session));
            }
            Event::Request { group, request_id, request, deadline } => {
                self.request(now, group, request_id, request, deadline)
            }
            Event::Report { group, report: Report::Answered(answers) } => self.on_answered(group, answers),
            Event::Report { group, report: Report::Checked { request_id, commands, has_check } } => {
                self.on_checked(now, group, request_id, commands, has_check);
            }
            Event::Report { group, report: Report::SessionsEvicted { index, count } } => {
                self.on_sessions_evicted(now, group, index, count);
            }
            Event::Report { group, report: Report::SessionExpired { request_id } }
                if self.groups.get(group).is_none() =>
            {
                let request_ids = Vec::from_iter(Some(request_id).filter(|it| !it.has_no_caller()));
                self.complete(group, request_ids, Outcome::Unknown(Unknown::SessionExpired));
            }
            Event::Report { group, report: report @ (Report::Applied(..) | Report::Progressed(_)) } => {
                if let Some((group, mut cx)) = self.enter_briefly(now, group) {
                    group.report(&mut cx, report);
                }
                self.report_backlog(now, group);
            }
            Event::Report { group, report } => self.with_group(now, group, |group, cx| group.report(cx, report)),
            Event::Operate { call, group, request } => self.operate(now, call, group, *request),
            Event::Answered { request_id, answer } => self.on_admin_answer(request_id, *answer),
            Event::Configure(settings) => self.configure(now, *settings),
            Event::Descriptors { are_scarce } => self.clients.are_descriptors_scarce = are_scarce,
            Event::Close => self.on_close(now),
        }
    }

    /// Finishes an iteration: handles expired deadlines, sends queued messages, and starts a log write if possible.
    ///
    /// Frames are sent before the write so that peers can work in parallel with the local disk. Groups without new
    /// events or expired deadlines incur no cost.
    pub fn flush(&mut self, now: Time) {
        if std::mem::take(&mut self.is_new_witness) {
            self.start_witness(now);
        }
        if std::mem::replace(&mut self.is_settled, true) && now < self.deadline() {
            return;
        }

        if self.shared.server.is_running() {
            // Recovery may also be waiting for disk space.
            self.shared.log.storage.tick(now);
            self.shared.log.storage.expire_history(self.shared.wall_clock.1);
        }
        self.begin_client_calls(now);
        self.advance_discards(now);
        if self.shared.server.takes_part() {
            self.flush_groups(now);
        } else if self.shared.server.is_running() && self.groups.deadline_of_requests() <= now {
            self.for_each_group(now, |_, cx| cx.end_late_requests());
        }

        self.on_storage_events(now);
        if self.shared.server.is_closed {
            self.shared.log.close();
        }
        self.end_groups(now);
        self.finish_discards();
        self.serve_clients(now);
        self.shared.effects.append(&mut self.clients.local_answers);

        for (id, work) in self.shared.log.storage.take_work() {
            self.shared.effects.push(Effect::Disk { id, work });
        }
        self.groups.settle_timers();
    }

    fn flush_groups(&mut self, now: Time) {
        self.memory.trim(&mut self.groups, self.shared.settings.cache_bytes);
        self.tick_peers(now);
        self.send_revocations();
        self.check_disk(now);

        if self.shared.peers.take_changed() {
            for &id in &self.forwarding {
                self.groups.touch(id);
            }
        }
        self.groups.touch_due(now);
        while let Some(id) = self.shared.campaigns.next(now) {
            self.with_group(now, id, |group, cx| cx.campaigns.grant(now, id, &mut group.campaign));
        }
        wakeups::reassign_permits(now, &mut self.groups, &mut self.shared);
        wakeups::ping_groups(now, &mut self.groups, &mut self.shared);
        self.balance.advance(now, &mut self.groups, &mut self.shared);
        self.scrub.advance(now, &mut self.shared);
        self.sweep.advance(now, &mut self.groups, &mut self.shared);

        self.pass_groups(now);

        if self.shared.peers.has_heartbeats() {
            self.shared.peers.send_heartbeats(now, &self.shared.settings, self.groups.load());
            self.shared.peers.send_frames(now, &mut self.shared.effects);
        }
    }

    /// Returns the effects produced since the last call. They must be executed in order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.shared.effects)
    }

    /// Takes back the emptied vector of [`Endpoint::take_effects`], to save an allocation.
    pub fn reuse_effects(&mut self, effects: Vec<Effect>) {
        if self.shared.effects.capacity() == 0 {
            self.shared.effects = effects;
            self.shared.effects.trim();
        }
    }

    /// The groups whose status or [`Endpoint::local_reads`] may have changed since the last call of
    /// [`Endpoint::take_changed`].
    pub fn changed(&self) -> &[GroupId] {
        self.groups.changed()
    }

    /// Replaces the contents of `changed` with the groups whose status may have changed since the last call.
    pub fn take_changed(&mut self, changed: &mut Vec<(GroupId, Change)>) {
        self.groups.take_changed(changed);
    }

    /// Whether this server led any group at the end of the last iteration.
    pub fn leads_any_group(&self) -> bool {
        self.groups.load().leads > 0
    }

    /// Counts the requests from peers and clients on which this server can act even during a log write: heartbeats,
    /// which confirm reads, forwarded requests, and client calls.
    pub fn remote_requests(&self) -> u64 {
        self.shared.counts.peer_requests + self.clients.counts().calls
    }

    /// The latest time at which [`Endpoint::flush`] must be called, even if no event occurs.
    pub fn deadline(&self) -> Time {
        let Shared { server, log, peers, campaigns, .. } = &self.shared;
        if !server.is_running() {
            return self.clients.deadline();
        }
        if !server.is_ready {
            return log.storage.deadline().min(self.groups.deadline_of_requests()).min(self.clients.deadline());
        }

        self.groups
            .deadline()
            .min(campaigns.deadline())
            .min(self.shared.snapshot_permits.deadline())
            .min(peers.deadline())
            .min(log.deadline())
            .min(self.scrub.deadline())
            .min(self.sweep.deadline())
            .min(self.discards.deadline())
            .min(self.clients.deadline())
    }

    // ---- finding groups ----

    /// Returns a group together with its context.
    fn enter(&mut self, now: Time, id: GroupId) -> Option<(&mut Group, Context<'_>)> {
        self.groups.enter(&mut self.shared, now, id)
    }

    /// Like [`Endpoint::enter`], for an event after which a steady group needs only the short pass.
    fn enter_briefly(&mut self, now: Time, id: GroupId) -> Option<(&mut Group, Context<'_>)> {
        self.groups.enter_for(&mut self.shared, now, id, Pass::Short)
    }

    /// Runs `step` on a group if it is started.
    fn with_group(&mut self, now: Time, id: GroupId, step: impl FnOnce(&mut Group, &mut Context<'_>)) {
        if let Some((group, mut cx)) = self.enter(now, id) {
            step(group, &mut cx);
        }
    }

    fn for_each(&mut self, now: Time, ids: &[GroupId], mut step: impl FnMut(&mut Group, &mut Context<'_>)) {
        for &id in ids {
            self.with_group(now, id, &mut step);
        }
    }

    fn for_each_group(&mut self, now: Time, step: impl FnMut(&mut Group, &mut Context<'_>)) {
        let ids = self.groups.ids();
        self.for_each(now, &ids, step);
    }

    fn propose(&mut self, now: Time, id: GroupId, entries: Vec<(RequestId, NewEntry)>, deadline: Option<Time>) {
        match self.enter_briefly(now, id) {
            Some((group, mut cx)) => group.begin_proposals(&mut cx, entries, deadline),
            None => self.refuse(id, entries.into_iter().map(|(request_id, _)| request_id).collect()),
        }
    }

    fn request(&mut self, now: Time, id: GroupId, request_id: RequestId, request: Request, deadline: Option<Time>) {
        if let Request::Discard { is_accepted } = request {
            return self.discard(now, id, request_id, is_accepted, deadline.unwrap_or(Time::NEVER));
        }
        let pass = if matches!(request, Request::Read { .. }) { Pass::Short } else { Pass::Full };
        match self.groups.enter_for(&mut self.shared, now, id, pass) {
            Some((group, mut cx)) => group.request(&mut cx, request_id, request, deadline),
            None => match request {
                Request::Stop => self.complete(id, vec![request_id], Outcome::GroupStopped),
                Request::Delete if self.is_deleted(id) => self.complete(id, vec![request_id], Outcome::GroupDeleted),
                _ => self.refuse(id, vec![request_id]),
            },
        }
    }

    /// Rejects requests for a group that is not started on this server.
    fn refuse(&mut self, group: GroupId, request_ids: Vec<RequestId>) {
        let reason = if self.is_deleted(group) { NotApplied::Deleted } else { NotApplied::Stopped };
        self.complete(group, request_ids, Outcome::NotApplied(reason));
    }

    fn complete(&mut self, group: GroupId, request_ids: Vec<RequestId>, outcome: Outcome) {
        if !request_ids.is_empty() {
            self.shared.effects.push(Effect::Complete { group, request_ids, outcome });
        }
    }

    /// Applies new timeouts and limits. Most components read the settings on demand and do not need to be notified.
    fn configure(&mut self, now: Time, settings: Settings) {
        self.change_revocations(now, &settings);
        let shared = &mut self.shared;
        shared.peers.configure(&settings);
        shared.campaigns.set_duration(settings.election_timeout);
        shared.log.storage.set_planned_bytes(settings.planned_bytes());
        shared.log.storage.set_history_limits(settings.history_limits());
        shared.log.storage.change_paused_timers(&shared.settings.paused_timers, &settings.paused_timers);
        if settings.scrub_interval != shared.settings.scrub_interval {
            self.scrub = Scrub::default();
        }

        let has_limit_changed =
            std::mem::replace(&mut shared.settings, settings).version_limit != shared.settings.version_limit;
        self.bootstrap_allowed_groups(now);
        self.for_each_group(now, |_, cx| {
            cx.common.run(|raft| raft.set_options(now, cx.settings.raft_options()));
            cx.pause_or_resume_timers();
            if has_limit_changed {
                cx.announce_to_all();
            }
        });
    }

    // ---- shutdown ----

    /// Stops the server because its log failed or its directory is a copy. It still responds to the application and to
    /// operators.
    fn stop_server(&mut self, now: Time, reason: String) {
        if !self.shared.server.is_running() {
            return;
        }
        self.shared.server.stopped = Some(reason.clone());
        self.shared.peers.close_all(&mut self.shared.effects);
        self.for_each_group(now, |group, cx| group.stop(cx, StopCause::ServerStopped(reason.clone())));
        self.shared.effects.push(Effect::HostEvent(HostEvent::ServerStopped { reason }));
    }

    fn on_close(&mut self, now: Time) {
        if self.shared.server.takes_part() {
            self.shared.log.record_commits();
        } else {
            self.shared.log.storage.close();
        }
        self.shared.server.is_closed = true;
        self.shared.peers.close_all(&mut self.shared.effects);
        self.for_each_group(now, |group, cx| group.end_requests(cx, Unknown::Closed, &NotApplied::Closed));
    }

    /// Whether a closed server has finished closing its log, meaning that the end of the log has been recorded or
    /// cannot be. Until then, the I/O layer must keep delivering [`Event::Disk`] and calling [`Endpoint::flush`].
    pub fn is_log_closed(&self) -> bool {
        self.shared.log.storage.is_closed()
    }
}
