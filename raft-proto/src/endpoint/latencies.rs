//! The latencies of the most recent operations of one kind, from which a member judges its own speed.

use std::time::Duration;

use crate::types::Time;

/// The number of samples that are kept. The window is short, so that a change is noticed within a few operations.
const SAMPLES: usize = 6;

/// The latest samples, newest first.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latencies {
    samples_ms: [u32; SAMPLES],
    /// When the last slow operation completed.
    last_slow_at: Time,
}

impl Latencies {
    /// Records an operation that completed at `now`. It is slow if it took at least `threshold`.
    pub(super) fn add(&mut self, now: Time, latency: Duration, threshold: Duration) {
        self.samples_ms.copy_within(..SAMPLES - 1, 1);
        self.samples_ms[0] = milliseconds(latency);
        if latency >= threshold {
            self.last_slow_at = now;
        }
    }

    /// Records the first operation as if all earlier ones had taken as long, so that a disk that was slow before a
    /// restart is suspected without waiting for more writes.
    pub(super) fn begin_with(&mut self, latency: Duration) {
        self.samples_ms = [milliseconds(latency); SAMPLES];
    }

    /// Whether at least half of the latest operations were slow. An isolated outlier therefore does not count, however
    /// long it took.
    pub(super) fn are_slow(&self, threshold: Duration) -> bool {
        let threshold_ms = milliseconds(threshold);
        2 * self.samples_ms.iter().filter(|&&sample| sample >= threshold_ms).count() >= SAMPLES
    }

    /// Whether a slow operation has completed at or after `time`.
    pub(super) fn was_slow_since(&self, time: Time) -> bool {
        self.last_slow_at >= time
    }

    pub(super) fn mean_ms(&self) -> u32 {
        (self.samples_ms.iter().copied().map(u64::from).sum::<u64>() / SAMPLES as u64) as u32
    }
}

/// Converts a duration to whole milliseconds, saturating at the maximum.
pub(super) fn milliseconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
