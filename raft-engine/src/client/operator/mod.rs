//! The operator client, which inspects running servers and administers their groups over the network.
//!
//! An application that embeds a server does this through its own [`Group`](crate::Group). [`Operator`] is for external
//! tools, monitoring and scripts. It needs the address of one server and [`Credentials`] for the cluster. Authorization
//! is enforced by the servers, not by this module.

pub(crate) mod backup;
mod connection;
mod creation;
mod credentials;
mod error;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_proto::client::{Inventory, OperatorAnswer, OperatorRequest};
use raft_proto::endpoint::{GroupStatus, NotApplied, Outcome, ServerStatus as EngineStatus};
use raft_proto::types::{
    ConsistencyCheck, EventReport, GroupId, GroupSummary, Index, LogLevel, Member, MemberChange, Revision,
    ServerHealth, ServerId,
};

use self::connection::{Connection, Connector};
pub use self::credentials::Credentials;
pub use self::error::{ConnectFailure, OperatorError};
use crate::net::blocking::Deadline;

/// How long to retry a closed connection. A starting server closes connections until it has recovered its log.
const STARTUP_GRACE: Duration = Duration::from_secs(1);
/// Maximum number of leader redirects to follow before a request fails. Leadership rarely changes twice in a row.
const MAX_HOPS: usize = 4;

/// An administrative connection to a running server. Every request blocks until the response arrives or `timeout`
/// expires.
///
/// Requests that only a group's leader can serve may be sent to any member. If another server is the leader, the
/// operator connects to that server's peer address and repeats the request within the same timeout.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use raft_engine::operator::{Credentials, Operator};
/// # use raft_engine::{Config, Server, generate_secret};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let secret = generate_secret()?;
/// # let mut config = Config::new("shop", 1, directory.path().join("data"), "127.0.0.1:0");
/// # config.set("secret", &secret)?;
/// # let server = Server::open(config)?;
/// # let address = server.status().listen.to_string();
/// # let path = directory.path().join("cluster.secret");
/// # std::fs::write(&path, &secret)?;
/// # let secret_file = path.to_str().unwrap();
/// let mut credentials = Credentials::new("shop");
/// credentials.set("secret_file", secret_file)?;
///
/// let timeout = Duration::from_secs(5);
/// let mut operator = Operator::connect(address, &credentials, timeout)?;
/// let status = operator.server_status(timeout)?;
/// println!("server {} is connected to {:?}", status.server.id, status.server.connected_peers);
/// for group in status.groups {
///     println!("group {}: {:?} in term {}", group.id, group.role, group.term);
/// }
/// # server.close()?;
/// # Ok(())
/// # }
/// ```
pub struct Operator {
    connector: Connector,
    address: String,
    server: ServerId,
    /// `None` after a failure, in which case the next request reconnects.
    connection: Option<Connection>,
}

/// The status of a server, with a summary of each of its groups.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ServerReport {
    /// The server's status.
    pub server: EngineStatus,
    /// The server's groups, sorted by ID.
    pub groups: Vec<GroupSummary>,
}

/// The groups that a server's data directory knows of, but that are not running on that server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct InactiveGroups {
    /// The groups that have data, but were stopped or have not been started, sorted by ID.
    pub stopped: Vec<GroupId>,
    /// The groups that were omitted from the backup from which the cluster was restored, sorted by ID.
    pub omitted: Vec<GroupId>,
    /// The groups that the server has left and discarded, sorted by ID.
    pub discarded: Vec<GroupId>,
}

/// The groups of which a server has data.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Holdings {
    /// The server's ID.
    pub server: ServerId,
    /// Whether it is a witness.
    pub is_witness: bool,
    /// The members of each group according to this server, without their metadata.
    pub groups: BTreeMap<GroupId, Vec<Member>>,
}

