//! Where a server accepts connections without TLS.

use std::net::SocketAddr;

/// Where messages may travel unencrypted. If the server has a secret or certificates, nothing does, except during a
/// migration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Plaintext {
    /// Within this machine. The server refuses to listen on other addresses, and to connect to them.
    #[default]
    Loopback,
    /// Anywhere. Choose it only for a network that only you can reach.
    Anywhere,
    /// To and from servers that have no secret or certificates yet. Choose it only while you give them to one server
    /// after the other: meanwhile, an attacker on the network can read and change everything.
    Migrate,
}

impl Plaintext {
    /// Whether a connection to or from `address` is allowed.
    pub(crate) fn allows(self, address: &SocketAddr) -> bool {
        self == Self::Anywhere || address.ip().to_canonical().is_loopback()
    }
}
