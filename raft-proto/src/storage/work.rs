//! Tracks the purpose of each disk submission so that [`super::Storage::complete`] can dispatch its result.

use std::collections::BTreeMap;

use super::format::names::SnapshotKey;
use super::{ReadToken, SnapshotOrigin, WriteNumber};
use crate::types::{DiskStep, DiskWork, DiskWorkId, FileName, GroupId};

/// The progress of verifying a stored snapshot file (`scrub.rs`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SnapshotCheck {
    pub(super) group: GroupId,
    pub(super) key: SnapshotKey,
    pub(super) left_bytes: u64,
    pub(super) offset: u64,
    pub(super) crc: u32,
}

/// Why work was submitted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    /// A write to the log.
    Write(WriteNumber),
    /// Makes the recovered state durable.
    Recovery,
    /// Creates the next segment with its checkpoint.
    Segment,
    /// Replaces the manifest.
    Manifest,
    /// Fills the next piece of a spare segment with blank bytes.
    Fill,
    /// Turns dead segments into the spare files with these names.
    Recycle(Vec<FileName>),
    /// Removes unreferenced files. If this fails, the next open removes them.
    CleanUp,
    /// Creates the mark of a diverged replica.
    MarkDivergence,
    /// Renames the file `original`, which has this number in the history.
    Retire { number: u64, original: FileName },
    /// Measures the free disk space, which limits the history.
    CheckFreeSpace,
    /// Checks whether a disk that was full has room for the unfinished snapshots as well as the log.
    CheckRoomForSnapshots,
    /// Stores revocations, which override the ones in these files.
    Revocations(Vec<FileName>),
    /// Records since when a sweep is owed.
    Unswept,
    /// Checks that no file has been deleted.
    CheckFiles,
    /// Reads one piece of a range of entries.
    ReadPiece { read: u64, piece: usize },
    /// Reads bytes of a stored snapshot.
    SnapshotRead { token: ReadToken, group: GroupId, key: SnapshotKey, offset: u64 },
    /// Reads part of a stored snapshot during a scrub pass.
    Scrub,
    /// Reads part of a snapshot that is suspected of corruption.
    CheckSnapshot(SnapshotCheck),
    /// A step in storing a snapshot.
    Storing { group: GroupId, origin: SnapshotOrigin, attempt: u64, step: StoringStep },
}

impl Purpose {
    /// Whether this work may be reordered after later submissions. A snapshot write may not, because the following sync
    /// would miss it. Neither may a removal or a retirement, because another file may have taken the name by then.
    pub(super) fn may_wait(&self) -> bool {
        !matches!(
            self,
            Self::CleanUp
                | Self::MarkDivergence
                | Self::Retire { .. }
                | Self::Storing { step: StoringStep::Write { .. } | StoringStep::Rewrite | StoringStep::Sync, .. }
        )
    }
}

/// A step of storing a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StoringStep {
    /// Writes bytes to the file, up to this offset.
    Write { end: u64 },
    /// Writes the last bytes and syncs the file.
    Sync,
    /// Reads a piece back to verify it.
    Verify,
    /// Reads hashes, to find the blocks that need not be sent.
    Compare,
    /// Rewrites a piece that an earlier incarnation received.
    Rewrite,
    /// Gives the file its final name.
    Rename,
}

/// Work that is queued or submitted.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    last: u64,
    queued: Vec<(DiskWorkId, DiskWork)>,
    purposes: BTreeMap<DiskWorkId, Purpose>,
}

impl WorkQueue {
    /// Queues work.
    pub(super) fn submit(&mut self, work: DiskWork, purpose: Purpose) {
        self.last += 1;
        let id = DiskWorkId(self.last);
        self.queued.push((id, work));
        self.purposes.insert(id, purpose);
    }

    /// Queues the removal of files. Nothing waits for it.
    pub(super) fn remove(&mut self, files: impl IntoIterator<Item = FileName>) {
        let mut steps: Vec<DiskStep> = files.into_iter().map(|file| DiskStep::Remove { file }).collect();
        if !steps.is_empty() {
            steps.push(DiskStep::SyncDirectory);
            self.submit(DiskWork::Job(steps), Purpose::CleanUp);
        }
    }

    /// The work queued since the last call.
    pub(super) fn take(&mut self) -> Vec<(DiskWorkId, DiskWork)> {
        std::mem::take(&mut self.queued)
    }

    /// Whether other outstanding work writes to the same snapshot.
    pub(super) fn continues(&self, purpose: &Purpose) -> bool {
        let snapshot = |purpose: &Purpose| match purpose {
            Purpose::Storing { step: StoringStep::Verify | StoringStep::Compare, .. } => None,
            Purpose::Storing { attempt, .. } => Some(*attempt),
            _ => None,
        };
        snapshot(purpose).is_some() && self.purposes.values().any(|other| snapshot(other) == snapshot(purpose))
    }

    /// Whether all submitted work has completed.
    pub(super) fn is_idle(&self) -> bool {
        self.purposes.is_empty()
    }

    /// The purpose of an outstanding submission.
    pub(super) fn purpose(&self, id: DiskWorkId) -> Option<&Purpose> {
        self.purposes.get(&id)
    }

    /// Marks a submission as complete and returns its purpose, or `None` if it had already completed.
    pub(super) fn finish(&mut self, id: DiskWorkId) -> Option<Purpose> {
        self.purposes.remove(&id)
    }
}
