//! The messages that servers exchange after the handshake, and their encoding.
//!
//! Each message type has a corresponding frame kind. The structured metadata is encoded with the codec, and is followed
//! by raw entry payloads or snapshot chunks. Large payloads are shared without copying, and small ones are coalesced.
//! Decoding verifies the CRC32C of every payload, so corrupted data never gets past this module.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

use super::error::Violation;
use super::forward::{self, ForwardAnswer, ForwardId, ForwardRow};
use super::frame::{Frame, FrameDecoder, FrameDraft, MAX_FRAME_BYTES, Payloads, check_length, read_metadata};
use super::heartbeats::{HeartbeatReplyRow, HeartbeatRow, ROW_BYTES, ServerHeartbeat};
use super::kind::FrameKind;
use super::placement::{Invitation, InvitationAnswer, Presence};
use crate::types::{
    AppendOutcome, Ballot, Entry, EntryKind, FIRST_INDEX, FirstState, Format, GroupId, Incarnation, Index, Lineage,
    LogTime, MemberChange, Message, NewEntry, Outcome, Position, Revision, Revocation, ServerId, SnapshotMeta,
    StateDigest, Term, Time, Version, VersionRange,
};
use crate::types::{Mark, cut, received};

/// Per-entry overhead in a frame, in bytes.
pub const ENTRY_ROW_BYTES: usize = 37;

/// Payloads smaller than this are coalesced, because passing many tiny buffers to a system call costs more than copying
/// them.
const SMALL_PAYLOAD_BYTES: usize = 1 << 10;

