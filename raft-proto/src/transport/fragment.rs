//! Fragmentation. A message that does not fit in one frame is split across several, and smaller messages can be
//! interleaved with them.
//!
//! A connection has at most one fragmented message in progress, and its fragments arrive in order. An incomplete
//! message is discarded when its connection closes. The receiver allocates memory in proportion to the bytes actually
//! received, never to the length that the sender declares.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::Violation;
use super::frame::{Frame, FrameDraft, HEADER_BYTES, MAX_FRAME_BYTES, Payloads, ReceivedFrame, read_metadata};
use super::kind::FrameKind;
use super::message::Encoded;
use crate::types::GroupId;

/// Fragment metadata. A fragment's payload is a piece of the original message's concatenated metadata and payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct FragmentHead {
    /// The message number. Each connection numbers its fragmented messages from 0.
    message: u64,
    /// The kind of the message.
    kind: u8,
    /// The length of the message's metadata in bytes.
    metadata_length: u32,
    /// The length of the message's metadata and payload in bytes.
    message_length: u32,
    /// The offset of this piece in the message.
    offset: u32,
    /// CRC32C of this piece.
    crc: u32,
}

/// The length of an encoded [`FragmentHead`] in bytes.
const FRAGMENT_HEAD_BYTES: usize = 25;

/// Maximum number of message bytes per fragment.
const PIECE_BYTES: usize = MAX_FRAME_BYTES - HEADER_BYTES - FRAGMENT_HEAD_BYTES;

/// Splits a message into fragments, one at a time.
pub(super) struct Fragmenter {
    group: GroupId,
    next: FragmentHead,
    rest: VecDeque<Bytes>,
}

impl Fragmenter {
    /// Prepares to split `encoded`. `message` is its number among the connection's fragmented messages.
    ///
    /// # Panics
    /// If the message is 4 GiB or larger. The settings do not allow entries of that size.
    pub(super) fn new(encoded: Encoded, group: GroupId, message: u64) -> Self {
        let metadata_length = encoded.draft.metadata_length();
        let message_length = encoded.frame_bytes() - HEADER_BYTES;
        let metadata = Bytes::from(encoded.draft.head).slice(HEADER_BYTES..);
        let next = FragmentHead {
            message,
            kind: encoded.kind as u8,
            metadata_length: u32::try_from(metadata_length).expect("metadata is part of the message"),
            message_length: u32::try_from(message_length).expect("a message is smaller than 4 GiB"),
            offset: 0,
            crc: 0,
        };
        let rest = std::iter::once(metadata).chain(encoded.payloads).filter(|piece| !piece.is_empty()).collect();
        Self { group, next, rest }
    }

    /// How many bytes of the message are left.
    pub(super) fn remaining_bytes(&self) -> usize {
        (self.next.message_length - self.next.offset) as usize
    }

    /// Returns the next fragment, or `None` after the last one.
    pub(super) fn next_frame(&mut self) -> Option<Frame> {
        let mut missing = self.remaining_bytes().min(PIECE_BYTES);
        if missing == 0 {
            return None;
        }

        let length = missing;
        let mut payloads = Payloads::new();
        let mut crc = 0;
        while missing > 0 {
            let piece = self.rest.front_mut().expect("the pieces add up to the message length");
            let taken = piece.split_to(missing.min(piece.len()));
            if piece.is_empty() {
                self.rest.pop_front();
            }
            missing -= taken.len();
            crc = crc32c::crc32c_append(crc, &taken);
            payloads.push(taken);
        }

        let draft = FrameDraft::with(&FragmentHead { crc, ..self.next }, FRAGMENT_HEAD_BYTES);
        self.next.offset += length as u32;
        Some(draft.finish(FrameKind::Fragment, self.group, payloads))
    }
}

/// Reassembles fragments, one message at a time.
pub(super) struct Reassembly {
    /// Maximum message size, in bytes.
    limit: usize,
    /// How many messages were completed.
    finished: u64,
    open: Option<PartialMessage>,
}

struct PartialMessage {
    group: GroupId,
    /// The metadata of the first fragment, with the offset that the next fragment must have.
    head: FragmentHead,
    bytes: Vec<u8>,
}

impl Reassembly {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, finished: 0, open: None }
    }

    /// Whether a message has been partially received.
    pub(super) fn is_inside_message(&self) -> bool {
        self.open.is_some()
    }

    /// Returns the memory held for the partial message, in bytes.
    pub(super) fn held_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, |open| open.bytes.capacity())
    }

    /// Adds a fragment. Returns the complete message if this was its last fragment.
    pub(super) fn receive(&mut self, fragment: ReceivedFrame) -> Result<Option<ReceivedFrame>, Violation> {
        let (group, piece) = (fragment.group, &fragment.payload);
        let head: FragmentHead = read_metadata(FrameKind::Fragment, &fragment.metadata)?;
        if piece.is_empty() {
            return Err(Violation::Fragment { detail: "it is empty" });
        }
        if crc32c::crc32c(piece) != head.crc {
            return Err(Violation::PieceDamaged { kind: FrameKind::Fragment });
        }

        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.begin(group, head)?,
        };
        if open.group != group || (FragmentHead { crc: open.head.crc, ..head }) != open.head {
            return Err(Violation::Fragment { detail: "it belongs to another message or is out of order" });
        }
        if piece.len() > (head.message_length - head.offset) as usize {
            return Err(Violation::Fragment { detail: "it extends past the end of its message" });
        }

        reserve(&mut open.bytes, piece.len(), head.message_length as usize)?;
        open.bytes.extend_from_slice(piece);
        open.head.offset = open.bytes.len() as u32;
        if open.head.offset < head.message_length {
            self.open = Some(open);
            return Ok(None);
        }

        self.finished += 1;
        let kind = FrameKind::from_number(head.kind).ok_or(Violation::UnknownKind { kind: head.kind })?;
        let mut metadata = Bytes::from(open.bytes);
        let payload = metadata.split_off(head.metadata_length as usize);
        Ok(Some(ReceivedFrame { kind, group, metadata, payload }))
    }

    /// Starts a new message after checking that `head` is the expected first fragment and that its declared lengths are
    /// within the limits.
    fn begin(&self, group: GroupId, head: FragmentHead) -> Result<PartialMessage, Violation> {
        if head.message != self.finished || head.offset != 0 {
            return Err(Violation::Fragment { detail: "it is not the first fragment of the next message" });
        }
        if head.message_length as usize > self.limit {
            return Err(Violation::MessageTooLong { bytes: head.message_length.into(), limit: self.limit });
        }
        if head.metadata_length > head.message_length {
            return Err(Violation::Fragment { detail: "its metadata is longer than its message" });
        }
        FrameKind::from_number(head.kind).ok_or(Violation::UnknownKind { kind: head.kind })?;
        Ok(PartialMessage { group, head, bytes: Vec::new() })
    }
}

/// Reserves room for `more` bytes. The allocation never exceeds twice the bytes received, or `message_length`.
fn reserve(bytes: &mut Vec<u8>, more: usize, message_length: usize) -> Result<(), Violation> {
    if bytes.capacity() - bytes.len() >= more {
        return Ok(());
    }
    let wanted = (bytes.len() + more).max(2 * bytes.len()).min(message_length) - bytes.len();
    bytes.try_reserve_exact(wanted).map_err(|_| Violation::NoMemory { bytes: wanted })
}
