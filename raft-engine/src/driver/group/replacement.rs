//! What a member answers to a named server that lacks the group, and what that server does then.
//!
//! The server asks every member for entry 1, once in an election timeout. It gets entry 1 only when a committed configuration
//! names it. Until then its directory holds nothing, so it can still take a higher id. If it has the name of a member, its
//! request also asks the leader for that member's place: `core/replacement.rs` decides. A server that has the group never asks.

use crate::driver::context::Context;
use crate::driver::event::MemberArgument;
use crate::transport::{Peer, PeerMessage};
use crate::types::{ServerId, ServerName};

/// A server with this name asks for entry 1. Returns whether it gets it.
pub(super) fn on_request(cx: &mut Context<'_>, peer: &Peer, name: ServerName) -> bool {
    let Some(raft) = cx.core.raft() else { return false };
    let (configuration, leader) = (raft.configuration().clone(), raft.leader());
    if configuration.member(peer.id).is_some() {
        return raft.configuration_at(raft.commit_index()).1.member(peer.id).is_some();
    }
    if let Some(predecessor) = configuration.named(name) {
        // The server must answer where the members will dial it.
        cx.know_peer(peer.id, &predecessor.address);
        let is_reached = cx.peers.peer(peer.id).is_some_and(|dialled| dialled.identity == peer.identity);
        if is_reached && leader == Some(cx.me()) && admit(cx, peer, name) {
            return false;
        }
    }
    let leader = leader.and_then(|id| Some((id, configuration.member(id)?.address.clone())));
    cx.send(peer.id, &PeerMessage::NotMember { highest_id: configuration.highest_id, leader });
    false
}

/// Returns whether this leader has added the server.
fn admit(cx: &mut Context<'_>, peer: &Peer, name: ServerName) -> bool {
    let (now, id) = (cx.now, peer.id);
    let Some(after) = cx.settings.replace_after else {
        let reason = format!(
            "server {id} is empty and has the name of the member {name}, but the leader replaces no member by itself. Give the \
             servers a secret or certificates, and `replace_after_ms`; or replace the member by hand"
        );
        cx.send(id, &PeerMessage::FormationRefused { reason });
        return false;
    };
    let is_added = cx.core.run(|raft| raft.admit_successor(now, id, peer.identity, name)) == Some(true);
    if is_added {
        cx.warn(format_args!(
            "{name} was silent for {after:?} and came back empty: as server {id}, it replaces its former self"
        ));
    }
    is_added
}

/// A member said that the group does not name this server. The error says why the group never will.
pub(super) fn on_not_member(
    cx: &mut Context<'_>,
    highest_id: ServerId,
    leader: Option<(ServerId, String)>,
) -> Result<(), String> {
    // The leader may be no founder.
    if let Some((id, address)) = leader.filter(|(id, _)| id.0 != 0 && cx.peers.address_of(*id).is_none()) {
        MemberArgument::check_address(&address)?;
        cx.know_peer(id, &address);
    }
    let storage = &mut cx.log.storage;
    let me = storage.server();
    if me <= highest_id {
        let id = me.above(highest_id).filter(|_| storage.is_empty()).ok_or_else(|| {
            format!("id {me} is not above {highest_id}, the highest that the group ever used: start this server with an empty directory")
        })?;
        storage.set_owner(id, storage.maker());
    }
    Ok(())
}
