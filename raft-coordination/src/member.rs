//! A member serves requests: those of its own client, and those that come over the channel. Writes go through the log. Reads
//! wait until the replica is fresh, and then look at it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_engine::service::{decode, encode};
use raft_engine::{CallError, Consistency, Group, MemberRole, NotApplied, Refused};

use crate::clock::{Deadline, lock, wait};
use crate::command::{Command, Outcome, Process};
use crate::error::Error;
use crate::keys::Answer;
use crate::machine::Shared;
use crate::metrics::{self, ChannelCounts};
use crate::request::{MemberState, Reply, Request};
use crate::state::Seen;

/// A member without a leader gives a request back after this time, so that the client can try another member.
const LEADER_WAIT: Duration = Duration::from_millis(200);
/// A watch that has seen no change gives the member so much more time to show that it is up to date.
const CATCH_UP_WAIT: Duration = Duration::from_millis(500);

/// Which client asks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The one in the member's process.
    Own,
    Remote(Seen),
}

pub(crate) struct Member {
    pub(crate) shared: Arc<Shared>,
    pub(crate) group: Group,
    pub(crate) incarnation: u64,
    pub(crate) state_bytes: u64,
    pub(crate) max_ttl: Duration,
    /// The replica has begun the lineage of this server. That is final.
    pub(crate) has_begun: AtomicBool,
    pub(crate) counts: ChannelCounts,
}

impl Member {
    /// A server that draws its id has the final one only when its group is bootstrapped.
    pub(crate) fn process(&self) -> Process {
        Process { server: self.group.server_id().0, incarnation: self.incarnation }
    }

    /// Makes one attempt. Before it reads keys, it asks `reserve` for the bytes of the answer.
    pub(crate) fn serve(
        &self,
        request: Request,
        caller: Caller,
        deadline: Deadline,
        reserve: impl FnOnce(usize) -> Result<(), Error>,
    ) -> Result<Reply, Error> {
        request.check()?;
        if request != Request::Metrics {
            self.wait_begun(deadline)?;
            if let Caller::Remote(seen) = caller {
                lock(&self.shared.replica).state.admit(seen)?;
            }
        }
        let (state_bytes, writes) = (self.state_bytes, request.writes());
        if writes {
            self.find_leader(deadline)?;
        }
        let command = match request {
            Request::Txn(ops) if writes => Command::Txn { ops, state_bytes },
            Request::Grant { grant, may_end_early } => {
                // A member that applies nothing would take the lock, and its client would never know.
                self.catch_up(deadline)?;
                lock(&self.shared.replica).state.check_grant(grant.ttl).map_err(|error| match error {
                    // The leader may be about to raise the limit.
                    Error::Invalid(reason) if grant.ttl <= self.max_ttl => Error::Unavailable(reason),
                    error => error,
                })?;
                // The death of this process says nothing about a remote client.
                let process = (may_end_early && caller == Caller::Own).then(|| self.process());
                Command::Grant { grant, process, state_bytes }
            }
            Request::Renew(leases) => Command::Renew(leases),
            Request::Release { lease, owner } => Command::Release { lease, owner },
            Request::Withdraw(grant) => Command::Withdraw(grant),
            Request::Txn(ops) => {
                self.catch_up(deadline)?;
                let state = &lock(&self.shared.replica).state;
                reserve(state.check_query(&ops)?)?;
                return Ok(Reply::Outcome(Outcome::Answer(state.read(&ops))));
            }
            Request::Changes { prefix, after } => {
                return Ok(Reply::Outcome(Outcome::Answer(self.watch_once(&prefix, after, caller, deadline)?)));
            }
            Request::Members => return self.members(deadline),
            Request::Metrics => {
                let state = &lock(&self.shared.replica).state;
                return Ok(Reply::Metrics(metrics::text(self.group.id(), state, state_bytes, &self.counts)));
            }
        };
        let applied = match caller {
            Caller::Own => self.group.propose(encode(&command), deadline.left())?,
            // If this member cannot take it, as with a full disk, the client tries the next one.
            Caller::Remote(_) => self.group.propose_once(encode(&command), deadline.left())?,
        };
        let outcome: Result<Outcome, Error> = decode(&applied.result)
            .map_err(|error| Error::OutcomeUnknown(format!("the result of the command cannot be read: {error}")))?;
        outcome.map(Reply::Outcome)
    }

