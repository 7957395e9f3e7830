//! Limits that all groups of a server share: memory for recent entries, the length of the log, and what the state machines
//! have not applied yet.

mod backlog;
mod log_length;
mod memory;

pub(super) use self::backlog::Backlog;
pub(super) use self::log_length::LogLength;
pub(super) use self::memory::Memory;
