//! Replaces a named server that lost its volume. There is a single rule: a server that is not included in a committed
//! configuration of its own lineage requests the membership that belongs to its name (docs/internals/protocol.md,
//! "Names and replacement").
//!
//! A server cannot determine locally whether it is still a member, so it asks its peers once per election timeout
//! whenever it lacks the group or a leader. Asking does not change its state: it keeps its ID, votes and entries, in
//! this group and in all others. The leader makes the decision (`raft/replacement.rs`). A server that lacks the group
//! receives the bootstrap entry only once it is a member.

use crate::endpoint::context::Context;
use crate::endpoint::settings::MemberSpec;
use crate::transport::{Peer, PeerMessage};
use crate::types::{Format, Index, Member, ServerId, ServerName, Time};

/// The number of election timeouts for which one of a member's two candidate addresses is dialed before switching to
/// the other.
const TIMEOUTS_PER_ADDRESS: u32 = 3;

/// Returns whether this server has the group but has reason to doubt that it is still a member.
pub(crate) fn is_in_doubt(cx: &Context<'_>) -> bool {
    cx.settings.name.is_some()
        && cx.common.raft().is_some_and(|raft| raft.leader().is_none() && raft.removed().is_none())
}

/// Asks a peer for the membership that belongs to this server's name.
pub(crate) fn ask(cx: &mut Context<'_>, peer: ServerId) {
    let lineage = cx.common.active().map(|bootstrapped| bootstrapped.lineage);
    cx.send(peer, &PeerMessage::PlaceRequest { lineage });
}

/// Handles a membership request from a named server that does not have a conflicting lineage. `is_empty` means that
/// it does not have the group. Returns whether a committed configuration includes that server.
pub(crate) fn on_request(cx: &mut Context<'_>, peer: &Peer, is_empty: bool) -> bool {
    let (Some(raft), Some(name)) = (cx.common.raft(), peer.name) else { return false };
    let (configuration, leader) = (raft.configuration().clone(), raft.leader());
    let (index, committed) = raft.configuration_at(raft.commit_index());
    let is_counted = committed.member(peer.id).is_some();
    if is_counted || configuration.member(peer.id).is_some() {
        return is_counted;
    }

    let (now, id) = (cx.now, peer.id);
    let unfit = cx.program_to_add(id, peer.identity).check(configuration.versions).err();
    let (place, holder) = (configuration.place_of(name), configuration.named(name));
    let admit = |cx: &mut Context<'_>| {
        let found = find(cx, peer, name, holder);
        found.and_then(|found| cx.common.run(|raft| raft.admit_successor(now, (id, peer.into()), found))) == Some(true)
    };
    let reason = match (holder, cx.settings.replace_after) {
        _ if configuration.removed.contains(&id) && (place.is_none() || !is_empty && holder.is_some()) => {
            cx.common.run(|raft| raft.notify_if_removed(id));
            format!("server {id} has been removed from the group: {name} is waiting for an operator to add it again")
        }
        _ if configuration.removed.contains(&id) && configuration.versions.format < Format::THIRD => {
            format!("server {id} can return as {name} once the group has a newer format: run `raftctl upgrade`")
        }
        _ if leader.is_none() => {
            format!(
                "server {} was running the group but did not know of a leader when it last responded: run `raftctl \
                 status` for advice",
                cx.me()
            )
        }
        _ if unfit.is_some() => {
            format!("server {id} cannot take over as {name}, because {}", unfit.unwrap_or_default())
        }
        _ if place.is_none() => {
            format!("the group has no member named {name}: this server is waiting for an operator to add it")
        }
        _ if place.is_some_and(|place| place.is_witness != peer.is_witness) => {
            let kind = if peer.is_witness { "a full server" } else { "a witness" };
            format!("{name} is {kind} in this group: start {kind} under this name, or replace the member manually")
        }
        (None, None) => format!(
            "the group was restored or recovered without {name}, and automatic replacement is disabled. Configure the \
             servers with `replace_after_ms` and a secret or certificates, or add this server manually"
        ),
        (None, Some(_)) if admit(cx) => return false,
        (None, Some(_)) => format!(
            "the group was restored or recovered without {name}. The leader will add this server once it is reachable \
             at the address in the leader's `initial_members`"
        ),
        (Some(holder), None) => format!(
            "server {} is the current member named {name}, and automatic replacement is disabled. Configure the \
             servers with `replace_after_ms` and a secret or certificates, or replace the member manually",
            holder.id
        ),
        (Some(holder), Some(after)) => {
            if admit(cx) {
                cx.warn(format_args!(
                    "server {} has been unresponsive for {after:?}: server {id} replaces it as {name}",
                    holder.id
                ));
                return false;
            }
            format!(
                "server {} is the current member named {name}. The leader will replace it with this server once it \
                 has been unresponsive for {after:?}, provided that the other voters form a majority and this server \
                 is reachable at {} or at the address in `initial_members`",
                holder.id, holder.address
            )
        }
    };

    let leader = leader.and_then(|id| Some((id, configuration.member(id)?.address.clone())));
    cx.send(id, &PeerMessage::NotMember { index, leader, reason });
    false
}

