//! Verifies the retired files, which a server never reads. This module never writes.

use std::collections::BTreeSet;

use super::reader::read_snapshot;
use super::segments::{Segment, find_segments, original_name};
use crate::storage::error::missing;
use crate::storage::format::names::{is_segment, manifest_name, retired, stored_snapshot};
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES};
use crate::storage::{Storage, StorageError};
use crate::types::{FileName, ReadFiles};

/// Returns the retired files that are corrupt or truncated, or after which a file is missing.
///
/// # Errors
/// Fails if the directory or a segment cannot be read.
pub(crate) fn corrupt_history(files: &mut dyn ReadFiles) -> Result<BTreeSet<FileName>, StorageError> {
    let manifest = Storage::manifest(files)?.ok_or_else(|| missing(&manifest_name(), "it is missing"))?;
    let listed = files.list()?;
    let segments = find_segments(files, &listed, &manifest)?;

    let mut corrupt = BTreeSet::new();
    for (file, _) in listed.iter().filter(|(file, _)| retired(file).is_some()) {
        let is_intact = match stored_snapshot(&original_name(file)) {
            Some((group, _)) => read_snapshot(files, file, group, |_, _| true).is_ok(),
            None => !is_segment(&original_name(file)) || segments.iter().any(|segment| segment.found.file == *file),
        };
        corrupt.extend((!is_intact).then(|| file.clone()));
    }

    for pair in segments.windows(2).filter(|pair| retired(&pair[0].found.file).is_some()) {
        // A checkpoint that cannot be read is reported for its own segment.
        let is_intact = match next_sequence(files, &pair[0])? {
            Some(next) => pair[1].checkpoint(files)?.is_none_or(|first| first.head.sequence <= next),
            None => false,
        };
        corrupt.extend((!is_intact).then(|| pair[0].found.file.clone()));
    }
    Ok(corrupt)
}

/// Returns the sequence number that follows a segment's readable batches, or `None` if one of them is corrupt.
fn next_sequence(files: &mut dyn ReadFiles, segment: &Segment) -> Result<Option<u64>, StorageError> {
    let Some(checkpoint) = segment.checkpoint(files)? else { return Ok(None) };
    let start = (BLOCK_BYTES + checkpoint.total_bytes, checkpoint.head.sequence + 1);
    let mut batches = segment.batches(files, start, PIECE_BYTES);
    while let Some(batch) = batches.read()? {
        if batch.verify_payloads().is_err() {
            return Ok(None);
        }
    }
    Ok(Some(batches.sequence))
}