    /// Returns when the replica has left all earlier lineages behind.
    fn wait_begun(&self, deadline: Deadline) -> Result<(), Error> {
        let deadline = Deadline::after(deadline.left().min(LEADER_WAIT));
        while !self.has_begun.load(Ordering::Acquire) {
            let lineage = self.group.status().and_then(|status| status.lineage);
            let replica = lock(&self.shared.replica);
            if lineage.is_some_and(|lineage| replica.state.has_begun(lineage)) {
                self.has_begun.store(true, Ordering::Release);
            } else if self.shared.is_closed() {
                return Err(Error::Closed);
            } else if deadline.is_over() {
                drop(replica);
                self.find_leader(deadline)?;
                return Err(Error::Unavailable("the member is still catching up with its group".into()));
            } else {
                drop(wait(&self.shared.changed, replica, Some(deadline.left())));
            }
        }
        Ok(())
    }

    fn find_leader(&self, deadline: Deadline) -> Result<(), Error> {
        Ok(self.group.wait_for_leader(deadline.left().min(LEADER_WAIT)).map(drop)?)
    }

    /// Returns when the replica has every write that had ended before the call.
    fn catch_up(&self, deadline: Deadline) -> Result<(), Error> {
        self.find_leader(deadline)?;
        self.group.read_barrier(Consistency::Linearizable, deadline.left()).map(drop).map_err(|error| {
            match error.into() {
                Error::OutcomeUnknown(_) => {
                    Error::Unavailable("the member did not catch up with its group in time".into())
                }
                other => other,
            }
        })
    }

    /// A member that is cut off, or applies nothing, would show no change for ever. So it must prove that there is none.
    fn watch_once(&self, prefix: &str, after: u64, caller: Caller, deadline: Deadline) -> Result<Answer, Error> {
        let is_ahead = || after > lock(&self.shared.replica).state.revision;
        if is_ahead() && self.catch_up(Deadline::after(CATCH_UP_WAIT)).map(|()| is_ahead())? {
            // This lineage has not given that revision.
            return Err(Error::Compacted { oldest: lock(&self.shared.replica).state.revision });
        }
        let answer = self.wait_for_changes(prefix, after, caller, deadline)?;
        if !answer.items.is_empty() {
            return Ok(answer);
        }
        self.catch_up(Deadline::after(CATCH_UP_WAIT))?;
        self.wait_for_changes(prefix, answer.revision, caller, deadline)
    }

    fn wait_for_changes(
        &self,
        prefix: &str,
        mut after: u64,
        caller: Caller,
        deadline: Deadline,
    ) -> Result<Answer, Error> {
        let mut replica = lock(&self.shared.replica);
        loop {
            if self.shared.is_closed() || (caller == Caller::Own && self.shared.holding.is_closed()) {
                return Err(Error::Closed);
            }
            let answer = replica.state.watch_once(prefix, after)?;
            if !answer.items.is_empty() || deadline.is_over() {
                return Ok(answer);
            }
            // Changes of other keys must not leave this watch behind.
            after = answer.revision;
            replica = wait(&self.shared.changed, replica, Some(deadline.left()));
        }
    }

    fn members(&self, deadline: Deadline) -> Result<Reply, Error> {
        self.catch_up(deadline)?;
        let configuration = self.group.status().and_then(|status| status.configuration);
        let silent = lock(&self.shared.replica).state.silent.clone();
        let members = configuration.iter().flat_map(|configuration| &configuration.members).map(|member| MemberState {
            id: member.id.0,
            address: member.address.clone(),
            is_voter: member.role == MemberRole::Voter,
            is_alive: !silent.contains(&member.id.0),
        });
        Ok(Reply::Members(members.collect()))
    }
}

impl From<CallError> for Error {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: CallError) -> Self {
        let message = error.to_string();
        match error {
            CallError::Refused(Refused::Closed) | CallError::NotApplied(NotApplied::Closed) => Self::Closed,
            CallError::Refused(Refused::InCallback) => Self::InCallback,
            CallError::Refused(Refused::Forked) => Self::Forked,
            CallError::Refused(Refused::TooLarge { .. } | Refused::BatchTooLarge { .. })
            | CallError::NotApplied(NotApplied::TooLarge) => Self::TooLarge(message),
            // It never serves again, so no call may wait for it.
            CallError::NotApplied(NotApplied::Removed) => Self::Auth(message),
            CallError::Refused(_) | CallError::NotApplied(_) => Self::Unavailable(message),
            CallError::Unknown(_)
            | CallError::Rejected { .. }
            | CallError::ResultTooLarge
            | CallError::ReplyForgotten => Self::OutcomeUnknown(message),
            _ => unreachable!("the lint finds a variant without an arm"),
        }
    }
}
