//! What happens to a server, and what it wants done: the whole interface between the endpoint and the I/O layer (`raft-engine`
//! or `raft-sim`).
//!
//! To add a request of a host to a group, begin here: a variant of [`Request`], and of [`super::Outcome`] if it ends in
//! a new way.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::requests::outcome::{NotApplied, Outcome, RequestId};
use crate::apply::Stop;
use crate::transport::{Frame, OperatorAnswer};
use crate::types::{
    Configuration, DigestCheck, DiskDone, DiskError, DiskWork, DiskWorkId, ElectionReason, Entry, FileName, GroupClock,
    GroupId, GroupSettings, Identity, Index, LogLevel, Member, MemberChange, MemberRole, NewEntry, Reached, ReadPoint,
    Revision, Role, ServerId, SnapshotMeta, SnapshotSection, StateDigest, Subject, Term, Time, is_plain,
};

/// One connection to or from a peer. The endpoint gives even numbers to connections that it dials; the I/O layer gives
/// odd ones to those that it accepts. No number is used twice while the server is open.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(pub u64);

/// How fresh a read must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consistency {
    /// Sees every write that was acknowledged anywhere before the read began (§6.4 of the dissertation).
    Linearizable,
    /// As linearizable, but without a round of messages if the group's settings allow leases and this server holds one.
    /// It relies on clocks: while its machine runs, the monotonic clock of each member must run at a rate within a
    /// tenth of the others', and a machine must not be suspended or migrated live.
    Lease,
    /// Sees at least the command with this revision, at this server.
    AtLeast(Revision),
    /// Sees what this server has applied.
    Stale,
}

/// One member of a new group, as its operator names it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberArgument {
    /// Its server id.
    pub id: ServerId,
    /// How much it is preferred as the leader ([`crate::types::Member::priority`]).
    pub priority: u8,
    /// The address at which its peers dial it.
    pub address: String,
    /// Bytes of the host, which the engine does not read.
    pub context: Vec<u8>,
}

impl MemberArgument {
    /// The longest address, in bytes.
    pub const MAX_ADDRESS_BYTES: usize = 512;
    /// The longest context, in bytes.
    pub const MAX_CONTEXT_BYTES: usize = 1024;

    /// A member of the usual priority, without context.
    pub fn new(id: ServerId, address: impl Into<String>) -> Self {
        Self { id, priority: Member::DEFAULT_PRIORITY, address: address.into(), context: Vec::new() }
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
}

/// How a group starts on a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StartHow {
    /// Forms a new group with these members, all voters, and these settings. If the data directory already holds the
    /// group and the arguments are the same, this is a restart.
    Bootstrap {
        /// Every initial member. Empty at a named server: its settings have the founders.
        members: Vec<MemberArgument>,
        /// Settings that every replica computes with.
        settings: GroupSettings,
    },
    /// Continues a group that the data directory holds. A named server that lacks it asks its founders, or forms it with them.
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
    /// Says when the state machine is fresh enough to answer a read. `deadline` is as in [`Event::Propose`].
    Read { consistency: Consistency, deadline: Option<Time> },
    /// Takes a snapshot now.
    Snapshot,
    /// Changes the members. Given up after `give_up_after` if a new voter was not reached or has not caught up by then.
    ChangeMembers { changes: Vec<MemberChange>, give_up_after: Duration },
    /// Cancels the membership change in progress.
    CancelChange,
    /// Makes `to`, or else the best voter, the leader. Given up after `give_up_after`.
    TransferLeadership { to: Option<ServerId>, give_up_after: Duration },
    /// Cancels the leadership transfer in progress.
    CancelTransfer,
    /// Compares the digests of all replicas, at an entry that this appends. Does not wait longer than `give_up_after`
    /// for a replica.
    CheckDigests { give_up_after: Duration },
}

