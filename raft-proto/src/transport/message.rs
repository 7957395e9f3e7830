//! The messages between two servers after their handshake, and their encoding.
//!
//! Each kind of message has its kind of frame. The metadata is structured and goes through the codec. Payloads of
//! entries and pieces of snapshots follow it raw: large ones are shared, small ones are copied together. Decoding
//! verifies the CRC32C of every payload, so that no damaged data gets past this file.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

use super::error::Violation;
use super::forward::{self, ForwardAnswer, ForwardId, ForwardRow};
use super::frame::{Frame, FrameCutter, FrameDraft, MAX_FRAME_BYTES, check_length, read_metadata};
use super::heartbeats::{HeartbeatReplyRow, HeartbeatRow, ServerHeartbeat};
use super::kind::FrameKind;
use crate::types::{
    AppendOutcome, Ballot, Entry, EntryKind, FIRST_INDEX, Format, GroupId, Incarnation, Index, Lineage, LogTime,
    Message, NewEntry, Position, Revision, ServerId, SnapshotMeta, StateDigest, Term, Version, VersionRange,
};
use crate::types::{cut, received};

/// How many bytes an entry takes in a frame beyond its payload.
pub const ENTRY_ROW_BYTES: usize = 37;

/// Payloads shorter than this are copied together: for many tiny pieces, a system call costs more than the copy.
const SMALL_PAYLOAD_BYTES: usize = 1 << 10;

