//! *Scrubbing* incrementally rereads the entries and snapshots of all groups. It detects corruption while other servers
//! still have intact copies, rather than when the data is needed. A snapshot suspected of corruption is checked
//! immediately.

use bytes::Bytes;

use super::entries::ReadPurpose;
use crate::storage::format::names::snapshot_name;
use crate::storage::work::{Purpose, SnapshotCheck};
use crate::storage::{Storage, StorageEvent};
use crate::types::{DiskError, DiskWork, FileName, GroupId, Index};

/// The approximate number of bytes read per step.
const STEP_BYTES: usize = 1 << 20;

/// The progress of a scrub pass.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scrub {
    /// The group being scrubbed. All groups with lower IDs are done.
    group: GroupId,
    /// The next entry to read, or 0 if the group has not been started.
    index: Index,
    /// The group's last entry when its scrub started. Entries appended later are not part of this pass.
    last: Index,
    snapshot: Option<SnapshotCheck>,
    /// Whether the previous step's read is still in progress.
    pub(crate) is_reading: bool,
}

impl Default for Scrub {
    fn default() -> Self {
        Self { group: GroupId(0), index: 0, last: 0, snapshot: None, is_reading: false }
    }
}

impl Storage {
    /// Starts the next step of a scrub pass unless a step is in progress. Returns `false` at the end of the pass, after
    /// which the next call starts a new one. Corruption is reported as [`StorageEvent::Damage`] or
    /// [`StorageEvent::SnapshotDamaged`].
    pub fn scrub(&mut self) -> bool {
        while !self.scrub.is_reading {
            let Some((&group, _)) = self.state.groups.range(self.scrub.group..).next() else { break };
            if self.scrub.index == 0 {
                let snapshot = self.begin_check(group);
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

    /// Starts reading the next batches that contain the group's entries. Returns `false` if none remain.
    fn scrub_entries(&mut self) -> bool {
        let Some(log) = self.groups.get(&self.scrub.group) else { return false };
        let (from, through) = (self.scrub.index.max(log.readable_from), self.scrub.last.min(log.durable()));
        let mut bytes = 0;
        let runs = (from <= through).then(|| log.locations.range(from, through)).into_iter().flatten();
        let runs = runs.take_while(|run| {
            let fits = bytes < STEP_BYTES;
            bytes += run.location.batch_bytes();
            fits
        });
        let runs: Vec<_> = runs.collect();

        let Some(last) = runs.last() else { return false };
        self.scrub.index = last.last() + 1;
        self.begin_read(ReadPurpose::Scrub, self.scrub.group, runs);
        true
    }

    /// Starts reading the next piece of the group's snapshot. Returns `false` if none remains.
    fn scrub_snapshot(&mut self) -> bool {
        let Some(check) = self.scrub.snapshot else { return false };
        self.work.submit(check.next_read(), Purpose::Scrub);
        true
    }

    pub(in crate::storage) fn complete_scrub(&mut self, result: Result<Bytes, DiskError>) {
        self.scrub.is_reading = false;
        self.scrub.snapshot = self.scrub.snapshot.and_then(|check| self.continue_check(check, result));
    }

    /// Verifies the group's latest snapshot without pausing between reads. Call this when data read from the snapshot
    /// turned out to be wrong. Reports [`StorageEvent::SnapshotDamaged`] if the snapshot is corrupt.
    pub fn check_snapshot(&mut self, group: GroupId) {
        if let Some(check) = self.begin_check(group)
            && !self.is_checking_snapshot(group)
        {
            self.submit_check(check);
        }
    }

    /// Whether [`Storage::check_snapshot`] is still reading the group's snapshot.
    pub(crate) fn is_checking_snapshot(&self, group: GroupId) -> bool {
        self.snapshots.suspected.contains_key(&group)
    }

    fn submit_check(&mut self, check: SnapshotCheck) {
        self.snapshots.suspected.insert(check.group, check.offset);
        self.work.submit(check.next_read(), Purpose::CheckSnapshot(check));
    }

    pub(in crate::storage) fn complete_check(&mut self, check: SnapshotCheck, result: Result<Bytes, DiskError>) {
        match self.continue_check(check, result) {
            Some(check) => self.submit_check(check),
            None => _ = self.snapshots.suspected.remove(&check.group),
        }
    }

    /// Returns the file of the group's latest snapshot if it is known to be corrupt. In that case, it may be replaced
    /// by a snapshot at the same index.
    pub fn damaged_snapshot(&self, group: GroupId) -> Option<FileName> {
        let key = self.snapshots.damaged.get(&group)?;
        self.snapshot(group).filter(|meta| *key == (*meta).into()).and(self.snapshot_file(group))
    }

    /// Creates a check for the group's latest snapshot, unless the snapshot is already known to be corrupt.
    fn begin_check(&self, group: GroupId) -> Option<SnapshotCheck> {
        let meta = self.snapshot(group).filter(|_| self.damaged_snapshot(group).is_none())?;
        Some(SnapshotCheck { group, key: meta.into(), left_bytes: meta.file_bytes, offset: 0, crc: 0 })
    }

    /// Processes the next piece of a snapshot. Returns the updated check, or `None` if the check has finished.
    fn continue_check(&mut self, mut check: SnapshotCheck, result: Result<Bytes, DiskError>) -> Option<SnapshotCheck> {
        let SnapshotCheck { group, key, .. } = check;
        let file = self.snapshot(group).filter(|latest| key == (*latest).into()).and(self.snapshot_file(group))?;

        let bytes = result.unwrap_or_default();
        check.crc = crc32c::crc32c_append(check.crc, &bytes);
        check.offset += bytes.len() as u64;
        check.left_bytes -= bytes.len() as u64;
        if check.left_bytes > 0 && !bytes.is_empty() {
            return Some(check);
        }

        if (check.left_bytes, check.crc) != (0, key.file_crc) {
            self.snapshots.damaged.insert(group, key);
            self.events.push(StorageEvent::SnapshotDamaged { group, file });
        }
        None
    }
}

impl SnapshotCheck {
    fn next_read(&self) -> DiskWork {
        let (file, length) = (snapshot_name(self.group, self.key), self.left_bytes.min(STEP_BYTES as u64) as usize);
        DiskWork::Read { file, offset: self.offset, length, is_uncached: true }
    }
}
