//! How long the listener pauses after it has accepted all connections that waited. Each wake-up costs system calls, so a
//! flood is accepted in batches, as a network card moderates its interrupts. A faster flood gets shorter pauses.

use std::time::Duration;

use raft_proto::types::Time;

/// The pause without a flood, and in a very fast one.
pub(super) const SHORTEST: Duration = Duration::from_millis(1);
/// The longest that a member waits for this reason.
const LONGEST: Duration = Duration::from_millis(20);
/// So many connections should come during a pause. They take less than half of the places for handshakes.
const BATCH: u32 = 24;
/// It is a flood if a batch comes within this time: about 500 connections a second.
const FLOOD: Duration = Duration::from_millis(50);
/// The rate of connections is measured over this time.
const WINDOW: Duration = Duration::from_millis(100);

/// The pause that suits the recent rate of connections.
#[derive(Default)]
pub(super) struct AcceptInterval {
    since: Time,
    accepted: u32,
    /// The time in which a batch came in the last window, if that was a flood.
    batch_time: Option<Duration>,
}

impl AcceptInterval {
    /// Counts a connection.
    pub(super) fn count(&mut self, now: Time) {
        self.accepted = self.accepted.saturating_add(1);
        let elapsed = now.since(self.since);
        if elapsed >= WINDOW {
            let batch_time = Some(elapsed / self.accepted * BATCH).filter(|time| *time <= FLOOD);
            *self = Self { since: now, accepted: 0, batch_time };
        }
    }

    pub(super) fn get(&self) -> Duration {
        self.batch_time.map_or(SHORTEST, |time| time.clamp(SHORTEST, LONGEST))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_flood_waits_and_never_for_more_than_a_batch() {
        let (mut interval, mut now) = (AcceptInterval::default(), Time(0));
        for (a_second, millis) in [(400, 1), (1_000, 20), (4_000, 6), (100_000, 1), (2_000, 12), (5, 1)] {
            for _ in 0..a_second {
                now = now + Duration::from_secs(1) / a_second;
                interval.count(now);
            }
            assert_eq!(interval.get(), Duration::from_millis(millis), "{a_second} a second");
        }
    }
}
