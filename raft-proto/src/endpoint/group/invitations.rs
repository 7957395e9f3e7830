//! How a leader asks other servers to run its group. `../lifecycle/placement.rs` is the receiving side.

use std::collections::BTreeMap;

use crate::endpoint::context::Context;
use crate::raft::{Directories, id_in_use};
use crate::transport::{Invitation, InvitationAnswer, Occasion, PeerMessage};
use crate::types::{Index, ServerId, Time};

/// The number of election timeouts between two reminders.
const REMINDER_TIMEOUTS: u32 = 3;

/// Invites a server, if this server is a leader that has committed an entry in its term. Returns whether it is.
pub(crate) fn invite(cx: &mut Context<'_>, to: ServerId, occasion: Occasion) -> bool {
    let invitation = cx.common.active().and_then(|group| {
        Some(Invitation { lineage: group.lineage, floor: group.raft.floor_for_newcomer()?, occasion })
    });
    if let Some(invitation) = invitation {
        cx.peers.send_if_supported(cx.common.id, to, &PeerMessage::Invitation(invitation));
    }
    invitation.is_some()
}

/// Reminds the servers that have a place in the group, but do not seem to run it.
#[derive(Debug, Default)]
pub(crate) struct Reminders {
    next_at: Time,
}

impl Reminders {
    pub(super) fn send_soon(&mut self) {
        self.next_at = Time(0);
    }

    /// Whether this server is a leader that should look for absent members again.
    pub(super) fn are_due(&self, cx: &Context<'_>) -> bool {
        cx.now >= self.next_at && cx.common.raft().is_some_and(|raft| raft.floor_for_newcomer().is_some())
    }

    /// Needs no deadline, because a leader with a silent member that is connected keeps sending heartbeats.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        let Some(raft) = cx.common.raft().filter(|_| self.are_due(cx)) else { return };
        self.next_at = cx.now + cx.settings.election_timeout * REMINDER_TIMEOUTS;

        let configuration = raft.configuration().clone();
        let has_place = |id: &ServerId| {
            let name = cx.peers.peer(*id).and_then(|peer| peer.name);
            configuration.member(*id).is_none() && name.is_some_and(|name| configuration.place_of(name).is_some())
        };
        let absent = Vec::from_iter(raft.silent_members(cx.now).chain(cx.peers.connected().filter(has_place)));
        for id in absent {
            invite(cx, id, Occasion::Reminder);
        }

        // A server that is busy with other groups has no reason to dial this one.
        for name in configuration.vacancies.iter().filter_map(|vacancy| vacancy.name) {
            if let Some(member) = cx.settings.initial_member(name) {
                cx.peers.know_contact(member.address.clone(), cx.random.u64(..));
            }
        }
    }
}

/// The invitations for the servers that one membership change adds.
#[derive(Debug, Default)]
pub(super) struct Invitations {
    /// When to repeat them, once they have been sent.
    repeat_at: Option<Time>,
    answers: BTreeMap<ServerId, InvitationAnswer>,
    /// A returning server that has not accepted yet.
    unaccepted: Option<ServerId>,
}

impl Invitations {
    pub(super) fn deadline(&self) -> Time {
        self.repeat_at.unwrap_or(Time::NEVER)
    }

    pub(super) fn on_answer(&mut self, from: ServerId, answer: InvitationAnswer) {
        self.answers.insert(from, answer);
    }

    /// Invites the servers in `directories`. Returns whether all of them that return to the group have accepted.
    ///
    /// # Errors
    /// Explains why one of them cannot be added.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, directories: &Directories) -> Result<bool, String> {
        let is_due = self.repeat_at.is_none_or(|at| cx.now >= at);
        self.repeat_at.take_if(|_| is_due);

        self.unaccepted = None;
        for (&id, directory) in directories {
            let Some(raft) = cx.common.raft() else { return Ok(false) };
            let (index, configuration) = raft.configuration_at(Index::MAX);
            let mut occasion = Occasion::Addition;
            if configuration.removed.contains(&id) {
                let former = raft.identity_of(id).or(cx.peers.identities.bound(id));
                if former.is_some_and(|identity| identity != directory.identity) {
                    return Err(id_in_use(id));
                }
                // A named server generates its ID together with its directory.
                occasion = Occasion::Return { is_recognized: former.is_some() || directory.name.is_some() };

                match self.answers.get(&id) {
                    Some(InvitationAnswer::Accepted(floor)) if floor.index >= index => {}
                    Some(InvitationAnswer::Refused(why)) => return Err(format!("server {id} cannot be added: {why}")),
                    _ => self.unaccepted = Some(id),
                }
            }

            if is_due && invite(cx, id, occasion) {
                self.repeat_at = Some(cx.now + cx.settings.heartbeat_interval);
            }
        }
        Ok(self.unaccepted.is_none())
    }

    /// Explains why the change is waiting, if that is because of an invitation.
    pub(super) fn obstacle(&self) -> Option<String> {
        self.unaccepted.map(|id| format!("the application on server {id} has not started the group"))
    }
}
