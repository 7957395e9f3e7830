//! The server status reported to the application.

use std::net::SocketAddr;
use std::time::Duration;

use raft_proto::endpoint;
use raft_proto::types::Certificates;

/// The status of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ServerStatus {
    /// The server's identity and the state of its peers and log.
    pub engine: endpoint::ServerStatus,
    /// The address of the peer port. If port 0 was configured, this contains the assigned port.
    pub listen: SocketAddr,
    /// The actual address of the client port, if there is one.
    pub client_listen: Option<SocketAddr>,
    /// The expiry time of each port's certificate, in seconds since the Unix epoch.
    pub certificates: Certificates<u64>,
    /// When each port's certificate is overdue for renewal, in seconds since the Unix epoch.
    pub certificates_due: Certificates<u64>,
    /// When the credentials of a connected client are first overdue for renewal, in seconds since the Unix epoch.
    pub client_credentials_due: Option<u64>,
    /// The earliest expiry time among the credentials of the connected clients, in seconds since the Unix epoch.
    pub client_credentials_expiry: Option<u64>,
    /// The total size of the old segments and snapshots that are retained for point-in-time recovery, in bytes.
    pub history_bytes: u64,
    /// How long the oldest of those files has been retained.
    pub history_age: Duration,
    /// The log's write mode: `direct`, or `buffered` if the file system does not support direct I/O.
    pub log_mode: &'static str,
    /// Why the server currently cannot accept connections, for example because it is out of file descriptors. It
    /// retries automatically.
    pub accept_error: Option<String>,
    /// On a witness, why it cannot vote in any group until an operator intervenes, for example because it was removed
    /// or has the wrong secret. It keeps retrying. This field can be a few seconds out of date.
    pub witness_problem: Option<String>,
    /// Whether the server is closed.
    pub is_closed: bool,
    /// The total size of the requests queued for the event loop.
    pub queued_bytes: usize,
}
