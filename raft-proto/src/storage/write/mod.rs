//! The write path: a record is appended, added to a batch, and written to the active segment or the next one.
//!
//! This module orders writes and syncs, and reports what is durable. It never reads files.

pub(super) mod append;
pub(super) mod batches;
pub(super) mod closing;
mod promise;
pub(super) mod retries;
mod room;
pub(super) mod rotation;
