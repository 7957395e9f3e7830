//! When to dial a peer again.

use std::time::Duration;

use crate::types::Time;

/// Waits longer after each failed dial. The jitter keeps servers that lost their connections at the same time from
/// dialling at the same times. Pure state: it returns a deadline and reads no clock.
#[derive(Clone, Debug)]
pub struct Backoff {
    shortest: Duration,
    longest: Duration,
    /// Failures since the last success.
    failures: u32,
    deadline: Time,
    random: fastrand::Rng,
}

impl Backoff {
    /// The shortest wait for a local network, before jitter.
    pub const SHORTEST: Duration = Duration::from_millis(20);
    /// The longest wait for a local network. A peer that comes back is connected within this time.
    pub const LONGEST: Duration = Duration::from_millis(500);

    /// The first dial can start at once. The waits grow from `shortest` to `longest`. `seed` decides the jitter.
    pub fn new(shortest: Duration, longest: Duration, seed: u64) -> Self {
        assert!(shortest <= longest, "a shortest wait of {shortest:?} is above the longest, {longest:?}");
        Self { shortest, longest, failures: 0, deadline: Time(0), random: fastrand::Rng::with_seed(seed) }
    }

    /// When the next dial can start.
    pub fn deadline(&self) -> Time {
        self.deadline
    }

    /// Failures since the last success.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// A dial failed, or its connection ended. The next wait begins at `since`, and is between half and all of a time that
    /// doubles with each failure.
    pub fn failed(&mut self, since: Time) {
        let doubled = self.shortest.saturating_mul(1 << self.failures.min(20));
        self.failures = self.failures.saturating_add(1);
        self.wait(doubled.min(self.longest), since);
    }

    /// The peer refused us for a reason that a quick retry does not change. The next wait is the longest.
    pub fn refused(&mut self, now: Time) {
        self.failures = self.failures.saturating_add(1);
        self.wait(self.longest, now);
    }

    /// The peer can be reached: earlier failures no longer count.
    pub fn succeeded(&mut self) {
        self.failures = 0;
        self.deadline = Time(0);
    }

    /// Never shortens a wait: after a refusal, the end of the same connection must not count as another failure.
    fn wait(&mut self, most: Duration, since: Time) {
        let nanos = u64::try_from(most.as_nanos()).unwrap_or(u64::MAX);
        let deadline = since + Duration::from_nanos(self.random.u64(nanos / 2..=nanos));
        self.deadline = self.deadline.max(deadline);
    }
}
