//! Discards this server's copy of one group, which the server can later join again (docs/internals/rejoining.md).
//!
//! 1. The server asks its peers about the group, until a leader confirms that the server is not a member. That leader
//!    has everything that the group has committed, so this copy is not the last one.
//! 2. The server stops the group, and replaces its log and snapshots with a floor (`raft/rejoining.rs`).
//!
//! An operator can stand in for the confirmation if the server knows that its removal is committed, or if the group
//! continues in another lineage.
//!
//! Architecture invariant: a server that has discarded a group never helps to bootstrap it. It takes the bootstrap
//! entry only from a leader that has invited it.

use std::collections::{BTreeMap, BTreeSet};

use crate::endpoint::Endpoint;
use crate::endpoint::context::Bootstrapped;
use crate::endpoint::event::Effect;
use crate::endpoint::settings::MemberSpec;
use crate::raft::ConfirmedRemoval;
use crate::stored::Standing;
use crate::transport::{PeerMessage, Presence};
use crate::types::{
    Floor, Format, GroupId, Lineage, Member, NotApplied, Outcome, Position, RequestId, ServerId, Time, Unknown,
};

const CONFIRM: &str = "`raftctl discard-group` with --i-accept-that-data-may-be-lost";

/// The maximum number of servers that one request dials.
const MAX_ASKED: usize = 512;

/// The requests for one group that are waiting for a leader's confirmation.
#[derive(Debug, Default)]
struct Asking {
    request_ids: Vec<RequestId>,
    /// Whether an operator has accepted the loss of a last copy.
    is_accepted: bool,
    /// Whether a leader of this copy's lineage has reported that the server is a member.
    is_member: bool,
    deadline: Time,
    ask_at: Time,
    /// The number of the current question, and where the log ended when it was first asked.
    question: Option<(u64, Position)>,
    /// The servers that may know the group.
    servers: BTreeSet<ServerId>,
}

/// The requests to discard a group.
#[derive(Debug, Default)]
pub(crate) struct Discards {
    asking: BTreeMap<GroupId, Asking>,
    /// The requests for groups that were not loaded, and whose record is not durable yet.
    writing: BTreeMap<GroupId, Vec<RequestId>>,
    questions: u64,
}

impl Discards {
    /// The servers that the requests need a connection to.
    pub(crate) fn wanted_peers(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.asking.values().flat_map(|asking| &asking.servers).copied()
    }

    pub(crate) fn deadline(&self) -> Time {
        self.asking.values().map(|asking| asking.ask_at.min(asking.deadline)).min().unwrap_or(Time::NEVER)
    }
}

/// This server's copy of a group.
struct Copy {
    /// The lineage, or the mark that has replaced it.
    lineage: Lineage,
    last: Position,
    floor: Option<Floor>,
    /// The members of the latest configuration.
    members: Vec<Member>,
    is_superseded: bool,
    /// Whether the server knows that its removal is committed.
    is_removed: bool,
    is_unloading: bool,
}

impl Endpoint {
    /// Whether this server has discarded a group, and has not obtained its bootstrap entry since.
    pub fn is_discarded(&self, id: GroupId) -> bool {
        let storage = &self.shared.log.storage;
        storage.floor(id).is_some() && storage.last_index(id) == 0
    }

    fn copy(&self, id: GroupId) -> Option<Copy> {
        let me = self.shared.server.me.id;
        if let Some(slot) = self.groups.get(id) {
            let (group, life) = (slot.common.bootstrapped.as_ref()?, &slot.common.life);
            let configuration = group.raft.configuration();
            return Some(Copy {
                lineage: group.lineage,
                last: group.raft.last(),
                floor: slot.common.floor,
                members: configuration.members.clone(),
                is_superseded: life.is_superseded(),
                is_removed: group.raft.removed().is_some(),
                is_unloading: life.is_unloading(),
            });
        }

        let (group, floor) = (self.stored.get(id)?, self.shared.log.storage.floor(id));
        let committed = Floor::in_lineage(floor, group.encoded_lineage()).index + 1..=group.log.commit;
        let latest = group.decoded.as_ref().ok().map(|decoded| decoded.latest());
        Some(Copy {
            lineage: group.encoded_lineage(),
            last: group.log.last,
            floor,
            members: group.members().to_vec(),
            is_superseded: group.standing() == Standing::Superseded,
            is_removed: latest
                .is_some_and(|(index, members)| committed.contains(index) && members.removed.contains(&me)),
            is_unloading: false,
        })
    }

