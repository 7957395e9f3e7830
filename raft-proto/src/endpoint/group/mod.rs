//! A group on this server: its components and the data flow between them.
//!
//! Each component has one responsibility and accesses only its own state and a [`Context`]. Components communicate
//! through return values, which this module passes on, so each one can be read in isolation. This file shows how they
//! cooperate during an iteration; `from_host` and `from_peers` show which component handles each request or message.
//!
//! | Component | Responsibility |
//! |---|---|
//! | `../bootstrap/` | Obtains the bootstrap entry by bootstrapping the group, joining it, or replacing a member |
//! | `proposals` | Completes proposals whose entries are in the log |
//! | `evaluation` | Has the leader's state machine evaluate proposals before they are appended |
//! | `reads` | Determines when a read may be served |
//! | `forwarding` | Forwards proposals and reads to the leader |
//! | `apply` | Delivers committed entries to the state machine |
//! | `health` | Determines this member's health, using the measurements in `apply_speed` |
//! | `membership` | Changes the membership and transfers leadership |
//! | `forwarded_changes` | Forwards membership changes to the leader |
//! | `invitations` | Asks other servers to run the group |
//! | `digests` | Compares replicas, by default as far as `digest_cost` allows |
//! | `confirmation` | Has a majority confirm the snapshot for a backup |
//! | `elections` | Records why this server started an election |
//! | `end` | Stops or deletes the group, and fails its pending requests |
//! | `repair` | Fetches intact copies of corrupt entries, and serves copies to other members |
//! | `quiescence` | Stops the timers of an idle group |
//! | `snapshots` | Takes, sends and receives snapshots, and truncates the log |
//! | `steady` | Skips the idle components while the group only replicates |
//! | `upgrade` | Raises the group's format and version |
//! | `wall_time` | Warns when the wall time jumps or is far from the clocks, or a deadline stays in the past |
//!
//! The *bootstrap entry* is the first entry in a group's log, and holds the arguments that the group was bootstrapped
//! with. Its hash is the group's *lineage*, unless the group was recovered from quorum loss. An *iteration* is any
//! number of events followed by one call to [`Endpoint::flush`](super::Endpoint::flush).

mod apply;
mod apply_speed;
mod confirmation;
mod digest_cost;
mod digests;
mod elections;
mod end;
mod evaluation;
mod forwarded_changes;
mod forwarding;
mod from_host;
mod from_peers;
mod health;
mod invitations;
mod membership;
mod proposals;
mod quiescence;
mod reads;
mod repair;
mod snapshots;
mod steady;
mod upgrade;
mod wall_time;

use std::sync::Arc;
use std::time::Duration;

use self::apply::Apply;
use self::confirmation::Confirmation;
use self::digests::Digests;
use self::elections::Elections;
use self::evaluation::{Appended, Evaluation};
use self::forwarded_changes::ForwardedChanges;
use self::forwarding::Forwarding;
pub(super) use self::from_host::propose_in_session;
use self::health::Health;
use self::invitations::Reminders;
use self::membership::Membership;
use self::proposals::Proposals;
use self::quiescence::Quiescence;
use self::reads::{PeerRead, Reads};
use self::repair::Repair;
use self::snapshots::Snapshots;
use self::steady::Steadiness;
use self::upgrade::Upgrade;
pub(crate) use self::upgrade::check_version;
use self::wall_time::WallTimeWarnings;
use super::bootstrap::stages::Bootstrap;
use super::context::{Context, WARN_AFTER};
use super::event::{Effect, HostEvent};
use super::event_throttle::Topic;
use super::life::StopCause;
use super::log::ReadPurpose;
use super::multi::campaigns::Campaign;
use super::peers::Served;
use super::peers::validation::Claims;
use super::requests::outcome::{NotApplied, Unknown};
use super::requests::table::Prospect;
use crate::apply::Work;
use crate::raft::{self, Capacity, Persist, Raft};
use crate::storage::{ReadError, Record, StorageError};
use crate::transport::PeerMessage;
use crate::types::{Configuration, Entry, EntryKind, Format, Index, Message, Revision, Role, ServerId, Term, Time};

