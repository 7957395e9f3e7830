//! Full-disk faults, on disks sized as recommended in docs/operating/high-availability.md.
//!
//! During the fault phase, while clients and the operator remain active, the disks fill up either with unrelated files
//! or, because the applications stall, with the log. Afterward, the applications resume and the unrelated files are
//! removed. All servers must then converge without additional capacity.

use std::time::Duration;

use raft_proto::types::Time;

use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Server, World};
use crate::exemptions::Exemption;
use crate::run::profile::SAFE_SEGMENT_BYTES;
use crate::run::trace::Kind;

/// How long after the fault phase the operator checks for full disks.
const OPERATOR_AFTER: Duration = Duration::from_secs(3);

/// Fills a disk with unrelated files, leaving at most `capacity_bytes` free.
pub(crate) fn leave_capacity(world: &mut World, server: usize, capacity_bytes: u64) {
    world.note(server, Kind::FullDisk, [capacity_bytes]);
    let disk = &mut world.servers[server].disk;
    disk.set_capacity(Some(capacity_bytes.min(disk.capacity().unwrap_or(u64::MAX))));
}

/// Starts filling one disk or all disks, and schedules the next occurrence.
pub(crate) fn fill_disks(world: &mut World) {
    let rng = &mut world.attack_rng;
    world.queue.after(Duration::from_millis(rng.u64(..5_000)), Scheduled::fault(fill_disks));

    let (lasts, are_other_files) = (Duration::from_millis(rng.u64(500..8_000)), rng.bool());
    let one = rng.usize(..world.profile.servers);
    for server in if rng.u8(..3) == 0 { 0..world.profile.servers } else { one..one + 1 } {
        if are_other_files {
            let capacity_bytes = world.attack_rng.u64(..2 * world.profile.settings.segment_bytes);
            leave_capacity(world, server, capacity_bytes);
            world.queue.after(lasts, Scheduled::fault(move |world| world.disk_heals(server)));
        } else {
            world.note(server, Kind::Standstill, [lasts.as_millis() as u64]);
            world.coverage.standstills += 1;
            let faults_end = Time(0) + world.profile.faults_end;
            world.servers[server].hosts_stalled_until = faults_end.min(world.queue.now() + lasts);
        }
    }
}

/// Makes the operator free disk space if the log's reserve is exhausted. With small segments, the reserve covers
/// only a few writes.
pub(crate) fn enlarge_exhausted_disks(world: &mut World, passed: Duration) {
    if passed >= OPERATOR_AFTER {
        enlarge_exhausted_disks_now(world);
    }
}

/// Enlarges exhausted disks immediately, as a recovery from quorum loss requires.
pub(crate) fn enlarge_exhausted_disks_now(world: &mut World) {
    for server in 0..world.profile.servers {
        enlarge_if_exhausted(world, server);
    }
}

/// Enlarges one server's disk if its segments are small and the reserve is exhausted.
pub(crate) fn enlarge_if_exhausted(world: &mut World, server: usize) {
    let segment_bytes = world.profile.settings.segment_bytes;
    if segment_bytes >= SAFE_SEGMENT_BYTES {
        return;
    }

    let waits = world.endpoint(server).is_some_and(|endpoint| !endpoint.has_capacity_on_disk());
    let Server { disk, added_disk_bytes, .. } = &mut world.servers[server];
    let Some(free_bytes) = disk.capacity() else { return };

    // Startup overwrites the rest of the newest segment, which a large checkpoint can extend beyond the configured
    // size.
    let newest = disk.names().into_iter().rfind(|file| file.0.starts_with("segment-"));
    let overwritten = newest.filter(|_| waits && disk.copies_on_write).and_then(|file| disk.content(&file));
    let needed_bytes = segment_bytes.max(overwritten.map_or(0, |content| content.len() as u64));
    if world.exemptions.grant(Exemption::ShortSegments, free_bytes < needed_bytes) {
        *added_disk_bytes += 2 * needed_bytes - free_bytes;
        disk.set_capacity(Some(2 * needed_bytes));
    }
}
