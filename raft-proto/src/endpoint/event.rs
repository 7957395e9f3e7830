//! What happens to a server, and what it wants done: the whole interface between the endpoint and the I/O layer (`raft-engine`
//! or `raft-sim`).
//!
//! To add a request of a host to a group, begin here: a variant of [`Request`], and of [`super::Outcome`] if it ends in
//! a new way.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::requests::outcome::{Outcome, RequestId};
use super::requests::session::SessionHandle;
use super::settings::Settings;
use crate::apply::{Report, Work};
use crate::client::OperatorAnswer;
use crate::transport::Frame;
use crate::types::{
    Configuration, ConsistencyCheck, DiskDone, DiskError, DiskWork, DiskWorkId, ElectionReason, GroupId, GroupSettings,
    GroupStatus, Identity, Index, LogLevel, Member, MemberChange, MemberRole, NewEntry, Revision, Role, ServerId,
    Subject, Term, Time, VersionRange, is_plain,
};
pub use crate::types::{ConnectionId, Consistency};

/// One member of a new group, as its operator names it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct MemberSpec {
    /// Its server id.
    pub id: ServerId,
    /// How much it is preferred as the leader ([`crate::types::Member::priority`]).
    pub priority: u8,
    /// The address at which its peers dial it.
    pub address: String,
    /// Bytes of the host, which the engine does not read.
    pub metadata: Vec<u8>,
}

impl MemberSpec {
    /// The longest address, in bytes.
    pub const MAX_ADDRESS_BYTES: usize = 512;
    /// The longest metadata, in bytes.
    pub const MAX_METADATA_BYTES: usize = 1024;

    /// A member of the usual priority, without metadata.
    pub fn new(id: ServerId, address: impl Into<String>) -> Self {
        Self { id, priority: Member::DEFAULT_PRIORITY, address: address.into(), metadata: Vec::new() }
    }

    /// Checks that an address is one that peers could dial. Whether the host exists is not known before they do.
    pub fn check_address(address: &str) -> Result<(), String> {
        let max = Self::MAX_ADDRESS_BYTES;
        if address.is_empty() || address.len() > max {
            return Err(format!("an address has 1 to {max} bytes, and not {}", address.len()));
        }
        let parts = address.rsplit_once(':');
        let is_address = parts.is_some_and(|(host, port)| {
            !host.is_empty() && is_plain(host) && port.parse::<u16>().is_ok_and(|port| port > 0)
        });
        if is_address { Ok(()) } else { Err(format!("the address {address:?} is not of the form `host:port`")) }
    }

    /// The same with another priority.
    #[must_use]
    pub fn with_priority(self, priority: u8) -> Self {
        Self { priority, ..self }
    }

    /// The same with metadata.
    #[must_use]
    pub fn with_metadata(self, metadata: Vec<u8>) -> Self {
        Self { metadata, ..self }
    }
}

/// How a group starts on a server.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StartMode {
    /// Bootstraps a new group with these members, all voters, and these settings. If the data directory already holds the
    /// group and the arguments are the same, this is a restart.
    Bootstrap {
        /// Every initial member. Empty at a named server: its settings have the initial members.
        members: Vec<MemberSpec>,
        /// Settings that every replica computes with.
        settings: GroupSettings,
    },
    /// Continues a group that the data directory holds. A named server that lacks it asks its initial members, or bootstraps it
    /// with them.
    Restart,
    /// Waits to be added to a group that runs elsewhere. If the data directory already holds the group, this is a
    /// restart.
    Join {
        /// Addresses of some of its members. They need not all be up.
        contacts: Vec<String>,
    },
}

/// What a host asks of a group. Each request ends exactly once, under its request id.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Gives the state machine a read, as soon as that is fresh enough.
    Read { consistency: Consistency },
    /// Takes a snapshot now.
    Snapshot,
    /// Changes the members. Aborted shortly before the deadline if a new voter was not reached or has not caught up.
    ChangeMembers { changes: Vec<MemberChange> },
    /// Cancels the membership change in progress.
    CancelChange,
    /// Makes `to`, or else the best voter, the leader. Aborted shortly before the deadline.
    TransferLeadership { to: Option<ServerId> },
    /// Cancels the leadership transfer in progress.
    CancelTransfer,
    /// Compares the digests of all replicas, at an entry that this appends. Waits for them until shortly before the deadline.
    CheckConsistency,
    /// Stops the group on this server, which keeps its log and snapshots. [`Effect::Ended`] comes before the end of the request.
    Stop,
    /// Deletes the group on all members. It is tried again, as a proposal is. Each member has its own [`Effect::Ended`] later.
    Delete,
    /// Raises the format to the newest that all members know, without the waiting time.
    Upgrade,
    /// Learns what is committed, as a linearizable read does, and gives the state machine nothing.
    CommitIndex,
}