/// A message between two servers after their handshake. It concerns one group or the whole server, or it holds heartbeats of
/// any number of groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerMessage {
    /// A message of the group's Raft instance. The receiver must know the sender's lineage first. Heartbeats and their replies
    /// are sent as this variant, and arrive as one of the next two.
    Raft(Message),
    /// Heartbeats of one or more groups that the sender leads.
    Heartbeats(Vec<HeartbeatRow>),
    /// The replies of one or more groups to heartbeats.
    HeartbeatReplies(Vec<HeartbeatReplyRow>),
    /// The heartbeat of the whole server, in place of those of quiescent groups.
    ServerHeartbeat(ServerHeartbeat),
    /// The sender has refused this later incarnation of the receiver's data directory.
    Newcomer(Incarnation),
    /// The answer to a [`PeerMessage::Newcomer`].
    Disproof {
        /// The incarnation that was named.
        newcomer: Incarnation,
        /// An incarnation under the directory's key that no history has. `None` if no copy of the directory began `newcomer`.
        disproof: Option<Incarnation>,
    },
    /// The lineage of the sender's group. Sent once on each connection, before any [`PeerMessage::Raft`] or snapshot of
    /// the group.
    Lineage(Lineage),
    /// The receiver's lineage differs: it belongs to another group with the same id. This is the sender's lineage. The
    /// receiver sends nothing more about this group.
    LineageRefused(Lineage),
    /// Asks whether the group is deleted. Only a server that has its tombstone answers.
    DeletionQuery,
    /// The group with this lineage is deleted. If the dialler says so, both ends forget the [`PeerMessage::Lineage`] that it has sent.
    /// The acceptor says so in answer to a message about the group: the dialler may have no address yet.
    Deleted(Lineage),
    /// A member tells another one with which arguments it was started, to bootstrap the group.
    Introduce {
        /// The digest of cluster id, group id, and the member list with addresses and metadata.
        digest: [u8; 32],
        /// The lineage, once the sender has synced the bootstrap entry.
        bootstrapped: Option<Lineage>,
    },
    /// Asks a member of the bootstrapped group for the bootstrap entry, byte for byte.
    BootstrapEntryRequest {
        /// The sender's digest. The receiver refuses another digest than its own. `None`: the sender joins the group,
        /// and knows no arguments.
        digest: Option<[u8; 32]>,
    },
    /// The bootstrap entry. The receiver checks it against its own arguments and identity.
    BootstrapEntry {
        /// The group's lineage, which a server that joins adopts.
        lineage: Lineage,
        /// The sender knows that a majority of the initial members has taken this entry.
        is_chosen: bool,
        /// The entry.
        entry: Entry,
    },
    /// The receiver cannot bootstrap or join this group with the arguments that it was started with.
    BootstrapRefused {
        /// What differs, and what to do. Cut after 1 KiB.
        reason: String,
    },
    /// A named server that has no leader asks for the place of its name, unless the group counts it.
    PlaceRequest {
        /// The lineage of its group. `None`: it lacks the group, and asks for the bootstrap entry, too.
        lineage: Option<Lineage>,
    },
    /// The answer to a [`PeerMessage::PlaceRequest`]: the group exists, and does not count the receiver.
    NotMember {
        /// The index of the committed configuration that says so.
        index: Index,
        /// The leader that the sender knows of, and its address.
        leader: Option<(ServerId, String)>,
        /// What the receiver waits for. Cut after 1 KiB.
        reason: String,
    },
    /// An initial member lacks the group. The bootstrap coordinator asks the others to promise its ballot; they answer with the one
    /// that they have promised.
    NamedBootstrap {
        /// The digest of cluster id, group id, initial members and group settings.
        digest: [u8; 32],
        /// The ballot.
        ballot: Ballot,
    },
    /// Begins a snapshot. Its chunks follow on the same connection (§7).
    SnapshotStart {
        /// The sender's term.
        term: Term,
        /// The leader's number for this transmission. It is never reused in the term. 0 if the snapshot answers a
        /// [`PeerMessage::RepairRequest`] or a [`PeerMessage::SnapshotRequest`]: then the sender need not lead.
        number: u64,
        /// The description of the snapshot.
        meta: SnapshotMeta,
        /// The bootstrap entry, which every snapshot keeps.
        bootstrap_entry: Entry,
    },
    /// One piece of the snapshot file. After an interruption, the leader continues from the last byte that the
    /// receiver reported.
    SnapshotChunk {
        /// The position of the snapshot to which the piece belongs.
        position: Position,
        /// The offset of the piece in the file, in bytes.
        offset: u64,
        /// CRC32C of `bytes`. Decoding verifies it.
        crc: u32,
        /// The piece.
        bytes: Bytes,
    },
    /// How much of a snapshot the receiver has. Sent on the receiver's own connection for messages.
    SnapshotProgress {
        /// The receiver's term.
        term: Term,
        /// The number from [`PeerMessage::SnapshotStart`].
        number: u64,
        /// The snapshot's position.
        position: Position,
        /// The file is written up to this byte. A new transmission continues here.
        written_bytes: u64,
        /// Whether the whole snapshot is installed durably.
        is_installed: bool,
    },
    /// The receiver refuses this snapshot.
    SnapshotRefused {
        /// The receiver's term.
        term: Term,
        /// The number from [`PeerMessage::SnapshotStart`].
        number: u64,
        /// The snapshot's position.
        position: Position,
        /// Why.
        reason: SnapshotRefusal,
    },
    /// The receiver has most of a snapshot in an older one, and wants only these parts for now. Sent before the first
    /// [`PeerMessage::SnapshotProgress`], and again when all of them have arrived. Without it, the whole file is sent.
    SnapshotWanted {
        /// The number from [`PeerMessage::SnapshotStart`].
        number: u64,
        /// Offsets in the file, ascending. May be empty.
        ranges: Vec<Range<u64>>,
    },
    /// A witness asks its leader for a snapshot, to shorten its log. Repeated until it has one.
    SnapshotRequest {
        /// The snapshot should include this entry.
        through: Index,
    },
    /// Proposals of the sender's host, for the leader of `term` to append. Sent once and never repeated.
    Forward {
        /// Identifies the request. The answer repeats it.
        request: ForwardId,
        /// The leader takes the proposals only if this is the last forward that it took from the sender.
        previous: Option<ForwardId>,
        /// The term that the receiver leads, as far as the sender knows. A leader of another term refuses the request.
        term: Term,
        /// The proposals, in order. Never empty.
        proposals: Vec<NewEntry>,
    },
    /// The answer to a [`PeerMessage::Forward`]. Sent on the leader's own connection, before the entries.
    ForwardReply {
        /// The request that is answered.
        request: ForwardId,
        /// The answer.
        answer: ForwardAnswer,
    },
    /// Asks the leader of `term` for the index that a linearizable read must cover (dissertation §6.4).
    ReadIndex {
        /// Identifies the request. The answer repeats it.
        request: ForwardId,
        /// The term that the receiver leads, as far as the sender knows.
        term: Term,
    },
    /// The answer to a [`PeerMessage::ReadIndex`].
    ReadIndexReply {
        /// The request that is answered.
        request: ForwardId,
        /// The index that the read must cover. `None` if the sender does not lead this term, or no longer does.
        index: Option<Index>,
    },
    /// The versions of the sender's state machine for this group, and the one at which it holds the group. It is valid for as long
    /// as the connection lasts. Without it, the sender has version 0.
    Versions {
        /// `None`: the sender does not run the group any more.
        range: Option<VersionRange>,
        /// See [`Program::version_limit`](crate::types::Program::version_limit).
        limit: Option<Version>,
    },
    /// Stands for a message of a group whose format the receiver does not know.
    FormatNeeded {
        /// That format.
        format: Format,
        /// The first release that knows it.
        release: String,
    },
    /// The frame that [`Format::TRIAL`] adds. It means nothing.
    Trial,
    /// A leader asks for the digest of the receiver's state at a digest request. Repeated until it is answered.
    DigestQuery {
        /// The index of the digest request.
        index: Index,
    },
    /// The digest of the sender's state at a digest request. Sent to the leader when it is known, and again when the
    /// leader asks. It is valid in any term: a server that takes a digest at an entry knows that the entry is
    /// committed.
    DigestReport {
        /// The index of the digest request.
        index: Index,
        /// The sender's incarnation number. A later incarnation can have another state.
        incarnation: u64,
        /// `None`: the sender has no digest for this entry and never will.
        digest: Option<StateDigest>,
    },
    /// Asks a member for entries that are damaged on the sender's disk. It is valid in any term. Repeated until they are
    /// repaired.
    RepairRequest {
        /// The first of them.
        from: Index,
        /// The last of them.
        through: Index,
        /// If the receiver has compacted the first one, it is to send its snapshot.
        wants_snapshot: bool,
    },
    /// The answer to a [`PeerMessage::RepairRequest`].
    RepairReply {
        /// The first entry of the request.
        from: Index,
        /// What the sender's log has from there on, without a gap, whatever its terms are; or why it has nothing.
        entries: Result<Vec<Entry>, NoCopy>,
    },
}

