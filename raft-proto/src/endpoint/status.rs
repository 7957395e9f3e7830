//! Server and group status, which applications and operators can request at any time.

use super::Endpoint;
use super::context::Shared;
use crate::raft::{Lease, Raft};
use crate::types::{Certificates, GroupId, GroupStatus, RELEASE, Role, ServerHealth, ServerId, ServerStatus, Time};

/// The reads that a group's state machine could serve right now without involving the endpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LocalReads {
    /// None, because the endpoint would reject them.
    Closed,
    /// Stale reads, and reads of revisions that it has applied.
    Applied,
    /// Those, and lease reads.
    Leased(Lease),
}

impl Endpoint {
    /// Which reads a group may serve without the endpoint. The answer must take effect before any frame is sent or any
    /// entry is applied. Apart from the renewal of a lease, it changes only for groups in [`Endpoint::changed`].
    pub fn local_reads(&self, id: GroupId) -> LocalReads {
        let Some(slot) = self.groups.get(id).filter(|_| self.shared.server.is_running()) else {
            return LocalReads::Closed;
        };
        let Some(raft) = slot.common.raft().filter(|raft| !raft.is_suspended() && !raft.awaits_first_snapshot()) else {
            return LocalReads::Closed;
        };
        let is_stalled = || self.shared.log.stall_reason().is_some() || slot.common.outdated.is_some();
        raft.lease().filter(|_| !is_stalled()).map_or(LocalReads::Applied, LocalReads::Leased)
    }

    /// Whether a group has been started and has not shut down yet.
    pub fn is_started(&self, id: GroupId) -> bool {
        self.groups.get(id).is_some()
    }

    /// The status of a group, if it is started.
    pub fn group_status(&self, id: GroupId) -> Option<GroupStatus> {
        let mut status = GroupStatus::default();
        self.update_group_status(id, &mut status).then_some(status)
    }

    /// Updates a group's status in place, reusing its allocations. Returns false if the group is not started.
    pub fn update_group_status(&self, id: GroupId, status: &mut GroupStatus) -> bool {
        let Some(slot) = self.groups.get(id) else { return false };
        let (common, group) = (&slot.common, &slot.group);
        let waits = !common.life.is_stopped() && common.role() == Role::Bootstrapping;
        let init =
            waits.then(|| group.bootstrap.awaits_init(common, &self.shared.log.creation, self.shared.now)).flatten();
        let not_bootstrapped =
            waits.then(|| group.bootstrap.obstacle(common, self.shared.server.me.id, &self.shared.peers, init));
        let contact = common.leader().and_then(|leader| group.quiescence.contact(leader)).unwrap_or(&common.contact);
        let leader_silence_ms = contact.silence_ms(self.shared.now);
        let supported_versions = common.program(&self.shared.settings);
        let health = group.health.get(&self.shared.server, &self.shared.log, common);

        let Some(bootstrapped) = &common.bootstrapped else {
            *status = GroupStatus {
                health,
                applied_revision: common.machine.applied.revision,
                stopped: common.life.cause().map(ToString::to_string),
                not_bootstrapped,
                awaits_init: init.is_some(),
                leader_silence_ms,
                supported_versions,
                ..GroupStatus::default()
            };
            return true;
        };

        let raft = &bootstrapped.raft;
        let mut followers = std::mem::take(&mut status.followers);
        followers.clear();
        followers.extend(raft.followers());

        *status = GroupStatus {
            role: common.role(),
            health,
            term: raft.hard_state().term,
            leader: raft.leader(),
            commit_index: raft.commit_index(),
            delivered_index: raft.delivered_index(),
            applied_index: common.machine.applied.index,
            applied_revision: common.machine.applied.revision,
            first_index: raft.compacted_index() + 1,
            last_index: raft.last().index,
            durable_index: raft.durable_index(),
            snapshot_index: self.shared.log.storage.snapshot(id).map_or(0, |meta| meta.position.index),
            stopped: None,
            not_bootstrapped,
            configuration: Some(raft.configuration().clone()),
            followers,
            transferring_to: raft.transferring_to(),
            removed: raft.removed(),
            consistency_check: group.digests.status(),
            automatic_checks: group.digests.automatic_checks(&self.shared.settings),
            divergence: group.digests.divergence.clone(),
            leader_silence_ms,
            damage: group.repair.describe(raft).or_else(|| self.describe_damaged_files(id, raft)),
            wall_time_fault: group.wall_time.fault(),
            versions: raft.versions(),
            supported_versions,
            outdated: common.outdated.as_ref().map(|outdated| outdated.reason.clone()),
            contact: contact.clone(),
            log_clock: raft.log_clock(),
            lineage: Some(bootstrapped.lineage),
            may_have_old_holders: Some(bootstrapped.may_have_old_holders),
            awaits_init: false,
            application_problem: common.problem.clone(),
        };
        if let Some(cause) = common.life.cause() {
            status.stop(&cause.to_string());
        }
        if common.life.is_superseded() {
            status.supersede();
        }
        true
    }

