//! A copy of one server's log, updated from the server's observed state after each step.

use std::sync::Arc;

use raft_proto::endpoint::Observed;
use raft_proto::types::{Configuration, FIRST_INDEX, Index, Term};

use super::super::violation::Checked;
use super::record::Record;
use super::{EntryId, Seen, broken};

/// The entries after a snapshot.
#[derive(Clone, Debug, Default)]
struct Log {
    /// The index and term just before the first entry.
    base: (Index, Term),
    entries: Vec<EntryId>,
    durable: Index,
}

impl Log {
    fn entry(&self, index: Index) -> Option<EntryId> {
        let at = index.checked_sub(self.base.0 + 1)?;
        self.entries.get(usize::try_from(at).ok()?).copied()
    }

    fn last(&self) -> Index {
        self.base.0 + self.entries.len() as u64
    }

    /// Whether this entry is on disk. Entries covered by a snapshot are committed, and therefore identical on all
    /// servers.
    fn holds(&self, index: Index, id: EntryId) -> bool {
        index <= self.durable && (index <= self.base.0 || self.entry(index) == Some(id))
    }
}

/// One server's log as observed in its current process. The previous process's log is also kept until the current
/// process is ready.
#[derive(Clone, Debug, Default)]
pub(super) struct Copy {
    /// The last observed state of the current process.
    pub(super) view: Option<Observed>,
    /// The bootstrap entry, once synced.
    pub(super) bootstrap_entry: Option<EntryId>,
    /// The directory was wiped after the server could have voted, so the server must never participate again.
    pub(super) is_out: bool,
    /// The group was recovered without this server.
    pub(super) is_of_old_group: bool,
    /// The index of the active configuration.
    pub(super) configuration_index: Index,
    /// Whether the active configuration is joint.
    pub(super) is_joint: bool,
    /// If the server was the leader when it was last observed, its term and its active configuration.
    pub(super) leadership: Option<(Term, Arc<Configuration>)>,
    /// The last entry delivered to the application in the current process.
    pub(super) handed: Index,
    /// The last entry that the application's durable state included at startup.
    pub(super) held: Index,
    /// The highest term that the server has ever sent as its current term.
    pub(super) sent_term: Term,
    /// Whether the data that the current process found on disk is durable. Until it is, a power failure can lose some
    /// of it.
    pub(super) is_ready: bool,
    log: Log,
    /// The log of the previous process, kept until the current process is ready.
    earlier: Option<Log>,
    /// The log that a snapshot replaced. It remains on disk until that snapshot is durable.
    replaced: Option<Log>,
    /// The current process is ready, but its log has not yet been compared with `earlier`.
    is_unproven: bool,
}

impl Copy {
    /// Records the start of a new process.
    pub(super) fn open(&mut self) {
        let log = std::mem::take(&mut self.log);
        // If a process died before it was observed, keep the log of its predecessor.
        if self.earlier.is_none() {
            self.earlier = Some(log);
        }
        self.view = None;
        self.configuration_index = 0;
        self.is_joint = false;
        self.leadership = None;
        self.handed = 0;
        self.held = 0;
        self.is_ready = false;
        self.is_unproven = false;
    }

    /// Records that the data directory was wiped.
    pub(super) fn wipe(&mut self, is_out: bool) {
        self.is_out |= is_out;
        self.bootstrap_entry = None;
        self.sent_term = 0;
        let log = std::mem::take(&mut self.log);
        // The entries that the server held while it participated still count, because they counted toward quorums then.
        self.earlier = self.is_out.then(|| self.earlier.take().unwrap_or(log));
    }

    /// Records that a group recovery discarded the entries after `index`.
    pub(super) fn keep_through(&mut self, index: Index) {
        for log in self.earlier.iter_mut().chain([&mut self.log]) {
            log.durable = log.durable.min(index);
        }
    }

    /// Records that the data the process found on disk is now durable.
    pub(super) fn ready(&mut self, server: usize) -> Checked {
        self.is_ready = true;
        self.is_unproven = true;
        self.check_recovered(server)
    }

