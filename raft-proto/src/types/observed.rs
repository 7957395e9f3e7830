//! What only operators get of a server: its health, and its events as texts. The fields are on the wire in this order
//! (docs/reference/client-protocol.md).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{GroupId, ServerId, Term};

/// What keeps a server from its work, and which peers it hears.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServerHealth {
    /// The log cannot grow, so the server takes no entries.
    pub is_disk_full: bool,
    /// The log has made no progress for `disk_stall_timeout_ms`.
    pub is_disk_stalled: bool,
    /// The server has stopped because its data directory is a copy.
    pub is_directory_refused: bool,
    /// The peers that sent something within the last three election timeouts, in order of id. A suspended peer is not among
    /// them, although it is still connected. Two followers send each other nothing.
    pub heard_peers: Vec<ServerId>,
    /// The connections on which it sends messages, in order of the peers' ids.
    pub links: Vec<PeerLink>,
    /// For how many more seconds its certificates are valid, by its own clock; negative if they have expired.
    pub certificates: Certificates<i64>,
}

/// A value for the certificate of each port. `None`: the port has none that expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Certificates<T> {
    /// At the port of the servers.
    pub servers: Option<T>,
    /// At the port of clients.
    pub clients: Option<T>,
}

/// The connection on which a server sends messages to one peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeerLink {
    /// The peer.
    pub peer: ServerId,
    /// Microseconds from the latest heartbeat that the peer answered to its answer. Only a leader sends heartbeats: `None` if
    /// this server has led no group since the connection began.
    pub round_trip_us: Option<u64>,
    /// The length of the messages that wait to be sent.
    pub queued_bytes: u64,
}

/// Why a server asked for votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ElectionReason {
    /// It has known no leader since it started.
    Start,
    /// The process of this leader ended.
    LeaderDied(ServerId),
    /// It did not hear from this leader for an election timeout.
    LeaderSilent(ServerId),
    /// It was the last leader itself, and stepped down: it heard no quorum, or learned of a later term.
    SteppedDown,
    /// The leader transferred its leadership.
    Transfer,
}

impl fmt::Display for ElectionReason {
    /// A clause that can follow "because".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("it had started, and found no leader"),
            Self::LeaderDied(leader) => write!(f, "the process of server {leader} ended"),
            Self::LeaderSilent(leader) => write!(f, "server {leader} was silent for an election timeout"),
            Self::SteppedDown => f.write_str("it had stepped down, and found no other leader"),
            Self::Transfer => f.write_str("the leader transferred its leadership"),
        }
    }
}

/// An election that was won, as one server knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Election {
    /// The new term.
    pub term: Term,
    /// The winner.
    pub leader: ServerId,
    /// Only the winner knows it.
    pub reason: Option<ElectionReason>,
}

/// How much an event matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LogLevel {
    /// A group or the server stopped, or replicas differ. An operator must look at it now.
    Error,
    /// Something is wrong, and the group continues.
    Warning,
    /// Normal life: elections, members, snapshots.
    Info,
}

/// The kind of an event: the variant of its `HostEvent`.
#[allow(missing_docs, reason = "the variants of `HostEvent` describe them")]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EventKind {
    Bootstrapped,
    Role,
    Configuration,
    Removed,
    Diverged,
    Snapshot,
    GroupStopped,
    ServerStopped,
    Refused,
    Warning,
    Writable,
    Deleted,
}

/// An event of a group or of its server, as an operator gets it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EventReport {
    /// When it happened: milliseconds since 1970, by the clock of the server.
    pub at_ms: u64,
    /// How much it matters.
    pub level: LogLevel,
    /// What happened, for programs.
    pub kind: EventKind,
    /// The group, if it is about one.
    pub group: Option<GroupId>,
    /// The peer of a refusal, if it is known.
    pub peer: Option<ServerId>,
    /// The election, if the server learned of a new leader.
    pub election: Option<Election>,
    /// What happened, for people: one line of at most 1 KiB. It may repeat an error message of the state machine.
    pub text: String,
}

impl Election {
    #[doc(hidden)]
    pub fn new(term: Term, leader: ServerId, reason: Option<ElectionReason>) -> Self {
        Self { term, leader, reason }
    }
}

impl EventReport {
    /// An event that is about no group, no peer and no election.
    #[doc(hidden)]
    pub fn new(at_ms: u64, level: LogLevel, kind: EventKind, text: String) -> Self {
        Self { at_ms, level, kind, group: None, peer: None, election: None, text }
    }
}
