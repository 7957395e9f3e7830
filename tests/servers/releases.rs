//! Checks compatibility with data written by earlier releases.
//!
//! For each release, `tests/releases/RELEASE` contains a data directory and a backup with the same commands. With
//! `RAFT_WRITE_RELEASE=1`, the test first regenerates these fixtures for the current release.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::Path;

use raft_engine::Server;
use raft_engine::backup::{BackupError, InvalidBackup, RestoreOptions, restore};

use crate::{BOUND, Cluster};

const ITEMS: [&str; 2] = ["in the snapshot", "in the log"];

/// The only release that predates the stable formats.
const OBSOLETE: &str = "1.0.0-rc.1";

/// Copies a data directory, skipping spare segments and the lock file, which contain no data.
fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    let files = fs::read_dir(from).unwrap().map(Result::unwrap);
    for file in
        files.filter(|file| !["spare-", "LOCK"].iter().any(|name| file.file_name().to_string_lossy().starts_with(name)))
    {
        fs::write(to.join(file.file_name()), fs::read(file.path()).unwrap()).unwrap();
    }
}

/// Returns the contents of the files in a data directory, except for the lock file.
fn contents(directory: &Path) -> BTreeMap<OsString, Vec<u8>> {
    let files = fs::read_dir(directory).unwrap().map(Result::unwrap).filter(|file| file.file_name() != "LOCK");
    files.map(|file| (file.file_name(), fs::read(file.path()).unwrap())).collect()
}

fn write_release(directory: &Path) {
    let _ = fs::remove_dir_all(directory);
    let mut cluster = Cluster::stopped(1, &[]);
    let mode = cluster.bootstrap();
    cluster.open(0).start(mode);
    cluster.propose(ITEMS[0]);
    cluster.leader().group().snapshot(BOUND).unwrap();
    cluster.propose(ITEMS[1]);
    cluster.nodes[0].stop();
    copy_files(&cluster.nodes[0].directory, &directory.join("data"));
    cluster.restart(0).group().backup(&directory.join("backup"), BOUND).unwrap();
}

#[test]
fn the_directories_and_backups_of_all_supported_releases_open() {
    let releases = raft_tests::in_tree("tests/releases");
    let own = Path::new(&releases).join(env!("CARGO_PKG_VERSION"));
    if std::env::var_os("RAFT_WRITE_RELEASE").is_some() {
        write_release(&own);
    }
    assert!(own.exists(), "this release has no fixtures: run this test with RAFT_WRITE_RELEASE=1");

    let all = fs::read_dir(releases).unwrap().map(|entry| entry.unwrap().path());
    for release in all.filter(|release| !release.ends_with(OBSOLETE)) {
        let [opened, restored] = [(); 2].map(|()| Cluster::stopped(1, &[]));
        copy_files(&release.join("data"), &opened.nodes[0].directory);
        let (mut backup, mut options) = (File::open(release.join("backup")).unwrap(), RestoreOptions::default());
        options.id = Some(1);
        restore(&mut backup, &restored.nodes[0].directory, &options, &mut |_| ()).unwrap();

        for mut cluster in [opened, restored] {
            cluster.restart(0);
            cluster.propose("new");
            cluster.agree_on(&[ITEMS[0], ITEMS[1], "new"].map(String::from));
        }
    }
}

#[test]
fn a_directory_of_rc_1_is_rejected_and_left_untouched() {
    let original = Path::new(&raft_tests::in_tree("tests/releases")).join(OBSOLETE).join("data");
    let cluster = Cluster::stopped(1, &[]);
    copy_files(&original, &cluster.nodes[0].directory);

    let error = Server::open(cluster.config(0)).map(drop).unwrap_err().to_string();
    assert!(error.contains("written by libraft 1.0.0-rc.1") && error.contains("Nothing was changed"), "{error}");
    assert!(contents(&cluster.nodes[0].directory) == contents(&original));
}

#[test]
fn a_backup_of_rc_1_is_rejected_with_the_name_of_its_release() {
    let backup = Path::new(&raft_tests::in_tree("tests/releases")).join(OBSOLETE).join("backup");
    let cluster = Cluster::stopped(1, &[]);
    let target = cluster.path("restored");

    let error =
        restore(&mut File::open(backup).unwrap(), &target, &RestoreOptions::default(), &mut |_| ()).unwrap_err();
    assert!(
        matches!(&error, BackupError::Invalid(InvalidBackup::Unsupported { release }) if release == OBSOLETE),
        "{error}"
    );
    assert!(!target.exists());
}
