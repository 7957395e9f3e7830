//! Breaks clusters and checks that `raftctl` reports the cause and that its suggested remedy works.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use raft_engine::Config;
use raft_tests::wait::{BOUND, retry};
use serde_json::Value;

use crate::advice::advised;
use crate::cluster::{Cluster, PRIVATE, RunResult, raftctl};
use crate::company::Company;

const ACCEPT: &str = "--i-accept-that-data-may-be-lost";

fn offline(words: &str) -> RunResult {
    RunResult::of(&mut raftctl(words))
}

/// Replaces server 3 by following the advice in the status output.
fn replace(cluster: &mut Cluster, status: &RunResult) {
    assert!(status.text.contains("start a new server with ID 4"), "{}", status.text);
    cluster.follow_add(1, status, 4);
    cluster.until_healthy(4);
}

#[test]
fn a_dead_server_is_started_or_replaced() {
    let mut cluster = Cluster::without(&[3]);
    let status = cluster.until_problems(1, &[("server-down", Some(3))]);
    status.says(1, &["is degraded", &format!("server 3 at {} is not running", cluster.address(3)), "Start server 3"]);
    cluster.ask_until(1, "health --local", |ran| ran.code == 0);
    cluster.ask(3, "health --local").says(3, &["is not running"]);
    // Specify the dead server first as the only address, then as one of several.
    cluster.ask(3, "status").says(3, &["no server responded", "Add the addresses of other members"]);
    cluster.ask(1, &format!("members --address {},{}", cluster.address(3), cluster.address(2))).says(0, &["voter"]);
    replace(&mut cluster, &status);
}

/// Runs the test on a cluster in which server 3 has a disk of 32 MiB.
fn with_small_disk(test: impl FnOnce(&mut Cluster)) {
    const INSIDE: &str = "RAFT_TEST_MAY_MOUNT";
    if std::env::var_os(INSIDE).is_none() {
        // An unprivileged user can mount a small file system in private namespaces, so rerun the test inside them.
        let unshare = || Command::new("unshare");
        let probe = unshare().args(["-Urm", "mount", "-t", "tmpfs", "tmpfs", "/tmp"]).output();
        if !probe.is_ok_and(|output| output.status.success()) {
            // Write directly, because the test runner captures the output of the print macros.
            let line = b"\nnot run: raftctl with a full disk, because `unshare -Urm` cannot mount one\n";
            return std::io::stderr().write_all(line).unwrap();
        }

        // The test runner names a thread after its test.
        let name = std::thread::current().name().unwrap().to_owned();
        let mut inside = unshare();
        inside.arg("-Urm").arg(std::env::current_exe().unwrap()).args(["--exact", &name]).env(INSIDE, "1");
        RunResult::of(&mut inside).says(0, &["1 passed"]);
        return;
    }

    let cluster = Cluster::stopped();
    let disk = cluster.path("disk-3");
    RunResult::of(Command::new("mount").args(["-t", "tmpfs", "-o", "size=32m", "tmpfs"]).arg(&disk)).says(0, &[]);
    let mut cluster = cluster.started();
    test(&mut cluster);
    cluster.stop(3);
    RunResult::of(Command::new("umount").arg("--lazy").arg(&disk)).says(0, &[]);
}

#[test]
fn a_read_only_directory_can_be_inspected() {
    with_small_disk(|cluster| {
        cluster.stop(3);
        let remount = |mode| RunResult::of(Command::new("mount").args(["-o", mode]).arg(cluster.path("disk-3")));
        let directory = cluster.directory(3);
        for has_lock_file in [true, false] {
            if !has_lock_file {
                fs::remove_file(format!("{directory}/LOCK")).unwrap();
            }
            remount("remount,bind,ro").says(0, &[]);
            offline(&format!("inspect {directory}")).says(0, &["raftctl recover"]);
            offline(&format!("verify {directory}")).says(0, &["is intact"]);
            remount("remount,bind,rw").says(0, &[]);
        }
        cluster.start(3);
    });
}

