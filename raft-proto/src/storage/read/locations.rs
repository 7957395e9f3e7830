//! An in-memory index of where a group's entries are stored in the log.
//!
//! The index uses one 32-byte [`Run`] for each sequence of consecutive entries in a batch. A million entries written in
//! batches of 256 use 125 KB of memory.

use std::collections::{BTreeMap, VecDeque};

use super::damaged_entries::DamagedEntries;
use crate::storage::format::segment::BLOCK_BYTES;
use crate::types::Index;

/// The location of one entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Location {
    /// The segment's number.
    pub(crate) segment: u32,
    /// The offset of its batch, in blocks of 4 KiB.
    pub(crate) block: u32,
    /// The batch's length in blocks.
    pub(crate) blocks: u32,
    /// The entry's row in the batch.
    pub(crate) row: u32,
}

impl Location {
    /// The offset of the batch in its segment, in bytes.
    pub(crate) fn offset(&self) -> u64 {
        u64::from(self.block) * BLOCK_BYTES
    }

    /// The batch's length in bytes.
    pub(crate) fn batch_bytes(&self) -> usize {
        self.blocks as usize * BLOCK_BYTES as usize
    }

    /// Whether both entries are in the same batch.
    pub(crate) fn is_same_batch(&self, other: &Self) -> bool {
        self.segment == other.segment && self.block == other.block
    }
}

/// The entries from `first` to `first + count - 1`, stored in consecutive rows starting at `location`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Run {
    pub(crate) first: Index,
    pub(crate) count: u32,
    pub(crate) location: Location,
    /// The size of the entries in bytes. This becomes an estimate when a run is split, because the size is divided in
    /// proportion to the entry count.
    pub(crate) bytes: u32,
}

impl Run {
    /// The last index.
    pub(crate) fn last(&self) -> Index {
        self.first + u64::from(self.count) - 1
    }

    /// The approximate disk usage of the entries, in bytes. A batch's first run is charged for both copies of the
    /// tables.
    pub(crate) fn disk_bytes(&self) -> u64 {
        u64::from(self.bytes) + if self.location.row == 0 { 2 * BLOCK_BYTES } else { 0 }
    }

    /// The location of the entry at `index`, which must be in the run.
    pub(crate) fn location_of(&self, index: Index) -> Location {
        Location { row: self.location.row + (index - self.first) as u32, ..self.location }
    }

    /// The part from `from` through `through`. Both must be in the run.
    pub(crate) fn part(&self, from: Index, through: Index) -> Self {
        let count = (through - from + 1) as u32;
        let bytes = u64::from(self.bytes) * u64::from(count) / u64::from(self.count.max(1));
        Self { first: from, count, location: self.location_of(from), bytes: bytes as u32 }
    }
}

/// The number of live entries in each segment.
#[derive(Debug, Default)]
pub(crate) struct LiveEntries(BTreeMap<u32, u64>);

impl LiveEntries {
    /// Whether the segment has no live entries.
    pub(crate) fn is_dead(&self, segment: u32) -> bool {
        !self.0.contains_key(&segment)
    }

    fn add(&mut self, run: &Run) {
        *self.0.entry(run.location.segment).or_default() += u64::from(run.count);
    }

    fn remove(&mut self, run: &Run) {
        let live = self
            .0
            .get_mut(&run.location.segment)
            .expect("entries are removed from the segment that they were added to");
        *live -= u64::from(run.count);
        if *live == 0 {
            self.0.remove(&run.location.segment);
        }
    }
}

/// The locations of one group's entries, in order of index. There are no gaps, except while recovery replays the log.
#[derive(Debug, Default)]
pub(crate) struct Locations {
    runs: VecDeque<Run>,
    bytes: u64,
    disk_bytes: u64,
    /// The entries that are corrupt at their current location.
    pub(crate) damaged: DamagedEntries,
}

