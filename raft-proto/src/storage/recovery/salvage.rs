//! Salvages corrupt batches when a directory is opened.
//!
//! A batch's *tables* hold everything except the payloads: the list of entries with their terms and checksums, and all
//! other records. They are stored twice, in different blocks (`batch.rs`).
//!
//! If either copy is intact, recovery keeps the batch, and entries whose payloads do not match their rows stay in the
//! log marked as corrupt (`damage.rs`). If neither is intact, the batch's contents are unknown and the directory is
//! rejected.
//!
//! Recovery rewrites both copies of the tables and the stamps of a salvaged batch, and syncs them before it clears
//! anything, so that the batch can survive further corruption.

use bytes::Bytes;

use crate::storage::format::batch::{self, Batch, Header, Tables};
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES, SegmentFile, SegmentId};
use crate::storage::format::stamps::{self, SECTOR_BYTES, Stamp};
use crate::types::{DiskError, FileName, ReadFiles};

/// The repaired contents of a corrupt block, which recovery writes back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Patch {
    pub(crate) segment: u32,
    /// The offset in the segment, in bytes.
    pub(crate) offset: u64,
    pub(crate) block: Bytes,
}

/// Applies the patches to data read at `offset` in a segment. The data must consist of whole blocks.
pub(crate) fn patched(bytes: Bytes, segment: u32, offset: u64, patches: &[Patch]) -> Vec<u8> {
    let mut bytes = Vec::from(bytes);
    for patch in patches.iter().filter(|patch| patch.segment == segment && patch.offset >= offset) {
        let at = (patch.offset - offset) as usize;
        if let Some(block) = bytes.get_mut(at..at + patch.block.len()) {
            block.copy_from_slice(&patch.block);
        }
    }
    bytes
}

/// A corrupt batch that recovery keeps.
pub(crate) struct Salvaged {
    /// The batch, whose tables are intact although its payloads may not be.
    pub(crate) batch: Batch,
    pub(crate) patches: Vec<Patch>,
    /// Whether the tables were restored from the copy.
    pub(crate) is_from_copy: bool,
}

/// Salvages the batch with this sequence number at `offset`. `None` if neither its tables nor a copy are intact.
pub(crate) fn salvage(
    files: &mut dyn ReadFiles,
    &SegmentFile { ref file, id, bytes: length }: &SegmentFile,
    offset: u64,
    sequence: u64,
) -> Result<Option<Salvaged>, DiskError> {
    let own = batch::header(&files.read(file, offset, batch::HEADER_BYTES)?, id).ok();
    let header = match own.filter(|own| own.head.sequence == sequence) {
        None => find_copy(files, file, id, offset..length)?.filter(|copy| copy.head.sequence == sequence),
        own => own,
    };
    let Some(header) = header.filter(|header| offset + header.total_bytes <= length) else { return Ok(None) };

    let found = files.read(file, offset, header.total_bytes as usize)?;
    if found.len() as u64 != header.total_bytes {
        return Ok(None);
    }
    let own = batch::parse(found.clone(), id).ok().filter(|own| own.head == header.head);
    let is_from_copy = own.is_none();
    let tables = own.map_or_else(|| Tables::from_copy(&header, &found), |own| own.tables());

    let mut repaired = found.to_vec();
    stamps::remove(&mut repaired);
    tables.put(&mut repaired);
    tables.put_copy(&mut repaired);
    Stamp::new(id, sequence).put(&mut repaired);

    let blocks = repaired.chunks(BLOCK_BYTES as usize).zip(found.chunks(BLOCK_BYTES as usize));
    let changed =
        (offset..).step_by(BLOCK_BYTES as usize).zip(blocks).filter(|(_, (repaired, found))| repaired != found);
    let patch = |(offset, (block, _))| Patch { segment: id.number, offset, block: Bytes::copy_from_slice(block) };
    let patches = changed.map(patch).collect();
    Ok(batch::parse(repaired.into(), id).ok().map(|batch| Salvaged { batch, patches, is_from_copy }))
}

/// Finds the first copy of a batch header in this range of a segment. Such a copy is always in a block's last sector.
pub(crate) fn find_copy(
    files: &mut dyn ReadFiles,
    file: &FileName,
    segment: SegmentId,
    part: std::ops::Range<u64>,
) -> Result<Option<Header>, DiskError> {
    for at in part.step_by(PIECE_BYTES) {
        let piece = files.read(file, at, PIECE_BYTES)?;
        let mut last_sectors =
            piece.as_chunks::<{ BLOCK_BYTES as usize }>().0.iter().map(|block| &block[block.len() - SECTOR_BYTES..]);
        if let Some(header) = last_sectors.find_map(|sector| batch::copied_header(sector, segment)) {
            return Ok(Some(header));
        }
    }
    Ok(None)
}
