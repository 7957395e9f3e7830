//! Reads the log's segments in order and applies their records. This module never writes.

use std::collections::BTreeMap;

use bytes::BytesMut;

use super::salvage::{Patch, salvage};
use super::torn_or_damaged::is_torn;
use crate::codec;
use crate::storage::error::{corrupt, undecodable, unknown_version};
use crate::storage::format::batch::{self, Batch, BatchHead, BatchKind, Fault};
use crate::storage::format::manifest::LiveSegment;
use crate::storage::format::names::segment_name;
use crate::storage::format::record::Control;
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES, VERSION, check_header};
use crate::storage::format::stamps::{SECTOR_BYTES, Stamp, batches_after};
use crate::storage::format::state::{LogChange, State, keeps_payload};
use crate::storage::read::locations::{LiveEntries, Location, Locations, Run};
use crate::storage::{StorageError, TornTail};
use crate::types::{FileName, GroupId, Identity, Lineage, ReadFiles};

/// A generous upper bound on the number of batches in flight at a crash, used to recognize their sectors after the end
/// of the log.
const MAX_IN_FLIGHT: u64 = 1 << 16;

/// The log, as replayed so far.
#[derive(Debug, Default)]
pub(crate) struct ReplayedLog {
    pub(crate) state: State,
    pub(crate) locations: BTreeMap<GroupId, Locations>,
    pub(crate) live: LiveEntries,
    /// The groups deleted by the replayed records.
    pub(crate) tombstones: Vec<(GroupId, Lineage)>,
    /// The sequence number of the next batch.
    pub(crate) next_sequence: u64,
    /// The blocks to write back to corrupt segment headers and salvaged batches.
    pub(crate) patches: Vec<Patch>,
    /// The file and offset of any corrupt batch tables, table copies, stamps or segment headers.
    pub(crate) damaged_tables: Vec<(FileName, u64)>,
}

/// Why a batch with intact tables cannot be applied.
#[derive(Debug)]
pub(crate) enum ReplayError {
    /// A payload that recovery needs is corrupt.
    Damaged(String),
    /// A record is unknown to this release, or is inconsistent with the log under this release's rules.
    Undecodable(String),
}

impl From<String> for ReplayError {
    fn from(what: String) -> Self {
        Self::Undecodable(what)
    }
}

/// Returns the batch to replay in place of the one that was read. Only a conversion changes it.
pub(crate) type Translate<'a> = &'a mut dyn FnMut(Batch) -> Result<Batch, StorageError>;

/// Reads one segment from its start, in large pieces.
pub(crate) struct SegmentReader<'a> {
    files: &'a mut dyn ReadFiles,
    segment: &'a LiveSegment,
    /// Where its batches end, if that is known.
    end: Option<u64>,
    file: FileName,
    /// The offset known to be synced, according to a header found after an invalid batch.
    proven: u64,
    /// Data that has been read but not yet consumed. It starts at `piece_offset`.
    piece: BytesMut,
    piece_offset: u64,
}

/// Where the replay of a segment ended.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SegmentEnd {
    /// The end of the last batch that is kept, in bytes.
    pub(crate) offset: u64,
    /// Everything below this offset is durable, according to the manifest or a retained batch.
    pub(crate) synced: u64,
    /// The torn writes that a crash left after `offset`, if any.
    pub(crate) torn_tail: Option<TornTail>,
}

/// The result of scanning a segment after its last intact batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct TailScan {
    /// The highest synced offset in any header found, or 0 if there is none.
    synced: u64,
    /// The end offset of the last sector stamped by the next batch or a later one.
    end: u64,
}

