//! Named servers that lose their volumes and are replaced automatically.
//!
//! Each server has a *place*, which consists of a name and an address. Each volume is modeled as a separate
//! server with its own disk and checker record. When a place loses its volume, a new server takes over the place, and
//! the address points to that server. The old server either dies or keeps running without being reachable at the
//! address, and may later get its place back. Because no group loses its last volume, a second group must never
//! be bootstrapped.
//!
//! There may be more places than initial members. Once the cluster exists, the operator lists them all in
//! `initial_members`, which each server picks up at its next start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_proto::endpoint::{Endpoint, InitialMember, Role};
use raft_proto::types::{
    Configuration, FIRST_INDEX, Format, Index, Member, MemberChange, MemberRole, ServerId, ServerName, Term, Time,
};

use crate::checkers::invariants::{Invariants, SERVER_BITS, at as server_at, is_quorum};
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Arguments, Extension, Key, Notice, Output};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World, group_id, server_id};
use crate::exemptions::Exemption;
use crate::network::MAX_SERVERS;
use crate::random::Rng;
use crate::run::profile::Profile;
use crate::run::trace::Kind;
use crate::scenarios::adoption;
use crate::scenarios::misuse;
use crate::scenarios::moves;
use crate::scenarios::remedies::REMEDIES;

/// A group that has not converged this long after fault injection ends may need operator intervention.
const NEEDS_OPERATOR_AFTER: Duration = Duration::from_secs(3);

/// The place of the bootstrap coordinator, which has the first name.
const COORDINATOR: usize = 0;

pub(crate) const VOLUMES: Key<Volumes> = Key::new();

/// The places of a run with named servers.
pub(crate) struct Volumes {
    pub(crate) rng: Rng,

    /// The server that holds each place.
    holders: Vec<usize>,
    /// The place that keeps its volume.
    kept: usize,
    /// Whether, at some point, all holders had the bootstrap entry of every group.
    is_bootstrapped: bool,
    /// The place that lost its volume before bootstrap completed. Only one may do so; otherwise the old and new servers
    /// could each bootstrap a group.
    lost_early: Option<usize>,
    /// Whether the bootstrap coordinator will lose its volume while only some initial members have its entry.
    is_coordinator_doomed: bool,
    /// The server that was started by mistake (`misuse.rs`).
    pub(crate) misused: Option<usize>,
    /// If that server is a clone, whether the original's address points to it.
    pub(crate) clone_has_address: bool,
    /// The acknowledgments that each leader has received, by server and group.
    heard: BTreeMap<(usize, usize), Heard>,
    /// When each server's last iteration ended. Anything observed in the next iteration happened after this time.
    iterations: [Time; MAX_SERVERS],
    /// How often the operator has emptied each server's directory.
    emptied: [u64; MAX_SERVERS],
    /// The members that the operator has asked to add, remove, promote or demote, by group.
    requested: BTreeSet<(usize, ServerId)>,
}

/// The acknowledgments that a leader has received during its term.
struct Heard {
    term: Term,
    since: Time,
    /// The last configuration that was checked.
    checked: Index,
    /// Each member's acknowledged index, and when it last increased.
    signs: BTreeMap<ServerId, (Index, Time)>,
}

impl Volumes {
    pub(crate) fn new(profile: &Profile, mut rng: Rng) -> Self {
        let (kept, all) = (rng.usize(..profile.initial), Vec::from_iter(0..profile.servers));
        let (heard, iterations) = (BTreeMap::new(), [Time(0); MAX_SERVERS]);
        let is_coordinator_doomed =
            profile.attacks.volume_interval.is_some() && kept != COORDINATOR && rng.u8(..3) == 0;
        Self {
            rng,

            holders: all,
            kept,
            is_bootstrapped: false,
            lost_early: None,
            is_coordinator_doomed,
            misused: None,
            clone_has_address: false,
            heard,
            iterations,
            emptied: [0; MAX_SERVERS],
            requested: BTreeSet::new(),
        }
    }

