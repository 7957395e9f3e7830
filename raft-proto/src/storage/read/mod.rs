//! Reads entries back from an open log: for peers, to copy them out of an old segment, and to find and repair damage.

mod damage;
mod damaged_entries;
pub(super) mod entries;
pub(super) mod locations;
pub(super) mod scrub;
