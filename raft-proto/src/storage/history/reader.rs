//! Reconstructs one group's log from all the segments in a directory, retired or live. This module never writes.
//!
//! Unlike recovery, the reader keeps the entries that a snapshot covers, and does not reject a directory. If a batch is
//! missing or corrupt, the history starts after it, because that batch may have replaced any earlier entry.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::runs::{RowLocation, Run, Runs, SPAN_BYTES};
use super::segments::{Segment, find_segments, original_name};
use crate::codec;
use crate::payload::read_recovery;
use crate::storage::error::{corrupt, missing, undecodable};
use crate::storage::format::batch::{Batch, BatchRecord};
use crate::storage::format::names::{is_ours, manifest_name, snapshot_name, stored_snapshot};
use crate::storage::format::outline::LogOutline;
use crate::storage::format::record::Control;
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES};
use crate::storage::format::state::State;
use crate::storage::{SnapshotHead, SnapshotReader, Storage, StorageError};
use crate::types::{
    DiskStep, Entry, EntryKind, FIRST_INDEX, FileName, GroupId, Index, Mark, Position, ReadFiles, Revision,
    SnapshotMeta, SnapshotSection,
};

/// The part of a group's log that a directory still contains, and the states from which it can be replayed.
#[derive(Debug)]
pub(crate) struct GroupHistory {
    group: GroupId,
    segments: Vec<Segment>,
    /// The entries, without gaps and up to the end of the log.
    entries: Runs,
    /// The last of them, without its payload.
    last_entry: Option<Entry>,
    /// The outline of the log as a server would see it.
    outline: LogOutline,
    commit: Index,
    /// The snapshots that are followed by the rest of the log, oldest first.
    snapshots: Vec<BaseSnapshot>,
    /// The snapshots that are known to be corrupt, each with its last index.
    pub(crate) corrupt_snapshots: Vec<(Index, FileName)>,
    /// The index at which the history starts over if the next snapshot mark has it, or 0.
    restarts_at: Index,
    /// The last segment after whose readable batches a part of the log is missing.
    pub(crate) gap: Option<FileName>,
    /// The file and offset at which the log ends early, because the rest is corrupt or missing.
    corrupt_end: Option<(FileName, u64)>,
    /// The most recently read run, and its entries with the offsets of their batches. The payloads are not verified.
    cached: Option<(Run, Vec<(Entry, u64)>)>,
}

/// A snapshot from which the log can be replayed.
#[derive(Clone, Debug)]
pub(crate) struct BaseSnapshot {
    pub(crate) head: SnapshotHead,
    pub(crate) file: FileName,
}

impl GroupHistory {
    /// Reads the tables of all segments.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or was written by a newer release.
    pub(crate) fn read(files: &mut dyn ReadFiles, group: GroupId) -> Result<Self, StorageError> {
        let manifest = Storage::manifest(files)?.ok_or_else(|| missing(&manifest_name(), "it is missing"))?;
        let listed = files.list()?;
        let (entries, outline, commit, snapshots, corrupt_snapshots, restarts_at, gap, cached) = Default::default();
        let (segments, corrupt_end) = (find_segments(files, &listed, &manifest)?, None);
        let mut history = Self {
            group,
            segments,
            entries,
            last_entry: None,
            outline,
            commit,
            snapshots,
            corrupt_snapshots,
            restarts_at,
            gap,
            corrupt_end,
            cached,
        };

        let mut next_sequence = 0;
        for segment in 0..history.segments.len() {
            history.read_segment(files, segment, &mut next_sequence)?;
        }
        let found = history.segments.last().map(|segment| segment.found.id.number);
        if let Some(lost) = manifest.segments.last().filter(|live| Some(live.number) > found) {
            history.corrupt_end.get_or_insert((lost.file(), 0));
        }
        history.entries.keep_contiguous(history.last_index());
        let last = history.unverified(files, history.last_index())?;
        history.last_entry = last.map(|(last, _)| Entry { payload: Bytes::new(), ..last.clone() });
        let restored = history.restored_position(files);

        for (file, _) in listed.into_iter().filter(|(file, _)| is_ours(file)) {
            let Some((_, index)) = stored_snapshot(&original_name(&file)).filter(|(of, _)| *of == group) else {
                continue;
            };
            match read_head(files, &file, group)? {
                Some(head) if Some(head.position) == restored || history.continues(files, &head)? => {
                    let at = history.snapshots.partition_point(|other| other.head.position < head.position);
                    history.snapshots.insert(at, BaseSnapshot { head, file });
                }
                Some(_) => {}
                None => history.corrupt_snapshots.push((index, file)),
            }
        }
        Ok(history)
    }