    pub(crate) fn places(&self) -> usize {
        self.holders.len()
    }

    /// Generates the ID of a new directory.
    fn draw_id(&mut self, server: usize) -> ServerId {
        ServerId((self.rng.u64(..4) + 4 * self.emptied[server]) << SERVER_BITS | server_id(server).0)
    }
}

pub(super) fn name(place: usize) -> ServerName {
    ServerName::new(&format!("s{place}")).expect("a valid name")
}

pub(crate) fn address(place: usize) -> String {
    format!("s{place}:1")
}

impl Extension for Volumes {
    /// Names the server. A new directory gets a random ID.
    fn configure(&mut self, world: &mut World, server: usize, Arguments { settings, me, .. }: &mut Arguments) {
        let drawn = self.draw_id(server);
        me.id = Endpoint::id_in(&mut world.servers[server].disk).ok().flatten().unwrap_or(drawn);

        let initial_member = |place| InitialMember::new(name(place), address(place), Vec::new());
        let is_created = world.invariants.iter().all(|group| group.committed() > FIRST_INDEX);
        // A recovered server refuses to start until it is listed, and says so.
        let is_recovered = world.invariants.iter().any(|group| group.is_recovered());
        let listed = if is_created || is_recovered { self.holders.len() } else { world.profile.initial };
        settings.initial_members = (0..listed).map(initial_member).collect();
        settings.name = Some(name(world.servers[server].place));
    }

    /// Returns the server that a place's address points to.
    fn resolve(&self, world: &World, place: usize) -> Option<usize> {
        let misused = self.misused.filter(|&server| world.servers[server].place == place);
        let clone = misused.filter(|_| self.clone_has_address && misuse::running_clone(world).is_some());
        clone.or(self.holders.get(place).copied()).or(misused)
    }

    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        if let Notice::IterationEnded = notice {
            self.ambush_the_coordinator(world, server);
        }
    }

    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match *output {
            Output::Iteration { .. } => self.check_replacements(world, server),
            _ => Ok(()),
        }
    }

    fn end_faults(&mut self, world: &mut World) {
        self.kill_displaced_servers(world);
    }
}

impl Volumes {
    /// Gives a random place a new or previously lost volume, and schedules the next such fault.
    fn lose_one(&mut self, world: &mut World) {
        let Some(mean) = world.profile.attacks.volume_interval else { return };

        let mean = if self.rng.u8(..3) == 0 { mean / 8 } else { mean };
        world.queue.after(mean * self.rng.u32(..200) / 100, Scheduled::fault(lose_volume));

        let place = self.rng.usize(..self.holders.len());
        if let Some(old) = self.reassign_place(world, place) {
            match self.rng.u8(..6) {
                // The old server keeps running with its existing connections.
                0 => {}
                // The old server pauses, and resumes at about the time it is replaced.
                1 | 2 => {
                    let after = world.profile.settings.replace_after.unwrap_or_default();
                    world.pause(old, after + Duration::from_millis(self.rng.u64(..500)));
                }
                how => {
                    world.servers[old].is_gone = true;
                    if how == 3 { world.power_cut(old) } else { world.kill(old) }
                }
            }
        }
    }

    /// Once an initial member has received the bootstrap entry that another still lacks, kills all processes and takes
    /// away the bootstrap coordinator's volume.
    fn ambush_the_coordinator(&mut self, world: &mut World, server: usize) {
        let has_entry = world.invariants[0].has_bootstrap_entry(server);
        if !self.is_coordinator_doomed || world.servers[server].place == COORDINATOR || !has_entry {
            return;
        }
        self.is_coordinator_doomed = false;

        if world.phase == Phase::Faults
            && let Some(old) = self.reassign_place(world, COORDINATOR)
        {
            world.coverage.coordinators_lost += 1;
            world.servers[old].is_gone = true;
            for server in 0..world.profile.servers {
                world.kill(server);
            }
        }
    }

