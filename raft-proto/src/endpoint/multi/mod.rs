//! Support for many groups on one server: scheduling their work, limiting concurrent campaigns and snapshots,
//! balancing leadership, and finding the groups that a stalled state machine affects.

pub(super) mod balance;
pub(super) mod campaigns;
pub(super) mod configurations;
pub(super) mod groups;
pub(super) mod snapshot_permits;
pub(super) mod stalls;
pub(super) mod wakeups;
