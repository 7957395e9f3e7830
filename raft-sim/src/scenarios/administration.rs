//! Administrative actions on running servers, interleaved with all other events: stopping and restarting a group,
//! deleting a group, and changing settings.
//!
//! A group that was stopped must behave as it would after a server restart. A deleted group must satisfy these rules:
//!
//! - No server reports the deletion before it is committed, and no application receives an entry that follows it.
//! - A server that has notified its application of the deletion never starts the group again.
//! - After fault injection ends, every member learns of the deletion and has no snapshot of the group left.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_proto::endpoint::{Event, Request as EndpointRequest, Settings};

use crate::checkers::history::Request;
use crate::checkers::invariants::at as server_at;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Key, Notice};
use crate::cluster::scheduled::{Due, Scheduled};
use crate::cluster::{Checked, World, group_id};
use crate::exemptions::Exemption;
use crate::random::Rng;
use crate::run::trace::Kind;

const ADMINISTRATION: Key<Administration> = Key::new();

/// The administrator.
pub(crate) struct Administration {
    rng: Rng,
    /// The `(server, group)` pairs that were asked to stop and have not been started again.
    stopped: BTreeSet<(usize, usize)>,
}

impl Administration {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, stopped: BTreeSet::new() }
    }
}

impl Extension for Administration {
    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        match *notice {
            Notice::GroupReleased { group } => {
                let millis = if self.rng.bool() { 0 } else { self.rng.u64(..1_000) };
                world.schedule(server, Duration::from_millis(millis), Due::StartGroup { group });
            }
            Notice::GroupStarting { group } => _ = self.stopped.remove(&(server, group)),
            Notice::ProcessEnded { .. } => self.stopped.retain(|&(other, _)| other != server),
            _ => {}
        }
    }
}

/// Whether the administrator has stopped a group on this server and has yet to start it again. This can take long,
/// because a stop waits for the group's log writes, which a full disk delays.
pub(crate) fn is_restarting(world: &World, server: usize, group: usize) -> bool {
    world.extensions.get(ADMINISTRATION).is_some_and(|it| it.stopped.contains(&(server, group)))
}

/// Performs a random administrative action and schedules the next one.
pub(crate) fn administer(world: &mut World) -> Checked {
    let Some(interval) = world.profile.administration_interval else { return Ok(()) };
    let rng = &mut world.extensions[ADMINISTRATION].rng;
    world.queue.after(rng.delay(interval), Scheduled::fault(administer));
    let (group, any) = (rng.usize(..world.profile.groups), rng.usize(..world.profile.servers));
    let server = world.leaders[group].filter(|_| rng.u8(..3) == 0).unwrap_or(any);
    let deletes = world.profile.deletion.filter(|(after, _)| world.queue.now().0 >= after.as_nanos() as u64);
    match (rng.u8(..4), deletes) {
        (0, _) => change_settings(world, server),
        (1 | 2, Some((_, group))) => delete_group(world, server, group % world.profile.groups),
        _ => stop_group(world, server, group),
    }
}

fn stop_group(world: &mut World, server: usize, group: usize) -> Checked {
    // End the iteration first, because its commits can only be checked while the group is running.
    world.end_iteration(server)?;
    let Some((tag, request_id)) = world.begin_operation(server, group, Request::Stop) else { return Ok(()) };
    if world.observed(server, group).is_some_and(|observed| !observed.is_stopped) {
        world.extensions[ADMINISTRATION].stopped.insert((server, group));
    }
    world.note(server, Kind::StopGroup, [tag, group as u64 + 1]);
    world.ask(server, group, request_id, EndpointRequest::Stop, None)
}

fn delete_group(world: &mut World, server: usize, group: usize) -> Checked {
    let Some((tag, request_id)) = world.begin_operation(server, group, Request::Delete) else { return Ok(()) };
    world.note(server, Kind::DeleteGroup, [tag, group as u64 + 1]);
    let timeout = Duration::from_millis(world.extensions[ADMINISTRATION].rng.u64(20..2_000));
    world.ask(server, group, request_id, EndpointRequest::Delete, Some(timeout))
}

