//! What the records in a data directory mean for each group.
//!
//! `storage` returns a group as entries and records. This module decodes them once, for both a starting server and the
//! offline tools, and decides whether the group can run on this directory ([`Standing`]).

mod bootstrap_entry;
mod group;
mod omissions;
mod standing;

pub(crate) use self::bootstrap_entry::{BootstrapEntry, digest_of, lineage_of};
pub(crate) use self::group::{Decoded, StoredGroup};
pub(crate) use self::omissions::Omissions;
pub use self::standing::Standing;