/// A message exchanged by two servers after the handshake. It concerns one group or the whole server, or carries
/// heartbeats for any number of groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerMessage {
    /// A message from the group's Raft instance. The receiver must already know the sender's lineage. Heartbeats and
    /// their replies are sent as this variant, but arrive as one of the next two.
    Raft(Message),
    /// Heartbeats for one or more groups that the sender leads.
    Heartbeats(Vec<HeartbeatRow>),
    /// Heartbeat replies for one or more groups.
    HeartbeatReplies(Vec<HeartbeatReplyRow>),
    /// A server-wide heartbeat, which replaces the heartbeats of quiescent groups.
    ServerHeartbeat(ServerHeartbeat),
    /// The sender has rejected this newer incarnation of the receiver's data directory.
    Newcomer(Incarnation),
    /// The response to [`PeerMessage::Newcomer`].
    Disproof {
        /// The incarnation from the request.
        newcomer: Incarnation,
        /// An incarnation that is authenticated by the directory's key but is not in any history. `None` if `newcomer`
        /// was not started from a copy of the directory.
        disproof: Option<Incarnation>,
    },
    /// The lineage of the sender's group. Sent once on each connection, before any [`PeerMessage::Raft`] or snapshot of
    /// the group.
    Lineage(Lineage),
    /// The receiver belongs to a different group with the same ID, because its lineage differs. Contains the sender's
    /// lineage. The receiver stops sending messages for this group.
    LineageRefused(Lineage),
    /// Asks whether the group has been deleted. Only a server that has the group's tombstone responds.
    DeletionQuery,
    /// The group with this lineage has been deleted.
    ///
    /// When the dialer sends this, both ends discard the [`PeerMessage::Lineage`] that it sent earlier. The acceptor
    /// sends it on the same connection in response to a message for the group, because it may not have an address for
    /// the dialer yet.
    Deleted(Lineage),
    /// The group has data that a restore did not bring to the sender, so it must not start empty. This is encoded as
    /// [`PeerMessage::Deleted`] with a mark.
    Omitted,
    /// Asks whether the receiver stores a lineage of the group other than this deleted one. If it does, it does not
    /// respond.
    LineageQuery(Lineage),
    /// The negative response to [`PeerMessage::LineageQuery`]. It travels and takes effect like
    /// [`PeerMessage::Deleted`], but does not delete anything.
    NotStored,
    /// Announces the sender's start arguments to another member during bootstrap.
    Introduce {
        /// The digest of the cluster ID, the group ID, and the member list including addresses and metadata.
        digest: [u8; 32],
        /// The lineage, once the sender has synced the bootstrap entry.
        bootstrapped: Option<Lineage>,
        /// The existing data from which the sender wants the group to start.
        offer: Option<FirstState>,
    },
    /// Requests an exact copy of the bootstrap entry from a member of the bootstrapped group.
    BootstrapEntryRequest {
        /// The sender's digest, which the receiver rejects unless it matches its own. `None` if the sender is joining
        /// the group and has no start arguments.
        digest: Option<[u8; 32]>,
    },
    /// The bootstrap entry. The receiver checks it against its own arguments and identity.
    BootstrapEntry {
        /// The group's lineage, which a joining server adopts.
        lineage: Lineage,
        /// Whether the sender knows that a majority of the initial members has accepted this entry.
        is_chosen: bool,
        /// The entry.
        entry: Entry,
    },
    /// The receiver cannot bootstrap or join this group with the arguments that it was started with.
    BootstrapRefused {
        /// Describes the mismatch and how to fix it. Truncated to 1 KiB.
        reason: String,
    },
    /// Sent by a named server without a leader to request the membership slot for its name, unless it is already a
    /// member.
    PlaceRequest {
        /// The lineage of the sender's group. `None` if the sender does not have the group, in which case it is also
        /// requesting the bootstrap entry.
        lineage: Option<Lineage>,
    },
    /// The response to [`PeerMessage::PlaceRequest`] when the group exists but the receiver is not a member.
    NotMember {
        /// The index of the committed configuration that excludes the receiver.
        index: Index,
        /// The leader and its address, if the sender knows them.
        leader: Option<(ServerId, String)>,
        /// Describes what the receiver has to wait for. Truncated to 1 KiB.
        reason: String,
    },
    /// Sent by an initial member that does not have the group. The bootstrap coordinator asks the others to promise its
    /// ballot, and they respond with the ballot that they have promised.
    NamedBootstrap {
        /// The digest of the cluster ID, group ID, initial members and group settings.
        digest: [u8; 32],
        /// The ballot.
        ballot: Ballot,
        /// The existing data from which the sender wants the group to start.
        offer: Option<FirstState>,
    },
    /// Starts a snapshot transfer. The chunks follow on the same connection (§7).
    SnapshotStart {
        /// The sender's term.
        term: Term,
        /// The leader's number for this transfer, unique within the term. It is 0 if the snapshot is a response to
        /// [`PeerMessage::RepairRequest`] or [`PeerMessage::SnapshotRequest`], in which case the sender does not have
        /// to be the leader.
        number: u64,
        /// The snapshot metadata.
        meta: SnapshotMeta,
        /// The bootstrap entry, which every snapshot includes.
        bootstrap_entry: Entry,
    },
    /// One chunk of the snapshot file. After an interruption, the leader resumes from the offset that the receiver last
    /// reported.
    SnapshotChunk {
        /// The snapshot's position.
        position: Position,
        /// The offset of the chunk in the file, in bytes.
        offset: u64,
        /// CRC32C of `bytes`. Decoding verifies it.
        crc: u32,
        /// The chunk data.
        bytes: Bytes,
    },
    /// Reports how much of a snapshot has been received. The snapshot's receiver sends this on its outgoing message
    /// connection.
    SnapshotProgress {
        /// The receiver's term.
        term: Term,
        /// The number from [`PeerMessage::SnapshotStart`].
        number: u64,
        /// The snapshot's position.
        position: Position,
        /// The number of bytes written so far. A new transfer resumes from this offset.
        written_bytes: u64,
        /// Whether the whole snapshot is installed durably.
        is_installed: bool,
    },
    /// The snapshot's receiver rejects the snapshot.
    SnapshotRefused {
        /// The receiver's term.
        term: Term,
        /// The number from [`PeerMessage::SnapshotStart`].
        number: u64,
        /// The snapshot's position.
        position: Position,
        /// The reason for the rejection.
        reason: SnapshotRefusal,
    },
    /// Requests only these ranges for now, because the snapshot's receiver has most of the data in an older snapshot.
    /// Sent before the first [`PeerMessage::SnapshotProgress`], and again once all ranges have arrived. Without this
    /// message, the whole file is sent.
    SnapshotWanted {
        /// The number from [`PeerMessage::SnapshotStart`].
        number: u64,
        /// Byte ranges in the file, in ascending order. May be empty.
        ranges: Vec<Range<u64>>,
    },
    /// A witness requests a snapshot from its leader in order to compact its log. Retried until it receives one.
    SnapshotRequest {
        /// The snapshot should include this entry.
        through: Index,
    },
    /// Proposals from the sender's application, for the leader of `term` to append. Sent once and never retried.
    Forward {
        /// The request ID, which is echoed in the response.
        request: ForwardId,
        /// If set, the leader accepts the proposals only if it has accepted this Forward message.
        previous: Option<ForwardId>,
        /// The term in which the sender believes the receiver is the leader. A leader in a different term rejects the
        /// request.
        term: Term,
        /// The proposals, in order. Never empty.
        proposals: Vec<NewEntry>,
    },
    /// The response to [`PeerMessage::Forward`]. Sent on the leader's outgoing connection, ahead of the entries.
    ForwardReply {
        /// The request ID.
        request: ForwardId,
        /// Whether the leader appended the proposals.
        answer: ForwardAnswer,
    },
    /// Asks the leader of `term` for the index that a linearizable read must cover (dissertation §6.4).
    ReadIndex {
        /// The request ID, which is echoed in the response.
        request: ForwardId,
        /// The term in which the sender believes the receiver is the leader.
        term: Term,
    },
    /// The response to [`PeerMessage::ReadIndex`].
    ReadIndexReply {
        /// The request ID.
        request: ForwardId,
        /// The index that the read must cover, or `None` if the sender rejects the read, for example because it is not
        /// (or no longer) the leader for that term.
        index: Option<Index>,
    },
    /// The versions that the sender's state machine supports for this group, and the sender's limit on the group's
    /// version. Valid for the lifetime of the connection. Without this message, the sender is assumed to have
    /// version 0.
    Versions {
        /// The supported versions, or `None` if the sender no longer runs the group.
        range: Option<VersionRange>,
        /// See [`SupportedVersions::version_limit`](crate::types::SupportedVersions::version_limit).
        limit: Option<Version>,
        /// The newest format in which the group may be bootstrapped without raising that of the sender's directory.
        first_format: Format,
        /// Whether the sender's state machine can evaluate commands. Requires [`Format::THIRD`].
        evaluates: bool,
    },
    /// Sent in place of a message for a group whose format the receiver does not support.
    FormatNeeded {
        /// The required format.
        format: Format,
        /// The first release that supports the format.
        release: String,
    },
    /// The latest decisions about these client names that the sender knows.
    Revocations(Vec<Revocation>),
    /// The group's leader asks the receiver to run the group.
    Invitation(Invitation),
    /// The response to [`PeerMessage::Invitation`], on the same connection.
    InvitationReply(InvitationAnswer),
    /// Asks what the receiver knows about the group. Retried until it is answered.
    PresenceQuery {
        /// Echoed in the response.
        number: u64,
    },
    /// The response to [`PeerMessage::PresenceQuery`], on the same connection.
    Presence {
        /// The number in the query.
        number: u64,
        /// What the sender knows.
        presence: Presence,
    },
    /// A membership change that the sender's application has requested. Sent once and never retried.
    ForwardChange {
        /// The request ID, which is echoed in the response.
        request: ForwardId,
        /// The steps of the change.
        changes: Vec<MemberChange>,
        /// How long the application waits.
        timeout: Duration,
    },
    /// The response to [`PeerMessage::ForwardChange`].
    ForwardChangeReply {
        /// The request ID.
        request: ForwardId,
        /// How the change has ended.
        outcome: Outcome,
    },
    /// The frame added by [`Format::TRIAL`]. It has no meaning.
    Trial,
    /// The leader asks for the receiver's state digest at a digest request. Retried until it is answered.
    DigestQuery {
        /// The index of the digest request.
        index: Index,
    },
    /// The sender's state digest at a digest request. Sent to the leader as soon as it is available, and again whenever
    /// the leader asks. It is valid in any term, because a server computes a digest only at an entry that it knows is
    /// committed.
    DigestReport {
        /// The index of the digest request.
        index: Index,
        /// The digest, or `None` if the sender will never have one for this entry.
        digest: Option<StateDigest>,
    },
    /// Requests copies of entries that are corrupted on the sender's disk. Valid in any term, and retried until the
    /// entries are repaired.
    RepairRequest {
        /// The index of the first requested entry.
        from: Index,
        /// The index of the last requested entry.
        through: Index,
        /// Whether the receiver should send its snapshot if it has compacted the first entry.
        wants_snapshot: bool,
    },
    /// The response to [`PeerMessage::RepairRequest`].
    RepairReply {
        /// The index of the first requested entry.
        from: Index,
        /// Consecutive entries from the sender's log starting at `from`, regardless of their terms, or the reason none
        /// are available.
        entries: Result<Vec<Entry>, NoCopy>,
    },
}