#[test]
fn full_disk_is_reported_until_space_is_freed() {
    with_small_disk(|cluster| {
        let ballast = cluster.path("disk-3/ballast");
        fs::write(&ballast, vec![1; 32 << 20]).unwrap_err();
        for _ in 0..16 {
            cluster.propose(1, 256 << 10);
        }
        let remedy = format!("Free up space on the disk that holds {}", cluster.directory(3));
        let says = ["the disk of server 3 is full", "No space left", &remedy];
        cluster.until_problems(1, &[("disk-full", Some(3))]).says(1, &says);
        cluster.ask(3, "health --local").says(1, &says);

        // A server that starts on a full disk does not talk to its peers, but still responds to operators.
        cluster.stop(3);
        fs::write(cluster.path("disk-3/more"), vec![1; 32 << 20]).unwrap_err();
        cluster.start(3);
        cluster.until_problems(1, &[("disk-full", Some(3))]).says(1, &says);

        fs::remove_file(ballast).unwrap();
        cluster.until_healthy(1);
    });
}

#[test]
fn a_point_in_time_recovery_does_not_begin_without_the_space_to_finish() {
    with_small_disk(|cluster| {
        for _ in 0..8 {
            cluster.propose(1, 256 << 10);
        }
        let mistake = cluster.commit("mistake");
        cluster.seen(3).wait("the mistake", |state| state.items.last().is_some_and(|item| item == b"mistake"));
        for id in 1..=3 {
            cluster.stop(id);
        }

        // Free more and more space. At some point it is enough for the copy, but not for the entries that are kept.
        let (directory, ballast) = (cluster.directory(3), cluster.path("disk-3/ballast"));
        fs::write(&ballast, vec![1; 32 << 20]).unwrap_err();
        let ballast = fs::File::options().write(true).open(ballast).unwrap();
        loop {
            ballast.set_len(ballast.metadata().unwrap().len() - (1 << 20)).unwrap();
            let recovery = offline(&format!("recover {directory} --before {mistake} {ACCEPT}"));
            offline(&format!("verify {directory}")).says(0, &["is intact"]);
            if recovery.code == 0 {
                break;
            }
            recovery.says(1, &["MiB of free disk space", "Nothing was changed"]);
        }
        cluster.start(3);
    });
}

#[test]
fn a_lost_quorum_comes_back_or_is_recovered() {
    let mut cluster = Cluster::new();
    let lost = [("no-quorum", None), ("server-down", Some(1)), ("server-down", Some(2))];
    for id in [1, 2] {
        cluster.stop(id);
    }
    let says = ["has lost its quorum", "needs 2 of its 3 voters", "at least 1 of these", "server 1, server 2"];
    cluster.until_problems(3, &lost).says(3, &says).says(3, &["with ID 4", "with ID 5"]);
    cluster.start(2);
    cluster.until_problems(3, &[("server-down", Some(1))]);

    cluster.stop(2);
    let inspect = advised(&cluster.until_problems(3, &lost), "inspect");
    offline(&inspect).says(1, &["has", "open, so no other process can use it"]);
    cluster.stop(3);
    let recover = advised(offline(&inspect).says(0, &["1, 2, 3"]), "recover");
    let before = offline(&format!("{inspect} --json")).json();
    offline(&recover).says(1, &["is LOST", "Nothing was changed"]);
    offline(&format!("{recover}0 {ACCEPT}"))
        .says(1, &[before["directories"][0]["groups"][0]["last"].as_str().unwrap()]);
    offline(&format!("{recover}-1 {ACCEPT}")).says(2, &["TERM:INDEX"]);
    assert_eq!(offline(&format!("{inspect} --json")).json(), before);

    let recovered = offline(&format!("{recover} {ACCEPT}"));
    recovered.says(0, &["Server 3 is now the only member", "IDs starting at 4,"]);
    offline(&format!("{recover} {ACCEPT}")).says(1, &["nothing to recover"]);
    cluster.start(3);
    let says = ["has only 1 of its 3 voters", "losing one more voter would stop the group"];
    cluster.until_problems(3, &[("missing-voters", None)]).says(1, &says);
    cluster.ask(3, "health --local").says(0, &[]);
    cluster.follow_add(3, &recovered, 4);
    let status = cluster.until_problems(3, &[("missing-voters", None)]);
    cluster.follow_add(3, &status, 5);
    cluster.until_healthy(3);

    // If an old server comes back, the operator is told how to keep either lineage.
    cluster.start(1);
    cluster
        .until_problems(1, &[("other-lineage", Some(1))])
        .says(1, &["may hold the last copy", "`raftctl discard-group 1 --address", "does not affect its other groups"]);
}

