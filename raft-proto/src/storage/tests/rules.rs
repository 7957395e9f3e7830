//! Tests of individual log rules: when a write is durable, when an entry is moved, and when a segment is removed.

use std::time::Duration;

use super::world::{Crash, World, entry, options};
use crate::memory_disk::Disk;
use crate::storage::{HistoryLimits, ReadError, ReadToken, Record, StorageError, StorageEvent, StorageOptions};
use crate::types::{DiskDone, DiskError, DiskWork, Entry, FileName, GroupId, HardState, Index, Time};

pub(super) const GROUP: GroupId = GroupId(1);

pub(super) fn ready(disk: Disk, seed: u64) -> World {
    ready_with(disk, seed, options())
}

pub(super) fn ready_with(disk: Disk, seed: u64, options: StorageOptions) -> World {
    let mut world = World::open_with(disk, seed, options).unwrap();
    world.settle();
    assert!(world.is_ready);
    world
}

pub(super) fn append(world: &mut World, from: Index, through: Index, term: u64, length: usize) {
    let entries = (from..=through).map(|index| entry(index, if index == 1 { 0 } else { term }, length)).collect();
    world.append(Record::Entries { group: GROUP, entries });
}

/// Appends entries and makes them durable.
pub(super) fn write(world: &mut World, from: Index, through: Index, term: u64, length: usize) {
    append(world, from, through, term, length);
    world.settle_all();
}

/// Writes entries of this size one at a time while the condition holds. Returns the last index.
pub(super) fn write_while(world: &mut World, length: usize, condition: impl Fn(&World) -> bool) -> Index {
    let mut last = world.storage.last_index(GROUP);
    while condition(world) {
        assert!(last < 100_000, "the condition never became false");
        last += 1;
        write(world, last, last, 1, length);
    }
    last
}

/// Appends one small entry and submits its write without executing it.
pub(super) fn submit(world: &mut World, index: Index) {
    append(world, index, index, 1, 100);
    world.storage.write_next().unwrap();
}

/// Starts reading entries.
pub(super) fn read(world: &mut World, from: Index, through: Index, max_bytes: usize) {
    world.storage.read_entries(ReadToken(9), GROUP, from, through, max_bytes);
}

/// Waits for the result of [`read`]. There must be exactly one.
pub(super) fn read_result(world: &mut World) -> Result<Vec<Entry>, ReadError> {
    world.settle();
    let answers = world.events.drain(..).filter_map(|event| match event {
        StorageEvent::EntriesRead { token: ReadToken(9), entries, .. } => Some(entries),
        _ => None,
    });
    let mut answers: Vec<_> = answers.collect();
    assert_eq!(answers.len(), 1);
    answers.remove(0)
}

pub(super) fn file(name: &str) -> FileName {
    FileName(name.into())
}

pub(super) fn last_of(world: &World) -> Index {
    world.recovered.groups.iter().find(|group| group.group == GROUP).map_or(0, |group| group.last.index)
}

/// Opens the disk, expecting a corruption error. Returns the file and offset in that error.
pub(super) fn expect_corruption(disk: &Disk) -> (FileName, u64) {
    match World::open(disk.clone(), 99).map(|_| ()) {
        Err(StorageError::Damaged { file, offset, .. }) => (file, offset),
        other => panic!("expected a corruption error, got {other:?}"),
    }
}

/// Opens the disk and returns the log's last index and the indexes of its corrupt entries.
pub(super) fn kept(disk: &Disk) -> (Index, Vec<Index>) {
    let world = World::open(disk.clone(), 99).unwrap();
    (last_of(&world), world.storage.damaged(GROUP).collect())
}

pub(super) fn batch_offsets(disk: &Disk, name: &FileName) -> Vec<usize> {
    let content = disk.content(name).unwrap();
    (0..content.len()).step_by(4096).filter(|&at| content[at..].starts_with(b"raftbtch")).collect()
}

pub(super) const FIRST: &str = "segment-0000000001";

