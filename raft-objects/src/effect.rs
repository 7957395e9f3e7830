//! The format of an effect: the writes of one command, timer or migration.
//!
//! Effects are stored in the log, so the order of the variants and fields must not change.

use bincode::Options;
use serde::{Deserialize, Serialize, Serializer};

/// The encoding of effects and snapshots.
pub(crate) fn codec() -> impl Options {
    bincode::DefaultOptions::new()
}

/// Bytes that are encoded as a whole instead of one by one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
pub struct Raw<'a>(pub &'a [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// A change to the state. A table exists exactly as long as it has entries, and its first write determines its kind.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Write<'a> {
    /// Sets a key in a table that keeps insertion order.
    Put { table: &'a str, key: Raw<'a>, value: Raw<'a> },
    /// Sets a key in a sorted table.
    PutSorted { table: &'a str, key: Raw<'a>, value: Raw<'a> },
    /// Removes a key, if it exists.
    Remove { table: &'a str, key: Raw<'a> },
    /// Replaces the values from `start` to `stop` in a list.
    Splice { table: &'a str, start: usize, stop: usize, values: Vec<Raw<'a>> },
    /// Removes all entries.
    Clear { table: &'a str },
    /// Changes nothing, but fails unless the state has this digest.
    Expect { digest: [u8; 32] },
}

/// Whose effect this is. A new format of effects would be a new variant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// The application's. The state takes on the effect's revision and times.
    Application,
    /// The package's own bookkeeping, which the application does not see as a command.
    Package,
}

pub(crate) type Effect<'a> = (Origin, Vec<Write<'a>>);

/// Encodes an [`Effect`] one write at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recorder {
    count: usize,
    writes: Vec<u8>,
}

impl Recorder {
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(crate) fn add(&mut self, write: &Write<'_>) {
        codec().serialize_into(&mut self.writes, write).expect("a write can be encoded");
        self.count += 1;
    }

    pub(crate) fn encode(&self, origin: Origin) -> Vec<u8> {
        let header = codec().serialize(&(origin, self.count)).expect("a header can be encoded");
        [&header[..], &self.writes].concat()
    }

    pub(crate) fn clear(&mut self) {
        self.count = 0;
        self.writes.clear();
    }
}

impl<'a> Write<'a> {
    /// Returns the writes of an effect.
    ///
    /// # Errors
    /// Fails if the bytes are not an effect.
    pub fn all_in(effect: &'a [u8]) -> Result<Vec<Self>, crate::Error> {
        Ok(codec().deserialize::<Effect<'a>>(effect)?.1)
    }
}