impl<'a> SegmentReader<'a> {
    /// Starts reading a segment.
    ///
    /// # Errors
    /// Fails if the file cannot be read or has another segment's header.
    pub(crate) fn open(
        files: &'a mut dyn ReadFiles,
        segment: &'a LiveSegment,
        directory: Identity,
        log: &mut ReplayedLog,
    ) -> Result<Self, StorageError> {
        let file = segment_name(segment.number);
        let end = segment.end;
        let mut reader = Self { files, segment, end, file, proven: 0, piece: BytesMut::new(), piece_offset: 0 };
        let found = reader.bytes(0, BLOCK_BYTES as usize)?;
        if let Some(header) = check_header(found, segment.id(), directory, segment.bytes)? {
            // The checkpoint will show whether this is the right file.
            log.patches.push(Patch { segment: segment.number, offset: 0, block: header.into() });
            log.damaged_tables.push((reader.file.clone(), 0));
        }
        Ok(reader)
    }

    /// Applies all of the segment's batches to `log`. `is_first` and `is_last` give its position in the manifest's
    /// segment list.
    ///
    /// # Errors
    /// Fails if the segment is corrupt beyond repair, is unreadable, or was written by a newer release.
    pub(crate) fn replay(
        &mut self,
        log: &mut ReplayedLog,
        is_first: bool,
        is_last: bool,
        translate: Translate<'_>,
    ) -> Result<SegmentEnd, StorageError> {
        let mut offset = self.replay_checkpoint(log, is_first, translate)?;
        // The manifest names a segment only after its checkpoint is synced.
        let mut synced = offset;

        let (synced, torn_tail) = loop {
            if self.end == Some(offset) && is_last && self.was_reopened(offset, log)? {
                self.end = None;
            }
            if self.end == Some(offset) {
                break (offset, None);
            }

            let (batch, is_whole) = match self.batch(log, offset, log.next_sequence)? {
                Ok(batch) => (batch, true),
                // The batch is intact, but this release cannot read it.
                Err(fault @ Fault::Unknown(_)) => return Err(self.damage(offset, &fault)),
                Err(fault) => match self.torn_bytes(offset, log.next_sequence)? {
                    Some(bytes) => {
                        break (synced, (bytes > 0).then(|| TornTail { file: self.file.clone(), offset, bytes }));
                    }
                    None => (self.salvage(log, offset, log.next_sequence, &fault)?, false),
                },
            };

            // Detect an interrupted write from an earlier incarnation that the next incarnation failed to clear. It was
            // never acknowledged and must not be applied after data that was written later.
            if batch.head.incarnation < log.incarnation() {
                let what = "the batch is from an earlier incarnation than the preceding batch";
                return Err(corrupt(&self.file, offset, what));
            }
            if batch.head.kind != BatchKind::Records {
                return Err(corrupt(&self.file, offset, "unexpected checkpoint in the middle of the segment"));
            }

            let (head, total_bytes) = (batch.head, batch.total_bytes);
            let replayed = log.replay(&translate(batch)?, self.segment.number, offset, is_whole);
            replayed.map_err(|error| match error {
                ReplayError::Damaged(what) => corrupt(&self.file, offset, what),
                ReplayError::Undecodable(what) => undecodable(&self.file, offset, what),
            })?;
            synced = synced.max(self.synced_by(&head));
            offset += total_bytes;
            log.next_sequence += 1;
        };
        Ok(SegmentEnd { offset, synced, torn_tail })
    }

    /// Salvages the batch at `offset`, which failed validation with `fault`.
    ///
    /// # Errors
    /// Fails if both the tables and their copy are corrupt.
    fn salvage(
        &mut self,
        log: &mut ReplayedLog,
        offset: u64,
        sequence: u64,
        fault: &Fault,
    ) -> Result<Batch, StorageError> {
        let salvaged =
            salvage(self.files, self.segment, offset, sequence)?.ok_or_else(|| self.damage(offset, fault))?;
        log.patches.extend(salvaged.patches);
        log.damaged_tables.extend(salvaged.is_from_copy.then(|| (self.file.clone(), offset)));
        Ok(salvaged.batch)
    }

