//! The requests of the host: which are tried again, until when, and how each ends: applied, not applied, or unknown.

pub(super) mod outcome;
pub(super) mod retries;
