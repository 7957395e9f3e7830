//! The configurations that a membership change passes through (§6, Figure 11).
//!
//! A change that does not affect the set of voters needs one new configuration. Any other change needs up to three. The
//! first adds the new voters as learners. The second is the *joint* configuration, in which every decision requires
//! separate majorities of the old and the new voters. The third is the target configuration. `membership.rs` decides
//! when to append each of them.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::{
    Change, Configuration, Format, GroupSettings, Identity, LogTime, Member, MemberChange, MemberRole, ServerId,
    ServerName,
};

/// A server's data directory, as described in its handshake. See [`Member`] for the meaning of the fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Directory {
    pub(crate) identity: Identity,
    pub(crate) name: Option<ServerName>,
    pub(crate) is_witness: bool,
}

impl Directory {
    /// The directory of an unnamed full server.
    pub(crate) fn plain(identity: Identity) -> Self {
        Self { identity, name: None, is_witness: false }
    }
}

/// Data directories by server ID.
pub type Directories = BTreeMap<ServerId, Directory>;

/// Explains why a data directory cannot be added under the ID of a removed server.
pub fn id_in_use(id: ServerId) -> String {
    format!(
        "ID {id} has belonged to another data directory in this group, and IDs cannot be reused: give the server a new \
         ID and an empty directory"
    )
}

/// Returns the members, sorted by ID, and the settings that result from applying `changes`. `directories` describes the
/// servers being added.
///
/// # Errors
///
/// Returns a description of the problem if the changes conflict with the configuration or with each other.
pub(super) fn target_of(
    configuration: &Configuration,
    changes: &[MemberChange],
    directories: &Directories,
) -> Result<(Vec<Member>, GroupSettings), String> {
    let mut members = members_by_id(&configuration.members);
    let mut settings = configuration.settings.clone();
    for change in changes {
        let unknown = |id: ServerId| format!("server {id} is not a member of the group");
        match change {
            MemberChange::Add { id, role, priority, address, metadata } => {
                if members.contains_key(id) {
                    return Err(format!("server {id} is already a member"));
                }
                if configuration.member(*id).is_some() {
                    return Err(format!("server {id} cannot be removed and added in the same change"));
                }
                if configuration.removed.contains(id) && configuration.versions.format < Format::THIRD {
                    return Err(format!(
                        "server {id} was previously a member, and cannot return while the group has format {}: upgrade \
                         all members, and run `raftctl upgrade`",
                        configuration.versions.format
                    ));
                }

                let Some(&Directory { identity, name, is_witness }) = directories.get(id) else {
                    return Err(format!("server {id} did not complete the handshake at {address}"));
                };
                let (id, role, priority) = (*id, *role, *priority);
                let (address, metadata) = (address.clone(), metadata.clone());
                members.insert(id, Member { id, role, priority, identity, address, metadata, name, is_witness });
            }
            MemberChange::Remove { id } => {
                if members.remove(id).is_none() && configuration.vacancies.iter().all(|vacancy| vacancy.id != *id) {
                    return Err(unknown(*id));
                }
            }
            MemberChange::SetRole { id, role } => members.get_mut(id).ok_or_else(|| unknown(*id))?.role = *role,
            MemberChange::SetPriority { id, priority } => {
                members.get_mut(id).ok_or_else(|| unknown(*id))?.priority = *priority;
            }
            MemberChange::SetAddress { id, address } => {
                members.get_mut(id).ok_or_else(|| unknown(*id))?.address.clone_from(address);
            }
            MemberChange::SetMetadata { id, metadata } => {
                members.get_mut(id).ok_or_else(|| unknown(*id))?.metadata.clone_from(metadata);
            }
            MemberChange::SetSettings(given) => {
                given.check()?;
                settings.clone_from(given);
            }
            MemberChange::ResetWallTime => {}
        }
    }

    let members: Vec<_> = members.into_values().collect();
    if !members.iter().any(|member| member.role == MemberRole::Voter) {
        return Err("the group would have no voters".into());
    }
    Configuration::check_witnesses(&members)?;

    let voters = members.iter().filter(|it| it.role == MemberRole::Voter);
    let mut names = BTreeSet::new();
    if let Some(name) = voters.filter_map(|it| it.name.as_ref()).find(|name| !names.insert(name.as_str())) {
        return Err(format!("two voters would have the name {name}: remove one of them in the same change"));
    }

    // Do not strand a replacement server as a learner, where it would count as ready but never be promoted.
    let has_voter = |new: &Member| new.name.is_some_and(|name| names.contains(name.as_str()));
    let is_stranded = |new: &Member| members.iter().any(|it| it.id == new.id) && !has_voter(new);
    if let Some((Member { id: old, .. }, Member { id: new, .. })) =
        configuration.successions().find(|(_, new)| is_stranded(new))
    {
        return Err(format!(
            "server {new} is about to replace server {old}: wait for the replacement to finish, promote the new \
             server in the same change, or remove it first"
        ));
    }

    if members.len() > Configuration::MAX_MEMBERS {
        return Err(format!(
            "the group would have {} members, but the maximum is {}",
            members.len(),
            Configuration::MAX_MEMBERS
        ));
    }
    Ok((members, settings))
}

