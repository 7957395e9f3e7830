//! What differs between the port of the servers, the port of clients, and the sockets of a client.

use std::time::Duration;

use mio::Token;
use raft_proto::endpoint::ConnectionId;

/// A connection between servers breaks if the peer acknowledges nothing for ten election timeouts, but not before 5 s.
pub(crate) fn user_timeout(election_timeout: Duration) -> Duration {
    (10 * election_timeout).max(Duration::from_secs(5))
}

/// The limits of one set of sockets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The token of its listener. Those of its connections follow.
    pub(super) first_token: usize,
    /// The id of the first connection that it accepts.
    pub(super) first_accepted: ConnectionId,
    /// The most accepted connections at once. Further ones are closed immediately.
    pub(super) accepted: usize,
    /// The most connections in their TLS handshake. When another one comes, a random one of the busiest source goes.
    pub(super) unknown_peers: usize,
    /// Before that, the listener waits until the oldest of them has had this time. Thousands of clients may dial at once, and
    /// would end each other's handshakes.
    pub(super) handshake_time: Duration,
    /// A flood of connections is accepted in batches. Honest clients may be as many as a flood, and would wait for nothing.
    pub(super) batches_floods: bool,
    /// The size of the buffer that all connections read into.
    pub(super) buffer_bytes: usize,
    /// A connection that has read this much in an iteration waits for the next one.
    pub(super) share_bytes: usize,
    /// So many connections read in an iteration, and so many write. The others wait, so that heartbeats do not.
    pub(super) turns: usize,
    /// No further connection reads in an iteration after this many bytes.
    pub(super) iteration_bytes: usize,
    /// A connection breaks if the peer does not acknowledge bytes for so long.
    pub(super) user_timeout: Duration,
}

impl Limits {
    /// A client has two connections at most.
    pub(crate) const CLIENT: Self = Self { buffer_bytes: 64 << 10, ..Self::of_servers(Duration::from_secs(30)) };

    /// The port of the servers has places for 256 of them, and for the 8 operators that the endpoint admits.
    pub(crate) const fn of_servers(user_timeout: Duration) -> Self {
        Self {
            first_token: 1,
            first_accepted: ConnectionId(1),
            accepted: 256 + 8,
            unknown_peers: 64,
            handshake_time: Duration::ZERO,
            batches_floods: true,
            buffer_bytes: crate::os::RECEIVE_BUFFER_BYTES,
            share_bytes: 1 << 20,
            turns: usize::MAX,
            iteration_bytes: usize::MAX,
            user_timeout,
        }
    }

    /// The port of clients. The endpoint admits `connections`, and decides which give way to those that wait for their welcome.
    pub(crate) const fn of_clients(connections: usize) -> Self {
        Self {
            first_token: 1 << 30,
            first_accepted: ConnectionId::FIRST_OF_CLIENTS,
            accepted: connections + 512,
            unknown_peers: 256,
            handshake_time: Duration::from_millis(250),
            batches_floods: false,
            share_bytes: 64 << 10,
            turns: 256,
            iteration_bytes: 2 << 20,
            ..Self::of_servers(Duration::from_secs(60))
        }
    }

    /// The token of the connection at a place.
    pub(super) fn token(&self, place: usize) -> Token {
        Token(self.first_token + 1 + place)
    }
}