/// The reason a server cannot supply a copy of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NoCopy {
    /// Its log does not have the entry.
    Missing,
    /// Its own copy is corrupted or unreadable.
    Damaged,
    /// The entry has been compacted into a snapshot.
    Compacted,
}

/// The reason a snapshot is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SnapshotRefusal {
    /// The sender's term is out of date.
    OldTerm,
    /// The receiver's log or snapshot already covers this snapshot.
    Stale,
    /// A chunk has an unexpected offset. Resume from the offset in [`PeerMessage::SnapshotProgress`].
    OutOfOrder,
    /// The complete file does not match its metadata. The receiver dropped it.
    Damaged,
    /// The disk is full or has failed.
    NoCapacity,
    /// Another snapshot is being installed.
    Busy,
}

/// An entry's metadata. Its index follows from its position in the message.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct EntryRow {
    term: Term,
    log_time: LogTime,
    last_revision: Revision,
    count: u32,
    kind: u8,
    length: u32,
    crc: u32,
}

/// Serializes outgoing entries exactly like a `Vec<EntryRow>`, without collecting the rows first.
struct Rows<'a>(&'a [Entry]);

impl Serialize for Rows<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(EntryRow::of))
    }
}

/// [`AppendOutcome`] on the wire.
#[derive(Serialize, Deserialize)]
enum SentOutcome {
    Matched { through: Index },
    Conflict { previous: Index, hint: Position, last: Index },
}

impl EntryRow {
    fn of(entry: &Entry) -> Self {
        Self {
            term: entry.term,
            log_time: entry.log_time,
            last_revision: entry.last_revision,
            count: entry.count,
            kind: entry.kind as u8,
            length: u32::try_from(entry.payload.len()).expect("an entry is smaller than 4 GiB"),
            crc: entry.payload_crc,
        }
    }

