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
use crate::storage::format::batch::{self, BatchHead, Header};
use crate::storage::format::manifest::{LiveSegment, Manifest};
use crate::storage::format::names::{is_segment, is_spare, new_manifest_name, segment_name};
use crate::storage::format::segment::{BLOCK_BYTES, SegmentId, read_header};
use crate::types::{FileName, Identity, ReadFiles};

/// A file that was made into a segment: its header is intact, and that of its checkpoint or the copy of it.
struct Begun {
    id: SegmentId,
    bytes: u64,
    checkpoint: Header,
}

fn begun(files: &mut dyn ReadFiles, file: &FileName, directory: Identity) -> Result<Option<Begun>, StorageError> {
    let blocks = files.read(file, 0, 2 * BLOCK_BYTES as usize)?;
    let (header, checkpoint) = blocks.split_at(blocks.len().min(BLOCK_BYTES as usize));
    let Some((id, bytes)) = read_header(header, directory).filter(|(id, _)| *id != SegmentId::NONE) else {
        return Ok(None);
    };
    let checkpoint = match batch::header(checkpoint, id) {
        Ok(checkpoint) => Some(checkpoint),
        Err(_) => find_copy(files, file, id, BLOCK_BYTES..bytes)?,
    };
    Ok(checkpoint.map(|checkpoint| Begun { id, bytes, checkpoint }))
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
    if !listed.contains_key(&file) {
        return Ok(None);
    }
    let Some(Begun { id, bytes, checkpoint }) = begun(files, &file, directory)? else {
        // If a manifest has named it, it was whole. The replay repairs it, or names the damage.
        return Ok(last_in_new_manifest(files, listed, directory)?.filter(|segment| segment.number == number));
    };
    let BatchHead { sequence, synced_segment, synced_offset, .. } = checkpoint.head;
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
    for file in listed.keys().filter(|file| (is_spare(file) || is_segment(file)) && !known.contains(file)) {
        let Some(Begun { id, checkpoint, .. }) = begun(files, file, manifest.identity)? else { continue };
        if id.number <= last.number {
            continue;
        }
        let behind = files.read(file, BLOCK_BYTES + checkpoint.total_bytes, batch::HEADER_BYTES)?;
        if batch::header(&behind, id).is_ok() {
            return Err(misnamed(file, &segment_name(id.number)));
        }
    }
    match last_in_new_manifest(files, listed, manifest.identity)?.filter(|segment| segment.number > last.number) {
        Some(segment) => {
            Err(corrupt(&segment_name(segment.number), 0, "the log has continued here, and the file is missing"))
        }
        None => Ok(()),
    }
}
