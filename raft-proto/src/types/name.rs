//! The names of servers, the ids that named servers draw, and the ballots with which they bootstrap a group.
//!
//! An id belongs to a data directory, and ends with it. A name belongs to a place, such as a pod or a machine, and passes
//! from one directory to the next.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::ServerId;

/// The name of a server, which the operator chooses: [`ServerName::FORM`]. Names are ordered as texts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerName([u8; Self::MAX_BYTES]);

impl ServerName {
    /// The longest name, in bytes: that of a label in DNS.
    pub const MAX_BYTES: usize = 63;
    /// What a name looks like, for messages.
    pub const FORM: &str = "a name of 1 to 63 small letters, digits, `-` and `.` that begins with a letter, but not `operator` or `client`";

    /// `None` if the name does not have this [form](ServerName::FORM). So no certificate confuses it with an id or a role.
    pub fn new(name: &str) -> Option<Self> {
        Self::label(name).filter(|_| !["operator", "client"].contains(&name))
    }

    fn label(name: &str) -> Option<Self> {
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        let is_name = name.starts_with(|first: char| first.is_ascii_lowercase()) && name.bytes().all(is_allowed);
        let mut bytes = [0; Self::MAX_BYTES];
        bytes.get_mut(..name.len())?.copy_from_slice(name.as_bytes());
        is_name.then_some(Self(bytes))
    }

    /// The name as given.
    pub fn as_str(&self) -> &str {
        let length = self.0.iter().position(|byte| *byte == 0).unwrap_or(Self::MAX_BYTES);
        std::str::from_utf8(&self.0[..length]).unwrap_or_default()
    }
}

impl fmt::Display for ServerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for ServerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

impl Serialize for ServerName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.as_str().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ServerName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(&String::deserialize(deserializer)?)
            .ok_or_else(|| serde::de::Error::custom("not the name of a server"))
    }
}

/// The name in the credentials of a client: [`ClientName::FORM`]. Many programs may have the same one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClientName(ServerName);

impl ClientName {
    /// What a name looks like, for messages.
    pub const FORM: &str = "a name of 1 to 63 small letters, digits, `-` and `.` that begins with a letter";

    /// `None` if the name does not have this [form](ClientName::FORM).
    pub fn new(name: &str) -> Option<Self> {
        ServerName::label(name).map(Self)
    }

    /// The name of a client that has no certificate, and gives none.
    pub fn anonymous() -> Self {
        Self::new("anonymous").expect("it has the form")
    }

    /// The name as given.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Reads the end of a payload, which is a name or nothing; `None` if it is neither.
    pub(crate) fn read(bytes: &[u8]) -> Option<Option<Self>> {
        if bytes.is_empty() { Some(None) } else { Self::new(str::from_utf8(bytes).ok()?).map(Some) }
    }
}

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for ClientName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ClientName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(&String::deserialize(deserializer)?)
            .ok_or_else(|| serde::de::Error::custom("not the name of a client"))
    }
}

/// The subject of a certificate: which program of a cluster holds it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    /// This server. It may be a member of groups, and nothing else.
    Server(ServerId),
    /// The server with this name, whatever id its directory has.
    Named(ServerName),
    /// An operator. It may send the requests of operators, and is never a member.
    Operator,
    /// A program that takes backups. It may read the data of all groups, and their status. An operator may not read the data.
    Backup,
    /// A client, which may propose and query. The port of the servers refuses it.
    Client(ClientName),
    /// A client that may only query.
    Reader(ClientName),
}

impl Subject {
    /// What the certificate of a server names: its name if it has one, else its id.
    pub fn of_server(id: ServerId, name: Option<ServerName>) -> Self {
        name.map_or(Self::Server(id), Self::Named)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server(id) => write!(f, "server {id}"),
            Self::Named(name) => write!(f, "server {name}"),
            Self::Operator => f.write_str("an operator"),
            Self::Backup => f.write_str("a taker of backups"),
            Self::Client(name) => write!(f, "client {name}"),
            Self::Reader(name) => write!(f, "read-only client {name}"),
        }
    }
}

impl ServerId {
    /// The id of a new data directory: 52 of these random bits, above 2^52. So JavaScript does not round it, and it is not one
    /// that a person chose.
    pub fn draw(random: u64) -> Self {
        Self(1 << 52 | random >> 12)
    }
}

/// One attempt of a coordinator to bootstrap groups (`endpoint/bootstrap/named.rs`). Ballots are ordered, and no two
/// coordinators have the same one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Ballot {
    /// The coordinator raises it above that of other coordinators.
    pub number: u64,
    /// The server with the first name among the initial members.
    pub coordinator: ServerId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_no_id_and_no_operator() {
        for name in ["shop-2", "a", "db1.example.org", &"a".repeat(63)] {
            assert_eq!(ServerName::new(name).expect(name).as_str(), name);
        }
        for wrong in ["", "2", "operator", "client", "Shop", "a/b", "a b", "a\0", "ä", &"a".repeat(64)] {
            assert_eq!(ServerName::new(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn drawn_ids_stay_below_2_to_the_53() {
        assert_eq!([0, u64::MAX].map(ServerId::draw), [1 << 52, (1 << 53) - 1].map(ServerId));
    }
}
