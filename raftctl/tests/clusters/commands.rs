//! Tests each command against a healthy cluster and with invalid arguments.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use raft_tests::machine::List;
use raft_tests::wait::{retry, until};
use serde_json::{Value, json};

use crate::cluster::{Cluster, PRIVATE, RunResult, raftctl};

#[test]
fn a_snapshot_is_not_up_to_date_while_the_log_has_unapplied_entries() {
    let mut cluster = Cluster::new();
    let has_unapplied_entries = |cluster: &Cluster| {
        let status = cluster.node(1).group().status().unwrap();
        status.last_index > status.applied_index
    };

    // Try again if the leader notices the loss of its followers before it appends the command.
    loop {
        cluster.make_leader(1);
        cluster.stop(2);
        cluster.stop(3);
        cluster.propose_expecting_failure(1);
        if has_unapplied_entries(&cluster) {
            break;
        }
        cluster.start(2);
        cluster.start(3);
    }

    cluster.ask(1, "snapshot");
    cluster.ask(1, "snapshot").says(1, &["not applied"]);
}

#[test]
fn an_operator_changes_members_and_leader() {
    let mut cluster = Cluster::new();
    cluster.start(4);
    cluster.until_problems(4, &[("no-leader", None), ("not-bootstrapped", Some(4))]).says(3, &["raftctl add"]);
    cluster.change(1, &format!("add 4 {} --learner --metadata a\x1bb", cluster.address(4)));
    cluster.until_healthy(4);
    let added = json!({
        "id": 4, "name": null, "address": cluster.address(4), "role": "learner", "priority": 1, "metadata": "a\u{1b}b",
    });
    assert_eq!(cluster.ask(2, "members --json").json()["members"][3], added);

    for to in [2, 3] {
        retry(|| {
            cluster.ask(4, &format!("transfer {to}"));
            let status = cluster.ask(4, "status --json").json();
            if status["servers"][to - 1]["state"] == "leader" { Ok(()) } else { Err(status.to_string()) }
        });
    }

    cluster.change(1, "reset-time").says(0, &["the wall time will be reset to the voters' clocks"]);
    let snapshot = cluster.change(2, "snapshot --json").json();
    assert!(snapshot["server"] == 2 && snapshot["revision"].as_u64() >= Some(1), "{snapshot}");
    cluster.ask_until(2, "snapshot", |ran| ran.code == 0 && ran.text.contains("no new snapshot was written"));

    cluster.change(1, &format!("add 4 {} --metadata promoted", cluster.address(4)));
    cluster.ask_until(1, "members --json", |ran| ran.text.contains("promoted") && !ran.text.contains("learner"));
    cluster.change(1, "remove 4").says(0, &["server 4 is no longer a member"]);
    cluster.ask(1, "members").says(0, &["an ID above 4"]);
    assert!(cluster.ask(1, "remove 4 --json").says(1, &[]).json()["error"].is_string());

    let mut endless =
        cluster.command(1, &format!("add 5 {}", cluster.address(5))).stderr(Stdio::null()).spawn().unwrap();
    // A leader change also aborts the membership change.
    until("a change to cancel", || cluster.ask(2, "cancel").code == 0 || endless.try_wait().unwrap().is_some());
    assert_eq!(endless.wait().unwrap().code(), Some(1));
}

#[test]
fn a_removed_server_that_still_runs_is_reported() {
    let cluster = Cluster::new();
    cluster.until_healthy(1);
    cluster.make_leader(1);
    cluster.ask(1, &format!("add 3 {} --replace 3", cluster.address(3))).says(2, &["cannot replace itself"]);
    cluster.change(1, "remove 3");
    cluster.until_says(3, "status", "server 3 is running but is no longer a member of group 1");
}

#[test]
fn an_upgrade_without_a_newer_format_reports_the_current_one() {
    let cluster = Cluster::new();
    cluster.until_healthy(1);
    cluster.change(2, "upgrade").says(0, &["group 1 uses format 3"]);
}

#[test]
fn an_empty_backup_is_not_restored() {
    let cluster = Cluster::stopped();
    let (file, directory) = (cluster.path("empty"), cluster.path("restored"));
    fs::write(&file, "").unwrap();
    RunResult::of(raftctl("restore --id 1").arg(&file).arg(&directory)).says(1, &[]);
    assert!(!directory.exists());
}