/// Reconfigures a server with lower limits and slightly longer timeouts than the profile specifies.
fn change_settings(world: &mut World, server: usize) -> Checked {
    let (mut settings, rng) = (usual_settings(world, server), &mut world.extensions[ADMINISTRATION].rng);
    let Settings { in_flight_bytes, uncommitted_bytes, cache_bytes, connection_bytes, forward_bytes, .. } =
        &mut settings;
    for limit in [in_flight_bytes, uncommitted_bytes, cache_bytes, connection_bytes, forward_bytes] {
        *limit = if rng.bool() { rng.usize(4_096.min(*limit)..=*limit) } else { *limit };
    }
    settings.snapshot_log_bytes = rng.u64(4_000..=settings.snapshot_log_bytes);
    settings.election_timeout += settings.election_timeout * rng.u32(..4) / 4;
    settings.heartbeat_interval /= rng.u32(1..=2);

    world.coverage.settings_changed += 1;
    world.note(server, Kind::Configure, []);
    world.feed(server, Event::Configure(Box::new(settings)))
}

/// Restores every server's original settings when fault injection ends.
pub(crate) fn reset_settings(world: &mut World) -> Checked {
    if world.profile.administration_interval.is_none() {
        return Ok(());
    }
    for server in 0..world.profile.servers {
        world.feed(server, Event::Configure(Box::new(usual_settings(world, server))))?;
    }
    Ok(())
}

fn usual_settings(world: &World, server: usize) -> Settings {
    world.servers[server].process.as_ref().map(|process| process.settings.clone()).unwrap_or_default()
}

// ---- reports from servers ----

/// Checks a server's report that a group was deleted.
pub(crate) fn check_deleted(world: &World, server: usize, group: usize) -> Checked {
    if world.invariants[group].may_be_deleted(server) {
        return Ok(());
    }
    Err(Violation::new("only a committed entry deletes a group", format!("server {server}, group {group}")))
}

/// Checks that a group that a server has just started was not deleted there.
pub(crate) fn check_not_deleted(world: &World, server: usize, group: usize) -> Checked {
    if !world.servers[server].deleted.contains(&group) {
        return Ok(());
    }
    Err(Violation::new("a deleted group never returns", format!("server {server} starts group {group}")))
}

/// Checks that a group's deletion has reached all members. Returns `None` if no member knows of a deletion.
pub(crate) fn is_deleted_everywhere(world: &World, group: usize) -> Option<Result<(), String>> {
    let (invariants, id) = (&world.invariants[group], group_id(group));
    let members = invariants.members_at_deletion()?.members.iter().map(|member| server_at(member.id));
    let mut members =
        Vec::from_iter(members.filter(|&server| invariants.takes_part(server) && !world.servers[server].is_gone));
    let knows = |server: usize| world.endpoint(server).is_some_and(|endpoint| endpoint.is_deleted(id));
    if members.is_empty() {
        // All of them have been replaced since.
        members.extend((0..world.profile.servers).filter(|&server| knows(server) || world.is_up(server, group)));
    }
    members.iter().find(|&&server| knows(server) || world.servers[server].deleted.contains(&group))?;

    let has_files = |server: usize| {
        world.servers[server].disk.names().iter().any(|file| file.0.starts_with(&format!("snapshot-{id}-")))
    };
    // A witness that never had the group has no application to start it.
    let has_nothing = |server| {
        let lacks_it = world.endpoint(server).is_some_and(|endpoint| !endpoint.is_started(id));
        world.is_witness(server) && lacks_it && !invariants.has_bootstrap_entry(server)
    };
    // A new member that has not received any of the group's data only dials its contacts.
    let cannot_learn = |server: usize| {
        let contacts = world.servers[server].process.as_ref().map_or(&[][..], |process| &process.hosts[group].contacts);
        let has_no_source = !contacts.iter().any(|&contact| members.contains(&contact) || knows(contact));
        !contacts.is_empty() && has_no_source && !knows(server) && !invariants.has_bootstrap_entry(server)
    };

    let has_other_lineage = |server: usize| {
        let is_running = world.endpoint(server).is_some_and(|endpoint| endpoint.is_started(id));
        invariants.was_left_behind(server) && is_running && world.is_up(server, group)
    };
    let is_disputed =
        |server: usize| !invariants.has_bootstrap_entry(server) && (0..world.profile.servers).any(has_other_lineage);

    let behind = (members.iter().copied())
        .filter(|&server| !knows(server) && !has_nothing(server) || world.is_up(server, group) || has_files(server))
        .filter(|&server| !world.exemptions.grant(Exemption::DeletionDisputed, is_disputed(server)))
        .find(|&server| !world.exemptions.grant(Exemption::DeletedUnawares, cannot_learn(server)));
    Some(behind.map_or(Ok(()), |server| Err(format!("group {group} is deleted, but server {server} still has it"))))
}