#[test]
fn two_wiped_servers_are_offered_different_ids() {
    let mut cluster = Cluster::without(&[1, 2]);
    for id in [1, 2] {
        let mut config = cluster.config(id);
        config.data_dir = cluster.path(&format!("wiped-{id}"));
        cluster.start_with(config);
    }

    cluster.until_says(3, "status", "server 1 is using a different data directory");
    let status = cluster.until_says(3, "status", "server 2 is using a different data directory").text;
    assert!(status.contains("with ID 4") && status.contains("with ID 5"), "{status}");
}

#[test]
fn inspect_recommends_recovering_the_most_recent_log() {
    let mut cluster = Cluster::without(&[1]);
    cluster.propose(2, 1);
    for id in [2, 3] {
        cluster.stop(id);
    }
    for (first, second) in [(1, 2), (2, 1)] {
        let shown = offline(&format!("inspect {} {}", cluster.directory(first), cluster.directory(second)));
        assert!(advised(&shown, "recover").contains("--id 2 "), "{}", shown.text);
    }
}

#[test]
fn a_wrong_secret_is_found_from_both_sides() {
    let mut cluster = Cluster::without(&[3]);
    let (wrong, file) = (cluster.path("wrong"), cluster.path("secret-3"));
    RunResult::of(raftctl("secret").arg(&wrong)).says(0, &[]);
    fs::copy(&wrong, &file).unwrap();
    cluster.start(3);

    let remedy =
        format!("Give server 3 the secret used by server 1 ({} on that server)", cluster.path("secret-1").display());
    cluster.until_problems(1, &[("wrong-secret", Some(3))]).says(1, &["uses a different secret", &remedy]);
    cluster.ask(3, "status").says(3, &["its credentials do not match", "Query another member"]);

    // The user is on server 3's machine and uses its secret. The others are running, so recovery must not be suggested.
    let there = cluster.ask(3, &format!("status --secret-file {}", wrong.display()));
    there.says(3, &["Give server 3 and raftctl the secret used by server 1"]);
    assert!(!there.text.contains("recover"), "{}", there.text);
    cluster.until_says(1, "events --warnings", "different secret");

    fs::copy(cluster.path("secret"), &file).unwrap();
    cluster.until_healthy(3);
}

#[test]
fn unexpected_listener_at_a_member_address_is_reported() {
    let mut cluster = Cluster::without(&[3]);
    cluster.start_with(Config::new("test", 3, cluster.directory(3), cluster.address(3)));
    cluster.until_problems(1, &[("connection-closed", Some(3))]).says(1, &["only one side uses encryption"]);

    cluster.stop(3);
    let mut config = cluster.config(4);
    config.listen = cluster.address(3);
    cluster.start_with(config);
    cluster
        .until_problems(1, &[("wrong-server", Some(3)), ("not-bootstrapped", Some(4))])
        .says(1, &["belongs to server 4"]);

    cluster.stop(4);
    let listener = retry(|| TcpListener::bind(cluster.address(3)));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 4096]).and_then(|_| stream.write_all(b"-ERR unknown command\r\n"));
        }
    });
    cluster.until_problems(1, &[("other-program", Some(3))]).says(1, &["has taken the port"]);
}