impl Configuration {
    /// The first configuration of a voter change. New voters start as learners, and no member is demoted or removed
    /// yet. All other changes take effect immediately.
    pub(super) fn learning(&self, target: Vec<Member>, deadline: LogTime, settings: GroupSettings) -> Self {
        let mut members = members_by_id(&self.members);
        let mut added = Vec::new();
        for member in &target {
            let role = self.member(member.id).map(|present| present.role);
            if role.is_none() {
                added.push(member.id);
            }
            let role = role.unwrap_or(MemberRole::Learner);
            members.insert(member.id, Member { role, ..member.clone() });
        }

        Self {
            members: members.into_values().collect(),
            outgoing_voters: Vec::new(),
            removed: self.removed_except(&target),
            vacancies: self.vacancies.clone(),
            change: Some(Change { target, added, deadline }),
            settings,
            versions: self.versions,
        }
    }

    /// The joint configuration (§6), in which decisions require separate majorities of the old and the new voters. A
    /// member that is being removed or demoted is listed as a learner, but still counts toward the old majority.
    pub(super) fn joint(&self, change: &Change) -> Self {
        let mut members = members_by_id(&self.members);
        for member in members.values_mut() {
            member.role = MemberRole::Learner;
        }
        members.extend(change.target.iter().map(|member| (member.id, member.clone())));

        Self {
            members: members.into_values().collect(),
            outgoing_voters: self.voters().collect(),
            removed: self.removed.clone(),
            vacancies: self.vacancies.clone(),
            change: Some(change.clone()),
            settings: self.settings.clone(),
            versions: self.versions,
        }
    }

    /// The final configuration of a successful change.
    pub(super) fn reached(&self, target: Vec<Member>, settings: GroupSettings) -> Self {
        Self { settings, ..self.with_members(target) }
    }

    /// The final configuration of an aborted change, without the servers that the change added.
    pub(super) fn aborted(&self, change: &Change) -> Self {
        let stays = |member: &&Member| !change.added.contains(&member.id);
        self.with_members(self.members.iter().filter(stays).cloned().collect())
    }
}

/// The voters among `members`.
pub(super) fn voters_among(members: &[Member]) -> impl Iterator<Item = ServerId> + '_ {
    members.iter().filter(|member| member.role == MemberRole::Voter).map(|member| member.id)
}

fn members_by_id(members: &[Member]) -> BTreeMap<ServerId, Member> {
    let mut by_id = BTreeMap::new();
    for member in members {
        by_id.insert(member.id, member.clone());
    }
    by_id
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::tests::{add, configuration, remove};

    /// Voters 1, 2 and 3 become 2, 3 and 10.
    fn replace_1_by_10() -> (Configuration, Vec<Member>) {
        let changes = [remove(1), add(10, MemberRole::Voter)];
        let directories = BTreeMap::from([(ServerId(10), Directory::plain(Identity([10; 16])))]);
        let (target, settings) = target_of(&configuration(1..=3), &changes, &directories).expect("a valid change");
        (configuration(1..=3).learning(target.clone(), LogTime(9), settings), target)
    }

    fn voters(configuration: &Configuration) -> Vec<u64> {
        configuration.voters().map(|id| id.0).collect()
    }

    #[test]
    fn a_removed_server_can_return_from_format_3_on() {
        let (learning, target) = replace_1_by_10();
        let mut replaced = learning.reached(target, learning.settings.clone());
        let add = |to: &Configuration, id| {
            let directories = BTreeMap::from([(ServerId(id), Directory::plain(Identity([10; 16])))]);
            target_of(to, &[add(id, MemberRole::Voter)], &directories)
        };
        assert!(add(&replaced, 4).is_ok() && add(&replaced, u64::MAX).is_ok());
        assert!(add(&replaced, 1).expect_err("the ID is rejected").contains("raftctl upgrade"));

        replaced.versions.format = Format::THIRD;
        let (target, settings) = add(&replaced, 1).expect("the server can return");
        assert_eq!(replaced.learning(target.clone(), LogTime(9), settings.clone()).removed, []);
        assert_eq!(replaced.reached(target, settings).removed, []);
    }

    #[test]
    fn a_group_remembers_its_latest_removals() {
        let earlier = Vec::from_iter((100..).take(Configuration::MAX_REMOVED).map(ServerId));
        let (learning, target) = replace_1_by_10();
        let replaced = Configuration { removed: earlier.clone(), ..learning }.with_members(target);
        assert_eq!(replaced.removed, [&earlier[1..], &[ServerId(1)]].concat());
    }

    #[test]
    fn a_new_voter_begins_as_a_learner() {
        let (learning, _) = replace_1_by_10();
        assert_eq!(voters(&learning), [1, 2, 3]);
        assert_eq!(learning.member(ServerId(10)).map(|member| member.role), Some(MemberRole::Learner));
        assert!(!learning.is_placed(ServerId(10)) && learning.is_placed(ServerId(1)));
    }

    #[test]
    fn a_joint_configuration_has_the_old_and_the_new_voters() {
        let (learning, target) = replace_1_by_10();
        let joint = learning.joint(learning.change.as_ref().expect("a change in progress"));
        assert_eq!(voters(&joint), [2, 3, 10]);
        assert_eq!(joint.outgoing_voters, [1, 2, 3].map(ServerId));
        let reached = joint.reached(target, joint.settings.clone());
        assert_eq!(voters(&reached), [2, 3, 10]);
        assert!(reached.outgoing_voters.is_empty() && reached.change.is_none());
    }

    #[test]
    fn an_aborted_change_removes_the_servers_it_added() {
        let (learning, _) = replace_1_by_10();
        let aborted = learning.aborted(learning.change.as_ref().expect("a change in progress"));
        assert_eq!(aborted.members, configuration(1..=3).members);
        assert_eq!(aborted.removed, [ServerId(10)], "the ID belongs to that directory");
    }
}
