//! Tells the application which groups belong on this server, and answers the leaders that invite it.
//!
//! A leader *invites* a server that it is adding, or that should be running the group but is not
//! (`../group/invitations.rs`). An invitation changes nothing on disk, unless the server is returning to a group that
//! has removed it. The server then raises its floor to the leader's last committed entry, so that it never acts on the
//! old configurations that it is about to replay (`raft/rejoining.rs`).

use std::collections::BTreeSet;

use crate::endpoint::Endpoint;
use crate::endpoint::bootstrap::stages::Bootstrap;
use crate::endpoint::context::Context;
use crate::endpoint::event::Effect;
use crate::endpoint::multi::groups::Slot;
use crate::endpoint::start_refusal::StartRefusal;
use crate::raft::id_in_use;
use crate::stored::Standing;
use crate::transport::{Invitation, InvitationAnswer, Occasion, Peer, PeerMessage, Presence};
use crate::types::{ConnectionId, Floor, GroupId, Placement, Time};

/// The number of invitations above which new ones are ignored, because a peer can cause one with just a few bytes.
const MAX_INVITED: usize = 16_384;

/// What this process knows about the groups that are not loaded, beyond what the data directory says.
#[derive(Debug, Default)]
pub(crate) struct Placements {
    /// The groups without data here to which this server has been invited.
    invited: BTreeSet<GroupId>,
    /// The stored groups that were stopped on request, and have not asked for this server since.
    stopped: BTreeSet<GroupId>,
}

impl Placements {
    pub(super) fn is_invited(&self, id: GroupId) -> bool {
        self.invited.contains(&id)
    }

    pub(super) fn note_start(&mut self, id: GroupId) {
        self.invited.remove(&id);
        self.stopped.remove(&id);
    }

    pub(super) fn note_stop(&mut self, id: GroupId) {
        self.stopped.insert(id);
    }
}

fn placement_of(slot: &Slot) -> Placement {
    match slot.common.raft() {
        _ if slot.common.life.is_superseded() => Placement::Superseded,
        _ if slot.common.life.is_stopped() => Placement::Stopped,
        Some(raft) if raft.removed().is_some() => Placement::Removed,
        _ => Placement::Running,
    }
}

/// Handles an invitation to return to a loaded group. Returns `None` while the group is not ready to answer.
fn answer_return(cx: &mut Context<'_>, invitation: Invitation, is_recognized: bool) -> Option<InvitationAnswer> {
    let (id, me, Invitation { lineage, floor, .. }) = (cx.id(), cx.me(), invitation);
    if let Some(cause) = cx.common.life.cause().filter(|_| !cx.common.life.is_unloading()) {
        return Some(InvitationAnswer::Refused(cause.to_string()));
    }

    let group = cx.common.active()?;
    if group.lineage != lineage {
        return Some(InvitationAnswer::Refused(format!(
            "it has a copy of group {id} with another lineage (history). To replace that copy, run `raftctl \
             discard-group {id}` on it"
        )));
    }
    let was_member = cx.common.floor.is_some() || group.raft.identity_of(me) == Some(cx.server.identity);
    if !is_recognized && !was_member {
        return Some(InvitationAnswer::Refused(id_in_use(me)));
    }

    if floor > group.raft.floor() {
        let floor = Floor { lineage, position: floor };
        cx.common.floor = Some(floor);
        cx.log.record_floor(id, floor);
    }
    cx.common.run(|raft| raft.raise_floor(floor));
    Some(InvitationAnswer::Accepted(floor))
}

impl Endpoint {
    /// The state of a group on this server, or `None` if the server knows nothing about it.
    pub fn placement(&self, id: GroupId) -> Option<Placement> {
        if let Some(slot) = self.groups.get(id) {
            return Some(placement_of(slot));
        }
        match self.standing(id) {
            Standing::Deleted => Some(Placement::Deleted),
            _ if self.placements.is_invited(id) => Some(Placement::Invited),
            _ if self.is_discarded(id) => Some(Placement::Discarded),
            _ if self.stored.get(id).is_none() => None,
            Standing::Superseded => Some(Placement::Superseded),
            Standing::Startable if !self.placements.stopped.contains(&id) => Some(Placement::Stored),
            _ => Some(Placement::Stopped),
        }
    }

