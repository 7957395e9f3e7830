//! Server and group status, as reported to applications and operators. Fields are encoded in declaration order, so
//! a new one is marked `#[serde(skip)]` and sent as an addition (`client/additions.rs`).

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    AutomaticChecks, Configuration, ConsistencyCheck, Divergence, GroupId, Identity, Incarnation, Index, LeaderContact,
    Lineage, LogClock, Mark, MemberHealth, Revision, ServerId, SupportedVersions, Term, Version, Versions,
};

/// A server's current role in a group (§5.1, Figure 4).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Role {
    /// The group is not bootstrapped yet, or has not added this server yet.
    #[default]
    Bootstrapping,
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks whether the others would vote for it (dissertation §9.6).
    PreCandidate,
    /// Requests votes in an election.
    Candidate,
    /// Leads the group.
    Leader,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bootstrapping => "bootstrapping",
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        })
    }
}

/// The fields of a [`GroupStatus`] that change with every entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields are those of `GroupStatus`")]
pub struct LogProgress {
    pub commit_index: Index,
    pub delivered_index: Index,
    pub last_index: Index,
    pub durable_index: Index,
}

impl LogProgress {
    /// Overwrites these fields in an earlier status.
    pub fn update(&self, status: &mut GroupStatus) {
        (status.commit_index, status.delivered_index) = (self.commit_index, self.delivered_index);
        (status.last_index, status.durable_index) = (self.last_index, self.durable_index);
    }
}

/// The status of a group on this server.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The role of this server in the group. A group that has stopped is never the leader.
    pub role: Role,
    /// The health of this member, which also says whether it is ready to serve requests.
    pub health: MemberHealth,
    /// The current term.
    pub term: Term,
    /// The current leader, if this server knows it.
    pub leader: Option<ServerId>,
    /// The highest index that this server knows to be committed.
    pub commit_index: Index,
    /// The index of the last entry delivered to the state machine.
    pub delivered_index: Index,
    /// The index of the last entry that the state machine has applied.
    pub applied_index: Index,
    /// The group's revision at the last applied entry. It also counts session entries.
    pub applied_revision: Revision,
    /// The index of the first entry still in the log. Earlier entries are covered only by snapshots.
    pub first_index: Index,
    /// The index of the last entry in the log.
    pub last_index: Index,
    /// The index of the last entry that is durable on this server's disk.
    pub durable_index: Index,
    /// The index of the last entry covered by a snapshot, or 0 if there is no snapshot.
    pub snapshot_index: Index,
    /// The reason the group stopped, or `None` if it has not stopped.
    pub stopped: Option<String>,
    /// The reason the group is not yet bootstrapped on this server. `None` if it is bootstrapped or has stopped.
    pub not_bootstrapped: Option<String>,
    /// The current configuration, or `None` before the group is bootstrapped.
    pub configuration: Option<Arc<Configuration>>,
    /// On the leader, the last index known to be durable on each of the other members. Use it to see which members are
    /// lagging and how far a new voter has caught up.
    pub followers: Vec<(ServerId, Index)>,
    /// On the leader, the target of the leadership transfer in progress, if any.
    pub transferring_to: Option<ServerId>,
    /// The index of the entry that removed this server from the group, if the server knows of one.
    pub removed: Option<Index>,
    /// The latest consistency check that this server has learned of since it started. A split takes precedence over
    /// later checks until it is resolved.
    pub consistency_check: Option<Arc<ConsistencyCheck>>,
    /// Set if this replica has diverged. The group has then either stopped, or is waiting for a snapshot that replaces
    /// the state.
    pub divergence: Option<Arc<Divergence>>,
    /// Milliseconds since this server last heard from a leader, or since it was opened if it has never heard from one.
    /// Always 0 on the leader.
    pub leader_silence_ms: u64,
    /// Set if the snapshot or log entries are corrupt or missing. Describes either the affected file, or the entry that
    /// this server is waiting for and the other members' responses.
    pub damage: Option<String>,
    /// Set if the wall time of commands is far from the voters' clocks. Describes the offset and how the wall time is
    /// adjusting.
    pub wall_time_fault: Option<String>,
    /// The latest group format and version that this server knows to be committed.
    pub versions: Versions,
    /// The formats and versions that this server supports.
    pub supported_versions: SupportedVersions,
    /// Set if this server does not support the group's format or version, in which case it does not serve requests.
    /// Describes the problem and how to fix it.
    pub outdated: Option<String>,
    /// When this server last heard from the leader. Not sent to operators, because it is relative to the server's
    /// clock.
    #[serde(skip)]
    #[doc(hidden)]
    pub contact: LeaderContact,
    /// The log time, once this server has received it from a leader. Not sent to operators.
    #[serde(skip)]
    #[doc(hidden)]
    pub log_clock: Option<LogClock>,
    /// The group's lineage, once it is bootstrapped. It does not change while the group runs.
    pub lineage: Option<Lineage>,
    /// Whether applications may still rely on leases from an earlier lineage, or `None` before the group is
    /// bootstrapped. This is true after a recovery, unless the operator declared the holders gone and this server found
    /// that declaration in its log.
    #[serde(skip)]
    #[doc(hidden)]
    pub may_have_old_holders: Option<bool>,
    /// Whether this server is waiting for an operator to create the cluster.
    #[serde(skip)]
    #[doc(hidden)]
    pub awaits_init: bool,
    /// Why the application cannot use the group's state although the group runs, such as a failed migration.
    #[serde(skip)]
    #[doc(hidden)]
    pub application_problem: Option<String>,
    /// Whether consistency checks run automatically, or `None` if this server has not timed a digest yet.
    #[serde(skip)]
    pub automatic_checks: Option<AutomaticChecks>,
}

