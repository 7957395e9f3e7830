//! Proposes commands through session objects, as applications do in every language binding. The endpoint manages the
//! underlying sessions.

use std::time::Duration;

use raft_proto::endpoint::{Event, SessionHandle};
use raft_proto::types::{CommandsBuilder, NewEntry, SessionKey};

use super::request_ids::request_id;
use super::{Checked, World, group_id};
use crate::calls::OWN_BYTES;
use crate::checkers::exactly_once::Label;
use crate::checkers::history::Request;
use crate::run::trace::Kind;

/// Command timeouts, in milliseconds.
const TIMEOUTS_MS: [u64; 4] = [30, 500, 3_000, 8_000];

/// Proposes a few entries through an application's session object, and occasionally releases the object.
pub(crate) fn use_session_object(world: &mut World, server: usize, group: usize) -> Checked {
    let (epoch, new) = (world.servers[server].epoch, SessionHandle(world.history.next_tag()));
    let now = world.queue.now();
    let Some(process) = world.process(server, epoch) else { return Ok(()) };
    let (session, now) = (*process.hosts[group].session_object.get_or_insert(new), process.clock(now));

    let mut entries = Vec::new();
    for _ in 0..world.rng.usize(1..=3) {
        let (first, mut commands) = (world.history.next_tag(), CommandsBuilder::default());
        for position in 0..world.rng.usize(1..=3) {
            let request = if position == 0 { Request::InSessionObject } else { Request::Joins };
            let tag = world.history.begin(group, server, epoch, request);
            let (mut data, command, _) = world.command(group, None, OWN_BYTES);
            data.extend(Label { tag, object: session.0 }.to_bytes());
            commands.push(Some(&SessionKey::PLACEHOLDER), &data);
            world.exactly_once[group].proposes(data);
            world.operations[group].record_proposal(tag, command, true);
        }
        world.note(server, Kind::Propose, [commands.count().into(), first, group as u64 + 1, 0]);
        entries.push((request_id(3, first), NewEntry::commands(commands)));
    }

    let deadline = now + Duration::from_millis(TIMEOUTS_MS[world.rng.usize(..TIMEOUTS_MS.len())]);
    world.feed(server, Event::ProposeInSession { group: group_id(group), session, entries, deadline })?;
    if world.rng.u8(..32) == 0 { release_session_object(world, server, group) } else { Ok(()) }
}

/// Releases an application's session object, if it has one.
fn release_session_object(world: &mut World, server: usize, group: usize) -> Checked {
    let process = world.servers[server].process.as_mut();
    let Some(session) = process.and_then(|process| process.hosts[group].session_object.take()) else {
        return Ok(());
    };
    world.feed(server, Event::ReleaseSession { group: group_id(group), session })
}

/// Releases all session objects. Otherwise they would renew their sessions forever, and the groups would never
/// become idle.
pub(crate) fn release_session_objects(world: &mut World) -> Checked {
    let groups = world.profile.groups;
    (0..world.servers.len() * groups).try_for_each(|at| release_session_object(world, at / groups, at % groups))
}