/// What the state machine of a group did.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Report {
    /// It has applied this much, and the group's clock stands so.
    Applied(Reached, GroupClock),
    /// It failed, or differs from the majority: the group stops.
    Stopped(Stop),
    /// The digest of its state at the digest request at `index`, with everything through it applied
    /// ([`crate::apply::Sessions::digested`]). `None` if the host gives no digests, or if its state is ahead of
    /// `index`. `Err` if the host failed. Said once for each digest request that the state machine was given.
    Digested { index: Index, digest: Result<Option<StateDigest>, String> },
    /// The next part of the snapshot that [`Effect::BeginSnapshot`] began: first the sessions, piece by piece, as they
    /// were when it began ([`crate::apply::Sessions::freeze`]); then what the host writes.
    SnapshotChunk { section: SnapshotSection, bytes: Bytes, is_last: bool },
    /// The host could not write the snapshot. The log stays as it is.
    SnapshotFailed { message: String },
    /// What [`Effect::Restore`] or [`Effect::RestoreSessions`] asked for now equals the snapshot at `index`.
    Restored { index: Index },
}

/// What an operator asks, and only the I/O layer knows.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Question {
    /// The latest events of level `least` and of more important ones.
    Events { least: LogLevel },
    /// The numbers for monitoring.
    Metrics,
    /// The configuration, without secrets.
    Settings,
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
    /// The connection of a peer or of an operator was accepted, and `authenticated` as above.
    Accepted { connection: ConnectionId, authenticated: Option<Subject> },
    /// Bytes of a connection, in order.
    Received { connection: ConnectionId, bytes: Bytes },
    /// The system took this many bytes of the frames given to this connection.
    Sent { connection: ConnectionId, bytes: usize },
    /// A connection ended, or a dial failed; `refused` if the peer's system said that no process listens there. Said
    /// once for each connection that the endpoint did not close itself.
    Closed { connection: ConnectionId, refused: bool },
    /// The host starts a group. `applied` is the last command that its own durable state already includes, or 0.
    StartGroup { group: GroupId, how: StartHow, applied: Revision },
    /// The host proposes entries, at any server of the group. Each ends under its own request id, whatever it holds. With a
    /// `deadline`, they are tried again until then if that is safe, and end then at the latest, unless the state machine has
    /// them. No entry is applied for the first time after one that this process proposed later, however either of them ends.
    Propose { group: GroupId, entries: Vec<(RequestId, NewEntry)>, deadline: Option<Time> },
    /// The same for a session object, which limits the bytes of its commands itself. They also wait while too much else waits,
    /// and for a disk that is full or stalled.
    ProposePersistently { group: GroupId, entries: Vec<(RequestId, NewEntry)>, deadline: Time },
    /// The host asks for something else.
    Request { group: GroupId, request_id: RequestId, request: Request },
    /// The state machine did something.
    Report { group: GroupId, report: Report },
    /// The answer to [`Effect::Ask`].
    Answered { connection: ConnectionId, group: GroupId, answer: Box<OperatorAnswer> },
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
    /// Apply committed entries ([`crate::apply`]), in log order. `request_ids` names the entries that were proposed here, by
    /// position in `entries`, ascending. The applier ends them.
    ///
    /// If the host said at the start that its state is ahead, the entries may begin before that: the sessions need
    /// them, and the state machine does not. A digest request or a verdict is always the last of its batch. After it,
    /// the I/O layer says [`Report::Digested`], or [`Report::Stopped`] if the replica differs.
    Apply { group: GroupId, entries: Vec<Entry>, request_ids: Vec<(u32, RequestId)> },
    /// These requests ended.
    Complete { group: GroupId, request_ids: Vec<RequestId>, outcome: Outcome },
    /// These entries of [`Event::ProposePersistently`] are tried again, although an attempt may have been applied. If their
    /// session turns out to have expired, they must not be proposed in another one.
    Repeating { request_ids: Vec<RequestId> },
    /// Answer the read from the state machine once this is applied.
    ReadReady { group: GroupId, request_id: RequestId, after: ReadPoint },
    /// End the reads that wait until something is applied, after everything handed to the state machine is: nothing more
    /// comes for now.
    EndReads { group: GroupId, reason: NotApplied },
    /// Begin a snapshot of the state machine between two batches, once everything handed to it is applied: through
    /// exactly `index`. Then say [`Report::SnapshotChunk`] once for each [`Effect::SnapshotMore`].
    BeginSnapshot { group: GroupId, index: Index },
    /// Write the next part of the snapshot.
    SnapshotMore { group: GroupId },
    /// Drop the source of the snapshot.
    ReleaseSnapshot { group: GroupId },
    /// Replace the sessions and the state machine by a local, complete and verified snapshot file.
    Restore { group: GroupId, file: FileName, meta: SnapshotMeta },
    /// Replace only the sessions: the state machine already has everything in that snapshot.
    RestoreSessions { group: GroupId, file: FileName, meta: SnapshotMeta },
    /// The answer to [`Event::StartGroup`]. `Err` says why the group was not started, and what to do.
    Started { group: GroupId, result: Result<(), String> },
    /// The operator at this connection has a question about the server and a group. Say [`Event::Answered`] once.
    Ask { connection: ConnectionId, group: GroupId, question: Question },
    /// Notify the host.
    Notice(Notice),
}