    /// Builds the entry and verifies its payload.
    fn entry(self, kind: FrameKind, index: Index, payload: Bytes) -> Result<Entry, Violation> {
        let entry_kind = EntryKind::from_number(self.kind).ok_or(Violation::Value { kind, field: "entry kind" })?;
        let Self { term, log_time, last_revision, count, crc: payload_crc, .. } = self;
        let entry = Entry { index, term, log_time, last_revision, count, kind: entry_kind, payload_crc, payload };
        if entry.is_intact() { Ok(entry) } else { Err(Violation::EntryDamaged { index }) }
    }
}

/// An encoded outgoing message, which may be larger than a frame.
pub(super) struct Encoded {
    pub(super) kind: FrameKind,
    pub(super) draft: FrameDraft,
    pub(super) payloads: Payloads,
}

impl PeerMessage {
    /// Returns the frame kind that carries this message.
    pub fn kind(&self) -> FrameKind {
        match self {
            Self::Raft(Message::PreVote { .. }) => FrameKind::PreVote,
            Self::Raft(Message::PreVoteReply { .. }) => FrameKind::PreVoteReply,
            Self::Raft(Message::Vote { .. }) => FrameKind::Vote,
            Self::Raft(Message::VoteReply { .. }) => FrameKind::VoteReply,
            Self::Raft(Message::Append { .. }) => FrameKind::Append,
            Self::Raft(Message::LogStart { .. }) => FrameKind::LogStart,
            Self::Raft(Message::AppendReply { .. }) => FrameKind::AppendReply,
            Self::Raft(Message::Heartbeat { .. }) | Self::Heartbeats(_) => FrameKind::Heartbeats,
            Self::Raft(Message::HeartbeatReply { .. }) | Self::HeartbeatReplies(_) => FrameKind::HeartbeatReplies,
            Self::Raft(Message::TimeoutNow { .. }) => FrameKind::TimeoutNow,
            Self::Raft(Message::Removed { .. }) => FrameKind::Removed,
            Self::ServerHeartbeat(_) => FrameKind::ServerHeartbeat,
            Self::Newcomer(_) => FrameKind::Newcomer,
            Self::Disproof { .. } => FrameKind::Disproof,
            Self::Lineage(_) => FrameKind::Lineage,
            Self::LineageRefused(_) => FrameKind::LineageRefused,
            Self::DeletionQuery => FrameKind::DeletionQuery,
            Self::Deleted(_) | Self::Omitted => FrameKind::Deleted,
            Self::LineageQuery(_) => FrameKind::LineageQuery,
            Self::NotStored => FrameKind::NotStored,
            Self::Introduce { .. } => FrameKind::Introduce,
            Self::BootstrapEntryRequest { .. } => FrameKind::BootstrapEntryRequest,
            Self::BootstrapEntry { .. } => FrameKind::BootstrapEntry,
            Self::BootstrapRefused { .. } => FrameKind::BootstrapRefused,
            Self::NotMember { .. } => FrameKind::NotMember,
            Self::PlaceRequest { .. } => FrameKind::PlaceRequest,
            Self::NamedBootstrap { .. } => FrameKind::NamedBootstrap,
            Self::SnapshotStart { .. } => FrameKind::SnapshotStart,
            Self::SnapshotChunk { .. } => FrameKind::SnapshotChunk,
            Self::SnapshotProgress { .. } => FrameKind::SnapshotProgress,
            Self::SnapshotRefused { .. } => FrameKind::SnapshotRefused,
            Self::SnapshotWanted { .. } => FrameKind::SnapshotWanted,
            Self::SnapshotRequest { .. } => FrameKind::SnapshotRequest,
            Self::Forward { .. } => FrameKind::Forward,
            Self::ForwardReply { .. } => FrameKind::ForwardReply,
            Self::ReadIndex { .. } => FrameKind::ReadIndex,
            Self::ReadIndexReply { .. } => FrameKind::ReadIndexReply,
            Self::Versions { .. } => FrameKind::Versions,
            Self::FormatNeeded { .. } => FrameKind::FormatNeeded,
            Self::Revocations(_) => FrameKind::Revocations,
            Self::Invitation(_) => FrameKind::Invitation,
            Self::InvitationReply(_) => FrameKind::InvitationReply,
            Self::PresenceQuery { .. } => FrameKind::PresenceQuery,
            Self::Presence { .. } => FrameKind::Presence,
            Self::ForwardChange { .. } => FrameKind::ForwardChange,
            Self::ForwardChangeReply { .. } => FrameKind::ForwardChangeReply,
            Self::Trial => FrameKind::Trial,
            Self::DigestQuery { .. } => FrameKind::DigestQuery,
            Self::DigestReport { .. } => FrameKind::DigestReport,
            Self::RepairRequest { .. } => FrameKind::RepairRequest,
            Self::RepairReply { .. } => FrameKind::RepairReply,
        }
    }

