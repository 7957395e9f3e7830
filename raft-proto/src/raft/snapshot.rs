//! Snapshots (§7): what they allow the log to forget, when a leader sends one, and how a follower installs it.

use std::sync::Arc;

use super::progress::Progress;
use super::replica::Replica;
use super::{Effect, Leader, Persist, Raft};
use crate::types::{Index, Position, ServerId, SnapshotMeta, Term, Time};

/// A leader probes a peer again if the snapshot for it makes no progress for this many election timeouts.
pub const TIMEOUTS_OF_A_SNAPSHOT: u32 = 10;

/// The number of a snapshot that is sent for a repair. Its sender need not lead. Leaders number their requests from 1.
pub const FOR_REPAIR: u64 = 0;

/// A follower's answer to the offer of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Offer {
    /// Receive it: this server needs it.
    Wanted,
    /// Do not receive it. Its entries are committed here, another one is being installed, or its sender no longer
    /// leads.
    Stale,
}

// ---- compaction ----

impl Raft {
    /// A durable snapshot covers every entry up to `index`, and the log on disk now begins after it. Entries in memory
    /// stay as long as the cache has capacity: peers that lag a little still need them.
    pub fn compact(&mut self, index: Index) {
        let replica = &mut self.replica;
        assert!(index <= replica.delivered, "a snapshot covers only entries that the state machine was given");
        replica.compacted = replica.compacted.max(index);
        // A new member may not know the commands of an older version any more. It needs the snapshot.
        if let Some(upgrade) = replica.upgraded_at(replica.compacted) {
            replica.log.evict(upgrade.min(replica.durability.durable()), 0);
        }
        replica.evict();
    }

    /// The last entry that a snapshot could include now. A witness gets its snapshots from the leader.
    pub fn snapshot_limit(&self) -> Index {
        if self.is_witness() { self.replica.commit } else { self.replica.delivered }
    }

    /// The entries in memory that will be needed again soon, in bytes: by the state machine, or by a peer that keeps up.
    pub fn needed_cache_bytes(&self) -> usize {
        let peers = self.leadership().into_iter().flat_map(|leader| leader.peers.values());
        let unsent = peers.filter(|peer| peer.is_replicated()).map(|peer| peer.next);
        self.replica.log.cost_bytes(unsent.fold(self.replica.delivered + 1, Index::min), self.last().index)
    }

    /// Frees memory now: keeps at most `most_bytes` of entries, and those that are not both committed and on this
    /// server's disk. The budget of the cache stays as it is.
    pub fn shrink_cache(&mut self, most_bytes: usize) {
        let replica = &mut self.replica;
        replica.evict_to(most_bytes.min(replica.options.cache_bytes));
        replica.log.release();
    }
}

// ---- at the leader ----

impl Leader {
    /// Sends a snapshot to a peer: this server no longer has the entries that the peer needs.
    pub(super) fn send_snapshot(&mut self, replica: &mut Replica, now: Time, to: ServerId) {
        let Some(peer) = self.peers.get_mut(&to) else { return };
        peer.enter_snapshot(now + replica.options.election_timeout * TIMEOUTS_OF_A_SNAPSHOT, self.last_request);
        self.last_request += 1;
        replica.effects.push(Effect::SendSnapshot { to, number: self.last_request });
    }
}

impl Raft {
    /// Whether this server leads, and `to` still needs the snapshot that it is being sent.
    pub fn is_sending_snapshot(&self, to: ServerId) -> bool {
        self.peer(to).is_some_and(Progress::is_sent_snapshot)
    }

    /// Another part of the snapshot to `to` was sent.
    pub fn snapshot_progressed(&mut self, now: Time, to: ServerId) {
        let Some((leader, replica)) = self.leading() else { return };
        if let Some(peer) = leader.peers.get_mut(&to) {
            peer.heard_at = now;
            peer.extend_snapshot(now + replica.options.election_timeout * TIMEOUTS_OF_A_SNAPSHOT);
        }
    }

    /// The snapshot to `to` was sent completely, or sending it failed. If the peer has not acknowledged it after a
    /// heartbeat interval, it is probed again.
    pub fn snapshot_ended(&mut self, now: Time, to: ServerId) {
        let Some((leader, replica)) = self.leading() else { return };
        if let Some(peer) = leader.peers.get_mut(&to) {
            peer.end_snapshot(now + replica.options.heartbeat_interval);
        }
    }

