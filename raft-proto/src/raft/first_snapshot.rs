//! Groups that start from existing data. That data is in a snapshot at [`FIRST_SNAPSHOT`], which one member stores
//! without the involvement of a leader.
//!
//! A server whose log ends at the bootstrap entry votes, but does not campaign. Every leader therefore has the first
//! snapshot or a later one, and no other entry is ever appended at its index.

use super::Raft;
use crate::types::{FIRST_INDEX, FIRST_SNAPSHOT, SnapshotMeta, Time};

impl Raft {
    /// Declares that the group starts from existing data. Must be called before any event.
    pub(crate) fn require_first_snapshot(&mut self) {
        self.replica.has_origin = true;
    }

    /// Whether the group starts from existing data that this server has not stored yet.
    pub fn awaits_first_snapshot(&self) -> bool {
        self.replica.has_origin && self.replica.log.last().index == FIRST_INDEX
    }

    /// Installs the first snapshot on the member that created it, as if a leader had sent it. The file must be durable.
    pub(crate) fn install_first_snapshot(&mut self, now: Time, meta: SnapshotMeta) {
        assert!(self.awaits_first_snapshot() && meta.position == FIRST_SNAPSHOT, "a group has one first snapshot");
        self.replica.start_log_after(meta);
        self.begin_election_timer(now);
    }
}