/// Why a server sends no copy of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NoCopy {
    /// Its log does not have the entry.
    Missing,
    /// Its own copy is damaged, or cannot be read.
    Damaged,
    /// Only its snapshot includes the entry.
    Compacted,
}

/// Why a snapshot is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SnapshotRefusal {
    /// The sender's term has passed.
    OldTerm,
    /// The receiver's log or snapshot already covers as much.
    Stale,
    /// A piece does not continue the file. Start again from [`PeerMessage::SnapshotProgress`].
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

/// The rows of entries to be sent. They encode to the same bytes as a `Vec<EntryRow>`, without being collected first.
struct Rows<'a>(&'a [Entry]);

impl Serialize for Rows<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(EntryRow::of))
    }
}

/// [`AppendOutcome`] on the wire.
#[derive(Serialize, Deserialize)]
enum Outcome {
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
            length: u32::try_from(entry.payload.len()).expect("an entry is shorter than 4 GiB"),
            crc: entry.payload_crc,
        }
    }

    /// Makes the entry, and verifies its payload.
    fn entry(self, kind: FrameKind, index: Index, payload: Bytes) -> Result<Entry, Violation> {
        let entry_kind = EntryKind::from_number(self.kind).ok_or(Violation::Value { kind, field: "entry kind" })?;
        let Self { term, log_time, last_revision, count, crc: payload_crc, .. } = self;
        let entry = Entry { index, term, log_time, last_revision, count, kind: entry_kind, payload_crc, payload };
        if entry.is_intact() { Ok(entry) } else { Err(Violation::EntryDamaged { index }) }
    }
}

