//! Snapshots (§7): log compaction, sending a snapshot from the leader, and installing it on a follower.

use std::sync::Arc;

use super::progress::Progress;
use super::replica::Replica;
use super::{Effect, Leader, Persist, Raft};
use crate::types::{Index, Position, ServerId, SnapshotMeta, Term, Time};

/// The number of election timeouts without progress in a snapshot transfer after which the leader probes the peer
/// again.
pub const SNAPSHOT_STALL_TIMEOUTS: u32 = 10;

/// The request number of a snapshot sent to repair a log, whose sender need not be the leader. Leaders number their own
/// requests from 1.
pub const FOR_REPAIR: u64 = 0;

/// A follower's response to a snapshot offer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Offer {
    /// This server needs the snapshot, so the caller should receive it.
    Wanted,
    /// The caller should decline the snapshot, because its entries are already committed on this server, another
    /// snapshot is being installed, or the sender is no longer the leader.
    Stale,
}

// ---- compaction ----

impl Raft {
    /// Reports that a durable snapshot covers every entry up to `index`, and that the on-disk log now starts after it.
    /// Cached entries are kept while the cache has room, because slightly lagging peers still need them.
    pub fn compact(&mut self, index: Index) {
        let replica = &mut self.replica;
        assert!(index <= replica.delivered, "a snapshot must only cover entries delivered to the state machine");
        replica.compacted = replica.compacted.max(index);

        // A new member may no longer support commands from an older version, so it must get the snapshot instead.
        if let Some(upgrade) = replica.upgraded_at(replica.compacted) {
            replica.log.evict(upgrade.min(replica.durability.durable()), 0);
        }
        replica.evict();
    }

    /// The last entry that a snapshot could include now. A witness gets its snapshots from the leader.
    pub fn snapshot_limit(&self) -> Index {
        if self.is_witness() { self.replica.commit } else { self.replica.delivered }
    }

    /// The total size of the cached entries that the state machine or an up-to-date peer will need soon.
    pub fn needed_cache_bytes(&self) -> usize {
        let peers = self.leadership().into_iter().flat_map(|leader| leader.peers.values());
        let unsent = peers.filter(|peer| peer.is_replicating()).map(|peer| peer.next);
        self.replica.log.cost_bytes(unsent.fold(self.replica.delivered + 1, Index::min), self.last().index)
    }

    /// Shrinks the cache to `max_bytes` once, without changing its budget. Entries that are not yet both committed and
    /// locally durable are always kept.
    pub fn shrink_cache(&mut self, max_bytes: usize) {
        let replica = &mut self.replica;
        replica.evict_to(max_bytes.min(replica.options.cache_bytes));
        replica.log.release();
    }
}

// ---- leader side ----

impl Leader {
    /// Sends a snapshot to a peer that needs entries this server no longer has.
    pub(super) fn send_snapshot(&mut self, replica: &mut Replica, now: Time, to: ServerId) {
        let Some(peer) = self.peers.get_mut(&to) else { return };
        peer.enter_snapshot(now + replica.options.election_timeout * SNAPSHOT_STALL_TIMEOUTS, self.last_request);
        self.last_request += 1;
        replica.effects.push(Effect::SendSnapshot { to, number: self.last_request });
    }
}

impl Raft {
    /// Whether this server is the leader and `to` still needs the snapshot being sent to it.
    pub fn is_sending_snapshot(&self, to: ServerId) -> bool {
        self.peer(to).is_some_and(Progress::is_receiving_snapshot)
    }

    /// Reports that another snapshot chunk was sent to `to`.
    pub fn snapshot_progressed(&mut self, now: Time, to: ServerId) {
        let Some((leader, replica)) = self.leading() else { return };
        if let Some(peer) = leader.peers.get_mut(&to) {
            peer.heard_at = now;
            peer.extend_snapshot(now + replica.options.election_timeout * SNAPSHOT_STALL_TIMEOUTS);
        }
    }

    /// Reports that the snapshot transfer to `to` has completed or failed. The peer is probed again unless it
    /// acknowledges the snapshot within a heartbeat interval.
    pub fn snapshot_ended(&mut self, now: Time, to: ServerId) {
        let Some((leader, replica)) = self.leading() else { return };
        if let Some(peer) = leader.peers.get_mut(&to) {
            peer.end_snapshot(now + replica.options.heartbeat_interval);
        }
    }

    /// The last index of each responsive peer that is catching up from the on-disk log. Compaction should retain the
    /// entries after these indexes.
    pub fn last_indexes_of_slow_peers(&self, now: Time) -> impl Iterator<Item = Index> + '_ {
        let peers = self.leadership().into_iter().flat_map(|leader| leader.peers.values());
        let answers = move |peer: &&Progress| now.since(peer.heard_at) < self.replica.options.election_timeout;
        let reached = |peer: &Progress| if peer.matched > 0 { peer.matched } else { peer.next - 1 };
        let reached = peers.filter(|peer| peer.is_receiving_entries()).filter(answers).map(reached);
        reached.filter(|&index| index + 1 < self.replica.log.cache_start())
    }
}

// ---- follower side ----

