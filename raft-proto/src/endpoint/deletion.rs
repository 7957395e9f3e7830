//! How a group is deleted on all its members, and stays so.
//!
//! 1. Any member proposes the *deletion entry*. Raft commits it like any other.
//! 2. A member whose state machine has got all entries before it stops the group, appends a *tombstone* to its log, and tells its
//!    peers. The tombstone has the group's id and lineage, and replaces everything else of the group.
//! 3. When the tombstone is durable, the group leaves this server (`stop.rs`), and storage frees its entries and snapshots.
//!
//! The members that have the entry drop it in step 2, so the others cannot get it by Raft. They learn of the deletion by the message
//! `Deleted`, which a server with a tombstone sends once to all, and then in answer to every message about the group. A member
//! that was away asks for each of its groups when a connection begins: also for those that do not run.
//!
//! Architecture invariant: a tombstone exists only if the deletion entry of its lineage is committed. So a server need not wait
//! for its disk before it tells the others.

use super::Endpoint;
use super::bootstrap::stages::Bootstrap;
use super::bootstrap::start::members_of;
use super::multi::groups::Slot;
use crate::storage::RecoveredGroup;
use crate::transport::{Peer, PeerMessage};
use crate::types::{ConnectionId, GroupId, Lineage, Time};

/// Whether a started group takes this peer's word for its deletion. A server that is no member yet knows no better than to believe
/// any server, as it does with the bootstrap entry.
fn listens_to(slot: &Slot, peer: &Peer) -> bool {
    match (&slot.common.bootstrapped, &slot.group.bootstrap) {
        (Some(it), _) => it.raft.identity_of(peer.id).map_or(it.raft.waits_to_be_added(), |of| of == peer.identity),
        (None, Bootstrap::Bootstrapping(it)) => it.members.iter().any(|member| member.id == peer.id),
        (None, _) => true,
    }
}

/// The same for a group that is not started.
fn names(group: &RecoveredGroup, peer: &Peer) -> bool {
    members_of(group).any(|member| (member.id, member.identity) == (peer.id, peer.identity))
}

impl Endpoint {
    /// Whether this server knows that a group is deleted.
    pub fn is_deleted(&self, id: GroupId) -> bool {
        self.shared.log.storage.tombstone(id).is_some()
    }

    /// A connection with a peer has begun, in either direction: the peer may have announced a deletion before.
    pub(super) fn ask_about_deletions(&mut self, peer: &Peer) {
        if self.shared.peers.peer(peer.id).is_none() {
            return;
        }
        let mut ids = self.groups.ids_where(|slot| !slot.common.is_deleted && listens_to(slot, peer));
        ids.extend(self.recovered.values().filter(|group| names(group, peer)).map(|group| group.group));
        for id in ids {
            self.shared.peers.send(id, None, (peer.id, None), &PeerMessage::DeletionQuery);
        }
    }

    /// If a message of a peer is about a deleted group, says so and returns true.
    pub(super) fn answer_if_deleted(&mut self, connection: ConnectionId, id: GroupId) -> bool {
        let Some(lineage) = self.shared.log.storage.tombstone(id) else { return false };
        self.shared.peers.say_deleted(connection, (id, lineage), &mut self.shared.effects);
        true
    }

    /// A peer says that a group with this lineage is deleted.
    pub(super) fn on_deleted(&mut self, now: Time, peer: &Peer, id: GroupId, lineage: Lineage) {
        if self.is_deleted(id) {
            return;
        }
        if let Some(slot) = self.groups.get(id) {
            let is_own = slot.common.bootstrapped.as_ref().is_none_or(|it| it.lineage == lineage);
            if is_own && listens_to(slot, peer) {
                self.with_group(now, id, |group, cx| group.delete(cx, lineage));
            }
        } else if self.recovered.get(&id).is_some_and(|group| group.lineage == Some(lineage) && names(group, peer)) {
            self.recovered.remove(&id);
            self.shared.log.delete(id, lineage);
            self.shared.peers.announce_deletion((id, lineage), &mut self.shared.effects);
        }
    }
}
