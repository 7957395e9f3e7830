//! The state that every server keeps regardless of its role: the "state on all servers" of Figure 2.
//!
//! The other files modify this state through the methods defined here. Every change to the log, term or vote takes
//! effect in memory immediately and is emitted as a disk record ([`Effect::Persist`]).

use std::collections::BTreeSet;
use std::sync::Arc;

use smallvec::SmallVec;

use super::clocks::Clocks;
use super::durability::{Durability, WriteId};
use super::effect::{Effect, Persist};
use super::log::Log;
use super::options::Options;
use super::ticks::NextTick;
use crate::codec::{self, CodecError};
use crate::payload::read_recovery;
use crate::types::{
    Configuration, Entry, EntryKind, HardState, HealthReport, Index, LogTime, Message, NewEntry, Position, Priority,
    ServerId, SnapshotMeta, Term, Time,
};

/// One server's replica of the group.
#[derive(Clone, Debug)]
pub(super) struct Replica {
    pub(super) id: ServerId,
    pub(super) options: Options,
    /// The current term and vote, which may not be durable yet.
    pub(super) hard_state: HardState,
    /// This server votes as if its log reached at least this position (`rejoining.rs`).
    pub(super) floor: Position,
    pub(super) log: Log,
    pub(super) durability: Durability,
    /// The highest index known to be committed. Never decreases.
    pub(super) commit: Index,
    /// The last index delivered to the state machine. Never exceeds `commit` or the durable index.
    pub(super) delivered: Index,
    /// The last index removed from the on-disk log, which a durable snapshot covers. Compacted entries may remain
    /// cached for peers that are slightly behind.
    pub(super) compacted: Index,
    /// The number of times that the log has been truncated.
    pub(super) truncations: u64,
    /// Configurations with their log indexes. The last one is in effect (§6).
    pub(super) configurations: SmallVec<[(Index, Arc<Configuration>); 2]>,
    /// The log time last reported by a leader, paired with the local monotonic time of the report.
    pub(super) group_time: (LogTime, Time),
    /// The term whose leader `group_time` comes from.
    pub(super) group_time_term: Term,
    /// The first term since startup in which a leader reported the log time.
    pub(super) knows_time_since: Option<Term>,
    /// When the group was started on this server.
    pub(super) started_at: Time,
    /// The state machine's next deadline (`ticks.rs`).
    pub(super) next_tick: Option<NextTick>,
    /// Whether an operator has paused the timers on this server.
    pub(super) are_ticks_paused: bool,
    /// An installed snapshot whose record is not durable yet.
    pub(super) pending_restore: Option<(WriteId, SnapshotMeta)>,
    /// Whether this server has capacity for more entries. If not, it does not accept entries from a leader, and remains
    /// leader only if no other voter takes over.
    pub(super) has_capacity: bool,
    /// Whether the disk has stopped making progress. If so, this server leads only if it is the sole voter.
    pub(super) is_disk_stuck: bool,
    /// Whether the log contains an upgrade that cannot be committed because too few voters support it (`upgrade.rs`).
    /// If so, this server does not lead.
    pub(super) is_upgrade_blocked: bool,
    /// Whether the state machine has diverged and is waiting for a snapshot (`apply.rs`). If so, this server remains
    /// leader only if no other voter takes over.
    pub(super) is_suspended: bool,
    /// Whether the group starts from existing data (`first_snapshot.rs`).
    pub(super) has_origin: bool,
    /// This server's health, as last reported by the caller (`fitness.rs`).
    pub(super) health: HealthReport,
    /// The indexes of the entries that are corrupted on disk (`repair.rs`).
    pub(super) damaged: BTreeSet<Index>,
    /// This server's wall clock and the clocks reported by its peers.
    pub(super) clocks: Clocks,
    /// Pending effects, in execution order.
    pub(super) effects: Vec<Effect>,
}

/// Decodes the configuration in an entry. Returns `None` for entry kinds that do not carry one.
///
/// # Errors
///
/// Fails if the entry should contain a configuration but its payload cannot be decoded.
pub fn configuration_in(entry: &Entry) -> Result<Option<Configuration>, CodecError> {
    match entry.kind {
        EntryKind::Configuration | EntryKind::Upgrade => codec::decode(&entry.payload).map(Some),
        EntryKind::Recovery => read_recovery(&entry.payload).map(|it| Some(it.configuration)),
        _ => Ok(None),
    }
}

impl Replica {
    /// Whether the disk has capacity and is not stuck, which a server needs in order to lead.
    pub(super) fn can_write(&self) -> bool {
        self.has_capacity && !self.is_disk_stuck
    }

