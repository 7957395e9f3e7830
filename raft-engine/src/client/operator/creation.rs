//! Creates a cluster, by asking each initial member to stop waiting (`raftctl init`).

use std::collections::BTreeSet;
use std::time::Duration;

use raft_proto::client::{OperatorAnswer, OperatorRequest};
use raft_proto::types::{GroupId, NotApplied};

use super::connection::Connection;
use super::{Operator, OperatorError};
use crate::net::blocking::Deadline;

/// How long to wait for another initial member, which may not be reachable from here.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Operator {
    /// Creates the cluster that the connected server is waiting for, and waits until it exists. Returns `false` if it
    /// already existed, in which case nothing is changed.
    ///
    /// All initial members must be running, or start within `timeout`. Call this once, by hand or from an installer.
    /// An application that called it at every start would replace lost data with an empty cluster.
    ///
    /// # Errors
    /// Returns [`NotApplied::Aborted`] with the reason if the cluster does not exist after `timeout`.
    pub fn init_cluster(&mut self, timeout: Duration) -> Result<bool, OperatorError> {
        let deadline = Deadline::after(timeout);
        let (mut addresses, mut has_waited) = (BTreeSet::new(), false);
        loop {
            let own = self.connector.dial(super::STARTUP_GRACE, &self.address, None, Deadline::after(timeout))?;
            let is_member = allow_creation(own, &mut addresses, Deadline::after(timeout))?;

            // A server that hosts only other groups is found through the servers that it shares them with.
            let mut is_done = is_member;
            for address in addresses.clone() {
                let limit = Deadline::after(MEMBER_TIMEOUT);
                let connection = self.connector.dial(Duration::ZERO, &address, None, limit);
                is_done &= connection.and_then(|other| allow_creation(other, &mut addresses, limit)).unwrap_or(true);
            }

            if is_done {
                return Ok(has_waited);
            }
            if deadline.left().is_err() {
                return Err(OperatorError::NotApplied(NotApplied::Aborted(self.creation_obstacle(is_member)?)));
            }
            has_waited = true;
            std::thread::park_timeout(POLL_INTERVAL);
        }
    }

    fn creation_obstacle(&mut self, is_member: bool) -> Result<String, OperatorError> {
        let server = self.server;
        let what = if is_member { "some initial members have not joined" } else { "the cluster was not created" };
        for group in self.server_status(MEMBER_TIMEOUT)?.groups {
            if let Some(reason) = self.group_status(group.id, MEMBER_TIMEOUT)?.not_bootstrapped {
                return Ok(format!("{what}. Server {server} reports for group {}: {reason}", group.id));
            }
        }
        Ok(format!("{what}. Check that the application on every server has started its groups"))
    }
}

/// Sends the request, and adds the initial members that the server is waiting for to `addresses`. Returns whether the
/// server already belonged to a cluster.
fn allow_creation(
    mut connection: Connection,
    addresses: &mut BTreeSet<String>,
    deadline: Deadline,
) -> Result<bool, OperatorError> {
    // A server that is too old for the request does not wait for it.
    if !connection.supports(&OperatorRequest::Init) {
        return Ok(true);
    }
    match connection.ask(GroupId(0), &OperatorRequest::Init, deadline)? {
        OperatorAnswer::Creation { is_member, initial_members } => {
            addresses.extend(initial_members);
            Ok(is_member)
        }
        _ => Err(connection.lost("the response does not match the request")),
    }
}