/// Starts server 3 on an older copy of its directory.
fn with_a_copy() -> (Cluster, RunResult) {
    let mut cluster = Cluster::new();
    let (directory, copy) = (cluster.directory(3), cluster.path("copy"));
    cluster.stop(3);

    RunResult::of(Command::new("cp").arg("-a").arg(&directory).arg(&copy)).says(0, &[]);
    cluster.start(3);
    cluster.propose(3, 1);
    cluster.until_healthy(3);

    cluster.stop(3);
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(copy, &directory).unwrap();
    cluster.start(3);

    let status = cluster.until_problems(1, &[("directory-refused", Some(3))]);
    status.says(1, &[&format!("{directory} is an older copy"), "put that directory back"]);
    cluster.stop(3);
    (cluster, status)
}

#[test]
fn rejected_directory_is_replaced() {
    let (mut cluster, status) = with_a_copy();
    // Many applications exit when their server stops. The status then suggests verifying the directory.
    let verify = advised(&cluster.until_problems(1, &[("server-down", Some(3))]), "verify");
    offline(&verify.replace("DIRECTORY", &cluster.directory(3))).says(1, &["is an older copy", "replace the server"]);
    replace(&mut cluster, &status);
}

#[test]
fn rejected_directory_is_usable_only_in_a_new_lineage() {
    let (mut cluster, status) = with_a_copy();
    for id in [1, 2] {
        cluster.stop(id);
    }
    let (inspect, verify) = (advised(&status, "inspect"), format!("verify {}", cluster.directory(3)));
    let recover = advised(offline(&inspect).says(1, &["was rejected"]), "recover");
    offline(&recover).says(1, &["is LOST", "Nothing was changed"]);
    offline(&verify).says(1, &["was rejected"]);

    let floor = 1_u64 << 52;
    offline(&format!("{recover} {ACCEPT} --revision-floor {floor}"))
        .says(0, &["only member", "ahead of this machine's clock"]);
    offline(&verify).says(0, &["is intact"]);
    offline(&inspect).says(0, &["(recovered)"]);

    cluster.start(3);
    cluster.give_up_missing_voters(3);
}

#[test]
fn an_emptied_directory_is_replaced() {
    let mut cluster = Cluster::without(&[3]);
    fs::remove_dir_all(cluster.directory(3)).unwrap();
    let verified = offline(&format!("verify {}", cluster.directory(3)));
    verified.says(1, &["cannot be used", "If you meant a backup file, stop here", "is lost, replace"]);
    offline(&format!("verify {}", cluster.path("disk-3").display())).says(1, &["do not start it under its old ID"]);
    cluster.start(3);
    let status = cluster.until_problems(1, &[("directory-exchanged", Some(3))]);
    cluster.stop(3);
    replace(&mut cluster, status.says(1, &["was emptied or swapped"]));
}

/// Corrupts one byte of the first command in a server's log. Returns the path of the modified file.
fn corrupt_command(cluster: &Cluster, id: u64) -> std::path::PathBuf {
    let files = fs::read_dir(cluster.directory(id)).unwrap().map(|file| file.unwrap().path());
    let has_command =
        |file: &std::path::PathBuf| fs::read(file).unwrap().windows(8).position(|bytes| bytes == b"orgalice");
    let (file, offset) = files.filter_map(|file| Some((file.clone(), has_command(&file)?))).next().unwrap();
    fs::OpenOptions::new().write(true).open(&file).unwrap().write_all_at(b"b", offset as u64).unwrap();
    file
}

