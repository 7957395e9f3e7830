//! Frames, the basic unit of the wire protocol. A frame consists of a fixed-size header, metadata, and a raw payload.
//!
//! One CRC32C protects the header and metadata, and CRCs inside the metadata protect the payload. This module defines
//! the layout (docs/internals/wire-format.md) and splits a byte stream into frames of bounded size. It does not
//! interpret the frame kinds.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use smallvec::SmallVec;

use super::error::Violation;
use super::kind::FrameKind;
use crate::codec;
use crate::types::GroupId;

/// Maximum frame size in bytes, including header, metadata and payload. It is small so that a single frame never delays
/// a heartbeat for long.
pub const MAX_FRAME_BYTES: usize = 128 << 10;

/// The length of a frame's header in bytes.
pub const HEADER_BYTES: usize = 28;

/// The first three bytes of every frame.
const MAGIC: [u8; 3] = *b"rft";

/// The header layout version, stored in the fourth byte of every frame. It is distinct from the protocol version, which
/// is negotiated during the handshake.
const LAYOUT: u8 = 1;

/// The offset of the CRC in the header. It covers the bytes before it and the metadata.
pub(super) const CRC_OFFSET: usize = 24;

/// Received payloads smaller than this are copied into a separate allocation. Their entries may be cached, and must not
/// pin a receive buffer more than four times their size.
const SHARE_FROM_BYTES: usize = 64 << 10;

/// One encoded frame of at most [`MAX_FRAME_BYTES`]. Cheap to clone: the bytes are shared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    /// Header and metadata.
    pub head: Bytes,
    /// The payload, in order. Entries are never copied through a serializer.
    pub payloads: Payloads,
}

/// The pieces of a payload. There is rarely more than one.
pub(super) type Payloads = SmallVec<[Bytes; 1]>;

impl From<Bytes> for Frame {
    /// Wraps bytes that are sent as they are.
    fn from(head: Bytes) -> Self {
        Self { head, payloads: Payloads::new() }
    }
}

impl Frame {
    /// Returns the encoded size in bytes.
    #[allow(clippy::len_without_is_empty, reason = "a frame is never empty: it has a header")]
    pub fn len(&self) -> usize {
        self.head.len() + self.payloads.iter().map(Bytes::len).sum::<usize>()
    }

    /// Returns the frame kind from the header.
    pub fn kind(&self) -> Option<FrameKind> {
        let header = Header::parse(self.head.get(..HEADER_BYTES)?, MAX_FRAME_BYTES);
        header.ok().map(|header| header.kind)
    }

    /// Returns the encoded bytes in order, as a small number of contiguous buffers.
    pub fn pieces(&self) -> impl Iterator<Item = &Bytes> + '_ {
        std::iter::once(&self.head).chain(&self.payloads)
    }

    /// Returns the encoded bytes as a single buffer. This copies the data unless there is no payload.
    pub fn to_bytes(&self) -> Bytes {
        if self.payloads.is_empty() {
            return self.head.clone();
        }
        let mut bytes = Vec::with_capacity(self.len());
        for piece in self.pieces() {
            bytes.extend_from_slice(piece);
        }
        Bytes::from(bytes)
    }
}

/// An outgoing frame whose header has not been filled in yet. The metadata is encoded after space reserved for the
/// header, so both share one allocation and nothing has to be moved.
pub(super) struct FrameDraft {
    /// Space for the header, then the metadata.
    pub(super) head: Vec<u8>,
}

impl FrameDraft {
    /// Encodes the metadata. `capacity_bytes` is an estimate of its length. An exact one saves an allocation.
    pub(super) fn with<T: Serialize>(metadata: &T, capacity_bytes: usize) -> Self {
        let mut head = Vec::with_capacity(HEADER_BYTES + capacity_bytes);
        head.resize(HEADER_BYTES, 0);
        codec::encode_into(metadata, &mut head);
        Self { head }
    }

    pub(super) fn metadata_length(&self) -> usize {
        self.head.len() - HEADER_BYTES
    }

    /// Completes the header.
    ///
    /// # Panics
    /// If the frame exceeds [`MAX_FRAME_BYTES`]. The caller must fragment such a message.
    pub(super) fn finish(self, kind: FrameKind, group: GroupId, payloads: Payloads) -> Frame {
        let Self { mut head } = self;
        let payload_length: usize = payloads.iter().map(Bytes::len).sum();
        assert!(head.len() + payload_length <= MAX_FRAME_BYTES, "a frame holds at most {MAX_FRAME_BYTES} bytes");

        let header = Header {
            kind,
            group,
            metadata_length: (head.len() - HEADER_BYTES) as u32,
            payload_length: payload_length as u32,
        };
        head[..CRC_OFFSET].copy_from_slice(&header.encode());
        let crc = header_crc(&head);
        head[CRC_OFFSET..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        Frame { head: Bytes::from(head), payloads }
    }
}

/// CRC32C of the header without its CRC field, and of the metadata.
pub(super) fn header_crc(head: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&head[..CRC_OFFSET]), &head[HEADER_BYTES..])
}

/// The fixed part of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Header {
    kind: FrameKind,
    group: GroupId,
    metadata_length: u32,
    payload_length: u32,
}

impl Header {
    fn encode(self) -> [u8; CRC_OFFSET] {
        let mut bytes = [0; CRC_OFFSET];
        bytes[..3].copy_from_slice(&MAGIC);
        bytes[3] = LAYOUT;
        bytes[4] = self.kind as u8;
        // Bytes 5 to 7 are reserved for flags and are zero.
        bytes[8..16].copy_from_slice(&self.group.0.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.metadata_length.to_le_bytes());
        bytes[20..24].copy_from_slice(&self.payload_length.to_le_bytes());
        bytes
    }