    /// Checks that the restart preserved every entry that was durable in the previous process, and every term it sent.
    pub(super) fn check_recovered(&mut self, server: usize) -> Checked {
        let Some(view) = self.view.filter(|_| self.is_unproven && !self.is_out) else { return Ok(()) };
        self.is_unproven = false;
        let Some(earlier) = self.earlier.take() else { return Ok(()) };

        if view.term < self.sent_term {
            return broken(
                "a term that was sent survives a restart",
                format!("server {server} sent term {} but restarted in term {}", self.sent_term, view.term),
            );
        }

        if view.truncations > 0 {
            // A leader replaced uncommitted entries in the same iteration in which the group started.
            return Ok(());
        }

        if view.last.index < earlier.durable.min(earlier.last()) {
            return broken(
                "durable data survives a restart",
                format!("server {server} had {} on disk but restarted with {:?}", earlier.durable, view.last),
            );
        }
        for index in self.log.base.0.max(earlier.base.0) + 1..=earlier.durable.min(earlier.last()) {
            if self.entry(index) != earlier.entry(index) {
                return broken(
                    "durable data survives a restart",
                    format!("server {server} at {index}: {:?} became {:?}", earlier.entry(index), self.entry(index)),
                );
            }
        }
        Ok(())
    }

    /// Brings the copy up to date with the server's log. Returns the indexes of the new entries.
    pub(super) fn update(
        &mut self,
        server: usize,
        view: &Observed,
        entry: &dyn Fn(Index) -> Option<Seen>,
        record: &Record,
    ) -> Checked<std::ops::RangeInclusive<Index>> {
        let before = self.view.replace(*view);
        let is_rewritten = before.is_none_or(|before| before.truncations != view.truncations);
        let log = &mut self.log;
        let was_last = if is_rewritten { 0 } else { log.last() };

        if view.durable < view.base.index {
            self.replaced.get_or_insert_with(|| log.clone());
        } else if self.is_ready {
            self.replaced = None;
        }

        if is_rewritten || view.base.index >= log.last() {
            log.base = (view.base.index, view.base.term);
            log.entries.clear();
        } else if view.base.index > log.base.0 {
            let gone = usize::try_from(view.base.index - log.base.0).unwrap_or(usize::MAX);
            log.entries.drain(..gone.min(log.entries.len()));
            log.base = (view.base.index, view.base.term);
        }
        if view.last.index < log.last() {
            return broken("a log is shortened only by truncation", format!("server {server}: {before:?} to {view:?}"));
        }

        let first = log.last() + 1;
        for index in first..=view.last.index {
            let Some((term, rest)) = entry(index) else {
                return broken("a log has no holes", format!("server {server} has no entry {index}: {view:?}"));
            };
            // An entry that is no longer in memory was recorded when it was appended, either here or on its leader.
            let known = match rest {
                Some(entry) => Some(EntryId { term, entry }),
                // A single iteration may append the bootstrap entry followed by more entries than the cache holds. In
                // that case, it is the bootstrap entry that the group chose.
                None if index == FIRST_INDEX => {
                    self.bootstrap_entry.or(record.committed(FIRST_INDEX)).filter(|first| first.term == term)
                }
                None => record.known(index, term),
            };
            let Some(id) = known else {
                return broken(
                    "a log contains only entries that were appended",
                    format!("server {server} has an entry {index} of term {term}"),
                );
            };
            log.entries.push(id);
        }

        log.durable = view.durable;
        let end = log.entries.last().map_or(log.base.1, |last| last.term);
        if end != view.last.term || view.durable > view.last.index {
            return broken(
                "a log ends at its reported position",
                format!("server {server} ends in term {end}: {view:?}"),
            );
        }
        Ok(first.max(was_last + 1)..=view.last.index)
    }

    /// The term at an index of the log, or just before it.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.log.base.0 { Some(self.log.base.1) } else { self.log.entry(index).map(|id| id.term) }
    }

    /// The entry at an index.
    pub(super) fn entry(&self, index: Index) -> Option<EntryId> {
        self.log.entry(index).or(self.bootstrap_entry.filter(|_| index == FIRST_INDEX))
    }

    /// Whether this entry is on the server's disk, in either its current log or the log it is recovering.
    pub(super) fn holds(&self, index: Index, id: EntryId) -> bool {
        (self.is_ready && self.log.holds(index, id))
            || self.earlier.iter().chain(&self.replaced).any(|earlier| earlier.holds(index, id))
    }
}