impl Operator {
    /// Reads the credential files and connects to the server at `address`, given as `host:port`.
    ///
    /// Retries for up to one second, because a starting server closes connections until it has recovered its log.
    ///
    /// # Errors
    /// Fails if the credentials are unusable, or no server of the cluster accepted the connection.
    pub fn connect(
        address: impl Into<String>,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<Self, OperatorError> {
        Self::connect_during(STARTUP_GRACE, address.into(), credentials, timeout)
    }

    /// Like [`Operator::connect`], but does not retry. Use this for monitoring, where the server's current state
    /// matters.
    ///
    /// # Errors
    /// See [`Operator::connect`].
    pub fn connect_once(
        address: impl Into<String>,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<Self, OperatorError> {
        Self::connect_during(Duration::ZERO, address.into(), credentials, timeout)
    }

    fn connect_during(
        start_time: Duration,
        address: String,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<Self, OperatorError> {
        let connector = credentials.load()?;
        let connection = connector.dial(start_time, &address, None, Deadline::after(timeout))?;
        Ok(Self { connector, address, server: connection.server, connection: Some(connection) })
    }

    /// Returns the ID of the server that this operator is connected to.
    pub fn server(&self) -> ServerId {
        self.server
    }

    /// Returns the server's status and a summary of its groups.
    ///
    /// # Errors
    /// Fails if the server does not respond in time.
    pub fn server_status(&mut self, timeout: Duration) -> Result<ServerReport, OperatorError> {
        let deadline = Deadline::after(timeout);
        let (mut groups, mut from) = (Vec::new(), GroupId(0));
        loop {
            let request = OperatorRequest::ServerStatus { from };
            match self.ask(GroupId(0), &request, deadline)? {
                OperatorAnswer::ServerStatus { server, groups: more, next } => {
                    groups.extend(more);
                    match next.filter(|next| *next > from) {
                        Some(next) => from = next,
                        None => return Ok(ServerReport { server, groups }),
                    }
                }
                other => return Err(self.error_from(other)),
            }
        }
    }

    /// Returns the groups in the server's data directory that are not running.
    ///
    /// # Errors
    /// Fails if the server does not respond in time.
    pub fn inactive_groups(&mut self, timeout: Duration) -> Result<InactiveGroups, OperatorError> {
        let mut groups = InactiveGroups::default();
        for page in self.inventory(timeout)? {
            groups.stopped.extend(page.stopped_groups());
            groups.omitted.extend(page.omitted_groups());
            groups.discarded.extend(page.discarded_groups());
        }
        Ok(groups)
    }

    /// Returns the groups of which the server has data, whether or not they are running.
    ///
    /// # Errors
    /// Fails if the server does not respond in time.
    #[doc(hidden)]
    pub fn holdings(&mut self, timeout: Duration) -> Result<Holdings, OperatorError> {
        let pages = self.inventory(timeout)?;
        let groups = pages.iter().flat_map(Inventory::stored_groups).map(|(group, members)| (group, members.to_vec()));
        Ok(Holdings { server: self.server, is_witness: pages[0].is_witness, groups: groups.collect() })
    }

    /// Returns at least one page.
    fn inventory(&mut self, timeout: Duration) -> Result<Vec<Inventory>, OperatorError> {
        let deadline = Deadline::after(timeout);
        let (mut pages, mut next) = (Vec::new(), Some(GroupId(0)));
        while let Some(from) = next {
            let page = match self.ask(GroupId(0), &OperatorRequest::Inventory { from }, deadline)? {
                OperatorAnswer::Inventory(page) => page,
                other => return Err(self.error_from(other)),
            };
            next = page.next.filter(|next| *next > from);
            pages.push(page);
        }
        Ok(pages)
    }

    /// Returns a group's status and members, as reported by [`Group::status`](crate::Group::status) on the server.
    ///
    /// # Errors
    /// Returns [`NotApplied::InvalidState`] if the group is not started on the server.
    pub fn group_status(&mut self, group: GroupId, timeout: Duration) -> Result<GroupStatus, OperatorError> {
        match self.ask(group, &OperatorRequest::GroupStatus, Deadline::after(timeout))? {
            OperatorAnswer::GroupStatus(status) => Ok(*status),
            other => Err(self.error_from(other)),
        }
    }

    /// Returns any problems that prevent the server from working, and the peers that it is hearing from.
    ///
    /// # Errors
    /// Fails if the server does not respond in time.
    pub fn health(&mut self, timeout: Duration) -> Result<ServerHealth, OperatorError> {
        match self.ask(GroupId(0), &OperatorRequest::Health, Deadline::after(timeout))? {
            OperatorAnswer::Health(health) => Ok(health),
            other => Err(self.error_from(other)),
        }
    }

    /// Returns up to 256 KiB of recent server and group events of level `least` or more severe, oldest first.
    ///
    /// If the group is not started on the server, only server events are returned.
    ///
    /// # Errors
    /// Fails if the server does not respond in time.
    pub fn events(
        &mut self,
        group: GroupId,
        least: LogLevel,
        timeout: Duration,
    ) -> Result<Vec<EventReport>, OperatorError> {
        match self.ask(group, &OperatorRequest::Events { least }, Deadline::after(timeout))? {
            OperatorAnswer::Events(events) => Ok(events),
            other => Err(self.error_from(other)),
        }
    }

    /// Returns the server and group [`Metrics`](crate::Metrics) as lines in the Prometheus text format.
    ///
    /// If the group is not started on the server, only server metrics are returned.
    ///
    /// # Errors
    /// Fails if the server does not respond in time.
    pub fn metrics(&mut self, group: GroupId, timeout: Duration) -> Result<Vec<String>, OperatorError> {
        match self.ask(group, &OperatorRequest::Metrics, Deadline::after(timeout))? {
            OperatorAnswer::Metrics(lines) => Ok(lines),
            other => Err(self.error_from(other)),
        }
    }

    /// Returns the server's settings, using the same names and values as [`Config::set`](crate::Config::set).
    ///
    /// The list starts with `version` (the library version), `data_dir`, `listen`, `dispatch` and `kind`. Secrets are
    /// redacted.
    ///
    /// # Errors
    /// Fails if the server does not respond in time.
    pub fn settings(&mut self, timeout: Duration) -> Result<Vec<(String, String)>, OperatorError> {
        match self.ask(GroupId(0), &OperatorRequest::Settings, Deadline::after(timeout))? {
            OperatorAnswer::Settings(settings) => Ok(settings),
            other => Err(self.error_from(other)),
        }
    }

    /// Asks the leader to change a group's membership, and returns the index of the entry that completed the change.
    ///
    /// # Errors
    /// See [`Group::change_members`](crate::Group::change_members).
    pub fn change_members(
        &mut self,
        group: GroupId,
        changes: Vec<MemberChange>,
        timeout: Duration,
    ) -> Result<Index, OperatorError> {
        match self.ask_leader(group, &OperatorRequest::ChangeMembers { changes, timeout }, timeout)? {
            OperatorAnswer::Ended(Outcome::MembersChanged { index }) => Ok(index),
            other => Err(self.error_from(other)),
        }
    }

    /// Asks the leader to cancel the membership change in progress.
    ///
    /// # Errors
    /// See [`Group::cancel_change`](crate::Group::cancel_change).
    pub fn cancel_change(&mut self, group: GroupId, timeout: Duration) -> Result<Index, OperatorError> {
        match self.ask_leader(group, &OperatorRequest::CancelChange, timeout)? {
            OperatorAnswer::Ended(Outcome::ChangeCancelled { index }) => Ok(index),
            other => Err(self.error_from(other)),
        }
    }

    /// Transfers leadership to `to`, or to the most suitable voter if `to` is `None`, and returns the new leader.
    ///
    /// # Errors
    /// See [`Group::transfer_leadership`](crate::Group::transfer_leadership).
    pub fn transfer_leadership(
        &mut self,
        group: GroupId,
        to: Option<ServerId>,
        timeout: Duration,
    ) -> Result<ServerId, OperatorError> {
        match self.ask_leader(group, &OperatorRequest::TransferLeadership { to, timeout }, timeout)? {
            OperatorAnswer::Ended(Outcome::LeadershipTransferred { to }) => Ok(to),
            other => Err(self.error_from(other)),
        }
    }

    /// Asks the leader to cancel the leadership transfer in progress.
    ///
    /// # Errors
    /// See [`Group::cancel_transfer`](crate::Group::cancel_transfer).
    pub fn cancel_transfer(&mut self, group: GroupId, timeout: Duration) -> Result<(), OperatorError> {
        match self.ask_leader(group, &OperatorRequest::CancelTransfer, timeout)? {
            OperatorAnswer::Ended(Outcome::TransferCancelled { .. }) => Ok(()),
            other => Err(self.error_from(other)),
        }
    }

    /// Asks the leader to compare the state of all replicas.
    ///
    /// # Errors
    /// See [`Group::check_consistency`](crate::Group::check_consistency).
    pub fn check_consistency(
        &mut self,
        group: GroupId,
        timeout: Duration,
    ) -> Result<Arc<ConsistencyCheck>, OperatorError> {
        match self.ask_leader(group, &OperatorRequest::CheckConsistency { timeout }, timeout)? {
            OperatorAnswer::Ended(Outcome::ConsistencyChecked(check)) => Ok(check),
            other => Err(self.error_from(other)),
        }
    }

    /// Asks the leader to compare the state of all replicas, and to treat the state of server `keep` as correct. Every
    /// replica that differs from it discards its state and receives a snapshot instead. Use this to resolve a split.
    ///
    /// # Errors
    /// Fails like [`Operator::check_consistency`], and also if `keep` does not provide a digest in time.
    pub fn resync_from(
        &mut self,
        group: GroupId,
        keep: ServerId,
        timeout: Duration,
    ) -> Result<Arc<ConsistencyCheck>, OperatorError> {
        match self.ask_leader(group, &OperatorRequest::KeepReplica { keep, timeout }, timeout)? {
            OperatorAnswer::Ended(Outcome::ConsistencyChecked(check)) => Ok(check),
            other => Err(self.error_from(other)),
        }
    }

    /// Asks the leader to upgrade a group to the newest format that all members support, without waiting for
    /// `upgrade_after_ms`.
    ///
    /// Afterward, members cannot be downgraded to a release that does not support that format. The call also succeeds
    /// if the leader does not support any newer format.
    ///
    /// # Errors
    /// Returns [`NotApplied::InvalidState`] if a member prevents the upgrade. The message identifies the member.
    pub fn upgrade(&mut self, group: GroupId, timeout: Duration) -> Result<(), OperatorError> {
        match self.ask_leader(group, &OperatorRequest::Upgrade { timeout }, timeout)? {
            OperatorAnswer::Ended(Outcome::MembersChanged { .. }) => Ok(()),
            other => Err(self.error_from(other)),
        }
    }

    /// Stops a group on the connected server. Only the application that embeds the server can start it again.
    ///
    /// # Errors
    /// See [`Group::stop`](crate::Group::stop).
    pub fn stop_group(&mut self, group: GroupId, timeout: Duration) -> Result<(), OperatorError> {
        match self.ask(group, &OperatorRequest::Stop { timeout }, Deadline::after(timeout))? {
            OperatorAnswer::Ended(Outcome::GroupStopped) => Ok(()),
            other => Err(self.error_from(other)),
        }
    }

    /// Stops a group that is stuck in its bootstrap on the connected server, and discards its bootstrap entry. Call it
    /// for all reachable members at the same time, after checking [`Abandonment`](crate::operator::Abandonment). When
    /// their applications start the group again, it is bootstrapped again.
    ///
    /// # Errors
    /// Returns [`NotApplied::InvalidState`] if the group is not started on the server, or has had a leader there.
    #[doc(hidden)]
    pub fn abandon_group(&mut self, group: GroupId, timeout: Duration) -> Result<(), OperatorError> {
        match self.ask(group, &OperatorRequest::Abandon { timeout }, Deadline::after(timeout))? {
            OperatorAnswer::Ended(Outcome::GroupStopped) => Ok(()),
            other => Err(self.error_from(other)),
        }
    }

    /// Discards the connected server's copy of a group that has removed it, or has been recovered without it.
    /// `accepts_data_loss` allows that even if the copy may be the last one.
    ///
    /// # Errors
    /// See [`Server::discard_group`](crate::Server::discard_group).
    pub fn discard_group(
        &mut self,
        group: GroupId,
        accepts_data_loss: bool,
        timeout: Duration,
    ) -> Result<(), OperatorError> {
        // The server explains a refusal only once its own time is up.
        let request = OperatorRequest::Discard { is_accepted: accepts_data_loss, timeout: timeout - timeout / 4 };
        match self.ask(group, &request, Deadline::after(timeout))? {
            OperatorAnswer::Ended(Outcome::GroupStopped) => Ok(()),
            other => Err(self.error_from(other)),
        }
    }

    /// Deletes a group on all of its members.
    ///
    /// # Errors
    /// See [`Group::delete`](crate::Group::delete).
    pub fn delete_group(&mut self, group: GroupId, timeout: Duration) -> Result<(), OperatorError> {
        match self.ask_leader(group, &OperatorRequest::Delete { timeout }, timeout)? {
            OperatorAnswer::Ended(Outcome::GroupDeleted) => Ok(()),
            other => Err(self.error_from(other)),
        }
    }

    /// Whether the server stores revocations and passes them on to its peers, which 1.0.0-rc.2 does not.
    #[doc(hidden)]
    pub fn keeps_revocations(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| connection.supports(&OperatorRequest::Init { is_allowed: false }))
    }

    /// Changes the server's settings until it is closed, like [`Server::set`](crate::Server::set), and returns the
    /// resulting configuration.
    ///
    /// # Errors
    /// Returns [`NotApplied::InvalidState`](crate::NotApplied::InvalidState), with the setting and the reason, if a
    /// setting is rejected. In that case no setting is changed.
    pub fn set(
        &mut self,
        settings: Vec<(String, String)>,
        timeout: Duration,
    ) -> Result<Vec<(String, String)>, OperatorError> {
        match self.ask(GroupId(0), &OperatorRequest::Set { settings }, Deadline::after(timeout))? {
            OperatorAnswer::Settings(settings) => Ok(settings),
            other => Err(self.error_from(other)),
        }
    }

    /// Takes a snapshot of a group on the connected server, which does not have to be the leader. Returns the group's
    /// revision as of the snapshot.
    ///
    /// # Errors
    /// See [`Group::snapshot`](crate::Group::snapshot).
    pub fn snapshot(&mut self, group: GroupId, timeout: Duration) -> Result<Revision, OperatorError> {
        match self.ask(group, &OperatorRequest::Snapshot, Deadline::after(timeout))? {
            OperatorAnswer::Ended(Outcome::SnapshotTaken { revision, .. }) => Ok(revision),
            other => Err(self.error_from(other)),
        }
    }

    /// Sends a request to the server, reconnecting first if necessary. Servers close idle connections.
    fn ask(
        &mut self,
        group: GroupId,
        request: &OperatorRequest,
        deadline: Deadline,
    ) -> Result<OperatorAnswer, OperatorError> {
        let mut connection = match self.connection.take().filter(Connection::is_open) {
            Some(connection) => connection,
            None => self.connector.dial(STARTUP_GRACE, &self.address, Some(self.server), deadline)?,
        };
        let answer = connection.ask(group, request, deadline)?;
        self.connection = Some(connection);
        Ok(answer)
    }

    /// Sends a request to the server and follows redirects to the leader.
    fn ask_leader(
        &mut self,
        group: GroupId,
        request: &OperatorRequest,
        timeout: Duration,
    ) -> Result<OperatorAnswer, OperatorError> {
        let deadline = Deadline::after(timeout);
        let mut answer = self.ask(group, request, deadline)?;
        for _ in 0..MAX_HOPS {
            let OperatorAnswer::AskLeader { leader, address } = &answer else { break };
            answer =
                self.connector.dial(STARTUP_GRACE, address, Some(*leader), deadline)?.ask(group, request, deadline)?;
        }
        Ok(answer)
    }

    /// Converts an unsuccessful or unexpected response into an error.
    fn error_from(&self, answer: OperatorAnswer) -> OperatorError {
        match answer {
            OperatorAnswer::Ended(Outcome::NotApplied(reason)) => OperatorError::NotApplied(reason),
            OperatorAnswer::Ended(Outcome::Unknown(reason)) => OperatorError::Unknown(reason),
            OperatorAnswer::AskLeader { leader, .. } => {
                OperatorError::NotApplied(NotApplied::NotLeader { leader: Some(leader) })
            }
            _ => OperatorError::ConnectionLost {
                address: self.address.clone(),
                message: "the response does not match the request".into(),
            },
        }
    }
}