#[test]
fn suggested_recovery_unblocks_a_group_that_lost_an_entry() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        cluster.propose(id, 100);
    }
    for id in 1..=3 {
        cluster.stop(id);
    }
    for id in 1..=3 {
        corrupt_command(&cluster, id);
    }
    for id in 1..=3 {
        cluster.start(id);
    }

    let problems = [("no-leader", None), ("log-damaged", Some(1)), ("log-damaged", Some(2)), ("log-damaged", Some(3))];
    let inspect = advised(cluster.until_problems(1, &problems).says(3, &["cannot become leader"]), "inspect");
    for id in 1..=3 {
        cluster.stop(id);
    }
    let recover = |ran: &RunResult| offline(&format!("{} {ACCEPT}", advised(ran, "recover")));
    recover(offline(&inspect).says(1, &["discards all later entries"])).says(0, &["discards all later entries"]);
    cluster.start(1);
    cluster.propose(1, 100);
    cluster.stop(1);

    // Server 1 is now the only member. The discarded commands are still in its segment file, before the new command.
    let file = format!("{}/segment-0000000001", cluster.directory(1));
    let offset = fs::read(&file).unwrap().windows(8).rposition(|bytes| bytes == b"orgalice").unwrap();
    fs::OpenOptions::new().write(true).open(&file).unwrap().write_all_at(b"b", offset as u64).unwrap();
    recover(offline(&format!("verify {}", cluster.directory(1))).says(1, &["no other member has a copy"])).says(0, &[]);
    cluster.start(1);
    cluster.propose(1, 100);
    cluster.give_up_missing_voters(1);
}

#[test]
fn corruption_is_reported_with_file_and_offset() {
    let mut cluster = Cluster::new();
    cluster.propose(3, 100_000);
    cluster.stop(3);
    let verify = format!("verify {}", cluster.directory(3));
    offline(&verify).says(0, &["is intact", "Only server 3 of cluster test"]);

    let file = corrupt_command(&cluster, 3);
    let place = format!("{} at offset", file.file_name().unwrap().display());
    offline(&verify).says(1, &["corruption that its server can repair", &place, "Start the server"]);
    assert_eq!(
        offline(&format!("{verify} --json")).json()["directories"][0]["problem"]["code"],
        "directory-repairable"
    );

    cluster.start(3);
    cluster.propose(3, 1);
    offline(&verify).says(1, &["If files were deleted and the server is still running, do NOT stop it"]);
    cluster.stop(3);
    offline(&verify).says(0, &["is intact"]);

    let manifest = file.with_file_name("manifest");
    let own = fs::read(&manifest).unwrap();
    fs::write(&manifest, raft_tests::with_new_field(&own)).unwrap();
    offline(&verify).says(1, &["this release cannot read", "Do not change or delete files"]);
    fs::write(&manifest, own).unwrap();

    // Overwrite both copies of the terms and votes in the checkpoint.
    fs::OpenOptions::new().write(true).open(&file).unwrap().write_all_at(&[0; 8192], 4096).unwrap();
    offline(&verify).says(1, &["is corrupt, and a server cannot start from it", &place, "replace the server"]);
    assert_eq!(offline(&format!("{verify} --json")).json()["directories"][0]["problem"]["code"], "directory-damaged");
}

#[test]
fn a_leader_that_cannot_replace_its_corrupt_snapshot_hands_over() {
    // After an automatic check's entries, the second backup would need a newer snapshot than the corrupt one.
    let cluster = Cluster::without_automatic_checks();
    cluster.make_leader(1);
    cluster.propose(1, 3 << 20);
    cluster.node(1).group().backup(&cluster.path("first"), BOUND).unwrap();
    let files = fs::read_dir(cluster.directory(1)).unwrap().map(|entry| entry.unwrap().path());
    for path in files.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("snapshot-")) {
        fs::File::options().write(true).open(path).unwrap().write_all_at(b"rot", 2 << 20).unwrap();
    }

    // The backup finds the corruption, and another member provides the group.
    cluster.seen(1).change(|state| state.failure = Some("no snapshot today".into()));
    cluster.ask(1, &format!("backup {}", cluster.path("second").display())).says(0, &["its snapshot is corrupt"]);
    let status = cluster.until_problems(1, &[("log-damaged", Some(1))]);
    cluster.until_says(1, &advised(&status, "events"), "no snapshot today");
    cluster.follow(1, &status, "transfer");

    cluster.seen(1).change(|state| state.failure = None);
    cluster.until_healthy(1);
}

