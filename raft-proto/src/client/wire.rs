//! The messages exchanged between a server and a client or operator. Fields and variants are encoded in declaration
//! order (docs/internals/client-protocol.md).
//!
//! ```text
//!     client                                 server
//!     "RAFT", Hello                    -->
//!                                      <--   Greeting
//!     Call 1, Call 2, ...              -->
//!                                      <--   Reply: the response to a call, in any order; a new View; or Busy
//! ```
//!
//! Each message is a *frame*: a `u32` length followed by one encoded value. A server's frames may end with additions.

use bytes::{Buf, Bytes};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::additions::{Additions, Extensible};
use super::operator::{OperatorAnswer, OperatorRequest};
use crate::apply::{Completion, Outcome};
use crate::codec;
use crate::types::{
    ClientName, Consistency, Entry, GroupId, Lineage, NotApplied, Revision, ServerId, SessionId, Term, Time, Unknown,
    Version, cut,
};

/// The first bytes sent on a connection. Neither a peer frame nor a TLS record can start with them.
pub const PREFACE: [u8; 4] = *b"RAFT";

/// The newest version of the client protocol, which is independent of the peer protocol's formats.
pub const VERSION: u16 = 3;
/// The oldest supported version, which is that of 1.0.0-rc.2. It lacks the additions (`additions.rs`), `Init`
/// and `Expedite`.
pub const OLDEST_VERSION: u16 = 2;

/// The maximum number of calls per connection whose responses have not been sent yet.
pub const MAX_CALLS: usize = 4096;
/// The maximum number of non-waiting queries among those calls.
pub const MAX_QUERIES: usize = 256;
/// The maximum number of waiting queries among those calls.
pub const MAX_WAITS: usize = 2048;

/// The maximum size of a [`Hello`], in bytes.
pub const MAX_HELLO_BYTES: usize = 1 << 10;
/// The maximum size of a [`Greeting`], in bytes. The largest possible view fits within this limit, whereas a TLS alert
/// misread as a length prefix exceeds it.
pub const MAX_GREETING_BYTES: usize = 128 << 10;
/// An upper bound on the size of a client's [`Call`] without its command or query, in bytes.
pub const MAX_CALL_HEADER_BYTES: usize = 64;
/// The maximum frame size, in bytes.
pub const MAX_FRAME_BYTES: usize = Entry::MAX_COMMAND_BYTES + (1 << 10);

/// The first frame sent by a client or operator. `versions` is at the same position in every protocol version, and the
/// remaining fields use the layout of the lowest version offered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The lowest and highest protocol versions that the sender supports.
    pub versions: (u16, u16),
    /// The name of the cluster.
    pub cluster: String,
    /// The sender's role.
    pub party: Party,
}

/// The role of the connecting party.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Party {
    /// A client of a group, which connects to the client port.
    Client {
        /// The group.
        group: GroupId,
        /// The client's name. If the client has both a name and a certificate, the names must match.
        name: Option<ClientName>,
        /// Whether the client has commands or a session, which helps it keep its connection slot while it is idle.
        writes: bool,
        /// Determines which clients it may evict if the member has no free slot.
        urgency: Urgency,
    },
    /// An operator, which connects to the peer port.
    Operator {
        /// The expected server, or `None` for any server at this address.
        server: Option<ServerId>,
    },
    /// A backup client, which connects to the peer port. It may only send requests that satisfy
    /// [`OperatorRequest::is_for_backup`].
    Backup {
        /// The expected server, or `None` for any server at this address.
        server: Option<ServerId>,
    },
}

/// The most urgent call for which a client needs a new connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Urgency {
    /// The client has no calls, has only waiting queries, or is being served by another member.
    CanWait,
    /// A query that does not wait.
    Query,
    /// A command.
    Command,
}

/// The first frame sent by a server. [`Greeting::Refused`] has the same layout in every protocol version.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Greeting {
    /// `server` accepts calls using this protocol `version`. Clients also receive a `view`.
    Welcome { version: u16, server: ServerId, view: Option<View> },
    /// The server rejects and closes the connection. If `is_final` is set, retries will fail until a setting changes.
    Refused { is_final: bool, text: String },
    /// The server closes the connection because the client's group has been deleted.
    Deleted,
    /// The server closes the connection because the client's name is revoked or its credentials do not cover the group.
    /// Other members are expected to do the same.
    Denied { text: String },
}

/// A member's view of its group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct View {
    /// The lineage of the group.
    pub lineage: Lineage,
    /// The revision at which the lineage started.
    pub first_revision: Revision,
    /// The leader.
    pub leader: Option<ServerId>,
    /// Whether the member is much slower than a peer, in which case its clients should move to the leader.
    pub is_slow: bool,
    /// The members whose client addresses are known, with those addresses.
    pub members: Vec<(ServerId, String)>,
    /// Where the group's data comes from, or `None` if the server is too old to say.
    #[serde(skip)]
    pub ancestry: Option<Ancestry>,
}

