//! How the operator handles corruption that servers cannot repair. The procedures follow
//! docs/operating/troubleshooting.md and only use operations that `raftctl` provides.
//!
//! A server that rejects its data directory is replaced after fault injection ends. A group that cannot elect a leader,
//! because it has lost servers or all copies of an entry, is recovered on one server.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_proto::endpoint::{Endpoint, Request as EndpointRequest};
use raft_proto::types::{Configuration, FIRST_INDEX, Member, MemberChange, Position};

use crate::checkers::history::Request;
use crate::checkers::invariants::{Invariants, at as server_at, is_quorum};
use crate::checkers::liveness;
use crate::cluster::extensions::{Extension, Key, Rejection};
use crate::cluster::host::State;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Server, World, group_id, server_id};
use crate::exemptions::Exemption;
use crate::faults::damage;
use crate::network::MAX_SERVERS;
use crate::run::trace::Kind;
use crate::scenarios::{administration, adoption, recovery, volumes};

/// How long the operator waits for a leader or a new server.
pub(crate) const WAIT: Duration = Duration::from_secs(3);

pub(crate) const REMEDIES: Key<Remedies> = Key::new();

/// What the operator has done.
#[derive(Default)]
pub(crate) struct Remedies {
    /// The servers that have rejected their data directories, each with its successor once that has been started.
    successors: BTreeMap<usize, Option<usize>>,

    /// The groups whose members have all lost their data directories, or that the operator has given up.
    pub(crate) lost: BTreeSet<usize>,
    /// A server rejected its data directory before any group was bootstrapped, and was given an empty one.
    pub(crate) has_emptied_early: bool,
    /// The `(server, group)` pairs whose application-managed state was deleted because it had diverged.
    rebuilt: BTreeSet<(usize, usize)>,
}

impl Remedies {
    pub(crate) fn has_lost_a_server(&self) -> bool {
        !self.successors.is_empty()
    }
}

impl Extension for Remedies {
    /// Handles a server that fails to start. It stays down permanently, unless no group has been bootstrapped yet, in
    /// which case it gets an empty directory.
    fn handle_rejection(&mut self, world: &mut World, server: usize, rejection: Rejection<'_>) -> bool {
        let Rejection::Directory(error) = rejection else { return false };
        if !world.exemptions.grant(Exemption::RefusedDamage, damage::is_rightly_refused(world, server, error)) {
            return false;
        }

        world.comment(server, format_args!("fails to start: {error}"));
        world.lose_directory(server);
        let this = &mut world.servers[server];
        this.is_gone = world.invariants.iter().any(Invariants::is_bootstrapped);
        self.has_emptied_early |= !this.is_gone;
        if this.is_gone {
            self.successors.insert(server, None);
        }
        world.queue.after(Duration::ZERO, Scheduled::Start { server, epoch: this.epoch });
        true
    }
}

/// Simulates `raftctl add NEW --replace OLD` for a member that fails to start, provided that a spare server is
/// available. Returns whether a member is being replaced.
pub(crate) fn replace_refused(
    world: &mut World,
    leader: usize,
    group: usize,
    members: &Configuration,
) -> Checked<bool> {
    let is_refused = |member: &&Member| world.extensions[REMEDIES].successors.contains_key(&server_at(member.id));
    let Some(old) = members.members.iter().find(is_refused) else { return Ok(false) };

    // A change that timed out has removed its learner, and the group rejects that ID from then on.
    let successor = world.extensions[REMEDIES].successors[&server_at(old.id)];
    let successor = successor.filter(|&new| !members.removed.contains(&server_id(new)));
    let Some(new) = successor.or_else(|| add_server(world, old.is_witness)) else { return Ok(false) };
    world.extensions[REMEDIES].successors.insert(server_at(old.id), Some(new));

    let Some((tag, request_id)) = world.begin_operation(leader, group, Request::Change) else { return Ok(true) };
    let (id, address) = (server_id(new), format!("s{new}:1"));
    let add = MemberChange::Add { id, role: old.role, priority: old.priority, address, metadata: Vec::new() };
    let request = EndpointRequest::ChangeMembers { changes: vec![add, MemberChange::Remove { id: old.id }] };
    world.note(leader, Kind::ChangeMembers, [tag, group as u64 + 1, 2]);
    world.ask(leader, group, request_id, request, Some(WAIT))?;
    Ok(true)
}

