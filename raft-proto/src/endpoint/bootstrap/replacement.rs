//! Replaces a named server whose volume is lost. There is one rule: a server that a committed configuration of its own lineage
//! does not count asks for the place of its name (docs/design/protocol.md, "Names and replacement").
//!
//! A server cannot know by itself whether it still counts. So it asks its peers, once in an election timeout, whenever it lacks
//! the group or has no leader. It changes nothing for that: it keeps its id, its votes and its entries, in this group and in all
//! others. The leader decides (`raft/replacement.rs`). A server that lacks the group gets the bootstrap entry only when it counts.

use crate::endpoint::context::Context;
use crate::endpoint::event::MemberSpec;
use crate::raft::Raft;
use crate::transport::{Peer, PeerMessage};
use crate::types::{Index, Member, ServerId, Time};

/// One address of a place is dialled for so many election timeouts, and then the other one.
const TIMEOUTS_PER_ADDRESS: u32 = 3;

/// Whether this server has the group, and has reason to doubt that the group counts it.
pub(crate) fn is_in_doubt(cx: &Context<'_>) -> bool {
    cx.settings.name.is_some()
        && cx.common.raft().is_some_and(|raft| raft.leader().is_none() && raft.removed().is_none())
}

/// Asks a peer for the place of this server's name.
pub(crate) fn ask(cx: &mut Context<'_>, peer: ServerId) {
    let lineage = cx.common.active().map(|bootstrapped| bootstrapped.lineage);
    cx.send(peer, &PeerMessage::PlaceRequest { lineage });
}

/// A server that has no other lineage asks for the place of its name. Returns whether a committed configuration counts it.
pub(crate) fn on_request(cx: &mut Context<'_>, peer: &Peer) -> bool {
    let (Some(raft), Some(name)) = (cx.common.raft(), peer.name) else { return false };
    let (configuration, leader) = (raft.configuration().clone(), raft.leader());
    let (index, committed) = raft.configuration_at(raft.commit_index());
    let is_counted = committed.member(peer.id).is_some();
    if is_counted || configuration.member(peer.id).is_some() {
        return is_counted;
    }
    let (now, id) = (cx.now, peer.id);
    let unfit = cx.program_to_add(id, peer.identity).check(configuration.versions).err();
    let vacancy = cx.settings.initial_member(name).filter(|_| configuration.vacant.contains(&name));
    let reason = match (configuration.named(name), cx.settings.replace_after) {
        _ if configuration.removed.contains(&id) => {
            cx.common.run(|raft| raft.tell_if_removed(id));
            format!("the group has removed server {id}: to add {name} again, start it with an empty directory")
        }
        _ if leader.is_none() => {
            format!(
                "server {} had the group and no leader when it last answered: `raftctl status` says what to do",
                cx.me()
            )
        }
        _ if unfit.is_some() => {
            format!("server {id} does not get the place of {name}, because {}", unfit.unwrap_or_default())
        }
        (None, Some(_)) if vacancy.is_some() => {
            let initial = vacancy.expect("there is one");
            let place = Member {
                metadata: initial.metadata.clone(),
                ..Member::voter(id, peer.identity, initial.address.clone())
            };
            let fill = |place| move |raft: &mut Raft| raft.fill_vacancy(now, (id, peer.into()), place);
            if find(cx, peer, &place).and_then(|place| cx.common.run(fill(place))) == Some(true) {
                return false;
            }
            format!(
                "the group was restored, and its leader adds its servers one after the other. {name} must answer at {}",
                place.address
            )
        }
        (None, _) => {
            format!("the group has no member with the name {name}: this server waits until an operator adds it")
        }
        (Some(holder), _) if holder.is_witness != peer.is_witness => {
            let kind = if holder.is_witness { "a witness" } else { "a full server" };
            format!("{name} is {kind} in this group: start {kind} under this name, or replace the member by hand")
        }
        (Some(holder), None) => format!(
            "server {} has the place of {name}, and the group replaces no member by itself. Give the servers a secret or \
             certificates, and `replace_after_ms`; or replace the member by hand",
            holder.id
        ),
        (Some(holder), Some(after)) => {
            let admit = |place| move |raft: &mut Raft| raft.admit_successor(now, (id, peer.into()), place);
            if find(cx, peer, holder).and_then(|place| cx.common.run(admit(place))) == Some(true) {
                cx.warn(format_args!(
                    "server {} was silent for {after:?}: server {id} replaces it as {name}",
                    holder.id
                ));
                return false;
            }
            format!(
                "server {} has the place of {name}. The leader gives it to this server when that one was silent for {after:?}, \
                 if the other voters are a majority, and if this server answers at {} or at the address in `initial_members`",
                holder.id, holder.address
            )
        }
    };
    let leader = leader.and_then(|id| Some((id, configuration.member(id)?.address.clone())));
    cx.send(id, &PeerMessage::NotMember { index, leader, reason });
    false
}

/// The address at which a successor answers, with its metadata. Only an operator says where a place is: in the configuration, or
/// in `initial_members` if the machine is another one now. Until the successor answers at one of the two, they are dialled
/// alternately.
fn find(cx: &mut Context<'_>, peer: &Peer, holder: &Member) -> Option<(String, Vec<u8>)> {
    let initial_member = holder.name.and_then(|name| cx.settings.initial_member(name));
    let mut places = vec![(holder.address.clone(), holder.metadata.clone())];
    places.extend(initial_member.map(|member| (member.address.clone(), member.metadata.clone())));
    let is_reached = cx.peers.peer(peer.id).is_some_and(|dialled| dialled.identity == peer.identity);
    if is_reached {
        let dialled = cx.peers.address_of(peer.id)?;
        return places.into_iter().find(|(address, _)| *address == dialled);
    }
    let turn = cx.now.since(Time(0)).div_duration_f64(cx.settings.election_timeout * TIMEOUTS_PER_ADDRESS) as usize;
    cx.know_peer(peer.id, &places[turn % places.len()].0);
    None
}

/// A member said that the configuration at `index` does not count this server. That changes only its status, and whom it asks.
pub(crate) fn on_not_member(cx: &mut Context<'_>, index: Index, leader: Option<(ServerId, String)>, reason: String) {
    let knows_better =
        cx.common.raft().is_some_and(|raft| !is_in_doubt(cx) || raft.configuration_at(Index::MAX).0 > index);
    if cx.settings.name.is_none() || knows_better {
        return;
    }
    cx.common.left_out = Some(reason);
    // The leader may be no initial member, and no member that this server knows.
    let is_new = |(id, address): &(ServerId, String)| {
        id.0 != 0 && cx.peers.address_of(*id).is_none() && MemberSpec::check_address(address).is_ok()
    };
    if let Some((id, address)) = leader.filter(is_new) {
        cx.know_peer(id, &address);
    }
}

/// A peer has the group in another lineage. Nothing tells which of the two has the data that people want, so both stay as they are.
pub(crate) fn on_other_lineage(cx: &mut Context<'_>, peer: ServerId) {
    let is_member = cx.common.raft().is_some_and(|raft| raft.identity_of(peer).is_some());
    if is_in_doubt(cx) && !is_member {
        cx.common.left_out = Some(format!(
            "server {peer} has another lineage of the group, so the two do not talk: `raftctl status` names the choice"
        ));
    }
}
