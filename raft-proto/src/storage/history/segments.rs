//! Finds the segments of a directory, retired or live, and reads their batches. This module never writes.
//!
//! A corrupt batch is salvaged as it is when a server opens the directory, so that the tools see what a server would.

use crate::storage::StorageError;
use crate::storage::format::batch::{self, Batch};
use crate::storage::format::manifest::Manifest;
use crate::storage::format::names::{is_ours, is_segment, retired};
use crate::storage::format::segment::{BLOCK_BYTES, SegmentId, read_header};
use crate::storage::format::stamps::Stamp;
use crate::storage::recovery::salvage::{find_copy, salvage_in};
use crate::storage::recovery::torn_or_damaged::is_torn;
use crate::types::{FileName, ReadFiles};

/// A segment file.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) id: SegmentId,
    pub(super) file: FileName,
    /// The length of the file.
    end: u64,
    /// Whether the manifest records a greater length.
    is_truncated: bool,
}

/// What a segment contains at an offset.
pub(super) enum Found {
    /// A batch whose tables are intact. Its payloads have not been verified.
    Batch(Batch),
    /// Nothing was written here, or the write was interrupted.
    End,
    /// Something was written here, and cannot be read.
    Corrupt,
}

/// Returns the name that a file had before it was retired.
pub(super) fn original_name(file: &FileName) -> FileName {
    retired(file).map_or_else(|| file.clone(), |(_, _, original)| original)
}

/// Identifies the segments by their headers, and sorts them. The manifest supplies the identity of a live segment.
pub(super) fn find_segments(
    files: &mut dyn ReadFiles,
    listed: &[(FileName, u64)],
    manifest: &Manifest,
) -> Result<Vec<Segment>, StorageError> {
    let mut segments = Vec::new();
    for (file, length) in listed.iter().filter(|(file, _)| is_ours(file) && is_segment(&original_name(file))) {
        let live = manifest.segments.iter().find(|live| live.file() == *file);
        let header = read_header(&files.read(file, 0, BLOCK_BYTES as usize)?, manifest.identity);
        if let Some(id) = live.map(|live| live.id()).or(header.map(|(id, _)| id)) {
            let is_truncated = live.is_some_and(|live| *length < live.bytes);
            segments.push(Segment { id, file: file.clone(), end: *length, is_truncated });
        }
    }
    segments.sort_by_key(|segment| segment.id.number);
    Ok(segments)
}

impl Segment {
    /// Reads the first batch, which is the checkpoint.
    pub(super) fn checkpoint(&self, files: &mut dyn ReadFiles) -> Result<Found, StorageError> {
        let header = match batch::header(&files.read(&self.file, BLOCK_BYTES, batch::HEADER_BYTES)?, self.id) {
            Ok(header) => Some(header),
            Err(_) => find_copy(files, &self.file, self.id, BLOCK_BYTES..self.end)?,
        };
        header.map_or(Ok(Found::Corrupt), |header| self.batch(files, BLOCK_BYTES, header.head.sequence))
    }

    /// Reads the batch with this sequence number at `offset`.
    pub(super) fn batch(&self, files: &mut dyn ReadFiles, offset: u64, sequence: u64) -> Result<Found, StorageError> {
        if offset + batch::MIN_BYTES > self.end {
            return Ok(if self.is_truncated { Found::Corrupt } else { Found::End });
        }

        // Read only once unless there is a header, because a running server may write here at any moment.
        let mut bytes = files.read(&self.file, offset, batch::MIN_BYTES as usize)?;
        let header = batch::header(&bytes, self.id).ok().filter(|header| header.head.sequence == sequence);
        if let Some(header) = header.filter(|header| header.total_bytes > batch::MIN_BYTES) {
            bytes = files.read(&self.file, offset, header.total_bytes as usize)?;
        }
        let was_interrupted = is_torn(&bytes, Stamp::new(self.id, sequence));

        Ok(match batch::parse(bytes, self.id).ok().filter(|batch| batch.head.sequence == sequence) {
            Some(batch) if !was_interrupted || batch.verify_payloads().is_ok() => Found::Batch(batch),
            _ if was_interrupted => Found::End,
            _ => match salvage_in(files, (&self.file, self.id, self.end), offset, sequence)? {
                Some(salvaged) => Found::Batch(salvaged.batch),
                None => Found::Corrupt,
            },
        })
    }
}