    /// Reassigns a place to another server and schedules that server's start. Returns the previous holder.
    fn reassign_place(&mut self, world: &mut World, place: usize) -> Option<usize> {
        if adoption::has_only_copy(world, self.holders[place]) {
            return None;
        }

        let server = self.draw_holder(world, place)?;
        let old = std::mem::replace(&mut self.holders[place], server);
        world.note(server, Kind::TakesPlace, [old as u64 + 1]);
        world.servers[server].is_gone = false;
        let start = Scheduled::Start { server, epoch: world.servers[server].epoch };
        world.queue.after(Duration::from_millis(self.rng.u64(..300)), start);
        Some(old)
    }

    /// Picks the next holder of a place. A change that would cost a group its majority is only rarely allowed.
    fn draw_holder(&mut self, world: &mut World, place: usize) -> Option<usize> {
        let has_all = |&server: &usize| world.invariants.iter().all(|group| group.has_bootstrap_entry(server));
        self.is_bootstrapped |= self.holders[..world.profile.initial].iter().all(has_all);

        let others: Vec<_> = self.holders.iter().copied().filter(|&other| other != self.holders[place]).collect();
        let is_safe = (0..world.profile.groups).all(|group| have_quorum(world, &others, group) != Some(false));
        if !is_safe && self.rng.u8(..16) > 0 {
            return None;
        }
        // The copy in a restored directory is not observed until its server starts.
        let has_last_copy = |group: &Invariants| {
            // A recovery may have kept nothing but the bootstrap entry.
            let is_created = group.committed() > FIRST_INDEX || world.coverage.quorum_losses > 0;
            is_created && !others.iter().any(|&it| group.has_bootstrap_entry(it))
        };
        let is_last = world.invariants.iter().any(has_last_copy);
        let is_kept =
            is_last || place == self.kept || !self.is_bootstrapped && *self.lost_early.get_or_insert(place) != place;
        if world.exemptions.grant(Exemption::AllInitialMembersLost, is_kept) {
            return None;
        }

        let earlier = (0..world.profile.servers)
            .rfind(|&server| world.servers[server].place == place && server != self.holders[place]);
        if let Some(earlier) = earlier.filter(|_| self.rng.u8(..3) == 0) {
            world.coverage.volumes_returned += 1;
            return Some(earlier);
        }

        let new = Some(world.profile.servers).filter(|&new| new < MAX_SERVERS)?;
        world.profile.servers += 1;
        world.servers[new].place = place;
        world.coverage.volumes_lost += 1;
        world.coverage.volumes_lost_while_bootstrapping += u64::from(!self.is_bootstrapped);
        Some(new)
    }

    /// Kills the servers that do not hold a place when fault injection ends.
    fn kill_displaced_servers(&mut self, world: &mut World) {
        let unplaced: Vec<_> = (0..world.profile.servers).filter(|server| !self.holders.contains(server)).collect();
        for server in unplaced {
            world.exemptions.grant(Exemption::PredecessorRuns, world.servers[server].process.is_some());
            world.servers[server].is_gone = true;
            world.kill(server);
            for group in &mut world.invariants {
                group.not_named(server);
            }
        }
    }

