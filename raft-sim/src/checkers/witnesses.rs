//! Checks that witnesses discard only entries that the full voters have, and that they eventually discard all entries.

use raft_proto::types::{Configuration, Index, ServerId};

use super::invariants::{at as server_at, is_quorum};
use super::violation::Violation;
use crate::cluster::{Checked, World, group_id};
use crate::exemptions::Exemption;

/// Checks a leader's message that allows a witness to start its log after `index`.
pub(crate) fn check_log_start(world: &mut World, leader: usize, group: usize, index: Index) -> Checked {
    world.coverage.log_starts += 1;
    let (invariants, Some(members)) = (&world.invariants[group], world.configuration_of(leader, group)) else {
        return Ok(());
    };
    if world.exemptions.grant(Exemption::OldGroup, invariants.was_left_behind(leader)) {
        return Ok(());
    }
    let has_it = |id| !world.is_witness(server_at(id)) && invariants.has_committed(id, index);
    if is_quorum(&members, has_it) {
        return Ok(());
    }
    let holders = Vec::from_iter(members.voters().filter(|&id| has_it(id)));
    let what = format!("server {leader} sent log start {index}, which {holders:?} have, in configuration {members:?}");
    Err(Violation::new("a witness discards only entries that the full voters have", what))
}

/// Whether the full voters that are running the group form a quorum.
pub(crate) fn need_no_witness(world: &World, group: usize, members: &Configuration) -> bool {
    let runs = |server| world.invariants[group].takes_part(server) && !world.has_diverged(server, group);
    is_quorum(members, |id: ServerId| !members.is_witness(id) && runs(server_at(id)))
}

/// Checks that a witness has converged on a log that ends at `last`. Returns the reason if it has not.
pub(crate) fn witness_converged(
    world: &World,
    server: usize,
    group: usize,
    last: Index,
    may_keep: bool,
) -> Result<(), String> {
    let view = world.invariants[group].view(server);
    let prefix = format!("snapshot-{}-", group_id(group));
    let has_file = world.servers[server].disk.names().iter().any(|file| file.0.starts_with(&prefix));
    let is_empty = view.is_some_and(|view| view.base.index == last) && !has_file;
    if view.is_some_and(|view| view.last.index == last) && (is_empty || may_keep) {
        return Ok(());
    }
    Err(format!("group {group} ends at {last}, but witness {server} has {view:?}; has snapshot: {has_file}"))
}

/// Whether a witness has discarded its log through `goal`, and keeps later entries for a full voter whose disk stays
/// slow. Periodic entries can keep that voter from ever reaching the end of the log.
pub(crate) fn follows_slow_voter(world: &World, witness: usize, group: usize, goal: Index) -> bool {
    let Some(view) = world.invariants[group].view(witness) else { return false };
    let is_trailing = |server: usize| {
        let lacks_entries = world.invariants[group].view(server).is_some_and(|other| other.durable < view.last.index);
        lacks_entries && !world.is_witness(server) && !world.servers[server].extra_disk_latency.is_zero()
    };
    view.base.index >= goal && (0..world.profile.servers).any(is_trailing)
}
