//! The running digest of the state. Keys, leases and recent changes each contribute a checksum to a sum, which is
//! updated whenever one of them changes. The indexes follow from them.
//!
//! Digests are recorded in the log, so this calculation is part of the log format.

use raft_engine::HostDigest;
use raft_engine::service::encode;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::{Lease, State};
use crate::keys::Item;

/// An order-independent checksum of a collection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub(super) struct Sum(u64);

impl Sum {
    pub(super) fn add(&mut self, checksum: u32) {
        self.0 = self.0.wrapping_add(checksum.into());
    }

    pub(super) fn remove(&mut self, checksum: u32) {
        self.0 = self.0.wrapping_sub(checksum.into());
    }
}

fn of_parts(key: &str, value: &[u8], numbers: [u64; 4]) -> u32 {
    let numbers = numbers.map(u64::to_le_bytes);
    let length = (key.len() as u64).to_le_bytes();
    [numbers.as_flattened(), &length, key.as_bytes(), value].into_iter().fold(0, crc32c::crc32c_append)
}

pub(super) fn of_key(key: &str, stored: &super::Stored) -> u32 {
    of_parts(key, &stored.value, [stored.revision, stored.created, stored.lease, stored.is_lock.into()])
}

pub(super) fn of_change(change: &Item) -> u32 {
    let flags = u64::from(change.is_lock) | u64::from(change.is_deleted) << 1;
    of_parts(&change.key, &change.value, [change.revision, change.created, change.lease, flags])
}

pub(super) fn of_lease(id: u64, lease: &Lease) -> u32 {
    crc32c::crc32c(&encode(&(id, lease)))
}

impl State {
    /// Returns a digest in constant time.
    pub(crate) fn running_digest(&self) -> Option<HostDigest> {
        let position = (self.revision, self.time, &self.beginning, self.history.forgotten);
        let sums = (self.key_sum, self.lease_sum, self.history.sum);
        let indexes = [self.by_call.len(), self.queues.len(), self.owned.len(), self.locks.len()];
        let counts = (self.bytes, self.history.bytes, self.expired_leases, self.early_ends);
        HostDigest::new(&Sha256::digest(encode(&(position, sums, indexes, counts, &self.silent))))
    }

    /// Computes the sums from scratch, because snapshots do not contain them.
    pub(crate) fn recompute_sums(&mut self) {
        (self.key_sum, self.lease_sum) = Default::default();
        for (key, stored) in &self.keys {
            self.key_sum.add(of_key(key, stored));
        }
        for (&id, lease) in &self.leases {
            self.lease_sum.add(of_lease(id, lease));
        }
        self.history.recompute_sum();
    }

    /// Changes a lease, which must exist.
    pub(super) fn change_lease(&mut self, id: u64, change: impl FnOnce(&mut Lease)) {
        let lease = self.leases.get_mut(&id).expect("the lease exists");
        self.lease_sum.remove(of_lease(id, lease));
        change(lease);
        self.lease_sum.add(of_lease(id, lease));
    }
}
