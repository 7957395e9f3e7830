//! The names and the bytes of the files in a data directory. docs/reference/disk-format.md has every field.
//!
//! The code here encodes and decodes. It must never know when a file is written, or what to do about a damaged one.

pub(super) mod backup;
pub(super) mod batch;
pub(super) mod header;
pub(super) mod key;
pub(super) mod listing;
pub(super) mod manifest;
pub(super) mod names;
pub(super) mod outline;
pub(super) mod record;
pub(super) mod segment;
pub(super) mod snapshot_file;
pub(super) mod stamps;
pub(super) mod state;
pub(super) mod tombstones;
