//! Permanent quorum loss in every group at once (docs/operating/disaster-recovery.md). The operator recovers each group
//! on one of the survivors while they are offline, and new servers then join.
//!
//! Servers from the old group that return are rejected forever, whether they have their old disks or empty ones.

use std::time::Duration;

use raft_proto::offline::GroupReport;
use raft_proto::types::{FIRST_INDEX, FIRST_SNAPSHOT, ServerId};

use super::recovery::recover_one_of;
use super::restore::replace_cluster;
use super::rewind::rewind;
use crate::checkers::invariants::{at as server_at, is_quorum};
use crate::checkers::liveness;
use crate::checkers::violation::Violation;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World, group_id, server_id};
use crate::exemptions::Exemption;
use crate::run::features::Feature;
use crate::scenarios::{adoption, volumes};

/// Permanently loses a majority of the servers and recovers the groups. If some group could not continue on a survivor
/// yet, retries later.
pub(crate) fn lose_quorum(world: &mut World) -> Checked {
    let Some(survivors) = Survivors::draw(world) else {
        world.queue.after(Duration::from_millis(100), Scheduled::fault(lose_quorum));
        return Ok(());
    };

    world.coverage.quorum_losses += 1;
    (0..world.profile.groups).try_for_each(|group| liveness::check_operations(world, group))?;
    for server in 0..world.profile.servers {
        // Stop the survivors too, because they could be the other half of the old group.
        if world.attack_rng.bool() { world.kill(server) } else { world.power_cut(server) }
    }

    let restores = world.profile.features.has(Feature::Backups) && world.attack_rng.bool();
    if restores && replace_cluster(world, survivors.full_member(world, 0))? {
        return Ok(());
    }

    let recovered: Vec<_> =
        (0..world.profile.groups).map(|group| survivors.recover(world, group)).collect::<Checked<_>>()?;
    for &server in &survivors.servers {
        // A recovery that did not report success may not be durable.
        if !world.servers[server].unreported_recoveries.is_empty() && world.attack_rng.bool() {
            world.power_cut(server);
        }
    }

    world.profile.may_refuse = true;
    for server in 0..world.profile.servers {
        if survivors.servers.contains(&server) {
            leave_out_survivor(world, server, &survivors, &recovered);
        } else if world.profile.has_names() {
            volumes::lose_with_quorum(world, server);
        } else {
            lose_server(world, server, &recovered);
        }
    }
    Ok(())
}

/// Records the groups that were recovered without a survivor that has their data or their tombstone.
fn leave_out_survivor(world: &mut World, server: usize, survivors: &Survivors, recovered: &[(usize, GroupReport)]) {
    for (group, (chosen, after)) in recovered.iter().enumerate() {
        let is_listed = volumes::keeps_out(world, &after.configuration, survivors.ids[server]);
        let has_tombstone = world.servers[server].deleted.contains(&group);
        if *chosen != server && (is_listed || has_tombstone || super::recovery::has_group(world, server, group)) {
            leave_out(world, server, group);
        }
    }
}

/// Empties the directory of a server with a fixed ID. It can join the groups that do not list it as a new server.
fn lose_server(world: &mut World, server: usize, recovered: &[(usize, GroupReport)]) {
    world.empty_directory(server);
    let is_listed = |(_, after): &(usize, GroupReport)| after.configuration.removed.contains(&server_id(server));
    for (group, recovery) in recovered.iter().enumerate() {
        world.states[group].wiped(server);
        if is_listed(recovery) { leave_out(world, server, group) } else { world.invariants[group].is_new(server) }
    }
    world.servers[server].is_gone = recovered.iter().any(is_listed) && world.attack_rng.bool();
}

fn leave_out(world: &mut World, server: usize, group: usize) {
    world.invariants[group].is_of_old_group(server);
    world.coverage.servers_of_old_groups += 1;
    world.exemptions.grant(Exemption::OldGroup, true);
}

