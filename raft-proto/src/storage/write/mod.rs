//! The way of a record to the disk: it is appended, joins a batch, and is written to the active segment or to the next one.
//!
//! The code here decides the order of writes and syncs, and reports what is durable. It reads no file.

pub(super) mod append;
pub(super) mod batches;
pub(super) mod closing;
mod promise;
pub(super) mod retries;
pub(super) mod rotation;
