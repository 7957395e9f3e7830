//! The protocols by which a loaded group obtains its bootstrap entry, and by which a named server replaces a member
//! that lost its volume (`replacement`).
//!
//! `stages` obtains the entry, using `fixed` for servers with fixed IDs and `named` for named servers. `adoption` lets
//! a new group start from existing data. `abandon` gives up a bootstrap that cannot finish.

pub(super) mod abandon;
pub(super) mod adoption;
pub(super) mod fixed;
pub(super) mod named;
pub(super) mod replacement;
pub(super) mod stages;
