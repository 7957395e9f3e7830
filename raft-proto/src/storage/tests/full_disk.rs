//! Tests on a completely full disk. The server must still be able to free space and to participate in its groups.

use std::time::Duration;

use bytes::Bytes;

use super::damage::killed;
use super::rules::{GROUP, append, file, last_of, ready, ready_with, write, write_while};
use super::snapshots::snapshot_of_leader;
use super::world::{Crash, World, options};
use crate::memory_disk::Disk;
use crate::storage::format::names::is_segment;
use crate::storage::{Record, Storage, StorageOptions};
use crate::types::{DiskStep, HardState, Index, ServerId, SnapshotMeta, SnapshotSection, Time};

/// Uses segments that are filled in four pieces, so that the disk can run out of space partway through a spare file.
fn long_segments() -> StorageOptions {
    StorageOptions { segment_bytes: 1 << 20, ..options() }
}

/// Writes entries of this length until the log has reached `offset` in its third segment. Returns the last index.
fn write_into_third_segment(world: &mut World, offset: u64, length: usize) -> Index {
    write_while(world, length, |world| world.storage.active.id.number < 3 || world.storage.active.offset < offset)
}

/// Advances time by five seconds.
fn advance_time(world: &mut World) {
    for tenth in 0..50 {
        world.storage.tick(Time(0) + Duration::from_millis(100 * tenth));
        world.settle_all();
    }
}

/// Records a vote in a new term. Returns whether it became durable.
fn votes(world: &mut World) -> bool {
    let term = world.group(GROUP).hard_state.term + 1;
    let record = world.append(Record::HardState { group: GROUP, state: HardState { term, vote: Some(ServerId(1)) } });
    world.settle_all();
    world.written >= record
}

/// Takes a snapshot the way an endpoint does, submitting each piece after the previous one is written. Returns whether
/// the log was compacted.
fn takes_snapshot(world: &mut World, index: Index, data: &'static [u8]) -> bool {
    world.open_snapshot(GROUP, index);
    world.settle();
    world.storage.snapshot_chunk(GROUP, SnapshotSection::Host, Bytes::from_static(data));
    world.storage.finish_snapshot(GROUP);
    world.settle();
    let is_marked = world.mark_stored() == 1;
    world.settle_all();
    world.storage.compact(GROUP, index, &[]);
    advance_time(world);
    is_marked
}

#[test]
fn recovers_after_the_log_has_filled_the_disk() {
    let mut world = ready_with(Disk::default(), 1, long_segments());
    let has_space = |world: &World| world.storage.active.id.number < 3 || world.storage.active.left_bytes() >= 8192;
    let last = write_while(&mut world, 100, has_space);

    // The last segment is full, and a partial spare file occupies the rest of the disk.
    let mut disk = killed(world);
    for name in disk.names().iter().filter(|name| name.0.starts_with("spare-")) {
        disk.remove(name);
    }
    disk.step(&DiskStep::CreateBlank { file: file("spare-99"), length: 700 << 10 }).unwrap();
    disk.step(&DiskStep::SyncDirectory).unwrap();
    disk.set_capacity(Some(0));

    let mut world = World::open_with(disk, 2, long_segments()).unwrap();
    advance_time(&mut world);
    assert_eq!((world.is_ready, last_of(&world)), (true, last));
    assert!(!world.storage.has_capacity(), "there is space for votes but not for entries");
    assert!((0..10).all(|_| votes(&mut world)));
    let segments = world.storage.manifest.segments.iter().map(|segment| segment.bytes);
    assert!(segments.min() < Some(64 << 10), "the last segment is undersized");
    let owner = Storage::owner(&mut world.disk).unwrap().unwrap();
    assert_eq!(owner.segment_bytes, 64 << 10, "the directory can be inspected with this setting");

    assert!(takes_snapshot(&mut world, last, &[7; 200_000]));
    assert!(world.storage.has_capacity());
    write(&mut world, last + 1, last + 1_000, 1, 1_000);
    assert_eq!(world.storage.durable_index(GROUP), last + 1_000);
}

