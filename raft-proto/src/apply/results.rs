//! What a state machine answers to the commands of a batch.
//!
//! A host copies its results into one buffer, one after another. The completions of the batch share it. So a result costs
//! no allocation of its own.

use std::ops::Range;

use bytes::Bytes;

use super::sessions::Answer;
use crate::types::Entry;

/// If the buffer is longer than this, short results leave it, and its memory is given back.
const SHARED_BYTES: usize = 4 << 20;

/// A batch keeps no more results beyond this many bytes, so that their places fit 32 bits.
const MOST_BYTES: usize = u32::MAX as usize - Entry::LONGEST_COMMAND_BYTES;

/// How a command ended in the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CommandEnd {
    /// It is applied, and its result is kept.
    #[default]
    Applied,
    /// It is applied. Its result is too long, and is not kept.
    ResultTooLarge,
    /// The state machine rejected it with this code.
    Rejected(i32),
}

/// The end of a command, and where its result is in the buffer. Without a result, that is empty.
#[derive(Clone, Copy, Debug, Default)]
struct Place {
    start: u32,
    length: u32,
    end: CommandEnd,
}

impl Place {
    fn range(self) -> Range<usize> {
        self.start as usize..self.start as usize + self.length as usize
    }
}

/// The results of one batch after the other. The memory is used again.
#[derive(Debug)]
pub struct Results {
    /// One behind the other.
    bytes: Vec<u8>,
    /// One for each command.
    places: Vec<Place>,
    /// The longest result that is kept, in bytes.
    pub(super) limit_bytes: usize,
    /// A proposer or a session needs the results.
    are_needed: bool,
}

impl Results {
    /// `limit_bytes` is the longest result that is kept.
    pub fn new(limit_bytes: usize) -> Self {
        Self { bytes: Vec::new(), places: Vec::new(), limit_bytes, are_needed: true }
    }

    /// Forgets all results, and prepares for a batch with so many commands. Results that are not needed are not kept.
    pub(super) fn begin(&mut self, commands: usize, are_needed: bool) {
        self.release();
        self.places.clear();
        self.places.resize(commands, Place::default());
        self.are_needed = are_needed;
    }

    /// Forgets all results. Long ones are rare: gives their memory back.
    pub(super) fn release(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(SHARED_BYTES);
    }

    /// Whether a proposer or a session needs the results of this batch.
    pub fn are_needed(&self) -> bool {
        self.are_needed
    }

    /// Keeps a copy of the result of a command; for a rejected one, that is the reason. Returns false if there is no such
    /// command.
    #[inline]
    pub fn set(&mut self, command: usize, end: CommandEnd, result: &[u8]) -> bool {
        let Some(place) = self.places.get_mut(command) else { return false };
        if !self.are_needed {
            return true;
        }
        let start = self.bytes.len();
        if result.len() > self.limit_bytes || start > MOST_BYTES {
            let end = if end == CommandEnd::Applied { CommandEnd::ResultTooLarge } else { end };
            *place = Place { start: 0, length: 0, end };
        } else {
            *place = Place { start: start as u32, length: result.len() as u32, end };
            self.bytes.extend_from_slice(result);
        }
        true
    }

    /// What the sessions keep for a retry; `None` if the result was too long.
    pub(super) fn answer(&self, command: usize) -> Option<Answer<'_>> {
        let place = self.places[command];
        let rejected = match place.end {
            CommandEnd::Applied => None,
            CommandEnd::ResultTooLarge => return None,
            CommandEnd::Rejected(code) => Some(code),
        };
        Some(Answer { rejected, bytes: &self.bytes[place.range()] })
    }

    /// Takes the buffer, for the completions of the batch.
    pub(super) fn share(&mut self) -> SharedResults<'_> {
        SharedResults { bytes: Bytes::from(std::mem::take(&mut self.bytes)), places: &self.places }
    }
}

/// The results of a batch, in a buffer that its completions share.
pub(super) struct SharedResults<'a> {
    bytes: Bytes,
    places: &'a [Place],
}

impl SharedResults<'_> {
    /// The end of a command, and its result.
    #[inline]
    pub(super) fn of(&self, command: usize) -> (CommandEnd, Bytes) {
        let place = self.places[command];
        let result = match place.range() {
            // A short result would keep the long ones in memory until its proposer takes it.
            range if self.bytes.len() > SHARED_BYTES.max(2 * range.len()) => Bytes::copy_from_slice(&self.bytes[range]),
            range => self.bytes.slice(range),
        };
        (place.end, result)
    }
}