    /// Checks the configurations that a server has appended as a leader.
    fn check_replacements(&mut self, world: &mut World, server: usize) -> Checked {
        let now = world.queue.now();

        let since = std::mem::replace(&mut self.iterations[server], now);
        for group in 0..world.profile.groups {
            let status = world.status_of(server, group).filter(|status| status.role == Role::Leader);
            let (Some(status), Some(process)) = (status, &world.servers[server].process) else {
                continue;
            };

            let configurations = process.endpoint.observe_configurations(group_id(group));
            let latest = configurations.last().map_or(0, |(index, _)| *index);
            let known = self.heard.remove(&(server, group)).filter(|heard| heard.term == status.term);
            let mut heard =
                known.unwrap_or(Heard { term: status.term, since, checked: latest, signs: BTreeMap::new() });

            // Clocks may run up to 10% fast.
            let min_silence = world.profile.settings.replace_after.unwrap_or_default() * 85 / 100;
            for pair in configurations.windows(2).filter(|pair| pair[1].0 > heard.checked) {
                let (before, after) = (&pair[0].1, &pair[1].1);
                let silence = |id| now.since(heard.signs.get(&id).map_or(heard.since, |(_, at)| *at));
                let is_requested = |id| self.requested.contains(&(group, id));
                check_step(before, after, is_requested, |id| silence(id) >= min_silence)
                    .map_err(|rule| Violation::new(rule, format!("server {server}: {after:?} after {before:?}")))?;

                world.coverage.replacements += u64::from(after.is_joint());
                world.coverage.replacements_cancelled +=
                    u64::from(!before.is_joint() && after.members.len() < before.members.len());
                let mut added = after.members.iter().filter(|member| before.member(member.id).is_none());
                world.coverage.readmissions +=
                    u64::from(added.any(|member| world.invariants[group].has_bootstrap_entry(server_at(member.id))));
            }
            heard.checked = latest;

            for (id, index) in status.followers {
                let sign = heard.signs.entry(id).or_insert((0, since));
                if index > sign.0 {
                    *sign = (index, since);
                }
            }
            self.heard.insert((server, group), heard);
        }
        Ok(())
    }
}

pub(crate) fn lose_volume(world: &mut World) {
    world.with_extension(VOLUMES, Volumes::lose_one);
}

/// Whether these servers form a quorum in the latest configurations of the longest log among them. Returns `None`
/// if none of them has the group.
fn have_quorum(world: &World, servers: &[usize], group: usize) -> Option<bool> {
    let logs = servers.iter().filter_map(|&server| world.observed(server, group).zip(world.endpoint(server)));
    let (observed, longest) = logs.max_by_key(|(observed, _)| observed.last)?;
    let configurations = longest.observe_configurations(group_id(group));
    let committed = configurations.iter().rposition(|(index, _)| *index <= observed.commit).unwrap_or(0);
    let is_there = |id| {
        let has_copy = !world.invariants[group].was_replaced(id) && !moves::is_discarded(world, (server_at(id), group));
        servers.contains(&server_at(id)) && has_copy
    };
    Some(configurations[committed..].iter().all(|(_, configuration)| is_quorum(configuration, is_there)))
}

// ---- checks at the end of a run ----

/// Whether the bootstrap coordinator lost its volume before all initial members had all bootstrap entries.
pub(crate) fn has_lost_coordinator(world: &World) -> bool {
    world.extensions.get(VOLUMES).is_some_and(|volumes| volumes.lost_early == Some(COORDINATOR))
}

/// Whether a group has lost its bootstrap coordinator at a point where the others cannot continue.
pub(crate) fn is_bootstrap_torn(world: &World, group: usize, passed: Duration) -> bool {
    let Some(volumes) = world.extensions.get(VOLUMES).filter(|_| passed > NEEDS_OPERATOR_AFTER) else { return false };
    let last = |place: usize| world.status_of(volumes.holders[place], group).map_or(0, |status| status.last_index);
    let places = || 0..world.profile.initial;
    let knows_of_majority = |place| last(place) > 1 || last(place) == 1 && place != COORDINATOR && places().len() <= 3;
    has_lost_coordinator(world)
        && (places().any(|place| last(place) == 1) || world.extensions[REMEDIES].has_emptied_early)
        && !places().any(knows_of_majority)
}

/// Whether a group has lost a majority of its volumes.
pub(crate) fn has_lost_majority(world: &World, group: usize) -> bool {
    world.extensions.get(VOLUMES).is_some_and(|volumes| have_quorum(world, &volumes.holders, group) == Some(false))
}

