//! Salvages a batch that the disk has damaged, when the directory is opened.
//!
//! The *tables* of a batch say everything but the payloads: which entries it has, with their terms and checksums, and all
//! other records. Once a batch is durable, the next write carries a copy of its tables. That costs no sync of its own.
//!
//! If the tables or their copy are intact, recovery keeps the batch. Entries whose payloads do not match their rows stay in
//! the log as *damaged* (`damage.rs`). Otherwise it is not known what the batch held, and the directory is refused.
//!
//! Recovery writes the tables and the marks of such a batch back into their places, and syncs them before it clears
//! anything. What proved that the batch was durable may be a torn batch behind it. Without that proof and without its
//! marks, the batch would look torn at the next open.

use bytes::Bytes;

use super::batch::{self, Batch, Header, Tables};
use super::manifest::LiveSegment;
use super::marks::{self, Mark};
use super::names::segment_name;
use super::segment::{BLOCK_BYTES, SegmentId};
use crate::types::{DiskError, ReadFiles};

/// A block of a salvaged batch, as recovery writes it back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Patch {
    pub(super) segment: u32,
    /// The offset in the segment, in bytes.
    pub(super) offset: u64,
    pub(super) block: Bytes,
}

/// What was read at `offset` of a segment, as it will be once the patches are written. It consists of whole blocks.
pub(super) fn patched(bytes: Bytes, segment: u32, offset: u64, patches: &[Patch]) -> Vec<u8> {
    let mut bytes = Vec::from(bytes);
    for patch in patches.iter().filter(|patch| patch.segment == segment && patch.offset >= offset) {
        let at = (patch.offset - offset) as usize;
        if let Some(block) = bytes.get_mut(at..at + patch.block.len()) {
            block.copy_from_slice(&patch.block);
        }
    }
    bytes
}

/// A damaged batch that is kept.
pub(super) struct Salvaged {
    /// Its tables are intact. Its payloads may not be.
    pub(super) batch: Batch,
    pub(super) patches: Vec<Patch>,
    /// Whether the tables are those of the copy.
    pub(super) is_from_copy: bool,
}

/// Salvages the batch with this sequence number at `offset`. `None` if neither its tables nor a copy are intact.
pub(super) fn salvage(
    files: &mut dyn ReadFiles,
    (segment, next): (&LiveSegment, Option<&LiveSegment>),
    offset: u64,
    sequence: u64,
) -> Result<Option<Salvaged>, DiskError> {
    let id = segment.id();
    let own = read_batch(files, segment, offset)?.and_then(|(_, bytes)| batch::parse(bytes, id).ok());
    let own = own.filter(|own| own.head.sequence == sequence).map(|own| (own.total_bytes, own.tables()));
    let is_from_copy = own.is_none();
    let mut tables = own;
    for (holder, from) in [(segment, offset + BLOCK_BYTES)].into_iter().chain(next.map(|next| (next, BLOCK_BYTES))) {
        if tables.is_none() {
            tables = find_copy(files, holder, from, id, sequence)?.map(|(header, copy)| (header.total_bytes, copy));
        }
    }
    let Some((total_bytes, tables)) = tables else { return Ok(None) };
    let found = files.read(&segment_name(id.number), offset, total_bytes as usize)?;
    if found.len() as u64 != total_bytes {
        return Ok(None);
    }
    let mut mended = found.to_vec();
    marks::remove(&mut mended);
    tables.put(&mut mended);
    Mark::new(id, sequence).put(&mut mended);
    let blocks = mended.chunks(BLOCK_BYTES as usize).zip(found.chunks(BLOCK_BYTES as usize));
    let changed = (offset..).step_by(BLOCK_BYTES as usize).zip(blocks).filter(|(_, (mended, found))| mended != found);
    let patch = |(offset, (block, _))| Patch { segment: id.number, offset, block: Bytes::copy_from_slice(block) };
    let patches = changed.map(patch).collect();
    Ok(batch::parse(mended.into(), id).ok().map(|batch| Salvaged { batch, patches, is_from_copy }))
}

/// Looks for the copy of a batch's tables in the batches of `holder`, from an offset on. Those may be damaged or torn.
fn find_copy(
    files: &mut dyn ReadFiles,
    holder: &LiveSegment,
    mut offset: u64,
    segment: SegmentId,
    sequence: u64,
) -> Result<Option<(Header, Tables)>, DiskError> {
    while offset < holder.bytes {
        let Some((header, bytes)) = read_batch(files, holder, offset)? else {
            offset += BLOCK_BYTES;
            continue;
        };
        let mut bytes = Vec::from(bytes);
        marks::remove(&mut bytes);
        if let Some(copy) = header.copy_in(&bytes, segment, sequence) {
            return Ok(Some(copy));
        }
        offset += header.total_bytes;
    }
    Ok(None)
}

/// The bytes of the batch at `offset`, if an intact header is there.
fn read_batch(
    files: &mut dyn ReadFiles,
    segment: &LiveSegment,
    offset: u64,
) -> Result<Option<(Header, Bytes)>, DiskError> {
    let file = segment_name(segment.number);
    match batch::header(&files.read(&file, offset, batch::HEADER_BYTES)?, segment.id()) {
        Ok(header) if offset + header.total_bytes <= segment.bytes => {
            Ok(Some((header, files.read(&file, offset, header.total_bytes as usize)?)))
        }
        _ => Ok(None),
    }
}
