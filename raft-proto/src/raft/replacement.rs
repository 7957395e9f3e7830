//! Automatic replacement: a server that the group does not count takes the place of the member whose name it has (ours).
//! It may be empty, or have been a member before. Then it keeps its id, its vote and its log, as a member does that was cut off.
//!
//! 1. The leader adds it as a learner. A learner with the name of a voter is that voter's *successor*.
//! 2. When the successor has caught up, the leader swaps it and its *predecessor* in one joint change.
//!
//! Before each step, the leader has heard nothing from the predecessor for `replace_after`, in its own term, and the other
//! voters are a majority that has caught up. So a sign of the predecessor cancels the swap, and a new leader counts anew.
//! Successors of several names catch up side by side, so a slow one holds up no other. The configuration says all that the next leader must know.
//!
//! These are ordinary membership changes, so no commit and no election relies on the time. The rules protect availability:
//! a voter that lives keeps its vote, and the count of voters never falls.

use std::collections::BTreeMap;
use std::time::Duration;

use super::replica::Replica;
use super::{Directory, Leader, Raft};
use crate::types::{Change, Member, MemberChange, MemberRole, ServerId, Time};

impl Raft {
    /// Takes the first step, if its time has come, for a server that asks for the place of its name and answers at this address.
    /// Returns whether this leader added it. If not, nothing has changed, and the server asks again.
    pub fn admit_successor(
        &mut self,
        now: Time,
        (id, directory): (ServerId, Directory),
        (address, metadata): (String, Vec<u8>),
    ) -> bool {
        let Some((leader, replica)) = self.leading() else { return false };
        let configuration = replica.configuration();
        let predecessor = directory.name.and_then(|name| configuration.named(name));
        let Some(predecessor) = predecessor.filter(|it| it.is_witness == directory.is_witness) else { return false };
        let namesakes = || configuration.members.iter().filter(|member| member.name == directory.name);
        let is_due = namesakes().all(|member| leader.is_gone(replica, now, member.id));
        if !is_due || !leader.can_do_without(replica, now, predecessor.id) {
            return false;
        }
        // The learners of this name have lost their directories, too.
        let learners = namesakes().filter(|member| member.role == MemberRole::Learner);
        let add =
            MemberChange::Add { id, role: MemberRole::Learner, priority: predecessor.priority, address, metadata };
        let changes = Vec::from_iter(learners.map(|member| MemberChange::Remove { id: member.id }).chain([add]));
        self.change_members(now, &changes, &BTreeMap::from([(id, directory)]), Duration::ZERO).is_ok()
    }

    /// The same for a name that is vacant after a restore. The server gets a vote when it has caught up.
    pub fn fill_vacancy(
        &mut self,
        now: Time,
        (id, directory): (ServerId, Directory),
        (address, metadata): (String, Vec<u8>),
    ) -> bool {
        // The snapshot may be long.
        const DAY: Duration = Duration::from_secs(24 * 3600);
        let add =
            MemberChange::Add { id, role: MemberRole::Voter, priority: Member::DEFAULT_PRIORITY, address, metadata };
        self.change_members(now, &[add], &BTreeMap::from([(id, directory)]), DAY).is_ok()
    }
}

impl Leader {
    /// Takes a second step whose time has come, or removes a successor that is gone while its predecessor is back.
    pub(super) fn advance_replacement(&mut self, replica: &mut Replica, now: Time) {
        let configuration = replica.configuration().clone();
        if configuration.change.is_some() || self.transfer.is_some() || self.check_ready(replica).is_err() {
            return;
        }
        let mut target = configuration.members.clone();
        for (old, new) in configuration.successions() {
            if self.is_gone(replica, now, old.id) {
                if !self.is_current(replica, now, new.id) || !self.can_do_without(replica, now, old.id) {
                    continue;
                }
                target.retain(|member| member.id != old.id);
                target.iter_mut().filter(|member| member.id == new.id).for_each(|it| it.role = MemberRole::Voter);
                // If not, too many full voters are gone, and the next one is swapped in the same change.
                if self.is_log_start_stable_in(replica, &target) {
                    let change = Change { target, added: Vec::new(), deadline: self.log_time(replica, now) };
                    self.append_configuration(replica, now, configuration.joint(&change));
                    return;
                }
            } else if self.is_gone(replica, now, new.id) && self.is_heard(replica, now, old.id) {
                let others = configuration.members.iter().filter(|member| member.id != new.id).cloned().collect();
                let reached = configuration.reached(others, configuration.settings.clone());
                return self.end_change(replica, now, reached, super::ChangeEnd::Cancelled);
            }
        }
    }

    /// Whether a member has given this leader no sign of life for `replace_after`. The time begins with the term.
    fn is_gone(&self, replica: &Replica, now: Time, id: ServerId) -> bool {
        let silence = self.peers.get(&id).map(|peer| now.since(peer.heard_at.max(peer.seen_at)));
        silence.zip(replica.options.replace_after).is_some_and(|(silence, after)| silence >= after)
    }

    /// Whether a member answers, and has what was committed two heartbeats ago.
    pub(super) fn is_current(&self, replica: &Replica, now: Time, id: ServerId) -> bool {
        let needed = self.change.settled().max(self.first_of_term);
        id == replica.id
            || self.is_heard(replica, now, id) && self.peers.get(&id).is_some_and(|peer| peer.counted() >= needed)
    }

    /// Whether the voters besides this member are a majority that has caught up. The joint phase needs them.
    fn can_do_without(&self, replica: &Replica, now: Time, id: ServerId) -> bool {
        super::quorum::is_quorum(replica.configuration(), |voter| voter != id && self.is_current(replica, now, voter))
    }

    /// A member lives, although it may not answer: it asks for votes, or has completed a handshake.
    pub(super) fn see(&mut self, now: Time, id: ServerId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.seen_at = now;
        }
    }
}
