//! What a client or an operator and a server say to each other. Fields and variants are on the wire in this order
//! (docs/reference/client-protocol.md).
//!
//! ```text
//!     client                                 server
//!     "RAFT", Hello                    -->
//!                                      <--   Greeting
//!     Call 1, Call 2, ...              -->
//!                                      <--   Reply: the answer to a call, in any order; or a new View
//! ```
//!
//! Each of these is a *frame*: a length as `u32`, and one encoded value.

use bytes::{Buf, Bytes};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::operator::{OperatorAnswer, OperatorRequest};
use crate::apply::{Completion, Outcome};
use crate::codec;
use crate::types::{
    ClientName, Consistency, Entry, GroupId, Lineage, NotApplied, Revision, ServerId, SessionId, Term, Unknown,
    Version, cut,
};

/// The first bytes of a connection. No frame of a server and no record of TLS begins like them.
pub const PREFACE: [u8; 4] = *b"RAFT";

/// The version of this protocol. It is apart from that between servers.
pub const VERSION: u16 = 1;

/// The most calls of one connection whose answers are not sent yet.
pub const MAX_CALLS: usize = 4096;
/// The most queries among them that may not wait.
pub const MAX_QUERIES: usize = 256;
/// The most queries among them that may wait.
pub const MAX_WAITS: usize = 2048;

/// The longest [`Hello`], in bytes.
pub const MAX_HELLO_BYTES: usize = 1 << 10;
/// The longest [`Greeting`], in bytes. A view of the most members with the longest addresses has less, and an alert of TLS reads as more.
pub const MAX_GREETING_BYTES: usize = 128 << 10;
/// The longest frame, in bytes.
pub const MAX_FRAME_BYTES: usize = Entry::LONGEST_COMMAND_BYTES + (1 << 10);

/// The first frame of a client or an operator. The versions have this place in all versions, and the rest has the layout of the
/// lowest one that it offers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The lowest and the highest version that it speaks.
    pub versions: (u16, u16),
    /// The name of the cluster.
    pub cluster: String,
    /// What it is.
    pub party: Party,
}

/// Which kind of program dials.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Party {
    /// A client of a group, at the port of clients.
    Client {
        /// The group.
        group: GroupId,
        /// Its name. It must be that of its certificate, if it has both.
        name: Option<ClientName>,
        /// It has commands or a session. Then it gets a place before clients that only query.
        writes: bool,
    },
    /// An operator, at the port of the servers.
    Operator {
        /// The server that it wants; `None`: any at this address.
        server: Option<ServerId>,
    },
    /// The same, to take a backup. It may only ask what [`OperatorRequest::is_for_backup`].
    Backup {
        /// The server that it wants; `None`: any at this address.
        server: Option<ServerId>,
    },
}

/// The first frame of a server. [`Greeting::Refused`] has this layout in all versions.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Greeting {
    /// This `server` takes calls, in this `version`. A client gets a `view`.
    Welcome { version: u16, server: ServerId, view: Option<View> },
    /// The server closes the connection. `is_final`: it will do so again, until a setting changes.
    Refused { is_final: bool, text: String },
    /// The server closes the connection, because the client's group is deleted.
    Deleted,
}

/// What a member knows of its group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct View {
    /// The lineage of the group.
    pub lineage: Lineage,
    /// The revision at which it began.
    pub first_revision: Revision,
    /// The leader.
    pub leader: Option<ServerId>,
    /// The members whose addresses for clients are known, with these.
    pub members: Vec<(ServerId, String)>,
}

/// A request under a number, which its answer repeats.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Call {
    /// No other open call of the connection has it.
    pub id: u64,
    /// What it asks for.
    pub request: Request,
}

/// What a client or an operator asks for.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Opens a session, or continues this one. After the answer, it is the session of the connection.
    Session(Option<SessionId>),
    /// Proposes a command in the session of the connection. The numbers are those of a
    /// [`SessionKey`](crate::types::SessionKey). It fails if the group is below its `least_version`.
    Propose { sequence: u64, lowest_outstanding: u64, least_version: Version, command: Bytes },
    /// Asks the state machine, which may leave the query open for `wait_ms`. Without a `request`, only the revision of a
    /// state that is fresh enough is asked for.
    Query { consistency: Consistency, wait_ms: u64, request: Option<Bytes> },
    /// Ends the query with the id of this call, if it waits. There is no other answer.
    Cancel,
    /// Ends the session of the connection.
    CloseSession,
    /// A request of an operator, about a group or about the server.
    Operate { group: GroupId, request: OperatorRequest },
}

