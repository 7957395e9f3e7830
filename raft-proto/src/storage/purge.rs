//! A *purge* removes the dead entries from every file outside the history, however little the log is written. It starts
//! a new segment, copies the live entries out of all earlier ones, and releases those.
//!
//! A recycled file keeps its old bytes until they are overwritten, which may never happen. Each purge therefore starts
//! a new *generation* of segments, and a file is recycled only within its generation.
//!
//! Architecture invariant: after a purge, only the history has bytes of the entries that were dead when it began.

use super::Storage;
use super::format::names::{retired, segment_name};
use crate::types::FileName;

/// The maximum number of groups whose entries are copied concurrently.
const MAX_CONCURRENT_MOVES: usize = 32;

/// The progress of purging.
#[derive(Debug, Default)]
pub(super) struct Purge {
    /// Whether an entry may have died since the last purge began.
    pub(super) has_dead_entries: bool,
    /// The first segment of the current generation.
    pub(super) generation: u32,
    is_running: bool,
}

impl Purge {
    /// Whether a dead segment, retired or not, may become a spare file.
    pub(super) fn may_recycle(&self, file: &FileName) -> bool {
        let original = retired(file).map(|(_, _, original)| original);
        *original.as_ref().unwrap_or(file) >= segment_name(self.generation)
    }
}

impl Storage {
    /// Whether a purge may have anything to remove.
    pub(crate) fn has_dead_entries(&self) -> bool {
        self.purge.has_dead_entries
    }

    /// Whether a purge has begun and not finished.
    pub(crate) fn is_purging(&self) -> bool {
        self.purge.is_running
    }

    /// Takes the next step of a purge, starting one if necessary. Returns true once there is nothing left to do.
    pub(crate) fn purge(&mut self) -> bool {
        if !self.purge.is_running && !self.purge.has_dead_entries {
            return true;
        }
        // A copy that is in progress could carry an entry that has just died into the new generation.
        if !self.is_open() || !self.has_capacity() || self.moving_groups() > 0 {
            return false;
        }

        if !self.purge.is_running {
            if self.rotation.is_recycling() {
                return false;
            }
            self.purge = Purge { has_dead_entries: false, generation: self.active.id.number + 1, is_running: true };
            self.renew_spares();
        }
        if self.awaits_generation() {
            self.rotate_early();
            return false;
        }

        self.release_dead_segments();
        let is_old = |segment: u32| segment < self.purge.generation;
        if self.oldest_segment_in_use().is_some_and(is_old) {
            if self.move_from_oldest_segment() {
                return false;
            }
            // Corrupt entries cannot be copied until they have been repaired. The next purge tries again.
            self.purge.has_dead_entries = true;
        } else if is_old(self.manifest.segments[0].number) || !self.rotation.is_manifest_durable() {
            return false;
        }
        self.purge.is_running = false;
        true
    }

    /// Whether a purge is waiting for the first segment of its generation.
    pub(super) fn awaits_generation(&self) -> bool {
        self.active.id.number < self.purge.generation
    }

    /// Starts copying live entries out of the oldest segment in use. Returns whether any can be copied.
    fn move_from_oldest_segment(&mut self) -> bool {
        for pinned in self.groups_in_oldest_segment() {
            if self.moving_groups() < MAX_CONCURRENT_MOVES {
                self.relocate(pinned.group);
            }
        }
        self.moving_groups() > 0
    }
}
