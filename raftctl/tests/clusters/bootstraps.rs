//! Tests for groups that wait for a bootstrap or a deletion that cannot finish.

use std::fs;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use raft_engine::Event;
use raft_tests::wait::{retry, until};

use crate::advice::advised;
use crate::cluster::{Cluster, RunResult};

#[test]
fn a_stuck_bootstrap_is_abandoned_and_repeated() {
    let mut cluster = Cluster::stopped();
    for id in 1..=3 {
        let mut config = cluster.config(id);
        // No election takes place before the directories are lost.
        config.set("election_timeout_ms", "600000").unwrap();
        cluster.start_with(config);
    }
    until("the bootstrap entry", || cluster.node(1).status().last_index == 1);
    for id in [2, 3] {
        cluster.stop(id);
        fs::remove_dir_all(cluster.directory(id)).unwrap();
    }
    for id in 1..=3 {
        cluster.start(id);
    }

    let status = cluster.until_says(1, "status", "the bootstrap of group 1 has not finished");
    let abandon = advised(&status, "abandon-group");
    cluster.ask(1, &abandon).says(2, &["nothing was changed", "server 2, server 3"]);
    cluster.ask(1, &format!("{abandon} --i-accept-that-data-may-be-lost")).says(0, &["has been abandoned"]);

    for id in 1..=3 {
        cluster.seen(id).wait_event("the stop", |event| matches!(event, Event::GroupStopped { .. }));
        retry(|| cluster.try_start_group(id, 1));
    }
    cluster.until_healthy(1);
    cluster.ask(1, &abandon).says(1, &["has finished its bootstrap"]);
}

/// The members of a stuck bootstrap may be running even though they do not hear from each other.
#[test]
fn abandon_group_waits_for_members_that_nobody_has_heard_from() {
    let mut cluster = Cluster::without(&[1, 2]);
    cluster.start(3);
    until("server 3 to open its log", || cluster.node(3).server().status().engine.log_recovered);
    let _slow = [1, 2].map(|id| retry(|| TcpListener::bind(cluster.address(id))));

    let began = Instant::now();
    RunResult::of(&mut cluster.command(3, "abandon-group 1")).says(1, &[]);
    assert!(began.elapsed() >= Duration::from_secs(2), "every member should get the full timeout");
}

#[test]
fn a_deletion_is_confirmed_for_a_server_whose_contact_is_gone() {
    let mut cluster = Cluster::new();
    cluster.change(1, "delete-group 1 --i-accept-that-its-data-is-lost");
    cluster.seen(1).wait_event("the deletion", |event| matches!(event, Event::Deleted { .. }));
    cluster.stop(3);
    cluster.start(4);

    let both = format!("--address {},{}", cluster.address(1), cluster.address(4));
    let status = cluster.until_says(1, &format!("status {both}"), "server 4 is waiting");
    cluster.change(1, &format!("{} {both}", advised(&status, "delete-group")));
    cluster.seen(4).wait_event("the deletion", |event| matches!(event, Event::Deleted { .. }));
}
