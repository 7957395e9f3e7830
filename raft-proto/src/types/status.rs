//! The status of a server and of its groups, as hosts and operators see it. On the wire, the fields are in this order:
//! a new one changes the wire between operators and servers (docs/reference/client-protocol.md).

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    Configuration, ConsistencyCheck, Divergence, GroupId, Identity, Incarnation, Index, LeaderContact, Lineage,
    LogClock, Program, Revision, ServerId, Term, Versions,
};

/// What a server is in a group (§5.1, Figure 4).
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
    /// Asks for votes.
    Candidate,
    /// Leads.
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

/// The status of a group at this server.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The role of this server in the group.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The leader that this server knows of.
    pub leader: Option<ServerId>,
    /// The commit index that this server knows of.
    pub commit: Index,
    /// The last entry that was given to the state machine.
    pub delivered: Index,
    /// The last entry that the state machine has applied.
    pub applied: Index,
    /// The last command that the state machine has applied.
    pub applied_revision: Revision,
    /// The first entry that the log still holds. Only snapshots cover earlier entries.
    pub first: Index,
    /// The last entry of the log.
    pub last: Index,
    /// The last entry on this server's own disk.
    pub durable: Index,
    /// The last entry that a snapshot covers; 0 if there is none.
    pub snapshot: Index,
    /// Why the group stopped, if it did.
    pub stopped: Option<String>,
    /// Why the group is not bootstrapped yet at this server, if it is not, and has not stopped.
    pub not_bootstrapped: Option<String>,
    /// The configuration in force; `None` before the group is bootstrapped.
    pub configuration: Option<Arc<Configuration>>,
    /// At the leader: the last entry on the disk of each other member, as far as the leader knows. It shows which member
    /// is behind, and how far a new voter has caught up.
    pub followers: Vec<(ServerId, Index)>,
    /// The target of the leadership transfer in progress, if this server leads.
    pub transferring_to: Option<ServerId>,
    /// The entry that removed this server from the group, as far as it knows.
    pub removed: Option<Index>,
    /// The latest consistency check that this server has learned of since it started. The leader learns of every
    /// check, the others only of those that found a difference.
    pub consistency_check: Option<Arc<ConsistencyCheck>>,
    /// The difference for which the group stopped, if this replica's state is not the majority's.
    pub divergence: Option<Arc<Divergence>>,
    /// For how many milliseconds this server has heard from no leader; 0 at the leader. If it never heard from one,
    /// since the server was opened.
    pub leader_silence_ms: u64,
    /// If the disk has damaged the snapshot or entries: the file, or the entry that this server waits for and what members answered.
    pub damage: Option<String>,
    /// If the wall time of commands is far from the voters' clocks: how far, and what it does.
    pub wall_time_fault: Option<String>,
    /// The format and the version of the group that this server knows to be committed.
    pub versions: Versions,
    /// The formats and versions that the program of this server knows.
    pub program: Program,
    /// If that program cannot follow the group: why, and what to do. This server then serves no requests.
    pub outdated: Option<String>,
    /// When this server last heard from the leader. Operators do not get it, because they have other clocks.
    #[serde(skip)]
    #[doc(hidden)]
    pub contact: LeaderContact,
    /// The log time, once this server has heard it from a leader. Operators do not get it either.
    #[serde(skip)]
    #[doc(hidden)]
    pub log_clock: Option<LogClock>,
    /// The group's lineage, once it is bootstrapped. It does not change while the server runs.
    pub lineage: Option<Lineage>,
    /// Whether programs may still rely on leases of an earlier lineage, once the group is bootstrapped. That is so after a
    /// recovery, unless its operator said that they are gone and this server found that in its log. Operators do not get it.
    #[serde(skip)]
    #[doc(hidden)]
    pub may_have_old_holders: Option<bool>,
}

/// The status of a server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServerStatus {
    /// Its id.
    pub id: ServerId,
    /// The identity of its data directory.
    pub identity: Identity,
    /// The incarnation: how many times the directory was opened.
    pub incarnation: Incarnation,
    /// Everything that recovery kept is durable, so the server may send messages.
    pub ready: bool,
    /// Why the server stopped, if it did.
    pub stopped: Option<String>,
    /// Log writes since the server last started.
    pub log_writes: u64,
    /// The bytes of all live log segments.
    pub log_bytes: u64,
    /// Peers to which messages can go now.
    pub connected_peers: Vec<ServerId>,
    /// What its clients do.
    pub clients: ClientCounts,
    /// The release of its library.
    pub release: Cow<'static, str>,
}

/// What the clients of a server do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientCounts {
    /// The clients that are connected.
    pub connections: u64,
    /// What their calls and answers hold, in bytes. It counts against `client_bytes`.
    pub held_bytes: u64,
    /// Their calls since the server started.
    pub calls: u64,
    /// Those of them that were refused as overloaded.
    pub refused_calls: u64,
    /// The connections that were refused after their hello.
    pub refused_connections: u64,
}

/// The status of a group in a few words: a line of a list of all groups.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupSummary {
    /// Its id.
    pub id: GroupId,
    /// See [`GroupStatus::role`].
    pub role: Role,
    /// See [`GroupStatus::term`].
    pub term: Term,
    /// See [`GroupStatus::leader`].
    pub leader: Option<ServerId>,
    /// See [`GroupStatus::commit`].
    pub commit: Index,
    /// See [`GroupStatus::applied`].
    pub applied: Index,
    /// Whether it stopped at this server. [`GroupStatus::stopped`] says why.
    pub is_stopped: bool,
    /// Only at the leader: the first voter that it has not heard for three election timeouts.
    pub unheard_voter: Option<ServerId>,
}
