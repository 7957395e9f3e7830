//! Starts a group on this server. The group may be new, running elsewhere, or stored in the data directory.

use super::adoption;
use super::bootstrap_entry::{BootstrapEntry, lineage_of};
use super::fixed::Bootstrapping;
use super::named::{NamedBootstrap, check_voters};
use super::stages::{Bootstrap, Joining};
use crate::endpoint::Endpoint;
use crate::endpoint::context::{Bootstrapped, GroupState, Machine};
use crate::endpoint::event::StartMode;
use crate::endpoint::event_throttle::Topic;
use crate::endpoint::group::Group;
use crate::endpoint::settings::{MemberSpec, Settings};
use crate::endpoint::superseded;
use crate::payload::read_recovery;
use crate::raft::{Raft, Restored, configuration_in};
use crate::storage::RecoveredGroup;
use crate::types::phrases::{DIFFERENT_ARGUMENTS, DROPPED_BY_RECOVERY, SERVER_NOT_RUNNING};
use crate::types::{
    Configuration, Entry, EntryKind, FIRST_INDEX, FileName, FirstState, GroupId, GroupSettings, Index, Lineage, Member,
    MemberRole, Position, Reached, Revision, SnapshotMeta, SupportedVersions, Time, Version, VersionRange,
};

/// Returns the configurations in a group's log in ascending index order. The last one is in effect.
pub(crate) fn configurations_of(
    snapshot: Option<&(SnapshotMeta, FileName)>,
    payload: &BootstrapEntry,
    entries: &[Entry],
) -> Result<Vec<(Index, Configuration)>, String> {
    let mut configurations = match snapshot {
        Some((meta, _)) => vec![(meta.configuration_index, (*meta.configuration).clone())],
        None => vec![(FIRST_INDEX, payload.configuration().clone())],
    };
    for entry in entries {
        let configuration = configuration_in(entry).map_err(|error| format!("entry {}: {error}", entry.index))?;
        configurations.extend(configuration.map(|configuration| (entry.index, configuration)));
    }
    Ok(configurations)
}

/// Returns the members of all logged configurations of a group that has not been started.
pub(crate) fn members_of(group: &RecoveredGroup) -> impl Iterator<Item = Member> {
    let payload = group.bootstrap_entry.as_ref().and_then(|entry| BootstrapEntry::read(entry).ok());
    let all =
        payload.and_then(|payload| configurations_of(group.snapshot.as_ref(), &payload, &group.configurations).ok());
    all.into_iter().flatten().flat_map(|(_, configuration)| configuration.members)
}

impl Endpoint {
    /// Returns whether the log contains a corrupt entry of a single-member group. Must be called before any group is
    /// started.
    pub fn has_damage_alone(&self) -> bool {
        let is_alone = |group: &RecoveredGroup| {
            let payload = BootstrapEntry::read(group.bootstrap_entry.as_ref()?).ok()?;
            let configurations = configurations_of(group.snapshot.as_ref(), &payload, &group.configurations).ok()?;
            Some(configurations.last()?.1.members.len() == 1)
        };
        let is_damaged = |group: &&RecoveredGroup| self.shared.log.storage.damaged(group.group).next().is_some();
        self.recovered.values().filter(is_damaged).any(|group| is_alone(group) == Some(true))
    }

    /// Returns the groups that have a snapshot in the data directory. Must be called before any group is started.
    pub fn groups_with_snapshots(&self) -> Vec<GroupId> {
        self.recovered.values().filter(|group| group.snapshot.is_some()).map(|group| group.group).collect()
    }

