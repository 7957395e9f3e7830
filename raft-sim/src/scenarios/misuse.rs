//! Two mistakes involving named servers, made after they have converged. Neither may harm the group.
//!
//! - A running server's disk is cloned, and the clone is started at the original's address or a different one. The
//!   clone must stop, and the original must keep running.
//! - The operator tries to add a voter that is not listed in `initial_members`.

use std::time::Duration;

use raft_proto::endpoint::Request as EndpointRequest;
use raft_proto::types::{MemberChange, MemberRole, Priority, phrases};

use super::volumes::address;
use crate::checkers::history::Request;
use crate::checkers::liveness;
use crate::cluster::{Checked, World};
use crate::exemptions::Exemption;
use crate::network::MAX_SERVERS;
use crate::scenarios::volumes::VOLUMES;
use crate::scenarios::{Progress, Scenario};

/// Makes one of these mistakes.
pub(crate) struct Misuse;

impl Scenario for Misuse {
    /// Makes one of these mistakes, at most once per run and only with named servers.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        let (Some((leader, voters)), new) = (super::leader_and_voters(world), world.profile.servers) else {
            return Ok(Progress::Skipped);
        };
        // The clone of a sole voter does not meet anyone who could tell it from the original.
        let is_eligible = new < MAX_SERVERS && voters.len() > 1;
        let Some(volumes) = world.extensions.get_mut(VOLUMES).filter(|state| state.misused.is_none() && is_eligible)
        else {
            return Ok(Progress::Skipped);
        };

        let original = volumes.rng.bool().then(|| voters[volumes.rng.usize(..voters.len())]);
        let is_apart =
            original.is_some_and(|original| voters.iter().any(|&voter| !are_connected(world, voter, original)));
        let is_excused = world.exemptions.grant(Exemption::CloneCountedFirst, is_apart);
        let Some(volumes) = world.extensions.get_mut(VOLUMES).filter(|_| !is_excused) else {
            return Ok(Progress::Skipped);
        };

        let place = original.map_or(volumes.places(), |original| world.servers[original].place);
        world.servers[new].place = place;
        volumes.misused = Some(new);
        volumes.clone_has_address = volumes.rng.bool();
        world.profile.servers += 1;
        // A member that cannot reach the original in time would accept the clone.
        world.network.profile.slow_permille = 0;
        if let Some(original) = original {
            world.coverage.clones += 1;
            world.servers[new].disk = world.servers[original].disk.clone();
            world.servers[new].saved = world.servers[original].saved.clone();
            for group in &mut world.invariants {
                group.cloned(original, new);
            }
        }

        world.start(new, world.servers[new].epoch)?;
        if original.is_some() {
            world.expect_stop(new, None, phrases::DIRECTORY_IS_COPY);
            // The clone is never restarted.
            world.servers[new].is_gone = true;
        } else if let Some((_, request_id)) = world.begin_operation(leader, 0, Request::Change) {
            world.coverage.outsiders += 1;
            let (id, role, address, metadata) = (world.id_of(new), MemberRole::Voter, address(place), Vec::new());
            let changes = vec![MemberChange::Add { id, role, priority: Priority::DEFAULT, address, metadata }];
            let timeout = Duration::from_secs(6);
            world.ask(leader, 0, request_id, EndpointRequest::ChangeMembers { changes }, Some(timeout))?;
        }

        liveness::check_after(world, Duration::from_millis(100));
        Ok(Progress::Finished)
    }
}

/// Whether two servers can send messages to each other, or are the same. One direction alone may still be a connection
/// to an earlier process.
fn are_connected(world: &World, one: usize, other: usize) -> bool {
    let reaches = |from, to| {
        world.endpoint(from).is_some_and(|endpoint| endpoint.server_status().connected_peers.contains(&world.id_of(to)))
    };
    one == other || reaches(one, other) && reaches(other, one)
}

/// Returns the clone if it is still running.
pub(crate) fn running_clone(world: &World) -> Option<usize> {
    let misused = world.extensions.get(VOLUMES)?.misused;
    misused.filter(|&server| world.servers[server].is_gone && world.servers[server].process.is_some())
}