    /// Whether a later incarnation wrote past the recorded end of the log. If so, it replaced the manifest first, and
    /// the file system lost that rename (`lost_names.rs`).
    fn was_reopened(&mut self, offset: u64, log: &ReplayedLog) -> Result<bool, StorageError> {
        let id = self.segment.id();
        let header = batch::header(self.bytes(offset, batch::HEADER_BYTES)?, id);
        let is_next = |head: BatchHead| head.sequence == log.next_sequence && head.incarnation > log.incarnation();
        Ok(header.is_ok_and(|header| is_next(header.head)))
    }

    /// Determines why there is no intact batch with this sequence number at `offset`. Returns the number of bytes left
    /// by interrupted writes if the log is torn, or `None` if the batch is corrupt.
    fn torn_bytes(&mut self, offset: u64, sequence: u64) -> Result<Option<u64>, StorageError> {
        // Data that the manifest or a later header records as synced was fully written, even if the disk now returns
        // older data.
        if self.end.is_some() || self.proven > offset {
            return Ok(None);
        }

        let id = self.segment.id();
        let header = batch::header(self.bytes(offset, batch::HEADER_BYTES)?, id).ok();
        let header = header.filter(|header| header.head.sequence == sequence);
        let length = header.map_or(batch::MIN_BYTES, |header| header.total_bytes);
        let may_have_batch = offset + batch::MIN_BYTES <= self.segment.bytes;
        if may_have_batch && !is_torn(self.bytes(offset, length as usize)?, Stamp::new(id, sequence)) {
            return Ok(None);
        }

        let rest = self.scan_tail(offset, sequence)?;
        self.proven = rest.synced;
        Ok((rest.synced <= offset).then_some(rest.end - offset))
    }

    /// Compares the segment's checkpoint with the log replayed so far, and returns the checkpoint's end offset. The
    /// first segment's checkpoint provides the initial state instead.
    fn replay_checkpoint(
        &mut self,
        log: &mut ReplayedLog,
        is_first: bool,
        translate: Translate<'_>,
    ) -> Result<u64, StorageError> {
        let checkpoint = match self.batch(log, BLOCK_BYTES, self.segment.first_sequence)? {
            Ok(batch) => batch,
            Err(fault @ Fault::Unknown(_)) => return Err(self.damage(BLOCK_BYTES, &fault)),
            Err(fault) => self.salvage(log, BLOCK_BYTES, self.segment.first_sequence, &fault)?,
        };
        if checkpoint.head.kind != BatchKind::Checkpoint {
            return Err(corrupt(&self.file, BLOCK_BYTES, "the segment does not begin with a checkpoint"));
        }

        let end = BLOCK_BYTES + checkpoint.total_bytes;
        let checkpoint = translate(checkpoint)?;
        let frames = checkpoint.frames().map_err(|what| undecodable(&self.file, BLOCK_BYTES, what))?;
        let state = State::from_frames(frames.into_iter().map(|(_, body)| body))
            .map_err(|what| undecodable(&self.file, BLOCK_BYTES, what))?;
        if is_first {
            log.state = state;
        } else if log.state != state || log.next_sequence != self.segment.first_sequence {
            let what = "the checkpoint does not match the preceding segments";
            return Err(corrupt(&self.file, BLOCK_BYTES, what));
        }

        log.next_sequence = self.segment.first_sequence + 1;
        Ok(end)
    }

