//! Reads entries back from the log, either for lagging followers or to move live entries out of the oldest segment so
//! that it can be removed. Every read verifies its data and records corrupt entries (`damage.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::locations::{Location, Run};
use crate::storage::format::batch::{self, Batch};
use crate::storage::format::names::segment_name;
use crate::storage::format::segment::SegmentId;
use crate::storage::group::GroupLog;
use crate::storage::work::Purpose;
use crate::storage::write::append::Pending;
use crate::storage::write::batches::MARK_BYTES;
use crate::storage::{Pinned, ReadError, ReadToken, Storage, StorageError, StorageEvent};
use crate::types::{DiskError, DiskWork, Entry, GroupId, Index};

/// Adjacent batches are read together, up to this many bytes.
const PIECE_BYTES: usize = 1 << 20;

/// The approximate maximum size of the entries moved at a time, in bytes.
const MOVE_BYTES: u64 = 1 << 20;
/// A move is also limited to roughly this many writes, because a vote has to wait for the copies queued before it.
const MOVE_BATCHES: u64 = 8;

/// The reads in progress.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    last: u64,
    in_progress: BTreeMap<u64, Read>,
    /// The number of entries being moved, per group.
    moving: BTreeMap<GroupId, usize>,
}

/// One read.
#[derive(Debug)]
struct Read {
    purpose: ReadPurpose,
    group: GroupId,
    from: Index,
    through: Index,
    /// Whether any of its entries have been truncated or replaced since the read started.
    is_stale: bool,
    pieces: Vec<Piece>,
    /// The number of pieces still being read.
    missing: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadPurpose {
    /// The endpoint requested the entries.
    Entries { token: ReadToken, max_bytes: usize },
    /// The entries are to be moved.
    Move,
    /// The entries are only verified.
    Scrub,
}

/// The result of a read.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// The intact entries, ascending.
    pub(crate) entries: Vec<(Entry, Location)>,
    /// The corrupt entries in ascending order, each with its stored contents unless its row is unreadable.
    pub(crate) damaged: Vec<(Index, Location, Option<Entry>)>,
}

/// Adjacent batches of one segment that are fetched with a single read.
#[derive(Debug)]
pub(crate) struct Piece {
    pub(crate) segment: u32,
    pub(crate) offset: u64,
    pub(crate) length: usize,
    runs: Vec<Run>,
    data: Option<Result<Bytes, DiskError>>,
}

/// The pieces that hold these runs, in the same order.
pub(crate) fn pieces(runs: impl IntoIterator<Item = Run>) -> Vec<Piece> {
    let mut pieces: Vec<Piece> = Vec::new();
    for run in runs {
        let (offset, length) = (run.location.offset(), run.location.batch_bytes());
        if let Some(piece) = pieces.last_mut().filter(|piece| piece.segment == run.location.segment) {
            let end = piece.offset + piece.length as u64;
            if offset >= piece.offset && offset + length as u64 <= end {
                piece.runs.push(run);
                continue;
            }
            if offset == end && piece.length + length <= PIECE_BYTES {
                piece.length += length;
                piece.runs.push(run);
                continue;
            }
        }

        pieces.push(Piece { segment: run.location.segment, offset, length, runs: vec![run], data: None });
    }
    pieces
}

