//! Disks that are full, slow or damaged, and the snapshots on them.

mod backlog;
mod files;
mod full_disk;
pub(super) mod offline;
mod opening;
mod repair;
mod snapshots;
mod stalls;
mod torture;
