//! Tests of opening a directory: ownership checks, torn writes, corruption, and cleanup of unused files.

use bytes::Bytes;

use super::damage::killed;
use super::rules::{
    FIRST, GROUP, MANY_TERMS, append, batch_offsets, expect_corruption, file, last_of, long_log, read, read_result,
    ready, ready_with, short_log, submit, write,
};
use super::world::{Crash, World, entry, options};
use crate::memory_disk::Disk;
use crate::storage::format::batch::ROW_BYTES;
use crate::storage::format::header::{seal, u32_at, u64_at};
use crate::storage::format::manifest::Manifest;
use crate::storage::format::segment::{SegmentId, encode_header};
use crate::storage::format::stamps::{self, Stamp};
use crate::storage::recovery::directory::{Directory, recover};
use crate::storage::{Record, Storage, StorageError, StorageEvent, StorageOptions, TornTail};
use crate::types::{BLANK, ClusterId, DiskStep, DiskWork, Entry, FileName, Identity, Incarnation, ServerId};

/// The offset of the rows in a batch of two blocks. The control area begins there if the batch has no rows.
pub(super) const ROWS: usize = 96 + 128;

/// Changes the batch at this offset, and corrects its checksums and stamps. The batch must be two blocks long.
pub(super) fn forge(disk: &mut Disk, name: &FileName, offset: usize, change: impl FnOnce(&mut [u8])) {
    disk.damage(name, |bytes| {
        let batch = &mut bytes[offset..offset + 8192];
        stamps::remove(batch);
        change(batch);
        let length = |at| u32_at(batch, at) as usize;
        let crc = crc32c::crc32c(&batch[ROWS..ROWS + ROW_BYTES * length(16) + length(20)]);
        batch[80..84].copy_from_slice(&crc.to_le_bytes());
        seal(&mut batch[..96]);
        let segment = SegmentId { number: u32_at(batch, 28), nonce: batch[40..56].try_into().unwrap() };
        Stamp::new(segment, u64_at(batch, 32)).put(batch);
    });
}

fn is_of_version_3(opened: &Result<(), StorageError>) -> bool {
    let Err(StorageError::Undecodable { what, .. }) = opened else { return false };
    what.contains("version 3, but this release supports version 1") || what.contains("it has format 3")
}

/// Changes the manifest.
fn forge_manifest(disk: &mut Disk, change: impl FnOnce(&mut Manifest)) {
    disk.damage(&file("manifest"), |bytes| {
        let mut manifest = Manifest::decode(bytes).unwrap();
        change(&mut manifest);
        *bytes = manifest.encode().to_vec();
    });
}

/// A log of three entries, and the offsets of its batches: checkpoint, incarnation, and one for each entry.
pub(super) fn three_entries() -> (World, Vec<usize>) {
    let mut world = ready(Disk::default(), 1);
    for index in 1..=3 {
        write(&mut world, index, index, 1, 100);
    }
    let offsets = batch_offsets(&world.disk, &file(FIRST));
    assert_eq!(offsets.len(), 5);
    (world, offsets)
}

#[test]
fn a_torn_tail_is_removed_and_never_comes_back() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 1, 1, 100);
    submit(&mut world, 2);
    submit(&mut world, 3);
    let writes = world.take_writes();
    assert_eq!(writes.len(), 2);

    // Only the second write reached the disk.
    world.execute(&writes[1].1);
    let mut random = fastrand::Rng::with_seed(1);
    let mut world = world.recover_from(Crash::PowerCut, &mut random);
    assert_eq!(last_of(&world), 1);
    let DiskWork::WriteLog { offset, .. } = &writes[0].1 else { panic!() };
    assert_eq!(world.recovered.torn_tail, Some(TornTail { file: file(FIRST), offset: *offset, bytes: 16_384 }));
    world.settle();

    // The new batch is as long as the lost one. If the torn tail were still there, it would continue the log.
    write(&mut world, 2, 2, 2, 100);
    let (disk, ..) = world.crash(Crash::PowerCut, &mut random);
    let world = World::open(disk, 3).unwrap();
    assert_eq!(world.recovered.groups[0].last, entry(2, 2, 0).position());
    assert_eq!(world.recovered.torn_tail, None);
}

