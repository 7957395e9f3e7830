//! Creates a cluster, by asking each initial member to stop waiting (`raftctl init`).

use std::collections::BTreeSet;
use std::time::Duration;

use raft_proto::client::{OperatorAnswer, OperatorRequest};
use raft_proto::types::{GroupId, NotApplied};

use super::connection::Connection;
use super::{Operator, OperatorError};
use crate::net::blocking::Deadline;

/// How long to wait for one initial member.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The responses of all initial members to one request.
#[derive(Default)]
struct Round {
    /// How many already belong to a cluster.
    members: usize,
    empty: usize,
    /// Why one of them did not respond.
    failure: Option<OperatorError>,
}

impl Operator {
    /// Creates the cluster that the connected server is waiting for, and waits until it exists. Returns `false` if any
    /// initial member of any of its groups already belongs to a cluster, in which case nothing is changed.
    ///
    /// All initial members must be reachable from here, or become so within `timeout`. Call this once, by hand or from
    /// an installer. An application that called it at every start would replace lost data with an empty cluster.
    ///
    /// # Errors
    /// Returns [`NotApplied::Aborted`] with the reason if the cluster is not complete after `timeout`.
    pub fn init_cluster(&mut self, timeout: Duration) -> Result<bool, OperatorError> {
        let (deadline, mut addresses) = (Deadline::after(timeout), BTreeSet::new());
        let aborted = |reason| OperatorError::NotApplied(NotApplied::Aborted(reason));

        // A server that does not respond may have the data, so nothing is allowed until all have said that they do not.
        loop {
            let round = self.ask_initial_members(&mut addresses, false);
            match round.failure {
                _ if round.members > 0 => return Ok(false),
                None if !addresses.is_empty() => break,
                Some(error) if deadline.left().is_err() => {
                    return Err(aborted(format!(
                        "the cluster was not created, because all initial members must respond: {error}"
                    )));
                }
                None if deadline.left().is_err() => return Err(aborted(self.creation_obstacle(false)?)),
                _ => std::thread::park_timeout(POLL_INTERVAL),
            }
        }

        loop {
            let is_allowed = deadline.left().is_ok();
            let round = self.ask_initial_members(&mut addresses, is_allowed);
            if round.empty == 0 && round.failure.is_none() {
                return Ok(true);
            }
            if !is_allowed {
                return Err(aborted(self.creation_obstacle(round.members > 0)?));
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
    }

    /// Sends the request to the connected server and to `addresses`, which grows by the initial members that they list.
    fn ask_initial_members(&self, addresses: &mut BTreeSet<String>, is_allowed: bool) -> Round {
        let (mut round, mut asked, mut next) = (Round::default(), BTreeSet::new(), Some(self.address.clone()));
        while let Some(address) = next {
            let deadline = Deadline::after(MEMBER_TIMEOUT);
            let connection = self.connector.dial(super::STARTUP_GRACE, &address, None, deadline);
            match connection.and_then(|connection| ask(connection, is_allowed, addresses, deadline)) {
                Ok(true) => round.members += 1,
                Ok(false) => round.empty += 1,
                Err(error) => round.failure = Some(error),
            }
            asked.insert(address);
            next = addresses.difference(&asked).next().cloned();
        }
        round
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
fn ask(
    mut connection: Connection,
    is_allowed: bool,
    addresses: &mut BTreeSet<String>,
    deadline: Deadline,
) -> Result<bool, OperatorError> {
    let request = OperatorRequest::Init { is_allowed };
    if !connection.supports(&request) {
        return Err(connection.lost("the server runs 1.0.0-rc.2: create a cluster with servers of one release"));
    }
    match connection.ask(GroupId(0), &request, deadline)? {
        OperatorAnswer::Creation { is_member, initial_members } => {
            addresses.extend(initial_members);
            Ok(is_member)
        }
        _ => Err(connection.lost("the response does not match the request")),
    }
}
