//! Tests of snapshot files: transfers, interruptions, corruption, outdated snapshots and full disks.

use std::ops::Range;

use bytes::Bytes;

use super::rules::{GROUP, expect_corruption, ready, write};
use super::world::{Crash, LINEAGE, World, options};
use crate::memory_disk::Disk;
use crate::storage::{ReadToken, Record, SnapshotError, SnapshotOrigin, SnapshotReader, StorageEvent, StorageOptions};
use crate::types::{DiskStep, DiskWork, SnapshotMeta, SnapshotSection};

/// The bytes of the snapshot file that was marked last.
fn read_snapshot(world: &mut World) -> Vec<u8> {
    let meta = world.storage.snapshot(GROUP).unwrap().clone();
    let mut file = Vec::new();
    while (file.len() as u64) < meta.file_bytes {
        world.storage.read_snapshot(ReadToken(3), GROUP, &meta, file.len() as u64, 700);
        world.settle();
        let Some(StorageEvent::SnapshotRead { bytes: Ok(bytes), .. }) = world.events.pop() else { panic!() };
        file.extend_from_slice(&bytes);
    }
    file
}

/// Takes a snapshot on another server at this index, with `data` as its state. Returns its metadata and file contents.
pub(super) fn snapshot_of_leader(index: u64, data: &[u8]) -> (SnapshotMeta, Vec<u8>) {
    let mut leader = ready(Disk::default(), 1);
    write(&mut leader, 1, 20, 1, 100);
    leader.mark_snapshot(GROUP, index, data);
    (leader.storage.snapshot(GROUP).unwrap().clone(), read_snapshot(&mut leader))
}

/// A server with three entries that has begun to receive this snapshot.
fn receiver(meta: &SnapshotMeta) -> World {
    let mut world = ready(Disk::default(), 2);
    write(&mut world, 1, 3, 1, 100);
    world.storage.begin_receive(GROUP, meta.clone());
    world
}

/// Receives this part of a snapshot file as one chunk.
fn receive(world: &mut World, file: &[u8], part: Range<usize>) {
    let (offset, chunk) = (part.start as u64, &file[part]);
    world.storage.receive_chunk(GROUP, offset, Bytes::copy_from_slice(chunk), crc32c::crc32c(chunk)).unwrap();
}

#[test]
fn a_server_receives_a_snapshot_in_checked_chunks() {
    let mut source = ready(Disk::default(), 1);
    write(&mut source, 1, 20, 1, 100);
    let data: Vec<u8> = (0..9000_u32).map(|at| (at * 17) as u8).collect();
    source.begin_snapshot(GROUP, 15, &data);
    source.settle();
    let progress = source.events.iter().filter(|event| matches!(event, StorageEvent::SnapshotProgress { .. })).count();
    assert_eq!(progress, 1 + 9 + 9);
    source.mark_stored();
    source.settle_all();
    let bytes = read_snapshot(&mut source);
    let meta = source.storage.snapshot(GROUP).unwrap().clone();

    let mut target = receiver(&meta);
    let chunks: Vec<Bytes> = bytes.chunks(900).map(Bytes::copy_from_slice).collect();
    let mut offset = 0;
    for chunk in &chunks {
        let crc = crc32c::crc32c(chunk);
        let send = |target: &mut World, offset, crc| target.storage.receive_chunk(GROUP, offset, chunk.clone(), crc);
        assert!(matches!(send(&mut target, offset, crc ^ 1), Err(SnapshotError::Damaged { .. })));
        assert!(matches!(send(&mut target, offset + 1, crc), Err(SnapshotError::OutOfOrder { .. })));
        assert_eq!(send(&mut target, offset, crc), Ok(()));
        offset += chunk.len() as u64;
        // A new transfer of the same snapshot resumes where the previous one stopped.
        target.storage.begin_receive(GROUP, meta.clone());
        assert_eq!(target.storage.received_bytes(GROUP, &meta), Some(offset));
    }

    target.settle();
    assert_eq!(target.mark_stored(), 1);
    target.settle_all();
    target.storage.compact(GROUP, u64::MAX, &[]);
    assert_eq!((target.storage.last_index(GROUP), target.storage.durable_index(GROUP)), (15, 15));
    assert_eq!(read_snapshot(&mut target), bytes);

    let mut reader = SnapshotReader::new(GROUP);
    let blocks: Vec<_> = chunks.into_iter().flat_map(|chunk| reader.push(chunk).unwrap()).collect();
    assert_eq!(reader.finish(), Ok(()));
    for section in [SnapshotSection::Sessions, SnapshotSection::Host] {
        let of_section = blocks.iter().filter(|(of, _)| *of == section);
        assert_eq!(of_section.flat_map(|(_, bytes)| bytes.to_vec()).collect::<Vec<u8>>(), data, "{section:?}");
    }

    // An outdated snapshot is rejected.
    target.storage.begin_receive(GROUP, meta.clone());
    target.pump();
    assert!(matches!(target.events.last(), Some(StorageEvent::SnapshotFailed { origin: SnapshotOrigin::Peer, .. })));

    let target = target.recover_from(Crash::PowerCut, &mut fastrand::Rng::with_seed(1));
    assert_eq!(target.recovered.groups[0].lineage, Some(LINEAGE));

    // A directory whose marked snapshot is corrupt or missing is rejected.
    let name = target.recovered.groups[0].snapshot.as_ref().unwrap().1.clone();
    for at in [0, 30, bytes.len() / 2, bytes.len() - 1] {
        let mut damaged = target.disk.clone();
        damaged.damage(&name, |bytes| bytes[at] ^= 1);
        assert_eq!(expect_corruption(&damaged).0, name);
    }
    let mut missing = target.disk;
    missing.remove(&name);
    assert_eq!(expect_corruption(&missing), (name, 0));
}

