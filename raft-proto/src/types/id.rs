//! Identifiers for servers, groups, clusters and data directories. All of them appear in the wire and disk formats.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::text::is_plain;

/// Identifies a server within its cluster. The operator chooses the ID, or a named server generates it. It is never 0
/// and is never reused for another data directory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ServerId(pub u64);

/// Identifies a group, which consists of one Raft log and its state machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct GroupId(pub u64);

/// The name of a cluster, chosen by the operator. See [`ClusterId::FORM`] for the syntax.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ClusterId(String);

impl ClusterId {
    /// Maximum name length, in bytes.
    pub const MAX_BYTES: usize = 64;

    /// A description of valid names, for use in error messages.
    pub const FORM: &str = "1 to 64 bytes, without control characters";

    /// Creates a cluster ID. Returns `None` if the name is not [valid](ClusterId::FORM).
    pub fn new(name: impl Into<String>) -> Option<Self> {
        let name = name.into();
        (!name.is_empty() && name.len() <= Self::MAX_BYTES && is_plain(&name)).then_some(Self(name))
    }

    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The identity of a data directory: 128 random bits generated when the directory is created.
///
/// A server ID is permanently bound to one identity, so a server that has lost its directory, and with it the record of
/// its vote, cannot rejoin under its old ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identity(pub [u8; 16]);

/// Identifies one run of a server on its data directory. It consists of a number that is incremented each time the
/// directory is opened, and a random nonce.
///
/// Incarnations are ordered by number first. If a directory is copied, both copies reach the same numbers but with
/// different nonces. The directory has a secret key, and uses `mac` to recognize the incarnations that it created.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Incarnation {
    /// Starts at 1 when the directory is first opened.
    pub number: u64,
    /// A random value generated each time the directory is opened.
    #[doc(hidden)]
    pub nonce: u64,
    /// The first half of the HMAC-SHA256 of `number` and `nonce` (both little-endian), computed with the directory's
    /// key.
    #[doc(hidden)]
    pub mac: [u8; 16],
}

/// Identifies one history of a group. It is the SHA-256 of the group's bootstrap entry or, after recovery from quorum
/// loss, of the recovery entry ([`super::QuorumRecovery`]).
///
/// Servers ignore messages from a group with the same ID but a different lineage.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lineage(pub [u8; 32]);

/// Identifies a connection. The dialing side assigns even numbers to outgoing connections, and the I/O layer assigns
/// odd numbers to accepted connections. Numbers are not reused while the server is open.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(pub u64);

impl ConnectionId {
    /// The ID of the first connection accepted on the client port. All higher IDs also belong to that port.
    pub const FIRST_CLIENT: Self = Self(1 << 62 | 1);

    /// Whether the connection was accepted on the client port.
    pub fn is_from_client(self) -> bool {
        self >= Self::FIRST_CLIENT
    }
}

impl fmt::Display for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({self})")
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().take(8).try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Lineage({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_name_must_be_a_short_plain_line() {
        assert!([&"a".repeat(64), "Läden 東京"].into_iter().all(|name| ClusterId::new(name).is_some()));
        for wrong in ["", &"a".repeat(65), "a\nb", "\x1b[2J", "a\u{202e}b"] {
            assert_eq!(ClusterId::new(wrong), None, "{wrong:?}");
        }
    }
}
