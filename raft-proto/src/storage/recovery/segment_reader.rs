//! Reads the batches of one segment, salvages the corrupt ones, and finds where they end. This module never writes.
//!
//! Both a starting server and the readers of the history use it, so the tools see exactly what a server would.

use bytes::BytesMut;

use super::salvage::{Patch, salvage};
use super::torn_or_damaged::is_torn;
use crate::storage::error::{corrupt, undecodable, unknown_version};
use crate::storage::format::batch::{self, Batch, BatchHead, BatchKind, Fault};
use crate::storage::format::segment::{BLOCK_BYTES, SegmentFile, VERSION};
use crate::storage::format::stamps::{SECTOR_BYTES, Stamp, batches_after};
use crate::storage::{StorageError, TornTail};
use crate::types::{FileName, ReadFiles};

/// A generous upper bound on the number of batches in flight at a crash, used to recognize their sectors after the end
/// of the log.
const MAX_IN_FLIGHT: u64 = 1 << 16;

/// The corruption that a reader has worked around.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// The blocks to write back to corrupt segment headers and salvaged batches.
    pub(crate) patches: Vec<Patch>,
    /// The file and offset of any corrupt batch tables, table copies, stamps or segment headers.
    pub(crate) damaged_tables: Vec<(FileName, u64)>,
}

/// What a segment contains at an offset.
pub(crate) enum Found {
    /// A batch whose tables are intact. Unless `is_whole`, some of its payloads may be corrupt.
    Batch { batch: Batch, is_whole: bool },
    /// Nothing was written here, or the writes were interrupted.
    End(Option<TornTail>),
}

/// Reads one segment in large pieces.
pub(crate) struct SegmentReader<'a> {
    files: &'a mut dyn ReadFiles,
    segment: &'a SegmentFile,
    /// Whether the caller knows where the batches end, so that none of those that it asks for can be torn.
    pub(crate) is_closed: bool,
    /// The offset known to be synced, for example from a header found after an invalid batch.
    pub(crate) proven: u64,
    /// The number of bytes to read at a time.
    piece_bytes: usize,
    pub(crate) repairs: Repairs,
    /// Data that has been read but not yet consumed. It starts at `piece_offset`.
    piece: BytesMut,
    piece_offset: u64,
}

/// The result of scanning a segment after its last intact batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct TailScan {
    /// The highest synced offset in any header found, or 0 if there is none.
    synced: u64,
    /// The end offset of the last sector stamped by the next batch or a later one.
    end: u64,
}

impl<'a> SegmentReader<'a> {
    pub(crate) fn new(files: &'a mut dyn ReadFiles, segment: &'a SegmentFile, piece_bytes: usize) -> Self {
        let (repairs, piece) = Default::default();
        Self { files, segment, is_closed: false, proven: 0, piece_bytes, repairs, piece, piece_offset: 0 }
    }

    /// Reads the first batch, which has this sequence number.
    ///
    /// # Errors
    /// Fails if the batch is corrupt beyond repair, is unreadable, or was written by a newer release.
    pub(crate) fn checkpoint(&mut self, sequence: u64) -> Result<Batch, StorageError> {
        let checkpoint = match self.batch(BLOCK_BYTES, sequence)? {
            Ok(batch) => batch,
            Err(fault @ Fault::Unknown(_)) => return Err(self.damage(BLOCK_BYTES, &fault)),
            Err(fault) => self.salvage(BLOCK_BYTES, sequence, &fault)?,
        };
        if checkpoint.head.kind != BatchKind::Checkpoint {
            return Err(corrupt(&self.segment.file, BLOCK_BYTES, "the segment does not begin with a checkpoint"));
        }
        Ok(checkpoint)
    }

