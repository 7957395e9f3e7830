//! Coordination: keys, watches, leases and locks.

pub mod client;
pub mod keys;
pub mod leases;
