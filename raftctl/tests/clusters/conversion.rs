//! Converts a data directory of 1.0.0-rc.1 that is damaged, in use or already converted, and crashes while doing so.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use tempfile::TempDir;

use crate::cluster::{RunResult, raftctl};
use crate::faults::with_faults;

const SEGMENT: &str = "segment-0000000001";

type Contents = BTreeMap<OsString, Vec<u8>>;

/// Returns the files in a directory, except for the lock file.
fn contents(directory: &Path) -> Contents {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let files = entries.filter(|entry| entry.file_name() != "LOCK" && entry.path().is_file());
    files.map(|file| (file.file_name(), fs::read(file.path()).unwrap())).collect()
}

/// A copy of the fixture.
struct OldDirectory {
    directory: TempDir,
    files: Contents,
}

impl OldDirectory {
    fn new() -> Self {
        Self::with(|_| ())
    }

    fn with(change_segment: impl FnOnce(&mut [u8])) -> Self {
        let mut files = contents(Path::new(&raft_tests::in_tree("tests/releases/1.0.0-rc.1/data")));
        change_segment(files.get_mut(&OsString::from(SEGMENT)).unwrap());
        let old = Self { directory: tempfile::tempdir().unwrap(), files };
        old.write_files();
        old
    }

    fn write_files(&self) {
        for (name, bytes) in &self.files {
            fs::write(self.path().join(name), bytes).unwrap();
        }
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn original(&self) -> PathBuf {
        self.path().join("original-1.0.0-rc.1")
    }

    fn run(&self, verb: &str) -> RunResult {
        RunResult::of(raftctl(verb).arg(self.path()))
    }

    #[track_caller]
    fn assert_converted(&self) {
        self.run("verify").says(0, &["is intact"]);
        self.run("log").says(0, &["in the snapshot", "in the log"]);
        assert!(contents(&self.original()) == self.files);
    }
}

fn position_of(text: &str, segment: &[u8]) -> usize {
    segment.windows(text.len()).position(|window| window == text.as_bytes()).unwrap()
}

/// Returns the two blocks of the batch that holds the last command.
fn last_command_batch(segment: &mut [u8]) -> &mut [u8] {
    let start = position_of("in the log", segment) / 4096 * 4096;
    &mut segment[start..][..8192]
}

#[test]
fn a_conversion_keeps_the_original_and_the_applications_files() {
    let old = OldDirectory::new();
    fs::write(old.path().join("shop.db"), "orders").unwrap();
    old.run("verify").says(1, &["raftctl convert"]);

    old.run("convert").says(0, &["Converted", "original-1.0.0-rc.1"]);
    old.assert_converted();
    assert_eq!(fs::read(old.path().join("shop.db")).unwrap(), b"orders");

    let converted = contents(old.path());
    old.run("convert").says(0, &["does not need to be converted"]);
    assert!(contents(old.path()) == converted);
}

#[test]
fn a_conversion_that_crashes_at_any_point_can_be_repeated() {
    with_faults(|| {
        let (mut unchanged, mut half_done) = (0, 0);
        for syncs in 0.. {
            let old = OldDirectory::new();
            let mut convert = raftctl("convert");
            convert.arg(old.path()).env("LD_PRELOAD", std::env::var_os("LD_PRELOAD").unwrap());
            if RunResult::of(convert.env("RAFT_TEST_SYNCS", syncs.to_string())).code == 0 {
                break;
            }

            if old.files.iter().all(|(name, bytes)| fs::read(old.path().join(name)).is_ok_and(|it| it == *bytes)) {
                unchanged += 1;
            } else if old.run("verify").code != 0 {
                old.run("verify").says(1, &["raftctl convert"]);
                half_done += 1;
            }
            old.run("convert").says(0, &[]);
            old.assert_converted();
        }
        assert!(unchanged > 0 && half_done > 0, "{unchanged} and {half_done}");
    });
}

#[test]
fn a_corrupt_entry_stays_corrupt_so_that_another_member_can_repair_it() {
    let old = OldDirectory::with(|segment| segment[position_of("in the log", segment)] ^= 1);
    old.run("convert").says(0, &["Converted"]);
    old.run("verify").says(1, &["corrupt entries"]);
}

#[test]
fn a_batch_with_a_lost_header_is_converted_from_its_copy() {
    let old = OldDirectory::with(|segment| last_command_batch(segment)[..16].fill(0));
    old.run("convert").says(0, &["Converted"]);
    old.assert_converted();
}

#[test]
fn a_directory_that_is_corrupt_beyond_repair_is_left_unchanged() {
    let old = OldDirectory::with(|segment| last_command_batch(segment).fill(0));
    old.run("convert").says(1, &[SEGMENT]);
    assert!(contents(old.path()) == old.files);
    assert!(fs::read_dir(old.path()).unwrap().all(|entry| entry.unwrap().path().is_file()));
}

#[test]
fn the_directory_of_a_running_server_is_not_converted() {
    let old = OldDirectory::new();
    let lock = File::create(old.path().join("LOCK")).unwrap();
    flock(&lock, FlockOperation::LockExclusive).unwrap();

    old.run("convert").says(1, &["in use"]);
    assert!(contents(old.path()) == old.files);
}

#[test]
fn a_second_conversion_does_not_overwrite_the_first_original() {
    let old = OldDirectory::new();
    old.run("convert").says(0, &["Converted"]);
    old.write_files();

    old.run("convert").says(1, &["left from an earlier conversion"]);
    assert!(contents(&old.original()) == old.files);
}
