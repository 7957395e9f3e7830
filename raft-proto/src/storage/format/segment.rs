//! The header of a segment file.

use super::header::{is_sealed, seal, u32_at};
use super::names::segment_name;
use crate::storage::StorageError;
use crate::storage::error::{corrupt, undecodable, unknown_version};
use crate::types::{FileName, Identity};

/// The version of the segment and batch formats. Other versions are rejected.
pub(crate) const VERSION: u32 = 1;

/// The length of a segment's header in bytes. Batches follow it, and each starts and ends at a multiple of this.
pub(crate) const BLOCK_BYTES: u64 = 4096;

/// The size of each read during recovery, in bytes.
pub(crate) const PIECE_BYTES: usize = 4 << 20;

const MAGIC: [u8; 8] = *b"raftsegm";

/// A segment's random identity. Every batch includes it so that stale batches in a recycled file are not mistaken for
/// new ones.
pub(crate) type SegmentNonce = [u8; 16];

/// Identifies a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SegmentId {
    /// Segments are numbered consecutively, starting at 1.
    pub(crate) number: u32,
    /// Its random identity.
    pub(crate) nonce: SegmentNonce,
}

/// A file that holds a segment, which may be live or retired.
#[derive(Clone, Debug)]
pub(crate) struct SegmentFile {
    pub(crate) id: SegmentId,
    pub(crate) file: FileName,
    /// The length of the segment.
    pub(crate) bytes: u64,
}

impl SegmentId {
    /// The placeholder ID written to a spare file's header once the file has been filled.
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

/// Parses a file's first block as a segment header and returns the segment ID and file length. Returns `None` if the
/// block is not an intact header or belongs to another directory.
pub(crate) fn read_header(bytes: &[u8], directory: Identity) -> Option<(SegmentId, u64)> {
    let number = u64::from_le_bytes(*bytes.get(16..)?.first_chunk()?);
    let length = u64::from_le_bytes(*bytes.get(24..)?.first_chunk()?);
    let id = SegmentId { number: u32::try_from(number).ok()?, nonce: *bytes.get(32..)?.first_chunk()? };
    (bytes == encode_header(id, directory, length)).then_some((id, length))
}

/// Checks the first block of a segment file. If the block is corrupt, returns the correct header, which can be rebuilt
/// entirely from the manifest.
///
/// # Errors
/// Fails if the block is an intact header that belongs to another segment or has a newer version.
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
        _ => Err(corrupt(&file, 0, "the segment header does not match the manifest")),
    }
}
