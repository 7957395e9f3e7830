//! The replicated state: keys, leases, lock queues, recent changes and the list of silent members.
//!
//! Only commands modify the state, so it is identical on every server. Its only clock is the commands' log time. The
//! order of its fields is part of the snapshot format.

mod checksum;
mod history;
mod leases;
mod lineage;
mod locks;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use raft_engine::LogTime;
use serde::{Deserialize, Serialize};

use self::checksum::Sum;
use self::history::History;
pub(crate) use self::leases::{Lease, Origin};
use self::lineage::Beginning;
pub(crate) use self::locks::held;
use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::keys::{Item, KvResponse};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct State {
    /// The revision of the last applied command. `time` is that command's log time.
    pub(crate) revision: u64,
    pub(crate) time: LogTime,
    pub(crate) beginning: Beginning,
    keys: BTreeMap<String, Stored>,
    /// The leases by ID. An ID is the revision of the grant, so IDs always increase and can serve as fencing tokens.
    pub(crate) leases: BTreeMap<u64, Lease>,
    /// The lease or the ticket of each owner and call.
    by_call: BTreeMap<(u64, u64), u64>,
    /// The tickets of each lock that has any.
    queues: BTreeMap<String, BTreeSet<u64>>,
    /// The keys of each lease.
    owned: BTreeSet<(u64, String)>,
    /// The keys that are locks, indexed so that a transaction can find them without scanning a whole prefix.
    locks: BTreeSet<String>,
    pub(crate) history: History,
    pub(crate) silent: Vec<u64>,
    /// The size that keys and leases count toward `state_bytes`.
    pub(crate) bytes: usize,
    pub(crate) expired_leases: u64,
    pub(crate) early_ends: u64,
    /// The checksums of `keys` and `leases`.
    #[serde(skip)]
    key_sum: Sum,
    #[serde(skip)]
    lease_sum: Sum,
    /// The leases granted, changed or ended since the replica last drained this list.
    #[serde(skip)]
    pub(crate) touched: Vec<u64>,
    /// The [`Topic`]s changed since the replica last drained this list.
    #[serde(skip)]
    pub(crate) changed: Vec<Vec<u8>>,
}

/// Builds the keys that queries wait on and that are passed to [`raft_engine::ApplyBatch::wake`].
pub(crate) struct Topic;

impl Topic {
    /// A key, or all keys with this prefix.
    pub(crate) fn key(key: &str) -> Vec<u8> {
        [b"k", key.as_bytes()].concat()
    }

    pub(crate) fn ticket(ticket: u64) -> Vec<u8> {
        [&b"t"[..], &ticket.to_le_bytes()].concat()
    }
}

/// An [`Item`] without its key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Stored {
    value: Bytes,
    revision: u64,
    created: u64,
    lease: u64,
    is_lock: bool,
}

impl Stored {
    fn item(&self, key: &str) -> Item {
        let Self { value, revision, created, lease, is_lock } = self.clone();
        Item { key: key.into(), value, revision, created, lease, is_lock, is_deleted: false }
    }
}

/// Returns the size that a key counts toward `state_bytes`, including its copies in `owned` and `locks`.
fn cost_bytes(key: &str, value: &[u8], lease: u64, is_lock: bool) -> usize {
    Item::cost_of(key, value) + (usize::from(lease != 0) + usize::from(is_lock)) * (64 + key.len())
}

