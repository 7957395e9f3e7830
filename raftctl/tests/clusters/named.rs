//! Tests with named servers that the group rejects or has not yet promoted to voters.

use std::fs;
use std::time::Duration;

use raft_tests::wait::retry;

use crate::advice::advised;
use crate::cluster::{Cluster, RunResult, raftctl};

fn start_all(cluster: &mut Cluster, volume: &str) -> [u64; 3] {
    let ids = [1, 2, 3].map(|slot| cluster.start_named(slot, &format!("{volume}-{slot}")));
    cluster.until_healthy(1);
    ids
}

#[test]
fn directory_from_another_lineage_offers_both_remedies() {
    let mut cluster = Cluster::stopped();
    let [.., old] = start_all(&mut cluster, "first");
    for slot in 1..=3 {
        cluster.stop(slot);
    }
    let [.., new] = start_all(&mut cluster, "second");

    cluster.stop(3);
    cluster.start_named(3, "first-3");
    let status = cluster.until_problems(1, &[("wrong-server", Some(new)), ("other-lineage", Some(old))]);
    status.says(1, &["may hold the last copy", "To keep the other lineage", "raftctl recover"]);
    status.says(1, &["Either choice discards", "raftctl log"]);

    cluster.stop(3);
    cluster.start_named(3, "empty");
    cluster.until_healthy(3);
}

#[test]
fn a_member_can_be_specified_by_its_name() {
    let mut cluster = Cluster::stopped();
    let [_, id, _] = start_all(&mut cluster, "first");

    cluster.change(1, "priority s2 5").says(0, &[&format!("server {id} now has priority 5")]);
    cluster.ask(1, "check-consistency --keep nobody").says(2, &["no member is named nobody"]);
    cluster.ask(1, &format!("add {id} 127.0.0.1:1 --replace s2")).says(2, &["cannot replace itself"]);
    cluster.ask(1, "remove nobody").says(2, &["no member is named nobody"]);
    cluster.ask(1, "transfer Not_a_name").says(2, &["expected the ID or the name"]);
}

#[test]
fn members_are_reported_with_their_names() {
    let mut cluster = Cluster::stopped();
    let [_, second, third] = start_all(&mut cluster, "first");
    // A transfer to the current leader fails, so move the leadership away from s2 first.
    let transfer = retry(|| {
        cluster.ask(1, "transfer s1");
        let transfer = cluster.ask(1, "transfer s2");
        if transfer.code == 0 { Ok(transfer) } else { Err(transfer.text) }
    });
    transfer.says(0, &[&format!("server {second} (s2) is now the leader")]);

    cluster.stop(3);
    for command in ["status", "health"] {
        cluster.until_says(1, command, &format!("Start server {third} (s3) with its usual arguments"));
    }
}

#[test]
fn a_replacement_is_not_reported_as_a_connection_fault() {
    let mut cluster = Cluster::stopped();
    for slot in 1..=3 {
        let mut config = cluster.named_config(slot, &format!("first-{slot}"));
        config.set("replace_after_ms", "3600000").unwrap();
        cluster.start_named_with(slot, config);
    }
    cluster.until_healthy(1);

    cluster.stop(3);
    cluster.start_named(3, "empty");
    let status = cluster.until_says(1, "status", "s3 now has a different data directory");
    status.says(1, &["automatically as long as the group has a leader"]);
    assert!(!status.text.contains("correct the cluster name"), "{}", status.text);
}

#[test]
fn a_new_voter_is_not_ready_before_it_votes() {
    let mut cluster = Cluster::stopped();
    let [.., old] = start_all(&mut cluster, "first");
    // The existing voter with the same name still responds, so the new server remains a learner.
    let mut config = cluster.named_config(3, "second-3");
    config.listen = cluster.address(4);
    let id = cluster.start_named_with(4, config);
    cluster.change(1, &format!("add {id} {} --learner", cluster.address(4)));
    let is_waiting = |code, text: &str| code == 1 && text.contains("is not yet a voter");
    cluster.ask_until(4, "health --local", |ran| is_waiting(ran.code, &ran.text));
    cluster.ask_until(1, "priority s3 1", |ran| ran.code == 2 && ran.text.contains("specify an ID"));
    assert!(cluster.ask(1, &format!("remove {old}")).text.contains("is about to replace"));
    cluster.change(1, &format!("add {id} {} --replace {old}", cluster.address(4)));
    cluster.ask_until(4, "health --local", |ran| ran.code == 0);
}

#[test]
fn status_suggests_add_when_automatic_replacement_is_off() {
    let mut cluster = Cluster::stopped();
    let start = |cluster: &mut Cluster, slot, volume: &str| {
        let mut config = cluster.named_config(slot, &format!("{volume}-{slot}"));
        config.set("replace_after_ms", "off").unwrap();
        cluster.start_named_with(slot, config)
    };
    let [.., old] = [1, 2, 3].map(|slot| start(&mut cluster, slot, "first"));
    cluster.until_healthy(1);

    cluster.stop(3);
    let command = format!("raftctl add ID HOST:PORT --replace {old}");
    cluster.until_problems(1, &[("server-down", Some(old))]).says(1, &["reports that it was removed", &command]);

    let new = start(&mut cluster, 3, "second");
    let status = cluster.until_problems(1, &[("wrong-server", Some(old)), ("not-bootstrapped", Some(new))]);
    assert!(!status.says(1, &[&command]).text.contains("it replaces"), "{}", status.text);
    cluster.follow(1, &status, &format!("add {new}"));
    cluster.until_healthy(3);
}

#[test]
fn named_servers_rejoin_a_recovered_group() {
    let mut cluster = Cluster::stopped();
    start_all(&mut cluster, "first");
    for slot in 1..=3 {
        cluster.stop(slot);
    }
    let inspected = RunResult::of(raftctl("inspect").arg(cluster.path("first-1")));
    let recover = advised(&inspected, "recover") + " --i-accept-that-data-may-be-lost";
    RunResult::of(&mut raftctl(&recover)).says(0, &["join automatically"]);

    cluster.start_named(1, "first-1");
    cluster.until_problems(1, &[("missing-voters", None)]).says(1, &["Start s2 with", "Start s3 with"]);
    for slot in [3, 2] {
        cluster.start_named(slot, &format!("second-{slot}"));
    }
    cluster.until_healthy(1);
}

#[test]
fn recovery_is_offered_if_a_majority_has_lost_its_directories() {
    let mut cluster = Cluster::stopped();
    start_all(&mut cluster, "first");
    cluster.stop(2);

    // s3 notices the deletion at its next write, and then responds as a stopped server with its old identity.
    fs::remove_dir_all(cluster.path("first-3")).unwrap();
    cluster.ask_until(1, "status", |ran| {
        let _ = cluster.node(1).group().propose("a write", Duration::from_millis(100));
        ran.text.contains("(s3) has stopped")
    });
    cluster.start_named(2, "empty");

    // A stopped server may still have its files, and they may be the most recent ones.
    let inspect =
        format!("raftctl inspect {} {}", cluster.path("first-1").display(), cluster.path("first-3").display());
    let status = cluster.until_says(1, "status", "If the group already exists");
    status.says(3, &["has lost its quorum", &inspect]);
    assert!(!status.text.contains("bootstrap a new, empty group"), "{}", status.text);
}