    /// The groups in the data directory, including the discarded and deleted ones.
    pub fn placements(&self) -> impl Iterator<Item = (GroupId, Placement)> + '_ {
        let storage = &self.shared.log.storage;
        let ids = storage.group_ids().chain(storage.deleted_from(GroupId(0), usize::MAX));
        ids.filter_map(|id| Some((id, self.placement(id)?)))
    }

    /// Handles a leader's invitation.
    pub(crate) fn on_invitation(
        &mut self,
        now: Time,
        (peer, connection): (&Peer, ConnectionId),
        id: GroupId,
        invitation: Invitation,
    ) {
        let is_reminder = invitation.occasion == Occasion::Reminder;
        if !is_reminder {
            self.restart_discard(id);
        }

        self.join_as_witness(now, id);
        let answer = match self.enter(now, id) {
            Some((group, mut cx)) => {
                group.bootstrap.on_invitation(&mut cx, peer.id, invitation);
                let Occasion::Return { is_recognized } = invitation.occasion else { return };
                answer_return(&mut cx, invitation, is_recognized)
            }
            None => {
                self.invite_application(id, is_reminder).err().map(|why| InvitationAnswer::Refused(why.to_string()))
            }
        };

        if let (Some(answer), Occasion::Return { .. }) = (answer, invitation.occasion) {
            self.shared.peers.send_on(connection, id, None, &PeerMessage::InvitationReply(answer));
        }
    }

    /// Asks the application to start a group that is not loaded.
    fn invite_application(&mut self, id: GroupId, is_reminder: bool) -> Result<(), StartRefusal> {
        self.check_standing(id, true)?;

        let Placements { invited, stopped } = &mut self.placements;
        let is_news = match self.stored.get(id) {
            // A member that was stopped on purpose stays stopped.
            Some(_) => !is_reminder && stopped.remove(&id),
            None if self.shared.log.storage.is_discarding(id) => false,
            None => id != GroupId(0) && invited.len() < MAX_INVITED && invited.insert(id),
        };
        if is_news {
            self.shared.effects.push(Effect::Placed { group: id });
        }
        Ok(())
    }

    /// Tells a peer what this server knows about a group.
    pub(crate) fn on_presence_query(&mut self, (peer, connection): (&Peer, ConnectionId), id: GroupId, number: u64) {
        let presence = self.presence(peer, id);
        self.shared.peers.send_on(connection, id, None, &PeerMessage::Presence { number, presence });
    }

    fn presence(&self, asker: &Peer, id: GroupId) -> Presence {
        let (slot, log) = (self.groups.get(id), &self.shared.log);
        if let Some((slot, group)) = slot.and_then(|slot| Some((slot, slot.common.active()?))) {
            let is_awaited = slot.group.membership.awaited().any(|awaited| awaited == asker.id);
            return match group.raft.confirm_removal(asker.id) {
                Some(removal) if !is_awaited => Presence::NotMember(group.lineage, removal.term),
                _ if group.raft.has_settled_members() => Presence::Member(group.lineage),
                _ => {
                    let leader = group.raft.leader().and_then(|id| group.raft.configuration().member(id));
                    Presence::Known { leader: leader.map(|leader| (leader.id, leader.address.clone())) }
                }
            };
        }

        let has_had_group = log.storage.last_index(id) > 0 || self.is_discarded(id);
        let is_omitted = log.check_not_omitted(&self.shared.settings, id).is_err();
        if has_had_group || is_omitted || self.placements.is_invited(id) || self.bootstraps_no_group.is_some() {
            return Presence::Known { leader: None };
        }
        let is_bootstrapping = slot.is_some_and(|slot| Bootstrap::chooses_members(&slot.group.bootstrap));
        Presence::Absent { is_bootstrapping, has_cluster: log.creation.is_member() }
    }
}