#[test]
fn cached_writes_of_a_killed_server_are_synced_first() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 1, 1, 100);
    submit(&mut world, 2);
    let writes = world.take_writes();
    let DiskWork::WriteLog { file, offset, data } = &writes[0].1 else { panic!() };
    world.disk.write(file, *offset, &data.to_vec()).unwrap();
    let mut world = World::open(killed(world), 2).unwrap();
    assert_eq!(last_of(&world), 2);
    world.settle();
    for seed in 0..20 {
        let mut disk = world.disk.clone();
        disk.power_cut(&mut fastrand::Rng::with_seed(seed));
        assert_eq!(last_of(&World::open(disk, 3).unwrap()), 2);
    }
}

#[test]
fn recovery_rewrites_unsynced_bytes_and_clears_the_rest() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 1, 1, 100);
    write(&mut world, 2, 2, 1, 100);
    submit(&mut world, 3);
    let writes = world.take_writes();
    let DiskWork::WriteLog { file: segment, offset, data } = &writes[0].1 else { panic!() };
    world.disk.write(segment, *offset, &data.to_vec()).unwrap();
    let disk = killed(world);
    let end = *offset + data.length() as u64;
    let length = disk.content(segment).unwrap().len() as u64 - end;

    let mut world = World::open(disk, 2).unwrap();
    let DiskWork::Job(steps) = &world.storage.take_work()[0].1 else { panic!() };
    // If an earlier sync failed, the kernel may treat these pages as clean, so syncing without rewriting would do
    // nothing.
    let rewritten = DiskStep::Write { file: segment.clone(), offset: *offset, data: data.to_vec().into() };
    let cleared = DiskStep::WriteBlank { file: segment.clone(), offset: end, length };
    assert_eq!(steps[..], [rewritten, cleared, DiskStep::Sync { file: segment.clone() }, DiskStep::SyncDirectory]);
}

#[test]
fn stale_batch_from_an_earlier_incarnation_is_rejected() {
    let (world, _) = three_entries();
    let mut world = ready(world.disk, 2);
    write(&mut world, 4, 4, 1, 100);
    let last = *batch_offsets(&world.disk, &file(FIRST)).last().unwrap();
    assert_eq!(last_of(&World::open(world.disk.clone(), 3).unwrap()), 4);
    forge(&mut world.disk, &file(FIRST), last, |batch| batch[72..80].copy_from_slice(&1_u64.to_le_bytes()));
    assert_eq!(expect_corruption(&world.disk), (file(FIRST), last as u64));
}

#[test]
fn recovery_clears_only_the_range_of_interrupted_writes() {
    let options = StorageOptions { segment_bytes: 16 << 20, ..options() };
    let mut world = ready_with(Disk::default(), 1, options.clone());
    write(&mut world, 1, 1, 1, 100);

    let cleared_after_a_crash = |world: &World| {
        let mut world = World::open_with(world.disk.clone(), 2, options.clone()).unwrap();
        let work = world.storage.take_work();
        let cleared = work.iter().find_map(|(_, work)| match work {
            DiskWork::Job(steps) => steps.iter().find_map(|step| match step {
                DiskStep::WriteBlank { offset, length, .. } => Some((*offset, *length)),
                _ => None,
            }),
            _ => None,
        });
        cleared.unwrap()
    };

    let (end, length) = cleared_after_a_crash(&world);
    assert_eq!(length, 2 << 20);

    // The last sector of a large write reached the disk, but its beginning did not.
    append(&mut world, 2, 2, 1, 5 << 20);
    world.storage.write_next().unwrap();
    let writes = world.take_writes();
    let DiskWork::WriteLog { file, offset, data } = &writes[0].1 else { panic!() };
    assert_eq!(*offset, end);
    let last = data.length() - 512;
    world.disk.write(file, offset + last as u64, &data.to_vec()[last..]).unwrap();
    assert_eq!(cleared_after_a_crash(&world), (end, data.length() as u64));
}

