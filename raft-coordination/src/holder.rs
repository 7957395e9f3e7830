//! The leases of one client, as the client sees them: until when it may rely on each, and when to renew it.
//!
//! The holder counts nine tenths of a lease, from *before* it asked. The group counts the whole lease from a later moment.
//! So the lease ends first for the holder, as long as its clock is not slower than the leader's by more than a tenth.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::command::MAX_LEASES;
use crate::lease_options::LeaseOptions;

/// All times are readings of the client's clock.
#[derive(Debug, Default)]
pub(crate) struct Holder {
    leases: BTreeMap<u64, Held>,
    /// Each lease, at its `look_at`.
    agenda: BTreeSet<(Duration, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    options: LeaseOptions,
    deadline: Duration,
    /// When to renew it; for a manual lease, when to forget it.
    look_at: Duration,
}

/// Leases to renew now.
#[derive(Debug)]
pub(crate) struct Renewal {
    pub(crate) leases: Vec<u64>,
    /// Short enough that another member can be asked before the deadline.
    pub(crate) timeout: Duration,
}

impl Holder {
    /// The group has granted a lease, for which the client asked at `asked_at` or later.
    pub(crate) fn granted(&mut self, lease: u64, options: LeaseOptions, asked_at: Duration) {
        let deadline = asked_at + options.ttl * 9 / 10;
        let look_at = if options.is_manual { deadline } else { asked_at + options.ttl / 3 };
        self.set(lease, Held { options, deadline, look_at });
    }

    /// The group has renewed a lease. Returns false if the answer is too late: a lease that was lost stays lost, because the
    /// program may have been told so.
    pub(crate) fn renewed(&mut self, lease: u64, asked_at: Duration, now: Duration) -> bool {
        let Some(held) = self.leases.get(&lease).copied().filter(|held| now < held.deadline) else { return false };
        self.granted(lease, held.options, asked_at);
        // Answers can overtake each other.
        if self.leases[&lease].deadline < held.deadline {
            self.set(lease, held);
        }
        true
    }

    /// Returns whether the client had the lease.
    pub(crate) fn forget(&mut self, lease: u64) -> bool {
        self.leases.remove(&lease).is_some_and(|held| self.agenda.remove(&(held.look_at, lease)))
    }

    /// For how long the client may still rely on a lease.
    pub(crate) fn remaining(&self, lease: u64, now: Duration) -> Duration {
        self.leases.get(&lease).map_or(Duration::ZERO, |held| held.deadline.saturating_sub(now))
    }

    /// When to call [`Holder::due`].
    pub(crate) fn next(&self) -> Option<Duration> {
        self.agenda.first().map(|(at, _)| *at)
    }

    /// Forgets lost leases, and returns those to renew. They are due again soon, unless they are renewed.
    pub(crate) fn due(&mut self, now: Duration) -> Option<Renewal> {
        self.next().filter(|at| *at <= now)?;
        let mut renewal = Renewal { leases: Vec::new(), timeout: Duration::MAX };
        // Leases that are due a little later come along. So many leases soon share one command.
        let is_due = |(at, lease): &&(Duration, u64)| *at <= now + self.leases[lease].options.ttl / 6;
        let due: Vec<_> = self.agenda.iter().take_while(is_due).take(MAX_LEASES).map(|(_, lease)| *lease).collect();
        for lease in due {
            let held = self.leases[&lease];
            if now >= held.deadline {
                self.forget(lease);
            } else if !held.options.is_manual {
                self.set(lease, Held { look_at: now + held.options.ttl / 20, ..held });
                renewal.leases.push(lease);
            }
        }
        if renewal.leases.is_empty() {
            return None;
        }
        // While this renewal waits, no other one is made.
        let automatic = self.leases.values().filter(|held| !held.options.is_manual);
        renewal.timeout = automatic.map(|held| held.options.ttl / 4).min()?;
        Some(renewal)
    }

    fn set(&mut self, lease: u64, held: Held) {
        self.forget(lease);
        self.agenda.insert((held.look_at, lease));
        self.leases.insert(lease, held);
    }
}
