//! Groups that move between servers, and servers that discard their copies and join again
//! (docs/internals/rejoining.md).
//!
//! The operator asks any server to discard a group at any time, and relies on it to refuse. Only for a copy that a
//! recovery has superseded does the operator accept a loss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_proto::client::{OperatorAnswer, OperatorRequest};
use raft_proto::endpoint::{Event, Outcome, Role};
use raft_proto::types::{MemberChange, MemberRole, Placement, Priority};

use super::{operators, volumes};
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Key, Notice, Output};
use crate::cluster::host::State;
use crate::cluster::scheduled::{Due, Scheduled};
use crate::cluster::{Checked, World, group_id};
use crate::faults::moments::Moment;
use crate::random::Rng;
use crate::run::trace::Kind;

const MOVES: Key<Moves> = Key::new();

/// Distinguishes these calls from those of a backup.
const FIRST_CALL: u64 = 1 << 48;

/// A server and a group.
type Replica = (usize, usize);

/// The operator who moves groups, and the applications that follow.
pub(crate) struct Moves {
    rng: Rng,
    interval: Duration,
    calls: Vec<Replica>,
    /// The copies that were to be discarded, and whether the group could do without them at any time since.
    asked: BTreeMap<Replica, bool>,
    /// The discarded copies whose application still has to remove its own state.
    with_state: BTreeSet<Replica>,
    /// The discarded groups that their application starts only once it is invited.
    uninvited: BTreeSet<Replica>,
    /// The copies that have been discarded, and whose server has not obtained the group again.
    away: BTreeSet<Replica>,
    /// The copies whose application has removed its own state at some point.
    emptied: BTreeSet<Replica>,
    violation: Option<Violation>,
}

impl Moves {
    pub(crate) fn new(mut rng: Rng) -> Self {
        let (interval, calls, violation) = (rng.millis(20..400), Vec::new(), None);
        let [with_state, uninvited, away, emptied] = Default::default();
        Self { rng, interval, calls, asked: BTreeMap::new(), with_state, uninvited, away, emptied, violation }
    }

    /// Updates the checkers if a server has durably discarded a group.
    fn note_discard(&mut self, world: &mut World, (server, group): Replica) {
        if !is_discarded(world, (server, group)) || !self.away.insert((server, group)) {
            return;
        }
        let invariants = &mut world.invariants[group];
        if self.asked.remove(&(server, group)) != Some(true) && !invariants.was_left_behind(server) {
            let rule = "a server discards a group only after its removal is committed";
            self.violation = Some(Violation::new(rule, format!("server {server}, group {group}")));
        }

        world.coverage.copies_discarded += 1;
        if invariants.was_left_behind(server) {
            world.coverage.superseded_copies_discarded += 1;
            invariants.is_new(server);
        } else {
            invariants.discarded_bootstrap_entry(server);
        }
        world.servers[server].synced_terms[group] = 0;
        self.remove_state(world, (server, group));
        self.with_state.insert((server, group));
    }

    fn remove_state(&mut self, world: &mut World, (server, group): Replica) {
        world.servers[server].saved[group] = State::default();
        self.emptied.insert((server, group));
    }

    /// Notes the requests of servers that this leader's committed configuration does not list.
    fn note_removals(&mut self, world: &World, leader: usize) {
        for (&replica, is_allowed) in self.asked.iter_mut().filter(|(_, is_allowed)| !**is_allowed) {
            *is_allowed = can_confirm_removal(world, leader, replica);
        }
    }
}

/// Whether `leader` leads the group, and its committed configuration does not list the server.
fn can_confirm_removal(world: &World, leader: usize, (server, group): Replica) -> bool {
    let view = world.observed(leader, group).filter(|view| view.role == Role::Leader);
    let (Some(view), Some(endpoint)) = (view, world.endpoint(leader)) else { return false };
    let committed = endpoint.observe_configurations(group_id(group)).iter().rfind(|(at, _)| *at <= view.commit);
    committed.is_some_and(|(_, members)| members.member(world.id_of(server)).is_none())
}

impl Extension for Moves {
    fn postpones_start(&mut self, world: &mut World, server: usize, group: usize) -> bool {
        let is_away = placement(world, (server, group)) == Some(Placement::Discarded);
        is_away && self.rng.bool() && self.uninvited.insert((server, group))
    }

    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        match *notice {
            Notice::GroupEnded { group } => self.note_discard(world, (server, group)),
            Notice::Operated { call, answer: OperatorAnswer::Ended(Outcome::GroupStopped) } if call >= FIRST_CALL => {
                self.note_discard(world, self.calls[(call - FIRST_CALL) as usize]);
            }
            Notice::Ready => (0..world.profile.groups).for_each(|group| self.note_discard(world, (server, group))),
            Notice::GroupReleased { group } if self.with_state.remove(&(server, group)) => {
                self.remove_state(world, (server, group));
            }
            Notice::Moment { moment: Moment::Recovering, .. } => {
                self.uninvited.retain(|&(other, _)| other != server);
                for group in 0..world.profile.groups {
                    if is_discarded(world, (server, group)) {
                        self.remove_state(world, (server, group));
                    }
                }
            }
            Notice::GroupStarting { group } => _ = self.with_state.remove(&(server, group)),
            Notice::Placed { group, placement: Placement::Invited } if self.uninvited.remove(&(server, group)) => {
                world.coverage.starts_by_invitation += 1;
                world.schedule(server, self.rng.millis(0..200), Due::StartGroup { group });
            }
            _ => {}
        }
    }

    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        if let Output::Iteration { .. } = output {
            self.note_removals(world, server);
            let has_returned = |&(other, group): &Replica| other == server && world.observed(server, group).is_some();
            world.coverage.rejoins += self.away.extract_if(.., has_returned).count() as u64;
        }
        self.violation.take().map_or(Ok(()), Err)
    }
}

