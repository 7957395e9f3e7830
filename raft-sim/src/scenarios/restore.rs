//! Replaces the whole cluster with its latest backup (docs/operating/backups.md), as an alternative to the recovery in
//! `quorum.rs`.
//!
//! The operator empties all directories, restores the backup onto one server, and has the others join that server under
//! their old IDs. The run then continues with its faults and clients, and the usual checkers verify the new lineage.

use super::backups;
use super::quorum::{inspected, recovered};
use crate::checkers::backups::restore;
use crate::checkers::violation::Violation;
use crate::cluster::{Checked, World};

/// Restores the only group onto `server`. All servers must be stopped. Returns false if there is no backup.
pub(super) fn replace_cluster(world: &mut World, group: usize, server: usize) -> Checked<bool> {
    let Some((report, output)) = backups::take_latest(world) else { return Ok(false) };
    (0..world.profile.servers).for_each(|other| world.empty_directory(other));
    world.invariants[group].restored();

    let clock = world.wall_clocks.read(server, world.queue.now());
    world.servers[server].disk = restore(&report, &output, (server, format!("s{server}:1")), clock)
        .map_err(|error| Violation::new("a restore reproduces the backup", error.to_string()))?;
    world.restored = Some(server);
    world.coverage.clusters_restored += 1;

    let after = inspected(world, group, server)?;
    let (mut kept, included) = (after.clone(), &report.groups[0]);
    (kept.last, kept.commit_index, kept.last_revision) =
        (included.position, included.position.index, included.revision);
    recovered(world, group, server, &kept, &after)?;
    Ok(true)
}
