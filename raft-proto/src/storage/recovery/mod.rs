//! Opens a data directory: replays the log, distinguishes torn writes from corruption (`torn_or_damaged`), and discards
//! the torn writes.
//!
//! Nothing is written until the whole directory has been read and validated. Only `opening` requests writes.

pub(super) mod directory;
mod lost_names;
pub(super) mod opening;
pub(super) mod replay;
pub(super) mod salvage;
pub(super) mod segment_reader;
mod torn_or_damaged;