    fn describe_damaged_files(&self, id: GroupId, raft: &Raft) -> Option<String> {
        let (storage, server) = (&self.shared.log.storage, raft.id());
        if storage.is_replacing_files() {
            return Some(format!("files were deleted: do not stop server {server} until it has replaced them"));
        }

        let file = storage.damaged_snapshot(id)?;
        let remedy = if raft.is_witness() { "is waiting for" } else { "is taking" };
        Some(format!("{} is corrupt, and server {server} {remedy} a new snapshot", file.0))
    }

    /// The size of the retained history in bytes, and the age of its oldest file.
    pub fn history_size(&self) -> (u64, std::time::Duration) {
        self.shared.log.storage.history_size()
    }

    /// Whether a group has capacity for more proposals: its state machine is keeping up, and uncommitted and forwarded
    /// proposals each use at most half of their limit.
    pub fn has_capacity(&self, id: GroupId) -> bool {
        let Some(slot) = self.groups.get(id) else { return true };
        let settings = &self.shared.settings;
        let uncommitted_bytes = slot.common.raft().map_or(0, |raft| raft.uncommitted_bytes());
        !slot.common.machine.is_far_behind
            && uncommitted_bytes <= settings.uncommitted_bytes / 2
            && slot.group.forwarding.unanswered_bytes() <= settings.forward_bytes / 2
    }

    /// Whether an application whose proposal was rejected as overloaded should try again.
    pub fn is_writable(&self, id: GroupId) -> bool {
        let is_rejecting = self.groups.get(id).is_some_and(|slot| slot.common.requests.is_rejecting(self.shared.now));
        self.has_capacity(id) && !is_rejecting
    }

    /// Whether the disk has space for entries.
    pub fn has_capacity_on_disk(&self) -> bool {
        self.shared.log.storage.has_capacity()
    }

    /// The server's health: the conditions that prevent it from working, and the peers that it has heard from.
    pub(super) fn health(&self) -> ServerHealth {
        let Shared { now, log, peers, wall_clock: (_, time), .. } = &self.shared;
        let left = |end: Option<u64>| end.map(|end| end as i64 - (time.0 / 1_000_000_000) as i64);
        let both =
            |times: Certificates<u64>| Certificates { servers: left(times.servers), clients: left(times.clients) };
        ServerHealth {
            is_disk_full: !log.storage.has_capacity(),
            is_disk_stalled: log.stall_reason().is_some(),
            is_directory_refused: log.storage.is_directory_refused(),
            heard_peers: self.heard_peers(*now),
            links: peers.describe_links(),
            certificates: both(self.certificates),
            certificates_due: both(self.certificates_due),
            directory_format: log.storage.format(),
        }
    }

    /// See [`ServerHealth::heard_peers`].
    pub fn heard_peers(&self, now: Time) -> Vec<ServerId> {
        // A server without a leader requests votes at least once every two election timeouts.
        self.shared.peers.heard_within(now, 3 * self.shared.settings.election_timeout)
    }

    /// The peers whose processes appear to be dead, ordered by ID.
    pub fn dead_peers(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.shared.peers.dead()
    }

    /// The status of the server.
    pub fn server_status(&self) -> ServerStatus {
        self.server_status_in(Vec::new())
    }

    /// Updates the server status in place, reusing its allocations.
    pub fn update_server_status(&self, status: &mut ServerStatus) {
        *status = self.server_status_in(std::mem::take(&mut status.connected_peers));
    }

    /// Builds the server status, reusing the allocation of `connected_peers` for the peer list.
    fn server_status_in(&self, mut connected_peers: Vec<ServerId>) -> ServerStatus {
        let Shared { server, log, peers, .. } = &self.shared;
        connected_peers.clear();
        connected_peers.extend(peers.connected());

        ServerStatus {
            id: server.me.id,
            identity: server.identity,
            incarnation: server.incarnation,
            log_recovered: server.is_ready,
            stopped: server.stopped.clone(),
            log_writes: log.writes(),
            log_bytes: log.storage.log_bytes(),
            connected_peers,
            clients: self.clients.counts(),
            release: RELEASE.into(),
        }
    }
}