/// An encoded message to be sent. It can be longer than a frame.
pub(super) struct Encoded {
    pub(super) kind: FrameKind,
    pub(super) draft: FrameDraft,
    pub(super) payloads: Vec<Bytes>,
}

impl PeerMessage {
    /// The kind of frame that carries it.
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
            Self::Deleted(_) => FrameKind::Deleted,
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
            Self::Trial => FrameKind::Trial,
            Self::DigestQuery { .. } => FrameKind::DigestQuery,
            Self::DigestReport { .. } => FrameKind::DigestReport,
            Self::RepairRequest { .. } => FrameKind::RepairRequest,
            Self::RepairReply { .. } => FrameKind::RepairReply,
        }
    }

    /// The first format in which it can be said.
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
    /// If the entries of an Append do not follow `previous` without a gap: then Raft is broken. Also for a single
    /// heartbeat or a reply to one, which are only sent as rows.
    pub(super) fn encode(&self) -> Encoded {
        let kind = self.kind();
        let encoded = |draft, payloads| Encoded { kind, draft, payloads };
        macro_rules! plain {
            ($($field:expr),*) => { encoded(FrameDraft::with(&($($field,)*), 64), Vec::new()) };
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
                        AppendOutcome::Matched { through } => Outcome::Matched { through },
                        AppendOutcome::Conflict { previous, hint, last } => Outcome::Conflict { previous, hint, last },
                    };
                    plain!(term, number, outcome)
                }
                Message::Heartbeat { .. } | Message::HeartbeatReply { .. } => {
                    panic!("heartbeats are only sent as rows")
                }
                Message::LogStart { term, number, ref start } => plain!(term, number, start),
                Message::TimeoutNow { term } => plain!(term),
                Message::Removed { index } => plain!(index),
            },
            Self::Heartbeats(rows) => encoded(FrameDraft::with(rows, 8 + 40 * rows.len()), Vec::new()),
            Self::HeartbeatReplies(rows) => encoded(FrameDraft::with(rows, 8 + 40 * rows.len()), Vec::new()),
            Self::ServerHeartbeat(heartbeat) => plain!(heartbeat),
            Self::Newcomer(newcomer) => plain!(newcomer),
            Self::Disproof { newcomer, disproof } => plain!(newcomer, disproof),
            Self::Lineage(lineage) | Self::LineageRefused(lineage) | Self::Deleted(lineage) => plain!(lineage),
            Self::DeletionQuery | Self::Trial => plain!(),
            Self::Versions { range, limit } => plain!(range, limit),
            Self::FormatNeeded { format, release } => plain!(format, cut(release)),
            Self::Introduce { digest, bootstrapped } => plain!(digest, bootstrapped),
            Self::BootstrapEntryRequest { digest } => plain!(digest),
            Self::BootstrapEntry { lineage, is_chosen, entry } => {
                let fields = (lineage, is_chosen, bootstrap_entry_row(entry));
                let payloads = gather(std::slice::from_ref(entry), |entry| &entry.payload);
                encoded(FrameDraft::with(&fields, 33 + ENTRY_ROW_BYTES), payloads)
            }
            Self::BootstrapRefused { reason } => plain!(cut(reason)),
            Self::NotMember { index, leader, reason } => plain!(index, leader, cut(reason)),
            Self::PlaceRequest { lineage } => plain!(lineage),
            Self::NamedBootstrap { digest, ballot } => plain!(digest, ballot),
            Self::SnapshotStart { term, number, meta, bootstrap_entry } => {
                let fields = (*term, *number, meta, bootstrap_entry_row(bootstrap_entry));
                let payloads = gather(std::slice::from_ref(bootstrap_entry), |entry| &entry.payload);
                encoded(FrameDraft::with(&fields, 512), payloads)
            }
            Self::SnapshotChunk { position, offset, crc, bytes } => {
                let payloads = if bytes.is_empty() { Vec::new() } else { vec![bytes.clone()] };
                encoded(FrameDraft::with(&(position, offset, crc), 32), payloads)
            }
            Self::SnapshotProgress { term, number, position, written_bytes, is_installed } => {
                plain!(term, number, position, written_bytes, is_installed)
            }
            Self::SnapshotRefused { term, number, position, reason } => plain!(term, number, position, reason),
            Self::SnapshotWanted { number, ranges } => plain!(number, ranges),
            Self::SnapshotRequest { through } => plain!(through),
            Self::Forward { request, previous, term, proposals } => {
                assert!(!proposals.is_empty(), "a forward holds at least one proposal");
                let rows: Vec<_> = proposals.iter().map(ForwardRow::of).collect();
                let draft = FrameDraft::with(&(request, previous, term, &rows), 49 + rows.len() * ForwardRow::BYTES);
                encoded(draft, gather(proposals, |proposed| &proposed.payload))
            }
            Self::ForwardReply { request, answer } => plain!(request, answer),
            Self::ReadIndex { request, term } => plain!(request, term),
            Self::ReadIndexReply { request, index } => plain!(request, index),
            Self::DigestQuery { index } => plain!(index),
            Self::DigestReport { index, incarnation, digest } => plain!(index, incarnation, digest),
            Self::RepairRequest { from, through, wants_snapshot } => plain!(from, through, wants_snapshot),
            Self::RepairReply { from, entries } => {
                let rows = entries.as_deref().map(Rows);
                let payloads = gather(entries.as_deref().unwrap_or_default(), |entry| &entry.payload);
                encoded(FrameDraft::with(&(from, rows), 64), payloads)
            }
        }
    }

    /// Decodes a message of `kind`, whose metadata is complete and undamaged, and verifies its payload.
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
                    Outcome::Matched { through } => AppendOutcome::Matched { through },
                    Outcome::Conflict { previous, hint, last } => AppendOutcome::Conflict { previous, hint, last },
                };
                Self::Raft(Message::AppendReply { term, number, outcome })
            }),
            FrameKind::LogStart => plain!(|term, number, start| Self::Raft(Message::LogStart { term, number, start })),
            FrameKind::Heartbeats => plain!(|rows| Self::Heartbeats(some_rows(kind, rows)?)),
            FrameKind::HeartbeatReplies => plain!(|rows| Self::HeartbeatReplies(some_rows(kind, rows)?)),
            FrameKind::TimeoutNow => plain!(|term| Self::Raft(Message::TimeoutNow { term })),
            FrameKind::Removed => plain!(|index| Self::Raft(Message::Removed { index })),
            FrameKind::ServerHeartbeat => plain!(|heartbeat| Self::ServerHeartbeat(heartbeat)),
            FrameKind::Newcomer => plain!(|newcomer| Self::Newcomer(newcomer)),
            FrameKind::Disproof => plain!(|newcomer, disproof| Self::Disproof { newcomer, disproof }),
            FrameKind::Lineage => plain!(|lineage| Self::Lineage(lineage)),
            FrameKind::LineageRefused => plain!(|lineage| Self::LineageRefused(lineage)),
            FrameKind::DeletionQuery => {
                check_length(kind, 0, &payload)?;
                read_metadata(kind, metadata).map(|()| Self::DeletionQuery)?
            }
            FrameKind::Deleted => plain!(|lineage| Self::Deleted(lineage)),
            FrameKind::Introduce => plain!(|digest, bootstrapped| Self::Introduce { digest, bootstrapped }),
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
            FrameKind::NamedBootstrap => plain!(|digest, ballot| Self::NamedBootstrap { digest, ballot }),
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
            FrameKind::Versions => plain!(|range, limit| Self::Versions { range, limit }),
            FrameKind::FormatNeeded => {
                plain!(|format, release| Self::FormatNeeded { format, release: received(release) })
            }
            FrameKind::Trial => {
                check_length(kind, 0, &payload)?;
                read_metadata(kind, metadata).map(|()| Self::Trial)?
            }
            FrameKind::DigestQuery => plain!(|index| Self::DigestQuery { index }),
            FrameKind::DigestReport => {
                plain!(|index, incarnation, digest| Self::DigestReport { index, incarnation, digest })
            }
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
            | FrameKind::Fragment => return Err(Violation::NotAllowed { kind }),
        })
    }
}

