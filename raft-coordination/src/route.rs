//! How the requests of a client reach a member, and which of them are tried again.

use std::sync::Arc;
use std::time::Duration;

use crate::channel::Remote;
use crate::clock::{Deadline, lock, now};
use crate::command::Outcome;
use crate::error::Error;
use crate::holding::Holding;
use crate::member::{Caller, Member};
use crate::request::{Reply, Request};

/// The first attempt of a request that may be repeated ends after this time, so that a silent member does not take all of
/// the caller's. If that is too short for all members, the next round has twice as much.
const FIRST_ATTEMPT: Duration = Duration::from_secs(2);
/// The pause after each round without success.
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) enum Way {
    Member(Arc<Member>),
    Remote(Box<Remote>),
}

pub(crate) struct Route {
    pub(crate) way: Way,
    pub(crate) holding: Arc<Holding>,
}

impl Route {
    /// Tries a request until it ends, or until the deadline. There is always one attempt.
    pub(crate) fn call(&self, request: &Request, deadline: Deadline) -> Result<Reply, Error> {
        self.call_noting(request, deadline, &mut false)
    }

    /// As [`Route::call`]. Sets `is_in_doubt` if an attempt had an unknown outcome: that one may be applied after the call.
    pub(crate) fn call_noting(
        &self,
        request: &Request,
        deadline: Deadline,
        is_in_doubt: &mut bool,
    ) -> Result<Reply, Error> {
        request.check()?;
        let members = if let Way::Remote(remote) = &self.way { remote.member_count() } else { 1 };
        // Once an attempt had an unknown outcome, no later failure can say that nothing was applied.
        let mut unknown = None;
        let (mut failures, mut refusals, mut limit) = (0, 0, FIRST_ATTEMPT);
        loop {
            let attempt = if request.is_repeatable() { Deadline::after(deadline.left().min(limit)) } else { deadline };
            let error = match self.attempt(request, attempt) {
                Err(Error::OutcomeUnknown(reason)) if !request.writes() => Error::Unavailable(reason),
                Err(error @ Error::OutcomeUnknown(_)) if request.is_repeatable() => unknown.insert(error).clone(),
                Err(error @ (Error::Unavailable(_) | Error::Auth(_))) => error,
                Err(Error::Closed) => return Err(unknown.unwrap_or(Error::Closed)),
                ended => return ended,
            };
            *is_in_doubt |= unknown.is_some();
            refusals = if matches!(error, Error::Auth(_)) { refusals + 1 } else { 0 };
            failures += 1;
            if failures % members == 0 {
                self.holding.pause(PAUSE.min(deadline.left()));
                if attempt.is_over() {
                    limit = limit.saturating_mul(2);
                }
            }
            if refusals == members || deadline.is_over() {
                return Err(unknown.unwrap_or(error));
            }
        }
    }

    fn attempt(&self, request: &Request, deadline: Deadline) -> Result<Reply, Error> {
        match &self.way {
            _ if self.holding.is_closed() => Err(Error::Closed),
            Way::Member(member) => member.serve(request.clone(), Caller::Own, deadline, |_| Ok(())),
            Way::Remote(remote) => remote.attempt(request, deadline),
        }
    }

    /// Renews leases, and returns those that are lost.
    pub(crate) fn renew(&self, mut leases: Vec<u64>, deadline: Deadline) -> Result<Vec<u64>, Error> {
        let asked_at = now();
        let reply = self.call(&Request::Renew(leases.clone()), deadline)?;
        let Reply::Outcome(Outcome::Renewed { ended }) = reply else { return Err(unexpected()) };
        self.holding.change(|holder, now| {
            ended.iter().for_each(|&lease| holder.forget(lease));
            leases.retain(|&lease| !holder.renewed(lease, asked_at, now));
        });
        Ok(leases)
    }

    /// Whether the member's own replica shows that a lease has ended which it has granted.
    pub(crate) fn has_ended(&self, lease: u64) -> bool {
        matches!(&self.way, Way::Member(member) if !lock(&member.shared.replica).state.leases.contains_key(&lease))
    }

    /// Ends the calls that wait for changes, for a lease or for the network.
    pub(crate) fn close(&self) {
        self.holding.close();
        match &self.way {
            Way::Member(member) => member.shared.wake_watches(),
            Way::Remote(remote) => remote.close(),
        }
    }
}

pub(crate) fn unexpected() -> Error {
    Error::OutcomeUnknown("the member answered another request: it has a defect".into())
}
