//! The limits that differ between the peer port, the client port and a client's own sockets.

use std::time::Duration;

use mio::Token;
use raft_proto::endpoint::ConnectionId;

/// Returns the TCP user timeout between servers. A connection is dropped if the peer does not acknowledge data for ten
/// election timeouts, with a minimum of 5 s.
pub(crate) fn user_timeout(election_timeout: Duration) -> Duration {
    (10 * election_timeout).max(Duration::from_secs(5))
}

/// The limits of one set of sockets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The listener's poll token. Connection tokens follow it.
    pub(super) first_token: usize,
    /// The ID of the first accepted connection.
    pub(super) first_accepted: ConnectionId,
    /// Maximum number of concurrent inbound connections. Additional connections are closed immediately.
    pub(super) accepted: usize,
    /// Maximum number of concurrent inbound TLS handshakes. At the limit, a new connection evicts a random handshake
    /// from the busiest source.
    pub(super) unknown_peers: usize,
    /// While descriptors are scarce, handshakes from distinct sources may use the reserve divided by this number.
    pub(super) reserve_divisor: usize,
    /// The grace period of a handshake, during which only a connection from a less busy source can evict it. Otherwise,
    /// thousands of clients connecting simultaneously would evict each other's handshakes.
    pub(super) handshake_time: Duration,
    /// Whether to accept connection floods in batches. Legitimate clients can be numerous enough to look like a flood,
    /// and batching would delay them needlessly.
    pub(super) batches_floods: bool,
    /// The size of the buffer that all connections read into.
    pub(super) buffer_bytes: usize,
    /// Read budget per connection and iteration. A connection that has used it up waits for the next iteration.
    pub(super) share_bytes: usize,
    /// Write budget per connection and iteration. Members do not have one, because Raft limits what is sent to them.
    pub(super) write_share_bytes: usize,
    /// Maximum number of connections read per iteration, and likewise written. The rest wait so that heartbeats are not
    /// delayed.
    pub(super) turns: usize,
    /// Total read budget per iteration, and likewise the write budget. Once it is used up, the other connections wait.
    pub(super) iteration_bytes: usize,
    /// A connection is dropped if the peer does not acknowledge data for this long.
    pub(super) user_timeout: Duration,
}

impl Limits {
    /// A client has two connections at most.
    pub(crate) const CLIENT: Self = Self { buffer_bytes: 64 << 10, ..Self::of_servers(Duration::from_secs(30)) };

    /// Limits for the peer port, which has slots for 256 servers plus the 8 operators that the endpoint admits.
    pub(crate) const fn of_servers(user_timeout: Duration) -> Self {
        Self {
            first_token: 1,
            first_accepted: ConnectionId(1),
            accepted: 256 + 8,
            unknown_peers: 64,
            reserve_divisor: 4,
            handshake_time: Duration::ZERO,
            batches_floods: true,
            buffer_bytes: crate::os::RECEIVE_BUFFER_BYTES,
            share_bytes: 1 << 20,
            write_share_bytes: usize::MAX,
            turns: usize::MAX,
            iteration_bytes: usize::MAX,
            user_timeout,
        }
    }

    /// Limits for the client port. The endpoint admits `connections` clients, and decides which to evict in favor of
    /// those still waiting for their welcome message.
    pub(crate) const fn of_clients(connections: usize) -> Self {
        Self {
            first_token: 1 << 30,
            first_accepted: ConnectionId::FIRST_CLIENT,
            accepted: connections + 512,
            unknown_peers: 256,
            reserve_divisor: 8,
            handshake_time: Duration::from_millis(250),
            batches_floods: false,
            share_bytes: 64 << 10,
            write_share_bytes: 64 << 10,
            turns: 256,
            iteration_bytes: 2 << 20,
            ..Self::of_servers(Duration::from_secs(60))
        }
    }

    /// Returns the poll token of the connection in this slot.
    pub(super) fn token(&self, slot: usize) -> Token {
        Token(self.first_token + 1 + slot)
    }
}