/// The servers that keep their directories.
struct Survivors {
    servers: Vec<usize>,
    /// For each group, the survivors that are members according to their own logs.
    members: Vec<Vec<usize>>,
    /// The ID under which each server was running.
    ids: Vec<ServerId>,
}

impl Survivors {
    /// Picks survivors that do not form a quorum in any configuration known to any server, and include a full member of
    /// every group.
    fn draw(world: &mut World) -> Option<Self> {
        let is_created = world.invariants.iter().all(|group| group.committed() > FIRST_INDEX);
        if !is_created || world.profile.adopter.is_some_and(|adopter| adoption::has_only_copy(world, adopter)) {
            return None;
        }

        let (all, groups) = (0..world.profile.servers, 0..world.profile.groups);
        let mut known = Vec::new();
        for endpoint in all.clone().filter_map(|server| world.endpoint(server)) {
            let logs = groups.clone().flat_map(|group| endpoint.observe_configurations(group_id(group)));
            known.extend(logs.map(|(_, configuration)| configuration.clone()));
        }
        let has_quorum = |left: &[usize]| {
            let is_left = |id: ServerId| left.contains(&server_at(id));
            known.iter().any(|configuration| is_quorum(configuration, is_left))
        };

        let can_survive = |&server: &usize| {
            volumes::holds_place(world, server) && groups.clone().any(|group| can_continue(world, server, group))
        };
        let mut candidates = Vec::from_iter(all.clone().filter(can_survive));
        world.attack_rng.shuffle(&mut candidates);
        let (mut servers, max_survivors) = (Vec::new(), world.attack_rng.usize(1..=3));
        for server in candidates {
            servers.push(server);
            if servers.len() > max_survivors || has_quorum(&servers) {
                servers.pop();
            }
        }

        let members_of = |group| Vec::from_iter(servers.iter().copied().filter(|&it| can_continue(world, it, group)));
        let members = Vec::from_iter(groups.map(members_of));
        let is_recoverable = members.iter().all(|members| members.iter().any(|&server| !world.is_witness(server)));
        is_recoverable.then(|| Self { servers, members, ids: all.map(|server| world.id_of(server)).collect() })
    }

    fn full_member(&self, world: &World, group: usize) -> usize {
        *self.members[group].iter().find(|&&server| !world.is_witness(server)).expect("a full member survives")
    }

    /// Recovers or rewinds a group. Returns the server that continues it, and what its directory then contains.
    fn recover(&self, world: &mut World, group: usize) -> Checked<(usize, GroupReport)> {
        let rewinds = world.profile.settings.history_retention.is_some() && world.attack_rng.bool();
        let full_member = self.full_member(world, group);
        if rewinds && let Some(after) = rewind(world, group, full_member)? {
            return Ok((full_member, after));
        }

        let members = &self.members[group];
        recover_one_of(world, group, members)?.ok_or_else(|| {
            let what = format!("none of {members:?} can continue group {group} alone");
            Violation::new("a group is recovered from the loss of its quorum", what)
        })
    }
}

/// Whether a server is a member according to its own log. A learner will do. Only durable configurations count, because
/// the server is stopped before it is recovered.
fn can_continue(world: &World, server: usize, group: usize) -> bool {
    let (id, invariants) = (group_id(group), &world.invariants[group]);
    let Some(process) = world.servers[server].process.as_ref().filter(|process| process.is_ready) else { return false };
    let Some((index, last)) = process.endpoint.observe_configurations(id).last() else { return false };

    let durable = process.endpoint.observe(id).map_or(0, |observed| observed.durable);
    let has_state = !invariants.has_origin || durable >= FIRST_SNAPSHOT.index;
    let is_member = last.member(world.id_of(server)).is_some() && *index <= durable && has_state;
    is_member && invariants.takes_part(server) && !process.endpoint.is_deleted(id)
}
