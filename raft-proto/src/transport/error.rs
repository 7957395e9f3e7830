//! What a peer can do wrong on a connection. Each violation closes the connection and does nothing more: it touches no
//! term, no log and no other peer.

use super::kind::FrameKind;
use crate::codec::CodecError;
use crate::types::{GroupId, Index};

/// Why a connection is closed at once: garbage, damage on the way, or a peer that breaks a rule. The remedy is a new
/// connection.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Violation {
    /// The first bytes are not those of a frame: the peer is another program, or the port is wrong.
    #[error("{}", not_a_frame(.found))]
    NotAFrame {
        /// The first three bytes.
        found: [u8; 3],
    },
    /// This program does not know the layout of the frame.
    #[error("frame layout {version} is unknown")]
    FrameVersion {
        /// The layout's number.
        version: u8,
    },
    /// No protocol version known here has this kind of frame.
    #[error("frame kind {kind:#04x} is unknown")]
    UnknownKind {
        /// The kind's number.
        kind: u8,
    },
    /// Bits that must be zero are not.
    #[error("reserved bits of a frame header are set")]
    ReservedBits,
    /// A frame is longer than allowed here. No memory was allocated for it.
    #[error("a frame of {bytes} bytes is longer than the {limit} allowed here")]
    FrameTooLong {
        /// The length that the header names, in bytes.
        bytes: u64,
        /// The limit, in bytes.
        limit: usize,
    },
    /// The header or the metadata was damaged on the way.
    #[error("the header or metadata of a {kind:?} frame was damaged on the way (CRC32C)")]
    HeadDamaged {
        /// The kind that the header names. The damage may have changed it.
        kind: FrameKind,
    },
    /// The metadata cannot be decoded as that of its kind.
    #[error("the metadata of a {kind:?} message: {error}")]
    Metadata {
        /// The kind of the message.
        kind: FrameKind,
        /// Why it cannot be decoded.
        #[source]
        error: CodecError,
    },
    /// The Confirm answers the challenge of another connection. An attacker has recorded that connection, and sends its bytes
    /// again.
    #[error("the handshake is a recording of another connection")]
    Replayed,
    /// A field has a value that its kind does not allow.
    #[error("a {kind:?} message with an impossible {field}")]
    Value {
        /// The kind of the message.
        kind: FrameKind,
        /// The field.
        field: &'static str,
    },
    /// The payload does not have the length that the metadata names.
    #[error("the payload of a {kind:?} message has {found} bytes where its metadata names {named}")]
    PayloadLength {
        /// The kind of the message.
        kind: FrameKind,
        /// The length that the metadata names, in bytes.
        named: u64,
        /// The real length, in bytes.
        found: usize,
    },
    /// An entry's payload was damaged between the leader that made it and here.
    #[error("the payload of entry {index} is not the one that its leader made (CRC32C)")]
    EntryDamaged {
        /// The entry's index.
        index: Index,
    },
    /// A piece of a snapshot or of a fragmented message was damaged on the way.
    #[error("the payload of a {kind:?} message was damaged on the way (CRC32C)")]
    PieceDamaged {
        /// The kind of the message.
        kind: FrameKind,
    },
    /// A fragment does not continue the open message of this connection.
    #[error("a fragment does not fit: {detail}")]
    Fragment {
        /// Why it does not fit.
        detail: &'static str,
    },
    /// A fragmented message is longer than any server sends. No memory was allocated for it.
    #[error("a message of {bytes} bytes is longer than the {limit} allowed")]
    MessageTooLong {
        /// The length that the first fragment names, in bytes.
        bytes: u64,
        /// The limit, in bytes.
        limit: usize,
    },
    /// There is no memory for the bytes that the peer sends.
    #[error("no memory for {bytes} bytes from a peer")]
    NoMemory {
        /// How many bytes could not be allocated.
        bytes: usize,
    },
    /// A kind of message that is not allowed at this point, on a connection of this purpose, or from this side.
    #[error("a {kind:?} message is not allowed here")]
    NotAllowed {
        /// The kind of the message.
        kind: FrameKind,
    },
    /// A message of a group came before the group's lineage on this connection.
    #[error("a {kind:?} message of group {group} came before the group's lineage")]
    NoLineage {
        /// The group.
        group: GroupId,
        /// The kind of the message.
        kind: FrameKind,
    },
    /// A group's lineage came a second time on one connection.
    #[error("the lineage of group {group} came twice")]
    LineageTwice {
        /// The group.
        group: GroupId,
    },
    /// One connection names the lineages of too many groups.
    #[error("lineages of more than {limit} groups on one connection")]
    TooManyGroups {
        /// The limit.
        limit: usize,
    },
    /// The handshake did not end in time.
    #[error("the handshake did not end in time")]
    HandshakeTooSlow,
    /// A frame, a message or the sending of bytes began, and made no progress for too long.
    #[error("the peer stalled in the middle of a frame or message")]
    Stalled,
}

/// A TLS record begins with its type and 3 (RFC 8446, section 5.1).
fn not_a_frame(found: &[u8; 3]) -> String {
    match found {
        [21 | 22, 3, _] => {
            "the peer speaks TLS, and this side does not: give it the secret or the certificates of its cluster, \
                            too"
            .into()
        }
        _ => format!("not a frame of this protocol: it begins with {found:02x?}"),
    }
}
