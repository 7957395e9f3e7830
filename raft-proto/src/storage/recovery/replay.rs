//! Reads the segments of the log, one after the other, and applies their records. Writes nothing.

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

/// A sector behind the end of the log may come from a batch that was in flight at the crash. There are never so many.
const MAX_IN_FLIGHT: u64 = 1 << 16;

/// The log, as replayed so far.
#[derive(Debug, Default)]
pub(crate) struct ReplayedLog {
    pub(crate) state: State,
    pub(crate) locations: BTreeMap<GroupId, Locations>,
    pub(crate) live: LiveEntries,
    /// The groups that its records delete.
    pub(crate) tombstones: Vec<(GroupId, Lineage)>,
    /// The sequence number of the next batch.
    pub(crate) next_sequence: u64,
    /// What must be written back into damaged headers of segments, and into the batches that were salvaged.
    pub(crate) patches: Vec<Patch>,
    /// Where the disk had damaged tables, their copy, stamps, or the header of a segment: file and offset.
    pub(crate) damaged_tables: Vec<(FileName, u64)>,
}

/// Why a batch with intact tables cannot be applied.
#[derive(Debug)]
pub(crate) enum ReplayError {
    /// A payload that recovery needs is damaged.
    Damaged(String),
    /// A record means nothing to this release, or does not fit the log by its rules.
    Undecodable(String),
}

impl From<String> for ReplayError {
    fn from(what: String) -> Self {
        Self::Undecodable(what)
    }
}

/// Reads one segment from its start, in large pieces.
pub(crate) struct SegmentReader<'a> {
    files: &'a mut dyn ReadFiles,
    segment: &'a LiveSegment,
    /// Where its batches end, if that is known.
    end: Option<u64>,
    file: FileName,
    /// A header behind a batch that is not whole names this offset as synced.
    proven: u64,
    /// A part of the segment that was read and not taken yet, and where it begins.
    piece: BytesMut,
    piece_offset: u64,
}

/// Where the replay of a segment ended.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SegmentEnd {
    /// The end of the last batch that is kept, in bytes.
    pub(crate) offset: u64,
    /// The manifest or a batch that is kept says that everything below this offset is durable.
    pub(crate) synced: u64,
    /// What a crash left behind `offset`, if it left anything.
    pub(crate) torn_tail: Option<TornTail>,
}

/// What lies in a segment behind the last whole batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Rest {
    /// The highest synced offset that a header there names; 0 if there is none.
    synced: u64,
    /// The end of the last sector there that was written with the next batch or a later one.
    end: u64,
}

impl<'a> SegmentReader<'a> {
    /// Starts to read a segment.
    ///
    /// # Errors
    /// The file cannot be read, or has the header of another segment.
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

