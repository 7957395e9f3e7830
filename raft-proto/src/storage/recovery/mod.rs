//! Opens a data directory: replays the log, cuts a torn write, and tells it from damage (`torn_or_damaged`).
//!
//! Nothing is written before the whole directory was read and explained. Only `opening` asks for writes.

pub(super) mod directory;
mod lost_names;
pub(super) mod opening;
pub(super) mod replay;
mod salvage;
mod torn_or_damaged;