/// Whether a recovery of this group left the server out, but another group cannot do without it. The operator does not
/// empty that directory.
fn is_kept_for_another_group(world: &World, holders: &[usize], server: usize, group: usize) -> bool {
    let others = Vec::from_iter(holders.iter().copied().filter(|&holder| holder != server));
    let is_needed_by = |other: usize| {
        let runs_there = |&holder: &usize| world.invariants[other].has_bootstrap_entry(holder);
        let members = Vec::from_iter(others.iter().copied().filter(runs_there));
        runs_there(&server) && have_quorum(world, &members, other) != Some(true)
    };
    world.invariants[group].was_left_behind(server) && (0..world.profile.groups).any(is_needed_by)
}

/// Whether a server should become a voter without any help, because its name belongs to a voter or a vacancy.
fn is_entitled(world: &World, server: usize, configuration: &Configuration) -> bool {
    let own = Some(name(world.servers[server].place));
    let has_place = configuration.vacancies.iter().any(|vacancy| vacancy.name == own)
        || configuration.members.iter().any(|member| member.name == own && member.role == MemberRole::Voter);
    has_place && !configuration.removed.contains(&world.id_of(server))
}

/// Gives an empty directory to one server that a recovery of this group left out, as the operator would. It first waits
/// until the other full servers are voters wherever they can be, because other groups may need them. Returns whether it
/// replaced a directory.
pub(crate) fn replace_left_out(world: &mut World, group: usize) -> bool {
    let Some(Volumes { holders, .. }) = world.extensions.get(VOLUMES) else { return false };
    let left_out = (holders.iter())
        .filter(|&&server| world.invariants[group].was_left_behind(server))
        .filter(|&&server| !is_kept_for_another_group(world, holders, server, group));
    let Some(&server) = left_out.min_by_key(|&&server| world.is_witness(server)) else { return false };

    let is_missing_in = |other: usize, &holder: &usize| {
        let members = world.leader(other).and_then(|leader| world.configuration_of(leader, other));
        let is_early_witness = world.is_witness(holder) && members.as_ref().is_some_and(|it| !it.vacancies.is_empty());
        let can_vote = world.invariants[other].takes_part(holder) && !is_early_witness;
        can_vote
            && members.is_some_and(|members| {
                members.change.is_some()
                    || is_entitled(world, holder, &members) && !members.is_voter(world.id_of(holder))
            })
    };
    if (0..world.profile.groups).any(|other| holders.iter().any(|holder| is_missing_in(other, holder))) {
        return false;
    }

    world.exemptions.grant(Exemption::OldGroup, true);
    replace_volume(world, server);
    true
}

/// Gives a server an empty directory, and thereby a new ID.
fn replace_volume(world: &mut World, server: usize) {
    let id = Endpoint::id_in(&mut world.servers[server].disk).ok().flatten().unwrap_or(world.id_of(server));
    world.empty_directory(server);
    world.extensions[VOLUMES].emptied[server] += 1;
    for group in 0..world.profile.groups {
        world.invariants[group].replaced(id);
        world.states[group].wiped(server);
    }
}

/// Destroys a server's volume in a loss of the quorum. The server starts again if it holds a place.
pub(super) fn lose_with_quorum(world: &mut World, server: usize) {
    replace_volume(world, server);
    world.servers[server].is_gone |= !holds_place(world, server);
}

/// Whether volumes can be lost, and this server has the one that never is.
pub(super) fn has_kept_copy(world: &World, server: usize) -> bool {
    let volumes = world.extensions.get(VOLUMES).filter(|_| world.profile.attacks.volume_interval.is_some());
    volumes.is_some_and(|volumes| volumes.holders[volumes.kept] == server)
}