#[test]
fn a_write_is_reported_only_after_all_earlier_ones() {
    let mut world = ready(Disk::default(), 1);
    for index in 1..=3 {
        submit(&mut world, index);
    }
    let writes = world.take_writes();
    for (_, work) in &writes {
        world.execute(work);
    }

    let before = world.last_write;
    for at in [2, 1, 2] {
        world.storage.complete(writes[at].0, Ok(DiskDone::Done));
        world.pump();
        assert_eq!((world.last_write, world.storage.durable_index(GROUP)), (before, 0));
    }

    world.storage.complete(writes[0].0, Ok(DiskDone::Done));
    world.pump();
    assert_eq!((world.last_write.0, world.storage.durable_index(GROUP)), (before.0 + 3, 3));
}

#[test]
fn entries_whose_truncation_is_not_written_yet_are_not_read() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 5, 1, 100);
    world.append(Record::Truncate { group: GROUP, from: 3 });
    for from in 3..=5 {
        read(&mut world, from, 5, usize::MAX);
        assert_eq!(read_result(&mut world), Err(ReadError::NotThere { group: GROUP, index: from }));
    }
}

#[test]
fn a_late_write_of_truncated_entries_makes_nothing_durable() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 4, 1, 100);
    append(&mut world, 5, 7, 1, 100);
    world.storage.write_next().unwrap();

    world.append(Record::Truncate { group: GROUP, from: 6 });
    // The same indexes and terms are appended again.
    append(&mut world, 6, 7, 1, 100);
    world.storage.write_next().unwrap();

    let writes = world.take_writes();
    world.complete(&writes[0]);
    assert_eq!(world.storage.durable_index(GROUP), 5);
    world.complete(&writes[1]);
    assert_eq!(world.storage.durable_index(GROUP), 7);
    world.pump();
    world.recover_from(Crash::Kill, &mut fastrand::Rng::with_seed(0));
}

#[test]
fn truncation_lowers_the_durable_index_immediately() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 9, 1, 100);
    world.append(Record::Truncate { group: GROUP, from: 4 });
    assert_eq!(world.storage.durable_index(GROUP), 3);
    append(&mut world, 4, 6, 2, 100);
    assert_eq!(world.storage.durable_index(GROUP), 3);
    world.settle_all();
    assert_eq!(world.storage.durable_index(GROUP), 6);
}

#[test]
fn entries_are_durable_as_soon_as_their_write_is() {
    let mut world = ready(Disk::default(), 1);
    append(&mut world, 1, 40, 1, 1000);
    world.storage.write_next().unwrap();
    world.settle();
    let durable = world.storage.durable_index(GROUP);
    assert!((10..20).contains(&durable), "{durable}");
    assert_eq!(world.written.0, 1 + durable);
}

#[test]
fn failed_write_is_fatal() {
    let mut world = ready(Disk::default(), 1);
    submit(&mut world, 1);
    submit(&mut world, 2);
    let writes = world.take_writes();
    let error = DiskError { action: "sync", file: file(FIRST), message: "EIO".into() };
    world.storage.complete(writes[0].0, Err(error));
    world.storage.complete(writes[1].0, Ok(DiskDone::Done));
    let events = world.storage.take_events();
    assert!(matches!(events[..], [StorageEvent::Failed { .. }]), "{events:?}");
    append(&mut world, 3, 3, 1, 100);
    assert_eq!(world.storage.write_next(), None);
    assert_eq!(world.storage.durable_index(GROUP), 0);
}

/// A log of at least three segments. All of its entries are live.
pub(super) fn long_log(seed: u64) -> World {
    let mut world = ready(Disk::default(), seed);
    for index in 1..=120 {
        write(&mut world, index, index, 1, 1500);
    }
    assert!(world.disk.content(&file("segment-0000000003")).is_some());
    world
}

/// The first term used by [`short_log`], chosen to differ from every other number in the log.
pub(super) const MANY_TERMS: u64 = 7_654_321;

/// Creates a log with `entries` small entries in the first segment and only term changes in the next two.
pub(super) fn short_log(entries: Index) -> World {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, entries, 1, 100);
    let third = file("segment-0000000003");
    for term in MANY_TERMS.. {
        world.append(Record::HardState { group: GROUP, state: HardState { term, vote: None } });
        world.settle_all();
        if world.disk.content(&third).is_some() {
            break;
        }
    }
    world
}

