//! Opens the smallest data of the first two releases through the Rust API. `tests/compatibility` has the complete
//! fixtures.
//!
//! `tests/releases/RELEASE` contains a data directory and a backup with the same commands.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use raft_engine::backup::{BackupError, InvalidBackup, RestoreOptions, restore, verify};
use raft_engine::{Server, offline};

use crate::Cluster;

const RC_1: &str = "1.0.0-rc.1";
const RC_2: &str = "1.0.0-rc.2";

fn fixture(release: &str, name: &str) -> PathBuf {
    Path::new(&raft_tests::in_tree("tests/releases")).join(release).join(name)
}

/// Returns a stopped server that has the data directory of a release.
fn with_directory_of(release: &str) -> Cluster {
    let cluster = Cluster::stopped(1, &[]);
    fs::create_dir_all(&cluster.nodes[0].directory).unwrap();
    for file in fs::read_dir(fixture(release, "data")).unwrap().map(Result::unwrap) {
        fs::write(cluster.nodes[0].directory.join(file.file_name()), fs::read(file.path()).unwrap()).unwrap();
    }
    cluster
}

fn assert_continues(mut cluster: Cluster) {
    cluster.restart(0);
    cluster.propose("new");
    cluster.agree_on(&["in the snapshot", "in the log", "new"].map(String::from));
}

#[test]
fn a_directory_of_rc_2_opens_without_a_conversion() {
    let cluster = with_directory_of(RC_2);
    assert_eq!(offline::convert(&cluster.nodes[0].directory), Ok(false));
    assert_continues(cluster);
}

#[test]
fn a_directory_of_rc_1_opens_after_the_conversion_that_the_error_names() {
    let cluster = with_directory_of(RC_1);
    let error = Server::open(cluster.config(0)).map(drop).unwrap_err().to_string();
    assert!(error.contains("written by libraft 1.0.0-rc.1") && error.contains("raftctl convert"), "{error}");

    assert_eq!(offline::convert(&cluster.nodes[0].directory), Ok(true));
    assert_continues(cluster);
}

#[test]
fn the_backups_of_both_releases_are_restored() {
    for release in [RC_1, RC_2] {
        let (cluster, mut options) = (Cluster::stopped(1, &[]), RestoreOptions::default());
        options.id = Some(1);
        let mut backup = File::open(fixture(release, "backup")).unwrap();
        restore(&mut backup, &cluster.nodes[0].directory, &options, &mut |_| ()).unwrap();
        assert_continues(cluster);
    }
}

#[test]
fn any_change_to_a_backup_of_rc_1_is_detected() {
    let backup = fs::read(fixture(RC_1, "backup")).unwrap();
    let check = |bytes: &[u8]| verify(&mut &bytes[..], &mut |_| ());
    assert_eq!(check(&backup).unwrap().release, RC_1);

    for at in 0..backup.len() {
        assert!(matches!(check(&backup[..at]), Err(BackupError::Invalid(InvalidBackup::Cut(_)))), "cut at {at}");
        let mut changed = backup.clone();
        changed[at] ^= 1;
        assert!(check(&changed).is_err(), "changed at {at}");
    }
    assert!(check(&backup.repeat(2)).is_err());
}