#[test]
fn a_failed_state_machine_cannot_forge_a_problem() {
    let mut cluster = Cluster::new();
    cluster.seen(3).change(|state| state.failure = Some(format!("no account {PRIVATE}\n\x1b[2JPROBLEM: forged")));
    cluster.propose(1, 1);
    let status = cluster.until_problems(1, &[("group-stopped", Some(3))]);
    status.says(1, &["no account", "fix the application", "Restart server 3"]);
    cluster.follow(1, &status, "bundle");
    for text in [status.text, cluster.ask(1, "events").text] {
        assert!(text.contains("\u{fffd}\u{fffd}[2JPROBLEM: forged") && !text.contains('\x1b'), "{text}");
    }
    cluster.stop(3);
    cluster.start(3);
    cluster.until_healthy(3);
}

#[test]
fn hung_application_is_reported() {
    let cluster = Cluster::new();
    let hanging = cluster.seen(3).state.lock().unwrap();
    cluster.propose(1, 1);
    cluster
        .until_problems(3, &[("state-machine-stalled", Some(3))])
        .says(1, &["stopped making progress", "what is blocking the application"]);
    cluster.ask(3, "health --local").says(1, &["stopped making progress"]);
    drop(hanging);
    cluster.until_healthy(3);
}

#[test]
fn diverged_replica_is_reported_even_after_it_exits() {
    let mut cluster = Cluster::without_automatic_checks();
    cluster.change(1, "check-consistency").says(0, &["agreed"]);
    cluster.seen(3).change(|state| state.skew = 100);
    cluster.until_says(1, "check-consistency", "will stop on server 3").says(1, &[]);
    let says = ["the state of server 3 has diverged", "Restart server 3", "on_divergence=resync"];
    cluster.until_problems(1, &[("diverged", Some(3))]).says(1, &says).says(1, &["server 3 computed"]);
    cluster.stop(3);
    cluster.until_problems(1, &[("diverged", Some(3))]).says(1, &says);

    let mut config = cluster.config(3);
    config.set("on_divergence", "resync").unwrap();
    cluster.start_with(config);
    cluster.until_healthy(3);
}

#[test]
fn a_consistency_check_fails_if_a_replica_was_not_checked() {
    let mut cluster = Cluster::new();
    cluster.stop(3);
    let checked = retry(|| match RunResult::of(&mut cluster.command(1, "check-consistency --timeout 1")) {
        ran if ran.text.starts_with("agreed") => Ok(ran),
        ran => Err(ran.text),
    });
    checked.says(1, &["The check is incomplete"]);
}

#[test]
fn quorum_lost_after_a_consistency_check_can_be_recovered() {
    let mut cluster = Cluster::without_automatic_checks();
    cluster.seen(3).change(|state| state.skew = 100);
    cluster.until_says(1, "check-consistency", "will stop on server 3");
    cluster.until_problems(1, &[("diverged", Some(3))]);
    cluster.stop(2);
    let status = cluster.until_problems(1, &[("no-quorum", None), ("server-down", Some(2)), ("diverged", Some(3))]);
    status.says(3, &["raftctl recover"]);

    for id in [1, 3] {
        cluster.stop(id);
    }
    let recover = advised(&offline(&advised(&status, "inspect")), "recover");
    offline(&format!("{recover} {ACCEPT}")).says(0, &[]);
    cluster.start(1);
    cluster.give_up_missing_voters(1);
}

