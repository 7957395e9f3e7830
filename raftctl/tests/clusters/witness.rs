//! Tests `raftctl witness` and how the other commands report witnesses.

use std::fs;

use raft_tests::processes;
use rustix::process::Signal;

use crate::cluster::{Cluster, RunResult, raftctl};

impl Cluster {
    /// Writes a settings file for a witness with ID 3 and returns its path.
    fn witness_file(&self, directory: &str) -> String {
        let (file, secret) = (self.path("witness.conf"), self.path("secret"));
        let (listen, directory) = (self.address(3), self.path(directory));
        let text =
            format!("\u{feff}# A comment\n\ncluster = test\nid=3\nlisten={listen}\ndata_dir={}\n", directory.display());
        fs::write(&file, format!("{text}secret_file={}\n", secret.display())).unwrap();
        file.display().to_string()
    }

    /// Starts two servers and a witness that considers a problem permanent after five seconds.
    fn with_witness() -> (Self, processes::Cluster) {
        let (mut cluster, mut processes) = (Self::stopped(), processes::Cluster::default());
        let file = cluster.witness_file("witness");
        for id in 1..=2 {
            cluster.start(id);
        }
        processes.spawn(3, raftctl("witness").arg(&file));
        cluster.until_healthy(3);

        processes.terminate(3);
        fs::write(&file, fs::read_to_string(&file).unwrap() + "election_timeout_ms=100\nheartbeat_ms=30\n").unwrap();
        (cluster, processes)
    }

    /// Runs the witness until it exits, which must be with 1 and the given reason.
    #[track_caller]
    fn assert_witness_fails(&self, processes: &mut processes::Cluster, reason: &str) {
        processes.spawn(3, raftctl("witness").arg(self.path("witness.conf")));
        assert_eq!(processes.wait_exit(3).code(), Some(1), "{}", processes.output(3));
        let is_reason = |text: &str| text.starts_with("! test: ") && text.contains(reason);
        processes.wait_any_line(reason, |line| is_reason(&line.text).then_some(()));
    }
}

#[test]
fn init_asks_for_a_full_server_instead_of_a_witness() {
    let (cluster, mut processes) = (Cluster::stopped(), processes::Cluster::default());
    processes.spawn(3, raftctl("witness").arg(cluster.witness_file("witness")));
    cluster.ask(3, "init").says(2, &["pass a full server to --address"]);
}

#[test]
fn one_process_is_the_witness_of_many_clusters() {
    let mut clusters = [Cluster::stopped(), Cluster::stopped()];
    let files = clusters.each_ref().map(|cluster| cluster.witness_file("witness"));
    // The second witness cannot start yet, and the third has no settings file. Neither blocks the first.
    let taken = std::net::TcpListener::bind(clusters[1].address(3)).unwrap();
    let mut processes = processes::Cluster::default();
    processes.spawn(3, raftctl("witness").args(files).arg(clusters[0].path("missing.conf")));
    processes.wait_line(3, "an error", |line| line.contains("cannot start the witness: ").then_some(()));

    drop(taken);
    for cluster in &mut clusters {
        for id in 1..=2 {
            cluster.start(id);
        }
        cluster.propose(1, 1);
        cluster.until_healthy(3);
    }

    let [cluster, other] = &mut clusters;
    assert_eq!(other.ask(3, "status --json").json()["servers"][2]["member"], "witness");
    assert_eq!(cluster.ask(1, "health --json").json()["spare_voters"], 1);
    assert!(!cluster.ask(1, "status").text.contains("WARNING"));
    cluster.ask(1, "transfer 3").says(1, &["server 3 is a witness"]);
    cluster.ask(3, "snapshot").says(1, &["this server is a witness"]);
    cluster.ask(3, "events").says(0, &["3 (witness)"]);

    cluster.stop(2);
    cluster.propose(1, 1);
    cluster
        .until_problems(3, &[("server-down", Some(2))])
        .says(1, &["WARNING: losing one more voter would stop the group"]);
    cluster.stop(1);
    let status = cluster.until_says(3, "status", "has lost its quorum");
    assert!(!status.text.contains("` for server 3"), "must not suggest recovering a witness: {}", status.text);

    processes.kill(3);
    let directory = cluster.path("witness").display().to_string();
    let inspected = RunResult::of(&mut raftctl(&format!("inspect {directory}")));
    assert!(!inspected.says(0, &["3 (witness)"]).text.contains("raftctl recover"));
    let recovery = format!("recover {directory} --cluster test --id 3 --last 1:1 --i-accept-that-data-may-be-lost");
    RunResult::of(&mut raftctl(&recovery)).says(1, &["recover the group on a full server"]);
}