impl Raft {
    /// Decides whether to accept a snapshot that ends at `position`, offered by the leader of `term`.
    ///
    /// Committed state is never replaced with an older snapshot (§7). If the snapshot is stale, this server
    /// acknowledges its commit index instead. It does not reply to an offer from an earlier term.
    ///
    /// A [`FOR_REPAIR`] snapshot is accepted if it covers the entry that blocks this server, replaces a suspended
    /// state machine, or shortens a witness's log. It is never acknowledged.
    pub fn snapshot_offered(
        &mut self,
        now: Time,
        from: ServerId,
        term: Term,
        number: u64,
        position: Position,
    ) -> Offer {
        if term > self.replica.hard_state.term {
            self.become_follower(now, term, None);
        }

        let is_repair = !self.is_leader() && self.replica.needs_snapshot_at(position.index);
        if number == FOR_REPAIR {
            return if is_repair && !self.replica.is_installing() { Offer::Wanted } else { Offer::Stale };
        }
        if term < self.replica.hard_state.term {
            return Offer::Stale;
        }

        self.hear_leader(now, from);
        let replica = &mut self.replica;
        if (position.index <= replica.commit && !is_repair) || replica.is_installing() {
            replica.acknowledge(from, number, replica.commit);
            return Offer::Stale;
        }
        Offer::Wanted
    }

    /// Installs a snapshot that was [`Offer::Wanted`], and is now complete, verified and durable. `from`, `term` and
    /// `number` are those of the offer. Returns whether it replaces the state machine.
    ///
    /// If the log contains the snapshot's last entry, the log is kept and committed up to that entry. Otherwise the
    /// whole log is discarded (§7, InstallSnapshot receiver 6 and 7), and [`Effect::Restore`] replaces the state
    /// machine once that is durable. A snapshot that has become stale has no effect. A snapshot that covers the entry
    /// blocking this server replaces the state machine even if the log is kept.
    pub fn install_snapshot(&mut self, now: Time, from: ServerId, term: Term, number: u64, meta: SnapshotMeta) -> bool {
        let is_leader = self.is_leader();
        let replica = &mut self.replica;
        let position = meta.position;
        let is_current = term == replica.hard_state.term && !is_leader && number != FOR_REPAIR;
        let is_repair = !is_leader && replica.needs_snapshot_at(position.index);
        let is_wanted = (position.index > replica.commit || is_repair) && !replica.is_installing();

        if is_wanted && is_repair {
            replica.start_log_after(meta);
        } else if is_wanted && replica.log.holds(position) {
            replica.commit = position.index;
        } else if is_wanted {
            assert!(!is_leader, "a leader holds every committed entry");
            replica.replace_log(meta);
        }
        replica.follow_last_entry(now);

        if is_current {
            self.hear_leader(now, from);
            self.replica.acknowledge(from, number, self.replica.commit);
        }
        is_wanted && self.replica.log.base() == position
    }
}

impl Replica {
    /// Whether this server wants a snapshot through `index` even if its log has that entry.
    fn needs_snapshot_at(&self, index: Index) -> bool {
        let replaces_state = self.is_suspended && index >= self.delivered;
        self.is_unblocked_by(index) || (replaces_state || self.options.is_witness) && index > self.compacted
    }

    /// Whether a snapshot is about to replace the state machine.
    fn is_installing(&self) -> bool {
        self.pending_restore.is_some() && !self.options.is_witness
    }

    /// Moves the start of the log to just after the committed entry at `meta.position`.
    pub(super) fn start_log_after(&mut self, meta: SnapshotMeta) {
        if self.log.holds(meta.position) { self.skip_to(meta) } else { self.replace_log(meta) }
    }

    /// Removes the entries that the snapshot covers. Later entries are kept, because this server may have acknowledged
    /// them.
    fn skip_to(&mut self, meta: SnapshotMeta) {
        let write_id = self.durability.next_write_id();
        self.forget(meta.position);
        self.commit = self.commit.max(meta.position.index);
        self.compacted = meta.position.index;
        self.effects.push(Effect::Persist { write_id, record: Persist::Snapshot(meta.clone()) });
        self.pending_restore = Some((write_id, meta));
    }

    /// Discards the whole log, which then starts after the snapshot.
    ///
    /// This is written as a single record, so that a crash cannot remove acknowledged entries without leaving the
    /// snapshot in their place. A witness may already have dropped its copies of those entries.
    fn replace_log(&mut self, meta: SnapshotMeta) {
        let position = meta.position;
        self.damaged.split_off(&(self.commit + 1));
        self.durability.drop_acknowledgements();
        let write_id = self.durability.record_snapshot(self.commit, position.index);

        self.log.reset(position, meta.log_time, meta.last_revision);
        self.configurations.clear();
        self.configurations.push((meta.configuration_index, Arc::new((*meta.configuration).clone())));
        self.commit = position.index;
        self.compacted = position.index;
        self.truncations += 1;

        self.effects.push(Effect::Persist { write_id, record: Persist::Snapshot(meta.clone()) });
        self.pending_restore = Some((write_id, meta));
    }
}
