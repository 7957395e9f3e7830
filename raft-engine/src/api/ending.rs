//! The end of a group while its server goes on: it is stopped here, or deleted everywhere.

use std::time::Duration;

use raft_proto::apply::Unknown;
use raft_proto::endpoint::Request;
use raft_proto::types::Time;

use super::group::Group;
use crate::error::{CallError, Refused};

impl Group {
    /// Stops the group on this server, as a close of the server would. It keeps its log and its snapshots, and stays a member: to the
    /// others it is down. A leader hands over first. Waits.
    ///
    /// The state machine gets what was on its way to it, and the completions of all open requests. Then it is dropped, and the call
    /// returns. [`Server::start_group`](crate::Server::start_group) can start the group again, also one that a failure had stopped.
    /// This handle keeps its last status, and refuses requests with [`Refused::Stopped`]. Stopping again does nothing.
    ///
    /// # Errors
    /// [`Unknown::TimedOut`]: the state machine is still busy, or the disk has not taken the group's last write. The group takes no
    /// part any more. Call this again to wait for the rest.
    pub fn stop(&self, timeout: Duration) -> Result<(), CallError> {
        let deadline = self.deadline(timeout);
        match self.operate(Request::Stop, timeout) {
            Err(error) if self.cell().gate.get().is_none() || is_misuse(&error) => Err(error),
            _ if self.wait_until_dropped(deadline) => Ok(()),
            _ => Err(CallError::Unknown(Unknown::TimedOut)),
        }
    }

    /// As [`Group::stop`], but submits. The state machine is dropped soon after the completion.
    ///
    /// # Errors
    /// The request was not accepted, as when the group has ended already.
    pub fn stop_submit(&self, tag: u64, timeout: Duration) -> Result<(), Refused> {
        self.operate_submit(tag, Request::Stop, timeout)
    }

    /// Deletes the group on all its members, and returns when that is committed. Any member takes the call. Waits, also for the
    /// drop of the state machine here, as far as `timeout` allows. You may repeat the call after any outcome.
    ///
    /// On each member, the group's log and snapshots are freed, the state machine gets [`Event::Deleted`](crate::Event::Deleted),
    /// and the group ends as by [`Group::stop`]. A member that is down, or has not started the group, learns of it when it is connected
    /// to another one. Members keep 40 bytes of the group for ever, and never start a group with this id again.
    ///
    /// # Errors
    /// As [`Group::propose`]: a deletion is an entry of the log, and needs a quorum.
    pub fn delete(&self, timeout: Duration) -> Result<(), CallError> {
        let deadline = self.deadline(timeout);
        match self.operate(Request::Delete, timeout) {
            Ok(_) | Err(CallError::Refused(Refused::Deleted)) => _ = self.wait_until_dropped(deadline),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// As [`Group::delete`], but submits.
    ///
    /// # Errors
    /// The request was not accepted, as when the group has ended already.
    pub fn delete_submit(&self, tag: u64, timeout: Duration) -> Result<(), Refused> {
        self.operate_submit(tag, Request::Delete, timeout)
    }

    fn wait_until_dropped(&self, deadline: Time) -> bool {
        loop {
            let left = self.left(deadline);
            if self.cell().wait_until_dropped(left) {
                return true;
            }
            if left.is_zero() {
                return false;
            }
        }
    }
}

/// Whether a wait would never end.
fn is_misuse(error: &CallError) -> bool {
    matches!(error, CallError::Refused(Refused::InCallback | Refused::Forked))
}