/// Starts a new server with an empty directory.
fn add_server(world: &mut World, is_witness: bool) -> Option<usize> {
    let server = Some(world.servers.len()).filter(|&server| server < MAX_SERVERS)?;
    world.profile.servers += 1;
    world.profile.witnesses = world.profile.witnesses & !(1 << server) | u8::from(is_witness) << server;
    world.servers.push(Server::new(&world.profile, server));
    world.invariants.iter_mut().for_each(Invariants::add_server);
    world.coverage.servers_replaced += 1;
    world.queue.after(Duration::ZERO, Scheduled::Start { server, epoch: 0 });
    Some(server)
}

/// A group that cannot elect a leader without the operator.
struct Stuck {
    group: usize,
    /// The servers that have it.
    left: Vec<usize>,
    exemption: Exemption,
}

impl Stuck {
    /// Checks whether corruption, lost volumes or divergence have left no electable server, or whether a bootstrap that
    /// can no longer be abandoned has lost a directory.
    fn find(world: &World, group: usize) -> Option<Self> {
        let servers = || 0..world.profile.servers;
        let mut left = Vec::from_iter(servers().filter(|&server| active(world, server, group).is_some()));
        let will_return = |server| !left.contains(&server) && administration::is_restarting(world, server, group);
        if servers().any(will_return) || left.iter().any(|&server| could_lead(world, server, group)) {
            return None;
        }

        let has_diverged =
            |&server: &usize| world.invariants[group].takes_part(server) && world.has_diverged(server, group);
        let diverged = Vec::from_iter(servers().filter(has_diverged));
        let exemption = if left.iter().any(|&server| lacks_a_copy(world, server, group)) {
            Exemption::NoIntactCopy
        } else if !diverged.is_empty() {
            Exemption::DivergedMajority
        } else if world.extensions[REMEDIES].has_lost_a_server() || volumes::has_lost_majority(world, group) {
            Exemption::MajorityLost
        } else {
            adoption::interruption(world, group)?
        };
        left.extend(diverged);
        Some(Self { group, left, exemption })
    }
}

/// Called when a group has been without a leader for a while. If it is stuck, simulates `raftctl recover` for it and
/// for every other group that is. Returns whether the operator intervened.
pub(crate) fn recover_if_stuck(world: &mut World, group: usize) -> Checked<bool> {
    let Some(first) = Stuck::find(world, group) else { return Ok(false) };
    if damage::restart_damaged(world) {
        return Ok(true);
    }

    let is_leaderless = |&other: &usize| {
        let invariants = &world.invariants[other];
        let is_live = invariants.committed() > FIRST_INDEX && invariants.members_at_deletion().is_none();
        is_live && world.leader(other).is_none() && !world.extensions[REMEDIES].lost.contains(&other)
    };
    let others = (group + 1..world.profile.groups).filter(is_leaderless).filter_map(|other| Stuck::find(world, other));
    let groups = Vec::from_iter([first].into_iter().chain(others));
    recover(world, &groups).map(|()| true)
}

/// Stops all servers, and recovers each group on one of the servers that have it.
fn recover(world: &mut World, groups: &[Stuck]) -> Checked {
    for &Stuck { group, ref left, .. } in groups {
        liveness::check_operations(world, group)?;
        // After a restart, a diverged replica can vote and campaign until its replay reaches the divergence again.
        let will_run = |server| left.contains(&server) || world.has_diverged(server, group);
        let could_elect = (0..world.profile.servers).any(|server| would_win(world, server, group, &will_run));
        world.invariants[group].old_group_elects |= world.exemptions.grant(Exemption::OldGroup, could_elect);
    }
    for server in 0..world.profile.servers {
        world.kill(server);
    }

    for &Stuck { group, ref left, exemption } in groups {
        let Some((recovered, report)) = recovery::recover_one_of(world, group, left)? else {
            world.exemptions.grant(Exemption::NoDirectoryLeft, true);
            world.extensions[REMEDIES].lost.insert(group);
            continue;
        };

        world.exemptions.grant(exemption, true);
        world.profile.may_refuse = true;
        for other in (0..world.profile.servers).filter(|&other| other != recovered) {
            // A named server that the old group never listed is free to join the new one.
            let id = Endpoint::id_in(&mut world.servers[other].disk).ok().flatten();
            let is_listed = id.is_some_and(|id| report.configuration.removed.contains(&id));
            let is_kept_out = id.is_some_and(|id| volumes::keeps_out(world, &report.configuration, id));
            let has_data = left.contains(&other) || is_listed && recovery::has_group(world, other, group);
            if !world.profile.has_names() || is_kept_out || has_data {
                world.invariants[group].is_of_old_group(other);
            }
        }
    }
    Ok(())
}

