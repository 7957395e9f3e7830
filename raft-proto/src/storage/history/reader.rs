//! Reconstructs one group's log from all the segments in a directory, retired or live. This module never writes.
//!
//! Unlike recovery, the reader keeps the entries that a snapshot covers, and does not reject a directory. If a batch is
//! missing or corrupt, the history starts after it, because that batch may have replaced any earlier entry.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::segments::{Found, Segment, find_segments, original_name};
use crate::codec;
use crate::payload::read_recovery;
use crate::storage::error::{corrupt, missing, undecodable};
use crate::storage::format::batch::{Batch, Row};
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
    entries: BTreeMap<Index, Located>,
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
    /// The most recently read batch and its location.
    cached: Option<(BatchLocation, Batch)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct BatchLocation {
    /// The position in `segments`.
    segment: usize,
    offset: u64,
    sequence: u64,
}

/// An entry's row, and where to find its payload.
#[derive(Clone, Debug)]
struct Located {
    row: Row,
    batch: BatchLocation,
    payload: std::ops::Range<usize>,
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
        let found = history.segments.last().map(|segment| segment.id.number);
        if let Some(lost) = manifest.segments.last().filter(|live| Some(live.number) > found) {
            history.corrupt_end.get_or_insert((lost.file(), 0));
        }
        history.drop_entries_before_gap();
        let restored = history.restored_position(files);