#[test]
fn spare_files_are_removed_to_make_room_for_a_snapshot() {
    for ready_or_partial in [700, 100] {
        let mut world = ready_with(Disk::default(), 1, long_segments());
        let last = write_into_third_segment(&mut world, ready_or_partial << 10, 1_000);
        world.disk.set_capacity(Some(0));
        assert!(takes_snapshot(&mut world, last, &[7; 200_000]), "the first attempt must succeed");
        write(&mut world, last + 1, last + 1_500, 1, 1_000);
        assert_eq!(world.storage.durable_index(GROUP), last + 1_500);
    }
}

/// Fills the disk while a snapshot is waiting for the application. Returns the last index.
fn fill_disk_during_snapshot(world: &mut World) -> Index {
    let last = write_into_third_segment(world, 100 << 10, 1_000);
    world.open_snapshot(GROUP, last);
    world.settle();
    world.disk.set_capacity(Some(0));
    let last = write_while(world, 1_000, |world| world.storage.has_capacity());
    advance_time(world);
    last
}

#[test]
fn an_unfinished_snapshot_does_not_keep_the_log_from_using_freed_space() {
    let mut world = ready_with(Disk::default(), 1, long_segments());
    let last = fill_disk_during_snapshot(&mut world);

    world.disk.set_capacity(Some(100 << 20));
    world.storage.tick(Time(0) + Duration::from_secs(10));
    world.settle_all();
    assert!(world.storage.has_capacity());
    write(&mut world, last + 1, last + 1_500, 1, 1_000);
    assert_eq!(world.storage.durable_index(GROUP), last + 1_500);
}

#[test]
fn the_log_does_not_take_the_space_that_an_unfinished_snapshot_may_need() {
    let mut world = ready_with(Disk::default(), 1, long_segments());
    fill_disk_during_snapshot(&mut world);

    // This is enough for two spare files, but the snapshot may be as large as the log.
    world.disk.set_capacity(Some(3 << 20));
    world.storage.tick(Time(0) + Duration::from_secs(10));
    world.settle_all();
    assert!(!world.storage.has_capacity());

    world.storage.release(GROUP);
    world.settle_all();
    assert!(world.storage.has_capacity());
    for second in 11..20 {
        world.storage.tick(Time(0) + Duration::from_secs(second));
        world.settle_all();
    }
    assert_eq!(world.storage.deadline(), Time::NEVER, "the free space is no longer checked");
}

#[test]
fn the_log_leaves_room_for_the_announced_size_of_an_incoming_snapshot() {
    for (capacity, has_room) in [(30 << 20, false), (60 << 20, true)] {
        let mut world = ready_with(Disk::default(), 1, long_segments());
        write_into_third_segment(&mut world, 100 << 10, 1_000);
        let (meta, _) = snapshot_of_leader(15, b"state");
        world.storage.begin_receive(GROUP, SnapshotMeta { file_bytes: 40 << 20, ..meta });
        world.settle();
        world.disk.set_capacity(Some(0));
        write_while(&mut world, 1_000, |world| world.storage.has_capacity());
        advance_time(&mut world);

        world.disk.set_capacity(Some(capacity));
        world.storage.tick(Time(0) + Duration::from_secs(10));
        world.settle_all();
        assert_eq!(world.storage.has_capacity(), has_room);
    }
}

/// The disk can run out of space at any point, including exactly at the end of a segment.
#[test]
fn a_log_longer_than_planned_leaves_capacity_for_a_snapshot() {
    for more_bytes in [4 << 10, 100 << 10, 600 << 10, 1 << 20] {
        let mut disk = Disk::default();
        disk.set_capacity(Some((5 << 20) + more_bytes));
        let options = StorageOptions { planned_bytes: 3 << 20, ..long_segments() };
        let mut world = ready_with(disk, 1, options);
        let last = write_while(&mut world, 10_000, |world| world.storage.has_capacity());
        advance_time(&mut world);
        assert!(!world.storage.has_capacity(), "entries must not use the reserve");
        assert!(takes_snapshot(&mut world, last, &[7; 900_000]), "{more_bytes} bytes after the last segment");
        assert!(world.storage.has_capacity());
        write(&mut world, last + 1, last + 100, 1, 10_000);
        assert_eq!(world.storage.durable_index(GROUP), last + 100);
    }
}