    /// The last index of the log, or 0 if the directory does not have the group.
    pub(crate) fn last_index(&self) -> Index {
        self.entries.indexes().map_or(0, |indexes| *indexes.end()).max(self.outline.last())
    }

    /// The highest index that the directory records as committed.
    pub(crate) fn commit_index(&self) -> Index {
        self.commit.max(FIRST_INDEX)
    }

    /// Returns the states from which the log can be replayed, oldest first. `None` stands for the empty state before
    /// the bootstrap entry.
    pub(crate) fn bases(&self) -> Vec<Option<BaseSnapshot>> {
        let empty = self.entries.get(FIRST_INDEX).map(|_| None);
        empty.into_iter().chain(self.snapshots.iter().cloned().map(Some)).collect()
    }

    /// Returns the index of the entry that contains this revision.
    pub(crate) fn index_of(
        &mut self,
        files: &mut dyn ReadFiles,
        revision: Revision,
    ) -> Result<Option<Index>, StorageError> {
        // Find the first entry that reaches the revision.
        let (mut low, mut high) = self.entries.indexes().map_or((0, 0), RangeInclusive::into_inner);
        while low < high {
            let middle = low.midpoint(high);
            let reaches = self.unverified(files, middle)?.is_some_and(|(entry, _)| entry.last_revision >= revision);
            (low, high) = if reaches { (low, middle) } else { (middle + 1, high) };
        }
        let contains =
            |entry: &Entry| entry.last_revision.checked_sub(revision).is_some_and(|after| after < entry.count.into());
        Ok(self.unverified(files, low)?.is_some_and(|(entry, _)| contains(entry)).then_some(low))
    }

    /// Returns the kind of an entry, even if its payload is corrupt.
    pub(crate) fn kind_at(
        &mut self,
        files: &mut dyn ReadFiles,
        index: Index,
    ) -> Result<Option<EntryKind>, StorageError> {
        Ok(self.unverified(files, index)?.map(|(entry, _)| entry.kind))
    }

    /// Returns the last entry of the log without its payload.
    pub(crate) fn last_entry(&self) -> Option<&Entry> {
        self.last_entry.as_ref()
    }

    /// Reads an entry, or returns `None` if it is not in the history.
    ///
    /// # Errors
    /// Fails if the entry is unreadable or corrupt.
    pub(crate) fn entry(&mut self, files: &mut dyn ReadFiles, index: Index) -> Result<Option<Entry>, StorageError> {
        let Some(&(ref entry, offset)) = self.unverified(files, index)? else { return Ok(None) };
        // Copy the payload, so that a small entry does not keep the whole run in memory.
        let entry = Entry { payload: Bytes::copy_from_slice(&entry.payload), ..entry.clone() };
        if entry.is_intact() { Ok(Some(entry)) } else { Err(self.corrupt_entry(index, offset)) }
    }

    /// Reads an entry whose payload may be corrupt, and returns it with the offset of its batch.
    fn unverified(&mut self, files: &mut dyn ReadFiles, index: Index) -> Result<Option<&(Entry, u64)>, StorageError> {
        let Some(&run) = self.entries.get(index) else { return Ok(None) };
        if self.cached.as_ref().is_none_or(|(cached, _)| *cached != run) {
            self.cached = Some((run, self.read_run(files, run)?));
        }
        let found = self.cached.as_ref().and_then(|(_, entries)| entries.get((index - run.start_index) as usize));
        found.map(Some).ok_or_else(|| self.corrupt_entry(index, run.start.offset))
    }

    /// Reads the entries of a run, as far as its batches are still intact.
    fn read_run(&self, files: &mut dyn ReadFiles, run: Run) -> Result<Vec<(Entry, u64)>, StorageError> {
        let (Run { start, .. }, count) = (run, (run.last + 1 - run.start_index) as usize);
        let piece_bytes = (SPAN_BYTES as usize).min(count * 2 * BLOCK_BYTES as usize);
        let mut batches = self.segments[start.segment].batches(files, (start.offset, start.sequence), piece_bytes);
        let (mut entries, mut skipped_rows) = (Vec::new(), start.row as usize);
        while entries.len() < count
            && let offset = batches.offset
            && let Some(batch) = batches.read()?
        {
            let rows =
                batch.entries().skip(std::mem::take(&mut skipped_rows)).filter(|(row, _)| row.group == self.group);
            entries.extend(rows.map(|(row, payload)| (row.entry(batch.payload(payload)), offset)));
        }
        Ok(entries)
    }