    /// Returns the oldest format that can represent this message.
    pub fn first_format(&self) -> Format {
        let entries = match self {
            Self::Raft(Message::Append { entries, .. }) | Self::RepairReply { entries: Ok(entries), .. } => {
                &entries[..]
            }
            _ => &[],
        };
        entries.iter().map(Entry::first_format).fold(self.kind().first_format(), Format::max)
    }

    /// Encodes the message in one pass over its entries. Allocates once for header and metadata, and once for each run
    /// of small payloads.
    ///
    /// # Panics
    /// If the entries in an Append do not directly follow `previous`, which indicates a bug in the Raft layer. Also
    /// panics for an individual heartbeat or heartbeat reply, because those are only sent as rows.
    pub(super) fn encode(&self) -> Encoded {
        let kind = self.kind();
        let encoded = |draft, payloads| Encoded { kind, draft, payloads };
        macro_rules! plain {
            ($($field:expr),*) => { encoded(FrameDraft::with(&($($field,)*), 64), Payloads::new()) };
        }

        match self {
            Self::Raft(message) => match *message {
                Message::PreVote { campaign_term, last } => plain!(campaign_term, last),
                Message::PreVoteReply { term, campaign_term, granted } => plain!(term, campaign_term, granted),
                Message::Vote { term, last, is_transfer } => plain!(term, last, is_transfer),
                Message::VoteReply { term, granted, clock } => plain!(term, granted, clock),
                Message::Append { term, number, previous, commit, ref entries } => {
                    let follows = |(at, entry): (Index, &Entry)| entry.index == previous.index + at;
                    assert!((1..).zip(entries).all(follows), "entries must follow {previous:?}");
                    let fields = (term, number, previous, commit, Rows(entries));
                    let metadata_bytes = 48 + entries.len() * ENTRY_ROW_BYTES;
                    encoded(FrameDraft::with(&fields, metadata_bytes), gather(entries, |entry| &entry.payload))
                }
                Message::AppendReply { term, number, outcome } => {
                    let outcome = match outcome {
                        AppendOutcome::Matched { through } => SentOutcome::Matched { through },
                        AppendOutcome::Conflict { previous, hint, last } => {
                            SentOutcome::Conflict { previous, hint, last }
                        }
                    };
                    encoded(FrameDraft::with(&(term, number, outcome), 28), Payloads::new())
                }
                Message::Heartbeat { .. } | Message::HeartbeatReply { .. } => {
                    panic!("heartbeats are only sent as rows")
                }
                Message::LogStart { term, number, ref start } => plain!(term, number, start),
                Message::TimeoutNow { term } => plain!(term),
                Message::Removed { index } => plain!(index),
            },
            Self::Heartbeats(rows) => encoded(FrameDraft::with(rows, 8 + ROW_BYTES * rows.len()), Payloads::new()),
            Self::HeartbeatReplies(rows) => {
                encoded(FrameDraft::with(rows, 8 + ROW_BYTES * rows.len()), Payloads::new())
            }
            Self::ServerHeartbeat(heartbeat) => plain!(heartbeat),
            Self::Revocations(decisions) => plain!(decisions),
            Self::Invitation(invitation) => plain!(invitation),
            Self::InvitationReply(answer) => plain!(answer.clone().with_received_text()),
            Self::PresenceQuery { number } => plain!(number),
            Self::Presence { number, presence } => plain!(number, presence),
            Self::ForwardChange { request, changes, timeout } => plain!(request, changes, (Time(0) + *timeout).0),
            Self::ForwardChangeReply { request, outcome } => plain!(request, with_received_text(outcome.clone())),
            Self::Newcomer(newcomer) => plain!(newcomer),
            Self::Disproof { newcomer, disproof } => plain!(newcomer, disproof),
            Self::Lineage(lineage)
            | Self::LineageRefused(lineage)
            | Self::Deleted(lineage)
            | Self::LineageQuery(lineage) => plain!(lineage),
            Self::Omitted => plain!(Mark::ReportedOmitted.encode()),
            Self::DeletionQuery | Self::NotStored | Self::Trial => plain!(),
            Self::Versions { range, limit, first_format, evaluates } => {
                plain!(range, limit, first_format.with_flag(*evaluates))
            }
            Self::FormatNeeded { format, release } => plain!(format, cut(release)),
            Self::Introduce { digest, bootstrapped, offer } => plain!(digest, bootstrapped, offer),
            Self::BootstrapEntryRequest { digest } => plain!(digest),
            Self::BootstrapEntry { lineage, is_chosen, entry } => {
                let fields = (lineage, is_chosen, bootstrap_entry_row(entry));
                let payloads = gather(std::slice::from_ref(entry), |entry| &entry.payload);
                encoded(FrameDraft::with(&fields, 33 + ENTRY_ROW_BYTES), payloads)
            }
            Self::BootstrapRefused { reason } => plain!(cut(reason)),
            Self::NotMember { index, leader, reason } => plain!(index, leader, cut(reason)),
            Self::PlaceRequest { lineage } => plain!(lineage),
            Self::NamedBootstrap { digest, ballot, offer } => plain!(digest, ballot, offer),
            Self::SnapshotStart { term, number, meta, bootstrap_entry } => {
                let fields = (*term, *number, meta, bootstrap_entry_row(bootstrap_entry));
                let payloads = gather(std::slice::from_ref(bootstrap_entry), |entry| &entry.payload);
                encoded(FrameDraft::with(&fields, 512), payloads)
            }
            Self::SnapshotChunk { position, offset, crc, bytes } => {
                let payloads = gather(std::slice::from_ref(bytes), |bytes| bytes);
                encoded(FrameDraft::with(&(position, offset, crc), 32), payloads)
            }
            Self::SnapshotProgress { term, number, position, written_bytes, is_installed } => {
                plain!(term, number, position, written_bytes, is_installed)
            }
            Self::SnapshotRefused { term, number, position, reason } => plain!(term, number, position, reason),
            Self::SnapshotWanted { number, ranges } => plain!(number, ranges),
            Self::SnapshotRequest { through } => plain!(through),
            Self::Forward { request, previous, term, proposals } => {
                assert!(!proposals.is_empty(), "a Forward message contains at least one proposal");
                let rows: Vec<_> = proposals.iter().map(ForwardRow::of).collect();
                let draft = FrameDraft::with(&(request, previous, term, &rows), 49 + rows.len() * ForwardRow::BYTES);
                encoded(draft, gather(proposals, |proposed| &proposed.payload))
            }
            Self::ForwardReply { request, answer } => plain!(request, answer),
            Self::ReadIndex { request, term } => plain!(request, term),
            Self::ReadIndexReply { request, index } => plain!(request, index),
            Self::DigestQuery { index } => plain!(index),
            Self::DigestReport { index, digest } => plain!(index, digest),
            Self::RepairRequest { from, through, wants_snapshot } => plain!(from, through, wants_snapshot),
            Self::RepairReply { from, entries } => {
                let rows = entries.as_deref().map(Rows);
                let payloads = gather(entries.as_deref().unwrap_or_default(), |entry| &entry.payload);
                encoded(FrameDraft::with(&(from, rows), 64), payloads)
            }
        }
    }

