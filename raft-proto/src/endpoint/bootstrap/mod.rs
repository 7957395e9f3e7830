//! How a group comes to be at this server: it is formed, joined or restarted, or this server replaces a member whose volume
//! is lost (`replacement`).
//!
//! `start` takes the host's call. `stages` leads to entry 1: by `forming` if the servers have fixed ids, by `founding` if they
//! have names.

pub(super) mod entry_one;
pub(super) mod forming;
pub(super) mod founding;
pub(super) mod replacement;
pub(super) mod stages;
pub(super) mod start;