/// A frame of a server after its greeting.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The call with this `id` has ended.
    Answer { id: u64, end: End },
    /// The leader, the members or their addresses have changed.
    View(View),
}

/// How a call ended. That says nothing about earlier attempts of the same command.
#[allow(missing_docs, reason = "the text of each variant describes its fields")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum End {
    /// The command is applied with this `revision`, or the state at this `revision` has answered the query.
    Done { revision: Revision, term: Term, result: Bytes },
    /// The state machine rejected the command: when it applied it, or, if `revision` is 0, in its check before.
    Rejected { revision: Revision, term: Term, code: i32, reason: Bytes },
    /// The call had no effect. It may succeed later, or at another member.
    Retry(NotApplied),
    /// The call had no effect, and another attempt would fail, too.
    Failed(NotApplied),
    /// The call may have an effect, or not.
    Unknown(Unknown),
    /// The session has ended, or belongs to another name.
    SessionEnded,
    /// The connection has this `session`, which expires when it is not used for `expiry_ms`.
    Session { session: SessionId, expiry_ms: u64 },
    /// The command is applied. Its result is too long, or, if `revision` is 0, is not kept any more.
    ResultLost { revision: Revision, term: Term },
    /// What an operator gets.
    Operated(Box<OperatorAnswer>),
}

impl From<NotApplied> for End {
    fn from(mut reason: NotApplied) -> Self {
        reason.text_mut().into_iter().for_each(|text| text.truncate(cut(text).len()));
        match reason {
            // Another member may serve the call.
            NotApplied::Closed | NotApplied::Stopped | NotApplied::Removed => Self::Retry(reason),
            // The call has used up its wait.
            NotApplied::DeadlineExceeded(_) => Self::Failed(reason),
            // An upgrade may take days, and later commands would wait behind this one.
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

/// How the other side broke the protocol. The connection is over.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Violation {
    /// A frame is longer than any may be here.
    #[error("a frame has {bytes} bytes, and the limit is {limit}")]
    TooLong {
        /// Its length.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// A frame cannot be read.
    #[error("a frame cannot be read: {0}")]
    Malformed(#[from] codec::CodecError),
    /// A frame breaks this rule.
    #[error("{0}")]
    Rule(&'static str),
}

/// Appends the frame of a value.
pub fn write_frame(value: &impl Serialize, bytes: &mut Vec<u8>) {
    let start = bytes.len();
    bytes.extend_from_slice(&[0; 4]);
    codec::encode_into(value, bytes);
    let length = u32::try_from(bytes.len() - start - 4).expect("calls and answers have lower limits");
    bytes[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Decodes a frame. Its length was checked when it was cut.
///
/// # Errors
/// It is not such a value.
pub fn read_frame<T: DeserializeOwned>(frame: &[u8]) -> Result<T, Violation> {
    Ok(codec::decode_own(frame)?)
}

/// Cuts a stream into frames. Its memory grows with the bytes that arrive, and not with the length that they announce.
#[derive(Debug, Default)]
pub struct Cutter {
    /// The first bytes of a frame, with its length.
    partial: Vec<u8>,
    /// So many bytes of the stream are dropped.
    skipped: usize,
}

impl Cutter {
    /// Takes the next frame, of at most `limit` bytes, from the front of `input`. `None`: all of it was taken, and more is
    /// needed.
    ///
    /// # Errors
    /// The frame is longer.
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

    /// Whether a frame is incomplete.
    pub fn is_inside_frame(&self) -> bool {
        !self.partial.is_empty() || self.skipped > 0
    }

    /// The length and the id of the call that is incomplete, if they have arrived.
    pub fn unfinished_call(&self) -> Option<(usize, u64)> {
        Some((length_in(&self.partial)?, u64::from_le_bytes(*self.partial.get(4..)?.first_chunk()?)))
    }

    /// Drops the frame that is incomplete, and the rest of it when that arrives.
    pub fn skip(&mut self) {
        self.skipped = length_in(&self.partial).map_or(0, |length| 4 + length - self.partial.len());
        self.partial = Vec::new();
    }
}

fn length_in(bytes: &[u8]) -> Option<usize> {
    bytes.first_chunk().map(|length| u32::from_le_bytes(*length) as usize)
}
