//! The state of Python's replicated objects: named tables of bytes, which this crate never interprets.
//!
//! The leader runs a command on a [`Draft`], which records its writes as an effect. Every replica passes that effect to
//! [`State::apply`]. Cloning a [`State`] takes constant time, and the clone is unaffected by later writes, so drafts,
//! readers and snapshots never hold up each other. docs/internals/replicated-objects.md has the design and the formats.
//!
//! | Module | Contents |
//! |---|---|
//! | `tree` | The copy-on-write sequence from which all tables are built |
//! | `entry`, `map`, `table` | A key with its value, and the three kinds of tables |
//! | `state` | All tables, their digest and their deadline |
//! | `effect`, `draft` | Writes, and how the leader collects them |
//! | `lease` | The leases of locks and claims |
//! | `snapshot` | The snapshot format |

mod draft;
mod effect;
mod entry;
mod lease;
mod map;
mod snapshot;
mod state;
mod table;
#[cfg(test)]
mod tests;
mod tree;

pub use draft::Draft;
pub use effect::{Raw, Write};
pub use entry::Entry;
pub use lease::{Lease, Renewal};
pub use snapshot::{MAGIC, Snapshot};
pub use state::{Change, Observer, Stamp, State};
pub use table::Table;

/// An effect or a snapshot that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The bytes are not in this release's format, or cannot be read.
    #[error("cannot decode the data of a replicated object: {0}")]
    Malformed(#[from] bincode::Error),
    /// A write does not fit the kind or the length of its table.
    #[error("a write does not fit the field {0:?}")]
    Misfit(String),
    /// The state is not the one that a [`Write::Expect`] requires.
    #[error(
        "this member imported the data of 1.0.0-rc.2 with a different result than the leader. Start it with the same \
         release of the application as the leader, or replace it with a new server"
    )]
    Unexpected,
}