fn bootstrap_entry_row(entry: &Entry) -> EntryRow {
    assert_eq!(entry.index, FIRST_INDEX, "only the bootstrap entry is sent by itself");
    EntryRow::of(entry)
}

/// Returns the payloads in few pieces: large ones are shared, runs of small ones are copied together.
fn gather<T>(items: &[T], payload: impl Fn(&T) -> &Bytes) -> Vec<Bytes> {
    let is_small = |item: &T| payload(item).len() < SMALL_PAYLOAD_BYTES;
    let mut pieces = Vec::new();
    for run in items.chunk_by(|left, right| is_small(left) && is_small(right)) {
        let piece = match run {
            [one] => payload(one).clone(),
            many => {
                let mut together = Vec::with_capacity(many.iter().map(|item| payload(item).len()).sum());
                many.iter().for_each(|item| together.extend_from_slice(payload(item)));
                Bytes::from(together)
            }
        };
        if !piece.is_empty() {
            pieces.push(piece);
        }
    }
    pieces
}

/// Decodes the entries after `previous`. Cuts their payloads from `payload` without a copy, and verifies them.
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

fn some_rows<T>(kind: FrameKind, rows: Vec<T>) -> Result<Vec<T>, Violation> {
    if rows.is_empty() { Err(Violation::Value { kind, field: "number of groups" }) } else { Ok(rows) }
}