    /// Handles a request to discard a group. It succeeds at once if there is no copy.
    pub(crate) fn discard(&mut self, now: Time, id: GroupId, request_id: RequestId, is_accepted: bool, deadline: Time) {
        let storage = &self.shared.log.storage;
        if !self.shared.server.is_running() {
            self.complete(id, vec![request_id], Outcome::NotApplied(NotApplied::Stopped));
        } else if storage.is_discarding(id) {
            let is_loaded = self.is_started(id);
            self.with_group(now, id, |_, cx| _ = cx.common.life.await_unloading(request_id));
            if !is_loaded {
                self.discards.writing.entry(id).or_default().push(request_id);
            }
        } else if storage.format() < Format::THIRD && storage.last_index(id) > 0 {
            let reason = "discarding a group would prevent a downgrade of this server. Run `raftctl upgrade` for one of its \
                          other groups first. If it has no other group, delete its data directory instead";
            self.complete(id, vec![request_id], Outcome::NotApplied(NotApplied::InvalidState(reason.into())));
        } else {
            // The application and an operator often ask at the same time.
            let asking = self.discards.asking.entry(id).or_default();
            asking.request_ids.push(request_id);
            asking.is_accepted |= is_accepted;
            (asking.deadline, asking.ask_at) = (asking.deadline.max(deadline), now);
        }
    }

    /// Disregards the answers to earlier questions, because a leader is about to add this server.
    pub(super) fn restart_discard(&mut self, id: GroupId) {
        if let Some(asking) = self.discards.asking.get_mut(&id) {
            asking.question = None;
        }
    }

    /// Repeats the questions that are due, and gives up on those that have remained unanswered.
    pub(crate) fn advance_discards(&mut self, now: Time) {
        let is_running = self.shared.server.is_running();
        let is_due = |asking: &Asking| !is_running || now >= asking.ask_at.min(asking.deadline);
        for id in Vec::from_iter(self.discards.asking.iter().filter(|(_, it)| is_due(it)).map(|(id, _)| *id)) {
            self.advance_discard(now, id);
        }
    }

    /// Completes the requests for groups that were not loaded, once their record is durable.
    pub(crate) fn finish_discards(&mut self) {
        let (storage, is_running) = (&self.shared.log.storage, self.shared.server.is_running());
        let finished = self.discards.writing.extract_if(.., |id, _| !is_running || !storage.is_discarding(*id));
        for (id, request_ids) in Vec::from_iter(finished) {
            let outcome = if is_running { Outcome::GroupStopped } else { Outcome::Unknown(Unknown::Stopped) };
            self.shared.effects.push(Effect::Placed { group: id });
            self.complete(id, request_ids, outcome);
        }
    }

    fn advance_discard(&mut self, now: Time, id: GroupId) {
        let Asking { is_accepted, is_member, deadline, .. } = self.discards.asking[&id];
        if !self.shared.server.is_running() {
            return self.end_discard(id, Outcome::NotApplied(NotApplied::Stopped));
        }
        let Some(copy) = self.copy(id) else { return self.end_discard(id, Outcome::GroupStopped) };

        if is_accepted && (copy.is_superseded || copy.is_removed) && !copy.is_unloading {
            self.carry_out_discard(now, id, &copy);
        } else if copy.is_superseded && !is_accepted {
            self.refuse_discard(id, only_copy_of_some_commands(id));
        } else if now < deadline {
            self.ask_for_confirmation(now, id, &copy);
            let leads = |group: &Bootstrapped| group.raft.has_settled_members() && !copy.is_removed;
            if self.groups.active(id).is_some_and(leads) {
                self.note_membership(now, id);
            }
        } else if is_member {
            self.refuse_as_member(id);
        } else if copy.is_removed {
            let reason = format!(
                "no leader of group {id} has responded, so this may be its last copy. Start the group's members, or \
                 run {CONFIRM}"
            );
            self.refuse_discard(id, reason);
        } else {
            let reason = format!(
                "this server is a member of group {id} as far as it knows, and no leader of the group has responded. \
                 Run `raftctl status --group {id}` for advice"
            );
            self.refuse_discard(id, reason);
        }
    }

    fn ask_for_confirmation(&mut self, now: Time, id: GroupId, copy: &Copy) {
        for member in &copy.members {
            self.ask_server(id, member.id, &member.address);
        }

        let Some(asking) = self.discards.asking.get_mut(&id) else { return };
        asking.ask_at = now + self.shared.settings.heartbeat_interval;
        asking.question.take_if(|(_, last)| *last != copy.last);
        self.discards.questions += 1;
        let (number, _) = *asking.question.get_or_insert((self.discards.questions, copy.last));

        // The group may have moved to servers that this copy does not know, but another group does.
        let peers = &mut self.shared.peers;
        for peer in peers.ids() {
            peers.send_if_supported(id, peer, &PeerMessage::PresenceQuery { number });
        }
    }

