//! How far the sender of a snapshot may be ahead of what the receiver has stored.
//!
//! TCP finds the speed of the link by itself. This window limits what waits in the receiver's memory for its disk. It must still
//! hold what is on the way in one round trip, so it follows the product of that time and the rate at which the receiver stores.

use std::time::Duration;

use crate::types::Time;

/// The window on a short link, in bytes.
const LEAST_BYTES: u64 = 4 << 20;

/// The greatest window, in bytes: 640 MB a second at a round trip of 50 ms.
const MOST_BYTES: u64 = 32 << 20;

/// The window of one transfer.
#[derive(Debug)]
pub(super) struct Window {
    round_trip: Duration,
    /// When the present measurement began, and what was stored then.
    since: (Time, u64),
    bytes: u64,
}

impl Window {
    /// The receiver has answered the offer after `round_trip`, and has `stored` bytes already.
    pub(super) fn new(now: Time, round_trip: Duration, stored: u64) -> Self {
        Self { round_trip, since: (now, stored), bytes: LEAST_BYTES }
    }

    /// The receiver has stored this much. Returns the offset at which the window ends.
    pub(super) fn advance(&mut self, now: Time, stored: u64) -> u64 {
        let passed = now.since(self.since.0);
        if passed > 2 * self.round_trip {
            let per_round_trip = u128::from(stored - self.since.1) * self.round_trip.as_nanos() / passed.as_nanos();
            // Twice as much, so that the rate can grow.
            self.bytes = (LEAST_BYTES + 2 * per_round_trip as u64).min(MOST_BYTES);
            self.since = (now, stored);
        }
        stored + self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after a while, if the receiver stores at most so much in a round trip.
    fn window_at(most_bytes: u64) -> u64 {
        let round_trip = Duration::from_millis(50);
        let (mut window, mut stored) = (Window::new(Time(0), round_trip, 0), 0);
        for trips in 0..20 {
            stored = window.advance(Time(0) + round_trip * trips, stored).min(stored + most_bytes);
        }
        window.bytes
    }

    #[test]
    fn the_window_follows_the_link_within_its_bounds() {
        assert_eq!(window_at(0), LEAST_BYTES);
        assert_eq!(window_at(6 << 20), LEAST_BYTES + (12 << 20));
        assert_eq!(window_at(1 << 30), MOST_BYTES);
    }
}
