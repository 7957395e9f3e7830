//! Connects a member's own client to its local group.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use raft_engine::{Applied, CallError, Consistency, Group, Pending, Proposal, Session, Unknown};

use crate::clock::{Bell, Deadline, lock};
use crate::command::Process;
use crate::error::Error;
use crate::machine::{NOT_BEGUN, Shared};
use crate::settings::Settings;

/// How long a call waits for the engine after its timeout. Only the engine knows whether the request was attempted, but
/// it does not respond while the state machine is stalled.
const TIMEOUT_GRACE: Duration = Duration::from_millis(250);
/// The time that [`Group::wait`] adds to its timeout, in order to run the query once more.
const WAIT_GRACE: Duration = Duration::from_secs(1);

pub(crate) struct Member {
    pub(crate) shared: Arc<Shared>,
    pub(crate) group: Group,
    /// Ensures that the client's commands are applied exactly once and in order.
    pub(crate) session: Session,
    pub(crate) settings: Settings,
    incarnation: u64,
}

impl Member {
    pub(crate) fn new(shared: Arc<Shared>, group: Group, incarnation: u64, settings: Settings) -> Self {
        shared.group.get_or_init(|| group.clone());
        Self { shared, session: group.session(), group, settings, incarnation }
    }

    /// Identifies this process. A generated server ID is final only once the group is bootstrapped.
    pub(crate) fn process(&self) -> Process {
        Process { server: self.group.server_id().0, incarnation: self.incarnation }
    }

    /// Checks that the member is ready to propose its client's commands.
    pub(crate) fn check_begun(&self) -> Result<(), Error> {
        if self.shared.has_begun() {
            return Ok(());
        }
        // This may produce a more specific error.
        self.group.wait_for_leader(Duration::ZERO).map_err(Error::of_read)?;
        Err(Error::Unavailable(NOT_BEGUN.into()))
    }

    /// Waits until the member may request a lease. A member that is not applying commands could otherwise acquire a
    /// lock without its client ever finding out.
    pub(crate) fn check_grant(&self, ttl: Duration, deadline: Deadline) -> Result<(), Error> {
        self.check_begun()?;
        let barrier = self.group.read_barrier_async(Consistency::Linearizable, deadline.left());
        self.block_on(barrier, deadline.left()).map_err(Error::of_read)?;
        lock(&self.shared.replica).state.check_grant(ttl).map_err(|error| match error {
            // The leader may be about to raise the limit.
            Error::Invalid(reason) if ttl <= self.settings.max_ttl => Error::Unavailable(reason),
            error => error,
        })
    }

    /// Like [`Session::propose`], but also returns when the client is closed.
    pub(crate) fn propose(&self, proposal: Proposal<'_>, timeout: Duration) -> Result<Applied, CallError> {
        self.block_on(self.session.propose_async(proposal, timeout), timeout)
    }

    /// Like [`Group::query`], but also returns when the client is closed.
    pub(crate) fn query(
        &self,
        request: Bytes,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        Ok(self.block_on(self.group.query_async(request, consistency, timeout), timeout)?.result)
    }

    /// Like [`Group::wait`], but also returns when the client is closed.
    pub(crate) fn wait(&self, request: Bytes, consistency: Consistency, timeout: Duration) -> Result<Bytes, CallError> {
        let pending = self.group.wait_async(request, consistency, timeout);
        Ok(self.block_on(pending, timeout.saturating_add(WAIT_GRACE))?.result)
    }

    /// Blocks until a request completes, its timeout has passed, or the client is closed. The engine's blocking methods
    /// are not sufficient, because the group keeps running after its client is closed.
    fn block_on<T>(&self, pending: Pending<T>, timeout: Duration) -> Result<T, CallError> {
        let (mut pending, bell) = (pin!(pending), Arc::new(Bell::default()));
        let (waker, key) = (Waker::from(bell.clone()), Arc::as_ptr(&bell).addr());
        let deadline = Deadline::after(timeout.saturating_add(TIMEOUT_GRACE));

        lock(&self.shared.blocked).insert(key, bell.clone());
        let result = loop {
            match pending.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(result) => break result,
                Poll::Pending if self.shared.holding.is_closed() => break Err(CallError::Unknown(Unknown::Closed)),
                Poll::Pending if deadline.is_over() => break Err(CallError::Unknown(Unknown::TimedOut)),
                Poll::Pending => bell.wait(Some(deadline.left())),
            }
        };
        lock(&self.shared.blocked).remove(&key);
        result
    }
}