    /// Dials a server for the sake of a request. Another group may know a more recent address.
    fn ask_server(&mut self, id: GroupId, server: ServerId, address: &str) {
        let (shared, Some(asking)) = (&mut self.shared, self.discards.asking.get_mut(&id)) else { return };
        let is_valid = server.0 != 0 && server != shared.server.me.id && MemberSpec::check_address(address).is_ok();
        if is_valid && asking.servers.len() < MAX_ASKED && asking.servers.insert(server) {
            shared.peers.choose_again();
            if shared.peers.address_of(server).is_none() {
                shared.peers.know(server, address, shared.random.u64(..), &mut shared.effects);
            }
        }
    }

    /// Handles a peer's answer to a question of [`Endpoint::ask_for_confirmation`].
    pub(crate) fn on_discard_answer(&mut self, now: Time, id: GroupId, number: u64, presence: &Presence) {
        let (Some(copy), Some(asking)) = (self.copy(id), self.discards.asking.get(&id)) else { return };
        if asking.question != Some((number, copy.last)) || copy.is_unloading || copy.is_superseded {
            return;
        }

        match *presence {
            Presence::Known { leader: Some((leader, ref address)) } => self.ask_server(id, leader, address),
            Presence::Absent { .. } | Presence::Known { leader: None } => {}
            Presence::Member(lineage) | Presence::NotMember(lineage, _) if lineage != copy.lineage => {
                // A witness has no data that could be recovered.
                if asking.is_accepted || self.is_witness() {
                    self.carry_out_discard(now, id, &copy);
                } else {
                    self.refuse_discard(id, only_copy_of_some_commands(id));
                }
            }
            Presence::Member(_) => self.note_membership(now, id),
            Presence::NotMember(_, term) => {
                if (ConfirmedRemoval { term }).covers(copy.last) {
                    self.carry_out_discard(now, id, &copy);
                }
            }
        }
    }

    fn carry_out_discard(&mut self, now: Time, id: GroupId, copy: &Copy) {
        let Some(Asking { request_ids, .. }) = self.discards.asking.remove(&id) else { return };
        self.with_group(now, id, |group, cx| group.stop_to_discard(cx, &request_ids));

        let position = copy.last.max(Floor::in_lineage(copy.floor, copy.lineage));
        let (floor, is_loaded) = (Floor { lineage: copy.lineage, position }, self.is_started(id));
        self.shared.log.leave(id, floor, is_loaded);
        if !is_loaded {
            self.stored.0.remove(&id);
            self.discards.writing.entry(id).or_default().extend(request_ids);
        }

        self.shared.peers.choose_again();
        self.shared.peers.disown_to_all(id, &PeerMessage::NotStored, &mut self.shared.effects);
    }

    /// Refuses a request because the server is a member. After a recovery, the old group may have a leader too, so an
    /// operator's request first waits briefly for the leader of another lineage.
    fn note_membership(&mut self, now: Time, id: GroupId) {
        match self.discards.asking.get_mut(&id).filter(|asking| asking.is_accepted) {
            Some(asking) => {
                asking.is_member = true;
                asking.deadline = asking.deadline.min(now + self.shared.settings.election_timeout * 2);
            }
            None => self.refuse_as_member(id),
        }
    }

    fn refuse_as_member(&mut self, id: GroupId) {
        let me = self.shared.server.me.id;
        let reason = format!(
            "server {me} is a member of group {id}, or is being added to it. To take it out of the group, run `raftctl \
             remove {me} --group {id}` first"
        );
        self.refuse_discard(id, reason);
    }

    fn refuse_discard(&mut self, id: GroupId, reason: String) {
        self.end_discard(id, Outcome::NotApplied(NotApplied::InvalidState(reason)));
    }

    fn end_discard(&mut self, id: GroupId, outcome: Outcome) {
        let request_ids = self.discards.asking.remove(&id).map(|asking| asking.request_ids);
        self.shared.peers.choose_again();
        self.complete(id, request_ids.unwrap_or_default(), outcome);
    }
}

fn only_copy_of_some_commands(id: GroupId) -> String {
    format!(
        "group {id} continues with another lineage (history), so this server may have the last copy of some commands. \
         `raftctl log` shows them. To give them up, run {CONFIRM}"
    )
}
