//! Random numbers that are identical on every platform.
//!
//! `fastrand` generates a `usize` differently on 32-bit and 64-bit targets. Because a seed must produce the same run in
//! WebAssembly, this wrapper always generates 64 bits.

use std::ops::{Deref, DerefMut, Range, RangeBounds};
use std::time::Duration;

/// A wrapper around `fastrand::Rng` that overrides the methods that depend on the width of `usize`.
#[derive(Clone, Debug)]
pub(crate) struct Rng(fastrand::Rng);

impl Rng {
    pub(crate) fn with_seed(seed: u64) -> Self {
        Self(fastrand::Rng::with_seed(seed))
    }

    /// Creates a new generator seeded from this one.
    pub(crate) fn fork(&mut self) -> Self {
        Self(self.0.fork())
    }

    /// Returns a random number in `range`, which must have an upper bound.
    pub(crate) fn usize(&mut self, range: impl RangeBounds<usize>) -> usize {
        let [start, end] = [range.start_bound(), range.end_bound()].map(|bound| bound.map(|&number| number as u64));
        usize::try_from(self.0.u64((start, end))).expect("the range must have an upper bound")
    }

    /// Returns a random item, or `None` if there are no items.
    pub(crate) fn choice<I: ExactSizeIterator>(&mut self, mut items: I) -> Option<I::Item> {
        let length = Some(items.len()).filter(|length| *length > 0)?;
        items.nth(self.usize(..length))
    }

    /// Returns a random duration in this range of milliseconds.
    pub(crate) fn millis(&mut self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.0.u64(range))
    }

    /// Returns a random delay of less than twice `mean`, in whole microseconds.
    pub(crate) fn delay(&mut self, mean: Duration) -> Duration {
        Duration::from_micros(self.0.u64(..2 * mean.as_micros() as u64))
    }

    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        for at in 1..items.len() {
            items.swap(at, self.usize(..=at));
        }
    }
}

impl Deref for Rng {
    type Target = fastrand::Rng;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Rng {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
