//! Permanent deletion of a group on all of its members.
//!
//! 1. Any member proposes the *deletion entry*, which Raft commits like any other entry.
//! 2. Once a member has delivered all preceding entries to its state machine, it stops the group, appends a *tombstone*
//!    to its log, and notifies its peers. The tombstone holds the group's ID and lineage, and supersedes all of the
//!    group's other data.
//! 3. When the tombstone is durable, the group is unloaded (`unload.rs`) and storage frees its entries and snapshots.
//!
//! Members discard the deletion entry in step 2, so the remaining members cannot obtain it through Raft. Instead, they
//! learn of the deletion from the `Deleted` message. A server with a tombstone broadcasts this message once, and
//! afterward sends it in response to every message about the group. To catch deletions that it missed, a member asks
//! about each of its groups, including those that are not running, whenever a connection is established.
//!
//! A server that does not have the group yet cannot compare lineages. The report may come from a server that was left
//! over when the group was restored from a backup, so it also asks every server from which it could obtain the group.
//! It accepts the deletion once none of them stores another lineage, and otherwise keeps waiting for the group.
//!
//! Architecture invariant: a tombstone exists only if the deletion entry of its lineage is committed. A server can
//! therefore notify its peers before the tombstone is durable.

use crate::endpoint::Endpoint;
use crate::endpoint::bootstrap::stages::Bootstrap;
use crate::endpoint::context::Context;
use crate::endpoint::event::Effect;
use crate::endpoint::group::Group;
use crate::endpoint::multi::groups::Slot;
use crate::stored::StoredGroup;
use crate::transport::{Peer, PeerMessage};
use crate::types::{ConnectionId, GroupId, Lineage, Time};

/// Records a peer's response about a group that this server does not have, and deletes the group or asks the remaining
/// peers. Requests for the group are repeated, and so is the report that leads here.
fn on_response(group: &mut Group, cx: &mut Context<'_>, connection: ConnectionId, deleted: Option<Lineage>) {
    cx.common.deletion_reports.add(cx.peers, connection, deleted);

    let (reports, me) = (&cx.common.deletion_reports, cx.me());
    let has_response = |id| id == me || reports.has_response(cx.peers, id);
    let is_confirmed = group.bootstrap.sources(cx.peers).into_iter().all(|source| source.is_some_and(has_response));
    if let Some(lineage) = reports.undisputed(cx.peers).filter(|_| is_confirmed) {
        group.delete(cx, lineage);
    } else if let Some(lineage) = deleted {
        for peer in Vec::from_iter(cx.peers.connected().filter(|&id| !has_response(id))) {
            cx.peers.send(cx.common.id, None, (peer, None), &PeerMessage::LineageQuery(lineage));
        }
    }
}

/// The lineage of a started group, as soon as it has taken a bootstrap entry.
fn lineage_in(slot: &Slot) -> Option<Lineage> {
    slot.common.bootstrapped.as_ref().map(|it| it.lineage).or_else(|| slot.group.bootstrap.pending_lineage())
}

/// Whether a started group trusts `peer` to report its deletion. A server that is not yet a member has to trust any
/// server, as it does for the bootstrap entry.
fn trusts(slot: &Slot, peer: &Peer) -> bool {
    match (&slot.common.bootstrapped, &slot.group.bootstrap) {
        (Some(bootstrapped), _) => bootstrapped
            .raft
            .identity_of(peer.id)
            .map_or(bootstrapped.raft.waits_to_be_added(), |identity| identity == peer.identity),
        (None, Bootstrap::Bootstrapping(bootstrapping)) => {
            bootstrapping.members.iter().any(|member| member.id == peer.id)
        }
        (None, _) => true,
    }
}

/// Whether `peer` is a member of a group that is not started, and is therefore trusted to report its deletion.
fn has_member(group: &StoredGroup, peer: &Peer) -> bool {
    group.all_members().any(|member| (member.id, member.identity) == (peer.id, peer.identity))
}

impl Endpoint {
    /// Whether this server knows that a group is deleted.
    pub fn is_deleted(&self, id: GroupId) -> bool {
        self.shared.log.storage.tombstone(id).is_some()
    }

    /// Asks a newly connected peer about deletions that it may have announced earlier. Called for both incoming and
    /// outgoing connections.
    pub(crate) fn ask_about_deletions(&mut self, peer: &Peer) {
        if self.shared.peers.peer(peer.id).is_none() {
            return;
        }
        let mut ids = self.groups.ids_where(|slot| !slot.common.life.is_deleted() && trusts(slot, peer));
        ids.extend(self.stored.iter().filter(|group| has_member(group, peer)).map(|group| group.log.group));
        for id in ids {
            self.shared.peers.send(id, None, (peer.id, None), &PeerMessage::DeletionQuery);
        }
    }

    /// If a peer's message concerns a deleted group, responds with `Deleted` and returns true.
    pub(crate) fn answer_if_deleted(&mut self, connection: ConnectionId, id: GroupId) -> bool {
        let Some(lineage) = self.shared.log.storage.tombstone(id) else { return false };
        self.shared.peers.disown(connection, id, &PeerMessage::Deleted(lineage), &mut self.shared.effects);
        true
    }

    /// Handles a peer's question whether this server stores a lineage of a group other than the `deleted` one.
    pub(crate) fn on_lineage_query(&mut self, connection: ConnectionId, id: GroupId, deleted: Lineage) {
        // A superseded copy never runs again, so it cannot be what the peer is waiting for.
        let loaded = |slot: &Slot| lineage_in(slot).filter(|_| !slot.common.life.is_superseded());
        let stored = || self.stored.get(id)?.lineage();
        if self.groups.get(id).map_or_else(stored, loaded).is_none_or(|own| own == deleted) {
            self.shared.peers.disown(connection, id, &PeerMessage::NotStored, &mut self.shared.effects);
        }
    }

    /// Handles a peer's report that it does not store a group.
    pub(crate) fn on_not_stored(&mut self, now: Time, connection: ConnectionId, id: GroupId) {
        if self.shared.peers.is_accepted(connection) {
            self.shared.peers.forget_lineage(connection, id);
        } else if !self.is_deleted(id) && self.groups.get(id).is_some_and(|slot| lineage_in(slot).is_none()) {
            self.with_group(now, id, |group, cx| on_response(group, cx, connection, None));
        }
    }

    /// Handles a peer's report that the group with this lineage was deleted.
    pub(crate) fn on_deleted(
        &mut self,
        now: Time,
        (peer, connection): (&Peer, ConnectionId),
        id: GroupId,
        lineage: Lineage,
    ) {
        if self.is_deleted(id) || self.shared.log.storage.is_discarding(id) {
            return;
        }

        if let Some(slot) = self.groups.get(id) {
            let is_own = lineage_in(slot) == Some(lineage);
            if is_own && trusts(slot, peer) {
                self.with_group(now, id, |group, cx| group.delete(cx, lineage));
            } else if lineage_in(slot).is_none() {
                let deleted = trusts(slot, peer).then_some(lineage);
                self.with_group(now, id, |group, cx| on_response(group, cx, connection, deleted));
            }
        } else if self.stored.get(id).is_some_and(|group| group.lineage() == Some(lineage) && has_member(group, peer)) {
            self.stored.0.remove(&id);
            self.shared.log.delete(id, lineage);
            self.shared.effects.push(Effect::Placed { group: id });
            self.shared.peers.disown_to_all(id, &PeerMessage::Deleted(lineage), &mut self.shared.effects);
        }
    }
}