impl Piece {
    /// Parses `data`, the bytes read for this piece, and adds its entries to `found`.
    pub(crate) fn entries(&self, group: GroupId, id: SegmentId, mut data: Bytes, found: &mut Found) {
        let (first, held_bytes) = (found.entries.len(), data.len());

        // Runs in the same batch are consecutive, so each batch is parsed only once.
        let mut last: Option<(u64, Option<Batch>)> = None;
        for run in &self.runs {
            let offset = run.location.offset();
            let start = (offset - self.offset) as usize;
            let end = start + run.location.batch_bytes();
            let (_, batch) = match last.take_if(|(at, _)| *at == offset) {
                Some(read) => last.insert(read),
                None if data.len() < end => last.insert((offset, None)),
                None => {
                    // A large batch fills its piece, so the buffer can be moved instead of copied.
                    let is_alone = end - start == data.len();
                    let bytes = if is_alone { std::mem::take(&mut data) } else { data.slice(start..end) };
                    last.insert((offset, batch::parse(bytes, id).ok()))
                }
            };

            let mut rows = batch.as_ref().map(|batch| (batch, batch.entries().skip(run.location.row as usize)));
            for index in run.first..=run.last() {
                let entry = rows.as_mut().and_then(|(batch, rows)| {
                    let (row, range) = rows.next().filter(|(row, _)| (row.group, row.index) == (group, index))?;
                    Some(row.entry(batch.payload(range)))
                });
                match entry {
                    Some(entry) if entry.is_intact() => found.entries.push((entry, run.location_of(index))),
                    entry => found.damaged.push((index, run.location_of(index), entry)),
                }
            }
        }

        release_unused(held_bytes, &mut found.entries[first..]);
    }
}

/// Copies the payloads into a compact buffer if they would otherwise pin much more memory than they use. Entries can
/// stay in memory for a long time, and their payloads reference the whole read buffer of `held_bytes`, so a single
/// small entry would pin 8 KiB.
fn release_unused(held_bytes: usize, entries: &mut [(Entry, Location)]) {
    let payload_bytes: usize = entries.iter().map(|(entry, _)| entry.payload.len()).sum();
    if held_bytes <= 2 * payload_bytes {
        return;
    }

    let mut payloads = Vec::with_capacity(payload_bytes);
    for (entry, _) in entries.iter() {
        payloads.extend_from_slice(&entry.payload);
    }
    let mut payloads = Bytes::from(payloads);
    for (entry, _) in entries {
        entry.payload = payloads.split_to(entry.payload.len());
    }
}

impl Reads {
    /// Whether any of the group's entries are being moved.
    pub(crate) fn is_moving(&self, group: GroupId) -> bool {
        self.moving.contains_key(&group)
    }

    /// Records that `count` of the group's entries are being moved.
    pub(crate) fn begin_moving(&mut self, group: GroupId, count: usize) {
        if count > 0 {
            self.moving.insert(group, count);
        }
    }

    /// Records that the copy of one entry is durable.
    pub(crate) fn moved(&mut self, group: GroupId) {
        if let Some(moving) = self.moving.get_mut(&group) {
            *moving -= 1;
            if *moving == 0 {
                self.moving.remove(&group);
            }
        }
    }
}

impl Storage {
    /// Reads and verifies durable entries in `from..=through`, returning as many as fit in `max_bytes` but at least
    /// one. The result is reported as [`StorageEvent::EntriesRead`]. Entries covered by a snapshot remain readable
    /// until [`Storage::compact`] is called.
    pub fn read_entries(&mut self, token: ReadToken, group: GroupId, from: Index, through: Index, max_bytes: usize) {
        let readable = self.groups.get(&group).filter(|log| from >= log.readable_from && from <= through);
        let mut runs = Vec::new();
        if let Some(log) = readable {
            let mut bytes = 0;
            for run in log.locations.range(from, through.min(log.durable())) {
                // If the limit falls in the middle of a run, `intact_prefix` drops the excess entries.
                bytes += run.bytes as usize;
                runs.push(run);
                if bytes >= max_bytes {
                    break;
                }
            }
        }

        if runs.first().is_none_or(|run| run.first != from) {
            let entries = Err(ReadError::NotThere { group, index: from });
            self.events.push(StorageEvent::EntriesRead { token, group, entries });
            return;
        }
        self.begin_read(ReadPurpose::Entries { token, max_bytes }, group, runs);
    }

