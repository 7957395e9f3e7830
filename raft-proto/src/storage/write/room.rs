//! Divides the free space between unfinished snapshots and the log's spare files after the disk has been full.

use crate::storage::Storage;
use crate::storage::work::Purpose;
use crate::types::{DiskError, DiskStep, DiskWork, Lacking, ResourceShortage};

/// Whether a disk that was full has room for the spare files as well as the unfinished snapshots. Until it does, the
/// snapshots have priority, because they are what frees space.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum RoomForSnapshots {
    #[default]
    Unknown,
    /// The free space is being checked, or the check is waiting for a retry.
    Checking,
    Enough,
}

impl Storage {
    /// Whether filling must wait because unfinished snapshots may need the space.
    pub(super) fn yields_to_snapshots(&self) -> bool {
        let has_room = self.rotation.room_for_snapshots == RoomForSnapshots::Enough;
        self.rotation.lacks_capacity && self.snapshots.is_storing() && !has_room
    }

    /// Checks the free space, unless a check is already in progress.
    pub(super) fn start_room_check(&mut self) {
        if self.rotation.room_for_snapshots == RoomForSnapshots::Unknown {
            self.rotation.room_for_snapshots = RoomForSnapshots::Checking;
            self.work.submit(self.room_check(), Purpose::CheckRoomForSnapshots);
        }
    }

    /// Returns work that fails unless the disk has room for two spare files and the rest of the unfinished snapshots.
    fn room_check(&self) -> DiskWork {
        let bytes = self.remaining_snapshot_bytes().saturating_add(2 * self.spare_bytes());
        DiskWork::Job(vec![DiskStep::RequireFreeSpace { bytes }])
    }

    /// Handles the result of [`Storage::room_check`], which is repeated for as long as filling has to wait. A slow or
    /// hung snapshot therefore does not keep the log from using space that the operator has freed.
    pub(in crate::storage) fn complete_room_check(&mut self, result: Result<(), DiskError>) {
        match result {
            Ok(()) => self.rotation.room_for_snapshots = RoomForSnapshots::Enough,
            Err(error) if self.yields_to_snapshots() => {
                let lacking = Lacking { what: ResourceShortage::Space, error, rest: self.room_check() };
                self.postpone(lacking, Purpose::CheckRoomForSnapshots);
            }
            Err(_) => self.rotation.room_for_snapshots = RoomForSnapshots::Unknown,
        }
    }
}