#[test]
fn events_metrics_and_settings_come_from_the_servers() {
    let cluster = Cluster::new();
    let events = cluster.ask(1, "events --json --last 1000").json()["events"].as_array().unwrap().clone();
    let mut bootstrapped: Vec<_> =
        events.iter().filter(|event| event["kind"] == "bootstrapped").map(|event| event["server"].as_u64()).collect();
    bootstrapped.sort_unstable();
    assert_eq!(bootstrapped, [1, 2, 3].map(Some));
    assert!(events.is_sorted_by_key(|event| event["time"].as_str()));
    assert_eq!(cluster.ask(1, "events --last 2").text.lines().count(), 3);
    assert!(cluster.ask(1, "events --last 1000").text.contains("this server has joined it"));
    assert!(!cluster.ask(1, "events --warnings").text.contains("this server has joined it"));

    cluster.ask(2, "metrics").says(0, &["# TYPE raft_term gauge\n", "raft_term{server=\"2\",group=\"1\"} "]);
    let metrics = cluster.ask(1, "metrics --json").json();
    assert!(metrics["metrics"]["raft_applied_total{server=\"1\",group=\"1\"}"].as_u64() >= Some(1), "{metrics}");

    let settings = &cluster.ask(1, "settings --json").json()["servers"][2]["settings"];
    assert_eq!((&settings["segment_bytes"], &settings["data_dir"]), (&json!("1048576"), &json!(cluster.directory(3))));
}

#[test]
fn bundle_contains_no_secrets_or_application_data() {
    let mut cluster = Cluster::without_automatic_checks();
    let secret = fs::read_to_string(cluster.path("secret")).unwrap();
    cluster.stop(1);
    let mut config = cluster.config(1);
    config.set("secret", secret.trim()).unwrap();
    cluster.start_with(config);
    cluster.until_healthy(1);

    cluster.seen(2).change(|state| state.skew = 100);
    cluster.until_says(1, "check-consistency", "will stop on server 2");
    cluster.until_problems(1, &[("diverged", Some(2))]).says(1, &[List::DIGEST_BEGINS]);
    cluster.seen(3).change(|state| state.failure = Some(format!("no account {PRIVATE}")));
    cluster.ask(3, "snapshot").says(1, &[PRIVATE]);
    until("the failure", || {
        // This command makes the group lose its quorum, so it may never complete.
        let _ = cluster.node(1).group().propose("x", Duration::from_millis(500));
        cluster.ask(3, "health").text.contains("no account")
    });

    let file = cluster.path("bundle.json");
    cluster.ask(1, &format!("bundle {}", file.display())).says(0, &["3 of 3 servers"]);
    let text = fs::read_to_string(&file).unwrap();
    for private in [&secret[20..40], PRIVATE, List::DIGEST_BEGINS] {
        assert!(!text.contains(private), "{private} in {text}");
    }

    let bundle: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(bundle["servers"][0]["settings"]["secret"], "(1, not shown)");
    for server in bundle["servers"].as_array().unwrap() {
        assert!(server["events"][0]["text"].is_string() && server["group"]["term"].is_u64(), "{server}");
        assert!(server["metrics"].as_object().unwrap().len() > 50, "{server}");
    }

    let with_messages = cluster.ask(1, "bundle --with-messages");
    assert!(!with_messages.says(0, &["snapshot", "no account"]).text.contains(List::DIGEST_BEGINS));
    cluster.ask(1, &format!("bundle {}", file.display())).says(1, &["File exists"]);
}

#[test]
fn watch_prints_until_its_output_is_closed() {
    let cluster = Cluster::new();
    let mut watch = cluster.command(1, "watch --json --interval 0.01").stdout(Stdio::piped()).spawn().unwrap();
    for line in BufReader::new(watch.stdout.take().unwrap()).lines().take(2) {
        assert_eq!(serde_json::from_str::<Value>(&line.unwrap()).unwrap()["cluster"], "test");
    }
    assert_eq!(watch.wait().unwrap().code(), Some(1));
}

