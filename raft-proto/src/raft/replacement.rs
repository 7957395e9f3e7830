//! Automatic replacement (an extension to Raft): a non-member replaces the member that has the same name.
//!
//! The new server may be empty or may have been a member before. In the latter case it keeps its ID, vote and log, like
//! a member that was partitioned. Replacement has two steps:
//!
//! 1. The leader adds the server as a learner. A learner with the same name as a voter is that voter's *successor*.
//! 2. Once the successor has caught up, the leader swaps it with its *predecessor* in a single joint change.
//!
//! Each step requires that the leader has not heard from the predecessor for `replace_after` within its own term, and
//! that the other voters form a caught-up majority. Any sign of life from the predecessor therefore cancels the swap,
//! and a new leader restarts the wait. Successors for different names catch up concurrently, so a slow one does not
//! delay the others. The configuration contains everything that the next leader needs to continue.
//!
//! A name that a restore or a recovery left vacant (`types/vacancy.rs`) takes the same steps, but has no predecessor to
//! wait for. A witness remains a learner until enough full servers are voters, so servers can return in any order.
//!
//! Both steps are ordinary membership changes, so the safety of commits and elections does not depend on timing. The
//! rules above protect availability: a live voter keeps its vote, and the number of voters never decreases.

use std::collections::BTreeMap;
use std::time::Duration;

use super::replica::Replica;
use super::{Directory, Leader, Raft};
use crate::types::{Change, Configuration, MemberChange, MemberRole, ServerId, Time};

impl Raft {
    /// Performs the first step, if it is due, for a server at `address` that asks to replace the member with its name.
    /// Returns whether the server was added. If not, nothing has changed, and the server retries later.
    pub fn admit_successor(
        &mut self,
        now: Time,
        (id, directory): (ServerId, Directory),
        (address, metadata): (String, Vec<u8>),
    ) -> bool {
        let Some((leader, replica)) = self.leading() else { return false };
        let configuration = replica.configuration();
        let predecessor = directory.name.and_then(|name| configuration.place_of(name));
        let Some(predecessor) = predecessor.filter(|place| place.is_witness == directory.is_witness) else {
            return false;
        };

        let namesakes = || configuration.members.iter().filter(|member| member.name == directory.name);
        let is_due = namesakes().all(|member| leader.is_gone(replica, now, member.id));
        if !is_due || !leader.can_do_without(replica, now, predecessor.id) {
            return false;
        }

        // Any learners with this name have also lost their data directories, so remove them.
        let learners = namesakes().filter(|member| member.role == MemberRole::Learner);
        let add =
            MemberChange::Add { id, role: MemberRole::Learner, priority: predecessor.priority, address, metadata };
        let changes = Vec::from_iter(learners.map(|member| MemberChange::Remove { id: member.id }).chain([add]));
        self.change_members(now, &changes, &BTreeMap::from([(id, directory)]), Duration::ZERO).is_ok()
    }
}

impl Leader {
    /// Performs the second step if it is due, or removes a successor that has disappeared while its predecessor has
    /// returned.
    pub(super) fn advance_replacement(&mut self, replica: &mut Replica, now: Time) {
        if replica.configuration().members.iter().all(|member| member.role != MemberRole::Learner) {
            return;
        }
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
                for member in target.iter_mut().filter(|member| member.id == new.id) {
                    member.role = MemberRole::Voter;
                }

                // If the log start would not be stable, too many full voters are gone, so continue and include the next
                // swap in the same change.
                if self.is_log_start_stable_in(replica, &target) {
                    let change = Change { target, added: Vec::new(), deadline: self.log_time(replica, now) };
                    self.append_configuration(replica, now, configuration.joint(&change));
                    return;
                }
            } else if self.is_gone(replica, now, new.id) && self.is_responsive(replica, now, old.id) {
                let others = configuration.members.iter().filter(|member| member.id != new.id).cloned().collect();
                let reached = configuration.reached(others, configuration.settings.clone());
                return self.end_change(replica, now, reached, super::ChangeEnd::Cancelled);
            }
        }
        self.fill_vacancy(replica, now, &configuration);
    }

    /// Performs the second step for one learner whose name is vacant, if it is due.
    fn fill_vacancy(&mut self, replica: &mut Replica, now: Time, configuration: &Configuration) {
        for (at, new) in configuration.members.iter().enumerate().filter(|(_, it)| configuration.awaits_vacancy(it)) {
            let is_ready = self.is_current(replica, now, new.id) && self.can_do_without(replica, now, new.id);
            if !is_ready || replica.options.replace_after.is_none() {
                continue;
            }

            let mut target = configuration.members.clone();
            target[at].role = MemberRole::Voter;
            // This also keeps a witness waiting until the full voters would be a majority.
            if self.is_log_start_stable_in(replica, &target) {
                let change = Change { target, added: Vec::new(), deadline: self.log_time(replica, now) };
                self.append_configuration(replica, now, configuration.joint(&change));
                return;
            }
        }
    }

    /// Whether a member has shown no sign of life for `replace_after`, counting only the current term.
    fn is_gone(&self, replica: &Replica, now: Time, id: ServerId) -> bool {
        let silence = self.peers.get(&id).map(|peer| now.since(peer.heard_at.max(peer.seen_at)));
        silence.zip(replica.options.replace_after).is_some_and(|(silence, after)| silence >= after)
    }

    /// Whether a member is responsive and has every entry that was committed two heartbeats ago.
    pub(super) fn is_current(&self, replica: &Replica, now: Time, id: ServerId) -> bool {
        let needed = self.change.settled().max(self.first_of_term);
        id == replica.id
            || self.is_responsive(replica, now, id) && self.peers.get(&id).is_some_and(|peer| peer.counted() >= needed)
    }

    /// Whether the voters other than `id` form a caught-up majority, which the joint phase requires.
    fn can_do_without(&self, replica: &Replica, now: Time, id: ServerId) -> bool {
        super::quorum::is_quorum(replica.configuration(), |voter| voter != id && self.is_current(replica, now, voter))
    }

    /// Records a sign of life other than a reply: a vote request or a completed handshake.
    pub(super) fn see(&mut self, now: Time, id: ServerId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.seen_at = now;
        }
    }
}