impl Encoded {
    /// The length of one frame that holds the whole message, in bytes.
    pub(super) fn frame_bytes(&self) -> usize {
        self.draft.head.len() + self.payloads.iter().map(Bytes::len).sum::<usize>()
    }

    /// Makes one frame of the whole message, which must fit.
    pub(super) fn into_frame(self, group: GroupId) -> Frame {
        self.draft.finish(self.kind, group, self.payloads)
    }
}

/// The Raft messages in a frame that this server sends, if it holds complete ones and nothing else: one message of one
/// group, or heartbeats of many.
pub fn raft_messages(frame: &Frame) -> Vec<(GroupId, Message)> {
    let Ok(Some(whole)) = FrameCutter::default().next(&mut frame.to_bytes(), MAX_FRAME_BYTES) else {
        return Vec::new();
    };
    match whole.kind.is_raft().then(|| PeerMessage::decode(whole.kind, &whole.metadata, whole.payload)) {
        Some(Ok(PeerMessage::Raft(message))) => vec![(whole.group, message)],
        Some(Ok(PeerMessage::Heartbeats(rows))) => rows.into_iter().map(HeartbeatRow::message).collect(),
        Some(Ok(PeerMessage::HeartbeatReplies(rows))) => rows.into_iter().map(HeartbeatReplyRow::message).collect(),
        _ => Vec::new(),
    }
}
