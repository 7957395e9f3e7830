//! Replaces the whole cluster with its latest backup (docs/operating/backups.md), as an alternative to the recovery in
//! `quorum.rs`.
//!
//! The operator empties all directories, restores the backup onto one server, and has the others join that server under
//! their old IDs or names. The run then continues with its faults and clients, and the usual checkers verify the new
//! lineage.

use super::recovery::{inspected, recovered};
use super::{backups, volumes};
use crate::checkers::backups::restore;
use crate::checkers::violation::Violation;
use crate::cluster::{Checked, World, server_id};

/// Restores all groups onto `server`. All servers must be stopped. Returns false if there is no backup of all groups.
pub(super) fn replace_cluster(world: &mut World, server: usize) -> Checked<bool> {
    let latest = backups::take_latest(world).filter(|(report, _)| report.groups.len() == world.profile.groups);
    let Some((report, output)) = latest else { return Ok(false) };
    for other in 0..world.profile.servers {
        if world.profile.has_names() {
            volumes::lose_with_quorum(world, other)
        } else {
            world.empty_directory(other)
        }
        world.states.iter_mut().for_each(|states| states.wiped(other));
    }
    world.invariants.iter_mut().for_each(|invariants| invariants.restored());

    let (place, clock) = (world.servers[server].place, world.wall_clocks.read(server, world.queue.now()));
    let (id, name) =
        volumes::new_id(world, server).map_or((server_id(server), None), |id| (id, Some(volumes::name(place))));
    let floors = report
        .groups
        .iter()
        .enumerate()
        .map(|(group, it)| super::recovery::revision_floor(world, (group, server), it.revision));
    let floor = floors.max().unwrap_or(0);
    world.servers[server].disk = restore(&report, &output, (id, name, volumes::address(place)), (clock, floor))
        .map_err(|error| Violation::new("a restore reproduces the backup", error.to_string()))?;
    world.restored = Some(server);
    world.coverage.clusters_restored += 1;

    for (group, included) in report.groups.iter().enumerate() {
        let after = inspected(world, group, server)?;
        let mut kept = after.clone();
        (kept.last, kept.commit_index, kept.last_revision) =
            (included.position, included.position.index, included.revision);
        recovered(world, (group, server), Default::default(), &kept, &after)?;
    }
    Ok(true)
}
