//! Tests for creating, verifying and restoring backups.

use std::fs;
use std::io::{BufReader, Read, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::process::Stdio;
use std::time::Duration;

use raft_engine::{GroupId, MemberSpec, ServerId, StartMode};
use raft_tests::machine::List;
use raft_tests::wait::{BOUND, retry, until};

use crate::cluster::{Cluster, PRIVATE, RunResult, raftctl};

/// The options for restoring a clone.
const DRILL: &str = "--id 1 --cluster drill --member-address 127.0.0.1:1";

impl Cluster {
    fn file(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Writes a backup to the file `backup` and returns its path.
    fn back_up(&self, id: u64) -> String {
        let file = self.file("backup");
        self.change(id, &format!("backup {file}")).says(0, &["is a complete backup of cluster test"]);
        file
    }

    fn until_items(&self, id: u64, items: &[Vec<u8>]) {
        self.seen(id).wait("the items of the backup", |state| state.items == items);
    }
}

fn run(words: &str) -> RunResult {
    RunResult::of(&mut raftctl(words))
}

#[test]
fn a_backup_is_not_restored_over_a_running_cluster() {
    let mut cluster = Cluster::new();
    cluster.make_leader(2);
    let file = cluster.back_up(2);
    cluster.stop(1);
    fs::remove_dir_all(cluster.directory(1)).unwrap();

    let restore = format!("restore {file} {} --id 1", cluster.directory(1));
    cluster.ask(3, &restore).says(1, &["nothing was restored", "you do not need a backup"]);
    // `sudo` drops the environment, with the addresses and the secret.
    run(&restore).says(1, &["nothing was restored", "lacks the credentials"]);
    run(&format!("{restore} --secret-file {}", cluster.file("secret"))).says(1, &["has a leader"]);
    for directory in [cluster.directory(1), cluster.directory(1) + ".restoring"] {
        assert!(!fs::exists(directory).unwrap());
    }

    let drill = format!("restore {file} {} {DRILL}", cluster.file("drill"));
    cluster.ask(3, &drill).says(0, &["in cluster drill"]);

    run(&format!("restore {file} {} --id 1", cluster.directory(3))).says(1, &["stop its server first"]);

    // A survivor without a leader would form a majority with any other old server that is restarted.
    cluster.stop(2);
    cluster.until_says(3, &restore, "may have newer data than the backup");
    cluster.stop(3);
    cluster.ask(3, &restore).says(0, &["Stop all old servers"]);
}

#[test]
fn follower_backup_contains_all_acknowledged_commands_and_empty_servers_join_after_restore() {
    let mut cluster = Cluster::new();
    cluster.make_leader(1);
    cluster.propose(1, 3 << 20);
    let (file, items) = (cluster.back_up(2), cluster.seen(1).items());
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    cluster.ask(2, &format!("backup {file}")).says(1, &["the file exists and will not be overwritten"]);
    cluster.propose(1, 1);
    for id in 1..=3 {
        cluster.stop(id);
    }

    let restore = format!("restore {file} {} --id 1", cluster.directory(1));
    run(&restore).says(1, &["is not empty"]);
    fs::remove_dir_all(cluster.directory(1)).unwrap();
    let add = format!("raftctl add 2 {} --metadata ", cluster.address(2));
    run(&restore).says(0, &["Stop all old servers", &add, PRIVATE]);
    cluster.start(1);
    cluster.until_items(1, &items);

    // An old server receives nothing from the restored group and keeps its own data.
    cluster.start(2);
    cluster.until_says(2, "events", "data directory");
    cluster.start(4);
    cluster.change(1, &format!("add 4 {}", cluster.address(4)));
    cluster.until_items(4, &items);
    assert!(cluster.seen(2).items().len() > items.len() || cluster.node(2).status().leader.is_none());
    cluster.give_up_missing_voters(4);
}

#[test]
fn a_restore_that_is_run_on_every_server_succeeds_on_one() {
    let mut cluster = Cluster::new();
    let file = cluster.back_up(1);
    (1..=3).for_each(|id| cluster.stop(id));
    for (id, more) in [(1, ""), (2, ""), (3, ""), (4, "--member-address 127.0.0.1:1")] {
        let directory = cluster.file(&format!("restored-{id}"));
        let result = run(&format!("restore {file} {directory} --id {id} {more}"));
        match id {
            1 => assert!(!result.says(0, &[]).text.contains("one other server"), "{}", result.text),
            _ => _ = result.says(1, &["only one server may restore a backup", "Restore it as server 1"]),
        }
        assert_eq!(fs::exists(directory).unwrap(), id == 1);
    }
}

#[test]
fn the_advice_after_a_restore_brings_back_servers_with_fixed_ids() {
    let mut cluster = Cluster::new();
    let file = cluster.back_up(1);
    for id in 1..=3 {
        cluster.stop(id);
        fs::remove_dir_all(cluster.directory(id)).unwrap();
    }
    run(&format!("restore {file} {} --id 1", cluster.directory(1))).says(0, &[]);

    // Server 2 is started with its usual arguments by mistake.
    for id in 1..=2 {
        cluster.start(id);
    }
    let both = format!("status --address {},{}", cluster.address(1), cluster.address(2));
    let status = cluster.until_says(1, &both, "Restart it in join mode");
    assert!(!status.text.contains("--replace"), "{}", status.text);
    cluster.follow_add(1, &status, 2);

    let status = cluster.until_problems(1, &[("missing-voters", None)]);
    cluster.follow_add(1, status.says(1, &["has only 2 of its 3 voters"]), 3);
    cluster.until_healthy(3);
}

#[test]
fn follower_provides_a_backup_with_forwarding_disabled() {
    let mut cluster = Cluster::new();
    let mut config = cluster.config(2);
    config.set("forwarding", "off").unwrap();
    cluster.start_with(config);
    cluster.make_leader(1);
    cluster.back_up(2);
}

#[test]
fn named_servers_join_automatically_after_restore() {
    let mut cluster = Cluster::stopped();
    let [id, ..] = [1, 2, 3].map(|slot| cluster.start_named(slot, &format!("first-{slot}")));
    cluster.propose(1, 1);
    let (file, items) = (cluster.back_up(3), cluster.seen(1).items());
    for slot in 1..=3 {
        cluster.stop(slot);
    }

    run(&format!("restore {file} {} --id {id}", cluster.file("second-1"))).says(1, &["is named s1"]);
    run(&format!("restore {file} {} --name s9", cluster.file("second-2"))).says(1, &["specify one of them"]);
    let restore = format!("restore {file} {} --name s2", cluster.file("second-2"));
    run(&restore).says(1, &["Restore it as server s1"]);
    run(&format!("{restore} --only-this-server")).says(0, &["they join automatically"]);

    for slot in [2, 1, 3] {
        cluster.start_named(slot, &format!("second-{slot}"));
    }
    for slot in 1..=3 {
        cluster.until_items(slot, &items);
    }
    until("three voters", || cluster.node(2).status().configuration.unwrap().voters().count() == 3);
    cluster.until_healthy(1);
}

#[test]
fn clone_runs_alongside_the_original() {
    let mut cluster = Cluster::new();
    let (file, items) = (cluster.back_up(1), cluster.seen(1).items());
    let restore = format!("restore {file} {} --id 4 --cluster trial", cluster.directory(4));
    run(&restore).says(1, &["needs its own address"]);
    run(&format!("{restore} --member-address {}", cluster.address(4))).says(0, &["cannot affect cluster test"]);

    let mut config = cluster.config(4);
    config.cluster = "trial".into();
    cluster.start_with(config);
    cluster.propose(4, 100);

    assert_eq!(cluster.seen(4).items()[..items.len()], items);
    assert_eq!(
        (cluster.seen(1).items(), cluster.node(4).server().status().engine.connected_peers),
        (items, Vec::new())
    );
    cluster.until_healthy(1);
}

/// Applications redirect their clients to the address in the metadata.
#[test]
fn metadata_is_restored_only_for_the_same_cluster_and_address() {
    let mut cluster = Cluster::new();
    let (file, address) = (cluster.back_up(1), cluster.address(1));
    for id in 1..=3 {
        cluster.stop(id);
    }
    let clone = format!("--cluster trial --member-address {address}");
    for (more, metadata) in [("", PRIVATE), (&clone, ""), ("--member-address other:1", ""), ("--metadata new", "new")] {
        fs::remove_dir_all(cluster.directory(1)).unwrap();
        run(&format!("restore {file} {} --id 1 {more}", cluster.directory(1))).says(0, &[]);
        let report = raft_engine::offline::inspect(&cluster.node(1).directory).unwrap();
        assert_eq!(report.groups[0].configuration.members[0].metadata, metadata.as_bytes(), "{more}");
    }
}

#[test]
fn a_backup_is_not_called_complete_while_a_server_may_have_other_groups() {
    let mut cluster = Cluster::new();
    cluster.make_leader(1);
    cluster.stop(3);
    let file = cluster.file("backup");
    cluster
        .change(1, &format!("backup {file}"))
        .says(0, &["is a possibly partial backup", "did not list their groups"]);
    assert_eq!(run(&format!("verify {file} --json")).json()["backups"][0]["complete"], false);
}

#[test]
fn isolated_member_cannot_provide_a_backup() {
    let cluster = Cluster::without(&[2, 3]);
    let file = cluster.file("backup");
    RunResult::of(&mut cluster.command(1, &format!("backup {file} --timeout 1"))).says(1, &["backup failed"]);
    assert!(!cluster.path("backup").exists() && !cluster.path("backup.partial").exists());
}

#[test]
fn one_backup_stream_contains_all_groups() {
    let cluster = Cluster::new();
    for id in 1..=3 {
        cluster.start_group(id, 7);
    }
    // A group that has never had a leader does not have any data to back up.
    cluster.change(1, "check-consistency --group 7");
    let mut backup = cluster.command(1, "backup - --all-groups --timeout 30").stdout(Stdio::piped()).spawn().unwrap();
    let words = format!("restore - {} --id 1 --json --member-address 127.0.0.1:1", cluster.file("restored"));
    let restored = RunResult::of(raftctl(&words).stdin(backup.stdout.take().unwrap())).json();
    assert!(backup.wait().unwrap().success());
    assert_eq!([0, 1].map(|at| restored["groups"][at]["group"].as_u64()), [Some(1), Some(7)]);
    run(&format!("verify {}", cluster.file("restored"))).says(0, &[]);
}

#[test]
fn a_stopped_group_fails_the_backup_and_does_not_start_empty_after_a_partial_restore() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        cluster.start_group(id, 7);
    }
    cluster.change(1, "check-consistency --group 7");
    for id in 1..=3 {
        cluster.change(id, "stop-group --group 7");
    }
    cluster.until_says(1, "status", "are not running on any server that responded: 1 total, including 7");

    let file = cluster.file("backup");
    let failed = RunResult::of(cluster.command(1, &format!("backup {file} --timeout 30")).env("RAFT_GROUP", "1"));
    failed.says(1, &["group 7 has data, but no member provided it", "use --except 7"]);
    assert!(!cluster.path("backup").exists() && !cluster.path("backup.partial").exists());

    cluster.change(1, &format!("backup {file} --except 7"));
    cluster.change(1, &format!("backup {file}-selected --group 1"));
    cluster.node(2).group().backup(&cluster.path("backup-own"), BOUND).unwrap();
    for suffix in ["", "-selected", "-own"] {
        run(&format!("verify {file}{suffix}")).says(0, &["is a partial backup", "Omitted groups: 7"]);
    }

    for id in 1..=3 {
        cluster.stop(id);
    }
    fs::remove_dir_all(cluster.directory(1)).unwrap();
    run(&format!("restore {file} {} --id 1", cluster.directory(1))).says(0, &["omitted these groups: 7"]);
    cluster.start(1);
    let start = || {
        let members = vec![MemberSpec::new(ServerId(1), cluster.address(1))];
        let mode = StartMode::Bootstrap { members, settings: Default::default() };
        cluster.node(1).server().start_group(GroupId(7), List::new(&Default::default()), mode)
    };
    assert!(start().is_err_and(|error| error.to_string().contains("start_empty_groups=7")));
    cluster.until_says(1, "status", "or were recovered on other servers: 1 total, including 7");
    cluster.until_says(1, "status --group 7", "set start_empty_groups=7");
    cluster.change(1, "set start_empty_groups=7");
    start().unwrap().wait_for_leader(BOUND).unwrap();
}

