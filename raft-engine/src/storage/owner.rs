//! What a named server changes in its manifest before it has a group: its id, and the maker of entry 1 that it speaks to.

use super::Storage;
use crate::types::ServerId;

impl Storage {
    /// The id of the server, durable or not.
    pub fn server(&self) -> ServerId {
        self.manifest.server
    }

    /// The maker that [`Storage::set_owner`] recorded last, durable or not.
    pub fn maker(&self) -> Option<ServerId> {
        self.manifest.maker
    }

    /// Whether no entry of any group was ever appended. Then the server has never voted, and has acknowledged nothing.
    pub fn is_empty(&self) -> bool {
        self.groups.values().all(|log| log.appended.last() == 0)
    }

    /// Records the server's id and its maker. [`StorageEvent::OwnerRecorded`](super::StorageEvent::OwnerRecorded) follows.
    ///
    /// # Panics
    /// If the id is new, and the directory is not [empty](Storage::is_empty).
    pub fn set_owner(&mut self, server: ServerId, maker: Option<ServerId>) {
        assert!(server == self.manifest.server || self.is_empty(), "a directory with data keeps its id");
        (self.manifest.server, self.manifest.maker) = (server, maker);
        self.record_owner();
    }
}
