//! A log with damaged entries (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).
//!
//! The disk has lost the bytes of such an entry, but not its index and its term. The server may have acknowledged it, and
//! the group may have committed it for that reason. So **a damaged entry stays in the log**: the server votes and checks
//! the requests of leaders as if it were intact. Only a leader's conflicting entry or a snapshot removes it.
//!
//! - A server with damage does not campaign. If it leads, it transfers leadership.
//! - The first damaged entry that the state machine still needs *blocks* the server. It applies, acknowledges and counts
//!   itself only up to the entry before that one. A leader that is blocked steps down if no voter takes over.
//! - A snapshot that includes that entry replaces the state machine, whichever server sends it. The entries behind the
//!   snapshot stay.
//!
//! The caller gets intact copies from other servers, and says which entries are still damaged.

use std::collections::BTreeSet;

use super::Raft;
use super::replica::Replica;
use crate::types::{Entry, Index, Message, ServerId, Time};

impl Replica {
    /// The first damaged entry that the state machine still needs.
    pub(super) fn blocked_at(&self) -> Option<Index> {
        self.damaged.range(self.delivered.max(self.compacted) + 1..).next().copied()
    }

    /// `index`, or the last entry before the one that blocks this server if that is lower.
    pub(super) fn before_damage(&self, index: Index) -> Index {
        self.blocked_at().map_or(index, |blocked| index.min(blocked - 1))
    }

    /// Whether a snapshot through `index` includes the entry that blocks this server.
    pub(super) fn is_unblocked_by(&self, index: Index) -> bool {
        self.blocked_at().is_some_and(|blocked| blocked <= index)
    }
}

impl Raft {
    /// Learns which entries are damaged on this server's disk. That holds until the next call.
    pub fn note_damage(&mut self, now: Time, damaged: BTreeSet<Index>) {
        self.replica.damaged = damaged;
        let Some((leader, replica)) = self.leading() else { return };
        let outcome = leader.advance_commit(replica, now).and_then(|()| leader.check_disk(replica, now));
        self.step_down_on_error(now, outcome);
    }

    /// The entries that are damaged on this server's disk.
    pub fn damaged(&self) -> &BTreeSet<Index> {
        &self.replica.damaged
    }

    /// The first damaged entry that the state machine still needs.
    pub fn blocked_at(&self) -> Option<Index> {
        self.replica.blocked_at()
    }

    /// The entries in memory from `from` through `through`: the first one, and as many as fit a message. None if `from`
    /// is not in memory.
    pub fn cached_entries(&self, from: Index, through: Index) -> Vec<Entry> {
        self.replica.log.cached(from, through, self.replica.options.message_bytes)
    }

    /// Tells a server that asks for a repair that it was removed, if it was. It does not campaign, so it would not learn
    /// that otherwise.
    pub fn tell_if_removed(&mut self, peer: ServerId) {
        if let Some(index) = self.replica.removed_by(peer) {
            self.replica.send(peer, Message::Removed { index });
        }
    }
}