    /// Reads the header at the front of `bytes`, and checks all of it except the CRC.
    fn parse(bytes: &[u8], limit: usize) -> Result<Self, Violation> {
        let bytes: &[u8; HEADER_BYTES] = bytes.first_chunk().expect("the caller has a whole header");
        let [m0, m1, m2, layout, kind, r0, r1, r2, ..] = *bytes;
        check_magic([m0, m1, m2])?;
        if layout != LAYOUT {
            return Err(Violation::FrameVersion { version: layout });
        }
        let kind = FrameKind::from_number(kind).ok_or(Violation::UnknownKind { kind })?;
        if [r0, r1, r2] != [0; 3] {
            return Err(Violation::ReservedBits);
        }

        let word = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        let group = GroupId(u64::from(word(8)) | u64::from(word(12)) << 32);
        let header = Self { kind, group, metadata_length: word(16), payload_length: word(20) };
        let length = HEADER_BYTES as u64 + u64::from(header.metadata_length) + u64::from(header.payload_length);
        if length > limit as u64 {
            return Err(Violation::FrameTooLong { bytes: length, limit });
        }
        Ok(header)
    }

    /// The length of the whole frame in bytes. It is within the limit that `parse` checked.
    fn frame_length(self) -> usize {
        HEADER_BYTES + self.metadata_length as usize + self.payload_length as usize
    }
}

/// Checks the first bytes of a frame.
fn check_magic(found: [u8; 3]) -> Result<(), Violation> {
    if found == MAGIC { Ok(()) } else { Err(Violation::NotAFrame { found }) }
}

/// A received frame or reassembled message. Its metadata has been verified, but its payload must still be verified
/// against the metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ReceivedFrame {
    pub(super) kind: FrameKind,
    pub(super) group: GroupId,
    pub(super) metadata: Bytes,
    pub(super) payload: Bytes,
}

/// Splits a byte stream into frames. A frame that lies entirely within one receive buffer is returned as a slice of
/// that buffer. Only a frame that spans several buffers is copied, using at most one frame's worth of memory.
#[derive(Default)]
pub(super) struct FrameDecoder {
    /// The first bytes of an incomplete frame.
    partial: Vec<u8>,
}

impl FrameDecoder {
    /// Whether a frame has been partially received.
    pub(super) fn is_inside_frame(&self) -> bool {
        !self.partial.is_empty()
    }

    /// Returns the next frame, of at most `limit` bytes, from the buffered data and `input`. `None` means that all of
    /// `input` was consumed and more data is needed.
    pub(super) fn next(&mut self, input: &mut Bytes, limit: usize) -> Result<Option<ReceivedFrame>, Violation> {
        if self.partial.is_empty() {
            if input.len() >= HEADER_BYTES {
                let header = Header::parse(input, limit)?;
                if input.len() >= header.frame_length() {
                    return verified(header, input.split_to(header.frame_length()), true).map(Some);
                }
            } else if input.is_empty() {
                return Ok(None);
            }
        }

        if !self.fill(input, HEADER_BYTES)? {
            // Check the magic bytes early, because a peer that uses another protocol may send less than a full header
            // and then wait.
            self.partial.first_chunk().map_or(Ok(()), |first| check_magic(*first))?;
            return Ok(None);
        }

        let header = Header::parse(&self.partial, limit)?;
        if !self.fill(input, header.frame_length())? {
            return Ok(None);
        }
        verified(header, Bytes::from(std::mem::take(&mut self.partial)), false).map(Some)
    }

    /// Moves data from `input` until `length` bytes are buffered. Returns whether that length was reached.
    fn fill(&mut self, input: &mut Bytes, length: usize) -> Result<bool, Violation> {
        let missing = length.saturating_sub(self.partial.len());
        self.partial.try_reserve_exact(missing).map_err(|_| Violation::NoMemory { bytes: missing })?;
        let taken = input.split_to(missing.min(input.len()));
        self.partial.extend_from_slice(&taken);
        Ok(self.partial.len() >= length)
    }
}

/// Verifies the CRC of a complete frame and splits it into metadata and payload. `is_shared` indicates that `bytes` is
/// a slice of a larger buffer.
fn verified(header: Header, bytes: Bytes, is_shared: bool) -> Result<ReceivedFrame, Violation> {
    let head_length = HEADER_BYTES + header.metadata_length as usize;
    let (head, payload) = bytes.split_at(head_length);
    if head[CRC_OFFSET..HEADER_BYTES] != header_crc(head).to_le_bytes() {
        return Err(Violation::HeadDamaged { kind: header.kind });
    }

    let payload = if is_shared && payload.len() < SHARE_FROM_BYTES {
        Bytes::copy_from_slice(payload)
    } else {
        bytes.slice(head_length..)
    };
    let metadata = bytes.slice(HEADER_BYTES..head_length);
    Ok(ReceivedFrame { kind: header.kind, group: header.group, metadata, payload })
}

/// Builds a handshake frame, which has no group and no payload.
pub(super) fn handshake_frame<T: Serialize>(kind: FrameKind, metadata: &T) -> Frame {
    FrameDraft::with(metadata, 192).finish(kind, GroupId(0), Payloads::new())
}

/// Decodes the metadata of a frame.
pub(super) fn read_metadata<T: DeserializeOwned>(kind: FrameKind, metadata: &[u8]) -> Result<T, Violation> {
    codec::decode(metadata).map_err(|error| Violation::Metadata { kind, error })
}

/// Checks that a payload has the length declared in the metadata.
pub(super) fn check_length(kind: FrameKind, named: u64, payload: &[u8]) -> Result<(), Violation> {
    if payload.len() as u64 == named {
        Ok(())
    } else {
        Err(Violation::PayloadLength { kind, named, found: payload.len() })
    }
}
