//! The snapshot format: [`MAGIC`], followed by parts that are each prefixed with their length.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Instant;

use bincode::Options;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::effect::{Raw, codec};
use crate::entry::Entry;
use crate::lease::{Ages, LEASES};
use crate::state::{Stamp, State};
use crate::table::{Kind, Table};

/// The first bytes of a snapshot.
pub const MAGIC: [u8; 8] = *b"raftobj3";

/// A part ends with the entry that reaches this size.
const PART_BYTES: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
enum Part<'a> {
    /// The next keys and values of a table.
    Entries { table: &'a str, kind: Kind, entries: Vec<(Raw<'a>, Raw<'a>)> },
    /// The last part.
    End(Stamp),
}

/// Produces the snapshot of a state, one part at a time.
#[derive(Debug)]
pub struct Snapshot {
    state: State,
    /// The table and the index of the next entry, or `None` after the last part.
    next: Option<(Bound<Arc<str>>, usize)>,
    part: Cursor<Vec<u8>>,
}

impl Snapshot {
    /// Starts a snapshot, in constant time.
    pub fn new(state: State) -> Self {
        Self { state, next: Some((Bound::Unbounded, 0)), part: Cursor::new(MAGIC.to_vec()) }
    }

    fn next_part(&mut self) -> Option<Part<'_>> {
        let (from, start) = self.next.take()?;
        let Some((name, table)) = self.state.tables.range((from, Bound::Unbounded)).next() else {
            return Some(Part::End(self.state.stamp));
        };

        let (mut entries, mut bytes) = (Vec::new(), 0);
        for entry in table.range(start..table.count()) {
            entries.push((Raw(entry.key()), Raw(entry.value())));
            bytes += entry.key().len() + entry.value().len() + 2;
            if bytes >= PART_BYTES {
                break;
            }
        }

        let (stop, name_bound) = (start + entries.len(), name.clone());
        let is_complete = stop == table.count();
        self.next =
            Some(if is_complete { (Bound::Excluded(name_bound), 0) } else { (Bound::Included(name_bound), stop) });
        Some(Part::Entries { table: name, kind: table.kind(), entries })
    }
}

impl Read for Snapshot {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.position() == self.part.get_ref().len() as u64
            && let Some(part) = self.next_part()
        {
            let encoded = codec().serialize(&part).and_then(|part| codec().serialize(&Raw(&part)));
            self.part = Cursor::new(encoded.map_err(io::Error::other)?);
        }
        self.part.read(buffer)
    }
}

impl State {
    /// Reads a snapshot, whose [`MAGIC`] the caller has consumed.
    ///
    /// # Errors
    /// Fails if the snapshot is incomplete or cannot be read.
    pub fn restore(mut snapshot: impl Read, now: Instant) -> Result<Self, Error> {
        // Each part has its own vector, so that the tables can reuse their memory.
        let mut tables = BTreeMap::<Arc<str>, (Kind, Vec<Vec<Entry>>)>::new();
        let mut bytes = Vec::new();
        let stamp = loop {
            let length: u64 = codec().deserialize_from(&mut snapshot)?;
            bytes.clear();
            snapshot.by_ref().take(length).read_to_end(&mut bytes).map_err(bincode::Error::from)?;

            match codec().deserialize(&bytes)? {
                Part::Entries { table, kind, entries } => {
                    let (_, so_far) = tables.entry(table.into()).or_insert((kind, Vec::new()));
                    so_far.push(Entry::many(entries.iter().map(|(key, value)| (key.0, value.0))));
                }
                Part::End(stamp) => break stamp,
            }
        };

        let tables =
            tables.into_iter().map(|(name, (kind, parts))| (name, Table::new(kind, parts.into_iter().flatten())));
        let tables = BTreeMap::from_iter(tables);
        Ok(Self { stamp, ages: Ages::restored(tables.get(LEASES), now), tables: Arc::new(tables) })
    }
}
