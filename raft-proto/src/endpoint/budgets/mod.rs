//! Limits shared by all groups on a server: the cache of recent entries, the log size and the backlog of unapplied
//! entries.

mod backlog;
mod log_length;
mod memory;

pub(super) use self::backlog::Backlog;
pub(super) use self::log_length::{LogLength, is_overdue};
pub(super) use self::memory::Memory;
