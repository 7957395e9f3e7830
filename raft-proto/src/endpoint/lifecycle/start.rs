//! Starts a group on this server. The group may be new, running elsewhere, or stored in the data directory.

use crate::endpoint::Endpoint;
use crate::endpoint::bootstrap::adoption;
use crate::endpoint::bootstrap::fixed::Bootstrapping;
use crate::endpoint::bootstrap::named::{NamedBootstrap, check_names, check_voters};
use crate::endpoint::bootstrap::stages::{Bootstrap, Joining};
use crate::endpoint::context::{Bootstrapped, GroupState, Machine};
use crate::endpoint::event::Abilities;
use crate::endpoint::event::StartMode;
use crate::endpoint::event_throttle::Topic;
use crate::endpoint::group::Group;
use crate::endpoint::settings::{MemberSpec, Settings};
use crate::endpoint::start_refusal::StartRefusal;
use crate::raft::{Raft, Restored};
use crate::stored::{Decoded, Standing, StoredGroup, lineage_of};
use crate::types::{
    Address, Configuration, Entry, FIRST_INDEX, FirstState, GroupId, GroupSettings, MemberRole, Position,
    QuorumRecovery, Reached, Revision, ServerName, SupportedVersions, Time, Version,
};

impl Endpoint {
    /// Returns whether the log contains a corrupt entry of a single-member group. Must be called before any group is
    /// started.
    pub fn has_damage_alone(&self) -> bool {
        let is_damaged = |group: &&StoredGroup| self.shared.log.storage.damaged(group.log.group).next().is_some();
        self.stored.iter().filter(is_damaged).any(|group| group.members().len() == 1)
    }

    /// Returns the groups that have a snapshot in the data directory. Must be called before any group is started.
    pub fn groups_with_snapshots(&self) -> Vec<GroupId> {
        self.stored.iter().filter(|group| group.log.snapshot.is_some()).map(|group| group.log.group).collect()
    }

    /// Checks that the server, and the group's standing, allow the group to start.
    pub(super) fn check_standing(&self, id: GroupId, only_joins: bool) -> Result<(), StartRefusal> {
        match self.standing(id) {
            _ if self.is_started(id) => Err(StartRefusal::AlreadyStarted(id)),
            Standing::Deleted => Err(StartRefusal::Deleted),
            _ if !self.shared.server.is_running() => Err(StartRefusal::ServerNotRunning),
            Standing::Startable => Ok(()),
            Standing::Omitted if only_joins => Ok(()),
            Standing::Omitted => self.shared.log.check_not_omitted(&self.shared.settings, id),
            Standing::Copy => Err(StartRefusal::Copy(id)),
            Standing::Superseded => Err(StartRefusal::Superseded(id)),
            Standing::NeedsReopen => Err(StartRefusal::NeedsReopen),
            Standing::RewindUnfinished => unreachable!("a server does not open an unfinished rewind"),
        }
    }

