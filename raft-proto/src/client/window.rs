//! Limits the number of commands in flight on a connection, according to the size of their results.
//!
//! A committed command must be applied however large its result is, and every later command waits for it. The only
//! protection is therefore to accept few commands from a client whose results are large or still unknown. The member
//! enforces the window. The client computes the same window from the same responses, so that it is rarely rejected.

use super::wire::End;

/// The window of a new connection.
const INITIAL_COMMANDS: usize = 16;
/// The total size that the results of a full window should have, in bytes.
const TARGET_BYTES: usize = 4 << 20;

/// The maximum number of unanswered commands on one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window(usize);

impl Default for Window {
    fn default() -> Self {
        Self(INITIAL_COMMANDS)
    }
}

impl Window {
    /// Returns whether another command may be sent while this many are unanswered.
    pub(crate) fn has_room(self, in_flight: usize) -> bool {
        in_flight < self.0
    }

    /// Records the response to a command. Small results double the window with each round trip, and a large result
    /// shrinks it immediately.
    pub(crate) fn record(&mut self, end: &End) {
        if let End::Done { result, .. } | End::Rejected { reason: result, .. } = end {
            self.0 = (self.0 + 1).min(TARGET_BYTES / result.len().max(1)).max(1);
        }
    }
}