    /// Submits the reads for these runs. There must be at least one.
    pub(in crate::storage) fn begin_read(&mut self, purpose: ReadPurpose, group: GroupId, runs: Vec<Run>) {
        let (from, through) = (runs[0].first, runs[runs.len() - 1].last());
        let pieces = pieces(runs);
        self.reads.last += 1;
        for (at, piece) in pieces.iter().enumerate() {
            let file = segment_name(piece.segment);
            let is_uncached = purpose == ReadPurpose::Scrub;
            let work = DiskWork::Read { file, offset: piece.offset, length: piece.length, is_uncached };
            self.work.submit(work, Purpose::ReadPiece { read: self.reads.last, piece: at });
        }
        let read = Read { purpose, group, from, through, is_stale: false, missing: pieces.len(), pieces };
        self.reads.in_progress.insert(self.reads.last, read);
    }

    pub(in crate::storage) fn complete_read(&mut self, number: u64, piece: usize, result: Result<Bytes, DiskError>) {
        let Some(read) = self.reads.in_progress.get_mut(&number) else { return };
        read.pieces[piece].data = Some(result);
        read.missing -= 1;
        if read.missing > 0 {
            return;
        }

        let Some(mut read) = self.reads.in_progress.remove(&number) else { return };
        let entries = self.finish_read(&mut read);
        match (read.purpose, entries) {
            // The entries were moved, or their segment was removed. Read them at their new location.
            (ReadPurpose::Entries { token, max_bytes }, None) if !read.is_stale => {
                self.read_entries(token, read.group, read.from, read.through, max_bytes);
            }
            (ReadPurpose::Entries { token, max_bytes }, entries) => {
                let entries = entries.unwrap_or(Err(ReadError::Changed { group: read.group }));
                let entries = entries.and_then(|found| intact_prefix(found, read.group, max_bytes));
                self.events.push(StorageEvent::EntriesRead { token, group: read.group, entries });
            }
            (ReadPurpose::Move, entries) => self.move_entries(read.group, entries),
            (ReadPurpose::Scrub, entries) => {
                self.scrub.is_reading = false;
                if let Some(Err(ReadError::Storage(StorageError::Disk(error)))) = entries {
                    self.events.push(StorageEvent::Unreadable { error });
                }
            }
        }
    }

    /// Returns the entries that were read, or `None` if a concurrent change to the log invalidated them.
    fn finish_read(&mut self, read: &mut Read) -> Option<Result<Found, ReadError>> {
        let locations = &mut self.groups.get_mut(&read.group).filter(|_| !read.is_stale)?.locations;
        // If an entry is no longer at this location, its segment may have been removed or recycled, which is not
        // corruption.
        let is_there = |index: Index, location: Location| locations.location(index) == Some(location);

        let mut found = Found::default();
        for piece in &mut read.pieces {
            let segment = self.manifest.segments.iter().find(|segment| segment.number == piece.segment)?;
            match piece.data.take()? {
                Ok(data) => piece.entries(read.group, segment.id(), data, &mut found),
                Err(error) => {
                    let are_there = piece.runs.iter().all(|run| is_there(run.first, run.location));
                    return are_there.then(|| Err(ReadError::Storage(error.into())));
                }
            }
        }

        if !found.damaged.iter().all(|&(index, location, _)| is_there(index, location)) {
            return None;
        }

        let mut has_new_damage = false;
        for (index, _, entry) in &found.damaged {
            has_new_damage |= locations.damaged.insert(*index, entry.as_ref());
        }
        if has_new_damage {
            self.report_damage(read.group);
        }
        Some(Ok(found))
    }

    /// Invalidates in-progress reads of entries at or after `from`, which have been truncated.
    pub(in crate::storage) fn forget_reads(&mut self, group: GroupId, from: Index) {
        for read in self.reads.in_progress.values_mut() {
            read.is_stale |= read.group == group && read.through >= from;
        }
    }

