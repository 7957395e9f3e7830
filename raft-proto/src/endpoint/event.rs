//! The endpoint's input events and output effects. Together they form the entire interface between the endpoint and the
//! I/O layer (`raft-engine` or `raft-sim`).
//!
//! To add a new kind of application request, start by adding a variant to [`Request`]. If the request has a new kind of
//! result, also add a variant to [`super::Outcome`].

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::requests::outcome::{Outcome, RequestId, SessionHandle};
use super::settings::{MemberSpec, Settings};
use super::start_refusal::StartRefusal;
use crate::apply::{Report, Work};
use crate::client::{OperatorAnswer, OperatorRequest};
use crate::transport::Frame;
use crate::types::{
    Configuration, ConsistencyCheck, DiskDone, DiskError, DiskWork, DiskWorkId, ElectionReason, FirstState, GroupId,
    GroupSettings, GroupStatus, Identity, Index, LogLevel, Member, MemberChange, MemberRole, NewEntry, Restrictions,
    Revision, Role, ServerId, Subject, Term, Time, VersionRange,
};
pub use crate::types::{ConnectionId, Consistency};

/// How a group starts on a server.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StartMode {
    /// Bootstraps a new group with the given members and settings. All members are voters. If the data directory
    /// already contains the group and the arguments are unchanged, this acts as a restart.
    Bootstrap {
        /// All initial members. On a named server, these are [names](MemberSpec::named) from its `initial_members`
        /// setting, and an empty list stands for all of them.
        members: Vec<MemberSpec>,
        /// The settings shared by all replicas of the group.
        settings: GroupSettings,
    },
    /// Resumes a group that is stored in the data directory. A named server that does not have the group requests it
    /// from its initial members, or bootstraps it together with them. A server that has been invited joins the group.
    Restart,
    /// Waits to be added to a group that is running elsewhere. If the data directory already contains the group, this
    /// acts as a restart.
    Join {
        /// Addresses of some of the group's members. Not all of them need to be reachable.
        contacts: Vec<String>,
    },
    /// Like `Bootstrap`, but the current state of this server's state machine becomes the group's first snapshot, which
    /// the other members receive. The state machine must report [`EXISTING_DATA`](crate::types::EXISTING_DATA) as its
    /// applied revision.
    ///
    /// Exactly one initial member adopts. The others use `Bootstrap` with the same arguments, and must be empty.
    Adopt {
        /// All initial members, as for `Bootstrap`.
        members: Vec<MemberSpec>,
        /// The settings shared by all replicas of the group.
        settings: GroupSettings,
    },
    /// Like `Bootstrap`, but a group in a backup file becomes the new group's first snapshot. The file is no longer
    /// needed once the group has had a leader.
    ///
    /// Exactly one initial member restores. The others use `Bootstrap` with the same arguments. All state machines must
    /// be empty.
    Restore {
        /// All initial members, as for `Bootstrap`.
        members: Vec<MemberSpec>,
        /// The settings shared by all replicas of the group.
        settings: GroupSettings,
        /// The data to restore.
        backup: BackupSource,
    },
}

/// A group in a backup file, for [`StartMode::Restore`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupSource {
    /// The backup file.
    pub path: PathBuf,
    /// The ID that the group has in the backup.
    pub group: GroupId,
    /// What the I/O layer found in the file. An error matters only if the file is needed.
    #[doc(hidden)]
    pub contents: Result<FirstState, String>,
}

impl BackupSource {
    /// Selects `group` in the backup file at `path`.
    pub fn new(path: impl Into<PathBuf>, group: GroupId) -> Self {
        Self { path: path.into(), group, contents: Err("the backup has not been read".into()) }
    }
}

