//! The status of a server, as its host sees it.

use std::net::SocketAddr;

use raft_proto::endpoint;
use raft_proto::types::Certificates;

/// The status of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ServerStatus {
    /// Its identity, its peers and its log.
    pub engine: endpoint::ServerStatus,
    /// The address that it listens on, with the port that it got if the configuration says 0.
    pub listen: SocketAddr,
    /// The same for the port of clients, if it has one.
    pub client_listen: Option<SocketAddr>,
    /// When the certificates of its ports expire, in seconds since 1970.
    pub certificates: Certificates<u64>,
    /// How the log is written: `direct`, or `buffered` where the file system has no direct writes.
    pub log_mode: &'static str,
    /// Why the server cannot accept connections at present, for example for lack of descriptors. It tries again by
    /// itself.
    pub accept_error: Option<String>,
    /// Whether it is closed.
    pub is_closed: bool,
    /// The bytes of requests that wait for the loop.
    pub queued_bytes: usize,
}
