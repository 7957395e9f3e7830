//! The policy for connections without TLS.

use std::io;
use std::net::SocketAddr;

use crate::os::system::socket_owner;

const ROOT: u32 = 0;

/// Where unencrypted connections are allowed. A server with a secret or certificates encrypts all traffic, except
/// during a migration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Plaintext {
    /// Only within this machine. The server does not listen on or connect to addresses other than loopback. On Linux,
    /// it also accepts connections only from its own user and from root, who can read its data directory anyway.
    #[default]
    Loopback,
    /// On any address, and for any user. Use this only on a network that nobody else can reach.
    Anywhere,
    /// To and from servers that do not have a secret or certificates yet. Use this only while rolling out credentials
    /// one server at a time, because an attacker on the network can read and modify all traffic in the meantime.
    Migrate,
}

/// What becomes of an unencrypted inbound connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Accepted,
    /// It comes from a process of this user, who has no access.
    OtherUser(u32),
    /// Its user cannot be determined, usually because the peer has closed it.
    Unidentified,
}

impl Plaintext {
    /// Whether a connection to or from `address` is allowed.
    pub(crate) fn allows(self, address: &SocketAddr) -> bool {
        self == Self::Anywhere || address.ip().to_canonical().is_loopback()
    }

    /// Explains why this process must not connect to `address`, if that is because another user listens there.
    pub(crate) fn check_listener(self, address: SocketAddr) -> Result<(), String> {
        let me = own_user();
        let owner =
            if self == Self::Anywhere || me == ROOT { None } else { socket_owner(address, None).ok().flatten() };
        match owner {
            Some(owner) if !trusts(me, owner) => Err(format!(
                "the server runs as user {owner}, but this process runs as user {me}. Without credentials, only a \
                 server's own user and root can connect to it. Run as that user, configure credentials on both sides, \
                 or let in every user of the machine by setting `plaintext` to `anywhere` on both sides"
            )),
            _ => Ok(()),
        }
    }

    /// Decides about a connection from `peer` that the listener at `local` has accepted.
    pub(crate) fn admit(self, local: SocketAddr, peer: SocketAddr) -> io::Result<Admission> {
        if self == Self::Anywhere {
            return Ok(Admission::Accepted);
        }
        Ok(match socket_owner(peer, Some(local))? {
            Some(user) if trusts(own_user(), user) => Admission::Accepted,
            Some(user) => Admission::OtherUser(user),
            // This system does not reveal the owner of any socket.
            None if socket_owner(local, None)?.is_none() => Admission::Accepted,
            None => Admission::Unidentified,
        })
    }
}

fn own_user() -> u32 {
    rustix::process::geteuid().as_raw()
}

fn trusts(me: u32, other: u32) -> bool {
    other == me || other == ROOT
}