/// An application request to a group. Each request completes exactly once, under its request ID.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Passes a read to the state machine as soon as the state is recent enough for `consistency`.
    Read { consistency: Consistency },
    /// Takes a snapshot now.
    Snapshot,
    /// Changes the membership. Aborted shortly before the deadline if a new voter is unreachable or has not caught up.
    ChangeMembers { changes: Vec<MemberChange> },
    /// Cancels the membership change in progress.
    CancelChange,
    /// Transfers leadership to `to`, or to the most suitable voter if `to` is `None`. Aborted shortly before the
    /// deadline.
    TransferLeadership { to: Option<ServerId> },
    /// Cancels the leadership transfer in progress.
    CancelTransfer,
    /// Appends an entry and compares the digests of all replicas at that entry. Waits for the digests until shortly
    /// before the deadline.
    CheckConsistency,
    /// Like [`Request::CheckConsistency`], but declares the state of server `keep` to be correct. The replicas that
    /// differ from it resynchronize.
    KeepReplica { keep: ServerId },
    /// Stops the group on this server, keeping its log and snapshots. [`Effect::Ended`] is emitted before the request
    /// completes.
    Stop,
    /// Like [`Request::Stop`], but also discards the bootstrap entry, provided that the group has never had a leader on
    /// this server.
    Abandon,
    /// Discards this server's copy of the group, which need not be started. `is_accepted` allows that even if the copy
    /// may be the last one. Completes like [`Request::Stop`].
    Discard { is_accepted: bool },
    /// Deletes the group on all members. Retried like a proposal. Each member later emits its own [`Effect::Ended`].
    Delete,
    /// Upgrades to the newest format that all members support, skipping the usual delay.
    Upgrade,
    /// Determines the commit index in the same way as a linearizable read, without involving the state machine.
    CommitIndex,
}

/// An operator query that only the I/O layer can answer.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AdminQuery {
    /// The most recent events at level `least` or a more severe level.
    Events { least: LogLevel },
    /// The monitoring metrics.
    Metrics,
    /// The configuration, without secrets.
    Settings,
    /// Changes the given settings, then returns the configuration without secrets.
    Set { settings: Vec<(String, String)> },
}

/// An input to the endpoint.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A disk operation completed.
    Disk { id: DiskWorkId, result: Result<DiskDone, DiskError> },
    /// A connection requested by [`Effect::Dial`] is open. `authenticated` is the subject of the peer's certificate, or
    /// `None` if the connection is not encrypted.
    Dialed { connection: ConnectionId, authenticated: Option<Subject> },
    /// A connection from a peer, an operator or a [client](ConnectionId::is_from_client) was accepted. `authenticated`
    /// has the same meaning as in [`Event::Dialed`].
    Accepted { connection: ConnectionId, authenticated: Option<Subject> },
    /// The certificate of a client or operator has restrictions. This immediately follows [`Event::Accepted`].
    Restricted { connection: ConnectionId, restrictions: Restrictions },
    /// Bytes were received on a connection. They are reported in order.
    Received { connection: ConnectionId, bytes: Bytes },
    /// The operating system accepted this many bytes of the frames queued on the connection.
    Sent { connection: ConnectionId, bytes: usize },
    /// A connection closed or a dial failed. `refused` is true if the remote system reported that no process is
    /// listening. Reported once for each connection that the endpoint did not close itself.
    Closed { connection: ConnectionId, refused: bool },
    /// Why a dial has failed before it reached a server. [`Event::Closed`] follows.
    DialFailed { connection: ConnectionId, reason: String },
    /// TLS failed on a connection requested by [`Effect::Dial`], typically because one side does not trust the other.
    /// [`Event::Closed`] follows.
    Untrusted { connection: ConnectionId, reason: String },
    /// The application starts a group. `applied` is the last command that its own durable state already includes, or 0.
    /// `versions` is the range of versions that its state machine supports.
    StartGroup { group: GroupId, mode: StartMode, applied: Revision, abilities: Abilities },
    /// The application proposes entries, which it can do on any server in the group. Each entry completes under its own
    /// request ID, regardless of its contents.
    ///
    /// With a `deadline`, entries are retried until the deadline whenever that is safe. They complete by the deadline
    /// at the latest, unless they have already been delivered to the state machine.
    ///
    /// An entry is never applied for the first time after an entry that this process proposed later, regardless of the
    /// outcome of either.
    Propose { group: GroupId, entries: Vec<(RequestId, NewEntry)>, deadline: Option<Time> },
    /// Like [`Event::Propose`], but through a session object, which applies each command exactly once. The commands
    /// carry [placeholder](crate::types::SessionKey::PLACEHOLDER) keys, and the commands of one entry must fit in the
    /// session window.
    ///
    /// These proposals also wait while the disk is full or stalled, or while too much other work is pending. The I/O
    /// layer limits their total size.
    ProposeInSession { group: GroupId, session: SessionHandle, entries: Vec<(RequestId, NewEntry)>, deadline: Time },
    /// The application will not propose anything more through this session object.
    ReleaseSession { group: GroupId, session: SessionHandle },
    /// The application submits a request other than a proposal. `deadline` works as in [`Event::Propose`], but only
    /// [`Request::Read`], [`Request::CommitIndex`] and [`Request::Delete`] are retried.
    Request { group: GroupId, request_id: RequestId, request: Request, deadline: Option<Time> },
    /// The state machine reports the result of its work.
    Report { group: GroupId, report: Report },
    /// This process sends an operator request, as it does for a backup. [`Effect::Operated`] has the same `call`.
    Operate { call: u64, group: GroupId, request: Box<OperatorRequest> },
    /// The response to [`Effect::Ask`].
    Answered { request_id: RequestId, answer: Box<OperatorAnswer> },
    /// Replaces the server's settings. The new settings have been [validated](Settings::check), and differ from the old
    /// ones only in timeouts and limits.
    Configure(Box<Settings>),
    /// Reports whether the process is running low on file descriptors. While it is, a new client can only be admitted
    /// by evicting another.
    Descriptors { are_scarce: bool },
    /// The application closes the server. All pending requests complete, and nothing more is sent.
    Close,
}