/// How many bytes of entries are read from the log at a time for one peer.
const FETCH_BYTES: usize = 512 << 10;

/// Interval at which a server repeats its introduction until the group is bootstrapped. This is necessary because a
/// response can be dropped when a connection is at capacity.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// The state that was last reported to the application.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Notified {
    role: Role,
    term: Term,
    leader: Option<ServerId>,
    configuration_index: Index,
    removed: Option<Index>,
    /// The last command that the latest snapshot covers.
    snapshot: Revision,
}

/// The components of a group.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) bootstrap: Bootstrap,
    /// When to warn the application that the group is still not bootstrapped, or still does not have a leader.
    pub(super) warn_at: Time,
    /// When to next ask the other members for the bootstrap entry or for membership in the group.
    pub(super) ask_at: Time,
    /// Whether this named server, which already has the group, has requested membership since it last had a leader.
    pub(super) asks_for_place: bool,
    proposals: Proposals,
    evaluation: Evaluation,
    reads: Reads,
    pub(super) forwarding: Forwarding,
    apply: Apply,
    pub(super) health: Health,
    pub(super) membership: Membership,
    forwarded_changes: ForwardedChanges,
    reminders: Reminders,
    pub(super) digests: Digests,
    confirmation: Confirmation,
    pub(super) snapshots: Snapshots,
    pub(super) repair: Repair,
    pub(super) quiescence: Quiescence,
    pub(super) wall_time: WallTimeWarnings,
    pub(super) campaign: Campaign,
    elections: Elections,
    upgrade: Upgrade,
    steadiness: Steadiness,
    notified: Notified,
    /// The configuration at the index in `notified`. The index alone is not enough to detect a change, because a new
    /// leader may have overwritten that entry.
    configuration: Option<Arc<Configuration>>,
    /// The last configuration that was reported to the application.
    notified_configuration: Option<Arc<Configuration>>,
    /// The index of the last committed configuration whose member IDs have been bound to their directories.
    bound_index: Index,
    claims: Claims,
}

impl Group {
    pub(super) fn new(now: Time, bootstrap: Bootstrap) -> Self {
        let ask_at = if matches!(bootstrap, Bootstrap::Done) { Time::NEVER } else { now + ASK_AGAIN_AFTER };
        Self { bootstrap, warn_at: now + WARN_AFTER, ask_at, ..Self::default() }
    }

    /// Whether a request is waiting for the leader's response, and is therefore affected by a lost connection.
    pub(super) fn waits_for_leader(&self) -> bool {
        !self.forwarding.is_idle() || !self.forwarded_changes.is_idle()
    }

    /// The earliest deadline of Raft or any component.
    pub(super) fn deadline(&self, raft: &Raft) -> Time {
        let deadline = if self.apply.is_at_deletion {
            Time(0)
        } else if self.campaign.waits() {
            Time::NEVER
        } else {
            self.quiescence.until().unwrap_or_else(|| raft.deadline())
        };
        let deadline = deadline.min(self.repair.deadline()).min(self.upgrade.deadline()).min(self.health.deadline());
        let digests = if self.evaluation.is_running() { Time::NEVER } else { self.digests.deadline() };
        let changes = self.membership.deadline().min(self.forwarded_changes.deadline());
        deadline.min(changes).min(self.snapshots.deadline()).min(digests).min(self.steadiness.deadline())
    }

    // ---- the full pass, which ends an iteration in three steps ----