        for (file, _) in listed.into_iter().filter(|(file, _)| is_ours(file)) {
            let Some((_, index)) = stored_snapshot(&original_name(&file)).filter(|(of, _)| *of == group) else {
                continue;
            };
            match read_head(files, &file, group)? {
                Some(head) if Some(head.position) == restored || history.continues(&head) => {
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
        self.entries.last_key_value().map_or(0, |(index, _)| *index).max(self.outline.last())
    }

    /// The highest index that the directory records as committed.
    pub(crate) fn commit_index(&self) -> Index {
        self.commit.max(FIRST_INDEX)
    }

    /// Returns the states from which the log can be replayed, oldest first. `None` stands for the empty state before
    /// the bootstrap entry.
    pub(crate) fn bases(&self) -> Vec<Option<BaseSnapshot>> {
        let empty = self.entries.contains_key(&FIRST_INDEX).then_some(None);
        empty.into_iter().chain(self.snapshots.iter().cloned().map(Some)).collect()
    }

    /// Returns the index of the entry that contains this revision.
    pub(crate) fn index_of(&self, revision: Revision) -> Option<Index> {
        let row = self.entries.values().map(|entry| &entry.row).find(|row| row.last_revision >= revision)?;
        (row.last_revision - revision < row.count.into()).then_some(row.index)
    }

    /// Returns the kind of an entry without reading it.
    pub(crate) fn kind_at(&self, index: Index) -> Option<EntryKind> {
        self.entries.get(&index).map(|entry| entry.row.kind)
    }

    /// Returns the last entry of the log without its payload.
    pub(crate) fn last_entry(&self) -> Option<Entry> {
        self.entries.last_key_value().map(|(_, entry)| entry.row.entry(Bytes::new()))
    }

    /// Reads an entry, or returns `None` if it is not in the history.
    ///
    /// # Errors
    /// Fails if the entry is unreadable or corrupt.
    pub(crate) fn entry(&mut self, files: &mut dyn ReadFiles, index: Index) -> Result<Option<Entry>, StorageError> {
        let Some(Located { row, batch: location, payload }) = self.entries.get(&index) else { return Ok(None) };
        let segment = &self.segments[location.segment];
        if self.cached.as_ref().is_none_or(|(cached, _)| cached != location) {
            self.cached = match segment.batch(files, location.offset, location.sequence)? {
                Found::Batch(batch) => Some((*location, batch)),
                Found::End | Found::Corrupt => None,
            };
        }

        // Copy the payload, so that a small entry does not keep the whole batch in memory.
        let payload = self.cached.as_ref().map(|(_, batch)| Bytes::copy_from_slice(&batch.payload(payload.clone())));
        let entry = payload.map(|payload| row.entry(payload)).filter(Entry::is_intact);
        let what = || format!("entry {index} of group {} is corrupt", self.group);
        entry.map(Some).ok_or_else(|| corrupt(&segment.file, location.offset, what()))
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
        let file = &source.file;
        let Found::Batch(checkpoint) = source.checkpoint(files)? else {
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
            self.entries.clear();
            self.gap = self.segments[..segment].last().map(|previous| previous.file.clone());
        }

        let mut offset = BLOCK_BYTES + checkpoint.total_bytes;
        *next_sequence = checkpoint.head.sequence + 1;
        loop {
            match source.batch(files, offset, *next_sequence)? {
                Found::Batch(batch) => {
                    let location = BatchLocation { segment, offset, sequence: *next_sequence };
                    self.apply_batch(&batch, location).map_err(|what| undecodable(file, offset, what))?;
                    offset += batch.total_bytes;
                    *next_sequence += 1;
                }
                // If a later segment continues the log, it decides where the log ends.
                end => {
                    self.corrupt_end = matches!(end, Found::Corrupt).then(|| (file.clone(), offset));
                    return Ok(());
                }
            }
        }
    }

    fn apply_batch(&mut self, batch: &Batch, location: BatchLocation) -> Result<(), String> {
        let mut frames = batch.frames()?.into_iter().peekable();
        for (at, (row, payload)) in (0_u32..).zip(batch.entries()) {
            while let Some((_, body)) = frames.next_if(|(rows_before, _)| *rows_before <= at) {
                self.apply_control(body)?;
            }
            if row.group != self.group {
                continue;
            }

            let known_term = self.entries.get(&row.index).map(|known| known.row.term);
            if row.is_moved {
                let is_better = known_term.is_none() || row.entry(batch.payload(payload.clone())).is_intact();
                if !is_better || self.outline.term_at(row.index) != Some(row.term) {
                    continue;
                }
            } else {
                self.outline.push(row.index, row.term)?;
                if known_term.is_some_and(|term| term != row.term) {
                    self.truncate(row.index);
                }
            }
            self.entries.insert(row.index, Located { row, batch: location, payload });
        }
        frames.try_for_each(|(_, body)| self.apply_control(body))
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
                    self.entries.clear();
                }
                // Without these entries, an earlier snapshot is not a base even if a crash has prevented its removal.
                if std::mem::take(&mut self.restarts_at) == meta.position.index {
                    self.entries = self.entries.split_off(&(meta.position.index + 1));
                }
            }
            Control::RestartHistory { group, index } if group == self.group => self.restarts_at = index,
            // The old entries stay until the recovery entry replaces them, so that an interrupted rewind can be
            // repeated.
            Control::Rewind { group } if group == self.group => self.outline = LogOutline::default(),
            Control::Tombstone { group, .. } | Control::Abandon { group } if group == self.group => {
                self.outline = LogOutline::default();
                self.truncate(FIRST_INDEX);
            }
            _ => {}
        }
        Ok(())
    }

    fn truncate(&mut self, from: Index) {
        self.entries.split_off(&from);
        self.commit = self.commit.min(from - 1);
    }

    /// Keeps only the entries that reach the end of the log without a gap.
    fn drop_entries_before_gap(&mut self) {
        let expected = (0..=self.last_index()).rev();
        let count = self.entries.keys().rev().zip(expected).take_while(|(found, expected)| *found == expected).count();
        self.entries = self.entries.split_off(&(self.last_index() + 1 - count as u64));
    }

    /// If the history starts with a recovery entry, as it does after a restore, returns the position that precedes it.
    /// Such an entry skips revisions, so they do not show which snapshot it follows.
    fn restored_position(&mut self, files: &mut dyn ReadFiles) -> Option<Position> {
        let (&first, _) = self.entries.first_key_value().filter(|(_, first)| first.row.kind == EntryKind::Recovery)?;
        let entry = self.entry(files, first).ok()??;
        read_recovery(&entry.payload).ok().map(|recovery| recovery.kept)
    }

    /// Whether the log continues from this snapshot. It does not if entries are missing in between, or if an earlier
    /// rewind discarded the snapshot's state.
    fn continues(&self, head: &SnapshotHead) -> bool {
        let Position { term, index } = head.position;
        let follows = |next: &Located| next.row.last_revision.checked_sub(next.row.count.into());
        match (self.entries.get(&index), self.entries.get(&(index + 1))) {
            (Some(last), _) => last.row.term == term,
            (None, Some(next)) => head.position == self.outline.snapshot() || follows(next) == Some(head.last_revision),
            (None, None) => head.position == self.outline.last_position(),
        }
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