/// Identifies the bootstrap with which a group's history began. Recoveries and restores do not change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ancestry {
    /// The revision of the bootstrap entry, which is the time of that bootstrap.
    pub bootstrap_revision: Revision,
    /// Whether the group was bootstrapped from a backup, whose own ancestry is unknown.
    pub is_from_backup: bool,
}

/// A request together with an ID, which the response echoes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Call {
    /// Unique among the connection's pending calls.
    pub id: u64,
    /// The request.
    pub request: Request,
}

/// A request from a client or operator. `timeout_ms` is the time left until the caller gives up, or 0 for no limit.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Opens a session or resumes the given one. After the response, the session is attached to the connection.
    Session(Option<SessionId>),
    /// Proposes a command in the connection's session. See [`SessionKey`](crate::types::SessionKey) for the sequence
    /// numbers. Fails if the group's version is below `min_version`.
    Propose { sequence: u64, lowest_outstanding: u64, min_version: Version, timeout_ms: u64, command: Bytes },
    /// Queries the state machine, which may keep the query pending for `wait_ms`. Without a `request`, returns only the
    /// revision of a sufficiently fresh state.
    Query { consistency: Consistency, wait_ms: u64, timeout_ms: u64, request: Option<Bytes> },
    /// Cancels the query that has the same ID as this call, unless it has already run. The cancellation does not get
    /// a separate response.
    Cancel,
    /// Closes one of the client's sessions, which does not have to be attached to this connection.
    CloseSession(SessionId),
    /// An operator request concerning a group or the server.
    Operate { group: GroupId, request: OperatorRequest },
    /// Makes the connection's later commands and session requests urgent. It has no response, and needs version 3.
    Expedite,
}

/// A frame that a server sends after its greeting.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The call with this `id` has completed.
    Answer { id: u64, end: End },
    /// The leader, the members, their addresses or this member's speed have changed.
    View(View),
    /// The state machine is running a callback for this connection, or is working through the commands that its probe
    /// is waiting for. Sent about once per second.
    Busy,
}

/// The outcome of a call. It implies nothing about earlier attempts of the same command.
#[allow(missing_docs, reason = "each variant's documentation describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum End {
    /// The command was applied at `revision`, or the query was answered from the state at `revision`.
    Done { revision: Revision, term: Term, result: Bytes },
    /// The state machine rejected the command while applying it or, if `revision` is 0, while validating it beforehand.
    Rejected { revision: Revision, term: Term, code: i32, reason: Bytes },
    /// The call had no effect. It may succeed later or on another member.
    Retry(NotApplied),
    /// The call had no effect, and a retry would also fail.
    Failed(NotApplied),
    /// The call may or may not take effect.
    Unknown(Unknown),
    /// The session no longer exists or belongs to a different client name.
    SessionEnded,
    /// `session` is attached to the connection. It expires if it is not used for `expiry_ms`.
    Session { session: SessionId, expiry_ms: u64 },
    /// The command was applied, but its result is too large or, if `revision` is 0, is no longer retained.
    ResultLost { revision: Revision, term: Term },
    /// The response to an operator request.
    Operated(Box<OperatorAnswer>),
}

impl From<NotApplied> for End {
    fn from(mut reason: NotApplied) -> Self {
        if let Some(text) = reason.text_mut() {
            text.truncate(cut(text).len());
        }

        match reason {
            // Another member may serve the call.
            NotApplied::Closed | NotApplied::Stopped | NotApplied::Removed => Self::Retry(reason),
            // The call's wait time has expired.
            NotApplied::Aborted(_) => Self::Failed(reason),
            // An upgrade may take days, and retrying would block all later commands.
            NotApplied::VersionTooLow { .. } => Self::Failed(reason),
            _ if reason.is_retriable() => Self::Retry(reason),
            _ => Self::Failed(reason),
        }
    }
}

impl From<Completion> for End {
    fn from(Completion { outcome, revision, term, result, .. }: Completion) -> Self {
        match outcome {
            Outcome::Rejected { rejection_code: code } => Self::Rejected { revision, term, code, reason: result },
            Outcome::ResultTooLarge | Outcome::ReplyForgotten => Self::ResultLost { revision, term },
            Outcome::NotApplied(reason) => reason.into(),
            Outcome::Unknown(Unknown::SessionExpired) => Self::SessionEnded,
            Outcome::Unknown(reason) => Self::Unknown(reason),
            _ => Self::Done { revision, term, result },
        }
    }
}