/// Returns the address at which a successor is reachable, with the matching metadata. Only operator-provided addresses
/// are trusted: the one in the configuration, and the one in `initial_members` in case the member has moved to another
/// machine. The two are dialed alternately until the successor responds at one of them.
fn find(cx: &mut Context<'_>, peer: &Peer, name: ServerName, holder: Option<&Member>) -> Option<(String, Vec<u8>)> {
    let initial_member = cx.settings.initial_member(name);
    let mut places = Vec::from_iter(holder.map(|holder| (holder.address.clone(), holder.metadata.clone())));
    places.extend(initial_member.map(|member| (member.address.clone(), member.metadata.clone())));

    let is_reached = cx.peers.peer(peer.id).is_some_and(|dialed| dialed.identity == peer.identity);
    if is_reached {
        let dialed = cx.peers.address_of(peer.id)?;
        let own = places.iter().find(|(address, _)| *address == dialed).cloned();
        // All groups share one connection, so the address at which another group has admitted the successor counts too.
        let is_admitted = cx.peers.identities.bound(peer.id) == Some(peer.identity);
        let shared = places.last().filter(|_| is_admitted).map(|(_, metadata)| (dialed.clone(), metadata.clone()));
        // Any other address is left from a manual change that has failed.
        if let found @ Some(_) = own.or(shared) {
            return found;
        }
    }

    let turn = cx.now.since(Time(0)).div_duration_f64(cx.settings.election_timeout * TIMEOUTS_PER_ADDRESS) as usize;
    let at = turn.checked_rem(places.len())?;
    // A group that knows only one address leaves every other turn to the groups that know a second.
    let is_repeated = places[at + 1..].iter().any(|(address, _)| *address == places[at].0);
    if !is_repeated || cx.peers.address_of(peer.id).is_none() {
        cx.know_peer(peer.id, &places[at].0);
    }
    None
}

/// Handles a member's report that the configuration at `index` does not include this server. This affects only this
/// server's status and which peers it asks.
pub(crate) fn on_not_member(cx: &mut Context<'_>, index: Index, leader: Option<(ServerId, String)>, reason: String) {
    let knows_better =
        cx.common.raft().is_some_and(|raft| !is_in_doubt(cx) || raft.configuration_at(Index::MAX).0 > index);
    if cx.settings.name.is_none() || knows_better {
        return;
    }

    cx.common.left_out = Some(reason);
    // The leader might not be an initial member or any other member known to this server.
    let is_new = |(id, address): &(ServerId, String)| {
        id.0 != 0 && cx.peers.address_of(*id).is_none() && MemberSpec::check_address(address).is_ok()
    };
    if let Some((id, address)) = leader.filter(is_new) {
        cx.know_peer(id, &address);
    }
}

/// Handles a peer that has a different lineage of the group. Both servers are left unchanged, because there is no way
/// to tell which one has the data that the operator wants.
pub(crate) fn on_other_lineage(cx: &mut Context<'_>, peer: ServerId) {
    let is_member = cx.common.raft().is_some_and(|raft| raft.identity_of(peer).is_some());
    if is_in_doubt(cx) && !is_member {
        cx.common.left_out = Some(format!(
            "server {peer} has a different lineage (history) of the group, so this server cannot communicate with it: \
             run `raftctl status` to see the options"
        ));
    }
}
