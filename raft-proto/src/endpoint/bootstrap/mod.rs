//! Brings up a group on this server by bootstrapping, joining or restarting it, or by replacing a member that lost its
//! volume (`replacement`).
//!
//! `start` handles the application's request. `stages` obtains the bootstrap entry, using `fixed` for servers with
//! fixed IDs and `named` for named servers. `adoption` lets a new group start from existing data. `abandon` gives up a
//! bootstrap that cannot finish. `creation` keeps empty servers from creating a cluster by accident.

pub(super) mod abandon;
pub(super) mod adoption;
pub(super) mod bootstrap_entry;
pub(super) mod creation;
pub(super) mod fixed;
pub(super) mod named;
pub(super) mod replacement;
pub(super) mod stages;
pub(super) mod start;
mod witness;
