//! Tests `raftctl init` with servers that do not know that they are on the loopback interface.

use std::net::SocketAddrV4;

use raft_tests::wait::until;

use crate::cluster::{Cluster, RunResult};

/// Starts a named server. Its peers' addresses have the host 0.0.0.0, which leads to this machine.
fn start(cluster: &mut Cluster, slot: u64, directory: &str) {
    let member = |slot| {
        let address: SocketAddrV4 = cluster.address(slot).parse().unwrap();
        format!("s{slot}=0.0.0.0:{}", address.port())
    };
    let mut config = cluster.named_config(slot, &format!("{directory}-{slot}"));
    config.set("initial_members", &[1, 2, 3].map(member).join(",")).unwrap();
    cluster.start_named_with(slot, config);
}

#[track_caller]
fn until_all_wait(cluster: &Cluster) {
    for slot in 1..=3 {
        until("advice to run `raftctl init`", || cluster.ask(slot, "health").text.contains("raftctl init"));
        cluster.ask(slot, "health").says(3, &["the volume is mounted", "restore a backup"]);
    }
}

#[test]
fn a_cluster_is_created_once_and_only_on_request() {
    let mut cluster = Cluster::stopped();
    (1..=3).for_each(|slot| start(&mut cluster, slot, "first"));
    until_all_wait(&cluster);

    cluster.ask(2, "init").says(0, &["has been created"]);
    cluster.until_healthy(1);
    cluster.ask(3, "init").says(0, &["already exists"]);

    (1..=3).for_each(|slot| cluster.stop(slot));
    (1..=3).for_each(|slot| start(&mut cluster, slot, "unmounted"));
    until_all_wait(&cluster);

    (1..=3).for_each(|slot| cluster.stop(slot));
    (1..=3).for_each(|slot| start(&mut cluster, slot, "first"));
    cluster.until_healthy(1);
}

#[test]
fn init_waits_for_servers_that_are_still_starting() {
    let mut cluster = Cluster::stopped();
    let mut init = cluster.command(1, "init --timeout 60");
    let init = std::thread::spawn(move || RunResult::of(&mut init));
    (1..=3).for_each(|slot| start(&mut cluster, slot, "data"));
    init.join().unwrap().says(0, &["has been created"]);
}

#[test]
fn init_names_the_member_that_is_missing() {
    let mut cluster = Cluster::stopped();
    (1..=2).for_each(|slot| start(&mut cluster, slot, "data"));
    until("the first server", || cluster.ask(1, "health").text.contains("raftctl init"));
    let port = cluster.address(3).rsplit(':').next().unwrap().to_owned();
    RunResult::of(&mut cluster.command(1, "init --timeout 2")).says(1, &["was not created", port.as_str()]);

    start(&mut cluster, 3, "data");
    until_all_wait(&cluster);
    cluster.ask(1, "init").says(0, &["has been created"]);
    cluster.until_healthy(1);
}

#[test]
fn init_does_not_replace_a_cluster_that_has_lost_its_majority() {
    let mut cluster = Cluster::stopped();
    (1..=3).for_each(|slot| start(&mut cluster, slot, "first"));
    cluster.ask(1, "init").says(0, &[]);
    cluster.until_healthy(1);

    (1..=2).for_each(|slot| cluster.stop(slot));
    (1..=2).for_each(|slot| start(&mut cluster, slot, "empty"));
    cluster.ask(1, "init").says(0, &["already exists"]);
    cluster.ask(1, "init --group 2").says(0, &["already exists"]);
    for slot in 1..=2 {
        assert_eq!(cluster.node(slot).group().status().unwrap().lineage, None);
    }
}