    fn corrupt_entry(&self, index: Index, offset: u64) -> StorageError {
        let segment = self.entries.get(index).expect("the entry is in the history").start.segment;
        corrupt(&self.segments[segment].found.file, offset, format!("entry {index} of group {} is corrupt", self.group))
    }

    /// Checks that the last entry is the end of the log.
    ///
    /// # Errors
    /// Fails if what follows it is corrupt or missing.
    pub(crate) fn check_end(&self) -> Result<(), StorageError> {
        let Some((file, offset)) = &self.corrupt_end else { return Ok(()) };
        Err(corrupt(file, *offset, "the rest of the log cannot be read"))
    }

    /// Applies a segment's batches. `next_sequence` is the sequence number that would continue the log so far.
    fn read_segment(
        &mut self,
        files: &mut dyn ReadFiles,
        segment: usize,
        next_sequence: &mut u64,
    ) -> Result<(), StorageError> {
        let source = self.segments[segment].clone();
        let file = &source.found.file;
        let Some(checkpoint) = source.checkpoint(files)? else {
            self.corrupt_end.get_or_insert((file.clone(), BLOCK_BYTES));
            return Ok(());
        };
        // An interrupted rotation leaves a segment in which the log did not continue.
        if checkpoint.head.sequence < *next_sequence {
            return Ok(());
        }

        if checkpoint.head.sequence > *next_sequence {
            let state = checkpoint.frames().and_then(|all| State::from_frames(all.into_iter().map(|(_, body)| body)));
            let mut state = state.map_err(|what| undecodable(file, BLOCK_BYTES, what))?;
            let state = state.groups.remove(&self.group).unwrap_or_default();
            (self.commit, self.outline) = (state.known_commit(), state.outline);
            self.entries = Runs::default();
            self.gap = self.segments[..segment].last().map(|previous| previous.found.file.clone());
        }

        let start = (BLOCK_BYTES + checkpoint.total_bytes, checkpoint.head.sequence + 1);
        let mut batches = source.batches(files, start, PIECE_BYTES);
        while let location = (RowLocation { segment, offset: batches.offset, sequence: batches.sequence, row: 0 })
            && let Some(batch) = batches.read()?
        {
            self.apply_batch(&batch, location).map_err(|what| undecodable(file, location.offset, what))?;
        }

        // If a later segment continues the log, it decides where the log ends.
        self.corrupt_end = batches.is_corrupt.then(|| (file.clone(), batches.offset));
        *next_sequence = batches.sequence;
        Ok(())
    }

    fn apply_batch(&mut self, batch: &Batch, location: RowLocation) -> Result<(), String> {
        for record in batch.records()? {
            let (at, row, payload) = match record {
                BatchRecord::Entry { at, row, payload } if row.group == self.group => (at, row, payload),
                BatchRecord::Entry { .. } => continue,
                BatchRecord::Control(body) => {
                    self.apply_control(body)?;
                    continue;
                }
            };

            let known_term = self.entries.get(row.index).map(|known| known.term);
            if row.is_moved {
                let is_better = known_term.is_none() || row.entry(batch.payload(payload)).is_intact();
                if !is_better || self.outline.term_at(row.index) != Some(row.term) {
                    self.entries.skip();
                    continue;
                }
            } else {
                self.outline.push(row.index, row.term)?;
                if known_term.is_some_and(|term| term != row.term) {
                    self.truncate(row.index);
                }
            }
            self.entries.insert(row.index, row.term, RowLocation { row: at, ..location });
        }
        Ok(())
    }

    fn apply_control(&mut self, body: &[u8]) -> Result<(), String> {
        match codec::decode_own(body).map_err(|error| error.to_string())? {
            Control::Commit { group, index } if group == self.group => self.commit = self.commit.max(index),
            Control::Truncate { group, from } if group == self.group => {
                self.outline.truncate(from)?;
                self.truncate(from);
            }
            Control::Snapshot { group, meta, lineage, .. } if group == self.group => {
                self.commit = self.commit.max(meta.position.index);
                if !self.outline.mark(meta.position)? && lineage != Mark::RewindUnfinished.encode() {
                    self.entries = Runs::default();
                }
                // Without these entries, an earlier snapshot is not a base even if a crash has prevented its removal.
                if std::mem::take(&mut self.restarts_at) == meta.position.index {
                    self.entries.remove_before(meta.position.index + 1);
                }
            }
            Control::RestartHistory { group, index } if group == self.group => self.restarts_at = index,
            // The old entries stay until the recovery entry replaces them, so that an interrupted rewind can be
            // repeated.
            Control::Rewind { group } if group == self.group => self.outline = LogOutline::default(),
            Control::Tombstone { group, .. } | Control::Abandon { group } | Control::Discard { group, .. }
                if group == self.group =>
            {
                self.outline = LogOutline::default();
                self.truncate(FIRST_INDEX);
            }
            _ => {}
        }
        Ok(())
    }

