//! The leases of a client, for several threads: those that check them, wait for their loss, or renew them.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use crate::clock::{Deadline, lock, now, wait};
use crate::error::Error;
use crate::holder::{Holder, Renewal};
use crate::lease_options::LeaseOptions;

#[derive(Default)]
pub(crate) struct Holding {
    holder: Mutex<Holder>,
    changed: Condvar,
    /// The calls that ask for a lease, and have neither got it nor withdrawn.
    calls: Mutex<BTreeSet<u64>>,
    last_call: AtomicU64,
    is_closed: AtomicBool,
    /// It is closed because the group is deleted.
    pub(crate) is_deleted: AtomicBool,
}

impl Holding {
    /// Changes the leases. The clock is read under the lock, so no thread sees a lease return that another one saw lost.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Holder, Duration) -> T) -> T {
        let mut holder = lock(&self.holder);
        let result = change(&mut holder, now());
        self.changed.notify_all();
        result
    }

    /// These leases are lost, if the client had them.
    pub(crate) fn forget(&self, leases: impl IntoIterator<Item = u64>) {
        let mut holder = lock(&self.holder);
        if leases.into_iter().filter(|lease| holder.forget(*lease)).count() > 0 {
            self.changed.notify_all();
        }
    }

    /// Continues the call with this number, if it is open. Otherwise begins one. Returns its number.
    pub(crate) fn begin_call(&self, earlier: u64) -> u64 {
        let mut calls = lock(&self.calls);
        let call = if calls.contains(&earlier) { earlier } else { self.last_call.fetch_add(1, Ordering::Relaxed) + 1 };
        calls.insert(call);
        call
    }

    /// Returns whether the call was open. Only the thread that gets true may withdraw it, or rely on its lease.
    pub(crate) fn end_call(&self, call: u64) -> bool {
        lock(&self.calls).remove(&call)
    }

    /// Ends all calls, and returns them.
    pub(crate) fn end_calls(&self) -> BTreeSet<u64> {
        std::mem::take(&mut lock(&self.calls))
    }

    /// A call has got its lease.
    pub(crate) fn granted(
        &self,
        call: u64,
        lease: u64,
        options: LeaseOptions,
        asked_at: Duration,
    ) -> Result<(), Error> {
        if !self.end_call(call) {
            return Err(self.why_closed().unwrap_or(Error::LeaseEnded(lease)));
        }
        self.change(|holder, _| holder.granted(lease, options, asked_at));
        Ok(())
    }

    pub(crate) fn remaining(&self, lease: u64) -> Duration {
        let holder = lock(&self.holder);
        if self.is_closed() { Duration::ZERO } else { holder.remaining(lease, now()) }
    }

    /// Returns whether the lease is lost.
    pub(crate) fn wait_lost(&self, lease: u64, deadline: Deadline) -> bool {
        let mut holder = lock(&self.holder);
        loop {
            let remaining = holder.remaining(lease, now());
            if remaining.is_zero() || self.is_closed() {
                return true;
            }
            if deadline.is_over() {
                return false;
            }
            holder = wait(&self.changed, holder, Some(remaining.min(deadline.left())));
        }
    }

    /// Waits until leases are to be renewed. `None` when the client is closed.
    pub(crate) fn next_renewal(&self) -> Option<Renewal> {
        let mut holder = lock(&self.holder);
        while !self.is_closed() {
            if let Some(renewal) = holder.due(now()) {
                return Some(renewal);
            }
            let timeout = holder.next().map(|at| at.saturating_sub(now()));
            holder = wait(&self.changed, holder, timeout);
        }
        None
    }

    /// Waits for this time, unless the client is closed.
    pub(crate) fn pause(&self, time: Duration) {
        let (deadline, mut holder) = (Deadline::after(time), lock(&self.holder));
        while !deadline.is_over() && !self.is_closed() {
            holder = wait(&self.changed, holder, Some(deadline.left()));
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    pub(crate) fn why_closed(&self) -> Option<Error> {
        self.is_closed().then(|| if self.is_deleted.load(Ordering::Acquire) { Error::Deleted } else { Error::Closed })
    }

    pub(crate) fn close(&self) {
        self.change(|_, _| self.is_closed.store(true, Ordering::Release));
    }
}