    /// Step 1: lets Raft handle its timeouts and send entries.
    pub(super) fn flush(&mut self, cx: &mut Context<'_>) {
        self.steadiness = Steadiness::Unsteady;
        if let Some(bootstrapped) = cx.common.active().filter(|_| self.apply.is_at_deletion) {
            self.delete(cx, bootstrapped.lineage);
        }

        self.advance_requests(cx);
        // The entries of a check would make a running evaluation start over.
        if !self.evaluation.is_running() {
            self.digests.advance(cx);
        }
        self.membership.begin_if_ready(cx);
        self.upgrade.advance(cx);
        self.health.check(cx, self.snapshots.load(cx));

        let (now, has_capacity) = (cx.now, cx.lacks_capacity().is_none());
        let may_tick = self.may_tick(cx);
        cx.replicate(|raft| {
            raft.note_capacity(has_capacity);
            if may_tick {
                raft.tick(now);
            }
            if !raft.evaluates() {
                raft.flush(now);
            }
        });

        if cx.common.raft().is_some_and(Raft::evaluates) {
            self.give_up_outdated_queue(cx);
            let appended = self.evaluation.prepare(cx);
            self.wait_for(cx, appended);
            cx.replicate(|raft| raft.flush(now));
        }
    }

    /// Tracks the proposals that have left the evaluation queue.
    fn wait_for(&mut self, cx: &mut Context<'_>, appended: Appended) {
        for (position, request_id) in appended {
            self.proposals.wait_for(cx, position, vec![request_id]);
        }
    }

    /// Rejects the proposals that were waiting for evaluation if this server has lost the leadership or is giving it
    /// away.
    fn give_up_outdated_queue(&mut self, cx: &mut Context<'_>) {
        if let Some(reason) = self.evaluation.obstacle(cx) {
            self.give_up_queue(cx, reason);
        }
    }

    /// Rejects the proposals that are waiting for evaluation, and the forwarded ones that follow them.
    fn give_up_queue(&mut self, cx: &mut Context<'_>, reason: NotApplied) {
        if !self.evaluation.is_idle() {
            self.evaluation.give_up(cx, reason);
            self.forwarding.forget_taken();
        }
    }

    /// Whether a Raft timeout is due and may be handled now. Starting a campaign requires a permit.
    fn may_tick(&mut self, cx: &mut Context<'_>) -> bool {
        let (id, role) = (cx.id(), cx.common.role());
        let is_due = cx.common.raft().is_some_and(|raft| cx.now >= raft.deadline());
        if is_due && role != Role::Leader && cx.common.raft().is_some_and(Raft::may_campaign) {
            let has_permit = cx.campaigns.ask(cx.now, id, &mut self.campaign);
            if !has_permit {
                cx.common.run(Raft::postpone_campaign);
            }
            return has_permit;
        }

        if self.campaign.waits() || !matches!(role, Role::PreCandidate | Role::Candidate) {
            cx.campaigns.end(id, &mut self.campaign, cx.common.leader().is_some());
        }
        is_due
    }

    /// Step 2: executes Raft's effects and completes finished requests.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        self.execute_effects(cx);
        if self.repair.is_in_progress(cx) {
            self.continue_repair(cx);
        }

        self.proposals.resolve(cx);
        self.give_up_outdated_queue(cx);
        Reads::end_without_leader(cx);
        self.membership.resolve(cx);
        if !self.forwarded_changes.is_idle() {
            self.forwarded_changes.resolve(cx);
        }
        self.reminders.advance(cx);
        self.upgrade.resolve(cx);
        if !self.forwarding.is_idle() {
            self.forwarding.advance(cx);
        }

        // Checks are held back until an accepted state is in a snapshot.
        let was_accepting = cx.common.machine.accepted_at.is_some();
        self.snapshots.tick(cx);
        if was_accepting {
            self.digests.schedule(cx);
        }