#[test]
fn a_moved_copy_is_read_only_once_it_is_durable() {
    let mut world = long_log(1);
    let pinned = world.storage.groups_in_oldest_segment()[0];
    assert_eq!((pinned.group, pinned.first), (GROUP, 1));

    world.storage.relocate(GROUP);
    assert_eq!(world.storage.groups_in_oldest_segment(), []);
    world.settle();
    assert!(world.storage.pending_bytes() > 1500);
    while world.storage.write_next().is_none() {
        world.settle();
    }
    let writes = world.take_writes();

    let read_from = |world: &mut World| {
        world.storage.read_entries(ReadToken(1), GROUP, 1, 1, 1);
        let work = world.storage.take_work();
        let [(id, DiskWork::Read { file, .. })] = &work[..] else { panic!("{work:?}") };
        let error = DiskError { action: "read", file: file.clone(), message: String::new() };
        world.storage.complete(*id, Err(error));
        world.storage.take_events();
        file.clone()
    };

    assert_eq!(read_from(&mut world), file(FIRST));
    world.complete(&writes[0]);
    world.pump();
    assert_ne!(read_from(&mut world), file(FIRST));

    world.settle_all();
    world.storage.read_entries(ReadToken(2), GROUP, 1, 3, usize::MAX);
    world.settle();
    world.check_reads();
}

#[test]
fn small_batches_limit_the_copies_queued_before_a_vote() {
    let options = StorageOptions { batch_bytes: 1, ..options() };
    let mut world = World::open_with(long_log(1).disk, 2, options).unwrap();
    world.settle_all();
    world.storage.relocate(GROUP);
    world.settle();
    assert!((1..2 * 1500).contains(&world.storage.pending_bytes()), "{}", world.storage.pending_bytes());
}

#[test]
fn a_large_batch_is_moved_in_parts_after_the_batch_size_is_lowered() {
    let options = StorageOptions { batch_bytes: 1, ..options() };
    let mut world = ready_with(short_log(50).disk, 2, options);
    world.settle_all();

    world.storage.relocate(GROUP);
    world.settle();
    assert_eq!(world.storage.pending_bytes(), entry(1, 0, 100).cost_bytes());

    for _ in 1..50 {
        world.settle_all();
        world.storage.relocate(GROUP);
        world.settle();
    }
    world.settle_all();
    assert_ne!(world.storage.oldest_segment_in_use(), Some(1));

    let mut world = world.recover_from(Crash::Kill, &mut fastrand::Rng::with_seed(0));
    read(&mut world, 2, 50, usize::MAX);
    assert_eq!(read_result(&mut world), Ok((2..=50).map(|index| entry(index, 1, 100)).collect()));
}

#[test]
fn a_moved_copy_does_not_restore_a_truncated_entry() {
    let mut world = long_log(1);
    world.storage.relocate(GROUP);
    world.settle();
    world.append(Record::Truncate { group: GROUP, from: 3 });
    append(&mut world, 3, 5, 2, 200);
    world.settle_all();
    let world = world.recover_from(Crash::Kill, &mut fastrand::Rng::with_seed(0));
    assert_eq!(last_of(&world), 5);
}

#[test]
fn a_moved_copy_never_replaces_a_newer_entry() {
    let mut world = short_log(5);
    world.storage.relocate(GROUP);
    world.settle();
    // One write holds copies of all entries, a truncation of most of them, and new entries in their place.
    world.append(Record::Truncate { group: GROUP, from: 3 });
    append(&mut world, 3, 5, 2, 200);
    world.storage.write_next().unwrap();
    assert_eq!(world.storage.pending_bytes(), 0, "all records fit one write");
    world.settle();
    read(&mut world, 2, 5, usize::MAX);
    let kept = [entry(2, 1, 100)].into_iter();
    assert_eq!(read_result(&mut world), Ok(kept.chain((3..=5).map(|index| entry(index, 2, 200))).collect()));
}