    /// Starts a group. `applied` is the revision of the last command included in the application-managed state, and
    /// `versions` is the range of versions that the state machine supports.
    pub(crate) fn start_group(
        &mut self,
        now: Time,
        id: GroupId,
        mode: StartMode,
        (applied, versions): (Revision, VersionRange),
    ) -> Result<(), String> {
        versions.check()?;
        if self.groups.get(id).is_some() {
            return Err(format!("group {id} is already started"));
        }
        if self.is_deleted(id) {
            return Err("the group has been deleted, and its ID cannot be reused".into());
        }
        let server = &self.shared.server;
        if !server.is_running() {
            return Err(SERVER_NOT_RUNNING.into());
        }
        if self.unreliable.contains(&id) {
            return Err("the group stopped in the middle of a change to its log: reopen the server".into());
        }
        if !self.shared.log.storage.admits(id) {
            return Err(format!(
                "the data directory is a copy and may have lost votes and entries of group {id}, so only groups that \
                 were recovered in it can start. Run this group on a new server, or see `raftctl inspect` if it has \
                 lost its quorum"
            ));
        }

        if self.recovered.get(&id).is_some_and(|group| group.lineage == Some(Lineage::SUPERSEDED)) {
            return Err(superseded::reason(id));
        }
        self.check_omitted(id, &mode)?;

        let me = &server.me;
        let recovered = self.recovered.get(&id).filter(|recovered| recovered.bootstrap_entry.is_some());
        let (mode, request) = adoption::split(mode);
        let (applied, offer) = adoption::check_start(recovered, me.id, request, applied)?;
        let bootstrapping = match &mode {
            StartMode::Bootstrap { members, .. } if self.shared.settings.name.is_some() => {
                if !members.is_empty() {
                    return Err(
                        "a server with `id` = auto does not accept a list of member IDs: set `initial_members` instead"
                            .into(),
                    );
                }
                None
            }
            StartMode::Bootstrap { members, settings } => {
                Some(Bootstrapping::new(&me.cluster, id, me.id, members.clone(), settings.clone())?)
            }
            _ => None,
        };

        match (recovered, bootstrapping, mode) {
            (Some(recovered), bootstrapping, _) => {
                check_restart(recovered, bootstrapping.as_ref(), applied)?;
                check_program(recovered, self.shared.settings.program(versions), applied)?;
                check_recovered_initial_member(recovered, &self.shared.settings)?;
                let recovered = self
                    .recovered
                    .remove(&id)
                    .ok_or("internal error: the group's state was loaded from disk but is no longer available")?;
                self.announce_recovery(&recovered);
                self.continue_group(now, recovered, applied, (versions, offer))
            }
            (None, _, _) if applied > 0 => {
                let why = self
                    .bootstraps_no_group
                    .as_ref()
                    .map(|why| format!(". Also remove the application-managed state: {why}"));
                let why = why.unwrap_or_else(|| {
                    ". Put the original data directory back. If it is lost, or the group was restored from a backup, \
                     move the application-managed state elsewhere too, and rejoin the group as an empty server"
                        .into()
                });
                Err(format!(
                    "the application has applied command {applied} of group {id}, but that group is not in the data \
                     directory{why}"
                ))
            }
            (None, Some(bootstrapping), _) => {
                bootstrapping.check_new(&self.shared.settings)?;
                self.begin_bootstrapping(now, (id, versions, offer), bootstrapping);
                Ok(())
            }
            (None, None, StartMode::Join { contacts }) => {
                check_contacts(&contacts).map(|()| self.begin_joining(now, (id, versions, offer), contacts, None))
            }
            (None, None, StartMode::Bootstrap { settings, .. }) => {
                self.begin_named_bootstrap(now, (id, versions, offer), settings)
            }
            (None, None, _) if self.shared.settings.name.is_some() => {
                self.begin_named_bootstrap(now, (id, versions, offer), GroupSettings::default())
            }
            (None, None, _) => {
                Err("the group is not in the data directory: specify its members to bootstrap it, or join it".into())
            }
        }
    }

    /// Starts bootstrapping a new group.
    fn begin_bootstrapping(
        &mut self,
        now: Time,
        (id, versions, offer): (GroupId, VersionRange, Option<FirstState>),
        bootstrapping: Bootstrapping,
    ) {
        let me = self.shared.server.me.id;
        let members = bootstrapping.members.clone();
        self.groups.insert(
            GroupState { offer, ..GroupState::new(id, versions, None) },
            Group::new(now, Bootstrap::Bootstrapping(bootstrapping)),
        );

        let Some((group, mut cx)) = self.groups.enter(&mut self.shared, now, id) else { return };
        for member in &members {
            cx.know_peer(member.id, &member.address);
        }
        cx.announce_to_all();
        let others = members.iter().map(|member| member.id).filter(|&other| other != me);
        for other in others {
            group.bootstrap.introduce(&mut cx, other);
        }
        group.bootstrap.bootstrap_if_ready(&mut cx);
    }

    /// Starts a group that this named server does not have. The server requests the group from the initial members, and
    /// bootstraps it with them if it does not exist.
    fn begin_named_bootstrap(
        &mut self,
        now: Time,
        (id, versions, offer): (GroupId, VersionRange, Option<FirstState>),
        group: GroupSettings,
    ) -> Result<(), String> {
        let settings = &self.shared.settings;
        if settings.name.is_none() || settings.initial_members.is_empty() {
            return Err("the group is not in the data directory: set `initial_members`, or join it".into());
        }
        settings.check_new_group(&group)?;

        let (contacts, named) = (settings.other_initial_addresses(), self.named_bootstrap(id, group));
        if named.is_none() {
            check_contacts(&contacts)?;
        }
        self.begin_joining(now, (id, versions, offer), contacts, named);
        Ok(())
    }

