//! The ballots that a named server has promised to its groups' bootstrap coordinators. They are stored in the manifest.
//!
//! Ballots are compared only among servers with the same name. A `coordinator` of `None` stands for the first of all
//! initial members.

use crate::storage::Storage;
use crate::types::{Ballot, Format, ServerName};

impl Storage {
    /// The ballot most recently passed to [`Storage::promise`], which may not be durable yet.
    pub fn promised(&self, coordinator: Option<ServerName>) -> Option<Ballot> {
        coordinator.map_or(self.manifest.promised, |name| self.manifest.other_promises.get(&name).copied())
    }

    /// Whether this is the ballot that has been promised to any coordinator.
    pub fn is_promised(&self, ballot: Option<Ballot>) -> bool {
        ballot == self.manifest.promised || self.manifest.other_promises.values().any(|other| Some(*other) == ballot)
    }

    /// Records a ballot. [`StorageEvent::Promised`](crate::storage::StorageEvent::Promised) is reported once it is
    /// durable.
    ///
    /// # Panics
    /// Panics unless the ballot is higher than the previous one.
    pub fn promise(&mut self, coordinator: Option<ServerName>, ballot: Ballot) {
        assert!(Some(ballot) > self.promised(coordinator), "promised ballots must increase");
        match coordinator {
            Some(name) => {
                self.allow_format(Format::THIRD);
                self.manifest.other_promises.insert(name, ballot);
            }
            None => self.manifest.promised = Some(ballot),
        }
        self.record_promise();
    }
}
