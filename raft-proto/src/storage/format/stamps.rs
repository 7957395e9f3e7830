//! Sector stamps. Each sector of a batch ends with a stamp that identifies the write it came from, which lets recovery
//! distinguish a batch torn by a crash from one corrupted by the disk (`recovery/torn_or_damaged.rs`).
//!
//! The stamp replaces the last 8 bytes of a sector. These *displaced bytes* are stored after the batch header
//! (docs/internals/disk-format.md). NTFS uses the same technique and calls it an update sequence array.
//!
//! Every stamp and every blank sector ends with the same two bytes, the *tag*. Because a batch only overwrites sectors
//! that are blank or belong to an older batch, a sector without the tag must have been lost by the disk.

use super::segment::{BLOCK_BYTES, SegmentId};
use crate::types::BLANK;

/// The sector size in bytes. A disk writes each sector atomically.
pub(crate) const SECTOR_BYTES: usize = 512;

/// The length of a stamp in bytes.
pub(crate) const STAMP_BYTES: usize = 8;

/// The offset of the displaced bytes in a batch, immediately after the header.
pub(crate) const DISPLACED_AT: usize = 96;

/// The number of displaced bytes per block.
pub(crate) const DISPLACED_BYTES: usize = BLOCK_BYTES as usize / SECTOR_BYTES * STAMP_BYTES;

/// The stamp bits that identify the batch. The remaining bits are the tag.
const NUMBER: u64 = (1 << 48) - 1;

/// The tag, at its bit position within a stamp.
const TAG: u64 = u64::from_le_bytes([BLANK; STAMP_BYTES]) & !NUMBER;

/// The multiplier for sequence numbers, which makes the stamps of two batches differ in many bits. It is odd and
/// therefore invertible.
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;

/// The inverse of [`SPREAD`] modulo 2^64.
const GATHER: u64 = 0xF1DE_83E1_9937_733D;
const _: () = assert!(SPREAD.wrapping_mul(GATHER) == 1);

/// The state of a sector that a batch should have been written to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sector {
    /// The sector has the batch's stamp.
    Written,
    /// The sector still has its previous contents: it is blank or has another batch's stamp.
    Unwritten,
    /// The sector contains data that the log never wrote, such as zeros.
    Lost,
}

/// The stamp of one batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Stamp(u64);

impl Stamp {
    /// The stamp of the batch with this sequence number.
    pub(crate) fn new(segment: SegmentId, sequence: u64) -> Self {
        Self(TAG | (base(segment) ^ sequence.wrapping_mul(SPREAD)) & NUMBER)
    }

    /// Stamps every sector of a batch and saves the displaced bytes after the header.
    pub(crate) fn put(self, batch: &mut [u8]) {
        // Work backward, because a sector's displaced bytes are stored in an earlier sector, whose stamp may displace
        // them again.
        for sector in (0..batch.len() / SECTOR_BYTES).rev() {
            let (end, displaced) = locations(sector);
            batch.copy_within(end..end + STAMP_BYTES, displaced);
            batch[end..end + STAMP_BYTES].copy_from_slice(&self.0.to_le_bytes());
        }
    }

    /// Determines whether a sector was written as part of this batch. Tolerates one flipped bit in the stamp.
    pub(crate) fn classify(self, sector: &[u8]) -> Sector {
        match found(sector) {
            found if (found ^ self.0).count_ones() <= 1 => Sector::Written,
            found if found & !NUMBER == TAG => Sector::Unwritten,
            _ => Sector::Lost,
        }
    }

    /// Whether every sector of a batch has exactly this stamp.
    pub(crate) fn is_on_all(self, batch: &[u8]) -> bool {
        batch.as_chunks::<SECTOR_BYTES>().0.iter().all(|sector| found(sector) == self.0)
    }
}

/// Whether every sector of these batches has the tag, meaning that none was lost.
pub(crate) fn are_all_tagged(batches: &[u8]) -> bool {
    batches.as_chunks::<SECTOR_BYTES>().0.iter().all(|sector| found(sector) & !NUMBER == TAG)
}

/// Puts the displaced bytes of a batch back into their sectors.
pub(crate) fn remove(batch: &mut [u8]) {
    for sector in 0..batch.len() / SECTOR_BYTES {
        let (end, displaced) = locations(sector);
        batch.copy_within(displaced..displaced + STAMP_BYTES, end);
    }
}

/// Returns how many batches after `sequence` the sector was written. Returns `None` or a very large number if its stamp
/// does not belong to such a batch.
pub(crate) fn batches_after(segment: SegmentId, sequence: u64, sector: &[u8]) -> Option<u64> {
    let stamp = Some(found(sector)).filter(|stamp| stamp & !NUMBER == TAG)?;
    Some((stamp ^ base(segment)).wrapping_mul(GATHER).wrapping_sub(sequence) & NUMBER)
}

/// The offsets of a sector's stamp and of its displaced bytes in the batch.
fn locations(sector: usize) -> (usize, usize) {
    ((sector + 1) * SECTOR_BYTES - STAMP_BYTES, DISPLACED_AT + sector * STAMP_BYTES)
}

fn base(segment: SegmentId) -> u64 {
    u64::from_le_bytes(*segment.nonce.first_chunk().expect("a segment nonce has 16 bytes"))
}

fn found(sector: &[u8]) -> u64 {
    u64::from_le_bytes(*sector.last_chunk().expect("a sector is longer than a stamp"))
}
