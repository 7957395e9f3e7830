//! Starts the first group from existing data, which one initial member adopts.
//!
//! The existing data is part of the state's digest, so a member that misses it violates the usual checks. The adopter's
//! application keeps the option at every restart, and reports existing data until it has saved a later state.
//!
//! All faults strike at any time, except that the adopter's disk is not destroyed or corrupted until the group has
//! committed an entry, because it has the only copy of the existing data before then.

use raft_proto::apply::Executor;
use raft_proto::endpoint::StartMode;
use raft_proto::types::{EXISTING_DATA, FIRST_INDEX, FIRST_SNAPSHOT, Index, Revision};

use crate::cluster::host::State;
use crate::cluster::{Checked, World};
use crate::exemptions::Exemption;
use crate::scenarios::{abandonment, moves, volumes};

const GROUP: usize = 0;

/// Whether this server is the adopter, and the existing data may not have reached a majority yet.
pub(crate) fn has_only_copy(world: &World, server: usize) -> bool {
    world.profile.adopter == Some(server) && world.invariants[GROUP].committed() <= FIRST_SNAPSHOT.index
}

/// Returns the exemption that applies if a directory was lost during the bootstrap, and the adopter has stored the
/// first snapshot but the group has not committed anything since.
pub(crate) fn interruption(world: &World, group: usize) -> Option<Exemption> {
    let adopter = world.profile.adopter.filter(|&adopter| group == GROUP && has_only_copy(world, adopter))?;
    world.status_of(adopter, group).filter(|status| status.last_index == FIRST_SNAPSHOT.index)?;
    if volumes::has_lost_coordinator(world) {
        Some(Exemption::CoordinatorLostWhileBootstrapping)
    } else {
        abandonment::lacks_its_directories(world, group).then_some(Exemption::WipedWhileBootstrapping)
    }
}

/// Adapts the start mode, initial state and applied revision if this application is the adopter.
pub(crate) fn adapt_start(
    world: &World,
    (server, group): (usize, usize),
    (mode, state, applied): (StartMode, State, Revision),
) -> (StartMode, State, Revision) {
    if (Some(server), group) != (world.profile.adopter, GROUP) || moves::has_removed_state(world, server, group) {
        return (mode, state, applied);
    }

    let mode = match mode {
        StartMode::Bootstrap { members, settings } => StartMode::Adopt { members, settings },
        other => other,
    };
    if applied == 0 { (mode, State::existing(), EXISTING_DATA) } else { (mode, state, applied) }
}

/// Returns the index at which a snapshot of the state at `index` ends. If it is the first snapshot, records its
/// expected contents as the reference for all other members.
pub(crate) fn note_snapshot(
    world: &mut World,
    (server, group): (usize, usize),
    (index, revision): (Index, Revision),
    executor: &mut Executor,
) -> Checked<Index> {
    let invariants = &mut world.invariants[group];
    if !invariants.has_origin || index != FIRST_INDEX {
        return Ok(index);
    }

    let (index, (decisions, replies)) = (FIRST_SNAPSHOT.index, executor.sessions().digests());
    let mut expected = State::existing().at(index);
    expected.revision = revision;
    invariants.state(server, index, expected.digest(), false)?;
    invariants.sessions(server, index, decisions, (!world.profile.durable_host).then_some(replies), false)?;
    world.coverage.first_snapshots += 1;
    Ok(index)
}
