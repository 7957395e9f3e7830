//! The requests of the host: which are tried again, until when, and how each ends: applied, not applied, or unknown.
//!
//! Every deadline and every retry of a group is in one table (`table.rs`). A session object is a part of that table
//! (`session.rs`). The I/O layer knows of a request only where its answer goes.

pub(super) mod outcome;
pub(super) mod session;
pub(super) mod table;
