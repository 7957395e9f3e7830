//! Server information that is sent only to operators: health and event reports. Fields are encoded in declaration
//! order, so a new one is marked `#[serde(skip)]` and sent as an addition (`client/additions.rs`).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Format, GroupId, ServerId, Term};

/// A server's health: any conditions that impair it, and its connectivity to peers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServerHealth {
    /// The log cannot grow, so the server does not accept entries.
    pub is_disk_full: bool,
    /// The log has made no progress for `disk_stall_timeout_ms`.
    pub is_disk_stalled: bool,
    /// The server has stopped because its data directory is a copy.
    pub is_directory_refused: bool,
    /// The peers heard from within the last three election timeouts, in ID order. A suspended peer is not listed even
    /// though it is still connected. Note that followers do not send messages to each other.
    pub heard_peers: Vec<ServerId>,
    /// The server's outgoing message connections, in peer ID order.
    pub links: Vec<PeerLink>,
    /// The remaining validity of the server's certificates in seconds, according to its own clock. Negative if a
    /// certificate has expired.
    pub certificates: Certificates<i64>,
    /// Likewise, the time until their renewal is due.
    #[serde(skip)]
    pub certificates_due: Certificates<i64>,
    /// The format that a release must support to open the data directory. Any group in it may have raised this.
    pub directory_format: Format,
}

/// One value for each port's certificate. A field is `None` if the port does not have a certificate that expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Certificates<T> {
    /// The value for the peer port.
    pub servers: Option<T>,
    /// The value for the client port.
    pub clients: Option<T>,
}

/// The connection on which a server sends messages to one peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeerLink {
    /// The peer.
    pub peer: ServerId,
    /// The round-trip time of the most recently answered heartbeat, in microseconds. Only leaders send heartbeats, so
    /// this is `None` if the server has not led any group since the connection was established.
    pub round_trip_us: Option<u64>,
    /// The total size of the messages waiting to be sent, in bytes.
    pub queued_bytes: u64,
}

/// The reason a server started an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ElectionReason {
    /// The server has not seen a leader since it started.
    Start,
    /// This leader's process exited.
    LeaderDied(ServerId),
    /// The server did not hear from this leader for an election timeout.
    LeaderSilent(ServerId),
    /// The server was itself the last leader, and stepped down because it lost contact with a quorum or learned of a
    /// later term.
    SteppedDown,
    /// The leader transferred its leadership.
    Transfer,
}

impl fmt::Display for ElectionReason {
    /// A clause that can follow "because".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("it found no leader after starting"),
            Self::LeaderDied(leader) => write!(f, "the process of server {leader} exited"),
            Self::LeaderSilent(leader) => write!(f, "server {leader} was silent for an election timeout"),
            Self::SteppedDown => f.write_str("it found no other leader after stepping down"),
            Self::Transfer => f.write_str("the leader transferred its leadership"),
        }
    }
}

/// A successful election, as observed by one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Election {
    /// The new term.
    pub term: Term,
    /// The winner.
    pub leader: ServerId,
    /// The reason for the election, which only the winner knows.
    pub reason: Option<ElectionReason>,
}

/// The severity of an event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LogLevel {
    /// A group or the server has stopped, or replicas have diverged. This requires immediate operator attention.
    Error,
    /// Something is wrong, but the group continues to run.
    Warning,
    /// Normal activity, such as elections, membership changes and snapshots.
    Info,
}

/// The kind of an event, corresponding to its `HostEvent` variant.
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

/// A group or server event, as reported to an operator.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EventReport {
    /// The time of the event in milliseconds since 1970, according to the server's clock.
    pub at_ms: u64,
    /// The severity of the event.
    pub level: LogLevel,
    /// The machine-readable event kind.
    pub kind: EventKind,
    /// The affected group, if any.
    pub group: Option<GroupId>,
    /// For a rejected connection, the peer, if known.
    pub peer: Option<ServerId>,
    /// The election, if the server learned of a new leader.
    pub election: Option<Election>,
    /// A human-readable description, as a single line of at most 1 KiB. It may include an error message from the state
    /// machine.
    pub text: String,
}

impl Election {
    #[doc(hidden)]
    pub fn new(term: Term, leader: ServerId, reason: Option<ElectionReason>) -> Self {
        Self { term, leader, reason }
    }
}

impl EventReport {
    /// Creates an event that does not involve a group, peer or election.
    #[doc(hidden)]
    pub fn new(at_ms: u64, level: LogLevel, kind: EventKind, text: String) -> Self {
        Self { at_ms, level, kind, group: None, peer: None, election: None, text }
    }
}
