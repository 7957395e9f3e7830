//! Delta transfer: receives only those blocks of the application's files that this server does not already have.
//!
//! The *base* is this server's latest snapshot, regardless of which server created it. Once the hashes at the start of
//! the new file have arrived, they are compared with the base's hashes. Blocks that differ are requested from the
//! sender, and the rest are copied from the base.
//!
//! None of this state is durable or trusted. The new file is still append-only, is identical to the sender's file, and
//! is verified as a whole. If verification fails, the base may be corrupt, so the next attempt does not use it.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::super::work::{Purpose, StoringStep};
use super::super::{SnapshotError, SnapshotOrigin, SnapshotReader, Storage};
use super::MAX_UNWRITTEN_BYTES;
use crate::storage::format::listing::{BlockHash, Extent};
use crate::storage::format::names::{SnapshotKey, snapshot_name};
use crate::storage::format::snapshot_file::{BLOCK_HEADER_BYTES, FOOTER_BYTES};
use crate::types::{DiskStep, DiskWork, GroupId, SnapshotMeta, SnapshotSection};

/// The maximum number of hash bytes compared in one step. Command processing is blocked during a step.
const SCAN_BYTES: u64 = 64 << 10;

/// The maximum size of one copy operation, in bytes.
const COPY_BYTES: u64 = 1 << 20;

/// The number of maximum-size copies queued for the disk, unless a received chunk requires more.
const COPIES_AHEAD: u64 = 4;

/// The maximum number of ranges requested from the sender at a time.
const MAX_RANGES: usize = 1024;

/// Tracks the blocks that an incoming snapshot shares with its base.
#[derive(Debug)]
pub(super) struct Delta {
    pub(super) base: SnapshotKey,
    base_scan: Scan,
    new_scan: Scan,
    is_reading: bool,
    /// The hashes and offsets of the base's blocks. Cleared once all hashes have been compared.
    known: BTreeSet<(BlockHash, u64)>,
    /// The ranges still to be copied, ordered by their offset in the new file.
    copies: VecDeque<SharedRange>,
}

/// A range of the new file that also occurs in the base.
#[derive(Debug)]
struct SharedRange {
    in_new: Range<u64>,
    /// The start offset in the base.
    in_base: u64,
}

/// Reads the hashes of a snapshot file.
#[derive(Debug)]
struct Scan {
    reader: SnapshotReader,
    /// The range of the file that remains to be read.
    unread: Range<u64>,
    /// The block that the last hash belongs to. The next block starts at file offset `next_at`.
    last: Extent,
    next_at: u64,
    file_bytes: u64,
}

impl Scan {
    fn new(group: GroupId, meta: &SnapshotMeta) -> Self {
        let (reader, last) = (SnapshotReader::new(group), Extent::default());
        Self { reader, unread: 0..meta.hashes_end, last, next_at: meta.hashes_end, file_bytes: meta.file_bytes }
    }

    /// Consumes the next chunk and returns the hashes in it, each with the file range of its block.
    fn push(&mut self, group: GroupId, bytes: Bytes) -> Result<Vec<(BlockHash, Range<u64>)>, SnapshotError> {
        let damaged = || SnapshotError::Damaged { group, what: "its hashes are inconsistent with its length".into() };
        if bytes.is_empty() {
            return Err(damaged());
        }

        self.unread.start += bytes.len() as u64;
        let blocks = self.reader.push(bytes)?;
        let hashes = blocks.iter().filter(|(section, _)| *section == SnapshotSection::Hashes);
        let mut found = Vec::new();
        for hash in hashes.flat_map(|(_, hashes)| hashes.as_chunks().0) {
            self.last =
                self.reader.listing().and_then(|listing| listing.next_extent(self.last, 1)).ok_or_else(damaged)?;
            let end = self.next_at.saturating_add((BLOCK_HEADER_BYTES + self.last.length) as u64);
            found.push((*hash, std::mem::replace(&mut self.next_at, end)..end));
        }

        // This check ensures that no copy reaches the footer, so the last bytes always come from the sender.
        let fits = self.next_at.saturating_add(FOOTER_BYTES as u64) == self.file_bytes;
        if self.unread.is_empty() && !fits { Err(damaged()) } else { Ok(found) }
    }
}

impl Delta {
    /// Processes the result of a read. The base is read first, then the new file.
    pub(super) fn compare(&mut self, group: GroupId, bytes: Bytes) -> Result<(), SnapshotError> {
        self.is_reading = false;
        if !self.base_scan.unread.is_empty() {
            let blocks = self.base_scan.push(group, bytes)?;
            self.known.extend(blocks.into_iter().map(|(hash, location)| (hash, location.start)));
            return Ok(());
        }

        for (hash, in_new) in self.new_scan.push(group, bytes)? {
            // Among identical blocks, such as empty pages, prefer the one that extends the previous copy.
            if let Some(last) = self.copies.back_mut().filter(|last| last.in_new.end == in_new.start)
                && self.known.contains(&(hash, last.in_base + (last.in_new.end - last.in_new.start)))
            {
                last.in_new.end = in_new.end;
            } else if let Some(&(_, in_base)) = self.known.range((hash, 0)..=(hash, u64::MAX)).next() {
                self.copies.push_back(SharedRange { in_new, in_base });
            }
        }

        if self.is_compared() {
            self.known.clear();
        }
        Ok(())
    }