#[test]
fn segments_do_not_outgrow_a_small_disk() {
    for disk_bytes in [1 << 20, 2500 << 10, 3 << 20, 5 << 20] {
        let mut disk = Disk::default();
        disk.set_capacity(Some(disk_bytes));
        let options = StorageOptions { first_segment_bytes: 256 << 10, segment_bytes: 4 << 20, ..options() };
        let mut world = ready_with(disk, 1, options);
        for round in 0..8 {
            let last = write_while(&mut world, 10_000, |world| world.storage.has_capacity());
            assert!(takes_snapshot(&mut world, last, &[7; 100]));
            assert!(world.storage.has_capacity(), "{disk_bytes} bytes, round {round}");
        }
    }
}

#[test]
fn entries_leave_capacity_for_votes_on_a_full_disk() {
    let mut world = ready(Disk::default(), 1);
    world.disk.set_capacity(Some(200 << 10));

    let mut last = 0;
    while world.storage.has_capacity() {
        last += 1;
        // Pending entries count against capacity before they are written.
        append(&mut world, last, last, 1, 1_000);
        if last % 5 == 0 {
            world.settle_all();
        }
        assert!(last < 1_000, "the disk never filled up");
    }

    world.settle_all();
    assert_eq!(world.storage.durable_index(GROUP), last);
    assert!((0..3).all(|_| votes(&mut world)));
}

/// Log writes can run far ahead of the job that discovers that the disk is full.
#[test]
fn the_log_leaves_capacity_for_a_mark_until_a_spare_file_begins() {
    let mut world = World::open(Disk::default(), 1).unwrap();
    let mut random = fastrand::Rng::with_seed(1);
    while world.storage.manifest.segments.is_empty() || world.disk.content(&file("manifest")).is_none() {
        world.step(&mut random);
    }
    world.disk.set_capacity(Some(4 << 10));
    while !world.storage.rotation.is_idle() {
        world.step(&mut random);
    }
    for write in world.take_writes() {
        world.complete(&write);
    }

    // Keep writing while the job that fills the spare file is stalled.
    let mut last = 0;
    while last == 0 || world.storage.write_next().is_some() {
        last += 1;
        append(&mut world, last, last, 1, 100);
    }
    world.settle_all();

    assert!(takes_snapshot(&mut world, last - 1, b"small"));
    assert_eq!(world.storage.durable_index(GROUP), last);
}

/// Many records are pending when the disk turns out to be full, and there is no room for a segment that holds them all.
#[test]
fn pending_records_need_not_fit_in_one_segment() {
    let options = StorageOptions { batch_bytes: 4 << 20, ..long_segments() };
    let mut world = ready_with(Disk::default(), 1, options);
    let last = write_while(&mut world, 1_000, |world| world.storage.active.offset < 400 << 10);
    world.disk.set_capacity(Some(0));
    append(&mut world, last + 1, last + 780, 1, 1_000);
    assert!(votes(&mut world), "the records before the vote use the rest of the segment and the spare file's space");
    assert_eq!(world.storage.durable_index(GROUP), last + 780);
}

