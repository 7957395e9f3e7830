//! The application's handles to servers, groups and sessions, and the offline tools for data directories.
//!
//! Each call validates its arguments, adds a request to the runtime's queue, and optionally waits for it to complete.

pub(crate) mod backup;
pub(crate) mod backup_driver;
pub(crate) mod conversion;
mod ending;
mod futures;
pub(crate) mod group;
pub(crate) mod history;
mod listener;
mod live_files;
pub(crate) mod offline;
mod offline_disk;
mod placement;
pub(crate) mod restore;
pub(crate) mod server;
pub(crate) mod sessions;
mod waiting;