        if cx.now >= self.warn_at {
            self.warn_at = Time::NEVER;
            self.bootstrap.warn(cx);
        }
        self.ask_again(cx);
        cx.note_commit();
    }

    /// Periodically asks the other members for the group while this server does not have it. A named server also
    /// requests membership while it does not have a leader.
    fn ask_again(&mut self, cx: &mut Context<'_>) {
        let is_bootstrapped = matches!(self.bootstrap, Bootstrap::Done);
        let pause = if cx.settings.name.is_some() { cx.settings.election_timeout } else { ASK_AGAIN_AFTER };

        if is_bootstrapped && !super::bootstrap::replacement::is_in_doubt(cx) {
            (self.ask_at, cx.common.left_out) = (Time::NEVER, None);
            if std::mem::take(&mut self.asks_for_place) {
                cx.peers.choose_again();
            }
        } else if self.ask_at == Time::NEVER {
            // Wait long enough for a normal election to finish.
            self.ask_at = cx.now + pause * 2;
        } else if cx.now >= self.ask_at {
            self.ask_at = cx.now + pause;
            self.bootstrap.ask_again(cx);
            if is_bootstrapped && !std::mem::replace(&mut self.asks_for_place, true) {
                cx.peers.choose_again();
            }
        }
    }

    /// Requests the entries that are still corrupt. Truncations and snapshots may have removed some of them.
    fn continue_repair(&mut self, cx: &mut Context<'_>) {
        self.repair.update(cx);
        if let Some(index) = self.repair.ask(cx, self.snapshots.sender()) {
            self.snapshots.cover(index);
        }
        self.execute_effects(cx);
    }

    /// Sends about `share_bytes` to a peer, within `capacity`. Called between steps 2 and 3, when the groups that are
    /// waiting for capacity on a connection take turns sending.
    pub(super) fn send_share(
        &mut self,
        cx: &mut Context<'_>,
        to: ServerId,
        capacity: Capacity,
        share_bytes: usize,
    ) -> Served {
        let now = cx.now;
        let served = cx.common.run(|raft| {
            raft.set_capacity(to, capacity);
            raft.replicate_to(now, to, share_bytes);
            let waits = raft.waits_for_capacity(to);
            let is_too_small = waits && raft.capacity(to) == Some(capacity);
            Served { is_fetching: raft.is_fetching(to), is_too_small, waits }
        });
        self.execute_effects(cx);
        served.unwrap_or_default()
    }

    /// Step 3: delivers committed entries to the state machine, notifies the application, and quiesces if possible.
    pub(super) fn finish(&mut self, cx: &mut Context<'_>) {
        self.deliver_committed(cx);
        cx.release_reads();
        self.evaluation.begin(cx);
        self.evaluation.note_progress(cx);
        self.health.finish(cx);
        self.notify(cx);
        if cx.common.requests.are_refused() {
            let prospect = prospect(cx);
            cx.common.requests.plan(cx.now, prospect);
        }
        if cx.peers.has_heartbeats() {
            let may_sleep = !self.health.needs_reports(cx.common.role()) && self.evaluation.is_idle();
            self.quiescence.decide(cx, may_sleep, self.wall_time.is_behind());
        }
        self.review_steadiness(cx);
    }

    fn deliver_committed(&mut self, cx: &mut Context<'_>) {
        while let Some(entries) = self.apply.next_batch(cx) {
            self.deliver(cx, entries);
        }
    }

    fn deliver(&mut self, cx: &mut Context<'_>, mut entries: Vec<Entry>) {
        if entries.iter().any(|entry| entry.kind != EntryKind::Commands) {
            self.steadiness = Steadiness::Unsteady;
        }

        while let Some(at) =
            entries.iter().position(|entry| entry.kind == EntryKind::Upgrade).filter(|_| entries.len() > 1)
        {
            let rest = entries.split_off(at.max(1));
            self.deliver(cx, std::mem::replace(&mut entries, rest));
        }

        // Split the batch so that the executor sees the state machine's deadline right after the last tick.
        if let Some(tick) = entries.iter().rposition(|entry| entry.kind.is_tick())
            && tick + 1 < entries.len()
        {
            let rest = entries.split_off(tick + 1);
            self.deliver(cx, std::mem::replace(&mut entries, rest));
        }

        if let Err(reason) = apply::check_version(cx, &entries) {
            let reason = format!("server {} cannot apply the log of group {}, because {reason}", cx.me(), cx.id());
            return self.stop(cx, StopCause::StateMachine(reason));
        }
        if cx.common.life.is_stopped() {
            return;
        }

        // A snapshot makes the log before the upgrade unnecessary, so future application releases do not have to
        // support the commands in it.
        if let [Entry { kind: EntryKind::Upgrade, index, .. }] = entries[..] {
            self.snapshots.take_after_upgrade(index);
        }

        if let Some(&Entry { index, .. }) = entries.iter().rfind(|entry| entry.kind.changes_state()) {
            self.digests.command_delivered(cx, index);
            self.snapshots.command_delivered(cx, index);
        }
        let digest_entry = entries.last().filter(|entry| entry.kind.ends_batch()).cloned();
        if let Some(last) = &digest_entry {
            self.digests.delivered(cx, last);
            if self.digests.may_suspend_at(last) {
                self.apply.barrier = last.index;
            }
        }

        let proposed = self.proposals.take_delivered(cx, &entries);
        cx.execute(Work::Apply { me: cx.me(), entries, proposed });
        if let Some(last) = &digest_entry {
            self.confirm_at(cx, last);
        }
        self.snapshots.cover_accepted_state(cx);
    }

    /// Executes Raft's effects. Records are appended to the log before any message is sent.
    pub(super) fn execute_effects(&mut self, cx: &mut Context<'_>) {
        let Some(bootstrapped) = &mut cx.common.bootstrapped else { return };
        let mut effects = bootstrapped.raft.take_effects();

        for effect in effects.extract_if(.., |effect| matches!(effect, raft::Effect::Persist { .. })) {
            if let (raft::Effect::Persist { write_id, record }, false) = (effect, cx.common.life.is_stopped()) {
                self.persist(cx, write_id, record);
            }
        }
        if cx.common.life.is_stopped() {
            return;
        }
        for effect in effects.drain(..) {
            match effect {
                raft::Effect::Send { to, message } => send(cx, to, message),
                raft::Effect::ReadReady { id, index } => self.read_answered(cx, id, Some(index)),
                other => self.execute_rare_effect(cx, other),
            }
        }

        if let Some(bootstrapped) = &mut cx.common.bootstrapped {
            bootstrapped.raft.reuse_effects(effects);
        }
    }

    #[cold]
    fn execute_rare_effect(&mut self, cx: &mut Context<'_>, effect: raft::Effect) {
        self.steadiness = Steadiness::Unsteady;
        match effect {
            raft::Effect::Fetch { to, from, through } => {
                cx.log.read_entries(ReadPurpose::Replicate(to), cx.common.id, (from, through), FETCH_BYTES);
            }
            raft::Effect::LostData { peer, acknowledged, denied } => cx.warn_about(
                peer,
                Topic::LostData(cx.id()),
                format_args!(
                    "server {peer} acknowledged entry {acknowledged} but now reports that its log differs or ends \
                         at {denied}: its disk lost data, so it no longer counts toward a quorum. Replace it: a named \
                         server only needs an empty directory, while any other server also needs a new ID"
                ),
            ),
            raft::Effect::SendSnapshot { to, number } => self.snapshots.send_to(cx, to, number),
            raft::Effect::Restore(meta) => {
                self.proposals.covered_by_snapshot(cx, meta.position.index);
                self.snapshots.restore(cx, meta);
            }
            raft::Effect::ChangeEnded { index, end } => self.membership.change_ended(cx, index, end),
            raft::Effect::TransferEnded { to, end } => self.membership.transfer_ended(cx, to, end),
            raft::Effect::ReadFailed { id } => self.read_answered(cx, id, None),
            raft::Effect::Persist { .. } | raft::Effect::Send { .. } | raft::Effect::ReadReady { .. } => {
                unreachable!("this effect is not rare")
            }
        }
    }

    fn persist(&self, cx: &mut Context<'_>, write_id: raft::WriteId, record: Persist) {
        let Some(bootstrapped) = &cx.common.bootstrapped else { return };
        let group = cx.common.id;
        let record = match record {
            Persist::HardState(state) => Record::HardState { group, state },
            Persist::Entries(entries) => Record::Entries { group, entries },
            Persist::Truncate { from } => Record::Truncate { group, from },
            Persist::Snapshot(meta) => {
                cx.log.storage.append(Record::RestartHistory { group, index: meta.position.index });
                let (bootstrap_entry, lineage) = (bootstrapped.bootstrap_entry.clone(), bootstrapped.lineage);
                Record::Snapshot { group, meta, bootstrap_entry, lineage }
            }
        };
        cx.log.persist(group, write_id, record);
    }

    fn read_answered(&mut self, cx: &mut Context<'_>, read: u64, index: Option<Index>) {
        if let Some((PeerRead { from, connection, request }, index)) = self.reads.answered(cx, read, index) {
            forwarding::answer_read(cx, (from, connection), request, index);
            // The follower also needs the commit index, and this iteration's flush is over.
            let now = cx.now;
            cx.common.run(|raft| raft.send_awaited_commits(now));
            self.execute_effects(cx);
        }
    }

    /// Notifies the application of any changes since the last call.
    fn notify(&mut self, cx: &mut Context<'_>) {
        self.bind_members(cx);

        let Some(bootstrapped) = &cx.common.bootstrapped else { return };
        let raft = &bootstrapped.raft;
        let current = Notified {
            role: cx.common.role(),
            term: raft.hard_state().term,
            leader: raft.leader(),
            configuration_index: raft.configuration_at(Index::MAX).0,
            removed: raft.removed(),
            snapshot: cx.log.storage.snapshot(cx.common.id).map_or(0, |meta| meta.last_revision),
        };
        let group = cx.common.id;
        let before = std::mem::replace(&mut self.notified, current);

        let is_known = |known: &Arc<Configuration>| {
            before.configuration_index == current.configuration_index
                && (Arc::ptr_eq(known, raft.configuration()) || known == raft.configuration())
        };
        let has_changed = !self.configuration.as_ref().is_some_and(is_known);
        let configuration = has_changed.then(|| raft.configuration().clone());

        let Notified { role, term, leader, .. } = current;
        if (before.role, before.term, before.leader) != (role, term, leader) {
            let reason = self.elections.note(raft);
            cx.host_event(HostEvent::Role { group, role, term, leader, reason });
        }
        if before.leader.is_some() != leader.is_some() {
            self.warn_at = if leader.is_some() { Time::NEVER } else { cx.now + WARN_AFTER };
        }

        if let Some(configuration) = configuration {
            let configuration = cx.configurations.share(&configuration);
            cx.common.run(|raft| raft.share_configuration(configuration.clone()));
            self.configuration = Some(configuration.clone());
            // Report new members and settings, but not the intermediate steps of a change.
            let is_known = |notified: &Arc<Configuration>| {
                (&notified.members, &notified.settings) == (&configuration.members, &configuration.settings)
            };
            if !configuration.is_joint() && !self.notified_configuration.as_ref().is_some_and(is_known) {
                self.notified_configuration = Some(configuration.clone());
                cx.host_event(HostEvent::Configuration { group, configuration });
            }
            cx.know_members();
        }

        if let Some(index) = current.removed.filter(|_| before.removed.is_none()) {
            cx.host_event(HostEvent::Removed { group, index });
        }
        if before.removed.is_some() != current.removed.is_some() {
            cx.effects.push(Effect::Placed { group });
        }
        if before.snapshot < current.snapshot {
            cx.host_event(HostEvent::Snapshot { group, revision: current.snapshot });
        }

        if let Some(cause) = cx.common.life.take_announcement() {
            let reason = cause.to_string();
            self.shut_down(cx);
            cx.host_event(HostEvent::GroupStopped { group, reason });
        }
    }

    /// Binds member IDs to their data directories once the configuration that lists them is committed.
    fn bind_members(&mut self, cx: &mut Context<'_>) {
        let Some(raft) = cx.common.raft() else { return };
        let (index, configuration) = raft.configuration_at(raft.commit_index());
        if index > self.bound_index {
            let members = configuration.members.clone();
            self.bound_index = index;
            cx.bind(&members);
        }
    }

    /// Binds the member IDs again, after another group has released some of them.
    pub(super) fn bind_members_again(&mut self, cx: &mut Context<'_>) {
        self.bound_index = 0;
        self.bind_members(cx);
    }

    // ---- the disk ----

    /// Called when the local log stalls or resumes. During a stall this server cannot apply entries, even if the group
    /// commits them, so requests that wait for an entry to be applied fail.
    pub(super) fn note_stall(&mut self, cx: &mut Context<'_>, is_stalled: bool) {
        cx.common.run(|raft| raft.note_stuck_disk(cx.now, is_stalled));
        let Some(reason) = cx.stall_reason() else { return };
        self.proposals.end(cx, Unknown::DiskStalled);
        self.give_up_queue(cx, reason.clone());
        self.forwarding.end(cx, Unknown::DiskStalled, &reason);
        let reads = self.reads.end();
        cx.refuse(reads, reason.clone());
        cx.end_waiting_reads(reason);
    }

    /// Handles the result of reading entries from the log.
    pub(super) fn entries_read(
        &mut self,
        cx: &mut Context<'_>,
        purpose: ReadPurpose,
        entries: Result<Vec<Entry>, ReadError>,
    ) {
        match (purpose, entries) {
            (ReadPurpose::Replicate(to), entries) => {
                if let (Err(ReadError::Storage(StorageError::Disk(error))), Some(raft)) = (&entries, cx.common.raft()) {
                    self.snapshots.cover(raft.delivered_index());
                    let text = &format!(
                        "server {to} will receive a snapshot, because the entries it needs cannot be read on this \
                             server: {error}"
                    );
                    cx.warn_about(to, Topic::Snapshot(cx.id()), text);
                }

                let now = cx.now;
                cx.replicate(|raft| match entries {
                    Ok(entries) => raft.fetched(now, to, entries),
                    Err(_) => raft.fetch_failed(now, to),
                });
                cx.peers.sent_from_disk(to, cx.common.id);
            }
            (ReadPurpose::Repair(to, from), entries) => self.repair.on_read(cx, to, from, entries),
            (ReadPurpose::Apply, Err(error)) if apply::is_final(cx, &error) => {
                self.stop(cx, StopCause::UnreadableLog(error.to_string()));
            }
            // If a snapshot replaced the log in the meantime, different entries are due now. Corrupt entries are read
            // again once they have been repaired.
            (ReadPurpose::Apply, entries) => {
                if let Some(entries) = self.apply.entries_read(cx, entries.unwrap_or_default()) {
                    self.deliver(cx, entries);
                }
            }
            (ReadPurpose::SendSnapshot(..) | ReadPurpose::Backup(_), _) => {}
        }
    }

    /// The number of reads that are waiting for Raft.
    #[cfg(test)]
    pub(super) fn open_reads(&self) -> usize {
        self.reads.open()
    }
}

/// Sends a message of Raft.
fn send(cx: &mut Context<'_>, to: ServerId, message: Message) {
    if cx.settings.newest_format >= Format::TRIAL && matches!(message, Message::Append { .. }) {
        cx.send(to, &PeerMessage::Trial);
    }
    cx.send(to, &PeerMessage::Raft(message));
}

/// The conditions that determine when the group's rejected requests are worth retrying.
fn prospect(cx: &Context<'_>) -> Prospect {
    let raft = cx.common.raft();
    Prospect {
        term: raft.map_or(0, |raft| raft.hard_state().term),
        leader: cx.common.leader(),
        is_reachable: forwarding::reaches_leader(cx),
        has_capacity: cx.lacks_capacity().is_none(),
    }
}