/// The endpoint of a server, if the group runs there.
fn active(world: &World, server: usize, group: usize) -> Option<&Endpoint> {
    let endpoint = world.endpoint(server)?;
    let runs = world.invariants[group].takes_part(server) && !endpoint.observe(group_id(group))?.is_stopped;
    runs.then_some(endpoint)
}

/// Whether a quorum would vote for this server, and the server can repair its log.
fn could_be_elected(world: &World, server: usize, group: usize) -> bool {
    would_win(world, server, group, &|server| active(world, server, group).is_some())
}

/// Like [`could_be_elected`], but only the servers that `runs` selects take part in the election.
fn would_win(world: &World, server: usize, group: usize, runs: &dyn Fn(usize) -> bool) -> bool {
    let observed = |server| world.observed(server, group).filter(|_| runs(server));
    let last = |server| Some(observed(server)?.last);
    let Some(members) = latest_configuration(world, server, group) else { return false };
    let votes = |id| observed(server_at(id)).is_some_and(|own| Some(own.last.max(own.floor)) <= last(server));
    let own = world.id_of(server);
    members.is_voter(own) && votes(own) && is_quorum(members, votes) && !lacks_a_copy(world, server, group)
}

/// Whether a full server could be elected, either immediately or after receiving a witness's log.
fn could_lead(world: &World, server: usize, group: usize) -> bool {
    let passes_on = |witness| {
        world.is_witness(witness)
            && could_be_elected(world, witness, group)
            && can_continue_log(world, witness, server, group)
            && latest_configuration(world, witness, group).is_some_and(|config| config.is_voter(world.id_of(server)))
    };
    !world.is_witness(server)
        && !lacks_a_copy(world, server, group)
        && (could_be_elected(world, server, group) || (0..world.profile.servers).any(passes_on))
}

/// Whether `server` can catch up from a witness: either the witness has a snapshot, or the server's log reaches the
/// witness's log start.
fn can_continue_log(world: &World, witness: usize, server: usize, group: usize) -> bool {
    let id = group_id(group);
    let observed = |server| active(world, server, group)?.observe(id);
    let has_snapshot =
        world.servers[witness].disk.names().iter().any(|file| file.0.starts_with(&format!("snapshot-{id}-")));
    has_snapshot || observed(witness).zip(observed(server)).is_some_and(|(own, other)| other.last >= own.base)
}

fn latest_configuration(world: &World, server: usize, group: usize) -> Option<&Configuration> {
    Some(&world.endpoint(server)?.observe_configurations(group_id(group)).last()?.1)
}

/// Whether a server needs an entry that none of its known members can provide.
fn lacks_a_copy(world: &World, server: usize, group: usize) -> bool {
    let id = group_id(group);
    let Some(endpoint) = active(world, server, group) else { return false };
    if has_lost_its_snapshot(world, server, group) {
        return true;
    }
    let Some((damaged, Some(blocked))) = endpoint.observe_damage(id) else { return false };
    let members = &endpoint.observe_configurations(id).last().expect("the group is bootstrapped").1.members;

    // After the entry that blocks it now, the server needs every later committed entry.
    let commit = endpoint.observe(id).map_or(0, |observed| observed.commit);
    damaged.range(blocked..=commit.max(blocked)).any(|&index| {
        let position = Position { term: endpoint.observe_entry(id, index).map_or(0, |(term, _)| term), index };
        !members.iter().any(|member| can_give(world, server_at(member.id), server, group, position))
    })
}

/// Whether a member has an intact copy of an entry, or a snapshot that includes it, and would send it to `server`.
fn can_give(world: &World, member: usize, server: usize, group: usize, Position { term, index }: Position) -> bool {
    let (id, Some(endpoint)) = (group_id(group), active(world, member, group)) else { return false };
    let knows =
        endpoint.observe_configurations(id).iter().any(|(_, config)| config.member(world.id_of(server)).is_some());
    let is_intact = endpoint.observe_damage(id).is_some_and(|(damaged, _)| !damaged.contains(&index));
    let is_in_log = endpoint.observe(id).is_some_and(|observed| index > observed.base.index);
    let has_entry = is_intact && is_in_log && endpoint.observe_entry(id, index).is_some_and(|(found, _)| found == term);
    let has_snapshot = endpoint.group_status(id).is_some_and(|status| index <= status.snapshot_index);
    knows && (has_entry || has_snapshot && !has_lost_its_snapshot(world, member, group))
}