/// An action for the I/O layer to perform. Effects are executed in order.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Submit this work to the disk.
    Disk { id: DiskWorkId, work: DiskWork },
    /// Open a connection to `address` (`host:port`). `is_of_unknown_peer` is true if the address came from a server
    /// that is not listed in any group. `is_retry` is true if the previous attempt failed, so that a host name leads to
    /// another of its addresses.
    Dial { connection: ConnectionId, address: String, is_of_unknown_peer: bool, is_retry: bool },
    /// Send a frame. Frames on the same connection stay in order.
    Send { connection: ConnectionId, frame: Frame },
    /// Close a connection once all of its queued frames have been sent.
    Close { connection: ConnectionId },
    /// Pass `work` to the group's [`Executor`](crate::apply::Executor), which completes the requests that it contains.
    Execute { group: GroupId, work: Work },
    /// Complete these requests with `outcome`.
    Complete { group: GroupId, request_ids: Vec<RequestId>, outcome: Outcome },
    /// The response to [`Event::StartGroup`]. An `Err` explains why the group was not started and how to fix the
    /// problem.
    Started { group: GroupId, result: Result<(), StartRefusal> },
    /// The group has shut down, and `status` is its final status. Close its executor after the queued work. The group
    /// may be started again once the executor's last report has arrived.
    Ended { group: GroupId, status: Box<GroupStatus>, is_deleted: bool },
    /// The group's [placement](super::Endpoint::placement) may have changed. [`Effect::Started`] and [`Effect::Ended`]
    /// imply this.
    Placed { group: GroupId },
    /// An operator sent a query about the server and a group. Respond with [`Event::Answered`] exactly once.
    Ask { request_id: RequestId, group: GroupId, question: AdminQuery },
    /// The response to [`Event::Operate`].
    Operated { call: u64, answer: Box<OperatorAnswer> },
    /// Notify the application.
    HostEvent(HostEvent),
}