/// Whether a recovered configuration keeps out a server that has none of the group's data. A named one can return to
/// its vacancy, unless the group's format is too old for that.
pub(super) fn keeps_out(world: &World, configuration: &Configuration, id: ServerId) -> bool {
    configuration.removed.contains(&id)
        && !(world.profile.has_names() && configuration.versions.format >= Format::THIRD)
}

/// Whether a server is reached at its address, as every server with a fixed ID is.
pub(super) fn holds_place(world: &World, server: usize) -> bool {
    world.extensions.get(VOLUMES).is_none_or(|volumes| volumes.holders.contains(&server))
}

/// Generates an ID for a directory that the operator creates, if servers are named.
pub(super) fn new_id(world: &mut World, server: usize) -> Option<ServerId> {
    Some(world.extensions.get_mut(VOLUMES)?.draw_id(server))
}

/// Records the members that an operator's request concerns. The rules for automatic changes do not apply to them.
pub(super) fn note_request(world: &mut World, group: usize, changes: &[MemberChange]) {
    let Some(volumes) = world.extensions.get_mut(VOLUMES) else { return };
    for change in changes {
        if let MemberChange::Add { id, .. } | MemberChange::Remove { id } | MemberChange::SetRole { id, .. } = *change {
            volumes.requested.insert((group, id));
        }
    }
}

/// Every holder that has a place in the group must become a voter, and a clone must stop.
pub(crate) fn are_all_placed(world: &World, group: usize, configuration: &Configuration) -> Result<(), String> {
    if let Some(clone) = misuse::running_clone(world) {
        return Err(format!("server {clone} is a clone but is still running"));
    }
    let holders = world.extensions.get(VOLUMES).map_or(&[][..], |volumes| &volumes.holders);
    let is_foreign = |server: usize| world.invariants[group].has_other_bootstrap_entry(server);
    // A holder with another lineage cannot replace its predecessor, which may leave too few full voters for any change.
    let full_holders = holders.iter().filter(|&&server| !world.is_witness(server) && !is_foreign(server)).count();
    let is_blocked = holders.iter().any(|&it| is_foreign(it)) && 2 * full_holders <= configuration.voters().count();
    // After a recovery, a witness waits for the vacancies of full servers that the operator keeps or has removed. It
    // also waits for a full voter on which the group has stopped, because that one cannot store what it would discard.
    let is_running = |server| world.status_of(server, group).is_none_or(|status| status.stopped.is_none());
    let full_voters =
        configuration.voters().map(server_at).filter(|&it| !world.is_witness(it) && is_running(it)).count();
    let is_witness_early = 2 * full_voters <= configuration.voters().count() + 1;

    for &server in holders {
        if world
            .exemptions
            .grant(Exemption::LastDirectoryKept, is_kept_for_another_group(world, holders, server, group))
        {
            continue;
        }

        let id = world.id_of(server);
        let is_expected = match world.extensions[VOLUMES].requested.iter().any(|(of, _)| *of == group) {
            true => is_entitled(world, server, configuration),
            false => world.servers[server].place < world.profile.initial,
        };
        let fills_vacancy = configuration.vacancies.iter().any(|it| it.name == Some(name(world.servers[server].place)));
        if is_expected
            && !configuration.is_voter(id)
            && !world.exemptions.grant(Exemption::OtherLineage, is_foreign(server))
            && !world.exemptions.grant(Exemption::TombstoneStays, world.servers[server].deleted.contains(&group))
            && !world.exemptions.grant(Exemption::DivergedReplica, world.has_diverged(server, group))
            && !world.exemptions.grant(
                Exemption::TooFewFullServers,
                (is_blocked || is_witness_early && world.is_witness(server) && fills_vacancy)
                    && configuration.member(id).is_some(),
            )
        {
            let why = world.status_of(server, group).and_then(|status| status.not_bootstrapped);
            return Err(format!(
                "group {group}: server {server} with ID {id} is not a voter: {why:?}, {configuration:?}"
            ));
        }
    }
    Ok(())
}

