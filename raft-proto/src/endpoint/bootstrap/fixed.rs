//! The bootstrap state of an initial member with a fixed ID: its arguments, and which members have matching arguments.
//! The protocol is implemented in `stages.rs`.

use std::collections::{BTreeMap, BTreeSet};

use crate::endpoint::context::Context;
use crate::endpoint::event::ConnectionId;
use crate::endpoint::settings::{MemberSpec, Settings};
use crate::endpoint::start_refusal::StartRefusal;
use crate::raft::{Directories, Directory};
use crate::stored::{BootstrapEntry, digest_of, lineage_of};
use crate::types::{
    ClusterId, Configuration, Entry, FirstState, GroupId, GroupSettings, Identity, Member, MemberRole, Revision,
    ServerId,
};

/// An introduction received from a member that was started with the same arguments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Introduction {
    pub(crate) directory: Directory,
    /// Whether the member already has a bootstrap entry.
    pub(crate) is_bootstrapped: bool,
    /// The existing data from which the member wants the group to start.
    pub(crate) offer: Option<FirstState>,
    /// The introduction is valid until this connection closes.
    pub(crate) connection: ConnectionId,
}

/// The state of a new group on one of its initial members.
#[derive(Debug)]
pub(crate) struct Bootstrapping {
    /// Sorted by ID.
    pub(crate) members: Vec<MemberSpec>,
    pub(crate) settings: GroupSettings,
    /// The hash of all arguments.
    pub(crate) digest: [u8; 32],
    pub(crate) introduced: BTreeMap<ServerId, Introduction>,
    /// The bootstrap entry, from when it is appended until it is durable. Once it is set, this server does not accept
    /// another one.
    pub(crate) entry: Option<Entry>,
    /// The most recent reason why this server cannot bootstrap the group with its arguments, and the member that
    /// reported it.
    pub(crate) refusal: Option<(ServerId, String)>,
}

impl Bootstrapping {
    /// Validates the bootstrap arguments for server `me`.
    pub(crate) fn new(
        cluster: &ClusterId,
        group: GroupId,
        me: ServerId,
        mut members: Vec<MemberSpec>,
        settings: GroupSettings,
    ) -> Result<Self, String> {
        const MAX_METADATA_BYTES: usize = MemberSpec::MAX_METADATA_BYTES;

        members.sort_by_key(|member| member.id);
        if members.is_empty() {
            return Err("a group requires at least one member: pass a member list, or set `initial_members`".into());
        }
        if members.len() > Configuration::MAX_MEMBERS {
            return Err(format!("a group can have at most {} members", Configuration::MAX_MEMBERS));
        }
        if members.iter().any(|member| member.name.is_some()) {
            return Err("a server with a fixed ID needs the IDs and addresses of the members, not their names".into());
        }
        if members.iter().any(|member| member.id.0 == 0) {
            return Err("server ID 0 is invalid: IDs start at 1".into());
        }
        if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(format!("the member list contains server {} twice", pair[0].id));
        }
        if !members.iter().any(|member| member.id == me) {
            return Err(format!("the member list does not include this server ({me})"));
        }
        if let Some(member) = members.iter().find(|member| member.metadata.len() > MAX_METADATA_BYTES) {
            return Err(format!("the metadata of server {} exceeds {MAX_METADATA_BYTES} bytes", member.id));
        }