/// A protocol violation by the remote side, which ends the connection.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Violation {
    /// A frame exceeds the size limit that currently applies.
    #[error("a frame of {bytes} bytes exceeds the limit of {limit}")]
    TooLong {
        /// The frame size, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// A frame cannot be decoded.
    #[error("cannot decode a frame: {0}")]
    Malformed(#[from] codec::CodecError),
    /// A frame violates the described rule.
    #[error("{0}")]
    Rule(&'static str),
}

/// Returns the time left until `deadline` as a call specifies it: rounded up to at least 1 ms, or 0 if there is no
/// deadline.
pub(super) fn timeout_ms(now: Time, deadline: Time) -> u64 {
    if deadline == Time::NEVER { 0 } else { deadline.0.saturating_sub(now.0).div_ceil(1_000_000).max(1) }
}

/// Encodes `value` as a frame and appends it to `bytes`.
pub fn write_frame(value: &impl Serialize, bytes: &mut Vec<u8>) {
    let start = bytes.len();
    bytes.extend_from_slice(&[0; 4]);
    codec::encode_into(value, bytes);
    let length = u32::try_from(bytes.len() - start - 4).expect("calls and responses are limited to less than 4 GiB");
    bytes[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Like [`write_frame`], for a server's frame on a connection with this protocol version.
pub(crate) fn write_from_server(mut value: impl Extensible, version: u16, bytes: &mut Vec<u8>) {
    match Additions::of(&mut value) {
        additions if version == OLDEST_VERSION || additions.is_empty() => write_frame(&value, bytes),
        additions => write_frame(&(value, additions), bytes),
    }
}

/// Decodes a frame from a server.
///
/// # Errors
/// Returns an error if the frame is not a valid encoding of `T`, with or without additions.
pub(super) fn read_from_server<T: Extensible>(frame: &[u8]) -> Result<T, Violation> {
    let (mut value, rest) = codec::decode_first(frame)?;
    if !rest.is_empty() {
        codec::decode::<Additions>(rest)?.add_to(&mut value);
    }
    Ok(value)
}

/// Decodes a frame. [`FrameSplitter`] has already checked its length.
///
/// # Errors
/// Returns an error if the frame is not a valid encoding of `T`.
pub fn read_frame<T: DeserializeOwned>(frame: &[u8]) -> Result<T, Violation> {
    Ok(codec::decode_own(frame)?)
}

/// Splits a byte stream into frames. Memory use grows with the bytes actually received rather than with the announced
/// frame length.
#[derive(Debug, Default)]
pub struct FrameSplitter {
    /// The received part of an incomplete frame, including its length prefix.
    partial: Vec<u8>,
    /// The number of upcoming bytes to discard.
    skipped: usize,
}

impl FrameSplitter {
    /// Consumes the next frame from the front of `input`. Returns `None` if all input was consumed and more is needed.
    ///
    /// # Errors
    /// Returns an error if the frame is larger than `limit` bytes.
    pub fn next(&mut self, input: &mut Bytes, limit: usize) -> Result<Option<Bytes>, Violation> {
        let dropped = self.skipped.min(input.len());
        self.skipped -= dropped;
        input.advance(dropped);

        if self.partial.is_empty()
            && let Some(length) = length_in(input).filter(|length| *length <= limit && 4 + length <= input.len())
        {
            input.advance(4);
            return Ok(Some(input.split_to(length)));
        }

        self.fill(input, 4);
        let Some(bytes) = length_in(&self.partial) else { return Ok(None) };
        if bytes > limit {
            return Err(Violation::TooLong { bytes, limit });
        }

        self.fill(input, 4 + bytes);
        Ok((self.partial.len() == 4 + bytes).then(|| Bytes::from(std::mem::take(&mut self.partial)).slice(4..)))
    }

    fn fill(&mut self, input: &mut Bytes, length: usize) {
        let count = length.saturating_sub(self.partial.len()).min(input.len());
        if self.partial.capacity() < self.partial.len() + count {
            self.partial.reserve_exact(count.max(self.partial.len()).min(length - self.partial.len()));
        }
        self.partial.extend_from_slice(&input.split_to(count));
    }

    /// Returns whether a frame has been partially received.
    pub fn is_inside_frame(&self) -> bool {
        !self.partial.is_empty() || self.skipped > 0
    }

    /// Returns the memory allocated for the partially received frame, in bytes. It is at most twice what has arrived.
    pub fn buffered_bytes(&self) -> usize {
        self.partial.capacity()
    }

    /// Returns the length and ID of the partially received call, if both have arrived.
    pub fn unfinished_call(&self) -> Option<(usize, u64)> {
        Some((length_in(&self.partial)?, u64::from_le_bytes(*self.partial.get(4..)?.first_chunk()?)))
    }

    /// Discards the partially received frame, including the bytes that have yet to arrive.
    pub fn skip(&mut self) {
        self.skipped = length_in(&self.partial).map_or(0, |length| 4 + length - self.partial.len());
        self.partial = Vec::new();
    }
}

fn length_in(bytes: &[u8]) -> Option<usize> {
    bytes.first_chunk().map(|length| u32::from_le_bytes(*length) as usize)
}
