//! Support for many groups on one server: scheduling their work, limiting concurrent campaigns and snapshots, and
//! balancing leadership.

pub(super) mod balance;
pub(super) mod campaigns;
pub(super) mod groups;
pub(super) mod snapshot_permits;
