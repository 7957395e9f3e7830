//! Tests with stalled disks, wrong clocks and crashes. Each test reruns itself in a process that preloads `faults.c`.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use raft_tests::wait::{retry, until};

use crate::advice::all_advised;
use crate::cluster::{Cluster, RunResult, raftctl};

/// Runs the test in a process whose disks can stall and whose clock can jump.
pub(crate) fn with_faults(test: impl FnOnce()) {
    const INSIDE: &str = "RAFT_TEST_HAS_FAULTS";
    if std::env::var_os(INSIDE).is_some() {
        return test();
    }

    let temp_dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (source, library) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clusters/faults.c"), temp_dir.path().join("faults.so"));
    let compiler = std::env::var("CC").unwrap_or("cc".into());
    RunResult::of(Command::new(compiler).args(["-shared", "-fPIC", source, "-o"]).arg(&library)).says(0, &[]);

    // The test runner names a thread after its test.
    let name = std::thread::current().name().unwrap().to_owned();
    let mut inside = Command::new(std::env::current_exe().unwrap());
    inside.current_dir(&temp_dir);
    RunResult::of(inside.args(["--exact", &name]).env(INSIDE, "1").env("LD_PRELOAD", library)).says(0, &["1 passed"]);
}

/// Stalls a server's disk until dropped.
struct Stall(PathBuf);

impl Stall {
    fn of(cluster: &Cluster, id: u64) -> Self {
        let file = cluster.path(&format!("disk-{id}/stall"));
        fs::write(&file, "").unwrap();
        Self(file)
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        fs::remove_file(&self.0).unwrap();
    }
}

/// Restarts server 3 with a disk stall timeout of one hour.
fn restart_with_long_timeout(cluster: &mut Cluster) {
    let mut config = cluster.config(3);
    config.set("disk_stall_timeout_ms", "3600000").unwrap();
    cluster.start_with(config);
}

#[test]
fn stalled_disk_is_reported_until_it_responds() {
    with_faults(|| {
        let cluster = Cluster::new();
        cluster.make_leader(3);
        let stall = Stall::of(&cluster, 3);
        cluster.propose(1, 1);

        let remedy = format!("Check the disk that holds {}", cluster.directory(3));
        let says = ["the disk of server 3 is stalled", "has made no progress", &remedy];
        cluster.until_problems(1, &[("disk-stalled", Some(3))]).says(1, &says);
        cluster.ask(3, "health --local").says(1, &says);

        drop(stall);
        cluster.until_healthy(3);
    });
}

#[test]
fn a_majority_of_stalled_disks_makes_a_group_unavailable() {
    with_faults(|| {
        let cluster = Cluster::new();
        cluster.make_leader(1);
        let (second, third) = (Stall::of(&cluster, 2), Stall::of(&cluster, 3));
        cluster.propose_expecting_failure(1);

        let status =
            cluster.until_problems(1, &[("no-disks", None), ("disk-stalled", Some(2)), ("disk-stalled", Some(3))]);
        status.says(3, &["too few of its voters can write to their disks"]);
        assert!(!status.text.contains("recover"), "{}", status.text);

        drop(second);
        cluster.until_problems(1, &[("disk-stalled", Some(3))]).says(1, &["is degraded"]);
        drop(third);
        cluster.until_healthy(1);
    });
}

#[test]
fn disk_that_hangs_during_startup_is_reported() {
    with_faults(|| {
        let mut cluster = Cluster::without(&[3]);
        let stall = Stall::of(&cluster, 3);
        restart_with_long_timeout(&mut cluster);
        let says = ["server 3 has not recovered its log yet", &cluster.directory(3)];
        cluster.until_problems(1, &[("log-not-recovered", Some(3))]).says(1, &says);

        // Server 3 still has its data, so recovery must not be suggested.
        cluster.stop(2);
        let status =
            cluster.until_problems(1, &[("no-quorum", None), ("server-down", Some(2)), ("log-not-recovered", Some(3))]);
        assert!(!status.text.contains("raftctl recover"), "{}", status.text);
        drop(stall);
        cluster.until_problems(3, &[("server-down", Some(2))]);
    });
}

#[test]
fn server_missing_a_few_old_entries_is_reported_as_behind() {
    with_faults(|| {
        let mut cluster = Cluster::without(&[3]);
        restart_with_long_timeout(&mut cluster);
        cluster.until_healthy(3);
        cluster.make_leader(1);

        let stall = Stall::of(&cluster, 3);
        for _ in 0..3 {
            cluster.propose(1, 1);
        }
        cluster.until_problems(2, &[("behind", Some(3))]).says(1, &["server 3 is behind", "its disk and network"]);
        drop(stall);
        cluster.until_healthy(2);
    });
}