#[test]
fn missing_corrupt_and_swapped_files_are_rejected() {
    let world = long_log(1);
    for number in 1..=3 {
        let name = file(&format!("segment-000000000{number}"));
        let mut disk = world.disk.clone();
        disk.remove(&name);
        assert_eq!(expect_corruption(&disk), (name.clone(), 0));

        let mut disk = world.disk.clone();
        disk.damage(&name, |bytes| bytes.truncate(bytes.len() - 4096));
        assert_eq!(expect_corruption(&disk), (name.clone(), 0));

        let mut disk = world.disk.clone();
        disk.damage(&name, |bytes| bytes.resize(bytes.len() + 4096, 0));
        assert_eq!(last_of(&World::open(disk, 2).unwrap()), 120, "bytes after the end of the segment are ignored");
    }

    let mut disk = world.disk.clone();
    disk.rename(&file(FIRST), &file("other"));
    disk.rename(&file("segment-0000000002"), &file(FIRST));
    disk.rename(&file("other"), &file("segment-0000000002"));
    assert_eq!(expect_corruption(&disk), (file(FIRST), 0));

    // Only the last segment can be torn.
    let mut disk = world.disk.clone();
    let last = *batch_offsets(&disk, &file(FIRST)).last().unwrap();
    disk.damage(&file(FIRST), |bytes| bytes[last..last + 512].fill(BLANK));
    let opened = World::open(disk, 2).unwrap();
    assert_eq!((last_of(&opened), opened.recovered.damaged_tables), (120, vec![(file(FIRST), last as u64)]));

    let mut disk = world.disk.clone();
    disk.remove(&file("manifest"));
    assert_eq!(expect_corruption(&disk), (file("manifest"), 0));

    let mut disk = world.disk.clone();
    disk.damage(&file("manifest"), |bytes| *bytes.last_mut().unwrap() ^= 1);
    assert_eq!(expect_corruption(&disk), (file("manifest"), 0));
}

#[test]
fn an_entry_that_no_segment_holds_is_reported() {
    let world = short_log(1);
    let mut disk = world.disk.clone();
    // Simulate removing the segment too early: the next checkpoint refers to the bootstrap entry, but no segment
    // contains it.
    forge_manifest(&mut disk, |manifest| {
        manifest.segments.remove(0);
    });
    assert_eq!(expect_corruption(&disk), (file("manifest"), 0));
}

#[test]
fn each_reason_to_reject_a_directory_has_a_distinct_error() {
    let mut world = ready(Disk::default(), 1);
    let open = |disk: &Disk, change: fn(&mut StorageOptions)| {
        let mut options = options();
        change(&mut options);
        World::open_with(disk.clone(), 2, options).map(|_| ())
    };

    let other = open(&world.disk, |options| options.server = ServerId(2));
    assert!(matches!(other, Err(StorageError::Foreign { what: "server", .. })), "{other:?}");
    let other = open(&world.disk, |options| options.cluster = ClusterId::new("other").unwrap());
    assert!(matches!(other, Err(StorageError::Foreign { what: "cluster", .. })), "{other:?}");
    let other = open(&world.disk, |options| options.segment_bytes = 5000);
    assert!(matches!(other, Err(StorageError::Option { .. })), "{other:?}");

    for (name, length) in [("manifest", usize::MAX), (FIRST, 4096)] {
        let mut newer = world.disk.clone();
        newer.damage(&file(name), |bytes| bytes[8] = 3);
        assert!(
            !matches!(open(&newer, |_| ()), Err(StorageError::Undecodable { .. })),
            "a bad checksum is just corruption"
        );
        newer.damage(&file(name), |bytes| {
            bytes[12..16].fill(0);
            let crc = crc32c::crc32c(&bytes[..length.min(bytes.len())]);
            bytes[12..16].copy_from_slice(&crc.to_le_bytes());
        });
        assert!(is_of_version_3(&open(&newer, |_| ())));
    }

    world.storage.refuse_directory("it is a copy".into(), 7);
    world.settle();
    assert!(world.events.contains(&StorageEvent::DirectoryRefused));
    let (disk, ..) = world.crash(Crash::PowerCut, &mut fastrand::Rng::with_seed(1));
    assert_eq!(open(&disk, |_| ()), Err(StorageError::Refused { reason: "it is a copy".into() }));
}