/// What a host is notified of without having asked.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    /// The group has its entry 1.
    Formed { group: GroupId },
    /// The role, the term or the leader changed. A candidate and a leader also give the `reason` of their election.
    Role { group: GroupId, role: Role, term: Term, leader: Option<ServerId>, reason: Option<ElectionReason> },
    /// Members or settings changed: the entry with this configuration is in the log. A change of the voters has further steps,
    /// which are not reported.
    Configuration { group: GroupId, configuration: Arc<Configuration> },
    /// The entry at `index` removed this server from the group. It follows as long as a leader sends to it, and its role shows
    /// no campaign any more. Its data may be deleted once no other server needs it.
    Removed { group: GroupId, index: Index },
    /// Replicas of the group differ, as a verdict in its log says. The group stops next on each replica that differs
    /// from the majority.
    Diverged { group: GroupId, check: Arc<DigestCheck> },
    /// This server has a new snapshot of the group, taken here or received. It covers the commands through `revision`.
    Snapshot { group: GroupId, revision: Revision },
    /// The group stopped. The server and its other groups continue.
    GroupStopped { group: GroupId, reason: String },
    /// The server stopped: its log failed, or it may not take part. It still answers its host.
    ServerStopped { reason: String },
    /// This server refused a peer, or a peer refused this server: in one group, or in all. The text says why, and what to do.
    Refused { group: Option<GroupId>, peer: Option<ServerId>, identity: Option<Identity>, reason: String },
    /// Something is unusual in a group or in the server, and does no harm yet.
    Warning { group: Option<GroupId>, message: String },
    /// Requests were refused as [overloaded](NotApplied::Overloaded), and now there is room again.
    Room,
}

impl Notice {
    /// The group that it is about; `None` if it is about the server.
    pub fn group(&self) -> Option<GroupId> {
        match self {
            Self::Formed { group }
            | Self::Role { group, .. }
            | Self::Configuration { group, .. }
            | Self::Removed { group, .. }
            | Self::Diverged { group, .. }
            | Self::Snapshot { group, .. }
            | Self::GroupStopped { group, .. } => Some(*group),
            Self::Refused { group, .. } | Self::Warning { group, .. } => *group,
            Self::ServerStopped { .. } | Self::Room => None,
        }
    }
}

impl From<&Notice> for LogLevel {
    fn from(notice: &Notice) -> Self {
        match notice {
            Notice::GroupStopped { .. } | Notice::ServerStopped { .. } | Notice::Diverged { .. } => Self::Error,
            Notice::Refused { .. } | Notice::Warning { .. } => Self::Warning,
            Notice::Formed { .. }
            | Notice::Role { .. }
            | Notice::Configuration { .. }
            | Notice::Removed { .. }
            | Notice::Snapshot { .. }
            | Notice::Room => Self::Info,
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Formed { group } => write!(f, "group {group} is formed"),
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
            Self::Room => f.write_str("there is room for requests again"),
        }
    }
}
