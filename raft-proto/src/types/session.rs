//! Session identifiers and command keys, as used by clients and log entries (dissertation §6.3). A client numbers the
//! commands in its session so that a command that arrives twice is applied only once.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ClientName;

/// Identifies a session within its group. IDs are at least 1 and below 2^53. They depend on the lineage, so an ID is
/// not recognized in another lineage.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct SessionId(pub u64);

impl SessionId {
    /// Encodes the ID. This is the payload of an entry that renews or closes the session, and the result of the request
    /// that opened it.
    pub fn payload(self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_le_bytes())
    }

    /// Decodes an ID. Returns `None` if the payload is malformed.
    pub fn read(payload: &[u8]) -> Option<Self> {
        Some(Self(u64::from_le_bytes(payload.try_into().ok()?)))
    }

    /// Decodes a request to renew or close a session into the ID and, if a client made the request, the client's name.
    pub(crate) fn read_with_client(payload: &[u8]) -> Option<(Self, Option<ClientName>)> {
        let (id, name) = payload.split_at_checked(8)?;
        Some((Self::read(id)?, ClientName::read(name)?))
    }
}

/// Identifies a command within a session. A retry uses the same session and sequence number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SessionKey {
    /// The session of the command.
    pub session: SessionId,
    /// The command's sequence number. The client starts at 1 and never uses the same number for two different commands.
    pub sequence: u64,
    /// The lowest sequence number that the client may still retry. The session forgets the commands below it. It must
    /// be between 1 and `sequence`, and less than [`SessionKey::WINDOW`] below `sequence`.
    pub lowest_outstanding: u64,
}

/// The reason a session key is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionKeyError {
    /// The session ID is 0.
    #[error("`session` is 0, which is not a valid session id: open a session first")]
    NoSession,
    /// The sequence number is 0.
    #[error("`sequence` is 0: sequence numbers start at 1")]
    NoSequence,
    /// The lowest outstanding sequence number is 0 or exceeds the command's sequence number.
    #[error(
        "`lowest_outstanding` is {lowest_outstanding}: set it to the lowest sequence number that may still be \
         retried, between 1 and this command's sequence number {sequence}"
    )]
    NoLowest {
        /// The command's sequence number.
        sequence: u64,
        /// The lowest outstanding sequence number in the key.
        lowest_outstanding: u64,
    },
    /// The session would have to remember too many commands.
    #[error(
        "`sequence` is {sequence}, but must be less than `lowest_outstanding` + {window} ({lowest_outstanding} + \
         {window}): wait for earlier commands to complete, then raise `lowest_outstanding`",
        window = SessionKey::WINDOW
    )]
    TooFarAhead {
        /// The command's sequence number.
        sequence: u64,
        /// The lowest outstanding sequence number in the key.
        lowest_outstanding: u64,
    },
}

impl SessionKey {
    /// The number of commands that a session tracks. A command's sequence number must be less than
    /// `lowest_outstanding + WINDOW`.
    pub const WINDOW: u64 = 1024;

    /// A placeholder used in a session object's commands until the endpoint assigns the real key.
    pub const PLACEHOLDER: Self = Self { session: SessionId(0), sequence: 0, lowest_outstanding: 0 };

    /// Checks that a client may propose a command with this key.
    ///
    /// # Errors
    /// Returns an error that describes the problem and how to fix it.
    pub fn check(&self) -> Result<(), SessionKeyError> {
        let &Self { session, sequence, lowest_outstanding } = self;
        if session.0 == 0 {
            Err(SessionKeyError::NoSession)
        } else if sequence == 0 {
            Err(SessionKeyError::NoSequence)
        } else if !(1..=sequence).contains(&lowest_outstanding) {
            Err(SessionKeyError::NoLowest { sequence, lowest_outstanding })
        } else if sequence - lowest_outstanding >= Self::WINDOW {
            Err(SessionKeyError::TooFarAhead { sequence, lowest_outstanding })
        } else {
            Ok(())
        }
    }

