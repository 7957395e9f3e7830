//! Queues keep their memory from one iteration to the next. What a burst has added beyond the usual, they give back.

use std::collections::VecDeque;

/// What an empty queue keeps at most, in bytes.
const KEPT_BYTES: usize = 256 << 10;

/// A queue that is used again and again.
pub trait Trim {
    /// If it is empty, frees the memory that only a burst needs.
    fn trim(&mut self);
}

impl<T> Trim for Vec<T> {
    fn trim(&mut self) {
        if self.is_empty() {
            self.shrink_to(KEPT_BYTES / size_of::<T>());
        }
    }
}

impl<T> Trim for VecDeque<T> {
    fn trim(&mut self) {
        if self.is_empty() {
            self.shrink_to(KEPT_BYTES / size_of::<T>());
        }
    }
}