    /// Reads the batch at `offset` if it has this sequence number and is intact, including its payloads. If only the
    /// stamps or the copy of the tables are wrong, the batch counts as intact and they are repaired.
    fn batch(
        &mut self,
        log: &mut ReplayedLog,
        offset: u64,
        sequence: u64,
    ) -> Result<Result<Batch, Fault>, StorageError> {
        let id = self.segment.id();
        let total_bytes = match batch::header(self.bytes(offset, batch::HEADER_BYTES)?, id) {
            Ok(header) => header.total_bytes,
            Err(fault) => return Ok(Err(fault)),
        };
        if offset + total_bytes > self.segment.bytes {
            return Ok(Err(Fault::Header("the batch extends past the end of the segment")));
        }

        let bytes = self.take(offset, total_bytes as usize)?;
        let has_stamps = Stamp::new(id, sequence).is_on_all(&bytes);
        let batch = match batch::parse_in_place(bytes, id) {
            Ok(batch) => batch,
            Err(fault) => return Ok(Err(fault)),
        };
        if batch.head.sequence != sequence {
            return Ok(Err(Fault::Header("the batch does not have the next sequence number")));
        }
        if let Err(fault) = batch.verify_payloads() {
            return Ok(Err(fault));
        }

        if !(has_stamps && batch.has_copy()) {
            if !is_torn(self.bytes(offset, total_bytes as usize)?, Stamp::new(id, sequence)) {
                log.damaged_tables.push((self.file.clone(), offset));
            }
            log.patches.extend(
                salvage(self.files, self.segment, offset, sequence)?.into_iter().flat_map(|salvaged| salvaged.patches),
            );
        }
        Ok(Ok(batch))
    }

    /// Scans the rest of the segment from `offset`, where the batch with this sequence number was expected. A header
    /// counts even if the rest of its batch is torn, because its synced position was accurate when it was written.
    fn scan_tail(&mut self, offset: u64, sequence: u64) -> Result<TailScan, StorageError> {
        let id = self.segment.id();
        let mut rest = TailScan { synced: 0, end: offset };
        for at in (offset..self.segment.bytes).step_by(BLOCK_BYTES as usize) {
            let block = self.bytes(at, BLOCK_BYTES as usize)?;
            let header = batch::header(block, id);
            let was_in_flight = |sector| batches_after(id, sequence, sector).is_some_and(|after| after < MAX_IN_FLIGHT);
            if let Some(last) = block.chunks_exact(SECTOR_BYTES).rposition(was_in_flight) {
                rest.end = at + ((last + 1) * SECTOR_BYTES) as u64;
            }
            match header {
                Ok(header) => rest.synced = rest.synced.max(self.synced_by(&header.head)),
                Err(fault @ Fault::Unknown(_)) => return Err(self.damage(at, &fault)),
                Err(Fault::Header(_) | Fault::Payload { .. }) => {}
            }
        }
        Ok(rest)
    }

    /// The synced offset recorded in a batch, or 0 if the synced position is in another segment.
    fn synced_by(&self, head: &BatchHead) -> u64 {
        if head.synced_segment == self.segment.number { head.synced_offset } else { 0 }
    }

    /// Returns `length` bytes starting at `offset`, or fewer at the end of the segment.
    fn bytes(&mut self, offset: u64, length: usize) -> Result<&[u8], StorageError> {
        let length = length.min((self.segment.bytes.saturating_sub(offset)) as usize);
        let start = offset.checked_sub(self.piece_offset).map(|start| start as usize);
        let start = match start.filter(|start| start + length <= self.piece.len()) {
            Some(start) => start,
            None => {
                self.piece = self.files.read(&self.file, offset, length.max(PIECE_BYTES))?.into();
                self.piece_offset = offset;
                0
            }
        };
        Ok(&self.piece[start..self.piece.len().min(start + length)])
    }

    /// Like `bytes`, but removes the data from the buffer so that the caller can modify it. A later access rereads it.
    fn take(&mut self, offset: u64, length: usize) -> Result<BytesMut, StorageError> {
        let length = self.bytes(offset, length)?.len();
        let before = (offset - self.piece_offset) as usize;
        let mut taken = self.piece.split_to(before + length);
        self.piece_offset = offset + length as u64;
        Ok(taken.split_off(before))
    }

    /// Converts a fault at `offset` into an error.
    fn damage(&self, offset: u64, fault: &Fault) -> StorageError {
        match fault {
            Fault::Header(what) => corrupt(&self.file, offset, what),
            Fault::Payload { group, index } => {
                corrupt(&self.file, offset, format!("the payload of entry {index} of group {group} is corrupt"))
            }
            Fault::Unknown(version) if *version != VERSION => {
                undecodable(&self.file, offset, unknown_version(*version, VERSION))
            }
            Fault::Unknown(_) => {
                undecodable(&self.file, offset, "the batch or one of its entries is of an unknown kind")
            }
        }
    }
}

