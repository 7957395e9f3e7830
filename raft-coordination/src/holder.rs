//! The client's view of its leases: how long it can rely on each one, and when to renew it.
//!
//! The holder relies on 90% of the TTL, measured from *before* it sent the request. The group measures the full TTL
//! from a later moment. The lease therefore expires first for the holder, provided that its clock is no more than 10%
//! slower than the leader's.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::command::MAX_LEASES;
use crate::lease_options::LeaseOptions;

/// Tracks a client's leases. All times are on the client's clock.
#[derive(Debug, Default)]
pub(crate) struct Holder {
    leases: BTreeMap<u64, Held>,
    /// The leases, ordered by `due_at`.
    agenda: BTreeSet<(Duration, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    options: LeaseOptions,
    deadline: Duration,
    /// When to renew the lease or, if it is manual, when to forget it.
    due_at: Duration,
}

/// Leases to renew now.
#[derive(Debug)]
pub(crate) struct Renewal {
    pub(crate) leases: Vec<u64>,
    /// The time until the first automatically renewed lease is lost. An earlier timeout would discard a slow response
    /// that still arrives in time, and it is not needed for failover, because the transport retries automatically.
    pub(crate) timeout: Duration,
}

impl Holder {
    /// Records a granted lease that was requested no earlier than `asked_at`.
    pub(crate) fn granted(&mut self, lease: u64, options: LeaseOptions, asked_at: Duration) {
        let deadline = asked_at + options.ttl * 9 / 10;
        let due_at = if options.is_manual { deadline } else { asked_at + options.ttl / 3 };
        self.set(lease, Held { options, deadline, due_at });
    }

    /// Records a renewal. Returns `false` if the response arrived too late: a lost lease stays lost, because the
    /// application may already have observed the loss.
    pub(crate) fn renewed(&mut self, lease: u64, asked_at: Duration, now: Duration) -> bool {
        let Some(held) = self.leases.get(&lease).copied().filter(|held| now < held.deadline) else { return false };
        self.granted(lease, held.options, asked_at);
        // Responses can arrive out of order.
        if self.leases[&lease].deadline < held.deadline {
            self.set(lease, held);
        }
        true
    }

    /// Removes a lease and returns whether the client held it.
    pub(crate) fn forget(&mut self, lease: u64) -> bool {
        self.leases.remove(&lease).is_some_and(|held| self.agenda.remove(&(held.due_at, lease)))
    }

    /// Returns how much longer the client can rely on a lease.
    pub(crate) fn remaining(&self, lease: u64, now: Duration) -> Duration {
        self.leases.get(&lease).map_or(Duration::ZERO, |held| held.deadline.saturating_sub(now))
    }

    /// Returns when [`Holder::due`] should next be called.
    pub(crate) fn next(&self) -> Option<Duration> {
        self.agenda.first().map(|(at, _)| *at)
    }

    /// Forgets lost leases and returns those that need renewal. They become due again shortly unless the renewal
    /// succeeds.
    pub(crate) fn due(&mut self, now: Duration) -> Option<Renewal> {
        self.next().filter(|at| *at <= now)?;

        let mut renewal = Renewal { leases: Vec::new(), timeout: Duration::MAX };
        // Include leases that are almost due, so that over time many leases share one command.
        let is_due = |(at, lease): &&(Duration, u64)| *at <= now + self.leases[lease].options.ttl / 6;
        let due: Vec<_> = self.agenda.iter().take_while(is_due).take(MAX_LEASES).map(|(_, lease)| *lease).collect();

        for lease in due {
            let held = self.leases[&lease];
            if now >= held.deadline {
                self.forget(lease);
            } else if !held.options.is_manual {
                self.set(lease, Held { due_at: now + held.options.ttl / 20, ..held });
                renewal.leases.push(lease);
            }
        }
        if renewal.leases.is_empty() {
            return None;
        }

        // No other renewal is sent while this one is pending, so leases that are not yet due also limit the timeout.
        let automatic = self.leases.values().filter(|held| !held.options.is_manual && now < held.deadline);
        renewal.timeout = automatic.map(|held| held.deadline - now).min()?;
        Some(renewal)
    }

    fn set(&mut self, lease: u64, held: Held) {
        self.forget(lease);
        self.agenda.insert((held.due_at, lease));
        self.leases.insert(lease, held);
    }
}
