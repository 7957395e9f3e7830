//! Salvages a batch that the disk has damaged, when the directory is opened.
//!
//! The *tables* of a batch say everything but the payloads: which entries it has, with their terms and checksums, and all
//! other records. The batch has them twice, in different blocks (`batch.rs`).
//!
//! If the tables or their copy are intact, recovery keeps the batch. Entries whose payloads do not match their rows stay in
//! the log as *damaged* (`damage.rs`). Otherwise it is not known what the batch held, and the directory is refused.
//!
//! Recovery writes the tables, their copy and the stamps of such a batch back into their places, and syncs them before it
//! clears anything. So the batch survives the next damage, too.

use bytes::Bytes;

use crate::storage::format::batch::{self, Batch, Header, Tables};
use crate::storage::format::manifest::LiveSegment;
use crate::storage::format::names::segment_name;
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES, SegmentId};
use crate::storage::format::stamps::{self, SECTOR_BYTES, Stamp};
use crate::types::{DiskError, FileName, ReadFiles};

/// A block that was damaged, as recovery writes it back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Patch {
    pub(crate) segment: u32,
    /// The offset in the segment, in bytes.
    pub(crate) offset: u64,
    pub(crate) block: Bytes,
}

/// What was read at `offset` of a segment, as it will be once the patches are written. It consists of whole blocks.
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

/// A damaged batch that is kept.
pub(crate) struct Salvaged {
    /// Its tables are intact. Its payloads may not be.
    pub(crate) batch: Batch,
    pub(crate) patches: Vec<Patch>,
    /// Whether the tables are those of the copy.
    pub(crate) is_from_copy: bool,
}

/// Salvages the batch with this sequence number at `offset`. `None` if neither its tables nor a copy are intact.
pub(crate) fn salvage(
    files: &mut dyn ReadFiles,
    segment: &LiveSegment,
    offset: u64,
    sequence: u64,
) -> Result<Option<Salvaged>, DiskError> {
    let (id, file) = (segment.id(), segment_name(segment.number));
    let own = batch::header(&files.read(&file, offset, batch::HEADER_BYTES)?, id).ok();
    let header = match own.filter(|own| own.head.sequence == sequence) {
        None => find_copy(files, &file, id, offset..segment.bytes)?.filter(|copy| copy.head.sequence == sequence),
        own => own,
    };
    let Some(header) = header.filter(|header| offset + header.total_bytes <= segment.bytes) else { return Ok(None) };
    let found = files.read(&file, offset, header.total_bytes as usize)?;
    if found.len() as u64 != header.total_bytes {
        return Ok(None);
    }
    let own = batch::parse(found.clone(), id).ok().filter(|own| own.head == header.head);
    let is_from_copy = own.is_none();
    let tables = own.map_or_else(|| Tables::from_copy(&header, &found), |own| own.tables());
    let mut mended = found.to_vec();
    stamps::remove(&mut mended);
    tables.put(&mut mended);
    tables.put_copy(&mut mended);
    Stamp::new(id, sequence).put(&mut mended);
    let blocks = mended.chunks(BLOCK_BYTES as usize).zip(found.chunks(BLOCK_BYTES as usize));
    let changed = (offset..).step_by(BLOCK_BYTES as usize).zip(blocks).filter(|(_, (mended, found))| mended != found);
    let patch = |(offset, (block, _))| Patch { segment: id.number, offset, block: Bytes::copy_from_slice(block) };
    let patches = changed.map(patch).collect();
    Ok(batch::parse(mended.into(), id).ok().map(|batch| Salvaged { batch, patches, is_from_copy }))
}

/// The first copy of a header in this part of a segment. It is in the last sector of a block.
pub(crate) fn find_copy(
    files: &mut dyn ReadFiles,
    file: &FileName,
    segment: SegmentId,
    part: std::ops::Range<u64>,
) -> Result<Option<Header>, DiskError> {
    for at in part.step_by(PIECE_BYTES) {
        let piece = files.read(file, at, PIECE_BYTES)?;
        let mut last_sectors =
            piece.chunks_exact(BLOCK_BYTES as usize).map(|block| &block[block.len() - SECTOR_BYTES..]);
        if let Some(header) = last_sectors.find_map(|sector| batch::copied_header(sector, segment)) {
            return Ok(Some(header));
        }
    }
    Ok(None)
}