    /// Decodes a message of `kind` and verifies its payload. The metadata must already be complete and verified.
    pub(super) fn decode(kind: FrameKind, metadata: &[u8], payload: Bytes) -> Result<Self, Violation> {
        macro_rules! plain {
            (|$($field:ident),*| $message:expr) => {{
                check_length(kind, 0, &payload)?;
                let ($($field,)*) = read_metadata(kind, metadata)?;
                $message
            }};
        }

        Ok(match kind {
            FrameKind::PreVote => plain!(|campaign_term, last| Self::Raft(Message::PreVote { campaign_term, last })),
            FrameKind::PreVoteReply => plain!(|term, campaign_term, granted| {
                Self::Raft(Message::PreVoteReply { term, campaign_term, granted })
            }),
            FrameKind::Vote => {
                plain!(|term, last, is_transfer| Self::Raft(Message::Vote { term, last, is_transfer }))
            }
            FrameKind::VoteReply => {
                plain!(|term, granted, clock| Self::Raft(Message::VoteReply { term, granted, clock }))
            }
            FrameKind::Append => {
                let (term, number, previous, commit, rows): (_, _, Position, _, Vec<_>) =
                    read_metadata(kind, metadata)?;
                let entries = scatter(kind, previous.index, &rows, payload)?;
                Self::Raft(Message::Append { term, number, previous, commit, entries })
            }
            FrameKind::AppendReply => plain!(|term, number, outcome| {
                let outcome = match outcome {
                    SentOutcome::Matched { through } => AppendOutcome::Matched { through },
                    SentOutcome::Conflict { previous, hint, last } => AppendOutcome::Conflict { previous, hint, last },
                };
                Self::Raft(Message::AppendReply { term, number, outcome })
            }),
            FrameKind::LogStart => plain!(|term, number, start| Self::Raft(Message::LogStart { term, number, start })),
            FrameKind::Heartbeats => plain!(|rows| Self::Heartbeats(non_empty_rows(kind, rows)?)),
            FrameKind::HeartbeatReplies => plain!(|rows| Self::HeartbeatReplies(non_empty_rows(kind, rows)?)),
            FrameKind::TimeoutNow => plain!(|term| Self::Raft(Message::TimeoutNow { term })),
            FrameKind::Removed => plain!(|index| Self::Raft(Message::Removed { index })),
            FrameKind::ServerHeartbeat => plain!(|heartbeat| Self::ServerHeartbeat(heartbeat)),
            FrameKind::Revocations => plain!(|decisions| Self::Revocations(decisions)),
            FrameKind::Invitation => plain!(|invitation| Self::Invitation(invitation)),
            FrameKind::InvitationReply => {
                plain!(|answer| Self::InvitationReply(InvitationAnswer::with_received_text(answer)))
            }
            FrameKind::PresenceQuery => plain!(|number| Self::PresenceQuery { number }),
            FrameKind::Presence => plain!(|number, presence| Self::Presence { number, presence }),
            FrameKind::ForwardChange => plain!(|request, changes, timeout_ns| {
                Self::ForwardChange { request, changes, timeout: Duration::from_nanos(timeout_ns) }
            }),
            FrameKind::ForwardChangeReply => plain!(|request, outcome| match outcome {
                Outcome::MembersChanged { .. } | Outcome::NotApplied(_) | Outcome::Unknown(_) => {
                    Self::ForwardChangeReply { request, outcome: with_received_text(outcome) }
                }
                _ => return Err(Violation::Value { kind, field: "outcome" }),
            }),
            FrameKind::Newcomer => plain!(|newcomer| Self::Newcomer(newcomer)),
            FrameKind::Disproof => plain!(|newcomer, disproof| Self::Disproof { newcomer, disproof }),
            FrameKind::Lineage => plain!(|lineage| Self::Lineage(lineage)),
            FrameKind::LineageRefused => plain!(|lineage| Self::LineageRefused(lineage)),
            FrameKind::DeletionQuery => {
                check_length(kind, 0, &payload)?;
                read_metadata(kind, metadata).map(|()| Self::DeletionQuery)?
            }
            FrameKind::Deleted => plain!(|lineage| match Mark::decode(lineage) {
                Some(Mark::ReportedOmitted) => Self::Omitted,
                _ => Self::Deleted(lineage),
            }),
            FrameKind::LineageQuery => plain!(|lineage| Self::LineageQuery(lineage)),
            FrameKind::NotStored => {
                check_length(kind, 0, &payload)?;
                read_metadata(kind, metadata).map(|()| Self::NotStored)?
            }
            FrameKind::Introduce => {
                plain!(|digest, bootstrapped, offer| Self::Introduce { digest, bootstrapped, offer })
            }
            FrameKind::BootstrapEntryRequest => plain!(|digest| Self::BootstrapEntryRequest { digest }),
            FrameKind::BootstrapEntry => {
                let (lineage, is_chosen, row): (_, _, EntryRow) = read_metadata(kind, metadata)?;
                check_length(kind, row.length.into(), &payload)?;
                Self::BootstrapEntry { lineage, is_chosen, entry: row.entry(kind, FIRST_INDEX, payload)? }
            }
            FrameKind::BootstrapRefused => plain!(|reason| Self::BootstrapRefused { reason: received(reason) }),
            FrameKind::NotMember => {
                plain!(|index, leader, reason| Self::NotMember { index, leader, reason: received(reason) })
            }
            FrameKind::PlaceRequest => plain!(|lineage| Self::PlaceRequest { lineage }),
            FrameKind::NamedBootstrap => plain!(|digest, ballot, offer| Self::NamedBootstrap { digest, ballot, offer }),
            FrameKind::SnapshotStart => {
                let (term, number, meta, row): (_, _, _, EntryRow) = read_metadata(kind, metadata)?;
                check_length(kind, row.length.into(), &payload)?;
                let bootstrap_entry = row.entry(kind, FIRST_INDEX, payload)?;
                Self::SnapshotStart { term, number, meta, bootstrap_entry }
            }
            FrameKind::SnapshotChunk => {
                let (position, offset, crc) = read_metadata(kind, metadata)?;
                if crc32c::crc32c(&payload) != crc {
                    return Err(Violation::PieceDamaged { kind });
                }
                Self::SnapshotChunk { position, offset, crc, bytes: payload }
            }
            FrameKind::SnapshotProgress => plain!(|term, number, position, written_bytes, is_installed| {
                Self::SnapshotProgress { term, number, position, written_bytes, is_installed }
            }),
            FrameKind::SnapshotRefused => {
                plain!(|term, number, position, reason| Self::SnapshotRefused { term, number, position, reason })
            }
            FrameKind::SnapshotWanted => plain!(|number, ranges| Self::SnapshotWanted { number, ranges }),
            FrameKind::SnapshotRequest => plain!(|through| Self::SnapshotRequest { through }),
            FrameKind::Forward => {
                let (request, previous, term, rows): (_, _, _, Vec<ForwardRow>) = read_metadata(kind, metadata)?;
                let named = rows.iter().map(|row| u64::from(row.length)).sum();
                check_length(kind, named, &payload)?;
                Self::Forward { request, previous, term, proposals: forward::scatter(rows, payload)? }
            }
            FrameKind::ForwardReply => plain!(|request, answer| Self::ForwardReply { request, answer }),
            FrameKind::ReadIndex => plain!(|request, term| Self::ReadIndex { request, term }),
            FrameKind::ReadIndexReply => plain!(|request, index| Self::ReadIndexReply { request, index }),
            FrameKind::Versions => plain!(|range, limit, field| {
                let (first_format, evaluates) = Format::and_flag(field);
                Self::Versions { range, limit, first_format, evaluates }
            }),
            FrameKind::FormatNeeded => {
                plain!(|format, release| Self::FormatNeeded { format, release: received(release) })
            }
            FrameKind::Trial => {
                check_length(kind, 0, &payload)?;
                read_metadata(kind, metadata).map(|()| Self::Trial)?
            }
            FrameKind::DigestQuery => plain!(|index| Self::DigestQuery { index }),
            FrameKind::DigestReport => plain!(|index, digest| Self::DigestReport { index, digest }),
            FrameKind::RepairRequest => {
                plain!(|from, through, wants_snapshot| Self::RepairRequest { from, through, wants_snapshot })
            }
            FrameKind::RepairReply => {
                let (from, rows): (Index, Result<Vec<EntryRow>, NoCopy>) = read_metadata(kind, metadata)?;
                let previous = from.checked_sub(1).ok_or(Violation::Value { kind, field: "first index" })?;
                let entries = scatter(kind, previous, rows.as_deref().unwrap_or_default(), payload)?;
                Self::RepairReply { from, entries: rows.map(|_| entries) }
            }
            FrameKind::Hello
            | FrameKind::Welcome
            | FrameKind::Confirm
            | FrameKind::Ready
            | FrameKind::Refused
            | FrameKind::Recoveries
            | FrameKind::Fragment => return Err(Violation::NotAllowed { kind }),
        })
    }
}

