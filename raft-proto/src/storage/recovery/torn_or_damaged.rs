//! Determines whether the end of the log is torn or corrupt after a crash.
//!
//! Recovery reads batches in order until it reaches an offset that does not hold an intact batch with the next sequence
//! number. There are two possible explanations:
//!
//! - The log is *torn*. The server crashed before or while writing a batch there. That batch was never acknowledged, so
//!   the log ends at this offset and the server may start.
//! - The log is *corrupt*. The batch was written, and the disk altered it later. It may contain acknowledged entries,
//!   so it is never discarded. Either it is salvaged (`salvage.rs`), or the server does not start.
//!
//! A checksum failure cannot distinguish the two cases, but the sectors can: a crash leaves a sector's previous
//! contents, which are never zeros or noise (`stamps.rs`). Therefore **the log is truncated only where a block proves
//! that the write did not reach it.** See docs/internals/disk-format.md for the format.

use crate::storage::format::segment::BLOCK_BYTES;
use crate::storage::format::stamps::{SECTOR_BYTES, Sector, Stamp};

/// Whether these blocks prove that the batch with this stamp was never fully written. They must belong to that batch.
///
/// A block with a lost sector proves nothing, because the rest of it may be noise that happens to look unwritten.
pub(crate) fn is_torn(blocks: &[u8], stamp: Stamp) -> bool {
    blocks.as_chunks::<{ BLOCK_BYTES as usize }>().0.iter().any(|block| {
        let has = |state| block.as_chunks::<SECTOR_BYTES>().0.iter().any(|sector| stamp.classify(sector) == state);
        has(Sector::Unwritten) && !has(Sector::Lost)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::format::segment::SegmentId;
    use crate::types::BLANK;

    /// Each case describes two blocks. A sector is written (`w`), blank (`b`), from an older batch (`o`), zeros (`0`)
    /// or noise (`?`).
    const TABLE: [(&str, bool, &str); 10] = [
        ("bbbbbbbb bbbbbbbb", true, "the usual end: nothing was written here"),
        ("oooooooo oooobbbb", true, "the same in a recycled file"),
        ("wwwwwwww wwwwwwwb", true, "the crash came before the last sector"),
        ("owwwwwww wwwwwwww", true, "a disk writes sectors in any order"),
        ("00000000 bbbbbbbb", true, "the disk lost a block after the end: a batch has at least two"),
        ("wwwwwwww wwwwwwww", false, "every byte was written, and some have changed"),
        ("00000000 wwwwwwww", false, "a crash never leaves zeros"),
        ("wwwwwwww www?wwww", false, "a crash never leaves noise"),
        ("????o??? wwwwwwww", false, "noise may look like a stamp"),
        ("00000000 00000000", false, "a whole batch may have been here"),
    ];

    #[test]
    fn only_an_unwritten_block_shows_a_torn_write() {
        let segment = SegmentId { number: 1, nonce: [7; 16] };
        let stamped = |sequence| {
            let mut sector = vec![1; SECTOR_BYTES];
            Stamp::new(segment, sequence).put(&mut sector);
            sector
        };

        for (sectors, expected, why) in TABLE {
            let bytes = sectors.chars().flat_map(|sector| match sector {
                'w' => stamped(9),
                'o' => stamped(8),
                'b' => vec![BLANK; SECTOR_BYTES],
                '0' => vec![0; SECTOR_BYTES],
                '?' => vec![0x3C; SECTOR_BYTES],
                _ => Vec::new(),
            });
            assert_eq!(is_torn(&bytes.collect::<Vec<_>>(), Stamp::new(segment, 9)), expected, "{sectors}: {why}");
        }
    }
}