#[test]
fn a_hung_state_machine_does_not_block_a_backup() {
    let cluster = Cluster::new();
    cluster.make_leader(1);
    let _hangs = cluster.seen(3).state.lock().unwrap();
    cluster.propose(1, 1);

    let file = cluster.file("backup");
    let ran = retry(|| match RunResult::of(&mut cluster.command(3, &format!("backup {file} --timeout 1"))) {
        ran if ran.code == 0 => Ok(ran),
        ran => Err(ran.text),
    });
    ran.says(0, &["is a complete backup", "warning: "]);
    cluster.node(3).group().backup(&cluster.path("own"), Duration::from_millis(100)).unwrap_err();
}

#[test]
fn a_corrupt_snapshot_is_replaced_during_an_application_backup() {
    let mut cluster = Cluster::new();
    cluster.propose(1, 3 << 20);
    cluster.node(1).group().backup(&cluster.path("first"), BOUND).unwrap();

    let files = fs::read_dir(cluster.directory(1)).unwrap().map(|entry| entry.unwrap().path());
    for path in files.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("snapshot-")) {
        fs::File::options().write(true).open(path).unwrap().write_all_at(b"rot", 2 << 20).unwrap();
    }
    cluster.node(1).group().backup(&cluster.path("second"), BOUND).unwrap();

    (1..=3).for_each(|id| cluster.stop(id));
    run(&format!("verify {}", cluster.directory(1))).says(0, &[]);
    run(&format!("restore {} {} --id 1", cluster.file("second"), cluster.file("restored"))).says(0, &[]);
}

