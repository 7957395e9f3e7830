//! The writer's view of one group's log: what has been appended, how much is durable, and where the entries are stored.

use std::collections::VecDeque;

use super::RecordNumber;
use super::format::names::SnapshotKey;
use super::format::outline::LogOutline;
use super::read::locations::Locations;
use crate::types::{Entry, Index, Position};

/// Entries that were appended together and are not durable yet. The last one has the record number `through`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Span {
    first: Index,
    last: Index,
    through: u64,
}

/// One group's log.
#[derive(Debug, Default)]
pub(super) struct GroupLog {
    /// The outline of everything that was appended.
    pub(super) appended: LogOutline,
    /// The entries that are not durable, in order of index.
    spans: VecDeque<Span>,
    /// The log is durable through this entry.
    durable: Index,
    /// The first entry that can be read.
    pub(super) readable_from: Index,
    /// The estimated size in bytes of the entries that are covered by the latest snapshot but have not yet been removed
    /// by [`super::Storage::compact`].
    pub(super) kept_bytes: u64,
    /// The locations of the entries that have been included in a write.
    pub(super) locations: Locations,
    /// The latest snapshot whose mark is durable.
    pub(super) marked: Option<SnapshotKey>,
}

impl GroupLog {
    /// Creates the log from recovered state, all of which is made durable before the server may send messages.
    pub(super) fn recovered(outline: LogOutline, locations: Locations, marked: Option<SnapshotKey>) -> Self {
        Self {
            durable: outline.last(),
            readable_from: outline.snapshot().index + 1,
            appended: outline,
            locations,
            marked,
            ..Self::default()
        }
    }

    /// The log is durable through this entry.
    pub(super) fn durable(&self) -> Index {
        self.durable
    }

    /// Appends entries. The last one has the record number `through`.
    pub(super) fn append(&mut self, entries: &[Entry], through: RecordNumber) -> Result<(), String> {
        for entry in entries {
            self.appended.push(entry.index, entry.term)?;
        }
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            self.spans.push_back(Span { first: first.index, last: last.index, through: through.0 });
        }
        Ok(())
    }

    /// Removes the entries at and after `from`. In-flight writes of those entries no longer advance the durable index,
    /// even if the same index and term are appended again.
    pub(super) fn truncate(&mut self, from: Index) -> Result<(), String> {
        self.appended.truncate(from)?;
        while let Some(span) = self.spans.pop_back_if(|span| span.last >= from) {
            if span.first < from {
                let last = from - 1;
                self.spans.push_back(Span { last, through: span.through - (span.last - last), ..span });
            }
        }
        self.durable = self.durable.min(from - 1);
        Ok(())
    }

    /// Marks a snapshot through `position`; `number` is the mark's record number. Returns whether later entries are
    /// retained.
    pub(super) fn mark(&mut self, position: Position, number: RecordNumber) -> Result<bool, String> {
        let keeps = self.appended.mark(position)?;
        if !keeps {
            self.spans.clear();
            self.spans.push_back(Span { first: position.index, last: position.index, through: number.0 });
            self.durable = self.marked.map_or(0, |marked| marked.index);
            self.readable_from = position.index + 1;
        }
        Ok(keeps)
    }

    /// Empties the log. The locations are cleared when the record is written.
    pub(super) fn rewind(&mut self) {
        *self = Self { locations: std::mem::take(&mut self.locations), ..Self::default() };
    }

    /// Advances the durable index now that all records up to and including `through` are durable.
    pub(super) fn written(&mut self, through: RecordNumber) {
        while let Some(span) = self.spans.front_mut() {
            if span.through <= through.0 {
                self.durable = span.last;
                self.spans.pop_front();
                continue;
            }
            let missing = span.through - through.0;
            if missing <= span.last - span.first {
                self.durable = span.last - missing;
                span.first = self.durable + 1;
            }
            break;
        }
    }
}
