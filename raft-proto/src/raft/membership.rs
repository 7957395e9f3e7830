//! Membership changes (§6; dissertation chapter 4).
//!
//! A change is a single operation with a single result, no matter how many members it adds, removes, promotes or
//! demotes. If the voters stay the same, it appends one configuration. Otherwise it appends up to three (`joint.rs`):
//! one in which the new voters *catch up* as learners, the *joint* configuration, and the target. Each configuration
//! takes effect as soon as it is appended, and is appended only after the previous one is committed, so the quorums of
//! consecutive configurations always overlap.
//!
//! The first configuration includes the target and the deadline, so that a new leader can continue the change. The
//! change can be aborted until a leader appends the joint configuration. From then on it must run to completion,
//! because a majority of the new voters may already have the joint configuration, and no decision is possible without
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::effect::ChangeEnd;
use super::joint::{Directories, Directory, target_of, voters_among};
use super::progress::Progress;
use super::replica::Replica;
use super::{Effect, Leader, Raft, StepDown};
use crate::codec;
use crate::types::phrases::IN_JOINT_PHASE;
use crate::types::{
    Change, Configuration, EntryKind, GroupSettings, Identity, Index, Member, MemberChange, Message, NewEntry,
    ServerId, Time,
};

/// Why a membership change was rejected. Nothing was appended to the log.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChangeRefusal {
    /// This server is not the leader.
    #[error("this server is not the leader of the group")]
    NotLeader,
    /// The leader has not yet committed an entry in its term, so it may be unaware of a change in progress
    /// (dissertation §4.1 and its correction).
    #[error("the leader has not committed an entry in its term yet: try again in a moment")]
    NotReady,
    /// Another membership change or a leadership transfer is in progress.
    #[error("another membership change or a leadership transfer is in progress: wait for it to finish, or cancel it")]
    InProgress,
    /// There is no change to cancel.
    #[error("no membership change is in progress")]
    NothingToCancel,
    /// The change can no longer be canceled.
    #[error("{IN_JOINT_PHASE} and can no longer be canceled")]
    TooLate,
    /// Too few of the resulting voters are running, so the group would be unable to commit.
    #[error(
        "the change would leave {voters} voters, of which {} not responding, so the group would be unable to commit: \
         start the unresponsive servers first, or remove them instead",
        servers_with_verb(.silent)
    )]
    NoMajority {
        /// How many voters the group would have.
        voters: usize,
        /// The voters that have not responded for an election timeout, sorted by ID.
        silent: Vec<ServerId>,
    },
    /// The change is invalid for the given reason.
    #[error("{0}")]
    Invalid(String),
}

/// Formats `ids` as `server 3 is` or `servers 3, 4 are`.
fn servers_with_verb(ids: &[ServerId]) -> String {
    let listed: Vec<_> = ids.iter().map(ServerId::to_string).collect();
    if ids.len() == 1 { format!("server {} is", listed[0]) } else { format!("servers {} are", listed.join(", ")) }
}

/// The leader's volatile state for a membership change. The rest of the state is in the log's configurations.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct ChangeState {
    /// Whether the operator has canceled the change.
    is_cancelled: bool,
    /// The index of the change's final entry, and the outcome. The change is finished once that entry is committed.
    ending: Option<(Index, ChangeEnd)>,
    /// The commit index two heartbeats ago and one heartbeat ago. A learner that has reached the former is caught up.
    commits: [Index; 2],
}

impl ChangeState {
    /// Samples the commit index. Called once per heartbeat interval.
    pub(super) fn note_commit(&mut self, commit: Index) {
        self.commits = [self.commits[1], commit];
    }

    /// Whether the change's final entry has been appended but the outcome has not been reported yet.
    pub(super) fn is_ending(&self) -> bool {
        self.ending.is_some()
    }

    /// The commit index two heartbeats ago.
    pub(super) fn settled(&self) -> Index {
        self.commits[0]
    }
}