    /// Starts a group. `applied` is the revision of the last command included in the application-managed state, and
    /// `abilities` is what the state machine supports.
    pub(crate) fn start_group(
        &mut self,
        now: Time,
        id: GroupId,
        mode: StartMode,
        (applied, abilities): (Revision, Abilities),
    ) -> Result<(), StartRefusal> {
        abilities.versions.check().map_err(StartRefusal::Invalid)?;
        let is_invited = self.placements.is_invited(id);
        self.check_standing(id, is_invited || matches!(mode, StartMode::Join { .. }))?;
        if self.shared.log.storage.is_discarding(id) {
            return Err(StartRefusal::Invalid(format!("group {id} is being discarded: start it again afterward")));
        }

        let me = &self.shared.server.me;
        let stored = match self.stored.get(id) {
            Some(group) => {
                Some((group, group.decoded.as_ref().map_err(|what| StartRefusal::Undecodable(what.clone()))?))
            }
            None => None,
        };
        let (mode, request) = adoption::split(mode);
        let is_discarded = self.is_discarded(id);
        let request = request.filter(|_| !is_discarded);
        let checked = adoption::check_start(stored.map(|(group, it)| (group, &it.bootstrap)), me.id, request, applied);
        let (applied, offer) = checked.map_err(StartRefusal::ForeignState)?;
        let bootstrapping = match &mode {
            StartMode::Bootstrap { members, .. } if self.shared.settings.name.is_some() => {
                if members.iter().any(|member| member.name.is_none()) {
                    return Err(StartRefusal::Invalid(
                        "a server with `id` = auto does not accept a list of member IDs: list names from \
                         `initial_members`, or none for all of them"
                            .into(),
                    ));
                }
                None
            }
            StartMode::Bootstrap { members, settings } => {
                let first = stored.map(|(_, decoded)| decoded.bootstrap.configuration());
                let members = tidy_members(members, first).map_err(StartRefusal::Invalid)?;
                Some(
                    Bootstrapping::new(&me.cluster, id, me.id, members, settings.clone())
                        .map_err(StartRefusal::Invalid)?,
                )
            }
            _ => None,
        };

        let started = match (stored, bootstrapping, mode) {
            (Some((group, decoded)), bootstrapping, _) => {
                check_restart(group, decoded, bootstrapping.as_ref(), applied)?;
                check_program(group, decoded, self.shared.settings.program(abilities), applied)?;
                check_recovered_initial_member(group, &self.shared.settings)?;
                let group = self.stored.0.remove(&id).expect("the group was found above");
                self.announce_recovery(&group);
                self.continue_group(now, group, applied, (abilities, offer));
                Ok(())
            }
            (None, _, _) if applied > 0 && is_discarded => Err(StartRefusal::ForeignState(format!(
                "the application has applied command {applied} of group {id}, but this server has discarded its copy \
                 of that group: remove the application-managed state too"
            ))),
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
                Err(StartRefusal::ForeignState(format!(
                    "the application has applied command {applied} of group {id}, but that group is not in the data \
                     directory{why}"
                )))
            }
            // The leader that invites this server dials it.
            (None, bootstrapping, _) if is_discarded || is_invited && bootstrapping.is_none() && offer.is_none() => {
                self.begin_joining(now, (id, abilities, None), Vec::new(), None);
                if is_discarded {
                    self.dial_initial_members();
                }
                Ok(())
            }
            (None, Some(bootstrapping), _) => {
                bootstrapping.check_new(&self.shared.settings)?;
                self.begin_bootstrapping(now, (id, abilities, offer), bootstrapping);
                Ok(())
            }
            (None, None, StartMode::Join { contacts }) => {
                tidy_contacts(&contacts).map(|contacts| self.begin_joining(now, (id, abilities, offer), contacts, None))
            }
            (None, None, StartMode::Bootstrap { members, settings }) => {
                let names = Vec::from_iter(members.iter().filter_map(|member| member.name));
                self.begin_named_bootstrap(now, (id, abilities, offer), settings, &names)
            }
            (None, None, _) if self.shared.settings.name.is_some() => {
                self.begin_named_bootstrap(now, (id, abilities, offer), GroupSettings::default(), &[])
            }
            (None, None, _) => Err(StartRefusal::Invalid(
                "the group is not in the data directory: specify its members to bootstrap it, or join it".into(),
            )),
        };
        started.inspect(|()| self.placements.note_start(id))
    }

    /// Connects to the named servers. A leader invites the successor of a lost member only once it is connected.
    fn dial_initial_members(&mut self) {
        for address in self.shared.settings.other_initial_addresses() {
            self.shared.peers.know_contact(address, self.shared.random.u64(..));
        }
    }

    /// Starts bootstrapping a new group.
    fn begin_bootstrapping(
        &mut self,
        now: Time,
        (id, abilities, offer): (GroupId, Abilities, Option<FirstState>),
        bootstrapping: Bootstrapping,
    ) {
        let me = self.shared.server.me.id;
        let members = bootstrapping.members.clone();
        self.groups.insert(
            GroupState { offer, ..GroupState::new(id, abilities, None) },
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
    /// bootstraps it on those in `names` if it does not exist.
    fn begin_named_bootstrap(
        &mut self,
        now: Time,
        (id, abilities, offer): (GroupId, Abilities, Option<FirstState>),
        group: GroupSettings,
        names: &[ServerName],
    ) -> Result<(), StartRefusal> {
        let settings = &self.shared.settings;
        if settings.name.is_none() || settings.initial_members.is_empty() {
            return Err(StartRefusal::Invalid(
                "the group is not in the data directory: set `initial_members`, or join it".into(),
            ));
        }
        settings.check_new_group(&group).map_err(StartRefusal::Invalid)?;
        check_names(settings, names).map_err(StartRefusal::Invalid)?;

        let (contacts, named) = (settings.other_initial_addresses(), self.named_bootstrap(id, group, names));
        if named.is_none() {
            tidy_contacts(&contacts)?;
        }
        self.begin_joining(now, (id, abilities, offer), contacts, named);
        Ok(())
    }

    /// Creates this server's bootstrap state for a group, if it is an initial member that is allowed to bootstrap.
    pub(super) fn named_bootstrap(
        &self,
        id: GroupId,
        group: GroupSettings,
        names: &[ServerName],
    ) -> Option<NamedBootstrap> {
        let (cluster, settings) = (&self.shared.server.me.cluster, &self.shared.settings);
        let name = settings.name.filter(|_| self.bootstraps_no_group.is_none() && !self.is_discarded(id))?;
        NamedBootstrap::new((cluster, id), name, (settings.initial_members.clone(), names), group)
    }

    /// Starts joining a group that is running elsewhere.
    pub(super) fn begin_joining(
        &mut self,
        now: Time,
        (id, abilities, offer): (GroupId, Abilities, Option<FirstState>),
        contacts: Vec<String>,
        named: Option<NamedBootstrap>,
    ) {
        let joining = Joining::new(contacts.clone(), named);
        self.groups.insert(
            GroupState { offer, floor: self.shared.log.storage.floor(id), ..GroupState::new(id, abilities, None) },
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
        stored: StoredGroup,
        applied: Revision,
        (abilities, offer): (Abilities, Option<FirstState>),
    ) {
        let lineage = stored.lineage().expect("a startable group has a lineage");
        let StoredGroup { log: recovered, bootstrap_entry, decoded, .. } = stored;
        let decoded = decoded.expect("the group was checked");
        let (id, version) = (recovered.group, version_at(&decoded, &recovered.configurations, applied));
        let Decoded { bootstrap: payload, configurations, recoveries } = decoded;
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

        let recovery = recoveries.iter().rfind(|(entry, _)| lineage_of(entry) == lineage);
        let are_holders_gone = recovery.is_some_and(|(_, recovery)| recovery.options.are_holders_gone);
        let floor = self.shared.log.storage.floor(id);
        let bootstrapped = Bootstrapped::new(raft, (bootstrap_entry, &payload), (lineage, floor), are_holders_gone);

        let mut common = GroupState { offer, floor, ..GroupState::new(id, abilities, Some(bootstrapped)) };
        common.machine =
            Machine { applied: Reached { index: 0, revision: applied }, included: applied, ..common.machine };
        common.machine.diverged_at = self.shared.log.storage.divergence(id).map(|at| at.index);
        common.machine.recovered_index = recovered.last.index;
        let accepted = recoveries.iter().rfind(|(_, recovery)| recovery.options.accept_replayed_state);
        common.machine.accepted_at = accepted.map(|(entry, _)| entry.index);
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

        let Some((group, mut cx)) = self.groups.enter(&mut self.shared, now, id) else { return };
        group.snapshots.restore_at_start(&mut cx);
        cx.pause_or_resume_timers();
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
        for member in &members {
            if let Err(error) = Address::tidy(&member.address) {
                let text = format_args!(
                    "server {} cannot be reached, because {error}. Correct it with `raftctl move`",
                    member.id
                );
                cx.warn_about(member.id, Topic::Lookup, text);
            }
        }
    }
}

/// Checks and trims the addresses of the initial members. If the group was created with a malformed one in `first`,
/// that stays its argument, so that the group starts whether or not the application has corrected it.
fn tidy_members(members: &[MemberSpec], first: Option<&Configuration>) -> Result<Vec<MemberSpec>, String> {
    let tidy = |member: &MemberSpec| {
        let stored = first.and_then(|first| first.member(member.id)).map(|stored| &stored.address);
        let address = match stored.filter(|stored| Address::tidy(stored).as_ref() != Ok(stored)) {
            Some(malformed) => malformed.clone(),
            None => Address::tidy(&member.address).map_err(|error| format!("server {}: {error}", member.id))?,
        };
        Ok(MemberSpec { address, ..member.clone() })
    };
    members.iter().map(tidy).collect()
}

fn tidy_contacts(contacts: &[String]) -> Result<Vec<String>, StartRefusal> {
    if contacts.is_empty() {
        return Err(StartRefusal::Invalid("joining requires the address of at least one member".into()));
    }
    contacts.iter().map(|address| Address::tidy(address).map_err(StartRefusal::Invalid)).collect()
}

/// Checks that a recovered server is an initial member. Recovery makes this server the only voter, even if it was a
/// learner unknown to the initial members, which would then bootstrap a second group.
fn check_recovered_initial_member(group: &StoredGroup, settings: &Settings) -> Result<(), StartRefusal> {
    let is_alone = group.is_configured_by_recovery();
    match settings.name.filter(|&name| settings.initial_member(name).is_none()) {
        Some(name) if is_alone && !settings.initial_members.is_empty() => Err(StartRefusal::Invalid(format!(
            "a recovery made {name} the only voter of group {}, but the `initial_members` setting does not include \
             it. Initial members with empty directories would bootstrap a second group: add this server to \
             `initial_members` on every server before starting any of them",
            group.log.group
        ))),
        _ => Ok(()),
    }
}

/// Returns the version of the state that an application continues from, if it has applied command `applied`. `entries`
/// are the configuration entries that were decoded.
fn version_at(decoded: &Decoded, entries: &[Entry], applied: Revision) -> Version {
    let included = entries.iter().take_while(|entry| entry.last_revision <= applied).count();
    decoded.configurations[included].1.versions.host
}

/// Checks that this server supports every format and version in the group's log, from the application's starting state
/// onward.
fn check_program(
    group: &StoredGroup,
    decoded: &Decoded,
    program: SupportedVersions,
    applied: Revision,
) -> Result<(), StartRefusal> {
    let version = version_at(decoded, &group.log.configurations, applied);
    // A server that has only the bootstrap entry starts from whatever the leader sends.
    let first = program.check_old_enough(version).err().filter(|_| group.log.last.index > FIRST_INDEX);
    let reason = program.check_new_enough(decoded.latest().1.versions).err().or(first);
    reason.map_or(Ok(()), |reason| Err(StartRefusal::Unsupported(reason)))
}

/// Checks that a group in the data directory can be resumed with these arguments.
fn check_restart(
    group: &StoredGroup,
    decoded: &Decoded,
    bootstrapping: Option<&Bootstrapping>,
    applied: Revision,
) -> Result<(), StartRefusal> {
    let (id, payload) = (group.log.group, &decoded.bootstrap);

    // A restore creates a single-member bootstrap entry regardless of the application's arguments.
    let is_restored = payload.configuration().members.len() == 1 && group.recovered_lineage().is_some();
    if bootstrapping.is_some_and(|bootstrapping| bootstrapping.digest != payload.digest()) && !is_restored {
        return Err(StartRefusal::DifferentArguments);
    }

    let (first, last) = (group.bootstrap_entry.last_revision, group.log.last_revision);
    if applied > 0 && !(first..=last).contains(&applied) {
        return Err(StartRefusal::ForeignState(format!(
            "the application has applied command {applied}, but the log of group {id} begins after command {first} \
             and ends at command {last}: the application state and this data directory do not belong together"
        )));
    }

    // Other members would never receive commands that exist only in the application-managed state.
    let has_dropped =
        |(entry, recovery): &(Entry, QuorumRecovery)| recovery.kept_revision < applied && applied < entry.last_revision;
    if decoded.recoveries.iter().any(has_dropped) {
        return Err(StartRefusal::DiscardedState { group: id, applied });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Identity, Member, Priority, ServerId};

    #[test]
    fn a_group_that_was_created_with_a_malformed_address_keeps_it_as_its_argument() {
        let address = |given: &str, stored: Option<&str>| {
            let member = |address: &str| Member {
                id: ServerId(1),
                identity: Identity([1; 16]),
                role: MemberRole::Voter,
                priority: Priority::DEFAULT,
                address: address.into(),
                metadata: Vec::new(),
                name: None,
                is_witness: false,
            };
            let first = stored.map(|it| Configuration { members: vec![member(it)], ..Configuration::default() });
            tidy_members(&[MemberSpec::new(ServerId(1), given)], first.as_ref()).ok().map(|mut it| it.remove(0).address)
        };

        assert_eq!(address("tcp://a:1", None), None);
        assert_eq!(address(" a:1", Some("a:1")).as_deref(), Some("a:1"));
        assert_eq!(address("b:1", Some("a:1")).as_deref(), Some("b:1"));
        for stored in ["tcp://a:1", " a:1"] {
            assert_eq!([stored, "a:1"].map(|given| address(given, Some(stored)).unwrap()), [stored; 2]);
        }
    }
}
