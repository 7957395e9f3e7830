//! The results that a state machine produces for the commands in a batch.
//!
//! The application copies its results back to back into a single buffer, which the batch's completions share. This
//! avoids a separate allocation per result.

use std::ops::Range;

use bytes::Bytes;

use super::sessions::Answer;
use crate::types::CommandOutcome;

/// If the buffer grows beyond this size, small results are copied out of it and its memory is released.
const SHARED_BYTES: usize = 4 << 20;

/// The space that is reserved for each result, which saves growing the buffer if the results are small.
const EXPECTED_RESULT_BYTES: usize = 8;

/// A command's outcome and the location of its result in the buffer. The range is empty if there is no result.
#[derive(Clone, Copy, Debug, Default)]
struct ResultSlot {
    start: usize,
    length: usize,
    end: CommandOutcome,
}

impl ResultSlot {
    fn range(self) -> Range<usize> {
        self.start..self.start + self.length
    }
}

/// The results of the current batch. The memory is reused from one batch to the next.
#[derive(Debug)]
pub struct Results {
    /// The concatenated results.
    bytes: Vec<u8>,
    /// One slot per command.
    places: Vec<ResultSlot>,
    /// Maximum size of a retained result, in bytes.
    pub(super) limit_bytes: usize,
    /// The size of the largest result that a proposer or a session needs, or `None` if nobody needs any.
    needed_bytes: Option<usize>,
    /// The size of the results that the application has set since this was last reset, whether retained or not.
    pub(super) produced_bytes: usize,
}

impl Results {
    /// Creates an empty buffer. `limit_bytes` is the maximum size of a retained result.
    pub fn new(limit_bytes: usize) -> Self {
        Self { bytes: Vec::new(), places: Vec::new(), limit_bytes, needed_bytes: Some(usize::MAX), produced_bytes: 0 }
    }

    /// Discards all results and prepares for a batch of `commands` commands. Results larger than `needed_bytes` are
    /// not retained.
    pub(super) fn begin(&mut self, commands: usize, needed_bytes: Option<usize>) {
        self.release();
        self.places.clear();
        self.places.resize(commands, ResultSlot::default());
        self.needed_bytes = needed_bytes;
        if needed_bytes.is_some() {
            self.bytes.reserve(commands * EXPECTED_RESULT_BYTES);
        }
    }

    /// Discards all results. Large results are rare, so excess capacity is released.
    pub(super) fn release(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(SHARED_BYTES);
    }

    /// Returns the size of the retained results, in bytes.
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Whether a proposer or a session needs the results of this batch.
    pub fn are_needed(&self) -> bool {
        self.needed_bytes.is_some()
    }

    /// Stores a copy of a command's result, which for a rejected command is the reason. Returns `false` if `command` is
    /// out of range.
    #[inline]
    pub fn set(&mut self, command: usize, end: CommandOutcome, result: &[u8]) -> bool {
        let Some(place) = self.places.get_mut(command) else { return false };
        self.produced_bytes += result.len();
        let Some(needed_bytes) = self.needed_bytes else { return true };

        if result.len() > self.limit_bytes {
            let end = if end == CommandOutcome::Applied { CommandOutcome::ResultTooLarge } else { end };
            *place = ResultSlot { start: 0, length: 0, end };
        } else if result.len() > needed_bytes {
            *place = ResultSlot { start: 0, length: 0, end: CommandOutcome::ResultTooLarge };
        } else {
            *place = ResultSlot { start: self.bytes.len(), length: result.len(), end };
            self.bytes.extend_from_slice(result);
        }
        true
    }

    /// Returns the result that the sessions cache for retries, or `None` if it was too large.
    pub(super) fn answer(&self, command: usize) -> Option<Answer<'_>> {
        let place = self.places[command];
        let rejected = match place.end {
            CommandOutcome::Applied => None,
            CommandOutcome::ResultTooLarge => return None,
            CommandOutcome::Rejected(code) => Some(code),
        };
        Some(Answer { rejected, bytes: &self.bytes[place.range()] })
    }

    /// Moves the buffer out so that the batch's completions can share it.
    pub(super) fn share(&mut self) -> SharedResults<'_> {
        SharedResults { bytes: Bytes::from(std::mem::take(&mut self.bytes)), places: &self.places }
    }
}

/// The results of a batch, in a buffer that its completions share.
pub(super) struct SharedResults<'a> {
    bytes: Bytes,
    places: &'a [ResultSlot],
}

impl SharedResults<'_> {
    /// Returns a command's outcome and result.
    #[inline(always)]
    pub(super) fn of(&self, command: usize) -> (CommandOutcome, Bytes) {
        let place = self.places[command];
        let result = match place.range() {
            // Copy a small result, because it would otherwise pin the large buffer until its proposer consumes it.
            range if self.bytes.len() > SHARED_BYTES.max(2 * range.len()) => Bytes::copy_from_slice(&self.bytes[range]),
            range => self.bytes.slice(range),
        };
        (place.end, result)
    }
}
