//! The way of a member's own client to its group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use bytes::Bytes;
use raft_engine::{CallError, Consistency, Group, Outcome, QueryRequest, Refused, Session};

use crate::clock::{Deadline, lock};
use crate::command::Process;
use crate::error::Error;
use crate::machine::{NOT_BEGUN, Shared};
use crate::settings::Settings;

pub(crate) struct Member {
    pub(crate) shared: Arc<Shared>,
    pub(crate) group: Group,
    /// It applies each command of the client once, and in order.
    pub(crate) session: Session,
    pub(crate) settings: Settings,
    incarnation: u64,
    /// The tag of the last wait. The program may submit requests of its own to the group, so these are high.
    last_tag: AtomicU64,
}

impl Member {
    pub(crate) fn new(shared: Arc<Shared>, group: Group, incarnation: u64, settings: Settings) -> Self {
        shared.group.get_or_init(|| group.clone());
        Self { shared, session: group.session(), group, settings, incarnation, last_tag: AtomicU64::new(1 << 63) }
    }

    /// A server that draws its id has the final one only when its group is bootstrapped.
    pub(crate) fn process(&self) -> Process {
        Process { server: self.group.server_id().0, incarnation: self.incarnation }
    }

    /// Whether the member may propose for its client.
    pub(crate) fn check_begun(&self) -> Result<(), Error> {
        if self.shared.has_begun() {
            return Ok(());
        }
        // That may know a better reason.
        self.group.wait_for_leader(Duration::ZERO).map_err(Error::of_read)?;
        Err(Error::Unavailable(NOT_BEGUN.into()))
    }

    /// Returns when the member may ask for a lease. One that applies nothing would take a lock, and its client would never know.
    pub(crate) fn check_grant(&self, ttl: Duration, deadline: Deadline) -> Result<(), Error> {
        self.check_begun()?;
        self.group.read_barrier(Consistency::Linearizable, deadline.left()).map_err(Error::of_read)?;
        lock(&self.shared.replica).state.check_grant(ttl).map_err(|error| match error {
            // The leader may be about to raise the limit.
            Error::Invalid(reason) if ttl <= self.settings.max_ttl => Error::Unavailable(reason),
            error => error,
        })
    }

    /// As [`Group::wait`], but it also ends when the client is closed.
    pub(crate) fn wait(&self, request: Bytes, consistency: Consistency, timeout: Duration) -> Result<Bytes, CallError> {
        let (tag, (sender, receiver)) = (self.last_tag.fetch_add(1, Ordering::Relaxed), sync_channel(1));
        lock(&self.shared.waits).insert(tag, sender);
        let submitted = match self.shared.holding.is_closed() {
            true => Err(Refused::Closed),
            false => self.group.query_submit([QueryRequest::new(tag, request, consistency).waiting()], timeout),
        };
        submitted.inspect_err(|_| _ = lock(&self.shared.waits).remove(&tag))?;
        let completion = receiver.recv().map_err(|_| Refused::Closed)?;
        match completion.outcome {
            Outcome::NotApplied(reason) => Err(CallError::NotApplied(reason)),
            Outcome::Unknown(reason) => Err(CallError::Unknown(reason)),
            _ => Ok(completion.result),
        }
    }
}