/// Moving entries would free the oldest segment, but a snapshot frees more. Its mark must not have to wait for the
/// copies, or for a segment that only the copies need.
#[test]
fn entry_relocation_yields_to_a_snapshot() {
    let mut world = ready_with(Disk::default(), 1, long_segments());
    // Copying the large entry requires another segment.
    write(&mut world, 1, 1, 1, 1_000);
    write(&mut world, 2, 2, 1, 300_000);
    let last = write_into_third_segment(&mut world, 900 << 10, 1_000);
    let mut disk = killed(world);
    for name in disk.names().iter().filter(|name| name.0.starts_with("spare-")) {
        disk.remove(name);
    }
    disk.step(&DiskStep::SyncDirectory).unwrap();

    for (capacity_bytes, seed) in
        [56 << 10, 4 << 10].into_iter().flat_map(|capacity| (0..64).map(move |seed| (capacity, seed)))
    {
        let mut disk = disk.clone();
        disk.set_capacity(Some(capacity_bytes));
        let mut world = World::open_with(disk, 2, long_segments()).unwrap();

        // The copies are read before or after the disk turns out to be full.
        let mut random = fastrand::Rng::with_seed(seed);
        while !world.is_ready {
            world.step(&mut random);
        }
        world.storage.relocate(GROUP);
        while world.step(&mut random) {
            world.storage.write_next();
        }
        advance_time(&mut world);

        assert_eq!((world.storage.has_capacity(), world.storage.moving_groups()), (false, 0));
        assert!(takes_snapshot(&mut world, last, &[7; 2_000]), "space for {capacity_bytes} bytes, seed {seed}");
        assert!(world.storage.has_capacity());
    }
}

/// The spare file is abandoned while filling it is being retried. No other file is filled afterward, because dead
/// segments are recycled as spare files.
#[test]
fn abandoned_spare_file_does_not_count_as_a_space_shortage() {
    let mut world = ready(Disk::default(), 1);
    let last = write_into_third_segment(&mut world, 96 << 10, 100);
    world.open_snapshot(GROUP, last);
    world.storage.finish_snapshot(GROUP);
    world.settle();
    assert_eq!(world.mark_stored(), 1);
    world.settle_all();

    // Other files consume half of the spare file's space.
    world.disk.set_capacity(Some(0));
    world.disk.capacity_bytes = world.disk.capacity_bytes.map(|bytes| bytes - (64 << 10));
    world.storage.release_spares();
    world.settle();
    assert!(!world.storage.has_capacity());

    for seconds in [0, 1] {
        world.storage.tick(Time(0) + Duration::from_secs(seconds));
    }
    world.storage.compact(GROUP, last, &[]);
    world.storage.release_dead_segments();
    advance_time(&mut world);
    assert!(world.storage.has_capacity());
}

/// On btrfs, there may be enough space to create the file but not to write its header.
#[test]
fn spare_file_without_a_header_is_removed_to_free_space() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 3, 1, 100);
    world.disk.copies_on_write = true;
    world.disk.set_capacity(Some(0));
    world.storage.release_spares();
    world.settle();
    assert!(!world.storage.has_capacity());
    assert!(takes_snapshot(&mut world, 3, b"small"));
}

/// Work that runs out of space is retried immediately once the spare files have been removed. If a new spare file were
/// started in the meantime, there would always be another one to remove, and the retries would never pause.
#[test]
fn work_that_does_not_fit_waits_instead_of_keeping_the_disk_busy() {
    let log_write: fn(&mut World) = |world| {
        append(world, 4, 4, 1, 20_000);
        world.storage.write_next();
    };
    let manifest_write: fn(&mut World) = |world| world.storage.refuse_directory("a test".into(), 0);

    for (name, begin) in [("log write", log_write), ("manifest write", manifest_write)] {
        let mut world = ready(Disk::default(), 1);
        write(&mut world, 1, 3, 1, 100);
        (world.disk.capacity_bytes, world.disk.copies_on_write) = (Some(0), true);
        begin(&mut world);

        // Complete the work in the order of its submission, as the offline tools do.
        let is_idle = (0..100).any(|_| {
            let work = world.storage.take_work();
            for (id, work) in &work {
                world.storage.complete(*id, world.disk.perform(work.clone()));
            }
            work.is_empty()
        });
        assert!(is_idle, "{name}");

        world.disk.set_capacity(None);
        advance_time(&mut world);
        assert!(world.storage.has_capacity(), "{name}");
    }
}

/// A copy-on-write file system may not reuse the space of a removed file until the removal is durable.
#[test]
fn recovery_gets_the_space_of_a_spare_file_that_a_killed_process_removed() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 3, 1, 100);
    let mut disk = world.disk.clone();
    disk.copies_on_write = true;
    disk.set_capacity(Some(0));
    for file in disk.names().into_iter().filter(|file| file.0.starts_with("spare-")) {
        disk.step(&DiskStep::Remove { file }).unwrap();
    }

    let mut world = World::open(disk, 2).unwrap();
    advance_time(&mut world);
    assert!(world.is_ready);
}