    /// Reads the batch of records that is expected at `offset` with this sequence number.
    ///
    /// # Errors
    /// Like [`SegmentReader::checkpoint`].
    pub(crate) fn records(&mut self, offset: u64, sequence: u64) -> Result<Found, StorageError> {
        let (batch, is_whole) = match self.batch(offset, sequence)? {
            Ok(batch) => (batch, true),
            // The batch is intact, but this release cannot read it.
            Err(fault @ Fault::Unknown(_)) => return Err(self.damage(offset, &fault)),
            Err(fault) => match self.torn_bytes(offset, sequence)? {
                Some(bytes) => {
                    let file = self.segment.file.clone();
                    return Ok(Found::End((bytes > 0).then_some(TornTail { file, offset, bytes })));
                }
                None => (self.salvage(offset, sequence, &fault)?, false),
            },
        };
        if batch.head.kind != BatchKind::Records {
            return Err(corrupt(&self.segment.file, offset, "unexpected checkpoint in the middle of the segment"));
        }
        Ok(Found::Batch { batch, is_whole })
    }

    /// Salvages the batch at `offset`, which failed validation with `fault`.
    ///
    /// # Errors
    /// Fails if both the tables and their copy are corrupt.
    fn salvage(&mut self, offset: u64, sequence: u64, fault: &Fault) -> Result<Batch, StorageError> {
        let salvaged =
            salvage(self.files, self.segment, offset, sequence)?.ok_or_else(|| self.damage(offset, fault))?;
        self.repairs.patches.extend(salvaged.patches);
        self.repairs.damaged_tables.extend(salvaged.is_from_copy.then(|| (self.segment.file.clone(), offset)));
        Ok(salvaged.batch)
    }

    /// Determines why there is no intact batch with this sequence number at `offset`. Returns the number of bytes left
    /// by interrupted writes if the log is torn, or `None` if the batch is corrupt.
    fn torn_bytes(&mut self, offset: u64, sequence: u64) -> Result<Option<u64>, StorageError> {
        // Data that the manifest or a later header records as synced was fully written, even if the disk now returns
        // older data.
        if self.is_closed || self.proven > offset {
            return Ok(None);
        }

        let id = self.segment.id;
        let header = batch::header(self.bytes(offset, batch::HEADER_BYTES)?, id).ok();
        let header = header.filter(|header| header.head.sequence == sequence);
        let length = header.map_or(batch::MIN_BYTES, |header| header.total_bytes);
        let may_have_batch = offset + batch::MIN_BYTES <= self.segment.bytes;
        if may_have_batch && !is_torn(self.bytes(offset, length as usize)?, Stamp::new(id, sequence)) {
            return Ok(None);
        }

        let rest = self.scan_tail(offset, sequence)?;
        self.proven = rest.synced;
        Ok((rest.synced <= offset).then_some(rest.end - offset))
    }

    /// Reads the batch at `offset` if it has this sequence number and is intact, including its payloads. If only the
    /// stamps or the copy of the tables are wrong, the batch counts as intact and they are repaired.
    fn batch(&mut self, offset: u64, sequence: u64) -> Result<Result<Batch, Fault>, StorageError> {
        let id = self.segment.id;
        let total_bytes = match batch::header(self.bytes(offset, batch::HEADER_BYTES)?, id) {
            Ok(header) => header.total_bytes,
            Err(fault) => return Ok(Err(fault)),
        };
        if offset + total_bytes > self.segment.bytes {
            return Ok(Err(Fault::Header("the batch extends past the end of the segment")));
        }

        let bytes = self.take(offset, total_bytes as usize)?;
        let has_stamps = Stamp::new(id, sequence).is_on_all(&bytes);
        let batch = match batch::parse_in_place(bytes, id) {
            Ok(batch) => batch,
            Err(fault) => return Ok(Err(fault)),
        };
        if batch.head.sequence != sequence {
            return Ok(Err(Fault::Header("the batch does not have the next sequence number")));
        }
        if let Err(fault) = batch.verify_payloads() {
            return Ok(Err(fault));
        }

        if !(has_stamps && batch.has_copy()) {
            if !is_torn(self.bytes(offset, total_bytes as usize)?, Stamp::new(id, sequence)) {
                self.repairs.damaged_tables.push((self.segment.file.clone(), offset));
            }
            let salvaged = salvage(self.files, self.segment, offset, sequence)?;
            self.repairs.patches.extend(salvaged.into_iter().flat_map(|salvaged| salvaged.patches));
        }
        Ok(Ok(batch))
    }