    fn is_compared(&self) -> bool {
        self.new_scan.unread.is_empty()
    }

    /// Returns the base offset and length of the copy that continues the new file at `file_bytes`, if any.
    fn take_copy(&mut self, file_bytes: u64, max_bytes: u64) -> Option<(u64, u64)> {
        while self.copies.pop_front_if(|first| first.in_new.end <= file_bytes).is_some() {}
        let first = self.copies.front().filter(|first| self.is_compared() && first.in_new.start <= file_bytes)?;
        Some((first.in_base + (file_bytes - first.in_new.start), max_bytes.min(first.in_new.end - file_bytes)))
    }

    /// The next ranges that the sender must send for a file of this length.
    fn wanted(&self, file_bytes: u64) -> Vec<Range<u64>> {
        let (copies, end) = if self.is_compared() {
            (self.copies.range(..), self.new_scan.file_bytes)
        } else {
            (self.copies.range(..0), self.new_scan.unread.end)
        };
        let starts = std::iter::once(0).chain(copies.clone().map(|copy| copy.in_new.end));
        let ends = copies.map(|copy| copy.in_new.start).chain([end]);
        let gaps = starts.zip(ends).map(|(start, end)| start.max(file_bytes)..end);
        gaps.filter(|gap| !gap.is_empty()).take(MAX_RANGES).collect()
    }
}

impl Storage {
    /// Returns the next ranges of the incoming snapshot to request from the sender, in order. The list is empty while
    /// hashes are being compared, after which
    /// [`StorageEvent::SnapshotProgress`](super::super::StorageEvent::SnapshotProgress) is reported. `None` means that
    /// the sender must send everything after [`Storage::received_bytes`].
    pub fn wanted_ranges(&self, group: GroupId) -> Option<Vec<Range<u64>>> {
        let storing = self.snapshots.storing.get(&(group, SnapshotOrigin::Peer))?;
        Some(storing.delta.as_ref()?.wanted(storing.file_bytes))
    }

    /// Creates a delta for this snapshot if both it and the base contain application files.
    pub(super) fn delta_for(&self, group: GroupId, meta: &SnapshotMeta) -> Option<Box<Delta>> {
        let has_files = |meta: &&SnapshotMeta| (1..meta.file_bytes).contains(&meta.hashes_end);
        let (base, meta) = self.snapshot(group).filter(has_files).zip(Some(meta).filter(has_files))?;
        let is_usable =
            self.holds_snapshot(group, base) && self.snapshots.failed_bases.get(&group) != Some(&base.into());
        is_usable.then(|| {
            let (base_scan, new_scan) = (Scan::new(group, base), Scan::new(group, meta));
            let (known, copies) = Default::default();
            Box::new(Delta { base: base.into(), base_scan, new_scan, is_reading: false, known, copies })
        })
    }

    /// Reads the next hashes, or copies the next blocks.
    pub(super) fn advance_delta(&mut self, group: GroupId) {
        let (origin, scan_bytes) = (SnapshotOrigin::Peer, self.piece_bytes(SCAN_BYTES));
        let Some(storing) = self.snapshots.storing.get_mut(&(group, origin)) else { return };
        let Some(delta) = storing.delta.as_mut().filter(|delta| !delta.is_reading && !storing.is_finished) else {
            return;
        };

        let (file, unread) = if !delta.base_scan.unread.is_empty() {
            (snapshot_name(group, delta.base), &delta.base_scan.unread)
        } else if !delta.is_compared() && storing.written_bytes >= delta.new_scan.unread.end {
            (storing.temporary.clone(), &delta.new_scan.unread)
        } else {
            let written_bytes = storing.written_bytes;
            return self.copy_until(group, written_bytes + COPIES_AHEAD * self.piece_bytes(COPY_BYTES));
        };

        let length = (unread.end - unread.start).min(scan_bytes) as usize;
        let purpose = Purpose::Storing { group, origin, attempt: storing.attempt, step: StoringStep::Compare };
        self.work.submit(DiskWork::Read { file, offset: unread.start, length, is_uncached: false }, purpose);
        delta.is_reading = true;
    }

    /// Appends blocks from the base until the file reaches `end` or the next block has to come from the sender.
    pub(super) fn copy_until(&mut self, group: GroupId, end: u64) {
        let (origin, max_bytes) = (SnapshotOrigin::Peer, self.piece_bytes(COPY_BYTES));
        while let Some(storing) = self.snapshots.storing.get_mut(&(group, origin))
            && storing.file_bytes < end.min(storing.written_bytes + MAX_UNWRITTEN_BYTES)
            && let Some(delta) = &mut storing.delta
            && let Some((from_offset, length)) = delta.take_copy(storing.file_bytes, max_bytes)
        {
            let (from, file) = (snapshot_name(group, delta.base), storing.temporary.clone());
            let copy = DiskStep::Copy { from, from_offset, file, offset: storing.file_bytes, length: length as usize };
            self.extend(group, origin, length, Some(copy));
        }
    }
}
