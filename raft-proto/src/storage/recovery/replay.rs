//! Reads the log's segments in order and applies their records. This module never writes.

use std::collections::BTreeMap;

use super::salvage::Patch;
use super::segment_reader::{Found, SegmentReader};
use crate::codec;
use crate::storage::error::{corrupt, undecodable};
use crate::storage::format::batch::{self, Batch, BatchHead, BatchRecord};
use crate::storage::format::manifest::LiveSegment;
use crate::storage::format::record::Control;
use crate::storage::format::segment::{BLOCK_BYTES, PIECE_BYTES, SegmentFile, check_header};
use crate::storage::format::state::{LogChange, State, keeps_payload};
use crate::storage::read::locations::{LiveEntries, Location, Locations, Run};
use crate::storage::{StorageError, TornTail};
use crate::types::{FileName, GroupId, Identity, Lineage, ReadFiles};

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

impl ReplayedLog {
    /// Applies all of a segment's batches. `is_first` and `is_last` give its position in the manifest's segment list.
    ///
    /// # Errors
    /// Fails if the segment is corrupt beyond repair, is unreadable, or was written by a newer release.
    pub(crate) fn replay_segment(
        &mut self,
        (files, directory): (&mut dyn ReadFiles, Identity),
        live: &LiveSegment,
        (is_first, is_last): (bool, bool),
        translate: Translate<'_>,
    ) -> Result<SegmentEnd, StorageError> {
        let segment = SegmentFile { id: live.id(), file: live.file(), bytes: live.bytes };
        let (file, mut reader) = (&segment.file, SegmentReader::new(files, &segment, PIECE_BYTES));
        reader.is_closed = live.end.is_some();
        if let Some(header) = check_header(reader.bytes(0, BLOCK_BYTES as usize)?, live.id(), directory, live.bytes)? {
            // The checkpoint will show whether this is the right file.
            self.patches.push(Patch { segment: live.number, offset: 0, block: header.into() });
            self.damaged_tables.push((file.clone(), 0));
        }

        let checkpoint = reader.checkpoint(live.first_sequence)?;
        let mut offset = BLOCK_BYTES + checkpoint.total_bytes;
        self.replay_checkpoint(&translate(checkpoint)?, live, is_first)?;
        // The manifest names a segment only after its checkpoint is synced.
        let mut synced = offset;

        let (synced, torn_tail) = loop {
            if live.end == Some(offset) {
                if !is_last || !self.was_reopened(reader.bytes(offset, batch::HEADER_BYTES)?, live) {
                    break (offset, None);
                }
                reader.is_closed = false;
            }
            let (batch, is_whole) = match reader.records(offset, self.next_sequence)? {
                Found::Batch { batch, is_whole } => (batch, is_whole),
                Found::End(torn_tail) => break (synced, torn_tail),
            };

            // Detect an interrupted write from an earlier incarnation that the next incarnation failed to clear. It was
            // never acknowledged and must not be applied after data that was written later.
            if batch.head.incarnation < self.incarnation() {
                let what = "the batch is from an earlier incarnation than the preceding batch";
                return Err(corrupt(file, offset, what));
            }

            let (head, total_bytes) = (batch.head, batch.total_bytes);
            self.replay(&translate(batch)?, live.number, offset, is_whole).map_err(|error| match error {
                ReplayError::Damaged(what) => corrupt(file, offset, what),
                ReplayError::Undecodable(what) => undecodable(file, offset, what),
            })?;
            synced = synced.max(reader.synced_by(&head));
            offset += total_bytes;
            self.next_sequence += 1;
        };

        self.patches.extend(reader.repairs.patches);
        self.damaged_tables.extend(reader.repairs.damaged_tables);
        Ok(SegmentEnd { offset, synced, torn_tail })
    }

    /// Whether a later incarnation wrote this header past the recorded end of the log. If so, it replaced the manifest
    /// first, and the file system lost that rename (`lost_names.rs`).
    fn was_reopened(&self, header: &[u8], live: &LiveSegment) -> bool {
        let is_next = |head: BatchHead| head.sequence == self.next_sequence && head.incarnation > self.incarnation();
        batch::header(header, live.id()).is_ok_and(|header| is_next(header.head))
    }

    /// Compares a segment's checkpoint with the log replayed so far. The first one provides the initial state instead.
    fn replay_checkpoint(
        &mut self,
        checkpoint: &Batch,
        live: &LiveSegment,
        is_first: bool,
    ) -> Result<(), StorageError> {
        let state = checkpoint.frames().and_then(|all| State::from_frames(all.into_iter().map(|(_, body)| body)));
        let state = state.map_err(|what| undecodable(&live.file(), BLOCK_BYTES, what))?;
        if is_first {
            self.state = state;
        } else if self.state != state || self.next_sequence != live.first_sequence {
            let what = "the checkpoint does not match the preceding segments";
            return Err(corrupt(&live.file(), BLOCK_BYTES, what));
        }
        self.next_sequence = live.first_sequence + 1;
        Ok(())
    }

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
        let mut run: Option<(GroupId, Run)> = None;

        for record in batch.records()? {
            let (at, row, range) = match record {
                BatchRecord::Entry { at, row, payload } => (at, row, payload),
                BatchRecord::Control(body) => {
                    self.add_run(run.take());
                    self.replay_control(body)?;
                    continue;
                }
            };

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
        Ok(())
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
