//! Reads the entries and the snapshots of all groups again, piece by piece (*scrubbing*). So damage is found while other
//! servers still have intact copies, and not only when the bytes are needed.

use bytes::Bytes;

use super::names::{SnapshotKey, snapshot_name};
use super::reads::ReadPurpose;
use super::work::Purpose;
use super::{Storage, StorageEvent};
use crate::types::{DiskError, DiskWork, GroupId, Index};

/// How much one step reads, in bytes, about.
const STEP_BYTES: usize = 1 << 20;

/// How far a pass is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scrub {
    /// The group that is being read. All lower ones are done.
    group: GroupId,
    /// Its next entry; 0 before the group is begun.
    index: Index,
    /// Its last entry when it was begun. A pass does not follow a log that grows.
    last: Index,
    snapshot: Option<SnapshotCheck>,
    /// The read of the last step has not ended.
    pub(super) is_reading: bool,
}

impl Default for Scrub {
    fn default() -> Self {
        Self { group: GroupId(0), index: 0, last: 0, snapshot: None, is_reading: false }
    }
}

/// The part of a snapshot file that was read.
#[derive(Clone, Copy, Debug)]
struct SnapshotCheck {
    key: SnapshotKey,
    left_bytes: u64,
    offset: u64,
    crc: u32,
}

impl Storage {
    /// Takes the next step of a pass, unless the last one is under way. Returns `false` at the end of the pass; the next call
    /// begins another one. What it finds is reported as [`StorageEvent::Damage`] or [`StorageEvent::SnapshotDamaged`].
    pub fn scrub(&mut self) -> bool {
        while !self.scrub.is_reading {
            let Some((&group, state)) = self.state.groups.range(self.scrub.group..).next() else { break };
            if self.scrub.index == 0 {
                let snapshot = state.snapshot.as_ref().map(|meta| SnapshotCheck {
                    key: meta.into(),
                    left_bytes: meta.file_bytes,
                    offset: 0,
                    crc: 0,
                });
                self.scrub = Scrub { group, index: 1, last: self.durable_index(group), snapshot, is_reading: false };
            }
            self.scrub.is_reading = self.scrub_snapshot() || self.scrub_entries();
            if !self.scrub.is_reading {
                let Some(next) = group.0.checked_add(1) else { break };
                self.scrub = Scrub { group: GroupId(next), ..Scrub::default() };
            }
        }
        if !self.scrub.is_reading {
            self.scrub = Scrub::default();
        }
        self.scrub.is_reading
    }

    /// Reads the next batches with entries of the group. Returns whether there are any.
    fn scrub_entries(&mut self) -> bool {
        let Some(log) = self.groups.get(&self.scrub.group) else { return false };
        let (from, through) = (self.scrub.index.max(log.readable_from), self.scrub.last.min(log.durable()));
        let mut bytes = 0;
        let runs = (from <= through).then(|| log.places.range(from, through)).into_iter().flatten();
        let runs = runs.take_while(|run| {
            let has_room = bytes < STEP_BYTES;
            bytes += run.place.batch_bytes();
            has_room
        });
        let runs: Vec<_> = runs.collect();
        let Some(last) = runs.last() else { return false };
        self.scrub.index = last.last() + 1;
        self.begin_read(ReadPurpose::Scrub, self.scrub.group, runs);
        true
    }

    /// Reads the next piece of the group's snapshot. Returns whether there is one.
    fn scrub_snapshot(&mut self) -> bool {
        let Some(SnapshotCheck { key, left_bytes, offset, .. }) = self.scrub.snapshot else { return false };
        let (file, length) = (snapshot_name(self.scrub.group, key), left_bytes.min(STEP_BYTES as u64) as usize);
        self.work.submit(DiskWork::Read { file, offset, length, is_uncached: true }, Purpose::Scrub);
        true
    }

    pub(super) fn complete_scrub(&mut self, result: Result<Bytes, DiskError>) {
        self.scrub.is_reading = false;
        let group = self.scrub.group;
        let is_latest = |check: &SnapshotCheck| self.snapshot(group).is_some_and(|it| check.key == it.0.into());
        let Some(mut check) = self.scrub.snapshot.filter(is_latest) else { return self.scrub.snapshot = None };
        let bytes = result.unwrap_or_default();
        check.crc = crc32c::crc32c_append(check.crc, &bytes);
        check.offset += bytes.len() as u64;
        check.left_bytes -= bytes.len() as u64;
        self.scrub.snapshot = Some(check).filter(|check| check.left_bytes > 0 && !bytes.is_empty());
        if self.scrub.snapshot.is_none() && (check.left_bytes, check.crc) != (0, check.key.file_crc) {
            let file = snapshot_name(group, check.key);
            self.events.push(StorageEvent::SnapshotDamaged { group, index: check.key.index, file });
        }
    }
}
