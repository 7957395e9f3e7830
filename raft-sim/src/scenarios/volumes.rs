//! Named servers that lose their volumes and are replaced automatically.
//!
//! Each initial member has a *place*, which consists of a name and an address. Each volume is modeled as a separate
//! server with its own disk and checker record. When a place loses its volume, a new server takes over the place, and
//! the address points to that server. The old server either dies or keeps running without being reachable at the
//! address, and may later get its place back. Because one place never loses its volume, a second group must never be
//! bootstrapped.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_proto::endpoint::{Endpoint, InitialMember, Role};
use raft_proto::types::{Configuration, Index, Member, MemberRole, ServerId, ServerName, Term, Time};

use crate::checkers::invariants::{SERVER_BITS, at as server_at, is_quorum};
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Arguments, Extension, Key, Notice, Output};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World, group_id, server_id};
use crate::exemptions::Exemption;
use crate::network::MAX_SERVERS;
use crate::random::Rng;
use crate::run::trace::Kind;
use crate::scenarios::adoption;
use crate::scenarios::misuse;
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
    pub(crate) fn new(places: usize, mut rng: Rng) -> Self {
        let (kept, all) = (rng.usize(..places), Vec::from_iter(0..places));
        let (heard, iterations) = (BTreeMap::new(), [Time(0); MAX_SERVERS]);
        let is_coordinator_doomed = kept != COORDINATOR && rng.u8(..3) == 0;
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
        }
    }
}

fn name(place: usize) -> ServerName {
    ServerName::new(&format!("s{place}")).expect("a valid name")
}

pub(crate) fn address(place: usize) -> String {
    format!("s{place}:1")
}

impl Extension for Volumes {
    /// Names the server. A new directory gets a random ID.
    fn configure(&mut self, world: &mut World, server: usize, Arguments { settings, me, .. }: &mut Arguments) {
        let drawn = ServerId((self.rng.u64(..4) + 4 * self.emptied[server]) << SERVER_BITS | server_id(server).0);
        me.id = Endpoint::id_in(&mut world.servers[server].disk).ok().flatten().unwrap_or(drawn);

        let initial_member = |place| InitialMember::new(name(place), address(place), Vec::new());
        settings.initial_members = (0..self.holders.len()).map(initial_member).collect();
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
        self.is_bootstrapped |= self.holders.iter().all(has_all);

        let others: Vec<_> = self.holders.iter().copied().filter(|&other| other != self.holders[place]).collect();
        let is_safe = (0..world.profile.groups).all(|group| have_quorum(world, &others, group) != Some(false));
        if !is_safe && self.rng.u8(..16) > 0 {
            return None;
        }
        let is_kept = place == self.kept || !self.is_bootstrapped && *self.lost_early.get_or_insert(place) != place;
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
                check_step(before, after, |id| silence(id) >= min_silence)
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
    let is_there = |id| servers.contains(&server_at(id)) && !world.invariants[group].was_replaced(id);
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
    let places = || 0..volumes.holders.len();
    let knows_of_majority = |place| last(place) > 1 || last(place) == 1 && place != COORDINATOR && places().len() <= 3;
    has_lost_coordinator(world)
        && (places().any(|place| last(place) == 1) || world.extensions[REMEDIES].has_emptied_early)
        && !places().any(knows_of_majority)
}

/// Whether a group needs an operator because it has lost its majority.
pub(crate) fn needs_operator(world: &World, group: usize, passed: Duration) -> bool {
    let Some(volumes) = world.extensions.get(VOLUMES).filter(|_| passed > NEEDS_OPERATOR_AFTER) else { return false };
    world.exemptions.grant(Exemption::MajorityOfVolumesLost, have_quorum(world, &volumes.holders, group) == Some(false))
}

/// Whether a recovery of this group left the server out, but it has the last directory of another group. The operator
/// does not empty that directory, because the named servers could then bootstrap the other group a second time.
fn is_kept_for_another_group(world: &World, holders: &[usize], server: usize, group: usize) -> bool {
    let has_last_directory = world.invariants.iter().any(|other| {
        other.is_bootstrapped() && holders.iter().all(|&holder| other.has_bootstrap_entry(holder) == (holder == server))
    });
    world.invariants[group].was_left_behind(server) && has_last_directory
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
        let can_vote = world.invariants[other].takes_part(holder) && (other != group || !world.is_witness(holder));
        can_vote && members.is_some_and(|members| members.change.is_some() || !members.is_voter(world.id_of(holder)))
    };
    if (0..world.profile.groups).any(|other| holders.iter().any(|holder| is_missing_in(other, holder))) {
        return false;
    }

    world.exemptions.grant(Exemption::OldGroup, true);
    let id = Endpoint::id_in(&mut world.servers[server].disk).ok().flatten().unwrap_or(world.id_of(server));
    world.empty_directory(server);
    world.extensions[VOLUMES].emptied[server] += 1;
    for other in 0..world.profile.groups {
        world.invariants[other].replaced(id);
        world.states[other].wiped(server);
    }
    true
}

/// Every holder must become a voter, and a clone must stop.
pub(crate) fn are_all_placed(world: &World, group: usize, configuration: &Configuration) -> Result<(), String> {
    if let Some(clone) = misuse::running_clone(world) {
        return Err(format!("server {clone} is a clone but is still running"));
    }
    let holders = world.extensions.get(VOLUMES).map_or(&[][..], |volumes| &volumes.holders);
    let is_foreign = |server: usize| world.invariants[group].has_other_bootstrap_entry(server);
    // A holder with another lineage cannot replace its predecessor, which may leave too few full voters for any change.
    let full_holders = holders.iter().filter(|&&server| !world.is_witness(server) && !is_foreign(server)).count();
    let is_blocked = holders.iter().any(|&it| is_foreign(it)) && 2 * full_holders <= configuration.voters().count();

    for &server in holders {
        if world
            .exemptions
            .grant(Exemption::LastDirectoryKept, is_kept_for_another_group(world, holders, server, group))
        {
            continue;
        }

        let id = world.id_of(server);
        if !configuration.is_voter(id)
            && !world.exemptions.grant(Exemption::OtherLineage, is_foreign(server))
            && !world.exemptions.grant(Exemption::TooFewFullServers, is_blocked && configuration.member(id).is_some())
        {
            let why = world.status_of(server, group).and_then(|status| status.not_bootstrapped);
            return Err(format!(
                "group {group}: server {server} with ID {id} is not a voter: {why:?}, {configuration:?}"
            ));
        }
    }
    Ok(())
}

/// Checks one configuration change by a leader, and returns the violated rule, if any. `is_silent` reports whether the
/// leader has not heard from a member for long enough to replace it.
fn check_step(
    before: &Configuration,
    after: &Configuration,
    is_silent: impl Fn(ServerId) -> bool,
) -> Result<(), &'static str> {
    let voters = |configuration: &Configuration| {
        let voters = configuration.members.iter().filter(|member| member.role == MemberRole::Voter);
        let mut names = Vec::from_iter(voters.map(|member| member.name));
        // A vacancy stands for its voter until the change that fills it has ended.
        let vacancies = configuration.vacancies.iter().map(|vacancy| vacancy.name);
        names.extend(Vec::from_iter(vacancies.filter(|name| !configuration.is_joint() || !names.contains(name))));
        (names.len(), std::collections::BTreeSet::from_iter(names))
    };
    let is_namesake_of_new = |old: &&Member| {
        after.members.iter().any(|member| member.name == old.name && before.member(member.id).is_none())
    };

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
        let without = Feature::ALL.iter().filter(|&&feature| feature != Feature::LostVolumes);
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