#[test]
fn a_reopened_directory_gets_a_new_incarnation_number() {
    let mut world = ready(Disk::default(), 1);
    // The peers know incarnation 7 of the directory from which this one was copied.
    world.storage.refuse_directory("it is a copy".into(), 7);
    world.settle();
    let mut disk = world.disk;
    let work = Storage::admit_group(&mut disk, crate::types::GroupId(1), [1; 32])
        .unwrap()
        .expect("the directory is marked as rejected");
    disk.perform(work).unwrap();
    for number in [8, 9] {
        let world = ready(disk, number);
        assert_eq!(world.recovered.incarnation.number, number);
        disk = world.disk;
    }
}

#[test]
fn directory_with_records_but_no_manifest_is_rejected() {
    let empty = |length: usize| {
        let mut content = vec![0; length];
        content[4096..4104].copy_from_slice(b"raftbtch");
        content
    };
    let with = |name: &str, content: Vec<u8>| {
        let mut disk = Disk::default();
        for (name, content) in
            [("spare-77", vec![0; 4096]), ("manifest.new", vec![1]), ("notes", vec![2]), (name, content)]
        {
            disk.step(&DiskStep::Create { file: file(name), data: content.into() }).unwrap();
        }
        disk
    };

    // Files left by an interrupted creation are removed, but unrelated files are kept.
    let mut world = World::open(with(FIRST, empty(65_536)), 1).unwrap();
    world.settle();
    assert!(world.is_ready);
    let names = world.disk.names();
    assert!(names.contains(&file("notes")), "{names:?}");
    assert!(!names.contains(&file("manifest.new")) && !names.contains(&file("spare-77")), "{names:?}");

    // A second batch means that there are records, regardless of its position.
    for (length, at) in [(65_536, 8_192), (65_536, 61_440), (5 << 20, (5 << 20) - 4096)] {
        let mut content = empty(length);
        content[at..at + 8].copy_from_slice(b"raftbtch");
        assert_eq!(expect_corruption(&with(FIRST, content)), (file("manifest"), 0), "a batch at {at}");
    }
    for name in ["segment-0000000002", "snapshot-1-7-3-0000abcd", "incoming-1-3-7-4096-0000abcd"] {
        assert_eq!(expect_corruption(&with(name, vec![0; 4096])), (file("manifest"), 0), "{name}");
    }
}

#[test]
fn identity_incarnations_and_peers_survive_a_restart() {
    let mut disk = Disk::default();
    let mut history = Vec::new();
    let peer = Identity([9; 16]);
    let mut identity = None;

    for number in 1..=5 {
        let mut world = ready(disk, number);
        assert_eq!(*identity.get_or_insert(world.recovered.identity), world.recovered.identity);
        history.push(world.recovered.incarnation);
        assert_eq!(world.recovered.incarnation.number, number);
        assert_eq!(world.recovered.history, history);
        let remembered = Incarnation { number: number - 1, nonce: 3, mac: [4; 16] };
        assert_eq!(world.recovered.peers.get(&peer), (number > 1).then_some(&remembered));

        let incarnation = Incarnation { number, nonce: 3, mac: [4; 16] };
        world.append(Record::PeerIncarnation { identity: peer, incarnation });
        world.settle_all();
        disk = world.crash(Crash::PowerCut, &mut fastrand::Rng::with_seed(number)).0;
    }
}

#[test]
fn unused_files_of_the_log_are_removed_and_others_stay() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 5, 1, 100);
    world.begin_snapshot(GROUP, 5, b"never marked");
    world.settle();
    let mut disk = killed(world);
    for name in ["lock", "manifest.new", "segment-0000000009", "snapshot-new-1-1"] {
        disk.step(&DiskStep::Create { file: file(name), data: Bytes::from_static(b"x") }).unwrap();
    }

    let world = ready(disk, 2);
    let names: Vec<String> = world.disk.names().into_iter().map(|name| name.0).collect();
    assert_eq!(
        names.iter().filter(|name| !name.starts_with("spare-")).collect::<Vec<_>>(),
        ["lock", "manifest", FIRST]
    );
}