/// Checks one configuration change by a leader, and returns the violated rule, if any. `is_requested` reports whether
/// the operator has changed a member, and `is_silent` whether the leader has not heard from it for long enough.
fn check_step(
    before: &Configuration,
    after: &Configuration,
    is_requested: impl Fn(ServerId) -> bool,
    is_silent: impl Fn(ServerId) -> bool,
) -> Result<(), &'static str> {
    // The operator removes a vacancy by its ID, like a member.
    let members = || before.members.iter().chain(&after.members).map(|member| (member.name, member.id));
    let places = || members().chain(before.vacancies.iter().map(|vacancy| (vacancy.name, vacancy.id)));
    let is_automatic = |name| !places().any(|(of, id)| of == name && is_requested(id));
    let voters = |configuration: &Configuration| {
        let voters = configuration.members.iter().filter(|member| member.role == MemberRole::Voter);
        let mut names = Vec::from_iter(voters.map(|member| member.name));
        // A vacancy stands for its voter until the change that fills it has ended.
        let vacancies = configuration.vacancies.iter().map(|vacancy| vacancy.name);
        names.extend(Vec::from_iter(vacancies.filter(|name| !configuration.is_joint() || !names.contains(name))));
        names.retain(|&name| is_automatic(name));
        (names.len(), BTreeSet::from_iter(names))
    };
    let is_namesake_of_new = |old: &&Member| {
        after.members.iter().any(|member| member.name == old.name && before.member(member.id).is_none())
    };
    let is_silent = |id| is_silent(id) || before.member(id).is_some_and(|member| !is_automatic(member.name));

    if voters(before) != voters(after) {
        Err("a replacement keeps one voter of each name")
    } else if !before.members.iter().filter(is_namesake_of_new).all(|old| is_silent(old.id)) {
        Err("no member is replaced before the replacement delay has passed")
    } else if !before.voters().filter(|&id| after.voters().all(|other| other != id)).all(is_silent) {
        Err("a response from the predecessor cancels its replacement")
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::script;
    use crate::{Feature, Options, Reduction};

    fn step_until(world: &mut World, is_done: impl Fn(&World) -> bool) {
        while !is_done(world) {
            assert!(world.phase != Phase::Done, "the run ended early");
            let next = world.queue.pop().unwrap();
            world.counted_step(next).unwrap();
        }
    }

    #[test]
    fn the_operator_abandons_a_bootstrap_that_lost_its_coordinator() {
        let without =
            Feature::ALL.iter().filter(|&&feature| ![Feature::Names, Feature::LostVolumes].contains(&feature));
        let reductions = Vec::from_iter(without.map(|&it| Reduction::Feature(it)).chain([Reduction::After(2_000)]));
        let options = Options { reductions, forced: vec![Feature::LostVolumes], ..Options::default() };
        let mut worlds = (0..).map(|seed| script::world_of(&Options { seed, ..options.clone() }, 0));
        let mut world = worlds.find(|world| world.profile.initial == 5).unwrap();

        let volumes = &mut world.extensions[VOLUMES];
        (volumes.kept, volumes.lost_early, volumes.is_coordinator_doomed) = (1, Some(COORDINATOR), true);
        step_until(&mut world, |world| world.coverage.coordinators_lost > 0);

        // The servers with the entry stay down until the others have promised the next coordinator's ballot.
        let holders = Vec::from_iter((1..5).filter(|&server| world.invariants[0].has_bootstrap_entry(server)));
        for &server in &holders {
            world.servers[server].is_gone = true;
        }
        step_until(&mut world, |world| world.queue.now() > Time(0) + Duration::from_secs(4));
        for server in holders {
            world.servers[server].is_gone = false;
            world.queue.after(Duration::ZERO, Scheduled::Start { server, epoch: world.servers[server].epoch });
        }

        script::run(&mut world, None).unwrap();
        assert!(world.coverage.bootstraps_abandoned > 0 && world.leader(0).is_some());
    }
}
