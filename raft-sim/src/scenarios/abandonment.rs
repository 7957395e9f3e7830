//! How the operator handles a group that waits for servers whose directories are lost: `raftctl abandon-group` for a
//! bootstrap, and `raftctl delete-group` for a deletion (docs/operating/membership.md).

use std::collections::{BTreeMap, BTreeSet};

use raft_proto::endpoint::{Abandonment, Request as EndpointRequest};
use raft_proto::types::{FIRST_INDEX, Member};

use crate::checkers::history::Request;
use crate::checkers::invariants::{at as server_at, is_quorum};
use crate::cluster::extensions::{Extension, Key, Notice};
use crate::cluster::host::State;
use crate::cluster::request_ids::request_id;
use crate::cluster::{Checked, World, group_id};
use crate::run::trace::Kind;
use crate::scenarios::remedies::WAIT;

/// How often the operator abandons one group. A server that is down or busy at the time makes a repetition necessary.
const MAX_ATTEMPTS: u32 = 3;

const ABANDONMENTS: Key<Abandonments> = Key::new();

/// What the operator has abandoned.
#[derive(Default)]
pub(crate) struct Abandonments {
    attempts: BTreeMap<usize, u32>,
    /// The `(server, group)` pairs whose bootstrap entry is being discarded.
    pending: BTreeSet<(usize, usize)>,
}

impl Abandonments {
    /// Removes application-managed states that were saved before the first command of an abandoned group. They hold the
    /// revision of its bootstrap entry.
    fn remove_empty_states(&self, world: &mut World, server: usize) {
        for &group in self.attempts.keys() {
            let saved = &mut world.servers[server].saved[group];
            if saved.applied <= FIRST_INDEX {
                *saved = State::default();
            }
        }
    }
}

impl Extension for Abandonments {
    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        if matches!(notice, Notice::GroupReleased { .. } | Notice::ProcessEnded { .. }) {
            self.remove_empty_states(world, server);
        }

        let ended = match *notice {
            Notice::GroupEnded { group } => group..group + 1,
            Notice::ProcessEnded { .. } => 0..world.profile.groups,
            _ => return,
        };
        for group in ended.filter(|&group| self.pending.remove(&(server, group))) {
            world.invariants[group].discarded_bootstrap_entry(server);
        }
    }
}

/// Whether a server has a bootstrap entry, but too few of the directories listed in it remain to form a quorum. The
/// server cannot distinguish this from a later quorum loss.
pub(crate) fn lacks_its_directories(world: &World, group: usize) -> bool {
    let is_left = |member: &Member| world.servers[server_at(member.id)].identity == Some(member.identity);
    let endpoints = (0..world.profile.initial).filter_map(|server| world.endpoint(server));
    let mut named = endpoints.filter_map(|endpoint| endpoint.observe_configurations(group_id(group)).first());
    named.any(|(_, members)| !is_quorum(members, |id| members.member(id).is_some_and(is_left)))
}

/// Simulates `raftctl abandon-group`, with confirmation. Returns whether the command did anything.
pub(crate) fn abandon(world: &mut World, group: usize) -> Checked<bool> {
    let status = |server| Some((server, world.endpoint(server)?.server_status(), world.status_of(server, group)?));
    let started = Vec::from_iter((0..world.profile.servers).filter_map(status));
    let responses = Vec::from_iter(started.iter().map(|(_, server, status)| (server.id, server.identity, status)));
    let attempts = world.extensions[ABANDONMENTS].attempts.entry(group).or_default();
    if matches!(Abandonment::assess(&responses), Abandonment::TooLate(_)) || *attempts == MAX_ATTEMPTS {
        return Ok(false);
    }

    *attempts += 1;
    world.coverage.bootstraps_abandoned += 1;
    world.invariants[group].forget_bootstrap();
    for (server, _, status) in &started {
        if status.lineage.is_some() {
            world.extensions[ABANDONMENTS].pending.insert((*server, group));
        }
        let tag = world.begin_request(*server, group, Request::Stop);
        world.note(*server, Kind::StopGroup, [tag, group as u64 + 1]);
        world.ask(*server, group, request_id(3, tag), EndpointRequest::Abandon, None)?;
    }
    Ok(true)
}

/// Simulates `raftctl delete-group` for a deleted group, if a server that could confirm the deletion to the servers
/// without the group is lost.
pub(crate) fn confirm_deletion(world: &mut World, group: usize) -> Checked {
    let is_lost = |server: usize| world.servers[server].is_gone || !world.invariants[group].takes_part(server);
    if !(0..world.profile.servers).any(is_lost) {
        return Ok(());
    }

    for server in 0..world.profile.servers {
        if world.status_of(server, group).is_some_and(|status| status.lineage.is_none())
            && let Some((tag, request_id)) = world.begin_operation(server, group, Request::Delete)
        {
            world.note(server, Kind::DeleteGroup, [tag, group as u64 + 1]);
            world.ask(server, group, request_id, EndpointRequest::Delete, Some(WAIT / 100))?;
        }
    }
    Ok(())
}
