//! Delivers committed entries to the state machine in batches, in log order. An entry is delivered only after it is
//! durable on this server.

use std::collections::VecDeque;

use crate::endpoint::context::{Context, Delivered};
use crate::endpoint::log::ReadPurpose;
use crate::storage::ReadError;
use crate::types::{Entry, EntryKind, Index, Parts, Reached};

/// Approximate size of a batch delivered to the state machine, in bytes.
const BATCH_BYTES: usize = 1 << 20;

/// Limit on the bytes that have been delivered to the state machine but not yet applied.
const OUTSTANDING_BYTES: usize = 4 << 20;

/// Tracks the delivery of entries to the state machine.
#[derive(Debug, Default)]
pub(crate) struct Apply {
    /// The last index and the size in bytes of each batch that has been delivered but not yet applied.
    outstanding: VecDeque<(Index, usize)>,
    outstanding_bytes: usize,
    /// The entries that have been fetched but not delivered, because an earlier one ended its batch. Fetching them
    /// again for every batch would make the replay of a log with many consistency checks take quadratic time.
    fetched: VecDeque<Entry>,
    /// Entries are being read from the disk.
    is_reading: bool,
    /// The last check result that may suspend the state machine. Later entries wait until it has been applied or a
    /// snapshot has replaced it, because a session could not retry a command that a suspended state machine skipped.
    pub(super) barrier: Index,
    /// The next committed entry deletes the group.
    pub(super) is_at_deletion: bool,
}

/// Whether this failure to read committed entries must stop the group.
pub(crate) fn is_final(cx: &Context<'_>, error: &ReadError) -> bool {
    match error {
        ReadError::Changed { .. } | ReadError::Damaged { .. } => false,
        ReadError::NotThere { index, .. } => cx.common.raft().is_some_and(|raft| *index > raft.compacted_index()),
        ReadError::Storage(_) => true,
    }
}

/// Checks that the state machine still supports the version at which the requests in `entries` would be applied.
pub(crate) fn check_version(cx: &Context<'_>, entries: &[Entry]) -> Result<(), String> {
    let Some(raft) = cx.common.raft().filter(|_| cx.common.machine.versions.oldest > 0) else { return Ok(()) };
    let first = entries.iter().find(|entry| entry.count > 0 && entry.last_revision > cx.common.machine.included);
    first.map_or(Ok(()), |entry| cx.program().check_old_enough(raft.configuration_at(entry.index - 1).1.versions.host))
}

impl Apply {
    /// Returns the next batch of committed entries, or `None` if the state machine is busy or no batch is available.
    pub(crate) fn next_batch(&mut self, cx: &mut Context<'_>) -> Option<Vec<Entry>> {
        // Delivery does not pause among the parts of an entry, where no snapshot can be taken.
        let is_full = self.outstanding_bytes >= OUTSTANDING_BYTES && !cx.common.machine.delivered.is_part;
        let is_busy = cx.common.machine.is_restoring || self.is_reading || is_full;
        let is_at_barrier = cx.common.machine.applied.index < self.barrier;
        if is_busy || is_at_barrier || self.is_at_deletion || cx.server.is_closed {
            return None;
        }

        // Raft decides whether delivery can continue, even if the next entries have already been fetched.
        let has_fetched = !self.fetched.is_empty();
        match cx.common.run(|raft| raft.deliverable(if has_fetched { 0 } else { BATCH_BYTES }))? {
            Ok(entries) if entries.is_empty() => return None,
            _ if has_fetched => {}
            Ok(entries) => self.fetched = entries.into(),
            Err(range) => {
                self.is_reading = true;
                cx.log.read_entries(ReadPurpose::Apply, cx.common.id, range, BATCH_BYTES);
                return None;
            }
        }
        self.cut_batch(cx)
    }

    /// Handles entries that were read from disk. They form the next batch, unless a snapshot replaced the log in the
    /// meantime.
    pub(crate) fn entries_read(&mut self, cx: &mut Context<'_>, entries: Vec<Entry>) -> Option<Vec<Entry>> {
        self.is_reading = false;
        let next = cx.common.raft().map(|raft| raft.delivered_index() + 1);
        let is_next = entries.first().map(|entry| entry.index) == next;
        if is_next && !cx.common.machine.is_restoring && !cx.server.is_closed {
            self.fetched = entries.into();
            self.cut_batch(cx)
        } else {
            None
        }
    }

    /// Takes the fetched entries up to the first one that must end a batch, and records them as delivered to the state
    /// machine.
    fn cut_batch(&mut self, cx: &mut Context<'_>) -> Option<Vec<Entry>> {
        let length = self.batch_length(cx)?;
        if let Some(end) = self.fetched.front().and_then(Parts::end_of) {
            cx.common.machine.parts_end = end;
        }
        let mut entries: Vec<Entry> = if length < self.fetched.len() {
            self.fetched.drain(..length).collect()
        } else {
            std::mem::take(&mut self.fetched).into()
        };
        if let Some(end) = entries.iter().position(|entry| entry.kind == EntryKind::Deletion) {
            entries.truncate(end);
            self.is_at_deletion = true;
        }

        let &Entry { index: last, log_time, last_revision, kind, .. } = entries.last()?;
        cx.common.run(|raft| raft.delivered(last))?;
        let bytes = entries.iter().map(Entry::cost_bytes).sum();
        self.outstanding.push_back((last, bytes));
        self.outstanding_bytes += bytes;
        cx.common.machine.delivered = Delivered { log_time, last_revision, is_part: kind == EntryKind::EffectPart };
        Some(entries)
    }

    /// The number of fetched entries that form the next batch. Each part of an evaluated entry is a batch of its own,
    /// and is held back until the rest can follow it.
    fn batch_length(&self, cx: &Context<'_>) -> Option<usize> {
        let is_boundary = |entry: &Entry| entry.kind.ends_batch() || entry.kind == EntryKind::EffectPart;
        let Some(at) = self.fetched.iter().position(is_boundary) else { return Some(self.fetched.len()) };
        Some(match Parts::end_of(&self.fetched[at]) {
            None => at + 1,
            Some(end) if at == 0 => cx.common.raft()?.can_deliver_rest_of(&self.fetched[at], end).into(),
            Some(_) => at,
        })
    }

    /// Records that the state machine has applied the log up to `reached`.
    pub(crate) fn applied(&mut self, cx: &mut Context<'_>, reached: Reached) {
        while let Some((_, bytes)) = self.outstanding.pop_front_if(|(last, _)| *last <= reached.index) {
            self.outstanding_bytes -= bytes;
        }
        cx.common.machine.applied.advance(reached);
    }

    /// Records that the state machine was restored from a snapshot at `index`, which supersedes all outstanding
    /// batches.
    pub(crate) fn restored(&mut self, cx: &mut Context<'_>, index: Index) {
        cx.common.machine.is_restoring = false;
        self.fetched = VecDeque::new();
        self.outstanding.clear();
        self.outstanding_bytes = 0;
        if cx.common.run(|raft| raft.restored(index)).is_some() {
            let machine = &mut cx.common.machine;
            machine.applied.advance(Reached { index, revision: machine.delivered.last_revision });
        }
    }
}