/// Whether a server is a witness with a corrupt snapshot. A witness has no state from which to take a new one.
fn has_lost_its_snapshot(world: &World, server: usize, group: usize) -> bool {
    let damage = world.status_of(server, group).and_then(|status| status.damage);
    world.is_witness(server) && damage.is_some_and(|damage| damage.contains("snapshot-"))
}

/// Restarts a diverged replica without its application-managed state, at most once per replica. Returns whether it
/// restarted one.
pub(crate) fn rebuild_diverged(world: &mut World, group: usize) -> bool {
    let is_due = |&server: &usize| {
        let is_first = !world.extensions[REMEDIES].rebuilt.contains(&(server, group));
        is_first && world.servers[server].saved[group].revision > 0 && world.has_diverged(server, group)
    };
    let Some(server) = (0..world.profile.servers).find(is_due) else { return false };
    world.extensions[REMEDIES].rebuilt.insert((server, group));
    world.kill(server);
    remove_own_state(world, server, group);
    true
}

/// Deletes the application's on-disk state for a group, and restarts the server.
pub(crate) fn remove_own_state(world: &mut World, server: usize, group: usize) {
    world.exemptions.grant(Exemption::OwnStateRemoved, true);
    world.servers[server].saved[group] = State::default();
    world.queue.after(Duration::ZERO, Scheduled::Restart { server, epoch: world.servers[server].epoch });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Feature, Options, Reduction};

    #[test]
    fn the_operator_bootstraps_a_lost_group_again() {
        let without =
            [Feature::Groups, Feature::Operators, Feature::Mistake, Feature::Adoption].map(Reduction::Feature);
        let reductions = [&without[..], &[Reduction::After(1_000)]].concat();
        let worlds = (0..).map(|seed| {
            crate::run::script::world_of(&Options { seed, reductions: reductions.clone(), ..Options::default() }, 0)
        });
        let mut helped = 0;
        for mut world in worlds.filter(|world| world.profile.initial == 2 && !world.profile.has_names()).take(5) {
            // One of two servers loses its directory while only the other has the bootstrap entry.
            let lacks_entry =
                |world: &World, server| world.status_of(server, 0).is_none_or(|status| status.durable_index == 0);
            while lacks_entry(&world, 0) && lacks_entry(&world, 1) {
                let next = world.queue.pop().unwrap();
                world.counted_step(next).unwrap();
            }

            world.lose_directory(usize::from(lacks_entry(&world, 1)));
            crate::run::script::run(&mut world, None).unwrap();
            helped += u32::from(world.exemptions.used().contains(&Exemption::WipedWhileBootstrapping));
        }
        assert!(helped > 0);
    }

    #[test]
    fn named_servers_rejoin_a_recovered_group() {
        for forced in [vec![Feature::Names], vec![Feature::Names, Feature::Witnesses]] {
            let without = Feature::ALL.iter().filter(|feature| !forced.contains(feature));
            let reductions = without.map(|&feature| Reduction::Feature(feature)).chain([Reduction::After(1_000)]);
            let options = Options { reductions: reductions.collect(), forced, ..Options::default() };
            let mut worlds = (0..).map(|seed| crate::run::script::world_of(&Options { seed, ..options.clone() }, 0));
            let mut world = worlds.find(|world| world.profile.initial == 5).unwrap();
            let is_led = |world: &World| world.leader(0).is_some_and(|leader| active(world, leader, 0).is_some());
            while world.phase == crate::cluster::Phase::Faults || !is_led(&world) {
                let next = world.queue.pop().unwrap();
                world.counted_step(next).unwrap();
            }

            let left = Vec::from_iter((0..world.profile.servers).filter(|&server| active(&world, server, 0).is_some()));
            recover(&mut world, &[Stuck { group: 0, left, exemption: Exemption::NoIntactCopy }]).unwrap();
            crate::run::script::run(&mut world, None).unwrap();
            let configuration = world.configuration_of(world.leader(0).unwrap(), 0).unwrap();
            assert_eq!((configuration.voters().count(), configuration.vacancies.len()), (world.profile.initial, 0));
        }
    }
}
