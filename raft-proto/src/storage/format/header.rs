//! The prefix shared by file and batch headers: an 8-byte magic number, a 4-byte version and a 4-byte CRC32C. The CRC
//! covers the header and its body, with the CRC field treated as zero. Integers are little-endian.

use bytes::Bytes;

use crate::codec;

/// The size of a manifest or snapshot file header, in bytes. Its last field is the body length.
pub(crate) const FILE_HEADER_BYTES: usize = 24;

/// Returns `body` prefixed with a manifest or snapshot file header.
pub(crate) fn with_file_header(magic: [u8; 8], version: u32, body: &[u8]) -> Bytes {
    let mut bytes = [&magic[..], &version.to_le_bytes(), &[0; 4], &(body.len() as u64).to_le_bytes(), body].concat();
    seal(&mut bytes);
    bytes.into()
}

/// Reads the release that starts the body of a manifest, and of a backup's first header, in every format.
pub(crate) fn release_in(body: &[u8]) -> Option<String> {
    let length = usize::try_from(u64::from_le_bytes(*body.first_chunk()?)).ok()?;
    codec::decode(body.get(..length.checked_add(8)?)?).ok()
}

/// Computes a header's CRC and stores it in the header.
pub(crate) fn seal(header: &mut [u8]) {
    let crc = checksum(header);
    header[12..16].copy_from_slice(&crc.to_le_bytes());
}

/// Whether a header's CRC is valid.
pub(crate) fn is_sealed(header: &[u8]) -> bool {
    header.len() >= 16 && checksum(header) == u32_at(header, 12)
}

fn checksum(header: &[u8]) -> u32 {
    [&header[..12], &[0; 4], &header[16..]].into_iter().fold(0, crc32c::crc32c_append)
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}