/// What an operator asks, and only the I/O layer knows.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Question {
    /// The latest events of level `least` and of more important ones.
    Events { least: LogLevel },
    /// The numbers for monitoring.
    Metrics,
    /// The configuration, without secrets.
    Settings,
    /// The same, after these settings have been changed.
    Set { settings: Vec<(String, String)> },
}

/// What happens to a server.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A piece of disk work ended.
    Disk { id: DiskWorkId, result: Result<DiskDone, DiskError> },
    /// A connection that [`Effect::Dial`] asked for is open. `authenticated` is the subject of the peer's certificate, or
    /// `None` if the connection is not encrypted.
    Dialled { connection: ConnectionId, authenticated: Option<Subject> },
    /// The connection of a peer, an operator or a [client](ConnectionId::is_of_client) was accepted, and `authenticated` as above.
    Accepted { connection: ConnectionId, authenticated: Option<Subject> },
    /// Bytes of a connection, in order.
    Received { connection: ConnectionId, bytes: Bytes },
    /// The system took this many bytes of the frames given to this connection.
    Sent { connection: ConnectionId, bytes: usize },
    /// A connection ended, or a dial failed; `refused` if the peer's system said that no process listens there. Said
    /// once for each connection that the endpoint did not close itself.
    Closed { connection: ConnectionId, refused: bool },
    /// The host starts a group. `applied` is the last command that its own durable state already includes, or 0.
    /// `versions` are those of its state machine.
    StartGroup { group: GroupId, mode: StartMode, applied: Revision, versions: VersionRange },
    /// The host proposes entries, at any server of the group. Each ends under its own request id, whatever it holds. With a
    /// `deadline`, they are tried again until then if that is safe, and end then at the latest, unless the state machine has
    /// them. No entry is applied for the first time after one that this process proposed later, however either of them ends.
    Propose { group: GroupId, entries: Vec<(RequestId, NewEntry)>, deadline: Option<Time> },
    /// The same through a session object, which applies each command exactly once. The commands have
    /// [placeholders](crate::types::SessionKey::PLACEHOLDER) for keys, and those of one entry fit the window of a session.
    /// They also wait for a disk that is full or stalled, and while too much else waits: the I/O layer limits their bytes.
    ProposeInSession { group: GroupId, session: SessionHandle, entries: Vec<(RequestId, NewEntry)>, deadline: Time },
    /// The host proposes nothing more through this session object.
    ReleaseSession { group: GroupId, session: SessionHandle },
    /// The host asks for something else. `deadline` is as in [`Event::Propose`]; only reads are tried again.
    Request { group: GroupId, request_id: RequestId, request: Request, deadline: Option<Time> },
    /// The state machine did something.
    Report { group: GroupId, report: Report },
    /// The answer to [`Effect::Ask`].
    Answered { request_id: RequestId, answer: Box<OperatorAnswer> },
    /// The server has these settings from now on. They are [checked](Settings::check), and differ from the old ones only in timeouts
    /// and limits.
    Configure(Box<Settings>),
    /// Whether the process has few file descriptors left. While it has, a new client can only take the place of another one.
    Descriptors { are_scarce: bool },
    /// The host closes the server. Every open request ends, and nothing more is sent.
    Close,
}

/// What a server wants done. Effects are carried out in order.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Submit this work to the disk.
    Disk { id: DiskWorkId, work: DiskWork },
    /// Open a connection to `address` (`host:port`). `is_of_unknown_peer`: a server gave it that no group names.
    Dial { connection: ConnectionId, address: String, is_of_unknown_peer: bool },
    /// Send a frame. Frames of one connection stay in order.
    Send { connection: ConnectionId, frame: Frame },
    /// Close a connection once everything given to it is sent.
    Close { connection: ConnectionId },
    /// Give this to the group's [`Executor`](crate::apply::Executor), which ends the requests in it.
    Execute { group: GroupId, work: Work },
    /// These requests ended.
    Complete { group: GroupId, request_ids: Vec<RequestId>, outcome: Outcome },
    /// The answer to [`Event::StartGroup`]. `Err` says why the group was not started, and what to do.
    Started { group: GroupId, result: Result<(), String> },
    /// The group is not started any more, and this was its last status. Close its executor after the work that it has. The group may be
    /// started again when the last report of that executor has come.
    Ended { group: GroupId, status: Box<GroupStatus>, is_deleted: bool },
    /// An operator has a question about the server and a group. Say [`Event::Answered`] once.
    Ask { request_id: RequestId, group: GroupId, question: Question },
    /// Notify the host.
    HostEvent(HostEvent),
}