    /// The length of an encoded key in bytes.
    pub const BYTES: usize = 24;

    /// Appends the encoded key.
    pub fn write(&self, bytes: &mut Vec<u8>) {
        for number in [self.session.0, self.sequence, self.lowest_outstanding] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
    }

    /// Decodes the key at the start of `bytes`. Returns `None` if the input is too short.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let number = |at: usize| Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
        Some(Self { session: SessionId(number(0)?), sequence: number(8)?, lowest_outstanding: number(16)? })
    }
}

/// The client-side state of a session. The client may persist it and use it with any server in the group.
///
/// For each command, the client calls [`PortableSession::next_key`], retries the command with that key until it
/// receives a response, and then calls [`PortableSession::answered`]. With several commands in flight, it must not mark
/// a command as answered until all earlier commands have received responses. At most [`SessionKey::WINDOW`] commands
/// may be in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PortableSession {
    /// The session ID.
    pub id: SessionId,
    /// The sequence number of the next command.
    pub next_sequence: u64,
    /// The lowest sequence number that has not received a response.
    pub lowest_outstanding: u64,
}

impl PortableSession {
    /// Creates the state for a newly opened session.
    pub fn new(id: SessionId) -> Self {
        Self { id, next_sequence: 1, lowest_outstanding: 1 }
    }

    /// Allocates the key for the next command.
    pub fn next_key(&mut self) -> SessionKey {
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        SessionKey { session: self.id, sequence, lowest_outstanding: self.lowest_outstanding }
    }

    /// Records that the client has received responses to all commands through `sequence` and will not retry them.
    pub fn answered(&mut self, sequence: u64) {
        self.lowest_outstanding = self.lowest_outstanding.max(sequence + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_key_is_read_back() {
        let key = SessionKey { session: SessionId(0x0102), sequence: 7, lowest_outstanding: 5 };
        let mut bytes = Vec::new();
        key.write(&mut bytes);
        assert_eq!(bytes, [2, 1, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(SessionKey::read(&bytes), Some(key));
        assert_eq!(SessionKey::read(&bytes[..SessionKey::BYTES - 1]), None);
        assert_eq!(SessionId::read(&SessionId(9).payload()), Some(SessionId(9)));
        assert_eq!(SessionId::read(b"short"), None);
        assert_eq!(SessionId::read(b"too long."), None);
    }

    #[test]
    fn key_outside_session_window_is_rejected() {
        let check = |session, sequence, lowest_outstanding| {
            SessionKey { session: SessionId(session), sequence, lowest_outstanding }.check()
        };
        let no_lowest = |sequence, lowest_outstanding| Err(SessionKeyError::NoLowest { sequence, lowest_outstanding });

        for (sequence, lowest) in [(1, 1), (1024, 1), (1025, 2), (u64::MAX, u64::MAX)] {
            assert_eq!(check(9, sequence, lowest), Ok(()));
        }

        assert_eq!(check(0, 1, 1), Err(SessionKeyError::NoSession));
        assert_eq!(check(9, 0, 0), Err(SessionKeyError::NoSequence));
        assert_eq!((check(9, 5, 0), check(9, 5, 6)), (no_lowest(5, 0), no_lowest(5, 6)));
        let too_far = SessionKeyError::TooFarAhead { sequence: 1025, lowest_outstanding: 1 };
        assert_eq!(check(9, 1025, 1), Err(too_far));
        assert!(too_far.to_string().contains("wait for earlier commands to complete"), "{too_far}");
    }

    #[test]
    fn an_answered_command_is_no_longer_outstanding() {
        let mut session = PortableSession::new(SessionId(9));
        let (first, second) = (session.next_key(), session.next_key());
        assert_eq!((first.sequence, second.sequence, second.lowest_outstanding), (1, 2, 1));
        session.answered(first.sequence);
        assert_eq!(session.next_key(), SessionKey { session: SessionId(9), sequence: 3, lowest_outstanding: 2 });
    }
}
