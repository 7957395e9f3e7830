//! Leases and locks, as the group sees them. A lease ends only by a command: a release, an expiry or an early end.

use std::time::Duration;

use raft_engine::LogTime;
use serde::{Deserialize, Serialize};

use super::{State, cost_bytes};
use crate::command::{Grant, Outcome, Process};
use crate::error::Error;

/// How many released leases the state remembers.
const MAX_RELEASED: usize = 1024;

/// What a lease takes in memory, with its timer.
const LEASE_BYTES: usize = 384;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// As in the [`Grant`].
    owner: u64,
    call: u64,
    pub(crate) ttl: Duration,
    /// The revision of the grant or of the last renewal.
    pub(crate) renewed: u64,
    /// The log time of that command.
    renewed_at: LogTime,
    /// The ttl, less the time that has certainly passed since that command.
    pub(crate) left: Duration,
    /// The lease may end early, when this process seems dead.
    pub(crate) process: Option<Process>,
}

impl Lease {
    fn is_over(&self, time: LogTime) -> bool {
        time.since(self.renewed_at) >= self.ttl
    }
}

impl State {
    pub(super) fn grant(
        &mut self,
        grant: Grant,
        process: Option<Process>,
        state_bytes: u64,
        time: LogTime,
    ) -> Result<Outcome, Error> {
        grant.check()?;
        let Grant { owner, call, ttl, lock } = grant;
        self.check_grant(ttl)?;
        // A member that was cut off may propose an attempt long after its client has got the lease elsewhere.
        if self.released.contains(&(owner, call)) {
            return Err(Error::Invalid("the lease of this request was released already".into()));
        }
        if let Some((name, stored)) = lock.as_ref().and_then(|(name, _)| self.keys.get_key_value(name)) {
            if !stored.is_lock {
                return Err(Error::Invalid(format!("{name:?} is a key and no lock: delete it, or take another name")));
            }
            let token = stored.lease;
            let is_repeated = self.leases.get(&token).is_some_and(|lease| (lease.owner, lease.call) == (owner, call));
            // The client counts from its last try, so the group must, too.
            let is_granted = is_repeated && self.renew(token, time);
            return Ok(if is_granted {
                Outcome::Granted(token)
            } else {
                Outcome::Held { token, revision: self.revision }
            });
        }
        let id = self.revision;
        let lock_bytes = lock.as_ref().map_or(0, |(name, value)| cost_bytes(name, value, id, true));
        // Keys that fill the state must not prevent a failover.
        self.check_quota(LEASE_BYTES + lock_bytes, state_bytes.saturating_add(state_bytes / 8))?;
        self.add_lease((owner, call), ttl, process, time);
        if let Some((name, value)) = lock {
            self.put(name, value, id, true);
        }
        Ok(Outcome::Granted(id))
    }

    /// Its id is the present revision.
    pub(super) fn add_lease(
        &mut self,
        (owner, call): (u64, u64),
        ttl: Duration,
        process: Option<Process>,
        time: LogTime,
    ) {
        let id = self.revision;
        self.bytes += LEASE_BYTES;
        self.leases.insert(id, Lease { owner, call, ttl, renewed: id, renewed_at: time, left: ttl, process });
        self.touched.push(id);
    }

    /// Returns false if it is too late.
    pub(super) fn renew(&mut self, id: u64, time: LogTime) -> bool {
        let Some(lease) = self.leases.get_mut(&id).filter(|lease| !lease.is_over(time)) else { return false };
        (lease.renewed, lease.renewed_at, lease.left) = (self.revision, time, lease.ttl);
        self.touched.push(id);
        true
    }

    pub(super) fn release(&mut self, id: u64, owner: u64) -> Result<(), Error> {
        if self.leases.get(&id).is_some_and(|lease| lease.owner != owner) {
            return Err(Error::Invalid(format!(
                "lease {id} belongs to another client, which relies on it until its end"
            )));
        }
        if let Some(lease) = self.leases.get(&id) {
            self.close_call((lease.owner, lease.call));
        }
        self.end(id);
        Ok(())
    }

    /// Ends the lock that an attempt of this request has taken, and refuses those that come later.
    pub(super) fn withdraw(&mut self, Grant { owner, call, lock, .. }: &Grant) {
        self.close_call((*owner, *call));
        let is_own = |id: &u64| self.leases.get(id).is_some_and(|lease| (lease.owner, lease.call) == (*owner, *call));
        if let Some(id) = lock.as_ref().and_then(|(name, _)| Some(self.keys.get(name)?.lease)).filter(is_own) {
            self.end(id);
        }
    }

    fn close_call(&mut self, call: (u64, u64)) {
        self.released.push_back(call);
        if self.released.len() > MAX_RELEASED {
            self.released.pop_front();
        }
    }

    /// A renewal that has overtaken the expiry wins, whatever the log time says.
    pub(super) fn expire(&mut self, id: u64, renewed: u64, left: Duration, time: LogTime) {
        let Some(lease) = self.leases.get_mut(&id).filter(|lease| lease.renewed == renewed) else { return };
        lease.left = lease.left.min(left);
        self.touched.push(id);
        if left.is_zero() && lease.is_over(time) {
            self.expired_leases += 1;
            self.end(id);
        }
    }

    pub(super) fn end_early(&mut self, id: u64) {
        if self.leases.get(&id).is_some_and(|lease| lease.process.is_some()) {
            self.early_ends += 1;
            self.end(id);
        }
    }

    pub(super) fn end(&mut self, id: u64) {
        if self.leases.remove(&id).is_some() {
            self.bytes -= LEASE_BYTES;
            self.touched.push(id);
            let owned = self.owned.range((id, String::new())..(id + 1, String::new()));
            let keys: Vec<_> = owned.map(|(_, key)| key.clone()).collect();
            keys.iter().for_each(|key| self.delete(key));
        }
    }
}
