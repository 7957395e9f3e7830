//! The header of a segment file.

use super::header::{is_sealed, seal, u32_at};
use super::names::segment_name;
use crate::storage::StorageError;
use crate::storage::error::{corrupt, undecodable, unknown_version};
use crate::types::Identity;

/// The version of the segment and batch formats. Other versions are refused.
pub(crate) const VERSION: u32 = 1;

/// The length of a segment's header in bytes. Batches follow it, and each starts and ends at a multiple of this.
pub(crate) const BLOCK_BYTES: u64 = 4096;

/// How much recovery reads at once, in bytes.
pub(crate) const PIECE_BYTES: usize = 4 << 20;

const MAGIC: [u8; 8] = *b"raftsegm";

/// The random identity of a segment. Every batch repeats it, so that old batches in a recycled file are not taken for
/// new ones.
pub(crate) type SegmentNonce = [u8; 16];

/// Identifies a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SegmentId {
    /// 1 for the first segment of the log, and one more for each next one.
    pub(crate) number: u32,
    /// Its random identity.
    pub(crate) nonce: SegmentNonce,
}

impl SegmentId {
    /// No segment. A spare file gets a header with it when it is filled.
    pub(crate) const NONE: Self = Self { number: 0, nonce: [0; 16] };
}

/// The header of a segment whose file has this length.
pub(crate) fn encode_header(id: SegmentId, directory: Identity, length: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(BLOCK_BYTES as usize);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&u64::from(id.number).to_le_bytes());
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(&id.nonce);
    bytes.extend_from_slice(&directory.0);
    bytes.resize(BLOCK_BYTES as usize, 0);
    seal(&mut bytes);
    bytes
}

/// Whether a block is an intact header, of any segment, directory and version.
pub(crate) fn is_header(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC) && is_sealed(bytes)
}

/// The segment whose header is the first block of a file, and the length of its file. `None` if the block is no intact
/// header, or that of another directory.
pub(crate) fn read_header(bytes: &[u8], directory: Identity) -> Option<(SegmentId, u64)> {
    let number = u64::from_le_bytes(*bytes.get(16..)?.first_chunk()?);
    let length = u64::from_le_bytes(*bytes.get(24..)?.first_chunk()?);
    let id = SegmentId { number: u32::try_from(number).ok()?, nonce: *bytes.get(32..)?.first_chunk()? };
    (bytes == encode_header(id, directory, length)).then_some((id, length))
}

/// Checks the first block of a segment's file. If it is damaged, returns what it should be: the manifest has all of it.
///
/// # Errors
/// It is the intact header of another segment, or of a newer version.
pub(crate) fn check_header(
    bytes: &[u8],
    id: SegmentId,
    directory: Identity,
    length: u64,
) -> Result<Option<Vec<u8>>, StorageError> {
    let (file, expected) = (segment_name(id.number), encode_header(id, directory, length));
    if bytes == expected {
        return Ok(None);
    }
    if !is_header(bytes) {
        return Ok(Some(expected));
    }
    match u32_at(bytes, 8) {
        version if version > VERSION => Err(undecodable(&file, 0, unknown_version(version, VERSION))),
        _ => Err(corrupt(&file, 0, "the segment's header is not the one that the manifest names")),
    }
}
