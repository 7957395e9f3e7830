//! Finds the segments of a directory, retired or live, and reads their batches in order. This module never writes.

use crate::storage::StorageError;
use crate::storage::format::batch::{self, Batch};
use crate::storage::format::manifest::{LiveSegment, Manifest};
use crate::storage::format::names::{is_ours, is_segment, retired};
use crate::storage::format::segment::{BLOCK_BYTES, SegmentFile, read_header};
use crate::storage::recovery::salvage::find_copy;
use crate::storage::recovery::segment_reader::{Found, SegmentReader};
use crate::types::{FileName, ReadFiles};

/// A segment file.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) found: SegmentFile,
    /// What the manifest records about it, unless it is retired.
    live: Option<LiveSegment>,
}

/// The batches of a segment after its checkpoint.
pub(super) struct Batches<'a> {
    reader: SegmentReader<'a>,
    /// The offset of the next batch.
    pub(super) offset: u64,
    /// The sequence number of the next batch.
    pub(super) sequence: u64,
    /// The length of the file, if the manifest records a greater one.
    truncated_at: Option<u64>,
    /// Whether the batches have ended because the rest is corrupt or missing.
    pub(super) is_corrupt: bool,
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
            let found = SegmentFile { id, file: file.clone(), bytes: *length };
            segments.push(Segment { found, live: live.cloned() });
        }
    }
    segments.sort_by_key(|segment| segment.found.id.number);
    Ok(segments)
}

/// Turns an error that reports corruption into `None`.
fn unless_corrupt<T>(result: Result<T, StorageError>) -> Result<Option<T>, StorageError> {
    result.map(Some).or_else(|error| if error.is_damage() { Ok(None) } else { Err(error) })
}

impl Segment {
    /// Reads the first batch, or returns `None` if it is corrupt.
    pub(super) fn checkpoint(&self, files: &mut dyn ReadFiles) -> Result<Option<Batch>, StorageError> {
        let SegmentFile { id, ref file, bytes } = self.found;
        let header = match batch::header(&files.read(file, BLOCK_BYTES, batch::HEADER_BYTES)?, id) {
            Ok(header) => Some(header),
            Err(_) => find_copy(files, file, id, BLOCK_BYTES..bytes)?,
        };
        let Some(header) = header else { return Ok(None) };
        unless_corrupt(SegmentReader::new(files, &self.found, 0).checkpoint(header.head.sequence))
    }

    /// Prepares to read the batches from `offset` on, `piece_bytes` at a time. The first has this sequence number.
    pub(super) fn batches<'a>(
        &'a self,
        files: &'a mut dyn ReadFiles,
        (offset, sequence): (u64, u64),
        piece_bytes: usize,
    ) -> Batches<'a> {
        let mut reader = SegmentReader::new(files, &self.found, piece_bytes);
        reader.proven = self.live.as_ref().and_then(|live| live.end).unwrap_or(0);
        let truncated_at = self.live.as_ref().filter(|live| self.found.bytes < live.bytes).map(|_| self.found.bytes);
        Batches { reader, offset, sequence, truncated_at, is_corrupt: false }
    }
}

impl Batches<'_> {
    /// Reads the next batch. Its payloads may be corrupt.
    pub(super) fn read(&mut self) -> Result<Option<Batch>, StorageError> {
        match unless_corrupt(self.reader.records(self.offset, self.sequence))? {
            Some(Found::Batch { batch, .. }) => {
                (self.offset, self.sequence) = (self.offset + batch.total_bytes, self.sequence + 1);
                return Ok(Some(batch));
            }
            Some(Found::End(_)) => {
                self.is_corrupt = self.truncated_at.is_some_and(|length| self.offset + batch::MIN_BYTES > length);
            }
            None => self.is_corrupt = true,
        }
        Ok(None)
    }
}
