//! Tests that `status` and `health` account for every specified address, and recognize mistakes in their arguments.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::Duration;

use raft_engine::{Config, Server};
use raft_tests::links::Links;
use raft_tests::wait::retry;
use serde_json::json;

use crate::cluster::{Cluster, RunResult, raftctl};

/// Runs a command with the default timeout until it exits with `code` and prints `text`.
#[track_caller]
fn until_prints(cluster: &Cluster, words: &str, code: i32, text: &str) -> RunResult {
    retry(|| match RunResult::of(&mut cluster.command(1, words)) {
        ran if ran.code == code && ran.text.contains(text) => Ok(ran),
        ran => Err(ran.text),
    })
}

/// Returns another address for a server, with a round-trip time of 40 ms.
fn distant(address: &str) -> String {
    let servers = [1, 2].map(|id| (id, address.parse().unwrap()));
    Links::delayed(&servers, |_| Box::new(|_: &[u8]| ()), Duration::from_millis(20)).address(1, 2).to_string()
}

#[test]
fn every_specified_address_is_reported() {
    let cluster = Cluster::new();
    let (first, vacant, alias) = (cluster.address(1), cluster.address(4), distant(&cluster.address(2)));
    let health = until_prints(&cluster, &format!("health --json --address {first},{alias}"), 0, &alias);
    assert_eq!(health.json()["other_addresses"], json!([{ "address": alias, "server": 2 }]));
    until_prints(&cluster, &format!("status --address {first},{vacant}"), 0, &format!("nothing listens at {vacant}"));

    let _silent = retry(|| TcpListener::bind(&vacant));
    let words = format!("health --address {first},{vacant} --timeout 1");
    until_prints(&cluster, &words, 1, "is unknown").says(1, &[&format!("{vacant} is not responding")]);
}

#[test]
fn a_distant_group_with_the_same_ids_is_a_split_brain() {
    let (cluster, mut other) = (Cluster::new(), Cluster::stopped());
    for name in ["secret", "secret-1", "secret-2", "secret-3"] {
        std::fs::copy(cluster.path("secret"), other.path(name)).unwrap();
    }
    other = other.started();

    let words = format!("health --address {},{}", cluster.address(1), distant(&other.address(1)));
    until_prints(&cluster, &words, 1, "is degraded: SPLIT BRAIN")
        .says(1, &["two separate groups are accepting commands"]);
}

#[test]
fn old_servers_stop_when_they_reach_the_recovered_one() {
    let mut cluster = Cluster::without(&[1, 2, 3]);
    cluster.recover(1);
    for id in [2, 3] {
        cluster.start(id);
    }
    cluster.propose(2, 1);

    cluster.start(1);
    for id in [2, 3] {
        cluster.until_says(id, "health --local", "recovered or restored without this server");
    }
    let status = cluster.until_says(2, "status", "may hold the last copy");
    assert!(!status.text.contains("SPLIT BRAIN"), "{}", status.text);

    cluster.stop(2);
    let directory = cluster.directory(2);
    RunResult::of(&mut raftctl(&format!("inspect {directory}"))).says(0, &["(superseded)", "raftctl recover"]);
    assert!(RunResult::of(&mut raftctl(&format!("verify {directory}"))).text.contains("cannot start on it: 1"));
}

#[test]
fn wrong_arguments_are_not_blamed_on_the_group() {
    let mut cluster = Cluster::stopped();
    let mut config = cluster.config(1);
    config.client_listen = Some("127.0.0.1:0".into());
    config.set("client_plaintext", "anywhere").unwrap();
    cluster.start_with(config);
    let (peer, client) = (cluster.address(1), cluster.node(1).server().status().client_listen.unwrap());

    let mut config = Config::new("test", 4, cluster.path("plain"), cluster.address(4));
    config.client_listen = Some("127.0.0.1:0".into());
    let plain_server = Server::open(config).unwrap();
    let (plain, plain_client) = (cluster.address(4), plain_server.status().client_listen.unwrap());

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let web = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 4096]).and_then(|_| stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n"));
        }
    });

    RunResult::of(raftctl("secret").arg(cluster.path("wrong"))).says(0, &[]);
    let [right, wrong] = ["secret", "wrong"].map(|name| format!("--secret-file {}", cluster.path(name).display()));
    for (arguments, explanation) in [
        (format!("{peer} --cluster test {wrong}"), "its credentials do not match"),
        (format!("{peer} --cluster other {right}"), "Check --cluster"),
        (format!("{peer} --cluster test"), "the server requires a secret"),
        (format!("{plain} --cluster test {right}"), "the server does not use a secret"),
        (format!("{plain} --cluster other"), "belongs to another cluster"),
        (format!("{plain_client} --cluster test"), "this is the client port"),
        (format!("{client} --cluster test {right}"), "not its client port"),
        (format!("{web} --cluster test {right}"), "this is not a libraft peer port"),
        (format!("{} --cluster test {right}", cluster.address(2)), "nothing listens at"),
    ] {
        let ran = retry(|| match RunResult::of(&mut raftctl(&format!("health --address {arguments}"))) {
            ran if ran.text.contains(explanation) => Ok(ran),
            ran => Err(ran.text),
        });
        assert!(!ran.says(3, &["is unknown: no server could be queried"]).text.contains("unavailable"), "{}", ran.text);
    }
}