#[test]
fn a_restarted_server_continues_to_receive_a_snapshot() {
    let data: Vec<u8> = (0..9000_u32).map(|at| (at * 17) as u8).collect();
    let (meta, bytes) = snapshot_of_leader(15, &data);

    // The transfer is interrupted before the first byte, in the middle, and after the last one.
    for sent_bytes in [0, 900, 4000, bytes.len()] {
        for crash_kind in [Crash::Kill, Crash::PowerCut] {
            let mut target = receiver(&meta);
            let first_bytes = sent_bytes.min(bytes.len() - 1);
            receive(&mut target, &bytes, 0..first_bytes);
            target.settle();
            if sent_bytes == bytes.len() {
                receive(&mut target, &bytes, first_bytes..sent_bytes);
                // The last write is done, but not the sync that follows it.
                target.step(&mut fastrand::Rng::with_seed(1));
            }

            let is_kill = matches!(crash_kind, Crash::Kill);
            let disk = target.crash(crash_kind, &mut fastrand::Rng::with_seed(5)).0;
            let mut target = ready(disk, 3);
            target.storage.begin_receive(GROUP, meta.clone());
            let received = target.storage.received_bytes(GROUP, &meta).unwrap() as usize;
            assert!(!is_kill || received >= first_bytes, "killing a server must not lose written data");
            target.settle();
            for offset in (received..bytes.len()).step_by(700) {
                receive(&mut target, &bytes, offset..bytes.len().min(offset + 700));
            }
            target.settle();

            let is_failed = |event: &StorageEvent| matches!(event, StorageEvent::SnapshotFailed { .. });
            if !is_kill && target.events.iter().any(is_failed) {
                // The power cut lost some data, so the snapshot is discarded and the next transfer starts from the
                // beginning.
                target.storage.begin_receive(GROUP, meta.clone());
                assert_eq!(target.storage.received_bytes(GROUP, &meta), Some(0));
                receive(&mut target, &bytes, 0..bytes.len());
                target.settle();
            }

            assert_eq!(target.mark_stored(), 1);
            target.settle_all();
            assert_eq!(read_snapshot(&mut target), bytes);
        }
    }
}