impl ReplayedLog {
    /// The number of the latest incarnation so far; 0 if there is none.
    fn incarnation(&self) -> u64 {
        self.state.server.incarnations.last().map_or(0, |last| last.number)
    }

    /// Applies a batch's records in the order they were appended. `is_whole` means that its payloads have already been
    /// verified.
    pub(crate) fn replay(
        &mut self,
        batch: &Batch,
        segment: u32,
        offset: u64,
        is_whole: bool,
    ) -> Result<(), ReplayError> {
        let block = (offset / BLOCK_BYTES) as u32;
        let blocks = (batch.total_bytes / BLOCK_BYTES) as u32;
        let mut frames = batch.frames()?.into_iter().peekable();
        let mut run: Option<(GroupId, Run)> = None;

        for (at, (row, range)) in (0_u32..).zip(batch.entries()) {
            while let Some((_, body)) = frames.next_if(|frame| frame.0 <= at) {
                self.add_run(run.take());
                self.replay_control(body)?;
            }

            let location = Location { segment, block, blocks, row: at };
            let bytes = row.payload_bytes.saturating_add(batch::ROW_BYTES as u32);
            let entry = || row.entry(batch.payload(range.clone()));
            let damaged = if is_whole { None } else { Some(entry()).filter(|entry| !entry.is_intact()) };
            let state = self.state.group(row.group);
            if row.is_moved {
                let is_live = row.index > state.outline.snapshot().index;
                let is_present = is_live && state.outline.term_at(row.index) == Some(row.term);
                self.add_run(run.take());
                let locations = self.locations.entry(row.group).or_default();
                // A corrupt copy never replaces an existing copy.
                if is_present && (damaged.is_none() || locations.location(row.index).is_none()) {
                    locations.set(row.index, location, bytes, &mut self.live);
                    locations.damaged.note_copy(row.index, damaged.as_ref());
                }
                continue;
            }

            if let Some(damaged) = &damaged {
                if keeps_payload(row.index, row.kind) {
                    let what = format!("the configuration in entry {} of group {} is corrupt", row.index, row.group);
                    return Err(ReplayError::Damaged(what));
                }
                self.locations.entry(row.group).or_default().damaged.insert(row.index, Some(damaged));
            }

            state.apply_entry(row.index, row.term, row.kind, entry)?;
            match &mut run {
                Some((group, run)) if *group == row.group => {
                    run.count += 1;
                    run.bytes = run.bytes.saturating_add(bytes);
                }
                _ => {
                    let next_run = Run { first: row.index, count: 1, location, bytes };
                    self.add_run(run.replace((row.group, next_run)));
                }
            }
        }

        self.add_run(run);
        Ok(frames.try_for_each(|(_, body)| self.replay_control(body))?)
    }

    /// Records the location of a run of consecutive entries from one group.
    fn add_run(&mut self, run: Option<(GroupId, Run)>) {
        if let Some((group, run)) = run {
            self.locations.entry(group).or_default().push(run, &mut self.live);
        }
    }

    fn replay_control(&mut self, body: &[u8]) -> Result<(), String> {
        let control: Control = codec::decode_own(body).map_err(|error| error.to_string())?;
        let (locations, live) = (&mut self.locations, &mut self.live);
        match self.state.apply(&control)? {
            LogChange::None => {}
            LogChange::Truncated { group, from } => locations.entry(group).or_default().truncate(from, live),
            LogChange::Replaced { group } => locations.entry(group).or_default().truncate(0, live),
            LogChange::Deleted { group, lineage } => {
                locations.remove(&group).unwrap_or_default().truncate(0, live);
                self.tombstones.extend(lineage.map(|lineage| (group, lineage)));
            }
            LogChange::Marked { group, through } => locations.entry(group).or_default().compact(through, live),
        }
        Ok(())
    }
}
