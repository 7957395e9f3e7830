//! The group's view of leases. A lease ends only through a command from its owner, an operator or a member.

use std::time::Duration;

use raft_engine::LogTime;
use serde::{Deserialize, Serialize};

use super::{State, checksum};
use crate::command::{Grant, Outcome, Process};
use crate::error::Error;

/// The memory used by a lease, including its timer and client name.
pub(super) const LEASE_BYTES: usize = 512;

/// The source, revision and log time of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    /// The remote client's name, or `None` for a member.
    pub(crate) client: Option<&'a str>,
    pub(crate) revision: u64,
    pub(crate) time: LogTime,
}

/// What a lease is for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Purpose {
    Keys,
    /// The lease holds the named lock.
    Lock(String),
    /// The lease is a position in the named lock's queue.
    Ticket(String),
}

impl Purpose {
    pub(super) fn lock(&self) -> Option<&String> {
        match self {
            Self::Keys => None,
            Self::Lock(name) | Self::Ticket(name) => Some(name),
        }
    }

    /// Returns the size that such a lease counts toward `state_bytes`.
    pub(super) fn cost_bytes(&self) -> usize {
        LEASE_BYTES + 2 * self.lock().map_or(0, String::len)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// The owner and its call, as in the [`Grant`].
    call: (u64, u64),
    pub(super) client: Option<String>,
    pub(super) purpose: Purpose,
    pub(crate) ttl: Duration,
    pub(super) granted_at: LogTime,
    /// The revision of the grant or of the last renewal.
    pub(crate) renewed: u64,
    /// The log time of that command.
    renewed_at: LogTime,
    /// The TTL minus the time known to have elapsed since that command.
    pub(crate) left: Duration,
    /// If set, the lease may end early when this process appears dead.
    pub(crate) process: Option<Process>,
    /// Whether the lease was revoked and can no longer be renewed.
    pub(super) is_revoked: bool,
}

impl Lease {
    pub(super) fn new(
        call: (u64, u64),
        purpose: Purpose,
        ttl: Duration,
        process: Option<Process>,
        origin: Origin<'_>,
    ) -> Self {
        let Origin { client, revision: renewed, time } = origin;
        let client = client.map(str::to_owned);
        Self {
            call,
            client,
            purpose,
            ttl,
            granted_at: time,
            renewed,
            renewed_at: time,
            left: ttl,
            process,
            is_revoked: false,
        }
    }

    fn is_over(&self, time: LogTime) -> bool {
        time.since(self.renewed_at) >= self.ttl
    }
}

impl State {
    pub(super) fn grant(&mut self, grant: Grant, origin: Origin<'_>) -> Result<Outcome, Error> {
        grant.check()?;
        self.check_grant(grant.ttl)?;

        let name = grant.lock.as_ref().map(|(name, _)| name);
        let earlier = self.by_call.get(&(grant.owner, grant.call)).map(|id| (*id, &self.leases[id].purpose));
        let ticket = match earlier {
            None => None,
            Some((_, purpose)) if purpose.lock() != name => {
                return Err(Error::Invalid("this waiter has already requested another lock".into()));
            }
            Some((ticket, Purpose::Ticket(_))) => Some(ticket),
            // The client measures the TTL from its latest attempt, so the group must renew the lease to match.
            Some((lease, _)) => {
                let over = || Error::LockHeld(format!("lease {lease} from an earlier attempt is about to expire"));
                return self.renew(grant.owner, lease, origin.time).then_some(Outcome::Granted(lease)).ok_or_else(over);
            }
        };

        if grant.lock.is_some() {
            return self.take_or_queue(grant, ticket, origin);
        }
        self.check_quota(LEASE_BYTES, self.limit_for_leases())?;
        Ok(Outcome::Granted(self.add_granted(&grant, Purpose::Keys, origin)))
    }

    /// Returns the quota for leases, which includes headroom so that a store full of keys cannot prevent a failover.
    pub(super) fn limit_for_leases(&self) -> u64 {
        self.beginning.limits.state_bytes.saturating_add(self.beginning.limits.state_bytes / 8)
    }

