//! The tables of one object, and how effects change them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use bincode::Options;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::Error;
use crate::effect::{Effect, Origin, Write, codec};
use crate::entry::Entry;
use crate::lease::{self, Ages, LEASES};
use crate::table::{Kind, Table};

/// The sorted tables of what is due in log time and in wall time. Each key starts with a big-endian time.
const AGENDAS: [&[&str]; 2] = [&[".due.log", lease::AGENDA], &[".due.wall"]];

/// The revision and the times of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs, reason = "as in the engine's `Command`")]
pub struct Stamp {
    pub revision: u64,
    pub log_time: u64,
    pub wall_time: u64,
}

/// A change to a table. A list does not report its entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The name of the table.
    pub table: String,
    /// The entry that was replaced or removed.
    pub old: Option<Entry>,
    /// The entry that was written.
    pub new: Option<Entry>,
}

/// Collects the changes to some tables.
#[derive(Debug)]
pub struct Observer<'a> {
    /// The tables of interest, or `None` for all.
    tables: Option<&'a BTreeSet<String>>,
    /// The changes so far, in order.
    pub changes: Vec<Change>,
}

impl<'a> Observer<'a> {
    /// Returns an observer of the given tables, or of all if `tables` is `None`.
    pub fn of(tables: Option<&'a BTreeSet<String>>) -> Self {
        Self { tables, changes: Vec::new() }
    }

    pub(crate) fn of_nothing() -> Self {
        static NOTHING: BTreeSet<String> = BTreeSet::new();
        Self::of(Some(&NOTHING))
    }

    fn is_interested(&self, table: &str) -> bool {
        self.tables.is_none_or(|tables| tables.contains(table))
    }

    fn note(&mut self, table: &str, old: Option<&Entry>, new: Option<&Entry>) {
        if self.is_interested(table) {
            self.changes.push(Change { table: table.into(), old: old.cloned(), new: new.cloned() });
        }
    }

    /// Notes the differences between two versions of a table, at a cost that depends on how much memory they share.
    pub fn compare(&mut self, table: &str, old: Option<&Table>, new: Option<&Table>) {
        if !self.is_interested(table) {
            return;
        }
        if old.into_iter().chain(new).any(|table| table.kind() == Kind::List) {
            self.note(table, None, None);
        }

        for (old, new) in Table::changes(old, new) {
            self.note(table, old, new);
        }
    }
}

/// The state of a replicated object. Cloning it takes constant time.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// Of the application's last command that succeeded.
    pub stamp: Stamp,
    /// None of these is empty.
    pub(crate) tables: Arc<BTreeMap<Arc<str>, Table>>,
    pub(crate) ages: Ages,
}

impl State {
    /// Returns a table, unless it is empty.
    pub fn table(&self, name: &str) -> Option<&Table> {
        self.tables.get(name)
    }

    /// Returns a state with only one table, which does not keep the memory of the others alive.
    #[must_use]
    pub fn only(&self, name: &str) -> Self {
        let table = self.tables.get_key_value(name).map(|(name, table)| (name.clone(), table.clone()));
        Self { stamp: self.stamp, tables: Arc::new(table.into_iter().collect()), ages: self.ages.clone() }
    }

    /// Applies an effect.
    ///
    /// # Errors
    /// Fails if the effect was not computed from this state. Some of its writes may then have been applied.
    pub fn apply(
        &mut self,
        effect: &[u8],
        stamp: Stamp,
        now: Instant,
        observer: &mut Observer<'_>,
    ) -> Result<(), Error> {
        let (origin, writes): Effect<'_> = codec().deserialize(effect)?;
        for write in &writes {
            self.write(write, now, observer)?;
        }
        if origin == Origin::Application {
            self.stamp = stamp;
        }
        Ok(())
    }

    /// Replaces the whole state.
    pub fn replace(&mut self, new: Self, observer: &mut Observer<'_>) {
        for name in BTreeSet::from_iter(self.tables.keys().chain(new.tables.keys())) {
            observer.compare(name, self.table(name), new.table(name));
        }
        *self = new;
    }

    /// Performs one write, or fails without changing anything.
    pub(crate) fn write(&mut self, write: &Write<'_>, now: Instant, observer: &mut Observer<'_>) -> Result<(), Error> {
        match *write {
            Write::Put { table, key, value } => {
                let new = Entry::new(key.0, value.0);
                let old = self.edit(table, Kind::Map, |map| map.put(new.clone()))?;
                if table == LEASES {
                    self.ages.written(&new, now);
                }
                observer.note(table, old.as_ref(), Some(&new));
            }
            Write::PutSorted { table, key, value } => {
                let new = Entry::new(key.0, value.0);
                let old = self.edit(table, Kind::Sorted, |sorted| sorted.put(new.clone()))?;
                observer.note(table, old.as_ref(), Some(&new));
            }
            Write::Remove { table, key } => {
                if let Some(kind) = self.table(table).map(Table::kind)
                    && let Some(old) = self.edit(table, kind, |table| table.remove(key.0))?
                {
                    if table == LEASES {
                        self.ages.removed(&old);
                    }
                    observer.note(table, Some(&old), None);
                }
            }
            Write::Splice { table, start, stop, ref values } => {
                if start > stop || stop > self.table(table).map_or(0, Table::count) {
                    return Err(Error::Misfit(table.into()));
                }
                self.edit(table, Kind::List, |list| list.splice(start..stop, values.iter().map(|raw| raw.0)))?;
                observer.note(table, None, None);
            }
            Write::Clear { table } => {
                let old = Arc::make_mut(&mut self.tables).remove(table);
                observer.compare(table, old.as_ref(), None);
            }
            Write::Expect { digest } if digest == self.digest() => {}
            Write::Expect { .. } => return Err(Error::Unexpected),
        }
        Ok(())
    }

    fn edit<R>(&mut self, name: &str, kind: Kind, edit: impl FnOnce(&mut Table) -> R) -> Result<R, Error> {
        let tables = Arc::make_mut(&mut self.tables);
        let table = match tables.get_mut(name) {
            Some(table) if table.kind() == kind => table,
            Some(_) => return Err(Error::Misfit(name.into())),
            None => tables.entry(name.into()).or_insert(Table::new(kind, Vec::new())),
        };

        let result = edit(table);
        if table.count() == 0 {
            tables.remove(name);
        }
        Ok(result)
    }

    /// Returns a digest of all entries, but not of their order, in time proportional to the number of tables.
    ///
    /// Digests are recorded in the log, so this calculation is part of the log format.
    pub fn digest(&self) -> [u8; 32] {
        let tables = Vec::from_iter(self.tables.iter().map(|(name, it)| (name, it.kind(), it.count(), it.sum)));
        Sha256::digest(codec().serialize(&tables).expect("a summary can be encoded")).into()
    }

    /// Returns the earliest log time and the earliest wall time at which something is due.
    pub fn deadline(&self) -> [Option<u64>; 2] {
        let first_of = |agenda: &&str| {
            let first = self.table(agenda)?.range(0..1).next()?;
            first.key().first_chunk().copied().map(u64::from_be_bytes)
        };
        AGENDAS.map(|agendas| agendas.iter().filter_map(first_of).min())
    }
}
