//! Injects random faults.

use std::time::Duration;

use raft_proto::endpoint::Event;
use raft_proto::memory_disk::INJECTED_ERROR;

use super::schedule::{Fault, draw, masks};
use crate::checkers::violation::Violation;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World};
use crate::faults::{damage, full_disks};
use crate::network::Masks;
use crate::run::trace::Kind;
use crate::scenarios::adoption;

/// Injects a random fault and schedules the next one.
pub(crate) fn inject_random(world: &mut World) -> Checked {
    world.queue.after(world.rng.delay(world.profile.fault_interval), Scheduled::fault(inject_random));
    match draw(&world.profile, &mut world.rng) {
        Some((fault, server)) => inject(world, fault, server),
        None => Ok(()),
    }
}

fn inject(world: &mut World, fault: Fault, server: usize) -> Checked {
    match fault {
        Fault::Kill => crash_soon(world, server, false),
        Fault::PowerCut => crash_soon(world, server, true),
        Fault::KillThenPowerCut => {
            let after = Duration::from_micros(world.rng.u64(..100_000));
            world.kill(server);
            world.queue.after(after, Scheduled::action(move |world| world.power_cut(server)));
        }
        Fault::Close => return close(world, server),
        Fault::Pause => {
            let lasts = Duration::from_micros(world.rng.u64(..1_500_000));
            world.pause(server, lasts);
        }
        Fault::Partition => {
            let masks = masks(world.profile.servers, &mut world.rng);
            world.coverage.partitions += 1;
            world.block(masks);
            // Flapping links heal within a heartbeat or two.
            let millis = if world.rng.u8(..3) == 0 { 100 } else { 2_000 };
            let delay = Duration::from_millis(world.rng.u64(..millis));
            world.queue.after(delay, Scheduled::action(heal_unless_lasting));
        }
        Fault::BreakStream => {
            let streams = world.network.open_streams();
            if !streams.is_empty() {
                let stream = streams[world.rng.usize(..streams.len())];
                world.coverage.streams_broken += 1;
                world.note(None, Kind::Break, [stream as u64]);
                world.network.break_stream(stream, &mut world.queue, &mut world.rng);
            }
        }
        Fault::SlowDisk => {
            let times = world.rng.u32(2..2_000);
            world.note(server, Kind::SlowDisk, [u64::from(times)]);
            world.servers[server].disk_slowdown = times;
            let_disk_heal(world, server);
        }
        Fault::FailWrite => {
            if world.expect_stop(server, None, INJECTED_ERROR) {
                world.note(server, Kind::FailWrite, []);
                world.servers[server].io_queues.fail_next_log_write();
            }
        }
        Fault::FailSync => {
            if world.expect_stop(server, None, INJECTED_ERROR) {
                world.note(server, Kind::FailSync, []);
                world.servers[server].disk.fail_next_sync();
            }
        }
        Fault::FullDisk => {
            let capacity_bytes = world.rng.u64(..300_000);
            full_disks::leave_capacity(world, server, capacity_bytes);
            let_disk_heal(world, server);
        }
        Fault::NoDescriptors => {
            let opens = world.rng.u32(1..30);
            world.note(server, Kind::NoDescriptors, [u64::from(opens)]);
            world.servers[server].disk.failing_opens = opens as usize;
        }
        Fault::Wipe => wipe(world, server),
        Fault::AllDown => {
            let is_power_cut = world.rng.bool();
            for server in 0..world.profile.servers {
                world.crash(server, is_power_cut);
            }
        }
    }
    Ok(())
}

/// Blocks links for a while.
pub(crate) fn partition(world: &mut World, masks: Masks, lasts: Duration) {
    world.coverage.partitions += 1;
    world.block(masks);
    world.queue.after(lasts, Scheduled::action(heal_unless_lasting));
}

fn heal_unless_lasting(world: &mut World) {
    if !world.network.is_partition_lasting {
        world.heal();
    }
}

/// Crashes a server, now or in its next iteration.
fn crash_soon(world: &mut World, server: usize, is_power_cut: bool) {
    if world.rng.bool() {
        let effects = world.rng.usize(..6);
        if let Some(process) = &mut world.servers[server].process {
            process.dies_after = Some(effects);
        }
    } else {
        world.crash(server, is_power_cut);
    }
}

fn let_disk_heal(world: &mut World, server: usize) {
    let delay = Duration::from_millis(world.rng.u64(100..3_000));
    world.queue.after(delay, Scheduled::fault(move |world| world.disk_heals(server)));
}

/// Wipes a server's directory, unless that would leave too few servers to continue.
fn wipe(world: &mut World, server: usize) {
    let minority = (world.profile.servers - 1) / 2;
    let others_wiped = world.servers.iter().enumerate().filter(|&(other, it)| other != server && it.was_wiped).count();
    let takes_part = |other: &usize| {
        *other != server && world.invariants.iter().all(|group| !group.is_bootstrapped() || group.takes_part(*other))
    };
    let left = (0..world.profile.servers).filter(takes_part).count();
    if others_wiped + 1 > minority || left <= world.profile.servers / 2 || adoption::has_only_copy(world, server) {
        return;
    }
    world.lose_directory(server);
}

/// Closes the server gracefully. All requests must complete, and those that the application has yet to apply get an
/// unknown outcome.
fn close(world: &mut World, server: usize) -> Checked {
    if world.servers[server].process.is_none() {
        return Ok(());
    }

    world.note(server, Kind::CloseServer, []);
    world.coverage.closes += 1;
    let epoch = world.servers[server].epoch;
    world.feed(server, Event::Close)?;
    world.end_iteration(server)?;
    if world.process(server, epoch).is_none() {
        return Ok(());
    }

    for group in 0..world.profile.groups {
        world.close_host(server, group)?;
    }
    if let Some(open) = world.history.first_open(server, epoch, None) {
        let what = format!("server {server} closed while {open:?} was still pending");
        return Err(Violation::new("every request completes, even on close", what));
    }

    damage::close_log(world, server)?;
    world.kill(server);
    Ok(())
}
