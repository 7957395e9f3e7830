//! The random requests of the applications: proposals, reads and snapshots.

use std::time::Duration;

use raft_proto::endpoint::{Consistency, Request as EndpointRequest};
use raft_proto::types::Time;

use crate::checkers::history::Request;
use crate::cluster::request_ids::request_id;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World};
use crate::faults::attacks;
use crate::run::trace::Kind;
use crate::scenarios::lineages;

/// Sends the next request, unless the clients are pausing.
pub(crate) fn request_unless_paused(world: &mut World) -> Checked {
    let Some(left) = remaining_client_pause(world) else { return request(world) };
    world.queue.after(left, Scheduled::action(request_unless_paused));
    Ok(())
}

/// Sends a random client request to some server and schedules the next request.
pub(crate) fn request(world: &mut World) -> Checked {
    let mean = u64::try_from(world.profile.request_interval.as_micros()).unwrap_or(u64::MAX);
    let micros = match world.rng.u8(..8) {
        0 => world.rng.u64(..mean / 10),
        1 => world.rng.u64(..mean * 6),
        _ => world.rng.u64(..mean * 3 / 2),
    };
    if world.phase == Phase::Faults {
        world.queue.after(Duration::from_micros(micros), Scheduled::action(request_unless_paused));
    }

    let group = world.rng.usize(..world.profile.groups);
    let likely = world.leaders[group].filter(|_| world.rng.u8(..8) > 2);
    let server = likely.unwrap_or_else(|| world.rng.usize(..world.profile.servers));
    match world.rng.u8(..64) {
        0 => world.ask_snapshot(server, group),
        1..10 => draw_read(world, server, group),
        _ => {
            let count = world.rng.usize(1..=world.profile.max_batch);
            world.propose(server, group, count)
        }
    }
}

fn draw_read(world: &mut World, server: usize, group: usize) -> Checked {
    if !world.is_up(server, group) {
        return Ok(());
    }
    let consistency = if world.rng.u8(..3) == 0 {
        Consistency::AtLeast(lineages::draw_revision(world, group))
    } else if !world.profile.group_settings.lease.is_zero() && world.rng.bool() {
        Consistency::Lease
    } else {
        Consistency::Linearizable
    };
    read(world, server, group, consistency, world.profile.attacks.deadline)
}

pub(crate) fn read(
    world: &mut World,
    server: usize,
    group: usize,
    consistency: Consistency,
    timeout: Option<Duration>,
) -> Checked {
    let floor = world.history.acknowledged(group);
    let (request, number, floor) = match consistency {
        Consistency::AtLeast(floor) => (Request::ReadAtLeast { floor }, 1, floor),
        Consistency::Lease => (Request::ReadByLease { floor }, 2, floor),
        _ => (Request::ReadLinearizable { floor }, 0, floor),
    };

    let tag = world.begin_request(server, group, request);
    world.note(server, Kind::Read, [tag, group as u64 + 1, number, floor]);
    if !matches!(request, Request::ReadAtLeast { .. }) {
        let operations = &mut world.operations[group];
        operations.reads(tag, operations.key_of_read(tag));
    }
    if consistency == Consistency::Lease {
        attacks::count_lease(world, server, group);
    }

    world.ask(server, group, request_id(1, tag), EndpointRequest::Read { consistency }, timeout)
}

/// Returns the remaining duration of the clients' pause, if they are paused.
pub(crate) fn remaining_client_pause(world: &World) -> Option<Duration> {
    let (now, pause) = (world.queue.now(), world.profile.client_pause.filter(|_| world.phase == Phase::Faults)?);
    let left = now.next_multiple(2 * pause).since(now);
    let ends_in_time = now + left < Time(0) + world.profile.faults_end;
    (left <= pause && ends_in_time).then_some(left)
}