/// An unsolicited notification to the application.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum HostEvent {
    /// This server has the group's bootstrap entry, either as an initial member or because it was added later.
    Bootstrapped { group: GroupId },
    /// The role, the term or the leader changed. On a candidate or a leader, `reason` is the reason for the election.
    Role { group: GroupId, role: Role, term: Term, leader: Option<ServerId>, reason: Option<ElectionReason> },
    /// The members or the settings changed, and the entry with this configuration is in the log. A change of voters
    /// involves further steps, which are not reported.
    Configuration { group: GroupId, configuration: Arc<Configuration> },
    /// The entry at `index` removed this server from the group. The server keeps following for as long as a leader
    /// replicates to it, and its role is no longer reported as campaigning. It can now discard its copy.
    Removed { group: GroupId, index: Index },
    /// A consistency check result in the log shows that the group's replicas have diverged. The group is about to stop
    /// on each replica that differs from the majority.
    Diverged { group: GroupId, check: Arc<ConsistencyCheck> },
    /// This server took or received a new snapshot of the group, which covers all commands up to and including
    /// `revision`.
    Snapshot { group: GroupId, revision: Revision },
    /// A failure or an operator has stopped the group. The server and its other groups continue.
    GroupStopped { group: GroupId, reason: String },
    /// The server stopped because its log failed or it is not allowed to participate. It still responds to the
    /// application.
    ServerStopped { reason: String },
    /// This server rejected a peer, or a peer rejected this server, either in one group or in all groups. `reason`
    /// explains the cause and how to fix it.
    Refused { group: Option<GroupId>, peer: Option<ServerId>, identity: Option<Identity>, reason: String },
    /// A group or the server is in an unusual condition that has not caused harm yet.
    Warning { group: Option<GroupId>, message: String },
    /// The server accepts requests again after rejecting some as [overloaded](super::NotApplied::Overloaded).
    Writable,
    /// The group was deleted, and this server will never start it again. The application can remove its own data for
    /// the group.
    Deleted { group: GroupId },
}

impl HostEvent {
    /// The group that the event concerns, or `None` if it concerns the whole server.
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
            Self::Bootstrapped { group } => write!(f, "group {group} is bootstrapped, and this server has joined it"),
            Self::Role { group, role, term, leader, reason } => {
                write!(f, "{role} in group {group} and term {term}")?;
                match (reason, leader) {
                    (Some(reason), _) => write!(f, ", because {reason}"),
                    (None, Some(leader)) if *role != Role::Leader => write!(f, ", led by server {leader}"),
                    _ => Ok(()),
                }
            }
            Self::Configuration { group, configuration } => {
                let id = |member: &Member| {
                    member.name.map_or(member.id.to_string(), |name| format!("{} ({name})", member.id))
                };
                let name = |member: &Member| match member.role {
                    MemberRole::Voter if member.is_witness => format!("{} (witness)", id(member)),
                    MemberRole::Voter => id(member),
                    MemberRole::Learner => format!("{} (learner)", id(member)),
                };
                let names: Vec<_> = configuration.members.iter().map(name).collect();
                write!(f, "the members of group {group} are {}", names.join(", "))
            }
            Self::Removed { group, index } => {
                write!(f, "this server was removed from group {group} as of entry {index}")
            }
            Self::Diverged { group, check } => write!(
                f,
                "the replicas of group {group} differed {check}. A restart repeats this event while the check is in \
                 the log; `raftctl status` shows whether they still differ"
            ),
            Self::Snapshot { group, revision } => write!(f, "a snapshot of group {group} covers revision {revision}"),
            Self::GroupStopped { reason, .. } | Self::ServerStopped { reason } | Self::Refused { reason, .. } => {
                f.write_str(reason)
            }
            Self::Warning { message, .. } => f.write_str(message),
            Self::Deleted { group } => write!(f, "group {group} has been deleted"),
            Self::Writable => f.write_str("the server is accepting requests again"),
        }
    }
}

/// What a state machine supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Abilities {
    /// The group versions that it can run.
    pub versions: VersionRange,
    /// Whether it can evaluate commands.
    pub evaluates: bool,
}

impl From<VersionRange> for Abilities {
    fn from(versions: VersionRange) -> Self {
        Self { versions, evaluates: false }
    }
}
