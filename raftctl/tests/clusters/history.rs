//! Tests for `raftctl log` and `raftctl recover --before`.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use raft_tests::wait::retry;

use crate::advice::advised;
use crate::cluster::{Cluster, RunResult, raftctl};

fn run(words: &str) -> RunResult {
    RunResult::of(&mut raftctl(words))
}

/// Returns the contents of the files in a directory.
fn contents(directory: &str) -> BTreeMap<String, Vec<u8>> {
    let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    files.map(|path| (path.display().to_string(), fs::read(path).unwrap())).collect()
}

impl Cluster {
    /// Commits a command through server 1, and returns its revision.
    pub(crate) fn commit(&self, command: &str) -> u64 {
        let session = self.node(1).group().session();
        retry(|| session.propose(command, Duration::from_secs(30))).revision
    }
}

#[test]
fn a_recovery_reports_what_it_replays_and_a_corrupt_snapshot_that_it_skips() {
    let mut cluster = Cluster::new();
    cluster.commit(&"in the snapshot ".repeat(1000));
    cluster.change(1, "snapshot");
    let replayed = cluster.commit("replayed");
    let mistake = cluster.commit("mistake");
    cluster.change(1, "snapshot");
    let directory = cluster.directory(1);
    let is_retired_snapshot = |path: &String| path.contains("/history-") && path.contains("-snapshot-");
    let (path, bytes) = retry(|| {
        let mut paths = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path().display().to_string());
        let path = paths.find(is_retired_snapshot).ok_or("the first snapshot has not been retired yet")?;
        Ok::<_, &str>((path.clone(), fs::read(path).unwrap()))
    });
    for id in 1..=3 {
        cluster.stop(id);
    }

    let recover = format!("recover {directory} --before {mistake}");
    run(&recover).says(1, &[&format!("replays the log from revision {replayed}")]);
    run(&format!("recover {directory} --before {replayed}")).says(1, &["does not need to replay any commands"]);

    // The header is verified while the history is read, and the rest only if the snapshot is chosen.
    let file = path.rsplit('/').next().unwrap();
    for offset in [0, bytes.len() - 1] {
        let copy = tempfile::tempdir().unwrap();
        for (path, content) in contents(&directory) {
            fs::write(copy.path().join(path.rsplit('/').next().unwrap()), content).unwrap();
        }
        let mut corrupt = bytes.clone();
        corrupt[offset] ^= 1;
        fs::write(copy.path().join(file), corrupt).unwrap();

        run(&format!("recover {} --before {mistake} --i-accept-that-data-may-be-lost", copy.path().display()))
            .says(0, &[&format!("{file} is corrupt")]);
    }
}

#[test]
fn a_mistake_is_found_and_undone_even_after_more_snapshots() {
    let mut cluster = Cluster::new();
    cluster.change(1, "snapshot");
    let kept = cluster.commit("keep this");
    let items = cluster.seen(1).items();
    let mistake = cluster.commit("delete\teverything");
    for _ in 0..2 {
        cluster.change(1, "snapshot");
        cluster.commit("later");
    }

    let directory = cluster.directory(1);
    let recover = format!("recover {directory} --before {mistake}");
    let confirmed = format!("{recover} --i-accept-that-data-may-be-lost");
    run(&confirmed).says(1, &["is in use"]);
    for id in 1..=3 {
        cluster.stop(id);
    }

    let original = contents(&directory);
    let listed = run(&format!("log {directory} --from {kept} --to {mistake}"));
    listed.says(0, &["keep this", r"delete\teverything", "starts at revision"]);
    assert!(!listed.text.contains("later"), "{}", listed.text);
    let last = run(&format!("log {directory} --json --to {mistake} --last 1")).json();
    assert_eq!((&last["revision"], &last["data"]), (&mistake.into(), &"delete\teverything".into()));
    assert_eq!(run(&format!("log {directory} --json --until 2001-01-01T00:00:00Z")).says(0, &[]).text, "");

    run(&recover).says(1, &["DISCARDS", r"delete\teverything", "later", "Nothing was changed"]);
    run(&format!("recover {directory} --before 5")).says(1, &["no command with revision 5", "starts at revision"]);
    let after = contents(&directory);
    let changed = Vec::from_iter(original.keys().chain(after.keys()).filter(|it| original.get(*it) != after.get(*it)));
    assert!(changed.is_empty(), "reading must not modify the directory: {changed:?}");
    run(&format!("{confirmed} --id 2")).says(1, &["belongs to server 1"]);

    let copy = format!("{directory}/original-1-{mistake}");
    run(&confirmed).says(0, &["is now the only member", &copy]);
    run(&confirmed).says(1, &["has already been recovered"]);
    run(&format!("log {copy}")).says(0, &["later"]);
    run(&confirmed.replace(&directory, &copy)).says(1, &["is the copy that an earlier recovery saved"]);
    cluster.start(1);
    cluster.seen(1).wait("the state before the mistake", |state| state.items == items);
    assert!(cluster.commit("new") > mistake + 1_000_000);

    cluster.refill(1, [4, 5]);
    let items = cluster.seen(1).items();
    cluster.seen(4).wait("the recovered state", |state| state.items == items);
}