#[test]
fn a_segment_is_recycled_only_after_the_manifest_drops_it() {
    let mut world = long_log(1);
    world.mark_snapshot(GROUP, 118, b"state");
    world.storage.compact(GROUP, u64::MAX, &[]);
    assert_eq!(world.storage.groups_in_oldest_segment(), []);

    let mut random = fastrand::Rng::with_seed(4);
    let mut index = 121;
    while world.disk.content(&file(FIRST)).is_some() {
        let mut disk = world.disk.clone();
        disk.power_cut(&mut random);
        assert!(World::open(disk, 5).is_ok());
        if !world.step(&mut random) {
            write(&mut world, index, index, 1, 1500);
            index += 1;
        }
    }
    world.settle();

    // The first segment's file is a spare file now. Write until it is the active segment.
    let recycled = |world: &World| {
        let active = world.disk.names().into_iter().rfind(|name| name.0.starts_with("segment-")).unwrap();
        let content = world.disk.content(&active).unwrap();
        let nonce = &content[32..48];
        content.chunks(4096).any(|block| block.starts_with(b"raftbtch") && &block[40..56] != nonce)
    };
    let last = write_while(&mut world, 1500, |world| !recycled(world));

    let world = world.recover_from(Crash::PowerCut, &mut random);
    assert_eq!(world.recovered.groups[0].bootstrap_entry.as_ref(), Some(&entry(1, 0, 1500)));
    assert_eq!(last_of(&world), last);
}

#[test]
fn a_power_failure_never_leaves_a_recycled_file_with_two_names() {
    let mut world = long_log(1);
    // A retired segment exceeds this limit, so it is recycled immediately, which is its second rename.
    world.storage.set_history_limits(HistoryLimits { period: Duration::from_secs(60), bytes: 4096, percent: 50 });
    world.mark_snapshot(GROUP, 118, b"state");
    world.storage.compact(GROUP, u64::MAX, &[]);

    let first = world.disk.content(&file(FIRST)).unwrap().to_vec();
    let names_of_first = |disk: &Disk| {
        Vec::from_iter(disk.names().into_iter().filter(|name| disk.content(name) == Some(&first)).map(|name| name.0))
    };

    let mut random = fastrand::Rng::with_seed(4);
    let (mut index, mut was_retired) = (121, false);
    while !names_of_first(&world.disk)[0].starts_with("spare-") {
        if !world.step(&mut random) {
            append(&mut world, index, index, 1, 1500);
            world.storage.write_next();
            index += 1;
        }
        was_retired |= names_of_first(&world.disk)[0].starts_with("history-");

        for _ in 0..32 {
            let mut disk = world.disk.clone();
            disk.power_cut(&mut random);
            assert_eq!(names_of_first(&disk).len(), 1, "{:?}", names_of_first(&disk));
        }
    }
    assert!(was_retired);
}

#[test]
fn a_full_disk_stops_proposals_until_there_is_capacity() {
    let mut world = ready(Disk::default(), 1);
    world.settle();
    let mut index = 1;
    while world.disk.content(&file("segment-0000000002")).is_none() {
        world.disk.is_full = world.disk.names().iter().any(|name| name.0.starts_with("spare-"));
        write(&mut world, index, index, 1, 1500);
        index += 1;
    }

    // The rotation itself needs disk space only for the manifest, so that write is waiting.
    assert!(!world.storage.has_capacity());
    assert_eq!(world.storage.write_next(), None);
    assert_eq!(world.storage.failure(), None);
    assert_eq!(world.storage.deadline(), Time(0));

    let mut now = Time(5);
    for _ in 0..3 {
        world.storage.tick(now);
        now = world.storage.deadline().max(now + Duration::from_secs(1));
        world.settle();
        assert!(!world.storage.has_capacity());
    }

    world.disk.is_full = false;
    for _ in 0..6 {
        world.storage.tick(now);
        world.settle();
        now = now + Duration::from_secs(2);
    }
    assert!(world.storage.has_capacity());
    assert_eq!(world.storage.deadline(), Time::NEVER);

    write(&mut world, index, index + 40, 1, 1500);
    assert_eq!(world.storage.durable_index(GROUP), index + 40);
}

#[test]
fn oversized_entry_gets_a_larger_segment() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 2, 1, 100);
    write(&mut world, 3, 3, 1, 300_000);
    write(&mut world, 4, 4, 1, 10);
    let world = world.recover_from(Crash::PowerCut, &mut fastrand::Rng::with_seed(1));
    assert_eq!(last_of(&world), 4);
}