impl Raft {
    /// Starts a membership change. `directories` describes the servers being added, as reported in their handshakes.
    /// The change is aborted if the new voters have not caught up within `abort_after`. [`Effect::ChangeEnded`] reports
    /// the result.
    pub fn change_members(
        &mut self,
        now: Time,
        changes: &[MemberChange],
        directories: &Directories,
        abort_after: Duration,
    ) -> Result<(), ChangeRefusal> {
        let (leader, replica) = self.leading().ok_or(ChangeRefusal::NotLeader)?;
        let (target, settings) = leader.plan_change(replica, now, changes, directories)?;
        if changes.contains(&MemberChange::ResetWallTime) {
            leader.reset_wall_time(replica, now);
        }

        let vacancies = replica.configuration().vacancies_during(changes, &target);
        let configuration = Configuration { vacancies, ..Configuration::clone(replica.configuration()) };
        if voters_among(&target).eq(configuration.voters()) {
            leader.end_change(replica, now, configuration.reached(target, settings), ChangeEnd::Done);
            return Ok(());
        }

        let deadline = leader.log_time(replica, now) + abort_after;
        leader.append_configuration(replica, now, configuration.learning(target, deadline, settings));
        Ok(())
    }

    /// Checks whether a change could start now, assuming that the servers being added complete their handshakes.
    pub fn check_change(&self, now: Time, changes: &[MemberChange]) -> Result<(), ChangeRefusal> {
        let any_identity = changes.iter().filter_map(|change| match change {
            MemberChange::Add { id, .. } => Some((*id, Directory::plain(Identity([0; 16])))),
            _ => None,
        });
        let leader = self.leadership().ok_or(ChangeRefusal::NotLeader)?;
        leader.plan_change(&self.replica, now, changes, &any_identity.collect()).map(drop)
    }

    /// Cancels the change in progress, unless its joint phase has begun. [`Effect::ChangeEnded`] reports the result.
    pub fn cancel_change(&mut self, now: Time) -> Result<(), ChangeRefusal> {
        let (leader, replica) = self.leading().ok_or(ChangeRefusal::NotLeader)?;
        let configuration = replica.configuration();
        if configuration.change.is_none() {
            return Err(ChangeRefusal::NothingToCancel);
        }
        if configuration.is_joint() {
            return Err(ChangeRefusal::TooLate);
        }

        leader.change.is_cancelled = true;
        let outcome = leader.advance_change(replica, now);
        self.step_down_on_error(now, outcome);
        Ok(())
    }
}

impl Leader {
    /// Checks that the change can start now, and returns the resulting members and settings.
    /// [`ChangeRefusal::NotReady`] means that the change is valid and can be retried shortly.
    fn plan_change(
        &self,
        replica: &Replica,
        now: Time,
        changes: &[MemberChange],
        directories: &Directories,
    ) -> Result<(Vec<Member>, GroupSettings), ChangeRefusal> {
        let configuration = replica.configuration();
        if configuration.change.is_some() || self.transfer.is_some() {
            return Err(ChangeRefusal::InProgress);
        }

        let (target, settings) = target_of(configuration, changes, directories).map_err(ChangeRefusal::Invalid)?;
        if settings.lease != configuration.settings.lease && settings.lease > replica.options.election_timeout {
            return Err(ChangeRefusal::Invalid(format!(
                "a lease of {:?} is longer than the election timeout of {:?}",
                settings.lease, replica.options.election_timeout
            )));
        }
        let is_same = target == configuration.members
            && settings == configuration.settings
            && configuration.vacancies_during(changes, &target) == configuration.vacancies;
        if is_same && !changes.contains(&MemberChange::ResetWallTime) {
            return Err(ChangeRefusal::Invalid(
                "the group already has the requested members and settings, so nothing would change".into(),
            ));
        }

        self.check_ready(replica)?;
        self.check_majority(replica, now, &target)?;
        Ok((target, settings))
    }

