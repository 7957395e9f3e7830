//! Fault injection: process crashes, power failures, network and disk faults, clock errors, and misbehaving peers.
//!
//! `schedule` and `moments` derive the faults from the seed, and the other modules inject them. A simulated fault
//! affects only what a real one could, and never modifies a server's internal state.

pub(crate) mod attacks;
pub(crate) mod damage;
pub(crate) mod forgery;
pub(crate) mod full_disks;
pub(crate) mod injection;
pub(crate) mod moments;
pub(crate) mod schedule;
pub(crate) mod unknown_peers;
pub(crate) mod wall_clocks;