    /// Creates this server's bootstrap state for a group, if it is an initial member that is allowed to bootstrap.
    pub(super) fn named_bootstrap(&self, id: GroupId, group: GroupSettings) -> Option<NamedBootstrap> {
        let (cluster, settings) = (&self.shared.server.me.cluster, &self.shared.settings);
        let name = settings.name.filter(|_| self.bootstraps_no_group.is_none())?;
        NamedBootstrap::new((cluster, id), name, settings.initial_members.clone(), group)
    }

    /// Starts joining a group that is running elsewhere.
    pub(super) fn begin_joining(
        &mut self,
        now: Time,
        (id, versions, offer): (GroupId, VersionRange, Option<FirstState>),
        contacts: Vec<String>,
        named: Option<NamedBootstrap>,
    ) {
        let joining = Joining::new(contacts.clone(), named);
        self.groups.insert(
            GroupState { offer, ..GroupState::new(id, versions, None) },
            Group::new(now, Bootstrap::Joining(joining)),
        );
        for address in contacts {
            let seed = self.shared.random.u64(..);
            self.shared.peers.know_contact(address, seed);
        }

        let Some((group, mut cx)) = self.groups.enter(&mut self.shared, now, id) else { return };
        for peer in cx.peers.ids() {
            group.bootstrap.introduce(&mut cx, peer);
        }
        if cx.settings.name.is_some() {
            group.ask_at = now + cx.settings.election_timeout;
            group.bootstrap.bootstrap_if_ready(&mut cx);
        }
    }

    /// Resumes a group that is stored in the data directory.
    fn continue_group(
        &mut self,
        now: Time,
        recovered: RecoveredGroup,
        applied: Revision,
        (versions, offer): (VersionRange, Option<FirstState>),
    ) -> Result<(), String> {
        let id = recovered.group;
        let bootstrap_entry = recovered.bootstrap_entry.ok_or("the bootstrap entry is missing")?;
        let payload = BootstrapEntry::read(&bootstrap_entry)?;
        let configurations = configurations_of(recovered.snapshot.as_ref(), &payload, &recovered.configurations)?;
        let version = version_at(&configurations, &recovered.configurations, applied);
        let restored = Restored {
            max_lease: recovered.max_lease.max(payload.lease()),
            hard_state: recovered.hard_state,
            base: recovered.snapshot.as_ref().map_or(Position::default(), |(meta, _)| meta.position),
            term_runs: recovered.term_runs,
            last: recovered.last.index,
            last_log_time: recovered.last_log_time,
            last_revision: recovered.last_revision,
            commit: recovered.commit.max(bootstrap_entry.index),
            configurations,
            tail: recovered.tail,
        };

        let me = self.shared.server.me.id;
        let seed = self.shared.random.u64(..);
        let raft = Raft::new(me, self.shared.settings.raft_options(), restored, seed, now);

        let lineage = recovered.lineage.unwrap_or_else(|| lineage_of(&bootstrap_entry));
        let recovery = recovered.configurations.iter().rfind(|entry| lineage_of(entry) == lineage);
        let recovery = recovery.and_then(|entry| read_recovery(&entry.payload).ok());
        let are_holders_gone = recovery.is_some_and(|recovery| recovery.options.are_holders_gone);
        let bootstrapped = Bootstrapped::new(raft, (bootstrap_entry, &payload), lineage, are_holders_gone);

        let mut common = GroupState { offer, ..GroupState::new(id, versions, Some(bootstrapped)) };
        common.machine =
            Machine { applied: Reached { index: 0, revision: applied }, included: applied, ..common.machine };
        common.machine.diverged_at = self.shared.log.storage.divergence(id).map(|at| at.index);
        common.machine.recovered_index = recovered.last.index;
        common.machine.accepted_at = recovered.configurations.iter().rfind(accepts_replayed_state).map(|it| it.index);
        let mut group = Group::new(now, Bootstrap::Done);
        group.snapshots.replays_through(recovered.last.index);
        self.shared.log.set_recorded_commit(id, recovered.commit);

        self.shared.context(now, &mut common).start_at_version(version);

        // The application may already have its state, but the sessions must be rebuilt by replaying every entry after
        // the snapshot or the bootstrap entry.
        if let Some((meta, file)) = recovered.snapshot {
            let file_bytes = meta.file_bytes;
            let restore = (!self.shared.settings.is_witness).then(|| common.machine.restore(id, file, meta));
            group.snapshots.starts_from(file_bytes, restore);
        }
        self.groups.insert(common, group);

        let Some((group, mut cx)) = self.groups.enter(&mut self.shared, now, id) else { return Ok(()) };
        group.snapshots.restore_at_start(&mut cx);
        cx.know_members();
        // A member that is waiting for the bootstrap entry may have requested it before the group was started here.
        for peer in cx.peers.ids() {
            group.bootstrap.introduce(&mut cx, peer);
        }

        let members = cx.common.raft().map(|raft| raft.configuration().members.clone()).unwrap_or_default();
        let voters = members.iter().filter(|member| member.role == MemberRole::Voter);
        if let Err(reason) = check_voters(cx.settings, voters.map(|voter| (voter.id, voter.name))) {
            cx.warn_about(me, Topic::InitialMembers, reason);
        }
        Ok(())
    }
}