impl Locations {
    /// The estimated size of all entries in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The estimated disk usage of all entries in bytes.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk_bytes
    }

    /// The runs, in order of index.
    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = &Run> + '_ {
        self.runs.iter()
    }

    /// Returns the runs that cover `from..=through`, clipped to that range. The range may be empty.
    pub(crate) fn range(&self, from: Index, through: Index) -> impl Iterator<Item = Run> + '_ {
        // Most lookups are for recent entries, and a binary search would cause cache misses on a long log.
        let recent = self.runs.iter().enumerate().rev().take(4).find(|(_, run)| run.last() < from);
        let start = recent.map_or_else(|| self.runs.partition_point(|run| run.last() < from), |(at, _)| at + 1);
        let hits = self.runs.range(start..).take_while(move |run| run.first.max(from) <= through);
        hits.map(move |run| run.part(run.first.max(from), run.last().min(through)))
    }

    /// The location of one entry.
    pub(crate) fn location(&self, index: Index) -> Option<Location> {
        let run = self.runs.get(self.runs.partition_point(|run| run.last() < index))?;
        (run.first <= index).then(|| run.location_of(index))
    }

    /// Appends a run after all existing entries.
    pub(crate) fn push(&mut self, next: Run, live: &mut LiveEntries) {
        self.remember(&next, live);
        match self.runs.back_mut() {
            Some(run) if continues(run, &next) => {
                run.count += next.count;
                run.bytes = run.bytes.saturating_add(next.bytes);
            }
            last => {
                assert!(last.is_none_or(|run| run.last() < next.first), "new entries must follow all existing entries");
                self.runs.push_back(next);
            }
        }
    }

    /// Removes the entries at and after `from`.
    pub(crate) fn truncate(&mut self, from: Index, live: &mut LiveEntries) {
        self.damaged.retain(|index| index < from);
        while let Some(run) = self.runs.pop_back_if(|run| run.last() >= from) {
            self.forget(&run, live);
            if run.first < from {
                let kept = run.part(run.first, from - 1);
                self.remember(&kept, live);
                self.runs.push_back(kept);
            }
        }
    }

    /// Removes the entries up to and including `through`.
    pub(crate) fn compact(&mut self, through: Index, live: &mut LiveEntries) {
        self.damaged.retain(|index| index > through);
        while let Some(run) = self.runs.pop_front_if(|run| run.first <= through) {
            self.forget(&run, live);
            if run.last() > through {
                let kept = run.part(through + 1, run.last());
                self.remember(&kept, live);
                self.runs.push_front(kept);
            }
        }
    }

    /// Sets or replaces the location of one entry.
    pub(crate) fn set(&mut self, index: Index, location: Location, bytes: u32, live: &mut LiveEntries) {
        let mut at = self.runs.partition_point(|run| run.last() < index);
        if let Some(run) = self.runs.get(at).copied().filter(|run| run.first <= index) {
            self.runs.remove(at);
            self.forget(&run, live);
            if run.last() > index {
                let after = run.part(index + 1, run.last());
                self.remember(&after, live);
                self.runs.insert(at, after);
            }
            if run.first < index {
                let before = run.part(run.first, index - 1);
                self.remember(&before, live);
                self.runs.insert(at, before);
                at += 1;
            }
        }

        let one = Run { first: index, count: 1, location, bytes };
        self.remember(&one, live);
        match at.checked_sub(1).and_then(|before| self.runs.get_mut(before)) {
            Some(run) if continues(run, &one) => {
                run.count += 1;
                run.bytes = run.bytes.saturating_add(bytes);
            }
            _ => self.runs.insert(at, one),
        }
    }

    /// The first entry from `from` through `through` that has no location; `None` if all have one.
    pub(crate) fn first_gap(&self, from: Index, through: Index) -> Option<Index> {
        let mut next = from;
        for run in self.range(from, through) {
            if run.first != next {
                break;
            }
            next = run.last() + 1;
        }
        (next <= through).then_some(next)
    }

    fn forget(&mut self, run: &Run, live: &mut LiveEntries) {
        live.remove(run);
        self.bytes -= u64::from(run.bytes).min(self.bytes);
        self.disk_bytes = self.disk_bytes.saturating_sub(run.disk_bytes());
    }

    fn remember(&mut self, run: &Run, live: &mut LiveEntries) {
        live.add(run);
        self.bytes += u64::from(run.bytes);
        self.disk_bytes += run.disk_bytes();
    }
}

/// Whether `next` can be added to `run`.
fn continues(run: &Run, next: &Run) -> bool {
    run.last() + 1 == next.first
        && run.location.is_same_batch(&next.location)
        && run.location.row + run.count == next.location.row
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(segment: u32, block: u32, row: u32) -> Location {
        Location { segment, block, blocks: 1, row }
    }

    #[test]
    fn locations_agree_with_a_map_of_single_entries() {
        let mut random = fastrand::Rng::with_seed(7);
        let (mut locations, mut live, mut model) = (Locations::default(), LiveEntries::default(), BTreeMap::new());
        let mut first = 1;

        for step in 0..3000_u32 {
            let last = model.keys().next_back().copied().unwrap_or(first - 1);
            match random.u32(0..10) {
                0..6 => {
                    let (mut row, rows) = (0, random.u32(1..6));
                    while row < rows {
                        let count = random.u32(1..=rows - row);
                        let first = last + 1 + u64::from(row);
                        let run = Run { first, count, location: location(step / 100, step, row), bytes: 64 * count };
                        locations.push(run, &mut live);
                        for at in 0..count {
                            model.insert(first + u64::from(at), location(step / 100, step, row + at));
                        }
                        row += count;
                    }
                }
                6 if last >= first => {
                    let from = random.u64(first..=last).max(last.saturating_sub(8));
                    locations.truncate(from, &mut live);
                    model.split_off(&from);
                }
                7 if last >= first => {
                    let through = random.u64(first..=last).min(first + 3);
                    locations.compact(through, &mut live);
                    model = model.split_off(&(through + 1));
                    first = through + 1;
                }
                8 | 9 if last >= first => {
                    let from = random.u64(first..=last);
                    for row in 0..random.u64(1..5).min(last - from + 1) {
                        locations.set(from + row, location(step / 100, step, row as u32), 64, &mut live);
                        model.insert(from + row, location(step / 100, step, row as u32));
                    }
                }
                _ => {}
            }

            let mut counts = BTreeMap::new();
            for index in first..=model.keys().next_back().copied().unwrap_or(first) + 1 {
                assert_eq!(locations.location(index), model.get(&index).copied(), "step {step}, index {index}");
            }
            for location in model.values() {
                *counts.entry(location.segment).or_default() += 1;
            }
            assert_eq!(live.0, counts, "step {step}");
            let end = model.keys().next_back().copied().unwrap_or(first - 1);
            assert_eq!(locations.first_gap(first, end), None);
        }
    }
}