#[test]
fn reads_are_correct_under_concurrent_log_changes() {
    let mut world = long_log(1);
    read(&mut world, 2, 119, usize::MAX);
    let entries = read_result(&mut world).unwrap();
    assert_eq!(entries, (2..=119).map(|index| entry(index, 1, 1500)).collect::<Vec<_>>());
    read(&mut world, 2, 119, 4000);
    assert_eq!(read_result(&mut world).unwrap().len(), 2);
    read(&mut world, 50, 119, 1);
    assert_eq!(read_result(&mut world).unwrap(), [entry(50, 1, 1500)]);
    read(&mut world, 121, 121, 1);
    assert_eq!(read_result(&mut world), Err(ReadError::NotThere { group: GROUP, index: 121 }));

    // A read fails if some of its entries are truncated before it is done.
    read(&mut world, 100, 120, usize::MAX);
    world.append(Record::Truncate { group: GROUP, from: 110 });
    assert_eq!(read_result(&mut world), Err(ReadError::Changed { group: GROUP }));
    read(&mut world, 100, 120, usize::MAX);
    assert_eq!(read_result(&mut world).unwrap().len(), 10);
    read(&mut world, 1, 109, usize::MAX);
    world.append(Record::Truncate { group: GROUP, from: 109 });
    assert_eq!(read_result(&mut world), Err(ReadError::Changed { group: GROUP }));
    read(&mut world, 1, 20, usize::MAX);
    world.append(Record::Truncate { group: GROUP, from: 60 });
    assert_eq!(read_result(&mut world).unwrap().len(), 20);

    // A read stops before a corrupt entry. Reading that entry returns a distinct error.
    let offset = batch_offsets(&world.disk, &file(FIRST))[10];
    world.disk.damage(&file(FIRST), |bytes| bytes[offset + 1000] ^= 1);
    read(&mut world, 1, 40, usize::MAX);
    let index = read_result(&mut world).unwrap().len() as u64 + 1;
    assert_eq!(world.storage.damaged(GROUP).collect::<Vec<_>>(), [index]);
    read(&mut world, index, 40, usize::MAX);
    assert_eq!(read_result(&mut world), Err(ReadError::Damaged { group: GROUP, index }));
}

#[test]
fn segments_start_small_and_grow_with_the_log() {
    let growing = || StorageOptions { first_segment_bytes: 64 << 10, segment_bytes: 512 << 10, ..options() };
    let lengths =
        |world: &World| world.storage.manifest.segments.iter().map(|segment| segment.bytes >> 10).collect::<Vec<_>>();
    let mut world = ready_with(Disk::default(), 1, growing());
    assert_eq!(lengths(&world), [64]);
    write_while(&mut world, 8_000, |world| lengths(world).len() < 2);
    let disk = world.crash(Crash::Kill, &mut fastrand::Rng::with_seed(1)).0;
    let mut world = ready_with(disk, 2, growing());
    write_while(&mut world, 8_000, |world| lengths(world).len() < 5);
    assert_eq!(lengths(&world), [64, 128, 256, 512, 512]);
}

#[test]
fn small_writes_are_charged_for_the_blocks_they_occupy() {
    let mut world = ready_with(Disk::default(), 1, StorageOptions { segment_bytes: 1 << 20, ..options() });
    let before_bytes = world.storage.active.offset;
    for index in 1..=50 {
        write(&mut world, index, index, 1, 100);
    }
    let (counted_bytes, taken_bytes) =
        (world.storage.group_log_bytes(GROUP), world.storage.active.offset - before_bytes);
    assert!(counted_bytes.abs_diff(taken_bytes) < taken_bytes / 10, "{counted_bytes} for {taken_bytes}");
}

#[test]
fn a_long_checkpoint_leaves_space_for_many_writes() {
    let mut world = ready(Disk::default(), 1);
    for group in 100..200 {
        world.append(Record::Entries { group: GroupId(group), entries: vec![entry(1, 0, 2_000)] });
        world.settle_all();
    }
    let before = world.storage.active.id.number;
    for index in 1..=20 {
        write(&mut world, index, index, 1, 100);
    }
    assert!(world.storage.active.id.number <= before + 1, "the checkpoint is longer than `segment_bytes`");
}
