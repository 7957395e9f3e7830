//! An operator who changes membership and transfers leadership at random times, regardless of other events.

use std::time::Duration;

use raft_proto::endpoint::Request as EndpointRequest;
use raft_proto::types::{Configuration, MemberChange, MemberRole, Priority, ServerId};

use crate::checkers::history::Request;
use crate::checkers::invariants::at as server_at;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World};
use crate::run::trace::Kind;
use crate::scenarios::volumes;

fn random_priority(world: &mut World) -> Priority {
    let high = Priority::new(2).expect("2 is a valid priority");
    [Priority::LAST, Priority::DEFAULT, high][usize::from(world.rng.u8(..3))]
}

/// Sends a random operator request and schedules the next one.
pub(crate) fn operate(world: &mut World) -> Checked {
    let Some(interval) = world.profile.operator_interval else { return Ok(()) };
    world.queue.after(world.rng.delay(interval), Scheduled::fault(operate));

    let group = world.rng.usize(..world.profile.groups);
    let likely = world.leaders[group].filter(|_| world.rng.u8(..8) != 0);
    let server = likely.unwrap_or_else(|| world.rng.usize(..world.profile.servers));
    let timeout = Duration::from_millis(world.rng.u64(20..4_000));

    match world.rng.u8(..16) {
        0..3 => {
            let to = world.rng.usize(..=world.profile.servers);
            let to = (to < world.profile.servers).then(|| world.id_of(to));
            transfer(world, server, group, to, timeout)
        }
        3 => cancel(world, server, group),
        _ => change(world, server, group, timeout),
    }
}

pub(crate) fn transfer(
    world: &mut World,
    server: usize,
    group: usize,
    to: Option<ServerId>,
    timeout: Duration,
) -> Checked {
    let Some((tag, request_id)) = world.begin_operation(server, group, Request::Transfer) else { return Ok(()) };
    world.note(server, Kind::TransferLeadership, [tag, group as u64 + 1, to.map_or(0, |to| to.0)]);
    world.ask(server, group, request_id, EndpointRequest::TransferLeadership { to }, Some(timeout))
}

fn cancel(world: &mut World, server: usize, group: usize) -> Checked {
    let Some((tag, request_id)) = world.begin_operation(server, group, Request::Change) else { return Ok(()) };
    world.note(server, Kind::CancelChange, [tag, group as u64 + 1]);
    world.ask(server, group, request_id, EndpointRequest::CancelChange, world.profile.attacks.deadline)
}

fn change(world: &mut World, server: usize, group: usize, timeout: Duration) -> Checked {
    let Some(configuration) = world.configuration_of(server, group) else { return Ok(()) };
    let changes: Vec<_> = (0..world.rng.usize(1..=3)).map(|_| draw_change(world, &configuration)).collect();
    request_change(world, server, group, changes, timeout)
}

pub(super) fn request_change(
    world: &mut World,
    server: usize,
    group: usize,
    changes: Vec<MemberChange>,
    timeout: Duration,
) -> Checked {
    let Some((tag, request_id)) = world.begin_operation(server, group, Request::Change) else { return Ok(()) };
    volumes::note_request(world, group, &changes);
    world.note(server, Kind::ChangeMembers, [tag, group as u64 + 1, changes.len() as u64]);
    world.comment(server, format_args!("    {changes:?} within {timeout:?}"));
    world.ask(server, group, request_id, EndpointRequest::ChangeMembers { changes }, Some(timeout))
}

/// Generates a random change to this configuration. Most generated changes are valid.
fn draw_change(world: &mut World, configuration: &Configuration) -> MemberChange {
    let is_new = |server: &usize| {
        configuration.member(world.id_of(*server)).is_none() && !configuration.removed.contains(&world.id_of(*server))
    };
    let new: Vec<usize> = (0..world.profile.servers).filter(is_new).collect();
    let member = configuration.members[world.rng.usize(..configuration.members.len())].id;
    let role = |world: &mut World| match world.rng.u8(..4) {
        0 => MemberRole::Learner,
        _ => MemberRole::Voter,
    };

    match world.rng.u8(..16) {
        0..6 if !new.is_empty() => {
            let server = new[world.rng.usize(..new.len())];
            let (role, priority) = (role(world), random_priority(world));
            let address = match world.rng.bool() {
                true => address_of(world, server),
                false => volumes::address(world.servers[server].place),
            };
            MemberChange::Add { id: world.id_of(server), role, priority, address, metadata: Vec::new() }
        }
        0..9 => MemberChange::Remove { id: member },
        9..12 => MemberChange::SetRole { id: member, role: role(world) },
        12 => MemberChange::SetPriority { id: member, priority: random_priority(world) },
        13 => MemberChange::SetAddress { id: member, address: address_of(world, server_at(member)) },
        14 if !world.profile.group_settings.lease.is_zero() => {
            let mut settings = configuration.settings.clone();
            settings.lease = if world.rng.bool() { Duration::ZERO } else { world.profile.group_settings.lease };
            MemberChange::SetSettings(settings)
        }
        14 if world.profile.session_clients > 0 => {
            let mut settings = configuration.settings.clone();
            settings.session_expiry = world.rng.millis(100..5_000).max(world.profile.min_session_expiry());
            settings.max_sessions = world.rng.u32(1..10);
            settings.session_reply_bytes = world.rng.u32(..300);
            world.coverage.session_settings_changed += 1;
            MemberChange::SetSettings(settings)
        }
        // An invalid change.
        _ => MemberChange::Remove { id: ServerId(99) },
    }
}

fn address_of(world: &mut World, server: usize) -> String {
    format!("s{}:{}", world.servers[server].place, world.rng.u8(1..9))
}