#[test]
fn invalid_arguments_and_credentials_are_explained() {
    let run = |words: &str| RunResult::of(&mut raftctl(words));
    run("").says(2, &["If something is broken, start here"]);
    run("stauts").says(2, &["status"]);
    run("status").says(2, &["RAFT_ADDRESS"]);
    run("credentials web --client-secret-file s --group 2").says(2, &["use --groups"]);
    run("--group 1 credentials web --client-secret-file s").says(2, &["use --groups"]);
    run("credentials web --client-secret-file s --valid-for 90").says(2, &["such as 90d"]);
    run("status --timeout nan").says(2, &["expected seconds"]);
    assert!(run("events --json").says(2, &[]).json()["error"].is_string());

    let cluster = Cluster::new();
    cluster.ask(1, "status --secret-file /nowhere").says(2, &["/nowhere"]);
    cluster.ask(1, "status --cluster other").says(3, &["Check --cluster and --secret-file"]);
    cluster.ask(1, "remove 2 --cluster other").says(1, &["Check --cluster and --secret-file"]);
    RunResult::of(cluster.command(1, "status").env_remove("RAFT_SECRET_FILE")).says(3, &["secret"]);
    cluster.ask(1, "status --address no-port").says(2, &["expected HOST:PORT"]);
    cluster.ask(1, &format!("move 2 {}", cluster.address(3))).says(2, &["server 3 has that address"]);
    cluster.ask(1, "snapshot --address a:1,b:2").says(2, &["one server"]);
}

#[test]
fn new_secret_file_is_readable_only_by_its_owner() {
    let [first, second] =
        [0, 1].map(|_| RunResult::of(&mut raftctl("secret")).says(0, &["raft-secret-1-"]).text.clone());
    assert_ne!(first, second);

    let temp_dir = tempfile::tempdir().unwrap();
    let file = temp_dir.path().join("secret");
    assert_eq!(RunResult::of(raftctl("secret").arg(&file)).says(0, &[]).text, "");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let secret = fs::read_to_string(&file).unwrap();
    assert_eq!(secret.len(), first.len());
    RunResult::of(raftctl("secret").arg(&file)).says(1, &["File exists"]);
    assert_eq!(fs::read_to_string(&file).unwrap(), secret);
}

#[test]
fn manual_and_completions_list_the_commands() {
    RunResult::of(&mut raftctl("manual"))
        .says(0, &[".TH raftctl 1", ".SS recover", r"\-\-replace", r"\-\-secret\-file"]);
    let script = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&script, RunResult::of(&mut raftctl("completions bash")).text).unwrap();
    let complete = "COMP_WORDS=(raftctl ver); COMP_CWORD=1; _raftctl raftctl ver raftctl; echo ${COMPREPLY[@]}";
    assert_eq!(
        RunResult::of(Command::new("bash").args(["-c", &format!(". $0; {complete}")]).arg(script.path())).text,
        "verify\n"
    );
}

#[test]
fn an_operator_stops_a_group_and_deletes_it() {
    let cluster = Cluster::new();
    cluster.ask(3, "stop-group").says(0, &["group 1 has stopped on server 3"]);
    cluster.until_says(1, "status", "or the group was stopped");
    cluster.ask(1, "delete-group 1").says(2, &["nothing was changed", "1, 2"]);
    cluster.propose(1, 1);
    for _ in 0..2 {
        cluster.change(1, "delete-group 1 --i-accept-that-its-data-is-lost").says(0, &["group 1 has been deleted"]);
    }
    for id in 1..=3 {
        cluster.until_says(id, "status", "group 1 has been deleted");
    }
}

#[test]
fn an_operator_changes_settings() {
    let cluster = Cluster::new();
    cluster.ask(2, "set election_timeout_ms=4321 log_level=warning").says(0, &["until they restart: 2"]);
    cluster.ask(2, "set election_timeout_ms=5432 segment_bytes=2097152").says(1, &["segment_bytes", "Restart"]);
    cluster.ask(2, "set heartbeat_ms=4000").says(1, &["heartbeat"]);
    cluster.ask(2, "settings").says(0, &["4321"]);
    let both = format!("set election_timeout_ms=6543 --address {},{}", cluster.address(9), cluster.address(2));
    assert_ne!(cluster.ask(9, &both).code, 0);
    cluster.ask(2, "settings").says(0, &["6543"]);
}

#[test]
fn a_usage_error_does_not_present_environment_variables_as_required() {
    for words in ["restore", "add", "restore --nonsense"] {
        let text = RunResult::of(raftctl(words).env("RAFT_ADDRESS", "host:1")).text;
        assert!(text.contains("--help") && !text.contains("--address"), "{text}");
    }
}
