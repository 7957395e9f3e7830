//! Random numbers that are the same on every machine.
//!
//! `fastrand` draws a `usize` in another way on 32 bits than on 64. A seed must take the same course in WebAssembly, so
//! this draws 64 bits everywhere.

use std::ops::{Deref, DerefMut, RangeBounds};
use std::time::Duration;

/// A `fastrand::Rng`, in which the methods that depend on the width of `usize` are replaced.
#[derive(Clone, Debug)]
pub(crate) struct Rng(fastrand::Rng);

impl Rng {
    pub(crate) fn with_seed(seed: u64) -> Self {
        Self(fastrand::Rng::with_seed(seed))
    }

    /// Another stream, which this one decides.
    pub(crate) fn fork(&mut self) -> Self {
        Self(self.0.fork())
    }

    /// A number in a range that has an end.
    pub(crate) fn usize(&mut self, range: impl RangeBounds<usize>) -> usize {
        let [start, end] = [range.start_bound(), range.end_bound()].map(|bound| bound.map(|&number| number as u64));
        usize::try_from(self.0.u64((start, end))).expect("the range has an end")
    }

    /// One of the items, if there are any.
    pub(crate) fn choice<I: ExactSizeIterator>(&mut self, mut items: I) -> Option<I::Item> {
        let length = Some(items.len()).filter(|length| *length > 0)?;
        items.nth(self.usize(..length))
    }

    /// Whole microseconds below twice the mean.
    pub(crate) fn delay(&mut self, mean: Duration) -> Duration {
        Duration::from_micros(self.0.u64(..2 * mean.as_micros() as u64))
    }

    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        (1..items.len()).for_each(|at| items.swap(at, self.usize(..=at)));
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