/// Truncates and sanitizes the message in an outcome.
fn with_received_text(mut outcome: Outcome) -> Outcome {
    if let Outcome::NotApplied(reason) = &mut outcome
        && let Some(text) = reason.text_mut()
    {
        *text = received(std::mem::take(text));
    }
    outcome
}

fn bootstrap_entry_row(entry: &Entry) -> EntryRow {
    assert_eq!(entry.index, FIRST_INDEX, "only the bootstrap entry is sent individually");
    EntryRow::of(entry)
}

/// Collects the payloads into a small number of buffers. Large payloads are shared, and runs of small ones are
/// coalesced.
fn gather<T>(items: &[T], payload: impl Fn(&T) -> &Bytes) -> Payloads {
    let is_small = |item: &T| payload(item).len() < SMALL_PAYLOAD_BYTES;
    let mut pieces = Payloads::new();
    for run in items.chunk_by(|left, right| is_small(left) && is_small(right)) {
        let piece = match run {
            [one] => payload(one).clone(),
            many => {
                let mut together = Vec::with_capacity(many.iter().map(|item| payload(item).len()).sum());
                for item in many {
                    together.extend_from_slice(payload(item));
                }
                Bytes::from(together)
            }
        };
        if !piece.is_empty() {
            pieces.push(piece);
        }
    }

    pieces
}

