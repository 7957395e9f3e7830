//! Snapshots that are files of the host.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use raft_engine::{
    ApplyBatch, ApplyBudget, ApplyFailure, Config, Dispatch, Group, MemberSpec, Server, ServerId, SnapshotFile,
    SnapshotReader, SnapshotSource, SnapshotStep, StateMachine,
};

use crate::{BOUND, GROUP, bootstrap, until};

/// Its snapshot is a fixed list of files. It restores by moving the folder to `restored`, if there is such a place.
#[derive(Clone)]
struct Keeper {
    files: Vec<SnapshotFile>,
    restored: Option<(PathBuf, Sender<()>)>,
}

impl StateMachine for Keeper {
    fn apply(&mut self, _: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(self.clone()))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let Some((target, done)) = &self.restored else { return Ok(()) };
        fs::rename(snapshot.folder().unwrap().expect("files"), target).unwrap();
        assert_eq!(std::io::read_to_string(snapshot).unwrap(), "bytes");
        done.send(()).map_err(|error| error.to_string())
    }
}

impl SnapshotSource for Keeper {
    fn write(&mut self, buffer: &mut [u8]) -> Result<SnapshotStep, String> {
        buffer[..5].copy_from_slice(b"bytes");
        Ok(SnapshotStep::new(5, true))
    }

    fn files(&mut self) -> Result<Vec<SnapshotFile>, String> {
        Ok(self.files.clone())
    }
}

/// Opens the server in `root`, and closes it after `act`.
fn with_group<R>(root: &Path, dispatch: Dispatch, keeper: Keeper, act: impl FnOnce(&Group) -> R) -> R {
    let mut config = Config::new("test", 1, root.join("data"), "127.0.0.1:0");
    config.dispatch = dispatch;
    config.set("segment_bytes", "1048576").unwrap();
    let server = Server::open(config).unwrap();
    let how = bootstrap(vec![MemberSpec::new(ServerId(1), "127.0.0.1:1")]);
    let group = server.start_group(GROUP, Box::new(keeper), how).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| while server.dispatch(ApplyBudget::ALL, Duration::from_millis(10)).is_ok() {});
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| act(&group)));
        server.close().unwrap();
        result.unwrap()
    })
}

fn take_snapshot(root: &Path, dispatch: Dispatch, files: &[(&str, &str)]) -> Result<(), String> {
    let files = files.iter().map(|(name, path)| SnapshotFile::new(name, root.join(path)).unwrap()).collect();
    with_group(root, dispatch, Keeper { files, restored: None }, |group| {
        group.propose(b"a", BOUND).unwrap();
        group.snapshot(BOUND).map(drop).map_err(|error| error.to_string())
    })
}

#[test]
fn restore_gets_its_own_copies_of_files_and_folders() {
    for dispatch in [Dispatch::Threaded, Dispatch::Host] {
        let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let root = root.path();
        let long: Vec<u8> = (0..300_001_u32).map(|at| (at % 251) as u8).collect();
        let files = [("tree/a/long", &long[..]), ("tree/a.empty", b""), ("tree/block", &long[..4096]), ("one", b"1")];
        fs::create_dir_all(root.join("own/tree/a")).unwrap();
        files.iter().for_each(|(name, content)| fs::write(root.join("own").join(name), content).unwrap());
        take_snapshot(root, dispatch, &[("tree", "own/tree"), ("one", "own/one")]).unwrap();
        fs::write(root.join("own/one"), "changed after the release").unwrap();
        for target in ["first", "second"].map(|name| root.join(name)) {
            // As a crash in a restore leaves it.
            fs::create_dir_all(root.join("data/restoring-1/half")).unwrap();
            let (done, is_done) = channel();
            let keeper = Keeper { files: Vec::new(), restored: Some((target.clone(), done)) };
            with_group(root, dispatch, keeper, |_| is_done.recv_timeout(BOUND).unwrap());
            assert!(!target.join("half").exists());
            for (name, content) in files {
                assert!(fs::read(target.join(name)).unwrap() == content, "{name}");
                fs::write(target.join(name), "changed in place").unwrap();
            }
        }
    }
}

#[test]
fn a_snapshot_with_unusable_files_is_given_up() {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    fs::write(root.path().join("file"), "1").unwrap();
    for (files, reason) in [
        (&[("a", "missing")][..], "missing: No such file"),
        (&[("a", "/dev/null")], "neither a regular file nor a folder"),
        (&[("a", "file"), ("a", "file")], "comes twice"),
        (&[("a", "file"), ("a/b", "file")], "of a file and of a folder"),
    ] {
        let error = take_snapshot(root.path(), Dispatch::Threaded, files).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_restore_that_ignores_the_files_stops_the_group() {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    fs::write(root.path().join("file"), "").unwrap();
    take_snapshot(root.path(), Dispatch::Threaded, &[("a", "file")]).unwrap();
    with_group(root.path(), Dispatch::Threaded, Keeper { files: Vec::new(), restored: None }, |group| {
        until("the group stops", || {
            group.status().and_then(|it| it.stopped).is_some_and(|reason| reason.contains("has files"))
        });
    });
}