impl GroupStatus {
    /// Whether the group has stopped because it was recovered or restored without this server. Its `lineage` is then
    /// one that no running group has.
    pub fn is_superseded(&self) -> bool {
        self.lineage.and_then(Mark::decode) == Some(Mark::Superseded)
    }

    /// See [`GroupStatus::is_superseded`].
    pub(crate) fn supersede(&mut self) {
        self.lineage = Some(Mark::Superseded.encode());
    }

    /// Marks the group as stopped, keeping any earlier reason. A stopped group neither leads nor follows a leader.
    #[doc(hidden)]
    pub fn stop(&mut self, reason: &str) {
        self.stopped.get_or_insert_with(|| reason.into());
        (self.health, self.leader, self.transferring_to) = (MemberHealth::Stopped, None, None);
        self.role = self.role.min(Role::Follower);
        self.followers.clear();
    }
}

/// The status of a server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServerStatus {
    /// The server's ID.
    pub id: ServerId,
    /// The identity of its data directory.
    pub identity: Identity,
    /// The current incarnation, which counts how many times the directory has been opened.
    pub incarnation: Incarnation,
    /// Whether all data retained during recovery is durable, which allows the server to send messages.
    pub log_recovered: bool,
    /// The reason the server stopped, or `None` if it has not stopped.
    pub stopped: Option<String>,
    /// Log writes since the server last started.
    pub log_writes: u64,
    /// The total size of all live log segments, in bytes.
    pub log_bytes: u64,
    /// The peers to which the server can currently send messages.
    pub connected_peers: Vec<ServerId>,
    /// Client statistics.
    pub clients: ClientCounts,
    /// The libraft release that the server is running.
    pub release: Cow<'static, str>,
}

/// A server's client statistics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientCounts {
    /// The number of connected clients.
    pub connections: u64,
    /// The memory held by client calls and responses, in bytes. It counts toward `max_client_bytes`.
    pub held_bytes: u64,
    /// The number of client calls since the server started.
    pub calls: u64,
    /// The number of those calls that were rejected because the server was overloaded.
    pub refused_calls: u64,
    /// The number of connections that were rejected after their hello message.
    pub refused_connections: u64,
    /// The number of connections that were closed to make room for another client.
    pub evicted_connections: u64,
    /// The number of sessions that the server's groups have evicted to stay within `max_sessions`. Every member counts
    /// the evictions that it applies, except while it replays its log at startup.
    pub evicted_sessions: u64,
}

/// A condensed group status, used when listing all groups.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupSummary {
    /// The group's ID.
    pub id: GroupId,
    /// See [`GroupStatus::role`].
    pub role: Role,
    /// See [`GroupStatus::term`].
    pub term: Term,
    /// See [`GroupStatus::leader`].
    pub leader: Option<ServerId>,
    /// See [`GroupStatus::commit_index`].
    pub commit_index: Index,
    /// See [`GroupStatus::applied_index`].
    pub applied_index: Index,
    /// See [`GroupStatus::health`].
    pub health: MemberHealth,
    /// The first voter that the leader has not heard from for three election timeouts. Set only on the leader.
    pub unheard_voter: Option<ServerId>,
    /// The latest application version in this server's log, even if it is not known to be committed.
    pub logged_version: Version,
    /// Whether the group is still missing voters after a restore or a recovery.
    pub has_vacancies: bool,
    /// See [`GroupStatus::automatic_checks`].
    #[serde(skip)]
    pub automatic_checks: Option<AutomaticChecks>,
}
