//! A temporary shortage of disk space or file descriptors never fails the log. The log waits and resumes automatically.

use std::time::Duration;

use super::rules::{GROUP, append, file, last_of, ready, submit, write, write_while};
use super::world::{Crash, World};
use crate::memory_disk::Disk;
use crate::storage::StorageEvent;
use crate::types::{DiskDone, DiskError, DiskStep, DiskWork, ResourceShortage, Time};

/// Advances time by this many tenths of a second.
fn advance_time(world: &mut World, now: &mut Time, tenths: u32) {
    for _ in 0..tenths {
        *now = *now + Duration::from_millis(100);
        world.storage.tick(*now);
        world.settle();
    }
}

fn count(world: &World, predicate: impl Fn(&StorageEvent) -> bool) -> usize {
    world.events.iter().filter(|event| predicate(event)).count()
}

#[test]
fn log_resumes_after_a_file_descriptor_shortage() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut world = ready(Disk::default(), 1);
    let mut now = Time(0);

    // Write several segments, so that every kind of work runs out of descriptors at some point.
    for index in 1..=150 {
        world.disk.failing_opens = random.usize(0..4);
        append(&mut world, index, index, 1, 1500);
        while world.storage.durable_index(GROUP) < index {
            world.storage.write_next();
            world.settle();
            advance_time(&mut world, &mut now, 1);
        }
    }

    assert_eq!(world.storage.failure(), None);
    let is_lacking =
        |event: &StorageEvent| matches!(event, StorageEvent::Lacking { what: ResourceShortage::Descriptors, .. });
    let is_over =
        |event: &StorageEvent| matches!(event, StorageEvent::Available { what: ResourceShortage::Descriptors });
    assert_eq!((count(&world, is_lacking), count(&world, is_over)), (1, 0), "reported once");

    world.disk.failing_opens = 0;
    advance_time(&mut world, &mut now, 30);
    assert_eq!((count(&world, is_lacking), count(&world, is_over)), (1, 1));
    assert_eq!(world.storage.deadline(), Time::NEVER);

    let world = world.recover_from(Crash::PowerCut, &mut random);
    assert_eq!(last_of(&world), 150);
}

#[test]
fn waiting_work_is_retried_ten_times_a_second() {
    let mut world = ready(Disk::default(), 1);
    append(&mut world, 1, 1, 1, 100);
    world.disk.failing_opens = usize::MAX;
    world.storage.write_next().unwrap();
    world.settle();
    let before = world.disk.failing_opens;
    // A thousand iterations in a second.
    for millisecond in 0..1000 {
        world.storage.tick(Time(0) + Duration::from_millis(millisecond));
        world.settle();
    }
    assert!((5..=11).contains(&(before - world.disk.failing_opens)), "{}", before - world.disk.failing_opens);
}

#[test]
fn write_is_not_durable_while_an_earlier_write_awaits_a_retry() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 1, 1, 100);
    submit(&mut world, 2);
    submit(&mut world, 3);
    world.disk.failing_opens = 1;
    world.settle();
    assert_eq!((world.disk.failing_opens, world.storage.durable_index(GROUP)), (0, 1));
    advance_time(&mut world, &mut Time(0), 3);
    assert_eq!(world.storage.durable_index(GROUP), 3);
}

#[test]
fn startup_on_a_full_disk_resumes_when_space_is_available() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 5, 1, 100);

    // A new directory, and one that holds a log.
    for (mut disk, last) in [(Disk::default(), 0), (world.disk, 5)] {
        disk.is_full = true;
        let mut world = World::open(disk, 2).unwrap();
        let mut now = Time(0);
        world.settle();
        advance_time(&mut world, &mut now, 30);
        assert_eq!((world.is_ready, world.storage.has_capacity(), world.storage.failure()), (false, false, None));

        world.disk.is_full = false;
        advance_time(&mut world, &mut now, 30);
        assert_eq!((world.is_ready, world.storage.has_capacity(), last_of(&world)), (true, true, last));
    }
}

#[test]
fn spare_file_failure_is_not_treated_as_a_full_disk() {
    let mut world = World::open(Disk::default(), 1).unwrap();

    let mut failures = 0;
    loop {
        let submitted = world.storage.take_work();
        if submitted.is_empty() {
            break;
        }
        for (id, work) in submitted {
            let fills = matches!(&work, DiskWork::Job(steps)
                if matches!(&steps[..], [DiskStep::CreateBlank { .. }, DiskStep::Sync { .. }, DiskStep::Write { .. }]));
            failures += usize::from(fills);
            let error = DiskError { action: "create", file: file("spare"), message: "EIO".into() };
            let result = if fills { Err(error) } else { world.disk.perform(work) };
            world.storage.complete(id, result);
        }
    }

    let lacks = world.storage.take_events().into_iter().filter_map(|event| match event {
        StorageEvent::Lacking { what, error } => Some((what, error.message)),
        _ => None,
    });
    assert_eq!((failures, lacks.collect::<Vec<_>>()), (1, vec![(ResourceShortage::Spare, "EIO".to_owned())]));
    assert!(world.storage.has_capacity(), "the log continues in the active segment");
}

