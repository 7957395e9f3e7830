//! What the headers of files and batches have in common: 8 bytes of magic, 4 of the version, and 4 of a CRC32C. The CRC covers
//! the header and its body, and its own bytes count as zero. Integers are little-endian.

use bytes::Bytes;

/// The length of the header of a manifest and of a snapshot file, in bytes. It ends with the length of its body.
pub(crate) const FILE_HEADER_BYTES: usize = 24;

/// The header of a manifest or of a snapshot file, followed by its body.
pub(crate) fn with_file_header(magic: [u8; 8], version: u32, body: &[u8]) -> Bytes {
    let mut bytes = [&magic[..], &version.to_le_bytes(), &[0; 4], &(body.len() as u64).to_le_bytes(), body].concat();
    seal(&mut bytes);
    bytes.into()
}

/// Puts the CRC into a header.
pub(crate) fn seal(header: &mut [u8]) {
    let crc = checksum(header);
    header[12..16].copy_from_slice(&crc.to_le_bytes());
}

/// Whether a header has the right CRC.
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