impl State {
    /// Applies a command. A command that failed to decode only advances the revision and time. No key changes on error.
    pub(crate) fn apply(&mut self, command: Result<Command, Error>, origin: Origin<'_>) -> Result<Outcome, Error> {
        let time = origin.time;
        (self.revision, self.time) = (origin.revision, time);
        let command = command?;
        command.check(origin.client)?;

        match command {
            Command::Txn(ops) => return self.txn(ops).map(Outcome::KvResponse),
            Command::Grant(grant) => return self.grant(grant, origin),
            Command::Renew { owner, mut leases } => {
                leases.retain(|&lease| !self.renew(owner, lease, time));
                return Ok(Outcome::Renewed { ended: leases });
            }
            Command::Release { owner, lease } => self.release(owner, lease)?,
            Command::Withdraw { owner, calls } => {
                for call in calls {
                    self.withdraw(owner, call);
                }
            }
            Command::Revoke { lease, at_once } => self.revoke(lease, at_once)?,
            Command::Expire(leases) => {
                for (lease, renewed, left) in leases {
                    self.expire(lease, renewed, left, time);
                }
            }
            Command::EndEarly(leases) => {
                for lease in leases {
                    self.end_early(lease);
                }
            }
            Command::Silent(members) => self.silent = members,
            Command::Begin(begin) => self.begin(begin, origin),
        }

        Ok(Outcome::Done)
    }

    /// Returns the changes to keys under `prefix` after revision `after`, which may be ahead of this replica.
    pub(crate) fn watch_once(&self, prefix: &str, after: u64) -> Result<KvResponse, Error> {
        // Revision 0 precedes all changes and is valid in every lineage.
        if (1..self.beginning.revision).contains(&after) {
            return Err(Error::Compacted { oldest: self.oldest_revision() });
        }
        self.history.after(prefix, after, self.revision)
    }

    /// Returns the oldest revision from which a watch can resume.
    pub(crate) fn oldest_revision(&self) -> u64 {
        self.beginning.revision.max(self.history.forgotten)
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn waiter_count(&self) -> usize {
        self.queues.values().map(BTreeSet::len).sum()
    }

    fn with_prefix<'a>(
        &'a self,
        prefix: &'a str,
        start_after: &str,
    ) -> impl Iterator<Item = (&'a String, &'a Stored)> + use<'a> {
        let start = if start_after < prefix { Bound::Included(prefix) } else { Bound::Excluded(start_after) };
        self.keys.range::<str, _>((start, Bound::Unbounded)).take_while(move |(key, _)| key.starts_with(prefix))
    }

    fn check_quota(&self, more_bytes: usize, limit_bytes: u64) -> Result<(), Error> {
        if more_bytes == 0 || (self.bytes + more_bytes) as u64 <= limit_bytes {
            return Ok(());
        }
        Err(Error::Quota(format!(
            "keys and leases use {} bytes, and {more_bytes} more would exceed the limit of {limit_bytes}; delete keys \
             or raise state_bytes",
            self.bytes
        )))
    }

    fn put(&mut self, key: String, value: Bytes, lease: u64, is_lock: bool) {
        let created = self.take(&key).map_or(self.revision, |before| before.created);
        self.bytes += cost_bytes(&key, &value, lease, is_lock);
        if lease != 0 {
            self.owned.insert((lease, key.clone()));
        }
        if is_lock {
            self.locks.insert(key.clone());
        }
        let stored = Stored { value, revision: self.revision, created, lease, is_lock };
        self.record(stored.item(&key));
        self.key_sum.add(checksum::of_key(&key, &stored));
        self.keys.insert(key, stored);
    }

    fn delete(&mut self, key: &str) {
        if let Some(stored) = self.take(key) {
            let item = Item { value: Bytes::new(), revision: self.revision, is_deleted: true, ..stored.item(key) };
            self.record(item);
        }
    }

    fn record(&mut self, change: Item) {
        self.changed.push(Topic::key(&change.key));
        self.history.record(change);
    }

    /// Removes a key without recording the change in the history.
    fn take(&mut self, key: &str) -> Option<Stored> {
        let (key, stored) = self.keys.remove_entry(key)?;
        self.bytes -= cost_bytes(&key, &stored.value, stored.lease, stored.is_lock);
        self.key_sum.remove(checksum::of_key(&key, &stored));
        self.locks.remove(&key);
        self.owned.remove(&(stored.lease, key));
        Some(stored)
    }
}