#[test]
fn adding_a_server_that_cannot_catch_up_is_canceled() {
    with_faults(|| {
        let mut cluster = Cluster::new();
        cluster.join(4, 1);
        until("server 4 to open its log", || cluster.node(4).server().status().engine.log_recovered);
        let stall = Stall::of(&cluster, 4);

        // A leader change also aborts the membership change, in which case it is started again.
        let mut add = cluster.command(1, &format!("add 4 {}", cluster.address(4)));
        retry(|| {
            let (mut adding, mut is_canceled) = (add.stderr(Stdio::null()).spawn().unwrap(), false);
            until("the change to end", || {
                let advice = all_advised(&cluster.ask(1, "status"), "cancel");
                is_canceled |= advice.iter().any(|cancel| cluster.ask(1, cancel).code == 0);
                adding.try_wait().unwrap().is_some()
            });
            if is_canceled { Ok(()) } else { Err("the change ended before it was canceled") }
        });

        drop(stall);
        cluster.stop(4);
        cluster.until_healthy(1);
    });
}

#[test]
fn a_wall_time_that_is_ahead_is_reset() {
    with_faults(|| {
        fs::write("tomorrow", "").unwrap();
        let cluster = Cluster::new();
        fs::remove_file("tomorrow").unwrap();

        let status = retry(|| {
            cluster.propose(1, 1);
            let status = cluster.ask(1, "status");
            if status.text.contains("ahead of the voters' clocks") { Ok(status) } else { Err(status.text) }
        });
        cluster.follow(1, &status, "reset-time");
        cluster.until_healthy(1);
    });
}

/// Commits a command, stops all servers, and returns the command's revision.
fn commit_and_stop(cluster: &mut Cluster, command: &str) -> u64 {
    let revision = cluster.commit(command);
    for id in 1..=3 {
        cluster.stop(id);
    }
    revision
}

/// Returns the command that recovers server 1 to just before a revision.
fn recover_before(cluster: &Cluster, revision: u64) -> Command {
    raftctl(&format!("recover {} --before {revision} --i-accept-that-data-may-be-lost", cluster.directory(1)))
}

/// Runs a command that crashes after this many writes to the log.
fn crash_after(writes: u32, mut command: Command) {
    command.env("LD_PRELOAD", std::env::var_os("LD_PRELOAD").unwrap());
    RunResult::of(command.env("RAFT_TEST_LOG_WRITES", writes.to_string())).says(9, &[]);
}

#[test]
fn a_directory_with_an_interrupted_recovery_is_not_reported_as_intact() {
    with_faults(|| {
        let mut cluster = Cluster::new();
        let mistake = commit_and_stop(&mut cluster, "mistake");

        let directory = cluster.directory(1);
        let run = |verb: &str| RunResult::of(&mut raftctl(&format!("{verb} {directory}")));
        let verified = (0..).find_map(|writes| {
            crash_after(writes, recover_before(&cluster, mistake));
            Some(run("verify")).filter(|verified| verified.code != 0)
        });

        // A saved copy may be left from another recovery, so its revision must not be part of the suggested command.
        for result in [verified.unwrap(), run(&format!("inspect {}", cluster.directory(2)))] {
            result.says(1, &["was interrupted", "--group 1 --before REVISION", &mistake.to_string()]);
            for wrong in ["is intact", "(recovered)", "--last"] {
                assert!(!result.text.contains(wrong), "{}", result.text);
            }
        }
        run("log").says(0, &["mistake"]);
        RunResult::of(&mut recover_before(&cluster, mistake)).says(0, &[]);
        run("verify").says(0, &["is intact"]);
    });
}

#[test]
fn a_recovery_does_not_rely_on_the_outdated_copy_of_an_abandoned_attempt() {
    with_faults(|| {
        let mut cluster = Cluster::new();
        let mistake = commit_and_stop(&mut cluster, "mistake");
        crash_after(0, recover_before(&cluster, mistake));
        for id in 1..=3 {
            cluster.start(id);
        }
        commit_and_stop(&mut cluster, "acknowledged later");

        let copy = format!("{}/original-1-{mistake}", cluster.directory(1));
        RunResult::of(&mut recover_before(&cluster, mistake)).says(1, &[&copy, "earlier attempt", "move it elsewhere"]);
        fs::remove_dir_all(&copy).unwrap();
        RunResult::of(&mut recover_before(&cluster, mistake)).says(0, &[&copy]);
        RunResult::of(&mut raftctl(&format!("log {copy}"))).says(0, &["acknowledged later"]);
    });
}

#[test]
fn an_abandoned_attempt_is_not_mistaken_for_a_completed_recovery() {
    with_faults(|| {
        let mut cluster = Cluster::new();
        let earlier = cluster.commit("earlier");
        let mistake = commit_and_stop(&mut cluster, "mistake");
        crash_after(0, recover_before(&cluster, mistake));

        RunResult::of(&mut recover_before(&cluster, earlier)).says(0, &[]);
        RunResult::of(&mut recover_before(&cluster, earlier)).says(1, &["has already been recovered"]);
        RunResult::of(&mut recover_before(&cluster, mistake)).says(1, &["no command with revision"]);
    });
}
