//! What only operators get of a server: its health, and its events as texts. The fields are on the wire in this order
//! (docs/wire-format.md).

use serde::{Deserialize, Serialize};

use super::{GroupId, ServerId};

/// What keeps a server from its work, and which peers it hears.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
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
}

/// How much an event matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum LogLevel {
    /// A group or the server stopped, or replicas differ. An operator must look at it now.
    Error,
    /// Something is wrong, and the group continues.
    Warning,
    /// Normal life: elections, members, snapshots.
    Info,
}

/// The kind of an event: the variant of its `Notice`.
#[allow(missing_docs, reason = "the variants of `Notice` describe them")]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EventKind {
    Formed,
    Role,
    Configuration,
    Removed,
    Diverged,
    Snapshot,
    GroupStopped,
    ServerStopped,
    Refused,
    Warning,
    Room,
}

/// An event of a group or of its server, as an operator gets it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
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
    /// What happened, for people: one line of at most 1 KiB. It may repeat an error message of the state machine.
    pub text: String,
}
