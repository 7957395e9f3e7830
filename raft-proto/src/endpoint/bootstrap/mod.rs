//! How a group comes to be at this server: it is bootstrapped, joined or restarted, or this server replaces a member whose volume
//! is lost (`replacement`).
//!
//! `start` takes the host's call. `stages` leads to the bootstrap entry: by `fixed` if the servers have fixed ids, by `named` if
//! they have names.

pub(super) mod bootstrap_entry;
pub(super) mod fixed;
pub(super) mod named;
pub(super) mod replacement;
pub(super) mod stages;
pub(super) mod start;
mod witness;