#[test]
fn an_intact_batch_of_an_unknown_kind_is_never_dropped() {
    let (world, offsets) = three_entries();
    let opened = |change: &dyn Fn(&mut Disk)| {
        let mut disk = world.disk.clone();
        change(&mut disk);
        World::open(disk, 2).map(|_| ())
    };

    // This includes the last batch in the log, because an intact batch is not torn.
    for &at in &offsets[2..5] {
        let forged =
            |from: usize, number: u8| opened(&|disk| forge(disk, &file(FIRST), at, |batch| batch[from] = number));
        let newer = forged(8, 3);
        assert!(is_of_version_3(&newer), "{newer:?}");
        for (from, number) in [(10, 3), (ROWS, 200), (ROWS + 1, 2), (ROWS + 4, 99)] {
            let Err(StorageError::Undecodable { offset, what, .. }) = forged(from, number) else { panic!("{from}") };
            assert_eq!(offset, at as u64);
            assert_eq!(
                what, "the batch or one of its entries is of an unknown kind",
                "byte {from} of the batch at {at}"
            );
        }
    }

    // The same applies after a batch that looks torn, because a newer release may have acknowledged what it wrote
    // there.
    let after_torn = opened(&|disk| {
        forge(disk, &file(FIRST), offsets[4], |batch| batch[8] = 3);
        disk.damage(&file(FIRST), |bytes| bytes[offsets[3]..][..512].fill(BLANK));
    });
    assert!(is_of_version_3(&after_torn), "{after_torn:?}");
}

#[test]
fn only_the_first_batch_of_a_segment_is_a_checkpoint() {
    let mut world = ready(Disk::default(), 1);
    write(&mut world, 1, 1, 1, 100);
    let offsets = batch_offsets(&world.disk, &file(FIRST));
    for (at, kind) in [(0, 1), (2, 2)] {
        let mut disk = world.disk.clone();
        forge(&mut disk, &file(FIRST), offsets[at], |batch| batch[10] = kind);
        let Err(StorageError::Damaged { offset, what, .. }) = World::open(disk, 2).map(|_| ()) else { panic!("{at}") };
        assert!(offset == offsets[at] as u64 && what.contains("checkpoint"), "{offset}: {what}");
    }
}

#[test]
fn a_checkpoint_must_equal_the_replay_of_earlier_segments() {
    let world = short_log(1);
    let second = file("segment-0000000002");
    let checkpoint = batch_offsets(&world.disk, &second)[0];

    // The checkpoint's term differs from the term in the last record before it.
    let mut disk = world.disk.clone();
    forge(&mut disk, &second, checkpoint, |batch| {
        let control = u32_at(batch, 20) as usize;
        let mut terms = MANY_TERMS..MANY_TERMS + 1_000;
        let offset_of =
            |term: u64| batch[ROWS..ROWS + control].windows(8).position(|bytes| bytes == term.to_le_bytes());
        let at = terms.find_map(offset_of).unwrap();
        batch[ROWS + at] ^= 1;
    });
    assert_eq!(expect_corruption(&disk), (second.clone(), checkpoint as u64));

    // The checkpoint and the manifest agree on a sequence number that is not the next one.
    let mut disk = world.disk.clone();
    forge_manifest(&mut disk, |manifest| manifest.segments[1].first_sequence += 1);
    forge(&mut disk, &second, checkpoint, |batch| batch[32] += 1);
    assert_eq!(expect_corruption(&disk), (second.clone(), checkpoint as u64));
}

#[test]
fn filled_spare_files_of_the_right_size_are_reused() {
    let World { mut disk, recovered, .. } = ready(Disk::default(), 1);
    let names: Vec<_> = disk.names().into_iter().filter(|name| name.0.starts_with("spare-")).collect();
    for name in &names {
        disk.remove(name);
    }

    let length = options().segment_bytes as usize;
    let (short, long) = ("spare-10", "spare-30");
    let right: Vec<String> = (20..26).map(|number| format!("spare-{number}")).collect();
    let lengths = right.iter().map(|name| (name.as_str(), length)).chain([
        (short, length - 4096),
        (long, length + 4096),
        ("manifest.new", 1),
        ("notes", 1),
    ]);
    for (name, length) in lengths {
        let mut data = encode_header(SegmentId::NONE, recovered.identity, length as u64);
        data.resize(length, BLANK);
        disk.step(&DiskStep::Create { file: file(name), data: data.into() }).unwrap();
    }
    let unfinished = "spare-11";
    disk.step(&DiskStep::CreateBlank { file: file(unfinished), length: length as u64 }).unwrap();

    let Directory::Known(found) = recover(&mut disk, &options()).unwrap() else { panic!("expected a manifest") };

    let spares: Vec<_> = found.spares.iter().map(|(file, length)| (file.0.as_str(), *length as usize)).collect();
    assert_eq!(spares, right[..4].iter().map(|name| (name.as_str(), length)).collect::<Vec<_>>());
    let mut leftovers: Vec<_> = found.leftovers.iter().map(|file| file.0.as_str()).collect();
    leftovers.sort_unstable();
    assert_eq!(leftovers, ["manifest.new", short, unfinished, right[4].as_str(), right[5].as_str(), long]);
}