/// What a host is notified of without having asked.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum HostEvent {
    /// The group has its bootstrap entry.
    Bootstrapped { group: GroupId },
    /// The role, the term or the leader changed. A candidate and a leader also give the `reason` of their election.
    Role { group: GroupId, role: Role, term: Term, leader: Option<ServerId>, reason: Option<ElectionReason> },
    /// Members or settings changed: the entry with this configuration is in the log. A change of the voters has further steps,
    /// which are not reported.
    Configuration { group: GroupId, configuration: Arc<Configuration> },
    /// The entry at `index` removed this server from the group. It follows as long as a leader sends to it, and its role shows
    /// no campaign any more. Its data may be deleted once no other server needs it.
    Removed { group: GroupId, index: Index },
    /// Replicas of the group differ, as a check result in its log says. The group stops next on each replica that differs
    /// from the majority.
    Diverged { group: GroupId, check: Arc<ConsistencyCheck> },
    /// This server has a new snapshot of the group, taken here or received. It covers the commands through `revision`.
    Snapshot { group: GroupId, revision: Revision },
    /// A failure or an operator has stopped the group. The server and its other groups continue.
    GroupStopped { group: GroupId, reason: String },
    /// The server stopped: its log failed, or it may not take part. It still answers its host.
    ServerStopped { reason: String },
    /// This server refused a peer, or a peer refused this server: in one group, or in all. The text says why, and what to do.
    Refused { group: Option<GroupId>, peer: Option<ServerId>, identity: Option<Identity>, reason: String },
    /// Something is unusual in a group or in the server, and does no harm yet.
    Warning { group: Option<GroupId>, message: String },
    /// Requests were refused as [overloaded](super::NotApplied::Overloaded), and now the server takes requests again.
    Writable,
    /// The group is deleted, and this server never starts it again. The host can remove what it keeps of the group.
    Deleted { group: GroupId },
}

impl HostEvent {
    /// The group that it is about; `None` if it is about the server.
    pub fn group(&self) -> Option<GroupId> {
        match self {
            Self::Bootstrapped { group }
            | Self::Role { group, .. }
            | Self::Configuration { group, .. }
            | Self::Removed { group, .. }
            | Self::Diverged { group, .. }
            | Self::Snapshot { group, .. }
            | Self::Deleted { group }
            | Self::GroupStopped { group, .. } => Some(*group),
            Self::Refused { group, .. } | Self::Warning { group, .. } => *group,
            Self::ServerStopped { .. } | Self::Writable => None,
        }
    }
}

impl From<&HostEvent> for LogLevel {
    fn from(host_event: &HostEvent) -> Self {
        match host_event {
            HostEvent::GroupStopped { .. } | HostEvent::ServerStopped { .. } | HostEvent::Diverged { .. } => {
                Self::Error
            }
            HostEvent::Refused { .. } | HostEvent::Warning { .. } => Self::Warning,
            HostEvent::Bootstrapped { .. }
            | HostEvent::Role { .. }
            | HostEvent::Configuration { .. }
            | HostEvent::Removed { .. }
            | HostEvent::Snapshot { .. }
            | HostEvent::Deleted { .. }
            | HostEvent::Writable => Self::Info,
        }
    }
}

impl fmt::Display for HostEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bootstrapped { group } => write!(f, "group {group} is bootstrapped"),
            Self::Role { group, role, term, leader, reason } => {
                write!(f, "{role} in group {group} and term {term}")?;
                match (reason, leader) {
                    (Some(reason), _) => write!(f, ", because {reason}"),
                    (None, Some(leader)) if *role != Role::Leader => write!(f, ", led by server {leader}"),
                    _ => Ok(()),
                }
            }
            Self::Configuration { group, configuration } => {
                let id = |it: &Member| it.name.map_or(it.id.to_string(), |name| format!("{} ({name})", it.id));
                let name = |member: &Member| match member.role {
                    MemberRole::Voter if member.is_witness => format!("{} (witness)", id(member)),
                    MemberRole::Voter => id(member),
                    MemberRole::Learner => format!("{} (learner)", id(member)),
                };
                let names: Vec<_> = configuration.members.iter().map(name).collect();
                write!(f, "the members of group {group} are {}", names.join(", "))
            }
            Self::Removed { group, index } => write!(f, "as of entry {index}, group {group} has removed this server"),
            Self::Diverged { group, check } => write!(f, "the replicas of group {group} differ: {check}"),
            Self::Snapshot { group, revision } => write!(f, "a snapshot of group {group} covers command {revision}"),
            Self::GroupStopped { reason, .. } | Self::ServerStopped { reason } | Self::Refused { reason, .. } => {
                f.write_str(reason)
            }
            Self::Warning { message, .. } => f.write_str(message),
            Self::Deleted { group } => write!(f, "group {group} is deleted"),
            Self::Writable => f.write_str("the server takes requests again"),
        }
    }
}
