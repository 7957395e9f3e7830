//! Finds log segments that are missing from the manifest because renames were lost.
//!
//! Segment rotation renames the next segment and then replaces the manifest, so a crash between the two steps leaves
//! the old manifest in place. In addition, some file systems report a directory sync without performing it: after a
//! power failure, the file names are several seconds out of date even though the log kept growing.
//!
//! Recovery therefore trusts the file contents. A segment's checkpoint records where the preceding log ends, and a
//! segment that continues from exactly that point belongs to the log, whether or not any records were written to it.

use std::collections::BTreeMap;

use super::salvage::find_copy;
use crate::storage::StorageError;
use crate::storage::error::{corrupt, misnamed, missing};
use crate::storage::format::batch::{self, BatchHead, BatchKind};
use crate::storage::format::manifest::{LiveSegment, Manifest};
use crate::storage::format::names::{is_segment, is_spare, new_manifest_name, retired, segment_name};
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES, SegmentId, is_header, read_header};
use crate::types::{FileName, Identity, ReadFiles};

/// Returns the ID and length of the segment stored in a file. Falls back to the checkpoint if the header is corrupt.
fn segment_in(
    files: &mut dyn ReadFiles,
    (file, length): (&FileName, u64),
    directory: Identity,
) -> Result<Option<(SegmentId, u64)>, StorageError> {
    let blocks = files.read(file, 0, BLOCK_BYTES as usize + batch::HEADER_BYTES)?;
    let (header, checkpoint) = blocks.split_at(blocks.len().min(BLOCK_BYTES as usize));
    Ok(if is_header(header) {
        read_header(header, directory).filter(|(id, _)| *id != SegmentId::NONE)
    } else {
        batch::any_header(checkpoint).map(|header| (header.head.segment, length - length % BLOCK_BYTES))
    })
}

/// Reads the header of a segment's checkpoint, falling back to the header's copy.
fn checkpoint_of(
    files: &mut dyn ReadFiles,
    file: &FileName,
    (id, bytes): (SegmentId, u64),
) -> Result<Option<BatchHead>, StorageError> {
    let header = match batch::header(&files.read(file, BLOCK_BYTES, batch::HEADER_BYTES)?, id) {
        Ok(header) => Some(header),
        Err(_) => find_copy(files, file, id, BLOCK_BYTES..bytes)?,
    };
    Ok(header.map(|header| header.head).filter(|head| head.kind == BatchKind::Checkpoint))
}

/// Scans a file for a record batch whose segment satisfies `is_wanted`, and returns the first such segment.
fn find_records(
    files: &mut dyn ReadFiles,
    (file, length): (&FileName, u64),
    is_wanted: impl Fn(SegmentId) -> bool,
) -> Result<Option<SegmentId>, StorageError> {
    for at in (0..length).step_by(PIECE_BYTES) {
        let piece = files.read(file, at, PIECE_BYTES)?;
        let mut heads = piece.chunks(BLOCK_BYTES as usize).filter_map(batch::any_header).map(|header| header.head);
        if let Some(head) = heads.find(|head| head.kind == BatchKind::Records && is_wanted(head.segment)) {
            return Ok(Some(head.segment));
        }
    }
    Ok(None)
}

/// Returns the last segment listed in a manifest that was fully written but never renamed. A manifest is written only
/// after all of its segments have been renamed.
fn last_in_new_manifest(
    files: &mut dyn ReadFiles,
    listed: &BTreeMap<FileName, u64>,
    directory: Identity,
) -> Result<Option<LiveSegment>, StorageError> {
    let Some(&length) = listed.get(&new_manifest_name()) else { return Ok(None) };
    let manifest = Manifest::decode(&files.read(&new_manifest_name(), 0, length as usize)?).ok();
    Ok(manifest.filter(|manifest| manifest.identity == directory).and_then(|mut manifest| manifest.segments.pop()))
}

/// Returns the segment that continues the log after the last known segment, which ends at `end`. `next_sequence` is the
/// sequence number of the next batch.
///
/// # Errors
/// Fails if a file cannot be read, or if the next segment shows that the last known segment was longer and is therefore
/// corrupt.
pub(crate) fn next_segment(
    files: &mut dyn ReadFiles,
    listed: &BTreeMap<FileName, u64>,
    directory: Identity,
    last: &LiveSegment,
    (end, next_sequence): (u64, u64),
) -> Result<Option<LiveSegment>, StorageError> {
    let number = last.number.saturating_add(1);
    let file = segment_name(number);
    let Some(&length) = listed.get(&file) else { return Ok(None) };

    let segment = segment_in(files, (&file, length), directory)?;
    let checkpoint = segment.map(|segment| checkpoint_of(files, &file, segment)).transpose()?.flatten();
    let Some(((id, bytes), BatchHead { sequence, synced_segment, synced_offset, .. })) = segment.zip(checkpoint) else {
        // If a manifest lists the segment, it was once intact. Replay will repair it or report the corruption.
        return Ok(last_in_new_manifest(files, listed, directory)?.filter(|segment| segment.number == number));
    };

    if id.number != number || synced_segment != last.number || synced_offset < end {
        // An interrupted rotation, after which the log continued in the last segment.
        return Ok(None);
    }
    if (synced_offset, sequence) != (end, next_sequence) {
        let what = format!("the log ends here, but {} shows that it continued to offset {synced_offset}", file.0);
        return Err(corrupt(&segment_name(last.number), end, what));
    }
    Ok(Some(LiveSegment { number, nonce: id.nonce, bytes, first_sequence: sequence, end: None }))
}

/// Checks that no later segment of the log is misnamed or missing.
///
/// # Errors
/// Fails if there is such a segment, or if a file cannot be read.
pub(crate) fn check_unlisted_segments(
    files: &mut dyn ReadFiles,
    listed: &BTreeMap<FileName, u64>,
    manifest: &Manifest,
) -> Result<(), StorageError> {
    let (Some(first), Some(last)) = (manifest.segments.first(), manifest.segments.last()) else { return Ok(()) };
    let known = segment_name(first.number)..=segment_name(last.number);

    // A retired segment can be recycled too.
    let was_segment = |file| retired(file).is_some_and(|(_, _, original)| is_segment(&original));
    let is_candidate = |file| (is_spare(file) || is_segment(file) || was_segment(file)) && !known.contains(file);

    for (file, &length) in listed.iter().filter(|(file, _)| is_candidate(file)) {
        let records = match segment_in(files, (file, length), manifest.identity)? {
            Some((id, _)) if id.number > last.number => find_records(files, (file, length), |found| found == id)?,
            None if is_segment(file) && file > known.end() => {
                find_records(files, (file, length), |found| segment_name(found.number) == *file)?
            }
            _ => None,
        };

        let Some(name) = records.map(|id| segment_name(id.number)) else { continue };
        if name != *file {
            return Err(misnamed(file, &name));
        }
        let what =
            format!("{} contains later log entries, but this segment is missing or its start is corrupt", name.0);
        return Err(corrupt(&segment_name(last.number.saturating_add(1)), 0, what));
    }

    match last_in_new_manifest(files, listed, manifest.identity)?.filter(|segment| segment.number > last.number) {
        Some(segment) => {
            Err(missing(&segment_name(segment.number), "the log continued in this file, but it is missing"))
        }
        None => Ok(()),
    }
}
