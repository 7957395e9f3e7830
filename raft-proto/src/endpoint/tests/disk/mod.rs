//! Tests for full, slow and corrupt disks, and for snapshots.

mod backlog;
mod files;
mod full_disk;
mod history;
mod missing_files;
pub(super) mod offline;
mod opening;
mod repair;
mod retention;
mod snapshots;
mod stalls;
mod torture;