#[test]
fn a_backup_that_cannot_be_written_fails() {
    let cluster = Cluster::new();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    RunResult::of(cluster.command(1, "backup - --timeout 30").stdout(writer)).says(1, &["backup failed: Broken pipe"]);
}

#[test]
fn truncated_or_modified_backup_fails_without_creating_a_directory() {
    let cluster = Cluster::new();
    let whole = fs::read(cluster.back_up(1)).unwrap();
    let mut changed = whole.clone();
    changed[whole.windows(5).rposition(|window| PRIVATE.as_bytes().starts_with(window)).unwrap()] ^= 1;

    let (file, directory) = (cluster.file("other"), cluster.file("restored"));
    for (bytes, says) in
        [(&whole[..whole.len() - 1], "is truncated"), (&changed, "is corrupt"), (b"text", "not a libraft backup")]
    {
        fs::write(&file, bytes).unwrap();
        run(&format!("verify {file}")).says(1, &[says]);
        run(&format!("restore {file} {directory} --id 1")).says(1, &[says]);
        assert!(!cluster.path("restored").exists() && !cluster.path("restored.restoring").exists());
    }
}

#[test]
fn killed_backup_or_restore_leaves_no_result_and_can_be_retried() {
    let cluster = Cluster::new();
    cluster.propose(1, 3 << 20);
    let (partial, file) = (cluster.path("backup.partial"), cluster.file("backup"));
    let hangs = cluster.seen(1).state.lock().unwrap();
    let mut backup = cluster.command(1, &format!("backup {file} --timeout 30")).spawn().unwrap();
    until("the backup has started", || partial.exists());
    backup.kill().and_then(|()| backup.wait()).unwrap();
    drop(hangs);
    assert!(!cluster.path("backup").exists());
    let whole = fs::read(cluster.back_up(1)).unwrap();
    assert!(!partial.exists());

    let words = format!("restore - {} --id 1 --member-address 127.0.0.1:1", cluster.file("restored"));
    for bytes in [3 << 19, whole.len()] {
        let mut restore = raftctl(&words).stdin(Stdio::piped()).spawn().unwrap();
        restore.stdin.as_mut().unwrap().write_all(&whole[..bytes]).unwrap();
        restore.kill().and_then(|()| restore.wait()).unwrap();
        assert!(cluster.path("restored.restoring").exists() && !cluster.path("restored").exists());
    }

    let (restore, other) = (
        || RunResult::of(raftctl(&words).stdin(fs::File::open(&file).unwrap())),
        cluster.path("restored.restoring/notes"),
    );
    fs::write(&other, "").unwrap();
    restore().says(1, &["files that were not written by a restore"]);
    fs::remove_file(other).unwrap();
    restore().says(0, &[]);
    run(&format!("verify {}", cluster.file("restored"))).says(0, &[]);
    assert!(!cluster.path("restored.restoring").exists());
}

#[test]
fn progress_is_shown_only_on_a_terminal() {
    use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
    let cluster = Cluster::new();
    let file = cluster.back_up(1);
    let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    grantpt(&screen).and_then(|()| unlockpt(&screen)).unwrap();
    let terminal = fs::File::options().write(true).open(ptsname(&screen, []).unwrap().to_str().unwrap()).unwrap();
    let (mut screen, mut seen) = (BufReader::new(fs::File::from(screen)).bytes(), Vec::new());

    for (words, line) in [
        (format!("backup {}", cluster.file("second")), "is taking a snapshot"),
        (format!("verify {file}"), "verified 0 MB of 0 MB"),
        (format!("restore {file} {} {DRILL}", cluster.file("restored")), "restored 0 MB of 0 MB"),
    ] {
        assert!(cluster.command(1, &words).stderr(terminal.try_clone().unwrap()).output().unwrap().status.success());
        // The command erases the line when it finishes.
        while !seen.ends_with(b"\r\x1b[K") {
            seen.push(screen.next().unwrap().unwrap());
        }
        assert!(String::from_utf8(std::mem::take(&mut seen)).unwrap().contains(line));
    }

    assert!(!run(&format!("verify {file}")).text.contains('\r'));
}