    pub(super) fn add_granted(&mut self, grant: &Grant, purpose: Purpose, origin: Origin<'_>) -> u64 {
        let (ttl, process) = match purpose {
            Purpose::Ticket(_) => (grant.ticket_ttl(), grant.process),
            _ => (grant.ttl, grant.process.filter(|_| grant.may_end_early)),
        };
        self.add_lease(Lease::new((grant.owner, grant.call), purpose, ttl, process, origin))
    }

    /// Adds a lease and returns its ID, which is the current revision.
    pub(super) fn add_lease(&mut self, lease: Lease) -> u64 {
        let id = self.revision;
        self.bytes += lease.purpose.cost_bytes();
        self.by_call.insert(lease.call, id);
        if let Purpose::Ticket(name) = &lease.purpose {
            self.queues.entry(name.clone()).or_default().insert(id);
        }
        self.lease_sum.add(checksum::of_lease(id, &lease));
        if let Some(replaced) = self.leases.insert(id, lease) {
            self.lease_sum.remove(checksum::of_lease(id, &replaced));
        }
        self.touched.push(id);
        id
    }

    /// Renews a lease. Returns `false` if it has expired, was revoked or does not belong to `owner`.
    pub(super) fn renew(&mut self, owner: u64, id: u64, time: LogTime) -> bool {
        let is_renewable = |lease: &Lease| lease.call.0 == owner && !lease.is_revoked && !lease.is_over(time);
        if !self.leases.get(&id).is_some_and(is_renewable) {
            return false;
        }
        let revision = self.revision;
        self.change_lease(id, |lease| (lease.renewed, lease.renewed_at, lease.left) = (revision, time, lease.ttl));
        self.touched.push(id);
        true
    }

    pub(super) fn release(&mut self, owner: u64, id: u64) -> Result<(), Error> {
        if self.leases.get(&id).is_some_and(|lease| lease.call.0 != owner) {
            return Err(Error::Invalid(format!(
                "cannot release lease {id}: it belongs to another client, which relies on it until it expires"
            )));
        }
        self.end(id);
        Ok(())
    }

    /// Ends a call's ticket or lease. A client's commands are ordered, so no attempt of that call can arrive afterward.
    pub(super) fn withdraw(&mut self, owner: u64, call: u64) {
        if let Some(&id) = self.by_call.get(&(owner, call)) {
            self.end(id);
        }
    }

    pub(super) fn revoke(&mut self, id: u64, at_once: bool) -> Result<(), Error> {
        if !self.leases.contains_key(&id) || id == self.beginning.revision {
            return Err(Error::LeaseEnded(id));
        }
        self.change_lease(id, |lease| lease.is_revoked = true);
        if at_once {
            self.end(id);
        }
        Ok(())
    }

    /// Records a lease's remaining time and expires it if none is left. A renewal that was applied after the expiry was
    /// computed takes precedence, regardless of the log time.
    pub(super) fn expire(&mut self, id: u64, renewed: u64, left: Duration, time: LogTime) {
        let Some(lease) = self.leases.get(&id).filter(|lease| lease.renewed == renewed) else { return };
        let (is_over, is_ticket) = (lease.is_over(time), matches!(lease.purpose, Purpose::Ticket(_)));
        self.change_lease(id, |lease| lease.left = lease.left.min(left));
        self.touched.push(id);
        if left.is_zero() && is_over {
            self.expired_leases += u64::from(!is_ticket);
            self.end(id);
        }
    }

    pub(super) fn end_early(&mut self, id: u64) {
        if let Some(lease) = self.leases.get(&id).filter(|lease| lease.process.is_some()) {
            self.early_ends += u64::from(!matches!(lease.purpose, Purpose::Ticket(_)));
            self.end(id);
        }
    }

    pub(super) fn end(&mut self, id: u64) {
        let Some(lease) = self.leases.remove(&id) else { return };
        self.bytes -= lease.purpose.cost_bytes();
        self.lease_sum.remove(checksum::of_lease(id, &lease));
        self.by_call.remove(&lease.call);
        self.touched.push(id);

        let owned = self.owned.range((id, String::new())..(id + 1, String::new()));
        let keys: Vec<_> = owned.map(|(_, key)| key.clone()).collect();
        for key in &keys {
            self.delete(key);
        }

        if let Some(name) = lease.purpose.lock() {
            self.leave_lock(name, id);
        }
    }
}
