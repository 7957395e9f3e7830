//! The end of the log after a crash: is it torn, or is it damaged?
//!
//! Recovery reads one batch after the other, until it comes to an offset without a whole batch of the next sequence
//! number. There are two explanations:
//!
//! - The log is *torn*. The server died before it wrote a batch there, or while it wrote it. That batch was never
//!   acknowledged, so the log ends here, and the server may start.
//! - The log is *damaged*. The batch was written, and the disk changed it later. It may hold entries that were
//!   acknowledged, so it is never cut. It is salvaged (`salvage.rs`), or the server does not start.
//!
//! A failed checksum does not tell one from the other. Two other facts do: what was *synced* by then ([`Synced`]), and
//! which *sectors* of the batch were written ([`Sectors`]). `replay.rs` finds these facts, and [`judge`] decides.
//! docs/disk-format.md explains the bytes behind them (*Marks*, *The end of the log*).

/// Whether the bytes at the offset are known to have been durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Synced {
    /// The manifest says that the batches of this segment end behind the offset.
    ByManifest,
    /// A batch header in this segment names a synced position above the offset.
    ByHeader,
    /// Neither of them says so.
    Unknown,
}

/// Which sectors of the batch at the offset were written. A sector that was written with the batch has its mark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sectors {
    /// The first sector lacks the mark. It is not known which others belong to the batch.
    FirstMissing,
    /// The first sector has the mark, but the batch header in it is damaged. So the length of the batch is not known.
    HeaderDamaged,
    /// The header is intact, and a later sector lacks the mark.
    LaterMissing,
    /// The header is intact, and all sectors have the mark.
    AllWritten,
}

/// Why there is no whole batch at the offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// No batch was written there, or a crash interrupted the write: the log ends at the offset.
    Torn,
    /// The disk changed bytes that it had: salvage the batch, or refuse the directory.
    Damaged,
}

/// Decides between a torn and a damaged end of the log.
pub(super) fn judge(synced: Synced, sectors: Sectors) -> Verdict {
    match (synced, sectors) {
        // What was durable was whole.
        (Synced::ByManifest | Synced::ByHeader, _) => Verdict::Damaged,
        // A crash leaves out whole sectors.
        (Synced::Unknown, Sectors::FirstMissing | Sectors::LaterMissing) => Verdict::Torn,
        // A crash never changes the bytes of a sector that was written.
        (Synced::Unknown, Sectors::HeaderDamaged | Sectors::AllWritten) => Verdict::Damaged,
    }
}

#[cfg(test)]
mod tests {
    use super::Sectors::{AllWritten, FirstMissing, HeaderDamaged, LaterMissing};
    use super::Synced::{ByHeader, ByManifest, Unknown};
    use super::Verdict::{Damaged, Torn};
    use super::*;

    /// Every combination, and why its verdict is right.
    const TABLE: [(Synced, Sectors, Verdict, &str); 12] = [
        (Unknown, FirstMissing, Torn, "the usual end: nothing was written here, or not the first sector"),
        (Unknown, LaterMissing, Torn, "the crash came after the first sector and before another one"),
        (Unknown, HeaderDamaged, Damaged, "the first sector was written, and its bytes are not what was written"),
        (Unknown, AllWritten, Damaged, "the whole batch was written, and its bytes are not what was written"),
        (ByHeader, FirstMissing, Damaged, "the disk lost a sector that a later batch knows to be durable"),
        (ByHeader, LaterMissing, Damaged, "the disk lost a later sector of a batch that was durable"),
        (ByHeader, HeaderDamaged, Damaged, "both facts say so"),
        (ByHeader, AllWritten, Damaged, "both facts say so"),
        (ByManifest, FirstMissing, Damaged, "the log was closed, or continued in the next segment, behind this batch"),
        (ByManifest, LaterMissing, Damaged, "the same, and the disk lost a later sector"),
        (ByManifest, HeaderDamaged, Damaged, "both facts say so"),
        (ByManifest, AllWritten, Damaged, "both facts say so"),
    ];

    #[test]
    fn each_combination_of_facts_has_the_right_verdict() {
        for (synced, sectors, verdict, why) in TABLE {
            assert_eq!(judge(synced, sectors), verdict, "{synced:?}, {sectors:?}: {why}");
        }
    }

    #[test]
    fn the_table_has_each_combination_once() {
        for synced in [ByManifest, ByHeader, Unknown] {
            for sectors in [FirstMissing, HeaderDamaged, LaterMissing, AllWritten] {
                let rows = TABLE.iter().filter(|row| (row.0, row.1) == (synced, sectors)).count();
                assert_eq!(rows, 1, "{synced:?}, {sectors:?}");
            }
        }
    }
}