/// Reopens the directory of a killed server on a full disk, without any spare file that could yield its space.
fn reopened_on_a_full_disk(world: World, copies_on_write: bool) -> World {
    let mut disk = killed(world);
    for name in disk.names().iter().filter(|name| name.0.starts_with("spare-")) {
        disk.remove(name);
    }
    disk.step(&DiskStep::SyncDirectory).unwrap();
    disk.copies_on_write = copies_on_write;
    disk.set_capacity(Some(0));
    World::open_with(disk, 2, long_segments()).unwrap()
}

/// An offline tool leaves dead segments behind, and so does a server that is killed before it has retired them.
#[test]
fn dead_segments_make_room_for_the_startup() {
    for copies_on_write in [false, true] {
        let mut world = ready_with(Disk::default(), 1, long_segments());
        world.storage.freeze_history();
        let last = write_into_third_segment(&mut world, 100 << 10, 10_000);
        assert!(takes_snapshot(&mut world, last, b"small"));
        let last = write_while(&mut world, 10_000, |world| world.storage.active.id.number < 4);

        let mut world = reopened_on_a_full_disk(world, copies_on_write);
        advance_time(&mut world);
        assert_eq!((world.is_ready, last_of(&world)), (true, last), "copies on write: {copies_on_write}");
    }
}

/// A server is killed while it has two snapshots, either before or after the log has recorded the newer one.
#[test]
fn an_unused_snapshot_makes_room_for_the_startup() {
    for is_marked in [false, true] {
        let mut world = ready_with(Disk::default(), 1, long_segments());
        world.storage.freeze_history();
        write(&mut world, 1, 3, 1, 100);
        assert!(takes_snapshot(&mut world, 2, &[7; 200_000]));
        if is_marked {
            assert!(takes_snapshot(&mut world, 3, &[8; 200_000]));
        } else {
            world.begin_snapshot(GROUP, 3, &[8; 200_000]);
            world.settle();
        }

        let mut world = reopened_on_a_full_disk(world, false);
        advance_time(&mut world);
        assert_eq!((world.is_ready, last_of(&world)), (true, 3), "marked: {is_marked}");
    }
}

/// The previous process may have been killed before the mark or the manifest that makes a file obsolete was durable.
#[test]
fn a_power_failure_during_a_startup_on_a_full_disk_loses_nothing() {
    let mut has_found_dead_segment = false;
    for seed in 0..60 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut world = ready(Disk::default(), 1);
        world.storage.freeze_history();
        let last = write_while(&mut world, 10_000, |world| world.storage.active.id.number < 2);
        world.mark_snapshot(GROUP, 1, b"old");

        // The mark supersedes the old snapshot, and large entries cause a rotation that omits the first segment.
        world.begin_snapshot(GROUP, last, b"new");
        world.settle();
        assert_eq!(world.mark_stored(), 1);
        world.storage.write_next();
        let length = world.storage.active.left_bytes() as usize;
        append(&mut world, last + 1, last + 2, 1, length);
        // Many kills interrupt the write of the mark. The others cover every step of the rotation.
        for _ in 0..seed.saturating_sub(40) {
            world.step(&mut random);
            world.storage.compact(GROUP, world.storage.marked_index(GROUP), &[]);
            world.storage.write_next();
        }

        let (mut disk, ..) = world.crash(Crash::Kill, &mut random);
        (disk.capacity_bytes, disk.copies_on_write) = (Some(0), true);
        let mut world = World::open(disk, 2).unwrap();
        has_found_dead_segment |= world.storage.unretired.iter().any(|(file, _)| is_segment(file));
        while world.step(&mut random) {
            for _ in 0..16 {
                let mut disk = world.disk.clone();
                disk.power_cut(&mut random);
                let reopened = World::open(disk, 3).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
                assert!(last_of(&reopened) >= last, "seed {seed}");
            }
        }
    }
    assert!(has_found_dead_segment);
}
