//! Waiting calls: a thread submits a request, and waits for its end.
//!
//! The endpoint tries the request again, and ends it at its deadline. The thread keeps the deadline itself only while the queue
//! into the loop is full, and after the state machine has got the request.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_proto::apply::{Completion, Unknown};
use raft_proto::endpoint::NotApplied;
use raft_proto::types::{ServerId, Time};

use super::group::Group;
use crate::callback::is_in_callback;
use crate::error::{CallError, Refused, result_of};
use crate::requests::responder::{Seat, Waiter};
use crate::runtime::cell::Leadership;

/// While the queue is full, a thread tries again after this time.
const PAUSE: Duration = Duration::from_millis(5);

impl Group {
    /// Returns when this server knows a leader of the group, with the leader's id. Waits.
    ///
    /// # Errors
    /// The last reason why there was none: [`NotApplied::Bootstrapping`], [`NotApplied::NotLeader`], [`NotApplied::Removed`],
    /// [`NotApplied::Stopped`] or [`NotApplied::Deleted`].
    pub fn wait_for_leader(&self, timeout: Duration) -> Result<ServerId, CallError> {
        self.refuse_in_callback()?;
        let deadline = self.deadline(timeout);
        loop {
            self.shared().check_process()?;
            if self.shared().is_closed.load(Ordering::Acquire) {
                return Err(Refused::Closed.into());
            }
            let status = self.cell().status();
            let reason = match status.as_deref() {
                None => NotApplied::Bootstrapping,
                Some(_) if self.cell().is_deleted() => return Err(CallError::NotApplied(NotApplied::Deleted)),
                Some(status) if status.stopped.is_some() => return Err(CallError::NotApplied(NotApplied::Stopped)),
                Some(status) if status.removed.is_some() => return Err(CallError::NotApplied(NotApplied::Removed)),
                Some(status) => match (status.leader, status.configuration.is_some()) {
                    (Some(leader), _) => return Ok(leader),
                    (None, true) => NotApplied::NotLeader { leader: None },
                    (None, false) => NotApplied::Bootstrapping,
                },
            };
            let left = self.left(deadline);
            if left.is_zero() {
                return Err(CallError::NotApplied(reason));
            }
            // A removal or the end of the server does not wake this thread, so it looks again soon.
            self.cell().wait_for_leadership(Leadership::of(status.as_deref()), left.min(10 * PAUSE));
        }
    }

    /// Refuses a call that waits if it is made in a callback: it would wait for that callback.
    pub(crate) fn refuse_in_callback(&self) -> Result<(), Refused> {
        if is_in_callback() { Err(Refused::InCallback) } else { Ok(()) }
    }

    /// When a request ends that is submitted now. Without a limit, the clock is not read.
    #[inline]
    pub(crate) fn deadline(&self, after: Duration) -> Time {
        const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
        if after >= CENTURY { Time::NEVER } else { self.shared().clock.now() + after }
    }

    /// The time until a deadline.
    pub(super) fn left(&self, deadline: Time) -> Duration {
        if deadline == Time::NEVER { Duration::MAX } else { deadline.since(self.shared().clock.now()) }
    }

    /// Submits a request that the endpoint ends at the deadline, and waits for its end. While the queue is full, calls `submit`
    /// again.
    pub(crate) fn wait_by(
        &self,
        deadline: Time,
        submit: impl Fn(Arc<Waiter>) -> Result<(), Refused>,
    ) -> Result<Completion, CallError> {
        let waiter = Arc::new(Waiter::default());
        self.wait_at(deadline, || submit(waiter.clone()).map(|()| (waiter.clone(), 0)))
    }

    /// As [`Group::wait_by`], but `submit` says where to wait.
    pub(crate) fn wait_at(
        &self,
        deadline: Time,
        submit: impl Fn() -> Result<Seat, Refused>,
    ) -> Result<Completion, CallError> {
        self.refuse_in_callback()?;
        let (waiter, place) = loop {
            match submit() {
                Ok(seat) => break seat,
                Err(Refused::Full { .. }) if !self.left(deadline).is_zero() => (),
                Err(refused) => return Err(refused.into()),
            }
            let seen = Leadership::of(self.cell().status().as_deref());
            self.cell().wait_for_leadership(seen, PAUSE.min(self.left(deadline)));
        };
        result_of(waiter.wait_for_endpoint(place, self.left(deadline)).ok_or(CallError::Unknown(Unknown::TimedOut))?)
    }
}