    /// Sends a message as soon as the current term and vote are durable.
    pub(super) fn send(&mut self, to: ServerId, message: Message) {
        self.send_after(WriteId(0), to, message);
    }

    /// Sends a message once the record at `write_id` is durable.
    pub(super) fn send_after(&mut self, write_id: WriteId, to: ServerId, message: Message) {
        assert!(to != self.id, "a server must not send a message to itself");
        if let Some(message) = self.durability.hold(write_id, to, message) {
            self.effects.push(Effect::Send { to, message });
        }
    }

    /// Persists a new term and vote as one record. The term never decreases, and a server votes at most once per term
    /// (§5.2).
    pub(super) fn set_hard_state(&mut self, term: Term, vote: Option<ServerId>) -> WriteId {
        assert!(term >= self.hard_state.term, "the term must not decrease");
        assert!(term > self.hard_state.term || self.hard_state.vote.is_none(), "at most one vote per term");
        self.hard_state = HardState { term, vote };
        let write_id = self.durability.record_hard_state();
        self.effects.push(Effect::Persist { write_id, record: Persist::HardState(self.hard_state) });
        write_id
    }

    /// Assigns the next log indexes and revisions to new entries.
    pub(super) fn next_entries(&self, log_time: LogTime, entries: Vec<NewEntry>) -> Vec<Entry> {
        let (term, mut last_revision) = (self.hard_state.term, self.log.last_revision());
        let numbered = (self.log.last().index + 1..).zip(entries).map(|(index, entry)| {
            let entry = Entry::numbered(Position { term, index }, log_time, last_revision, entry);
            last_revision = entry.last_revision;
            entry
        });
        numbered.collect()
    }

    /// Appends entries to the log. Any configuration among them takes effect immediately (§6).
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

    /// Removes the entry that conflicts with `first` and all later entries, rolling back any configurations among them
    /// (§6).
    pub(super) fn truncate(&mut self, first: &Entry) {
        let from = first.index;
        assert!(from > self.commit, "a committed entry is never removed");

        self.truncations += 1;
        self.damaged.split_off(&from);
        self.configurations.retain(|(at, _)| *at < from);
        assert!(!self.configurations.is_empty(), "the first configuration is committed from the start");

        let write_id = self.durability.record_truncation(from);
        self.durability.drop_acknowledgements();
        self.effects.push(Effect::Persist { write_id, record: Persist::Truncate { from } });
        self.log.truncate(from, first.revision_before(), first.log_time);
    }

    /// Evicts the oldest entries until the cache fits its budget.
    pub(super) fn evict(&mut self) {
        self.evict_to(self.options.cache_bytes);
    }

    /// Evicts the oldest entries until the cache fits in `budget_bytes`. Entries are kept until they are both committed
    /// and locally durable. An entry that is no longer in the cache or the on-disk log is forgotten, along with its
    /// term.
    pub(super) fn evict_to(&mut self, budget_bytes: usize) {
        let through = self.commit.min(self.durability.durable());
        self.log.evict(through, budget_bytes);
        let base = self.compacted.min(self.log.cache_start() - 1);
        if let Some(term) = self.log.term_at(base).filter(|_| base > self.log.base().index) {
            self.forget(Position { term, index: base });
        }
    }

    /// Forgets the entries up to and including `base`, and any configurations superseded by that point.
    pub(super) fn forget(&mut self, base: Position) {
        self.log.forget(base);
        let in_force = self.configurations.partition_point(|&(at, _)| at <= base.index);
        self.configurations.drain(..in_force.saturating_sub(1));
    }

    /// The current configuration, which is the last one appended (§6).
    pub(super) fn configuration(&self) -> &Arc<Configuration> {
        &self.configurations[self.configurations.len() - 1].1
    }

    /// The configuration in effect at `index`, with the index of its entry.
    pub(super) fn configuration_at(&self, index: Index) -> (Index, &Configuration) {
        let after = self.configurations.partition_point(|&(at, _)| at <= index);
        let (at, configuration) = &self.configurations[after.saturating_sub(1)];
        (*at, configuration)
    }

    /// Whether the current configuration is committed.
    pub(super) fn is_configuration_committed(&self) -> bool {
        self.configurations[self.configurations.len() - 1].0 <= self.commit
    }

    /// A member's priority in elections and leadership transfers. Returns [`Priority::LAST`] for witnesses and
    /// non-members.
    pub(super) fn priority_of(&self, id: ServerId) -> Priority {
        self.configuration()
            .member(id)
            .filter(|member| !member.is_witness)
            .map_or(Priority::LAST, |member| member.priority)
    }
}