pub(crate) fn was_asked_to_discard(world: &World, server: usize, group: usize) -> bool {
    world.extensions.get(MOVES).is_some_and(|moves| moves.calls.contains(&(server, group)))
}

/// Whether an application has ever removed its own state because the group was discarded.
pub(crate) fn has_removed_state(world: &World, server: usize, group: usize) -> bool {
    world.extensions.get(MOVES).is_some_and(|moves| moves.emptied.contains(&(server, group)))
}

pub(super) fn is_discarded(world: &World, (server, group): Replica) -> bool {
    world.endpoint(server).is_some_and(|endpoint| endpoint.is_discarded(group_id(group)))
}

fn placement(world: &World, (server, group): Replica) -> Option<Placement> {
    world.endpoint(server)?.placement(group_id(group))
}

/// Moves a group or asks a server to discard one, and schedules the next such action.
pub(crate) fn act(world: &mut World) -> Checked {
    let Moves { rng, interval, .. } = &mut world.extensions[MOVES];
    world.queue.after(rng.delay(*interval), Scheduled::fault(act));
    let (group, first, choice) = (rng.usize(..world.profile.groups), rng.usize(..world.profile.servers), rng.u8(..8));

    let mut servers = (first..world.profile.servers).chain(0..first);
    let has_left =
        |&server: &usize| matches!(placement(world, (server, group)), Some(Placement::Removed | Placement::Superseded));
    match choice {
        0..3 => move_group(world, group, first),
        3 => discard(world, (first, group)),
        _ => servers.find(has_left).map_or(Ok(()), |server| discard(world, (server, group))),
    }
}

/// Discards the superseded copies on full disks, because no snapshot can free their entries.
pub(crate) fn discard_from_full_disks(world: &mut World) -> Checked {
    if world.extensions.get(MOVES).is_none() {
        return Ok(());
    }
    for server in 0..world.profile.servers {
        let is_full = world.endpoint(server).is_some_and(|endpoint| !endpoint.has_capacity_on_disk());
        let is_superseded = |&group: &usize| placement(world, (server, group)) == Some(Placement::Superseded);
        if is_full && let Some(group) = (0..world.profile.groups).find(is_superseded) {
            discard(world, (server, group))?;
        }
    }
    Ok(())
}

/// Replaces a member with `server`. If that is a member already, removes it.
fn move_group(world: &mut World, group: usize, server: usize) -> Checked {
    let Some(leader) = world.leaders[group] else { return Ok(()) };
    let Some(configuration) = world.configuration_of(leader, group) else { return Ok(()) };
    let (id, rng) = (world.id_of(server), &mut world.extensions[MOVES].rng);
    let (old, timeout) = (configuration.members[rng.usize(..configuration.members.len())].id, rng.millis(200..4_000));

    let (role, priority, address) = (MemberRole::Voter, Priority::DEFAULT, known_address(world, leader, server));
    let add = MemberChange::Add { id, role, priority, address, metadata: Vec::new() };
    let changes = match configuration.member(id) {
        Some(_) => vec![MemberChange::Remove { id }],
        None if configuration.members.len() < world.profile.initial => vec![add],
        None => vec![add, MemberChange::Remove { id: old }],
    };
    operators::request_change(world, leader, group, changes, timeout)
}

/// The address that a leader's other groups have for a server, or else its original one.
fn known_address(world: &World, leader: usize, server: usize) -> String {
    let configurations = (0..world.profile.groups).filter_map(|group| world.configuration_of(leader, group));
    let mut addresses = configurations.filter_map(|it| Some(it.member(world.id_of(server))?.address.clone()));
    addresses.next().unwrap_or_else(|| volumes::address(world.servers[server].place))
}

fn discard(world: &mut World, (server, group): Replica) -> Checked {
    // End the iteration first, because its commits can only be checked while the group is running.
    world.end_iteration(server)?;
    if world.endpoint(server).is_none()
        || volumes::has_kept_copy(world, server)
        || world.servers[server].paused_until > world.queue.now()
    {
        return Ok(());
    }

    let is_accepted = placement(world, (server, group)) == Some(Placement::Superseded);
    // A leader may respond in the iteration in which it steps down, and is not observed as one after that.
    let is_removed = (0..world.profile.servers).any(|leader| can_confirm_removal(world, leader, (server, group)));
    let moves = &mut world.extensions[MOVES];
    let (call, timeout) = (FIRST_CALL + moves.calls.len() as u64, moves.rng.millis(20..2_000));
    moves.calls.push((server, group));
    *moves.asked.entry((server, group)).or_default() |= is_accepted || is_removed;

    world.note(server, Kind::DiscardGroup, [group as u64 + 1, is_accepted.into()]);
    let request = OperatorRequest::Discard { is_accepted, timeout }.into();
    world.feed(server, Event::Operate { call, group: group_id(group), request })
}
