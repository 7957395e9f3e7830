//! The replicated state: keys, leases, the latest changes, and which members are silent.
//!
//! Commands alone change it, so it is the same on every server. It knows no clock but the log time of commands. Its fields
//! are in a snapshot in this order.

mod history;
mod leases;
mod lineage;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use raft_engine::LogTime;
use serde::{Deserialize, Serialize};

use self::history::History;
pub(crate) use self::leases::Lease;
use self::lineage::Beginning;
pub(crate) use self::lineage::Seen;
use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::keys::{Answer, Item};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct State {
    /// That of the last command.
    pub(crate) revision: u64,
    pub(crate) beginning: Beginning,
    keys: BTreeMap<String, Stored>,
    /// By id: the revision of the grant. So ids only grow, and serve as fencing tokens.
    pub(crate) leases: BTreeMap<u64, Lease>,
    /// The owners and calls of the requests that were released or withdrawn last, the oldest first.
    released: VecDeque<(u64, u64)>,
    /// The keys of each lease.
    owned: BTreeSet<(u64, String)>,
    /// The keys of locks. So a transaction finds them without a walk over all keys of a prefix.
    locks: BTreeSet<String>,
    pub(crate) history: History,
    pub(crate) silent: Vec<u64>,
    /// What keys and leases count against `state_bytes`.
    pub(crate) bytes: usize,
    pub(crate) expired_leases: u64,
    pub(crate) early_ends: u64,
    /// The leases that were granted, changed or ended since the replica last took this list.
    #[serde(skip)]
    pub(crate) touched: Vec<u64>,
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

/// What a key counts against `state_bytes`, with its copies in `owned` and `locks`.
fn cost_bytes(key: &str, value: &[u8], lease: u64, is_lock: bool) -> usize {
    Item::cost_of(key, value) + (usize::from(lease != 0) + usize::from(is_lock)) * (64 + key.len())
}

impl State {
    /// Applies a command. After an error, nothing but the revision has changed.
    pub(crate) fn apply(&mut self, command: Command, revision: u64, time: LogTime) -> Result<Outcome, Error> {
        self.revision = revision;
        match command {
            Command::Txn { ops, state_bytes } => return self.txn(ops, state_bytes).map(Outcome::Answer),
            Command::Grant { grant, process, state_bytes } => return self.grant(grant, process, state_bytes, time),
            Command::Renew(mut leases) => {
                leases.retain(|&lease| !self.renew(lease, time));
                return Ok(Outcome::Renewed { ended: leases });
            }
            Command::Release { lease, owner } => self.release(lease, owner)?,
            Command::Withdraw(grant) => self.withdraw(&grant),
            Command::Expire(leases) => {
                leases.into_iter().for_each(|(lease, renewed, left)| self.expire(lease, renewed, left, time))
            }
            Command::EndEarly(leases) => leases.into_iter().for_each(|lease| self.end_early(lease)),
            Command::Silent(members) => self.silent = members,
            Command::Begin(begin) => self.begin(begin, time),
        }
        Ok(Outcome::Done)
    }

    /// The changes of keys with this prefix after a revision. `after` may be ahead of this replica.
    pub(crate) fn watch_once(&self, prefix: &str, after: u64) -> Result<Answer, Error> {
        // 0 is before all changes, in any lineage.
        if (1..self.beginning.revision).contains(&after) {
            return Err(Error::Compacted { oldest: self.oldest_revision() });
        }
        self.history.after(prefix, after, self.revision)
    }

    /// The lowest revision after which a watch can continue.
    pub(crate) fn oldest_revision(&self) -> u64 {
        self.beginning.revision.max(self.history.forgotten)
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a Stored)> {
        let from = self.keys.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(move |(key, _)| key.starts_with(prefix))
    }

    fn check_quota(&self, more_bytes: usize, limit_bytes: u64) -> Result<(), Error> {
        if more_bytes == 0 || (self.bytes + more_bytes) as u64 <= limit_bytes {
            return Ok(());
        }
        Err(Error::Quota(format!(
            "keys and leases take {} bytes, and {more_bytes} more would pass the limit of {limit_bytes}: delete keys, or \
             raise state_bytes",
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
        self.history.record(stored.item(&key));
        self.keys.insert(key, stored);
    }

    fn delete(&mut self, key: &str) {
        if let Some(stored) = self.take(key) {
            let item = Item { value: Bytes::new(), revision: self.revision, is_deleted: true, ..stored.item(key) };
            self.history.record(item);
        }
    }

    /// Removes a key without a trace in the history.
    fn take(&mut self, key: &str) -> Option<Stored> {
        let (key, stored) = self.keys.remove_entry(key)?;
        self.bytes -= cost_bytes(&key, &stored.value, stored.lease, stored.is_lock);
        self.locks.remove(&key);
        self.owned.remove(&(stored.lease, key));
        Some(stored)
    }
}