/// A sync of the received part fails, and the server dies before it can remove the file.
#[test]
fn a_resumed_snapshot_does_not_trust_an_earlier_sync() {
    let (meta, bytes) = snapshot_of_leader(15, &[7; 9000]);
    let mut target = receiver(&meta);
    receive(&mut target, &bytes, 0..5000);
    target.settle();
    let mut disk = target.crash(Crash::Kill, &mut fastrand::Rng::with_seed(5)).0;
    let incoming = disk.names().into_iter().find(|name| name.0.starts_with("incoming-")).unwrap();
    disk.fail_sync(&incoming);

    let mut target = ready(disk, 3);
    target.storage.begin_receive(GROUP, meta.clone());
    assert_eq!(target.storage.received_bytes(GROUP, &meta), Some(5000));
    receive(&mut target, &bytes, 5000..bytes.len());
    target.settle();
    assert_eq!(target.mark_stored(), 1);
    target.settle_all();
    let disk = target.crash(Crash::PowerCut, &mut fastrand::Rng::with_seed(5)).0;
    let mut target = ready(disk, 4);
    assert_eq!(read_snapshot(&mut target), bytes);
}

#[test]
fn new_snapshot_replaces_a_partially_received_one() {
    let (earlier, bytes) = snapshot_of_leader(10, &[10; 3000]);
    let mut target = receiver(&earlier);
    receive(&mut target, &bytes, 0..1000);
    target.settle();
    let mut target = ready(target.crash(Crash::Kill, &mut fastrand::Rng::with_seed(5)).0, 3);

    let (later, bytes) = snapshot_of_leader(15, &[15; 3000]);
    target.storage.begin_receive(GROUP, later.clone());
    assert_eq!(target.storage.received_bytes(GROUP, &later), Some(0));
    receive(&mut target, &bytes, 0..bytes.len());
    target.settle();
    assert_eq!(target.mark_stored(), 1);
    target.settle_all();
    assert!(target.disk.names().iter().all(|name| !name.0.starts_with("incoming-")));
}

#[test]
fn every_flipped_byte_of_a_snapshot_file_is_found() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 5, 1, 20);
    world.mark_snapshot(GROUP, 4, b"twenty bytes of data");
    let bytes = read_snapshot(&mut world);
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x10;
        let mut reader = SnapshotReader::new(GROUP);
        let result = damaged.chunks(7).try_for_each(|piece| reader.push(Bytes::copy_from_slice(piece)).map(drop));
        assert!(result.and_then(|()| reader.finish()).is_err(), "byte {at}");
    }
}

#[test]
fn a_snapshot_that_fails_leaves_the_log_unchanged() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 5, 1, 100);
    world.disk.is_full = true;
    world.begin_snapshot(GROUP, 5, b"data");
    world.settle();
    let is_failed = |event| matches!(event, &StorageEvent::SnapshotFailed { error: SnapshotError::Disk(_), .. });
    assert!(world.events.iter().any(is_failed));
    assert_eq!(world.storage.failure(), None);
    write(&mut world, 6, 6, 1, 100);
    assert!(world.disk.names().iter().all(|name| !name.0.starts_with("snapshot-")));
}

#[test]
fn replacement_for_a_corrupt_snapshot_is_kept_until_it_is_marked() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 5, 1, 100);
    world.mark_snapshot(GROUP, 5, b"first");
    let (meta, damaged) = world.storage.snapshot(GROUP).zip(world.storage.snapshot_file(GROUP)).unwrap();
    let key = meta.into();
    world.storage.snapshots.damaged.insert(GROUP, key);

    world.begin_snapshot(GROUP, 5, b"second");
    world.settle();
    let Some(StorageEvent::SnapshotStored { meta, bootstrap_entry, lineage, file, .. }) = world.events.pop() else {
        panic!("{:?}", world.events)
    };
    world.storage.compact(GROUP, 0, &[]);
    world.settle_all();
    assert!(world.disk.names().contains(&file), "it is about to be marked");

    world.append(Record::Snapshot { group: GROUP, meta, bootstrap_entry, lineage });
    world.settle_all();
    world.storage.compact(GROUP, 0, &[]);
    world.settle_all();
    assert!(world.disk.names().contains(&file) && !world.disk.names().contains(&damaged));
}

