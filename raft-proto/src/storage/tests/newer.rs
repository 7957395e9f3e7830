//! Tests for data that has a valid checksum but that this release cannot decode. It must never be treated as
//! corruption, because a named server would quarantine its files, and after a downgrade every server would do so.

use super::recovery::{ROWS, forge};
use super::rules::{FIRST, GROUP, batch_offsets, file, ready, write};
use super::world::World;
use crate::memory_disk::Disk;
use crate::storage::format::batch::ROW_BYTES;
use crate::storage::format::header::{FILE_HEADER_BYTES, u32_at, u64_at, with_file_header};
use crate::types::{EntryKind, FileName};

/// Creates a directory with five entries and a snapshot. Also returns the snapshot's file name.
fn directory() -> (Disk, FileName) {
    let mut world = ready(Disk::default(), 1);
    for index in 1..=5 {
        write(&mut world, index, index, 1, 100);
    }
    world.mark_snapshot(GROUP, 4, b"data");
    let snapshot =
        world.disk.names().into_iter().find(|name| name.0.starts_with("snapshot-")).expect("the snapshot is stored");
    (world.disk, snapshot)
}

#[track_caller]
fn assert_not_corruption(disk: Disk) {
    let error = World::open(disk, 2).map(drop).expect_err("the directory must be unreadable");
    assert!(!error.is_damage() && error.to_string().contains("newer release"), "{error}");
}

/// Adds a field to a file's header and sets its version.
fn extend_header(bytes: &mut Vec<u8>, version: u32) {
    let end = FILE_HEADER_BYTES + u64_at(bytes, 16) as usize;
    let body = [&bytes[FILE_HEADER_BYTES..end], &[1]].concat();
    let header = with_file_header(*bytes.first_chunk().expect("a header"), version, &body);
    bytes.splice(..end, header);
}

#[test]
fn new_manifest_or_snapshot_field_is_not_corruption() {
    let (disk, snapshot) = directory();
    for (name, version) in [(file("manifest"), 2), (file("manifest"), 3), (snapshot.clone(), 2), (snapshot, 3)] {
        let mut disk = disk.clone();
        disk.damage(&name, |bytes| {
            // Preserve a snapshot's length, because the log records it.
            let length = bytes.len();
            extend_header(bytes, version);
            bytes.truncate(if name == file("manifest") { usize::MAX } else { length });
        });
        assert_not_corruption(disk);
    }
}

#[test]
fn new_snapshot_section_is_not_corruption() {
    let (mut disk, snapshot) = directory();
    let mut at = 0;
    disk.damage(&snapshot, |bytes| {
        at = FILE_HEADER_BYTES + u64_at(bytes, 16) as usize;
        bytes[at] = 99;
    });
    assert!(World::open(disk.clone(), 2).is_err_and(|error| error.is_damage()), "its checksum is wrong");

    disk.damage(&snapshot, |bytes| {
        let data = &bytes[at + 12..][..u32_at(bytes, at + 4) as usize];
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[at..at + 8]), data);
        bytes[at + 8..at + 12].copy_from_slice(&crc.to_le_bytes());
    });
    assert_not_corruption(disk);
}

#[test]
fn new_record_checkpoint_or_configuration_is_not_corruption() {
    let (disk, _) = directory();
    let offsets = batch_offsets(&disk, &file(FIRST));
    let (checkpoint, incarnation, entry) = (offsets[0], offsets[1], offsets[6]);

    // Skip the two integers in the frame header.
    let first_frame = |batch: &[u8]| ROWS + ROW_BYTES * u32_at(batch, 16) as usize + 8;
    for at in [checkpoint, incarnation] {
        let mut disk = disk.clone();
        forge(&mut disk, &file(FIRST), at, |batch| batch[first_frame(batch)] = 99);
        assert_not_corruption(disk);
    }

    let mut disk = disk;
    forge(&mut disk, &file(FIRST), entry, |batch| batch[ROWS] = EntryKind::Configuration as u8);
    assert_not_corruption(disk);
}