#[test]
fn a_group_in_which_every_replica_waits_for_a_snapshot_is_unavailable() {
    let mut cluster = Cluster::without_automatic_checks();
    for id in 1..=3 {
        cluster.seen(id).change(|state| state.skew = 100);
    }
    cluster.until_says(1, "check-consistency", "servers 1, 2, 3 reported");
    for id in 1..=3 {
        cluster.stop(id);
    }

    // A restart removes the skew, so no server can reproduce the recorded digest.
    for id in 1..=3 {
        let mut config = cluster.config(id);
        config.set("on_divergence", "resync").unwrap();
        cluster.start_with(config);
    }
    let waiting = |id| ("resynchronizing", Some(id));
    let status = cluster.until_problems(1, &[("no-state", None), waiting(1), waiting(2), waiting(3)]);
    status.says(3, &["--accept-replayed-state"]);

    for id in 1..=3 {
        cluster.stop(id);
    }
    let recover =
        advised(&offline(&advised(&status, "inspect").replace("DIRECTORY", &cluster.directory(1))), "recover");
    offline(&format!("{recover} --accept-replayed-state {ACCEPT}")).says(0, &[]);
    cluster.start(1);
    cluster.give_up_missing_voters(1);
}

#[test]
fn replicas_without_a_majority_are_a_split_until_one_is_kept() {
    let cluster = Cluster::without_automatic_checks();
    for id in 1..=3 {
        cluster.seen(id).change(|state| state.skew = 100 * id as u32);
    }
    cluster.ask_until(1, "check-consistency", |ran| ran.text.starts_with("split")).says(1, &[]);
    let status = cluster.until_problems(2, &[("split", None)]);
    let keep = advised(status.says(1, &["choose the correct one"]), "check-consistency --keep").replace("ID", "2");
    cluster.ask_until(2, "health --local", |ran| ran.code == 0);
    cluster.propose(1, 1);
    let backup = format!("backup {}", cluster.path("split.backup").display());
    cluster.ask(2, &backup).says(1, &["no state has a majority"]);

    cluster.until_says(1, &keep, "server 1, server 3 is being replaced").says(0, &[]);
    cluster.until_healthy(2);
}

#[test]
fn unbootstrapped_group_reports_the_missing_server() {
    let mut cluster = Cluster::stopped();
    for id in [1, 2] {
        cluster.start(id);
    }
    let status = cluster.until_problems(1, &[("no-leader", None), ("not-bootstrapped", Some(1))]);
    status.says(3, &[&cluster.address(3), "needs all its members running"]);
    cluster.start(3);
    cluster.until_healthy(1);
}

#[test]
fn a_leadership_transfer_is_not_reported_as_a_problem() {
    let cluster = Cluster::new();
    let check_health = |id| {
        let began = Instant::now();
        let health = cluster.ask(id, "health --json");
        let json = health.json();
        let codes: Vec<_> = json["problems"].as_array().unwrap().iter().map(|problem| &problem["code"]).collect();
        let is_transient = |code: &&Value| *code == "no-leader" || *code == "cut-off" || *code == "behind";
        // On a busy machine, an election can take long enough to be a real problem.
        let has_lasted = began.elapsed() >= Duration::from_millis(250);
        assert!(!codes.iter().any(is_transient) || has_lasted, "{}", health.text);
    };

    // A few percent of the transfers take effect during a check.
    for to in [1, 2, 3].into_iter().cycle().take(100) {
        thread::scope(|scope| {
            let transfer = scope.spawn(|| cluster.ask(to, &format!("transfer {to}")));
            while !transfer.is_finished() {
                check_health(to);
            }
        });
    }
}

#[test]
fn a_server_that_dials_a_wrong_address_is_cut_off() {
    let mut cluster = Cluster::without(&[3]);
    let mut config = cluster.config(3);
    for peer in ["peer.1", "peer.2"] {
        config.set(peer, &cluster.address(9)).unwrap();
    }
    cluster.start_with(config);
    let status = cluster.until_problems(1, &[("cut-off", Some(3))]);
    status.says(
        1,
        &["server 3 is running but cannot reach server 1, server 2", "raftctl settings", "losing one more voter"],
    );
    cluster.follow(1, &status, "members").says(0, &[&cluster.address(3)]);
    cluster.follow(1, &status, "settings").says(0, &["peer.1", &cluster.address(9)]);

    // A majority is running but cannot elect a leader.
    cluster.stop(2);
    let status = cluster.until_problems(1, &[("no-leader", None), ("server-down", Some(2)), ("cut-off", Some(3))]);
    status.says(3, &["has no leader", "election_timeout_ms (now 300)"]);
    for id in [2, 3] {
        cluster.start(id);
    }
    cluster.until_healthy(1);
}

