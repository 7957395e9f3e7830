//! The in-memory view of the log: the term of every entry, and a cache of the most recent entries.
//!
//! Raft *forgets* an entry once it has been compacted on disk and evicted from the cache. The terms of all later
//! entries are always known.
//!
//! Terms are run-length encoded. Even a million entries need only a few runs, so all runs stay in memory and the
//! consistency check (§5.3) never waits for the disk. Recent entries are cached up to a byte budget. When a slow peer
//! needs older entries, the endpoint reads them from disk.

use std::collections::VecDeque;

use crate::types::{Entry, Index, LogTime, Position, Revision, Term};

/// One group's log.
#[derive(Clone, Debug)]
pub(super) struct Log {
    /// Index and term of the last forgotten entry; zero if there is none.
    base: Position,
    /// First index and term of each run of equal terms after `base`. Both are strictly increasing.
    runs: VecDeque<(Index, Term)>,
    /// A copy of the last run, which almost every lookup needs. Without runs, it is the base.
    last_run: (Index, Term),
    /// The last index; `base.index` if every entry is forgotten.
    last: Index,
    /// The log time of the last entry.
    last_log_time: LogTime,
    /// The group's revision at the last entry.
    last_revision: Revision,
    /// The number of revisions that appended entries have skipped, and the index and share of the last such entry.
    skipped: (Revision, Index, Revision),
    /// The most recent entries, contiguous and ending at `last`.
    cache: VecDeque<Entry>,
    /// The memory cost of the cached entries, in bytes.
    cache_bytes: usize,
}

impl Log {
    pub(super) fn new(
        base: Position,
        runs: Vec<(Index, Term)>,
        last: Index,
        (last_log_time, last_revision): (LogTime, Revision),
        tail: Vec<Entry>,
    ) -> Self {
        assert!(
            runs.first().is_none_or(|&(first, _)| first == base.index + 1),
            "the log must begin immediately after its base"
        );
        assert!(runs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1), "terms must not decrease along the log");
        assert_eq!(runs.is_empty(), last == base.index);
        assert!(tail.last().is_none_or(|entry| entry.index == last));