    fn truncate(&mut self, from: Index) {
        self.entries.truncate(from);
        self.commit = self.commit.min(from - 1);
    }

    /// If the history starts with a recovery entry, as it does after a restore, returns the position that precedes it.
    /// Such an entry skips revisions, so they do not show which snapshot it follows.
    fn restored_position(&mut self, files: &mut dyn ReadFiles) -> Option<Position> {
        let first = *self.entries.indexes()?.start();
        let entry = self.entry(files, first).ok()?.filter(|entry| entry.kind == EntryKind::Recovery)?;
        read_recovery(&entry.payload).ok().map(|recovery| recovery.kept)
    }

    /// Whether the log continues from this snapshot. It does not if entries are missing in between, or if an earlier
    /// rewind discarded the snapshot's state.
    fn continues(&mut self, files: &mut dyn ReadFiles, head: &SnapshotHead) -> Result<bool, StorageError> {
        let Position { term, index } = head.position;
        if let Some(last) = self.entries.get(index) {
            return Ok(last.term == term);
        }
        let next = self.unverified(files, index + 1)?;
        Ok(match next.map(|(next, _)| next.revision_before()) {
            Some(follows) => head.position == self.outline.snapshot() || follows == head.last_revision,
            None => head.position == self.outline.last_position(),
        })
    }
}

impl BaseSnapshot {
    /// Reads and verifies the file, and passes each block to `visit` until that returns false. Returns the snapshot's
    /// metadata if the whole file was read.
    ///
    /// # Errors
    /// Fails if the file is unreadable or corrupt.
    pub(crate) fn read(
        &self,
        files: &mut dyn ReadFiles,
        group: GroupId,
        visit: impl FnMut(SnapshotSection, Bytes) -> bool,
    ) -> Result<Option<SnapshotMeta>, StorageError> {
        read_snapshot(files, &self.file, group, visit)
    }

    /// Returns the steps that take the file out of the history, so that a snapshot mark can refer to it.
    pub(crate) fn reinstate(&self, group: GroupId, meta: &SnapshotMeta) -> Vec<DiskStep> {
        let (from, to) = (self.file.clone(), snapshot_name(group, meta.into()));
        (from != to).then_some(DiskStep::Rename { from, to }).into_iter().chain([DiskStep::SyncDirectory]).collect()
    }
}

/// Reads and verifies a snapshot file, and passes each block to `visit` until that returns false. Returns the
/// snapshot's metadata if the whole file was read.
pub(super) fn read_snapshot(
    files: &mut dyn ReadFiles,
    file: &FileName,
    group: GroupId,
    mut visit: impl FnMut(SnapshotSection, Bytes) -> bool,
) -> Result<Option<SnapshotMeta>, StorageError> {
    let (mut reader, mut offset, mut crc) = (SnapshotReader::new(group), 0, 0);
    while let piece = files.read(file, offset, PIECE_BYTES)?
        && !piece.is_empty()
    {
        let blocks = reader.push(piece.clone()).map_err(|error| corrupt(file, offset, error))?;
        (offset, crc) = (offset + piece.len() as u64, crc32c::crc32c_append(crc, &piece));
        if !blocks.into_iter().all(|(section, block)| visit(section, block)) {
            return Ok(None);
        }
    }
    reader.finish().map_err(|error| corrupt(file, offset, error))?;
    Ok(reader.meta(offset, crc))
}

/// Reads the header of a snapshot file, or returns `None` if it is corrupt.
fn read_head(files: &mut dyn ReadFiles, file: &FileName, group: GroupId) -> Result<Option<SnapshotHead>, StorageError> {
    let (mut reader, mut offset) = (SnapshotReader::new(group), 0);
    while reader.head().is_none() {
        let piece = files.read(file, offset, BLOCK_BYTES as usize)?;
        offset += BLOCK_BYTES;
        if piece.is_empty() || reader.push(piece).is_err() {
            return Ok(None);
        }
    }
    Ok(reader.head().and_then(|head| head.describe()))
}
