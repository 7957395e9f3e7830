//! Remote backups. [`Backup`](raft_proto::client::backup::Backup) decides what to ask which server, and this module
//! carries its queries over operator connections.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use raft_proto::client::OperatorRequest;
use raft_proto::client::backup::{Answers, Plan, Query};
use raft_proto::endpoint::{BackupReport, NotApplied};
use raft_proto::types::GroupId;

use super::connection::{Connection, Connector};
use super::{Credentials, Operator, OperatorError, STARTUP_GRACE};
use crate::api::backup::{BackupError, Progress};
use crate::api::backup_driver;
use crate::callback::is_in_callback;
use crate::net::blocking::Deadline;
use crate::os::clock::Clock;

/// Describes the backup that [`take`] writes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupOptions {
    /// Peer addresses of servers, in order of preference. The members that these servers list are asked too.
    pub addresses: Vec<String>,
    /// The groups to include. If this is empty, all groups are included.
    pub groups: Vec<GroupId>,
    /// The groups to omit.
    pub except: Vec<GroupId>,
    /// How long a member may go without progress before it is abandoned for the next one.
    pub timeout: Duration,
}

impl BackupOptions {
    /// Creates options for a backup of all groups.
    pub fn new(addresses: Vec<String>, timeout: Duration) -> Self {
        Self { addresses, groups: Vec::new(), except: Vec::new(), timeout }
    }
}

/// Writes a backup of a running cluster to `out`, verifying it as it is written. Blocks until the backup is complete.
///
/// The credentials must be [for backups](Credentials::for_backups). To write to a file, use
/// [`NewFile`](crate::backup::NewFile). `out` may block for any length of time.
///
/// The backup contains every command that was acknowledged before this call began, but different groups are captured
/// at different points in time, each from any full member. `progress` is called with the number of bytes written and
/// the total known so far. `warn` is called with problems that may not fail the backup, such as a corrupt snapshot.
///
/// # Errors
/// Returns [`BackupError::Incomplete`] if a selected group that has data cannot be included, or if too many servers do
/// not respond. After any error, `out` does not contain a complete backup.
pub fn take(
    credentials: &Credentials,
    options: &BackupOptions,
    out: &mut dyn Write,
    progress: Progress<'_>,
    warn: &mut dyn FnMut(&str),
) -> Result<BackupReport, BackupError<OperatorError>> {
    let connector = credentials.load().map_err(|error| BackupError::Source(error.into()))?;
    take_with(connector, options.clone(), out, progress, warn)
}

impl Operator {
    /// Writes a backup of `groups`, or of all groups if the list is empty, preferably from this operator's server. This
    /// is a shorthand for [`take`](crate::backup::take) that ignores warnings.
    ///
    /// # Errors
    /// See [`take`](crate::backup::take).
    pub fn backup(
        &mut self,
        groups: &[GroupId],
        out: &mut dyn Write,
        timeout: Duration,
        progress: Progress<'_>,
    ) -> Result<BackupReport, BackupError<OperatorError>> {
        let options =
            BackupOptions { groups: groups.into(), ..BackupOptions::new(vec![self.address.clone()], timeout) };
        take_with(self.connector.clone(), options, out, progress, &mut |_| ())
    }
}

fn take_with(
    connector: Connector,
    BackupOptions { addresses, groups, except, timeout }: BackupOptions,
    out: &mut dyn Write,
    progress: Progress<'_>,
    warn: &mut dyn FnMut(&str),
) -> Result<BackupReport, BackupError<OperatorError>> {
    if is_in_callback() {
        return Err(BackupError::Source(OperatorError::InCallback));
    }
    if !connector.takes_backups {
        let reason = "a backup requires credentials created with `for_backups`".into();
        return Err(BackupError::Source(OperatorError::NotApplied(NotApplied::Denied(reason))));
    }

    let (cluster, began_at) = (connector.cluster.clone(), Clock::new().wall().1);
    let piece_bytes = OperatorRequest::PIECE_BYTES as u32;
    let plan = Plan { cluster, began_at, addresses, finds_members: true, groups, except, timeout, piece_bytes };
    let mut connections = Connections { connector, open: BTreeMap::new() };
    Ok(backup_driver::run(plan, move |query| connections.ask(&query), out, progress, warn)??)
}

/// The connections of one backup, by address.
struct Connections {
    connector: Connector,
    open: BTreeMap<String, Connection>,
}

impl Connections {
    fn ask(&mut self, query: &Query) -> Answers {
        let describe = |error| match error {
            OperatorError::NoConnection { message, .. } | OperatorError::ConnectionLost { message, .. } => message,
            OperatorError::Unknown(_) => "the server did not respond in time".into(),
            other => other.to_string(),
        };

        let is_usable = |open: &Connection| open.is_open() && query.server.is_none_or(|server| server == open.server);
        let dial = || self.connector.dial(STARTUP_GRACE, &query.address, query.server, Deadline::after(query.timeout));
        let open = self.open.remove(&query.address).filter(is_usable);
        let mut connection = open.map_or_else(dial, Ok).map_err(describe)?;

        let answers = connection.ask_all(&query.requests, query.timeout).map_err(describe)?;
        self.open.insert(query.address.clone(), connection);
        Ok(answers)
    }
}