#[test]
fn a_new_witness_is_added_with_the_suggested_command() {
    let (cluster, mut processes) = (Cluster::without(&[3]), processes::Cluster::default());
    cluster.change(1, "remove 3");
    let file = cluster.witness_file("witness");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("id=3", "id=4")).unwrap();
    processes.spawn(4, raftctl("witness").arg(&file));

    let both = format!("status --address {},{}", cluster.address(1), cluster.address(3));
    cluster.follow(1, &cluster.until_says(1, &both, "If the group is running without it"), "add 4");
    cluster.until_healthy(1);
    assert_eq!(cluster.ask(1, "health --json").json()["spare_voters"], 1);
}

#[test]
fn invalid_settings_file_does_not_start_a_witness() {
    let cluster = Cluster::stopped();
    let file = cluster.witness_file("witness");
    let right = fs::read_to_string(&file).unwrap();

    for (text, error) in [
        (right.replace("id=3", ""), "missing id=..."),
        (right.replace("id=3", "id=three"), "the value of `id` is not valid"),
        (format!("{right}listen=a:1"), "lines 5 and 8 specify the same setting"),
        (format!("{right}private"), "line 8: expected NAME=VALUE"),
        (right.replace("id=3", "id=3  # private"), "a comment must be on a line of its own"),
        (right.replace("data_dir=", "data_dir=\""), "write the value without quotes"),
        (format!("{right}cache=1"), "line 8: there is no setting `cache`"),
        (format!("{right}client_listen=127.0.0.1:1"), "a witness does not serve clients"),
    ] {
        fs::write(&file, text).unwrap();
        assert!(!RunResult::of(raftctl("witness").arg(&file)).says(2, &[&file, error]).text.contains("private"));
    }

    assert!(!cluster.path("witness").exists());
    RunResult::of(raftctl("witness").arg(cluster.witness_file("no/parent"))).says(1, &["no witness could be started"]);
}

#[test]
fn leadership_returns_to_the_highest_priority() {
    let cluster = Cluster::new();
    cluster.make_leader(1);
    cluster.change(1, "priority 2 -1").says(0, &["server 2 now has priority -1"]);
    cluster.change(1, "priority 2 0").says(0, &["server 2 now has priority 1\n"]);
    cluster.change(1, "priority 2 100").says(0, &["server 2 now has priority 100"]);
    for id in 1..=3 {
        cluster.change(id, "set return_leadership_after_ms=200");
    }
    cluster.until_says(1, "status", "server 2 is the leader");
}

#[test]
fn services_exit_successfully_on_a_signal() {
    let cluster = Cluster::stopped();
    let mut processes = processes::Cluster::default();
    for signal in [Signal::TERM, Signal::INT] {
        processes.spawn(3, raftctl("witness").arg(cluster.witness_file("witness")));
        processes.wait_line(3, "the start", |line| line.contains("the witness is running").then_some(()));
        processes.spawn(4, &mut cluster.command(3, "view"));
        processes.wait_line(4, "the URL", |line| line.starts_with("http://").then_some(()));

        for id in [3, 4] {
            processes.signal(id, signal);
            assert!(processes.wait_exit(id).success());
        }
    }
}

#[test]
fn a_removed_witness_exits() {
    let (cluster, mut processes) = Cluster::with_witness();
    cluster.change(1, "remove 3");
    cluster.assert_witness_fails(&mut processes, "it was removed from group 1");
}

#[test]
fn a_witness_with_a_wrong_secret_exits() {
    let (cluster, mut processes) = Cluster::with_witness();
    fs::remove_file(cluster.path("secret")).unwrap();
    RunResult::of(raftctl("secret").arg(cluster.path("secret"))).says(0, &[]);
    cluster.assert_witness_fails(&mut processes, "secret");
}

#[test]
fn a_witness_without_its_secret_exits() {
    let (cluster, mut processes) = Cluster::with_witness();
    let file = cluster.path("witness.conf");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("secret_file", "# secret_file")).unwrap();
    cluster.assert_witness_fails(&mut processes, "TLS");
}

#[test]
fn a_witness_without_its_directory_exits() {
    let (cluster, mut processes) = Cluster::with_witness();
    fs::remove_dir_all(cluster.path("witness")).unwrap();
    cluster.assert_witness_fails(&mut processes, "belongs to another data directory");
}

/// The witness may be serving an old member that cannot reach the recovered server.
#[test]
fn a_possible_split_brain_is_found_from_the_recovered_side() {
    let (mut cluster, mut processes) = Cluster::with_witness();
    for id in 1..=2 {
        cluster.stop(id);
    }
    cluster.recover(1);

    cluster.start(1);
    processes.spawn(3, raftctl("witness").arg(cluster.witness_file("witness")));
    cluster.until_problems(1, &[("other-lineage", None), ("missing-voters", None)]).says(1, &["may be a split brain"]);
}
