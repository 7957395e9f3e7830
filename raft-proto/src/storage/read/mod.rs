//! Reads entries back from an open log to send them to peers, move them out of an old segment, or detect and repair
//! corruption.

mod damage;
mod damaged_entries;
pub(super) mod entries;
pub(super) mod locations;
pub(super) mod missing_files;
pub(super) mod scrub;
