//! The ballot that a named server has promised to the bootstrap coordinator of its groups. The manifest holds it.

use crate::storage::Storage;
use crate::types::Ballot;

impl Storage {
    /// The ballot that [`Storage::promise`] recorded last, durable or not.
    pub fn promised(&self) -> Option<Ballot> {
        self.manifest.promised
    }

    /// Records a ballot. [`StorageEvent::Promised`](crate::storage::StorageEvent::Promised) follows.
    ///
    /// # Panics
    /// If it is not above the last one.
    pub fn promise(&mut self, ballot: Ballot) {
        assert!(Some(ballot) > self.manifest.promised, "promises ascend");
        self.manifest.promised = Some(ballot);
        self.record_promise();
    }
}
