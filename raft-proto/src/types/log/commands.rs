//! The encoding of commands in an entry: the concatenated commands, followed by a table of their lengths.
//!
//! An entry contains many commands, each with a separate *revision*. Commands are packed once when the application
//! proposes them, and unpacked once before the state machine applies them. Everything in between operates on whole
//! entries.
//!
//! ```text
//! | command | command | ... | length (u32) | length (u32) | ... | count (u32) |
//! ```
//!
//! All numbers are little-endian. If the highest bit of a length is set, the command belongs to a session, and begins
//! with its [`SessionKey`], which the length includes.

use std::ops::Range;

use bytes::Bytes;

use crate::types::SessionKey;

/// The flag in a length word that marks a command as starting with a session key.
const IN_SESSION: u32 = 1 << 31;

/// The size of each length word and of the count, in bytes.
const WORD_BYTES: usize = 4;

/// Accumulates the commands for one entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommandsBuilder {
    bytes: Vec<u8>,
    lengths: Vec<u32>,
}

impl CommandsBuilder {
    /// Maximum size of an entry with multiple commands, in bytes. Such an entry fits in one frame. A larger command is
    /// placed in a separate entry.
    pub const MAX_BYTES: usize = 96 << 10;

    /// Maximum number of session commands in an entry that is evaluated. An urgent command waits for whole entries.
    pub const MAX_EVALUATED: usize = 64;

    /// Returns the number of bytes that a command adds to an entry.
    pub fn cost_bytes(key: Option<&SessionKey>, command: &[u8]) -> usize {
        let key_bytes = if key.is_some() { SessionKey::BYTES } else { 0 };
        key_bytes + command.len() + WORD_BYTES
    }

    /// Whether another `more_bytes` bytes of commands fit. An empty entry accepts a command of any size.
    pub fn has_capacity(&self, more_bytes: usize) -> bool {
        self.lengths.is_empty() || self.payload_bytes() + more_bytes <= Self::MAX_BYTES
    }

    /// Reserves memory for `more` commands with a total cost of `more_bytes`.
    pub fn reserve(&mut self, more: usize, more_bytes: usize) {
        self.bytes.reserve(more_bytes + WORD_BYTES);
        self.lengths.reserve(more);
    }

    /// Appends a copy of a command.
    ///
    /// # Panics
    /// If the command is larger than 2 GiB, which is far above the command size limit.
    #[inline]
    pub fn push(&mut self, key: Option<&SessionKey>, command: &[u8]) {
        let start = self.bytes.len();
        if let Some(key) = key {
            key.write(&mut self.bytes);
        }
        self.bytes.extend_from_slice(command);
        let length = u32::try_from(self.bytes.len() - start).ok().filter(|length| length & IN_SESSION == 0);
        let length = length.expect("a command is smaller than 2 GiB");
        self.lengths.push(if key.is_some() { length | IN_SESSION } else { length });
    }

    /// Returns the number of commands.
    pub fn count(&self) -> u32 {
        u32::try_from(self.lengths.len()).expect("the command count fits in 32 bits")
    }

    /// The length of the payload, in bytes.
    pub fn payload_bytes(&self) -> usize {
        self.bytes.len() + (self.lengths.len() + 1) * WORD_BYTES
    }

    /// Finishes and returns the entry's payload.
    pub fn into_payload(mut self) -> Bytes {
        let count = self.count();
        self.bytes.reserve_exact((self.lengths.len() + 1) * WORD_BYTES);
        for word in self.lengths.iter().chain(&[count]) {
            self.bytes.extend_from_slice(&word.to_le_bytes());
        }
        // Release excess capacity, because the payload stays in memory until it has been applied everywhere.
        if self.bytes.capacity() > self.bytes.len() + self.bytes.len() / 4 {
            self.bytes.shrink_to_fit();
        }
        self.bytes.into()
    }
}

/// One command in a payload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PackedCommand {
    /// The key, if the command belongs to a session.
    pub key: Option<SessionKey>,
    /// The command's byte range in the payload, excluding the key.
    pub range: Range<usize>,
}

/// A view of the commands in a payload whose length table has been validated.
#[derive(Clone, Copy, Debug)]
pub struct Commands<'a> {
    payload: &'a [u8],
    /// The lengths.
    table: &'a [[u8; WORD_BYTES]],
}

impl<'a> Commands<'a> {
    /// Parses a payload's length table. Returns `None` if the lengths do not add up or there are no commands.
    pub fn read(payload: &'a [u8]) -> Option<Self> {
        let (rest, count) = payload.split_last_chunk::<WORD_BYTES>()?;
        let table_bytes = (u32::from_le_bytes(*count) as usize).checked_mul(WORD_BYTES).filter(|&bytes| bytes > 0)?;
        let (commands, table) = rest.split_at_checked(rest.len().checked_sub(table_bytes)?)?;
        let (table, _) = table.as_chunks::<WORD_BYTES>();

        let mut total = 0;
        for word in table {
            let word = u32::from_le_bytes(*word);
            let length = (word & !IN_SESSION) as usize;
            if word & IN_SESSION != 0 && length < SessionKey::BYTES {
                return None;
            }
            total += length;
        }
        (total == commands.len()).then_some(Self { payload, table })
    }