    /// A change can start only after the leader has committed an entry in its term and the previous change is
    /// committed. A witness leaves membership changes to the next leader.
    pub(super) fn check_ready(&self, replica: &Replica) -> Result<(), ChangeRefusal> {
        if replica.commit < self.first_of_term || replica.options.is_witness {
            return Err(ChangeRefusal::NotReady);
        }
        if !replica.is_configuration_committed() {
            let is_upgrade = !self.change.is_ending() && replica.configuration().change.is_none();
            return Err(if is_upgrade { ChangeRefusal::NotReady } else { ChangeRefusal::InProgress });
        }
        Ok(())
    }

    /// Rejects a voter change that would leave the group without a responsive majority. New servers count as
    /// responsive, because they have to catch up before the joint phase starts.
    fn check_majority(&self, replica: &Replica, now: Time, target: &[Member]) -> Result<(), ChangeRefusal> {
        let (configuration, voters) = (replica.configuration(), voters_among(target).count());
        let is_silent = |&id: &ServerId| configuration.member(id).is_some() && !self.is_responsive(replica, now, id);
        let silent: Vec<_> = voters_among(target).filter(is_silent).collect();
        if voters_among(target).eq(configuration.voters()) || 2 * (voters - silent.len()) > voters {
            return Ok(());
        }
        Err(ChangeRefusal::NoMajority { voters, silent })
    }

    /// Moves the current change to its next step, if it is ready. Does nothing until the previous step's configuration
    /// is committed.
    pub(super) fn advance_change(&mut self, replica: &mut Replica, now: Time) -> Result<(), StepDown> {
        if replica.commit < self.first_of_term || !replica.is_configuration_committed() {
            return Ok(());
        }

        if let Some((index, end)) = self.change.ending.take() {
            self.conclude_change(replica, index, end);
        }

        let configuration = replica.configuration().clone();
        let Some(change) = &configuration.change else {
            // A leader that is no longer a voter steps down once that configuration is committed (§6). It either led
            // the change itself or was elected before the change was committed.
            return if configuration.is_voter(replica.id) { Ok(()) } else { Err(self.leave(replica, now)) };
        };

        if configuration.is_joint() {
            let reached = configuration.reached(change.target.clone(), configuration.settings.clone());
            self.end_change(replica, now, reached, ChangeEnd::Done);
        } else if self.change.is_cancelled {
            self.end_change(replica, now, configuration.aborted(change), ChangeEnd::Cancelled);
        } else if self.have_caught_up(replica, now, change) {
            self.append_configuration(replica, now, configuration.joint(change));
        } else if self.log_time(replica, now) >= change.deadline {
            self.end_change(replica, now, configuration.aborted(change), ChangeEnd::DeadlineExceeded);
        }
        Ok(())
    }

    /// Whether the joint phase can start.
    ///
    /// A server is ready if it has responded within an election timeout and has both the entry that started the change
    /// and every entry that was committed two heartbeats ago. All newly added voters must be ready, as must a majority
    /// of the target voters. In addition, the entries that witnesses have dropped must be stable among the target
    /// voters.
    ///
    /// Without this check, the group could be unable to commit for a long time (dissertation §4.2.1) or even forever,
    /// because the joint phase cannot finish while a majority of the new voters is down.
    fn have_caught_up(&self, replica: &Replica, now: Time, change: &Change) -> bool {
        let (begun, configuration) = replica.configuration_at(Index::MAX);
        let needed = self.change.commits[0].max(self.first_of_term).max(begun);
        let has_all = |peer: &Progress| peer.counted() >= needed;
        let is_ready =
            |id| id == replica.id || self.is_responsive(replica, now, id) && self.peers.get(&id).is_some_and(has_all);

        let are_new_ready = voters_among(&change.target).filter(|&id| !configuration.is_voter(id)).all(is_ready);
        let ready = voters_among(&change.target).filter(|&id| is_ready(id)).count();
        are_new_ready
            && 2 * ready > voters_among(&change.target).count()
            && self.is_log_start_stable_in(replica, &change.target)
    }

