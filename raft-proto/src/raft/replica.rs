//! What every server has of its group, whatever its role: the "state on all servers" of Figure 2.
//!
//! The rules of the other files change it through the methods here. Each change to the log, the term or the vote goes
//! to memory at once and to the disk as a record ([`Effect::Persist`]).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::clocks::Clocks;
use super::durability::{Durability, WriteId};
use super::effect::{Effect, Persist};
use super::log::Log;
use super::options::Options;
use crate::codec::{self, CodecError};
use crate::types::{
    Configuration, Entry, EntryKind, HardState, Index, LogTime, Message, NewEntry, Position, QuorumRecovery, ServerId,
    SnapshotMeta, Term, Time,
};

/// One server's copy of its group.
#[derive(Clone, Debug)]
pub(super) struct Replica {
    pub(super) id: ServerId,
    pub(super) options: Options,
    /// Term and vote, as they will be on disk once their write id is durable.
    pub(super) hard_state: HardState,
    pub(super) log: Log,
    pub(super) durability: Durability,
    /// The highest index known to be committed. Never goes back.
    pub(super) commit: Index,
    /// The last index that the state machine was given. At most `commit`, and at most what this server's disk has.
    pub(super) delivered: Index,
    /// The last index that the log on disk no longer holds. A durable snapshot covers it. Entries up to it may still be
    /// in memory, for peers that are not far behind.
    pub(super) compacted: Index,
    /// How often entries were removed from the end of the log.
    pub(super) truncations: u64,
    /// Configurations by the index of their entry. The last one is in force (§6).
    pub(super) configurations: Vec<(Index, Arc<Configuration>)>,
    /// The group's time at a moment of this server's clock, as a leader last told it.
    pub(super) group_time: (LogTime, Time),
    /// The first term in which a leader told it, since this server started.
    pub(super) knows_time_since: Option<Term>,
    /// The state at this entry wants a tick at this log time (`ticks.rs`).
    pub(super) next_tick: Option<(Index, LogTime)>,
    /// An installed snapshot whose record is not durable yet.
    pub(super) pending_restore: Option<(WriteId, SnapshotMeta)>,
    /// Whether this server has capacity for entries. If not, it takes none from a leader, and leads only if no other voter
    /// takes over.
    pub(super) has_capacity: bool,
    /// Whether the disk makes no progress. Such a server leads only if there is no other voter.
    pub(super) is_disk_stuck: bool,
    /// Whether the log has a raise that too few voters know to commit it (`upgrade.rs`). Such a server does not lead.
    pub(super) is_raise_blocked: bool,
    /// The entries of the log whose bytes the disk has damaged (`repair.rs`).
    pub(super) damaged: BTreeSet<Index>,
    /// This server's wall clock, and what peers reported of theirs.
    pub(super) clocks: Clocks,
    /// What the caller must do, in order.
    pub(super) effects: Vec<Effect>,
}

/// The configuration that an entry brings, if it is of a kind that does.
///
/// # Errors
/// The entry is of such a kind, but its payload cannot be decoded.
pub fn configuration_in(entry: &Entry) -> Result<Option<Configuration>, CodecError> {
    match entry.kind {
        EntryKind::Configuration | EntryKind::Upgrade => codec::decode(&entry.payload).map(Some),
        EntryKind::Recovery => codec::decode(&entry.payload).map(|it: QuorumRecovery| Some(it.configuration)),
        _ => Ok(None),
    }
}

impl Replica {
    /// Whether this server could lead: its disk has capacity, and is not stuck.
    pub(super) fn can_write(&self) -> bool {
        self.has_capacity && !self.is_disk_stuck
    }

    /// Sends a message that needs only the current term on disk.
    pub(super) fn send(&mut self, to: ServerId, message: Message) {
        self.send_after(WriteId(0), to, message);
    }

    /// Sends a message once the record at `write_id` is durable.
    pub(super) fn send_after(&mut self, write_id: WriteId, to: ServerId, message: Message) {
        assert!(to != self.id, "a server sends no message to itself");
        if let Some(message) = self.durability.hold(write_id, to, message) {
            self.effects.push(Effect::Send { to, message });
        }
    }