    /// Applies all batches of the segment to `log`. `is_first` and `is_last` tell its place among those that the manifest
    /// names.
    ///
    /// # Errors
    /// The segment is damaged beyond repair, cannot be read, or was written by a newer version.
    pub(crate) fn replay(
        &mut self,
        log: &mut ReplayedLog,
        is_first: bool,
        is_last: bool,
    ) -> Result<SegmentEnd, StorageError> {
        let mut offset = self.replay_checkpoint(log, is_first)?;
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
                // This batch is whole, but this version cannot read it.
                Err(fault @ Fault::Unknown(_)) => return Err(self.damage(offset, &fault)),
                Err(fault) => match self.torn_bytes(offset, log.next_sequence)? {
                    Some(bytes) => {
                        break (synced, (bytes > 0).then(|| TornTail { file: self.file.clone(), offset, bytes }));
                    }
                    None => (self.salvage(log, offset, log.next_sequence, &fault)?, false),
                },
            };
            // An interrupted write of an earlier incarnation, which its successor could not clear. Nothing in it was
            // acknowledged, and it must not follow what was written later.
            if batch.head.incarnation < log.incarnation() {
                let what = "the batch is from an earlier incarnation than the one before it";
                return Err(corrupt(&self.file, offset, what));
            }
            if batch.head.kind != BatchKind::Records {
                return Err(corrupt(&self.file, offset, "a checkpoint lies behind the start of the segment"));
            }
            let replayed = log.replay(&batch, self.segment.number, offset, is_whole);
            replayed.map_err(|error| match error {
                ReplayError::Damaged(what) => corrupt(&self.file, offset, what),
                ReplayError::Undecodable(what) => undecodable(&self.file, offset, what),
            })?;
            synced = synced.max(self.synced_by(&batch.head));
            offset += batch.total_bytes;
            log.next_sequence += 1;
        };
        Ok(SegmentEnd { offset, synced, torn_tail })
    }

    /// Keeps the batch at `offset`, which has this fault.
    ///
    /// # Errors
    /// Its tables and their copy are damaged.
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

    /// Whether a later incarnation wrote behind the recorded end of the log. It had replaced the manifest before, and the file
    /// system has lost that (`lost_names.rs`).
    fn was_reopened(&mut self, offset: u64, log: &ReplayedLog) -> Result<bool, StorageError> {
        let id = self.segment.id();
        let header = batch::header(self.bytes(offset, batch::HEADER_BYTES)?, id);
        let is_next = |head: BatchHead| head.sequence == log.next_sequence && head.incarnation > log.incarnation();
        Ok(header.is_ok_and(|header| is_next(header.head)))
    }

    /// There is no whole batch of this sequence number at `offset`. If the log is torn there, returns how many bytes
    /// interrupted writes have left. `None` if the batch is damaged.
    fn torn_bytes(&mut self, offset: u64, sequence: u64) -> Result<Option<u64>, StorageError> {
        // What the manifest or a later header names as synced was whole, even if the disk now shows older bytes.
        if self.end.is_some() || self.proven > offset {
            return Ok(None);
        }
        let id = self.segment.id();
        let header = batch::header(self.bytes(offset, batch::HEADER_BYTES)?, id).ok();
        let header = header.filter(|header| header.head.sequence == sequence);
        let length = header.map_or(batch::LEAST_BYTES, |header| header.total_bytes);
        let may_have_batch = offset + batch::LEAST_BYTES <= self.segment.bytes;
        if may_have_batch && !is_torn(self.bytes(offset, length as usize)?, Stamp::new(id, sequence)) {
            return Ok(None);
        }
        let rest = self.rest(offset, sequence)?;
        self.proven = rest.synced;
        Ok((rest.synced <= offset).then_some(rest.end - offset))
    }

    /// Compares the checkpoint at the start of the segment with the log so far, and returns where it ends. The log
    /// begins with the checkpoint of its first segment.
    fn replay_checkpoint(&mut self, log: &mut ReplayedLog, is_first: bool) -> Result<u64, StorageError> {
        let checkpoint = match self.batch(log, BLOCK_BYTES, self.segment.first_sequence)? {
            Ok(batch) => batch,
            Err(fault @ Fault::Unknown(_)) => return Err(self.damage(BLOCK_BYTES, &fault)),
            Err(fault) => self.salvage(log, BLOCK_BYTES, self.segment.first_sequence, &fault)?,
        };
        if checkpoint.head.kind != BatchKind::Checkpoint {
            return Err(corrupt(&self.file, BLOCK_BYTES, "the segment does not begin with a checkpoint"));
        }
        let frames = checkpoint.frames().map_err(|what| undecodable(&self.file, BLOCK_BYTES, what))?;
        let state = State::from_frames(frames.into_iter().map(|(_, body)| body))
            .map_err(|what| undecodable(&self.file, BLOCK_BYTES, what))?;
        if is_first {
            log.state = state;
        } else if log.state != state || log.next_sequence != self.segment.first_sequence {
            let what = "the checkpoint differs from what the segments before it hold";
            return Err(corrupt(&self.file, BLOCK_BYTES, what));
        }
        log.next_sequence = self.segment.first_sequence + 1;
        Ok(BLOCK_BYTES + checkpoint.total_bytes)
    }

    /// The batch at `offset`, if it is whole, including its payloads, and has this sequence number. If only its
    /// stamps or the copy of its tables are wrong, it counts as whole, and they are mended.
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
            return Ok(Err(Fault::Header("the batch is longer than the rest of the segment")));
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
            log.patches
                .extend(salvage(self.files, self.segment, offset, sequence)?.into_iter().flat_map(|it| it.patches));
        }
        Ok(Ok(batch))
    }

    /// Looks at everything from `offset` on, where the batch with this sequence number should be. A header counts even
    /// if the rest of its batch is torn: what it says was true when it was written.
    fn rest(&mut self, offset: u64, sequence: u64) -> Result<Rest, StorageError> {
        let id = self.segment.id();
        let mut rest = Rest { synced: 0, end: offset };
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

    /// The offset in this segment that a batch names as synced; 0 if it names a position in another segment.
    fn synced_by(&self, head: &BatchHead) -> u64 {
        if head.synced_segment == self.segment.number { head.synced_offset } else { 0 }
    }

    /// `length` bytes from `offset` on, or fewer where the segment ends.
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

    /// The same bytes, which the caller may change. They are read again if they are needed again.
    fn take(&mut self, offset: u64, length: usize) -> Result<BytesMut, StorageError> {
        let length = self.bytes(offset, length)?.len();
        let before = (offset - self.piece_offset) as usize;
        let mut taken = self.piece.split_to(before + length);
        self.piece_offset = offset + length as u64;
        Ok(taken.split_off(before))
    }

    /// The error that a fault at `offset` means.
    fn damage(&self, offset: u64, fault: &Fault) -> StorageError {
        match fault {
            Fault::Header(what) => corrupt(&self.file, offset, what),
            Fault::Payload { group, index } => {
                corrupt(&self.file, offset, format!("the payload of entry {index} of group {group} is damaged"))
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

    /// Applies the records of a batch in the order in which they were appended. `is_whole`: its payloads are verified.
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
                // A damaged copy replaces no other one.
                if is_present && (damaged.is_none() || locations.location(row.index).is_none()) {
                    locations.set(row.index, location, bytes, &mut self.live);
                    locations.damaged.note_copy(row.index, damaged.as_ref());
                }
                continue;
            }
            if let Some(damaged) = &damaged {
                if keeps_payload(row.index, row.kind) {
                    let what = format!("the configuration in entry {} of group {} is damaged", row.index, row.group);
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
                    let begun = Run { first: row.index, count: 1, location, bytes };
                    self.add_run(run.replace((row.group, begun)));
                }
            }
        }
        self.add_run(run);
        Ok(frames.try_for_each(|(_, body)| self.replay_control(body))?)
    }

    /// Notes where consecutive entries of one group lie.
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
                self.tombstones.push((group, lineage));
            }
            LogChange::Marked { group, through } => locations.entry(group).or_default().compact(through, live),
        }
        Ok(())
    }
}