    /// The size in bytes of the group's entries after its latest snapshot. This estimates how much the next snapshot
    /// would free.
    pub fn group_log_bytes(&self, group: GroupId) -> u64 {
        self.groups.get(&group).map_or(0, |log| log.locations.disk_bytes().saturating_sub(log.kept_bytes))
    }

    /// The estimated size in bytes of the group's entries in `from..=through` that have been included in a write.
    pub fn entry_bytes(&self, group: GroupId, from: Index, through: Index) -> u64 {
        let log = self.groups.get(&group).filter(|_| from <= through);
        log.map_or(0, |log| log.locations.range(from, through).map(|run| u64::from(run.bytes)).sum())
    }

    /// The estimated size in bytes of the entries that are covered by the group's latest snapshot but still in the log.
    pub fn kept_bytes(&self, group: GroupId) -> u64 {
        self.groups.get(&group).map_or(0, |log| log.kept_bytes)
    }

    /// The estimated size in bytes of all groups' entries in the log.
    pub fn live_bytes(&self) -> u64 {
        self.groups.values().map(|log| log.locations.bytes()).sum()
    }

    /// The size in bytes of all entries appended since startup, excluding moved copies.
    pub fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    /// The oldest segment with live entries, or `None` if that is the active segment. The next rotation removes all
    /// earlier segments.
    pub fn oldest_segment_in_use(&self) -> Option<u32> {
        let mut numbers = self.manifest.segments.iter().map(|segment| segment.number);
        numbers.find(|&number| !self.live.is_dead(number)).filter(|&number| number != self.active.id.number)
    }

    /// The size in bytes of the segments that the next rotation will remove. They are included in
    /// [`Storage::log_bytes`].
    pub fn freed_bytes(&self) -> u64 {
        let freed = self.manifest.segments.iter().take_while(|segment| self.live.is_dead(segment.number));
        freed.filter_map(|segment| segment.end).sum()
    }

    /// The space in bytes that remained unused at the ends of the segments that are still needed, because the next
    /// batch did not fit. It is not included in [`Storage::log_bytes`].
    pub fn unused_bytes(&self) -> u64 {
        let needed = self.manifest.segments.iter().skip_while(|segment| self.live.is_dead(segment.number));
        needed.map(|segment| segment.end.map_or(0, |end| segment.bytes.saturating_sub(end))).sum()
    }

    /// The groups with live entries in the oldest segment in use, except those whose entries are being moved. To free
    /// the segment, either snapshot and [`Storage::compact`] each group or [`Storage::relocate`] its entries. This call
    /// scans the entry locations of all groups.
    pub fn groups_in_oldest_segment(&self) -> Vec<Pinned> {
        let Some(oldest) = self.oldest_segment_in_use() else { return Vec::new() };
        let pinned = |(&group, log): (&GroupId, &GroupLog)| {
            let mut runs = log.locations.runs().filter(|run| run.location.segment == oldest);
            let first = *runs.next()?;
            let mut pinned = Pinned { group, first: first.first, last: first.last(), bytes: u64::from(first.bytes) };
            for run in runs {
                pinned.last = run.last();
                pinned.bytes += u64::from(run.bytes);
            }
            Some(pinned)
        };
        self.groups.iter().filter(|(group, _)| !self.reads.is_moving(**group)).filter_map(pinned).collect()
    }

    /// The number of groups whose entries are being moved.
    pub fn moving_groups(&self) -> usize {
        self.reads.moving.len()
    }