    /// For each peer that answers and catches up with entries from the disk: the last index that it has. After a
    /// snapshot, the log on disk should still hold the entries after these indexes.
    pub fn last_indexes_of_slow_peers(&self, now: Time) -> impl Iterator<Item = Index> + '_ {
        let peers = self.leadership().into_iter().flat_map(|leader| leader.peers.values());
        let answers = move |peer: &&Progress| now.since(peer.heard_at) < self.replica.options.election_timeout;
        let reached = |peer: &Progress| if peer.matched > 0 { peer.matched } else { peer.next - 1 };
        let reached = peers.filter(|peer| peer.is_sent_entries()).filter(answers).map(reached);
        reached.filter(|&index| index + 1 < self.replica.log.cache_start())
    }
}

// ---- at a follower ----

impl Raft {
    /// A leader of `term` offers a snapshot that ends at `position`. An older state never replaces what is committed
    /// here (§7). If the snapshot is stale, this server acknowledges what it has committed. A server of an earlier term
    /// is not answered.
    ///
    /// A snapshot [`FOR_REPAIR`] is wanted if it includes the entry that blocks this server, or shortens the log of a witness. It gets
    /// no answer.
    pub fn snapshot_offered(
        &mut self,
        now: Time,
        from: ServerId,
        term: Term,
        number: u64,
        position: Position,
    ) -> Offer {
        if term > self.replica.hard_state.term {
            self.follow(now, term, None);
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
    /// If the log holds the last entry of the snapshot, the log stays, and is committed up to that entry. Otherwise all
    /// of it is removed (§7, InstallSnapshot receiver 6 and 7), and [`Effect::Restore`] replaces the state machine once
    /// that is durable. A snapshot that has become stale changes nothing. One that includes the entry which blocks this
    /// server replaces the state machine also if the log stays.
    pub fn install_snapshot(&mut self, now: Time, from: ServerId, term: Term, number: u64, meta: SnapshotMeta) -> bool {
        let is_leader = self.is_leader();
        let replica = &mut self.replica;
        let position = meta.position;
        let is_current = term == replica.hard_state.term && !is_leader && number != FOR_REPAIR;
        let is_repair = !is_leader && replica.needs_snapshot_at(position.index);
        let is_wanted = (position.index > replica.commit || is_repair) && !replica.is_installing();
        if is_wanted && is_repair {
            replica.begin_behind(meta);
        } else if is_wanted && replica.log.holds(position) {
            replica.commit = position.index;
        } else if is_wanted {
            assert!(!is_leader, "a leader holds every committed entry");
            replica.replace_log(meta);
        }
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
        self.is_unblocked_by(index) || self.options.is_witness && index > self.compacted
    }

    /// Whether a snapshot is about to replace the state machine.
    fn is_installing(&self) -> bool {
        self.pending_restore.is_some() && !self.options.is_witness
    }

    /// From now on, the log begins behind a committed entry.
    pub(super) fn begin_behind(&mut self, meta: SnapshotMeta) {
        if self.log.holds(meta.position) { self.skip_to(meta) } else { self.replace_log(meta) }
    }

    /// Removes the entries that the snapshot includes. Those behind it stay: this server may have acknowledged them.
    fn skip_to(&mut self, meta: SnapshotMeta) {
        let write_id = self.durability.next_write_id();
        self.forget(meta.position);
        self.commit = self.commit.max(meta.position.index);
        self.compacted = meta.position.index;
        self.effects.push(Effect::Persist { write_id, record: Persist::Snapshot(meta.clone()) });
        self.pending_restore = Some((write_id, meta));
    }

    /// Removes the whole log. It now begins after the snapshot. That is one record, so no crash takes acknowledged entries and leaves
    /// nothing in their place: the log of a witness may begin behind them.
    fn replace_log(&mut self, meta: SnapshotMeta) {
        let position = meta.position;
        self.damaged.split_off(&(self.commit + 1));
        self.durability.drop_acknowledgements();
        let write_id = self.durability.record_snapshot(self.commit, position.index);
        self.log.reset(position, meta.log_time, meta.last_revision);
        self.configurations = vec![(meta.configuration_index, Arc::new((*meta.configuration).clone()))];
        self.commit = position.index;
        self.compacted = position.index;
        self.truncations += 1;
        self.effects.push(Effect::Persist { write_id, record: Persist::Snapshot(meta.clone()) });
        self.pending_restore = Some((write_id, meta));
    }
}