#[test]
fn outdated_partial_snapshot_is_removed() {
    let (meta, bytes) = snapshot_of_leader(15, &[7; 3000]);
    let has_part = |world: &World| world.disk.names().iter().any(|name| name.0.starts_with("incoming-"));

    let mut target = receiver(&meta);
    receive(&mut target, &bytes, 0..1000);
    target.settle();
    let mut target = ready(target.crash(Crash::Kill, &mut fastrand::Rng::with_seed(5)).0, 3);
    assert!(has_part(&target), "a leader may send the rest");

    // The server receives the entries through the log instead.
    write(&mut target, 4, 16, 1, 100);
    for is_committed in [true, false] {
        let disk = target.disk.clone();
        let mut restarted = ready(disk, 4);
        assert!(has_part(&restarted), "uncommitted entries may still be truncated");

        if is_committed {
            restarted.append(Record::Commit { group: GROUP, index: 15 });
        } else {
            restarted.mark_snapshot(GROUP, 16, b"its own");
            restarted.storage.compact(GROUP, 0, &[]);
        }
        restarted.settle_all();

        let restarted = ready(restarted.disk, 5);
        assert!(!has_part(&restarted));
    }
}

#[test]
fn large_snapshot_is_synced_incrementally() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 2, 1, 100);
    world.open_snapshot(GROUP, 2);

    let mut unsynced_bytes = 0;
    for _ in 0..50 {
        world.storage.snapshot_chunk(GROUP, SnapshotSection::Host, Bytes::from(vec![7; 1 << 20]));
        for (_, work) in world.storage.take_work() {
            let DiskWork::Job(steps) = work else { panic!("{work:?}") };
            for step in steps {
                match step {
                    DiskStep::Write { data, .. } => unsynced_bytes += data.len(),
                    DiskStep::Sync { .. } => unsynced_bytes = 0,
                    _ => {}
                }
            }
        }
        assert!(unsynced_bytes < 10 << 20, "{unsynced_bytes}");
    }
}

#[test]
fn progress_counts_only_the_chunks_that_are_written() {
    let (meta, bytes) = snapshot_of_leader(15, &[7; 9_000]);
    let mut target = receiver(&meta);
    for offset in [0, 900, 1_800] {
        receive(&mut target, &bytes, offset..offset + 900);
    }
    target.settle();
    // These events advance the sender's window. If they included data queued in memory, that queue would be unbounded.
    let progress = target.events.iter().filter_map(|event| match event {
        StorageEvent::SnapshotProgress { file_bytes, .. } => Some(*file_bytes),
        _ => None,
    });
    assert_eq!(progress.collect::<Vec<_>>(), [0, 900, 1_800, 2_700]);
}

#[test]
fn unwritten_snapshot_chunks_are_bounded() {
    let (meta, _) = snapshot_of_leader(15, b"state");
    let mut target = receiver(&SnapshotMeta { file_bytes: 1 << 30, ..meta });
    let chunk = Bytes::from(vec![0; 1 << 20]);
    let crc = crc32c::crc32c(&chunk);
    let sent = (0..50).try_for_each(|at| target.storage.receive_chunk(GROUP, at << 20, chunk.clone(), crc));
    assert_eq!(sent, Err(SnapshotError::Behind { group: GROUP }));
}

#[test]
fn short_log_writes_do_not_slow_a_snapshot_down() {
    let mut world = World::open_with(Disk::default(), 1, StorageOptions { batch_bytes: 1, ..options() }).unwrap();
    world.settle_all();
    write(&mut world, 1, 20, 1, 100);
    world.settle_all();
    let before = world.steps;
    world.begin_snapshot(GROUP, 15, &[7; 9000]);
    world.settle();
    assert_eq!(world.mark_stored(), 1);
    assert!(world.steps - before < 100, "{} disk steps", world.steps - before);
}

#[test]
fn snapshot_aborted_during_its_rename_leaves_no_file() {
    let (meta, file) = snapshot_of_leader(15, &[7; 3_000]);
    let mut world = receiver(&meta);
    world.settle_all();
    receive(&mut world, &file, 0..file.len());
    let has_file = |world: &World| world.disk.names().iter().any(|name| name.0.starts_with("snapshot-"));
    while !has_file(&world) {
        assert!(world.step(&mut fastrand::Rng::with_seed(1)));
    }
    assert!(!world.storage.holds_snapshot(GROUP, &meta), "the rename job has not completed yet");
    world.storage.drop_outdated(GROUP, 15);
    world.settle_all();
    assert!(!has_file(&world));
}
