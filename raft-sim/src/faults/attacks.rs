//! Injects targeted faults (ambushes) and partitions with known topologies.

use std::time::Duration;

use raft_proto::endpoint::{Consistency, Role};

use super::moments::{Ambush, Clocks, Moment, Shape};
use super::schedule::cut_off_masks;
use crate::cluster::extensions::{Extension, Notice};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World, group_id, requests};
use crate::faults::injection;
use crate::network::MAX_SERVERS;
use crate::run::trace::Kind;
use crate::scenarios::operators;

/// Injects faults at critical moments.
pub(crate) struct Ambushes;

impl Extension for Ambushes {
    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        if let Notice::Moment { group, moment } = *notice {
            plan_ambush(world, server, group, moment);
        }
    }
}

/// Called when a server reaches a critical moment. May schedule an ambush, which runs after the server's current
/// iteration.
fn plan_ambush(world: &mut World, server: usize, group: usize, moment: Moment) {
    if world.phase != Phase::Faults {
        return;
    }
    let Some(ambush) = world.profile.attacks.ambush(moment, &mut world.attack_rng) else { return };

    let coverage = &mut world.coverage;
    let count = match (moment, ambush) {
        (Moment::ChangeBegun, _) => &mut coverage.ambushes_change_begun,
        (Moment::Joint, _) => &mut coverage.ambushes_joint,
        (Moment::Target, _) => &mut coverage.ambushes_target,
        (Moment::BegunCommitted, _) => &mut coverage.ambushes_begun_committed,
        (Moment::JointCommitted, _) => &mut coverage.ambushes_joint_committed,
        (Moment::TargetCommitted, _) => &mut coverage.ambushes_target_committed,
        (Moment::Transferring, _) => &mut coverage.ambushes_transferring,
        (Moment::Recovering, _) => &mut coverage.ambushes_recovering,
        (Moment::SnapshotBegun, _) => &mut coverage.ambushes_snapshot,
        (Moment::Truncated, _) => &mut coverage.ambushes_truncation,
    };
    *count += 1;

    // Spread the delay so that the ambush can hit any disk operation of a recovery.
    let wait = match moment {
        Moment::Recovering => world.profile.disk_latency * world.attack_rng.u32(0..24) / 4,
        _ if world.attack_rng.bool() => Duration::ZERO,
        _ => world.profile.network.latency * world.attack_rng.u32(0..8),
    };
    let epoch = world.servers[server].epoch;
    let action = move |world: &mut World| match world.process(server, epoch) {
        Some(_) => spring(world, server, group, ambush),
        None => Ok(()),
    };
    world.queue.after(wait, Scheduled::fault(action));
}

fn spring(world: &mut World, server: usize, group: usize, ambush: Ambush) -> Checked {
    match ambush {
        Ambush::CutOff { sends, hears, lasts } => cut_off(world, server, sends, hears, lasts),
        Ambush::CutOffSlowly { lasts } => {
            cut_off(world, server, false, false, lasts);
            world.note(server, Kind::SlowDisk, [200]);
            world.servers[server].disk_slowdown = 200;
            world.queue.after(lasts * 2, Scheduled::fault(move |world| world.disk_heals(server)));
        }
        Ambush::Crash { is_power_cut } => world.crash(server, is_power_cut),
        Ambush::Pause { lasts } => world.pause(server, lasts),
        Ambush::Snapshot => return world.ask_snapshot(server, group),
    }
    Ok(())
}

/// Blocks the links from a server, the links to it, or both.
fn cut_off(world: &mut World, server: usize, sends: bool, hears: bool, lasts: Duration) {
    injection::partition(world, cut_off_masks(world.profile.servers, server, sends, hears), lasts);
}

/// Starts a partition with a known topology and schedules the next one.
pub(crate) fn shape(world: &mut World) {
    let Some(interval) = world.profile.attacks.shape_interval else { return };
    world.queue.after(world.attack_rng.delay(interval), Scheduled::fault(shape));

    let mut order: Vec<usize> = (0..world.profile.servers).collect();
    world.attack_rng.shuffle(&mut order);
    let lasts = Duration::from_millis(world.attack_rng.u64(200..2_500));
    let leader = world.leaders[0].filter(|_| world.attack_rng.bool());
    // Make the leader a leaf of the star or an end of the chain.
    order.sort_by_key(|&server| leader == Some(server));

    match world.attack_rng.u8(..4) {
        0 | 1 => {
            world.coverage.stars += 1;
            injection::partition(world, Shape::Star.masks(&order), lasts);
        }
        2 => {
            world.coverage.chains += 1;
            injection::partition(world, Shape::Chain.masks(&order), lasts);
        }
        // Constrained election: the hub's log is behind when the other servers need it, and the leader is gone. No
        // server can be elected before the partition heals: only the hub reaches a majority, and it lacks committed
        // entries.
        _ => {
            world.coverage.constrained_elections += 1;
            let first = Duration::from_millis(world.attack_rng.u64(100..800));
            cut_off(world, order[0], false, false, first + lasts);
            let mut masks = Shape::Star.masks(&order);
            if let Some(leader) = leader.filter(|&leader| leader != order[0]) {
                for mask in &mut masks {
                    *mask |= 1 << leader;
                }
                masks[leader] = u8::MAX >> (MAX_SERVERS - world.profile.servers) & !(1 << leader);
            }
            world.queue.after(first, Scheduled::fault(move |world| world.block(masks)));
        }
    }
}

/// Sends a lease read to the stalest server that considers itself leader, because that is the one that would serve
/// a stale read.
pub(crate) fn probe_lease(world: &mut World) -> Checked {
    let Some(interval) = world.profile.attacks.lease_interval else { return Ok(()) };
    world.queue.after(world.attack_rng.delay(interval), Scheduled::fault(probe_lease));

    let group = world.attack_rng.usize(..world.profile.groups);
    let leads = |server: &usize| {
        let view = world.invariants[group].view(*server);
        world.is_up(*server, group) && view.is_some_and(|view| view.role == Role::Leader)
    };
    let leaders = (0..world.profile.servers).filter(leads);
    let Some(server) = leaders.min_by_key(|&server| world.term(server, group)) else { return Ok(()) };

    if world.profile.attacks.clocks == Clocks::BeyondBound {
        // The server with the slow clock must become leader and then be isolated. It would rarely win an election
        // unaided.
        match world.attack_rng.u8(..) {
            0..4 if server == 0 => cut_off(world, 0, false, false, Duration::from_millis(400)),
            0..4 => operators::transfer(world, server, group, Some(world.id_of(0)), Duration::from_millis(100))?,
            _ => {}
        }
    }

    requests::read(world, server, group, Consistency::Lease, None)
}

/// Counts whether the leader holds a lease when it receives a lease read.
pub(crate) fn count_lease(world: &mut World, server: usize, group: usize) {
    let now = world.queue.now();
    let Some(process) = &world.servers[server].process else { return };
    let is_leader = world.invariants[group].view(server).is_some_and(|view| view.role == Role::Leader);
    if is_leader {
        let has_lease = process.endpoint.observe_lease(group_id(group), process.clock(now)).is_some();
        world.coverage.leases_held += u64::from(has_lease);
        world.coverage.leases_missing += u64::from(!has_lease);
    }
}