        let digest = digest_of_arguments(cluster, group, &members, &settings);
        Ok(Self { members, settings, digest, introduced: BTreeMap::new(), entry: None, refusal: None })
    }

    /// Runs the checks that apply only to new groups. An existing group must be able to start even if its servers'
    /// settings have changed.
    pub(crate) fn check_new(&self, server: &Settings) -> Result<(), StartRefusal> {
        let is_own = |member: &&MemberSpec| !server.peer_addresses.contains_key(&member.id);
        let mut seen = BTreeSet::new();
        if let Some(member) = self.members.iter().filter(is_own).find(|member| !seen.insert(&*member.address)) {
            return Err(StartRefusal::DuplicateAddress(member.address.clone()));
        }
        server.check_new_group(&self.settings).map_err(StartRefusal::Invalid)
    }

    /// Returns the IDs of all members except `me`.
    pub(crate) fn others(&self, me: ServerId) -> impl Iterator<Item = ServerId> + '_ {
        self.members.iter().map(|member| member.id).filter(move |&id| id != me)
    }

    /// Returns the directories of all members except `me`, provided that each of them is currently connected, has
    /// introduced itself and does not have a bootstrap entry. `connected` returns the identity of the directory
    /// connected under an ID, and `is_open` returns whether a connection is open.
    pub(crate) fn all_others(
        &self,
        me: ServerId,
        connected: impl Fn(ServerId) -> Option<Identity>,
        is_open: impl Fn(ConnectionId) -> bool,
    ) -> Option<Directories> {
        self.others(me)
            .map(|id| {
                let introduction = self.introduced.get(&id).filter(|it| is_open(it.connection))?;
                let is_ready = connected(id) == Some(introduction.directory.identity) && !introduction.is_bootstrapped;
                is_ready.then_some((id, introduction.directory))
            })
            .collect()
    }

    /// Checks that a bootstrap entry received from a peer was created from the same arguments and lists this server's
    /// data directory.
    pub(crate) fn check_entry(
        &self,
        entry: &Entry,
        me: ServerId,
        identity: Identity,
    ) -> Result<BootstrapEntry, String> {
        let payload = BootstrapEntry::read(entry)?;
        if payload.digest() != self.digest {
            return Err("the group was bootstrapped with different arguments (cluster, group, members or group \
                        settings): start this server with the same arguments as the others"
                .into());
        }

        match payload.configuration().member(me) {
            Some(member) if member.identity == identity => Ok(payload),
            _ => Err(format!(
                "the group was bootstrapped with another data directory under ID {me}: this directory is new or was \
                 wiped, and may have lost votes. Put the old directory back, or add this server under a new ID"
            )),
        }
    }

    /// Appends the bootstrap entry, after which this server does not accept another one. The group starts running once
    /// the entry is durable.
    pub(crate) fn take_entry(&mut self, cx: &mut Context<'_>, entry: Entry, payload: &BootstrapEntry) {
        let (group, lineage) = (cx.id(), lineage_of(&entry));
        cx.log.bootstrap(group, entry.clone(), lineage);
        self.entry = Some(entry);
        cx.bind(&payload.configuration().members);
    }
}

impl BootstrapEntry {
    /// Creates the payload for these arguments. `members` must be sorted by ID, and `directories` must contain each
    /// member's directory.
    pub(crate) fn new(
        cluster: &ClusterId,
        group: GroupId,
        members: &[MemberSpec],
        settings: &GroupSettings,
        directories: &Directories,
        revision: Revision,
    ) -> Self {
        let members = members.iter().map(|member| Member {
            id: member.id,
            role: MemberRole::Voter,
            priority: member.priority,
            identity: directories[&member.id].identity,
            address: member.address.clone(),
            metadata: member.metadata.clone(),
            name: None,
            is_witness: directories[&member.id].is_witness,
        });
        Self::of_members(cluster, group, members.collect(), settings, revision)
    }
}