fn accepts_replayed_state(entry: &&Entry) -> bool {
    entry.kind == EntryKind::Recovery && read_recovery(&entry.payload).is_ok_and(|it| it.options.accept_replayed_state)
}

fn check_contacts(contacts: &[String]) -> Result<(), String> {
    if contacts.is_empty() {
        return Err("joining requires the address of at least one member".into());
    }
    contacts.iter().try_for_each(|address| MemberSpec::check_address(address))
}

/// Checks that a recovered server is an initial member. Recovery makes this server the only voter, even if it was a
/// learner unknown to the initial members, which would then bootstrap a second group.
fn check_recovered_initial_member(recovered: &RecoveredGroup, settings: &Settings) -> Result<(), String> {
    let is_alone = recovered.configurations.last().is_some_and(|entry| entry.kind == EntryKind::Recovery);
    match settings.name.filter(|&name| settings.initial_member(name).is_none()) {
        Some(name) if is_alone && !settings.initial_members.is_empty() => Err(format!(
            "a recovery made {name} the only voter of group {}, but the `initial_members` setting does not include \
             it. Initial members with empty directories would bootstrap a second group: add this server to \
             `initial_members` on every server before starting any of them",
            recovered.group
        )),
        _ => Ok(()),
    }
}

/// Returns the version of the state that an application continues from, if it has applied command `applied`. `all` is
/// the result of [`configurations_of`] for `entries`.
fn version_at(all: &[(Index, Configuration)], entries: &[Entry], applied: Revision) -> Version {
    let included = entries.iter().take_while(|entry| entry.last_revision <= applied).count();
    all[included].1.versions.host
}

/// Checks that this server supports every format and version in the group's log, from the application's starting state
/// onward.
fn check_program(recovered: &RecoveredGroup, program: SupportedVersions, applied: Revision) -> Result<(), String> {
    let payload = BootstrapEntry::read(recovered.bootstrap_entry.as_ref().ok_or("the bootstrap entry is missing")?)?;
    let all = configurations_of(recovered.snapshot.as_ref(), &payload, &recovered.configurations)?;
    let version = version_at(&all, &recovered.configurations, applied);
    // A server that has only the bootstrap entry starts from whatever the leader sends.
    let first = program.check_old_enough(version).err().filter(|_| recovered.last.index > FIRST_INDEX);
    let reason = program.check_new_enough(all[all.len() - 1].1.versions).err().or(first);
    reason.map_or(Ok(()), |reason| Err(format!("this server cannot run the group, because {reason}")))
}

/// Checks that a group in the data directory can be resumed with these arguments.
fn check_restart(
    recovered: &RecoveredGroup,
    bootstrapping: Option<&Bootstrapping>,
    applied: Revision,
) -> Result<(), String> {
    let id = recovered.group;
    let bootstrap_entry = recovered.bootstrap_entry.as_ref().ok_or("the bootstrap entry is missing")?;
    let payload = BootstrapEntry::read(bootstrap_entry)?;

    // A restore creates a single-member bootstrap entry regardless of the application's arguments.
    let is_restored = payload.configuration().members.len() == 1
        && recovered.lineage.is_some_and(|it| it != lineage_of(bootstrap_entry));
    if bootstrapping.is_some_and(|bootstrapping| bootstrapping.digest != payload.digest()) && !is_restored {
        return Err(format!(
            "{DIFFERENT_ARGUMENTS} (cluster, group or member list): start it with the \
             original arguments or without a member list. To change its members, request the change from the leader \
             of the running group and have the new servers join"
        ));
    }

    if applied > 0 && !(bootstrap_entry.last_revision..=recovered.last_revision).contains(&applied) {
        return Err(format!(
            "the application has applied command {applied}, but the log of group {id} begins after command {} and \
             ends at command {}: the application state and this data directory do not belong together",
            bootstrap_entry.last_revision, recovered.last_revision
        ));
    }

    // Other members would never receive commands that exist only in the application-managed state.
    let has_dropped = |entry: &Entry| {
        let recovery = read_recovery(&entry.payload);
        recovery.is_ok_and(|recovery| recovery.kept_revision < applied && applied < entry.last_revision)
    };
    if recovered.configurations.iter().filter(|entry| entry.kind == EntryKind::Recovery).any(has_dropped) {
        return Err(format!(
            "the application has applied command {applied}, which {DROPPED_BY_RECOVERY} of group {id}: move the \
             application-managed state elsewhere and start without it"
        ));
    }
    Ok(())
}