    /// Whether all commands in a payload belong to sessions. The length table must be valid.
    pub fn are_in_sessions(payload: &[u8]) -> bool {
        let Some((rest, count)) = payload.split_last_chunk::<WORD_BYTES>() else { return false };
        let table = rest.rchunks_exact(WORD_BYTES).take(u32::from_le_bytes(*count) as usize);
        let mut words = table.map(|word| u32::from_le_bytes(word.try_into().expect("each chunk is one word long")));
        words.all(|word| word & IN_SESSION != 0)
    }

    /// Returns the number of commands, which is at least 1.
    pub fn count(&self) -> u32 {
        u32::try_from(self.table.len()).expect("the count was read from 32 bits")
    }

    /// Whether any command belongs to a session.
    pub fn has_session(&self) -> bool {
        self.table.iter().any(|word| u32::from_le_bytes(*word) & IN_SESSION != 0)
    }

    /// The commands in order.
    pub fn iter(&self) -> impl Iterator<Item = PackedCommand> + use<'a> {
        let (payload, mut end) = (self.payload, 0);
        self.table.iter().map(move |word| {
            let word = u32::from_le_bytes(*word);
            let start = end;
            end += (word & !IN_SESSION) as usize;
            let is_in_session = word & IN_SESSION != 0;
            let key = is_in_session.then(|| SessionKey::read(&payload[start..end])).flatten();
            let start = if is_in_session { start + SessionKey::BYTES } else { start };
            PackedCommand { key, range: start..end }
        })
    }

    /// Returns the size of the largest command, in bytes.
    pub fn max_command_bytes(&self) -> usize {
        self.iter().map(|command| command.range.len()).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::SessionId;

    const KEY: SessionKey = SessionKey { session: SessionId(9), sequence: 7, lowest_outstanding: 5 };

    fn packed(commands: &[(Option<&SessionKey>, &[u8])]) -> Bytes {
        let mut builder = CommandsBuilder::default();
        let mut cost_bytes = WORD_BYTES;
        for (key, command) in commands {
            builder.push(*key, command);
            cost_bytes += CommandsBuilder::cost_bytes(*key, command);
        }
        let payload_bytes = builder.payload_bytes();
        let payload = builder.into_payload();
        assert_eq!((payload.len(), payload.len()), (payload_bytes, cost_bytes));
        payload
    }

    #[test]
    fn commands_are_read_back_in_order() {
        let payload = packed(&[(None, b"one"), (Some(&KEY), b"two"), (None, b""), (Some(&KEY), b"")]);
        let commands = Commands::read(&payload).unwrap();
        let read: Vec<_> = commands.iter().map(|it| (it.key, &payload[it.range])).collect();
        assert_eq!(read, [(None, &b"one"[..]), (Some(KEY), b"two"), (None, b""), (Some(KEY), b"")]);
        assert_eq!((commands.count(), commands.has_session(), commands.max_command_bytes()), (4, true, 3));
        assert!(!Commands::read(&packed(&[(None, b"one")])).unwrap().has_session());
    }

    #[test]
    fn the_bytes_of_a_payload_are_pinned() {
        let payload = packed(&[(None, b"ab"), (None, b"c")]);
        assert_eq!(payload[..], [b'a', b'b', b'c', 2, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0]);
    }

    #[test]
    fn invalid_length_table_is_rejected() {
        let payload = packed(&[(None, b"ab"), (Some(&KEY), b"c")]);
        for length in 0..payload.len() {
            assert!(Commands::read(&payload[..length]).is_none(), "cut at {length}");
            assert!(Commands::read(&payload[payload.len() - length..]).is_none(), "the last {length} bytes");
        }

        for at in payload.len() - 3 * WORD_BYTES..payload.len() {
            for bit in 0..8 {
                let mut damaged = payload.to_vec();
                damaged[at] ^= 1 << bit;
                // Only the session flag can be flipped without changing a length.
                let is_session_bit = (at + 1) % WORD_BYTES == payload.len() % WORD_BYTES && bit == 7;
                assert!(Commands::read(&damaged).is_none() || is_session_bit, "bit {bit} of byte {at}");
            }
        }

        let no_command = [0; WORD_BYTES];
        assert!(Commands::read(&no_command).is_none());
        let short_key = [&[1, 2][..], &(2 | IN_SESSION).to_le_bytes(), &1u32.to_le_bytes()].concat();
        assert!(Commands::read(&short_key).is_none());
    }

    #[test]
    fn entry_accepts_commands_until_full() {
        let mut builder = CommandsBuilder::default();
        assert!(builder.has_capacity(CommandsBuilder::MAX_BYTES * 2), "an empty entry accepts an oversized command");
        builder.push(None, &[0; 1000]);
        let left = CommandsBuilder::MAX_BYTES - builder.payload_bytes();
        assert_eq!((builder.has_capacity(left), builder.has_capacity(left + 1)), (true, false));
    }
}