/// Hashes the bootstrap arguments. `members` must be sorted by ID. Servers started with the same arguments compute the
/// same hash.
fn digest_of_arguments(
    cluster: &ClusterId,
    group: GroupId,
    members: &[MemberSpec],
    settings: &GroupSettings,
) -> [u8; 32] {
    let members = members.iter().map(|it| (it.id, it.priority, it.address.as_str(), it.metadata.as_slice()));
    digest_of(cluster, group, members, settings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Priority;

    /// The connection on which every member introduces itself.
    const CONNECTION: ConnectionId = ConnectionId(1);

    fn cluster() -> ClusterId {
        ClusterId::new("c").expect("the cluster name is valid")
    }

    fn arguments(ids: &[u64]) -> Vec<MemberSpec> {
        let member = |&id: &u64| MemberSpec {
            id: ServerId(id),
            priority: Priority(1),
            address: format!("host:{id}"),
            metadata: vec![1],
            name: None,
        };
        ids.iter().map(member).collect()
    }

    fn bootstrapping(ids: &[u64], me: u64) -> Bootstrapping {
        Bootstrapping::new(&cluster(), GroupId(1), ServerId(me), arguments(ids), GroupSettings::default())
            .expect("the arguments are valid")
    }

    fn directories(ids: &[u64]) -> Directories {
        ids.iter().map(|&id| (ServerId(id), Directory::plain(Identity([id as u8; 16])))).collect()
    }

    fn introduction(id: u8, is_bootstrapped: bool) -> Introduction {
        Introduction {
            directory: Directory::plain(Identity([id; 16])),
            is_bootstrapped,
            offer: None,
            connection: CONNECTION,
        }
    }

    #[test]
    fn the_order_of_the_member_list_does_not_matter() {
        assert_eq!(bootstrapping(&[3, 1, 2], 1).digest, bootstrapping(&[1, 2, 3], 2).digest);
        assert_ne!(bootstrapping(&[1, 2], 1).digest, bootstrapping(&[1, 2, 3], 1).digest);
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for (ids, me) in [(&[][..], 1), (&[0, 1][..], 1), (&[1, 1][..], 1), (&[2, 3][..], 1)] {
            let settings = GroupSettings::default();
            let bootstrapping = Bootstrapping::new(&cluster(), GroupId(1), ServerId(me), arguments(ids), settings);
            assert!(bootstrapping.is_err(), "{ids:?}");
        }
    }

    #[test]
    fn group_without_sessions_can_restart_but_not_bootstrap() {
        let settings = GroupSettings { max_sessions: 0, ..GroupSettings::default() };
        let bootstrapping = Bootstrapping::new(&cluster(), GroupId(1), ServerId(1), arguments(&[1]), settings)
            .expect("the arguments are valid for a restart");
        assert!(bootstrapping.check_new(&Settings::default()).unwrap_err().to_string().contains("max_sessions"));
    }

    #[test]
    fn a_wiped_directory_does_not_match_the_bootstrap_entry() {
        let bootstrapping = bootstrapping(&[1, 2, 3], 2);
        let (members, settings) = (&bootstrapping.members, &bootstrapping.settings);
        let entry =
            BootstrapEntry::new(&cluster(), GroupId(1), members, settings, &directories(&[1, 2, 3]), 0).to_entry();
        assert!(bootstrapping.check_entry(&entry, ServerId(2), Identity([2; 16])).is_ok());
        let refusal = bootstrapping
            .check_entry(&entry, ServerId(2), Identity([9; 16]))
            .expect_err("a different directory must be rejected");
        assert!(refusal.contains("new ID"), "{refusal}");
        let other = self::bootstrapping(&[1, 2], 2);
        assert!(other.check_entry(&entry, ServerId(2), Identity([2; 16])).is_err());
    }

    #[test]
    fn bootstrap_waits_until_all_members_are_ready_simultaneously() {
        let mut bootstrapping = bootstrapping(&[1, 2, 3], 1);
        let connected = directories(&[1, 2, 3]);
        let others = |bootstrapping: &Bootstrapping, is_open| {
            bootstrapping.all_others(ServerId(1), |id| connected.get(&id).map(|it| it.identity), |_| is_open)
        };

        bootstrapping.introduced.insert(ServerId(2), introduction(2, false));
        assert_eq!(others(&bootstrapping, true), None, "server 3 is missing");
        bootstrapping.introduced.insert(ServerId(3), introduction(7, false));
        assert_eq!(others(&bootstrapping, true), None, "server 3 introduced itself with another directory");
        bootstrapping.introduced.insert(ServerId(3), introduction(3, false));
        assert!(others(&bootstrapping, true).is_some());
        assert_eq!(others(&bootstrapping, false), None, "the connections that carried the introductions are closed");
        bootstrapping.introduced.insert(ServerId(2), introduction(2, true));
        assert_eq!(others(&bootstrapping, true), None, "server 2 already has a bootstrap entry");
    }
}