#[test]
fn files_of_other_programs_are_left_alone() {
    let names = ["snapshot-of-monday.tar", "segment-0000000001.bak", "segment-1", "spare-parts", "incoming-7-mails"];
    let mut disk = Disk::default();
    for name in names {
        disk.step(&DiskStep::Create { file: file(name), data: Bytes::from_static(b"another program's") }).unwrap();
    }

    // First in a new directory, then in one that holds a log.
    for seed in [1, 2] {
        let mut world = ready(disk, seed);
        world.settle();
        for name in names {
            assert_eq!(world.disk.content(&file(name)), Some(&b"another program's"[..]), "{name}");
        }
        disk = world.disk;
    }
}

#[test]
fn entries_read_back_keep_no_more_memory_than_they_need() {
    let mut world = ready(Disk::default(), 1);
    for index in 1..=10 {
        write(&mut world, index, index, 1, 100);
    }

    // The payloads must be contiguous in memory, without other parts of their batches in between.
    let held_bytes = |entries: &[Entry]| {
        let starts = entries.iter().map(|entry| entry.payload.as_ptr() as usize);
        let ends = entries.iter().map(|entry| entry.payload.as_ptr() as usize + entry.payload.len());
        ends.max().unwrap() - starts.min().unwrap()
    };
    let payload_bytes = |entries: &[Entry]| entries.iter().map(|entry| entry.payload.len()).sum::<usize>();

    read(&mut world, 1, 10, usize::MAX);
    let read = read_result(&mut world).unwrap();
    assert_eq!((read.len(), held_bytes(&read)), (10, payload_bytes(&read)));

    let world = World::open(world.disk, 2).unwrap();
    let tail = &world.recovered.groups[0].tail;
    assert_eq!((tail.len(), held_bytes(tail)), (10, payload_bytes(tail)));
}

#[test]
fn a_tombstone_outlives_its_segment() {
    let (group, lineage) = (crate::types::GroupId(9), crate::types::Lineage([9; 32]));
    for crashes_first in [false, true] {
        let mut random = fastrand::Rng::with_seed(1);
        let mut world = ready(Disk::default(), 1);
        world.append(Record::Tombstone { group, lineage });
        world.settle_all();
        if crashes_first {
            world = world.recover_from(Crash::PowerCut, &mut random);
        }

        let mut last = 0;
        while world.disk.content(&file("segment-0000000001")).is_some() {
            write(&mut world, last + 1, last + 10, 1, 1500);
            last += 10;
            world.mark_snapshot(GROUP, last, b"small");
            world.settle_all();
            world.storage.compact(GROUP, last, &[]);
        }

        assert_eq!(world.recover_from(Crash::PowerCut, &mut random).storage.tombstone(group), Some(lineage));
    }
}

/// A running server repairs a directory with missing files, but cannot be restarted until it has done so.
#[test]
fn error_for_a_missing_file_does_not_advise_a_restart() {
    let world = long_log(1);
    for name in [FIRST, "segment-0000000002", "segment-0000000003", "manifest"] {
        let mut disk = world.disk.clone();
        disk.remove(&file(name));
        let error = World::open(disk, 2).err().expect("the directory is rejected");
        assert!(error.to_string().contains("If the server is still running, do not restart it"), "{error}");
        assert!(error.beyond_repair().is_some(), "{error}");
    }
}
