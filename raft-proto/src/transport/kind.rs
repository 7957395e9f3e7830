//! Frame kinds and their wire values.

use crate::types::Format;

/// The kind of message that a frame carries. The values are part of the wire format and are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
#[allow(missing_docs, reason = "each is named for the message that it carries")]
pub enum FrameKind {
    Hello = 0x01,
    Welcome = 0x02,
    Confirm = 0x03,
    Ready = 0x04,
    Refused = 0x05,
    Recoveries = 0x06,
    Newcomer = 0x08,
    Disproof = 0x09,
    Lineage = 0x10,
    LineageRefused = 0x11,
    DeletionQuery = 0x12,
    Deleted = 0x13,
    Versions = 0x14,
    FormatNeeded = 0x15,
    LineageQuery = 0x16,
    NotStored = 0x17,
    Introduce = 0x18,
    BootstrapEntryRequest = 0x19,
    BootstrapEntry = 0x1a,
    BootstrapRefused = 0x1b,
    NotMember = 0x1c,
    PlaceRequest = 0x1d,
    NamedBootstrap = 0x1e,
    PreVote = 0x20,
    PreVoteReply = 0x21,
    Vote = 0x22,
    VoteReply = 0x23,
    Append = 0x24,
    AppendReply = 0x25,
    Heartbeats = 0x26,
    HeartbeatReplies = 0x27,
    TimeoutNow = 0x28,
    Removed = 0x29,
    LogStart = 0x2a,
    ServerHeartbeat = 0x2f,
    SnapshotStart = 0x30,
    SnapshotChunk = 0x31,
    SnapshotProgress = 0x32,
    SnapshotRefused = 0x33,
    SnapshotWanted = 0x34,
    SnapshotRequest = 0x35,
    Fragment = 0x40,
    Forward = 0x50,
    ForwardReply = 0x51,
    ReadIndex = 0x52,
    ReadIndexReply = 0x53,
    DigestQuery = 0x60,
    DigestReport = 0x61,
    RepairRequest = 0x68,
    RepairReply = 0x69,
    Revocations = 0x70,
    Invitation = 0x71,
    InvitationReply = 0x72,
    PresenceQuery = 0x73,
    Presence = 0x74,
    ForwardChange = 0x75,
    ForwardChangeReply = 0x76,
    Trial = 0x7f,
}

impl FrameKind {
    /// All kinds, in numeric order.
    pub const ALL: [Self; 58] = [
        Self::Hello,
        Self::Welcome,
        Self::Confirm,
        Self::Ready,
        Self::Refused,
        Self::Recoveries,
        Self::Newcomer,
        Self::Disproof,
        Self::Lineage,
        Self::LineageRefused,
        Self::DeletionQuery,
        Self::Deleted,
        Self::Versions,
        Self::FormatNeeded,
        Self::LineageQuery,
        Self::NotStored,
        Self::Introduce,
        Self::BootstrapEntryRequest,
        Self::BootstrapEntry,
        Self::BootstrapRefused,
        Self::NotMember,
        Self::PlaceRequest,
        Self::NamedBootstrap,
        Self::PreVote,
        Self::PreVoteReply,
        Self::Vote,
        Self::VoteReply,
        Self::Append,
        Self::AppendReply,
        Self::Heartbeats,
        Self::HeartbeatReplies,
        Self::TimeoutNow,
        Self::Removed,
        Self::LogStart,
        Self::ServerHeartbeat,
        Self::SnapshotStart,
        Self::SnapshotChunk,
        Self::SnapshotProgress,
        Self::SnapshotRefused,
        Self::SnapshotWanted,
        Self::SnapshotRequest,
        Self::Fragment,
        Self::Forward,
        Self::ForwardReply,
        Self::ReadIndex,
        Self::ReadIndexReply,
        Self::DigestQuery,
        Self::DigestReport,
        Self::RepairRequest,
        Self::RepairReply,
        Self::Revocations,
        Self::Invitation,
        Self::InvitationReply,
        Self::PresenceQuery,
        Self::Presence,
        Self::ForwardChange,
        Self::ForwardChangeReply,
        Self::Trial,
    ];

    /// The last kind introduced by each format. Later formats use higher values than earlier ones.
    const LAST_OF_FORMAT: [(Self, Format); 3] =
        [(Self::RepairReply, Format::FIRST), (Self::ForwardChangeReply, Format::THIRD), (Self::Trial, Format::TRIAL)];

    /// Returns the kind with this wire value, or `None` if no supported format defines it.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == number)
    }

    /// Returns the format that introduced this kind. A group does not send such frames until that format is committed.
    pub fn first_format(self) -> Format {
        let found = Self::LAST_OF_FORMAT.into_iter().find(|(last, _)| self <= *last);
        found.expect("a new frame kind requires a new format").1
    }

    /// Whether this kind concerns a bootstrapped group's log, and must therefore be preceded by the group's lineage.
    pub(super) fn needs_lineage(self) -> bool {
        !matches!(
            self,
            Self::Hello
                | Self::Welcome
                | Self::Confirm
                | Self::Ready
                | Self::Refused
                | Self::Recoveries
                | Self::Newcomer
                | Self::Disproof
                | Self::Lineage
                | Self::LineageRefused
                | Self::DeletionQuery
                | Self::Versions
                | Self::Deleted
                | Self::LineageQuery
                | Self::NotStored
                | Self::Introduce
                | Self::BootstrapEntryRequest
                | Self::BootstrapEntry
                | Self::BootstrapRefused
                | Self::NotMember
                | Self::PlaceRequest
                | Self::NamedBootstrap
                | Self::ServerHeartbeat
                | Self::Fragment
                | Self::Revocations
                | Self::Invitation
                | Self::InvitationReply
                | Self::PresenceQuery
                | Self::Presence
        )
    }

    /// Whether this kind carries Raft messages. These kinds have consecutive values.
    pub(super) fn is_raft(self) -> bool {
        (Self::PreVote..=Self::LogStart).contains(&self)
    }

    /// Whether this kind concerns the whole server or several groups, in which case the header does not specify a
    /// group.
    pub(super) fn is_server_wide(self) -> bool {
        matches!(
            self,
            Self::Heartbeats
                | Self::HeartbeatReplies
                | Self::ServerHeartbeat
                | Self::Newcomer
                | Self::Disproof
                | Self::Revocations
        )
    }

    /// Whether the acceptor may send this kind as a response, because it may not have an address for the dialer.
    pub(super) fn may_come_from_acceptor(self) -> bool {
        self.disowns_group() || matches!(self, Self::InvitationReply | Self::Presence)
    }

    /// Whether this kind says that the sender does not have the group. If the dialer sends it, both ends discard the
    /// lineage that it announced.
    pub(super) fn disowns_group(self) -> bool {
        matches!(self, Self::Deleted | Self::NotStored)
    }

    /// Whether this kind uses the bulk queue, which preserves order. That applies to potentially large messages, and to
    /// a group's last message.
    pub(super) fn is_bulk(self) -> bool {
        matches!(
            self,
            Self::Append
                | Self::LogStart
                | Self::BootstrapEntry
                | Self::SnapshotStart
                | Self::SnapshotChunk
                | Self::Forward
                | Self::ForwardChange
                | Self::RepairReply
                | Self::Deleted
                | Self::NotStored
        )
    }
}
