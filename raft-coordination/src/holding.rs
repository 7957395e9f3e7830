//! Thread-safe access to a client's leases, for the threads that check them, wait for their loss or renew them.
//!
//! Python's replicated objects hold their locks and claims with this module too.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use crate::clock::{Deadline, lock, now, wait};
use crate::error::Error;
use crate::holder::{Holder, Renewal};
use crate::lease_options::LeaseOptions;

/// The leases that a process relies on.
#[derive(Default)]
pub struct Holding {
    holder: Mutex<Holder>,
    /// Notified when a lease is lost.
    changed: Condvar,
    /// Notified when a renewal is due before `renewer_wakes_at`, so that brief leases do not each wake the thread.
    due: Condvar,
    /// `None` unless the renewal thread is waiting with a timeout. It is only used under the lock of `holder`.
    renewer_wakes_at: Mutex<Option<Duration>>,
    /// The lease requests that have been neither granted nor withdrawn.
    calls: Mutex<BTreeSet<u64>>,
    last_call: AtomicU64,
    is_closed: AtomicBool,
    /// Whether the client is closed because the group was deleted.
    pub(crate) is_deleted: AtomicBool,
}

impl Holding {
    /// Updates the leases. The clock is read under the lock, so a lease that one thread saw as lost can never appear
    /// valid to another.
    fn change<T>(&self, change: impl FnOnce(&mut Holder, Duration) -> T) -> T {
        let mut holder = lock(&self.holder);
        let result = change(&mut holder, now());
        if lock(&self.renewer_wakes_at).is_none_or(|at| holder.next().is_some_and(|next| next < at)) {
            self.due.notify_all();
        }
        result
    }

    /// Relies on a lease that was requested no earlier than `asked_at`, on the clock of `boot_time`.
    pub fn hold(&self, lease: u64, options: LeaseOptions, asked_at: Duration) {
        self.change(|holder, _| holder.granted(lease, options, asked_at));
    }

    /// Renews leases, and returns those that were not renewed in time. `send` returns those that the group refused.
    pub(crate) fn renew<E>(
        &self,
        mut leases: Vec<u64>,
        send: impl FnOnce(&[u64]) -> Result<Vec<u64>, E>,
    ) -> Result<Vec<u64>, E> {
        let asked_at = now();
        let refused = BTreeSet::from_iter(send(&leases)?);
        self.change(|holder, now| leases.retain(|it| refused.contains(it) || !holder.renewed(*it, asked_at, now)));
        Ok(leases)
    }

    /// Renews the leases as they become due, until [`Holding::close`]. `send` gets them with a timeout, and returns
    /// those that the group refused, or `None` if it has not answered.
    pub fn keep_renewing(&self, send: impl Fn(&[u64], Duration) -> Option<Vec<u64>>) {
        while let Some(Renewal { leases, timeout }) = self.next_renewal() {
            // After a failure, the leases become due again until their deadlines pass.
            let _ = self.renew(leases, |leases| send(leases, timeout).ok_or(()));
        }
    }

    /// Marks these leases as lost, ignoring any that the client does not hold.
    pub fn forget(&self, leases: impl IntoIterator<Item = u64>) {
        let mut holder = lock(&self.holder);
        let mut has_changed = false;
        for lease in leases {
            has_changed |= holder.forget(lease);
        }
        if has_changed {
            self.changed.notify_all();
        }
    }

    /// Resumes the call numbered `earlier` if it is still pending, or starts a new call. Returns the call's number.
    pub(crate) fn begin_call(&self, earlier: u64) -> u64 {
        let mut calls = lock(&self.calls);
        let call = if calls.contains(&earlier) { earlier } else { self.last_call.fetch_add(1, Ordering::Relaxed) + 1 };
        calls.insert(call);
        call
    }

    /// Finishes a call and returns whether it was pending. Only the thread that receives `true` may withdraw the call
    /// or rely on its lease.
    pub(crate) fn end_call(&self, call: u64) -> bool {
        lock(&self.calls).remove(&call)
    }

    /// Finishes all pending calls and returns their numbers.
    pub(crate) fn end_calls(&self) -> BTreeSet<u64> {
        std::mem::take(&mut lock(&self.calls))
    }

    /// Records that a call was granted its lease.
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
        self.hold(lease, options, asked_at);
        Ok(())
    }

    /// Returns how much longer a lease can be relied on. Zero means that it is permanently lost.
    pub fn remaining(&self, lease: u64) -> Duration {
        let holder = lock(&self.holder);
        if self.is_closed() { Duration::ZERO } else { holder.remaining(lease, now()) }
    }

    /// Waits until the lease is lost or the timeout expires. Returns whether the lease is lost.
    pub fn wait_lost(&self, lease: u64, timeout: Duration) -> bool {
        let (deadline, mut holder) = (Deadline::after(timeout), lock(&self.holder));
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

    /// Waits until a renewal is due. Returns `None` once the client is closed.
    fn next_renewal(&self) -> Option<Renewal> {
        let mut holder = lock(&self.holder);
        while !self.is_closed() {
            if let Some(renewal) = holder.due(now()) {
                return Some(renewal);
            }
            let timeout = holder.next().map(|at| at.saturating_sub(now()));
            *lock(&self.renewer_wakes_at) = holder.next();
            holder = wait(&self.due, holder, timeout);
            *lock(&self.renewer_wakes_at) = None;
        }
        None
    }

    /// Sleeps for `time`, or until the client is closed.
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

    /// Marks all leases as lost, and ends the renewals.
    pub fn close(&self) {
        let _holder = lock(&self.holder);
        self.is_closed.store(true, Ordering::Release);
        self.changed.notify_all();
        self.due.notify_all();
    }
}