#[test]
fn a_moved_server_is_found_at_its_new_address() {
    let mut cluster = Cluster::without(&[3]);
    let mut config = cluster.config(3);
    config.listen = cluster.address(7);
    cluster.start_with(config);
    let status = cluster.until_problems(1, &[("not-asked", Some(3))]);
    cluster.change(1, &advised(status.says(1, &[]), "move").replace("HOST:PORT", &cluster.address(7)));
    cluster.until_healthy(1);
}

#[test]
fn other_groups_without_a_leader_are_reported() {
    let cluster = Cluster::new();
    cluster.start_group(1, 7);
    let status = cluster.until_problems(2, &[("other-groups", None)]);
    cluster.ask(1, &advised(&status, "status")).says(3, &["group 7 is not bootstrapped on server 1"]);
    cluster.ask(2, "status --group 7").says(3, &["has not started group 7"]);
    for id in [2, 3] {
        cluster.start_group(id, 7);
    }
    cluster.until_healthy(2);
}

#[test]
fn other_groups_that_still_include_a_removed_server_are_reported() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        cluster.start_group(id, 7);
    }
    cluster.until_says(3, "status --group 7", "is healthy");
    cluster.stop(3);
    cluster.change(1, "remove 3").says(0, &[]);
    let status = cluster.until_says(1, "status", "group 7 has a problem");
    let status = cluster.until_says(1, &advised(status.says(1, &[]), "status"), "--replace 3");

    cluster.join_group(4, 1, 7);
    cluster.change(1, &advised(&status, "add").replace("HOST:PORT", &cluster.address(4)));
    cluster.until_healthy(1);
}

#[test]
fn status_does_not_wait_for_unresponsive_members() {
    let cluster = Cluster::without(&[1, 2]);
    // The kernel accepts connections on these ports, as it does for a suspended process.
    let _silent = [1, 2].map(|id| retry(|| TcpListener::bind(cluster.address(id))));
    let timed = |words| {
        let began = Instant::now();
        (RunResult::of(&mut cluster.command(3, words)), began.elapsed())
    };
    // Waiting for these members would take 2 s on every attempt. A command that asks only the running server shows how
    // much of the time is due to the load on the machine.
    retry(|| {
        let ((_, baseline), (status, elapsed)) = (timed("metrics"), timed("status"));
        let is_fast = elapsed < baseline + Duration::from_millis(80);
        if is_fast { Ok(status) } else { Err(format!("{elapsed:?}, compared with {baseline:?}")) }
    })
    .says(
        3,
        &["has lost its quorum", &format!("server 1 at {} is not responding", cluster.address(1)), "start server 2"],
    );

    let began = Instant::now();
    RunResult::of(&mut cluster.command(3, "status --timeout 0.5")).says(3, &[]);
    assert!(began.elapsed() >= Duration::from_millis(500), "an explicit --timeout should apply to every member");
}

#[test]
fn expired_certificate_is_reported_until_it_is_replaced() {
    let (mut cluster, company) = (Cluster::without(&[1]), Company::new());
    company.issue("member", &["raft://test/1"], 2020);
    let mut config = cluster.config(1);
    config.set("client_listen", "127.0.0.1:0").unwrap();
    for (key, file) in [("ca", "ca.pem"), ("certificate", "member.pem"), ("key", "member.key")] {
        config.set(&format!("client_tls_{key}"), company.path(file).to_str().unwrap()).unwrap();
    }
    cluster.start_with(config);

    let status = cluster.until_problems(2, &[("certificate-expires", Some(1))]);
    cluster.ask_until(1, "health --local", |ran| ran.code == 0);
    status.says(1, &["for the client port has expired", "client_tls_certificate"]);
    company.issue("member", &["raft://test/1"], 3000);
    cluster.until_healthy(2);
}