    /// Copies up to about 1 MiB of the group's live entries from the oldest segment to the end of the log. Does nothing
    /// until the copies from an earlier call are durable. If the disk is full, the copies are canceled unless
    /// [`Storage::can_spare`] allows their size. Corrupt entries are copied unchanged.
    pub fn relocate(&mut self, group: GroupId) {
        let Some(oldest) = self.oldest_segment_in_use() else { return };
        if self.reads.is_moving(group) || self.deleting.contains_key(&group) || self.lacks_oldest_segment() {
            return;
        }
        let Some(log) = self.groups.get(&group).filter(|log| !log.locations.damaged.lacks_a_row()) else { return };

        let max_bytes = MOVE_BYTES.min(MOVE_BATCHES * self.options.batch_bytes as u64);
        let mut runs = Vec::new();
        let (mut bytes, mut count) = (0, 0);
        for run in log.locations.runs().filter(|run| run.location.segment == oldest) {
            // A single run can exceed the limit, because it may have been written with a larger `batch_bytes`.
            let fitting = (u64::from(run.count) * max_bytes).div_ceil(u64::from(run.bytes.max(1)));
            let part = run.part(run.first, run.last().min(run.first + fitting - 1));
            bytes += u64::from(part.bytes);
            count += part.count as usize;
            runs.push(part);
            if bytes >= max_bytes {
                break;
            }
        }

        if count > 0 {
            self.reads.begin_moving(group, count);
            self.begin_read(ReadPurpose::Move, group, runs);
        }
    }

    /// Whether copying `bytes` would use at most half of the active segment's remaining space, which is the only
    /// reserve on a full disk. Assumes that each of the `groups` may need a separate write.
    pub fn can_spare(&self, bytes: u64, groups: usize) -> bool {
        let written_bytes = bytes + groups as u64 * batch::MIN_BYTES + self.pending_bytes as u64;
        2 * (written_bytes + MARK_BYTES) <= self.active.left_bytes()
    }

    fn move_entries(&mut self, group: GroupId, entries: Option<Result<Found, ReadError>>) {
        let fit = |found: &Found| {
            let damaged = found.damaged.iter().filter_map(|(_, _, entry)| entry.as_ref());
            let copies = found.entries.iter().map(|(entry, _)| entry).chain(damaged);
            !self.rotation.lacks_capacity || self.can_spare(copies.map(|entry| entry.cost_bytes() as u64).sum(), 1)
        };

        match entries {
            Some(Ok(found)) if fit(&found) && found.damaged.iter().all(|(_, _, entry)| entry.is_some()) => {
                let damaged = found.damaged.into_iter().filter_map(|(_, from, entry)| Some((entry?, from)));
                for (entry, from) in found.entries.into_iter().chain(damaged) {
                    self.push_pending(Pending::Moved { group, entry, from });
                }
            }
            Some(Err(ReadError::Storage(error))) => {
                self.reads.moving.remove(&group);
                self.fail(error);
            }
            Some(_) | None => {
                self.reads.moving.remove(&group);
            }
        }
    }

    /// Drops the moved copies that have not been included in a write yet, except those that repair corruption.
    pub(in crate::storage) fn cancel_moves(&mut self) {
        let (groups, reads, pending_bytes) = (&self.groups, &mut self.reads, &mut self.pending_bytes);
        self.pending.retain(|record| {
            let Pending::Moved { group, entry, .. } = record else { return true };
            if groups.get(group).is_some_and(|log| log.locations.damaged.contains(entry.index)) && entry.is_intact() {
                return true;
            }
            *pending_bytes -= record.cost_bytes();
            reads.moved(*group);
            false
        });
    }
}

/// Returns the first entry and as many more as fit in `max_bytes`, stopping before the first corrupt entry.
fn intact_prefix(found: Found, group: GroupId, max_bytes: usize) -> Result<Vec<Entry>, ReadError> {
    let end = found.damaged.first().map_or(Index::MAX, |(index, ..)| *index);
    let mut bytes = 0;
    let fits = found.entries.into_iter().map(|(entry, _)| entry).enumerate().take_while(|(at, entry)| {
        bytes += entry.cost_bytes();
        entry.index < end && (*at == 0 || bytes <= max_bytes)
    });
    let entries: Vec<Entry> = fits.map(|(_, entry)| entry).collect();
    if entries.is_empty() { Err(ReadError::Damaged { group, index: end }) } else { Ok(entries) }
}