/// Decodes and verifies the entries after `previous`, slicing their data from `payload` without copying.
fn scatter(kind: FrameKind, previous: Index, rows: &[EntryRow], mut payload: Bytes) -> Result<Vec<Entry>, Violation> {
    let named: u64 = rows.iter().map(|row| u64::from(row.length)).sum();
    check_length(kind, named, &payload)?;
    if previous.checked_add(rows.len() as u64).is_none() {
        return Err(Violation::Value { kind, field: "previous index" });
    }

    let mut entries = Vec::with_capacity(rows.len());
    for (row, at) in rows.iter().zip(1..) {
        entries.push(row.entry(kind, previous + at, payload.split_to(row.length as usize))?);
    }
    Ok(entries)
}

fn non_empty_rows<T>(kind: FrameKind, rows: Vec<T>) -> Result<Vec<T>, Violation> {
    if rows.is_empty() { Err(Violation::Value { kind, field: "number of groups" }) } else { Ok(rows) }
}

impl Encoded {
    /// Returns the size in bytes that the message would have as a single frame.
    pub(super) fn frame_bytes(&self) -> usize {
        self.draft.head.len() + self.payloads.iter().map(Bytes::len).sum::<usize>()
    }

    /// Converts the message into a single frame. The message must fit.
    pub(super) fn into_frame(self, group: GroupId) -> Frame {
        self.draft.finish(self.kind, group, self.payloads)
    }
}

/// Extracts the Raft messages from an outgoing frame: either one message for one group, or heartbeats for many. Returns
/// an empty list if the frame contains anything other than complete Raft messages.
pub fn raft_messages(frame: &Frame) -> Vec<(GroupId, Message)> {
    let Ok(Some(whole)) = FrameDecoder::default().next(&mut frame.to_bytes(), MAX_FRAME_BYTES) else {
        return Vec::new();
    };
    match whole.kind.is_raft().then(|| PeerMessage::decode(whole.kind, &whole.metadata, whole.payload)) {
        Some(Ok(PeerMessage::Raft(message))) => vec![(whole.group, message)],
        Some(Ok(PeerMessage::Heartbeats(rows))) => rows.into_iter().map(HeartbeatRow::message).collect(),
        Some(Ok(PeerMessage::HeartbeatReplies(rows))) => rows.into_iter().map(HeartbeatReplyRow::message).collect(),
        _ => Vec::new(),
    }
}
