//! Finding out which groups belong on a server, and discarding the copy of a group that has moved away.

use std::sync::mpsc;
use std::time::Duration;

use raft_proto::apply::Unknown;
use raft_proto::client::{OperatorAnswer, OperatorRequest};
use raft_proto::endpoint::Outcome;
use raft_proto::types::{GroupId, Placement};

use super::server::Server;
use crate::callback::is_in_callback;
use crate::error::{CallError, Refused};
use crate::runtime::input::Input;
use crate::runtime::submission::Gate;

/// The number of bytes charged to the queue's budget for a request to discard a group.
const DISCARD_BYTES: usize = 64;

impl Server {
    /// Returns the groups that this server stores, runs, has been invited to, has discarded or knows to be deleted,
    /// sorted by ID. Never blocks.
    pub fn placements(&self) -> Vec<(GroupId, Placement)> {
        self.shared().placements.all()
    }

    /// Returns a group whose placement this method has not returned yet, or `None` if there is none within `timeout`.
    ///
    /// The first calls return the groups in the data directory. If a placement changes several times between two calls,
    /// only the latest one is returned. An application that starts each [`Placement::Stored`] and
    /// [`Placement::Invited`] group therefore needs no list of its own.
    ///
    /// # Errors
    /// Fails if the server is closed, or if called from a callback or a forked child.
    pub fn next_placement(&self, timeout: Duration) -> Result<Option<(GroupId, Placement)>, Refused> {
        self.check_may_block()?;
        let shared = self.shared();
        shared.placements.next(&shared.clock, shared.clock.now() + timeout)
    }

    /// Discards this server's copy of a group that has removed it. The group need not be started. It can add the server
    /// again later.
    ///
    /// Blocks until the group's leader has confirmed the removal, the log and snapshots are gone, and the state machine
    /// has been dropped. Succeeds at once if the server has no copy.
    ///
    /// # Errors
    /// Returns [`InvalidState`](crate::NotApplied::InvalidState) if the server is a member, or if its copy may be the
    /// last one. Only an operator can discard such a copy. The call is safe to repeat after any outcome.
    pub fn discard_group(&self, group: GroupId, timeout: Duration) -> Result<(), CallError> {
        self.check_may_block()?;
        let shared = self.shared();
        let deadline = shared.clock.now() + timeout;

        let (sender, answer) = mpsc::channel();
        let request = Box::new(OperatorRequest::Discard { is_accepted: false, timeout });
        shared.submit(&Gate::new(), Input::Operate(group, request, sender), DISCARD_BYTES)?;

        // The endpoint enforces the deadline, unless it is waiting for the disk or for another caller's deadline.
        match answer.recv_timeout(timeout.saturating_add(Duration::from_secs(1))) {
            Ok(OperatorAnswer::Ended(Outcome::NotApplied(reason))) => return Err(CallError::NotApplied(reason)),
            Ok(OperatorAnswer::Ended(Outcome::Unknown(reason))) => return Err(CallError::Unknown(reason)),
            Ok(_) => {}
            Err(mpsc::RecvTimeoutError::Timeout) => return Err(CallError::Unknown(Unknown::TimedOut)),
            Err(mpsc::RecvTimeoutError::Disconnected) => return Err(CallError::Unknown(Unknown::Closed)),
        }

        match shared.placements.wait_for_release(group, &shared.clock, deadline) {
            Ok(Some(())) | Err(_) => Ok(()),
            Ok(None) => Err(CallError::Unknown(Unknown::TimedOut)),
        }
    }

    fn check_may_block(&self) -> Result<(), Refused> {
        self.shared().check_process()?;
        if is_in_callback() { Err(Refused::InCallback) } else { Ok(()) }
    }
}