    /// Takes a new term and vote, as one record. The term never goes back, and a server votes once in a term (§5.2).
    pub(super) fn set_hard_state(&mut self, term: Term, vote: Option<ServerId>) -> WriteId {
        assert!(term >= self.hard_state.term, "the term never goes back");
        assert!(term > self.hard_state.term || self.hard_state.vote.is_none(), "one vote a term");
        self.hard_state = HardState { term, vote };
        let write_id = self.durability.record_hard_state();
        self.effects.push(Effect::Persist { write_id, record: Persist::HardState(self.hard_state) });
        write_id
    }

    /// Gives new entries the next places in the log, and the next revisions.
    pub(super) fn next_entries(&self, log_time: LogTime, entries: Vec<NewEntry>) -> Vec<Entry> {
        let (term, mut last_revision) = (self.hard_state.term, self.log.last_revision());
        let numbered = (self.log.last().index + 1..).zip(entries).map(|(index, entry)| {
            let entry = Entry::numbered(Position { term, index }, log_time, last_revision, entry);
            last_revision = entry.last_revision;
            entry
        });
        numbered.collect()
    }

    /// Appends entries to the log. A configuration among them is in force from now on (§6).
    pub(super) fn append(&mut self, entries: Vec<Entry>) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        self.log.append(&entries);
        for entry in &entries {
            let configuration = configuration_in(entry).expect("entries are checked when they enter the server");
            self.configurations.extend(configuration.map(|configuration| (entry.index, configuration.into())));
        }
        let write_id = self.durability.record_append(last);
        self.effects.push(Effect::Persist { write_id, record: Persist::Entries(entries) });
        self.evict();
    }

    /// Removes the entry that conflicts with `first` and all after it, and the configurations among them (§6).
    pub(super) fn truncate(&mut self, first: &Entry) {
        let from = first.index;
        assert!(from > self.commit, "a committed entry is never removed");
        self.truncations += 1;
        self.damaged.split_off(&from);
        self.configurations.retain(|&(at, _)| at < from);
        assert!(!self.configurations.is_empty(), "the first configuration is committed from the start");
        let write_id = self.durability.record_truncation(from);
        self.durability.drop_acknowledgements();
        self.effects.push(Effect::Persist { write_id, record: Persist::Truncate { from } });
        self.log.truncate(from, first.revision_before(), first.log_time);
    }

    /// Frees the memory of the oldest entries beyond the budget of the cache.
    pub(super) fn evict(&mut self) {
        self.evict_to(self.options.cache_bytes);
    }

    /// Frees the memory of the oldest entries until the rest fits `budget_bytes`. Entries that are not both committed
    /// and on this server's disk stay. An entry that is neither in memory nor in the log on disk is forgotten, with its
    /// term.
    pub(super) fn evict_to(&mut self, budget_bytes: usize) {
        let through = self.commit.min(self.durability.durable());
        self.log.evict(through, budget_bytes);
        let base = self.compacted.min(self.log.cache_start() - 1);
        if let Some(term) = self.log.term_at(base).filter(|_| base > self.log.base().index) {
            self.forget(Position { term, index: base });
        }
    }

    /// Forgets the entries through `base`, and the configurations among them that are no longer in force there.
    pub(super) fn forget(&mut self, base: Position) {
        self.log.forget(base);
        let in_force = self.configurations.partition_point(|&(at, _)| at <= base.index);
        self.configurations.drain(..in_force.saturating_sub(1));
    }

    /// The configuration in force: the last one appended (§6).
    pub(super) fn configuration(&self) -> &Arc<Configuration> {
        &self.configurations[self.configurations.len() - 1].1
    }

    /// The configuration in force at `index`, and the index of its entry.
    pub(super) fn configuration_at(&self, index: Index) -> (Index, &Configuration) {
        let after = self.configurations.partition_point(|&(at, _)| at <= index);
        let (at, configuration) = &self.configurations[after.saturating_sub(1)];
        (*at, configuration)
    }

    /// Whether the entry of the configuration in force is committed.
    pub(super) fn is_configuration_committed(&self) -> bool {
        self.configurations[self.configurations.len() - 1].0 <= self.commit
    }

    /// The priority of a member in elections and leadership transfers; 0 for a witness, and for a server that is no member.
    pub(super) fn priority_of(&self, id: ServerId) -> u8 {
        self.configuration().member(id).filter(|member| !member.is_witness).map_or(0, |member| member.priority)
    }
}