    /// Scans the rest of the segment from `offset`, where the batch with this sequence number was expected. A header
    /// counts even if the rest of its batch is torn, because its synced position was accurate when it was written.
    fn scan_tail(&mut self, offset: u64, sequence: u64) -> Result<TailScan, StorageError> {
        let id = self.segment.id;
        let mut rest = TailScan { synced: 0, end: offset };
        for at in (offset..self.segment.bytes).step_by(BLOCK_BYTES as usize) {
            let block = self.bytes(at, BLOCK_BYTES as usize)?;
            let header = batch::header(block, id);
            let was_in_flight = |sector: &[u8; SECTOR_BYTES]| {
                batches_after(id, sequence, sector).is_some_and(|after| after < MAX_IN_FLIGHT)
            };
            if let Some(last) = block.as_chunks::<SECTOR_BYTES>().0.iter().rposition(was_in_flight) {
                rest.end = at + ((last + 1) * SECTOR_BYTES) as u64;
            }
            match header {
                Ok(header) => rest.synced = rest.synced.max(self.synced_by(&header.head)),
                Err(fault @ Fault::Unknown(_)) => return Err(self.damage(at, &fault)),
                Err(Fault::Header(_) | Fault::Payload { .. }) => {}
            }
        }
        Ok(rest)
    }

    /// The synced offset recorded in a batch, or 0 if the synced position is in another segment.
    pub(crate) fn synced_by(&self, head: &BatchHead) -> u64 {
        if head.synced_segment == self.segment.id.number { head.synced_offset } else { 0 }
    }

    /// Returns `length` bytes starting at `offset`, or fewer at the end of the segment.
    pub(crate) fn bytes(&mut self, offset: u64, length: usize) -> Result<&[u8], StorageError> {
        let length = length.min((self.segment.bytes.saturating_sub(offset)) as usize);
        let start = offset.checked_sub(self.piece_offset).map(|start| start as usize);
        let start = match start.filter(|start| start + length <= self.piece.len()) {
            Some(start) => start,
            None => {
                self.piece = self.files.read(&self.segment.file, offset, length.max(self.piece_bytes))?.into();
                self.piece_offset = offset;
                0
            }
        };
        Ok(&self.piece[start..self.piece.len().min(start + length)])
    }

    /// Like `bytes`, but removes the data from the buffer so that the caller can modify it. A later access rereads it.
    fn take(&mut self, offset: u64, length: usize) -> Result<BytesMut, StorageError> {
        let length = self.bytes(offset, length)?.len();
        let before = (offset - self.piece_offset) as usize;
        let mut taken = self.piece.split_to(before + length);
        self.piece_offset = offset + length as u64;
        Ok(taken.split_off(before))
    }

    /// Converts a fault at `offset` into an error.
    fn damage(&self, offset: u64, fault: &Fault) -> StorageError {
        match fault {
            Fault::Header(what) => corrupt(&self.segment.file, offset, what),
            Fault::Payload { group, index } => {
                corrupt(&self.segment.file, offset, format!("the payload of entry {index} of group {group} is corrupt"))
            }
            Fault::Unknown(version) if *version != VERSION => {
                undecodable(&self.segment.file, offset, unknown_version(*version, VERSION))
            }
            Fault::Unknown(_) => {
                undecodable(&self.segment.file, offset, "the batch or one of its entries is of an unknown kind")
            }
        }
    }
}