#[test]
fn only_a_recovered_group_starts_on_the_saved_copy() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        cluster.start_group(id, 7);
    }
    cluster.change(1, "check-consistency --group 7");
    let (too_early, mistake) = (cluster.commit("kept"), cluster.commit("mistake"));
    cluster.seen(1).wait("the mistake", |state| state.items.last().is_some_and(|item| item == b"mistake"));
    for id in 1..=3 {
        cluster.stop(id);
    }

    let (directory, former) = (cluster.directory(1), cluster.path("former"));
    let recover = |revision| run(&format!("recover {directory} --before {revision} --i-accept-that-data-may-be-lost"));
    recover(too_early).says(0, &[]);
    fs::rename(&directory, &former).unwrap();
    fs::rename(former.join(format!("original-1-{too_early}")), &directory).unwrap();
    recover(mistake).says(0, &[]);

    cluster.start(1);
    cluster
        .seen(1)
        .wait("the state before the mistake", |state| state.items.last().is_some_and(|item| item == b"kept"));
    assert!(cluster.try_start_group(1, 7).is_err_and(|error| error.to_string().contains("is a copy")));
}

#[test]
fn a_command_that_stops_every_replica_is_removed() {
    let mut cluster = Cluster::new();
    let items = cluster.seen(1).items();
    cluster.node(1).group().session().propose("fail", Duration::from_secs(30)).unwrap_err();
    let status = cluster.until_says(1, "status", "told to fail");
    for id in 1..=3 {
        cluster.stop(id);
    }

    let directory = cluster.directory(1);
    let log = run(&(advised(&status, "log").replace("DIRECTORY", &directory) + " --json")).text;
    let poison: serde_json::Value = log.lines().find(|line| line.contains("\"fail\"")).unwrap().parse().unwrap();
    run(&format!("recover {directory} --before {} --i-accept-that-data-may-be-lost", poison["revision"])).says(0, &[]);
    cluster.start(1);
    cluster.commit("new");
    assert_eq!(cluster.seen(1).items(), [items, vec![b"new".to_vec()]].concat());
    cluster.refill(1, [4, 5]);
}

#[test]
fn status_does_not_advise_starting_a_rewound_group_on_the_old_servers() {
    let mut cluster = Cluster::new();
    let mistake = cluster.commit("mistake");
    for id in 1..=3 {
        cluster.stop(id);
    }
    run(&format!("recover {} --before {mistake} --i-accept-that-data-may-be-lost", cluster.directory(1))).says(0, &[]);
    cluster.start(1);
    cluster.start(2);
    cluster.change(2, "stop-group");

    let status = format!("status --address {},{}", cluster.address(1), cluster.address(2));
    let advice = cluster.until_says(1, &status, "Do not start group 1 from its directory");
    assert!(!advice.text.contains("usual arguments"), "{}", advice.text);
}
