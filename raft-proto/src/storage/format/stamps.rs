//! Stamps at the end of each sector of a batch. They tell which write a sector comes from. So recovery can tell a batch
//! that a crash tore from one that the disk damaged (`recovery/torn_or_damaged.rs`).
//!
//! The stamp takes the place of the last 8 bytes of a sector. These *displaced bytes* are kept behind the batch's header
//! (docs/reference/disk-format.md, *Sector stamps*). NTFS does the same and calls it an update sequence array.
//!
//! Every stamp ends in the same two bytes, the *tag*, and so does a blank sector. Every sector that a batch can overwrite is
//! blank, or belongs to an older batch. So a sector without the tag is one that the disk has lost.

use super::segment::{BLOCK_BYTES, SegmentId};
use crate::types::BLANK;

/// The length of a sector in bytes. A disk writes each sector as a whole or not at all.
pub(crate) const SECTOR_BYTES: usize = 512;

/// The length of a stamp in bytes.
pub(crate) const STAMP_BYTES: usize = 8;

/// Where the displaced bytes begin in a batch, in bytes: behind its header.
pub(crate) const DISPLACED_AT: usize = 96;

/// The space that the displaced bytes take for each block of a batch, in bytes.
pub(crate) const DISPLACED_BYTES: usize = BLOCK_BYTES as usize / SECTOR_BYTES * STAMP_BYTES;

/// The bits of a stamp that tell batches apart. The others are the tag.
const NUMBER: u64 = (1 << 48) - 1;

/// The tag, in its place in a stamp.
const TAG: u64 = u64::from_le_bytes([BLANK; STAMP_BYTES]) & !NUMBER;

/// Multiplies sequence numbers, so that the stamps of two batches differ in many bits. It is odd, so it has an inverse.
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;

/// The inverse of [`SPREAD`] modulo 2^64.
const GATHER: u64 = 0xF1DE_83E1_9937_733D;
const _: () = assert!(SPREAD.wrapping_mul(GATHER) == 1);

/// What became of a sector that a batch was to be written to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sector {
    /// It has the stamp of the batch.
    Written,
    /// It has what was there before: it is blank, or has the stamp of another batch.
    Unwritten,
    /// It has bytes that the log never wrote, such as zeros.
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

    /// Puts the stamp on every sector of a batch, and the displaced bytes behind the header.
    pub(crate) fn put(self, batch: &mut [u8]) {
        // From the last sector to the first: the displaced bytes of a sector lie in an earlier one, which may displace
        // them again.
        for sector in (0..batch.len() / SECTOR_BYTES).rev() {
            let (end, displaced) = locations(sector);
            batch.copy_within(end..end + STAMP_BYTES, displaced);
            batch[end..end + STAMP_BYTES].copy_from_slice(&self.0.to_le_bytes());
        }
    }

    /// Whether a sector was written with this batch. One flipped bit in the stamp does not change the answer.
    pub(crate) fn classify(self, sector: &[u8]) -> Sector {
        match found(sector) {
            found if (found ^ self.0).count_ones() <= 1 => Sector::Written,
            found if found & !NUMBER == TAG => Sector::Unwritten,
            _ => Sector::Lost,
        }
    }

    /// Whether every sector of a batch has exactly this stamp.
    pub(crate) fn is_on_all(self, batch: &[u8]) -> bool {
        batch.chunks_exact(SECTOR_BYTES).all(|sector| found(sector) == self.0)
    }
}

/// Whether no sector of these batches is lost.
pub(crate) fn are_all_tagged(batches: &[u8]) -> bool {
    batches.chunks_exact(SECTOR_BYTES).all(|sector| found(sector) & !NUMBER == TAG)
}

/// Puts the displaced bytes of a batch back into their sectors.
pub(crate) fn remove(batch: &mut [u8]) {
    for sector in 0..batch.len() / SECTOR_BYTES {
        let (end, displaced) = locations(sector);
        batch.copy_within(displaced..displaced + STAMP_BYTES, end);
    }
}

/// How many batches after the one with this sequence number a sector was written. `None` or a very large number if it has
/// the stamp of no such batch.
pub(crate) fn batches_after(segment: SegmentId, sequence: u64, sector: &[u8]) -> Option<u64> {
    let stamp = Some(found(sector)).filter(|stamp| stamp & !NUMBER == TAG)?;
    Some((stamp ^ base(segment)).wrapping_mul(GATHER).wrapping_sub(sequence) & NUMBER)
}

/// The offsets of a sector's stamp and of its displaced bytes in the batch.
fn locations(sector: usize) -> (usize, usize) {
    ((sector + 1) * SECTOR_BYTES - STAMP_BYTES, DISPLACED_AT + sector * STAMP_BYTES)
}

fn base(segment: SegmentId) -> u64 {
    u64::from_le_bytes(*segment.nonce.first_chunk().expect("an identity has 16 bytes"))
}

fn found(sector: &[u8]) -> u64 {
    u64::from_le_bytes(*sector.last_chunk().expect("a sector is longer than a stamp"))
}
