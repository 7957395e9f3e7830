//! Where a group's entries are in the segments. The memory that this takes does not depend on the number of entries.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::types::{Index, Term};

/// A run starts at most this far before its last batch, which limits the cost of reading one entry.
pub(super) const SPAN_BYTES: u64 = 1 << 20;

/// The location of a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RowLocation {
    /// The position in the list of segments.
    pub(super) segment: usize,
    pub(super) offset: u64,
    pub(super) sequence: u64,
    pub(super) row: u32,
}

/// Entries of one term with consecutive indexes. They are all the rows of their group from `start` on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    pub(super) start: RowLocation,
    /// The index in the row at `start`. A later copy may have replaced that entry.
    pub(super) start_index: Index,
    pub(super) last: Index,
    pub(super) term: Term,
}

/// The latest copy of each entry.
#[derive(Debug, Default)]
pub(super) struct Runs {
    /// The runs by their first index. They do not overlap.
    runs: BTreeMap<Index, Run>,
    /// The first index of the run that has the group's latest row.
    open: Option<Index>,
    /// The index that follows the one in that row.
    next: Index,
}

impl Runs {
    pub(super) fn get(&self, index: Index) -> Option<&Run> {
        self.runs.range(..=index).next_back().map(|(_, run)| run).filter(|run| index <= run.last)
    }

    /// The lowest and highest index.
    pub(super) fn indexes(&self) -> Option<RangeInclusive<Index>> {
        Some(*self.runs.first_key_value()?.0..=self.runs.last_key_value()?.1.last)
    }

    /// Adds the group's next row, which replaces any earlier copy of its entry.
    pub(super) fn insert(&mut self, index: Index, term: Term, location: RowLocation) {
        if self.get(index).is_some() {
            self.split_at(index);
            self.split_at(index + 1);
            self.runs.remove(&index);
        }

        let is_near =
            |start: RowLocation| start.segment == location.segment && location.offset < start.offset + SPAN_BYTES;
        match self.open.and_then(|first| self.runs.get_mut(&first)) {
            Some(run) if run.last + 1 == index && run.term == term && is_near(run.start) && self.next == index => {
                run.last = index;
            }
            _ => {
                self.runs.insert(index, Run { start: location, start_index: index, last: index, term });
                self.open = Some(index);
            }
        }
        self.next = index + 1;
    }

    /// Passes over the group's next row.
    pub(super) fn skip(&mut self) {
        self.open = None;
    }

    /// Removes the entries from `index` on.
    pub(super) fn truncate(&mut self, index: Index) {
        self.split_at(index);
        self.runs.split_off(&index);
    }

    /// Removes the entries before `index`.
    pub(super) fn remove_before(&mut self, index: Index) {
        self.split_at(index);
        self.runs = self.runs.split_off(&index);
    }

    /// Keeps only the entries that reach `last` without a gap.
    pub(super) fn keep_contiguous(&mut self, last: Index) {
        let mut first = last + 1;
        while let Some((&before, _)) = self.runs.range(..first).next_back().filter(|(_, run)| run.last + 1 == first) {
            first = before;
        }
        self.remove_before(first);
    }

    /// Makes `index` the first of a run, if there is such an entry.
    fn split_at(&mut self, index: Index) {
        if let Some((_, run)) = self.runs.range_mut(..index).next_back().filter(|(_, run)| index <= run.last) {
            let rest = *run;
            run.last = index - 1;
            self.runs.insert(index, rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_find_the_latest_copy_of_every_entry() {
        for seed in 0..300 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let (mut runs, mut latest, mut index) = (Runs::default(), BTreeMap::new(), 1);
            for row in 0..200 {
                index = if rng.u8(..8) == 0 { rng.u64(1..40) } else { index + 1 };
                match rng.u8(..30) {
                    0 => runs.skip(),
                    choice => {
                        if choice == 1 {
                            runs.truncate(index);
                            latest.split_off(&index);
                        }
                        runs.insert(index, 1, RowLocation { segment: 0, offset: 0, sequence: 0, row });
                        latest.insert(index, row);
                    }
                }
            }

            for index in 0..300 {
                let row = runs.get(index).map(|run| run.start.row + (index - run.start_index) as u32);
                assert_eq!(row, latest.get(&index).copied(), "seed {seed}, entry {index}");
            }
        }
    }

    #[test]
    fn consecutive_entries_share_a_run() {
        let mut runs = Runs::default();
        for index in 1..=100_000 {
            runs.insert(index, 1, RowLocation { segment: 0, offset: index * 100, sequence: index, row: 0 });
        }
        assert_eq!((runs.runs.len(), runs.indexes()), (10, Some(1..=100_000)));
    }
}