        let cache_bytes = tail.iter().map(Entry::cost_bytes).sum();
        Self {
            base,
            last_run: runs.last().copied().unwrap_or((base.index, base.term)),
            runs: runs.into(),
            last,
            last_log_time,
            last_revision,
            skipped: (0, 0, 0),
            cache: tail.into(),
            cache_bytes,
        }
    }

    /// The number of revisions that were skipped up to `index`, which must not precede the last but one skip.
    pub(super) fn skipped_through(&self, index: Index) -> Revision {
        let (total, last_index, last) = self.skipped;
        if index < last_index { total - last } else { total }
    }

    /// Index and term of the last forgotten entry.
    pub(super) fn base(&self) -> Position {
        self.base
    }

    /// Index and term of the last entry, even if it has been forgotten.
    pub(super) fn last(&self) -> Position {
        Position { index: self.last, term: self.last_run.1 }
    }

    /// Must follow every change of `runs` or `base`.
    fn note_last_run(&mut self) {
        self.last_run = self.runs.back().copied().unwrap_or((self.base.index, self.base.term));
    }

    pub(super) fn last_log_time(&self) -> LogTime {
        self.last_log_time
    }

    /// The group's revision at the last entry.
    pub(super) fn last_revision(&self) -> Revision {
        self.last_revision
    }

    /// The term of the entry at `index`; `None` before the last forgotten entry and after the end of the log.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        if index > self.last {
            return None;
        }
        if index >= self.last_run.0 {
            return Some(self.last_run.1);
        }
        let run = self.runs.partition_point(|&(first, _)| first <= index).checked_sub(1)?;
        Some(self.runs[run].1)
    }

    /// Whether the log contains an entry with this index and term. If so, the log is identical up to that entry to
    /// every other log that contains it (§5.3, Log Matching).
    pub(super) fn holds(&self, position: Position) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// The last entry at or before `limit.index` whose term is at most `limit.term`; the base if there is none.
    ///
    /// After a conflict, both the follower and the leader use this to find where their logs may match, skipping a whole
    /// term at a time (§5.3).
    pub(super) fn last_at_most(&self, limit: Position) -> Position {
        let mut end = limit.index.min(self.last);
        for &(first, term) in self.runs.iter().rev() {
            if first > end {
                continue;
            }
            if term <= limit.term {
                return Position { index: end, term };
            }
            end = first - 1;
        }
        self.base
    }

    /// Appends entries that directly follow the end of the log.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            let last = self.last();
            assert_eq!(entry.index, last.index + 1, "entry indexes must be consecutive");
            assert!(entry.term >= last.term, "terms must not decrease along the log: {entry:?} after {last:?}");
            let follows = entry.follows(self.last_revision);
            assert!(follows, "revisions must be consecutive: {} after {}", entry.last_revision, self.last_revision);

            if self.runs.is_empty() || entry.term > last.term {
                self.runs.push_back((entry.index, entry.term));
                self.note_last_run();
            }
            let skipped = entry.last_revision - self.last_revision - Revision::from(entry.count);
            if skipped > 0 {
                self.skipped = (self.skipped.0 + skipped, entry.index, skipped);
            }
            self.last = entry.index;
            self.last_revision = entry.last_revision;
            self.last_log_time = self.last_log_time.max(entry.log_time);
            self.cache_bytes += entry.cost_bytes();
            self.cache.push_back(entry.clone());
        }
    }

    /// Removes every entry from index `from` on.
    ///
    /// `last_revision` is the group's revision at the last remaining entry, and `log_time` is the log time of the new
    /// entry at `from`. If no cached entry remains, the last log time is capped at `log_time`. This is safe because
    /// `log_time` is never earlier than the log time of any remaining entry.
    pub(super) fn truncate(&mut self, from: Index, last_revision: Revision, log_time: LogTime) {
        assert!(from > self.base.index, "cannot truncate compacted entries, because they are committed");

        while self.runs.back().is_some_and(|&(first, _)| first >= from) {
            self.runs.pop_back();
        }
        self.note_last_run();
        while self.cache.back().is_some_and(|entry| entry.index >= from) {
            let freed = self.cache.pop_back().map_or(0, |entry| entry.cost_bytes());
            self.cache_bytes -= freed;
        }

        if let Some(entry) = self.cache.back() {
            assert_eq!(entry.last_revision, last_revision, "equal logs have equal revisions");
        }
        self.last_log_time = self.cache.back().map_or(self.last_log_time.min(log_time), |entry| entry.log_time);
        self.last_revision = last_revision;
        self.last = self.last.min(from - 1);
    }

    /// Forgets every entry up to and including `to`, which must be in the log. Does nothing if `to` is already
    /// forgotten.
    pub(super) fn forget(&mut self, to: Position) {
        if to.index <= self.base.index {
            return;
        }
        assert!(self.holds(to), "cannot forget an entry that is not in the log: {to:?}");

        while self.runs.get(1).is_some_and(|&(next, _)| next <= to.index + 1) {
            self.runs.pop_front();
        }
        if to.index == self.last {
            self.runs.clear();
        } else if let Some(first) = self.runs.front_mut() {
            first.0 = first.0.max(to.index + 1);
        }

        self.base = to;
        self.note_last_run();
        self.evict_while(|log| log.cache.front().is_some_and(|entry| entry.index <= to.index));
    }

    /// Removes every entry. The log now begins after the snapshot at `base`.
    pub(super) fn reset(&mut self, base: Position, log_time: LogTime, last_revision: Revision) {
        *self = Self::new(base, Vec::new(), base.index, (log_time, last_revision), Vec::new());
    }

    /// Evicts the oldest entries until the cache fits its budget. Entries after `through` are never evicted.
    pub(super) fn evict(&mut self, through: Index, budget_bytes: usize) {
        self.evict_while(|log| {
            log.cache_bytes > budget_bytes && log.cache.front().is_some_and(|entry| entry.index <= through)
        });
    }

    fn evict_while(&mut self, condition: impl Fn(&Self) -> bool) {
        while condition(self) {
            let freed = self.cache.pop_front().map_or(0, |entry| entry.cost_bytes());
            self.cache_bytes -= freed;
        }
    }

    /// Releases excess cache capacity.
    pub(super) fn release(&mut self) {
        self.cache.shrink_to(2 * self.cache.len());
    }

    /// The index of the first cached entry; the last index plus one if no entry is cached.
    pub(super) fn cache_start(&self) -> Index {
        self.last + 1 - self.cache.len() as u64
    }

    pub(super) fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// Returns the cached entries in `from..=through`, up to `max_bytes`. The first entry is returned even if it
    /// exceeds that limit. The result is empty if `from` is not cached.
    pub(super) fn cached(&self, from: Index, through: Index, max_bytes: usize) -> Vec<Entry> {
        let start = self.cache_start();
        if from < start || from > through.min(self.last) {
            return Vec::new();
        }

        let (skip, end) = ((from - start) as usize, (through.min(self.last) + 1 - start) as usize);
        let mut bytes = 0;
        let fitting = self.cache.range(skip..end).take_while(|entry| {
            let is_first = bytes == 0;
            bytes += entry.cost_bytes();
            is_first || bytes <= max_bytes
        });
        // Count the entries first, so that the vector is allocated only once.
        let count = fitting.count();
        self.cache.range(skip..skip + count).cloned().collect()
    }

    /// The memory cost of the cached entries in `from..=through`, in bytes.
    pub(super) fn cost_bytes(&self, from: Index, through: Index) -> usize {
        let start = self.cache_start();
        let (from, through) = (from.max(start), through.min(self.last));
        if from > through {
            return 0;
        }
        self.cache.range((from - start) as usize..=(through - start) as usize).map(Entry::cost_bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::EntryKind;
    use crate::types::NewEntry;

    fn log(terms: &[Term]) -> Log {
        let mut log = Log::new(Position::default(), Vec::new(), 0, (LogTime(0), 0), Vec::new());
        for (index, &term) in (1..).zip(terms) {
            let payload = bytes::Bytes::from_static(b"x");
            log.append(&[Entry::new(Position { index, term }, LogTime(index - 1), EntryKind::Commands, payload)]);
        }
        log
    }

    #[test]
    fn the_term_of_every_entry_is_known_until_it_is_forgotten() {
        let mut log = log(&[0, 1, 1, 4, 4, 5, 5, 6, 6, 6]);
        let terms: Vec<_> = (0..=11).map(|index| log.term_at(index)).collect();
        assert_eq!(terms[..4], [Some(0), Some(0), Some(1), Some(1)]);
        assert_eq!(terms[10..], [Some(6), None]);
        assert_eq!(log.runs.len(), 5, "one run for each term");

        log.forget(Position { index: 5, term: 4 });
        assert_eq!((log.term_at(4), log.term_at(5), log.term_at(6)), (None, Some(4), Some(5)));
        assert_eq!(log.cache_start(), 6);
        assert_eq!(log.runs, [(6, 5), (8, 6)]);

        log.forget(Position { index: 9, term: 6 });
        assert_eq!(log.runs, [(10, 6)]);

        log.forget(Position { index: 10, term: 6 });
        assert!(log.runs.is_empty());
        assert_eq!(log.last(), Position { index: 10, term: 6 });
    }

    #[test]
    fn a_conflict_skips_a_term_at_a_time() {
        let log = log(&[0, 1, 1, 4, 4, 5, 5, 6]);
        assert_eq!(log.last_at_most(Position { index: 7, term: 4 }), Position { index: 5, term: 4 });
        assert_eq!(log.last_at_most(Position { index: 4, term: 3 }), Position { index: 3, term: 1 });
        assert_eq!(log.last_at_most(Position { index: 90, term: 9 }), Position { index: 8, term: 6 });
    }

    #[test]
    fn truncation_removes_terms_and_cached_entries() {
        let mut log = log(&[0, 1, 1, 4, 4]);
        log.truncate(3, 0, LogTime(0));
        assert_eq!(log.last(), Position { index: 2, term: 1 });
        assert_eq!(log.cached(1, 9, usize::MAX).len(), 2);
        log.truncate(2, 0, LogTime(0));
        assert_eq!(log.last(), Position { index: 1, term: 0 });
    }

    #[test]
    fn the_log_time_never_decreases() {
        let mut log = log(&[0, 1, 1, 1]);
        assert_eq!(log.last_log_time(), LogTime(3));
        log.truncate(3, 0, LogTime(0));
        assert_eq!(log.last_log_time(), LogTime(1));
        let earlier = Entry::new(Position { index: 3, term: 2 }, LogTime(0), EntryKind::NoOp, bytes::Bytes::new());
        log.append(&[earlier]);
        assert_eq!(log.last_log_time(), LogTime(1));
    }

    /// Otherwise, a truncated entry with a log time far in the future would remain the baseline for all later entries.
    #[test]
    fn truncation_discards_the_log_time_of_removed_entries() {
        let mut log = log(&[0, 1, 1, 1]);
        log.evict(3, 0);
        log.truncate(4, 0, LogTime(9));
        assert_eq!(log.last_log_time(), LogTime(3), "capped at the removed entry's log time");
        log.truncate(3, 0, LogTime(2));
        assert_eq!(log.last_log_time(), LogTime(2), "capped at the next entry's log time");
    }

    fn numbered(index: Index, last_revision: Revision, count: u32) -> Entry {
        let new = NewEntry::new(EntryKind::Commands, count, bytes::Bytes::new());
        Entry::numbered(Position { index, term: 1 }, LogTime(0), last_revision, new)
    }

    #[test]
    fn a_truncated_revision_is_reused() {
        let mut log = log(&[0]);
        log.append(&[numbered(2, 0, 5), numbered(3, 5, 0), numbered(4, 5, 2)]);
        assert_eq!(log.last_revision(), 7);
        log.truncate(4, 5, LogTime(0));
        log.append(&[numbered(4, 5, 1)]);
        assert_eq!(log.last_revision(), 6);
        // With no earlier entry in memory, the revision can only come from the argument to `truncate`.
        log.evict(3, 0);
        log.truncate(4, 5, LogTime(0));
        assert_eq!(log.last_revision(), 5);
    }

    #[test]
    #[should_panic(expected = "revisions must be consecutive")]
    fn a_gap_between_revisions_is_rejected() {
        log(&[0]).append(&[numbered(2, 1, 5)]);
    }

    #[test]
    fn entries_beyond_the_given_index_stay_in_the_cache() {
        let mut log = log(&[0, 1, 1, 1]);
        log.evict(2, 0);
        assert_eq!(log.cache_start(), 3);
        assert!(log.cached(2, 4, 1000).is_empty());
        assert_eq!(log.cached(3, 4, 1).len(), 1);
        assert!(log.cached(5, 9, 1000).is_empty());
    }

    #[test]
    fn the_cache_tracks_its_size_and_stays_within_budget() {
        let one = log(&[0]).cache_bytes();
        let mut log = log(&[0, 1, 1, 1, 1, 1]);
        assert_eq!((one > 1, log.cache_bytes()), (true, 6 * one));

        log.truncate(6, 0, LogTime(0));
        assert_eq!(log.cache_bytes(), 5 * one);
        log.evict(5, 4 * one);
        assert_eq!(
            (log.cache_bytes(), log.cache_start()),
            (4 * one, 2),
            "the cache keeps as much as its budget allows"
        );
        log.forget(Position { index: 2, term: 1 });
        assert_eq!((log.cache_bytes(), log.cache_start()), (3 * one, 3));

        let costs = [(1, 9), (3, 5), (4, 5), (4, 4), (5, 4), (1, 2), (6, 9)];
        let costs = costs.map(|(from, through)| log.cost_bytes(from, through));
        assert_eq!(costs, [3 * one, 3 * one, 2 * one, one, 0, 0, 0]);
        let lengths = [0, 2 * one - 1, 2 * one, 9 * one].map(|max_bytes| log.cached(3, 9, max_bytes).len());
        assert_eq!(lengths, [1, 1, 2, 3], "as many as fit, and at least one");
        assert_eq!(log.cached(4, 4, 9 * one).len(), 1);
    }

    #[test]
    fn unused_cache_memory_is_freed() {
        let mut log = log(&[1; 1_000]);
        log.evict(990, 0);
        assert!(log.cache.capacity() >= 1_000);
        log.release();
        assert!((20..100).contains(&log.cache.capacity()), "{}", log.cache.capacity());
    }

    #[test]
    fn entries_are_forgotten_once() {
        let mut log = log(&[0, 1, 1, 4]);
        log.forget(Position { index: 3, term: 1 });
        log.forget(Position { index: 2, term: 1 });
        assert_eq!((log.base(), log.last()), (Position { index: 3, term: 1 }, Position { index: 4, term: 4 }));
        assert_eq!((log.term_at(2), log.term_at(3), log.term_at(4)), (None, Some(1), Some(4)));
    }

    #[test]
    #[should_panic(expected = "cannot forget an entry that is not in the log")]
    fn forgetting_an_entry_that_is_not_in_the_log_panics() {
        log(&[0, 1, 1, 4]).forget(Position { index: 3, term: 2 });
    }

    #[test]
    #[should_panic(expected = "cannot truncate compacted entries")]
    fn forgotten_entries_are_never_truncated() {
        let mut log = log(&[0, 1, 1, 4]);
        log.forget(Position { index: 2, term: 1 });
        log.truncate(2, 0, LogTime(0));
    }
}