    /// Appends the final configuration of the change.
    pub(super) fn end_change(
        &mut self,
        replica: &mut Replica,
        now: Time,
        configuration: Configuration,
        end: ChangeEnd,
    ) {
        let index = self.append_configuration(replica, now, configuration);
        self.change.ending = Some((index, end));
        self.change.is_cancelled = false;
    }

    /// Reports the outcome once the final configuration is committed, and notifies the removed servers. They would
    /// otherwise campaign, because the leader stops contacting them.
    fn conclude_change(&mut self, replica: &mut Replica, index: Index, end: ChangeEnd) {
        let configuration = replica.configuration().clone();
        self.peers.retain(|&id, _| configuration.member(id).is_some());
        replica.effects.push(Effect::ChangeEnded { index, end });

        let earlier = replica.configurations.iter().rev().skip(1).flat_map(|(_, earlier)| &earlier.members);
        let removed = earlier.map(|member| member.id).filter(|id| configuration.removed.contains(id));
        let removed: BTreeSet<_> = removed.filter(|&id| id != replica.id).collect();
        for id in removed {
            replica.send(id, Message::Removed { index });
        }
    }

    /// Appends a configuration. Replication to added servers starts immediately, while removed servers keep receiving
    /// entries until the configuration is committed.
    pub(super) fn append_configuration(
        &mut self,
        replica: &mut Replica,
        now: Time,
        configuration: Configuration,
    ) -> Index {
        let index = replica.log.last().index + 1;
        let payload = Bytes::from(codec::encode(&configuration));
        let entry = NewEntry::of_engine(EntryKind::Configuration, payload);
        let entry = replica.next_entries(self.log_time(replica, now), vec![entry]);
        self.append(replica, entry);

        for member in configuration.members.iter().filter(|member| member.id != replica.id) {
            let added = || Progress::new(now, index, member.is_witness).after(self.last_request);
            self.peers.entry(member.id).or_insert_with(added);
        }

        // Earlier entries may already have a quorum under the new configuration.
        self.count_commit(replica);
        index
    }
}

// ---- membership queries ----

impl Raft {
    /// Whether this server, as far as it knows, has been neither added to the group nor removed from it since it last
    /// began to join.
    pub fn waits_to_be_added(&self) -> bool {
        let (id, (at, committed)) = (self.replica.id, self.replica.configuration_at(self.replica.commit));
        if self.is_below_floor() {
            return self.removed().is_none();
        }
        let is_stranger = at <= self.replica.floor.index || committed.member(id).is_none();
        self.configuration().member(id).is_none() && is_stranger && self.replica.own_removal().is_none()
    }

    /// Whether a server is [placed](Configuration::is_placed) in the committed configuration.
    pub fn is_placed(&self, id: ServerId) -> bool {
        self.replica.configuration_at(self.replica.commit).1.is_placed(id)
    }

    /// A server's identity, from the latest configuration that includes it. This also works for a removed server as
    /// long as such a configuration is retained.
    pub fn identity_of(&self, id: ServerId) -> Option<Identity> {
        let named = |(_, configuration): &(Index, Arc<Configuration>)| Some(configuration.member(id)?.identity);
        self.replica.configurations.iter().rev().find_map(named)
    }

    /// The latest address of every current or former member in the retained configurations.
    pub fn known_addresses(&self) -> BTreeMap<ServerId, String> {
        let members = self.replica.configurations.iter().flat_map(|(_, configuration)| &configuration.members);
        members.map(|member| (member.id, member.address.clone())).collect()
    }

    /// Whether a member has lost entries that it acknowledged to this leader. Such a member no longer receives entries.
    pub fn has_lost_data(&self, id: ServerId) -> bool {
        self.peer(id).is_some_and(Progress::has_lost_data)
    }

    /// The last index known to be durable on each other member, sorted by ID. Empty if this server is not the leader.
    pub fn followers(&self) -> impl Iterator<Item = (ServerId, Index)> + '_ {
        let peers = self.leadership().into_iter().flat_map(|leader| &leader.peers);
        peers.map(|(&id, peer)| (id, peer.counted()))
    }
}
