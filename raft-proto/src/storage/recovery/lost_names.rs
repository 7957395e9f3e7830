//! Parts of the log that the manifest does not name, because renames were lost.
//!
//! A segment rotation gives the next segment its name, and then replaces the manifest. If the server dies between the two,
//! the old manifest stays. And some file systems say that they have synced a directory, and have not: after a power cut, the
//! names are as they were some seconds before, although the log went on. So recovery believes the files themselves. The
//! checkpoint of a segment says where the log before it ends. A segment that follows on from there belongs to the log, whether
//! anything was written to it or not.

use std::collections::BTreeMap;

use super::salvage::find_copy;
use crate::storage::StorageError;
use crate::storage::error::{corrupt, misnamed};
use crate::storage::format::batch::{self, BatchHead, BatchKind};
use crate::storage::format::manifest::{LiveSegment, Manifest};
use crate::storage::format::names::{is_segment, is_spare, new_manifest_name, segment_name};
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES, SegmentId, is_header, read_header};
use crate::types::{FileName, Identity, ReadFiles};

/// The segment that a file of this length was made into, and its length. If the header is damaged, the checkpoint tells.
fn segment_in(
    files: &mut dyn ReadFiles,
    (file, length): (&FileName, u64),
    directory: Identity,
) -> Result<Option<(SegmentId, u64)>, StorageError> {
    let blocks = files.read(file, 0, BLOCK_BYTES as usize + batch::HEADER_BYTES)?;
    let (header, checkpoint) = blocks.split_at(blocks.len().min(BLOCK_BYTES as usize));
    Ok(match is_header(header) {
        true => read_header(header, directory).filter(|(id, _)| *id != SegmentId::NONE),
        false => batch::any_header(checkpoint).map(|it| (it.head.segment, length - length % BLOCK_BYTES)),
    })
}

/// The head of a segment's checkpoint, or of the copy of it.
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

/// The first of the wanted segments of which a file has a batch of records.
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

/// The last segment of a whole manifest that did not get its name. A manifest is written only when all of its segments have theirs.
fn last_in_new_manifest(
    files: &mut dyn ReadFiles,
    listed: &BTreeMap<FileName, u64>,
    directory: Identity,
) -> Result<Option<LiveSegment>, StorageError> {
    let Some(&length) = listed.get(&new_manifest_name()) else { return Ok(None) };
    let manifest = Manifest::decode(&files.read(&new_manifest_name(), 0, length as usize)?).ok();
    Ok(manifest.filter(|manifest| manifest.identity == directory).and_then(|mut manifest| manifest.segments.pop()))
}

/// The segment that continues the log behind its last known one, which ends at `end`. `next_sequence` is the sequence number
/// of the next batch.
///
/// # Errors
/// A file cannot be read, or the last known segment is damaged: the next one says that it was longer.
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
        // If a manifest has named it, it was whole. The replay repairs it, or names the damage.
        return Ok(last_in_new_manifest(files, listed, directory)?.filter(|segment| segment.number == number));
    };
    if id.number != number || synced_segment != last.number || synced_offset < end {
        // An interrupted rotation, after which the log continued in the last segment.
        return Ok(None);
    }
    if (synced_offset, sequence) != (end, next_sequence) {
        let what = format!("the log ends here, and {} says that it went on to {synced_offset}", file.0);
        return Err(corrupt(&segment_name(last.number), end, what));
    }
    Ok(Some(LiveSegment { number, nonce: id.nonce, bytes, first_sequence: sequence, end: None }))
}

/// Checks that no later part of the log has lost its name, or its file.
///
/// # Errors
/// One has, or a file cannot be read.
pub(crate) fn check_nameless(
    files: &mut dyn ReadFiles,
    listed: &BTreeMap<FileName, u64>,
    manifest: &Manifest,
) -> Result<(), StorageError> {
    let (Some(first), Some(last)) = (manifest.segments.first(), manifest.segments.last()) else { return Ok(()) };
    let known = segment_name(first.number)..=segment_name(last.number);
    for (file, &length) in
        listed.iter().filter(|(file, _)| (is_spare(file) || is_segment(file)) && !known.contains(file))
    {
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
            format!("{} has later entries of the log, and this segment is missing or its start is damaged", name.0);
        return Err(corrupt(&segment_name(last.number.saturating_add(1)), 0, what));
    }
    match last_in_new_manifest(files, listed, manifest.identity)?.filter(|segment| segment.number > last.number) {
        Some(segment) => {
            Err(corrupt(&segment_name(segment.number), 0, "the log has continued here, and the file is missing"))
        }
        None => Ok(()),
    }
}