#[test]
fn failed_sync_of_any_log_file_is_fatal() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 5, 1, 100);

    // A new directory syncs the first segment and the manifest. An existing one syncs the last segment and the
    // manifest.
    for disk in [Disk::default(), world.disk] {
        for failing in 0..2 {
            let mut world = World::open(disk.clone(), 2).unwrap();
            for job in 0..=failing {
                let mut work = world.storage.take_work();
                let Some((id, DiskWork::Job(steps))) = work.pop() else { panic!("{work:?}") };
                let ([.., DiskStep::Sync { file }, _, _] | [.., DiskStep::Sync { file }, _]) = &steps[..] else {
                    panic!("{steps:?}")
                };
                let error = DiskError { action: "sync", file: file.clone(), message: "EIO".into() };
                for step in &steps {
                    world.disk.step(step).unwrap();
                }
                world.storage.complete(id, if job == failing { Err(error) } else { Ok(DiskDone::Done) });
            }

            assert!(world.storage.failure().is_some(), "job {failing}");
            assert_eq!((world.storage.take_work(), world.storage.deadline()), (Vec::new(), Time::NEVER));
        }
    }
}

#[test]
fn dead_segments_resolve_a_space_shortage() {
    let mut world = ready(Disk::default(), 1);
    let mut now = Time(0);
    let mut last = write_while(&mut world, 1500, |world| world.disk.content(&file("segment-0000000002")).is_none());

    // Enough for a snapshot or a manifest, but not for a segment.
    world.disk.set_capacity(Some(16 << 10));
    while world.storage.has_capacity() {
        last += 1;
        write(&mut world, last, last, 1, 1500);
        assert!(last < 200, "the disk never filled up");
    }

    world.mark_snapshot(GROUP, last, b"small");
    advance_time(&mut world, &mut now, 20);
    assert!(!world.storage.has_capacity(), "the log still needs the entries");

    submit(&mut world, last + 1);
    let writes = world.take_writes();
    world.storage.compact(GROUP, last, &[]);
    advance_time(&mut world, &mut now, 20);
    assert!(!world.storage.has_capacity(), "a write is in flight");

    for write in &writes {
        world.complete(write);
    }
    advance_time(&mut world, &mut now, 20);
    assert!(world.storage.has_capacity());

    write(&mut world, last + 2, last + 60, 1, 1500);
    assert_eq!(world.storage.durable_index(GROUP), last + 60);
    let world = world.recover_from(Crash::PowerCut, &mut fastrand::Rng::with_seed(1));
    assert_eq!(last_of(&world), last + 60);
}

#[test]
fn dead_segments_of_any_length_free_their_space() {
    let mut world = ready(Disk::default(), 1);
    let mut now = Time(0);
    // Each of these entries gets a separate segment that is larger than a spare file.
    for index in 1..=3 {
        write(&mut world, index, index, 1, 200_000);
    }
    world.mark_snapshot(GROUP, 3, b"small");

    world.disk.set_capacity(Some(16 << 10));
    while world.storage.has_capacity() {
        let next = world.storage.last_index(GROUP) + 1;
        append(&mut world, next, next, 1, 120_000);
        world.settle_all();
        advance_time(&mut world, &mut now, 20);
    }
    let last = world.storage.last_index(GROUP);
    assert!(world.storage.durable_index(GROUP) < last, "there is no space for the next segment");

    world.storage.compact(GROUP, 3, &[]);
    advance_time(&mut world, &mut now, 20);
    world.settle_all();
    assert_eq!(world.storage.durable_index(GROUP), last);
}

#[test]
fn segment_awaiting_its_rename_is_not_used_as_a_spare() {
    let mut world = ready(Disk::default(), 1);
    let write_into =
        |world: &mut World, segment| write_while(world, 1500, |world| world.storage.active.id.number < segment);
    let ends = [2, 3].map(|segment| write_into(&mut world, segment));
    world.no_space_to_rename = Some(file("segment-0000000001"));

    // Each snapshot frees one segment. The second segment's recycling job overtakes the first one's.
    for (end, segment) in ends.into_iter().zip(4..) {
        world.mark_snapshot(GROUP, end, b"small");
        world.storage.compact(GROUP, end, &[]);
        write_into(&mut world, segment);
    }

    world.no_space_to_rename = None;
    for seconds in [0, 60] {
        world.storage.tick(Time(0) + Duration::from_secs(seconds));
    }
    let last = write_into(&mut world, 8);
    assert_eq!(world.storage.durable_index(GROUP), last);

    // The log would survive a missing spare file, so check that it never tried to use one.
    assert_eq!(world.disk_errors, []);
}
